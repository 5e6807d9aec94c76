//! Tests of export and reimport, change history, undo, backup and restore.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use serde_json::Value;

use crate::support::test_member::{PATIENCE, TestMember, settle, three, wait_until};

/// Nodes with expressions, values that need escaping, and all kinds of groups.
const SETUP: [&[&str]; 8] = [
    &["group", "define", "apart,empty"],
    &["group", "define", "rack1", "net.ipv4_address=192.0.2.{n1}", "location.rack=1-2"],
    &["node", "define", "n[1-3]", "groups=rack1"],
    &["attrib", "n3", "groups=rack1,apart"],
    &["group", "define", "pair", "noderange=n1,n3"],
    &["attrib", "n1", "custom.text=a \"b\", {{n1}}\nc", "custom.zeros=007", "location.rack="],
    &["attrib", "n2", "net.eth0.bootable=true", "collective.failback=prefer"],
    &["attrib", "--group", "everything", "dns.domain=example.org"],
];

fn prepared(name: &str) -> TestMember {
    let member = TestMember::on_loopback(name);
    SETUP.iter().for_each(|words| drop(member.ok(words)));
    member
}

/// Returns all nodes with their values, and the nodes of the group that is defined by a noderange.
fn everything(member: &TestMember) -> (Value, String) {
    let mut found = member.json(&["attrib", "everything"]);
    (found["nodes"].take(), member.ok(&["range", "expand", "@pair"]))
}

#[test]
fn an_export_imports_to_equal_data() {
    let (member, other) = (prepared("mgt1"), TestMember::on_loopback("mgt2"));
    let file = member.home().join("nodes.json");
    let file = file.to_str().expect("text");
    member.ok(&["node", "export", "--to", file]);

    other.ok(&["node", "import", "--strict", file]);

    assert_eq!(everything(&other), everything(&member));
    assert_eq!(other.ok(&["group", "list"]), member.ok(&["group", "list"]));
    // The values of a group apply to its nodes there, too.
    other.ok(&["attrib", "--group", "rack1", "location.rack=r9"]);
    assert_eq!(other.attribute("n2", "location.rack").as_deref(), Some("r9"));
    let again = member.home().join("again.json");
    member.ok(&["node", "export", "--to", again.to_str().expect("text")]);
    assert_eq!(std::fs::read(again).expect("readable"), std::fs::read(file).expect("readable"));
}

#[test]
fn a_directory_export_contains_the_files_that_a_confluent_restore_requires() {
    let member = prepared("mgt1");
    let folder = member.home().join("dump");
    member.ok(&["node", "export", "n1", "--to", &format!("{}/", folder.display())]);
    let read = |name: &str| -> Value {
        serde_json::from_slice(&std::fs::read(folder.join(name)).expect("readable")).expect("JSON")
    };
    assert!(read("keys.json")["cryptkey"].as_str().is_some_and(|key| key.starts_with("*unencrypted:")));
    let main = read("main.json");
    assert_eq!(main["nodes"].as_object().map(serde_json::Map::len), Some(1));
    assert_eq!(main["nodegroups"]["rack1"]["nodes"], serde_json::json!(["n1"]));
    assert!(read("globals.json")["max_node_index"].is_u64());
    for format in ["confluent", "ansible", "csv"] {
        let text = member.ok(&["node", "export", "n1", "--format", format]);
        assert!(text.contains("example.org"), "what n1 inherits from everything: {text}");
    }

    // Confluent refuses the whole folder because of one unknown attribute, or one boolean that is given as text.
    member.ok(&["attrib", "n1", "hardwaremanagement.type=x", "net.bootable={custom.boot}", "custom.boot=yes"]);
    let stderr = member.run(&["node", "export", "n1", "--to", &format!("{}/", folder.display())]).stderr;
    assert!(stderr.contains("will ignore them: hardwaremanagement.type"), "{stderr}");
    let main = read("main.json");
    assert_eq!(main["nodes"]["n1"].get("hardwaremanagement.type"), None);
    assert_eq!(main["nodes"]["n1"]["net.bootable"], serde_json::json!({"value": true}));
    let other = TestMember::on_loopback("mgt2");
    other.ok(&["node", "import", "--strict", folder.to_str().expect("text")]);
    assert_eq!(other.attribute("n1", "hardwaremanagement.type").as_deref(), Some("x"));
    other.ok(&["attrib", "n1", "custom.boot=no"]);
    assert_eq!(other.attribute("n1", "net.bootable").as_deref(), Some("no"), "it is still worked out");
}

#[test]
fn changes_are_listed_and_undone_and_earlier_values_shown() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1", "location.rack=r1", "custom.owner=ann"]);
    member.ok(&["attrib", "n1", "location.rack=r7", "location.u=3"]);

    let history = member.json(&["attrib", "history", "n1"]);
    let written = history["written"].as_array().expect("a list");
    let of = |value: &Value| {
        format!("{}={}", value["attribute"].as_str().unwrap_or(""), value["value"].as_str().unwrap_or("-"))
    };
    assert_eq!(
        written.iter().filter(|value| value["attribute"] == "location.rack").map(of).collect::<Vec<_>>(),
        ["location.rack=r1", "location.rack=r7"]
    );
    assert!(written.iter().all(|value| value["written_by"] == "mgt1"), "{history}");
    let me = std::process::Command::new("id").arg("-un").output().expect("a user");
    let me = String::from_utf8(me.stdout).expect("text").trim().to_owned();
    let asked: BTreeSet<_> = written.iter().map(|value| (value["user"].as_str(), value["command"].as_str())).collect();
    assert_eq!(asked, [(Some(&*me), Some("attrib")), (Some(&*me), Some("node define"))].into(), "{history}");

    member.ok(&["attrib", "undo", "n1"]);
    let shown = member.ok(&["attrib", "history", "n1"]);
    assert!(shown.lines().last().is_some_and(|line| line.contains(&format!("{me}@mgt1  attrib undo "))), "{shown}");
    assert_eq!(member.attribute("n1", "location.rack").as_deref(), Some("r1"));
    assert_eq!(member.attribute("n1", "location.u"), None);

    // Times have a resolution of one second, so the removal must be dated later.
    std::thread::sleep(Duration::from_secs(2));
    let before = humantime::format_rfc3339_seconds(SystemTime::now() - Duration::from_secs(1)).to_string();
    member.ok(&["node", "remove", "n1"]);
    assert!(member.ok(&["attrib", "n1", "--at", &before]).contains("custom.owner: ann"));
    member.refuses(&["attrib", "n1"], 105);
    member.ok(&["attrib", "undo", "n1"]);
    assert_eq!(member.attribute("n1", "custom.owner").as_deref(), Some("ann"));

    member.refuses(&["attrib", "history", "n9"], 105);
    member.refuses(&["attrib", "n1", "location.rack=r2", "--at", "1h"], 64);
}

#[test]
fn a_backup_restores_selected_nodes_or_everything_in_another_collective() {
    let member = prepared("mgt1");
    member.ok(&["attrib", "n1", "bmcpass=hush-1"]);
    let (saved, groups) = (everything(&member), member.ok(&["group", "list"]));
    let file = member.home().join("backup.tar");
    let file = file.to_str().expect("text");
    member.ok(&["backup", file, "--secrets"]);
    assert_eq!(std::fs::metadata(file).map(|found| found.permissions().mode() & 0o777).ok(), Some(0o600));

    member.ok(&["group", "define", "later"]);
    member.ok(&["attrib", "n1", "groups,=later", "custom.text=other", "custom.later=1", "bmcpass=hush-2"]);
    member.ok(&["attrib", "n3", "custom.later=1"]);
    member.ok(&["node", "remove", "n2"]);
    let dry = member.ok(&["restore", file, "n1", "--dry-run"]);
    assert!(dry.contains("node n1: custom.later cleared") && !dry.contains("hush"), "{dry}");
    let before = member.ok(&["attrib", "n1"]);
    assert_eq!(member.ok(&["restore", file, "n[1-2]"]), "2 nodes and 0 groups restored\n");
    member.ok(&["attrib", "undo", "n1"]);
    assert_eq!(member.ok(&["attrib", "n1"]), before, "a restore is one change");
    assert_eq!(member.attribute("n3", "custom.later").as_deref(), Some("1"), "nobody asked for it");
    member.ok(&["restore", file]);
    assert_eq!(everything(&member), saved);

    let other = TestMember::on_loopback("mgt2");
    other.ok(&["restore", file]);
    assert_eq!(everything(&other), saved);
    assert_eq!(other.ok(&["group", "list"]), groups, "also those without anything");
    assert!(other.ok(&["attrib", "n1", "bmcpass", "--reveal"]).ends_with(": hush-1\n"));

    let cut = member.home().join("cut.tar");
    std::fs::write(&cut, &std::fs::read(file).expect("readable")[..40_000]).expect("our own directory");
    let refused = other.refuses(&["restore", cut.to_str().expect("text")], 65);
    assert!(refused.contains("cut.tar: not a backup"), "{refused}");
}

#[test]
fn a_restore_of_some_nodes_leaves_the_groups_of_others_alone() {
    let member = prepared("mgt1");
    let file = member.home().join("backup.tar");
    let file = file.to_str().expect("text");
    member.ok(&["backup", file]);
    member.ok(&["attrib", "--group", "rack1", "location.rack=r9"]);
    member.ok(&["attrib", "n1", "custom.text=other"]);

    let output = member.run(&["restore", file, "n1"]);
    assert!(output.stderr.contains("existing groups are left unchanged: rack1"), "{output:?}");
    assert!(member.attribute("n1", "custom.text").is_some_and(|text| text.starts_with("a \"b\"")));
    assert_eq!(member.attribute("n2", "location.rack").as_deref(), Some("r9"), "nobody asked for it");

    // Undo recreates what was removed. A dry run reports that, and changes nothing.
    member.ok(&["group", "remove", "rack1"]);
    let dry = member.ok(&["restore", file, "--dry-run"]);
    assert!(dry.contains("group rack1: created") && dry.contains("node n2: groups=rack1"), "{dry}");
    member.refuses(&["attrib", "--group", "rack1"], 105);
    member.ok(&["restore", file, "n2"]);
    assert_eq!(member.attribute("n2", "location.rack").as_deref(), Some("1-2"));
    assert_eq!(member.attribute("n3", "groups").as_deref(), Some("apart"), "nobody asked for it");
}

#[test]
fn a_dynamic_group_is_restored_with_its_noderange() {
    let member = prepared("mgt1");
    let saved = everything(&member);
    let file = member.home().join("backup.tar");
    let file = file.to_str().expect("text");
    member.ok(&["backup", file]);
    member.ok(&["attrib", "--group", "pair", "noderange="]);
    member.ok(&["attrib", "--group", "pair", "custom.own=1"]);
    member.ok(&["attrib", "--group", "rack1", "-c", "*"]);
    member.ok(&["attrib", "--group", "rack1", "noderange=n2"]);
    let dry = member.ok(&["restore", file, "--dry-run"]);
    assert!(dry.contains("group pair: noderange=n1,n3") && dry.contains("group rack1: noderange cleared"), "{dry}");
    member.ok(&["restore", file]);
    assert_eq!(everything(&member), saved);
}

#[test]
fn a_change_of_a_group_is_undone_with_its_nodes() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-3]"]);
    member.ok(&["group", "define", "g", "custom.x=1", "nodes=n[1-2]"]);
    member.ok(&["attrib", "--group", "g", "custom.x=2"]);
    member.ok(&["attrib", "--group", "g", "nodes=n3"]);
    member.ok(&["attrib", "undo", "--group", "g"]);
    assert_eq!(member.ok(&["attrib", "--group", "g", "nodes", "custom.x"]), "g: custom.x: 2\ng: nodes: n[1:2]\n");

    member.ok(&["group", "remove", "g"]);
    let dry = member.ok(&["attrib", "undo", "--group", "g", "--dry-run"]);
    assert!(dry.starts_with("g would be defined again with custom.x=2, nodes,=n"), "{dry}");
    member.ok(&["attrib", "undo", "--group", "g"]);
    assert_eq!(member.ok(&["attrib", "--group", "g", "nodes"]), "g: nodes: n[1:2]\n");

    member.ok(&["attrib", "--group", "g", "nodes,=n3"]);
    member.ok(&["attrib", "--group", "g", "custom.x=3"]);
    member.ok(&["attrib", "undo", "--group", "g"]);
    assert_eq!(member.ok(&["attrib", "--group", "g", "nodes", "custom.x"]), "g: custom.x: 2\ng: nodes: n[1:3]\n");
    member.ok(&["attrib", "undo", "--group", "g"]);
    assert_eq!(member.ok(&["attrib", "--group", "g", "nodes", "custom.x"]), "g: custom.x: 2\ng: nodes: n[1:2]\n");

    member.ok(&["attrib", "n1", "custom.x=old"]);
    member.ok(&["attrib", "n1", "custom.x=new"]);
    member.ok(&["node", "rename", "n1", "web1"]);
    member.ok(&["attrib", "undo", "web1", "custom.x"]);
    assert_eq!(member.attribute("web1", "custom.x").as_deref(), Some("old"));
    member.ok(&["attrib", "undo", "web1"]);
    assert_eq!(member.ok(&["node", "list"]), "n1\nn2\nn3\n");
}

#[test]
fn a_member_without_quorum_backs_up_and_shows_its_local_copy() {
    let [one, mut two, mut three] = three();
    one.ok(&["node", "define", "n1", "custom.x=1", "bmcpass=hush-1"]);
    two.kill();
    three.kill();
    let file = one.home().join("backup.tar");
    let file = file.to_str().expect("text");
    wait_until("quorum is lost", PATIENCE, || one.run(&["backup", "--no-secrets", file]).code == 106);
    assert!(one.refuses(&["attrib", "history", "n1"], 106).contains("--stale"));
    assert!(!one.refuses(&["attrib", "undo", "n1"], 106).contains("--stale"), "it has no such flag");
    assert!(one.refuses(&["attrib", "n1", "--reveal"], 106).contains("--stale"));
    let revealed = one.run(&["attrib", "n1", "bmcpass", "--reveal", "--stale"]);
    assert_eq!(
        revealed.stdout, "n1: secret.hardwaremanagementpassword: hush-1\n",
        "a site that is cut off needs it most"
    );
    assert_eq!(one.run(&["backup", file, "--stale"]).code, 107, "the lack of keys must be accepted");
    let saved = one.run(&["backup", file, "--stale", "--no-secrets"]);
    assert!(saved.code == 0 && saved.stderr.contains("! STALE: no quorum"), "{saved:?}");
    assert!(!saved.stderr.contains("--secrets"), "that flag needs quorum: {saved:?}");
    assert!(!one.refuses(&["-q", "restore", file], 106).contains("--stale"), "neither has this");
    for words in [&["attrib", "history", "n1"][..], &["attrib", "n1", "--at", "0s"], &["attrib", "conflicts"]] {
        assert_eq!(one.run(&[words, &["--stale"]].concat()).code, 0, "{words:?}");
    }
    let other = TestMember::on_loopback("mgt9");
    assert_eq!(other.run(&["restore", file]).code, 65);
    assert_eq!(other.attribute("n1", "custom.x").as_deref(), Some("1"));
}

#[test]
fn group_membership_can_be_set_on_the_group() {
    let member = prepared("mgt1");
    member.ok(&["group", "define", "gpu", "nodes=n[1-2]"]);
    assert_eq!(member.attribute("n1", "groups").as_deref(), Some("gpu,rack1"));
    member.ok(&["attrib", "--group", "gpu", "nodes,=n3", "nodes^=n1"]);
    assert_eq!(member.ok(&["attrib", "--group", "gpu", "nodes"]), "gpu: nodes: n[2:3]\n");
    member.ok(&["attrib", "--group", "gpu", "-c", "nodes"]);
    assert_eq!(member.attribute("n2", "groups").as_deref(), Some("rack1"));
    assert!(member.refuses(&["attrib", "n1", "nodes"], 65).contains("set groups,=GROUP on the nodes"));
}

#[test]
fn a_backup_is_consistent_during_concurrent_renames_and_writes() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-20]", "custom.round=0"]);
    let folder = member.home().join("backups");
    std::fs::create_dir(&folder).expect("a fresh folder");
    let is_over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 1.. {
                let (from, to) = if round % 2 == 1 { ("n", "m") } else { ("m", "n") };
                let number = (round - 1) / 2 % 20 + 1;
                member.ok(&["node", "rename", &format!("{from}{number}"), &format!("{to}{number}")]);
                member.ok(&["attrib", "everything", &format!("custom.round={round}")]);
                if is_over.load(std::sync::atomic::Ordering::SeqCst) {
                    return;
                }
            }
        });
        for number in 0..5 {
            member.ok(&["backup", folder.join(number.to_string()).to_str().expect("text")]);
        }
        is_over.store(true, std::sync::atomic::Ordering::SeqCst);
    });
    for number in 0..5 {
        let other = TestMember::on_loopback("mgt2");
        other.ok(&["restore", folder.join(number.to_string()).to_str().expect("text")]);
        let shown = other.ok(&["attrib", "everything", "custom.round"]);
        let rounds: BTreeSet<_> = shown.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!((shown.lines().count(), rounds.len()), (20, 1), "{shown}");
    }
}

#[test]
fn a_backup_has_every_write_that_was_acknowledged_before_it() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-20]"]);
    let file = member.home().join("backup.tar");
    let file = file.to_str().expect("text");
    let written = std::sync::atomic::AtomicUsize::new(0);
    let (done, before) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for number in 1..=60 {
                member.ok(&["attrib", &format!("n{}", number % 20 + 1), &format!("custom.w{number}={number}")]);
                written.store(number, std::sync::atomic::Ordering::SeqCst);
            }
        });
        while written.load(std::sync::atomic::Ordering::SeqCst) < 10 {
            std::thread::sleep(Duration::from_millis(5));
        }
        let before = written.load(std::sync::atomic::Ordering::SeqCst);
        member.ok(&["backup", file]);
        (writer.join(), before)
    });
    done.expect("all writes are taken");

    let other = TestMember::on_loopback("mgt2");
    other.ok(&["restore", file]);
    for number in 1..=before {
        let node = format!("n{}", number % 20 + 1);
        let value = other.attribute(&node, &format!("custom.w{number}"));
        assert_eq!(value, Some(number.to_string()), "{node}, with {before} written before");
    }
}

#[test]
fn a_bulk_change_prints_a_working_undo_command() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "gpu", "bmcpass=hush"]);
    member.ok(&["node", "define", "g[1-4]", "groups=gpu", "custom.owner=ann"]);
    let undo = |printed: &str| {
        let words = printed.lines().find_map(|line| line.strip_prefix("to undo it: collective ")).expect("a command");
        words.split(' ').map(str::to_owned).collect::<Vec<_>>()
    };
    let changed = member.run(&["attrib", "gpu", "custom.owner=oops"]);
    let undo_change = undo(&changed.stderr);
    member.ok(&["attrib", "g4", "custom.owner=bob"]);
    member.ok(&undo_change.iter().map(String::as_str).collect::<Vec<_>>());
    let owner = |node| member.attribute(node, "custom.owner");
    assert_eq!((owner("g1").as_deref(), owner("g4").as_deref()), (Some("ann"), Some("bob")));

    let removed = member.run(&["node", "remove", "-y", "gpu"]);
    assert_eq!(member.ok(&["node", "list"]), "");
    member.ok(&["attrib", "undo", "--group", "gpu"]);
    assert_eq!(member.ok(&["node", "list"]).lines().count(), 4);
    assert_eq!(owner("g4").as_deref(), Some("bob"));
    assert!(member.ok(&["attrib", "--group", "gpu", "bmcpass", "--reveal"]).contains("hush"));

    // Undoing it once more finds nothing, and an undo can be undone, which removes nodes only if that is wanted.
    let again = undo(&removed.stderr);
    let again: Vec<&str> = again.iter().map(String::as_str).collect();
    assert_eq!(member.run(&again).code, 65);
    let change = member.ok(&["-o", "json", "attrib", "history", "g1"]);
    let change = change.rsplit("\"change\": \"").next().and_then(|rest| rest.split('"').next()).expect("a change");
    let redo = ["attrib", "undo", "--change", change];
    assert_eq!(member.run(&redo).code, 107);
    member.ok(&[&redo[..], &["-y"]].concat());
    assert_eq!(member.ok(&["node", "list"]), "");
}

#[test]
fn compacted_changes_are_in_the_history_after_a_restart_and_on_a_new_member() {
    let mut member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1", "custom.owner=ann"]);
    let text = |number: u32| format!("{number} {}", "x".repeat(30_000));
    for number in 0..12 {
        member.ok(&["attrib", "n1", &format!("custom.text={}", text(number))]);
    }
    let written = |member: &TestMember| -> Vec<String> {
        let history = member.json(&["attrib", "history", "n1", "custom.text"]);
        let values = history["written"].as_array().expect("a list");
        values.iter().map(|value| value["value"].as_str().expect("a value")[..2].trim().to_owned()).collect()
    };
    let all: Vec<_> = (0..12).map(|number: u32| number.to_string()).collect();
    assert_eq!(written(&member), all);
    assert!(member.state_dir().join("history").is_dir(), "that many changes do not stay in the database");
    member.kill();
    member.start();
    member.ok(&["wait", "--quorum"]);
    assert_eq!(written(&member), all);
    member.ok(&["attrib", "undo", "n1"]);
    assert_eq!(member.attribute("n1", "custom.text"), Some(text(10)));

    // A member's changes from before it joined are not part of this history.
    let other = TestMember::on_loopback("mgt2");
    other.ok(&["node", "define", "n1"]);
    for number in 90..95 {
        other.ok(&["attrib", "n1", &format!("custom.text={}", text(number))]);
    }
    assert!(other.state_dir().join("history").is_dir());
    let token = member.ok(&["-q", "invite", "mgt2"]);
    other.ok(&["join", &member.address(), "-i", token.trim(), "--replace"]);
    other.ok(&["wait", "--quorum", "--converged"]);
    assert_eq!(other.attribute("n1", "custom.text"), Some(text(10)));
    // It copies the history of the other one in the background.
    wait_until("the history to be whole", PATIENCE, || written(&other) == written(&member));
    assert_eq!(other.run(&["attrib", "history", "n1"]).stderr, "");
    other.ok(&["attrib", "undo", "n1", "custom.owner"]);
    assert_eq!(member.attribute("n1", "custom.owner"), None);
}

#[test]
fn history_evicted_by_a_full_disk_is_reported_and_backfilled() {
    let [one, mut two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    two.join(&one);
    settle(&[&one, &two]);
    one.ok(&["node", "define", "n1"]);
    for number in 0..12 {
        one.ok(&["attrib", "n1", &format!("custom.text={number} {}", "x".repeat(30_000))]);
    }
    let written = |member: &TestMember| {
        let history = member.json(&["attrib", "history", "n1", "custom.text", "--stale"]);
        history["written"].as_array().map_or(0, Vec::len)
    };
    wait_until("both have all", PATIENCE, || written(&two) == 12);
    // The changes leave the database when it is shrunk for the second time.
    let kept = || {
        let files = std::fs::read_dir(two.state_dir().join("history")).into_iter().flatten();
        files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum::<u64>()
    };
    for number in 0..2 {
        let before = kept();
        wait_until("more changes are in the history", PATIENCE, || {
            one.ok(&["attrib", "n1", &format!("custom.more={number} {}", "x".repeat(30_000))]);
            one.ok(&["attrib", "n1", "custom.more=less"]);
            kept() > before
        });
    }
    let address = one.address();
    let mut one = one.moved_to(&address);
    one.stop();
    two.stop();
    let history = two.state_dir().join("history");
    let names = || -> Vec<String> {
        let files = std::fs::read_dir(&history).expect("it has old changes");
        files.filter_map(|file| file.ok()?.file_name().into_string().ok()).collect()
    };
    // What a full disk leaves of the old changes.
    for name in names() {
        std::fs::remove_file(history.join(&name)).expect("our own file");
        std::fs::write(history.join(format!("{}-00000001.gave-way", &name[..2])), "").expect("there is room");
    }

    two.start();
    let is_missed = || {
        let status = two.status().unwrap_or_default();
        status["health"].as_array().is_some_and(|found| found.iter().any(|finding| finding["code"] == "history"))
    };
    wait_until("it says that a part is missing", PATIENCE, is_missed);
    assert!(written(&two) < 12);
    one.start();
    wait_until("all is there again", PATIENCE * 2, || !is_missed() && written(&two) == 12);
    wait_until("nothing is noted as lost", PATIENCE, || !names().iter().any(|name| name.ends_with(".gave-way")));
}
