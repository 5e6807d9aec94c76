//! Rejects scenarios that are well-formed, but contradict themselves or have lines that could not take effect.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use collective_nodes::attributes::assigned_name;
use collective_nodes::schema::{CANDIDATES, MANAGER};

use super::{Mistake, Scenario};
use crate::fault::{Fault, Kind, UNNUMBERED};
use crate::member::{name, names};
use crate::notation::names::find;
use crate::notation::values::{node_names, tag};
use crate::runner::life_cycle::SERVERS;
use crate::step::{Check, Step, What};

/// The most nodes that a scenario may have.
const NODES_MAX: usize = 100_000;

/// Returns the first mistake of a scenario.
pub(super) fn validate(scenario: &Scenario) -> Result<(), Mistake> {
    check_members(scenario)?;
    check_nodes(scenario)?;
    // The numbered faults of a saved case are kept as they were drawn.
    for fault in scenario.faults.iter().filter(|fault| fault.number == UNNUMBERED) {
        check_fault(scenario, fault).map_err(|why| Mistake::at(fault.place, why))?;
    }
    scenario.steps.iter().try_for_each(|step| check_step(step).map_err(|why| Mistake::at(step.place, why)))
}

/// Returns the keys that are superfluous.
pub(super) fn warnings(scenario: &Scenario) -> Vec<Mistake> {
    let mut warnings = Vec::new();
    for step in scenario.steps.iter().filter(|step| step.checks.is_empty() && step.within_ms > 0) {
        if step.request_limit_ms() != Some(step.within_ms) {
            warnings
                .push(Mistake::at(step.place, "the step has no conditions, so only its request's `within` applies"));
        }
    }
    for fault in scenario.faults.iter().filter(|fault| fault.number == UNNUMBERED) {
        if fault.kind.is_momentary() && fault.until.is_some_and(|until| until > fault.at) {
            let message = format!("`{}` happens once and is not undone; remove its `for`", tag(&fault.kind));
            warnings.push(Mistake::at(fault.place, message));
        }
        if let Kind::Split(groups) | Kind::Stall(groups) = &fault.kind
            && let Some(omitted) =
                (0..scenario.joined()).find(|member| groups.iter().all(|group| !group.contains(member)))
        {
            let message = format!("{} is in no group, so it is separated from all others", name(omitted));
            warnings.push(Mistake::at(fault.place, message));
        }
        if matches!(fault.kind, Kind::JoinCrash { .. }) && !scenario.mesh.repairs {
            warnings.push(Mistake::at(fault.place, "without repairs, `join-crash` only wipes the joiner"));
        }
        // The member is out of service as the file demands, so the verdict is still true.
        if let Kind::Crash(member)
        | Kind::Stop(member)
        | Kind::Pause(member)
        | Kind::Upgrade(member)
        | Kind::SlowCpu { member, .. } = fault.kind
            && let Err(why) = check_running(scenario, fault, member)
        {
            warnings.push(Mistake::at(fault.place, why));
        }
    }
    for step in scenario.steps.iter().filter(|step| step.checks.is_empty() && step.stays_ms > 0) {
        warnings.push(Mistake::at(step.place, "the step has no conditions, so `for` only delays its request"));
    }
    let known = scenario.node_names();
    for (number, site) in scenario.mesh.sites.iter().enumerate() {
        if node_names(&site.nodes).is_ok_and(|nodes| !nodes.iter().any(|node| known.contains(node))) {
            let place = scenario.source.place(&format!("mesh.sites.{number}"));
            warnings.push(Mistake::at(place, format!("site {} has none of the nodes of this scenario", site.name)));
        }
    }
    if scenario.workload.churn && !scenario.workload.moves {
        let message = "`churn` removes members and changes roles only together with `moves = true`";
        warnings.push(Mistake::at(scenario.source.place("workload.churn"), message));
    }
    if scenario.workload.moves && scenario.workload.every_ms == 0 {
        warnings.push(Mistake::at(scenario.source.place("workload.moves"), "`moves` has no effect while `every` is 0"));
    }
    if scenario.mesh.candidates.len() > scenario.mesh.nodes {
        let message = "`candidates` has more lists than there are `nodes`, so the last ones are not used";
        warnings.push(Mistake::at(scenario.source.place("mesh.candidates"), message));
    }
    warnings
}

/// Accepts positions such as `m1` where a request names members in a text, as in all other keys.
pub(super) fn resolve_positions(what: &mut What) {
    let resolve = |list: &str| {
        let members: Vec<_> = list.split(',').map(|word| find(word).map_or_else(|_| word.to_owned(), name)).collect();
        members.join(",")
    };
    match what {
        What::Define { candidates, .. } => *candidates = resolve(candidates),
        What::Set { assignment, .. } if [CANDIDATES, MANAGER].contains(&assigned_name(assignment)) => {
            if let Some((attribute, members)) = assignment.split_once('=') {
                *assignment = format!("{attribute}={}", resolve(members));
            }
        }
        _ => {}
    }
}

fn check_members(scenario: &Scenario) -> Result<(), Mistake> {
    let refuse = |key: &str, why: &str| Err(Mistake::at(scenario.source.place(key), why));
    let mesh = &scenario.mesh;
    let joined = scenario.joined();
    for (key, members) in
        [("mesh.witnesses", &mesh.witnesses), ("mesh.nonvoting", &mesh.nonvoting), ("mesh.drained", &mesh.drained)]
    {
        if members.iter().any(|member| *member >= joined) {
            return refuse(key, "a spare host is not a member at the start");
        }
    }
    if mesh.nonvoting.len() == joined {
        return refuse("mesh.nonvoting", "at least one member must vote");
    }
    if mesh.witnesses.iter().any(|member| mesh.nonvoting.contains(member)) {
        return refuse("mesh.nonvoting", "a witness votes, so it cannot be in `nonvoting`");
    }
    if mesh.replace_after_ms.is_some() && mesh.ideal_voters.or(mesh.restored).is_none() {
        return refuse(
            "mesh.replace-after",
            "`replace-after` needs `ideal-voters`, or no member is left to take a vote",
        );
    }
    if let Some(voters) = mesh.restored {
        if voters > joined {
            return refuse("mesh.restored", "`restored` is more than there are members");
        }
        if mesh.spare > 0 || !mesh.unlinked.is_empty() {
            return refuse("mesh.restored", "`restored` cannot be combined with `spare` or `unlinked`");
        }
        if mesh.witnesses.iter().any(|at| *at >= voters) || mesh.nonvoting.iter().any(|at| *at < voters) {
            return refuse(
                "mesh.restored",
                "the first members vote, so list witnesses first and nonvoting members last",
            );
        }
    }
    if scenario.clock.drift_ppm.len() > scenario.machines() {
        return refuse("clock.drift-ppm", "`drift-ppm` has more clocks than there are hosts");
    }
    let has_script = scenario.random.is_some() || !scenario.faults.is_empty() || !scenario.steps.is_empty();
    if scenario.workload.life_cycle && (joined != SERVERS || mesh.restored.is_some() || has_script) {
        return refuse("workload.life-cycle", "`life-cycle` needs three members that join, and no faults or steps");
    }
    if scenario.random.is_some() && joined < 2 {
        return refuse("random", "random faults need two members or more");
    }
    Ok(())
}

fn check_nodes(scenario: &Scenario) -> Result<(), Mistake> {
    let refuse = |key: &str, why: &str| Err(Mistake::at(scenario.source.place(key), why));
    let mesh = &scenario.mesh;
    if scenario.node_count() > NODES_MAX {
        return refuse("mesh.pools", &format!("a scenario can have at most {NODES_MAX} nodes"));
    }
    if mesh.sample.is_some() && mesh.pools.is_empty() {
        return refuse("mesh.sample", "`sample` applies only to the nodes of `pools`");
    }
    let mut defined: BTreeSet<_> = scenario.numbered_nodes().map(|(node, _)| node).collect();
    for (number, pool) in mesh.pools.iter().enumerate() {
        let key = format!("mesh.pools.{number}");
        if pool.nodes.is_empty() || pool.candidates.iter().all(|member| *member >= scenario.joined()) {
            return refuse(&key, "a pool needs nodes, and a candidate that is a member");
        }
        if let Some(node) = pool.nodes.iter().find(|node| !defined.insert((*node).clone())) {
            return refuse(&key, &format!("node {node} is defined twice"));
        }
        match pool.manager {
            Some(manager) if !pool.candidates.contains(&manager) || !mesh.may_manage(manager) => {
                return refuse(&key, "the `manager` must be a candidate that is neither a witness nor drained");
            }
            None if pool.pinned => return refuse(&key, "`pinned` needs a `manager`"),
            _ => {}
        }
    }
    for (group, nodes) in &mesh.groups {
        if !node_names(nodes).is_ok_and(|nodes| nodes.iter().all(|node| defined.contains(node))) {
            return refuse("mesh.groups", &format!("group {group} must list nodes of this scenario by name"));
        }
    }
    let mut in_sites = BTreeSet::new();
    for (number, site) in mesh.sites.iter().enumerate() {
        if site.members.is_empty() || site.members.iter().any(|at| *at >= scenario.joined() || !in_sites.insert(*at)) {
            return refuse(&format!("mesh.sites.{number}"), "a site needs members that belong to no other site");
        }
    }
    Ok(())
}

fn check_fault(scenario: &Scenario, fault: &Fault) -> Result<(), String> {
    let hosts = scenario.machines();
    let word = tag(&fault.kind);
    if let Kind::Split(groups) | Kind::Stall(groups) = &fault.kind {
        let listed = groups.concat();
        let missing: Vec<_> = (0..scenario.joined()).filter(|member| !listed.contains(member)).collect();
        // A single remaining member can only be a group of its own.
        if missing.len() > 1 {
            return Err(format!(
                "`{word}` does not say whether {} reach each other; put each into a group",
                names(&missing)
            ));
        }
    }
    let has_effect = match &fault.kind {
        Kind::Clone { on, .. } if *on < scenario.joined() => {
            return Err("a clone runs on a spare host; add one with `spare` in [mesh]".to_owned());
        }
        Kind::Rotate(member) | Kind::Timing { via: member, .. } => return check_running(scenario, fault, *member),
        Kind::BmcLink { members, nodes } => {
            let known = scenario.node_names();
            if let Some(node) = nodes.iter().flatten().find(|node| !known.contains(*node)) {
                return Err(format!("there is no node {node}; `bmc-link` takes the names of nodes, not of groups"));
            }
            !members.is_empty() && fault.until != Some(fault.at)
        }
        Kind::Power { members, .. } => !members.is_empty(),
        Kind::WallClock { by_ms, .. } => *by_ms != 0,
        kind if kind.amount().is_some() => kind.amount() != Some(0) && fault.until != Some(fault.at),
        kind if kind.drops() => {
            let cuts_a_link = (0..hosts).any(|from| (0..hosts).any(|to| from != to && kind.cuts(from, to, 0, 0)));
            cuts_a_link && fault.until != Some(fault.at)
        }
        _ => true,
    };
    if has_effect {
        Ok(())
    } else {
        Err(format!("this `{word}` has no effect; check its members, amount and duration"))
    }
}

/// Returns an error if an earlier fault keeps a member down until after this one.
fn check_running(scenario: &Scenario, fault: &Fault, member: usize) -> Result<(), String> {
    let end = if fault.kind.is_momentary() { fault.at } else { fault.until.unwrap_or(u64::MAX) };
    let covers = |other: &Fault| other.at < fault.at && other.until.is_none_or(|until| until > end);
    match scenario.faults.iter().find(|other| other.kind.keeps_down(member) && covers(other)) {
        Some(other) => Err(format!(
            "this `{}` has no effect, because the `{}` in line {} keeps {} down",
            tag(&fault.kind),
            tag(&other.kind),
            other.place.line,
            name(member)
        )),
        None => Ok(()),
    }
}

fn check_step(step: &Step) -> Result<(), String> {
    for check in &step.checks {
        let is_empty = match check {
            Check::Quorate(members)
            | Check::Locked(members)
            | Check::Seated(members)
            | Check::Opens(members)
            | Check::Idle(members)
            | Check::Managing(members)
            | Check::ManagedBy(members)
            | Check::Voters { of: members, .. }
            | Check::LongestLease { of: members, .. } => members.is_empty(),
            Check::Managed(nodes) | Check::Unmanaged(nodes) => nodes.is_empty(),
            Check::Seen(bounds) => bounds.is_empty(),
            Check::Down(_) | Check::Managers(_) => false,
        };
        if is_empty {
            return Err(format!("`{}` is empty, so it would examine nothing", tag(check)));
        }
    }
    let Some(act) = &step.act else { return Ok(()) };
    let has_names = matches!(
        act.what,
        What::Rename { .. }
            | What::RenameGroup { .. }
            | What::Import { .. }
            | What::AddSite { .. }
            | What::ChangeSite { .. }
            | What::EndSite { .. }
    );
    if has_names && act.what.request().is_none() {
        return Err(format!("`{}` has an invalid name; use letters, digits, `-`, `_` and `.`", tag(&act.what)));
    }
    Ok(())
}
