//! Carries out the tasks of a job with the requests that a client would send, in the name of the job's owner. So the
//! steps are routed, audited and blocked by reservations like any other action or deployment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use collective_api::revision::JobWrite;
use collective_api::{ActionResult, ErrorCode, JobAction, Refusal, Request, Response, internal};
use collective_db::{Entity, Precondition, Requester, Values};
use collective_nodes::attributes::PRESENT;
use collective_planner::jobs::outcome::Outcome;
use collective_planner::jobs::record::{CANCELLED_JOBS, Failure, Versions};
use collective_planner::jobs::rollout::reboots::Rebooted;
use collective_planner::jobs::rollout::{Task, TaskKind};
use collective_planner::jobs::steps::{Step, power_on};
use collective_planner::jobs::withdrawals::{Marks, Withdrawal};
use collective_planner::lookups::fold;
use collective_types::name::NodeName;

use crate::calls::encoding::{self, ActionRequest, RequestedBy};
use crate::context::Context;
use crate::core::Core;
use crate::core::jobs::Driver;
use crate::event::RequestId;

/// How long a driver waits for an action before it asks the manager about it.
const ACTION_TIMEOUT: Duration = Duration::from_hours(1);
/// How long a clearance, a withdrawal or the arming of nodes may take. A former driver must not arm nodes much later.
pub(super) const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// The tasks of one request, by the names that their nodes had when it was sent.
type Tasks = BTreeMap<NodeName, Task>;

/// A request of a driver that is not answered yet.
#[derive(Debug)]
pub(super) enum Pending {
    /// The clearance of these waiting nodes.
    Admit(Vec<usize>),
    /// The clearance of steps.
    Clear(Vec<Task>),
    /// The arming or disarming of nodes.
    Deployment(JobWrite, Tasks),
    Action(Tasks),
}

/// The properties that tasks must have in common to share a request.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Write(JobWrite),
    /// `passes_reservations` is set for the action that completes a power cycle.
    Run {
        attempt: u64,
        action: String,
        arguments: Vec<String>,
        passes_reservations: bool,
        rebooted: Option<Rebooted>,
    },
    /// An action that only reads the present boot.
    Query {
        action: String,
        arguments: Vec<String>,
    },
    Inquire {
        attempt: u64,
    },
    Withdraw {
        attempt: u64,
    },
}

impl Driver {
    /// Returns the present name of a node, unless it was removed.
    pub(super) fn name_of<'a>(&'a self, values: &'a Values, node: usize) -> Option<&'a NodeName> {
        let id = &self.targets[node].0;
        // A node that is defined again gets its former ID back.
        if values.defined_at(id)?.0 > self.definition.logical_time {
            return None;
        }
        values.node_name(id)
    }

    /// Returns what the job rolls out; none for a job of release 0.5.
    pub(super) fn versions(&self) -> Option<&Versions> {
        self.rollout.status().versions.as_ref().or(self.definition.versions.as_ref())
    }

    /// Returns the newer order that forbids a task, if there is one.
    fn withdrawal(&self, values: &Values, name: &NodeName, task: Task) -> Option<Withdrawal> {
        let step = &self.rollout.steps[task.step];
        let leads_to_reboot = task.kind == TaskKind::Perform && !step.follows_operation() && !step.is_wait();
        Marks::of(values, name).for_job(&self.name).find(|withdrawal| match withdrawal {
            Withdrawal::PowerOff => matches!(task.kind, TaskKind::Perform | TaskKind::PowerOn),
            // A later deployment waits for a node on which the operation has begun.
            Withdrawal::Deployment | Withdrawal::DisklessDeployment => {
                leads_to_reboot && !self.rollout.has_begun(task.node)
            }
            Withdrawal::Cancellation => leads_to_reboot,
        })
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
    /// Sends the requests for the tasks that are due, and requests clearance for the next nodes.
    pub(super) fn perform_tasks(&mut self, driver: &mut Driver) {
        let mut requests: BTreeMap<Work, Tasks> = BTreeMap::new();
        let mut uncleared = Vec::new();
        for task in driver.rollout.take_tasks(self.cx.now) {
            let name = driver.name_of(self.data.documents.values(), task.node).cloned();
            match (name, task.kind) {
                // The outcome of the attempt ends such a node.
                (None, TaskKind::Withdraw) => {}
                (None, _) => self.on_target_removed(driver, task.node),
                (Some(_), TaskKind::Clear) => uncleared.push(task),
                (Some(name), _) => {
                    if let Some(work) = self.work_for(driver, task, &name) {
                        requests.entry(work).or_default().insert(name, task);
                    }
                }
            }
        }
        for (work, tasks) in requests {
            self.send(driver, work, tasks);
        }
        self.clear_steps(driver, uncleared);
        self.clear_next_nodes(driver);
    }

    /// Returns what to request for a task; none if the driver has carried it out itself.
    fn work_for(&mut self, driver: &mut Driver, task: Task, name: &NodeName) -> Option<Work> {
        if let Some(withdrawal) = driver.withdrawal(self.data.documents.values(), name, task) {
            let refusal = Refusal::new(ErrorCode::Failure, withdrawal.reason(), "");
            self.on_skipped(driver, task, name.clone(), refusal, withdrawal != Withdrawal::PowerOff);
            return None;
        }
        let query = |JobAction { action, arguments }| Work::Query { action, arguments };
        if task.kind == TaskKind::Perform && !driver.rollout.steps[task.step].is_wait() {
            if let Some(probe) = driver.rollout.probe(task.node) {
                return Some(query(probe.action()));
            }
            if matches!(driver.rollout.steps[task.step], Step::Arm(_))
                && driver.rollout.steps.iter().any(Step::is_wait)
                && self.view().boot_data().deploys_silent_profile(&driver.definition.spec)
                && driver.rollout.begin_probes(task.node, self.cx.now)
            {
                return None;
            }
        }

        let (step, attempt) = (&driver.rollout.steps[task.step], task.attempt);
        let passes_reservations = task.kind == TaskKind::PowerOn || step.completes_reboot();
        let rebooted = driver.rollout.rebooted(task.node);
        let run =
            |JobAction { action, arguments }| Work::Run { attempt, action, arguments, passes_reservations, rebooted };
        match (task.kind, step) {
            (TaskKind::Inquire, _) => Some(Work::Inquire { attempt }),
            (TaskKind::Withdraw, _) => Some(Work::Withdraw { attempt }),
            (TaskKind::Disarm, _) => Some(Work::Write(JobWrite::Disarm)),
            (TaskKind::Reject, _) => Some(Work::Write(JobWrite::Reject)),
            (TaskKind::PowerOn, _) => Some(run(power_on())),
            (_, Step::Arm(_) | Step::Assign) => Some(Work::Write(JobWrite::Arm)),
            (_, Step::Promote) => Some(Work::Write(JobWrite::Promote)),
            (_, Step::Run(..) | Step::Attach(_)) => {
                let action = step.action_for(name, &driver.targets[task.node])?;
                self.view().prepare_action(driver, task, name, action).map(run)
            }
            (_, Step::NoteBoot(_) | Step::AwaitBoot { .. } | Step::Install(_)) => {
                self.observe_boot(driver, task, name).map(query)
            }
        }
    }

    fn send(&mut self, driver: &mut Driver, work: Work, tasks: Tasks) {
        let mut by = RequestedBy {
            user: Some(driver.user(&self.cx)),
            anyway: driver.definition.spec.anyway,
            ..RequestedBy::default()
        };
        let mut within = ACTION_TIMEOUT;
        let task = match work {
            Work::Write(write) => return self.change_deployment(driver, write, tasks),
            Work::Run { attempt, action, arguments, passes_reservations, rebooted } => {
                by.rebooted = rebooted;
                by.attempt = Some(attempt);
                by.anyway |= passes_reservations;
                encoding::Task::Run { action, arguments }
            }
            Work::Query { action, arguments } => encoding::Task::Run { action, arguments },
            Work::Inquire { attempt } => encoding::Task::Outcome { attempt },
            Work::Withdraw { attempt } => {
                self.recall(driver, attempt);
                within = COMMAND_TIMEOUT;
                encoding::Task::Withdraw { attempt }
            }
        };
        let id = RequestId::of_job(self.cx.next_number());
        self.begin(id, ActionRequest { nodes: tasks.keys().cloned().collect(), task, within, by });
        driver.pending.insert(id, Pending::Action(tasks));
    }

    /// Stops rerouting the requests of an attempt, so that they reach only managers that also get its withdrawal.
    fn recall(&mut self, driver: &Driver, attempt: u64) {
        for (id, pending) in &driver.pending {
            if let Pending::Action(tasks) = pending
                && tasks.values().any(|task| {
                    task.attempt == attempt
                        && task.kind == TaskKind::Perform
                        && driver.rollout.steps[task.step].is_action()
                })
            {
                self.actions.recall(&mut self.cx, *id);
            }
        }
    }

    /// Arms or disarms nodes, or records the result of their check.
    fn change_deployment(&mut self, driver: &mut Driver, write: JobWrite, tasks: Tasks) {
        let id = RequestId::of_job(self.cx.next_number());
        let names: Vec<_> = tasks.keys().cloned().collect();
        let profile = driver.definition.spec.deploy.as_ref().map(|deployment| deployment.profile.clone());
        let command = if profile.is_some() { "deploy" } else { "os sync" };
        let request = Request::from(internal::ArmForJob {
            nodes: fold(&names),
            job: driver.name.id().to_owned(),
            profile,
            write,
        });
        // R19: the request has names, which may pass to other nodes while it waits for the write lock.
        // Their deployments may be cancelled in that time, too.
        let keys = vec![PRESENT.to_owned(), CANCELLED_JOBS.to_owned()];
        let scope = names.into_iter().map(|name| (Entity::Node(name), keys.clone())).collect();
        let requester = Requester {
            request: Some(id.0),
            precondition: Some(Arc::new(Precondition::new(self.data.documents.values(), scope))),
            ..Requester::new(driver.user(&self.cx), command)
        };
        self.log.on_request(&self.cx, id, &request, &requester);
        self.cx.requesters.insert(id, requester);
        driver.pending.insert(id, Pending::Deployment(write, tasks));
        // The IDs of deployments are derived from these bytes, and need only be unique.
        let mut entropy = Box::new([0; 40]);
        entropy[..8].copy_from_slice(&self.cx.session.0);
        entropy[8..16].copy_from_slice(&id.0.to_be_bytes());
        self.on_request(id, request, COMMAND_TIMEOUT, entropy);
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
                self.on_action_result(driver, task, result);
            }
        }
        for (id, response) in replies {
            match driver.pending.remove(id) {
                Some(Pending::Admit(selected)) => driver.on_admitted(self.view(), selected, response),
                Some(Pending::Clear(tasks)) => self.on_steps_cleared(driver, tasks, response),
                Some(Pending::Deployment(write, tasks)) => self.on_deployment_changed(driver, write, tasks, response),
                Some(Pending::Action(unanswered)) => debug_assert!(unanswered.is_empty(), "results come first"),
                None => {}
            }
        }
    }

    fn on_action_result(&mut self, driver: &mut Driver, task: Task, result: &ActionResult) {
        // The removal has ended the action.
        if task.kind != TaskKind::Withdraw && driver.name_of(self.data.documents.values(), task.node).is_none() {
            return self.on_target_removed(driver, task.node);
        }
        // The only actions of these steps are queries.
        if matches!(
            driver.rollout.steps[task.step],
            Step::NoteBoot(_) | Step::AwaitBoot { .. } | Step::Arm(_) | Step::Install(_)
        ) {
            return self.on_boot_queried(driver, task, result);
        }
        let token = driver.rollout.running_step(task.node).and_then(|running| running.token.as_deref());
        let outcome = Outcome::of_action(task.step, result, token);
        if task.kind != TaskKind::Withdraw {
            return self.on_outcome(driver, task, outcome, result.clone());
        }
        let had_started = match outcome {
            Outcome::Blocked(_) | Outcome::Lost => None,
            Outcome::Withdrawn => Some(false),
            Outcome::Succeeded | Outcome::Failed(_) | Outcome::Busy(_) => Some(true),
            // The step may have run on a former manager. If so, its outcome reports that.
            Outcome::Unknown(_) => Some(false),
        };
        driver.rollout.on_withdrawn(task, had_started, self.cx.now.boot);
    }

    fn on_deployment_changed(&mut self, driver: &mut Driver, write: JobWrite, tasks: Tasks, response: &Response) {
        let refusal = if let Response::Error(refused) = response { Some(&refused.error) } else { None };
        let has_several = tasks.len() > 1;
        for (name, task) in tasks {
            let outcome =
                match refusal.map(|refusal| (refusal.code, Failure::new(task.step, refusal.code, &refusal.message))) {
                    None => Outcome::Succeeded,
                    Some((ErrorCode::Indeterminate, failure)) => Outcome::Unknown(failure),
                    Some((ErrorCode::TryAgain | ErrorCode::TimedOut | ErrorCode::ConditionFailed, failure)) => {
                        Outcome::Blocked(failure)
                    }
                    // One node that is locked or out of reach must not fail the others.
                    Some(_) if has_several => {
                        self.change_deployment(driver, write, Tasks::from([(name, task)]));
                        continue;
                    }
                    Some((ErrorCode::NoQuorum, failure)) => Outcome::Blocked(failure),
                    Some((_, failure)) => Outcome::Failed(failure),
                };
            let result = ActionResult { error: refusal.cloned(), ..ActionResult::new(name, None) };
            match write {
                JobWrite::Arm | JobWrite::Promote => {
                    self.on_outcome(driver, task, outcome, result);
                    continue;
                }
                JobWrite::Disarm => driver.rollout.on_disarmed(task.node, outcome, self.cx.now),
                JobWrite::Reject => driver.rollout.on_rejected(task.node, &outcome, self.cx.now),
            }
            self.note_result(driver, task.node, result);
        }
    }
}
