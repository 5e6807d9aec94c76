//! Handles Ctrl-C, SIGTERM and a closed terminal while a command acts on nodes.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::thread;

use crate::signals::{SIGNALED, interrupted};

/// Ends the process on a signal, unless the command must first pause its job.
#[derive(Debug, Default)]
pub(super) struct Interrupt {
    is_deferred: AtomicBool,
    /// The exit code for a signal that was deferred; 0 if there was none.
    exit_code: AtomicI32,
}

impl Interrupt {
    /// Begins to wait for signals. `message` is printed if one ends the process.
    pub(super) fn watch(message: String) -> Arc<Self> {
        let interrupt = Arc::new(Self::default());
        let shared = Arc::clone(&interrupt);
        let wait = move || {
            while let Some(signal) = interrupted() {
                let code = SIGNALED + signal.as_raw_value();
                let is_repeated = shared.exit_code.swap(code, Ordering::SeqCst) != 0;
                if !shared.is_deferred.load(Ordering::SeqCst) {
                    exit(code, &message);
                } else if is_repeated {
                    exit(code, "collective: interrupted; the job pauses shortly; see: collective jobs\n");
                }
            }
        };
        // Without this thread, an interrupt ends the process as well, but prints nothing.
        let _ = thread::Builder::new().name("interrupt".to_owned()).spawn(wait);
        interrupt
    }

    /// Sets whether the first signal is only noted for [`Self::pending`].
    pub(super) fn defer(&self, is_deferred: bool) {
        self.is_deferred.store(is_deferred, Ordering::SeqCst);
        if !is_deferred && let Some(code) = self.pending() {
            exit(code, "collective: interrupted\n");
        }
    }

    /// Returns the exit code for a signal that has arrived.
    pub(super) fn pending(&self) -> Option<i32> {
        Some(self.exit_code.load(Ordering::SeqCst)).filter(|code| *code != 0)
    }
}

/// Prints a message and ends the process.
pub(super) fn exit(code: i32, message: &str) -> ! {
    // `eprint!` would panic if the terminal is closed.
    let _ = io::stderr().write_all(format!("\n{message}").as_bytes());
    std::process::exit(code)
}
