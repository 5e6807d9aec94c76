//! Admission control for queued actions: starts a few per event batch, as long as there are free slots, the lease is
//! being renewed on time, and the client is still waiting.

use std::collections::BTreeSet;

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_planner::actions::attributes_for_invocation;
use collective_protocols::fitness::Fault;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::ASK_EACH_TIME;
use collective_types::time::Instant;

use crate::calls::encoding::{self, Task};
use crate::calls::{Arrived, Asker};
use crate::context::Context;
use crate::event::{Effect, Invocation, InvocationId, Work};
use crate::leases::Leases;
use crate::operations::actions::attempts::{AttemptId, withdrawn};
use crate::operations::actions::power_on::starts_node;
use crate::operations::actions::resets::Reset;
use crate::operations::actions::{ActionInputs, Actions, Batch, is_leaving};
use crate::operations::boot_data;
use crate::ownership::Ownership;

/// How many actions of a batch start in one event. More would delay lease renewals.
const STARTS_PER_EVENT: usize = 16;

/// A class of actions with its own concurrency slots, so that it never queues behind other classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    Usual,
    /// Power control, and other short calls.
    Urgent,
    /// Graceful shutdowns, which wait for operating systems.
    Shutdowns,
    Monitors,
    Consoles,
}

/// Whether an action can start on a node.
enum Readiness {
    /// The action can start, and may run until this instant.
    Ready(Instant),
    /// The member that requested it must confirm that it still waits.
    NeedsPermission,
    /// This member is taking the node over, handing it over, or waiting for its fencing token.
    Changing,
    LeaseOverdue,
    Refused(Refusal),
}

impl Lane {
    const fn slots(self) -> usize {
        match self {
            Self::Usual | Self::Urgent | Self::Shutdowns => 128,
            Self::Monitors => 64,
            Self::Consoles => usize::MAX,
        }
    }
}

/// How many slots an action takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weight {
    /// A BMC request.
    Light = 1,
    Full = 4,
}

/// An invocation that runs here.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) batch: u64,
    /// The node as the request named it, and its present name.
    pub(super) node: NodeName,
    pub(super) name: NodeName,
    pub(super) lane: Lane,
    pub(super) weight: Weight,
    until: Instant,
    /// Whether its action starts or restarts the node.
    pub(super) starts_node: bool,
    /// Set if it is a step of a stored job.
    pub(super) attempt: Option<AttemptId>,
}

/// The nodes on which the caller has permitted a batch to start.
#[derive(Debug)]
pub(super) enum Permission {
    /// The requester is this member, or does not need to be asked.
    Unneeded,
    /// The requester is being asked about these nodes.
    Asked(BTreeSet<NodeName>),
    Given(BTreeSet<NodeName>),
}

impl Permission {
    /// Returns the initial permission for a remote call.
    pub(super) fn of(batch: &Batch) -> Self {
        if batch.asks_first() { Self::Given(BTreeSet::new()) } else { Self::Unneeded }
    }
}

impl Batch {
    /// Returns whether the manager asks before it begins.
    pub(super) fn asks_first(&self) -> bool {
        matches!(self.task, Task::Run { .. }) && !self.is_console()
    }

    /// Returns what the daemon does for each node; none if the core does it.
    fn work(&self) -> Option<Work> {
        match &self.task {
            Task::Run { action, .. } if self.lane == Lane::Monitors => Some(Work::Monitor { action: action.clone() }),
            task => task.work(),
        }
    }
}

impl ActionInputs<'_> {
    /// Returns whether this member is about to get a fencing token for a node, or a higher one.
    pub(super) fn expects_token(&self, cx: &Context, node: &NodeName) -> bool {
        self.ownership.is_about_to_act(node) || self.ownership.awaits_token(cx, self.data, node)
    }
}

impl Actions {
    /// Starts a batch's actions while there is room. If this member is about to act for a node, the node stays in the
    /// queue, so that a request right after a failover need not be repeated.
    pub(super) fn start_queued(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(work) = self.batches.get(&key).and_then(Batch::work) else { return };
        // Checked first, so that the retries of a waiting client do not fill the audit log.
        if work != Work::ListActions
            && let Some(refusal) = self.obstacle(cx, inputs, key)
        {
            return self.return_queued(cx, key, &refusal);
        }
        if !self.has_audit_record(cx, inputs, key) {
            return;
        }
        let is_answered = |batch: &&Batch| !matches!(batch.permission, Permission::Asked(_)) || cx.stopping.is_some();
        let Some(batch) = self.batches.get(&key).filter(is_answered) else { return };
        // After a group has changed, reading the addresses of all nodes takes several events.
        let values = inputs.data.documents.values();
        if (batch.changes_through_bmc() && !self.bmcs.catch_up(values))
            || (batch.logs_in() && !self.logins.catch_up(values))
        {
            self.has_more = true;
            return;
        }

        let taken: usize = self
            .invocations
            .values()
            .filter(|invocation| invocation.lane == batch.lane)
            .map(|invocation| invocation.weight as usize)
            .sum();
        let mut room = batch.lane.slots().saturating_sub(taken) / batch.weight as usize;
        let mut later = Vec::new();
        let mut to_ask = Vec::new();
        let mut started = 0;
        while room > 0
            && let Some(node) = self.batches.get_mut(&key).and_then(|batch| batch.queue.pop())
        {
            match self.readiness(cx, inputs, key, &node) {
                Readiness::Refused(refusal) => {
                    self.note_not_begun(cx, key, &node, &refusal);
                    self.on_result(cx, key, ActionResult::not_run(node, cx.name.clone(), refusal));
                    continue;
                }
                Readiness::Ready(_) if self.awaits_withdrawal(key, &node) => room = 0,
                Readiness::Ready(until) if started < STARTS_PER_EVENT => {
                    started += 1;
                    room -= 1;
                    self.start(cx, inputs, (key, node), work.clone(), until);
                    continue;
                }
                // The next event continues, so that leases are renewed in between.
                Readiness::Ready(_) => {
                    self.has_more = true;
                    room = 0;
                }
                // Looking at more nodes would only delay the renewal further.
                Readiness::LeaseOverdue => room = 0,
                Readiness::NeedsPermission => {
                    to_ask.push(node.clone());
                    room -= 1;
                }
                Readiness::Changing => room -= 1,
            }
            later.push(node);
        }
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.queue.extend(later.into_iter().rev());
        }
        if !(to_ask.is_empty() || self.has_more) {
            self.ask_permission(cx, key, to_ask);
        }
    }

    /// Returns the fault of this member that keeps a whole batch from starting.
    fn obstacle(&self, cx: &Context, inputs: ActionInputs<'_>, key: u64) -> Option<Refusal> {
        let condition = cx.fitness.condition();
        let batch = self.batches.get(&key)?;
        let cause = if condition.has(Fault::CannotStartPrograms) {
            "cannot start programs"
        } else if condition.has_disk_fault() && batch.audit_stage.lacks_changes(cx, inputs.data) {
            "cannot write to its disk, so it lacks the latest changes"
        } else {
            return None;
        };
        let message = format!("the action was not started because {} {cause}", cx.name_of(cx.me));
        Some(Refusal::new(ErrorCode::TryAgain, message, "for the cause: collective status"))
    }

    /// Returns the queued nodes of a batch to the routing, which retries them on their next manager.
    fn return_queued(&mut self, cx: &Context, key: u64, why: &Refusal) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let queue = std::mem::take(&mut batch.queue);
        let unlisted = std::mem::take(&mut batch.unlisted);
        queue.iter().for_each(|node| self.note_not_begun(cx, key, node, why));
        for node in queue.into_iter().chain(unlisted) {
            self.on_result(cx, key, ActionResult::not_run(node, cx.name.clone(), why.clone()));
        }
    }

    /// Returns whether the action of a batch can start on a node at this moment (R5).
    fn readiness(&self, cx: &Context, inputs: ActionInputs<'_>, key: u64, node: &NodeName) -> Readiness {
        let batch = &self.batches[&key];
        if batch.vacated.contains(node) {
            return Readiness::Refused(vacated(node));
        }
        if let Some(attempt) = batch.by.attempt {
            if self.attempts.is_closed(&(attempt, inputs.data.documents.values().node_id(node).clone())) {
                return Readiness::Refused(withdrawn());
            }
            if self.are_steps_held && cx.stopping.is_none() {
                return Readiness::Changing;
            }
        }
        let ownership = inputs.ownership;
        if inputs.services.is_stuck(node) {
            let message =
                format!("{} cannot hand {node} over, because its service cannot be stopped", cx.name_of(cx.me));
            return Readiness::Refused(Refusal::new(ErrorCode::TryAgain, message, "for the cause: collective status"));
        }
        if inputs.expects_token(cx, node) || is_leaving(ownership, inputs.services, node) {
            return Readiness::Changing;
        }
        let Some(until) = ownership.right_to_act(cx, inputs.leases, node, cx.now.boot) else {
            return Readiness::Refused(not_managed(cx, node));
        };
        if let Some(refusal) = self.blocker(cx, inputs.data, key, node) {
            return Readiness::Refused(refusal);
        }
        if !ASK_EACH_TIME.requires(Ownership::is_renewed(cx, until)) {
            return Readiness::LeaseOverdue;
        }
        match &batch.permission {
            Permission::Unneeded => Readiness::Ready(until),
            Permission::Given(nodes) if nodes.contains(node) => Readiness::Ready(until),
            Permission::Given(_) | Permission::Asked(_) => Readiness::NeedsPermission,
        }
    }

    fn start(
        &mut self,
        cx: &mut Context,
        inputs: ActionInputs<'_>,
        (key, node): (u64, NodeName),
        work: Work,
        until: Instant,
    ) {
        let Some(Batch { lane, weight, by, .. }) = self.batches.get(&key) else { return };
        let id = InvocationId(cx.next_number());
        let attributes =
            attributes_for_invocation(inputs.data.documents.values(), &node, || inputs.data.keyring(cx.me));
        let token = inputs.ownership.token(&node).map(|token| token.to_string()).unwrap_or_default();
        let starts_node = starts_node(&work);
        if by.attempt.is_some()
            && let Some(reset) = Reset::of_step(&work, &node, boot_data(cx, inputs.data))
        {
            self.resets.insert(id, reset);
        }
        let definition_key = inputs.data.documents.values().definition_key(&node);
        let invocation = Invocation {
            definition_key,
            anyway: by.anyway,
            // The power-off within a job's reboot does not count as fencing, even with `--anyway`.
            may_fence: by.anyway && by.attempt.is_none(),
            rebooted: by.rebooted,
            ..Invocation::new(node.clone(), work, token, attributes)
        };
        let attempt = by.attempt.map(|attempt| (attempt, inputs.data.documents.values().node_id(&node).clone()));
        if let Some(attempt) = &attempt {
            self.attempts.on_start(attempt.clone());
        }
        self.invocations.insert(
            id,
            Running {
                batch: key,
                node: node.clone(),
                name: node.clone(),
                lane: *lane,
                weight: *weight,
                until,
                starts_node,
                attempt,
            },
        );
        self.withdraw_queued_steps(cx, key, &node);
        self.note_power_off(cx, inputs.data, key, &node);
        self.note_begin(cx, id, key, node);
        cx.out.push(Effect::Run { id, job: invocation, until });
    }

    /// Asks the calling member whether the action may begin on these nodes, unless a query is in progress.
    fn ask_permission(&mut self, cx: &mut Context, key: u64, nodes: Vec<NodeName>) {
        if let Some(Batch { asker: Asker::Call(from, call), permission: permission @ Permission::Given(_), .. }) =
            self.batches.get_mut(&key)
        {
            *permission = Permission::Asked(nodes.iter().cloned().collect());
            self.permissions.begin(cx, *from, encoding::may_begin(*call, nodes), key);
        }
    }

    /// Processes a response if it permits or forbids starting a batch on more nodes.
    pub(super) fn on_permission(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(lost) = self.permissions.give_up_probed(from, response) {
            return self.fail_queued(cx, lost.purpose, &Self::nobody_waits());
        }
        let Some(Arrived::Last(key, objections)) = self.permissions.on_response(cx, from, response) else { return };
        if !objections.is_empty() {
            self.fail_queued(cx, key, &Self::nobody_waits());
        } else if let Some(Batch { permission, .. }) = self.batches.get_mut(&key)
            && let Permission::Asked(nodes) = permission
        {
            *permission = Permission::Given(std::mem::take(nodes));
        }
    }

    /// Extends running actions after the lease was renewed.
    pub(crate) fn extend(&mut self, cx: &mut Context, leases: &Leases, ownership: &Ownership) {
        for (id, invocation) in &mut self.invocations {
            if let Some(until) =
                ownership.acts_until(cx, leases, &invocation.name).filter(|until| *until > invocation.until)
            {
                invocation.until = until;
                cx.out.push(Effect::Extend { id: *id, until });
            }
        }
    }
}

pub(super) fn not_managed(cx: &Context, node: &NodeName) -> Refusal {
    let message = match &cx.name {
        Some(me) if cx.stopping.is_some() => format!("{me} was stopped before the action started on {node}"),
        _ => format!("this member does not manage {node}"),
    };
    Refusal::new(ErrorCode::TryAgain, message, format!("to see why: collective managers {node} --why"))
}

/// Returns the result of a node whose name was given up.
pub(super) fn vacated(node: &NodeName) -> Refusal {
    let message = format!("{node} was removed or renamed before the action started");
    Refusal::new(ErrorCode::NotFound, message, format!("collective attrib history {node}"))
}
