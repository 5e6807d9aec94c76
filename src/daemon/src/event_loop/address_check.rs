//! Adds the health checks of the inventory to status responses.
//!
//! The checks read the nodes that have changed since the last ones. For a large database they run outside the event
//! loop, one at a time.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use collective_api::{Health, Response, Severity};
use collective_core::core::AddressScan;
use collective_core::view::CoreView;
use collective_planner::lookups::streaming::Answer;
use collective_types::roster::Version;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

/// Up to this many nodes, a scan takes less time than handing it to another thread.
const INLINE_NODES_MAX: usize = 200;
/// How long a status request waits for the scan. After that it gets the previous result.
const SCAN_WAIT: Duration = Duration::from_millis(100);

/// The last result of the checks.
#[derive(Debug, Default)]
pub(super) struct AddressCheck {
    /// The digest of the database and the version of the roster for which the last scan was requested.
    requested: Option<([u8; 8], Version)>,
    /// The number of that scan.
    number: u64,
    scans: Arc<Scans>,
}

/// What the event loop shares with the threads that scan.
#[derive(Debug, Default)]
struct Scans {
    /// The scan that has not begun yet, with its number. A later one replaces it.
    next: Mutex<Option<(u64, AddressScan)>>,
    /// Whoever scans holds this lock, so that results arrive in order.
    turn: Mutex<()>,
    /// The number and the alerts of the last complete scan.
    result: watch::Sender<(u64, Vec<Health>)>,
}

impl AddressCheck {
    /// Returns a sender that adds the alerts to a status response, and passes it on to `answer`.
    pub(super) fn attach(&mut self, core: CoreView<'_>, answer: oneshot::Sender<Answer>) -> oneshot::Sender<Answer> {
        self.refresh(core);
        let (wanted, mut result) = (self.number, self.scans.result.subscribe());
        if matches!(&*result.borrow(), (number, alerts) if *number == wanted && alerts.is_empty()) {
            return answer;
        }

        let (reply, replied) = oneshot::channel::<Answer>();
        tokio::spawn(async move {
            let Ok(mut response) = replied.await.map(Answer::whole) else { return };
            drop(timeout(SCAN_WAIT, result.wait_for(|(number, _)| *number >= wanted)).await);
            if let Response::Status(status) = &mut response {
                let place = status.health.iter().position(|check| check.level() == Severity::Info);
                let place = place.unwrap_or(status.health.len());
                status.health.splice(place..place, result.borrow().1.iter().cloned());
            }
            let _ = answer.send(response.into());
        });
        reply
    }

    /// Starts a scan if anything has changed since the last one.
    fn refresh(&mut self, core: CoreView<'_>) {
        let version = (core.documents().root(), core.roster().version);
        if self.requested.replace(version) == Some(version) {
            return;
        }
        self.number += 1;
        let scan = (self.number, core.address_scan());
        if self.scans.next.lock().unwrap_or_else(PoisonError::into_inner).replace(scan).is_some() {
            // A thread is waiting for its turn already.
            return;
        }

        // A scan of a database that was larger a moment ago may still be running.
        let is_idle = self.scans.result.borrow().0 + 1 == self.number;
        if is_idle && core.documents().nodes().count() <= INLINE_NODES_MAX {
            self.scans.run_next();
        } else {
            let scans = Arc::clone(&self.scans);
            tokio::task::spawn_blocking(move || scans.run_next());
        }
    }
}

impl Scans {
    fn run_next(&self) {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        let next = self.next.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some((number, scan)) = next {
            self.result.send_replace((number, scan.run()));
        }
    }
}
