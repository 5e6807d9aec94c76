//! Clears nodes and steps before they start: the owner still has the rights, no other job has the node, and the job's
//! profile and actions are unchanged. The read barrier of the check also brings the latest order (R14).
//!
//! The first step is cleared again after it is stored. Of two jobs that store the same node, at least one thus sees the
//! other.

use std::collections::BTreeMap;

use collective_api::{ErrorCode, Refusal, Response};
use collective_planner::jobs::rollout::Task;
use collective_planner::jobs::steps::{Role, Step};
use collective_planner::jobs::versions::Replacement;
use collective_planner::planning::Subject;
use collective_types::name::NodeName;
use collective_types::safeguards::JOB_KEEPS_VERSION;

use crate::context::Context;
use crate::core::Core;
use crate::core::jobs::tasks::{COMMAND_TIMEOUT, Pending};
use crate::core::jobs::{Driver, check_interval};
use crate::event::RequestId;
use crate::view::CoreView;

/// Why nodes are not cleared, by their IDs; none if the check itself has failed.
type Objections = Option<BTreeMap<NodeName, Refusal>>;

impl Core {
    /// Requests clearance for the nodes that may begin.
    pub(super) fn clear_next_nodes(&mut self, driver: &mut Driver) {
        let now = self.cx.now.boot;
        // Nodes in a manager's queue need no further clearance, so they are withdrawn when something is replaced.
        if now >= driver.compare_at {
            driver.pause_if_replaced(self.view());
        }
        if now < driver.admit_at || driver.pending.values().any(|pending| matches!(pending, Pending::Admit(_))) {
            return;
        }
        let selected = driver.rollout.select(now);
        if !selected.is_empty() {
            let id = self.ask_clearance(driver, &selected);
            driver.pending.insert(id, Pending::Admit(selected));
        }
    }

    /// Requests clearance for the next steps of running nodes.
    pub(super) fn clear_steps(&mut self, driver: &mut Driver, tasks: Vec<Task>) {
        if !tasks.is_empty() {
            let id = self.ask_clearance(driver, &Vec::from_iter(tasks.iter().map(|task| task.node)));
            driver.pending.insert(id, Pending::Clear(tasks));
        }
    }

    fn ask_clearance(&mut self, driver: &Driver, nodes: &[usize]) -> RequestId {
        let id = RequestId::of_job(self.cx.next_number());
        let ids = nodes.iter().map(|node| driver.targets[*node].0.clone()).collect();
        let subject =
            Subject::JobClearance { name: driver.name.clone(), definition: Box::new(driver.definition.clone()), ids };
        self.enqueue(id, subject, self.cx.now.boot + COMMAND_TIMEOUT, Box::new([0; 40]));
        id
    }

    /// Starts the steps that are cleared.
    pub(super) fn on_steps_cleared(&mut self, driver: &mut Driver, tasks: Vec<Task>, response: &Response) {
        let now = self.cx.now;
        let Some(mut objections) = objections_in(response) else {
            return tasks.iter().for_each(|task| driver.rollout.postpone(task.node, now));
        };
        let replacement = driver.pause_if_replaced(self.view()).filter(|replacement| replacement.is_operation);
        for task in tasks {
            let has_begun = driver.rollout.has_begun(task.node);
            let is_touched = driver.rollout.is_touched(task.node);
            let id = driver.targets[task.node].0.clone();
            let is_operation = matches!(driver.rollout.steps[task.step], Step::Arm(_) | Step::Run(Role::Operation, _));
            let objection = match &replacement {
                Some(Replacement { what, .. }) if is_operation && has_begun => {
                    Some(Refusal::new(ErrorCode::ConditionFailed, format!("{what} was replaced"), ""))
                }
                _ => objections.remove(&id),
            };
            let name = driver.name_of(self.data.documents.values(), task.node).cloned().unwrap_or(id);
            match objection {
                Some(denied) if denied.code == ErrorCode::Permission => {
                    driver.rollout.pause(&denied.message);
                    if is_touched {
                        self.on_refused(driver, task, name, denied);
                    } else {
                        driver.rollout.postpone(task.node, now);
                    }
                }
                Some(refusal) if refusal.code == ErrorCode::ConditionFailed => {
                    self.on_refused(driver, task, name, refusal);
                }
                // The consent to erase its disks has ended.
                Some(refusal)
                    if refusal.code == ErrorCode::Withdrawn && !driver.rollout.steps[task.step].follows_operation() =>
                {
                    self.on_skipped(driver, task, name, Refusal { code: ErrorCode::ConditionFailed, ..refusal }, true);
                }
                // The node is this job's already. The other job gives way when it clears its own first step.
                Some(_) if is_touched || driver.rollout.is_armed(task.node) => {
                    driver.rollout.on_cleared(task.node, now);
                }
                Some(held) if held.code == ErrorCode::NodeBusy => {
                    driver.rollout.take_back(task.node);
                    driver.back_off(&self.cx);
                }
                Some(refusal) => self.on_refused(driver, task, name, refusal),
                None => driver.rollout.on_cleared(task.node, now),
            }
        }
    }
}

impl Driver {
    /// Begins the selected nodes that are cleared.
    pub(super) fn on_admitted(&mut self, view: CoreView<'_>, mut selected: Vec<usize>, response: &Response) {
        let Some(mut objections) = objections_in(response) else { return self.back_off(view.cx) };
        self.pause_if_replaced(view);
        if let Some(denied) = objections.values().find(|refusal| refusal.code == ErrorCode::Permission) {
            return self.rollout.pause(&denied.message);
        }
        // Such a node fails when its first step is cleared.
        objections.retain(|_, refusal| refusal.code == ErrorCode::NodeBusy);
        if !objections.is_empty() {
            selected.retain(|node| !objections.contains_key(&self.targets[*node].0));
            self.back_off(view.cx);
        }
        self.rollout.begin(&selected, view.cx.now);
    }

    /// Admits no node for a while. The pause differs from job to job, so that two which want the same node take turns.
    fn back_off(&mut self, cx: &Context) {
        let share = u32::from_str_radix(self.name.id(), 16).unwrap_or_default() % 64;
        self.admit_at = cx.now.boot + check_interval(cx) * (64 + share) / 64;
    }

    /// Pauses the job if its profile or one of its actions was replaced, and returns which.
    fn pause_if_replaced(&mut self, view: CoreView<'_>) -> Option<Replacement> {
        self.compare_at = view.cx.now.boot + check_interval(view.cx);
        let spec = &self.definition.spec;
        let own = self.versions()?;
        let replacement = own.replacement(&view.boot_data().present_versions(spec, own), spec)?;
        if !JOB_KEEPS_VERSION.forbids(true) {
            return None;
        }
        self.rollout.pause(&format!("{} was replaced", replacement.what));
        Some(replacement)
    }
}

fn objections_in(response: &Response) -> Objections {
    let Response::Ran(ran) = response else { return None };
    Some(ran.results.iter().filter_map(|result| Some((result.node.clone(), result.error.clone()?))).collect())
}
