//! Tests of which actions may begin on a node that an action, a job or a user has reserved, and which ones start it.

use collective_api::{JobAction, JobSpec, call};
use collective_db::Requester;
use collective_planner::jobs::holds::{Hold, held_nodes};

use super::guards::actions::{on_nodes, order, step};
use super::*;
use crate::calls::encoding::ActionRequest;

pub(super) fn with_managed_nodes() -> Lone {
    let mut lone = Lone::start();
    let assignments = vec!["collective.managercandidates=mgt1".to_owned()];
    lone.request(Request::DefineNodes { nodes: "n[1-2]".into(), assignments });
    lone.pass_seconds(1);
    lone.needs_audit_records = true;
    lone
}

/// Returns a member on which the step of a job runs for n1.
fn with_job(anyway: bool) -> Lone {
    let mut lone = with_managed_nodes();
    let job = JobSpec { nodes: "n1".into(), run: Some(JobAction::new("tick", &[])), anyway, ..JobSpec::default() };
    lone.request(Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: None }));
    lone.pass_seconds(2);
    assert_eq!(lone.ran.len(), 1);
    lone
}

/// Returns a power command for n1, which may claim to be a step of the action on a node.
fn power(command: &str, anyway: bool, part_of: Option<&str>) -> Request {
    let part_of = part_of.map(|node| node.parse().expect("a name"));
    let arguments = vec![command.to_owned()];
    Request::Run(call::Run { nodes: "n1".into(), action: "power".into(), arguments, number: None, anyway, part_of })
}

/// Returns whether an action begins. Otherwise it must be refused as a conflict.
fn begins(lone: &mut Lone, request: Request) -> bool {
    lone.ran.clear();
    lone.request(request);
    if lone.ran.is_empty() {
        let Some(Response::Ran(ran)) = lone.replies.pop() else { panic!("no result") };
        assert_eq!(ran.results[0].error.as_ref().map(|error| error.code), Some(ErrorCode::NeedsForce));
    }
    !lone.ran.is_empty()
}

#[test]
fn only_its_own_step_or_a_forced_action_begins_beside_a_running_action() {
    for (anyway, part_of, expected) in
        [(false, None, false), (false, Some("n2"), false), (false, Some("n1"), true), (true, None, true)]
    {
        let mut direct = with_managed_nodes();
        assert!(begins(&mut direct, Request::run("n1", "tick", Vec::new())));
        for mut lone in [direct, with_job(false)] {
            assert_eq!(begins(&mut lone, power("reset", anyway, part_of)), expected, "{anyway} {part_of:?}");
        }
    }
}

#[test]
fn a_step_passes_a_job_only_while_an_action_runs_on_its_node() {
    let mut lone = with_job(false);
    // The job holds the node until the result is stored.
    lone.end_action();
    assert!(begins(&mut lone, Request::run("n2", "tick", Vec::new())));
    assert!(begins(&mut lone, Request::run("n1", "console", Vec::new())));
    assert!(!begins(&mut lone, power("reset", false, Some("n1"))));
}

#[test]
fn the_step_of_a_read_only_action_respects_the_reservation_of_another_user() {
    let mut lone = with_managed_nodes();
    let request = Request::Reserve(call::Reserve { nodes: "n1".into(), for_ms: 600_000, reason: "repair".into() });
    let requester = Some(Requester::new("alice", "reserve"));
    lone.handle(Event::Request {
        id: RequestId(99),
        request,
        requester,
        within_ms: 10_000,
        entropy: Box::new([0; 40]),
    });
    assert!(lone.last_outcome().is_ok());
    lone.needs_audit_records = false;
    assert!(begins(&mut lone, Request::run("n1", "tick", Vec::new())));
    lone.needs_audit_records = true;
    assert!(!begins(&mut lone, power("reset", false, Some("n1"))));
}

#[test]
fn only_a_forced_action_outside_a_job_may_interrupt_a_firmware_update() {
    for anyway in [false, true] {
        let mut lone = with_managed_nodes();
        lone.request(power("off", anyway, None));
        lone.pass_seconds(1);
        assert_eq!((lone.ran.len(), lone.may_fence), (1, anyway));
    }
    assert!(!with_job(true).may_fence);
}

#[test]
fn a_boot_is_expected_only_after_a_successful_power_on_or_restart() {
    for (command, status, boots) in [("on", 0, true), ("reset", 0, true), ("on", 1, false), ("status", 0, false)] {
        let mut lone = with_managed_nodes();
        assert!(begins(&mut lone, power(command, false, None)));
        let node = lone.ran.remove(0);
        let result = ActionResult {
            node,
            manager: None,
            token: None,
            status: Some(status),
            output: Vec::new(),
            stderr: Vec::new(),
            error: None,
        };
        let Core { actions, cx, states, .. } = &mut lone.core;
        actions.on_invocation_done(cx, lone.jobs[0], result, states);
        assert_eq!(actions.take_powered_on().len(), usize::from(boots), "{command} with status {status}");
    }
}

#[test]
fn an_urgent_action_starts_while_ordinary_ones_are_at_their_concurrency_limit() {
    let mut lone = Lone::start();
    let assignments = vec!["collective.managercandidates=mgt1".to_owned()];
    assert!(lone.does(Request::DefineNodes { nodes: "n[1-200]".into(), assignments }));
    lone.request(Request::run("n[2-200]", "tick", Vec::new()));
    lone.pass_seconds(5);
    let limit = lone.ran.len();
    assert!((1..199).contains(&limit), "{limit}");
    lone.class.push(Work::URGENT.to_owned());
    lone.request(power("off", false, None));
    assert_eq!(lone.ran.len(), limit + 1);
}

#[test]
fn a_power_off_reports_that_it_has_withdrawn_its_node_from_a_job() {
    let mut lone = with_managed_nodes();
    let job = JobSpec { nodes: "n1".into(), run: Some(JobAction::new("power", &["on"])), ..JobSpec::default() };
    lone.request(Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: None }));
    lone.pass_seconds(2);
    lone.request(power("off", true, None));
    lone.pass_seconds(1);
    lone.end_action();
    let Ok(Response::Ran(ran)) = lone.last_outcome() else { panic!("no result") };
    assert!(ran.results[0].output.concat().contains("withdrawn from job"), "{ran:?}");
}

/// Returns the holds of a job that has n1 in progress.
fn job_holds() -> BTreeMap<NodeName, Hold> {
    let Core { cx, data, .. } = with_job(false).core;
    held_nodes(data.documents.values(), cx.roster.version.generation, None)
}

/// Returns a member that keeps the holds which the test sets, because it has read its jobs and none of them changes.
fn with_holds(holds: &BTreeMap<NodeName, Hold>) -> Lone {
    let mut lone = with_managed_nodes();
    assert_eq!(outcome_of(&mut lone, order("tick")), Ok(()));
    lone.core.actions.set_job_holds(holds.clone());
    lone
}

/// Requests an action, and lets it succeed if it starts.
fn outcome_of(lone: &mut Lone, request: ActionRequest) -> Result<(), ErrorCode> {
    let index = lone.ran.len();
    lone.begin_order(request);
    lone.wake_after(Duration::from_millis(1));
    if lone.ran.len() > index {
        lone.end_invocation(index, None);
    }
    lone.take_action_outcomes().pop().expect("a result")
}

fn forced(mut request: ActionRequest) -> ActionRequest {
    request.by.anyway = true;
    request
}

fn nested(mut request: ActionRequest) -> ActionRequest {
    request.by.part_of = request.nodes.first().cloned();
    request
}

#[test]
fn a_power_off_or_force_overrides_a_job_and_only_both_override_a_firmware_update() {
    let mut holds = job_holds();
    for is_firmware_update in [false, true] {
        holds.values_mut().for_each(|hold| hold.is_firmware_update = is_firmware_update);
        let mut lone = with_holds(&holds);
        lone.begin_order(step("tick", 1));
        for (request, begins) in [
            (order("power reset"), false),
            (order("console"), true),
            (nested(order("power reset")), !is_firmware_update),
            (forced(order("power reset")), !is_firmware_update),
            (order("power off"), !is_firmware_update),
            (forced(order("power off")), true),
        ] {
            assert_eq!(outcome_of(&mut lone, request.clone()).is_ok(), begins, "{is_firmware_update} {request:?}");
        }
    }
}

#[test]
fn a_sync_passes_the_running_step_of_a_job_only_during_a_drain() {
    let mut holds = job_holds();
    let mut lone = with_holds(&holds);
    for (is_draining, running, request, expected) in [
        (true, step("drain", 1), order("os-sync"), Ok(())),
        (false, order("console"), order("os-sync"), Ok(())),
        (false, step("tick", 2), order("os-sync"), Err(ErrorCode::NeedsForce)),
        (true, forced(order("tick")), order("os-sync"), Err(ErrorCode::NeedsForce)),
        (true, step("drain", 3), step("os-sync", 4), Err(ErrorCode::NodeBusy)),
    ] {
        holds.values_mut().for_each(|hold| hold.is_draining = is_draining);
        lone.core.actions.set_job_holds(holds.clone());
        let index = lone.ran.len();
        lone.begin_order(running.clone());
        assert_eq!(outcome_of(&mut lone, request), expected, "{running:?}");
        lone.end_invocation(index, None);
    }
}

#[test]
fn only_the_power_off_of_a_user_interrupts_a_step_and_it_interrupts_nothing_else() {
    for (running, request, expected) in [
        (step("tick", 1), order("power off"), Ok(())),
        (step("tick", 1), step("power off", 2), Err(ErrorCode::NodeBusy)),
        (order("tick"), order("power off"), Err(ErrorCode::NeedsForce)),
    ] {
        let mut lone = with_managed_nodes();
        lone.begin_order(order("console"));
        lone.begin_order(running);
        assert_eq!(outcome_of(&mut lone, request), expected);
        assert_eq!(lone.withdrawn.len(), usize::from(expected.is_ok()));
    }
}

#[test]
fn after_a_power_off_by_a_user_no_step_starts_until_the_hold_of_the_job_changes() {
    let mut holds = job_holds();
    let mut lone = with_holds(&holds);
    for harmless in [forced(order("power reset")), nested(order("power off")), step("power off", 1)] {
        assert_eq!(outcome_of(&mut lone, harmless), Ok(()));
        assert_eq!(outcome_of(&mut lone, step("power on", 2)), Ok(()));
    }
    for (name, expected) in [("n2", Ok(())), ("n1", Err(ErrorCode::ConditionFailed))] {
        assert_eq!(outcome_of(&mut lone, on_nodes(&[name], order("power off"))), Ok(()));
        assert_eq!(outcome_of(&mut lone, on_nodes(&[name], step("power on", 3))), expected);
    }
    assert_eq!(outcome_of(&mut lone, forced(order("power on"))), Ok(()));
    for has_changed in [false, true] {
        assert!(lone.core.actions.needs_job_holds());
        holds.values_mut().for_each(|hold| hold.is_firmware_update = has_changed);
        lone.core.actions.set_job_holds(holds.clone());
        assert_eq!(outcome_of(&mut lone, step("power on", 4)).is_ok(), has_changed);
    }
}

#[test]
fn a_reservation_blocks_only_the_changes_of_other_users() {
    let mut lone = with_managed_nodes();
    // `does` sends its requests as ann.
    lone.does(Request::Reserve(call::Reserve { nodes: "n1".into(), for_ms: 600_000, reason: "repair".into() }));
    for (user, command, begins) in [("ann", "tick", true), ("ben", "tick", false), ("ben", "console", true)] {
        let mut request = order(command);
        request.by.user = Some(user.to_owned());
        assert_eq!(outcome_of(&mut lone, request).is_ok(), begins, "{user} {command}");
    }
}

#[test]
fn no_login_begins_on_a_node_whose_address_belongs_to_another_even_by_force() {
    let mut lone = with_managed_nodes();
    for node in ["n1", "n2"] {
        lone.set(node, "net.ipv4_address=10.0.0.1");
        lone.pass_seconds(1);
        assert!(lone.last_outcome().is_ok());
    }
    let refused = Err(ErrorCode::BadData);
    for (node, request, expected) in [
        ("n2", order("shell"), refused),
        ("n2", order("os-sync"), refused),
        ("n2", forced(order("shell")), refused),
        ("n2", step("shell", 1), refused),
        ("n2", order("power reset"), Ok(())),
        ("n1", order("shell"), Ok(())),
    ] {
        assert_eq!(outcome_of(&mut lone, on_nodes(&[node], request.clone())), expected, "{node}: {request:?}");
    }
}
