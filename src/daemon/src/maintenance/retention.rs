//! Deletes expired changes, audit records and old databases, once a day and only while the core trusts the clock.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use collective_db::PastBlock;
use collective_db::retention::{DAY_MS, HistoryExpiry, Retention, retained_period};
use collective_store::{drop_aside, keep_damaged};
use tokio::time::sleep;

use super::{CHECK_INTERVAL, Records, pace};
use crate::event_loop::maintenance::{LoopHandle, MemberState};
use crate::persist::decode_history;

const RETRY_AFTER: Duration = Duration::from_mins(10);
/// The pause between two snapshots, which the event loop encodes.
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(records: Arc<Records>, event_loop: LoopHandle) {
    let mut applied = Applied::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(state) = event_loop.state().await else { return };
        if let Err(error) = applied.update(&records, &event_loop, &state).await {
            tracing::warn!(%error, "cannot delete expired records");
            sleep(RETRY_AFTER).await;
        }
    }
}

/// The limits that were last applied to the files.
#[derive(Default)]
pub(super) struct Applied {
    size_limit: Option<u64>,
    /// The day and the settings of the last complete pass.
    completed: Option<(u64, Retention)>,
}

impl Applied {
    /// Deletes what is due.
    pub(super) async fn update(
        &mut self,
        records: &Arc<Records>,
        event_loop: &LoopHandle,
        state: &MemberState,
    ) -> io::Result<()> {
        // A member that is behind may not know that the retention was extended.
        if !state.has_all_data {
            return Ok(());
        }
        let bytes = state.retention.audit_log_mib.saturating_mul(1 << 20);
        if self.size_limit != Some(bytes) && records.access(move |it| it.audit_log.set_size_limit(bytes)).await.is_ok()
        {
            self.size_limit = Some(bytes);
        }

        let due = Some((state.now.0 / DAY_MS, state.retention));
        if !state.may_delete_expired || self.completed == due {
            return Ok(());
        }
        if let Pass::Complete = delete_expired(records, event_loop, state).await? {
            self.completed = due;
        }
        Ok(())
    }
}

enum Pass {
    Complete,
    /// Expired changes are on their way from the database to the files of the history.
    Repeat,
}

/// Uses only the time in `state`, because the clock may jump meanwhile.
async fn delete_expired(records: &Arc<Records>, event_loop: &LoopHandle, state: &MemberState) -> io::Result<Pass> {
    let now = SystemTime::UNIX_EPOCH + Duration::from_millis(state.now.0);
    // A forced recovery lets a refill end without the writes that only a damaged database has.
    if let Some(recovered_at) = state.recovered_at {
        let recovered_at = SystemTime::UNIX_EPOCH + Duration::from_millis(recovered_at.0);
        records.access(move |records| keep_damaged(&records.state_dir, recovered_at)).await?;
    }
    for aside in records.access(move |records| drop_aside(&records.state_dir, now)).await? {
        let file = aside.path.display();
        tracing::info!(%file, bytes = aside.bytes, "deleted an old database file after one week");
    }
    for name in records.access(|records| records.audit_log.file_names()).await? {
        let retained_ms = retained_period(state.retention.audit_log_days, state.now);
        pace(records.access(move |records| records.audit_log.maintain(&name, Some(&retained_ms))).await?).await;
    }
    delete_changes(records, event_loop, HistoryExpiry::new(state.retention, state.now)).await
}

async fn delete_changes(
    records: &Arc<Records>,
    event_loop: &LoopHandle,
    mut expiry: HistoryExpiry,
) -> io::Result<Pass> {
    let Some(documents) = event_loop.documents().await else { return Ok(Pass::Repeat) };
    let mut candidates = Vec::new();
    for file in records.access(|records| records.history.files()).await? {
        let read = file.clone();
        let survey = records.access(move |records| Ok(Survey::of(&records.history.blocks(&read)?, expiry))).await?;
        expiry = survey.expiry;
        if survey.has_expired {
            candidates.push(file);
        }
        pace(survey.bytes).await;
    }
    let survey_memory = move |_: &Records| {
        documents.in_memory().for_each(|(_, change)| expiry.observe(change));
        let expired = documents.in_memory().filter(|(_, change)| expiry.is_expired(change));
        let shards: BTreeSet<_> = expired.map(|(shard, _)| shard).collect();
        Ok((expiry, shards))
    };
    let (expiry, quiet_shards) = records.access(survey_memory).await?;
    for file in candidates {
        let expiry = expiry.clone();
        records.access(move |records| records.history.prune(&file, |block| without_expired(block, &expiry))).await?;
    }
    // One snapshot moves the changes to the files, and the one of the next pass drops them from memory.
    for shard in &quiet_shards {
        event_loop.take_snapshot(*shard);
        sleep(SNAPSHOT_PAUSE).await;
    }
    Ok(if quiet_shards.is_empty() { Pass::Complete } else { Pass::Repeat })
}

/// The result of reading one file of the history.
struct Survey {
    expiry: HistoryExpiry,
    /// Whether the file has expired changes, unless a later file shows that their dates are wrong.
    has_expired: bool,
    bytes: u64,
}

impl Survey {
    fn of(blocks: &[Vec<u8>], mut expiry: HistoryExpiry) -> Self {
        let mut has_expired = false;
        for change in blocks.chunks(1).flat_map(decode_history) {
            expiry.observe(&change);
            has_expired |= expiry.is_expired(&change);
        }
        Self { expiry, has_expired, bytes: blocks.iter().map(|block| block.len() as u64).sum() }
    }
}

/// Returns a block without its expired changes; none if it has none.
fn without_expired(block: &[u8], expiry: &HistoryExpiry) -> Option<Vec<u8>> {
    let mut changes = PastBlock::unpack(block)?;
    let before = changes.len();
    changes.retain(|change| !expiry.is_expired(change));
    match changes.len() {
        0 => Some(Vec::new()),
        left if left == before => None,
        _ => Some(PastBlock::of(&changes).0),
    }
}
