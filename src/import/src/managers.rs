//! Validates the managers and manager candidates in an inventory against the members of this collective.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::Owner;
use collective_nodes::noderange;
use collective_nodes::schema::{CANDIDATES, MANAGER};
use collective_types::name::{AttributeName, GroupName, MemberName, NodeName};

use super::Inventory;

impl Inventory {
    /// Replaces groups among the candidates for managers by the members in them. In Confluent, members are also nodes,
    /// and candidates may be a group of them.
    pub fn name_candidates(&mut self, members: &BTreeSet<MemberName>) {
        let all = self.assignments.values().flatten().filter(|(attribute, _)| attribute.as_str() == CANDIDATES);
        let values: BTreeSet<String> = all.map(|(_, value)| value.clone()).collect();
        let named: BTreeMap<String, String> = values
            .into_iter()
            .filter_map(|value| {
                let words = value.split(',').map(str::trim).flat_map(|word| match self.members_in(word, members) {
                    nodes if nodes.is_empty() || members.iter().any(|member| member.as_str() == word) => vec![word],
                    nodes => nodes,
                });
                let named = words.collect::<Vec<_>>().join(",");
                (named != value).then_some((value, named))
            })
            .collect();
        for (value, named) in &named {
            let again = "import again after inviting more members";
            self.warnings.push(format!("{CANDIDATES}={value}: set to the members in this group, {named}; {again}"));
        }
        for (attribute, value) in self.assignments.values_mut().flatten() {
            if let Some(named) = named.get(value)
                && attribute.as_str() == CANDIDATES
            {
                value.clone_from(named);
            }
        }
    }

    /// Returns the members that are nodes of a group in this inventory.
    fn members_in<'m>(&self, group: &str, members: &'m BTreeSet<MemberName>) -> Vec<&'m str> {
        let Ok(group) = GroupName::new(group) else { return Vec::new() };
        let followed = self.noderange(&group).and_then(|text| noderange::parse(text).ok());
        let followed = followed.and_then(|parsed| noderange::expand_names(&parsed).ok()).unwrap_or_default();
        let is_in = |name: &&str| {
            let groups = NodeName::new(name).ok().and_then(|node| self.nodes.get(&node));
            groups.is_some_and(|groups| groups.contains(&group)) || followed.iter().any(|other| other == name)
        };
        members.iter().map(MemberName::as_str).filter(is_in).collect()
    }

    /// Removes managers that are not members of this collective. Unless the import is strict, it also removes candidates
    /// that cannot be read. Returns each removed value with its attribute, and the names of the nodes and groups that
    /// had it.
    pub fn remove_unknown_managers(
        &mut self,
        members: &BTreeSet<MemberName>,
    ) -> BTreeMap<(AttributeName, String), Vec<String>> {
        let mut fits: BTreeMap<String, bool> = BTreeMap::new();
        let mut taken: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (owner, attributes) in &mut self.assignments {
            attributes.retain(|(attribute, value)| {
                let is_known = match attribute.as_str() {
                    _ if value.is_empty() => true,
                    MANAGER => MemberName::new(value).is_ok_and(|name| members.contains(&name)),
                    CANDIDATES if !self.strict => {
                        *fits.entry(value.clone()).or_insert_with(|| noderange::select_members(value, members).is_ok())
                    }
                    _ => true,
                };
                if !is_known {
                    let owners = taken.entry((attribute.clone(), value.clone())).or_default();
                    owners.push(match owner {
                        Owner::Node(node) => node.to_string(),
                        Owner::Group(group) => format!("the group {group}"),
                    });
                }
                is_known
            });
        }
        taken
    }
}
