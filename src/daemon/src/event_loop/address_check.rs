//! Adds the health checks for duplicate addresses and unfinished BMC password changes to status responses.
//!
//! The check scans all nodes, so its result is cached until the data changes. Large databases are scanned outside the
//! event loop, and at limited intervals.

use std::time::Duration;

use collective_api::{Health, Response, Severity};
use collective_core::core::AddressScan;
use collective_core::view::CoreView;
use collective_planner::lookups::streaming::Answer;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};

/// Up to this many nodes, a scan takes less time than handing it to another thread.
const INLINE_NODES_MAX: usize = 200;
/// The pause between two scans of a larger database, for each node: 30 s for 100,000 nodes.
const PAUSE_PER_NODE: Duration = Duration::from_micros(300);
/// How long the status request that starts a scan waits for it. After that it gets the previous result.
const SCAN_WAIT: Duration = Duration::from_millis(100);

/// The last result of the check.
#[derive(Debug, Default)]
pub(super) struct AddressCheck {
    alerts: watch::Sender<Vec<Health>>,
    /// The digest of the database at the last scan, and the earliest time of the next scan.
    last_scan: Option<([u8; 8], Instant)>,
}

impl AddressCheck {
    /// Returns a sender that adds the alerts to a status response, and passes it on to `answer`.
    pub(super) fn attach(&mut self, core: CoreView<'_>, answer: oneshot::Sender<Answer>) -> oneshot::Sender<Answer> {
        let mut alerts = self.alerts.subscribe();
        let is_scanning = self.refresh(core);
        if !is_scanning && alerts.borrow().is_empty() {
            return answer;
        }
        let (reply, replied) = oneshot::channel::<Answer>();
        tokio::spawn(async move {
            let Ok(mut response) = replied.await.map(Answer::whole) else { return };
            if is_scanning {
                let _ = timeout(SCAN_WAIT, alerts.changed()).await;
            }
            if let Response::Status(status) = &mut response {
                let place = status.health.iter().position(|check| check.level() == Severity::Info);
                let place = place.unwrap_or(status.health.len());
                status.health.splice(place..place, alerts.borrow().iter().cloned());
            }
            let _ = answer.send(response.into());
        });
        reply
    }

    /// Scans the database if that is due. Returns whether the scan continues in the background.
    fn refresh(&mut self, core: CoreView<'_>) -> bool {
        let (digest, now) = (core.documents().root(), Instant::now());
        if self.last_scan.is_some_and(|(scanned, next_at)| scanned == digest || now < next_at) {
            return false;
        }
        let nodes = core.documents().values().nodes().count();
        let scan = core.address_scan();
        if nodes <= INLINE_NODES_MAX {
            self.last_scan = Some((digest, now));
            self.alerts.send_replace(run(&scan));
            return false;
        }
        self.last_scan = Some((digest, now + PAUSE_PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX)));
        let alerts = self.alerts.clone();
        tokio::task::spawn_blocking(move || drop(alerts.send_replace(run(&scan))));
        true
    }
}

fn run(scan: &AddressScan) -> Vec<Health> {
    scan.run().into_iter().chain(scan.pending_passwords()).collect()
}
