//! `collective rename`: renames a member.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure, member};
use crate::timeouts::EPOCH_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RenameArgs {
    /// Member name
    member: String,
    /// New name
    to: String,
}

/// Renames a member.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RenameArgs) -> Result<u8, Failure> {
    cx.change(
        &Request::RenameMember(call::RenameMember { member: member(&args.member)?, to: member(&args.to)? }),
        EPOCH_TIMEOUT,
    )
}
