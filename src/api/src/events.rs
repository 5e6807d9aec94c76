//! The kinds of events that a member logs, and their JSON format.

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{EventSchema, EventsSchema};

/// The events of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Events {
    /// `collective.events/1`.
    pub schema: EventsSchema,
    /// Oldest first.
    pub events: Vec<LoggedEvent>,
    /// The value of `after` for the next request.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cursor: Option<u64>,
    /// An event of the kind `gap`, if events after the requested one may be missing.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub gap: Option<Box<LoggedEvent>>,
}

impl Events {
    /// Removes the events about discovered machines, for a client that may not see the machines of all nodes.
    pub fn hide_discovered(&mut self) {
        self.events.retain(|event| event.kind != EventKind::MachineDiscovered);
    }
}

/// The kinds of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum EventKind {
    /// A member was added to the roster.
    MemberJoin,
    /// A member announced that it stops.
    MemberLeave,
    /// A member does not answer.
    MemberSuspect,
    /// A member answers (again).
    MemberAlive,
    /// A member is considered dead.
    MemberDown,
    /// A member was removed from the roster.
    MemberDeleted,
    /// This member lost quorum.
    QuorumLost,
    /// This member holds quorum again.
    QuorumRegained,
    /// Another member is the leader.
    LeaderChanged,
    /// This member started or stopped managing a node.
    ManagerChanged,
    /// Attributes changed.
    AttributeChanged,
    /// A user requested secrets in plain text.
    SecretRead,
    /// A resync with a member began.
    ResyncStart,
    /// A resync with a member is complete.
    ResyncDone,
    /// A new roster is in force.
    EpochDecided,
    /// A member uses other wire versions.
    VersionSkew,
    /// Two daemons run with the same identity.
    DuplicateIdentity,
    /// One of several networks carries no traffic from one member, or from any member.
    NetworkDown,
    /// Traffic on that network has resumed.
    NetworkUp,
    /// A monitor found a machine in another state, or a service started or failed.
    MachineChanged,
    /// This member saw a BMC or NIC for the first time.
    MachineDiscovered,
    /// Events may be missing here. This is never logged, and only sent to clients that follow events.
    Gap,
}

impl EventKind {
    /// All kinds that are logged, in the order in which they are documented.
    pub const ALL: [Self; 21] = [
        Self::MemberJoin,
        Self::MemberLeave,
        Self::MemberSuspect,
        Self::MemberAlive,
        Self::MemberDown,
        Self::MemberDeleted,
        Self::QuorumLost,
        Self::QuorumRegained,
        Self::LeaderChanged,
        Self::ManagerChanged,
        Self::AttributeChanged,
        Self::SecretRead,
        Self::ResyncStart,
        Self::ResyncDone,
        Self::EpochDecided,
        Self::VersionSkew,
        Self::DuplicateIdentity,
        Self::NetworkDown,
        Self::NetworkUp,
        Self::MachineChanged,
        Self::MachineDiscovered,
    ];

    /// Returns whether the event concerns another member. All members see such an event, but only one runs its hooks.
    pub const fn is_about_member(self) -> bool {
        use EventKind::{MemberAlive, MemberDeleted, MemberDown, MemberJoin, MemberLeave, MemberSuspect};

        matches!(self, MemberJoin | MemberLeave | MemberSuspect | MemberAlive | MemberDown | MemberDeleted)
    }

    /// Returns the kind's name, as in its JSON form.
    pub const fn word(self) -> &'static str {
        match self {
            Self::MemberJoin => "member-join",
            Self::MemberLeave => "member-leave",
            Self::MemberSuspect => "member-suspect",
            Self::MemberAlive => "member-alive",
            Self::MemberDown => "member-down",
            Self::MemberDeleted => "member-deleted",
            Self::QuorumLost => "quorum-lost",
            Self::QuorumRegained => "quorum-regained",
            Self::LeaderChanged => "leader-changed",
            Self::ManagerChanged => "manager-changed",
            Self::AttributeChanged => "attribute-changed",
            Self::SecretRead => "secret-read",
            Self::ResyncStart => "resync-start",
            Self::ResyncDone => "resync-done",
            Self::EpochDecided => "epoch-decided",
            Self::VersionSkew => "version-skew",
            Self::DuplicateIdentity => "duplicate-identity",
            Self::NetworkDown => "network-down",
            Self::NetworkUp => "network-up",
            Self::MachineChanged => "machine-changed",
            Self::MachineDiscovered => "machine-discovered",
            Self::Gap => "gap",
        }
    }

    /// Returns the kind with that name.
    pub fn from_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }
}

/// One event on this member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoggedEvent {
    /// `collective.event/1`.
    pub schema: EventSchema,
    /// The number of the event. Numbers grow with the time, so they keep their order across restarts and members.
    pub seq: u64,
    /// The member on which it happened, in a list of several members' events.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub seen_by: Option<MemberName>,
    /// The time, RFC 3339 UTC.
    pub time: String,
    /// The kind of event.
    pub kind: EventKind,
    /// The member that the event is about.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub member: Option<MemberName>,
    /// The node that the event is about.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub node: Option<NodeName>,
    /// The fencing token, for `manager-changed` and `machine-changed`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub token: Option<String>,
    /// The description for users.
    pub message: String,
    /// What was found, for `machine-changed`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub change: Option<StateChange>,
    /// How many attribute values the resync changed on this member, for `resync-done`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub values_changed: Option<u64>,
}

/// A new state of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StateChange {
    /// The monitor that found it, or `service.NAME`.
    pub monitor: String,
    /// The state.
    pub state: String,
    /// The previous state; none for the first poll.
    pub before: Option<String>,
    /// Additional detail from the monitor, such as the failed component.
    pub detail: String,
}

impl StateChange {
    /// Returns the state with its detail.
    pub fn words(&self) -> String {
        if self.detail.is_empty() { self.state.clone() } else { format!("{}: {}", self.state, self.detail) }
    }
}
