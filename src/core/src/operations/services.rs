//! Decides when services, such as virtual IPs, start and stop on the manager of a node. One member runs each at a time.
//!
//! ```text
//!   the election names another member ─> stop ─> "stopped" is written, the node released ─> the next one starts now
//!   the lease ends, or the daemon     ─> stop, during the failover                       ─> the next one waits first
//! ```
//! A partitioned member cannot report that it has stopped a service, so the next manager waits for that long (R15).
//!
//! A service that fails is stopped and started again. If it keeps failing, its node moves (`service_failover.rs`).
//! A virtual IP that several nodes have runs for only one of them (`virtual_ips.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::SERVICE_STATE;
use collective_db::internal_keys::SERVICES_STOPPED;
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes;
use collective_nodes::schema::{self, SERVICE, SERVICE_TIMEOUT};
use collective_planner::attributes::state_records::family;
use collective_planner::lookups::some_of;
use collective_types::manager_record::FencingToken;
use collective_types::name::NodeName;
use collective_types::safeguards::SERVICES_STOP_FIRST;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::event::{Effect, InvocationId, Service, ServiceNews};
use crate::leases::Leases;
use crate::operations::service_failover::{fail_over, reset_backoff};
use crate::operations::states::{Found, States};
use crate::operations::virtual_ips::{Contention, VirtualIps};
use crate::ownership::Ownership;
use crate::ownership::workload::Workload;

/// Maximum number of nodes for which a member runs services. All of them must stop quickly when it is partitioned.
const NODES_MAX: usize = 64;
/// After how many failures in a row a service fails over to another member.
const FAILURES_MAX: u32 = 3;
/// How long a service waits after a failed start, until it has failed that often.
const RETRY_SOON: Duration = Duration::from_secs(1);
/// How long it waits after further failures, and after a failed stop.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The services of the nodes that this member manages, or has just managed.
#[derive(Debug, Default)]
pub(crate) struct Services {
    by_node: BTreeMap<NodeName, NodeServices>,
    /// When this member last began to manage any node.
    last_acquired_at: Instant,
    /// The services that may not run, each with the reason, until that is stored as their state.
    refused: Vec<(NodeName, String, String)>,
    /// The virtual IPs of all nodes; `None` until this member manages a service.
    vips: Option<VirtualIps>,
    /// The services whose virtual IP belongs to another node.
    blocked: BTreeMap<NodeName, BTreeSet<String>>,
    /// The nodes that are due for a failover.
    failing: BTreeSet<NodeName>,
    /// The nodes whose services have just become healthy, or have other values.
    recovered: BTreeSet<NodeName>,
}

/// The services of one node.
#[derive(Debug, Default)]
struct NodeServices {
    /// The services that should run, as the value for each hook.
    wanted: BTreeMap<String, String>,
    running: BTreeMap<String, Running>,
    /// When the former manager's grace period for stopping the services ends.
    free_at: Instant,
    /// When the grace period ends in which another node must stop the same virtual IP.
    uncontested_at: Instant,
    /// When each failed service is retried.
    again_at: BTreeMap<String, Instant>,
    /// Whether the node is released once all have stopped.
    is_leaving: bool,
    /// Whether it leaves because this member is unfit. Nobody has then accepted the risk of a failed stop.
    needs_confirmed_stop: bool,
    /// Whether a stop has failed, and the node stays until a retry succeeds.
    is_stuck: bool,
    /// How often each has failed in a row.
    failures: BTreeMap<String, u32>,
    /// The names and values of those whose stop failed. They may still be running here.
    unstopped: BTreeSet<(String, String)>,
}

impl NodeServices {
    /// Counts a failure of a service and schedules its next start, after `pause` unless it keeps failing.
    fn count_failure(&mut self, name: &str, now: Instant, pause: Duration) {
        let failures = self.failures.entry(name.to_owned()).or_default();
        *failures = failures.saturating_add(1);
        let pause = if *failures < FAILURES_MAX { pause } else { AGAIN_AFTER };
        self.again_at.insert(name.to_owned(), now + pause);
    }

    /// Records the end of a service, and whether its hook stopped it.
    fn on_ended(&mut self, name: &str, is_stopped: bool, now: Instant) {
        let Some(Running { value, until, phase, .. }) = self.running.remove(name) else { return };
        if is_stopped {
            self.unstopped.remove(&(name.to_owned(), value));
        } else if until.is_none() || matches!(phase, Phase::Started | Phase::Stable) {
            self.unstopped.insert((name.to_owned(), value));
            self.again_at.insert(name.to_owned(), now + AGAIN_AFTER);
        } else if phase == Phase::Starting {
            // The hook could not be run at all.
            self.count_failure(name, now, RETRY_SOON);
        }
    }

    /// Returns whether a service that has ended is due for a failover. That is unsafe while one may still be running
    /// here.
    fn needs_failover(&self, name: &str) -> bool {
        self.unstopped.is_empty() && self.failures.get(name).is_some_and(|failures| *failures >= FAILURES_MAX)
    }

    fn must_retry_stop(&self) -> bool {
        self.needs_confirmed_stop && !self.unstopped.is_empty()
    }

    fn is_healthy(&self) -> bool {
        self.wanted.keys().all(|name| self.running.get(name).is_some_and(|running| running.phase == Phase::Stable))
    }
}

/// The phase of a service since its last start began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting,
    StartFailed,
    Started,
    Stable,
}

/// A service from before its start until after its stop.
#[derive(Debug)]
struct Running {
    id: InvocationId,
    value: String,
    /// Its deadline; none once it is being stopped.
    until: Option<Instant>,
    phase: Phase,
}

impl Services {
    /// Returns whether a node is released as soon as its services have stopped.
    pub(crate) fn is_leaving(&self, node: &NodeName) -> bool {
        self.by_node.get(node).is_some_and(|of_node| of_node.is_leaving)
    }

    /// Removes the services whose virtual IP belongs to another node from `wanted`. Returns the remaining ones that
    /// another node may still be running.
    fn resolve_contention<'a>(
        &mut self,
        cx: &Context,
        values: &Values,
        node: &NodeName,
        wanted: &mut BTreeMap<&'a str, &'a str>,
    ) -> Vec<&'a str> {
        let was_blocked = self.blocked.remove(node).unwrap_or_default();
        let mut contested = Vec::new();
        for name in Vec::from_iter(wanted.keys().copied()) {
            let vips = self.vips.get_or_insert_with(|| VirtualIps::new(values, &cx.roster));
            match vips.contention(node, name) {
                Some(Contention::Loses(rival)) => {
                    wanted.remove(name);
                    self.blocked.entry(node.clone()).or_default().insert(name.to_owned());
                    self.refused.push((node.clone(), name.to_owned(), format!("{rival} has the same virtual IP")));
                }
                None if !was_blocked.contains(name) => {}
                _ => contested.push(name),
            }
        }
        contested
    }

    /// Schedules a review of the nodes whose virtual IPs may have gained or lost a rival.
    fn review_rivals(&mut self, cx: &mut Context) {
        let Some(vips) = &mut self.vips else { return };
        let changes = std::mem::take(&mut vips.changes);
        if changes.has_gained {
            cx.changed.nodes.extend(self.by_node.keys().cloned());
        }
        if changes.has_lost {
            cx.changed.nodes.extend(self.blocked.keys().cloned());
        }
    }
}

impl Workload for Services {
    fn on_acquired(&mut self, now: Instant) {
        self.last_acquired_at = now;
    }

    /// Reads which services a node should have, if this member manages it.
    fn review(&mut self, cx: &Context, data: &Data, node: &NodeName, token: Option<FencingToken>) {
        let values = data.documents.values();
        if let Some(vips) = &mut self.vips {
            vips.update(values, &cx.roster, node);
        }
        let Some(token) = token else {
            self.blocked.remove(node);
            return;
        };
        let mut wanted = family(values, node, SERVICE);
        let contested = self.resolve_contention(cx, values, node, &mut wanted);
        let Services { by_node, last_acquired_at, refused, recovered, .. } = self;
        if !by_node.contains_key(node) && (wanted.is_empty() || by_node.len() >= NODES_MAX) {
            let why = || format!("a member can run services for at most {NODES_MAX} nodes");
            return refused.extend(wanted.into_keys().map(|name| (node.clone(), name.to_owned(), why())));
        }
        let of_node = by_node.entry(node.clone()).or_default();
        let timing = cx.roster.longest_timing();
        let given = attributes::effective(values, node, SERVICE_TIMEOUT);
        let wait = given.and_then(|given| schema::time(given.value)).unwrap_or(timing.stop_time());
        if contested.iter().any(|name| of_node.wanted.get(*name).map(String::as_str) != wanted.get(name).copied()) {
            // The manager of the other node learns of the change, or its lease expires.
            of_node.uncontested_at = cx.now.boot + timing.lease() * 2 + wait;
        }
        if of_node.wanted.is_empty() && of_node.running.values().all(|running| running.until.is_none()) {
            // R15: the former manager may only begin to stop them now.
            of_node.free_at = *last_acquired_at + SERVICES_STOP_FIRST.prefers(wait, || Duration::ZERO);
        }
        // R15: the previous manager has confirmed the stop, so no wait is needed.
        if has_stopped_before(data, node, token) {
            of_node.free_at = Instant::ZERO;
        }
        let wanted: BTreeMap<_, _> =
            wanted.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        if of_node.wanted != wanted {
            if !of_node.wanted.is_empty() {
                recovered.insert(node.clone());
            }
            of_node.again_at.clear();
            of_node.failures.clear();
            of_node.wanted = wanted;
        }
    }

    /// Reports why none of a node's services may run.
    fn on_token_delayed(&mut self, data: &Data, node: &NodeName) {
        let why = "waiting for an action to end, because the node needs a new token";
        let names = family(data.documents.values(), node, SERVICE).into_keys();
        self.refused.extend(names.map(|name| (node.clone(), name.to_owned(), why.to_owned())));
    }

    /// Begins to stop the services of a node that goes to another member. Returns false if none runs.
    fn leave(&mut self, cx: &Context, node: &NodeName) -> bool {
        let Some(of_node) = self.by_node.get_mut(node) else { return false };
        of_node.needs_confirmed_stop |= cx.fitness.is_disabled();
        of_node.is_leaving |= !of_node.running.is_empty() || of_node.must_retry_stop();
        of_node.is_leaving
    }

    /// Records that this member does not manage a node any more. [`Effect::Cease`] stops its services.
    fn on_ceased(&mut self, node: &NodeName) {
        let Some(NodeServices { mut running, .. }) = self.by_node.remove(node) else { return };
        running.values_mut().for_each(|running| running.until = None);
        self.by_node.insert(node.clone(), NodeServices { running, ..NodeServices::default() });
    }

    /// Returns when the next waiting service may start.
    fn next_due(&self, now: Instant) -> Option<Instant> {
        let of = |of_node: &NodeServices| {
            let times = of_node.again_at.values().copied().chain([of_node.free_at, of_node.uncontested_at]);
            times.filter(|at| *at > now).min()
        };
        self.by_node.values().filter_map(of).min()
    }
}

impl Services {
    /// Stops the services that are not wanted, starts those that are, and releases the nodes that waited for a stop.
    pub(crate) fn update(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        ownership: &mut Ownership,
        states: &mut States,
    ) {
        self.review_rivals(cx);
        for (node, name, why) in std::mem::take(&mut self.refused) {
            states.note(cx, node, format!("{SERVICE_STATE}{name}"), Some(Found::new("failed", &why)));
        }
        for node in std::mem::take(&mut self.recovered) {
            reset_backoff(cx, data, ownership, &node);
        }
        for node in std::mem::take(&mut self.failing) {
            fail_over(cx, leases, data, ownership, &node);
        }
        for node in self.by_node.keys().cloned().collect::<Vec<_>>() {
            let Some(mut of_node) = self.by_node.remove(&node) else { continue };
            let NodeServices { wanted, running, is_leaving, .. } = &mut of_node;
            for (name, running) in running {
                if (*is_leaving || wanted.get(name) != Some(&running.value)) && running.until.take().is_some() {
                    cx.out.push(Effect::Extend { id: running.id, until: cx.now.boot });
                }
            }
            // After a stop that failed, the node stays for a while: only its manager can store and announce that.
            let is_in_doubt = !of_node.unstopped.is_empty();
            let is_reported = !is_in_doubt || of_node.again_at.values().all(|at| *at <= cx.now.boot);
            if of_node.is_leaving && of_node.must_retry_stop() {
                retry_stops(cx, ownership, &node, &mut of_node);
                self.by_node.insert(node, of_node);
            } else if of_node.is_leaving && of_node.running.is_empty() && is_reported {
                self.release_stopped(cx, leases, data, ownership, &node, is_in_doubt);
            } else if of_node.is_leaving || !(of_node.wanted.is_empty() && of_node.running.is_empty()) {
                self.start(cx, leases, ownership, &node, &mut of_node);
                self.by_node.insert(node, of_node);
            }
        }
    }

    /// Returns whether a node stays here only because its service cannot be stopped.
    pub(crate) fn is_stuck(&self, node: &NodeName) -> bool {
        self.by_node.get(node).is_some_and(|of_node| of_node.is_stuck)
    }

    /// Names those nodes; none if there are none.
    pub(crate) fn stuck_nodes(&self) -> Option<String> {
        let stuck = self.by_node.iter().filter(|(_, of_node)| of_node.is_stuck);
        let nodes: Vec<_> = stuck.map(|(node, _)| node.clone()).collect();
        (!nodes.is_empty()).then(|| some_of(&nodes))
    }

    fn start(
        &self,
        cx: &mut Context,
        leases: &Leases,
        ownership: &Ownership,
        node: &NodeName,
        of_node: &mut NodeServices,
    ) {
        let now = cx.now.boot;
        // R5: checked at the moment of the start.
        let until = ownership.acts_until(cx, leases, node).filter(|until| Ownership::is_renewed(cx, *until));
        let (Some(until), Some(token)) = (until, ownership.token(node)) else { return };
        if of_node.is_leaving || ownership.awaits_name_check(node) || of_node.free_at.max(of_node.uncontested_at) > now
        {
            return;
        }
        for (name, value) in &of_node.wanted {
            if of_node.running.contains_key(name) || of_node.again_at.get(name).is_some_and(|at| *at > now) {
                continue;
            }
            // It may still be stopping under the former name of the node.
            let is_stopping = |other: &Running| other.value == *value && other.until.is_none();
            if self.by_node.values().any(|other| other.running.get(name).is_some_and(is_stopping)) {
                continue;
            }
            let id = InvocationId(cx.next_number());
            of_node
                .running
                .insert(name.clone(), Running { id, value: value.clone(), until: Some(until), phase: Phase::Starting });
            let service =
                Service { node: node.clone(), name: name.clone(), value: value.clone(), token: token.to_string() };
            cx.out.push(Effect::Serve { id, service, until });
        }
    }

    /// Releases a node whose services have ended, and spares the next manager the wait.
    fn release_stopped(
        &mut self,
        cx: &mut Context,
        leases: &mut Leases,
        data: &mut Data,
        ownership: &mut Ownership,
        node: &NodeName,
        is_in_doubt: bool,
    ) {
        let entity = Entity::Node(node.clone());
        if let Some(token) = ownership.token(node)
            && !is_in_doubt
            && data.documents.entity(&entity).is_some()
        {
            let put = Put { entity, attribute: SERVICES_STOPPED.into(), value: Some(token.term.to_string()) };
            data.write_in_background(cx, vec![put]);
        }
        ownership.give_up(cx, leases, self, node);
        // The election may name this member again by now.
        cx.changed.nodes.insert(node.clone());
    }

    /// Moves the deadlines of services after the lease was renewed.
    pub(crate) fn extend(&mut self, cx: &mut Context, leases: &Leases, ownership: &Ownership) {
        let renewed: Vec<_> = self.by_node.keys().map(|node| ownership.acts_until(cx, leases, node)).collect();
        for (of_node, until) in self.by_node.values_mut().zip(renewed) {
            let Some(until) = until.filter(|until| *until > cx.now.boot) else { continue };
            for running in of_node.running.values_mut().filter(|running| running.until.is_some_and(|it| it < until)) {
                running.until = Some(until);
                cx.out.push(Effect::Extend { id: running.id, until });
            }
        }
    }

    /// Handles a report from the runner of a service.
    pub(crate) fn on_news(&mut self, cx: &Context, id: InvocationId, news: ServiceNews, states: &mut States) {
        let mut all = self.by_node.iter_mut();
        let found = all.find_map(|(node, of_node)| {
            let name = of_node.running.iter().find(|(_, running)| running.id == id)?.0.clone();
            Some((node, of_node, name))
        });
        let Some((node, of_node, name)) = found else { return };
        let Some(running) = of_node.running.get_mut(&name) else { return };
        let now = cx.now.boot;
        let mut note = |found| states.note(cx, node.clone(), format!("{SERVICE_STATE}{name}"), found);
        match news {
            ServiceNews::Started | ServiceNews::Warning(_) => {
                if running.phase == Phase::Starting {
                    running.phase = Phase::Started;
                }
                note(Some(match news {
                    ServiceNews::Warning(warning) => Found::new("warning", &warning),
                    _ => Found::new("started", ""),
                }));
            }
            ServiceNews::Stable => {
                running.phase = Phase::Stable;
                of_node.failures.remove(&name);
                if of_node.is_healthy() {
                    self.recovered.insert(node.clone());
                }
            }
            // The daemon cannot start the stop hook, and keeps trying.
            ServiceNews::Failed(_) if of_node.is_leaving => of_node.is_stuck = true,
            ServiceNews::Failed(why) => {
                note(Some(Found::new("failed", &why)));
                let (phase, pause) = match running.phase {
                    Phase::Starting => (Phase::StartFailed, RETRY_SOON),
                    _ => (Phase::Started, Duration::ZERO),
                };
                running.phase = phase;
                of_node.count_failure(&name, now, pause);
            }
            ServiceNews::Ended(outcome) => {
                of_node.on_ended(&name, outcome.is_ok(), now);
                let is_blocked = self.blocked.get(node).is_some_and(|blocked| blocked.contains(&name));
                match outcome {
                    Ok(()) if is_blocked || of_node.wanted.contains_key(&name) => {}
                    Ok(()) => note(None),
                    Err(why) => note(Some(Found::new("failed", &why))),
                }
                if of_node.needs_failover(&name) {
                    self.failing.insert(node.clone());
                }
            }
        }
    }
}

/// Runs the stop hooks that have failed again. A service whose deadline has passed is only stopped.
fn retry_stops(cx: &mut Context, ownership: &Ownership, node: &NodeName, of_node: &mut NodeServices) {
    of_node.is_stuck = true;
    let token = ownership.token(node).map(|token| token.to_string()).unwrap_or_default();
    for (name, value) in &of_node.unstopped {
        if of_node.running.contains_key(name) || of_node.again_at.get(name).is_some_and(|at| *at > cx.now.boot) {
            continue;
        }
        let id = InvocationId(cx.next_number());
        of_node.running.insert(name.clone(), Running { id, value: value.clone(), until: None, phase: Phase::Started });
        let service = Service { node: node.clone(), name: name.clone(), value: value.clone(), token: token.clone() };
        cx.out.push(Effect::Serve { id, service, until: cx.now.boot });
    }
}

/// Returns whether the manager just before the one with this token has stopped all services. Terms rise with each
/// manager, so none can have been between the two.
fn has_stopped_before(data: &Data, node: &NodeName, token: FencingToken) -> bool {
    let term =
        data.documents.get(&Entity::Node(node.clone()), SERVICES_STOPPED).and_then(|term| term.parse::<u64>().ok());
    term.and_then(|term| term.checked_add(1)) == Some(token.term)
}
