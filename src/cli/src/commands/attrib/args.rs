//! The arguments of `collective attrib`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use collective_api::Wait;

use super::conflicts::ConflictsArgs;
use super::history::HistoryArgs;
use super::undo::UndoArgs;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(arg = crate::options::anyway_flag())]
pub(crate) struct AttribArgs {
    #[command(subcommand)]
    pub(crate) action: Option<AttribAction>,
    /// Operate on this group instead of a noderange
    #[arg(long, value_name = "GROUP")]
    pub(crate) group: Option<String>,
    /// A noderange, followed by attributes to read, or by assignments: `name=value` sets, `name:=text` sets
    /// literal text without expressions, `name,=item` adds to a list, `name^=item` removes from it
    #[arg(value_name = "NODERANGE|ATTR[=VALUE]", required_unless_present = "group")]
    pub(crate) words: Vec<String>,
    /// Clear the named attributes
    #[arg(short, long, conflicts_with_all = ["blame", "prompt", "environment", "set"])]
    pub(crate) clear: bool,
    /// Show where each value comes from, who wrote it and when
    #[arg(short, long)]
    pub(crate) blame: bool,
    /// Show secrets in clear text; the access is logged
    #[arg(long, conflicts_with_all = ["clear", "prompt", "environment", "set", "at"])]
    pub(crate) reveal: bool,
    /// Keep running and print changes
    #[arg(short, long, conflicts_with_all = ["clear", "prompt", "environment", "set", "stale", "at", "reveal"])]
    pub(crate) watch: bool,
    /// Prompt for the values of the named attributes, without echo
    #[arg(short, long, conflicts_with = "environment")]
    pub(crate) prompt: bool,
    /// Read the values from environment variables, such as CUSTOM_OWNER for custom.owner
    #[arg(short, long)]
    pub(crate) environment: bool,
    /// Read `name=value` pairs from a file, one or more per line; - is standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) set: Option<PathBuf>,
    /// Store all values literally, as with `name:=text`
    #[arg(long, conflicts_with_all = ["clear", "reveal", "watch", "at"])]
    pub(crate) literal: bool,
    /// Show the values at an earlier time, such as 2026-11-21T09:15:00Z or "2h ago"
    #[arg(long, value_name = "TIME", conflicts_with_all = ["clear", "prompt", "environment", "set"])]
    pub(crate) at: Option<String>,
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    pub(crate) stale: bool,
    /// Change nothing and exit with 111 unless this holds for all nodes (compare-and-set). Also NAME!=VALUE; an empty
    /// value means "not set". Can be repeated
    #[arg(long = "if", value_name = "NAME=VALUE", conflicts_with_all = ["blame", "reveal", "watch", "at", "stale"])]
    pub(crate) conditions: Vec<String>,
    /// Which members must store the change before the command succeeds
    #[arg(long, default_value = "majority", value_name = "COPIES")]
    pub(crate) wait: WaitArg,
    /// Show what would change without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Leave out the nodes of unreachable sites, instead of failing
    #[arg(long, conflicts_with = "group")]
    pub(crate) skip_unreachable: bool,
    /// Skip all confirmations, even for more than 500 nodes
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Ask for confirmation if more than N nodes would change
    #[arg(short, long, value_name = "N", conflicts_with = "group")]
    pub(crate) maxnodes: Option<usize>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AttribAction {
    /// Show conflicting values from concurrent writes
    Conflicts(ConflictsArgs),
    /// Show the changes of a node or group, with author and time
    History(HistoryArgs),
    /// Undo the last change of a node or group
    Undo(UndoArgs),
}

/// How many copies of a write must be stored before the answer is "ok".
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum WaitArg {
    /// This member only
    Local,
    /// A majority of the voters
    Majority,
    /// All live members
    All,
}

impl From<WaitArg> for Wait {
    fn from(wait: WaitArg) -> Self {
        match wait {
            WaitArg::Local => Self::Local,
            WaitArg::Majority => Self::Majority,
            WaitArg::All => Self::All,
        }
    }
}
