//! Finds the terms of dynamic groups that exclude something which does not exist.
//!
//! That reads all nodes. But it depends only on the noderanges and on which names are in use, and not on any value.

use std::collections::BTreeSet;
use std::sync::Mutex;

use collective_db::{NamesVersion, NodeCache, Values};
use collective_nodes::attributes::Source;
use collective_nodes::noderange::exclusions::{Unmatched, may_exclude, noderange_of, wrong_names_in_groups};
use collective_nodes::schema;

use crate::caches::lock;

/// The last result of the check.
#[derive(Debug, Default)]
pub struct ExclusionCheck(Mutex<LastCheck>);

#[derive(Debug, Default)]
struct LastCheck {
    /// The noderange of each dynamic group, by its name.
    noderanges: Vec<(String, String)>,
    names: NamesVersion,
    /// Which of the attributes that the noderanges may mean are set on any group, and on each node.
    of_groups: BTreeSet<String>,
    of_nodes: NodeCache<Vec<String>>,
    found: Vec<Unmatched>,
}

impl ExclusionCheck {
    /// Returns the same as [`wrong_names_in_groups`].
    pub fn wrong_names(&self, values: &Values) -> Vec<Unmatched> {
        let mut noderanges = Vec::new();
        for group in values.groups() {
            noderanges.extend(noderange_of(values, group).map(|text| (group.to_string(), text.to_owned())));
        }
        if !noderanges.iter().any(|(_, text)| may_exclude(text)) {
            return Vec::new();
        }

        let mut last = lock(&self.0);
        if last.noderanges != noderanges {
            *last = LastCheck { noderanges, ..LastCheck::default() };
        }
        let has_other_attributes = last.update_attributes(values);
        if has_other_attributes || last.names != values.names_version() {
            last.names = values.names_version();
            last.found = wrong_names_in_groups(values);
        }
        last.found.clone()
    }
}

impl LastCheck {
    /// Returns whether an attribute that a noderange may mean, in any letter case, was added or cleared anywhere.
    fn update_attributes(&mut self, values: &Values) -> bool {
        let text: String = self.noderanges.iter().map(|(_, text)| text.to_ascii_lowercase()).collect();
        let has_pattern = text.contains('*');
        let may_be_meant =
            |name: &&str| !schema::is_internal(name) && (has_pattern || text.contains(&name.to_ascii_lowercase()));
        let meant: BTreeSet<_> = values.attribute_names().filter(may_be_meant).collect();
        let meant_among = |own: &mut dyn Iterator<Item = (&str, &str)>| -> Vec<String> {
            own.filter(|(name, _)| meant.contains(name)).map(|(name, _)| name.to_owned()).collect()
        };

        let of_groups = values.groups().flat_map(|group| meant_among(&mut values.group_attributes(group))).collect();
        let have_groups_changed = std::mem::replace(&mut self.of_groups, of_groups) != self.of_groups;

        let of_node = |node| Some(meant_among(&mut values.node_attributes(node)));
        let recomputed = self.of_nodes.update(values, |name| meant.contains(name), of_node);
        have_groups_changed || recomputed.iter().any(|it| it.previous.as_ref() != self.of_nodes.get(&it.node))
    }
}
