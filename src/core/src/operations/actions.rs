//! Schedules actions on nodes: each is routed to the node's manager, and starts only while its lease holds (R5).
//!
//! ```text
//!   request ─> routing ─┬─> local queue ─> audit record ─> starting ─> invocation ─> result
//!                 ^     └─> a call to the manager, which does the same ─> result
//!                 └───────── nodes not yet started, while the client waits ───┘
//! ```

pub(crate) mod attempts;
mod audit;
mod bmc_survey;
mod hand_over;
mod partial_results;
mod power_off;
mod power_on;
mod reserved;
mod resets;
mod routing;
mod running;
mod second_opinion;
mod starting;
mod unreached_bmcs;
mod unreached_nodes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ALIVE_ACTION, ActionResult, CONSOLE_ACTION, ErrorCode, Ran, Refusal, Response};
use collective_planner::action_results::ActionResults;
use collective_planner::deployment::status::PowerOn;
use collective_planner::jobs::holds::Hold;
use collective_planner::placement::bmc_index::BmcIndex;
use collective_planner::placement::login_index::LoginIndex;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::calls::encoding::{self, ActionRequest, RequestedBy, Task};
use crate::calls::{self, Asker, Call, Calls, Unsent};
use crate::context::Context;
use crate::data::Data;
use crate::event::{Effect, InvocationId, RequestId};
use crate::leases::Leases;
use crate::operations::actions::attempts::Attempts;
use crate::operations::actions::audit::{AuditStage, Begun, Duty, RecordLine};
use crate::operations::actions::bmc_survey::BmcSurvey;
use crate::operations::actions::partial_results::PartialResults;
use crate::operations::actions::resets::Reset;
use crate::operations::actions::routing::{RemoteBatch, Unrouted};
use crate::operations::actions::second_opinion::SecondOpinions;
use crate::operations::actions::starting::{Lane, Permission, Running, Weight};
use crate::operations::actions::unreached_bmcs::UnreachedBmcs;
use crate::operations::actions::unreached_nodes::UnreachedNodes;
use crate::operations::services::Services;
use crate::operations::states::{Found, States};
use crate::ownership::Ownership;
use crate::peers::Peers;

/// The hint for an action that may have done part of its work.
const SEE_HOW_FAR: &str = "before running the action again, check what it did: collective log NODERANGE";

/// Requests to run actions that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Actions {
    batches: BTreeMap<u64, Batch>,
    /// The invocations that run here. They may outlive their batch.
    invocations: BTreeMap<InvocationId, Running>,
    /// The invocations that run here, but not on a node.
    duties: BTreeMap<InvocationId, Duty>,
    /// The audit records of the invocations that run here, until their processes are gone.
    begun: BTreeMap<InvocationId, Begun>,
    /// The audit records of finished actions that are still to be written.
    ends: Vec<String>,
    /// The pending calls to the managers of other nodes.
    elsewhere: Calls<RemoteBatch>,
    /// The pending calls that store audit records on other members.
    keeping: Calls<RecordLine>,
    /// The pending requests for permission to start on more nodes, each with its batch.
    permissions: Calls<u64>,
    second_opinions: SecondOpinions,
    unreached: UnreachedBmcs,
    unreached_nodes: UnreachedNodes,
    survey: BmcSurvey,
    unsent: Unsent,
    attempts: Attempts,
    /// Whether no further step of a job starts here.
    are_steps_held: bool,
    /// The nodes that jobs have in progress, by their IDs. It is current while [`Self::needs_job_holds`].
    job_holds: BTreeMap<NodeName, Hold>,
    /// The nodes by their BMCs. It is brought up to date only before a change through a BMC starts.
    bmcs: BmcIndex,
    /// The nodes by their IP addresses. It is brought up to date only before a login starts.
    logins: LoginIndex,
    /// The user who has powered off one of those nodes, by its ID. Its job must not power it on again.
    powered_off: BTreeMap<NodeName, String>,
    /// The nodes that a power action has started since the last update.
    powered_on: Vec<PowerOn>,
    resets: BTreeMap<InvocationId, Reset>,
    /// The deadline for storing the audit records of finished actions.
    ends_due: Option<Instant>,
    /// Whether more actions could have started than one event allows.
    has_more: bool,
    /// Whether a power-off waits for the core to withdraw its nodes from jobs.
    has_withdrawal_requests: bool,
}

/// The components on which the start of an action depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActionInputs<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) leases: &'a Leases,
    pub(crate) data: &'a Data,
    pub(crate) ownership: &'a Ownership,
    pub(crate) services: &'a Services,
}

/// Returns whether this member manages a node that it is about to release. No action may start on such a node, because
/// it would be ended at once.
fn is_leaving(ownership: &Ownership, services: &Services, node: &NodeName) -> bool {
    ownership.is_handing_over(node) || (services.is_leaving(node) && ownership.is_acting(node))
}

/// One request to run an action on nodes.
#[derive(Debug)]
struct Batch {
    asker: Asker,
    task: Task,
    by: RequestedBy,
    audit_stage: AuditStage,
    lane: Lane,
    weight: Weight,
    /// Whether its action gets the address of the BMC. That is known once it is classified.
    uses_bmc: bool,
    /// Nodes whose action waits to run here, the next one last.
    queue: Vec<NodeName>,
    /// Nodes that need another audit record than the queue, because they came later or had no fencing token yet.
    unlisted: Vec<NodeName>,
    permission: Permission,
    /// Nodes whose managers are still to be looked up.
    undispatched: std::vec::IntoIter<NodeName>,
    /// Nodes without a result yet.
    open: BTreeSet<NodeName>,
    /// The nodes whose name was given up since the request. It may refer to another node by now.
    vacated: BTreeSet<NodeName>,
    strays: Unrouted,
    results: ActionResults,
    until: Instant,
    /// The progress of streaming results to the caller.
    early: PartialResults,
    /// The number by which an administrator finds the results so far.
    number: Option<u64>,
    /// Whether the driver of a job wants no further node to start.
    is_recalled: bool,
    withdrawals: power_off::JobWithdrawals,
}

impl Batch {
    /// Returns whether the batch runs consoles. These may stay open for hours, and nothing waits for them.
    fn is_console(&self) -> bool {
        self.lane == Lane::Consoles
    }

    /// Returns whether it only waits for running actions, so that an update has nothing to do for it.
    fn is_idle(&self, now: Instant) -> bool {
        let has_work = !self.queue.is_empty()
            || !self.unlisted.is_empty()
            || self.strays.due().is_some()
            || self.undispatched.len() > 0;
        !has_work && self.results.is_empty() && !self.open.is_empty() && now < self.until
    }

    /// Returns the member that received the user's request.
    const fn asked_on(&self, cx: &Context) -> MemberId {
        if let Asker::Call(from, _) = self.asker { from } else { cx.me }
    }
}

impl Actions {
    /// Returns whether any request waits for a result.
    pub(crate) fn are_under_way(&self) -> bool {
        !(self.batches.is_empty() && self.elsewhere.is_empty() && self.keeping.is_empty() && self.ends.is_empty())
    }

    /// Runs an action on nodes for an administrator.
    pub(crate) fn run(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, request: RequestId, order: ActionRequest) {
        let key = self.open_batch(cx, Asker::Request(request), order);
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.undispatched = Vec::from_iter(batch.open.iter().cloned()).into_iter();
        }
        self.dispatch_next(cx, inputs, key);
    }

    /// Runs an action on nodes for another member, which believes that this one acts for them.
    pub(crate) fn on_run_call(&mut self, cx: &mut Context, from: MemberId, id: u64, order: ActionRequest) {
        let key = self.open_batch(cx, Asker::Call(from, id), order);
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.queue = batch.open.iter().rev().cloned().collect();
            batch.permission = Permission::of(batch);
        }
    }

    /// Polls some of this member's nodes with a monitor.
    pub(crate) fn monitor(
        &mut self,
        cx: &mut Context,
        id: RequestId,
        action: String,
        nodes: Vec<NodeName>,
        within: Duration,
    ) {
        let task = Task::Run { action, arguments: Vec::new() };
        let key =
            self.open_batch(cx, Asker::Request(id), ActionRequest { nodes, task, within, by: RequestedBy::default() });
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.queue = batch.open.iter().rev().cloned().collect();
            batch.lane = Lane::Monitors;
        }
    }

    /// Abandons the actions of an administrator who no longer waits for them.
    pub(crate) fn stop_request(&mut self, cx: &mut Context, request: RequestId) {
        if self.stop_batch(cx, &Asker::Request(request)) {
            cx.reply(request, Response::Ran(Ran::default()));
        }
    }

    /// Abandons the actions of another member's request, whose requester no longer waits for them.
    pub(crate) fn stop_call(&mut self, cx: &mut Context, from: MemberId, id: u64) {
        self.stop_batch(cx, &Asker::Call(from, id));
        self.unsent.forget(from, Some(id));
    }

    /// Ends a batch, and returns whether there was one. No further node begins, and running actions are killed unless
    /// they must finish.
    fn stop_batch(&mut self, cx: &mut Context, asker: &Asker) -> bool {
        let found = self.batches.iter().find(|(_, batch)| batch.asker == *asker).map(|(key, _)| *key);
        if let Some(key) = found {
            self.fail_queued(cx, key, &Self::nobody_waits());
            self.batches.remove(&key);
            self.permissions.give_up(|call| call.purpose == key);
            for id in self.invocations_of(key) {
                if !self.must_finish(id) {
                    self.kill(cx, id);
                }
            }
            self.stop_calls(cx, key);
        }
        found.is_some()
    }

    fn nobody_waits() -> Refusal {
        Refusal::new(ErrorCode::TryAgain, "the action was not started because the client disconnected", "")
    }

    /// Notes the names that were given up, so that no action starts on the next node with such a name.
    pub(crate) fn note_vacated(&mut self, names: &BTreeSet<NodeName>) {
        if !names.is_empty() {
            self.batches.values_mut().for_each(|batch| batch.vacated.extend(batch.open.intersection(names).cloned()));
        }
    }

    /// Returns whether an invocation is a BMC operation that changes its node. These are short, and half a power cycle
    /// would leave the node off.
    fn must_finish(&self, id: InvocationId) -> bool {
        self.begun.contains_key(&id)
            && self.invocations.get(&id).is_some_and(|invocation| invocation.weight == Weight::Light)
    }

    fn kill(&mut self, cx: &mut Context, id: InvocationId) {
        self.invocations.remove(&id);
        cx.out.push(Effect::Extend { id, until: cx.now.boot });
    }

    /// Kills the actions of a batch here, and abandons those on other members. Their results no longer matter.
    fn end_actions(&mut self, cx: &mut Context, key: u64) {
        for id in self.invocations_of(key) {
            self.kill(cx, id);
        }
        self.stop_calls(cx, key);
    }

    /// Notifies the other managers of a batch that nobody waits for it any more.
    fn stop_calls(&mut self, cx: &mut Context, key: u64) {
        for Call { number, member, purpose, .. } in self.elsewhere.give_up(|call| call.purpose.batch == key) {
            calls::send(cx, member, encoding::stop(number, purpose.nodes.first().cloned()));
        }
    }

    /// Fails the queued nodes of a batch with this error. Running actions continue until their own timeout, because
    /// interrupting a firmware update is harmful.
    fn fail_queued(&mut self, cx: &mut Context, key: u64, why: &Refusal) {
        self.invocations_of(key).into_iter().for_each(|id| cx.out.push(Effect::Withdraw { id }));
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let (queue, unlisted) = (std::mem::take(&mut batch.queue), std::mem::take(&mut batch.unlisted));
        let undispatched = std::mem::take(&mut batch.undispatched);
        queue.iter().for_each(|node| self.note_not_begun(cx, key, node, why));
        for node in queue.into_iter().chain(unlisted).chain(undispatched) {
            self.close(key, ActionResult::not_run(node, None, why.clone()));
        }
    }

    fn invocations_of(&self, key: u64) -> Vec<InvocationId> {
        self.invocations.iter().filter(|(_, invocation)| invocation.batch == key).map(|(id, _)| *id).collect()
    }

    fn open_batch(&mut self, cx: &mut Context, asker: Asker, order: ActionRequest) -> u64 {
        let key = cx.next_number();
        let is_console = matches!(&order.task, Task::Run { action, .. } if action == CONSOLE_ACTION);
        let early = PartialResults::new(cx.now.boot, order.by.attempt.is_some());
        let batch = Batch {
            asker,
            task: order.task,
            by: order.by,
            audit_stage: AuditStage::default(),
            lane: if is_console { Lane::Consoles } else { Lane::Usual },
            weight: Weight::Full,
            uses_bmc: false,
            queue: Vec::new(),
            unlisted: Vec::new(),
            permission: Permission::Unneeded,
            undispatched: Default::default(),
            open: order.nodes.into_iter().collect(),
            vacated: BTreeSet::new(),
            strays: Unrouted::default(),
            results: ActionResults::default(),
            until: cx.now.boot + order.within,
            early,
            number: None,
            is_recalled: false,
            withdrawals: Default::default(),
        };
        self.batches.insert(key, batch);
        key
    }

    pub(crate) fn on_invocation_done(
        &mut self,
        cx: &mut Context,
        id: InvocationId,
        mut result: ActionResult,
        states: &mut States,
    ) {
        if let Some(duty) = self.duties.remove(&id) {
            self.on_duty_done(cx, duty, result);
            return;
        }
        let is_unreached = result.error.take_if(|error| error.code == ErrorCode::BmcUnreached).is_some();
        self.note_power_on(id, &mut result);
        self.note_end(cx, id, &result);
        if result.status == Some(0)
            && let Some(running) = self.invocations.get(&id)
            && running.weight == Weight::Light
            && let Some(ping) = self.ping_for(id, &running.name)
        {
            self.survey.on_answer(ping);
        }
        // A job expects its check to fail while the node reboots.
        if let Some(running) = self.invocations.get(&id)
            && running.attempt.is_none()
            && let Some(Batch { task: Task::Run { action, .. }, .. }) = self.batches.get(&running.batch)
            && action == ALIVE_ACTION
        {
            self.unreached_nodes.on_alive(cx.now.boot, &running.name, &result);
        }
        if is_unreached {
            self.second_opinions.begin(cx, id, result);
        } else {
            self.finish_invocation(cx, id, result, states);
        }
    }

    /// Frees the slots of an invocation, and passes its result on.
    fn finish_invocation(&mut self, cx: &mut Context, id: InvocationId, mut result: ActionResult, states: &mut States) {
        let Some(Running { batch, node, name, lane, attempt, .. }) = self.invocations.remove(&id) else { return };
        if let Some(attempt) = attempt {
            self.attempts.on_end(attempt, &result);
        }
        if lane == Lane::Consoles && name != node {
            let message = format!("the console was closed because {node} was renamed to {name}");
            let hint = format!("to open it again: collective console {name}");
            (result.status, result.error) = (None, Some(Refusal::new(ErrorCode::NotFound, message, hint)));
        }
        if let Some(Batch { lane: Lane::Monitors, task: Task::Run { action, .. }, .. }) = self.batches.get(&batch)
            && let Some(found) = Found::of(action, &result)
        {
            states.note(cx, node.clone(), action.clone(), Some(found));
        }
        result.node = node;
        if let Some(batch) = self.batches.get(&batch) {
            batch.note_withdrawals(&mut result);
        }
        self.on_result(cx, batch, result);
    }

    /// Records the result of a node.
    fn close(&mut self, key: u64, result: ActionResult) {
        if let Some(batch) = self.batches.get_mut(&key)
            && batch.open.remove(&result.node)
        {
            batch.results.push(result);
        }
    }

    /// Ends all actions, because this member stops, and notifies the requesters. Actions that have not started here yet
    /// are left to [`Self::update`]: another member may run them.
    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let me = cx.name_of(cx.me);
        for key in self.batches.keys().copied().collect::<Vec<_>>() {
            let here = self.invocations.values().filter(|invocation| invocation.batch == key);
            let mut ended: Vec<_> = here.map(|invocation| (invocation.node.clone(), me.clone())).collect();
            for Call { member, purpose, .. } in self.elsewhere.iter().filter(|call| call.purpose.batch == key) {
                ended.extend(purpose.nodes.iter().map(|node| (node.clone(), cx.name_of(*member))));
            }
            self.end_actions(cx, key);
            for (node, manager) in ended {
                let refusal = Refusal::new(
                    ErrorCode::Indeterminate,
                    format!("{me} was stopped while the action ran"),
                    SEE_HOW_FAR,
                );
                self.close(key, ActionResult::not_run(node, Some(manager), refusal));
            }
        }
    }

    /// Starts the actions that may start, and answers the batches that are complete or timed out.
    pub(crate) fn update(&mut self, cx: &mut Context, inputs: ActionInputs<'_>) {
        self.has_more = false;
        if !self.are_under_way() {
            return;
        }
        self.lose_silent_managers(cx, inputs);
        self.withdraw_outdated_resets(cx, inputs.data);
        self.elsewhere.probe(cx);
        self.permissions.probe(cx);
        let batches = self.batches.len();
        // Thousands of open consoles must not slow down every event.
        let active = self.batches.iter().filter(|(_, batch)| !batch.is_idle(cx.now.boot));
        for key in active.map(|(key, _)| *key).collect::<Vec<_>>() {
            if self.batches.get(&key).is_some_and(|batch| cx.now.boot >= batch.until) {
                self.time_out(cx, key);
            } else {
                self.dispatch_next(cx, inputs, key);
                self.dispatch_unrouted(cx, inputs, key);
                self.start_queued(cx, inputs, key);
                self.answer_outcomes(cx, inputs, key);
            }
            self.pass_results_to_driver(cx, key);
            self.send_early(cx, key);
            if self.batches.get(&key).is_some_and(|batch| batch.open.is_empty()) {
                self.answer_batch(cx, key);
            }
        }
        self.write_ends(cx, self.batches.len() < batches);
        self.forget_needless_audit_calls();
    }

    /// Closes the open nodes of a batch whose requester has stopped waiting.
    fn time_out(&mut self, cx: &mut Context, key: u64) {
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let (is_console, strays) = (batch.is_console(), batch.strays.take());
        let why = if matches!(batch.task, Task::HandOver { .. }) {
            Refusal::new(ErrorCode::Failure, hand_over::BUSY, "")
        } else if batch.audit_stage.is_overdue(cx.now.boot) {
            audit::not_stored()
        } else {
            Refusal::not_begun_in_time()
        };
        // No client is left to close the console.
        if is_console {
            self.end_actions(cx, key);
        }
        self.fail_queued(cx, key, &why);
        strays.into_iter().for_each(|result| self.close(key, result));
        for node in self.batches.get(&key).map(|batch| batch.open.clone()).unwrap_or_default() {
            let message = format!("the action did not finish on {node} in time; it may still be running");
            let hint = "wait for it to finish before running it again; to wait longer, increase --timeout";
            self.close(key, ActionResult::not_run(node, None, Refusal::new(ErrorCode::TimedOut, message, hint)));
        }
    }

    fn answer_batch(&mut self, cx: &mut Context, key: u64) {
        let Some(mut batch) = self.batches.remove(&key) else { return };
        self.elsewhere.give_up(|call| call.purpose.batch == key);
        self.permissions.give_up(|call| call.purpose == key);
        match batch.asker {
            Asker::Request(id) => {
                batch.results.sort();
                let results = batch.results.outline();
                if batch.results.is_large() {
                    cx.out.push(Effect::StreamResults { id, results: Box::new(batch.results) });
                }
                cx.reply(id, Response::Ran(Ran { results, ..Ran::default() }));
            }
            // These are not sorted: the first may be the rest of a result whose beginning was sent.
            Asker::Call(from, id) => {
                self.unsent.keep(cx, from, id, batch.results, batch.until);
                if batch.early.is_awaited() {
                    self.send_part(cx, from, id);
                }
            }
        }
    }

    /// Sends another member the next part of the results of its call, as soon as there is one.
    pub(crate) fn send_part(&mut self, cx: &mut Context, to: MemberId, id: u64) {
        if !self.await_more(to, id) {
            self.unsent.send_part(cx, to, id);
        }
    }

    pub(crate) fn next_due(&self, now: Instant) -> Option<Instant> {
        let of_batch = |batch: &Batch| [Some(batch.until), batch.strays.due(), batch.audit_stage.next_due(now)];
        let batches = self.batches.values().flat_map(of_batch).flatten();
        let probes = [
            self.elsewhere.probe_due(),
            self.permissions.probe_due(),
            self.unreached.next_due(),
            self.unreached_nodes.next_due(),
            self.survey.next_due(now),
        ];
        let others = [self.early_due(), self.ends_due, self.second_opinions.next_due(), self.has_more.then_some(now)];
        batches.chain(probes.into_iter().chain(others).flatten()).min()
    }
}
