//! The requests about the deployments and revisions of nodes.

use collective_types::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Done, Named};

/// Arms the deployment of a profile for the next network boot of nodes. It reboots nothing. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deploy {
    /// The nodes.
    pub nodes: String,
    /// The name of the profile. With the suffix `@released`, the nodes get no staged version.
    pub profile: String,
    /// Whether nodes that others have reserved are deployed, too.
    #[serde(default)]
    pub anyway: bool,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for Deploy {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Cancels the deployments of nodes. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CancelDeployment {
    /// The nodes.
    pub nodes: String,
}

impl Call for CancelDeployment {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Trusts the SSH host keys in `pubkeys.ssh` of nodes, so that secrets may be sent to them. A sync within 30
/// minutes also replaces their pinned TPM keys. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrustHostKeys {
    /// The nodes.
    pub nodes: String,
}

impl Call for TrustHostKeys {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Lists the last deployment or boot of each node. Answered without quorum, marked as stale.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployments {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Deployments {
    type Output = crate::Deployments;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Lists the assigned, running and last good revisions of nodes. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revisions {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Revisions {
    type Output = crate::answers::Revisions;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Records that a running node has received overlays. The action `os-sync` sends it. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordSync {
    /// The node.
    pub node: NodeName,
    /// The revision whose overlays it has received.
    pub revision: String,
    /// The nodes that its templates had to leave out, separated by commas.
    #[serde(default)]
    pub omitted: String,
}

impl Call for RecordSync {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// Records what a machine has shown over an SSH connection: it pins the TPM of a trusted node, or trusts a host key that
/// the pinned TPM has signed. The action `os-sync` sends it. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordProof {
    /// The node.
    pub node: NodeName,
    /// The host key of the connection.
    pub host_key: String,
    /// The key of the TPM that has signed the host key and a new nonce, if one has.
    #[serde(default)]
    pub tpm_key: Option<String>,
    /// The boot ID of the OS.
    #[serde(default)]
    pub boot_id: Option<String>,
}

impl Call for RecordProof {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}

/// Lets nodes get the private files of an image or overlay that a user without `secrets` has given them. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AllowPrivateFiles {
    /// The name of the image or overlay.
    pub profile: String,
    /// The nodes.
    pub nodes: String,
}

impl Call for AllowPrivateFiles {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}

/// Records that a node trusts an SSH certificate authority. The action `os-sync` sends it during a rotation. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordAuthority {
    /// The node.
    pub node: NodeName,
    /// The public key that it has received.
    pub public_key: String,
}

impl Call for RecordAuthority {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Node(&self.node))
    }
}
