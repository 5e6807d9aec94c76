//! Routes an action to the managers of its nodes. After a failover, nodes on which it had not started are retried on
//! their next manager while the client waits.
//!
//! A manager asks the caller for permission before it starts on more nodes (`starting.rs`). So the caller knows on
//! which nodes the action cannot have started, even if the manager crashes, and nothing starts there once it has
//! abandoned the call.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_planner::placement::manager_records::record_of;
use collective_planner::sites::waiting::{awaited_site, refuse_waiting};
use collective_protocols::election::Expressions;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::roster::Member;
use collective_types::time::Instant;

use crate::calls::encoding::{ActionRequest, Task, claim_first};
use crate::calls::{self, Arrived, Asker, Call, chunks};
use crate::context::Context;
use crate::operations::actions::starting::vacated;
use crate::operations::actions::{ActionInputs, Actions, AuditStage, Batch, Lane, SEE_HOW_FAR};
use crate::ownership::awaited::AWAITED_MAX;

/// The maximum number of manager lookups for one batch in one event.
const DISPATCHED_PER_EVENT: usize = 5_000;
/// How long a node waits for its next manager, in lease durations. A failover takes one.
const PATIENCE: u32 = 4;
/// How often the manager of such a node is looked up.
const MANAGER_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes of a batch whose results are expected from another member.
#[derive(Debug)]
pub(super) struct RemoteBatch {
    pub(super) batch: u64,
    pub(super) nodes: Vec<NodeName>,
    /// The nodes on which the action may have begun; none if it does not ask first.
    permitted: Option<BTreeSet<NodeName>>,
}

/// The nodes of a batch on which nothing has started, because their manager was lost or had lost them.
#[derive(Debug, Default)]
pub(super) struct Unrouted {
    /// The waiting nodes, each with its result if no manager comes.
    waiting: Vec<ActionResult>,
    due: Option<Instant>,
    /// When each node was first and last found to have no manager.
    times: BTreeMap<NodeName, (Instant, Instant)>,
}

impl Unrouted {
    pub(super) const fn due(&self) -> Option<Instant> {
        self.due
    }

    pub(super) fn take(&mut self) -> Vec<ActionResult> {
        self.due = None;
        std::mem::take(&mut self.waiting)
    }
}

impl ActionInputs<'_> {
    fn manager_of(self, cx: &Context, node: &NodeName) -> Option<MemberId> {
        self.ownership.manager_of(cx, self.peers, self.leases, self.data, node)
    }

    /// Returns the refusal for a node whose manager is not known here.
    fn refuse_unmanaged(self, cx: &Context, node: &NodeName) -> Refusal {
        if let Some(site) = awaited_site(self.data.documents.values(), &cx.roster, node) {
            return refuse_waiting(node, &site);
        }

        let last = record_of(self.data.documents.values(), node).and_then(|record| cx.roster.by_name(&record.value));
        let is_silent = |id| self.peers.silent_for(cx, id).is_some_and(|silent| silent >= cx.roster.timing.lease());
        match last.filter(|last| last.id != cx.me && self.leases.is_live(cx, self.peers, last.id) && is_silent(last.id))
        {
            Some(Member { name, .. }) => Refusal::new(
                ErrorCode::TryAgain,
                format!("this member has lost direct contact with {name}, the last known manager of {node}"),
                "try again in 15 seconds, or on another member",
            ),
            None => Refusal::new(
                ErrorCode::TryAgain,
                format!("{node} has no manager"),
                format!("to see why: collective managers {node} --why; if a failover is in progress, try again"),
            ),
        }
    }

    /// Returns the refusal for a node whose quorum this member reaches neither directly nor through a relay.
    fn refuse_node(self, cx: &Context, node: &NodeName) -> Option<Refusal> {
        let id = self.data.documents.values().node_id(node);
        let is_live = |member| self.leases.is_live(cx, self.peers, member);
        let is_relayed = |member: &MemberId| {
            calls::relay::is_needed(cx, *member) && is_live(*member) && self.peers.is_seated(*member)
        };
        if let Some(site) = cx.roster.sites().of_id(id)
            && !cx.is_autonomous
            && site.members.iter().any(is_relayed)
            && cx.roster.is_quorum_of(site, is_live)
        {
            return None;
        }
        self.leases.refuse_node(cx, self.peers, node, id)
    }
}

impl Actions {
    /// Sends the next nodes of a new batch to their acting managers.
    pub(super) fn dispatch_next(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(Batch { undispatched, .. }) = self.batches.get_mut(&key) else { return };
        let nodes = undispatched.take(DISPATCHED_PER_EVENT).collect();
        self.has_more |= undispatched.len() > 0;
        self.dispatch(cx, inputs, key, nodes);
    }

    /// Sends nodes of a batch to their acting managers.
    fn dispatch(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64, nodes: Vec<NodeName>) {
        let mut by_manager: BTreeMap<MemberId, Vec<NodeName>> = BTreeMap::new();
        let mut unmanaged = Vec::new();
        self.hurry_failover(cx, inputs, key, &nodes);
        for node in nodes {
            if self.batches.get(&key).is_some_and(|batch| batch.vacated.contains(&node)) {
                self.close(key, ActionResult::not_run(node.clone(), None, vacated(&node)));
                continue;
            }
            let manager =
                if inputs.ownership.is_about_to_act(&node) { Some(cx.me) } else { inputs.manager_of(cx, &node) };
            let is_reached = |member| member == cx.me || calls::relay::is_reachable(cx, inputs.peers, member);
            if (cx.is_autonomous || !manager.is_some_and(is_reached))
                && let Some(refusal) = inputs.refuse_node(cx, &node)
            {
                self.close(key, ActionResult::not_run(node, None, refusal));
                continue;
            }
            match manager {
                Some(member) if is_reached(member) => {
                    by_manager.entry(member).or_default().push(node);
                }
                Some(member) => {
                    let name = cx.name_of(member);
                    let refusal = Refusal::new(
                        ErrorCode::Unreachable,
                        format!("{name} manages {node}, but is unreachable from this member"),
                        format!("test the connection: collective ping {name}"),
                    );
                    self.await_manager(cx, key, ActionResult::not_run(node, Some(name), refusal));
                }
                None => unmanaged.push(node),
            }
        }
        self.await_elected(cx, inputs, key, unmanaged);
        if let (Some(nodes), Some(batch)) = (by_manager.remove(&cx.me), self.batches.get_mut(&key)) {
            let is_listed = matches!(batch.audit_stage, AuditStage::Writing { .. } | AuditStage::Kept(_));
            if is_listed { &mut batch.unlisted } else { &mut batch.queue }.extend(nodes.into_iter().rev());
        }
        for (member, nodes) in by_manager {
            for nodes in chunks::split_nodes(nodes) {
                self.send_elsewhere(cx, key, member, nodes);
            }
        }
    }

    /// Lets the nodes without a manager wait if they are about to get one, and fails the others.
    fn await_elected(&mut self, cx: &Context, inputs: ActionInputs<'_>, key: u64, nodes: Vec<NodeName>) {
        if nodes.is_empty() {
            return;
        }
        let ActionInputs { ownership, leases, data, .. } = inputs;
        let electorate = ownership.electorate(cx, data);
        let mut expressions = Expressions::default();
        for node in nodes {
            // A node that waits already needs no further election each time its manager is looked up.
            let waits = self.batches.get(&key).is_some_and(|batch| batch.strays.times.contains_key(&node))
                || ownership.outcome(cx, leases, data, &node, &electorate, &mut expressions).desired.is_some();
            let refusal = inputs.refuse_unmanaged(cx, &node);
            let result = ActionResult::not_run(node, None, refusal);
            if waits {
                self.await_manager(cx, key, result);
            } else {
                self.close(key, result);
            }
        }
    }

    /// Asks the next managers of a small command's nodes to claim those first.
    fn hurry_failover(&self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64, nodes: &[NodeName]) {
        if self.batches.get(&key).is_none_or(|batch| batch.open.len() > AWAITED_MAX) {
            return;
        }
        let mut by_successor: BTreeMap<MemberId, Vec<NodeName>> = BTreeMap::new();
        for node in nodes.iter().filter(|node| !inputs.ownership.is_acting(node)) {
            if let Some(successor) = inputs.ownership.successor(cx, inputs.leases, inputs.data, node) {
                by_successor.entry(successor).or_default().push(node.clone());
            }
        }
        for (successor, nodes) in &by_successor {
            calls::send(cx, *successor, claim_first(nodes));
        }
    }

    fn send_elsewhere(&mut self, cx: &mut Context, key: u64, member: MemberId, nodes: Vec<NodeName>) {
        let Some(batch) = self.batches.get(&key) else { return };
        let (task, within, by) = (batch.task.clone(), calls::time_for_call(cx, batch.until), batch.by.clone());
        let permitted = batch.asks_first().then(BTreeSet::new);
        let what = ActionRequest { nodes: nodes.clone(), task, within, by }.into_command();
        self.elsewhere.begin(cx, member, what, RemoteBatch { batch: key, nodes, permitted });
    }

    /// Processes the result for a node. `TryAgain` means that the action has not started there.
    pub(super) fn on_result(&mut self, cx: &Context, key: u64, result: ActionResult) {
        if result.error.as_ref().is_some_and(|error| error.code == ErrorCode::TryAgain) {
            self.await_manager(cx, key, result);
        } else {
            self.close(key, result);
        }
    }

    /// Queues a node on which nothing has started until it has a manager. If that times out, `result` is final.
    fn await_manager(&mut self, cx: &Context, key: u64, result: ActionResult) {
        let Some(batch) = self.batches.get_mut(&key).filter(|batch| batch.open.contains(&result.node)) else { return };
        let (now, lease) = (cx.now.boot, cx.roster.timing.lease());
        let known = batch.strays.times.get(&result.node).filter(|(_, last)| now.since(*last) < lease * PATIENCE);
        // Only actions are retried here. Clients retry other requests themselves.
        let is_patient = matches!(batch.task, Task::Run { .. }) && !batch.is_console();
        let is_over = known.is_some_and(|(since, _)| !is_patient || now.since(*since) >= lease * PATIENCE);
        let is_asked_here = matches!(batch.asker, Asker::Request(_)) && batch.lane != Lane::Monitors;
        if is_over || !is_asked_here || batch.is_recalled || cx.stopping.is_some() {
            return self.close(key, result);
        }
        let since = known.map_or(now, |(since, _)| *since);
        batch.strays.times.insert(result.node.clone(), (since, now));
        batch.strays.waiting.push(result);
        batch.strays.due.get_or_insert(now + MANAGER_POLL_INTERVAL);
    }

    /// Looks for the managers of the nodes that wait for one, when that is due.
    pub(super) fn dispatch_unrouted(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let Some(Batch { strays, .. }) = self.batches.get_mut(&key) else { return };
        if cx.stopping.is_some() {
            strays.take().into_iter().for_each(|result| self.close(key, result));
        } else if strays.due.is_some_and(|due| due <= cx.now.boot) {
            let nodes = strays.take().into_iter().map(|result| result.node).collect();
            self.dispatch(cx, inputs, key, nodes);
        }
    }

    /// Answers a manager's request to start on more nodes of a call. An empty response grants the permission.
    pub(crate) fn on_may_begin(&mut self, cx: &mut Context, from: MemberId, id: u64, call: u64, nodes: Vec<NodeName>) {
        // After an objection, the manager returns all nodes, and they are dispatched again.
        let objects = |key| {
            let has_vacated = |batch: &Batch| nodes.iter().any(|node| batch.vacated.contains(node));
            self.batches.get(key).is_some_and(|batch| batch.is_recalled || has_vacated(batch))
        };
        let results = match self.elsewhere.purpose_mut(call, from) {
            Some(RemoteBatch { batch, permitted, .. }) if !objects(&*batch) => {
                permitted.iter_mut().for_each(|permitted| permitted.extend(nodes.iter().cloned()));
                Vec::new()
            }
            _ => vec![ActionResult::not_run(cx.name_of(cx.me).as_node(), None, Self::nobody_waits())],
        };
        self.unsent.answer(cx, from, id, results);
    }

    /// Answers the probe of a call, unless the caller will still get a response to the call itself.
    pub(crate) fn on_probe(&mut self, cx: &mut Context, from: MemberId, id: u64, call: u64) {
        if !self.batches.values().any(|batch| batch.asker == Asker::Call(from, call) && batch.early.is_awaited()) {
            self.unsent.answer(cx, from, id, Vec::new());
        }
    }

    /// Handles a response, if it is about actions or their audit records.
    pub(crate) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        match self.elsewhere.on_response(cx, from, response) {
            Some(Arrived::Part(RemoteBatch { batch, nodes, .. }, results)) => {
                let (batch, done) = (*batch, results.iter().map(|result| result.node.clone()).collect::<BTreeSet<_>>());
                let asked = nodes.extract_if(.., |node| done.contains(node)).collect();
                self.on_results(cx, batch, asked, results);
            }
            Some(Arrived::Last(RemoteBatch { batch, nodes, .. }, results)) => {
                self.on_results(cx, batch, nodes, results);
            }
            None => {
                if let Some(call) = self.elsewhere.give_up_probed(from, response) {
                    self.lose_call(cx, call, false);
                }
                self.on_audit_response(cx, from, response);
                self.on_permission(cx, from, response);
                self.second_opinions.on_response(cx, from, response);
                self.unreached.on_response(cx, from, response);
                self.unreached_nodes.on_response(cx, from, response);
            }
        }
    }

    /// Handles the results of these nodes, and of no others: on those the action may be running.
    fn on_results(&mut self, cx: &Context, key: u64, nodes: Vec<NodeName>, results: Vec<ActionResult>) {
        let mut results: BTreeMap<_, _> = results.into_iter().map(|result| (result.node.clone(), result)).collect();
        for node in nodes {
            let hint = "see the log on the node's manager: journalctl -u collectived";
            let refusal = || Refusal::new(ErrorCode::Failure, "the manager returned no result", hint);
            let result = results.remove(&node).unwrap_or_else(|| ActionResult::not_run(node, None, refusal()));
            self.on_result(cx, key, result);
        }
    }

    /// Ends the calls from and to a member whose link was lost, because it was stopped or for another reason: no
    /// response can arrive.
    pub(crate) fn lose_calls(&mut self, cx: &mut Context, member: MemberId, was_stopped: bool) {
        self.unsent.forget(member, None);
        self.lose_audit_calls(member);
        self.permissions.give_up(|call| call.member == member);
        let is_its = |(_, batch): &(&u64, &Batch)| batch.asked_on(cx) == member;
        let its = self.batches.iter().filter(is_its).map(|(key, batch)| (*key, batch.asker, batch.is_console()));
        for (key, asker, is_console) in its.collect::<Vec<_>>() {
            if is_console {
                // No client is left to close the console.
                self.stop_batch(cx, &asker);
            } else {
                self.fail_queued(cx, key, &Self::nobody_waits());
            }
        }
        for call in self.elsewhere.give_up(|call| call.member == member) {
            self.lose_call(cx, call, was_stopped);
        }
    }

    /// Ends the calls to members that have been silent for a lease, and have lost the nodes. Their links last much
    /// longer.
    pub(super) fn lose_silent_managers(&mut self, cx: &Context, inputs: ActionInputs<'_>) {
        let is_lost = |call: &Call<RemoteBatch>| {
            // After a one-way partition, a member still sends packets, but answers no lease requests.
            let do_both_vote = [cx.me, call.member].iter().all(|id| cx.roster.voters().contains(id));
            let acked = if do_both_vote { inputs.leases.holder.last_ack(call.member) } else { None };
            let silent = inputs.peers.silent_for(cx, call.member).max(acked.map(|asked| cx.now.boot.since(asked)));
            silent.is_some_and(|silent| silent >= cx.roster.timing.lease())
                && call.purpose.nodes.first().is_some_and(|node| inputs.manager_of(cx, node) != Some(call.member))
        };
        for call in self.elsewhere.give_up(is_lost) {
            self.lose_call(cx, call, false);
        }
    }

    fn lose_call(&mut self, cx: &Context, call: Call<RemoteBatch>, was_stopped: bool) {
        let Call { member, purpose: RemoteBatch { batch, nodes, permitted }, .. } = call;
        let name = cx.name_of(member);
        let why = if was_stopped {
            format!("{name} was stopped while the action ran")
        } else {
            format!("lost contact with {name}; the action may or may not have completed")
        };
        for node in nodes {
            let refusal = if permitted.as_ref().is_none_or(|permitted| permitted.contains(&node)) {
                Refusal::new(ErrorCode::Indeterminate, why.clone(), SEE_HOW_FAR)
            } else {
                let message = format!("lost contact with {name} before the action started");
                Refusal::new(ErrorCode::TryAgain, message, "check the members: collective members")
            };
            self.on_result(cx, batch, ActionResult::not_run(node, Some(name.clone()), refusal));
        }
    }
}
