//! Receipts: before an action that may change machines begins, a majority of the voters has written down what is about to
//! happen. So nothing happens without a trace, and nothing begins on a member that has lost the majority and does not know
//! it yet.
//!
//! The daemon knows what an action does, and keeps the lines on disk. Both are jobs, like the actions themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{ActionInputs, Actions, Batch, Origin, PendingCall, not_run};
use crate::nodes::name::{MemberName, NodeName};
use crate::proto::context::Context;
use crate::proto::event::{Effect, Job, JobId, RequestId, Work};
use crate::proto::identity::MemberId;
use crate::proto::message::{Message, RemoteCommand, RemoteRequest};
use crate::proto::ownership::actions::ActionOrder;
use crate::proto::ownership::actions::task::{RemoteOrder, Task};
use crate::proto::request::{
    ActionResult, ErrorCode, Log, ReceiptLine, ReceiptQuery, Refusal, Response, receipt_entries, receipt_managers,
    receipt_states,
};
use crate::proto::time::{Instant, millis};

/// How long a majority may take to write a receipt down.
const WRITTEN_WITHIN: Duration = Duration::from_secs(10);
/// How many nodes one line names. Lines travel in frames, which are bounded.
const NODES_A_LINE: usize = 2_000;
/// How many characters of an error are kept.
const ERROR_CHARS_MAX: usize = 200;

/// How far the receipt of a batch is.
#[derive(Debug, Default)]
pub(super) enum Receipt {
    /// Not begun: it is not known whether the action changes machines.
    #[default]
    Open,
    /// The daemon looks the action up.
    Asked,
    /// The action may change machines, so a receipt must be written.
    Needed,
    /// The members write it down.
    Writing {
        id: String,
        /// How many lines each member has yet to confirm.
        missing: BTreeMap<MemberId, usize>,
        until: Instant,
    },
    /// A majority has it, so the actions may begin.
    Kept(String),
    /// The action changes nothing.
    Unneeded,
}

/// What a job is for that does not run on a node.
#[derive(Debug)]
pub(super) enum Duty {
    /// Finds out whether the action of a batch changes machines, and whether it is urgent.
    Weigh(u64),
    /// Writes this member's copy of a batch's receipt.
    Keep(u64),
    /// Writes down how actions ended. Nobody waits for it.
    KeepEnds,
    /// Reads this member's receipts for a batch.
    Read(u64),
    /// Does this for another member's request.
    Call(MemberId, u64),
}

/// A receipt that has no end yet.
#[derive(Debug)]
pub(super) struct Begun {
    id: String,
    node: NodeName,
}

impl Actions {
    /// Begins with a job that does not run on a node.
    pub(super) fn begin_duty(&mut self, cx: &mut Context, duty: Duty, work: Work, until: Instant) {
        // A member's name is a valid node name, too.
        let Ok(node) = NodeName::new(cx.name_of(cx.me).as_str()) else { return };
        self.last += 1;
        let id = JobId(self.last);
        self.duties.insert(id, duty);
        let job = Job { node, work, token: String::new(), attributes: BTreeMap::new() };
        cx.out.push(Effect::Run { id, job, until });
    }

    /// Handles the end of such a job.
    pub(super) fn on_duty_done(&mut self, cx: &mut Context, duty: Duty, result: ActionResult) {
        let succeeded = result.status == Some(0);
        match duty {
            Duty::Weigh(key) => {
                if let Some(batch) = self.batches.get_mut(&key) {
                    batch.receipt = if succeeded { Receipt::Unneeded } else { Receipt::Needed };
                    batch.is_urgent = result.output == [Work::URGENT];
                }
            }
            Duty::Keep(key) if succeeded => {
                let me = cx.me;
                self.on_line_kept(cx, key, me);
            }
            // If this member's disk fails, the others may still be a majority.
            Duty::Keep(_) | Duty::KeepEnds => {}
            Duty::Read(key) => self.close(key, result),
            Duty::Call(from, id) => {
                self.keep_unsent(cx, from, id, vec![result], cx.now.boot);
                self.send_part(cx, from, id);
            }
        }
    }

    /// Returns whether the actions of a batch may begin, as far as receipts are concerned. Does the next step towards that.
    pub(super) fn has_receipt(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) -> bool {
        let Some(Batch { task: Task::Work(work), receipt, until, queue, .. }) = self.batches.get_mut(&key) else {
            return true;
        };
        let until = *until;
        match (work, &*receipt) {
            (_, Receipt::Kept(_) | Receipt::Unneeded) => true,
            _ if queue.is_empty() => false,
            (Work::Run { action, arguments }, Receipt::Open) => {
                let work = Work::Weigh { action: action.clone(), arguments: arguments.clone() };
                *receipt = Receipt::Asked;
                self.begin_duty(cx, Duty::Weigh(key), work, until);
                false
            }
            (Work::Run { .. }, Receipt::Needed) => {
                self.write_receipt(cx, inputs, key);
                false
            }
            (Work::Run { .. }, Receipt::Writing { until, .. }) if cx.now.boot >= *until => {
                let why = "no majority of the members wrote down what is about to happen, so nothing was done";
                let queue = std::mem::take(queue);
                *receipt = Receipt::Open;
                for node in queue {
                    let refusal = Refusal::new(ErrorCode::NoQuorum, why, "collective members");
                    self.close(key, not_run(node, cx.name.clone(), refusal));
                }
                false
            }
            (Work::Run { .. }, _) => false,
            _ => true,
        }
    }

    /// Writes down what is about to happen to the queued nodes of a batch, here and on all voters that answer.
    fn write_receipt(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        self.last += 1;
        let id = format!("{}-{}-{}", cx.me, cx.stamp.incarnation, self.last);
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Task::Work(Work::Run { action, arguments }) = &batch.task else { return };
        let member = if let Origin::Call(from, _) = batch.origin { from } else { cx.me };
        let mut lines = Vec::new();
        for nodes in batch.queue.chunks(NODES_A_LINE) {
            let mut by_token: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
            for node in nodes {
                let token = inputs.ownership.token(node).map(|token| token.to_string()).unwrap_or_default();
                by_token.entry(token).or_default().push(node.clone());
            }
            let line = ReceiptLine::Begun {
                id: id.clone(),
                at_ms: cx.now.wall.0,
                user: batch.user.clone(),
                member: cx.name_of(member),
                manager: cx.name_of(cx.me),
                action: action.clone(),
                arguments: arguments.clone(),
                nodes: by_token,
            };
            lines.extend(serde_json::to_string(&line).ok());
        }
        let until = batch.until.min(cx.now.boot + WRITTEN_WITHIN);
        let voters = cx.roster.voters().clone();
        let missing = voters.iter().map(|voter| (*voter, lines.len())).collect();
        batch.receipt = Receipt::Writing { id, missing, until };
        let others: Vec<_> = voters.into_iter().filter(|id| *id != cx.me && cx.links.contains_key(id)).collect();
        for line in lines {
            self.begin_duty(cx, Duty::Keep(key), Work::Keep { lines: vec![line.clone()] }, until);
            for voter in &others {
                let call = self.send_lines(cx, *voter, vec![line.clone()]);
                self.calls.insert(call, PendingCall::Keep { batch: key, member: *voter, until });
            }
        }
    }

    /// Sends lines to another member, and returns the id of the request.
    fn send_lines(&mut self, cx: &mut Context, to: MemberId, lines: Vec<String>) -> u64 {
        self.last += 1;
        let (action, arguments) = RemoteOrder::Begin(Task::Work(Work::Keep { lines })).into_words();
        let nodes = NodeName::new(cx.name_of(to).as_str()).into_iter().collect();
        let what = RemoteCommand::Run { nodes, action, arguments, within_ms: millis(WRITTEN_WITHIN), user: None };
        cx.send(to, Message::RemoteRequest(RemoteRequest { id: self.last, what }));
        self.last
    }

    /// Counts a line of a batch's receipt that a member has written. A member of an older release keeps no receipts; its
    /// answer counts nevertheless, because it shows that this member still has its majority.
    pub(super) fn on_line_kept(&mut self, cx: &Context, key: u64, member: MemberId) {
        let Some(Batch { receipt, .. }) = self.batches.get_mut(&key) else { return };
        let Receipt::Writing { id, missing, .. } = receipt else { return };
        if let Some(lines) = missing.get_mut(&member) {
            *lines = lines.saturating_sub(1);
        }
        let voters = cx.roster.voters();
        let kept = voters.iter().filter(|voter| missing.get(voter) == Some(&0)).count();
        if kept > voters.len() / 2 {
            *receipt = Receipt::Kept(std::mem::take(id));
        }
    }

    /// Notes that an action of a batch begins, so that its end is written down, too.
    pub(super) fn note_begin(&mut self, id: JobId, key: u64, node: &NodeName) {
        if let Some(Batch { receipt: Receipt::Kept(receipt), .. }) = self.batches.get(&key) {
            self.begun.insert(id, Begun { id: receipt.clone(), node: node.clone() });
        }
    }

    /// Notes how an action ended.
    pub(super) fn note_end(&mut self, cx: &Context, id: JobId, result: &ActionResult) {
        let Some(Begun { id, node }) = self.begun.remove(&id) else { return };
        let said = || result.lines(true).filter(|line| !line.trim().is_empty()).last().map(str::to_owned);
        let error = match &result.error {
            Some(error) => Some(error.message.clone()),
            None if result.status == Some(0) => None,
            None => said(),
        };
        let error = error.map(|error| error.chars().take(ERROR_CHARS_MAX).collect());
        let line = ReceiptLine::Ended { id, at_ms: cx.now.wall.0, node, status: result.status, error };
        self.ends.extend(serde_json::to_string(&line).ok());
    }

    /// Writes down how actions ended, here and on the voters that answer. Nobody waits for that.
    pub(super) fn write_ends(&mut self, cx: &mut Context) {
        if self.ends.is_empty() {
            return;
        }
        let lines = std::mem::take(&mut self.ends);
        let voters: Vec<_> = cx.roster.voters().iter().copied().filter(|id| cx.links.contains_key(id)).collect();
        for voter in voters {
            self.send_lines(cx, voter, lines.clone());
        }
        self.begin_duty(cx, Duty::KeepEnds, Work::Keep { lines }, cx.now.boot + WRITTEN_WITHIN);
    }

    /// Asks all members that answer for their receipts.
    pub(crate) fn read_receipts(&mut self, cx: &mut Context, id: RequestId, query: ReceiptQuery, within: Duration) {
        let named = |id: &MemberId| NodeName::new(cx.name_of(*id).as_str()).ok();
        let others: BTreeSet<_> = cx.links.keys().copied().filter(|id| cx.roster.member(*id).is_some()).collect();
        let nodes = others.iter().chain([&cx.me]).filter_map(named).collect();
        let work = Work::ReadReceipts(query);
        let order = ActionOrder { nodes, task: Task::Work(work.clone()), within, user: None };
        let key = self.open_batch(cx, Origin::Request(id), order, false);
        for member in others {
            let node = NodeName::new(cx.name_of(member).as_str());
            self.send_elsewhere(cx, key, member, node.into_iter().collect());
        }
        self.begin_duty(cx, Duty::Read(key), work, cx.now.boot + within);
    }

    /// Joins what the members have answered.
    pub(super) fn log_of(cx: &Context, query: &ReceiptQuery, results: &[ActionResult]) -> Response {
        let lines = results.iter().flat_map(|result| &result.output);
        let lines: Vec<_> = lines.filter_map(|line| serde_json::from_str::<ReceiptLine>(line).ok()).collect();
        let (managers, states) = (receipt_managers(&lines), receipt_states(&lines));
        let entries = receipt_entries(lines, query);
        let answered = |name: &MemberName| {
            results.iter().any(|result| result.status == Some(0) && result.node.as_str() == name.as_str())
        };
        let names = cx.roster.members().map(|member| member.name.clone());
        let silent = names.filter(|name| !answered(name)).collect();
        Response::Log(Log { entries, managers, states, silent, ..Log::default() })
    }
}
