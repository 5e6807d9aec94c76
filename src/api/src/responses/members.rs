//! The JSON formats of members, their views of each other, and invitations.

use collective_nodes::secrets::TokenText;
use collective_types::name::MemberName;
use collective_types::roster::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Health, InviteSchema, InvitesSchema, MembersSchema, PingSchema, ShowSchema, ViewSchema};

/// The members, in the format of Confluent's `collective show`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Show {
    /// `collective.show/1`.
    pub schema: ShowSchema,
    /// Whether this member holds quorum now.
    pub quorum: bool,
    /// The live voter with the lowest name; none without quorum.
    pub leader: Option<MemberName>,
    /// Live members except the leader, in natural order.
    pub active: Vec<MemberName>,
    /// All other members.
    pub offline: Vec<MemberName>,
    /// The members of either list without a vote.
    pub nonvoting: Vec<MemberName>,
}

/// One member as another sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// The name.
    pub name: MemberName,
    /// The id of its enrolment. It changes when the member is invited again.
    #[serde(default)]
    pub id: String,
    /// `alive`, `suspect`, `down` or `left`.
    pub state: String,
    /// For how many milliseconds it has been in this state; none if it was never seen.
    pub since_ms: Option<u64>,
    /// The role.
    pub role: Role,
    /// Whether it has a vote.
    pub votes: bool,
    /// Whether it is catching up (R3).
    pub learner: bool,
    /// Whether its vote does not count for a moment, because it has just started. Until then no other voter should
    /// stop.
    #[serde(default)]
    pub starting: bool,
    /// Whether its vote does not count, because it runs from an old copy of its disk (R9).
    #[serde(default)]
    pub old_disk: bool,
    /// Whether it is being drained.
    pub draining: bool,
    /// The number of nodes that it manages.
    pub manages: usize,
    /// Smoothed round-trip time in microseconds.
    pub rtt_us: Option<u64>,
    /// How long ago the last message from it arrived, in milliseconds.
    pub last_heard_ms: Option<u64>,
    /// The number of documents that differ from this member's.
    pub lag: Option<usize>,
    /// Its software version.
    pub version: Option<String>,
    /// Its address; of several, the one in use.
    pub address: Option<String>,
    /// The address in use, and all that it publishes.
    #[serde(default)]
    pub addresses: Vec<MemberAddress>,
    /// The SHA-256 of its public key.
    pub fingerprint: String,
    /// The last problem in reaching it.
    pub trouble: Option<String>,
}

/// One address of a member, as another member sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberAddress {
    /// The address, with its port.
    pub address: String,
    /// Whether packets to the member go there.
    pub in_use: bool,
    /// The time since the last packet from this address, in milliseconds; none if no traffic is expected.
    pub silent_ms: Option<u64>,
    /// Whether that is reported as `network-down`.
    pub down: bool,
}

impl MemberStatus {
    /// Returns whether the reporting member sees it alive.
    pub fn is_alive(&self) -> bool {
        self.state == "alive"
    }

    /// Returns a word for its vote: `yes` only if that counts.
    pub const fn vote(&self) -> &'static str {
        match self {
            Self { learner: true, .. } => "learning",
            Self { votes: false, .. } => "no",
            Self { old_disk: true, .. } => "old disk",
            _ => "yes",
        }
    }
}

/// The member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Members {
    /// `collective.members/1`.
    pub schema: MembersSchema,
    /// Whether this member holds quorum.
    pub quorum: bool,
    /// The members in natural order.
    pub members: Vec<MemberStatus>,
    /// Members that this one cannot reach, only in one direction, or not on all networks.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub health: Vec<Health>,
}

/// What each member reports about the state of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct View {
    /// `collective.view/1`.
    pub schema: ViewSchema,
    /// One row for each member.
    pub rows: Vec<ViewRow>,
    /// Members that this one cannot reach, or only in one direction.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub health: Vec<Health>,
}

/// What one member reports about the state of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ViewRow {
    /// The member whose view this is.
    pub member: MemberName,
    /// The age of this information, in milliseconds; zero for this member itself.
    pub age_ms: u64,
    /// The hash of its view.
    pub hash: String,
    /// The state of each other member.
    pub sees: Vec<Sees>,
}

/// What one member believes of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sees {
    /// The other member.
    pub member: MemberName,
    /// `alive`, `suspect`, `down` or `left`.
    pub state: String,
}

/// A member's answer to a probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ping {
    /// `collective.ping/1`.
    pub schema: PingSchema,
    /// The member.
    pub member: MemberName,
    /// The round-trip time in microseconds.
    pub rtt_us: u64,
}

/// A new invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invited {
    /// `collective.invite/1`.
    pub schema: InviteSchema,
    /// The name of the invited member.
    pub member: MemberName,
    /// The token. It is shown only once.
    pub token: TokenText,
    /// When it expires, RFC 3339 UTC.
    pub expires: String,
    /// Whether an older invitation for that name was revoked.
    pub replaced: bool,
    /// The member whose stale entry will be replaced, if the name is on the roster.
    pub replaces: Option<MemberName>,
}

/// The pending invitations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invites {
    /// `collective.invites/1`.
    pub schema: InvitesSchema,
    /// One entry for each invitation.
    pub invites: Vec<PendingInvite>,
}

/// One pending invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingInvite {
    /// The name of the invited member.
    pub member: MemberName,
    /// The role that it will have.
    pub role: Role,
    /// When it expires, RFC 3339 UTC.
    pub expires: String,
    /// How many more members may join with it.
    pub uses_left: u32,
    /// How many more wrong proofs it allows before it becomes invalid.
    pub attempts_left: u32,
}
