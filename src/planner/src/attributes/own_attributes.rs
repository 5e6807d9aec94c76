//! Reads the values that nodes and groups have of their own, from which a client derives the effective ones.

use std::collections::BTreeSet;

use collective_api::{AttributeValue, EntityAttributes, Refusal, call};
use collective_db::Values;
use collective_nodes::attributes::{GROUPS, Owner, Source, groups_of};
use collective_nodes::{schema, secrets};
use collective_types::name::{AttributeName, NodeName};

use crate::lookups::Answer;
use crate::lookups::snapshot::ReadSnapshot;
use crate::lookups::streaming::AnswerStream;
use crate::requests::QueryInParts;

/// Returns the groups from which some nodes inherit, followed by those nodes.
pub(crate) fn groups_and_nodes(values: &Values, nodes: Vec<NodeName>) -> Vec<Owner> {
    let mut lists = BTreeSet::new();
    let mut groups = BTreeSet::new();
    for node in &nodes {
        // Many nodes have the same list.
        if lists.insert(values.node_attribute(node, GROUPS)) {
            groups.extend(groups_of(values, node));
        }
    }
    groups.into_iter().map(Owner::Group).chain(nodes.into_iter().map(Owner::Node)).collect()
}

/// Returns the own values of a node or group as they were typed, with placeholders for secrets.
pub(crate) fn own_attributes(values: &Values, owner: &Owner) -> EntityAttributes {
    let (node, stored) = match owner {
        Owner::Node(node) => (node.to_string(), values.node_attributes(node)),
        Owner::Group(group) => (format!("@{group}"), values.group_attributes(group)),
    };
    let attributes = stored.filter(|(name, _)| !schema::is_internal(name)).filter_map(|(name, value)| {
        let value = Some(secrets::shown(name, value).to_owned());
        Some((AttributeName::new(name).ok()?, AttributeValue { value, ..AttributeValue::default() }))
    });
    EntityAttributes { node, attributes: attributes.collect() }
}

impl QueryInParts for call::OwnAttributes {
    fn answer_in_parts(&self, mut snapshot: ReadSnapshot) -> Result<Answer, Refusal> {
        let nodes = snapshot.nodes_or_all(Some(&self.nodes))?;
        snapshot.narrow_to(&self.clone().into(), &nodes)?;
        Ok(Answer::Parts(AnswerStream::of_own_attributes(snapshot, nodes)))
    }
}
