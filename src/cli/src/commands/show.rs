//! `collective show`: lists the members in the format of Confluent.

use collective_api::{Request, Response, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::Format;
use crate::render::Form;

/// Prints the members in Confluent's format.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let response = cx.request(&Request::Show, ANSWER_TIMEOUT)?;
    cx.print(&response, Form::Plain)?;
    // Confluent's format has no word for an unknown state.
    if matches!(&response, Response::Show(show) if !show.quorum && !show.offline.is_empty()) {
        cx.note("this member has no quorum, so the members that it lists as offline may still be running")?;
    }
    if cx.verbose && matches!(cx.format, Format::Table | Format::Wide) {
        let members = cx.request(&Request::Members(call::Members { expression: None }), ANSWER_TIMEOUT)?;
        cx.print_text("\n")?;
        cx.print(&members, Form::Plain)?;
    }
    Ok(0)
}
