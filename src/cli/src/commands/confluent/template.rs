//! Reads the nodes for which a [`Template`] is evaluated.

use std::collections::BTreeSet;

pub(super) use collective_api::text::template::{Template, groups_of, value_of};
use collective_api::{EntityAttributes, Target, call};

use crate::context::{Context, Failure};
use crate::noderanges::nodes_of;
use crate::timeouts::MANY_TIMEOUT;

/// Returns the nodes of a noderange, each with the attributes that have these names or match these patterns.
pub(super) fn read_nodes<'a>(
    cx: &mut Context<'_, '_>,
    noderange: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<EntityAttributes>, Failure> {
    let names: BTreeSet<_> = names.into_iter().map(str::to_owned).collect();
    let nodes: Vec<_> = if names.is_empty() {
        let nodes = nodes_of(cx, noderange)?;
        nodes.iter().map(|node| EntityAttributes { node: node.to_string(), attributes: Default::default() }).collect()
    } else {
        let target = Target::Nodes(noderange.to_owned());
        let names = names.into_iter().collect();
        cx.call(call::Attributes { target, names, blame: false, stale: false }, MANY_TIMEOUT)?.nodes
    };
    if nodes.is_empty() {
        cx.note("the noderange matches no nodes")?;
    }
    Ok(nodes)
}

#[cfg(test)]
pub(super) mod tests {
    use collective_api::AttributeValue;

    use super::*;

    pub(in crate::commands::confluent) fn node(name: &str, values: &[(&str, &str)]) -> EntityAttributes {
        let mut node = EntityAttributes { node: name.to_owned(), attributes: Default::default() };
        for (name, value) in values {
            let value = AttributeValue { value: Some((*value).to_owned()), ..AttributeValue::default() };
            node.attributes.insert(name.parse().expect("a name"), value);
        }
        node
    }
}
