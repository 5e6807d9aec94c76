//! Reads what is left of the damaged databases that were set aside. Only their documents are taken.

use std::io;
use std::path::Path;

use collective_db::{Documents, Generation, Salvage, Salvaged, ShardId};
use collective_protocols::record::Record;
use collective_store::{History, HistoryLimits, Loaded, Remains, Store, StoredRecord};
use collective_types::roster::Roster;

use crate::persist::{self, Restored};

/// Returns what a member that starts can salvage. A failure only reduces that, because its peers may have the data.
pub(crate) fn at_start(dir: &Path, store: &mut dyn Store, kept: &Restored) -> Salvage {
    let mut salvage = Salvage::default();
    if !kept.has_lost_data() {
        return salvage;
    }

    // A document with one unreadable record is not loaded at all, although its other records are still there.
    if kept.lacks_documents
        && let Ok(loaded) = store.load()
    {
        add_records(&mut salvage, loaded);
    }
    if let Err(error) = add_files(&mut salvage, dir) {
        tracing::warn!(%error, "cannot salvage the damaged database completely");
    }
    salvage
}

/// Adds the damaged databases in a state directory.
///
/// # Errors
/// When the directory cannot be read.
pub(super) fn add_files(salvage: &mut Salvage, dir: &Path) -> io::Result<()> {
    for database in collective_store::damaged_in(dir)? {
        add_records(salvage, quietly(|| Remains::read_aside(&database)));
    }

    let shards = salvage.shards_to_identify();
    let history = History::in_state_dir(dir, HistoryLimits::default());
    for shard in shards {
        let mut next = Some(0);
        // The history is only further evidence, so the salvage continues without a file that cannot be read.
        while let Some((blocks, later)) = next.and_then(|after| history.read(shard.number(), after).ok()) {
            add_history(salvage, shard, &blocks);
            next = later;
        }
    }
    Ok(())
}

/// Adds the readable records of one database.
pub fn add_records(salvage: &mut Salvage, Loaded { snapshots, changes, .. }: Loaded) {
    salvage.add_snapshots(&persist::documents(snapshots, Vec::new()).0);
    for change in changes.into_iter().filter(|change| Generation(change.generation) == Generation::default()) {
        if let Some(shard) = ShardId::new(change.shard) {
            salvage.add_change(shard, change.bytes);
        }
    }
}

/// Adds blocks of a document's history, after the records. They identify the changes that those depend on.
pub fn add_history(salvage: &mut Salvage, shard: ShardId, blocks: &[Vec<u8>]) {
    salvage.identify(shard, &persist::decode_history(blocks));
}

/// Applies a salvage to the documents of a stopped member, and returns the records that store the result.
pub fn apply_offline(mut salvage: Salvage, roster: &Roster, documents: &mut Documents) -> Vec<StoredRecord> {
    let Salvaged { snapshots, changes } = salvage.apply(documents, &|actor| roster.by_prefix(actor.prefix()).is_some());
    let mut records = Vec::new();
    for (snapshot, new) in snapshots {
        new.iter().for_each(|id| drop(documents.durable(id)));
        records.push(Record::Snapshot(snapshot));
    }
    for change in changes {
        documents.durable(&change.id);
        records.push(Record::Change { id: change.id, bytes: change.bytes });
    }
    records.into_iter().flat_map(persist::encode).collect()
}

/// Runs a function without printing its panics. The database library often panics on damaged pages.
pub(super) fn quietly<T>(work: impl FnOnce() -> T) -> T {
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let result = work();
    std::panic::set_hook(hook);
    result
}
