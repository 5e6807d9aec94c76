//! Authorizes requests of users who are not administrators before they are processed, and redacts scripts in responses.

use collective_api::{Request, Response, Right};
use collective_core::core::Answer;
use tokio::sync::oneshot;

use super::Driver;
use crate::handler::PendingRequest;

/// What stands for the text of an action or a hook, which may contain passwords.
const HIDDEN: &str = "# Only who has the right `programs` may read this.\n";

impl Driver {
    /// Returns a request that its sender may make, and refuses any other.
    pub(super) fn within_rights(&self, mut asked: PendingRequest) -> Option<PendingRequest> {
        let Some(person) = asked.by.requester.as_ref().and_then(|by| by.limited.clone()) else { return Some(asked) };
        let parts = self.core.parts();
        if let Err(refusal) = parts.check_rights(&person, &asked.request) {
            tracing::info!(user = person.user, request = asked.request.kind(), "refused: a right is missing");
            let _ = asked.answer.send(refusal.into());
            return None;
        }
        if lists_programs(&asked.request) && !parts.has_right(&person, &Right::Programs) {
            asked.answer = without_programs(asked.answer);
        }
        Some(asked)
    }
}

fn lists_programs(request: &Request) -> bool {
    match request {
        Request::At { question, .. } => lists_programs(question),
        _ => matches!(request, Request::Actions),
    }
}

/// Returns a sender that passes its answer on without the texts of actions and hooks.
fn without_programs(answer: oneshot::Sender<Answer>) -> oneshot::Sender<Answer> {
    let (reply, replied) = oneshot::channel::<Answer>();
    tokio::spawn(async move {
        let Ok(mut response) = replied.await.map(Answer::whole) else { return };
        if let Response::Actions(found) = &mut response {
            let texts = found.actions.iter_mut().filter_map(|action| action.shared.as_mut());
            texts.chain(found.shared_hooks.values_mut()).for_each(|text| HIDDEN.clone_into(text));
        }
        let _ = answer.send(response.into());
    });
    reply
}
