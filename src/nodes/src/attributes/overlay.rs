//! A read-only view of the stored attributes with proposed changes laid over them.

use std::collections::BTreeMap;

use collective_types::name::{GroupName, NodeName};

use super::{Owner, PRESENT, Row, Rows, Source};

/// New values, sorted by their attributes; none for one that is cleared. A map would take twice the memory.
struct Written<'a>(Vec<(&'a str, Option<&'a str>)>);

impl<'a> Written<'a> {
    fn position(&self, attribute: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(name, _)| (*name).cmp(attribute))
    }

    fn get(&self, attribute: &str) -> Option<&Option<&'a str>> {
        self.position(attribute).ok().map(|at| &self.0[at].1)
    }

    fn insert(&mut self, attribute: &'a str, value: Option<&'a str>) {
        match self.position(attribute) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.0.insert(at, (attribute, value)),
        }
    }
}

/// A store with changes laid over it.
pub struct Changed<'a, S> {
    source: &'a S,
    nodes: BTreeMap<NodeName, Written<'a>>,
    groups: BTreeMap<GroupName, Written<'a>>,
    is_rename: bool,
}

impl<'a, S: Source> Changed<'a, S> {
    /// Lays changes over a store: each is an owner, an attribute, and its new value or none.
    pub fn new(source: &'a S, changes: impl Iterator<Item = (Owner, &'a str, Option<&'a str>)>) -> Self {
        let mut changed = Self { source, nodes: BTreeMap::new(), groups: BTreeMap::new(), is_rename: false };
        // Most owners have as many changes as the one before, and then need no spare capacity.
        let mut last_length = 0;
        let mut changes = changes.peekable();
        while let Some((owner, attribute, value)) = changes.next() {
            let new = || Written(Vec::with_capacity(last_length));
            let written = match owner.clone() {
                Owner::Node(node) => changed.nodes.entry(node).or_insert_with(new),
                Owner::Group(group) => changed.groups.entry(group).or_insert_with(new),
            };
            written.insert(attribute, value);
            while let Some((_, attribute, value)) = changes.next_if(|(next, ..)| *next == owner) {
                written.insert(attribute, value);
            }
            last_length = written.0.len();
        }
        changed
    }

    /// Sets whether the changes show a rename, which looks like a removal and a definition.
    #[must_use]
    pub fn renaming(self, is_rename: bool) -> Self {
        Self { is_rename, ..self }
    }
}

/// Returns the value of an attribute after the changes of its owner.
fn value<'a>(written: Option<&Written<'a>>, attribute: &str, old: impl FnOnce() -> Option<&'a str>) -> Option<&'a str> {
    match written {
        Some(written) if written.get(PRESENT) == Some(&None) => None,
        _ => written.and_then(|written| written.get(attribute).copied()).unwrap_or_else(old),
    }
}

/// Returns all attributes of an owner after its changes.
fn all<'a>(
    written: Option<&'a Written<'a>>,
    old: Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a>,
) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
    let Some(written) = written else { return old };
    let new = written.0.iter().filter_map(|(name, value)| Some((*name, (*value)?)));
    let is_there = written.get(PRESENT) != Some(&None);
    Box::new(old.filter(|(name, _)| written.get(name).is_none()).chain(new).filter(move |_| is_there))
}

/// Returns the names that exist after the changes, in their order.
fn names<'a, N: Ord>(
    written: &'a BTreeMap<N, Written<'a>>,
    old: impl Iterator<Item = &'a N>,
) -> Box<dyn Iterator<Item = &'a N> + 'a> {
    let presence = |name: &N| written.get(name).and_then(|written| written.get(PRESENT));
    let new = written.keys().filter(|name| presence(name).is_some_and(Option::is_some));
    let mut names: Vec<_> = old.filter(|name| presence(name).is_none()).chain(new).collect();
    names.sort();
    Box::new(names.into_iter())
}

/// The attributes of a node after its changes.
pub struct ChangedRow<'a, R> {
    /// None for a node that is new.
    old: Option<R>,
    written: Option<&'a Written<'a>>,
}

impl<'a, R: Row<'a>> Row<'a> for ChangedRow<'a, R> {
    type Near = R::Near;

    fn get(&self, attribute: &str) -> Option<&'a str> {
        value(self.written, attribute, || self.old.as_ref()?.get(attribute))
    }

    fn get_near(&self, attribute: &str, last: &mut R::Near) -> Option<&'a str> {
        value(self.written, attribute, || self.old.as_ref()?.get_near(attribute, last))
    }

    fn each(&self, show: &mut dyn FnMut(&'a str, &'a str)) {
        if let Some(old) = &self.old {
            old.each(&mut |name, value| {
                if self.written.is_none_or(|written| written.get(name).is_none()) {
                    show(name, value);
                }
            });
        }
        let new = self
            .written
            .into_iter()
            .flat_map(|written| &written.0)
            .filter_map(|(name, value)| Some((*name, (*value)?)));
        new.for_each(|(name, value)| show(name, value));
    }
}

impl<S: Source> Source for Changed<'_, S> {
    type Row<'a>
        = ChangedRow<'a, S::Row<'a>>
    where
        Self: 'a;

    fn may_have_attribute(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
        let mut written = self.nodes.values().chain(self.groups.values()).flat_map(|written| &written.0);
        self.source.may_have_attribute(is_wanted) || written.any(|(name, _)| is_wanted(name))
    }

    fn node_exists(&self, node: &NodeName) -> bool {
        value(self.nodes.get(node), PRESENT, || self.source.node_exists(node).then_some("")).is_some()
    }

    fn was_removed(&self, node: &NodeName) -> bool {
        match self.nodes.get(node).and_then(|written| written.get(PRESENT)) {
            Some(present) => present.is_none() && !self.is_rename,
            None => self.source.was_removed(node),
        }
    }

    fn group_exists(&self, group: &GroupName) -> bool {
        value(self.groups.get(group), PRESENT, || self.source.group_exists(group).then_some("")).is_some()
    }

    fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str> {
        value(self.nodes.get(node), attribute, || self.source.node_attribute(node, attribute))
    }

    fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str> {
        value(self.groups.get(group), attribute, || self.source.group_attribute(group, attribute))
    }

    fn node_attributes<'a>(&'a self, node: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        all(self.nodes.get(node), self.source.node_attributes(node))
    }

    fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        all(self.groups.get(group), self.source.group_attributes(group))
    }

    fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a> {
        names(&self.nodes, self.source.nodes())
    }

    fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a> {
        names(&self.groups, self.source.groups())
    }

    fn rows(&self) -> Rows<'_, Self::Row<'_>> {
        let presence = |node: &NodeName| self.nodes.get(node).and_then(|written| written.get(PRESENT));
        let old = self.source.rows().filter(|(node, _)| presence(node).is_none()).map(|(node, row)| (node, Some(row)));
        let new = self.nodes.keys().filter(|node| presence(node).is_some_and(Option::is_some)).map(|node| (node, None));
        let rows = old.chain(new).map(|(node, old)| (node, ChangedRow { old, written: self.nodes.get(node) }));
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by_key(|(node, _)| *node);
        Box::new(rows.into_iter())
    }
}
