//! The trial: a Jepsen-style test of real members, with concurrent clients, random faults and a consistency checker.
//!
//! Clients write, read and run actions while members are killed, frozen, partitioned, run out of disk space, and are
//! removed and invited again. Periodically all faults are healed and the clients pause. Then all members must agree,
//! and a serial order must explain what clients were told (`sim/src/history.rs`). docs/trial.md explains how to run it.
//!
//! | file | content |
//! |---|---|
//! | `rounds.rs` | the cycle of load, faults, healing and checks |
//! | `clients.rs` | clients that record their requests and responses |
//! | `requests.rs` | the nodes outside of the rounds of commands, and the requests for them |
//! | `faults.rs` | random faults, drawn from the seed |
//! | `actions.rs` | the mutual exclusion check for actions |
//! | `members.rs` | the running members, and when they count as recovered |

mod actions;
mod clients;
mod faults;
mod members;
mod requests;
mod rounds;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use collective_types::planted::PlantedBug;
use tokio::signal::unix::{SignalKind, signal};

use super::daemon_in;
use super::lab::Lab;
use super::machine::{Machine, Setup};
use crate::check::Checker;
use crate::member::name;
use crate::mix::Mix;
use crate::notation::units::read_duration;
use clients::Clients;
use faults::{Disk, Faults};
use members::Members;
use rounds::Rounds;

/// The options of a trial.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Trial {
    /// The number of members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(2..=15))]
    members: u16,
    /// How long clients work, such as 30s or 1h
    #[arg(long = "for", value_parser = read_duration, default_value = "30s")]
    window: u64,
    /// Draws the faults and the requests; their times still differ from run to run
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many nodes clients put into a group at once; above 2,000, use programs built with --release
    #[arg(long, default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    crowd: u64,
    /// Also add and end sites, and kill the members that propose this
    #[arg(long)]
    sites: bool,
    /// Where the shipped programs are; the directory of this program by default
    #[arg(long, value_name = "DIR")]
    bin_dir: Option<PathBuf>,
    /// Keep logs and requests in this directory; otherwise they are only kept if something is wrong
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Plant this bug in all members, which the trial must find; `collective-sim selftest` names them
    #[arg(long, value_name = "BUG")]
    planted: Option<String>,
}

/// Runs a trial. Returns the exit code.
///
/// # Errors
/// Fails if this machine cannot run it, or if it is interrupted. All started processes have then ended.
pub(crate) fn run(trial: &Trial) -> anyhow::Result<u8> {
    Lab::is_possible()?;
    let marker = std::env::current_exe().context("this program's own path")?;
    let daemon = daemon_in(trial.bin_dir.as_deref(), &marker)?;
    let mut home = tempfile::Builder::new();
    home.prefix("collective-sim-");
    let home = match &trial.out {
        Some(out) => {
            std::fs::create_dir_all(out)?;
            home.tempdir_in(std::path::absolute(out)?)?
        }
        None => home.tempdir()?,
    };
    let planted = trial.planted.as_deref().map(super::bug_to_plant).transpose()?.map(PlantedBug::name);
    let setup = Setup { daemon, marker, planted, profile: "lan".to_owned(), home: home.path().to_owned() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let code = runtime.block_on(perform(trial, &setup))?;
    if code != 0 {
        let Trial { members, seed, crowd, .. } = trial;
        let sites = if trial.sites { " --sites" } else { "" };
        println!(
            "the same faults again: collective-sim trial --members {members} --crowd {crowd}{sites} --seed {seed}"
        );
    }
    if code != 0 || trial.out.is_some() {
        println!("the logs of the members and all requests are in {}", home.keep().display());
    }
    Ok(code)
}

async fn perform(trial: &Trial, setup: &Setup) -> anyhow::Result<u8> {
    // Signal handlers are installed before there is anything to clean up.
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // However the trial ends, these are dropped in reverse order: first the processes, then their disks and networks.
    let count = usize::from(trial.members);
    let lab = Lab::build(count)?;
    let disks = (0..count).map(|at| Disk::mount(&setup.home.join(name(at)).join("state")));
    let disks = disks.collect::<Result<Vec<_>, _>>()?;
    let machines = (0..count).map(|at| Machine::new(at, &lab, setup)).collect::<Result<Vec<_>, _>>()?;
    let members = Arc::new(Members::new(machines));
    let _ends = Ends(members.clone());
    let faults = Arc::new(Faults::new(members.clone(), lab.switch(), disks));
    let clients = Arc::new(Clients::new(members.clone(), faults.clone(), trial.sites));
    let mut rounds = Rounds {
        members: members.clone(),
        faults,
        clients,
        marks: setup.marks(),
        requests: setup.home.join("requests"),
        mix: Mix::new(trial.seed),
        crowd: trial.crowd,
        actions: Checker::default(),
        counts: BTreeMap::new(),
    };
    let code = tokio::select! {
        biased;
        _ = interrupt.recv() => bail!("interrupted; everything that was started is taken away again"),
        _ = terminate.recv() => bail!("interrupted; everything that was started is taken away again"),
        code = rounds.play(Duration::from_nanos(trial.window)) => code?,
    };
    members.kill_all();
    if code != 0 || trial.out.is_some() {
        // The disks are in memory.
        (0..count).try_for_each(|at| members.machine(at).snapshot(0))?;
    }
    Ok(code)
}

/// Kills all daemons when the trial is over, even if other tasks still refer to them.
struct Ends(Arc<Members>);

impl Drop for Ends {
    fn drop(&mut self) {
        self.0.kill_all();
    }
}
