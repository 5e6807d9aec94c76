//! Tests that the canary gate opens only on evidence of success, and that a retry requires the same evidence.

use super::*;

fn rolling_reboot(nodes: usize) -> Harness {
    let mut job = Harness::rollout(nodes, JobSpec { canary: NonZeroUsize::new(1), ..paced("power", "reboot", nodes) });
    job.tasks();
    job
}

impl Harness {
    /// Lets a node answer with its boot ID, and returns the tasks that follow.
    fn identify(&mut self, node: usize) -> Vec<String> {
        self.rollout.note_boot(node, BootMark::Id("old".to_owned()));
        self.succeed(node)
    }

    /// Lets a node shut down and get power, and then stay silent for an hour.
    fn reboot_silently(&mut self, node: usize) {
        self.succeed(node);
        self.succeed(node);
        self.after(Duration::from_hours(1));
        self.poll(node, BootState::Unseen, Duration::from_secs(1));
    }
}

#[test]
fn a_canary_that_no_longer_answers_fails_its_retry() {
    let mut job = rolling_reboot(2);
    job.identify(0);
    job.reboot_silently(0);
    job.fail_over();
    job.order(JobOrder::Retry);
    job.succeed(0);
    job.reboot_silently(0);
    assert_eq!(job.states(), ["failed", "waiting"]);
}

#[test]
fn the_retry_of_one_canary_lets_no_other_node_replace_the_second() {
    let mut job = Harness::new(3, JobSpec { canary: NonZeroUsize::new(2), ..paced("flash", "bios", 3) });
    job.tasks();
    job.fail(0);
    job.fail(1);
    assert_eq!(job.take_up(0, false), ["0 flash bios"]);
    assert_eq!(job.succeed(0), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
    assert_eq!(job.order(JobOrder::Resume), ["2 flash bios"]);
}

#[test]
fn a_node_that_has_failed_its_check_starts_over_with_a_new_revision() {
    let mut job = Harness::new(1, with_check(deployment(1)));
    job.tasks();
    for _ in 0..4 {
        job.succeed(0);
    }
    job.fail(0);
    assert_eq!(job.give(Order { starts_over: true, ..Order::new(0, JobOrder::Retry, "ann".to_owned()) }), ["0 arm"]);
}

#[test]
fn the_failure_of_a_canary_without_a_boot_id_pauses_the_job() {
    let mut job = Harness::rollout(2, tolerant(with_canary(paced("power", "reboot", 1)))).at("power shutdown");
    job.fail(0);
    assert_eq!(job.status.state(), JobState::Paused);
}

#[test]
fn a_retry_reads_the_boot_id_again() {
    let mut job = rolling_reboot(1);
    job.identify(0);
    job.fail(0);
    assert_eq!(job.order(JobOrder::Retry), ["0 identify the present boot"]);
    assert_eq!(job.rollout.running_step(0).expect("it runs").old_boot, None);
}

#[test]
fn a_job_keeps_running_while_one_of_its_failed_canaries_is_retried() {
    let mut job = Harness::new(3, JobSpec { canary: NonZeroUsize::new(2), ..paced("flash", "bios", 3) });
    job.tasks();
    job.fail(0);
    job.fail(1);
    job.take_up(0, false);
    assert_eq!(job.tasks(), NONE);
    assert_eq!(job.status.state(), JobState::Running);
}

#[test]
fn no_other_node_replaces_a_canary_whose_check_is_refused() {
    let mut job = Harness::new(2, with_canary(with_check(flash()))).at("check: probe");
    job.rollout.refuse(0, job.failure(0, ErrorCode::Permission), job.now);
    assert_eq!(job.tasks(), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
}
