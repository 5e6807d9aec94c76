//! Converts the nodes of a response to those of an export as they arrive.

use std::collections::BTreeMap;

use collective_api::EntityAttributes;
use collective_client::NodeSink;
use collective_nodes::attributes::{EVERYTHING, GROUPS, Origin, Scan};
use collective_nodes::schema;
use collective_types::name::{GroupName, NodeName};
use smol_str::SmolStr;

use super::formats::{Node, NodeValue};
use super::own_values::OwnValues;

/// The number of nodes that are evaluated together. They share their parsed expressions and their inheritance.
const BATCH_NODES: usize = 200;

/// An effective value of a node.
struct Found<'a> {
    name: &'a str,
    value: Option<&'a str>,
    expression: Option<&'a str>,
    from: Option<&'a GroupName>,
}

/// A blank value is no secret, because it only masks an inherited one.
pub(super) fn is_secret(name: &str, value: Option<&str>) -> bool {
    schema::is_sealed(name) && value.is_some_and(|value| !value.is_empty())
}

/// Takes nodes with their effective values.
#[derive(Default)]
pub(super) struct Collector {
    pub(super) nodes: Vec<Node>,
    /// Whether any node has a secret.
    pub(super) has_secrets: bool,
    keeps_secrets: bool,
    /// The last value of each attribute. The next node usually shares its origin, and often its text.
    last: BTreeMap<SmolStr, NodeValue>,
}

impl Collector {
    pub(super) fn new(keeps_secrets: bool) -> Self {
        Self { keeps_secrets, ..Self::default() }
    }

    fn push<'a>(&mut self, node: String, attributes: impl ExactSizeIterator<Item = Found<'a>>) {
        let mut groups = Vec::new();
        let mut values = Vec::with_capacity(attributes.len());
        for found in attributes {
            self.has_secrets |= is_secret(found.name, found.value);
            let is_set = found.value.is_some() || found.expression.is_some();
            if found.name == GROUPS {
                let names = found.value.unwrap_or_default().split(',').map(str::trim);
                groups = names.filter(|name| !name.is_empty() && *name != EVERYTHING).map(str::to_owned).collect();
            } else if is_set && (self.keeps_secrets || !schema::is_sealed(found.name)) {
                values.push(self.share(&found, values.len()));
            }
        }
        self.nodes.push(Node::new(node, groups, values));
    }

    /// Returns a value that shares as much memory as possible with an earlier one of its attribute. `place` is its
    /// position among the values of its node.
    fn share(&mut self, found: &Found<'_>, place: usize) -> NodeValue {
        let from = found.from.map(GroupName::as_str);
        let is_alike = |other: &&NodeValue| {
            (other.name().as_str(), other.expression(), other.from()) == (found.name, found.expression, from)
        };

        // Most nodes have the same attributes as the previous one, which saves the search.
        let above = self.nodes.last().and_then(|node| node.attributes.get(place)).filter(is_alike);
        if let Some(alike) = above.or_else(|| self.last.get(found.name).filter(is_alike)) {
            return alike.with_value(found.value);
        }

        let new = NodeValue::new(found.name, found.value, found.expression, from);
        self.last.insert(found.name.into(), new.clone());
        new
    }
}

impl NodeSink for Collector {
    fn restart(&mut self) {
        *self = Self::new(self.keeps_secrets);
    }

    fn add(&mut self, node: EntityAttributes) {
        let attributes = node.attributes.iter().map(|(name, found)| Found {
            name: name.as_str(),
            value: found.value.as_deref(),
            expression: found.expression.as_deref(),
            from: found.inherited_from.as_ref(),
        });
        self.push(node.node, attributes);
    }
}

/// Takes groups and then nodes with their own values, and evaluates those nodes.
#[derive(Default)]
pub(super) struct Evaluator {
    collector: Collector,
    values: OwnValues,
    /// The nodes that are not evaluated yet, in their order.
    batch: Vec<NodeName>,
}

impl Evaluator {
    pub(super) fn finish(mut self) -> Collector {
        self.evaluate_batch();
        self.collector
    }

    fn evaluate_batch(&mut self) {
        let mut scan = Scan::new(&self.values, |_| true);
        for node in self.batch.drain(..) {
            let shown = scan.show(&node);
            let attributes = shown.iter().map(|(name, shown)| Found {
                name,
                value: shown.value.as_deref().ok(),
                expression: shown.expression,
                from: if let Origin::Group(group) = &shown.from { Some(group) } else { None },
            });
            self.collector.push(node.to_string(), attributes);
        }
        drop(scan);
        self.values.forget_nodes();
    }
}

impl NodeSink for Evaluator {
    fn restart(&mut self) {
        *self = Self::default();
    }

    fn add(&mut self, entry: EntityAttributes) {
        self.batch.extend(self.values.add(entry));
        if self.batch.len() == BATCH_NODES {
            self.evaluate_batch();
        }
    }
}
