//! The manager's side of `bmcnetwork`: stores the addresses for `bmc network`, whose module describes the steps.
//!
//! All nodes behind one BMC get the pending change, so that each finds the BMC at either address and can complete it.

use std::net::Ipv4Addr;

use collective_api::{EntityAttributes, ErrorCode, Refusal, Target, Wait, call};
use collective_nodes::addresses::{Address, Endpoint};
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_network::{ACTION, ADDRESS, FORMER, PENDING};
use collective_types::bmc::network::{PendingChange, Step, Stored};
use collective_types::name::NodeName;
use collective_types::release;
use collective_types::url::UrlParts;
use serde_json::{Value, json};

use super::{BmcStore, LOOKUP, fold, value};

/// One change of the network settings.
pub(super) struct Change<'a> {
    store: &'a BmcStore,
    node: &'a NodeName,
    /// The nodes behind the BMC as loaded, with this one last.
    nodes: Vec<EntityAttributes>,
    /// The stored change, with its text. If another manager has replaced it, nothing is written.
    pending: Option<(PendingChange, String)>,
}

impl<'a> Change<'a> {
    pub(super) const fn new(store: &'a BmcStore, node: &'a NodeName) -> Self {
        Self { store, node, nodes: Vec::new(), pending: None }
    }

    /// Carries out a step, and leaves the line to print on success in `summary`.
    pub(super) async fn perform(&mut self, step: Step, summary: &mut String) -> Result<Value, Refusal> {
        match step {
            Step::Load => return self.load().await.map(|stored| json!(stored)),
            Step::Check(change) => self.check(&change).await?,
            Step::Store(change) => {
                self.check(&change).await?;
                let text = json!(change).to_string();
                let nodes = fold(&self.nodes.iter().map(|node| node.node.clone()).collect::<Vec<_>>());
                self.write(nodes, "", vec![format!("{PENDING}:={text}")], &[]).await?;
                self.pending = Some((change, text));
                self.nodes = self.read(self.nodes.iter().map(|node| node.node.clone()).collect()).await?;
            }
            Step::Commit => self.end(true).await?,
            Step::Discard => self.end(false).await?,
            Step::Report { line } => *summary = line,
        }
        Ok(json!({}))
    }

    async fn load(&mut self) -> Result<Stored, Refusal> {
        self.nodes = self.read(self.store.nodes_on_bmc_of(self.node).await?).await?;
        self.pending = None;
        // The node that began a change may have been removed since.
        if let Some(text) = self.nodes.iter().rev().find_map(|node| value(node, PENDING)) {
            let change = serde_json::from_str(text).map_err(|_| refuse(format!("{PENDING} is invalid; clear it")))?;
            self.pending = Some((change, text.to_owned()));
        }
        let host = UrlParts::split(self.bmc()).host.to_owned();
        Ok(Stored { host, pending: self.pending.as_ref().map(|(change, _)| change.clone()) })
    }

    /// Reads these nodes, and returns them with this one last.
    async fn read(&self, nodes: Vec<String>) -> Result<Vec<EntityAttributes>, Refusal> {
        let target = Target::Nodes(fold(&nodes));
        let names = [CONTROLLER, ADDRESS, FORMER, PENDING].map(str::to_owned).to_vec();
        let request = call::Attributes { target, names, blame: false, stale: false };
        let mut nodes = self.store.call(LOOKUP, request).await?.nodes;
        nodes.sort_by_key(|node| node.node == self.node.as_str());
        Ok(nodes)
    }

    /// Returns the BMC address of this node.
    fn bmc(&self) -> &str {
        self.nodes.last().and_then(|own| value(own, CONTROLLER)).unwrap_or_default()
    }

    /// Refuses a change that contradicts the inventory, or that another member could not follow.
    async fn check(&self, change: &PendingChange) -> Result<(), Refusal> {
        let new = Address::Ip(change.to.address.into());
        for node in &self.nodes {
            if let Some(other) = host_in(node, ADDRESS).filter(|desired| *desired != new && !change.to.dhcp) {
                return Err(refuse(format!("{} has the same BMC, and its {ADDRESS} is {other}", node.node)));
            }
        }
        if !change.is_move() {
            return Ok(());
        }

        if !self.nodes.iter().all(|node| matches!(host_in(node, CONTROLLER), Some(Address::Ip(_)))) {
            let (node, from) = (self.node, change.from);
            return Err(refuse(format!(
                "bmc is a host name, which would not follow the move; first: collective attrib {node} bmc={from}"
            )));
        }
        for member in self.store.call(LOOKUP, call::Status).await?.members {
            if let Some(version) = member.version.filter(|version| release::is_previous(version)) {
                let name = member.name;
                return Err(refuse(format!("{name} runs release {version}, and would lose the BMC; upgrade it first")));
            }
        }
        match self.other_holder(change.to.address).await? {
            Some(other) => Err(refuse(format!("{new} is an address of {other}"))),
            None => Ok(()),
        }
    }

    /// Returns another node of this network that has an address. Its machine may be off, and then answers no probe.
    async fn other_holder(&self, address: Ipv4Addr) -> Result<Option<String>, Refusal> {
        let names = [CONTROLLER, "net.*ipv4_address", "collective.service.*"].map(str::to_owned).to_vec();
        let request = call::FindNodes { text: address.to_string(), names, partial: false, stale: true };
        let mut others: Vec<_> = self.store.call(LOOKUP, request).await?.nodes;
        let has_it_for_host = |node: &EntityAttributes| {
            let mut names =
                node.attributes.keys().map(|name| name.as_str()).filter(|it| ![CONTROLLER, ADDRESS].contains(it));
            names.any(|name| host_in(node, name) == Some(Address::Ip(address.into())))
        };
        let is_behind_bmc = |node: &EntityAttributes| self.nodes.iter().any(|own| own.node == node.node);
        if let Some(own) = others.iter().find(|node| is_behind_bmc(node) && has_it_for_host(node)) {
            return Ok(Some(format!("the host {}", own.node)));
        }

        others.retain(|node| !is_behind_bmc(node));
        if others.is_empty() {
            return Ok(None);
        }
        let others: Vec<_> = others.into_iter().map(|node| node.node).collect();
        Ok(self.store.on_network_of(self.node, &others).await?.into_iter().find(|node| others.contains(node)))
    }

    /// Removes the pending change from all nodes, and gives them the new address if the BMC has it. This node comes last,
    /// so an interrupted change is always found there.
    async fn end(&self, is_applied: bool) -> Result<(), Refusal> {
        let Some((change, text)) = &self.pending else { return Ok(()) };
        for node in &self.nodes {
            let mut assignments = Vec::new();
            if is_applied && change.is_move() {
                let bmc = with_host(value(node, CONTROLLER).unwrap_or_default(), change.to.address);
                let former = former_addresses(value(node, FORMER).unwrap_or_default(), change);
                assignments = vec![format!("{CONTROLLER}:={bmc}"), format!("{FORMER}={former}")];
            }
            // A node that joined the BMC later has no pending change.
            let expected = if value(node, PENDING).is_some() { text } else { "" };
            self.write(node.node.clone(), expected, assignments, &[PENDING]).await?;
        }
        Ok(())
    }

    /// Changes attributes if the nodes have this pending change, and waits until a majority has the write.
    async fn write(
        &self,
        nodes: String,
        pending: &str,
        assignments: Vec<String>,
        clear: &[&str],
    ) -> Result<(), Refusal> {
        let request = call::SetAttributesIf {
            conditions: vec![format!("{PENDING}={pending}")],
            target: Target::Nodes(nodes),
            assignments,
            clear: clear.iter().map(|&name| name.to_owned()).collect(),
            wait: Wait::Majority,
            dry_run: false,
            yes: true,
        };
        self.store.call(ACTION, request).await.map(drop)
    }
}

fn refuse(message: String) -> Refusal {
    Refusal::new(ErrorCode::BadData, message, "")
}

fn host_in(node: &EntityAttributes, attribute: &str) -> Option<Address> {
    Some(Endpoint::parse(value(node, attribute)?)?.host)
}

/// Returns a BMC address with another host. Its scheme, port and system stay, but not a prefix length.
fn with_host(bmc: &str, address: Ipv4Addr) -> String {
    let url = UrlParts::split(bmc);
    let kept = if url.scheme.is_none() { bmc.split('/').next().unwrap_or_default() } else { bmc };
    kept.replacen(url.host, &address.to_string(), 1)
}

/// Returns a list of former addresses after a move.
fn former_addresses(list: &str, change: &PendingChange) -> String {
    let mut former: Vec<Ipv4Addr> = list.split(',').filter_map(|address| address.parse().ok()).collect();
    former.retain(|address| ![change.from, change.to.address].contains(address));
    former.push(change.from);
    former.iter().map(Ipv4Addr::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_changes_only_the_host_of_a_bmc_address() {
        for (old, new) in [
            ("10.0.1.1/24", "10.0.2.7"),
            ("10.0.1.1:6230", "10.0.2.7:6230"),
            ("redfish://10.0.1.1:8443/redfish/v1/Systems/2", "redfish://10.0.2.7:8443/redfish/v1/Systems/2"),
        ] {
            assert_eq!(with_host(old, Ipv4Addr::new(10, 0, 2, 7)), new);
        }
    }
}
