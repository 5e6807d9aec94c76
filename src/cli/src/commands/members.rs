//! `collective members`: lists the members of the collective.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure};
use crate::render::Form;

#[derive(Debug, Args)]
pub(crate) struct MembersArgs {
    /// Only list these members, in noderange syntax
    expression: Option<String>,
}

/// Lists members.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: MembersArgs) -> Result<u8, Failure> {
    cx.request_and_print(&Request::Members(call::Members { expression: args.expression }), Form::Plain)
}
