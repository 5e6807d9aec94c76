//! `attrib history` and `attrib undo`: list what was written for a node or group, and undo it.

use clap::Args;
use collective_api::{ErrorCode, History, NODES_UNASKED_MAX, Request, Response, Target, Undone, owner_of};
use collective_types::name::GroupName;

use crate::context::clock::Clock;
use crate::context::{Context, Failure, refuse, unexpected};
use crate::render::Form;
use crate::shared::{OWN_COPY, PAST_TIMEOUT, is_attended};
use crate::text::{Text, shown};

/// Whose history is meant, and of which attributes.
#[derive(Debug, Args)]
struct SubjectArgs {
    /// The group, instead of a node
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The node, then attributes; all when left out
    #[arg(value_name = "NODE|ATTR", required_unless_present = "group")]
    words: Vec<String>,
}

/// What `collective attrib history` is told.
#[derive(Debug, Args)]
pub(crate) struct HistoryArgs {
    #[command(flatten)]
    of: SubjectArgs,
    /// Without quorum, answer from this member's own copy
    #[arg(long)]
    stale: bool,
}

/// What `collective attrib undo` is told.
#[derive(Debug, Args)]
#[command(after_help = "\
With --change and no node, it undoes everything that the change touched, with a noderange its part
on these nodes. What was written since stays as it is. On a terminal, it asks before it undoes
the change of somebody else.")]
pub(crate) struct UndoArgs {
    /// The group, instead of a node
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// The node, then attributes; all when left out
    #[arg(value_name = "NODE|ATTR", required_unless_present_any = ["group", "change"])]
    words: Vec<String>,
    /// Undo this change, as `attrib history` names it, instead of the last one
    #[arg(long, value_name = "CHANGE")]
    change: Option<String>,
    /// Do not ask, and also remove the nodes and groups that the change defined
    #[arg(short, long)]
    yes: bool,
    /// Only say what would change
    #[arg(long)]
    dry_run: bool,
}

/// Returns the node or group that is meant, and the attributes. Without any, a whole change is meant.
fn subject(group: Option<&String>, words: &[String]) -> Result<(Target, Vec<String>), Failure> {
    let (target, names) = match (group, words.split_first()) {
        (Some(group), _) => {
            let wrong = |error| refuse(ErrorCode::BadData, format!("{error}"), "collective group list");
            (Target::Group(GroupName::new(group).map_err(wrong)?), words)
        }
        (None, Some((node, names))) => (Target::Nodes(node.clone()), names),
        (None, None) => (Target::Nodes(String::new()), words),
    };
    Ok((target, names.to_vec()))
}

/// Prints what was written.
pub(crate) fn show(cx: &mut Context<'_, '_>, args: &HistoryArgs) -> Result<u8, Failure> {
    let (target, names) = subject(args.of.group.as_ref(), &args.of.words)?;
    let response = cx.ask(&Request::History { target, names, stale: args.stale }, PAST_TIMEOUT)?;
    if matches!(&response, Response::History(history) if history.stale) {
        cx.note_stale(None, OWN_COPY)?;
    }
    if let Response::History(History { incomplete_until: Some(until), .. }) = &response {
        let why = "too old, made while this member was away, or its files are damaged";
        cx.note(&format!("changes until {until} may be missing: {why}"))?;
    }
    cx.print(&response, Form::Plain)?;
    Ok(0)
}

/// Restores the values that attributes had before a change.
pub(crate) fn undo(cx: &mut Context<'_, '_>, args: &UndoArgs) -> Result<u8, Failure> {
    let (target, names) = subject(args.group.as_ref(), &args.words)?;
    let request = Request::PlanUndo { target, names, change: args.change.clone() };
    let Response::UndoPlan(plan) = cx.ask(&request, PAST_TIMEOUT)? else { return Err(unexpected()) };
    for note in &plan.notes {
        cx.note(note)?;
    }
    let undone = plan.undone.as_ref().map(in_words);
    if args.dry_run {
        undone.iter().try_for_each(|undone| cx.note(&format!("would be undone: {undone}")))?;
        // The answer about attributes alone says it all.
        if !matches!(plan.requests[..], [Request::SetAttributes { .. }]) {
            cx.print_text(&Text::of_lines([plan.message]))?;
        }
        for request in plan.requests.iter().filter_map(tried) {
            cx.change(&request, PAST_TIMEOUT)?;
        }
        return Ok(0);
    }
    let removes = |request: &&Request| matches!(request, Request::RemoveNodes { .. } | Request::RemoveGroups { .. });
    if !args.yes && plan.requests.iter().any(|request| removes(&request)) {
        return Err(refuse(ErrorCode::NeedsForce, plan.message, "look with --dry-run, then insist with --yes"));
    }
    let is_of_other = plan.undone.as_ref().is_some_and(|it| owner_of(&author(it)) != owner_of(&cx.signature()));
    let of_other = undone.as_ref().filter(|_| is_of_other).map(|undone| format!("this is not your change: {undone}"));
    // Scripts cannot answer, and go on.
    let asked = of_other.filter(|_| is_attended(cx));
    let reasons: Vec<_> = asked.into_iter().chain((plan.nodes > NODES_UNASKED_MAX).then_some(plan.message)).collect();
    let reasons = reasons.join("; ");
    if !args.yes && !reasons.is_empty() && !cx.confirm(&format!("{}. Go on?", shown(&reasons)))? {
        return Err(refuse(ErrorCode::NeedsForce, reasons, "look with --dry-run, then insist with --yes"));
    }
    // The next undo reads in the history which changes were undone.
    cx.set_command(&format!("{} {}", cx.command, plan.undoes));
    let mut is_idle = true;
    for request in plan.requests {
        let request = match request {
            Request::RemoveNodes { nodes, dry_run, .. } => Request::RemoveNodes { nodes, dry_run, yes: true },
            request => request,
        };
        let response = match (cx.ask(&request, PAST_TIMEOUT), request) {
            // A definition names secrets and addresses. If the daemon takes them from the history, that needs no right to them.
            (Err(Failure::Refused(refusal)), Request::DefineNodes { nodes, .. })
                if refusal.code == ErrorCode::Permission =>
            {
                cx.ask(&Request::Undo { change: plan.undoes.clone(), nodes: Some(nodes), dry_run: false }, PAST_TIMEOUT)
            }
            (answer, _) => answer,
        }?;
        is_idle &= matches!(&response, Response::Done(done) if done.message.starts_with("nothing changed"));
        cx.print_change(&response)?;
    }
    let whose = if is_of_other { " (not your change)" } else { "" };
    undone.iter().filter(|_| !is_idle).try_for_each(|undone| cx.note(&format!("undone: {undone}{whose}")))?;
    Ok(0)
}

/// Returns who made a change, as `user@member`.
fn author(undone: &Undone) -> String {
    undone.user.as_ref().map_or_else(|| undone.written_by.clone(), |user| format!("{user}@{}", undone.written_by))
}

/// Returns what a change did, who made it, and when.
fn in_words(undone: &Undone) -> String {
    format!("{}, {}, {}", undone.what, author(undone), Clock::new().words_for(&undone.written_at))
}

/// Returns a request that only says what it would change; none if there is no such form.
fn tried(request: &Request) -> Option<Request> {
    let mut tried = request.clone();
    match &mut tried {
        Request::SetAttributes { dry_run, .. }
        | Request::Undo { dry_run, .. }
        | Request::RemoveNodes { dry_run, .. }
        | Request::RemoveGroups { dry_run, .. } => *dry_run = true,
        _ => return None,
    }
    Some(tried)
}
