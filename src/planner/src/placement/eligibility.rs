//! Reports which members may manage a node, by the rules of the election (R20).
//!
//! The address index, virtual IPs, discovery and the boot service all use this module. They therefore agree with the
//! election that two nodes without a common candidate are on separate networks.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use collective_api::LostSite;
use collective_db::Values;
use collective_db::internal_keys::LOST_SITE_MEMBER_PREFIX;
use collective_nodes::addresses::{self, Placement};
use collective_nodes::noderange;
use collective_protocols::election::eligibility::{may_be_pinned, members_of, narrow};
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::Roster;

use crate::sites::lost;

/// The members and sites of a roster.
#[derive(Clone, Debug)]
pub struct RosterPlacement {
    roster: Roster,
    members: BTreeSet<MemberName>,
    reserved: BTreeSet<MemberName>,
    /// The source of the members of lost sites, which are only read for a waiting node.
    values: Values,
}

impl RosterPlacement {
    pub fn new(roster: &Roster, values: &Values) -> Self {
        Self {
            roster: roster.clone(),
            members: roster.members().map(|member| member.name.clone()).collect(),
            reserved: lost::reserved_members(values, roster),
            values: values.clone(),
        }
    }

    /// Returns the network of the nodes that wait for a site: that of its members, whether they exist or not.
    fn network_of(&self, site: &SiteName) -> addresses::Managers {
        let mut names = match self.roster.sites().get(site) {
            Some(site) => members_of(&self.roster, Some(site)),
            None => lost::members_of(&self.values, site),
        };
        // An empty set would overlap with all others.
        if names.is_empty() {
            names.extend(MemberName::new(site.as_str()));
        }
        addresses::Managers::of(&names)
    }

    /// Returns a number that changes whenever the managers of a node may change, although its attributes do not.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.roster.hash().to_string(), &self.reserved).hash(&mut hasher);
        lost::settings(&self.values, LOST_SITE_MEMBER_PREFIX).for_each(|member| member.hash(&mut hasher));
        hasher.finish()
    }

    pub(crate) const fn members(&self) -> &BTreeSet<MemberName> {
        &self.members
    }
}

impl Placement for RosterPlacement {
    fn owner(&self, node: &NodeName) -> Option<&str> {
        Some(self.roster.sites().of_name(node)?.name.as_str())
    }

    fn managers(&self, node: &NodeName, manager: &str, candidates: &str) -> addresses::Managers {
        let owner = self.roster.sites().of_name(node);
        if owner.is_none()
            && let Some(site) = LostSite::awaited_by(candidates)
        {
            return self.network_of(&site);
        }

        let selected = noderange::select_members(candidates, &self.members).unwrap_or_default().members;
        let mut names = narrow(&self.roster, &self.reserved, owner, candidates, selected);
        names.extend(MemberName::new(manager).ok().filter(|name| may_be_pinned(&self.roster, owner, name)));
        // A node that nobody manages is still on its owner's network.
        if names.is_empty() {
            names = members_of(&self.roster, owner);
            names.retain(|name| !self.reserved.contains(name));
        }
        addresses::Managers::of(&names)
    }
}

#[cfg(test)]
mod tests;
