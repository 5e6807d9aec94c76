//! The values that nodes and groups have of their own. The client evaluates them, because the inherited values of all
//! nodes are several times as large.

use std::collections::BTreeMap;

use collective_api::EntityAttributes;
use collective_nodes::attributes::{CollectedRow, Rows, Source, collected_rows};
use collective_types::name::{AttributeName, GroupName, NodeName};

/// Attributes with their values as typed, ordered by the bytes of their names.
type Values = Vec<(AttributeName, String)>;

/// The groups of a response to [`collective_api::call::OwnAttributes`], and some of its nodes.
#[derive(Default)]
pub(super) struct OwnValues {
    groups: BTreeMap<GroupName, Values>,
    nodes: BTreeMap<NodeName, Values>,
}

impl OwnValues {
    /// Adds an entry of the response, and returns its name if it is a node.
    pub(super) fn add(&mut self, entry: EntityAttributes) -> Option<NodeName> {
        let values = entry.attributes.into_iter().filter_map(|(name, found)| Some((name, found.value?)));
        let mut values = Vec::from_iter(values);
        values.sort_by(|(one, _), (other, _)| one.as_str().cmp(other.as_str()));

        if let Some(group) = entry.node.strip_prefix('@') {
            self.groups.insert(GroupName::new(group).ok()?, values);
            return None;
        }
        let node = NodeName::new(&entry.node).ok()?;
        self.nodes.insert(node.clone(), values);
        Some(node)
    }

    pub(super) fn forget_nodes(&mut self) {
        self.nodes.clear();
    }
}

fn find<'a>(values: &'a Values, attribute: &str) -> Option<&'a str> {
    let place = values.binary_search_by(|(name, _)| name.as_str().cmp(attribute)).ok()?;
    Some(&values[place].1)
}

fn pairs(values: Option<&Values>) -> Box<dyn Iterator<Item = (&str, &str)> + '_> {
    Box::new(values.into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str())))
}

impl Source for OwnValues {
    type Row<'a> = CollectedRow<'a>;

    fn node_exists(&self, node: &NodeName) -> bool {
        self.nodes.contains_key(node)
    }

    fn group_exists(&self, group: &GroupName) -> bool {
        self.groups.contains_key(group)
    }

    fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str> {
        find(self.nodes.get(node)?, attribute)
    }

    fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str> {
        find(self.groups.get(group)?, attribute)
    }

    fn node_attributes<'a>(&'a self, node: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        pairs(self.nodes.get(node))
    }

    fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        pairs(self.groups.get(group))
    }

    fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a> {
        Box::new(self.nodes.keys())
    }

    fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a> {
        Box::new(self.groups.keys())
    }

    fn rows(&self) -> Rows<'_, CollectedRow<'_>> {
        collected_rows(self)
    }
}
