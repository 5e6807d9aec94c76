//! Copies the audit log from before this member joined from the other members. Otherwise those records would be lost
//! once all original members had been replaced. It copies again after a site has reconnected, for the records that only
//! the site has.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use collective_api::{LogFilter, Request, Response};
use collective_store::{AuditLog, AuditRetention};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::handler::{PendingRequest, ask};

/// How often a member checks whether it has joined: while it is alone, and after it has tried to copy.
const CHECK_INTERVALS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(60));
/// The number of lines that each member returns per page, and the maximum number of pages.
const PAGE: (usize, usize) = (2_000, 100);
/// The timeout of each request.
const WITHIN: Duration = Duration::from_secs(30);

/// Starts the background task, which ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, state_dir: PathBuf) {
    tokio::spawn(async move {
        let mut pause = CHECK_INTERVALS.0;
        loop {
            sleep(pause).await;
            let Some(Response::Show(show)) = ask(&requests, Request::Show, WITHIN).await else { continue };
            pause = CHECK_INTERVALS.0;
            if !show.quorum || show.active.is_empty() {
                continue;
            }
            let Some(Response::Status(status)) = ask(&requests, Request::Status, WITHIN).await else { continue };
            pause = CHECK_INTERVALS.1;
            let mut audit_log = AuditLog::in_state_dir(&state_dir, AuditRetention::default());
            let merges =
                status.sites.iter().filter_map(|site| Some(format!(" {} {}", site.name, site.merged.as_ref()?)));
            let state: String = [status.collective.clone()].into_iter().chain(merges).collect();
            if audit_log.has_copied(&state) {
                continue;
            }
            let Some(lines) = lines_of_others(&requests).await else { continue };
            let count = lines.len();
            match spawn_blocking(move || audit_log.keep_copy(&state, &lines)).await {
                Ok(Ok(())) => tracing::info!(lines = count, "copied the audit records that only other members had"),
                _ => tracing::warn!("cannot store the audit records of other members"),
            }
        }
    });
}

/// Returns the audit lines that only other members have, oldest first; `None` unless most members respond.
async fn lines_of_others(requests: &mpsc::Sender<PendingRequest>) -> Option<Vec<String>> {
    let (mut lines, mut until_ms) = (BTreeSet::new(), None);
    for _ in 0..PAGE.1 {
        let filter = LogFilter { until_ms, to_copy: true, ..LogFilter::default() };
        let request = Request::Log { nodes: None, since_ms: 0, last: Some(PAGE.0), filter };
        let Response::Log(log) = ask(requests, request, WITHIN).await? else { return None };
        let (page, more_ms) = spawn_blocking(move || log.of_others()).await.ok()??;
        lines.extend(page);
        let next = more_ms.map(|at_ms| at_ms + 1);
        if next.is_none() || next == until_ms {
            break;
        }
        until_ms = next;
    }
    Some(lines.into_iter().map(|(_, text)| text).collect())
}
