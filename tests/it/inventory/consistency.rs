//! Tests of compare-and-set, of concurrent read-modify-write commands, and of what stays with a renamed node.

use crate::inventory::names::at_once;
use crate::support::nodes::manager;
use crate::support::scripts::action;
use crate::support::test_member::{PATIENCE, Plan, TestMember, three, three_on_lan, wait_for, wait_until};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn a_condition_tests_the_effective_values_of_all_nodes() {
    let member = TestMember::on_loopback("mgt1");
    wait_until("it takes writes", PATIENCE, || member.run(&words("group define rack1 custom.owner=free")).code == 0);
    member.ok(&words("node define n[1-3] groups=rack1 custom.slot={n1*2}"));
    member.ok(&words("attrib n2 --if custom.owner=free --if custom.slot=4 --if custom.note= custom.owner=anna"));
    for (line, code, error) in [
        ("attrib rack1 --if custom.owner=free custom.owner=ben", 111, "custom.owner of node n2 is \"anna\""),
        ("attrib n1 --if custom.note!= custom.owner=ben", 111, "custom.note of node n1 is not set"),
        ("attrib n2 --dry-run --if custom.owner=free -c custom.owner", 111, "condition failed"),
        ("attrib --group rack1 --if custom.owner=anna custom.owner=ben", 111, "of group rack1"),
        ("attrib n9 --if custom.owner= custom.owner=ben", 105, "n9"),
        ("attrib n1 --if bmcpass=guess custom.owner=ben", 64, "cannot test a secret"),
        ("attrib n1 --if custom.owner custom.owner=ben", 64, "NAME=VALUE"),
        ("attrib n1 --if custom.owner=free", 64, "needs an attribute"),
    ] {
        let output = member.refuses(&words(line), code);
        assert!(output.contains(error), "{line}: {output}");
    }
    let owners = ["n1", "n2", "n3"].map(|node| member.attribute(node, "custom.owner").expect("an owner"));
    assert_eq!(owners, ["free", "anna", "free"]);
}

#[test]
fn of_three_members_that_take_a_free_node_at_once_exactly_one_succeeds() {
    let members = three_on_lan();
    members[0].ok(&words("node define n[1-10] custom.owner=free"));
    for node in (1..=10).map(|number| format!("n{number}")) {
        let take = |owner: usize| format!("attrib {node} --if custom.owner=free custom.owner=user{owner}");
        let codes = at_once(&members, [0, 1, 2].map(take));
        let winner = codes.iter().position(|code| *code == 0).expect("one gets it");
        assert_eq!(codes.iter().filter(|code| **code == 111).count(), 2, "{codes:?}");
        for member in &members {
            member.sees(&node, "custom.owner", &format!("user{winner}"));
        }
    }
}

#[test]
fn an_undo_never_overwrites_a_concurrent_write() {
    race_undos_with_writes(12);
}

#[test]
#[ignore = "second tier"]
fn heavy_an_undo_never_overwrites_a_concurrent_write_in_forty_races() {
    race_undos_with_writes(40);
}

/// Every four rounds cover an undo with and without its node, against a write with and without a condition.
fn race_undos_with_writes(rounds: usize) {
    let members = three_on_lan();
    members[0].ok(&words(&format!("node define n[1-{rounds}] custom.x=0")));
    for number in 1..=rounds {
        let node = format!("n{number}");
        let done = members[0].json(&["attrib", &node, "custom.x=1"]);
        let change = done["change"].as_str().expect("a label");
        let scope = if number % 2 == 0 { format!(" {node}") } else { String::new() };
        let condition = if number % 4 < 2 { " --if custom.x=1" } else { "" };
        let [undo, write, _] = at_once(
            &members,
            [
                format!("attrib undo{scope} --change {change}"),
                format!("attrib {node}{condition} custom.x=9"),
                format!("attrib {node} custom.unrelated=1"),
            ],
        );
        match write {
            // A conditional write passes the read barrier, so it sees the final value.
            0 => drop(members[0].ok(&words(&format!("attrib {node} --if custom.x=9 custom.checked=yes")))),
            111 => assert_eq!(undo, 0),
            code => assert_eq!(code, 109),
        }
    }
}

#[test]
fn a_stalled_daemon_drops_the_changes_whose_clients_have_given_up() {
    // Its lease outlasts the stall.
    let member = Plan::new("mgt1").wan().start();
    wait_until("it takes writes", PATIENCE, || member.run(&words("node define n1")).code == 0);
    member.pause();
    for line in ["attrib n1 custom.late=yes", "node define n2", "rights grant user:nobody switch"] {
        member.refuses(&words(&format!("{line} --timeout 500ms")), 124);
    }
    member.resume();
    member.ok(&words("attrib n1 --if custom.late= custom.checked=yes"));
    member.ok(&words("node define n2"));
    member.refuses(&words("rights revoke user:nobody switch"), 105);
}

#[test]
fn concurrent_list_edits_and_revocations_all_count() {
    let members = three_on_lan();
    members[0].ok(&words("node define n[1-3]"));
    for round in 1..=5 {
        let add = |member: usize| format!("attrib n1 custom.tags,=t{round}{member}");
        assert_eq!(at_once(&members, [0, 1, 2].map(add)), [0; 3]);
        for verb in ["grant", "revoke"] {
            let change = |node: usize| format!("rights {verb} user:nobody switch --nodes n{node}");
            assert_eq!(at_once(&members, [1, 2, 3].map(change)), [0; 3], "{verb}");
        }
    }
    members[0].refuses(&words("rights revoke user:nobody switch"), 105);
    let tags = || members[0].attribute("n1", "custom.tags").expect("tags").split(',').count();
    wait_until("all tags are there", PATIENCE, || tags() == 15);
}

#[test]
fn a_renamed_node_keeps_its_manager_its_reservation_and_its_running_action() {
    let members = three();
    let [started, finish] = ["started", "finish"].map(|name| members[0].home().join(name));
    // It outlasts the lease that it had when the node was renamed.
    let script =
        format!("touch {}\nuntil [ -e {} ]; do sleep 0.05; done\nsleep 1.5", started.display(), finish.display());
    action(&members, "flash", &script, "");
    members[0].ok(&words("node define n[1-2] collective.manager=mgt2 collective.managercandidates=mgt2"));
    let token = |node| {
        wait_for("the node is managed", PATIENCE, || {
            manager(&members[1], node)?;
            members[1].json(&["managers", node])["nodes"][0]["token"].as_str().map(str::to_owned)
        })
    };
    let before = token("n1");
    wait_until("mgt1 knows the manager", PATIENCE, || manager(&members[0], "n1").is_some());
    members[2].ok(&words("reserve n2 --for 1h burn-in"));
    std::thread::scope(|scope| {
        let flash = scope.spawn(|| members[0].run(&words("run n1 flash")));
        wait_until("the action runs", PATIENCE, || started.exists() || flash.is_finished());
        let renamed = ["node rename n1 web", "node rename n2 n1"].map(|line| members[2].run(&words(line)).code);
        let second = members[2].run(&words("run web flash --timeout 5s"));
        std::fs::write(&finish, "").expect("our own directory");
        assert_eq!(renamed, [0, 0]);
        assert!(second.code != 0 && (second.stdout + &second.stderr).contains("flash"), "one action at a time");
        flash.join().expect("a thread").good();
    });
    assert_eq!(token("web"), before, "the lease has not changed");
    let term = |token: String| token.rsplit('.').next().and_then(|term| term.parse::<u64>().ok());
    wait_until("tokens rise for the name n1", PATIENCE, || term(token("n1")) > term(before.clone()));
    let reserved = members[1].ok(&["reserve"]);
    assert!(reserved.contains("n1") && !reserved.contains("n2"), "{reserved}");
}

#[test]
fn a_rename_reports_dynamic_groups_and_undo_does_not_restore_a_node_under_another_name() {
    let members = three();
    let run = |line: &str| members[0].run(&words(line));
    members[0].ok(&words("group define rack1"));
    members[0].ok(&words("node define n[1-3] groups=rack1"));
    members[0].ok(&words("group define dyn noderange=rack1,-n2"));
    assert_eq!(run("attrib --group rack1 --if nodes= custom.x=1").code, 64);
    let removed = members[0].json(&words("node remove n1 -y"));
    let renamed = run("node rename n2 n1");
    assert!(renamed.stderr.contains("the noderange of dyn still refers to n2"), "{renamed:?}");
    let undone = run(&format!("attrib undo -y --change {}", removed["change"].as_str().expect("a label")));
    assert_eq!(undone.code, 108, "{undone:?}");
    assert_eq!(members[0].ok(&words("node list")), "n1\nn3\n");
}

#[test]
fn a_secret_is_unchanged_when_it_is_set_again_after_a_rename() {
    let member = TestMember::on_loopback("mgt1");
    wait_until("it takes writes", PATIENCE, || member.run(&words("node define s1 bmcpass=Abc")).code == 0);
    member.ok(&words("node rename s1 s2"));
    let changes = |password| member.json(&["attrib", "s2", password, "--dry-run"])["changes"].as_array().map(Vec::len);
    assert_eq!([changes("bmcpass=Abc"), changes("bmcpass=Def")], [Some(0), Some(1)]);
}
