//! Closes the BMC session when the process receives SIGINT, SIGTERM or SIGHUP.
//!
//! A BMC has few sessions and keeps an abandoned one for up to half an hour. The main thread may be blocked in a
//! request, so a second thread waits for the signal, logs out, and then lets the signal terminate the process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::sys::signal::{SigSet, Signal, raise};

/// Closes one session without using the main thread's state.
pub(crate) type Logout = Box<dyn FnOnce() + Send>;

/// The state that the main thread shares with the signal thread.
#[derive(Default)]
pub(crate) struct Interrupt {
    is_received: AtomicBool,
    logout: Mutex<Option<Logout>>,
}

impl Interrupt {
    /// Starts the signal thread. Call this before any other thread starts, so that all of them inherit the signal mask.
    pub(crate) fn watch(self: Arc<Self>) {
        let signals = terminating_signals();
        if signals.thread_block().is_err() {
            return;
        }
        let watcher = std::thread::Builder::new().spawn(move || {
            let Ok(signal) = signals.wait() else { return };
            self.is_received.store(true, Ordering::SeqCst);
            // A second signal terminates the process at once.
            let _ = signals.thread_unblock();
            // The lock is held to the end, so that the main thread cannot exit before the logout is sent.
            let mut slot = self.logout();
            if let Some(logout) = slot.take() {
                logout();
            }
            let _ = raise(signal);
            // The first process of a container is immune to signals that it does not handle.
            std::process::exit(128 + signal as i32);
        });
        if watcher.is_err() {
            let _ = signals.thread_unblock();
        }
    }

    /// Locks the logout of the open session. A signal waits for the lock, so hold it while a session is being opened.
    pub(crate) fn logout(&self) -> MutexGuard<'_, Option<Logout>> {
        self.logout.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Never returns after a signal. Call this before sending a command, and not while holding [`Self::logout`].
    pub(crate) fn halt_if_received(&self) {
        while self.is_received.load(Ordering::SeqCst) {
            std::thread::park();
        }
    }
}

/// Returns the signals to handle, without those that the parent process set to be ignored, as `nohup` does.
fn terminating_signals() -> SigSet {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap_or_default();
    let ignored = u64::from_str_radix(mask.trim(), 16).unwrap_or_default();
    let signals = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];
    signals.into_iter().filter(|signal| ignored & (1 << (*signal as i32 - 1)) == 0).collect()
}
