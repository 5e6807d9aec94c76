//! Refuses a request that a browser has sent again.
//!
//! If a reused connection breaks before the response, a browser silently repeats even a POST, and a page cannot prevent
//! that. The same daemon recognizes the repetition by its ID. Another member behind the same address, or a restarted
//! daemon, recognizes that the request was meant for another instance.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::{Request as HttpRequest, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::Response as HttpResponse;
use collective_api::{ErrorCode, Refusal};

use super::routes::answer;

const ID_HEADER: &str = "collective-request-id";
const INSTANCE_HEADER: &str = "collective-instance";
const REMEMBERED_MAX: usize = 4_096;

/// The requests with an ID that this daemon has received.
#[derive(Debug, Default)]
pub(super) struct Received {
    hasher: RandomState,
    /// The hashes of the latest IDs.
    ids: Mutex<VecDeque<u64>>,
}

impl Received {
    /// Returns the ID of this instance, which is as random as the keys of the hasher.
    fn instance(&self) -> HeaderValue {
        self.hasher.hash_one(INSTANCE_HEADER).into()
    }

    fn admit(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        if headers.get(INSTANCE_HEADER).is_some_and(|meant| meant != self.instance()) {
            return Err("the request was meant for another member, or for this one before its restart");
        }
        let Some(id) = headers.get(ID_HEADER).map(|id| self.hasher.hash_one(id)) else { return Ok(()) };
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        if ids.contains(&id) {
            return Err("the request has arrived before, and its response was lost");
        }
        ids.push_front(id);
        ids.truncate(REMEMBERED_MAX);
        Ok(())
    }
}

/// Serves a request unless its headers show that it may have been served already.
pub(super) async fn refuse(State(received): State<Arc<Received>>, request: HttpRequest, next: Next) -> HttpResponse {
    let mut response = match received.admit(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(cause) => answer(Refusal::new(ErrorCode::Indeterminate, cause, "check its effect: collective log")),
    };
    response.headers_mut().insert(INSTANCE_HEADER, received.instance());
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_with_an_id_is_admitted_once_and_only_by_its_instance() {
        let member = Received::default();
        let mut headers = HeaderMap::new();
        assert!(member.admit(&headers).is_ok() && member.admit(&headers).is_ok());
        headers.insert(INSTANCE_HEADER, member.instance());
        for id in [1, 2] {
            headers.insert(ID_HEADER, id.into());
            assert!(Received::default().admit(&headers).is_err());
            assert!(member.admit(&headers).is_ok());
            assert!(member.admit(&headers).is_err());
        }
    }
}
