//! The requests about the state of the members, as one of them sees it.

use collective_types::name::MemberName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::Call;
use crate::{Done, EventKind, QuorumReport};

/// Lists the members in Confluent's format. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Show;

impl Call for Show {
    type Output = crate::Show;
}

/// Returns the whole state as this member sees it. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Status;

impl Call for Status {
    type Output = Box<crate::Status>;
}

/// Lists the members with every fact and its age. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Members {
    /// The members to list, as a noderange over members; all if omitted.
    #[serde(default)]
    pub expression: Option<String>,
}

impl Call for Members {
    type Output = crate::Members;
}

/// Lists what each member reports about the state of the others. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct View;

impl Call for View {
    type Output = crate::View;
}

/// Returns the vote count, and what it would be without some members. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Quorum {
    /// The members to leave out of the second count, as a noderange over members.
    #[serde(default)]
    pub without: Option<String>,
}

impl Call for Quorum {
    type Output = QuorumReport;
}

/// Waits until this member and all other live members have exchanged the changes that they had when the request
/// arrived. Does not block writes.
#[derive(Clone, Debug, JsonSchema)]
pub struct Converge;

impl Call for Converge {
    type Output = Done;
}

/// Probes a member directly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ping {
    /// The member.
    pub member: MemberName,
}

impl Call for Ping {
    type Output = crate::Ping;
}

/// Returns the events of this member. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Events {
    /// Only events after this number.
    #[serde(default)]
    pub after: Option<u64>,
    /// Only events of these kinds.
    #[serde(default)]
    pub kinds: Vec<EventKind>,
    /// At most this many events, the newest ones.
    #[serde(default)]
    pub limit: Option<usize>,
}

impl Call for Events {
    type Output = crate::Events;
}

/// Returns the configuration of this member, a key on each line. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Configuration;

impl Call for Configuration {
    type Output = crate::answers::Configuration;
}

/// Lists in `changes` the checks that this member makes itself, and that a client must make for a member of an
/// older release. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Capabilities;

impl Call for Capabilities {
    type Output = crate::answers::Capabilities;
}
