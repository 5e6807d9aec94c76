//! Limits the attribute names in a request. Each is matched against every attribute of every node that it selects.

use collective_api::{ErrorCode, Refusal, Request};

/// Maximum number of attribute names and patterns in a request.
const NAMES_MAX: usize = 1_000;
/// Maximum length of one of them in bytes. It is twice that of the longest attribute name.
const NAME_BYTES_MAX: usize = 256;

/// Refuses a request with too many attribute names, or one that is too long.
pub(super) fn check(request: &Request) -> Result<(), Refusal> {
    let names = match request {
        Request::At { question, .. } | Request::May { question } => return check(question),
        Request::Attributes { names, .. }
        | Request::AttributesAt { names, .. }
        | Request::Reveal { names, .. }
        | Request::History { names, .. }
        | Request::PlanUndo { names, .. }
        | Request::SetAttributes { clear: names, .. } => names,
        _ => return Ok(()),
    };
    let message = if names.len() > NAMES_MAX {
        format!("too many attribute names and patterns ({}): the limit is {NAMES_MAX}", names.len())
    } else if names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        format!("an attribute name or pattern is longer than {NAME_BYTES_MAX} bytes")
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::BadData, message, "select many attributes with a short pattern, such as 'custom.*'"))
}
