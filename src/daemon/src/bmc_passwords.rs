//! The manager's side of `bmcpassword`: stores the passwords for `bmc password`, whose module describes the steps.
//!
//! Several nodes may share one BMC account, and have different managers. So the account is only changed through one of
//! them, its *lead*: a node runs one changing action at a time. The lead gets a pending password first and loses it
//! last, so an interrupted change is always found there.

mod resume;

use std::collections::BTreeMap;
use std::future::pending;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use collective_api::call::{self, Call};
use collective_api::{EntityAttributes, ErrorCode, Refusal, Target, Wait};
use collective_client::Client;
use collective_nodes::attributes::EVERYTHING;
use collective_nodes::noderange;
use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_password::{ACTION, CHANGED, CURRENT, NEXT, PENDING, REQUESTED, SHARED_ACCOUNT};
use collective_types::name::NodeName;
use collective_types::url::UrlParts;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::Instant;

pub(super) use self::resume::start;
use crate::actions::Invocation;

const USER: &str = "secret.hardwaremanagementuser";
const PORT: &str = "hardwaremanagement.port";
/// How long one request to this member may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A step that `bmc password` asks for.
#[derive(Deserialize)]
#[serde(tag = "step", rename_all = "lowercase")]
enum Step {
    Load,
    Store { password: String },
    Commit { password: String },
    Discard,
}

/// The names of the nodes at each BMC address.
type NodesByBmc = BTreeMap<String, Vec<String>>;

/// The state that the password changes on one member share.
#[derive(Debug)]
pub(super) struct PasswordStore {
    /// The member's own socket. Changes through it appear in the history and the audit log.
    socket: PathBuf,
    /// The last scan of all nodes, and when it began. It serves all changes that were waiting then.
    scan: Mutex<Option<(Instant, Arc<NodesByBmc>)>>,
}

/// One change of a password.
struct Change<'a> {
    store: &'a PasswordStore,
    node: &'a NodeName,
    /// The other nodes that use the account.
    others: Vec<String>,
    /// When the password of each node was last changed, as loaded. If another manager has changed it since, nothing is
    /// written.
    changed: BTreeMap<String, String>,
}

/// Returns whether an invocation is `bmc password`, and not a custom action of the same name.
pub(super) fn is_change(invocation: &Invocation) -> bool {
    matches!(&invocation.argv[..], [program, word, ..] if program.ends_with("/bmc") && word == "password")
}

impl PasswordStore {
    pub(super) fn new(socket: PathBuf) -> Arc<Self> {
        Arc::new(Self { socket, scan: Mutex::default() })
    }

    /// Answers the steps of an invocation, and leaves the line to print on success in `summary`. This never completes:
    /// dropping it when the invocation ends ensures that no write begins after this member has lost the node.
    pub(super) async fn serve<T>(&self, node: &NodeName, stream: io::Result<UnixStream>, summary: &mut String) -> T {
        "password changed".clone_into(summary);
        if let Ok(stream) = stream {
            let mut change = Change { store: self, node, others: Vec::new(), changed: BTreeMap::new() };
            let (from_invocation, mut to_invocation) = stream.into_split();
            let mut lines = BufReader::new(from_invocation).lines();
            while let Ok(Some(line)) = lines.next_line().await
                && let Ok(step) = serde_json::from_str(&line)
            {
                let response =
                    change.perform(step, summary).await.unwrap_or_else(|error| json!({ "error": error.message }));
                let _ = to_invocation.write_all(format!("{response}\n").as_bytes()).await;
            }
        }
        pending().await
    }

    async fn call<C: Call>(&self, call: C) -> Result<C::Output, Refusal> {
        let mut client = Client::connect(&self.socket).await?;
        client.set_command(ACTION);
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
        // The same private address may lead to another BMC on another network.
        let mut placed = self.call(call::Managers { nodes: Some(shared.join(",")), why: false }).await?.nodes;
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
        for node in self.call(call::Attributes { target, names, blame: false, stale: false }).await?.nodes {
            if let Some(host) = value(&node, CONTROLLER) {
                nodes.entry(bmc_address(host, value(&node, PORT))).or_default().push(node.node);
            }
        }
        nodes.retain(|_, nodes| nodes.len() > 1);
        Ok(nodes)
    }
}

impl Change<'_> {
    async fn perform(&mut self, step: Step, summary: &mut String) -> Result<Value, Refusal> {
        let lead = [self.node.to_string()];
        match step {
            Step::Load => return self.load().await,
            Step::Store { password } => {
                let next = format!("{NEXT}={password}");
                self.write(&lead, &[next.clone(), format!("{PENDING}=true")], &[]).await?;
                self.write(&self.others, &[next], &[]).await?;
            }
            Step::Commit { password } => {
                // A restore compares these timestamps, so they must increase even if the clocks disagree.
                let times = self.changed.values().filter_map(|time| humantime::parse_rfc3339(time).ok());
                let last = times.max().unwrap_or(SystemTime::UNIX_EPOCH);
                let now = humantime::format_rfc3339_millis(SystemTime::now().max(last + Duration::from_millis(1)));
                let assignments = [format!("{CURRENT}={password}"), format!("{CHANGED}={now}")];
                self.write(&self.others, &assignments, &[NEXT]).await?;
                self.write(&lead, &assignments, &[NEXT, PENDING]).await?;
                if !self.others.is_empty() {
                    *summary += &format!(", also for {}", fold(&self.others));
                }
            }
            Step::Discard => {
                self.write(&self.others, &[], &[NEXT]).await?;
                self.write(&lead, &[], &[NEXT, PENDING]).await?;
                "no change was pending".clone_into(summary);
            }
        }
        Ok(json!({}))
    }

    /// Finds the nodes that share the account, and returns the stored passwords. The invocation's own may be out of
    /// date.
    async fn load(&mut self) -> Result<Value, Refusal> {
        // Reading secrets passes the read barrier, so this finds what the previous manager stored.
        let target = Target::Nodes(fold(&self.store.nodes_on_bmc_of(self.node).await?));
        let names = [USER, CURRENT, NEXT, REQUESTED, PENDING, CHANGED].map(str::to_owned).to_vec();
        let nodes = self.store.call(call::Reveal { target, names, blame: false, stale: false }).await?.nodes;
        let own = nodes.iter().find(|found| found.node == self.node.as_str()).ok_or_else(call::unexpected_response)?;
        let sharing = || nodes.iter().filter(|other| value(other, USER) == value(own, USER));
        let lead = sharing().min_by_key(|other| (value(other, PENDING).is_none(), &other.node)).unwrap_or(own);
        if lead.node != own.node {
            return Err(Refusal::new(ErrorCode::Usage, format!("{SHARED_ACCOUNT}{}", lead.node), ""));
        }
        self.others = sharing().map(|other| other.node.clone()).filter(|other| *other != own.node).collect();
        for node in sharing() {
            self.changed.insert(node.node.clone(), value(node, CHANGED).unwrap_or_default().to_owned());
        }
        // The node that began a change may have been removed since.
        let pending = value(own, NEXT).or_else(|| sharing().find_map(|other| value(other, NEXT)));
        Ok(json!({ "password": value(own, CURRENT), "pending": pending, "requested": value(own, REQUESTED) }))
    }

    /// Changes attributes, and waits until a majority has the change.
    async fn write(&self, nodes: &[String], assignments: &[String], clear: &[&str]) -> Result<(), Refusal> {
        // Nodes that joined the account later have another time.
        let mut nodes_by_time = BTreeMap::<&str, Vec<String>>::new();
        for node in nodes {
            nodes_by_time.entry(self.changed.get(node).map_or("", String::as_str)).or_default().push(node.clone());
        }
        for (changed, nodes) in nodes_by_time {
            let request = call::SetAttributesIf {
                conditions: vec![format!("{CHANGED}={changed}")],
                target: Target::Nodes(fold(&nodes)),
                assignments: assignments.to_vec(),
                clear: clear.iter().map(|&name| name.to_owned()).collect(),
                wait: Wait::Majority,
                dry_run: false,
                yes: true,
            };
            self.store.call(request).await?;
        }
        Ok(())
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
