//! Tests of how resources are requested, and of failed requests.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::fake::{Fake, Reply, Request, SYSTEM, State, status};
use super::machines::{OWN, link, put, put_all};
use super::{access, ask, ask_as, success, trouble};
use crate::Access;

const COUNT: usize = 20;

/// Starts a service with a document for each sensor, which offers to expand lists.
fn many(quirk: impl FnMut(&Request, &mut State) -> Option<Reply> + Send + 'static) -> Fake {
    let fake = Fake::start(quirk);
    put(&fake, "", json!({ "ProtocolFeaturesSupported": { "ExpandQuery": { "NoLinks": true } } }));
    let sensors = (0..COUNT).map(|at| json!({ "Name": format!("T{at}"), "Reading": at, "ReadingUnits": "V" }));
    put(&fake, "Chassis/1U", json!({ "Sensors": put_all(&fake, "S", sensors) }));
    fake
}

fn all() -> String {
    (0..COUNT).map(|at| format!("T{at}: {at} V")).collect::<Vec<_>>().join("\n")
}

fn answer(status: u16, body: &Value) -> Option<Reply> {
    Some(Reply(status, Vec::new(), body.to_string()))
}

#[test]
fn a_collection_is_expanded_or_each_resource_is_read_once() {
    for refusal in [None, Some(400), Some(500), Some(501)] {
        let fake = many(move |request, state| {
            let members = (0..COUNT).map(|at| state.documents.get(&format!("/redfish/v1/S/{at}")));
            let list = json!({ "Members": members.collect::<Vec<_>>() });
            if request.path == "/redfish/v1/S?$expand=." { answer(refusal.unwrap_or(200), &list) } else { None }
        });
        assert_eq!(ask(&fake, "sensors"), success(&all()), "{refusal:?}");
        let mut read = fake.state().read.clone();
        assert_eq!(read.contains(&"/redfish/v1/S/0".to_owned()), refusal.is_some());
        read.retain(|path| !path.contains("$expand"));
        assert_eq!(read.iter().collect::<BTreeSet<_>>().len(), read.len(), "{read:?}");
    }
}

#[test]
fn a_bmc_that_serves_one_connection_or_is_overloaded_is_still_read() {
    let fake = many(|_, _| None);
    fake.state().serves_one = true;
    assert_eq!(ask(&fake, "sensors"), success(&all()));
    for refusal in [401, 429, 503] {
        let mut refusal = Some(refusal);
        let fake = many(move |request, _| if request.path.ends_with("/S/2") { status(refusal.take()?) } else { None });
        assert_eq!(ask(&fake, "sensors"), success(&all()));
    }
}

#[test]
fn unreadable_resources_are_listed_and_not_reported_as_ok() {
    let failure = "not read: S/3 (the BMC rejected the request with HTTP status 500)";
    for (refusal, line, health) in [(404, "not read: S/3", ("ok; ", 0)), (500, failure, ("unknown: ", 3))] {
        let fake = many(move |request, _| if request.path.ends_with("/S/3") { status(refusal) } else { None });
        assert_eq!(ask(&fake, "sensors"), success(&format!("{}\n{line}", all().replace("T3: 3 V\n", ""))));
        assert_eq!(ask(&fake, "health"), Ok((format!("{}{line}\n", health.0), health.1)));
    }
}

#[test]
fn no_other_log_is_cleared_if_the_right_one_cannot_be_read() {
    let fake = Fake::start(|request, _| if request.path.ends_with("/SEL") { status(500) } else { None });
    put(&fake, &format!("{OWN}/LogServices"), json!({ "Members": [link("SEL"), link("EventLog")] }));
    put(&fake, "EventLog", json!({ "Entries": put_all(&fake, "E", [json!({ "Message": "Hello" })]) }));
    assert!(trouble(ask(&fake, "events clear")).contains("500"));
    assert_eq!(fake.state().got, Vec::<String>::new());
}

#[test]
fn a_change_waits_for_its_task_to_complete() {
    let failed = json!({ "TaskState": "Exception", "Messages": [{ "Message": "The drive is locked." }] });
    for (end, outcome) in [
        (json!({ "TaskState": "Completed" }), Ok("network\n")),
        (failed, Err("the BMC accepted the request, but its task failed: The drive is locked.")),
        (json!({ "TaskState": "Running" }), Err("the BMC accepted the request, but has not completed it yet")),
    ] {
        let fake = Fake::start(move |request, _| match (&*request.method, &*request.path) {
            ("PATCH", SYSTEM) => Some(Reply(202, vec![("Location", "/task".to_owned())], String::new())),
            (_, "/task") => answer(200, &end),
            _ => None,
        });
        let found = ask(&fake, "bootdev network").map(|(text, _)| text).map_err(|error| error.to_string());
        assert_eq!(found.as_deref().map_err(String::as_str), outcome);
        assert_eq!(fake.state().got.len(), 1);
    }
}

#[test]
fn a_refusal_includes_the_message_of_the_bmc() {
    for (status, message, words) in [
        (403, json!({ "MessageId": "Base.1.8.PasswordChangeRequired" }), "requires a password change first"),
        (401, json!({ "MessageId": "Base.1.8.PasswordChangeRequired" }), "requires a password change first"),
        (403, json!({ "Message": "No licence." }), "the BMC user has insufficient privileges: No licence."),
        (503, json!({ "Message": "All seats are taken." }), "starting or busy: All seats are taken."),
    ] {
        let error = json!({ "error": { "@Message.ExtendedInfo": [message] } });
        let fake = Fake::start(move |_, _| answer(status, &error));
        let what = trouble(ask(&fake, "power"));
        assert!(what.contains(words), "{what}");
    }
}

#[test]
fn responses_are_requested_without_compression() {
    let fake = Fake::start(
        |request, _| if request.header("accept-encoding") == Some("identity") { None } else { status(406) },
    );
    assert_eq!(ask(&fake, "power"), success("off"));
}

#[test]
fn nothing_is_sent_after_a_login_is_rejected_in_the_middle_of_a_run() {
    let fake =
        many(|request, _| if request.path.contains("/S/") || request.method == "POST" { status(401) } else { None });
    let (text, _) = ask(&fake, "health").expect("a partial answer");
    assert!(text.contains("wrong user or password"), "{text}");
    let state = fake.state();
    let rejected = state.read.iter().filter(|path| path.contains("/S/")).count();
    // One round of parallel requests, and one repeated alone.
    assert!(rejected <= 7 && state.got.is_empty(), "{:?} {:?}", state.read, state.got);
}

#[test]
fn a_response_past_the_limits_is_an_error_at_once() {
    let many_values = format!("[{}0]", "0,".repeat(250_000));
    for (length, body) in [(None, many_values), (Some("99999999"), String::new())] {
        let fake = Fake::start(move |request, _| {
            let headers = length.iter().map(|_| ("Transfer-Encoding", "chunked".to_owned())).collect();
            let body = length.map_or_else(|| body.clone(), |length| format!("{length}\r\n"));
            (request.path == SYSTEM).then_some(Reply(200, headers, body))
        });
        assert!(trouble(ask(&fake, "power")).contains("too large: the limit is 16 MiB and 250000 JSON values"));
        assert_eq!(fake.state().read.iter().filter(|path| *path == SYSTEM).count(), 1);
    }
    let padding = json!({ "Name": "T", "Oem": vec![0; 200_000] });
    let fake = many(move |request, _| if request.path.contains("/S/") { answer(200, &padding) } else { None });
    let (text, _) = ask(&fake, "sensors").unwrap_or_else(|error| (error.to_string(), 1));
    assert!(text.contains("the limit for one command is 64 MiB and 500000 JSON values"), "{text}");
}

#[test]
fn the_password_of_an_unfinished_change_is_tried_after_the_current_one() {
    let fake = Fake::good();
    let right = access(&fake);
    let changed = Access { password: "old".to_owned(), next_password: Some(right.password.clone()), ..right };
    assert_eq!(ask_as(&changed, "power"), success("off"));
}
