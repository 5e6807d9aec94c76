//! The JSON formats of the last monitored states of nodes and of their reservations.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::checks::Check;
use super::consoles::CONSOLE_ACTION;
use super::deployments::{BOOT_MONITOR, STATE_UNTRUSTED};
use super::jobs::JOB_STATE;
use super::refusal::{ErrorCode, Refusal};
use super::responses::{Health, MachinesSchema};
use crate::revision::STATE_INCOMPLETE;

/// The state of a machine that does not answer, or whose monitor fails.
pub const STATE_UNKNOWN: &str = "unknown";
/// The placeholder for the state of a node that has not been polled yet.
pub const STATE_AWAITED: &str = "not looked at yet";
/// The action that pings a node.
pub const ALIVE_ACTION: &str = "alive";
/// The state of `alive` for a node that does not answer.
pub const STATE_NO_PING: &str = "no_ping";
/// The start of the detail of an unknown state while polling is paused after a rejected BMC login.
pub const LOGIN_PAUSED: &str = "login rejected, paused";
/// The beginning of the name under which the state of a service is kept, beside those of monitors.
pub const SERVICE_STATE: &str = "service.";
/// The longest noderange in the message of a health check.
const RANGE_BYTES_MAX: usize = 80;

/// What is known about machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Machines {
    /// `collective.machines/1`.
    pub schema: MachinesSchema,
    /// Whether this was answered without quorum.
    pub stale: bool,
    /// The nodes that have a monitor, a service or a reservation, if a list of single nodes was requested.
    pub nodes: Vec<MachineStatus>,
    /// A summary that groups nodes by state, unless a list of single nodes was requested.
    pub summary: MachineSummary,
}

/// What is known about one machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MachineStatus {
    /// The node.
    pub node: NodeName,
    /// Its manager. Without one, the node is not polled and its states may be stale.
    pub manager: Option<MemberName>,
    /// Its last states, by monitor or service.
    pub states: BTreeMap<String, KnownState>,
    /// The polling interval that its attributes set for each monitor, in milliseconds; 0 disables polling.
    pub monitors: BTreeMap<String, u64>,
    /// Its reservations.
    pub reserved: Vec<Reservation>,
}

/// The last state that a monitor found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KnownState {
    /// The state, such as `off` or `critical`.
    pub state: String,
    /// When the state was first observed, RFC 3339 UTC; none if the node has not been polled.
    pub since: Option<String>,
    /// Additional detail from the monitor, such as the failed component.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// A reservation, which blocks actions that change a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Reservation {
    /// Since when, RFC 3339 UTC.
    pub since: String,
    /// Until when; none for an action under way.
    pub until: Option<String>,
    /// Who made it, as `user@member`.
    pub by: String,
    /// The reason as it was typed, or the action with its arguments.
    pub reason: String,
}

impl Reservation {
    /// Returns the error for an action that this reservation blocks.
    pub fn refusal(&self) -> Refusal {
        let Self { since, until, by, reason } = self;
        let (message, hint) = match until {
            None => (
                format!("{reason} is already running, started by {by} at {since}"),
                "wait for it to finish, or override with --anyway; to check: collective reserve",
            ),
            Some(until) => (
                format!("reserved by {by} since {since}, until {until}: {reason}"),
                "contact the user who reserved it, or override with --anyway",
            ),
        };
        Refusal { needs_flag: true, ..Refusal::new(ErrorCode::NeedsForce, message, hint) }
    }
}

/// The states and reservations of many machines.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MachineSummary {
    /// One entry for each state of each monitor.
    pub states: Vec<NodesInState>,
    /// One entry for each reservation, the oldest first.
    pub reserved: Vec<ReservedNodes>,
    /// The nodes whose next network boot starts an installer, if there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub armed: Option<ArmedNodes>,
    /// The running and paused jobs, and failed rollouts that are not closed, the oldest first.
    /// They are listed only in the summary of all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<crate::JobProgress>,
}

/// Nodes with an armed deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArmedNodes {
    /// Their number.
    pub nodes: usize,
    /// Their names, as a noderange.
    pub folded: String,
}

impl MachineSummary {
    /// Returns whether no machine has a state, a reservation or an armed deployment, and no job is unfinished.
    pub fn is_empty(&self) -> bool {
        self.states.is_empty() && self.reserved.is_empty() && self.armed.is_none() && self.jobs.is_empty()
    }

    /// Returns the states that need attention and are not stale, the critical ones first.
    pub fn troubles(&self) -> Vec<&NodesInState> {
        let mut troubles: Vec<_> = self.states.iter().filter(|it| it.watched && it.severity().is_some()).collect();
        troubles.sort_by_key(|found| (found.severity() != Some("critical"), found.state != "warning"));
        troubles
    }

    /// Returns a health check for each of the [`Self::troubles`] that is about a service, such as a virtual IP, or
    /// about drift.
    pub fn service_checks(&self) -> Vec<Health> {
        self.troubles().into_iter().filter_map(NodesInState::health_check).collect()
    }
}

/// The machines that a monitor found in one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodesInState {
    /// The monitor, or `service.NAME`.
    pub monitor: String,
    /// The state.
    pub state: String,
    /// Whether they have a manager that still polls them.
    pub watched: bool,
    /// When the last of them came into this state.
    pub since: Option<String>,
    /// Their number.
    pub nodes: usize,
    /// Their names, as a noderange.
    pub folded: String,
    /// The monitor's detail for the first of these nodes, as `NODE: DETAIL`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
    /// For how many of them polling is paused because the BMC rejected the login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<NonZeroUsize>,
}

/// Returns whether the exit status of an action is its verdict: 0 OK, 1 warning, 2 critical, 3 unknown.
pub fn gives_verdict(action: &str) -> bool {
    ["health", crate::BIOS_DRIFT_ACTION, crate::FIRMWARE_DRIFT_ACTION].contains(&action)
}

impl crate::Status {
    /// Adds the states of nodes, and the health checks that follow from them. The core omits both, because they need a
    /// scan.
    pub fn add_machines(&mut self, machines: MachineSummary) {
        self.health.extend(machines.service_checks());
        self.machines = machines;
    }
}

/// Returns `critical` or `warning` for a state that needs attention.
pub fn severity_of_state(state: &str) -> Option<&'static str> {
    match state {
        "critical" | "failed" => Some("critical"),
        "warning" | STATE_NO_PING | STATE_UNKNOWN | STATE_UNTRUSTED | STATE_INCOMPLETE => Some("warning"),
        _ => None,
    }
}

impl NodesInState {
    /// Returns `critical` or `warning` if the state needs attention.
    pub fn severity(&self) -> Option<&'static str> {
        severity_of_state(&self.state)
    }

    /// Returns whether this is the state of a service, and not that of a monitor.
    pub fn is_service(&self) -> bool {
        self.monitor.starts_with(SERVICE_STATE)
    }

    /// Returns whether it is among the [`MachineSummary::service_checks`].
    pub fn has_health_check(&self) -> bool {
        self.health_check().is_some()
    }

    fn health_check(&self) -> Option<Health> {
        let drift = match self.monitor.as_str() {
            crate::BIOS_DRIFT_ACTION => Some(Check::BiosDrift),
            crate::FIRMWARE_DRIFT_ACTION => Some(Check::FirmwareDrift),
            _ => None,
        };
        if let Some(check) = drift {
            return (self.state == "warning").then(|| check.finding(self.sentence(), self.command()));
        }

        let service = self.monitor.strip_prefix(SERVICE_STATE)?;
        let (check, state) = if self.severity()? == "critical" {
            (Check::ServiceDown, "is down")
        } else {
            (Check::ServiceWarning, "has a warning")
        };
        let nodes = if self.folded.len() <= RANGE_BYTES_MAX {
            noderange::with_dashes(&self.folded)
        } else {
            count(self.nodes, "node")
        };
        let reason = self.details.first().map(|detail| format!("; {detail}")).unwrap_or_default();
        let message = format!("the service {service} of {nodes} {state}{reason}");
        Some(check.finding(message, self.command()))
    }

    /// Returns a sentence that says how many machines are in the state.
    pub fn sentence(&self) -> String {
        let (machines, monitor) = (count(self.nodes, "node"), &self.monitor);
        let (is, does) = if self.nodes == 1 { ("is", "does") } else { ("are", "do") };
        if let Some(job) = monitor.strip_prefix(JOB_STATE) {
            let outcome = if self.state == STATE_UNKNOWN { "has an unknown outcome" } else { "has failed" };
            return format!("job {job} {outcome} on {machines}");
        }
        match (&**monitor, &*self.state) {
            ("power", "on" | "off") => format!("{machines} {is} {}", self.state),
            ("health", "critical") => format!("{machines} {is} in critical health"),
            ("health", "warning") => {
                format!("{machines} {} a health warning", if self.nodes == 1 { "has" } else { "have" })
            }
            (crate::BIOS_DRIFT_ACTION, "warning") => {
                format!("the BIOS settings of {machines} are not the desired ones")
            }
            (crate::FIRMWARE_DRIFT_ACTION, "warning") => {
                format!("the firmware of {machines} differs from its baseline")
            }
            (BOOT_MONITOR, STATE_UNTRUSTED) => format!("{machines} got no secrets after an unattended boot"),
            (BOOT_MONITOR, STATE_INCOMPLETE) => format!("the attributes of {machines} break a template of other nodes"),
            (_, STATE_NO_PING) => format!("{machines} {does} not respond to ping"),
            (_, STATE_UNKNOWN) => match self.paused.map(NonZeroUsize::get) {
                None => format!("{monitor} polling failed for {machines}"),
                Some(_) if monitor == CONSOLE_ACTION => {
                    format!("console logging is paused for {machines} after a rejected BMC login")
                }
                Some(all) if all == self.nodes => {
                    format!("{monitor} polling is paused for {machines} after a rejected BMC login")
                }
                Some(some) => {
                    format!("{monitor} polling failed for {machines}, {some} of them because of a rejected BMC login")
                }
            },
            (_, state) => format!("{monitor} reports {state} for {machines}"),
        }
    }

    /// Returns the command that lists the machines with their details.
    pub fn command(&self) -> String {
        if self.monitor == BOOT_MONITOR {
            return "collective deploy".to_owned();
        }
        if let Some(job) = self.monitor.strip_prefix(JOB_STATE) {
            return format!("collective jobs show {job}");
        }
        format!("collective node list -l --state {}={}", self.monitor, self.state)
    }

    /// Returns the state, marked as stale if the nodes are not being polled.
    pub fn words(&self) -> String {
        match self.since {
            Some(_) if !self.watched => format!("{} (stale)", self.state),
            _ => self.state.clone(),
        }
    }
}

/// The machines of one reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReservedNodes {
    /// The reservation.
    pub reservation: Reservation,
    /// Their number.
    pub nodes: usize,
    /// Their names, as a noderange.
    pub folded: String,
}
