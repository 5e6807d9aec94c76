//! Reads the member's resolvers from `resolv.conf`, as glibc does.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use collective_nodes::schema::address::Address;

use super::PORT;

const PATH: &str = "/etc/resolv.conf";
/// The limits and the default of resolv.conf(5).
const SERVERS_MAX: usize = 3;
const TIMEOUT_SECONDS_MAX: u64 = 30;
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The settings that concern forwarding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ResolvConf {
    /// The resolvers in their listed order, except those at which this service itself would answer.
    pub(super) servers: Vec<SocketAddr>,
    /// How long each may take to answer.
    pub(super) timeout: Duration,
}

impl ResolvConf {
    /// Reads the file; one that cannot be read counts as empty. This service listens on the addresses `own`.
    pub(super) fn read(own: &[Ipv4Addr]) -> Self {
        Self::parse(&String::from_utf8_lossy(&fs::read(PATH).unwrap_or_default()), own)
    }

    fn parse(text: &str, own: &[Ipv4Addr]) -> Self {
        let mut servers = Vec::new();
        let mut timeout = TIMEOUT_DEFAULT;
        for line in text.lines() {
            // A keyword counts only at the start of its line.
            let Some((keyword, rest)) = line.split_once([' ', '\t']) else { continue };
            let mut words = rest.split(['#', ';']).next().unwrap_or_default().split_whitespace();
            match keyword {
                "nameserver" => servers.extend(words.next().and_then(parse_server)),
                "options" => timeout = words.rev().find_map(parse_timeout).unwrap_or(timeout),
                _ => {}
            }
        }

        if servers.is_empty() {
            servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        servers.retain(|server| !own.iter().any(|address| server.ip() == *address));
        servers.truncate(SERVERS_MAX);
        Self { servers, timeout }
    }
}

/// Parses an address, which may name its interface, as in `fe80::1%eth0`.
fn parse_server(text: &str) -> Option<SocketAddr> {
    if let Some((address, interface)) = text.split_once('%') {
        let index = interface.parse().ok().or_else(|| nix::net::if_::if_nametoindex(interface).ok())?;
        return Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, index).into());
    }
    let Address::Ip(address) = Address::host(text)? else { return None };
    // Linux delivers to this address on the loopback interface.
    if address == Ipv4Addr::UNSPECIFIED {
        return Some((Ipv4Addr::LOCALHOST, PORT).into());
    }
    Some((address, PORT).into())
}

fn parse_timeout(option: &str) -> Option<Duration> {
    let seconds: u64 = option.strip_prefix("timeout:")?.parse().ok()?;
    Some(Duration::from_secs(seconds.clamp(1, TIMEOUT_SECONDS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(text: &str, own: &[Ipv4Addr]) -> String {
        let found = ResolvConf::parse(text, own);
        format!("{:?} {:?}", found.servers, found.timeout)
    }

    #[test]
    fn the_resolvers_are_the_first_three_other_than_this_service() {
        let text = "# nameserver 192.0.2.9\nsearch hpc.test\nnameserver 10.0.0.1\nnameserver ::ffff:10.0.0.1\n\
            nameserver 0.0.0.0\nnameserver dns.test\nnameserver\t 2001:db8::53 # campus\r\nnameserver fe80::1%lo\n\
            nameserver 127.0.0.53;stub\nnameserver 192.0.2.4\n";
        let own = [[10, 0, 0, 1].into(), Ipv4Addr::LOCALHOST];
        assert_eq!(describe(text, &own), "[[2001:db8::53]:53, [fe80::1%1]:53, 127.0.0.53:53] 5s");
    }

    #[test]
    fn the_defaults_and_notations_are_those_of_glibc() {
        for (text, expected) in [
            ("", "[127.0.0.1:53] 5s"),
            (" nameserver 192.0.2.1\nnameserver dns.test", "[127.0.0.1:53] 5s"),
            ("nameserver 127.2\noptions ndots:2 timeout:9 timeout:3\noptions edns0", "[127.0.0.2:53] 3s"),
            ("nameserver 10.0.0.1\noptions timeout:0", "[] 1s"),
            ("options timeout:99 # timeout:2", "[127.0.0.1:53] 30s"),
        ] {
            assert_eq!(describe(text, &[[10, 0, 0, 1].into()]), expected, "{text}");
        }
    }
}
