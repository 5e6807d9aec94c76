//! Reports which members vote, and why the others do not.

use std::collections::BTreeMap;

use collective_api::answers::{self, BrokenLink};
use collective_api::{Done, Response};
use collective_planner::placement::elastic::VoterPolicy;
use collective_planner::placement::vote_obstacles::{VoteObstacle, obstacle_to_promotion};
use collective_planner::placement::voters::{VoterPool, VoterSettings, in_words, sorted_names};
use collective_protocols::fitness::{Condition, Fault, Fitness};
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::roster::{Member, Role};
use collective_types::time::millis;

use crate::view::CoreView;

impl CoreView<'_> {
    pub(crate) fn voter_pool(&self) -> VoterPool {
        let slots = self.membership.slots(self.cx, self.peers, self.leases, self.data);
        VoterPool { slots, reach: self.leases.reach(self.cx, self.peers) }
    }

    fn voter_policy(&self) -> VoterPolicy {
        VoterSettings(self.data.documents.values()).policy()
    }

    /// Returns whether a member will be promoted automatically.
    pub(crate) fn is_about_to_vote(&self, member: &Member) -> bool {
        self.voter_pool().voters_under(self.voter_policy()).contains(&member.id)
    }

    /// Returns the learners for which syncing is not enough to get a vote.
    pub(crate) fn vote_obstacles(&self) -> BTreeMap<MemberId, VoteObstacle> {
        let mut found = BTreeMap::new();
        if self.cx.roster.learners().is_empty() {
            return found;
        }
        let VoterPool { slots, reach } = self.voter_pool();
        let common = obstacle_to_promotion(self.voter_policy(), &slots, &reach);
        let without_quorum = reach.without_quorum();
        for id in self.cx.roster.learners() {
            if without_quorum.contains(id) {
                found.insert(*id, VoteObstacle::NoQuorum(reach.missed_by(*id).collect()));
            } else if let Some(obstacle) = &common {
                found.insert(*id, obstacle.clone());
            }
        }
        found
    }

    /// Returns why syncing is not enough for this member to get its vote, and the remedy.
    pub fn own_vote_obstacle(&self) -> Option<(String, String)> {
        // A member that has just started does not know yet which voters are alive.
        if self.cx.now.boot < self.leases.voter.quiet_until() + self.cx.roster.timing.lease() {
            return None;
        }
        let obstacle = self.vote_obstacles().remove(&self.cx.me)?;
        Some(self.explain_obstacle(&self.cx.name_of(self.cx.me), &obstacle))
    }

    /// Returns the cause and the remedy of an obstacle to the vote of a learner.
    pub(crate) fn explain_obstacle(&self, learner: &MemberName, obstacle: &VoteObstacle) -> (String, String) {
        const SEGMENTS: &str = "allow UDP between them, or let only those vote that all members reach";
        let names = sorted_names(&self.cx.roster, obstacle.members());
        let first = names.first().copied().unwrap_or("NAME");
        let names = names.join(", ");
        match obstacle {
            VoteObstacle::NoQuorum(_) => (
                format!("it cannot reach {names}, and so has no quorum"),
                format!(
                    "{SEGMENTS}, on a member with quorum: collective role {learner} nonvoting; collective role {first} \
                     nonvoting"
                ),
            ),
            VoteObstacle::FailedVoters(_) => (
                format!("its failure would then stop the collective, as long as {names} cannot vote"),
                format!("bring {names} back, add another member, or remove a lost one: collective delete {first}"),
            ),
            VoteObstacle::Endangers(_) => (
                format!("{names} would survive fewer failures, for lack of a link to a new voter"),
                format!("{SEGMENTS}: collective role {learner} nonvoting"),
            ),
        }
    }

    /// Returns the voter settings, and the known faults of links and members, from which forecasts must start.
    pub(crate) fn voter_settings(&self) -> answers::VoterSettings {
        let settings = VoterSettings(self.data.documents.values());
        let policy = settings.policy();
        let is_standby =
            |member: &&Member| !member.is_voter() && settings.is_standby(member.id) && settings.volunteers(member.id);

        let mut unreached = Vec::new();
        for (member, voters) in self.leases.reach(self.cx, self.peers).unreached {
            for voter in voters {
                unreached.push(BrokenLink { member: self.cx.name_of(member), voter: self.cx.name_of(voter) });
            }
        }

        answers::VoterSettings {
            schema: Default::default(),
            ideal: (policy.ideal > 0).then_some(policy.ideal),
            replace_after_ms: policy.replace_after.map(millis),
            standbys: self.cx.roster.members().filter(is_standby).map(|member| member.name.clone()).collect(),
            unreached,
            full_disks: self.live_members_with(has_full_disk),
            hung_disks: self.live_members_with(has_hung_disk),
            slow_disks: self.live_members_with(|it| it.has(Fault::DiskSlow) && !has_hung_disk(it)),
            no_programs: self.live_members_with(|it| it.has(Fault::CannotStartPrograms)),
            no_bmcs: self.live_members_with(|it| it.fitness == Fitness::LacksBmcs),
            some_bmcs: self.live_members_with(lacks_some_bmcs),
        }
    }

    /// Returns the live members that have published a fault.
    fn live_members_with(&self, has_fault: fn(&Condition) -> bool) -> Vec<MemberName> {
        let live = self.cx.roster.members().filter(|member| self.is_live(member.id));
        let affected = live.filter(|member| has_fault(self.peers.condition(self.cx, member.id)));
        affected.map(|member| member.name.clone()).collect()
    }

    /// Reports how many voters are wanted, and whether each member votes.
    pub(crate) fn voters_report(&self) -> Response {
        let obstacles = self.vote_obstacles();
        let place = |member: &Member| match (
            member.is_voter(),
            member.learner,
            VoterSettings(self.data.documents.values()).is_standby(member.id),
        ) {
            (true, ..) => "votes",
            _ if obstacles.contains_key(&member.id) => "is eligible for a vote",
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
                format!(
                    "the vote of {name} does not count because it runs from an old copy of its disk: \
                    collective invite {name}"
                )
            });
        }
        Some(format!("{name} has no vote because {}", self.why_no_vote(member)))
    }

    /// Returns why a member is not a voter, and what would make it one.
    pub(crate) fn why_no_vote(&self, member: &Member) -> String {
        let Member { id, name, .. } = member;
        let settings = VoterSettings(self.data.documents.values());
        let ideal = settings.policy().ideal;
        let voters = self.cx.roster.voters().len();
        let is_standby = !member.learner && settings.is_standby(*id);
        let is_eligible = |other: &&Member| {
            (other.learner || settings.is_standby(other.id)) && settings.volunteers(other.id) && self.is_live(other.id)
        };
        let eligible = self.cx.roster.members().filter(|other| !other.is_voter()).filter(is_eligible).count();
        // A learner for which there is no room is about to be put on standby.
        let is_spare = is_standby || (member.learner && member.role != Role::Witness && !self.is_about_to_vote(member));
        if !member.learner && !is_standby {
            format!("its role is nonvoting; to change that: collective role {name} voter")
        } else if !settings.volunteers(*id) {
            format!("it is configured with volunteer = false; to override that: collective role {name} voter")
        } else if !self.is_live(*id) {
            format!("it is not reachable; start collectived on it, or check the network: collective ping {name}")
        } else if member.learner
            && let Some(obstacle) = self.vote_obstacles().get(id)
        {
            let (cause, remedy) = self.explain_obstacle(name, obstacle);
            format!("{cause}; {remedy}")
        } else if is_spare && ideal > 0 && voters >= ideal {
            format!("the target number of voters, {ideal}, is reached; to raise it: collective voters --ideal N")
        } else if !self.votes().quorate {
            "votes cannot change without quorum: collective status".to_owned()
        } else if is_spare && eligible == 1 && voters >= 3 && !voters.is_multiple_of(2) && voters + 1 < ideal {
            format!(
                "{} voters tolerate no more failures than {voters}; it gets a vote when another member joins",
                voters + 1
            )
        } else if is_standby {
            "votes are added one at a time, and it is waiting for its turn".to_owned()
        } else {
            "it is still catching up with the data, which usually takes seconds".to_owned()
        }
    }
}

/// The database has space in reserve, so the audit log is the first to notice a full disk.
fn has_full_disk(condition: &Condition) -> bool {
    condition.has(Fault::DiskFull) || (condition.has(Fault::AuditLogUnwritable) && !has_hung_disk(condition))
}

/// A slow disk that is no longer used has the same effects as a hung one.
fn has_hung_disk(condition: &Condition) -> bool {
    condition.has(Fault::DiskHung) || (condition.has(Fault::DiskSlow) && condition.refuses_writes)
}

/// Returns whether a member reports unreachable BMCs, but still counts as a standby for all nodes.
fn lacks_some_bmcs(condition: &Condition) -> bool {
    let has_fault = condition.has(Fault::BmcsUnreachable) || condition.has(Fault::BmcsSilent);
    has_fault && condition.fitness != Fitness::LacksBmcs
}
