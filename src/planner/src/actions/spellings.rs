//! Letter case does not matter in `bios.NAME` and `firmware.NAME`, so one spelling overrides another.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::{Origin, Shown, Source as _, groups_of};
use collective_nodes::schema::{BIOS, FIRMWARE};
use collective_types::name::NodeName;

/// Removes the spellings that are overridden through inheritance or by a later write. Those of one write all stay,
/// because a BIOS may have two settings whose names differ only in case.
pub(crate) fn remove_overridden(values: &Values, node: &NodeName, attributes: &mut BTreeMap<&str, Shown<'_>>) {
    let mut spellings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for &name in attributes.keys().filter(|name| name.starts_with(BIOS) || name.starts_with(FIRMWARE)) {
        spellings.entry(name.to_ascii_lowercase()).or_default().push(name);
    }
    for names in spellings.into_values().filter(|names| names.len() > 1) {
        let groups = groups_of(values, node);
        let mut ranked = Vec::new();
        for name in names {
            let (distance, owner) = match &attributes[name].from {
                Origin::Own => (None, Entity::Node(node.clone())),
                Origin::Group(group) => (groups.iter().position(|it| it == group), Entity::Group(group.clone())),
            };
            // The wall clock has only seconds, and orders only the writes that have no logical time.
            let written = (values.written_at(&owner, name), values.author(&owner, name).map(|(_, time)| time.0));
            ranked.push(((distance, Reverse(written)), name));
        }
        ranked.sort_unstable();
        for (_, name) in ranked.iter().filter(|(rank, _)| *rank != ranked[0].0) {
            attributes.remove(name);
        }
    }
}

/// Returns whether one of these unchanged values has to be written all the same, to override another spelling.
pub(crate) fn needs_rewrite(values: &Values, unchanged: &[Put]) -> bool {
    unchanged.iter().any(|put| put.value.is_some() && has_later_spelling(values, &put.entity, &put.attribute))
}

fn has_later_spelling(values: &Values, entity: &Entity, name: &str) -> bool {
    if !name.starts_with(BIOS) && !name.starts_with(FIRMWARE) {
        return false;
    }
    let written = values.written_at(entity, name);
    let is_later = |other: &str| other.eq_ignore_ascii_case(name) && values.written_at(entity, other) > written;
    match entity {
        Entity::Node(node) => values.node_attributes(node).any(|(other, _)| is_later(other)),
        Entity::Group(group) => values.group_attributes(group).any(|(other, _)| is_later(other)),
        _ => false,
    }
}
