//! Decides which attributes a derived result depends on, including those that it reads only through expressions.
//!
//! With `bmc=10.0.{location.rack}.{n1}`, everything that reads `bmc` also depends on `location.rack`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_nodes::attributes::derived::may_be_derived;
use collective_nodes::expression::{Expression, has_braces};
use collective_nodes::schema;
use smol_str::SmolStr;

use super::key::Entity;

/// The attributes that a result depends on.
#[derive(Debug)]
pub struct Inputs<F> {
    is_read: F,
    /// The attributes that expressions in the others refer to, directly or indirectly.
    pub(super) referenced: BTreeSet<SmolStr>,
}

impl<F: Fn(&str) -> bool> Inputs<F> {
    /// Returns whether a change of this attribute may change the result.
    pub fn contains(&self, attribute: &str) -> bool {
        (self.is_read)(attribute) || self.referenced.contains(attribute)
    }
}

/// For each attribute, those that its expressions refer to on any node or group. It forgets none, so it may name more
/// than the current values do. It is cheap to copy.
#[derive(Clone, Debug, Default)]
pub(super) struct References {
    by_attribute: Arc<BTreeMap<SmolStr, BTreeSet<SmolStr>>>,
    /// The last attribute and expression. A command often stores the same ones on thousands of nodes.
    last: (SmolStr, SmolStr),
}

impl References {
    /// Records the references in a value that is being stored.
    pub(super) fn note(&mut self, entity: &Entity, attribute: &SmolStr, value: &SmolStr) {
        if schema::is_internal(attribute) || *entity == Entity::Settings || !has_braces(value) {
            return;
        }
        if !may_be_derived(attribute) || (&self.last.0, &self.last.1) == (attribute, value) {
            return;
        }
        self.last = (attribute.clone(), value.clone());

        let Ok(Some(expression)) = Expression::parse(value) else { return };
        for name in expression.attributes() {
            if !self.by_attribute.get(attribute).is_some_and(|known| known.contains(name)) {
                Arc::make_mut(&mut self.by_attribute).entry(attribute.clone()).or_default().insert(name.into());
            }
        }
    }

    /// Returns the inputs of a result that reads the attributes which `is_read` accepts.
    pub(super) fn inputs<F: Fn(&str) -> bool>(&self, is_read: F) -> Inputs<F> {
        let mut referenced = BTreeSet::new();
        let mut pending: Vec<_> = self.by_attribute.keys().filter(|name| is_read(name)).collect();
        while let Some(name) = pending.pop() {
            for other in self.by_attribute.get(name).into_iter().flatten() {
                if !is_read(other) && referenced.insert(other.clone()) {
                    pending.push(other);
                }
            }
        }
        Inputs { is_read, referenced }
    }
}
