//! Decides how current a snapshot is for the nodes of sites (R20).

use collective_api::{Needs, Refusal, Request, Standing, Target, call};
use collective_types::name::{NodeName, SiteName};

use crate::attributes::targets::spelt_out;
use crate::lookups::snapshot::ReadSnapshot;
use crate::sites::{UnreachableSite, outside_site};

impl ReadSnapshot {
    pub(crate) fn site_of(&self, node: &NodeName) -> Option<&SiteName> {
        Some(&self.election.roster.sites().of_id(self.values.node_id(node))?.name)
    }

    /// Returns whether a node belongs to this member's site, which works without the collective.
    pub(crate) fn is_at_own_site(&self, node: &NodeName) -> bool {
        self.sites.alone_at.is_some() && self.site_of(node) == self.sites.alone_at.as_ref()
    }

    /// Returns the site of a node if this member does not reach it.
    pub(crate) fn unreachable_site(&self, node: &NodeName) -> Option<&UnreachableSite> {
        if self.is_at_own_site(node) { None } else { self.sites.unreachable.get(self.site_of(node)?) }
    }

    /// Returns whether this member reaches both a site and the collective.
    pub(crate) fn is_connected(&self, site: &SiteName) -> bool {
        self.standing == Standing::Seated && !self.sites.unreachable.contains_key(site)
    }

    /// Returns this member's standing as far as one node is concerned.
    pub(crate) fn standing_for(&self, node: &NodeName) -> Standing {
        if self.is_at_own_site(node) {
            Standing::Seated
        } else if self.unreachable_site(node).is_some() {
            Standing::Isolated
        } else {
            self.standing
        }
    }

    /// Returns whether what is known about some nodes may be outdated. An empty list stands for all nodes, including
    /// those that a site may have defined.
    pub(crate) fn is_stale_for(&self, nodes: &[NodeName]) -> bool {
        if nodes.is_empty() || self.election.roster.sites().is_empty() {
            return self.standing != Standing::Seated || !self.sites.unreachable.is_empty();
        }
        nodes.iter().any(|node| self.standing_for(node) != Standing::Seated)
    }

    /// Like [`Self::is_stale_for`], for a noderange and its nodes. A group or condition may select more at a site by
    /// now.
    pub(crate) fn is_selection_stale(&self, range: Option<&str>, nodes: &[NodeName]) -> bool {
        let is_fixed =
            self.sites.unreachable.is_empty() || range.is_some_and(|it| spelt_out(&self.values, it).is_some());
        self.is_stale_for(if is_fixed && range.is_some() { nodes } else { &[] })
    }

    /// Refuses a request that asks a partitioned site for the current values of other nodes.
    pub(crate) fn check_served(&self, request: &Request, nodes: &[NodeName]) -> Result<(), Refusal> {
        let needs_quorum = request.needs() != Needs::Nothing && !matches!(request, Request::FindNodes { .. });
        if needs_quorum
            && let Some(site) = &self.sites.alone_at
            && let Some(node) = nodes.iter().find(|node| !self.is_at_own_site(node))
        {
            return Err(outside_site(node, site));
        }
        Ok(())
    }

    /// Sets the standing of this snapshot to that for the nodes of a request.
    ///
    /// # Errors
    /// The refusal of [`Self::check_served`].
    pub(crate) fn narrow_to(&mut self, request: &Request, nodes: &[NodeName]) -> Result<(), Refusal> {
        self.check_served(request, nodes)?;
        if self.sites.alone_at.is_some() {
            if nodes.iter().all(|node| self.is_at_own_site(node)) {
                (self.standing, self.stale_for) = (Standing::Seated, None);
            }
        } else if !matches!(request, Request::Managers { .. })
            && let Some(site) = nodes.iter().find_map(|node| self.unreachable_site(node))
        {
            (self.standing, self.stale_for) = (Standing::Isolated, site.silent_for);
        } else if let Request::Attributes { target: Target::Nodes(range), .. }
        | Request::OwnAttributes(call::OwnAttributes { nodes: range, .. }) = request
            && self.is_selection_stale(Some(range), nodes)
        {
            self.standing = Standing::Isolated;
        }
        Ok(())
    }
}
