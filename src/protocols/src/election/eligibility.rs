//! Decides which members may manage a node, given its owner: a site, or else the collective (R20).

use std::collections::BTreeSet;

use collective_nodes::noderange;
use collective_types::name::MemberName;
use collective_types::roster::{Roster, Site};

/// Narrows the selected candidates to those that may manage a node of this owner: a site, or else the collective.
///
/// The `reserved` members belong to a site, but are not in it at the moment.
pub fn narrow(
    roster: &Roster,
    reserved: &BTreeSet<MemberName>,
    owner: Option<&Site>,
    candidates: &str,
    mut selected: Vec<MemberName>,
) -> Vec<MemberName> {
    if owner.is_some() {
        return selected.into_iter().filter(|name| belongs_to(roster, owner, name)).collect();
    }

    let named = noderange::spelled_members(candidates, &selected.iter().cloned().collect());
    // After a restore, a reserved member may be the only one. Even then it must not reach for other nodes.
    selected.retain(|name| !reserved.contains(name) || named.contains(name));

    // A site's member manages another node only if the list spells out its name, or offers nobody else.
    let is_meant = |name: &&MemberName| belongs_to(roster, None, name) || named.contains(name);
    let meant: Vec<_> = selected.iter().filter(is_meant).cloned().collect();
    let has_manager = meant.iter().any(|name| roster.by_name(name).is_some_and(|member| member.role.manages()));
    if has_manager { meant } else { selected }
}

/// Returns whether `collective.manager` may name a member for a node of a site, or else of the collective.
pub fn may_be_pinned(roster: &Roster, owner: Option<&Site>, name: &MemberName) -> bool {
    roster.by_name(name).is_some() && (owner.is_none() || belongs_to(roster, owner, name))
}

/// Returns the members of a site, or else those outside of all sites, in order.
pub fn members_of(roster: &Roster, owner: Option<&Site>) -> Vec<MemberName> {
    let mut names: Vec<_> = roster.members().map(|member| member.name.clone()).collect();
    names.retain(|name| belongs_to(roster, owner, name));
    names.sort();
    names
}

fn belongs_to(roster: &Roster, owner: Option<&Site>, name: &MemberName) -> bool {
    let site = roster.by_name(name).and_then(|member| roster.sites().of_member(member.id));
    site.map(|site| &site.name) == owner.map(|site| &site.name)
}
