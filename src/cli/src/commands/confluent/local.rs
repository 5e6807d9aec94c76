//! Runs one program on this host for each node, a limited number at a time, and reports its output line by line.

use std::cell::{Cell, RefCell};
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use collective_api::Refusal;
use futures_util::{StreamExt, TryStreamExt, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use crate::context::{Failure, runtime};
use crate::signals::SIGNALED;

/// Confluent's default for the number of concurrent programs.
pub(super) const AT_ONCE: NonZeroUsize = NonZeroUsize::new(168).expect("it is not zero");
/// The maximum length of a line. A longer one is split.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The exit code of a shell for a program that it cannot start.
const NOT_STARTED: u8 = 127;
/// The open files for each running program: two pipes and the process.
const DESCRIPTORS_PER_PROGRAM: usize = 3;
/// The open files that the client needs for itself, and to start a program.
const DESCRIPTORS_SPARE: usize = 48;

/// The program for one node.
pub(super) struct LocalCommand {
    /// The name under which its output is printed.
    pub(super) label: String,
    /// The program and its arguments, or the reason why it must not run.
    pub(super) words: Result<Vec<String>, Refusal>,
}

/// What a program has done.
pub(super) enum Event<'a> {
    /// It has printed a line on standard output.
    Output(&'a str),
    /// It has printed a line on standard error.
    Error(&'a str),
    /// It has ended with this exit code.
    Exit(u8),
    /// It was not started, for this reason.
    NotStarted(&'a str),
}

/// Runs the commands, and passes each event to `report`, with the label of its command. Returns the bitwise OR of their
/// exit codes, as Confluent does.
///
/// All commands run to their end even if `report` fails, because a full disk must not skip any node.
pub(super) fn run_all(
    commands: &[LocalCommand],
    at_once: NonZeroUsize,
    mut report: impl FnMut(&str, Event<'_>) -> io::Result<()>,
) -> Result<u8, Failure> {
    let mut output_error = None;
    let report = &RefCell::new(|label: &str, event: Event<'_>| {
        if let Err(error) = report(label, event) {
            output_error = Some(error);
        }
    });

    let combined = &Cell::new(0);
    let at_once = reserve_descriptors(at_once.get().min(commands.len()));
    let all = stream::iter(commands).map(Ok).try_for_each_concurrent(at_once, |command| async move {
        let code = run(command, &|event| report.borrow_mut()(&command.label, event)).await?;
        combined.set(combined.get() | code);
        io::Result::Ok(())
    });
    runtime()?.block_on(all)?;

    match output_error {
        Some(error) => Err(Failure::Output(error)),
        None => Ok(combined.get()),
    }
}

/// Raises the limit of open files as far as so many concurrent programs need it. Returns how many of them it allows.
fn reserve_descriptors(programs: usize) -> usize {
    let needed = (programs * DESCRIPTORS_PER_PROGRAM + DESCRIPTORS_SPARE) as u64;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|current| current < needed) {
        // If this fails, fewer programs run at a time.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(needed.min(maximum.unwrap_or(needed))), maximum });
    }

    let available = getrlimit(Resource::Nofile).current.map_or(needed, |current| current.min(needed)) as usize;
    (available.saturating_sub(DESCRIPTORS_SPARE) / DESCRIPTORS_PER_PROGRAM).max(1)
}

async fn run(command: &LocalCommand, report: &dyn Fn(Event<'_>)) -> io::Result<u8> {
    let words = match &command.words {
        Ok(words) => words,
        Err(refusal) => {
            report(Event::NotStarted(&refusal.message));
            return Ok(refusal.exit);
        }
    };
    let mut child = match spawn(words) {
        Ok(child) => child,
        Err(cause) => {
            report(Event::NotStarted(&cause));
            return Ok(NOT_STARTED);
        }
    };

    let output = read_lines(child.stdout.take(), |line| report(Event::Output(line)));
    let errors = read_lines(child.stderr.take(), |line| report(Event::Error(line)));
    tokio::try_join!(output, errors)?;

    let status = child.wait().await?;
    let code = status.code().unwrap_or_else(|| SIGNALED + status.signal().unwrap_or_default());
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    report(Event::Exit(code));
    Ok(code)
}

fn spawn(words: &[String]) -> Result<Child, String> {
    let (program, arguments) = words.split_first().ok_or("the command is empty")?;
    let mut process = Command::new(program);
    process.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    process.spawn().map_err(|error| format!("cannot run {program}: {error}"))
}

async fn read_lines(pipe: Option<impl AsyncRead + Unpin>, report: impl Fn(&str)) -> io::Result<()> {
    let Some(pipe) = pipe else { return Ok(()) };
    let mut reader = BufReader::new(pipe);
    let mut line = Vec::new();
    while (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? > 0 {
        report(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']));
        line.clear();
    }
    Ok(())
}
