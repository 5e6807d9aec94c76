//! Enforces a deadline on shutdown: exits the process even if a thread hangs.
//!
//! A stopping daemon hands over its nodes, kills actions, announces that it is leaving and closes the store. Each step
//! has its own timeout, but an unresponsive disk or name server can block a thread forever.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

/// How long stopping may take.
const STOP_WITHIN: Duration = Duration::from_millis(1_800);
/// How long a daemon may wait for the running steps of jobs before that. The unit's `TimeoutStopSec` covers both.
pub(crate) const STEPS_WITHIN: Duration = Duration::from_secs(10);

static WAITS_FOR_STEPS: AtomicBool = AtomicBool::new(false);

/// Extends the deadline by [`STEPS_WITHIN`].
pub(crate) fn allow_for_steps() {
    WAITS_FOR_STEPS.store(true, Ordering::Relaxed);
}

/// Watches for SIGTERM and SIGINT on a thread of its own, because the other threads may hang.
///
/// # Errors
/// When the system cannot start a thread, or signals cannot be watched.
pub fn end_in_time() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut terminate, mut interrupt) = {
        let _within = runtime.enter();
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
    };
    let watch = move || {
        runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
            tokio::time::sleep(STOP_WITHIN).await;
            if WAITS_FOR_STEPS.load(Ordering::Relaxed) {
                tokio::time::sleep(STEPS_WITHIN).await;
            }
        });
        tracing::warn!("shutdown timed out; exiting now");
        std::process::exit(0);
    };
    std::thread::Builder::new().name("last-resort".to_owned()).spawn(watch).map(drop)
}
