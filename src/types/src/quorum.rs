//! Quorum arithmetic and failure tolerance. A member has quorum while it holds unexpired leases from a strict majority
//! of the voters.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::safeguards::TIE_NEEDS_COLLECTIVE;

/// Returns the size of a majority of that many voters: more than half.
///
/// Half is not enough: both halves of a split collective would have it.
pub const fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns whether `held` of a site's `members` are its quorum. The collective's majority breaks a tie (R20).
pub fn is_site_quorum(held: usize, members: usize, has_majority: bool) -> bool {
    held * 2 > members || (held * 2 == members && TIE_NEEDS_COLLECTIVE.requires(has_majority))
}

/// The number of voters that granted, and of all voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// Voters whose grant has not expired.
    pub granted: usize,
    /// Voters on the roster.
    pub voters: usize,
}

impl Quorum {
    /// Returns how many grants are needed.
    pub const fn needed(self) -> usize {
        majority(self.voters)
    }

    /// Returns whether more than half of the voters granted.
    pub const fn is_held(self) -> bool {
        self.granted >= self.needed()
    }

    /// Returns how many of the granting voters may fail while quorum is still held; zero also without quorum.
    pub const fn failure_tolerance(self) -> usize {
        self.granted.saturating_sub(self.needed())
    }

    /// Returns the quorum that would remain if those members failed.
    ///
    /// `voters` are the roster's, `live` the members that answer now. Members without a vote change nothing. Failed
    /// voters still count as voters: the roster never shrinks by itself.
    pub fn what_if<Id: Ord>(voters: &BTreeSet<Id>, live: &BTreeSet<Id>, lost: &BTreeSet<Id>) -> Self {
        let granted = voters.iter().filter(|id| live.contains(id) && !lost.contains(id)).count();
        Self { granted, voters: voters.len() }
    }
}

/// The standing of a session (R12).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Standing {
    /// No quorum.
    #[default]
    Isolated,
    /// Quorum, but not yet resynced with a majority since then.
    Rejoining,
    /// Quorum and resynced: may claim, elect and accept writes.
    Seated,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `name=(a b c)` from a line of the table.
    fn set<'a>(line: &'a str, name: &str) -> BTreeSet<&'a str> {
        let (_, rest) = line.split_once(&format!("{name}=(")).unwrap_or_else(|| panic!("no {name} in {line:?}"));
        let (members, _) = rest.split_once(')').unwrap_or_else(|| panic!("{name} is not closed in {line:?}"));
        members.split_whitespace().collect()
    }

    fn describe(quorum: Quorum) -> String {
        let held = if quorum.is_held() { "held" } else { "lost" };
        let (granted, voters, needed) = (quorum.granted, quorum.voters, quorum.needed());
        format!("{granted} of {voters}, {needed} needed: {held}, tolerates {}", quorum.failure_tolerance())
    }

    #[test]
    fn quorums_match_the_table() {
        let table = include_str!("testdata/quorum.txt");
        let mut rows = 0;
        for row in table.split("\n\n").filter(|row| row.contains("\n----\n")) {
            let (question, answer) = row.split_once("\n----\n").expect("filtered for it");
            let question = question.lines().last().expect("a question before the dashes");
            let quorum = Quorum::what_if(&set(question, "voters"), &set(question, "live"), &set(question, "without"));
            assert_eq!(describe(quorum), answer.trim_end(), "{question}");
            rows += 1;
        }
        assert_eq!(rows, table.matches("----").count(), "every row was read");
        assert!(rows >= 15, "the table is there");
    }

    #[test]
    fn majorities_of_consecutive_voter_sets_intersect() {
        // R2 relies on this: a majority of one set always shares a voter with a majority of the other.
        for voters in 1..50 {
            assert!(majority(voters) + majority(voters + 1) > voters + 1);
            assert!(majority(voters) * 2 > voters);
        }
    }
}
