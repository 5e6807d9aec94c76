//! Which writes end the wait of a node for its lost site, and which begin one.

use collective_api::LostSite;
use collective_nodes::schema::{CANDIDATES, MANAGER};

use super::private_files::send_as_undo;
use super::*;

impl Bench {
    /// Restores a backup in which the site `leeds` has n1, n2 and n9.
    fn restore_leeds(&mut self) {
        let site = json!({"name": "leeds", "members": ["m2"], "nodes": "n[1-2],n9"}).to_string();
        let key = format!("{}leeds", LostSite::SETTING_PREFIX);
        self.prepare(&[&format!("restore-settings {}", json!({"settings": {key: site}}))]);
    }

    fn waits(&self, name: &str) -> bool {
        let waits = self.value(name, CANDIDATES) == Some("@site.leeds");
        assert_eq!(self.value(name, MANAGER) == Some(""), waits, "only a waiting node has a blank manager");
        waits
    }
}

/// Starts with two waiting nodes. n1 had the candidate mgt1, and n2 inherited `everything`.
fn waiting() -> Bench {
    let mut bench = Bench::with_racks();
    bench.prepare(&[&format!("set-group rack1 {CANDIDATES}=everything"), &format!("set n1 {CANDIDATES}=mgt1")]);
    bench.restore_leeds();
    assert_eq!(["n1", "n2", "n3"].map(|name| bench.waits(name)), [true, true, false]);
    bench
}

#[test]
fn a_command_ends_or_avoids_the_wait_only_with_candidates() {
    for (line, name, waits) in [
        ("set n1 collective.manager=", "n1", true),
        ("set n1 collective.managercandidates=mgt1", "n1", false),
        ("clear n1 collective.managercandidates", "n1", false),
        ("define n9", "n9", true),
        ("define n9 collective.manager=mgt1", "n9", true),
        ("define n9 collective.managercandidates=mgt1", "n9", false),
        ("define n8", "n8", false),
    ] {
        let mut bench = waiting();
        bench.prepare(&[line]);
        assert_eq!((bench.waits(name), bench.waits("n2")), (waits, true), "{line}");
    }
}

#[test]
fn a_waiting_node_gets_a_manager_only_together_with_candidates() {
    let mut bench = waiting();
    let assign = format!("set n1 {MANAGER}=mgt1");
    bench.expect(ADMIN, &[(&assign, BAD_DATA), (&format!("{assign} {CANDIDATES}=mgt1"), OK)]);
    assert_eq!(bench.value("n1", MANAGER), Some("mgt1"));
}

#[test]
fn an_import_ends_the_wait_only_with_candidates_that_the_node_did_not_have() {
    for (name, attribute, value, waits) in [
        ("n1", CANDIDATES, "mgt1", true),
        ("n1", CANDIDATES, "everything", false),
        ("n2", CANDIDATES, "everything", true),
        ("n2", CANDIDATES, "mgt1", false),
        ("n9", CANDIDATES, "mgt1", true),
        ("n1", MANAGER, "mgt1", true),
    ] {
        let mut bench = waiting();
        bench.import(ADMIN, &format!("node,{attribute}\n{name},{value}\n"), json!({})).expect("valid");
        assert_eq!(bench.waits(name), waits, "{name} {attribute}={value}");
    }
}

#[test]
fn no_replay_ends_the_wait_and_only_a_restore_of_candidates_begins_it_again() {
    let dump = json!({"nodes": {"n1": {CANDIDATES: {"value": "mgt1"}}}});
    let set = |candidates| format!("set n1 {CANDIDATES}={candidates}");
    let mut bench = waiting();
    send_as_undo(&mut bench, ADMIN, &set("everything"));
    bench.restore(&dump);
    assert!(bench.waits("n1"));

    bench.prepare(&[&set("mgt1")]);
    send_as_undo(&mut bench, ADMIN, &set("everything"));
    bench.restore_leeds();
    assert!(!bench.waits("n1"));
    bench.restore(&dump);
    assert!(bench.waits("n1"));
}

#[test]
fn a_lost_site_is_forgotten_only_once_its_last_node_has_stopped_waiting() {
    let end = r#"end-site {"site":"leeds"}"#;
    let mut bench = waiting();
    bench.expect(
        ADMIN,
        &[
            ("remove n1", OK),
            (end, BAD_DATA),
            ("clear n2 collective.managercandidates", OK),
            (r#"end-site {"site":"leeds","is_gone":true}"#, NOT_FOUND),
            (r#"end-site {"site":"leeds","dry_run":true}"#, OK),
            (end, OK),
            (end, NOT_FOUND),
            ("define n1", OK),
        ],
    );
    assert!(!bench.waits("n1"));
}
