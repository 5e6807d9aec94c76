//! Checks the records that actions wrote during a trial: no two members act on one machine at the same time, also
//! across renames, and the fencing tokens of each name increase.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::{Checker, token_of};
use crate::member::name;
use crate::netns::mark::Mark;

/// Checks actions in the order in which they began. The checker remembers the tokens of earlier ones.
pub(super) fn check(checker: &mut Checker, members: usize, marks: &[Mark]) {
    let mut running: BTreeMap<&str, Vec<(usize, u64)>> = BTreeMap::new();
    for mark in marks {
        let Some(member) = (0..members).find(|at| name(*at) == mark.member) else { continue };
        if let Some(token) = token_of(&mark.token) {
            checker.token(mark.from, &mark.node, member, token);
        }
        let running = running.entry(&mark.machine).or_default();
        running.retain(|(_, until)| *until > mark.from);
        running.push((member, mark.to));
        let members: BTreeSet<_> = running.iter().map(|(member, _)| *member).collect();
        checker.acting(mark.from, &mark.machine, &members.into_iter().collect::<Vec<_>>());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many violations there are in actions on one node, each with its member, token, begin and end.
    fn wrong(actions: &[(&str, &str, u64, u64)]) -> usize {
        let marks = actions.iter().map(|(member, token, from, to)| Mark {
            member: (*member).to_owned(),
            node: "p1".to_owned(),
            machine: "p1".to_owned(),
            token: (*token).to_owned(),
            from: *from,
            to: *to,
            is_whole: true,
        });
        let mut checker = Checker::default();
        check(&mut checker, 3, &marks.collect::<Vec<_>>());
        checker.violations.len()
    }

    #[test]
    fn overlapping_actions_on_a_node_are_detected_and_sequential_ones_are_accepted() {
        assert_eq!(wrong(&[("m0", "0.3.1", 1, 9), ("m1", "0.3.2", 5, 12)]), 1);
        assert_eq!(wrong(&[("m0", "0.3.1", 1, 9), ("m1", "0.3.2", 10, 12)]), 0);
        assert_eq!(wrong(&[("m0", "0.3.1", 1, 9), ("m0", "0.3.1", 5, 12)]), 0, "one manager may do two things");
    }

    #[test]
    fn an_action_with_a_non_increasing_fencing_token_is_detected() {
        assert_eq!(wrong(&[("m0", "0.3.2", 1, 2), ("m1", "0.3.1", 5, 6)]), 1);
        assert_eq!(wrong(&[("m0", "0.3.2", 1, 2), ("m1", "0.3.2", 5, 6)]), 1);
    }
}
