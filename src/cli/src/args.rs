//! The command tree, from which the help, the man pages and the completions are generated. `commands.rs` lists its
//! commands.

use std::ffi::OsString;
use std::iter::successors;

use clap::{ArgMatches, Args, Parser, Subcommand};

use super::commands::{Command, add_only};
use super::examples::WithExamples;
use super::options::Global;

/// Several management servers that act as one
#[derive(Debug, Parser)]
#[command(
    name = "collective",
    version,
    disable_help_subcommand = true,
    max_term_width = 100,
    with_examples(),
    after_help = "Help topics: collective help actions|attributes|exit-codes|noderange|expressions|environment|files"
)]
pub(super) struct Cli {
    #[command(flatten)]
    pub(super) global: Global,
    #[command(subcommand)]
    pub(super) command: Command,
}

/// Returns a parser that knows only the first command on a command line. Building the whole tree would be most of a
/// short command's work.
pub(super) fn parser_for(args: &[OsString]) -> Option<clap::Command> {
    let name = args.iter().skip(1).filter_map(|word| word.to_str()).find(|word| Command::has_subcommand(word))?;
    add_only(Global::augment_args(clap::Command::new("collective")).disable_help_subcommand(true), name)
}

/// Returns the words of the given command, such as `member` and `delete`.
pub(super) fn path_of(words: &ArgMatches) -> Vec<&str> {
    successors(words.subcommand(), |(_, words)| words.subcommand()).map(|(name, _)| name).collect()
}

/// Returns the name of the given command, such as `node import`.
///
/// A member command has one name however it is spelled, without `member`. The name is stored with each change, and
/// members of all releases recognize the renaming of a member by it.
pub(super) fn name_of(words: &ArgMatches) -> String {
    match path_of(words).as_slice() {
        ["member", "list"] => "members".to_owned(),
        ["member", names @ ..] if !names.is_empty() => names.join(" "),
        names => names.join(" "),
    }
}
