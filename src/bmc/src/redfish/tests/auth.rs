//! Tests of how many logins a call costs, on services that do not advertise Basic authentication.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use data_encoding::BASE64;
use serde_json::json;

use super::fake::{Fake, PASSWORD, Reply, USER, status};
use super::{access, ask_as, success};
use crate::redfish::wire::SESSIONS;
use crate::{Access, CommandError};

/// Starts a service, and returns it with its count of failed logins.
fn service(takes_basic: bool) -> (Fake, Arc<AtomicUsize>) {
    let failures = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&failures);
    let basic = format!("Basic {}", BASE64.encode(format!("{USER}:{PASSWORD}").as_bytes()));
    let fake = Fake::start(move |request, _| {
        let is_login = request.is("POST", SESSIONS);
        if request.is("GET", "/redfish/v1/") {
            return Some(Reply(
                200,
                Vec::new(),
                json!({ "Links": { "Sessions": { "@odata.id": SESSIONS } } }).to_string(),
            ));
        }
        if is_login && request.body["Password"] == PASSWORD {
            return Some(Reply(201, vec![("X-Auth-Token", "token".to_owned())], String::new()));
        }
        let password = if takes_basic { request.header("authorization") } else { None };
        if request.header("x-auth-token").is_some() || password == Some(&basic) {
            return None;
        }
        count.fetch_add(usize::from(is_login || password.is_some()), Ordering::Relaxed);
        status(401)
    });
    (fake, failures)
}

#[test]
fn a_wrong_password_costs_one_failed_login_before_and_after_the_scheme_is_known() {
    for takes_basic in [true, false] {
        let (fake, failures) = service(takes_basic);
        let cache = tempfile::tempdir().expect("writable");
        let right = Access { cache: Some(cache.path().to_owned()), ..access(&fake) };
        let wrong = Access { password: "other".to_owned(), ..right.clone() };
        for round in 1..=3 {
            assert_eq!(ask_as(&wrong, "power"), Err(CommandError::Login));
            assert_eq!(ask_as(&right, "power"), success("off"));
            assert_eq!(failures.load(Ordering::Relaxed), round);
        }
        fake.state().got.clear();
        assert_eq!(ask_as(&right, "power"), success("off"));
        assert_eq!(fake.state().got.is_empty(), takes_basic, "a session is opened only if it is needed");
    }
}
