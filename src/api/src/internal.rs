//! The messages that a member sends to itself. They pass the same checks and locks as the requests of clients, but have
//! no JSON form, so no client can send them.

use collective_types::name::NodeName;

#[cfg(doc)]
use crate::Request;
use crate::call::{Call, Scope};
pub use crate::table::Internal;
use crate::{
    ActionDescription, Done, FoundResources, JobSpec, Named, ResourceSelection, StoredJobs, TokenOwner, TokenText,
    Tokens,
};

/// Returns all nodes by rack, with their conditions. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overview;

impl Call for Overview {
    type Output = crate::Overview;
}

/// Reads nodes or groups for their HTTP resources. Needs quorum, unless `stale`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resources {
    /// The nodes or groups.
    pub selection: ResourceSelection,
    /// Whether to include the inherited and computed values of nodes.
    pub effective: bool,
    /// Whether the local copy may be used if there is no quorum.
    pub stale: bool,
}

impl Call for Resources {
    type Output = FoundResources;
}

/// A [`Request::Import`] whose document was parsed. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportParsed {
    /// The parsed inventory.
    pub inventory: Box<collective_import::Inventory>,
    /// Whether to only report what would change.
    pub dry_run: bool,
}

impl Call for ImportParsed {
    type Output = Done;
}

/// Waits until this member has everything that was acknowledged before. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatchUp;

impl Call for CatchUp {
    type Output = Done;
}

/// A [`Request::SubmitJob`] whose actions the daemon has looked up. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubmitDescribedJob {
    /// What to do.
    pub job: Box<JobSpec>,
    /// The key of the submission.
    pub idempotency_key: Option<String>,
    /// The actions that it names, and `power`.
    pub actions: Vec<ActionDescription>,
}

impl Call for SubmitDescribedJob {
    type Output = StoredJobs;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.job.nodes))
    }
}

/// Polls nodes that this member manages with a monitor, and stores their states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Monitor {
    /// The action.
    pub action: String,
    /// The nodes.
    pub nodes: Vec<NodeName>,
    /// Whether to forget their states instead, because the monitor is off.
    pub is_off: bool,
}

impl Call for Monitor {
    type Output = Done;
}

/// Returns the stored token that matches a text. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckToken(pub TokenText);

impl Call for CheckToken {
    type Output = Tokens;
}

/// Stores what this member has found out about the owner of a token. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateTokenOwner {
    /// The name of the token.
    pub name: String,
    /// Its expiry, which distinguishes it from other tokens of that name.
    pub expires_ms: u64,
    /// The state of the account.
    pub owner: TokenOwner,
}

impl Call for UpdateTokenOwner {
    type Output = Done;
}

/// Arms or disarms the deployment of the next nodes of a job. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArmForJob {
    /// The nodes.
    pub nodes: String,
    /// The ID of the job.
    pub job: String,
    /// The profile that it deploys, for the audit log.
    pub profile: Option<String>,
    /// What to store on the nodes.
    pub write: crate::revision::JobWrite,
}

impl Call for ArmForJob {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::writes(Named::Range(&self.nodes))
    }
}
