//! Finds the stalls in the probes of a run: periods of at least a request's time limit in which nothing completed.
//!
//! The last requests of a stall wait for its end and then succeed, so their outcomes alone would make it look shorter.

use std::collections::BTreeSet;

use super::WITHIN;
use super::action_probes::{ActionSample, ActionState};
use super::probes::Probe;

/// The seconds in which the writes of one member, or the actions on one node, completed.
struct Completions {
    seconds: BTreeSet<usize>,
    /// The number of probes.
    end: usize,
}

impl Completions {
    /// `took` returns after how many whole seconds the request of a probe completed, if it did.
    fn of(probes: &[Probe], took: impl Fn(&Probe) -> Option<usize>) -> Self {
        let seconds = probes.iter().enumerate().filter_map(|(second, probe)| Some(second + took(probe)?));
        Self { seconds: seconds.collect(), end: probes.len() }
    }

    fn is_stalled(&self, second: usize) -> bool {
        if self.seconds.contains(&second) {
            return false;
        }
        let from = self.seconds.range(..second).next_back().map_or(0, |last| last + 1);
        let to = self.seconds.range(second..).next().copied().unwrap_or(self.end);
        to - from >= WITHIN.as_secs() as usize
    }
}

/// Marks the members and nodes as unavailable during their stalls.
pub(crate) fn mark_stalls(probes: &mut [Probe]) {
    mark_members(probes);
    mark_nodes(probes);
}

/// Counts a write as failed if it was requested during a stall.
fn mark_members(probes: &mut [Probe]) {
    for member in 0..probes.first().map_or(0, |probe| probe.writes.len()) {
        let is_done = |probe: &Probe| probe.writes[member] == Some(true);
        let completions = Completions::of(probes, |probe| is_done(probe).then(|| probe.members[member].write_took_s));
        for (second, probe) in probes.iter_mut().enumerate() {
            if is_done(probe) && completions.is_stalled(second) {
                probe.writes[member] = Some(false);
            }
        }
    }
}

/// Marks each node as unavailable during its stalls, and in the seconds in which its action failed and none completed.
fn mark_nodes(probes: &mut [Probe]) {
    let nodes: BTreeSet<_> = probes.iter().flat_map(|probe| probe.actions.keys()).cloned().collect();
    for node in nodes {
        let completions = Completions::of(probes, |probe| match probe.actions.get(&node) {
            Some(ActionSample { state: ActionState::Completed(took), .. }) => Some(*took),
            _ => None,
        });
        for (second, probe) in probes.iter_mut().enumerate() {
            let Some(sample) = probe.actions.get(&node) else { continue };
            let has_failed = sample.state == ActionState::Failed && !completions.seconds.contains(&second);
            if has_failed || completions.is_stalled(second) {
                probe.nodes.insert(node.clone(), Err(sample.obstacle));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::ActionState::{Completed, Failed};
    use super::*;
    use crate::runner::probes::{Cause, MemberSample};

    #[test]
    fn a_node_is_unavailable_while_actions_fail_or_stall_but_not_while_they_are_only_slow() {
        let node = NodeName::new("n0").expect("a name");
        for (states, expected) in [
            (vec![Completed(0), Failed, Completed(0)], vec![1]),
            (vec![Completed(3); 8], vec![]),
            ([0, 5, 4, 3, 2, 1, 0].map(Completed).to_vec(), vec![1, 2, 3, 4, 5]),
        ] {
            let mut probes = vec![Probe::default(); states.len()];
            for (probe, state) in probes.iter_mut().zip(states) {
                probe.nodes.insert(node.clone(), Ok(0));
                probe.actions.insert(node.clone(), ActionSample { manager: 0, obstacle: Cause::ActionsFail, state });
            }
            mark_stalls(&mut probes);
            let unavailable: Vec<_> =
                (0..probes.len()).filter(|second| probes[*second].nodes[&node].is_err()).collect();
            assert_eq!(unavailable, expected);
        }
    }

    #[test]
    fn a_member_cannot_write_until_the_writes_that_waited_are_acknowledged() {
        const TIMED_OUT: Option<usize> = None;
        for (took, expected) in [
            (vec![Some(0), TIMED_OUT, Some(0)], vec![1]),
            (vec![Some(3); 8], vec![]),
            (vec![Some(0), Some(2), Some(1), Some(0)], vec![]),
            (vec![Some(0), TIMED_OUT, TIMED_OUT, Some(4), Some(3), Some(2), Some(1), Some(0)], vec![1, 2, 3, 4, 5, 6]),
        ] {
            let probe = |took: &Option<usize>| Probe {
                writes: vec![Some(took.is_some())],
                members: vec![MemberSample { write_took_s: took.unwrap_or(0), ..MemberSample::default() }],
                ..Probe::default()
            };
            let mut probes: Vec<_> = took.iter().map(probe).collect();
            mark_stalls(&mut probes);
            let failed: Vec<_> = (0..probes.len()).filter(|second| probes[*second].writes[0] == Some(false)).collect();
            assert_eq!(failed, expected, "{took:?}");
        }
    }
}
