//! Starts the child process for preflight checks, and answers its queries with the rights of the client.

use std::io;
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use collective_api::{ErrorCode, Notes, Refusal};
use collective_provision::preflight::Preflight;
use collective_provision::worker::{self, Message};
use serde::Serialize;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, Command};
use tokio::sync::Semaphore;

use crate::event_loop::delegate::Delegate;

/// The flag with which the daemon starts its own program as the child process.
const FLAG: &str = "--preflight";

/// Limits the processes, each of which may hold the settings of all nodes.
pub(super) static PROCESSES: Semaphore = Semaphore::const_new(4);
/// Whether the running program knows [`FLAG`]. One that embeds the daemon as a library does not.
static KNOWS_FLAG: AtomicBool = AtomicBool::new(false);

/// Does the work of the child process and returns its exit code, if this is one. The daemon's program calls it first.
pub(crate) fn main_if_child() -> Option<ExitCode> {
    KNOWS_FLAG.store(true, Ordering::Relaxed);
    if std::env::args_os().nth(1)? != FLAG {
        return None;
    }
    Some(if worker::run().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the checks, and returns their notes. A request that cannot be checked is refused.
pub(super) async fn run(delegate: &Delegate, preflight: Preflight) -> Result<Notes, Refusal> {
    match tokio::time::timeout_at(delegate.deadline, converse(delegate, preflight)).await {
        Ok(Ok(verdict)) => verdict,
        Ok(Err(error)) => {
            let message = format!("nothing was done: cannot run the preflight checks: {error}");
            Err(Refusal::new(ErrorCode::Failure, message, "try another member, and see: journalctl -u collectived"))
        }
        Err(_) => {
            let message = "nothing was done: the preflight checks did not finish in time";
            Err(Refusal::new(ErrorCode::TimedOut, message, "increase --timeout, or check: collective os list"))
        }
    }
}

async fn converse(delegate: &Delegate, preflight: Preflight) -> io::Result<Result<Notes, Refusal>> {
    let _permit = PROCESSES.acquire().await;
    let mut command = Command::new(program());
    command.arg0("collectived").arg(FLAG).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    // Starting a program may wait for the disk.
    let mut child = tokio::task::spawn_blocking(move || command.spawn()).await??;
    let mut input = child.stdin.take().expect("it is piped");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    write_line(&mut input, preflight).await?;
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line)? {
            Message::Query(request) => write_line(&mut input, delegate.send(*request).await).await?,
            Message::Verdict(verdict) => return Ok(verdict),
        }
    }
    Err(io::Error::other(child.wait().await?.to_string()))
}

async fn write_line(input: &mut ChildStdin, value: impl Serialize + Send + 'static) -> io::Result<()> {
    let line = tokio::task::spawn_blocking(move || serde_json::to_string(&value).map(|text| text + "\n")).await??;
    input.write_all(line.as_bytes()).await
}

fn program() -> PathBuf {
    if KNOWS_FLAG.load(Ordering::Relaxed) {
        // This path still leads to the running program after an upgrade has replaced its file.
        return "/proc/self/exe".into();
    }
    // The command line is the daemon when it is called by that name.
    let beside = std::env::current_exe().map(|own| own.with_file_name("collective"));
    beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| "collective".into())
}
