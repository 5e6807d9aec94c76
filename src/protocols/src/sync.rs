//! The anti-entropy protocol: finds the changes that a member lacks by comparing digests, then version vectors.
//!
//! The member that lacks changes pulls them. The peer answers each pull from its documents and keeps no state. The next
//! pull is sent only after the last frame was applied, so a slow member is never flooded. All state belongs to one
//! connection: after a reconnect everything is compared again.
//!
//! ```text
//! A -> B  Compare { round, root }
//! B -> A  Digests { round, root, digests }      no digests when both roots are equal
//! A -> B  Durable { entries }                   what A holds of each document that differs
//! A -> B  Pull { round, shard, vector }         at most four documents at a time
//! B -> A  Changes { round, shard, more: true }
//! A -> B  Pull { round, shard, vector }         after those changes were applied
//! B -> A  Changes { round, shard, more: false }
//! ```
//! Members compact old changes. A member that lacks a compacted change receives a snapshot of the document and merges
//! it:
//!
//! ```text
//! A -> B  Pull { round, shard, vector }
//! B -> A  Snapshot { round, shard, part, more: true }
//! B -> A  Snapshot { round, shard, part, more: false }
//! ```
//! A member can also query which changes are durable at a peer (R13):
//!
//! ```text
//! A -> B  Ask { entries }
//! B -> A  Durable { entries }                   what B holds of them
//! ```
//! The read barrier asks for the last changes of the documents that have changed since the previous answer (R14):
//!
//! ```text
//! A -> B  Barrier { round, since }
//! B -> A  Tips { round, mark, tips }
//! ```
//! New changes are pushed in frames of round 0 while their author saves them. If there is a gap, the receiver pulls.
//! The reply to a pull includes changes that are being saved; version vectors and digests cover durable changes only.
//!
//! # Invariants
//!
//! - A change is reported as durable only after it has been saved.
//! - A comparison is done only when everything that the peer had at its start is durable here (R12).
//! - A document with a rejected change remains incomplete, so the comparison does not finish without it.

mod acks;
mod divergence;
mod frame;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use collective_db::{
    ChangeId, Documents, Generation, Lacking, NewChange, NewSnapshot, Received, Rejected, SHARDS, ShardId,
};
use collective_types::identity::Actor;

pub use acks::Acks;
pub use divergence::Watch;
pub use frame::{Changes, Encoding, FRAME_BYTES_MAX, SyncError, SyncMessage, Tips, push};

/// Maximum number of documents that are pulled at the same time.
const IN_FLIGHT_MAX: usize = 4;
/// Maximum size in bytes of a packed document.
const SNAPSHOT_BYTES_MAX: usize = 64 << 20;
/// The digests of a member that has lost data. No document has them, so all that the member still has is pulled.
const WITHHELD_DIGESTS: [u8; 8 * SHARDS] = [0; 8 * SHARDS];

/// The result of processing a frame of changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Changes that must be saved, in order.
    pub save: Vec<NewChange>,
    /// A merged document that must be saved, and the last changes that came with it.
    pub merged: Option<(NewSnapshot, Vec<ChangeId>)>,
    /// Messages for this link.
    pub send: Vec<SyncMessage>,
    /// Why changes were rejected, if any were. The peer may be faulty then. Gaps in pushed changes are not reported.
    pub rejected: Vec<(ShardId, Rejected)>,
}

/// The state of the pulls on one link.
#[derive(Clone, Debug)]
pub struct Resync {
    round: u64,
    /// Whether the peer's digests have arrived.
    is_compared: bool,
    /// Whether the peer withheld them, because it has lost data.
    is_withheld: bool,
    /// Documents that differed in the comparison and are not complete yet.
    owed: BTreeSet<ShardId>,
    /// Changes of those documents that were received but may not be durable yet.
    unsaved: BTreeMap<(ShardId, Actor), ChangeId>,
    queue: BTreeSet<ShardId>,
    /// Documents being pulled, and whether to pull again because a push revealed a gap meanwhile.
    in_flight: BTreeMap<ShardId, bool>,
    /// The parts of snapshots that are not complete yet.
    parts: BTreeMap<ShardId, Vec<u8>>,
}

impl Resync {
    /// Starts to compare all documents with a peer. Returns the first message to it.
    ///
    /// `round` is any number above 0 that this link has not used.
    pub fn start(round: u64, documents: &Documents) -> (Self, SyncMessage) {
        let resync = Self {
            round,
            is_compared: false,
            is_withheld: false,
            owed: BTreeSet::new(),
            unsaved: BTreeMap::new(),
            queue: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            parts: BTreeMap::new(),
        };
        (resync, SyncMessage::Compare { round, root: documents.root() })
    }

    /// Returns the round number of this comparison.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Processes the peer's digests and pulls the documents that differ. Digests of another round are ignored.
    ///
    /// # Errors
    /// [`SyncError::Digests`] unless there is one digest per document or none at all.
    pub fn on_digests(
        &mut self,
        round: u64,
        digests: &[u8],
        documents: &Documents,
    ) -> Result<Vec<SyncMessage>, SyncError> {
        if round != self.round || self.is_compared {
            return Ok(Vec::new());
        }

        // The comparison is done once every document that differs now has been pulled completely.
        let theirs = split_digests(digests)?;
        self.is_compared = true;
        self.is_withheld = digests == WITHHELD_DIGESTS;
        self.owed = ShardId::all()
            .zip(theirs.into_iter().flatten())
            .filter(|(shard, digest)| documents.digest(*shard) != *digest)
            .map(|(shard, _)| shard)
            .collect();
        self.queue.extend(&self.owed);

        // The peer may be waiting for acknowledgements that were lost with a link, so it learns what is durable here.
        let held = self.owed.iter().flat_map(|shard| {
            let id = |(actor, seq): (&Actor, &u64)| ChangeId::new(*shard, *actor, *seq);
            documents.vector(*shard).iter().map(id)
        });
        let mut send = SyncMessage::durable(held);
        self.pull(documents, &mut send);
        Ok(send)
    }

    /// Checks and applies a frame of changes, pulled or pushed, and sends the next pulls.
    ///
    /// # Errors
    /// [`SyncError`] when the frame is malformed. Then nothing was applied, and the link should be closed.
    pub fn on_changes(
        &mut self,
        frame: &Changes,
        documents: &mut Documents,
        known_actor: &dyn Fn(Actor) -> bool,
    ) -> Result<Step, SyncError> {
        let shard = frame.shard;
        let mut inflated = Vec::new();
        let changes = frame.unpack(&mut inflated)?;
        // The same pull would be repeated endlessly.
        if changes.is_empty() && frame.more {
            return Err(SyncError::NoProgress);
        }

        // Apply the changes in order, up to the first one that is rejected.
        let is_pulled = frame.round == self.round && self.in_flight.contains_key(&shard);
        let mut step = Step::default();
        let is_same_generation = frame.generation == Generation::default();
        let mut refused = (!is_same_generation).then_some(Rejected::Generation(frame.generation));
        for bytes in changes.iter().take_while(|_| is_same_generation) {
            let id = match documents.receive(shard, frame.generation, bytes, known_actor, is_pulled) {
                Ok(Received::New(change)) => {
                    step.save.push(change);
                    step.save.last().map(|change| change.id)
                }
                Ok(Received::Duplicate { id, durable }) => (!durable).then_some(id),
                Err(rejected) => {
                    refused = Some(rejected);
                    break; // The changes after it most likely depend on it.
                }
            };
            // R12: the comparison waits until the change is durable, even if another link delivered it first.
            if let Some(id) = id
                && is_pulled
                && self.owed.contains(&shard)
            {
                self.unsaved.insert((shard, id.actor), id);
            }
        }

        // Decide whether this document needs another pull.
        match (is_pulled, refused) {
            (true, None) => self.frame_done(shard, frame.more),
            // Pulling again would return the same change. The document stays in `owed`.
            (true, Some(rejected)) => {
                self.in_flight.remove(&shard);
                step.rejected.push((shard, rejected));
            }
            // A push may arrive before a change that it depends on, which is not the peer's fault.
            (false, Some(Rejected::Missing)) => self.queue_pull(shard),
            (false, Some(rejected)) => step.rejected.push((shard, rejected)),
            (false, None) => {}
        }
        self.pull(documents, &mut step.send);
        Ok(step)
    }

    /// Collects the parts of a snapshot, merges it once it is complete, and sends the next pulls.
    ///
    /// # Errors
    /// [`SyncError::Endless`] when it is too large.
    pub fn on_snapshot(
        &mut self,
        round: u64,
        shard: ShardId,
        (part, more): (&[u8], bool),
        documents: &mut Documents,
        known_actor: &dyn Fn(Actor) -> bool,
    ) -> Result<Step, SyncError> {
        let mut step = Step::default();
        // A snapshot is only ever the answer to a pull of this comparison.
        if round != self.round || !self.in_flight.contains_key(&shard) {
            return Ok(step);
        }

        // Collect the parts, up to a limit.
        let packed = self.parts.entry(shard).or_default();
        packed.extend_from_slice(part);
        if packed.len() > SNAPSHOT_BYTES_MAX {
            return Err(SyncError::Endless);
        }
        if more {
            return Ok(step);
        }

        // The snapshot is merged, so changes that only this member has are kept.
        let packed = self.parts.remove(&shard).unwrap_or_default();
        match documents.merge(shard, &packed, known_actor) {
            Ok(merged) => {
                self.await_unsaved(shard, documents);
                step.merged = merged;
                self.frame_done(shard, false);
            }
            // Pulling again would return the same snapshot. The document stays in `owed`.
            Err(rejected) => {
                self.in_flight.remove(&shard);
                step.rejected.push((shard, rejected));
            }
        }
        self.pull(documents, &mut step.send);
        Ok(step)
    }

    /// Returns whether everything that the peer had at the comparison is durable here. R12 requires this.
    pub fn is_done(&self, documents: &Documents) -> bool {
        self.is_compared && self.owed.is_empty() && self.unsaved.values().all(|id| documents.is_durable(id))
    }

    /// Returns whether the peer had lost data at the comparison, which then proves nothing about acknowledged writes.
    pub fn is_withheld(&self) -> bool {
        self.is_withheld
    }

    /// Returns the documents that differed and are not complete yet.
    pub fn owed(&self) -> &BTreeSet<ShardId> {
        &self.owed
    }

    /// Pulls a document of which the peer has changes that are missing here.
    pub fn fetch(&mut self, shard: ShardId, documents: &Documents) -> Vec<SyncMessage> {
        let mut send = Vec::new();
        if !self.in_flight.contains_key(&shard) {
            self.queue.insert(shard);
            self.pull(documents, &mut send);
        }
        send
    }

    /// Records that a frame of a pull was applied.
    fn frame_done(&mut self, shard: ShardId, more: bool) {
        debug_assert!(self.in_flight.contains_key(&shard), "only the answer to a pull can complete a document");
        let again = self.in_flight.remove(&shard).unwrap_or(false);
        if !more {
            self.owed.remove(&shard);
        }
        if more || again {
            self.queue.insert(shard);
        }
    }

    /// Queues a pull of a document, or another one if a pull is in progress.
    fn queue_pull(&mut self, shard: ShardId) {
        match self.in_flight.get_mut(&shard) {
            Some(again) => *again = true,
            None => drop(self.queue.insert(shard)),
        }
    }

    /// Makes the comparison wait for the unsaved changes of an incomplete document. They may have arrived on another
    /// link, in which case this peer does not send them again, but they count only once they are durable.
    fn await_unsaved(&mut self, shard: ShardId, documents: &Documents) {
        if self.owed.contains(&shard) {
            let applied = documents.applied(shard).into_iter().map(|(actor, seq)| ChangeId::new(shard, actor, seq));
            self.unsaved.extend(applied.filter(|id| !documents.is_durable(id)).map(|id| ((shard, id.actor), id)));
        }
    }

    /// Starts queued pulls while fewer than [`IN_FLIGHT_MAX`] are in progress.
    fn pull(&mut self, documents: &Documents, send: &mut Vec<SyncMessage>) {
        while self.in_flight.len() < IN_FLIGHT_MAX {
            let Some(shard) = self.queue.pop_first() else { break };
            self.in_flight.insert(shard, false);
            self.parts.remove(&shard);
            self.await_unsaved(shard, documents);
            let vector = documents.applied(shard);
            let generation = Generation::default();
            send.push(SyncMessage::Pull { round: self.round, shard, generation, vector });
        }
    }
}

/// Answers a peer's message from the documents alone.
///
/// # Errors
/// None: a peer that lacks compacted changes gets a snapshot.
pub fn answer(question: &SyncMessage, documents: &Documents) -> Result<Vec<SyncMessage>, ShardId> {
    Ok(match question {
        SyncMessage::Compare { round, root } => {
            let mine = documents.root();
            let digests = if mine == *root { Vec::new() } else { documents.digests().as_flattened().to_vec() };
            vec![SyncMessage::Digests { round: *round, root: mine, digests }]
        }
        SyncMessage::Pull { round, shard, vector, .. } => match documents.missing(*shard, vector, frame::SENT_BYTES) {
            Lacking::Changes(missing) => {
                vec![SyncMessage::Changes(Changes::of_pull(*round, *shard, Generation::default(), missing))]
            }
            Lacking::Snapshot => frame::parts(*round, *shard, &documents.packed(*shard)),
        },
        SyncMessage::Ask { entries } => {
            let held: Vec<_> = entries.iter().filter_map(|id| last_durable_change(id, documents)).collect();
            // A member that counts this as an acknowledgement must also learn of concurrent changes.
            let shards: BTreeSet<_> = held.iter().map(|id| id.shard).collect();
            let tips = shards.into_iter().flat_map(|shard| documents.durable_tips(shard));
            SyncMessage::durable(held.iter().copied().chain(tips))
        }
        _ => Vec::new(),
    })
}

/// Returns the last durable change by the same actor in the same document as `id`.
fn last_durable_change(id: &ChangeId, documents: &Documents) -> Option<ChangeId> {
    if id.generation != Generation::default() {
        return None;
    }
    let seq = *documents.vector(id.shard).get(&id.actor)?;
    Some(ChangeId { seq, ..*id })
}

/// Answers as [`answer`] does, but reports nothing as durable, and no document as equal.
///
/// # Errors
/// As [`answer`].
pub fn answer_without_proof(question: &SyncMessage, documents: &Documents) -> Result<Vec<SyncMessage>, ShardId> {
    match question {
        SyncMessage::Ask { .. } => Ok(Vec::new()),
        SyncMessage::Compare { round, .. } => {
            Ok(vec![SyncMessage::Digests { round: *round, root: [0; 8], digests: WITHHELD_DIGESTS.to_vec() }])
        }
        _ => answer(question, documents),
    }
}

/// Returns the digests by document; none when the peer reports the same root.
pub(super) fn split_digests(digests: &[u8]) -> Result<Option<[[u8; 8]; SHARDS]>, SyncError> {
    if digests.is_empty() {
        return Ok(None);
    }
    let (chunks, rest) = digests.as_chunks::<8>();
    match <[[u8; 8]; SHARDS]>::try_from(chunks) {
        Ok(digests) if rest.is_empty() => Ok(Some(digests)),
        _ => Err(SyncError::Digests),
    }
}
