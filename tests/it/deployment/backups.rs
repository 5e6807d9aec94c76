//! Tests complete backups, the recovery from the loss of all members, and the repair of boot files.

use std::os::unix::fs::MetadataExt;

use rustix::fs::{FlockOperation, flock};

use super::images::Rack;
use super::*;
use crate::repair::{flip_bit, has_finding, largest_file};

/// Runs the line of a guide that begins with these words, with another directory for the backups.
fn follow(member: &TestMember, page: &str, beginning: &str, safe_place: &Path) -> Output {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).expect("the page");
    let line = text.lines().find(|line| line.starts_with(beginning)).expect("the command");
    let line = line.replace("/safe/place", &safe_place.to_string_lossy()).replace("$host", "mgt1").replace('"', "");
    member.run(&line.split(' ').skip(1).collect::<Vec<_>>())
}

fn start_members<const N: usize>(names: [&str; N]) -> [TestMember; N] {
    names.map(|name| Plan::new(name).lan().start())
}

#[test]
fn heavy_after_the_loss_of_all_members_a_node_boots_its_revision_with_its_secrets() {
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
    follow(member, "docs/how-to/backup.md", "collective backup --complete", safe.path()).good();
    crate::secret_leaks::expect_no_secret(safe.path());
    drop((rack, others));

    let members = start_members(["mgt1", "mgt2", "mgt3"]);
    assemble(&members);
    let machines = Machines::install(&members);
    let [member, second, mut third] = members;
    script(&member.home().join("bin/ssh"), &format!("cat >{}/sent", member.home().display()));
    let overwritten = follow(&member, "docs/how-to/backup.md", "collective backup --complete", safe.path());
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
        !crate::secret_leaks::files_with(&third.state_dir().join("receipts-values-copied"), "location.rack=r7")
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
    let backup = format!("backup --complete {}", dir.display());
    let verify = format!("backup --verify {}", dir.display());
    assert!(refuses(&member, &format!("backup --complete {}", member.home().display()), 107).contains("not empty"));
    ok(&member, &backup);
    let kernel = largest_file(&dir.join("files"));
    let first = kernel.metadata().expect("it exists");
    assert_eq!(first.mode() & 0o777, 0o600);
    ok(&member, &backup);
    assert_eq!(kernel.metadata().expect("it exists").ino(), first.ino());
    assert_eq!(fs::read_dir(dir.join("database")).expect("it exists").count(), 1);

    for part in ["files", "audit", "database", "."] {
        flip_bit(&largest_file(&dir.join(part)));
        let verified = member.run(&crate::rights::words(&verify));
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
    ok(&new_server, "node define test1");
    assert!(refuses(&new_server, &backup, 107).contains("another collective with 4 nodes"));
    ok(&new_server, "node define test[2-4]");
    ok(&new_server, &backup);
    ok(&new_server, "node remove test[1-4] --yes");
    flip_bit(&largest_file(&dir));
    assert!(refuses(&new_server, &backup, 107).contains("damaged manifest"));
}

#[test]
fn heavy_a_damaged_boot_file_is_reported_until_a_backup_or_a_peer_supplies_it() {
    test_support::require!("curl");
    let (member, service) = one_member();
    let backup = member.home().join("backup").display().to_string();
    member.ok(&["backup", "--complete", &backup]);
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
    assert!(member.run(&["backup", &backup]).stderr.contains("not included: the files of images"));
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
