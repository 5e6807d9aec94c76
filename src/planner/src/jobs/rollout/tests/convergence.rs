//! Tests of the steps for firmware and BIOS settings.

mod actions;
mod desired_state;
mod recovery;
mod stored_updates;

use collective_types::bmc::Conformance::{self, Conforms, Differs, Pending};
use collective_types::bmc::{Activation, Comparison};

use super::*;
use crate::jobs::convergence::may_flash;
use crate::jobs::steps::requests_of;

const STAGE: &[&str] = &["firmware-install", "file", "", "BIOS"];
const UPDATE: &[&str] = &["firmware-install", "file", "", "BIOS", "", "reboot"];
const APPLY: &[&str] = &["bios-apply", "reboot"];

impl Harness {
    /// Creates a job with canaries and a drain.
    fn converging(operation: &[&str], nodes: usize, canaries: usize) -> Self {
        let spec = JobSpec {
            run: Some(JobAction::new(operation[0], &operation[1..])),
            before: Some(JobAction::new("drain", &[])),
            after: Some(JobAction::new("undrain", &[])),
            canary: NonZeroUsize::new(canaries),
            ..JobSpec::default()
        };
        let layout = Layout { awaits_boot: true, has_built_in_power: true, converges: true, ..Layout::default() };
        Self::with_layout(nodes, spec, layout)
    }

    /// Starts a job with one canary, and screens its nodes with these results.
    fn screened(operation: &[&str], found: &[Conformance]) -> Self {
        let mut job = Self::converging(operation, found.len(), 1);
        assert_eq!(job.tasks().len(), found.len(), "the screening does not wait for the canary");
        for (node, conformance) in found.iter().enumerate() {
            assert_eq!(job.tasks(), NONE, "the canary waits for the screening");
            assert!(operation[0] != APPLY[0] || job.rollout.confirm_desired(node, "first", job.now));
            job.rollout.on_compared(node, comparison(*conformance, Activation::Unneeded), job.now);
        }
        job
    }

    /// Brings the first of two nodes to the step that sends the change.
    fn sending(operation: &[&str]) -> Self {
        let mut job = Self::screened(operation, &[Differs, Differs]);
        assert_eq!(job.tasks(), ["0 compare"]);
        assert_eq!(job.compared(0, Differs), ["0 before: drain"]);
        assert_eq!(job.succeed(0), [format!("0 {}", operation[0])]);
        job
    }

    fn compared(&mut self, node: usize, conformance: Conformance) -> Vec<String> {
        self.rollout.on_compared(node, comparison(conformance, Activation::Unneeded), self.now);
        self.tasks()
    }

    /// Lets the present step of the first node succeed, and reports what activates its change.
    fn decided(&mut self, activation: Activation) -> Vec<String> {
        assert_eq!(self.succeed(0), ["0 find pending changes"]);
        self.rollout.on_compared(0, comparison(Pending, activation), self.now);
        self.tasks()
    }

    /// Brings the first of two nodes to the verification after its reboot.
    fn verifying(operation: &[&str]) -> Self {
        let mut job = Self::sending(operation);
        job.reboot_until_the_wait(Activation::Reboot);
        assert_eq!(job.succeed(0), ["0 verification"]);
        job
    }

    fn reboot_until_the_wait(&mut self, activation: Activation) {
        assert_eq!(self.decided(activation), ["0 identify the present boot"]);
        for step in ["0 power shutdown", "0 power on", "0 wait for the new boot"] {
            assert_eq!(self.succeed(0), [step]);
        }
    }
}

fn comparison(conformance: Conformance, activation: Activation) -> Comparison {
    Comparison { conformance, activation, checkpoint: "1-2".to_owned(), baseline: None }
}

#[test]
fn a_node_that_conforms_is_neither_drained_nor_a_canary() {
    let mut job = Harness::screened(STAGE, &[Conforms, Pending, Differs, Differs, Differs, Differs]);
    assert_eq!(job.tasks(), ["2 compare"]);
    assert_eq!(job.compared(2, Conforms), ["3 compare"]);
    job.fail_over();
    assert_eq!(job.tasks(), ["3 compare"]);
    assert_eq!(job.compared(3, Differs), ["3 before: drain"]);
    assert_eq!(job.succeed(3), ["3 firmware-install"]);
    assert_eq!(job.succeed(3), ["3 after: undrain"]);
    assert_eq!(job.succeed(3), ["4 compare", "5 compare"]);
}

#[test]
fn a_staged_node_is_rebooted_but_is_the_last_choice_for_a_canary() {
    assert_eq!(Harness::screened(UPDATE, &[Pending, Differs]).tasks(), ["1 compare"]);
    assert_eq!(Harness::screened(UPDATE, &[Pending, Pending]).tasks(), ["0 compare"]);
}

#[test]
fn a_node_that_fails_its_comparison_is_not_left_drained() {
    let mut job = Harness::screened(UPDATE, &[Differs, Differs]);
    job.tasks();
    assert_eq!(job.exit_with(1), NONE);
    assert_eq!((job.states(), job.status.left_behind), (vec!["failed", "waiting"], 0));
}

#[test]
fn an_interrupted_update_is_watched_through_any_number_of_failovers() {
    let mut job = Harness::sending(UPDATE);
    for _ in 0..10 {
        assert_eq!(job.lose(0), ["0 watch the update"]);
    }
    job.fail_over();
    assert_eq!(job.tasks(), ["0 watch the update"]);
    assert_eq!(job.rollout.facts(0).convergence.checkpoint, "1-2");
    job.reboot_until_the_wait(Activation::Reboot);
    for step in ["0 verification", "0 after: undrain", "1 compare"] {
        assert_eq!(job.succeed(0), [step]);
    }
}

#[test]
fn a_watch_without_a_verdict_is_unknown_and_continues_with_the_reboot() {
    for (status, state) in [(1, "failed"), (104, "unknown"), (109, "unknown")] {
        let mut job = Harness::sending(UPDATE);
        job.lose(0);
        assert_eq!(job.exit_with(status), NONE);
        assert_eq!(job.states(), [state, "waiting"]);
        assert_eq!(job.take_up(0, true), ["0 find pending changes"]);
    }
}

#[test]
fn the_host_is_rebooted_only_if_the_change_needs_that() {
    assert_eq!(Harness::sending(APPLY).decided(Activation::Unneeded), ["0 verification"]);
    let mut job = Harness::sending(UPDATE);
    assert_eq!(job.decided(Activation::BmcRestart), ["0 bmcreset"]);
    assert_eq!(job.succeed(0), ["0 verification"]);
}

#[test]
fn a_retried_canary_that_did_not_boot_must_boot_although_it_conforms() {
    for operation in [UPDATE, APPLY] {
        let mut job = Harness::sending(operation);
        job.reboot_until_the_wait(Activation::Reboot);
        assert_eq!(job.fail(0), NONE);
        if operation == APPLY {
            job.order(JobOrder::Retry);
            job.compared(0, Conforms);
            assert_eq!(job.compared(1, Differs), ["0 compare"]);
            assert_eq!(job.compared(0, Conforms), ["0 before: drain"]);
            job.succeed(0);
        } else {
            assert_eq!(job.order(JobOrder::Retry), ["0 before: drain"]);
        }
        job.reboot_until_the_wait(Activation::Unneeded);
        assert!(job.facts[0].convergence.proves_nothing, "somebody may have repaired it");
    }
}

#[test]
fn a_verification_is_repeated_until_the_change_is_rejected() {
    let mut job = Harness::verifying(UPDATE);
    for status in [2, 1, 69] {
        assert_eq!(job.exit_with(status), ["0 verification"]);
    }
    assert_eq!(job.exit_with(2), NONE);
    assert_eq!((job.states(), job.status.left_behind), (vec!["failed", "waiting"], 1));
    assert_eq!(job.order(JobOrder::Retry), ["0 compare"]);
}

#[test]
fn a_job_accepts_changed_bios_values_only_until_its_first_node_has_succeeded() {
    for has_succeeded in [false, true] {
        let mut job = Harness::screened(&APPLY[..1], &[Differs, Differs]);
        job.tasks();
        if has_succeeded {
            job.compared(0, Differs);
            (0..3).for_each(|_| drop(job.succeed(0)));
        }
        let node = usize::from(has_succeeded);
        assert!(!job.rollout.confirm_desired(node, "second", job.now));
        assert_eq!(job.after(Duration::from_secs(1)), NONE);
        assert_eq!(job.status.state(), JobState::Paused);
        job.order(JobOrder::Resume);
        assert_eq!(job.rollout.confirm_desired(node, "second", job.now), !has_succeeded);
    }
}

#[test]
fn a_node_is_protected_from_the_upload_to_the_verification() {
    let steps = Harness::screened(UPDATE, &[Differs]).rollout.steps;
    let open: Vec<_> = (0..steps.len()).filter(|step| !may_flash(&steps, *step)).map(|it| steps[it].label()).collect();
    assert_eq!(open, ["read the BMC", "compare", "before: drain", "after: undrain"]);
}

#[test]
fn an_update_needs_the_right_for_power_control_only_with_a_reboot() {
    for (operation, expected) in
        [(STAGE, "drain firmware-install undrain"), (UPDATE, "drain firmware-install bmcreset power power undrain")]
    {
        let mut actions = Vec::new();
        for request in requests_of(&Harness::screened(operation, &[Differs]).definition.spec, "n1") {
            let collective_api::Request::Run(collective_api::call::Run { action, .. }) = request else {
                panic!("{request:?}")
            };
            actions.push(action);
        }
        assert_eq!(actions.join(" "), expected);
    }
}

#[test]
fn only_a_cancelled_job_soon_gives_up_on_firmware_that_does_not_show() {
    let mut job = Harness::verifying(UPDATE);
    for _ in 0..8 {
        assert_eq!(job.exit_with(1), ["0 verification"]);
    }
    job.order(JobOrder::Cancel);
    assert_eq!(job.exit_with(69), ["0 verification"], "a silent BMC may be flashing");
    assert_eq!(job.exit_with(1), NONE);
    assert_eq!(job.states(), ["failed", "waiting"]);
}
