//! Computes how many members may fail, and why nodes have no manager. The cost grows with the number of distinct
//! candidate sets, not with the number of nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{Check, Health, Severity, SiteState, SiteStatus, Standing, Tolerance, Unmanaged, Votes, WeakSpot};
use collective_nodes::schema::{CANDIDATES, MANAGER, SINGLE_MANAGER};
use collective_nodes::{attributes, noderange};
use collective_planner::placement::coverage::Allowed;
use collective_planner::placement::reach::PartialOutage;
use collective_protocols::election::Expressions;
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName};

use crate::ownership::candidates::is_draining;
use crate::view::CoreView;

/// The maximum number of critical member sets that are listed.
const WEAK_NAMED: usize = 3;
/// How long a failover may last. It usually takes one or two leases.
const FAILOVER_WITHIN: Duration = Duration::from_secs(30);

impl CoreView<'_> {
    /// Returns whether this member runs elections, and so knows which members can manage nodes.
    fn elects(&self) -> bool {
        self.leases.standing == Standing::Seated && self.is_quorate(self.cx.now.boot)
    }

    /// Returns the members that can manage nodes now.
    fn able_members(&self) -> BTreeSet<MemberId> {
        let electorate = self.ownership.electorate(self.cx, self.data);
        electorate.available().filter_map(|name| Some(electorate.candidate(name)?.id)).collect()
    }

    /// Returns how many servers may fail besides those that are `lost`, which leave these votes, and how many nodes
    /// lose their last manager with those. None without quorum, and until all nodes were elected.
    pub(super) fn tolerance(&self, votes: Votes, lost: &BTreeSet<MemberId>) -> Option<(Tolerance, usize)> {
        let cover = self.ownership.cover()?;
        if !(self.elects() && votes.quorate) || cover.nodes() != self.data.documents.nodes().count() {
            return None;
        }
        let mut able = self.able_members();
        able.retain(|id| self.peers.condition(self.cx, *id).fitness.is_dependable());
        let mut reach = self.leases.carrying_reach(self.cx, self.peers).without(lost);
        // The members of a site manage its nodes without the collective's voters.
        reach.unreached.retain(|id, _| self.cx.roster.sites().of_member(*id).is_none());
        let without_quorum = reach.without_quorum();
        let (outages, mut servers) = reach.partial_outages(votes.failure_tolerance);
        let mut stranded = 0;
        // Count the nodes of each smallest set of remaining candidates.
        let mut smallest: BTreeMap<Vec<MemberId>, usize> = BTreeMap::new();
        let mut accepted = Vec::new();
        for (allowed, nodes) in cover.kinds() {
            let now = || allowed.members().iter().copied().filter(|id| able.contains(id));
            let left: Vec<_> = now().filter(|id| !lost.contains(id) && !without_quorum.contains(id)).collect();
            if left.is_empty() {
                stranded += now().next().map_or(0, |_| nodes);
                continue;
            }
            let mut fatal_sets = fatal_outages(&left, &outages, servers);
            if matches!(allowed, Allowed::AcceptedSingle(_)) {
                fatal_sets.retain(|fatal| !fatal.contains(&left[0]));
                accepted.push(WeakSpot { members: self.names_of(left), nodes });
            } else {
                fatal_sets.insert(left);
            }
            for fatal in fatal_sets {
                let spare = fatal.len() - 1;
                if spare < servers {
                    servers = spare;
                    smallest.clear();
                }
                if spare == servers && spare < votes.failure_tolerance {
                    *smallest.entry(fatal).or_default() += nodes;
                }
            }
        }
        let spot = |(members, nodes): (Vec<_>, _)| WeakSpot { members: self.names_of(members), nodes };
        let mut weakest: Vec<_> = smallest.into_iter().map(spot).collect();
        weakest.sort_by(|a, b| b.nodes.cmp(&a.nodes).then_with(|| a.members.cmp(&b.members)));
        let more_weak = weakest.len().saturating_sub(WEAK_NAMED);
        weakest.truncate(WEAK_NAMED);
        accepted.sort_by(|a, b| a.members.cmp(&b.members));
        Some((Tolerance { servers, weakest, more_weak, accepted }, stranded))
    }

    /// Returns the alert for nodes that only one member may manage, if they lower the failure tolerance.
    pub(super) fn nodes_without_standby(&self) -> Option<Health> {
        if !self.elects() || self.votes().failure_tolerance == 0 {
            return None;
        }
        let able = self.able_members();
        let mut members = Vec::new();
        let mut nodes = 0;
        for (allowed, number) in self.ownership.cover()?.kinds() {
            if let Allowed::Members(only) = allowed
                && let [member] = only[..]
                && able.contains(&member)
                // A site with one member has no standby by design.
                && self.cx.roster.sites().of_member(member).is_none_or(|site| site.members.len() > 1)
            {
                members.push(member);
                nodes += number;
            }
        }
        if nodes == 0 {
            return None;
        }
        let have = if nodes == 1 { "has" } else { "have" };
        let outside = members.iter().find(|id| self.cx.roster.sites().of_member(**id).is_none());
        let site = outside.map(|id| {
            let member = self.cx.name_of(*id);
            format!(
                "; to keep control during a partition: collective site add NAME --members {member} --nodes NODERANGE"
            )
        });
        let message =
            format!("{} {have} no standby manager ({})", count(nodes, "node"), folded(&self.names_of(members)));
        let hint = format!(
            "Add a second candidate, or accept the risk: collective attrib NODERANGE {SINGLE_MANAGER}=true{}",
            site.unwrap_or_default()
        );
        Some(Check::NoStandby.finding(message, hint))
    }

    /// Returns the names of members, in natural order.
    pub(super) fn names_of(&self, ids: impl IntoIterator<Item = MemberId>) -> Vec<MemberName> {
        let mut names: Vec<_> = ids.into_iter().map(|id| self.cx.name_of(id)).collect();
        names.sort();
        names
    }

    /// Returns whether the elected managers have had enough time to take over their nodes.
    pub(crate) fn is_failover_overdue(&self) -> bool {
        self.ownership.last_placement_change() + FAILOVER_WITHIN <= self.cx.now.boot && !self.ownership.is_behind()
    }

    /// Returns why nodes have no manager, if `managed` have one, and the alert for that.
    pub(super) fn unmanaged(&self, managed: usize, sites: &[SiteStatus]) -> (Unmanaged, Option<Health>) {
        let nodes = self.data.documents.nodes().count();
        if managed >= nodes || !self.elects() {
            return Default::default();
        }
        let (able, cover) = (self.able_members(), self.ownership.cover());
        // A site has its own alerts.
        let is_partitioned = |id: &MemberId| {
            let name = self.cx.name_of(*id);
            sites.iter().any(|site| site.state == SiteState::Unreachable && site.members.contains(&name))
        };
        let mut found = Unmanaged::default();
        let mut causes = Vec::new();
        for (allowed, count) in cover.iter().flat_map(|cover| cover.kinds()) {
            match allowed {
                _ if allowed.members().iter().any(|id| able.contains(id) || is_partitioned(id)) => continue,
                Allowed::Members(_) | Allowed::AcceptedSingle(_) | Allowed::NoLonger => found.stranded += count,
                Allowed::NotYet => found.unassigned += count,
                Allowed::Parked => found.parked += count,
            }
            causes.extend((*allowed != Allowed::Parked).then_some((allowed, count)));
        }
        // The numbers that other members publish may be older than the elections here.
        found.moving = nodes - managed;
        for count in [&mut found.parked, &mut found.unassigned, &mut found.stranded] {
            *count = found.moving.min(*count);
            found.moving -= *count;
        }
        let missing = nodes - managed - found.parked;
        if missing == 0 {
            return (found, None);
        }
        let is_overdue = self.is_failover_overdue();
        if is_overdue {
            found.stranded += std::mem::take(&mut found.moving);
        }
        let worst = causes.into_iter().min_by_key(|(allowed, count)| (**allowed == Allowed::NotYet, Reverse(*count)));
        let (cause, hint) = match worst.and_then(|(allowed, count)| Some((allowed, count, cover?.example(allowed)?))) {
            Some((allowed, count, node)) if !allowed.members().is_empty() => {
                self.awaited_members(allowed.members(), count, node)
            }
            Some((.., node)) => self.lack_of_candidates(node),
            None if cover.is_none_or(|cover| cover.nodes() < nodes) => {
                ("this member is still evaluating their candidates".into(), "collective managers".into())
            }
            None if is_overdue => {
                ("the elected managers have not taken them over".into(), "collective managers".into())
            }
            None => ("failover in progress".into(), "collective managers".into()),
        };
        let is_critical = found.stranded > 0 || found.unassigned == nodes;
        let message = if missing == nodes {
            format!("0 of {nodes} nodes are managed; {cause}")
        } else {
            format!("{missing} of {nodes} nodes have no manager; {cause}")
        };
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        (found, Some(Check::UnmanagedNodes.finding(message, hint).with_severity(severity)))
    }

    /// Returns cause and hint for `count` nodes like this one, whose members are all away.
    fn awaited_members(&self, members: &[MemberId], count: usize, node: &NodeName) -> (String, String) {
        let names = folded(&self.names_of(members.iter().copied()));
        let which = if count == 1 { node.to_string() } else { format!("{count} of them, such as {node}") };
        let is_drained = |id: &&MemberId| self.is_live(**id) && is_draining(&self.data.documents, **id);
        let hint = match members.iter().filter(is_drained).map(|id| self.cx.name_of(*id)).min() {
            Some(drained) => format!("collective undrain {drained}"),
            None => format!(
                "Start {}{names}, or add candidates: collective attrib NODERANGE {CANDIDATES}=MEMBERS",
                if members.len() > 1 { "one of " } else { "" }
            ),
        };
        (format!("only {names} may manage {which}"), hint)
    }

    /// Returns cause and hint for a node that none of the members may manage.
    fn lack_of_candidates(&self, node: &NodeName) -> (String, String) {
        let electorate = self.ownership.electorate(self.cx, self.data);
        let reason = self.manager_status(node, false, &electorate, &mut Expressions::default()).reason;
        let is_set = |name| attributes::effective(&self.data.documents, node, name).is_some();
        let hint = if is_set(MANAGER) || is_set(CANDIDATES) {
            format!("collective managers {node} --why")
        } else {
            let members = folded(&self.names_of(self.cx.roster.ids()));
            format!("collective attrib --group everything {CANDIDATES}='{members}'")
        };
        (format!("{node}: {reason}"), hint)
    }
}

/// Returns the sets of members after whose failure each of these candidates is down or has no quorum. Sets of more than
/// `tolerated + 1` members are left out.
fn fatal_outages(candidates: &[MemberId], outages: &[PartialOutage], tolerated: usize) -> BTreeSet<Vec<MemberId>> {
    let mut found = BTreeSet::new();
    for PartialOutage { failed, without_quorum } in outages {
        let mut fatal = failed.clone();
        fatal.extend(candidates.iter().filter(|id| !without_quorum.contains(id)).take(tolerated + 2));
        if fatal.len() <= tolerated + 1 {
            found.insert(fatal.into_iter().collect());
        }
    }
    found
}

/// Formats members as a noderange: `mgt[1-2]`.
pub(super) fn folded(names: &[MemberName]) -> String {
    noderange::with_dashes(&noderange::fold(names.iter().map(MemberName::as_str)))
}
