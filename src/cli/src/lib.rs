//! The command line: it builds a request and prints the response, without decisions of its own.
//!
//! [`run`] receives its arguments, environment and streams from the caller, so that tests reach every exit code.

mod aliases;
mod args;
mod commands;
mod completion;
mod context;
mod format;
mod hints;
mod input;
mod offline;
mod options;
mod overview;
mod render;
mod shared;
mod text;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io;
use std::iter::successors;

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches};
use collective_api::{ErrorCode, Refusal, Refused};
use collective_config::Environment;

use self::args::{Cli, Command, ConfigAction, GroupAction, InvitesAction, NodeAction};
use self::commands::attrib::args::AttribAction;
use self::commands::hooks::HooksAction;
use self::commands::{
    action, attrib, claim, console, data, export, find, hardware, help, history, hooks, import, local, log, members,
    monitor, rebalance, renaming, reserve, rights, run, timing, watch, what_if,
};
use self::context::{Context, refuse};
use self::options::Format;
use self::text::EscapingWriter;
pub use commands::backup;
pub use context::{Failure, Io};
pub use offline::{DemoArgs, InitArgs, Offline, RecoverArgs};

/// Runs one command line and returns its exit code.
pub fn run(
    args: impl IntoIterator<Item = OsString>,
    environment: &Environment,
    io: &mut Io<'_>,
    offline: &Offline,
) -> u8 {
    let mut stderr = EscapingWriter(&mut *io.stderr);
    let io = &mut Io { stdin: &mut *io.stdin, stdout: &mut *io.stdout, stderr: &mut stderr, ..*io };
    let args: Vec<_> = args.into_iter().collect();
    if let Some(shell) = completion::asking_shell(environment) {
        return match completion::complete(shell, &args, environment, io.stdout) {
            Ok(()) => 0,
            Err(error) => report(&Refusal::new(ErrorCode::Usage, error.to_string(), ""), false, io),
        };
    }
    if aliases::lacks_group(&args) {
        return print_group_usage(args.iter().any(|word| word == "-h" || word == "--help"), io);
    }
    let confluents = aliases::confluent_name(&args);
    let typed = args.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    // There, `@` belongs to a noderange.
    let (args, other) = if confluents.is_some() { (args, None) } else { without_member(args) };
    let args = match aliases::options::translate(confluents.as_deref().unwrap_or_default(), &args) {
        Ok(args) => with_options_first(aliases::translate(args)),
        Err(refusal) => return report(&refusal, wants_json(&args, environment), io),
    };
    // Confluent's commands accept the beginning of an option, too.
    let parser = Cli::command().infer_long_args(confluents.is_some()).override_help(overview::FIRST_SCREEN);
    let parsed = parser.try_get_matches_from(&args).and_then(|words| Ok((Cli::from_arg_matches(&words)?, words)));
    let (cli, words) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return usage(&error, wants_json(&args, environment), io),
    };
    // The arguments of an action may look like options, so only parsed options count.
    let json = cli
        .global
        .output
        .map_or_else(|| wants_json(&[], environment), |format| matches!(format, Format::Json | Format::Jsonl));
    let quiet = cli.global.quiet;
    let done = Context::new(cli.global, environment, io, offline).and_then(|mut cx| {
        cx.is_confluent = confluents.is_some() && !json;
        cx.command = confluents.unwrap_or_else(|| name_of(&words));
        cx.typed = typed;
        if let Some(other) = other {
            cx.turn_to(&other)?;
            if is_about_this_machine(&cli.command) {
                let message = format!("`{}` cannot be sent to another member; nothing was done", cx.command);
                return Err(refuse(ErrorCode::Usage, message, format!("run it on {other}, without @{other}")));
            }
        }
        command(&mut cx, cli.command).map_err(|failure| match failure {
            Failure::Refused(refusal) => {
                let refusal = hints::with_search(refusal);
                Refusal { hint: hints::with_socket(&refusal.hint, cx.socket(), environment), ..refusal }.into()
            }
            other @ Failure::Output(_) => other,
        })
    });
    match done.and_then(|code| io.stdout.flush().map(|()| code).map_err(Failure::Output)) {
        Ok(code) => code,
        Err(Failure::Refused(refusal)) if quiet => {
            report(&Refusal { hint: if json { refusal.hint } else { String::new() }, ..refusal }, json, io)
        }
        Err(Failure::Refused(refusal)) => report(&refusal, json, io),
        // The reader has closed the output, which is not an error.
        Err(Failure::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(Failure::Output(error)) => {
            report(&Refusal::new(ErrorCode::Failure, format!("cannot write the output: {error}"), ""), false, io)
        }
    }
}

/// Returns whether a command works on this machine itself, so that its answer would pass for that of another member.
const fn is_about_this_machine(command: &Command) -> bool {
    matches!(
        command,
        Command::Init(_)
            | Command::Recover(_)
            | Command::Config { action: ConfigAction::Check { .. } }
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

/// Separates the member that is asked in place of this one: `collective @mgt2 events`. It stands before the command.
fn without_member(mut args: Vec<OsString>) -> (Vec<OsString>, Option<String>) {
    let commands = Cli::command();
    let is_command = |word: &str| commands.get_subcommands().any(|command| command.get_name() == word);
    let before = args.iter().skip(1).map_while(|word| word.to_str().filter(|word| !is_command(word)));
    let place = before.enumerate().find(|(_, word)| word.len() > 1 && word.starts_with('@')).map(|(at, _)| at + 1);
    let other = place.map(|place| args.remove(place).to_string_lossy()[1..].to_owned());
    (args, other)
}

/// Puts the options that every command takes before `attrib` if one of its own commands follows them: clap expects none
/// after an option there.
fn with_options_first(mut args: Vec<OsString>) -> Vec<OsString> {
    if !args.iter().any(|word| word == "attrib") {
        return args;
    }
    let commands = Cli::command();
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
    let attrib = commands.find_subcommand("attrib").filter(|_| args.get(place).is_some_and(|word| word == "attrib"));
    let its_own = args.get(next).and_then(|word| attrib?.find_subcommand(word));
    if its_own.is_some() {
        args[place..next].rotate_left(1);
    }
    args
}

/// Returns the name of the given command, such as `node import`.
fn name_of(words: &ArgMatches) -> String {
    let commands = successors(words.subcommand(), |(_, words)| words.subcommand());
    commands.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
}

/// Runs the command.
fn command(cx: &mut Context<'_, '_>, command: Command) -> Result<u8, Failure> {
    match command {
        Command::Init(args) => members::init(cx, args),
        Command::Gencert { rotate } => members::gencert(cx, rotate),
        Command::Invite(args) => members::invite(cx, &args),
        Command::Invites { action: None | Some(InvitesAction::List) } => members::invites(cx),
        Command::Invites { action: Some(InvitesAction::Revoke { name }) } => members::revoke(cx, &name),
        Command::Join(args) => members::join(cx, args),
        Command::Leave => members::leave(cx),
        Command::Delete { member, force, dry_run } => members::delete(cx, &member, force, dry_run),
        Command::Recover(args) => members::recover(cx, args),
        Command::Show => members::show(cx),
        Command::Status { watch } => watch::status(cx, watch),
        Command::Members { expression } => members::members(cx, expression),
        Command::View { matrix } => members::view(cx, matrix),
        Command::Quorum { without } => members::quorum(cx, without),
        Command::Ping { member, count } => members::ping(cx, &member, count),
        Command::Wait(args) => watch::wait(cx, &args),
        Command::Check => watch::check(cx),
        Command::Role { member, role } => members::role(cx, &member, role.into()),
        Command::Rename { member, to } => members::rename(cx, &member, &to),
        Command::Address { member, addresses } => members::address(cx, &member, addresses),
        Command::Voters { ideal, replace_after } => members::voters(cx, ideal, replace_after),
        Command::Timing(args) => timing::run(cx, &args),
        Command::Drain { member, now } => members::each(cx, &member, |cx, name| members::drain(cx, name, now)),
        Command::Undrain { member } => members::each(cx, &member, members::undrain),
        Command::Attrib(args) => match args.action {
            Some(AttribAction::Conflicts { noderange, stale }) => attrib::conflicts(cx, noderange, stale),
            Some(AttribAction::History(args)) => history::show(cx, &args),
            Some(AttribAction::Undo(args)) => history::undo(cx, &args),
            None => attrib::attrib(cx, args),
        },
        Command::Node { action } => match action {
            NodeAction::List { noderange, delimiter, stale, states } if states.are_wanted() => {
                monitor::list_nodes(cx, noderange, delimiter, stale, &states)
            }
            NodeAction::List { noderange, delimiter, stale, .. } => data::list_nodes(cx, noderange, delimiter, stale),
            NodeAction::Find { text, stale } => find::find(cx, &text, stale),
            NodeAction::Define { nodes, assignments } => data::define_nodes(cx, nodes, assignments),
            NodeAction::Remove { noderange, dry_run, yes, maxnodes } => {
                data::remove_nodes(cx, noderange, dry_run, yes, maxnodes)
            }
            NodeAction::Rename { node, to } => renaming::rename(cx, &node, &to),
            NodeAction::Import(args) => import::import(cx, &args),
            NodeAction::Export(args) => export::export(cx, &args),
        },
        Command::Group { action } => match action {
            GroupAction::List { stale } => data::list_groups(cx, stale),
            GroupAction::Define { groups, assignments } => data::define_groups(cx, groups, assignments),
            GroupAction::Rename { group, to } => renaming::rename_group(cx, &group, &to),
            GroupAction::Remove { groups, dry_run, yes } => data::remove_groups(cx, groups, dry_run, yes),
        },
        Command::Backup(args) => backup::backup(cx, &args),
        Command::Restore(args) => backup::restore(cx, &args),
        Command::Managers { noderange, why, by_member } => data::managers(cx, noderange, why, by_member),
        Command::Move { noderange, to, dry_run } => data::move_nodes(cx, noderange, &to, dry_run),
        Command::Rebalance(args) => rebalance::rebalance(cx, args),
        Command::Range { action } => data::range(cx, action),
        Command::Run(args) => run::run(cx, args),
        Command::Power(args) => hardware::power(cx, args),
        Command::Setboot(args) => hardware::set_boot(cx, args),
        Command::Identify(args) => hardware::act(cx, "identify", args),
        Command::Sensors(args) => hardware::sensors(cx, args),
        Command::Health(args) => hardware::act(cx, "health", args),
        Command::Eventlog(args) => hardware::eventlog(cx, args),
        Command::Inventory(args) => hardware::inventory(cx, args),
        Command::Alive(args) => hardware::alive(cx, args),
        Command::Shell(args) => hardware::shell(cx, args),
        Command::Bmcreset(args) => hardware::act(cx, "bmcreset", args),
        Command::Console(args) => console::console(cx, args),
        Command::Events(args) => watch::events(cx, &args),
        Command::Action { action } => action::run(cx, action),
        Command::WhatIf(args) => what_if::what_if(cx, &args),
        Command::Claim { node, assignments } => claim::claim(cx, &node, assignments),
        Command::MayDeploy { node } => claim::may_deploy(cx, &node),
        Command::Log(args) => log::log(cx, &args),
        Command::Rights(args) => rights::rights(cx, args),
        Command::Jobs => log::jobs(cx),
        Command::Reserve(args) => reserve::reserve(cx, args),
        Command::Release { noderange, anyway } => reserve::release(cx, noderange, anyway),
        Command::Monitor(args) => monitor::monitor(cx, args),
        Command::Hooks { action } => hooks::hooks(cx, action),
        Command::Config { action } => local::config(cx, action),
        Command::Gen { action } => local::generate(cx, action),
        Command::Demo(args) => Ok((cx.offline.demo)(args)),
        Command::Help { words } => help::help(cx, &words),
    }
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
fn usage(error: &clap::Error, json: bool, io: &mut Io<'_>) -> u8 {
    let text = error.render();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let _ = write!(io.stdout, "{text}").and_then(|()| io.stdout.flush());
            return 0;
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let _ = write!(io.stderr, "{text}");
            return ErrorCode::Usage.exit();
        }
        _ => {}
    }
    let text = text.to_string();
    let words = text.split("\n\n").next().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let message = words.strip_prefix("error: ").unwrap_or(&words);
    let tip = text.lines().find_map(|line| line.trim().strip_prefix("tip: ").map(str::to_owned));
    let usage = error.get(ContextKind::Usage).map(|usage| usage.to_string());
    let usage = usage.as_deref().and_then(|usage| usage.trim().strip_prefix("Usage: "));
    let usage = usage.map(|usage| match usage.split_once(" [OPTIONS] <COMMAND>") {
        Some(("collective", _)) => "collective help all lists the commands".to_owned(),
        Some((command, _)) => format!("{command} --help lists the commands"),
        None => format!("usage: {usage}"),
    });
    let hint = tip.or(usage).unwrap_or_else(|| "collective --help".to_owned());
    report(&Refusal::new(ErrorCode::Usage, message, hint), json, io)
}

/// Returns whether JSON is requested, even if the command line cannot be parsed.
fn wants_json(args: &[OsString], environment: &Environment) -> bool {
    let words: Vec<_> = args.iter().filter_map(|word| word.to_str()).collect();
    let named = words.windows(2).find_map(|pair| matches!(pair[0], "-o" | "--output").then_some(pair[1]));
    let joined = words.iter().find_map(|word| word.strip_prefix("--output=").or(word.strip_prefix("-o")));
    let format = named.or(joined.filter(|word| !word.is_empty()));
    matches!(format.or(environment.get("COLLECTIVE_OUTPUT").map(String::as_str)), Some("json" | "jsonl"))
}
