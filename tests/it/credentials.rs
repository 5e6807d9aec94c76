//! Tests that no restore, undo or import silently replaces a BMC password or the SSH certificate authority.

use crate::rights::words;
use crate::test_member::{Plan, TestMember};

const KEPT: &str = "BMC passwords that bmcpassword has changed are kept";

/// Starts a member with n1 to n3, which inherit a password, and saves a backup.
fn start() -> (TestMember, String) {
    let site = Plan::new("mgt1").wan().start();
    run(&site, "group define rack bmc=10.0.0.{n1} bmcpass=hush-factory");
    run(&site, "node define n[1-3] groups=rack");
    let backup = site.in_clear("backup.tar").display().to_string();
    site.ok(&["backup", &backup]);
    (site, backup)
}

/// Runs a command, and returns all that it prints.
#[track_caller]
fn run(site: &TestMember, line: &str) -> String {
    let output = site.run(&words(line));
    assert_eq!(output.code, 0, "{line}: {output:?}");
    output.stdout + &output.stderr
}

/// Stores what `bmcpassword` stores on a day.
fn rotate(site: &TestMember, nodes: &str, day: u32) {
    run(site, &format!("attrib {nodes} bmcpass=hush-{day} passwordchanged=2030-01-0{day}T00:00:00.000Z"));
}

fn secret(site: &TestMember, node: &str, name: &str) -> String {
    let line = site.ok(&["attrib", node, name, "--reveal"]);
    line.rsplit(':').next().unwrap_or_default().trim().to_owned()
}

fn import(site: &TestMember, rows: &str) -> String {
    let file = site.in_clear("nodes.csv");
    std::fs::write(&file, format!("node,groups,bmc,bmcpass\n{rows}\n")).expect("our own directory");
    run(site, &format!("node import {}", file.display()))
}

#[test]
fn a_restore_keeps_the_rotated_passwords_of_existing_renamed_and_removed_nodes() {
    let (site, backup) = start();
    rotate(&site, "n[1-3]", 1);
    run(&site, "node rename n2 m2");
    run(&site, "node rename n3 m3");
    run(&site, "node remove m3");
    assert!(run(&site, &format!("restore {backup} --dry-run")).contains(KEPT));
    assert!(run(&site, &format!("restore {backup}")).contains(KEPT));
    assert_eq!(["n1", "m2", "n3"].map(|node| secret(&site, node, "bmcpass")), ["hush-1"; 3]);

    // A backup with the same rotation repairs a mistyped password, but not during the next change.
    site.ok(&["backup", &backup]);
    run(&site, "attrib n1,m2 bmcpass=hush-typo");
    run(&site, "attrib m2 passwordpending=true secret.hardwaremanagementnextpassword=hush-next");
    assert!(run(&site, &format!("restore {backup}")).contains("replaces the BMC password of n1,"));
    assert_eq!(secret(&site, "n1", "bmcpass"), "hush-1");
    assert_eq!(secret(&site, "m2", "secret.hardwaremanagementnextpassword"), "hush-next");
}

#[test]
fn an_import_keeps_rotated_passwords_unless_it_describes_another_bmc() {
    let (site, _) = start();
    rotate(&site, "n[1-3]", 1);
    run(&site, "node remove n[2-3]");
    let said = import(&site, "n1,rack,10.0.0.1,hush-old\nn2,rack,10.0.0.2,hush-old\nn3,rack,10.0.9.3,hush-other");
    assert!(said.contains(KEPT) && said.contains("on the removed n3 is not brought back"), "{said}");
    assert_eq!(["n1", "n2", "n3"].map(|node| secret(&site, node, "bmcpass")), ["hush-1", "hush-1", "hush-other"]);
}

#[test]
fn an_undo_gives_a_node_its_last_rotated_password() {
    let (site, _) = start();
    rotate(&site, "n1", 1);
    run(&site, "attrib n1 bmcpass=hush-typo");
    assert!(run(&site, "attrib undo n1").contains("replaces the BMC password of n1"));
    assert_eq!(secret(&site, "n1", "bmcpass"), "hush-1");
    let removal = site.json(&words("node remove n1"));
    run(&site, "attrib undo n1");
    rotate(&site, "n1", 2);
    run(&site, "node remove n1");
    run(&site, &format!("attrib undo --change {}", removal["change"].as_str().expect("a label")));
    assert_eq!(secret(&site, "n1", "bmcpass"), "hush-2");
}

#[test]
fn an_inherited_password_is_replaced_only_with_a_warning() {
    let (site, backup) = start();
    assert!(!run(&site, &format!("restore {backup}")).contains("BMC password"));
    run(&site, "attrib --group rack bmcpass=hush-by-hand");
    assert!(run(&site, &format!("restore {backup}")).contains("warning: this replaces the BMC password of n[1:3]"));
    run(&site, "group define other bmcpass=hush-other");
    assert!(import(&site, "n1,other,,").contains("warning: this replaces the BMC password of n1,"));
}

#[test]
fn the_ssh_authority_survives_restores_imports_and_undo() {
    let (site, without) = start();
    let authority = || secret(&site, "n1", "secret.sshauthority");
    run(&site, "attrib --group everything secret.sshauthority=hush-first");
    let (with_first, export) = (site.in_clear("first.tar"), site.in_clear("export.json"));
    run(&site, &format!("backup {}", with_first.display()));
    run(&site, &format!("node export --secrets --to {}", export.display()));
    assert!(site.refuses(&words("attrib undo --group everything"), 65).contains("installed nodes trust it"));
    run(&site, "attrib --group everything secret.sshauthority=hush-second");
    let (with_first, export) = (with_first.display(), export.display());
    for line in [format!("restore {without}"), format!("restore {with_first}"), format!("node import {export}")] {
        assert!(run(&site, &line).contains("authority of group everything is kept"), "{line}");
        assert_eq!(authority(), "hush-second");
    }
    assert!(run(&site, "attrib undo --group everything").contains("replaces the SSH certificate authority"));
    assert_eq!(authority(), "hush-first");
}

#[test]
fn a_restore_keeps_the_rotated_password_of_a_node_whose_name_was_reused() {
    let (site, backup) = start();
    rotate(&site, "n[1-2]", 1);
    run(&site, "node remove n[1-2]");
    for line in ["node define n1", "claim n2"] {
        assert!(run(&site, line).contains("is not brought back"), "{line}");
    }
    assert!(run(&site, &format!("restore {backup}")).contains(KEPT));
    assert_eq!(["n1", "n2"].map(|node| secret(&site, node, "bmcpass")), ["hush-1"; 2]);
}

#[test]
fn a_restore_gives_removed_nodes_and_groups_their_last_ssh_authority() {
    let (site, backup) = start();
    let set = |value: &str| {
        ["--group rack", "n2"].map(|owner| run(&site, &format!("attrib {owner} secret.sshauthority={value}")))
    };
    set("hush-first");
    site.ok(&["backup", &backup]);
    set("hush-second");
    run(&site, "node remove n2");
    run(&site, "group remove rack");
    assert!(run(&site, &format!("restore {backup}")).contains("gets back its last SSH certificate authority"));
    assert_eq!(["n1", "n2"].map(|node| secret(&site, node, "secret.sshauthority")), ["hush-second"; 2]);
}
