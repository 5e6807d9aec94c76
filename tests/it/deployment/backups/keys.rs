//! Tests that a backup or dump which succeeds can restore its secrets, and that only its owner can read its keys.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::support::commands::words;

fn start(name: &str) -> TestMember {
    Plan::new(name).wan().start()
}

fn with_secrets() -> TestMember {
    let member = start("mgt1");
    ok(&member, "group define rack1 secret.snmpcommunity=hush-group");
    ok(&member, "node define n[1-2] groups=rack1 bmcpass=hush-bmc custom.x=1");
    ok(&member, "node define plain");
    member
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().expect("it exists").mode() & 0o777
}

#[test]
fn a_backup_needs_a_choice_only_if_there_are_secrets_and_is_written_even_without_one() {
    let member = start("mgt1");
    // A blank value is no secret.
    ok(&member, "node define n1 bmcpass=");
    let [file, dir] = ["backup.tar", "backup"].map(|name| member.home().join(name).display().to_string());
    for (kind, path) in [("backup", &file), ("backup --complete", &dir)] {
        ok(&member, &format!("{kind} {path}"));
    }

    ok(&member, "node define n2 bmcpass=hush-bmc");
    for (kind, path) in [("backup", &file), ("backup --complete", &dir)] {
        let error = fails(&member, &format!("-q {kind} {path}"), 107);
        assert!(error.contains("--secrets") && error.contains("--no-secrets"), "{error}");
        assert!(ok(&member, &format!("backup --verify {path}")).contains("2 nodes"));
        ok(&member, &format!("{kind} --no-secrets {path}"));
        ok(&member, &format!("{kind} --secrets {path}"));
    }
    refuses(&member, &format!("backup --secrets --no-secrets {file}"), 64);
}

#[test]
fn a_file_with_keys_is_set_aside_once_for_backups_without_them() {
    let member = with_secrets();
    let safe = tempfile::tempdir().expect("writable");
    let file = safe.path().join("backup.tar").display().to_string();
    let files = || BTreeSet::from_iter(fs::read_dir(safe.path()).expect("it exists").flatten().map(|it| it.path()));
    ok(&member, &format!("backup --secrets {file}"));
    ok(&member, &format!("backup --secrets {file}"));
    assert_eq!(files().len(), 1);

    fails(&member, &format!("backup {file}"), 107);
    ok(&member, &format!("backup --no-secrets {file}"));
    assert_eq!(files().len(), 2);
    let new = start("mgt2");
    ok(&new, &format!("restore {}", files().last().expect("two files").display()));
    assert!(ok(&new, "attrib n1 bmcpass --reveal").contains("hush-bmc"));
}

#[test]
fn a_restore_without_keys_restores_the_rest_and_names_the_secrets_that_it_needs() {
    let (old, new) = (with_secrets(), start("mgt2"));
    let file = old.home().join("backup.tar").display().to_string();
    ok(&old, &format!("backup --no-secrets {file}"));
    ok(&old, &format!("restore {file}"));
    ok(&new, &format!("restore {file} plain"));

    let both = "secret.hardwaremanagementpassword of n1; secret.snmpcommunity of @rack1\n";
    assert!(fails(&new, &format!("restore {file} n1"), 65).contains(both));
    // A restore of some nodes leaves their groups as they are.
    ok(&new, "attrib --group rack1 secret.snmpcommunity=hush-new");
    assert!(fails(&new, &format!("restore {file} n1"), 65).contains("password of n1\n"));

    for options in ["--dry-run", "-q"] {
        assert!(fails(&new, &format!("restore {file} {options}"), 65).contains("cannot decrypt 3 secrets"));
    }
    assert_eq!(new.attribute("n2", "custom.x").as_deref(), Some("1"));
}

#[test]
fn a_restore_names_the_secrets_whose_key_its_own_collective_has_lost() {
    let mut member = start("mgt1");
    let (state, earlier) = (member.state_dir(), member.home().join("earlier"));
    member.stop();
    assert!(Command::new("cp").arg("-a").args([&state, &earlier]).status().expect("cp").success());
    member.start();
    ok(&member, "node define n1 bmcpass=hush-bmc custom.x=1");
    let [without, with] = ["without.tar", "with.tar"].map(|name| member.in_clear(name).display().to_string());
    ok(&member, &format!("backup --no-secrets {without}"));
    ok(&member, &format!("backup --secrets {with}"));
    ok(&member, &format!("restore {without}"));

    // The disk returns to a snapshot from before the first secret.
    member.stop();
    fs::remove_dir_all(&state).expect("our directory");
    fs::rename(&earlier, &state).expect("our directory");
    member.start();
    ok(&member, "wait --quorum");

    assert!(fails(&member, &format!("restore {without}"), 65).contains("password of n1\n"));
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some("1"));
    ok(&member, &format!("restore {with}"));
    assert!(ok(&member, "attrib n1 bmcpass --reveal").contains("hush-bmc"));
}

#[test]
fn a_dump_needs_a_choice_if_it_would_omit_or_replace_secrets() {
    let member = with_secrets();
    let dump = member.in_clear("dump");
    let export = format!("node export --to {}/", dump.display());
    assert!(refuses(&member, &export, 107).contains("--no-secrets") && !dump.exists());
    ok(&member, &format!("{export} plain"));
    ok(&member, &format!("{export} --no-secrets"));

    ok(&member, &format!("{export} --secrets"));
    refuses(&member, &export, 107);
    assert!(refuses(&start("mgt2"), &export, 107).contains("has a dump with secrets"));
    assert!(fs::read_to_string(dump.join("main.json")).expect("it exists").contains("hush-bmc"));
}

#[test]
fn keys_inherit_no_permissions_from_a_replaced_file_or_a_redirection() {
    let member = with_secrets();
    let file = member.home().join("backup.tar");
    ok(&member, &format!("backup --no-secrets {}", file.display()));
    for (option, mode) in [("--no-secrets", 0o640), ("--secrets", 0o600)] {
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("our file");
        ok(&member, &format!("backup {option} {}", file.display()));
        assert_eq!(mode_of(&file), mode);
    }

    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("our file");
    let redirected = File::create(&file).expect("our file");
    assert!(
        member.client().args(words("-q backup --secrets -")).stdout(redirected).status().expect("it runs").success()
    );
    assert_eq!(mode_of(&file), 0o600);
    ok(&member, &format!("backup --verify {}", file.display()));
}
