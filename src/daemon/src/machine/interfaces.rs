//! Lists the IP addresses of this host's network interfaces.

use std::net::IpAddr;

use if_addrs::{IfAddr, IfOperStatus};

/// Name prefixes of interfaces for containers and virtual machines.
const INNER: [&str; 10] = ["br-", "cali", "cni", "docker", "flannel", "lxcbr", "lxdbr", "podman", "veth", "virbr"];

/// One address of a network interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The address.
    pub ip: IpAddr,
    /// The prefix length of its network.
    pub prefix_bits: u8,
    /// Whether the interface is for containers or virtual machines. Other machines have the same addresses there.
    pub is_inner: bool,
}

/// Lists the addresses of this host, without virtual IPs and temporary IPv6 addresses. An interface whose cable is
/// pulled keeps its own.
pub(super) fn of_this_machine() -> Vec<Interface> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot list the addresses of this host");
        Vec::new()
    });
    // List these after the interfaces, so that one added in between is still excluded.
    let transient = super::virtual_ips::list_transient().unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot list the transient addresses of this host");
        Vec::new()
    });
    let is_up =
        |found: &if_addrs::Interface| !matches!(found.oper_status, IfOperStatus::Down | IfOperStatus::NotPresent);
    let describe = |found: if_addrs::Interface| {
        let prefix_bits = match &found.addr {
            IfAddr::V4(address) => address.prefixlen,
            IfAddr::V6(address) => address.prefixlen,
        };
        Interface { ip: found.ip(), prefix_bits, is_inner: is_inner(&found.name) }
    };
    interfaces.into_iter().filter(is_up).map(describe).filter(|found| !transient.contains(&found.ip)).collect()
}

fn is_inner(interface: &str) -> bool {
    INNER.iter().any(|prefix| interface.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interfaces_for_containers_are_known_by_their_names() {
        assert!(is_inner("docker0") && is_inner("veth12ab") && !is_inner("eth0") && !is_inner("bond0"));
    }
}
