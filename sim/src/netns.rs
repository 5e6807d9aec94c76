//! Simulation level `netns`: the production daemons as processes in network namespaces, in real time.
//!
//! The scenarios, the trace and the checkers are the same as at the other levels. docs/internals/simulator.md explains
//! what can be observed from outside and what cannot.

mod cluster;
mod lab;
mod limits;
mod machine;
pub(crate) mod mark;
mod platform;
mod ports;
mod switch;
pub(crate) mod trial;
mod watch;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, anyhow, bail, ensure};
use aws_lc_rs::digest;
use collective_config::DaemonArgs;
use collective_daemon::Options;
use collective_daemon::actions::now;
use collective_types::planted::{Planted, PlantedBug};
use tokio::signal::unix::{SignalKind, signal};

use crate::audit::audit;
use crate::check::Violation;
use crate::fault::Active;
use crate::mix::Mix;
use crate::run::Report;
use crate::runner::{self, Platform as _, Runner, View as _};
use crate::scenario::Scenario;
use crate::trace::{self, Head, Line, Seen, seconds};
use cluster::{Cluster, Fabric};
use lab::Lab;
pub(crate) use limits::probes_disturb_steps;
use machine::{Machine, Setup};
use platform::Namespaces;
use ports::Between;
use switch::{Conditions, Switch};

/// The largest number of machines in a run. Each is a process, and all share one real machine.
const MACHINES_MAX: usize = 32;
/// The largest number of machines on a switch in user space, which needs a socket for each pair.
const PORTS_MAX: usize = 16;

/// The options of a run at this level.
#[derive(Clone, Debug, Default)]
pub(crate) struct How {
    pub(crate) seed: u64,
    /// The directory of `collectived`; by default that of this program.
    pub(crate) bin_dir: Option<PathBuf>,
    pub(crate) options: runner::Options,
}

/// Runs a scenario.
///
/// # Errors
/// Fails if the scenario cannot run at this level or on this machine, or if the run is interrupted. All started
/// processes have then ended.
pub(crate) fn run(scenario: &Scenario, how: &How) -> anyhow::Result<Report> {
    let file = scenario.source.file.as_ref().unwrap_or(&scenario.name);
    let scenario = limits::at_this_level(scenario, how.seed).map_err(|mistake| anyhow!("{file}:{mistake}"))?;
    if scenario.machines() > MACHINES_MAX {
        bail!(
            "{} machines are too many: level netns starts a process for each, {MACHINES_MAX} at most",
            scenario.machines()
        );
    }
    let between = limits::between(&scenario);
    if between == Between::Ports && scenario.machines() > PORTS_MAX {
        bail!(
            "{} machines are too many for packets that are late, doubled or damaged: {PORTS_MAX} at most",
            scenario.machines()
        );
    }
    let marker = std::env::current_exe().context("this program's own path")?;
    let daemon = daemon_in(how.bin_dir.as_deref(), &marker)?;
    Lab::is_possible()?;
    let home = tempfile::Builder::new().prefix("collective-sim-").tempdir()?;
    let profile = scenario.profile().context("it was checked")?.to_string();
    let planted = scenario.expect.planted.map(|bug| bug.name());
    let setup = Setup { daemon, marker, planted, profile, home: home.path().to_owned() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let started = Instant::now();
    let report = runtime.block_on(perform(&scenario, how, &setup))?;
    if report.exit != 0 {
        eprintln!("collective-sim: logs and state of the members are kept in {}", home.keep().display());
    }
    Ok(Report { took_s: started.elapsed().as_secs_f64(), ..report })
}

/// Finds the shipped daemon.
fn daemon_in(directory: Option<&Path>, this: &Path) -> anyhow::Result<PathBuf> {
    let directory = directory.or_else(|| this.parent()).unwrap_or(Path::new("."));
    let daemon = directory.join("collectived");
    if !daemon.is_file() {
        bail!(
            "there is no collectived in {}: build it with `cargo build --bin collectived`, \
             or name its directory with --bin-dir",
            directory.display()
        );
    }
    Ok(std::path::absolute(daemon)?)
}

fn bug_to_plant(name: &str) -> anyhow::Result<PlantedBug> {
    ensure!(Planted::POSSIBLE, "a release build plants no bugs; build it with `--features planted`");
    let known = PlantedBug::ALL.iter().copied().find(|bug| bug.name() == name);
    known.with_context(|| format!("there is no bug {name} to plant; `collective-sim selftest` names them"))
}

/// Runs as the shipped daemon, with a bug planted, until the process is asked to stop.
///
/// # Errors
/// Fails if there is no such bug, if this build cannot plant bugs, or if the daemon fails.
pub(crate) fn planted(bug: &str, guard: PathBuf, daemon: DaemonArgs) -> anyhow::Result<()> {
    let bug = bug_to_plant(bug)?;
    let (config, _) = daemon.load(std::env::vars().collect())?;
    let options = Options { guard: Some(guard), ..Options::default() };
    // The daemon runs in this thread.
    Planted::only(bug).in_thread();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(collective_daemon::run(config, options))
}

async fn perform(scenario: &Scenario, how: &How, setup: &Setup) -> anyhow::Result<Report> {
    // Signal handlers are installed before there is anything to clean up.
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // However the run ends, these are dropped in reverse order: first the processes, then their networks.
    let between = limits::between(scenario);
    let lab = Lab::build_with(scenario.machines(), between)?;
    let mut machines: Vec<_> =
        (0..scenario.machines()).map(|number| Machine::new(number, &lab, setup)).collect::<Result<_, _>>()?;
    if scenario.has_two_networks() {
        lab.add_network(1, scenario.machines())?;
        machines.iter_mut().for_each(|machine| machine.listen = lab::listen_everywhere());
    }
    let base = now().as_nanos();
    let fabric = match between {
        Between::Bridge => Fabric::Bridge(lab.switch()),
        Between::Ports => {
            let ports: Vec<_> = (0..scenario.machines()).map(|machine| lab.port(machine)).collect();
            let weather = Conditions { active: Active::without(&scenario.mesh.unlinked), usual: scenario.net };
            Fabric::Switch(Switch::start(&ports, Mix::new(how.seed), base, weather)?)
        }
    };
    let cluster = Cluster::new(scenario, how, base, machines, fabric);
    let _ends = Ends(cluster.clone());
    let runner = Runner(Namespaces(cluster.clone()));
    for at in 0..scenario.machines() {
        tokio::spawn(watch::watch(cluster.clone(), at));
    }
    // Missing connections are missing from the beginning.
    runner.rewire(0).await;
    let converged = tokio::select! {
        biased;
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
        converged = runner.play(scenario, &how.options) => Some(converged),
    };
    let converged = converged.context("interrupted; everything that was started is taken away again")?;
    cluster.end_all();
    let marks = std::fs::read_to_string(setup.marks()).unwrap_or_default();
    let mut state = cluster.lock();
    if let Some(trouble) = state.trouble.take() {
        bail!("{trouble}");
    }
    if let Fabric::Switch(switch) = cluster.fabric.as_ref() {
        for (what, times) in switch.counted() {
            *state.coverage.entry(what).or_default() += times;
        }
    }
    for (id, mark) in (0_u64..).zip(mark::read(&marks)) {
        state.count("action");
        if !mark.is_whole {
            state.count("action killed");
        }
        let (from, until) = (seconds(state.time_of(mark.from)), seconds(state.time_of(mark.to)));
        let seen = Seen::Action { node: mark.node, id, until, token: Some(mark.token) };
        state.lines.push(Line { t: from, member: Some(mark.member), seen });
    }
    let time = state.time();
    let head = Head::new(scenario, how.seed);
    let mut lines = std::mem::take(&mut state.lines);
    // Some events are only discovered later, so the lines are sorted by the time of the event.
    lines.sort_by(|a, b| a.t.total_cmp(&b.t));
    let audit = audit(&head, &lines);
    for (what, times) in audit.premises {
        *state.coverage.entry(premise_label(what)).or_default() += times;
    }
    state.run.judge(scenario, time, how.options.cut_short_at(scenario).is_none());
    let violations = &mut state.checker.violations;
    violations.extend(audit.violations);
    violations.sort_by_key(|violation| violation.at);
    lines.extend(violations.iter().map(Violation::line));
    let text = trace::write(&head, &lines)?;
    let hash = data_encoding::HEXLOWER.encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref());
    let report = Report::of(scenario, how.seed, &mut state.run, time, converged);
    let (events, trace) = (lines.len() as u64, Some((head, lines)));
    Ok(Report { hash, events, trace, ..report })
}

/// Returns the name under which the report counts a checked premise, so that it differs from the run's own counters.
fn premise_label(premise: &'static str) -> &'static str {
    match premise {
        "act" => "spans judged",
        "action" => "actions judged",
        "acknowledged" => "acknowledgements judged",
        premise => premise,
    }
}

/// Kills all daemons when the run is over, even if other tasks still refer to them.
struct Ends(Arc<Cluster>);

impl Drop for Ends {
    fn drop(&mut self) {
        self.0.end_all();
    }
}
