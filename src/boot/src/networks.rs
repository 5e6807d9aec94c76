//! The configured boot networks, and this machine's addresses in them.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::str::FromStr;
use std::{fmt, io};

use ipnet::Ipv4Net;

/// An IPv4 network. Unlike an [`Ipv4Net`], it has no host bits, so equal networks compare equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network(Ipv4Net);

impl Network {
    /// Returns the network of an address with a netmask; none if the ones of the netmask are not contiguous.
    pub(crate) fn around(address: Ipv4Addr, netmask: Ipv4Addr) -> Option<Self> {
        Ipv4Net::with_netmask(address, netmask).ok().map(|network| Self(network.trunc()))
    }

    pub(crate) fn netmask(self) -> Ipv4Addr {
        self.0.netmask()
    }

    /// Returns whether an address is in it.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        self.0.contains(&address)
    }

    /// Returns whether an address is in the network, and is neither the network address nor the broadcast address.
    pub fn has_host(self, address: Ipv4Addr) -> bool {
        let is_point_to_point = self.0.prefix_len() > 30;
        self.contains(address) && (is_point_to_point || ![self.0.network(), self.0.broadcast()].contains(&address))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let network = text.trim().parse().map(|network: Ipv4Net| Self(network.trunc()));
        network.map_err(|_| format!("{text:?} is not an IPv4 network such as 10.0.0.0/24"))
    }
}

/// Returns the network that contains an address.
pub(crate) fn network_of(networks: &[Network], address: Ipv4Addr) -> Option<Network> {
    networks.iter().copied().find(|network| network.contains(address))
}

/// An address of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LocalAddress {
    pub(crate) interface: String,
    pub(crate) index: u32,
    pub(crate) address: Ipv4Addr,
    /// The boot network that contains it.
    pub(crate) network: Option<Network>,
}

/// Lists the first address of each interface in each network, those in boot networks first. Further addresses may be
/// virtual IPs, which move to other members.
pub(crate) fn local_addresses(networks: &[Network]) -> io::Result<Vec<LocalAddress>> {
    let mut found: Vec<LocalAddress> = Vec::new();
    for interface in if_addrs::get_if_addrs()? {
        let (IpAddr::V4(address), Some(index)) = (interface.ip(), interface.index) else { continue };
        let network = network_of(networks, address);
        let is_first = !found.iter().any(|other| other.index == index && other.network == network);
        if is_first && (network.is_some() || !address.is_loopback()) {
            // An address with a label has the name `eth0:1`.
            let interface = interface.name.split(':').next().unwrap_or_default().to_owned();
            found.push(LocalAddress { interface, index, address, network });
        }
    }
    found.sort_by_key(|local| local.network.is_none());
    Ok(found)
}

/// Returns the source address that the routing table chooses for a destination. It sends nothing.
pub(crate) fn source_toward(destination: Ipv4Addr) -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((destination, 67)).ok()?;
    match socket.local_addr().ok()?.ip() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}
