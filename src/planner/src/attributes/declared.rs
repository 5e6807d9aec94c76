//! Reads the part of the database that belongs in an inventory file.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{DeclaredInventory, Refusal, call};
use collective_db::Values;
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, Owner, Source, groups_of, list_text};
use collective_nodes::schema::{self, INDEX};
use collective_types::name::{AttributeName, GroupName, NodeName};
use collective_types::time::millis;

use crate::attributes::indexes::uses_index;
use crate::attributes::observed::{is_bmc_record, is_observed, numbers_nodes};
use crate::deployment::LOCK;
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;

const AUTOLOCK: &str = "autolock";

impl Query for call::DeclaredInventory {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let noderange = self.nodes.as_deref();

        let values = &snapshot.values;
        let nodes = snapshot.nodes_or_all(noderange)?;
        let mut inventory = DeclaredInventory {
            stale: snapshot.is_stale_for(&[]),
            stale_for_ms: snapshot.stale_for.map(millis),
            ..DeclaredInventory::default()
        };

        let mut groups = BTreeSet::from_iter(GroupName::new(EVERYTHING));
        if noderange.is_none() {
            groups.extend(values.groups().cloned());
        }
        let needs_indexes = needs_indexes(values, &nodes);
        for node in nodes {
            let listed = static_groups(values, &node);
            let mut own = of_node(values, &node, &listed, needs_indexes);
            own.extend(list_text(&listed).map(|list| (GROUPS, list)));
            inventory.nodes.insert(node, with_names(own));
            groups.extend(listed);
        }

        for group in groups {
            let own = configurable(values, &Owner::Group(group.clone()));
            inventory.groups.insert(group, with_names(own));
        }
        Ok(inventory)
    }
}

/// Returns the groups from which a node inherits, without `everything`.
fn static_groups(values: &Values, node: &NodeName) -> Vec<GroupName> {
    let mut groups = groups_of(values, node);
    groups.retain(|group| group.as_str() != EVERYTHING && values.group_attribute(group, NODERANGE).is_none());
    groups
}

/// Returns the own values of a node or group that any inventory file may contain.
fn configurable<'a>(values: &'a Values, owner: &Owner) -> BTreeMap<&'a str, String> {
    let mut own = BTreeMap::new();
    for (name, value) in owner.all_own(values) {
        // An empty fingerprint hides that of a group, and pruning would clear it.
        let is_record = is_bmc_record(name) && !value.is_empty();
        if !(schema::is_internal(name) || schema::is_sealed(name) || is_record || name == GROUPS) {
            own.insert(name, value.to_owned());
        }
    }
    own
}

/// Returns the own values of a node without the observed ones.
fn of_node<'a>(
    values: &'a Values,
    node: &NodeName,
    groups: &[GroupName],
    needs_index: bool,
) -> BTreeMap<&'a str, String> {
    let mut own = configurable(values, &Owner::Node(node.clone()));
    own.retain(|name, _| !is_observed(values, node, name) || (needs_index && *name == INDEX));

    // An automatic lock has replaced the node's own `autolock`, unless that came from a group.
    if is_observed(values, node, LOCK) {
        let everything = GroupName::new(EVERYTHING).ok();
        let inherited = groups.iter().chain(&everything).find_map(|group| values.group_attribute(group, LOCK));
        if inherited.is_none_or(|lock| !lock.contains(AUTOLOCK)) {
            own.insert(LOCK, AUTOLOCK.to_owned());
        }
    }
    own
}

/// Returns whether these nodes would get other addresses or values in an empty collective, because expressions use
/// their automatic numbers, and that collective would number them from 1 in order.
fn needs_indexes(values: &Values, nodes: &[NodeName]) -> bool {
    let sorted = BTreeSet::from_iter(nodes);
    let has_number =
        |(node, number): (&NodeName, u64)| values.node_attribute(node, INDEX) == Some(number.to_string().as_str());
    if !numbers_nodes(values) || sorted.into_iter().zip(1..).all(has_number) {
        return false;
    }

    let of_groups = values.groups().flat_map(|group| values.group_attributes(group));
    let of_nodes = nodes.iter().flat_map(|node| values.node_attributes(node));
    of_groups.chain(of_nodes).any(|(name, value)| !schema::is_internal(name) && uses_index(value))
}

fn with_names(values: BTreeMap<&str, String>) -> BTreeMap<AttributeName, String> {
    values.into_iter().filter_map(|(name, value)| Some((AttributeName::new(name).ok()?, value))).collect()
}
