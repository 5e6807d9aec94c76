//! Plans changes to the nodes of a group, which are stored as changes to each node's group list.

use std::collections::BTreeSet;

use collective_types::name::{GroupName, NodeName};

use super::super::inheritance::listed;
use super::super::nodes_in;
use super::super::{AttributeError, EVERYTHING, GROUPS, NODES, Nodes, Owner, Problem, Source};
use super::{Assignment, Draft, check_of_node};
use crate::noderange;

/// A change of the nodes of a group. Each text is a noderange.
pub(super) enum Membership {
    /// The group contains exactly these.
    Exactly(String),
    /// These are added.
    With(String),
    /// These are removed.
    Without(String),
}

impl Membership {
    /// Returns the change that an assignment makes to the nodes of a group; none when it concerns another attribute.
    pub(super) fn of(assignment: &Assignment) -> Option<Self> {
        match assignment {
            Assignment::Set { attribute, value } if attribute.as_str() == NODES => Some(Self::Exactly(value.clone())),
            Assignment::Add { attribute, items } if attribute.as_str() == NODES => Some(Self::With(items.join(","))),
            Assignment::Remove { attribute, items } if attribute.as_str() == NODES => {
                Some(Self::Without(items.join(",")))
            }
            Assignment::Clear { pattern } if pattern == NODES => Some(Self::Exactly(String::new())),
            _ => None,
        }
    }
}

impl<S: Source> Draft<'_, S> {
    /// Adds nodes to a group, or removes nodes from it. An added group comes first in a node's list.
    pub(super) fn set_members(&mut self, entity: &Owner, change: &Membership) -> Result<(), AttributeError> {
        let Owner::Group(group) = entity else { return check_of_node(NODES) };
        if group.as_str() == EVERYTHING {
            return Err(AttributeError::at(
                entity,
                NODES,
                Problem::Misplaced("this built-in group always contains all nodes"),
            ));
        }
        self.check_not_dynamic(entity, "nodes cannot be added to a dynamic group (defined by a noderange)")?;
        let (Membership::Exactly(text) | Membership::With(text) | Membership::Without(text)) = change;
        let named = self.named(text).map_err(|error| AttributeError::at(entity, NODES, error.into()))?;
        if !matches!(change, Membership::Without(_)) {
            for node in &named {
                self.join(node, group);
            }
        }
        match change {
            Membership::With(_) => {}
            Membership::Without(_) => named.iter().for_each(|node| self.leave(node, group)),
            Membership::Exactly(_) => {
                let mut present =
                    BTreeSet::from_iter(nodes_in(self.source, |other| other == group).into_iter().cloned());
                // An earlier assignment of this command may have added others.
                present.extend(self.changed.keys().filter_map(|owner| match owner {
                    Owner::Node(node) if self.source.node_exists(node) => Some(node.clone()),
                    _ => None,
                }));
                present.iter().filter(|node| !named.contains(*node)).for_each(|node| self.leave(node, group));
            }
        }
        Ok(())
    }

    /// Returns the nodes that a noderange selects.
    fn named(&self, text: &str) -> Result<BTreeSet<NodeName>, noderange::NoderangeError> {
        if text.trim().is_empty() {
            return Ok(BTreeSet::new());
        }
        Ok(Nodes::new(self.source).select(&noderange::parse(text)?)?.into_iter().collect())
    }

    fn join(&mut self, node: &NodeName, group: &GroupName) {
        let node = Owner::Node(node.clone());
        let mut groups = listed(self.own(&node, GROUPS).unwrap_or_default());
        if !groups.contains(group) {
            groups.insert(0, group.clone());
            self.put_groups(&node, &groups);
        }
    }

    fn leave(&mut self, node: &NodeName, group: &GroupName) {
        let node = Owner::Node(node.clone());
        let mut groups = listed(self.own(&node, GROUPS).unwrap_or_default());
        if groups.contains(group) {
            groups.retain(|other| other != group);
            self.put_groups(&node, &groups);
        }
    }
}

#[cfg(test)]
mod tests {
    use snapbox::{assert_data_eq, str};

    use super::super::super::testing::{Memory, group, node};
    use super::super::{parse_assignment, parse_clear, plan, plan_define};
    use super::*;

    fn memory() -> Memory {
        let mut memory = Memory::default();
        let parse = |text| vec![parse_assignment(text).expect("an assignment")];
        for changes in [
            plan_define(&memory, &[group("rack1"), group("gpu")], &[]),
            plan_define(&memory, &[group("dynamic")], &parse("noderange=n1")),
        ] {
            memory.apply(&changes.expect("groups"));
        }
        let nodes = ["n1", "n2", "n3"].map(node);
        let changes = plan_define(&memory, &nodes, &parse("groups=rack1")).expect("three nodes");
        memory.apply(&changes);
        memory
    }

    /// Returns the groups of each node after assignments on a group.
    fn groups_after(texts: &[&str], target: &str) -> Result<Vec<String>, String> {
        let mut memory = memory();
        let parse = |text: &&str| match text.strip_prefix("-c ") {
            Some(name) => parse_clear(name).expect("a name"),
            None => parse_assignment(text).expect("an assignment"),
        };
        let assignments: Vec<_> = texts.iter().map(parse).collect();
        let changes = plan(&memory, &[group(target)], &assignments).map_err(|error| error.to_string())?;
        memory.apply(&changes);
        Ok(memory.nodes.values().map(|own| own.get(GROUPS).cloned().unwrap_or_default()).collect())
    }

    #[test]
    fn nodes_are_put_into_a_group_and_taken_out() {
        for (texts, lists) in [
            (&["nodes=n1,n2"][..], ["gpu,rack1", "gpu,rack1", "rack1"]),
            (&["nodes=n1", "nodes,=n[2-3]"], ["gpu,rack1", "gpu,rack1", "gpu,rack1"]),
            (&["nodes=everything", "nodes^=n1"], ["rack1", "gpu,rack1", "gpu,rack1"]),
            (&["nodes=everything", "nodes-=n1,n2"], ["rack1", "rack1", "gpu,rack1"]),
            (&["nodes=n1", "nodes=n2"], ["rack1", "gpu,rack1", "rack1"]),
            (&["nodes=n1", "nodes="], ["rack1", "rack1", "rack1"]),
            (&["nodes=n1", "-c nodes"], ["rack1", "rack1", "rack1"]),
        ] {
            assert_eq!(groups_after(texts, "gpu").expect("a plan"), lists, "{texts:?}");
        }
        assert_eq!(groups_after(&["nodes=n2"], "rack1").expect("a plan"), ["", "rack1", ""]);
    }

    #[test]
    fn invalid_edits_of_the_nodes_of_a_group_are_rejected() {
        let cases = [("gpu", "nodes=n4"), ("everything", "nodes=n1"), ("dynamic", "nodes=n1")];
        let errors = cases.map(|(target, text)| groups_after(&[text], target).expect_err("a refusal"));
        assert_data_eq!(
            errors.join("\n"),
            str![[r#"
group gpu, nodes: n4 is not a node or group
  n4
  ^
group everything, nodes: this built-in group always contains all nodes
group dynamic: nodes cannot be added to a dynamic group (defined by a noderange)
"#]]
        );
        let of_node = plan(&memory(), &[node("n1")], &[parse_assignment("nodes=n1").expect("an assignment")]);
        let refused = of_node.expect_err("a refusal").to_string();
        assert_data_eq!(
            refused,
            str!["nodes: only groups have this attribute; to add nodes to a group, set groups,=GROUP on the nodes"]
        );
    }
}
