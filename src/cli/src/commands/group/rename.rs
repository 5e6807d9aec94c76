//! `collective group rename`: renames a group.

use clap::Args;
use collective_api::{ErrorCode, Request, call};
use collective_types::name::GroupName;

use crate::context::{Context, Failure, refuse};
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RenameArgs {
    /// Group name
    group: String,
    /// New name
    to: String,
}

/// Renames a group.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RenameArgs) -> Result<u8, Failure> {
    let name = |text: &str| {
        GroupName::new(text)
            .map_err(|error| refuse(ErrorCode::BadData, error.to_string(), "list the groups: collective group list"))
    };
    cx.change(
        &Request::RenameGroup(call::RenameGroup { group: name(&args.group)?, to: name(&args.to)? }),
        WRITE_TIMEOUT,
    )
}
