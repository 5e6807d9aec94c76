//! Detects concurrent writes, so that a later write always supersedes an earlier acknowledged one (R14).
//!
//! A member that was briefly partitioned may write without knowing what was acknowledged elsewhere. An older value
//! could then hide its value permanently. But any two majorities share a voter, so one of the voters that acknowledge
//! the write has the other value and reports it:
//!
//! ```text
//!   voter    finds that a change is concurrent with others on its disk, and lists its latest changes in its report
//!   author   counts that voter once it has those changes, too
//!            replans the request, rewrites what differs from it, and waits for a majority again
//! ```
//! So every write that was acknowledged before a request arrived is known when that request is replanned. Writes that
//! overlap in real time may take effect in either order.
//!
//! A value that already matches the request is not written, so no voter would report anything. In that case the author
//! first syncs with a majority of the voters. So does a command that depends on stored data
//! (`core/commands/read_barrier.rs`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use collective_db::{ChangeId, Entity, PRESENT, REQUESTER, ShardId, Touched};
use collective_types::identity::MemberId;
use collective_types::quorum::majority;
use collective_types::safeguards::NEWS_COUNTS;

use crate::context::Context;
use crate::data::Data;

/// Changes of other members since writes of this one were planned.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// The changes of each document that members named and that are not durable here yet.
    named: BTreeMap<ShardId, BTreeMap<MemberId, Vec<ChangeId>>>,
    /// The number of changes that have arrived, and for each document the number of the last one.
    count: u64,
    last: BTreeMap<ShardId, u64>,
}

impl Arrivals {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns whether anything arrived in one of these documents after that many changes.
    pub(super) fn are_in(&self, shards: &BTreeSet<ShardId>, after: u64) -> bool {
        shards.iter().any(|shard| self.last.get(shard).is_some_and(|last| *last > after))
    }
}

impl Data {
    /// Returns whether a change that became durable here and others concern the same, and one of their authors did not know:
    /// they wrote one value, or one removed a node of which the other wrote an attribute.
    pub(super) fn is_beside_others(&self, touched: &[Touched]) -> bool {
        let is_left = |entity: &Entity| {
            let is_gone = *entity != Entity::Settings && self.documents.get(entity, PRESENT).is_none();
            is_gone && self.documents.stored_attributes(entity).any(|(name, _)| !name.starts_with('!'))
        };
        let is_concurrent = |Touched { entity, attribute, is_concurrent, .. }: &Touched| match attribute.as_str() {
            REQUESTER => false,
            // Fencing tokens decide between managers, and members write the other internal values of nodes by themselves.
            name if name.starts_with('!') && name != PRESENT && *entity != Entity::Settings => false,
            _ => *is_concurrent || is_left(entity),
        };
        NEWS_COUNTS.prefers(touched.iter().any(is_concurrent), || false)
    }

    /// Notes that a change of another member became visible.
    pub(super) fn note_arrival(&mut self, shard: ShardId, touched: &[Touched]) {
        if self.writes.are_waiting() && touched.iter().any(|touched| !touched.attribute.starts_with('!')) {
            self.arrivals.count += 1;
            self.arrivals.last.insert(shard, self.arrivals.count);
        }
    }

    /// Notes what a member has besides the changes that it confirms, and fetches that unless it is on its way to the disk.
    pub(super) fn on_named(&mut self, cx: &mut Context, from: MemberId, entries: &[ChangeId]) {
        let others = entries.iter().filter(|id| id.actor != self.actor && self.writes.are_requested_in(id.shard));
        let mut others: Vec<_> = others.copied().collect();
        if !others.is_empty() && !NEWS_COUNTS.prefers(true, || false) {
            others.clear();
        }
        for id in &others {
            // It may be here already, and no trace of it: what this member cleared leaves no value beside the other one.
            self.writes.note_others(id.shard);
            if !self.documents.is_durable(id) {
                self.arrivals.named.entry(id.shard).or_default().entry(from).or_default().push(*id);
            }
        }
        self.fetch_missing(cx, from, &others);
    }

    /// Forgets what members named of a document and what is durable here now.
    pub(super) fn forget_durable(&mut self, shard: ShardId) {
        if let Entry::Occupied(mut named) = self.arrivals.named.entry(shard) {
            named.get_mut().retain(|_, named| {
                named.retain(|id| !self.documents.is_durable(id));
                !named.is_empty()
            });
            if named.get().is_empty() {
                named.remove();
            }
        }
    }

    /// Forgets what members named if no request needs it any more.
    pub(super) fn forget_named(&mut self) {
        let Self { arrivals, writes, .. } = self;
        arrivals.named.retain(|shard, _| writes.are_requested_in(*shard));
    }

    /// Returns whether a member named changes of a document that are not durable here yet.
    pub(super) fn lacks_named(&self, member: MemberId, shard: ShardId) -> bool {
        self.arrivals.named.get(&shard).is_some_and(|named| named.contains_key(&member))
    }

    /// Returns whether everything that a majority of the voters had is here, according to comparisons after that one.
    pub(crate) fn has_caught_up(&self, cx: &Context, after: u64) -> bool {
        let has_all = |voter: &&MemberId| **voter == cx.me || self.is_compared_since(**voter, after);
        let voters = cx.roster.voters();
        let known = voters.iter().filter(|voter| self.vouches(cx, **voter)).filter(has_all);
        NEWS_COUNTS.requires(known.count() >= majority(voters.len()))
    }

    /// Compares with the voters with which no comparison began after that one. Those under way end first: others wait for
    /// them.
    pub(crate) fn catch_up(&mut self, cx: &mut Context, after: u64) {
        let is_due = |id: &MemberId| self.is_compared(*id) && !self.is_compared_since(*id, after);
        let due: Vec<_> = cx.roster.voters().iter().copied().filter(is_due).collect();
        due.into_iter().for_each(|id| self.compare_silently(cx, id));
    }

    fn is_compared_since(&self, with: MemberId, after: u64) -> bool {
        self.comparisons.with.get(&with).is_some_and(|comparison| comparison.last_done > after)
    }
}
