//! How an import treats managers and candidates that name no member, and nodes that no member can be asked about.

use collective_nodes::schema::MANAGER;

use super::*;
use crate::sites::partition;

fn file(attribute: &str, value: &str) -> String {
    format!("collective: 1\ngroups: {{rack1: , rack2: }}\nnodes:\n  n[1-3]:\n    {attribute}: '{value}'\n")
}

/// Returns what `--quiet` does not hide.
fn warnings(done: &Done) -> String {
    done.notes.iter().filter(|note| note.is_essential()).map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_name_that_matches_no_member_is_a_mistake_with_a_line() {
    for attribute in [MANAGER, CANDIDATES] {
        let mut bench = Bench::with_racks();
        bench.prepare(&[&format!("set n1 {attribute}=mgt1")]);
        let wrong = file(attribute, "mtg1");

        let refusal = bench.import(ADMIN, &wrong, json!({"check": true, "strict": true})).expect_err("a mistake");
        assert_eq!(refusal.code, ErrorCode::BadData);
        assert!(refusal.message.contains("line 5") && refusal.message.contains("mean mgt1?"), "{refusal:?}");

        let found = report(bench.import(ADMIN, &wrong, json!({"prune": true, "yes": true})));
        assert!(matches!(&found.dropped[..], [line] if line.starts_with("line 5: ")), "{found:?}");
        assert_eq!((bench.value("n1", attribute), bench.node_names().as_str()), (Some("mgt1"), "n1 n2 n3 n4"));
    }
}

#[test]
fn empty_candidates_a_site_and_a_list_with_one_member_are_no_mistake() {
    for value in ["", "@site.north", "mgt1,mgt9", "everything"] {
        let done = Bench::with_racks().import(ADMIN, &file(CANDIDATES, value), json!({"strict": true}));
        assert_eq!(outcome(done), OK, "{value}");
    }
}

#[test]
fn a_stored_value_only_warns_and_stays() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n[1-3] collective.managercandidates=mgt9"]);
    let keys = json!({"strict": true, "prune": true, "yes": true});

    let done = bench.import(ADMIN, &file(CANDIDATES, "mgt9"), keys).expect("no mistake");

    assert!(warnings(&done).contains("line 5"), "{done:?}");
    assert_eq!((bench.value("n1", CANDIDATES), bench.node_names().as_str()), (Some("mgt9"), "n1 n2 n3"));
}

#[test]
fn another_format_only_warns_also_in_a_check() {
    for attribute in [MANAGER, CANDIDATES] {
        for keys in [json!({}), json!({"check": true, "strict": true})] {
            let mut bench = Bench::with_racks();
            let done = bench.import(ADMIN, &format!("node,{attribute}\nn1,cf1\n"), keys).expect("no mistake");
            assert!(warnings(&done).contains("cf1"), "{done:?}");
            assert_eq!((report(Ok(done)).dropped.len(), bench.value("n1", attribute)), (0, None));
        }
    }
}

#[test]
fn a_check_uses_the_local_copy_during_a_partition_and_an_import_lists_what_it_skips() {
    let mut bench = Bench::with_racks();
    let table = "node,groups,rack\nn1,rack1,r1\nn3,rack2,r2\n";
    let check = json!({"check": true, "prune": true});
    let connected = bench.import(ADMIN, table, check.clone()).expect("valid");
    assert_eq!(warnings(&connected), "");
    partition(&mut bench);

    let done = bench.import(ADMIN, table, check).expect("it writes nothing");
    assert!(done.changes == connected.changes && warnings(&done).contains("local copy"), "{done:?}");

    assert_eq!(outcome(bench.import(ADMIN, table, json!({}))), Some(ErrorCode::NoQuorum));
    let keys = json!({"skip_unreachable": true, "prune": true, "prune_nodes": "rack2"});
    let skipped = warnings(&bench.import(ADMIN, table, keys).expect("valid"));
    assert!(skipped.contains("left out because of a partition: n3"), "{skipped}");
    assert!(skipped.contains("not removed because of a partition: n4"), "{skipped}");
}

#[test]
fn a_strict_import_accepts_only_a_member_or_nobody_as_manager() {
    let mut bench = Bench::with_racks();
    for (value, expected) in [("mgt", BAD_DATA), ("mgt1", OK), ("", OK)] {
        assert_eq!(outcome(bench.import(ADMIN, &file(MANAGER, value), json!({"strict": true}))), expected, "{value}");
    }
}
