//! What a job checks again before each step: the owner's rights, the consent, the versions and other jobs.

use super::*;

#[test]
fn a_revoked_right_fails_only_the_nodes_that_the_job_has_touched() {
    for (before, expected) in [(Value::Null, "waiting"), (call("identify on"), "failed")] {
        let mut bench = deployable();
        bench.prepare(&["grant user:ann switch"]);
        let job = json!({"job": {"nodes": "n1", "run": call("power reboot"), "before": before}});
        let job = bench.ask("ann", &format!("submit-job {job}"))["jobs"][0]["id"].take();
        bench.work_with(&[("n1 boot-id", QUEUED)]);
        bench.prepare(&["revoke user:ann switch"]);
        assert_eq!(bench.work(), ["n1 boot-id"]);
        assert_eq!(bench.node_states(job.as_str().expect("an ID")), expected);
    }
}

#[test]
fn the_steps_after_an_installation_need_no_consent_to_erase() {
    let mut bench = deployable();
    bench.submit(json!({"nodes": "n1", "deploy": {"profile": "os"}, "check": call("probe"), "after": call("undrain")}));
    bench.work();
    bench.prepare(&["start n1 t1", "report n1 t1 done"]);
    bench.work_with(&[("n1 probe", QUEUED)]);
    bench.prepare(&["set n1 deployment.storage=sdb"]);
    assert_eq!(bench.work(), ["n1 probe", "n1 undrain"]);
}

#[test]
fn a_job_keeps_the_node_that_it_has_drained_when_another_one_forces_its_way_in() {
    let mut bench = running();
    bench.submit(json!({"nodes": "n1", "before": call("drain"), "run": call("repair")}));
    bench.work_with(&[("n1 drain", QUEUED)]);
    bench.submit(json!({"nodes": "n1", "run": call("power reboot"), "anyway": true}));
    bench.work_with(&[("n1 drain", QUEUED)]);
    assert_eq!(bench.work(), ["n1 drain", "n1 repair"]);
}

#[test]
fn a_new_overlay_pauses_only_a_job_that_tests_overlays() {
    for (action, overlay, expected) in
        [("os-sync", 3, "done waiting"), ("os-sync", 1, "done done"), ("repair", 3, "done done")]
    {
        let mut bench = running();
        bench.prepare(&[&image(STAGE, 1, overlay)]);
        let job = bench.submit(json!({"nodes": "n[1-2]", "run": call(action), "canary": 1}));
        bench.work_with(&[("n1", QUEUED)]);
        bench.prepare(&[&image(STAGE, 1, 2)]);
        assert_eq!(bench.node_states(&job), expected);
    }
}
