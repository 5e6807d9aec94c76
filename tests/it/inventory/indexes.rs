//! Tests that `id.index` gives each node a unique, stable number.

use std::collections::BTreeSet;

use crate::inventory::names::at_once;
use crate::support::test_member::{TestMember, three_on_lan};

#[track_caller]
fn ok(member: &TestMember, line: &str) -> String {
    member.ok(&line.split(' ').collect::<Vec<_>>())
}

fn indexes(member: &TestMember, nodes: &str) -> String {
    let index = |node| member.attribute(node, "id.index").unwrap_or_else(|| "-".to_owned());
    nodes.split(' ').map(index).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_node_index_is_stable_and_unique() {
    let member = TestMember::on_loopback("mgt1");
    ok(&member, "node define n[1-3]");
    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--no-secrets", &backup]);
    assert_eq!(indexes(&member, "n1"), "-");
    ok(&member, "attrib n2 net.ipv4_address=10.0.0.{id.index+100}");
    assert_eq!(member.attribute("n2", "net.ipv4_address").as_deref(), Some("10.0.0.102"));

    ok(&member, "node rename n1 web");
    ok(&member, "node remove n3");
    ok(&member, "node define n4");
    ok(&member, "attrib undo n3 -y");
    assert_eq!(indexes(&member, "web n2 n3 n4"), "1 2 3 4");

    ok(&member, "attrib n4 -c id.index");
    ok(&member, &format!("restore {backup} n3"));
    let file = member.home().join("more.csv");
    std::fs::write(
        &file,
        "node,id.index
n5,2
n6,20
n7,20
",
    )
    .expect("our own directory");
    ok(&member, &format!("node import {}", file.display()));
    assert!(ok(&member, &format!("node import {}", file.display())).starts_with("nothing changed"));
    for (index, why) in [("abc", "not a whole number"), ("{n1}", "not a whole number"), ("3", "assigned to n3")] {
        assert!(member.refuses(&["attrib", "n2", &format!("id.index={index}")], 65).contains(why), "{index}");
    }
    assert_eq!(indexes(&member, "n2 n3 n4 n5 n6 n7"), "2 3 4 5 20 6");
}

#[test]
fn members_that_define_nodes_at_once_give_out_different_numbers() {
    let members = three_on_lan();
    ok(&members[0], "attrib --group everything id.index=auto");
    assert_eq!(at_once(&members, ["a", "b", "c"].map(|name| format!("node define {name}[1-20]"))), [0; 3]);
    ok(&members[0], "wait --converged");
    let lines = ok(&members[0], "attrib everything id.index");
    let numbers: BTreeSet<u32> = lines.lines().filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
    assert_eq!(numbers, (1..=60).collect());
}
