//! systemd notifications (`sd_notify`): readiness, a status line about the collective, and watchdog keep-alives.
//!
//! The event loop sends the keep-alives itself as it handles events, and no other thread or timer does. So anything
//! that blocks the loop triggers the watchdog.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use collective_api::{Request, Response, Votes, call};
use collective_core::core::Core;
use collective_core::life_cycle::Stage;
use collective_types::count::count;
use collective_types::time::Instant;
use sd_notify::NotifyState;
use tokio::sync::mpsc;

use super::handler::{PendingRequest, ask};

/// How often to poll the quorum status.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The service manager that started this process.
#[derive(Debug)]
pub(super) struct Service {
    /// How often to notify the watchdog, if there is one.
    feed: Option<Duration>,
    reported: Mutex<Reported>,
}

#[derive(Debug, Default)]
struct Reported {
    phase: Phase,
    fed: Option<Instant>,
    status: String,
    votes: Option<Votes>,
    nodes: usize,
    /// The state of the documents in which the nodes were counted.
    root: Option<[u8; 8]>,
    stage: Option<Stage>,
    /// What this host does not have yet.
    missing: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Nothing is served yet.
    #[default]
    Starting,
    /// The event loop is running, but the member is not ready yet.
    Begun,
    Serving,
    Stopping,
}

impl Service {
    /// Returns the service manager that started this process, if it wants notifications.
    pub(super) fn of_this_process() -> Option<Self> {
        std::env::var_os("NOTIFY_SOCKET")?;
        // Four times within the watchdog's limit, so that one slow event does not get the daemon killed.
        let feed = sd_notify::watchdog_enabled().map(|within| within / 4);
        Some(Self { feed, reported: Mutex::default() })
    }

    /// Reports what the daemon does before its loop begins, or why the loop ended.
    pub(super) fn without_loop(&self, what: &str) {
        notify(&[NotifyState::Status(what)]);
    }

    /// Reports that the daemon is stopping.
    pub(super) fn stopping(&self) {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner).phase = Phase::Stopping;
        notify(&[NotifyState::Stopping, NotifyState::Status("handing over its nodes")]);
    }

    /// Reports what this host does not have yet, or that nothing is missing any more.
    pub(super) fn missing(&self, what: Option<String>) {
        self.change(|reported| reported.missing = what);
    }

    /// Notes that the loop is about to handle an event.
    pub(super) fn before(&self) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        if reported.phase == Phase::Starting {
            reported.phase = Phase::Begun;
        }
    }

    /// Notes that the loop has handled an event, and notifies the watchdog.
    pub(super) fn after(&self, core: &Core, now: Instant) {
        let view = core.view();
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        self.feed(&mut reported, now);
        // A rolling restart with `systemctl restart` thus waits for each member automatically.
        if reported.phase == Phase::Begun && view.has_started(now) && notify(&[NotifyState::Ready]) {
            reported.phase = Phase::Serving;
        }
        let documents = view.documents();
        if reported.root != Some(documents.root()) {
            reported.root = Some(documents.root());
            reported.nodes = documents.nodes().count();
        }
        reported.stage = Some(view.stage());
    }

    /// Reports that the loop waits on purpose and does not hang.
    pub(super) fn waits(&self, what: &str, now: Instant) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        self.feed(&mut reported, now);
        reported.status = format!("waiting for {what}");
        notify(&[NotifyState::Status(&reported.status)]);
    }

    fn feed(&self, reported: &mut Reported, now: Instant) {
        if let Some(feed) = self.feed
            && reported.fed.is_none_or(|fed| now.since(fed) >= feed)
        {
            reported.fed = Some(now);
            notify(&[NotifyState::Watchdog]);
        }
    }

    fn change(&self, change: impl FnOnce(&mut Reported)) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut reported);
        let status = reported.status_line();
        let is_running = matches!(reported.phase, Phase::Begun | Phase::Serving);
        if is_running && reported.status != status && notify(&[NotifyState::Status(&status)]) {
            reported.status = status;
        }
    }
}

impl Reported {
    /// Returns the line that `systemctl status` shows.
    fn status_line(&self) -> String {
        let votes = match self.votes {
            _ if self.stage == Some(Stage::Removed) => "removed from its collective".to_owned(),
            _ if self.stage == Some(Stage::Superseded) => "restored from an old disk; must join again".to_owned(),
            _ if self.stage == Some(Stage::Waiting) => "waiting to join its collective".to_owned(),
            None => "starting".to_owned(),
            Some(Votes { quorate: true, votes, expected, failure_tolerance, .. }) => {
                format!("quorate {votes}/{expected}, can lose {failure_tolerance}")
            }
            Some(Votes { votes, expected, needed, .. }) => format!("no quorum {votes}/{expected}, {needed} needed"),
        };
        let nodes = count(self.nodes, "node");
        match &self.missing {
            Some(missing) => format!("waiting for {missing}; {votes}; {nodes}"),
            None => format!("{votes}; {nodes}"),
        }
    }
}

/// Keeps the status up to date until the daemon ends.
pub(super) async fn update_status_loop(service: Arc<Service>, requests: mpsc::Sender<PendingRequest>) {
    loop {
        let Some(response) = ask(&requests, Request::Quorum(call::Quorum { without: None }), POLL_INTERVAL).await
        else {
            return;
        };
        if let Response::Quorum(report) = response {
            let failure_tolerance = report.tolerance.map_or(0, |tolerance| tolerance.servers);
            service.change(|reported| reported.votes = Some(Votes { failure_tolerance, ..report.quorum }));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends lines to the service manager, and returns whether that succeeded.
///
/// Never blocks, unlike `sd_notify::notify`, so that leases do not wait for a service manager that hangs.
fn notify(state: &[NotifyState]) -> bool {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return false };
    let text: String = state.iter().map(|line| format!("{line}\n")).collect();
    let send = || {
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        match path.as_encoded_bytes().strip_prefix(b"@") {
            Some(name) => socket.send_to_addr(text.as_bytes(), &SocketAddr::from_abstract_name(name)?),
            None => socket.send_to(text.as_bytes(), path),
        }
    };
    send().inspect_err(|error| tracing::debug!(%error, "cannot notify the service manager")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_systemd_status_summarizes_the_member_in_one_line() {
        let votes = |votes, quorate, failure_tolerance| {
            Some(Votes { quorate, votes, expected: 3, needed: 2, failure_tolerance })
        };
        let mut reported = Reported { votes: votes(2, true, 0), nodes: 205, ..Reported::default() };
        assert_eq!(reported.status_line(), "quorate 2/3, can lose 0; 205 nodes");
        reported.missing = Some("the address 10.0.0.1".to_owned());
        assert_eq!(reported.status_line(), "waiting for the address 10.0.0.1; quorate 2/3, can lose 0; 205 nodes");
        reported = Reported { votes: votes(1, false, 0), nodes: 1, ..Reported::default() };
        assert_eq!(reported.status_line(), "no quorum 1/3, 2 needed; 1 node");
        reported.stage = Some(Stage::Removed);
        assert_eq!(reported.status_line(), "removed from its collective; 1 node");
        reported.stage = Some(Stage::Superseded);
        assert!(reported.status_line().contains("must join again"));
        reported.stage = Some(Stage::Waiting);
        assert!(reported.status_line().starts_with("waiting to join"));
    }

    #[test]
    fn only_the_first_event_changes_the_phase() {
        for (before, after) in [(Phase::Starting, Phase::Begun), (Phase::Stopping, Phase::Stopping)] {
            let service =
                Service { feed: None, reported: Mutex::new(Reported { phase: before, ..Reported::default() }) };
            service.before();
            assert_eq!(service.reported.into_inner().expect("no panic").phase, after);
        }
    }
}
