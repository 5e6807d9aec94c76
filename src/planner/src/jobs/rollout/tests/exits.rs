//! What a job undoes on a node that leaves it early, and whether that node is reported as out of service.

use super::*;

impl Harness {
    fn skip(&mut self, may_return: bool) {
        self.rollout.skip(0, self.failure(0, ErrorCode::Failure), may_return, self.now);
    }

    /// Lets the remaining tasks of the only node succeed, and returns them.
    fn clean_up(&mut self) -> String {
        let mut performed = Vec::new();
        let mut tasks = self.tasks();
        while let Some(task) = tasks.pop() {
            tasks = if task == "0 disarm" { self.disarmed(0) } else { self.succeed(0) };
            performed.push(task["0 ".len()..].to_owned());
        }
        performed.join(", ")
    }
}

#[test]
fn a_skipped_node_returns_to_service_unless_it_was_rebooted_or_must_stay_off() {
    for (step, may_return, tasks, left_behind) in [
        ("before: drain", true, "", 0),
        ("arm", true, "disarm, after: undrain", 0),
        ("arm", false, "disarm", 1),
        ("setboot network", true, "disarm, after: undrain", 0),
        ("setboot network", false, "disarm", 1),
        ("install", true, "disarm", 1),
    ] {
        let mut job = Harness::new(1, with_drain(deployment(1))).at(step);
        job.skip(may_return);
        assert_eq!(job.clean_up(), tasks, "{step}");
        assert_eq!((job.states(), job.status.left_behind), (vec!["failed"], left_behind), "{step}");
    }
}

#[test]
fn a_skipped_node_counts_as_a_failure_once_it_is_armed_or_changed() {
    for (spec, step, failures) in [
        (deployment(1), "arm", 0),
        (deployment(1), "setboot network", 1),
        (with_drain(flash()), "flash bios", 0),
        (with_check(flash()), "check: probe", 1),
    ] {
        let mut job = Harness::new(1, spec).at(step);
        job.skip(true);
        assert_eq!(job.rollout.status().failures, failures, "{step}");
    }
}

#[test]
fn a_node_whose_step_is_refused_returns_to_service_only_before_its_operation() {
    for (step, tasks) in [("before: drain", ""), ("flash bios", "after: undrain"), ("check: probe", "")] {
        let mut job = Harness::new(1, with_check(with_drain(flash()))).at(step);
        job.rollout.refuse(0, job.failure(0, ErrorCode::Permission), job.now);
        assert_eq!(job.clean_up(), tasks, "{step}");
    }
}

#[test]
fn a_node_whose_reset_was_interrupted_does_not_return_to_service() {
    let mut job = Harness::new(1, with_drain(paced("power", "reset", 1))).at("power reset");
    job.report(0, Outcome::Failed(job.failure(0, ErrorCode::TimedOut)));
    job.skip(true);
    assert_eq!(job.clean_up(), "");
}

#[test]
fn a_node_whose_repeated_drain_fails_stays_out_of_service() {
    let mut job = Harness::new(1, with_drain(flash())).at("before: drain");
    job.lose(0);
    assert_eq!(job.exit_with(1), NONE);
    assert_eq!(job.status.left_behind, 1);
}

#[test]
fn a_stop_undoes_a_drain_with_an_unknown_outcome() {
    // Release 0.6 does not store the doubt.
    for is_doubtful in [true, false] {
        let mut job = Harness::new(1, with_drain(flash())).at("before: drain");
        job.progress[0] = Progress::Running(RunningStep { was_tried: true, is_doubtful, ..RunningStep::default() });
        job.fail_over();
        assert_eq!(job.order(JobOrder::Pause), ["0 after: undrain"]);
        job.succeed(0);
        assert_eq!(job.states(), ["waiting"]);
    }
}

#[test]
fn only_a_job_with_both_before_and_after_leaves_nodes_behind() {
    let both = with_drain(flash());
    for (spec, left_behind) in
        [(JobSpec { before: None, ..both.clone() }, 0), (JobSpec { after: None, ..both.clone() }, 0), (both, 1)]
    {
        let mut job = Harness::new(1, spec).at("flash bios");
        job.fail(0);
        assert_eq!(job.status.left_behind, left_behind);
    }
}

#[test]
fn a_removal_pauses_the_job_only_if_the_node_is_a_canary_that_was_changed() {
    for (spec, step, state) in [
        (with_canary(flash()), "flash bios", JobState::Running),
        (with_canary(flash()), "after: undrain", JobState::Paused),
        (flash(), "after: undrain", JobState::Running),
    ] {
        let mut job = Harness::new(2, with_drain(spec)).at(step);
        job.rollout.on_removed(0, job.now);
        assert_eq!(job.rollout.status().state(), state, "{step}");
    }
}

#[test]
fn the_after_step_of_a_skipped_canary_is_no_change() {
    let mut job = Harness::new(2, with_canary(with_drain(flash()))).at("flash bios");
    job.skip(true);
    assert_eq!(job.tasks(), ["0 after: undrain"]);
    job.rollout.on_removed(0, job.now);
    assert_eq!(job.tasks(), ["1 before: drain"]);
}

#[test]
fn a_node_that_may_be_rebooting_stays_armed_unless_its_job_is_cancelled() {
    for (order, tasks) in [(JobOrder::Pause, &[][..]), (JobOrder::Cancel, &["0 disarm"])] {
        let mut job = Harness::new(1, deployment(1)).at("power boot");
        assert_eq!(job.lose(0), ["0 power on"]);
        job.order(order);
        assert_eq!(job.fail(0), tasks);
    }
}

#[test]
fn a_node_whose_boot_device_stays_unknown_is_disarmed() {
    let mut job = Harness::new(1, deployment(1)).at("setboot network");
    for _ in 0..5 {
        assert_eq!(job.lose(0), ["0 setboot network"]);
    }
    assert_eq!(job.lose(0), ["0 disarm"]);
}

#[test]
fn disarming_is_tried_for_sixty_leases_and_its_failure_is_reported() {
    let mut job = Harness::new(1, deployment(1)).at("setboot network");
    job.fail(0);
    let blocked = Outcome::Blocked(job.failure(0, ErrorCode::NoQuorum));
    for (leases, tasks) in [(59, &["0 disarm"][..]), (1, &["0 disarm"]), (1, &[])] {
        job.rollout.on_disarmed(0, blocked.clone(), job.now);
        assert_eq!(job.after(LEASE * leases), tasks);
    }
    assert!(matches!(&job.progress[0], Progress::Failed(failure) if failure.message.contains("may still be armed")));
}

#[test]
fn a_revision_is_rejected_only_by_a_check_that_has_run() {
    for (spec, step, status, code, rejects) in [
        (deployment(1), "check: probe", Some(1), None, true),
        (deployment(1), "check: probe", None, Some(ErrorCode::TimedOut), true),
        (deployment(1), "check: probe", None, Some(ErrorCode::NotFound), false),
        (deployment(1), "after: undrain", Some(1), None, false),
        (flash(), "check: probe", Some(1), None, false),
    ] {
        let mut job = Harness::new(1, with_check(with_drain(spec))).at(step);
        let failure = Failure { status, code, ..job.failure(0, ErrorCode::Failure) };
        assert_eq!(job.report(0, Outcome::Failed(failure)) == ["0 reject"], rejects, "{step} {status:?} {code:?}");
    }
}

#[test]
fn a_rejection_outlasts_a_failover_and_is_tried_for_sixty_leases() {
    let mut job = Harness::new(1, with_check(deployment(1))).at("check: probe");
    job.exit_with(1);
    job.fail_over();
    assert_eq!(job.tasks(), ["0 reject"]);
    let blocked = Outcome::Blocked(job.failure(0, ErrorCode::NoQuorum));
    for (leases, tasks) in [(59, &["0 reject"][..]), (1, &["0 reject"]), (1, &[])] {
        job.rollout.on_rejected(0, &blocked, job.now);
        assert_eq!(job.after(LEASE * leases), tasks);
    }
    assert_eq!(job.states(), ["failed"]);
}

#[test]
fn after_a_restore_a_node_at_its_after_step_starts_over_only_if_it_was_not_changed() {
    let changed = Harness::new(1, with_drain(flash())).at("after: undrain");
    let mut skipped = Harness::new(1, with_drain(flash())).at("flash bios");
    skipped.skip(true);
    for (mut job, next) in [(changed, "0 after: undrain"), (skipped.at("after: undrain"), "0 before: drain")] {
        job.fail_over();
        job.rollout.on_progress_lost("it is a copy", None, job.now);
        assert_eq!(job.order(JobOrder::RetryUnknown), [next]);
    }
}

#[test]
fn a_drained_node_is_still_reported_if_the_drain_of_its_retry_cannot_start() {
    for (step, left_behind) in [("before: drain", 0), ("flash bios", 1)] {
        let mut job = Harness::new(1, with_drain(flash())).at(step);
        job.fail(0);
        for code in [ErrorCode::NeedsForce, ErrorCode::Unreachable] {
            assert_eq!(job.order(JobOrder::Retry), ["0 before: drain"]);
            job.report(0, Outcome::Failed(job.failure(0, code)));
            assert_eq!(job.status.left_behind, left_behind, "{step} {code:?}");
        }

        job.order(JobOrder::Retry);
        job.order(JobOrder::Pause);
        assert_eq!(job.succeed(0), ["0 after: undrain"]);
        job.succeed(0);
        job.order(JobOrder::Resume);
        job.fail(0);
        assert_eq!(job.status.left_behind, 0, "the pause has returned it to service");
    }
}

#[test]
fn a_node_that_a_pause_has_returned_to_service_is_reported_if_it_ends_after_its_next_drain() {
    for is_skipped in [false, true] {
        let mut job = Harness::new(1, with_drain(flash())).at("before: drain");
        job.order(JobOrder::Pause);
        assert_eq!(job.succeed(0), ["0 after: undrain"]);
        job.succeed(0);
        job.order(JobOrder::Resume);
        assert_eq!(job.succeed(0), ["0 flash bios"]);
        if is_skipped {
            job.skip(false);
        } else {
            job.fail(0);
        }
        assert_eq!(job.rollout.status().left_behind, 1, "skipped: {is_skipped}");
    }
}

#[test]
fn a_rejection_that_is_refused_is_not_tried_again() {
    let mut job = Harness::new(1, with_check(deployment(1))).at("check: probe");
    assert_eq!(job.exit_with(1), ["0 reject"]);
    job.rollout.on_rejected(0, &Outcome::Failed(job.failure(0, ErrorCode::Permission)), job.now);
    assert_eq!(job.after(LEASE), NONE);
    assert_eq!(job.states(), ["failed"]);
}

#[test]
fn an_interrupted_after_step_does_not_power_a_skipped_node_on() {
    let spec = JobSpec { after: Some(JobAction::new("power", &["reset"])), ..with_drain(flash()) };
    let mut job = Harness::new(1, spec).at("flash bios");
    job.skip(true);
    assert_eq!(job.tasks(), ["0 after: power"]);
    assert_eq!(job.lose(0), NONE);
    assert_eq!((job.states(), job.status.left_behind), (vec!["failed"], 1));
}
