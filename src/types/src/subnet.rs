//! IP networks, written as `10.0.0.0/24`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::str::FromStr;

/// All addresses that begin with the same bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
#[display("{first}/{bits}")]
pub struct Subnet {
    first: IpAddr,
    bits: u8,
}

/// Why a text is not a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubnetError {
    /// The part before the slash is not an address, or there is no slash.
    #[error("expected CIDR notation, such as 10.0.0.0/24")]
    Address,
    /// The prefix length is not a number, or exceeds this maximum.
    #[error("the prefix length must be a number from 0 to {0}")]
    Length(u8),
}

impl Subnet {
    /// Returns the network of the first `bits` bits of an address. `bits` is capped at the length of the address.
    pub fn of(address: IpAddr, bits: u8) -> Self {
        let bits = bits.min(length_of(address));
        let free = u32::from(length_of(address) - bits);
        let first = match address {
            IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & u32::MAX.checked_shl(free).unwrap_or(0)).into(),
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & u128::MAX.checked_shl(free).unwrap_or(0)).into(),
        };
        Self { first, bits }
    }

    /// Returns whether an address lies in this network.
    pub fn contains(self, address: IpAddr) -> bool {
        Self::of(address.to_canonical(), self.bits) == self
    }

    /// Returns whether two networks have an address in common.
    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other.first) || other.contains(self.first)
    }

    /// Returns all addresses of an IPv4 network; none for IPv6.
    pub fn ipv4_addresses(self) -> Option<RangeInclusive<Ipv4Addr>> {
        let IpAddr::V4(first) = self.first else { return None };
        Some(first..=Ipv4Addr::from_bits(first.to_bits() | u32::MAX.checked_shr(self.bits.into()).unwrap_or(0)))
    }
}

const fn length_of(address: IpAddr) -> u8 {
    if address.is_ipv4() { 32 } else { 128 }
}

impl FromStr for Subnet {
    type Err = SubnetError;

    fn from_str(text: &str) -> Result<Self, SubnetError> {
        let (address, bits) = text.split_once('/').ok_or(SubnetError::Address)?;
        let address: IpAddr = address.parse().map_err(|_| SubnetError::Address)?;
        let bits = bits.parse().ok().filter(|bits| *bits <= length_of(address));
        Ok(Self::of(address, bits.ok_or(SubnetError::Length(length_of(address)))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_contains_the_addresses_with_its_prefix() {
        for (text, written, inside, outside) in [
            ("10.88.200.7/24", "10.88.200.0/24", "::ffff:10.88.200.255", "10.88.201.0"),
            ("10.0.0.7/32", "10.0.0.7/32", "10.0.0.7", "10.0.0.6"),
            ("10.0.0.7/0", "0.0.0.0/0", "192.0.2.1", "::2"),
            ("fd00:1::9/64", "fd00:1::/64", "fd00:1::1:2", "10.0.0.1"),
        ] {
            let network: Subnet = text.parse().expect(text);
            assert_eq!(network.to_string(), written);
            let contains = |address: &str| network.contains(address.parse().expect("an address"));
            assert!(contains(inside) && !contains(outside), "{text}");
        }
    }

    #[test]
    fn an_invalid_subnet_is_rejected_with_the_cause() {
        for text in ["10.0.0.0", "mgt1/24", "10.0.0/24", "/"] {
            assert_eq!(text.parse::<Subnet>(), Err(SubnetError::Address), "{text}");
        }
        for (text, most) in [("10.0.0.0/33", 32), ("10.0.0.0/", 32), ("fd00::/-1", 128)] {
            assert_eq!(text.parse::<Subnet>(), Err(SubnetError::Length(most)), "{text}");
        }
    }
}
