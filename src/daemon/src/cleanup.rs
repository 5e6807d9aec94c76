//! A background task that deletes old databases which were set aside after damage or a join, once their retention ends.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use collective_api::{Request, Response};
use collective_store::drop_aside;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::handler::{PendingRequest, ask};
use super::monitoring::ANSWER_WITHIN;

/// How often to check for them.
const EVERY: Duration = Duration::from_secs(3_600);

/// Starts the periodic check; ends with the daemon. The files stay as long as this member lacks data.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, state_dir: PathBuf) {
    tokio::spawn(async move {
        loop {
            sleep(EVERY).await;
            match ask(&requests, Request::Status, ANSWER_WITHIN).await {
                Some(Response::Status(status)) if status.has_all_data() => tidy(state_dir.clone()).await,
                Some(_) => {}
                None => return,
            }
        }
    });
}

async fn tidy(state_dir: PathBuf) {
    let dropped = spawn_blocking(move || drop_aside(&state_dir, SystemTime::now())).await;
    for aside in dropped.ok().and_then(Result::ok).into_iter().flatten() {
        tracing::info!(
            file = %aside.path.display(),
            bytes = aside.bytes,
            "deleted an old database file after one week"
        );
    }
}
