//! The overview of all nodes by rack, which the daemon reads for its dashboard and to detect outages.

use collective_types::name::{GroupName, MemberName, NodeName, SiteName};

use super::MachineSummary;

/// All nodes by rack, with their conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overview {
    /// The racks, in natural order of room, row and name.
    pub racks: Vec<Rack>,
    /// The monitored states and the reservations. Only states that need attention name their nodes.
    pub summary: MachineSummary,
    /// The names of all groups.
    pub groups: Vec<GroupName>,
    /// The OS deployments that are armed, or have ended within the last day.
    pub deployments: Vec<crate::Deployment>,
}

impl Overview {
    /// Returns all nodes, rack by rack.
    pub fn nodes(&self) -> impl Iterator<Item = &RackedNode> {
        self.racks.iter().flat_map(|rack| &rack.nodes)
    }
}

/// The nodes that have the same `location.room`, `location.row` and `location.rack`. Each is empty if it is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rack {
    /// The room.
    pub room: String,
    /// The row.
    pub row: String,
    /// The name of the rack.
    pub name: String,
    /// The nodes, in natural order.
    pub nodes: Vec<RackedNode>,
}

/// One node of a [`Rack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RackedNode {
    /// The name.
    pub name: NodeName,
    /// The lowest rack unit that it occupies; none if `location.u` is not a number.
    pub unit: Option<u8>,
    /// Its height in rack units, at least 1.
    pub height: u8,
    /// Its overall condition.
    pub condition: Condition,
    /// Whether it has a reservation.
    pub is_reserved: bool,
    /// Its manager; none if it has none, or if this member cannot know.
    pub manager: Option<MemberName>,
    /// The site that owns it.
    pub site: Option<SiteName>,
    /// The name and the last state of each of its monitors and services.
    pub states: Vec<(String, String)>,
    /// The phase of its entry in [`Overview::deployments`].
    pub deployment: Option<crate::Phase>,
    /// The member that managed it last, if it should have a manager and none is known.
    pub lost_manager: Option<MemberName>,
}

/// The overall condition of a node. The most urgent one sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// A monitor or a service reports a critical state.
    Critical,
    /// It should have a manager, and has none.
    Unmanaged,
    /// A monitor reports a warning, or gets no answer.
    Warning,
    /// The member has no quorum or is resyncing, so it does not know.
    Unknown,
    /// It is powered off.
    Off,
    /// Its health is polled, and no monitor reports a problem.
    Ok,
    /// No monitor reports a problem, but its health is not polled.
    Unmonitored,
}
