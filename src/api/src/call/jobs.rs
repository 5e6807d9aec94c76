//! The requests about jobs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{JobOrder, JobSpec, StoredJobs};

/// Stores a job, which runs an action or a deployment on nodes at a given pace, whichever members fail. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubmitJob {
    /// What to do.
    pub job: Box<JobSpec>,
    /// An idempotency key, unique among the user's jobs. Repeating a request with the same key returns the same
    /// job. The header `Idempotency-Key` also sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<String>,
}

impl Call for SubmitJob {
    type Output = StoredJobs;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.job.nodes))
    }
}

/// Lists the stored jobs. Without `look` for all nodes, it lists only the requester's. Needs quorum unless `stale`
/// is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Jobs {
    /// The ID of one job; all if omitted.
    #[serde(default)]
    pub job: Option<String>,
    /// Whether to list the nodes of that job.
    #[serde(default)]
    pub nodes: bool,
    /// Whether a member without quorum answers from its own copy.
    #[serde(default)]
    pub stale: bool,
}

impl Call for Jobs {
    type Output = StoredJobs;
}

/// Pauses, resumes, retries or cancels a job. The order is in effect once the job has no `pending` order. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ControlJob {
    /// The ID of the job.
    pub job: String,
    /// What it is to do.
    pub order: JobOrder,
}

impl Call for ControlJob {
    type Output = StoredJobs;
}

/// Cancels a job, and also ends its nodes in progress before their next step. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AbortJob {
    /// The ID of the job.
    pub job: String,
}

impl Call for AbortJob {
    type Output = StoredJobs;
}

/// Retries or continues the nodes of a job that have failed or have an unknown outcome, and resumes the job. Needs
/// quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetryJobNodes {
    /// The ID of the job.
    pub job: String,
    /// The nodes; if omitted, those with an unknown outcome.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Whether the step that did not succeed counts as done, so that the nodes continue after it. A check is never
    /// skipped.
    #[serde(default)]
    pub skip_step: bool,
}

impl Call for RetryJobNodes {
    type Output = StoredJobs;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Returns the results of an attached job from the member that drives it, and keeps the job from pausing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobOutput {
    /// The ID of the job.
    pub job: String,
    /// The key `next` of this member's previous response. Earlier results are deleted.
    #[serde(default)]
    pub after: u64,
}

impl Call for JobOutput {
    type Output = crate::JobOutput;
}
