//! I38: an acknowledged write that was on a damaged disk is kept, or the members report that data is lost.
//!
//! A damaged member must repair itself if enough others have all data. Otherwise it is *blocked* until a step accepts
//! the loss, and nothing is demanded of it but its report.

use std::collections::BTreeSet;

use collective_types::identity::MemberId;
use collective_types::quorum::majority;

use super::fates::Loss;
use super::{Platform, Runner, View};
use crate::fault::Fate;
use crate::host::Death;
use crate::member::name;
use crate::mix::Purpose;
use crate::workload::Write;

impl<P: Platform> Runner<P> {
    /// Damages the disk of a member, and marks the writes that it has lost.
    pub(super) fn damage(&self, member: usize, fault: usize, fate: Fate) {
        // The process may still be stopping.
        self.die(member, Death::Power);
        let before = stored_by(&*self.lock(), member);
        let mix = {
            let state = self.lock();
            state.mix.fork(Purpose::Faults, 1 << 60 | state.faults[fault].number << 16 | member as u64)
        };
        // Corruption strikes half of the documents, and in each of those a third of the records.
        let is_lost = |shard: u8, record: u64| {
            let is_struck = mix.chance(Purpose::Faults, shard.into(), 500);
            fate == Fate::Truncated
                || (is_struck && mix.chance(Purpose::Faults, (record + 1) << 8 | u64::from(shard), 333))
        };
        if !self.damage_disk(member, &is_lost) {
            let why = format!("{} was not a member, or would not start because no other member votes", name(member));
            self.lock().refused_faults.insert(fault, why);
            return;
        }

        let mut state = self.lock();
        for number in before.difference(&stored_by(&*state, member)) {
            state.followed_write(*number).was_damaged = true;
        }
        state.probe_keys.on_data_loss();
        state.histories.forget_member(member);
    }
}

/// Returns the numbers of the followed writes that are on the disk of a member.
fn stored_by(state: &impl View, member: usize) -> BTreeSet<usize> {
    let writes = state.writes.iter().chain(&state.set_by_steps).enumerate();
    writes.filter(|(_, write)| state.stores(member, write) == Some(true)).map(|(number, _)| number).collect()
}

/// Gives up the damaged writes that a member lacks, because an administrator has forced a recovery there.
pub(super) fn accept_loss(state: &mut impl View, member: usize) {
    let stored = stored_by(state, member);
    for number in (0..state.writes.len() + state.set_by_steps.len()).filter(|number| !stored.contains(number)) {
        let write = state.followed_write(number);
        if write.was_damaged {
            write.at_risk.get_or_insert(Loss::Damage);
        }
    }
}

/// Returns whether the members report a loss that may include a write. If a majority has converged, that can only be a
/// loss at a site.
pub(super) fn is_reported(state: &impl View, write: &Write, has_converged: bool) -> bool {
    let reporters = if has_converged {
        state.site_members(&write.node).unwrap_or_default()
    } else {
        (0..state.members()).collect()
    };
    // A member that does not run could not hide the loss either.
    reporters
        .into_iter()
        .any(|member| state.watched[member].is_refilling || (state.is_lost(member) && !state.is_up(member)))
}

/// Notes that the commands on the nodes of sites that report a loss cannot be checked.
pub(super) fn give_up_blocked_sites(state: &mut impl View) {
    let blocked = blocked(state, &state.healthy());
    let is_blocked = |site: Vec<usize>| site.iter().any(|member| blocked.contains(member));
    let nodes =
        state.nodes.iter().map(|(node, _)| node).filter(|node| state.site_members(node).is_some_and(is_blocked));
    let nodes: Vec<_> = nodes.cloned().collect();
    state.nodes_at_risk.extend(nodes);
}

/// Returns the healthy members that have lost data, and that the others cannot repair.
pub(super) fn blocked(state: &impl View, healthy: &[usize]) -> Vec<usize> {
    if !state.faults.iter().any(|fault| fault.kind.damages()) {
        return Vec::new();
    }
    let (mut blocked, mut intact): (Vec<_>, Vec<_>) =
        healthy.iter().copied().partition(|member| state.watched[*member].is_refilling);
    // A repaired member can repair others.
    while let Some(position) = blocked.iter().position(|member| can_be_repaired(state, *member, &intact)) {
        intact.push(blocked.remove(position));
    }
    blocked
}

/// Returns whether a member reaches an intact one in every majority of the voters, and of its site.
fn can_be_repaired(state: &impl View, member: usize, intact: &[usize]) -> bool {
    let (Some(roster), Some(me)) = (state.newest_roster(), state.id(member)) else { return false };
    let reached = intact.iter().filter(|other| state.active.may_meet(member, **other));
    let sources: BTreeSet<_> = reached.filter_map(|other| state.id(*other)).collect();
    let meets_every_majority = |group: &BTreeSet<MemberId>| group.difference(&sources).count() < majority(group.len());
    meets_every_majority(roster.voters())
        && roster.sites().of_member(me).is_none_or(|site| {
            if site.members.len() == 1 {
                !state.held[member].had_site_changes
            } else {
                meets_every_majority(&site.members)
            }
        })
}
