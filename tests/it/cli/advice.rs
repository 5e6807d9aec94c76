//! Tests the notes on commands that are valid, but probably do not do what was meant.

use std::os::unix::process::CommandExt;

use nix::unistd::Uid;

use crate::access::rights::define_racks;
use crate::support::commands::words;
use crate::support::test_member::{Plan, TestMember, assemble, clean, run};

/// Runs a command that must succeed, and returns its notes.
fn notes(member: &TestMember, line: &str) -> String {
    let output = member.run(&words(line));
    assert_eq!(output.code, 0, "{line}: {}", output.stderr);
    output.stderr
}

#[test]
fn an_expression_without_a_value_is_reported_when_it_is_set() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["group", "define", "rack"]);
    member.ok(&["node", "define", "r1n1,n2", "groups=rack"]);
    for line in [
        "attrib r1n1,n2 custom.a={n2} --dry-run",
        "attrib r1n1,n2 custom.a={n2}",
        "attrib --group rack custom.b={n2}",
        "node define n3 custom.c={n2}",
    ] {
        let notes = notes(&member, line);
        assert_eq!(notes.matches("has no value for n").count(), 1, "{line}: {notes}");
    }
    for line in ["attrib r1n1 custom.d={n2}", "attrib n2 custom.e={custom.f} custom.f=1", "attrib n2 custom.g:={n2}"] {
        assert_eq!(notes(&member, line), "", "{line}");
    }
}

#[test]
fn a_user_of_one_rack_gets_notes_on_any_member_and_only_for_that_rack() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let members = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    assemble(&members);
    define_racks(&members[0]);
    members[0].ok(&words("rights grant 61003 edit --nodes rack1"));
    members[1].ok(&["wait", "--converged"]);
    let program = members[1].open_up();
    let as_user = |line: &str| {
        let mut command = clean(&program.to_string_lossy());
        run(command.uid(61_003).gid(61_003).arg("-s").arg(members[1].socket()).args(words(line)))
    };

    let own = as_user("attrib n1 info.note={n2}");
    assert!(own.code == 0 && own.stderr.contains("has no value for n1"), "{own:?}");
    let other = as_user("attrib n3 info.note={n2}");
    assert!(other.code == 77 && !other.stderr.contains("has no value"), "{other:?}");
}

#[test]
fn replacing_the_groups_names_one_that_is_left() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["group", "define", "a,b,c"]);
    member.ok(&["node", "define", "n1", "groups=a"]);
    assert!(!notes(&member, "attrib n1 groups=b,a").contains("leaves"));
    assert!(notes(&member, "attrib n1 groups=c,a").contains("n1 leaves b"));
    assert!(!notes(&member, "undo n1").contains("leaves"));
}

#[test]
fn a_move_to_a_draining_member_reports_that_it_waits() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["node", "define", "n1"]);
    assert!(!notes(&member, "move n1 --to mgt1").contains("draining"));
    member.ok(&["drain", "mgt1"]);
    assert!(notes(&member, "move n1 --to mgt1").contains("mgt1 is draining"));
}

#[test]
fn an_option_of_rollouts_after_the_remote_command_is_refused() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["node", "define", "n1"]);
    let run = |line: &str| member.run(&Vec::from_iter(line.split(' ')));
    let pacing = ["--at-once 1", "--at-once=1", "--every 5s", "--canary 1", "--max-failures=2"];
    for option in pacing.into_iter().chain(["--before alive", "--check alive", "--after=alive"]) {
        let refused = run(&format!("shell -y n1 update {option}"));
        assert!(refused.code == 64 && refused.stderr.contains("before the noderange"), "{refused:?}");
        for line in ["OPTION n1 update", "n1 -- update OPTION", "OPTION n1 -- update OPTION"] {
            run(&format!("shell --dry-run {}", line.replace("OPTION", option))).good();
        }
    }
    run("shell --dry-run n1 sha256sum --check-all sums --canary-file x").good();
    member.ok(&["shell", "--dry-run", "n1", "update --canary 1"]);
}

#[test]
fn importing_a_backup_and_reading_a_node_before_it_existed_have_specific_errors() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&["node", "define", "n1"]);
    let file = member.in_clear("backup").display().to_string();
    member.ok(&["backup", "--no-secrets", &file]);
    assert!(member.refuses(&["import", &file], 65).contains("restore FILE"));
    assert!(member.refuses(&["attrib", "n1", "--at", "1h"], 105).contains("at that time, n1 is not a node or group"));
}

#[test]
fn a_command_that_would_strand_nodes_or_services_is_stopped() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    member.ok(&["group", "define", "frankfurt", "nodes=n1"]);
    member.ok(&["wait", "--managed"]);
    let mistyped = member.refuses(&["site", "add", "fra", "--members", "mgt1", "--nodes", "frankfurd"], 65);
    assert!(mistyped.contains("did you mean the group frankfurt?"), "{mistyped}");

    let hook = member.home().join("web");
    crate::support::scripts::script(&hook, "true");
    member.ok(&["hooks", "add", "--service", &hook.to_string_lossy()]);
    member.ok(&["attrib", "--group", "frankfurt", "collective.service.web=on"]);
    assert!(member.refuses(&["hooks", "remove", "service.d/web"], 111).contains("runs a service of n1"));
    member.ok(&["attrib", "--group", "frankfurt", "--clear", "collective.service.web"]);
    member.ok(&["hooks", "remove", "service.d/web"]);

    let (_, declined) = crate::support::commands::at_terminal(&member, "drain everything", "n\n");
    assert!(declined.contains("No member would be left to manage 1 node"), "{declined:?}");
    assert_eq!(member.member("mgt1")["manages"], 1);
}

#[test]
fn a_hook_without_its_directory_is_suggested() {
    let member = TestMember::on_loopback("mgt1");
    let hook = member.home().join("web");
    crate::support::scripts::script(&hook, "true");
    member.ok(&["hooks", "add", "--service", &hook.to_string_lossy()]);
    for command in ["show", "remove"] {
        for name in ["web", "batch.d/web"] {
            assert!(member.refuses(&["hooks", command, name], 105).contains("did you mean service.d/web?"));
        }
        assert!(member.refuses(&["hooks", command, "mail"], 105).contains("collective hooks list"));
    }
}

#[test]
fn a_site_is_not_given_a_group_with_a_wrong_number() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("group define rack1,gpu1,fra"));
    member.ok(&words("node define gpu01 groups=rack1"));
    for (nodes, is_mistyped) in [("rack2", true), ("rack[1-3]", true), ("gpu02", false), ("fra[1-3]", false)] {
        let output = member.run(&["site", "add", "north", "--members", "mgt1", "--dry-run", "--nodes", nodes]);
        assert_eq!(output.stderr.contains("did you mean the group"), is_mistyped, "{nodes}: {}", output.stderr);
    }
}

#[test]
fn a_mistake_in_an_action_is_reported_with_its_remedy() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("node define n1"));
    member.ok(&words("wait --managed"));
    let add = |name: &str, text: &str| {
        let file = member.home().join(name);
        std::fs::write(&file, text).expect("our directory");
        member.run(&["action", "add", &file.to_string_lossy()]).stderr
    };
    assert!(add("plain.sh", "#!/bin/sh\necho hello\n").contains("this file is a script"));
    add("words.toml", "command = ['echo hello']");
    add("three.toml", "command = ['echo', '{0}', '{1}', '{2}']\n[defaults]\n2 = 'x'");
    for (line, expected) in [
        ("run n1 words", "each word as an item"),
        ("run n1 three a", "takes 2 arguments, 1 given"),
        ("run n1 three a b c d", "takes 3 arguments, 4 given"),
    ] {
        let output = member.run(&words(line));
        assert!(output.stderr.contains(expected), "{line}: {output:?}");
    }
}
