//! Carries out the tasks of a job with the requests that a client would send, in the name of the job's owner. So the steps
//! are routed, audited and blocked by reservations like any other action or deployment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{ActionResult, DeploymentState, ErrorCode, JobAction, Refusal, Request, Response};
use collective_db::{Entity, PRESENT, Precondition, Requester, Values};
use collective_types::name::NodeName;

use super::{Driver, check_interval};
use crate::calls::encoding::{self, ActionRequest, RequestedBy};
use crate::context::Context;
use crate::core::Core;
use crate::event::RequestId;
use crate::jobs::record::{CANCELLED_JOBS, Failure, Progress};
use crate::jobs::rollout::{Task, TaskKind};
use crate::jobs::steps::{Outcome, Role, Step, power_on};
use crate::planning::Subject;
use crate::queries::lookups::fold;

/// How long a driver waits for an action before it asks the manager about it.
const ACTION_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a check of rights or the arming of nodes may take. A former driver must not arm nodes much later.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The tasks of one request, by the names that their nodes had when it was sent.
type Tasks = BTreeMap<NodeName, Task>;

/// A request of a driver that is not answered yet.
#[derive(Debug)]
pub(super) enum Pending {
    /// The check of the owner's rights for these nodes.
    Rights(Vec<usize>),
    Arm(Tasks),
    Action(Tasks),
}

/// What tasks must have in common to share a request.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Arm { profile: String },
    Run { attempt: u64, action: String, arguments: Vec<String> },
    Inquire { attempt: u64 },
}

impl Driver {
    /// Returns the present name of a node, unless it was removed.
    fn name_of<'a>(&'a self, values: &'a Values, node: usize) -> Option<&'a NodeName> {
        let id = &self.targets[node].0;
        // A node that is defined again gets its former ID back.
        if values.defined_at(id)?.0 > self.definition.logical_time {
            return None;
        }
        values.node_name(id)
    }

    /// Returns whether a task leads up to the reboot of a node whose deployment was cancelled.
    fn is_cancelled(&self, values: &Values, name: &NodeName, task: Task) -> bool {
        let step = &self.rollout.steps[task.step];
        let is_past_reboot = step.follows_operation() || matches!(step, Step::Install(_));
        let jobs = values.get(&Entity::Node(name.clone()), CANCELLED_JOBS).unwrap_or_default();
        task.kind == TaskKind::Perform && !is_past_reboot && jobs.split(' ').any(|id| id == self.name.id())
    }

    /// Returns the user in whose name the steps run.
    fn user(&self, cx: &Context) -> String {
        let owner = &self.definition.owner;
        // Root is a separate owner of reservations on each member, so its own would block the job after a failover.
        if owner == "root" && self.definition.origin != cx.me {
            return cx.signature(Some(owner), self.definition.origin);
        }
        owner.clone()
    }
}

impl Core {
    /// Sends the requests for the tasks that are due, and has the rights for the next nodes checked.
    pub(super) fn perform_tasks(&mut self, driver: &mut Driver) {
        let mut requests: BTreeMap<Work, Tasks> = BTreeMap::new();
        for task in driver.rollout.take_tasks(self.cx.now.boot) {
            let Some(name) = driver.name_of(self.data.documents.values(), task.node).cloned() else {
                let refusal = Refusal::new(ErrorCode::ConditionFailed, "the node was removed during the job", "");
                self.on_refused(driver, task, driver.targets[task.node].0.clone(), refusal);
                continue;
            };
            if driver.is_cancelled(self.data.documents.values(), &name, task) {
                let refusal = Refusal::new(ErrorCode::Failure, "the deployment was cancelled", "");
                self.on_refused(driver, task, name, refusal);
                continue;
            }
            let step = &driver.rollout.steps[task.step];
            let run = |JobAction { action, arguments }| Work::Run { attempt: task.attempt, action, arguments };
            let work = match (task.kind, step) {
                (TaskKind::Inquire, _) => Some(Work::Inquire { attempt: task.attempt }),
                (TaskKind::PowerOn, _) => Some(run(power_on())),
                (TaskKind::Perform, Step::Arm(profile)) => Some(Work::Arm { profile: profile.clone() }),
                (TaskKind::Perform, _) => step.action_for(&name, &driver.targets[task.node]).map(run),
            };
            match work {
                Some(work) => drop(requests.entry(work).or_default().insert(name, task)),
                None => self.poll_installation(driver, task, name),
            }
        }
        for (work, tasks) in requests {
            match work {
                Work::Arm { profile } => self.arm(driver, profile, tasks),
                Work::Run { attempt, action, arguments } => {
                    self.send_action(driver, encoding::Task::Run { action, arguments }, Some(attempt), tasks);
                }
                Work::Inquire { attempt } => self.send_action(driver, encoding::Task::Outcome { attempt }, None, tasks),
            }
        }
        self.check_owner(driver);
    }

    /// Has the owner's rights checked for the nodes that may begin. The read barrier also brings the latest order (R14).
    fn check_owner(&mut self, driver: &mut Driver) {
        let now = self.cx.now.boot;
        if now < driver.retry_at || driver.pending.values().any(|pending| matches!(pending, Pending::Rights(_))) {
            return;
        }
        let selected = driver.rollout.select(now);
        if selected.is_empty() {
            return;
        }
        let ids = selected.iter().map(|node| driver.targets[*node].0.clone()).collect();
        let id = RequestId::of_job(self.cx.next_number());
        driver.pending.insert(id, Pending::Rights(selected));
        let subject = Subject::JobRights { definition: Box::new(driver.definition.clone()), ids };
        self.enqueue(id, subject, now + COMMAND_TIMEOUT, Box::new([0; 40]));
    }

    fn send_action(&mut self, driver: &mut Driver, task: encoding::Task, attempt: Option<u64>, tasks: Tasks) {
        let id = RequestId::of_job(self.cx.next_number());
        let user = Some(driver.user(&self.cx));
        let by = RequestedBy { user, anyway: driver.definition.spec.anyway, part_of: None, attempt };
        self.begin(id, ActionRequest { nodes: tasks.keys().cloned().collect(), task, within: ACTION_TIMEOUT, by });
        driver.pending.insert(id, Pending::Action(tasks));
    }

    fn arm(&mut self, driver: &mut Driver, profile: String, tasks: Tasks) {
        let id = RequestId::of_job(self.cx.next_number());
        let names: Vec<_> = tasks.keys().cloned().collect();
        let request =
            Request::Deploy { nodes: fold(&names), profile, anyway: driver.definition.spec.anyway, dry_run: false };
        // R19: the request has names, which may pass to other nodes while it waits for the write lock.
        // Their deployments may be cancelled in that time, too.
        let keys = vec![PRESENT.to_owned(), CANCELLED_JOBS.to_owned()];
        let scope = names.into_iter().map(|name| (Entity::Node(name), keys.clone())).collect();
        let requester = Requester {
            request: Some(id.0),
            precondition: Some(Arc::new(Precondition::new(self.data.documents.values(), scope))),
            ..Requester::new(driver.user(&self.cx), "deploy")
        };
        self.log.on_request(&self.cx, id, &request, &requester);
        self.cx.requesters.insert(id, requester);
        driver.pending.insert(id, Pending::Arm(tasks));
        // The IDs of deployments are derived from these bytes, and need only be unique.
        let mut entropy = Box::new([0; 40]);
        entropy[..8].copy_from_slice(&self.cx.session.0);
        entropy[8..16].copy_from_slice(&id.0.to_be_bytes());
        self.on_request(id, request, COMMAND_TIMEOUT, entropy);
    }

    fn poll_installation(&mut self, driver: &mut Driver, task: Task, name: NodeName) {
        let failure = match self.view().boot_data().deployment(&name) {
            Some(found) if found.state.is_armed() => {
                driver.rollout.on_still_installing(task.node, self.cx.now);
                return self.note_result(driver, task, ActionResult::new(name, None));
            }
            Some(found) if found.state == DeploymentState::Done => {
                return self.on_outcome(driver, task, Outcome::Succeeded, ActionResult::new(name, None));
            }
            Some(found) if found.state == DeploymentState::Failed => {
                format!("the {} failed: {}", if found.diskless { "boot" } else { "installation" }, found.detail)
            }
            _ => "the deployment was cancelled".to_owned(),
        };
        self.on_refused(driver, task, name, Refusal::new(ErrorCode::Failure, failure, "collective deploy"));
    }

    /// Passes the answers to a driver's requests on to its rollout.
    pub(super) fn on_answers(
        &mut self,
        driver: &mut Driver,
        replies: &[(RequestId, Response)],
        results: &[(RequestId, ActionResult)],
    ) {
        for (id, result) in results {
            if let Some(Pending::Action(tasks)) = driver.pending.get_mut(id)
                && let Some(task) = tasks.remove(&result.node)
            {
                self.on_outcome(driver, task, Outcome::of_action(task.step, result), result.clone());
            }
        }
        for (id, response) in replies {
            let refusal = if let Response::Error(refused) = response { Some(&refused.error) } else { None };
            match (driver.pending.remove(id), refusal) {
                (Some(Pending::Rights(selected)), None) => driver.rollout.begin(&selected, self.cx.now),
                (Some(Pending::Rights(_)), Some(refusal)) if refusal.code == ErrorCode::Permission => {
                    driver.rollout.pause(&refusal.message);
                }
                (Some(Pending::Rights(_)), Some(_)) => driver.retry_at = self.cx.now.boot + check_interval(&self.cx),
                (Some(Pending::Arm(tasks)), refusal) => self.on_armed(driver, tasks, refusal),
                (Some(Pending::Action(unanswered)), _) => debug_assert!(unanswered.is_empty(), "results come first"),
                (None, _) => {}
            }
        }
    }

    fn on_armed(&mut self, driver: &mut Driver, tasks: Tasks, refusal: Option<&Refusal>) {
        let has_several = tasks.len() > 1;
        for (name, task) in tasks {
            let Some(refusal) = refusal else {
                self.on_outcome(driver, task, Outcome::Succeeded, ActionResult::new(name, None));
                continue;
            };
            let failure = Failure::new(task.step, refusal.code, &refusal.message);
            let outcome = match (refusal.code, &driver.rollout.steps[task.step]) {
                (ErrorCode::Indeterminate, _) => Outcome::Unknown(failure),
                (ErrorCode::TryAgain | ErrorCode::TimedOut | ErrorCode::ConditionFailed, _) => {
                    Outcome::Blocked(failure)
                }
                // One node that is locked or out of reach must not fail the others.
                (_, Step::Arm(profile)) if has_several => {
                    self.arm(driver, profile.clone(), Tasks::from([(name, task)]));
                    continue;
                }
                (ErrorCode::NoQuorum, _) => Outcome::Blocked(failure),
                _ => Outcome::Failed(failure),
            };
            self.on_outcome(driver, task, outcome, ActionResult::not_run(name, None, refusal.clone()));
        }
    }

    fn on_refused(&mut self, driver: &mut Driver, task: Task, name: NodeName, refusal: Refusal) {
        let outcome = Outcome::Failed(Failure::new(task.step, refusal.code, &refusal.message));
        self.on_outcome(driver, task, outcome, ActionResult::not_run(name, None, refusal));
    }

    fn on_outcome(&mut self, driver: &mut Driver, task: Task, outcome: Outcome, result: ActionResult) {
        let is_recovery =
            matches!(driver.rollout.progress(task.node), Progress::Running(it) if it.interrupted.is_some());
        let is_operation = !is_recovery && matches!(driver.rollout.steps[task.step], Step::Run(Role::Operation, _));
        if outcome == Outcome::Succeeded && is_operation && driver.rollout.status().is_attached {
            let earlier = driver.results.remove(&task.node);
            driver.results.insert(task.node, with_earlier_output(result.clone(), earlier));
        }
        driver.rollout.on_outcome(task.node, outcome, self.cx.now);
        self.note_result(driver, task, result);
    }

    /// Queues the result of a node for the attached client, if the node has ended. `last` is that of its last task.
    fn note_result(&mut self, driver: &mut Driver, task: Task, last: ActionResult) {
        let result = match driver.rollout.progress(task.node) {
            // If a former driver has run the operation, the client falls back on the stored state.
            Progress::Done => driver.results.remove(&task.node),
            Progress::Failed(failure) | Progress::Unknown(failure) => {
                let failed = failed_result(&driver.rollout.steps[failure.step], failure, last);
                Some(with_earlier_output(failed, driver.results.remove(&task.node)))
            }
            Progress::Waiting | Progress::Retrying(_) | Progress::Running(_) => None,
        };
        if let Some(result) = result
            && let Some(queue) = self.jobs.outputs.get_mut(driver.name.id())
        {
            queue.push(result);
        }
    }
}

/// Returns the result of a node whose step did not succeed.
fn failed_result(step: &Step, failure: &Failure, last: ActionResult) -> ActionResult {
    let refusal = |code, message| Refusal::new(code, message, "");
    if matches!(step, Step::Run(Role::Before | Role::Check(_) | Role::After, _)) {
        let status = failure.status.map(|status| format!("exit status {status}"));
        let cause = if failure.message.is_empty() { status.unwrap_or_default() } else { failure.message.clone() };
        let code = failure.code.unwrap_or(ErrorCode::Failure);
        return ActionResult::not_run(
            last.node,
            last.manager,
            refusal(code, format!("{} failed: {cause}", step.label())),
        );
    }
    match failure.code {
        Some(code) if last.error.as_ref().is_none_or(|error| error.code != code) => {
            ActionResult::not_run(last.node, last.manager, refusal(code, failure.message.clone()))
        }
        _ => last,
    }
}

/// Puts the standard output of an earlier step before that of a result.
fn with_earlier_output(mut result: ActionResult, earlier: Option<ActionResult>) -> ActionResult {
    let lines: Vec<_> = earlier.iter().flat_map(|earlier| earlier.lines(false)).map(str::to_owned).collect();
    result.stderr.iter_mut().for_each(|index| *index += lines.len());
    result.output.splice(..0, lines);
    result
}
