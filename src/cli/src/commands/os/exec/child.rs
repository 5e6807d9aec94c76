//! Runs the command of `os exec`, and ends it if this process is interrupted.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::sync::{Arc, Mutex};

use nix::sys::signal::{SigSet, Signal::SIGTTOU};
use rustix::process::{Pid, Signal, getpgrp, kill_process};
use rustix::termios::{tcgetpgrp, tcsetpgrp};

use crate::signals::{SIGNALED, interrupted};

/// How far the command is.
#[derive(Clone, Copy)]
enum State {
    Running(Pid),
    /// This process has got the signal with that number.
    Interrupted(i32),
    Ended,
}

/// Returns the exit code of the command, or that of the signal which has interrupted this process.
pub(super) fn run(mut command: Command) -> io::Result<u8> {
    let has_terminal = tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp());
    let mut child = command.spawn()?;
    let state = Arc::new(Mutex::new(State::Running(Pid::from_child(&child))));
    let watched = Arc::clone(&state);
    std::thread::spawn(move || watch_signals(&watched));

    let status = child.wait()?;
    let last = std::mem::replace(&mut *state.lock().expect("no holder panics"), State::Ended);
    if has_terminal {
        reclaim_terminal();
    }
    let code = match last {
        State::Interrupted(signal) => SIGNALED + signal,
        State::Running(_) | State::Ended => status.code().unwrap_or(SIGNALED + status.signal().unwrap_or_default()),
    };
    Ok(u8::try_from(code).unwrap_or(u8::MAX))
}

fn watch_signals(state: &Mutex<State>) {
    while let Some(signal) = interrupted() {
        let signal = signal.as_raw_value();
        let mut state = state.lock().expect("no holder panics");
        // The handlers stay installed, so this must end the process as the signal would have.
        let State::Running(sandbox) = *state else { std::process::exit(SIGNALED + signal) };
        *state = State::Interrupted(signal);
        // The signal may have reached it, too.
        let _ = kill_process(sandbox, Signal::TERM);
    }
}

/// Lets Ctrl-C reach this process again. A shell in the sandbox takes the terminal, and cannot see whom to return it to.
fn reclaim_terminal() {
    // Otherwise the kernel would stop this process, which is in the background until then.
    if SigSet::from(SIGTTOU).thread_block().is_ok() {
        let _ = tcsetpgrp(io::stdin(), getpgrp());
    }
}
