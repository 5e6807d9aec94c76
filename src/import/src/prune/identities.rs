//! Decides which identities stay although the file lacks them. Discovery and replacements store such values, so their
//! absence means nothing, unless the file gives them to another node.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::addresses::{Address, AddressReader, Placement};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Changed, Lineage, Origin, Owner, Source, values_of};
use collective_nodes::identity::{self, Key};
use collective_nodes::schema::address::{self, Endpoint};
use collective_nodes::schema::{self, CONTROLLER, Kind};
use collective_types::name::NodeName;

use super::{NodeValue, inherited};
use crate::Inventory;

/// The fate of the identities that a file lacks.
#[derive(Default)]
pub(super) struct Decision {
    pub(super) kept: Vec<NodeValue>,
    pub(super) cleared: Vec<NodeValue>,
    /// The lists of MAC addresses of which only some stay, each with those.
    pub(super) shortened: Vec<(NodeValue, String)>,
}

/// A value that belongs to one machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identifier {
    Hardware(Key),
    Bmc(Address),
}

/// Decides on the own values in `lacking`. `after` has the result of the import if all of them stay.
pub(super) fn decide(
    inventory: &Inventory,
    before: &impl Source,
    after: &impl Source,
    lacking: &[NodeValue],
    placement: &dyn Placement,
) -> Decision {
    let clears = lacking.iter().map(|(node, name)| (Owner::Node(node.clone()), name.as_str(), None));
    let without = Changed::new(after, clears);

    let mut decision = Decision::default();
    let mut identities = Vec::new();
    for value in lacking {
        if is_redundant(before, after, &without, value) {
            decision.cleared.push(value.clone());
        } else {
            identities.push(value);
        }
    }

    let mut moved = find_moved(inventory, after, &without, &identities, placement);
    for value @ (node, name) in identities {
        let Some(gone) = moved.remove(value) else {
            decision.kept.push(value.clone());
            continue;
        };
        // A bond has the MAC addresses of all its ports, and the file may take only one of them.
        let mut rest = Vec::new();
        if matches!(gone.first(), Some(Identifier::Hardware(Key::Mac(_)))) {
            rest = address::hardware_addresses(&value_of(after, node, name.as_str()));
            rest.retain(|mac| Key::mac(mac).is_some_and(|key| !gone.contains(&Identifier::Hardware(key))));
        }
        if rest.is_empty() {
            decision.cleared.push(value.clone());
        } else {
            decision.shortened.push((value.clone(), rest.join(",")));
        }
    }
    decision
}

/// Returns whether an own value is empty or only repeats the inherited one, so that it says nothing about the machine.
fn is_redundant(before: &impl Source, after: &impl Source, without: &impl Source, value: &NodeValue) -> bool {
    let (node, name) = (&value.0, value.1.as_str());
    if before.node_attribute(node, name) == Some("") {
        return true;
    }
    if inherited(after, node, name).is_none() {
        return false;
    }
    let new = value_of(without, node, name);
    if new.is_empty() {
        // The expression of the group has no value for this node.
        return false;
    }

    // A copy of the group's present value must not keep the node from following the file's new one.
    let without_own = Changed::new(before, [(Owner::Node(node.clone()), name, None)].into_iter());
    value_of(after, node, name) == new || value_of(before, node, name) == value_of(&without_own, node, name)
}

/// Returns the identities that the file gives to other nodes, each with its identifiers that move.
fn find_moved<'v>(
    inventory: &Inventory,
    after: &impl Source,
    without: &impl Source,
    identities: &[&'v NodeValue],
    placement: &dyn Placement,
) -> BTreeMap<&'v NodeValue, BTreeSet<Identifier>> {
    let mut holders = BTreeMap::<_, Vec<_>>::new();
    for value @ (node, name) in identities.iter().copied() {
        for identifier in identifiers(name.as_str(), &value_of(after, node, name.as_str())) {
            holders.entry(identifier).or_default().push(value);
        }
    }
    if holders.is_empty() {
        return BTreeMap::new();
    }

    // A value of the file has no effect while an identity hides it.
    let mut given = given_identifiers(inventory, without, |identifier| holders.contains_key(identifier));
    let mut hidden = BTreeMap::new();
    for (node, name) in identities.iter().copied() {
        hidden.extend(given.remove_entry(&(node, name.as_str())));
    }

    let (old_bmcs, new_bmcs) = (AddressReader::new(after, placement), AddressReader::new(without, placement));
    let mut moved = BTreeMap::<_, BTreeSet<_>>::new();
    let mut waiting = Vec::from_iter(given);
    while let Some(((receiver, _), identifiers)) = waiting.pop() {
        for identifier in identifiers {
            for value @ (holder, name) in holders[&identifier].iter().copied() {
                // Blades share the address of a BMC, and so may the machines of different sites.
                let is_same_bmc = || {
                    let both = old_bmcs.bmc_of(holder).zip(new_bmcs.bmc_of(receiver));
                    both.is_some_and(|(old, new)| old.conflicts_with(&new))
                };
                if holder != receiver && (matches!(identifier, Identifier::Hardware(_)) || is_same_bmc()) {
                    moved.entry(value).or_default().insert(identifier.clone());
                    // The holder now inherits a value, which may be the identity of yet another node.
                    waiting.extend(hidden.remove_entry(&(holder, name.as_str())));
                }
            }
        }
    }
    moved
}

/// Returns the wanted identifiers that the file gives to each of its nodes, directly or through a group, by node and
/// attribute.
fn given_identifiers<'a>(
    inventory: &'a Inventory,
    source: &'a impl Source,
    is_wanted: impl Fn(&Identifier) -> bool,
) -> BTreeMap<(&'a NodeName, &'a str), Vec<Identifier>> {
    let resolver = Resolver::new(source);
    let mut given = BTreeMap::new();
    for node in inventory.nodes.keys() {
        for (name, shown) in resolver.values(node, |name| schema::kind(name) == Kind::Identity) {
            let owner = match &shown.from {
                Origin::Own => Owner::Node(node.clone()),
                Origin::Group(group) => Owner::Group(group.clone()),
            };
            let mut found = identifiers(name, shown.text());
            found.retain(&is_wanted);
            if !found.is_empty() && inventory.value_of(&owner, name).is_some() {
                given.insert((node, name), found);
            }
        }
    }
    given
}

/// Returns the identifiers in a value. A model, a protocol and a fingerprint have none, because machines share them.
fn identifiers(attribute: &str, value: &str) -> Vec<Identifier> {
    if attribute == CONTROLLER {
        return Vec::from_iter(Endpoint::parse(value.trim()).map(|endpoint| Identifier::Bmc(endpoint.host)));
    }
    identity::keys_of([(attribute, value)]).into_iter().map(Identifier::Hardware).collect()
}

fn value_of(source: &impl Source, node: &NodeName, attribute: &str) -> String {
    values_of(&Lineage::new(source, node), node, &[attribute]).pop().unwrap_or_default()
}
