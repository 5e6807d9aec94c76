//! The columns of the dashboard's node table, and the attributes that those of the signed-in page show.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use collective_api::{EntityAttributes, RackedNode, Target, call};
use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_nodes::noderange;
use collective_nodes::schema::CONTROLLER;
use collective_nodes::search_key::SearchKey;

use super::cache::REUSE_MAX;
use super::viewer::Viewer;

/// The monitor that has a column of its own.
pub(super) const POWER: &str = "power";
/// The attributes that hold the addresses of a node.
const ADDRESSES: [&str; 2] = ["net.*ipv4_address", "net.*ipv6_address"];
/// What ends a part of an address, such as an octet, a host name or a port.
const DELIMITERS: [char; 3] = ['.', ':', '/'];
/// How long the attributes of all nodes are reused for sorting and filtering, for each node that has to be read. Those
/// in the cells are always current.
const REUSE_PER_NODE: Duration = Duration::from_micros(1_500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Node,
    Status,
    Power,
    Monitors,
    Deployment,
    Manager,
    Site,
    Location,
    Groups,
    Address,
    Bmc,
}

impl Column {
    const PUBLIC: [Self; 8] = [
        Self::Node,
        Self::Status,
        Self::Power,
        Self::Monitors,
        Self::Deployment,
        Self::Manager,
        Self::Site,
        Self::Location,
    ];
    /// The columns that need a sign-in.
    const ATTRIBUTES: [Self; 3] = [Self::Groups, Self::Address, Self::Bmc];

    /// Returns the columns that a viewer may see, from left to right.
    pub(super) fn permitted(is_signed_in: bool) -> impl Iterator<Item = Self> {
        let attributes: &[Self] = if is_signed_in { &Self::ATTRIBUTES } else { &[] };
        Self::PUBLIC.into_iter().chain(attributes.iter().copied())
    }

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Node => "Node",
            Self::Status => "Status",
            Self::Power => "Power",
            Self::Monitors => "Monitors",
            Self::Deployment => "Deployment",
            Self::Manager => "Manager",
            Self::Site => "Site",
            Self::Location => "Location",
            Self::Groups => "Groups",
            Self::Address => "Address",
            Self::Bmc => "BMC",
        }
    }

    /// Returns the value of `sort` in the query of the page.
    pub(super) fn key(self) -> String {
        self.title().to_ascii_lowercase()
    }

    pub(super) fn is_attribute(self) -> bool {
        Self::ATTRIBUTES.contains(&self)
    }

    /// Returns whether a phone leaves it out.
    pub(super) const fn is_extra(self) -> bool {
        !matches!(self, Self::Node | Self::Status | Self::Power | Self::Location)
    }
}

/// The cells of [`Column::ATTRIBUTES`], by the name of their node.
pub(super) type AttributeCells = HashMap<String, Cells>;

/// The groups and addresses of one node.
#[derive(Debug, Default)]
pub(super) struct Cells {
    pub(super) groups: String,
    pub(super) addresses: String,
    pub(super) bmc: String,
}

impl Cells {
    fn new(node: &EntityAttributes) -> Self {
        let mut cells = Self::default();
        let mut addresses = Vec::new();
        for (name, found) in &node.attributes {
            let values = found.value.iter().flat_map(|value| value.split(',')).filter(|item| !item.is_empty());
            match name.as_str() {
                GROUPS => cells.groups = values.filter(|group| *group != EVERYTHING).collect::<Vec<_>>().join(", "),
                CONTROLLER => cells.bmc = found.value.clone().unwrap_or_default(),
                _ => addresses.extend(values),
            }
        }
        Self { addresses: addresses.join(", "), ..cells }
    }

    /// Returns the text in a column; it is empty in those that show no attribute.
    pub(super) fn of(&self, column: Column) -> &str {
        match column {
            Column::Groups => &self.groups,
            Column::Address => &self.addresses,
            Column::Bmc => &self.bmc,
            _ => "",
        }
    }

    /// Returns whether a word is an address, or whole parts at its start. A comma may follow it, as in a cell.
    pub(super) fn has_address(&self, word: &str) -> bool {
        let word = word.trim_end_matches(',');
        let mut addresses = self.addresses.split(',').chain([self.bmc.as_str()]).map(str::trim);
        if let Ok(address) = word.parse::<IpAddr>() {
            return addresses.any(|value| SearchKey::Address(address).is(value));
        }
        // A number is far more likely a part of a name than the first octet of all addresses.
        if word.bytes().all(|byte| byte.is_ascii_digit()) {
            return false;
        }
        addresses.any(|value| {
            let without_scheme = value.split_once("://").map_or(value, |(_, rest)| rest);
            starts_with_parts(value, word) || starts_with_parts(without_scheme, word)
        })
    }
}

/// Returns whether an address starts with these parts, in any case. `10.0.1` does not start `10.0.10.1`.
fn starts_with_parts(address: &str, parts: &str) -> bool {
    let Some((start, rest)) = address.split_at_checked(parts.len()) else { return false };
    start.eq_ignore_ascii_case(parts)
        && (rest.is_empty() || rest.starts_with(DELIMITERS) || parts.ends_with(DELIMITERS))
}

/// Reads the cells of the nodes on one page.
pub(super) async fn of_nodes(viewer: &Viewer, nodes: impl Iterator<Item = &RackedNode>) -> Option<AttributeCells> {
    let noderange = noderange::fold(nodes.map(|node| node.name.as_str()));
    if noderange.is_empty() {
        return None;
    }
    read(viewer.clone(), noderange).await
}

/// Returns the cells of all nodes, given their number; none if they are not ready in time.
pub(super) async fn of_all_nodes(viewer: &Viewer, nodes: usize, within: Duration) -> Option<Arc<AttributeCells>> {
    let reuse_for = (REUSE_PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX)).min(REUSE_MAX);
    viewer.parts.attributes.get(reuse_for, within, read(viewer.clone(), format!("@{EVERYTHING}"))).await
}

/// Reads with the viewer's own rights, so that the table shows nothing that the API would refuse.
async fn read(viewer: Viewer, noderange: String) -> Option<AttributeCells> {
    let names = [GROUPS, CONTROLLER].into_iter().chain(ADDRESSES).map(str::to_owned).collect();
    let request = call::Attributes { target: Target::Nodes(noderange), names, blame: false, stale: true };
    let found = viewer.call(request).await.ok()?;
    let convert = move || found.nodes.iter().map(|node| (node.node.clone(), Cells::new(node))).collect();
    tokio::task::spawn_blocking(convert).await.ok()
}
