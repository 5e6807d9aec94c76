//! `collective group remove`: removes groups, after a confirmation if they have nodes or attributes.

use clap::Args;
use collective_api::{ErrorCode, GroupSummary, Request, Target, call};
use collective_nodes::attributes::NODES;
use collective_nodes::noderange;
use collective_types::count::count;

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::prompts::{Question, is_interactive};
use crate::text::Text;
use crate::timeouts::WRITE_TIMEOUT;

/// How many groups a prompt describes.
const GROUPS_SHOWN_MAX: usize = 10;

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Group names; quote ranges in brackets: 'rack[1-4]'
    groups: String,
    /// Show what would change without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation, even if the groups have nodes or attributes
    #[arg(short, long)]
    yes: bool,
}

/// Removes groups.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RemoveArgs) -> Result<u8, Failure> {
    let RemoveArgs { groups, dry_run, yes } = args;
    if is_interactive(cx) && !yes && !dry_run {
        // An impossible removal fails before the user is asked for confirmation.
        cx.request(
            &Request::RemoveGroups(call::RemoveGroups { groups: groups.clone(), dry_run: true }),
            WRITE_TIMEOUT,
        )?;
        let first = question(cx, &groups)?;
        if !first.subject.is_empty() && !cx.confirm_current(first, |cx| question(cx, &groups))? {
            return Err(refuse(ErrorCode::NeedsForce, "nothing was removed", "confirm with --yes"));
        }
    }
    cx.change(&Request::RemoveGroups(call::RemoveGroups { groups, dry_run }), WRITE_TIMEOUT)
}

fn question(cx: &mut Context<'_, '_>, groups: &str) -> Result<Question<Vec<String>>, Failure> {
    let losses = losses(cx, groups)?;
    Ok(Question {
        text: format!("{}The nodes will be kept. Remove {groups}?", Text::of_lines(&losses)),
        subject: losses,
    })
}

/// Describes what removing the groups would lose: the node count and the values of each non-empty group.
fn losses(cx: &mut Context<'_, '_>, groups: &str) -> Result<Vec<String>, Failure> {
    let names = noderange::parse(groups).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    let mut found = cx.call(call::ListGroups { stale: false }, ANSWER_TIMEOUT)?;
    found.groups.retain(|found| names.iter().any(|name| name == found.group.as_str()));
    let mut lines = Vec::new();
    for GroupSummary { group, nodes } in found.groups.iter().take(GROUPS_SHOWN_MAX) {
        let target = Target::Group(group.clone());
        let request = call::Attributes { target, names: Vec::new(), blame: false, stale: false };
        let own = cx.call(request, ANSWER_TIMEOUT)?;
        let values = own.nodes.iter().flat_map(|own| &own.attributes).filter(|(name, _)| name.as_str() != NODES);
        let values: Vec<_> =
            values.filter_map(|(name, one)| Some(format!("  {name}={}", one.value.as_ref()?))).collect();
        if *nodes > 0 || !values.is_empty() {
            let and = if values.is_empty() { "no attributes" } else { "these attributes:" };
            lines.push(format!("the group {group} has {} and {and}", count(*nodes, "node")));
            lines.extend(values);
        }
    }
    let more = found.groups.len().saturating_sub(GROUPS_SHOWN_MAX);
    lines.extend((more > 0).then(|| format!("and {}", count(more, "more group"))));
    Ok(lines)
}
