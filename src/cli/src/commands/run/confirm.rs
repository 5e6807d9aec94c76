//! The questions before an action.
//!
//! A command may send several requests, and names nodes in them. So it asks once, before the first.

use collective_api::{ActionSummary, ErrorCode, Question, Topic, call};

use super::preview::Preview;
use super::{ActionCall, RunOptions, known_actions};
use crate::context::{Context, Failure, refuse};
use crate::noderanges::{expand_machines, machine_range, note_machines};

/// Asks the questions that an action raises. Returns the preview that the user confirmed, if one was shown.
pub(super) fn confirm_if_needed(
    cx: &mut Context<'_, '_>,
    order: &ActionCall,
    run_options: &RunOptions,
) -> Result<Option<Preview>, Failure> {
    let preview = if run_options.yes || !cx.is_open(Topic::Action) { None } else { preview(cx, order, run_options)? };
    match &preview {
        Some(preview) => confirm_preview(cx, order, run_options, preview)?,
        None => confirm_selection(cx, order, run_options)?,
    }

    // The member would raise these again for each request, and for the values that the command stores on its way.
    cx.accept(&[Topic::ManyNodes, Topic::NodeLimit, Topic::SideEffect]);
    Ok(preview)
}

/// Returns the summary to confirm, if the action changes more nodes than a user may change without seeing it.
fn preview(cx: &mut Context<'_, '_>, order: &ActionCall, run_options: &RunOptions) -> Result<Option<Preview>, Failure> {
    let nodes = match expand_machines(cx, &order.nodes) {
        Ok(found) if found.nodes.len() > run_options.nodes_unasked() => found,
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
    Preview::of(cx, order, nodes, &known, run_options.anyway).map(Some)
}

/// Shows the summary. The action then gets only the nodes in it, whatever the noderange selects by that time.
fn confirm_preview(
    cx: &mut Context<'_, '_>,
    order: &ActionCall,
    run_options: &RunOptions,
    preview: &Preview,
) -> Result<(), Failure> {
    let summary = run_options.describe(order, preview);
    if preview.nodes.is_empty() {
        cx.io.stderr.write_all(summary.as_bytes())?;
        let message = "nothing was done: all selected nodes are reserved";
        return Err(refuse(ErrorCode::NeedsForce, message, "override the reservations with --anyway"));
    }

    let question = Question::new(Topic::Action, "nothing was done").showing(summary.lines()).asking("Continue?");
    cx.confirm_change(|_| Ok([question.clone()]))?;
    if !preview.still_holds(cx, run_options.anyway)? {
        let message = "nothing was done: the nodes or their reservations changed while waiting for confirmation";
        return Err(refuse(ErrorCode::NeedsForce, message, "run the command again"));
    }
    Ok(())
}

/// Asks about the number of nodes and about the exclusions, for an action without a summary.
fn confirm_selection(cx: &mut Context<'_, '_>, order: &ActionCall, run_options: &RunOptions) -> Result<(), Failure> {
    // The limit of `-m` also applies to a read-only action.
    if run_options.maxnodes.is_some() && !run_options.yes {
        let machines = machine_range(cx, &order.nodes)?;
        if let Some(question) = cx.node_limit(&machines)? {
            cx.confirm(&question)?;
        }
    }

    let mut many = None;
    if run_options.maxnodes.is_none() && !run_options.yes {
        let found = cx.call_in_advance(call::Expand { expression: order.nodes.clone(), stale: false })?;
        let nodes = found.map_or(0, |found| found.nodes.len() - found.not_machines.len());
        many = Question::about_many(nodes, format_args!("run {} on", order.action));
    }
    note_machines(cx, &order.nodes)?;

    // Most calls raise nothing, and need not look up their action.
    let may_ask = many.is_some() || cx.has_doubts() || cx.lacks_questions()?;
    if may_ask && may_change(order, run_options, &known_actions(cx)) {
        cx.confirm_change(|_| Ok(many.clone()))?;
    }
    Ok(())
}

/// Returns whether a call or its further steps may change nodes. So may an action that only the managers have.
fn may_change(order: &ActionCall, run_options: &RunOptions, known: &[ActionSummary]) -> bool {
    order.changes(known) != Some(false) || run_options.rollout.actions().next().is_some()
}
