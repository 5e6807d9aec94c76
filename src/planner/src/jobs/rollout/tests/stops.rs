//! After a stop, no operation begins or is repeated, and what the job has prepared is undone.

mod release_0_6;

use super::*;

#[test]
fn a_stopped_job_runs_the_after_step_of_a_drained_but_unchanged_node_and_requeues_it() {
    let mut job = Harness::new(2, with_drain(paced("flash", "bios", 2)));
    job.tasks();
    assert_eq!(job.succeed(0), ["0 flash bios"]);
    job.fail(0);
    assert_eq!(job.succeed(1), ["1 after: undrain"]);
    job.fail_over();
    assert_eq!(job.tasks(), ["1 outcome?"]);
    assert_eq!(job.succeed(1), NONE);
    assert_eq!((job.states(), job.status.left_behind), (vec!["failed", "waiting"], 1));
    assert_eq!(job.order(JobOrder::Resume), ["1 before: drain"]);
}

#[test]
fn resuming_a_job_without_an_after_step_does_not_repeat_the_before_step() {
    let mut job = Harness::new(1, JobSpec { after: None, ..with_drain(paced("flash", "bios", 1)) });
    job.tasks();
    job.order(JobOrder::Pause);
    assert_eq!(job.succeed(0), NONE);
    assert_eq!(job.order(JobOrder::Resume), ["0 flash bios"]);
}

#[test]
fn a_cancelled_job_reports_a_node_whose_before_step_is_not_undone() {
    for (first, state) in [(JobOrder::Pause, "waiting"), (JobOrder::Cancel, "failed")] {
        let mut job = Harness::new(2, JobSpec { after: None, ..with_drain(paced("flash", "bios", 1)) });
        job.tasks();
        job.order(first);
        assert_eq!(job.succeed(0), NONE);
        assert_eq!(job.states(), [state, "waiting"]);
        job.order(JobOrder::Cancel);
        assert_eq!(job.states(), ["failed", "waiting"]);
    }
}

#[test]
fn an_unchanged_node_whose_after_step_fails_is_retried_from_the_start() {
    let mut job = Harness::new(1, with_drain(paced("flash", "bios", 1)));
    job.tasks();
    job.order(JobOrder::Pause);
    job.succeed(0);
    job.fail(0);
    assert_eq!(job.status.left_behind, 1);
    assert_eq!(job.order(JobOrder::Retry), ["0 before: drain"]);
}

#[test]
fn a_first_change_with_an_unknown_outcome_is_not_repeated_after_a_stop() {
    let mut job = Harness::rollout(1, paced("power", "reboot", 1));
    job.tasks();
    assert_eq!(job.succeed(0), ["0 power shutdown"]);
    assert_eq!(job.lose(0), ["0 power shutdown"]);
    assert_eq!(job.order(JobOrder::Cancel), ["0 withdraw"]);
    assert!(!job.is_acknowledged());
    assert_eq!(job.report(0, Outcome::Withdrawn), ["0 power on"]);
    job.succeed(0);
    assert_eq!(job.states(), ["unknown"]);
}

#[test]
fn an_abort_does_not_drop_the_power_on_after_an_interrupted_cycle() {
    let mut job = Harness::new(1, paced("power", "cycle", 1));
    job.tasks();
    job.abort();
    assert_eq!(job.lose(0), ["0 power on"]);
}

#[test]
fn a_withdrawal_that_has_reached_no_manager_is_sent_again() {
    let mut job = Harness::new(1, paced("flash", "bios", 1));
    job.tasks();
    job.order(JobOrder::Pause);
    let task = job.rollout.task(0, TaskKind::Withdraw).expect("it runs");
    job.rollout.on_withdrawn(task, None, job.now.boot);
    assert_eq!(job.after(RETRY_PAUSE), ["0 withdraw"]);
    assert!(!job.is_acknowledged());
    job.answer_withdrawal(0, true);
    assert_eq!(job.after(RETRY_PAUSE), NONE);
    assert!(job.is_acknowledged());
}

#[test]
fn a_node_that_fails_is_disarmed_and_returns_to_service_only_if_it_was_not_rebooted() {
    for (successes, then, left_behind) in [(2, &["0 after: undrain"][..], 0), (3, &[], 1)] {
        let mut job = Harness::new(1, with_drain(deployment(1)));
        job.tasks();
        for _ in 0..successes {
            job.succeed(0);
        }
        assert_eq!(job.fail(0), ["0 disarm"]);
        job.fail_over();
        assert_eq!(job.tasks(), ["0 disarm"]);
        assert_eq!(job.disarmed(0), then);
        job.succeed(0);
        assert_eq!((job.states(), job.status.left_behind), (vec!["failed"], left_behind));
    }
}

#[test]
fn a_removed_or_reserved_node_is_neither_a_failure_nor_a_canary() {
    let mut job = Harness::new(4, JobSpec { canary: NonZeroUsize::new(1), ..with_drain(paced("flash", "bios", 4)) });
    job.tasks();
    job.rollout.on_removed(0, job.now);
    assert_eq!(job.tasks(), ["1 before: drain"]);
    assert_eq!(job.report(1, Outcome::Failed(job.failure(1, ErrorCode::NeedsForce))), ["2 before: drain"]);
    assert_eq!((job.status.failures, job.status.left_behind), (0, 0));
}

#[test]
fn a_reboot_whose_os_is_shutting_down_is_completed_even_after_an_abort() {
    let mut job = Harness::rollout(1, paced("power", "reboot", 1)).at("power shutdown");
    job.after(Duration::from_secs(60));
    assert_eq!(job.exit_with(1), ["0 power shutdown"]);
    assert_eq!(job.order(JobOrder::Pause), NONE);
    job.abort();
    assert_eq!(job.lose(0), ["0 power shutdown"]);
    assert_eq!(job.succeed(0), ["0 power on"]);
}

#[test]
fn a_withdrawn_node_causes_no_pause_between_batches() {
    let mut job = Harness::new(1, JobSpec { every_ms: Some(60_000), ..flash() }).at("flash bios");
    job.order(JobOrder::Pause);
    job.report(0, Outcome::Withdrawn);
    assert_eq!(job.order(JobOrder::Resume), ["0 flash bios"]);
}

#[test]
fn a_cancellation_does_not_fail_a_node_that_awaits_the_retry_of_its_check() {
    let mut job = Harness::new(2, tolerant(with_check(flash()))).at("check: probe");
    job.fail(0);
    job.order(JobOrder::Retry);
    job.order(JobOrder::Cancel);
    assert_eq!(job.states(), ["waiting", "running"]);
}
