//! Takes `site add`, `site change` and `site end` through their roster changes (R20).
//!
//! This member proposes the changes that the collective alone decides. The site's members end each joint phase
//! (`membership/sites.rs`), and the request is answered when the roster shows the result.

use std::time::Duration;

use collective_api::{Done, ErrorCode, Refusal, Request, Response, Standing};
use collective_planner::planning::{SiteGoal, Subject};
use collective_planner::refusals::refuse_change;
use collective_planner::sites::plans::cannot_hand_back;
use collective_planner::sites::waiting::{puts_for_loss, puts_for_return};
use collective_types::identity::MemberId;
use collective_types::name::SiteName;
use collective_types::roster::{Change, Role, Roster, Site, SitePhase};
use collective_types::time::Instant;

use crate::core::Core;
use crate::event::RequestId;
use crate::membership::changes::Origin;

/// How many lease durations a joint phase may lack a quorum before it is reported as blocked.
const BLOCKED_AFTER: u32 = 3;

/// A request that waits for a site to change.
#[derive(Debug)]
pub(crate) struct SiteChange {
    id: RequestId,
    goal: SiteGoal,
    /// Whether the first step is in a roster. If another command then reverts it, this one fails instead of retrying.
    has_begun: bool,
    /// When this member last reached both quorums.
    reached_at: Instant,
    then: Then,
    until: Instant,
}

/// The step that follows once the site has changed.
#[derive(Debug)]
enum Then {
    Reply(Done),
    /// Serve the request that needed the site to end.
    Serve(Box<Request>),
}

/// The next step of a site change.
enum Step {
    Propose(Change),
    /// The site's members have to complete the joint phase.
    Wait,
    Finish,
    /// Another command has reverted it.
    Fail,
}

impl SiteChange {
    /// Returns the next step. `has_vote` says whether the vote of a member is reachable and valid.
    fn step(&self, roster: &Roster, has_vote: impl Fn(MemberId) -> bool) -> Step {
        let begin = |change| if self.has_begun { Step::Fail } else { Step::Propose(change) };
        match &self.goal {
            SiteGoal::Change(site) if roster.next_site(&site.name).is_some_and(|next| next.is_like(site)) => Step::Wait,
            SiteGoal::Add(site) | SiteGoal::Change(site) => {
                match roster.sites().get(&site.name).filter(|it| it.is_like(site)) {
                    None if matches!(self.goal, SiteGoal::Change(_)) => {
                        begin(Change::ChangeSite { site: site.clone() })
                    }
                    None => begin(Change::AddSite { site: site.clone() }),
                    Some(Site { phase: SitePhase::Adding, .. }) => Step::Wait,
                    Some(Site { phase: SitePhase::Active, .. }) => Step::Finish,
                    Some(Site { phase: SitePhase::Ending, .. }) => {
                        begin(Change::ResumeSite { name: site.name.clone() })
                    }
                }
            }
            SiteGoal::End(name) => match roster.sites().get(name) {
                None => Step::Finish,
                Some(Site { phase: SitePhase::Ending, .. }) if roster.next_site(name).is_none() => Step::Wait,
                Some(_) => begin(Change::EndSite { name: name.clone() }),
            },
            SiteGoal::Abandon(name) => {
                let Some(site) = roster.sites().get(name) else { return Step::Finish };
                // R2: each epoch removes only one voter. Valid votes go last, because the quorum may need them until then.
                let mut voters: Vec<_> = site.members.intersection(roster.voters()).copied().collect();
                voters.sort_by_key(|id| has_vote(*id));
                Step::Propose(match voters[..] {
                    [id, _, ..] => Change::SetRole { id, role: Role::Nonvoting },
                    _ => Change::AbandonSite { name: name.clone() },
                })
            }
        }
    }

    const fn site(&self) -> &SiteName {
        match &self.goal {
            SiteGoal::Add(site) | SiteGoal::Change(site) => &site.name,
            SiteGoal::End(name) | SiteGoal::Abandon(name) => name,
        }
    }
}

impl Core {
    /// Begins a change of a site that the planner has checked. `done` is the response once it is complete.
    pub(crate) fn change_site(&mut self, id: RequestId, goal: SiteGoal, done: Done, within: Duration) {
        self.begin_site_change(id, goal, Then::Reply(done), within);
    }

    /// Takes a member that is to be removed out of its site, and then serves the request again. Returns false if it has
    /// none.
    pub(super) fn leave_site_first(
        &mut self,
        id: RequestId,
        member: MemberId,
        request: Request,
        within: Duration,
    ) -> Result<bool, Refusal> {
        let Some(site) = self.cx.roster.sites().of_member(member) else { return Ok(false) };
        // Until the site has taken its nodes over, the collective has all their data.
        if let Some(unreachable) = self.leases.unreachable(&self.cx, &self.peers, site)
            && site.phase != SitePhase::Adding
        {
            return Err(cannot_hand_back(&unreachable));
        }

        let name = site.name.clone();
        if let Some(rest) = self.view().site_without(member) {
            self.begin_site_change(id, SiteGoal::Change(rest), Then::Serve(Box::new(request)), within);
        } else if puts_for_loss(self.data.documents.values(), &self.cx.roster, site).is_empty() {
            self.begin_site_change(id, SiteGoal::End(name), Then::Serve(Box::new(request)), within);
        } else {
            // The site ends with this member, so its nodes must wait first. The request then returns here.
            self.enqueue(id, Subject::SiteLoss { site: name, request }, self.cx.now.boot + within, Box::new([0; 40]));
        }
        Ok(true)
    }

    /// Answers a request whose site has changed. If the site replaces a lost one, its nodes stop waiting first.
    fn finish_site_change(&mut self, id: RequestId, name: SiteName, done: Done, until: Instant) {
        let (values, roster) = (self.data.documents.values(), &self.cx.roster);
        if roster.sites().get(&name).is_some_and(|site| !puts_for_return(values, roster, site).is_empty()) {
            self.enqueue(id, Subject::SiteReturn { site: name, done: Box::new(done) }, until, Box::new([0; 40]));
        } else {
            self.cx.reply(id, Response::Done(done));
        }
    }

    fn begin_site_change(&mut self, id: RequestId, goal: SiteGoal, then: Then, within: Duration) {
        let now = self.cx.now.boot;
        self.site_changes.push(SiteChange { id, goal, has_begun: false, reached_at: now, then, until: now + within });
    }

    /// Takes each site change one step further.
    pub(crate) fn update_site_changes(&mut self) {
        for mut pending in std::mem::take(&mut self.site_changes) {
            let (name, now) = (pending.site().clone(), self.cx.now.boot);
            let site = self.cx.roster.sites().get(&name);
            let is_reached = site.is_none_or(|site| self.leases.unreachable(&self.cx, &self.peers, site).is_none());
            if is_reached && self.leases.standing != Standing::Isolated {
                pending.reached_at = now;
            }
            match pending.step(&self.cx.roster, |id| self.leases.can_vote(&self.cx, &self.peers, id)) {
                Step::Finish => match pending.then {
                    Then::Reply(done) => self.finish_site_change(pending.id, name, done, pending.until),
                    Then::Serve(request) => {
                        self.on_request(pending.id, *request, pending.until.since(now), Box::new([0; 40]));
                    }
                },
                Step::Fail => {
                    let message = format!("another command changed site {name} at the same time");
                    self.cx.reply(pending.id, Refusal::new(ErrorCode::TryAgain, message, "collective site list"));
                }
                // The requester's own deadline must not come first: its error would not name the site.
                _ if now + self.cx.roster.timing.renewal() * 2 >= pending.until => {
                    let message =
                        format!("the change of site {name} was not completed in time; it may still take effect");
                    self.cx.reply(pending.id, Refusal::new(ErrorCode::TimedOut, message, "collective site list"));
                }
                Step::Wait if now >= pending.reached_at + self.cx.roster.timing.lease() * BLOCKED_AFTER => {
                    let message = format!(
                        "a partition has interrupted the change of site {name}; its nodes have no manager until \
                         the link returns, and the change then completes"
                    );
                    self.cx.reply(pending.id, Refusal::new(ErrorCode::Indeterminate, message, "collective check"));
                }
                Step::Wait => self.site_changes.push(SiteChange { has_begun: true, ..pending }),
                Step::Propose(change) => {
                    if !self.membership.is_changing() && !self.membership.is_adopting(&self.cx) {
                        if let Err(error) = self.cx.roster.next(&change, self.cx.now.wall) {
                            self.cx.reply(pending.id, refuse_change(&change, &error));
                            continue;
                        }
                        self.membership.want_change(&self.cx, change, Origin::Housekeeping);
                    }
                    self.site_changes.push(pending);
                }
            }
        }
    }
}
