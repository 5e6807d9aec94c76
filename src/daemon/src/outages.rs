//! Records outages in the audit log: members that fail or stop, loss of quorum, and nodes that no member takes over.
//!
//! The member that fails cannot write anything, so every voter records what it observes. The audit log merges these
//! records into one line. An outage shorter than the polling interval may be missed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use collective_api::{AuditRecord, ChangeLine, Outcome, Overview, Request, Response, Standing, Status, internal};
use collective_nodes::noderange;
use collective_types::name::{MemberName, NodeName};
use tokio::sync::mpsc;

use super::audit_events::AuditBuffer;
use super::clock;
use super::handler::{PendingRequest, ask};

const POLL_EVERY: Duration = Duration::from_secs(2);
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// How many nodes one record names. Records travel in frames of limited size.
const NODES_PER_RECORD: usize = 1_000;

/// Starts to poll the status; ends with the daemon.
pub(super) fn start(requests: mpsc::Sender<PendingRequest>, audit: Arc<AuditBuffer>) {
    tokio::spawn(async move {
        let mut tracker = Tracker::default();
        while let Some(response) = ask(&requests, Request::Status, ANSWER_WITHIN).await {
            if let Response::Status(status) = response {
                let mut overview = None;
                if tracker.needs_overview(&status)
                    && let Some(Response::Overview(found)) =
                        ask(&requests, Request::from(internal::Overview), ANSWER_WITHIN).await
                {
                    overview = Some(found);
                }
                let now_ms = clock::now().wall.0;
                for (number, event) in tracker.update(&status, overview.as_ref(), now_ms).into_iter().enumerate() {
                    let id = format!("outage-{}-{now_ms}-{number}", status.id);
                    let (collective, member) = (status.collective.clone(), status.me.clone());
                    write(&audit, ChangeLine { id, collective, member, ..event });
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    });
}

fn write(audit: &Arc<AuditBuffer>, mut record: ChangeLine) {
    let nodes = std::mem::take(&mut record.nodes);
    let mut parts = nodes.chunks(NODES_PER_RECORD);
    let first = parts.next().unwrap_or_default();
    for part in std::iter::once(first).chain(parts) {
        let part = ChangeLine { nodes: part.to_vec(), total: nodes.len(), ..record.clone() };
        audit.add(|_| AuditRecord::Change(Box::new(part)));
    }
}

/// The outages in progress, each with its start in milliseconds since 1970.
#[derive(Debug, Default)]
struct Tracker {
    collective: String,
    /// Whether the member was seated at the previous poll.
    was_seated: bool,
    /// The loss of quorum, with the nodes that this member managed until then.
    quorum: Option<(u64, Vec<NodeName>)>,
    /// By the ID of the member.
    members: BTreeMap<String, u64>,
    nodes: BTreeMap<NodeName, u64>,
    /// The [`node_counts`] when the nodes were last read. They are not read again until these change.
    counts: Option<[usize; 3]>,
}

impl Tracker {
    /// Returns whether [`Self::update`] needs to know the nodes.
    fn needs_overview(&self, status: &Status) -> bool {
        let is_affected = status.unmanaged.stranded > 0 || !self.nodes.is_empty();
        self.has_lost_quorum(status)
            || (self.is_observer(status) && is_affected && self.counts != Some(node_counts(status)))
    }

    fn has_lost_quorum(&self, status: &Status) -> bool {
        self.was_seated && status.standing == Standing::Isolated && status.me.is_some()
    }

    /// Returns whether this member reports on others. Without quorum, and just after it, it cannot tell who has failed.
    fn is_observer(&self, status: &Status) -> bool {
        let votes = status.members.iter().any(|member| member.id == status.id && member.votes);
        votes && self.was_seated && status.standing == Standing::Seated
    }

    /// Returns a record for each outage that has started or ended since the previous poll.
    fn update(&mut self, status: &Status, overview: Option<&Overview>, now_ms: u64) -> Vec<ChangeLine> {
        if self.collective != status.collective {
            *self = Self { collective: status.collective.clone(), ..Self::default() };
        }
        let of_quorum = self.update_quorum(status, overview, now_ms);
        let mut records = Vec::new();
        if self.is_observer(status) {
            records.extend(self.update_members(status, now_ms));
            if let Some(overview) = overview {
                records.extend(self.update_nodes(overview, now_ms));
                self.counts = if self.nodes.is_empty() { None } else { Some(node_counts(status)) };
            }
        }
        self.was_seated = status.standing == Standing::Seated;
        of_quorum.into_iter().chain(records.into_iter().map(|record| ChangeLine { at_ms: now_ms, ..record })).collect()
    }

    fn update_quorum(&mut self, status: &Status, overview: Option<&Overview>, now_ms: u64) -> Option<ChangeLine> {
        let me = status.me.as_ref()?;
        if self.has_lost_quorum(status) {
            let own = overview.into_iter().flat_map(Overview::nodes).filter(|node| node.lost_manager == status.me);
            let nodes: Vec<_> = own.map(|node| node.name.clone()).collect();
            // A member that was frozen writes this record long after the event.
            let at_ms = now_ms.saturating_sub(status.no_quorum_for_ms.unwrap_or_default());
            self.quorum = Some((at_ms, nodes.clone()));
            let message = format!("{}, {} needed", votes(status), status.quorum.needed);
            return Some(ChangeLine { nodes, at_ms, ..of_member(outage(message), me, "lost quorum") });
        }
        let (since_ms, nodes) = self.quorum.take_if(|_| status.standing == Standing::Seated)?;
        Some(ChangeLine { nodes, at_ms: now_ms, ..of_member(recovery(since_ms, now_ms), me, "regained quorum") })
    }

    fn update_members(&mut self, status: &Status, now_ms: u64) -> Vec<ChangeLine> {
        self.members.retain(|id, _| status.members.iter().any(|member| member.id == *id));
        let mut records = Vec::new();
        for member in &status.members {
            let (record, event) = match (member.state.as_str(), self.members.get(&member.id)) {
                ("down", None) => (outage(format!("{} remain", votes(status))), "is unreachable"),
                ("left", None) => {
                    let record = outage(format!("{} remain", votes(status)));
                    (ChangeLine { outcome: Some(Outcome::Done), ..record }, "was stopped")
                }
                ("alive", Some(since_ms)) => (recovery(*since_ms, now_ms), "is reachable again"),
                _ => continue,
            };
            if self.members.remove(&member.id).is_none() {
                self.members.insert(member.id.clone(), now_ms.saturating_sub(member.since_ms.unwrap_or_default()));
            }
            records.push(of_member(record, &member.name, event));
        }
        records
    }

    fn update_nodes(&mut self, overview: &Overview, now_ms: u64) -> Vec<ChangeLine> {
        // Nodes that were removed meanwhile are forgotten.
        let before = std::mem::take(&mut self.nodes);
        let mut lost = Vec::new();
        let mut managers = BTreeSet::new();
        let mut recovered: BTreeMap<u64, Vec<NodeName>> = BTreeMap::new();
        for node in overview.nodes() {
            match (&node.lost_manager, before.get(&node.name)) {
                (Some(manager), None) => {
                    self.nodes.insert(node.name.clone(), now_ms);
                    lost.push(node.name.clone());
                    managers.insert(manager.as_str());
                }
                (Some(_), Some(since_ms)) => drop(self.nodes.insert(node.name.clone(), *since_ms)),
                (None, Some(since_ms)) => recovered.entry(*since_ms).or_default().push(node.name.clone()),
                (None, None) => {}
            }
        }
        let mut records = Vec::new();
        if !lost.is_empty() {
            let managers = noderange::with_dashes(&noderange::fold(managers));
            records.push(ChangeLine { nodes: lost, ..outage(format!("no manager (last managed by {managers})")) });
        }
        for (since_ms, nodes) in recovered {
            records.push(ChangeLine { nodes, ..recovery(since_ms, now_ms) });
        }
        records
    }
}

fn node_counts(status: &Status) -> [usize; 3] {
    [status.data.nodes, status.managed, status.unmanaged.stranded]
}

fn votes(status: &Status) -> String {
    format!("{} of {} votes", status.quorum.votes, status.quorum.expected)
}

fn outage(message: String) -> ChangeLine {
    ChangeLine {
        request: ChangeLine::OUTAGE.to_owned(),
        command: ChangeLine::OUTAGE.to_owned(),
        message,
        outcome: Some(Outcome::Failed),
        ..ChangeLine::default()
    }
}

fn recovery(since_ms: u64, now_ms: u64) -> ChangeLine {
    let duration = humantime::format_duration(Duration::from_secs(now_ms.saturating_sub(since_ms) / 1_000));
    let message = format!("the outage lasted {duration}");
    ChangeLine { command: ChangeLine::RECOVERY.to_owned(), outcome: Some(Outcome::Done), ..outage(message) }
}

fn of_member(record: ChangeLine, member: &MemberName, event: &str) -> ChangeLine {
    ChangeLine { target: member.to_string(), arguments: vec![event.to_owned()], ..record }
}
