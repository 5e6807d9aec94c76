//! Times the disk operations that are in progress in this process.
//!
//! A save may wait behind others and need several syncs, so only a single operation shows whether the disk hangs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// When each running operation began, the oldest first.
static RUNNING: Mutex<Vec<Instant>> = Mutex::new(Vec::new());

fn running() -> MutexGuard<'static, Vec<Instant>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs one system call on the disk of the state directory.
pub fn timed<T>(operation: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    running().push(began);
    let result = operation();
    let mut running = running();
    let index = running.iter().position(|other| *other == began).expect("it was added above");
    running.remove(index);
    result
}

/// Returns for how long the oldest running operation has taken; zero if none runs.
pub fn longest_running() -> Duration {
    running().first().map_or(Duration::ZERO, Instant::elapsed)
}
