//! Requests and interprets the steps that compare a node's firmware or BIOS settings with the desired state.

use collective_api::operation::Operation;
use collective_api::operation::output::{comparison, entries};
use collective_api::{ActionResult, ErrorCode, JobAction};
use collective_db::Values;
use collective_nodes::attributes::effective_all;
use collective_nodes::schema::BIOS;
use collective_planner::deployment::short_hash;
use collective_planner::jobs::convergence::Inspection;
use collective_planner::jobs::outcome::Outcome;
use collective_planner::jobs::record::{Failure, Progress};
use collective_planner::jobs::rollout::Task;
use collective_planner::jobs::steps::{Role, Step};
use collective_types::bmc::Comparison;
use collective_types::name::NodeName;

use crate::core::Core;
use crate::core::jobs::Driver;
use crate::view::CoreView;

/// The longest checkpoint that a job stores for a node.
const CHECKPOINT_BYTES_MAX: usize = 64;
const HASH_CHARS: usize = 12;

impl CoreView<'_> {
    /// Completes the action of a step. Returns none if the job has paused instead.
    pub(super) fn prepare_action(
        &self,
        driver: &mut Driver,
        task: Task,
        name: &NodeName,
        mut action: JobAction,
    ) -> Option<JobAction> {
        if !driver.definition.layout.converges {
            return Some(action);
        }
        let step = &driver.rollout.steps[task.step];
        let is_initial = step.inspection().map(Inspection::is_initial);
        if matches!(driver.definition.operation(), Operation::ApplyBios { .. }) {
            if is_initial == Some(true) || matches!(step, Step::Run(Role::Operation, _)) {
                let hash = hash_bios_values(self.data.documents.values(), name);
                return driver.rollout.confirm_desired(task.node, &hash, self.cx.now).then_some(action);
            }
        } else if is_initial == Some(false) {
            action.arguments.push(driver.rollout.facts(task.node).convergence.checkpoint.clone());
        }
        Some(action)
    }
}

impl Core {
    /// Handles the output of a comparison that has succeeded.
    pub(super) fn on_compared(&mut self, driver: &mut Driver, task: Task, result: &ActionResult) {
        let text = entries(result).map(|entry| entry.line.to_owned());
        let shown = ActionResult { output: text.collect(), stderr: Vec::new(), ..result.clone() };
        let Some(comparison) = comparison_in(result) else {
            let failure = Failure::new(task.step, ErrorCode::BadData, "the comparison has printed no valid result");
            return self.on_outcome(driver, task, Outcome::Failed(failure), shown);
        };
        driver.rollout.on_compared(task.node, comparison, self.cx.now);
        // The comparison is all the output of a node that conforms.
        if *driver.rollout.progress(task.node) == Progress::Done {
            driver.results.insert(task.node, shown.clone());
        }
        self.note_result(driver, task.node, shown);
    }
}

fn comparison_in(result: &ActionResult) -> Option<Comparison> {
    comparison(result).filter(|found| found.checkpoint.escape_default().count() <= CHECKPOINT_BYTES_MAX)
}

fn hash_bios_values(values: &Values, node: &NodeName) -> String {
    let mut text = String::new();
    for (name, found) in effective_all(values, node) {
        if name.starts_with(BIOS) {
            text.extend([name, "=", found.value, "\n"]);
        }
    }
    short_hash(text.as_bytes())[..HASH_CHARS].to_owned()
}
