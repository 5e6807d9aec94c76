//! `--skip-unreachable`: lets a bulk edit leave out the nodes that a partition keeps this member from writing.

use std::collections::BTreeSet;

use collective_api::{ErrorCode, Note, Refusal, SiteState, SiteStatus, call};
use collective_nodes::noderange;

use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::format::fold_for_people;
use crate::timeouts::MANY_TIMEOUT;

/// Returns a noderange without the nodes that cannot be written, and names those in a note.
pub(crate) fn without_unreachable(cx: &mut Context<'_, '_>, range: String) -> Result<String, Failure> {
    let sites = cx.call(call::Status, ANSWER_TIMEOUT)?.sites;
    if sites.iter().all(|site| site.state == SiteState::Connected) {
        return Ok(range);
    }
    let own = nodes_of(&sites, SiteState::Partitioned);
    let unreachable = nodes_of(&sites, SiteState::Unreachable);
    // A partitioned site can write only its own nodes.
    let is_writable = |node: &&str| if own.is_empty() { !unreachable.contains(*node) } else { own.contains(*node) };
    cx.guard_change(&range)?;
    let selected = selection(cx, &range)?;
    let (kept, skipped): (Vec<_>, Vec<_>) = selected.iter().map(String::as_str).partition(is_writable);
    // If nothing is left, the daemon says why.
    if skipped.is_empty() || kept.is_empty() {
        return Ok(range);
    }
    // `--quiet` does not suppress this, because nothing else tells which nodes are unchanged.
    cx.note(Note::caution(format!("left out because of a partition: {}", fold_for_people(skipped.into_iter()))))?;
    Ok(noderange::fold(kept))
}

/// Returns the names that a noderange selects. The other side of a partition may have defined those that are unknown
/// here.
fn selection(cx: &mut Context<'_, '_>, range: &str) -> Result<Vec<String>, Failure> {
    match cx.call(call::Expand { expression: range.to_owned(), stale: true }, MANY_TIMEOUT) {
        Ok(found) => Ok(found.nodes.iter().map(ToString::to_string).collect()),
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => {
            noderange::parse(range).and_then(|parsed| noderange::expand_names(&parsed)).map_err(|_| refusal.into())
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the names of the nodes of the sites in a state.
fn nodes_of(sites: &[SiteStatus], state: SiteState) -> BTreeSet<String> {
    let ranges = sites.iter().filter(|site| site.state == state).filter_map(|site| noderange::parse(&site.nodes).ok());
    ranges.flat_map(|parsed| noderange::expand_names(&parsed).unwrap_or_default()).collect()
}

/// Mentions the option in a refusal that an unreachable site has caused.
pub(crate) fn with_skip_hint(cx: &mut Context<'_, '_>, failure: Failure) -> Failure {
    if cx.typed.iter().any(|word| word == "--skip-unreachable") {
        return failure;
    }
    match failure {
        Failure::Refused(refusal) if refusal.code == ErrorCode::NoQuorum && cx.unreachable_sites().is_some() => {
            let hint = format!("{}; to change only the other nodes, add --skip-unreachable", refusal.hint);
            Refusal { hint, ..refusal }.into()
        }
        failure => failure,
    }
}
