//! Finds and kills processes that escaped their invocation's process group, by a marker in their environment.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::DirEntryExt;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

/// The environment variable that identifies the processes of an invocation, even in another process group or session.
pub(super) const MARK: &str = "COLLECTIVE_JOB";
/// How many bytes of an environment are searched.
const ENVIRONMENT_BYTES_MAX: u64 = 1 << 20;

/// The pause between two searches. Each lists all processes, and thousands of hooks may end within
/// seconds.
const PAUSE: Duration = Duration::from_millis(20);

/// The invocations that the next search covers, each with a time before its start. Each receives the number of its
/// processes that were killed.
static WAITING: Mutex<Vec<(String, Instant, oneshot::Sender<usize>)>> = Mutex::new(Vec::new());
/// The processes that the last search has left alone. The key is the process ID and the inode number in /proc, which
/// changes when the ID is reused.
static KNOWN: Mutex<BTreeMap<(i32, u64), KnownProcess>> = Mutex::new(BTreeMap::new());
/// Lets one search run at a time. Holds when the last one ended.
static LAST_SEARCH: tokio::sync::Mutex<Option<Instant>> = tokio::sync::Mutex::const_new(None);

struct KnownProcess {
    /// A time at which it existed already.
    seen: Instant,
    /// Its mark, if it had one. A process without one may still get one when it executes its program.
    mark: Option<String>,
}

/// Kills every process that carries the mark of invocation `id`, which started after `began`, and returns how many there
/// were. One search serves all invocations that wait for it.
///
/// A killed process that still exists has no environment any more, so only processes that may still run are counted. A
/// process that both clears its environment and leaves its group is not found. Only the service manager's control group
/// contains such processes.
pub(super) async fn sweep(id: &str, began: Instant) -> usize {
    let (sender, mut receiver) = oneshot::channel();
    WAITING.lock().unwrap_or_else(PoisonError::into_inner).push((id.to_owned(), began, sender));
    let mut last = LAST_SEARCH.lock().await;
    if let Ok(count) = receiver.try_recv() {
        return count;
    }
    if let Some(last) = *last {
        tokio::time::sleep((last + PAUSE).saturating_duration_since(Instant::now())).await;
    }
    let waiting = std::mem::take(&mut *WAITING.lock().unwrap_or_else(PoisonError::into_inner));
    let earliest = waiting.iter().map(|(_, began, _)| *began).min();
    let (ids, senders): (Vec<_>, Vec<_>) = waiting.into_iter().map(|(id, _, sender)| (id, sender)).unzip();
    let counts = spawn_blocking(move || kill_marked(&ids, earliest)).await.unwrap_or_default();
    *last = Some(Instant::now());
    for (sender, count) in senders.into_iter().zip(counts) {
        let _ = sender.send(count);
    }
    receiver.await.unwrap_or(0)
}

/// Kills every process that carries the mark of one of these invocations, all of which started after `began`. Returns
/// how many each invocation had.
pub(super) fn kill_marked(ids: &[String], began: Option<Instant>) -> Vec<usize> {
    let places: BTreeMap<&str, usize> = ids.iter().enumerate().map(|(place, id)| (id.as_str(), place)).collect();
    let mut counts = vec![0; ids.len()];
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut earlier = std::mem::take(&mut *known);
    for (pid, inode) in processes() {
        let key = (pid.as_raw_nonzero().get(), inode);
        let mut process = earlier.remove(&key).unwrap_or_else(|| KnownProcess { seen: Instant::now(), mark: None });
        // A process that is older than the invocations is none of theirs, so its environment is not read.
        if process.mark.is_none() && began.is_none_or(|began| process.seen >= began) {
            process.mark = mark_of(pid);
        }

        match process.mark.as_deref().and_then(|mark| places.get_key_value(mark)) {
            Some((id, place)) => counts[*place] += usize::from(kill_if(pid, |found| found == *id)),
            None => drop(known.insert(key, process)),
        }
    }
    counts
}

/// Kills every process that an invocation of the daemon with that process id started. Invocation ids begin with the
/// daemon's process id.
pub(super) fn kill_marked_by(daemon: u32) -> usize {
    let prefix = format!("{daemon}-");
    processes().filter(|(pid, _)| kill_if(*pid, |mark| mark.starts_with(&prefix))).count()
}

/// Returns whether a process carries the mark of invocation `id`.
pub(super) fn is_marked(pid: Pid, id: &str) -> bool {
    mark_of(pid).is_some_and(|mark| mark == id)
}

/// Returns all processes, each with the inode number of its directory in /proc.
fn processes() -> impl Iterator<Item = (Pid, u64)> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?, entry.ino())))
}

fn kill_if(pid: Pid, is_wanted: impl Fn(&str) -> bool) -> bool {
    // Open the handle before checking the mark, so that a process that reuses the id in between is not killed.
    let Ok(process) = pidfd_open(pid, PidfdFlags::empty()) else { return false };
    mark_of(pid).is_some_and(|mark| is_wanted(&mark)) && pidfd_send_signal(process, Signal::KILL).is_ok()
}

/// Returns the ID of the invocation that a process belongs to.
fn mark_of(pid: Pid) -> Option<String> {
    let file = File::open(format!("/proc/{}/environ", pid.as_raw_nonzero())).ok()?;
    let mut environment = Vec::with_capacity(4_096);
    file.take(ENVIRONMENT_BYTES_MAX).read_to_end(&mut environment).ok()?;
    let mut variables = environment.split(|byte| *byte == 0);
    let id = variables.find_map(|variable| variable.strip_prefix(MARK.as_bytes())?.strip_prefix(b"="))?;
    Some(String::from_utf8_lossy(id).into_owned())
}
