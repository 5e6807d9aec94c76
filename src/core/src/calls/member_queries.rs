//! Scatter-gather queries about the members themselves: ping, view of the cluster, audit records and running actions.
//!
//! This module has both sides: it answers queries from other members, and collects their answers for an administrator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ActionResult, AuditQuery, ErrorCode, Gathered, Log, Ping, Ran, Refusal, Response};
use collective_protocols::message::{CallFrame, RemoteResponse};
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::time::Instant;

use super::encoding::MemberQuery;
use super::{Arrived, Asker, Calls, Unsent, begin_own_invocation, time_for_call};
use crate::context::Context;
use crate::event::{InvocationId, RequestId, Work};

/// The queries that this member has sent, and those that it answers.
#[derive(Debug, Default)]
pub(crate) struct MemberQueries {
    open: BTreeMap<RequestId, Open>,
    calls: Calls<RequestId>,
    /// The invocations in which the daemon computes this member's own answers.
    jobs: BTreeMap<InvocationId, Asker>,
    pub(crate) unsent: Unsent,
}

/// An administrator's query that not all members have answered.
#[derive(Debug)]
struct Open {
    question: MemberQuery,
    /// The first member that was queried. A ping has no other.
    first: Option<MemberName>,
    missing: BTreeSet<MemberId>,
    /// The answers so far. For a member that gave none, it is the reason.
    results: Vec<ActionResult>,
    /// The response if there are no audit records.
    unknown: Option<Refusal>,
    at: Instant,
    until: Instant,
}

impl MemberQueries {
    /// Queries members on behalf of an administrator, who gets one combined response.
    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        members: BTreeSet<MemberId>,
        question: MemberQuery,
        within: Duration,
    ) {
        let (at, until) = (cx.now.boot, cx.now.boot + within);
        for member in &members {
            if let Some(work) = question.work()
                && *member == cx.me
            {
                self.jobs.insert(begin_own_invocation(cx, work, until), Asker::Request(request));
            } else {
                let what = question.command(&cx.name_of(*member), time_for_call(cx, until));
                self.calls.begin(cx, *member, what, request);
            }
        }
        let first = members.first().map(|member| cx.name_of(*member));
        self.open
            .insert(request, Open { question, first, missing: members, results: Vec::new(), unknown: None, at, until });
    }

    /// Sets the response to an audit log query for the case that no member has any records.
    pub(crate) fn refuse_if_empty(&mut self, request: RequestId, refusal: Option<Refusal>) {
        self.open.entry(request).and_modify(|open| open.unknown = refusal);
    }

    /// Answers a query from another member. `running` returns the actions that are running here.
    pub(crate) fn on_question(
        &mut self,
        cx: &mut Context,
        (from, call): (MemberId, u64),
        (question, within): (MemberQuery, Duration),
        running: impl FnOnce(&Context) -> ActionResult,
    ) {
        if let Some(work) = question.work() {
            self.jobs.insert(begin_own_invocation(cx, work, cx.now.boot + within), Asker::Call(from, call));
        } else if question == MemberQuery::Running {
            self.unsent.answer(cx, from, call, vec![running(cx)]);
        } else {
            super::relay::send(cx, from, CallFrame::Response(RemoteResponse { id: call, results: None, left: None }));
        }
    }

    /// Handles this member's own answer to a query. The result of any other invocation is returned to the caller.
    pub(crate) fn on_invocation_done(
        &mut self,
        cx: &mut Context,
        id: InvocationId,
        result: ActionResult,
    ) -> Option<ActionResult> {
        match self.jobs.remove(&id) {
            Some(Asker::Request(request)) => self.on_answer(cx, request, cx.me, vec![result]),
            Some(Asker::Call(from, call)) => self.unsent.answer(cx, from, call, vec![result]),
            None => return Some(result),
        }
        None
    }

    /// Handles a response, if it belongs to a query.
    pub(crate) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        match self.calls.on_response(cx, from, response) {
            Some(Arrived::Part(request, results)) => {
                self.open.entry(*request).and_modify(|open| open.results.extend(results));
            }
            Some(Arrived::Last(request, results)) => self.on_answer(cx, request, from, results),
            None => {}
        }
    }

    /// Fails the queries to a member whose link was lost. A ping keeps waiting: it reports whether a response arrives
    /// in time.
    pub(crate) fn lose_calls(&mut self, cx: &mut Context, member: MemberId) {
        self.unsent.forget(member, None);
        self.give_up(cx, |open, asked, name| {
            let why = format!("lost contact with {name} before it responded");
            let is_lost = asked == member && open.question != MemberQuery::Echo;
            is_lost.then(|| Refusal::new(ErrorCode::Indeterminate, why, "check the members: collective members"))
        });
    }

    /// Ends all queries, because this member stops.
    pub(crate) fn stop(&mut self, cx: &mut Context) {
        let me = cx.name_of(cx.me);
        self.give_up(cx, |_, _, name| {
            let why = format!("{me} was stopped before {name} responded");
            Some(Refusal::new(ErrorCode::Indeterminate, why, "check the members: collective members"))
        });
    }

    /// Ends the queries that have timed out.
    pub(crate) fn update(&mut self, cx: &mut Context) {
        let now = cx.now.boot;
        if self.next_due().is_some_and(|due| due <= now) {
            self.give_up(cx, |open, _, name| {
                let why = format!("{name} did not respond in time");
                (open.until <= now)
                    .then(|| Refusal::new(ErrorCode::TimedOut, why, "check the members: collective members"))
            });
        }
    }

    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.open.values().map(|open| open.until).min()
    }

    /// Abandons the queries for which `why` returns a reason.
    fn give_up(&mut self, cx: &mut Context, why: impl Fn(&Open, MemberId, &MemberName) -> Option<Refusal>) {
        let mut failed = Vec::new();
        for (request, open) in &self.open {
            for member in &open.missing {
                let name = cx.name_of(*member);
                let Some(refusal) = why(open, *member, &name) else { continue };
                let manager = (refusal.code != ErrorCode::TimedOut).then(|| name.clone());
                failed.push((*request, *member, ActionResult::not_run(name.as_node(), manager, refusal)));
            }
        }
        for (request, member, result) in failed {
            self.calls.give_up(|call| (call.purpose, call.member) == (request, member));
            self.on_answer(cx, request, member, vec![result]);
        }
    }

    /// Notes the answer of a member, and answers the administrator if it was the last one.
    fn on_answer(&mut self, cx: &mut Context, request: RequestId, member: MemberId, results: Vec<ActionResult>) {
        let Some(open) = self.open.get_mut(&request) else { return };
        if open.missing.remove(&member) {
            open.results.extend(results);
        }
        if open.missing.is_empty()
            && let Some(open) = self.open.remove(&request)
        {
            let response = open.response(cx);
            cx.reply(request, response);
        }
    }
}

impl Open {
    /// Returns the response for the administrator.
    fn response(self, cx: &Context) -> Response {
        let error = self.results.iter().find_map(|result| result.error.clone());
        match (self.question, error, self.first) {
            (MemberQuery::AuditLog(query), ..) => log_of(cx, query, self.results, self.unknown),
            (MemberQuery::Running, ..) if !self.results.is_empty() => {
                Response::Ran(Ran { results: self.results, ..Ran::default() })
            }
            // A member that does not know a query takes it for an action on a node that it does not manage.
            (_, Some(error), _) if error.code != ErrorCode::TryAgain => error.into(),
            (MemberQuery::Echo, _, Some(member)) => {
                let rtt_us = u64::try_from(cx.now.boot.since(self.at).as_micros()).unwrap_or(u64::MAX);
                Response::Ping(Ping { schema: Default::default(), member, rtt_us })
            }
            _ => answer_of(&self.results),
        }
    }
}

/// Returns what another member has answered. It comes as JSON in several pieces, because frames are bounded.
fn answer_of(results: &[ActionResult]) -> Response {
    let text: String = results.iter().flat_map(|result| &result.output).map(String::as_str).collect();
    Response::from_json(text.as_bytes()).unwrap_or_else(|_| {
        let message = "that member runs an older release, which does not accept this request from other members";
        Refusal::new(ErrorCode::VersionMismatch, message, "compare the versions: collective members -o wide").into()
    })
}

/// Returns the audit records from the members' responses. The daemon merges them: [`Log::joined`].
fn log_of(cx: &Context, query: AuditQuery, mut results: Vec<ActionResult>, unknown: Option<Refusal>) -> Response {
    // Without the records of a member that is still searching, an empty result would wrongly say that there are none.
    let timeout = results.iter().filter_map(|it| it.error.as_ref()).find(|error| error.code == ErrorCode::TimedOut);
    let timeout = timeout.map(|error| {
        let message = format!("the search of the audit log is incomplete, and has found nothing: {}", error.message);
        Refusal::new(ErrorCode::TimedOut, message, "increase --timeout, or narrow the search with --since")
    });
    let unknown = timeout.or(unknown);
    let (mut log, mut answers) = (Log::default(), Vec::new());
    for member in cx.roster.members() {
        let name = member.name.clone();
        let mut own = results.iter_mut().filter(|it| it.status == Some(0) && it.node == name.as_node()).peekable();
        if own.peek().is_some() {
            let lines = own.flat_map(|result| std::mem::take(&mut result.output)).collect();
            answers.push((name, lines));
        } else {
            log.silent.push(name);
        }
    }
    Response::Log(Log {
        gathered: Some(Box::new(Gathered { query, answers, asker: cx.name_of(cx.me), unknown })),
        ..log
    })
}

impl MemberQuery {
    /// Returns the work that the daemon must do to answer a query; `None` if the core can answer it.
    fn work(&self) -> Option<Work> {
        match self {
            Self::Request(question) => Some(Work::Answer { question: question.clone() }),
            Self::AuditLog(query) => Some(Work::ReadReceipts(query.clone())),
            Self::Echo | Self::Running => None,
        }
    }
}
