//! The dashboard's node search ("Find a node"): a case-insensitive lookup by an identifier from an alert or a label.
//!
//! Values must match in full, and only attributes that identify a node are searched. Noderanges are not accepted,
//! because they can select nodes by any attribute and would leak its value.

use std::collections::BTreeSet;

use collective_api::{EntityAttributes, MachineStatus, ManagerStatus, Managers, Request, Response, Target};
use collective_nodes::noderange;
use collective_nodes::schema::{self, CONTROLLER};
use collective_nodes::search_key::SearchKey;
use collective_types::name::NodeName;

use crate::admin::api::Api;
use crate::admin::caller::Caller;

/// The attributes that are searched, and what they are called.
const SEARCHED: [(&str, &str); 8] = [
    ("net.*ipv4_address", "address"),
    ("net.*ipv6_address", "address"),
    ("net.*hostname", "host name"),
    ("net.*hwaddr", "MAC address"),
    (CONTROLLER, "address of the controller"),
    ("id.serial", "serial number"),
    ("id.uuid", "UUID"),
    ("location.rack", "rack"),
];
/// The attributes that tell where a machine stands, and what they are called.
const PLACE: [(&str, &str); 4] =
    [("location.room", "room"), ("location.row", "row"), ("location.rack", "rack"), ("location.u", "unit")];
const NOTE: &str = "info.note";
/// How many of the nodes that were found are described.
const DESCRIBED_MAX: usize = 60;

/// The result of a search.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// What was typed.
    pub(super) text: String,
    /// What that is of the nodes, such as their serial number; empty for the name.
    pub(super) by: String,
    /// All nodes that were found.
    pub(super) names: Vec<NodeName>,
    /// The first of them.
    pub(super) nodes: Vec<FoundNode>,
    /// Why the search is not complete.
    pub(super) failure: Option<String>,
}

/// What the page tells about a node.
#[derive(Debug)]
pub(super) struct FoundNode {
    pub(super) status: ManagerStatus,
    /// Where it stands; empty if that is not set.
    pub(super) place: String,
    pub(super) note: Option<String>,
    pub(super) machine: Option<MachineStatus>,
}

/// A search on behalf of a visitor.
struct Search<'a> {
    api: &'a Api,
    caller: &'a Caller,
}

/// Searches among all nodes.
pub(super) async fn find(api: &Api, caller: &Caller, text: String, all: &Managers) -> Found {
    let (search, mut found) = (Search { api, caller }, Found { text, ..Found::default() });
    let outcome = async {
        (found.by, found.names) = search.names(&found.text, all).await?;
        found.nodes = search.describe(&found.names[..found.names.len().min(DESCRIBED_MAX)]).await?;
        Ok(())
    };
    found.failure = outcome.await.err();
    found
}

impl Search<'_> {
    async fn ask(&self, request: Request) -> Result<Response, String> {
        match self.api.ask(request, self.caller).await.whole() {
            Response::Error(refused) => Err(refused.error.message),
            response => Ok(response),
        }
    }

    /// Returns the nodes that a text means, and as what: a name, a group, a value, or else a part of names.
    async fn names(&self, text: &str, all: &Managers) -> Result<(String, Vec<NodeName>), String> {
        let named = |is_meant: &dyn Fn(&str) -> bool| -> Vec<_> {
            all.nodes.iter().filter(|it| is_meant(it.node.as_str())).map(|it| it.node.clone()).collect()
        };
        for nodes in [named(&|name| name == text), named(&|name| name.eq_ignore_ascii_case(text))] {
            if !nodes.is_empty() {
                return Ok((String::new(), nodes));
            }
        }
        if let Response::Groups(found) = self.ask(Request::ListGroups { stale: true }).await?
            && let Some(group) =
                found.groups.iter().find(|it| it.nodes > 0 && it.group.as_str().eq_ignore_ascii_case(text))
            && let Response::Nodes(found) =
                self.ask(Request::Expand { expression: format!("@{}", group.group), stale: true }).await?
        {
            return Ok(("group".to_owned(), found.nodes));
        }
        let (wanted, mut words, mut nodes) = (SearchKey::of(text), BTreeSet::new(), Vec::new());
        for node in self.attributes("@everything".to_owned(), SEARCHED.map(|(name, _)| name).into()).await? {
            let matching = node
                .attributes
                .iter()
                .filter(|(_, it)| it.value.as_deref().is_some_and(|it| !it.is_empty() && wanted.is(it)));
            let word = |name: &str| SEARCHED.iter().find(|(pattern, _)| schema::matches(pattern, name));
            if let Some((_, word)) = matching.filter_map(|(name, _)| word(name.as_str())).next() {
                words.insert(*word);
                nodes.extend(NodeName::new(&node.node));
            }
        }
        if !nodes.is_empty() {
            return Ok((Vec::from_iter(words).join(" or "), nodes));
        }
        let part = text.to_ascii_lowercase();
        Ok(("part of the name".to_owned(), named(&|name| name.to_ascii_lowercase().contains(&part))))
    }

    async fn attributes(&self, nodes: String, names: Vec<&str>) -> Result<Vec<EntityAttributes>, String> {
        let names = names.into_iter().map(str::to_owned).collect();
        match self.ask(Request::Attributes { target: Target::Nodes(nodes), names, blame: false, stale: true }).await? {
            Response::Attributes(found) => Ok(found.nodes),
            _ => Ok(Vec::new()),
        }
    }

    async fn describe(&self, names: &[NodeName]) -> Result<Vec<FoundNode>, String> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let range = noderange::fold(names.iter().map(NodeName::as_str));
        let values =
            self.attributes(range.clone(), PLACE.iter().map(|(name, _)| *name).chain([NOTE]).collect()).await?;
        let machines = self.ask(Request::Machines { nodes: Some(range.clone()), each: true }).await?;
        let managers = self.ask(Request::Managers { nodes: Some(range), why: true }).await?;
        let (Response::Machines(machines), Response::Managers(managers)) = (machines, managers) else {
            return Err("the answer is of another kind".to_owned());
        };
        let describe = |status: ManagerStatus| {
            let own = values.iter().find(|it| it.node == status.node.as_str());
            let value = |name: &str| {
                let (_, found) = own?.attributes.iter().find(|(it, _)| it.as_str() == name)?;
                found.value.clone().filter(|value| !value.is_empty())
            };
            let place = PLACE.iter().filter_map(|(name, word)| Some(format!("{word} {}", value(name)?)));
            let (place, note) = (place.collect::<Vec<_>>().join(", "), value(NOTE));
            let machine = machines.nodes.iter().find(|it| it.node == status.node).cloned();
            FoundNode { status, place, note, machine }
        };
        Ok(managers.nodes.into_iter().map(describe).collect())
    }
}
