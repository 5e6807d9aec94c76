//! `collective managers`: shows which member manages each node, and why.

use clap::Args;
use collective_api::{Request, call};

use crate::context::{Context, Failure};
use crate::render::Form;

#[derive(Debug, Args)]
pub(crate) struct ManagersArgs {
    /// Nodes to show [default: all]
    noderange: Option<String>,
    /// Explain why each node has its manager
    #[arg(long)]
    why: bool,
    /// Show the number of nodes per member
    #[arg(long, conflicts_with = "why")]
    by_member: bool,
}

/// Prints the managers of nodes.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: ManagersArgs) -> Result<u8, Failure> {
    let ManagersArgs { noderange: nodes, why, by_member } = args;
    let form = match (why, by_member) {
        (true, _) => Form::Why,
        (_, true) => Form::ByMember,
        _ => Form::Plain,
    };
    cx.request_and_print(&Request::Managers(call::Managers { nodes, why }), form)
}
