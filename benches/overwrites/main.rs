//! Overwrites the same values repeatedly, and measures the growth in disk use, memory and startup time. Halfway
//! through, one of three members is partitioned for a tenth of the writes.
//!
//! `cargo bench --bench overwrites` makes a million writes; `-- 100000` makes fewer. It fails if an acknowledged write
//! is missing on a member, and makes no assertions about time.

#[allow(dead_code, reason = "each benchmark uses a part")]
#[path = "../support/fleet.rs"]
mod fleet;
#[path = "../support/network.rs"]
mod network;
#[allow(dead_code, reason = "each benchmark uses a part")]
#[path = "../support/mod.rs"]
mod support;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use collective_api::{Request, Response, Target, Wait, call};
use collective_client::Client;
use futures_util::future::try_join_all;

use fleet::Fleet;
use support::{bytes, time};

const WRITES: usize = 1_000_000;
const NODES: usize = 10_000;
/// How many writes are under way at the same time. Each node is written through one of them only.
const CLIENTS: usize = 60;

fn main() -> anyhow::Result<()> {
    if let Some(status) = network::run_apart()? {
        std::process::exit(status.code().unwrap_or(1));
    }
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(measure())
}

async fn measure() -> anyhow::Result<()> {
    let writes = std::env::args().skip(1).find_map(|word| word.parse().ok()).unwrap_or(WRITES);
    println!("Three members, {writes} writes of one value each on {NODES} nodes");
    let mut fleet = Fleet::start(3).await?;
    let define = Request::DefineNodes { nodes: format!("n[1-{NODES}]"), assignments: Vec::new() };
    fleet.members[0].ask(&define).await?;
    while fleet.members[0].managed().await? < NODES {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    fleet.converged().await?;
    println!("{:>10} {:>10} {:>12} {:>12} {:>12}", "writes", "a second", "memory", "documents", "history");
    let mut last = vec![0; NODES + 1];
    show(&mut fleet, 0, None);
    for tenth in 0..10 {
        let is_cut = tenth == 5 && cut_off(&mut fleet, true).await?;
        let began = Instant::now();
        write(&fleet, tenth * writes / 10..(tenth + 1) * writes / 10, &mut last).await?;
        let rate = (writes / 10) as f64 / began.elapsed().as_secs_f64();
        if is_cut {
            cut_off(&mut fleet, false).await?;
            let began = Instant::now();
            fleet.converged().await?;
            println!("mgt3 was cut off, and has all that it missed after {}", time(began.elapsed()));
        }
        show(&mut fleet, (tenth + 1) * writes / 10, Some(rate));
    }
    fleet.converged().await?;
    for member in &mut fleet.members {
        let (target, names) = (Target::Nodes(format!("n[1-{NODES}]")), vec!["custom.bench".to_owned()]);
        let Response::Attributes(found) =
            member.ask(&Request::Attributes { target, names, blame: false, stale: false }).await?
        else {
            anyhow::bail!("no attributes")
        };
        for (node, expected) in found.nodes.iter().zip(&last[1..]) {
            let value = node.attributes.values().find_map(|found| found.value.clone()).unwrap_or_default();
            ensure!(*expected == 0 || value == expected.to_string(), "{} has {value} of {node:?}", member.name);
        }
    }
    println!("every member has every value that was acknowledged last");
    let target = Target::Nodes("n1".to_owned());
    let history = Request::History(call::History { target, names: Vec::new(), stale: false });
    let began = Instant::now();
    let Response::History(history) = fleet.members[0].ask(&history).await? else { anyhow::bail!("no history") };
    println!("n1 has a history of {} changes, read in {}", history.written.len(), time(began.elapsed()));

    // Members compact their stores half a second after the last write.
    tokio::time::sleep(Duration::from_secs(3)).await;
    println!("once nobody writes, the documents take {}", bytes(fleet.members[0].database_bytes() as f64));

    let member = &mut fleet.members[2];
    member.stop().await?;
    let began = Instant::now();
    member.restart().await?;
    println!("a member answers {} after its start", time(began.elapsed()));
    fleet.converged().await?;
    let began = Instant::now();
    fleet.join("mgt4").await?;
    let member = fleet.members.last_mut().context("it joined")?;
    while !member.status().await?.data.converged {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!("a fourth member has started, joined and has all data after {}", time(began.elapsed()));
    fleet.converged().await?;
    println!("its vote counts after {}", time(began.elapsed()));
    Ok(())
}

fn show(fleet: &mut Fleet, writes: usize, rate: Option<f64>) {
    let largest = |of: &dyn Fn(&fleet::Daemon) -> u64| bytes(fleet.members.iter().map(of).max().unwrap_or(0) as f64);
    let memory = largest(&|member| member.status_kib("VmRSS") * 1024);
    let (documents, history) = (largest(&fleet::Daemon::database_bytes), largest(&fleet::Daemon::history_bytes));
    let rate = rate.map(|rate| format!("{rate:.0}")).unwrap_or_default();
    println!("{writes:>10} {rate:>10} {memory:>12} {documents:>12} {history:>12}");
}

/// Writes numbers through two of the members. `last` gets the last one of each node that was acknowledged.
async fn write(fleet: &Fleet, numbers: std::ops::Range<usize>, last: &mut [usize]) -> anyhow::Result<()> {
    let client = async |first: usize| {
        let mut client: Client = fleet::connect(&fleet.members[first % 2].socket()).await?;
        let mut written = Vec::new();
        for number in numbers.clone().filter(|number| number % CLIENTS == first) {
            // Steps of a prime number, so that neighbours are written at different times.
            let node = (number / CLIENTS * 7919 % (NODES / CLIENTS)) * CLIENTS + first + 1;
            let request = Request::SetAttributes(call::SetAttributes {
                target: Target::Nodes(format!("n{node}")),
                assignments: vec![format!("custom.bench={}", number + 1)],
                clear: Vec::new(),
                wait: Wait::Majority,
                dry_run: false,
                yes: true,
            });
            fleet::ask(&mut client, &request).await?;
            written.push((node, number + 1));
        }
        anyhow::Ok(written)
    };
    for (node, number) in try_join_all((0..CLIENTS).map(client)).await?.into_iter().flatten() {
        last[node] = number;
    }
    Ok(())
}

/// Partitions the last member from the others, or reconnects it. Returns false where that is not possible.
async fn cut_off(fleet: &mut Fleet, is_cut: bool) -> anyhow::Result<bool> {
    let address = fleet.members[2].address().await?;
    let port = address.rsplit(':').next().context("no port")?.to_owned();
    let rules = if is_cut {
        format!(
            "add table inet cut; add chain inet cut out {{ type filter hook output priority 0; }}; \
             add rule inet cut out udp sport {port} drop; add rule inet cut out udp dport {port} drop"
        )
    } else {
        "delete table inet cut".to_owned()
    };
    let is_done = std::env::var_os(network::ISOLATED).is_some()
        && Command::new("nft").arg(&rules).status().is_ok_and(|status| status.success());
    if !is_done {
        println!("no member is cut off: that takes nftables and a network namespace");
    }
    Ok(is_done)
}
