//! Searches for a serial order that explains a history: the algorithm of Wing and Gong, with Lowe's memoisation.
//!
//! A command with a definite outcome takes effect at one instant between its request and its response. An unconfirmed
//! command is planned at one instant, and each of its parts takes effect at any later one, or never. It must not
//! overrule a command that began after it had ended and was acknowledged.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use super::facts::Facts;
use super::model::{Cell, Id, Part, State};
use super::{Entry, NEVER, Observed, Reply, Text};

/// The number of positions after which a search gives up.
const POSITIONS_MAX: usize = 50_000;

/// What an unconfirmed command may do to later acknowledged ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LateWrites {
    Yield,
    /// Only used to name the cause of a violation.
    Overrule,
}

/// A history, and the state that it must lead to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Problem<'a> {
    pub(super) initial: &'a State,
    pub(super) entries: &'a [Entry],
    pub(super) observed: Option<&'a Observed>,
    /// `None` if any final state will do.
    pub(super) expected: Option<&'a Facts>,
    pub(super) late_writes: LateWrites,
}

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Explained,
    /// There is no order. The text says what is wrong with the closest one.
    Unexplained(String),
    /// The search is too large.
    Undecided,
}

/// A result of an acknowledged command that an earlier unconfirmed one must leave alone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Protected {
    Written(Cell),
    /// The node or group was written to, so it must not be removed.
    InUse(Id),
    /// The name was removed or renamed, so it must not come back.
    Freed(Text),
}

/// A prefix of a serial order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Position {
    /// Whether each entry is in the prefix.
    placed: Vec<bool>,
    needs_observation: bool,
    state: State,
    /// The parts of unconfirmed commands that have not taken effect, by entry and number of the part.
    in_flight: BTreeMap<(usize, usize), Part>,
    /// When the latest command with each result began.
    protected: BTreeMap<Protected, u64>,
}

impl Problem<'_> {
    pub(super) fn solve(&self) -> Verdict {
        let mut stack = vec![Position {
            placed: self.entries.iter().map(|entry| matches!(entry.reply, Reply::Failed(_))).collect(),
            needs_observation: self.observed.is_some(),
            state: self.initial.clone(),
            in_flight: BTreeMap::new(),
            protected: BTreeMap::new(),
        }];
        let mut seen = FxHashSet::default();
        let mut closest = ((usize::MAX, 0), String::new());
        while let Some(position) = stack.pop() {
            if seen.contains(&position) {
                continue;
            }
            if seen.len() >= POSITIONS_MAX {
                return Verdict::Undecided;
            }
            let open: Vec<_> = self.open(&position).collect();
            let mut differences = Vec::new();
            if open.is_empty() {
                differences
                    .extend(self.expected.into_iter().flat_map(|facts| position.state.facts().differences(facts)));
                if differences.is_empty() && !position.needs_observation {
                    return Verdict::Explained;
                }
            }
            let distance = (open.len(), differences.len());
            if distance < closest.0 {
                let stuck = open.iter().min_by_key(|entry| entry.ended);
                let stuck = stuck.map(|entry| format!("`{}` cannot end with \"{}\"", entry.command, entry.reply));
                closest = (distance, stuck.unwrap_or_else(|| differences.join(", ")));
            }
            self.push_successors(&position, &mut stack);
            seen.insert(position);
        }
        Verdict::Unexplained(closest.1)
    }

    /// Returns the commands with a definite outcome that are not placed yet.
    fn open(&self, position: &Position) -> impl Iterator<Item = &Entry> {
        let unplaced = self.entries.iter().zip(&position.placed).filter(|(_, is_placed)| !**is_placed);
        unplaced.map(|(entry, _)| entry).filter(|entry| !is_unconfirmed(entry))
    }

    /// Pushes the positions that are one step further, the most likely one last.
    fn push_successors(&self, position: &Position, stack: &mut Vec<Position>) {
        let observed = if position.needs_observation { self.observed } else { None };
        // Whatever began after this time must wait for the command that ended then.
        let ends = self.open(position).map(|entry| entry.ended).chain(observed.map(|observed| observed.ended));
        let horizon = ends.min().unwrap_or(NEVER);

        for key in position.in_flight.keys().filter(|(number, _)| self.entries[*number].began <= horizon) {
            stack.extend(self.deliver(position, *key));
        }
        let mut unplaced: Vec<_> = (0..self.entries.len()).filter(|number| !position.placed[*number]).collect();
        unplaced.sort_by_key(|number| (!is_unconfirmed(&self.entries[*number]), NEVER - self.entries[*number].ended));
        for number in unplaced {
            let entry = &self.entries[number];
            // Only the confirmation would have shown that a plain write was planned on outdated data.
            if entry.began <= horizon || (is_unconfirmed(entry) && entry.command.is_plain()) {
                stack.extend(self.place(position, number));
            }
        }
        if observed.is_some_and(|observed| observed.began <= horizon && position.state.confirms(&observed.what)) {
            stack.push(Position { needs_observation: false, ..position.clone() });
        }
    }

    /// Appends a command to the order. Returns `None` if it would have another outcome there.
    fn place(&self, position: &Position, number: usize) -> Option<Position> {
        let entry = &self.entries[number];
        let parts = match (position.state.plan(&entry.command, number), &entry.reply) {
            (Ok(parts), Reply::Ok | Reply::Unknown(_)) => parts,
            (Err(reason), Reply::Rejected(reported)) if reason == *reported => Vec::new(),
            _ => return None,
        };
        let mut next = position.clone();
        next.placed[number] = true;
        if is_unconfirmed(entry) {
            next.in_flight.extend(parts.into_iter().enumerate().map(|(index, part)| ((number, index), part)));
            return Some(next);
        }
        let follows_unconfirmed = self.entries.iter().any(|other| is_unconfirmed(other) && other.ended < entry.began);
        for part in &parts {
            if follows_unconfirmed && self.late_writes == LateWrites::Yield {
                for result in results(&next.state, part) {
                    let began = next.protected.entry(result).or_default();
                    *began = entry.began.max(*began);
                }
            }
            next.state.apply(part);
        }
        Some(next)
    }

    /// Lets a part of an unconfirmed command take effect. Returns `None` if it must not.
    fn deliver(&self, position: &Position, key: (usize, usize)) -> Option<Position> {
        let (part, ended) = (&position.in_flight[&key], self.entries[key.0].ended);
        if overruled_by(part).iter().any(|result| position.protected.get(result).is_some_and(|began| *began > ended)) {
            return None;
        }
        let mut next = position.clone();
        next.in_flight.remove(&key);
        next.state.apply(part);
        next.state.has_unique_names().then_some(next)
    }
}

const fn is_unconfirmed(entry: &Entry) -> bool {
    matches!(entry.reply, Reply::Unknown(_))
}

/// Returns the results of an acknowledged part that is applied to a state.
fn results(state: &State, part: &Part) -> Vec<Protected> {
    let mut results = Vec::new();
    for (cell, _) in part {
        results.push(Protected::Written(cell.clone()));
        results.extend(cell.owners().into_iter().map(Protected::InUse));
        if let Cell::Exists(id) | Cell::Name(id) = cell {
            results.extend(state.name(*id).cloned().map(Protected::Freed));
        }
    }
    results
}

/// Returns the results that a late part would undo.
fn overruled_by(part: &Part) -> Vec<Protected> {
    let mut results = Vec::new();
    for (cell, value) in part {
        results.push(Protected::Written(cell.clone()));
        match (cell, value) {
            (Cell::Exists(id), None) => results.push(Protected::InUse(*id)),
            (Cell::Name(_), Some(name)) => results.push(Protected::Freed(name.clone())),
            _ => {}
        }
    }
    results
}
