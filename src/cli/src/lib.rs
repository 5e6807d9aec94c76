//! The command-line client `collective`: it parses arguments, sends requests to the daemon and prints the responses.
//!
//! This crate must never know the core, the network between members or the store.
//!
//! [`run`] receives its arguments, environment and streams from the caller, so that tests can reach every exit code.

mod aliases;
mod args;
mod attribute_names;
mod boot_networks;
mod changes;
mod closed_pipe;
mod commands;
mod completion;
mod context;
mod destination;
mod erasures;
mod examples;
mod format;
mod hardware_output;
mod health;
mod hints;
mod input;
mod membership;
mod misplaced;
mod noderanges;
mod offline;
mod options;
mod output_file;
mod overview;
mod permissions;
mod polling;
mod progress;
mod render;
mod reservations;
mod signals;
mod state_filters;
mod stranded;
mod suggestions;
mod text;
mod timeouts;
mod typed_command;
mod unreachable;
mod usage;
mod versions;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io;

use clap::error::ErrorKind;
use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches, Subcommand};
use collective_api::{ErrorCode, Refusal, Refused, call};
use collective_config::Environment;

use self::args::{Cli, name_of, parser_for};
use self::closed_pipe::{DiscardingWriter, flush_if_open};
use self::commands::config::ConfigAction;
use self::commands::hooks::HooksAction;
use self::commands::member::{MemberAction, MemberCommand};
use self::commands::{Command, GROUPS, confluent, dispatch, os};
use self::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use self::misplaced::Named;
use self::options::Format;
use self::text::EscapingWriter;
use self::typed_command::TypedCommand;
pub use context::Io;
pub use offline::{DemoArgs, InitArgs, Offline, RecoverArgs};

/// Runs one command line and returns its exit code.
pub fn run(
    args: impl IntoIterator<Item = OsString>,
    environment: &Environment,
    io: &mut Io<'_>,
    offline: &Offline,
) -> u8 {
    let mut stdout = DiscardingWriter::new(&mut *io.stdout);
    let mut stderr = DiscardingWriter::new(&mut *io.stderr);
    let mut stderr = EscapingWriter(&mut stderr);
    let io = &mut Io { stdin: &mut *io.stdin, stdout: &mut stdout, stderr: &mut stderr, ..*io };
    let args: Vec<_> = args.into_iter().collect();
    if let Some(shell) = completion::requesting_shell(environment) {
        let commands = overview::hide_unlisted(Cli::command(), GROUPS);
        return match completion::complete(commands, shell, &args, environment, io.stdout) {
            Ok(()) => 0,
            Err(error) => report(&Refusal::new(ErrorCode::Usage, error.to_string(), ""), false, io),
        };
    }
    if let Some(name) = aliases::name_among(&aliases::PROGRAMS, &args) {
        let done = confluent::run_program(name, &args, environment, io, offline, Cli::command);
        return exit_code(done, false, false, io);
    }
    if aliases::lacks_group(&args) {
        return print_group_usage(args.iter().any(|word| word == "-h" || word == "--help"), io);
    }
    if aliases::writes_by_listing(&args) {
        let hint =
            "to filter, use NAME=VALUE as the noderange; to change attributes, use nodeattrib or nodegroupattrib";
        return report(&Refusal::new(ErrorCode::Usage, "this command only lists; nothing was done", hint), false, io);
    }
    let confluents = aliases::confluent_name(&args);
    let typed = args.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    // In Confluent's commands, `@` is part of a noderange.
    let (args, other) = if confluents.is_some() { (args, None) } else { without_member(args) };
    let args = match aliases::options::translate(confluents.as_deref().unwrap_or_default(), &args) {
        Ok(args) => aliases::translate(args),
        Err(refusal) => return report(&refusal, wants_json(&args, environment), io),
    };
    // Help and errors come from the whole tree.
    let parse_with = |commands| parse(commands, args.clone(), confluents.as_deref());
    let quick = parser_for(&args).map(parse_with).filter(|(_, parsed)| parsed.is_ok());
    let (args, parsed) = quick.unwrap_or_else(|| parse_with(Cli::command()));
    let (cli, words) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return report_usage(&error, &args, confluents.as_deref(), wants_json(&args, environment), io),
    };
    // The arguments of an action may look like options, so only parsed options count.
    let json = cli
        .global
        .output
        .map_or_else(|| wants_json(&[], environment), |format| matches!(format, Format::Json | Format::Jsonl));
    let quiet = cli.global.quiet;
    let done = Context::new(cli.global, environment, io, offline, Cli::command).and_then(|mut cx| {
        cx.is_confluent = confluents.is_some() && !json;
        cx.command = confluents.unwrap_or_else(|| name_of(&words));
        cx.typed = typed;
        cx.answer_by_options(&words);
        if let Some(other) = other {
            cx.set_remote_member(&other)?;
            if is_about_this_machine(&cli.command) {
                let message = format!("`{}` cannot be forwarded to another member; nothing was done", cx.command);
                return Err(refuse(ErrorCode::Usage, message, format!("run it on {other}, without @{other}")));
            }
        }
        if cx.hosts().is_some() && changes_this_machine(&cli.command) {
            let message = format!(
                "`{}` works on local files, so it cannot run against a remote host; nothing was done",
                cx.command
            );
            return Err(refuse(ErrorCode::Usage, message, "run it on that member, or select this one with --socket"));
        }
        let done = confluent::run_extended(&mut cx, &words).unwrap_or_else(|| dispatch(&mut cx, cli.command));
        done.map_err(|failure| match failure {
            Failure::Refused(refusal) => {
                let command = TypedCommand::find(&args);
                let refusal = misplaced::explain(refusal, &command, &mut |kind, name| is_named(&mut cx, kind, name));
                if refusal.other_host {
                    refusal.into()
                } else {
                    Refusal { hint: cx.hint(&refusal.hint), ..refusal }.into()
                }
            }
            other @ Failure::Output(_) => other,
        })
    });
    exit_code(done, json, quiet, io)
}

/// Parses a command line. `alias` is the command of Confluent that it was typed as. Also returns the words in the order
/// in which they were parsed.
fn parse(
    commands: clap::Command,
    args: Vec<OsString>,
    alias: Option<&str>,
) -> (Vec<OsString>, Result<(Cli, ArgMatches), clap::Error>) {
    let args = with_action_arguments_apart(with_options_first(&commands, args));
    let commands = confluent::with_own_options(commands, alias.unwrap_or_default());
    // Confluent's commands also accept abbreviated long options.
    let parser = commands.infer_long_args(alias.is_some()).override_help(overview::FIRST_SCREEN);
    let parsed = parser.try_get_matches_from(&args).and_then(|words| Ok((Cli::from_arg_matches(&words)?, words)));
    (args, parsed)
}

/// Reports the failure of a command, if it has failed, and returns its exit code.
fn exit_code(done: Result<u8, Failure>, json: bool, quiet: bool, io: &mut Io<'_>) -> u8 {
    let done = done.and_then(|code| flush_if_open(io.stdout).map(|()| code).map_err(Failure::Output));

    match done {
        Ok(code) => code,
        Err(Failure::Refused(refusal)) if quiet => {
            report(&Refusal { hint: if json { refusal.hint } else { String::new() }, ..refusal }, json, io)
        }
        Err(Failure::Refused(refusal)) => report(&refusal, json, io),
        // A command that streams until it is stopped ends with its reader.
        Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(Failure::Output(error)) => {
            report(&Refusal::new(ErrorCode::Failure, format!("cannot write the output: {error}"), ""), false, io)
        }
    }
}

/// Returns whether a name stands for this kind of thing, according to the daemon.
fn is_named(cx: &mut Context<'_, '_>, kind: Named, name: &str) -> bool {
    match kind {
        Named::Node => noderanges::is_node(cx, name),
        Named::Nodes => noderanges::is_noderange(cx, name),
        Named::Member => {
            let found = cx.call_optional(call::Members { expression: None }, ANSWER_TIMEOUT);
            found.is_some_and(|found| found.members.iter().any(|member| member.name.as_str() == name))
        }
    }
}

/// Inserts `--` before a rollout option that follows the action of `run`. Actions take such options, too.
fn with_action_arguments_apart(mut args: Vec<OsString>) -> Vec<OsString> {
    const OPTIONS: [&str; 7] =
        ["--canary", "--max-failures", "--before", "--check", "--check-timeout", "--after", "--detach"];
    let is_option = |word: &OsString| word.to_string_lossy().split('=').next().is_some_and(|it| OPTIONS.contains(&it));
    let is_first_argument = |at: usize| {
        let line = args[..at].iter().cloned().chain(["--", "probe"].map(OsString::from));
        let Ok(words) = Cli::command().try_get_matches_from(line) else { return false };
        let arguments = words.subcommand_matches("run").and_then(|run| run.get_many::<String>("arguments"));
        arguments.is_some_and(|arguments| arguments.len() == 1)
    };
    if let Some(at) = (0..args.len()).find(|at| is_option(&args[*at]) && is_first_argument(*at)) {
        args.insert(at, "--".into());
    }
    args
}

/// Returns whether a command changes the state directory or the services of this machine.
const fn changes_this_machine(command: &Command) -> bool {
    match command {
        Command::Member { action: MemberAction::Other(command) } | Command::MemberShortcut(command) => {
            matches!(command, MemberCommand::Init(_) | MemberCommand::Recover(_))
        }
        Command::Os { action } => matches!(action, os::OsAction::Serve(_)),
        _ => false,
    }
}

/// Returns whether a command always runs locally, so that its output could be mistaken for that of another member.
const fn is_about_this_machine(command: &Command) -> bool {
    changes_this_machine(command)
        || matches!(
            command,
            Command::Config { action: ConfigAction::Check { .. } }
                | Command::Hooks { action: HooksAction::List { config: Some(_) } | HooksAction::Compare }
        )
}

/// Prints the usage of `nodegroupattrib`, on request or because the group is missing.
fn print_group_usage(is_asked_for: bool, io: &mut Io<'_>) -> u8 {
    let stream = if is_asked_for { &mut *io.stdout } else { &mut *io.stderr };
    // If the stream is closed, there is nowhere to report the error.
    let _ = stream.write_all(aliases::GROUP_USAGE.as_bytes()).and_then(|()| stream.flush());
    if is_asked_for { 0 } else { ErrorCode::Usage.exit() }
}

/// Extracts the `@MEMBER` before the command, as in `collective @mgt2 events`. Requests are relayed to that member.
fn without_member(mut args: Vec<OsString>) -> (Vec<OsString>, Option<String>) {
    let before = args.iter().skip(1).map_while(|word| word.to_str().filter(|word| !Command::has_subcommand(word)));
    let place = before.enumerate().find(|(_, word)| word.len() > 1 && word.starts_with('@')).map(|(at, _)| at + 1);
    let other = place.map(|place| args.remove(place).to_string_lossy()[1..].to_owned());
    (args, other)
}

/// Moves global options before `attrib` if a subcommand follows them, because clap accepts no subcommand after an
/// option there.
fn with_options_first(commands: &clap::Command, mut args: Vec<OsString>) -> Vec<OsString> {
    let after_options = |mut at: usize| {
        while let Some(word) = args.get(at).and_then(|word| word.to_str()) {
            let (name, value) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let is_same = |option: &&Arg| match (name.strip_prefix("--"), name.strip_prefix('-')) {
                (Some(long), _) => option.get_long() == Some(long),
                (None, short) => {
                    short.is_some_and(|short| option.get_short().is_some_and(|it| short == it.to_string()))
                }
            };
            let Some(option) = commands.get_arguments().find(is_same) else { break };
            at += if option.get_action().takes_values() && value.is_none() { 2 } else { 1 };
        }
        at
    };
    let place = after_options(1);
    let next = after_options(place + 1);
    if args.get(place).is_some_and(|word| word == "attrib")
        && let Some(attrib) = commands.find_subcommand("attrib")
        && args.get(next).is_some_and(|word| attrib.find_subcommand(word).is_some())
    {
        args[place..next].rotate_left(1);
    }
    args
}

/// Reports a refusal: a line and a hint on stderr, or a document on stdout.
fn report(refusal: &Refusal, json: bool, io: &mut Io<'_>) -> u8 {
    // If these streams are closed, there is nowhere to report the error. The exit code still shows it.
    if json {
        let document = serde_json::to_string(&Refused { error: refusal.clone() }).unwrap_or_default();
        let _ = writeln!(io.stdout, "{document}").and_then(|()| io.stdout.flush());
    } else {
        let _ = writeln!(io.stderr, "collective: {}", indented(&refusal.message));
        if !refusal.hint.is_empty() {
            let _ = writeln!(io.stderr, "hint: {}", indented(&refusal.hint));
        }
    }
    refusal.exit
}

/// Indents the further lines of a message, so that none of them looks like a separate message.
fn indented(message: &str) -> String {
    let further = |line: &str| if line.starts_with("  ") { format!("\n{line}") } else { format!("\n  {line}") };
    let mut lines = message.lines();
    lines.next().map(str::to_owned).into_iter().chain(lines.map(further)).collect()
}

/// Handles a command line that clap did not accept. Help and version are no errors; the rest is a usage error.
fn report_usage(error: &clap::Error, args: &[OsString], alias: Option<&str>, json: bool, io: &mut Io<'_>) -> u8 {
    let text = error.render();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = write!(io.stdout, "{text}").and_then(|()| io.stdout.flush());
            0
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = write!(io.stderr, "{text}");
            ErrorCode::Usage.exit()
        }
        _ => report(&usage::explain(error, args, alias), json, io),
    }
}

/// Returns whether JSON is requested, even if the command line cannot be parsed.
fn wants_json(args: &[OsString], environment: &Environment) -> bool {
    let words: Vec<_> = args.iter().filter_map(|word| word.to_str()).collect();
    let named = words.windows(2).find_map(|pair| matches!(pair[0], "-o" | "--output").then_some(pair[1]));
    let joined = words.iter().find_map(|word| word.strip_prefix("--output=").or(word.strip_prefix("-o")));
    let format = named.or(joined.filter(|word| !word.is_empty()));
    matches!(format.or(environment.get("COLLECTIVE_OUTPUT").map(String::as_str)), Some("json" | "jsonl"))
}
