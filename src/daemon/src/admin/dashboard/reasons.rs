//! Why the nodes on one page of the table need attention, such as the sensor behind a health warning.

use std::collections::HashMap;

use collective_api::{Condition, Deployment, MachineStatus, ManagerStatus, Phase, RackedNode, call, severity_of_state};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use super::node_status::NodeStatus;
use super::redaction;
use super::text::Tone;
use super::viewer::Viewer;

/// The reason for the status of each node that needs attention.
pub(super) type Reasons = HashMap<NodeName, String>;

/// Reads the reasons. If a query fails, they lack its details.
pub(super) async fn read(
    viewer: &Viewer,
    nodes: impl Iterator<Item = &RackedNode>,
    deployments: &[Deployment],
) -> Reasons {
    let faulty: Vec<_> = nodes.filter(|node| NodeStatus::of(node).needs_attention()).collect();
    let (machines, managers) = tokio::join!(read_machines(viewer, &faulty), read_managers(viewer, &faulty));

    // The details of deployments name users.
    let deployments = if viewer.is_signed_in() { deployments } else { &[] };
    let mut reasons = Reasons::new();
    for node in faulty {
        let mut clauses = if node.condition == Condition::Unmanaged {
            // Its last states are stale, and not the cause. It may have got a manager since the table was read.
            let status = managers.iter().find(|status| status.node == node.name && status.manager.is_none());
            Vec::from_iter(status.map(|status| status.reason.clone()))
        } else {
            problems_of_monitors(node, machines.iter().find(|machine| machine.node == node.name))
        };
        clauses.extend(problem_of_deployment(node, deployments));
        reasons.insert(node.name.clone(), clauses.join("; "));
    }
    reasons
}

async fn read_machines(viewer: &Viewer, nodes: &[&RackedNode]) -> Vec<MachineStatus> {
    if nodes.is_empty() {
        return Vec::new();
    }
    let noderange = noderange::fold(nodes.iter().map(|node| node.name.as_str()));
    let Ok(mut found) = viewer.call(call::Machines { nodes: Some(noderange), each: true }).await else {
        return Vec::new();
    };
    if !viewer.is_signed_in() {
        redaction::redact_machines(viewer, found.nodes.iter_mut().collect()).await;
    }
    found.nodes
}

async fn read_managers(viewer: &Viewer, nodes: &[&RackedNode]) -> Vec<ManagerStatus> {
    let unmanaged = nodes.iter().filter(|node| node.condition == Condition::Unmanaged);
    let noderange = noderange::fold(unmanaged.map(|node| node.name.as_str()));
    if noderange.is_empty() {
        return Vec::new();
    }
    viewer.call(call::Managers { nodes: Some(noderange), why: true }).await.map(|found| found.nodes).unwrap_or_default()
}

fn problem_of_deployment(node: &RackedNode, deployments: &[Deployment]) -> Option<String> {
    let phase = node.deployment.filter(|phase| matches!(phase, Phase::Failed | Phase::Unconfirmed))?;
    match deployments.iter().find(|deployment| deployment.node == node.name) {
        Some(deployment) if !deployment.detail.is_empty() => Some(format!("deployment: {}", deployment.detail)),
        // The status already says it.
        _ if NodeStatus::of(node) == NodeStatus::DeploymentFailed => None,
        _ => Some(format!("deployment: {}", phase.word())),
    }
}

/// Returns what the monitors report, the worst first. Those with the same text, such as one BMC's error, share it.
fn problems_of_monitors(node: &RackedNode, machine: Option<&MachineStatus>) -> Vec<String> {
    let mut states: Vec<_> = node.states.iter().filter(|(_, state)| severity_of_state(state).is_some()).collect();
    states.sort_by_key(|(_, state)| severity_of_state(state).map(Tone::of_severity));

    let mut problems: Vec<(Vec<&str>, &str)> = Vec::new();
    for (monitor, state) in states {
        let text = match machine.and_then(|machine| machine.states.get(monitor)) {
            // The detail of a newer state would not explain the one in the table.
            Some(known) if known.state == *state && !known.detail.is_empty() => &known.detail,
            _ => state,
        };
        match problems.iter_mut().find(|(_, other)| other == text) {
            Some((monitors, _)) => monitors.push(monitor),
            None => problems.push((vec![monitor], text)),
        }
    }
    problems.into_iter().map(|(monitors, text)| format!("{}: {text}", monitors.join(", "))).collect()
}
