//! The steps common to every API request, whichever way it arrived: the socket's access check, logging and the timeout.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use collective_api::{ErrorCode, MachineSummary, Person, Refusal, Request, Response, Right, call};
use collective_planner::lookups::streaming::Answer;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::Counts;
use super::caller::{Caller, RequestOrigin};
use super::tokens::{Logins, REVOCATION_DELAY};
use crate::{memory, token_owners};

/// How long event streams share one lookup of the latest event.
const LATEST_EVENT_TTL: Duration = Duration::from_millis(50);
/// How much longer than its client's limit a request may run, since a late answer is more useful than none.
const GRACE: Duration = Duration::from_millis(100);
/// A write that takes this long has probably needed much memory.
const LARGE_WRITE: Duration = Duration::from_secs(1);

/// The daemon, as the local API sees it.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Answers one request.
    ///
    /// The future is dropped if the client leaves, or a moment after `deadline`. A request that has not begun by then
    /// must not begin, and a change that has begun runs to its end.
    async fn request(&self, request: Request, by: RequestOrigin, deadline: Duration) -> Answer;
}

/// The access level of a socket's clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everything.
    Full,
    /// The requests that the rights of the client's user allow.
    Rights,
    /// Only requests that [`Request::is_read_only`] allows.
    ReadOnly,
}

/// The state that all clients of a socket share.
#[derive(Clone)]
pub(super) struct Api {
    handler: Arc<dyn Handler>,
    pub(super) access: Access,
    latest_event: Arc<Mutex<LatestEvent>>,
    pub(super) counts: Arc<Counts>,
    pub(super) dashboard: Arc<super::dashboard::Caches>,
    pub(super) logins: Arc<std::sync::Mutex<Logins>>,
}

/// The cached sequence number of the latest event; 0 if there is none.
#[derive(Default)]
struct LatestEvent {
    seq: u64,
    read_at: Option<Instant>,
}

impl Api {
    pub(super) fn new(handler: Arc<dyn Handler>, access: Access, counts: Arc<Counts>) -> Self {
        Self {
            handler,
            access,
            latest_event: Arc::default(),
            counts,
            dashboard: Arc::default(),
            logins: Arc::default(),
        }
    }

    /// Answers a request of the dashboard, whoever its visitor is. The dashboard decides what it may show of the
    /// response.
    pub(super) async fn ask_as_daemon(&self, request: Request, within: Duration) -> Option<Response> {
        let answer = self.handler.request(request, RequestOrigin::default(), within);
        timeout(within + GRACE, answer).await.ok().map(Answer::whole)
    }

    /// Answers a query of the dashboard with the rights of its viewer. It is not logged, because each refresh sends it.
    pub(super) async fn ask_on_behalf_of(
        &self,
        caller: &Caller,
        request: Request,
        within: Duration,
    ) -> Option<Response> {
        let limited = self.limits_of(caller).await.ok()?;
        let by = caller.asker(&request, limited).await.ok()?;
        timeout(within + GRACE, self.handler.request(request, by, within)).await.ok().map(Answer::whole)
    }

    /// Answers a request in a task of its own, so that a panic becomes an error response.
    pub(super) async fn ask(&self, request: Request, caller: &Caller) -> Answer {
        // R18: the client may have given up while this process was stalled, or while the request waited for its turn.
        // A task that yields continues once the runtime has polled the sockets, so the web server can drop the request.
        if request.is_write() || !request.is_repeatable() {
            let _ = tokio::spawn(tokio::task::yield_now()).await;
        }

        let (api, caller) = (self.clone(), caller.clone());
        let work = tokio::spawn(async move {
            match &caller.bearer {
                // It may go on for days, and the rights of an administrator's token are checked nowhere else.
                Some(bearer) if matches!(request, Request::RunPaced(_)) => tokio::select! {
                    biased;
                    answer = api.authorize_and_execute(request, &caller) => answer,
                    refusal = api.await_revocation(bearer) => refusal.into(),
                },
                _ => api.authorize_and_execute(request, &caller).await,
            }
        });
        let _ends_with_client = AbortOnDrop(work.abort_handle());
        work.await.unwrap_or_else(|error| {
            tracing::error!(%error, "request handler failed");
            let hint = "this is a bug; please report it with the daemon's log";
            Refusal::new(ErrorCode::Internal, "internal error while handling the request", hint).into()
        })
    }

    /// Returns the sequence number of the latest event, or `None` if the daemon does not answer. It is cached, so that
    /// a thousand idle event streams cost the daemon's loop no more than a few.
    pub(super) async fn latest_event(&self, within: Duration) -> Option<u64> {
        let mut latest = self.latest_event.lock().await;
        if latest.read_at.is_none_or(|at| at.elapsed() >= LATEST_EVENT_TTL) {
            let request = Request::Events(call::Events { after: Some(latest.seq), kinds: Vec::new(), limit: Some(0) });
            let Response::Events(found) = self.ask_as_daemon(request, within).await? else { return None };
            *latest = LatestEvent { seq: found.cursor.unwrap_or_default(), read_at: Some(Instant::now()) };
        }
        Some(latest.seq)
    }

    /// Returns the states and reservations of all machines.
    pub(super) async fn machines(&self, caller: &Caller) -> MachineSummary {
        match self.ask(Request::Machines(call::Machines { nodes: None, each: false }), caller).await.whole() {
            Response::Machines(found) => found.summary,
            _ => MachineSummary::default(),
        }
    }

    /// Resolves the user of a client among those who have rights.
    async fn person(&self, caller: &Caller) -> Result<Arc<Person>, Refusal> {
        let request = Request::Rights(call::Rights { person: None, right: None, nodes: None });
        match self.ask_as_daemon(request, caller.deadline).await {
            Some(Response::Rights(found)) => caller.person(found.rights.into_iter().map(|it| it.to).collect()).await,
            Some(Response::Error(refused)) => Err(refused.error),
            _ => Err(Refusal::new(ErrorCode::TryAgain, "the daemon is too busy to check rights", "collective status")),
        }
    }

    /// Returns the person whose rights limit a client; none for an administrator. A token takes the place of the
    /// socket's access.
    async fn limits_of(&self, caller: &Caller) -> Result<Option<Arc<Person>>, Refusal> {
        match (&caller.bearer, caller.token_user()) {
            (Some(bearer), _) if bearer.token.administrator => Ok(None),
            (_, Some(user)) => Ok(Some(Arc::new(Person { user, ..Person::default() }))),
            _ if self.access == Access::Rights => self.person(caller).await.map(Some),
            _ => Ok(None),
        }
    }

    fn is_read_only_for(&self, caller: &Caller) -> bool {
        self.access == Access::ReadOnly && caller.bearer.is_none()
    }

    /// Returns whether a caller has a right for any node.
    pub(super) async fn has_right(&self, caller: &Caller, right: Right) -> bool {
        let person = match self.limits_of(caller).await {
            Ok(Some(person)) => person,
            Ok(None) => return !self.is_read_only_for(caller),
            Err(_) => return false,
        };
        let request =
            Request::Rights(call::Rights { person: Some((*person).clone()), right: Some(right), nodes: None });
        matches!(self.ask(request, caller).await.whole(), Response::Rights(_))
    }

    /// Checks a request against the access of its socket, logs it, and returns an answer in time.
    pub(super) async fn authorize_and_execute(&self, request: Request, caller: &Caller) -> Answer {
        if self.is_read_only_for(caller) && !request.is_read_only() {
            let kind = if let Request::At(at) = &request { at.call.kind() } else { request.kind() };
            return Refusal::new(
                ErrorCode::Permission,
                format!("the status socket is read-only and does not support `{kind}`"),
                "use admin.sock as root or as a member of the group `collective`, or users.sock with granted \
                 rights",
            )
            .into();
        }
        let request = match request.validate() {
            Ok(request) => request,
            Err(refusal) => return refusal.into(),
        };
        caller.log(&request);
        let limited = match caller.known_person() {
            // These requests need no rights, and their responses are the same for all users.
            _ if request.is_read_only() && !request.is_filtered() => None,
            // Each keystroke on a console is a request, and must not wait for the list of rights.
            Some(person) if request.follows_action() => Some(person),
            _ => match self.limits_of(caller).await {
                Ok(person) => person,
                Err(refusal) => return refusal.into(),
            },
        };
        let by = match caller.asker(&request, limited).await {
            Ok(by) => by,
            Err(refusal) => return refusal.into(),
        };
        let deadline = caller.deadline_for(&request);
        let (is_write, began) = (request.is_write(), Instant::now());
        let revokes_token = matches!(request, Request::RevokeToken { .. });
        let creates_token = matches!(request, Request::CreateToken { .. });
        let is_change = request.is_change();
        let mut answer =
            timeout(deadline + GRACE, self.handler.request(request, by, deadline)).await.unwrap_or_else(|_| {
                let outcome = if is_write { "; the change may still take effect" } else { "" };
                let message = format!("no response within {}{outcome}", humantime::format_duration(deadline));
                Refusal::new(ErrorCode::TimedOut, message, "increase --timeout, or check: collective status").into()
            });
        if let Answer::Whole(Response::Done(done)) = &mut answer {
            // Commands that can be no-ops report that themselves.
            done.changed = done.changed.or(is_change.then_some(true));
        }
        if let Answer::Whole(Response::Events(found)) = &mut answer
            && self.is_read_only_for(caller)
        {
            found.hide_discovered();
        }
        if is_write {
            let refused = match &answer {
                Answer::Whole(Response::Error(refused)) => Some(refused.error.code),
                _ => None,
            };
            self.counts.wrote(refused, began.elapsed());
            if began.elapsed() >= LARGE_WRITE {
                memory::release_free_pages();
            }
        }
        if creates_token {
            token_owners::look_now();
        }
        if revokes_token {
            sleep(REVOCATION_DELAY).await;
        }
        answer
    }
}

/// Aborts a task when it is dropped.
pub(super) struct AbortOnDrop(pub(super) AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
