//! Tests that the private files of an image reach only its trusted nodes, and follow its system.

use std::os::unix::fs::PermissionsExt;

use data_encoding::BASE64;

use super::backups::fails;
use super::images::Rack;
use super::*;
use crate::support::commands::words;

impl Rack {
    /// Returns the command that imports the image `compute` with this private key.
    pub(super) fn import_with_key(&self, key: &str) -> String {
        let root = self.member.in_clear("root");
        test_support::write_root_file_system(&root);
        fs::create_dir_all(root.join("etc/munge")).expect("our directory");
        let file = root.join("etc/munge/munge.key");
        // Only root could overwrite the read-only key of an earlier import.
        let _ = fs::remove_file(&file);
        fs::write(&file, key).expect("our directory");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o400)).expect("our file");
        format!("os import compute {0} --busybox {0}/usr/bin/busybox", root.display())
    }

    /// Boots a node, and returns what its manager has sent to it.
    fn sent_at_boot(&self, node: u8) -> String {
        let own = self.begin_boot(node);
        assert_eq!(self.service.post(&format!("{own}/hostkey"), &self.new_host_key()), 200);
        assert_eq!(self.service.post(&format!("{own}/state"), "running"), 200);
        self.sent()
    }

    fn sent(&self) -> String {
        fs::read_to_string(self.member.home().join("sent")).expect("the manager has logged in")
    }
}

fn has(script: &str, key: &str) -> bool {
    script.contains(&BASE64.encode(key.as_bytes()))
}

fn stderr_of(member: &TestMember, line: &str) -> String {
    let output = member.run(&words(line));
    assert_eq!(output.code, 0, "{output:?}");
    output.stderr
}

#[test]
fn a_node_gets_the_private_files_of_the_system_that_it_runs_and_only_over_a_trusted_login() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let import = rack.import_with_key("hush-first");
    assert!(
        stderr_of(member, &import).contains("1 private file of the image, sent only over SSH: /etc/munge/munge.key")
    );
    assert!(ok(member, &import).contains("unchanged"));
    for (name, file) in member.json(&["os", "show", "compute"])["files"].as_object().expect("a map") {
        let copy = member.home().join(name).display().to_string();
        let path = format!("/files/{}", file["sha256"].as_str().expect("a hash"));
        assert_eq!(rack.service.curl("127.0.0.109", &path, &["-o", &copy]).0, 200);
        assert!(!String::from_utf8_lossy(&fs::read(copy).expect("our file")).contains("hush-first"), "{name}");
    }
    assert!(
        !run(clean("unsquashfs").arg("-l").arg(member.home().join("collective-rootfs"))).good().contains("munge.key")
    );

    ok(member, "deploy n1 compute");
    let public = rack.service.get(1, &format!("{}/overlay.sh", rack.begin_boot(1))).1;
    assert!(public.contains("munge.service.d/collective.conf") && !has(&public, "hush-first"));
    ok(member, "deploy n2 compute");
    assert!(has(&rack.sent_at_boot(2), "hush-first"));
    assert!(!has(&rack.sent_at_boot(2), "hush-first"), "anybody can claim to reboot");

    // The node does not say that it has had them, so a sync sends them again.
    ok(member, &rack.import_with_key("hush-second"));
    ok(member, "os sync n2 --trust");
    assert!(has(&rack.sent(), "hush-first") && !has(&rack.sent(), "hush-second"));
}

#[test]
fn a_node_does_not_get_the_private_files_of_a_system_that_it_only_claims_to_run() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, &rack.import_with_key("hush-first"));
    let former = member.json(&["os", "show", "compute"])["versions"][0]["version"].take();
    ok(member, &rack.import_with_key("hush-second"));
    ok(member, "deploy n1 compute");
    assert!(has(&rack.sent_at_boot(1), "hush-second"));

    let client = serde_json::json!({"address": "127.0.0.101"});
    let claim =
        serde_json::json!({"request": "start-boot", "node": "n1", "client": client, "ticket": "t", "version": former});
    member.request(&claim);
    assert_eq!(
        member.request(&serde_json::json!({"request": "revisions", "nodes": "n1"}))["nodes"][0]["is_unassigned"],
        true
    );
    ok(member, "os sync n1 --trust");
    assert!(has(&rack.sent(), "hush-second") && !has(&rack.sent(), "hush-first"));
}

#[test]
fn a_rollback_and_a_restore_name_the_private_files_that_they_change() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let backup = member.home().join("backup").display().to_string();
    let names_key = |line: &str| stderr_of(member, line).contains("may return: /etc/munge/munge.key;");
    ok(member, &rack.import_with_key("hush-first"));
    ok(member, &format!("backup --complete --no-secrets {backup}"));
    fs::write(member.in_clear("root/etc/newer"), "").expect("our directory");
    ok(member, &rack.import_with_key("hush-first"));
    assert!(!names_key("os rollback compute --dry-run"));

    ok(member, &rack.import_with_key("hush-second"));
    assert!(names_key("-q os rollback compute --dry-run") && names_key("-q os rollback compute"));
    for key in ["hush-third", "hush-fourth", "hush-fifth"] {
        ok(member, &rack.import_with_key(key));
    }
    assert!(names_key(&format!("-q restore {backup} --profile compute")));
}

#[test]
fn a_collective_with_another_key_encrypts_the_private_files_of_an_image_again() {
    let Some(old) = Rack::start() else { return };
    ok(&old.member, &old.import_with_key("hush-first").replace("compute", "login"));
    let backup = old.member.in_clear("backup").display().to_string();
    ok(&old.member, &format!("backup --complete --secrets {backup}"));
    ok(&old.member, &format!("backup --verify {backup}"));

    let Some(new) = Rack::start() else { return };
    assert!(fails(&new.member, &format!("-q restore {backup}"), 65).contains("the private files of login"));
    ok(&new.member, &format!("restore {backup} --profile login"));
    ok(&new.member, "os release login");
    assert!(fails(&new.member, "os rollback login", 65).contains("cannot decrypt the private files of login"));
    ok(&new.member, "deploy n1 login");
    assert!(has(&new.sent_at_boot(1), "hush-first"));
}

#[test]
fn a_restored_profile_brings_the_key_of_its_private_files_except_in_a_dry_run() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("site", &[("key", "hush-key"), (".permissions", "0400 root:root key")]);
    ok(member, &rack.import_with_key("hush-first").replace("compute", "login"));
    let backup = member.in_clear("backup").display().to_string();
    ok(member, &format!("backup --complete --secrets {backup}"));
    let key = || ok(member, "attrib --group everything secret.overlaykey --reveal");
    let saved = key();

    for name in ["site", "login"] {
        ok(member, &format!("os remove {name}"));
        ok(member, "attrib --group everything -c secret.overlaykey --yes");
        let cleared = key();
        let notes = stderr_of(member, &format!("restore {backup} --profile {name} --dry-run"));
        assert_eq!(notes.contains("may return: /etc/munge/munge.key;"), name == "login", "{notes}");
        assert!(key() == cleared && cleared != saved && !ok(member, "os list").contains(name), "{name}");
        ok(member, &format!("restore {backup} --profile {name}"));
        assert_eq!(key(), saved, "{name}");
    }
}

#[test]
fn the_private_files_of_an_image_are_withheld_from_a_tenant_until_they_are_allowed() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let home = member.home().display();
    ok(member, &format!("os import login {home}/root --busybox {home}/root/usr/bin/busybox"));
    ok(member, "rights grant 61001 deploy --nodes n1");
    ok(member, "rights grant 61002 deploy --nodes n2");
    run(client_of(member, 61_001).args(["deploy", "n1", "login"])).good();

    assert!(
        stderr_of(member, &rack.import_with_key("hush-first").replace("compute", "login")).contains("os allow login")
    );
    run(client_of(member, 61_002).args(["deploy", "n2", "login"])).refused(77);
    run(client_of(member, 61_001).args(["deploy", "n1", "login"])).good();
    assert!(!has(&rack.sent_at_boot(1), "hush-first"));
    assert!(stderr_of(member, "os sync n1").contains("os allow login n1") && !has(&rack.sent(), "hush-first"));
    ok(member, "os allow login n1");
    ok(member, "os sync n1");
    assert!(has(&rack.sent(), "hush-first"));
}
