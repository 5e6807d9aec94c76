//! Checks that the user has the rights for a request without executing it.

use collective_api::{ErrorCode, Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// Fails if the user lacks a right for a request. Call this before a confirmation prompt or a dry run.
pub(crate) fn check_permission(cx: &mut Context<'_, '_>, request: Request) -> Result<(), Failure> {
    match cx.request(&Request::May(call::May { question: Box::new(request) }), ANSWER_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Permission => Err(refusal.into()),
        // The request itself reports any other problem.
        _ => Ok(()),
    }
}
