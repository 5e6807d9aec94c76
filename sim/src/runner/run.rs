//! The state of a run that all simulation levels share, and the final check of the scenario's expectations.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::Request;
use collective_types::identity::{ClusterId, MemberId};
use collective_types::name::NodeName;
use collective_types::planted::Planted;
use tokio::sync::mpsc;

use super::actions::{Action, Reserved};
use super::jobs::TrackedJob;
use super::joins::PendingCrash;
use super::manager_agreement::Quiet;
use super::probes::Probe;
use super::rollouts::Fleet;
use super::watch::Watched;
use crate::check::{Checker, Rule, Violation};
use crate::fault::{Active, Fault, MS, SECOND};
use crate::hash::Hash;
use crate::history::Histories;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::notation::names;
use crate::outcome::Outcome;
use crate::runner::backup::Rewrites;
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
    pub(crate) planted: Planted,
    /// Whether events share turns of a core, as on a busy member. They do with every fourth seed.
    pub(crate) shares_turns: bool,
    /// The collective that the first member founded. At some levels, other members start in collectives of their own.
    pub(crate) cluster: Option<ClusterId>,
    /// What each member had after its last event, at levels that observe the cores.
    pub(crate) watched: Vec<Watched>,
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
    /// The nodes, each with its candidates.
    pub(crate) nodes: Vec<(NodeName, Vec<usize>)>,
    /// The manager of each node when a step last recorded them.
    pub(crate) noted: Vec<Option<usize>>,
    pub(crate) writes: Vec<Write>,
    /// What clients requested and were told, for the consistency checker.
    pub(crate) histories: Histories,
    pub(crate) rewrites: Rewrites,
    /// The members that could open all secrets when last asked.
    pub(crate) opens: BTreeSet<usize>,
    /// The number of writes that are not yet answered.
    pub(crate) unanswered: usize,
    pub(crate) checker: Checker,
    pub(crate) quiet: Quiet,
    /// How often each observation was made.
    pub(crate) coverage: BTreeMap<&'static str, u64>,
    /// The hash of everything that happened, and the number of events.
    pub(crate) hash: Hash,
    pub(crate) events: u64,
    /// Whether what users can do is tried each second, and the results so far.
    pub(crate) is_probed: bool,
    pub(crate) probes: Vec<Probe>,
    /// Whether a story is printed, and its lines so far.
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
    /// The fault that started this machine as a clone.
    pub(crate) cloned_by: Option<usize>,
    /// The member through which it is being re-invited.
    pub(crate) host: Option<usize>,
    /// The ID under which it ran last.
    pub(crate) id: Option<MemberId>,
}

/// When the members converged at the end of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Convergence {
    pub(crate) since: Option<u64>,
}

impl Convergence {
    /// Records whether the members have converged now. Returns whether they have stayed so for a while, because they
    /// may diverge again.
    pub(crate) fn has_lasted(&mut self, is_so: bool, now: u64) -> bool {
        let since = if is_so { self.since } else { None };
        self.since = since.or(is_so.then_some(now));
        since.is_some_and(|since| now >= since + 5 * SECOND)
    }
}

impl Run {
    pub(crate) fn new(scenario: &Scenario, seed: u64, is_told: bool) -> Self {
        names::set(&scenario.mesh.members, scenario.mesh.spare);
        let mut requests = scenario.steps.iter().flat_map(|step| &step.act).map(|act| &act.what);
        Self {
            mix: Mix::new(seed),
            usual: scenario.net,
            fsync: scenario.disk.fsync,
            active: Active::without(&scenario.mesh.unlinked),
            planted: scenario.expect.planted.map(Planted::only).unwrap_or_default(),
            watched: vec![Watched::default(); scenario.machines()],
            held: vec![Held::default(); scenario.machines()],
            has_renames: requests.clone().any(|what| matches!(what, What::Rename { .. })),
            has_sites: scenario.workload.sites_every_ms > 0
                || !scenario.mesh.sites.is_empty()
                || requests.any(|what| matches!(what, What::AddSite { .. })),
            shares_turns: seed % 4 == 3,
            has_story: is_told,
            ..Self::default()
        }
    }

    /// Checks the expectations of a scenario at the end of a run: the required observations and, if the scenario breaks
    /// an assumption on purpose, the violation that must result. If the run was cut short, it may lack them. Returns
    /// the expected violation, which is not a failure.
    pub(crate) fn judge(&mut self, scenario: &Scenario, time: u64, is_whole: bool) -> Vec<Violation> {
        let first = self.checker.violations.first().map(|first| first.rule);
        match scenario.expect.violates {
            None if is_whole => {
                if let (None, Err(what)) = (first, self.seen(&scenario.expect.seen)) {
                    self.checker.violate(time, Rule::BoundedTime, what);
                }
            }
            Some(wanted) if first == Some(wanted) => {
                self.count("violated as expected");
                return std::mem::take(&mut self.checker.violations);
            }
            Some(wanted) if is_whole => {
                let what = format!("{wanted} should have been violated, and was not");
                self.checker.violate(time, Rule::BoundedTime, what);
            }
            _ => {}
        }
        Vec::new()
    }

    /// Returns an error for an observation that was not made as often as required.
    pub(crate) fn seen(&self, bounds: &BTreeMap<String, Bound>) -> Result<(), String> {
        for (what, Bound { least, most }) in bounds {
            let seen = self.coverage.get(what.as_str()).copied().unwrap_or(0);
            if seen < *least || seen > *most {
                return Err(format!("{what:?} was seen {seen} times"));
            }
        }
        Ok(())
    }

    /// Returns how long an fsync of a member takes, in nanoseconds. `number` is that of the fsync.
    pub(crate) fn fsync_delay(&self, member: usize, number: u64) -> u64 {
        let (least, most) = self.fsync;
        let usual = self.mix.range(Purpose::Fsync, (member as u64) << 48 | number, least, most);
        self.active.fsync_ms(member).map_or(usual, |slow| usual + slow * MS)
    }

    /// Returns whether a member has a permanent fault.
    pub(crate) fn is_lost(&self, member: usize) -> bool {
        self.faults.iter().any(|fault| fault.until.is_none() && fault.network.is_none() && fault.kind.breaks(member))
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.coverage.entry(what).or_default() += 1;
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
            is_written_off: false,
            is_at_site: false,
        }
    }

    /// Returns the number of the write that a request asks for.
    pub(crate) fn number_in(request: &Request) -> Option<usize> {
        let Request::SetAttributes { assignments, .. } = request else { return None };
        assignments.first()?.strip_prefix("custom.w")?.split_once('=')?.0.parse().ok()
    }

    /// Returns the node, the attribute and the value of the write.
    pub(crate) fn names(&self) -> (&NodeName, &str, &str) {
        (&self.node, &self.key, &self.value)
    }

    /// Returns the time from which every member with a seat must hold the write, if it must.
    pub(crate) fn counts_since(&self, rewrites: &Rewrites) -> Option<u64> {
        let is_done = self.outcome == Some(Outcome::Done) && !self.is_written_off;
        if is_done { rewrites.counts_since(self.names(), self.asked, self.answered) } else { None }
    }

    /// Checks what a member holds for this write at the end of the run: an acknowledged value must be present, a refused
    /// one must not.
    pub(super) fn judge(&self, rewrites: &Rewrites, member: usize, found: Option<&str>) -> Option<(Rule, String)> {
        let Self { key, value, outcome, .. } = self;
        match outcome {
            Some(Outcome::Done) if found != Some(value) && self.counts_since(rewrites).is_some() => {
                Some((Rule::NothingLost, format!("{key} was acknowledged, but {} has {found:?}", name(member))))
            }
            Some(Outcome::Refused(code)) if found.is_some() => {
                Some((Rule::RefusedStaysOut, format!("{key} was refused ({code:?}), but {} has it", name(member))))
            }
            _ => None,
        }
    }
}
