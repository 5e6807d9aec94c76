//! A member's entry in the roster.

use std::fmt;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::identity::{Fingerprint, MemberId};
use crate::name::MemberName;

/// What a member may do in the collective.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[cbor(index_only)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Votes and manages nodes.
    #[n(0)]
    Voter,
    /// Manages nodes and holds all data, without a vote.
    #[n(1)]
    Nonvoting,
    /// Votes and holds all data, but never manages a node.
    #[n(2)]
    Witness,
}

impl Role {
    /// Returns whether members of this role vote once they have caught up.
    pub const fn votes(self) -> bool {
        matches!(self, Self::Voter | Self::Witness)
    }

    /// Returns whether members of this role may manage nodes.
    pub const fn manages(self) -> bool {
        matches!(self, Self::Voter | Self::Nonvoting)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Voter => "voter",
            Self::Nonvoting => "nonvoting",
            Self::Witness => "witness",
        })
    }
}

/// A member of a decided epoch.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Member {
    /// The member's id.
    #[n(0)]
    pub id: MemberId,
    /// The member's name, unique in the roster.
    #[n(1)]
    pub name: MemberName,
    /// The member's role.
    #[n(2)]
    pub role: Role,
    /// Whether the member is still catching up. R3: a learner has no vote, whatever its role.
    #[n(3)]
    pub learner: bool,
    /// The keys that the member may present, oldest first: one, or two during a key rotation.
    #[n(4)]
    pub fingerprints: Vec<Fingerprint>,
}

impl Member {
    /// Returns whether this member has a vote.
    pub const fn is_voter(&self) -> bool {
        self.role.votes() && !self.learner
    }
}
