//! Reports which members may manage a node, by the rules of the election (R20).
//!
//! The address index, virtual IPs, discovery and the boot service all use this module. They therefore agree with the
//! election that two nodes without a common candidate are on separate networks.

use std::collections::BTreeSet;

use collective_nodes::addresses::{self, Placement};
use collective_nodes::noderange;
use collective_protocols::election::eligibility::{may_be_pinned, members_of, narrow};
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;

/// The members and sites of a roster.
#[derive(Clone, Debug)]
pub struct RosterPlacement {
    roster: Roster,
    members: BTreeSet<MemberName>,
}

impl RosterPlacement {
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
        let selected = noderange::select_members(candidates, &self.members).unwrap_or_default().members;
        let mut names = narrow(&self.roster, owner, candidates, selected);
        names.extend(MemberName::new(manager).ok().filter(|name| may_be_pinned(&self.roster, owner, name)));
        // A node that nobody manages is still on its owner's network.
        if names.is_empty() {
            names = members_of(&self.roster, owner);
        }
        addresses::Managers::of(&names)
    }
}

#[cfg(test)]
mod tests;
