//! Drops redundant values for a node: those that it already inherits from its groups or gets from an expression.

use std::collections::BTreeMap;

use collective_types::name::{AttributeName, GroupName, NodeName};

use super::derived::{Derivation, Texts, may_be_derived};
use super::inheritance::is_inherited;
use super::{EVERYTHING, Source};
use crate::expression::{Expression, has_braces};
use crate::schema;

/// Removes the values that a node already inherits or computes from those that are to be set on it. `open` decrypts a
/// stored secret, given its attribute. A node that is about to get a `new_name` must compute a value under both names.
///
/// A copy on the node would mask later changes of the group, and would replace the expression by a constant.
pub fn leave_repeated(
    source: &impl Source,
    node: &NodeName,
    new_name: Option<&NodeName>,
    groups: &[GroupName],
    assigned: &mut Vec<(AttributeName, String)>,
    open: &dyn Fn(&str, &str) -> Option<String>,
) {
    let everything = GroupName::new(EVERYTHING).ok();
    let typed = |name: &str| {
        let own = source.node_attribute(node, name);
        if own.is_some() || !is_inherited(name) {
            return own;
        }
        groups.iter().chain(&everything).find_map(|group| source.group_attribute(group, name))
    };
    let assigned_by_name: BTreeMap<&str, &str> =
        assigned.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let texts = Texts::default();
    let is_needed = |(name, value): &(AttributeName, String)| {
        let name = name.as_str();
        let Some(text) = typed(name) else { return true };
        if text == value {
            return false;
        }
        if schema::is_sealed(name) {
            return open(name, text).as_ref() != Some(value);
        }
        if !has_braces(text) || !may_be_derived(name) {
            return true;
        }
        // A table holds the result of the expression, computed from the other values of its row.
        let wanted = match Expression::parse(value) {
            Ok(Some(expression)) => expression.text(),
            _ => Some(value.clone()),
        };
        let raw = |other: &str| match assigned_by_name.get(other) {
            Some(assigned) if other != name => Some(*assigned),
            _ => typed(other),
        };
        let Some(wanted) = wanted else { return true };
        [node].into_iter().chain(new_name).any(|node| {
            Derivation::new(node.as_str(), &raw, &texts).value(name, text).ok().as_deref() != Some(wanted.as_str())
        })
    };
    let needed: Vec<bool> = assigned.iter().map(is_needed).collect();
    let mut needed = needed.into_iter();
    assigned.retain(|_| needed.next().unwrap_or(true));
}
