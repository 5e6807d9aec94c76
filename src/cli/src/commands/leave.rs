//! `collective leave`: hands over this member's nodes and removes it from the collective.

use collective_api::{Request, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::membership::even_votes;
use crate::stranded::note_stranded;
use crate::timeouts::EPOCH_TIMEOUT;

/// Leaves the collective.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let mut warning = None;
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    // The last member is refused, so there is nothing to warn about.
    if let Some(me) = &status.me
        && status.members.len() > 1
    {
        note_stranded(cx, me)?;
        // Afterwards this member knows nothing of the others.
        warning = even_votes(cx, Some(me.to_string()));
    }
    let code = cx.change(&Request::Leave, EPOCH_TIMEOUT)?;
    // A note would name this member's socket in the commands.
    if let Some(warning) = warning
        && !cx.quiet
    {
        writeln!(cx.io.stderr, "! {warning} (run this on a remaining member)")?;
    }
    Ok(code)
}
