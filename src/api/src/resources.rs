//! Nodes, groups and jobs as HTTP resources: their JSON formats, and the internal query that reads nodes and groups.

mod edit;

use std::collections::BTreeMap;

use collective_nodes::attributes::Owner;
use collective_types::name::{AttributeName, GroupName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::edit::{AttributeChanges, ResourceEdit};
use crate::responses::schema;
use crate::{AttributeValue, Done, Groups, JobOrder, JobReport, Nodes};

/// The start of the ID of a node or group. No name contains a colon, so a route can accept both.
pub const RESOURCE_ID_PREFIX: &str = "id:";
/// The number of items on a page, unless the client names a limit.
pub const PAGE_ITEMS_DEFAULT: usize = 100;
/// The maximum number of items on a page.
pub const PAGE_ITEMS_MAX: usize = 1_000;

schema!(ResourceSchema, "collective.resource/1");
schema!(JobResourceSchema, "collective.job-resource/1");
schema!(JobPageSchema, "collective.job-page/1");

/// A node or group with its own values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Resource {
    /// `collective.resource/1`.
    pub schema: ResourceSchema,
    /// Its ID, which survives a rename. It can take the place of the name in a route.
    pub id: String,
    /// Its present name.
    pub name: String,
    /// The groups of a node, in order of precedence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<GroupName>>,
    /// Its literal values. A secret is shown as `********`.
    pub attributes: BTreeMap<String, String>,
    /// Its values that are computed for each node, such as `10.0.0.{n1}`.
    pub expressions: BTreeMap<String, String>,
    /// On request, all values that apply to a node, including inherited and computed ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub effective: Option<BTreeMap<AttributeName, AttributeValue>>,
    /// Whether it was read without the quorum of the collective or of its site, so that it may be outdated.
    pub stale: bool,
    /// In the response to a write, its outcome with any warnings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Done>,
}

/// The names of nodes. With `limit` or `cursor`, it is one page, and also has the nodes themselves.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct NodePage {
    /// The names.
    #[serde(flatten)]
    pub names: Nodes,
    /// The nodes of a page, in natural order.
    #[serde(default)]
    pub items: Vec<Resource>,
    /// The `cursor` of the next page, unless this is the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// The names and sizes of groups. With `limit` or `cursor`, it is one page, and also has the groups themselves.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct GroupPage {
    /// The names and sizes.
    #[serde(flatten)]
    pub names: Groups,
    /// The groups of a page, in natural order.
    #[serde(default)]
    pub items: Vec<Resource>,
    /// The `cursor` of the next page, unless this is the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// One job and its progress.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct JobResource {
    /// `collective.job-resource/1`.
    pub schema: JobResourceSchema,
    /// The job.
    #[serde(flatten)]
    pub job: JobReport,
    /// Whether this member lacks quorum, so that the job may have advanced.
    pub stale: bool,
}

/// One page of jobs.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct JobPage {
    /// `collective.job-page/1`.
    pub schema: JobPageSchema,
    /// The jobs, the oldest first.
    pub items: Vec<JobReport>,
    /// The `cursor` of the next page, unless this is the last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
    /// Whether this member lacks quorum, so that the jobs may have advanced.
    pub stale: bool,
}

/// An order to a job. It is in effect once the job has no `pending` order.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct JobEdit {
    /// What the job is to do.
    pub order: JobOrder,
}

/// The nodes or groups that [`Request::Resources`](crate::Request::Resources) reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResourceSelection {
    /// The node or group with this name.
    Name(Owner),
    /// The node or group with this stable ID.
    Id(Owner),
    /// A page of nodes.
    Nodes {
        /// A noderange; all nodes if there is none.
        range: Option<String>,
        /// The last name of the previous page.
        after: Option<NodeName>,
        /// The maximum number of nodes.
        limit: usize,
    },
    /// A page of groups.
    Groups {
        /// The last name of the previous page.
        after: Option<GroupName>,
        /// The maximum number of groups.
        limit: usize,
    },
}

/// The nodes or groups of a [`ResourceSelection`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundResources {
    /// The nodes or groups. There is none for an unknown name or ID.
    pub items: Vec<Resource>,
    /// The version of the item that was found by its name or ID.
    pub version: Option<ResourceVersion>,
    /// Whether another page follows.
    pub has_more: bool,
    /// Whether this member lacks the quorum of the collective, or of a site that the selection concerns.
    pub stale: bool,
    /// Whether a connected site stores selected nodes. The read barrier does not wait for the writes of a site (R20).
    pub concerns_site: bool,
}

/// The state in which a node or group was read. It depends on no value, so it reveals no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceVersion {
    /// The node or group, by its present name.
    pub owner: Owner,
    /// A hash of the versions of its own values.
    pub digest: u64,
    /// The precondition that none of its values is written.
    pub if_unchanged: String,
    /// The precondition that it keeps its name.
    pub if_same_name: String,
}
