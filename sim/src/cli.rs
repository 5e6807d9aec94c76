//! The command-line interface of `collective-sim`: its arguments and subcommands.

#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use collective_config::DaemonArgs;

use crate::audit::audit;
use crate::case::{CODE, Case, difference, trace_of};
use crate::level::Level;
use crate::member::name;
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
const REAL_TIME: &str = "level netns runs in real time, so its timing depends on the load of this host";
/// The exit code when two runs of one seed differ.
const NOT_DETERMINISTIC: u8 = 6;
/// The exit code when the reader of the output has gone away: that of a program ended by SIGPIPE. The run is not known
/// to be clean.
const UNREAD: i32 = 128 + 13;

/// The commands that the help lists first. The others serve contributors.
const FOR_USERS: [&str; 4] = ["run", "list", "describe", "sweep"];
const LEVELS: &str = "\
What each --level cannot predict:
  core   QUIC's behavior, such as with an MTU below 1200 or on congested links
  quic   real disks, processors, programs and DNS
  netns  faults of disks, clocks and BMC links, and whether a manager can run actions
No level predicts undetected corruption, NAT timeouts, exhausted memory or an older release.";

/// Simulates collectives whose networks, disks and processes fail.
#[derive(Debug, Parser)]
#[command(name = "collective-sim", version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Args)]
struct RunArgs {
    #[command(flatten)]
    which: Which,
    /// The seed of all random draws
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The format of the report
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    /// How much of the production code is run
    #[arg(long, value_enum, default_value_t)]
    level: Level,
    /// Stop at this time of the scenario, such as 300s
    #[arg(long, value_parser = units::read_duration)]
    until: Option<u64>,
    /// Print every event to stderr
    #[arg(long)]
    story: bool,
    /// Measure the outages in the checked run instead of a second one, and add each probe to the JSON report
    #[arg(long)]
    probe: bool,
    /// Do not measure the outages, which is faster
    #[arg(long, conflicts_with = "probe")]
    no_probe: bool,
    /// Directory of the production binaries, for level netns [default: the directory of this program]
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Run for `collective what-if`, whose user knows the scenario by this file name
    #[arg(long, hide = true, conflicts_with = "level")]
    what_if: Option<String>,
}

impl RunArgs {
    /// Returns the command that checks the run in which the outages are measured.
    fn command_with_probes(&self) -> String {
        let Self { which, seed, level, .. } = self;
        let file = which.scenario.replace('\'', r"'\''");
        let mut command = format!("collective-sim run '{file}' --seed {seed} --level {level} --probe");
        command.extend(which.window.map(|window| format!(" --window {}", units::duration_to_text(window))));
        command.extend(self.bin_dir.iter().map(|directory| format!(" --bin-dir {}", directory.display())));
        command
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a scenario, and report its outages and whether the guarantees held
    #[command(after_help = LEVELS)]
    Run(RunArgs),
    /// List the built-in scenarios
    List,
    /// Print a scenario as a file that you can edit and run
    Describe {
        /// The scenario (see `collective-sim list`)
        scenario: String,
    },
    /// Run many seeds, count their verdicts, and stop at the first violation
    Sweep {
        #[command(flatten)]
        which: Which,
        /// Range of seeds, as A..B (B is excluded)
        #[arg(long, value_parser = seeds)]
        seeds: (u64, u64),
        /// Number of seeds to run in parallel
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
        /// How much of the production code is run
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// Time limit for the sweep, such as 10m
        #[arg(long, value_parser = units::read_duration)]
        budget: Option<u64>,
        /// Also measure the outages, in a second run of each seed
        #[arg(long)]
        probe: bool,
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
    /// Replay a saved case and compare the result, or run one seed of a scenario twice
    Replay {
        /// A case file, or a scenario
        #[arg(default_value = "random")]
        case: String,
        /// The seed, for a scenario
        #[arg(long)]
        seed: Option<u64>,
        /// How much of the production code is run, for a scenario
        #[arg(long, value_enum, default_value_t)]
        level: Level,
        /// Print where the run first differs from another case or trace
        #[arg(long, value_name = "CASE|TRACE")]
        diff: Option<PathBuf>,
        /// Print every event of a case to stderr
        #[arg(long, conflicts_with = "seed")]
        story: bool,
    },
    /// Find the smallest scenario that still fails in the same way
    Shrink {
        /// A case file, or a scenario
        case: String,
        /// The seed, for a scenario
        #[arg(long)]
        seed: Option<u64>,
        /// Time limit for shrinking
        #[arg(long, value_parser = units::read_duration, default_value = "30s")]
        budget: u64,
        /// Save the result in this directory as a case; otherwise it is written to stdout
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Run clients against real members under faults, and check the responses (needs root)
    Trial(netns::trial::Trial),
    /// Check a JSON Lines trace from the simulator or from real daemons
    Check {
        /// The trace file, as written by `run -o jsonl`
        trace: PathBuf,
    },
    /// Report which faults and conditions occurred over many seeds, and which never did
    Coverage {
        #[command(flatten)]
        which: Which,
        /// Range of seeds, as A..B (B is excluded)
        #[arg(long, value_parser = seeds, default_value = "0..100")]
        seeds: (u64, u64),
        /// Number of seeds to run in parallel
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
    },
    /// Measure detection and failover times over many seeds
    Figures {
        /// Range of seeds, as A..B (B is excluded)
        #[arg(long, value_parser = seeds, default_value = "0..1000")]
        seeds: (u64, u64),
        /// Number of seeds to run in parallel
        #[arg(short, long, default_value_t = 1)]
        jobs: usize,
        /// Only measure figures whose name and member count contain this text, such as "crash seen, 10 % loss 3"
        only: Option<String>,
    },
    /// Measure the idle resource usage of a member at different collective sizes
    Bench {
        /// Member counts, separated by commas
        #[arg(
            long,
            value_delimiter = ',',
            default_value = "3,10,100,300,1000",
            value_parser = clap::value_parser!(u16).range(1..=1_000)
        )]
        members: Vec<u16>,
        /// Simulated time to measure, such as 60s
        #[arg(long = "for", value_parser = units::read_duration, default_value = "10s")]
        window: u64,
        /// Also measure gossip traffic; this takes minutes for hundreds of members, and much longer for a thousand
        #[arg(long)]
        gossip: bool,
    },
    /// Verify that the checkers detect known violations and every planted bug
    Selftest {
        /// Test only this bug
        bug: Option<String>,
        /// Search these seeds for the bug, as A..B
        #[arg(long, value_parser = seeds, requires = "bug")]
        search: Option<(u64, u64)>,
        /// The scenario to search in
        #[arg(long, default_value = "random", requires = "search")]
        scenario: String,
        /// Give up after this many CPU seconds
        #[arg(long, default_value_t = 60, requires = "search")]
        budget: u64,
    },
    /// Model-check the safety rules by exhaustive search of small models
    Model {
        /// The model to check [default: all]
        model: Option<String>,
        /// Show what fails without a rule, such as R5 or lock, or without part of one, such as R5-margin
        #[arg(long)]
        without: Option<String>,
    },
    /// Run as the production daemon with a planted bug, at level netns
    #[command(hide = true)]
    Daemon {
        /// The bug to plant
        #[arg(long)]
        planted: String,
        /// The production binary that runs the action watchdog
        #[arg(long)]
        guard: PathBuf,
        #[command(flatten)]
        daemon: Box<DaemonArgs>,
    },
    /// Run as an action at level netns and record its start and end times
    #[command(hide = true)]
    Mark {
        /// The file to write to
        marks: PathBuf,
    },
    /// Print the JSON Schema of the other commands' JSON output
    Schema {
        /// The output to describe
        #[arg(value_enum, default_value_t)]
        of: schema::Of,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Output {
    #[default]
    Text,
    Json,
    /// The trace, one JSON line per observation
    Jsonl,
    /// An HTML page with a timeline
    Html,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Plain {
    #[default]
    Text,
    Json,
}

fn seeds(text: &str) -> Result<(u64, u64), String> {
    let (from, to) = text.split_once("..").ok_or("expected a range of seeds, as A..B")?;
    let number = |text: &str| text.parse::<u64>().map_err(|error| format!("{text:?}: {error}"));
    let (from, to) = (number(from)?, number(to)?);
    if from < to { Ok((from, to)) } else { Err(format!("the range {from}..{to} contains no seeds")) }
}

/// Returns the command line, whose help lists the commands for contributors separately.
fn command_line() -> clap::Command {
    let command = Args::command();
    let mut others = String::new();
    for other in command.get_subcommands().filter(|it| !it.is_hide_set() && !FOR_USERS.contains(&it.get_name())) {
        others += &format!("  {:9} {}\n", other.get_name(), other.get_about().unwrap_or_default());
    }
    let begin = "To begin: collective-sim list, then collective-sim run NAME or FILE";
    command.after_help(format!("{begin}\n\n{LEVELS}\n\nCommands for contributors:\n{others}")).mut_subcommands(
        |command| {
            let is_for_users = FOR_USERS.contains(&command.get_name());
            command.hide(!is_for_users)
        },
    )
}

/// Parses the command line, runs, and returns the exit code.
pub fn main() -> ExitCode {
    let args = match command_line().try_get_matches().and_then(|matches| Args::from_arg_matches(&matches)) {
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
        Command::Run(args) => run_one(&args),
        Command::Trial(trial) => netns::trial::run(&trial),
        Command::Sweep { which, seeds, jobs, level, budget, probe, keep_going, out, no_shrink, output } => {
            let budget = budget.map(Duration::from_nanos);
            let window = which.window;
            let (scenario, apart) = match level {
                Level::Core => (which.find(Level::Core)?, None),
                Level::Quic => (quic::find(&which)?, Some(which)),
                Level::Netns => bail!("{REAL_TIME}: run the seeds one at a time"),
            };
            let how =
                Sweep { seeds, jobs: jobs.max(1), probe, keep_going, budget, out, window, shrinks: !no_shrink, apart };
            sweep(&scenario, &how, output == Plain::Json)
        }
        Command::Replay { case, seed, level, diff, story } => match seed {
            Some(_) if level == Level::Netns => bail!("{REAL_TIME}, and two runs of one seed are never the same"),
            Some(seed) if level == Level::Quic => {
                let which = Which { scenario: case, window: None };
                quic::find(&which)?;
                let options = Options { story: true, ..Options::default() };
                compare(seed, &quic::run_apart(&which, seed, options)?, &quic::run_apart(&which, seed, options)?)
            }
            Some(seed) => {
                let scenario = Which { scenario: case, window: None }.find(Level::Core)?;
                compare(seed, &run(&scenario, seed, true), &run(&scenario, seed, true))
            }
            None => replay(Path::new(&case), diff.as_deref(), story),
        },
        Command::Shrink { case, seed, budget, out } => shrink_one(&case, seed, budget, out.as_deref()),
        Command::Check { trace } => check(&trace),
        Command::Coverage { which, seeds, jobs } => coverage(&which.find(Level::Core)?, seeds, jobs.max(1)),
        Command::Figures { seeds, jobs, only } => Ok(failover_times::measure(seeds, jobs.max(1), only.as_deref())),
        Command::Bench { members, window, gossip } => {
            let sizes: Vec<_> = members.into_iter().map(usize::from).collect();
            bench::bench(&sizes, window, gossip).map_err(|violation| anyhow!(violation))?;
            Ok(0)
        }
        Command::Selftest { bug, search, scenario, budget } => match (bug, search) {
            (Some(bug), Some(seeds)) => planted::search(&bug, &scenario, seeds, budget),
            (Some(bug), None) => planted::verify_detection(Some(&bug)),
            (None, _) => Ok(selftest::run().max(planted::verify_detection(None)?)),
        },
        Command::Model { model, without } => {
            let has_passed = model::run(model.as_deref(), without.as_deref())?;
            Ok(if has_passed { 0 } else { crate::check::Rule::OneManager.exit() })
        }
        Command::Daemon { planted, guard, daemon } => netns::planted(&planted, guard, *daemon).map(|()| 0),
        Command::Mark { marks } => netns::mark::run(&marks).map(|()| 0),
        Command::Schema { of } => {
            println!("{}", serde_json::to_string_pretty(&schema::schema(of))?);
            Ok(0)
        }
        Command::List => {
            for (number, (scenario, _)) in scenario::all()?.into_iter().enumerate() {
                if number == scenario::FOR_ADMINISTRATORS {
                    println!();
                }
                println!("{:28} {}", scenario.name, scenario.about);
            }
            println!("\nat level quic only:");
            for test in quic::handshakes::ALL {
                println!("{:28} {}", test.name, test.about);
            }
            Ok(0)
        }
        Command::Describe { scenario } => {
            print!("{}", describe(&scenario)?);
            Ok(0)
        }
    }
}

fn run_one(args: &RunArgs) -> anyhow::Result<u8> {
    let trace = matches!(args.output, Output::Jsonl | Output::Html);
    if args.level == Level::Quic && (trace || args.until.is_some()) {
        bail!("level quic supports only text and JSON output, and does not support --until");
    }
    let scenario = match (&args.what_if, args.level) {
        (Some(file), _) => scenario::of_what_if(&args.which.scenario, file)?,
        (None, Level::Quic) => quic::find(&args.which)?,
        (None, level) => args.which.find(level)?,
    };
    let test = quic::handshakes::named(&args.which.scenario);
    let play = |options: Options| match args.level {
        Level::Core => Ok(run_with(&scenario, args.seed, &options)),
        Level::Quic => quic::play(&scenario, test, args.seed, options),
        Level::Netns => netns::run(&scenario, &netns::How { seed: args.seed, bin_dir: args.bin_dir.clone(), options }),
    };
    // Probes are writes, and a seed must give the same run here as in a sweep. So they get a run of their own. In
    // real time, no run can be repeated anyway, and a second one is worth its time only if it protects the verdict.
    let shares_run = args.level == Level::Netns && !netns::probes_disturb_steps(&scenario);
    let shows_outages =
        !args.no_probe && args.output != Output::Jsonl && test.is_none() && !scenario.workload.life_cycle;
    let probe = args.probe || (shows_outages && shares_run);
    let until_ms = args.until.map(|until| until / fault::MS);
    let mut report = play(Options { story: args.story, trace, probe, until_ms, ..Options::default() })?;
    if shows_outages && !probe {
        let probed = play(Options { until_ms, ..Options::only_probes() })?;
        report.add_probed(probed, &args.command_with_probes());
    }
    if !args.probe {
        report.probes.clear();
    }
    report.story.iter().for_each(|line| eprintln!("{line}"));
    show(&report, args.output)?;
    Ok(report.exit)
}

fn show(report: &Report, output: Output) -> anyhow::Result<()> {
    let trace = || report.trace.as_ref().context("the run produced no trace");
    match output {
        Output::Text => report::print(report),
        Output::Json => println!("{}", serde_json::to_string_pretty(report)?),
        Output::Jsonl => {
            let (head, lines) = trace()?;
            print!("{}", trace::write(head, lines)?);
        }
        Output::Html => {
            let (head, lines) = trace()?;
            print!("{}", html::page(report, head, lines));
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
    print_difference(&first.story.join("\n"), &second.story.join("\n"));
    Ok(NOT_DETERMINISTIC)
}

/// Runs a case again, and checks that its trace hash is the same.
fn replay(path: &Path, other: Option<&Path>, story: bool) -> anyhow::Result<u8> {
    if !path.exists() {
        bail!("case file {} not found; to replay a scenario, add --seed N", path.display());
    }
    let case = Case::load(path)?;
    let (report, trace) = case.run(story)?;
    report.story.iter().for_each(|line| eprintln!("{line}"));
    let is_same = report.hash == case.kept.hash;
    if is_same {
        report::print(&report);
        println!("the same as when it was kept");
    } else {
        println!("the saved trace is {}, but this run produced {}", case.kept.hash, report.hash);
        if case.kept.code != CODE {
            println!("the code has changed: it was {}, and is now {CODE}", case.kept.code);
        }
        match std::fs::read_to_string(trace_of(path)) {
            Ok(kept) => print_difference(&kept, &trace),
            Err(error) => println!("no trace was saved with the case: {error}"),
        }
    }
    if let Some(other) = other {
        let theirs = match Case::load(other) {
            Ok(case) => case.run(false)?.1,
            Err(_) => std::fs::read_to_string(other).with_context(|| format!("cannot read {}", other.display()))?,
        };
        print_difference(&trace, &theirs);
    }
    Ok(if is_same { report.exit } else { NOT_DETERMINISTIC })
}

fn print_difference(a: &str, b: &str) {
    match difference(a, b) {
        Some((number, a, b)) => println!("first difference, line {number}:\n  {a}\n  {b}"),
        None => println!("the traces show no observable difference"),
    }
}

fn shrink_one(named: &str, seed: Option<u64>, budget: u64, out: Option<&Path>) -> anyhow::Result<u8> {
    let (scenario, seed) = match seed {
        Some(seed) => (Which { scenario: named.to_owned(), window: None }.find(Level::Core)?, seed),
        None => {
            let case = Case::load(Path::new(named))?;
            (case.scenario, case.kept.seed)
        }
    };
    let Some(rule) = run(&scenario, seed, false).first else {
        bail!("seed {seed} of {} causes no violation, so there is nothing to shrink", scenario.name);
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
    let how = Sweep { seeds, jobs, keep_going: true, ..Sweep::default() };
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
        output.push_str(&format!("no link between {} and {}\n", name(*a), name(*b)));
    }
    let (window_s, converge_s) = (scenario.length_ms() as f64 / 1e3, scenario.expect.converge_ms as f64 / 1e3);
    output.push_str(&format!(
        "{} members{spare}, {} nodes, leases of {:.1} s\n",
        scenario.joined(),
        scenario.node_count(),
        f64::from(scenario.timing().lease_ms) / 1e3
    ));
    output.push_str(&format!("{window_s:.1} s of workload and faults, then convergence within {converge_s:.1} s\n"));
    for fault in &scenario.faults {
        output.push_str(&format!("  {fault}\n"));
    }
    if let Some(random) = &scenario.random {
        let (least, most) = random.count;
        output.push_str(&format!("  {least} to {most} faults per minute, from: {}\n", random.kinds.join(", ")));
    }
    let comments: Vec<_> = output.lines().map(|line| format!("# {line}").trim_end().to_owned()).collect();
    let file = scenario::text_of(named).map_or_else(|| scenario.text(), str::to_owned);
    Ok(format!("{}\n\n{file}", comments.join("\n")))
}
