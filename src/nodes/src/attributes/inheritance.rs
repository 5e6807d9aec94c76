//! Attribute inheritance: decides whether a node's own value applies, or that of one of its groups.
//!
//! The node's own value takes precedence, followed by its groups in order; the group `everything` is last for every
//! node. A blank value counts as a value and hides those after it. Inherited values are never stored, so they are never
//! stale. `Nodes` does the reverse lookup, from a group to its nodes.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::{GroupName, NodeName};

use super::{EVERYTHING, GROUPS, NODERANGE, Row, Source, group_exists};
use crate::schema;

/// A value that applies to a node, and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective<'a> {
    /// The value; blank if it hides an inherited one.
    pub value: &'a str,
    /// Its origin.
    pub from: Origin,
}

impl<'a> Effective<'a> {
    /// Returns the value; none when it is blank.
    pub fn filled(&self) -> Option<&'a str> {
        Some(self.value).filter(|value| !value.is_empty())
    }
}

/// The owner of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The node itself.
    Own,
    /// Inherited from this group.
    Group(GroupName),
}

/// The sources of a node's values, in order. It is created once per node and then used for every attribute.
#[derive(Debug)]
pub struct Lineage<'a, S> {
    source: &'a S,
    node: &'a NodeName,
    groups: Vec<GroupName>,
}

impl<'a, S: Source> Lineage<'a, S> {
    /// Creates the lineage of a node from its list of groups.
    pub fn new(source: &'a S, node: &'a NodeName) -> Self {
        Self { source, node, groups: groups_of(source, node) }
    }

    /// Returns the node's groups in order of precedence; `everything` is the last.
    pub fn groups(&self) -> &[GroupName] {
        &self.groups
    }

    /// Returns the value of an attribute that applies.
    pub fn get(&self, attribute: &str) -> Option<Effective<'a>> {
        effective_among(self.source, self.node, &self.groups, attribute)
    }

    /// Returns every value that applies, by attribute, without the list of groups and internal attributes.
    pub fn all(&self) -> BTreeMap<&'a str, Effective<'a>> {
        let mut all = BTreeMap::new();
        for (name, value) in self.source.node_attributes(self.node).filter(|(name, _)| is_inherited(name)) {
            all.insert(name, Effective { value, from: Origin::Own });
        }
        for group in &self.groups {
            for (name, value) in self.source.group_attributes(group).filter(|(name, _)| is_inherited(name)) {
                all.entry(name).or_insert_with(|| Effective { value, from: Origin::Group(group.clone()) });
            }
        }
        all
    }
}

/// Returns the nodes that list a wanted group, or all nodes if `everything` is wanted.
pub fn nodes_in(source: &impl Source, is_wanted: impl Fn(&GroupName) -> bool) -> Vec<&NodeName> {
    if GroupName::new(EVERYTHING).is_ok_and(|group| is_wanted(&group)) {
        return source.nodes().collect();
    }

    let mut known_lists = BTreeMap::new();
    let mut previous = ("", false);
    let mut near = Default::default();
    let mut nodes = Vec::new();
    for (node, row) in source.rows() {
        // Many nodes have the same list, and most have that of their neighbour.
        let list = row.get_near(GROUPS, &mut near).unwrap_or_default();
        if list != previous.0 {
            previous = (list, *known_lists.entry(list).or_insert_with(|| listed(list).iter().any(&is_wanted)));
        }
        if previous.1 {
            nodes.push(node);
        }
    }
    nodes
}

/// Returns whether nodes inherit an attribute. They do not inherit the list of groups, because it determines the order
/// of inheritance.
pub fn is_inherited(attribute: &str) -> bool {
    attribute != GROUPS && attribute != NODERANGE && !schema::is_internal(attribute)
}

/// Returns the value of an attribute that applies to a node.
pub fn effective<'a>(source: &'a impl Source, node: &'a NodeName, attribute: &str) -> Option<Effective<'a>> {
    Lineage::new(source, node).get(attribute)
}

/// Returns every value that applies to a node, by attribute, without the list of groups and internal attributes.
pub fn effective_all<'a>(source: &'a impl Source, node: &'a NodeName) -> BTreeMap<&'a str, Effective<'a>> {
    Lineage::new(source, node).all()
}

/// Like [`effective`], for a caller that has the [`groups_of`] the node.
pub(super) fn effective_among<'a>(
    source: &'a impl Source,
    node: &NodeName,
    groups: &[GroupName],
    attribute: &str,
) -> Option<Effective<'a>> {
    if let Some(value) = source.node_attribute(node, attribute) {
        return Some(Effective { value, from: Origin::Own });
    }
    if !is_inherited(attribute) {
        return None;
    }
    groups.iter().find_map(|group| {
        let value = source.group_attribute(group, attribute)?;
        Some(Effective { value, from: Origin::Group(group.clone()) })
    })
}

/// Returns a node's groups in order of precedence; `everything` is the last.
///
/// A group that is not defined is skipped. One member may have removed it while another one added the node.
pub fn groups_of(source: &impl Source, node: &NodeName) -> Vec<GroupName> {
    let mut groups = listed(source.node_attribute(node, GROUPS).unwrap_or_default());
    groups.retain(|group| group_exists(source, group));
    groups.extend(GroupName::new(EVERYTHING));
    groups
}

/// Parses a stored list of groups: names in order, without duplicates and `everything`.
pub fn listed(value: &str) -> Vec<GroupName> {
    let mut seen = BTreeSet::new();
    let words = value.split(',').map(str::trim).filter(|word| *word != EVERYTHING && seen.insert(*word));
    words.filter_map(|word| GroupName::new(word).ok()).collect()
}

/// Returns a list of groups as it is stored; none if it is empty.
pub fn list_text<'g>(groups: impl IntoIterator<Item = &'g GroupName>) -> Option<String> {
    let names: Vec<&str> = groups.into_iter().map(GroupName::as_str).collect();
    Some(names.join(",")).filter(|list| !list.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use snapbox::{assert_data_eq, str};

    use super::super::testing::{Memory, group, node};
    use super::super::{Nodes, Owner, all_of, parse_assignment, parse_clear, plan, plan_define, plan_remove};
    use super::*;
    use crate::noderange;

    fn set(memory: &mut Memory, entity: Owner, assignments: &[&str]) {
        let assignments: Vec<_> =
            assignments.iter().map(|text| parse_assignment(text).expect("an assignment")).collect();
        let changes = plan(memory, &[entity], &assignments).expect("a valid plan");
        memory.apply(&changes);
    }

    fn define(memory: &mut Memory, entities: &[Owner], assignments: &[&str]) {
        let assignments: Vec<_> =
            assignments.iter().map(|text| parse_assignment(text).expect("an assignment")).collect();
        let changes = plan_define(memory, entities, &assignments).expect("a valid plan");
        memory.apply(&changes);
    }

    fn clear(memory: &mut Memory, entity: Owner, name: &str) {
        let changes = plan(memory, &[entity], &[parse_clear(name).expect("a name")]).expect("a valid plan");
        memory.apply(&changes);
    }

    /// Performs one operation of the recorded session.
    fn perform(memory: &mut Memory, op: &str) {
        match op {
            "nodegroupdefine g1,g2" => define(memory, &[group("g1"), group("g2")], &[]),
            "nodedefine n1 groups=g1,g2" => {
                define(memory, &[node("n1")], &["groups=g1,g2"]);
                define(memory, &[node("n2")], &["groups=g2,g1"]);
            }
            "g2 location.rack=G2" => set(memory, group("g2"), &["location.rack=G2"]),
            "g1 location.rack=G1" => set(memory, group("g1"), &["location.rack=G1"]),
            "everything location.rack=E, location.room=E" => {
                set(memory, group("everything"), &["location.rack=E", "location.room=E"]);
            }
            "n1 location.rack=own" => set(memory, node("n1"), &["location.rack=own"]),
            "clear n1 location.rack" => clear(memory, node("n1"), "location.rack"),
            "n1 location.rack=\"\" (mask)" => set(memory, node("n1"), &["location.rack="]),
            "clear g1 location.rack" => clear(memory, group("g1"), "location.rack"),
            "g1 location.u={n1} (expression on group)" => set(memory, group("g1"), &["location.u={n1+10}"]),
            "n1 info.note={location.u}-{location.room}" => {
                set(memory, node("n1"), &["info.note={location.u}-{location.room}"]);
            }
            "g1 location.u={n1*2} (dependent recompute)" => set(memory, group("g1"), &["location.u={n1*2}"]),
            "everything location.room=R2 (dependent recompute)" => {
                set(memory, group("everything"), &["location.room=R2"]);
            }
            "rename n1->n5" => {
                let old = memory.nodes[&NodeName::new("n1").expect("a name")].clone();
                let changes = plan_remove(memory, &[node("n1")]).expect("a valid plan");
                memory.apply(&changes);
                memory.nodes.insert(NodeName::new("n5").expect("a name"), old);
            }
            "n5 groups,=nosuch" => {
                let assignment = parse_assignment("groups,=nosuch").expect("an assignment");
                let error = plan(memory, &[node("n5")], &[assignment]).expect_err("there is no such group");
                assert_data_eq!(error.to_string(), str!["node n5, groups: group nosuch not found"]);
            }
            "nodegroupdefine g3 with location.rack=G3" => define(memory, &[group("g3")], &["location.rack=G3"]),
            "n5 groups,=g3 (prepend)" => set(memory, node("n5"), &["groups,=g3"]),
            other => panic!("the recorded session has an operation this test does not know: {other}"),
        }
    }

    /// Returns the text from which a recorded value was computed, and its owner.
    fn expected(value: &Value) -> (&str, Option<&str>) {
        let text = value.get("expression").or_else(|| value.get("value")).and_then(Value::as_str);
        (text.expect("a value"), value.get("inheritedfrom").and_then(Value::as_str))
    }

    #[test]
    fn inheritance_agrees_with_what_confluent_recorded() {
        let session: Value = serde_json::from_str(include_str!("../testdata/inheritance.json")).expect("JSON");
        let mut memory = Memory::default();
        for step in session.as_array().expect("a list") {
            let op = step["op"].as_str().expect("an operation");

            perform(&mut memory, op);

            let after = step["after"].as_object().expect("the state after it");
            assert_eq!(memory.nodes.len(), after.len(), "{op}");
            for (name, recorded) in after {
                let name = NodeName::new(name).expect("a name");
                let recorded = recorded.as_object().expect("attributes");
                let groups: Vec<_> = groups_of(&memory, &name).iter().map(ToString::to_string).collect();
                assert_eq!(serde_json::json!(groups), recorded["groups"], "{op}: groups of {name}");
                let all = effective_all(&memory, &name);
                let shown = all_of(&memory, &name);
                assert_eq!(all.len(), recorded.len() - 1, "{op}: {all:?}");
                for (attribute, value) in recorded.iter().filter(|(attribute, _)| *attribute != GROUPS) {
                    let found = effective(&memory, &name, attribute).expect("a value");
                    assert_eq!(Some(&found), all.get(attribute.as_str()));
                    let from = match &found.from {
                        Origin::Own => None,
                        Origin::Group(group) => Some(group.as_str()),
                    };
                    assert_eq!((found.value, from), expected(value), "{op}: {name} {attribute}");
                    assert_eq!(
                        shown[attribute.as_str()].value.as_deref().ok(),
                        value["value"].as_str(),
                        "{op}: {name}"
                    );
                }
            }
        }
    }

    #[test]
    fn an_empty_value_masks_the_inherited_one_and_reads_as_unset() {
        let mut memory = Memory::default();
        define(&mut memory, &[group("g1")], &["location.rack=1"]);
        define(&mut memory, &[node("n1")], &["groups=g1", "location.rack="]);

        let n1 = NodeName::new("n1").expect("a name");
        let found = effective(&memory, &n1, "location.rack").expect("a blank is a value");

        assert_eq!((found.filled(), &found.from), (None, &Origin::Own));
    }

    #[test]
    fn a_removed_group_is_skipped() {
        let mut memory = Memory::default();
        define(&mut memory, &[group("g1")], &["location.rack=1"]);
        define(&mut memory, &[node("n1")], &["groups=g1"]);
        memory.groups.clear();

        let n1 = NodeName::new("n1").expect("a name");

        assert_eq!(groups_of(&memory, &n1).len(), 1);
        assert_eq!(effective(&memory, &n1, "location.rack"), None);
    }

    #[test]
    fn internal_keys_are_neither_shown_nor_inherited() {
        let mut memory = Memory::default();
        define(&mut memory, &[node("n1")], &["location.u=3"]);
        memory.groups.entry(GroupName::new(EVERYTHING).expect("a name")).or_default().insert("!x".into(), "y".into());

        let n1 = NodeName::new("n1").expect("a name");

        assert_eq!(effective_all(&memory, &n1).into_keys().collect::<Vec<_>>(), ["location.u"]);
        assert_eq!(effective(&memory, &n1, "!x"), None);
    }

    #[test]
    fn a_noderange_names_nodes_and_groups() {
        let mut memory = Memory::default();
        define(&mut memory, &[group("g1"), group("g2")], &[]);
        define(&mut memory, &[node("n10"), node("n2")], &["groups=g1"]);
        define(&mut memory, &[node("n1"), node("g2")], &[]);

        let expand = |text| {
            let parsed = noderange::parse(text).expect(text);
            noderange::expand(&parsed, &Nodes::new(&memory)).map(|names| names.join(","))
        };

        assert_eq!(expand("g1").as_deref(), Ok("n2,n10"));
        assert_eq!(expand("everything,-g1").as_deref(), Ok("g2,n1"));
        assert_eq!(expand("g2").as_deref(), Ok("g2"), "a node goes before a group of its name");
        assert!(expand("g3").is_err());
    }
}
