//! Warns if a write gives a node other hardware, but leaves it the credentials of the old one.

use std::collections::BTreeSet;

use collective_api::Note;
use collective_db::{Entity, Put, Values};
use collective_nodes::schema::bmc_password;

use crate::lookups::some_of;

/// The attributes whose change means another machine.
const IDENTIFIERS: [&str; 2] = ["id.serial", "id.uuid"];
/// The own values that only the old machine matches.
const CREDENTIALS: [&str; 5] =
    ["pubkeys.ssh", "pubkeys.tpm", "pubkeys.ssh_hardwaremanager", "pubkeys.tls_hardwaremanager", bmc_password::CURRENT];

/// Returns the warning about the credentials that the puts do not replace together with an identifier.
pub(crate) fn note_on_replacement(values: &Values, puts: &[Put]) -> Option<Note> {
    let mut kept = BTreeSet::new();
    for put in puts.iter().filter(|put| replaces_identifier(values, put)) {
        let Entity::Node(node) = &put.entity else { continue };
        let stored = CREDENTIALS.into_iter().filter(|name| values.get(&put.entity, name).is_some());
        kept.extend(stored.map(|name| (node, name)));
    }
    for put in puts {
        if let Entity::Node(node) = &put.entity {
            kept.remove(&(node, &*put.attribute));
        }
    }
    if kept.is_empty() {
        return None;
    }
    let nodes: BTreeSet<_> = kept.iter().map(|&(node, _)| node.clone()).collect();
    let names: BTreeSet<_> = kept.iter().map(|&(_, name)| name).collect();
    Some(
        Note::warning(format!(
            "this changes the identity of {}, but keeps {}; for new hardware",
            some_of(&Vec::from_iter(nodes)),
            Vec::from_iter(names).join(", ")
        ))
        .with_command("collective node replace"),
    )
}

fn replaces_identifier(values: &Values, put: &Put) -> bool {
    if !IDENTIFIERS.contains(&&*put.attribute) {
        return false;
    }
    let old = values.get(&put.entity, &put.attribute).unwrap_or_default();
    let new = put.value.as_deref().unwrap_or_default();
    !old.is_empty() && !new.is_empty() && !old.eq_ignore_ascii_case(new)
}
