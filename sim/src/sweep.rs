//! Seed sweeps: runs a scenario with many seeds on several threads. The first failure is saved and shrunk.

mod verdicts;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use collective_api::text::shell_word;
use indicatif::{ProgressBar, ProgressStyle};
use schemars::JsonSchema;
use serde::Serialize;

use self::verdicts::Verdicts;
use crate::case::Case;
use crate::notation::units::duration_to_text;
use crate::quic::run_apart;
use crate::report;
use crate::run::{Report, run, run_with};
use crate::runner::Options;
use crate::scenario::{Scenario, Which};
use crate::shrink::shrink;

/// The name of the sweep's JSON format. Its number changes when a field is changed or removed.
const SCHEMA: &str = "collective.sim.sweep/1";
/// The exit code of a sweep that ran out of time before its last seed.
const BUDGET_USED_UP: u8 = 7;
/// How long the first failure may be shrunk.
const SHRINK_FOR: Duration = Duration::from_secs(30);

/// The options of a sweep.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sweep {
    /// The first seed, and the one after the last.
    pub(crate) seeds: (u64, u64),
    /// How many seeds run at the same time.
    pub(crate) jobs: usize,
    /// Whether a second run of each seed measures its outages.
    pub(crate) probe: bool,
    /// Whether to continue after a violation.
    pub(crate) keep_going: bool,
    /// How long the sweep may take.
    pub(crate) budget: Option<Duration>,
    /// The directory in which failures are saved.
    pub(crate) out: Option<PathBuf>,
    /// The value of `--window`, which the command that repeats a failure needs too.
    pub(crate) window: Option<u64>,
    /// Whether to shrink the first failure.
    pub(crate) shrinks: bool,
    /// Runs each seed at level `quic`, in its own process. Cases are only saved and shrunk at level `core`.
    pub(crate) apart: Option<Which>,
}

/// The result of a sweep.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Summary<'a> {
    /// The name of this format; its number changes when a field is changed or removed.
    #[schemars(extend("const" = SCHEMA))]
    schema: &'static str,
    /// The exit code: that of the first seed that failed, 7 when time ran out before the last seed, or 0.
    exit: u8,
    /// The number of seeds that were run.
    runs: usize,
    /// The number of seeds with a violation.
    failed: usize,
    #[serde(flatten)]
    verdicts: &'a Verdicts,
    /// The length of all runs together, in virtual seconds.
    virtual_s: f64,
    /// How often each observation was made, over all runs.
    coverage: BTreeMap<&'a str, u64>,
    /// The reports of the runs, by seed.
    reports: Vec<&'a Report>,
}

/// Calls `work` for each seed, on several threads, until it returns false.
pub(crate) fn each_seed((from, to): (u64, u64), jobs: usize, work: impl Fn(u64) -> bool + Sync) {
    let (next, stop) = (AtomicU64::new(from), AtomicBool::new(false));
    let seeds = || std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < to);
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                for seed in seeds().take_while(|_| !stop.load(Ordering::Relaxed)) {
                    stop.fetch_or(!work(seed), Ordering::Relaxed);
                }
            });
        }
    });
}

/// Returns the report that `collective-sim run` has for a seed, with the outages only if the sweep measures them.
fn run_seed(scenario: &Scenario, sweep: &Sweep, seed: u64) -> anyhow::Result<Report> {
    if let Some(apart) = &sweep.apart {
        return run_apart(apart, seed, Options { probe: sweep.probe, ..Options::default() });
    }

    let mut report = run(scenario, seed, false);
    // A life cycle has no phase in which probes are sent.
    if sweep.probe && !scenario.workload.life_cycle {
        let probed = run_with(scenario, seed, &Options::only_probes());
        report.took_s += probed.took_s;
        report.add_probed(probed, &format!("{} --probe", run_command(scenario, sweep, seed)));
    }
    Ok(report)
}

/// Runs seeds in any order until one fails, time runs out, or all are done. Returns the reports by seed.
pub(crate) fn run_all(scenario: &Scenario, sweep: &Sweep) -> anyhow::Result<BTreeMap<u64, Report>> {
    let (from, to) = sweep.seeds;
    let until = sweep.budget.map(|budget| Instant::now() + budget);
    let reports = Mutex::new(BTreeMap::new());
    let broken = Mutex::new(None);
    // Drawn on stderr, and only if that is a terminal.
    let bar = ProgressBar::new(to - from);
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {pos} of {len} seeds, {msg}{eta} left") {
        bar.set_style(style);
    }
    each_seed(sweep.seeds, sweep.jobs, |seed| {
        if until.is_some_and(|until| Instant::now() >= until) {
            return false;
        }
        let report = match run_seed(scenario, sweep, seed) {
            Ok(report) => report,
            Err(error) => {
                if let Ok(mut broken) = broken.lock() {
                    broken.get_or_insert(error);
                }
                return false;
            }
        };
        let is_clean = report.exit == 0;
        if !is_clean {
            bar.suspend(|| eprintln!("seed {seed}: {}", report.violations.join("\n  ")));
            bar.set_message("with failures, ");
        }
        bar.inc(1);
        if let Ok(mut reports) = reports.lock() {
            reports.insert(seed, report);
        }
        is_clean || sweep.keep_going
    });
    bar.finish_and_clear();
    if let Some(error) = broken.into_inner().ok().flatten() {
        return Err(error);
    }
    reports.into_inner().ok().context("a run panicked outside the core")
}

/// Runs a sweep and prints the results. Returns the exit code.
///
/// # Errors
/// Fails if a failure cannot be saved.
pub(crate) fn sweep(scenario: &Scenario, sweep: &Sweep, json: bool) -> anyhow::Result<u8> {
    let began = Instant::now();
    let reports = run_all(scenario, sweep)?;
    let real_s = began.elapsed().as_secs_f64();

    let failed: Vec<_> = reports.values().filter(|report| report.exit != 0).collect();
    let is_cut_short = failed.is_empty() && (reports.len() as u64) < sweep.seeds.1 - sweep.seeds.0;
    let exit = failed.first().map_or(if is_cut_short { BUDGET_USED_UP } else { 0 }, |first| first.exit);
    let virtual_s: f64 = reports.values().map(|report| report.virtual_s).sum();
    let coverage = report::coverage(reports.values());
    let verdicts = Verdicts::of(&reports);

    if json {
        let reports: Vec<_> = reports.values().collect();
        let (runs, failed) = (reports.len(), failed.len());
        let summary = Summary { schema: SCHEMA, exit, runs, failed, verdicts: &verdicts, virtual_s, coverage, reports };
        println!("{}", serde_json::to_string(&summary)?);
    } else {
        let took_s: f64 = reports.values().map(|report| report.took_s).sum();
        let slowest = reports.values().filter_map(|report| report.converged_after_ms).max().unwrap_or(0);
        let (runs, hours) = (reports.len(), virtual_s / 3_600.0);
        let speed = hours * 60.0 / real_s;
        println!("{runs} runs, {hours:.1} virtual hours in {real_s:.0} s: {speed:.1} a minute; {took_s:.0} s of work");
        println!("{} failed; the others were equal again after at most {slowest} ms", failed.len());
        if is_cut_short {
            println!("the time was up before the last seed");
        }
        if let Some(worst) = verdicts.worst_seed {
            println!("{}", verdicts.lines(sweep.probe).join("\n"));
            println!("worst seed: {}", run_command(scenario, sweep, worst));
        }
        report::print_coverage(&coverage);
    }

    if sweep.out.is_some() && sweep.apart.is_none() {
        // A case is replayed without probes.
        for report in failed.iter().filter(|report| !report.is_violated_by_probes) {
            keep(scenario, report, sweep)?;
        }
    }
    if let Some(first) = failed.first() {
        // Only JSON may go to stdout then.
        let tell = |line: String| if json { eprintln!("{line}") } else { println!("{line}") };
        if !json {
            report::print(first);
        }
        tell(again(scenario, first, sweep)?);
    }
    Ok(exit)
}

fn keep(scenario: &Scenario, report: &Report, sweep: &Sweep) -> anyhow::Result<()> {
    let Some(out) = &sweep.out else { return Ok(()) };
    let path = Case::new(scenario, report).save(out, "")?;
    eprintln!("kept as {}", path.display());
    Ok(())
}

/// Shrinks the first failure. Returns a summary, and the command that reproduces it.
fn again(scenario: &Scenario, first: &Report, sweep: &Sweep) -> anyhow::Result<String> {
    let seed = first.seed;
    let command = run_command(scenario, sweep, seed);
    if first.is_violated_by_probes {
        return Ok(format!("again: {command} --probe --story"));
    }
    let plain = format!("again: {command} --story");
    if sweep.apart.is_some() || !sweep.shrinks {
        return Ok(plain);
    }

    let Some(rule) = first.first else { return Ok(plain) };
    let (case, summary) = shrink(scenario, seed, rule, SHRINK_FOR);
    let Some(out) = &sweep.out else {
        let file = scenario_argument(scenario, sweep);
        return Ok(format!("{summary}\n{plain}\nor: collective-sim shrink {file} --seed {seed} --out DIR"));
    };
    let path = case.save(out, "-shrunk")?;
    Ok(format!("{summary}\nagain: collective-sim replay {}", path.display()))
}

/// Returns the command that runs one seed of a sweep.
fn run_command(scenario: &Scenario, sweep: &Sweep, seed: u64) -> String {
    let window = sweep.window.map(|window| format!(" --window {}", duration_to_text(window))).unwrap_or_default();
    let level = if sweep.apart.is_some() { " --level quic" } else { "" };
    format!("collective-sim run {}{window} --seed {seed}{level}", scenario_argument(scenario, sweep))
}

/// Returns the name or file of the scenario, quoted for a shell if necessary.
fn scenario_argument(scenario: &Scenario, sweep: &Sweep) -> String {
    let of_level_quic = sweep.apart.as_ref().map(|apart| &apart.scenario);
    shell_word(of_level_quic.or(scenario.source.file.as_ref()).unwrap_or(&scenario.name))
}
