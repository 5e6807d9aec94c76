//! Reports the state of sites, and which of them a write can reach (R20).

use std::collections::BTreeMap;

use collective_api::{Done, ErrorCode, Refusal};
use collective_planner::planning::Owners;
use collective_planner::sites::UnreachableSite;
use collective_planner::sites::access::SiteAccess;
use collective_planner::sites::plans::{cannot_hand_back, describe_members, describe_nodes, site_not_found};
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, SiteName};
use collective_types::roster::{Role, Site, SitePhase};
use collective_types::time::{WallTime, millis, time_text};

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
}

impl CoreView<'_> {
    /// Checks that a site can be ended, and returns the response.
    pub(crate) fn plan_site_end(&self, name: &SiteName, is_gone: bool, dry_run: bool) -> Result<Done, Refusal> {
        let Self { cx, peers, leases, .. } = self;
        let site = cx.roster.sites().get(name).ok_or_else(|| site_not_found(name))?;
        let (nodes, members) = (describe_nodes(site), describe_members(&cx.roster, site));
        let message = match (leases.unreachable(cx, peers, site), is_gone) {
            (None, true) => {
                let message = format!("site {name} is reachable, so it can hand its nodes back without loss");
                return Err(Refusal::new(ErrorCode::Usage, message, format!("collective site end {name}")));
            }
            (Some(unreachable), true) if unreachable.is_alive => {
                let message = format!("site {name} is alive, but this member has no direct link to it");
                return Err(Refusal { message, ..unreachable.refusal(None) });
            }
            (Some(_), true) if site.members.contains(&cx.me) => {
                let message = format!("this member belongs to site {name}, and would be deleted");
                return Err(Refusal::new(ErrorCode::Usage, message, "run the command on a member outside the site"));
            }
            (Some(UnreachableSite { restored: Some(_), .. }), true) if dry_run => {
                format!("{members} will be deleted, and must join again. The collective will own {nodes}")
            }
            (Some(unreachable), true) if dry_run => {
                let last_contact =
                    unreachable.silent_for.map(|silent| WallTime(cx.now.wall.0.saturating_sub(millis(silent))));
                let since = last_contact.map_or_else(|| "its partition began".to_owned(), time_text);
                format!(
                    "{members} will be permanently deleted. Changes that site {name} has made since {since} \
                     will be lost. If it is still running, {nodes} will have two managers"
                )
            }
            (Some(_), true) => format!("site {name} has ended; deleted {members}"),
            // Until the site has taken its nodes over, the collective has all their data.
            (Some(unreachable), false) if site.phase != SitePhase::Adding => {
                return Err(cannot_hand_back(&unreachable));
            }
            _ if dry_run => format!("site {name} will hand {nodes} back to the collective"),
            _ => format!("site {name} has ended; the collective owns {nodes} again"),
        };
        Ok(Done { message, dry_run, changed: Some(true), ..Done::default() })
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

    /// Refuses to replace a member of a site, whose quorum changes only through a joint phase.
    pub(crate) fn refuse_site_member(&self, name: &MemberName) -> Result<(), Refusal> {
        let Self { cx, leases, peers, .. } = self;
        let Some(member) = cx.roster.by_name(name) else { return Ok(()) };
        let Some(site) = cx.roster.sites().of_member(member.id) else { return Ok(()) };
        let message =
            format!("{name} is a member of site {}, which it must leave before it can be replaced", site.name);
        let hint = match (leases.unreachable(cx, peers, site), self.site_without(member.id)) {
            (Some(unreachable), _) => cannot_hand_back(&unreachable).hint,
            (None, Some(rest)) => {
                format!("collective site change {} --members '{}'", site.name, describe_members(&cx.roster, &rest))
            }
            (None, None) => format!("collective site end {}", site.name),
        };
        Err(Refusal::new(ErrorCode::NeedsForce, message, hint))
    }
}
