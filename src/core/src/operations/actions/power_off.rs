//! Delays a power-off until a quorum has stored that its nodes are withdrawn from older jobs.
//!
//! Otherwise the failure of this manager could let such a job power a fenced node on again. The core makes the write,
//! and without a job on these nodes there is none.

use std::collections::BTreeMap;

use collective_api::ActionResult;
use collective_api::operation::{Operation, PowerCommand};
use collective_types::name::NodeName;

use super::{Actions, AuditStage, Batch};
use crate::context::Context;
use crate::data::Data;
use crate::event::Effect;

/// The progress of withdrawing a batch's nodes from jobs.
#[derive(Debug, Default)]
pub(super) struct JobWithdrawals {
    /// The nodes that the core has processed, each with the IDs of the jobs from which it was withdrawn.
    nodes: BTreeMap<NodeName, Vec<String>>,
    /// Whether a node that the core has not seen is ready to start.
    is_requested: bool,
    is_writing: bool,
}

impl Batch {
    /// Returns whether it is an order to power a node off, and not a step of a job or of another action on that node.
    fn orders_power_off(&self, node: &NodeName) -> bool {
        matches!(self.audit_stage, AuditStage::Kept(_))
            && self.by.attempt.is_none()
            && self.by.part_of.as_ref() != Some(node)
            && matches!(self.operation(), Some(Operation::Power(PowerCommand::Off | PowerCommand::Shutdown)))
    }

    /// Adds a line to the result of a node for each job from which it was withdrawn.
    pub(super) fn note_withdrawals(&self, result: &mut ActionResult) {
        // Clients show the last line of a failed action as its cause, so nothing may follow it.
        if result.status != Some(0) {
            return;
        }
        for job in self.withdrawals.nodes.get(&result.node).into_iter().flatten() {
            result.stderr.push(result.output.len());
            result.output.push(format!("withdrawn from job {job}, which would have powered it on"));
        }
    }
}

impl Actions {
    /// Returns whether the action of a batch has to wait before it starts on a node, and requests the withdrawal if so.
    pub(super) fn awaits_withdrawal(&mut self, key: u64, node: &NodeName) -> bool {
        let Some(batch) = self.batches.get_mut(&key).filter(|batch| batch.orders_power_off(node)) else { return false };
        let withdrawals = &mut batch.withdrawals;
        if !withdrawals.is_writing && !withdrawals.nodes.contains_key(node) {
            withdrawals.is_requested = true;
            self.has_withdrawal_requests = true;
            self.has_more = true;
        }
        withdrawals.is_writing || withdrawals.is_requested
    }

    /// Withdraws the steps of jobs that the daemon still has in its own queue, if a power-off of their node starts.
    pub(super) fn withdraw_queued_steps(&self, cx: &mut Context, key: u64, node: &NodeName) {
        if self.batches.get(&key).is_some_and(|batch| batch.orders_power_off(node)) {
            let steps = self.invocations.iter().filter(|(_, it)| it.attempt.is_some() && it.name == *node);
            steps.for_each(|(id, _)| cx.out.push(Effect::Withdraw { id: *id }));
        }
    }

    /// Returns the nodes that are about to be powered off, by their batches.
    pub(crate) fn take_power_offs(&mut self, cx: &Context, data: &Data) -> Vec<(u64, Vec<NodeName>)> {
        let mut found = Vec::new();
        if !std::mem::take(&mut self.has_withdrawal_requests) {
            return found;
        }
        for (key, batch) in self.batches.iter().filter(|(_, batch)| batch.withdrawals.is_requested) {
            let new = batch.queue.iter().filter(|node| !batch.withdrawals.nodes.contains_key(*node));
            // A power-off that is rejected does not withdraw the node from any job.
            let allowed = new.filter(|node| {
                batch.orders_power_off(node)
                    && !batch.vacated.contains(*node)
                    && self.blocker(cx, data, *key, node).is_none()
            });
            found.push((*key, allowed.cloned().collect()));
        }
        found
    }

    /// Records that the write for these nodes has begun. `jobs` has the nodes withdrawn from each job.
    pub(crate) fn on_withdrawal_begun(&mut self, key: u64, nodes: Vec<NodeName>, jobs: Vec<(String, Vec<NodeName>)>) {
        let Some(Batch { withdrawals, .. }) = self.batches.get_mut(&key) else { return };
        withdrawals.is_requested = false;
        withdrawals.is_writing = true;
        withdrawals.nodes.extend(nodes.into_iter().map(|node| (node, Vec::new())));
        for (job, lost) in jobs {
            for node in lost {
                withdrawals.nodes.entry(node).or_default().push(job.clone());
            }
        }
    }

    /// Lets a power-off start. It does so after a failed write too, because fencing must not depend on a free disk.
    pub(crate) fn on_withdrawal_ended(&mut self, key: u64) {
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.withdrawals.is_writing = false;
            self.has_more = true;
        }
    }
}
