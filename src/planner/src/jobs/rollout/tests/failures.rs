//! Which outcomes count as failures, and what follows a step that may have reached the node.

use super::*;

#[test]
fn an_unknown_outcome_counts_as_a_failure_if_the_job_has_further_actions_or_waits_for_boots() {
    for (spec, failures) in [
        (flash(), 0),
        (with_check(flash()), 1),
        (JobSpec { after: None, ..with_drain(flash()) }, 1),
        (JobSpec { boot: true, ..flash() }, 1),
    ] {
        let mut job = Harness::rollout(1, spec.clone()).at("flash bios");
        job.lose(0);
        assert_eq!((job.states(), job.status.failures), (vec!["unknown"], failures), "{spec:?}");
    }
}

#[test]
fn a_failed_power_off_is_followed_by_power_on_unless_it_was_never_sent() {
    for (status, may_be_off) in [(1, true), (69, true), (109, true), (64, false), (75, false), (104, false)] {
        let mut job = Harness::rollout(1, paced("power", "cycle", 1)).at("power off");
        assert_eq!(job.exit_with(status) == ["0 power on"], may_be_off, "{status}");
    }
}

#[test]
fn an_update_that_the_bmc_has_not_answered_is_unknown() {
    for (status, state) in [(1, "failed"), (109, "unknown")] {
        let mut job = Harness::new(1, paced("firmware-install", "file", 1)).at("firmware-install");
        job.exit_with(status);
        assert_eq!(job.states(), [state]);
    }
}

#[test]
fn an_interrupted_update_that_cannot_be_watched_is_unknown() {
    for code in [ErrorCode::TimedOut, ErrorCode::Failure, ErrorCode::Indeterminate] {
        let mut job = Harness::new(1, paced("firmware-install", "file", 1)).at("firmware-install");
        job.report(0, Outcome::Failed(job.failure(0, code)));
        assert_eq!(job.states(), ["unknown"], "{code:?}");
    }
}

#[test]
fn a_reservation_fails_a_node_that_an_earlier_attempt_may_have_changed() {
    let mut job = Harness::new(1, paced("power", "off", 1)).at("power off");
    job.lose(0);
    job.report(0, Outcome::Failed(job.failure(0, ErrorCode::NeedsForce)));
    assert_eq!(job.status.failures, 1);
}

#[test]
fn a_check_that_meets_a_reservation_is_repeated() {
    let spec = JobSpec { check_timeout_ms: Some(60_000), ..with_check(flash()) };
    let mut job = Harness::new(1, spec).at("check: probe");
    job.report(0, Outcome::Failed(job.failure(0, ErrorCode::NeedsForce)));
    assert_eq!(job.after(Duration::from_secs(1)), ["0 check: probe"]);
}

#[test]
fn a_repeated_step_is_cleared_again_unless_it_belongs_to_a_reboot_that_may_have_begun() {
    for (spec, step, clearances) in [
        (paced("power", "off", 1), "power off", 2),
        (deployment(1), "arm", 2),
        (paced("power", "cycle", 1), "power off", 1),
        (paced("power", "cycle", 1), "power on", 1),
    ] {
        let mut job = Harness::rollout(1, spec).at(step);
        assert_eq!(job.lose(0), [format!("0 {step}")]);
        assert_eq!(job.clearances, clearances, "{step}");
    }
}
