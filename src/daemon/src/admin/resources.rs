//! Nodes, groups and jobs as HTTP resources. Each handler sends ordinary requests on behalf of its client, so rights,
//! limits, sites and the audit log apply as they do to `POST /v1/requests`.

mod conditions;
pub(super) mod entities;
pub(super) mod jobs;
pub(super) mod pages;
mod query;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{Done, ErrorCode, FoundResources, Refusal, Request, ResourceSelection, Response, internal};
use serde::Serialize;

use super::SERVER;
use super::api::Api;
use super::caller::Caller;
use super::routes::answer;

/// The result of a handler.
type Reply = Result<HttpResponse, ErrorReply>;

/// An error as an HTTP response.
pub(super) struct ErrorReply(Refusal);

impl From<Refusal> for ErrorReply {
    fn from(refusal: Refusal) -> Self {
        Self(refusal)
    }
}

impl IntoResponse for ErrorReply {
    fn into_response(self) -> HttpResponse {
        answer(self.0)
    }
}

impl Api {
    /// Sends a request whose response has a known type.
    async fn call<T: TryFrom<Response, Error = Refusal>>(
        &self,
        request: Request,
        caller: &Caller,
    ) -> Result<T, Refusal> {
        self.ask(request, caller).await.whole().try_into()
    }

    /// R14: waits until this member has every write that the collective has acknowledged. That needs no right.
    async fn pass_read_barrier(&self, caller: &Caller) -> Result<(), Refusal> {
        let Some(response) = self.ask_as_daemon(Request::from(internal::CatchUp), caller.deadline).await else {
            let message = "timed out waiting for the latest changes; nothing was done";
            return Err(Refusal::new(ErrorCode::TryAgain, message, "collective status"));
        };
        Done::try_from(response).map(drop)
    }

    /// Reads nodes or groups. Unless they may be `stale`, they include every write that was acknowledged before.
    async fn read_resources(
        &self,
        selection: ResourceSelection,
        effective: bool,
        stale: bool,
        caller: &Caller,
    ) -> Result<FoundResources, Refusal> {
        let request = Request::from(internal::Resources { selection, effective, stale });
        if stale {
            return self.call(request, caller).await;
        }
        self.pass_read_barrier(caller).await?;
        let found: FoundResources = self.call(request.clone(), caller).await?;
        if !found.concerns_site {
            return Ok(found);
        }
        // R20: a site acknowledges writes that no majority of the collective has yet.
        self.call::<Done>(Request::Converge, caller).await?;
        self.call(request, caller).await
    }
}

/// Refuses the body of a DELETE, whose keys would be ignored. `dry_run` may be among them.
fn refuse_body(body: &Body) -> Result<(), Refusal> {
    if body.is_end_stream() { Ok(()) } else { Err(Refusal::new(ErrorCode::Usage, "a DELETE cannot have a body", "")) }
}

fn json_response(status: StatusCode, body: &impl Serialize) -> HttpResponse {
    let mut text = serde_json::to_vec(body).unwrap_or_default();
    text.push(b'\n');
    (status, [(header::CONTENT_TYPE, "application/json"), (header::SERVER, SERVER)], text).into_response()
}

/// Adds a header whose value consists of names and hashes, and so is always valid.
fn with_header(mut response: HttpResponse, name: header::HeaderName, value: &str) -> HttpResponse {
    response.headers_mut().extend(HeaderValue::from_str(value).ok().map(|value| (name, value)));
    response
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use collective_planner::lookups::streaming::Answer;

    use super::*;
    use crate::admin::{Access, Handler, RequestOrigin};

    /// Records the kinds of requests. Members replicate too fast for a missing wait to show reliably.
    struct Recorder {
        concerns_site: bool,
        kinds: Mutex<Vec<&'static str>>,
    }

    #[async_trait::async_trait]
    impl Handler for Recorder {
        async fn request(&self, request: Request, _: RequestOrigin, _: Duration) -> Answer {
            self.kinds.lock().expect("not poisoned").push(request.kind());
            let found = FoundResources { concerns_site: self.concerns_site, ..FoundResources::default() };
            if request.kind() == "resources" { Response::Resources(found) } else { Response::done("ok") }.into()
        }
    }

    #[tokio::test]
    async fn a_read_waits_for_the_writes_of_the_collective_and_of_sites_unless_it_may_be_stale() {
        for (stale, concerns_site, expected) in [
            (true, true, "resources"),
            (false, false, "catch-up resources"),
            (false, true, "catch-up resources converge resources"),
        ] {
            let recorder = Arc::new(Recorder { concerns_site, kinds: Mutex::default() });
            let api = Api::new(recorder.clone(), Access::ReadOnly, Arc::default());
            let selection = ResourceSelection::Nodes { range: None, after: None, limit: 1 };
            api.read_resources(selection, false, stale, &Caller::new(Arc::default(), |_| None)).await.expect("a page");
            assert_eq!(recorder.kinds.lock().expect("not poisoned").join(" "), expected);
        }
    }
}
