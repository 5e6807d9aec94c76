//! `collective attrib undo`: reverts the last change of nodes or of a group, or a change named in the history.

use clap::Args;
use collective_api::{
    ErrorCode, NODES_UNASKED_MAX, Question, Request, Response, Target, Topic, UndoPlan, Undone, call,
};
use collective_types::name::GroupName;
use collective_types::person::owner_of;

use super::history::subject;
use crate::changes::confirm_steps;
use crate::context::clock::Clock;
use crate::context::{Context, Failure, refuse};
use crate::noderanges::is_noderange;
use crate::text::Text;
use crate::timeouts::HISTORY_TIMEOUT;

/// How often an undo is repeated after unrelated changes.
const RETRIES_MAX: usize = 5;

/// The arguments of `collective attrib undo`.
#[derive(Debug, Args)]
#[command(after_help = "\
A noderange selects the newest change of its nodes, and undoes it on them. As in `attrib`, the name
of a group means its nodes. With --change and no noderange, the whole change is undone. Values that
were written later are kept. On a terminal, undoing another user's change, or the newest change of
several nodes, requires confirmation.")]
pub(crate) struct UndoArgs {
    /// Operate on this group's own attributes instead of nodes
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The nodes, followed by attributes [default: all attributes]
    #[arg(value_name = "NODERANGE|ATTR", required_unless_present_any = ["group", "change"])]
    words: Vec<String>,
    /// Undo this change (an ID from `attrib history`) instead of the last one
    #[arg(long, value_name = "CHANGE")]
    change: Option<String>,
    /// Skip the confirmation, and also remove nodes and groups that the change defined
    #[arg(short, long)]
    yes: bool,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// Restores the values that attributes had before a change.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: &UndoArgs) -> Result<u8, Failure> {
    let plan = fetch_plan(cx, args)?;
    for note in &plan.notes {
        cx.note(note)?;
    }
    // Mark the requests as an undo, so that the next undo finds in the history what was already undone. A dry run needs
    // the mark to accept old values.
    cx.undoes = Some(plan.undoes.clone());
    let undone = plan.undone.as_ref().map(in_words);
    if args.dry_run {
        undone.iter().try_for_each(|undone| cx.note(format!("would be undone: {undone}")))?;
        // For a plain attribute change, the response already describes everything.
        if !matches!(plan.requests[..], [Request::SetAttributes { .. }]) {
            cx.print_text(&Text::of_lines([&plan.message]))?;
        }
        // The message of the plan already describes definitions and renames, on which later steps may depend.
        for request in plan.requests.iter().map(Request::to_dry_run).filter(|dry_run| dry_run.question().is_none()) {
            let response = cx.request(&request, HISTORY_TIMEOUT)?;
            cx.print_change(&without_notes_of(&plan, response))?;
        }
        return Ok(0);
    }

    let is_of_other = plan.undone.as_ref().is_some_and(|it| owner_of(&author(it)) != owner_of(&cx.signature()));
    cx.confirm_change(|_| Ok(questions(args, &plan, is_of_other)))?;
    confirm_steps(cx, &plan.requests, HISTORY_TIMEOUT)?;

    let mut is_idle = true;
    for (step, request) in plan.requests.iter().cloned().enumerate() {
        let request = match request {
            Request::RemoveNodes(call::RemoveNodes { nodes, dry_run, .. }) => {
                Request::RemoveNodes(call::RemoveNodes { nodes, dry_run, yes: true })
            }
            request => request,
        };
        let answer = if step == 0 { begin(cx, args, &plan, &request) } else { cx.request(&request, HISTORY_TIMEOUT) };
        let response = match (answer, request) {
            // Redefining a node may need rights for its secrets and addresses. `Request::Undo` does not, because the
            // daemon reads them from the history.
            (Err(Failure::Refused(refusal)), Request::DefineNodes { nodes, .. })
                if refusal.code == ErrorCode::Permission =>
            {
                cx.request(
                    &Request::Undo(call::Undo { change: plan.undoes.clone(), nodes: Some(nodes), dry_run: false }),
                    HISTORY_TIMEOUT,
                )
            }
            (answer, _) => answer,
        }?;
        is_idle &= matches!(&response, Response::Done(done) if done.changed == Some(false));
        cx.print_change(&without_notes_of(&plan, response))?;
    }
    if let Some(undone) = undone
        && !is_idle
    {
        let whose = if is_of_other { " (made by another user)" } else { "" };
        cx.note(format!("undone: {undone}{whose}"))?;
    }
    Ok(0)
}

/// Returns the questions that the plan of an undo raises.
fn questions(args: &UndoArgs, plan: &UndoPlan, is_of_other: bool) -> Vec<Question> {
    let mut questions = Vec::new();
    if plan.requests.iter().any(|request| matches!(request, Request::RemoveNodes(_) | Request::RemoveGroups(_))) {
        let message = format!("undoing this change needs confirmation: {}", plan.message);
        questions.push(Question::new(Topic::UndoDefinition, message));
    }
    if plan.nodes > NODES_UNASKED_MAX {
        questions.push(Question::new(Topic::ManyNodes, &plan.message));
    }

    let Some(undone) = plan.undone.as_ref().map(in_words) else { return questions };
    if is_of_other {
        questions.push(Question::new(Topic::Undo, format!("this change was made by another user: {undone}")));
    } else if args.change.is_none() && plan.nodes > 1 {
        // The user has not named the change, and may have another one in mind.
        questions.push(Question::new(Topic::Undo, format!("this would undo {undone}")));
    }
    questions
}

/// Removes the notes that were printed with the plan.
fn without_notes_of(plan: &UndoPlan, mut response: Response) -> Response {
    if let Response::Done(done) = &mut response {
        done.notes.retain(|note| !plan.notes.contains(note));
    }
    response
}

fn fetch_plan(cx: &mut Context<'_, '_>, args: &UndoArgs) -> Result<UndoPlan, Failure> {
    let (target, names) = subject(args.group.as_ref(), &args.words)?;
    match cx.call(call::PlanUndo { target: target.clone(), names, change: args.change.clone() }, HISTORY_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound && args.change.is_none() => {
            Err(explain_former_group(cx, &target).unwrap_or_else(|| refusal.into()))
        }
        answer => answer,
    }
}

/// Returns the error for a noderange that is the name of a group which no longer exists.
fn explain_former_group(cx: &mut Context<'_, '_>, target: &Target) -> Option<Failure> {
    let Target::Nodes(name) = target else { return None };
    let group = GroupName::new(name.trim_start_matches('@')).ok()?;
    if is_noderange(cx, name) {
        return None;
    }
    let request = call::PlanUndo { target: Target::Group(group.clone()), names: Vec::new(), change: None };
    let plan = cx.call_optional(request, HISTORY_TIMEOUT)?;
    let hint = format!("to bring it back: collective attrib undo --group {group} --change {}", plan.change);
    Some(refuse(ErrorCode::NotFound, format!("{group} was a group, which has been removed or renamed"), hint))
}

/// Sends the first request of a plan. If other commands came in between, it is repeated only while the plan stays the
/// same.
fn begin(cx: &mut Context<'_, '_>, args: &UndoArgs, plan: &UndoPlan, request: &Request) -> Result<Response, Failure> {
    let mut answer = cx.request_if(plan.precondition.as_deref(), request, HISTORY_TIMEOUT);
    for _ in 0..RETRIES_MAX {
        if !matches!(&answer, Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::ConditionFailed) {
            break;
        }
        let current = fetch_plan(cx, args)?;
        if current.undoes != plan.undoes || current.requests != plan.requests {
            break;
        }
        answer = cx.request_if(current.precondition.as_deref(), request, HISTORY_TIMEOUT);
    }
    answer
}

/// Returns who made a change, as `user@member`.
fn author(undone: &Undone) -> String {
    undone.user.as_ref().map_or_else(|| undone.written_by.clone(), |user| format!("{user}@{}", undone.written_by))
}

/// Returns what a change did, who made it, and when.
fn in_words(undone: &Undone) -> String {
    format!("{}, {}, {}", undone.what, author(undone), Clock::new().words_for(&undone.written_at))
}
