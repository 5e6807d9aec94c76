//! Verifies the files of the history and the audit log, and reports damage until it is repaired.
//!
//! The store removes damaged records and notes the loss. `audit_backfill.rs` and `event_loop/history.rs` then copy them
//! from the other members.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use collective_protocols::fitness::Fault;
use collective_store::DamageReport;
use tokio::time::{Instant, sleep};

use super::{CHECK_INTERVAL, Records, pace};
use crate::event_loop::maintenance::LoopHandle;

/// The pause after a pass is this many times as long as the pass, within these limits.
const PAUSE_FACTOR: u32 = 200;
const PAUSE_MIN: Duration = Duration::from_secs(20);
const PAUSE_MAX: Duration = Duration::from_hours(24);

pub(super) async fn run(records: Arc<Records>) {
    loop {
        let began = Instant::now();
        let mut errors = Vec::new();
        if let Err(error) = verify_all(&records, &mut errors).await {
            errors.push(error.to_string());
        }
        records.faults.set(Fault::UnreadableRecords, errors.into_iter().next());
        sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Reads all files, and adds an error for each that cannot be read.
async fn verify_all(records: &Arc<Records>, errors: &mut Vec<String>) -> io::Result<()> {
    for file in records.access(|records| records.history.files()).await? {
        match records.access(move |records| records.history.verify(&file)).await {
            Ok(bytes) => pace(bytes).await,
            Err(error) => errors.push(format!("history: {error}")),
        }
    }
    for name in records.access(|records| records.audit_log.file_names()).await? {
        let file = name.clone();
        match records.access(move |records| records.audit_log.maintain(&file, None)).await {
            Ok(bytes) => pace(bytes).await,
            Err(error) => errors.push(format!("{name}: {error}")),
        }
    }
    Ok(())
}

/// Keeps the health checks equal to the reports on disk, which any reader may write and an administrator may delete.
pub(super) async fn report(records: Arc<Records>, event_loop: LoopHandle) {
    loop {
        // The verification reports a directory that cannot be read.
        for (shard, loss) in records.access(update_faults).await.unwrap_or_default() {
            event_loop.accept_history_loss(shard, loss);
        }
        sleep(2 * CHECK_INTERVAL).await;
    }
}

/// Returns the losses of history that an administrator has accepted, and that are still being copied.
pub(super) fn update_faults(records: &Records) -> io::Result<BTreeMap<u8, u64>> {
    records.faults.set(Fault::DamagedAuditLog, describe(&records.audit_log.damage()));
    let damage = records.history.damage();
    if let Some(files) = damage.read()
        && records.history.lost()?.is_empty()
    {
        damage.resolve(&files);
    }
    records.faults.set(Fault::DamagedHistory, describe(&damage));

    let Some(files) = damage.accepted()? else { return Ok(BTreeMap::new()) };
    let accepted = records.history.losses_in(&files)?;
    if accepted.is_empty() {
        damage.resolve(&files);
    }
    Ok(accepted)
}

fn describe(damage: &DamageReport) -> Option<String> {
    damage.read().map(|_| format!("the files are listed in {}", damage.path.display()))
}
