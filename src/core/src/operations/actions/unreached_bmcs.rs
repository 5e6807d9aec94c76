//! Keeps a sample of the BMCs that another member reaches and this one does not, and pings them until that has ended.
//!
//! From one member, a dead link and dead BMCs look alike. So the other member repeats its ping too. Whether this
//! member misses only these BMCs or all is for the [survey](super::bmc_survey) to find out.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::ActionResult;
use collective_nodes::attributes::Source;
use collective_planner::lookups::some_of;
use collective_protocols::election::{ElectionResult, Expressions, Ranked};
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::safeguards::ALL_BMCS_MISSED;
use collective_types::time::Instant;

use crate::calls::encoding::{self, BmcPing};
use crate::calls::{Arrived, Calls};
use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::operations::actions::Actions;
use crate::operations::actions::audit::Duty;
use crate::operations::actions::second_opinion::{NO_ANSWER, PING_WITHIN};
use crate::ownership::Ownership;

const SAMPLE_MAX: usize = 8;
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The sample, by node.
#[derive(Debug, Default)]
pub(super) struct UnreachedBmcs {
    sample: BTreeMap<NodeName, Sampled>,
    calls: Calls<NodeName>,
    due: Option<Instant>,
}

#[derive(Debug)]
struct Sampled {
    ping: BmcPing,
    /// The member that has reached the BMC.
    witness: MemberId,
    /// Whether it still does. If not, the BMC stays in the sample only while this member reaches none at all.
    is_witnessed: bool,
    /// Whether `collective.manager` keeps the node on this member.
    is_pinned: bool,
}

impl UnreachedBmcs {
    pub(super) fn add(&mut self, cx: &Context, ping: BmcPing, witness: MemberId, is_pinned: bool) {
        self.sample.retain(|_, sampled| sampled.is_witnessed);
        // Pinned nodes have their own share of the sample, because they stay uncontrollable and must be named.
        if self.sample.values().filter(|sampled| sampled.is_pinned == is_pinned).count() < SAMPLE_MAX {
            self.sample.insert(ping.node.clone(), Sampled { ping, witness, is_witnessed: true, is_pinned });
            self.due.get_or_insert(cx.now.boot + PROBE_INTERVAL);
        }
    }

    pub(super) fn on_own_result(&mut self, node: &NodeName, result: &ActionResult) {
        // An error means that the node has no usable BMC address any more.
        if result.status == Some(0) || result.error.is_some() {
            self.sample.remove(node);
        }
    }

    /// Handles a response, if it is the result of a witness's ping.
    pub(super) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(node, results)) = self.calls.on_response(cx, from, response)
            && let Some(sampled) = self.sample.get_mut(&node)
        {
            match results.first().and_then(|result| result.status) {
                Some(0) => sampled.is_witnessed = true,
                Some(NO_ANSWER) => sampled.is_witnessed = false,
                // The witness could not try.
                _ => {}
            }
        }
    }

    /// Returns the BMCs that another member reaches now, by node.
    fn witnessed(&self) -> impl Iterator<Item = (&NodeName, &Sampled)> {
        self.sample.iter().filter(|(_, sampled)| sampled.is_witnessed)
    }

    fn has_witness(&self) -> bool {
        self.witnessed().next().is_some()
    }

    pub(super) const fn next_due(&self) -> Option<Instant> {
        self.due
    }
}

impl Actions {
    /// Names the nodes of the sample; none if it is empty.
    pub(crate) fn unreached_bmcs(&self) -> Option<String> {
        let sample = &self.unreached.sample;
        let nodes = self.unreached.witnessed().map(|(node, _)| node.clone());
        let (pinned, others): (Vec<_>, Vec<_>) = nodes.partition(|node| sample[node].is_pinned);
        let named = if !pinned.is_empty() {
            format!("{} cannot be controlled while collective.manager names it", some_of(&pinned))
        } else if !others.is_empty() {
            format!("for example {}", some_of(&others))
        } else {
            return None;
        };
        let extent = if self.lacks_bmcs() { "; it reaches no BMC at all, and gets no further nodes" } else { "" };
        Some(named + extent)
    }

    /// Returns whether this member reaches none of the BMCs that it has tried, although another member reaches one.
    pub(crate) fn lacks_bmcs(&self) -> bool {
        self.unreached.has_witness() && ALL_BMCS_MISSED.requires(!self.survey.silent().is_empty())
    }

    /// Names the BMCs that this member has tried, if there are several and no member is known to reach any of them.
    pub(crate) fn silent_bmcs(&self) -> Option<String> {
        let silent = self.survey.silent();
        (silent.len() > 1 && !self.unreached.has_witness()).then(|| format!("it has tried {}", some_of(silent)))
    }

    /// Continues the survey of the BMCs, while it can have a consequence.
    pub(crate) fn survey_bmcs(&mut self, cx: &mut Context, leases: &Leases, data: &Data, ownership: &Ownership) {
        // If no BMC has ever answered anybody, the nodes are not installed yet, and this member has lost nothing.
        if self.unreached.sample.is_empty() && !self.survey.has_had_answer() {
            return self.survey.end();
        }

        let mut electorate = None;
        let mut expressions = Expressions::default();
        let pings = self.survey.update(cx.now.boot, data, |node| {
            let electorate = electorate.get_or_insert_with(|| ownership.electorate(cx, data));
            own_rank(cx, ownership.verdict(cx, leases, data, node, electorate, &mut expressions)).is_some()
        });
        for ping in pings {
            self.ping(cx, data, ping.clone(), Duty::Survey(ping));
        }
    }

    /// Pings the BMCs of the sample, when that is due.
    pub(crate) fn probe_unreached_bmcs(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        data: &Data,
        ownership: &Ownership,
    ) {
        if self.unreached.due.take_if(|due| *due <= cx.now.boot).is_none() {
            return;
        }
        self.unreached.calls.give_up(|_| true);
        let electorate = ownership.electorate(cx, data);
        for (node, sampled) in std::mem::take(&mut self.unreached.sample) {
            // A member without its BMC network must be found out again when the BMCs return for the others.
            if !sampled.is_witnessed && self.survey.silent().is_empty() {
                continue;
            }
            let election = ownership.verdict(cx, leases, data, &node, &electorate, &mut Expressions::default());
            // A member need not reach the BMC of a node for which it is no candidate.
            if let Some(own) = own_rank(cx, election)
                && data.documents.node_exists(&node)
            {
                let question = encoding::ping_bmc(sampled.ping.clone(), PING_WITHIN);
                self.unreached.calls.begin(cx, sampled.witness, question, node.clone());
                self.ping(cx, data, sampled.ping.clone(), Duty::Probe(node.clone()));
                self.unreached.sample.insert(node, Sampled { is_pinned: sampled.is_pinned && own.pinned, ..sampled });
                self.unreached.due = Some(cx.now.boot + PROBE_INTERVAL);
            }
        }
    }
}

/// Returns this member's place in an election; none if it is no candidate.
fn own_rank(cx: &Context, election: ElectionResult) -> Option<Ranked> {
    election.ranked.into_iter().find(|ranked| Some(&ranked.member) == cx.name.as_ref())
}
