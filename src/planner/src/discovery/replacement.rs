//! Decides what a node forgets when it adopts a machine in place of its old one.

use collective_api::Sighting;
use collective_db::{Entity, Values};
use collective_nodes::attributes::{Source, all_of};
use collective_nodes::identity::{Key, UUID};
use collective_nodes::replacement::{BMC_CERTIFICATE, OF_BMC, old_hardware};
use collective_nodes::schema::{CONTROLLER, bmc_network, bmc_password};
use collective_types::name::NodeName;

use crate::deployment::value_of;

/// Returns the own attributes of the old hardware, for a machine that differs from the node's.
pub(super) fn attributes_to_clear(values: &Values, node: &NodeName, sighting: &Sighting) -> Vec<String> {
    let is_bmc = sighting.kind.is_bmc();
    let is_other_board =
        if is_bmc { !is_known_bmc(values, node, sighting) } else { has_other_uuid(values, node, sighting) };
    if !is_other_board {
        return Vec::new();
    }

    let all = all_of(values, node);
    let texts: Vec<_> = all.iter().map(|(name, shown)| (*name, shown.text())).collect();
    let mut old = old_hardware(node.as_str(), &texts, values.node_attributes(node).map(|(name, _)| name));
    if !is_bmc {
        // A NIC says nothing about the BMC, which must stay reachable.
        old.retain(|name| !OF_BMC.contains(name));
    } else if is_password_for_new_bmc(values, node) {
        old.retain(|name| *name != bmc_password::CURRENT);
    }
    old.into_iter().map(str::to_owned).collect()
}

/// Returns whether a BMC is the one whose certificate is pinned, and so has only renewed it. A MAC address that was
/// stored after that certificate is the replacement's.
fn is_known_bmc(values: &Values, node: &NodeName, sighting: &Sighting) -> bool {
    let written = |attribute| values.written_at(&Entity::Node(node.clone()), attribute);
    let mac = Key::mac(&sighting.hwaddr);
    mac.is_some()
        && mac == Key::mac(&value_of(values, node, bmc_network::HWADDR))
        && written(bmc_network::HWADDR) <= written(BMC_CERTIFICATE)
}

/// Returns whether a NIC is on another board than the node's, rather than a new card in it.
fn has_other_uuid(values: &Values, node: &NodeName, sighting: &Sighting) -> bool {
    Key::uuid(&sighting.uuid).zip(Key::uuid(&value_of(values, node, UUID))).is_some_and(|(new, old)| new != old)
}

/// Returns whether a user has set the password since anything was stored about the old BMC.
fn is_password_for_new_bmc(values: &Values, node: &NodeName) -> bool {
    let written = |attribute| values.written_at(&Entity::Node(node.clone()), attribute);
    let of_old_bmc = [bmc_password::CHANGED, BMC_CERTIFICATE, CONTROLLER, "id.serial"];
    of_old_bmc.into_iter().all(|attribute| written(attribute) < written(bmc_password::CURRENT))
}
