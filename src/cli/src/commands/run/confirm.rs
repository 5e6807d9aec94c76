//! The confirmation prompt before an action changes several nodes.

use collective_api::{ActionSummary, ErrorCode, NODES_UNASKED_MAX, call};
use collective_types::count::count;

use super::preview::Preview;
use super::{ActionCall, RunOptions, known_actions};
use crate::context::{Context, Failure, refuse};
use crate::noderanges::{expand_machines, machine_range, note_machines};
use crate::prompts::{confirm_node_limit, is_interactive};

/// Asks for confirmation if the action needs it. Returns the preview that the user confirmed, if one was shown.
pub(super) fn confirm_if_needed(
    cx: &mut Context<'_, '_>,
    order: &ActionCall,
    run_options: &RunOptions,
) -> Result<Option<Preview>, Failure> {
    if !run_options.yes {
        if let Some(agreed) = ask_at_terminal(cx, order, run_options)? {
            return Ok(Some(agreed));
        }
        let nodes = if run_options.maxnodes.is_some() { machine_range(cx, &order.nodes)? } else { order.nodes.clone() };
        if !confirm_node_limit(cx, run_options.maxnodes, &nodes)? && !is_interactive(cx) {
            refuse_very_many(cx, order)?;
        }
    }
    note_machines(cx, &order.nodes)?;
    if cx.has_unconfirmed_slip() && may_change(order, run_options, &known_actions(cx)) {
        cx.confirm_exclusions()?;
    }
    Ok(None)
}

/// Shows the affected nodes and prompts, if the session is interactive and their number exceeds the limit.
fn ask_at_terminal(
    cx: &mut Context<'_, '_>,
    order: &ActionCall,
    run_options: &RunOptions,
) -> Result<Option<Preview>, Failure> {
    if !is_interactive(cx) {
        return Ok(None);
    }
    let unasked = run_options.maxnodes.unwrap_or(usize::from(run_options.warning.is_none()));
    let nodes = match expand_machines(cx, &order.nodes) {
        Ok(found) if found.nodes.len() > unasked => found,
        // A read-only action also runs without quorum, and needs no confirmation.
        Err(Failure::Refused(_)) if order.changes(&known_actions(cx)) == Some(false) => return Ok(None),
        // A member that cannot list the nodes now might run the action a moment later, without confirmation.
        Err(Failure::Refused(refusal)) if refusal.code != ErrorCode::NotFound => return Err(refusal.into()),
        // The response to the action itself reports an invalid noderange.
        _ => return Ok(None),
    };
    let known = known_actions(cx);
    if !may_change(order, run_options, &known) {
        return Ok(None);
    }
    order.check_rights(cx)?;
    let preview = Preview::of(cx, order, nodes, &known, run_options.anyway)?;
    let text = run_options.describe(order, &preview);
    if preview.nodes.is_empty() {
        cx.io.stderr.write_all(text.as_bytes())?;
        return Err(refuse(
            ErrorCode::NeedsForce,
            "nothing was done: all selected nodes are reserved",
            "override the reservations with --anyway",
        ));
    }
    if !cx.confirm(&format!("{text}Continue?"))? {
        return Err(refuse(ErrorCode::NeedsForce, "nothing was done", "confirm with --yes"));
    }
    if !preview.still_holds(cx, run_options.anyway)? {
        let message = "nothing was done: the nodes or their reservations changed while waiting for confirmation";
        return Err(refuse(ErrorCode::NeedsForce, message, "run the command again"));
    }
    Ok(Some(preview))
}

/// Returns whether a call or its further steps may change nodes. So may an action that only the managers have.
fn may_change(order: &ActionCall, run_options: &RunOptions, known: &[ActionSummary]) -> bool {
    order.changes(known) != Some(false) || run_options.rollout.actions().next().is_some()
}

/// Refuses a call that changes more than [`NODES_UNASKED_MAX`] nodes, unless the user confirms it.
fn refuse_very_many(cx: &mut Context<'_, '_>, order: &ActionCall) -> Result<(), Failure> {
    let found = cx.call_in_advance(call::Expand { expression: order.nodes.clone(), stale: false })?;
    let nodes = found.map_or(0, |found| found.nodes.len() - found.not_machines.len());
    if nodes <= NODES_UNASKED_MAX || order.changes(&known_actions(cx)) == Some(false) {
        return Ok(());
    }
    let message = format!("this would run {} on {}", order.action, count(nodes, "node"));
    match cx.confirm_nodes(&order.nodes, format!("{message}. Continue?"))? {
        true => Ok(()),
        false => Err(refuse(ErrorCode::NeedsForce, message, "preview with --dry-run, or confirm with --yes")),
    }
}
