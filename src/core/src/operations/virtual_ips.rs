//! Decides which node gets a virtual IP that several nodes have: the one that has had it longest.
//!
//! All members derive the same order from the stored data, so they agree without communicating.

use std::collections::BTreeMap;

use collective_db::Values;
use collective_nodes::addresses::{Address, AddressReader, Managers};
use collective_nodes::attributes::Source;
use collective_nodes::schema::SERVICE;
use collective_planner::attributes::state_records::family;
use collective_planner::placement::eligibility::RosterPlacement;
use collective_planner::placement::shared_bmc::configured_at;
use collective_types::name::NodeName;
use collective_types::roster::Roster;
use collective_types::time::WallTime;

/// One service of a node that is a virtual IP.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Vip {
    service: String,
    address: Address,
    /// When it was configured.
    since: WallTime,
    site: Managers,
}

/// How a service relates to those of other nodes with the same virtual IP.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Contention {
    /// Another node has the address, too, and may have started it. This one takes precedence.
    Wins,
    /// This other node takes precedence.
    Loses(NodeName),
}

/// The virtual IPs of all nodes. It is built when this member first manages a service, and updated node by node.
#[derive(Debug, Default)]
pub(super) struct VirtualIps {
    by_node: BTreeMap<NodeName, Vec<Vip>>,
    /// The nodes that have each address, in order of precedence.
    by_address: BTreeMap<Address, BTreeMap<(WallTime, NodeName), Managers>>,
    /// The changes since they were last taken.
    pub(super) changes: Changes,
}

impl VirtualIps {
    /// Collects the virtual IPs of all nodes.
    pub(super) fn new(values: &Values, roster: &Roster) -> Self {
        let is_service = |(name, _): (&str, &str)| name.starts_with(SERVICE);
        let is_inherited = values.groups().any(|group| values.group_attributes(group).any(is_service));
        let mut all = Self::default();
        for (node, _) in values.rows().filter(|(_, row)| is_inherited || row.iter().any(is_service)) {
            all.update(values, roster, node);
        }
        all
    }

    /// Reads the virtual IPs of a node again.
    pub(super) fn update(&mut self, values: &Values, roster: &Roster, node: &NodeName) {
        let new = vips_of(values, roster, node);
        let old = self.by_node.remove(node).unwrap_or_default();
        self.changes.has_gained |= new.iter().any(|vip| !old.contains(vip));
        self.changes.has_lost |= old.iter().any(|vip| !new.contains(vip));
        for vip in old {
            let holders = self.by_address.entry(vip.address.clone()).or_default();
            holders.remove(&(vip.since, node.clone()));
            if holders.is_empty() {
                self.by_address.remove(&vip.address);
            }
        }
        for vip in &new {
            self.by_address.entry(vip.address.clone()).or_default().insert((vip.since, node.clone()), vip.site.clone());
        }
        if !new.is_empty() {
            self.by_node.insert(node.clone(), new);
        }
    }

    /// Returns how a service fares against other nodes; `None` if no other node has its virtual IP.
    pub(super) fn contention(&self, node: &NodeName, service: &str) -> Option<Contention> {
        let vip = self.by_node.get(node)?.iter().find(|vip| vip.service == service)?;
        let mut holders = self.by_address.get(&vip.address)?.iter();
        let ((since, rival), _) = holders.find(|((_, other), site)| other != node && site.overlaps(&vip.site))?;
        Some(if (*since, rival) < (vip.since, node) { Contention::Loses(rival.clone()) } else { Contention::Wins })
    }
}

/// Whether any node has gained or lost a virtual IP.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) has_gained: bool,
    pub(super) has_lost: bool,
}

fn vips_of(values: &Values, roster: &Roster, node: &NodeName) -> Vec<Vip> {
    if family(values, node, SERVICE).is_empty() || !values.node_exists(node) {
        return Vec::new();
    }
    let placement = RosterPlacement::new(roster, values);
    let usages = AddressReader::new(values, &placement).virtual_ips_of(node);
    let vips = usages.into_iter().map(|usage| Vip {
        service: usage.attribute.trim_start_matches(SERVICE).to_owned(),
        since: configured_at(values, node, usage.attribute),
        address: usage.address,
        site: usage.site,
    });
    vips.collect()
}
