//! Tests backups and restores that lack a member, a right, a key or a file.

use super::*;
use crate::support::commands::words;

fn audit_files_of(member: &str, backup: &Path) -> usize {
    let manifest: serde_json::Value =
        serde_json::from_slice(&fs::read(backup.join("manifest.json")).expect("it exists")).expect("JSON");
    manifest["backup"]["audit_files"].as_array().expect("a list").iter().filter(|it| it["member"] == member).count()
}

#[test]
fn the_audit_files_of_an_unreachable_member_stay_in_the_backup() {
    let mut members = three_on_lan();
    ok(&members[0], "node define n1");
    let dir = members[0].home().join("backup");
    let backup = format!("-q backup --complete --secrets {}", dir.display());
    assert_eq!(members[0].run(&words(&backup)).stderr, "");
    let before = audit_files_of("mgt3", &dir);
    members[2].stop();
    ok(&members[0], "wait --quorum");
    assert!(members[0].run(&words(&backup)).stderr.contains("only mgt3 had"));
    assert!(before > 0 && audit_files_of("mgt3", &dir) == before);
}

#[test]
fn a_failed_run_frees_the_space_of_an_earlier_failed_run_but_not_that_of_the_backup() {
    let (member, _service) = one_member();
    let dir = member.home().join("backup");
    let backup = format!("backup --complete --secrets {}", dir.display());
    ok(&member, &backup);
    ok(&member, "os remove tiny");
    add_image(&member, "compute", "copied");
    add_image(&member, "login", "lost");
    lose_boot_file(&member, "lost");
    refuses(&member, &backup, 75);
    assert!(file_with(&dir.join("files"), "copied").is_some());

    ok(&member, "os remove compute");
    refuses(&member, &backup, 75);
    assert!(file_with(&dir.join("files"), "copied").is_none());
    assert!(ok(&member, &format!("backup --verify {}", dir.display())).contains("1 boot file"));
}

#[test]
fn a_restore_brings_back_everything_but_the_damaged_files_and_fails() {
    let (member, _service) = one_member();
    add_image(&member, "compute", "intact");
    let dir = member.home().join("backup");
    ok(&member, &format!("backup --complete --secrets {}", dir.display()));
    flip_bit(&file_with(&dir.join("files"), KERNEL).expect("it is saved"));
    flip_bit(&largest_file(&dir.join("audit")));

    let new = Plan::new("mgt1").wan().start();
    let _new_service = Service::start(&new);
    for options in [" --dry-run", ""] {
        assert!(fails(&new, &format!("restore {}{options}", dir.display()), 65).contains("cannot restore 2 files"));
        assert_eq!(file_with(&new.home().join("boot/files"), "intact").is_some(), options.is_empty());
    }
    assert_eq!(ok(&new, "node list").lines().count(), 4);
}

#[test]
fn an_overlay_with_private_files_is_restored_elsewhere_only_with_its_key() {
    let Some(old) = Rack::start() else { return };
    let [with_keys, without] = ["with", "without"].map(|name| old.member.home().join(name).display().to_string());
    ok(&old.member, &format!("backup --complete --secrets {with_keys}"));
    ok(&old.member, &format!("backup --complete --no-secrets {without}"));

    let (new, _service) = one_member();
    assert!(fails(&new, &format!("restore {without} --profile compute --overlay"), 65).contains("--secrets"));
    assert!(fails(&new, &format!("restore {with_keys} --profile compute"), 107).contains("--overlay"));
    ok(&new, &format!("restore {with_keys} --profile compute --overlay"));
    let key = "attrib --group everything --reveal secret.overlaykey";
    assert_eq!(ok(&new, key), ok(&old.member, key));
    assert!(!new.run(&["restore", &with_keys]).stderr.contains("another key"));
}

#[test]
fn verification_fails_if_the_keys_do_not_open_the_private_files_of_an_overlay() {
    let Some(rack) = Rack::start() else { return };
    let dir = rack.member.home().join("backup").display().to_string();
    ok(&rack.member, &format!("backup --complete --secrets {dir}"));
    ok(&rack.member, &format!("backup --verify {dir}"));

    ok(&rack.member, "attrib --group everything secret.overlaykey=another --yes");
    ok(&rack.member, &format!("backup --complete --secrets {dir}"));
    assert!(fails(&rack.member, &format!("backup --verify {dir}"), 65).contains("private files of compute"));

    ok(&rack.member, &format!("backup --complete --no-secrets {dir}-without-keys"));
    ok(&rack.member, &format!("backup --verify {dir}-without-keys"));
}

#[test]
fn a_remote_backup_names_the_right_that_it_lacks() {
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = format!("127.{}.{low}.1:7465", high % 127 + 128);
    let member = Plan::new("mgt1").wan().with_variable("COLLECTIVE_HTTPS", &host).start();
    let _service = Service::start(&member);
    prepare(&member);
    let authority = member.home().join("collective.pem");
    fs::write(&authority, ok(&member, "token hosts --pem")).expect("our directory");
    for (token, code) in [("weak look,secrets", 77), ("strong look,secrets,deploy", 0)] {
        let mut client = clean(COLLECTIVE);
        client.env("COLLECTIVE_API_TOKEN", ok(&member, &format!("token create {token}")).trim());
        client.env("COLLECTIVE_CA_FILE", &authority).args(["--host", &host, "backup", "--complete", "--secrets"]);
        let output = run(client.arg(member.home().join("backup")));
        assert_eq!(output.code, code, "{output:?}");
    }
}

#[test]
fn a_backup_is_set_aside_after_a_return_to_an_earlier_state_directory() {
    let mut member = Plan::new("mgt1").wan().start();
    let [dir, copy] = ["backup", "copy"].map(|name| member.home().join(name));
    let backup = format!("-q backup --complete --secrets {}", dir.display());
    ok(&member, "wait --quorum");
    ok(&member, "node define n1");
    assert_eq!(member.run(&words(&backup)).stderr, "");
    member.stop();
    run(clean("cp").arg("-a").arg(member.state_dir()).arg(&copy)).good();
    member.start();
    ok(&member, "wait --quorum");
    ok(&member, "node define n[2-9]");
    assert_eq!(member.run(&words(&backup)).stderr, "");

    member.stop();
    fs::remove_dir_all(member.state_dir()).expect("our directory");
    fs::rename(copy, member.state_dir()).expect("our directory");
    member.start();
    ok(&member, "wait --quorum");
    ok(&member, "node define later[1-20]");
    let warning = member.run(&words(&backup)).stderr;
    let former = warning.split_once("it is kept in ").and_then(|(_, rest)| rest.split(' ').next()).expect(&warning);
    assert!(ok(&member, &format!("backup --verify {former}")).contains(" 9 nodes"));
    assert_eq!(member.run(&words(&backup)).stderr, "");
}
