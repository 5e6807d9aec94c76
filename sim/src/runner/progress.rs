//! I30: while a fit majority and a fit candidate exist, an action on a node completes in bounded time.
//!
//! Fitness follows from the injected faults alone, never from what the members believe. For each node, a client repeats
//! an action through the fit members in turn, as long as some member is sick and the network works.

use std::time::Duration;

use collective_types::name::NodeName;
use collective_types::quorum::majority;

use super::action_probes::{CHANGING_PROBE, probe_request};
use super::{Platform, Runner, View, WITHIN};
use crate::check::Rule;
use crate::fault::{Kind, MS};
use crate::member::names;
use crate::notation::units::in_seconds;
use crate::outcome::Outcome;
use crate::trace::FEW_NODES;

/// The pause between two actions of a client.
const PAUSE: Duration = Duration::from_secs(2);

impl<P: Platform> Runner<P> {
    /// Starts the clients, which run until all faults have been played.
    pub(super) fn start_progress_checks(&self, limit_ms: u64) {
        for (node, _) in self.lock().nodes.iter().take(FEW_NODES) {
            tokio::spawn(self.clone().check_progress(node.clone(), limit_ms));
        }
    }

    async fn check_progress(self, node: NodeName, limit_ms: u64) {
        let mut due_since = 0;
        for turn in 0.. {
            let via = {
                let mut state = self.lock();
                if state.is_over() || state.played.is_some() {
                    return;
                }
                let fit = fit_candidates(&*state, &node);
                // A short fault may have begun and ended since the last turn.
                due_since = if fit.is_empty() { state.time() } else { due_since.max(state.faults_changed) };
                if state.time() > due_since + limit_ms * MS {
                    let limit = in_seconds(limit_ms);
                    let what =
                        format!("no action on {node} completed for {limit}, although {} could run it", names(&fit));
                    return state.violate(Rule::Progress, what);
                }
                fit.get(turn % fit.len().max(1)).copied()
            };
            if let Some(via) = via {
                let response = self.request(via, probe_request(node.as_str(), CHANGING_PROBE), WITHIN).await;
                if response.as_ref().map(Outcome::of) == Some(Outcome::Done) {
                    let mut state = self.lock();
                    state.count("action beside a sick member");
                    due_since = state.time();
                }
            }
            self.sleep(PAUSE).await;
        }
    }
}

/// Returns the fit candidates of a node; none unless a member is sick and the quorums of the node are fit.
fn fit_candidates(state: &impl View, node: &NodeName) -> Vec<usize> {
    let Some((_, candidates)) = state.nodes.iter().find(|(name, _)| name == node) else { return Vec::new() };
    if !state.active.has_only_sick_members() {
        return Vec::new();
    }
    let is_fit =
        |quorum: &[usize]| quorum.iter().filter(|member| can_store(state, **member)).count() >= majority(quorum.len());
    if !is_fit(&state.voters()) || state.site_members(node).is_some_and(|site| !is_fit(&site)) {
        return Vec::new();
    }
    let mut fit = state.candidates(node, candidates);
    fit.retain(|at| can_store(state, *at) && state.lets_manage(*at, *at) && !state.active.has(&Kind::StartError(*at)));
    fit
}

fn can_store(state: &impl View, member: usize) -> bool {
    let has_its_disk = state.is_on_roster(member) == Some(true) && state.held[member].set_back.is_none();
    let has_disk_fault = state.active.fsync_ms(member).is_some() || state.active.has(&Kind::DiskFull(member));
    state.is_running(member) && !state.is_lost(member) && has_its_disk && !has_disk_fault
}
