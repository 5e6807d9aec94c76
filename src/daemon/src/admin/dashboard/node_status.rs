//! The status that the dashboard shows for a node: its condition, or its OS deployment if that is more urgent.

use std::collections::BTreeMap;

use collective_api::{Condition, Phase, RackedNode};

/// The monitor without which a machine is not shown as healthy.
pub(super) const HEALTH: &str = "health";

/// The status of a node. The most urgent one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeStatus {
    Critical,
    Unmanaged,
    DeploymentFailed,
    Warning,
    Unknown,
    Deploying,
    AwaitingBoot,
    Off,
    Ok,
    Unmonitored,
}

impl NodeStatus {
    /// Returns the status with this [class](Self::class).
    pub(super) fn of_class(class: &str) -> Option<Self> {
        let all = [
            Self::Critical,
            Self::Unmanaged,
            Self::DeploymentFailed,
            Self::Warning,
            Self::Unknown,
            Self::Deploying,
            Self::AwaitingBoot,
            Self::Off,
            Self::Ok,
            Self::Unmonitored,
        ];
        all.into_iter().find(|status| status.class() == class)
    }

    pub(super) fn of(node: &RackedNode) -> Self {
        let condition = match node.condition {
            // The deployment may have moved on behind the partition, too.
            Condition::Unknown => return Self::Unknown,
            Condition::Critical => Self::Critical,
            Condition::Unmanaged => Self::Unmanaged,
            Condition::Warning => Self::Warning,
            Condition::Off => Self::Off,
            Condition::Ok => Self::Ok,
            Condition::Unmonitored => Self::Unmonitored,
        };
        node.deployment.and_then(Self::of_phase).map_or(condition, |deployment| deployment.min(condition))
    }

    /// Returns the status during or after a deployment; none if it has succeeded or was cancelled.
    pub(super) const fn of_phase(phase: Phase) -> Option<Self> {
        match phase {
            Phase::Failed => Some(Self::DeploymentFailed),
            Phase::Unconfirmed => Some(Self::Warning),
            Phase::Installing | Phase::Booting => Some(Self::Deploying),
            Phase::Waiting => Some(Self::AwaitingBoot),
            _ => None,
        }
    }

    /// Returns whether it stands for a fault.
    pub(super) fn needs_attention(self) -> bool {
        self <= Self::Warning
    }

    /// Returns the CSS class, which is also the value of `status` in the query of the page.
    pub(super) const fn class(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Unmanaged => "unmanaged",
            Self::DeploymentFailed => "failed",
            Self::Warning => "warning",
            Self::Unknown => "unknown",
            Self::Deploying => "busy",
            Self::AwaitingBoot => "waiting",
            Self::Off => "off",
            Self::Ok => "good",
            Self::Unmonitored => "unmonitored",
        }
    }

    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Critical => "Critical",
            Self::Unmanaged => "No manager",
            Self::DeploymentFailed => "Deployment failed",
            Self::Warning => "Warning",
            Self::Unknown => "Unknown",
            Self::Deploying => "Deploying",
            Self::AwaitingBoot => "Awaiting boot",
            Self::Off => "Off",
            Self::Ok => "OK",
            Self::Unmonitored => "Not monitored",
        }
    }
}

/// The number of nodes with each status, the most urgent one first.
#[derive(Debug, Default)]
pub(super) struct Tally(pub(super) BTreeMap<NodeStatus, usize>);

impl Tally {
    pub(super) fn of<'a>(nodes: impl IntoIterator<Item = &'a RackedNode>) -> Self {
        let mut counts = BTreeMap::new();
        for node in nodes {
            *counts.entry(NodeStatus::of(node)).or_default() += 1;
        }
        Self(counts)
    }

    pub(super) fn count(&self, status: NodeStatus) -> usize {
        self.0.get(&status).copied().unwrap_or_default()
    }

    pub(super) fn total(&self) -> usize {
        self.0.values().sum()
    }

    /// Returns the status of a rack with these nodes. A rack only counts as off if no node may be on.
    pub(super) fn overall(&self) -> NodeStatus {
        match self.0.keys().next() {
            Some(NodeStatus::Off) if self.0.contains_key(&NodeStatus::Ok) => NodeStatus::Ok,
            Some(NodeStatus::Off) if self.0.contains_key(&NodeStatus::Unmonitored) => NodeStatus::Unmonitored,
            worst => worst.copied().unwrap_or(NodeStatus::Unmonitored),
        }
    }
}
