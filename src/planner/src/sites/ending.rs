//! Plans the end of a site, and the writes around its loss and its return (R20).

use collective_api::{Done, ErrorCode, LostSite, Question, Refusal, Request, Response, Topic, call};
use collective_nodes::addresses::{AddressIndex, AddressReader};
use collective_types::name::SiteName;
use collective_types::roster::{Change, Roster, Site, SitePhase};
use collective_types::time::{WallTime, millis, time_text};

use crate::audit_text::AuditTarget;
use crate::lookups::some_of;
use crate::placement::eligibility::RosterPlacement;
use crate::planner::Planner;
use crate::planning::{Owners, Plan, Resolved, SiteGoal, Subject};
use crate::plans::PlannedWrite;
use crate::requests::{Audit, NextStep};
use crate::sites::lost;
use crate::sites::plans::{cannot_hand_back, describe_members, describe_nodes, site_not_found};
use crate::sites::waiting::{puts_for_loss, puts_for_return, waiting_nodes, ways_to_end_the_wait};

impl Audit for call::EndSite {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.site).flag(self.is_gone, "--is-gone")
    }
}

impl NextStep for call::EndSite {
    /// Returns the next step of `site end`.
    fn next_step(&self, planner: &Planner, request: &Request) -> Result<Plan, Refusal> {
        let Self { site: ref name, is_gone, .. } = *self;
        let dry_run = request.is_dry_run();

        let Some(site) = planner.roster.sites().get(name) else {
            return match lost::record(&planner.values, name) {
                Some(lost) if !is_gone => planner.plan_forgetting(&lost, dry_run),
                _ => Err(site_not_found(name)),
            };
        };
        let message =
            if is_gone { planner.check_forced_end(site, dry_run)? } else { planner.check_clean_end(site, dry_run)? };
        let question = is_gone.then(|| planner.question_on_loss(site)).transpose()?;
        let questions = planner.confirmed(request).settle(question)?;
        let done = Done { message, questions, dry_run, changed: Some(true), ..Done::default() };
        if dry_run {
            return Ok(Plan::Reply(Response::Done(done)));
        }

        // The nodes must wait before any member learns that the site has ended.
        let request = Request::EndSite(call::EndSite { site: name.clone(), is_gone, dry_run });
        let puts = if is_gone { puts_for_loss(&planner.values, &planner.roster, site) } else { Vec::new() };
        if !puts.is_empty() {
            return planner.write_first(puts, Subject::Request(request));
        }
        let goal = if is_gone { SiteGoal::Abandon(name.clone()) } else { SiteGoal::End(name.clone()) };
        Ok(Plan::Execute(request, Resolved::Site(Box::new(goal), Box::new(done))))
    }
}

impl Planner {
    /// Returns the question before a site that is gone is ended.
    fn question_on_loss(&self, site: &Site) -> Result<Question, Refusal> {
        // The text has the time of the last contact, which is computed anew each time and may differ by a second.
        let subject = (&site.name, describe_members(&self.roster, site), &site.nodes);
        let id = Question::new(Topic::LostSite, "").covering(&subject).id;
        Ok(Question { id, ..Question::new(Topic::LostSite, self.check_forced_end(site, true)?) })
    }

    /// Makes the nodes of a site wait, and then continues the request that removes its last member.
    pub(crate) fn plan_site_loss(&self, name: SiteName, request: Request) -> Result<Plan, Refusal> {
        let site = self.roster.sites().get(&name);
        let puts = site.map(|site| puts_for_loss(&self.values, &self.roster, site)).unwrap_or_default();
        if puts.is_empty() {
            return Ok(Plan::Execute(request, Resolved::Nothing));
        }
        self.write_first(puts, Subject::SiteLoss { site: name, request })
    }

    /// Plans the write that ends the wait of the nodes of a site which was added or changed.
    pub(crate) fn plan_site_return(&self, name: &SiteName, done: Done) -> Result<Plan, Refusal> {
        // Until a site is active, it can end without a joint phase, and so without making its nodes wait.
        let Some(site) = self.roster.sites().get(name).filter(|site| site.phase == SitePhase::Active) else {
            return Ok(Plan::Reply(Response::Done(done)));
        };
        let stored_as = Some(puts_for_return(&self.values, &self.roster, site));
        let plan = PlannedWrite { stored_as, message: done.message, notes: done.notes, ..PlannedWrite::default() };
        Ok(Plan::Write(self.prepare(plan)?))
    }

    /// Returns the owners whose locks these writes need. A site that is unreachable can give none.
    pub(crate) fn owners_with(&self, site: &SiteName) -> Owners {
        let mut owners = Owners::only(None);
        if !self.sites.unreachable.contains_key(site) {
            owners.sites.insert(site.clone());
        }
        owners
    }

    /// Refuses a change of the roster after which two nodes of one network would have the same BMC.
    pub(crate) fn refuse_new_duplicates(&self, site: &SiteName, change: &Change) -> Result<(), Refusal> {
        // The proposal itself refuses changes that cannot be made at all.
        let Some(after) = self.roster_after(site, change) else { return Ok(()) };
        let sharers = self.addresses.possible_sharers(&self.values, self.values.nodes());
        let old_placement = RosterPlacement::new(&self.roster, &self.values);
        let new_placement = RosterPlacement::new(&after, &self.values);
        let old = AddressIndex::of_bmcs(&AddressReader::new(&self.values, &old_placement), &sharers);
        let new = AddressIndex::of_bmcs(&AddressReader::new(&self.values, &new_placement), &sharers);

        // Both have the same uses in the same order, and differ only in the networks.
        for (before, usage) in old.usages().iter().zip(new.usages()) {
            if let Some(other) = new.conflicts(usage).next()
                && old.conflicts(before).next().is_none()
            {
                let (node, other) = (usage.node, other.node);
                let message = format!("{node} and {other} would be on one network with the same {usage}");
                let hint = format!(
                    "first change that address, or keep the networks apart: collective attrib {node},{other} bmc \
                     managercandidates"
                );
                return Err(Refusal::new(ErrorCode::BadData, message, hint));
            }
        }
        Ok(())
    }

    /// Returns the roster once a site has its final members and nodes, or has ended.
    fn roster_after(&self, name: &SiteName, change: &Change) -> Option<Roster> {
        let next = self.roster.next(change, self.now).ok()?;
        if next.sites().get(name).is_some_and(|site| site.phase == SitePhase::Ending) {
            return next.next(&Change::CompleteSite { name: name.clone() }, self.now).ok();
        }
        Some(next)
    }

    /// Checks that a site can hand its nodes back, and returns the message.
    fn check_clean_end(&self, site: &Site, dry_run: bool) -> Result<String, Refusal> {
        let name = &site.name;
        // Until the site has taken its nodes over, the collective has all their data.
        if let Some(unreachable) = self.sites.unreachable.get(name)
            && site.phase != SitePhase::Adding
        {
            return Err(cannot_hand_back(unreachable));
        }
        self.refuse_new_duplicates(name, &Change::EndSite { name: name.clone() })?;

        let nodes = describe_nodes(site);
        Ok(if lost::record(&self.values, name).is_some() {
            let end = if dry_run { "will end" } else { "has ended" };
            format!("site {name} {end}; {nodes} keep waiting for it")
        } else if dry_run {
            format!("site {name} will hand {nodes} back to the collective")
        } else {
            format!("site {name} has ended; the collective owns {nodes} again")
        })
    }

    /// Checks that a site may be ended without its quorum, and returns the message.
    fn check_forced_end(&self, site: &Site, dry_run: bool) -> Result<String, Refusal> {
        let name = &site.name;
        let Some(unreachable) = self.sites.unreachable.get(name) else {
            let message = format!("site {name} is reachable, so it can hand its nodes back without loss");
            return Err(Refusal::new(ErrorCode::Usage, message, format!("collective site end {name}")));
        };
        if unreachable.is_alive {
            let message = format!("site {name} is alive, but this member has no direct link to it");
            return Err(Refusal { message, ..unreachable.refusal(None) });
        }
        if site.members.contains(&self.me) {
            let message = format!("this member belongs to site {name}, and would be deleted");
            return Err(Refusal::new(ErrorCode::Usage, message, "run the command on a member outside the site"));
        }

        let members = describe_members(&self.roster, site);
        let waiting = format!("{} will have no manager until the site is added again", describe_nodes(site));
        let last_contact = unreachable.silent_for.map(|silent| WallTime(self.now.0.saturating_sub(millis(silent))));
        let changes = match last_contact {
            Some(time) => format!("that site {name} has made since {}", time_text(time)),
            None => format!("of site {name} that no other member has fetched"),
        };
        Ok(if dry_run {
            format!(
                "{members} will be permanently deleted, and {waiting}. Changes {changes} will be lost. If it is still \
                 running, it keeps controlling its nodes"
            )
        } else {
            format!("site {name} has ended; deleted {members}, and gave up any changes {changes}; {waiting}")
        })
    }

    /// Plans the write that deletes the record of a lost site for which no node waits any longer.
    fn plan_forgetting(&self, site: &LostSite, dry_run: bool) -> Result<Plan, Refusal> {
        let name = &site.name;
        let waiting = waiting_nodes(&self.values, &self.roster, site);
        if !waiting.is_empty() {
            let message = format!("site {name} is lost, and nodes still wait for it: {}", some_of(&waiting));
            return Err(Refusal::new(ErrorCode::BadData, message, ways_to_end_the_wait("NODERANGE")));
        }
        if dry_run {
            let message = format!("the lost site {name} will be forgotten");
            return Ok(Plan::Reply(Response::Done(Done { message, dry_run, changed: Some(true), ..Done::default() })));
        }

        let puts = lost::delete_record(&self.values, name);
        let message = format!("the lost site {name} is forgotten; its members may manage any node");
        Ok(Plan::Write(self.prepare(PlannedWrite { puts, message, ..PlannedWrite::default() })?))
    }
}
