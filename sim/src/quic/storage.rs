//! Implements the daemon's `Storage` on a simulated disk: the production store, and a writer with simulated fsync
//! delays.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_daemon::machine::{Key, OpenedStore, Reporter, Storage};
use collective_net::Identity;
use collective_store::{Loaded, OnDamage, RedbStore, SaveQueue, Saver, Store, StoreError, StoredRecord};
use tokio::sync::Notify;

use super::cluster::Cluster;
use super::disk::Disk;
use super::ledger::StoredId;
use super::process::Process;
use crate::runner::View as _;

/// The storage of one member, opened by one process.
#[derive(Debug)]
pub(super) struct SimStorage {
    pub(super) cluster: Arc<Cluster>,
    pub(super) member: usize,
    pub(super) process: Process,
    pub(super) disk: Disk,
}

const fn slot(key: Key) -> usize {
    match key {
        Key::Current => 0,
        Key::Next => 1,
    }
}

impl Storage for SimStorage {
    fn load_identity(&self, key: Key) -> anyhow::Result<Option<Identity>> {
        Ok(self.disk.identity(slot(key)))
    }

    fn save_identity(&mut self, key: Key, identity: &Identity) -> anyhow::Result<()> {
        self.disk.set_identity(slot(key), Some(identity.clone()));
        Ok(())
    }

    fn drop_next_identity(&mut self) -> anyhow::Result<()> {
        self.disk.set_identity(slot(Key::Next), None);
        Ok(())
    }

    fn open_store(&mut self, _: OnDamage) -> anyhow::Result<OpenedStore> {
        let disk = self.disk.clone();
        disk.remove_unnamed();
        let store = RedbStore::on_backend(Path::new("simulated"), Box::new(move || Ok(disk.open())))?;
        self.disk.name();
        let watched = Watched { store, cluster: self.cluster.clone(), member: self.member, read: Vec::new() };
        Ok(OpenedStore { store: Box::new(watched), lost: false })
    }

    fn set_store_aside(&mut self) -> anyhow::Result<()> {
        self.disk.set_aside();
        self.cluster.lock().hosts[self.member].durable = Default::default();
        Ok(())
    }

    fn saver(&self, store: Box<dyn Store>, report: Reporter) -> anyhow::Result<Box<dyn Saver>> {
        let writer = Writer(Arc::new(Shared {
            inner: Mutex::new(Inner { store: Some(store), report, waiting: SaveQueue::default() }),
            rung: Notify::new(),
        }));
        self.process.run(serve(writer.clone(), self.cluster.clone(), self.member));
        self.cluster.lock().hosts[self.member].writer = Some(writer.clone());
        Ok(Box::new(writer))
    }
}

/// The production store. It records in the cluster state what is durable.
struct Watched {
    store: RedbStore,
    cluster: Arc<Cluster>,
    member: usize,
    /// Changes written by an earlier process, which may have ended before they were durable. The next sync makes them
    /// so.
    read: Vec<StoredId>,
}

impl Store for Watched {
    fn commit(&mut self, records: &[StoredRecord]) -> Result<(), StoreError> {
        self.store.commit(records)?;
        let mut state = self.cluster.lock();
        state.merges.record_stored(records);
        let durable = &mut state.hosts[self.member].durable;
        durable.add(self.read.drain(..));
        records.iter().for_each(|record| durable.note(record));
        Ok(())
    }

    fn load(&mut self) -> Result<Loaded, StoreError> {
        let loaded = self.store.load()?;
        self.read = loaded.changes.iter().map(|it| (it.shard, it.generation, it.actor, it.seq)).collect();
        Ok(loaded)
    }

    fn tidy(&mut self) {
        self.store.tidy();
    }

    fn size_bytes(&self) -> u64 {
        self.store.size_bytes()
    }
}

/// Runs the production queue of saves in virtual time, in place of the writer thread.
#[derive(Clone, derive_more::Debug)]
#[debug("Writer")]
pub(super) struct Writer(Arc<Shared>);

struct Shared {
    inner: Mutex<Inner>,
    rung: Notify,
}

struct Inner {
    /// `None` once the daemon's run has ended.
    store: Option<Box<dyn Store>>,
    report: Reporter,
    waiting: SaveQueue,
}

impl Writer {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many groups are waiting.
    pub(super) fn waiting(&self) -> usize {
        self.lock().waiting.len()
    }

    /// Stores the first waiting groups and reports them, unless the store was released.
    pub(super) fn commit(&self, groups: usize) {
        let mut inner = self.lock();
        let Inner { store: Some(store), report, waiting } = &mut *inner else { return };
        waiting.commit_first(groups, store.as_mut(), report);
    }
}

impl Saver for Writer {
    fn submit(&self, ticket: u64, records: Vec<StoredRecord>) {
        self.lock().waiting.push(ticket, records);
        self.0.rung.notify_one();
    }

    fn stop(self: Box<Self>) -> Option<Box<dyn Store>> {
        self.commit(usize::MAX);
        self.0.rung.notify_one();
        self.lock().store.take()
    }
}

/// Stores waiting groups, each time after the delay of an fsync, until the store is released.
async fn serve(writer: Writer, cluster: Arc<Cluster>, member: usize) {
    loop {
        let groups = writer.waiting();
        if writer.lock().store.is_none() {
            return;
        }
        if groups == 0 {
            writer.0.rung.notified().await;
            continue;
        }
        let delay = {
            let mut state = cluster.lock();
            state.hosts[member].syncs += 1;
            state.fsync_delay(member, state.hosts[member].syncs, state.time())
        };
        tokio::time::sleep(Duration::from_nanos(delay)).await;
        writer.commit(groups);
    }
}
