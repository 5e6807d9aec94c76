//! Pins the JSON of each answer. That of the relayed ones is what members of 0.10 send and expect.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::call::unexpected_response;
use crate::{Attributes, ErrorCode, Refusal, Response};

/// Asserts that an answer is encoded as this text, and decoded from it. A refusal must stay a refusal.
#[track_caller]
fn assert_pinned<A>(answer: &A, text: &str)
where
    A: Clone + Debug + PartialEq + DeserializeOwned + Into<Response> + TryFrom<Response, Error = Refusal>,
{
    // The previous release ignores the typed notes, and sends none.
    let mut encoded = answer.clone().into().to_json().expect("plain data");
    if let Some((start, end)) = encoded.find(r#","note_details":"#).zip(encoded.find(r#","changes":"#)) {
        encoded.replace_range(start..end, "");
    }
    assert_eq!(encoded, text);
    assert_eq!(A::try_from(parsed(text)).as_ref(), Ok(answer));
    assert_eq!(&serde_json::from_str::<A>(text).expect("its serde form"), answer);

    let refusal = Refusal::new(ErrorCode::NoQuorum, "no quorum", "");
    assert_eq!(A::try_from(refusal.clone().into()), Err(refusal));
}

fn parsed(text: &str) -> Response {
    Response::from_json(text.as_bytes()).expect("a response")
}

fn done(message: &str, notes: &str, changes: &str) -> String {
    format!(
        r#"{{"schema":"collective.done/1","message":"{message}","notes":[{notes}],"changes":[{changes}],"dry_run":false}}"#
    )
}

/// Asserts that a document is an answer of this type with nothing else, and that it needs each of these keys.
#[track_caller]
fn assert_typed<A>(document: &Value, required: &[&str])
where
    A: Debug + PartialEq + Serialize + TryFrom<Response, Error = Refusal>,
{
    assert_eq!(json!(A::try_from(parsed(&document.to_string())).expect("its type")), *document);
    for key in required {
        let mut partial = document.clone();
        partial.as_object_mut().expect("an object").remove(*key).expect("it has the key");
        assert!(Response::from_json(partial.to_string().as_bytes()).is_err(), "{key}");
    }

    // What release 0.10 sends must not pass for an empty answer.
    for other in [Response::done("history: 400d"), Response::Attributes(Attributes::default())] {
        assert_eq!(A::try_from(other), Err(unexpected_response()));
    }
}

#[test]
fn retention_has_three_numbers() {
    let document =
        json!({"schema": "collective.retention/1", "history_days": 400, "audit_log_days": 730, "audit_log_mib": 256});
    assert_typed::<Retention>(&document, &["history_days", "audit_log_days", "audit_log_mib"]);
}

#[test]
fn the_configuration_is_a_list_of_lines() {
    let configuration = Configuration::new(vec![r#"name = "mgt1""#.to_owned(), "# https =".to_owned()]);
    assert_pinned(&configuration, &done("", "", r##""name = \"mgt1\"","# https =""##));
}

#[test]
fn capabilities_are_a_list_of_names() {
    assert_pinned(&Capabilities::CURRENT, &done("", "", r#""questions""#));
    assert_pinned(&Capabilities { questions: false }, &done("", "", ""));
    assert_eq!(parsed(&done("", "", r#""later","questions""#)).try_into(), Ok(Capabilities::CURRENT));
}

#[test]
fn voter_settings_have_numbers_and_lists() {
    let document = json!({
        "schema": "collective.voter-settings/1", "ideal": 3, "replace_after_ms": 600_500, "standbys": ["m4", "m5"],
        "unreached": [{"member": "m4", "voter": "m1"}], "full_disks": ["m1"], "hung_disks": [], "slow_disks": [],
        "no_programs": [], "no_bmcs": [], "some_bmcs": ["m6"],
    });
    assert_typed::<VoterSettings>(&document, &["standbys", "unreached", "hung_disks", "some_bmcs"]);
}

#[test]
fn audit_files_are_lines_and_their_coverage_is_a_note() {
    let files = vec![
        ListedAuditFile::new("receipts/00000001.jsonl".to_owned(), 827, 0x4e61_4b12),
        ListedAuditFile::new("receipts/00000002.jsonl".to_owned(), 90, 0xff),
    ];
    let lines = r#""receipts/00000001.jsonl 827 4e614b12","receipts/00000002.jsonl 90 000000ff""#;
    for (coverage, note) in [
        (AuditCoverage::Whole, ""),
        (AuditCoverage::Incomplete, r#""earlier records are still being copied""#),
        (AuditCoverage::Damaged, r#""warning: damaged records are missing""#),
    ] {
        assert_pinned(&AuditFiles::new(files.clone(), coverage), &done("2 files", note, lines));
    }

    let keys = json!(AuditFiles::new(files, AuditCoverage::Whole));
    assert_eq!((&keys["files"][1]["bytes"], &keys["coverage"]), (&json!(90), &json!("whole")));
}

#[test]
fn an_audit_file_is_the_message() {
    let file = AuditFile::new("H4sI".to_owned());
    assert_pinned(&file, &done("H4sI", "", ""));
    assert_eq!(file.to_gzip(), Ok(vec![0x1f, 0x8b, 0x08]));
    assert_eq!(AuditFile::new("2 files".to_owned()).to_gzip(), Err(unexpected_response()));
}

#[test]
fn audit_ranges_are_lines_beside_the_fetched_records() {
    let ranges = vec![RangeDigest::new("shared".to_owned(), 0..3_600_000, 912, 0x0be1_c07a_9d3e_4f21)];
    let text = done("H4sI", r#""warning: damaged records are missing""#, r#""0 3600000 912 be1c07a9d3e4f21 shared""#);
    assert_pinned(&AuditRanges::new(ranges, "H4sI".to_owned(), AuditCoverage::Damaged), &text);
}

#[test]
fn revisions_are_listed_by_node() {
    let mut document = json!({"schema": "collective.node-revisions/1", "stale": true, "nodes": [{
        "node": "n1", "assigned": "os@a.1+slurm@b.2", "running": "os@a.2", "good": "os@a.3", "sync": "os@a.4",
        "failed": null, "reason": "it needs a sync", "unsent": [{"name": "os", "reason": "it is staged: sync"}],
        "withheld": ["os", "slurm"],
    }]});
    assert_typed::<Revisions>(&document, &["nodes", "stale"]);

    document["nodes"][0]["assigned"] = json!("os");
    assert!(Response::from_json(document.to_string().as_bytes()).is_err());
}

#[test]
fn each_version_of_a_profile_has_its_state_and_counts() {
    let document = json!({"schema": "collective.profile-versions/1", "stale": false, "versions": [
        {"name": "os", "version": "a.2", "state": "staged", "assigned": 3, "running": 2, "failed": 0, "stored_ms": 7},
    ]});
    assert_typed::<ProfileVersions>(&document, &["versions", "stale"]);
}

#[test]
fn a_malformed_listing_of_the_audit_log_is_an_error() {
    assert_eq!(AuditFiles::try_from(parsed(&done("", "", r#""a 1 ff","b""#))), Err(unexpected_response()));
    assert_eq!(AuditRanges::try_from(parsed(&done("", "", r#""0 1 2""#))), Err(unexpected_response()));
}
