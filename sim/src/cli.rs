//! The command-line interface of `collective-sim`: its arguments and subcommands.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use clap::{Parser, Subcommand, ValueEnum};
use collective_config::DaemonArgs;

use crate::audit::audit;
use crate::case::{CODE, Case, difference, trace_of};
use crate::notation::units;
use crate::run::{Report, run, run_with};
use crate::runner::Options;
use crate::scenario::{self, Scenario, Which};
use crate::shrink::shrink;
use crate::sweep::{Sweep, run_all, sweep};
use crate::world::words;
use crate::{bench, failover_times, fault, html, model, netns, planted, quic, report, schema, selftest, trace};

/// The exit code when a command did not see what it requires.
const NOT_SEEN: u8 = 4;
/// The reason that level netns refuses some commands.
const REAL_TIME: &str = "level netns runs in real time, on a machine that has other things to do";
/// The exit code when two runs of one seed differ.
const NOT_DETERMINISTIC: u8 = 6;
/// The exit code when the reader of the output has gone away: that of a program ended by SIGPIPE. The run is not known
/// to be clean.
const UNREAD: i32 = 128 + 13;

/// Simulates collectives whose networks, disks and processes fail.
#[derive(Debug, Parser)]
#[command(name = "collective-sim", version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs one scenario with one seed
    Run {
        #[command(flatten)]
        which: Which,
        #[arg(long, default_value_t = 1)]
        seed: u64,
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
        /// Which parts of the shipped code run
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// Stop that long after load and faults begin, such as 300s
        #[arg(long, value_parser = units::read_duration)]
        until: Option<u64>,
        /// Print everything that happens, on stderr
        #[arg(long)]
        story: bool,
        /// Try a write on each member every second, and add the results and the managers to the JSON report; level core
        #[arg(long, conflicts_with = "level")]
        probe: bool,
        /// Where the shipped programs are, for level netns; the directory of this program by default
        #[arg(long, value_name = "DIR")]
        bin_dir: Option<PathBuf>,
    },
    /// Runs many seeds and stops at the first that violates anything
    Sweep {
        #[command(flatten)]
        which: Which,
        /// The range of seeds, as A..B; B is not included
        #[arg(long, value_parser = seeds)]
        seeds: (u64, u64),
        /// How many seeds run at the same time
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
        /// Which parts of the shipped code run
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// How long the sweep may take, such as 10m
        #[arg(long, value_parser = units::read_duration)]
        budget: Option<u64>,
        /// Continue after a violation
        #[arg(long)]
        keep_going: bool,
        /// Save each failure in this directory as a case, with its trace
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
        /// Do not shrink the first failure
        #[arg(long)]
        no_shrink: bool,
        #[arg(short, long, value_enum, default_value_t)]
        output: Plain,
    },
    /// Runs a case again and compares the result, or runs one seed of a scenario twice
    Replay {
        /// A case file, or a scenario
        #[arg(default_value = "random")]
        case: String,
        /// The seed, for a scenario
        #[arg(long)]
        seed: Option<u64>,
        /// Which parts of the shipped code run, for a scenario
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// Print where the run first differs from another case or trace
        #[arg(long, value_name = "CASE|TRACE")]
        diff: Option<PathBuf>,
        /// Print everything that happens in a case, on stderr
        #[arg(long, conflicts_with = "seed")]
        story: bool,
    },
    /// Finds the smallest scenario that still fails in the same way
    Shrink {
        /// A case file, or a scenario
        case: String,
        /// The seed, for a scenario
        #[arg(long)]
        seed: Option<u64>,
        /// How long shrinking may take
        #[arg(long, value_parser = units::read_duration, default_value = "30s")]
        budget: u64,
        /// Save the result in this directory as a case; otherwise it is written to stdout
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Lets clients use real members while everything fails, and checks what they were told; needs root
    Trial(netns::trial::Trial),
    /// Checks a trace of JSON lines, from the simulator or from real daemons
    Check {
        /// The trace, as `run -o jsonl` writes it
        trace: PathBuf,
    },
    /// Reports what happened over many seeds, and what never did
    Coverage {
        #[command(flatten)]
        which: Which,
        /// The range of seeds, as A..B; B is not included
        #[arg(long, value_parser = seeds, default_value = "0..100")]
        seeds: (u64, u64),
        /// How many seeds run at the same time
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
    },
    /// Measures how long it takes until members see what happened, over many seeds
    Figures {
        /// The range of seeds, as A..B; B is not included
        #[arg(long, value_parser = seeds, default_value = "0..1000")]
        seeds: (u64, u64),
        /// How many seeds run at the same time
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
        /// Only the figures whose name and number of members contain this, such as "crash seen, 10 % loss 3"
        only: Option<String>,
    },
    /// Measures what a member of an idle collective costs, at different sizes
    Bench {
        /// The numbers of members, separated by commas
        #[arg(long, value_delimiter = ',', default_value = "3,10,100,300,1000", value_parser = clap::value_parser!(u16).range(1..=1_000))]
        members: Vec<u16>,
        /// How many virtual seconds are measured, such as 60s
        #[arg(long = "for", value_parser = units::read_duration, default_value = "10s")]
        window: u64,
        /// Also measure what gossip sends, which takes minutes for hundreds of members, and far longer for a thousand
        #[arg(long)]
        gossip: bool,
    },
    /// Tests each checker with violations, and verifies that every planted bug is found
    Selftest {
        /// Test only this bug
        bug: Option<String>,
        /// Search these seeds for it, as A..B
        #[arg(long, value_parser = seeds, requires = "bug")]
        search: Option<(u64, u64)>,
        /// The scenario to search in
        #[arg(long, default_value = "random", requires = "search")]
        scenario: String,
        /// Give up after that many seconds of one core
        #[arg(long, default_value_t = 60, requires = "search")]
        budget: u64,
    },
    /// Searches every state of small models of the safety rules
    Model {
        /// The model to search; all by default
        model: Option<String>,
        /// Show what goes wrong without a rule, such as R5, or a part of one, such as R5-margin
        #[arg(long)]
        without: Option<String>,
    },
    /// Runs as the shipped daemon with a bug planted, at level netns
    #[command(hide = true)]
    Daemon {
        /// The bug to plant
        #[arg(long)]
        planted: String,
        /// The shipped program, which runs the watchdog of the actions
        #[arg(long)]
        guard: PathBuf,
        #[command(flatten)]
        daemon: Box<DaemonArgs>,
    },
    /// Runs as an action at level netns: records when it started and ended
    #[command(hide = true)]
    Mark {
        /// The file to write to
        marks: PathBuf,
    },
    /// Prints the JSON Schema of what other commands print as JSON
    Schema {
        /// The output to describe
        #[arg(value_enum, default_value_t)]
        of: schema::Of,
    },
    /// Lists the scenarios
    List,
    /// Describes a scenario
    Describe {
        /// The scenario; `collective-sim list` names them
        scenario: String,
    },
}

/// Which parts of the shipped code run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Level {
    /// The core and the documents
    #[default]
    Core,
    /// Whole daemons over simulated UDP
    Quic,
    /// The shipped programs in network namespaces, in real time
    Netns,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Output {
    #[default]
    Text,
    Json,
    /// The trace, one JSON line per observation
    Jsonl,
    /// A page with a timeline
    Html,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Plain {
    #[default]
    Text,
    Json,
}

fn seeds(text: &str) -> Result<(u64, u64), String> {
    let (from, to) = text.split_once("..").ok_or("seeds are given as A..B")?;
    let number = |text: &str| text.parse::<u64>().map_err(|error| format!("{text:?}: {error}"));
    let (from, to) = (number(from)?, number(to)?);
    if from < to { Ok((from, to)) } else { Err(format!("there is no seed from {from} to before {to}")) }
}

/// Parses the command line, runs, and returns the exit code.
pub fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(u8::from(error.use_stderr()));
        }
    };
    // A panic of the core is a violation, and is reported with the others.
    std::panic::set_hook(Box::new(|panic| {
        // `println` panics when the reader has closed the pipe, as `| head` does. This is not an error.
        let words = words(panic.payload());
        if words.starts_with("failed printing to stdout") && words.contains("Broken pipe") {
            std::process::exit(UNREAD);
        }
        if let Some(place) = panic.location() {
            eprintln!("panic at {}:{}", place.file(), place.line());
            quic::note_panic(format!("panic at {}:{}", place.file(), place.line()));
        }
    }));
    match carry_out(args.command) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("collective-sim: {error:#}");
            ExitCode::from(1)
        }
    }
}

fn carry_out(command: Command) -> anyhow::Result<u8> {
    match command {
        Command::Run { which, seed, output, level, until, story, probe, bin_dir } => {
            let is_traced = matches!(output, Output::Jsonl | Output::Html);
            let until_ms = until.map(|until| until / fault::MS);
            let report = match level {
                Level::Core => run_with(&which.find()?, seed, &Options { story, trace: is_traced, probe, until_ms }),
                Level::Quic if is_traced || until.is_some() => {
                    bail!("level quic tells text and JSON, and runs to the end");
                }
                Level::Quic => quic::run(&which, seed, story)?,
                Level::Netns => netns::run(&which, &netns::How { seed, bin_dir, until_ms, tells: story })?,
            };
            report.story.iter().for_each(|line| eprintln!("{line}"));
            show(&report, output)?;
            Ok(report.exit)
        }
        Command::Trial(trial) => netns::trial::run(&trial),
        Command::Sweep { which, seeds, jobs, level, budget, keep_going, out, no_shrink, output } => {
            let budget = budget.map(Duration::from_nanos);
            let (scenario, apart) = match level {
                Level::Core => (which.find()?, None),
                Level::Quic => (quic::find(&which)?, Some(which)),
                Level::Netns => bail!("{REAL_TIME}: run one seed after the other"),
            };
            let how = Sweep { seeds, jobs: jobs.max(1), keep_going, budget, out, shrinks: !no_shrink, apart };
            sweep(&scenario, &how, output == Plain::Json)
        }
        Command::Replay { case, seed, level, diff, story } => match seed {
            Some(_) if level == Level::Netns => bail!("{REAL_TIME}, and two runs of one seed are never the same"),
            Some(seed) if level == Level::Quic => {
                let which = Which { scenario: case, window: None };
                quic::find(&which)?;
                compare(seed, &quic::run_apart(&which, seed, true)?, &quic::run_apart(&which, seed, true)?)
            }
            Some(seed) => {
                let scenario = scenario::find(&case)?;
                compare(seed, &run(&scenario, seed, true), &run(&scenario, seed, true))
            }
            None => replay(Path::new(&case), diff.as_deref(), story),
        },
        Command::Shrink { case, seed, budget, out } => shrink_one(&case, seed, budget, out.as_deref()),
        Command::Check { trace } => check(&trace),
        Command::Coverage { which, seeds, jobs } => coverage(&which.find()?, seeds, jobs.max(1)),
        Command::Figures { seeds, jobs, only } => Ok(failover_times::measure(seeds, jobs.max(1), only.as_deref())),
        Command::Bench { members, window, gossip } => {
            let sizes: Vec<_> = members.into_iter().map(usize::from).collect();
            bench::bench(&sizes, window, gossip).map_err(|violation| anyhow!(violation))?;
            Ok(0)
        }
        Command::Selftest { bug, search, scenario, budget } => match (bug, search) {
            (Some(bug), Some(seeds)) => planted::search(&bug, &scenario, seeds, budget),
            (Some(bug), None) => planted::look_again(Some(&bug)),
            (None, _) => Ok(selftest::run().max(planted::look_again(None)?)),
        },
        Command::Model { model, without } => model::run(model.as_deref(), without.as_deref()),
        Command::Daemon { planted, guard, daemon } => netns::planted(&planted, guard, *daemon).map(|()| 0),
        Command::Mark { marks } => netns::mark::run(&marks).map(|()| 0),
        Command::Schema { of } => {
            println!("{}", serde_json::to_string_pretty(&schema::schema(of))?);
            Ok(0)
        }
        Command::List => {
            for (scenario, _) in scenario::all()? {
                println!("{:20} {}", scenario.name, scenario.about);
            }
            println!("\nat level quic only:");
            for test in quic::handshakes::ALL {
                println!("{:20} {}", test.name, test.about);
            }
            Ok(0)
        }
        Command::Describe { scenario } => {
            print!("{}", describe(&scenario)?);
            Ok(0)
        }
    }
}

fn show(report: &Report, output: Output) -> anyhow::Result<()> {
    let trace = || report.trace.as_ref().context("a trace was asked for");
    match output {
        Output::Text => report::print(report),
        Output::Json => println!("{}", serde_json::to_string_pretty(report)?),
        Output::Jsonl => {
            let (head, lines) = trace()?;
            print!("{}", trace::write(head, lines)?);
        }
        Output::Html => {
            let (head, lines) = trace()?;
            print!("{}", html::page(head, lines));
        }
    }
    Ok(())
}

/// Compares the traces of two runs of one seed.
fn compare(seed: u64, first: &Report, second: &Report) -> anyhow::Result<u8> {
    if first.hash == second.hash {
        println!("seed {seed}: {} events twice, trace {}", first.events, first.hash);
        return Ok(first.exit);
    }
    println!("seed {seed}: traces {} and {} differ", first.hash, second.hash);
    tell_difference(&first.story.join("\n"), &second.story.join("\n"));
    Ok(NOT_DETERMINISTIC)
}

/// Runs a case again, and checks that its trace hash is the same.
fn replay(path: &Path, other: Option<&Path>, story: bool) -> anyhow::Result<u8> {
    if !path.exists() {
        bail!("there is no case {}; a scenario is replayed with --seed N", path.display());
    }
    let case = Case::load(path)?;
    let (report, trace) = case.run(story)?;
    report.story.iter().for_each(|line| eprintln!("{line}"));
    let is_same = report.hash == case.kept.hash;
    if is_same {
        report::print(&report);
        println!("the same as when it was kept");
    } else {
        println!("trace {} was kept, {} came of it now", case.kept.hash, report.hash);
        if case.kept.code != CODE {
            println!("the code is another one: {} then, {CODE} now", case.kept.code);
        }
        match std::fs::read_to_string(trace_of(path)) {
            Ok(kept) => tell_difference(&kept, &trace),
            Err(error) => println!("no trace was kept beside it: {error}"),
        }
    }
    if let Some(other) = other {
        let theirs = match Case::load(other) {
            Ok(case) => case.run(false)?.1,
            Err(_) => std::fs::read_to_string(other).with_context(|| format!("cannot read {}", other.display()))?,
        };
        tell_difference(&trace, &theirs);
    }
    Ok(if is_same { report.exit } else { NOT_DETERMINISTIC })
}

fn tell_difference(a: &str, b: &str) {
    match difference(a, b) {
        Some((number, a, b)) => println!("first difference, line {number}:\n  {a}\n  {b}"),
        None => println!("no difference is seen from outside"),
    }
}

fn shrink_one(named: &str, seed: Option<u64>, budget: u64, out: Option<&Path>) -> anyhow::Result<u8> {
    let (scenario, seed) = match seed {
        Some(seed) => (scenario::find(named)?, seed),
        None => {
            let case = Case::load(Path::new(named))?;
            (case.scenario, case.kept.seed)
        }
    };
    let Some(rule) = run(&scenario, seed, false).first else {
        bail!("seed {seed} of {} violates nothing, so there is nothing to shrink", scenario.name);
    };
    let (case, summary) = shrink(&scenario, seed, rule, Duration::from_nanos(budget));
    eprintln!("{summary}");
    match out {
        None => print!("{}", case.text()),
        Some(out) => println!("again: collective-sim replay {}", case.save(out, "-shrunk")?.display()),
    }
    Ok(rule.exit())
}

fn check(path: &Path) -> anyhow::Result<u8> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let (head, lines) = trace::read(&text).map_err(|wrong| anyhow!("{}: {wrong}", path.display()))?;
    let audit = audit(&head, &lines);
    for violation in &audit.violations {
        println!("{violation}");
    }
    report::print_coverage(&audit.premises);
    println!("{} lines: {}", lines.len(), if audit.violations.is_empty() { "clean" } else { "VIOLATED" });
    Ok(audit.violations.first().map_or(0, |first| first.rule.exit()))
}

fn coverage(scenario: &Scenario, seeds: (u64, u64), jobs: usize) -> anyhow::Result<u8> {
    let how = Sweep { seeds, jobs, keep_going: true, budget: None, out: None, shrinks: false, apart: None };
    let reports = run_all(scenario, &how)?;
    let seen = report::coverage(reports.values());
    let kinds = scenario.random.as_ref().map(|random| random.kinds.clone());
    let kinds = kinds.unwrap_or_else(|| scenario.faults.iter().map(|fault| fault.kind.word()).collect());
    println!("{} runs", reports.len());
    let mut never = Vec::new();
    for what in kinds.iter().copied().chain(report::PREMISES) {
        let times = seen.get(what).copied().unwrap_or(0);
        println!("{times:10}  {}{what}", if kinds.contains(&what) { "fault " } else { "" });
        if times == 0 {
            never.push(what);
        }
    }
    if never.is_empty() {
        return Ok(0);
    }
    println!("never seen: {}", never.join(", "));
    Ok(NOT_SEEN)
}

fn describe(named: &str) -> anyhow::Result<String> {
    let scenario = scenario::find(named)?;
    let mut output = format!("{}\n{}\n\n", scenario.name, scenario.about);
    let spare = match scenario.machines() - scenario.joined() {
        0 => String::new(),
        spare => format!(", {spare} more that may join"),
    };
    for (a, b) in &scenario.mesh.unlinked {
        output.push_str(&format!("no way between m{a} and m{b}, ever\n"));
    }
    let (window_s, converge_s) = (scenario.workload.window_ms as f64 / 1e3, scenario.expect.converge_ms as f64 / 1e3);
    output.push_str(&format!(
        "{} members{spare}, {} nodes, leases of {:.1} s\n",
        scenario.joined(),
        scenario.mesh.nodes,
        f64::from(scenario.timing().lease_ms) / 1e3
    ));
    output.push_str(&format!("{window_s:.1} s of load and faults, then equal within {converge_s:.1} s\n"));
    for fault in &scenario.faults {
        output.push_str(&format!("  {fault}\n"));
    }
    if let Some(random) = &scenario.random {
        let (least, most) = random.count;
        output.push_str(&format!("  {least} to {most} faults a minute of: {}\n", random.kinds.join(", ")));
    }
    if let Some(text) = scenario::text_of(named) {
        output.push_str(&format!("\n{text}"));
    }
    Ok(output)
}
