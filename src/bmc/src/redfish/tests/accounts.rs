//! Tests of password changes, with a caller that can be interrupted at each step.

use std::sync::{Arc, Mutex};

use data_encoding::BASE64;
use serde_json::{Value, json};

use super::fake::{Fake, PASSWORD, Reply, USER};
use super::{access, ask};
use crate::password::{Change, change};
use crate::{Access, CommandError};

const ACCOUNT: &str = "/redfish/v1/AccountService/Accounts/2";

/// How a BMC behaves.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Quirk {
    None,
    FactoryPassword,
    RejectsTheValue,
    StaysExpired,
    FailsAfterTheChange,
    IgnoresTheChange,
}

/// Starts a service, and returns it with its password.
fn service(quirk: Quirk) -> (Fake, Arc<Mutex<String>>) {
    let shared = Arc::new(Mutex::new(PASSWORD.to_owned()));
    let current = Arc::clone(&shared);
    let fake = Fake::start(move |request, _| {
        let reply = |status, body: Value| Some(Reply(status, Vec::new(), body.to_string()));
        let error = |status, message| reply(status, json!({ "error": { "@Message.ExtendedInfo": [message] } }));
        let mut password = current.lock().expect("no panic");
        let basic = format!("Basic {}", BASE64.encode(format!("{USER}:{password}").as_bytes()));
        if request.header("authorization") != Some(&basic) {
            return Some(Reply(401, vec![("WWW-Authenticate", "Basic".to_owned())], String::new()));
        }
        let expired = json!({ "MessageId": "Base.1.8.PasswordChangeRequired", "MessageArgs": [ACCOUNT] });
        if quirk == Quirk::StaysExpired {
            return error(403, expired);
        }
        if request.is("PATCH", ACCOUNT) {
            let new = request.body["Password"].as_str().expect("a password");
            match quirk {
                Quirk::RejectsTheValue => return error(400, json!({ "Message": format!("{new} is too weak") })),
                Quirk::IgnoresTheChange => {}
                _ => new.clone_into(&mut password),
            }
            return reply(if quirk == Quirk::FailsAfterTheChange { 500 } else { 200 }, json!({}));
        }
        if quirk == Quirk::FactoryPassword && *password == PASSWORD {
            return error(403, expired);
        }
        match &*request.path {
            "/redfish/v1/AccountService" => reply(200, json!({ "MaxPasswordLength": 12, "Accounts": "/accounts" })),
            "/accounts" => reply(200, json!({ "Members": [{ "@odata.id": "/other" }, { "@odata.id": ACCOUNT }] })),
            "/other" => reply(200, json!({ "UserName": "operator" })),
            ACCOUNT => reply(200, json!({ "UserName": USER })),
            _ => reply(404, json!({})),
        }
    });
    (fake, shared)
}

/// The passwords that the caller has stored.
#[derive(Debug, PartialEq)]
struct Stored {
    password: String,
    pending: Option<String>,
}

impl Stored {
    fn new() -> Self {
        Self { password: PASSWORD.to_owned(), pending: None }
    }

    /// Runs a change that is interrupted at this point: even numbers are before a step, odd ones after it.
    fn run(&mut self, access: &Access, interrupted_at: usize) -> Result<(), CommandError> {
        let mut points = 0..;
        let mut pass = || if points.next() == Some(interrupted_at) { Err(CommandError::silent()) } else { Ok(()) };
        let mut storage = |step: Value| {
            pass()?;
            match step["step"].as_str() {
                Some("store") => self.pending = step["password"].as_str().map(str::to_owned),
                Some("commit") => {
                    self.password = self.pending.take().expect("it was stored");
                    assert_eq!(step["password"], self.password);
                }
                Some("discard") => self.pending = None,
                _ => {}
            }
            pass().map(|()| json!({ "password": self.password, "pending": self.pending }))
        };
        change(access, Change::Random, &mut storage).map(drop)
    }
}

#[test]
fn the_bmc_has_a_stored_password_wherever_the_change_is_interrupted() {
    for quirk in [Quirk::None, Quirk::FactoryPassword, Quirk::FailsAfterTheChange] {
        for interrupted_at in 0..6 {
            let ((fake, actual), mut stored) = (service(quirk), Stored::new());
            let actual = || actual.lock().expect("no panic").clone();
            assert!(stored.run(&access(&fake), interrupted_at).is_err());
            assert!(stored.password == actual() || stored.pending == Some(actual()), "{quirk:?} {interrupted_at}");
            assert_eq!(stored.run(&access(&fake), usize::MAX), Ok(()), "{quirk:?} {interrupted_at}");
            assert_eq!(stored, Stored { password: actual(), pending: None });
            assert!(actual().len() == 12 || quirk == Quirk::FactoryPassword && actual() != PASSWORD);
        }
    }
}

#[test]
fn a_rejected_password_is_discarded_and_not_printed() {
    let ((fake, _), mut stored) = (service(Quirk::RejectsTheValue), Stored::new());
    let error = stored.run(&access(&fake), usize::MAX).expect_err("it is rejected").to_string();
    assert_eq!(error, "the BMC rejected the request: ******** is too weak; the password is unchanged");
    assert_eq!(stored, Stored::new());
}

#[test]
fn a_password_that_was_accepted_but_does_not_work_stays_pending() {
    let ((fake, _), mut stored) = (service(Quirk::IgnoresTheChange), Stored::new());
    assert!(stored.run(&access(&fake), usize::MAX).is_err());
    assert!(stored.password == PASSWORD && stored.pending.is_some());
}

#[test]
fn a_new_password_is_discarded_if_the_expired_one_does_not_even_allow_its_change() {
    let ((fake, _), mut stored) = (service(Quirk::StaysExpired), Stored::new());
    let error = stored.run(&access(&fake), usize::MAX).expect_err("it is rejected").to_string();
    assert!(error.ends_with("the password is unchanged"), "{error}");
    assert_eq!(stored, Stored::new());
}

#[test]
fn an_expired_password_has_its_own_exit_code_and_leaves_the_health_unknown() {
    let (fake, _) = service(Quirk::FactoryPassword);
    assert_eq!(ask(&fake, "power").map_err(|error| error.exit_code()), Err(77));
    assert_eq!(ask(&fake, "health").map(|(_, code)| code), Ok(3));
}

#[test]
fn only_a_change_of_the_own_password_is_stored_and_none_overtakes_a_pending_one() {
    for (wanted, pending, steps, changed) in [
        (Change::Requested(USER), None, "load store commit", Some(ACCOUNT)),
        (Change::Requested("operator"), None, "load", Some("/other")),
        (Change::Requested(USER), Some("earlier"), "load", None),
        (Change::Finish, None, "load discard", None),
    ] {
        let (fake, _) = service(Quirk::None);
        let mut taken = Vec::new();
        let mut storage = |step: Value| {
            taken.extend(step["step"].as_str().map(str::to_owned));
            Ok(json!({ "password": PASSWORD, "pending": pending, "requested": "new" }))
        };
        let _ = change(&access(&fake), wanted, &mut storage);
        assert_eq!(taken.join(" "), steps, "{wanted:?}");
        let got = fake.state().got.concat();
        assert_eq!(got.split(' ').nth(1), changed, "{wanted:?}");
    }
}
