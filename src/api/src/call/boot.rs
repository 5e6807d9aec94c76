//! The requests that the boot service sends.

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{BootClient, Done, InstallerReport, NameServer, Named, TokenText};

/// For the boot service: returns a text that changes with the database. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct BootVersion;

impl Call for BootVersion {
    type Output = crate::BootVersion;
}

/// For the boot service: returns the interfaces of the nodes that have changed. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootNodes {
    /// The member that serves them.
    pub member: MemberName,
    /// The digest of each bucket that is known already.
    #[serde(default)]
    pub known: Vec<u64>,
}

impl Call for BootNodes {
    type Output = crate::BootNodes;
}

/// For the boot service: returns what a node boots, and the values for its templates. Needs quorum with a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BootSettings {
    /// The node.
    pub node: NodeName,
    /// The ticket of its running installation or boot.
    #[serde(default)]
    pub ticket: Option<TokenText>,
}

impl Call for BootSettings {
    type Output = crate::BootSettings;
}

/// For the boot service: counts a start of a node's installer, if a deployment is armed. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartInstallation {
    /// The node.
    pub node: NodeName,
    /// The `address` and `hwaddr` of the machine that boots.
    pub client: BootClient,
    /// A random text with which the installer will authenticate.
    pub ticket: TokenText,
}

impl Call for StartInstallation {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// For the boot service: records that a node boots its diskless profile. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StartBoot {
    /// The node.
    pub node: NodeName,
    /// The `address` and `hwaddr` of the machine that boots.
    pub client: BootClient,
    /// A random text with which the OS will authenticate.
    pub ticket: TokenText,
    /// The version of the profile that it has received; the current one if omitted.
    #[serde(default)]
    pub version: Option<String>,
}

impl Call for StartBoot {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// For the boot service: records the end of a node's deployment or boot if it has missed its deadline. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExpireDeployment {
    /// The node.
    pub node: NodeName,
}

impl Call for ExpireDeployment {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// For the boot service: stores a report of a node's installer or OS. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportInstallation {
    /// The node.
    pub node: NodeName,
    /// The ticket of the installation or boot.
    pub ticket: TokenText,
    /// `done`, `running`, or an object with the key `failed`, `progress`, `fetched` or `host-key`.
    pub report: InstallerReport,
}

impl Call for ReportInstallation {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// For the boot service: reserves a temporary address for an unknown machine, for an hour. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseAddress {
    /// The six bytes of its MAC address.
    pub hwaddr: [u8; 6],
    /// The IPv4 address.
    pub address: std::net::Ipv4Addr,
    /// Whether the machine has found the address in use, so that nobody gets it.
    #[serde(default)]
    pub declined: bool,
}

impl Call for LeaseAddress {
    type Output = Done;
}

/// For the boot service: publishes its networks, its pools and its DNS service. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegisterBootNetworks {
    /// At most 1,024 networks, in CIDR notation.
    pub networks: Vec<String>,
    /// The first and the last address of at most 1,024 pools.
    #[serde(default)]
    pub pools: Vec<[std::net::Ipv4Addr; 2]>,
    /// Its DNS service, if that is turned on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<NameServer>,
}

impl Call for RegisterBootNetworks {
    type Output = Done;
}

/// For the boot service: publishes its HTTP addresses to the other members. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegisterBootServer {
    /// The addresses, with their port.
    pub addresses: Vec<std::net::SocketAddr>,
}

impl Call for RegisterBootServer {
    type Output = Done;
}
