//! Tests that secrets are encrypted on every disk, shown only on request, and survive the loss of a member.

use std::fs;

use crate::support::secret_leaks::{expect_no_secret, files_with};
use crate::support::test_member::{PATIENCE, TestMember, collective, three, wait_until};

fn revealed(member: &TestMember, node: &str) -> Option<String> {
    let found = member.run(&["attrib", node, "bmcpass", "--reveal", "-o", "json"]);
    let document: serde_json::Value = serde_json::from_str(&found.stdout).ok()?;
    let value = &document["nodes"][0]["attributes"]["secret.hardwaremanagementpassword"]["value"];
    value.as_str().map(str::to_owned)
}

/// Returns the key with which the password of a node or a group is sealed.
fn key(member: &TestMember, of: &[&str]) -> String {
    let history = member.json(&[&["attrib", "history"], of, &["bmcpass"]].concat());
    let sealed = history["written"].as_array().and_then(|written| written.last()?["sealed"].as_str());
    sealed.and_then(|sealed| sealed.split(':').nth(1)).expect("a sealed value").to_owned()
}

#[test]
fn a_secret_is_readable_on_every_member_and_encrypted_on_every_disk() {
    let [first, second, gone] = three();
    let members = [&first, &second, &gone];
    members[1].ok(&["node", "define", "n[1-2]", "custom.owner=ann-ordinary"]);
    members[1].ok(&["node", "define", "m[1-20]", "bmcpass=hush-old"]);
    members[1].ok(&["attrib", "n1", "bmcpass=hush-hush {n1}", "crypted.rootpassword=hush-root"]);
    first.ok(&["group", "define", "g", "custom.a=1", "bmcpass=hush-group"]);
    first.ok(&["backup", "--no-secrets", first.home().join("backup.tar").to_str().expect("text")]);
    for member in members {
        wait_until("everybody has the key", PATIENCE, || revealed(member, "n1").is_some());
        assert_eq!(revealed(member, "n1").as_deref(), Some("hush-hush {n1}"));
        assert!(!files_with(&member.state_dir(), "ann-ordinary").is_empty(), "what is no secret can be found");
        expect_no_secret(member.home());
        assert!(member.ok(&["attrib", "n1"]).contains("secret.hardwaremanagementpassword: ********"));
    }
    assert!(members[0].ok(&["attrib", "n1", "crypted.rootpassword", "--reveal"]).contains(": $6$"));
    assert!(members[0].ok(&["events"]).contains("asked for secrets of n1"));
    let status = members[0].status_socket();
    collective(&["-s", status.to_str().expect("text"), "attrib", "n1", "--reveal"]).refused(77);

    // A removed member still has the key, so the others switch to a new one.
    let keys = || [key(&first, &["n1"]), key(&first, &["--group", "g"])];
    let before = keys();
    drop(gone);
    first.ok(&["delete", "mgt3", "--force"]);
    for number in 1..=20 {
        second.ok(&["attrib", &format!("m{number}"), &format!("bmcpass=hush-{number}")]);
    }
    wait_until("both secrets are sealed anew", PATIENCE, || {
        keys().iter().zip(&before).all(|(now, before)| now != before)
    });
    first.ok(&["attrib", "n2", "bmcpass=hush-2"]);
    for number in 1..=20 {
        let set = format!("hush-{number}");
        wait_until("what was set meanwhile holds", PATIENCE, || {
            revealed(&first, &format!("m{number}")) == Some(set.clone())
        });
    }

    // A new member gets the secrets sealed with either key.
    let new = TestMember::on_loopback("mgt4");
    new.join(&first);
    wait_until("the new member has the keys", PATIENCE, || revealed(&new, "n2").as_deref() == Some("hush-2"));
    assert_eq!(revealed(&new, "n1").as_deref(), Some("hush-hush {n1}"));
}

#[test]
fn secrets_are_undone_exported_and_imported_without_being_shown() {
    let (member, other) = (TestMember::on_loopback("mgt1"), TestMember::on_loopback("mgt2"));
    member.ok(&["node", "define", "n1", "bmcpass=hush-first", "custom.nodesecret.vault=hush-pa=ss {x}"]);
    member.run_with(&["attrib", "n1", "--set", "-"], "custom.a=1\nbmcpass=hush-second\n").good();
    assert!(!member.ok(&["attrib", "n1", "bmcpass=hush-third", "--dry-run"]).contains("third"));
    assert!(member.ok(&["attrib", "n1", "bmcpass=hush-second", "--dry-run"]).contains("nothing would change"));
    assert!(!member.ok(&["attrib", "history", "n1"]).contains("second"));
    member.ok(&["attrib", "undo", "n1"]);
    assert_eq!(revealed(&member, "n1").as_deref(), Some("hush-first"));
    member.ok(&["node", "rename", "n1", "web1"]);
    assert_eq!(revealed(&member, "web1").as_deref(), Some("hush-first"));

    assert!(!member.ok(&["node", "export"]).contains("first"));
    let folder = member.in_clear("dump");
    member.ok(&["node", "export", "--secrets", "--to", &format!("{}/", folder.display())]);
    other.ok(&["node", "import", "--strict", folder.to_str().expect("text")]);
    assert_eq!(revealed(&other, "web1").as_deref(), Some("hush-first"));
    assert!(other.ok(&["attrib", "web1", "custom.nodesecret.vault", "--reveal"]).contains("hush-pa=ss {x}"));
}

#[test]
fn a_folder_for_confluent_can_be_protected_by_a_password() {
    let (member, other) = (TestMember::on_loopback("mgt1"), TestMember::on_loopback("mgt2"));
    member.ok(&["node", "define", "n1", "bmcpass=hush-first"]);
    let (folder, file) = (member.home().join("dump"), member.home().join("password"));
    let (folder, password) = (format!("{}/", folder.display()), file.to_str().expect("text"));
    fs::write(&file, "Kupfer & Öl 42\n").expect("writable");
    member.refuses(&["node", "export", "--password-file", password], 64);

    member.ok(&["node", "export", "--password-file", password, "--to", &folder]);

    let main = fs::read_to_string(format!("{folder}main.json")).expect("readable");
    assert!(main.contains("cryptvalue") && !main.contains("first"), "{main}");
    other.ok(&["node", "import", "--strict", &folder, "--password-file", password]);
    assert_eq!(revealed(&other, "n1").as_deref(), Some("hush-first"));
}

#[test]
fn a_secret_passed_to_an_action_is_not_logged() {
    let member = TestMember::on_loopback("mgt1");
    let definition = "command = [\"/usr/bin/printenv\", \"PASSWORD\"]\nenv = { PASSWORD = \"{bmcpass}\" }\n";
    fs::write(member.home().join("actions.d/pass.toml"), definition).expect("our own directory");
    member.ok(&["node", "define", "n1", "bmcpass=hush-hush", "collective.managercandidates=mgt1"]);
    wait_until("the node is managed", PATIENCE, || member.run(&["run", "n1", "pass"]).stdout == "n1: ********\n");
    assert!(member.log().contains("action started"), "{}", member.log());
}
