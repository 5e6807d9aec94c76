//! The state of sites, as one member sees it.

use collective_nodes::noderange;
use collective_types::name::{MemberName, SiteName};
pub use collective_types::roster::SitePhase;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::shell_word;

/// A site: a few members that keep managing their nodes during a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteStatus {
    /// The name.
    pub name: SiteName,
    /// The members in natural order.
    pub members: Vec<MemberName>,
    /// The names of its nodes as a noderange, including those that are not defined.
    pub nodes: String,
    /// How many of these nodes are defined.
    pub defined: usize,
    /// Whether the site owns its nodes, or is taking them over or handing them back.
    pub phase: SitePhase,
    /// How the site is connected.
    pub state: SiteState,
    /// For how many milliseconds it has been partitioned or unreachable, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// How many database changes the site has made that the collective has not confirmed. Only its own members know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    /// When it last merged its changes after a partition, RFC 3339 UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged: Option<String>,
    /// The rights and tokens that were revoked, and may still be in effect at this unreachable site.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pending_revocations: Vec<String>,
}

/// How a site is connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SiteState {
    /// This member reaches a quorum of the site.
    Connected,
    /// This member is in the site, which works without the collective.
    Partitioned,
    /// This member reaches no quorum of the site.
    Unreachable,
}

impl SiteStatus {
    /// Returns the state in words, such as `partitioned for 3h, 12 changes waiting`.
    pub fn summary(&self) -> String {
        let state = match self.state {
            SiteState::Connected => "connected",
            SiteState::Partitioned => "partitioned",
            SiteState::Unreachable => "unreachable",
        };
        let since = self.since_ms.map(|ms| format!(" for {}", collective_types::time::age(ms))).unwrap_or_default();
        let phase = match self.phase {
            SitePhase::Adding => ", being added",
            SitePhase::Active => "",
            SitePhase::Ending => ", being ended",
        };
        let waiting = match self.waiting.unwrap_or_default() {
            0 => String::new(),
            1 => ", 1 change waiting".to_owned(),
            changes => format!(", {changes} changes waiting"),
        };
        format!("{state}{since}{phase}{waiting}")
    }
}

/// A site that has ended by force or with its last member, or that was restored from a backup. Its nodes have no
/// manager until it is added again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostSite {
    /// The name.
    pub name: SiteName,
    /// The names of its members in natural order. They need not have joined again.
    pub members: Vec<MemberName>,
    /// The names of its nodes as a noderange, including those that are not defined.
    pub nodes: String,
}

impl LostSite {
    /// The prefix of the settings with which `restore-settings` restores sites. Each value is a site as JSON.
    pub const SETTING_PREFIX: &str = "!site/";
    /// The prefix of the candidates of a waiting node. Members have no such group, so they select none.
    const CANDIDATES_PREFIX: &str = "@site.";

    /// Returns the value of `collective.managercandidates` with which a node waits for a site.
    pub fn candidates_for(site: &SiteName) -> String {
        format!("{}{site}", Self::CANDIDATES_PREFIX)
    }

    /// Returns the site for which a node with these candidates waits.
    pub fn awaited_by(candidates: &str) -> Option<SiteName> {
        candidates.strip_prefix(Self::CANDIDATES_PREFIX)?.parse().ok()
    }

    /// Returns the command that adds the site again.
    pub fn add_command(&self) -> String {
        let members = noderange::with_dashes(&noderange::fold(self.members.iter().map(MemberName::as_str)));
        let members = if members.is_empty() { "MEMBERS".to_owned() } else { shell_word(&members) };
        format!("collective site add {} --members {members} --nodes {}", self.name, shell_word(&self.nodes))
    }
}

/// Whether a site would keep working if members were lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteForecast {
    /// The name.
    pub name: SiteName,
    /// Whether the remaining members are a quorum for its nodes.
    pub quorate: bool,
}
