//! The requests about sites.

use collective_types::name::SiteName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Done;
use crate::call::{Call, Scope};

/// Makes some members the quorum for some nodes, so that they keep working during a partition. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddSite {
    /// The name of the site.
    pub site: SiteName,
    /// Its members, as a noderange over member names.
    pub members: String,
    /// Its nodes, as names and ranges. They need not be defined. Groups and patterns are refused.
    pub nodes: String,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for AddSite {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.nodes))
    }
}

/// Changes the members or nodes of a site. Needs the quorums of the collective and the site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeSite {
    /// The name of the site.
    pub site: SiteName,
    /// All members that it is to have, as a noderange over member names; by default the present ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<String>,
    /// All nodes that it is to have, as in `add-site`; by default the present ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<String>,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for ChangeSite {
    type Output = Done;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Hands the nodes of a site back to the collective. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndSite {
    /// The name of the site.
    pub site: SiteName,
    /// Whether the site is permanently powered off. Its members are then deleted, its unmerged changes are lost,
    /// and its nodes have no manager until it is added again.
    #[serde(default)]
    pub is_gone: bool,
    /// Whether to only report what would change.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for EndSite {
    type Output = Done;
}
