//! Records the prompt and the exit codes of each change in the manual's table of confirmations.

use std::fs;
use std::os::unix::process::CommandExt;

use serde_json::json;

use crate::support::commands::{at_terminal, words};
use crate::support::scripts::action;
use crate::support::test_member::{COLLECTIVE, PATIENCE, Plan, TestMember, clean, run, wait_until};

/// Starts a member with n1 to n3 in rack1, of which n1 belongs to physics.
fn start() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("group define rack1 location.rack=r1"));
    member.ok(&words("node define n[1-3] groups=rack1 bmc=192.0.2.{n1}"));
    member.ok(&words("attrib n1 custom.owner=physics id.serial=S1"));
    member
}

/// Declines a command on a terminal, and then runs it without one. Asserts how its prompt ends, and the exit code of
/// the script. An empty `prompt` means that the terminal is refused without a question.
#[track_caller]
fn record(member: &TestMember, line: &str, prompt: &str, script_exit: i32) {
    let (exit, screen) = at_terminal(member, line, "n\n");
    assert_eq!(exit, Some(107), "{line}: {screen}");
    assert_eq!(screen.matches("[y/N]").count(), usize::from(!prompt.is_empty()), "{line}: {screen}");
    assert!(prompt.is_empty() || screen.contains(&format!("{prompt} [y/N] ")), "{line}: {screen}");

    let output = member.run(&words(line));
    assert_eq!(output.code, script_exit, "{line}: {output:?}");
}

/// Writes a file into the directory of a member, and returns its path.
fn file(member: &TestMember, name: &str, content: &str) -> String {
    let path = member.home().join(name);
    fs::write(&path, content).expect("our own directory");
    path.display().to_string()
}

#[test]
fn removals() {
    let member = start();
    let of_group = "this would remove 3 nodes in the group rack1: n1, n2, n3. Continue?";
    record(&member, "node remove rack1", of_group, 107);
    record(&member, "node remove everything", "", 107);
    let over_limit = "rack1 selects 3 nodes, which exceeds the limit of 2 set by -m. Continue?";
    record(&member, "node remove rack1 -m 2", over_limit, 107);
    let losses = "the group rack1 has 3 nodes and these attributes:\n  location.rack=r1\n";
    record(&member, "group remove rack1", &format!("{losses}The nodes will be kept. Remove rack1?"), 0);
    member.ok(&words("node remove everything -m 3"));
}

#[test]
fn changes_of_attributes() {
    let member = start();
    let slip = "did you mean physics?\nrack1,-custom.owner=phsyics selects 3 nodes: n[1-3]. Continue?";
    record(&member, "attrib rack1,-custom.owner=phsyics info.note=x", slip, 107);
    record(&member, "reserve rack1,-custom.owner=phsyics --for 1h why", slip, 107);
    record(&member, "node rename rack1,-custom.owner=phsyics m{n1}", slip, 107);
    record(&member, "attrib n2 bmc=192.0.2.1", "\nContinue?", 0);
    record(&member, "attrib n1 custom.password=hunter2-x9Zq", "", 107);
    member.ok(&words("attrib n1 bmcpass=hush-one"));
    record(&member, "attrib n1 id.serial=S2", " node replace\nContinue?", 0);
    record(&member, "node replace n1 --no-inventory", "Continue?", 0);

    member.ok(&words("attrib rack1 info.note=x"));
    record(&member, "attrib undo rack1", " UTC. Continue?", 0);
    member.ok(&words("node define n4"));
    record(&member, "attrib undo n4", "", 107);
    let lower = "warning: all members permanently delete the records beyond the new limit\nLower the retention?";
    record(&member, "member retention --history 30d", lower, 0);
}

#[test]
fn actions_and_many_nodes() {
    let member = start();
    action(std::slice::from_ref(&member), "flash", "true", "");
    member.ok(&words("wait --managed"));
    record(&member, "run rack1 flash", "  reserved  none\nContinue?", 0);
    record(&member, "run -m 2 rack1 flash", "  reserved  none\nContinue?", 107);
    record(&member, "run rack1,-custom.owner=phsyics flash", "  reserved  none\nContinue?", 107);
    record(&member, "drain mgt1", "No member would be left to manage 3 nodes. Continue?", 0);

    member.ok(&words("node define m[1-501]"));
    record(&member, "attrib m[1-501] info.note=x", "this would change 501 nodes. Continue?", 107);
    record(&member, "run m[1-501] flash", "  reserved  none\nContinue?", 107);
    member.ok(&words("attrib m[1-501] info.note=x -m 501"));
    record(&member, "attrib undo m[1-501]", ". Continue?", 107);
    record(&member, "node remove m[1-501]", "this would change 501 nodes. Continue?", 107);
}

#[test]
fn the_limit_under_confluents_names() {
    let member = start();
    for line in ["noderun -m LIMIT rack1 true", "nodeattrib -m LIMIT rack1 info.note=x", "noderemove -m LIMIT rack1"] {
        for (limit, exit) in [("2", 107), ("3", 0)] {
            let line = line.replace("LIMIT", limit);
            let words = words(&line);
            let output =
                run(clean(COLLECTIVE).env("COLLECTIVE_SOCKET", member.socket()).arg0(words[0]).args(&words[1..]));
            assert_eq!(output.code, exit, "{line}: {output:?}");
        }
    }
}

#[test]
fn files() {
    let member = start();
    let other = file(&member, "other", "some notes\n");
    let replace = "exists, and has content of another kind. Replace it?";
    record(&member, &format!("backup --no-secrets {other}"), replace, 107);
    record(&member, &format!("node export --to {other}"), replace, 0);

    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--no-secrets", &backup]);
    member.ok(&words("attrib rack1 info.note=x"));
    record(&member, &format!("restore {backup} rack1,-custom.owner=phsyics"), "?", 107);
    record(&member, &format!("restore {backup}"), "?", 0);
}

#[test]
fn imports() {
    let member = start();
    let guessed = file(&member, "guessed.csv", "first,second\nn1,10.0.0.1\nn2,10.0.0.2\n");
    record(&member, &format!("node import {guessed}"), "Import with this mapping?", 0);

    let fewer = file(&member, "fewer.csv", "name,groups\nn1,rack1\nn2,rack1\n");
    record(&member, &format!("node import {fewer} --prune"), "missing from the file: n3\nRemove 1 node?", 0);
    let doubtful = file(&member, "fewer.csv", "name,groups\nn1,rack2\n");
    let doubt = "Remove 1 node, although no group of the file contains n2?";
    record(&member, &format!("node import {doubtful} --prune"), doubt, 107);

    // Declining these two leaves out only their part of the import.
    member.ok(&words("attrib n1 id.serial=SERIAL0001"));
    member.ok(&words("reserve n2 --for 1h why"));
    let renamed = file(&member, "renamed.csv", "name,id.serial\nweb,SERIAL0001\n");
    let without = file(&member, "without.csv", "name\nn1\n");
    for (line, prompt) in [
        (format!("node import {without} --prune=n[1-2]"), "n2: missing from the file, but reserved. Remove anyway?"),
        (format!("node import {renamed}"), "Rename 1 node, keeping attributes, secrets and history?"),
    ] {
        let (exit, screen) = at_terminal(&member, &line, "n\ny\n");
        assert!(exit == Some(0) && screen.contains(&format!("{prompt} [y/N] ")), "{line}: {screen}");
    }
    assert_eq!(member.ok(&words("node list")), "n1\nn2\nweb\n");
}

#[test]
fn adoption() {
    let member = start();
    let sighting = json!({ "kind": "pxe", "hwaddr": "52:54:00:00:00:01" });
    member.request(&json!({ "request": "report-sightings", "sightings": [sighting] }));
    let prompt = "=52:54:00:00:00:01\n1 node would be adopted. Continue?";
    record(&member, "discover adopt 52:54:00:00:00:01 --as n2", prompt, 0);
}

#[test]
fn sites() {
    let [office, mut branch] = ["mgt1", "mgt2"].map(|name| Plan::new(name).lan().start());
    branch.join_with(&office, "--nonvoting");
    let stake = "No other member can take them over if mgt2 is lost. Continue?";
    record(&office, "site add north --members mgt2 --nodes br1", stake, 0);
    record(&office, "site change north --nodes br1,br2", stake, 0);

    branch.kill();
    wait_until("the site is lost", PATIENCE * 3, || office.run(&words("site end north --is-gone --dry-run")).code == 0);
    record(&office, "site end north --is-gone", "it keeps controlling its nodes. Continue?", 107);
    let (exit, screen) = at_terminal(&office, "site end north --is-gone", "y\n");
    assert_eq!((exit, screen.matches("[y/N]").count()), (Some(0), 1), "{screen}");
}
