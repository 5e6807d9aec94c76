//! Tests of corrupt state directories: the daemon refuses to start or restores them from peers, and never treats them
//! as new.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use crate::storage::repair::has_finding;
use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, Plan, TestMember, assemble, clean, run, settle, three, wait_until,
};

/// Flips one bit in each page that holds records, where it must be detected.
fn flip_a_byte(database: &Path, seed: u64) {
    let mut bytes = std::fs::read(database).expect("our own file");
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    // All copies of the page of documents. Only one of them is in use.
    let pages: BTreeSet<_> =
        (0..bytes.len() - 8).filter(|at| bytes[*at..].starts_with(b"custom.x")).map(|at| at / 4_096 * 4_096).collect();
    assert!(!pages.is_empty(), "no page of documents");
    for page in pages {
        let at = page + usize::try_from(random.next_u64() % 64).expect("small");
        bytes[at] ^= 1 << (random.next_u32() % 8);
    }
    std::fs::write(database, &bytes).expect("our own file");
}

/// Restores a removed file.
fn put_back(path: &Path, bytes: &[u8]) {
    std::fs::write(path, bytes).expect("our own file");
    std::fs::set_permissions(path, Permissions::from_mode(0o600)).expect("our own file");
}

/// Asserts that the daemon refuses to start, names the file and a solution, and changes nothing.
#[track_caller]
fn refuses(member: &TestMember, file: &str, words: &[&str]) {
    let path = member.state_dir().join(file);
    let before = std::fs::read(&path).ok();
    let output = member.fails_to_start();
    assert_eq!(output.code, 1, "{output:?}");
    let lines: Vec<_> = output.stderr.lines().filter(|line| line.starts_with("collectived: ")).collect();
    assert!(lines.len() == 1 && !output.stderr.contains("panicked"), "{output:?}");
    for word in [file].iter().chain(words) {
        assert!(lines[0].contains(word), "{word:?} in {output:?}");
    }
    assert_eq!(std::fs::read(&path).ok(), before, "nothing was changed");
}

#[test]
fn a_single_member_never_starts_without_its_data() {
    let mut member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1", "custom.x=1"]);
    member.stop();
    let [database, key] = ["collective.redb", "identity.key"].map(|name| member.state_dir().join(name));
    let [whole, right_key] = [&database, &key].map(|path| std::fs::read(path).expect("our own file"));

    let ways_out = ["No other member has a copy of the data", "Restore a copy", "mv "];
    for seed in 0..3 {
        flip_a_byte(&database, seed);
        refuses(&member, "collective.redb", &ways_out);
        std::fs::write(&database, &whole).expect("our own file");
    }
    for cut in [0, 100, whole.len() / 2] {
        std::fs::write(&database, &whole[..cut]).expect("our own file");
        refuses(&member, "collective.redb", &ways_out);
    }
    std::fs::remove_file(&database).expect("our own file");
    refuses(&member, "collective.redb", &ways_out);
    let printed =
        run(clean(COLLECTIVE).args(["init", "--name", "mgt1", "--state-dir"]).arg(member.state_dir())).refused(1);
    assert!(printed.contains("collective.redb is missing"), "{printed}");

    let mut newer = whole.clone();
    (newer[64], newer[192]) = (4, 4);
    put_back(&database, &newer);
    refuses(&member, "collective.redb", &["written by a newer version", "format 4", "supports 3"]);
    put_back(&database, &whole);

    std::fs::remove_file(&key).expect("our own file");
    refuses(&member, "identity.key", &ways_out);

    // With all files restored, the member continues as before.
    put_back(&key, &right_key);
    member.start();
    assert_eq!(member.attribute("n1", "custom.x").as_deref(), Some("1"));

    // The solution without a backup: move everything away, and keep it.
    member.stop();
    flip_a_byte(&database, 9);
    std::fs::rename(member.state_dir(), member.home().join("lost")).expect("our own directory");
    member.start();
    member.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn a_single_member_without_a_backup_continues_with_salvaged_data() {
    let mut member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-200]", "custom.x=1"]);
    member.stop();
    let recover = |words: &[&str]| recover(&member, &[&["--keep", "mgt1"], words].concat());
    let needless = recover(&["--others-are-gone"]).refused(108);
    assert!(needless.contains("1 of 1 votes"), "{needless}");

    flip_a_byte(&member.state_dir().join("collective.redb"), 4);
    refuses(&member, "collective.redb", &["collective recover --keep mgt1"]);
    let asked = recover(&[]).refused(107);
    assert!(asked.contains("nodes can be recovered") && asked.contains("--others-are-gone"), "{asked}");
    assert!(recover(&["--others-are-gone"]).good().contains("recovered this member with"));
    assert!(member.state_dir().join("collective.redb.damaged-1").exists());

    std::fs::remove_file(member.state_dir().join("identity.key")).expect("our own file");
    refuses(&member, "identity.key", &["collective recover --keep mgt1"]);
    let asked = recover(&[]).refused(107);
    assert!(asked.contains("a new one will be generated"), "{asked}");
    recover(&["--others-are-gone"]).good();

    member.start();
    member.shows("Quorum: True\nLeader: mgt1\n");
    member.ok(&["node", "define", "n201"]);
    let mut two = TestMember::on_loopback("mgt2");
    two.join(&member);
    settle(&[&member, &two]);
    two.stop();
}

#[test]
fn the_only_voter_gets_everything_back_from_a_non_voter_if_its_own_file_is_unreadable() {
    let mut voter = Plan::new("mgt1").lan().start();
    let other = Plan::new("mgt2").lan().start();
    other.join_with(&voter, "--nonvoting");
    voter.ok(&["node", "define", "n1", "custom.x=1"]);
    other.sees("n1", "custom.x", "1");
    voter.stop();

    std::fs::write(voter.state_dir().join("collective.redb"), [7; 8_192]).expect("our own file");
    refuses(&voter, "collective.redb", &["collective recover --keep 'mgt[1:2]'"]);
    recover(&voter, &["--keep", "mgt[1:2]", "--others-are-gone"]).good();
    voter.start();
    voter.sees("n1", "custom.x", "1");
}

#[test]
fn a_member_of_three_keeps_its_key_and_is_refilled_by_the_others() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1", "custom.x=1"]);
    members[2].sees("n1", "custom.x", "1");
    let key = std::fs::read(members[2].state_dir().join("identity.key")).expect("our own file");
    let damages: [&dyn Fn(&Path); 3] = [
        &|database| flip_a_byte(database, 1),
        &|database| std::fs::write(database, "").expect("our own file"),
        &|database| std::fs::remove_file(database).expect("our own file"),
    ];
    for (round, damage) in damages.iter().enumerate() {
        members[2].stop();
        damage(&members[2].state_dir().join("collective.redb"));
        members[0].ok(&["attrib", "n1", &format!("custom.x=round-{round}")]);
        members[2].start();
        members[2].sees("n1", "custom.x", &format!("round-{round}"));
        settle(&members.iter().collect::<Vec<_>>());
        assert_eq!(std::fs::read(members[2].state_dir().join("identity.key")).expect("our own file"), key);
        assert_eq!(members[2].log().matches("keeps its key and membership").count(), round + 1, "{}", members[2].log());
    }
    assert!(members[2].state_dir().join("collective.redb.damaged-2").exists(), "the damaged files are kept");
    // The refilled member votes: without the other one, it is the second half of the majority.
    members[1].stop();
    wait_until("writes go on", PATIENCE, || members[0].run(&["attrib", "n1", "custom.x=last"]).code == 0);
}

#[test]
fn root_recovers_a_directory_of_the_daemons_user_and_leaves_it_everything() {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root can work for another user");
        return;
    }
    let user = 65_534;
    let [mut one, mut two, mut three] = three();
    for member in [&mut one, &mut two, &mut three] {
        member.kill();
    }
    let entries = |member: &TestMember| {
        let entries = std::fs::read_dir(member.state_dir()).expect("our own directory");
        entries.map(|entry| entry.expect("our own file").path()).chain([member.state_dir()]).collect::<Vec<_>>()
    };
    entries(&one).iter().for_each(|path| chown(path, Some(user), Some(user)).expect("root may"));

    let mut recover = clean(COLLECTIVE);
    recover.args(["recover", "--keep", "mgt1", "--others-are-gone", "--state-dir"]).arg(one.state_dir());
    assert!(run(&mut recover).good().contains("kept mgt1, removed mgt2 and mgt3"));
    let init = |member: &TestMember| {
        run(clean(COLLECTIVE).args(["init", "--name", "new", "--state-dir"]).arg(member.state_dir()))
    };
    assert!(init(&one).good().contains("mgt1 is already initialized"));
    for path in entries(&one) {
        assert_eq!(std::fs::metadata(&path).expect("our own file").uid(), user, "{}", path.display());
    }
    // The daemon itself refuses to run as root there, because its new files would belong to root.
    refuses(&one, "state", &["is owned by user 65534", "sudo -u"]);

    // A directory that was created for the daemon and is still empty.
    std::fs::remove_dir_all(two.state_dir()).expect("our own directory");
    std::fs::create_dir(two.state_dir()).expect("our own directory");
    std::fs::set_permissions(two.state_dir(), Permissions::from_mode(0o700)).expect("our own");
    chown(two.state_dir(), Some(user), Some(user)).expect("root may");
    assert!(init(&two).good().contains("new is the first member of a new collective"));
    for path in entries(&two) {
        assert_eq!(std::fs::metadata(&path).expect("our own file").uid(), user, "{}", path.display());
    }
}

#[test]
fn a_member_name_that_differs_from_the_configuration_is_reported() {
    let mut member = TestMember::on_loopback("mgt1");
    member.stop();
    let mut copy = Plan::new("mgt2").prepare();
    std::fs::rename(member.state_dir(), copy.state_dir()).expect("our own directories");
    copy.start();
    wait_until("it says how to change the name", PATIENCE, || copy.log().contains("collective rename mgt1 mgt2"));
}

#[test]
fn a_voter_that_lost_a_write_makes_no_majority_without_it() {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    members[0].ok(&["node", "define", "n1", "custom.x=1"]);
    assemble(&members);
    members[2].sees("n1", "custom.x", "1");
    // The write is on the second and the third member, which are a majority.
    members[0].pause();
    wait_until("the others go on", PATIENCE, || members[1].run(&["attrib", "n1", "custom.x=2"]).code == 0);
    members[2].stop();
    flip_a_byte(&members[2].state_dir().join("collective.redb"), 5);
    members[1].stop();
    members[0].resume();
    members[2].launch();

    let lacks = |member: &TestMember| {
        let health = member.status()?["health"].as_array()?.clone();
        health.iter().find(|found| found["code"] == "refilling")?["message"].as_str().map(str::to_owned)
    };
    wait_until("it has compared with the first", PATIENCE, || {
        lacks(&members[2]).is_some_and(|message| message.contains("with 1 more"))
    });
    wait_until("its grants from before the pause are over", PATIENCE, || members[0].run(&["quorum"]).code == 1);
    // Longer than a quiet start and a lease.
    let until = Instant::now() + Duration::from_secs(4);
    while Instant::now() < until {
        assert_eq!(members[0].run(&["quorum"]).code, 1, "the first has quorum without the write");
        std::thread::sleep(Duration::from_millis(200));
    }

    members[1].launch();
    settle(&members.iter().collect::<Vec<_>>());
    assert_eq!(lacks(&members[2]), None);
    for member in &members {
        member.sees("n1", "custom.x", "2");
    }
}

/// Flips a bit in each copy of the record that has this value.
fn flip_in_value(member: &TestMember, value: &str) {
    let database = member.state_dir().join("collective.redb");
    let mut bytes = std::fs::read(&database).expect("our own file");
    let copies: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(value.as_bytes())).collect();
    assert!(!copies.is_empty(), "{value} is not in the database");
    copies.into_iter().for_each(|at| bytes[at] ^= 1);
    std::fs::write(database, bytes).expect("our own file");
}

fn hint_of(member: &TestMember, code: &str) -> Option<String> {
    let health = member.status()?["health"].as_array()?.clone();
    health.iter().find(|found| found["code"] == code)?["hint"].as_str().map(str::to_owned)
}

fn recover(member: &TestMember, words: &[&str]) -> Output {
    run(clean(COLLECTIVE).args(["member", "recover"]).args(words).arg("--state-dir").arg(member.state_dir()))
}

#[test]
fn two_damaged_voters_of_three_have_no_quorum_until_a_recovery_salvages_their_writes() {
    let mut members = three();
    members[0].ok(&["node", "define", "n[1-3]", "custom.x=old"]);
    members[2].sees("n3", "custom.x", "old");
    members[2].stop();
    wait_until("the others go on", PATIENCE, || members[0].run(&["attrib", "n[1-3]", "custom.x=new"]).code == 0);
    members[0].ok(&["attrib", "n1", "custom.y=first-marker"]);
    members[0].ok(&["attrib", "n2", "custom.y=second-marker"]);
    members[0].stop();
    members[1].stop();
    flip_in_value(&members[0], "first-marker");
    flip_in_value(&members[1], "second-marker");

    members[0].launch();
    members[1].launch();
    wait_until("the missing voter is named", PATIENCE, || {
        hint_of(&members[1], "refilling").is_some_and(|hint| hint.starts_with("Start or reconnect mgt3,"))
    });
    members[2].launch();
    for (member, code) in [(0, "refilling"), (1, "refilling"), (2, "no-quorum")] {
        wait_until("the recovery is named", PATIENCE, || {
            hint_of(&members[member], code).is_some_and(|hint| {
                hint.starts_with("Stop") && hint.ends_with("on mgt1: collective member recover --keep 'mgt[1,3]'")
            })
        });
    }

    members[0].stop();
    members[1].stop();
    recover(&members[0], &["--keep", "mgt[1-3]", "--others-are-gone"]).refused(108);
    let asked = recover(&members[0], &["--keep", "mgt[1,3]"]).refused(107);
    assert!(asked.contains("3 nodes can be recovered") && asked.contains("removes mgt2"), "{asked}");
    recover(&members[0], &["--keep", "mgt[1,3]", "--others-are-gone"]).good();
    members[0].launch();
    settle(&[&members[0], &members[2]]);
    for node in ["n1", "n2", "n3"] {
        members[2].sees(node, "custom.x", "new");
    }
    // Each marker was readable in only one of the two files.
    members[2].sees("n1", "custom.y", "first-marker");
    members[2].sees("n2", "custom.y", "second-marker");

    members[1].launch();
    wait_until("it knows of its removal", PATIENCE, || hint_of(&members[1], "removed").is_some());
    let [first, second, _] = &mut members;
    second.join(first);
    for member in [first, second] {
        assert!(member.state_dir().join("collective.redb.damaged-1.keep").exists());
    }
}

#[test]
fn changes_after_a_damaged_snapshot_are_salvaged_once_a_peer_has_supplied_it() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1"]);
    // Enough is written to one document for a snapshot.
    members[0].ok(&["attrib", "n1", &format!("custom.large={}", "x".repeat(20_000))]);
    members[0].ok(&["attrib", "n1", "custom.x=shared"]);
    members[2].sees("n1", "custom.x", "shared");
    members[2].stop();
    wait_until("the others go on", PATIENCE, || members[0].run(&["attrib", "n1", "custom.x=last"]).code == 0);

    members[0].stop();
    members[1].stop();
    std::fs::write(members[0].state_dir().join("collective.redb"), "").expect("our own file");
    std::fs::remove_file(members[0].state_dir().join("collective.journal")).expect("our own file");
    // Each snapshot begins with these letters.
    flip_in_value(&members[1], "snp1");
    members.iter_mut().for_each(TestMember::launch);
    wait_until("the recovery is named", PATIENCE, || {
        hint_of(&members[2], "no-quorum").is_some_and(|hint| hint.starts_with("Stop") && hint.contains("'mgt[1,3]'"))
    });

    members[0].stop();
    members[1].stop();
    recover(&members[0], &["--keep", "mgt[1,3]", "--others-are-gone"]).good();
    members[0].launch();
    settle(&[&members[0], &members[2]]);
    assert_eq!(members[0].attribute("n1", "custom.x").as_deref(), Some("last"));
}

#[test]
fn the_readable_changes_of_a_damaged_site_survive_its_forced_end() {
    let [mut office, mut branch] = ["mgt1", "mgt2"].map(|name| Plan::new(name).lan().start());
    branch.join_with(&office, "--nonvoting");
    office.ok(&["node", "define", "n[1-2]"]);
    office.ok(&["site", "add", "north", "--members", "mgt2", "--nodes", "n[1-2]"]);
    office.ok(&["wait", "--managed", "--converged"]);
    office.stop();
    wait_until("the site works alone", PATIENCE, || !branch.health_checks("site-partitioned").is_empty());
    branch.ok(&["attrib", "n1", "custom.x=alone"]);
    branch.ok(&["attrib", "n2", "custom.y=last-marker"]);
    branch.stop();
    flip_in_value(&branch, "last-marker");

    branch.launch();
    office.launch();
    wait_until("the forced end is named", PATIENCE, || {
        hint_of(&office, "site-no-quorum").is_some_and(|hint| hint.ends_with("collective site end north --is-gone"))
    });
    let printed = office.ok(&["site", "end", "north", "--is-gone", "--yes"]);
    assert!(printed.contains("deleted mgt2, and gave up any changes of site north"), "{printed}");
    assert_eq!(office.attribute("n1", "custom.x").as_deref(), Some("alone"));
}

#[test]
fn a_single_member_with_a_truncated_journal_starts_only_after_a_recovery() {
    let mut member = TestMember::on_loopback("mgt1");
    for number in 1..=8 {
        member.ok(&["node", "define", &format!("n{number}")]);
    }
    member.kill();
    let journal = std::fs::File::options().write(true).open(member.state_dir().join("collective.journal"));
    journal.and_then(|journal| journal.set_len(4_096)).expect("our own file");
    refuses(&member, "collective.journal", &["has the wrong length", "recover --keep mgt1"]);

    recover(&member, &["--keep", "mgt1", "--others-are-gone"]).good();
    member.start();
    wait_until("it accepts writes again", PATIENCE, || member.run(&["node", "define", "n9"]).code == 0);
}

#[test]
fn a_deleted_state_directory_is_reported_while_a_backup_can_still_save_the_data() {
    let mut member = Plan::new("mgt1").wan().start();
    member.ok(&["node", "define", "n1", "custom.owner=ops"]);
    // The daemon may add a file to the directory while it is being deleted.
    wait_until("the directory is deleted", PATIENCE, || std::fs::remove_dir_all(member.state_dir()).is_ok());
    wait_until("the deletion is reported", PATIENCE, || has_finding(&member, "state-deleted"));

    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--secrets", &backup]);
    member.stop();
    // The daemon may have created the directory again, for its history or its audit log.
    let _ = std::fs::rename(member.state_dir(), member.home().join("remains"));
    member.start();
    member.ok(&["restore", &backup]);
    assert_eq!(member.attribute("n1", "custom.owner").as_deref(), Some("ops"));
    assert!(!has_finding(&member, "state-deleted"));
}

#[test]
fn a_bmc_program_that_cannot_run_is_reported_until_it_is_repaired() {
    let member = Plan::new("mgt1").wan().start();
    let program = member.home().join("bin/bmc");
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    std::fs::write(&program, "\x7fELF, but truncated").expect("our own directory");
    std::fs::set_permissions(&program, Permissions::from_mode(0o755)).expect("our own file");
    wait_until("the damage is reported", PATIENCE, || has_finding(&member, "bmc-program"));

    std::fs::remove_file(program).expect("our own file");
    wait_until("the report ends", PATIENCE, || !has_finding(&member, "bmc-program"));
}
