//! The ownership component of the core: which nodes this member manages. The election chooses a manager, the voters
//! confirm its claim, and a manager record in the database publishes the result.
//!
//! ```text
//!   something changes ─> review: repeat the election ─> claim at the voters ─> store the record ─> act
//!                        (candidates.rs)                (claims.rs)                                (claim_expiry.rs)
//! ```
//! The other files handle special cases, and can be left for later.
//!
//! # Invariants
//!
//! - This member acts for a node only after a quorum has confirmed its claim and stored its manager record, and only
//!   while the lease is valid (R5).
//! - It stops acting for a node before it releases the claim.
//! - The election only decides who tries to claim a node. Exclusion comes from the leases, so members with different
//!   views are safe.

mod assignments;
pub(crate) mod awaited;
pub(crate) mod candidates;
mod claim_expiry;
mod claims;
pub(crate) mod failback;
pub(crate) mod failure_history;
mod giving_way;
pub(crate) mod managers;
mod name_check;
mod quorum_regained;
pub(crate) mod workload;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use collective_api::Standing;
use collective_nodes::attributes::Source;
use collective_planner::placement::coverage::{Allowed, Coverage};
use collective_planner::placement::manager_records::{lease_id, leased_node, record_of};
use collective_protocols::election::impairments::Impairments;
use collective_protocols::election::{Candidates, ElectionResult, Expressions};
use collective_types::identity::MemberId;
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::NodeName;
use collective_types::safeguards::BACK_OFF;
use collective_types::time::Instant;
use rand_chacha::ChaCha8Rng;

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::assignments::AssignmentWrites;
use crate::ownership::claims::{ClaimState, Claims, claims_at_once};
use crate::ownership::failback::FailBacks;
use crate::ownership::giving_way::GivingWay;
use crate::ownership::name_check::NameCheck;
use crate::ownership::quorum_regained::{Due, QuorumRecovery};
use crate::ownership::workload::Workload;
use crate::peers::Peers;

/// The number of nodes that are reviewed in one chunk, so that nothing waits long when there are tens of thousands.
pub(crate) const CHUNK_NODES: usize = 500;
/// How long queued events may delay the next chunk, counted from the end of the last one.
const BETWEEN_CHUNKS: Duration = Duration::from_millis(100);

/// The nodes that this member acts for or wants to act for.
#[derive(Debug)]
pub(crate) struct Ownership {
    claims: Claims,
    names: NameCheck,
    /// The nodes whose election must be repeated, and whether that applies to all.
    dirty: BTreeSet<NodeName>,
    all_dirty: bool,
    /// Nodes whose new records are still to be compared with the last election.
    new_records: BTreeSet<NodeName>,
    /// Nodes that are not handed over yet, because an action runs on them.
    busy: BTreeSet<NodeName>,
    /// Nodes that go first, because a command waits for their failover.
    awaited: BTreeSet<NodeName>,
    /// The members that could manage nodes at the last check.
    available: BTreeSet<MemberId>,
    /// Those members that are not fit.
    impairments: Arc<Impairments>,
    giving_way: GivingWay,
    /// Whether the availability of every member must be checked again.
    all_members_dirty: bool,
    /// Whether all reviews are suspended for a while, because quorum is flapping.
    is_suspended: bool,
    /// The candidates of the last election; none once something about them changed.
    electorate: Option<Candidates>,
    /// When the availability of a member may expire.
    available_until: Option<Instant>,
    /// Confirmed claims whose records are still to be written, and since when the first of them waits.
    confirmed: Vec<(NodeName, u64)>,
    confirmed_since: Option<Instant>,
    /// Nodes whose claim had no majority at the last check, and the time of the next check.
    lapsed: BTreeSet<NodeName>,
    lapse_check_at: Instant,
    /// Until when the hooks of the last failover may still be queued.
    hooks_until: Instant,
    assignments: AssignmentWrites,
    fail_backs: FailBacks,
    /// Which members could manage each node, for the health checks.
    cover: Coverage,
    recovery: QuorumRecovery,
    expressions: Expressions,
    /// The random source for back-off times.
    rng: ChaCha8Rng,
    /// When the last chunk of nodes was reviewed.
    last_chunk: Instant,
    /// When the first event after that chunk arrived. On a busy host, a chunk takes longer than the pause after it.
    chunk_ended: Option<Instant>,
    /// The elections so far, and the candidates that were ranked in them.
    elections: u64,
}

impl Ownership {
    pub(crate) fn new(rng: ChaCha8Rng) -> Self {
        Self {
            claims: Claims::default(),
            names: NameCheck::default(),
            dirty: BTreeSet::new(),
            all_dirty: false,
            new_records: BTreeSet::new(),
            busy: BTreeSet::new(),
            awaited: BTreeSet::new(),
            available: BTreeSet::new(),
            impairments: Arc::default(),
            giving_way: GivingWay::default(),
            all_members_dirty: false,
            is_suspended: false,
            electorate: None,
            available_until: None,
            confirmed: Vec::new(),
            confirmed_since: None,
            lapsed: BTreeSet::new(),
            lapse_check_at: Instant::ZERO,
            hooks_until: Instant::ZERO,
            assignments: AssignmentWrites::default(),
            fail_backs: FailBacks::default(),
            cover: Coverage::default(),
            recovery: QuorumRecovery::default(),
            expressions: Expressions::default(),
            rng,
            last_chunk: Instant::ZERO,
            chunk_ended: None,
            elections: 0,
        }
    }

    /// Returns whether nodes wait for a review that is due.
    pub(crate) fn is_behind(&self) -> bool {
        let is_waiting = self.all_dirty || !self.dirty.is_empty() || !self.new_records.is_empty();
        self.all_members_dirty || (is_waiting && !self.is_suspended)
    }

    /// Returns when to check for lapsed claims again. The check runs with the first event after that.
    pub(crate) fn next_lapse_check(&self) -> Instant {
        self.lapse_check_at
    }

    /// Returns the candidate sets of the nodes elected so far; `None` if all elections are due to be repeated.
    pub(crate) fn cover(&self) -> Option<&Coverage> {
        (!self.all_dirty).then_some(&self.cover)
    }

    /// Returns the distinct candidate sets of all nodes. While elections are repeated, it returns the previous ones.
    pub(crate) fn choices(&self) -> Vec<&Allowed> {
        self.cover.choices()
    }

    pub(crate) fn elections(&self) -> u64 {
        self.elections
    }

    /// Returns whether this member has begun to manage a node. Its lease may have expired, which [`Self::acts`] shows.
    pub(crate) fn is_acting(&self, node: &NodeName) -> bool {
        matches!(self.claims.get(node), Some(ClaimState::Acting { .. }))
    }

    /// Returns whether this member is claiming a node, or its claim is confirmed but the record is not durable yet.
    /// Others already see this member as the manager.
    pub(crate) fn is_about_to_act(&self, node: &NodeName) -> bool {
        matches!(self.claims.get(node), Some(ClaimState::Claiming { .. } | ClaimState::Recording { .. }))
    }

    /// Returns whether the name of a node is still being checked (R19), so that nothing may begin on it.
    pub(crate) fn awaits_name_check(&self, node: &NodeName) -> bool {
        self.names.holds_back(node)
    }

    /// Returns whether nothing may begin on a node yet, because its name is being checked or it needs a higher token.
    pub(crate) fn awaits_token(&self, cx: &Context, data: &Data, node: &NodeName) -> bool {
        self.awaits_name_check(node) || self.token(node).is_some_and(|token| is_overtaken(cx, data, node, token))
    }

    pub(crate) fn acting(&self) -> impl Iterator<Item = &NodeName> {
        self.claims.by_node.iter().filter(|(_, state)| matches!(state, ClaimState::Acting { .. })).map(|(node, _)| node)
    }

    /// Returns the number of nodes that this member acts for, without counting them.
    pub(crate) fn acting_count(&self) -> usize {
        self.claims.acting
    }

    /// Returns the fencing token of a node that this member manages.
    pub(crate) fn token(&self, node: &NodeName) -> Option<FencingToken> {
        match self.claims.get(node) {
            Some(ClaimState::Acting { token }) => Some(token),
            _ => None,
        }
    }

    /// Handles a claim that a majority has confirmed. The confirmation of an earlier, withdrawn claim is ignored.
    pub(crate) fn on_confirmed(&mut self, node: NodeName, term: u64) {
        if matches!(self.claims.get(&node), Some(ClaimState::Claiming { term: claimed, .. }) if claimed == term) {
            self.claims.insert(node.clone(), ClaimState::Recording { term });
            self.confirmed.push((node, term));
        }
    }

    /// Handles records that did not reach a majority in time. The claims hold, so the records are written again.
    pub(crate) fn on_not_recorded(&mut self, nodes: &[(NodeName, FencingToken)]) {
        for (node, token) in nodes {
            if self.claims.get(node) == Some(ClaimState::Recording { term: token.term }) {
                self.confirmed.push((node.clone(), token.term));
            }
        }
    }

    /// Sets the nodes on which an action runs. They keep their manager until it ends, whoever is elected meanwhile.
    pub(crate) fn keep_busy(&mut self, busy: BTreeSet<NodeName>) {
        let before = std::mem::replace(&mut self.busy, busy);
        self.dirty.extend(before.difference(&self.busy).cloned());
    }

    /// Updates this member's claims to match the election.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context,
        peers: &Peers,
        leases: &mut Leases,
        data: &mut Data,
        workload: &mut impl Workload,
    ) {
        // Find out which elections are outdated. This is never postponed, so that no change is missed.
        self.note_changes(cx, data);
        self.update_available(cx, peers, leases);
        self.update_impairments(cx, peers);

        // The rest waits while quorum is flapping, and for a moment while other events are queued.
        self.recovery.on_return(cx.roster.timing.lease(), cx.now.boot);
        self.is_suspended = self.recovery.rests_until(cx.now.boot).is_some();
        if self.is_suspended || !self.begin_chunk(cx) {
            return;
        }

        // Repeat one chunk of the elections. The nodes that a command waits for go first.
        self.queue_reviews(cx, data);
        self.advance_awaited(cx, peers, leases, data, workload);
        let dirty = take_chunk(&mut self.dirty);
        self.review_all(cx, leases, data, workload, dirty);
        if self.dirty.is_empty() && self.recovery.next_due().is_none() {
            self.cover.on_whole();
        }

        // Let go of nodes: claims that have lapsed, and nodes that belong with another member.
        self.give_up_lapsed(cx, leases, workload);
        self.write_assignments(cx, leases, data);
        self.fail_back(cx, data);
        self.request_releases(cx, leases);

        // Take nodes: ask the voters for the claims that are due, and record those that they have confirmed.
        self.advance_claims(cx, peers, leases, data);
        self.record_confirmed(cx, leases, data);
    }

    /// Marks the nodes that the other components have reported as changed.
    fn note_changes(&mut self, cx: &mut Context, data: &Data) {
        add_all(&mut self.dirty, std::mem::take(&mut cx.changed.nodes));
        let released = std::mem::take(&mut cx.changed.released).into_iter();
        self.dirty.extend(released.filter_map(|id| leased_node(data.documents.values(), &id).cloned()));
        add_all(&mut self.new_records, std::mem::take(&mut cx.changed.records));

        self.note_group_changes(cx, data);
        cx.changed.has_settings = false;

        // The roster or a drain can affect any election.
        if std::mem::take(&mut cx.changed.all) {
            self.electorate = None;
            self.all_dirty = true;
            self.cover.begin_anew();
            self.all_members_dirty = true;
            self.fail_backs.mark_changed(cx.now.boot);
        }
    }

    /// Marks the nodes of the groups that have changed.
    fn note_group_changes(&mut self, cx: &mut Context, data: &Data) {
        let groups = std::mem::take(&mut cx.changed.groups);
        if groups.is_empty() || cx.changed.all {
            return;
        }

        let heirs = data.documents.values().heirs(&groups);
        if heirs.len() > CHUNK_NODES.max(data.documents.nodes().count() / 2) {
            // Marking that many nodes one by one would hold up the event loop.
            cx.changed.all = true;
        } else if !heirs.is_empty() {
            self.cover.forget(&heirs);
            self.fail_backs.mark_changed(cx.now.boot);
            add_all(&mut self.dirty, heirs.into_iter().cloned().collect());
        }
    }

    /// Adds further nodes to `dirty`: all that are due, and those whose new record contradicts their last election.
    fn queue_reviews(&mut self, cx: &Context, data: &Data) {
        // After a loss of quorum, this member reviews its own former nodes first.
        let is_recovery_due = self.recovery.next_due().is_some_and(|due| due <= cx.now.boot);
        if std::mem::take(&mut self.all_dirty) || is_recovery_due {
            match self.recovery.take_due(cx.now.boot) {
                Due::All => {
                    // Deleted nodes may still be held.
                    let held = self.claims.by_node.keys();
                    self.dirty = data.documents.nodes().chain(held).cloned().collect();
                    self.new_records.clear();
                }
                Due::Own(nodes) => self.dirty.extend(nodes),
                Due::Nothing => {}
            }
        }

        for node in take_chunk(&mut self.new_records) {
            if !self.is_expected(cx, data, &node) {
                self.dirty.insert(node);
            }
        }
    }

    /// Returns whether to review a chunk of nodes now. Queued events have priority for a limited time.
    fn begin_chunk(&mut self, cx: &Context) -> bool {
        let now = cx.now.boot;
        let ended = if now > self.last_chunk { *self.chunk_ended.get_or_insert(now) } else { now };
        let may_begin = !cx.others_wait || now >= ended + BETWEEN_CHUNKS;
        if may_begin {
            self.last_chunk = now;
            self.chunk_ended = None;
        }
        may_begin
    }

    /// Returns whether a node's manager record agrees with its last election. After a failover this holds for thousands
    /// of nodes, which then need no further election.
    fn is_expected(&self, cx: &Context, data: &Data, node: &NodeName) -> bool {
        let Some(record) = record_of(data.documents.values(), node) else { return false };
        let is_above = self.token(node).is_some_and(|token| overtakes(cx, &record, token));
        // Such a record changes the next election.
        let is_conditional = record.despite.is_some() || record.to.is_some();
        !is_above && !is_conditional && self.fail_backs.expects(node, &record.value)
    }

    /// Repeats the election for some nodes, and updates everything that depends on its result.
    fn review_all(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &Data,
        workload: &mut impl Workload,
        nodes: BTreeSet<NodeName>,
    ) {
        if nodes.is_empty() {
            return;
        }

        // The caches are taken out meanwhile, because a review changes the rest of this component.
        let electorate = self.electorate.take().unwrap_or_else(|| self.electorate(cx, data));
        let mut expressions = std::mem::take(&mut self.expressions);
        for node in nodes {
            let exists = data.documents.node_exists(&node);
            let election = exists.then(|| self.outcome(cx, leases, data, &node, &electorate, &mut expressions));
            self.elections += 1 + election.as_ref().map_or(0, |election| election.ranked.len() as u64);

            self.review(cx, leases, data, workload, &node, election.as_ref());

            // The health checks need to know which members could take the node over.
            let mut cover = std::mem::take(&mut self.cover);
            let ranked = || self.verdict(cx, leases, data, &node, &electorate, &mut expressions);
            let values = data.documents.values();
            let allowed = election.map(|election| cover.read(&election, ranked, (&electorate, values, &node)));
            cover.set(&node, allowed);
            self.cover = cover;
        }

        self.expressions = expressions;
        self.electorate = Some(electorate);
    }

    /// Begins or ends this member's claim on a node according to its election, which is `None` if the node is gone.
    fn review(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &Data,
        workload: &mut impl Workload,
        node: &NodeName,
        election: Option<&ElectionResult>,
    ) {
        // R12: an election counts only while this member is seated in the quorum that owns the node.
        let desired = election.and_then(|election| election.desired.as_ref());
        let id = lease_id(data.documents.values(), node);
        let is_seated = leases.standing_for(cx, id) == Standing::Seated;
        if is_seated {
            self.review_holder(cx, leases, id, desired);
        }
        let may_hold = is_seated && !self.giving_way.requested.contains(id);
        let elected_here = desired.filter(|desired| may_hold && Some(*desired) == cx.name.as_ref());

        match (elected_here, self.claims.get(node)) {
            // R10: the k-th ranked member waits k x T/8 before it claims. Members whose views differ then rarely
            // compete for the votes.
            (Some(me), None) => {
                let position = election.and_then(|election| election.position(me)).unwrap_or(0);
                let position = BACK_OFF.prefers(position, || 0);
                let wait = cx.roster.timing.lease() / 8 * u32::try_from(position).unwrap_or(u32::MAX);
                let since = cx.now.boot;
                self.claims.begin(node.clone(), id.clone(), ClaimState::Waiting { since, at: since + wait });
            }
            // This member remains the manager, but needs a higher token than that of the competing record.
            (Some(_), Some(ClaimState::Acting { token }))
                if !self.busy.contains(node) && is_overtaken(cx, data, node, token) =>
            {
                self.claim_above(cx, leases, data, workload, node, token);
            }
            // A running action finishes before its node is handed over.
            (None, Some(_)) if election.is_some() && self.busy.contains(node) => {}
            // Break before make: the node stays until its services have stopped.
            (None, Some(ClaimState::Acting { .. })) if workload.leave(cx, node) => {}
            (None, Some(_)) => self.give_up(cx, leases, workload, node),
            // The claim, or its absence, already matches the election.
            (Some(_), Some(_)) | (None, None) => {}
        }

        // Whatever caused the review may also have changed the node's services, its assignment or its home.
        workload.review(cx, data, node, self.token(node));
        self.review_assignment(cx, data, node);
        self.fail_backs.on_review(node, election, elected_here.is_some(), cx.now.boot);
    }

    /// Returns when [`Self::update`] or the workload next has something to do.
    pub(crate) fn next_due(&self, cx: &Context, workload: &impl Workload) -> Option<Instant> {
        if let Some(until) = self.recovery.rests_until(cx.now.boot) {
            return self.available_until.into_iter().chain([until]).min();
        }
        let changed = [&self.dirty, &self.new_records, &cx.changed.nodes, &cx.changed.records];
        let has_others = !cx.changed.released.is_empty() || !cx.changed.groups.is_empty();
        if self.all_dirty || has_others || changed.iter().any(|nodes| !nodes.is_empty()) {
            // The next chunk.
            return Some(cx.now.boot);
        }
        let claims = [self.claims.next_due(claims_at_once(cx)), self.records_due(cx), self.giving_way.next_due()];
        let workload = workload.next_due(cx.now.boot);
        let due = [self.available_until, self.fail_backs.next_due(), self.recovery.next_due(), workload];
        claims.into_iter().chain(due).flatten().chain(self.assignments.next_due(cx.now.boot)).min()
    }
}

/// Adds nodes to a set, in time that grows with the smaller of the two. `BTreeSet::append` rebuilds both.
fn add_all(nodes: &mut BTreeSet<NodeName>, mut more: BTreeSet<NodeName>) {
    if more.len() > nodes.len() {
        std::mem::swap(nodes, &mut more);
    }
    nodes.extend(more);
}

/// Removes and returns the nodes of one chunk. Usually only a few have changed, so that is all of them.
fn take_chunk(nodes: &mut BTreeSet<NodeName>) -> BTreeSet<NodeName> {
    let later = nodes.iter().nth(CHUNK_NODES).cloned().map(|later| nodes.split_off(&later));
    std::mem::replace(nodes, later.unwrap_or_default())
}

/// Returns whether another record has replaced that of this member's claim on a node.
///
/// A member may return with the record of a claim that no majority has received, or the node may have been removed and
/// defined again. As long as that record counts, members without a vote name the wrong manager.
fn is_overtaken(cx: &Context, data: &Data, node: &NodeName, token: FencingToken) -> bool {
    record_of(data.documents.values(), node).is_some_and(|record| overtakes(cx, &record, token))
}

/// Returns whether a record has a higher token than this member's, or the same one and another manager. A name that is
/// not on the roster may be this member's former one.
fn overtakes(cx: &Context, record: &ManagerRecord, token: FencingToken) -> bool {
    let names_other = || match cx.roster.by_name(&record.value) {
        Some(member) => member.id != cx.me,
        None => record.value == ManagerRecord::of_nobody(token).value,
    };
    record.token > token || (record.token == token && names_other())
}
