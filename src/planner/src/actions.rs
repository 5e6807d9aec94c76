//! Shared actions and hooks, and the attributes that an action receives.

mod access;
pub mod hooks;
pub mod read_only;
pub mod shared;
pub mod spellings;

use std::collections::BTreeMap;

use collective_db::Values;
use collective_nodes::interfaces::login;
use collective_nodes::secrets::Keyring;
use collective_nodes::{attributes, schema};
use collective_types::name::NodeName;

use crate::deployment::networks::BootNetworks;

/// Returns the effective attributes of a node, with its secrets in clear. `keyring` is called only if it has any.
/// They include [`login::BOOT_ADDRESS`] if the node has one.
pub fn attributes_for_invocation(
    values: &Values,
    node: &NodeName,
    keyring: impl Fn() -> Keyring,
) -> BTreeMap<String, String> {
    let mut ring = None;
    let mut all = attributes::all_of(values, node);
    spellings::remove_overridden(values, node, &mut all);
    let attributes = all.into_iter().filter_map(|(name, shown)| {
        let value = shown.value.ok().filter(|value| !schema::is_unsafe_address(name, value))?;
        if !schema::is_sealed(name) || value.is_empty() {
            return Some((name.to_owned(), value.into_owned()));
        }
        Some((name.to_owned(), ring.get_or_insert_with(&keyring).read(name, &value)?))
    });
    let mut attributes: BTreeMap<_, _> = attributes.collect();
    let networks = BootNetworks::new(values);
    let texts = attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    if let Some(found) = login::in_boot_network(texts, |address| networks.contains(address)) {
        attributes.insert(login::BOOT_ADDRESS.to_owned(), found.host);
    }
    attributes
}
