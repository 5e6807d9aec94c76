//! The dashboard's progress of OS deployments. It omits their details, which name users.

use std::collections::BTreeMap;

use collective_api::{Deployment, DeploymentState, Phase};
use collective_nodes::noderange;
use maud::{Markup, html};

use super::text::{self, number};

/// Returns a bar and a row for each state; nothing without deployments.
pub(super) fn progress(deployments: &[Deployment]) -> Markup {
    let mut rows: BTreeMap<Phase, Vec<&str>> = BTreeMap::new();
    for found in deployments {
        rows.entry(found.phase()).or_default().push(found.node.as_str());
    }
    let parts: Vec<_> = rows.iter().map(|(phase, nodes)| (class(phase.state()), nodes.len())).collect();
    html! {
        @if !deployments.is_empty() {
            h2 { "OS deployments" }
            (text::bar(&parts))
            table {
                @for (phase, nodes) in &rows {
                    tr {
                        td .state.(class(phase.state())) { (phase.word()) }
                        td .nodes { (text::range(&noderange::fold(nodes.iter().copied()))) }
                        td .number { (number(nodes.len())) }
                    }
                }
            }
        }
    }
}

const fn class(state: DeploymentState) -> &'static str {
    match state {
        DeploymentState::Done => "good",
        DeploymentState::Installing => "warning",
        DeploymentState::Waiting => "unknown",
        DeploymentState::Failed => "critical",
        DeploymentState::Cancelled => "off",
    }
}
