//! The life cycle of this member's claims. A claim is the exclusive right to manage a node: it is requested, confirmed
//! by a majority of the voters, recorded in the database and eventually released.
//!
//! ```text
//!   desired ─> Waiting ─(holder gone, k x T/8)─> Claiming ─(majority)─> Recording ─(durable)─> Acting
//!      └──────── no longer desired, refused, no majority within T/2 ────────┴─> released, Waiting or gone
//! ```
//! T is the lease duration, and k is this member's rank in the election.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{EventKind, Standing, Wait};
use collective_planner::placement::manager_records::{leased_node, recorded, token_of};
use collective_protocols::lease::RefusalReason;
use collective_protocols::liveness::Liveness;
use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::safeguards::{BACK_OFF, HOLDER_MAY_RETURN, QUIET_START, RISING_TERMS};
use collective_types::time::Instant;
use rand_core::Rng;

use crate::context::{About, Context};
use crate::data::Data;
use crate::data::writes::OnConfirmed;
use crate::event::Effect;
use crate::leases::Leases;
use crate::ownership::assignments::puts_of_claim;
use crate::ownership::workload::Workload;
use crate::ownership::{CHUNK_NODES, Ownership};
use crate::peers::Peers;

/// The maximum number of manager records in one write.
const RECORDS_MAX: usize = 1_000;
/// The limit on unanswered claims across all members, and the minimum share of each member.
const CLAIMS_OF_ALL: usize = 3_000;
const CLAIMS_OF_ONE: usize = 100;
/// How long a write of manager records may wait for a majority, in lease durations. It is generous, because a retry
/// would add to the load of busy members.
const RECORDED_WITHIN: u32 = 8;
/// How long hooks may wait for their turn and run after this member took over nodes.
const HOOKS_WITHIN: Duration = Duration::from_hours(2);

/// The state of this member's claim on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClaimState {
    /// The election names this member. The claim waits for the holder to go and for better-ranked members.
    Waiting { since: Instant, at: Instant },
    /// The voters were asked and must answer until `until`.
    Claiming { term: u64, until: Instant },
    /// The voters confirmed the claim. The record is being written to a majority's disks.
    Recording { term: u64 },
    /// This member acts for the node while the lease holds.
    Acting { token: FencingToken },
}

/// The claims by node, with indexes that spare a member with ten thousand nodes from scanning them for every packet.
#[derive(Debug, Default)]
pub(super) struct Claims {
    pub(super) by_node: BTreeMap<NodeName, ClaimState>,
    /// The ID under which each node is claimed, and the reverse, where the two differ.
    ids: BTreeMap<NodeName, NodeName>,
    names: BTreeMap<NodeName, NodeName>,
    /// The claims that wait, by the time at which they are made.
    waiting: BTreeSet<(Instant, NodeName)>,
    /// The claims that the voters were asked for, by the time at which they are given up.
    claiming: BTreeSet<(Instant, NodeName)>,
    pub(super) acting: usize,
}

impl Claims {
    pub(super) fn get(&self, node: &NodeName) -> Option<ClaimState> {
        self.by_node.get(node).copied()
    }

    /// R19: returns the ID that the voters know a claim by.
    pub(super) fn id<'a>(&'a self, node: &'a NodeName) -> &'a NodeName {
        self.ids.get(node).unwrap_or(node)
    }

    /// Adds the claim on a node that has none.
    pub(super) fn begin(&mut self, node: NodeName, id: NodeName, state: ClaimState) {
        if id != node {
            self.ids.insert(node.clone(), id.clone());
            self.names.insert(id, node.clone());
        }
        self.insert(node, state);
    }

    pub(super) fn insert(&mut self, node: NodeName, state: ClaimState) {
        if let Some(old) = self.by_node.insert(node.clone(), state) {
            self.forget(&node, old);
        }
        debug_assert!(
            self.waiting.len() + self.claiming.len() + self.acting < self.by_node.len(),
            "the previous state of the claim must have left the indexes"
        );
        match state {
            ClaimState::Waiting { at, .. } => drop(self.waiting.insert((at, node))),
            ClaimState::Claiming { until, .. } => drop(self.claiming.insert((until, node))),
            ClaimState::Recording { .. } => {}
            ClaimState::Acting { .. } => self.acting += 1,
        }
    }

    pub(super) fn remove(&mut self, node: &NodeName) -> Option<ClaimState> {
        let state = self.by_node.remove(node)?;
        self.forget(node, state);
        self.ids.remove(node).and_then(|id| self.names.remove(&id));
        Some(state)
    }

    /// Removes a claim's previous state from the indexes.
    fn forget(&mut self, node: &NodeName, state: ClaimState) {
        match state {
            ClaimState::Waiting { at, .. } => drop(self.waiting.remove(&(at, node.clone()))),
            ClaimState::Claiming { until, .. } => drop(self.claiming.remove(&(until, node.clone()))),
            ClaimState::Recording { .. } => {}
            ClaimState::Acting { .. } => self.acting -= 1,
        }
    }

    /// Returns one chunk of due claims, ordered by node. Waiting claims are included only as long as at most
    /// `in_flight_max` will be unanswered afterwards.
    fn due_by(&self, now: Instant, in_flight_max: usize) -> BTreeMap<NodeName, ClaimState> {
        let is_due = |(due, _): &&(Instant, NodeName)| *due <= now;
        let waiting = self.waiting.iter().take_while(is_due).take(in_flight_max.saturating_sub(self.claiming.len()));
        let due = self.claiming.iter().take_while(is_due).chain(waiting).take(CHUNK_NODES);
        due.filter_map(|(_, node)| Some((node.clone(), self.get(node)?))).collect()
    }

    /// Returns when the next claim is due if `in_flight_max` may be in progress.
    pub(super) fn next_due(&self, in_flight_max: usize) -> Option<Instant> {
        let waiting = if self.claiming.len() < in_flight_max { self.waiting.first() } else { None };
        self.claiming.first().into_iter().chain(waiting).map(|(due, _)| *due).min()
    }
}

/// Returns how many claims of this member may wait for the voters' answers. A voter examines requests in the order in
/// which they come. If all members claimed all their nodes at once, a busy voter would renew their leases too late.
pub(super) fn claims_at_once(cx: &Context) -> usize {
    (CLAIMS_OF_ALL / cx.roster.len().max(1)).max(CLAIMS_OF_ONE)
}

/// R10: returns whether a majority granted this member quorum after a node's holder fell silent.
///
/// If not, this member may be the one that is partitioned. Only its own voter would confirm a claim, and later refuse
/// the holder's lower term permanently.
fn has_quorum_since(cx: &Context, leases: &Leases, id: &NodeName, lapsed: Instant) -> bool {
    leases
        .holder
        .under(&cx.roster)
        .quorum_until_for(id)
        .is_some_and(|until| until >= lapsed + cx.roster.timing.usable())
}

/// Returns the highest known term of a node. Its record survives a restart of all voters, and this member's voter knows
/// terms that were never recorded.
fn last_term(cx: &Context, leases: &Leases, data: &Data, id: &NodeName) -> u64 {
    recorded(&data.documents, &cx.roster, id).term.max(leases.voter.highest_term(id))
}

impl Ownership {
    /// Returns the name of the node that this member claims under an ID.
    pub(crate) fn claimed_as(&self, id: &NodeName) -> NodeName {
        self.claims.names.get(id).unwrap_or(id).clone()
    }

    /// R19: moves the claims on renamed nodes to their new names, and returns those names by the old ones. The voters
    /// know only the IDs, so no lease changes.
    pub(crate) fn follow_renames(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
    ) -> BTreeMap<NodeName, NodeName> {
        let values = data.documents.values();
        if !values.has_ids() || self.claims.by_node.is_empty() {
            return BTreeMap::new();
        }

        // Find the claims whose ID has another name now. Only those that are in use move.
        let claimed = cx.changed.nodes.iter().filter(|node| self.claims.get(node).is_some());
        let named = claimed.map(|node| (node.clone(), leased_node(values, self.claims.id(node)).cloned()));
        let mut moved = Vec::new();
        for (old, new) in named.filter(|(old, new)| new.as_ref() != Some(old)).collect::<Vec<_>>() {
            match (new, self.claims.get(&old)) {
                (Some(new), Some(ClaimState::Acting { token })) => {
                    moved.push((self.claims.id(&old).clone(), old, new, token));
                }
                // The next review claims whichever node has the name now.
                _ => self.give_up(cx, leases, workload, &old),
            }
        }

        // All old names end before any new one begins, because two nodes may have swapped names.
        for (_, old, _, token) in &moved {
            self.claims.remove(old);
            self.on_ceased(cx, workload, old, *token);
        }
        let names: BTreeMap<_, _> = moved.iter().map(|(_, old, new, _)| (old.clone(), new.clone())).collect();
        if !names.is_empty() {
            cx.out.push(Effect::Rename { names: names.clone() });
        }

        for (id, _, new, token) in moved {
            self.claims.begin(new.clone(), id, ClaimState::Acting { token });
            self.announce_when_checked(cx, leases, data, workload, &new);
        }
        names
    }

    /// Advances the claims that are due.
    pub(crate) fn advance_claims(&mut self, cx: &Context, peers: &Peers, leases: &mut Leases, data: &Data) {
        for (node, state) in self.claims.due_by(cx.now.boot, claims_at_once(cx)) {
            match state {
                // Something about its election has changed, and its review is still to come.
                ClaimState::Waiting { .. } if self.dirty.contains(&node) => {}
                ClaimState::Waiting { since, .. } => self.try_claim(cx, peers, leases, data, &node, since),
                // R10: without a majority within T/2, the claim is released and made again after a random time.
                ClaimState::Claiming { until, .. } if BACK_OFF.forbids(until <= cx.now.boot) => {
                    self.back_off(cx, leases, &node);
                }
                ClaimState::Claiming { .. } | ClaimState::Recording { .. } | ClaimState::Acting { .. } => {}
            }
        }
    }

    /// Asks the voters for a node, or postpones the claim if it would fail or do harm now.
    pub(super) fn try_claim(
        &mut self,
        cx: &Context,
        peers: &Peers,
        leases: &mut Leases,
        data: &Data,
        node: &NodeName,
        since: Instant,
    ) {
        debug_assert!(
            matches!(self.claims.get(node), Some(ClaimState::Waiting { .. })),
            "only a waiting claim is made"
        );
        let now = cx.now.boot;
        let lease = cx.roster.timing.lease();
        let id = self.claims.id(node).clone();

        // The claim could not be recorded, and would only keep other members from the node.
        if cx.fitness.refuses_writes() {
            return self.postpone(node, since, now + lease / 4);
        }

        // R4: the voters would refuse. The check is repeated soon, since the holder may release the node early.
        if let Some((holder, _, expiry)) = leases.voter.holder(&id, now)
            && holder != cx.me
        {
            return self.postpone(node, since, expiry.min(now + lease / 24));
        }

        // R10: the node looks free, but its last holder may be about to claim it again.
        if let Some(at) = self.holder_may_return_until(cx, peers, leases, data, &id).filter(|at| *at > now) {
            return self.postpone(node, since, at);
        }

        // R10: the holder has fallen silent, but either of the two may be partitioned. A new round shows which.
        if leases.voter.lapsed_at(&id, now).is_some_and(|lapsed| !has_quorum_since(cx, leases, &id, lapsed)) {
            leases.holder.hurry(now);
            return self.postpone(node, since, now + lease / 24);
        }

        // The term must exceed that of every earlier manager, because it becomes part of the fencing token.
        let term = 1 + last_term(cx, leases, data, &id);
        self.claim(cx, leases, node, RISING_TERMS.prefers(term, || 1));
    }

    /// Lets a claim wait until `at`.
    fn postpone(&mut self, node: &NodeName, since: Instant, at: Instant) {
        self.claims.insert(node.clone(), ClaimState::Waiting { since, at });
    }

    /// R10: returns until when the recorded holder of a node may still claim it again: after a power failure all
    /// members start together, and after a partition their claims are on the way.
    ///
    /// Without the wait two members would race for the node. The other voters would refuse a claim with a higher term,
    /// but this member's own voter would not, and would then refuse the holder's lower term.
    fn holder_may_return_until(
        &self,
        cx: &Context,
        peers: &Peers,
        leases: &Leases,
        data: &Data,
        node_id: &NodeName,
    ) -> Option<Instant> {
        let now = cx.now.boot;
        let holder = recorded(&data.documents, &cx.roster, node_id).holder.filter(|id| *id != cx.me)?;
        let is_gone = matches!(peers.state_of(holder), Some(Liveness::Down | Liveness::Left));
        if is_gone {
            return None;
        }

        // A large claim set arrives in parts, and the missing ones may include this node.
        if leases.voter.lacks_claims_of(holder, now) {
            return Some(now + cx.roster.timing.lease() / 24);
        }

        // The claims of a holder that is back and available are known here. Any other gets one lease, counted from when
        // this member could first have heard of its claims.
        let is_unheard = cx.roster.grants_to(cx.me, holder) && leases.voter.session(holder, now).is_none();
        let is_ready = !is_unheard && self.available.contains(&holder);
        let first_report = leases.voter.quiet_until().max(leases.regained_at);
        // In most cases this wait alone prevents what R6 does, so a simulation without R6 goes without it, too.
        let wait = QUIET_START.prefers(cx.roster.timing.lease(), || cx.roster.timing.renewal() * 2);
        HOLDER_MAY_RETURN.forbids(!is_ready).then(|| first_report + wait)
    }

    /// Puts a claim into the next lease requests. The voters have T/2 to confirm it.
    fn claim(&mut self, cx: &Context, leases: &mut Leases, node: &NodeName, term: u64) {
        debug_assert!(self.claims.get(node).is_some(), "a claim begins with a review, which notes the node's ID");
        let until = cx.now.boot + cx.roster.timing.lease() / 2;
        self.claims.insert(node.clone(), ClaimState::Claiming { term, until });
        leases.holder.claim(self.claims.id(node).clone(), term, cx.now.boot);
    }

    /// Claims a node again that this member manages, under a term above all others. The voters never free it meanwhile.
    pub(super) fn claim_above(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &Data,
        workload: &mut impl Workload,
        node: &NodeName,
        token: FencingToken,
    ) {
        self.cease(cx, workload, node, token);
        let last = last_term(cx, leases, data, self.claims.id(node));
        self.claim(cx, leases, node, 1 + last.max(token.term));
    }

    /// Withdraws a claim and repeats it after a random time, so that members which have split the votes do not collide
    /// again.
    fn back_off(&mut self, cx: &Context, leases: &mut Leases, node: &NodeName) {
        leases.holder.release(self.claims.id(node), cx.now.boot);
        // R10: T/20 to T/4.
        let lease = cx.roster.timing.lease();
        let spread = u64::try_from((lease / 5).as_nanos()).unwrap_or(u64::MAX).max(1);
        let wait = lease / 20 + Duration::from_nanos(self.rng.next_u64() % spread);
        let now = cx.now.boot;
        self.postpone(node, now, now + wait);
    }

    /// Handles the refusal of a claim.
    pub(crate) fn on_claim_refused(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        workload: &mut impl Workload,
        node: &NodeName,
        reason: &RefusalReason,
    ) {
        let now = cx.now.boot;
        match (self.claims.get(node), reason) {
            // Only the term was too low, so the claim is repeated at once.
            (Some(ClaimState::Claiming { term, .. }), RefusalReason::StaleTerm { at_least }) => {
                leases.holder.release(self.claims.id(node), now);
                self.claim(cx, leases, node, term.max(*at_least) + 1);
            }
            // R4: another member holds the node. The claim is repeated in each round, since the holder may release the
            // node early, and its release may only be late at this one voter.
            (Some(ClaimState::Claiming { .. }), RefusalReason::Held { for_ms, .. })
                if BACK_OFF.forbids(*for_ms > 0) =>
            {
                self.claim_later(cx, leases, node, *for_ms, cx.roster.timing.renewal());
            }
            // R7: the voters have changed, and confirm no new claims for a while.
            (Some(ClaimState::Claiming { .. }), RefusalReason::Settling { for_ms }) => {
                self.claim_later(cx, leases, node, *for_ms, cx.roster.timing.lease());
            }
            // Another member holds the node: a voter lost its memory, or this member's lease lapsed unnoticed.
            (Some(ClaimState::Recording { .. } | ClaimState::Acting { .. }), _) => {
                self.give_up(cx, leases, workload, node);
                cx.changed.nodes.insert(node.clone());
            }
            // The claim was withdrawn already, or ends with its timeout.
            _ => {}
        }
    }

    /// Withdraws a claim and repeats it after the wait that a voter has named, but at most `wait_max` later.
    fn claim_later(&mut self, cx: &Context, leases: &mut Leases, node: &NodeName, for_ms: u32, wait_max: Duration) {
        let now = cx.now.boot;
        let wait = Duration::from_millis(for_ms.into()).min(wait_max);
        leases.holder.release(self.claims.id(node), now);
        self.postpone(node, now, now + wait.max(cx.roster.timing.lease() / 20));
    }

    /// Returns when the records of confirmed claims are written. Each write costs one change in every document, so they
    /// wait while other nodes are being reviewed, and a moment for claims that are in progress.
    pub(super) fn records_due(&self, cx: &Context) -> Option<Instant> {
        let now = cx.now.boot;
        match self.confirmed.len() {
            0 => None,
            RECORDS_MAX.. => Some(now),
            _ if !self.dirty.is_empty() => None,
            _ if self.claims.claiming.is_empty() => Some(now),
            _ => Some(self.confirmed_since.unwrap_or(now) + cx.roster.timing.lease() / 2),
        }
    }

    /// Writes the records of confirmed claims, many nodes in one write.
    pub(crate) fn record_confirmed(&mut self, cx: &mut Context, leases: &mut Leases, data: &mut Data) {
        self.confirmed_since = self.confirmed.first().map(|_| self.confirmed_since.unwrap_or(cx.now.boot));
        if self.records_due(cx).is_none_or(|due| due > cx.now.boot) {
            return;
        }
        self.confirmed_since = None;
        let count = self.confirmed.len().min(RECORDS_MAX);
        let confirmed = self.confirmed.drain(..count).collect();
        self.write_records(cx, leases, data, confirmed);
    }

    /// Writes the manager records for confirmed claims, given by node and term.
    pub(super) fn write_records(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        mut confirmed: Vec<(NodeName, u64)>,
    ) {
        // A claim that was given up may have been that of a node with another ID.
        confirmed.retain(|(node, term)| self.claims.get(node) == Some(ClaimState::Recording { term: *term }));
        let Some(me) = cx.name.clone() else { return };

        let with_token = |(node, term)| {
            let token = token_of(&data.documents, &cx.roster, &node, term);
            (node, token)
        };
        let confirmed: Vec<_> = confirmed.into_iter().map(with_token).collect();

        // This member acts only once a majority has stored the records, which `on_recorded` learns.
        let values = data.documents.values();
        let puts = confirmed.iter().flat_map(|(node, token)| puts_of_claim(cx, values, &me, node, *token)).collect();
        let within = cx.roster.timing.lease() * RECORDED_WITHIN;
        if let Err(failed) = data.write(cx, puts, Wait::Majority, within, OnConfirmed::Act(confirmed)) {
            // Without its record the claim cannot be used, so another member gets a chance.
            let (_, then) = *failed;
            if let OnConfirmed::Act(nodes) = then {
                nodes.iter().for_each(|(node, _)| self.back_off(cx, leases, node));
            }
        }
    }

    /// Starts to act for nodes whose records are durable on a majority.
    ///
    /// The records need not be durable here. In that case the documents here still show the previous manager.
    pub(crate) fn on_recorded(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
        nodes: &[(NodeName, FencingToken)],
    ) {
        workload.on_acquired(cx.now.boot);
        for (node, token) in nodes {
            // The claim was given up or replaced while its record was being written.
            if self.claims.get(node) != Some(ClaimState::Recording { term: token.term }) {
                continue;
            }
            self.recovery.on_acting(node);
            self.claims.insert(node.clone(), ClaimState::Acting { token: *token });
            workload.review(cx, data, node, Some(*token));
            self.review_assignment(cx, data, node);
            self.announce_when_checked(cx, leases, data, workload, node);
        }
    }

    /// Raises the event that this member manages a node.
    pub(super) fn announce(&mut self, cx: &mut Context, leases: &Leases, node: &NodeName, token: FencingToken) {
        self.hooks_until = cx.now.boot + HOOKS_WITHIN;
        let about = About {
            member: cx.name.clone(),
            node: Some(node.clone()),
            token: Some(token.to_string()),
            // Hooks that cannot start yet wait for the next renewal.
            until: self.acts_until(cx, leases, node).or(Some(cx.now.boot)),
            ..About::nothing()
        };
        let me = cx.name_of(cx.me);
        cx.log(EventKind::ManagerChanged, about, format!("{me} manages {node}"));
    }

    /// Stops acting for a node, then releases it: break before make.
    pub(crate) fn give_up(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        workload: &mut impl Workload,
        node: &NodeName,
    ) {
        let id = self.claims.id(node).clone();
        let Some(state) = self.claims.remove(node) else { return };
        if let ClaimState::Acting { token } = state {
            self.cease(cx, workload, node, token);
        }
        leases.holder.release(&id, cx.now.boot);
    }

    /// Stops everything that runs for a node, and raises the event for that.
    fn cease(&mut self, cx: &mut Context, workload: &mut impl Workload, node: &NodeName, token: FencingToken) {
        cx.out.push(Effect::Cease { node: node.clone() });
        self.on_ceased(cx, workload, node, token);
    }

    /// Reports that this member no longer manages a node under this name.
    fn on_ceased(&mut self, cx: &mut Context, workload: &mut impl Workload, node: &NodeName, token: FencingToken) {
        workload.on_ceased(node);
        // The start was never announced, so the end is not either.
        if self.names.forget(node) {
            return;
        }
        let member = cx.name.clone();
        let token = Some(token.to_string());
        let about = About { member, node: Some(node.clone()), token, ..About::nothing() };
        cx.log(EventKind::ManagerChanged, about, format!("stopped managing {node}"));
    }

    /// R20: gives up the nodes for which this member has no standing, while it keeps others.
    pub(crate) fn give_up_unseated(&mut self, cx: &mut Context, leases: &mut Leases, workload: &mut impl Workload) {
        let is_lost = |node: &&NodeName| leases.standing_for(cx, self.claims.id(node)) != Standing::Seated;
        for node in self.claims.by_node.keys().filter(is_lost).cloned().collect::<Vec<_>>() {
            self.give_up(cx, leases, workload, &node);
        }
        cx.changed.all = true;
    }

    /// Drops all claims at once, because quorum is lost or the daemon stops.
    pub(crate) fn stop_all(&mut self, cx: &mut Context, workload: &mut impl Workload) {
        let states = std::mem::take(&mut self.claims).by_node.into_iter();
        let acting = |(node, state)| if let ClaimState::Acting { token } = state { Some((node, token)) } else { None };
        let managed: Vec<_> = states.filter_map(acting).collect();
        managed.iter().for_each(|(node, token)| self.cease(cx, workload, node, *token));

        // Only the list of nodes is kept, so that this member reclaims them first when quorum returns.
        let managed = managed.into_iter().map(|(node, _)| node);
        self.recovery.on_loss(managed, cx.roster.timing.lease(), cx.now.boot);
        self.confirmed.clear();
        self.fail_backs.clear();
        self.all_dirty = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_wait_while_too_many_are_under_way() {
        let (now, later) = (Instant::from_nanos(1), Instant::from_nanos(2));
        let node = |number| NodeName::new(&format!("n{number}")).expect("a name");
        let mut claims = Claims::default();
        (1..=5).for_each(|number| claims.insert(node(number), ClaimState::Waiting { since: now, at: now }));
        let due: Vec<_> = claims.due_by(now, 2).into_keys().collect();
        assert_eq!(due, [node(1), node(2)]);

        due.into_iter().for_each(|node| claims.insert(node, ClaimState::Claiming { term: 1, until: later }));
        assert_eq!((claims.due_by(now, 2).len(), claims.next_due(2)), (0, Some(later)));
        claims.insert(node(1), ClaimState::Recording { term: 1 });
        assert_eq!(claims.due_by(now, 2).into_keys().collect::<Vec<_>>(), [node(3)]);
        assert_eq!(claims.next_due(2), Some(now));
    }
}
