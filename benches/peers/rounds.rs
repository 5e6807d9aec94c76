//! The CPU-bound measurements. The two systems alternate in short rounds, so that background load affects both alike.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use crate::locked::compare_and_set_rate;
use crate::sides::{Connection as _, Side};
use crate::support::Samples;
use crate::{CLIENTS, Figure, fleet, seconds};

/// How long many clients write.
const LASTING: Duration = Duration::from_secs(2);
/// How many writes follow each other.
const SINGLE_WRITES: usize = 1_000;

/// The row that must not grow from release to release.
pub(crate) const COST: &str = "  processor time a write, all members";

/// Measures one round. Each round writes values of its own, since a value that is there already costs less.
pub(crate) async fn round(side: &mut impl Side, nodes: usize, round: usize) -> anyhow::Result<Vec<Figure>> {
    let leader = side.leader().await?;
    let mut figures: Vec<Figure> = Vec::new();
    let written = writes(side, leader, nodes, &format!("w{round}")).await?;
    figures.push(("one write after the other, p50", written.percentile(50).as_secs_f64(), seconds));
    figures.push(("  p99", written.percentile(99).as_secs_f64(), seconds));
    let written = writes(side, (leader + 1) % 3, nodes, &format!("x{round}")).await?;
    figures.push(("the same on a member that does not lead, p50", written.percentile(50).as_secs_f64(), seconds));

    let (before, start) = (stages(side, leader), Instant::now());
    let done = burst(side, leader, nodes, &format!("b{round}")).await? as f64;
    figures.push(("writes a second, 60 under way", done / start.elapsed().as_secs_f64(), |rate| format!("{rate:.0}")));
    for ((what, before), (_, after)) in before.into_iter().zip(stages(side, leader)) {
        figures.push((what, after.saturating_sub(before).as_secs_f64() / done, seconds));
    }

    let swapped = compare_and_sets(side, leader, &format!("s{round}")).await?;
    figures.push(("one compare-and-set after the other, p50", swapped.percentile(50).as_secs_f64(), seconds));
    let rate = compare_and_set_rate(side, &[leader], &format!("c{round}")).await?;
    figures.push(("compare-and-sets a second, 60 under way", rate, |rate| format!("{rate:.0}")));
    let rate = compare_and_set_rate(side, &[0, 1, 2], &format!("d{round}")).await?;
    figures.push(("  through three members", rate, |rate| format!("{rate:.0}")));

    let read = reads(side, leader, nodes, &format!("r{round}")).await?;
    figures.push(("a read while 60 writes are under way, p50", read.percentile(50).as_secs_f64(), seconds));
    figures.push(("  p99", read.percentile(99).as_secs_f64(), seconds));
    Ok(figures)
}

/// Returns the median of each figure.
pub(crate) fn medians(rounds: &[Vec<Figure>]) -> Vec<Figure> {
    let median = |(place, (what, _, print)): (usize, &Figure)| {
        let mut values: Vec<_> = rounds.iter().map(|figures| figures[place].1).collect();
        values.sort_by(f64::total_cmp);
        (*what, values[values.len() / 2], *print)
    };
    rounds.first().into_iter().flatten().enumerate().map(median).collect()
}

/// Returns the processor time that was used so far, in all and by the stages of a write. Each has a thread; etcd has
/// none of these.
fn stages(side: &impl Side, author: usize) -> [(&'static str, Duration); 5] {
    let others = [(author + 1) % 3, (author + 2) % 3];
    let of = |members: &[usize], thread| {
        members.iter().map(|member| fleet::cpu_of_threads(side.process(*member), thread)).sum()
    };
    [
        (COST, (0..3).map(|member| fleet::cpu_of(side.process(member))).sum()),
        ("    the author: requests, planning, changes, network", of(&[author], "admin") + of(&[author], "collectived")),
        ("    the author: journal", of(&[author], "store")),
        ("    both others: network, checks, changes", of(&others, "collectived")),
        ("    both others: journal", of(&others, "store")),
    ]
}

/// Writes one value after the other through one member.
async fn writes(side: &impl Side, member: usize, nodes: usize, mark: &str) -> anyhow::Result<Samples> {
    let mut client = side.connect(member).await?;
    let mut measured = Vec::new();
    for run in 0..SINGLE_WRITES {
        let start = Instant::now();
        client.put(run % nodes + 1, &format!("{mark}-{run}")).await?;
        measured.push(start.elapsed());
    }
    Ok(Samples::new(measured))
}

/// Replaces one value again and again, each time on the condition that it is the previous one.
async fn compare_and_sets(side: &impl Side, member: usize, mark: &str) -> anyhow::Result<Samples> {
    let mut client = side.connect(member).await?;
    client.put(1, &format!("{mark}-0")).await?;
    let mut measured = Vec::new();
    for run in 0..SINGLE_WRITES {
        let start = Instant::now();
        client.compare_and_set(1, &format!("{mark}-{run}"), &format!("{mark}-{}", run + 1)).await?;
        measured.push(start.elapsed());
    }
    Ok(Samples::new(measured))
}

/// Returns how many writes one member takes from many clients.
pub(crate) async fn burst(side: &impl Side, member: usize, nodes: usize, mark: &str) -> anyhow::Result<usize> {
    let start = Instant::now();
    let client = async |number: usize| {
        let mut client = side.connect(member).await?;
        let mut done = 0;
        while start.elapsed() < LASTING {
            client.put((number + done * CLIENTS) % nodes + 1, &format!("{mark}-{number}-{done}")).await?;
            done += 1;
        }
        anyhow::Ok(done)
    };
    Ok(try_join_all((0..CLIENTS).map(client)).await?.into_iter().sum())
}

/// Measures reads of one value while the member takes as many writes as it can.
async fn reads(side: &impl Side, member: usize, nodes: usize, mark: &str) -> anyhow::Result<Samples> {
    let mut reader = side.connect(member).await?;
    let reading = async {
        let mut measured = Vec::new();
        let start = Instant::now();
        while start.elapsed() < LASTING {
            let asked = Instant::now();
            reader.get(1).await?;
            measured.push(asked.elapsed());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        anyhow::Ok(Samples::new(measured))
    };
    let (writing, measured) = futures_util::future::join(burst(side, member, nodes, mark), reading).await;
    writing?;
    measured
}
