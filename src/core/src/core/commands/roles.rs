//! Changes the role of a member. A request for a vote is answered with its outcome, which the leader decides later.

use collective_api::{Done, Response, Wait, call};
use collective_planner::refusals::refuse_change;
use collective_types::roster::{Change, Role, RosterError};

use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};
use crate::data::writes::OnConfirmed;
use crate::membership::changes::Origin;
use crate::membership::voters::VoteRequest;
use crate::view::CoreView;

impl Execute for call::SetRole {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { member: ref name, role } = self;
        let Execution { id, within, .. } = command;

        let member = core.view().member_named(name)?;
        if role == Role::Witness {
            core.view().refuse_last_site_manager(member)?;
        }
        if !role.votes() && core.view().is_live(member) {
            core.view().check_vote_is_dispensable(member)?;
        }
        let change = Change::SetRole { id: member, role };
        // The elastic voter set must not override an administrator's decision about a vote.
        let puts = core.membership.by_order(&core.data, member, role);
        let message = format!("{name} is {} now", called(role));
        let needs_vote = role.votes() && !core.cx.roster.voters().contains(&member);
        let is_change = match core.cx.roster.next(&change, core.cx.now.wall) {
            Ok(_) => true,
            Err(RosterError::NoChange) => false,
            Err(error) => return Err(refuse_change(&change, &error)),
        };
        if !is_change && !needs_vote {
            if puts.is_empty() {
                return Ok(Some(Response::unchanged(format!("{name} is {} already", called(role)))));
            }
            // A member on standby has no vote on the roster either, but would get it back.
            let then = OnConfirmed::Reply(id, Box::new(Response::done(message)));
            let written = core.data.write(&mut core.cx, puts, Wait::Majority, within, then);
            return written.map(|()| None).map_err(|failed| failed.0);
        }
        let changed = is_change || !puts.is_empty();
        if !puts.is_empty() {
            core.data.write_in_background(&mut core.cx, puts);
        }
        if !needs_vote {
            core.membership.want_change(&core.cx, change, Origin::Request(id, message));
            return Ok(None);
        }
        // Reply before the requester times out, so that it learns why the promotion is delayed.
        let until = core.cx.now.boot + within / 2;
        let request = VoteRequest { id, member, changed, roster: core.cx.roster.version, until };
        if is_change {
            core.membership.want_change(&core.cx, change, Origin::Vote(request));
        } else {
            core.membership.voter_set.requests.push(request);
        }
        Ok(None)
    }
}

impl Core {
    /// Answers the requests whose member has its vote, or is not about to get it.
    pub(crate) fn answer_vote_requests(&mut self) {
        for request in std::mem::take(&mut self.membership.voter_set.requests) {
            match self.view().vote_outcome(&request) {
                Some(message) => {
                    let done = Done { message, changed: Some(request.changed), ..Done::default() };
                    self.cx.reply(request.id, Response::Done(done));
                }
                None => self.membership.voter_set.requests.push(request),
            }
        }
    }
}

impl CoreView<'_> {
    /// Returns the answer to a request for a vote; none while it is worth waiting.
    fn vote_outcome(&self, request: &VoteRequest) -> Option<String> {
        let name = self.cx.name_of(request.member);
        let is_late = request.until <= self.cx.now.boot;
        if self.cx.roster.version < request.roster {
            return is_late.then(|| format!("{name} is eligible for a vote, but has none yet"));
        }
        let Some(member) = self.cx.roster.member(request.member) else {
            return Some(format!("{name} has no vote because it was removed from the collective"));
        };
        if member.is_voter() {
            return Some(format!("{name} is {} now", called(member.role)));
        }
        if !is_late && self.is_about_to_vote(member) {
            return None;
        }
        Some(format!("{name} is eligible for a vote, but has none because {}", self.why_no_vote(member)))
    }
}

/// Returns a role as it appears in a sentence.
const fn called(role: Role) -> &'static str {
    match role {
        Role::Voter => "a voter",
        Role::Witness => "a witness",
        Role::Nonvoting => "nonvoting",
    }
}
