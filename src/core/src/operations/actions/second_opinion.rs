//! Asks other candidates for a second opinion when this member cannot reach a BMC, and moves the node to one that can.
//!
//! ```text
//!   no login ─> this member and some standbys ping the BMC
//!                 ├─ only a standby reaches it ─> this member pings again, in vain ─> hand over, run it there
//!                 └─ otherwise ─> the failure, with what was found
//! ```
//! A ping needs no login and changes nothing, so it needs no claim. This member pings too, because the BMC may only
//! have been restarting. Its failure counts only if the ping began after the standby's success, because the ports of a
//! switch that reboots return at different moments.
//!
//! The move is a [failover](crate::operations::service_failover), whose backoff prevents flapping.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{ActionResult, ErrorCode, Refusal};
use collective_planner::actions::attributes_for_invocation;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

use crate::calls::encoding::{self, BmcPing, Task};
use crate::calls::{Arrived, Calls};
use crate::context::Context;
use crate::data::Data;
use crate::event::{Effect, Invocation, InvocationId, Work};
use crate::leases::Leases;
use crate::operations::actions::audit::Duty;
use crate::operations::actions::{Actions, is_leaving};
use crate::operations::service_failover::failing_over;
use crate::operations::services::Services;
use crate::operations::states::States;
use crate::ownership::Ownership;
use crate::ownership::failure_history::Standbys;

/// How many standbys are asked.
const ASKED_MAX: usize = 5;
/// How long the pings may take. One takes two seconds without an answer.
pub(super) const PING_WITHIN: Duration = Duration::from_secs(6);
/// How long after a standby's success this member pings again. Its own switch port may return this much later.
const RECHECK_AFTER: Duration = Duration::from_secs(2);
/// The exit status of a ping without an answer.
pub(super) const NO_ANSWER: i32 = 69;

/// The invocations whose results wait for a second opinion. They keep their slots meanwhile, which limits the number of
/// pings.
#[derive(Debug, Default)]
pub(super) struct SecondOpinions {
    inquiries: BTreeMap<InvocationId, Inquiry>,
    calls: Calls<InvocationId>,
}

#[derive(Debug)]
struct Inquiry {
    /// The result of the invocation that did not reach the BMC.
    result: ActionResult,
    /// This member and the standbys that were asked; empty until they are.
    findings: BTreeMap<MemberName, Finding>,
    recheck: Recheck,
    until: Instant,
}

/// The state of this member's second ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recheck {
    Unneeded,
    Due(Instant),
    Begun,
}

impl Inquiry {
    /// Schedules the second ping once only a standby has reached the BMC. Returns whether to send it now.
    fn update_recheck(&mut self, cx: &Context) -> bool {
        let me = cx.name_of(cx.me);
        if self.findings.get(&me) == Some(&Finding::Reaches) {
            self.recheck = Recheck::Unneeded;
            return false;
        }

        match self.recheck {
            Recheck::Unneeded if witness(cx, &self.findings).is_some() => {
                self.recheck = Recheck::Due(cx.now.boot + RECHECK_AFTER);
                false
            }
            Recheck::Due(at) if at <= cx.now.boot => {
                self.recheck = Recheck::Begun;
                self.findings.insert(me, Finding::Pending);
                self.until = cx.now.boot + PING_WITHIN;
                true
            }
            _ => false,
        }
    }

    fn is_open(&self, now: Instant) -> bool {
        let is_pending = self.findings.values().any(|finding| *finding == Finding::Pending);
        matches!(self.recheck, Recheck::Due(_)) || (is_pending && now < self.until)
    }

    const fn next_due(&self) -> Instant {
        if let Recheck::Due(at) = self.recheck { at } else { self.until }
    }
}

/// The result of one member's check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    Pending,
    Reaches,
    NoAnswer,
    /// The member could not run the check.
    Unknown,
}

/// The conclusion from all results.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    MoveTo(MemberName),
    /// The node stays. This is added to the error.
    Stay(Option<String>),
}

impl SecondOpinions {
    /// Holds back the result of an invocation that did not reach its BMC.
    pub(super) fn begin(&mut self, cx: &Context, id: InvocationId, result: ActionResult) {
        let until = cx.now.boot + PING_WITHIN;
        self.inquiries.insert(id, Inquiry { result, findings: BTreeMap::new(), recheck: Recheck::Unneeded, until });
    }

    /// Handles the result of this member's first ping, whose failure must not pass for that of the second.
    pub(super) fn on_first_ping(&mut self, cx: &Context, id: InvocationId, result: &ActionResult) {
        let is_superseded = self.inquiries.get(&id).is_some_and(|inquiry| inquiry.recheck == Recheck::Begun);
        if result.status == Some(0) || !is_superseded {
            self.note(id, cx.name_of(cx.me), Some(result));
        }
    }

    /// Handles the result of a member's ping.
    pub(super) fn note(&mut self, id: InvocationId, member: MemberName, result: Option<&ActionResult>) {
        let finding = match result.and_then(|result| result.status) {
            Some(0) => Finding::Reaches,
            Some(NO_ANSWER) => Finding::NoAnswer,
            _ => Finding::Unknown,
        };
        if let Some(inquiry) = self.inquiries.get_mut(&id)
            && inquiry.findings.get(&member) != Some(&Finding::Reaches)
        {
            inquiry.findings.insert(member, finding);
        }
    }

    /// Handles a response, if it is the result of a ping.
    pub(super) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(id, results)) = self.calls.on_response(cx, from, response) {
            self.note(id, cx.name_of(from), results.first());
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.inquiries.values().map(Inquiry::next_due).min()
    }
}

impl Actions {
    /// Pings a BMC or a node for its manager.
    pub(crate) fn on_ping_call(&mut self, cx: &mut Context, data: &Data, from: MemberId, call: u64, ping: BmcPing) {
        self.ping(cx, data, ping, Duty::Call(from, call));
    }

    pub(super) fn ping(&mut self, cx: &mut Context, data: &Data, ping: BmcPing, duty: Duty) {
        let BmcPing { node, action, arguments } = ping;
        let id = InvocationId(cx.next_number());
        let attributes = attributes_for_invocation(data.documents.values(), &node, || data.keyring(cx.me));
        let invocation = Invocation::new(node, Work::PingBmc { action, arguments }, String::new(), attributes);
        self.duties.insert(id, duty);
        cx.out.push(Effect::Run { id, job: invocation, until: cx.now.boot + PING_WITHIN });
    }

    /// Sends the pings that are due, for BMCs and for nodes, and concludes the inquiries that are complete.
    pub(crate) fn update_second_opinions(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        data: &mut Data,
        ownership: &mut Ownership,
        services: &Services,
        states: &mut States,
    ) {
        self.probe_unreached_nodes(cx, leases, data, ownership);

        let mut puts = Vec::new();
        for (id, mut inquiry) in std::mem::take(&mut self.second_opinions.inquiries) {
            if inquiry.update_recheck(cx)
                && let Some(ping) = self.invocations.get(&id).and_then(|running| self.ping_for(id, &running.name))
            {
                self.ping(cx, data, ping, Duty::Recheck(id));
            }
            if inquiry.is_open(cx.now.boot) {
                self.second_opinions.inquiries.insert(id, inquiry);
                continue;
            }
            self.second_opinions.calls.give_up(|call| call.purpose == id);
            // The invocation is gone if its client is.
            let Some(node) = self.invocations.get(&id).map(|invocation| invocation.name.clone()) else { continue };
            // Another invocation on the node may have found out first.
            let standbys =
                if is_leaving(ownership, services, &node) { None } else { ownership.standbys(cx, leases, data, &node) };
            let Some(standbys) = standbys else {
                self.finish_invocation(cx, id, for_next_manager(inquiry.result), states);
                continue;
            };
            if inquiry.findings.is_empty() {
                inquiry.findings = self.ask_standbys(cx, data, id, &node, &standbys);
                if !inquiry.findings.is_empty() {
                    self.second_opinions.inquiries.insert(id, inquiry);
                    continue;
                }
            }
            if inquiry.findings.get(&cx.name_of(cx.me)) != Some(&Finding::Reaches)
                && let Some(ping) = self.ping_for(id, &node)
            {
                self.survey.begin(ping.clone());
                if let Some(witness) = witness(cx, &inquiry.findings) {
                    self.unreached.add(cx, ping, witness, standbys.is_pinned);
                }
            }
            let mut result = inquiry.result;
            match decide(&cx.name_of(cx.me), &inquiry.findings, &standbys) {
                Verdict::MoveTo(successor) => {
                    puts.extend(failing_over(cx, data, ownership, &node, &successor));
                    result = for_next_manager(result);
                }
                Verdict::Stay(Some(remark)) => add_to_error(&mut result, &remark),
                Verdict::Stay(None) => {}
            }
            self.finish_invocation(cx, id, result, states);
        }
        if !puts.is_empty() {
            data.write_in_background(cx, puts);
        }
    }

    /// Returns the ping of the BMC that an invocation has called.
    pub(super) fn ping_for(&self, id: InvocationId, node: &NodeName) -> Option<BmcPing> {
        let batch = self.batches.get(&self.invocations.get(&id)?.batch)?;
        let Task::Run { action, arguments } = batch.task.clone() else { return None };
        Some(BmcPing { node: node.clone(), action, arguments })
    }

    /// Lets this member and some standbys ping the BMC of an invocation. Returns who was asked; nobody if there is no
    /// standby.
    fn ask_standbys(
        &mut self,
        cx: &mut Context,
        data: &Data,
        id: InvocationId,
        node: &NodeName,
        standbys: &Standbys,
    ) -> BTreeMap<MemberName, Finding> {
        let mut findings = BTreeMap::new();
        let Some(ping) = self.ping_for(id, node) else { return findings };
        for (member, name) in standbys_to_ask(cx, standbys) {
            self.second_opinions.calls.begin(cx, member, encoding::ping_bmc(ping.clone(), PING_WITHIN), id);
            findings.insert(name, Finding::Pending);
        }
        if !findings.is_empty() {
            findings.insert(cx.name_of(cx.me), Finding::Pending);
            self.ping(cx, data, ping, Duty::Ping(id));
        }
        findings
    }
}

/// Returns the standbys that are asked for a ping, the best first.
pub(super) fn standbys_to_ask(cx: &Context, standbys: &Standbys) -> Vec<(MemberId, MemberName)> {
    let names = standbys.eligible.iter().chain(&standbys.backing_off).take(ASKED_MAX);
    names.filter_map(|name| Some((cx.roster.by_name(name)?.id, name.clone()))).collect()
}

/// Returns a member that reaches the BMC.
fn witness(cx: &Context, findings: &BTreeMap<MemberName, Finding>) -> Option<MemberId> {
    let (name, _) = findings.iter().find(|(_, finding)| **finding == Finding::Reaches)?;
    cx.roster.by_name(name).map(|member| member.id)
}

fn decide(me: &MemberName, findings: &BTreeMap<MemberName, Finding>, standbys: &Standbys) -> Verdict {
    // A ping that has not ended in time has failed, for example because the name server does not answer.
    if matches!(findings.get(me), None | Some(Finding::Reaches)) {
        return Verdict::Stay(None);
    }
    let reaches = |member: &&MemberName| findings.get(*member) == Some(&Finding::Reaches);
    let remark = match (standbys.eligible.iter().find(reaches), findings.keys().find(reaches)) {
        (_, Some(other)) if standbys.is_pinned => {
            format!("{other} reaches it, but collective.manager pins the node to {me}")
        }
        (Some(successor), _) => return Verdict::MoveTo(successor.clone()),
        (None, Some(other)) => format!("{other} reaches it, but the node cannot move there yet"),
        (None, None) => {
            let (silent, unknown): (Vec<_>, Vec<_>) =
                findings.keys().partition(|member| *member == me || findings[*member] == Finding::NoAnswer);
            let list = |members: &[&MemberName]| members.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(", ");
            let untried =
                if unknown.is_empty() { String::new() } else { format!("; {} could not try", list(&unknown)) };
            format!("no member reaches it (tried from {}{untried})", list(&silent))
        }
    };
    Verdict::Stay(Some(remark))
}

/// Returns the result that causes an action to be rerouted. That is safe, because nothing was sent to the BMC.
fn for_next_manager(result: ActionResult) -> ActionResult {
    let message = "the BMC does not answer the manager, and the node is moving to another member";
    ActionResult::not_run(result.node, result.manager, Refusal::new(ErrorCode::TryAgain, message, "try again"))
}

/// Extends the last line of standard error, which clients and monitors show as the cause.
fn add_to_error(result: &mut ActionResult, remark: &str) {
    if let Some(line) = result.stderr.last().and_then(|index| result.output.get_mut(*index)) {
        *line = format!("{line}; {remark}");
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::{NoAnswer, Pending, Reaches, Unknown};
    use super::*;

    #[test]
    fn a_node_moves_only_if_this_member_fails_and_an_eligible_standby_succeeds() {
        let [a, b, c] = ["a", "b", "c"].map(|name| MemberName::new(name).expect("a name"));
        let stay = |remark: &str| Verdict::Stay(Some(remark.to_owned()));
        for (found, is_pinned, expected) in [
            ([NoAnswer, Reaches, Reaches], false, Verdict::MoveTo(c.clone())),
            ([Reaches, Reaches, Reaches], false, Verdict::Stay(None)),
            ([Pending, Reaches, Reaches], false, Verdict::MoveTo(c.clone())),
            ([Unknown, NoAnswer, Reaches], false, Verdict::MoveTo(c.clone())),
            ([NoAnswer, NoAnswer, Reaches], true, stay("c reaches it, but collective.manager pins the node to a")),
            ([NoAnswer, Reaches, NoAnswer], false, stay("b reaches it, but the node cannot move there yet")),
            ([NoAnswer, NoAnswer, NoAnswer], false, stay("no member reaches it (tried from a, b, c)")),
            ([NoAnswer, Unknown, Pending], false, stay("no member reaches it (tried from a; b, c could not try)")),
        ] {
            let standbys = Standbys { eligible: vec![c.clone()], backing_off: vec![b.clone()], is_pinned };
            let findings = [a.clone(), b.clone(), c.clone()].into_iter().zip(found).collect();
            assert_eq!(decide(&a, &findings, &standbys), expected, "{found:?}");
        }
    }
}
