//! Continuous console logging: keeps the consoles open on this member's nodes that are configured for it.
//!
//! A console whose login was rejected is not opened again blindly, because each attempt is an audit record. It is
//! polled like a monitor instead. That poll starts nothing: it reports whether logins are still paused, and stores this
//! as the node's `console` state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use collective_api::{ActionResult, CONSOLE_ACTION, ErrorCode, Request, Response, internal};
use collective_planner::attributes::monitors::ManagedNodes;
use collective_types::name::NodeName;
use futures_util::FutureExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::handler::{PendingRequest, ask};
use super::logins::REJECTED;
use super::managed_nodes::CurrentSession;
use super::monitoring::Monitors;

/// How often to check for consoles to open.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long one request keeps a console open. Another one follows.
const CONSOLE_WITHIN: Duration = Duration::from_hours(24);

struct Recorder {
    requests: mpsc::Sender<PendingRequest>,
    session: CurrentSession,
    monitors: Arc<Monitors>,
    /// The request that keeps each console open.
    open: BTreeMap<NodeName, JoinHandle<Option<Response>>>,
    /// The nodes whose consoles stay closed after a rejected login.
    paused: BTreeSet<NodeName>,
}

/// Starts to keep consoles open; ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, session: CurrentSession, monitors: Arc<Monitors>) {
    tokio::spawn(async move {
        let mut recorder = Recorder { requests, session, monitors, open: BTreeMap::new(), paused: BTreeSet::new() };
        while !recorder.requests.is_closed() && recorder.update().await.is_some() {
            sleep(INTERVAL).await;
        }
    });
}

impl Recorder {
    /// Opens the consoles that should be open, and closes the others. Returns `None` if the daemon ends.
    async fn update(&mut self) -> Option<()> {
        let read = |managed: ManagedNodes| (managed.caches.recorded_consoles(&managed.values), managed);
        let Some((recorded, managed)) = self.session.read(read).await else { return Some(()) };
        let own: Vec<_> = recorded.iter().filter(|node| managed.contains(node)).cloned().collect();
        drop(managed);

        self.remove_ended(&recorded);
        self.paused = own.iter().filter(|node| self.paused.contains(*node)).cloned().collect();
        self.monitors.set_paused_consoles(self.paused.clone());
        self.poll_paused().await?;
        for node in own {
            if !self.open.contains_key(&node) && !self.paused.contains(&node) {
                let request = Request::run(node.to_string(), CONSOLE_ACTION.to_owned(), Vec::new());
                let requests = self.requests.clone();
                self.open.insert(node, tokio::spawn(async move { ask(&requests, request, CONSOLE_WITHIN).await }));
            }
        }
        Some(())
    }

    /// Closes the consoles that are no longer to be recorded, and forgets those that have ended.
    fn remove_ended(&mut self, recorded: &BTreeSet<NodeName>) {
        self.open.retain(|node, request| {
            if !recorded.contains(node) {
                // The console is closed when nobody waits for the response.
                request.abort();
                return false;
            }
            let Some(ended) = tokio::task::unconstrained(request).now_or_never() else { return true };
            if matches!(ended, Ok(Some(Response::Ran(ran))) if ran.results.iter().any(is_rejected)) {
                self.paused.insert(node.clone());
            }
            false
        });
    }

    /// Removes the nodes from `paused` whose consoles may log in again.
    async fn poll_paused(&mut self) -> Option<()> {
        if self.paused.is_empty() {
            return Some(());
        }
        let nodes = self.paused.iter().cloned().collect();
        let request = Request::from(internal::Monitor { action: CONSOLE_ACTION.to_owned(), nodes, is_off: false });
        if let Response::Ran(ran) = ask(&self.requests, request, INTERVAL).await? {
            for result in ran.results.iter().filter(|result| result.error.is_none()) {
                self.paused.remove(&result.node);
            }
        }
        self.monitors.set_paused_consoles(self.paused.clone());
        Some(())
    }
}

fn is_rejected(result: &ActionResult) -> bool {
    result.status == Some(REJECTED) || result.error.as_ref().is_some_and(|error| error.code == ErrorCode::ProofFailed)
}
