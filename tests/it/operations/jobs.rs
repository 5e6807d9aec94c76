//! Tests of stored jobs and rollouts with real members. They assert on the calls that the nodes' BMCs receive.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::commands::{at_terminal, in_background, words};
use crate::support::nodes::managed;
use crate::support::scripts::{action, lines_of, script};
use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, TestMember, clean, run, three, wait_for, wait_until};

/// The BMCs of all nodes, and the actions `before`, `check` and `after`. They note each call, and wait or fail on
/// demand. After a reset or power-on, a node answers once more with its old boot ID, and then has a new one unless it
/// is `stuck`.
pub(crate) struct Machines(PathBuf);

impl Machines {
    pub(crate) fn install(members: &[TestMember]) -> Self {
        let dir = members[0].home().join("machines");
        fs::create_dir(&dir).expect("our own directory");
        let program = format!(
            "cd {}; call=$(echo $COLLECTIVE_NODE $*); echo \"$call\" >>calls\n\
             while [ -e \"hold $call\" ]; do sleep 0.05; done\n\
             [ -e \"fail $call\" ] && {{ echo broken >&2; exit 3; }}\n\
             case $* in 'power reset' | 'power on') [ -e \"stuck $COLLECTIVE_NODE\" ] || touch \"reset \
             $COLLECTIVE_NODE\" ;; esac\n\
             echo ok",
            dir.display()
        );
        let boot_id = format!(
            "cd {}; [ \"$1\" != -G ] || exit 0; node=$COLLECTIVE_NODE; cat \"boot $node\" 2>/dev/null || echo first\n\
             if rm \"reset $node\" 2>/dev/null; then echo $$ >\"boot $node\"; fi",
            dir.display()
        );
        for member in members {
            fs::create_dir(member.home().join("bin")).expect("our own directory");
            script(&member.home().join("bin/bmc"), &program);
            script(&member.home().join("bin/ssh"), &boot_id);
        }
        for name in ["before", "check", "after"] {
            action(members, name, &program, &format!(", \"{name}\""));
        }
        Self(dir)
    }

    /// Sets a rule, such as `hold n1 power cycle` or `fail n2 check`.
    pub(crate) fn set(&self, rule: &str) {
        fs::write(self.0.join(rule), "").expect("our own directory");
    }

    pub(crate) fn clear(&self, rule: &str) {
        fs::remove_file(self.0.join(rule)).expect("the rule is set");
    }

    /// Returns the calls so far, without the queries of the power state.
    pub(crate) fn calls(&self) -> Vec<String> {
        lines_of(&self.0.join("calls")).into_iter().filter(|line| !line.contains(" status")).collect()
    }

    #[track_caller]
    pub(crate) fn wait_for(&self, call: &str) {
        wait_until(call, PATIENCE * 2, || self.calls().iter().any(|line| line == call));
    }
}

/// Starts one member that manages n1 to n4.
pub(crate) fn one_member() -> (TestMember, Machines) {
    let members = [TestMember::on_loopback("mgt1")];
    let machines = Machines::install(&members);
    let [member] = members;
    managed(&member, "n[1-4]", &["bmc=10.0.1.{n1}"]);
    (member, machines)
}

/// Starts three members, of which mgt2 manages n1 to n3, with mgt3 as the standby.
pub(crate) fn three_members() -> ([TestMember; 3], Machines) {
    let members = three();
    let machines = Machines::install(&members);
    let managers = ["collective.managercandidates=mgt2,mgt3", "collective.managerpolicy=ordered"];
    managed(&members[0], "n[1-3]", &["bmc=10.0.1.{n1}", managers[0], managers[1]]);
    (members, machines)
}

/// Submits a command with `--detach`, and returns the ID of its job.
#[track_caller]
pub(crate) fn detach(member: &TestMember, line: &str) -> String {
    let submitted = member.json(&words(&format!("{line} --detach")));
    submitted["jobs"][0]["id"].as_str().expect("an ID").to_owned()
}

pub(crate) fn last_job(member: &TestMember) -> String {
    member.ok(&words("jobs list -o names")).lines().last().expect("a job").to_owned()
}

/// Waits until a job is at rest, and returns its state and those of its nodes, such as `paused: done failed waiting`.
#[track_caller]
pub(crate) fn outcome(member: &TestMember, id: &str) -> String {
    let watched = member.run(&["jobs", "watch", id, "--timeout", "90s", "-o", "json"]);
    let document: Value = serde_json::from_str(&watched.stdout).unwrap_or_else(|_| panic!("{watched:?}"));
    let job = &document["jobs"][0];
    assert_eq!(watched.code, i32::from(job["state"] != "done"), "{watched:?}");
    let nodes = job["nodes"].as_array().into_iter().flatten().filter_map(|node| node["state"].as_str());
    format!("{}: {}", job["state"].as_str().unwrap_or_default(), nodes.collect::<Vec<_>>().join(" "))
}

pub(crate) fn interrupt(client: Child) -> String {
    kill_process(Pid::from_child(&client), Signal::INT).expect("our own child");
    let output = client.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(130), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn another_member_continues_a_job_and_learns_the_outcome_of_the_running_step() {
    let (mut members, machines) = three_members();
    machines.set("hold n2 power reset");
    let id = detach(&members[0], "power n[1-3] reset --at-once 1");
    machines.wait_for("n2 power reset");
    let driver = |member: &TestMember| member.json(&["jobs", "show", &id])["jobs"][0]["member"].clone();
    assert_eq!(driver(&members[0]), "mgt1");

    members[0].kill();
    wait_until("another member drives the job", PATIENCE, || driver(&members[2]) != "mgt1");
    assert_eq!(machines.calls().len(), 2, "the running node still counts for the pace");
    machines.clear("hold n2 power reset");

    assert_eq!(outcome(&members[2], &id), "done: done done done");
    assert_eq!(machines.calls(), ["n1 power reset", "n2 power reset", "n3 power reset"]);
}

#[test]
fn a_cycle_whose_manager_dies_ends_with_power_on_and_is_not_repeated() {
    let (mut members, machines) = three_members();
    machines.set("hold n1 power cycle");
    let client = in_background(&members[0], &words("power n1 cycle"));
    machines.wait_for("n1 power cycle");

    members[1].kill();
    let output = client.wait_with_output().expect("it ends");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(109) && printed.contains("the node is powered on"), "{output:?}");
    assert_eq!(machines.calls(), ["n1 power cycle", "n1 power on"]);

    let id = last_job(&members[0]);
    assert!(members[0].refuses(&["jobs", "retry", &id], 111).contains("--unknown"));
    machines.clear("hold n1 power cycle");
    members[0].ok(&["jobs", "retry", &id, "--unknown"]);
    assert_eq!(outcome(&members[0], &id), "done: done");
    assert_eq!(machines.calls()[2..], ["n1 power cycle"]);
}

#[test]
fn a_job_survives_the_restart_of_the_only_member() {
    let (mut member, machines) = one_member();
    machines.set("hold n2 power off");
    let id = detach(&member, "power n[1-3] off --at-once 1");
    machines.wait_for("n2 power off");
    member.kill();
    machines.clear("hold n2 power off");
    member.start();
    assert_eq!(outcome(&member, &id), "done: done done done");
    assert_eq!(machines.calls(), ["n1 power off", "n2 power off", "n2 power off", "n3 power off"]);
}

#[test]
fn a_rollout_pauses_at_a_failed_check_and_a_retry_repeats_only_the_check() {
    let (member, machines) = one_member();
    machines.set("fail n2 check");
    let ran = member.run(&words("power n[1-3] reset --at-once 34% --before before --check check --after after"));
    let id = last_job(&member);
    assert_eq!((ran.code, ran.stdout.lines().next()), (1, Some("n1: ok")), "{ran:?}");
    assert!(ran.stderr.contains("n3: not started") && ran.stderr.contains(&format!("jobs retry {id}")), "{ran:?}");
    assert_eq!(outcome(&member, &id), "paused: done failed waiting");
    let first = ["n1 before", "n1 power reset", "n1 check", "n1 after", "n2 before", "n2 power reset", "n2 check"];
    assert_eq!(machines.calls(), first);

    assert!(member.ok(&["jobs", "show", &id]).contains("check: check (--after is outstanding): broken"));
    assert!(member.ok(&["jobs"]).contains(&id));
    assert!(member.ok(&["status"]).contains(&format!("{id} power reset, paused: 1 done, 1 failed, 1 waiting")));
    let metrics = get(&member, "/metrics");
    for line in ["collective_jobs{state=\"paused\"} 1.0\n", "collective_job_nodes{state=\"waiting\"} 1.0\n"] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
    wait_until("the dashboard shows it", PATIENCE, || get(&member, "/").contains("1 done, 1 failed, 1 waiting"));
    wait_until("the pause is logged", PATIENCE, || member.ok(&["log"]).contains("1 node failed, which is the limit"));

    machines.clear("fail n2 check");
    member.ok(&["jobs", "retry", &id]);
    assert_eq!(outcome(&member, &id), "done: done done done");
    let rest = ["n2 check", "n2 after", "n3 before", "n3 power reset", "n3 check", "n3 after"];
    assert_eq!(machines.calls()[first.len()..], rest);
    assert!(!member.ok(&["status"]).contains(&id));
}

#[test]
fn a_failed_canary_spares_the_others_and_a_cancelled_job_stays_cancelled() {
    let (member, machines) = one_member();
    machines.set("fail n1 power off");
    let id = detach(&member, "power n[1-4] off --canary 1");
    assert_eq!(outcome(&member, &id), "paused: failed waiting waiting waiting");
    assert!(member.ok(&["jobs", "cancel", &id]).contains("is cancelled"));
    for order in ["resume", "retry"] {
        assert!(member.refuses(&["jobs", order, &id], 111).contains("it is cancelled"));
    }
    assert_eq!(machines.calls(), ["n1 power off"]);
    member.refuses(&words("jobs show 0000000g"), 105);
}

#[test]
fn a_single_step_and_a_query_store_no_job() {
    let (member, _machines) = one_member();
    for line in ["power n1 off", "power n[1-4] on", "power n[1-4] status --at-once 2", "run n1 check"] {
        member.ok(&words(line));
    }
    assert_eq!(member.json(&["jobs", "list"])["jobs"], json!([]));
}

#[test]
fn an_interrupted_or_killed_client_pauses_its_job_after_the_running_node() {
    let (member, machines) = one_member();
    machines.set("hold n1 power reset");
    let client = in_background(&member, &words("power n[1-2] reset --at-once 1"));
    machines.wait_for("n1 power reset");
    let printed = interrupt(client);
    let id = last_job(&member);
    assert!(printed.contains(&format!("jobs resume {id}")), "{printed}");
    machines.clear("hold n1 power reset");
    assert_eq!(outcome(&member, &id), "paused: done waiting");
    member.ok(&["jobs", "resume", &id]);
    assert_eq!(outcome(&member, &id), "done: done done");

    machines.set("hold n3 power reset");
    let mut client = in_background(&member, &words("power n[3-4] reset --at-once 1"));
    machines.wait_for("n3 power reset");
    client.kill().and_then(|()| client.wait()).expect("our own child");
    let id = last_job(&member);
    wait_until("it pauses", PATIENCE, || member.run(&["jobs", "show", &id]).stderr.contains("client has disappeared"));
    machines.clear("hold n3 power reset");
    assert_eq!(outcome(&member, &id), "paused: done waiting");
    assert_eq!(machines.calls(), ["n1 power reset", "n2 power reset", "n3 power reset"]);
}

#[test]
fn a_node_cannot_be_removed_in_the_middle_of_a_power_cycle() {
    let (member, machines) = one_member();
    machines.set("hold n1 power cycle");
    let id = detach(&member, "power n1 cycle");
    machines.wait_for("n1 power cycle");
    assert!(member.refuses(&words("node remove n1"), 75).contains("is rebooting n1"));
    member.ok(&words("node remove n2"));
    machines.clear("hold n1 power cycle");
    assert_eq!(outcome(&member, &id), "done: done");
    member.ok(&words("node remove n1"));
}

#[test]
fn a_job_follows_renames_and_spares_new_and_reserved_nodes() {
    let (member, machines) = one_member();
    machines.set("hold n1 power off");
    let id = detach(&member, "power n[1-4] off --at-once 1");
    machines.wait_for("n1 power off");
    for line in ["node rename n2 old2", "node remove n3", "node define n2,n3 bmc=10.0.2.{n1}", "wait --managed"] {
        member.ok(&words(line));
    }
    let is_root = rustix::process::geteuid().is_root();
    run(member.client().env("SUDO_USER", "anna").args(words("reserve n4 --for 1h burn-in"))).good();
    machines.clear("hold n1 power off");
    let state = outcome(&member, &id);
    if is_root {
        assert_eq!(machines.calls(), ["n1 power off", "old2 power off"], "{state}");
        assert!(state.starts_with("failed: ") && member.ok(&["jobs", "show", &id]).contains("reserved by anna"));
    }
}

#[test]
fn a_job_stops_when_its_owner_loses_the_right() {
    if !rustix::process::geteuid().is_root() {
        return test_support::skip("only root can run commands as other users");
    }
    let (member, machines) = one_member();
    member.ok(&words("rights grant 61002 switch --nodes n[1-2]"));
    member.ok(&words("rights grant 61003 switch --nodes n[3-4]"));
    let program = member.open_up();
    let ask = |user: u32, line: &str| {
        run(clean(&program.to_string_lossy()).uid(user).gid(user).arg("-s").arg(member.socket()).args(words(line)))
    };
    ask(61_002, "power n[1-3] off --detach").refused(77);
    ask(61_002, "power n[1-2] off --after after --detach").refused(77);

    machines.set("hold n1 power off");
    ask(61_002, "power n[1-2] off --at-once 1 --detach").good();
    machines.wait_for("n1 power off");
    let id = last_job(&member);
    ask(61_003, &format!("jobs cancel {id}")).refused(77);
    assert!(!ask(61_003, "jobs list").good().contains(&id) && ask(61_002, "jobs").good().contains(&id));

    member.ok(&words("rights revoke 61002 switch --nodes n[1-2]"));
    machines.clear("hold n1 power off");
    assert_eq!(outcome(&member, &id), "paused: done waiting");
    member.ok(&["jobs", "resume", &id]);
    assert_eq!(outcome(&member, &id), "paused: done waiting", "the job has only the rights of its owner");
    assert_eq!(machines.calls(), ["n1 power off"]);
}

#[test]
fn a_repeated_request_with_an_idempotency_key_starts_one_job() {
    test_support::require!("curl");
    let (members, machines) = three_members();
    let submit = |member: &TestMember, key: &str, job: &Value| {
        let mut curl = clean("curl");
        curl.args(["-s", "--noproxy", "*", "http://localhost/v1/requests/submit-job", "--unix-socket"]);
        curl.arg(member.socket()).args(["-H", &format!("Idempotency-Key: {key}")]);
        let output = run(curl.args(["--data-binary", &json!({ "job": job }).to_string()])).good();
        serde_json::from_str::<Value>(&output).expect("JSON")
    };
    let mut job = json!({ "nodes": "n1", "run": { "action": "power", "arguments": ["cycle"] } });
    let ids = std::thread::scope(|scope| {
        let threads = members.each_ref().map(|member| scope.spawn(|| submit(member, "ticket-7", &job)));
        threads.map(|thread| thread.join().expect("it ends")["jobs"][0]["id"].as_str().expect("an ID").to_owned())
    });
    assert!(ids[0] == ids[1] && ids[1] == ids[2], "{ids:?}");
    assert_eq!(outcome(&members[0], &ids[0]), "done: done");
    assert_eq!(submit(&members[1], "ticket-7", &job)["jobs"][0]["state"], "done");

    job["nodes"] = json!("n2");
    assert_eq!(submit(&members[1], "ticket-7", &job)["error"]["code"], "exists");
    assert_eq!(submit(&members[1], &"k".repeat(256), &job)["error"]["code"], "usage");
    for (key, value) in [("at_once_percent", json!(101)), ("every_ms", json!(u64::MAX)), ("at_onse", json!(1))] {
        let mut invalid = job.clone();
        invalid[key] = value;
        assert_eq!(submit(&members[1], key, &invalid)["error"]["code"], "usage", "{key}");
    }
    assert_eq!(machines.calls(), ["n1 power cycle"]);
}

#[test]
fn a_partitioned_site_continues_its_job_and_starts_new_ones() {
    let mut members = three();
    let machines = Machines::install(&members);
    let [office, second, branch] = &mut members;
    for line in [
        "node define fra[1-2],hq1 bmc=10.0.1.{n1}",
        "site add north --members mgt3 --nodes fra[1-9]",
        "wait --managed --converged",
    ] {
        office.ok(&words(line));
    }
    machines.set("hold fra1 power off");
    let first = detach(office, "power fra[1-2] off --at-once 1");
    machines.wait_for("fra1 power off");
    office.kill();
    second.kill();
    machines.clear("hold fra1 power off");
    assert_eq!(outcome(branch, &first), "done: done done");

    let new = wait_for("the site works alone", PATIENCE, || {
        let submitted = branch.run(&words("power fra[1-2] cycle --at-once 1 --detach -o names"));
        (submitted.code == 0).then(|| submitted.stdout.trim().to_owned())
    });
    assert_eq!(outcome(branch, &new), "done: done done");
    branch.refuses(&words("power fra1,hq1 cycle --detach"), 106);
    assert!(
        machines
            .calls()
            .ends_with(&["fra1 power off", "fra1 power on", "fra2 power off", "fra2 power on"].map(String::from))
    );

    office.start();
    second.start();
    wait_until("the office knows the job", PATIENCE, || office.run(&["jobs", "show", &new]).stdout.contains("done"));
}

#[test]
fn a_declined_or_mistyped_rollout_stores_no_job() {
    let (member, machines) = one_member();
    let (code, screen) = at_terminal(&member, "power n[1-4] cycle --canary 1 --before before", "n\n");
    assert!(code == Some(107) && screen.contains("would affect 4 nodes"), "{screen}");
    member.ok(&words("power n[1-4] cycle --canary 1 --dry-run"));
    assert!(member.refuses(&words("power n[1-4] cycle --check chekc"), 105).contains("chekc"));
    assert_eq!(member.json(&["jobs", "list"])["jobs"], json!([]));
    assert_eq!(machines.calls(), [""; 0]);
}

#[test]
fn rollout_options_after_an_action_are_its_arguments_and_steps_need_a_separator() {
    let members = [TestMember::on_loopback("mgt1")];
    action(&members, "say", "echo \"[$1]\"", ", \"{0}\"");
    managed(&members[0], "n1", &[]);
    assert_eq!(members[0].ok(&words("run n1 say --detach")), "n1: [--detach]\n");
    for option in ["--check", "--after=x"] {
        members[0].refuses(&["run", "n1", "say", option], 64);
        assert_eq!(members[0].ok(&["run", "n1", "say", "--", option]), format!("n1: [{option}]\n"));
    }
    assert!(members[0].ok(&words("run --detach n1 say x")).contains("started"));
}
