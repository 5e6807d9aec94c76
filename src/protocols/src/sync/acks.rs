//! Tracks on which members each change is durable, from their acknowledgements and from matching digests.
//!
//! Each actor's changes to a document are saved in order, so one sequence number covers all earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{ChangeId, Documents, Generation, SHARDS, ShardId, Vector};
use collective_types::identity::{MemberId, SessionId};

use super::{SyncError, split_digests};

/// The changes that are known to be durable on other members.
///
/// A member's reports stay valid when its link breaks, but only for as long as its process runs: after a restart it may
/// have an older disk.
#[derive(Clone, Debug, Default)]
pub struct Acks(BTreeMap<MemberId, Reported>);

/// The reports of one member.
#[derive(Clone, Debug)]
struct Reported {
    /// The session that sent them, once it is known.
    session: Option<SessionId>,
    /// The durable changes of each document.
    durable: BTreeMap<(ShardId, Generation), Vector>,
    /// The last digest of each document that was equal on both sides. All changes that it covers were recorded.
    equal: Box<[Option<[u8; 8]>; SHARDS]>,
}

impl Default for Reported {
    fn default() -> Self {
        Self { session: None, durable: BTreeMap::new(), equal: Box::new([None; SHARDS]) }
    }
}

impl Acks {
    /// Notes a member's present session. Returns whether reports of an earlier session were dropped.
    pub fn on_session(&mut self, member: MemberId, session: SessionId) -> bool {
        let reported = self.0.entry(member).or_default();
        let is_another = reported.session.is_some_and(|before| before != session);
        if is_another {
            *reported = Reported::default();
        }
        reported.session = Some(session);
        is_another
    }

    /// Records the changes that a member reported as durable.
    pub fn on_durable(&mut self, member: MemberId, entries: &[ChangeId]) {
        let reported = self.0.entry(member).or_default();
        for id in entries {
            let seq = reported.durable.entry((id.shard, id.generation)).or_default().entry(id.actor).or_default();
            *seq = id.seq.max(*seq);
        }
    }

    /// Records that a member has all changes that are durable here, for every document with an equal digest.
    ///
    /// `root` and `digests` are the values that the member sent.
    ///
    /// # Errors
    /// [`SyncError::Digests`] unless there is one digest per document or none at all.
    pub fn on_digests(
        &mut self,
        member: MemberId,
        root: [u8; 8],
        digests: &[u8],
        documents: &Documents,
    ) -> Result<(), SyncError> {
        let theirs = split_digests(digests)?;
        // Without digests the roots were equal when the request was sent, which may have changed since.
        let is_same = theirs.is_none() && root == documents.root();
        let Reported { durable, equal, .. } = self.0.entry(member).or_default();
        for (shard, noted) in ShardId::all().zip(equal.iter_mut()) {
            let theirs = theirs.and_then(|theirs| theirs.get(usize::from(shard.number())).copied());
            let mine = documents.digest(shard);
            if (is_same || theirs == Some(mine)) && *noted != Some(mine) {
                *noted = Some(mine);
                let held = durable.entry((shard, Generation::default())).or_default();
                take_higher(held, documents.vector(shard));
            }
        }
        Ok(())
    }

    /// Returns whether a change is durable on another member, according to its reports.
    pub fn is_durable_on(&self, member: MemberId, id: &ChangeId) -> bool {
        let held = self.0.get(&member).and_then(|reported| reported.durable.get(&(id.shard, id.generation)));
        held.and_then(|held| held.get(&id.actor)).is_some_and(|seq| *seq >= id.seq)
    }

    /// Drops what all members reported about these documents.
    pub fn forget(&mut self, shards: &BTreeSet<ShardId>) {
        for Reported { durable, equal, .. } in self.0.values_mut() {
            durable.retain(|(shard, _), _| !shards.contains(shard));
            ShardId::all()
                .zip(equal.iter_mut())
                .filter(|(shard, _)| shards.contains(shard))
                .for_each(|(_, it)| *it = None);
        }
    }

    /// Drops the reports of all other members, such as those removed from the roster.
    pub fn keep_only(&mut self, is_member: impl Fn(&MemberId) -> bool) {
        self.0.retain(|member, _| is_member(member));
    }
}

/// Raises the count of each actor to the reported one. Both usually have the same actors, so one pass is enough.
fn take_higher(held: &mut Vector, reported: &Vector) {
    let mut new = Vec::new();
    let mut known = held.iter_mut().peekable();
    for (actor, seq) in reported {
        while known.next_if(|(before, _)| *before < actor).is_some() {}
        match known.next_if(|(same, _)| *same == actor) {
            Some((_, count)) => *count = (*count).max(*seq),
            None => new.push((*actor, *seq)),
        }
    }
    held.extend(new);
}

#[cfg(test)]
mod tests {
    use collective_types::identity::Actor;

    use super::*;

    #[test]
    fn merging_vectors_keeps_the_higher_count_of_each_actor() {
        let vector = |counts: &[(u8, u64)]| counts.iter().map(|(actor, seq)| (Actor([*actor; 16]), *seq)).collect();
        let mut held: Vector = vector(&[(2, 5), (3, 5), (4, 5), (6, 5)]);
        take_higher(&mut held, &vector(&[(1, 1), (2, 4), (4, 6), (5, 1), (7, 1)]));
        assert_eq!(held, vector(&[(1, 1), (2, 5), (3, 5), (4, 6), (5, 1), (6, 5), (7, 1)]));
        take_higher(&mut held, &vector(&[(6, 1)]));
        assert_eq!(held[&Actor([6; 16])], 5);
    }
}
