//! Availability probes, once per second: on which members a write succeeds, and which nodes can be controlled.

use std::collections::BTreeMap;

use collective_api::ErrorCode;
use collective_types::name::NodeName;
use collective_types::quorum::majority;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::action_probes::{ActionSample, ActionState, PROBE_WITHIN};
use super::{Platform, Runner, View, WITHIN};
use crate::fault::{Kind, MS, SECOND};
use crate::outcome::Outcome;

/// For how long after the scenario probes go on, while something is still missing.
const LONGER: u64 = 30 * SECOND;
/// In a larger collective, one write stands for all members without a vote that are in the same situation.
const PROBED_SINGLY_MAX: usize = 16;
/// How a probe waits for the leases under a new roster.
const RENEWAL_POLLS: u64 = 10;
const RENEWAL_POLL_INTERVAL: u64 = 20 * MS;

/// One second of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Probe {
    /// For each member, whether a write that was asked for then succeeded, and not only after a stall of 5 s or more;
    /// null if the run ended before the answer, or if it was not a member then.
    pub(crate) writes: Vec<Option<bool>>,
    /// For each node, the number of the member that managed it and was awake; null if there was none.
    pub(crate) managers: Vec<Option<usize>>,
    #[serde(skip)]
    pub(crate) members: Vec<MemberSample>,
    /// The manager of each node, or why the node was unavailable.
    #[serde(skip)]
    pub(crate) nodes: BTreeMap<NodeName, Result<usize, Cause>>,
    /// The action on each node that had a manager.
    #[serde(skip)]
    pub(crate) actions: BTreeMap<NodeName, ActionSample>,
}

/// The situation of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberSample {
    /// Whether it belongs to the collective, unlike a spare host or a removed member.
    pub(crate) is_member: bool,
    pub(crate) is_awake: bool,
    pub(crate) votes: bool,
    pub(crate) has_quorum: bool,
    /// Why a write fails, if it does.
    pub(crate) obstacle: Cause,
    /// After how many whole seconds its write was acknowledged, if it was.
    pub(crate) write_took_s: usize,
    /// A node of its site, and whether a write to that node succeeded.
    pub(crate) site_node: Option<NodeName>,
    pub(crate) writes_in_site: bool,
}

/// Why a member cannot write, or a node is unavailable. A member with a later cause is closer to working.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(crate) enum Cause {
    #[default]
    #[display("not running")]
    Down,
    #[display("suspended")]
    Paused,
    #[display("disk lost or outdated")]
    DiskLost,
    #[display("{reached} of {voters} votes, {} needed", majority(*voters))]
    Votes { reached: usize, voters: usize },
    #[display("disk full")]
    DiskFull,
    #[display("full disks on {full} of {voters} voters")]
    VotersFull { full: usize, voters: usize },
    #[display("waiting for quorum")]
    Recovering,
    #[display("slow disks")]
    SlowDisks,
    #[display("writes not confirmed in time")]
    Unconfirmed,
    #[display("no member may manage them")]
    NoCandidate,
    #[display("no candidate is running")]
    CandidatesDown,
    #[display("no candidate has quorum")]
    CandidatesLocked,
    #[display("their site has no quorum")]
    SiteLocked,
    #[display("failover")]
    Failover,
    #[display("actions do not complete")]
    ActionsFail,
    #[display("actions wait for a slow or full disk")]
    ActionsNeedDisks,
    #[display("the manager cannot start programs")]
    StartsFail,
    #[display("the manager cannot reach the BMC")]
    BmcUnreachable,
}

impl Cause {
    /// Returns whether a node with this cause has a manager, on which its actions do not complete.
    pub(crate) const fn has_manager(self) -> bool {
        matches!(self, Self::ActionsFail | Self::ActionsNeedDisks | Self::StartsFail | Self::BmcUnreachable)
    }
}

impl Probe {
    /// Returns the member that held the lease on a node, whether or not it could act.
    pub(crate) fn manager_of(&self, node: &NodeName) -> Option<usize> {
        self.actions.get(node).map(|action| action.manager).or_else(|| self.nodes.get(node)?.ok())
    }

    /// Returns the members whose write had this result.
    pub(crate) fn members_with(&self, write: Option<bool>) -> Vec<usize> {
        (0..self.members.len()).filter(|at| self.members[*at].is_member && self.writes[*at] == write).collect()
    }
}

impl<P: Platform> Runner<P> {
    /// How long after each full second the probe is made, so that it meets the faults of that second.
    const PROBE_DELAY: u64 = if P::IS_REAL { 200 * MS } else { 20 * MS };

    /// Probes from `begin` until the scenario has ended and everything that can recover has recovered.
    pub(super) async fn probe(&self, begin: u64) {
        for second in 0.. {
            let time = begin + second as u64 * SECOND + Self::PROBE_DELAY;
            self.sleep_until(time).await;
            self.await_renewals(time).await;
            let mut state = self.lock();
            let has_ended = |played| time > played + LONGER || (time > played + SECOND && is_well(&*state));
            if state.is_over() || state.played.is_some_and(has_ended) {
                break;
            }
            let mut probe = sample(&*state);
            if P::SIMULATES_ACTIONS {
                self.probe_actions(&state, &mut probe);
            }
            // A write that the collective's quorum decides.
            let outside = state.nodes.iter().map(|(node, _)| node).find(|node| state.site_members(node).is_none());
            for members in probed_together(&*state, &probe) {
                if let Some(own) = &probe.members[members[0]].site_node {
                    self.probe_write(second, members.clone(), Some(own.clone()), |probe, member, took_s| {
                        probe.members[member].writes_in_site = took_s.is_some();
                    });
                }
                self.probe_write(second, members, outside.cloned(), |probe, member, took_s| {
                    probe.writes[member] = Some(took_s.is_some());
                    probe.members[member].write_took_s = took_s.unwrap_or(0);
                });
            }
            state.probes.push(probe);
        }
        // The writes must end before documents are compared.
        let are_answered = |state: &P::State| state.probes.last().is_none_or(|last| last.members_with(None).is_empty());
        self.wait(WITHIN.as_secs() + 2, are_answered).await;
        let have_ended = |state: &P::State| {
            state
                .probes
                .last()
                .is_none_or(|last| last.actions.values().all(|action| action.state != ActionState::Pending))
        };
        self.wait(PROBE_WITHIN.as_secs(), have_ended).await;
    }

    /// Waits briefly while members renew their leases under a new roster. Requests wait for that round trip too, so a
    /// sample within it would turn milliseconds into an outage of a second.
    async fn await_renewals(&self, since: u64) {
        for step in 1..=RENEWAL_POLLS {
            if !is_any_renewing(&*self.lock()) {
                return;
            }
            self.sleep_until(since + step * RENEWAL_POLL_INTERVAL).await;
        }
    }

    /// Writes through the first of these members, and records for each of them after how many whole seconds the write
    /// succeeded, if it did.
    fn probe_write(
        &self,
        second: usize,
        members: Vec<usize>,
        node: Option<NodeName>,
        record: fn(&mut Probe, usize, Option<usize>),
    ) {
        let runner = self.clone();
        tokio::spawn(async move {
            let began = runner.lock().time();
            let outcome = runner.send_probe_write(members[0], node).await;
            // A step may have removed the node. Only a member that accepts writes returns that error.
            let is_done = matches!(outcome, Outcome::Done | Outcome::Refused(ErrorCode::NotFound));
            let took_s = ((runner.lock().time() - began) / SECOND) as usize;
            for member in members {
                record(&mut runner.lock().probes[second], member, is_done.then_some(took_s));
            }
        });
    }
}

/// Returns whether the last probe found every node available, and every member without a permanent fault writable.
fn is_well(state: &impl View) -> bool {
    let Some(last) = state.probes.last() else { return true };
    let can_write = |at: usize| !last.members[at].is_member || last.writes[at] == Some(true) || state.is_lost(at);
    let awaits_repair = state.has_admin && state.held.iter().any(|held| held.set_back.is_some() || held.host.is_some());
    let can_act = last.actions.values().all(|action| matches!(action.state, ActionState::Completed(_)));
    can_act && !awaits_repair && last.nodes.values().all(Result::is_ok) && (0..state.members()).all(can_write)
}

fn is_any_renewing(state: &impl View) -> bool {
    (0..state.members()).any(|at| state.is_awake(at) && state.is_seated(at) && !state.is_quorate(at))
}

/// Returns the sets of members that share one write.
fn probed_together(state: &impl View, probe: &Probe) -> Vec<Vec<usize>> {
    let has_uneven_faults = state.faults.iter().any(|fault| {
        !fault.between.is_empty() || matches!(fault.kind, Kind::SlowCpu { .. } | Kind::SlowDisk { .. } | Kind::Stall(_))
    });
    let may_share = state.members() > PROBED_SINGLY_MAX && !has_uneven_faults;
    let mut sets: Vec<Vec<usize>> = Vec::new();
    for (member, sample) in probe.members.iter().enumerate().filter(|(_, sample)| sample.is_member) {
        match sets.iter_mut().find(|set| probe.members[set[0]] == *sample) {
            Some(set) if may_share && !sample.votes => set.push(member),
            _ => sets.push(vec![member]),
        }
    }
    sets
}

/// Observes the members and the nodes.
fn sample(state: &impl View) -> Probe {
    let voters = state.voters();
    let members = (0..state.members()).map(|member| sample_member(state, member, &voters)).collect();
    let mut probe = Probe { writes: vec![None; state.members()], members, ..Probe::default() };
    for (node, candidates) in &state.nodes {
        let manager = state.manager_of(node);
        probe.managers.push(manager);
        probe.nodes.insert(node.clone(), manager.ok_or_else(|| why_unmanaged(state, node, candidates)));
        for member in state.site_members(node).unwrap_or_default() {
            probe.members[member].site_node.get_or_insert_with(|| node.clone());
        }
    }
    probe
}

fn sample_member(state: &impl View, member: usize, voters: &[usize]) -> MemberSample {
    let before = state.probes.last().map(|last| &last.members[member]);
    let was_member = before.map_or(state.is_enrolled(member), |before| before.is_member);
    let is_member = match state.is_on_roster(member) {
        Some(true) => state.held[member].cloned_by.is_none(),
        // A member that lost its disk still counts as a member.
        Some(false) => was_member && state.faults.iter().any(|fault| fault.kind.forgets().contains(&member)),
        None => was_member,
    };
    let reached = reachable(state, member, voters);
    let disks = disk_obstacle(state, member, voters);
    let obstacle = if has_lost_disk(state, member) {
        Cause::DiskLost
    } else if !state.is_running(member) {
        Cause::Down
    } else if !state.is_awake(member) {
        Cause::Paused
    } else if reached < majority(voters.len()) {
        Cause::Votes { reached, voters: voters.len() }
    } else if let Some(full @ (Cause::DiskFull | Cause::VotersFull { .. })) = disks {
        full
    } else if state.is_seated(member) && state.is_quorate(member) {
        disks.unwrap_or(Cause::Unconfirmed)
    } else {
        Cause::Recovering
    };
    MemberSample {
        is_member,
        is_awake: state.is_awake(member),
        // While all members are down, no roster is in force.
        votes: if voters.is_empty() { before.is_some_and(|before| before.votes) } else { voters.contains(&member) },
        has_quorum: state.is_quorate(member),
        obstacle,
        ..MemberSample::default()
    }
}

/// Returns why the disks keep a member from storing a write on a majority of these voters, if they do.
fn disk_obstacle(state: &impl View, member: usize, voters: &[usize]) -> Option<Cause> {
    if state.active.has(&Kind::DiskFull(member)) {
        return Some(Cause::DiskFull);
    }
    // Voters that are out of reach are an obstacle of their own.
    let needed = majority(voters.len()).min(reachable(state, member, voters));

    let mut storing = voters.to_vec();
    storing.retain(|voter| !state.active.has(&Kind::DiskFull(*voter)));
    if reachable(state, member, &storing) < needed {
        return Some(Cause::VotersFull { full: voters.len() - storing.len(), voters: voters.len() });
    }

    storing.retain(|voter| !has_slow_disk(state, *voter));
    (has_slow_disk(state, member) || reachable(state, member, &storing) < needed).then_some(Cause::SlowDisks)
}

/// Returns whether a disk alone can make a write time out. A write waits for the running save, and then for its own.
fn has_slow_disk(state: &impl View, member: usize) -> bool {
    state.active.fsync_ms(member).is_some_and(|fsync_ms| u128::from(2 * fsync_ms) >= WITHIN.as_millis())
}

fn has_lost_disk(state: &impl View, member: usize) -> bool {
    state.is_on_roster(member) == Some(false) || state.held[member].set_back.is_some()
}

/// Returns how many of the voters are running, and exchange packets with a member in both directions.
pub(super) fn reachable(state: &impl View, member: usize, voters: &[usize]) -> usize {
    let now = state.time();
    let passes =
        |from, to| from == to || (state.active.passes(from, to, now) && state.active.loss((from, to), now) < 1_000);
    let running = voters.iter().copied().filter(|voter| state.is_awake(*voter) && !has_lost_disk(state, *voter));
    running.filter(|voter| passes(member, *voter) && passes(*voter, member)).count()
}

/// Returns the cause for a node that has no manager now.
pub(super) fn why_unmanaged(state: &impl View, node: &NodeName, candidates: &[usize]) -> Cause {
    let mut candidates = state.candidates(node, candidates);
    // A member whose state is unknown cannot be ruled out.
    candidates.retain(|at| state.final_of(*at).is_err() || state.lets_manage(*at, *at));
    if candidates.is_empty() {
        return Cause::NoCandidate;
    }
    candidates.retain(|at| state.is_awake(*at) && state.is_running(*at));
    if candidates.is_empty() {
        return Cause::CandidatesDown;
    }
    candidates.retain(|at| !state.active.has(&Kind::DiskFull(*at)));
    if candidates.is_empty() {
        return Cause::DiskFull;
    }

    if let Some(site) = state.site_members(node) {
        // R20: the collective breaks a tie.
        candidates.retain(|at| 2 * reachable(state, *at, &site) + usize::from(state.is_quorate(*at)) > site.len());
        if candidates.is_empty() {
            return Cause::SiteLocked;
        }
    } else {
        candidates.retain(|at| state.is_quorate(*at));
        if candidates.is_empty() {
            return Cause::CandidatesLocked;
        }
    }

    // A new manager must store its fencing token before it acts. Only a partitioned site needs no voters for that.
    let voters = state.voters();
    let obstacle = |at: &usize| if state.is_quorate(*at) { disk_obstacle(state, *at, &voters) } else { None };
    let obstacles: Option<Vec<_>> = candidates.iter().map(obstacle).collect();
    obstacles.into_iter().flatten().max().unwrap_or(Cause::Failover)
}
