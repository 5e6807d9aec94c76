//! Lets tests with limits in real time take turns.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Waits until no other test of this program holds the returned guard. Daemons miss limits in real time if several
/// busy collectives share two cores.
pub fn take_turn() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}
