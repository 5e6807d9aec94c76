//! The manager's side of `bmcpassword`: stores the passwords for `bmc password`, whose module describes the steps.
//!
//! Several nodes may share one BMC account, and have different managers. So the account is only changed through one of
//! them, its *lead*: a node runs one changing action at a time. The lead gets a pending password first and loses it
//! last, so an interrupted change is always found there.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use collective_api::{ErrorCode, Refusal, Target, Wait, call};
use collective_nodes::schema::bmc_password::{ACTION, CHANGED, CURRENT, NEXT, PENDING, REQUESTED, SHARED_ACCOUNT};
use collective_types::name::NodeName;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{BmcStore, fold, value};

const USER: &str = "secret.hardwaremanagementuser";

/// A step that `bmc password` asks for.
#[derive(Deserialize)]
#[serde(tag = "step", rename_all = "lowercase")]
pub(super) enum Step {
    Load,
    Store { password: String },
    Commit { password: String },
    Discard,
}

/// One change of a password.
pub(super) struct Change<'a> {
    store: &'a BmcStore,
    node: &'a NodeName,
    /// The other nodes that use the account.
    others: Vec<String>,
    /// When the password of each node was last changed, as loaded. If another manager has changed it since, nothing is
    /// written.
    changed: BTreeMap<String, String>,
}

impl<'a> Change<'a> {
    pub(super) const fn new(store: &'a BmcStore, node: &'a NodeName) -> Self {
        Self { store, node, others: Vec::new(), changed: BTreeMap::new() }
    }

    /// Carries out a step, and leaves the line to print on success in `summary`.
    pub(super) async fn perform(&mut self, step: Step, summary: &mut String) -> Result<Value, Refusal> {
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
        let nodes = self.store.call(ACTION, call::Reveal { target, names, blame: false, stale: false }).await?.nodes;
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
            self.store.call(ACTION, request).await?;
        }
        Ok(())
    }
}
