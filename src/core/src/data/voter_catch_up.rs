//! Replicates acknowledged writes to the next voter set before a vote changes (R13).
//!
//! An acknowledged write is on a majority of the voters of its epoch (I3). That majority shares a voter with any
//! majority of the next voters, since only one vote may differ (R2). Two epochs later this need not hold. Before a vote
//! changes, the proposer therefore reads what a majority of the current voters holds, and waits until a majority of the
//! next voters holds it too:
//!
//! - It reads after the wait of R2, when no write can still be acknowledged under the previous voter set. Every write
//!   acknowledged under that set is on a voter of every majority of the current voters, so the proposer now has it.
//! - Writes acknowledged from then on are on a majority of the current voters. The proposer of the next epoch reads
//!   them.
//!
//! The joint phase of a site ends in the same way (R20): the proposer reads from both quorums, and waits for both.
//!
//! Raft requires less, an entry of the leader's own term, because its new voters copy the whole log from one leader.
//! Here any member writes. The simulator's model `writes` explores every possible sequence.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{ChangeId, Documents, ShardId};
use collective_protocols::epoch::Tenure;
use collective_protocols::message::Message;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::MemberId;
use collective_types::roster::Change;
use collective_types::safeguards::{SITE_DATA_MOVES_FIRST, WRITES_MOVE_FIRST};
use collective_types::time::{Instant, WallTime};

use crate::context::{Context, Scope};
use crate::data::Data;

/// The proposer's progress in moving the data ahead of a vote.
#[derive(Debug, Default)]
pub(crate) struct VoterCatchUp {
    /// The start of the [`Tenure`] in which the catch-up began. It identifies the set of voters.
    tenure_start: Option<Instant>,
    scope: Scope,
    stage: Stage,
    /// Whether a change was waiting for this when the queue was last checked.
    is_awaited: bool,
    /// When to continue in that case, if no event comes before.
    poll_at: Instant,
}

impl VoterCatchUp {
    /// Records that everything a member held when a comparison began is durable here.
    pub(crate) fn on_resynced(&mut self, member: MemberId, round: u64, now: Instant) {
        if let Stage::Reading { above, done } = &mut self.stage
            && round > *above
        {
            done.insert(member);
            self.poll_at = now;
        }
    }

    /// Returns when to check a waiting change again; none if no change waits.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.is_awaited.then_some(self.poll_at)
    }

    /// Clears the flag that a roster change is waiting, until the queue is next checked.
    pub(crate) fn rest(&mut self) {
        self.is_awaited = false;
    }
}

#[derive(Debug, Default)]
enum Stage {
    /// No change of voters has needed a catch-up yet.
    #[default]
    Idle,
    /// The proposer compares documents with the present voters. Only comparisons with a round above `above` count;
    /// `done` has the members whose comparison is complete.
    Reading { above: u64, done: BTreeSet<MemberId> },
    /// The proposer waits until a majority of the next voters holds `held`: the last change of each author in each
    /// document that a majority of the present voters held.
    Spreading { held: Vec<ChangeId> },
}

impl Data {
    /// R13: returns whether the data allows a change to be proposed, and otherwise continues the handover.
    ///
    /// Call it when R2 allows the change.
    pub(crate) fn is_handed_over(&mut self, cx: &mut Context, tenure: Tenure, change: &Change) -> bool {
        // The proposal itself refuses changes that cannot be made at all.
        let Ok(next) = cx.roster.next(change, WallTime::default()) else { return true };
        let scope = match change {
            Change::CompleteSite { name } if SITE_DATA_MOVES_FIRST.forbids(true) => Scope::with_site(name),
            _ if next.same_voters(&cx.roster) => return true,
            _ => Scope::default(),
        };

        // First read from the present voters. Progress under other voters or for another site proves nothing.
        let is_begun = self.handover.tenure_start == tenure.since() && self.handover.scope == scope;
        if !is_begun || matches!(self.handover.stage, Stage::Idle) {
            self.begin_handover(cx, tenure, scope.clone());
        }
        self.finish_reading(cx);
        self.handover.is_awaited = true;
        let Stage::Spreading { held } = &self.handover.stage else { return false };

        // Then wait until the next voters have it all. A site that ends is not in the next roster.
        let targets = if scope.sites.is_empty() { &next } else { &cx.roster };
        let lacking = |id| (id, self.not_known_to_hold(cx, id, held));
        let mut behind: BTreeMap<_, _> = scope.members(targets).into_iter().map(lacking).collect();
        behind.retain(|_, missing| !missing.is_empty());
        let has_all = |id| !behind.contains_key(&id);
        if WRITES_MOVE_FIRST.requires(targets.is_majority(has_all)) && scope.has_sites(targets, has_all) {
            self.handover.rest();
            return true;
        }

        // The question makes a member fetch what it lacks, and report what it has.
        if cx.now.boot >= self.handover.poll_at {
            self.handover.poll_at = cx.now.boot + cx.roster.timing.renewal();
            for (id, missing) in behind {
                SyncMessage::ask(missing).for_each(|message| cx.send(id, Message::Sync(message)));
            }
        }
        false
    }

    /// Returns the changes that a member has not reported as durable.
    pub(crate) fn not_known_to_hold(&self, cx: &Context, member: MemberId, changes: &[ChangeId]) -> Vec<ChangeId> {
        let is_missing = |id: &&ChangeId| member != cx.me && !self.acks.is_durable_on(member, id);
        changes.iter().filter(is_missing).copied().collect()
    }

    fn begin_handover(&mut self, cx: &mut Context, tenure: Tenure, scope: Scope) {
        // A member that connects later is compared when its link comes up.
        let linked: Vec<_> = scope.members(&cx.roster).into_iter().filter(|id| cx.links.contains_key(id)).collect();
        self.handover = VoterCatchUp {
            tenure_start: tenure.since(),
            scope,
            stage: Stage::Reading { above: self.comparisons.round, done: BTreeSet::new() },
            is_awaited: false,
            poll_at: cx.now.boot + cx.roster.timing.renewal(),
        };
        linked.into_iter().for_each(|id| self.compare_with(cx, id));
    }

    /// Moves on from reading once the documents of a majority of the present voters were received.
    fn finish_reading(&mut self, cx: &Context) {
        let Stage::Reading { done, .. } = &self.handover.stage else { return };
        if cx.suffice(&self.handover.scope, |id| (id == cx.me || done.contains(&id)) && self.vouches(cx, id)) {
            self.handover.stage = Stage::Spreading { held: held(&self.documents) };
            self.handover.poll_at = cx.now.boot;
        } else if cx.now.boot >= self.handover.poll_at {
            self.handover.poll_at = cx.now.boot + cx.roster.timing.renewal();
        }
    }
}

/// Returns the last durable change of each author in each document.
pub(super) fn held(documents: &Documents) -> Vec<ChangeId> {
    let of_shard =
        |shard: ShardId| documents.vector(shard).iter().map(move |(actor, seq)| ChangeId::new(shard, *actor, *seq));
    ShardId::all().flat_map(of_shard).collect()
}

#[cfg(test)]
mod tests {
    use collective_db::{Entity, Put};
    use collective_types::identity::Actor;
    use collective_types::name::NodeName;

    use super::*;

    #[test]
    fn the_catch_up_covers_every_document() {
        let mut documents = Documents::new();
        let node = Entity::Node(NodeName::new("n1").expect("a name"));
        let put = Put { entity: node.clone(), attribute: "custom.a".into(), value: Some("1".to_owned()) };
        let puts = [put, Put::setting("custom.b", Some("1".to_owned()))];
        let written = documents.write(&puts, Actor([1; 16]), WallTime(0)).expect("valid").changes;
        written.iter().for_each(|change| drop(documents.durable(&change.id)));
        let shards: Vec<_> = held(&documents).iter().map(|id| id.shard).collect();
        assert_eq!(shards, [node.shard(), ShardId::SETTINGS]);
    }
}
