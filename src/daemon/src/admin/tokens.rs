//! Authenticates the clients of the HTTPS API by their tokens.
//!
//! A token is checked behind the read barrier, and then trusted for [`TRUSTED_FOR`] from the start of that check. A
//! revocation is confirmed only after that time, so no member accepts the token afterwards.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use axum::extract::{Request as HttpRequest, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response as HttpResponse;
use collective_api::call::{self, Call};
use collective_api::{ApiToken, Done, ErrorCode, Refusal, Request, TokenText, internal, token_name};
use collective_types::time::Instant;

use super::api::Api;
use super::caller::Process;
use super::routes::answer;
use crate::clock;

const TRUSTED_FOR: Duration = Duration::from_millis(500);
/// How long a revocation waits. The margin covers the drift of clocks.
pub(super) const REVOCATION_DELAY: Duration = Duration::from_millis(550);
/// How long the check of a token may take.
const CHECK_WITHIN: Duration = Duration::from_secs(4);
/// An address may fail to log in this often in a row, and then once per interval.
const FAILURES_MAX: u32 = 30;
const FAILURE_INTERVAL: Duration = Duration::from_secs(1);
/// How many tokens and addresses are remembered.
const REMEMBERED_MAX: usize = 4_096;

/// A client that has presented a valid token.
#[derive(Debug)]
pub(super) struct Bearer {
    pub(super) text: TokenText,
    pub(super) token: ApiToken,
}

/// The recent logins on one member.
#[derive(Debug, Default)]
pub(super) struct Logins {
    /// The tokens that were valid, by their hashes, each with the start of its last check.
    valid: BTreeMap<Vec<u8>, (Arc<Bearer>, Instant)>,
    /// The time at which the failures of each address are forgotten.
    failures: BTreeMap<Option<IpAddr>, Instant>,
}

impl Logins {
    fn is_blocked(&self, address: Option<IpAddr>, now: Instant) -> bool {
        self.failures.get(&address).is_some_and(|until| until.since(now) >= FAILURE_INTERVAL * FAILURES_MAX)
    }

    fn note_failure(&mut self, address: Option<IpAddr>, now: Instant) {
        if self.failures.len() >= REMEMBERED_MAX {
            self.failures.pop_first();
        }
        let until = self.failures.entry(address).or_insert(now);
        *until = now.max(*until) + FAILURE_INTERVAL;
    }
}

/// Why a client is not served.
pub(super) enum Denied {
    Refused(Refusal),
    RateLimited,
}

impl Api {
    fn logins(&self) -> MutexGuard<'_, Logins> {
        self.logins.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks a token. An address with too many failures may still use the tokens that were valid before.
    pub(super) async fn authenticate(&self, text: &TokenText, address: Option<IpAddr>) -> Result<Arc<Bearer>, Denied> {
        let (hash, began) = (digest(&SHA256, text.0.as_bytes()), clock::now());
        let known = self.logins().valid.get(hash.as_ref()).cloned();
        match known {
            Some((bearer, at)) if began.boot.since(at) < TRUSTED_FOR && began.wall.0 < bearer.token.expires_ms => {
                return Ok(bearer);
            }
            None if self.logins().is_blocked(address, began.boot) => return Err(Denied::RateLimited),
            _ => {}
        }
        let checked = self.check_token(text).await;
        let mut logins = self.logins();
        match checked {
            Ok(token) => {
                if logins.valid.len() >= REMEMBERED_MAX {
                    logins.valid.clear();
                }
                let bearer = Arc::new(Bearer { text: text.clone(), token });
                logins.valid.insert(hash.as_ref().to_vec(), (Arc::clone(&bearer), began.boot));
                Ok(bearer)
            }
            Err(refusal) => {
                if refusal.code == ErrorCode::Unauthenticated {
                    logins.valid.remove(hash.as_ref());
                    logins.note_failure(address, began.boot);
                    tracing::warn!(address = address.map(tracing::field::display), "login failed: {}", refusal.message);
                }
                Err(Denied::Refused(refusal))
            }
        }
    }

    /// Returns the refusal for a client whose token has been revoked or has expired since its request began.
    pub(super) async fn await_revocation(&self, bearer: &Bearer) -> Refusal {
        loop {
            tokio::time::sleep(TRUSTED_FOR).await;
            if let Err(Denied::Refused(refusal)) = self.authenticate(&bearer.text, None).await
                && refusal.code == ErrorCode::Unauthenticated
            {
                return refusal;
            }
        }
    }

    async fn check_token(&self, text: &TokenText) -> Result<ApiToken, Refusal> {
        let busy = || Refusal::new(ErrorCode::TryAgain, "the API token could not be checked in time", "try again");
        if token_name(&text.0).is_some() {
            Done::try_from(self.ask_as_daemon(Request::from(internal::CatchUp), CHECK_WITHIN).await.ok_or_else(busy)?)?;
        }
        let checked = self
            .ask_as_daemon(Request::from(internal::CheckToken(text.clone())), CHECK_WITHIN)
            .await
            .ok_or_else(busy)?;
        call::Tokens::parse(checked)?.tokens.pop().ok_or_else(call::unexpected_response)
    }
}

pub(super) fn bearer_token(headers: &HeaderMap) -> Option<TokenText> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| TokenText(token.trim().to_owned()))
}

/// Serves a request only if it has a valid token, which is checked before the body is read.
pub(super) async fn require_token(State(api): State<Api>, mut request: HttpRequest, next: Next) -> HttpResponse {
    let address = request.extensions().get::<Arc<Process>>().and_then(|process| process.address);
    let result = match bearer_token(request.headers()) {
        Some(text) => api.authenticate(&text, address).await,
        None => {
            let hint = "set COLLECTIVE_API_TOKEN, or send the header `Authorization: Bearer TOKEN`; to create one, on \
                a member: collective token create NAME RIGHT";
            Err(Denied::Refused(
                Refusal::new(ErrorCode::Unauthenticated, "an API token is required", hint).for_other_host(),
            ))
        }
    };
    match result {
        Ok(bearer) => {
            request.extensions_mut().insert(bearer);
            next.run(request).await
        }
        Err(Denied::Refused(refusal)) => {
            let mut response = answer(refusal);
            if response.status() == StatusCode::UNAUTHORIZED {
                response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            }
            response
        }
        Err(Denied::RateLimited) => {
            let mut response =
                answer(Refusal::new(ErrorCode::TryAgain, "too many failed logins", "check the API token"));
            *response.status_mut() = StatusCode::TOO_MANY_REQUESTS;
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            response
        }
    }
}
