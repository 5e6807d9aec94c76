//! Ensures that a user who may edit only some nodes changes neither what a noderange nor what a host name means for others.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Refusal, Right};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Owner, Source};
use collective_nodes::interfaces::interfaces;
use collective_types::name::NodeName;
use collective_types::roster::Roster;

use super::Held;
use super::effect::Effect;
use crate::queries::plans::names::is_range;

const DOMAIN: &str = "dns.domain";

/// Checks the names that a write introduces. It scans all nodes only if a node gains a host name.
pub(super) fn check(held: &Held<'_>, effect: &Effect<'_>, roster: &Roster) -> Result<(), Refusal> {
    if held.has_everywhere(&Right::Edit) {
        return Ok(());
    }
    // An existing name takes precedence over the range that it looks like.
    for owner in effect.written.keys().filter(|owner| owner.exists(&effect.after) && !owner.exists(effect.before)) {
        let name = match owner {
            Owner::Node(node) => node.as_str(),
            Owner::Group(group) => group.as_str(),
        };
        if is_range(name) {
            held.check_everywhere(&Right::Edit, &format!("use the range {name} as a name"))?;
        }
    }
    let gained = gained_host_names(effect);
    if gained.is_empty() {
        return Ok(());
    }
    for member in roster.members() {
        if let Some(node) = gained.get(&member.name.as_str().to_ascii_lowercase()) {
            held.check_everywhere(&Right::Edit, &format!("give {node} the host name {} of a member", member.name))?;
        }
    }
    let (editable, resolver) = (held.nodes(&effect.after, &Right::Edit), Resolver::new(&effect.after));
    for other in effect.after.nodes().filter(|other| !editable.contains(*other)) {
        for name in host_names(&resolver, other) {
            if let Some(node) = gained.get(&name) {
                held.check_nodes(
                    &effect.after,
                    &Right::Edit,
                    &format!("give {node} the host name {name} of"),
                    [other],
                )?;
            }
        }
    }
    Ok(())
}

/// Returns the host names that nodes have only after a write, each with its node.
fn gained_host_names<'a>(effect: &'a Effect<'_>) -> BTreeMap<String, &'a NodeName> {
    let (before, after) = (Resolver::new(effect.before), Resolver::new(&effect.after));
    let mut gained = BTreeMap::new();
    for node in &effect.nodes {
        let Some(new) = &node.new else { continue };
        let old = node.old.as_ref().map(|old| host_names(&before, old)).unwrap_or_default();
        gained.extend(host_names(&after, new).into_iter().filter(|name| !old.contains(name)).map(|name| (name, new)));
    }
    gained
}

/// Returns in lowercase all names under which `/etc/hosts` or a host certificate may list a node.
fn host_names<'a>(resolver: &Resolver<'a, impl Source>, node: &'a NodeName) -> BTreeSet<String> {
    let values = resolver.values(node, |name| name.starts_with("net.") || name == DOMAIN);
    let found = interfaces(node.as_str(), values.iter().map(|(name, value)| (*name, value.text())), &mut Vec::new());
    let mut names = vec![node.to_string()];
    names.extend(found.into_iter().flat_map(|interface| interface.names));
    if let Some(domain) = values.get(DOMAIN).map(|domain| domain.text()).filter(|domain| !domain.is_empty()) {
        names.extend(Vec::from_iter(names.iter().map(|name| format!("{name}.{domain}"))));
    }
    names.iter().map(|name| name.to_ascii_lowercase()).collect()
}
