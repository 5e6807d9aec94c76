//! The questions before an action.
//!
//! A command may send several requests, and names nodes in them. So it asks once, before the first.

use collective_api::{ActionSummary, ErrorCode, NODES_UNASKED_MAX, Note, Question, Topic, call};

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
    let has_summary = !run_options.yes && cx.is_open(Topic::Action) && needs_summary(cx, order, run_options)?;
    let preview = if has_summary {
        Some(confirm_summary(cx, order, run_options)?)
    } else {
        confirm_selection(cx, order, run_options)?;
        None
    };

    // The member would raise these again for each request, and for the values that the command stores on its way.
    cx.accept(&[Topic::ManyNodes, Topic::NodeLimit, Topic::SideEffect]);
    Ok(preview)
}

/// Returns whether the action changes more nodes than a user may change without seeing a summary.
fn needs_summary(cx: &mut Context<'_, '_>, order: &ActionCall, run_options: &RunOptions) -> Result<bool, Failure> {
    match expand_machines(cx, &order.nodes) {
        Ok(found) if found.nodes.len() > run_options.nodes_unasked() => {
            Ok(may_change(order, run_options, &known_actions(cx)))
        }
        // A read-only action also runs without quorum, and needs no confirmation.
        Err(Failure::Refused(_)) if order.changes(&known_actions(cx)) == Some(false) => Ok(false),
        // A member that cannot list the nodes now might run the action a moment later, without confirmation.
        Err(Failure::Refused(refusal)) if refusal.code != ErrorCode::NotFound => Err(refusal.into()),
        // The response to the action itself reports an invalid noderange.
        _ => Ok(false),
    }
}

/// Shows the summary until the user has accepted the current one. The action then gets only the nodes in it.
fn confirm_summary(cx: &mut Context<'_, '_>, order: &ActionCall, run_options: &RunOptions) -> Result<Preview, Failure> {
    order.check_rights(cx)?;
    let known = known_actions(cx);

    let mut accepted = None;
    cx.confirm_change(|cx| {
        let mut preview = Preview::of(cx, order, &known, run_options)?;
        if preview.nodes.is_empty() {
            return Err(refuse_empty(cx, order, run_options, &preview)?);
        }

        // Power states change by themselves, so the answer does not depend on them.
        let mut question =
            Question::new(Topic::Action, "nothing was done").asking("Continue?").covering(&preview.scope());
        if !cx.is_answered(&question) {
            preview.add_power_states(cx, &known);
            question.lines = run_options.describe(order, &preview).lines().map(Note::info).collect();
        }
        if preview.nodes.len() > NODES_UNASKED_MAX {
            question.hint = cx.hint_for_many_nodes();
        }
        accepted = Some(preview);
        Ok([question])
    })?;
    Ok(accepted.expect("the plan has run"))
}

/// Returns the refusal for a summary without nodes.
fn refuse_empty(
    cx: &mut Context<'_, '_>,
    order: &ActionCall,
    run_options: &RunOptions,
    preview: &Preview,
) -> Result<Failure, Failure> {
    if preview.refusals.is_empty() {
        return Ok(refuse(ErrorCode::NotFound, "nothing was done: the noderange matches no nodes any more", ""));
    }
    cx.io.stderr.write_all(run_options.describe(order, preview).as_bytes())?;
    let message = "nothing was done: all selected nodes are reserved";
    Ok(refuse(ErrorCode::NeedsForce, message, "override the reservations with --anyway"))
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
