//! The requests about who is a member, and who votes.

use collective_types::name::MemberName;
use collective_types::roster::Role;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::{Done, Invited, TokenText};

/// Creates an invitation. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invite {
    /// The name that the new member will have.
    pub name: MemberName,
    /// The role that the new member will have.
    pub role: Role,
    /// How long the invitation is valid, in milliseconds; at most 24 hours.
    pub ttl_ms: u64,
    /// How many members may join with it.
    pub uses: u32,
}

impl Call for Invite {
    type Output = Invited;
}

/// Lists the pending invitations.
#[derive(Clone, Debug, JsonSchema)]
pub struct Invites;

impl Call for Invites {
    type Output = crate::Invites;
}

/// Revokes an invitation, on all members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokeInvite {
    /// The name that it was created for.
    pub name: MemberName,
}

impl Call for RevokeInvite {
    type Output = Done;
}

/// Joins the collective that a token invites to. Handled outside the core, because it may open a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Join {
    /// The server, as `host` or `host:port`. It may be omitted if the token contains addresses.
    #[serde(default)]
    pub server: Option<String>,
    /// The token's text.
    pub token: TokenText,
    /// Whether a database that is not empty may be replaced.
    #[serde(default)]
    pub replace: bool,
    /// How long to wait for the data to arrive, in milliseconds.
    pub wait_ms: u64,
}

impl Call for Join {
    type Output = Done;
}

/// Creates this member's identity and a collective of one member. If they exist already, the response describes
/// them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Init {
    /// The member's name; derived from the host name if omitted.
    #[serde(default)]
    pub name: Option<MemberName>,
    /// The address at which other members reach it, `host:port`.
    #[serde(default)]
    pub advertise: Option<String>,
}

impl Call for Init {
    type Output = Done;
}

/// Creates this member's key and certificate. In a collective it replaces them, by two epochs, if `rotate` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Gencert {
    /// Whether the identity of a member of a collective may be replaced.
    #[serde(default)]
    pub rotate: bool,
}

impl Call for Gencert {
    type Output = Done;
}

/// Hands over this member's nodes and removes the member from the roster. Needs quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Leave;

impl Call for Leave {
    type Output = Done;
}

/// Removes a member from the roster permanently. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Delete {
    /// The member.
    pub member: MemberName,
    /// Whether a member that is alive may be deleted.
    #[serde(default)]
    pub force: bool,
    /// Whether to only report what would happen.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for Delete {
    type Output = Done;
}

/// Changes a member's role. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetRole {
    /// The member.
    pub member: MemberName,
    /// The new role.
    pub role: Role,
}

impl Call for SetRole {
    type Output = Done;
}

/// Changes the timing of the collective. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetTiming {
    /// The profile: `local`, `lan` or `wan`.
    pub profile: String,
    /// Whether to shorten the lease even if the round-trip time to a member is too long for it.
    #[serde(default)]
    pub force: bool,
}

impl Call for SetTiming {
    type Output = Done;
}

/// Renames a member. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RenameMember {
    /// The member.
    pub member: MemberName,
    /// The new name.
    pub to: MemberName,
}

impl Call for RenameMember {
    type Output = Done;
}

/// Sets the addresses at which this member can reach another one, as `host` or `host:port`. Works without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetAddresses {
    /// The member.
    pub member: MemberName,
    /// The addresses. An empty list removes those that were set before.
    pub addresses: Vec<String>,
}

impl Call for SetAddresses {
    type Output = Done;
}

/// Makes a member hand over its nodes and accept no new ones, or ends that. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Drain {
    /// The member.
    pub member: MemberName,
    /// Whether to start or to end the draining.
    pub drain: bool,
    /// Whether to abort running actions. Otherwise their nodes are handed over when they finish.
    #[serde(default)]
    pub now: bool,
}

impl Call for Drain {
    type Output = Done;
}

/// Returns how many members should vote, and which ones do. Changing the settings needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Voters {
    /// The new number of voters, 0 for all members.
    #[serde(default)]
    pub ideal: Option<usize>,
    /// The new time after which a dead voter is replaced, in milliseconds; 0 for never.
    #[serde(default)]
    pub replace_after_ms: Option<u64>,
}

impl Call for Voters {
    type Output = Done;
}

/// Returns the voter settings `ideal` and `replace_after_ms`, the `standbys` that may be given a vote, and the known
/// faults of links and members. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct VoterSettings;

impl Call for VoterSettings {
    type Output = crate::answers::VoterSettings;
}
