//! Failback and rebalancing: moves nodes back to their preferred manager, or to another member to even out the load.
//!
//! Nodes move automatically, a few at a time, once the members have been available for a while, or on an
//! administrator's request. The manager writes the target member into the node's manager record. Every member that
//! reads the record elects that target, so the manager releases the node before the target claims it (break before
//! make).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_db::{Entity, Put};
use collective_nodes::attributes;
use collective_nodes::schema::MANAGER;
use collective_planner::placement::balance::{BalancePlan, Place, Places};
use collective_planner::placement::manager_records::record_ahead;
use collective_protocols::election::{Candidates, ElectionResult, Expressions, Reason};
use collective_types::identity::MemberId;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::ownership::Ownership;
use crate::ownership::failure_history::FailureHistory;

/// How long this member must have had quorum, and the next manager been available, before a node moves by itself.
pub(crate) const STABLE_FOR: Duration = Duration::from_secs(60);
/// The interval at which a part of the nodes moves.
const MOVE_INTERVAL: Duration = Duration::from_secs(60);
/// How often to check whether nodes may move.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The fraction of the nodes that moves at a time, as its denominator.
const PART: usize = 10;
/// Nodes stay if fewer than one in this many of a member's nodes would move: the difference is too small to matter.
const TOLERANCE: usize = 20;

/// The nodes that are to move, and since when members have been available.
#[derive(Debug, Default)]
pub(crate) struct FailBacks {
    /// The nodes for which this member was elected although they belong to another one.
    homes: BTreeMap<NodeName, MemberName>,
    /// The nodes that stay with their manager after a failover although an administrator moved them to another member.
    /// If the move is repeated, only their manager record shows that they must move now.
    overruled: BTreeSet<NodeName>,
    /// The nodes whose election may end differently once any member returns.
    provisional: BTreeSet<NodeName>,
    available_since: BTreeMap<MemberId, Instant>,
    /// When to check whether nodes may move.
    check_at: Instant,
    places: Places,
    /// When the placement of a node, the members or the groups last changed.
    changed_at: Instant,
    /// Whether the nodes were spread evenly at the last check, and nothing has changed since.
    is_even: bool,
    /// Nodes that this member has just handed over but still manages. No action may start on them.
    leaving: BTreeSet<NodeName>,
    /// Until when they should have left.
    leave_by: Instant,
}

impl FailBacks {
    /// Records which members can manage nodes now.
    pub(crate) fn on_available(&mut self, available: &BTreeSet<MemberId>, now: Instant) {
        self.available_since.retain(|id, _| available.contains(id));
        for id in available {
            self.available_since.entry(*id).or_insert(now);
        }
    }

    /// Records whether one member can manage nodes now.
    pub(crate) fn on_change(&mut self, id: MemberId, is_available: bool, now: Instant) {
        if is_available {
            self.available_since.entry(id).or_insert(now);
        } else {
            self.available_since.remove(&id);
        }
        self.mark_changed(now);
    }

    /// Restarts the time for which a member has been available.
    pub(super) fn on_repaired(&mut self, id: MemberId, now: Instant) {
        self.available_since.entry(id).and_modify(|since| *since = now);
    }

    /// Records that the nodes may not be spread evenly any more.
    pub(crate) fn mark_changed(&mut self, now: Instant) {
        self.is_even = false;
        self.changed_at = now;
    }

    /// Returns whether a member was elected to manage a node at its last review, and still is if the node's record
    /// names it without a condition.
    pub(crate) fn expects(&self, node: &NodeName, manager: &MemberName) -> bool {
        self.places.manager(node) == Some(manager) && !self.overruled.contains(node)
    }

    /// Records where a node should be, after its election; none if the node is gone.
    pub(crate) fn on_review(
        &mut self,
        node: &NodeName,
        verdict: Option<&ElectionResult>,
        is_elected: bool,
        now: Instant,
    ) {
        match verdict.and_then(|verdict| verdict.fail_back_to.clone()) {
            Some(home) if is_elected => drop(self.homes.insert(node.clone(), home)),
            _ => drop(self.homes.remove(node)),
        }
        if verdict.is_some_and(|verdict| matches!(verdict.reason, Reason::HoldsAfterFailover(_))) {
            self.overruled.insert(node.clone());
        } else {
            self.overruled.remove(node);
        }
        if verdict.is_some_and(ElectionResult::may_change_by_a_return) {
            self.provisional.insert(node.clone());
        } else {
            self.provisional.remove(node);
        }
        if self.places.set(node, verdict.and_then(Place::of)) {
            self.mark_changed(now);
        }
    }

    /// Returns the nodes whose election may end differently because a member can manage nodes now, or no longer.
    pub(crate) fn affected_by(&self, member: &MemberName, is_available: bool) -> BTreeSet<NodeName> {
        if is_available { self.provisional.clone() } else { self.places.concerning(member) }
    }

    /// Forgets everything because quorum is lost. Members must prove stable again afterwards.
    pub(crate) fn clear(&mut self) {
        *self = Self { check_at: self.check_at, ..Self::default() };
    }

    /// Returns when to check again.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let may_move = !self.homes.is_empty() || (!self.is_even && self.places.are_balanced());
        let left = (!self.leaving.is_empty()).then_some(self.leave_by);
        may_move.then_some(self.check_at).into_iter().chain(left).min()
    }

    /// Returns whether a member has been available for long enough to get nodes.
    fn is_stable(&self, cx: &Context, name: &MemberName) -> bool {
        let id = cx.roster.by_name(name).map(|member| member.id);
        let since = id.and_then(|id| self.available_since.get(&id));
        since.is_some_and(|since| *since + STABLE_FOR <= cx.now.boot)
    }
}

impl Ownership {
    /// Hands a tenth of this member's nodes, and at least one, to other members each minute: to their preferred
    /// managers, or to spread the nodes evenly. Nodes with an action in progress are left for later.
    pub(crate) fn fail_back(&mut self, cx: &mut Context, data: &mut Data) {
        let now = cx.now.boot;
        if self.fail_backs.next_due().is_none_or(|due| due > now) {
            return;
        }
        if self.fail_backs.leave_by <= now {
            self.fail_backs.leaving.clear();
        }
        if self.fail_backs.check_at > now {
            return;
        }

        // Nodes with a preferred manager go first, if that member is stable, fit, and has not failed them lately.
        let count = (self.acting_count() / PART).max(1);
        let homes = self.fail_backs.homes.iter();
        let may_move = |node: &NodeName| self.is_acting(node) && !self.busy.contains(node);
        let homes = homes.filter(|(node, home)| {
            may_move(node)
                && self.fail_backs.is_stable(cx, home)
                && cx.roster.by_name(home).is_some_and(|home| !self.impairments.members.contains_key(&home.id))
                && !FailureHistory::of(cx, data, node).contains(cx, home)
        });
        let mut moves: Vec<_> = homes.take(count).map(|(node, home)| (node.clone(), home.clone())).collect();

        // Rebalancing gets the rest of the quota.
        if moves.len() < count {
            let more = self.nodes_to_balance(cx, data);
            moves.extend(more.into_iter().take(count - moves.len()));
        }

        // Only a round that moves nodes is followed by the long pause.
        let puts: Vec<_> = moves.iter().filter_map(|(node, home)| self.handing_over(cx, data, node, home)).collect();
        if puts.is_empty() {
            self.fail_backs.check_at = now + CHECK_INTERVAL;
            return;
        }
        self.fail_backs.check_at = now + MOVE_INTERVAL;
        // Members act on the record when they read it. If it cannot be written, the next minute tries again.
        data.write_in_background(cx, puts);
    }

    /// Returns the nodes of this member that should move so that the nodes are spread evenly. All members make the same
    /// plan, and each moves its own nodes.
    fn nodes_to_balance(&mut self, cx: &Context, data: &Data) -> Vec<(NodeName, MemberName)> {
        if self.fail_backs.is_even || !self.fail_backs.places.are_balanced() {
            return Vec::new();
        }
        let Some(me) = cx.name.as_ref() else {
            return Vec::new();
        };

        // A plan that takes long would delay lease renewals, and one that changes little is not worth the moves.
        let electorate = self.electorate(cx, data);
        let places = &self.fail_backs.places;
        if !places.is_quick(&electorate) {
            return Vec::new();
        }
        let plan = places.plan(&electorate, &mut self.expressions, |place| place.fail_back);
        if plan.balanced_from(me) * TOLERANCE <= plan.loads.get(me).map_or(0, |(now, _)| *now) {
            self.fail_backs.is_even = true;
            return Vec::new();
        }

        // Choose nodes that are idle, have no preferred manager to go to, and have not failed over lately.
        let moves = places.moves(plan.only_from(me), |node| {
            !self.busy.contains(node)
                && !self.fail_backs.homes.contains_key(node)
                && FailureHistory::of(cx, data, node).is_empty()
        });
        let own = moves.into_iter().filter(|((_, to), _)| self.fail_backs.is_stable(cx, to));
        own.flat_map(|((_, to), nodes)| nodes.into_iter().map(move |node| (node, to.clone()))).collect()
    }

    /// Returns the record with which this member hands a node over.
    pub(crate) fn handing_over(&mut self, cx: &Context, data: &Data, node: &NodeName, to: &MemberName) -> Option<Put> {
        let entity = Entity::Node(node.clone());
        let record = record_ahead(&data.documents, &entity)?;
        let pinned = attributes::effective(&data.documents, node, MANAGER).map(|found| found.value);
        let despite = if pinned == Some(record.value.as_str()) {
            // The node is pinned to this member, and would stay here unless the record overrules that.
            Some(record.value.clone())
        } else {
            // If the node is pinned to a member that is not available, the return of that member must not move it.
            record.despite.filter(|pinned| pinned != to)
        };
        let record = ManagerRecord { despite, to: Some(to.clone()), ..record };
        self.fail_backs.leaving.insert(node.clone());
        self.fail_backs.leave_by = cx.now.boot + cx.roster.timing.lease();
        Some(Put { entity, attribute: ManagerRecord::ATTRIBUTE.into(), value: Some(record.to_string()) })
    }

    /// Returns whether this member manages a node that it has just handed over.
    pub(crate) fn is_handing_over(&self, node: &NodeName) -> bool {
        self.fail_backs.leaving.contains(node) && self.is_acting(node)
    }

    /// Returns when the placement of a node, the members or the groups last changed.
    pub(crate) fn last_placement_change(&self) -> Instant {
        self.fail_backs.changed_at
    }

    /// Returns the plan that would spread the nodes evenly; none if the members have similar numbers of nodes, or if it
    /// would take too long to make here. Nodes that move by themselves stay.
    pub(crate) fn balance(&self, electorate: &Candidates) -> Option<BalancePlan> {
        let places = &self.fail_backs.places;
        let is_worth_it = !places.are_similar(electorate) && places.is_quick(electorate);
        is_worth_it.then(|| places.plan(electorate, &mut Expressions::default(), |place| !place.fail_back))
    }
}
