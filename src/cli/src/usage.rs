//! Turns an error of the argument parser into a message and a hint about the command that was typed.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, CommandFactory};
use collective_api::{ErrorCode, Refusal};
use collective_nodes::schema;

use crate::args::{Cli, name_of, path_of};
use crate::hints::shell_word;
use crate::suggestions;

/// The command at which the parser failed.
struct TypedCommand {
    /// Its words after `collective`; empty if there is no command.
    path: String,
    /// Its name in the tables of suggestions.
    name: String,
    definition: Command,
}

impl TypedCommand {
    fn find(args: &[OsString]) -> Self {
        let words = Cli::command().ignore_errors(true).try_get_matches_from(args).unwrap_or_default();
        let path = path_of(&words);
        let mut root = Cli::command();
        root.build();
        let definition = path.iter().try_fold(&root, |command, name| command.find_subcommand(name)).unwrap_or(&root);
        Self { path: path.join(" "), name: name_of(&words), definition: definition.clone() }
    }

    fn help(&self) -> String {
        format!("collective help {}", if self.path.is_empty() { "all" } else { &self.path })
    }

    /// Returns whether its first argument is a noderange.
    fn starts_with_nodes(&self) -> bool {
        self.definition.get_positionals().next().is_some_and(|first| first.get_id() == "noderange")
    }

    /// Returns whether it passes its last arguments on to another program.
    fn passes_arguments_on(&self) -> bool {
        matches!(self.name.as_str(), "run" | "shell")
    }
}

/// Explains why the parser rejected a command line.
pub(super) fn explain(error: &clap::Error, args: &[OsString]) -> Refusal {
    let command = TypedCommand::find(args);
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let text = error.render().to_string();
    let tip = text.lines().find_map(|line| line.trim().strip_prefix("tip: ").map(str::to_owned));
    let usage = context(ContextKind::Usage).trim().strip_prefix("Usage: ").map(|usage| format!("usage: {usage}"));
    let usage = usage.unwrap_or_else(|| format!("for usage: {}", command.help()));
    let argument = context(ContextKind::InvalidArg);
    let hint = match error.kind() {
        ErrorKind::MissingSubcommand => {
            return Refusal::new(ErrorCode::Usage, "a command is required", subcommands_hint(&command));
        }
        ErrorKind::InvalidSubcommand => {
            let word = context(ContextKind::InvalidSubcommand);
            let meant = suggestions::for_unknown_word(&command.name, &word).or(tip);
            meant.or_else(|| order_hint(&word, args)).unwrap_or_else(|| subcommands_hint(&command))
        }
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            let word = context(ContextKind::InvalidValue);
            let meant = tip.or_else(|| order_hint(&word, args));
            meant.or_else(|| suggestions::for_unknown_word(&command.name, &word)).unwrap_or(usage)
        }
        // A number is neither an option nor a name.
        ErrorKind::UnknownArgument if argument.parse::<i64>().is_ok() && command.name != "voters" => usage,
        ErrorKind::UnknownArgument if argument.starts_with('-') => unknown_option_hint(&command, &argument),
        ErrorKind::UnknownArgument => extra_argument_hint(&command, &argument, args).unwrap_or(usage),
        ErrorKind::MissingRequiredArgument if command.name.ends_with("undo") => {
            "name a node, --group GROUP or --change ID; for recent changes and their IDs: collective log".to_owned()
        }
        _ => tip.unwrap_or(usage),
    };
    let message = text.split("\n\n").next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let message = message.replace("invalid digit found in string", "expected a whole number");
    Refusal::new(ErrorCode::Usage, message.strip_prefix("error: ").unwrap_or(&message), hint)
}

/// Returns the command line with a rejected word and its neighbor swapped, if the parser accepts that.
fn order_hint(word: &str, args: &[OsString]) -> Option<String> {
    let words: Vec<_> = args.iter().map(|arg| arg.to_string_lossy()).collect();
    // The first word is the program.
    for second in 2..words.len() {
        let pair = &words[second - 1..=second];
        if !pair.iter().any(|it| it == word) || pair.iter().any(|it| it.starts_with('-')) {
            continue;
        }
        let mut swapped = words.clone();
        swapped.swap(second - 1, second);
        if Cli::command().try_get_matches_from(swapped.iter().map(AsRef::<str>::as_ref)).is_ok() {
            let line: Vec<_> = swapped[1..].iter().map(|it| shell_word(it)).collect();
            return Some(format!("the order is: collective {}", line.join(" ")));
        }
    }
    None
}

fn subcommands_hint(command: &TypedCommand) -> String {
    if command.path.is_empty() {
        "list the commands: collective help all".to_owned()
    } else {
        format!("list the subcommands: collective {} --help", command.path)
    }
}

/// The parser's own tips are not used: it finds `--before` similar to `--force`.
fn unknown_option_hint(command: &TypedCommand, option: &str) -> String {
    let visible = command.definition.get_arguments().filter(|argument| !argument.is_hide_set());
    let names: Vec<_> = visible.filter_map(Arg::get_long).collect();
    if let Some(hint) = suggestions::for_unknown_option(&command.name, option, &names) {
        return hint;
    }
    let typed = option.trim_start_matches('-');
    let completed = names.iter().copied().find(|name| typed.len() > 2 && name.starts_with(typed));
    match completed.or_else(|| schema::nearest(typed, names.iter().copied())) {
        Some(name) => format!("did you mean --{name}?"),
        None if command.passes_arguments_on() => format!("to pass {option} on as an argument, put -- before it"),
        None => format!("list the options: {}", command.help()),
    }
}

fn extra_argument_hint(command: &TypedCommand, word: &str, args: &[OsString]) -> Option<String> {
    if let Some(hint) = suggestions::for_extra_argument(&command.name, word) {
        return Some(hint);
    }
    // `members` lists them, so a word before a name was meant as a subcommand of `member`.
    if command.name == "members" {
        let verb = args.windows(2).find(|pair| pair[1] == word)?[0].to_str()?;
        return suggestions::for_unknown_word("member", verb);
    }
    // In `power n1 on off`, the extra word is not caused by a second node.
    let operations = suggestions::operations_of(&command.name);
    let follows_operation = args.windows(2).any(|pair| pair[1] == word && operations.iter().any(|it| pair[0] == *it));
    if command.starts_with_nodes() && !follows_operation {
        return Some(format!("separate several nodes with commas, as in n1,n2; for usage: {}", command.help()));
    }
    None
}
