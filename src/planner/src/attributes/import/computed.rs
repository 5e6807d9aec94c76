//! Finds the invalid values that the expressions of an import would give to nodes, such as the address `10.0.0.300`.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Refusal;
use collective_db::{Put, Values};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Changed, Source};
use collective_nodes::expression::Failure;
use collective_nodes::schema;
use collective_types::name::NodeName;

use super::differences::is_affected;
use super::refuse_invalid_entries;
use crate::lookups::{owner_of, some_of};

/// Returns a line for each attribute that gets invalid values through these puts.
///
/// # Errors
/// A refusal with those lines, if there are any and the import is strict.
pub(super) fn check_computed(before: &Values, puts: &[Put], is_strict: bool) -> Result<Vec<String>, Refusal> {
    let lines = invalid_values(before, puts);
    if is_strict && !lines.is_empty() {
        let remedy = "correct the expression, or give these nodes values of their own";
        return Err(refuse_invalid_entries(&lines, remedy));
    }
    Ok(lines)
}

fn invalid_values(before: &Values, puts: &[Put]) -> Vec<String> {
    let visible = puts.iter().filter(|put| !schema::is_internal(&put.attribute));
    let written: BTreeSet<_> = visible.map(|put| &put.entity).collect();
    let changes = puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
    let after = Changed::new(before, changes);
    let old_values = Resolver::new(before);
    let new_values = Resolver::new(&after);

    // For each attribute, the first failure and all nodes that have one.
    let mut found: BTreeMap<&str, (Failure, Vec<NodeName>)> = BTreeMap::new();
    for node in after.nodes() {
        let is_new = !before.node_exists(node);
        if !is_new && (written.is_empty() || !is_affected(before, node, &written)) {
            continue;
        }
        for (name, shown) in new_values.values(node, |name| !schema::is_sealed(name)) {
            // An expression need not have a value for every node, but one that it has must be valid.
            let Err(failure @ Failure::Unfit { .. }) = shown.value else { continue };
            let was_invalid = !is_new && old_values.values(node, |it| it == name).values().any(|it| it.value.is_err());
            if !was_invalid {
                found.entry(name).or_insert((failure, Vec::new())).1.push(node.clone());
            }
        }
    }

    let describe = |(name, (failure, nodes)): (&str, (Failure, Vec<NodeName>))| {
        format!("the expression of {name} has no value for {}: {failure}", some_of(&nodes))
    };
    found.into_iter().map(describe).collect()
}
