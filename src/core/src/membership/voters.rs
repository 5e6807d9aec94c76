//! Automatic voter management: the leader promotes and demotes members to reach the desired number of voters.
//!
//! `elastic.rs` chooses each step. The desired number is in the settings document, where all members can read it. The
//! leader takes one step per epoch, so R1 to R3 apply as to any other roster change.
//!
//! Only a voter that reaches a learner knows when that is ready. Where links are missing, other voters therefore
//! promote learners too.

use collective_db::internal_keys::{IDEAL_VOTERS, NONVOLUNTEER_PREFIX, ORDERED_VOTER_PREFIX, STANDBY_PREFIX};
use collective_db::{Entity, Put};
use collective_planner::placement::elastic::{self, Slot, Status, Step};
use collective_planner::placement::vote_obstacles::{dependent_promotions, obstacle_to_promotion};
use collective_planner::placement::voters::VoterSettings;
use collective_types::identity::{MemberId, SessionId};
use collective_types::roster::{Change, Member, Role, Version};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::event::{Intent, RequestId};
use crate::leases::Leases;
use crate::membership::Membership;
use crate::membership::changes::Origin;
use crate::peers::Peers;

/// The number of voters above which a configured number is recommended.
const VOTERS_UNASKED_MAX: usize = 9;

/// The state of automatic voter management on this member.
#[derive(Debug)]
pub(crate) struct Voters {
    pub(crate) intent: Intent,
    /// Whether the configuration was published since this member was last seated.
    is_published: bool,
    /// The earliest time of the next step.
    check_at: Instant,
    /// The roster under which a promotion was last due, and since when.
    promotion_due: Option<(Version, Instant)>,
    /// The learners on whose votes this member's last promotion depends, each with the session in which it was ready.
    dependent: Vec<(MemberId, SessionId)>,
    pub(crate) requests: Vec<VoteRequest>,
}

/// An administrator's request that a member vote, which waits for its outcome.
#[derive(Debug)]
pub(crate) struct VoteRequest {
    pub(crate) id: RequestId,
    pub(crate) member: MemberId,
    /// Whether the request has changed anything.
    pub(crate) changed: bool,
    /// The roster in which the member has its new role.
    pub(crate) roster: Version,
    pub(crate) until: Instant,
}

impl Voters {
    pub(crate) fn new(intent: Intent) -> Self {
        Self {
            intent,
            is_published: false,
            check_at: Instant::ZERO,
            promotion_due: None,
            dependent: Vec::new(),
            requests: Vec::new(),
        }
    }
}

impl Membership {
    /// Takes the next step towards the wanted voters, at most once a round.
    pub(crate) fn update_voters(&mut self, cx: &mut Context, peers: &mut Peers, leases: &Leases, data: &mut Data) {
        let now = cx.now.boot;
        let is_leader = self.leader == cx.name;
        self.voter_set.dependent.retain(|(id, _)| cx.roster.learners().contains(id));
        if now < self.voter_set.check_at || (!is_leader && cx.roster.learners().is_empty()) {
            return;
        }
        self.voter_set.check_at = now + cx.roster.timing.renewal();

        // Promotions on which the quorum of some member depends come before any other step.
        if let Some(id) = self.next_dependent(cx, peers, leases) {
            self.want_change(cx, Change::Promote { id }, Origin::Housekeeping);
            return self.update_changes(cx, peers, leases, data);
        }
        if !is_leader && !is_first_to_reach_learners(cx, peers, leases) {
            return;
        }

        // A member that does not want a vote gets none automatically, not even the one that new members get.
        let settings = VoterSettings(data.documents.values());
        let unwilling = cx.roster.learners().iter().find(|id| !settings.volunteers(**id)).copied();
        let policy = settings.policy();
        let slots = self.slots(cx, peers, leases, data);

        match unwilling.map(Step::Standby).or_else(|| elastic::next(policy, &slots)) {
            Some(Step::Promote(id)) => {
                // A new voter that some members do not reach could cost them their quorum.
                let reach = leases.reach(cx, peers);
                if self.awaits_link_reports(cx, peers, leases, id)
                    || obstacle_to_promotion(policy, &slots, &reach).is_some()
                {
                    return;
                }
                let Some(dependent) = dependent_promotions(policy, &slots, &reach, id) else { return };
                let with_session = |id| Some((id, leases.voter.session(id, now)?.0));
                self.voter_set.dependent.extend(dependent.into_iter().filter_map(with_session));
                self.want_change(cx, Change::Promote { id }, Origin::Housekeeping);
            }
            // Other voters only promote learners.
            Some(_) if !is_leader => return,
            Some(Step::Nominate(id)) => {
                self.want_change(cx, Change::SetRole { id, role: Role::Voter }, Origin::Housekeeping);
            }
            Some(Step::Standby(id)) if settings.is_standby(id) => {
                self.want_change(cx, Change::SetRole { id, role: Role::Nonvoting }, Origin::Housekeeping);
            }
            Some(Step::Standby(id)) => {
                // The setting is written first. It marks a member without a vote as one that may get it back.
                let put = Put::setting(format!("{STANDBY_PREFIX}{id}"), Some("1".into()));
                self.voter_set.check_at = now + cx.roster.timing.lease();
                data.write_in_background(cx, vec![put]);
            }
            None => return,
        }
        self.update_changes(cx, peers, leases, data);
    }

    /// Returns a learner that has to vote before all members have quorum again. It may have lost its seat, but R3 holds
    /// because it was ready in the same session.
    fn next_dependent(&mut self, cx: &Context, peers: &Peers, leases: &Leases) -> Option<MemberId> {
        // The effect of the last promotion shows only once its roster is in force.
        if self.voter_set.dependent.is_empty() || self.is_adopting(cx) {
            return None;
        }
        if leases.reach(cx, peers).without_quorum().is_empty() {
            self.voter_set.dependent.clear();
        }
        let found = self.voter_set.dependent.iter().find(|(id, session)| {
            leases.voter.session(*id, cx.now.boot).is_some_and(|(current, _)| current == *session)
        });
        found.map(|(id, _)| *id)
    }

    /// Returns whether a member has yet to report if it reaches the learners of this roster. Gossip is only advisory,
    /// so it delays a promotion by at most one lease.
    fn awaits_link_reports(&mut self, cx: &Context, peers: &Peers, leases: &Leases, learner: MemberId) -> bool {
        let since = match self.voter_set.promotion_due {
            Some((version, since)) if version == cx.roster.version => since,
            _ => cx.now.boot,
        };
        self.voter_set.promotion_due = Some((cx.roster.version, since));
        // Noticing and reporting a missing link can take longer than a new learner needs to get ready. That matters
        // most to other members without a vote, which may depend on each voter that they reach.
        let has_other_nonvoters = cx.roster.len() > cx.roster.voters().len() + 1;
        let is_new = leases.ready_at(cx, learner).is_some_and(|at| cx.now.boot < at + cx.roster.timing.lease());
        if has_other_nonvoters && is_new {
            return true;
        }
        let is_behind = |id: MemberId| peers.facts.get(&id).is_some_and(|(facts, _)| facts.version < cx.roster.version);
        cx.now.boot < since + cx.roster.timing.lease()
            && cx.roster.ids().any(|id| is_behind(id) && leases.is_live(cx, peers, id))
    }

    /// Returns the earliest time of the next step.
    pub(crate) fn next_voter_check(&self) -> Instant {
        self.voter_set.check_at
    }

    /// Returns whether this member has no vote yet but will get one.
    pub(crate) fn awaits_vote(&self, cx: &Context, data: &Data) -> bool {
        let policy = VoterSettings(data.documents.values()).policy();
        let is_learner = cx.roster.member(cx.me).is_some_and(|me| me.learner);
        let has_room = policy.ideal == 0 || cx.roster.voters().len() < policy.ideal;
        let wants = self.voter_set.intent.volunteer || VoterSettings(data.documents.values()).is_asked(cx.me);
        is_learner && has_room && wants && cx.removed.is_none()
    }

    /// Publishes this member's configuration in the settings, once it is seated.
    pub(crate) fn write_intent(&mut self, cx: &mut Context, data: &mut Data) {
        if std::mem::replace(&mut self.voter_set.is_published, true) {
            return;
        }
        let Intent { ideal_voters, volunteer, .. } = self.voter_set.intent;
        let nonvolunteer = format!("{NONVOLUNTEER_PREFIX}{}", cx.me);
        let mut puts = Vec::new();
        if VoterSettings(data.documents.values()).stays_out(cx.me) == volunteer {
            puts.push(Put::setting(nonvolunteer, (!volunteer).then(|| "1".into())));
        }
        let is_founder = cx.roster.version.epoch == 1 && data.documents.get(&Entity::Settings, IDEAL_VOTERS).is_none();
        if is_founder && let Some(ideal) = ideal_voters {
            puts.push(Put::setting(IDEAL_VOTERS, Some(ideal.to_string())));
        }
        if !puts.is_empty() {
            data.write_in_background(cx, puts);
        }
    }

    /// Makes this member publish its configuration again when it is next seated.
    pub(crate) fn forget_written_intent(&mut self) {
        self.voter_set.is_published = false;
    }

    /// Returns whether there are more voters than useful and no number of voters is configured.
    pub(crate) fn wants_fewer_voters(&self, cx: &Context, data: &Data) -> bool {
        VoterSettings(data.documents.values()).policy().ideal == 0 && cx.roster.voters().len() > VOTERS_UNASKED_MAX
    }

    /// Returns the members that have a vote or may get one, as the leader sees them.
    pub(crate) fn slots(&self, cx: &Context, peers: &Peers, leases: &Leases, data: &Data) -> Vec<Slot> {
        let slot = |member: &Member| {
            let id = member.id;
            let status = match (member.is_voter(), member.learner) {
                (true, _) => Status::Voter,
                (false, true) => Status::Learner { is_ready: leases.is_ready(cx, id) },
                (false, false) if VoterSettings(data.documents.values()).is_standby(id) => Status::Standby,
                (false, false) => return None,
            };
            let is_fixed = member.role == Role::Witness || self.leader.as_ref() == Some(&member.name);
            Some(Slot {
                id,
                status,
                dead_for: leases.dead_for(cx, peers, id),
                volunteers: VoterSettings(data.documents.values()).volunteers(id),
                is_fixed,
            })
        };
        cx.roster.members().filter_map(slot).collect()
    }

    /// Returns the settings to write when an administrator sets a member's role: the member is not on standby, and its
    /// own preference does not count.
    pub(crate) fn by_order(&self, data: &Data, id: MemberId, role: Role) -> Vec<Put> {
        let settings = VoterSettings(data.documents.values());
        let mut puts = Vec::new();
        if settings.is_standby(id) {
            puts.push(Put::setting(format!("{STANDBY_PREFIX}{id}"), None));
        }
        let overrules_preference = role.votes() && settings.stays_out(id);
        if overrules_preference != settings.is_asked(id) {
            puts.push(Put::setting(format!("{ORDERED_VOTER_PREFIX}{id}"), overrules_preference.then(|| "1".into())));
        }
        puts
    }
}

/// Returns whether this member is the first working voter, by name, that has links to all learners.
fn is_first_to_reach_learners(cx: &Context, peers: &Peers, leases: &Leases) -> bool {
    if !cx.is_voter() {
        return false;
    }
    let reach = leases.reach(cx, peers);
    let reaches_all = |id: &&MemberId| {
        reach.unreached.get(*id).is_none_or(|missing| !cx.roster.learners().iter().any(|it| missing.contains(it)))
    };
    cx.roster.voters_by_name().iter().filter(|id| !reach.failed.contains(*id)).find(reaches_all) == Some(&cx.me)
}
