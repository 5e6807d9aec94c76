//! Measures commands that move much data: exports of many nodes and groups, and the output of an action on many nodes.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use collective_api::{FileFormat, Import, Request, call};

use crate::fleet::{Daemon, Fleet, client_program};
use crate::support::{Samples, Table, bytes, time};

/// Returns the command line for a member.
pub(crate) fn client(member: &Daemon, words: &[&str]) -> Command {
    let mut command = Command::new(client_program());
    command.arg("--socket").arg(member.socket()).args(["--timeout", "10m"]).args(words).stdout(Stdio::null());
    command
}

pub(crate) fn run(member: &Daemon, words: &[&str]) -> anyhow::Result<Duration> {
    let start = Instant::now();
    ensure!(client(member, words).status()?.success(), "{words:?} failed");
    Ok(start.elapsed())
}

/// Exports inventories with one group for every ten nodes.
pub(crate) async fn export(table: &Table) -> anyhow::Result<()> {
    let mut fleet = Fleet::start(1).await?;
    let member = &mut fleet.members[0];
    for step in 0..10 {
        let mut document = "node,groups,location.rack,location.u,info.note\n".to_owned();
        for node in step * 10_000..(step + 1) * 10_000 {
            writeln!(document, "n{node},chassis{},r{},{},note {node}", node / 10, node / 40, node % 40)?;
        }
        member.ask(&Request::Import(Import::of(FileFormat::Csv, document))).await?;
        let (size, goal) = match step {
            0 => ("10,000 nodes in 1,000 groups", "p50 <= 0.5 s"),
            9 => ("100,000 nodes in 10,000 groups", "p50 <= 12 times that"),
            _ => continue,
        };
        run(member, &["wait", "--managed"])?;
        for format in ["confluent", "ansible", "csv"] {
            let measured = (0..5).map(|_| run(member, &["node", "export", "--format", format]));
            let measured = Samples::new(measured.collect::<anyhow::Result<_>>()?);
            table.row(&format!("{size}, {format}, p50 / max"), measured.p50_p99(), goal);
        }
    }
    Ok(())
}

/// Runs an action that prints 1 MiB of a system log on each of 300 nodes.
pub(crate) async fn output(table: &Table) -> anyhow::Result<()> {
    const NODES: usize = 300;
    const LINES: u64 = 16 << 10;
    let mut log = String::new();
    for line in 0..LINES {
        let (pid, port) = (line * 7_919 % 90_000 + 10_000, line * 104_729 % 50_000 + 10_000);
        writeln!(
            log,
            "Dec 26 12:{:02}:{:02} host sshd[{pid}]: Connection from port {port} ok",
            line / 60 % 60,
            line % 60
        )?;
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, &log)?;
    let mut fleet = Fleet::start(1).await?;
    let member = &mut fleet.members[0];
    let definition = Some(format!("command = ['/bin/cat', '{}']\nchanges = false", file.path().display()));
    member
        .ask(&Request::ShareAction(call::ShareAction { action: "log".to_owned(), definition, dry_run: false }))
        .await?;
    member.ask(&Request::DefineNodes { nodes: format!("n[1-{NODES}]"), assignments: Vec::new() }).await?;
    run(member, &["wait", "--managed"])?;

    let memory = |key| bytes(member.status_kib(key) as f64 * 1024.0);
    table.row("output of each node", bytes(log.len() as f64), "");
    table.row("resident before", memory("VmRSS"), "");
    let start = Instant::now();
    let mut command = client(member, &["run", "everything", "log"]).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(command.stdout.take().context("a pipe")?).lines().count();
    ensure!(command.wait()?.success() && lines == NODES * LINES as usize, "only {lines} lines arrived");
    table.row("until all is printed", time(start.elapsed()), "");
    table.row("peak of the daemon", memory("VmHWM"), "<= 200 MB");
    table.row("resident afterwards", memory("VmRSS"), "about as before");
    Ok(())
}
