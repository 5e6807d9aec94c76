//! Tells the core about the clients that have left, so that their requests do not begin (R18).

use collective_api::Request;
use collective_core::event::{Event, RequestId};
use collective_planner::lookups::streaming::Answer;
use tokio::sync::oneshot;

use super::{EventLoop, LoopEvent};

impl EventLoop {
    /// Begins to watch the client of a request that goes to the core. Returns the sender for the response.
    pub(super) fn watch_client(
        &mut self,
        id: RequestId,
        request: &Request,
        answer: oneshot::Sender<Answer>,
    ) -> oneshot::Sender<Answer> {
        if matches!(request, Request::Run(_)) {
            return self.cancel_on_departure(id, answer);
        }
        if request.is_change() {
            self.watched_changes.push(id);
        }
        answer
    }

    /// Abandons the changes whose clients have left. Any event may let a waiting change begin, so this precedes each
    /// batch of events.
    pub(super) fn abandon_changes(&mut self) {
        let mut abandoned = Vec::new();
        self.watched_changes.retain(|id| match self.replies.get(id) {
            Some(answer) if answer.is_closed() => {
                abandoned.push(*id);
                false
            }
            unanswered => unanswered.is_some(),
        });
        for id in abandoned {
            self.handle(Event::Abandoned { id });
        }
    }

    /// Watches the client of an action in a task, because thousands of consoles may be open.
    fn cancel_on_departure(&self, id: RequestId, mut answer: oneshot::Sender<Answer>) -> oneshot::Sender<Answer> {
        let (reply, replied) = oneshot::channel();
        let to_loop = self.to_loop.clone();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                response = replied => {
                    if let Ok(response) = response {
                        let _ = answer.send(response);
                    }
                }
                () = answer.closed() => {
                    let _ = to_loop.send(LoopEvent::Happened(Event::Abandoned { id }));
                }
            }
        });
        reply
    }
}
