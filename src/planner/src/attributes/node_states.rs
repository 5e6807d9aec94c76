//! Answers queries for the last monitored states and the reservations of nodes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use collective_api::revision::STATE_INCOMPLETE;
use collective_api::{
    ArmedNodes, BOOT_MONITOR, KnownState, MachineStatus, MachineSummary, Machines, NodesInState, Refusal, Reservation,
    ReservedNodes, SERVICE_STATE, STATE_AWAITED, STATE_UNTRUSTED, call, severity_of_state,
};
use collective_db::internal_keys::{DEPLOYMENT, LAST_BOOT, RESERVATION_PREFIX, STATE_PREFIX};
use collective_db::{Entity, ReservationRecord};
use collective_nodes::attributes::{Scan, Scanned, Source};
use collective_nodes::machines::ignores_monitor;
use collective_nodes::noderange;
use collective_nodes::schema::{self, MONITOR, SERVICE};
use collective_types::name::{MemberName, NodeName};
use collective_types::time::{WallTime, millis, time_text};

use crate::attributes::state_records::{Polling, StateRecord, reservation_of};
use crate::lookups::snapshot::ReadSnapshot;
use crate::requests::Query;

/// The maximum number of nodes in one state for which the summary includes details.
const DETAILS_MAX: usize = 3;

impl Query for call::Machines {
    fn answer(&self, snapshot: &ReadSnapshot) -> Result<Self::Output, Refusal> {
        let nodes = self.nodes.as_deref();
        let each = self.each;

        let selected = nodes.map(|range| snapshot.nodes_or_all(Some(range))).transpose()?;
        let mut machines =
            Machines { stale: snapshot.is_stale_for(selected.as_deref().unwrap_or_default()), ..Machines::default() };
        let mut reader = StateReader::new(snapshot, selected.is_none());
        let selected = selected.unwrap_or_else(|| reader.nodes_with_states());
        let mut summary = Summary::default();
        let mut scan = Scan::new(&snapshot.values, StateReader::needs);
        for node in &selected {
            let known = reader.read(node, scan.read(node, snapshot.values.node_attributes(node)));
            if known.is_empty() && (each || !known.is_armed) {
                continue;
            }
            if each {
                machines.nodes.push(known.into_status(node, snapshot.polling_manager(node)));
            } else {
                // Only states go stale without a manager.
                let is_managed = !known.states.is_empty() && snapshot.polling_manager(node).is_some();
                summary.add(node, known, is_managed);
            }
        }
        let jobs = if nodes.is_none() && !each { snapshot.open_jobs() } else { Vec::new() };
        Ok(Machines { summary: MachineSummary { jobs, ..summary.finish(Named::All) }, ..machines })
    }
}

impl ReadSnapshot {
    /// Returns the manager of a node if it can run monitors and store their results. Otherwise the states are stale.
    pub(crate) fn polling_manager(&self, node: &NodeName) -> Option<&MemberName> {
        self.manager_name(node).filter(|name| !self.election.candidates.fitness(name).is_disabled())
    }

    pub(crate) fn manager_name(&self, node: &NodeName) -> Option<&MemberName> {
        Some(&self.election.roster.member(self.manager_of(node)?)?.name)
    }
}

/// What is stored about the monitors, services and reservations of one node.
#[derive(Default)]
pub(crate) struct NodeStates<'a> {
    /// The last state of each monitor and service; none before the first result.
    states: Vec<(Cow<'a, str>, Option<StateRecord>)>,
    /// The interval of each monitor in milliseconds; 0 if it is disabled.
    monitors: Vec<(&'a str, u64)>,
    pub(crate) reserved: Vec<Reservation>,
    /// Whether its next network boot starts an installer.
    is_armed: bool,
}

impl NodeStates<'_> {
    fn is_empty(&self) -> bool {
        self.states.is_empty() && self.monitors.is_empty() && self.reserved.is_empty()
    }

    /// Returns the last result of each service and of each monitor that is not disabled.
    pub(crate) fn results(&self) -> impl Iterator<Item = (&str, &str)> {
        let enabled = self.states.iter().filter(|(monitor, _)| !self.monitors.contains(&(monitor, 0)));
        enabled.filter_map(|(monitor, record)| Some((&**monitor, record.as_ref()?.state.as_str())))
    }

    fn into_status(self, node: &NodeName, manager: Option<&MemberName>) -> MachineStatus {
        let known = |record| match record {
            Some(StateRecord { since_ms, state, detail, .. }) => {
                KnownState { state, since: Some(time_text(WallTime(since_ms))), detail }
            }
            None => KnownState { state: STATE_AWAITED.to_owned(), since: None, detail: String::new() },
        };
        MachineStatus {
            node: node.clone(),
            manager: manager.cloned(),
            states: self.states.into_iter().map(|(monitor, record)| (monitor.into_owned(), known(record))).collect(),
            monitors: self.monitors.into_iter().map(|(monitor, every)| (monitor.to_owned(), every)).collect(),
            reserved: self.reserved,
        }
    }
}

/// Extracts [`NodeStates`] from the values that a [`Scan`] returns.
pub(crate) struct StateReader<'a> {
    snapshot: &'a ReadSnapshot,
    /// The nodes with concurrent records, by key. Listing them is only worthwhile if all nodes are read.
    contested: Option<BTreeMap<&'a str, BTreeSet<&'a NodeName>>>,
    /// The states that failed rollouts give to nodes, until these are read.
    of_jobs: BTreeMap<NodeName, Vec<(String, StateRecord)>>,
    /// The nodes that had to be omitted from the templates of other nodes, each with the time.
    omitted: BTreeMap<NodeName, u64>,
    /// The reservation in each record that was read, if it is in force. One command reserves many nodes alike.
    reservations: BTreeMap<Cow<'a, str>, Option<Reservation>>,
}

impl<'a> StateReader<'a> {
    pub(crate) fn new(snapshot: &'a ReadSnapshot, reads_all_nodes: bool) -> Self {
        let booted = if reads_all_nodes {
            snapshot.caches.booted.with_any(&snapshot.values, |attribute| attribute == LAST_BOOT)
        } else {
            Vec::new()
        };
        Self {
            snapshot,
            contested: reads_all_nodes.then(BTreeMap::new),
            of_jobs: snapshot.job_states(),
            omitted: snapshot.boot_data().omitted_nodes(&booted),
            reservations: BTreeMap::new(),
        }
    }

    /// Returns a superset of the nodes about which anything is known, in natural order.
    fn nodes_with_states(&self) -> Vec<NodeName> {
        let values = &self.snapshot.values;
        let mut nodes = self.snapshot.caches.with_states.with_any(values, Self::needs);
        if !self.of_jobs.is_empty() || !self.omitted.is_empty() {
            nodes.extend(self.of_jobs.keys().chain(self.omitted.keys()).filter(|it| values.node_exists(it)).cloned());
            nodes.sort();
            nodes.dedup();
        }
        nodes
    }

    /// Returns whether the scan must select an attribute.
    pub(crate) fn needs(attribute: &str) -> bool {
        [DEPLOYMENT, LAST_BOOT].contains(&attribute)
            || [MONITOR, SERVICE, STATE_PREFIX, RESERVATION_PREFIX].iter().any(|prefix| attribute.starts_with(prefix))
    }

    pub(crate) fn read(&mut self, node: &NodeName, values: &[Scanned<'a>]) -> NodeStates<'a> {
        let mut known = NodeStates::default();
        let has_service = values.iter().any(|(attribute, _)| attribute.starts_with(SERVICE));
        for (attribute, value) in values.iter().filter(|(_, value)| !value.is_empty()) {
            if let Some(monitor) = attribute.strip_prefix(MONITOR) {
                if has_service && ignores_monitor(&self.snapshot.values, node, attribute) {
                    continue;
                }
                let every = schema::time(value).map_or(0, millis);
                known.monitors.push((monitor, every));
                if every > 0 {
                    known.states.push((monitor.into(), None));
                }
            } else if let Some(service) = attribute.strip_prefix(SERVICE) {
                known.states.push((format!("{SERVICE_STATE}{service}").into(), None));
            }
        }
        for (attribute, value) in values {
            let Some(monitor) = attribute.strip_prefix(STATE_PREFIX) else { continue };
            let Some(record) = self.record(node, attribute, value) else { continue };
            match known.states.iter_mut().find(|(name, _)| name == monitor) {
                Some((_, state)) => *state = Some(record),
                // The definition of an action can enable its monitor for all nodes, without an attribute.
                None if !monitor.starts_with(SERVICE_STATE) => known.states.push((monitor.into(), Some(record))),
                None => {}
            }
        }
        for (_, text) in values.iter().filter(|(attribute, _)| attribute.starts_with(RESERVATION_PREFIX)) {
            let read = || ReservationRecord::parse_in_force(text, self.snapshot.time).map(reservation_of);
            known.reserved.extend(self.reservations.entry(text.clone()).or_insert_with(read).clone());
        }
        if values.iter().any(|(attribute, _)| *attribute == LAST_BOOT)
            && let Some(boot) = self.snapshot.boot_data().last_boot(node).filter(|boot| boot.is_untrusted)
        {
            let (state, since_ms) = (STATE_UNTRUSTED.to_owned(), boot.since_ms);
            let record = StateRecord { token: String::new(), since_ms, state, detail: String::new(), polling: None };
            known.states.push((BOOT_MONITOR.into(), Some(record)));
        } else if let Some(since_ms) = self.omitted.remove(node) {
            let record = StateRecord {
                token: String::new(),
                since_ms,
                state: STATE_INCOMPLETE.to_owned(),
                detail: String::new(),
                polling: None,
            };
            known.states.push((BOOT_MONITOR.into(), Some(record)));
        }
        let of_jobs = self.of_jobs.remove(node).into_iter().flatten();
        known.states.extend(of_jobs.map(|(job, record)| (job.into(), Some(record))));
        known.is_armed = values.iter().any(|(attribute, _)| *attribute == DEPLOYMENT)
            && self.snapshot.boot_data().armed(node).is_some();
        known
    }

    /// Returns the state record that counts. It is the visible one, unless two managers wrote concurrently.
    fn record(&mut self, node: &NodeName, key: &'a str, visible: &str) -> Option<StateRecord> {
        let values = &self.snapshot.values;
        let may_be_contested = self.contested.as_mut().is_none_or(|contested| {
            contested.entry(key).or_insert_with(|| values.contested(key).collect()).contains(node)
        });
        if may_be_contested {
            StateRecord::latest(&values.all(&Entity::Node(node.clone()), key))
        } else {
            serde_json::from_str(visible).ok()
        }
    }
}

/// Which states of a summary name their nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Named {
    All,
    /// Only those that need attention.
    Problems,
}

/// The nodes that one monitor found in the same state.
#[derive(Default)]
struct SameState<'a> {
    since_ms: Option<u64>,
    nodes: Vec<&'a str>,
    details: Vec<String>,
    paused: usize,
}

/// Builds a [`MachineSummary`], node by node.
#[derive(Default)]
pub(crate) struct Summary<'a> {
    /// By monitor, whether the nodes lack a manager, and state.
    states: BTreeMap<(Cow<'a, str>, bool, Cow<'a, str>), SameState<'a>>,
    reserved: BTreeMap<Reservation, Vec<&'a str>>,
    armed: Vec<&'a str>,
}

impl<'a> Summary<'a> {
    pub(crate) fn add(&mut self, node: &'a NodeName, known: NodeStates<'a>, is_managed: bool) {
        for (monitor, record) in known.states {
            if known.monitors.contains(&(&monitor, 0)) {
                continue;
            }
            let is_paused = record.as_ref().is_some_and(|record| record.polling() == Polling::LoginPaused);
            let (state, since_ms, detail) = match record {
                Some(StateRecord { since_ms, state, detail, .. }) => (state.into(), Some(since_ms), detail),
                None => (STATE_AWAITED.into(), None, String::new()),
            };
            let same = self.states.entry((monitor, !is_managed, state)).or_default();
            same.since_ms = same.since_ms.max(since_ms);
            same.nodes.push(node.as_str());
            same.paused += usize::from(is_paused);
            if !detail.is_empty() && same.details.len() < DETAILS_MAX {
                same.details.push(format!("{node}: {detail}"));
            }
        }
        if known.is_armed {
            self.armed.push(node.as_str());
        }
        for reservation in known.reserved {
            self.reserved.entry(reservation).or_default().push(node.as_str());
        }
    }

    pub(crate) fn finish(self, named: Named) -> MachineSummary {
        let mut summary = MachineSummary::default();
        for ((monitor, is_unmanaged, state), same) in self.states {
            let is_named = named == Named::All || severity_of_state(&state).is_some();
            summary.states.push(NodesInState {
                monitor: monitor.into_owned(),
                state: state.into_owned(),
                watched: !is_unmanaged,
                since: same.since_ms.map(|since| time_text(WallTime(since))),
                nodes: same.nodes.len(),
                folded: if is_named { noderange::fold(same.nodes) } else { String::new() },
                details: same.details,
                paused: NonZeroUsize::new(same.paused),
            });
        }
        for (reservation, nodes) in self.reserved {
            summary.reserved.push(ReservedNodes { reservation, nodes: nodes.len(), folded: noderange::fold(nodes) });
        }
        if !self.armed.is_empty() {
            summary.armed = Some(ArmedNodes { nodes: self.armed.len(), folded: noderange::fold(self.armed) });
        }
        summary
    }
}
