//! Reads selected attributes of many nodes in one pass.
//!
//! Inheritance is resolved once for each list of groups, each expression is parsed once, and only the selected
//! attributes are evaluated.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use collective_types::name::{GroupName, NodeName};

use super::derived::{Derivation, Shown, Texts};
use super::inheritance::{Origin, effective_among, groups_of, is_inherited};
use super::{GROUPS, Source};
use crate::expression::Failure;

/// Maximum number of lists of groups whose inherited values are kept. Each node may have another list.
const LISTS_MAX: usize = 4_096;

/// An attribute of a node with its effective value.
pub type Scanned<'a> = (&'a str, Cow<'a, str>);

/// The state of a pass over nodes.
pub struct Scan<'a, S> {
    source: &'a S,
    is_selected: Box<dyn Fn(&str) -> bool + 'a>,
    /// The attributes of the previous node, and whether each is selected. Most nodes have the same ones.
    previous: Vec<(&'a str, bool)>,
    /// The selected values that each group passes on.
    of_groups: BTreeMap<GroupName, Vec<Typed<'a>>>,
    /// What nodes inherit, by their list of groups.
    of_lists: BTreeMap<&'a str, Rc<Inheritance<'a>>>,
    /// The entry for the previous node. Neighbours usually have the same list.
    last_list: Option<(&'a str, Rc<Inheritance<'a>>)>,
    expressions: Texts<'a>,
    /// The selected own values of the current node, ordered by name.
    own: Vec<Typed<'a>>,
    values: Vec<Scanned<'a>>,
}

/// A value as it is stored.
#[derive(Clone)]
struct Typed<'a> {
    name: &'a str,
    text: &'a str,
    from: Origin,
    is_expression: bool,
}

/// The groups in a list, and the selected values that they pass on, ordered by name.
struct Inheritance<'a> {
    groups: Vec<GroupName>,
    values: Vec<Typed<'a>>,
}

impl<'a, S: Source> Scan<'a, S> {
    /// Starts a pass that reads the attributes which `is_selected` accepts. It is also asked about internal keys.
    pub fn new(source: &'a S, is_selected: impl Fn(&str) -> bool + 'a) -> Self {
        Self {
            source,
            is_selected: Box::new(is_selected),
            previous: Vec::new(),
            of_groups: BTreeMap::new(),
            of_lists: BTreeMap::new(),
            last_list: None,
            expressions: Texts::default(),
            own: Vec::new(),
            values: Vec::new(),
        }
    }

    /// Returns the selected values of a node in the order of their names, given its own attributes. Blank values are
    /// included, and expressions that fail are omitted.
    pub fn read(&mut self, node: &NodeName, own: impl Iterator<Item = (&'a str, &'a str)>) -> &[Scanned<'a>] {
        let mut values = std::mem::take(&mut self.values);
        values.clear();
        self.evaluate(node, own, |typed, value| {
            if let Ok(value) = value {
                values.push((typed.name, value));
            }
        });
        self.values = values;
        &self.values
    }

    /// Returns the selected attributes of a node as users read them, in the order of their names.
    pub fn show(&mut self, node: &NodeName) -> Vec<(&'a str, Shown<'a>)> {
        let own = self.source.node_attributes(node).filter(|(name, _)| *name == GROUPS || is_inherited(name));
        let mut shown = Vec::new();
        self.evaluate(node, own, |typed, value| {
            let expression = typed.is_expression.then_some(typed.text);
            shown.push((typed.name, Shown { value, expression, from: typed.from.clone() }));
        });
        shown
    }

    /// Calls `take` for each selected value that applies to a node, in the order of the names.
    fn evaluate(
        &mut self,
        node: &NodeName,
        own: impl Iterator<Item = (&'a str, &'a str)>,
        mut take: impl FnMut(&Typed<'a>, Result<Cow<'a, str>, Failure>),
    ) {
        let list = self.select_own(own);
        let inheritance = self.inheritance(list, node);
        let Inheritance { groups, values: inherited } = &*inheritance;

        let source = self.source;
        let raw = |name: &str| Some(effective_among(source, node, groups, name)?.value);
        let mut derivation = None;
        let mut emit = |typed: &Typed<'a>| {
            if !typed.is_expression {
                return take(typed, Ok(Cow::Borrowed(typed.text)));
            }
            let derivation = derivation.get_or_insert_with(|| Derivation::new(node.as_str(), &raw, &self.expressions));
            take(typed, derivation.value(typed.name, typed.text));
        };

        let mut inherited = inherited.iter().peekable();
        for own in &self.own {
            while let Some(earlier) = inherited.next_if(|typed| typed.name <= own.name) {
                // The node's own value hides an inherited one.
                if earlier.name != own.name {
                    emit(earlier);
                }
            }
            emit(own);
        }
        inherited.for_each(emit);
    }

    /// Collects the selected own values of a node, and returns its list of groups.
    fn select_own(&mut self, own: impl Iterator<Item = (&'a str, &'a str)>) -> &'a str {
        let mut groups = "";
        self.own.clear();
        for (index, (name, text)) in own.enumerate() {
            // The database interns names, so comparing addresses is enough to recognize nearly all of them.
            if !self.previous.get(index).is_some_and(|(known, _)| std::ptr::eq(*known, name)) {
                self.previous.truncate(index);
                self.previous.push((name, (self.is_selected)(name)));
            }
            if self.previous[index].1 {
                self.own.push(self.typed(name, text, Origin::Own));
            }
            if name == GROUPS {
                groups = text;
            }
        }
        // Values that are about to be written follow the stored ones.
        self.own.sort_unstable_by_key(|typed| typed.name);
        groups
    }

    /// Returns what this node and all others with its list of groups inherit.
    fn inheritance(&mut self, list: &'a str, node: &NodeName) -> Rc<Inheritance<'a>> {
        if let Some((last, inheritance)) = &self.last_list
            && *last == list
        {
            return Rc::clone(inheritance);
        }

        if self.of_lists.len() == LISTS_MAX {
            self.of_lists.clear();
        }
        let known = self.of_lists.get(list).cloned();
        let inheritance = known.unwrap_or_else(|| Rc::new(self.resolve(node)));
        self.of_lists.insert(list, Rc::clone(&inheritance));
        self.last_list = Some((list, Rc::clone(&inheritance)));
        inheritance
    }

    fn resolve(&mut self, node: &NodeName) -> Inheritance<'a> {
        let groups = groups_of(self.source, node);
        let mut values = Vec::new();
        for group in &groups {
            if !self.of_groups.contains_key(group) {
                self.of_groups.insert(group.clone(), self.passed_on_by(group));
            }
            values.extend_from_slice(&self.of_groups[group]);
        }
        // The sort is stable, so the value of the first group remains.
        values.sort_by_key(|typed| typed.name);
        values.dedup_by_key(|typed| typed.name);
        Inheritance { groups, values }
    }

    fn passed_on_by(&self, group: &GroupName) -> Vec<Typed<'a>> {
        let all = self.source.group_attributes(group);
        let selected = all.filter(|(name, _)| is_inherited(name) && (self.is_selected)(name));
        selected.map(|(name, text)| self.typed(name, text, Origin::Group(group.clone()))).collect()
    }

    fn typed(&self, name: &'a str, text: &'a str, from: Origin) -> Typed<'a> {
        Typed { name, text, from, is_expression: self.expressions.is_expression(name, text) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::super::derived::Resolver;
    use super::super::testing::Memory;
    use super::*;

    const NAMES: &[&str] = &["custom.a", "custom.b", "custom.c10", "custom.c9", "location.u", "collective.manager"];
    const TEXTS: &[&str] =
        &["", "7", "{n1+1}", "{n2}", "{custom.a}", "{custom.b}-{location.u}", "{{x}}", "{open", r#"{"a": 1}"#];
    const LISTS: &[&str] = &["", "a", "a,b", "b,a", "gone,b"];

    fn attributes() -> impl Strategy<Value = BTreeMap<String, String>> {
        btree_map(select(NAMES).prop_map(str::to_owned), select(TEXTS).prop_map(str::to_owned), 0..5)
    }

    proptest! {
        #[test]
        fn a_scan_agrees_with_reading_each_node_by_itself(
            groups in vec(attributes(), 3),
            nodes in vec((attributes(), select(LISTS)), 1..8),
            prefix in select(&["c", "custom.c", "custom.b", "location"][..]),
        ) {
            let mut memory = Memory::default();
            for (name, values) in ["a", "b", "everything"].into_iter().zip(groups) {
                memory.groups.insert(GroupName::new(name).expect("a name"), values);
            }
            for (number, (mut values, list)) in nodes.into_iter().enumerate() {
                values.insert(GROUPS.to_owned(), list.to_owned());
                memory.nodes.insert(NodeName::new(&format!("n{number}")).expect("a name"), values);
            }

            let mut scan = Scan::new(&memory, |name| name.starts_with(prefix));
            for node in memory.nodes() {
                let expected = Vec::from_iter(Resolver::new(&memory).values(node, |name| name.starts_with(prefix)));
                prop_assert_eq!(&scan.show(node), &expected);

                let values = expected.into_iter().filter_map(|(name, shown)| Some((name, shown.value.ok()?)));
                let reversed = Vec::from_iter(memory.node_attributes(node)).into_iter().rev();
                prop_assert_eq!(scan.read(node, reversed), Vec::from_iter(values));
            }
        }
    }
}
