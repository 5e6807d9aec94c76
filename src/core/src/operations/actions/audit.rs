//! Write-ahead audit records for actions: before an action that may change nodes starts, a majority of the voters has
//! recorded it. For the nodes of a site, its quorum has instead. Both have while the site's ownership changes (R20).
//!
//! So every such action leaves a trace, and none starts on a member that has lost the majority without knowing it yet.
//! The daemon classifies actions and writes the records to disk. Both are invocations, like the actions themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::operation::ActionClass;
use collective_api::{ActionResult, AuditRecord, ErrorCode, Refusal, Reservation};
use collective_protocols::fitness::Fault;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::RESERVATIONS_ARE_KNOWN;
use collective_types::time::{Instant, time_text};

use super::{ActionInputs, Actions, Batch, Lane, Weight};
use crate::calls::encoding::{self, BmcPing, Task};
use crate::calls::{self, Arrived};
use crate::context::{Context, Scope};
use crate::data::Data;
use crate::data::read_barrier::Round;
use crate::event::{InvocationId, Work};

/// How long an action waits for its audit record although no quorum can store it at the moment. Slow disks get the whole
/// timeout of the command.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long members may take to store completion records.
const ENDS_WRITTEN_WITHIN: Duration = Duration::from_secs(10);
/// The maximum number of nodes in one line of an audit record. Each line must fit into a frame.
const NODES_PER_LINE: usize = 2_000;
/// The maximum number of completion records in one message.
const ENDS_PER_CALL: usize = 200;
/// How long completion records are collected before they are sent.
const ENDS_WAIT: Duration = Duration::from_millis(100);
/// How many characters of an error are kept.
const ERROR_CHARS_MAX: usize = 200;

/// The stage of a batch's audit record.
#[derive(Debug, Default)]
pub(super) enum AuditStage {
    /// Not begun: it is not known whether the action changes machines.
    #[default]
    Open,
    /// The daemon is classifying the action.
    Asked,
    /// The action may change machines, so an audit record must be written.
    Needed,
    /// The members are storing it.
    Writing(PendingRecord),
    /// A majority has it, so the actions may begin.
    Kept(String),
    /// The action changes nothing.
    Unneeded,
}

impl AuditStage {
    /// Returns whether a member with a faulty disk should stop waiting for the read barrier.
    pub(super) fn lacks_changes(&self, cx: &Context, data: &Data) -> bool {
        match self {
            Self::Writing(record) => data.is_barrier_blocked(cx, record.barrier, &record.scope),
            // The changes that blocked an earlier barrier would block the next one too.
            Self::Needed => data.is_barrier_blocked(cx, data.barrier.next_round(), &cx.local_scope()),
            _ => false,
        }
    }

    /// Returns whether a record has been pending for longer than it takes on working disks.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        matches!(self, Self::Writing(record) if now >= record.patient_until)
    }

    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        match self {
            Self::Writing(record) if record.patient_until > now => Some(record.patient_until),
            _ => None,
        }
    }
}

/// An audit record that the members are storing.
#[derive(Debug)]
pub(super) struct PendingRecord {
    id: String,
    number: u64,
    /// How many lines each member has yet to confirm. Members that were not asked, or have failed, are absent.
    missing: BTreeMap<MemberId, usize>,
    /// The read barrier, which brings the reservations and addresses that were acknowledged before (R14).
    barrier: Round,
    scope: Scope,
    patient_until: Instant,
}

impl PendingRecord {
    fn is_stored(&self, cx: &Context) -> bool {
        cx.suffice_for_audit(&self.scope, |member| self.missing.get(&member) == Some(&0))
    }

    /// Returns whether the record may still be stored, and the barrier passed, if the disks are given time.
    fn may_complete(&self, cx: &Context, inputs: ActionInputs<'_>) -> bool {
        let is_up = |member| inputs.peers.is_up(cx, member);
        let may_store = |member| match self.missing.get(&member) {
            Some(0) => true,
            Some(_) => is_up(member) && !inputs.peers.condition(cx, member).has(Fault::DiskHung),
            None => false,
        };
        inputs.leases.has_any_seat() && cx.suffice(&self.scope, is_up) && cx.suffice_for_audit(&self.scope, may_store)
    }

    fn on_line_done(&mut self, member: MemberId, is_stored: bool) {
        if is_stored {
            self.missing.entry(member).and_modify(|lines| *lines = lines.saturating_sub(1));
        } else {
            self.missing.remove(&member);
        }
    }
}

/// The purpose of an invocation that does not run on a node.
#[derive(Debug)]
pub(super) enum Duty {
    /// Finds out whether the action of a batch changes machines, and whether it is urgent.
    Classify(u64),
    /// Writes this member's copy of a batch's audit record.
    Keep(RecordLine),
    /// Records how actions ended. Nobody waits for it.
    KeepEnds,
    /// Pings the BMC that an invocation of this member did not reach.
    Ping(InvocationId),
    /// Pings that BMC again, after another member has reached it.
    Recheck(InvocationId),
    /// Pings a node that has failed `alive`, after another member has reached it.
    PingNode(NodeName),
    /// Pings the BMC of this node, to find out whether this member reaches it again.
    Probe(NodeName),
    /// Pings a BMC, to find out whether this member reaches any.
    Survey(BmcPing),
    /// Serves another member's call.
    Call(MemberId, u64),
}

/// Identifies the audit record to which a line belongs. A batch may have several, one after the other.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordLine {
    batch: u64,
    number: u64,
}

/// The audit record of an action that has not finished.
#[derive(Debug)]
pub(super) struct Begun {
    id: String,
    /// The node as the request named it, and its present name.
    node: NodeName,
    pub(super) name: NodeName,
    /// The reservation with which the action blocks changes by others, if it does.
    pub(super) reservation: Option<Reservation>,
}

impl Actions {
    /// Starts an invocation that does not run on a node.
    fn begin_duty(&mut self, cx: &mut Context, duty: Duty, work: Work, until: Instant) {
        self.duties.insert(calls::begin_own_invocation(cx, work, until), duty);
    }

    /// Stores audit records for another member.
    pub(crate) fn on_audit_call(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        id: u64,
        lines: Vec<String>,
        within: Duration,
    ) {
        self.begin_duty(cx, Duty::Call(from, id), Work::Keep { lines }, cx.now.boot + within);
    }

    /// Processes a response if it reports whether a member has stored an audit record. That fails on a full disk.
    pub(super) fn on_audit_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(line, results)) = self.keeping.on_response(cx, from, response) {
            self.on_line_done(line, from, results.iter().all(|result| result.status != Some(1)));
        }
    }

    /// Handles the end of such an invocation.
    pub(super) fn on_duty_done(&mut self, cx: &mut Context, duty: Duty, result: ActionResult) {
        match duty {
            Duty::Classify(key) => {
                if let Some(batch) = self.batches.get_mut(&key) {
                    let class = ActionClass::decode(&result);
                    batch.audit_stage = if class.changes { AuditStage::Needed } else { AuditStage::Unneeded };
                    if class.is_urgent && batch.lane == Lane::Usual {
                        batch.lane = if class.is_shutdown { Lane::Shutdowns } else { Lane::Urgent };
                    }
                    batch.uses_bmc = class.uses_bmc;
                    if class.is_light {
                        batch.weight = Weight::Light;
                    }
                    // The daemon refuses a monitor that would change the machine.
                    if batch.lane == Lane::Monitors {
                        batch.audit_stage = AuditStage::Unneeded;
                    }
                }
            }
            // If this member's disk fails, the others may still be a majority.
            Duty::Keep(line) => self.on_line_done(line, cx.me, result.status == Some(0)),
            Duty::KeepEnds => {}
            Duty::Ping(id) => self.second_opinions.on_first_ping(cx, id, &result),
            Duty::Recheck(id) => self.second_opinions.note(id, cx.name_of(cx.me), Some(&result)),
            Duty::PingNode(node) => self.unreached_nodes.on_own_ping(&node, &result),
            Duty::Probe(node) => self.unreached.on_own_result(&node, &result),
            Duty::Survey(ping) => self.survey.on_result(ping, &result),
            Duty::Call(from, id) => self.unsent.answer(cx, from, id, vec![result]),
        }
    }

    /// Advances the audit record of a batch by one stage, and returns whether its actions may start.
    pub(super) fn has_audit_record(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) -> bool {
        let Some(batch) = self.batches.get_mut(&key) else { return false };
        if batch.queue.is_empty() && !batch.unlisted.is_empty() {
            (batch.queue, batch.audit_stage) = (std::mem::take(&mut batch.unlisted), AuditStage::Needed);
        }
        let Batch { task: Task::Run { action, arguments }, audit_stage, until, queue, unlisted, .. } = batch else {
            return true;
        };
        let until = *until;
        let is_current = |round, scope| RESERVATIONS_ARE_KNOWN.requires(inputs.data.has_passed(cx, round, scope));
        match &*audit_stage {
            AuditStage::Kept(_) | AuditStage::Unneeded => true,
            _ if queue.is_empty() => false,
            AuditStage::Open => {
                let work = Work::Classify { action: action.clone(), arguments: arguments.clone() };
                *audit_stage = AuditStage::Asked;
                self.begin_duty(cx, Duty::Classify(key), work, until);
                false
            }
            AuditStage::Needed => {
                // The record names the fencing tokens, so a node that is still being taken over gets a later one.
                let lacks_token = |node: &NodeName| inputs.expects_token(cx, node);
                if !queue.iter().all(lacks_token) {
                    unlisted.extend(queue.extract_if(.., |node| lacks_token(node)));
                    // The nodes of this member's site must not wait for the disks that only other nodes need.
                    let is_of_site = |node: &NodeName| is_of_own_site(cx, inputs.data, node);
                    if queue.iter().any(is_of_site) {
                        unlisted.extend(queue.extract_if(.., |node| !is_of_site(node)));
                    }
                    self.write_audit_record(cx, inputs, key);
                }
                false
            }
            AuditStage::Writing(record) if record.is_stored(cx) && is_current(record.barrier, &record.scope) => {
                *audit_stage = AuditStage::Kept(record.id.clone());
                true
            }
            AuditStage::Writing(record) if cx.now.boot >= record.patient_until && !record.may_complete(cx, inputs) => {
                self.fail_queued(cx, key, &not_stored());
                self.batches.entry(key).and_modify(|batch| batch.audit_stage = AuditStage::Open);
                false
            }
            AuditStage::Asked | AuditStage::Writing(_) => false,
        }
    }

    /// Returns whether a batch waits for this round of the read barrier.
    pub(crate) fn awaits_barrier(&self, round: Round) -> bool {
        self.batches
            .values()
            .any(|batch| matches!(&batch.audit_stage, AuditStage::Writing(record) if record.barrier == round))
    }

    /// Records what is about to happen to the queued nodes of a batch, here and on all voters that answer.
    fn write_audit_record(&mut self, cx: &mut Context, inputs: ActionInputs<'_>, key: u64) {
        let number = cx.next_number();
        let id = format!("{}-{}-{number}", cx.me, cx.stamp.incarnation);
        let Some(batch) = self.batches.get_mut(&key) else { return };
        let Task::Run { action, arguments } = &batch.task else { return };
        let member = batch.asked_on(cx);
        let mut lines = Vec::new();
        for nodes in batch.queue.chunks(NODES_PER_LINE) {
            let mut by_token: BTreeMap<String, Vec<NodeName>> = BTreeMap::new();
            for node in nodes {
                let token = inputs.ownership.token(node).map(|token| token.to_string()).unwrap_or_default();
                by_token.entry(token).or_default().push(node.clone());
            }
            let line = AuditRecord::Begun {
                id: id.clone(),
                at_ms: cx.now.wall.0,
                user: batch.by.user.clone(),
                member: cx.name_of(member),
                manager: cx.name_of(cx.me),
                action: action.clone(),
                arguments: arguments.clone(),
                nodes: by_token,
            };
            lines.extend(serde_json::to_string(&line).ok());
        }

        let values = inputs.data.documents.values();
        let scope = cx.scope_of(batch.queue.iter().map(|node| Some(values.node_id(node))));
        let mut others = scope.members(&cx.roster);
        others.retain(|id| *id != cx.me && cx.links.contains_key(id));
        let until = batch.until;
        batch.audit_stage = AuditStage::Writing(PendingRecord {
            id,
            number,
            missing: others.iter().chain([&cx.me]).map(|member| (*member, lines.len())).collect(),
            barrier: inputs.data.barrier.next_round(),
            scope,
            patient_until: cx.now.boot + PATIENCE,
        });

        let purpose = RecordLine { batch: key, number };
        for line in lines {
            self.begin_duty(cx, Duty::Keep(purpose), Work::Keep { lines: vec![line.clone()] }, until);
            for member in &others {
                let what = encoding::keep(&cx.name_of(*member), vec![line.clone()], until.since(cx.now.boot));
                self.keeping.begin(cx, *member, what, purpose);
            }
        }
    }

    /// Counts a line of a batch's audit record that a member has stored, or has failed to store.
    fn on_line_done(&mut self, line: RecordLine, member: MemberId, is_stored: bool) {
        if let Some(Batch { audit_stage: AuditStage::Writing(record), .. }) = self.batches.get_mut(&line.batch)
            && record.number == line.number
        {
            record.on_line_done(member, is_stored);
        }
    }

    /// Stops counting on the audit records that a member has not confirmed, because no response can arrive from it.
    pub(super) fn lose_audit_calls(&mut self, member: MemberId) {
        for call in self.keeping.give_up(|call| call.member == member) {
            self.on_line_done(call.purpose, member, false);
        }
    }

    /// Forgets the calls for the audit records that no batch waits for. The members still store them.
    pub(super) fn forget_needless_audit_calls(&mut self) {
        self.keeping.give_up(|call| {
            let stage = self.batches.get(&call.purpose.batch).map(|batch| &batch.audit_stage);
            !matches!(stage, Some(AuditStage::Writing(record)) if record.number == call.purpose.number)
        });
    }

    /// Records that an action of a batch begins, so that its end is recorded, too.
    pub(super) fn note_begin(&mut self, cx: &Context, id: InvocationId, key: u64, node: NodeName) {
        let Some(batch) = self.batches.get(&key) else { return };
        let (AuditStage::Kept(record_id), Task::Run { action, arguments }) = (&batch.audit_stage, &batch.task) else {
            return;
        };
        let reservation = (!batch.is_console()).then(|| Reservation {
            since: time_text(cx.now.wall),
            until: None,
            by: cx.signature(batch.by.user.as_deref(), batch.asked_on(cx)),
            reason: [std::slice::from_ref(action), arguments]
                .concat()
                .join(" ")
                .chars()
                .take(ERROR_CHARS_MAX)
                .collect(),
        });
        self.begun.insert(id, Begun { id: record_id.clone(), name: node.clone(), node, reservation });
    }

    /// Records that the action did not start on a node that the batch's audit record lists.
    pub(super) fn note_not_begun(&mut self, cx: &Context, key: u64, node: &NodeName, why: &Refusal) {
        if let Some(Batch {
            audit_stage: AuditStage::Kept(id) | AuditStage::Writing(PendingRecord { id, .. }), ..
        }) = self.batches.get(&key)
        {
            let error = Some(why.message.chars().take(ERROR_CHARS_MAX).collect());
            let (id, node) = (id.clone(), node.clone());
            let line = AuditRecord::Ended { id, at_ms: cx.now.wall.0, node, status: None, error, unknown: false };
            self.ends.extend(serde_json::to_string(&line).ok());
        }
    }

    /// Notes how an action ended.
    pub(super) fn note_end(&mut self, cx: &Context, id: InvocationId, result: &ActionResult) {
        let Some(Begun { id, node, reservation, .. }) = self.begun.remove(&id) else { return };
        let last_error = || result.lines(true).filter(|line| !line.trim().is_empty()).last().map(str::to_owned);
        let error = match &result.error {
            Some(error) => Some(error.message.clone()),
            None if result.status == Some(0) => None,
            None => last_error(),
        };
        let error = error.map(|error| error.chars().take(ERROR_CHARS_MAX).collect());
        // Only consoles have no reservation. They change nothing, however they end.
        let unknown = reservation.is_some() && was_killed(result);
        let line = AuditRecord::Ended { id, at_ms: cx.now.wall.0, node, status: result.status, error, unknown };
        self.ends.extend(serde_json::to_string(&line).ok());
    }

    /// Records how actions ended, here and on the voters that answer. Nobody waits for that. Records are batched, but
    /// flushed once a request is answered, because its user may read the log next.
    pub(super) fn write_ends(&mut self, cx: &mut Context, has_answered: bool) {
        if self.ends.is_empty() {
            return;
        }
        let due = *self.ends_due.get_or_insert(cx.now.boot + ENDS_WAIT);
        let are_more_coming = !self.batches.is_empty() && self.batches.values().all(|batch| !batch.queue.is_empty());
        if are_more_coming && !has_answered && cx.now.boot < due && self.ends.len() < ENDS_PER_CALL {
            return;
        }
        self.ends_due = None;
        let lines = std::mem::take(&mut self.ends);
        for voter in cx.linked_grantors() {
            for lines in lines.chunks(ENDS_PER_CALL) {
                calls::send(cx, voter, encoding::keep(&cx.name_of(voter), lines.to_vec(), ENDS_WRITTEN_WITHIN));
            }
        }
        self.begin_duty(cx, Duty::KeepEnds, Work::Keep { lines }, cx.now.boot + ENDS_WRITTEN_WITHIN);
    }
}

/// Returns the result of a node whose action has waited for its audit record in vain.
pub(super) fn not_stored() -> Refusal {
    let message = "the action was not started because too few members have stored its audit record";
    Refusal::new(ErrorCode::NoQuorum, message, "check the members and their disks: collective status")
}

fn is_of_own_site(cx: &Context, data: &Data, node: &NodeName) -> bool {
    let owner = cx.roster.sites().of_id(data.documents.values().node_id(node));
    owner.is_some_and(|site| site.members.contains(&cx.me))
}

/// Returns whether the daemon ended an invocation that had started, so that it may have done all of its work or none.
fn was_killed(result: &ActionResult) -> bool {
    let codes = [ErrorCode::Indeterminate, ErrorCode::TimedOut, ErrorCode::NoQuorum];
    result.error.as_ref().is_some_and(|error| codes.contains(&error.code))
}
