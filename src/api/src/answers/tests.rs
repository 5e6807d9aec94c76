//! Pins the encoded form of each answer, as release 0.9.0 sends and expects it. These texts must never change.

use std::fmt::Debug;

use serde_json::json;

use super::*;
use crate::{ErrorCode, MemberName, NodeName, call};

/// Asserts that an answer is encoded as this text, and decoded from it. A refusal must stay a refusal.
#[track_caller]
fn assert_pinned<A>(answer: &A, text: &str)
where
    A: Clone + Debug + PartialEq + Into<Response> + TryFrom<Response, Error = Refusal>,
{
    assert_eq!(answer.clone().into().to_json().expect("plain data"), text);
    assert_eq!(A::try_from(parsed(text)).as_ref(), Ok(answer));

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

fn attributes(stale: bool, entries: &[&str]) -> String {
    let entries = entries.concat();
    format!(r#"{{"schema":"collective.attributes/1","stale":{stale},"stale_for_ms":null,"nodes":[{entries}]}}"#)
}

fn member(name: &str) -> MemberName {
    MemberName::new(name).expect("a name")
}

#[test]
fn retention_is_a_sentence() {
    let text = done("history: 400d; audit log: 730d, up to 256 MiB per series", "", "");
    assert_pinned(&Retention::new(400, 730, 256), &text);
}

#[test]
fn the_configuration_is_a_list_of_lines() {
    let configuration = Configuration::new(vec![r#"name = "mgt1""#.to_owned(), "# https =".to_owned()]);
    assert_pinned(&configuration, &done("", "", r##""name = \"mgt1\"","# https =""##));
}

#[test]
fn capabilities_are_a_list_of_names() {
    assert_pinned(&Capabilities::CURRENT, &done("", "", r#""preflight""#));
    assert_pinned(&Capabilities { preflight: false }, &done("", "", ""));
    assert_eq!(parsed(&done("", "", r#""later","preflight""#)).try_into(), Ok(Capabilities::CURRENT));
}

#[test]
fn voter_settings_are_the_attributes_of_one_entry() {
    let settings = VoterSettings {
        ideal: Some(3),
        replace_after_ms: Some(600_000),
        standbys: vec![member("m4"), member("m5")],
        unreached: vec![BrokenLink::new(member("m4"), member("m1")), BrokenLink::new(member("m4"), member("m2"))],
        full_disks: vec![member("m1")],
        hung_disks: vec![member("m2")],
        slow_disks: vec![member("m3")],
        no_programs: vec![member("m4")],
        no_bmcs: vec![member("m5")],
        some_bmcs: vec![member("m6")],
    };
    let entry = [
        r#"{"node":"voters","attributes":{"full_disks":{"value":"m1"},"hung_disks":{"value":"m2"},"#,
        r#""ideal":{"value":"3"},"no_bmcs":{"value":"m5"},"no_programs":{"value":"m4"},"#,
        r#""replace_after":{"value":"600"},"slow_disks":{"value":"m3"},"some_bmcs":{"value":"m6"},"#,
        r#""standbys":{"value":"m4,m5"},"unreached":{"value":"m4:m1,m4:m2"}}}"#,
    ];
    assert_pinned(&settings, &attributes(false, &entry));
    assert_pinned(&VoterSettings::default(), &attributes(false, &[r#"{"node":"voters","attributes":{}}"#]));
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
fn revisions_are_the_attributes_of_their_nodes() {
    let node = |name| NodeRevisions::new(NodeName::new(name).expect("a name"));
    let unsent = |name: &str| UnsentOverlay::new(name.to_owned(), "it is staged; to roll it out: sync".to_owned());
    let first = NodeRevisions {
        assigned: Revision::parse("os@a.1+slurm@b.2"),
        running: Revision::parse("os@a.2"),
        last_good: Revision::parse("os@a.3"),
        to_sync: Revision::parse("os@a.4"),
        failed: Revision::parse("os@a.5"),
        reason: Some("it needs a sync".to_owned()),
        unsent: vec![unsent("os"), unsent("slurm")],
        withheld: vec!["os".to_owned(), "slurm".to_owned()],
        ..node("n1")
    };
    let entries = [
        r#"{"node":"n1","attributes":{"assigned":{"value":"os@a.1+slurm@b.2"},"failed":{"value":"os@a.5"},"#,
        r#""good":{"value":"os@a.3"},"reason":{"value":"it needs a sync"},"running":{"value":"os@a.2"},"#,
        r#""sync":{"value":"os@a.4"},"unsent":{"value":"os: it is staged; to roll it out: sync\n"#,
        r#"slurm: it is staged; to roll it out: sync"},"withheld":{"value":"os,slurm"}}},"#,
        r#"{"node":"n2","attributes":{}}"#,
    ];
    assert_pinned(&Revisions::new(vec![first, node("n2")], true), &attributes(true, &entries));
}

#[test]
fn each_version_of_a_profile_is_an_entry() {
    let staged = VersionStatus {
        name: "os".to_owned(),
        version: "a.2".to_owned(),
        state: VersionState::Staged,
        assigned: 3,
        running: 2,
        failed: 0,
        stored_ms: Some(7),
    };
    let released =
        VersionStatus { version: "a.1".to_owned(), state: VersionState::Released, stored_ms: None, ..staged.clone() };
    let entries = [
        r#"{"node":"os@a.2","attributes":{"assigned":{"value":"3"},"failed":{"value":"0"},"running":{"value":"2"},"#,
        r#""state":{"value":"staged"},"stored_ms":{"value":"7"}}},"#,
        r#"{"node":"os@a.1","attributes":{"assigned":{"value":"3"},"failed":{"value":"0"},"running":{"value":"2"},"#,
        r#""state":{"value":"released"}}}"#,
    ];
    assert_pinned(&ProfileVersions::new(vec![staged, released], false), &attributes(false, &entries));
}

#[test]
fn a_malformed_answer_is_an_error() {
    let entry = |name: &str, key: &str| {
        parsed(&attributes(false, &[&json!({ "node": name, "attributes": { key: { "value": "?" } } }).to_string()]))
    };
    assert_eq!(Retention::try_from(Response::done("history: 400d")), Err(unexpected_response()));
    assert_eq!(AuditFiles::try_from(parsed(&done("", "", r#""a 1 ff","b""#))), Err(unexpected_response()));
    assert_eq!(AuditRanges::try_from(parsed(&done("", "", r#""0 1 2""#))), Err(unexpected_response()));
    assert_eq!(Revisions::try_from(entry("n1", "assigned")), Err(unexpected_response()));
    assert_eq!(VoterSettings::try_from(entry("voters", "unreached")), Err(unexpected_response()));
    // A later release may add attributes.
    assert_eq!(VoterSettings::try_from(entry("voters", "later")), Ok(VoterSettings::default()));
}

#[test]
fn named_keys_are_added_to_an_answer_even_if_it_is_relayed_but_not_to_a_refusal() {
    let response = Response::from(Retention::new(400, 730, 256));
    let relayed = Request::At(call::At { member: member("m2"), call: Box::new(Request::Retention) });
    for request in [Request::Retention, relayed] {
        let named_keys = request.named_keys().expect("it has some");
        let expected = json!({ "history_days": 400, "audit_log_days": 730, "audit_log_mib": 256 });
        assert_eq!(Value::Object(named_keys(&response)), expected);
        assert!(named_keys(&unexpected_response().into()).is_empty());
    }
    assert!(Request::May(call::May { question: Box::new(Request::Retention) }).named_keys().is_none());
}
