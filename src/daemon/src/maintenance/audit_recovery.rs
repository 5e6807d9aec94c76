//! Rebuilds the audit records that the author of a write has not delivered, from the changes of that write.
//!
//! Each round compares the changes that have become durable with the records that have. Usually all records arrive, and
//! no file is read. The first round of a session covers all changes since the stored checkpoint.
//!
//! # Invariant
//!
//! The checkpoint passes an audited change only once this member has a durable record of it, or needs none.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::RecordedRequests;
use collective_db::audited::AuditedRequest;
use collective_db::{ChangeHistory, ShardId, Vector};
use collective_planner::rebuilt_records::rebuild;
use collective_types::identity::actor_prefix;
use collective_types::roster::Roster;
use data_encoding::BASE64;
use minicbor::{Decode, Encode};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::rounds::Rounds;
use super::{CHECK_INTERVAL, Records};
use crate::event_loop::maintenance::{LoopHandle, StoredChanges};

/// How long the record of a change may take. Its author holds it back for up to half a second.
const DELIVERED_WITHIN: Duration = Duration::from_millis(1_500);
/// How long the other members may take to supply missing records, before they are rebuilt.
const COPIED_WITHIN: Duration = Duration::from_secs(30);
/// How often the checkpoint is stored, and a failed round is repeated.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// For how long a recorded request is remembered, at least. The start record of a large write precedes its last change.
const REMEMBERED_FOR: Duration = Duration::from_secs(300);

/// The state that the task shares with the writer and the readers of the audit log.
#[derive(Debug, Default)]
pub(crate) struct Reconciliation {
    state: Mutex<SharedState>,
    has_stored: Notify,
    rounds: Rounds,
}

#[derive(Debug, Default)]
struct SharedState {
    recorded: RecordedRequests,
    recorded_earlier: RecordedRequests,
}

impl Reconciliation {
    /// Notes lines that have become durable.
    pub(crate) fn on_stored(&self, lines: &[String]) {
        let mut state = self.state();
        lines.iter().for_each(|line| state.recorded.add_line(line));
        self.has_stored.notify_one();
    }

    /// Completes when the changes that are durable now have their records, or the disk has refused those.
    pub(crate) fn next_round(&self) -> impl Future<Output = ()> + use<> {
        self.rounds.next()
    }

    /// Returns whether the records of these requests arrive in time.
    async fn await_records(&self, mut requests: Vec<AuditedRequest>) -> bool {
        let deadline = Instant::now() + DELIVERED_WITHIN;
        loop {
            self.retain_unrecorded(&mut requests);
            if requests.is_empty() {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            let _ = timeout_at(deadline, self.has_stored.notified()).await;
        }
    }

    fn retain_unrecorded(&self, requests: &mut Vec<AuditedRequest>) {
        let state = self.state();
        for recorded in [&state.recorded, &state.recorded_earlier] {
            requests.retain(|request| !recorded.contains(request.session(), request.number));
        }
    }

    fn forget_earlier(&self) {
        let mut state = self.state();
        state.recorded_earlier = std::mem::take(&mut state.recorded);
    }

    fn state(&self) -> MutexGuard<'_, SharedState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The changes that have been checked.
#[derive(Debug, Encode, Decode)]
#[cbor(map)]
struct Checkpoint {
    #[n(0)]
    collective: String,
    /// The version vector of each document.
    #[n(1)]
    vectors: Vec<Vector>,
}

pub(super) struct Recovery {
    records: Arc<Records>,
    event_loop: LoopHandle,
    checkpoint: Option<Checkpoint>,
    is_checkpoint_stored: bool,
    /// The count of audited changes at the checkpoint; none before the first round.
    audited_count: Option<u64>,
}

pub(super) async fn run(records: Arc<Records>, event_loop: LoopHandle) {
    let shared = &records.audit_writer.reconciliation;
    let mut recovery = Recovery::resume(&records, &event_loop).await;
    let mut stores_at = Instant::now();
    let mut forgets_at = Instant::now() + REMEMBERED_FOR;
    loop {
        let round = shared.rounds.begin();
        let pause = match recovery.check_new_changes().await {
            // The health checks report a disk that fails.
            Err(_) => CHECKPOINT_INTERVAL,
            // A member that joins must notice soon that it has all data, because it gets a vote next.
            Ok(()) if recovery.audited_count.is_none() => CHECK_INTERVAL / 10,
            Ok(()) => CHECK_INTERVAL,
        };
        drop(round);
        if !recovery.is_checkpoint_stored && Instant::now() >= stores_at {
            recovery.is_checkpoint_stored = recovery.store_checkpoint().await.is_ok();
            stores_at = Instant::now() + CHECKPOINT_INTERVAL;
        }
        if Instant::now() >= forgets_at {
            shared.forget_earlier();
            forgets_at = Instant::now() + REMEMBERED_FOR;
        }
        shared.rounds.pause(pause).await;
    }
}

impl Recovery {
    /// Continues at the stored checkpoint.
    pub(super) async fn resume(records: &Arc<Records>, event_loop: &LoopHandle) -> Self {
        let text = records.access(|records| Ok(records.audit_log.checkpoint())).await.unwrap_or_default();
        Self {
            records: Arc::clone(records),
            event_loop: event_loop.clone(),
            checkpoint: text.and_then(|text| minicbor::decode(&BASE64.decode(text.as_bytes()).ok()?).ok()),
            is_checkpoint_stored: true,
            audited_count: None,
        }
    }

    pub(super) async fn check_new_changes(&mut self) -> io::Result<()> {
        let Some(stored) = self.event_loop.changes_since(self.audited_count).await else { return Ok(()) };
        let collective = stored.roster.cluster.to_string();
        match &self.checkpoint {
            Some(checkpoint) if checkpoint.collective == collective => self.complete(checkpoint, &stored).await?,
            // A member that joins copies the records of the existing data.
            Some(_) if !stored.has_all_data => return Ok(()),
            _ => {}
        }
        self.checkpoint = Some(Checkpoint { collective, vectors: stored.vectors });
        self.is_checkpoint_stored = false;
        self.audited_count = Some(stored.audited_count);
        Ok(())
    }

    /// Makes sure that the changes since a checkpoint have their records.
    async fn complete(&self, checkpoint: &Checkpoint, stored: &StoredChanges) -> io::Result<()> {
        let writer = &self.records.audit_writer;
        let authors = authors_that_deliver_here(stored);
        if let Some(requests) = &stored.requests {
            let expected = requests.iter().copied().filter(|it| authors.contains(&it.actor.prefix())).collect();
            if writer.reconciliation.await_records(expected).await {
                return Ok(());
            }
        }
        // A record may be waiting for a slow disk.
        writer.append(Vec::new()).await?;
        let mut history = self.event_loop.documents().await.ok_or(io::ErrorKind::Interrupted)?;
        history.remember(self.records.history_reader());
        let search = Arc::new(Search {
            history,
            after: checkpoint.vectors.clone(),
            until: stored.vectors.clone(),
            authors,
            roster: stored.roster.clone(),
        });
        if self.rebuild_missing(&search).await?.is_empty() {
            return Ok(());
        }

        // After an absence, the other members have the original records.
        let _ = timeout(COPIED_WITHIN, self.records.backfill_rounds.next()).await;
        let lines = self.rebuild_missing(&search).await?;
        if !lines.is_empty() {
            tracing::info!(records = lines.len(), "rebuilding audit records that this member has not received");
        }
        for lines in lines.chunks(1_000) {
            writer.append(lines.to_vec()).await?;
        }
        Ok(())
    }

    async fn rebuild_missing(&self, search: &Arc<Search>) -> io::Result<Vec<String>> {
        let search = Arc::clone(search);
        self.records.access(move |records| search.rebuild_missing(records)).await
    }

    pub(super) async fn store_checkpoint(&self) -> io::Result<()> {
        let text = BASE64.encode(&minicbor::to_vec(&self.checkpoint).map_err(io::Error::other)?);
        self.records.access(move |records| records.audit_log.set_checkpoint(&text)).await
    }
}

/// Returns the actor prefixes of the members that store their records on this one.
fn authors_that_deliver_here(stored: &StoredChanges) -> BTreeSet<[u8; 8]> {
    let StoredChanges { me, roster, .. } = stored;
    let authors = roster.ids().chain(roster.removed_ids());
    authors.filter(|id| id == me || roster.grantors(*id).contains(me)).map(actor_prefix).collect()
}

/// A search for the changes between two version vectors of each document that have no record.
struct Search {
    history: ChangeHistory,
    after: Vec<Vector>,
    until: Vec<Vector>,
    authors: BTreeSet<[u8; 8]>,
    roster: Roster,
}

impl Search {
    /// Returns the rebuilt lines, the oldest first. This blocks.
    fn rebuild_missing(&self, records: &Records) -> io::Result<Vec<String>> {
        let mut changes = Vec::new();
        for (shard, (after, until)) in ShardId::all().zip(self.after.iter().zip(&self.until)) {
            if after != until {
                changes.extend(self.history.audited_changes(shard, after, until));
            }
        }
        changes.retain(|change| self.authors.contains(&change.request.actor.prefix()));
        changes.sort_by_key(|change| (change.time, change.request.number));
        let Some(oldest) = changes.first() else { return Ok(Vec::new()) };
        let recorded = records.audit_log.recorded_requests(oldest.time.0)?;
        let mut lines = Vec::new();
        for change in changes.iter().filter(|it| !recorded.contains(it.request.session(), it.request.number)) {
            if let Some(record) = rebuild(change, &self.history, &self.roster) {
                lines.push(serde_json::to_string(&record)?);
            }
        }
        lines.dedup();
        Ok(lines)
    }
}
