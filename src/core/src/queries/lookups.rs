//! Takes the snapshots from which requests about nodes are answered, and looks up the managers of nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use collective_api::internal::Internal;
use collective_api::{ManagerStatus, Needs, Request, Response, ServedBy, Standing, Target, call};
use collective_db::retention::{HistoryExpiry, Retention};
use collective_db::{ChangeHistory, Entity, ShardId};
use collective_nodes::attributes::{self, EVERYTHING, Source};
use collective_planner::attributes::monitors::ManagedNodes;
use collective_planner::lookups::snapshot::{ReadSnapshot, status_of};
use collective_planner::undo::history::former_names;
use collective_planner::undo::newest::is_noderange;
use collective_protocols::election::{Candidates, Expressions};
use collective_types::identity::MemberId;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::Now;

use crate::view::CoreView;

impl CoreView<'_> {
    /// Answers a request that a snapshot serves, in the event loop.
    pub(crate) fn answer_query(&self, request: &Request) -> Response {
        self.snapshot(request, self.cx.now).answer(request)
    }

    /// Returns how long quorum has been missing.
    fn stale_for(&self, now: Now) -> Option<Duration> {
        let since = if self.leases.standing != Standing::Seated { self.leases.isolated_since } else { None };
        since.map(|since| now.boot.since(since))
    }

    /// Returns the snapshot from which a request about nodes or groups can be answered outside the core.
    ///
    /// Returns `None` if the core must handle the request itself: it is about something else, or it needs quorum and
    /// the check at this moment fails (R5).
    pub fn snapshot_for(&self, request: &Request, now: Now) -> Option<ReadSnapshot> {
        let may_answer = request.needs() == Needs::Nothing
            || (request.works_at_site() && self.serves_site(now.boot))
            || (self.is_quorate(now.boot)
                && self.leases.standing == Standing::Seated
                && self.cx.stopping.is_none()
                && !self.cx.stores_nothing());
        (request.served_by() == ServedBy::Snapshot && may_answer && self.leases.changing_over.is_none())
            .then(|| self.snapshot(request, now))
    }

    /// Returns whether a request about nodes or groups must wait because the first grants under a new roster are on
    /// their way.
    pub fn must_wait_for_grants(&self, request: &Request) -> bool {
        request.served_by() == ServedBy::Snapshot && self.leases.changing_over.is_some()
    }

    fn snapshot(&self, request: &Request, now: Now) -> ReadSnapshot {
        // After a pause of the process, a read can arrive before the update that notices the expired leases.
        let has_lapsed = self.leases.changing_over.is_none() && !self.is_quorate(now.boot);
        let is_isolated = self.leases.standing == Standing::Isolated || has_lapsed;
        let managers = match request {
            _ if !request.reads_managers() => Default::default(),
            // Others may have taken over all nodes.
            _ if is_isolated && !self.cx.is_autonomous => Default::default(),
            Request::Managers(call::Managers { nodes, .. }) => {
                // Most requests are about one node.
                let one = nodes.as_deref().and_then(|name| NodeName::new(name).ok());
                let one = one.filter(|node| self.data.documents.node_exists(node));
                self.ownership.managers(self.cx, self.peers, self.leases, self.data, one.as_ref(), now.boot)
            }
            _ => self.ownership.managers(self.cx, self.peers, self.leases, self.data, None, now.boot),
        };
        let mut past = self.history_for(request);
        if let Some(past) = &mut past
            && self.hides_expired()
        {
            past.hide_expired(HistoryExpiry::new(Retention::of(self.data.documents.values()), now.wall));
        }
        ReadSnapshot {
            time: now.wall,
            past,
            keyring: matches!(request, Request::Reveal { .. } | Request::ProfileSettings { .. })
                .then(|| self.data.keyring(self.cx.me)),
            values: self.data.documents.values().clone(),
            caches: Arc::clone(&self.data.caches),
            standing: self.leases.standing,
            sites: self.site_access(None),
            stale_for: self.stale_for(now),
            election: self.ownership.election_snapshot(self.cx, self.data),
            managers,
            votes_then: match request {
                Request::WhatIf(call::WhatIf { lose }) => self.remaining_votes(lose),
                _ => None,
            },
            live: match request {
                Request::WhatIf { .. } => {
                    let storing = self.cx.roster.ids().filter(|id| !self.peers.condition(self.cx, *id).refuses_writes);
                    storing.filter(|id| self.is_live(*id)).collect()
                }
                _ => BTreeSet::new(),
            },
            handing_over: match request {
                Request::Internal(Internal::Overview(_)) if !self.is_failover_overdue() => {
                    self.cx.roster.ids().filter(|id| self.is_live(*id)).collect()
                }
                _ => BTreeSet::new(),
            },
        }
    }

    /// Returns the documents for a history query or a backup; none for other requests.
    fn history_for(&self, request: &Request) -> Option<ChangeHistory> {
        let documents = &self.data.documents;
        let of_node = |name: &str| {
            let node = documents.values().last_holder(&Entity::Node(NodeName::new(name).ok()?));
            let former = former_names(documents.values(), &node);
            Some(former.iter().chain([&node]).map(Entity::shard).collect::<BTreeSet<_>>())
        };
        let (target, needs_groups) = match request {
            // A whole change may be in any document.
            Request::PlanUndo(call::PlanUndo { target: Target::Nodes(name), change: Some(_), .. })
                if !NodeName::new(name).is_ok_and(|node| documents.node_exists(&node)) =>
            {
                return Some(documents.history(ShardId::all()));
            }
            Request::PlanUndo(call::PlanUndo { target: Target::Nodes(name), .. })
                if is_noderange(documents.values(), name) =>
            {
                return Some(documents.history(ShardId::all()));
            }
            Request::History(call::History { target, .. }) | Request::PlanUndo(call::PlanUndo { target, .. }) => {
                (target, false)
            }
            Request::AttributesAt(call::AttributesAt { target, .. }) => (target, true),
            Request::Documents { .. } => return Some(documents.history(ShardId::all())),
            Request::PastChanges(call::PastChanges { document, .. }) => {
                return Some(documents.history(ShardId::new(*document)));
            }
            _ => return None,
        };
        let is_group = |name: &str| GroupName::new(name).is_ok_and(|group| attributes::group_exists(documents, &group));
        Some(match target {
            Target::Group(group) if !needs_groups && group.as_str() == EVERYTHING => {
                documents.history([ShardId::SETTINGS])
            }
            // The documents of the nodes record which groups they were in.
            Target::Group(_) => documents.history(ShardId::all()),
            Target::Nodes(name) => match of_node(name) {
                Some(_) if needs_groups && is_group(name) => documents.history(ShardId::all()),
                Some(shards) if needs_groups => documents.history(shards.into_iter().chain([ShardId::SETTINGS])),
                Some(shards) => documents.history(shards),
                None => documents.history(ShardId::all()),
            },
        })
    }

    /// Returns the nodes that this member manages; none if it may not manage any.
    pub fn managed_nodes(&self) -> Option<ManagedNodes> {
        self.may_manage().then(|| ManagedNodes {
            values: self.data.documents.values().clone(),
            caches: Arc::clone(&self.data.caches),
            nodes: self.acting().cloned().collect(),
        })
    }

    /// Returns the manager of a node and how it was elected, as far as this member knows.
    pub(crate) fn manager_status(
        &self,
        node: &NodeName,
        why: bool,
        electorate: &Candidates,
        expressions: &mut Expressions,
    ) -> ManagerStatus {
        let verdict = self.ownership.verdict(self.cx, self.leases, self.data, node, electorate, expressions);
        let manager = self.manager_of(node).map(|id| self.cx.name_of(id));
        status_of(self.data.documents.values(), node, manager, why, verdict)
    }

    /// Returns whether a member is live, as far as this one can tell. A lease that this member granted it is proof;
    /// otherwise the failure detector's belief counts. A removed member hears nothing of the others.
    pub(crate) fn is_live(&self, id: MemberId) -> bool {
        id == self.cx.me || (self.cx.removed.is_none() && self.leases.is_live(self.cx, self.peers, id))
    }

    /// Returns the acting manager of a node, as far as this member knows.
    pub(crate) fn manager_of(&self, node: &NodeName) -> Option<MemberId> {
        self.ownership.manager_of(self.cx, self.peers, self.leases, self.data, node)
    }

    /// Returns the acting manager of each node, as far as this member knows: the one that `collective managers` names,
    /// and the one that `collective run` asks. The simulator compares them.
    pub fn managers(&self) -> Vec<(NodeName, [Option<MemberId>; 2])> {
        let (cx, values) = (self.cx, self.data.documents.values());
        let mut known = self.ownership.managers(cx, self.peers, self.leases, self.data, None, cx.now.boot);
        known.sort();
        let managers = |node: &NodeName| [known.manager_of(&cx.roster, values, node), self.manager_of(node)];
        values.nodes().map(|node| (node.clone(), managers(node))).collect()
    }
}
