//! The records of all nodes, or of all groups, indexed by their present names and by their stable IDs.
//!
//! Documents store an entity under its ID, which is its first name unless another entity has that ID. The value
//! [`NAME`] holds any other name, so one put renames an entity.
//!
//! Names are unique because renames and definitions hold the write lock. But a rename that was never confirmed may
//! arrive after its new name was given to another entity. Then the later claim keeps the name, and the other entity
//! keeps its former name, or is hidden if it has none. That depends only on the stored values, so all members agree.

use std::collections::BTreeSet;
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, digest};
use collective_nodes::attributes::PRESENT;
use collective_types::name::NAME_BYTES_MAX;
use data_encoding::HEXLOWER;

use super::internal_keys::{LAST_HOLDER, NAME, REQUESTER};
use super::key::JOB_PREFIX;
use super::logical_time::LogicalTime;
use super::record::Record;
use super::shared_map::{Seen, SharedMap};

/// The name or ID of a node or group.
pub(super) trait Name: Ord + Clone + AsRef<str> + FromStr {}

impl<N: Ord + Clone + AsRef<str> + FromStr> Name for N {}

/// The records of one kind of entity. It is cheap to copy.
#[derive(Clone, Debug)]
pub(super) struct Table<N> {
    /// The entities that exist, by name.
    named: SharedMap<N, Record>,
    /// The records of removed and hidden entities, by ID.
    unnamed: SharedMap<N, Record>,
    /// The IDs in `unnamed` under which a job is stored. Deleted jobs and removed nodes stay there as tombstones.
    jobs: SharedMap<N, ()>,
    /// The name of each ID and the ID of each name, where they differ.
    names: SharedMap<N, N>,
    ids: SharedMap<N, N>,
    /// The IDs of the entities that have lost their name to another entity.
    displaced: BTreeSet<N>,
}

impl<N> Default for Table<N> {
    fn default() -> Self {
        let (named, unnamed, jobs, names, ids, displaced) = Default::default();
        Self { named, unnamed, jobs, names, ids, displaced }
    }
}

impl<N: Name> Table<N> {
    /// Returns the names of the entities that were defined, renamed or changed since the last call with `seen`.
    pub(super) fn unseen(&self, seen: &mut Seen<N, Record>) -> Vec<&N> {
        self.named.unseen(seen)
    }

    /// Returns the entities that exist, ordered by name.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&N, &Record)> {
        self.named.iter()
    }

    /// Returns the names that follow one, or else all names, in order.
    pub(super) fn names_after<'a>(&'a self, name: Option<&N>) -> impl Iterator<Item = &'a N> + use<'a, N> {
        self.named.keys_after(name)
    }

    /// Returns the IDs under which values are stored, but no entity exists.
    pub(super) fn absent_ids(&self) -> impl Iterator<Item = &N> {
        self.unnamed.iter().map(|(id, _)| id)
    }

    /// Returns the IDs of the stored jobs.
    pub(super) fn job_ids(&self) -> impl Iterator<Item = &N> {
        self.jobs.iter().map(|(id, ())| id)
    }

    /// Updates the index of jobs after the record with this ID has changed.
    fn index_job(&mut self, id: &N) {
        if !id.as_ref().starts_with(JOB_PREFIX) {
            return;
        }
        // The change that deletes a job may store its requester there.
        let has_values = |record: &Record| record.visible.iter().any(|cell| &*cell.attribute != REQUESTER);
        if !self.unnamed.get(id).is_some_and(has_values) {
            self.jobs.remove(id);
        } else if self.jobs.get(id).is_none() {
            self.jobs.insert(id.clone(), ());
        }
    }

    /// Returns the number of entities that exist.
    pub(super) fn len(&self) -> usize {
        self.named.len()
    }

    /// Returns all records with their IDs.
    pub(super) fn stored(&self, is_wanted: impl Fn(&Record) -> bool + Copy) -> impl Iterator<Item = (&N, &Record)> {
        let named = self.named.iter().filter(move |(_, record)| is_wanted(record));
        let unnamed = self.unnamed.iter().filter(move |(_, record)| is_wanted(record));
        named.map(|(name, record)| (self.id_of(name), record)).chain(unnamed)
    }

    /// Returns whether any entity has another name than its ID.
    pub(super) fn has_renamed(&self) -> bool {
        !self.names.is_empty()
    }

    /// Returns the entity with this name.
    pub(super) fn get(&self, name: &N) -> Option<&Record> {
        self.named.get(name)
    }

    /// Like [`Self::get`], with the stored copy of the name.
    pub(super) fn get_key_value(&self, name: &N) -> Option<(&N, &Record)> {
        self.named.get_key_value(name)
    }

    /// Returns what is stored under an ID, whether or not the entity exists.
    pub(super) fn by_id(&self, id: &N) -> Option<&Record> {
        self.name_of(id).map_or_else(|| self.unnamed.get(id), |name| self.named.get(name))
    }

    /// Returns the ID of an entity that exists.
    pub(super) fn id_of<'a>(&'a self, name: &'a N) -> &'a N {
        self.ids.get(name).unwrap_or(name)
    }

    /// Returns the name of an entity; none if it does not exist.
    pub(super) fn name_of<'a>(&'a self, id: &'a N) -> Option<&'a N> {
        let is_own_name = || self.ids.get(id).is_none() && self.named.get(id).is_some();
        self.names.get(id).or_else(|| is_own_name().then_some(id))
    }

    /// Returns the ID of the entity that has a name, or that had it last.
    pub(super) fn last_holder(&self, name: &N) -> N {
        if self.named.get(name).is_some() { self.id_of(name).clone() } else { self.former_holder(name) }
    }

    /// Returns whether the entity with this ID was defined, and is no longer.
    pub(super) fn is_removed(&self, id: &N) -> bool {
        self.by_id(id).is_some_and(|record| record.defined_at().is_none() && record.versions(PRESENT).next().is_some())
    }

    /// Returns the ID of the last entity that gave up a name.
    fn former_holder(&self, name: &N) -> N {
        let noted = self.by_id(name).and_then(|record| record.get(LAST_HOLDER)?.parse().ok());
        noted.unwrap_or_else(|| name.clone())
    }

    /// Returns the IDs of the entities that may have had a name without the knowledge of the command that gave it to
    /// its present holder: those that lost it to the holder, and one that gave it up before that command arrived.
    pub(super) fn rivals(&self, name: &N) -> Vec<N> {
        let Some(holder) = self.named.get(name) else { return Vec::new() };
        let has_lost = |id: &&N| self.by_id(id).is_some_and(|record| wanted_name(*id, record) == *name);
        let is_later = |record: &Record| record.defined_at().is_none() || claimed_at(record) > claimed_at(holder);
        let former = Some(self.former_holder(name)).filter(|id| self.by_id(id).is_some_and(is_later));
        self.displaced.iter().filter(has_lost).cloned().chain(former).collect()
    }

    /// Returns the ID of the entity with this name, or the ID that it gets when it is defined. An entity that was
    /// removed under this name gets its ID back, and with it its history and its lease.
    pub(super) fn id_for(&self, name: &N) -> N {
        let last = self.last_holder(name);
        if self.named.get(name).is_some() || self.is_free(&last, name) {
            return last;
        }
        let suffixed = (0_u32..).filter_map(|attempt| with_suffix(name, &attempt.to_string()));
        let mut candidates = std::iter::once(name.clone()).chain(suffixed);
        candidates.find(|id| self.is_free(id, name)).expect("a name with a suffix is valid")
    }

    fn is_free(&self, id: &N, name: &N) -> bool {
        let Some(record) = self.by_id(id) else { return true };
        let was_defined = record.versions(PRESENT).next().is_some() || record.get(NAME).is_some();
        record.defined_at().is_none() && (!was_defined || wanted_name(id, record) == *name)
    }

    /// Returns when the entity with this name was given it.
    pub(super) fn named_at(&self, name: &N) -> Option<LogicalTime> {
        claimed_at(self.named.get(name)?)
    }

    /// Returns the name by which the history refers to an entity: its present or last name. If that name now stands for
    /// another entity, it gets a suffix.
    pub(super) fn label(&self, id: &N) -> N {
        // A removal asks this for each of its values, mostly about an entity that was never renamed.
        let is_plain = |record: &Record| [PRESENT, NAME, LAST_HOLDER].iter().all(|key| record.get(key).is_none());
        if self.unnamed.get(id).is_some_and(is_plain) && self.named.get(id).is_none() {
            return id.clone();
        }

        if let Some(name) = self.name_of(id) {
            return name.clone();
        }
        let last = self.by_id(id).map_or_else(|| id.clone(), |record| wanted_name(id, record));
        if self.id_for(&last) == *id { last } else { with_suffix(&last, id.as_ref()).unwrap_or(last) }
    }

    /// Changes values that do not affect the name or existence of an entity. Also returns its name, if it exists.
    pub(super) fn edit<R>(&mut self, id: &N, change: impl FnOnce(&mut Record) -> R) -> (R, Option<N>) {
        if let Some(name) = self.name_of(id).cloned() {
            return (change(self.named.entry(&name)), Some(name));
        }
        let record = self.unnamed.entry(id);
        let result = change(record);
        if record.is_empty() {
            self.unnamed.remove(id);
        }
        self.index_job(id);
        (result, None)
    }

    /// Changes the name or existence of an entity. Also returns the names that may now stand for another entity, or for
    /// none.
    pub(super) fn reindex<R>(&mut self, id: &N, change: impl FnOnce(&mut Record) -> R) -> (R, BTreeSet<N>) {
        let mut affected = BTreeSet::new();
        let mut record = self.take(id, &mut affected);
        let result = change(&mut record);
        let mut unplaced = vec![(id.clone(), record)];

        // The change may free a name that a displaced entity wants, so all of them are placed again.
        for other in std::mem::take(&mut self.displaced).into_iter().filter(|other| other != id) {
            let record = self.take(&other, &mut affected);
            unplaced.push((other, record));
        }

        // Each entity that exists claims the name that it was last given.
        let mut losers = Vec::new();
        for (id, record) in unplaced {
            if record.defined_at().is_none() {
                self.insert(None, id, record, &mut affected);
                continue;
            }
            let name = wanted_name(&id, &record);
            if let Some(holder) = self.named.get(&name) {
                let holder_id = self.id_of(&name).clone();
                // The later claim wins, and the ID breaks a tie.
                if (claimed_at(holder), &holder_id) > (claimed_at(&record), &id) {
                    losers.push((id, record));
                    continue;
                }
                let holder = self.take(&holder_id, &mut affected);
                losers.push((holder_id, holder));
            }
            self.insert(Some(name), id, record, &mut affected);
        }

        // The losers return to their former names. If two want the same one, the later claim wins again.
        losers.sort_by(|(a, one), (b, other)| (claimed_at(other), b).cmp(&(claimed_at(one), a)));
        for (id, record) in losers {
            let former: Option<N> = record.get(NAME).and_then(|names| names.split(' ').nth(1)?.parse().ok());
            self.displaced.insert(id.clone());
            self.insert(former.filter(|name| self.named.get(name).is_none()), id, record, &mut affected);
        }

        self.index_job(id);
        (result, affected)
    }

    fn take(&mut self, id: &N, affected: &mut BTreeSet<N>) -> Record {
        let Some(name) = self.name_of(id).cloned() else { return self.unnamed.remove(id).unwrap_or_default() };
        self.names.remove(id);
        self.ids.remove(&name);
        let record = self.named.remove(&name);
        affected.insert(name);
        record.unwrap_or_default()
    }

    fn insert(&mut self, name: Option<N>, id: N, record: Record, affected: &mut BTreeSet<N>) {
        match name {
            Some(name) => {
                debug_assert!(self.named.get(&name).is_none(), "a name must belong to only one entity");
                if name != id {
                    self.names.insert(id.clone(), name.clone());
                    self.ids.insert(name.clone(), id);
                }
                self.named.insert(name.clone(), record);
                affected.insert(name);
            }
            None if record.is_empty() => {}
            None => self.unnamed.insert(id, record),
        }
    }
}

/// Returns the name that an entity was last given.
fn wanted_name<N: Name>(id: &N, record: &Record) -> N {
    record.get(NAME).and_then(|names| names.split(' ').next()?.parse().ok()).unwrap_or_else(|| id.clone())
}

/// Returns when an entity was given its name.
fn claimed_at(record: &Record) -> Option<LogicalTime> {
    record.cell(NAME).map(|cell| cell.time).or_else(|| record.defined_at())
}

/// Returns a name followed by a hash of it and of `salt`, which no user would choose.
fn with_suffix<N: Name>(name: &N, salt: &str) -> Option<N> {
    let name = name.as_ref();
    let suffix = HEXLOWER.encode(&digest(&SHA256, format!("{name} {salt}").as_bytes()).as_ref()[..4]);
    format!("{}-{suffix}", &name[..name.len().min(NAME_BYTES_MAX - 1 - suffix.len())]).parse().ok()
}
