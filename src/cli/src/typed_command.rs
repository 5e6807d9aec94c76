//! A command line that has failed, with the definition of its command, from which hints are made.

use std::ffi::OsString;

use clap::{Arg, ArgMatches, Command, CommandFactory};

use crate::args::{Cli, name_of, path_of};
use crate::hints::shell_word;

/// A usage line names the options of its command if there are at most this many.
const OPTIONS_IN_USAGE_MAX: usize = 4;

/// The command that a command line names, as far as the parser understands it.
pub(super) struct TypedCommand {
    /// The words after the name of the program.
    pub(super) words: Vec<String>,
    /// The names of the command and its parents; empty if there is no command.
    pub(super) path: String,
    /// Its name in the tables of suggestions.
    pub(super) name: String,
    pub(super) definition: Command,
}

/// A value on a command line.
pub(super) struct Argument {
    /// Its placeholder in the usage line, such as `NODERANGE`.
    pub(super) placeholder: String,
    pub(super) value: String,
    pub(super) id: String,
}

impl TypedCommand {
    pub(super) fn find(args: &[OsString]) -> Self {
        let matches = Cli::command().ignore_errors(true).try_get_matches_from(args).unwrap_or_default();
        let path = path_of(&matches);
        let mut root = Cli::command();
        root.build();
        let definition = path.iter().try_fold(&root, |command, name| command.find_subcommand(name)).unwrap_or(&root);
        Self {
            words: args.iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect(),
            path: path.join(" "),
            name: name_of(&matches),
            definition: definition.clone(),
        }
    }

    /// Returns the command that prints its help.
    pub(super) fn help(&self) -> String {
        format!("collective help {}", if self.path.is_empty() { "all" } else { &self.path })
    }

    pub(super) fn usage(&self) -> String {
        format!("usage: {}", synopsis(&self.definition))
    }

    /// Returns its own options, without those that every command has.
    pub(super) fn options(&self) -> impl Iterator<Item = &Arg> {
        own_options(&self.definition)
    }

    /// Returns its option with this name, which has no dashes.
    pub(super) fn option(&self, name: &str) -> Option<&Arg> {
        self.options().find(|option| option.get_long() == Some(name))
    }

    /// Returns whether a word is the name of the command or of one of its parents.
    pub(super) fn is_in_path(&self, word: &str) -> bool {
        self.path.split(' ').any(|name| name == word)
    }

    /// Returns the values of its own arguments and options; none if the command line does not parse.
    pub(super) fn arguments(&self) -> Vec<Argument> {
        let Some(root) = parse(&self.words) else { return Vec::new() };
        let mut matches = &root;
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let mut arguments = Vec::new();
        for definition in self.definition.get_arguments().filter(|definition| !definition.is_global_set()) {
            let id = definition.get_id().as_str();
            let Some([placeholder, ..]) = definition.get_value_names() else { continue };
            for value in matches.try_get_raw(id).into_iter().flatten().flatten() {
                let value = value.to_string_lossy().into_owned();
                arguments.push(Argument { placeholder: placeholder.to_string(), value, id: id.to_owned() });
            }
        }
        arguments
    }

    pub(super) fn word_before(&self, word: &str) -> Option<&str> {
        self.words.windows(2).find(|pair| pair[1] == word).map(|pair| pair[0].as_str())
    }

    pub(super) fn word_after(&self, word: &str) -> Option<&str> {
        self.words.windows(2).find(|pair| pair[0] == word).map(|pair| pair[1].as_str())
    }
}

fn own_options(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_own = |option: &&Arg| !option.is_global_set() && !option.is_hide_set() && option.get_id() != "help";
    command.get_arguments().filter(|argument| argument.get_long().is_some()).filter(is_own)
}

/// Returns how a command of the built tree is called, in one line.
pub(super) fn synopsis(command: &Command) -> String {
    let text = command.clone().render_usage().to_string();
    let line = text.lines().next().unwrap_or_default().trim_start_matches("Usage: ");
    let is_missing = |option: &&Arg| !line.contains(&format!("--{}", option.get_long().unwrap_or_default()));
    let options: Vec<_> = own_options(command).filter(is_missing).map(|option| format!(" [{option}]")).collect();
    if options.len() > OPTIONS_IN_USAGE_MAX { line.to_owned() } else { line.replace(" [OPTIONS]", &options.concat()) }
}

/// Parses the words after the name of the program.
pub(super) fn parse(words: &[String]) -> Option<ArgMatches> {
    Cli::command().try_get_matches_from(["collective"].into_iter().chain(words.iter().map(String::as_str))).ok()
}

/// Returns the command line with these words, for pasting into a shell.
pub(super) fn command_line(words: &[String]) -> String {
    format!("collective {}", words.iter().map(|word| shell_word(word)).collect::<Vec<_>>().join(" "))
}
