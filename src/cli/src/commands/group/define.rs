//! `collective group define`: creates groups with initial attributes.

use clap::Args;
use collective_api::{Request, call};

use crate::attribute_names::expand_short_names;
use crate::context::{Context, Failure};
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Args)]
#[command(arg = crate::options::anyway_flag())]
pub(crate) struct DefineArgs {
    /// Group names; quote ranges in brackets: 'rack[1-4]'
    groups: String,
    /// Attributes to set, as `name=value`
    #[arg(value_name = "ATTR=VALUE")]
    assignments: Vec<String>,
    /// Do not ask if an address would be duplicated or change
    #[arg(short, long)]
    yes: bool,
}

/// Defines groups.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DefineArgs) -> Result<u8, Failure> {
    let DefineArgs { groups, mut assignments, .. } = args;
    expand_short_names(cx, &mut assignments)?;
    let request = Request::DefineGroups(call::DefineGroups { groups, assignments });
    cx.change(&request, WRITE_TIMEOUT)
}
