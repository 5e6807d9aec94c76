//! Rebuilds a document at startup from its stored snapshot and the changes that were stored after it.

use automerge::Automerge;

use super::{GENESIS_TIP, Shard};
use crate::decode::{self, Parsed};
use crate::genesis::GENESIS_HASH;
use crate::key::{ChangeId, ShardId};
use crate::load::{self, actor_of};
use crate::log::PastChange;
use crate::read_map::Values;
use crate::snapshot::{Reach, Snapshot, Tip, Tips, WrittenValue};

impl Shard {
    /// Restores the document from the stored data and adds its values to the read map, which must not contain any of
    /// it. Everything in it is durable.
    ///
    /// # Errors
    /// Returns what is damaged. Then the read map may contain a part of the document.
    pub(crate) fn load(
        id: ShardId,
        snapshot: Option<Result<load::Opened, String>>,
        changes: &[(ChangeId, Vec<u8>)],
        read: &mut Values,
    ) -> Result<Self, String> {
        let mut shard = Self::genesis(id);
        match snapshot.transpose()? {
            Some(load::Opened::Snapshot(snapshot, bytes)) => shard.load_snapshot(snapshot, bytes, read),
            Some(load::Opened::Automerge(doc)) => shard.load_automerge(&doc, read)?,
            None => {}
        }

        let mut decoded = Vec::with_capacity(changes.len());
        for (id, bytes) in changes {
            let parsed = decode::read(bytes).map_err(|reason| format!("change {} of {} {reason}", id.seq, id.actor))?;
            if (parsed.actor, parsed.seq) != (id.actor, id.seq) {
                return Err(format!("change {} of {} is stored under the wrong ID", id.seq, id.actor));
            }
            decoded.push((parsed, bytes));
        }

        // Operation counters continue from the changes that a change depends on, so this order puts those first.
        decoded.sort_by_key(|(parsed, _)| (parsed.start_op, parsed.actor));
        for (parsed, bytes) in decoded {
            shard.load_change(&parsed, bytes, read)?;
        }

        // Everything came from the store, so all that is applied is durable.
        shard.durable = shard.applied();
        shard.durable_ops = shard.applied.iter().map(|(actor, reach)| (*actor, reach.max_op)).collect();
        shard.heads = shard.tips.clone();
        Ok(shard)
    }

    fn load_snapshot(&mut self, snapshot: Snapshot, bytes: usize, read: &mut Values) {
        for WrittenValue { op, id, time } in &snapshot.values {
            read.apply(op, *id, *time);
        }
        self.compacted = snapshot.reached.iter().map(|(actor, reach)| (*actor, reach.seq)).collect();
        self.in_snapshot = self.compacted.clone();
        self.snapshot_bytes = bytes;
        self.has_history_gap = snapshot.has_history_gap;
        self.applied = snapshot.reached;
        self.tips = snapshot.heads;
    }

    /// Loads a whole Automerge document, as earlier releases store it. Its changes stay in the log until they are
    /// compacted.
    fn load_automerge(&mut self, doc: &Automerge, read: &mut Values) -> Result<(), String> {
        let mut tips: Tips = doc.get_heads().into_iter().map(|head| (head, GENESIS_TIP)).collect();
        for change in doc.get_changes(&[GENESIS_HASH]) {
            let actor = actor_of(change.actor_id()).ok_or("a change has an unknown actor")?;
            let seq = change.seq();
            let max_op = change.max_op();
            let hash = change.hash();
            self.applied.insert(actor, Reach { seq, max_op });
            if let Some(tip) = tips.get_mut(&hash) {
                *tip = Tip { actor, seq, max_op };
            }
            self.new_bytes += change.raw_bytes().len();
            self.log.push_known(actor, seq, hash, max_op, change.raw_bytes().to_vec());
        }
        self.tips = tips;
        load::fill(doc, &doc.get_changes_meta(&[]), &doc.get_heads(), read);
        Ok(())
    }

    /// Restores a stored change. The changes that it depends on must come first.
    fn load_change(&mut self, parsed: &Parsed, bytes: &[u8], read: &mut Values) -> Result<(), String> {
        let describe = |what: &str| format!("change {} of {} {what}", parsed.seq, parsed.actor);
        let last = self.last_seq(parsed.actor);
        if parsed.seq <= last {
            // The snapshot contains it too.
            match self.log.hash_of(parsed.actor, parsed.seq) {
                Some(hash) if hash != parsed.hash => return Err(describe("differs from the one in the snapshot")),
                Some(_) => {}
                None => self.unsaved_history.push(PastChange::new(bytes.to_vec())),
            }
            return Ok(());
        }

        if parsed.seq != last + 1 || !self.follows(parsed, !self.compacted.is_empty()) {
            return Err(describe("depends on a missing change"));
        }

        self.append(parsed, bytes.into());
        let mut replaced = Vec::new();
        for (index, op) in parsed.ops.iter().enumerate() {
            replaced.extend(read.apply(op, parsed.op_id(index), parsed.time));
        }
        self.log.set_replaced(parsed.actor, parsed.seq, replaced);
        Ok(())
    }
}
