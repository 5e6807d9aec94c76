//! Which reports of a node a job accepts as the success of its own reboot.

use super::*;

#[test]
fn failed_units_do_not_fail_a_reboot_that_is_no_rollout() {
    let mut bench = running();
    let job = bench.submit(json!({"nodes": "n1", "run": call("power reboot")}));
    bench.work();
    bench.boot("n1", MUNGE);
    assert_eq!(bench.node_states(&job), "done");
}

#[test]
fn a_unit_that_broke_on_one_node_is_not_new_on_another_that_had_it_from_its_first_boot() {
    let mut bench = deployable();
    bench.prepare(&[&image(ADD, 1, 1), "deploy n[1-2] compute"]);
    bench.boot("n1", "");
    bench.boot("n2", MUNGE);
    let job = bench.reboot("n[1-2]");
    bench.work();
    bench.boot("n1", MUNGE);
    bench.work();
    assert_eq!(bench.control(&job, "resume"), ["n2 power shutdown", "n2 power on"]);
    bench.boot("n2", MUNGE);
    assert_eq!(bench.node_states(&job), "failed done");
}

#[test]
fn a_boot_between_the_arming_and_the_reset_does_not_complete_a_deployment() {
    let mut bench = running();
    let job = bench.submit(json!({"nodes": "n1", "deploy": {"profile": "compute"}, "canary": 1}));
    bench.work_with(&[("n1 setboot", QUEUED)]);
    for expected in ["running", "done"] {
        bench.boot("n1", "");
        assert_eq!(bench.node_states(&job), expected);
    }
}

#[test]
fn a_canary_that_boots_another_overlay_than_that_of_its_job_fails() {
    let mut bench = running();
    bench.prepare(&[&image(STAGE, 1, 2)]);
    let job = bench.roll_out("compute");
    bench.prepare(&[r#"roll-back-profile {"profile":"compute","overlay":true}"#]);
    bench.boot("n1", "");
    assert_eq!(bench.node_states(&job), "failed waiting waiting");
}
