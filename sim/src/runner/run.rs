//! The state of a run that all simulation levels share, and the final check of the scenario's expectations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_api::{Request, call};
use collective_types::identity::{ClusterId, MemberId};
use collective_types::name::NodeName;
use collective_types::planted::Planted;
use collective_types::roster::{Role, Roster};
use tokio::sync::mpsc;

use super::actions::{Action, Reserved};
use super::admin::Repair;
use super::assignments::Assignments;
use super::audit_log::AuditWriter;
use super::fates::Fates;
use super::jobs::TrackedJob;
use super::joins::PendingCrash;
use super::manager_agreement::Quiet;
use super::merges::Merges;
use super::probe_writes::{PROBE_KEY, ProbeKeys, probe_number};
use super::probes::Probe;
use super::rollouts::Fleet;
use super::set_steps::StepEdit;
use super::steps::StepResult;
use super::watch::Watched;
use crate::check::{Checker, Rule, Violation};
use crate::fault::{Active, Fault, MS, SECOND};
use crate::hash::Hash;
use crate::history::Histories;
use crate::mix::{Mix, Purpose};
use crate::notation::names;
use crate::notation::units::in_seconds;
use crate::outcome::Outcome;
use crate::runner::backup::Rewrites;
use crate::runner::calm::Trouble;
use crate::runner::services::Served;
use crate::scenario::{Scenario, Usual};
use crate::step::{Bound, What};
use crate::workload::Write;

/// The time after which an administrator notices that a member's votes are refused, and reinstalls it.
pub(crate) const NOTICED_AFTER: u64 = 3 * SECOND;

/// One run.
#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) mix: Mix,
    /// The network conditions without faults.
    pub(crate) usual: Usual,
    /// The range of fsync times without a fault.
    fsync: (u64, u64),
    pub(crate) active: Active,
    pub(crate) faults: Vec<Fault>,
    /// What the faults amount to, if they must move nothing.
    pub(super) trouble: Option<Trouble>,
    pub(crate) planted: Planted,
    /// Whether a core handles events in batches, as on a busy member. This is enabled for every fourth seed.
    pub(crate) shares_turns: bool,
    /// Whether a core asserts that the updates which it skips have no effect. This is enabled for every third seed.
    pub(crate) checks_skipped_updates: bool,
    /// The collective that the first member founded. At some levels, other members start in collectives of their own.
    pub(crate) cluster: Option<ClusterId>,
    /// The state of each member after its last event, at levels that observe the cores.
    pub(crate) watched: Vec<Watched>,
    /// The roster that was the newest when a member last adopted one. It stays while no member runs.
    pub(super) last_roster: Option<Arc<Roster>>,
    /// Whether different rosters are in force.
    pub(super) has_many_rosters: bool,
    /// Whether a step renames a node. Then, as in rounds, machines are identified by their serial numbers.
    pub(super) has_renames: bool,
    /// The actions that may still run, by number, and the number of all actions.
    pub(crate) actions: BTreeMap<u64, Action>,
    pub(super) begun_actions: u64,
    /// The stored jobs, by the turn in which they were submitted.
    pub(super) jobs: BTreeMap<u64, TrackedJob>,
    /// The machines of the rollouts in progress, by the turn in which they began.
    pub(super) fleets: BTreeMap<u64, Fleet>,
    /// The services that may still run, by number.
    pub(crate) services: BTreeMap<u64, Served>,
    /// The reservations that were acknowledged, and that nobody has asked to end.
    pub(crate) reserved: BTreeMap<NodeName, Reserved>,
    /// The effects of faults and administrators on each member.
    pub(crate) held: Vec<Held>,
    /// The writer of each member's audit log.
    pub(super) audit_writers: Vec<AuditWriter>,
    /// Members that lost their disk, each with the host that will re-invite it, and the step of the join at which that
    /// host crashes.
    pub(crate) disturbed: BTreeMap<usize, (usize, u64)>,
    /// The task that crashes these hosts, if a fault needs it.
    pub(crate) crashes: Option<mpsc::UnboundedSender<PendingCrash>>,
    /// Whether the run adds sites.
    pub(crate) has_sites: bool,
    /// When load and faults began.
    pub(crate) begun: Option<u64>,
    /// Whether administrators re-invite members that were removed.
    pub(crate) has_admin: bool,
    /// Whether one of them follows the hints, and how far that has come.
    pub(crate) follows_hints: bool,
    pub(super) obedience: super::hints::Obedience,
    pub(crate) repairs: Vec<Repair>,
    /// The nodes, each with its candidates.
    pub(crate) nodes: Vec<(NodeName, Vec<usize>)>,
    /// The manager of each node when a step last recorded them.
    pub(crate) noted: BTreeMap<NodeName, Option<usize>>,
    /// The names that the scenario gives to nodes, at the start or in a step. `nodes` has those that exist.
    pub(super) known_nodes: BTreeSet<NodeName>,
    /// The names to which steps have renamed nodes.
    pub(super) new_names: BTreeSet<String>,
    /// The role with which each member is invited.
    pub(super) roles: Vec<Role>,
    pub(crate) steps: Vec<StepResult>,
    /// How many faults have begun.
    pub(crate) faults_begun: usize,
    /// When a fault last began or ended.
    pub(super) faults_changed: u64,
    /// Why some of them had no effect, by their position in `faults`.
    pub(crate) refused_faults: BTreeMap<usize, String>,
    /// How many answers of running members were too late to be used, at level `netns`.
    pub(crate) late_polls: usize,
    /// The voters when the latest permanent fault began.
    pub(super) voters_before_loss: Vec<usize>,
    /// When the workload, the faults and the steps had all ended.
    pub(crate) played: Option<u64>,
    /// Why the members were not required to converge at the end.
    pub(crate) no_recovery: Option<&'static str>,
    /// The violations that the scenario expects, and which therefore do not fail the run.
    pub(crate) expected: Vec<Violation>,
    pub(crate) writes: Vec<Write>,
    /// The values that `set` steps have written, where the disks show them.
    pub(super) set_by_steps: Vec<Write>,
    /// All `set` and `clear` steps that have begun.
    pub(super) step_edits: Vec<StepEdit>,
    /// The nodes whose site has lost copies of their data.
    pub(crate) nodes_at_risk: BTreeSet<NodeName>,
    /// What became of the acknowledged writes, once the final check has run.
    pub(crate) fates: Option<Fates>,
    /// The requests and responses of clients, for the consistency checker.
    pub(crate) histories: Histories,
    pub(crate) rewrites: Rewrites,
    /// The nodes that wait for a lost site.
    pub(super) waiting: super::waiting::WaitingNodes,
    /// The number of writes that are not yet answered.
    pub(crate) unanswered: usize,
    pub(crate) checker: Checker,
    pub(crate) merges: Merges,
    pub(super) assignments: Assignments,
    pub(crate) quiet: Quiet,
    /// How often each observation was made.
    pub(crate) coverage: BTreeMap<&'static str, u64>,
    /// The hash of everything that happened, and the number of events.
    pub(crate) hash: Hash,
    pub(crate) events: u64,
    /// What users could do in each second, if that is probed.
    pub(crate) probes: Vec<Probe>,
    pub(super) probe_keys: ProbeKeys,
    /// Whether `--story` is set, and its lines so far.
    pub(crate) has_story: bool,
    pub(crate) story: Vec<String>,
}

/// The effects on one member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held {
    /// How many faults keep the process down, and how many pause it.
    pub(crate) downs: u32,
    pub(crate) pauses: u32,
    /// When the member's disk was rolled back or cloned.
    pub(crate) set_back: Option<u64>,
    /// Whether its site had changes that the collective had not confirmed when its disk was last damaged.
    pub(crate) had_site_changes: bool,
    /// The fault that started this machine as a clone.
    pub(crate) cloned_by: Option<usize>,
    /// The member through which it is being re-invited.
    pub(crate) host: Option<usize>,
    /// The ID under which it ran last.
    pub(crate) id: Option<MemberId>,
}

impl Run {
    pub(crate) fn new(scenario: &Scenario, seed: u64, has_story: bool) -> Self {
        names::set(&scenario.mesh.members, scenario.mesh.spare);
        let mut requests = scenario.steps.iter().flat_map(|step| &step.act).map(|act| &act.what);
        Self {
            mix: Mix::new(seed),
            usual: scenario.net,
            fsync: scenario.disk.fsync,
            active: Active::without(&scenario.mesh.unlinked),
            trouble: if scenario.expect.calm { Trouble::of(&scenario.faults, scenario.joined()) } else { None },
            planted: scenario.expect.planted.map(Planted::only).unwrap_or_default(),
            watched: vec![Watched::default(); scenario.machines()],
            held: vec![Held::default(); scenario.machines()],
            audit_writers: vec![AuditWriter::default(); scenario.machines()],
            has_renames: requests.clone().any(|what| matches!(what, What::Rename { .. })),
            has_sites: scenario.workload.sites_every_ms > 0
                || !scenario.mesh.sites.is_empty()
                || requests.any(|what| matches!(what, What::AddSite { .. })),
            roles: (0..scenario.machines()).map(|member| scenario.mesh.role(member)).collect(),
            known_nodes: scenario.node_names(),
            steps: scenario.steps.iter().map(StepResult::pending).collect(),
            follows_hints: scenario.mesh.follows_hints,
            shares_turns: seed % 4 == 3,
            checks_skipped_updates: seed % 3 == 2,
            has_story,
            ..Self::default()
        }
    }

    /// Checks the expectations of a scenario at the end of a run, and records each unmet one as a violation. A run that
    /// the user cut short only fails for steps that have failed by then.
    pub(crate) fn judge(&mut self, scenario: &Scenario, time: u64, is_whole: bool) {
        let was_stopped = !self.checker.violations.is_empty();
        for step in self.steps.clone() {
            if let (Some(why), Some(ended_ms), Some(begun)) = (&step.failure, step.ended_ms, self.begun) {
                self.fail_step(scenario, &step, begun + ended_ms * MS, why);
            }
        }
        // The end of the run is its time, so a difference from Automerge is listed after the other invariants.
        self.check_merges(time);
        self.checker.violations.sort_by_key(|violation| violation.at);

        let first = self.checker.violations.first().map(|first| first.rule);
        let is_expected = first.is_some() && first == scenario.expect.violates;
        if is_expected {
            self.count("violated as expected");
            self.expected = std::mem::take(&mut self.checker.violations);
        }
        // An expectation that is unmet because of an unexpected violation is not reported separately.
        if !is_whole || (was_stopped && !is_expected) {
            return;
        }
        for step in self.steps.clone().iter().filter(|step| step.passed.is_none()) {
            self.fail_step(scenario, step, time, "the run ended before this step did");
        }
        if let Some(wanted) = scenario.expect.violates
            && !is_expected
        {
            let place = scenario.source.cite_key("expect.violates");
            self.checker.violate(time, Rule::BoundedTime, format!("{place}: {wanted} should have been violated"));
        }
        for (counter, bound) in &scenario.expect.seen {
            if let Err(why) = self.check_counter(counter, *bound) {
                let place = scenario.source.cite_key("expect.seen");
                self.checker.violate(time, Rule::BoundedTime, format!("{place}: {why}"));
            }
        }
    }

    fn fail_step(&mut self, scenario: &Scenario, step: &StepResult, time: u64, why: &str) {
        let what = format!("{}, the step at {}: {why}", scenario.source.cite(step.line), in_seconds(step.at_ms));
        self.checker.violate(time, Rule::BoundedTime, what);
    }

    /// Returns an error if a counter is out of its bounds.
    pub(super) fn check_counter(&self, counter: &str, bound: Bound) -> Result<(), String> {
        let seen = self.coverage.get(counter).copied().unwrap_or(0);
        if (bound.least..=bound.most).contains(&seen) {
            return Ok(());
        }
        Err(format!("the counter \"{counter}\" should be {bound}, but is {seen}"))
    }

    /// Returns how long an fsync of a member takes, in nanoseconds. `number` is that of the fsync.
    pub(crate) fn fsync_delay(&self, member: usize, number: u64, now: u64) -> u64 {
        let (least, most) = self.fsync;
        let usual = self.mix.range(Purpose::Fsync, (member as u64) << 48 | number, least, most);
        let random_bits = self.mix.fork(Purpose::Fsync, member as u64).bits(Purpose::Fsync, number);
        usual + self.active.disk_delay(member, now, random_bits).unwrap_or(0)
    }

    /// Returns whether a member has a permanent fault.
    pub(crate) fn is_lost(&self, member: usize) -> bool {
        self.faults.iter().any(|fault| fault.until.is_none() && fault.network.is_none() && fault.kind.breaks(member))
    }

    /// Returns a write by its position in `writes`, followed by `set_by_steps`.
    pub(super) fn followed_write(&mut self, number: usize) -> &mut Write {
        match number.checked_sub(self.writes.len()) {
            Some(number) => &mut self.set_by_steps[number],
            None => &mut self.writes[number],
        }
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.coverage.entry(what).or_default() += 1;
    }

    /// Adds to a counter. One that stays at zero is not listed.
    pub(super) fn count_many(&mut self, what: &'static str, times: u64) {
        if times > 0 {
            *self.coverage.entry(what).or_default() += times;
        }
    }
}

impl Write {
    pub(super) fn new(node: NodeName, key: String, value: String) -> Self {
        let (changes, taken_back) = (Vec::new(), BTreeSet::new());
        Self {
            node,
            key,
            value,
            asked: 0,
            changes,
            outcome: None,
            answered: 0,
            taken_back,
            at_risk: None,
            is_replaced: false,
            is_probe: false,
            is_at_site: false,
            was_damaged: false,
        }
    }

    /// Returns the number of the write that a request asks for.
    pub(crate) fn number_in(request: &Request) -> Option<usize> {
        let Request::SetAttributes(call::SetAttributes { assignments, .. }) = request else { return None };
        let (key, value) = assignments.first()?.split_once('=')?;
        if key.starts_with(PROBE_KEY) { probe_number(value) } else { key.strip_prefix("custom.w")?.parse().ok() }
    }

    /// Returns whether a stored value shows that the write has arrived. A later probe stands for the earlier ones.
    pub(crate) fn is_shown_by(&self, stored: Option<&str>) -> bool {
        if self.is_probe {
            return stored.and_then(probe_number) >= probe_number(&self.value);
        }
        stored == Some(&self.value)
    }

    /// Returns the node, the attribute and the value of the write.
    pub(crate) fn names(&self) -> (&NodeName, &str, &str) {
        (&self.node, &self.key, &self.value)
    }

    /// Returns the time from which every member with a seat must hold the write, if it must.
    pub(crate) fn counts_since(&self, rewrites: &Rewrites) -> Option<u64> {
        let is_done = self.outcome == Some(Outcome::Done) && self.at_risk.is_none() && !self.is_replaced;
        if is_done { rewrites.counts_since(self.names(), self.asked, self.answered) } else { None }
    }
}
