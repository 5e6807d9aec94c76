//! Reimports Collective's own Ansible exports, using the extra section that they contain.
//!
//! Ansible needs the effective value of each variable on each host. The extra section has the values of groups and
//! nodes as they were typed. A variable that matches these, or the host's groups, is not written to the node. A
//! variable that differs was edited in the file, and is imported.

use std::borrow::Cow;
use std::cell::LazyCell;
use std::collections::BTreeMap;

use collective_nodes::attributes::{
    self, CollectedRow, EVERYTHING, GROUPS, Owner, Rows, Source, collected_rows, leave_repeated,
};
use collective_nodes::expression::Expression;
use collective_nodes::schema;
use collective_types::name::{AttributeName, GroupName, NodeName};

use super::builder::InventoryBuilder;
use super::tree::{Place, Tree, Value};
use super::{Inventory, InventoryError};

/// The variable with the address under which Ansible reaches a host.
const REACHED_AT: &str = "ansible_host";
/// The attributes from which it is taken, the first one that has a value.
const ADDRESSES: [&str; 3] = ["net.ipv4_address", "net.ipv6_address", "net.hostname"];

/// Returns the address or name under which Ansible reaches a node, given its attributes.
pub fn ansible_host<'v>(value: impl Fn(&str) -> Option<&'v str>) -> Option<&'v str> {
    let first = |value: &'v str| value.split(['/', ',']).next().unwrap_or_default();
    ADDRESSES.into_iter().filter_map(value).map(first).find(|address| !address.is_empty())
}

/// Reads the section's groups: attributes that Ansible's variables cannot hold. A variable of the same name was added
/// to the file, and counts.
pub(super) fn read_groups(section: &Tree<'_>, place: &Place<'_>, builder: &mut InventoryBuilder) {
    let Some(groups) = section.get("groups") else { return };
    for (name, tree) in groups.entries() {
        // A group that was taken out of the file is not imported.
        let is_there = |group: &GroupName| group.as_str() == EVERYTHING || builder.plan.groups.contains(group);
        let Some(group) = GroupName::new(&name).ok().filter(is_there) else { continue };
        let owner = Owner::Group(group);
        for (attribute, typed) in tree.entries() {
            if let Some(typed) = typed.text()
                && builder.plan.value_of(&owner, &attribute).is_none()
            {
                builder.set(&owner, &attribute, Some(&attribute), &typed, place.key(&attribute, &tree));
            }
        }
    }
}

/// Reads the hosts with their variables. Their groups must be complete.
///
/// # Errors
/// [`InventoryError`] if there are too many nodes.
pub(super) fn read_hosts(
    (section, names): (&Tree<'_>, &BTreeMap<String, String>),
    variables: &Tree<'_>,
    place: &Place<'_>,
    builder: &mut InventoryBuilder,
) -> Result<(), InventoryError> {
    let hosts = section.get("hosts").map(|hosts| hosts.entries()).unwrap_or_default();
    let hosts: BTreeMap<&str, &Tree<'_>> = hosts.iter().map(|(name, tree)| (&**name, tree)).collect();
    for (name, variables) in variables.entries() {
        let place = place.key(&name, &variables);
        let Some(node) = builder.node(&name, place)? else { continue };
        let ours = hosts.get(&*name).map(|tree| tree.entries()).unwrap_or_default();
        let ours: BTreeMap<&str, String> =
            ours.iter().filter_map(|(name, tree)| Some((&**name, tree.text()?.into_owned()))).collect();
        if let Some(order) = ours.get(GROUPS) {
            builder.rank_groups(&node, &order.split(',').collect::<Vec<_>>());
        }
        read_host(&node, &ours, &with_names(&variables, names), &place, builder);
    }
    Ok(())
}

/// Reads the variables of one host. `ours` has its own attributes as they were typed, if the variables do not show
/// them.
fn read_host(
    node: &NodeName,
    ours: &BTreeMap<&str, String>,
    variables: &Tree<'_>,
    place: &Place<'_>,
    builder: &mut InventoryBuilder,
) {
    let owner = Owner::Node(node.clone());
    let mut reached_at = None;
    for (name, tree) in variables.entries() {
        let place = place.key(&name, &tree);
        match tree.text() {
            Some(address) if name == REACHED_AT => reached_at = Some(address),
            // A variable has a value, not an expression.
            Some(value) if attributes::derived::may_be_derived(&name) => {
                builder.variable(&owner, &name, &Expression::literal(value.into_owned()), place);
            }
            _ => builder.value(&owner, &name, &tree, &place),
        }
    }
    let mut own: BTreeMap<AttributeName, String> = BTreeMap::new();
    for (name, typed) in ours.iter().filter(|(name, _)| **name != GROUPS) {
        match schema::check_value(name, typed) {
            Ok(()) => own.extend(AttributeName::new(name).map(|name| (name, typed.clone()))),
            Err(rule) => builder.refuse_value(name, collective_nodes::secrets::shown(name, typed), &rule, place),
        }
    }
    let mut imported_values = builder.plan.assignments.remove(&owner).unwrap_or_default();
    let plan = &builder.plan;
    let groups = plan.nodes.get(node).map_or(&[][..], Vec::as_slice);
    let list = groups.iter().map(GroupName::as_str).collect::<Vec<_>>().join(",");
    let kept = Kept { plan, node, groups: &list, own: &own };
    let values = LazyCell::new(|| attributes::all_of(&kept, node));
    // Somebody has taken this variable out of the file. An expression without a value never has one.
    let is_gone = |name: &&AttributeName| {
        !imported_values.iter().any(|(other, _)| other == *name)
            && values.get(name.as_str()).is_some_and(|shown| shown.value.is_ok())
    };
    let gone: Vec<AttributeName> = own.keys().filter(is_gone).cloned().collect();
    let is_new = |address: &Cow<'_, str>| {
        let value = |name: &str| values.get(name).and_then(|shown| shown.value.as_deref().ok());
        !imported_values.iter().any(|(name, _)| ADDRESSES.contains(&name.as_str()))
            && ansible_host(value) != Some(&**address)
    };
    let reached_at = reached_at.filter(is_new);
    leave_repeated(&kept, node, None, groups, &mut imported_values, &|_, secret| Some(secret.to_owned()));
    own.retain(|name, _| !gone.contains(name));
    own.extend(imported_values);
    builder.plan.assignments.extend((!own.is_empty()).then(|| (owner.clone(), own.into_iter().collect())));
    if let Some(address) = reached_at {
        builder.variable(&owner, REACHED_AT, &address, place);
    }
}

/// Returns the real name of each name that the export changed.
pub(super) fn names(section: &Tree<'_>) -> BTreeMap<String, String> {
    let entries = section.entries().into_iter();
    entries.filter_map(|(name, real)| Some((name.into_owned(), real.text()?.into_owned()))).collect()
}

/// Gives variables the names that they had before the export.
pub(super) fn with_names<'a>(variables: &Tree<'a>, names: &BTreeMap<String, String>) -> Tree<'a> {
    let Value::Map(entries) = variables.open().into_owned() else { return variables.clone() };
    let real = |name: Cow<'a, str>| names.get(&*name).map_or(name, |real| Cow::Owned(real.clone()));
    let renamed: Vec<_> = entries.iter().cloned().map(|(name, tree)| (real(name), tree)).collect();
    variables.with(Value::Map(renamed.into()))
}

/// A node with some of its own attributes, and the groups of an inventory.
struct Kept<'k> {
    plan: &'k Inventory,
    node: &'k NodeName,
    groups: &'k str,
    own: &'k BTreeMap<AttributeName, String>,
}

impl Source for Kept<'_> {
    type Row<'a>
        = CollectedRow<'a>
    where
        Self: 'a;

    fn rows(&self) -> Rows<'_, CollectedRow<'_>> {
        collected_rows(self)
    }
    fn node_exists(&self, node: &NodeName) -> bool {
        node == self.node
    }
    fn group_exists(&self, group: &GroupName) -> bool {
        self.plan.groups.contains(group)
    }
    fn node_attribute(&self, node: &NodeName, attribute: &str) -> Option<&str> {
        self.node_attributes(node).find(|(name, _)| *name == attribute).map(|(_, value)| value)
    }
    fn group_attribute(&self, group: &GroupName, attribute: &str) -> Option<&str> {
        self.group_attributes(group).find(|(name, _)| *name == attribute).map(|(_, value)| value)
    }
    fn node_attributes<'a>(&'a self, _: &NodeName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        let own = self.own.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Box::new(own.chain([(GROUPS, self.groups)]))
    }
    fn group_attributes<'a>(&'a self, group: &GroupName) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        let values = self.plan.assignments.get(&Owner::Group(group.clone()));
        Box::new(values.into_iter().flatten().map(|(name, value)| (name.as_str(), value.as_str())))
    }
    fn nodes<'a>(&'a self) -> Box<dyn Iterator<Item = &'a NodeName> + 'a> {
        Box::new(std::iter::once(self.node))
    }
    fn groups<'a>(&'a self) -> Box<dyn Iterator<Item = &'a GroupName> + 'a> {
        Box::new(self.plan.groups.iter())
    }
}
