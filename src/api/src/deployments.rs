//! The states of OS deployments and boots.

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Trust;
use crate::responses::schema;

/// The monitor in events and summaries about the boots of nodes.
pub const BOOT_MONITOR: &str = "boot";
/// Its state for a node that gets no secrets.
pub const STATE_UNTRUSTED: &str = "untrusted";

schema!(DeploymentsSchema, "collective.deployments/1");

/// The state of the deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DeploymentState {
    /// The installer has reported success, or the OS is running.
    Done,
    /// The node has received the installer, or is booting.
    Installing,
    /// The node has not booted from the network yet.
    Waiting,
    /// The node has reported a failure, missed a deadline, or started its installer too often.
    Failed,
    /// It was cancelled, or something that it depended on has changed.
    Cancelled,
}

impl DeploymentState {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Done, Self::Installing, Self::Waiting, Self::Failed, Self::Cancelled];

    /// Returns the state's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Installing => "installing",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }

    /// Returns whether the deployment has not ended yet.
    pub const fn is_armed(self) -> bool {
        matches!(self, Self::Installing | Self::Waiting)
    }
}

/// The exact state of a deployment or boot. Each phase belongs to one [`DeploymentState`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Phase {
    /// The OS has reported that it is running.
    Running,
    /// An installer has reported success.
    Done,
    /// The node has received a diskless profile that does not report.
    Started,
    /// The node has received a diskless profile, or reboots into an image on its disk.
    Booting,
    /// The node has received the installer.
    Installing,
    /// The node has not booted from the network yet.
    Waiting,
    /// An installer that does not report was started, and is offered no longer.
    Unconfirmed,
    /// The node has reported a failure, missed a deadline, or started its installer too often.
    Failed,
    /// It was cancelled, or something that it depended on has changed.
    Cancelled,
}

impl Phase {
    /// Returns the phase's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Started => "started",
            Self::Booting => "booting",
            Self::Unconfirmed => "unconfirmed",
            Self::Done | Self::Installing | Self::Waiting | Self::Failed | Self::Cancelled => self.state().word(),
        }
    }

    /// Returns the state that it belongs to.
    pub const fn state(self) -> DeploymentState {
        match self {
            Self::Running | Self::Done | Self::Started => DeploymentState::Done,
            Self::Booting | Self::Installing => DeploymentState::Installing,
            Self::Waiting => DeploymentState::Waiting,
            Self::Unconfirmed | Self::Failed => DeploymentState::Failed,
            Self::Cancelled => DeploymentState::Cancelled,
        }
    }
}

impl From<DeploymentState> for Phase {
    fn from(state: DeploymentState) -> Self {
        match state {
            DeploymentState::Done => Self::Done,
            DeploymentState::Installing => Self::Installing,
            DeploymentState::Waiting => Self::Waiting,
            DeploymentState::Failed => Self::Failed,
            DeploymentState::Cancelled => Self::Cancelled,
        }
    }
}

/// The last deployment or boot of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployment {
    /// The node.
    pub node: NodeName,
    /// The profile.
    pub profile: String,
    /// The state of the deployment.
    pub state: DeploymentState,
    /// Since when it has been in that state, in milliseconds since 1970.
    pub since_ms: u64,
    /// The member that served the node last, while it is installing or booting.
    pub member: Option<MemberName>,
    /// The node's last note, or why the deployment ended.
    pub detail: String,
    /// The exact state.
    #[serde(default)]
    pub phase: Option<Phase>,
    /// Whether the profile runs from memory.
    #[serde(default)]
    pub diskless: bool,
    /// The version of the profile that the node has received.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether that version has neither the newest nor the released system of the profile.
    #[serde(default)]
    pub outdated: bool,
    /// Whether the node gets no secrets, because its boot is not trusted.
    #[serde(default)]
    pub untrusted: bool,
    /// How the node is recognized; none if no machine would get its secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<Trust>,
    /// When the state times out, in milliseconds since 1970.
    #[serde(default)]
    pub deadline_ms: Option<u64>,
}

impl Deployment {
    /// Returns the exact state.
    pub fn phase(&self) -> Phase {
        self.phase.unwrap_or_else(|| self.state.into())
    }

    /// Returns whether the node's next network boot starts an installer.
    pub fn is_armed(&self) -> bool {
        !self.diskless && matches!(self.phase(), Phase::Waiting | Phase::Installing)
    }
}

/// The last deployments of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployments {
    /// `collective.deployments/1`.
    pub schema: DeploymentsSchema,
    /// Whether this member has no quorum, so that the states may be out of date.
    pub stale: bool,
    /// One entry for each node that was ever deployed or booted.
    pub nodes: Vec<Deployment>,
}
