//! Tracks whether this process lacks a resource that every program needs to start. Such limits apply to the whole
//! process, and so does this state.

use std::io;
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use rustix::io::Errno;

/// The error of the last start that failed for lack of a resource, until a probe succeeds.
static SHORTAGE: Mutex<Option<String>> = Mutex::new(None);

/// Returns whether an error is due to the host, rather than to the program that was to start.
pub(super) fn is_cause_of(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::AGAIN | Errno::NOMEM | Errno::MFILE | Errno::NFILE | Errno::NOSPC)
    )
}

pub(super) fn set(cause: Option<String>) {
    *SHORTAGE.lock().unwrap_or_else(PoisonError::into_inner) = cause;
}

/// Returns why no program can start; none if they can.
pub(crate) fn current() -> Option<String> {
    SHORTAGE.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Starts a program with three pipes and a child process, as most actions have. This blocks.
pub(crate) fn probe() {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "(:); exit"]).env_clear().stdin(Stdio::piped());
    set(match command.output() {
        Err(error) if is_cause_of(&error) => Some(error.to_string()),
        Ok(output) if output.status.code().is_some_and(|code| code != 0) => Some("a shell cannot fork".to_owned()),
        // A missing shell is noticed only after the process was created.
        _ => None,
    });
}
