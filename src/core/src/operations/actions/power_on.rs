//! Notes which nodes a power action has started, so that their boots can be trusted and given a deadline.

use collective_api::ActionResult;
use collective_api::operation::output::take_already_on;
use collective_api::operation::{Operation, PowerCommand};
use collective_planner::deployment::status::PowerOn;

use super::Actions;
use crate::event::{InvocationId, Work};

/// Returns whether an action starts or restarts its node.
pub(super) fn starts_node(work: &Work) -> bool {
    let Work::Run { action, arguments } = work else { return false };
    let operation = Operation::from_call(action, arguments);
    operation.is_restart() || operation == Operation::Power(PowerCommand::On)
}

impl Actions {
    /// Notes the node of a finished invocation if that has started it, and removes the notice that says otherwise.
    pub(super) fn note_power_on(&mut self, id: InvocationId, result: &mut ActionResult) {
        let Some(invocation) = self.invocations.get(&id).filter(|invocation| invocation.starts_node) else { return };
        // No boot follows if the node was on.
        if !take_already_on(result) && result.status == Some(0) {
            let ended_boot = self.resets.remove(&id).and_then(|reset| reset.ended_boot);
            self.powered_on.push(PowerOn { node: invocation.name.clone(), ended_boot });
        }
    }

    /// Returns the nodes that were started since the last call.
    pub(crate) fn take_powered_on(&mut self) -> Vec<PowerOn> {
        std::mem::take(&mut self.powered_on)
    }
}
