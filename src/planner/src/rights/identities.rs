//! Ensures that a user with `edit` for some nodes takes nothing by which discovery recognizes the machine of another
//! node: a switch port, serial number or UUID of that node, or any key of a discovered machine that matches it.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use collective_api::{DiscoveredMachine, Refusal, Right};
use collective_nodes::addresses::Role;
use collective_nodes::attributes::Source;
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::identity::{self, IdentityIndex, Key};
use collective_types::name::NodeName;

use crate::rights::Held;
use crate::rights::effect::{AffectedNode, Effect};

/// Checks that no key and no discovered machine begins to match both a node of the user and another node.
pub(super) fn check(held: &Held<'_>, effect: &Effect<'_>, discovered: &[DiscoveredMachine]) -> Result<(), Refusal> {
    let editable = held.nodes(&effect.after, &Right::Edit);
    let (before, after) = (LazyCell::new(|| IdentityIndex::of(effect.before)), IdentityIndex::of(&effect.after));
    let check = |keys: &BTreeSet<Key>, matched: Option<&NodeName>, what: &dyn Fn() -> String| {
        let holders = after.holders_of_any(keys);
        // A BMC may match its node by the address alone.
        let mut claimants = holders.iter().copied().chain(matched.filter(|node| effect.after.node_exists(node)));
        if let Some(own) = holders.iter().find(|node| editable.contains(**node))
            && let Some(other) = claimants.find(|node| !editable.contains(*node))
            && before.holders_of_any(keys).len() < holders.len()
        {
            return held.check_nodes(&effect.after, &Right::Edit, &format!("give {own} the {} of", what()), [other]);
        }
        Ok(())
    };
    for key in after.shared_keys() {
        // The review of addresses knows more about MAC addresses.
        if !matches!(key, Key::Mac(_)) {
            check(&BTreeSet::from([key.clone()]), None, &|| key.to_string())?;
        }
    }
    for machine in discovered {
        check(&machine.sighting.keys(), machine.node.as_ref(), &|| "discovered machine".to_owned())?;
    }
    Ok(())
}

/// Returns whether a write needs [`check`]: the user may edit only some nodes, and one gets other keys or addresses. A
/// switch that is a node is also recognized by its addresses.
pub(super) fn are_at_stake(held: &Held<'_>, effect: &Effect<'_>, nodes: &[&AffectedNode]) -> bool {
    if held.has_everywhere(&Right::Edit) {
        return false;
    }
    let is_relevant = |name: &str| identity::is_identifying(name) || Role::of(name) == Some(Role::Interface);
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    nodes.iter().any(|node| {
        let new = node.new.as_ref().map(|new| after.values(new, is_relevant)).unwrap_or_default();
        let old = node.old.as_ref().map(|old| before.values(old, is_relevant));
        !new.is_empty() && (node.changes_name() || old != Some(new))
    })
}
