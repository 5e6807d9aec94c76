//! Passes the outcomes of tasks to the rollout, and collects the result of each node for an attached client.

use collective_api::operation::Operation;
use collective_api::operation::output::power_outcome;
use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_planner::jobs::convergence::Inspection;
use collective_planner::jobs::outcome::Outcome;
use collective_planner::jobs::reads::REMOVED;
use collective_planner::jobs::record::{Failure, Progress, one_line};
use collective_planner::jobs::rollout::Task;
use collective_planner::jobs::steps::{Role, Step};
use collective_types::bmc::output::PowerOutcome;
use collective_types::name::NodeName;

use crate::core::Core;
use crate::core::jobs::Driver;

impl Core {
    pub(super) fn on_refused(&mut self, driver: &mut Driver, task: Task, name: NodeName, refusal: Refusal) {
        let failure = Failure::new(task.step, refusal.code, &refusal.message);
        driver.rollout.refuse(task.node, failure, self.cx.now);
        self.note_result(driver, task.node, ActionResult::not_run(name, None, refusal));
    }

    /// Skips a node for a reason that is unrelated to the change being rolled out.
    pub(super) fn on_skipped(
        &mut self,
        driver: &mut Driver,
        task: Task,
        name: NodeName,
        refusal: Refusal,
        may_return: bool,
    ) {
        driver.rollout.skip(
            task.node,
            Failure::new(task.step, refusal.code, &refusal.message),
            may_return,
            self.cx.now,
        );
        self.note_result(driver, task.node, ActionResult::not_run(name, None, refusal));
    }

    /// Ends a node that no longer exists.
    pub(super) fn on_target_removed(&mut self, driver: &mut Driver, node: usize) {
        let blank = ActionResult::new(driver.targets[node].0.clone(), None);
        let skipped =
            ActionResult { status: Some(0), output: vec![REMOVED.to_owned()], stderr: vec![0], ..blank.clone() };
        driver.results.insert(node, skipped);
        driver.rollout.on_removed(node, self.cx.now);
        self.note_result(driver, node, blank);
    }

    pub(super) fn on_outcome(&mut self, driver: &mut Driver, task: Task, mut outcome: Outcome, result: ActionResult) {
        let step = &driver.rollout.steps[task.step];
        if outcome == Outcome::Succeeded
            && matches!(step.inspection(), Some(Inspection::Screen | Inspection::Compare | Inspection::Decide))
        {
            return self.on_compared(driver, task, &result);
        }
        // These actions print diagnostics to stdout. The output of others may be secret, and must not be stored.
        if let Outcome::Failed(failure) = &mut outcome
            && failure.message.is_empty()
            && (step.inspection().is_some()
                || matches!(step, Step::Run(Role::Check(_), check)
                    if matches!(check.operation, Operation::CompareBios | Operation::Query)))
        {
            failure.message = one_line(&Vec::from_iter(result.lines(false)).join("; "));
        }
        if outcome == Outcome::Succeeded
            && matches!(step, Step::Run(Role::Operation, _))
            && driver.rollout.has_untested_changes()
            && let Some(versions) = driver.versions()
        {
            let received = self.view().boot_data().revisions().changes_sent(&result.node, versions);
            driver.rollout.note_received(task.node, received);
        }
        let is_recovery = driver.rollout.running_step(task.node).is_some_and(|it| it.interrupted.is_some());
        // Whatever the outcome: a node also continues after an optional step that has failed.
        self.view().note_reported_boot(driver, task, &result.node);
        if outcome == Outcome::Succeeded && !is_recovery && self.jobs.outputs.contains_key(driver.name.id()) {
            driver.keep_output(task, &result);
        }
        driver.rollout.on_outcome(task.node, outcome, self.cx.now);
        self.note_result(driver, task.node, result);
    }

    /// Queues the result of a node for the attached client, if the node has ended. `last` is that of its last task.
    pub(super) fn note_result(&mut self, driver: &mut Driver, node: usize, last: ActionResult) {
        // The client wants the result of the step that has failed, and not those of the steps that clean up after it.
        if driver.rollout.is_exiting(node) {
            driver.exit_causes.entry(node).or_insert(last);
            return;
        }
        let last = driver.exit_causes.remove(&node).unwrap_or(last);
        let result = match driver.rollout.progress(node) {
            // If a former driver has run the operation, the client falls back on the stored state.
            Progress::Done => driver.results.remove(&node),
            Progress::Failed(failure) | Progress::Unknown(failure) => {
                let step = &driver.rollout.steps[failure.step];
                // The line of a reboot in several steps was kept in advance.
                let is_unfinished = step.is_first_half() || step.completes_reboot();
                let earlier = driver.results.remove(&node);
                Some(with_earlier_output(
                    failed_result(step, failure, last),
                    if is_unfinished { None } else { earlier },
                ))
            }
            Progress::Waiting => return drop(driver.results.remove(&node)),
            Progress::Retrying(_) | Progress::Running(_) => None,
        };
        if let Some(result) = result
            && let Some(queue) = self.jobs.outputs.get_mut(driver.name.id())
        {
            queue.push(result);
        }
    }
}

impl Driver {
    /// Keeps what a step that has succeeded contributes to the output of its node.
    fn keep_output(&mut self, task: Task, result: &ActionResult) {
        let line = |text: &str| ActionResult { output: vec![text.to_owned()], stderr: Vec::new(), ..result.clone() };
        let kept = match &self.rollout.steps[task.step] {
            Step::Run(Role::RestartBmc, _) => {
                with_earlier_output(line("the BMC restarts"), self.results.remove(&task.node))
            }
            Step::Run(Role::Operation | Role::Inspect(_), _) => {
                with_earlier_output(result.clone(), self.results.remove(&task.node))
            }
            // These are the lines of a power cycle in one step.
            Step::Run(Role::PowerQuery, _) if power_outcome(result) == Some(PowerOutcome::Off) => {
                line(PowerOutcome::On.word())
            }
            Step::Run(Role::PowerQuery, _) => line(PowerOutcome::Cycled.word()),
            Step::Run(Role::PowerOn, _) if self.definition.spec.is_reboot() => {
                with_earlier_output(line("rebooted"), self.results.remove(&task.node))
            }
            Step::Run(Role::Check(_), check) if check.operation == Operation::CompareBios => {
                with_earlier_output(line("the BIOS settings are as desired"), self.results.remove(&task.node))
            }
            _ => return,
        };
        self.results.insert(task.node, kept);
    }
}

/// Returns the result of a node whose step did not succeed.
fn failed_result(step: &Step, failure: &Failure, last: ActionResult) -> ActionResult {
    let refusal = |code, message| Refusal::new(code, message, "");
    if matches!(step, Step::Run(Role::Before | Role::Inspect(Inspection::Verify(_)) | Role::Check(_) | Role::After, _))
    {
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
        // The stored message also says whether the node may be off.
        None if step.is_first_half() || step.completes_reboot() => ActionResult {
            status: failure.status,
            output: vec![failure.message.clone()],
            stderr: vec![0],
            error: None,
            ..last
        },
        Some(code) if last.error.as_ref().is_none_or(|error| error.code != code) => {
            ActionResult::not_run(last.node, last.manager, refusal(code, failure.message.clone()))
        }
        // A former driver has seen the step fail.
        None if last.status != failure.status => {
            ActionResult { status: failure.status, output: vec![failure.message.clone()], stderr: vec![0], ..last }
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
