//! The channel that carries requests from the local API to the event loop, and their responses back.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use collective_api::{ErrorCode, Refusal, Request, Response};
use collective_planner::lookups::streaming::Answer;
use tokio::sync::{mpsc, oneshot};

use crate::admin::{Handler, RequestOrigin};

/// How many requests may wait for the loop.
const WAITING_MAX: usize = 256;

/// A request on its way to the loop.
#[derive(Debug)]
pub struct PendingRequest {
    /// The request.
    pub request: Request,
    /// The sender of the request.
    pub by: RequestOrigin,
    /// How long the client waits.
    pub within: Duration,
    /// The channel for the answer; dropped without one if the daemon ends.
    pub answer: oneshot::Sender<Answer>,
}

impl PendingRequest {
    /// Returns a request that the daemon makes itself, and the receiver of its answer.
    pub(crate) fn internal(request: Request, within: Duration) -> (Self, oneshot::Receiver<Answer>) {
        let (answer, answered) = oneshot::channel();
        (Self { request, by: RequestOrigin::default(), within, answer }, answered)
    }
}

/// Sends the loop a request of the daemon itself; returns `None` if the daemon ends.
pub(super) async fn ask(
    requests: &mpsc::Sender<PendingRequest>,
    request: Request,
    within: Duration,
) -> Option<Response> {
    let (asked, answered) = PendingRequest::internal(request, within);
    requests.send(asked).await.ok()?;
    answered.await.ok().map(Answer::whole)
}

/// Answers a client with the result of a task. The task is dropped if the client leaves, so no further step begins.
pub(super) fn answer_in_task(
    mut answer: oneshot::Sender<Answer>,
    work: impl Future<Output = Result<impl Into<Answer> + Send, Refusal>> + Send + 'static,
) {
    tokio::spawn(async move {
        let outcome = tokio::select! {
            biased;
            () = answer.closed() => return,
            outcome = work => outcome.map_or_else(Answer::from, Into::into),
        };
        let _ = answer.send(outcome);
    });
}

/// The local API's end of the channel.
struct ToLoop(mpsc::Sender<PendingRequest>);

/// Creates both ends of the channel. The sender is for requests of the daemon itself.
pub(super) fn channel() -> (Arc<dyn Handler>, mpsc::Sender<PendingRequest>, mpsc::Receiver<PendingRequest>) {
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    (Arc::new(ToLoop(sender.clone())), sender, receiver)
}

#[async_trait]
impl Handler for ToLoop {
    async fn request(&self, request: Request, by: RequestOrigin, deadline: Duration) -> Answer {
        let (answer, answered) = oneshot::channel();
        let unanswered = if request.is_write() { ended_during_write } else { ending };
        let asked = PendingRequest { request, by, within: deadline, answer };
        if self.0.send(asked).await.is_err() {
            return ending().into();
        }
        answered.await.unwrap_or_else(|_| unanswered().into())
    }
}

fn ending() -> Refusal {
    Refusal::new(
        ErrorCode::Unreachable,
        "the daemon is shutting down",
        "check the service: systemctl status collectived",
    )
}

/// Returns the answer to a write that may be stored and sent already.
fn ended_during_write() -> Refusal {
    let message = "the daemon stopped before the change was confirmed (indeterminate)";
    Refusal::new(ErrorCode::Indeterminate, message, "it may still take effect; read the value on another member")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_write_dropped_by_the_event_loop_is_reported_as_indeterminate() {
        let write = Request::DefineNodes { nodes: "n1".to_owned(), assignments: Vec::new() };
        for (request, code) in [(write, ErrorCode::Indeterminate), (Request::Status, ErrorCode::Unreachable)] {
            let (handler, _, mut requests) = channel();
            let asking = handler.request(request, RequestOrigin::default(), Duration::from_secs(1));
            let (answer, ()) = tokio::join!(asking, async { drop(requests.recv().await) });
            assert!(matches!(answer.whole(), Response::Error(refused) if refused.error.code == code), "{code:?}");
        }
    }
}
