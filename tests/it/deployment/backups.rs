//! Tests complete backups, the recovery from the loss of all members, and the repair of boot files.

mod failures;
mod generations;
mod keys;

use std::os::unix::fs::MetadataExt;

use rustix::fs::{FlockOperation, flock};

use super::images::Rack;
use super::*;
use crate::storage::repair::{flip_bit, has_finding, largest_file};

/// Runs the line of a guide that begins with these words, with another directory for its backup.
fn follow(member: &TestMember, page: &str, beginning: &str, backup: &Path) -> Output {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).expect("the page");
    let line = text.lines().find(|line| line.starts_with(beginning)).expect("the command");
    let backup = backup.to_string_lossy();
    let words = line.split(' ').map(|word| if ["complete", "\"$backup\""].contains(&word) { &backup } else { word });
    member.run(&Vec::from_iter(words.skip_while(|word| ["$", "collective"].contains(word))))
}

/// Runs a command that names its backup and then fails, and returns its stderr.
#[track_caller]
pub(super) fn fails(member: &TestMember, line: &str, code: i32) -> String {
    let output = member.run(&crate::support::commands::words(line));
    assert_eq!(output.code, code, "{output:?}");
    output.stderr
}

fn add_image(member: &TestMember, name: &str, kernel: &str) {
    let dir = write_profile(member, name, "diskless", "#!ipxe\n");
    fs::write(Path::new(&dir).join("vmlinuz"), kernel).expect("our directory");
    member.ok(&["os", "add", &dir]);
}

/// Returns the file with this content in a directory.
fn file_with(dir: &Path, content: &str) -> Option<PathBuf> {
    let mut paths = fs::read_dir(dir).ok()?.flatten().map(|entry| entry.path());
    paths.find(|path| fs::read(path).is_ok_and(|found| found == content.as_bytes()))
}

fn lose_boot_file(member: &TestMember, content: &str) {
    fs::remove_file(file_with(&member.home().join("boot/files"), content).expect("it is stored")).expect("our file");
}

fn start_members<const N: usize>(names: [&str; N]) -> [TestMember; N] {
    names.map(|name| Plan::new(name).lan().start())
}

#[test]
fn after_the_loss_of_all_members_a_node_boots_its_revision_with_its_secrets() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    ok(member, "attrib n[1-4] collective.managercandidates=mgt1");
    let others = start_members(["mgt2", "mgt3"]);
    others.iter().for_each(|other| other.join(member));
    ok(member, "wait --managed");
    rack.add_overlay("users", &[("passwd", "released")]);
    ok(member, "attrib n[1-2] deployment.overlays=users");
    ok(member, "deploy n[1-2] compute");
    assert!(rack.boot(1) && rack.boot(2));
    // Only n2 gets the newest version of the image.
    let root = member.home().join("root");
    fs::write(root.join("etc/staged"), "new").expect("our directory");
    ok(member, &format!("os import compute {0} --busybox {0}/usr/bin/busybox --stage", root.display()));
    ok(member, "deploy n2 compute");
    assert!(rack.boot(2));
    ok(member, "member retention --audit-log 2y");
    let revisions = |member: &TestMember| member.json(&["deploy", "--revisions"])["nodes"].take();
    let before = revisions(member);
    assert_ne!(before["n1"]["assigned"], before["n2"]["assigned"]);
    let safe = tempfile::tempdir().expect("writable");
    follow(member, "docs/how-to/backup.md", "$ collective backup --complete", safe.path()).good();
    crate::support::secret_leaks::expect_no_secret(safe.path());
    drop((rack, others));

    let members = start_members(["mgt1", "mgt2", "mgt3"]);
    assemble(&members);
    let machines = Machines::install(&members);
    let [member, second, mut third] = members;
    script(&member.home().join("bin/ssh"), &format!("cat >{}/sent", member.home().display()));
    let overwritten = follow(&member, "docs/how-to/backup.md", "$ collective backup --complete", safe.path());
    assert!(overwritten.refused(107).contains("another collective"));
    let mut rack = Rack { service: Service::start(&member), member, machines };
    let _second_service = Service::start(&second);
    let recover = |beginning| follow(&second, "docs/how-to/disaster-recovery.md", beginning, safe.path());
    recover("collective backup --verify").good();
    assert!(recover("collective restore").good().contains("boot files restored"));
    assert!(recover("collective restore").stderr.contains("like this already"));

    ok(&rack.member, "wait --managed --converged");
    assert_eq!(revisions(&rack.member), before);
    assert!(ok(&rack.member, "member retention").contains("audit log: 731d"));
    ok(&rack.member, "os sync n2");
    assert!(rack.has_sent_secrets(), "a running node needs no reboot");
    ok(&rack.member, "power n1 reset");
    wait_until("n1 gets its secrets", PATIENCE, || rack.boot(1));
    assert_eq!(revisions(&rack.member)["n1"]["running"], before["n1"]["assigned"]);

    wait_until("mgt3 has the old audit log", PATIENCE, || {
        !crate::support::secret_leaks::files_with(&third.state_dir().join("receipts-values-copied"), "location.rack=r7")
            .is_empty()
    });
    drop(second);
    rack.member.kill();
    third.stop();
    third.start();
    let log = ok(&third, "log");
    assert!(["node define n[1-4]", "location.rack=r7"].iter().all(|text| log.matches(text).count() == 1), "{log}");
}

#[test]
fn a_complete_backup_copies_only_new_files_and_survives_a_failed_run() {
    test_support::require!("curl");
    let (mut member, service) = one_member();
    let dir = member.home().join("backup");
    let backup = format!("backup --complete --secrets {}", dir.display());
    let verify = format!("backup --verify {}", dir.display());
    assert!(
        refuses(&member, &format!("backup --complete --secrets {}", member.home().display()), 107)
            .contains("not empty")
    );
    ok(&member, &backup);
    let kernel = largest_file(&dir.join("files"));
    let first = kernel.metadata().expect("it exists");
    assert_eq!(first.mode() & 0o777, 0o600);
    ok(&member, &backup);
    assert_eq!(kernel.metadata().expect("it exists").ino(), first.ino());
    assert_eq!(fs::read_dir(dir.join("database")).expect("it exists").count(), 1);

    for part in ["files", "audit", "database", "."] {
        flip_bit(&largest_file(&dir.join(part)));
        let verified = member.run(&crate::support::commands::words(&verify));
        assert!(verified.code == 65 && verified.stderr.contains("damaged"), "{part}: {verified:?}");
        ok(&member, &backup);
    }
    let lock = File::open(dir.join("collective-backup.lock")).expect("it exists");
    flock(&lock, FlockOperation::LockExclusive).expect("it is free");
    assert!(refuses(&member, &backup, 75).contains("another backup"));
    flock(&lock, FlockOperation::Unlock).expect("we hold it");

    let other = write_profile(&member, "other", "diskless", "#!ipxe\n");
    fs::write(Path::new(&other).join("vmlinuz"), "another kernel").expect("our directory");
    member.ok(&["os", "add", &other]);
    drop(service);
    assert!(refuses(&member, &backup, 75).contains("linux of other"));
    member.kill();
    assert_eq!(ok(&member, &verify), "the backup is intact: 4 nodes, 1 boot file, the audit log\n");

    let [new_server] = start_members(["mgt1"]);
    assert!(refuses(&new_server, &backup, 107).contains("another collective with 4 nodes"));
    ok(&new_server, "node define test[1-4]");
    let warning = new_server.run(&crate::support::commands::words(&format!("-q {backup}"))).stderr;
    let former = warning.split_once("it is kept in ").and_then(|(_, rest)| rest.split(' ').next()).expect(&warning);
    assert!(ok(&new_server, &format!("backup --verify {former}")).contains("4 nodes, 1 boot file"));
    assert!(new_server.run(&["restore", &dir.to_string_lossy(), "--dry-run"]).stderr.contains(former));
}

#[test]
fn a_backup_fails_without_an_assigned_file_and_only_warns_about_a_former_one() {
    let (member, _service) = one_member();
    add_image(&member, "compute", "assigned kernel");
    ok(&member, "deploy n1 compute --prepare");
    let [source, dir] = ["source", "backup"].map(|name| member.home().join(name).display().to_string());
    // A version that is restored beside another one is staged, so n1 keeps its own.
    let (other, _other_service) = one_member();
    add_image(&other, "compute", "newest kernel");
    other.ok(&["backup", "--complete", "--secrets", &source]);
    member.ok(&["restore", &source, "--profile", "compute"]);
    lose_boot_file(&member, "assigned kernel");
    assert!(member.refuses(&["backup", "--complete", "--secrets", &dir], 75).contains("linux of compute"));

    ok(&member, "os release compute");
    let backup = member.run(&["-q", "backup", "--complete", "--secrets", &dir]);
    assert!(backup.code == 0 && backup.stderr.contains("a former version"), "{backup:?}");
    assert!(member.run(&["-q", "backup", "--verify", &dir]).stderr.contains("a former version"));
}

#[test]
fn one_image_is_restored_without_changing_a_node() {
    let (member, _service) = one_member();
    let files = member.home().join("boot/files");
    add_image(&member, "compute", "old kernel");
    add_image(&member, "login", "login kernel");
    let dir = member.home().join("backup");
    ok(&member, &format!("backup --complete --secrets {}", dir.display()));
    let restore = |options: &str| format!("restore {} --profile {options}", dir.display());
    ok(&member, "attrib n1 custom.owner=later");
    ok(&member, "os remove compute");
    ok(&member, "os remove login");
    wait_until("the space is free", PATIENCE, || file_with(&files, "old kernel").is_none());
    assert!(!member.home().join("boot/former").exists());

    assert!(fails(&member, &restore("cumpute"), 105).contains("compute, login, tiny"));
    assert!(ok(&member, &restore("compute --dry-run")).contains("would be restored"));
    assert!(!ok(&member, "os list").contains("compute"));
    follow(&member, "docs/how-to/backup.md", "collective restore complete --profile", &dir).good();
    assert!(file_with(&files, "old kernel").is_some() && !ok(&member, "os list").contains("login"));
    lose_boot_file(&member, "old kernel");
    assert!(ok(&member, &restore("compute")).contains("1 boot file restored"));

    add_image(&member, "login", "imported again");
    ok(&member, "deploy n1 login --prepare");
    let assigned = || member.json(&["deploy", "--revisions"])["nodes"]["n1"]["assigned"].take();
    let before = assigned();
    assert!(member.run(&crate::support::commands::words(&restore("login"))).stderr.contains("staged"));
    assert!(file_with(&files, "login kernel").is_some() && before.is_string() && assigned() == before);
    assert_eq!(member.attribute("n1", "custom.owner").as_deref(), Some("later"));

    flip_bit(&file_with(&dir.join("files"), "old kernel").expect("it is saved"));
    ok(&member, "os remove compute");
    fails(&member, &restore("compute"), 65);
    assert!(!ok(&member, "os list").contains("compute"));
}

#[test]
fn private_files_are_encrypted_again_if_the_new_collective_has_its_own_key() {
    let Some(old) = Rack::start() else { return };
    // Each of a node's two overlays must be restorable while the other one cannot be decrypted.
    old.add_overlay("munge", &[("other", "hush-1"), (".permissions", "0400 root:root other")]);
    ok(&old.member, "attrib n1 deployment.overlays=munge");
    ok(&old.member, "deploy n1 compute");
    assert!(old.boot(1));
    let dir = old.member.in_clear("backup").display().to_string();
    ok(&old.member, &format!("backup --complete --secrets {dir}"));
    let Some(new) = Rack::start() else { return };
    ok(&new.member, "os remove compute");
    assert!(fails(&new.member, &format!("-q restore {dir}"), 65).contains("the private files of compute, munge"));
    assert_ne!(new.member.run(&["os", "render", "compute", "n1"]).code, 0);
    for name in ["compute", "munge"] {
        ok(&new.member, &format!("restore {dir} --profile {name}"));
        ok(&new.member, &format!("os release {name}"));
    }
    ok(&new.member, &format!("restore {dir} --dry-run"));
    ok(&new.member, "deploy n1 compute");
    assert!(new.boot(1));
}

#[test]
fn a_whole_restore_brings_back_the_private_overlay_of_a_removed_image_only_on_request() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let dir = member.in_clear("backup").display().to_string();
    rack.add_overlay("site", &[("key", "hush-key"), (".permissions", "0400 root:root key")]);
    ok(member, &format!("os import plain {0}/root --busybox {0}/root/usr/bin/busybox", member.home().display()));
    ok(member, &format!("backup --complete --secrets {dir}"));
    // Neither a named overlay nor an image without private files in its overlay needs that request.
    ok(member, "os remove site");
    ok(member, "os remove plain");
    ok(member, &format!("restore {dir} --profile plain --dry-run"));
    ok(member, &format!("restore {dir} -y"));

    ok(member, "os remove compute");
    for options in ["-y", "--dry-run", "--profile compute -y", "--profile compute --dry-run"] {
        assert!(fails(member, &format!("restore {dir} {options}"), 107).contains("--overlay"), "{options}");
    }
    ok(member, &format!("restore {dir} n1 -y"));
    ok(member, &format!("restore {dir} --profile compute --overlay --dry-run"));
    assert!(!ok(member, "os list").contains("compute"));
    ok(member, &format!("restore {dir} -y --overlay"));
    assert!(ok(member, "os list").contains("compute"));
}

#[test]
fn a_restored_image_keeps_its_present_overlay_and_an_older_one_returns_with_a_warning() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let store_key = |key| rack.add_overlay("munge", &[("key", key), (".permissions", "0400 root:root key")]);
    let home = member.home().display();
    store_key("hush-1");
    ok(member, &format!("backup --complete --no-secrets {home}/backup"));
    let warns = |options: &str| {
        let output =
            member.run(&crate::support::commands::words(&format!("-q restore {home}/backup --profile {options}")));
        assert_eq!(output.code, 0, "{output:?}");
        output.stderr.contains("any secret that was replaced since")
    };
    assert!(!warns("munge") && !warns("compute"));

    store_key("hush-2");
    store_key("hush-3");
    store_key("hush-4");
    assert!(warns("munge --dry-run") && warns("munge"));
    ok(member, "os remove munge");
    assert!(warns("munge"));

    // The image gets another system with the same overlay, and then another overlay.
    let tree = member.in_clear("tree").display().to_string();
    ok(member, &format!("os overlay compute --export {tree}"));
    ok(member, "os remove compute");
    fs::write(member.home().join("root/etc/newer"), "").expect("our directory");
    ok(member, &format!("os import compute {home}/root --busybox {home}/root/usr/bin/busybox --overlay {tree}"));
    assert!(!warns("compute --dry-run"));
    fs::write(member.in_clear("tree/newer"), "").expect("our directory");
    ok(member, &format!("os overlay compute {tree}"));
    let newest = || member.json(&["os", "show", "compute"])["versions"][0]["version"].to_string();
    let present = newest();
    assert!(!warns("compute"));
    let combined = newest();
    assert!(combined[..11] != present[..11] && combined[11..] == present[11..], "{present} became {combined}");
    assert!(warns("compute --overlay"));
    assert!(newest()[..11] == combined[..11] && newest() != combined);
}

#[test]
fn a_verification_names_every_overlay_that_the_saved_key_does_not_open() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    let private = [("key", "hush-key"), (".permissions", "0400 root:root key")];
    rack.add_overlay("older", &private);
    ok(member, "attrib --group everything secret.overlaykey=hush-typo");
    rack.add_overlay("newer", &private);
    let dir = member.in_clear("backup").display().to_string();
    ok(member, &format!("backup --complete --secrets {dir}"));
    assert!(fails(member, &format!("backup --verify {dir}"), 65).contains("the private files of compute, older\n"));
}

#[test]
fn keys_are_verified_and_never_dropped_silently() {
    let [member, other] = ["mgt1", "mgt2"].map(|name| Plan::new(name).wan().start());
    ok(&member, "node define n1 bmcpass=hush-bmc");
    let [file, dir] = ["backup.tar", "backup"].map(|name| member.home().join(name).display().to_string());
    let warnings =
        |member: &TestMember, line: &str| member.run(&crate::support::commands::words(&format!("-q {line}"))).stderr;
    for target in [file.clone(), format!("--complete {dir}")] {
        for options in ["--no-secrets ", "--secrets ", "--secrets "] {
            assert_eq!(warnings(&member, &format!("backup {options}{target}")), "");
        }
        assert!(warnings(&member, &format!("backup --no-secrets {target}")).contains("the keys of its secrets"));
    }

    ok(&member, &format!("backup --secrets {file}"));
    ok(&member, &format!("backup --verify {file}"));
    let mut bytes = fs::read(&file).expect("our file");
    let key = bytes.windows(3).rposition(|window| window == b"  \"").expect("the last key") + 3;
    bytes[key] = if bytes[key] == b'A' { b'B' } else { b'A' };
    fs::write(&file, &bytes).expect("our file");
    assert!(fails(&member, &format!("backup --verify {file}"), 65).contains("do not open 1 secret"));
    ok(&member, &format!("restore {file}"));
    assert_eq!(other.run(&["restore", &file]).code, 65);

    let warning = warnings(&other, &format!("backup {file}"));
    assert_eq!(fs::read(warning.split_whitespace().last().expect("a path")).expect(&warning), bytes);
}

#[test]
fn the_images_of_a_member_that_was_reset_are_kept_until_its_backup_file_is_restored() {
    let (mut member, _service) = one_member();
    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--secrets", &backup]);
    member.stop();
    fs::remove_dir_all(member.state_dir()).expect("our directory");
    member.start();
    wait_until("the files are reported", PATIENCE, || has_finding(&member, "former-boot-files"));
    member.ok(&["restore", &backup]);
    wait_until("the kernel is back", PATIENCE, || file_with(&member.home().join("boot/files"), KERNEL).is_some());
    assert!(file_with(&member.home().join("boot/former"), KERNEL).is_none());
}

#[test]
fn a_damaged_boot_file_is_reported_until_a_backup_or_a_peer_supplies_it() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let backup = member.home().join("backup").display().to_string();
    member.ok(&["backup", "--complete", "--secrets", &backup]);
    let kernel = largest_file(&member.home().join("boot/files"));
    let path = format!("/files/{}", kernel.file_name().expect("a hash").to_string_lossy());
    flip_bit(&kernel);
    assert_eq!(service.get(1, &path).0, 404);
    wait_until("the loss is reported", PATIENCE, || has_finding(&member, "boot-file-damaged"));
    member.ok(&["restore", &backup]);
    wait_until("the report ends", PATIENCE, || !has_finding(&member, "boot-file-damaged"));

    let [second] = start_members(["mgt2"]);
    second.join(&member);
    let second_service = Service::start(&second);
    wait_until("mgt2 has the file", PATIENCE, || second_service.get(1, &path).0 == 200);
    flip_bit(&kernel);
    wait_until("it is repaired without a request", PATIENCE, || {
        fs::read(&kernel).is_ok_and(|it| it == KERNEL.as_bytes())
    });
}

#[test]
fn a_restore_keeps_the_host_key_and_an_overlay_can_be_stored_beside_a_lost_one() {
    let Some(rack) = Rack::start() else { return };
    let member = &rack.member;
    rack.add_overlay("users", &[("passwd", "ann")]);
    ok(member, "attrib n1 deployment.overlays=users deployment.apiarmed=continuous");
    ok(member, "deploy n1 compute");
    assert!(rack.boot(1));
    let backup = member.home().join("backup.tar").display().to_string();
    assert!(member.run(&["backup", "--no-secrets", &backup]).stderr.contains("not included: the files of images"));
    assert!(rack.boot(1));
    let current = member.attribute("n1", "pubkeys.ssh");
    member.ok(&["restore", &backup]);
    assert_eq!(member.attribute("n1", "pubkeys.ssh"), current);

    for file in fs::read_dir(member.home().join("boot/files")).expect("the store").flatten() {
        fs::remove_file(file.path()).expect("our file");
    }
    rack.add_overlay("users", &[("passwd", "ann")]);
    assert_eq!(member.run(&["deploy", "n1", "compute"]).code, 75, "a deployment still needs all files");
}
