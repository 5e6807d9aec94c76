//! Identifies the client of an API request, from the socket's peer credentials and the request headers, and logs it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use collective_api::{Answers, ErrorCode, Grantee, Needs, Overrides, Person, Refusal, Request, call, token_user};
use collective_client::people::{Account, login_user};
use collective_client::transport::{
    ANSWERS_HEADER, COMMAND_HEADER, DEADLINE_HEADER, OVERRIDE_HEADER, PRECONDITION_HEADER, UNDOES_HEADER, USER_HEADER,
};
use collective_db::{Precondition, Requester};
use collective_types::time::Instant;
use nix::unistd::{Uid, User};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::{sleep, timeout};

use super::departure::HalfClose;
use super::tokens::Bearer;
use crate::{clock, token_owners};

/// How long a request may take if its client does not specify it.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(30);
/// The longest time that a client may specify, except for a paced action.
const DEADLINE_MAX: Duration = Duration::from_hours(1);
/// How long the lookup of a user's name may take. The system may have to ask a directory server, which may be gone.
const NAME_WITHIN: Duration = Duration::from_secs(1);
/// The timeout for looking up a user's groups. There is no fallback for them.
const GROUPS_WITHIN: Duration = Duration::from_secs(4);
/// How long a lookup waits for its turn. Lookups that hang on a directory server must not block those of local users.
const TURN_WITHIN: Duration = Duration::from_millis(250);
/// The interval at which the attribute writes of one client are logged. The history has each change.
const LOGGED_EVERY: Duration = Duration::from_secs(1);
/// How many characters of a user's name and of a command are kept.
const NAME_CHARS_MAX: usize = 64;

/// Limits how many users are looked up at a time. Otherwise a burst of clients starts a thread for each.
static LOOKUPS: Semaphore = Semaphore::const_new(2);

/// The credentials of the peer process, as far as the kernel reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerCredentials {
    /// Its effective user.
    pub uid: Option<u32>,
    /// Its effective group.
    pub gid: Option<u32>,
    /// Its process ID.
    pub pid: Option<i32>,
}

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestOrigin {
    /// The process.
    pub peer: PeerCredentials,
    /// The user and the command that the history shows for a change; `None` for read-only requests.
    pub requester: Option<Requester>,
    /// When the request arrived, if it is a client's. Its time limit counts from then.
    pub arrived: Option<Instant>,
}

/// The client process of a connection, which all requests on that connection share.
#[derive(Debug, Default)]
pub(super) struct Process {
    pub(super) peer: PeerCredentials,
    /// The address of a client of the HTTPS API.
    pub(super) address: Option<IpAddr>,
    pub(super) half_close: Arc<HalfClose>,
    /// The name of its user, once it was looked up. Each lookup reads files or asks a server.
    user: OnceCell<String>,
    /// Its user, as last resolved among these grantees.
    person: Mutex<Option<(BTreeSet<Grantee>, Arc<Person>)>>,
    /// The number of attribute writes since the last log entry; `None` if there was no entry within the last second.
    untold: Mutex<Option<u64>>,
}

impl Process {
    pub(super) fn new(peer: PeerCredentials) -> Self {
        let mut process = Self::default();
        process.peer = peer;
        process
    }

    /// Creates a client on another host.
    pub(super) fn at(address: IpAddr) -> Self {
        let mut process = Self::default();
        process.address = Some(address);
        process
    }

    /// Logs a request that sets attributes: the first one at once, and those that follow once a second with their
    /// number.
    fn log_write(self: &Arc<Self>) {
        if let Some(untold) = self.untold().as_mut() {
            return *untold += 1;
        }
        *self.untold() = Some(0);
        self.log_writes(1);
        let process = Arc::clone(self);
        tokio::spawn(async move {
            loop {
                sleep(LOGGED_EVERY).await;
                let mut untold = process.untold();
                let Some(times) = untold.take().filter(|times| *times > 0) else { return };
                *untold = Some(0);
                process.log_writes(times);
            }
        });
    }

    fn person(&self) -> MutexGuard<'_, Option<(BTreeSet<Grantee>, Arc<Person>)>> {
        self.person.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn untold(&self) -> MutexGuard<'_, Option<u64>> {
        self.untold.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn log_writes(&self, times: u64) {
        let (PeerCredentials { uid, pid, .. }, times) = (self.peer, Some(times).filter(|times| *times > 1));
        let address = self.address.map(tracing::field::display);
        tracing::info!(uid, pid, address, request = "set-attributes", times, "change requested");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Log the writes that are still pending when the daemon stops.
        self.untold().filter(|times| *times > 0).into_iter().for_each(|times| self.log_writes(times));
    }
}

/// The sender of an HTTP request, and how long it waits.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    process: Arc<Process>,
    pub(super) deadline: Duration,
    /// The time that the client has specified, which may exceed the limit of `deadline`.
    asked_deadline: Duration,
    /// Whether the client has set the deadline explicitly. Such a client disconnects only when it gives up.
    pub(super) waits: bool,
    precondition: Option<String>,
    /// The change that it undoes.
    undoes: Option<String>,
    pub(super) answers: Arc<Answers>,
    /// The command, as the client names it.
    command: Option<String>,
    /// The user on whose behalf the request is sent. Only root may set this.
    person: Option<String>,
    /// Its API token, over HTTPS.
    pub(super) bearer: Option<Arc<Bearer>>,
}

impl Caller {
    /// Identifies the sender of a request from its headers.
    pub(super) fn new<'a>(process: Arc<Process>, header: impl Fn(&str) -> Option<&'a str>) -> Self {
        let deadline = header(DEADLINE_HEADER).and_then(|value| value.parse().ok());
        let asked_deadline = deadline.map_or(DEADLINE_DEFAULT, Duration::from_millis);
        // Root could become that user anyway. No other user may act on behalf of others.
        let person = if process.peer.uid == Some(0) { header(USER_HEADER).map(plain) } else { None };
        let mut answers = header(ANSWERS_HEADER).map(Answers::from_header).unwrap_or_default();
        Overrides::add_header_to(header(OVERRIDE_HEADER).unwrap_or_default(), &mut answers);
        Self {
            person: person.filter(|person| !person.is_empty()),
            process,
            bearer: None,
            waits: deadline.is_some(),
            precondition: header(PRECONDITION_HEADER).map(str::to_owned),
            undoes: header(UNDOES_HEADER).map(plain),
            answers: Arc::new(answers),
            deadline: asked_deadline.min(DEADLINE_MAX),
            asked_deadline,
            command: header(COMMAND_HEADER).map(plain).filter(|command| !command.is_empty()),
        }
    }

    /// Returns how long a request of this sender may take.
    pub(super) fn deadline_for(&self, request: &Request) -> Duration {
        match request {
            Request::RunPaced(_) => self.asked_deadline.min(call::RunPaced::DURATION_MAX),
            _ => self.deadline,
        }
    }

    /// Returns the same sender with the time that is left, for one of several requests on its behalf.
    pub(super) fn until(&self, end: tokio::time::Instant) -> Self {
        Self { deadline: end.saturating_duration_since(tokio::time::Instant::now()), ..self.clone() }
    }

    /// Returns the same sender with a precondition for its writes.
    pub(super) fn with_precondition(self, precondition: Option<String>) -> Self {
        Self { precondition, ..self }
    }

    /// Returns the same sender with the overrides from the body of its request, beside those from its header.
    pub(super) fn with_overrides(mut self, overrides: &Overrides) -> Self {
        overrides.add_to(Arc::make_mut(&mut self.answers));
        self
    }

    /// Logs a request.
    pub(super) fn log(&self, request: &Request) {
        let PeerCredentials { uid, pid, .. } = self.process.peer;
        let address = self.process.address.map(tracing::field::display);
        let token = self.bearer.as_ref().map(|bearer| &bearer.token.name);
        if request.is_read_only() || request.follows_action() || matches!(request, Request::ReportSightings { .. }) {
            tracing::debug!(uid, pid, address, token, request = request.kind(), "asked");
        } else if matches!(request, Request::SetAttributes { .. } | Request::SetAttributesIf { .. }) {
            self.process.log_write();
        } else if request.needs() == Needs::Seat && !matches!(request, Request::PlanUndo { .. }) {
            tracing::info!(uid, pid, address, token, request = request.kind(), "change requested");
        } else {
            tracing::info!(uid, pid, address, token, request = request.kind(), "asked");
        }
    }

    /// Returns the user of the client process, with the grantees that match that user.
    pub(super) async fn person(&self, grantees: BTreeSet<Grantee>) -> Result<Arc<Person>, Refusal> {
        if let Some((known, person)) = &*self.process.person()
            && *known == grantees
        {
            return Ok(Arc::clone(person));
        }
        let PeerCredentials { uid, gid, .. } = self.process.peer;
        let look_up = move || {
            let person = Account::without_group_names(uid?, gid).ok()?.among(&grantees);
            Some((grantees, Arc::new(person)))
        };
        let Some((grantees, person)) = run_lookup(GROUPS_WITHIN, look_up).await else {
            let message = "the groups of this user cannot be looked up, so their rights are unknown";
            return Err(Refusal::new(
                ErrorCode::TryAgain,
                message,
                "use sudo, or check why `id` or `getent group` fails",
            ));
        };
        *self.process.person() = Some((grantees, Arc::clone(&person)));
        Ok(person)
    }

    /// Returns the user name of its API token.
    pub(super) fn token_user(&self) -> Option<String> {
        token_user(&self.bearer.as_ref()?.text.0)
    }

    /// Returns the address of a client on another host.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.process.address
    }

    /// Returns the last result of [`Self::person`] on this connection.
    pub(super) fn known_person(&self) -> Option<Arc<Person>> {
        self.process.person().as_ref().map(|(_, person)| Arc::clone(person))
    }

    /// Returns the sender to record for a request: the user's ID if the system does not return the name in time.
    pub(super) async fn asker(
        &self,
        request: &Request,
        limited: Option<Arc<Person>>,
    ) -> Result<RequestOrigin, Refusal> {
        let peer = self.process.peer;
        let origin = RequestOrigin { peer, requester: None, arrived: Some(clock::now().boot) };
        let user = match (self.token_user().or_else(|| self.person.clone()), peer.uid) {
            _ if request.is_read_only() && limited.is_none() => return Ok(origin),
            (Some(user), _) => user,
            (None, Some(uid)) => self.process.user.get_or_init(|| name_of(uid, peer.pid)).await.clone(),
            (None, None) => return Ok(origin),
        };
        let command = self.command.clone().unwrap_or_else(|| default_command(request).to_owned());
        let invalid = || Refusal::new(ErrorCode::Usage, format!("invalid header {PRECONDITION_HEADER}"), "");
        let parse = |text| Precondition::parse(text).map(Arc::new).ok_or_else(invalid);
        let precondition = self.precondition.as_deref().map(parse).transpose()?;
        let mut is_only_root = false;
        if peer.uid == Some(0) && matches!(request, Request::CreateToken(_)) {
            let user = user.clone();
            is_only_root =
                run_lookup(GROUPS_WITHIN, move || token_owners::is_administrator(&user)).await == Some(false);
        }
        let mut requester = Requester {
            limited,
            is_only_root,
            precondition,
            answers: Some(Arc::clone(&self.answers)),
            ..Requester::new(user, command)
        };
        if let Some(change) = &self.undoes {
            requester.set_undoes(change);
        }
        Ok(RequestOrigin { requester: Some(requester), ..origin })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        let process = parts.extensions.get().cloned().unwrap_or_default();
        let caller = Self::new(process, |name| parts.headers.get(name).and_then(|value| value.to_str().ok()));
        Ok(Self { bearer: parts.extensions.get().cloned(), ..caller })
    }
}

/// Returns the name of a user, or the ID if the system does not return a name in time. For root, it is the name of the
/// person who logged in.
async fn name_of(uid: u32, pid: Option<i32>) -> String {
    let look_up = move || {
        let person = if uid == 0 { pid.and_then(|pid| login_user(pid.cast_unsigned())) } else { None };
        person.or_else(|| Some(User::from_uid(Uid::from_raw(uid)).ok()??.name))
    };
    match run_lookup(NAME_WITHIN, look_up).await {
        Some(name) => plain(&name),
        None => uid.to_string(),
    }
}

/// Queries the system's user database on another thread. Returns `None` if that finds nothing in time.
async fn run_lookup<T: Send + 'static>(
    within: Duration,
    look_up: impl FnOnce() -> Option<T> + Send + 'static,
) -> Option<T> {
    let _turn = timeout(TURN_WITHIN, LOOKUPS.acquire()).await;
    timeout(within, tokio::task::spawn_blocking(look_up)).await.ok()?.ok()?
}

/// Truncates a name to the length that is kept, without control characters.
fn plain(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(NAME_CHARS_MAX).collect()
}

/// Returns the name under which the request of a client that names no command is recorded.
fn default_command(request: &Request) -> &'static str {
    match request {
        Request::Drain(call::Drain { drain: false, .. }) => "undrain",
        other => other.kind(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test]
    async fn a_lookup_waits_for_its_turn_but_not_for_lookups_that_hang() {
        let patience = Duration::from_secs(60);
        assert_eq!(run_lookup(patience, || Some("first")).await, Some("first"));

        let hanging = LOOKUPS.acquire_many(2).await;
        let began = Instant::now();
        assert_eq!(run_lookup(patience, || Some("second")).await, Some("second"));
        assert!(began.elapsed() >= TURN_WITHIN);
        drop(hanging);
    }
}
