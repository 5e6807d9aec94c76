//! Evaluates the conditions of steps. A condition that finds nothing to examine does not hold.

use collective_types::count::count;
use collective_types::name::NodeName;

use super::View;
use super::probes::why_unmanaged;
use crate::member::{name, names};
use crate::notation::units::in_seconds;
use crate::step::{Check, Managers};

/// Returns why a condition does not hold now. `can_decrypt` lists the members that have just revealed all secrets.
pub(super) fn evaluate(state: &mut impl View, check: &Check, can_decrypt: &[usize]) -> Result<(), String> {
    match check {
        Check::Quorate(members) => each(members, |at| has_quorum(state, at), "should have quorum"),
        Check::Locked(members) => each(members, |at| !has_quorum(state, at), "should have lost quorum"),
        Check::Seated(members) => {
            each(members, |at| state.is_seated(at) && has_quorum(state, at), "should have quorum and be resynced")
        }
        Check::Opens(members) => {
            each(members, |at| can_decrypt.contains(&at), "should have secrets and be able to decrypt them")
        }
        Check::Idle(_) | Check::Managers(_) if state.nodes.is_empty() => Err("there are no nodes".to_owned()),
        Check::Idle(members) => members.iter().try_for_each(|at| match first_managed(state, *at) {
            Some(node) => Err(format!("{} should manage no node, but manages {node}", name(*at))),
            None => Ok(()),
        }),
        Check::Managing(members) => each(members, |at| first_managed(state, at).is_some(), "should manage a node"),
        Check::Voters { of, count: wanted } => match of.iter().find(|at| state.voters_at(**at) != *wanted) {
            Some(at) => {
                Err(format!("{} should see {}, but sees {}", name(*at), count(*wanted, "voter"), state.voters_at(*at)))
            }
            None => Ok(()),
        },
        Check::LongestLease { of, lease_ms } => of.iter().try_for_each(|at| has_longest_lease(state, *at, *lease_ms)),
        Check::ManagedBy(members) => managed_by(state, members),
        Check::Managed(nodes) => have_managers(state, nodes, true),
        Check::Unmanaged(nodes) => have_managers(state, nodes, false),
        Check::Down(members) => considered_down(state, members),
        Check::Managers(Managers::Note) => {
            state.noted = state.managers_now();
            Ok(())
        }
        Check::Managers(_) if state.noted.is_empty() => Err("no step has noted the managers yet".to_owned()),
        Check::Managers(Managers::Same) => first_move(state).map_or(Ok(()), Err),
        Check::Managers(Managers::Changed) => first_move(state).map(drop).ok_or_else(|| "no node has moved".to_owned()),
        Check::Seen(bounds) => bounds.iter().try_for_each(|(counter, bound)| state.check_counter(counter, *bound)),
    }
}

fn each(members: &[usize], holds: impl Fn(usize) -> bool, expectation: &str) -> Result<(), String> {
    let failing: Vec<_> = members.iter().copied().filter(|member| !holds(*member)).collect();
    if failing.is_empty() { Ok(()) } else { Err(format!("{} {expectation}", names(&failing))) }
}

fn has_quorum(state: &impl View, member: usize) -> bool {
    state.is_running(member) && state.is_quorate(member)
}

fn first_managed(state: &impl View, member: usize) -> Option<&NodeName> {
    state.nodes.iter().map(|(node, _)| node).find(|node| state.is_running(member) && state.acts(member, node))
}

fn has_longest_lease(state: &impl View, member: usize, wanted_ms: u64) -> Result<(), String> {
    let roster = state.watched[member].roster.as_ref();
    let found = match roster.map(|roster| u64::from(roster.longest_timing().lease_ms)) {
        _ if !state.is_running(member) => "is not running".to_owned(),
        Some(lease_ms) if lease_ms == wanted_ms => return Ok(()),
        Some(lease_ms) => format!("has {}", in_seconds(lease_ms)),
        None => "is not a member".to_owned(),
    };
    Err(format!("{} should have a longest lease of {}, but {found}", name(member), in_seconds(wanted_ms)))
}

fn managed_by(state: &impl View, members: &[usize]) -> Result<(), String> {
    let mut nodes = state.managers_of(|_, candidate| members.contains(&candidate));
    nodes.iter_mut().for_each(|(_, acting)| acting.retain(|member| state.is_running(*member)));
    if nodes.is_empty() {
        return Err(format!("no node has a candidate among {}", names(members)));
    }
    match nodes.iter().find(|(_, acting)| !matches!(acting[..], [only] if members.contains(&only))) {
        Some((node, acting)) => {
            let wanted: Vec<_> = members.iter().map(|member| name(*member)).collect();
            Err(format!("{node} should be managed by {}, but is managed by {}", wanted.join(" or "), names(acting)))
        }
        None => Ok(()),
    }
}

fn have_managers(state: &impl View, nodes: &[NodeName], should_have: bool) -> Result<(), String> {
    let managers = state.managers_now();
    for node in nodes {
        match managers.get(node) {
            None => return Err(format!("there is no node {node}")),
            Some(None) if should_have => {
                let (_, candidates) = state.nodes.iter().find(|(known, _)| known == node).expect("it is in `managers`");
                let cause = why_unmanaged(state, node, candidates);
                return Err(format!("{node} should have a manager, but has none ({cause})"));
            }
            Some(Some(manager)) if !should_have => {
                return Err(format!("{node} should have no manager, but is managed by {}", name(*manager)));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

fn considered_down(state: &impl View, members: &[usize]) -> Result<(), String> {
    let others = (0..state.members()).filter(|at| !members.contains(at));
    let views: Vec<_> = others.filter_map(|at| Some((at, state.believed_down(at)?))).collect();
    let differs = |down: &[usize]| down.len() != members.len() || down.iter().any(|at| !members.contains(at));
    match views.iter().find(|(_, down)| differs(down)) {
        Some((at, down)) => Err(format!("{} considers {} to be down, not {}", name(*at), names(down), names(members))),
        None if views.is_empty() => Err("no other member is running".to_owned()),
        None => Ok(()),
    }
}

/// Describes the first node whose manager is not the noted one.
fn first_move(state: &impl View) -> Option<String> {
    let (node, noted) = state.noted.iter().find(|(node, noted)| state.manager_of(node) != **noted)?;
    let now = names(state.manager_of(node).as_slice());
    Some(format!("{node} should be managed by {}, but is managed by {now}", names(noted.as_slice())))
}
