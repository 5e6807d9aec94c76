//! Finds out whether the nodes that fail `alive` are down, or whether this member has lost their network.
//!
//! ```text
//!   alive fails ─> the standbys ping the node ─┬─ none reaches it ─> the node is down
//!                          ^                   └─ one does ─> this member pings again ─┬─ it answers ─> all is well
//!                          └──────────────────── a miss; several in a row are a fault ─┘
//! ```
//! The fault is only reported. A failover for it could undo one for an [unreachable BMC](super::second_opinion).

use std::collections::BTreeMap;
use std::time::Duration;

use collective_api::{ALIVE_ACTION, ActionResult};
use collective_nodes::attributes::Source;
use collective_planner::lookups::some_of;
use collective_protocols::fitness::Fault;
use collective_protocols::message::RemoteResponse;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::calls::encoding::{self, BmcPing};
use crate::calls::{Arrived, Calls};
use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::operations::actions::Actions;
use crate::operations::actions::audit::Duty;
use crate::operations::actions::second_opinion::{PING_WITHIN, standbys_to_ask};
use crate::ownership::Ownership;

const SAMPLE_MAX: usize = 8;
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// How many misses in a row are a fault. Fewer may be lost packets, or a node that reboots.
const MISSES_MIN: u32 = 3;
/// A node that was found to be down is examined again after this time at the earliest.
const DOWN_FOR: Duration = Duration::from_secs(15);

/// The nodes whose last `alive` has failed on this member.
#[derive(Debug, Default)]
pub(super) struct UnreachedNodes {
    /// Those that wait for a place in the sample.
    waiting: BTreeMap<NodeName, Waiting>,
    sample: BTreeMap<NodeName, Sampled>,
    calls: Calls<NodeName>,
    next_round_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// When no standby reached it either. The others go first, so that a dead rack does not hide them.
    down_at: Option<Instant>,
    /// Whether it has failed since.
    has_failed: bool,
}

#[derive(Debug, Default)]
struct Sampled {
    stage: Stage,
    misses: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    AwaitsRound,
    AwaitsStandbys,
    StandbyReaches,
    AwaitsOwnPing,
}

impl UnreachedNodes {
    /// Handles the result of `alive` on a node of this member.
    pub(super) fn on_alive(&mut self, now: Instant, node: &NodeName, result: &ActionResult) {
        if result.status == Some(0) {
            self.waiting.remove(node);
            self.sample.remove(node);
        } else if result.error.is_none() && !self.sample.contains_key(node) {
            self.waiting.entry(node.clone()).or_default().has_failed = true;
            self.next_round_at.get_or_insert(now);
        }
    }

    /// Handles a response, if it is the result of a standby's ping.
    pub(super) fn on_response(&mut self, cx: &mut Context, from: MemberId, response: &RemoteResponse) {
        if let Some(Arrived::Last(node, results)) = self.calls.on_response(cx, from, response)
            && results.first().is_some_and(|result| result.status == Some(0))
            && let Some(sampled) = self.sample.get_mut(&node)
            && sampled.stage == Stage::AwaitsStandbys
        {
            sampled.stage = Stage::StandbyReaches;
        }
    }

    /// Handles the result of the ping that this member has sent after a standby's success.
    pub(super) fn on_own_ping(&mut self, node: &NodeName, result: &ActionResult) {
        if result.status == Some(0) || result.error.is_some() {
            self.sample.remove(node);
        } else if let Some(sampled) = self.sample.get_mut(node)
            && sampled.stage == Stage::AwaitsOwnPing
        {
            *sampled = Sampled { stage: Stage::AwaitsRound, misses: sampled.misses.saturating_add(1) };
        }
    }

    /// Replaces the nodes that no standby has reached in the last round by waiting ones.
    fn renew_sample(&mut self, now: Instant) {
        self.calls.give_up(|_| true);
        for (node, sampled) in std::mem::take(&mut self.sample) {
            if sampled.stage == Stage::AwaitsStandbys {
                self.waiting.insert(node, Waiting { down_at: Some(now), has_failed: false });
            } else {
                self.sample.insert(node, sampled);
            }
        }

        let is_due = |waiting: &Waiting| waiting.has_failed && waiting.down_at.is_none_or(|at| at + DOWN_FOR <= now);
        let mut due: Vec<_> = self.waiting.iter().filter(|(_, waiting)| is_due(waiting)).collect();
        due.sort_by_key(|(_, waiting)| waiting.down_at);
        let chosen: Vec<_> = due.iter().take(SAMPLE_MAX - self.sample.len()).map(|(node, _)| (*node).clone()).collect();
        for node in chosen {
            self.waiting.remove(&node);
            self.sample.insert(node, Sampled::default());
        }
    }

    /// Returns the detail of the fault, if there is one.
    fn fault(&self) -> Option<String> {
        let missed = self.sample.iter().filter(|(_, sampled)| sampled.misses >= MISSES_MIN);
        let nodes: Vec<_> = missed.map(|(node, _)| node.clone()).collect();
        (!nodes.is_empty()).then(|| format!("for example {}", some_of(&nodes)))
    }

    pub(super) const fn next_due(&self) -> Option<Instant> {
        self.next_round_at
    }
}

impl Actions {
    /// Sends the pings that are due, and updates this member's fault.
    pub(super) fn probe_unreached_nodes(
        &mut self,
        cx: &mut Context,
        leases: &Leases,
        data: &Data,
        ownership: &Ownership,
    ) {
        let Some(next_round_at) = self.unreached_nodes.next_round_at else { return };
        if next_round_at <= cx.now.boot {
            self.begin_round_of_pings(cx, leases, data, ownership);
        }

        let mut reached = Vec::new();
        for (node, sampled) in &mut self.unreached_nodes.sample {
            if sampled.stage == Stage::StandbyReaches {
                sampled.stage = Stage::AwaitsOwnPing;
                reached.push(node.clone());
            }
        }
        for node in reached {
            self.ping(cx, data, ping_of(&node), Duty::PingNode(node));
        }
        cx.fitness.set(Fault::NodesUnreachable, self.unreached_nodes.fault());
    }

    fn begin_round_of_pings(&mut self, cx: &mut Context, leases: &Leases, data: &Data, ownership: &Ownership) {
        let unreached = &mut self.unreached_nodes;
        // A member need not reach the nodes of others, so a drain ends the fault.
        let is_own = |node: &NodeName| ownership.token(node).is_some() && data.documents.node_exists(node);
        unreached.waiting.retain(|node, _| is_own(node));
        unreached.sample.retain(|node, _| is_own(node));
        unreached.renew_sample(cx.now.boot);

        for (node, sampled) in unreached.sample.iter_mut().filter(|(_, sampled)| sampled.stage == Stage::AwaitsRound) {
            sampled.stage = Stage::AwaitsStandbys;
            let Some(standbys) = ownership.standbys(cx, leases, data, node) else { continue };
            for (member, _) in standbys_to_ask(cx, &standbys) {
                unreached.calls.begin(cx, member, encoding::ping_bmc(ping_of(node), PING_WITHIN), node.clone());
            }
        }

        let has_work = !unreached.sample.is_empty() || unreached.waiting.values().any(|waiting| waiting.has_failed);
        unreached.next_round_at = has_work.then(|| cx.now.boot + ROUND_INTERVAL);
    }
}

fn ping_of(node: &NodeName) -> BmcPing {
    BmcPing { node: node.clone(), action: ALIVE_ACTION.to_owned(), arguments: Vec::new() }
}
