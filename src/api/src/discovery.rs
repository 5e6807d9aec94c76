//! The types of discovery: machines that members have seen on the network, and the nodes that they match.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use collective_nodes::identity::Key;
use collective_nodes::schema::address::hardware_address;
use collective_types::name::{MemberName, NodeName};
use collective_types::subnet::Subnet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::responses::schema;
use crate::{ErrorCode, Refusal};

/// The maximum number of addresses in one scan.
pub const SCAN_ADDRESSES_MAX: usize = 4_096;
/// The maximum number of sightings in one request.
pub const REPORTED_SIGHTINGS_MAX: usize = 1_000;
/// The maximum number of characters in a text of a sighting.
const TEXT_CHARS_MAX: usize = 64;

schema!(DiscoveredSchema, "collective.discovered/1");

/// How the machine was discovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SightingKind {
    /// A DHCP request that is not for network boot, from a BMC or an operating system.
    #[default]
    Dhcp,
    /// A DHCP request for network boot.
    Pxe,
    /// A BMC that responded to IPMI, but not to Redfish.
    Ipmi,
    /// A BMC with a Redfish service.
    Redfish,
}

impl SightingKind {
    /// Returns its name for users.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Dhcp => "DHCP",
            Self::Pxe => "PXE",
            Self::Ipmi => "IPMI",
            Self::Redfish => "Redfish",
        }
    }

    /// Returns whether the machine is known to be a BMC.
    pub const fn is_bmc(self) -> bool {
        matches!(self, Self::Ipmi | Self::Redfish)
    }
}

/// What a BMC or NIC reveals without a login. Unknown values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Sighting {
    /// How the machine was discovered.
    pub kind: SightingKind,
    /// Its IP address.
    pub address: Option<IpAddr>,
    /// The TCP port of its Redfish service, unless that is 443.
    pub port: Option<u16>,
    /// Its MAC address.
    pub hwaddr: String,
    /// The UUID of the system, or that of the Redfish service.
    pub uuid: String,
    /// The serial number of the system.
    pub serial: String,
    /// The SHA-256 fingerprint of the BMC's TLS certificate.
    pub certificate: String,
    /// The vendor and product, the firmware type, or the DHCP vendor class.
    pub description: String,
    /// The switch that a DHCP relay reported.
    pub switch: String,
    /// The port on that switch.
    pub switchport: String,
}

impl Sighting {
    /// Bounds the texts, which come from untrusted devices. Returns none if it has neither a MAC nor an IP address.
    pub fn sanitized(mut self) -> Option<Self> {
        self.hwaddr = hardware_address(&self.hwaddr).unwrap_or_default();
        for text in self.texts_mut() {
            // Braces would make a stored value an expression.
            let is_safe = |letter: &char| (letter.is_ascii_graphic() || *letter == ' ') && !"{}".contains(*letter);
            *text = text.trim().chars().filter(is_safe).take(TEXT_CHARS_MAX).collect();
        }
        (!self.hwaddr.is_empty() || self.address.is_some()).then_some(self)
    }

    /// Combines two sightings of one device. The more specific kind has precedence, and then `newer`.
    #[must_use]
    pub fn merged(self, newer: Self) -> Self {
        let (mut first, mut second) = if self.kind > newer.kind { (self, newer) } else { (newer, self) };
        first.address = first.address.or(second.address);
        for (own, other) in first.texts_mut().into_iter().zip(second.texts_mut()) {
            if own.is_empty() {
                *own = std::mem::take(other);
            }
        }
        first
    }

    fn texts_mut(&mut self) -> [&mut String; 7] {
        let Self { hwaddr, uuid, serial, certificate, description, switch, switchport, .. } = self;
        [hwaddr, uuid, serial, certificate, description, switch, switchport]
    }

    /// Returns the keys by which it is matched to a node.
    pub fn keys(&self) -> BTreeSet<Key> {
        let port = Key::port(&self.switch, &self.switchport);
        [Key::mac(&self.hwaddr), Key::uuid(&self.uuid), Key::serial(&self.serial), port].into_iter().flatten().collect()
    }

    /// Returns the IP address, with its port if there is one.
    pub fn endpoint(&self) -> Option<String> {
        let address = self.address?;
        Some(self.port.map_or_else(|| address.to_string(), |port| SocketAddr::new(address, port).to_string()))
    }

    /// Returns its kind and its best identifier, such as `PXE 52:54:00:00:00:01`.
    pub fn label(&self) -> String {
        format!("{} {}", self.kind.label(), self.endpoint().unwrap_or_else(|| self.hwaddr.clone()))
    }
}

/// Machines that members have seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Discovered {
    /// `collective.discovered/1`.
    pub schema: DiscoveredSchema,
    /// The machines, ordered by address.
    pub machines: Vec<DiscoveredMachine>,
    /// The members whose sightings are missing.
    pub unreachable: Vec<MemberName>,
    /// How many responses to scans were skipped because they were malformed.
    pub malformed: u64,
}

/// One BMC or NIC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiscoveredMachine {
    /// What it revealed.
    pub sighting: Sighting,
    /// The members that saw it.
    pub seen_by: Vec<MemberName>,
    /// The time since it was last seen, in milliseconds.
    pub age_ms: u64,
    /// The node that it matches.
    pub node: Option<NodeName>,
    /// What it matches by: `MAC`, `UUID`, `serial number`, `port` or `address`.
    pub matched_by: Option<String>,
    /// Whether adopting it would change nothing.
    pub adopted: bool,
    /// Why it is not adopted together with the other matches.
    pub problem: Option<String>,
}

impl DiscoveredMachine {
    /// Returns its adoption by the matching node, unless that is done or has a problem.
    pub fn pending_adoption(&self) -> Option<Adoption> {
        if self.adopted || self.problem.is_some() {
            return None;
        }
        Some(self.adoption_as(self.node.clone()?))
    }

    /// Returns its adoption by a node.
    pub fn adoption_as(&self, node: NodeName) -> Adoption {
        Adoption { node, sighting: self.sighting.clone(), seen_by: self.seen_by.clone() }
    }
}

/// A discovered machine and the node that adopts it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Adoption {
    /// The node, which is defined if it does not exist.
    pub node: NodeName,
    /// The machine.
    pub sighting: Sighting,
    /// The members that become the candidates of a node that has none.
    #[serde(default)]
    pub seen_by: Vec<MemberName>,
}

/// Parses the range of a scan: an IPv4 network, or one address.
///
/// # Errors
/// Fails if the text is invalid, or covers more than [`SCAN_ADDRESSES_MAX`] addresses.
pub fn scan_range(text: &str) -> Result<Subnet, Refusal> {
    let invalid = |why: String| {
        Refusal::new(
            ErrorCode::BadData,
            format!("cannot scan {text:?}: {why}"),
            "name one address, or a network of at most 4,096 addresses (/20), such as 10.0.0.0/24",
        )
    };
    let network = text.parse().map(|address| Subnet::of(address, 32)).or_else(|_| text.parse::<Subnet>());
    let network = network.map_err(|error| invalid(error.to_string()))?;
    let addresses = network.ipv4_addresses().ok_or_else(|| invalid("only IPv4 networks can be scanned".to_owned()))?;
    let count = u64::from(addresses.end().to_bits() - addresses.start().to_bits()) + 1;
    if count > SCAN_ADDRESSES_MAX as u64 {
        return Err(invalid(format!("it has {count} addresses, and the limit is {SCAN_ADDRESSES_MAX}")));
    }
    Ok(network)
}
