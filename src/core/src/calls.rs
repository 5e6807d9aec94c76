//! Remote procedure calls (RPC) between members. Each call has a number, and its response may have any length.
//!
//! ```text
//!   Calls::begin ── RemoteRequest ───────────────────> the other member executes it
//!   Calls::on_response <── the first chunk ─────────── Unsent::answer
//!                 ── Continue, while chunks remain ──> Unsent::send_part
//! ```
//! Both ends notice the loss of a direct link. With a relay, one end may give a call up without the other's knowledge,
//! so the caller probes a relayed call that has had no response for a lease.
//!
//! `encoding` defines the calls. `member_queries` queries members about themselves. Calls that run actions on nodes
//! are made in `operations/actions.rs`. `relay` carries calls between members without a link. `sync_evidence` asks
//! other members whether their disks work.

pub(crate) mod chunks;
pub(crate) mod encoding;
pub(crate) mod member_queries;
pub(crate) mod relay;
pub(crate) mod sync_evidence;

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::ActionResult;
use collective_planner::action_results::ActionResults;
use collective_protocols::message::{CallFrame, RemoteCommand, RemoteRequest, RemoteResponse};
use collective_types::identity::MemberId;
use collective_types::time::Instant;

use crate::context::Context;
use crate::event::{Effect, Invocation, InvocationId, RequestId, Work};

/// The margin between the callee's deadline and the caller's. It is capped at a quarter of the remaining time.
const GRACE: Duration = Duration::from_millis(500);
/// How long results that the caller has not fetched are retained after the call has ended.
const UNSENT_KEPT_FOR: Duration = Duration::from_secs(30);

/// The party that waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asker {
    /// An administrator.
    Request(RequestId),
    /// Another member, with the number of its call.
    Call(MemberId, u64),
}

/// The calls of this member that are not answered yet, each with its purpose.
#[derive(Debug)]
pub(crate) struct Calls<P>(BTreeMap<u64, Call<P>>);

/// A call that is not answered yet.
#[derive(Debug)]
pub(crate) struct Call<P> {
    pub(crate) number: u64,
    pub(crate) member: MemberId,
    pub(crate) purpose: P,
    /// The partially received result, whose output may continue in the next chunk.
    begun: Vec<ActionResult>,
    /// None if the call began on a direct link.
    probe: Option<Probe>,
}

/// A periodic check that the callee is still working on a relayed call.
#[derive(Debug)]
struct Probe {
    due: Instant,
    /// The number of the last probe, unless a response has arrived since.
    sent: Option<u64>,
}

impl Probe {
    fn next(cx: &Context, sent: Option<u64>) -> Self {
        Self { due: cx.now.boot + cx.roster.timing.lease(), sent }
    }
}

/// The results that a response has completed, with the purpose of their call.
#[derive(Debug)]
pub(crate) enum Arrived<'a, P> {
    /// More will follow.
    Part(&'a mut P, Vec<ActionResult>),
    /// The call has ended.
    Last(P, Vec<ActionResult>),
}

impl<P> Default for Calls<P> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<P> Calls<P> {
    /// Calls a member.
    pub(crate) fn begin(&mut self, cx: &mut Context, member: MemberId, what: RemoteCommand, purpose: P) {
        let number = send(cx, member, what);
        let probe = relay::is_needed(cx, member).then(|| Probe::next(cx, None));
        self.0.insert(number, Call { number, member, purpose, begun: Vec::new(), probe });
    }

    /// Sends the probes that are due.
    pub(crate) fn probe(&mut self, cx: &mut Context) {
        for call in self.0.values_mut() {
            if let Some(probe) = call.probe.as_mut().filter(|probe| probe.due <= cx.now.boot) {
                let sent = send(cx, call.member, encoding::probe(call.number));
                *probe = Probe::next(cx, Some(sent));
            }
        }
    }

    /// Returns when the next probe is due.
    pub(crate) fn probe_due(&self) -> Option<Instant> {
        self.iter().filter_map(|call| Some(call.probe.as_ref()?.due)).min()
    }

    /// Abandons the call whose probe this response answers. The callee only answers a probe if it has no response
    /// pending, so the response to the call was lost.
    pub(crate) fn give_up_probed(&mut self, from: MemberId, response: &RemoteResponse) -> Option<Call<P>> {
        let is_answered = |probe: &Probe| probe.sent == Some(response.id);
        self.give_up(|call| call.member == from && call.probe.as_ref().is_some_and(is_answered)).pop()
    }

    /// Returns the calls, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Call<P>> {
        self.0.values()
    }

    /// Returns the purpose of a call to a member, unless it was answered or given up.
    pub(crate) fn purpose_mut(&mut self, number: u64, member: MemberId) -> Option<&mut P> {
        self.0.get_mut(&number).filter(|call| call.member == member).map(|call| &mut call.purpose)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Abandons the selected calls, and returns them.
    pub(crate) fn give_up(&mut self, is_meant: impl Fn(&Call<P>) -> bool) -> Vec<Call<P>> {
        let meant: Vec<_> = self.iter().filter(|call| is_meant(call)).map(|call| call.number).collect();
        meant.iter().filter_map(|number| self.0.remove(number)).collect()
    }

    /// Handles a response, and asks for the next part if there is one. Returns nothing if it belongs to none of these
    /// calls.
    pub(crate) fn on_response(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        response: &RemoteResponse,
    ) -> Option<Arrived<'_, P>> {
        let call = self.0.get_mut(&response.id).filter(|call| call.member == from)?;
        let part: Vec<_> =
            response.results.as_ref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let is_full = chunks::is_full(&part);
        chunks::append(&mut call.begun, part);
        if response.left.is_none_or(|left| left == 0) {
            return self.0.remove(&response.id).map(|call| Arrived::Last(call.purpose, call.begun));
        }
        send(cx, from, RemoteCommand::Continue { id: response.id });
        let call = self.0.get_mut(&response.id)?;
        if let Some(probe) = &mut call.probe {
            *probe = Probe::next(cx, None);
        }
        // After a full part, the last result may have more lines.
        let whole = call.begun.len().saturating_sub(usize::from(is_full));
        Some(Arrived::Part(&mut call.purpose, call.begun.drain(..whole).collect()))
    }
}

/// The results that callers have not fetched yet, by member and call number, each with its expiry.
#[derive(Debug, Default)]
pub(crate) struct Unsent(BTreeMap<(MemberId, u64), (ActionResults, Instant)>);

impl Unsent {
    /// Answers a call with the first part of its results, and keeps the others.
    pub(crate) fn answer(&mut self, cx: &mut Context, to: MemberId, call: u64, results: Vec<ActionResult>) {
        self.keep(cx, to, call, results.into(), cx.now.boot);
        self.send_part(cx, to, call);
    }

    /// Keeps the results of a call that ends at `until`, until its member has asked for all of them.
    pub(crate) fn keep(&mut self, cx: &Context, to: MemberId, call: u64, results: ActionResults, until: Instant) {
        self.0.insert((to, call), (results, until.max(cx.now.boot) + UNSENT_KEPT_FOR));
    }

    /// Sends the next part of the results of a call, if they are here.
    pub(crate) fn send_part(&mut self, cx: &mut Context, to: MemberId, call: u64) {
        self.0.retain(|_, (_, until)| *until > cx.now.boot);
        let Some((results, _)) = self.0.get_mut(&(to, call)) else { return };
        if send_part(cx, (to, call), results, 0) == 0 {
            self.0.remove(&(to, call));
        }
    }

    /// Drops the results of a member's calls; of all of them if no number is given.
    pub(crate) fn forget(&mut self, member: MemberId, call: Option<u64>) {
        self.0.retain(|(to, number), _| *to != member || call.is_some_and(|call| call != *number));
    }
}

/// Sends the next chunk of results. Returns how many remain, including the `awaited` ones that are not ready yet.
pub(crate) fn send_part(
    cx: &mut Context,
    (to, id): (MemberId, u64),
    results: &mut ActionResults,
    awaited: usize,
) -> usize {
    let part = Some(chunks::next_part(results));
    let left = results.len() + awaited;
    relay::send(
        cx,
        to,
        CallFrame::Response(RemoteResponse { id, results: part, left: (left > 0).then_some(left as u64) }),
    );
    left
}

/// Sends a command to a member without tracking the response. Returns the call number.
pub(crate) fn send(cx: &mut Context, member: MemberId, what: RemoteCommand) -> u64 {
    let id = cx.next_number();
    relay::send(cx, member, CallFrame::Request(RemoteRequest { id, what }));
    id
}

/// Returns the callee's timeout for a call whose deadline on this member is `until`.
pub(crate) fn time_for_call(cx: &Context, until: Instant) -> Duration {
    let left = until.since(cx.now.boot);
    left - GRACE.min(left / 4)
}

/// Starts an invocation that concerns this member itself rather than a node.
pub(crate) fn begin_own_invocation(cx: &mut Context, work: Work, until: Instant) -> InvocationId {
    let id = InvocationId(cx.next_number());
    let invocation = Invocation::of_member(&cx.name_of(cx.me), work);
    cx.out.push(Effect::Run { id, job: invocation, until });
    id
}
