//! Describes the nodes that would have no manager if a member failed, was drained or left.

pub(crate) mod known_faults;

use collective_api::text::stranded_note;
use collective_api::{Forecast, StrandedNodes, call};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;
use collective_types::name::MemberName;

use self::known_faults::KnownFaults;
use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::render::shortened;

/// Notes which nodes nobody can take over from a member, before it leaves.
pub(crate) fn note_stranded(cx: &mut Context<'_, '_>, name: &MemberName) -> Result<(), Failure> {
    // The note is only advice, so the command goes on without it.
    let request = call::WhatIf { lose: vec![name.clone()] };
    let Some(mut forecast) = cx.call_or_warn(request, ANSWER_TIMEOUT, "which nodes would lose their manager")? else {
        return Ok(());
    };
    // No site loses its quorum: a member that leaves ends its site first.
    forecast.stranded.retain(|group| group.site.is_none());
    describe_stranded(cx, &forecast).iter().try_for_each(|line| cx.note(line))
}

/// Returns one line for each group of nodes that would have no manager.
pub(crate) fn describe_stranded(cx: &mut Context<'_, '_>, forecast: &Forecast) -> Vec<String> {
    if forecast.stranded.is_empty() {
        return Vec::new();
    }
    let faults = KnownFaults::read(cx);
    let describe =
        |group| note_on_unfit_standbys(group, &forecast.lost, &faults).unwrap_or_else(|| stranded_note(group));
    forecast.stranded.iter().map(describe).collect()
}

/// Returns the note on nodes whose remaining candidates have faults, if they do. The remedy is then a repair.
fn note_on_unfit_standbys(group: &StrandedNodes, lost: &[MemberName], faults: &KnownFaults) -> Option<String> {
    if group.site.is_some() || !group.draining.is_empty() {
        return None;
    }
    let standbys: Vec<_> = group.allowed.split(',').filter(|name| lost.iter().all(|it| it.as_str() != *name)).collect();
    let causes = faults.of_standbys(&standbys)?;

    let nodes = count(group.nodes.len(), "node");
    let get = if group.nodes.len() == 1 { "gets" } else { "get" };
    let names = shortened(&with_dashes(&group.folded));
    Some(format!("{nodes} {get} no working manager because {causes}: {names}; for the remedy: collective status"))
}
