//! Tests of node search, and of hints that lead users to the node, value or file that they meant.

use crate::support::scripts::script;
use crate::support::test_member::{TestMember, collective, three};

#[test]
fn a_node_is_found_by_its_identifiers_and_errors_suggest_the_search() {
    let member = TestMember::on_loopback("mgt1");
    let values =
        ["bmc=https://10.0.1.{n1}", "net.eth0.ipv4_address=10.1.1.{n1}/24", "id.serial=J3X{n1}", "bmcpass=hush-a"];
    member.ok(&[&["node", "define", "n[1-12]"], &values[..]].concat());
    member.ok(&["attrib", "n1", "net.eth0.hwaddr=aa:bb:cc:00:00:01", "custom.asset=Tag-77", "rack=r7"]);
    for text in ["10.0.1.1", "10.1.1.1", "j3x1", "AA:BB:CC:00:00:01", "fd00::1", "N1.example.org", "tag-77"] {
        member.ok(&["attrib", "n1", "net.ipv6_address=fd00:0::1"]);
        let found = member.run(&["node", "find", text, "-o", "names"]);
        assert_eq!((&*found.stdout, &*found.stderr), ("n1\n", ""), "{text}");
        let refused = member.run(&["power", text]).stderr;
        assert!(refused.contains(&format!("collective node find {text}")), "{refused}");
    }
    assert_eq!(member.json(&["node", "find", "j3x1"])["found"][0]["rack"], "r7");
    let partly = member.run(&["node", "find", "3x1", "-o", "fold"]);
    assert!(partly.stdout == "n[1,10:12]\n" && partly.stderr.contains("no exact match"), "{partly:?}");
    for text in ["10.0.1.13", "hush-a", "****"] {
        member.refuses(&["node", "find", text], 105);
    }
}

#[test]
fn setting_a_group_value_reports_the_nodes_that_override_it() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-5]"]);
    member.ok(&["group", "define", "r2", "nodes=n[1-4]"]);
    member.ok(&["group", "define", "gpu", "nodes=n3", "bmcpass=hush-gpu"]);
    member.ok(&["attrib", "n1,n2,n5", "bmcpass=hush-old", "location.room=a"]);
    let set = member.run(&["attrib", "--group", "r2", "bmcpass=hush-new", "location.room=a"]);
    let name = "secret.hardwaremanagementpassword";
    assert_eq!(
        set.stderr.lines().collect::<Vec<_>>(),
        [
            format!("! 2 of its 4 nodes have a node-level value of {name}, which takes precedence: n[1:2]"),
            format!("  to use the group's value instead: collective attrib @r2 -c {name}"),
            format!("! 1 of its 4 nodes has {name} from the group gpu, which takes precedence: n3"),
        ]
    );
    member.ok(&["attrib", "@r2", "-c", name]);
    assert!(member.ok(&["attrib", "n1", "bmcpass", "--reveal"]).contains("hush-new"));
    let defined = member.run(&["group", "define", "r3", "nodes=n4,n5", "location.room=b"]).stderr;
    assert!(
        defined.starts_with("! 1 of its 2 nodes has a node-level value of location.room, which takes precedence: n5"),
        "{defined}"
    );
}

#[test]
fn hooks_and_actions_are_those_of_the_member_that_is_asked() {
    let mut members = three();
    assert_eq!(members[0].ok(&["hooks", "compare"]), "mgt[1-3] have the same hooks and action files\n");
    script(&members[0].home().join("hooks.d/page-me"), "true");
    std::fs::write(members[1].home().join("actions.d/power.toml"), "command = [\"true\"]\n")
        .expect("our own directory");
    assert!(members[1].ok(&["@mgt1", "hooks", "list"]).contains("page-me  ok"));
    assert!(!members[0].ok(&["@mgt2", "hooks", "list"]).contains("page-me"));
    let compared = members[2].run(&["hooks", "compare"]);
    let missing: Vec<_> = compared.stdout.lines().filter(|line| line.contains("missing")).collect();
    assert_eq!(missing, ["actions.d/power.toml  missing   mgt1,mgt3", "hooks.d/page-me       missing   mgt[2-3]"]);
    assert_eq!(compared.code, 1);

    assert_eq!(members[1].ok(&["action", "show", "power"]), "command = [\"true\"]\n");
    assert!(members[0].refuses(&["@mgt2", "action", "show", "power"], 105).contains("actions.d/power.toml"));
    members[0].refuses(&["@mgt2", "config", "check"], 64);

    members[2].kill();
    let silent = members[0].run(&["@mgt3", "hooks", "list", "--timeout", "1s"]);
    assert!(silent.code != 0 && silent.stdout.is_empty(), "{silent:?}");
    assert!(members[0].run(&["hooks", "compare", "--timeout", "1s"]).stderr.contains("mgt3 was not compared"));
}

#[test]
fn a_mistyped_word_gets_a_suggestion() {
    let member = TestMember::on_loopback("mgt1");
    let defined = member.run(&["node", "define", "n1", "hardwaremanagement.method=redfsh"]);
    assert!(defined.code == 0 && defined.stderr.contains("did you mean redfish?"), "{defined:?}");
    assert!(member.run(&["node", "list", "--state", "health=critcal"]).stderr.contains("did you mean critical?"));
    assert!(member.refuses(&["attrib", "n1", "groups+=gpu"], 65).contains("write NAME,=ITEM"));
}

#[test]
fn definitions_that_are_shown_can_be_copied_and_change_machines() {
    let member = TestMember::on_loopback("mgt1");
    let help = collective(&["help", "actions"]).good();
    let example = help.split("\n\n").nth(1).expect("the example").to_owned();
    for (name, text) in [("chassis", example), ("copy", member.ok(&["action", "show", "power"]))] {
        let file = member.home().join(format!("{name}.toml"));
        std::fs::write(&file, text).expect("our own directory");
        member.ok(&["action", "add", &file.to_string_lossy()]);
        let list = member.json(&["action", "list"]);
        let added = list["actions"].as_array().expect("a list").iter().find(|one| one["action"] == name);
        assert_eq!(added.expect("it is there")["changes"], true, "{name}");
    }
}

#[test]
fn a_command_in_a_note_works_with_the_socket_that_was_named() {
    let member = TestMember::on_loopback("mgt1");
    let defined = collective(&["--socket", &member.socket().to_string_lossy(), "node", "define", "n[1-2]"]);
    let line = defined.stderr.trim().strip_prefix("to undo it: collective ").expect("the note");
    assert!(line.starts_with("--socket "), "{line}");
    collective(&line.split(' ').chain(["--yes"]).collect::<Vec<_>>()).good();
    assert_eq!(member.ok(&["node", "list"]), "");
}
