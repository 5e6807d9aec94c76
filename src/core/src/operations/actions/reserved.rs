//! Blocks an action that would change a node while another such action runs on it, a job has it in progress, it is
//! reserved, it waits for its site, or another node has the same BMC or owns its IP address.
//!
//! Only the manager knows the running actions. That is sufficient, because no action outlives the claim on its node
//! (R5).

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::{Operation, PowerCommand};
use collective_api::{ErrorCode, MachineSummary, Machines, Refusal, Reservation, ReservedNodes};
use collective_db::ReservationRecord;
use collective_nodes::noderange;
use collective_planner::attributes::state_records::reservation_of;
use collective_planner::jobs::holds::Hold;
use collective_planner::sites::waiting::{awaited_site, refuse_waiting};
use collective_types::name::NodeName;
use collective_types::safeguards::ONE_CHANGE;

use crate::calls::encoding::Task;
use crate::context::Context;
use crate::data::Data;
use crate::operations::actions::{Actions, AuditStage, Batch, Lane};

impl Batch {
    /// Returns the operation of a batch that runs an action.
    pub(super) fn operation(&self) -> Option<Operation> {
        let Task::Run { action, arguments } = &self.task else { return None };
        Some(Operation::from_call(action, arguments))
    }

    /// Returns whether its action may change a machine through the BMC, and is ready to start.
    pub(super) const fn changes_through_bmc(&self) -> bool {
        self.uses_bmc && matches!(self.audit_stage, AuditStage::Kept(_))
    }

    /// Returns whether its action logs in to the operating system to change it, and is ready to start.
    pub(super) fn logs_in(&self) -> bool {
        matches!(self.audit_stage, AuditStage::Kept(_))
            && matches!(self.operation(), Some(Operation::Shell | Operation::Sync))
    }

    /// Returns whether reservations apply to it. Consoles stay open during power control.
    fn respects_reservations(&self) -> bool {
        !(self.by.anyway || self.is_console())
    }

    /// Returns whether the batch is a power-off by a user or a fence agent, rather than a step of a job.
    fn is_power_off(&self) -> bool {
        self.by.attempt.is_none() && self.operation() == Some(Operation::Power(PowerCommand::Off))
    }

    /// Returns whether job holds apply to it. Drivers check them for their own steps, and a node that a job has booted
    /// needs its secrets.
    fn may_disturb_jobs(&self) -> bool {
        self.by.attempt.is_none() && !self.is_plain_sync() && !self.is_console()
    }

    /// Returns whether it is a sync that is no step of a job.
    fn is_plain_sync(&self) -> bool {
        self.by.attempt.is_none() && self.operation() == Some(Operation::Sync)
    }

    /// Returns whether a job's hold on a node blocks it. Only fencing overrides a firmware update.
    fn is_blocked_by_hold(&self, hold: &Hold) -> bool {
        let overrides = if hold.is_firmware_update {
            self.by.anyway && self.is_power_off()
        } else {
            self.by.anyway || self.is_power_off()
        };
        self.may_disturb_jobs() && !overrides
    }
}

impl Actions {
    /// Returns whether the next update may start an action that job holds apply to.
    pub(crate) fn needs_job_holds(&self) -> bool {
        let is_concerned = |batch: &Batch| {
            matches!(batch.audit_stage, AuditStage::Writing { .. } | AuditStage::Kept(_))
                && !batch.queue.is_empty()
                && (batch.may_disturb_jobs() || self.may_meet_step(batch))
        };
        !self.powered_off.is_empty() || self.batches.values().any(is_concerned)
    }

    /// Returns whether a batch is a sync that may find the step of a job running on one of its nodes.
    fn may_meet_step(&self, batch: &Batch) -> bool {
        batch.is_plain_sync() && self.invocations.values().any(|running| running.attempt.is_some())
    }

    /// Records the nodes that jobs have in progress, by their IDs.
    pub(crate) fn set_job_holds(&mut self, holds: BTreeMap<NodeName, Hold>) {
        self.powered_off
            .retain(|id, _| holds.get(id).zip(self.job_holds.get(id)).is_some_and(|(new, old)| new.continues(old)));
        self.job_holds = holds;
    }

    /// Records that an action begins, in case it powers off a node that a job has in progress.
    pub(super) fn note_power_off(&mut self, cx: &Context, data: &Data, key: u64, node: &NodeName) {
        let id = data.documents.values().node_id(node);
        if let Some(batch) = self.batches.get(&key).filter(|batch| batch.is_power_off())
            && batch.by.part_of.as_ref() != Some(node)
            && self.job_holds.contains_key(id)
        {
            self.powered_off.insert(id.clone(), cx.signature(batch.by.user.as_deref(), batch.asked_on(cx)));
        }
    }

    /// Returns why the action of a batch must not begin on a node, if there is a reason.
    pub(super) fn blocker(&self, cx: &Context, data: &Data, key: u64, node: &NodeName) -> Option<Refusal> {
        let batch = self.batches.get(&key).filter(|batch| matches!(batch.audit_stage, AuditStage::Kept(_)))?;
        // This member may have claimed the node before it knew that the node waits. The read barrier has told it.
        if let Some(site) = awaited_site(data.documents.values(), &cx.roster, node) {
            return Some(refuse_waiting(node, &site));
        }
        // Nothing overrides this, not even fencing: it is unknown which of the two machines would be changed.
        if batch.changes_through_bmc()
            && let Some(refusal) = self.bmcs.refuse_shared(data.documents.values(), &cx.roster, node)
        {
            return Some(refusal);
        }
        if batch.logs_in()
            && let Some(refusal) = self.logins.refuse_login(data.documents.values(), &cx.roster, node)
        {
            return Some(refusal);
        }
        if batch.by.attempt.is_some()
            && let Some(user) = self.powered_off.get(data.documents.values().node_id(node))
        {
            let message = format!("{user} has powered the node off during the job");
            return Some(Refusal::new(ErrorCode::ConditionFailed, message, ""));
        }
        // Any client can send `part_of`, so it counts only while an action runs, and never against a flash.
        let mut actions = self.invocations.values().filter(|it| !matches!(it.lane, Lane::Consoles | Lane::Monitors));
        let is_own_step = batch.by.part_of.as_ref() == Some(node) && actions.any(|it| it.name == *node);
        if let Some(hold) = self.job_holds.get(data.documents.values().node_id(node))
            && (hold.is_firmware_update || !is_own_step)
            && batch.is_blocked_by_hold(hold)
        {
            return Some(hold.refusal());
        }
        // A drain may take days, in which the node still needs new accounts and keys.
        let passes_step = batch.is_plain_sync()
            && self.job_holds.get(data.documents.values().node_id(node)).is_some_and(|hold| hold.is_draining);
        let mut changes = self.begun.iter().filter(|(_, begun)| begun.name == *node && begun.reservation.is_some());
        let under_way =
            changes.find(|(id, _)| !(passes_step && self.invocations.get(*id).is_some_and(|it| it.attempt.is_some())));
        if !batch.respects_reservations() || (under_way.is_some() && is_own_step) {
            return None;
        }
        if let Some((id, begun)) = under_way
            && let Some(reservation) = &begun.reservation
            && ONE_CHANGE.forbids(
                !(batch.is_power_off() && self.invocations.get(id).is_some_and(|running| running.attempt.is_some())),
            )
        {
            // A job waits for the node.
            let code = if batch.by.attempt.is_some() { ErrorCode::NodeBusy } else { ErrorCode::NeedsForce };
            return Some(Refusal { code, ..reservation.refusal() });
        }
        let user = cx.signature(batch.by.user.as_deref(), batch.asked_on(cx));
        let mut in_force = ReservationRecord::in_force(data.documents.values(), node, cx.now.wall);
        in_force.find(|record| !record.is_of(&user)).map(|record| reservation_of(record).refusal())
    }

    /// Returns the actions that change machines and whose processes are not gone yet, each with its node.
    fn changes(&self) -> impl Iterator<Item = (&NodeName, &Reservation)> {
        self.begun.values().filter_map(|begun| Some((&begun.name, begun.reservation.as_ref()?)))
    }

    /// Lists these actions, on all nodes or only on some.
    pub(crate) fn changing(&self, only: Option<Vec<NodeName>>) -> Machines {
        let only = only.map(BTreeSet::from_iter);
        let mut found: BTreeMap<&Reservation, Vec<&str>> = BTreeMap::new();
        for (node, reservation) in
            self.changes().filter(|(node, _)| only.as_ref().is_none_or(|only| only.contains(node)))
        {
            found.entry(reservation).or_default().push(node.as_str());
        }
        let entry = |(reservation, nodes): (&Reservation, Vec<&str>)| ReservedNodes {
            reservation: reservation.clone(),
            nodes: nodes.len(),
            folded: noderange::fold(nodes),
        };
        let summary = MachineSummary { reserved: found.into_iter().map(entry).collect(), ..MachineSummary::default() };
        Machines { summary, ..Machines::default() }
    }
}
