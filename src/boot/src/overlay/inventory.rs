//! The nodes and groups that the templates of an overlay see, for files such as `slurm.conf`.

use std::collections::BTreeMap;

use collective_api::{Attributes, EntityAttributes, Target, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODERANGE, NODES};
use collective_nodes::schema;
use serde::{Deserialize, Serialize};

/// All nodes and groups, without secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The nodes, in natural order.
    pub nodes: Vec<InventoryNode>,
    /// The nodes of each group.
    pub groups: BTreeMap<String, Vec<String>>,
}

/// One node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InventoryNode {
    /// Its name.
    pub name: String,
    /// Its groups, without `everything`.
    pub groups: Vec<String>,
    /// Its effective attributes.
    pub attributes: BTreeMap<String, String>,
}

impl Inventory {
    /// Returns the requests that read the inventory. They accept stale data, because diskless nodes boot without
    /// quorum.
    pub fn requests() -> (call::Attributes, call::GroupAttributes) {
        let target = Target::Nodes(format!("@{EVERYTHING}"));
        (
            call::Attributes { target, names: Vec::new(), blame: false, stale: true },
            call::GroupAttributes { stale: true },
        )
    }

    /// Builds the inventory from the responses to [`Self::requests`].
    pub fn new(nodes: Attributes, groups: Attributes) -> Self {
        let mut inventory = Self::default();
        for EntityAttributes { node: name, attributes } in groups.nodes {
            let value = |wanted: &str| attributes.iter().find(|(name, _)| name.as_str() == wanted)?.1.value.as_deref();
            // The nodes of a dynamic group do not list it.
            let selected = value(NODERANGE).and(value(NODES));
            inventory.groups.insert(name, selected.map(list).unwrap_or_default());
        }
        for EntityAttributes { node: name, attributes } in nodes.nodes {
            let public =
                attributes.into_iter().filter(|(name, it)| it.problem.is_none() && !schema::is_sealed(name.as_str()));
            let mut attributes: BTreeMap<_, _> =
                public.filter_map(|(name, it)| Some((name.to_string(), it.value?))).collect();
            let mut groups = list(&attributes.remove(GROUPS).unwrap_or_default());
            groups.retain(|group| group != EVERYTHING);
            for group in groups.iter().map(String::as_str).chain([EVERYTHING]) {
                inventory.groups.entry(group.to_owned()).or_default().push(name.clone());
            }
            inventory.nodes.push(InventoryNode { name, groups, attributes });
        }
        inventory
    }
}

fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns whether a template may use the variable `nodes` or `groups`. `node.groups` is neither.
pub fn uses_inventory(template: &str) -> bool {
    let words = template.split(|letter: char| !letter.is_alphanumeric() && !"._".contains(letter));
    words.filter_map(|word| word.split('.').next()).any(|word| word == "nodes" || word == "groups")
}
