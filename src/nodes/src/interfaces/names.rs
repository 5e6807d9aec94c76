//! The host names of a node. `/etc/hosts`, host certificates and the rights check all take them from here.

use collective_types::name::NodeName;

use super::Interface;

/// The attribute with the DNS domain of a node.
pub const DOMAIN: &str = "dns.domain";

/// Returns a name within a domain; none if it has a domain already, or if the domain is empty or invalid.
pub fn qualified(name: &str, domain: &str) -> Option<String> {
    let domain = domain.trim_end_matches('.');
    (!name.contains('.') && NodeName::new(domain).is_ok()).then(|| format!("{name}.{domain}"))
}

/// Returns the names of one address as `/etc/hosts` lists them: the first in the node's domain, and then all as they
/// are.
pub fn with_domain(names: &[String], domain: &str) -> Vec<String> {
    let first = names.first().and_then(|first| qualified(first, domain));
    first.into_iter().chain(names.iter().cloned()).collect()
}

/// Returns all names of a node with these interfaces. Its own name comes first.
pub fn host_names(node: &str, interfaces: &[Interface], domain: &str) -> Vec<String> {
    let mut all = vec![node.to_owned()];
    let of_interfaces = interfaces.iter().flat_map(|interface| with_domain(&interface.names, domain));
    for name in with_domain(&[node.to_owned()], domain).into_iter().chain(of_interfaces) {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
}
