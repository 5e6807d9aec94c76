//! Limits on connections to the local API.
//!
//! Every connection occupies one slot of one [`Kind`], and each kind has its own limit. Streams and idle connections
//! therefore never use up the capacity for requests. A connection starts as [`Kind::Request`] and changes its kind when
//! its purpose is known.
//!
//! All connections and console sessions also share the file descriptors of the process. When those run short, streams
//! are refused first, and requests on the admin socket last.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use collective_api::{CONSOLE_ACTION, ErrorCode, Refusal, Request, TOO_MANY_CONSOLES, call};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Connections of each kind on the admin socket, and on all other sockets together.
const TOTAL_MAX: u64 = 4_096;
/// How many requests of one peer are processed concurrently. Further ones wait.
const CONCURRENT_REQUESTS_MAX: usize = 64;
/// The limit on open files that the daemon asks for. It equals `LimitNOFILE` in the systemd unit.
const OPEN_FILES_WANTED: u64 = 65_536;
/// File descriptors that are set aside for storage, the network, actions and hooks; at most a quarter of the limit.
const OPEN_FILES_SET_ASIDE: u64 = 4_096;
/// File descriptors of a console session: a socket pair, a pipe, two process handles and the log.
const FILES_PER_CONSOLE: u64 = 6;

/// File descriptors that connections and console sessions have reserved. The limit applies to the process, so this
/// does, too.
static FILES_RESERVED: AtomicU64 = AtomicU64::new(0);

/// Raises the soft limit on open files, which is usually 1,024 in a shell, as far as the hard limit allows.
pub(super) fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_WANTED);
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
}

fn open_file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::from(u32::MAX))
}

/// The use of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The connection is new, or its first request is in progress.
    Request,
    /// The connection stays open for further requests.
    KeepAlive,
    /// The connection waits for an action or another operation that may take an hour.
    Action,
    /// The connection follows the event stream.
    Events,
    /// The connection keeps a console open.
    Console,
    /// The connection polls for the output of a console.
    ConsoleOutput,
    /// The connection exceeded the limit for requests, and only receives that error.
    Refused,
}

impl Kind {
    /// Returns the kind of a long-running request, and `None` for an ordinary one.
    pub(super) fn of(request: &Request) -> Option<Self> {
        match request {
            Request::At(call::At { call: question, .. }) => Self::of(question),
            _ if request.as_run().is_some_and(|run| run.action == CONSOLE_ACTION) => Some(Self::Console),
            Request::Console(call::Console(ask)) if ask.wait_ms > 0 => Some(Self::ConsoleOutput),
            _ => request.is_long_running().then_some(Self::Action),
        }
    }

    const fn max_per_peer(self) -> u64 {
        match self {
            Self::Request | Self::KeepAlive => 256,
            _ => 1_024,
        }
    }

    /// Returns how many file descriptors may be reserved in total when a connection of this kind is admitted.
    fn file_ceiling(self, is_admin: bool) -> u64 {
        let sixteenths = match (self, is_admin) {
            (Self::Request, true) => 16,
            (Self::Action, true) => 15,
            (Self::Request | Self::Refused, _) => 14,
            (Self::Action, false) => 13,
            _ => 12,
        };
        let limit = open_file_limit();
        (limit - OPEN_FILES_SET_ASIDE.min(limit / 4)) / 16 * sixteenths
    }

    const fn too_many(self) -> &'static str {
        match self {
            Self::Request | Self::KeepAlive | Self::Refused => "too many connections",
            Self::Action => "too many long-running requests",
            Self::Events => "too many event streams",
            Self::Console | Self::ConsoleOutput => TOO_MANY_CONSOLES,
        }
    }

    const fn code(self) -> ErrorCode {
        if matches!(self, Self::Console | Self::ConsoleOutput) { ErrorCode::ConsoleLimit } else { ErrorCode::TryAgain }
    }

    fn over_limit(self, limit: u64, scope: &str) -> Refusal {
        let message = format!("{}: the limit is {limit} {scope}", self.too_many());
        Refusal::new(self.code(), message, "close some of them, or use another member")
    }

    fn out_of_files(self) -> Refusal {
        let message = format!("{} for the daemon's limit of {} open files", self.too_many(), open_file_limit());
        let hint = "close some of them, or start the daemon with a higher limit (LimitNOFILE, ulimit -n)";
        Refusal::new(self.code(), message, hint)
    }
}

/// A reservation of file descriptors, which ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct FileReservation(u64);

impl FileReservation {
    /// Reserves the file descriptors of a console session.
    ///
    /// # Errors
    /// When too few would be left for requests.
    pub(crate) fn for_console() -> Result<Self, Refusal> {
        Self::new(FILES_PER_CONSOLE, Kind::Console.file_ceiling(true)).ok_or_else(|| Kind::Console.out_of_files())
    }

    fn new(files: u64, ceiling: u64) -> Option<Self> {
        let before = FILES_RESERVED.fetch_add(files, Ordering::Relaxed);
        let reservation = Self(files);
        (before + files <= ceiling).then_some(reservation)
    }
}

impl Drop for FileReservation {
    fn drop(&mut self) {
        FILES_RESERVED.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// The client against whose limits a connection counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    /// Any client of the admin socket.
    Admin,
    /// A user ID on one of the sockets that are open to all users.
    User(Option<u32>),
    /// A source address on the HTTP or HTTPS port.
    Address(IpAddr),
}

/// The connections of one daemon. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(super) struct Limits {
    usage: Arc<Mutex<Usage>>,
    /// Tells the oldest refused connection to close.
    displaced: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Usage {
    peers: BTreeMap<Peer, PeerUsage>,
    /// The connections of all peers except [`Peer::Admin`].
    unprivileged: BTreeMap<Kind, u64>,
}

#[derive(Debug)]
struct PeerUsage {
    connections: BTreeMap<Kind, u64>,
    requests: Arc<Semaphore>,
}

impl Limits {
    /// Admits a new connection.
    pub(super) fn admit(&self, peer: Peer) -> Result<Arc<Connection>, Refusal> {
        let slot = self.occupy(peer, Kind::Request)?;
        let requests = self.usage().peers.get(&peer).map(|usage| Arc::clone(&usage.requests));
        let requests = if peer == Peer::Admin { None } else { requests };
        Ok(Arc::new(Connection { requests, state: Mutex::new(ConnectionState { slot, permit: None }) }))
    }

    /// Returns a slot for a connection that only receives an error. If none is free, the oldest such connection gives
    /// up its own.
    pub(super) async fn slot_for_refusal(&self, peer: Peer) -> Option<Slot> {
        if let Ok(slot) = self.occupy(peer, Kind::Refused) {
            return Some(slot);
        }
        self.displaced.notify_one();
        tokio::task::yield_now().await;
        self.occupy(peer, Kind::Refused).ok()
    }

    /// Completes when a newer refused connection needs the caller's slot.
    pub(super) async fn displaced(&self) {
        self.displaced.notified().await;
    }

    /// Occupies a slot, unless that exceeds a limit.
    pub(super) fn occupy(&self, peer: Peer, kind: Kind) -> Result<Slot, Refusal> {
        let is_admin = peer == Peer::Admin;
        let file_ceiling = kind.file_ceiling(is_admin);
        let mut usage = self.usage();
        let own = usage.peers.get(&peer).map(|usage| &usage.connections);
        let own_of_kind = own.and_then(|own| own.get(&kind)).copied().unwrap_or(0);
        let total = if is_admin { own_of_kind } else { usage.unprivileged.get(&kind).copied().unwrap_or(0) };
        if total >= TOTAL_MAX {
            return Err(kind.over_limit(TOTAL_MAX, "on this member"));
        }
        if !is_admin && own_of_kind >= kind.max_per_peer() {
            return Err(kind.over_limit(
                kind.max_per_peer(),
                if matches!(peer, Peer::Address(_)) { "per address" } else { "per user" },
            ));
        }
        if !is_admin && own.map_or(0, |own| own.values().sum()) >= file_ceiling / 3 {
            return Err(kind.out_of_files());
        }
        let file = FileReservation::new(1, file_ceiling).ok_or_else(|| kind.out_of_files())?;

        if !is_admin {
            *usage.unprivileged.entry(kind).or_default() += 1;
        }
        let own = usage.peers.entry(peer).or_insert_with(|| PeerUsage {
            connections: BTreeMap::new(),
            requests: Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)),
        });
        *own.connections.entry(kind).or_default() += 1;
        Ok(Slot { limits: self.clone(), peer, kind, _file: file })
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The slot of one connection, which is freed when this value is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    limits: Limits,
    peer: Peer,
    kind: Kind,
    _file: FileReservation,
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut usage = self.limits.usage();
        if self.peer != Peer::Admin {
            usage.unprivileged.entry(self.kind).and_modify(|count| *count -= 1);
        }
        let Some(own) = usage.peers.get_mut(&self.peer) else { return };
        own.connections.entry(self.kind).and_modify(|count| *count -= 1);
        if own.connections.values().all(|count| *count == 0) {
            usage.peers.remove(&self.peer);
        }
    }
}

/// An admitted connection.
#[derive(Debug)]
pub(super) struct Connection {
    /// Limits the concurrent requests of the peer; `None` on the admin socket.
    requests: Option<Arc<Semaphore>>,
    state: Mutex<ConnectionState>,
}

#[derive(Debug)]
struct ConnectionState {
    slot: Slot,
    /// Held while an ordinary request is in progress.
    permit: Option<OwnedSemaphorePermit>,
}

impl Connection {
    /// Waits until the peer may have another request in progress.
    pub(super) async fn begin_request(&self) {
        if let Some(requests) = &self.requests {
            let permit = Arc::clone(requests).acquire_owned().await.ok();
            self.state().permit = permit;
        }
    }

    /// Stops counting the request against its address, because a limit for its user applies instead.
    pub(super) fn release_request(&self) {
        self.state().permit = None;
    }

    /// Moves the connection to a slot of another kind. It no longer counts as a request in progress.
    pub(super) fn change_kind(&self, kind: Kind) -> Result<(), Refusal> {
        let mut state = self.state();
        state.permit = None;
        if state.slot.kind != kind {
            state.slot = state.slot.limits.occupy(state.slot.peer, kind)?;
        }
        Ok(())
    }

    /// Ends a request, and returns whether the connection may stay open after the response.
    pub(super) fn end_request(&self) -> bool {
        let kind = self.state().slot.kind;
        let next = if matches!(kind, Kind::Request | Kind::Action) { Kind::KeepAlive } else { kind };
        self.change_kind(next).is_ok()
    }

    fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const ANN: Peer = Peer::User(Some(1_000));
    const BOB: Peer = Peer::User(Some(1_001));

    #[test]
    fn a_user_at_every_limit_blocks_nobody_else() {
        raise_open_file_limit();
        let limits = Limits::default();
        let mut slots = Vec::new();
        for kind in [Kind::Request, Kind::KeepAlive, Kind::Console] {
            slots.extend(std::iter::from_fn(|| limits.occupy(ANN, kind).ok()));
            assert!(limits.occupy(BOB, kind).is_ok() && limits.occupy(Peer::Admin, kind).is_ok(), "{kind:?}");
        }
        let refusal = limits.admit(ANN).expect_err("over the limit");
        assert_eq!(refusal.message, "too many connections: the limit is 256 per user");
        drop(slots);
        assert!(limits.usage().peers.is_empty() && limits.usage().unprivileged.values().all(|count| *count == 0));
    }

    #[test]
    fn a_stream_does_not_count_as_a_request_in_progress() {
        let limits = Limits::default();
        let begin = |peer| {
            let connection = limits.admit(peer).expect("a slot");
            connection.begin_request().now_or_never().map(|()| connection)
        };
        let in_progress: Vec<_> = std::iter::from_fn(|| begin(ANN)).collect();
        assert_eq!(in_progress.len(), CONCURRENT_REQUESTS_MAX);
        assert!(begin(BOB).is_some());
        in_progress[0].change_kind(Kind::Console).expect("a slot");
        assert!(begin(ANN).is_some());
    }
}
