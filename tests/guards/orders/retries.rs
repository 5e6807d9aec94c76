//! What `resume`, `retry` and `continue` change on the nodes that have not succeeded.

use collective_db::internal_keys::REJECTED_REVISIONS;
use collective_planner::jobs::record::CANCELLED_JOBS;

use super::*;
use crate::revisions::TO_ALL;

/// Rolls the overlay 2 out until the canary n1 has failed its check. Returns the ID of the job too.
fn failed_check(operation: &str) -> (Bench, String) {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 1, 2)]);
    let mut job = json!({"nodes": "n[1-2]", "check": call("probe"), "canary": 1});
    match operation {
        "os-sync" => job["run"] = call(operation),
        profile => job["deploy"] = json!({"profile": profile}),
    }
    let job = bench.submit(job);
    bench.work_with(&[("n1 probe", QUEUED)]);
    match operation {
        "os" => bench.prepare(&["start n1 t1", "report n1 t1 done"]),
        _ => bench.boot("n1", ""),
    }
    assert_eq!(bench.work_with(&[("n1 probe", Ok(1))]), ["n1 probe"]);
    (bench, job)
}

fn has_rejection(bench: &Bench) -> bool {
    bench.value("n1", REJECTED_REVISIONS).is_some_and(|revisions| revisions.contains("compute"))
}

#[test]
fn a_retry_with_a_new_revision_starts_over_but_never_installs_twice() {
    for (operation, first) in [("compute", "n1 setboot network"), ("os-sync", "n1 os-sync"), ("os", "n1 probe")] {
        let (mut bench, job) = failed_check(operation);
        bench.prepare(&[&image(STAGE, 1, 3), "add-profile os install CORRECTED"]);
        assert_eq!(bench.control(&job, "retry")[0], first);
    }
}

#[test]
fn a_revision_stays_rejected_unless_its_own_check_is_retried() {
    for (overlay, order, expected) in [(2, "resume", true), (2, "retry", false), (3, "retry", true)] {
        let (mut bench, job) = failed_check("compute");
        bench.prepare(&[&image(STAGE, 1, overlay), &control(&job, order)]);
        assert_eq!(has_rejection(&bench), expected, "{overlay} {order}");
    }
}

#[test]
fn the_retry_of_an_unrelated_job_leaves_a_revision_rejected() {
    let (mut bench, _) = failed_check("compute");
    let other = bench.submit(json!({"nodes": "n1", "run": call("repair")}));
    bench.work_with(&[("n1", Ok(1))]);
    bench.prepare(&[&control(&other, "retry")]);
    assert!(has_rejection(&bench));
}

#[test]
fn continuing_after_an_unknown_reset_leaves_the_node_armed() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n1", "deploy": {"profile": "os"}}));
    bench.work_with(&[("n1 power boot", Err(ErrorCode::Indeterminate))]);
    bench.prepare(&[&format!(r#"retry-job-nodes {{"job":"{job}","skip_step":true}}"#)]);
    bench.expect(ADMIN, &[("start n1 t1", OK)]);
}

#[test]
fn cancelling_a_sync_does_not_take_back_the_revision_that_its_failed_canary_runs() {
    let (mut bench, job) = failed_check("os-sync");
    bench.control(&job, "cancel");
    assert_eq!(bench.all_served(), ["overlay2", "original", "original"]);
}

#[test]
fn a_plain_retry_overrules_the_power_off_of_a_node_that_the_job_has_worked_on() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-2]", "run": call("power on"), "canary": 1}));
    bench.work_with(&[("n1", Ok(1))]);
    bench.power_off("n1");
    assert_eq!(bench.control(&job, "resume"), ["n2 power on", "n2 boot-id"]);
    assert!(bench.value("n1", CANCELLED_JOBS).is_some(), "only a retry gives the node back");
    assert_eq!(bench.control(&job, "retry"), ["n1 power on", "n1 boot-id"]);
}

#[test]
fn a_job_whose_profile_was_replaced_during_its_canary_can_be_stopped_but_not_resumed() {
    let mut bench = deployable();
    let job = bench.submit(json!({"nodes": "n[1-2]", "deploy": {"profile": "live"}, "canary": 1, "anyway": true}));
    bench.work_with(&[("n1 power boot", QUEUED)]);
    bench.prepare(&["add-profile live diskless CORRECTED"]);
    for (order, outcome) in [("pause", OK), ("resume", Some(ErrorCode::ConditionFailed)), ("cancel", OK)] {
        bench.expect(ADMIN, &[(&control(&job, order), outcome)]);
        bench.work_with(&[("n1 power boot", QUEUED)]);
    }
}

#[test]
fn a_plain_retry_picks_up_a_skipped_node_only_if_it_is_on_again() {
    for (events, expected) in
        [("off", "failed"), ("off on", "running"), ("off boot", "running"), ("off on off", "failed")]
    {
        for is_skipped_first in [true, false] {
            let mut bench = running();
            let job = bench.reboot("n[1-2]");
            bench.work();
            for event in events.split(' ') {
                if event == "boot" {
                    bench.boot("n2", "");
                    continue;
                }
                bench.send_in_background(&format!("run n2 power {event}"));
                bench.work();
                bench.replies.clear();
            }
            bench.boot("n1", if is_skipped_first { "" } else { MUNGE });
            assert_eq!(bench.node_states(&job), if is_skipped_first { "done failed" } else { "failed waiting" });
            bench.control(&job, "retry");
            bench.boot("n1", "");
            assert_eq!(bench.node_states(&job), format!("done {expected}"), "{events}");
        }
    }
}

#[test]
fn nodes_that_drain_while_a_job_accepts_another_overlay_wait_for_its_new_canary() {
    let mut bench = running();
    let draining = [("n2 drain", QUEUED), ("n3 drain", QUEUED)];
    bench.prepare(&[&image(STAGE, 2, 1)]);
    let job = bench
        .submit(json!({"nodes": "n[1-3]", "deploy": {"profile": "compute"}, "canary": 1, "before": call("drain")}));
    bench.work();
    bench.boot("n1", "");
    bench.work_with(&draining);
    bench.prepare(&[&image(TO_ALL, 2, 2)]);
    bench.work_with(&draining);
    bench.control(&job, "resume");
    assert_eq!(bench.node_states(&job), "done running waiting");
    assert_eq!(bench.all_served(), ["system2+overlay2", "system2+overlay2", "overlay2"]);
}

#[test]
fn a_plain_sync_passes_the_drain_of_a_job_but_not_its_operation() {
    for (step, is_synced) in [("n1 drain", true), ("n1 repair", false)] {
        let mut bench = running();
        bench.submit(json!({"nodes": "n1", "before": call("drain"), "run": call("repair")}));
        bench.work_with(&[(step, QUEUED)]);
        bench.send_in_background("run n1 os-sync all");
        bench.send_in_background("run n1 power reset");
        assert_eq!(bench.work_with(&[(step, QUEUED)]), Vec::from_iter(is_synced.then_some("n1 os-sync all")));
    }
}
