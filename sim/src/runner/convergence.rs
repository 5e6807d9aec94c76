//! The last phase of a run: the members converge (I4), and their data is compared with the responses that clients
//! received.
//!
//! Liveness is demanded only of members that the remaining faults leave with a majority of the voters.

use std::time::Duration;

use collective_api::{Request, call};
use collective_types::name::NodeName;
use collective_types::quorum::majority;

use super::admin::is_in_site;
use super::fates::{self, Loss, Shown};
use super::run::Run;
use super::{GRACE, Platform, Runner, View, WITHIN, damage};
use crate::check::{Rule, unconverged};
use crate::fault::{Fault, Kind, MS, SECOND, standstill};
use crate::member::name;
use crate::network::PACKET_BYTES_MAX;
use crate::notation::units::in_seconds;
use crate::scenario::Scenario;
use crate::step::What;
use crate::trace::Seen;

/// How many seconds may pass before a quiescent period, when members were invited again until the end.
const QUIET_WITHIN_S: u64 = 60;
/// How long the members must stay converged, because they may diverge again.
const STABLE_FOR: u64 = 5 * SECOND;
/// How often the members are compared.
const COMPARED_EVERY: u64 = 250 * MS;
/// The worst permanent conditions under which members must converge: lost packets per thousand, and kbit/s.
const LOSS_MAX: u64 = 100;
const BANDWIDTH_MIN: u64 = 1_000;

const NO_MAJORITY: &str = "the faults leave no member with a majority of the voters";
const NO_DISKS: &str = "no member reaches a majority of voters whose disks are intact and have space";
const UNRELIABLE: &str = "a link or a member stays unreliable";

/// What is demanded of the data of the members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Data {
    Equal,
    /// Nothing, because probes are still writing.
    Changing,
}

impl<P: Platform> Runner<P> {
    /// Waits until the members hold equal data, have quorum and manage their nodes. Returns how long that took.
    pub(super) async fn converge(&self, scenario: &Scenario) -> Option<u64> {
        if scenario.mesh.follows_hints {
            self.await_recovery().await;
        }
        self.check_jobs().await;
        if self.has_survivors() {
            self.await_rollouts().await;
        }
        self.lock().note(None, Seen::Calm);
        let healed = self.lock().time();
        let healthy = self.lock().healthy();
        // The crash of a `join-crash` waits for its join, which may come during the recovery.
        let deadline = |state: &Run| healed.max(state.faults_changed) + scenario.expect.converge_ms * MS;
        let mut since = None;
        let mut had_core = false;
        let (core, is_required, obstacle) = loop {
            let end = deadline(&self.lock());
            let left = end.saturating_sub(self.lock().time());
            self.sleep(Duration::from_nanos(left.min(COMPARED_EVERY))).await;
            self.look_after_processes();
            let mut core = with_majority(&*self.lock(), &healthy);
            let is_required = !core.is_empty();
            if !is_required {
                core = recovered_anyway(&*self.lock(), &healthy);
            }
            if had_core == core.is_empty() {
                had_core = !had_core;
                since = None;
            }
            // A step whose outcome was unknown may have taken effect by now.
            if let Some(first) = core.first()
                && since.is_none()
                && self.may_have_other_placement(scenario)
            {
                self.refresh_nodes(*first).await;
            }
            let state = self.lock();
            if state.is_over() {
                return None;
            }
            let obstacle = obstacle(&*state, &core, Data::Equal);
            let now = state.time();
            let may_still_recover = core.is_empty() && healthy.iter().any(|at| state.held[*at].set_back.is_some());
            since = if obstacle.is_none() && !may_still_recover { since.or(Some(now)) } else { None };
            if now >= deadline(&state) || since.is_some_and(|since| now >= since + STABLE_FOR) {
                break (core, is_required, obstacle);
            }
        };
        if core.is_empty() || (obstacle.is_some() && (!is_required || stays_unreliable(scenario))) {
            self.lock().no_recovery = Some(why_no_recovery(scenario));
            self.judge_writes_on_disks();
            self.check_outcomes_of_histories();
            return None;
        }
        if let Some(why) = obstacle {
            self.fail_to_converge(scenario, &core, &why).await;
            return None;
        }
        self.lock().note(None, Seen::Converged);
        damage::give_up_blocked_sites(&mut *self.lock());
        self.check_writes(&core).await;
        self.check_agreement_when_quiet(healed).await;
        self.wait(QUIET_WITHIN_S, |state| !state.assignments.are_due_at(&core)).await;
        self.check_histories(&core).await;
        since.map(|since| since - healed)
    }

    /// Checks quorum and managers when the time limit of the recovery ends before the probes do.
    pub(super) async fn check_recovery_while_probing(&self, scenario: &Scenario) {
        let healthy = self.lock().healthy();
        let core = with_majority(&*self.lock(), &healthy);
        if let Some(first) = core.first()
            && self.may_have_other_placement(scenario)
        {
            self.refresh_nodes(*first).await;
        }
        let obstacle = obstacle(&*self.lock(), &core, Data::Changing);
        if let Some(why) = obstacle
            && !stays_unreliable(scenario)
            && !self.is_over()
        {
            self.fail_to_converge(scenario, &core, &why).await;
        }
    }

    /// Returns whether nodes may have other candidates than at the start. Those of a site that has ended with its last
    /// member have none.
    fn may_have_other_placement(&self, scenario: &Scenario) -> bool {
        let state = self.lock();
        let has_lost_member = state.newest_roster().is_some_and(|roster| roster.removed_ids().next().is_some());
        scenario.requests().any(What::changes_placement) || (state.has_sites && has_lost_member)
    }

    async fn fail_to_converge(&self, scenario: &Scenario, core: &[usize], why: &str) {
        self.post_mortem(core).await;
        let limit = in_seconds(scenario.expect.converge_ms);
        self.fail(Rule::Convergence, format!("{limit} after the end of the scenario, {why}"));
    }

    fn has_survivors(&self) -> bool {
        let state = self.lock();
        !with_majority(&*state, &state.healthy()).is_empty()
    }

    /// Asks all members who manages each node and why, and for their status, if `--story` is set.
    async fn post_mortem(&self, core: &[usize]) {
        if !self.lock().has_story {
            return;
        }
        for member in core {
            for request in [Request::Managers(call::Managers { nodes: None, why: true }), Request::Status] {
                let response = self.request(*member, request, WITHIN).await;
                self.lock().tell(|| format!("{} says {response:?}", name(*member)));
            }
        }
    }

    /// I7: waits for a quiescent period after `since`, in which all members report the managers of the nodes.
    async fn check_agreement_when_quiet(&self, since: u64) {
        // In real time, cores are not observed.
        if !P::IS_REAL && self.lock().active.is_quiet() {
            self.wait(QUIET_WITHIN_S, |state| state.quiet.true_at > Some(since)).await;
        }
    }

    /// The final check of writes: acknowledged ones must be present, refused ones must not.
    async fn check_writes(&self, core: &[usize]) {
        let late = {
            let state = self.lock();
            (0..state.members()).map(|member| standstill(&state.faults, member)).max().unwrap_or(0)
        };
        let most = WITHIN + GRACE + Duration::from_nanos(late);
        self.wait(most.as_secs() + 1, |state| state.unanswered == 0).await;
        // A removed member keeps its data, but receives no updates.
        let members = core.iter().copied().filter(|at| !self.lock().is_removed(*at)).collect();
        let shown = P::written(self, members).await;
        fates::judge(&mut *self.lock(), &shown);
    }

    /// The final check of writes in a run whose members have not converged.
    pub(super) fn judge_writes_on_disks(&self) {
        if !self.is_over() {
            fates::judge(&mut *self.lock(), &Shown::new());
        }
    }

    /// Notes that these members are about to lose some or all of their data.
    pub(super) fn before_data_loss(&self, members: &[usize], loss: Loss) {
        let mut state = self.lock();
        state.probe_keys.on_data_loss();
        if state.has_sites {
            fates::put_sites_at_risk(&mut *state, members, loss);
        }
    }
}

/// Returns the healthy members that have a seat although nothing required that, if they include a majority of the
/// voters. Members that were all rolled back, for example, cannot notice it (R9).
fn recovered_anyway(state: &impl View, healthy: &[usize]) -> Vec<usize> {
    let mut seated = healthy.to_vec();
    seated.retain(|at| state.is_on_roster(*at) == Some(true) && state.is_seated(*at) && state.is_quorate(*at));
    let voters = state.voters();
    let votes = voters.iter().filter(|voter| seated.contains(voter)).count();
    if votes >= majority(voters.len()) { seated } else { Vec::new() }
}

/// Returns those of the healthy members that can reach a majority of the voters.
fn with_majority(state: &impl View, healthy: &[usize]) -> Vec<usize> {
    let is_transient = |fault: &Fault| fault.until.is_some() && fault.kind.forgets().is_empty();
    let blocked = damage::blocked(state, healthy);
    if state.faults.iter().all(is_transient) && blocked.is_empty() {
        return healthy.to_vec();
    }
    // R14: a member that cannot restore its lost data has no vote.
    let healthy: Vec<_> = healthy.iter().copied().filter(|at| !blocked.contains(at)).collect();
    // R9: a vote is lost with its disk.
    let mut intact = healthy.clone();
    intact.retain(|at| state.is_on_roster(*at) == Some(true) && state.held[*at].set_back.is_none());
    // The earlier voters count too, so that a collective that gave its votes to lost members is still required to
    // converge.
    let electorates = [state.voters(), state.voters_before_loss.clone()];
    let mut core = healthy;
    core.retain(|at| {
        let has_lost_disk = !intact.contains(at) && state.faults.iter().any(|fault| fault.kind.forgets().contains(at));
        // Only an administrator brings such a member back, and the simulated one invites no member of a site.
        !has_lost_disk || (state.has_admin && !is_in_site(state, *at))
    });
    core.retain(|at| electorates.iter().any(|voters| reached(state, *at, voters, &intact) >= majority(voters.len())));
    core
}

/// Returns how many of the voters are usable and not permanently separated from a member.
fn reached(state: &impl View, member: usize, voters: &[usize], usable: &[usize]) -> usize {
    let is_reached = |voter: usize| voter == member || state.active.may_meet(member, voter);
    voters.iter().filter(|voter| usable.contains(voter) && is_reached(**voter)).count()
}

/// Returns why these members have not converged, or `None` if they have.
fn obstacle(state: &impl View, core: &[usize], data: Data) -> Option<String> {
    let core = state.still_members(core);
    let mut finals = match core.iter().map(|at| state.final_of(*at)).collect::<Result<Vec<_>, _>>() {
        Ok(finals) => finals,
        Err(why) => return Some(why),
    };
    if data == Data::Changing {
        for member in &mut finals {
            member.documents.clear();
        }
    }
    let first = *core.first()?;
    let can_manage = |node: &NodeName, at: usize| {
        // R20: together with the collective, half of a site's members are its quorum.
        let has_quorum = state.site_members(node).is_none_or(|site| 2 * reached(state, at, &site, &core) >= site.len());
        core.contains(&at) && state.lets_manage(first, at) && has_quorum && !state.waiting.may_wait(node)
    };
    unconverged(&finals, &state.managers_of(can_manage))
}

/// Returns why the members of a scenario did not have to converge.
fn why_no_recovery(scenario: &Scenario) -> &'static str {
    let ruins_a_disk = |fault: &Fault| match fault.kind {
        Kind::DiskFull(_) | Kind::FsyncError(_) => fault.until.is_none(),
        _ => !fault.kind.forgets().is_empty() || fault.kind.damages(),
    };
    if stays_unreliable(scenario) {
        UNRELIABLE
    } else if scenario.faults.iter().any(ruins_a_disk) {
        NO_DISKS
    } else {
        NO_MAJORITY
    }
}

/// Returns whether a permanent condition may keep leases from being renewed, without separating members for good.
fn stays_unreliable(scenario: &Scenario) -> bool {
    // R4: a round trip must fit between two renewals.
    let delay_max_ms = u64::from(scenario.timing().lease_ms) / 12;
    let usual = [Kind::Loss(scenario.net.loss), Kind::Delay(scenario.net.delay.1 / MS)];
    let permanent = scenario.faults.iter().filter(|fault| fault.until.is_none()).map(|fault| &fault.kind);
    permanent.chain(&usual).any(|kind| match *kind {
        Kind::Flap { .. } | Kind::SlowCpu { .. } | Kind::SlowDisk { .. } | Kind::Clone { .. } => true,
        Kind::Loss(share) | Kind::Corrupt(share) | Kind::Reorder(share) => share > LOSS_MAX,
        Kind::Delay(ms) | Kind::Jitter(ms) => ms > delay_max_ms,
        Kind::Bandwidth(kbit) => kbit < BANDWIDTH_MIN,
        Kind::Mtu(bytes) => bytes < PACKET_BYTES_MAX as u64,
        _ => false,
    })
}
