//! Plans changes to the desired number of voters, and reports which members vote.

use std::time::Duration;

use collective_api::{Done, Response};
use collective_db::Put;
use collective_db::internal_keys::{IDEAL_VOTERS, REPLACE_VOTER_AFTER};
use collective_types::roster::Member;

use crate::elastic::VoterPolicy;
use crate::membership::voters::VoterSettings;
use crate::queries::planner::Planner;
use crate::queries::plans::PlannedWrite;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Reports how many voters are wanted, and whether each member votes.
    pub(crate) fn voters_report(&self) -> Response {
        let place = |member: &Member| match (
            member.is_voter(),
            member.learner,
            VoterSettings(self.data.documents.values()).is_standby(member.id),
        ) {
            (true, ..) => "votes",
            (_, true, _) => "will vote after it has synced",
            (.., true) if VoterSettings(self.data.documents.values()).stays_out(member.id) => {
                "has no vote (volunteer = false)"
            }
            (.., true) => "is eligible for a vote",
            _ => "has no vote",
        };
        let members = self.cx.roster.members();
        Response::Done(Done {
            message: in_words(VoterSettings(self.data.documents.values()).policy()),
            changes: members.map(|member| format!("{} {}", member.name, place(member))).collect(),
            notes: self.cx.roster.members().filter_map(|member| self.missing_vote(member)).collect(),
            ..Done::default()
        })
    }

    /// Explains why a member has no vote that counts, and what would give it one.
    fn missing_vote(&self, member: &Member) -> Option<String> {
        let Member { id, name, .. } = member;
        if member.is_voter() {
            let has_old_disk = self.leases.has_old_disk(self.cx, self.peers, *id);
            return has_old_disk.then(|| {
                format!("the vote of {name} does not count because it runs from an old copy of its disk: collective invite {name}")
            });
        }
        let settings = VoterSettings(self.data.documents.values());
        let ideal = settings.policy().ideal;
        let voters = self.cx.roster.voters().len();
        let is_standby = !member.learner && settings.is_standby(*id);
        let is_eligible = |other: &&Member| {
            (other.learner || settings.is_standby(other.id)) && settings.volunteers(other.id) && self.is_live(other.id)
        };
        let eligible = self.cx.roster.members().filter(|other| !other.is_voter()).filter(is_eligible).count();
        let reason = if !member.learner && !is_standby {
            format!("its role is nonvoting; to change that: collective role {name} voter")
        } else if !settings.volunteers(*id) {
            format!("it is configured with volunteer = false; to override that: collective role {name} voter")
        } else if !self.is_live(*id) {
            format!("it is not reachable; start collectived on it, or check the network: collective ping {name}")
        } else if is_standby && ideal > 0 && voters >= ideal {
            format!("the target number of voters, {ideal}, is reached; to raise it: collective voters --ideal N")
        } else if !self.votes().quorate {
            "votes cannot change without quorum: collective status".to_owned()
        } else if is_standby && eligible == 1 && voters >= 3 && !voters.is_multiple_of(2) && voters + 1 < ideal {
            format!(
                "{} voters tolerate no more failures than {voters}; it gets a vote when another member joins",
                voters + 1
            )
        } else if is_standby {
            "votes are added one at a time, and it is waiting for its turn".to_owned()
        } else {
            "it is still catching up with the data, which usually takes seconds".to_owned()
        };
        Some(format!("{name} has no vote because {reason}"))
    }
}

impl Planner {
    pub(crate) fn plan_voters(&self, ideal: Option<usize>, replace_after_ms: Option<u64>) -> PlannedWrite {
        let mut puts = Vec::new();
        puts.extend(ideal.map(|ideal| Put::setting(IDEAL_VOTERS, (ideal > 0).then(|| ideal.to_string()))));
        let seconds = replace_after_ms.map(|after| after.div_ceil(1_000));
        puts.extend(seconds.map(|after| Put::setting(REPLACE_VOTER_AFTER, (after > 0).then(|| after.to_string()))));
        let policy = VoterSettings(&self.values).policy();
        let policy = VoterPolicy {
            ideal: ideal.unwrap_or(policy.ideal),
            replace_after: seconds
                .map_or(policy.replace_after, |after| (after > 0).then(|| Duration::from_secs(after))),
        };
        let notes = if policy.ideal > 1 && policy.ideal.is_multiple_of(2) {
            let (fewer, half, more) = (policy.ideal - 1, policy.ideal / 2, policy.ideal + 1);
            vec![format!(
                "{} voters tolerate no more failures than {fewer}, and a {half}/{half} network partition leaves \
                 neither side with quorum. Use an odd number: collective voters --ideal {more}",
                policy.ideal
            )]
        } else {
            Vec::new()
        };
        PlannedWrite { puts, message: in_words(policy), notes, ..PlannedWrite::default() }
    }
}

fn in_words(policy: VoterPolicy) -> String {
    let ideal = match policy.ideal {
        0 => "the number of voters is not limited".to_owned(),
        1 => "the target is 1 voter".to_owned(),
        ideal => format!("the target is {ideal} voters"),
    };
    match policy.replace_after {
        Some(after) => format!("{ideal}; a failed voter is replaced after {} s", after.as_secs()),
        None => format!("{ideal}; failed voters are not replaced"),
    }
}
