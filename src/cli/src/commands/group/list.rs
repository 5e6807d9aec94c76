//! `collective group list`: lists the groups.

use clap::Args;
use collective_api::{Response, call};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, OWN_COPY};
use crate::render::Form;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Without quorum, read this member's local copy, which may be out of date
    #[arg(long)]
    stale: bool,
}

/// Lists groups.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ListArgs) -> Result<u8, Failure> {
    let found = cx.call(call::ListGroups { stale: args.stale }, ANSWER_TIMEOUT)?;
    if found.stale {
        cx.note_stale(None, OWN_COPY)?;
    }
    cx.print(&Response::Groups(found), Form::Plain)?;
    Ok(0)
}
