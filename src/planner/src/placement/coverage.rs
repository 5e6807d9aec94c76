//! Counts nodes by the set of members that may manage them. Elections keep the counts current, so that `status` can
//! report failure tolerance without scanning all nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_db::Values;
use collective_nodes::attributes;
use collective_nodes::schema::{self, CANDIDATES, MANAGER, SINGLE_MANAGER};
use collective_protocols::election::{Candidates, ElectionResult, Exclusion, Home, Ranked};
use collective_types::identity::MemberId;
use collective_types::name::NodeName;

use crate::placement::manager_records::record_of;

/// How many expansions of candidates are kept. When there are more, all are forgotten.
const EXPRESSIONS_MAX: usize = 4_096;

/// The members that may manage a node, whether available or not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Allowed {
    /// These members, of which there is at least one.
    Members(Vec<MemberId>),
    /// One member, and `collective.singlemanager` accepts that there is no standby.
    AcceptedSingle(MemberId),
    /// None of the members, although the node has had a manager.
    NoLonger,
    /// None of the members, and the node has never had a manager.
    NotYet,
    /// No member, because the node's attributes are explicitly empty.
    Parked,
}

impl Allowed {
    /// Returns the members; empty if none may manage the node.
    pub fn members(&self) -> &[MemberId] {
        match self {
            Self::Members(members) => members,
            Self::AcceptedSingle(member) => std::slice::from_ref(member),
            Self::NoLonger | Self::NotYet | Self::Parked => &[],
        }
    }

    /// Reads an election that has its ranking.
    fn of(verdict: &ElectionResult, electorate: &Candidates, values: &Values, node: &NodeName) -> Self {
        let may_manage = |ranked: &&Ranked| !matches!(ranked.ruled_out, Some(Exclusion::Witness));
        // A holder may keep a node although it is not among the candidates.
        let names = verdict.ranked.iter().filter(may_manage).map(|ranked| &ranked.member).chain(&verdict.desired);
        let mut members: Vec<_> = names.filter_map(|name| Some(electorate.candidate(name)?.id)).collect();
        members.sort_unstable();
        members.dedup();
        let value = |name| attributes::effective(values, node, name).map(|found| found.value);
        if !members.is_empty() {
            Self::Members(members)
        } else if value(CANDIDATES) == Some("") && value(MANAGER).is_none_or(str::is_empty) {
            Self::Parked
        } else if record_of(values, node).is_some() {
            Self::NoLonger
        } else {
            Self::NotYet
        }
    }
}

/// The members that may manage the nodes that were elected since the members or their groups last changed.
#[derive(Debug, Default)]
pub struct Coverage {
    by_node: BTreeMap<NodeName, Arc<Allowed>>,
    counts: BTreeMap<Arc<Allowed>, usize>,
    by_expression: BTreeMap<Arc<str>, Arc<Allowed>>,
    /// The candidate sets of the last complete round of elections; none once the current round is complete.
    earlier: Option<Vec<Arc<Allowed>>>,
}

impl Coverage {
    /// Forgets the nodes, because all are to be elected again.
    pub fn begin_anew(&mut self) {
        self.keep_earlier();
        *self = Self { earlier: self.earlier.take(), ..Self::default() };
    }

    /// Forgets some nodes, because they are to be elected again.
    pub fn forget(&mut self, nodes: &[&NodeName]) {
        self.keep_earlier();
        nodes.iter().for_each(|node| self.set(node, None));
    }

    fn keep_earlier(&mut self) {
        self.earlier.get_or_insert_with(|| self.counts.keys().cloned().collect());
    }

    /// Records that no node waits for its election.
    pub fn on_whole(&mut self) {
        self.earlier = None;
    }

    /// Returns who may manage a node after its election. `ranked` repeats the election if it has no ranking.
    pub fn read(
        &mut self,
        verdict: &ElectionResult,
        ranked: impl FnOnce() -> ElectionResult,
        (electorate, values, node): (&Candidates, &Values, &NodeName),
    ) -> Arc<Allowed> {
        let allowed = if let (Some(Home::Any(text)), []) = (&verdict.home, &verdict.ranked[..]) {
            if self.by_expression.len() >= EXPRESSIONS_MAX {
                self.by_expression.clear();
            }
            let known = self.by_expression.entry(Arc::clone(text));
            Arc::clone(known.or_insert_with(|| Arc::new(Allowed::of(&ranked(), electorate, values, node))))
        } else {
            Arc::new(Allowed::of(verdict, electorate, values, node))
        };
        if let [member] = allowed.members()
            && attributes::effective(values, node, SINGLE_MANAGER).and_then(|it| schema::boolean(it.value))
                == Some(true)
        {
            return Arc::new(Allowed::AcceptedSingle(*member));
        }
        allowed
    }

    /// Records who may manage a node; none if it is gone.
    pub fn set(&mut self, node: &NodeName, allowed: Option<Arc<Allowed>>) {
        let old = match allowed {
            Some(allowed) => {
                let entry = self.counts.entry(allowed);
                let shared = Arc::clone(entry.key());
                *entry.or_default() += 1;
                self.by_node.insert(node.clone(), shared)
            }
            None => self.by_node.remove(node),
        };
        if let Some(old) = old
            && let Some(count) = self.counts.get_mut(&old)
        {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&old);
            }
        }
    }

    /// Returns the number of nodes that it knows.
    pub fn nodes(&self) -> usize {
        self.by_node.len()
    }

    /// Returns each candidate set with the number of its nodes.
    pub fn kinds(&self) -> impl Iterator<Item = (&Allowed, usize)> {
        self.counts.iter().map(|(allowed, count)| (&**allowed, *count))
    }

    /// Returns the candidate sets of all nodes. While the nodes are elected again, it returns those from before:
    /// a part of the nodes may look like two sites where the whole is one.
    pub fn choices(&self) -> Vec<&Allowed> {
        match &self.earlier {
            Some(earlier) => earlier.iter().map(Arc::as_ref).collect(),
            None => self.counts.keys().map(Arc::as_ref).collect(),
        }
    }

    /// Returns the first node of one of [`Self::kinds`].
    pub fn example(&self, kind: &Allowed) -> Option<&NodeName> {
        self.by_node.iter().find(|(_, allowed)| std::ptr::eq(Arc::as_ptr(allowed), kind)).map(|(node, _)| node)
    }
}
