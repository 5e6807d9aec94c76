//! ETags, and the headers `If-Match` and `If-None-Match` (RFC 9110, section 13).

use aws_lc_rs::digest::{SHA256, digest};
use axum::http::header::{ETAG, HeaderName, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response as HttpResponse};
use collective_api::{ErrorCode, Refusal};
use collective_client::transport::PRECONDITION_HEADER;
use data_encoding::HEXLOWER;
use serde::Serialize;

use super::{json_response, with_header};

/// Matches any resource that exists.
const ANY: &str = "*";
const WEAK_PREFIX: &str = "W/";

/// Returns the strong ETag of some data, with its quotes.
pub(super) fn etag_of(data: &impl Serialize) -> String {
    let hash = digest(&SHA256, &serde_json::to_vec(data).unwrap_or_default());
    format!("\"{}\"", HEXLOWER.encode(&hash.as_ref()[..16]))
}

/// The conditions of a request. The list of a missing header is empty.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Conditions {
    if_match: Vec<String>,
    if_none_match: Vec<String>,
}

impl Conditions {
    pub(super) fn parse(headers: &HeaderMap) -> Result<Self, Refusal> {
        if headers.contains_key(PRECONDITION_HEADER) {
            let message = format!("this route does not support the header {PRECONDITION_HEADER}");
            return Err(Refusal::new(ErrorCode::Usage, message, "use If-Match"));
        }
        Ok(Self { if_match: parse_etags(headers, &IF_MATCH)?, if_none_match: parse_etags(headers, &IF_NONE_MATCH)? })
    }

    /// Checks the conditions of a write against the current ETag, which is none if the resource does not exist.
    pub(super) fn check(&self, etag: Option<&str>) -> Result<(), Refusal> {
        self.check_match(etag)?;
        if etag.is_some_and(|etag| self.is_excluded(etag)) {
            return Err(failed("the resource exists, and If-None-Match excludes it", "nothing was changed"));
        }
        Ok(())
    }

    /// Returns the response to a GET. `etag_covers_body` is false if the body may differ although the ETag is the same.
    pub(super) fn respond(
        &self,
        body: &impl Serialize,
        etag: &str,
        etag_covers_body: bool,
    ) -> Result<HttpResponse, Refusal> {
        self.check_match(Some(etag))?;
        let response = if etag_covers_body && self.is_excluded(etag) {
            StatusCode::NOT_MODIFIED.into_response()
        } else {
            json_response(StatusCode::OK, body)
        };
        Ok(with_header(response, ETAG, etag))
    }

    fn check_match(&self, etag: Option<&str>) -> Result<(), Refusal> {
        match etag {
            _ if self.if_match.is_empty() => Ok(()),
            Some(etag) if self.if_match.iter().any(|tag| tag == ANY || tag == etag) => Ok(()),
            Some(_) => Err(failed("the resource has changed since it had the ETag in If-Match", "read it again")),
            None => Err(failed("the resource does not exist", "to define it, omit If-Match")),
        }
    }

    fn is_excluded(&self, etag: &str) -> bool {
        self.if_none_match.iter().any(|tag| tag == ANY || tag.trim_start_matches(WEAK_PREFIX) == etag)
    }
}

fn parse_etags(headers: &HeaderMap, name: &HeaderName) -> Result<Vec<String>, Refusal> {
    let mut tags = Vec::new();
    for value in headers.get_all(name) {
        for tag in value.to_str().unwrap_or_default().split(',').map(str::trim) {
            let quoted = tag.trim_start_matches(WEAK_PREFIX).strip_prefix('"');
            if tag != ANY && !quoted.is_some_and(|rest| rest.ends_with('"')) {
                let hint = "send the header ETag of an earlier response with its quotes, or *";
                return Err(Refusal::new(ErrorCode::Usage, format!("invalid header {name}"), hint));
            }
            tags.push(tag.to_owned());
        }
    }
    Ok(tags)
}

fn failed(why: &str, hint: &str) -> Refusal {
    Refusal::new(ErrorCode::ConditionFailed, format!("condition failed: {why}"), hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_allowed_only_if_its_conditions_hold() {
        let (failed, invalid) = (Err(ErrorCode::ConditionFailed), Err(ErrorCode::Usage));
        // The outcomes for a resource with the ETag "a", and for a missing one.
        for (name, value, expected) in [
            ("if-match", r#""b", "a""#, [Ok(()), failed]),
            ("if-match", r#""b""#, [failed, failed]),
            ("if-match", r#"W/"a""#, [failed, failed]),
            ("if-match", "*", [Ok(()), failed]),
            ("if-match", "", [invalid, invalid]),
            ("if-none-match", "*", [failed, Ok(())]),
            ("if-none-match", r#"W/"a""#, [failed, Ok(())]),
            ("if-none-match", r#""b""#, [Ok(()), Ok(())]),
            ("if-none-match", "a", [invalid, invalid]),
            (PRECONDITION_HEADER, "node/n1/0", [invalid, invalid]),
        ] {
            let headers = HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().expect("ASCII"))]);
            let outcomes = [Some(r#""a""#), None].map(|etag| Conditions::parse(&headers)?.check(etag));
            assert_eq!(outcomes.map(|outcome| outcome.map_err(|refusal| refusal.code)), expected, "{name}: {value}");
        }
    }
}
