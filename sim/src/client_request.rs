//! A request together with what a real client sends in its headers.

use std::sync::Arc;
use std::time::Duration;

use collective_api::revision::Channel;
use collective_api::{Answers, Person, Request, Response, Topic, call};
use collective_client::{Client, ClientError};
use collective_db::{Precondition, Requester};

/// A request of a simulated client.
#[derive(Clone, Debug)]
pub(crate) struct ClientRequest {
    pub(crate) request: Request,
    /// The precondition of an undo plan.
    pub(crate) precondition: Option<String>,
}

impl From<Request> for ClientRequest {
    fn from(request: Request) -> Self {
        Self { request, precondition: None }
    }
}

impl ClientRequest {
    /// Returns who sends it, if that matters: reservations and undos belong to one user, and an action is an
    /// administrator's unless its last argument is `user:NAME`.
    pub(crate) fn requester(&self) -> Option<Requester> {
        // An operator who deploys the released versions means their overlays, too.
        if let Request::Deploy(call::Deploy { profile, .. }) = &self.request
            && Channel::split(profile).1 == Channel::Released
        {
            let mut answers = Answers::default();
            Topic::OlderOverlay.accept(&mut answers);
            return Some(Requester { answers: Some(Arc::new(answers)), ..Requester::new("anna", self.request.kind()) });
        }

        let precondition = self.precondition.as_deref().and_then(Precondition::parse).map(Arc::new);
        let (user, limited) = match &self.request {
            Request::Run(call::Run { arguments, .. }) => {
                let user = arguments.last()?.strip_prefix("user:")?;
                (user, Some(Arc::new(Person { user: user.to_owned(), ..Person::default() })))
            }
            Request::Reserve { .. } | Request::Release { .. } => ("anna", None),
            _ if precondition.is_some() => ("anna", None),
            _ => return None,
        };
        Some(Requester { limited, precondition, ..Requester::new(user, self.request.kind()) })
    }

    /// Sends it to a real daemon.
    pub(crate) async fn send(&self, mut client: Client, within: Duration) -> Result<Response, ClientError> {
        client.set_precondition(self.precondition.as_deref());
        client.request(&self.request, within).await
    }
}
