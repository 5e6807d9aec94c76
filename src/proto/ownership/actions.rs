//! Actions on nodes: routed to the member that acts for each node, and started only while its lease holds (R5).

mod early;
mod hand_over;
mod receipts;
mod under_way;

use std::collections::{BTreeMap, BTreeSet};

use crate::nodes::attributes;
use crate::nodes::name::NodeName;
use crate::nodes::schema;
use crate::proto::calls::words::{self, ActionOrder, Task};
use crate::proto::calls::{self, Arrived, Asker, Call, Calls, Unsent, pieces};
use crate::proto::context::Context;
use crate::proto::data::Data;
use crate::proto::event::{Effect, Job, JobId, RequestId, Work};
use crate::proto::identity::MemberId;
use crate::proto::leases::Leases;
use crate::proto::message::RemoteResponse;
use crate::proto::ownership::Ownership;
use crate::proto::ownership::actions::early::Early;
use crate::proto::ownership::actions::receipts::{Begun, Duty, Keeping, Receipt};
use crate::proto::peers::Peers;
use crate::proto::request::{ActionResult, CONSOLE_ACTION, ErrorCode, Ran, Refusal, Response};
use crate::proto::safeguards::ASK_EACH_TIME;
use crate::proto::time::Instant;

/// The maximum number of actions that run here at the same time, and of urgent ones beside them. The others wait.
const RUNNING_MAX: usize = 128;
/// The hint for an action that may have done part of its work.
const SEE_HOW_FAR: &str =
    "check what the action has done before you run it again; the present managers: collective managers";

/// Requests to run actions that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Actions {
    batches: BTreeMap<u64, Batch>,
    /// The jobs that run here, each with its batch and node.
    jobs: BTreeMap<JobId, (u64, NodeName)>,
    /// Those of them that are urgent. They may outlive their batch.
    urgent: BTreeSet<JobId>,
    /// The jobs that run here, but not on a node.
    duties: BTreeMap<JobId, Duty>,
    /// The receipts of the jobs that run here.
    begun: BTreeMap<JobId, Begun>,
    /// What is still to be written down about actions that have ended.
    ends: Vec<String>,
    /// The nodes for which other members were asked.
    elsewhere: Calls<Elsewhere>,
    /// The lines of receipts that other members write down.
    keeping: Calls<Keeping>,
    unsent: Unsent,
}

/// The parts on which the start of an action depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActionInputs<'a> {
    pub(crate) peers: &'a Peers,
    pub(crate) leases: &'a Leases,
    pub(crate) data: &'a Data,
    pub(crate) ownership: &'a Ownership,
}

impl ActionInputs<'_> {
    fn manager_of(self, cx: &Context, node: &NodeName) -> Option<MemberId> {
        self.ownership.manager_of(cx, self.peers, self.leases, self.data, node)
    }
}

/// One request to run an action on nodes.
#[derive(Debug)]
struct Batch {
    asker: Asker,
    task: Task,
    user: Option<String>,
    receipt: Receipt,
    /// Whether its actions have places of their own, so that they never wait behind long ones.
    is_urgent: bool,
    /// Nodes whose action waits to run here.
    queue: Vec<NodeName>,
    /// Nodes without a result yet, and whether each may still be sent to another member once.
    open: BTreeMap<NodeName, bool>,
    results: Vec<ActionResult>,
    until: Instant,
    /// How far the member that asked has the results.
    early: Early,
    /// The number by which an administrator finds the results so far.
    number: Option<u64>,
}

/// The nodes of a batch whose results another member owes.
#[derive(Debug)]
struct Elsewhere {
    batch: u64,
    nodes: Vec<NodeName>,
}

impl Actions {
    /// Returns whether any request waits for a result.
    pub(crate) fn are_under_way(&self) -> bool {
        !(self.batches.is_empty() && self.elsewhere.is_empty() && self.keeping.is_empty() && self.ends.is_empty())
    }

    /// Runs an action on nodes for an administrator.
    pub(crate) fn run(&mut self, cx: &mut Context, parts: ActionInputs<'_>, request: RequestId, order: ActionOrder) {
        let batch = self.open_batch(cx, Asker::Request(request), order, true);
        let nodes = self.batches.get(&batch).into_iter().flat_map(|batch| batch.open.keys().cloned()).collect();
        self.dispatch(cx, parts, batch, nodes);
    }

    /// Runs an action on nodes for another member, which believes that this one acts for them.
    pub(crate) fn on_run_call(&mut self, cx: &mut Context, from: MemberId, id: u64, order: ActionOrder) {
        let batch = self.open_batch(cx, Asker::Call(from, id), order, false);
        if let Some(open) = self.batches.get_mut(&batch) {
            open.queue = open.open.keys().cloned().collect();
        }
    }

    /// Ends the actions of an administrator who no longer waits for them.
    pub(crate) fn stop_request(&mut self, cx: &mut Context, request: RequestId) {
        if self.stop_batch(cx, &Asker::Request(request)) {
            cx.reply(request, Response::Ran(Ran::default()));
        }
    }

    /// Ends the actions of another member's request, whose requester no longer waits for them.
    pub(crate) fn stop_call(&mut self, cx: &mut Context, from: MemberId, id: u64) {
        self.stop_batch(cx, &Asker::Call(from, id));
        self.unsent.forget(from, Some(id));
    }

    /// Ends a batch, and returns whether there was one.
    fn stop_batch(&mut self, cx: &mut Context, asker: &Asker) -> bool {
        let found = self.batches.iter().find(|(_, batch)| batch.asker == *asker).map(|(key, _)| *key);
        if let Some(key) = found {
            self.batches.remove(&key);
            self.end_actions(cx, key);
        }
        found.is_some()
    }

    /// Ends the actions of a batch, here and on other members. Their results no longer matter.
    fn end_actions(&mut self, cx: &mut Context, key: u64) {
        let running: Vec<_> = self.jobs.iter().filter(|(_, (batch, _))| *batch == key).map(|(id, _)| *id).collect();
        for id in running {
            self.jobs.remove(&id);
            self.urgent.remove(&id);
            cx.out.push(Effect::Extend { id, until: cx.now.boot });
        }
        for Call { number, member, purpose, .. } in self.elsewhere.give_up(|call| call.purpose.batch == key) {
            calls::tell(cx, member, words::stop(number, purpose.nodes.first().cloned()));
        }
    }

    fn open_batch(&mut self, cx: &mut Context, asker: Asker, order: ActionOrder, may_move: bool) -> u64 {
        let key = cx.next_number();
        let batch = Batch {
            asker,
            task: order.task,
            user: order.user,
            receipt: Receipt::default(),
            is_urgent: false,
            queue: Vec::new(),
            open: order.nodes.into_iter().map(|node| (node, may_move)).collect(),
            results: Vec::new(),
            until: cx.now.boot + order.within,
            early: Early::new(cx.now.boot),
            number: None,
        };
        self.batches.insert(key, batch);
        key
    }

    /// Sends nodes of a batch to their acting managers.
    fn dispatch(&mut self, cx: &mut Context, parts: ActionInputs<'_>, key: u64, nodes: Vec<NodeName>) {
        let mut elsewhere: BTreeMap<MemberId, Vec<NodeName>> = BTreeMap::new();
        for node in nodes {
            let manager =
                if parts.ownership.is_about_to_act(&node) { Some(cx.me) } else { parts.manager_of(cx, &node) };
            match manager {
                Some(member) if member == cx.me => {
                    if let Some(batch) = self.batches.get_mut(&key) {
                        batch.queue.push(node);
                        // The receipt that a majority has does not name this node.
                        if let Receipt::Kept(_) = batch.receipt {
                            batch.receipt = Receipt::Needed;
                        }
                    }
                }
                Some(member) if cx.links.contains_key(&member) => elsewhere.entry(member).or_default().push(node),
                Some(member) => {
                    let name = cx.name_of(member);
                    let refusal = Refusal::new(
                        ErrorCode::Unreachable,
                        format!("{name} manages {node}, but does not answer this member"),
                        format!("collective ping {name}"),
                    );
                    self.close(key, ActionResult::not_run(node, Some(name), refusal));
                }
                None => {
                    let refusal = Refusal::new(
                        ErrorCode::TryAgain,
                        format!("no member acts for {node}"),
                        format!("after a change wait a moment; if it stays so: collective managers {node} --why"),
                    );
                    self.close(key, ActionResult::not_run(node, None, refusal));
                }
            }
        }
        for (member, nodes) in elsewhere {
            for nodes in pieces::split_nodes(nodes) {
                self.send_elsewhere(cx, key, member, nodes);
            }
        }
    }

    fn send_elsewhere(&mut self, cx: &mut Context, key: u64, member: MemberId, nodes: Vec<NodeName>) {
        let Some(batch) = self.batches.get(&key) else { return };
        let (task, within, user) = (batch.task.clone(), calls::time_for_call(cx, batch.until), batch.user.clone());
        let what = ActionOrder { nodes: nodes.clone(), task, within, user }.into_command();
        self.elsewhere.begin(cx, member, what, Elsewhere { batch: key, nodes });
    }

    /// Takes in a response, if it is about actions or their receipts.
    pub(crate) fn on_response(
        &mut self,
        cx: &mut Context,
        inputs: ActionInputs<'_>,
        from: MemberId,
        response: &RemoteResponse,
    ) {
        match self.elsewhere.on_response(cx, from, response) {
            Some(Arrived::Part(Elsewhere { batch, nodes }, results)) => {
                let (batch, done) = (*batch, results.iter().map(|result| result.node.clone()).collect::<BTreeSet<_>>());
                nodes.retain(|node| !done.contains(node));
                self.on_results(cx, inputs, batch, done.into_iter().collect(), results);
            }
            Some(Arrived::Last(Elsewhere { batch, nodes }, results)) => {
                self.on_results(cx, inputs, batch, nodes, results);
            }
            None => self.on_keeping_response(cx, from, response),
        }
    }

    /// Ends the calls to a member whose link was lost, because it was stopped or for another reason: no response can arrive.
    pub(crate) fn lose_calls(&mut self, cx: &Context, member: MemberId, was_stopped: bool) {
        self.unsent.forget(member, None);
        for Call { purpose: Elsewhere { batch, nodes }, .. } in self.elsewhere.give_up(|call| call.member == member) {
            let name = cx.name_of(member);
            let why = if was_stopped {
                format!("{name} was stopped while the action ran")
            } else {
                format!("contact with {name} was lost; it is not known whether the action ran to its end")
            };
            for node in nodes {
                let refusal = Refusal::new(ErrorCode::Indeterminate, why.clone(), SEE_HOW_FAR);
                self.close(batch, ActionResult::not_run(node, Some(name.clone()), refusal));
            }
        }
    }

    fn on_results(
        &mut self,
        cx: &mut Context,
        parts: ActionInputs<'_>,
        key: u64,
        nodes: Vec<NodeName>,
        results: Vec<ActionResult>,
    ) {
        // Only these: on the other open nodes of the batch, the action may be running.
        let mut again = Vec::new();
        for node in nodes {
            let result = results.iter().find(|result| result.node == node).cloned();
            let moved = result
                .as_ref()
                .and_then(|result| result.error.as_ref())
                .is_some_and(|error| error.code == ErrorCode::TryAgain);
            let Some(batch) = self.batches.get_mut(&key) else { return };
            // One retry if the manager changed before the action started, but never after its start.
            if moved && batch.open.get(&node) == Some(&true) {
                batch.open.insert(node.clone(), false);
                again.push(node);
                continue;
            }
            let hint = "look at the log of the node's manager: journalctl -u collectived";
            let refusal = || Refusal::new(ErrorCode::Failure, "the manager sent no result", hint);
            self.close(key, result.unwrap_or_else(|| ActionResult::not_run(node.clone(), None, refusal())));
        }
        if !again.is_empty() {
            self.dispatch(cx, parts, key, again);
        }
    }

    pub(crate) fn on_job_done(&mut self, cx: &mut Context, id: JobId, result: ActionResult) {
        if let Some(duty) = self.duties.remove(&id) {
            self.on_duty_done(cx, duty, result);
            return;
        }
        self.note_end(cx, id, &result);
        self.urgent.remove(&id);
        if let Some((batch, node)) = self.jobs.remove(&id) {
            self.close(batch, ActionResult { node, ..result });
        }
    }

    /// Records the result of a node.
    fn close(&mut self, key: u64, result: ActionResult) {
        if let Some(batch) = self.batches.get_mut(&key)
            && batch.open.remove(&result.node).is_some()
        {
            batch.results.push(result);
        }
    }

    /// Ends all actions, because this member stops, and tells the requesters so. Actions that have not started here yet
    /// are left to [`Self::update`]: another member may run them.
    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let me = cx.name_of(cx.me);
        for key in self.batches.keys().copied().collect::<Vec<_>>() {
            let here = self.jobs.values().filter(|(batch, _)| *batch == key).map(|(_, node)| node);
            let mut ended: Vec<_> = here.map(|node| (node.clone(), me.clone())).collect();
            for Call { member, purpose, .. } in self.elsewhere.iter().filter(|call| call.purpose.batch == key) {
                ended.extend(purpose.nodes.iter().map(|node| (node.clone(), cx.name_of(*member))));
            }
            self.end_actions(cx, key);
            for (node, manager) in ended {
                let refusal = Refusal::new(
                    ErrorCode::Indeterminate,
                    format!("{me} was stopped while the action ran; the action was ended, too"),
                    SEE_HOW_FAR,
                );
                self.close(key, ActionResult::not_run(node, Some(manager), refusal));
            }
        }
    }

    /// Starts the actions that may start, and answers the batches that are complete or timed out.
    pub(crate) fn update(&mut self, cx: &mut Context, parts: ActionInputs<'_>) {
        if !self.are_under_way() {
            return;
        }
        for key in self.batches.keys().copied().collect::<Vec<_>>() {
            if self.batches.get(&key).is_some_and(|batch| cx.now.boot >= batch.until) {
                self.time_out(cx, key);
            } else if let Some(work) = self.batches.get(&key).and_then(|batch| batch.task.work()) {
                self.start_queued(cx, parts, key, &work);
            }
            self.send_early(cx, key);
            if self.batches.get(&key).is_some_and(|batch| batch.open.is_empty()) {
                self.answer_batch(cx, key);
            }
        }
        self.write_ends(cx);
        self.keeping.give_up(|call| call.purpose.until <= cx.now.boot);
    }

    /// Starts a batch's actions while there is capacity. If this member is about to act for a node, the node stays in
    /// the queue, so that a request right after a takeover need not be repeated.
    fn start_queued(&mut self, cx: &mut Context, parts: ActionInputs<'_>, key: u64, work: &Work) {
        if !self.has_receipt(cx, parts, key) {
            return;
        }
        let mut early = Vec::new();
        let mut keyring = None;
        let is_console = |(id, (batch, _)): &(&JobId, &(u64, _))| self.is_console(*batch) && !self.urgent.contains(id);
        let consoles = self.jobs.iter().filter(is_console).count();
        let is_urgent = self.batches.get(&key).is_some_and(|batch| batch.is_urgent);
        let running =
            |all: &Self| if is_urgent { all.urgent.len() } else { all.jobs.len() - all.urgent.len() - consoles };
        while running(self) + early.len() < RUNNING_MAX || self.is_console(key) {
            let Some(batch) = self.batches.get_mut(&key) else { return };
            let Some(node) = batch.queue.pop() else { break };
            if parts.ownership.is_about_to_act(&node) || parts.ownership.is_leaving(&node) {
                early.push(node);
                continue;
            }
            // R5: checked at the moment of the start.
            let until = parts.ownership.claim_valid_until(cx, parts.leases, &node);
            let until = until.filter(|until| cx.removed.is_none() && ASK_EACH_TIME.requires(*until > cx.now.boot));
            let Some(until) = until else {
                let message = match &cx.name {
                    Some(me) if cx.stopping.is_some() => format!("{me} was stopped before the action began on {node}"),
                    _ => format!("this member does not act for {node}"),
                };
                let hint = format!("collective managers {node} --why");
                let refusal = Refusal::new(ErrorCode::TryAgain, message, hint);
                self.close(key, ActionResult::not_run(node, cx.name.clone(), refusal));
                continue;
            };
            let id = JobId(cx.next_number());
            let job = Job {
                token: parts.ownership.token(&node).map(|token| token.to_string()).unwrap_or_default(),
                attributes: attributes::all_of(&parts.data.documents, &node)
                    .into_iter()
                    .filter_map(|(name, shown)| {
                        let value = shown.value.ok()?;
                        if !schema::is_sealed(name) || value.is_empty() {
                            return Some((name.to_owned(), value.into_owned()));
                        }
                        let ring = keyring.get_or_insert_with(|| parts.data.keyring(cx.me));
                        Some((name.to_owned(), ring.read(name, &value)?))
                    })
                    .collect(),
                node: node.clone(),
                work: work.clone(),
            };
            self.note_begin(id, key, &node);
            self.jobs.insert(id, (key, node));
            self.urgent.extend(is_urgent.then_some(id));
            cx.out.push(Effect::Run { id, job, until });
        }
        if let Some(batch) = self.batches.get_mut(&key) {
            batch.queue.extend(early);
        }
    }

    /// Extends running actions after the lease was renewed.
    pub(crate) fn extend(&self, cx: &mut Context, leases: &Leases, ownership: &Ownership) {
        let extended: Vec<_> = self
            .jobs
            .iter()
            .filter_map(|(id, (_, node))| Some((*id, ownership.claim_valid_until(cx, leases, node)?)))
            .collect();
        for (id, until) in extended {
            cx.out.push(Effect::Extend { id, until });
        }
    }

    /// Returns whether a batch keeps consoles open. They may stay so for hours, and nothing waits for them.
    fn is_console(&self, key: u64) -> bool {
        let task = self.batches.get(&key).map(|batch| &batch.task);
        matches!(task, Some(Task::Run { action, .. }) if action == CONSOLE_ACTION)
    }

    /// Closes the open nodes of a batch whose requester waits no longer. Actions that have started go on: how long they
    /// may run is up to their own timeout, and half a firmware update does harm.
    fn time_out(&mut self, cx: &mut Context, key: u64) {
        // Nobody would close it any more.
        if self.is_console(key) {
            self.end_actions(cx, key);
        }
        let Some(batch) = self.batches.get(&key) else { return };
        let waiting: BTreeSet<_> = batch.queue.iter().cloned().collect();
        let is_hand_over = matches!(batch.task, Task::HandOver { .. });
        for node in batch.open.keys().cloned().collect::<Vec<_>>() {
            if is_hand_over && waiting.contains(&node) {
                self.close(
                    key,
                    ActionResult::not_run(node, None, Refusal::new(ErrorCode::Failure, hand_over::BUSY, "")),
                );
                continue;
            }
            let (message, hint) = if waiting.contains(&node) {
                let message = format!("the time ran out before the action could start on {node}");
                (message, "wait longer with --timeout")
            } else {
                let message = format!("the action did not end on {node} in time; it may still run");
                (message, "do not start it again before it ends; wait longer with --timeout")
            };
            self.close(key, ActionResult::not_run(node, None, Refusal::new(ErrorCode::TimedOut, message, hint)));
        }
    }

    fn answer_batch(&mut self, cx: &mut Context, key: u64) {
        let Some(mut batch) = self.batches.remove(&key) else { return };
        self.elsewhere.give_up(|call| call.purpose.batch == key);
        batch.results.sort_by(|a, b| a.node.cmp(&b.node));
        match batch.asker {
            Asker::Request(id) => cx.reply(id, Response::Ran(Ran { results: batch.results, ..Ran::default() })),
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

    pub(crate) fn next_due(&self) -> Option<Instant> {
        let batches = self.batches.values().map(|batch| batch.until);
        batches.chain(self.keeping.iter().map(|call| call.purpose.until)).chain(self.early_due()).min()
    }
}
