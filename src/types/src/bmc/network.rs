//! The IPv4 settings of a BMC, and the steps by which `bmc network` has its caller store a change of them.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

/// The variable with the [`PendingChange`] of a node, as JSON.
pub const PENDING_CHANGE: &str = "BMC_PENDING_NETWORK";
/// The word with which `bmc network` may make a change that can cut the BMC off.
pub const ANYWAY: &str = "anyway";

/// What `bmc network` does. Each is also the first argument of the action `bmcnetwork`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Run the checks of a change, and print what it would do.
    Check,
    /// Change the settings, unless that changes the address.
    Apply,
    /// Change the settings, including the address.
    Move,
    /// Only complete an interrupted change.
    Finish,
}

impl Mode {
    /// Returns the argument that selects it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Check => "check",
            Self::Apply => "apply",
            Self::Move => "move",
            Self::Finish => "finish",
        }
    }

    /// Parses that argument.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Check, Self::Apply, Self::Move, Self::Finish].into_iter().find(|mode| mode.word() == word)
    }
}

/// The IPv4 settings of one interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ipv4Settings {
    /// The address.
    pub address: Ipv4Addr,
    /// The length of its network prefix.
    pub prefix: u8,
    /// The default gateway.
    pub gateway: Option<Ipv4Addr>,
    /// The ID of its tagged VLAN.
    pub vlan: Option<u16>,
    /// Whether the address comes from DHCP.
    pub dhcp: bool,
}

impl Ipv4Settings {
    /// Returns the subnet mask.
    pub fn netmask(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(!u32::MAX.checked_shr(self.prefix.into()).unwrap_or(0))
    }

    /// Returns whether an address is in its subnet.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        address & self.netmask() == self.address & self.netmask()
    }

    /// Returns whether both have the same subnet.
    pub fn has_subnet_of(&self, other: &Self) -> bool {
        self.prefix == other.prefix && self.contains(other.address)
    }

    /// Returns whether these are the desired settings. With DHCP, the server chooses the values.
    pub fn conforms_to(&self, desired: &Self) -> bool {
        if desired.dhcp { self.dhcp } else { self == desired }
    }
}

impl fmt::Display for Ipv4Settings {
    /// Writes `10.0.1.5/24, gateway 10.0.1.1, VLAN 7, static`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)?;
        self.gateway.map_or(Ok(()), |gateway| write!(f, ", gateway {gateway}"))?;
        self.vlan.map_or(Ok(()), |vlan| write!(f, ", VLAN {vlan}"))?;
        f.write_str(if self.dhcp { ", DHCP" } else { ", static" })
    }
}

/// The typed output of `bmc network`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkReport {
    /// The MAC address of the interface, if the BMC reports it.
    pub mac: Option<String>,
    /// The settings that it has.
    pub current: Ipv4Settings,
    /// The settings that the inventory describes.
    pub desired: Ipv4Settings,
    /// Whether the two differ.
    pub differs: bool,
}

/// A change that the BMC may or may not have made. It is stored before anything is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChange {
    /// The address before the change.
    pub from: Ipv4Addr,
    /// The MAC address by which the BMC is recognized at either address.
    pub mac: Option<String>,
    /// The settings after the change.
    pub to: Ipv4Settings,
}

impl PendingChange {
    /// Returns whether it gives the BMC another address.
    pub fn is_move(&self) -> bool {
        self.from != self.to.address
    }
}

/// A request of `bmc network` to its caller, which owns the storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "lowercase")]
pub enum Step {
    /// Read the [`Stored`] values. Those in the environment may be out of date.
    Load,
    /// Fail if the inventory does not allow a change.
    Check(PendingChange),
    /// Like [`Self::Check`], and then store the change durably.
    Store(PendingChange),
    /// Make the new address that of the node, after a login there, and remove the pending change.
    Commit,
    /// Remove the pending change, which the BMC has rejected.
    Discard,
    /// Print a line as the result.
    Report {
        /// The line.
        line: String,
    },
}

/// The response to [`Step::Load`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    /// The host in the node's BMC address.
    pub host: String,
    /// The unfinished change.
    pub pending: Option<PendingChange>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXED: Ipv4Settings =
        Ipv4Settings { address: Ipv4Addr::new(10, 0, 1, 5), prefix: 24, gateway: None, vlan: None, dhcp: false };
    const MOVED: Ipv4Settings = Ipv4Settings { address: Ipv4Addr::new(10, 0, 1, 9), ..FIXED };
    const LEASE: Ipv4Settings = Ipv4Settings { dhcp: true, ..FIXED };

    #[test]
    fn static_settings_conform_only_if_every_value_is_equal() {
        assert!(FIXED.conforms_to(&FIXED));
        for other in [
            MOVED,
            LEASE,
            Ipv4Settings { prefix: 16, ..FIXED },
            Ipv4Settings { gateway: Some(MOVED.address), ..FIXED },
            Ipv4Settings { vlan: Some(7), ..FIXED },
        ] {
            assert!(!other.conforms_to(&FIXED) && !FIXED.conforms_to(&other), "{other}");
        }
        assert!(Ipv4Settings { dhcp: true, ..MOVED }.conforms_to(&LEASE), "any lease conforms");
    }

    #[test]
    fn the_same_subnet_has_the_same_network_and_prefix_length() {
        assert!(FIXED.has_subnet_of(&MOVED));
        assert!(!FIXED.has_subnet_of(&Ipv4Settings { prefix: 25, ..FIXED }));
        assert!(!FIXED.has_subnet_of(&Ipv4Settings { address: Ipv4Addr::new(10, 0, 2, 5), ..FIXED }));
    }

    #[test]
    fn only_a_change_of_the_address_is_a_move() {
        let is_move = |to| PendingChange { from: FIXED.address, mac: None, to }.is_move();
        assert_eq!([MOVED, LEASE, Ipv4Settings { prefix: 16, ..FIXED }].map(is_move), [true, false, false]);
    }
}
