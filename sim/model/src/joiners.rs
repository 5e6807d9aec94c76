//! A model of joining members, which checks that a member can use its vote by the time that it gets one (R3).
//!
//! One voter, which has all documents, admits the others. Time passes equally for all, in steps of half the lease
//! duration T. As long as no member fails, some majority of the voters must be able to grant leases, and must hold the
//! writes acknowledged before the others joined. Later writes are covered by R13 and the model `writes`.

use super::explore::{Model, Step};
use super::{Rule, majority};

/// The number of members, including the founder.
const MEMBERS: usize = 5;
/// T, in steps of time.
const T: u8 = 2;

/// The model without some rules.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Joiners {
    pub(super) without: &'static [Rule],
}

/// The state of one member, and what the founder knows of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Member {
    is_let_in: bool,
    /// Whether the daemon runs. A member that was let in may never start.
    runs: bool,
    /// For how many more steps it grants nothing (R6).
    quiet: u8,
    has_documents: bool,
    /// For how many steps it has reported to the founder that it is ready.
    ready: u8,
    votes: bool,
}

impl Joiners {
    fn has(&self, rule: Rule) -> bool {
        !self.without.contains(&rule)
    }

    /// Returns whether a member reports that it is ready for its vote: it runs and has received all documents.
    fn reports_ready(&self, member: &Member) -> bool {
        member.runs && (member.has_documents || !self.has(Rule::ResyncedFirst))
    }

    fn may_vote(&self, member: &Member) -> bool {
        let is_ready = self.reports_ready(member) && (member.ready == T || !self.has(Rule::QuietFirst));
        member.is_let_in && !member.votes && (is_ready || !self.has(Rule::LearnerFirst))
    }
}

impl Model for Joiners {
    type State = [Member; MEMBERS];

    fn start(&self) -> Self::State {
        let mut members = [Member::default(); MEMBERS];
        members[0] = Member { is_let_in: true, runs: true, quiet: 0, has_documents: true, ready: T, votes: true };
        members
    }

    fn steps(&self, members: &Self::State, then: &mut dyn FnMut(Step, Self::State)) {
        for (at, member) in members.iter().enumerate() {
            let mut becomes = |says, member| {
                let mut members = *members;
                members[at] = member;
                then(Step::new(says, 0, at, 0), members);
            };
            if !member.is_let_in {
                becomes("{b} is let in", Member { is_let_in: true, ..*member });
            } else if !member.runs {
                becomes("{b} starts", Member { runs: true, quiet: T, ..*member });
            } else if !member.has_documents {
                becomes("{b} has all documents", Member { has_documents: true, ..*member });
            }
            if self.may_vote(member) {
                becomes("{b} gets its vote", Member { votes: true, ..*member });
            }
        }
        let later = members.map(|member| Member {
            quiet: member.quiet.saturating_sub(1),
            ready: if self.reports_ready(&member) { T.min(member.ready + 1) } else { 0 },
            ..member
        });
        if later != *members {
            then(Step::new("half of T passes", 0, 0, 0), later);
        }
    }

    fn violation(&self, members: &Self::State) -> Option<String> {
        let voters = || members.iter().filter(|member| member.votes);
        let is_majority = |count: usize| count as u32 >= majority(voters().count() as u32);
        if !is_majority(voters().filter(|voter| voter.runs && voter.quiet == 0).count()) {
            return Some("nobody has failed, and no majority of the voters grants anything".to_owned());
        }
        let is_held = is_majority(voters().filter(|voter| voter.has_documents).count());
        (!is_held).then(|| "I3: what was acknowledged is on no majority of the voters".to_owned())
    }

    fn canonical(&self, mut members: Self::State) -> Self::State {
        members[1..].sort_unstable();
        members
    }
}
