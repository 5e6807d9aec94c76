//! Moves nodes away from unfit members.
//!
//! Usually the election does that: all members pass over an unfit one, which releases its claims without using its
//! disk. But a member that stores nothing does not see a drain or new candidates, and so would elect differently. The
//! voters ask it to release those nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_planner::placement::manager_records::leased_node;
use collective_protocols::election::impairments::Impairments;
use collective_protocols::fitness::{Condition, Fitness};
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

use crate::calls::{self, encoding};
use crate::context::{Context, Scope};
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::{CHUNK_NODES, Ownership};
use crate::peers::Peers;

/// The handovers that the election alone does not achieve.
#[derive(Debug, Default)]
pub(super) struct GivingWay {
    /// The IDs of the nodes that a member with outdated data holds, although it is not elected.
    held_in_error: BTreeMap<NodeName, MemberId>,
    /// When to ask for their release.
    ask_at: Option<Instant>,
    /// The IDs of the nodes that this member was asked to release.
    pub(super) requested: BTreeSet<NodeName>,
}

impl GivingWay {
    pub(super) const fn next_due(&self) -> Option<Instant> {
        self.ask_at
    }
}

impl Ownership {
    /// Repeats all elections if the fitness of a member has changed.
    pub(super) fn update_impairments(&mut self, cx: &Context, peers: &Peers) {
        let impairments = impairments(cx, peers);
        if impairments == *self.impairments {
            return;
        }
        // A repaired member must prove stable before nodes fail back, like one that has restarted.
        for id in self.impairments.members.keys().filter(|id| !impairments.members.contains_key(id)) {
            self.fail_backs.on_repaired(*id, cx.now.boot);
        }
        self.impairments = Arc::new(impairments);
        self.electorate = None;
        self.all_dirty = true;
        self.fail_backs.mark_changed(cx.now.boot);
        if !cx.stores_nothing() {
            self.giving_way.requested.clear();
        }
    }

    /// Notes after a node's election whether its holder cannot know that it has lost it.
    pub(super) fn review_holder(&mut self, cx: &Context, leases: &Leases, id: &NodeName, elected: Option<&MemberName>) {
        self.giving_way.held_in_error.remove(id);
        if !self.impairments.not_storing.is_empty()
            && !cx.fitness.condition().has_disk_fault()
            && let Some((holder, ..)) = leases.voter.holder(id, cx.now.boot)
            && self.impairments.not_storing.contains(&holder)
            && elected != Some(&cx.name_of(holder))
        {
            self.giving_way.held_in_error.insert(id.clone(), holder);
            // Mostly the holder comes to the same result, and needs no request.
            self.giving_way.ask_at.get_or_insert(cx.now.boot + cx.roster.timing.lease());
        }
    }

    /// Asks members with outdated data to release the nodes that they hold in error, once per lease until they do.
    pub(super) fn request_releases(&mut self, cx: &mut Context, leases: &Leases) {
        let now = cx.now.boot;
        let GivingWay { held_in_error, ask_at, .. } = &mut self.giving_way;
        if ask_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        held_in_error.retain(|id, member| leases.voter.holder(id, now).is_some_and(|(holder, ..)| holder == *member));
        let mut by_holder: BTreeMap<MemberId, Vec<NodeName>> = BTreeMap::new();
        for (id, holder) in held_in_error.iter() {
            by_holder.entry(*holder).or_default().push(id.clone());
        }
        for (holder, ids) in by_holder {
            for ids in ids.chunks(CHUNK_NODES) {
                calls::send(cx, holder, encoding::release(ids));
            }
            *ask_at = Some(now + cx.roster.timing.lease());
        }
    }

    /// Handles a request to release nodes. A member with current data relies on its own election instead.
    pub(crate) fn on_release_request(&mut self, cx: &mut Context, data: &Data, ids: Vec<NodeName>) {
        if cx.stores_nothing() {
            cx.changed.nodes.extend(ids.iter().filter_map(|id| leased_node(data.documents.values(), id)).cloned());
            self.giving_way.requested.extend(ids);
        }
    }
}

/// Collects the conditions that the live members report, as the input of elections.
fn impairments(cx: &Context, peers: &Peers) -> Impairments {
    let mut found = Impairments::default();
    for id in peers.conditions.keys().copied().chain([cx.me]).filter(|id| peers.is_up(cx, *id)) {
        let condition = peers.condition(cx, id);
        if condition.fitness != Fitness::Fit {
            found.members.insert(id, condition.fitness);
        }
        if condition.fitness.is_disabled() && condition.refuses_writes {
            found.not_storing.insert(id);
        }
    }
    if found.members.is_empty() {
        return found;
    }

    // If a quorum cannot store the record of a next manager, a node is better off with its unfit one.
    let stores = |condition: &Condition| !condition.has_disk_fault();
    if !peers.have_quorum(cx, &Scope::default(), stores) {
        found.without_storage.insert(None);
    }
    for site in cx.roster.sites().iter() {
        let scope = Scope { is_local: site.members.contains(&cx.me), ..Scope::with_site(&site.name) };
        if !peers.have_quorum(cx, &scope, stores) {
            found.without_storage.insert(Some(site.name.clone()));
        }
    }
    found
}
