//! Reports the sites and their health checks.

use collective_api::{Check, Health, LostSite, Severity, SiteState, SiteStatus, Standing};
use collective_db::Entity;
use collective_db::internal_keys::SITE_MERGED_PREFIX;
use collective_nodes::attributes::Source;
use collective_nodes::noderange;
use collective_planner::lookups::some_of;
use collective_planner::sites::waiting::waiting_nodes;
use collective_protocols::liveness::Liveness;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Site, SitePhase};
use collective_types::time::millis;

use crate::data::revocations::pending_revocations;
use crate::queries::status::health::advise;
use crate::queries::status::tolerance::folded;
use crate::view::CoreView;

impl CoreView<'_> {
    pub(super) fn site_statuses(&self) -> Vec<SiteStatus> {
        self.cx.roster.sites().iter().map(|site| self.site_status(site)).collect()
    }

    fn site_status(&self, site: &Site) -> SiteStatus {
        let Self { cx, leases, data, .. } = self;
        let is_own = site.members.contains(&cx.me);
        let (state, since) = match leases.unreachable(cx, self.peers, site) {
            _ if is_own && cx.is_autonomous => {
                (SiteState::Partitioned, leases.isolated_since.map(|since| cx.now.boot.since(since)))
            }
            Some(unreachable) => (SiteState::Unreachable, unreachable.silent_for),
            None if is_own && leases.site.standing != Standing::Seated => (SiteState::Unreachable, None),
            None => (SiteState::Connected, None),
        };
        let merged = data.documents.get(&Entity::Settings, &format!("{SITE_MERGED_PREFIX}{}", site.name));
        SiteStatus {
            name: site.name.clone(),
            members: self.names_of(site.members.iter().copied()),
            nodes: noderange::with_dashes(&noderange::fold(site.nodes.iter().map(NodeName::as_str))),
            defined: site.nodes.iter().filter(|node| data.documents.node_exists(node)).count(),
            phase: site.phase,
            state,
            since_ms: since.map(millis),
            waiting: is_own.then(|| data.waiting_changes(cx)),
            merged: merged.map(str::to_owned),
            pending_revocations: match state {
                SiteState::Unreachable if !is_own => pending_revocations(data.documents.values(), &site.name),
                _ => Vec::new(),
            },
        }
    }

    /// Returns the alerts for sites that are partitioned, unreachable or in a joint phase.
    pub(super) fn health_of_sites(&self, sites: &[SiteStatus]) -> Vec<Health> {
        let is_quorate = self.is_quorate(self.cx.now.boot);
        let unreachable = self.unreachable_sites();
        let mut health = Vec::new();
        for (site, entry) in sites.iter().zip(self.cx.roster.sites().iter()) {
            let (name, is_own) = (&site.name, site.waiting.is_some());
            let state = format!("site {name} is {}", site.summary());
            if let Some(alert) = self.site_data_alert(site) {
                health.push(alert);
                continue;
            }
            health.push(match (site.state, site.phase) {
                (SiteState::Connected, SitePhase::Active) => continue,
                (SiteState::Connected, _) => Check::SiteChanging.finding(state, "This takes a few leases"),
                (SiteState::Partitioned, _) => {
                    let message = format!("{state}; it keeps managing its own nodes");
                    Check::SitePartitioned.finding(message, "The changes merge when the link returns")
                }
                // Without quorum, this member may be the one that is partitioned.
                (SiteState::Unreachable, _) if !is_quorate && !is_own => continue,
                (SiteState::Unreachable, SitePhase::Active) if is_own || self.is_stopped(name) => {
                    let message = format!("site {name} has no quorum; its nodes have no manager");
                    Check::SiteNoQuorum.finding(message, "Start or reconnect its members: collective site list")
                }
                (SiteState::Unreachable, SitePhase::Active)
                    if unreachable.get(name).is_some_and(|site| site.is_alive) =>
                {
                    let message = format!("{state} from this member; its nodes can be changed on others");
                    Check::SiteUnreachable.finding(message, "Check the links: collective view")
                }
                (SiteState::Unreachable, SitePhase::Active) => {
                    let message = format!("{state}; its nodes can only be changed there");
                    advise(Check::SiteUnreachable, message, self.site_remedy(entry))
                }
                (SiteState::Unreachable, phase) => {
                    let message = format!("{state}; its nodes need both quorums, and so have no manager");
                    let hint = if phase == SitePhase::Adding && is_quorate {
                        format!("Reconnect it, or cancel: collective site end {name}")
                    } else {
                        "Reconnect it; the change then completes automatically".to_owned()
                    };
                    Check::SiteBlocked.finding(message, hint)
                }
            });
        }
        health
    }

    /// Returns the alert for a lost site. Its hint adds the site again.
    pub(super) fn lost_site(&self, site: &LostSite) -> Health {
        let name = &site.name;
        let mut absent = site.members.clone();
        absent.retain(|member| self.cx.roster.by_name(member).is_none());
        let first =
            if absent.is_empty() { "Add it".to_owned() } else { format!("Invite {}, then add it", folded(&absent)) };
        let hint = format!("{first} again: {}", site.add_command());

        let waiting = waiting_nodes(self.data.documents.values(), &self.cx.roster, site);
        if waiting.is_empty() {
            let message = format!("site {name} is lost, but no node waits for it; `site end {name}` forgets it");
            return Check::SiteLost.finding(message, hint).with_severity(Severity::Info);
        }
        let nodes = noderange::with_dashes(&some_of(&waiting));
        let message = format!("site {name} is lost; its nodes wait without a manager: {nodes}");
        Check::SiteLost.finding(message, hint)
    }

    /// Returns whether so many members of a site were stopped that it cannot have a quorum.
    fn is_stopped(&self, name: &SiteName) -> bool {
        let roster = &self.cx.roster;
        let may_run = |id| self.peers.state_of(id) != Some(Liveness::Left);
        roster.sites().get(name).is_some_and(|site| !roster.is_quorum_of(site, may_run))
    }

    /// Returns whether this member is seated in its site, and comes before all others there that are.
    pub(crate) fn is_first_in_site(&self) -> bool {
        let Self { cx, leases, .. } = self;
        let is_seated = |id: &_| leases.site.seated.contains(id) && leases.voter.session(*id, cx.now.boot).is_some();
        leases.site.standing == Standing::Seated
            && cx.site().is_some_and(|site| !site.members.range(..cx.me).any(is_seated))
    }
}
