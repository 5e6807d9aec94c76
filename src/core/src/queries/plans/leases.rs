//! Reserves temporary addresses for unknown machines, and warns of changes that cost a node its own DHCP lease.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use collective_api::{ErrorCode, Refusal, TemporaryLease, WARNING_PREFIX};
use collective_db::internal_keys::LEASE_PREFIX;
use collective_db::{Entity, PRESENT, Put, Values};
use collective_nodes::attributes::{Change, Changed, GROUPS, Owner, Source};
use collective_types::name::NodeName;

use super::PlannedWrite;
use crate::queries::boot::model_of;
use crate::queries::lookups::some_of;
use crate::queries::planner::Planner;

/// A boot service relies on a reservation for a third of this, so the clocks of the members need not agree.
const RESERVED_MS: u64 = 3_600_000;
/// How many addresses all pools together may have had.
const LEASES_MAX: usize = 16_384;
/// The last words of the attributes that decide which NIC gets an address.
const LEASE_ATTRIBUTES: [&str; 6] = ["hwaddr", "ipv4_address", "ipv4_method", "interface_names", "bootable", "vlan_id"];

/// Returns the reservations of temporary addresses, including those that have expired.
pub(crate) fn temporary_leases(values: &Values) -> impl Iterator<Item = TemporaryLease> {
    let stored = values.stored_attributes(&Entity::Settings).filter(|(key, _)| key.starts_with(LEASE_PREFIX));
    stored.filter_map(|(_, json)| serde_json::from_str(json).ok()).collect::<Vec<_>>().into_iter()
}

/// Returns whether an address comes from a pool.
pub(crate) fn is_temporary(values: &Values, address: Option<IpAddr>) -> bool {
    address.is_some_and(|address| values.get(&Entity::Settings, &format!("{LEASE_PREFIX}{address}")).is_some())
}

impl Planner {
    /// A repeated request is written again, because the first one may not have reached a majority.
    pub(super) fn plan_lease(
        &self,
        hwaddr: [u8; 6],
        address: Ipv4Addr,
        declined: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let mut others = 0;
        for lease in temporary_leases(&self.values) {
            if lease.address == address && lease.hwaddr != Some(hwaddr) && lease.until_ms > self.now.0 {
                return Err(Refusal::new(ErrorCode::Exists, format!("{address} is reserved for another machine"), ""));
            }
            others += usize::from(lease.address != address);
        }
        if others >= LEASES_MAX {
            let message = format!("the pools may have at most {LEASES_MAX} addresses");
            return Err(Refusal::new(ErrorCode::BadData, message, "reduce boot_pool"));
        }
        let lease =
            TemporaryLease { address, hwaddr: (!declined).then_some(hwaddr), until_ms: self.now.0 + RESERVED_MS };
        let puts = vec![Put::setting(format!("{LEASE_PREFIX}{address}"), serde_json::to_string(&lease).ok())];
        let hwaddr = hwaddr.map(|byte| format!("{byte:02x}")).join(":");
        let message = if declined {
            format!("{hwaddr} found that another machine uses {address}")
        } else {
            format!("{address} is reserved for {hwaddr}")
        };
        Ok(PlannedWrite { puts, message, ..PlannedWrite::default() })
    }

    /// Returns a warning if these changes leave nodes with fewer NICs that get their addresses by DHCP.
    pub(super) fn note_on_lost_leases(&self, changes: &[Change]) -> Option<String> {
        let is_removal = |(_, attribute, value): &&Change| &**attribute == PRESENT && value.is_none();
        let removed: BTreeSet<_> = changes.iter().filter(is_removal).map(|(owner, ..)| owner).collect();
        let is_relevant = |(owner, attribute, _): &&Change| {
            let last = attribute.strip_prefix("net.").and_then(|rest| rest.rsplit('.').next());
            let comes_or_goes =
                matches!(owner, Owner::Node(node) if !self.values.node_exists(node) || removed.contains(owner));
            (&**attribute == GROUPS || last.is_some_and(|last| LEASE_ATTRIBUTES.contains(&last))) && !comes_or_goes
        };
        let relevant: Vec<_> = changes.iter().filter(is_relevant).collect();
        let mut nodes: BTreeSet<&NodeName> = BTreeSet::new();
        for (owner, ..) in &relevant {
            match owner {
                Owner::Node(node) => nodes.extend([node]),
                Owner::Group(_) => nodes.extend(self.values.nodes()),
            }
        }
        let after = relevant.iter().map(|(owner, name, value)| (owner.clone(), &**name, value.as_deref()));
        let after = Changed::new(&self.values, after);
        let has_lost = |node: &&NodeName| {
            let before = leases_of(&self.values, node);
            before > 0 && leases_of(&after, node) < before
        };
        let lost: Vec<_> = nodes.into_iter().filter(has_lost).cloned().collect();
        let first = lost.first()?;
        Some(format!("{WARNING_PREFIX}this ends a DHCP lease of {}; see: collective node show {first}", some_of(&lost)))
    }
}

fn leases_of(source: &impl Source, node: &NodeName) -> usize {
    let interfaces = model_of(source, node);
    interfaces
        .iter()
        .filter(|it| it.ipv4.static_address().is_some() && it.ethernet_addresses().next().is_some())
        .count()
}
