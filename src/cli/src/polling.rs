//! Helpers for commands that poll the daemon until a condition holds or the user interrupts them.

use std::io;
use std::thread::sleep;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Returns whether a refusal may be temporary.
pub(crate) fn is_transient(refusal: &Refusal) -> bool {
    matches!(refusal.code, ErrorCode::Unreachable | ErrorCode::TimedOut | ErrorCode::TryAgain)
}

/// Waits, and fails at once if the output has no reader any more, because a pipe or terminal was closed.
pub(crate) fn pause(wait: Duration) -> io::Result<()> {
    let stdout = rustix::stdio::stdout();
    // No events are requested: `poll` reports a closed stream in any case.
    let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
    let limit = Timespec::try_from(wait).ok();
    match poll(&mut watched, limit.as_ref()) {
        Ok(0) => Ok(()),
        Ok(_) if watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) => {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        // There is no stdout, or a signal arrived.
        _ => {
            sleep(wait);
            Ok(())
        }
    }
}
