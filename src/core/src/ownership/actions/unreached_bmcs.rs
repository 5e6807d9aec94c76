//! Keeps a sample of the BMCs that another member reaches and this one does not, and pings them until that has ended.
//!
//! From one member, a dead link and dead BMCs look alike. So the other member repeats its ping too. If no member
//! reaches a BMC, this one pings those that answered it last, to tell one dead BMC from a network that all have lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use collective_api::ActionResult;
use collective_nodes::attributes::Source;
use collective_planner::lookups::some_of;
use collective_planner::placement::election::Expressions;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::calls::encoding::{self, BmcPing};
use crate::calls::{Arrived, Calls};
use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::Ownership;
use crate::ownership::actions::Actions;
use crate::ownership::actions::audit::Duty;
use crate::ownership::actions::second_opinion::{NO_ANSWER, PING_WITHIN};

const SAMPLE_MAX: usize = 8;
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The sample, by node.
#[derive(Debug, Default)]
pub(super) struct UnreachedBmcs {
    sample: BTreeMap<NodeName, Sampled>,
    /// The BMCs that answered this member last, the latest one first.
    answered: VecDeque<BmcPing>,
    /// Those of them that have not answered a ping since a BMC was silent to all; none once any BMC has answered.
    silent: Option<BTreeSet<NodeName>>,
    calls: Calls<NodeName>,
    due: Option<Instant>,
}

#[derive(Debug)]
struct Sampled {
    ping: BmcPing,
    /// The member that has reached the BMC.
    witness: MemberId,
    /// Whether `collective.manager` keeps the node on this member.
    is_pinned: bool,
}

impl UnreachedBmcs {
    pub(super) fn add(&mut self, cx: &Context, ping: BmcPing, witness: MemberId, is_pinned: bool) {
        // Pinned nodes have their own share of the sample, because they stay uncontrollable and must be named.
        if self.sample.values().filter(|sampled| sampled.is_pinned == is_pinned).count() < SAMPLE_MAX {
            self.sample.insert(ping.node.clone(), Sampled { ping, witness, is_pinned });
            self.due.get_or_insert(cx.now.boot + PROBE_INTERVAL);
        }
    }

    /// Notes that a BMC has answered an action.
    pub(super) fn on_answer(&mut self, ping: BmcPing) {
        self.silent = None;
        self.answered.retain(|other| other.node != ping.node);
        self.answered.push_front(ping);
        self.answered.truncate(SAMPLE_MAX);
    }

    /// Notes that no member has reached a BMC.
    pub(super) fn on_silence(&mut self, cx: &Context) {
        self.silent.get_or_insert_default();
        self.due.get_or_insert(cx.now.boot);
    }

    pub(super) fn on_own_result(&mut self, node: &NodeName, result: &ActionResult) {
        if result.status == Some(0) {
            self.sample.remove(node);
            self.silent = None;
        } else if result.error.is_some() {
            // The node has no usable BMC address any more.
            self.sample.remove(node);
            self.answered.retain(|ping| ping.node != *node);
        } else if let Some(silent) = &mut self.silent {
            silent.insert(node.clone());
        }
    }

    /// Handles a response, if it is the result of a witness's ping.
    pub(super) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(node, results)) = self.calls.on_response(cx, from, response)
            && results.iter().any(|result| result.status == Some(NO_ANSWER))
        {
            self.sample.remove(&node);
        }
    }

    pub(super) const fn next_due(&self) -> Option<Instant> {
        self.due
    }
}

impl Actions {
    /// Names the nodes of the sample; none if it is empty.
    pub(crate) fn unreached_bmcs(&self) -> Option<String> {
        let sample = &self.unreached.sample;
        let (pinned, others): (Vec<_>, Vec<_>) = sample.keys().cloned().partition(|node| sample[node].is_pinned);
        if !pinned.is_empty() {
            Some(format!("{} cannot be controlled while collective.manager names it", some_of(&pinned)))
        } else if !others.is_empty() {
            Some(format!("for example {}", some_of(&others)))
        } else {
            None
        }
    }

    /// Names the BMCs that answered this member last, if there are several and all of them have fallen silent.
    pub(crate) fn silent_bmcs(&self) -> Option<String> {
        let silent = self.unreached.silent.as_ref()?;
        let nodes: Vec<_> = self.unreached.answered.iter().map(|ping| ping.node.clone()).collect();
        (nodes.len() > 1 && nodes.iter().all(|node| silent.contains(node)))
            .then(|| format!("it has tried {}", some_of(&nodes)))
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
        self.unreached.answered.retain(|ping| data.documents.node_exists(&ping.node));
        if self.unreached.silent.is_some() && self.unreached.answered.len() > 1 {
            for ping in self.unreached.answered.clone() {
                let duty = Duty::Probe(ping.node.clone());
                self.ping(cx, data, ping, duty);
            }
            self.unreached.due = Some(cx.now.boot + PROBE_INTERVAL);
        }
        self.unreached.calls.give_up(|_| true);
        let electorate = ownership.electorate(cx, data);
        for (node, Sampled { ping, witness, is_pinned }) in std::mem::take(&mut self.unreached.sample) {
            let election = ownership.verdict(cx, leases, data, &node, &electorate, &mut Expressions::default());
            let own = election.ranked.iter().find(|ranked| Some(&ranked.member) == cx.name.as_ref());
            // A member need not reach the BMC of a node for which it is no candidate.
            if let Some(own) = own
                && data.documents.node_exists(&node)
            {
                self.unreached.calls.begin(cx, witness, encoding::ping_bmc(ping.clone(), PING_WITHIN), node.clone());
                self.ping(cx, data, ping.clone(), Duty::Probe(node));
                self.unreached.add(cx, ping, witness, is_pinned && own.pinned);
            }
        }
    }
}
