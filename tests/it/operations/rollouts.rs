//! Tests that a bad change stops at its canary: rollouts wait for effects, stop on request, and report unfinished
//! nodes.

use std::fs;
use std::os::unix::process::CommandExt;

use serde_json::{Value, json};

use crate::operations::jobs::{detach, last_job, one_member, outcome, three_members};
use crate::support::commands::{in_background, words};
use crate::support::nodes::managed;
use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, TestMember, clean, run, wait_until};

/// Adds or replaces a shared action.
fn share(member: &TestMember, name: &str, definition: &str) {
    let path = member.home().join(format!("{name}.toml"));
    fs::write(&path, definition).expect("our own directory");
    member.ok(&["action", "add", &path.to_string_lossy()]);
}

fn submit(member: &TestMember, job: &Value) -> Value {
    let mut curl = clean("curl");
    curl.args(["-s", "--noproxy", "*", "http://localhost/v1/jobs", "--unix-socket"]).arg(member.socket());
    serde_json::from_str(&run(curl.args(["--data-binary", &job.to_string()])).good()).expect("JSON")
}

#[test]
fn a_reboot_shuts_down_and_ends_with_the_new_boot() {
    let (member, machines) = one_member();
    assert_eq!(member.ok(&words("power n1 reboot")), "n1: rebooted\n");
    assert_eq!(machines.calls(), ["n1 power shutdown", "n1 power on"]);

    machines.set("stuck n2");
    let id = detach(&member, "power n[2-3] reboot --at-once 1 --boot-timeout 3s");
    assert_eq!(outcome(&member, &id), "paused: failed waiting");
    assert!(member.ok(&["jobs", "show", &id]).contains("same boot ID"));

    machines.set("fail n4 power shutdown");
    assert_eq!(member.run(&words("power n4 reboot")).code, 1);
    assert!(!machines.calls().contains(&"n4 power off".to_owned()));
    member.ok(&words("power n4 reboot --force"));
    assert!(machines.calls().ends_with(&["n4 power off", "n4 power on"].map(String::from)));
    member.refuses(&words("power n4 reset --force"), 64);
}

#[test]
fn a_canary_that_has_not_rebooted_is_never_checked() {
    let (member, machines) = one_member();
    machines.set("stuck n1");
    let id = detach(&member, "power n[1-3] reset --canary 1 --check check --check-timeout 3s");
    assert_eq!(outcome(&member, &id), "paused: failed waiting waiting");
    assert_eq!(machines.calls(), ["n1 power reset"]);

    machines.set("stuck n4");
    member.refuses(&words("power n4 reset --boot-timeout 3s"), 64);
    let id = detach(&member, "power n4 reset --canary 1 --boot-timeout 3s");
    assert!(outcome(&member, &id).ends_with(": failed"));
}

#[test]
fn a_check_is_told_about_the_reboot_also_after_a_failover_and_a_retry() {
    let (mut members, _machines) = three_members();
    let log = members[0].home().join("told.log");
    let program = format!("echo $COLLECTIVE_REBOOTED $COLLECTIVE_REBOOT_TIME >>{}; exit 1", log.display());
    crate::support::scripts::action(&members, "told", &program, "");
    members[0].run(&words("run -y n1 told"));
    outcome(&members[0], &detach(&members[0], "power n2 on --check told"));
    let id = detach(&members[0], "power n1 reboot --check told");
    assert_eq!(outcome(&members[0], &id), "failed: failed");
    members[1].kill();
    wait_until("the retry is accepted", PATIENCE, || members[0].run(&["jobs", "retry", &id]).code == 0);
    outcome(&members[0], &id);
    let told = fs::read_to_string(&log).expect("the checks have run");
    let time: u64 = told.split_whitespace().last().and_then(|word| word.parse().ok()).expect("a time");
    assert_eq!(told, format!("\nfalse\ntrue {time}\ntrue {time}\n"));
}

#[test]
fn a_node_that_was_off_stops_a_rollout_unless_it_answers_after_its_boot() {
    let (member, _machines) = one_member();
    let replace =
        |program: &str, text: &str| crate::support::scripts::script(&member.home().join("bin").join(program), text);
    let started = format!("{}/started-$COLLECTIVE_NODE", member.home().display());
    replace("bmc", &format!("[ $2 != on ] || touch {started}; [ -e {started} ] && echo on || echo off"));
    replace("ping", "exit 1");
    // Only n1 comes up, and its firewall drops pings.
    replace("ssh", &format!("[ $COLLECTIVE_NODE = n1 ] && [ -e {started} ] && echo booted"));
    let id = detach(&member, "power n[1-3] reboot --at-once 1 --max-failures 1 --boot-timeout 15s");
    assert_eq!(outcome(&member, &id), "paused: done failed waiting");
    assert!(member.ok(&["jobs", "show", &id]).contains("neither ping nor SSH"));
}

#[test]
fn a_canary_without_a_login_must_answer_ping_before_and_after_its_reboot() {
    let (member, machines) = one_member();
    let replace =
        |program: &str, text: &str| crate::support::scripts::script(&member.home().join("bin").join(program), text);
    replace("ssh", "exit 255");
    replace("ping", "exit 1");
    let id = detach(&member, "power n[1-3] reboot --canary 1 --boot-timeout 3s");
    assert_eq!(outcome(&member, &id), "paused: waiting waiting waiting");
    assert!(member.run(&["jobs", "show", &id]).stderr.contains("neither SSH nor ping"));
    assert_eq!(machines.calls(), [""; 0]);

    replace("ping", &format!("[ ! -e \"{}/machines/reset $COLLECTIVE_NODE\" ]", member.home().display()));
    member.ok(&["jobs", "resume", &id]);
    assert_eq!(outcome(&member, &id), "paused: failed waiting waiting");
    assert_eq!(machines.calls(), ["n1 power shutdown", "n1 power on"]);

    replace("ping", "exit 0");
    member.ok(&["jobs", "retry", &id]);
    assert_eq!(outcome(&member, &id), "done: done done done");
}

#[test]
fn a_rollout_of_power_on_stops_at_a_canary_that_shows_no_life() {
    let (member, machines) = one_member();
    let replace =
        |program: &str, text: &str| crate::support::scripts::script(&member.home().join("bin").join(program), text);
    replace("ssh", "exit 255");
    replace("ping", "exit 1");
    let id = detach(&member, "power n[1-3] on --canary 1 --boot-timeout 3s");
    assert_eq!(outcome(&member, &id), "paused: failed waiting waiting");
    assert!(member.ok(&["jobs", "show", &id]).contains("neither ping nor SSH"));
    assert_eq!(machines.calls(), ["n1 power on"]);
    assert_eq!(outcome(&member, &detach(&member, "power n[2-3] on --at-once 1")), "done: done done");
    assert_eq!(outcome(&member, &detach(&member, "power n4 on --canary 1")), "done: done");

    replace("ping", "exit 0");
    member.ok(&["jobs", "retry", &id]);
    assert_eq!(outcome(&member, &id), "done: done done done");
}

#[test]
fn a_paced_cycle_whose_manager_dies_has_no_unknown_outcome() {
    let (mut members, machines) = three_members();
    machines.set("hold n1 power off");
    let id = detach(&members[0], "power n[1-2] cycle --at-once 1");
    machines.wait_for("n1 power off");
    members[1].kill();
    machines.clear("hold n1 power off");
    assert_eq!(outcome(&members[0], &id), "done: done done");
    assert_eq!(machines.calls(), ["n1 power off", "n1 power off", "n1 power on", "n2 power off", "n2 power on"]);
}

#[test]
fn a_clean_stop_waits_for_the_running_step() {
    let (mut member, machines) = one_member();
    machines.set("hold n1 power reset");
    let id = detach(&member, "power n[1-2] reset --at-once 1");
    machines.wait_for("n1 power reset");
    let log = member.home().join("log");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let waits = || fs::read_to_string(&log).is_ok_and(|text| text.contains("waiting for the running steps"));
            wait_until("the daemon waits", PATIENCE, waits);
            machines.clear("hold n1 power reset");
        });
        member.stop();
    });
    assert_eq!(machines.calls(), ["n1 power reset"]);
    member.start();
    assert_eq!(outcome(&member, &id), "done: done done");
}

#[test]
fn a_member_that_starts_from_a_copy_continues_no_job() {
    let (mut member, machines) = one_member();
    machines.set("hold n2 power off");
    let id = detach(&member, "power n[1-3] off --at-once 1");
    machines.wait_for("n2 power off");
    member.kill();
    machines.clear("hold n2 power off");
    run(clean("sh").current_dir(member.home()).args(["-ec", "cp -a state copy; rm -r state; mv copy state"])).good();
    member.start();
    assert_eq!(outcome(&member, &id), "paused: done unknown waiting");
    member.ok(&["jobs", "continue", &id]);
    assert_eq!(outcome(&member, &id), "done: done done done");
    assert_eq!(machines.calls(), ["n1 power off", "n2 power off", "n3 power off"]);
}

#[test]
fn a_cancellation_withdraws_the_nodes_in_a_managers_queue() {
    let (members, machines) = three_members();
    managed(&members[0], "q[1-40]", &["collective.managercandidates=mgt2"]);
    (1..=40).for_each(|number| machines.set(&format!("hold q{number} before")));
    let id = members[0].ok(&words("run --detach -o names q[1-40] before")).trim().to_owned();
    wait_until("the manager is full", PATIENCE * 2, || machines.calls().len() == 32);
    assert!(members[0].ok(&["jobs", "cancel", &id]).contains("32 running, 8 not started"));
    (1..=40).for_each(|number| machines.clear(&format!("hold q{number} before")));
    assert_eq!(outcome(&members[0], &id).matches("done").count(), 32);
    assert_eq!(machines.calls().len(), 32);
}

#[test]
fn a_job_has_its_node_to_itself_between_its_steps() {
    let (member, machines) = one_member();
    machines.set("fail n1 check");
    let first = detach(&member, "power n1 on --check check --check-timeout 10m");
    machines.wait_for("n1 check");
    for line in ["power n1 reset", "power n1 cycle"] {
        let refused = member.run(&words(line));
        assert!(refused.code == 107 && refused.stderr.contains(&first), "{line}: {refused:?}");
    }
    let second = member.run(&words("power n1,n2 diag --at-once 2 --detach"));
    assert!(second.code == 0 && second.stderr.contains(&first), "{second:?}");
    machines.wait_for("n2 power diag");
    assert!(!machines.calls().contains(&"n1 power diag".to_owned()));
    machines.clear("fail n1 check");
    assert_eq!(outcome(&member, &last_job(&member)), "done: done done");
    assert_eq!(machines.calls().last().map(String::as_str), Some("n1 power diag"));
}

#[test]
fn a_job_does_not_undo_a_power_off_until_it_is_retried() {
    let (member, machines) = one_member();
    machines.set("hold n1 before");
    let id = detach(&member, "power n1 reboot --before before --anyway");
    machines.wait_for("n1 before");
    member.ok(&words("power n1 off"));
    machines.clear("hold n1 before");
    assert_eq!(outcome(&member, &id), "failed: failed");
    assert_eq!(machines.calls(), ["n1 before", "n1 power off"]);
    assert!(member.ok(&["jobs", "show", &id]).contains("has powered the node off"));
    member.ok(&["jobs", "retry", &id]);
    assert_eq!(outcome(&member, &id), "done: done");
}

#[test]
fn a_job_is_not_resumed_without_its_check() {
    let (member, machines) = one_member();
    share(&member, "ready", "command = ['/bin/false']\n");
    let id = detach(&member, "power n[1-2] on --at-once 1 --check ready");
    assert_eq!(outcome(&member, &id), "paused: failed waiting");
    member.ok(&words("action remove ready"));
    assert!(member.refuses(&["jobs", "resume", &id], 111).contains("ready was removed"));
    assert_eq!(machines.calls(), ["n1 power on"]);
}

#[test]
fn a_step_waits_for_the_action_of_a_colleague() {
    let (member, machines) = one_member();
    machines.set("hold n1 before");
    let colleague = in_background(&member, &words("run n1 before"));
    machines.wait_for("n1 before");
    let id = detach(&member, "power n[1-2] on --at-once 2");
    machines.wait_for("n2 power on");
    machines.clear("hold n1 before");
    assert_eq!(outcome(&member, &id), "done: done done");
    assert!(colleague.wait_with_output().expect("it ends").status.success());
}

#[test]
fn a_job_that_cannot_run_is_refused_at_submission() {
    test_support::require!("curl");
    let (member, machines) = one_member();
    share(&member, "kernel", "command = ['/bin/echo', '{0}', '{custom.kernel}']\nchanges = false\n");
    member.ok(&words("attrib n1 custom.kernel=6.12"));
    for mode in ["--yes", "--dry-run", "--detach"] {
        let refused = |option, action, code| member.refuses(&["power", "n1,n2", "reset", mode, option, action], code);
        assert!(refused("--check", "kernel", 64).contains("takes 1 argument"));
        for check in ["shell uptime", "shell uname -r", "shell root uname -r", "shell systemctl is-active sshd"] {
            assert!(refused("--check", check, 64).contains("'shell root \""), "{check}");
        }
        assert!(refused("--after", "power stauts", 64).contains("stauts"));
        assert!(refused("--before", "kernel 6", 105).contains("custom.kernel of n2"));
    }
    let job =
        json!({ "nodes": "n1", "run": { "action": "power", "arguments": ["reset"] }, "check": { "action": "chekc" } });
    assert_eq!(submit(&member, &job)["error"]["code"], "not_found");
    assert!(member.refuses(&words("shell --at-once 1 n[1-2] systemctl reboot"), 64).contains("power NODES reboot"));
    assert_eq!((member.json(&["jobs", "list"])["jobs"].clone(), machines.calls()), (json!([]), Vec::new()));
    for check in ["shell root 'uname -r'", "shell root uptime 5"] {
        member.ok(&["power", "n1", "reset", "--dry-run", "--check", check]);
    }
    let preview = member.ok(&words("power n[1-4] reset --canary 1 --at-once 2 --check check --dry-run"));
    assert!(preview.contains("1 node first, 2 at a time, pause after 1 failure"), "{preview}");
}

#[test]
fn a_job_pauses_when_its_action_is_replaced() {
    let (member, machines) = one_member();
    share(&member, "flash", "command = ['/bin/echo', 'v1']\n");
    machines.set("hold n1 check");
    let id = member.ok(&words("run --canary 1 --check check --detach -o names n[1-2] flash")).trim().to_owned();
    machines.wait_for("n1 check");
    share(&member, "flash", "command = ['/bin/echo', 'v2']\n");
    machines.clear("hold n1 check");
    assert_eq!(outcome(&member, &id), "paused: done waiting");
    assert!(member.refuses(&["jobs", "resume", &id], 111).contains("flash was replaced"));
    share(&member, "flash", "command = ['/bin/echo', 'v1']\n");
    member.ok(&["jobs", "resume", &id]);
    assert_eq!(outcome(&member, &id), "done: done done");
}

#[test]
fn a_node_that_is_left_drained_shows_everywhere_until_the_job_is_closed() {
    test_support::require!("curl");
    let (member, machines) = one_member();
    machines.set("fail n1 power off");
    let step = |action| json!({ "action": action });
    let run = json!({ "action": "power", "arguments": ["off"] });
    let job = json!({ "nodes": "n[1-3]", "run": run, "at_once": 1, "before": step("before"), "after": step("after") });
    let id = submit(&member, &job)["id"].as_str().expect("an ID").to_owned();
    assert_eq!(outcome(&member, &id), "paused: failed waiting waiting");

    let check = member.run(&["check"]);
    assert!(check.code == 1 && check.stdout.contains("but not --after, on 1 node"), "{check:?}");
    assert!(member.run(&words("log --summary")).stdout.contains(&format!("job {id}")));
    assert!(get(&member, "/metrics").contains("code=\"nodes-left-drained\""));
    wait_until("the dashboard names the node", PATIENCE, || get(&member, "/").contains("n1: power off: broken"));

    member.ok(&["jobs", "cancel", &id]);
    assert!(!member.run(&["check"]).stdout.contains(&id));
    assert!(!member.ok(&["status"]).contains(&id));
}

#[test]
fn no_step_starts_after_its_owner_has_lost_the_right_or_has_aborted_the_job() {
    if !rustix::process::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let (member, machines) = one_member();
    member.ok(&words("rights grant 61002 switch,run:after --nodes n1"));
    let program = member.open_up();
    machines.set("hold n1 power on");
    let line = words("power n1 on --after after --detach");
    run(clean(&program.to_string_lossy()).uid(61_002).gid(61_002).arg("-s").arg(member.socket()).args(line)).good();
    machines.wait_for("n1 power on");
    member.ok(&words("rights revoke 61002 run:after --nodes n1"));
    machines.clear("hold n1 power on");
    assert_eq!(outcome(&member, &last_job(&member)), "failed: failed");

    machines.set("hold n2 power on");
    let id = detach(&member, "power n2 on --after after");
    machines.wait_for("n2 power on");
    member.ok(&["jobs", "cancel", "--now", &id]);
    machines.clear("hold n2 power on");
    assert_eq!(outcome(&member, &id), "failed: failed");
    assert_eq!(machines.calls(), ["n1 power on", "n2 power on"]);
}

#[test]
fn a_drained_member_hands_its_job_over() {
    let (members, machines) = three_members();
    machines.set("hold n1 power reset");
    let id = detach(&members[0], "power n[1-2] reset --at-once 1");
    machines.wait_for("n1 power reset");
    members[0].ok(&words("member drain mgt1 --timeout 30s"));
    machines.clear("hold n1 power reset");
    assert_eq!(outcome(&members[0], &id), "done: done done");
    assert_ne!(members[0].json(&["jobs", "show", &id])["jobs"][0]["member"], "mgt1");
    assert_eq!(machines.calls(), ["n1 power reset", "n2 power reset"]);
}
