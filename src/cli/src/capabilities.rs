//! Finds out whether the command line has to make checks in place of an older member.

use collective_api::ErrorCode;
use collective_api::call::{self, Decoded};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};

/// Returns whether the member runs the preflight checks. One of release 0.6 or earlier leaves them to its clients.
pub(crate) fn has_preflight(cx: &mut Context<'_, '_>) -> Result<bool, Failure> {
    match cx.call(Decoded(call::Capabilities), ANSWER_TIMEOUT) {
        Ok(found) => Ok(found.preflight),
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::VersionMismatch => Ok(false),
        Err(failure) => Err(failure),
    }
}
