//! How actions start and end on their manager, and what the driver of a job learns about its attempts.

use collective_api::{AuditRecord, Refusal, call};
use collective_planner::attributes::state_records::StateRecord;
use collective_planner::jobs::rollout::reboots::Rebooted;

use super::*;
use crate::calls::encoding::{ActionRequest, RequestedBy, Task};
use crate::core::tests::conflicting_actions::with_managed_nodes;
use crate::operations::actions::ActionInputs;

/// Returns the request for a task on n1.
pub(crate) fn task(task: Task) -> ActionRequest {
    ActionRequest { nodes: vec![node("n1")], task, within: LEASE * 10, by: RequestedBy::default() }
}

/// Returns the request for a command line, such as `power off`, on n1.
pub(crate) fn order(command: &str) -> ActionRequest {
    let mut words = command.split(' ').map(str::to_owned);
    task(Task::Run { action: words.next().expect("an action"), arguments: words.collect() })
}

/// Like [`order`], for the step of a job.
pub(crate) fn step(command: &str, attempt: u64) -> ActionRequest {
    ActionRequest { by: RequestedBy { attempt: Some(attempt), ..RequestedBy::default() }, ..order(command) }
}

pub(crate) fn on_nodes(nodes: &[&str], order: ActionRequest) -> ActionRequest {
    ActionRequest { nodes: nodes.iter().copied().map(node).collect(), ..order }
}

impl Lone {
    pub(crate) fn begin_order(&mut self, order: ActionRequest) -> RequestId {
        self.requests += 1;
        let Core { cx, peers, leases, data, ownership, services, actions, .. } = &mut self.core;
        actions.run(cx, ActionInputs { peers, leases, data, ownership, services }, RequestId(self.requests), order);
        self.core.update();
        self.handle(Event::Wake);
        RequestId(self.requests)
    }

    /// Ends the action that has started as the `index`-th.
    pub(crate) fn end_invocation(&mut self, index: usize, error: Option<ErrorCode>) {
        let node = self.ran[index].clone();
        let result = match error {
            Some(code) => ActionResult::not_run(node, None, Refusal::new(code, "why", "")),
            None => ActionResult { status: Some(0), ..ActionResult::new(node, None) },
        };
        self.handle(Event::JobDone { id: self.jobs[index], result });
    }

    fn take_action_results(&mut self) -> Vec<ActionResult> {
        let replies = self.replies.drain(..);
        replies.flat_map(|reply| if let Response::Ran(ran) = reply { ran.results } else { Vec::new() }).collect()
    }

    /// Removes the replies, and returns the outcome for each node in them.
    pub(crate) fn take_action_outcomes(&mut self) -> Vec<Result<(), ErrorCode>> {
        self.take_action_results().into_iter().map(|it| it.error.map_or(Ok(()), |error| Err(error.code))).collect()
    }
}

pub(super) fn stored_state(lone: &Lone, name: &str, monitor: &str) -> Option<String> {
    let values = lone.core.data.documents.all(&Entity::Node(node(name)), &StateRecord::attribute(monitor));
    StateRecord::latest(&values).map(|record| record.state)
}

/// Returns whether the manager vouches that an attempt has not started.
fn is_proven_unstarted(lone: &mut Lone, attempt: u64) -> bool {
    lone.begin_order(task(Task::Outcome { attempt }));
    let result = lone.take_action_results().pop().expect("an answer");
    assert_eq!(result.error.map(|error| error.code), Some(ErrorCode::NoRecord));
    result.token.is_some()
}

#[test]
fn the_outcome_of_an_attempt_is_reported_once_it_has_ended() {
    let mut lone = with_managed_nodes();
    lone.begin_order(step("tick", 1));
    assert!(is_proven_unstarted(&mut lone, 2));
    lone.begin_order(task(Task::Outcome { attempt: 1 }));
    assert_eq!(lone.take_action_outcomes(), []);
    lone.end_invocation(0, Some(ErrorCode::Failure));
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::Failure); 2]);
}

#[test]
fn an_attempt_never_starts_after_it_was_reported_as_unstarted() {
    let mut lone = with_managed_nodes();
    assert!(is_proven_unstarted(&mut lone, 1));
    lone.begin_order(on_nodes(&["n1", "n2"], step("tick", 1)));
    assert_eq!(lone.ran, [node("n2")]);
    lone.end_invocation(0, None);
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::Withdrawn), Ok(())]);
}

#[test]
fn an_attempt_that_the_daemon_returns_counts_as_unstarted_and_a_killed_one_does_not() {
    let mut lone = with_managed_nodes();
    lone.begin_order(step("tick", 1));
    lone.end_invocation(0, Some(ErrorCode::TryAgain));
    lone.wake_after(Duration::from_millis(100));
    lone.end_invocation(1, Some(ErrorCode::TryAgain));
    assert!(is_proven_unstarted(&mut lone, 1));
    let id = lone.begin_order(step("tick", 2));
    lone.handle(Event::Abandoned { id });
    assert!(!is_proven_unstarted(&mut lone, 2));
}

#[test]
fn a_manager_does_not_vouch_for_attempts_that_it_may_have_forgotten() {
    let mut lone = with_managed_nodes();
    let nodes = (2..=4_096).map(|number| node(&format!("n{number}"))).collect();
    let others = ActionRequest { nodes, ..task(Task::Withdraw { attempt: 9 }) };
    lone.core.actions.on_run_call(&mut lone.core.cx, id(2), 1, others);
    for (attempt, is_proven) in [(5, true), (5, true), (5, true), (6, true), (5, false), (4, false), (6, false)] {
        assert_eq!(is_proven_unstarted(&mut lone, attempt), is_proven, "{attempt}");
    }
}

#[test]
fn a_withdrawal_drops_a_queued_attempt_and_reports_a_started_one_at_once() {
    let mut lone = with_managed_nodes();
    lone.begin_order(step("tick", 1));
    lone.core.actions.hold_steps();
    lone.begin_order(step("tick", 2));
    lone.begin_order(step("tick", 3));
    lone.begin_order(task(Task::Withdraw { attempt: 1 }));
    assert_eq!(lone.take_action_outcomes(), [Ok(())]);
    assert_eq!(lone.withdrawn, lone.jobs);
    lone.begin_order(task(Task::Withdraw { attempt: 2 }));
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::NoRecord), Err(ErrorCode::Withdrawn)]);
    lone.handle(Event::Stop);
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::Indeterminate), Err(ErrorCode::TryAgain)]);
    assert_eq!(lone.ended, lone.jobs);
}

#[test]
fn only_steps_that_change_a_node_or_have_an_unsent_result_delay_a_stop() {
    for (request, changes, delays) in
        [(step("tick", 1), true, true), (step("tick", 1), false, false), (order("tick"), true, false)]
    {
        let mut lone = with_managed_nodes();
        let is_step = request.by.attempt.is_some();
        lone.needs_audit_records = changes;
        lone.begin_order(on_nodes(&["n1", "n2"], request));
        assert_eq!(lone.core.actions.has_unfinished_steps(), delays);
        lone.end_invocation(0, None);
        assert_eq!(lone.core.actions.has_unfinished_steps(), is_step);
        lone.end_invocation(1, None);
        assert!(!lone.core.actions.has_unfinished_steps());
    }
}

#[test]
fn a_recalled_request_is_not_retried_on_any_node() {
    let mut lone = with_managed_nodes();
    lone.begin_order(order("console"));
    let request = lone.begin_order(on_nodes(&["n1", "n2"], step("tick", 1)));
    lone.end_invocation(1, Some(ErrorCode::TryAgain));
    lone.core.actions.recall(&mut lone.core.cx, request);
    lone.end_invocation(2, Some(ErrorCode::TryAgain));
    assert_eq!(lone.withdrawn, [lone.jobs[2]]);
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::TryAgain); 2]);
}

#[test]
fn the_step_of_a_former_driver_runs_to_its_end_without_a_reply() {
    let mut lone = with_managed_nodes();
    lone.begin_order(order("console"));
    let request = lone.begin_order(step("tick", 1));
    lone.core.actions.withdraw(&mut lone.core.cx, request);
    assert_eq!(lone.core.actions.running(&lone.core.cx).output, ["an action on n1", "console on n1"]);
    lone.end_invocation(1, None);
    assert_eq!(lone.withdrawn, [lone.jobs[1]]);
    assert!(lone.ended.is_empty() && lone.take_action_outcomes().is_empty());
}

#[test]
fn an_action_gets_the_fencing_token_and_learns_whether_its_job_has_rebooted_the_node() {
    let mut lone = with_managed_nodes();
    let mut check = step("tick", 1);
    check.by.rebooted = Some(Rebooted::At(7));
    lone.begin_order(check);
    let (_, invocation) = &lone.invocations[0];
    assert!(matches!(invocation.work, Work::Run { .. }));
    assert_eq!(invocation.token, lone.core.ownership.token(&node("n1")).expect("a token").to_string());
    assert_eq!(invocation.reboot_variables()["COLLECTIVE_REBOOT_TIME"], "7");
}

#[test]
fn a_timeout_closes_a_console_and_reports_the_nodes_on_which_nothing_has_started() {
    let mut lone = with_managed_nodes();
    let within = Duration::from_millis(50);
    lone.begin_order(ActionRequest { within, ..order("console") });
    lone.begin_order(ActionRequest { within, ..on_nodes(&["n1", "n2"], order("tick")) });
    let hand_over = Task::HandOver { to: "mgt1".parse().expect("a name"), when_idle: true };
    lone.begin_order(ActionRequest { within, ..task(hand_over) });
    lone.end_invocation(2, Some(ErrorCode::TryAgain));
    lone.core.actions.hold_steps();
    lone.begin_order(ActionRequest { within, ..step("tick", 1) });
    lone.wake_after(within);
    let codes =
        [ErrorCode::TimedOut, ErrorCode::TimedOut, ErrorCode::TryAgain, ErrorCode::Failure, ErrorCode::NotBegunInTime];
    assert_eq!(lone.take_action_outcomes(), codes.map(Err));
    assert_eq!(lone.ended, [lone.jobs[0]]);
}

#[test]
fn an_action_is_retried_for_four_leases_and_any_other_task_once() {
    for (request, seconds) in [(order("tick"), 8), (order("console"), 1), (task(Task::ListActions), 1)] {
        let mut lone = with_managed_nodes();
        lone.begin_order(request);
        for second in 0..=seconds {
            assert_eq!(lone.take_action_outcomes(), []);
            lone.end_invocation(second, Some(ErrorCode::TryAgain));
            lone.pass_seconds(1);
        }
        assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::TryAgain)]);
    }
}

#[test]
fn a_rename_keeps_a_running_action_but_ends_consoles_and_queued_actions() {
    let mut lone = with_managed_nodes();
    lone.begin_order(order("tick"));
    lone.begin_order(order("console"));
    lone.begin_order(on_nodes(&["n2"], order("console")));
    lone.core.actions.hold_steps();
    lone.begin_order(step("tick", 1));
    let token = lone.core.ownership.token(&node("n1"));
    lone.request(Request::RenameNode(call::RenameNode { node: node("n1"), to: node("web") }));
    lone.pass_seconds(1);
    assert_eq!(lone.take_action_outcomes(), [Err(ErrorCode::NotFound)]);
    assert_eq!(lone.ended, [lone.jobs[1]]);
    assert_eq!(lone.core.ownership.token(&node("web")), token);
    assert_eq!(lone.core.actions.busy_nodes(), [node("web")].into());
    for (name, changes) in [("web", 1), ("n2", 0)] {
        assert_eq!(lone.core.actions.changing(Some(vec![node(name)])).summary.reserved.len(), changes);
    }
    (0..3).for_each(|index| lone.end_invocation(index, None));
    assert_eq!(lone.take_action_outcomes(), [Ok(()), Err(ErrorCode::NotFound), Ok(())]);
}

#[test]
fn a_monitor_stores_what_it_finds_and_is_neither_listed_nor_retried() {
    let mut lone = with_managed_nodes();
    lone.core.actions.monitor(&mut lone.core.cx, RequestId(9), "tick".into(), vec![node("n1"), node("n2")], LEASE * 5);
    lone.pass_seconds(1);
    assert_eq!(lone.invocations[0].1.work, Work::Monitor { action: "tick".into() });
    assert!(lone.core.actions.running(&lone.core.cx).output.is_empty());
    lone.end_invocation(0, None);
    lone.end_invocation(1, Some(ErrorCode::TryAgain));
    assert_eq!(lone.take_action_outcomes(), [Ok(()), Err(ErrorCode::TryAgain)]);
    lone.pass_seconds(1);
    assert_eq!(stored_state(&lone, "n1", "tick").as_deref(), Some("ok"));
}

#[test]
fn a_numbered_run_belongs_to_the_user_who_has_requested_it() {
    let mut lone = with_managed_nodes();
    let mut request = order("tick");
    request.by.user = Some("ann".to_owned());
    let request = lone.begin_order(request);
    lone.core.actions.number_run(request, Some(7));
    for (number, user, is_of_other) in [(7, "ann", false), (7, "ben", true), (8, "ben", false)] {
        assert_eq!(lone.core.actions.is_run_of_other(number, Some(user)), is_of_other);
    }
}

#[test]
fn actions_start_a_few_per_event_until_their_slots_are_taken() {
    let mut lone = Lone::start();
    let assignments = vec!["collective.managercandidates=mgt1".to_owned()];
    assert!(lone.does(Request::DefineNodes { nodes: "n[1-40]".into(), assignments }));
    lone.request(Request::run("everything", "tick", Vec::new()));
    for (started, is_due) in [(16, true), (32, false), (32, false)] {
        assert_eq!(lone.ran.len(), started);
        assert_eq!(lone.core.actions.next_due(lone.now.boot) == Some(lone.now.boot), is_due);
        lone.handle(Event::Wake);
    }
    lone.end_invocation(0, None);
    assert_eq!(lone.ran.len(), 33);
}

#[test]
fn every_try_of_an_action_has_its_own_audit_records_even_if_it_never_starts() {
    let mut lone = with_managed_nodes();
    lone.duties.clear();
    lone.begin_order(order("retried"));
    lone.begin_order(order("refused"));
    lone.end_invocation(0, Some(ErrorCode::TryAgain));
    lone.pass_seconds(1);
    lone.end_invocation(1, None);
    lone.core.actions.hold_steps();
    let id = lone.begin_order(step("abandoned", 1));
    lone.handle(Event::Abandoned { id });
    lone.begin_order(step("withdrawn", 2));
    lone.begin_order(task(Task::Withdraw { attempt: 2 }));
    let lines = lone.duties.iter().flat_map(|work| if let Work::Keep { lines } = work { &lines[..] } else { &[] });
    let records = lines.map(|line| serde_json::from_str::<AuditRecord>(line).expect("a record"));
    let (begun, ended): (Vec<_>, Vec<_>) = records.partition(|record| matches!(record, AuditRecord::Begun { .. }));
    assert_eq!((begun.len(), ended.len()), (5, 5));
}

#[test]
fn every_node_of_a_large_request_gets_a_result_over_several_events() {
    let mut lone = Lone::start();
    let Core { cx, peers, leases, data, ownership, services, actions, .. } = &mut lone.core;
    let inputs = ActionInputs { peers, leases, data, ownership, services };
    let nodes = (0..10_001).map(|number| node(&format!("n{number}"))).collect();
    actions.run(cx, inputs, RequestId(1), ActionRequest { nodes, ..order("tick") });
    for _ in 0..2 {
        assert_eq!(actions.next_due(cx.now.boot), Some(cx.now.boot));
        actions.update(cx, inputs);
    }
    assert!(
        matches!(cx.out.take()[..], [Effect::Reply { response: Response::Ran(ref ran), .. }] if ran.results.len() == 10_001)
    );
}
