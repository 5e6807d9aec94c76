//! The host names of a node. `/etc/hosts`, host certificates and the rights check all take them from here.

use std::net::Ipv4Addr;

use collective_types::name::NodeName;

use super::{BMC, Interface, name_with_suffix};

/// The attribute with the DNS domain of a node.
pub const DOMAIN: &str = "dns.domain";
/// The limits of RFC 1035 for a label, and for a name without its final dot.
const LABEL_CHARS_MAX: usize = 63;
const NAME_CHARS_MAX: usize = 253;

/// Returns whether a text is a valid host name or domain. It may end with a dot.
pub fn is_dns_name(text: &str) -> bool {
    let name = text.strip_suffix('.').unwrap_or(text);
    name.len() <= NAME_CHARS_MAX && name.split('.').all(is_label) && name.parse::<Ipv4Addr>().is_err()
}

/// Beside the characters of RFC 1123, it accepts the underscore, which node names may contain.
fn is_label(text: &str) -> bool {
    text.len() <= LABEL_CHARS_MAX
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && !text.ends_with('-')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Returns the items of a list of names, which commas or white space separate.
pub fn split(text: &str) -> impl Iterator<Item = &str> {
    text.split(|sign: char| sign == ',' || sign.is_whitespace()).filter(|word| !word.is_empty())
}

/// Returns the names of a BMC: those in its `hostname`, and always `NODE-bmc`.
pub fn of_bmc(node: &str, hostnames: &[String]) -> Vec<String> {
    let mut names = hostnames.to_vec();
    let derived = name_with_suffix(node, BMC);
    if !names.contains(&derived) {
        names.push(derived);
    }
    names
}

/// Returns a name within a domain; none if it has a domain already, or if the domain is empty or invalid.
pub fn qualified(name: &str, domain: &str) -> Option<String> {
    let domain = domain.trim_end_matches('.');
    (!name.contains('.') && NodeName::new(domain).is_ok()).then(|| format!("{name}.{domain}"))
}

/// Returns the names of one address as `/etc/hosts` lists them: each name without a dot follows its form within the
/// domain.
pub fn with_domain(names: &[String], domain: &str) -> Vec<String> {
    let mut all = Vec::with_capacity(2 * names.len());
    for name in names.iter().flat_map(|name| [qualified(name, domain), Some(name.clone())]).flatten() {
        if !all.contains(&name) {
            all.push(name);
        }
    }
    all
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interfaces::interfaces;
    use crate::schema::{check_restored, check_value};

    #[test]
    fn each_name_without_a_dot_also_exists_within_the_domain() {
        let attributes = [
            ("net.ipv4_address", "10.0.0.1"),
            ("net.hostname", "login,\tlogin.hpc.test\nwww.campus.test.\u{a0}n1\n"),
            ("net.bmc.ipv4_address", "10.1.0.1"),
            ("net.bmc.hostname", "ipmi1"),
        ];
        let names = host_names("n1", &interfaces("n1", attributes, &mut Vec::new()), "hpc.test.");
        let expected =
            "n1 n1.hpc.test login.hpc.test login www.campus.test ipmi1.hpc.test ipmi1 n1-bmc.hpc.test n1-bmc";
        assert_eq!(names.join(" "), expected);
    }

    #[test]
    fn an_invalid_name_cannot_be_set_but_can_be_restored() {
        for attribute in ["net.hostname", "net.ib0.hostname", "dns.domain", "dns.search"] {
            for valid in ["", "a", "A_1-b.example.", "{node}-ib", &"a".repeat(63)] {
                assert_eq!(check_value(attribute, valid), Ok(()), "{attribute}={valid}");
            }
            for invalid in ["a..b", ".a", "-a", "a-", "a/b", "a#b", "é", "10.0.0.1", &"a".repeat(64), &"a.".repeat(128)]
            {
                assert!(check_value(attribute, invalid).is_err(), "{attribute}={invalid}");
                assert_eq!(check_restored(attribute, invalid), Ok(()), "{attribute}={invalid}");
            }
            assert_eq!(check_value(attribute, "a, b\nc\n").is_ok(), attribute != DOMAIN, "{attribute}");
        }
    }
}
