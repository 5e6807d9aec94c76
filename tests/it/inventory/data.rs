//! Tests of nodes, groups and attributes that are written on one member and read on another.

use crate::support::commands::words;
use crate::support::test_member::{
    COLLECTIVE, PATIENCE, TestMember, clean, run, settle, three, three_on_lan, wait_for, wait_until,
};

/// Output of `ansible-inventory --list`. The demo imports the same file.
const INVENTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/daemon/src/demo/inventory.json");

#[test]
fn a_value_set_on_one_member_is_read_on_every_other() {
    let members = three();
    members[0].ok(&["node", "define", "n[1-3]"]);

    members[0].ok(&["attrib", "n1", "custom.owner=anna"]);
    members[1].ok(&["attrib", "n1,n2", "custom.note=two words, a comma and ümlaut"]);
    members[2].ok(&["attrib", "n3", "custom.empty="]);

    for member in &members {
        member.sees("n1", "custom.owner", "anna");
        member.sees("n2", "custom.note", "two words, a comma and ümlaut");
        member.sees("n3", "custom.empty", "");
        assert_eq!(member.ok(&["attrib", "n1", "custom.owner"]), "n1: custom.owner: anna\n");
        assert_eq!(member.ok(&["node", "list"]), "n1\nn2\nn3\n");
    }

    assert_eq!(members[0].ok(&["attrib", "n1", "owner"]), "n1: custom.owner: anna\n");
    let without_equals = members[0].run(&["attrib", "n1", "custom.owner", "4"]);
    assert!(without_equals.stderr.contains("nothing was set: without =, 4 is"), "{without_equals:?}");

    members[2].ok(&["attrib", "n1", "-c", "custom.owner"]);
    members[2].ok(&["node", "remove", "n3"]);
    for member in &members {
        wait_until("the attribute is gone", PATIENCE, || member.attribute("n1", "custom.owner").is_none());
        wait_until("the node is gone", PATIENCE, || member.ok(&["node", "list"]) == "n1\nn2\n");
        member.refuses(&["attrib", "n3"], 105);
    }
}

#[test]
fn nodes_inherit_group_values_on_every_member() {
    let members = three();
    members[0].ok(&["node", "define", "n[1-3]"]);
    members[0].ok(&["group", "define", "rack1", "custom.rack=one", "custom.power=a"]);
    members[1].sees_group("rack1");
    members[1].ok(&["attrib", "n1,n2", "groups=rack1"]);
    members[2].sees("n1", "custom.rack", "one");

    // Values of the node override those of the group, and changes to the group still apply.
    members[2].ok(&["attrib", "n2", "custom.rack=own"]);
    members[2].ok(&["attrib", "--group", "rack1", "custom.power=b"]);
    for member in &members {
        member.sees("n1", "custom.power", "b");
        member.sees("n2", "custom.rack", "own");
        let document = member.json(&["attrib", "n1", "custom.rack"]);
        assert_eq!(document["schema"], "collective.attributes/1");
        assert_eq!(document["nodes"][0]["attributes"]["custom.rack"]["inherited_from"], "rack1");
        assert_eq!(member.attribute("n3", "custom.rack"), None);
    }

    // A group name is a noderange.
    wait_until("the group has its nodes", PATIENCE, || members[2].ok(&["range", "expand", "rack1"]) == "n1\nn2\n");
    assert_eq!(members[2].ok(&["range", "fold", "n1,n2,n3"]), "n[1:3]\n");
    assert_eq!(members[2].ok(&["range", "count", "rack1,-n1"]), "1\n");
    assert!(members[2].ok(&["group", "list"]).contains("rack1"));
}

impl TestMember {
    #[track_caller]
    fn sees_group(&self, group: &str) {
        wait_until("the group is there", PATIENCE, || self.run(&["group", "list"]).stdout.contains(group));
    }
}

#[test]
fn an_ansible_inventory_is_imported_and_every_node_gets_a_manager() {
    let members = three();

    let dry = members[1].ok(&["node", "import", INVENTORY, "--dry-run"]);
    assert!(!dry.is_empty());
    assert_eq!(members[1].ok(&["node", "list"]), "");
    members[1].ok(&["node", "import", INVENTORY]);

    for member in &members {
        wait_until("all nodes are there", PATIENCE, || member.ok(&["node", "list", "-o", "fold"]) == "n[1:12]\n");
        member.sees("n7", "location.rack", "2");
        member.sees("n12", "collective.managercandidates", "mgt[1-3]");
        wait_until("every node is managed", PATIENCE, || {
            let managers = member.json(&["managers"]);
            let nodes = managers["nodes"].as_array().expect("a list").clone();
            nodes.len() == 12 && nodes.iter().all(|node| node["manager"].is_string())
        });
    }
    assert_eq!(members[2].ok(&["range", "expand", "rack2,-n[8-12]"]), "n7\n");
    // The hashes decide how many nodes each member manages. One of three may have none.
    let by_member = members[0].ok(&["managers", "--by-member"]);
    for name in ["mgt1", "mgt2", "mgt3"] {
        assert!(by_member.contains(name), "{by_member}");
    }
    let why = members[0].ok(&["managers", "n7", "--why"]);
    for word in ["n7", "manager", "candidates", "token", "reason"] {
        assert!(why.contains(word), "{word} in {why}");
    }
    // Importing the same inventory again changes nothing.
    let again = members[1].ok(&["node", "import", INVENTORY]);
    assert!(again.contains("no") || again.contains("0"), "{again}");
}

#[test]
fn a_broken_inventory_changes_nothing() {
    let member = TestMember::on_loopback("mgt1");
    for text in [r#"{"all": {"hosts": ["n1", "b@d name"]}}"#, "{", r#"{"all": 7}"#, "\u{0}\u{1}"] {
        member.run_with(&["node", "import", "-", "--strict"], text).refused(65);
    }
    assert_eq!(member.ok(&["node", "list"]), "");
    member.refuses(&["node", "import", "/nonexistent/inventory.json"], 65);
}

#[test]
fn concurrent_writers_lose_nothing() {
    let members = three_on_lan();
    members[0].ok(&["node", "define", "n1"]);
    for member in &members {
        wait_until("the node is there", PATIENCE, || member.ok(&["node", "list"]) == "n1\n");
    }

    std::thread::scope(|scope| {
        for member in &members {
            scope.spawn(move || {
                for round in 0..15 {
                    member.ok(&["attrib", "n1", &format!("custom.{}-{round}={round}", member.name())]);
                }
            });
        }
    });

    for member in &members {
        for author in &members {
            for round in 0..15 {
                member.sees("n1", &format!("custom.{}-{round}", author.name()), &round.to_string());
            }
        }
    }
}

#[test]
fn a_write_to_many_nodes_needs_confirmation() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-501]"]);

    let text = member.refuses(&["attrib", "n[1-501]", "custom.x=1"], 107);
    assert!(text.contains("-m N"), "{text}");
    member.refuses(&["node", "remove", "n[1-501]"], 107);

    member.ok(&["attrib", "n[1-501]", "custom.x=1", "-y"]);
    assert_eq!(member.attribute("n501", "custom.x").as_deref(), Some("1"));
    member.ok(&["node", "remove", "n[1-501]", "--dry-run"]);
    assert_eq!(member.ok(&["range", "count", "n[1-501]"]), "501\n");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_large_import_costs_no_member_its_quorum() {
    const NODES: usize = 4_000;
    let members = three_on_lan();
    let columns: Vec<_> = (0..20).map(|column| format!("custom.a{column:02}")).collect();
    let mut text = format!("node,groups,collective.managercandidates,{}\n", columns.join(","));
    for node in 1..=NODES {
        let values: Vec<_> = (0..20).map(|column| format!("value-{column}-{node}")).collect();
        text += &format!("n{node},racks,mgt[1-3],{}\n", values.join(","));
    }
    let file = members[0].home().join("inventory.csv");
    std::fs::write(&file, text).expect("a file in our own directory");
    let since = members.each_ref().map(|member| member.log().matches("QuorumLost").count());

    let imported = members[0].ok(&["node", "import", &file.display().to_string()]);

    assert!(imported.starts_with(&format!("{NODES} nodes and 1 group imported")), "{imported}");
    settle(&members.iter().collect::<Vec<_>>());
    for (member, before) in members.iter().zip(since) {
        assert_eq!(member.ok(&["node", "list"]).lines().count(), NODES);
        assert_eq!(member.attribute("n77", "custom.a19").as_deref(), Some("value-19-77"));
        assert_eq!(member.log().matches("QuorumLost").count(), before, "{}", member.log());
    }
}

#[test]
fn a_single_word_selects_no_more_nodes_than_intended() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-3],grid"]);
    member.ok(&["group", "define", "rack1"]);
    member.ok(&["attrib", "n[1-3]", "groups=rack1"]);

    // A name belongs to either a node or a group.
    let text = member.refuses(&["node", "define", "rack1"], 108);
    assert!(
        text.starts_with("collective: a group named rack1 already exists; nodes and groups need different names\n"),
        "{text}"
    );
    let text = member.refuses(&["group", "define", "grid"], 108);
    assert!(
        text.starts_with("collective: a node named grid already exists; nodes and groups need different names\n"),
        "{text}"
    );

    // A group stands for its nodes, and removing them requires confirmation.
    for words in [&["node", "remove", "rack1"][..], &["node", "remove", "@rack1"], &["node", "remove", "n3,rack1"]] {
        let text = member.refuses(words, 107);
        assert!(text.contains("this would remove 3 nodes in the group rack1: n") && text.contains("--yes"), "{text}");
    }
    member.refuses(&["node", "remove", "everything"], 107);
    assert_eq!(member.ok(&["node", "list"]), "grid\nn1\nn2\nn3\n");
    member.ok(&["attrib", "rack1", "custom.x=1"]);
    member.ok(&["node", "remove", "rack1,-n1,-n2"]);
    member.ok(&["node", "remove", "rack1", "-y"]);
    assert_eq!(member.ok(&["node", "list"]), "grid\n");
}

#[test]
fn repeating_a_node_removal_does_not_select_a_group_or_range_of_the_same_name() {
    let member = TestMember::on_loopback("mgt1");
    // An imported inventory may contain a node and a group of the same name.
    let inventory = r#"{"_meta": {"hostvars": {}}, "grid": {"hosts": ["grid", "a", "b"]}}"#;
    member.run_with(&["node", "import", "-"], inventory).good();
    assert_eq!(member.ok(&["range", "expand", "grid"]), "grid\n");
    assert_eq!(member.ok(&["range", "expand", "@grid"]), "a\nb\ngrid\n");
    member.ok(&["node", "remove", "grid", "-y"]);
    for words in [&["node", "remove", "grid", "-y"][..], &["attrib", "grid", "custom.x=1"]] {
        let text = member.refuses(words, 105);
        assert!(text.contains("the node grid no longer exists") && text.contains("write @grid"), "{text}");
    }
    assert_eq!(member.ok(&["node", "list"]), "a\nb\n");
    member.ok(&["attrib", "@grid", "custom.x=1"]);

    // The same applies to a node whose name looks like a range.
    member.ok(&["node", "define", "1-3,[1-3]"]);
    member.ok(&["node", "remove", "1-3"]);
    member.refuses(&["node", "remove", "1-3"], 105);
    assert_eq!(member.ok(&["node", "list"]), "1\n2\n3\na\nb\n");
}

#[test]
fn a_new_name_with_dashes_is_one_name() {
    let member = TestMember::on_loopback("mgt1");
    let output = member.run(&["node", "define", "10-1-12-30"]);
    assert_eq!((output.code, &*output.stdout, &*output.stderr), (0, "1 node defined\n", ""));
    let output = member.run(&["node", "define", "n1-3"]);
    assert_eq!(output.stderr, "n1-3 is treated as a single name; for a range, write 'n[1-3]' in quotes\n");
    member.ok(&["node", "define", "n1-n2"]);
    member.ok(&["node", "define", "n[3-4]"]);
    assert_eq!(member.ok(&["node", "list"]), "10-1-12-30\nn1\nn1-3\nn2\nn3\nn4\n");
}

#[test]
fn a_dry_run_reports_the_planned_changes() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-2]", "custom.x=1"]);
    member.ok(&["group", "define", "rack1"]);
    for (words, expected) in [
        (&["attrib", "n1", "custom.x=2"][..], "node n1: custom.x=2\n1 node would be set\n"),
        (&["attrib", "n1", "custom.x=1"], "nothing would change\n"),
        (&["node", "remove", "n[1-2]"], "2 nodes would be removed\n"),
        (&["group", "remove", "rack1"], "group rack1: removed\n1 group would be removed\n"),
        (&["move", "n1", "--to", "mgt1"], "node n1: collective.manager=mgt1\n1 node would be managed by mgt1\n"),
    ] {
        let printed = member.ok(&[words, &["--dry-run"]].concat());
        assert!(printed.ends_with(expected), "{words:?}: {printed}");
    }
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some("1"));
    assert_eq!(member.ok(&["node", "list"]), "n1\nn2\n");
}

#[test]
fn a_renamed_node_keeps_its_data() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "rack1", "custom.row=7"]);
    member.ok(&["node", "define", "n[1-2]", "groups=rack1", "custom.x=1", "collective.managercandidates=mgt1"]);
    let term = |node: &str| {
        let managers = member.json(&["managers", node]);
        let token = managers["nodes"][0]["token"].as_str()?.rsplit('.').next()?.parse::<u64>().ok()?;
        (managers["nodes"][0]["manager"] == "mgt1").then_some(token)
    };
    let before = wait_for("n1 is managed", PATIENCE, || term("n1"));

    for (words, code) in [
        (&["node", "rename", "n1", "n2"][..], 108),
        (&["node", "rename", "n1", "rack1"], 108),
        (&["node", "rename", "n1", "n1"], 108),
        (&["node", "rename", "n9", "n3"], 105),
        (&["node", "rename", "n1", "b@d"], 65),
    ] {
        member.refuses(words, code);
    }
    assert_eq!(member.ok(&["node", "rename", "n1", "web"]), "n1 is now called web\n");
    assert_eq!(member.ok(&["node", "list"]), "n2\nweb\n");
    assert_eq!(member.attribute("web", "custom.x").as_deref(), Some("1"));
    assert_eq!(member.attribute("web", "custom.row").as_deref(), Some("7"));
    assert_eq!(wait_for("web is managed", PATIENCE, || term("web")), before, "its lease is unchanged");
    member.ok(&["node", "rename", "web", "n1"]);
    assert_eq!(wait_for("n1 is managed", PATIENCE, || term("n1")), before);
}

#[test]
fn a_renamed_group_keeps_its_nodes_and_values() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "rack[1-2]", "custom.row=7", "secret.hardwaremanagementpassword=hush-7"]);
    member.ok(&["node", "define", "n[1-3]", "groups=rack2,rack1"]);
    member.ok(&["group", "define", "both", "noderange=rack1@rack2"]);
    for (words, code) in [
        (&["group", "rename", "rack1", "rack2"][..], 108),
        (&["group", "rename", "rack1", "n1"], 108),
        (&["group", "rename", "rack1", "rack1"], 108),
        (&["group", "rename", "rack9", "rack3"], 105),
        (&["group", "rename", "everything", "all"], 65),
        (&["group", "rename", "rack1", "b@d"], 65),
    ] {
        member.refuses(words, code);
    }
    let renamed = member.run(&["group", "rename", "rack1", "row1"]);
    assert_eq!(renamed.stdout, "rack1 is now called row1\n");
    assert!(renamed.stderr.contains("the noderange of both still refers to rack1"), "{renamed:?}");
    assert_eq!(member.ok(&["group", "list"]), "both\neverything\nrack2\nrow1\n");
    assert_eq!(member.attribute("n3", "groups").as_deref(), Some("rack2,row1"), "the order stays");
    assert_eq!(member.ok(&["range", "fold", "@row1"]), "n[1:3]\n");
    let values = member.ok(&["attrib", "--group", "row1", "--reveal"]);
    assert!(values.contains("custom.row: 7") && values.contains("hush-7"), "{values}");

    member.ok(&["attrib", "undo", "--group", "rack1"]);
    assert_eq!(member.attribute("n3", "groups").as_deref(), Some("rack2,rack1"));
    assert_eq!(member.ok(&["range", "fold", "@both"]), "n[1:3]\n");
}

#[test]
fn one_value_is_one_line_whatever_it_holds() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-2]"]);
    let forged = "1\nn2: custom.x: forged";
    member.ok(&["attrib", "n1", &format!("custom.x={forged}")]);
    assert_eq!(member.ok(&["attrib", "n1,n2", "custom.x"]), "n1: custom.x: 1\\nn2: custom.x: forged\nn2: custom.x:\n");
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some(forged));
}

#[test]
fn a_file_may_have_several_assignments_per_line() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let file = "# for n1\ncustom.x=1 custom.y=2\ncustom.note=\"two words\" custom.z=3\n";
    member.run_with(&["attrib", "n1", "--set", "-"], file).good();
    assert_eq!(
        member.ok(&["attrib", "n1", "custom.*"]),
        "n1: custom.note: two words\nn1: custom.x: 1\nn1: custom.y: 2\nn1: custom.z: 3\n"
    );
    let text = member.run_with(&["attrib", "n1", "--set", "-"], "custom.x=2\nnonsense\n").refused(65);
    assert!(text.starts_with("collective: -:2: \"nonsense\" is not an assignment of the form name=value\n"), "{text}");
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some("1"));
}

#[test]
fn names_that_are_not_nodes_can_be_folded() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "rack1"]);
    assert_eq!(member.ok(&["range", "fold", "x1", "x3", "x2"]), "x[1:3]\n");
    member.refuses(&["range", "fold", "rack1,x1"], 105);
    member.refuses(&["range", "expand", "x1"], 105);
}

#[test]
fn two_members_can_change_one_node_at_the_same_moment() {
    let [one, two, _three] = three_on_lan();
    one.ok(&["group", "define", "a[1-5],b[1-5]"]);
    one.ok(&["node", "define", "n[1-5]", "custom.x=0"]);
    wait_until("all nodes are there", PATIENCE, || two.ok(&["node", "list"]).lines().count() == 5);
    let both = |first: &[&str], second: &[&str]| {
        std::thread::scope(|scope| {
            let first = scope.spawn(|| one.run(first).code);
            (two.run(second).code, first.join().expect("a thread"))
        })
    };
    for round in 1..=5 {
        let (a, b, node) = (format!("a{round}"), format!("b{round}"), format!("nodes,=n{round}"));
        assert_eq!(both(&["attrib", "--group", &a, &node], &["attrib", "--group", &b, &node]), (0, 0));
        wait_until("the node is in both groups", PATIENCE, || {
            let groups = one.attribute(&format!("n{round}"), "groups").unwrap_or_default();
            groups.contains(&a) && groups.contains(&b)
        });
        let (old, new) = (format!("n{round}"), format!("web{round}"));
        if both(&["attrib", &old, "custom.x=1"], &["node", "rename", &old, &new]) == (0, 0) {
            wait_until("the value is at the new name", PATIENCE, || {
                one.attribute(&new, "custom.x").as_deref() == Some("1")
            });
        }
    }
}

#[test]
fn a_node_that_is_removed_and_comes_back_gets_a_higher_token() {
    let mut member = TestMember::on_loopback("mgt1");
    let token = |member: &TestMember| {
        let token = || {
            let managers = member.json(&["managers", "n1"]);
            let text = managers["nodes"][0]["token"].as_str()?.to_owned();
            Some(text.split('.').filter_map(|part| part.parse().ok()).collect::<Vec<u64>>())
        };
        wait_for("it is managed", PATIENCE, token)
    };
    member.ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    let before = token(&member);
    member.ok(&["node", "remove", "n1"]);
    let history = member.ok(&["attrib", "history", "n1"]);
    assert!(history.contains("collective.managercandidates") && !history.contains("auto"), "{history}");
    // Voters forget the terms that they have seen.
    member.stop();
    member.start();
    wait_until("it comes back", PATIENCE, || member.run(&["attrib", "undo", "n1"]).code == 0);
    let after = token(&member);
    assert!(after > before, "{after:?} after {before:?}");
}

#[test]
fn options_and_values_that_would_be_ignored_are_refused() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    member.refuses(&words("attrib n1 --literal custom.list,={n1}"), 64);
    member.refuses(&words("claim n9 collective.manager=mgt2"), 64);
    let nodelist = member.home().join("nodelist");
    std::os::unix::fs::symlink(COLLECTIVE, &nodelist).expect("our own directory");
    let mut command = clean(&nodelist.to_string_lossy());
    run(command.env("COLLECTIVE_SOCKET", member.socket()).args(["n1", "custom.x=1"])).refused(64);
    assert_eq!(member.attribute("n1", "custom.x"), None);
}
