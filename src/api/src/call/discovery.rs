//! The requests about discovering and adopting machines.

use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Adoption, Discovered, Done, Named, Sighting};

/// Lists the machines that all members have seen, with the nodes that they match. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Discover;

impl Call for Discover {
    type Output = Discovered;
}

/// Lists the machines that this member has seen, without matching them. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Sightings;

impl Call for Sightings {
    type Output = Discovered;
}

/// Forgets the machines that this member has seen. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct ForgetSightings;

impl Call for ForgetSightings {
    type Output = Done;
}

/// Records machines that sent a DHCP request. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportSightings {
    /// The machines, at most 1,000.
    pub sightings: Vec<Sighting>,
}

impl Call for ReportSightings {
    type Output = Done;
}

/// Searches for BMCs from this member, without credentials, and returns those that it found. Answered without
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Scan {
    /// An IPv4 network of at most 4,096 addresses. If omitted, only SSDP is used, on all interfaces.
    #[serde(default)]
    pub network: Option<String>,
    /// Whether to scan even if this member has no address in the network.
    #[serde(default)]
    pub routed: bool,
}

impl Call for Scan {
    type Output = Discovered;
}

/// Stores the addresses and identities of machines in nodes, as one change. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Adopt {
    /// The machines with their nodes.
    pub machines: Vec<Adoption>,
    /// Whether a known certificate, MAC address, UUID or serial number may be replaced.
    #[serde(default)]
    pub replace: bool,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for Adopt {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Machines(&self.machines))
    }
}

/// Makes this member the preferred manager of a node that has none, and defines the node if necessary. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Claim {
    /// The node.
    pub node: NodeName,
    /// The assignments as typed: `name=value`. No other node may have their MAC address, UUID or serial number.
    #[serde(default)]
    pub assignments: Vec<String>,
}

impl Call for Claim {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}
