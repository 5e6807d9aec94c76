//! The configured boot networks, and this machine's addresses in them.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::str::FromStr;
use std::{fmt, io};

/// An IPv4 network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network {
    first: Ipv4Addr,
    pub(crate) netmask: Ipv4Addr,
}

impl Network {
    /// Returns the network of an address with a netmask.
    pub(crate) fn around(address: Ipv4Addr, netmask: Ipv4Addr) -> Self {
        Self { first: address & netmask, netmask }
    }

    /// Returns whether an address is in it.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        address & self.netmask == self.first
    }

    /// Returns whether an address is in the network, and is neither the network address nor the broadcast address.
    pub fn has_host(self, address: Ipv4Addr) -> bool {
        let is_point_to_point = self.netmask.to_bits().count_ones() > 30;
        self.contains(address) && (is_point_to_point || ![self.first, self.first | !self.netmask].contains(&address))
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.netmask.to_bits().count_ones())
    }
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not an IPv4 network such as 10.0.0.0/24");
        let (address, bits) = text.trim().split_once('/').ok_or_else(wrong)?;
        match (address.parse::<Ipv4Addr>(), bits.parse::<u32>()) {
            (Ok(address), Ok(bits @ 0..=32)) => {
                let netmask = Ipv4Addr::from_bits(!u32::MAX.checked_shr(bits).unwrap_or(0));
                Ok(Self { first: address & netmask, netmask })
            }
            _ => Err(wrong()),
        }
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
