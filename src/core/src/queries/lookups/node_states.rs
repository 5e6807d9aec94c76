//! Answers queries for the last monitored states and the reservations of nodes.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use collective_api::{
    KnownState, LOGIN_PAUSED, MachineStatus, MachineSummary, Machines, NodesInState, Refusal, Reservation,
    ReservedNodes, SERVICE_STATE, STATE_AWAITED, Standing,
};
use collective_db::ReservationRecord;
use collective_nodes::schema::{self, MONITOR, SERVICE};
use collective_types::name::NodeName;
use collective_types::time::{WallTime, millis, time_text};

use super::fold;
use super::snapshot::ReadSnapshot;
use crate::data::node_states::reservation_of;
use crate::data::node_states::{StateRecord, family};

/// For how many machines in one state the summary has the details.
const DETAILS_MAX: usize = 3;

impl ReadSnapshot {
    /// Answers [`Request::Machines`](collective_api::Request::Machines).
    pub(super) fn machines(&self, nodes: Option<&str>, each: bool) -> Result<Machines, Refusal> {
        let nodes: Vec<_> = self.nodes_or_all(nodes)?.into_iter().filter_map(|node| self.machine(node)).collect();
        let machines = Machines { stale: self.standing != Standing::Seated, ..Machines::default() };
        Ok(if each { Machines { nodes, ..machines } } else { Machines { summary: summary(nodes), ..machines } })
    }

    /// Returns what is known about a machine; none if that is nothing.
    fn machine(&self, node: NodeName) -> Option<MachineStatus> {
        let every = |(name, value): (&str, &str)| (name.to_owned(), schema::time(value).map_or(0, millis));
        let monitors: BTreeMap<_, _> = family(&self.values, &node, MONITOR).into_iter().map(every).collect();
        let services = family(&self.values, &node, SERVICE).into_keys().map(|name| format!("{SERVICE_STATE}{name}"));
        let watching = monitors.iter().filter(|(_, every)| **every > 0).map(|(name, _)| name.clone());
        let awaited = || KnownState { state: STATE_AWAITED.to_owned(), since: None, detail: String::new() };
        let mut states: BTreeMap<_, _> = watching.chain(services).map(|name| (name, awaited())).collect();
        for (name, StateRecord { since_ms, state, detail, .. }) in StateRecord::all_of(&self.values, &node) {
            // The file of an action may let it watch all nodes.
            if states.contains_key(name) || !name.starts_with(SERVICE_STATE) {
                states
                    .insert(name.to_owned(), KnownState { state, since: Some(time_text(WallTime(since_ms))), detail });
            }
        }
        let reserved = ReservationRecord::in_force(&self.values, &node, self.time).map(reservation_of);
        let reserved: Vec<_> = reserved.collect();
        if states.is_empty() && monitors.is_empty() && reserved.is_empty() {
            return None;
        }
        let manager = self.manager_of(&node).and_then(|id| Some(self.election.roster.member(id)?.name.clone()));
        Some(MachineStatus { node, manager, states, monitors, reserved })
    }
}

/// The nodes that one monitor found in the same state.
#[derive(Default)]
struct SameState {
    since: Option<String>,
    nodes: Vec<NodeName>,
    details: Vec<String>,
    paused: usize,
}

fn summary(machines: Vec<MachineStatus>) -> MachineSummary {
    let mut states: BTreeMap<_, SameState> = BTreeMap::new();
    let mut reserved: BTreeMap<Reservation, Vec<NodeName>> = BTreeMap::new();
    for machine in machines {
        let is_on = |(monitor, _): &(String, _)| machine.monitors.get(monitor) != Some(&0);
        for (monitor, KnownState { state, since, detail }) in machine.states.into_iter().filter(is_on) {
            let SameState { since: latest, nodes, details, paused } =
                states.entry((monitor, machine.manager.is_none(), state)).or_default();
            *latest = since.max(latest.take());
            nodes.push(machine.node.clone());
            *paused += usize::from(detail.starts_with(LOGIN_PAUSED));
            if !detail.is_empty() && details.len() < DETAILS_MAX {
                details.push(format!("{}: {detail}", machine.node));
            }
        }
        machine.reserved.into_iter().for_each(|one| reserved.entry(one).or_default().push(machine.node.clone()));
    }
    let in_state =
        |((monitor, is_unwatched, state), SameState { since, nodes, details, paused }): ((_, bool, _), _)| {
            NodesInState {
                monitor,
                state,
                watched: !is_unwatched,
                since,
                nodes: nodes.len(),
                folded: fold(&nodes),
                details,
                paused: NonZeroUsize::new(paused),
            }
        };
    let of =
        |(reservation, nodes): (_, Vec<_>)| ReservedNodes { reservation, nodes: nodes.len(), folded: fold(&nodes) };
    MachineSummary {
        states: states.into_iter().map(in_state).collect(),
        reserved: reserved.into_iter().map(of).collect(),
    }
}
