//! The dashboard's node search ("Find a node"): a case-insensitive lookup by an identifier from an alert or a label.
//!
//! Values must match in full, and only attributes that identify a node are searched. Noderanges are not accepted,
//! because they can select nodes by any attribute and would leak its value.

use std::collections::BTreeSet;

use collective_api::call::{self, Call};
use collective_api::{MachineStatus, ManagerStatus, Overview, Phase, Target};
use collective_nodes::noderange;
use collective_nodes::schema::{self, CONTROLLER};
use collective_nodes::search_key::SearchKey;
use collective_types::name::NodeName;

use super::viewer::Viewer;
use super::{redaction, text};

/// The attributes that are searched, and their labels.
const SEARCHED: [(&str, &str); 8] = [
    ("net.*ipv4_address", "IP address"),
    ("net.*ipv6_address", "IP address"),
    ("net.*hostname", "host name"),
    ("net.*hwaddr", "MAC address"),
    (CONTROLLER, "BMC address"),
    ("id.serial", "serial number"),
    ("id.uuid", "UUID"),
    ("location.rack", "rack"),
];
/// The attributes that give the location of a node, and their labels.
const PLACE: [(&str, &str); 4] =
    [("location.room", "room"), ("location.row", "row"), ("location.rack", "rack"), ("location.u", "unit")];
const NOTE: &str = "info.note";
/// How many of the nodes that were found are described.
const DESCRIBED_MAX: usize = 60;

/// What a text is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Matching {
    /// The exact name. A link to a node that was removed must not offer the controls of a similar one.
    Name,
    /// A name, a part of it, a group, or the value of an attribute that identifies a node.
    AnyIdentifier,
}

/// The result of a search.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The search text.
    pub(super) text: String,
    /// The attribute that matched, such as the serial number; empty for the name.
    pub(super) by: String,
    /// How many nodes were found.
    pub(super) count: usize,
    /// The first of them.
    pub(super) nodes: Vec<FoundNode>,
    /// Whether the member has no quorum.
    pub(super) stale: bool,
}

/// A node in the search results.
#[derive(Debug)]
pub(super) struct FoundNode {
    pub(super) status: ManagerStatus,
    /// Its location; empty if that is not set.
    pub(super) place: String,
    pub(super) note: Option<String>,
    pub(super) machine: Option<MachineStatus>,
    pub(super) deployment: Option<Phase>,
}

/// A search on behalf of a visitor.
struct Search<'a> {
    viewer: &'a Viewer,
}

/// Searches among all nodes. The error is the message of a request that failed.
pub(super) async fn find(viewer: &Viewer, text: &str, matching: Matching, all: &Overview) -> Result<Found, String> {
    let search = Search { viewer };
    let (by, mut names) = match matching {
        Matching::Name => (String::new(), named(all, |name| name == text)),
        Matching::AnyIdentifier => search.names(text, all).await?,
    };
    let mut found = Found { text: text.to_owned(), by, count: names.len(), ..Found::default() };
    if names.len() > DESCRIBED_MAX {
        names.select_nth_unstable(DESCRIBED_MAX);
        names.truncate(DESCRIBED_MAX);
    }
    if !names.is_empty() {
        (found.nodes, found.stale) = search.describe(&names).await?;
    }
    if !viewer.is_signed_in() {
        let machines = found.nodes.iter_mut().filter_map(|node| node.machine.as_mut());
        redaction::redact_machines(viewer, machines.collect()).await;
    }
    if let [only] = &mut found.nodes[..] {
        only.deployment = all.nodes().find(|node| node.name == only.status.node).and_then(|node| node.deployment);
    }
    Ok(found)
}

impl Search<'_> {
    async fn call<C: Call>(&self, call: C) -> Result<C::Output, String> {
        self.viewer.call(call).await.map_err(|refusal| refusal.message)
    }

    /// Returns the nodes that match a text, and how they match: by name, group, value, or else part of a name.
    async fn names(&self, text: &str, all: &Overview) -> Result<(String, Vec<NodeName>), String> {
        let mut equal = named(all, |name| name.eq_ignore_ascii_case(text));
        if equal.iter().any(|name| name.as_str() == text) {
            equal.retain(|name| name.as_str() == text);
        }
        if !equal.is_empty() {
            return Ok((String::new(), equal));
        }
        if let Some(group) = all.groups.iter().find(|group| group.as_str().eq_ignore_ascii_case(text)) {
            let nodes = self.call(call::Expand { expression: format!("@{group}"), stale: true }).await?.nodes;
            if !nodes.is_empty() {
                return Ok(("group".to_owned(), nodes));
            }
        }
        let (by, nodes) = self.by_value(text).await?;
        if !nodes.is_empty() {
            return Ok((by, nodes));
        }
        let part = text.to_ascii_lowercase();
        let owners = named(all, |name| part.strip_suffix("-bmc").is_some_and(|node| name.eq_ignore_ascii_case(node)));
        if !owners.is_empty() {
            return Ok(("name of the BMC".to_owned(), owners));
        }
        Ok(("part of the name".to_owned(), named(all, |name| name.to_ascii_lowercase().contains(&part))))
    }

    async fn by_value(&self, text: &str) -> Result<(String, Vec<NodeName>), String> {
        let names = SEARCHED.map(|(name, _)| name.to_owned()).into();
        let found = self.call(call::FindNodes { text: text.to_owned(), names, partial: false, stale: true }).await?;
        let key = SearchKey::of(text);
        let mut labels = BTreeSet::new();
        for (name, _) in found
            .nodes
            .iter()
            .take(DESCRIBED_MAX)
            .flat_map(|node| &node.attributes)
            .filter(|(_, it)| it.value.as_deref().is_some_and(|value| key.is(value)))
        {
            labels.extend(
                SEARCHED.iter().find(|(pattern, _)| schema::matches(pattern, name.as_str())).map(|(_, label)| *label),
            );
        }
        let nodes = found.nodes.iter().filter_map(|node| NodeName::new(&node.node).ok()).collect();
        Ok((Vec::from_iter(labels).join(" or "), nodes))
    }

    /// Returns the details of nodes, and whether they were read without quorum.
    async fn describe(&self, nodes: &[NodeName]) -> Result<(Vec<FoundNode>, bool), String> {
        let range = noderange::fold(nodes.iter().map(NodeName::as_str));
        let names = PLACE.iter().map(|(name, _)| *name).chain([NOTE]).map(str::to_owned).collect();
        let target = Target::Nodes(range.clone());
        let values = self.call(call::Attributes { target, names, blame: false, stale: true }).await?;
        let machines = self.call(call::Machines { nodes: Some(range.clone()), each: true }).await?;
        let managers = self.call(call::Managers { nodes: Some(range), why: true }).await?;
        let describe = |status: ManagerStatus| {
            let own = values.nodes.iter().find(|it| it.node == status.node.as_str());
            let value = |name: &str| {
                let (_, found) = own?.attributes.iter().find(|(it, _)| it.as_str() == name)?;
                Some(text::cut(found.value.as_deref().filter(|value| !value.is_empty())?, 1_000).into_owned())
            };
            let place = PLACE.iter().filter_map(|(name, label)| Some(format!("{label} {}", value(name)?)));
            let place = place.collect::<Vec<_>>().join(", ");
            let machine = machines.nodes.iter().find(|it| it.node == status.node).cloned();
            FoundNode { place, note: value(NOTE), machine, deployment: None, status }
        };
        Ok((managers.nodes.into_iter().map(describe).collect(), managers.stale))
    }
}

fn named(all: &Overview, is_meant: impl Fn(&str) -> bool) -> Vec<NodeName> {
    all.nodes().filter(|node| is_meant(node.name.as_str())).map(|node| node.name.clone()).collect()
}
