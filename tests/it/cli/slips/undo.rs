//! Tests `undo` with a noderange, and runs the commands that the hints of `undo` and `restore` propose.

use super::{reports, selected, start};
use crate::support::commands::words;
use crate::support::test_member::{COLLECTIVE, TestMember, clean, run};

/// Runs the command that follows `lead` in a message, as if it were pasted into a shell. Returns its stdout.
#[track_caller]
fn follow(member: &TestMember, message: &str, lead: &str) -> String {
    let (_, rest) = message.split_once(&format!("{lead}: collective ")).expect(message);
    let arguments = rest.split([';', '\n']).next().expect("a command");
    run(clean("sh").env("COLLECTIVE_SOCKET", member.socket()).args(["-c", &format!("\"$0\" {arguments}"), COLLECTIVE]))
        .good()
}

#[test]
fn undo_takes_the_noderange_that_attrib_took() {
    let member = start();
    member.ok(&words("attrib --group everything net.ipv4_gateway=10.0.0.254"));
    for range in ["everything", "all", "rack1", "@rack2", "n[1-2]", "n1-n3", "rack=r1", "everything,-n1", "rack1>1"] {
        member.ok(&["attrib", range, "dns.domain=wrong.example"]);
        member.ok(&["undo", range]);
        assert_eq!(selected(&member, "dns.domain=wrong.example"), "", "{range}");
    }
    assert_eq!(selected(&member, "net.ipv4_gateway=10.0.0.254"), "n1 n2 n3");

    member.ok(&words("node remove n1,n2"));
    reports(&member, "undo n1,n2,n99", 105, "is not a node");
    reports(&member, "undo n1,n2,-rakc1", 105, "is not a node");
    member.ok(&words("undo n[1-2]"));
    assert_eq!(selected(&member, "rack1"), "n1 n2");
}

#[test]
fn repeated_undos_go_back_in_order_also_after_a_rename() {
    let member = start();
    member.ok(&words("node rename n2 m2"));
    for node in ["n3", "n1", "m2"] {
        member.ok(&["attrib", node, "info.note=x"]);
    }
    for left in ["n1 n3", "n3", ""] {
        member.ok(&words("undo everything"));
        assert_eq!(selected(&member, "info.note=x"), left);
    }
    member.ok(&words("undo everything"));
    reports(&member, "undo everything", 107, "would be removed");
    assert_eq!(selected(&member, "everything"), "n1 n2 n3");
}

#[test]
fn the_hints_of_an_unclear_undo_revert_the_changes_that_they_name() {
    let member = start();
    member.ok(&words("attrib rack1 custom.a=1"));
    member.ok(&words("attrib --group rack1 custom.b=1"));
    let refusal = reports(&member, "undo rack1", 105, "nothing was undone");
    follow(&member, &refusal, "the group's change");
    assert_eq!([selected(&member, "custom.a=1"), selected(&member, "custom.b=1")], ["n1 n2", ""]);
    follow(&member, &refusal, "that of the nodes");
    assert_eq!(selected(&member, "custom.a=1"), "");

    member.ok(&words("attrib everything custom.a=2"));
    let notes = reports(&member, "undo rack1 custom.a", 0, "outside rack1");
    assert_eq!(selected(&member, "custom.a=2"), "n3");
    follow(&member, &notes, "that too");
    assert_eq!(selected(&member, "custom.a=2"), "");

    member.ok(&words("attrib n[1-2] custom.a=3 custom.b=3"));
    follow(&member, &reports(&member, "undo n[1-2] custom.a", 64, "other attributes"), "all of them");
    assert_eq!(selected(&member, "custom.a=3,custom.b=3"), "");

    member.ok(&words("attrib (rack=r1)>1 rack=r9"));
    assert!(follow(&member, &reports(&member, "undo (rack=r1)>1", 105, "cannot tell"), "undo them").contains("attrib"));
    assert!(follow(&member, &reports(&member, "undo n1 custom.z", 105, "never"), "the changes").contains("rack=r9"));
}

#[test]
fn an_undo_refuses_a_noderange_whose_nodes_the_last_change_has_deselected() {
    let member = start();
    member.ok(&words("attrib n[1-2] custom.pool=a"));
    member.ok(&words("attrib n3 custom.pool=b"));
    member.ok(&words("attrib custom.pool=a,n3 custom.pool=b"));
    reports(&member, "undo custom.pool=a,n3", 105, "cannot tell");

    // A write to one node takes no lock, so its logical time is later than that of the next command.
    member.ok(&words("attrib n3 custom.single=x"));
    member.ok(&words("attrib n[1-2] custom.note=x"));
    member.ok(&words("undo custom.pool=b"));
    assert_eq!(selected(&member, "custom.note=x"), "");
}

#[test]
fn the_hints_about_removals_and_renames_have_their_effect() {
    let member = start();
    member.ok(&words("group remove rack1"));
    let refusal = reports(&member, "undo n1", 65, "rack1 was removed");
    follow(&member, &refusal, "the group first");
    assert_eq!(selected(&member, "rack1"), "n1 n2");
    member.ok(&words("group remove rack2"));
    follow(&member, &reports(&member, "undo rack2", 105, "was a group"), "bring it back");
    assert_eq!(selected(&member, "rack2"), "n3");

    let done = member.json(&words("attrib --group rack2 custom.a=1"));
    member.ok(&words("group remove rack2"));
    let undo = format!("undo --group rack2 --change {}", done["change"].as_str().expect("an ID"));
    follow(&member, &reports(&member, &undo, 105, "removed after"), "the removal first");
    assert_eq!(selected(&member, "custom.a=1"), "n3");

    let notes = reports(&member, "node rename n3 m3", 0, "to undo it");
    member.ok(&words("attrib m3 info.note=later"));
    follow(&member, &notes, "to undo it");
    assert_eq!(selected(&member, "info.note=later"), "n3");
}

#[test]
fn the_hints_of_restore_have_their_effect() {
    let member = start();
    let file = member.home().join("saved").display().to_string();
    member.ok(&["backup", "--no-secrets", &file]);
    member.ok(&words("attrib everything info.note=new"));
    follow(&member, &reports(&member, &format!("restore n[1-2] {file}"), 65, "no file"), "comes first");
    assert_eq!(selected(&member, "info.note=new"), "n3");
    let notes = reports(&member, &format!("restore {file}"), 0, "to undo it");
    assert_eq!(selected(&member, "info.note=new"), "");
    follow(&member, &notes, "to undo it");
    assert_eq!(selected(&member, "info.note=new"), "n3");

    std::fs::write(&file, "node,rack\nn8,r8\n").expect("writable");
    let refusal = reports(&member, &format!("restore {file}"), 65, "nothing was changed");
    follow(&member, &refusal.replace("FILE", &file), "for an inventory");
    assert_eq!(selected(&member, "rack=r8"), "n8");
}
