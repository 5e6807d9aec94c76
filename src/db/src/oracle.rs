//! A test oracle that compares a member's documents with what the Automerge library makes of the same changes.
//!
//! The oracle is told every original change. A version vector then selects the changes that a member claims to have,
//! whether it received them one by one, merged a snapshot or loaded them from its disk. The library decodes and merges
//! those changes, and so decides which versions of each value survive. [`visible_version`] states which of them is
//! visible. Nothing here uses this crate's decoder, loader or merge rules.

use std::collections::{BTreeMap, BTreeSet};

use automerge::{Automerge, Change, ObjId, ReadDoc};
use collective_nodes::attributes::PRESENT;
use collective_types::identity::Actor;
use collective_types::manager_record::ManagerRecord;

use super::genesis::{GENESIS_DOCUMENT, GENESIS_HASH};
use super::internal_keys::{GONE, LAST_HOLDER};
use super::{ChangeId, Documents, ShardId, Vector};

/// The original changes of any number of members.
#[derive(Default, derive_more::Debug)]
#[debug("Oracle {{ changes: {}, .. }}", changes.len())]
pub struct Oracle {
    changes: BTreeMap<ChangeId, Vec<u8>>,
    /// The last result for each document. Most members have the same changes, or only later ones.
    references: BTreeMap<ShardId, Reference>,
}

/// What a successful check has covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    /// The number of versions, including the hidden ones.
    pub versions: u64,
    /// The number of values with concurrent versions.
    pub conflicts: u64,
    /// The number of tombstones.
    pub tombstones: u64,
}

/// One version of a value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Debug)]
#[debug("{value:?} ({counter}@{actor}, logical time {logical_time}, wall time {seconds})")]
struct Version {
    // Versions are ordered like Automerge's operation IDs.
    counter: u64,
    actor: Actor,
    /// Zero in document format 1.
    logical_time: u64,
    seconds: i64,
    value: String,
}

/// The versions of one value.
#[derive(Debug, Default, PartialEq, Eq)]
struct Register {
    versions: BTreeSet<Version>,
    visible: Option<Version>,
}

/// The values of one document by their Automerge keys, which consist of an entity's ID, a NUL and an attribute.
type Registers = BTreeMap<String, Register>;

/// The stored form of a cleared value in document format 2.
const TOMBSTONE: &str = "\0";

impl Oracle {
    /// Records a change, unless it is known already.
    pub fn record(&mut self, id: ChangeId, bytes: &[u8]) {
        self.changes.entry(id).or_insert_with(|| bytes.to_vec());
    }

    /// Returns the documents that consist of everything in `whole`, and of those `single` changes whose dependencies
    /// are all among the two.
    pub fn combine(&self, whole: &[Documents], single: &BTreeSet<ChangeId>) -> Documents {
        let decoded = self.changes.iter().filter_map(|(id, bytes)| Some((id, Change::from_bytes(bytes.clone()).ok()?)));
        let mut decoded: Vec<_> = decoded.collect();
        decoded.sort_by_key(|(_, change)| change.start_op());

        let mut hashes = BTreeSet::from([GENESIS_HASH]);
        let mut changes = Vec::new();
        for (id, change) in decoded {
            let is_readable = single.contains(id) || whole.iter().any(|documents| documents.is_durable(id));
            if is_readable && change.deps().iter().all(|hash| hashes.contains(hash)) {
                hashes.insert(change.hash());
                changes.push((*id, self.changes[id].clone()));
            }
        }
        Documents::load_decoded(Vec::new(), changes).0
    }

    /// Compares the durable heads, versions and visible values of all documents with the library's result.
    ///
    /// # Errors
    /// A description of the first difference.
    pub fn check(&mut self, documents: &Documents) -> Result<Compared, String> {
        let mut compared = Compared::default();
        for shard in ShardId::all() {
            let stored = stored_registers(documents, shard);
            if stored.is_empty() && documents.vector(shard).is_empty() {
                continue;
            }

            self.check_document(documents, shard, &stored).map_err(|what| format!("document {shard}: {what}"))?;
            for Register { versions, .. } in stored.values() {
                compared.versions += versions.len() as u64;
                compared.conflicts += u64::from(versions.len() > 1);
                compared.tombstones += versions.iter().filter(|version| version.value == TOMBSTONE).count() as u64;
            }
        }
        Ok(compared)
    }

    fn check_document(&mut self, documents: &Documents, shard: ShardId, stored: &Registers) -> Result<(), String> {
        // A document cannot take changes back, so a member that lacks some of the last one's needs a new one.
        let vector = documents.vector(shard);
        let reusable = self.references.remove(&shard).filter(|reference| reference.is_within(vector));
        let reference = reusable.unwrap_or_else(Reference::genesis).advanced_to(shard, vector, &self.changes)?;
        let reference = self.references.entry(shard).or_insert(reference);

        let heads: Vec<_> = documents.heads(shard).collect();
        if heads != reference.document.get_heads() {
            return Err(format!("the heads are {heads:?}, but Automerge has {:?}", reference.document.get_heads()));
        }

        let expected = &reference.registers;
        match stored.keys().chain(expected.keys()).find(|key| stored.get(*key) != expected.get(*key)) {
            Some(key) => Err(describe_difference(key, stored.get(key), expected.get(key))),
            None => Ok(()),
        }
    }
}

/// An Automerge document with exactly the changes that a version vector covers.
struct Reference {
    vector: Vector,
    document: Automerge,
    /// The logical time and the wall time of each change, by its author and its last operation.
    times: BTreeMap<(Actor, u64), (u64, i64)>,
    registers: Registers,
}

impl Reference {
    fn genesis() -> Self {
        let document = GENESIS_DOCUMENT.doc.clone();
        Self { vector: Vector::new(), document, times: BTreeMap::new(), registers: Registers::new() }
    }

    fn is_within(&self, vector: &Vector) -> bool {
        self.vector.iter().all(|(actor, seq)| vector.get(actor).is_some_and(|last| seq <= last))
    }

    /// Applies the changes that only `vector` covers, and reads the values again.
    fn advanced_to(
        mut self,
        shard: ShardId,
        vector: &Vector,
        originals: &BTreeMap<ChangeId, Vec<u8>>,
    ) -> Result<Self, String> {
        if self.vector == *vector {
            return Ok(self);
        }

        let mut changes = Vec::new();
        for (&actor, &last) in vector {
            for seq in self.vector.get(&actor).map_or(1, |known| known + 1)..=last {
                let bytes = originals.get(&ChangeId::new(shard, actor, seq));
                let bytes = bytes.ok_or_else(|| format!("change {seq} of {actor} was never written"))?;
                let change = Change::try_from(&bytes[..])
                    .map_err(|error| format!("Automerge cannot read change {seq} of {actor}: {error}"))?;
                // Document format 2 appends the logical time to a change, where Automerge ignores it.
                let logical_time = change.extra_bytes().try_into().map_or(0, u64::from_be_bytes);
                self.times.insert((actor, change.max_op()), (logical_time, change.timestamp()));
                changes.push(change);
            }
        }

        self.document.apply_changes(changes).map_err(|error| format!("Automerge rejects a change: {error}"))?;
        // The library queues a change whose dependencies it lacks, without an error.
        if let Some(missing) = self.document.get_missing_deps(&[]).first() {
            return Err(format!("the version vector does not cover the dependency {missing}"));
        }

        self.vector.clone_from(vector);
        self.registers = self.read_registers()?;
        Ok(self)
    }

    fn read_registers(&self) -> Result<Registers, String> {
        let mut registers = Registers::new();
        for bucket in &GENESIS_DOCUMENT.buckets {
            for key in self.document.keys(bucket) {
                let all = self.document.get_all(bucket, key.as_str()).map_err(|error| error.to_string())?;
                let versions: Option<_> = all.iter().map(|(value, id)| self.version(value.as_str()?, id)).collect();
                let versions =
                    versions.ok_or_else(|| format!("{key:?} has a version that no member can have written"))?;
                registers.insert(key, Register { versions, visible: None });
            }
        }

        let visible: Vec<_> = registers.keys().map(|key| visible_version(&registers, key).cloned()).collect();
        for (register, visible) in registers.values_mut().zip(visible) {
            register.visible = visible;
        }
        Ok(registers)
    }

    fn version(&self, value: &str, id: &ObjId) -> Option<Version> {
        let ObjId::Id(counter, actor, _) = id else { return None };
        let actor = Actor(actor.to_bytes().try_into().ok()?);
        let (_, &(logical_time, seconds)) = self.times.range((actor, *counter)..=(actor, u64::MAX)).next()?;
        Some(Version { counter: *counter, actor, logical_time, seconds, value: value.to_owned() })
    }
}

/// The winner rules of both document formats: returns the version of a value that readers see.
fn visible_version<'a>(registers: &'a Registers, key: &str) -> Option<&'a Version> {
    // In format 2, the latest logical time wins, and then the highest actor. If all versions are in format 1,
    // Automerge's rule applies: the highest operation ID wins.
    let versions = &registers.get(key)?.versions;
    let timed = versions.iter().filter(|version| version.logical_time > 0);
    let latest = timed.max_by_key(|version| (version.logical_time, version.actor, version.counter));
    let winner = latest.or_else(|| versions.last())?;
    if winner.value == TOMBSTONE {
        return None;
    }

    // A value from before the definition of its entity belongs to a former one, unless it outlives entities.
    let (entity, attribute) = key.split_once('\0')?;
    if [PRESENT, ManagerRecord::ATTRIBUTE, LAST_HOLDER, GONE].contains(&attribute) {
        return Some(winner);
    }
    let definition = visible_version(registers, &format!("{entity}\0{PRESENT}"));
    definition.is_none_or(|definition| winner.logical_time >= definition.logical_time).then_some(winner)
}

/// Returns what a member's read map holds of a document.
fn stored_registers(documents: &Documents, shard: ShardId) -> Registers {
    let values = documents.values();
    let mut registers = Registers::new();
    for written in values.of_shard(shard) {
        let (op, id) = (written.op, written.id);
        let version = Version {
            counter: id.counter.into(),
            actor: id.actor,
            logical_time: written.time.logical.0,
            seconds: written.time.seconds,
            value: op.value.unwrap_or_default().into(),
        };

        let register = registers.entry(op.entity.key(&op.attribute)).or_default();
        if values.visible_op(&op.entity, &op.attribute) == Some(id) {
            register.visible = Some(version.clone());
        }
        register.versions.insert(version);
    }
    registers
}

fn describe_difference(key: &str, stored: Option<&Register>, expected: Option<&Register>) -> String {
    let absent = Register::default();
    let (stored, expected) = (stored.unwrap_or(&absent), expected.unwrap_or(&absent));
    let key = key.replace('\0', " ");

    if let Some(version) = expected.versions.difference(&stored.versions).next() {
        format!("{key} lacks the version {version:?}, which Automerge keeps")
    } else if let Some(version) = stored.versions.difference(&expected.versions).next() {
        format!("{key} has the version {version:?}, which Automerge does not keep")
    } else {
        format!("{key} shows {:?}, but the winner is {:?}", stored.visible, expected.visible)
    }
}
