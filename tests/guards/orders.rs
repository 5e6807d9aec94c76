//! Jobs with real steps: the evidence that they need, and the newer orders that overrule them.

mod boots;
mod clearance;
mod holds;
mod newer_orders;
mod output;
mod retries;
mod submissions;
mod updates;

use collective_api::{ActionDescription, ActionResult, JobSpec, internal};

use super::*;
use crate::deployments::deployable;
use crate::revisions::{ADD, MUNGE, STAGE, image, running};

/// The beginning of an action's line, and its exit status or error.
type Mishap<'a> = (&'a str, Result<i32, ErrorCode>);
/// The beginning of an action's line, and the lines that it prints. Those that begin with `error` go to stderr.
type Output<'a> = (&'a str, &'a str);
/// Leaves an action without a result, as if it waited in the daemon's queue.
pub(super) const QUEUED: Result<i32, ErrorCode> = Ok(-1);

impl Bench {
    /// Lets three seconds pass, in which all actions succeed. Returns them as lines such as `n1 power on`.
    pub(super) fn work(&mut self) -> Vec<String> {
        self.work_with(&[])
    }

    /// Like [`Self::work`], except for some actions.
    pub(super) fn work_with(&mut self, mishaps: &[Mishap<'_>]) -> Vec<String> {
        self.work_with_output(mishaps, &[])
    }

    /// Like [`Self::work_with`], with actions that print something.
    fn work_with_output(&mut self, mishaps: &[Mishap<'_>], outputs: &[Output<'_>]) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..150 {
            self.now.wall.0 += 20;
            self.wake_after(Duration::from_millis(20));
            for (id, invocation) in std::mem::take(&mut self.invocations) {
                let mut outcome =
                    Ok(i32::from(matches!(&invocation.work, Work::Classify { action, .. } if action != "boot-id")));
                let mut output = Vec::new();
                if let Work::Run { action, arguments } = &invocation.work {
                    let line = format!("{} {action} {}", invocation.node, arguments.join(" "));
                    if mishaps.iter().any(|(start, outcome)| line.starts_with(start) && *outcome == QUEUED) {
                        self.invocations.push((id, invocation));
                        continue;
                    }
                    outcome = mishaps.iter().find(|(start, _)| line.starts_with(start)).map_or(outcome, |it| it.1);
                    let printed = outputs.iter().find(|(start, _)| line.starts_with(start)).map_or("", |it| it.1);
                    output.extend(printed.lines().map(str::to_owned));
                    lines.push(line.trim_end().to_owned());
                }
                let result = ActionResult {
                    status: outcome.ok(),
                    error: outcome.err().map(|code| Refusal::new(code, "lost", "")),
                    token: Some(invocation.token),
                    stderr: (0..output.len()).filter(|index| output[*index].starts_with("error")).collect(),
                    output,
                    ..ActionResult::new(invocation.node, None)
                };
                self.handle(Event::JobDone { id, result });
            }
        }
        lines
    }

    /// Submits a job, and returns its ID.
    pub(super) fn submit(&mut self, job: Value) -> String {
        let submitted = self.ask(ADMIN, &format!("submit-job {}", Value::from_iter([("job", job)])));
        submitted["jobs"][0]["id"].as_str().expect("an ID").to_owned()
    }

    /// Deploys a profile to n1 to n3, up to the reboot of the canary.
    pub(super) fn roll_out(&mut self, profile: &str) -> String {
        let job = self.submit(json!({"nodes": "n[1-3]", "deploy": {"profile": profile}, "canary": 1}));
        self.work();
        job
    }

    fn reboot(&mut self, nodes: &str) -> String {
        self.submit(json!({"nodes": nodes, "run": {"action": "power", "arguments": ["reboot"]}, "canary": 1}))
    }

    /// Gives an order, and returns the actions that follow.
    pub(super) fn control(&mut self, job: &str, order: &str) -> Vec<String> {
        self.prepare(&[&control(job, order)]);
        self.work()
    }

    /// Returns the state of each node of a job, once it has done what it can.
    pub(super) fn node_states(&mut self, job: &str) -> String {
        self.work();
        let found = self.ask(ADMIN, &format!(r#"jobs {{"job":"{job}","nodes":true}}"#));
        let nodes = found["jobs"][0]["nodes"].as_array().expect("nodes");
        Vec::from_iter(nodes.iter().filter_map(|node| node["state"].as_str())).join(" ")
    }

    /// Returns the message of each node of a job.
    fn node_messages(&mut self, job: &str) -> Vec<String> {
        let found = self.ask(ADMIN, &format!(r#"jobs {{"job":"{job}","nodes":true}}"#));
        let nodes = found["jobs"][0]["nodes"].as_array().expect("nodes");
        nodes.iter().map(|node| node["message"].as_str().unwrap_or_default().to_owned()).collect()
    }

    /// Returns the first result that the attached client of a job gets.
    fn first_result(&mut self, job: &str) -> Value {
        self.ask(ADMIN, &format!(r#"job-output {{"job":"{job}"}}"#))["results"][0].take()
    }

    /// Sends a request without waiting for its response.
    fn send_in_background(&mut self, line: &str) {
        self.requests += 1;
        let request = request(line);
        let id = RequestId(self.requests);
        self.handle(Event::Request { id, request, requester: None, within_ms: 10_000, entropy: Box::new([0; 40]) });
    }

    /// Powers a node off, and returns the response.
    fn power_off(&mut self, name: &str) -> String {
        self.send_in_background(&format!("run {name} power off"));
        self.work();
        format!("{:?}", self.replies.remove(0))
    }
}

fn control(job: &str, order: &str) -> String {
    format!("control-job {}", json!({"job": job, "order": order}))
}

/// Parses an action with its arguments. `-` stands for an empty one.
fn call(line: &str) -> Value {
    let words: Vec<_> = line.split(' ').map(|word| if word == "-" { "" } else { word }).collect();
    json!({"action": words[0], "arguments": words[1..]})
}

/// Returns the submission of a job as the daemon passes it on, with these actions described as built-in.
fn described(job: Value, built_in: &[&str]) -> Request {
    let job: Box<JobSpec> = serde_json::from_value(job).expect("a job");
    let describe = |line: &&str| ActionDescription {
        call: serde_json::from_value(call(line)).expect("an action"),
        is_built_in: true,
        ..ActionDescription::default()
    };
    Request::from(internal::SubmitDescribedJob {
        job,
        idempotency_key: None,
        actions: built_in.iter().map(describe).collect(),
    })
}

#[test]
fn newly_failed_units_fail_a_canary_at_every_attempt_until_they_are_accepted() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 1)]);
    let mut job = String::new();
    for _ in 0..2 {
        job = bench.roll_out("compute");
        bench.boot("n1", MUNGE);
        assert_eq!(bench.node_states(&job), "failed waiting waiting");
    }
    assert_eq!(bench.ask(ADMIN, r#"profile-settings {"nodes":"n1"}"#)["nodes"][0]["log"], "munge.service: no key");
    bench.prepare(&["set n1 deployment.ignoreunits=munge"]);
    bench.control(&job, "retry");
    bench.boot("n1", MUNGE);
    assert_eq!(bench.node_states(&job), "done running running");
}

#[test]
fn a_canary_that_has_got_the_bad_revision_ahead_of_its_rollout_still_fails() {
    for request in [ADD, STAGE] {
        let mut bench = running();
        bench.prepare(&[&image(request, 2, 1), "deploy n1 compute"]);
        bench.boot("n1", MUNGE);
        let job = bench.roll_out("compute");
        bench.boot("n1", MUNGE);
        assert_eq!(bench.node_states(&job), "failed waiting waiting", "{request}");
    }
}

#[test]
fn a_unit_that_had_failed_before_stops_a_rollout_with_the_command_that_accepts_it() {
    let mut bench = running();
    bench.boot("n1", MUNGE);
    bench.prepare(&[&image(STAGE, 2, 1)]);
    let job = bench.roll_out("compute");
    bench.boot("n1", MUNGE);
    assert_eq!(bench.node_states(&job), "failed waiting waiting");
    assert!(bench.node_messages(&job)[0].ends_with(&format!("collective jobs continue {job} n1")));
    bench.prepare(&[&format!("retry-job-nodes {}", json!({"job": job, "nodes": "n1", "skip_step": true}))]);
    assert_eq!(bench.node_states(&job), "done running running");
}

#[test]
fn a_retried_reboot_still_counts_the_units_that_it_broke() {
    let mut bench = running();
    let job = bench.reboot("n[1-2]");
    bench.work();
    for _ in 0..2 {
        bench.boot("n1", MUNGE);
        assert_eq!(bench.node_states(&job), "failed waiting");
        bench.control(&job, "retry");
    }
}

#[test]
fn a_rebooted_node_without_secrets_is_not_up() {
    // The start of a boot trusts one key, so the second boot gets no secrets.
    for (boots, expected) in [(1, "done"), (2, "failed")] {
        let mut bench = running();
        let job = bench.reboot("n1");
        bench.work();
        let mut ticket = String::new();
        for _ in 0..boots {
            ticket = bench.begin_boot("n1");
            bench.prepare(&[&format!("report n1 {ticket} host-key ssh-ed25519 {ticket}")]);
        }
        bench.prepare(&[&format!("report n1 {ticket} running")]);
        assert_eq!(bench.node_states(&job), expected);
    }
}

#[test]
fn a_job_still_requires_the_old_boot_id_after_a_failover() {
    for code in [ErrorCode::Indeterminate, ErrorCode::TryAgain] {
        let mut bench = running();
        bench.reboot("n4");
        let actions = bench.work_with(&[("n4 boot-id", Err(code))]);
        assert!(actions.len() > 1 && actions.iter().all(|line| line == "n4 boot-id"), "{actions:?}");
    }
    let mut bench = running();
    bench.reboot("n4");
    assert_eq!(bench.work_with(&[("n4 boot-id", Ok(255))])[1], "n4 power shutdown");
}

#[test]
fn of_two_jobs_that_take_a_node_at_the_same_moment_one_gives_way() {
    let mut bench = running();
    // The third job keeps both waiting, and after a restart both are admitted from the same data.
    let holder = bench.reboot("n1");
    bench.work();
    let jobs = [bench.reboot("n1"), bench.reboot("n1")];
    let holder = collective_planner::jobs::record::JobName::new(&holder, None);
    let removal = holder.put_removal(bench.core.view().documents().values());
    bench.core.write_unchecked(removal);
    bench.wake_after(Duration::ZERO);
    bench.restart_in(roster_of_one());
    let mut states = jobs.map(|job| bench.node_states(&job));
    states.sort();
    assert_eq!(states, ["running", "waiting"]);
}

#[test]
fn a_power_off_outlasts_an_older_job_until_a_retry_names_the_node() {
    let mut bench = running();
    let job = bench.reboot("n[1-3]");
    assert!(bench.power_off("n3").contains(&job));
    bench.prepare(&["rename n3 n9"]);
    bench.restart_in(roster_of_one());
    bench.boot("n1", "");
    assert_eq!(bench.work(), ["n2 power shutdown", "n2 power on"]);
    assert_eq!(bench.control(&job, "retry"), [""; 0]);
    bench.prepare(&[&format!(r#"retry-job-nodes {{"job":"{job}","nodes":"n9"}}"#)]);
    assert_eq!(bench.work(), ["n9 power shutdown", "n9 power on"]);
}

#[test]
fn a_power_off_that_is_refused_withdraws_nothing() {
    let mut bench = running();
    let job = bench.reboot("n[1-3]");
    bench.prepare(&["reserve n3"]);
    bench.power_off("n[2-3]");
    bench.boot("n1", "");
    assert_eq!(bench.node_states(&job), "done failed running");
}

#[test]
fn an_installation_spares_a_waiting_node_that_was_deployed_replaced_or_removed() {
    for (change, expected) in [
        ("set n3 custom.note=1", "running"),
        ("deploy n3 live", "failed"),
        ("set n3 net.hwaddr=02:00:00:00:00:99", "failed"),
        ("set-group rack2 deployment.storage=sdb", "failed"),
        ("remove n3", "done"),
    ] {
        let mut bench = running();
        let job = bench.roll_out("os");
        bench.prepare(&[change, "start n1 t1", "report n1 t1 done"]);
        assert_eq!(bench.node_states(&job), format!("done running {expected}"), "{change}");
        bench.expect(ADMIN, &[("start n3 t3", if expected == "running" { OK } else { NOT_FOUND })]);
    }
}

#[test]
fn a_deployment_is_disarmed_when_its_node_fails_or_its_job_is_cancelled() {
    let mut bench = running();
    let job = bench.submit(json!({"nodes": "n[1-4]", "deploy": {"profile": "os"}}));
    let lost = Err(ErrorCode::Indeterminate);
    bench.work_with(&[("n1 setboot", Ok(1)), ("n2 power boot", lost), ("n3 power boot", lost)]);
    assert_eq!(bench.node_states(&job), "failed unknown unknown done");
    bench.expect(ADMIN, &[("start n1 t1", NOT_FOUND), ("start n3 t3", OK)]);
    bench.control(&job, "cancel");
    bench.expect(ADMIN, &[("start n2 t2", NOT_FOUND), ("start n4 t4", OK), ("boot-settings n4 t4", OK)]);
    bench.expect(ADMIN, &[("start n3 again", OK), ("boot-settings n3 again", Some(ErrorCode::ProofFailed))]);
}

#[test]
fn a_job_disarms_no_deployment_but_its_own() {
    let mut bench = running();
    let job = bench.roll_out("compute");
    bench.prepare(&["deploy n1 os anyway"]);
    assert_eq!(bench.node_states(&job), "failed waiting waiting");
    bench.prepare(&["start n1 t1", "boot-settings n1 t1"]);
}

#[test]
fn a_new_overlay_pauses_a_rollout_whose_canary_has_not_tested_it() {
    let mut bench = running();
    let job = bench.roll_out("compute");
    bench.prepare(&[&image(STAGE, 1, 2)]);
    bench.boot("n1", "");
    assert_eq!(bench.node_states(&job), "done waiting waiting");
}

#[test]
fn whoever_could_start_a_job_can_pause_it() {
    let mut bench = running();
    bench.prepare(&["grant user:ann deploy rack1", "grant user:bob deploy rack1,rack2", "grant user:eve look"]);
    let job = bench.roll_out("compute");
    let show = format!(r#"jobs {{"job":"{job}"}}"#);
    for user in ["ann", "eve"] {
        bench.expect(user, &[(&control(&job, "pause"), DENIED)]);
    }
    assert_eq!(bench.ask("ann", &show)["jobs"], json!([]));
    bench.expect("bob", &[(&control(&job, "pause"), OK), (&control(&job, "resume"), DENIED)]);
    assert_eq!(bench.ask("bob", &show)["jobs"][0]["id"], job);
}

#[test]
fn a_power_off_withdraws_the_queued_step_of_its_own_node() {
    let mut bench = running();
    bench.reboot("n1");
    bench.work_with(&[("n1 power on", QUEUED)]);
    let (queued, _) = bench.invocations.remove(0);
    for (name, is_withdrawn) in [("n2", false), ("n1", true)] {
        bench.power_off(name);
        assert_eq!(bench.withdrawn.contains(&queued), is_withdrawn, "{name}");
    }
}

#[test]
fn the_failed_units_of_a_first_boot_are_new_if_a_rollout_spreads_its_revision() {
    for (nodes, expected) in [("n4,n5", "failed waiting"), ("n4", "done")] {
        let mut bench = running();
        bench.prepare(&[&image(ADD, 2, 1), "rename n1 n5", "set n4 deployment.profile=compute"]);
        bench.boot("n4", MUNGE);
        let job = bench.submit(json!({"nodes": nodes, "deploy": {"profile": "compute"}, "canary": 1}));
        bench.work();
        bench.boot("n4", MUNGE);
        assert_eq!(bench.node_states(&job), expected);
    }
}

#[test]
fn a_rollout_disarms_the_older_installers_of_its_nodes_at_once() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 1), "deploy n2,n4 compute/wipe", "deploy n3 compute/disk"]);
    bench.roll_out("compute");
    bench.expect(ADMIN, &[("start n2 t2", NOT_FOUND), ("start n3 t3", NOT_FOUND), ("start n4 t4", OK)]);
    assert_eq!(bench.all_served(), ["system2", "original", "original"]);
}

#[test]
fn a_firmware_update_must_be_the_operation_of_its_job_and_reboots_in_one_way() {
    let update = |last: &str| json!({"action": "firmware-install", "arguments": ["http://a/b", "", "", "", last]});
    let other = json!({"action": "drain"});
    for (job, outcome) in [
        (json!({"nodes": "n1", "run": update(""), "before": other, "boot": true}), OK),
        // This form is valid, but needs the shipped actions, which the bench lacks.
        (json!({"nodes": "n1", "run": update("reboot")}), Some(ErrorCode::VersionMismatch)),
        (json!({"nodes": "n1", "run": other, "before": update("")}), USAGE),
        (json!({"nodes": "n1", "run": update("reboot"), "boot": true}), USAGE),
        (json!({"nodes": "n1", "run": update("rebot")}), USAGE),
    ] {
        running().expect(ADMIN, &[(&format!("submit-job {}", json!({ "job": job })), outcome)]);
    }
}
