//! Finds out whether this member reaches any BMC at all, after it has missed one.
//!
//! One BMC may have an ACL, and one rack may be unplugged. Neither says anything about this member. So it pings the BMCs
//! that answered it last, and a sample of all nodes for which it is a candidate. The first answer ends the survey. Until
//! then it is repeated, each time with other nodes.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use collective_api::ActionResult;
use collective_nodes::attributes::Source;
use collective_types::name::NodeName;
use collective_types::time::Instant;

use crate::calls::encoding::BmcPing;
use crate::data::Data;
use crate::ownership::CHUNK_NODES;

/// How many of the BMCs that answered last are pinged first.
const ANSWERED_MAX: usize = 4;
/// How many BMCs are pinged at first. Mostly one of them answers.
const FIRST_PINGS: usize = 8;
/// How many BMCs must be silent, if there are that many.
const SAMPLE_SIZE: usize = 32;
/// The pause between two rounds, and its increase for each node that a round had to examine.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_PER_NODE: Duration = Duration::from_micros(500);

/// The survey, and what is kept between surveys.
#[derive(Debug, Default)]
pub(super) struct BmcSurvey {
    /// The BMCs that answered this member last, the latest one first.
    answered: VecDeque<BmcPing>,
    /// The ping that failed last, while a survey is needed. Its action finds the BMCs of the sampled nodes.
    cause: Option<BmcPing>,
    round: Option<Round>,
    next_round_at: Instant,
    /// How many nodes all rounds have examined. It rotates the sample.
    examined: usize,
    /// The nodes of the last round, if none of their BMCs has answered.
    silent: Vec<NodeName>,
}

#[derive(Debug)]
struct Round {
    /// The nodes that are still to be examined, the next one last.
    nodes: Vec<NodeName>,
    examined: u32,
    pending: Vec<BmcPing>,
    silent: BTreeSet<NodeName>,
}

impl Round {
    fn wants_ping(&self) -> bool {
        let limit = if self.silent.is_empty() { FIRST_PINGS } else { SAMPLE_SIZE };
        !self.nodes.is_empty() && self.pending.len() + self.silent.len() < limit
    }

    fn has_pinged(&self, node: &NodeName) -> bool {
        self.silent.contains(node) || self.pending.iter().any(|ping| ping.node == *node)
    }
}

impl BmcSurvey {
    /// Starts a survey, because a BMC did not answer this ping.
    pub(super) fn begin(&mut self, cause: BmcPing) {
        self.cause = Some(cause);
    }

    /// Ends the survey, and discards its result.
    pub(super) fn end(&mut self) {
        self.cause = None;
        self.round = None;
        self.silent.clear();
    }

    /// Notes that a BMC has answered this member.
    pub(super) fn on_answer(&mut self, ping: BmcPing) {
        self.end();
        self.answered.retain(|other| other.node != ping.node);
        self.answered.push_front(ping);
        self.answered.truncate(ANSWERED_MAX);
    }

    /// Handles the result of a ping of the survey.
    pub(super) fn on_result(&mut self, ping: BmcPing, result: &ActionResult) {
        if result.status == Some(0) {
            return self.on_answer(ping);
        }
        let Some(round) = &mut self.round else { return };
        let Some(index) = round.pending.iter().position(|pending| *pending == ping) else { return };

        round.pending.swap_remove(index);
        // An error means that the node has no usable BMC address, so another node takes its place.
        if result.error.is_none() {
            round.silent.insert(ping.node);
        }
    }

    /// Returns whether any BMC has answered since this member started.
    pub(super) fn has_had_answer(&self) -> bool {
        !self.answered.is_empty()
    }

    /// Returns the nodes of the last round if none of their BMCs has answered, and otherwise none.
    pub(super) fn silent(&self) -> &[NodeName] {
        &self.silent
    }

    /// Continues the survey, and returns the pings to send.
    pub(super) fn update(
        &mut self,
        now: Instant,
        data: &Data,
        mut is_candidate: impl FnMut(&NodeName) -> bool,
    ) -> Vec<BmcPing> {
        let Some(cause) = &self.cause else { return Vec::new() };
        let mut pings = Vec::new();
        if self.round.is_none() && now >= self.next_round_at {
            pings.extend(self.answered.iter().filter(|ping| data.documents.node_exists(&ping.node)).cloned());
            let nodes = in_sampling_order(data.documents.nodes().collect(), self.examined);
            self.round = Some(Round { nodes, examined: 0, pending: pings.clone(), silent: BTreeSet::new() });
            self.next_round_at = now + PAUSE;
        }
        let Some(round) = &mut self.round else { return pings };

        // Elections take time, so a member that is a candidate for few nodes finds them over several events.
        let limit = round.examined + CHUNK_NODES as u32;
        while round.wants_ping()
            && round.examined < limit
            && let Some(node) = round.nodes.pop()
        {
            round.examined += 1;
            self.examined = self.examined.wrapping_add(1);
            if !round.has_pinged(&node) && is_candidate(&node) {
                let ping = BmcPing { node, ..cause.clone() };
                round.pending.push(ping.clone());
                pings.push(ping);
            }
        }

        if round.pending.is_empty() && !round.wants_ping() {
            self.next_round_at = now + PAUSE + PAUSE_PER_NODE * round.examined;
            self.silent = Vec::from_iter(std::mem::take(&mut round.silent));
            self.round = None;
            // No node is left whose BMC this member would have to reach.
            if self.silent.is_empty() {
                self.end();
            }
        }
        pings
    }

    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        match &self.round {
            Some(round) => round.wants_ping().then_some(now),
            None => self.cause.is_some().then_some(self.next_round_at),
        }
    }
}

/// Returns all nodes, the first one to examine last. Steps of the golden ratio spread any few consecutive ones evenly over
/// the list, and so over the racks. The first `skipped` steps are left for the end.
fn in_sampling_order(nodes: Vec<&NodeName>, skipped: usize) -> Vec<NodeName> {
    let count = nodes.len();
    if count == 0 {
        return Vec::new();
    }

    // A step that has a factor in common with the count would miss nodes.
    let step = (count * 618 / 1_000..).find(|step| are_coprime(*step, count)).expect("count + 1 is coprime");
    let first = skipped % count;
    (first..first + count).rev().map(|turn| nodes[turn * step % count].clone()).collect()
}

const fn are_coprime(one: usize, other: usize) -> bool {
    if other == 0 { one == 1 } else { are_coprime(other, one % other) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: usize) -> Vec<NodeName> {
        (0..count).map(|number| NodeName::new(&format!("n{number:05}")).expect("a name")).collect()
    }

    #[test]
    fn the_sampling_order_has_each_node_once() {
        for count in 0..200 {
            let all = nodes(count);
            let mut order = in_sampling_order(all.iter().collect(), 7 * count + 3);
            order.sort();
            assert_eq!(order, all);
        }
    }

    #[test]
    fn each_sample_has_a_node_of_every_tenth_of_the_list_and_differs_from_the_last() {
        let all = nodes(10_000);
        let mut sampled = BTreeSet::new();
        for round in 0..5 {
            let order = in_sampling_order(all.iter().collect(), round * SAMPLE_SIZE);
            let sample = &order[all.len() - SAMPLE_SIZE..];
            assert!(all.chunks(1_000).all(|racks| sample.iter().any(|node| racks.contains(node))));
            sampled.extend(sample.iter().cloned());
        }
        assert_eq!(sampled.len(), 5 * SAMPLE_SIZE);
    }
}
