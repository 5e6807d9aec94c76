//! Sends requests to a Redfish service: authentication and sessions, redirects, ETags, tasks, retries and parallel
//! reads.

pub(super) mod brief;
mod single;

use std::io::ErrorKind;
use std::ops::Deref;
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

pub(super) use self::single::Upload;
use super::auth::{Scheme, offers_basic};
use super::connection::{Connection, Offer};
use super::document::{Document, Fields as _, bare, link_of};
use super::http::{Answer, TOO_LARGE, too_large};
use super::pace::Pace;
use super::wire::{Call, SESSIONS, account_in, demands_new_password, error_message, local, mentions, reason};
use crate::interrupt::Logout;
use crate::{Access, CommandError, printable};

pub(super) const ROOT: &str = "/redfish/v1/";
/// Maximum number of redirects that are followed within the service.
const REDIRECTS_MAX: usize = 3;

/// A Redfish resource with its ETag.
#[derive(Clone)]
pub(super) struct Resource {
    path: String,
    version: Option<String>,
    json: Rc<Value>,
    /// The bytes and the JSON values of its text.
    pub(super) size: (usize, usize),
}

impl Resource {
    /// Returns the document in a response, if it has one.
    pub(super) fn of(path: &str, answer: &Answer) -> Option<Self> {
        let body = String::from_utf8_lossy(&answer.body);
        let mut json = serde_json::from_str(body.trim_start_matches('\u{feff}')).ok().filter(Value::is_object)?;
        // Members in a list may lack the link to themselves, by which others name them.
        let list = bare(path.split('?').next().unwrap_or(path));
        for member in json.get_mut("Members").and_then(Value::as_array_mut).into_iter().flatten() {
            if is_expanded(path)
                && link_of(member).is_none()
                && let Some(link) = member.text("/Id").map(|id| format!("{list}/{id}"))
                && let Some(fields) = member.as_object_mut()
            {
                fields.insert("@odata.id".to_owned(), link.into());
            }
        }
        let version = answer.header("ETag").or_else(|| json.text("/@odata.etag")).map(str::to_owned);
        (answer.status == 200 && json.get("error").is_none()).then(|| Self {
            path: path.to_owned(),
            version,
            json: Rc::new(json),
            size: (answer.body.len(), answer.values),
        })
    }

    /// Stands for a document that may be changed but not read.
    pub(super) fn unread(path: &str) -> Self {
        Self { path: path.to_owned(), version: None, json: Rc::default(), size: (0, 0) }
    }

    /// Returns the same version of the document under another spelling of its path.
    pub(super) fn moved_to(&self, path: String) -> Self {
        Self { path, ..self.clone() }
    }

    pub(super) fn document(&self) -> Document<'_> {
        Document { path: &self.path, json: &self.json }
    }
}

impl Deref for Resource {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.json
    }
}

/// A document, none if the service does not have it, or why it could not be read.
pub(super) type Found = Result<Option<Resource>, CommandError>;

/// A service's response to a change.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Done,
    /// The BMC has begun a task that has not ended yet.
    Begun,
    Refused {
        status: u16,
        reason: String,
    },
}

impl Reply {
    pub(super) fn done(self) -> Result<(), CommandError> {
        match self {
            Self::Done => Ok(()),
            Self::Begun => {
                Err(CommandError::Unanswered("the BMC accepted the request, but has not completed it yet".to_owned()))
            }
            Self::Refused { reason, .. } => Err(CommandError::Refused(reason)),
        }
    }

    /// Like [`Self::done`], but a task that is still running also counts as a success.
    pub(super) fn accepted(self) -> Result<(), CommandError> {
        if self == Self::Begun { Ok(()) } else { self.done() }
    }
}

/// Why there is no response.
#[derive(derive_more::From)]
enum RequestFailure {
    /// Nothing that can be understood came back, though the request may have arrived.
    NoAnswer,
    #[from]
    Failed(CommandError),
}

/// The token of a session, and the path at which it is deleted.
struct Session {
    token: String,
    path: Option<String>,
}

/// A Redfish service. It keeps its connections, and ends its session when it is dropped.
pub(super) struct Service<'a> {
    pub(super) access: &'a Access,
    offer: Offer,
    /// The idle connections, with the most recently used one last.
    idle: Vec<Connection>,
    session: Option<Session>,
    /// Whether the authentication scheme has been chosen.
    is_negotiated: bool,
    /// The scheme that is known to work with this BMC.
    scheme: Option<Scheme>,
    /// Whether the credentials were rejected. Nothing is sent afterwards, because every attempt counts towards a
    /// lockout.
    is_rejected: bool,
    /// The path of the account, if the BMC demands that its password is changed first.
    pub(super) expired_account: Option<String>,
    pub(super) began: Instant,
    connected_in: Duration,
    /// None before the first document.
    pace: Option<Pace>,
    /// Since when [`Self::read_some`] waits for a busy service.
    busy_since: Option<Instant>,
}

/// Returns why a document was not requested.
pub(super) fn too_late() -> CommandError {
    CommandError::Unreachable("the BMC is too slow".to_owned())
}

impl<'a> Service<'a> {
    /// Connects, but does not log in yet.
    pub(super) fn connect(access: &'a Access) -> Result<Self, CommandError> {
        let (began, mut offer) = (Instant::now(), Offer::Usual);
        let idle = vec![Connection::open(access, &mut offer, access.timeouts.answer)?];
        Ok(Self {
            access,
            offer,
            idle,
            session: None,
            is_negotiated: false,
            scheme: Scheme::load(access),
            is_rejected: false,
            expired_account: None,
            began,
            connected_in: began.elapsed(),
            pace: None,
            busy_since: None,
        })
    }

    /// Reads a mandatory resource. A service that is starting may briefly report it as missing.
    pub(super) fn get(&mut self, path: &str) -> Result<Resource, CommandError> {
        let began = Instant::now();
        loop {
            if let Some(resource) = self.find(path)? {
                return Ok(resource);
            }
            if !self.pause(began) {
                return Err(starting(path));
            }
        }
    }

    /// Reads a resource. A service that is starting may briefly return errors or invalid responses.
    pub(super) fn find(&mut self, path: &str) -> Found {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let words = match self.send(path, Call::GET) {
                Ok(answer) => match found(path, &answer) {
                    Some(found) => {
                        self.pace.get_or_insert_with(|| Pace::new(asked.elapsed() + self.connected_in));
                        return Ok(found);
                    }
                    None => error_message(self.access, &answer),
                },
                Err(RequestFailure::NoAnswer) => None,
                Err(RequestFailure::Failed(error)) => return Err(error),
            };
            if !self.pause(began) {
                let busy = |words| CommandError::Unreachable(format!("the BMC is starting or busy: {words}"));
                return Err(words.map_or_else(|| starting(path), busy));
            }
        }
    }

    /// Sleeps before a retry. Returns false if the time for retries is up.
    pub(super) fn pause(&self, began: Instant) -> bool {
        let has_time = began.elapsed() <= self.access.timeouts.recovery;
        if has_time {
            std::thread::sleep(self.access.timeouts.pause);
        }
        has_time
    }

    /// Returns how long the next response of [`Self::read_some`] may take. What was read by then is printed, before the
    /// action is ended.
    fn time_left(&self) -> Duration {
        let timeouts = self.access.timeouts;
        timeouts.reading.saturating_sub(self.began.elapsed()).min(timeouts.answer)
    }

    /// Reads the first few of the given resources in parallel, and always at least one.
    pub(super) fn read_some<'p>(&mut self, paths: &[&'p str]) -> Vec<(&'p str, Found)> {
        if self.is_rejected {
            return paths.iter().map(|path| (*path, Err(CommandError::Login))).collect();
        }
        self.access.interrupt.halt_if_received();
        let timeout = self.time_left();
        if timeout < self.access.timeouts.answer / 4 {
            return paths.iter().map(|path| (*path, Err(too_late()))).collect();
        }
        let mut pace = self.pace.unwrap_or_else(|| Pace::new(Duration::ZERO));
        let (now, later) = paths.split_at(pace.width().min(paths.len()));
        if let [path] = now {
            return vec![(path, self.read_alone(path))];
        }
        let began = Instant::now();
        let outcomes = self.request_in_parallel(now, pace.connects_within().min(timeout), timeout);
        pace.answered(now.len(), began.elapsed(), later.len());
        let connected = outcomes.iter().flatten().count();
        if connected < now.len() {
            pace.limit(connected);
        }
        let (mut read, mut again) = (Vec::new(), Vec::new());
        for (path, outcome) in now.iter().zip(outcomes) {
            match outcome {
                Some(Ok(answer)) => match found(path, &answer) {
                    Some(found) => read.push((*path, Ok(found))),
                    None => again.push((*path, matches!(answer.status, 401 | 408 | 429 | 502..=504))),
                },
                Some(Err(ErrorKind::TimedOut)) if is_expanded(path) => read.push((*path, Err(CommandError::silent()))),
                Some(Err(TOO_LARGE)) => read.push((*path, Err(too_large()))),
                Some(Err(_)) => again.push((*path, true)),
                None => {}
            }
        }
        for (path, looks_overrun) in again {
            let found = self.read_alone(path);
            // If the request also fails alone, concurrency was not the cause.
            if looks_overrun && found.is_ok() {
                pace.limit(1);
            }
            read.push((path, found));
        }
        self.idle.drain(..self.idle.len().saturating_sub(pace.width()));
        self.pace = Some(pace);
        read
    }

    /// Sends each request over a connection of its own. The outcome is none if there was no connection for it.
    fn request_in_parallel(
        &mut self,
        paths: &[&str],
        connects_within: Duration,
        timeout: Duration,
    ) -> Vec<Option<Result<Answer, ErrorKind>>> {
        let (access, offer, token) = (self.access, self.offer, self.session.as_ref().map(|session| &*session.token));
        let ask = move |path: &str, mut kept: Option<Connection>| {
            let Ok(path) = local(access, path) else { return Some((Err(ErrorKind::InvalidInput), kept)) };
            let request = Call::GET.written(access, token, &path);
            loop {
                let is_new = kept.is_none();
                let open = || Connection::open(access, &mut { offer }, connects_within).ok();
                let mut connection = kept.take().or_else(open)?;
                match connection.exchange(request.as_bytes(), timeout) {
                    Ok(answer) => {
                        let kept = answer.keeps_open.then_some(connection);
                        return Some((Ok(answer), kept));
                    }
                    Err(error) if is_new || matches!(error.kind(), ErrorKind::TimedOut | TOO_LARGE) => {
                        return Some((Err(error.kind()), None));
                    }
                    // The service has closed a connection that was idle.
                    Err(_) => {}
                }
            }
        };
        let idle = &mut self.idle;
        std::thread::scope(|scope| {
            let threads = paths.iter().map(|path| {
                let kept = idle.pop();
                std::thread::Builder::new().spawn_scoped(scope, move || ask(path, kept)).ok()
            });
            let threads: Vec<_> = threads.collect();
            let outcomes = threads.into_iter().map(|thread| {
                let (outcome, kept) = thread?.join().ok()??;
                idle.extend(kept);
                Some(outcome)
            });
            outcomes.collect()
        })
    }

    /// Reads one resource of a batch. The whole batch shares one time limit for retries while the service is busy.
    fn read_alone(&mut self, path: &str) -> Found {
        let mut is_first = true;
        loop {
            if self.time_left() < self.access.timeouts.answer / 4 {
                return Err(too_late());
            }
            let (is_busy, error) = match self.send_within(path, Call::GET, self.time_left()) {
                Ok(answer) => match found(path, &answer) {
                    Some(found) => return Ok(found),
                    None if answer.status == 200 => {
                        (false, CommandError::Refused("the BMC's response is not valid Redfish".to_owned()))
                    }
                    None => (matches!(answer.status, 429 | 503), CommandError::Refused(reason(self.access, &answer))),
                },
                Err(RequestFailure::NoAnswer) => (false, CommandError::silent()),
                Err(_) if self.time_left().is_zero() => return Err(too_late()),
                Err(RequestFailure::Failed(error)) => return Err(error),
            };
            let waits = is_busy && !is_expanded(path) && {
                let since = *self.busy_since.get_or_insert_with(Instant::now);
                self.pause(since)
            };
            if !waits && !std::mem::take(&mut is_first) {
                return Err(error);
            }
        }
    }

    /// Sends a command. It is not repeated without a response, because it may have been carried out.
    pub(super) fn post(&mut self, path: &str, body: &Value) -> Result<Reply, CommandError> {
        self.change(path, Call { method: "POST", body: Some(body), ..Call::GET })
    }

    pub(super) fn delete(&mut self, path: &str) -> Result<Reply, CommandError> {
        self.change(path, Call::DELETE)
    }

    /// Changes a document that was just read.
    pub(super) fn patch(&mut self, resource: &Resource, body: &Value) -> Result<Reply, CommandError> {
        // Some services reject their own ETag, some require it without the weak prefix `W/`, and some accept only `*`.
        let version = resource.version.as_deref();
        let strong = version.and_then(|version| version.strip_prefix("W/"));
        let call = |version| Call { method: "PATCH", body: Some(body), version, ..Call::GET };
        let mut reply = self.change(&resource.path, call(version))?;
        for version in strong.map(Some).into_iter().chain([Some("*"), None]) {
            if !matches!(reply, Reply::Refused { status: 412 | 428, .. }) {
                break;
            }
            reply = self.change(&resource.path, call(version))?;
        }
        Ok(reply)
    }

    fn change(&mut self, path: &str, call: Call<'_>) -> Result<Reply, CommandError> {
        let began = Instant::now();
        let mut sent = self.send(path, call);
        while sent.as_ref().is_ok_and(is_refused_during_post) && self.pause(began) {
            sent = self.send(path, call);
        }
        match sent {
            Ok(answer) if answer.status == 202 => self.follow(answer),
            Ok(answer) if answer.status / 100 == 2 => Ok(Reply::Done),
            Ok(answer) => Ok(Reply::Refused { status: answer.status, reason: reason(self.access, &answer) }),
            Err(RequestFailure::NoAnswer) => Err(CommandError::unanswered()),
            Err(RequestFailure::Failed(error)) => Err(error),
        }
    }

    /// Polls the task that a change has started. A failed task is an error rather than a refusal, because the change
    /// may be partly applied.
    fn follow(&mut self, mut answer: Answer) -> Result<Reply, CommandError> {
        let json = |answer: &Answer| serde_json::from_slice::<Value>(&answer.body).unwrap_or_default();
        let task = json(&answer);
        let own = task.at("/TaskState").and_then(|_| task.text("/@odata.id"));
        let place = own.or(answer.header("Location")).or(task.text("/TaskMonitor")).map(str::to_owned);
        let (began, mut is_first) = (Instant::now(), true);
        loop {
            let task = json(&answer);
            let has_failed = match (task.text("/TaskState"), answer.status) {
                (Some("Exception" | "Killed" | "Cancelled"), _) => Some(true),
                (Some("Completed"), _) => Some(task.text("/TaskStatus") == Some("Critical")),
                // The task waits for the node's next boot.
                (Some("Pending"), _) if !is_first => return Ok(Reply::Done),
                (Some(_), _) | (None, 202 | 503) => None,
                // Services soon delete finished tasks.
                (None, status) => Some(status >= 400 && !matches!(status, 404 | 405 | 410)),
            };
            let place = match (has_failed, &place) {
                (Some(true), _) => {
                    let words = error_message(self.access, &answer).unwrap_or_else(|| "no reason given".to_owned());
                    return Err(CommandError::Refused(format!(
                        "the BMC accepted the request, but its task failed: {words}"
                    )));
                }
                (Some(false), _) | (None, None) => return Ok(Reply::Done),
                (None, Some(place)) => place,
            };
            if !std::mem::take(&mut is_first) && !self.pause(began) {
                return Ok(Reply::Begun);
            }
            let Ok(next) = self.send(place, Call::GET) else { return Ok(Reply::Begun) };
            answer = next;
        }
    }

    fn send(&mut self, path: &str, call: Call<'_>) -> Result<Answer, RequestFailure> {
        self.send_within(path, call, self.access.timeouts.answer)
    }

    /// Sends a request, logs in if the service wants a session, and follows redirects.
    fn send_within(&mut self, path: &str, call: Call<'_>, timeout: Duration) -> Result<Answer, RequestFailure> {
        let mut path = local(self.access, path)?;
        for _ in 0..=REDIRECTS_MAX {
            let answer = self.authenticated(&path, call, timeout)?;
            match answer.status {
                401 | 403 => return Err(self.access_error(&answer, answer.status == 401).into()),
                307 | 308 => {}
                // These redirects would turn a write into a GET.
                301..=303 if call.method == "GET" => {}
                _ => return Ok(answer),
            }
            path = local(self.access, answer.header("Location").unwrap_or_default())?;
        }
        Err(CommandError::Refused("the BMC sent too many redirects".to_owned()).into())
    }

    /// Sends a request with credentials. A wrong password costs one failed login, except on a service that advertises
    /// neither scheme and has never accepted a login from this host.
    fn authenticated(&mut self, path: &str, call: Call<'_>, timeout: Duration) -> Result<Answer, RequestFailure> {
        let access = self.access;
        if !self.is_negotiated {
            self.negotiate(path, timeout)?;
            self.is_negotiated = true;
        }
        let mut answer = self.request(path, call, timeout)?;
        if answer.status == 401 && self.session.is_none() && !offers_basic(&answer) && !demands_new_password(&answer) {
            if self.scheme == Some(Scheme::Basic) {
                // Basic authentication may have been disabled since.
                Scheme::forget(access);
            } else if self.log_in()? {
                answer = self.request(path, call, timeout)?;
            }
        }
        if self.scheme.is_none() && answer.status == 200 {
            self.remember(if self.session.is_some() { Scheme::Session } else { Scheme::Basic });
        }
        Ok(answer)
    }

    /// Opens a session if that is the only safe way to try the password. Requests without credentials find that out.
    fn negotiate(&mut self, path: &str, timeout: Duration) -> Result<(), RequestFailure> {
        match self.scheme {
            Some(Scheme::Basic) => return Ok(()),
            Some(Scheme::Session) => return self.log_in().map(drop),
            None => {}
        }
        let anonymous = Call { is_anonymous: true, ..Call::GET };
        let challenge = self.request(path, anonymous, timeout)?;
        if challenge.status != 401 || offers_basic(&challenge) {
            return Ok(());
        }
        let root = Resource::of(ROOT, &self.request(ROOT, anonymous, timeout)?);
        if root.is_none_or(|root| root.at("/Links/Sessions").or(root.at("/SessionService")).is_none()) {
            return Ok(());
        }
        match self.log_in() {
            // The password is right, so it is safe to check whether later calls can do without a session.
            Ok(true) if self.access.cache.is_some() => {
                let session = self.session.take();
                let answer = self.request(path, Call::GET, timeout);
                self.session = session;
                if answer?.status == 200 {
                    self.remember(Scheme::Basic);
                }
                Ok(())
            }
            // Basic authentication may work although no session is free.
            Err(RequestFailure::Failed(error)) if error == no_session() => Ok(()),
            result => result.map(drop),
        }
    }

    fn remember(&mut self, scheme: Scheme) {
        self.scheme = Some(scheme);
        scheme.store(self.access);
    }

    /// Returns why access was denied. The password is reported as wrong only if the service names no other reason.
    fn access_error(&mut self, answer: &Answer, at_login: bool) -> CommandError {
        if mentions(answer, "SessionLimit") {
            no_session()
        } else if demands_new_password(answer) {
            self.expired_account = account_in(answer);
            CommandError::PasswordExpired
        } else if at_login {
            self.is_rejected = true;
            CommandError::Login
        } else {
            CommandError::Refused(reason(self.access, answer))
        }
    }

    /// Sends one request, unless the login was rejected or the process is terminating.
    fn request(&mut self, path: &str, call: Call<'_>, timeout: Duration) -> Result<Answer, RequestFailure> {
        if self.is_rejected {
            return Err(CommandError::Login.into());
        }
        let connection = self.connection(timeout)?;
        self.access.interrupt.halt_if_received();
        self.exchange(connection, path, call, timeout)
    }

    /// Returns an idle connection, or opens a new one.
    fn connection(&mut self, timeout: Duration) -> Result<Connection, CommandError> {
        match self.idle.pop() {
            Some(connection) => Ok(connection),
            None => Connection::open(self.access, &mut self.offer, timeout),
        }
    }

    fn exchange(
        &mut self,
        mut connection: Connection,
        path: &str,
        call: Call<'_>,
        timeout: Duration,
    ) -> Result<Answer, RequestFailure> {
        let request = call.written(self.access, self.session.as_ref().map(|session| &*session.token), path);
        // The others would be idle for long, and a command must not go into one that the service has closed.
        if call.method != "GET" {
            self.idle.clear();
        }
        match connection.exchange(request.as_bytes(), timeout) {
            Ok(answer) => {
                self.idle.extend(answer.keeps_open.then_some(connection));
                Ok(answer)
            }
            Err(error) if error.kind() == ErrorKind::TimedOut && call.method == "GET" => {
                Err(CommandError::silent().into())
            }
            Err(error) if error.kind() == TOO_LARGE && call.method == "GET" => Err(too_large().into()),
            Err(_) => {
                self.idle.clear();
                Err(RequestFailure::NoAnswer)
            }
        }
    }

    /// Opens a session, and returns false if the service has no sessions. BMCs allow only a few at a time.
    fn log_in(&mut self) -> Result<bool, RequestFailure> {
        let login = json!({ "UserName": self.access.user, "Password": self.access.password });
        let call = Call { method: "POST", body: Some(&login), version: None, is_anonymous: true };
        let access = self.access;
        let connection = self.connection(access.timeouts.answer)?;
        let mut logout = access.interrupt.logout();
        let answer = self.exchange(connection, SESSIONS, call, access.timeouts.answer)?;
        let token = answer.header("X-Auth-Token").filter(|token| !token.contains(char::is_control));
        match (answer.status, token) {
            (200..=299, Some(token)) => {
                let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
                let path = answer.header("Location").or(link_of(&body)).and_then(|link| local(access, link).ok());
                *logout = path.as_ref().map(|path| logout_on_signal(access, self.offer, token, path));
                self.session = Some(Session { token: token.to_owned(), path });
                Ok(true)
            }
            (404 | 405 | 501, _) => Ok(false),
            (400 | 401 | 403, _) => Err(self.access_error(&answer, true).into()),
            _ => Err(no_session().into()),
        }
    }
}

/// Returns whether an iLO has refused a change because the machine is in its power-on self-test.
fn is_refused_during_post(answer: &Answer) -> bool {
    answer.status >= 400 && String::from_utf8_lossy(&answer.body).contains("UnableToModifyDuringSystemPOST")
}

impl Drop for Service<'_> {
    fn drop(&mut self) {
        let Some(path) = self.session.as_ref().and_then(|session| session.path.clone()) else { return };
        let access = self.access;
        let timeout = access.timeouts.answer / 3;
        let mut logout = access.interrupt.logout();
        if let Ok(connection) = self.connection(timeout) {
            let _ = self.exchange(connection, &path, Call::DELETE, timeout);
        }
        *logout = None;
    }
}

/// Returns a function that deletes a session over a connection of its own.
fn logout_on_signal(access: &Access, mut offer: Offer, token: &str, path: &str) -> Logout {
    let request = Call::DELETE.written(access, Some(token), path);
    let access = access.clone();
    Box::new(move || {
        let timeout = access.timeouts.answer / 3;
        if let Ok(mut connection) = Connection::open(&access, &mut offer, timeout) {
            let _ = connection.exchange(request.as_bytes(), timeout);
        }
    })
}

/// Returns the resource in a response, or its absence. The outer `None` means that the response is inconclusive.
fn found(path: &str, answer: &Answer) -> Option<Option<Resource>> {
    let is_missing = matches!(answer.status, 204 | 400 | 404 | 405 | 410 | 501) && !mentions(answer, "SessionLimit");
    if is_missing {
        return Some(None);
    }
    // Some send this error with status 200.
    Resource::of(path, answer)
        .map(Some)
        .or_else(|| (answer.status == 200 && mentions(answer, "ResourceMissing")).then_some(None))
}

/// Returns whether a list is requested with its members. If that fails, it is requested without.
fn is_expanded(path: &str) -> bool {
    path.contains("?$expand=")
}

fn starting(path: &str) -> CommandError {
    let what = "the BMC is starting, or does not support Redfish: no valid resource at";
    CommandError::Unreachable(format!("{what} {}", printable(path)))
}

fn no_session() -> CommandError {
    CommandError::Refused("the BMC has reached its session limit".to_owned())
}
