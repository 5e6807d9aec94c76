//! Sends write requests and prints their results, in the format of Confluent if the program was called by one of its
//! names.

use std::time::Duration;

use collective_api::{Done, ErrorCode, Notes, Question, Request, Response, Topic, call};

use crate::aliases::answers::Changed;
use crate::context::{Context, Failure};
use crate::options::Format;
use crate::render::{self, Form};
use crate::timeouts::{BULK_TIMEOUT, WRITE_TIMEOUT};

const CHANGES_AT_A_GLANCE: usize = 20;

impl Context<'_, '_> {
    /// Requests a change and prints what was done: the changes to stdout, and notes to stderr.
    pub(crate) fn change(&mut self, request: &Request, usual: Duration) -> Result<u8, Failure> {
        let changed = if self.is_confluent { Changed::by(self, request)? } else { None };
        let response = self.request(request, usual)?;
        let Some(changed) = changed else { return self.print_change(&response) };
        let done = Done::try_from(response)?;
        done.notes.iter().try_for_each(|note| self.note(note))?;
        changed.print(self)?;
        Ok(0)
    }

    /// Prints what was done.
    pub(crate) fn print_change(&mut self, response: &Response) -> Result<u8, Failure> {
        let Response::Done(done) = response else { return Err(call::unexpected_response().into()) };
        // The last line says so too, but a long list of changes hides it.
        if done.dry_run && done.changes.len() > CHANGES_AT_A_GLANCE {
            self.note("dry run: nothing is changed")?;
        }
        for note in &done.notes {
            self.note(note)?;
        }
        if self.format != Format::Table && self.format != Format::Wide {
            self.print(response, Form::Plain)?;
        } else if !self.quiet || done.dry_run {
            // The list of changes is the whole purpose of a dry run, so it is always printed.
            self.io.stdout.write_all(render::done_text(done).as_bytes())?;
        }
        // A message such as `1 node set` is the same whether or not the command had an effect.
        if done.changed == Some(false) && !done.dry_run {
            self.note("it was like this already")?;
        }
        Ok(0)
    }
}

/// Returns the timeout of a change of a noderange. A user who confirms in advance probably expects a large change.
pub(crate) fn change_timeout(cx: &Context<'_, '_>) -> Duration {
    if cx.is_open(Topic::ManyNodes) { WRITE_TIMEOUT } else { BULK_TIMEOUT }
}

/// Asks once about the warnings of a change that takes several requests, so that no question comes between them.
pub(crate) fn confirm_steps(cx: &mut Context<'_, '_>, steps: &[Request], limit: Duration) -> Result<(), Failure> {
    if !cx.is_open(Topic::SideEffect) {
        return Ok(());
    }

    let mut warnings = Notes::new();
    for step in steps {
        match cx.request(&step.to_dry_run(), limit) {
            Ok(Response::Done(done)) => warnings.extend(done.warnings()),
            // The dry run may have crashed the member, and the change would go to the next one.
            Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Unreachable => return Err(refusal.into()),
            // The step may depend on an earlier one, and reports its own errors.
            _ => {}
        }
    }
    cx.confirm_change(|_| Ok(Question::about_warnings(Topic::SideEffect, &warnings)))?;
    cx.accept(&[Topic::SideEffect]);
    Ok(())
}
