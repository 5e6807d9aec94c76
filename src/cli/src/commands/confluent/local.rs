//! Runs one program on this host for each node, a limited number at a time, and reports its output line by line.

use std::cell::{Cell, RefCell};
use std::io;
use std::num::NonZeroUsize;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use collective_api::Refusal;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

use crate::context::{Failure, runtime};
use crate::signals::SIGNALED;

/// Confluent's default for the number of concurrent programs.
pub(super) const AT_ONCE: NonZeroUsize = NonZeroUsize::new(168).expect("it is not zero");
/// The maximum length of a line. A longer one is split.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The exit code of a shell for a program that it cannot start.
const NOT_STARTED: u8 = 127;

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
pub(super) fn run_all(
    commands: &[LocalCommand],
    at_once: NonZeroUsize,
    report: impl FnMut(&str, Event<'_>) -> io::Result<()>,
) -> Result<u8, Failure> {
    let report = &RefCell::new(report);
    let combined = &Cell::new(0);
    let all = stream::iter(commands).map(Ok).try_for_each_concurrent(at_once.get(), |command| async move {
        let code = run(command, &|event| report.borrow_mut()(&command.label, event)).await?;
        combined.set(combined.get() | code);
        io::Result::Ok(())
    });
    runtime()?.block_on(all)?;
    Ok(combined.get())
}

async fn run(command: &LocalCommand, report: &dyn Fn(Event<'_>) -> io::Result<()>) -> io::Result<u8> {
    let (program, arguments) = match command.words.as_ref().map(|words| words.split_first()) {
        Ok(Some(words)) => words,
        Ok(None) => return report(Event::NotStarted("the command is empty")).map(|()| NOT_STARTED),
        Err(refusal) => return report(Event::NotStarted(&refusal.message)).map(|()| refusal.exit),
    };

    let mut process = tokio::process::Command::new(program);
    process.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = match process.spawn() {
        Ok(child) => child,
        Err(error) => {
            return report(Event::NotStarted(&format!("cannot run {program}: {error}"))).map(|()| NOT_STARTED);
        }
    };

    let output = read_lines(child.stdout.take(), |line| report(Event::Output(line)));
    let errors = read_lines(child.stderr.take(), |line| report(Event::Error(line)));
    tokio::try_join!(output, errors)?;

    let status = child.wait().await?;
    let code = status.code().unwrap_or_else(|| SIGNALED + status.signal().unwrap_or_default());
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    report(Event::Exit(code))?;
    Ok(code)
}

async fn read_lines(pipe: Option<impl AsyncRead + Unpin>, report: impl Fn(&str) -> io::Result<()>) -> io::Result<()> {
    let Some(pipe) = pipe else { return Ok(()) };
    let mut reader = BufReader::new(pipe);
    let mut line = Vec::new();
    while (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? > 0 {
        report(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']))?;
        line.clear();
    }
    Ok(())
}
