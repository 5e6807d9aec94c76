//! Tests of a driver's decisions, with a database that confirms every write at once.

mod convergence;
mod evidence;
mod exits;
mod failures;
mod probes;
mod stops;
mod stored_jobs;

use std::num::NonZeroUsize;

use collective_api::{JobAction, JobDeployment, JobNodeState, JobOrder, JobSpec, JobState};
use collective_types::identity::MemberId;
use collective_types::time::WallTime;

use super::outcomes::{BootState, RESET_WITHIN};
use super::*;
use crate::jobs::outcome::Outcome;
use crate::jobs::record::{BootMark, Order, Selected};
use crate::jobs::steps::Layout;

const LEASE: Duration = Duration::from_secs(2);

struct Harness {
    definition: Definition,
    rollout: Rollout,
    now: Now,
    /// What a quorum has stored.
    status: Status,
    progress: Vec<Progress>,
    facts: Vec<NodeFacts>,
    /// The last number that a write or an order got.
    number: u64,
    /// How many steps the driver has asked to be cleared.
    clearances: usize,
}

impl Harness {
    fn new(nodes: usize, spec: JobSpec) -> Self {
        Self::with_layout(nodes, spec, Layout::default())
    }

    /// Creates a job that waits for new boots, with the built-in `power`.
    fn rollout(nodes: usize, spec: JobSpec) -> Self {
        Self::with_layout(
            nodes,
            spec,
            Layout { awaits_boot: true, splits_cycle: true, has_built_in_power: true, ..Layout::default() },
        )
    }

    fn with_layout(nodes: usize, spec: JobSpec, layout: Layout) -> Self {
        let now = Now { boot: Instant::ZERO, wall: WallTime(1_000) };
        let status = Status { is_attached: spec.attached, ..Status::default() };
        let states = NodeStates::waiting(nodes);
        let definition = Definition {
            spec,
            digest: String::new(),
            owner: "ann".to_owned(),
            limited_by: None,
            origin: MemberId([1; 16]),
            submitted_ms: 1_000,
            logical_time: 0,
            generation: 0,
            nodes,
            pieces: 1,
            layout,
            repeatable: ["drain".to_owned()].into(),
            versions: None,
            token_creator: None,
            has_key: false,
        };
        let rollout = Rollout::new(&definition, status.clone(), states.clone(), LEASE, now);
        Self {
            definition,
            rollout,
            now,
            status,
            progress: states.progress,
            facts: states.facts,
            number: 0,
            clearances: 0,
        }
    }

    /// Replaces the driver by one that knows only what is stored.
    fn fail_over(&mut self) {
        let states = NodeStates { progress: self.progress.clone(), facts: self.facts.clone() };
        self.rollout = Rollout::new(&self.definition, self.status.clone(), states, LEASE, self.now);
    }

    fn store(&mut self) {
        self.number += 1;
        self.rollout.next_write_at = Instant::ZERO;
        let Some(Changes { status, pages }) = self.rollout.take_changes(self.number, self.now, |_| None) else {
            return;
        };
        self.status = status;
        for (number, nodes) in pages {
            self.progress[number * PAGE_NODES..][..nodes.progress.len()].clone_from_slice(&nodes.progress);
            self.facts[number * PAGE_NODES..][..nodes.facts.len()].clone_from_slice(&nodes.facts);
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
        let mut tasks = self.rollout.take_tasks(self.now);
        // The exit of a node is stored before it is carried out.
        self.store();
        tasks.extend(self.rollout.take_tasks(self.now));
        while let Some(index) = tasks.iter().position(|task| task.kind == TaskKind::Clear) {
            self.clearances += 1;
            self.rollout.on_cleared(tasks.remove(index).node, self.now);
            tasks.extend(self.rollout.take_tasks(self.now));
        }
        self.store();
        let words = |task: &Task| match task.kind {
            TaskKind::Perform => format!("{} {}", task.node, self.rollout.steps[task.step].label()),
            TaskKind::PowerOn => format!("{} power on", task.node),
            TaskKind::Inquire => format!("{} outcome?", task.node),
            TaskKind::Withdraw => format!("{} withdraw", task.node),
            TaskKind::Disarm => format!("{} disarm", task.node),
            TaskKind::Reject => format!("{} reject", task.node),
            TaskKind::Clear => unreachable!("it was cleared"),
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

    /// Lets the action of the first node exit with a status, and returns the tasks of the next ten seconds.
    fn exit_with(&mut self, status: i32) -> Vec<String> {
        let failure = Failure { status: Some(status), code: None, ..self.failure(0, ErrorCode::Failure) };
        self.rollout.on_outcome(0, Outcome::Failed(failure), self.now);
        self.after(Duration::from_secs(10))
    }

    /// Lets the steps of the first node succeed until this one has been sent.
    #[track_caller]
    fn at(mut self, step: &str) -> Self {
        let mut tasks = self.tasks();
        while !tasks.contains(&format!("0 {step}")) {
            assert!(!tasks.is_empty(), "the node does not reach {step}");
            tasks = self.succeed(0);
        }
        self
    }

    fn lose(&mut self, node: usize) -> Vec<String> {
        self.report(node, Outcome::Unknown(self.failure(node, ErrorCode::Indeterminate)))
    }

    fn order(&mut self, order: JobOrder) -> Vec<String> {
        self.give(Order::new(0, order, "ann".to_owned()))
    }

    fn give(&mut self, order: Order) -> Vec<String> {
        self.number += 1;
        self.rollout.apply(&Order { term: self.number, ..order }, self.now);
        self.tasks()
    }

    fn abort(&mut self) -> Vec<String> {
        self.give(Order { is_abort: true, ..Order::new(0, JobOrder::Cancel, "ann".to_owned()) })
    }

    fn disarmed(&mut self, node: usize) -> Vec<String> {
        self.rollout.on_disarmed(node, Outcome::Succeeded, self.now);
        self.tasks()
    }

    fn take_up(&mut self, node: usize, skips_step: bool) -> Vec<String> {
        let selected = Some(Selected { nodes: vec![node], skips_step });
        self.give(Order { selected, ..Order::new(0, JobOrder::Pause, "ann".to_owned()) })
    }

    /// Answers the withdrawal of a node's step.
    fn answer_withdrawal(&mut self, node: usize, had_started: bool) {
        let task = self.rollout.task(node, TaskKind::Withdraw).expect("it runs");
        self.rollout.on_withdrawn(task, Some(had_started), self.now.boot);
        self.store();
    }

    fn is_acknowledged(&self) -> bool {
        self.status.order == self.rollout.applied
    }

    /// Reports a poll that has not found the node up, and lets time pass.
    fn poll(&mut self, node: usize, state: BootState, then: Duration) -> Vec<String> {
        self.rollout.on_still_booting(node, state, self.now);
        self.after(then)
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
    assert!(job.rollout.take_changes(7, job.now, |_| None).is_some());
    assert_eq!(job.rollout.take_tasks(job.now), []);
    job.rollout.on_stored(false, job.now.boot);
    assert_eq!(job.rollout.take_tasks(job.now), []);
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
    job.rollout.on_still_booting(0, BootState::Begun, job.now);
    assert_eq!(job.after(Duration::from_secs(60)), ["0 install"]);
    job.rollout.on_still_booting(0, BootState::Begun, job.now);
    assert_eq!(job.tasks(), ["0 disarm"]);
    assert_eq!(job.disarmed(0), NONE);
    assert_eq!(job.status.state(), JobState::Failed);
}

#[test]
fn remaining_nodes_wait_for_all_canaries() {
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
    assert_eq!(job.fail(1), ["2 withdraw"]);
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
    assert_eq!(job.states(), ["unknown", "unknown"], "a retry must not repeat a cycle that may have happened");
}

#[test]
fn a_node_without_a_manager_is_given_up_sooner_if_nothing_has_touched_it() {
    let before = Some(JobAction::new("drain", &[]));
    let mut job = Harness::new(2, JobSpec { before, max_failures: Some(9), ..paced("power", "off", 2) });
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
    let mut job = Harness::new(
        3,
        JobSpec { check, check_timeout_ms: Some(3_000), max_failures: Some(9), ..paced("flash", "bios", 3) },
    );
    job.tasks();
    job.fail(0);
    job.lose(1);
    job.succeed(2);
    job.fail(2);
    assert_eq!(job.after(Duration::from_secs(2)), ["2 check: probe"]);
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
    job.tasks();
    assert_eq!(job.succeed(1), NONE);
    assert_eq!(job.status.state(), JobState::Paused);
    assert_eq!(job.order(JobOrder::Resume), ["2 power on"]);
}

#[test]
fn a_submission_that_arrives_hours_late_starts_nothing() {
    let mut job = Harness::new(1, paced("power", "off", 1));
    job.now.wall = job.now.wall.plus(Duration::from_hours(1));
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

/// Returns a job whose action is not safe to repeat, for one node at a time.
fn flash() -> JobSpec {
    paced("flash", "bios", 1)
}

fn with_canary(spec: JobSpec) -> JobSpec {
    JobSpec { canary: NonZeroUsize::new(1), ..spec }
}

/// Raises the failure limit of a job, so that it is never reached.
fn tolerant(spec: JobSpec) -> JobSpec {
    JobSpec { max_failures: Some(9), ..spec }
}

fn with_check(spec: JobSpec) -> JobSpec {
    JobSpec { check: Some(JobAction::new("probe", &[])), ..spec }
}

fn with_drain(spec: JobSpec) -> JobSpec {
    JobSpec { before: Some(JobAction::new("drain", &[])), after: Some(JobAction::new("undrain", &[])), ..spec }
}

const AWAIT: [&str; 1] = ["0 wait for the new boot"];

#[test]
fn a_check_never_sees_the_system_before_a_reset() {
    let mut job = Harness::rollout(1, with_check(paced("power", "reset", 1)));
    job.tasks();
    job.succeed(0);
    assert_eq!(job.succeed(0), ["0 power reset"]);
    assert_eq!(job.succeed(0), AWAIT);
    assert_eq!(job.poll(0, BootState::Unseen, RESET_WITHIN), AWAIT);
    assert_eq!(job.poll(0, BootState::Unseen, Duration::ZERO), ["0 check: probe"]);
}

#[test]
fn a_node_that_offers_a_boot_id_fails_unless_that_changes() {
    let mut job =
        Harness::rollout(2, JobSpec { check_timeout_ms: Some(60_000), ..with_check(paced("power", "reset", 1)) });
    job.tasks();
    job.rollout.note_boot(0, BootMark::Id("old".to_owned()));
    job.succeed(0);
    job.succeed(0);
    job.succeed(0);
    job.fail_over();
    assert_eq!(job.tasks(), AWAIT);
    assert_eq!(job.poll(0, BootState::OldBootRuns, RESET_WITHIN * 2), AWAIT);
    assert_eq!(job.poll(0, BootState::Unseen, RESET_WITHIN), AWAIT);
    assert_eq!(job.poll(0, BootState::Unseen, Duration::ZERO), NONE);
    assert_eq!((job.status.state(), job.states()), (JobState::Paused, vec!["failed", "waiting"]));
}

#[test]
fn a_reboot_cuts_the_power_only_if_that_is_allowed() {
    let timed_out =
        |step| Outcome::Failed(Failure { step, status: Some(1), code: None, message: "still on".to_owned() });
    for (arguments, next) in [(&["reboot"][..], "0 power on"), (&["reboot", "force"], "0 power off")] {
        let mut job =
            Harness::rollout(1, JobSpec { run: Some(JobAction::new("power", arguments)), ..JobSpec::default() });
        job.tasks();
        assert_eq!(job.succeed(0), ["0 power shutdown"]);
        for _ in 0..2 {
            job.after(Duration::from_secs(60));
            assert_eq!(job.report(0, timed_out(1)), ["0 power shutdown"]);
        }
        job.after(Duration::from_secs(60));
        assert_eq!(job.report(0, timed_out(1)), [next]);
        job.succeed(0);
        assert_eq!(job.states(), [if arguments.len() == 1 { "failed" } else { "running" }]);
    }
    let mut job =
        Harness::rollout(1, JobSpec { run: Some(JobAction::new("power", &["reboot", "force"])), ..JobSpec::default() });
    job.tasks();
    job.succeed(0);
    assert_eq!(job.succeed(0), ["0 power on"], "a node that has shut down is not forced");
}

#[test]
fn a_cycle_in_two_steps_is_never_unknown_and_ends_with_the_node_on() {
    let layout = Layout { splits_cycle: true, has_built_in_power: true, ..Layout::default() };
    let mut job = Harness::with_layout(1, paced("power", "cycle", 1), layout);
    job.tasks();
    assert_eq!(job.succeed(0), ["0 power off"]);
    assert_eq!(job.lose(0), ["0 power off"]);
    job.fail_over();
    job.tasks();
    assert_eq!(job.report(0, Outcome::Withdrawn), ["0 power off"]);
    job.abort();
    assert_eq!(job.succeed(0), ["0 power on"]);
    let busy = Failure { step: 2, status: Some(1), code: None, message: "busy".to_owned() };
    job.report(0, Outcome::Failed(busy));
    assert_eq!(job.after(Duration::from_secs(1)), ["0 power on"]);
    job.succeed(0);
    assert_eq!(job.states(), ["done"]);
}

#[test]
fn a_boot_device_that_may_have_been_set_does_not_commit_a_node() {
    let deploy = Some(JobDeployment { profile: "os".to_owned(), ..Default::default() });
    let mut job = Harness::new(1, JobSpec { run: None, deploy, ..paced("power", "on", 1) });
    job.tasks();
    assert_eq!(job.succeed(0), ["0 setboot network"]);
    assert_eq!(job.lose(0), ["0 setboot network"]);
    assert_eq!(job.order(JobOrder::Cancel), ["0 withdraw"]);
}

#[test]
fn a_reset_that_has_timed_out_is_followed_by_power_on() {
    let mut job = Harness::new(1, paced("power", "reset", 1));
    job.tasks();
    assert_eq!(job.report(0, Outcome::Failed(job.failure(0, ErrorCode::TimedOut))), ["0 power on"]);
}

#[test]
fn a_stop_is_acknowledged_once_no_queued_node_can_start() {
    let mut job = Harness::new(3, paced("flash", "bios", 2));
    job.tasks();
    assert_eq!(job.order(JobOrder::Pause), ["0 withdraw", "1 withdraw"]);
    job.answer_withdrawal(0, true);
    job.answer_withdrawal(1, false);
    assert!(!job.is_acknowledged());
    assert_eq!(job.report(1, Outcome::Withdrawn), NONE);
    assert!(job.is_acknowledged());
    assert_eq!(job.states(), ["running", "waiting", "waiting"]);
}

#[test]
fn a_node_that_is_only_armed_is_disarmed_when_the_job_stops() {
    let mut job = Harness::new(1, deployment(1));
    job.tasks();
    assert_eq!(job.succeed(0), ["0 setboot network"]);
    job.order(JobOrder::Pause);
    assert_eq!(job.report(0, Outcome::Withdrawn), ["0 disarm"]);
    job.rollout.on_disarmed(0, Outcome::Succeeded, job.now);
    job.tasks();
    assert_eq!(job.states(), ["waiting"]);
    assert_eq!(job.order(JobOrder::Resume), ["0 arm"]);
}

#[test]
fn an_aborted_job_leaves_its_node_behind_until_it_is_closed() {
    let mut job = Harness::new(1, with_drain(paced("flash", "bios", 1)));
    job.tasks();
    job.succeed(0);
    job.give(Order { is_abort: true, ..Order::new(0, JobOrder::Cancel, "ann".to_owned()) });
    assert_eq!(job.succeed(0), NONE);
    assert_eq!((job.status.left_behind, job.status.has_open_failures()), (1, true));
    job.order(JobOrder::Cancel);
    assert!(!job.status.has_open_failures());
}

#[test]
fn a_drain_pair_pauses_at_the_first_node_that_stays_drained() {
    let mut job = Harness::new(2, with_drain(paced("flash", "bios", 1)));
    job.tasks();
    assert_eq!(job.lose(0), ["0 before: drain"], "it declares itself safe to repeat");
    job.succeed(0);
    assert_eq!(job.lose(0), NONE);
    assert_eq!((job.status.state(), job.status.left_behind), (JobState::Paused, 1));
    assert_eq!(job.take_up(0, true), ["0 after: undrain"]);
}

#[test]
fn a_retry_of_one_node_leaves_the_others_alone() {
    let mut job = Harness::new(2, paced("flash", "bios", 2));
    job.tasks();
    job.lose(0);
    job.lose(1);
    assert_eq!(job.take_up(1, false), ["1 flash bios"]);
    assert_eq!(job.states(), ["unknown", "running"]);
}

#[test]
fn a_pause_hides_no_failed_canary_and_the_next_node_is_a_canary_again() {
    let mut job = Harness::new(4, JobSpec { canary: NonZeroUsize::new(1), ..paced("flash", "bios", 3) });
    job.tasks();
    job.order(JobOrder::Pause);
    job.fail(0);
    assert_eq!(job.status.stopped.as_deref(), Some("a canary did not succeed"));
    assert_eq!(job.order(JobOrder::Resume), ["1 flash bios"]);
}

#[test]
fn a_resumed_job_does_not_wait_for_the_client_that_has_paused_it() {
    let mut job = Harness::new(2, JobSpec { attached: true, ..paced("power", "on", 1) });
    job.tasks();
    job.order(JobOrder::Pause);
    job.order(JobOrder::Resume);
    job.after(CLIENT_GRACE * 2);
    assert_eq!(job.succeed(0), ["1 power on"]);
}

#[test]
fn a_job_restored_from_an_old_copy_does_not_continue() {
    let mut job = Harness::new(2, paced("power", "off", 1));
    job.tasks();
    job.fail_over();
    let stale_order = Order::new(9, JobOrder::Resume, "ann".to_owned());
    job.rollout.on_progress_lost("it is a copy", Some(&stale_order), job.now);
    job.rollout.apply(&stale_order, job.now);
    assert_eq!(job.tasks(), NONE);
    assert_eq!((job.status.state(), job.states()), (JobState::Paused, vec!["unknown", "waiting"]));
}

#[test]
fn a_driver_that_leaves_stores_which_steps_were_never_sent() {
    let mut job = Harness::new(1, with_drain(paced("flash", "bios", 1)));
    job.tasks();
    job.rollout.leave();
    assert_eq!(job.succeed(0), NONE);
    job.fail_over();
    assert_eq!(job.tasks(), ["0 flash bios"]);
}

#[test]
fn a_new_driver_whose_clock_is_ahead_does_not_cut_the_wait_for_a_reset_short() {
    let mut job = Harness::rollout(1, with_check(paced("power", "reset", 1)));
    job.tasks();
    job.succeed(0);
    assert_eq!(job.succeed(0), ["0 power reset"]);
    assert_eq!(job.succeed(0), ["0 wait for the new boot"]);
    job.now.wall = job.now.wall.plus(RESET_WITHIN * 2);
    job.fail_over();
    job.tasks();
    assert_eq!(job.poll(0, BootState::Unseen, RESET_WITHIN), ["0 wait for the new boot"]);
    assert_ne!(job.poll(0, BootState::Unseen, Duration::ZERO), ["0 wait for the new boot"]);
}
