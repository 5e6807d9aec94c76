//! Breadth-first search through all reachable states of a model, which finds the shortest path to a violation.

use std::fmt;
use std::hash::Hash;
use std::iter::successors;
use std::time::{Duration, Instant};

use indexmap::IndexMap;
use indexmap::map::Entry;
use rustc_hash::FxBuildHasher;

/// A model: an initial state, the possible steps from each state, and the states that must not occur.
pub(crate) trait Model {
    /// Must be small. Two states must be equal exactly if they have the same future.
    type State: Copy + Eq + Hash + fmt::Debug;

    /// Returns the initial state.
    fn start(&self) -> Self::State;

    /// Calls `then` for every possible step from a state, with the state that it leads to.
    fn steps(&self, state: &Self::State, then: &mut dyn FnMut(Step, Self::State));

    /// Returns the violation in a state, or `None` if there is none.
    fn violation(&self, state: &Self::State) -> Option<String>;

    /// Returns the canonical form of a state. States that differ only by the names of equivalent members share one.
    fn canonical(&self, state: Self::State) -> Self::State {
        state
    }
}

/// One step of a model. It is only formatted for a counterexample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The sentence, with `{a}`, `{b}` and `{n}` for the names and the number.
    pub(crate) says: &'static str,
    pub(crate) a: u8,
    pub(crate) b: u8,
    pub(crate) n: u8,
}

impl Step {
    /// Creates a step about two members and a number.
    pub(crate) const fn new(says: &'static str, a: usize, b: usize, n: u8) -> Self {
        Self { says, a: a as u8, b: b as u8, n }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const HOLDERS: [&str; 4] = ["A", "B", "C", "D"];
        let holder = HOLDERS.get(usize::from(self.a)).unwrap_or(&"?");
        let text = self.says.replace("{a}", holder).replace("{b}", &format!("v{}", self.b));
        f.write_str(&text.replace("{n}", &self.n.to_string()))
    }
}

/// The result of a search.
#[derive(Clone, Debug)]
pub(crate) struct Explored {
    /// The number of distinct states, in canonical form.
    pub(crate) states: usize,
    /// The number of transitions between states.
    pub(crate) transitions: u64,
    /// The number of steps to the most distant state, or to the violation.
    pub(crate) depth: usize,
    /// Whether the search reached every state.
    pub(crate) is_complete: bool,
    /// The shortest path to a violation, if there is one.
    pub(crate) counterexample: Option<Counterexample>,
    pub(crate) took: Duration,
}

impl fmt::Display for Explored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how_far = if self.is_complete { "complete" } else { "not all" };
        let (states, transitions, depth) = (self.states, self.transitions, self.depth);
        let took = self.took.as_secs_f64();
        write!(f, "{states} states, {transitions} transitions, {depth} deep, {how_far}, {took:.2} s")
    }
}

/// The shortest path to a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Counterexample {
    pub(crate) steps: Vec<String>,
    pub(crate) violation: String,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (nth, step) in self.steps.iter().enumerate() {
            writeln!(f, "{:4}. {step}", nth + 1)?;
        }
        write!(f, "      VIOLATION {}", self.violation)
    }
}

/// Searches from the initial state until all states were visited, a violation is found, or there are more than
/// `states_max` states.
pub(crate) fn explore<M: Model>(model: &M, states_max: usize) -> Explored {
    let started = Instant::now();
    let start = model.canonical(model.start());
    // The states found so far in order, each with the position of the state from which it was reached.
    let mut found = IndexMap::with_hasher(FxBuildHasher);
    found.insert(start, 0);
    let (mut next, mut level_end, mut depth, mut transitions) = (0, 1, 0, 0);
    let mut violating = model.violation(&start).map(|_| 0);
    while next < found.len() && violating.is_none() && found.len() <= states_max {
        if next == level_end {
            depth += 1;
            level_end = found.len();
        }
        let state = *found.get_index(next).expect("it was found").0;
        model.steps(&state, &mut |_, reached| {
            transitions += 1;
            if let Entry::Vacant(new) = found.entry(model.canonical(reached)) {
                if violating.is_none() && model.violation(new.key()).is_some() {
                    violating = Some(new.index());
                }
                new.insert(next);
            }
        });
        next += 1;
    }
    let (states, is_complete) = (found.len(), next == found.len());
    let counterexample = violating.map(|at| {
        let before = |at: &usize| if *at == 0 { None } else { found.get_index(*at).map(|(_, from)| *from) };
        let mut way: Vec<_> = successors(Some(at), before).filter_map(|at| Some(*found.get_index(at)?.0)).collect();
        way.reverse();
        replay_path(model, &way)
    });
    depth += usize::from(counterexample.is_some());
    Explored { states, transitions, depth, is_complete, counterexample, took: started.elapsed() }
}

/// Repeats a path without canonical forms, so that each member keeps its name throughout the counterexample.
fn replay_path<M: Model>(model: &M, way: &[M::State]) -> Counterexample {
    let mut state = model.start();
    let mut steps = Vec::new();
    for wanted in &way[1..] {
        let mut found = None;
        model.steps(&state, &mut |step, reached| {
            if found.is_none() && model.canonical(reached) == *wanted {
                found = Some((step, reached));
            }
        });
        let Some((step, reached)) = found else { break };
        steps.push(step.to_string());
        state = reached;
    }
    Counterexample { steps, violation: model.violation(&state).unwrap_or_else(|| format!("{state:?}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two equivalent counters. Both at the top is a violation if `forbids` is set.
    struct Counters {
        top: u8,
        forbids: bool,
    }

    impl Model for Counters {
        type State = [u8; 2];

        fn start(&self) -> [u8; 2] {
            [0, 0]
        }

        fn steps(&self, state: &[u8; 2], then: &mut dyn FnMut(Step, [u8; 2])) {
            for which in 0..2 {
                if state[which] < self.top {
                    let mut next = *state;
                    next[which] += 1;
                    then(Step::new("{a} counts to {n}", which, 0, next[which]), next);
                }
            }
        }

        fn violation(&self, state: &[u8; 2]) -> Option<String> {
            (self.forbids && *state == [self.top; 2]).then(|| "both are at the top".into())
        }

        fn canonical(&self, mut state: [u8; 2]) -> [u8; 2] {
            state.sort_unstable();
            state
        }
    }

    #[test]
    fn each_state_is_visited_once_and_symmetric_states_are_merged() {
        let explored = explore(&Counters { top: 9, forbids: false }, 1_000);
        assert!(explored.is_complete && explored.counterexample.is_none());
        assert_eq!((explored.states, explored.depth), (55, 18));
    }

    #[test]
    fn the_shortest_path_to_a_violation_is_reported_with_stable_names() {
        let explored = explore(&Counters { top: 1, forbids: true }, 1_000);
        let counterexample = explored.counterexample.expect("it is reachable");
        assert_eq!(counterexample.steps, ["A counts to 1", "B counts to 1"]);
        assert_eq!(counterexample.violation, "both are at the top");
    }

    #[test]
    fn a_truncated_search_is_reported_as_incomplete() {
        let explored = explore(&Counters { top: 200, forbids: false }, 100);
        assert!(!explored.is_complete);
    }
}
