//! I30: while a fit majority and a fit candidate exist, an action on a node completes in bounded time.
//!
//! Fitness follows from the injected faults alone, never from what the members believe. For each node, a client repeats
//! an action through the fit members in turn, as long as some member is sick and the network works. A slow disk counts
//! as fit, but extends the time limit.

use std::time::Duration;

use collective_core::view::CoreView;
use collective_db::Entity;
use collective_nodes::schema::MANAGER;
use collective_types::name::NodeName;
use collective_types::quorum::{is_site_quorum, majority};
use collective_types::time::Instant;

use super::action_probes::{CHANGING_PROBE, PROBE_WITHIN, probe_request};
use super::run::Run;
use super::{Platform, Runner, View};
use crate::check::Rule;
use crate::fault::{Kind, MS, SECOND};
use crate::member::{name, names};
use crate::notation::units::in_seconds;
use crate::outcome::Outcome;
use crate::trace::FEW_NODES;

/// The pause between two actions of a client.
const PAUSE: Duration = Duration::from_secs(2);
/// How many syncs in a row an action may wait for: two files of the audit log, behind the batch that is being written.
const SYNCS_PER_ACTION: u64 = 4;
/// For how long a node may avoid a member that did not reach its BMC, in nanoseconds.
const BACKOFF_MAX: u64 = 16 * 60 * SECOND;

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
            let slowest_ms = slowest_fsync_ms(&*self.lock());
            let within = PROBE_WITHIN + Duration::from_millis(SYNCS_PER_ACTION * slowest_ms);
            // An attempt through a member that is about to give way may fail, so there is time for another one.
            let limit_ms = limit_ms + 2 * SYNCS_PER_ACTION * slowest_ms;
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
                let response = self.request(via, probe_request(node.as_str(), CHANGING_PROBE), within).await;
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

impl Run {
    /// Notes the nodes that cannot fail over from a member that misses their BMCs, because they are pinned to it.
    pub(super) fn watch_pins(&mut self, at: usize, view: CoreView<'_>, acting: &[(NodeName, Instant)]) {
        let unreachable = acting.iter().map(|(node, _)| node).filter(|node| !self.reaches_bmc(at, node));
        let is_pinned =
            |node: &NodeName| view.documents().get(&Entity::Node(node.clone()), MANAGER) == Some(name(at).as_str());
        self.watched[at].pinned_unreachable = unreachable.filter(|node| is_pinned(node)).cloned().collect();
    }
}

/// Returns the fit candidates of a node; none unless a member is sick and the quorums of the node are fit.
fn fit_candidates(state: &impl View, node: &NodeName) -> Vec<usize> {
    let Some((_, candidates)) = state.nodes.iter().find(|(name, _)| name == node) else { return Vec::new() };
    if !state.active.has_only_sick_members() || state.watched.iter().any(|it| it.pinned_unreachable.contains(node)) {
        return Vec::new();
    }

    // No member may manage the nodes of a lost site.
    if state.waiting.may_wait(node) {
        return Vec::new();
    }

    let storing = |members: &[usize]| members.iter().filter(|member| can_store(state, **member)).count();
    let voters = state.voters();
    if storing(&voters) < majority(voters.len()) {
        return Vec::new();
    }
    // R20: the voters break a tie in a site.
    if state.site_members(node).is_some_and(|site| !is_site_quorum(storing(&site), site.len(), true)) {
        return Vec::new();
    }

    let mut fit = state.candidates(node, candidates);
    fit.retain(|at| can_store(state, *at) && state.lets_manage(*at, *at) && !state.active.has(&Kind::StartError(*at)));
    fit.retain(|at| state.reaches_bmc(*at, node) && !may_be_avoided(state, *at, node));
    fit
}

/// Returns whether a node stays with a manager that misses its BMC, rather than return to one that has just missed it.
fn may_be_avoided(state: &impl View, member: usize, node: &NodeName) -> bool {
    let elapsed = state.time() - state.begun.unwrap_or_default();
    let has_missed = state.faults.iter().any(|fault| {
        let is_recent = fault.until.is_some_and(|until| until <= elapsed && elapsed < until + BACKOFF_MAX);
        is_recent && matches!(&fault.kind, Kind::BmcLink { members, .. } if members.contains(&member))
    });
    has_missed && (0..state.members()).any(|other| !state.reaches_bmc(other, node))
}

fn slowest_fsync_ms(state: &impl View) -> u64 {
    (0..state.members()).filter_map(|member| state.active.slow_fsync_ms(member)).max().unwrap_or(0)
}

fn can_store(state: &impl View, member: usize) -> bool {
    let has_its_disk = state.is_on_roster(member) == Some(true) && state.held[member].set_back.is_none();
    let is_damaged = state.watched[member].is_refilling;
    let has_disk_fault = state.active.is_disk_hung(member) || state.active.has(&Kind::DiskFull(member));
    state.is_running(member) && !state.is_lost(member) && has_its_disk && !has_disk_fault && !is_damaged
}
