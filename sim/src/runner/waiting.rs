//! I39: no member acts for a node that waits for its lost site.
//!
//! The simulator decides by itself which nodes wait, from the rosters and the steps. It reads no stored value, so it
//! also notices a site whose nodes were never made to wait.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{LostSite, Request, call};
use collective_nodes::noderange;
use collective_types::identity::MemberId;
use collective_types::name::NodeName;
use collective_types::roster::{Roster, Site, Version};

/// The nodes that wait for their sites.
#[derive(Debug, Default)]
pub(crate) struct WaitingNodes {
    /// Those that certainly wait, each with the first roster under which it does.
    certain: BTreeMap<NodeName, Version>,
    /// The sites that have ended while they still had members. The removal of a last member begins in that way.
    ended: Vec<Site>,
    /// The members of sites whose removal was requested. It may be interrupted after their site has ended.
    leaving: BTreeSet<MemberId>,
    /// The nodes of those ended sites whose members were leaving or were then removed. The rosters do not tell whether they wait.
    possible: BTreeSet<NodeName>,
}

impl WaitingNodes {
    /// Notes the roster that follows another one. A site that vanishes together with its members is lost.
    pub(super) fn on_roster(&mut self, before: &Roster, after: &Roster) {
        self.certain.retain(|node, _| after.sites().of_name(node).is_none());
        for site in before.sites().iter() {
            if site.members.iter().all(|id| after.member(*id).is_none()) {
                self.certain.extend(site.nodes.iter().map(|node| (node.clone(), after.version)));
            } else if after.sites().iter().all(|other| other.name != site.name) {
                self.ended.push(site.clone());
            }
        }

        let is_gone = |id: &MemberId| after.member(*id).is_none() || self.leaving.contains(id);
        let deserted = self.ended.extract_if(.., |site| site.members.iter().all(is_gone));
        for site in deserted {
            self.possible.extend(site.nodes.iter().cloned());
        }
        self.possible.retain(|node| after.sites().of_name(node).is_none());
    }

    /// Notes a request to a member. It matters if it removes a member of a site.
    pub(super) fn on_request(&mut self, roster: &Roster, receiver: &str, request: &Request) {
        let name = match request {
            Request::Leave => receiver,
            Request::Delete(call::Delete { member, .. }) => member.as_str(),
            _ => return,
        };
        let named = roster.members().filter(|member| member.name.as_str() == name).map(|member| member.id);
        self.leaving.extend(named.filter(|id| roster.sites().of_member(*id).is_some()));
    }

    /// Notes that a site of a backup is being restored.
    pub(super) fn on_restored(&mut self, site: &LostSite, roster: Version) {
        self.certain.extend(names_in(&site.nodes).into_iter().map(|node| (node, roster)));
    }

    /// Notes that a step sets the candidates of nodes anew. A group or a pattern may select any node.
    pub(super) fn on_new_candidates(&mut self, nodes: &str, is_known: impl Fn(&NodeName) -> bool) {
        let names = names_in(nodes);
        let is_spelled_out = !names.is_empty() && names.iter().all(is_known);
        self.certain.retain(|node, _| is_spelled_out && !names.contains(node));
        self.possible.retain(|node| !names.contains(node));
    }

    /// Returns whether a node waits for a member with this roster. With an older one, it may still be in the site.
    pub(super) fn contains(&self, node: &NodeName, roster: &Roster) -> bool {
        self.certain.get(node).is_some_and(|since| roster.version >= *since)
    }

    /// Returns whether a node may rightly have no manager.
    pub(super) fn may_wait(&self, node: &NodeName) -> bool {
        self.certain.contains_key(node) || self.possible.contains(node)
    }
}

fn names_in(nodes: &str) -> Vec<NodeName> {
    let names = noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed));
    names.iter().flatten().filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use collective_types::roster::Change;
    use collective_types::roster::testing::{site, voters};
    use collective_types::time::WallTime;

    use super::*;

    #[test]
    fn a_node_waits_from_the_forced_end_of_its_site_until_a_site_owns_it() {
        let n1 = NodeName::new("n1").expect("a name");
        let north = |member| site("north", &[member], &["n1"]);
        let mut waiting = WaitingNodes::default();
        let mut roster = voters(3);
        for (change, expected) in [
            (Change::AddSite { site: north(3) }, false),
            (Change::EndSite { name: north(3).name }, false),
            (Change::AddSite { site: north(3) }, false),
            (Change::AbandonSite { name: north(3).name }, true),
            (Change::AddSite { site: north(2) }, false),
        ] {
            let next = roster.next(&change, WallTime(0)).expect("possible");
            waiting.on_roster(&roster, &next);
            assert_eq!(waiting.contains(&n1, &next), expected, "{change:?}");
            assert!(!waiting.contains(&n1, &roster));
            roster = next;
        }
    }

    #[test]
    fn a_node_may_wait_after_an_ordinary_end_of_its_site_only_if_the_last_member_was_leaving() {
        let north = site("north", &[3], &["n1"]);
        let with_site = voters(3).next(&Change::AddSite { site: north.clone() }, WallTime(0)).expect("possible");
        let without = with_site.next(&Change::EndSite { name: north.name }, WallTime(0)).expect("possible");
        for member in with_site.members() {
            let mut waiting = WaitingNodes::default();
            waiting.on_request(&with_site, member.name.as_str(), &Request::Leave);
            waiting.on_roster(&with_site, &without);
            assert_eq!(waiting.may_wait(&NodeName::new("n1").expect("a name")), north.members.contains(&member.id));
        }
    }
}
