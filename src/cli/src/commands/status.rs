//! `collective status`: shows the state of the collective as this member sees it, once or continuously.

use std::time::Duration;

use clap::Args;
use collective_api::{Note, Response, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::polling::{is_transient, pause};
use crate::render::Form;

/// How often `status -w` reads the state.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Refresh the status continuously
    #[arg(short, long)]
    watch: bool,
}

/// Prints the state, once or until interrupted.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: StatusArgs) -> Result<u8, Failure> {
    if !args.watch {
        let status = status_with_machines(cx)?;
        cx.print(&status, Form::Plain)?;
        return Ok(0);
    }
    loop {
        let answer = status_with_machines(cx);
        if cx.io.stdout_is_terminal {
            // Move the cursor to the start and clear the rest of the screen, which avoids flicker.
            cx.io.stdout.write_all(b"\x1b[H\x1b[J")?;
        }
        match answer {
            Ok(response) => cx.print(&response, Form::Plain)?,
            // The command continues while the daemon restarts.
            Err(Failure::Refused(refusal)) if is_transient(&refusal) => cx.note(Note::notice(refusal.message))?,
            Err(failure) => return Err(failure),
        }
        cx.io.stdout.flush()?;
        pause(WATCH_INTERVAL)?;
    }
}

/// Returns the status, with the states and reservations of nodes if the member's release supports them.
fn status_with_machines(cx: &mut Context<'_, '_>) -> Result<Response, Failure> {
    let mut status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    if status.data.nodes > 0 {
        match cx.call(call::Machines { nodes: None, each: false }, ANSWER_TIMEOUT) {
            Ok(found) => status.add_machines(found.summary),
            Err(Failure::Refused(refusal)) if is_transient(&refusal) => {
                cx.note(Note::notice(format!("node states and reservations are unavailable: {}", refusal.message)))?;
            }
            _ => {}
        }
    }
    Ok(Response::Status(status))
}
