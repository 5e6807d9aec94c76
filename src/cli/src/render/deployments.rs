//! Formats the state of OS deployments.

use std::collections::BTreeMap;
use std::time::SystemTime;

use collective_api::{Deployment, DeploymentState, Deployments, Trust, failed_proof};
use collective_types::time::millis;

use super::shortened;
use crate::format::{age, fold_for_people, table};

/// Formats deployments with one row for all nodes that have the same state and details.
pub(crate) fn summary(found: &Deployments, has_header: bool) -> String {
    let now = millis(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let mut groups: BTreeMap<_, Vec<&Deployment>> = BTreeMap::new();
    for node in &found.nodes {
        groups.entry((node.phase(), &node.profile, detail(node))).or_default().push(node);
    }
    let mut rows = Vec::new();
    for ((phase, profile, detail), nodes) in groups {
        let since = nodes.iter().map(|node| node.since_ms).min().unwrap_or(now);
        let names = shortened(&fold_for_people(nodes.iter().map(|node| node.node.as_str())));
        let age = age(now.saturating_sub(since));
        rows.push(vec![phase.word().to_owned(), nodes.len().to_string(), names, profile.clone(), age, detail]);
    }
    let header: &[&str] = &["STATE", "COUNT", "NODES", "PROFILE", "AGE", "DETAIL"];
    table((has_header && !rows.is_empty()).then_some(header), rows)
}

fn detail(node: &Deployment) -> String {
    let mut parts = vec![match &node.member {
        Some(member) if node.detail.is_empty() => format!("from {member}"),
        Some(member) => format!("from {member}: {}", node.detail),
        None if node.state == DeploymentState::Waiting => "no network boot yet".to_owned(),
        None => node.detail.clone(),
    }];
    match node.trust {
        Some(Trust::Tpm) if node.untrusted => {
            parts.push(format!("untrusted boot, without secrets: {}", failed_proof(&node.node)));
        }
        _ if node.untrusted => parts.push("untrusted boot, without secrets".to_owned()),
        Some(trust) if node.state == DeploymentState::Done => parts.push(trust.description().to_owned()),
        _ => {}
    }
    if let (true, Some(version)) = (node.outdated, &node.version) {
        parts.push(format!("outdated: version {version}"));
    }
    parts.retain(|part| !part.is_empty());
    parts.join("; ")
}
