//! Reports the state of sites, and which of them a write can reach (R20).

use std::collections::BTreeMap;

use collective_api::{ErrorCode, Refusal};
use collective_planner::planning::Owners;
use collective_planner::sites::UnreachableSite;
use collective_planner::sites::access::SiteAccess;
use collective_types::identity::MemberId;
use collective_types::name::SiteName;
use collective_types::roster::{Role, Site};

use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the access of a command that holds the locks of these owners.
    pub(crate) fn site_access(&self, locked: Option<Owners>) -> SiteAccess {
        let own = self.cx.site().map(|site| site.name.clone());
        let alone_at = if self.cx.is_autonomous { own } else { None };
        SiteAccess { alone_at, locked, unreachable: self.unreachable_sites() }
    }

    /// Returns the sites whose quorums this member does not reach.
    pub(crate) fn unreachable_sites(&self) -> BTreeMap<SiteName, UnreachableSite> {
        let unreachable = |site: &Site| Some((site.name.clone(), self.leases.unreachable(self.cx, self.peers, site)?));
        self.cx.roster.sites().iter().filter_map(unreachable).collect()
    }

    /// Returns what a member's site becomes without it; none if the site has to end.
    pub(crate) fn site_without(&self, member: MemberId) -> Option<Site> {
        let roster = &self.cx.roster;
        let mut site = roster.sites().of_member(member)?.clone();
        site.members.remove(&member);
        let has_manager = site.members.iter().any(|id| roster.member(*id).is_some_and(|other| other.role.manages()));
        let has_quorum = roster.is_quorum_of(&site, |id| self.leases.keeps_its_place(self.cx, self.peers, id));
        (has_manager && has_quorum).then_some(site)
    }

    /// Refuses to make a member a witness if its site has no other member that can manage nodes.
    pub(crate) fn refuse_last_site_manager(&self, member: MemberId) -> Result<(), Refusal> {
        let roster = &self.cx.roster;
        let Some(site) = roster.sites().of_member(member) else { return Ok(()) };
        let mut others = site.members.iter().filter(|id| **id != member).filter_map(|id| roster.member(*id));
        if others.any(|other| other.role != Role::Witness) {
            return Ok(());
        }
        let message = format!("site {} needs a member that can manage nodes, which a witness cannot", site.name);
        Err(Refusal::new(
            ErrorCode::BadData,
            message,
            format!("add another member first: collective site change {} --members MEMBERS", site.name),
        ))
    }
}
