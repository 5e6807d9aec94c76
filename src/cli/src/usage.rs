//! Turns an error of the argument parser into a message and a hint about the command that was typed.
//!
//! The parser's own suggestions are not used: it finds `led` similar to `delete`, and `voting` to `nonvoting`.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command};
use collective_api::{ErrorCode, Refusal};

use crate::aliases;
use crate::suggestions::{self, has, is_numbered_name, resembling};
use crate::typed_command::{TypedCommand, command_line, parse, synopsis};

/// The IDs of the arguments that take several names with commas.
const LISTS: &str = "noderange,nodes,groups,members,expression,lose,cut,keep";

/// Explains why the parser rejected a command line. `alias` is the command of Confluent that it was typed as.
pub(super) fn explain(error: &clap::Error, args: &[OsString], alias: Option<&str>) -> Refusal {
    let command = TypedCommand::find(args);
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let text = error.render().to_string();
    let argument = context(ContextKind::InvalidArg);
    let hint = match error.kind() {
        ErrorKind::MissingSubcommand => {
            return Refusal::new(ErrorCode::Usage, "a command is required", subcommands_hint(&command));
        }
        ErrorKind::InvalidSubcommand => {
            let word = context(ContextKind::InvalidSubcommand);
            Some(unknown_command_hint(&command, &word).unwrap_or_else(|| subcommands_hint(&command)))
        }
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            invalid_value_hint(&command, &argument, &context(ContextKind::InvalidValue))
        }
        // A number is neither an option nor a name.
        ErrorKind::UnknownArgument if argument.parse::<i64>().is_ok() && command.name != "voters" => None,
        ErrorKind::UnknownArgument if argument.starts_with('-') => Some(unknown_option_hint(&command, &argument)),
        ErrorKind::UnknownArgument => extra_argument_hint(&command, &argument),
        ErrorKind::MissingRequiredArgument => missing_argument_hint(&command),
        _ => None,
    };
    let mut hint = hint.unwrap_or_else(|| command.usage());
    if let Some(alias) = alias {
        hint = hint.replace(&format!("usage: collective {}", command.path), &format!("usage: {alias}"));
    }
    Refusal::new(ErrorCode::Usage, message_of(&text, &argument), hint)
}

/// Returns the parser's message in one line. `argument` is what it is about.
fn message_of(text: &str, argument: &str) -> String {
    // The parser writes a choice of required options as <--a <A>|--b <B>>.
    if argument.starts_with("<--") {
        let options: Vec<_> = argument.split(['<', '>', '|', ' ']).filter(|word| word.starts_with("--")).collect();
        return format!("one of these options is required: {}", options.join(", "));
    }
    let message = text.split("\n\n").next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    message.trim_start_matches("error: ").replace("invalid digit found in string", "expected a whole number")
}

fn unknown_command_hint(command: &TypedCommand, word: &str) -> Option<String> {
    if let Some(hint) = suggestions::for_unknown_word(&command.name, word) {
        return Some(hint);
    }
    if aliases::NAMES.contains(&word) {
        let ours = TypedCommand::find(&aliases::translate(vec![word.into()])).path;
        return Some(format!("use collective {ours}, or create Confluent's commands: collective gen links DIR"));
    }
    if let Some(meant) = meant_subcommand(command, word) {
        return Some(format!("did you mean: {}", synopsis(meant)));
    }
    order_hint(command, word).or_else(|| suggestions::for_omitted_verb(&command.name, word))
}

/// Returns the subcommand that a word means or resembles.
fn meant_subcommand<'a>(command: &'a TypedCommand, word: &str) -> Option<&'a Command> {
    let parent = &command.definition;
    if command.path.is_empty() {
        // `scan` is `discover scan`, unless several commands have it.
        let nested: Vec<_> = parent.get_subcommands().filter_map(|child| child.find_subcommand(word)).collect();
        if let [only] = nested[..] {
            return Some(only);
        }
    } else if let Some(synonym) = suggestions::verbs_like(word).find_map(|verb| parent.find_subcommand(verb)) {
        return Some(synonym);
    }
    let names: Vec<_> = parent.get_subcommands().map(Command::get_name).collect();
    parent.find_subcommand(resembling(word, &names)?)
}

/// Returns the command line with a rejected word and its neighbor swapped, if the parser accepts that.
fn order_hint(command: &TypedCommand, word: &str) -> Option<String> {
    for (first, pair) in command.words.windows(2).enumerate() {
        if !pair.iter().any(|it| it == word) || pair.iter().any(|it| it.starts_with('-') || command.is_in_path(it)) {
            continue;
        }
        let mut swapped = command.words.clone();
        swapped.swap(first, first + 1);
        if parse(&swapped).is_some() {
            return Some(format!("the order is: {}", command_line(&swapped)));
        }
    }
    None
}

fn subcommands_hint(command: &TypedCommand) -> String {
    if command.path.is_empty() {
        return "list the commands: collective help all".to_owned();
    }
    let visible = command.definition.get_subcommands().filter(|child| !child.is_hide_set());
    let names: Vec<_> = visible.map(Command::get_name).filter(|name| *name != "help").collect();
    format!("the subcommands of `{}` are: {}", command.path, names.join(", "))
}

fn invalid_value_hint(command: &TypedCommand, argument: &str, value: &str) -> Option<String> {
    if argument.starts_with("--output") && command.name.starts_with("node ") && has("csv,yaml,xlsx", value) {
        return Some("for other formats: collective node export --format FORMAT".to_owned());
    }
    if argument.starts_with("--output") && value.contains('.') {
        let file_option = if command.option("to").is_some() { "use --to FILE".to_owned() } else { command.usage() };
        return Some(format!("-o takes a format, not a file; {file_option}"));
    }
    let hint = order_hint(command, value).or_else(|| suggestions::for_unknown_word(&command.name, value));
    if hint.is_none() && argument.contains("RIGHT") && !suggestions::may_be_right(value) {
        return suggestions::for_stray_right(&command.name, value);
    }
    hint
}

fn unknown_option_hint(command: &TypedCommand, option: &str) -> String {
    if let Some(hint) = exclusion_hint(command, option) {
        return hint;
    }
    if let Some(hint) = suggestions::for_unknown_option(&command.name, option) {
        return hint;
    }
    let typed = option.trim_start_matches('-');
    if is_positional(command, typed) {
        return format!("{typed} is an argument, not an option; {}", command.usage());
    }
    let visible = command.definition.get_arguments().filter(|argument| !argument.is_hide_set());
    let names: Vec<_> = visible.filter_map(Arg::get_long).collect();
    let synonym = suggestions::options_like(option).map(|it| it.trim_start_matches('-')).find(|it| names.contains(it));
    if let Some(meant) = synonym.or_else(|| resembling(typed, &names)) {
        return format!("did you mean --{meant}?");
    }
    // The usage would invite the user to run the command for real.
    if suggestions::options_like(option).any(|synonym| synonym == "--dry-run") {
        return format!("nothing was done; this command has no preview. For its effect, see: {}", command.help());
    }
    let usage = command.usage();
    if usage.contains("[OPTIONS]") { format!("{usage}; list the options: {}", command.help()) } else { usage }
}

/// Shows how to exclude nodes, for `--exclude n1` and for a `-n1` that lacks its comma.
fn exclusion_hint(command: &TypedCommand, option: &str) -> Option<String> {
    if !command.usage().contains("NODERANGE") {
        return None;
    }
    if has("--exclude,--except,--without,-x", option) {
        return Some("exclude nodes in the noderange: NODES,-NODE, or 'NODES,-(NODE,NODE)' for several".to_owned());
    }

    // The parser reports only the first letter of `-r1n1`.
    let at = command.words.iter().position(|word| word.starts_with(option) && word.len() > 2)?;
    let before = command.words.get(at.checked_sub(1)?)?;
    if !is_numbered_name(&command.words[at][1..]) || before.starts_with('-') || command.is_in_path(before) {
        return None;
    }
    let mut words = command.words.clone();
    let excluded = words.remove(at);
    words[at - 1] = format!("{},{excluded}", before.trim_end_matches(','));
    has_list(&words, &words[at - 1]).then(|| format!("an exclusion follows a comma: {}", command_line(&words)))
}

/// Returns whether a word names a positional argument of the command, or one of its operations.
fn is_positional(command: &TypedCommand, word: &str) -> bool {
    let mut names = command.definition.get_positionals().flat_map(|it| it.get_value_names().unwrap_or_default());
    names.any(|name| name.eq_ignore_ascii_case(word)) || suggestions::is_operation(&command.name, word)
}

fn extra_argument_hint(command: &TypedCommand, word: &str) -> Option<String> {
    if word.starts_with('@') {
        return Some(format!("the member comes first: collective {word} {}", command.path));
    }
    let before = command.word_before(word).unwrap_or_default();
    if let Some(option) = before.strip_prefix("--").and_then(|name| command.option(name)) {
        if option.is_require_equals_set() {
            return Some(format!("write {before}={word}"));
        }
        if !option.get_action().takes_values() && command.definition.get_positionals().next().is_some() {
            return Some(format!("{before} takes no value; {}", command.usage()));
        }
    }
    // `members` lists them, so a word before a name was meant as a subcommand of `member`.
    if command.path == "members" && !is_numbered_name(before) {
        return unknown_command_hint(&TypedCommand::find(&["collective".into(), "member".into()]), before);
    }
    // The word may well be a node, and a list with commas would remove the group that it should only leave.
    if command.name == "group remove" {
        let for_nodes = suggestions::for_extra_argument(&command.name, word)?;
        return Some(format!("{for_nodes}; to remove several groups, separate them with commas"));
    }
    commas_hint(command)
        .or_else(|| dashes_hint(command))
        .or_else(|| filler_hint(command))
        .or_else(|| suggestions::for_extra_argument(&command.name, word))
}

fn missing_argument_hint(command: &TypedCommand) -> Option<String> {
    dashes_hint(command).or_else(|| suggestions::for_missing_argument(&command.name))
}

/// Returns the command line with a comma in place of the spaces between names, if they then form a list of names.
fn commas_hint(command: &TypedCommand) -> Option<String> {
    let mut words: Vec<String> = Vec::new();
    let mut list = None;
    for word in &command.words {
        match words.last_mut() {
            Some(last) if is_numbered_name(last) && is_numbered_name(word) => {
                *last = format!("{last},{word}");
                list = Some(last.clone());
            }
            _ => words.push(word.clone()),
        }
    }
    has_list(&words, &list?).then(|| format!("separate the names with commas: {}", command_line(&words)))
}

/// Returns whether the parser accepts a command line, and takes this word of it as a list of names.
fn has_list(words: &[String], list: &str) -> bool {
    let Some(all) = parse(words) else { return false };
    let mut matches = &all;
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    LISTS
        .split(',')
        .any(|id| matches.try_get_raw(id).ok().flatten().is_some_and(|mut values| values.any(|it| it == list)))
}

/// Points to an option that was typed without its dashes.
fn dashes_hint(command: &TypedCommand) -> Option<String> {
    let mut arguments = command.words.iter().filter(|word| !command.is_in_path(word));
    let option = arguments.find_map(|word| command.option(word))?;
    Some(format!("did you mean {option}?"))
}

/// Returns the command line without a word that adds nothing, if the parser accepts that.
fn filler_hint(command: &TypedCommand) -> Option<String> {
    let filler = command.words.iter().rposition(|word| suggestions::is_filler(word))?;
    let mut words = command.words.clone();
    let word = words.remove(filler);
    (!command.is_in_path(&word) && parse(&words).is_some()).then(|| format!("omit `{word}`: {}", command_line(&words)))
}
