//! Decides which members may manage a node, given its owner (R20).
//!
//! The election, the address index, virtual IPs, discovery and the boot service all use this module. They therefore
//! agree that two nodes without a common candidate are on separate networks.

use std::collections::BTreeSet;

use collective_nodes::addresses::{self, Placement};
use collective_nodes::noderange;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Roster, Site};

/// The members and sites of a roster.
#[derive(Clone, Debug)]
pub struct RosterPlacement {
    roster: Roster,
    members: BTreeSet<MemberName>,
}

impl RosterPlacement {
    #[doc(hidden)]
    pub fn new(roster: &Roster) -> Self {
        Self { roster: roster.clone(), members: roster.members().map(|member| member.name.clone()).collect() }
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
        let mut names = narrow(&self.roster, owner, candidates, listed(&self.members, candidates));
        names.extend(MemberName::new(manager).ok().filter(|name| may_be_pinned(&self.roster, owner, name)));
        // A node that nobody manages is still on its owner's network.
        if names.is_empty() {
            names = members_of(&self.roster, owner);
        }
        addresses::Managers::of(&names)
    }
}

/// Returns the members that a list of candidates selects.
fn listed(members: &BTreeSet<MemberName>, candidates: &str) -> Vec<MemberName> {
    let found = noderange::parse(candidates).and_then(|parsed| noderange::expand_lenient(&parsed, members));
    found.iter().flat_map(|found| &found.names).filter_map(|name| MemberName::new(name).ok()).collect()
}

/// Narrows the selected candidates to those that may manage a node of this owner: a site, or else the collective.
pub(crate) fn narrow(
    roster: &Roster,
    owner: Option<&Site>,
    candidates: &str,
    selected: Vec<MemberName>,
) -> Vec<MemberName> {
    if owner.is_some() {
        return selected.into_iter().filter(|name| belongs_to(roster, owner, name)).collect();
    }
    // A site's member manages another node only if the list spells out its name, or offers nobody else.
    let named = noderange::parse(candidates).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default();
    let is_meant = |name: &&MemberName| belongs_to(roster, None, name) || named.iter().any(|it| it == name.as_str());
    let meant: Vec<_> = selected.iter().filter(is_meant).cloned().collect();
    let has_manager = meant.iter().any(|name| roster.by_name(name).is_some_and(|member| member.role.manages()));
    if has_manager { meant } else { selected }
}

/// Returns whether `collective.manager` may name a member for a node of a site, or else of the collective.
pub(crate) fn may_be_pinned(roster: &Roster, owner: Option<&Site>, name: &MemberName) -> bool {
    roster.by_name(name).is_some() && (owner.is_none() || belongs_to(roster, owner, name))
}

/// Returns the members of a site, or else those outside of all sites, in order.
pub(crate) fn members_of(roster: &Roster, owner: Option<&Site>) -> Vec<MemberName> {
    let mut names: Vec<_> = roster.members().map(|member| member.name.clone()).collect();
    names.retain(|name| belongs_to(roster, owner, name));
    names.sort();
    names
}

fn belongs_to(roster: &Roster, owner: Option<&Site>, name: &MemberName) -> bool {
    let site = roster.by_name(name).and_then(|member| roster.sites().of_member(member.id));
    site.map(|site| &site.name) == owner.map(|site| &site.name)
}

#[cfg(test)]
mod tests;
