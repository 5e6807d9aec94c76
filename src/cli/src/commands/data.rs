//! Commands about nodes, groups and their managers.

use clap::{Args, Subcommand};
use collective_api::{ErrorCode, GroupSummary, Nodes, Request, Response, Target};
use collective_nodes::attributes::NODES;
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::NodeName;

use super::attrib::in_full;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, member, refuse, unexpected};
use crate::render::Form;
use crate::shared::{MANY_TIMEOUT, WRITE_TIMEOUT, ask_above, change_many, is_attended};
use crate::text::Text;

/// From how many nodes on it takes longer to define them.
const MANY_NODES: usize = 1_000;
/// The maximum length of a folded noderange in a note.
const SHOWN_MAX: usize = 60;
/// How many groups a question describes.
const GROUPS_SHOWN_MAX: usize = 10;

#[derive(Debug, Subcommand)]
pub(crate) enum RangeAction {
    /// Print the nodes, one per line
    Expand(RangeArgs),
    /// Print the nodes as one short noderange
    Fold(RangeArgs),
    /// Print how many nodes there are
    Count(RangeArgs),
}

#[derive(Debug, Args)]
pub(crate) struct RangeArgs {
    /// Noderanges; the result is all their nodes
    #[arg(required = true, value_name = "NODERANGE")]
    pub(crate) expressions: Vec<String>,
    /// Without quorum, read this member's own copy, which may be out of date
    #[arg(long)]
    pub(crate) stale: bool,
}

/// Lists nodes.
pub(crate) fn list_nodes(
    cx: &mut Context<'_, '_>,
    nodes: Option<String>,
    delimiter: Option<String>,
    stale: bool,
) -> Result<u8, Failure> {
    let request = Request::ListNodes { nodes, stale };
    let Response::Nodes(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    print_nodes(cx, found, delimiter)?;
    Ok(0)
}

/// Prints the names of nodes; on one line if there is a delimiter.
pub(crate) fn print_nodes(cx: &mut Context<'_, '_>, found: Nodes, delimiter: Option<String>) -> Result<(), Failure> {
    let Some(delimiter) = delimiter else { return cx.print(&Response::Nodes(found), Form::Plain) };
    let names: Vec<_> = found.nodes.iter().map(NodeName::as_str).collect();
    cx.print_text(&format!("{}\n", names.join(&delimiter)))
}

/// Defines nodes.
pub(crate) fn define_nodes(
    cx: &mut Context<'_, '_>,
    nodes: String,
    mut assignments: Vec<String>,
) -> Result<u8, Failure> {
    in_full(cx, &mut assignments)?;
    let names = noderange::parse(&nodes).and_then(|parsed| noderange::expand_names(&parsed));
    let are_many = names.is_ok_and(|names| names.len() > MANY_NODES);
    let limit = if are_many { MANY_TIMEOUT } else { WRITE_TIMEOUT };
    cx.change(&Request::DefineNodes { nodes, assignments }, limit)
}

/// Removes nodes.
pub(crate) fn remove_nodes(
    cx: &mut Context<'_, '_>,
    nodes: String,
    dry_run: bool,
    yes: bool,
    maxnodes: Option<usize>,
) -> Result<u8, Failure> {
    let is_allowed = yes || !dry_run && ask_above(cx, maxnodes, &nodes)?;
    let code = change_many(cx, |yes| Request::RemoveNodes { nodes: nodes.clone(), dry_run, yes }, is_allowed)?;
    if !dry_run {
        // The name of a node also hid the group with the same name.
        note_expansion(cx, &nodes, "now means")?;
    }
    Ok(code)
}

/// Prints which nodes a single name stands for, unless it is the node with that name.
pub(crate) fn note_expansion(cx: &mut Context<'_, '_>, name: &str, verb: &str) -> Result<(), Failure> {
    let Ok(node) = NodeName::new(name) else { return Ok(()) };
    let request = Request::Expand { expression: name.to_owned(), stale: true };
    // The command itself reports errors in the name.
    let Ok(Response::Nodes(found)) = cx.ask(&request, ANSWER_TIMEOUT) else { return Ok(()) };
    if found.nodes.is_empty() || found.nodes == [node] {
        return Ok(());
    }
    let which = if found.folded.len() <= SHOWN_MAX { format!(": {}", found.folded) } else { String::new() };
    cx.note(&format!("{name} {verb} {}{which}", count(found.nodes.len(), "node")))
}

/// Lists groups.
pub(crate) fn list_groups(cx: &mut Context<'_, '_>, stale: bool) -> Result<u8, Failure> {
    cx.ask_and_print(&Request::ListGroups { stale }, Form::Plain)
}

/// Defines groups.
pub(crate) fn define_groups(
    cx: &mut Context<'_, '_>,
    groups: String,
    mut assignments: Vec<String>,
) -> Result<u8, Failure> {
    in_full(cx, &mut assignments)?;
    cx.change(&Request::DefineGroups { groups, assignments }, WRITE_TIMEOUT)
}

/// Removes groups.
pub(crate) fn remove_groups(cx: &mut Context<'_, '_>, groups: String, dry_run: bool, yes: bool) -> Result<u8, Failure> {
    if is_attended(cx) && !yes && !dry_run {
        // What cannot be removed is refused before anybody is asked.
        cx.ask(&Request::RemoveGroups { groups: groups.clone(), dry_run: true }, WRITE_TIMEOUT)?;
        let losses = losses(cx, &groups)?;
        if !losses.is_empty() && !cx.confirm(&format!("{}The nodes stay. Remove {groups}?", Text::of_lines(losses)))? {
            return Err(refuse(ErrorCode::NeedsForce, "nothing was removed", "--yes skips the question"));
        }
    }
    cx.change(&Request::RemoveGroups { groups, dry_run }, WRITE_TIMEOUT)
}

/// Returns what goes with groups: for each that is not empty, the number of its nodes and its values.
fn losses(cx: &mut Context<'_, '_>, groups: &str) -> Result<Vec<String>, Failure> {
    let names = noderange::parse(groups).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    let Response::Groups(mut found) = cx.ask(&Request::ListGroups { stale: false }, ANSWER_TIMEOUT)? else {
        return Err(unexpected());
    };
    found.groups.retain(|found| names.iter().any(|name| name == found.group.as_str()));
    let mut lines = Vec::new();
    for GroupSummary { group, nodes } in found.groups.iter().take(GROUPS_SHOWN_MAX) {
        let target = Target::Group(group.clone());
        let request = Request::Attributes { target, names: Vec::new(), blame: false, stale: false };
        let Response::Attributes(own) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
        let values = own.nodes.iter().flat_map(|own| &own.attributes).filter(|(name, _)| name.as_str() != NODES);
        let values: Vec<_> =
            values.filter_map(|(name, one)| Some(format!("  {name}={}", one.value.as_ref()?))).collect();
        if *nodes > 0 || !values.is_empty() {
            let and = if values.is_empty() { "no values" } else { "these values:" };
            lines.push(format!("the group {group} has {}, and {and}", count(*nodes, "node")));
            lines.extend(values);
        }
    }
    let more = found.groups.len().saturating_sub(GROUPS_SHOWN_MAX);
    lines.extend((more > 0).then(|| format!("and {}", count(more, "more group"))));
    Ok(lines)
}

/// Prints the managers of nodes.
pub(crate) fn managers(
    cx: &mut Context<'_, '_>,
    nodes: Option<String>,
    why: bool,
    by_member: bool,
) -> Result<u8, Failure> {
    let form = match (why, by_member) {
        (true, _) => Form::Why,
        (_, true) => Form::ByMember,
        _ => Form::Plain,
    };
    cx.ask_and_print(&Request::Managers { nodes, why }, form)
}

/// Sets the preferred manager.
pub(crate) fn move_nodes(cx: &mut Context<'_, '_>, nodes: String, to: &str, dry_run: bool) -> Result<u8, Failure> {
    cx.change(&Request::Move { nodes, to: member(to)?, dry_run }, WRITE_TIMEOUT)
}

/// Expands, folds or counts a noderange.
pub(crate) fn range(cx: &mut Context<'_, '_>, action: RangeAction) -> Result<u8, Failure> {
    let (args, form) = match action {
        RangeAction::Expand(args) => (args, Form::Plain),
        RangeAction::Fold(args) => (args, Form::Folded),
        RangeAction::Count(args) => (args, Form::Count),
    };
    let (expression, stale) = (args.expressions.join(","), args.stale);
    match cx.ask(&Request::Expand { expression: expression.clone(), stale }, ANSWER_TIMEOUT) {
        // Names that are not nodes, for example from a log, can be folded too, as `nodeset -f` does.
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound && form == Form::Folded => {
            let names = typed_names(cx, &expression, stale)?.ok_or(refusal)?;
            cx.note("not all of these are nodes; they are folded as typed")?;
            let folded = noderange::fold_blocks(names.iter().map(NodeName::as_str));
            cx.print(&Response::Nodes(Nodes { nodes: names, folded, ..Nodes::default() }), form)?;
        }
        answer => {
            let mut answer = answer?;
            if let (Response::Nodes(found), Form::Folded) = (&mut answer, form) {
                found.folded = noderange::fold_blocks(found.nodes.iter().map(NodeName::as_str));
            }
            cx.print(&answer, form)?;
        }
    }
    Ok(0)
}

/// Returns the names that an expression spells out; none if one of them is a group, because that stands for other
/// names.
fn typed_names(cx: &mut Context<'_, '_>, expression: &str, stale: bool) -> Result<Option<Vec<NodeName>>, Failure> {
    let names = noderange::parse(expression).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    let names: Option<Vec<_>> = names.iter().map(|name| NodeName::new(name).ok()).collect();
    let Response::Groups(found) = cx.ask(&Request::ListGroups { stale }, ANSWER_TIMEOUT)? else {
        return Err(unexpected());
    };
    let is_group = |name: &NodeName| found.groups.iter().any(|group| group.group.as_str() == name.as_str());
    Ok(names.filter(|names| !names.is_empty() && !names.iter().any(is_group)))
}
