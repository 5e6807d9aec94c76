//! The arguments of `collective attrib`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use crate::cli::history::{HistoryArgs, UndoArgs};
use crate::proto::request::Wait;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(in crate::cli) struct AttribArgs {
    #[command(subcommand)]
    pub(in crate::cli) action: Option<AttribAction>,
    /// Use this group instead of a noderange
    #[arg(long, value_name = "GROUP")]
    pub(in crate::cli) group: Option<String>,
    /// A noderange, then attributes to read, or `name=value`, `name,=item`, `name^=item` to set
    #[arg(value_name = "NODERANGE|ATTR[=VALUE]", required_unless_present = "group")]
    pub(in crate::cli) words: Vec<String>,
    /// Clear the named attributes
    #[arg(short, long, conflicts_with_all = ["blame", "prompt", "environment", "set"])]
    pub(in crate::cli) clear: bool,
    /// Show where each value comes from, who wrote it and when
    #[arg(short, long)]
    pub(in crate::cli) blame: bool,
    /// Show secrets in clear text; `collective events` records who did so
    #[arg(long, conflicts_with_all = ["clear", "prompt", "environment", "set", "at"])]
    pub(in crate::cli) reveal: bool,
    /// Keep running and print changes
    #[arg(short, long, conflicts_with_all = ["clear", "prompt", "environment", "set", "stale", "at", "reveal"])]
    pub(in crate::cli) watch: bool,
    /// Prompt for the values of the named attributes without showing them
    #[arg(short, long, conflicts_with = "environment")]
    pub(in crate::cli) prompt: bool,
    /// Take the values from environment variables: CUSTOM_OWNER for custom.owner
    #[arg(short, long)]
    pub(in crate::cli) environment: bool,
    /// Read `name=value` pairs from a file, one or more per line; - is standard input
    #[arg(long, value_name = "FILE")]
    pub(in crate::cli) set: Option<PathBuf>,
    /// Show the values of an earlier time, such as 2026-11-21T09:15:00Z, or "2h ago"
    #[arg(long, value_name = "TIME", conflicts_with_all = ["clear", "prompt", "environment", "set"])]
    pub(in crate::cli) at: Option<String>,
    /// Without quorum, read this member's own copy, which may be out of date
    #[arg(long)]
    pub(in crate::cli) stale: bool,
    /// How many copies must be stored before the answer is "ok"
    #[arg(long, default_value = "majority", value_name = "COPIES")]
    pub(in crate::cli) wait: WaitArg,
    /// Only show what would change
    #[arg(long)]
    pub(in crate::cli) dry_run: bool,
    /// Change more than 500 nodes without asking
    #[arg(short, long)]
    pub(in crate::cli) yes: bool,
    /// Ask before setting attributes of more nodes than this
    #[arg(short, long, value_name = "N", conflicts_with = "group")]
    pub(in crate::cli) maxnodes: Option<usize>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AttribAction {
    /// Show the values that concurrent writers left
    Conflicts {
        /// Only on these nodes
        noderange: Option<String>,
        /// Without quorum, read this member's own copy, which may be out of date
        #[arg(long)]
        stale: bool,
    },
    /// Show the changes of a node or group, with author and time
    History(HistoryArgs),
    /// Undo the last change of a node or group
    Undo(UndoArgs),
}

/// How many copies of a write must be stored before the answer is "ok".
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum WaitArg {
    /// Stored on this member
    Local,
    /// Stored on a majority of the voters
    Majority,
    /// Stored on every live member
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
