//! Finds and kills processes that escaped their job's process group, by a marker in their environment.

use std::cell::Cell;
use std::fs::File;
use std::io::Read;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

/// The environment variable that identifies the processes of a job, even in another process group or session.
pub(super) const MARK: &str = "COLLECTIVE_JOB";
/// How many bytes of an environment are searched.
const ENVIRONMENT_BYTES_MAX: u64 = 1 << 20;

/// The pause between two searches. Each reads the environment of every process, and thousands of hooks may end within
/// seconds.
const PAUSE: Duration = Duration::from_millis(20);

/// The jobs for which the next search looks. Each is told how many of its processes were killed.
static WAITING: Mutex<Vec<(String, oneshot::Sender<usize>)>> = Mutex::new(Vec::new());
/// Lets one search run at a time. Holds when the last one ended.
static TURN: tokio::sync::Mutex<Option<Instant>> = tokio::sync::Mutex::const_new(None);

/// Kills every process that carries the mark of job `id`, and returns how many there were. One search serves all jobs
/// that wait for it.
///
/// A killed process that still exists has no environment any more, so only processes that may still run are counted. A
/// process that both clears its environment and leaves its group is not found. Only the service manager's control group
/// contains such processes.
pub(super) async fn sweep(id: &str) -> usize {
    let (tell, mut told) = oneshot::channel();
    WAITING.lock().unwrap_or_else(PoisonError::into_inner).push((id.to_owned(), tell));
    let mut last = TURN.lock().await;
    if let Ok(count) = told.try_recv() {
        return count;
    }
    if let Some(last) = *last {
        tokio::time::sleep((last + PAUSE).saturating_duration_since(Instant::now())).await;
    }
    let waiting = std::mem::take(&mut *WAITING.lock().unwrap_or_else(PoisonError::into_inner));
    let (ids, tell): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
    let counts = spawn_blocking(move || kill_marked(&ids)).await.unwrap_or_default();
    *last = Some(Instant::now());
    for (tell, count) in tell.into_iter().zip(counts) {
        let _ = tell.send(count);
    }
    told.await.unwrap_or(0)
}

/// Kills every process that carries the mark of one of these jobs. Returns how many each job had.
pub(super) fn kill_marked(ids: &[String]) -> Vec<usize> {
    let marks: Vec<_> = ids.iter().map(|id| format!("{MARK}={id}\0")).collect();
    let mut counts = vec![0; ids.len()];
    for pid in processes() {
        let job = Cell::new(None);
        let is_mark = |variable: &[u8]| {
            job.set(marks.iter().position(|mark| mark.as_bytes() == variable));
            job.get().is_some()
        };
        if kill_if_marked(pid, &is_mark)
            && let Some(job) = job.get()
        {
            counts[job] += 1;
        }
    }
    counts
}

/// Kills every process that a job of the daemon with that process id started. Job ids begin with the daemon's process
/// id.
pub(super) fn kill_marked_by(daemon: u32) -> usize {
    let prefix = format!("{MARK}={daemon}-");
    let is_mark = |variable: &[u8]| variable.starts_with(prefix.as_bytes());
    processes().filter(|pid| kill_if_marked(*pid, &is_mark)).count()
}

/// Returns whether a process carries the mark of job `id`.
pub(super) fn is_marked(pid: Pid, id: &str) -> bool {
    let mark = format!("{MARK}={id}\0");
    has_variable(pid, &|variable| variable == mark.as_bytes())
}

fn processes() -> impl Iterator<Item = Pid> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok().and_then(Pid::from_raw))
}

fn kill_if_marked(pid: Pid, is_mark: &impl Fn(&[u8]) -> bool) -> bool {
    // Open the handle before checking the mark, so that a process that reuses the id in between is not killed.
    let Ok(process) = pidfd_open(pid, PidfdFlags::empty()) else { return false };
    has_variable(pid, is_mark) && pidfd_send_signal(process, Signal::KILL).is_ok()
}

fn has_variable(pid: Pid, is_mark: &impl Fn(&[u8]) -> bool) -> bool {
    let Ok(file) = File::open(format!("/proc/{}/environ", pid.as_raw_nonzero())) else { return false };
    let mut environment = Vec::new();
    if file.take(ENVIRONMENT_BYTES_MAX).read_to_end(&mut environment).is_err() {
        return false;
    }
    environment.split_inclusive(|byte| *byte == 0).any(is_mark)
}
