//! Times the disk operations that are in progress in this process.
//!
//! A save may wait behind others and need several syncs, so only a single operation shows whether the disk hangs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// When each running operation began, the oldest first.
static RUNNING: Mutex<Vec<Instant>> = Mutex::new(Vec::new());
/// The longest duration of the operations that have ended since it was last taken.
static LONGEST_ENDED: Mutex<Duration> = Mutex::new(Duration::ZERO);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs one system call on the disk of the state directory.
pub fn timed<T>(operation: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    lock(&RUNNING).push(began);
    let result = operation();

    let mut longest = lock(&LONGEST_ENDED);
    *longest = began.elapsed().max(*longest);
    let mut running = lock(&RUNNING);
    let index = running.iter().position(|other| *other == began).expect("it was added above");
    running.remove(index);
    result
}

/// Returns for how long the oldest running operation has taken; zero if none runs.
pub fn longest_running() -> Duration {
    lock(&RUNNING).first().map_or(Duration::ZERO, Instant::elapsed)
}

/// Returns the longest duration of the operations that are running, or have ended since the last call.
pub fn take_longest() -> Duration {
    let ended = std::mem::take(&mut *lock(&LONGEST_ENDED));
    ended.max(longest_running())
}
