//! `may-deploy` and `claim`: for installers and other programs that serve a machine from one member only.

use std::time::{Duration, Instant};

use collective_api::{Done, ErrorCode, ManagerStatus, Request, Response, Target, Wait};
use collective_types::name::{MemberName, NodeName};
use serde::Serialize;

use super::attrib::in_full;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, one_node, refuse, unexpected};
use crate::format::fold_for_people;
use crate::shared::{WRITE_TIMEOUT, pause};

/// How long the members may take to agree on the manager of a new node.
const MANAGED_WITHIN: Duration = Duration::from_secs(15);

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

/// Says whether this member may install a node: it is one of the candidates. The exit code is 0 if so. Without quorum, other
/// candidates may have been set meanwhile, and the node may have been removed.
pub(crate) fn may_deploy(cx: &mut Context<'_, '_>, node: &str) -> Result<u8, Failure> {
    let node = one_node(node)?;
    let me = own_name(cx)?;
    let (found, is_stale) = manager(cx, &node)?;
    if is_stale {
        return Err(refuse(
            ErrorCode::NoQuorum,
            "this member has no quorum, so it may install nothing",
            "collective status",
        ));
    }
    let candidates = &found.candidates[..];
    let may = candidates.contains(&me);
    let names = fold_for_people(candidates.iter().map(|name| name.as_str()));
    let text = match (may, names.is_empty()) {
        (true, _) => format!("yes: {me} is one of the candidates of {node}, {names}\n"),
        (false, true) => format!("no: no member may manage {node}\n"),
        (false, false) => format!("no: only {names} may\n"),
    };
    let schema = "collective.may-deploy/1";
    cx.print_document(&MayDeploy { schema, node: node.as_str(), member: &me, may, candidates }, &text)?;
    Ok(u8::from(!may))
}

/// Defines a node that this member found, with this member as its manager, unless another one was quicker. The exit code is
/// 0 once this member manages the node.
pub(crate) fn claim(cx: &mut Context<'_, '_>, node: &str, mut assignments: Vec<String>) -> Result<u8, Failure> {
    let node = one_node(node)?;
    let me = own_name(cx)?;
    in_full(cx, &mut assignments)?;
    let mut all = assignments.clone();
    all.push(format!("collective.manager={me}"));
    match cx.ask(&Request::DefineNodes { nodes: node.to_string(), assignments: all }, WRITE_TIMEOUT) {
        Ok(_) => {}
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Exists => {
            let (found, _) = manager(cx, &node)?;
            if found.manager.as_ref().or(found.preferred.as_ref()) != Some(&me) {
                return Err(taken(&node, &found));
            }
            if !assignments.is_empty() {
                let target = Target::Nodes(node.to_string());
                let (clear, wait) = (Vec::new(), Wait::Majority);
                let set = Request::SetAttributes { target, assignments, clear, wait, dry_run: false, yes: false };
                cx.ask(&set, WRITE_TIMEOUT)?;
            }
        }
        Err(failure) => return Err(failure),
    }
    // Two members may have found the node at the same time. Only one of them gets it.
    let began = Instant::now();
    loop {
        let (found, _) = manager(cx, &node)?;
        match &found.manager {
            Some(manager) if *manager == me => break,
            Some(_) if found.preferred.as_ref() != Some(&me) => return Err(taken(&node, &found)),
            _ if began.elapsed() > MANAGED_WITHIN => {
                let message = format!("{node} is defined, but {me} does not manage it yet");
                return Err(refuse(ErrorCode::TimedOut, message, format!("collective managers {node} --why")));
            }
            _ => pause(Duration::from_millis(50))?,
        }
    }
    let message = format!("{me} manages {node}");
    cx.print_change(&Response::Done(Done { message, ..Done::default() }))
}

fn taken(node: &NodeName, found: &ManagerStatus) -> Failure {
    let other = found.manager.as_ref().or(found.preferred.as_ref());
    let message = match other {
        Some(other) => format!("{node} belongs to {other}"),
        None => format!("{node} exists, and has no manager"),
    };
    refuse(ErrorCode::Exists, message, format!("to take it over: collective move --to MEMBER {node}"))
}

fn own_name(cx: &mut Context<'_, '_>) -> Result<MemberName, Failure> {
    let Response::Status(status) = cx.ask(&Request::Status, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    status
        .me
        .ok_or_else(|| refuse(ErrorCode::NotFound, "this server was removed from the collective", "collective status"))
}

/// Returns what is known about the manager of a node, and whether that may be outdated.
fn manager(cx: &mut Context<'_, '_>, node: &NodeName) -> Result<(ManagerStatus, bool), Failure> {
    let request = Request::Managers { nodes: Some(node.to_string()), why: false };
    let Response::Managers(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    let is_stale = found.stale;
    let found = found.nodes.into_iter().find(|found| found.node == *node);
    Ok((found.ok_or_else(|| refuse(ErrorCode::NotFound, format!("{node} is a group"), "name one node"))?, is_stale))
}
