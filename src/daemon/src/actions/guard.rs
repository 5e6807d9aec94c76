//! The guard: a watchdog process that kills invocations and stops services when the daemon cannot.
//!
//! A daemon that is killed or suspended in the middle of an invocation cannot enforce the invocation's deadline, but
//! the node fails over to another member when the lease expires. So a second process watches the invocations too. The
//! daemon writes the running invocations and their deadlines to the guard's standard input. The guard kills an
//! invocation at its deadline, and all invocations when that pipe closes. It stops services under the same conditions.
//!
//! ```text
//! until ID DEADLINE GROUP    ID may run until DEADLINE (CLOCK_BOOTTIME, nanoseconds); GROUP is 0 until ID has started
//! done ID                    no process of ID is left
//! stop DEADLINE FILE         stop the service of FILE (`stop_files.rs`) after DEADLINE, if the file still exists
//! ```

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use collective_types::time::Instant;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncWriteExt;
use tokio::process::{ChildStdin, Command};
use tokio::sync::{mpsc, oneshot};

use super::{clock, orphans, stop_files};

/// The flag that runs the daemon's program as a guard.
pub const GUARD_FLAG: &str = "--guard";
/// How long before a deadline the guard kills an invocation. The daemon should have killed it by then.
const KILL_BEFORE: Duration = Duration::from_millis(50);
/// How long after a deadline it stops a service. The daemon should have begun with that by then.
const STOP_AFTER: Duration = Duration::from_millis(50);
/// The guard's process name. `pkill collectived` must not match it, because the guard cleans up after the daemon.
const NAME: &str = "collective-grd";
/// The longest sleep of the guard, so that it soon notices that the machine was suspended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a start is tried again while the program is still open for writing, and the pause before each.
const BUSY_TRIES: u32 = 20;
const BUSY_PAUSE: Duration = Duration::from_millis(2);
/// The maximum number of bytes that are read at once, and that are kept of an incomplete line.
const CHUNK: usize = 4_096;

/// A line for the guard, and the channel to notify when it is written.
type Line = (String, Option<oneshot::Sender<()>>);

/// The daemon's side of the guard.
#[derive(Debug)]
pub(super) struct Guard {
    program: PathBuf,
    lines: Mutex<Option<mpsc::UnboundedSender<Line>>>,
}

impl Guard {
    pub(super) fn new(program: &Path) -> Self {
        Self { program: program.to_owned(), lines: Mutex::default() }
    }

    /// Returns the path of the daemon's program.
    pub(super) fn program(&self) -> &Path {
        &self.program
    }

    /// Sends an invocation's deadline to the guard. Starts the guard if none is running.
    ///
    /// # Errors
    /// When the guard cannot be started. The invocation must not be started then.
    pub(super) fn watch(&self, id: &str, group: Option<Pid>, deadline: Instant) -> io::Result<()> {
        let group = group.map_or(0, |group| group.as_raw_nonzero().get());
        self.send((format!("until {id} {} {group}\n", deadline.as_nanos()), None))
    }

    /// Sends the deadline of a service, and waits until the guard is sure to receive it even if the daemon dies.
    ///
    /// # Errors
    /// When the guard cannot be started. The service must not be started then.
    pub(super) async fn stop_at(&self, file: &Path, deadline: Instant) -> io::Result<()> {
        // Try twice: the first attempt may fail because the guard has exited, and the second starts a new one.
        for _ in 0..2 {
            let (ack, written) = oneshot::channel();
            self.send((format!("stop {} {}\n", deadline.as_nanos(), file.display()), Some(ack)))?;
            if written.await.is_ok() {
                return Ok(());
            }
        }
        Err(io::ErrorKind::BrokenPipe.into())
    }

    /// Notifies the guard that no process of an invocation is left.
    pub(super) fn done(&self, id: &str) {
        // On an error there is no guard, so nothing watches the invocation any more.
        let _ = self.send((format!("done {id}\n"), None));
    }

    fn send(&self, line: Line) -> io::Result<()> {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let unsent = match lines.as_ref() {
            Some(guard) => match guard.send(line) {
                Ok(()) => return Ok(()),
                Err(unsent) => unsent.0,
            },
            None => line,
        };
        // The guard was never started, or it has ended: start a new one.
        self.start(&mut lines).map(|guard| drop(guard.send(unsent)))
    }

    fn start<'a>(
        &self,
        lines: &'a mut Option<mpsc::UnboundedSender<Line>>,
    ) -> io::Result<&'a mpsc::UnboundedSender<Line>> {
        let mut command = Command::new(&self.program);
        // The executable may be the client's, which runs as the daemon only when it is called by this name.
        command.arg0("collectived");
        command.arg(GUARD_FLAG).arg(std::process::id().to_string()).env_clear().current_dir("/").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut tries = 0;
        let mut child = loop {
            match command.spawn() {
                // The program was just written, and a forked process that has not called exec yet holds it open.
                Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy && tries < BUSY_TRIES => {
                    tries += 1;
                    std::thread::sleep(BUSY_PAUSE);
                }
                child => break child?,
            }
        };
        let pipe = child.stdin.take().ok_or_else(|| io::Error::from(io::ErrorKind::BrokenPipe))?;
        let (sender, receiver) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            write(pipe, receiver).await;
            let _ = child.wait().await;
        });
        Ok(lines.insert(sender))
    }
}

/// Writes the lines to the guard until the daemon or the guard ends.
async fn write(mut pipe: ChildStdin, mut lines: mpsc::UnboundedReceiver<Line>) {
    let mut batch = Vec::new();
    // A lease renewal extends all invocations at once. Written one by one, the last of thousands would arrive too late.
    while lines.recv_many(&mut batch, usize::MAX).await > 0 {
        let text: String = batch.iter().map(|(line, _)| line.as_str()).collect();
        if pipe.write_all(text.as_bytes()).await.is_err() {
            return;
        }
        for ack in batch.drain(..).filter_map(|(_, ack)| ack) {
            let _ = ack.send(());
        }
    }
}

/// One invocation that the guard watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Watched {
    deadline: Instant,
    group: Option<Pid>,
}

/// The invocations and services that the guard watches.
#[derive(Debug, Default, PartialEq, Eq)]
struct Charges {
    invocations: BTreeMap<String, Watched>,
    /// The deadline of each service, by its file.
    services: BTreeMap<PathBuf, Instant>,
}

/// Watches the invocations of the daemon with that process id, which are read from standard input, until the input
/// ends.
///
/// This is the main function of a guard process. At the end of the input, it kills everything that the daemon started.
pub fn keep_watch(daemon: u32) {
    // If this fails, the guard just keeps the daemon's process name.
    let _ = std::fs::write("/proc/self/comm", NAME);
    let mut watched = Charges::default();
    let mut stopping: Vec<std::thread::JoinHandle<_>> = Vec::new();
    let mut text = Vec::new();
    let stdin = rustix::stdio::stdin();
    loop {
        let wait = rustix::event::Timespec { tv_sec: 0, tv_nsec: POLL_INTERVAL.subsec_nanos().into() };
        let timeout = (watched != Charges::default()).then_some(&wait);
        let ready = poll(&mut [PollFd::new(&stdin, PollFlags::IN)], timeout);
        if ready.is_ok_and(|ready| ready > 0) {
            let mut chunk = [0; CHUNK];
            match rustix::io::read(stdin, &mut chunk) {
                Ok(0) | Err(_) => break,
                Ok(length) => {
                    text.extend_from_slice(&chunk[..length]);
                    take_lines(&mut text, &mut watched);
                    // After the guard has stalled, unread input may renew deadlines that appear to have passed.
                    if length == CHUNK {
                        continue;
                    }
                }
            }
        }
        let now = clock::now();
        let is_late = |invocation: &Watched| now + KILL_BEFORE >= invocation.deadline;
        let late: Vec<_> = watched
            .invocations
            .iter()
            .filter(|(_, invocation)| is_late(invocation))
            .map(|(id, _)| id.clone())
            .collect();
        kill(late.iter().filter_map(|id| watched.invocations.remove_entry(id)));
        watched.services.retain(|file, deadline| {
            if now < *deadline + STOP_AFTER {
                return true;
            }
            let file = file.clone();
            // If the host has no thread left, the next round tries again.
            let Ok(thread) = std::thread::Builder::new().spawn(move || stop_files::try_stop(&file)) else {
                return true;
            };
            stopping.push(thread);
            false
        });
        stopping.retain(|thread| !thread.is_finished());
    }
    kill(watched.invocations.into_iter());
    // An invocation may have been started that the guard has not received yet.
    orphans::kill_marked_by(daemon);
    stop_files::stop_each(watched.services.into_keys());
    stopping.into_iter().for_each(|thread| drop(thread.join()));
}

/// Kills the process groups of invocations, and then the processes that left them. That search is slow, so one serves
/// all invocations.
fn kill(invocations: impl Iterator<Item = (String, Watched)>) {
    let mut ids = Vec::new();
    for (id, invocation) in invocations {
        // The kernel may have reused the id of a group that has ended. The group is still the invocation's if its first
        // process carries the invocation's mark.
        if let Some(group) = invocation.group.filter(|group| orphans::is_marked(*group, &id)) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        ids.push(id);
    }
    if !ids.is_empty() {
        orphans::kill_marked(&ids, None);
    }
}

/// Processes the complete lines at the start of the buffer and removes them.
fn take_lines(text: &mut Vec<u8>, watched: &mut Charges) {
    while let Some(end) = text.iter().position(|byte| *byte == b'\n') {
        let line: Vec<u8> = text.drain(..=end).collect();
        take_line(&String::from_utf8_lossy(&line), watched);
    }
    if text.len() > CHUNK {
        text.clear();
    }
}

fn take_line(line: &str, watched: &mut Charges) {
    let words: Vec<_> = line.split_whitespace().collect();
    match words[..] {
        ["until", id, deadline, group] => {
            let (Ok(deadline), Ok(group)) = (deadline.parse(), group.parse()) else { return };
            let invocation = Watched { deadline: Instant::from_nanos(deadline), group: Pid::from_raw(group) };
            watched.invocations.insert(id.to_owned(), invocation);
        }
        ["done", id] => drop(watched.invocations.remove(id)),
        ["stop", deadline, ..] => {
            let (Ok(deadline), Some(file)) = (deadline.parse(), line.splitn(3, ' ').nth(2)) else { return };
            watched.services.insert(file.trim_end_matches('\n').into(), Instant::from_nanos(deadline));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guard_reads_whole_lines_and_skips_invalid_ones() {
        let mut watched = Charges::default();
        let mut text = b"stop 8 /run/a b\nuntil a 5 0\nuntil b 7 42\nnonsense\nuntil c x 1\ndone a\nuntil d 9".to_vec();
        take_lines(&mut text, &mut watched);
        let invocation = Watched { deadline: Instant::from_nanos(7), group: Pid::from_raw(42) };
        assert_eq!(watched.invocations, BTreeMap::from([("b".to_owned(), invocation)]));
        assert_eq!(watched.services, BTreeMap::from([("/run/a b".into(), Instant::from_nanos(8))]));
        assert_eq!(text, b"until d 9");
    }
}
