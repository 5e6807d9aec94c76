//! The rebalancing algorithm: spreads nodes evenly over their candidate managers with the fewest moves.
//!
//! An even spread minimizes the sum of the squares of the members' loads. Nodes move along chains: if only mgt1 and
//! mgt2 may manage some nodes, and only mgt2 and mgt3 others, mgt1 takes the former from mgt2, which then takes some of
//! the latter. Each step sends nodes along the cheapest chain between two members, as in the successive shortest path
//! algorithm for minimum-cost flow. It ends when no chain improves the spread; a test checks the plan by brute force.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use collective_protocols::election::{Candidates, ElectionResult, Expressions, FailBack, Home};
use collective_types::name::{MemberName, NodeName};

/// Up to this number of members squared, times lists of candidates, a plan takes a few dozen milliseconds at most.
const STEPS_MAX: usize = 1_000_000;

/// The properties of a node that matter for balancing. Thousands of nodes usually share them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The members that may manage the node.
    pub(crate) home: Home,
    /// Whether the node moves there by itself.
    pub fail_back: bool,
    /// The member that manages the node, or is about to.
    pub(crate) manager: MemberName,
}

impl Place {
    /// Returns the place of a node after its election; none if no member can manage it.
    pub fn of(verdict: &ElectionResult) -> Option<Self> {
        let (home, manager) = (verdict.home.clone()?, verdict.desired.clone()?);
        Some(Self { home, fail_back: verdict.fail_back != FailBack::None, manager })
    }

    /// Returns whether the node moves by itself to spread the nodes evenly.
    fn is_balanced(&self) -> bool {
        self.fail_back && matches!(self.home, Home::Any(_))
    }
}

/// The places of all nodes.
#[derive(Debug, Default)]
pub struct Places {
    by_node: BTreeMap<NodeName, Arc<Place>>,
    counts: BTreeMap<Arc<Place>, usize>,
    /// The number of nodes that move by themselves to spread the nodes evenly.
    balanced: usize,
}

/// The members to which some nodes move, each with the number of nodes.
type Targets = Vec<(MemberName, usize)>;

/// Where nodes should move.
#[derive(Debug, Default)]
pub struct BalancePlan {
    /// The members that can manage nodes. Each has the number of its nodes now, and after the moves.
    pub loads: BTreeMap<MemberName, (usize, usize)>,
    /// How many nodes of each place move to which members.
    moves: BTreeMap<Arc<Place>, Targets>,
}

impl BalancePlan {
    /// Returns how many nodes of a member move by themselves to spread the nodes evenly.
    pub fn balanced_from(&self, member: &MemberName) -> usize {
        let own = self.moves.iter().filter(|(place, _)| place.manager == *member && place.is_balanced());
        own.flat_map(|(_, targets)| targets).map(|(_, count)| count).sum()
    }

    /// Leaves only the moves of one member's nodes.
    pub fn only_from(mut self, member: &MemberName) -> Self {
        self.moves.retain(|place, _| place.manager == *member);
        self
    }
}

/// Nodes that move from one member to another.
pub(crate) type Moves = BTreeMap<(MemberName, MemberName), Vec<NodeName>>;

impl Places {
    /// Sets the place of a node, or removes it. Returns whether anything changed.
    pub fn set(&mut self, node: &NodeName, place: Option<Place>) -> bool {
        let old = self.by_node.get_mut(node);
        if old.as_ref().map(|old| &***old) == place.as_ref() {
            return false;
        }

        // Count the node at its new place. Nodes with equal places share one allocation.
        let shared = place.map(|place| {
            let shared = self.counts.get_key_value(&place).map(|(shared, _)| Arc::clone(shared));
            let shared = shared.unwrap_or_else(|| Arc::new(place));
            self.balanced += usize::from(shared.is_balanced());
            *self.counts.entry(Arc::clone(&shared)).or_default() += 1;
            shared
        });

        let old = match (old, shared) {
            (Some(old), Some(shared)) => Some(std::mem::replace(old, shared)),
            (None, Some(shared)) => self.by_node.insert(node.clone(), shared),
            (_, None) => self.by_node.remove(node),
        };

        // Stop counting it at its former place.
        if let Some(old) = old {
            self.balanced -= usize::from(old.is_balanced());
            if let Some(count) = self.counts.get_mut(&old) {
                *count -= 1;
                if *count == 0 {
                    self.counts.remove(&old);
                }
            }
        }
        true
    }

    /// Returns the member that manages a node, or is about to.
    pub fn manager(&self, node: &NodeName) -> Option<&MemberName> {
        self.by_node.get(node).map(|place| &place.manager)
    }

    /// Returns the nodes that a member manages, or that belong to it.
    pub fn concerning(&self, member: &MemberName) -> BTreeSet<NodeName> {
        let concerns =
            |place: &Place| place.manager == *member || matches!(&place.home, Home::One(home) if home == member);
        if !self.counts.keys().any(|place| concerns(place)) {
            return BTreeSet::new();
        }
        self.by_node.iter().filter(|(_, place)| concerns(place)).map(|(node, _)| node.clone()).collect()
    }

    /// Returns whether any node moves by itself to spread the nodes evenly.
    pub fn are_balanced(&self) -> bool {
        self.balanced > 0
    }

    /// Returns whether the core can make a plan without delaying its leases. Only hundreds of members with as many
    /// different lists of candidates take longer.
    pub fn is_quick(&self, electorate: &Candidates) -> bool {
        let members = electorate.names().len();
        let mut kinds = 0;
        let mut last = None;
        for place in self.counts.keys().filter(|place| matches!(place.home, Home::Any(_))) {
            kinds += usize::from(last != Some(&place.home));
            last = Some(&place.home);
        }
        kinds * members * members <= STEPS_MAX
    }

    /// Returns whether each member has at least half as many nodes as any other one.
    pub fn are_similar(&self, electorate: &Candidates) -> bool {
        let mut loads: BTreeMap<&MemberName, usize> = electorate.available().map(|member| (member, 0)).collect();
        for (place, count) in &self.counts {
            loads.entry(&place.manager).and_modify(|load| *load += count);
        }
        let (least, most) = (loads.values().min(), loads.values().max());
        least.zip(most).is_none_or(|(least, most)| least * 2 >= *most)
    }

    /// Plans the fewest moves that spread the nodes evenly. Other nodes than those that `may_move` accepts stay, and
    /// count as a load.
    pub fn plan(
        &self,
        electorate: &Candidates,
        expressions: &mut Expressions,
        may_move: impl Fn(&Place) -> bool,
    ) -> BalancePlan {
        let names: Vec<MemberName> = electorate.available().cloned().collect();
        let index = |name: &MemberName| names.binary_search(name).ok();

        // Count each member's nodes, and group those that have a choice by their candidates.
        let mut now = vec![0; names.len()];
        let mut planned = vec![0; names.len()];
        let mut plan = BalancePlan::default();
        let mut kinds: BTreeMap<(&str, bool), Kind> = BTreeMap::new();
        for (place, count) in &self.counts {
            let Some(manager) = index(&place.manager) else { continue };
            now[manager] += count;
            match &place.home {
                // A node with a single home goes there, whatever the loads are.
                Home::One(home) if may_move(place) && *home != place.manager && index(home).is_some() => {
                    planned[index(home).unwrap_or(manager)] += count;
                    plan.moves.insert(Arc::clone(place), vec![(home.clone(), *count)]);
                }
                Home::Any(text) if may_move(place) => {
                    planned[manager] += count;
                    let kind = kinds.entry((text, place.fail_back)).or_insert_with(|| {
                        Kind::new(expressions.available(text, electorate).iter().filter_map(index).collect())
                    });
                    kind.add(manager, place, *count);
                }
                _ => planned[manager] += count,
            }
        }

        // Even out the loads with those groups.
        let mut kinds: Vec<Kind> = kinds.into_values().collect();
        level(&mut planned, &mut kinds);
        for kind in &kinds {
            plan.moves.extend(kind.moves(&names));
        }

        debug_assert_eq!(
            planned.iter().sum::<usize>(),
            now.iter().sum::<usize>(),
            "a plan must keep the number of nodes"
        );
        plan.loads = names.into_iter().zip(now.into_iter().zip(planned)).collect();
        plan
    }

    /// Returns which nodes move. `may_move` can refuse some of them; others of the same kind move in their place, if
    /// there are any.
    pub fn moves(&self, plan: BalancePlan, may_move: impl Fn(&NodeName) -> bool) -> Moves {
        // The plan and the nodes share the same `Arc`s, so places can be compared by pointer.
        let mut left: BTreeMap<*const Place, VecDeque<(MemberName, usize)>> =
            plan.moves.into_iter().map(|(place, targets)| (Arc::as_ptr(&place), targets.into())).collect();

        // The plan has only numbers. Fill them with the first nodes of each place that may move.
        let mut moves = Moves::new();
        for (node, place) in &self.by_node {
            if left.is_empty() {
                break;
            }
            if !may_move(node) {
                continue;
            }
            let Some(targets) = left.get_mut(&Arc::as_ptr(place)) else { continue };
            if let Some((to, count)) = targets.front_mut() {
                moves.entry((place.manager.clone(), to.clone())).or_default().push(node.clone());
                *count -= 1;
                if *count == 0 {
                    targets.pop_front();
                }
            }
            if targets.is_empty() {
                left.remove(&Arc::as_ptr(place));
            }
        }
        moves
    }
}

/// Nodes that the same members may manage.
#[derive(Debug)]
struct Kind {
    /// One entry for each of these members.
    shares: Vec<Share>,
    places: BTreeMap<usize, Arc<Place>>,
}

/// How many nodes of one kind a member manages.
#[derive(Clone, Copy, Debug)]
struct Share {
    member: usize,
    /// The number before and after the planned moves.
    now: usize,
    planned: usize,
}

impl Share {
    /// Returns the marginal cost, in moves, of removing a node, and for how many nodes that cost applies.
    fn leave(&self) -> Option<(i64, usize)> {
        match self.planned {
            0 => None,
            planned if planned > self.now => Some((-1, planned - self.now)),
            planned => Some((0, planned)),
        }
    }

    /// Returns the marginal cost, in moves, of adding a node, and for how many nodes that cost applies.
    fn arrive(&self) -> (i64, usize) {
        if self.planned < self.now { (0, self.now - self.planned) } else { (1, usize::MAX) }
    }
}

impl Kind {
    fn new(members: BTreeSet<usize>) -> Self {
        let shares = members.into_iter().map(|member| Share { member, now: 0, planned: 0 });
        Self { shares: shares.collect(), places: BTreeMap::new() }
    }

    /// Adds nodes. Those of a member that is no candidate any more stay with it until it gives them up.
    fn add(&mut self, manager: usize, place: &Arc<Place>, count: usize) {
        if let Ok(at) = self.shares.binary_search_by_key(&manager, |share| share.member) {
            self.shares[at].now += count;
            self.shares[at].planned += count;
            self.places.insert(manager, Arc::clone(place));
        }
    }

    /// Returns how many nodes of each place move to which members.
    fn moves(&self, names: &[MemberName]) -> Vec<(Arc<Place>, Targets)> {
        let mut takers = self.shares.iter().filter(|share| share.planned > share.now);
        let mut taker = takers.next().map(|share| (share.member, share.planned - share.now));
        let mut moves = Vec::new();
        for giver in self.shares.iter().filter(|share| share.planned < share.now) {
            let mut left = giver.now - giver.planned;
            let mut targets = Vec::new();
            while let Some((member, room)) = taker
                && left > 0
            {
                let count = room.min(left);
                targets.push((names[member].clone(), count));
                left -= count;
                taker = if count < room {
                    Some((member, room - count))
                } else {
                    takers.next().map(|share| (share.member, share.planned - share.now))
                };
            }
            moves.extend(self.places.get(&giver.member).map(|place| (Arc::clone(place), targets)));
        }
        moves
    }
}

/// One step of a chain: a node of a kind goes from one member to another.
#[derive(Clone, Copy, Debug)]
struct Step {
    kind: usize,
    /// The indexes of the two members in the shares of the kind.
    from: usize,
    to: usize,
}

/// Spreads the nodes evenly over the members, with the fewest moves. `loads` has the number of nodes of each member.
fn level(loads: &mut [usize], kinds: &mut [Kind]) {
    let mean = loads.iter().sum::<usize>() / loads.len().max(1);
    let mut sources: Vec<usize> = (0..loads.len()).collect();

    // Relieve the members, the most loaded first, until a whole pass moves nothing.
    loop {
        let mut has_changed = false;
        sources.sort_by_key(|member| std::cmp::Reverse(loads[*member]));
        for &source in &sources {
            while let Some((target, chain)) = best_chain(source, loads, kinds) {
                let half = ((loads[source] - loads[target]) / 2).max(1);
                // Filling one member after the other up to the mean takes fewer steps than halving.
                let wanted = if loads[target] < mean && loads[source] > mean {
                    half.min(mean - loads[target]).min(loads[source] - mean)
                } else {
                    half
                };

                // The cost of a chain applies only to as many nodes as its narrowest step allows.
                let count = chain.iter().fold(wanted, |count, step| {
                    let shares = &kinds[step.kind].shares;
                    let leaving = shares[step.from].leave().map_or(0, |(_, count)| count);
                    count.min(leaving).min(shares[step.to].arrive().1)
                });
                debug_assert!(count > 0, "each chain must move a node, or leveling would never end");

                for step in &chain {
                    let shares = &mut kinds[step.kind].shares;
                    shares[step.to].planned += count;
                    shares[step.from].planned -= count;
                }
                loads[source] -= count;
                loads[target] += count;
                has_changed = true;
            }
        }
        if !has_changed {
            return;
        }
    }
}

/// Returns the best member to relieve another one, and the chain between the two that takes the fewest moves; none if
/// neither the spread nor the number of moves would improve.
fn best_chain(source: usize, loads: &[usize], kinds: &[Kind]) -> Option<(usize, Vec<Step>)> {
    let lightest = loads.iter().min()?;
    if loads[source] <= *lightest {
        return None;
    }

    // The shortest paths from the source (Bellman and Ford). Each entry has the number of moves and the last step.
    let mut paths: Vec<Option<(i64, Option<Step>)>> = vec![None; loads.len()];
    paths[source] = Some((0, None));
    let mut has_changed = true;
    while has_changed {
        has_changed = false;
        for (kind, Kind { shares, .. }) in kinds.iter().enumerate() {
            let leaving = shares.iter().enumerate().filter_map(|(from, share)| {
                let (path, _) = paths[share.member]?;
                Some((path + share.leave()?.0, from))
            });
            let Some((cost, from)) = leaving.min() else { continue };
            for (to, share) in shares.iter().enumerate().filter(|(to, _)| *to != from) {
                let cost = cost + share.arrive().0;
                if paths[share.member].is_none_or(|(known, _)| cost < known) {
                    paths[share.member] = Some((cost, Some(Step { kind, from, to })));
                    has_changed = true;
                }
            }
        }
    }

    // The target is the least loaded member that a chain reaches, and then the cheapest one.
    let reached = paths.iter().enumerate().filter_map(|(member, path)| Some((member, path.as_ref()?.0)));
    // Moving a node between members whose loads differ by one does not improve the balance.
    let helps = |(member, cost): &(usize, i64)| {
        let difference = loads[source].saturating_sub(loads[*member]);
        difference > 1 || difference == 1 && *cost < 0
    };
    let (target, _) = reached.filter(helps).min_by_key(|(member, cost)| (loads[*member], *cost))?;

    // Follow the steps back from the target to the source.
    let mut chain = Vec::new();
    let mut at = target;
    while let Some((_, Some(step))) = paths[at] {
        chain.push(step);
        at = kinds[step.kind].shares[step.from].member;
    }
    Some((target, chain))
}
