//! Recognizes nodes that share a BMC, such as blades. They get one manager, because a manager limits the sessions and
//! the failed logins on a BMC only among its own nodes.

use aws_lc_rs::digest::{SHA256, digest};
use collective_db::{Entity, Values};
use collective_nodes::addresses::{BMC_PORT, BMC_SYSTEM, Endpoint, bmc_key};
use collective_nodes::attributes::{self, GROUPS, Lineage, Origin, values_within};
use collective_nodes::schema::CONTROLLER;
use collective_protocols::election::Grouping;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::NodeName;
use collective_types::time::WallTime;
use data_encoding::HEXLOWER;

/// How much text the expressions in the address of a BMC may process in an election, which runs in the event loop. A
/// node that needs more is placed by itself.
const WORK_BYTES_MAX: usize = 4 << 10;

/// Returns a name for the BMC of a node that is one of several systems behind it, and how the node is to be placed.
pub(crate) fn shared_bmc(
    values: &Values,
    lineage: &Lineage<'_, Values>,
    node: &NodeName,
) -> Option<(NodeName, Grouping)> {
    // Most nodes have neither a URL nor a system ID, and need no expression evaluated.
    if !may_name_system(lineage.get(CONTROLLER)?.value) && lineage.get(BMC_SYSTEM).is_none() {
        return None;
    }
    let [address, port, system] =
        values_within(lineage, node, &[CONTROLLER, BMC_PORT, BMC_SYSTEM], WORK_BYTES_MAX).try_into().ok()?;
    if Endpoint::parse(&address)?.system.is_none() && system.is_empty() {
        return None;
    }
    let name = NodeName::new(&HEXLOWER.encode(digest(&SHA256, bmc_key(&address, &port).as_bytes()).as_ref())).ok()?;
    let configured =
        [CONTROLLER, BMC_PORT, BMC_SYSTEM].map(|name| configured_at(values, node, name)).into_iter().max()?;
    let placed = values.author(&Entity::Node(node.clone()), ManagerRecord::ATTRIBUTE);
    let is_placed_since = placed.is_some_and(|(_, time)| time > configured);
    Some((name, if is_placed_since { Grouping::Together } else { Grouping::Joining }))
}

/// Returns whether the address of a BMC, as it was typed, may be a URL with `Systems/` in its path.
fn may_name_system(typed: &str) -> bool {
    // In a computed IP address, a slash is a division or a prefix length. Its only letters are those of `{n1:02d}`.
    typed.contains('/') && typed.contains(|letter: char| letter.is_ascii_alphabetic() && !"nd".contains(letter))
}

/// Returns when a node got the value of an attribute: when that was written, or when the node joined the group with it.
pub fn configured_at(values: &Values, node: &NodeName, attribute: &str) -> WallTime {
    let written = |entity: &Entity, name| values.author(entity, name).map_or(WallTime(0), |(_, time)| time);
    let own = Entity::Node(node.clone());
    match attributes::effective(values, node, attribute).map(|found| found.from) {
        Some(Origin::Group(group)) => written(&Entity::Group(group), attribute).max(written(&own, GROUPS)),
        _ => written(&own, attribute),
    }
}
