//! The nodes and groups that a restore writes, and the import that carries them.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Import, Refusal};
use collective_db::Entity;
use collective_inventory::{FileFormat, OUR_SECTION, Reading, Replace, dump_value};
use collective_nodes::attributes::{self, EVERYTHING, GROUPS};
use collective_nodes::noderange::{self, NoderangeError};
use collective_nodes::schema;
use serde_json::{Map, Value, json};

use crate::Backup;

/// The own attributes of a node or group, as they were typed.
type Attributes = BTreeMap<String, String>;

/// Some or all of the nodes and groups in a backup.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    pub(crate) nodes: Vec<Node>,
    pub(crate) groups: BTreeMap<String, Attributes>,
    /// Further groups that the nodes may be in. They exist already, and stay as they are.
    pub(super) existing_groups: BTreeSet<String>,
    /// Whether a noderange has chosen the nodes.
    pub(super) is_partial: bool,
}

/// A node in a backup.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// In order of precedence, without `everything`.
    pub(super) groups: Vec<String>,
    attributes: Attributes,
}

impl Backup {
    /// Returns the nodes of a noderange with the groups that they are in, or else all nodes and groups.
    pub(crate) fn select(&self, noderange: Option<&str>) -> Result<Selection, Refusal> {
        let wanted = noderange.map(|noderange| self.expand(noderange)).transpose()?;
        let mut selection = Selection { is_partial: wanted.is_some(), ..Selection::default() };
        for name in self.values.groups() {
            selection.groups.insert(name.to_string(), self.attributes_of(&Entity::Group(name.clone())));
        }

        for name in self.values.nodes() {
            if wanted.as_ref().is_some_and(|wanted| !wanted.contains(name.as_str())) {
                continue;
            }
            let mut attributes = self.attributes_of(&Entity::Node(name.clone()));
            let listed = attributes.remove(GROUPS).unwrap_or_default();
            // A group that was removed while a node was added to it remains in the node's list.
            let groups = listed.split(',').filter(|group| selection.groups.contains_key(*group));
            let groups = groups.map(str::to_owned).collect();
            selection.nodes.push(Node { name: name.to_string(), groups, attributes });
        }

        if selection.is_partial {
            let needed: BTreeSet<_> = selection.nodes.iter().flat_map(|node| &node.groups).collect();
            selection.groups.retain(|name, _| needed.contains(name));
        }
        Ok(selection)
    }

    fn expand(&self, noderange: &str) -> Result<BTreeSet<String>, Refusal> {
        let not_found = |error: NoderangeError| {
            let hint = "use the node and group names from the time of the backup";
            Refusal::new(ErrorCode::NotFound, format!("in the backup: {error}"), hint)
        };
        let parsed = noderange::parse(noderange).map_err(not_found)?;
        let nodes = noderange::expand(&parsed, &attributes::Nodes::new(&self.values)).map_err(not_found)?;
        Ok(nodes.into_iter().collect())
    }

    /// Secrets are decrypted if there is a key. The others stay sealed, for the collective that sealed them.
    fn attributes_of(&self, entity: &Entity) -> Attributes {
        let mut attributes = Attributes::new();
        for (name, value) in self.values.entity(entity).into_iter().flatten() {
            if !schema::is_internal(name) {
                attributes.insert(name.to_owned(), self.keys.open(name, value).unwrap_or_else(|| value.to_owned()));
            }
        }
        attributes
    }
}

impl Selection {
    /// Returns the import that replaces these nodes and groups. Its document has the form of a Confluent dump.
    pub(super) fn to_import(&self, dry_run: bool) -> Import {
        // Every node is in this group.
        let mut groups = Map::from_iter([(EVERYTHING.to_owned(), json!({}))]);
        for (name, attributes) in &self.groups {
            groups.insert(name.clone(), encode(attributes).into());
        }

        let mut nodes = Map::new();
        for node in &self.nodes {
            let is_known = |group: &&str| self.groups.contains_key(*group) || self.existing_groups.contains(*group);
            let listed: Vec<_> = node.groups.iter().map(String::as_str).filter(is_known).chain([EVERYTHING]).collect();
            let mut entry = encode(&node.attributes);
            entry.insert(GROUPS.to_owned(), listed.into());
            nodes.insert(node.name.clone(), entry.into());
        }

        // An import trusts the names in a dump that has the last section, even if it is empty.
        let sections = [("nodegroups", groups), ("nodes", nodes), (OUR_SECTION, Map::new())];
        let document = Value::from_iter(sections).to_string();

        // Nodes outside a noderange are in the same groups, so those must not be replaced.
        let replace = if self.is_partial { Replace::Nodes } else { Replace::All };
        let reading = Reading { file: Some("main.json".to_owned()), replace, ..Reading::of(FileFormat::Confluent) };
        Import { dry_run, ..Import::new(reading, document) }
    }
}

fn encode(attributes: &Attributes) -> Map<String, Value> {
    attributes.iter().map(|(name, typed)| (name.clone(), dump_value(name, typed))).collect()
}
