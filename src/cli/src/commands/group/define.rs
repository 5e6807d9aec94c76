//! `collective group define`: creates groups with initial attributes.

use clap::Args;
use collective_api::Request;

use crate::attribute_names::expand_short_names;
use crate::context::{Context, Failure};
use crate::timeouts::WRITE_TIMEOUT;

#[derive(Debug, Args)]
pub(crate) struct DefineArgs {
    /// Names, with brackets in quotes: 'rack[1-4]'
    groups: String,
    /// Attributes, `name=value`
    #[arg(value_name = "ATTR=VALUE")]
    assignments: Vec<String>,
}

/// Defines groups.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DefineArgs) -> Result<u8, Failure> {
    let DefineArgs { groups, mut assignments } = args;
    expand_short_names(cx, &mut assignments)?;
    cx.change(&Request::DefineGroups { groups, assignments }, WRITE_TIMEOUT)
}
