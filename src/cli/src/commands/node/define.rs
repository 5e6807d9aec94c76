//! `collective node define`: creates nodes with initial attributes.

use clap::Args;
use collective_api::Request;
use collective_nodes::noderange;

use crate::attribute_names::expand_short_names;
use crate::context::{Context, Failure};
use crate::timeouts::{BULK_TIMEOUT, WRITE_TIMEOUT};

/// The number of nodes from which a definition needs a longer timeout.
const MANY_NODES: usize = 1_000;

#[derive(Debug, Args)]
#[command(arg = crate::options::anyway_flag())]
pub(crate) struct DefineArgs {
    /// Node names; quote ranges in brackets: 'n[1-20]'
    nodes: String,
    /// Attributes to set, as `name=value`
    #[arg(value_name = "ATTR=VALUE")]
    assignments: Vec<String>,
    /// Do not ask if an address would be duplicated or change
    #[arg(short, long)]
    yes: bool,
}

/// Defines nodes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: DefineArgs) -> Result<u8, Failure> {
    let DefineArgs { nodes, mut assignments, .. } = args;
    expand_short_names(cx, &mut assignments)?;
    let names = noderange::parse(&nodes).and_then(|parsed| noderange::expand_names(&parsed));
    let are_many = names.is_ok_and(|names| names.len() > MANY_NODES);
    let limit = if are_many { BULK_TIMEOUT } else { WRITE_TIMEOUT };
    let request = Request::DefineNodes { nodes, assignments };
    cx.change(&request, limit)
}
