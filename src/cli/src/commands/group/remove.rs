//! `collective group remove`: removes groups, after a confirmation if they have nodes or attributes.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure};
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Group names; quote ranges in brackets: 'rack[1-4]'
    groups: String,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation, even if the groups have nodes or attributes
    #[arg(short, long)]
    yes: bool,
}

/// Removes groups.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RemoveArgs) -> Result<u8, Failure> {
    cx.change(&Request::RemoveGroups(call::RemoveGroups { groups: args.groups, dry_run: args.dry_run }), WRITE_TIMEOUT)
}
