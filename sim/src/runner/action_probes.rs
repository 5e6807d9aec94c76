//! Probes whether actions complete on the nodes that have a manager. A lease alone does not make a node available.
//!
//! One action per second stands for all nodes with the same manager and site. Nodes whose BMC the manager cannot reach
//! are all probed, because each of them fails over by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::text::fold_for_people;
use collective_api::{ErrorCode, Request, Response, call};
use collective_types::name::NodeName;

use super::probes::{Cause, Probe};
use super::{Platform, Runner, View};
use crate::fault::{Kind, SECOND};
use crate::outcome::Outcome;

/// An action that needs an audit record and the read barrier, as `power off` does.
pub(super) const CHANGING_PROBE: &str = "probe-change";
/// An action like `power status`. It blocks no other action while it waits for a BMC.
const READING_PROBE: &str = "probe-read";
/// How long the client of a probe waits.
pub(super) const PROBE_WITHIN: Duration = Duration::from_secs(15);

/// The action that was requested for a node in one second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActionSample {
    pub(crate) manager: usize,
    /// Why it fails, if it does.
    pub(crate) obstacle: Cause,
    pub(crate) state: ActionState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActionState {
    Pending,
    /// None was sent, because an earlier one still waits for the BMC.
    Skipped,
    /// It completed after this many whole seconds.
    Completed(usize),
    Failed,
}

pub(super) fn is_probe(action: &str) -> bool {
    [CHANGING_PROBE, READING_PROBE].contains(&action)
}

/// Returns the request for a probe. It overrides reservations, which are no outage.
pub(super) fn probe_request(nodes: &str, action: &str) -> Request {
    let mut request = Request::run(nodes, action, Vec::new());
    if let Request::Run(call::Run { anyway, .. }) = &mut request {
        *anyway = true;
    }
    request
}

impl<P: Platform> Runner<P> {
    /// Requests the actions of the next probe of a run.
    pub(super) fn probe_actions(&self, state: &P::State, probe: &mut Probe) {
        let mut groups: BTreeMap<_, Vec<NodeName>> = BTreeMap::new();
        for (node, manager) in &probe.nodes {
            let Ok(manager) = *manager else { continue };
            let obstacle = obstacle(state, node, manager, probe.members[manager].obstacle);
            let mut sample = ActionSample { manager, obstacle, state: ActionState::Pending };
            if obstacle == Cause::BmcUnreachable && waits_for_bmc(&state.probes, node) {
                sample.state = ActionState::Skipped;
            } else {
                groups.entry((manager, obstacle, state.site_name(node))).or_default().push(node.clone());
            }
            probe.actions.insert(node.clone(), sample);
        }
        for ((manager, obstacle, _), nodes) in groups {
            tokio::spawn(self.clone().probe_group(state.probes.len(), manager, obstacle, nodes));
        }
    }

    async fn probe_group(self, second: usize, manager: usize, obstacle: Cause, nodes: Vec<NodeName>) {
        let began = self.lock().time();
        let completed = if obstacle == Cause::BmcUnreachable {
            self.probe_each(manager, &nodes).await
        } else if self.probe_one(manager, &nodes[0]).await {
            nodes.iter().cloned().collect()
        } else {
            BTreeSet::new()
        };
        let mut state = self.lock();
        let took = ((state.time() - began) / SECOND) as usize;
        for node in nodes {
            let sample = state.probes[second].actions.get_mut(&node).expect("it was sampled with its request");
            sample.state = if completed.contains(&node) { ActionState::Completed(took) } else { ActionState::Failed };
        }
    }

    /// Returns the nodes on which an action completes.
    async fn probe_each(&self, manager: usize, nodes: &[NodeName]) -> BTreeSet<NodeName> {
        let request = probe_request(&fold_for_people(nodes.iter().map(NodeName::as_str)), READING_PROBE);
        let Some(Response::Ran(ran)) = self.request(manager, request, PROBE_WITHIN).await else {
            return BTreeSet::new();
        };
        ran.results.into_iter().filter(|result| result.status == Some(0)).map(|result| result.node).collect()
    }

    /// Returns whether an action completes. If the manager refuses the whole request, another member is tried.
    async fn probe_one(&self, manager: usize, node: &NodeName) -> bool {
        let request = probe_request(node.as_str(), CHANGING_PROBE);
        let mut response = self.request(manager, request.clone(), PROBE_WITHIN).await;
        let other = {
            let state = self.lock();
            (0..state.members()).find(|other| *other != manager && state.is_awake(*other) && state.is_seated(*other))
        };
        if let (Some(Response::Error(_)), Some(other)) = (&response, other) {
            response = self.request(other, request, PROBE_WITHIN).await;
        }
        // A step may have removed the node.
        matches!(response.as_ref().map(Outcome::of), Some(Outcome::Done | Outcome::Refused(ErrorCode::NotFound)))
    }
}

/// Returns why an action on a node would fail, given what keeps its manager from writing.
fn obstacle(state: &impl View, node: &NodeName, manager: usize, of_writes: Cause) -> Cause {
    if state.active.has(&Kind::StartError(manager)) {
        return Cause::StartsFail;
    }
    if !state.reaches_bmc(manager, node) {
        return Cause::BmcUnreachable;
    }
    match of_writes {
        Cause::DiskFull | Cause::VotersFull { .. } | Cause::SlowDisks => Cause::ActionsNeedDisks,
        _ if state.active.fsync_ms(manager).is_some() => Cause::ActionsNeedDisks,
        _ => Cause::ActionsFail,
    }
}

fn waits_for_bmc(probes: &[Probe], node: &NodeName) -> bool {
    let mut samples = probes.iter().rev().map_while(|probe| probe.actions.get(node));
    samples.find(|sample| sample.state != ActionState::Skipped).is_some_and(|last| last.state == ActionState::Pending)
}
