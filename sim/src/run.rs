//! Runs one scenario with one seed at level `core`, and defines the report of a run.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::check::{Rule, Violation};
use crate::cpu_time::Spent;
use crate::fault::MS;
use crate::report::{self, Availability, Finding, Label};
use crate::runner::admin::Repair;
use crate::runner::fates::Fates;
use crate::runner::probes::Probe;
use crate::runner::run::Run;
use crate::runner::stalls::mark_stalls;
use crate::runner::steps::StepResult;
use crate::runner::{Options, Platform as _, Runner};
use crate::scenario::Scenario;
use crate::trace::{Head, Line};
use crate::world::Cores;

/// The name of the report's JSON format. Its number changes when a field is changed or removed.
const SCHEMA: &str = "collective.sim.report/1";

/// The result of one run.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Report {
    /// The name of this format; its number changes when a field is changed or removed.
    #[schemars(extend("const" = SCHEMA))]
    pub(crate) schema: Cow<'static, str>,
    /// The name of the scenario.
    pub(crate) scenario: String,
    /// The seed of all random draws.
    pub(crate) seed: u64,
    /// The members, nodes and timing of the scenario, in one line.
    pub(crate) design: String,
    /// The outages and their timeline; absent with `--no-probe`, and in sweeps without `--probe`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) availability: Option<Availability>,
    /// Whether the guarantees held, and which expectations failed.
    pub(crate) verdict: Vec<Finding>,
    /// What became of the acknowledged writes; null if a violation stopped the run.
    pub(crate) writes: Option<Fates>,
    /// What the simulated administrator did.
    pub(crate) repairs: Vec<Repair>,
    /// The result of each step.
    pub(crate) steps: Vec<StepResult>,
    /// How many of the faults took effect before the run ended.
    pub(crate) faults_played: usize,
    /// The hash of everything that happened, in hexadecimal.
    pub(crate) hash: String,
    /// The exit code: 0, or that of the first violated guarantee, or else that of a missed expectation.
    pub(crate) exit: u8,
    /// The rule that decides the exit code.
    #[serde(skip)]
    pub(crate) first: Option<Rule>,
    /// The violations, each with its time and rule.
    pub(crate) violations: Vec<String>,
    /// The time of its violation, in true milliseconds after load and faults began.
    #[serde(skip)]
    pub(crate) violated_ms: Option<u64>,
    /// The faults, each with its start and end, counted from when load and faults began.
    pub(crate) faults: Vec<String>,
    /// The length of the run, in virtual seconds.
    pub(crate) virtual_s: f64,
    /// How long it took until all members converged again, in true milliseconds; null if they never did.
    pub(crate) converged_after_ms: Option<u64>,
    /// The number of events.
    pub(crate) events: u64,
    /// How often each observation was made.
    pub(crate) coverage: BTreeMap<Cow<'static, str>, u64>,
    /// With `--probe`, what users could do in each second since load and faults began.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) probes: Vec<Probe>,
    /// Whether the outages were measured in a second run.
    #[serde(skip)]
    pub(crate) has_probe_run: bool,
    /// Whether only that run has the violation that decides the exit code.
    #[serde(skip)]
    pub(crate) is_violated_by_probes: bool,
    #[serde(skip)]
    pub(crate) story: Vec<String>,
    #[serde(skip)]
    pub(crate) trace: Option<(Head, Vec<Line>)>,
    /// The processor time that the run took, in seconds. Not part of comparisons.
    #[serde(skip)]
    pub(crate) took_s: f64,
}

impl Report {
    /// Creates the report of a run, without its trace.
    pub(crate) fn of(scenario: &Scenario, seed: u64, run: &mut Run, time: u64, converged: Option<u64>) -> Self {
        mark_stalls(&mut run.probes);
        let begun = run.begun.unwrap_or(0);
        let violations = &run.checker.violations;
        // A missed expectation does not stop the run, and must not hide a later violation of a guarantee.
        let decisive = violations.iter().min_by_key(|violation| violation.rule.is_expectation());
        let on_file_clock =
            |violation: &Violation| Violation { at: violation.at.saturating_sub(begun), ..violation.clone() };
        Self {
            schema: SCHEMA.into(),
            scenario: scenario.name.clone(),
            seed,
            design: report::design(scenario, run),
            availability: Availability::of(scenario, &run.probes, &run.repairs),
            verdict: report::verdict(run),
            writes: run.fates.clone(),
            repairs: run.repairs.clone(),
            steps: run.steps.clone(),
            faults_played: run.faults_begun - run.refused_faults.len(),
            hash: run.hash.text(),
            exit: decisive.map_or(0, |first| first.rule.exit()),
            first: decisive.map(|first| first.rule),
            violations: violations.iter().map(|violation| on_file_clock(violation).to_string()).collect(),
            violated_ms: decisive.zip(run.begun).map(|(first, begun)| first.at.saturating_sub(begun) / MS),
            faults: scenario.faults.iter().map(ToString::to_string).collect(),
            virtual_s: time as f64 / 1e9,
            converged_after_ms: converged.map(|time| time / MS),
            events: run.events,
            coverage: run.coverage.iter().map(|(what, count)| ((*what).into(), *count)).collect(),
            probes: std::mem::take(&mut run.probes),
            story: std::mem::take(&mut run.story),
            has_probe_run: false,
            is_violated_by_probes: false,
            trace: None,
            took_s: 0.0,
        }
    }

    /// Adds the outages that a second run of the same seed has measured, and any loss of writes or violated
    /// guarantee that only that run has. `command` repeats that run.
    pub(crate) fn add_probed(&mut self, probed: Self, command: &str) {
        self.availability = probed.availability;
        self.has_probe_run = true;
        if self.repairs.is_empty() {
            self.verdict.extend(report::dependence_on(&probed.repairs));
        }
        let is_broken = |finding: &Finding| finding.label == Label::Broken;
        if self.verdict.iter().any(is_broken) {
            return;
        }
        if probed.first.is_none_or(Rule::is_expectation) {
            probed.writes.into_iter().for_each(|fates| self.adopt_if_worse(fates));
            return;
        }
        self.is_violated_by_probes = true;
        self.exit = probed.exit;
        self.first = probed.first;
        self.violations.extend(probed.violations);
        self.verdict.retain(|finding| finding.label != Label::Safe);
        self.verdict.extend(probed.verdict.into_iter().filter(is_broken));
        let text = format!("Only the run that measured the outages has this violation. To repeat it: {command}");
        self.verdict.push(Finding::new(Label::Note, text));
    }

    /// Replaces the fates of the writes by worse ones. The workload may miss a small site, which the probes never do.
    fn adopt_if_worse(&mut self, probed: Fates) {
        let Some(own) = &mut self.writes else { return };
        if probed.are_worse_than(own) {
            let outdated = report::safety(own);
            self.verdict.retain(|finding| !outdated.contains(finding));
            self.verdict.splice(..0, report::safety(&probed));
            *own = probed;
        }
    }

    /// Returns the sentences with which the report begins.
    pub(crate) fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.availability.iter().flat_map(|availability| &availability.summary).chain(&self.verdict)
    }
}

/// Runs a scenario with a seed.
pub(crate) fn run(scenario: &Scenario, seed: u64, story: bool) -> Report {
    run_with(scenario, seed, &Options { story, ..Options::default() })
}

/// Runs a scenario with a seed and with optional outputs.
pub(crate) fn run_with(scenario: &Scenario, seed: u64, options: &Options) -> Report {
    let spent = Spent::new();
    let scenario = &scenario.expanded(seed);
    let cores = Cores::new(scenario, seed, options);
    let converged = cores.run(Runner(cores.clone()).play(scenario, options));
    let mut world = cores.lock();
    let time = world.time;
    world.check_budget();
    (0..world.hosts.len()).for_each(|at| world.sample_documents(at));
    world.judge(scenario, time, options.cut_short_at(scenario).is_none());
    // An expected violation is still part of the trace, although it is not a failure.
    let lines = world.trace.take().map(|mut trace| {
        trace.lines.extend(world.expected.iter().chain(&world.checker.violations).map(Violation::line));
        trace.lines
    });
    Report {
        trace: lines.map(|lines| (Head::new(scenario, seed), lines)),
        took_s: spent.seconds(),
        ..Report::of(scenario, seed, &mut world.run, time, converged)
    }
}
