//! Tests `bmcpassword` against OpenIPMI's simulator. `ipmitool` checks which password the BMC has.

use std::path::Path;
use std::process::Stdio;

use super::{BMC, PASSWORD, Simulator};
use crate::support::nodes::manager;
use crate::support::scripts::script;
use crate::support::test_member::{PATIENCE, Plan, TestMember, clean, run, three, wait_for, wait_until};

const NEXT: &str = "secret.hardwaremanagementnextpassword";

fn define(member: &TestMember, simulator: &Simulator, nodes: &str) {
    let port = format!("hardwaremanagement.port={}", simulator.port);
    member.ok(&["group", "define", "sled", "bmc=127.0.0.1", &port, "bmcuser=admin", &format!("bmcpass={PASSWORD}")]);
    member.ok(&["attrib", "--group", "sled", "hardwaremanagement.deviceid={n1}"]);
    member.ok(&["node", "define", nodes, "groups=sled"]);
    member.ok(&["wait", "--managed"]);
}

fn revealed(member: &TestMember, node: &str, attribute: &str) -> Option<String> {
    let found = member.json(&["attrib", node, attribute, "--reveal"]);
    found["nodes"][0]["attributes"].as_object()?.values().next()?["value"].as_str().map(str::to_owned)
}

fn logs_in(simulator: &Simulator, password: &str) -> bool {
    let words =
        ["-I", "lanplus", "-C", "3", "-H", "127.0.0.1", "-p", &simulator.port, "-U", "admin", "-E", "mc", "info"];
    run(clean("ipmitool").args(words).env("IPMI_PASSWORD", password)).code == 0
}

#[test]
fn nodes_that_share_a_bmc_get_one_new_password_which_undo_and_restore_keep() {
    test_support::require!("ipmi_sim", "ipmitool");
    let (simulator, member) = (Simulator::start(&[], ""), Plan::new("mgt1").wan().start());
    define(&member, &simulator, "n[1-3]");
    let directory = tempfile::tempdir().expect("writable");
    let backup = directory.path().join("backup").to_string_lossy().into_owned();
    member.ok(&["backup", "--no-secrets", &backup]);
    let fails = |words: &[&str], reason: &str| {
        let output = member.run(words);
        assert!(output.code != 0 && output.stderr.contains(reason), "{output:?}");
    };
    fails(&["bmcpassword", "n2"], "collective bmcpassword n1");

    let output = member.ok(&["bmcpassword", "sled"]);
    assert!(
        output.starts_with("n1: password changed, also for n") && output.contains("n3: password changed"),
        "{output}"
    );
    let password = revealed(&member, "n1", "bmcpass").expect("a password");
    assert!(logs_in(&simulator, &password) && !logs_in(&simulator, PASSWORD));
    assert!(!member.log().contains(&password) && !member.json(&["log"]).to_string().contains(&password));

    fails(&["attrib", "undo", "n2"], "BMC password");
    fails(&["attrib", "undo", "n1", "bmcpass"], "BMC password");
    let restored = member.run(&["restore", "-y", &backup]);
    assert!(restored.code == 0 && restored.stderr.contains("bmcpassword has changed are kept"), "{restored:?}");
    for node in ["n1", "n2", "n3"] {
        assert_eq!(
            (revealed(&member, node, "bmcpass").as_ref(), revealed(&member, node, NEXT)),
            (Some(&password), None)
        );
    }

    fails(
        &["bmcpassword", "n1", "admin", "hush-more-than-twenty-bytes"],
        "at most 20 bytes; the password is unchanged",
    );
    assert_eq!(revealed(&member, "n3", NEXT), None);
    // The simulator cuts a longer password without an error.
    fails(&["bmcpassword", "n1", "admin", "hush-exactly-20bytes"], "kept only the first 16 bytes");
    assert!(logs_in(&simulator, &revealed(&member, "n3", "bmcpass").expect("a password")));
    let chosen = "hush-{n1} a,=b";
    member.ok(&["bmcpassword", "n1", "admin", chosen]);
    assert!(logs_in(&simulator, chosen) && revealed(&member, "n3", "bmcpass").as_deref() == Some(chosen));
    member.ok(&["bmcpassword", "n1"]);
    member.ok(&["inventory", "n2"]);
}

/// Wraps `bmc` so that one run hangs at a chosen message between it and the daemon. The file `stop-at` names the
/// message: `STEP` is the request for a step, and `STEP-done` its response.
fn intercept(member: &TestMember, directory: &Path) {
    let body = r#"[ "$1" = password ] && [ -e "$dir/stop-at" ] || exec "$bmc" "$@"
        point=$(cat "$dir/stop-at")
        stop_at() { [ "$1" != "$point" ] || { mv "$dir/stop-at" "$dir/stopped"; exec sleep 600; }; }
        rm -f "$dir/responses"; mkfifo "$dir/responses"; exec 3<&0
        "$bmc" "$@" <"$dir/responses" | while read -r request; do
            step=${request#*'"step":"'}; step=${step%%'"'*}
            stop_at "$step"; printf '%s\n' "$request"
            read -r response <&3
            stop_at "$step-done"; printf '%s\n' "$response" >&4
        done 4>"$dir/responses""#;
    std::fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), &format!("bmc={BMC} dir={}\n{body}", directory.display()));
}

/// Kills the manager at each of these points of a change, and checks that the next manager completes it.
fn kill_manager_at(points: &[&str]) {
    test_support::require!("ipmi_sim", "ipmitool");
    let (simulator, mut members) = (Simulator::start(&[], ""), three());
    let directory = tempfile::tempdir().expect("writable");
    members.iter().for_each(|member| intercept(member, directory.path()));
    define(&members[0], &simulator, "n1");
    members[0].ok(&["attrib", "n1", "collective.managercandidates=mgt2,mgt3"]);
    for point in points {
        let before = revealed(&members[0], "n1", "bmcpass");
        let victim = wait_for("mgt2 or mgt3 manages the node", PATIENCE, || {
            let name = manager(&members[0], "n1")?;
            (1..3).find(|at| members[*at].name() == name)
        });
        std::fs::write(directory.path().join("stop-at"), point).expect("our own directory");
        let mut command = members[0].client();
        let command = command.args(["bmcpassword", "n1"]).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        wait_until(point, PATIENCE, || std::fs::remove_file(directory.path().join("stopped")).is_ok());
        if matches!(*point, "store-done" | "commit") {
            wait_until("check names the node", PATIENCE, || {
                members[0].run(&["check"]).stdout.contains("unfinished on n1")
            });
            members[0].ok(&["inventory", "n1"]);
        }
        members[victim].kill();
        command.and_then(|mut command| command.wait()).expect("the client ends");
        wait_until("no change is pending", PATIENCE * 3, || revealed(&members[0], "n1", NEXT).is_none());
        let after = revealed(&members[0], "n1", "bmcpass");
        assert!(logs_in(&simulator, after.as_deref().expect("a password")), "{point}");
        assert_eq!(after == before, matches!(*point, "load" | "load-done" | "store"), "{point}");
        members[victim].start();
        members[0].ok(&["wait", "--managed", "--converged"]);
    }
}

#[test]
fn the_next_manager_completes_a_change_that_had_reached_the_bmc() {
    kill_manager_at(&["commit"]);
}

#[test]
#[ignore = "takes minutes; .ci/nightly runs it"]
fn no_password_is_lost_when_the_manager_is_killed_at_each_step() {
    let points = ["load-done", "store", "store-done", "commit", "commit-done"];
    let rounds = std::env::var("KILLS_PER_STEP").map_or(20, |rounds| rounds.parse().expect("a number"));
    kill_manager_at(&points.repeat(rounds));
}
