//! Writes an audit record for every request that changes data or membership. Actions have their own audit records.
//!
//! ```text
//!   request ──> draft ── write begins ──> record, here and on the voters ── reply ──> record again, with the outcome
//! ```
//! These records are written asynchronously. A request that is rejected before it writes anything leaves none.
//!
//! The changes of a write are marked, so that each member that stores them can rebuild a record that a crash has lost.
//! The records of rapid small writes can therefore wait for a batch, in which plain attribute writes share one.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{
    AuditRecord, ChangeLine, ErrorCode, JobState, Outcome, RecordedRequests, Request, Response, Target, call,
};
use collective_db::{Batch, Requester};
use collective_planner::audit_text;
use collective_planner::jobs::record::{Definition, Status};
use collective_planner::planning::{Audited, PreparedWrite};
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::calls;
use crate::calls::encoding::keep;
use crate::context::Context;
use crate::core::Core;
use crate::event::{Effect, RequestId, Work};

/// The request that clients send by the thousand.
const SET: &str = "set-attributes";
/// The burst size and the rate limit for storing the audit records of small writes at once.
const OWN_LINES: (u32, Duration) = (50, Duration::from_secs(1));
/// A change to more nodes than this always gets its own audit record.
const SHARING_NODES_MAX: usize = 100;
/// How long a shared audit record collects further writes before it is stored.
const SHARED_FOR: Duration = Duration::from_millis(500);
/// Once this many shared records are open, a user's writes share a record even if they set different attributes.
const SHARED_MAX: usize = 16;
/// The maximum number of requests that share a record. Its ID lists them.
const SHARING_REQUESTS_MAX: usize = 2_000;
/// This many delayed records are stored without waiting for more.
const DELAYED_MAX: usize = 128;
/// The maximum number of nodes, and of groups, in one audit record. Each record must fit into a frame.
const NAMES_PER_LINE: usize = 1_000;
/// The maximum size of the audit records that are sent in one remote call.
const CALL_BYTES_MAX: usize = 64 << 10;
/// How long a member may take to store an audit record.
const WRITTEN_WITHIN: Duration = Duration::from_secs(10);

/// The audit records of changes that are still incomplete or not yet stored.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    open: BTreeMap<RequestId, (ChangeLine, Stage)>,
    shared: Vec<SharedRecord>,
    delayed: Vec<ChangeLine>,
    /// When the shared and delayed records are stored; `None` if there are none and none is expected.
    due: Option<Instant>,
    /// The rate limiters of each user, by the stage that they lead to: a time that advances with each small write that
    /// is recorded at once.
    spent_until: BTreeMap<(Option<String>, Stage), Instant>,
}

/// The audit record of several plain attribute writes.
#[derive(Debug)]
struct SharedRecord {
    line: ChangeLine,
    requests: Vec<u64>,
}

/// The audit stage of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Nothing has happened yet.
    Asked,
    /// The request appears to change nothing.
    Unneeded,
    /// Its start is recorded.
    Begun,
    /// The request has started, and will share an audit record with others.
    Sharing,
    /// The request has started, and will get a single record of its own in a later batch.
    Delayed,
}

impl ChangeLog {
    /// Prepares the audit record of a request, if that may change something. Actions have audit records of their own.
    pub(super) fn on_request(&mut self, cx: &Context, id: RequestId, request: &Request, by: &Requester) {
        if request.is_change() {
            self.open.insert(id, (draft(cx, request, by), Stage::Asked));
        }
    }

    /// Records the start of a request that writes no values, unless it is answered already.
    pub(super) fn on_begun(&mut self, cx: &mut Context, id: RequestId) {
        if let Some((line, stage @ Stage::Asked)) = self.open.get_mut(&id)
            && cx.requesters.contains_key(&id)
        {
            *stage = Stage::Begun;
            write(cx, line);
            // Flush the shared records now: if this is a request to leave, no voter would receive them later.
            self.due = self.due.map(|_| cx.now.boot);
        }
    }

    /// Marks the changes of a write that will have an audit record.
    pub(super) fn mark_changes(&self, id: RequestId, write: &mut PreparedWrite) {
        if write.audited.is_some() && self.open.get(&id).is_some_and(|(_, stage)| *stage != Stage::Unneeded) {
            write.batches.iter_mut().for_each(Batch::mark_as_audited);
        }
    }

    /// Records that a write has begun. `audited` describes its changes, and `message` is the response that its user
    /// will get.
    pub(super) fn on_write(&mut self, cx: &mut Context, id: RequestId, audited: Option<Audited>, message: &str) {
        let Some((line, stage)) = self.open.get_mut(&id) else { return };
        if *stage != Stage::Asked {
            return;
        }
        let Some(Audited { nodes, groups, undo }) = audited else {
            *stage = Stage::Unneeded;
            return;
        };
        (line.nodes, line.groups, line.message) = (nodes, groups, audit_text::cut(message));
        (line.change, line.undo) = undo.unzip();
        let now = cx.now.boot;
        let batched_stage = if line.request == SET { Stage::Sharing } else { Stage::Delayed };
        // Only a change of attributes says enough to rebuild its record.
        let is_small = (line.request == SET || line.change.is_some()) && line.nodes.len() <= SHARING_NODES_MAX;
        let spent_until = self.spent_until.entry((line.user.clone(), batched_stage)).or_insert(now);
        if is_small && spent_until.since(now) >= OWN_LINES.1 * OWN_LINES.0 && cx.stopping.is_none() {
            *stage = batched_stage;
            self.due.get_or_insert(now + SHARED_FOR);
            return;
        }
        if is_small {
            *spent_until = now.max(*spent_until) + OWN_LINES.1;
        }
        *stage = Stage::Begun;
        write(cx, line);
    }

    /// Completes the audit records of the requests that these effects answer.
    pub(super) fn on_replies(&mut self, cx: &mut Context, effects: &[Effect]) {
        if self.open.is_empty() {
            return;
        }
        for effect in effects {
            let Effect::Reply { id, response } = effect else { continue };
            self.on_reply(cx, *id, response);
        }
    }

    /// Completes the audit record of a request that is answered.
    pub(super) fn on_reply(&mut self, cx: &mut Context, id: RequestId, response: &Response) {
        let Some((mut line, stage)) = self.open.remove(&id) else { return };
        line.after_ms = cx.now.wall.0.saturating_sub(line.at_ms);
        conclude(&mut line, response);
        match stage {
            Stage::Sharing if cx.stopping.is_none() => self.share(id, line),
            Stage::Delayed if cx.stopping.is_none() => self.delay(cx, line),
            Stage::Sharing | Stage::Delayed | Stage::Begun => write(cx, &line),
            Stage::Asked if matches!(response, Response::Done(done) if !done.dry_run) => write(cx, &line),
            Stage::Asked | Stage::Unneeded => {}
        }
    }

    fn delay(&mut self, cx: &mut Context, line: ChangeLine) {
        self.delayed.push(line);
        if self.delayed.len() >= DELAYED_MAX {
            self.write_delayed(cx);
        }
    }

    fn write_delayed(&mut self, cx: &mut Context) {
        self.delayed.drain(..).for_each(|line| write(cx, &line));
    }

    fn share(&mut self, id: RequestId, line: ChangeLine) {
        let is_crowded = self.shared.len() >= SHARED_MAX;
        let accepts = |record: &&mut SharedRecord| {
            let other = &record.line;
            (&other.user, &other.command, other.outcome) == (&line.user, &line.command, line.outcome)
                && (is_crowded || other.has_same_attributes(&line))
                && record.requests.len() < SHARING_REQUESTS_MAX
        };
        let Some(SharedRecord { line: other, requests }) = self.shared.iter_mut().rev().find(accepts) else {
            return self.shared.push(SharedRecord { line, requests: vec![id.0] });
        };
        requests.push(id.0);
        other.generalize(&line);
        other.repeats += 1;
        other.nodes.extend(line.nodes);
        other.groups.extend(line.groups);
    }

    /// Writes the shared and delayed records when their time is up, or when this member stops.
    pub(super) fn update(&mut self, cx: &mut Context) {
        if self.due.is_none_or(|due| due > cx.now.boot && cx.stopping.is_none()) {
            return;
        }
        self.write_delayed(cx);
        for SharedRecord { mut line, requests } in std::mem::take(&mut self.shared) {
            line.id = RecordedRequests::id_of(requests);
            line.nodes.sort_unstable_by(|left, right| left.as_str().cmp(right.as_str()));
            line.nodes.dedup();
            line.groups.sort_unstable();
            line.groups.dedup();
            write(cx, &line);
        }
        let are_coming = self.open.values().any(|(_, stage)| matches!(stage, Stage::Sharing | Stage::Delayed));
        self.due = are_coming.then(|| cx.now.boot + SHARED_FOR);
    }

    pub(super) const fn next_due(&self) -> Option<Instant> {
        self.due
    }
}

impl Core {
    /// Writes the audit record of a request if it reads secrets. `nodes` are those that it selects.
    pub(super) fn on_audit_reveal(&mut self, request: &Request, nodes: Vec<NodeName>, by: &Requester) {
        if !matches!(request, Request::Reveal { .. } | Request::SecretKeys) {
            return;
        }
        let mut line = draft(&self.cx, request, by);
        line.message = "asked for secrets in clear".to_owned();
        match request {
            Request::Reveal(call::Reveal { target: Target::Nodes(_), .. }) => line.nodes = nodes,
            Request::Reveal(call::Reveal { target: Target::Group(group), .. }) => line.groups.push(group.to_string()),
            _ => line.message = "asked for the keys that open all secrets".to_owned(),
        }
        (line.request, line.outcome) = (ChangeLine::SECRETS.to_owned(), Some(Outcome::Done));
        line.id = format!("s{}", self.cx.next_number());
        write(&mut self.cx, &line);
        send_lines(&mut self.cx);
    }
}

/// Records that a job has paused or ended.
pub(super) fn note_job(cx: &mut Context, id: &str, definition: &Definition, status: &Status) {
    let state = status.state();
    // The outcome already says whether a job that has ended is done or has failed.
    let stop = match &status.stopped {
        Some(reason) if matches!(state, JobState::Paused | JobState::Cancelled) => {
            format!("{} ({reason}): ", state.word())
        }
        _ => String::new(),
    };
    let line = ChangeLine {
        id: format!("j{}", cx.next_number()),
        at_ms: cx.now.wall.0,
        user: Some(definition.owner.clone()),
        member: cx.name.clone(),
        request: "job".to_owned(),
        command: "job".to_owned(),
        target: id.to_owned(),
        message: audit_text::cut(&format!("{stop}{}", status.counts.words())),
        outcome: Some(if status.counts.failed + status.counts.unknown == 0 { Outcome::Done } else { Outcome::Failed }),
        ..ChangeLine::default()
    };
    write(cx, &line);
}

/// Returns the audit record of a request, without its outcome. Its ID is unique within this session.
fn draft(cx: &Context, request: &Request, by: &Requester) -> ChangeLine {
    let member = cx.name_of(cx.me);
    let (target, arguments) = audit_text::of(request, &member, &by.command);
    ChangeLine {
        id: by.request.unwrap_or_default().to_string(),
        at_ms: cx.now.wall.0,
        user: Some(by.user.clone()),
        member: Some(member),
        request: request.kind().to_owned(),
        command: by.command.clone(),
        target,
        arguments,
        nodes: if let Request::HandOver(call::HandOver { nodes, .. }) = request { nodes.clone() } else { Vec::new() },
        ..ChangeLine::default()
    }
}

/// Completes an audit record from the response.
fn conclude(line: &mut ChangeLine, response: &Response) {
    let (outcome, message) = match response {
        Response::Done(done) => (Outcome::Done, audit_text::cut(&done.message)),
        Response::Error(refused) => {
            let is_open = matches!(refused.error.code, ErrorCode::Indeterminate | ErrorCode::TimedOut);
            (if is_open { Outcome::Unknown } else { Outcome::Failed }, audit_text::cut(&refused.error.message))
        }
        Response::Ran(ran) => match ran.results.iter().filter(|result| result.status != Some(0)).count() {
            0 => (Outcome::Done, String::new()),
            stay => (Outcome::Failed, format!("not handed over: {stay} of {}", ran.results.len())),
        },
        // The audit record already contains the message.
        Response::Jobs(_) => (Outcome::Done, line.message.clone()),
        // The response is not recorded, because it may contain an invitation token.
        _ => (Outcome::Done, String::new()),
    };
    (line.outcome, line.message) = (Some(outcome), message);
}

/// Stores an audit record at the end of the event batch.
fn write(cx: &mut Context, line: &ChangeLine) {
    let mut frame = line.clone();
    frame.id = format!("{}-{}", cx.session, line.id);
    frame.collective = cx.roster.cluster.to_string();
    frame.total = line.nodes.len();

    // Nearly every record fits into one line, and needs no further copy.
    if line.nodes.len().max(line.groups.len()) <= NAMES_PER_LINE {
        return push_line(cx, frame);
    }
    (frame.nodes, frame.groups) = (Vec::new(), Vec::new());
    let (mut nodes, mut groups) = (line.nodes.chunks(NAMES_PER_LINE), line.groups.chunks(NAMES_PER_LINE));
    for _ in 0..nodes.len().max(groups.len()) {
        let (nodes, groups) = (nodes.next().unwrap_or_default().to_vec(), groups.next().unwrap_or_default().to_vec());
        push_line(cx, ChangeLine { nodes, groups, ..frame.clone() });
    }
}

fn push_line(cx: &mut Context, line: ChangeLine) {
    let line = Box::new(line);
    let record = if line.request == SET { AuditRecord::Values(line) } else { AuditRecord::Change(line) };
    cx.out.audit_lines.extend(serde_json::to_string(&record).ok());
}

/// Stores the audit records of an event batch locally and on the reachable voters.
pub(super) fn send_lines(cx: &mut Context) {
    let mut rest = std::mem::take(&mut cx.out.audit_lines);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|line| {
            bytes += line.len();
            bytes <= CALL_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let lines: Vec<_> = rest.drain(..count).collect();
        for voter in cx.linked_grantors() {
            calls::send(cx, voter, keep(&cx.name_of(voter), lines.clone(), WRITTEN_WITHIN));
        }
        calls::begin_own_invocation(cx, Work::Keep { lines }, cx.now.boot + WRITTEN_WITHIN);
    }
}
