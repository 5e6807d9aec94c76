//! Tests that no restore, undo or import silently replaces a BMC password or the SSH certificate authority.

use crate::support::commands::words;
use crate::support::test_member::{Plan, TestMember};

const KEPT: &str = "BMC passwords that bmcpassword has changed are kept";

/// Starts a member with n1 to n3, which inherit a password, and saves a backup.
fn start() -> (TestMember, String) {
    let member = Plan::new("mgt1").wan().start();
    run(&member, "group define rack bmc=10.0.0.{n1} bmcpass=hush-factory");
    run(&member, "node define n[1-3] groups=rack");
    let backup = member.in_clear("backup.tar").display().to_string();
    member.ok(&["backup", "--no-secrets", &backup]);
    (member, backup)
}

/// Runs a command, and returns all that it prints.
#[track_caller]
fn run(member: &TestMember, line: &str) -> String {
    let output = member.run(&words(line));
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.stdout + &output.stderr
}

/// Stores what `bmcpassword` stores on a day.
fn rotate(member: &TestMember, nodes: &str, day: u32) {
    run(member, &format!("attrib {nodes} bmcpass=hush-{day} passwordchanged=2030-01-0{day}T00:00:00.000Z"));
}

fn secret(member: &TestMember, node: &str, name: &str) -> String {
    let line = member.ok(&["attrib", node, name, "--reveal"]);
    line.rsplit(':').next().unwrap_or_default().trim().to_owned()
}

fn import(member: &TestMember, rows: &str) -> String {
    let file = member.in_clear("nodes.csv");
    std::fs::write(&file, format!("node,groups,bmc,bmcpass\n{rows}\n")).expect("our own directory");
    run(member, &format!("node import {}", file.display()))
}

#[test]
fn a_restore_keeps_the_rotated_passwords_of_existing_renamed_and_removed_nodes() {
    let (member, backup) = start();
    rotate(&member, "n[1-3]", 1);
    run(&member, "node rename n2 m2");
    run(&member, "node rename n3 m3");
    run(&member, "node remove m3");
    assert!(run(&member, &format!("restore {backup} --dry-run")).contains(KEPT));
    assert!(run(&member, &format!("restore {backup}")).contains(KEPT));
    assert_eq!(["n1", "m2", "n3"].map(|node| secret(&member, node, "bmcpass")), ["hush-1"; 3]);

    // A backup with the same rotation repairs a mistyped password, but not during the next change.
    member.ok(&["backup", "--no-secrets", &backup]);
    run(&member, "attrib n1,m2 bmcpass=hush-typo");
    run(&member, "attrib m2 passwordpending=true secret.hardwaremanagementnextpassword=hush-next");
    assert!(run(&member, &format!("restore {backup}")).contains("replaces the BMC password of n1,"));
    assert_eq!(secret(&member, "n1", "bmcpass"), "hush-1");
    assert_eq!(secret(&member, "m2", "secret.hardwaremanagementnextpassword"), "hush-next");
}

#[test]
fn an_import_keeps_rotated_passwords_unless_it_describes_another_bmc() {
    let (member, _) = start();
    rotate(&member, "n[1-3]", 1);
    run(&member, "node remove n[2-3]");
    let printed = import(&member, "n1,rack,10.0.0.1,hush-old\nn2,rack,10.0.0.2,hush-old\nn3,rack,10.0.9.3,hush-other");
    assert!(printed.contains(KEPT) && printed.contains("on the removed n3 is not brought back"), "{printed}");
    assert_eq!(["n1", "n2", "n3"].map(|node| secret(&member, node, "bmcpass")), ["hush-1", "hush-1", "hush-other"]);
}

#[test]
fn an_undo_gives_a_node_its_last_rotated_password() {
    let (member, _) = start();
    rotate(&member, "n1", 1);
    run(&member, "attrib n1 bmcpass=hush-typo");
    assert!(run(&member, "attrib undo n1").contains("replaces the BMC password of n1"));
    assert_eq!(secret(&member, "n1", "bmcpass"), "hush-1");
    let removal = member.json(&words("node remove n1"));
    run(&member, "attrib undo n1");
    rotate(&member, "n1", 2);
    run(&member, "node remove n1");
    run(&member, &format!("attrib undo --change {}", removal["change"].as_str().expect("a label")));
    assert_eq!(secret(&member, "n1", "bmcpass"), "hush-2");
}

#[test]
fn an_inherited_password_is_replaced_only_with_a_warning() {
    let (member, backup) = start();
    assert!(!run(&member, &format!("restore {backup}")).contains("BMC password"));
    run(&member, "attrib --group rack bmcpass=hush-by-hand");
    assert!(run(&member, &format!("restore {backup}")).contains("warning: this replaces the BMC password of n[1:3]"));
    run(&member, "group define other bmcpass=hush-other");
    assert!(import(&member, "n1,other,,").contains("warning: this replaces the BMC password of n1,"));
}

#[test]
fn the_ssh_authority_survives_restores_imports_and_undo() {
    let (member, without) = start();
    let authority = || secret(&member, "n1", "secret.sshauthority");
    run(&member, "attrib --group everything secret.sshauthority=hush-first");
    let (with_first, export) = (member.in_clear("first.tar"), member.in_clear("export.json"));
    run(&member, &format!("backup --no-secrets {}", with_first.display()));
    run(&member, &format!("node export --secrets --to {}", export.display()));
    assert!(member.refuses(&words("attrib undo --group everything"), 65).contains("installed nodes trust it"));
    run(&member, "attrib --group everything secret.sshauthority=hush-second");
    let (with_first, export) = (with_first.display(), export.display());
    for line in [format!("restore {without}"), format!("restore {with_first}"), format!("node import {export}")] {
        assert!(run(&member, &line).contains("authority of group everything is kept"), "{line}");
        assert_eq!(authority(), "hush-second");
    }
    assert!(run(&member, "attrib undo --group everything").contains("replaces the SSH certificate authority"));
    assert_eq!(authority(), "hush-first");
}

#[test]
fn the_preview_of_a_restore_lists_only_the_secrets_that_a_new_collective_can_open() {
    let (old, without_keys) = start();
    run(&old, "attrib n1 secret.snmpcommunity=hush-old");
    let with_keys = old.in_clear("keys.tar").display().to_string();
    old.ok(&["backup", "--no-secrets", &without_keys]);
    old.ok(&["backup", "--secrets", &with_keys]);

    for (backup, is_restored) in [(without_keys, false), (with_keys, true)] {
        let new = TestMember::on_loopback("mgt1");
        let preview = new.run(&["restore", &backup, "--dry-run", "-v"]);
        assert_eq!(preview.stdout.contains("secret.snmpcommunity"), is_restored, "{preview:?}");
        assert_eq!(preview.stderr.contains("skipped: encrypted with a key"), !is_restored, "{preview:?}");

        assert_eq!(new.run(&["restore", &backup]).code, if is_restored { 0 } else { 65 });
        assert_eq!(
            new.run(&["attrib", "n1", "secret.snmpcommunity", "--reveal"]).stdout.contains("hush-old"),
            is_restored
        );
    }
}

#[test]
fn a_new_collective_says_how_to_take_the_ssh_authority_of_a_backup() {
    let (old, without_keys) = start();
    run(&old, "attrib --group everything secret.sshauthority=hush-old");
    let with_keys = old.in_clear("keys.tar").display().to_string();
    old.ok(&["backup", "--no-secrets", &without_keys]);
    old.ok(&["backup", "--secrets", &with_keys]);
    let new = Plan::new("mgt1").wan().start();
    run(&new, "attrib --group everything secret.sshauthority=hush-new");
    let keyless = new.run(&["-q", "restore", &without_keys]);
    assert!(keyless.code == 65 && keyless.stderr.contains("To take that authority, restore a backup"), "{keyless:?}");

    let restore = format!("-q restore {with_keys}");
    let warning = run(&new, &restore);
    assert!(warning.contains("refuse the members' logins"), "{warning}");
    assert_eq!(secret(&new, "n1", "secret.sshauthority"), "hush-new");
    let remedy = warning.lines().find_map(|line| line.split_once(" attrib ")).expect("a command").1;
    run(&new, &format!("attrib {remedy}"));
    assert!(!run(&new, &restore).contains("logins"));
    assert_eq!(secret(&new, "n1", "secret.sshauthority"), "hush-old");
}

#[test]
fn an_undo_brings_back_an_overwritten_key_of_overlays_but_never_deletes_it() {
    let (member, _) = start();
    let undo = "attrib undo --group everything";
    run(&member, "attrib --group everything secret.overlaykey=hush-first");
    run(&member, "attrib --group everything secret.overlaykey=hush-typo");
    assert!(run(&member, undo).contains("cannot decrypt the private files that were stored since"));
    assert_eq!(secret(&member, "n1", "secret.overlaykey"), "hush-first");
    assert!(member.refuses(&words(undo), 65).contains("secret.overlaykey is kept"));
    assert_eq!(secret(&member, "n1", "secret.overlaykey"), "hush-first");
}

#[test]
fn a_restore_keeps_the_rotated_password_of_a_node_whose_name_was_reused() {
    let (member, backup) = start();
    rotate(&member, "n[1-2]", 1);
    run(&member, "node remove n[1-2]");
    for line in ["node define n1", "claim n2"] {
        assert!(run(&member, line).contains("is not brought back"), "{line}");
    }
    assert!(run(&member, &format!("restore {backup}")).contains(KEPT));
    assert_eq!(["n1", "n2"].map(|node| secret(&member, node, "bmcpass")), ["hush-1"; 2]);
}

#[test]
fn a_restore_gives_removed_nodes_and_groups_their_last_ssh_authority() {
    let (member, backup) = start();
    let set = |value: &str| {
        ["--group rack", "n2"].map(|owner| run(&member, &format!("attrib {owner} secret.sshauthority={value}")))
    };
    set("hush-first");
    member.ok(&["backup", "--no-secrets", &backup]);
    set("hush-second");
    run(&member, "node remove n2");
    run(&member, "group remove rack");
    assert!(run(&member, &format!("restore {backup}")).contains("gets back its last SSH certificate authority"));
    assert_eq!(["n1", "n2"].map(|node| secret(&member, node, "secret.sshauthority")), ["hush-second"; 2]);
}
