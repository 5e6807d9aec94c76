//! What a job stores about each node, and what it passes to its attached client.

use super::*;

#[test]
fn the_standard_output_of_a_failed_check_is_stored_only_if_it_cannot_be_secret() {
    for (check, expected) in [("health", "fan 2"), ("bios-drift", "fan 2"), ("probe", "")] {
        let mut bench = deployable();
        let job = bench.submit(json!({"nodes": "n[1-2]", "run": call("repair"), "check": call(check)}));
        let mishaps = [("n1 repair", Ok(0)), ("n2 repair", Ok(0)), ("n", Ok(1))];
        bench.work_with_output(&mishaps, &[("n1", "fan 2"), ("n2", "fan 2\nerror: busy")]);
        assert_eq!(bench.node_messages(&job), [expected, "error: busy"], "{check}");
    }
}

#[test]
fn the_state_of_a_failed_node_does_not_show_everybody_what_a_shell_command_has_printed() {
    for (action, is_shown) in [("repair", true), ("shell - false", false)] {
        let mut bench = deployable();
        bench.submit(json!({"nodes": "n1", "run": call(action), "canary": 1}));
        bench.work_with_output(&[("n1", Ok(1))], &[("n1", "error: hunter2")]);
        assert_eq!(bench.ask(ADMIN, r#"machines {"nodes":"n1"}"#).to_string().contains("hunter2"), is_shown);
    }
}

#[test]
fn the_client_gets_the_result_of_the_failed_step_and_not_that_of_the_clean_up() {
    for (fails_over, expected) in [(false, json!(["trying", "error: busy"])), (true, json!(["error: busy"]))] {
        let mut bench = deployable();
        let job = bench.submit(json!({
            "nodes": "n1", "deploy": {"profile": "os"}, "attached": true,
            "before": call("identify on"), "after": call("identify off"),
        }));
        let mishaps = [("n1 setboot", Ok(7)), ("n1 identify off", QUEUED)];
        bench.work_with_output(&mishaps, &[("n1 setboot", "trying\nerror: busy")]);
        if fails_over {
            bench.invocations.clear();
            bench.restart_in(roster_of_one());
        }
        bench.work();
        let result = bench.first_result(&job);
        assert_eq!((&result["status"], &result["output"]), (&json!(7), &expected));
    }
}

#[test]
fn the_client_learns_that_the_check_has_failed_and_not_the_operation() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n1", "run": call("repair"), "check": call("probe"), "attached": true}));
    bench.work_with_output(&[("n1 probe", Ok(3))], &[("n1 repair", "repaired")]);
    let result = bench.first_result(&job);
    assert_eq!(result["output"], json!(["repaired"]));
    assert_eq!(result["error"]["message"], "check: probe failed: exit status 3");
}

#[test]
fn a_custom_bios_action_is_followed_by_a_reboot_and_one_comparison() {
    let mut bench = deployable();
    let job = json!({"nodes": "n1", "run": call("bios-apply reboot"), "check": call("probe"), "attached": true});
    let job = bench.submit(job);
    for boot_id in ["old", "new"] {
        bench.work_with_output(&[], &[("n1 boot-id", boot_id)]);
    }
    assert_eq!(bench.first_result(&job)["output"], json!(["rebooted", "the BIOS settings are as desired"]));
}

#[test]
fn a_job_shows_which_nodes_were_removed_or_wait_after_their_before_step() {
    let mut bench = deployable();
    let job = bench.submit(json!({
        "nodes": "n[1-4]", "before": call("drain"), "run": call("repair"), "check": call("probe"),
        "at_once": 1, "max_failures": 9,
    }));
    bench.prepare(&["remove n3"]);
    let mishaps = [("n2 probe", Ok(1)), ("n4 drain", QUEUED)];
    for order in ["retry", "pause"] {
        bench.work_with(&mishaps);
        bench.prepare(&[&control(&job, order)]);
    }
    assert_eq!(bench.node_states(&job), "done waiting done waiting");
    assert_eq!(bench.node_messages(&job), ["", "", "skipped: the node was removed", "--before has run"]);
}

#[test]
fn the_client_gets_a_successful_result_for_a_node_that_was_removed() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-2]", "run": call("repair"), "at_once": 1, "attached": true}));
    bench.prepare(&["remove n2"]);
    bench.work();
    let result = &bench.ask(ADMIN, &format!(r#"job-output {{"job":"{job}"}}"#))["results"][1];
    assert_eq!((&result["status"], &result["output"]), (&json!(0), &json!(["skipped: the node was removed"])));
}

#[test]
fn the_client_learns_which_action_around_the_operation_has_failed() {
    for step in ["before", "after"] {
        let mut bench = deployable();
        let job = bench.submit(json!({"nodes": "n1", "run": call("repair"), step: call("notify"), "attached": true}));
        bench.work_with(&[("n1 notify", Ok(3))]);
        assert_eq!(bench.first_result(&job)["error"]["message"], format!("{step}: notify failed: exit status 3"));
    }
}
