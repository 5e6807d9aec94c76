//! Tests of a driver's decisions, with a database that confirms every write at once.

use std::num::NonZeroUsize;

use collective_api::{JobAction, JobDeployment, JobNodeState, JobState};
use collective_types::time::WallTime;

use super::*;

const LEASE: Duration = Duration::from_secs(2);

struct Harness {
    spec: JobSpec,
    rollout: Rollout,
    now: Now,
    /// What a quorum has stored.
    status: Status,
    progress: Vec<Progress>,
    /// The last number that a write or an order got.
    number: u64,
}

impl Harness {
    fn new(nodes: usize, spec: JobSpec) -> Self {
        let now = Now { boot: Instant::ZERO, wall: WallTime(1_000) };
        let status = Status { is_attached: spec.attached, ..Status::default() };
        let progress = vec![Progress::Waiting; nodes];
        let rollout = Rollout::new(&spec, 1_000, status.clone(), progress.clone(), LEASE, now);
        Self { spec, rollout, now, status, progress, number: 0 }
    }

    /// Replaces the driver by one that knows only what is stored.
    fn fail_over(&mut self) {
        self.rollout = Rollout::new(&self.spec, 1_000, self.status.clone(), self.progress.clone(), LEASE, self.now);
    }

    fn store(&mut self) {
        self.number += 1;
        let Some(Changes { status, pages }) = self.rollout.take_changes(self.number, self.now) else { return };
        self.status = status;
        for (number, nodes) in pages {
            self.progress[number * PAGE_NODES..][..nodes.len()].clone_from_slice(&nodes);
        }
        self.rollout.on_stored(true, self.now.boot);
    }

    /// Lets time pass and the driver go on, and returns its new tasks, such as `0 power cycle`.
    fn after(&mut self, time: Duration) -> Vec<String> {
        self.store();
        self.now = Now { boot: self.now.boot + time, wall: self.now.wall.plus(time) };
        let selected = self.rollout.select(self.now.boot);
        self.rollout.begin(&selected, self.now);
        self.store();
        let tasks = self.rollout.take_tasks(self.now.boot);
        let words = |task: &Task| match task.kind {
            TaskKind::Perform => format!("{} {}", task.node, self.rollout.steps[task.step].label()),
            TaskKind::PowerOn => format!("{} power on", task.node),
            TaskKind::Inquire => format!("{} outcome?", task.node),
        };
        tasks.iter().map(words).collect()
    }

    fn tasks(&mut self) -> Vec<String> {
        self.after(Duration::ZERO)
    }

    /// Reports an outcome, and returns the tasks that follow within a second.
    fn report(&mut self, node: usize, outcome: Outcome) -> Vec<String> {
        self.rollout.on_outcome(node, outcome, self.now);
        self.after(Duration::from_secs(1))
    }

    fn succeed(&mut self, node: usize) -> Vec<String> {
        self.report(node, Outcome::Succeeded)
    }

    fn failure(&self, node: usize, code: ErrorCode) -> Failure {
        let Progress::Running(running) = &self.progress[node] else { panic!("{node} does not run") };
        Failure::new(running.step, code, "no")
    }

    fn fail(&mut self, node: usize) -> Vec<String> {
        self.report(node, Outcome::Failed(self.failure(node, ErrorCode::Failure)))
    }

    fn lose(&mut self, node: usize) -> Vec<String> {
        self.report(node, Outcome::Unknown(self.failure(node, ErrorCode::Indeterminate)))
    }

    fn order(&mut self, order: JobOrder) -> Vec<String> {
        self.number += 1;
        self.rollout.apply(&Order { term: self.number, order, user: "ann".to_owned() });
        self.tasks()
    }

    fn states(&self) -> Vec<&'static str> {
        self.progress.iter().map(Progress::state).map(JobNodeState::word).collect()
    }
}

const NONE: [&str; 0] = [];

fn paced(action: &str, argument: &str, at_once: usize) -> JobSpec {
    JobSpec {
        run: Some(JobAction::new(action, &[argument])),
        at_once: NonZeroUsize::new(at_once),
        ..JobSpec::default()
    }
}

fn deployment(at_once: usize) -> JobSpec {
    let deploy =
        JobDeployment { profile: "linux".to_owned(), install_timeout_ms: Some(60_000), ..JobDeployment::default() };
    JobSpec { run: None, deploy: Some(deploy), ..paced("", "", at_once) }
}

#[test]
fn a_step_starts_only_once_it_is_stored() {
    let mut job = Harness::new(1, paced("flash", "bios", 1));
    job.store();
    job.rollout.begin(&[0], job.now);
    assert!(job.rollout.take_changes(7, job.now).is_some());
    assert_eq!(job.rollout.take_tasks(job.now.boot), []);
    job.rollout.on_stored(false, job.now.boot);
    assert_eq!(job.rollout.take_tasks(job.now.boot), []);
    assert_eq!(job.tasks(), ["0 flash bios"]);
}

#[test]
fn a_node_is_armed_in_its_turn_and_keeps_its_place_until_it_is_installed() {
    let hook = |name| Some(JobAction::new(name, &[]));
    let mut job = Harness::new(2, JobSpec { before: hook("drain"), after: hook("undrain"), ..deployment(1) });
    assert_eq!(job.tasks(), ["0 before: drain"]);
    for next in ["0 arm", "0 setboot network", "0 power boot", "0 install", "0 after: undrain", "1 before: drain"] {
        assert_eq!(job.succeed(0), [next]);
    }
    assert_eq!(job.states(), ["done", "running"]);
}

#[test]
fn an_installer_that_never_reports_fails_its_node() {
    let mut job = Harness::new(1, deployment(1));
    job.tasks();
    for _ in 0..3 {
        job.succeed(0);
    }
    job.rollout.on_still_installing(0, job.now);
    assert_eq!(job.after(Duration::from_secs(60)), ["0 install"]);
    job.rollout.on_still_installing(0, job.now);
    assert_eq!(job.tasks(), NONE);
    assert_eq!(job.status.state(), JobState::Failed);
}

#[test]
fn the_others_wait_for_all_canaries() {
    let spec = JobSpec { canary: NonZeroUsize::new(2), ..paced("flash", "bios", 3) };
    let mut job = Harness::new(6, spec.clone());
    assert_eq!(job.tasks(), ["0 flash bios", "1 flash bios"]);
    assert_eq!(job.succeed(1), NONE);
    assert_eq!(job.succeed(0).len(), 3);

    let mut job = Harness::new(6, spec);
    job.tasks();
    job.succeed(0);
    assert_eq!(job.lose(1), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
}

#[test]
fn at_the_failure_limit_begun_nodes_finish_and_the_others_stay_untouched() {
    let mut job = Harness::new(5, JobSpec { max_failures: Some(2), ..paced("flash", "bios", 2) });
    job.tasks();
    assert_eq!(job.fail(0), ["2 flash bios"]);
    assert_eq!(job.fail(1), NONE);
    assert_eq!(job.succeed(2), NONE);
    assert_eq!(job.states(), ["failed", "failed", "done", "waiting", "waiting"]);
    assert!(job.rollout.is_at_rest());

    assert_eq!(job.order(JobOrder::Resume), ["3 flash bios", "4 flash bios"]);
    job.fail(3);
    assert_eq!(job.status.state(), JobState::Running, "failures count from zero");
}

#[test]
fn a_cancelled_job_cannot_be_resumed_even_by_a_node_whose_rights_were_being_checked() {
    let mut job = Harness::new(2, paced("flash", "bios", 1));
    job.store();
    let selected = job.rollout.select(job.now.boot);
    assert_eq!(selected, [0]);
    job.order(JobOrder::Cancel);
    job.rollout.begin(&selected, job.now);
    assert_eq!(job.order(JobOrder::Resume), NONE);
    assert_eq!((job.status.state(), job.states()), (JobState::Cancelled, vec!["waiting"; 2]));
}

#[test]
fn a_new_driver_asks_before_it_repeats_and_repeats_only_what_is_safe() {
    for (action, argument, next) in
        [("power", "off", "0 power off"), ("power", "diag", "1 power diag"), ("flash", "bios", "1 flash bios")]
    {
        let mut job = Harness::new(2, paced(action, argument, 1));
        job.tasks();
        let attempt = job.progress[0].clone();
        job.fail_over();
        assert_eq!(job.tasks(), ["0 outcome?"], "the action may still run, so the next node waits");
        assert_eq!(job.progress[0], attempt);
        assert_eq!(job.lose(0), [next]);
    }
}

#[test]
fn a_withdrawn_step_starts_again_as_a_new_attempt() {
    let mut job = Harness::new(1, paced("flash", "bios", 1));
    job.tasks();
    let attempt = job.progress[0].clone();
    assert_eq!(job.report(0, Outcome::Lost), ["0 outcome?"]);
    assert_eq!(job.report(0, Outcome::Withdrawn), ["0 flash bios"]);
    assert_ne!(job.progress[0], attempt);
}

#[test]
fn an_interrupted_cycle_ends_with_the_node_on_whoever_fails_next() {
    let mut job = Harness::new(2, JobSpec { max_failures: Some(1), ..paced("power", "cycle", 1) });
    job.tasks();
    assert_eq!(job.lose(0), ["0 power on"]);
    job.fail_over();
    assert_eq!(job.tasks(), ["0 outcome?"]);
    assert_eq!(job.lose(0), ["0 power on"]);
    assert_eq!(job.succeed(0), ["1 power cycle"], "an unknown outcome is no failure");
    job.lose(1);
    job.fail(1);
    assert_eq!(job.states(), ["unknown", "failed"]);
}

#[test]
fn a_node_without_a_manager_is_given_up_sooner_if_nothing_has_touched_it() {
    let mut job = Harness::new(2, JobSpec { before: Some(JobAction::new("drain", &[])), ..paced("power", "off", 2) });
    job.tasks();
    job.succeed(1);
    for _ in 0..10 {
        for node in 0..2 {
            job.rollout.on_outcome(node, Outcome::Blocked(Failure::new(node, ErrorCode::TryAgain, "no")), job.now);
        }
        job.after(Duration::from_secs(1));
    }
    assert_eq!(job.states(), ["failed", "running"]);
}

#[test]
fn a_retry_repeats_neither_a_successful_operation_nor_an_unknown_one() {
    let check = Some(JobAction::new("probe", &[]));
    let mut job = Harness::new(3, JobSpec { check, check_timeout_ms: Some(3_000), ..paced("flash", "bios", 3) });
    job.tasks();
    job.fail(0);
    job.lose(1);
    job.succeed(2);
    job.fail(2);
    assert_eq!(job.after(CHECK_INTERVAL), ["2 check: probe"]);
    job.fail(2);
    assert_eq!(job.states(), ["failed", "unknown", "failed"]);

    assert_eq!(job.order(JobOrder::Retry), ["0 flash bios", "2 check: probe"]);
    assert_eq!(job.order(JobOrder::RetryUnknown), ["1 flash bios"]);
}

#[test]
fn the_pause_between_batches_outlasts_a_failover() {
    let mut job = Harness::new(3, JobSpec { every_ms: Some(10_000), ..paced("power", "on", 2) });
    job.tasks();
    assert_eq!(job.succeed(0), NONE);
    assert_eq!(job.succeed(1), NONE);
    job.fail_over();
    assert_eq!(job.after(Duration::from_secs(8)), NONE);
    assert_eq!(job.after(Duration::from_secs(1)), ["2 power on"]);
}

#[test]
fn an_attached_job_needs_its_client() {
    let mut job = Harness::new(3, JobSpec { attached: true, ..paced("power", "on", 1) });
    assert_eq!(job.tasks(), ["0 power on"]);
    job.fail_over();
    job.tasks();
    assert_eq!(job.succeed(0), NONE, "the new driver has not seen the client");
    job.rollout.on_client_seen(job.now.boot);
    assert_eq!(job.tasks(), ["1 power on"]);
    job.after(CLIENT_GRACE);
    assert_eq!(job.succeed(1), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
    assert_eq!(job.order(JobOrder::Resume), ["2 power on"]);
}

#[test]
fn a_submission_that_arrives_hours_late_starts_nothing() {
    let mut job = Harness::new(1, paced("power", "off", 1));
    job.now.wall = job.now.wall.plus(Duration::from_secs(3_600));
    job.fail_over();
    assert_eq!(job.tasks(), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
}

#[test]
fn a_large_job_has_a_bounded_number_of_busy_nodes_but_any_number_of_installers() {
    let mut job = Harness::new(10_000, deployment(0));
    assert_eq!(job.tasks().len(), BUSY_MAX);
    for _ in 0..3 {
        (0..BUSY_MAX).for_each(|node| job.rollout.on_outcome(node, Outcome::Succeeded, job.now));
        job.tasks();
    }
    assert_eq!(job.status.counts.running, 2 * BUSY_MAX);
}
