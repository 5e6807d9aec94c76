//! `collective may-deploy`: lets an installer check whether this member may deploy a node.

use clap::Args;
use collective_api::ErrorCode;
use collective_types::name::MemberName;
use serde::Serialize;

use crate::context::{Context, Failure, one_node, refuse};
use crate::format::fold_for_people;
use crate::membership::own_name;
use crate::noderanges::manager_of;

/// The answer of `may-deploy`, with `-o json`.
#[derive(Debug, Serialize)]
struct MayDeploy<'a> {
    /// `collective.may-deploy/1`.
    schema: &'a str,
    node: &'a str,
    member: &'a MemberName,
    /// Whether the member may install the node.
    may: bool,
    /// The members that may.
    candidates: &'a [MemberName],
}

#[derive(Debug, Args)]
pub(crate) struct MayDeployArgs {
    /// Node name
    node: String,
}

/// Reports whether this member may install a node: it is one of the candidates. The exit code is 0 if so. Without
/// quorum, other candidates may have been set meanwhile, and the node may have been removed.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: MayDeployArgs) -> Result<u8, Failure> {
    let node = one_node(&args.node)?;
    let me = own_name(cx)?;
    let (found, is_stale) = manager_of(cx, &node)?;
    if is_stale {
        return Err(refuse(
            ErrorCode::NoQuorum,
            "this member cannot deploy nodes because it has no quorum",
            "for details: collective status",
        ));
    }
    let candidates = &found.candidates[..];
    let may = candidates.contains(&me);
    let names = fold_for_people(candidates.iter().map(|name| name.as_str()));
    let text = match (may, names.is_empty()) {
        (true, _) => format!("yes: {me} is one of the candidate managers of {node} ({names})\n"),
        (false, true) => format!("no: no member may manage {node}\n"),
        (false, false) => format!("no: only {names} may deploy it\n"),
    };
    let schema = "collective.may-deploy/1";
    cx.print_document(&MayDeploy { schema, node: node.as_str(), member: &me, may, candidates }, &text)?;
    Ok(u8::from(!may))
}
