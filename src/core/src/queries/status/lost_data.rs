//! Reports members that have lost data (R14), and the ways out if too few others can restore it.

use std::collections::BTreeSet;

use collective_api::{Check, Health, SiteState, SiteStatus};
use collective_nodes::noderange;
use collective_types::identity::MemberId;
use collective_types::quorum::majority;
use collective_types::roster::Site;

use super::health::capitalized;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the alert that this member has lost data.
    pub(super) fn refill_alert(&self) -> Option<Health> {
        let lacking = self.data.refill_shortfall(self.cx, |_| false)?;
        // An old disk has an alert of its own.
        if self.has_old_disk() {
            return None;
        }

        let until = match (lacking.voters, self.cx.site()) {
            (0, Some(site)) if site.members.len() == 1 => {
                format!("it may have had the only copy of changes that site {} made during a partition", site.name)
            }
            (0, Some(site)) => format!(
                "its vote counts again after it has resynced with {} more members of site {} that have all data",
                lacking.site_members, site.name
            ),
            (voters, _) => {
                format!("its vote counts again after it has resynced with {voters} more voters that have all data")
            }
        };

        let blocked = self.data.refill_shortfall(self.cx, |id| self.is_live(id) && !self.has_lost_data(id))?;
        let hint = match self.cx.site() {
            _ if blocked.voters > 0 => capitalized(&self.lost_data_hint().unwrap_or_else(|| self.quorum_hint())),
            Some(site) if blocked.site_members > 0 => self.site_data_hint(site),
            _ => "This completes automatically: collective wait --converged".to_owned(),
        };
        Some(Check::Refilling.finding(format!("this member lost data from its disk; {until}"), hint))
    }

    /// Returns the ways out if voters have lost data, and too few of the others are there to restore it.
    pub(super) fn lost_data_hint(&self) -> Option<String> {
        let voters = self.cx.roster.voters();
        let (damaged, intact): (BTreeSet<_>, BTreeSet<_>) =
            voters.iter().copied().filter(|id| self.is_live(*id)).partition(|id| self.has_lost_data(*id));
        if intact.len() + majority(voters.len()) > voters.len() {
            return None;
        }

        // A voter that lost data is the best survivor: it has fetched what the others have, and has its damaged file.
        let best = *self.cx.roster.voters_by_name().iter().find(|id| damaged.contains(id))?;
        let kept = self.cx.roster.ids().filter(|id| *id == best || (self.is_live(*id) && !damaged.contains(id)));
        let recover = format!(
            "stop collectived on {name}, and salvage what is left, on {name}: collective member recover --keep '{}'",
            self.folded(kept),
            name = self.cx.name_of(best),
        );
        let cause = format!("{} lost data that too few voters can restore", self.folded(damaged));
        Some(match self.missing_among(voters) {
            Some(missing) => format!("start or reconnect {missing}, because {cause}; if that is not enough, {recover}"),
            None => format!("because {cause}, {recover}"),
        })
    }

    /// Returns the alert for a site that has no quorum while some of its members have lost data.
    pub(super) fn site_data_alert(&self, status: &SiteStatus) -> Option<Health> {
        let site = self.cx.roster.sites().get(&status.name)?;
        let damaged: Vec<_> =
            site.members.iter().copied().filter(|id| self.is_live(*id) && self.has_lost_data(*id)).collect();
        if status.state != SiteState::Unreachable || damaged.is_empty() {
            return None;
        }
        let message = format!(
            "site {} has no quorum because {} lost data; its nodes have no manager",
            site.name,
            self.folded(damaged)
        );
        Some(Check::SiteNoQuorum.finding(message, self.site_data_hint(site)))
    }

    fn site_data_hint(&self, site: &Site) -> String {
        let first = match self.missing_among(&site.members) {
            Some(missing) => format!("Start or reconnect {missing}; if that is not enough"),
            None => "If this persists".to_owned(),
        };
        format!("{first}, give up the site, on a member outside it: collective site end {} --is-gone", site.name)
    }

    /// Returns whether a member is refilling, apart from one with an old disk, which needs another remedy.
    fn has_lost_data(&self, id: MemberId) -> bool {
        let is_refilling = if id == self.cx.me {
            self.data.is_refilling()
        } else {
            // A member of release 0.10 does not publish it.
            self.peers.is_refilling(id) || self.data.is_withheld_by(id)
        };
        is_refilling && !self.leases.has_old_disk(self.cx, self.peers, id)
    }

    fn missing_among(&self, members: &BTreeSet<MemberId>) -> Option<String> {
        let missing: Vec<_> = members.iter().copied().filter(|id| !self.is_live(*id)).collect();
        if missing.is_empty() { None } else { Some(self.folded(missing)) }
    }

    /// Returns a noderange of these members.
    fn folded(&self, members: impl IntoIterator<Item = MemberId>) -> String {
        let names = self.names_of(members);
        noderange::with_dashes(&noderange::fold(names.iter().map(|name| name.as_str())))
    }
}
