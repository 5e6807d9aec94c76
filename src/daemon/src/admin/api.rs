//! The steps common to every API request, whichever way it arrived: the socket's access check, logging and the timeout.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use collective_api::{ErrorCode, MachineSummary, Refusal, Request, Response, Right};
use collective_core::core::Answer;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::Counts;
use super::caller::{Caller, RequestOrigin};

/// How many event streams one socket serves at once: fewer than clients, so that streams never block requests.
pub(super) const STREAMS_MAX: usize = 32;
/// How much longer than its client's limit a request may run, since a late answer is more useful than none.
const GRACE: Duration = Duration::from_millis(100);

/// The daemon, as the local API sees it.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Answers one request.
    ///
    /// Except for actions, the request runs to its end even if the client disconnects. It should be answered within
    /// `deadline`, and is dropped a moment later.
    async fn request(&self, request: Request, by: RequestOrigin, deadline: Duration) -> Answer;
}

/// What the clients of a socket may request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everything.
    Full,
    /// What the rights of the client's user allow.
    Rights,
    /// Only requests that [`Request::is_read_only`] allows.
    ReadOnly,
}

/// The state that all clients of a socket share.
#[derive(Clone)]
pub(super) struct Api {
    handler: Arc<dyn Handler>,
    pub(super) access: Access,
    pub(super) streams: Arc<Semaphore>,
    pub(super) counts: Arc<Counts>,
    pub(super) latest_log: Arc<super::dashboard::log::LatestLog>,
}

impl Api {
    pub(super) fn new(handler: Arc<dyn Handler>, access: Access, counts: Arc<Counts>) -> Self {
        Self { handler, access, streams: Arc::new(Semaphore::new(STREAMS_MAX)), counts, latest_log: Arc::default() }
    }

    /// Answers a request of the page itself, whoever looks at it. The page decides what it may show of the answer.
    pub(super) async fn ask_as_daemon(&self, request: Request, within: Duration) -> Option<Response> {
        let answer = self.handler.request(request, RequestOrigin::default(), within);
        timeout(within + GRACE, answer).await.ok().map(Answer::whole)
    }

    /// Answers a request in a task of its own, so that a client that disconnects does not interrupt a change halfway.
    pub(super) async fn ask(&self, request: Request, caller: &Caller) -> Answer {
        let is_run = matches!(request, Request::Run { .. });
        let (api, caller) = (self.clone(), caller.clone());
        let work = tokio::spawn(async move { api.ask_in_place(request, &caller).await });
        // Actions take long, so they end when their client disconnects.
        let _ends_with_client = is_run.then(|| AbortOnDrop(work.abort_handle()));
        work.await.unwrap_or_else(|error| {
            tracing::error!(%error, "answering a request failed");
            let hint = "see the daemon's log and report it";
            Refusal::new(ErrorCode::Internal, "the daemon failed while answering", hint).into()
        })
    }

    /// Returns the states and reservations of all machines.
    pub(super) async fn machines(&self, caller: &Caller) -> MachineSummary {
        match self.ask(Request::Machines { nodes: None, each: false }, caller).await.whole() {
            Response::Machines(found) => found.summary,
            _ => MachineSummary::default(),
        }
    }

    /// Returns whether a client may send an import, which may be large.
    pub(super) async fn may_import(&self, caller: &Caller) -> bool {
        if self.access != Access::Rights {
            return self.access == Access::Full;
        }
        let Ok(person) = caller.person().await else { return false };
        let request = Request::Rights { person: Some((*person).clone()), right: Some(Right::Edit), nodes: None };
        matches!(self.ask(request, caller).await.whole(), Response::Rights(_))
    }

    /// Checks a request against the access of its socket, logs it, and returns an answer in time.
    pub(super) async fn ask_in_place(&self, request: Request, caller: &Caller) -> Answer {
        if self.access == Access::ReadOnly && !request.is_read_only() {
            return Refusal::new(
                ErrorCode::Permission,
                format!("the status socket does not answer `{}`: it only reads", request.kind()),
                "use admin.sock, as root or as a member of the group `collective`; with rights, users.sock",
            )
            .into();
        }
        caller.log(&request);
        let limited = match self.access {
            Access::Rights if !request.is_read_only() => match caller.person().await {
                Ok(person) => Some(person),
                Err(refusal) => return refusal.into(),
            },
            _ => None,
        };
        let (by, deadline) = (caller.asker(&request, limited).await, caller.deadline);
        let (is_write, began) = (request.is_write(), Instant::now());
        let answer =
            timeout(deadline + GRACE, self.handler.request(request, by, deadline)).await.unwrap_or_else(|_| {
                let message = format!("no answer within {}", humantime::format_duration(deadline));
                Refusal::new(ErrorCode::TimedOut, message, "collective status; or allow more time with --timeout")
                    .into()
            });
        if is_write {
            let refused = match &answer {
                Answer::Whole(Response::Error(refused)) => Some(refused.error.code),
                _ => None,
            };
            self.counts.wrote(refused, began.elapsed());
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
