//! A job rolls out one desired state, and a canary must have tried it.

use super::*;

impl Harness {
    fn compared_with(&mut self, node: usize, conformance: Conformance, baseline: u32) -> Vec<String> {
        let found = Comparison { baseline: Some(baseline), ..comparison(conformance, Activation::Unneeded) };
        self.rollout.on_compared(node, found, self.now);
        self.tasks()
    }
}

#[test]
fn all_nodes_are_screened_before_the_first_one_begins() {
    let mut job = Harness::converging(STAGE, 3, 2).at("read the BMC");
    assert_eq!(job.compared(0, Differs), NONE);
    assert_eq!(job.fail(1), NONE, "an error is reported at the node's turn");
    assert_eq!(job.compared(2, Differs), ["0 compare", "1 compare"]);
    assert_eq!(job.compared(0, Conforms), ["2 compare"]);
}

#[test]
fn a_job_pauses_before_the_drain_if_its_outdated_nodes_have_different_baselines() {
    for (conformance, baseline, pauses) in [(Differs, 1, false), (Differs, 2, true), (Conforms, 2, false)] {
        let mut job = Harness::converging(UPDATE, 2, 1).at("read the BMC");
        job.compared_with(0, Differs, 1);
        assert_eq!(job.compared_with(1, conformance, baseline), ["0 compare"]);
        assert_eq!(job.compared_with(0, Differs, 1).is_empty(), pauses, "{conformance:?} {baseline}");
        assert_eq!(job.status.state() == JobState::Paused, pauses);
    }
}

#[test]
fn a_resumed_job_reads_the_baselines_of_its_nodes_again() {
    let mut job = Harness::converging(UPDATE, 3, 1).at("read the BMC");
    job.compared(2, Differs);
    for (node, baseline) in [(0, 1), (1, 2), (0, 1)] {
        job.compared_with(node, Differs, baseline);
    }
    assert_eq!(job.order(JobOrder::Resume), ["0 read the BMC", "1 read the BMC"]);
}

#[test]
fn staged_nodes_keep_their_place_after_the_canary_which_may_be_staged_too() {
    for found in [[Differs, Pending, Differs], [Pending; 3]] {
        let mut job = Harness::screened(UPDATE, &found).at("compare");
        job.compared(0, found[0]);
        job.succeed(0);
        job.decided(Activation::Unneeded);
        job.succeed(0);
        assert_eq!(job.succeed(0), ["1 compare", "2 compare"], "{found:?}");
    }
}

#[test]
fn changed_bios_values_do_not_stop_a_node_that_has_the_former_ones_and_are_not_accepted_meanwhile() {
    let mut job = Harness::sending(APPLY);
    job.succeed(0);
    assert!(job.rollout.confirm_desired(0, "second", job.now));
    job.order(JobOrder::Pause);
    job.order(JobOrder::Resume);
    assert!(!job.rollout.confirm_desired(1, "second", job.now));
}

#[test]
fn a_pause_for_changed_bios_values_advises_a_new_job_only_if_resuming_would_not_help() {
    for (successes, node, has_advice) in [(0, 0, false), (2, 1, true)] {
        let mut job = Harness::sending(&APPLY[..1]);
        for _ in 0..successes {
            job.succeed(0);
        }
        job.rollout.confirm_desired(node, "second", job.now);
        assert_eq!(job.rollout.status().stopped.as_ref().expect("a reason").contains("new job"), has_advice);
    }
}

#[test]
fn a_node_on_which_only_a_pending_bios_value_is_reverted_is_no_canary() {
    let mut job = Harness::screened(APPLY, &[Differs; 3]).at("compare");
    job.compared(0, Differs);
    job.succeed(0);
    job.decided(Activation::Unneeded);
    assert_eq!(job.succeed(0), ["0 after: undrain"]);
    assert_eq!(job.succeed(0), ["1 compare"]);
}

#[test]
fn a_retry_after_the_canary_accepts_corrected_bios_values_only_for_the_failed_node() {
    let mut job = Harness::screened(&APPLY[..1], &[Differs; 3]).at("after: undrain");
    job.succeed(0);
    job.fail(1);
    job.order(JobOrder::Retry);
    assert!(job.rollout.confirm_desired(1, "second", job.now));
    assert!(!job.rollout.confirm_desired(2, "second", job.now));
}
