//! Receipts: before an action that may change machines begins, a majority of the voters has written down what is about to
//! happen. So nothing happens without a trace, and nothing begins on a member that has lost the majority and does not know
//! it yet.
//!
//! The daemon knows what an action does, and keeps the lines on disk. Both are jobs, like the actions themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ActionInputs, Actions, Batch};
use crate::nodes::name::NodeName;
use crate::proto::calls::words::{self, Task};
use crate::proto::calls::{self, Arrived, Asker};
use crate::proto::context::Context;
use crate::proto::event::{JobId, Work};
use crate::proto::identity::MemberId;
use crate::proto::message::RemoteResponse;
use crate::proto::request::{ActionResult, ErrorCode, ReceiptLine, Refusal};
use crate::proto::time::Instant;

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
    /// Writes down the lines of another member's call.
    Call(MemberId, u64),
}

/// A line of a batch's receipt that another member writes down.
#[derive(Debug)]
pub(super) struct Keeping {
    batch: u64,
    pub(super) until: Instant,
}

/// A receipt that has no end yet.
#[derive(Debug)]
pub(super) struct Begun {
    id: String,
    node: NodeName,
}

impl Actions {
    /// Begins with a job that does not run on a node.
    fn begin_duty(&mut self, cx: &mut Context, duty: Duty, work: Work, until: Instant) {
        self.duties.insert(calls::begin_own_job(cx, work, until), duty);
    }

    /// Writes down lines of receipts for another member.
    pub(crate) fn on_keep_call(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        id: u64,
        lines: Vec<String>,
        within: Duration,
    ) {
        self.begin_duty(cx, Duty::Call(from, id), Work::Keep { lines }, cx.now.boot + within);
    }

    /// Takes in a response, if it says whether a member has written down a line. Its disk may be full.
    pub(super) fn on_keeping_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(keeping, results)) = self.keeping.on_response(cx, from, response)
            && results.iter().all(|result| result.status != Some(1))
        {
            self.on_line_kept(cx, keeping.batch, from);
        }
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
            Duty::Call(from, id) => self.unsent.answer(cx, from, id, vec![result]),
        }
    }

    /// Returns whether the actions of a batch may begin, as far as receipts are concerned. Does the next step towards that.
    pub(super) fn has_receipt(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) -> bool {
        let Some(Batch { task: Task::Run { action, arguments }, receipt, until, queue, .. }) =
            self.batches.get_mut(&key)
        else {
            return true;
        };
        let until = *until;
        match &*receipt {
            Receipt::Kept(_) | Receipt::Unneeded => true,
            _ if queue.is_empty() => false,
            Receipt::Open => {
                let work = Work::Weigh { action: action.clone(), arguments: arguments.clone() };
                *receipt = Receipt::Asked;
                self.begin_duty(cx, Duty::Weigh(key), work, until);
                false
            }
            Receipt::Needed => {
                self.write_receipt(cx, inputs, key);
                false
            }
            Receipt::Writing { until, .. } if cx.now.boot >= *until => {
                let why = "no majority of the members wrote down what is about to happen, so nothing was done";
                let queue = std::mem::take(queue);
                *receipt = Receipt::Open;
                for node in queue {
                    let refusal = Refusal::new(ErrorCode::NoQuorum, why, "collective members");
                    self.close(key, ActionResult::not_run(node, cx.name.clone(), refusal));
                }
                false
            }
            Receipt::Asked | Receipt::Writing { .. } => false,
        }
    }

    /// Writes down what is about to happen to the queued nodes of a batch, here and on all voters that answer.
    fn write_receipt(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let number = cx.next_number();
        let id = format!("{}-{}-{number}", cx.me, cx.stamp.incarnation);
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Task::Run { action, arguments } = &batch.task else { return };
        let member = if let Asker::Call(from, _) = batch.asker { from } else { cx.me };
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
                let what = words::keep(&cx.name_of(*voter), vec![line.clone()], WRITTEN_WITHIN);
                self.keeping.begin(cx, *voter, what, Keeping { batch: key, until });
            }
        }
    }

    /// Counts a line of a batch's receipt that a member has written. A member of an older release keeps no receipts; its
    /// answer counts nevertheless, because it shows that this member still has its majority.
    fn on_line_kept(&mut self, cx: &Context, key: u64, member: MemberId) {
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
            calls::tell(cx, voter, words::keep(&cx.name_of(voter), lines.clone(), WRITTEN_WITHIN));
        }
        self.begin_duty(cx, Duty::KeepEnds, Work::Keep { lines }, cx.now.boot + WRITTEN_WITHIN);
    }
}
