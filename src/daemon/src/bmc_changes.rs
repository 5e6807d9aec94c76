//! The manager's side of `bmcpassword` and `bmcnetwork`. `bmc` asks for each value to be stored before the BMC gets it,
//! so that the next manager can complete an interrupted change.

mod network;
mod passwords;
mod resume;
#[cfg(test)]
mod tests;

use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use collective_api::call::{self, Call};
use collective_api::{EntityAttributes, ErrorCode, Refusal};
use collective_client::Client;
use collective_nodes::noderange;
use collective_types::name::NodeName;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(super) use self::resume::start;
use crate::actions::Invocation;
use crate::managed_nodes::CurrentSession;

/// The command of the requests that only read, and so leave no record.
const LOOKUP: &str = "";
/// How long one request to this member may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The nodes of each BMC that several nodes share.
type SharedBmcs = Vec<Vec<NodeName>>;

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
    session: CurrentSession,
    /// The last search for shared BMCs, and when it began. It serves all changes that were waiting then.
    scan: Mutex<Option<(Instant, Arc<SharedBmcs>)>>,
}

impl BmcStore {
    pub(super) fn new(socket: PathBuf, session: CurrentSession) -> Arc<Self> {
        Arc::new(Self { socket, session, scan: Mutex::default() })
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
                Arc::clone(&scan.insert((began, Arc::new(self.shared_bmcs().await?))).1)
            }
        };
        drop(scan);

        let Some(shared) = nodes.iter().find(|nodes| nodes.contains(node)) else { return Ok(vec![node.to_string()]) };
        self.on_network_of(node, &Vec::from_iter(shared.iter().map(NodeName::to_string))).await
    }

    async fn shared_bmcs(&self) -> Result<SharedBmcs, Refusal> {
        // The action has passed the read barrier for its network, so the local copy suffices.
        let found = self.session.read(|managed| managed.caches.addresses.shared_bmcs(&managed.values)).await;
        found.ok_or_else(|| {
            Refusal::new(ErrorCode::TryAgain, "this member no longer manages the node", "repeat the command")
        })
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
}

fn fold(nodes: &[String]) -> String {
    noderange::fold(nodes.iter().map(String::as_str))
}

fn value<'a>(node: &'a EntityAttributes, name: &str) -> Option<&'a str> {
    let (_, found) = node.attributes.iter().find(|(attribute, _)| attribute.as_str() == name)?;
    found.value.as_deref().filter(|value| !value.is_empty())
}
