//! Measures the cost of an idle member in collectives of different sizes: CPU time, events and bytes per virtual
//! second.

use std::time::Duration;

use crate::cpu_time::Spent;
use crate::fault::SECOND;
use crate::gossip_traffic;
use crate::runner::{Options, Platform as _, Runner};
use crate::scenario::Scenario;
use crate::world::Cores;

/// The number of voters in a collective that is too large for all members to vote.
const ELECTED: usize = 5;
/// The largest collective that is measured with all members voting. Lease traffic alone grows with the square of the
/// number of voters, which is why the elastic voter set exists.
const ALL_VOTE_MAX: usize = 100;

/// How long gossip is measured: three of chitchat's rounds among a thousand members, more among fewer.
const GOSSIPS_FOR: Duration = Duration::from_secs(120);

/// Measures idle collectives of these sizes for `window` virtual nanoseconds and prints a line for each. Also measures
/// their gossip if `gossips` is set.
///
/// # Errors
/// Returns the first violation as text.
pub(crate) fn bench(sizes: &[usize], window: u64, gossips: bool) -> Result<(), String> {
    println!("                 until all are linked       a member in one idle virtual second");
    println!("members  voters  virtual s      CPU s     CPU us   events   frames     bytes  us grew by    MiB  gossip");
    let mut before = None;
    for members in sizes {
        before = Some((*members, measure(*members, (*members).min(ELECTED), window, gossips, before)?));
    }
    for all in sizes.iter().filter(|members| (ELECTED + 1..=ALL_VOTE_MAX).contains(*members)) {
        before = Some((*all, measure(*all, *all, window, gossips, before.filter(|(members, _)| members < all))?));
    }
    println!(
        "bytes: of the core's own frames (leases, probes, comparisons); gossip: bytes of chitchat's; \
         QUIC and IP come on top"
    );
    Ok(())
}

/// Measures one collective and prints its line. Returns the processor time that a member takes for a virtual second, in
/// microseconds. `before` has the size and this time of the collective to compare it with.
fn measure(
    members: usize,
    voters: usize,
    window: u64,
    gossips: bool,
    before: Option<(usize, f64)>,
) -> Result<f64, String> {
    // This resets Linux's peak memory counter. Memory that the allocator kept from earlier measurements still counts.
    let _ = std::fs::write("/proc/self/clear_refs", "5");
    let mut scenario = Scenario::new("bench", members);
    scenario.mesh.restored = Some(voters);
    let spent = Spent::new();
    let cores = Cores::new(&scenario, 1, &Options::default());
    cores.run(Runner(cores.clone()).assemble(members, Some(voters)))?;
    let mut locked = cores.lock();
    let world = &mut *locked;
    let (start_s, started_s) = (spent.seconds(), world.time as f64 / 1e9);
    // Waits until the activity caused by the start has ended: rumours, comparisons, and probes of members that were not
    // up yet.
    world.run_until(world.time + 10 * SECOND);

    let (spent, events, sent) = (Spent::new(), world.events, world.sent);
    world.run_until(world.time + window);
    if let Some(violation) = world.run.checker.violations.first() {
        return Err(violation.to_string());
    }
    let seconds = members as f64 * window as f64 / 1e9;
    let us = spent.seconds() * 1e6 / seconds;
    let each = |now: u64, before: u64| (now - before) as f64 / seconds;
    let (events, memory) = (each(world.events, events), memory_mib());
    let (frames, bytes) = (each(world.sent.frames, sent.frames), each(world.sent.bytes, sent.bytes));
    drop(locked);
    let gossip = gossips.then(|| gossip_bytes(cores)).transpose().map_err(|error| format!("gossip: {error:#}"))?;
    let gossip = gossip.map_or_else(|| "-".to_owned(), |bytes| format!("{bytes:.0}"));
    let growth = before.map_or_else(String::new, |(size, last_us)| {
        format!("{:.1} for {:.1}", us / last_us, members as f64 / size as f64)
    });
    println!(
        "{members:7} {voters:7} {started_s:10.1} {start_s:10.2} {us:10.0} {events:8.1} {frames:8.1} {bytes:9.0} \
         {growth:>11} {memory:6} {gossip:>7}"
    );
    Ok(us)
}

/// Returns how many bytes of gossip one of these members sends per second when nothing changes. Drops the world before
/// the gossip members start, to save memory.
fn gossip_bytes(cores: Cores) -> anyhow::Result<f64> {
    let world = cores.lock();
    let published =
        world.hosts.iter().filter_map(|host| Some((host.fingerprint, (*host.published.as_ref()?.facts).clone())));
    let published = published.collect();
    let timing = world.hosts.first().and_then(|host| host.core.as_ref()).map(|core| core.view().roster().timing);
    let interval = timing.map_or(500, |timing| u64::from(timing.gossip_interval_ms));
    drop(world);
    drop(cores);
    gossip_traffic::idle_bytes(&published, Duration::from_millis(interval), GOSSIPS_FOR)
}

/// Returns the peak memory use of this process, or 0 where Linux does not report it.
fn memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) / 1_024
}
