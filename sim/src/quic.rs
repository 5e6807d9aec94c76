//! Simulation level `quic`: complete production daemons with quinn, rustls, chitchat and redb, over simulated UDP in
//! virtual time.
//!
//! Each run uses one single-threaded tokio runtime with a paused clock. All random values come from the seed, so a run
//! can be repeated byte for byte. See docs/internals/simulator.md.

mod cluster;
mod crypto;
mod disk;
mod entropy;
pub(crate) mod handshakes;
mod invocations;
mod ledger;
mod machine;
mod platform;
mod process;
mod storage;
mod watch;
mod wire;

use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Instant;

use anyhow::Context as _;
use collective_types::planted::Planted;

use crate::check::Rule;
use crate::level::Level;
use crate::mix::{Mix, Purpose};
use crate::notation::units::duration_to_text;
use crate::run::Report;
use crate::runner::{Options, Runner, View as _};
use crate::scenario::{Scenario, Which};
use cluster::Cluster;
use handshakes::HandshakeTest;
use platform::Simulated;

/// The first panic in any task.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// Runs a scenario with a seed, or a handshake test in its place.
///
/// The hash is only reproducible in the first run of a process, because the random order of tokio's `select!` depends
/// on how many runtimes the process had before.
///
/// # Errors
/// Fails if it cannot run at this level.
pub(crate) fn play(
    scenario: &Scenario,
    test: Option<&'static HandshakeTest>,
    seed: u64,
    options: Options,
) -> anyhow::Result<Report> {
    let mut scenario = scenario.expanded(seed);
    scenario.mesh.restored = None; // Here, all members join.
    scenario.faults.retain(|fault| Level::Quic.supports(fault.kind.word()));
    // A new thread, whose random numbers are seeded from the start.
    let thread = std::thread::Builder::new().name("simulation".into()).spawn(move || {
        scenario.expect.planted.map(Planted::only).unwrap_or_default().in_thread();
        let mix = Mix::new(seed);
        entropy::seed_thread(mix.bytes(Purpose::Entropy, u64::MAX));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let started = Instant::now();
        let report = runtime.block_on(perform(&scenario, test, seed, &options));
        report.map(|report| Report { took_s: started.elapsed().as_secs_f64(), ..report })
    })?;
    thread.join().map_err(|_| anyhow::anyhow!("the simulation panicked"))?
}

/// Runs it in a separate process, the only way to repeat several runs. Of the options, only the story and the probes
/// apply, and the probes get a second run.
///
/// # Errors
/// Fails if the process cannot be started, or prints no valid report.
pub(crate) fn run_apart(what: &Which, seed: u64, options: Options) -> anyhow::Result<Report> {
    let started = Instant::now();
    let program = std::env::current_exe().context("this program's own file")?;
    let window = what.window.map(|window| format!("--window={}", duration_to_text(window)));
    let output = Command::new(program)
        .args(["run", &what.scenario, "--level", "quic", "--seed", &seed.to_string(), "-o", "json"])
        .args((!options.probe).then_some("--no-probe"))
        .args(window)
        .args(options.story.then_some("--story"))
        .stdin(Stdio::null())
        .output()
        .context("a run cannot be started")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let last = stderr.lines().last().unwrap_or("it wrote nothing");
    let report: Report =
        serde_json::from_slice(&output.stdout).with_context(|| format!("seed {seed} came to no report: {last}"))?;
    let story = stderr.lines().map(str::to_owned).collect();
    Ok(Report { story, took_s: started.elapsed().as_secs_f64(), ..report })
}

/// Finds a scenario or test for this level.
///
/// # Errors
/// Fails if there is none of that name, or if it cannot run at this level.
pub(crate) fn find(what: &Which) -> anyhow::Result<Scenario> {
    match handshakes::named(&what.scenario) {
        Some(test) => Ok(what.adjust(Scenario::new(test.name, test.members))),
        None => what.find(Level::Quic),
    }
}

async fn perform(
    scenario: &Scenario,
    test: Option<&HandshakeTest>,
    seed: u64,
    options: &Options,
) -> anyhow::Result<Report> {
    let cluster = Cluster::new(seed, scenario, options.story);
    let profile = scenario.profile().context("at level quic the timing is local, lan or wan")?;
    let runner = Runner(Simulated { cluster: cluster.clone(), profile });
    let converged = match test {
        Some(test) => {
            if let Err(what) = (test.play)(runner.clone()).await {
                runner.fail(Rule::BoundedTime, what);
            }
            None
        }
        None => runner.play(scenario, options).await,
    };
    let mut state = cluster.lock();
    let time = state.time();
    (0..state.hosts.len()).for_each(|at| state.sample_documents(at));
    state.run.judge(scenario, time, true);
    let panic = PANIC.lock().ok().and_then(|mut panic| panic.take());
    if let Some(panic) = panic {
        state.violate(Rule::NoPanic, panic);
    }
    Ok(Report::of(scenario, seed, &mut state.run, time, converged))
}

/// Records a panic in any task. It is reported as a violation.
pub(crate) fn note_panic(what: String) {
    if let Ok(mut panic) = PANIC.lock() {
        panic.get_or_insert(what);
    }
}
