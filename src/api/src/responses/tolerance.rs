//! The JSON formats of failure tolerance (how many members may fail), and of the reasons why nodes have no manager.

use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::MemberName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How many member failures can be tolerated, considering both votes and node managers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tolerance {
    /// How many arbitrary members may fail without losing quorum or leaving another node without a manager.
    pub servers: usize,
    /// The smallest sets of members whose loss leaves nodes without a manager, the costliest first. Empty unless fewer
    /// servers may fail than the votes allow.
    pub weakest: Vec<WeakSpot>,
    /// How many more such sets there are.
    pub more_weak: usize,
    /// The only managers of nodes that have `collective.singlemanager` set. These nodes do not count for `servers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<WeakSpot>,
}

/// Members that are the only ones left to manage some nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WeakSpot {
    /// The members.
    pub members: Vec<MemberName>,
    /// How many nodes have no manager without them.
    pub nodes: usize,
}

impl Tolerance {
    /// Describes the members whose loss leaves nodes without a manager; none if only the votes limit the tolerance.
    pub fn weak_spots(&self) -> Option<String> {
        let (first, others) = self.weakest.split_first()?;
        let lost = |spot: &WeakSpot| match &spot.members[..] {
            [one, other] => format!("{one} and {other}"),
            members => noderange::fold(members.iter().map(MemberName::as_str)).replace(':', "-"),
        };
        let mut text = format!("losing {} leaves {} without a manager", lost(first), count(first.nodes, "node"));
        text.extend(others.iter().map(|spot| format!(", losing {} leaves {}", lost(spot), spot.nodes)));
        text.extend(
            (self.more_weak > 0).then(|| format!(", and {} of the same kind", count(self.more_weak, "more case"))),
        );
        Some(text)
    }
}

/// The nodes without a manager, by cause. All are 0 without quorum, because the member does not know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Unmanaged {
    /// They have lost their manager, and no member can take them over, or none has done so for long.
    pub stranded: usize,
    /// A member is about to take them over.
    pub moving: usize,
    /// They never had a manager, and their attributes allow none of the members.
    pub unassigned: usize,
    /// Blank attributes say that no member should manage them.
    pub parked: usize,
}
