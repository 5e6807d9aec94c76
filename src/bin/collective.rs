//! The program `collective`, the command-line client. When invoked as `collectived`, it runs the daemon instead.

mod allocator;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use collective_api::{Done, ErrorCode, Refusal, Response};
use collective_cli::{InitArgs, Io, Offline, RecoverArgs, run};
use collective_config::{ConfigError, Environment};
use rustix::process::getpgrp;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcgetpgrp, tcsetattr};

fn main() -> ExitCode {
    // A hook knows only the path of the daemon's executable, which is this one if `collectived` is a symbolic link.
    if is_called_as_daemon() || std::env::args_os().nth(1).is_some_and(|flag| flag == collective_daemon::ANNOUNCE_FLAG)
    {
        allocator::enable_mimalloc();
        return collective_daemon::program::main();
    }
    let environment: Environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect();
    let (stdin, stdout) = (std::io::stdin(), std::io::stdout());
    let mut io = Io {
        stdin_is_terminal: stdin.is_terminal(),
        is_watched: is_watched(),
        stdout_is_terminal: stdout.is_terminal(),
        stdin: &mut stdin.lock(),
        stdout: &mut stdout.lock(),
        stderr: &mut std::io::stderr(),
        read_secret,
    };
    let offline = Offline { demo: |arguments| collective_daemon::demo(arguments.stay, arguments.http), init, recover };
    ExitCode::from(run(std::env::args_os(), &environment, &mut io, &offline))
}

/// Prompts for a secret. The echo is off before the prompt appears, because a program such as `expect` answers at once.
fn read_secret(prompt: &str) -> std::io::Result<String> {
    let terminal = std::fs::File::open("/dev/tty")?;
    let original = tcgetattr(&terminal)?;
    let mut silent = original.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let secret = rpassword::prompt_password(prompt);
    tcsetattr(&terminal, OptionalActions::Now, &original)?;
    secret
}

/// Returns whether a user would see a prompt. A background job would be stopped by it.
fn is_watched() -> bool {
    let is_in_background = tcgetpgrp(std::io::stderr()).is_ok_and(|foreground| foreground != getpgrp());
    std::io::stderr().is_terminal() && !is_in_background
}

/// Returns whether this program runs as the daemon. It holds all of that for the demo, so packages have it once, under
/// both names.
fn is_called_as_daemon() -> bool {
    // Links and `exec -a` change the first argument, but not the name of the file.
    let names = [std::env::args_os().next().map(PathBuf::from), std::env::current_exe().ok()];
    names
        .iter()
        .flatten()
        .filter_map(|path| path.file_name())
        .any(|name| name.as_encoded_bytes().starts_with(b"collectived"))
}

/// Creates an identity and a collective with one member on disk, before the daemon's first start.
fn init(arguments: InitArgs, environment: &Environment) -> Response {
    match arguments.config(environment) {
        Ok(config) => collective_daemon::initialise(&config).map_or_else(
            |error| {
                Refusal::new(ErrorCode::Failure, format!("{error:#}"), "for the daemon's options: collectived --help")
                    .into()
            },
            |(name, made)| {
                let message = if made {
                    format!("{name} is the first member of a new collective; now start collectived")
                } else {
                    format!("{name} is already initialized; nothing was changed")
                };
                Response::Done(Done { message, ..Done::default() })
            },
        ),
        Err(error) => misconfigured(&error),
    }
}

/// Lets some members continue without the others, using the state directory of a stopped daemon.
fn recover(arguments: RecoverArgs, environment: &Environment) -> Response {
    match arguments.config(environment) {
        Ok(config) => collective_daemon::recover::recover(&config, &arguments.keep, arguments.others_are_gone)
            .map_or_else(Response::from, Response::Done),
        Err(error) => misconfigured(&error),
    }
}

fn misconfigured(error: &ConfigError) -> Response {
    Refusal::new(ErrorCode::Configuration, error.to_string(), "correct the configuration, then repeat the command")
        .into()
}
