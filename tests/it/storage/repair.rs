//! Tests that members find damage in their history and audit log, report it, and repair it from each other.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::commands::{at_terminal, words};
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, three, wait_until};

const FINDINGS: [&str; 2] = ["history-damaged", "audit-log-damaged"];

pub(crate) fn largest_file(dir: &Path) -> PathBuf {
    let files = fs::read_dir(dir).expect("it exists").flatten().map(|entry| entry.path()).filter(|path| path.is_file());
    files.max_by_key(|path| path.metadata().map_or(0, |found| found.len())).expect("a file")
}

pub(crate) fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("our file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("our file");
}

pub(crate) fn has_finding(member: &TestMember, code: &str) -> bool {
    !member.health_checks(code).is_empty()
}

/// Gives n1 a history, and writes until a member has moved it to a file.
fn write_history(member: &TestMember) {
    member.ok(&words("node define n1 location.u=17"));
    member.ok(&words("attrib n1 location.u=18"));
    member.ok(&words("attrib n1 location.u=19"));
    member.ok(&["attrib", "n1", &format!("custom.text={}", "x".repeat(30_000))]);
    wait_until("the history is on disk", PATIENCE, || member.state_dir().join("checksums/history").exists());
}

#[test]
fn damage_is_reported_until_a_peer_has_supplied_the_records() {
    let members = ["mgt1", "mgt2"].map(|name| Plan::new(name).lan().start());
    assemble(&members);
    let [peer, mut member] = members;
    let address = peer.address();
    let mut peer = peer.moved_to(&address);
    write_history(&member);
    member.stop();
    peer.stop();
    flip_bit(&largest_file(&member.state_dir().join("history")));
    fs::remove_dir_all(member.state_dir().join("receipts-values")).expect("our directory");

    member.start();
    wait_until("both are reported", PATIENCE, || FINDINGS.iter().all(|code| has_finding(&member, code)));
    assert!(!member.ok(&words("attrib history n1 location.u --stale")).contains("location.u=17"));
    peer.start();
    wait_until("both are repaired", PATIENCE * 3, || !FINDINGS.iter().any(|code| has_finding(&member, code)));
    peer.stop();
    assert!(member.ok(&words("attrib history n1 location.u --stale")).contains("location.u=17"));
    assert!(member.ok(&["log"]).contains("location.u=18"));
}

#[test]
fn a_sole_member_reports_a_loss_until_it_is_accepted_and_its_backup_keeps_the_records() {
    let mut member = Plan::new("mgt1").wan().start();
    write_history(&member);
    let backup = member.home().join("backup").display().to_string();
    member.ok(&["backup", "--complete", &backup]);
    member.stop();
    for dir in ["history", "receipts-values"] {
        fs::write(largest_file(&member.state_dir().join(dir)), "").expect("our file");
    }
    member.start();
    wait_until("both are reported", PATIENCE, || FINDINGS.iter().all(|code| has_finding(&member, code)));
    member.ok(&words("wait --quorum"));
    assert!(member.run(&["backup", "--complete", &backup]).stderr.contains("its audit log is damaged"));
    let log = member.run(&["log"]);
    assert!(!log.stdout.contains("location.u=18") && log.stderr.contains("! records are lost: mgt1"), "{log:?}");
    member.ok(&["restore", &backup]);
    assert!(member.ok(&["log"]).contains("location.u=18"));
    for report in ["history.damaged", "audit-log.damaged"] {
        fs::remove_file(member.state_dir().join(report)).expect("the report");
    }
    wait_until("the reports end", PATIENCE, || !FINDINGS.iter().any(|code| has_finding(&member, code)));
}

#[test]
fn the_retention_is_configurable_within_limits() {
    let member = Plan::new("mgt1").wan().start();
    member.refuses(&words("member retention --history 6m"), 64);
    member.refuses(&words("member retention --history 101y"), 65);
    member.refuses(&words("member retention --history 9d --audit-log-mib 15"), 65);
    assert!(!member.run(&words("member retention --audit-log-mib 512")).stderr.contains("delete"));
    assert!(member.run(&words("member retention --audit-log 30d")).stderr.contains("delete"));
    assert_eq!(member.ok(&words("member retention")), "history: 400d; audit log: 30d, up to 512 MiB per series\n");
    assert!(member.ok(&["log"]).contains("--audit-log 30d"));
}

#[test]
fn a_terminal_asks_only_before_the_retention_is_lowered() {
    let member = Plan::new("mgt1").wan().start();
    for (options, typed, code, is_asked) in [
        ("--history 2y --audit-log 30d", "n\n", 107, true),
        ("--history 500d", "", 0, false),
        ("--audit-log-mib 16", "y\n", 0, true),
        ("--history 450d --yes", "", 0, false),
    ] {
        let (status, screen) = at_terminal(&member, &format!("member retention {options}"), typed);
        assert_eq!((status, screen.contains("[y/N]")), (Some(code), is_asked), "{screen}");
    }
    assert_eq!(member.ok(&words("member retention")), "history: 450d; audit log: 400d, up to 16 MiB per series\n");
}

#[test]
fn a_returning_voter_copies_the_records_that_it_has_missed() {
    let mut members = three();
    members[2].stop();
    members[0].ok(&words("wait --quorum"));
    members[0].ok(&words("node define n1 info.note=meanwhile"));
    members[2].start();
    wait_until("the original record is copied", PATIENCE, || {
        !crate::support::secret_leaks::files_with(&members[2].state_dir().join("receipts-copied"), "1 node defined")
            .is_empty()
    });
}
