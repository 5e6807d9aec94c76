//! Waits for the signals that interrupt a command: SIGINT, SIGTERM and SIGHUP.

use tokio::signal::unix::{SignalKind, signal};

/// The offset that a shell adds to a signal number to form an exit code.
pub(crate) const SIGNALED: i32 = 128;

/// Waits for a termination signal; `None` if the signal handlers cannot be installed.
pub(crate) fn interrupted() -> Option<SignalKind> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt()).ok()?;
        let mut terminate = signal(SignalKind::terminate()).ok()?;
        let mut hangup = signal(SignalKind::hangup()).ok()?;
        Some(tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
            _ = hangup.recv() => SignalKind::hangup(),
        })
    })
}
