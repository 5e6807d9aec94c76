//! The manager's side of `bmcpassword` and `bmcnetwork`. `bmc` asks for each value to be stored before the BMC gets it,
//! so that the next manager can complete an interrupted change.

mod network;
mod passwords;
mod resume;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use collective_api::call::{self, Call};
use collective_api::{EntityAttributes, Refusal, Target};
use collective_client::Client;
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::noderange;
use collective_nodes::schema::CONTROLLER;
use collective_types::name::NodeName;
use collective_types::url::UrlParts;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(super) use self::resume::start;
use crate::actions::Invocation;

const PORT: &str = "hardwaremanagement.port";
/// The command of the requests that only read, and so leave no record.
const LOOKUP: &str = "";
/// How long one request to this member may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The names of the nodes at each BMC address.
type NodesByBmc = BTreeMap<String, Vec<String>>;

/// What an invocation of `bmc` changes with the help of its caller.
#[derive(Clone, Copy, Debug)]
pub(super) enum BmcChange {
    Password,
    Network,
}

impl BmcChange {
    /// Returns the change of an invocation; none for any other, such as a custom action of the same name.
    pub(super) fn of(invocation: &Invocation) -> Option<Self> {
        match &invocation.argv[..] {
            [program, ..] if !program.ends_with("/bmc") => None,
            [_, word, ..] if word == "password" => Some(Self::Password),
            [_, word, mode, ..] if word == "network" && !mode.is_empty() => Some(Self::Network),
            _ => None,
        }
    }
}

/// The state that the changes on one member share.
#[derive(Debug)]
pub(super) struct BmcStore {
    /// The member's own socket. Changes through it appear in the history and the audit log.
    socket: PathBuf,
    /// The last scan of all nodes, and when it began. It serves all changes that were waiting then.
    scan: Mutex<Option<(Instant, Arc<NodesByBmc>)>>,
}

impl BmcStore {
    pub(super) fn new(socket: PathBuf) -> Arc<Self> {
        Arc::new(Self { socket, scan: Mutex::default() })
    }

    /// Answers the steps of an invocation, and leaves the line to print on success in `summary`. This never completes:
    /// dropping it when the invocation ends ensures that no write begins after this member has lost the node.
    pub(super) async fn serve<T>(
        &self,
        change: BmcChange,
        node: &NodeName,
        stream: io::Result<UnixStream>,
        summary: &mut String,
    ) -> T {
        if matches!(change, BmcChange::Password) {
            "password changed".clone_into(summary);
        }
        let Ok(stream) = stream else { return pending().await };
        let mut password = passwords::Change::new(self, node);
        let mut network = network::Change::new(self, node);
        let (from_invocation, mut to_invocation) = stream.into_split();
        let mut lines = BufReader::new(from_invocation).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let response: Result<Value, Refusal> = match change {
                BmcChange::Password if let Ok(step) = serde_json::from_str(&line) => {
                    password.perform(step, summary).await
                }
                BmcChange::Network if let Ok(step) = serde_json::from_str(&line) => {
                    network.perform(step, summary).await
                }
                _ => break,
            };
            let response = response.unwrap_or_else(|error| json!({ "error": error.message }));
            let _ = to_invocation.write_all(format!("{response}\n").as_bytes()).await;
        }
        pending().await
    }

    /// Sends a request to this member. The history shows `command` for it.
    async fn call<C: Call>(&self, command: &str, call: C) -> Result<C::Output, Refusal> {
        let mut client = Client::connect(&self.socket).await?;
        client.set_command(command);
        C::parse(client.request(&call.into(), REQUEST_TIMEOUT).await?)
    }

    /// Returns the nodes that have the same BMC as this one, including itself.
    async fn nodes_on_bmc_of(&self, node: &NodeName) -> Result<Vec<String>, Refusal> {
        let wanted_at = Instant::now();
        let mut scan = self.scan.lock().await;
        let nodes = match &*scan {
            Some((began, nodes)) if *began > wanted_at => Arc::clone(nodes),
            _ => {
                let began = Instant::now();
                Arc::clone(&scan.insert((began, Arc::new(self.nodes_by_bmc().await?))).1)
            }
        };
        drop(scan);
        let shared = nodes.values().find(|nodes| nodes.iter().any(|name| name == node.as_str()));
        let Some(shared) = shared else { return Ok(vec![node.to_string()]) };
        self.on_network_of(node, shared).await
    }

    /// Returns a node, and those of the others that may be on its network. The same private address may lead to another
    /// machine elsewhere.
    async fn on_network_of(&self, node: &NodeName, others: &[String]) -> Result<Vec<String>, Refusal> {
        let nodes = Some(format!("{node},{}", others.join(",")));
        let mut placed = self.call(LOOKUP, call::Managers { nodes, why: false }).await?.nodes;
        let Some(own) = placed.iter().find(|status| status.node == *node).cloned() else {
            return Ok(vec![node.to_string()]);
        };
        placed.retain(|other| own.may_share_network_with(other));
        Ok(placed.iter().map(|status| status.node.to_string()).collect())
    }

    /// Returns the BMCs that several nodes share.
    async fn nodes_by_bmc(&self) -> Result<NodesByBmc, Refusal> {
        let target = Target::Nodes(format!("@{EVERYTHING}"));
        let names = vec![CONTROLLER.to_owned(), PORT.to_owned()];
        let mut nodes = NodesByBmc::new();
        // The action has passed the read barrier for its network. A partitioned site has only a copy of the others.
        for node in self.call(LOOKUP, call::Attributes { target, names, blame: false, stale: true }).await?.nodes {
            if let Some(host) = value(&node, CONTROLLER) {
                nodes.entry(bmc_address(host, value(&node, PORT))).or_default().push(node.node);
            }
        }
        nodes.retain(|_, nodes| nodes.len() > 1);
        Ok(nodes)
    }
}

fn fold(nodes: &[String]) -> String {
    noderange::fold(nodes.iter().map(String::as_str))
}

fn value<'a>(node: &'a EntityAttributes, name: &str) -> Option<&'a str> {
    let (_, found) = node.attributes.iter().find(|(attribute, _)| attribute.as_str() == name)?;
    found.value.as_deref().filter(|value| !value.is_empty())
}

/// Returns one spelling for each BMC. Its accounts are the same over IPMI and Redfish, so their default ports are left
/// out.
fn bmc_address(host: &str, port: Option<&str>) -> String {
    let url = UrlParts::split(host);
    let number = |port: Option<&str>| port?.parse::<u16>().ok();
    let port = number(port).or(number(url.port)).filter(|port| ![443, 623].contains(port));
    format!("{} {}", url.host.to_ascii_lowercase(), port.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_one_bmc_are_equal_and_its_other_ports_are_not() {
        for (host, port) in
            [("redfish://B1/redfish/v1/Systems/2", None), ("b1:443", Some("dedicated")), ("b1", Some("623"))]
        {
            assert_eq!(bmc_address(host, port), bmc_address("b1", None), "{host}");
        }
        assert_eq!(bmc_address("[fd00::1]:9001", None), bmc_address("fd00::1/64", Some("9001")));
        assert_ne!(bmc_address("b1:9001", None), bmc_address("b1", Some("9002")));
    }
}
