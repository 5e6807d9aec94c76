//! Tells the core about the clients that have left, so that their requests do not begin (R18).

use std::collections::BTreeMap;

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
        for id in take_abandoned(&mut self.watched_changes, &self.replies) {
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

/// Returns the watched requests whose clients have left, and keeps watching those whose clients still wait.
fn take_abandoned(
    watched: &mut Vec<RequestId>,
    replies: &BTreeMap<RequestId, oneshot::Sender<Answer>>,
) -> Vec<RequestId> {
    watched.retain(|id| replies.contains_key(id));
    watched.extract_if(.., |id| replies[id].is_closed()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_abandoned_once_and_only_when_its_client_leaves_unanswered() {
        let [answered, left, waiting] = [1, 2, 3].map(RequestId);
        let (answer, client) = oneshot::channel();
        let replies = BTreeMap::from([(left, oneshot::channel().0), (waiting, answer)]);
        let mut watched = vec![answered, left, waiting];
        assert_eq!(take_abandoned(&mut watched, &replies), [left]);

        drop(client);
        assert_eq!(take_abandoned(&mut watched, &replies), [waiting]);
        assert!(watched.is_empty());
    }
}
