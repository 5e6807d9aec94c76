//! How an update continues after errors, retries and `jobs continue`.

use super::*;

#[test]
fn an_update_waits_sixty_leases_for_the_manager_of_an_untouched_node() {
    let mut job = Harness::screened(UPDATE, &[Differs]).at("compare");
    for (leases, state) in [(59, "running"), (1, "running"), (1, "failed")] {
        job.rollout.on_outcome(0, Outcome::Blocked(job.failure(0, ErrorCode::TryAgain)), job.now);
        job.after(LEASE * leases);
        assert_eq!(job.states(), [state]);
    }
}

#[test]
fn an_interrupted_restart_of_the_bmc_is_verified_and_a_refused_one_fails() {
    let restarting = || {
        let mut job = Harness::sending(UPDATE);
        job.decided(Activation::BmcRestart);
        job
    };
    assert_eq!(restarting().lose(0), ["0 verification"]);
    assert_eq!(restarting().exit_with(1), NONE);
}

#[test]
fn the_search_for_pending_changes_is_repeated_five_times() {
    let mut job = Harness::sending(UPDATE);
    job.succeed(0);
    for _ in 0..5 {
        assert_eq!(job.exit_with(69), ["0 find pending changes"]);
    }
    job.exit_with(69);
    assert_eq!(job.states(), ["failed", "waiting"]);
}

#[test]
fn a_verification_ends_early_if_the_bmc_stays_silent_or_shows_a_wrong_file() {
    for (status, state) in [(109, "unknown"), (65, "failed"), (1, "running")] {
        let mut job = Harness::verifying(UPDATE);
        job.after(Duration::from_secs(10));
        job.exit_with(status);
        assert_eq!(job.states(), [state, "waiting"]);
    }
}

#[test]
fn a_cancelled_job_gives_bios_settings_the_whole_boot_timeout() {
    let mut job = Harness::verifying(APPLY);
    job.order(JobOrder::Cancel);
    job.after(Duration::from_mins(29));
    assert_eq!(job.exit_with(1), ["0 verification"]);
    job.after(Duration::from_secs(60));
    assert_eq!(job.exit_with(1), NONE);
}

#[test]
fn continuing_after_a_failed_verification_does_not_reboot_the_node_again() {
    let mut job = Harness::verifying(UPDATE);
    job.exit_with(109);
    assert_eq!(job.take_up(0, true), ["0 after: undrain"]);
}

#[test]
fn a_retried_upload_counts_as_a_canary_only_if_the_node_still_needs_it() {
    for (found, next) in [(Differs, &["1 compare", "2 compare"][..]), (Conforms, &["1 compare"])] {
        let mut job = Harness::screened(STAGE, &[Differs; 3]).at("compare");
        job.compared(0, Differs);
        job.succeed(0);
        job.exit_with(1);
        assert_eq!(job.order(JobOrder::Retry), ["0 compare"]);
        assert_eq!(job.compared(0, found), ["0 before: drain"]);
        job.succeed(0);
        job.succeed(0);
        assert_eq!(job.succeed(0), next);
    }
}

#[test]
fn a_failed_upload_is_repeated_by_a_retry_and_skipped_by_continue() {
    for (skips_step, next) in [(false, "0 compare"), (true, "0 find pending changes")] {
        let mut job = Harness::sending(UPDATE);
        job.exit_with(1);
        assert_eq!(job.take_up(0, skips_step), [next]);
        assert!(!job.facts[0].convergence.proves_nothing);
    }
}

#[test]
fn a_verified_canary_still_counts_after_the_retry_of_its_after_step() {
    let mut job = Harness::screened(STAGE, &[Differs; 3]).at("after: undrain");
    job.exit_with(1);
    assert_eq!(job.order(JobOrder::Retry), ["0 after: undrain"]);
    assert_eq!(job.succeed(0), ["1 compare", "2 compare"]);
}

#[test]
fn an_upload_that_times_out_or_is_killed_is_watched_and_not_sent_again_by_a_retry() {
    for code in [ErrorCode::TimedOut, ErrorCode::Failure] {
        let mut job = Harness::sending(UPDATE);
        assert_eq!(job.report(0, Outcome::Failed(job.failure(0, code))), ["0 watch the update"], "{code:?}");
        job.reboot_until_the_wait(Activation::Reboot);
        job.fail(0);
        assert_eq!(job.order(JobOrder::Retry), ["0 before: drain"]);
        assert_eq!(job.succeed(0), ["0 find pending changes"]);
    }
}
