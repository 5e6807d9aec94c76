//! Asks at a terminal before a change that causes a warning, such as one that creates a duplicate address.

use std::time::Duration;

use collective_api::{Done, ErrorCode, Request, Response};

use crate::context::{Context, Failure, refuse};

/// Shows the warnings that a change would cause, and asks whether to make it. Returns whether it asked.
///
/// Scripts are not asked: they get the warnings with the response to the change itself.
pub(crate) fn confirm_warnings(cx: &mut Context<'_, '_>, request: &Request, limit: Duration) -> Result<bool, Failure> {
    if !cx.may_ask_about_warnings() {
        return Ok(false);
    }
    let dry_run = request.to_dry_run();
    if dry_run == *request {
        return Ok(false);
    }
    let done = match cx.request(&dry_run, limit) {
        Ok(Response::Done(done)) => done,
        // The dry run may have crashed the member, and the change would go to the next one.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Unreachable => {
            return Err(Failure::Refused(refusal));
        }
        // The change itself reports any other error.
        _ => return Ok(false),
    };
    confirm_warnings_of(cx, &done)
}

/// Like [`confirm_warnings`], given the response to the dry run of the change.
pub(crate) fn confirm_warnings_of(cx: &mut Context<'_, '_>, done: &Done) -> Result<bool, Failure> {
    if !cx.may_ask_about_warnings() || done.warnings().next().is_none() {
        return Ok(false);
    }

    done.warnings().try_for_each(|warning| cx.warn(warning))?;
    // One question covers all warnings, and that about an exclusion also names the nodes.
    cx.confirm_exclusions()?;
    if done.warnings().all(|warning| cx.is_accepted(warning)) || cx.confirm("Continue?")? {
        return Ok(true);
    }
    Err(refuse(ErrorCode::NeedsForce, "nothing was changed", "confirm with --yes"))
}
