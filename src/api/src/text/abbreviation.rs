//! Abbreviates a list of nodes with the names of groups and with ranges.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::noderange::fold;

use super::template::groups_of;
use crate::EntityAttributes;

/// The nodes of each group, the largest group first.
pub type Groups = Vec<(String, BTreeSet<String>)>;

/// Returns the groups of all nodes, which must have been read with the attribute `groups`.
pub fn groups_by_size(nodes: &[EntityAttributes]) -> Groups {
    let mut groups: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for node in nodes {
        for group in groups_of(node) {
            groups.entry(group.to_owned()).or_default().insert(node.node.clone());
        }
    }
    let mut groups: Groups = groups.into_iter().collect();
    groups.sort_by_key(|(_, nodes)| Reverse(nodes.len()));
    groups
}

/// Returns a noderange of the largest groups that are wholly among the nodes, and of ranges for the rest.
pub fn abbreviated(nodes: &[&str], groups: &Groups) -> String {
    let mut rest: BTreeSet<&str> = nodes.iter().copied().collect();
    let mut whole_groups = Vec::new();
    for (group, members) in groups {
        if members.iter().all(|node| rest.contains(node.as_str())) {
            for node in members {
                rest.remove(node.as_str());
            }
            whole_groups.push(group.as_str());
        }
    }
    let parts = [fold(whole_groups), fold(rest)];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_groups_abbreviate_a_list() {
        let group = |name: &str, nodes: &[&str]| (name.to_owned(), nodes.iter().map(|&node| node.to_owned()).collect());
        let groups = vec![group("big", &["n1", "n2", "n9"]), group("gpu", &["n1", "n2"]), group("one", &["n1"])];
        assert_eq!(abbreviated(&["n1", "n2", "n3", "n4", "n5"], &groups), "gpu,n[3:5]");
    }
}
