//! `collective show`: lists the members in the format of Confluent.

use collective_api::Request;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::options::Format;
use crate::render::Form;

/// Prints the members in Confluent's format.
pub(crate) fn run(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    cx.request_and_print(&Request::Show, Form::Plain)?;
    if cx.verbose && matches!(cx.format, Format::Table | Format::Wide) {
        let members = cx.request(&Request::Members { expression: None }, ANSWER_TIMEOUT)?;
        cx.print_text("\n")?;
        cx.print(&members, Form::Plain)?;
    }
    Ok(0)
}
