//! The steps that a power-off, a deployment or its cancellation takes from an older job, and those that it leaves.

use super::*;

/// Starts a job that would power n1 to n3 on, and pauses it. Returns its ID too.
fn paused_power_on() -> (Bench, String) {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-3]", "run": call("power on"), "canary": 1}));
    bench.work_with(&[("n1", Ok(1))]);
    (bench, job)
}

#[test]
fn a_drained_node_returns_to_service_when_its_deployment_is_cancelled_or_replaced() {
    for order in ["cancel n1", "deploy n1 live anyway"] {
        let mut bench = deployable();
        let job =
            json!({"nodes": "n1", "deploy": {"profile": "os"}, "before": call("drain"), "after": call("undrain")});
        bench.submit(job);
        bench.work_with(&[("n1 drain", QUEUED)]);
        bench.prepare(&[order]);
        assert_eq!(bench.work(), ["n1 drain", "n1 undrain"], "{order}");
    }
}

#[test]
fn a_later_deployment_does_not_leave_a_rebooting_node_off() {
    let mut bench = deployable();
    bench.reboot("n1");
    bench.work_with(&[("n1 power shutdown", QUEUED)]);
    bench.prepare(&["deploy n1 live anyway"]);
    assert_eq!(bench.work(), ["n1 power shutdown", "n1 power on"]);
}

#[test]
fn a_cancellation_that_comes_after_the_installation_does_not_fail_the_node() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n1", "deploy": {"profile": "os"}, "canary": 1}));
    bench.work_with(&[("n1 power boot", QUEUED)]);
    bench.prepare(&["start n1 t1", "report n1 t1 done", "cancel n1"]);
    assert_eq!(bench.node_states(&job), "done");
}

#[test]
fn an_action_that_powers_its_own_node_off_withdraws_only_other_nodes() {
    let (mut bench, job) = paused_power_on();
    bench.send_in_background(r#"run {"nodes":"n[2-3]","action":"power","arguments":["off"],"part_of":"n3"}"#);
    bench.work();
    bench.replies.clear();
    assert_eq!(bench.control(&job, "resume"), ["n3 power on", "n3 boot-id"]);
}

#[test]
fn the_cause_stays_the_last_line_of_a_failed_power_off() {
    let (mut bench, _) = paused_power_on();
    bench.send_in_background("run n2 power off");
    bench.work_with_output(&[("n2", Ok(1))], &[("n2", "error: busy")]);
    assert_eq!(json!(bench.replies[0])["results"][0]["output"], json!(["error: busy"]));
}

#[test]
fn a_power_off_leaves_a_queued_query_alone() {
    let mut bench = deployable();
    bench.reboot("n1");
    bench.work_with(&[("n1 boot-id", QUEUED)]);
    let (query, _) = bench.invocations.remove(0);
    bench.power_off("n1");
    assert!(!bench.withdrawn.contains(&query));
}

/// Powers a node off while no write of the database completes, and returns after how many whole leases that starts.
fn leases_until_power_off(bench: &mut Bench, name: &str) -> Option<u32> {
    bench.send_in_background(&format!("run {name} power off"));
    for tenths in 0..40 {
        let mut event = Event::Wake;
        if let Some((id, invocation)) = bench.invocations.pop() {
            if matches!(invocation.work, Work::Run { .. }) {
                return Some(tenths / 10);
            }
            // The daemon classifies the action as a change, and writes its audit record.
            let status = Some(i32::from(matches!(invocation.work, Work::Classify { .. })));
            event = Event::JobDone { id, result: ActionResult { status, ..ActionResult::new(invocation.node, None) } };
        }
        bench.now.boot = bench.now.boot + roster_of_one().timing.lease() / 10;
        let mut effects = bench.driver.core.handle(event, bench.driver.now);
        effects.retain(|effect| !matches!(effect, Effect::Save { .. }));
        bench.perform(effects);
    }
    None
}

#[test]
fn a_power_off_waits_up_to_two_leases_for_its_withdrawal_to_be_stored() {
    for (name, leases) in [("n4", 0), ("n2", 2)] {
        assert_eq!(leases_until_power_off(&mut paused_power_on().0, name), Some(leases), "{name}");
    }
}

#[test]
fn a_power_off_does_not_withdraw_a_node_that_has_taken_the_name_of_its_target() {
    let (mut bench, job) = paused_power_on();
    bench.send_in_background("run n1,n2,n4 power off");
    bench.prepare(&["rename n2 n9", "rename n3 n2"]);
    bench.work();
    bench.replies.clear();
    assert_eq!(bench.control(&job, "resume"), ["n9 power on", "n9 boot-id", "n2 power on"]);
}

#[test]
fn a_shutdown_outlasts_an_older_job_like_a_power_off() {
    for (command, stays_off) in [("off", true), ("shutdown", true), ("reset", false)] {
        let (mut bench, job) = paused_power_on();
        bench.send_in_background(&format!("run n2 power {command}"));
        bench.work();
        assert_eq!(json!(bench.replies.remove(0)).to_string().contains(&job), stays_off, "{command}");
        bench.restart_in(roster_of_one());
        assert_eq!(bench.control(&job, "resume") == ["n3 power on", "n3 boot-id"], stays_off, "{command}");
    }
}

#[test]
fn a_job_that_powers_off_or_shuts_down_outlasts_an_older_job() {
    for (operation, stays_off) in [("power off", true), ("power shutdown", true), ("identify on", false)] {
        let (mut bench, job) = paused_power_on();
        bench.submit(json!({"nodes": "n2", "run": call(operation)}));
        bench.work();
        assert_eq!(bench.control(&job, "resume") == ["n3 power on", "n3 boot-id"], stays_off, "{operation}");
    }
}

#[test]
fn a_power_off_prevents_the_power_on_after_an_interrupted_reset() {
    for (name, expected) in [("n2", &["n1 power reset", "n1 power on"][..]), ("n1", &["n1 power reset"])] {
        let mut bench = deployable();
        bench.submit(json!({"nodes": "n1", "run": call("power reset")}));
        bench.work_with(&[("n1 power reset", QUEUED)]);
        bench.send_in_background(&format!("run {name} power off"));
        bench.work_with(&[("n1 power reset", QUEUED)]);
        assert_eq!(bench.work_with(&[("n1 power reset", Err(ErrorCode::TimedOut))]), expected);
    }
}

#[test]
fn a_cancellation_or_deployment_names_the_job_that_loses_the_node() {
    let mut bench = deployable();
    let job = bench.roll_out("os");
    assert!(bench.notes("cancel n2").contains(&format!("job {job} no longer deploys 1 node")));
    assert!(bench.warnings("deploy n3 live").contains(&format!("withdraws n3 from the older job {job}")));
}
