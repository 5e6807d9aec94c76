//! Records the members from which a node has failed over recently, and ranks the standbys that could take it next.
//!
//! A manager adds itself to a node's history when it hands the node over because of a failure. Later managers skip the
//! members in that history for an exponential backoff, so a node that fails everywhere does not flap. Failback and
//! rebalancing respect the history, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_db::internal_keys::SERVICE_FAILURES;
use collective_db::{Entity, Put};
use collective_protocols::election::{Expressions, Reason};
use collective_types::name::{MemberName, NodeName};
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::data::Data;
use crate::leases::Leases;
use crate::ownership::Ownership;

/// How long a member is skipped after its first failure, and how often that time doubles with further failures.
const BACKOFF: Duration = Duration::from_secs(60);
const DOUBLINGS_MAX: u32 = 4;
/// How long a failure stays in the history. Until then, no automatic move takes a healthy service to that member.
const EXPIRES_AFTER: Duration = Duration::from_hours(1);

/// The failures of a node's services on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Failures {
    /// The wall-clock time of the last failover from this member.
    at_ms: u64,
    /// The number of failovers from this member since the services were last healthy anywhere.
    count: u32,
}

impl Failures {
    /// The clock of the member that recorded it may be ahead.
    const fn age(self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms.abs_diff(self.at_ms))
    }

    fn is_backing_off(self, now_ms: u64) -> bool {
        self.count > 0 && self.age(now_ms) < BACKOFF * 2_u32.pow((self.count - 1).min(DOUBLINGS_MAX))
    }
}

/// The members on which the services of a node have failed recently, by member ID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailureHistory(BTreeMap<String, Failures>);

impl FailureHistory {
    pub(crate) fn of(cx: &Context, data: &Data, node: &NodeName) -> Self {
        let text = data.documents.get(&Entity::Node(node.clone()), SERVICE_FAILURES);
        let mut history: Self = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        history.0.retain(|_, failures| failures.age(cx.now.wall.0) < EXPIRES_AFTER);
        history
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, cx: &Context, member: &MemberName) -> bool {
        self.get(cx, member).is_some()
    }

    fn get(&self, cx: &Context, member: &MemberName) -> Option<Failures> {
        self.0.get(&cx.roster.by_name(member)?.id.to_string()).copied()
    }

    /// Counts a failover away from this member.
    pub(crate) fn add_own_failure(&mut self, cx: &Context) {
        let now_ms = cx.now.wall.0;
        let own = self.0.entry(cx.me.to_string()).or_insert(Failures { at_ms: now_ms, count: 0 });
        *own = Failures { at_ms: now_ms, count: own.count.saturating_add(1) };
    }

    /// Forgets the failures of this member, and ends the backoff of all others.
    pub(crate) fn end_backoff(&mut self, cx: &Context) {
        self.0.remove(&cx.me.to_string());
        self.0.values_mut().for_each(|failures| failures.count = 0);
    }

    /// Returns the value that stores this history.
    pub(crate) fn put(&self, node: &NodeName) -> Put {
        let value = if self.is_empty() { None } else { serde_json::to_string(self).ok() };
        Put { entity: Entity::Node(node.clone()), attribute: SERVICE_FAILURES.into(), value }
    }
}

/// The other candidates that are available for a node of this member, the best first.
#[derive(Debug)]
pub(crate) struct Standbys {
    pub(crate) eligible: Vec<MemberName>,
    /// The members from which the node has failed over too recently.
    pub(crate) backing_off: Vec<MemberName>,
    /// Whether `collective.manager` names this member.
    pub(crate) is_pinned: bool,
}

impl Ownership {
    /// Returns the standbys of a node; none unless this member manages it and is to keep it.
    pub(crate) fn standbys(&self, cx: &Context, leases: &Leases, data: &Data, node: &NodeName) -> Option<Standbys> {
        let electorate = self.electorate(cx, data);
        let election = self.verdict(cx, leases, data, node, &electorate, &mut Expressions::default());
        if !self.is_acting(node) || election.desired != cx.name {
            return None;
        }

        let history = FailureHistory::of(cx, data, node);
        // The election may pass over a member that reaches no other BMC, but is the only one to reach this node.
        let usable: BTreeSet<_> =
            electorate.available().filter(|name| !electorate.fitness(name).is_disabled()).collect();
        let mut others: Vec<_> = election
            .ranked
            .into_iter()
            .filter(|ranked| usable.contains(&ranked.member) && Some(&ranked.member) != cx.name.as_ref())
            .map(|ranked| ranked.member)
            .collect();
        // Among equally fit members, those without failures come first, by rank; then the one with the oldest failure.
        others
            .sort_by_key(|member| (electorate.fitness(member), history.get(cx, member).map(|failures| failures.at_ms)));
        let (backing_off, eligible) = others
            .into_iter()
            .partition(|member| history.get(cx, member).is_some_and(|failures| failures.is_backing_off(cx.now.wall.0)));
        Some(Standbys { eligible, backing_off, is_pinned: election.reason == Reason::Pinned })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backoff_doubles_up_to_a_limit() {
        for (count, minutes) in [(1, 1), (2, 2), (5, 16), (u32::MAX, 16)] {
            let failures = Failures { at_ms: 0, count };
            assert!(failures.is_backing_off(minutes * 60_000 - 1), "{count}");
            assert!(!failures.is_backing_off(minutes * 60_000), "{count}");
        }
        assert!(!Failures { at_ms: 0, count: 0 }.is_backing_off(0));
    }
}
