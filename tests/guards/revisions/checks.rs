//! A staged version is released only after the check of its job, and a failed check outlasts other syncs.

use super::transcript::play;
use super::*;
use crate::orders::QUEUED;

/// Stages `slurm`, and rolls it out to all nodes until only their checks remain. Returns the job.
fn roll_out_until_checks(bench: &mut Bench, is_sync: bool) -> String {
    bench.prepare(&[&slurm(STAGE, 2)]);
    let mut job = json!({"nodes": "n[1-3]", "at_once": 3, "check": {"action": "probe"}, "after": {"action": "resume"}});
    if is_sync {
        job["run"] = json!({"action": "os-sync"});
    } else {
        job["deploy"] = json!({"profile": "compute"});
    }
    let job = bench.submit(job);
    let checks = ["n1 probe", "n2 probe", "n3 probe"].map(|probe| (probe, QUEUED));
    bench.work_with(&checks);
    for name in ["n1", "n2", "n3"] {
        if is_sync { bench.sync(name) } else { bench.boot(name, "") }
    }
    bench.work_with(&checks);
    job
}

fn is_released(bench: &mut Bench) -> bool {
    bench.prepare(&["set n4 deployment.profile=compute deployment.overlays=slurm"]);
    let is_released = bench.served("n4") == "slurm2";
    bench.prepare(&["clear n4 deployment.profile"]);
    is_released
}

#[test]
fn a_staged_version_is_released_only_once_the_last_check_has_passed() {
    for is_sync in [true, false] {
        let mut bench = running();
        let job = roll_out_until_checks(&mut bench, is_sync);
        bench.work_with(&[("n3 probe", QUEUED)]);
        assert!(!is_released(&mut bench));
        bench.work_with(&[("n3 probe", Ok(1))]);
        assert_eq!(bench.node_states(&job), "done done failed");
        assert!(!is_released(&mut bench));

        // A sync in between must neither clear the failure nor keep the retry from doing so.
        bench.prepare(&[&image(ADD, 1, 2)]);
        bench.sync("n3");
        bench.prepare(&[&image(ADD, 1, 1)]);
        bench.sync("n3");
        assert!(!is_released(&mut bench));
        assert_eq!(bench.control(&job, "retry"), ["n3 probe", "n3 resume"]);
        assert!(is_released(&mut bench));
    }
}

#[test]
fn a_failed_check_ends_with_another_version_or_another_rollout() {
    const FAILURE: &str = "stage slurm 2; roll-out n1 os-sync; sync n1; fail-check n1; import overlay2; sync n1; reason n1 ~ failed its check";
    play(&[FAILURE, "rollback slurm; sync n1; reason n1 !~ failed its check"]);
    play(&[FAILURE, "import overlay3; roll-out n1 os-sync; sync n1; reason n1 !~ failed its check"]);
}
