//! Merges what is readable of the damaged databases that were set aside into a member's documents.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use collective_db::{Documents, Generation, Received, ShardId};
use collective_protocols::record::Record;
use collective_store::{Loaded, Remains, StoredChange, StoredRecord};
use collective_types::identity::Actor;
use collective_types::roster::Roster;

use crate::persist;

/// Adds the readable changes of the damaged databases in a state directory to `documents`, and returns the records that
/// store them. It changes no file.
///
/// # Errors
/// When the directory cannot be read.
pub(super) fn salvage(dir: &Path, roster: &Roster, documents: &mut Documents) -> io::Result<Vec<StoredRecord>> {
    // A file of another collective has no author that the roster knows.
    let is_known = |actor: Actor| roster.by_prefix(actor.prefix()).is_some();
    let mut records = Vec::new();
    let mut changes = Vec::new();
    for database in collective_store::damaged_in(dir)? {
        let Loaded { snapshots, changes: readable, .. } = Remains::read_aside(&database);
        records.extend(merge_snapshots(documents, snapshots, &is_known));
        changes.extend(readable);
    }
    records.extend(apply_changes(documents, changes, &is_known));
    Ok(records.into_iter().flat_map(persist::encode).collect())
}

fn merge_snapshots(
    documents: &mut Documents,
    snapshots: BTreeMap<(u8, u64), Vec<u8>>,
    is_known: &dyn Fn(Actor) -> bool,
) -> Vec<Record> {
    let (salvaged, _) = persist::documents(snapshots, Vec::new());
    let mut records = Vec::new();
    for shard in ShardId::all() {
        if let Ok(Some((snapshot, new))) = documents.merge(shard, &salvaged.packed(shard), is_known) {
            new.iter().for_each(|id| drop(documents.durable(id)));
            records.push(Record::Snapshot(snapshot));
        }
    }
    records
}

/// Applies every change whose dependencies are there. Those that follow a lost change are left out.
fn apply_changes(
    documents: &mut Documents,
    mut changes: Vec<StoredChange>,
    is_known: &dyn Fn(Actor) -> bool,
) -> Vec<Record> {
    let mut records = Vec::new();
    // They are sorted by author, so a change may come before one that it depends on.
    loop {
        let applied = records.len();
        changes.retain(|change| {
            let Some(shard) = ShardId::new(change.shard) else { return false };
            match documents.receive(shard, Generation(change.generation), &change.bytes, is_known, false) {
                Ok(Received::New(new)) => {
                    documents.durable(&new.id);
                    records.push(Record::Change { id: new.id, bytes: new.bytes });
                    false
                }
                Ok(Received::Duplicate { .. }) => false,
                Err(_) => true,
            }
        });
        if records.len() == applied {
            return records;
        }
    }
}
