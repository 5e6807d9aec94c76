//! Collects the faults of this host for the event loop, and probes its disk and its ability to start programs.
//!
//! Each probe has a thread of its own from the start, because it may hang, and no thread can be created later on a host
//! that has run out of processes.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use collective_protocols::fitness::{Fault, Faults};
use collective_store::latency;

use crate::actions::shortage;

/// The pauses between probes. Members that share a fault must all notice it before the first of them gives way.
const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROGRAM_PROBE_INTERVAL: Duration = Duration::from_millis(1_500);
/// A write may wait for three syncs, and its client waits for 10 s.
const DELAYS_WRITES_FROM: Duration = Duration::from_millis(3_300);
/// Less than the time after which tokio ends an idle thread.
const KEEP_THREAD_INTERVAL: Duration = Duration::from_secs(4);

/// The faults that the tasks of the daemon have detected.
#[derive(Debug, Default)]
pub(crate) struct LocalFaults {
    faults: Mutex<Faults>,
    disk: Mutex<DiskState>,
}

/// What is known about the disk of the state directory.
#[derive(Debug, Default)]
struct DiskState {
    /// Whether an operation was overdue at the last check.
    was_overdue: bool,
    /// The fault, which only a successful probe clears.
    fault: Option<Fault>,
    /// The error of the last probe.
    error: Option<String>,
    /// How many probes in a row took so long that writes may time out.
    slow_probes: u32,
}

impl DiskState {
    /// Considers the age of the oldest running operation.
    fn on_running(&mut self, age: Duration) {
        let overdue = Fault::of_disk_latency(age);
        // After the process was suspended, a completed operation looks overdue until its thread has run.
        let was_overdue = std::mem::replace(&mut self.was_overdue, overdue.is_some());
        if was_overdue && self.fault != Some(Fault::DiskHung) {
            self.fault = overdue.or(self.fault);
        }
    }

    fn finding(&self) -> Option<Fault> {
        // A single slow probe may be a short stall, or a suspended process.
        self.fault.or((self.slow_probes >= 2).then_some(Fault::SlowSyncs))
    }

    fn on_probe(&mut self, result: &io::Result<()>, took: Duration) {
        // The store detects a full disk itself, and has space in reserve.
        let is_full = |error: &io::Error| {
            matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge)
        };
        self.error = result.as_ref().err().filter(|error| !is_full(error)).map(ToString::to_string);
        self.slow_probes = if took >= DELAYS_WRITES_FROM { self.slow_probes.saturating_add(1) } else { 0 };
        if self.error.is_some() {
            self.fault = Some(Fault::DiskHung);
        } else if self.fault.is_some() {
            self.fault = Fault::of_disk_latency(took);
        }
    }
}

impl LocalFaults {
    /// Sets a fault with its detail, or clears it. All members show the detail, also on their dashboards.
    pub(crate) fn set(&self, fault: Fault, detail: Option<String>) {
        match detail {
            Some(detail) => lock(&self.faults).insert(fault, detail),
            None => lock(&self.faults).remove(&fault),
        };
    }

    /// Returns the present faults. This never waits for the disk.
    pub(crate) fn current(&self) -> Faults {
        self.set(Fault::CannotStartPrograms, shortage::current());
        let mut faults = lock(&self.faults).clone();
        let mut disk = lock(&self.disk);
        disk.on_running(latency::longest_running());
        if let Some(fault) = disk.finding() {
            faults.insert(fault, disk.error.clone().unwrap_or_default());
        }
        faults
    }

    /// Starts the probes, which end when this value is dropped.
    pub(crate) fn start_probes(self: &Arc<Self>, state_dir: &Path) -> io::Result<()> {
        let state_dir = state_dir.to_owned();
        let mut file = None;
        repeat("disk-probe", Arc::downgrade(self), DISK_PROBE_INTERVAL, move |faults| {
            // A full disk may have no room for the file at first.
            if file.is_none() {
                file = latency::timed(|| tempfile::tempfile_in(&state_dir)).ok();
            }
            let began = Instant::now();
            let result = file.as_ref().map_or(Ok(()), |file| latency::timed(|| write_durably(file)));
            lock(&faults.disk).on_probe(&result, began.elapsed());
        })?;
        repeat("program-probe", Arc::downgrade(self), PROGRAM_PROBE_INTERVAL, |_| shortage::probe())
    }
}

fn write_durably(file: &File) -> io::Result<()> {
    file.write_all_at(b"probe", 0)?;
    file.sync_data()
}

pub(crate) fn repeat(
    name: &str,
    faults: Weak<LocalFaults>,
    interval: Duration,
    mut probe: impl FnMut(&LocalFaults) + Send + 'static,
) -> io::Result<()> {
    let work = move || loop {
        std::thread::sleep(interval);
        let Some(faults) = faults.upgrade() else { return };
        probe(&faults);
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

/// Keeps one blocking thread of the current runtime alive. Tokio panics if it has none and cannot start one.
pub(crate) async fn keep_blocking_thread() {
    while tokio::task::spawn_blocking(|| ()).await.is_ok() {
        tokio::time::sleep(KEEP_THREAD_INTERVAL).await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_checks(disk: &mut DiskState, ages: &[u64]) -> Option<Fault> {
        ages.iter().for_each(|age| disk.on_running(Duration::from_secs(*age)));
        disk.fault
    }

    #[test]
    fn syncs_of_three_seconds_and_a_suspended_process_are_no_fault() {
        let mut disk = DiskState::default();
        assert_eq!(after_checks(&mut disk, &[3, 3, 0, 60]), None);
        disk.on_probe(&Ok(()), Duration::from_secs(60));
        assert_eq!(after_checks(&mut disk, &[0]), None);
    }

    #[test]
    fn syncs_that_let_writes_time_out_are_reported_only_if_they_recur() {
        let mut disk = DiskState::default();
        for (took_ms, expected) in
            [(4_500, None), (3_299, None), (3_300, None), (3_300, Some(Fault::SlowSyncs)), (5, None)]
        {
            disk.on_probe(&Ok(()), Duration::from_millis(took_ms));
            assert_eq!(disk.finding(), expected);
        }
    }

    #[test]
    fn only_a_quick_probe_clears_the_fault_of_a_disk() {
        let mut disk = DiskState::default();
        assert_eq!(after_checks(&mut disk, &[5, 6, 0]), Some(Fault::DiskSlow));
        assert_eq!(after_checks(&mut disk, &[19, 20, 6, 0]), Some(Fault::DiskHung));
        disk.on_probe(&Ok(()), Duration::from_secs(8));
        assert_eq!(disk.fault, Some(Fault::DiskSlow));
        disk.on_probe(&Err(ErrorKind::ReadOnlyFilesystem.into()), Duration::ZERO);
        assert_eq!(disk.fault, Some(Fault::DiskHung));
        disk.on_probe(&Err(ErrorKind::StorageFull.into()), Duration::ZERO);
        assert_eq!(disk.fault, None);
    }
}
