//! Finds out how this host reaches an address, and whether a device has it.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::IPMI_PORT;
use crate::ipmi::Ping;
use crate::scan::{Probe, neighbour};

const ANSWERS_WITHIN: Duration = Duration::from_secs(2);
/// The ports that are tried besides that of the BMC.
const USUAL_PORTS: [u16; 3] = [22, 80, 443];
/// How long Linux takes to drop a stale neighbour after a packet was sent to it.
const NEIGHBOUR_EXPIRES: Duration = Duration::from_secs(9);

/// The way from this host to an address.
pub(super) struct Route {
    /// The local address that is used.
    pub(super) source: Ipv4Addr,
    /// The local interface whose subnet contains the address; none if it is behind a router.
    pub(super) link: Option<String>,
}

impl Route {
    /// Returns `None` if there is no route.
    pub(super) fn to(address: Ipv4Addr) -> Option<Self> {
        // Connecting a UDP socket sends nothing.
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
        socket.connect((address, IPMI_PORT)).ok()?;
        let IpAddr::V4(source) = socket.local_addr().ok()?.ip() else { return None };
        let link = nix::ifaddrs::getifaddrs().into_iter().flatten().find_map(|local| {
            let (own, mask) = (local.address?.as_sockaddr_in()?.ip(), local.netmask?.as_sockaddr_in()?.ip());
            // An alias such as `eth0:1` is the same interface.
            let name = local.interface_name.split(':').next()?.to_owned();
            is_link(own, mask, source, address).then_some(name)
        });
        Some(Self { source, link })
    }
}

/// Returns whether a local address with its mask is the source of a route, and reaches its target without a router.
fn is_link(own: Ipv4Addr, mask: Ipv4Addr, source: Ipv4Addr, target: Ipv4Addr) -> bool {
    own == source && own & mask == target & mask
}

/// Returns whether a device other than the one with `own_mac` has an address.
pub(super) fn is_taken(address: Ipv4Addr, port: u16, own_mac: Option<&str>) -> bool {
    let has_responded = responds(address, port);
    // A device with a strict firewall shows only in the neighbour table, and so does one that has just left.
    let until = Instant::now() + NEIGHBOUR_EXPIRES;
    loop {
        let table = std::fs::read_to_string("/proc/net/arp").unwrap_or_default();
        match judge_neighbour(neighbour(&table, address), own_mac, has_responded, Instant::now() >= until) {
            Some(is_taken) => return is_taken,
            None => std::thread::sleep(Duration::from_millis(250)),
        }
    }
}

/// Decides [`is_taken`] by the MAC address in the neighbour table. Returns `None` while that entry may be stale.
fn judge_neighbour(mac: Option<&str>, own_mac: Option<&str>, has_responded: bool, has_lasted: bool) -> Option<bool> {
    match mac {
        None => Some(has_responded),
        mac if mac == own_mac => Some(false),
        Some(_) if has_responded || has_lasted => Some(true),
        Some(_) => None,
    }
}

/// Returns whether anything responds to TCP, IPMI or ICMP at an address.
pub(super) fn responds(address: Ipv4Addr, port: u16) -> bool {
    let connects = move |port: u16| match TcpStream::connect_timeout(&SocketAddr::from((address, port)), ANSWERS_WITHIN)
    {
        Ok(_) => true,
        // This host rejects connections to all unused loopback addresses.
        Err(error) => error.kind() == ErrorKind::ConnectionRefused && !address.is_loopback(),
    };
    let speaks_ipmi = move |port: u16| {
        let ping = Ping::send(SocketAddr::from((address, port)));
        ping.is_some_and(|ping| !matches!(ping.receive(Instant::now() + ANSWERS_WITHIN), Probe::Nothing))
    };
    if address.is_loopback() {
        return connects(port) || speaks_ipmi(port);
    }
    std::thread::scope(|scope| {
        let mut probes = vec![scope.spawn(move || echoes(address))];
        probes.extend(USUAL_PORTS.into_iter().chain([port]).map(|port| scope.spawn(move || connects(port))));
        probes.extend([IPMI_PORT, port].map(|port| scope.spawn(move || speaks_ipmi(port))));
        probes.into_iter().any(|probe| probe.join().unwrap_or(false))
    })
}

/// Runs `ping`, if it is installed. ICMP needs privileges that this program may lack.
fn echoes(address: Ipv4Addr) -> bool {
    let mut ping = Command::new("ping");
    ping.args(["-c", "1", "-W", &ANSWERS_WITHIN.as_secs().to_string(), &address.to_string()]);
    ping.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_has_the_source_address_and_the_target_in_its_subnet() {
        let (own, mask) = (Ipv4Addr::new(10, 0, 1, 2), Ipv4Addr::new(255, 255, 255, 0));
        assert!(is_link(own, mask, own, Ipv4Addr::new(10, 0, 1, 9)));
        assert!(!is_link(own, mask, own, Ipv4Addr::new(10, 0, 2, 9)));
        assert!(!is_link(own, mask, Ipv4Addr::new(10, 0, 1, 3), Ipv4Addr::new(10, 0, 1, 9)));
    }

    #[test]
    fn an_address_is_taken_if_another_device_responds_or_stays_in_the_neighbour_table() {
        let (own, other) = (Some("02:00:00:00:00:0a"), Some("02:00:00:00:00:0b"));
        for (mac, own_mac, has_responded, has_lasted, is_taken) in [
            (None, own, false, true, Some(false)),
            (None, own, true, false, Some(true)),
            (None, None, true, false, Some(true)),
            (own, own, true, true, Some(false)),
            (other, own, true, false, Some(true)),
            (other, None, true, false, Some(true)),
            (other, own, false, true, Some(true)),
            (other, own, false, false, None),
        ] {
            let verdict = judge_neighbour(mac, own_mac, has_responded, has_lasted);
            assert_eq!(verdict, is_taken, "{mac:?} {own_mac:?} {has_responded} {has_lasted}");
        }
    }
}
