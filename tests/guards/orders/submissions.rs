//! What the submission of a job refuses, which steps it chooses, and what its preview warns of.

use collective_api::call;
use collective_db::internal_keys::{DEPLOYMENT, ERASE_CONSENT};
use collective_planner::planning::{Plan, Subject};
use collective_types::roster::testing::site;

use super::*;

const UPDATE: &str = "firmware-install http://a/b - BIOS";

/// Returns a job for n1 with an operation and further options.
fn job(operation: &str, mut options: Value) -> Value {
    options["nodes"] = json!("n1");
    options["run"] = call(operation);
    options
}

/// Returns the preview of a job as text, with its steps and warnings.
fn preview(bench: &mut Bench, job: Value, built_in: &[&str]) -> String {
    let question = Box::new(described(job, built_in));
    let mut preview = json!(bench.send(ADMIN, Request::Preview(call::Preview { question })).expect("the job is valid"));
    // It repeats the notes.
    preview["note_details"].take();
    preview.to_string()
}

#[test]
fn only_a_shell_job_takes_arguments_per_node_and_refuses_to_pace_a_reboot() {
    let mut bench = deployable();
    for (operation, options, outcome) in [
        ("shell - reboot", json!({"at_once": 1}), USAGE),
        ("shell - reboot", json!({"at_once": 1, "anyway": true}), OK),
        ("shell - reboot", json!({}), OK),
        ("shell", json!({"canary": 1, "node_arguments": {"n1": ["", "reboot"]}}), USAGE),
        ("shell", json!({"canary": 1, "node_arguments": {"n1": ["", "uptime"]}}), OK),
        ("repair - reboot", json!({"at_once": 1}), OK),
        ("power status", json!({"node_arguments": {"n1": ["off"]}}), USAGE),
    ] {
        bench.expect(ADMIN, &[(&format!("preview submit-job {}", json!({"job": job(operation, options)})), outcome)]);
    }
}

#[test]
fn the_refusal_of_a_reboot_or_update_around_the_operation_names_it() {
    let mut bench = deployable();
    for action in ["power reboot", "firmware-install"] {
        let refusal = bench.send(ADMIN, described(job("repair", json!({"after": call(action)})), &[]));
        assert!(refusal.expect_err("it is invalid").message.contains(&format!("`{action}`")));
    }
}

#[test]
fn a_preview_recognizes_an_idempotency_key_that_is_in_use() {
    let submit = |action| format!("submit-job {}", json!({"job": job(action, json!({})), "idempotency_key": "k"}));
    let mut bench = deployable();
    bench.prepare(&[&submit("repair")]);
    assert_eq!(bench.ask(ADMIN, &format!("preview {}", submit("repair")))["changed"], false);
    bench.expect(ADMIN, &[(&format!("preview {}", submit("other")), EXISTS)]);
}

#[test]
fn only_built_in_actions_get_further_steps() {
    let mut bench = deployable();
    for (operation, built_in, steps) in [
        ("power cycle", "power", "n1: power status, power off, power on"),
        ("power cycle", "identify on", "n1: power cycle"),
        (UPDATE, UPDATE, "n1: read the BMC, compare, firmware-install"),
        (UPDATE, "power", "n1: firmware-install"),
        ("identify on", "identify on", "n1: identify on"),
    ] {
        let shown = preview(&mut bench, job(operation, json!({"at_once": 1})), &[built_in]);
        assert!(shown.contains(steps), "{shown}");
    }
}

#[test]
fn a_preview_warns_of_host_firmware_that_no_reboot_tries() {
    let mut bench = deployable();
    for (operation, boot, warns) in [
        (UPDATE, false, true),
        (UPDATE, true, false),
        ("firmware-install http://a/b - BIOS - reboot", false, false),
        ("firmware-install http://a/b - bmc", false, false),
        ("repair", false, false),
        ("bios-apply reboot", true, false),
    ] {
        let shown = preview(&mut bench, job(operation, json!({"boot": boot})), &[operation]);
        assert_eq!(shown.contains("without --reboot"), warns, "{shown}");
    }
}

#[test]
fn a_preview_names_an_older_job_on_the_same_node_once() {
    for (older, warning) in [("power on", "this withdraws n1"), ("repair", "has not finished 1 node")] {
        let mut bench = deployable();
        let older = bench.submit(job(older, json!({})));
        let shown = preview(&mut bench, job("power off", json!({})), &[]);
        assert!(shown.contains(warning) && shown.matches(&older).count() == 1, "{shown}");
    }
}

#[test]
fn only_a_deployment_cancels_older_installers_and_spares_those_in_progress() {
    let mut bench = deployable();
    bench.prepare(&["deploy n[1-2] os", "start n2 t2"]);
    bench.submit(json!({"nodes": "n3", "deploy": {"profile": "os"}, "canary": 1}));
    bench.work();
    for (name, cancels) in [("n1", true), ("n2", false), ("n3", false), ("n4", false)] {
        let job = json!({"nodes": name, "deploy": {"profile": "live"}, "canary": 1, "anyway": true});
        assert_eq!(preview(&mut bench, job, &[]).contains("this cancels"), cancels, "{name}");
    }
    bench.submit(job("repair", json!({})));
    bench.expect(ADMIN, &[("start n1 t1", OK)]);
}

#[test]
fn neither_a_submission_nor_an_order_writes_to_the_nodes_of_a_partitioned_site() {
    let mut bench = deployable();
    let older = bench.submit(json!({"nodes": "n[1-2]", "deploy": {"profile": "os"}}));
    bench.work_with(&[("n2 power boot", Err(ErrorCode::Indeterminate))]);
    bench.restart_with_m2(Role::Nonvoting);
    let north = site("north", &[2], &["n2", "n4"]);
    let changes = [Change::AddSite { site: north.clone() }, Change::CompleteSite { name: north.name }];
    let next = |roster: Roster, change| roster.next(change, WallTime(0)).expect("the site can be added");
    bench.restart_in(changes.iter().fold(bench.core.view().roster().clone(), next));

    let armed = bench.value("n2", DEPLOYMENT).map(str::to_owned);
    bench.prepare(&[&control(&older, "cancel")]);
    assert_eq!(bench.value("n2", DEPLOYMENT), armed.as_deref());
    bench.submit(json!({"nodes": "n[3-4]", "deploy": {"profile": "os"}}));
    assert_eq!(["n3", "n4"].map(|name| bench.value(name, ERASE_CONSENT).is_some()), [true, false]);
}

#[test]
fn a_paced_shell_job_recognizes_the_usual_commands_that_reboot() {
    let mut bench = deployable();
    for (command, outcome) in [
        ("systemctl kexec", USAGE),
        ("doas systemctl soft-reboot", USAGE),
        ("nohup setsid shutdown --reboot", USAGE),
        ("sync\nexec telinit 6", USAGE),
        ("needs-restarting -r || (reboot)", USAGE),
        ("if true; then reboot; fi", USAGE),
        ("if true; then sync; else reboot; fi", USAGE),
        ("systemctl restart munge", OK),
        ("telinit 3", OK),
    ] {
        let job = json!({"nodes": "n1", "run": {"action": "shell", "arguments": ["", command]}, "at_once": 1});
        bench.expect(ADMIN, &[(&format!("preview submit-job {}", json!({ "job": job })), outcome)]);
    }
}

#[test]
fn power_on_awaits_its_nodes_only_in_a_rollout_of_several_without_a_check_and_after_an_upgrade() {
    let bench = deployable();
    let mgt2 = || vec![MemberName::new("mgt2").expect("a valid name")];
    for (nodes, mut spec, outdated, unknown, waits) in [
        ("n[1-2]", json!({"canary": 1}), vec![], vec![], true),
        ("n[1-2]", json!({"max_failures": 1}), vec![], vec![], true),
        ("n1", json!({"canary": 1}), vec![], vec![], false),
        ("n[1-2]", json!({"at_once": 1}), vec![], vec![], false),
        ("n[1-2]", json!({"canary": 1, "check": call("probe")}), vec![], vec![], false),
        ("n[1-2]", json!({"canary": 1}), mgt2(), vec![], false),
        ("n[1-2]", json!({"canary": 1}), vec![], mgt2(), false),
    ] {
        spec["nodes"] = json!(nodes);
        spec["run"] = call("power on");
        let mut planner = snapshots::planner_of(&bench);
        planner.pending_upgrades.outdated = outdated;
        planner.pending_upgrades.unknown = unknown;
        let question = Box::new(described(spec.clone(), &["power on"]));
        let plan = planner.run(Subject::Request(Request::Preview(call::Preview { question })));
        let Plan::Reply(Response::Done(preview)) = plan else { panic!("{plan:?}") };
        assert_eq!(preview.changes.concat().contains("wait for the new boot"), waits, "{spec}");
    }
}

#[test]
fn a_failed_bmc_change_pauses_its_job_only_if_other_nodes_wait() {
    for (nodes, states, is_paused) in [("n1", "failed", false), ("n[1-2]", "failed waiting", true)] {
        let mut bench = deployable();
        bench.prepare(&["set n[1-2] bmc=192.0.2.{n1}"]);
        let job = bench.submit(json!({"nodes": nodes, "run": call("bmcnetwork apply")}));
        bench.work_with(&[("n1 bmcnetwork", Ok(1))]);
        assert_eq!(bench.node_states(&job), states);
        assert_eq!(bench.ask(ADMIN, &format!(r#"jobs {{"job":"{job}"}}"#))["jobs"][0]["state"] == "paused", is_paused);
    }
}

#[test]
fn only_its_owner_and_administrators_control_a_job_or_read_its_output() {
    let mut bench = deployable();
    bench.prepare(&[
        "grant user:ann switch",
        "grant user:bob switch",
        "grant user:eve deploy,edit",
        "grant user:joe all",
    ]);
    let submit = format!("submit-job {}", json!({"job": job("power off", json!({}))}));
    let job = bench.ask("ann", &submit)["jobs"][0]["id"].as_str().expect("an ID").to_owned();
    let mut requests = Vec::from(["resume", "retry", "cancel"].map(|order| control(&job, order)));
    requests.extend(["abort-job", "retry-job-nodes", "job-output"].map(|kind| format!(r#"{kind} {{"job":"{job}"}}"#)));
    for line in &requests {
        let may = |user| bench.core.view().check_rights(&person(user), &request(line)).is_ok();
        assert_eq!(["ann", "bob", "eve", "joe"].map(may), [true, false, false, true], "{line}");
    }
}

#[test]
fn anyway_deploys_no_failed_version_returns_to_no_older_overlay_and_resets_no_shared_bmc() {
    let deployments = |nodes: &str, profile: &str, anyway: bool| {
        let job = json!({"nodes": nodes, "deploy": {"profile": profile}, "anyway": anyway});
        let direct = json!({"nodes": nodes, "profile": profile, "anyway": anyway});
        [format!("submit-job {}", json!({ "job": job })), format!("deploy {direct}")]
    };
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 2, 2), "deploy n1 compute", "set n[3-4] bmc=192.0.2.1"]);
    bench.boot("n1", MUNGE);
    for anyway in [false, true] {
        for line in deployments("n2", "compute", anyway) {
            bench.expect(ADMIN, &[(&line, Some(ErrorCode::ConditionFailed))]);
        }
        for line in deployments("n1", "compute@released", anyway) {
            bench.expect(ADMIN, &[(&line, NEEDS_FORCE)]);
        }
        bench.expect(ADMIN, &[(&deployments("n3", "live", anyway)[0], BAD_DATA)]);
    }
    bench.expect(ADMIN, &[("deploy n1 compute/wipe@released", OK)]);
}
