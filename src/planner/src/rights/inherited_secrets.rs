//! Ensures that a user without the right `secrets` gives no node the password hashes or the SSH certificate authority
//! of other users' nodes. An installer receives the hashes of its node, and `shell` logs in with its authority.

use std::collections::BTreeSet;

use collective_api::{OLD_SSH_AUTHORITY, OVERLAY_KEY, Refusal, Right, SSH_AUTHORITY};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Origin, effective};

use crate::rights::Held;
use crate::rights::effect::{AffectedNode, Effect};

/// Returns whether a secret belongs to the operating system of a node, so that no action sends it to an address.
pub(super) fn is_for_installations(attribute: &str) -> bool {
    attribute.starts_with("crypted.") || [SSH_AUTHORITY, OLD_SSH_AUTHORITY, OVERLAY_KEY].contains(&attribute)
}

/// Checks that each such secret which a node begins to inherit is the user's already: it comes from `everything` or
/// from a group of their right, or a node of that right has it.
pub(super) fn check(
    held: &Held<'_>,
    effect: &Effect<'_>,
    nodes: &[&AffectedNode],
    is_undo: bool,
) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Secrets) {
        return Ok(());
    }
    let resolver = Resolver::new(&effect.after);
    let mut gained = Vec::new();
    // A node whose removal is undone returns to the groups that it had.
    for node in nodes.iter().filter(|node| node.old.is_some() || !is_undo) {
        let Some(new) = &node.new else { continue };
        for (name, value) in resolver.values(new, is_for_installations) {
            let old = node.old.as_ref().and_then(|old| effective(effect.before, old, name));
            if value.from != Origin::Own && !value.text().is_empty() && old.is_none_or(|old| old.value != value.text())
            {
                gained.push((new, name, value));
            }
        }
    }
    // A user may edit more nodes than they may deploy or log in to.
    for right in [Right::Edit, Right::Deploy, Right::Run("shell".to_owned())] {
        if gained.is_empty() || held.has_everywhere(&right) {
            continue;
        }
        let (before, after) = (held.nodes(effect.before, &right), held.nodes(&effect.after, &right));
        let mut checked = BTreeSet::new();
        for (node, name, value) in gained.iter().filter(|(node, ..)| after.contains(*node)) {
            let has_it = |other| effective(effect.before, other, name).is_some_and(|it| it.value == value.text());
            if checked.insert(value.text()) && !held.is_granted_group(&right, &value.from) && !before.iter().any(has_it)
            {
                return held.check_everywhere(&Right::Secrets, &format!("give {node} the {name} of another group"));
            }
        }
    }
    Ok(())
}
