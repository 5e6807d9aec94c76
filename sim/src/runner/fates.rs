//! Gives each acknowledged write one fate at the end of a run: it is present, waits at its site, or was lost for a
//! stated reason. A write that is missing for no such reason violates I3.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::NodeName;
use collective_types::quorum::majority;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{View, damage, hints};
use crate::check::Rule;
use crate::fault::{self, Kind, SECOND};
use crate::member::name;
use crate::outcome::Outcome;
use crate::workload::Write;

/// The value that each of the converged members shows for each write. It is empty if the members did not converge.
pub(super) type Shown = BTreeMap<usize, Vec<Option<String>>>;

/// A reason for which an acknowledged write may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Loss {
    /// The disks that held it were wiped or rolled back.
    Disks,
    /// Only a site held it, and that site was ended by force.
    Site,
    /// A forced recovery left out the members that held it.
    Recovery,
    /// The disks that held it were damaged, and their members have reported that.
    Damage,
}

/// How many acknowledged writes have each fate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Fates {
    /// The writes that all recovered members have or, if none recovered, that are still on a member's disk.
    pub(crate) present: usize,
    /// The writes that a later rename, removal or restore has replaced.
    pub(crate) replaced: usize,
    /// The writes that only a disconnected site has, by the name of that site.
    pub(crate) waiting: BTreeMap<String, usize>,
    /// The writes that were lost, by the reason.
    pub(crate) lost: BTreeMap<Loss, usize>,
}

enum Fate {
    Present,
    Replaced,
    Waiting(String),
    Lost(Loss),
}

impl Fates {
    /// Returns whether these fates have a kind of bad news that the others lack: a loss, or else waiting writes.
    pub(crate) fn are_worse_than(&self, others: &Self) -> bool {
        let rank = |fates: &Self| (!fates.lost.is_empty(), !fates.waiting.is_empty());
        rank(self) > rank(others)
    }

    fn add(&mut self, fate: Fate) {
        match fate {
            Fate::Present => self.present += 1,
            Fate::Replaced => self.replaced += 1,
            Fate::Waiting(site) => *self.waiting.entry(site).or_default() += 1,
            Fate::Lost(loss) => *self.lost.entry(loss).or_default() += 1,
        }
    }
}

/// Counts the fates of the acknowledged writes, and checks that no member shows a refused one.
pub(super) fn judge(state: &mut impl View, shown: &Shown) {
    let mut fates = Fates::default();
    let converged: Vec<_> = shown.keys().copied().collect();
    let must_be_kept = if state.follows_hints && !converged.is_empty() {
        state.readable_writes(&hints::returnable(state))
    } else {
        BTreeSet::new()
    };
    for (number, write) in state.writes.clone().iter().enumerate() {
        let has = |member: &usize| shown[member].get(number).is_some_and(|found| write.is_shown_by(found.as_deref()));
        match write.outcome {
            Some(Outcome::Done) => {
                let lacking = converged.iter().copied().find(|member| !has(member));
                match fate_of(state, write, &converged, lacking.is_none()) {
                    Some(Fate::Lost(_)) if must_be_kept.contains(&number) => {
                        state.violate(Rule::ReadableIsKept, format!("{} is lost, but can still be read", write.key));
                    }
                    Some(fate) => fates.add(fate),
                    None => report_missing(state, write, lacking),
                }
            }
            // A later probe has the same attribute.
            Some(Outcome::Refused(_)) if write.is_probe => {}
            Some(Outcome::Refused(_)) => {
                let mut on_disks = (0..state.members()).filter(|member| state.stores(*member, write) == Some(true));
                if let Some(member) = converged.iter().copied().find(has).or_else(|| on_disks.next()) {
                    let what = format!("{} was refused, but {} has it", write.key, name(member));
                    state.violate(Rule::RefusedStaysOut, what);
                }
            }
            Some(Outcome::Unknown) | None => {}
        }
    }
    for write in &state.set_by_steps.clone() {
        let lacking = converged.iter().copied().find(|member| state.stores(*member, write) != Some(true));
        match fate_of(state, write, &converged, lacking.is_none()) {
            Some(fate) => fates.add(fate),
            // I8 decides whether the other request was entitled to replace this value.
            None if state.may_be_overwritten(write) => fates.add(Fate::Replaced),
            None => report_missing(state, write, lacking),
        }
    }
    // The setup has defined each node with an acknowledged write, which every member has.
    if !(0..state.members()).any(|member| keeps_its_disk(state, member)) {
        state.nodes.iter().for_each(|_| fates.add(Fate::Lost(Loss::Disks)));
    }
    state.fates = Some(fates);
}

fn report_missing(state: &mut impl View, write: &Write, lacking: Option<usize>) {
    let who = lacking.map_or_else(|| "the collective".to_owned(), name);
    state.violate(write.rule(), format!("{} was acknowledged, but {who} does not have it", write.key));
}

/// Returns the fate of an acknowledged write, or `None` if it is missing for no reason.
fn fate_of(state: &impl View, write: &Write, converged: &[usize], all_have_it: bool) -> Option<Fate> {
    if all_have_it && !converged.is_empty() {
        return Some(Fate::Present);
    }
    if write.is_replaced || state.rewrites.counts_since(write.names(), write.asked, write.answered).is_none() {
        return Some(Fate::Replaced);
    }
    let holders: Vec<_> = (0..state.members()).filter(|member| still_holds(state, *member, write)).collect();
    if let Some(site) = state.site_members(&write.node)
        && holders.iter().any(|member| site.contains(member))
        && is_waiting(state, &site, &holders, converged)
    {
        return state.site_name(&write.node).map(Fate::Waiting);
    }
    // A site that was ended by force goes on acknowledging writes until it hears of that.
    let is_on_removed_disk = (0..state.members()).any(|member| state.stores(member, write) == Some(true));
    if holders.is_empty() && is_on_removed_disk && state.nodes_at_risk.contains(&write.node) {
        return Some(Fate::Lost(write.at_risk.unwrap_or(Loss::Site)));
    }
    if write.was_damaged && holders.is_empty() && damage::is_reported(state, write, !converged.is_empty()) {
        return Some(Fate::Lost(Loss::Damage));
    }
    if !converged.is_empty() {
        return write.at_risk.map(Fate::Lost);
    }
    if !holders.is_empty() {
        return Some(Fate::Present);
    }
    // Durability assumes that a majority keeps its disks.
    let has_lost_disks = state.faults.iter().any(|fault| !fault.kind.forgets().is_empty());
    write.at_risk.or(has_lost_disks.then_some(Loss::Disks)).map(Fate::Lost)
}

/// R20: returns whether a quorum of a site may have acknowledged a write that none of these members has.
pub(super) fn is_disconnected(site: &[usize], members: &[usize]) -> bool {
    site.iter().filter(|member| !members.contains(member)).count() >= majority(site.len())
}

/// Returns whether a write that some members of a site hold cannot reach the others.
fn is_waiting(state: &impl View, site: &[usize], holders: &[usize], converged: &[usize]) -> bool {
    if !converged.is_empty() {
        return is_disconnected(site, converged);
    }
    let with_quorum: Vec<_> = (0..state.members()).filter(|member| state.is_quorate(*member)).collect();
    is_disconnected(site, &with_quorum) && holders.iter().all(|member| site.contains(member))
}

/// Returns whether a member could still deliver a write.
fn still_holds(state: &impl View, member: usize, write: &Write) -> bool {
    keeps_its_disk(state, member) && stores(state, member, write)
}

fn keeps_its_disk(state: &impl View, member: usize) -> bool {
    // The disk is erased when the fault ends, which a permanent one never does.
    let is_destroyed = state
        .active
        .kinds()
        .any(|kind| matches!(kind, Kind::Power { members, disk: fault::Fate::Wiped } if members.contains(&member)));
    state.has_member_disk(member) && !is_destroyed
}

/// R20: notes that these members are about to lose their copies of the data of their sites.
///
/// A write is at risk if it has not left its site, and no longer stays on a majority of the site's disks. The commands
/// on a site's nodes stay checked unless a majority of its disks is gone. They cannot be told apart after that, because
/// a response does not say whether its command has left the site.
pub(super) fn put_sites_at_risk(state: &mut impl View, losing: &[usize], loss: Loss) {
    let mut sites: BTreeMap<Vec<usize>, BTreeSet<NodeName>> = BTreeMap::new();
    for (node, _) in &state.nodes {
        if let Some(site) = state.site_members(node).filter(|site| site.iter().any(|at| losing.contains(at))) {
            sites.entry(site).or_default().insert(node.clone());
        }
    }

    for (site, nodes) in sites {
        let mut intact = site.clone();
        intact.retain(|at| !losing.contains(at) && keeps_its_disk(state, *at) && state.held[*at].set_back.is_none());
        put_at_risk(state, &nodes, loss, |state, write| {
            let copies = intact.iter().filter(|at| state.stores(**at, write) == Some(true)).count();
            copies >= majority(site.len())
        });
        if is_disconnected(&site, &intact) {
            state.nodes_at_risk.extend(nodes);
        }
    }
}

/// R20: notes that the site of these nodes was ended by force, which gives up all its disks.
pub(super) fn give_up_site(state: &mut impl View, nodes: BTreeSet<NodeName>) {
    put_at_risk(state, &nodes, Loss::Site, |_, _| false);
    state.nodes_at_risk.extend(nodes);
}

/// Puts the writes to these nodes at risk, except those that a majority of the voters holds, or that stay at the site.
fn put_at_risk<V: View>(
    state: &mut V,
    nodes: &BTreeSet<NodeName>,
    loss: Loss,
    stays_at_site: impl Fn(&V, &Write) -> bool,
) {
    let mut writes = std::mem::take(&mut state.writes);
    let mut set_by_steps = std::mem::take(&mut state.set_by_steps);
    for write in writes.iter_mut().chain(&mut set_by_steps) {
        if nodes.contains(&write.node) && !is_held_by_majority(state, write) && !stays_at_site(state, write) {
            write.at_risk.get_or_insert(loss);
        }
    }
    state.writes = writes;
    state.set_by_steps = set_by_steps;
}

fn is_held_by_majority(state: &impl View, write: &Write) -> bool {
    // Where disks cannot be observed, a write must have left its site if it preceded all active faults.
    let has_left = state.active.earliest().unwrap_or(state.time()) > write.asked + SECOND;
    let voters = state.last_known_voters();
    voters.iter().filter(|voter| state.stores(**voter, write).unwrap_or(has_left)).count() >= majority(voters.len())
}

/// Returns for each followed write whether it was acknowledged, and every quorum of these voters has it.
pub(super) fn guaranteed_by(state: &impl View, voters: &[usize]) -> Vec<bool> {
    let is_guaranteed = |write: &Write| {
        // A voter that lost its disk never votes again, so a quorum needs one of the other holders.
        let holders = voters.iter().filter(|voter| !state.has_member_disk(**voter) || stores(state, **voter, write));
        write.outcome == Some(Outcome::Done) && holders.count() >= majority(voters.len())
    };
    state.writes.iter().chain(&state.set_by_steps).map(is_guaranteed).collect()
}

/// Puts the writes at risk that were guaranteed `before` a rollback or a recovery, and that a quorum of these voters
/// may now lack. A write that had too few copies before stays acknowledged, because that event is not the cause.
pub(super) fn write_off(state: &mut impl View, before: &[bool], voters: &[usize], loss: Loss) {
    let after = guaranteed_by(state, voters);
    assert_eq!(before.len(), after.len(), "no write may begin in between");
    for number in (0..after.len()).filter(|number| before[*number] && !after[*number]) {
        state.followed_write(number).at_risk = Some(loss);
        state.count("write lost with a disk");
    }
}

/// Returns whether the disk of a member has a write. One that cannot be observed has it unless it was rolled back.
fn stores(state: &impl View, member: usize, write: &Write) -> bool {
    state.stores(member, write).unwrap_or(state.held[member].set_back.is_none())
}
