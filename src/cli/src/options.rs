//! The global options, and argument types that several commands share.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, Args, ValueEnum};

/// Flags that every command takes.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(super) struct Global {
    /// Path of the daemon's socket [env: COLLECTIVE_SOCKET] [default: /run/collective/admin.sock]
    #[arg(short, long, global = true, value_name = "PATH")]
    pub(super) socket: Option<PathBuf>,
    /// Members to use instead, in order of failover: HOST[:PORT] or ssh://HOST, comma-separated [env: COLLECTIVE_HOST]
    #[arg(long, global = true, value_name = "HOSTS")]
    pub(super) host: Option<String>,
    /// Output format [env: COLLECTIVE_OUTPUT] [default: table]
    #[arg(short, long, global = true, value_name = "FORMAT")]
    pub(super) output: Option<Format>,
    /// Print only data and warnings, without hints, notes or messages
    #[arg(short, long, global = true)]
    pub(super) quiet: bool,
    /// Print tables without their header line
    #[arg(long, global = true)]
    pub(super) no_header: bool,
    /// When to use colour [env: COLLECTIVE_COLOR, NO_COLOR] [default: auto]
    #[arg(long, global = true, value_name = "WHEN")]
    pub(super) color: Option<Color>,
    /// How long to wait for a response, such as 5s [env: COLLECTIVE_TIMEOUT] [default: 5s, more for long operations]
    #[arg(long, global = true, value_name = "TIME", value_parser = duration)]
    pub(super) timeout: Option<Duration>,
    /// Print more details
    #[arg(short, long, global = true)]
    pub(super) verbose: bool,
}

/// The format of an answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Tables
    #[default]
    Table,
    /// Tables with more columns
    Wide,
    /// One JSON document
    Json,
    /// One JSON document per line
    Jsonl,
    /// Names only, one per line
    Names,
    /// Names only, as one compact noderange
    Fold,
}

/// When to colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Color {
    /// Only on a terminal
    #[default]
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Returns `--yes` for a command that asks no questions of its own. The context reads it.
pub(super) fn yes_flag() -> Arg {
    let flag = Arg::new("yes").short('y').long("yes").action(ArgAction::SetTrue);
    flag.help("Proceed even if an exclusion looks mistyped")
}

/// Returns `--anyway` for a command with assignments. The context reads it.
pub(super) fn anyway_flag() -> Arg {
    let flag = Arg::new("anyway").long("anyway").action(ArgAction::SetTrue);
    flag.help("Store a value without encryption even if it looks like a secret")
}

/// Parses a duration such as `5s` or `1h30m`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|_| "expected a duration such as 5s, 10m, 1h30m or 90d".to_owned())
}
