//! The self-test of the invariant checkers: each must accept valid observations and report invalid ones.

use std::collections::BTreeSet;

use collective_api::Response;
use collective_types::identity::{InviteId, MemberId, RosterHash};
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Timing, Version};

use crate::check::{Authority, Checker, Final, Rule, Told, misreported_managers, unconverged};
use crate::history::{Answer, Fact, Histories};
use crate::step::set;

/// One test of a checker.
struct Trial {
    rule: Rule,
    /// The violation in the broken observations.
    about: &'static str,
    feed: fn(&mut Checker, Feed),
}

/// Whether a checker receives sound or broken observations.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Feed {
    Sound,
    Broken,
}

const VERSION: Version = Version { generation: 0, epoch: 4 };
/// T(1-m) with the default timing, in nanoseconds.
const USABLE: u64 = 1_900_000_000;

fn ids(numbers: std::ops::Range<u8>) -> BTreeSet<MemberId> {
    numbers.map(|number| MemberId([number; 16])).collect()
}

/// Returns the sound or the broken value.
fn either<T>(feed: Feed, sound: T, broken: T) -> T {
    if feed == Feed::Sound { sound } else { broken }
}

/// Checks acknowledged assignments to a node, one after the other, against what the node shows in the end.
fn in_a_row(checker: &mut Checker, assignments: &[&str], shown: Fact) {
    let mut histories = Histories::default();
    for assignment in assignments {
        let ticket = histories.begin_edit(0, 0, &set("n1", assignment));
        histories.end(0, ticket, &Answer::Response(Box::new(Response::done("1 node set"))));
    }
    for (rule, what) in histories.check(&[("n1".into(), shown)].into_iter().collect(), |_| false).findings {
        checker.violate(1, rule, what);
    }
}

const TRIALS: [Trial; 13] = [
    Trial {
        rule: Rule::OneManager,
        about: "two members act for one node",
        feed: |checker, feed| checker.acting(1, "n1", either(feed, &[1], &[1, 2])),
    },
    Trial {
        rule: Rule::NodesWait,
        about: "a member acts for a node of a lost site",
        feed: |checker, feed| checker.acts_for(1, 0, &NodeName::new("n1").expect("a name"), feed == Feed::Broken),
    },
    Trial {
        rule: Rule::OneRoster,
        about: "two rosters of one version",
        feed: |checker, feed| {
            checker.roster(1, 0, VERSION, RosterHash([1; 32]));
            checker.roster(2, 1, VERSION, RosterHash(either(feed, [1; 32], [2; 32])));
        },
    },
    Trial {
        rule: Rule::OneRoster,
        about: "two members hold quorum under voters whose majorities need not meet",
        feed: |checker, feed| {
            let (mine, theirs) = (ids(0..3), either(feed, ids(0..4), ids(3..6)));
            checker.quorums(1, &[(0, &mine), (1, &theirs)]);
        },
    },
    Trial {
        rule: Rule::NothingLost,
        about: "a write is acknowledged with too few copies",
        feed: |checker, feed| checker.acknowledged(1, "w1", either(feed, 3, 2), 5),
    },
    Trial {
        rule: Rule::LockDown,
        about: "a member acts when its grants are over",
        feed: |checker, feed| {
            let voters = ids(0..3);
            let actor = Authority { member: 0, me: MemberId([0; 16]), voters: &voters, timing: Timing::LAN };
            checker.contact(0, MemberId([1; 16]), 5);
            checker.authority(1, actor, either(feed, USABLE, USABLE + 5), "acts");
        },
    },
    Trial {
        rule: Rule::Once,
        about: "an invitation lets two in",
        feed: |checker, feed| {
            checker.consumed(1, InviteId([1; 8]), MemberId([1; 16]));
            checker.consumed(2, InviteId([1; 8]), MemberId(either(feed, [1; 16], [2; 16])));
        },
    },
    Trial {
        rule: Rule::Once,
        about: "a removed member goes on acting",
        feed: |checker, feed| {
            checker.members(1, VERSION, ids(0..3));
            checker.members(2, VERSION.next(), either(feed, ids(0..3), ids(0..2)));
            checker.acts_as(10_000_000_000, 2, MemberId([2; 16]), Timing::LAN);
        },
    },
    Trial {
        rule: Rule::LaterCounts,
        about: "an earlier write hides a later one",
        feed: |checker, feed| {
            let shown = Fact::Attribute("custom.a".into(), either(feed, "new", "old").into());
            in_a_row(checker, &["custom.a=old", "custom.a=new"], shown);
        },
    },
    Trial {
        rule: Rule::GroupsStay,
        about: "a node is not in a group that it was put into",
        feed: |checker, feed| {
            in_a_row(checker, &["groups,=rack1"], either(feed, Fact::InGroup("rack1".into()), Fact::Exists));
        },
    },
    Trial {
        rule: Rule::Incarnation,
        about: "an incarnation is told before it is durable",
        feed: |checker, feed| checker.incarnation(1, 0, 4, either(feed, 4, 3), true),
    },
    Trial {
        rule: Rule::Convergence,
        about: "documents differ in the end",
        feed: |checker, feed| {
            let member = |member, documents: &str| {
                let (roster, documents) = (Default::default(), documents.to_owned());
                Final { member, roster, documents, seated: true }
            };
            let ends = [member(0, "a"), member(1, either(feed, "a", "b"))];
            if let Some(what) = unconverged(&ends, &[("n1".to_owned(), vec![1])]) {
                checker.violate(1, Rule::Convergence, what);
            }
        },
    },
    Trial {
        rule: Rule::OneTruth,
        about: "a member names no manager for a managed node",
        feed: |checker, feed| {
            let (Ok(node), Ok(m1)) = (NodeName::new("n1"), MemberName::new("m1")) else { return };
            let tells = |member, manager: Option<&MemberName>| Told {
                member,
                votes: true,
                managers: vec![(node.clone(), [manager.cloned(), manager.cloned()])],
            };
            let reported = [tells(0, Some(&m1)), tells(1, Some(&m1)), tells(2, either(feed, Some(&m1), None))];
            for (node, what) in misreported_managers(&reported, |_| vec![&m1]) {
                checker.violate(1, Rule::OneTruth, format!("{node}: {what}"));
            }
        },
    },
];

/// Runs all tests and prints their results. Returns the exit code.
pub(crate) fn run() -> u8 {
    let mut exit = 0;
    for Trial { rule, about, feed } in TRIALS {
        let violated = |how| {
            let mut checker = Checker::default();
            feed(&mut checker, how);
            checker.violations.iter().map(|violation| violation.rule).collect::<Vec<_>>()
        };
        let is_alive = violated(Feed::Sound).is_empty() && violated(Feed::Broken) == [rule];
        println!("{:8} {rule:18} {about}", if is_alive { "caught" } else { "MISSED" });
        if !is_alive {
            exit = rule.exit();
        }
    }
    exit
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_checker_detects_its_violation() {
        assert_eq!(super::run(), 0);
    }
}
