//! Tests of access control for users who are not administrators: by command, on the socket, and through other members.

mod effects;
mod random_commands;

use std::os::unix::process::CommandExt;

use nix::unistd::{Uid, User};

use crate::support::commands::words;
use crate::support::scripts::script;
use crate::support::test_member::{COLLECTIVE, Output, PATIENCE, Plan, TestMember, assemble, clean, run, wait_until};

/// A mock `bmc` that records each call. As a console, it prints a greeting and echoes its input.
pub(crate) const BMC: &str = r#"cd "$(dirname "$0")/.."
echo "$COLLECTIVE_NODE" $* >>calls
[ "$1" = console ] && { echo "login:"; exec cat; }
echo on"#;

/// Five users, each in one group. Their IDs have no names on the system, so the numbers serve as names.
pub(crate) const PEOPLE: [(u32, &str); 5] = [
    (61_001, "look"),
    (61_002, "switch --nodes rack1"),
    (61_003, "edit --nodes rack1"),
    (61_004, "run:shell,secrets"),
    (61_005, ""),
];

/// Commands, and for each of [`PEOPLE`] whether it is allowed.
pub(crate) const COMMANDS: [(&str, &str); 32] = [
    ("attrib n1 bmc", "+++++"),
    ("rights", "+++++"),
    ("power n1,n3 status", "+--+-"),
    ("power n1", "++++-"),
    ("sensors n2", "++++-"),
    ("power rack1 off", "-+---"),
    ("power n1,n3 on", "-----"),
    ("power --dry-run rack1 off", "-+---"),
    ("run n1 power cycle", "-+---"),
    ("eventlog n1 clear", "-+---"),
    ("media n1", "++++-"),
    ("media n1 detach", "-+---"),
    ("bmcpassword n1", "-----"),
    ("shell n1 true", "---+-"),
    ("reserve n1 --for 1s why", "-+---"),
    ("console n1 --watch --timeout 1s", "++++-"),
    ("console n1 --take --timeout 1s", "-+---"),
    ("console n3 --log", "+--+-"),
    ("log", "+--+-"),
    ("log n1", "++++-"),
    ("@mgt2 action list", "++++-"),
    ("@mgt2 invites", "-----"),
    ("attrib n1 info.note=x", "--+--"),
    ("attrib n3 info.note=x", "-----"),
    ("attrib n1 bmcpass=hush-new", "-----"),
    ("attrib n1 bmcpass --reveal", "---+-"),
    ("invite mgt9", "-----"),
    ("drain mgt2", "-----"),
    ("timing", "+++++"),
    ("timing lan", "-----"),
    ("action remove fans", "-----"),
    ("rights grant 61005 all", "-----"),
];

fn start(name: &str) -> TestMember {
    let member = Plan::new(name).wan().start();
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), BMC);
    script(&member.home().join("bin/ssh"), "true");
    member
}

/// Defines two racks of two nodes, whose groups have the addresses and passwords of the BMCs.
pub(crate) fn define_racks(member: &TestMember) {
    for (rack, nodes) in [(1, "n[1-2]"), (2, "n[3-4]")] {
        member.ok(&words(&format!("group define rack{rack} bmc=10.0.{rack}.{{n1}} bmcpass=hush-{rack}")));
        member.ok(&words(&format!("node define {nodes} groups=rack{rack}")));
    }
}

#[test]
fn every_member_enforces_the_rights_of_five_users() {
    if !Uid::effective().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let members = ["mgt1", "mgt2", "mgt3"].map(start);
    assemble(&members);
    define_racks(&members[0]);
    for (id, rights) in PEOPLE.iter().filter(|(_, rights)| !rights.is_empty()) {
        members[0].ok(&words(&format!("rights grant {id} {rights}")));
    }
    let programs = members.each_ref().map(TestMember::open_up);
    members.iter().for_each(|server| drop(server.ok(&["wait", "--converged", "--managed"])));
    let ask = |id: u32, member: usize, line: &str| {
        let mut command = clean(&programs[member].to_string_lossy());
        // Only root may act on behalf of other users.
        run(command.uid(id).gid(id).env("SUDO_USER", "root").arg("-s").arg(members[member].socket()).args(words(line)))
    };

    for (number, (line, allowed)) in COMMANDS.iter().enumerate() {
        for (place, ((id, _), sign)) in PEOPLE.iter().zip(allowed.chars()).enumerate() {
            let output = ask(*id, (number + place) % 3, line);
            assert_eq!(output.code, if sign == '+' { 0 } else { 77 }, "{id}: {line}: {output:?}");
        }
    }

    let calls =
        members.each_ref().map(|server| std::fs::read_to_string(server.home().join("calls")).unwrap_or_default());
    let mut switched: Vec<_> =
        calls.iter().flat_map(|calls| calls.lines()).filter(|call| call.contains("power o")).collect();
    switched.sort_unstable();
    assert_eq!(switched, ["n1 power off", "n2 power off"]);
    let refused = ask(61_002, 1, "power n[1-4] off").refused(77);
    assert!(
        refused.contains("61002 may not run `power off` on n[3:4]: 61002 has `switch` only for rack1"),
        "{refused}"
    );
    assert!(members[2].ok(&["log", "n2"]).contains("61002@mgt"));
    assert!(ask(61_002, 0, "rights check switch n1").good().contains("group:61002"));

    // What is revoked on one member is refused on another at once.
    members[0].ok(&words("rights revoke 61002"));
    ask(61_002, 2, "power n1 off").refused(77);
    wait_until("the log has the rights", PATIENCE, || {
        let log = members[1].ok(&words("log --grep rights"));
        log.contains("rights grant group:61002 switch --nodes rack1") && log.contains("rights revoke group:61002")
    });
}

/// One member, and the user of the tests with only the rights that they grant.
struct Limited(TestMember);

impl Limited {
    fn with(grants: &[&str]) -> Self {
        let member = start("mgt1");
        define_racks(&member);
        let limited = Self(member);
        grants.iter().for_each(|grant| drop(limited.0.ok(&words(&format!("rights grant {} {grant}", me())))));
        limited
    }

    fn run(&self, line: &str) -> Output {
        run(clean(COLLECTIVE).arg("-s").arg(self.0.home().join("run/users.sock")).args(words(line)))
    }

    /// Runs commands. Each must fail with the given message and change nothing, or succeed if the message is empty.
    #[track_caller]
    fn tries(&self, cases: &[(&str, &str)]) {
        let stored = || self.0.ok(&words("node export --format confluent"));
        for (line, refusal) in cases {
            let (before, output) = (stored(), self.run(line));
            if refusal.is_empty() {
                assert_eq!(output.code, 0, "{line}: {output:?}");
            } else {
                assert!(output.code == 77 && output.stderr.contains(refusal), "{line}: {output:?}");
                assert_eq!(stored(), before, "{line}");
            }
        }
    }

    /// Returns the command that imports a text.
    fn import(&self, name: &str, text: &str) -> String {
        let file = self.0.home().join(name);
        std::fs::write(&file, text).expect("our own directory");
        format!("node import {}", file.display())
    }
}

fn me() -> String {
    let user = User::from_uid(Uid::effective()).ok().flatten();
    format!("user:{}", user.map_or_else(|| Uid::effective().to_string(), |user| user.name))
}

#[test]
fn the_right_to_edit_some_nodes_changes_no_others_in_any_way() {
    let member = Limited::with(&["edit --nodes rack1"]);
    member.0.ok(&words("attrib rack2 info.note=theirs"));
    let theirs = member.0.json(&words("attrib rack2 info.note=again"))["change"].as_str().expect("a label").to_owned();
    member.0.ok(&words("reserve n2 --for 1h water"));
    assert!(member.0.run(&words("node remove n2 --dry-run")).stderr.contains("the reservation of n2 by "));
    let both = member.import("both.csv", "node,info.note\nn1,a\nn3,b\n");
    member.tries(&[
        ("attrib rack1 info.note=mine", ""),
        ("attrib undo n1", ""),
        ("attrib --group rack1 location.room=hall", ""),
        ("node define n5 groups=rack1", ""),
        ("node rename n5 n6 --anyway", ""),
        ("move n6 --to mgt1", ""),
        (&member.import("own.csv", "node,info.note\nn1,a\n"), ""),
        ("node remove n6", ""),
        ("attrib undo n6", ""),
        ("attrib everything info.note=x", "may not change n[3:4]"),
        ("attrib n3 groups=rack1", "may not change n3"),
        ("attrib --group rack1 nodes,=n3", "may not change n3"),
        ("attrib --group rack2 info.note=x", "may not change n[3:4]"),
        ("attrib --group everything info.note=x", "the group everything"),
        ("attrib n1 groups=", "would not cover n1"),
        ("node define n7", "would not cover n7"),
        ("group define rack3", "the group rack3"),
        ("group remove rack2", "may not remove or rename groups"),
        ("node remove n2", "may not remove or rename the reserved n2"),
        ("node remove n3", "may not remove n3"),
        ("node rename n3 n9", "may not rename n3"),
        (&both, "may not change n3"),
        (&format!("{both} --dry-run"), "may not change n3"),
        (&format!("attrib undo --change {theirs}"), "may not change n[3:4]"),
        // Its BMC would be that of a node in the other rack.
        ("attrib n1 groups=rack2,rack1", "where the BMC password of n1 is sent"),
        ("node define m3 groups=rack2,rack1", "where the BMC password of m3 is sent"),
    ]);
}

#[test]
fn the_right_to_edit_all_nodes_yields_no_secret_program_or_further_right() {
    let member = Limited::with(&["edit", "switch --nodes rack1,web[1-9]"]);
    member.0.ok(&words("node define odd bmc={custom.where} custom.where=10.0.9.1 bmcpass=hush-odd"));
    member.0.ok(&words("node define db1"));
    let sent = "password of";
    member.tries(&[
        ("node define bare bmc=192.0.2.1", ""),
        ("group define rack3 location.rack=r3", ""),
        ("group rename rack2 row2", ""),
        ("node remove odd", ""),
        ("attrib undo odd", ""),
        ("attrib n1 collective.monitor.health=1h", ""),
        ("attrib n1 collective.monitor.fans=1h", "the right `run:fans`"),
        ("attrib n1 bmcpass=hush-1 --dry-run", "may not set secrets"),
        ("attrib --group rack1 -c bmcpass", "secret.hardwaremanagementpassword of group rack1"),
        ("attrib n1 bmcpass --reveal", "may not read secrets"),
        (&member.import("secret.csv", "node,bmcpass\nn1,guess\n"), "may not set secrets"),
        ("attrib n1 bmc=192.0.2.1", sent),
        ("attrib n1 hardwaremanagement.port=8443", sent),
        ("attrib --group rack1 bmc=192.0.2.1", sent),
        ("attrib odd custom.where=192.0.2.1", sent),
        ("attrib bare groups=row2", sent),
        ("node define n8 groups=row2 bmc=192.0.2.1", sent),
        ("attrib n1 collective.service.address=192.0.2.1/24", "the right `programs`"),
        ("attrib n3 groups=row2,rack1", "`switch` for n3"),
        ("node rename db1 web1", "`switch` for web1"),
        ("rights grant night all", "the right `all`"),
    ]);
    member.0.ok(&words("attrib --group everything bmcpass=hush-all"));
    member.tries(&[("node remove bare", ""), ("attrib undo bare", "")]);
    member.0.ok(&words(&format!("rights grant {} secrets", me())));
    member.tries(&[("attrib n1 bmc=192.0.2.1 bmcpass=hush-new", "")]);
}

#[test]
fn a_user_cannot_widen_an_attribute_based_right_by_editing_that_attribute() {
    let member = Limited::with(&["edit"]);
    member.0.ok(&words("attrib n1 custom.team=lab"));
    member.0.ok(&words(&format!("rights grant {} switch --nodes custom.team=lab", me())));
    member.tries(&[("attrib n3 info.note=x", ""), ("attrib n3 custom.team=lab", "`switch` for n3")]);
}

#[test]
fn a_right_does_not_grow_when_what_it_excludes_is_renamed() {
    let member = Limited::with(&["switch --nodes everything,-rack2"]);
    member.0.ok(&["wait", "--managed"]);
    member.tries(&[("power n1 off", ""), ("power n3 off", "only for everything,-rack2")]);
    assert!(member.0.run(&words("group rename rack2 row2")).stderr.contains("still refers to rack2, and will apply"));
    member.tries(&[("power n3 off", "rack2 no longer exists")]);
    assert!(member.0.ok(&["rights"]).contains("0: rack2 no longer exists"));
}

#[test]
fn rights_count_on_their_own_socket_only_and_show_no_scripts() {
    let member = Limited::with(&["switch"]);
    let file = member.0.home().join("fans.toml");
    std::fs::write(&file, "command = [\"echo\", \"fan-token-41\"]\nchanges = false\n").expect("our own directory");
    member.0.ok(&["action", "add", &file.to_string_lossy()]);
    wait_until("the action is there", PATIENCE, || {
        member.0.run(&words("action show fans")).stdout.contains("fan-token-41")
    });
    member.run("action show fans").refused(77);
    assert!(!member.run("action list -o json").good().contains("fan-token-41"));
    member.tries(&[("run n1 fans", "the right `run:fans`")]);
    // People forward the status socket to their browsers.
    run(clean(COLLECTIVE).arg("-s").arg(member.0.status_socket()).args(words("power n1 off"))).refused(77);
}

#[test]
fn granting_and_revoking_report_the_resulting_rights() {
    let member = start("mgt1");
    define_racks(&member);
    let printed = |line: &str| member.ok(&words(line));
    assert_eq!(
        printed("rights grant night switch,edit --nodes rack1"),
        "group:night has `switch`, `edit` for rack1 (2 nodes now)\n"
    );
    printed("rights grant night switch --nodes n3");
    let rows = || {
        printed("rights --no-header")
            .lines()
            .map(|row| row.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect::<Vec<_>>()
    };
    assert_eq!(rows(), ["group:night switch,edit rack1 2", "group:night switch n3 1"]);
    member.refuses(&words("rights grant night switch --nodes rakc1"), 105);
    member.refuses(&words("rights grant night secrets --nodes rack1"), 64);
    member.refuses(&words("rights revoke night switch --nodes n1"), 105);
    member.refuses(&words("rights revoke night look"), 105);
    printed("rights revoke night switch --nodes rack1");
    assert_eq!(rows(), ["group:night switch n3 1", "group:night edit rack1 2"]);
    printed("rights grant night switch");
    member.refuses(&words("rights grant night switch --nodes n1"), 108);
    printed("rights revoke night");
    assert!(rows().is_empty());
}

#[test]
fn a_restore_brings_rights_to_new_servers_but_none_that_was_revoked_since() {
    let (old, new) = (start("mgt1"), start("mgt2"));
    define_racks(&old);
    let file = old.home().join("backup.tar").display().to_string();
    for line in [
        "rights grant night switch",
        "rights grant guest look",
        &format!("backup --secrets {file}"),
        "rights revoke guest",
    ] {
        old.ok(&words(line));
    }
    for (member, granted) in [(&old, "group:night\n"), (&new, "group:guest\ngroup:night\n")] {
        member.ok(&["restore", &file]);
        assert_eq!(member.ok(&words("rights -o names")), granted);
    }
}

#[test]
fn the_roles_in_a_dump_of_confluent_become_rights_once() {
    let member = Limited::with(&["edit"]);
    let import = member.import(
        "main.json",
        concat!(
            r#"{"nodegroups": {}, "nodes": {"n9": {"groups": []}}, "#,
            r#""usergroups": {"helpdesk": {"role": "Monitor"}},"#,
            "\n            ",
            r#""users": {"ann": {"role": "Administrator"}, "bo": {"role": "Operator"}, "#,
            r#""cy": {"role": "Stub"}, "di": {}}}"#,
        ),
    );
    let granted = || {
        let rights = member.0.json(&["rights"])["rights"].as_array().cloned().unwrap_or_default();
        let others = rights.into_iter().filter(|granted| granted["to"] != me().as_str());
        others.map(|granted| format!("{} {}", granted["to"], granted["right"]).replace('"', "")).collect::<Vec<_>>()
    };
    assert!(member.run(&import).stderr.contains("users and their roles are skipped"));
    assert!(member.0.run(&words(&format!("{import} --dry-run"))).stderr.contains("user:ann gets `all`"));
    assert!(granted().is_empty());

    assert!(member.0.run(&words(&import)).stderr.contains("user:cy gets no right for the role Stub"));
    assert_eq!(granted(), ["group:helpdesk look", "user:ann all", "user:bo switch", "user:bo edit"]);
    member.0.ok(&words("rights revoke user:ann"));
    member.0.ok(&words(&import));
    assert_eq!(granted(), ["group:helpdesk look", "user:bo switch", "user:bo edit"]);
}
