//! Reports members that have lost data (R14), and finds the remedy if too few others can restore it.
//!
//! A remedy never costs data that exists. It names the unreachable members first, and it names force only when the
//! members that stay have everything from those that would go.

use std::collections::BTreeSet;

use collective_api::{Check, Health, Remedy, RemedyStep, SiteState, SiteStatus};
use collective_protocols::facts::SalvageReport;
use collective_types::identity::MemberId;
use collective_types::quorum::{is_site_quorum, majority};
use collective_types::roster::{Site, SitePhase};
use collective_types::safeguards::{HINT_SPARES_UNREACHABLE, OLD_DISK_IS_NO_SOURCE};

use super::health::advise;
use super::tolerance::folded;
use crate::data::refill::Shortfall;
use crate::view::CoreView;

type Members = BTreeSet<MemberId>;

impl CoreView<'_> {
    /// Returns the alert that this member has lost data.
    pub(super) fn refill_alert(&self) -> Option<Health> {
        let lacking = self.data.refill_shortfall(self.cx)?;
        // An old disk has an alert of its own.
        if self.has_old_disk() {
            return None;
        }

        let ends = if self.cx.is_voter() || self.cx.site().is_some() {
            "its vote counts again"
        } else {
            "its copy is complete"
        };
        let until = match (lacking.voters, self.cx.site()) {
            (0, Some(site)) if site.members.len() == 1 => {
                format!("it may have had the only copy of changes that site {} made during a partition", site.name)
            }
            (0, Some(site)) => format!(
                "{ends} after it has resynced with {} more members of site {} that have all data",
                lacking.site_members, site.name
            ),
            (voters, _) => {
                format!("{ends} after it has resynced with {voters} more voters that have all data")
            }
        };

        let remedy = match self.cx.site() {
            _ if self.future_sources(&self.all_members(), None).contains(&self.cx.me) => RemedyStep::Wait.into(),
            Some(site) => self.site_remedy(site),
            None => self.quorum_remedy(),
        };
        Some(advise(Check::Refilling, format!("this member lost data from its disk; {until}"), remedy))
    }

    /// Returns the alert for a site that has no quorum while some of its members have lost data or have an old disk.
    pub(super) fn site_data_alert(&self, status: &SiteStatus) -> Option<Health> {
        let site = self.cx.roster.sites().get(&status.name)?;
        if status.state != SiteState::Unreachable {
            return None;
        }
        let cause = self.void_votes_among(&site.members)?;
        let message = format!("site {} has no quorum, because {cause}; its nodes have no manager", site.name);
        Some(advise(Check::SiteNoQuorum, message, self.site_remedy(site)))
    }

    /// Describes which of these members are reachable but cannot vote, and why; none if there are none.
    pub(super) fn void_votes_among(&self, members: &Members) -> Option<String> {
        let void = members.iter().copied().filter(|id| self.is_live(*id) && !self.is_intact(*id));
        let (old, damaged): (Vec<_>, Vec<_>) = void.partition(|id| self.runs_from_old_disk(*id));
        let mut causes = Vec::new();
        if !damaged.is_empty() {
            causes.push(format!("{} lost data", folded(&self.names_of(damaged))));
        }
        causes.extend(self.names_of(old).iter().map(|name| format!("{name} runs from an old copy of its disk")));
        if causes.is_empty() { None } else { Some(causes.join(" and ")) }
    }

    /// Returns what gives the collective its quorum back.
    pub(super) fn quorum_remedy(&self) -> Remedy {
        let reconnect = self.names_of(self.unreachable());
        let voters = self.cx.roster.voters();
        if self.void_votes_among(voters).is_none() {
            return Remedy { reconnect, step: RemedyStep::RecoverSurvivors };
        }
        if self.will_have_quorum(&self.all_members(), None) {
            return Remedy { reconnect, step: RemedyStep::Wait };
        }

        let on = self.member_to_recover();
        let keep = self.members_to_keep(on);
        let stop: Members = self.cx.roster.ids().filter(|id| self.is_live(*id) && !keep.contains(id)).collect();
        let step = self.step_before_force(&stop).unwrap_or_else(|| {
            // The new roster is derived from that member's, and replaces all others.
            if self.has_outdated_roster(on) {
                return RemedyStep::AwaitSync(self.names_of([on]));
            }
            RemedyStep::Recover { on: self.cx.name_of(on), keep: self.names_of(keep), stop: self.names_of(stop) }
        });
        Remedy { reconnect, step }
    }

    /// Returns what ends the outage of a site that has no quorum.
    pub(super) fn site_remedy(&self, site: &Site) -> Remedy {
        // Only the collective can end a site.
        if !self.is_quorate(self.cx.now.boot) {
            return self.quorum_remedy();
        }

        let reconnect = self.names_of(self.unreachable());
        let votes = self.future_votes(&self.all_members(), None);
        let reachable: Members = site.members.iter().copied().filter(|id| self.is_live(*id)).collect();
        let step = if is_site_quorum(site.members.intersection(&votes).count(), site.members.len(), true) {
            RemedyStep::Wait
        } else if site.phase == SitePhase::Adding {
            RemedyStep::CancelSite(site.name.clone())
        } else {
            // A site that nobody reaches has no data that could still be fetched.
            let first = if reachable.is_empty() { None } else { self.step_before_force(&reachable) };
            first.unwrap_or_else(|| RemedyStep::AbandonSite(site.name.clone()))
        };
        Remedy { reconnect, step }
    }

    /// Returns what must happen before these reachable members may be removed; none if that loses nothing.
    fn step_before_force(&self, leaving: &Members) -> Option<RemedyStep> {
        let refilling: Vec<_> = self.cx.roster.ids().filter(|id| self.is_live(*id) && self.lacks_data(*id)).collect();
        let is_outdated = |id: &MemberId| self.salvage_of(*id).is_none() && !self.runs_from_old_disk(*id);
        let outdated: Vec<_> = refilling.iter().copied().filter(is_outdated).collect();
        if !outdated.is_empty() {
            return Some(RemedyStep::Upgrade(self.names_of(outdated)));
        }

        // What one member salvages may fill a gap in the file of another, so all must have finished.
        let is_busy = |id: &MemberId| self.salvage_of(*id).is_some_and(|report| report.is_busy);
        let mut awaited: Members = refilling.into_iter().filter(is_busy).collect();
        awaited.extend(leaving.iter().filter(|id| !self.is_fetched(**id, leaving)));
        if awaited.is_empty() { None } else { Some(RemedyStep::AwaitSync(self.names_of(awaited))) }
    }

    /// Returns whether a member that stays is known to have the documents of one that leaves.
    fn is_fetched(&self, id: MemberId, leaving: &Members) -> bool {
        if !leaving.contains(&self.cx.me) {
            return self.data.has_fetched_from(self.peers, id);
        }
        let root_of = |id: MemberId| match self.peers.facts.get(&id) {
            _ if id == self.cx.me => Some(self.data.documents.root()),
            facts => facts.map(|(facts, _)| facts.root),
        };
        let mut staying = self.cx.roster.ids().filter(|other| self.is_live(*other) && !leaving.contains(other));
        root_of(id).is_some_and(|root| staying.any(|other| root_of(other) == Some(root)))
    }

    /// Returns the reachable voter on which to force a new quorum. There must be one.
    ///
    /// A damaged voter is best, because the recovery also makes its vote count. Among those, one that is the last hope
    /// of its site comes first.
    fn member_to_recover(&self) -> MemberId {
        let is_kept_anyway = |id: &MemberId| !self.cx.roster.voters().contains(id) || self.is_intact(*id);
        let saves_site = |id: MemberId| {
            self.cx.roster.sites().of_member(id).is_some_and(|site| !site.members.iter().any(is_kept_anyway))
        };
        let live = self.cx.roster.voters_by_name().iter().copied().filter(|id| self.is_live(*id));
        let best = live.min_by_key(|id| (self.runs_from_old_disk(*id), !self.lacks_data(*id), !saves_site(*id)));
        best.unwrap_or(self.cx.me)
    }

    /// Returns the members that a recovery on a voter keeps: all that do not vote, and as many of the voters that are
    /// intact or the last of their site as still gives quorum.
    fn members_to_keep(&self, on: MemberId) -> Members {
        let roster = &self.cx.roster;
        let is_spared = |id: &MemberId| HINT_SPARES_UNREACHABLE.prefers(true, || self.is_live(*id));
        let mut keep: Members = roster.ids().filter(|id| !roster.voters().contains(id)).filter(is_spared).collect();
        keep.insert(on);

        let has_lost_data = self.lacks_data(on) && !self.runs_from_old_disk(on);
        let succeeds = |keep: &Members| {
            roster.recovered(on, has_lost_data, keep, self.cx.now.wall).is_ok() && self.will_have_quorum(keep, Some(on))
        };
        loop {
            let saves_site =
                |id: MemberId| roster.sites().of_member(id).is_some_and(|site| site.members.is_disjoint(&keep));
            let mut candidates = roster.voters_by_name().to_vec();
            candidates.retain(|id| !keep.contains(id) && (self.is_intact(*id) || (saves_site(*id) && is_spared(id))));
            candidates.sort_by_key(|id| (!saves_site(*id), !self.is_intact(*id), !self.is_live(*id)));

            // A voter without a valid vote may fit only after another intact one.
            match candidates.into_iter().find(|id| succeeds(&keep.iter().copied().chain([*id]).collect())) {
                Some(id) => keep.insert(id),
                None => return keep,
            };
        }
    }

    /// Returns whether a roster with only these members gets quorum without further help.
    fn will_have_quorum(&self, members: &Members, recovered: Option<MemberId>) -> bool {
        let voters: Members = self.cx.roster.voters().intersection(members).copied().collect();
        voters.intersection(&self.future_votes(members, recovered)).count() >= majority(voters.len())
    }

    /// Returns those of these members whose votes count once all refills have ended that can end.
    fn future_votes(&self, members: &Members, recovered: Option<MemberId>) -> Members {
        let mut votes = self.future_sources(members, recovered);
        // R9: a refill does not restore the promises that an old disk has forgotten.
        votes.retain(|id| Some(*id) == recovered || !self.runs_from_old_disk(*id));
        votes
    }

    /// Returns those of these members that are reachable, and have all data or can get it from each other.
    fn future_sources(&self, members: &Members, recovered: Option<MemberId>) -> Members {
        let is_source = |id: &MemberId| {
            let is_complete = !self.lacks_data(*id) || Some(*id) == recovered;
            OLD_DISK_IS_NO_SOURCE.prefers(is_complete, || is_complete || self.runs_from_old_disk(*id))
        };
        let live = members.iter().copied().filter(|id| self.is_live(*id));
        let (mut sources, mut refilling): (Members, Members) = live.partition(is_source);

        let among = |group: &Members| group.intersection(members).copied().collect::<Members>();
        let voters = among(self.cx.roster.voters());
        let can_refill = |id: MemberId, sources: &Members| {
            let site = self.cx.roster.sites().of_member(id).map(|site| among(&site.members));
            let had_unmerged_changes = self.salvage_of(id).is_some_and(|report| report.had_unmerged_changes);
            Shortfall::of(id, &voters, site.as_ref(), had_unmerged_changes, sources) == Shortfall::default()
        };
        // A member that has been refilled can refill others.
        while let Some(id) = refilling.iter().copied().find(|id| can_refill(*id, &sources)) {
            refilling.remove(&id);
            sources.insert(id);
        }
        sources
    }

    fn all_members(&self) -> Members {
        self.cx.roster.ids().collect()
    }

    fn unreachable(&self) -> impl Iterator<Item = MemberId> {
        let is_named = |id: &MemberId| HINT_SPARES_UNREACHABLE.prefers(true, || self.cx.roster.voters().contains(id));
        self.cx.roster.ids().filter(|id| !self.is_live(*id)).filter(is_named)
    }

    /// Returns whether a member is reachable, and its vote counts.
    fn is_intact(&self, id: MemberId) -> bool {
        self.is_live(id) && !self.lacks_data(id) && !self.runs_from_old_disk(id)
    }

    /// Returns whether a member is refilling, after damage or from an old disk.
    fn lacks_data(&self, id: MemberId) -> bool {
        if id == self.cx.me { self.data.is_refilling() } else { self.peers.is_refilling(id) }
    }

    fn runs_from_old_disk(&self, id: MemberId) -> bool {
        self.leases.has_old_disk(self.cx, self.peers, id)
    }

    /// Returns the state of a member's salvage; none if it has lost nothing, or runs release 0.11.
    fn salvage_of(&self, id: MemberId) -> Option<SalvageReport> {
        if id == self.cx.me {
            self.data.salvage_report(self.cx, self.peers)
        } else {
            self.peers.facts.get(&id)?.0.salvage
        }
    }

    fn has_outdated_roster(&self, id: MemberId) -> bool {
        let version_of = |id: MemberId| match self.peers.facts.get(&id) {
            _ if id == self.cx.me => Some(self.cx.roster.version),
            facts => facts.map(|(facts, _)| facts.version),
        };
        self.cx.roster.ids().any(|other| self.is_live(other) && version_of(other) > version_of(id))
    }
}
