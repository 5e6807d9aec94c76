//! Tests that a typing mistake or a misunderstanding never takes effect in silence.

mod exclusions;
mod undo;

use std::fs;
use std::os::unix::process::CommandExt;

use nix::unistd::Uid;
use serde_json::{Value, json};

use crate::support::commands::words;
use crate::support::socket_http;
use crate::support::test_member::{Plan, TestMember, clean, collective, run};

/// Starts a member with n1 and n2 in rack1, which belong to physics, and n3 in rack2.
fn start() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("group define rack1,rack2"));
    member.ok(&words("node define n1,n2 groups=rack1 rack=r1 custom.Owner=physics"));
    member.ok(&words("node define n3 groups=rack2 rack=r2"));
    member
}

/// Runs a command, asserts its exit code and a part of its stderr, and returns all of that.
#[track_caller]
fn reports(member: &TestMember, line: &str, code: i32, expected: &str) -> String {
    let output = member.run(&words(line));
    assert!(output.code == code && output.stderr.contains(expected), "{line}: {output:?}");
    output.stderr
}

#[track_caller]
fn succeeds_without_warning(member: &TestMember, line: &str) {
    let output = member.run(&words(line));
    let has_warning = output.stderr.contains("! ") || output.stderr.contains("warning: ");
    assert!(output.code == 0 && !has_warning, "{line}: {output:?}");
}

/// Returns the nodes of a noderange, separated by spaces.
#[track_caller]
fn selected(member: &TestMember, noderange: &str) -> String {
    member.ok(&["range", "expand", noderange]).trim().replace('\n', " ")
}

#[test]
fn config_check_accepts_only_usable_addresses() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("collective.toml");
    for (text, code) in [
        ("seeds = ['mgt1', 'mgt2:7000', '[fd00::1]:7461']", 0),
        ("seeds = ['mgt1', 'http://mgt2:7461']", 78),
        ("seeds = ['mgt1,mgt2']", 78),
        ("seeds = ['10.0.0.256']", 78),
        ("advertise = 'mgt1, 10.0.0.0/24'", 0),
        ("advertise = 'mgt1:99999'", 78),
        ("boot = '10.0.0.0/24'\nboot_pool = '10.0.0.5-10.0.0.9'", 0),
        ("boot = '10.0.0.0/24'\nboot_pool = '10.0.1.5-10.0.1.9'", 78),
    ] {
        fs::write(&file, text).expect("writable");
        let output = collective(&["config", "check", &file.to_string_lossy()]);
        assert_eq!(output.code, code, "{text}: {output:?}");
    }
}

#[test]
fn a_typed_password_in_a_plain_attribute_is_refused_with_the_safe_name() {
    let member = start();
    let commands = ["attrib n1 -y", "attrib --group rack1", "node define n7 -y", "group define g", "claim n8"];
    for command in commands {
        // When the member stops, its files are searched for this value.
        let notes = reports(&member, &format!("{command} custom.pduPass=hush-2"), 107, "custom.nodesecret.pduPass");
        assert!(!notes.contains("hush-2"), "{notes}");
    }
    reports(&member, "attrib n1 info.note=https://root:hush-3@pdu1/", 107, "secret");
    assert!(!member.ok(&["log"]).contains("hush-"));
    assert_eq!(selected(&member, "everything"), "n1 n2 n3");

    let send = |route: &str, body: &Value| {
        socket_http::send(&member.socket(), route, &body.to_string()).expect("the daemon answers").json()
    };
    let mut body = json!({ "target": { "nodes": "n2" }, "assignments": ["custom.pduPass=made-up"], "yes": true });
    assert_eq!(send("POST /v1/requests/set-attributes", &body)["error"]["code"], "needs_force");
    let edit = json!({ "attributes": { "custom.pduPass": "made-up" } });
    assert_eq!(send("PATCH /v1/nodes/n2", &edit)["error"]["code"], "needs_force");
    body["anyway"] = true.into();
    assert_eq!(send("POST /v1/requests/set-attributes", &body)["error"], Value::Null);

    for command in commands {
        succeeds_without_warning(&member, &format!("{command} custom.pduPass=made-up --anyway"));
    }
    // An undo brings back what was stored.
    member.ok(&words("attrib n2 -c custom.pduPass"));
    member.ok(&words("undo n2"));
    assert_eq!(member.attribute("n2", "custom.pduPass").as_deref(), Some("made-up"));
    succeeds_without_warning(&member, "attrib n1 custom.nodesecret.pduPass=hush-1 custom.pduPass=");
    succeeds_without_warning(&member, "attrib n1 custom.password_policy=long bios.PasswordStatus=Unlocked");
}

#[test]
fn an_ansible_import_names_the_variable_files_that_it_leaves_out() {
    let member = start();
    let hosts = member.home().join("hosts");
    let import = format!("import {}", hosts.display());
    for name in ["group_vars", "host_vars"] {
        let directory = member.home().join(name);
        fs::create_dir(&directory).expect("writable");
        fs::write(&hosts, "[web]\nweb1\n").expect("writable");
        succeeds_without_warning(&member, &format!("{import} --strict"));

        fs::write(directory.join("web.yml"), "port: 80\n").expect("writable");
        reports(&member, &format!("{import} --strict"), 65, "ansible-inventory -i");
        reports(&member, &format!("{import} -q"), 1, &format!("{name} (web.yml)"));

        fs::write(&hosts, r#"{"_meta": {"hostvars": {}}, "web": {"hosts": ["web1"]}}"#).expect("writable");
        succeeds_without_warning(&member, &format!("{import} --strict"));
        fs::remove_dir_all(directory).expect("writable");
    }
}

#[test]
fn a_piped_ansible_inventory_gets_a_warning_unless_it_is_an_export() {
    let member = start();
    let export = r#"{"_meta": {"hostvars": {}}, "web": {"hosts": ["web1"]}}"#;
    for (inventory, warns) in [("[web]\nweb1\n", true), (export, false)] {
        let output = member.run_with(&["import", "-", "--strict"], inventory);
        assert_eq!(output.code, 0, "{output:?}");
        assert_eq!(output.stderr.contains("group_vars"), warns, "{output:?}");
    }
}

#[test]
fn a_monitor_on_a_group_covers_its_present_and_later_nodes() {
    let member = start();
    member.ok(&words("monitor n1 power --off"));
    member.ok(&words("monitor rack[1-2] power --every 1h"));
    member.ok(&words("node define n4 groups=rack1"));
    member.ok(&words("node define n5"));
    assert_eq!(selected(&member, "collective.monitor.power=1h"), "n1 n2 n3 n4");
    member.ok(&words("monitor all power --off"));
    member.ok(&words("node define n6"));
    assert_eq!(selected(&member, "collective.monitor.power=off"), "n1 n2 n3 n4 n5 n6");

    member.ok(&words("group define second noderange=rack=r2"));
    reports(&member, "monitor second health", 0, "only to its present nodes");
    reports(&member, "monitor rack1,-n1 health", 0, "selects now");
    assert_eq!(selected(&member, "collective.monitor.health=1m"), "n2 n3 n4");
}

#[test]
fn a_monitor_follows_the_group_unless_another_group_would_override_it() {
    let member = start();
    let polled = || selected(&member, "collective.monitor.health=1m");
    member.ok(&words("node define front groups=rack1 collective.service.address=192.0.2.50/24"));
    member.ok(&words("monitor n1,n3 health --every 1h"));
    member.ok(&words("monitor rack1 health --off"));
    member.ok(&words("monitor rack2 health"));
    member.ok(&words("attrib n1 groups=rack2"));
    member.ok(&words("attrib n3 groups=rack1"));
    assert_eq!(polled(), "n1");

    member.ok(&words("attrib n2 groups=rack1,rack2"));
    reports(&member, "monitor rack2 health", 0, "also stored on n2,");
    assert_eq!(polled(), "n1 n2");
    member.ok(&words("monitor rack1 health"));
    assert_eq!(polled(), "n1 n2 n3", "a virtual IP is not polled");
    member.ok(&words("attrib n2 groups="));
    assert_eq!(polled(), "n1 n3");
    member.ok(&words("monitor rack2,n2 health"));
    assert_eq!(polled(), "n1 n2 n3");
}

#[test]
fn a_user_of_one_rack_can_undo_and_monitor_only_that_rack() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let member = start();
    member.ok(&words("rights grant 61003 edit --nodes rack1"));
    let program = member.open_up();
    let as_user = |line: &str| {
        let mut command = clean(&program.to_string_lossy());
        run(command.uid(61_003).gid(61_003).arg("-s").arg(member.socket()).args(words(line)))
    };
    as_user("attrib rack1,-custom.owner=physics info.note=x").refused(65);
    as_user("attrib rack1 info.note=x").good();
    as_user("undo everything").refused(77);
    as_user("undo rack1").good();
    assert_eq!(selected(&member, "info.note=x"), "");
    as_user("monitor everything power").refused(77);
    as_user("monitor rack1 power").good();
    assert_eq!(selected(&member, "collective.monitor.power=1m"), "n1 n2");
}

#[test]
fn messages_about_common_slips_name_the_next_step() {
    let member = start();
    reports(&member, "attrib rack1 net.ib0.ipv4_address=10.9.0.[1-4]", 65, "{n1}");
    member.ok(&words("attrib --group rack1 info.note=x"));
    reports(&member, "attrib history n1 info.note", 0, "attrib history --group rack1 info.note");
    assert_eq!(member.ok(&words("attrib n1 -c custom.none")), "1 node unchanged\n");
    assert_eq!(member.ok(&words("attrib n3 groups^=rack1")), "1 node unchanged\n");
    for (line, code, hint) in [
        ("power rack1 -n1 off", 64, " power rack1,-n1 off"),
        ("power rack1 off --exclude n1", 64, "NODES,-NODE"),
        ("node list n1.cluster.local", 105, "did you mean n1?"),
        ("attrib n3 custom.owner=bio", 0, "did you mean custom.Owner?"),
        ("-q attrib n3 custom.pduPass=made-up", 107, "custom.nodesecret.pduPass"),
        ("undo rack1 custom.Owner", 64, "to clear it: collective attrib rack1 -c custom.Owner"),
    ] {
        reports(&member, line, code, hint);
    }
    assert!(!reports(&member, "undo rack1", 105, "--group rack1").contains("that of the nodes"));
    assert_eq!(reports(&member, "attrib n2 custom.Owner=bio custom.other=x", 0, ""), "");
    for (file, is_warned) in [("list", true), ("./show", false)] {
        let output = run(member.client().current_dir(member.home()).args(["backup", file]));
        assert_eq!(output.stderr.contains("no subcommands"), is_warned, "{output:?}");
    }
}

#[test]
fn a_monitor_on_everything_names_the_groups_that_override_it() {
    let member = start();
    member.ok(&words("monitor rack1 power --every 1h"));
    reports(&member, "monitor everything power --off", 0, "repeat the command for rack1");
    member.ok(&words("monitor rack1 power --off"));
    succeeds_without_warning(&member, "monitor everything power --off");
}

#[test]
fn a_word_in_the_wrong_place_is_explained() {
    let member = start();
    reports(&member, "monitor rack1 off", 105, "--off");
    reports(&member, "monitor rack1 health 5m", 105, "--every 5m");
    reports(&member, "monitor rack1 helth", 105, "available monitors");
    let hint = reports(&member, "group remove rack1 n1", 64, "groups^=GROUP");
    assert!(!hint.contains("rack1,n1"), "{hint}");
    reports(&member, "attrib n3 rack=r3,u=7", 0, "separate them with spaces");

    reports(&member, "attrib rack=r1 u=9", 0, "rack=r1 is the noderange, not an assignment, and selects 2 nodes");
    for line in ["attrib rack==r1 u=8", "attrib rack1 u=7"] {
        assert!(!reports(&member, line, 0, "").contains("not an assignment"), "{line}");
    }
}
