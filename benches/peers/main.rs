//! Benchmarks a three-member collective against a three-member etcd cluster on loopback, alternating within one run.
//!
//! `cargo bench --bench peers` prints a table with the ratio of each pair of results; `-- 10000` measures with that
//! many nodes. Without etcd (`apt install etcd-server`) the table has one column. `ROUNDS=NUMBER` sets how many rounds
//! each system gets, and `BIN=DIRECTORY` measures the programs in that directory, such as those of a package.
//!
//! With `TLS=1` only reads and writes are measured, and the clients of both systems use TLS. Those of
//! Collective also present an API token.
//!
//! With `LOCKED=1` only the rates of commands that take a write lock are measured.
//!
//! With `BEFORE=DIRECTORY` the baseline is the `collectived` in that directory. The benchmark then also counts the
//! allocations of both, and fails if a write takes 25% more CPU time than the baseline.

mod allocations;
mod etcd;
#[allow(dead_code, reason = "each benchmark uses a part")]
#[path = "../support/fleet.rs"]
mod fleet;
mod locked;
#[path = "../support/network.rs"]
mod network;
mod rounds;
mod sides;
#[allow(dead_code, reason = "each benchmark uses a part")]
#[path = "../support/mod.rs"]
mod support;

use std::num::NonZeroUsize;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use futures_util::future::try_join_all;

use sides::{Collective, Connection as _, Side};
use support::{Samples, bytes, time};

/// How long any single step may take before the benchmark gives up.
const PATIENCE: Duration = Duration::from_secs(120);
/// The number of nodes, or of keys, unless the command line has another one.
const NODES: usize = 1_000;
/// The number of requests in flight in the concurrent measurements.
const CLIENTS: usize = 60;
/// How many changes a member misses before it starts again.
const MISSED: usize = 10_000;

/// How many rounds each system gets, unless the environment has another number.
const ROUNDS: usize = 5;
/// By which factor the processor time of a write may exceed that of an earlier release.
const GROWTH_MAX: f64 = 1.25;

/// A figure of one system: its value, and how to print it.
type Figure = (&'static str, f64, fn(f64) -> String);

fn main() -> anyhow::Result<()> {
    if let Some(status) = network::run_apart()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(compare())
}

async fn compare() -> anyhow::Result<()> {
    let nodes = std::env::args().skip(1).find_map(|word| word.parse().ok()).unwrap_or(NODES);
    let rounds = number_of_rounds()?;
    println!("Three members each on one machine, {nodes} nodes with one value, medians of {rounds} rounds");
    if fleet::uses_tls() {
        anyhow::ensure!(std::env::var_os("BEFORE").is_none(), "TLS and BEFORE cannot be combined");
        println!("Clients use TLS");
    }
    let mut ours = Collective::start(fleet::program(), nodes).await?;
    if let Some(directory) = std::env::var_os("BEFORE") {
        let baseline = Path::new(&directory).join("collectived");
        let mut before = Collective::start(baseline.clone(), nodes).await?;
        let figures = in_turn(&mut ours, Some(&mut before), nodes, rounds).await?;
        drop((ours, before));
        let (mut ours, mut theirs) = figures;
        for (figures, program) in [(&mut ours, fleet::program()), (&mut theirs, baseline)] {
            let count = allocations::per_write(&program, nodes).await?;
            figures.push(("allocations a write, all members", count, |count| format!("{count:.0}")));
        }
        print(&ours, "before", &theirs);
        let cost = |figures: &[Figure]| figures.iter().find(|figure| figure.0 == rounds::COST).map_or(0.0, |it| it.1);
        let growth = cost(&ours) / cost(&theirs);
        anyhow::ensure!(growth <= GROWTH_MAX, "a write takes {growth:.2} times as much processor time as before");
        return Ok(());
    }
    if std::env::var_os("LOCKED").is_some() {
        return locked::print_rates(&ours, nodes).await;
    }
    let mut etcd = None;
    if let Some(version) = etcd::version() {
        println!("{version}");
        etcd = Some(etcd::Etcd::start().await?);
    }
    let (mut our_figures, mut their_figures) = in_turn(&mut ours, etcd.as_mut(), nodes, rounds).await?;
    if fleet::uses_tls() {
        // The members that follow need their ports.
        drop(ours);
    } else {
        our_figures.extend(measure(ours, nodes).await?);
        if let Some(etcd) = etcd {
            their_figures.extend(measure(etcd, nodes).await?);
        }
    }
    print(&our_figures, "etcd", &their_figures);
    // These commands add nodes and values, which would change the other figures.
    locked::print_rates(&Collective::start(fleet::program(), nodes).await?, nodes).await
}

fn number_of_rounds() -> anyhow::Result<usize> {
    let Some(text) = std::env::var_os("ROUNDS") else { return Ok(ROUNDS) };
    let rounds: NonZeroUsize = text.to_string_lossy().parse().context("ROUNDS must be a positive number")?;
    Ok(rounds.get())
}

/// Returns the medians of the rounds of both systems.
async fn in_turn(
    ours: &mut impl Side,
    mut theirs: Option<&mut impl Side>,
    nodes: usize,
    rounds: usize,
) -> anyhow::Result<(Vec<Figure>, Vec<Figure>)> {
    ours.write_all(nodes, "first").await?;
    if let Some(theirs) = &mut theirs {
        theirs.write_all(nodes, "first").await?;
    }
    let (mut our_rounds, mut their_rounds) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        our_rounds.push(rounds::round(ours, nodes, round).await?);
        if let Some(theirs) = &mut theirs {
            their_rounds.push(rounds::round(*theirs, nodes, round).await?);
        }
    }
    Ok((rounds::medians(&our_rounds), rounds::medians(&their_rounds)))
}

fn print(ours: &[Figure], other: &str, theirs: &[Figure]) {
    println!("{:<64} {:>12} {other:>12} {:>7}", "", "collective", "ratio");
    for (place, (what, value, print)) in ours.iter().enumerate() {
        let (other, ratio) = match theirs.get(place) {
            Some((_, other, _)) if *other > 0.0 => (print(*other), format!("{:.2}", value / other)),
            Some(_) => Default::default(),
            None => ("missing".to_owned(), String::new()),
        };
        println!("{}", format!("{what:<64} {:>12} {other:>12} {ratio:>7}", print(*value)).trim_end());
    }
}

fn seconds(seconds: f64) -> String {
    time(Duration::from_secs_f64(seconds))
}

/// Runs the measurements that are too slow to repeat in each round.
async fn measure(mut side: impl Side, nodes: usize) -> anyhow::Result<Vec<Figure>> {
    let mut figures: Vec<Figure> = Vec::new();
    let leader = side.leader().await?;
    let (other, third) = ((leader + 1) % 3, (leader + 2) % 3);

    let start = Instant::now();
    side.write_all(nodes, "second").await?;
    figures.push(("one value on all nodes", start.elapsed().as_secs_f64(), seconds));
    let seen = visible(&side, leader, [other, third]).await?;
    figures.push(("a write is visible on both other members, p50", seen.percentile(50).as_secs_f64(), seconds));

    // Threads that wait for work end after ten seconds, which frees their memory.
    tokio::time::sleep(Duration::from_secs(15)).await;
    let resident = (0..3).map(|member| resident_bytes(side.process(member))).max().unwrap_or_default();
    figures.push(("resident memory, the largest member", resident as f64, bytes));
    let idle = || (0..3).map(|member| fleet::cpu_of(side.process(member))).sum::<Duration>();
    let (used, start) = (idle(), Instant::now());
    tokio::time::sleep(Duration::from_secs(10)).await;
    let share = idle().saturating_sub(used).as_secs_f64() / start.elapsed().as_secs_f64() / 3.0;
    figures.push(("processor time of an idle member", share, |share| format!("{:.2} %", 100.0 * share)));

    side.kill(third);
    miss(&side, leader, nodes).await?;
    let start = Instant::now();
    side.restart(third).await?;
    figures.push(("start of a member after kill -9, until it answers", start.elapsed().as_secs_f64(), seconds));
    let mut reader = side.connect(third).await?;
    while reader.get(nodes).await?.as_deref() != Some("latest") {
        anyhow::ensure!(start.elapsed() < PATIENCE, "the member does not catch up");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    figures.push(("  until it has 10,000 missed changes, too", start.elapsed().as_secs_f64(), seconds));

    let mut gaps = Vec::new();
    for _ in 0..3 {
        gaps.push(lose_leader(&mut side).await?);
    }
    let gap = Samples::new(gaps).percentile(50);
    figures.push(("until others take writes after kill -9 of the leader, p50 of 3", gap.as_secs_f64(), seconds));
    Ok(figures)
}

/// Measures the time from a write on one member until both others return it. They are asked without a pause, so the
/// result includes the time of one read.
async fn visible(side: &impl Side, writer: usize, readers: [usize; 2]) -> anyhow::Result<Samples> {
    let mut writer = side.connect(writer).await?;
    let mut readers = try_join_all(readers.map(|reader| side.connect(reader))).await?;
    let mut measured = Vec::new();
    for run in 0..300 {
        let value = format!("v{run}");
        let start = Instant::now();
        let reading = try_join_all(readers.iter_mut().map(async |reader| {
            while reader.get(1).await?.as_deref() != Some(&value) {}
            anyhow::Ok(start.elapsed())
        }));
        let (written, times) = futures_util::future::join(writer.put(1, &value), reading).await;
        written?;
        measured.push(times?.into_iter().max().unwrap_or_default());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(Samples::new(measured))
}

/// Makes the changes that a stopped member misses.
async fn miss(side: &impl Side, member: usize, nodes: usize) -> anyhow::Result<()> {
    let client = async |number: usize| {
        let mut client = side.connect(member).await?;
        for run in (number..MISSED).step_by(CLIENTS) {
            client.put(run % nodes + 1, &format!("m{run}")).await?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..CLIENTS).map(client)).await?;
    side.connect(member).await?.put(nodes, "latest").await
}

/// Kills the leader, and returns how long it takes until another member takes a write.
async fn lose_leader(side: &mut impl Side) -> anyhow::Result<Duration> {
    let leader = side.leader().await?;
    let start = Instant::now();
    side.kill(leader);
    loop {
        let write = async { side.connect((leader + 1) % 3).await?.put(1, "after").await };
        if matches!(tokio::time::timeout(Duration::from_millis(500), write).await, Ok(Ok(()))) {
            break;
        }
        anyhow::ensure!(start.elapsed() < PATIENCE, "no member takes writes");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let gap = start.elapsed();
    side.restart(leader).await?;
    tokio::time::sleep(Duration::from_secs(3)).await;
    Ok(gap)
}

fn resident_bytes(process: u32) -> u64 {
    fleet::status_kib_of(process, "VmRSS") * 1_024
}
