//! Injects random faults into the real members of a trial.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail};
use collective_api::{Request, call};
use collective_types::name::MemberName;
use tokio::time::{Instant, sleep_until};

use super::members::Members;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::netns::lab::{self, Cuts};
use crate::trace::seconds;

/// How long a member may take to leave, or to be deleted or drained.
const DECIDED_WITHIN: Duration = Duration::from_secs(8);
/// The size of a member's disk in kilobytes.
const DISK_KB: u64 = 256 << 10;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The process is killed.
    Kill(usize),
    /// The process is asked to stop.
    Stop(usize),
    /// The process does not run for a while.
    Freeze(usize),
    /// A member reaches no other one.
    Isolate(usize),
    /// Two members do not reach each other.
    Cut(usize, usize),
    /// The second member does not hear the first one.
    Mute(usize, usize),
    /// That many of a thousand packets from and to a member are lost.
    Loss(usize, u64),
    /// The disk has room for that many kilobytes.
    Fill(usize, u64),
    /// The member leaves, and joins again.
    Leave(usize),
    /// Another member deletes it, and it is invited again.
    Delete(usize, usize),
    /// The member hands over its nodes, and manages none.
    Drain(usize),
}

/// A fault, and its times in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Plan {
    /// The delay before the fault begins.
    after: u64,
    fault: Fault,
    lasts: u64,
}

/// The severity of the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Force {
    /// Faults of any kind, which last for seconds.
    Any,
    /// Brief disturbances of a network or a busy host, in addition to other faults.
    Slight,
}

impl Plan {
    fn draw(mix: Mix, members: usize, force: Force) -> Self {
        let draw = |index, low, high| mix.range(Purpose::Faults, index, low, high);
        let one = draw(0, 0, members as u64 - 1) as usize;
        let other = (one + draw(1, 1, members as u64 - 1) as usize) % members;
        let (fault, lasts) = match draw(2, 0, if force == Force::Slight { 39 } else { 99 }) {
            0..20 => (Fault::Isolate(one), (50, 400)),
            20..25 => (Fault::Freeze(one), (50, 400)),
            25..40 => (Fault::Loss(one, draw(3, 50, 300)), (500, 3_000)),
            40..48 => (Fault::Isolate(one), (400, 5_000)),
            48..55 => (Fault::Cut(one, other), (100, 5_000)),
            55..62 => (Fault::Mute(one, other), (100, 5_000)),
            62..70 => (Fault::Freeze(one), (400, 5_000)),
            70..80 => (Fault::Kill(one), (10, 4_000)),
            80..84 => (Fault::Stop(one), (10, 3_000)),
            84..90 => (Fault::Fill(one, draw(3, 0, 3_000)), (1_000, 6_000)),
            90..93 => (Fault::Drain(one), (500, 3_000)),
            93..96 => (Fault::Leave(one), (100, 1_000)),
            _ => (Fault::Delete(one, other), (100, 1_000)),
        };
        // Occasional pauses let the members converge.
        let pause = if draw(4, 0, 3) == 0 { 4_000 } else { 1_000 };
        Self { after: draw(5, 0, pause), fault, lasts: draw(6, lasts.0, lasts.1) }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Kill(at) => write!(f, "{} is killed", name(at)),
            Self::Stop(at) => write!(f, "{} is stopped", name(at)),
            Self::Freeze(at) => write!(f, "{} is frozen", name(at)),
            Self::Isolate(at) => write!(f, "{} reaches nobody", name(at)),
            Self::Cut(one, other) => write!(f, "{} and {} do not reach each other", name(one), name(other)),
            Self::Mute(from, to) => write!(f, "{} does not hear {}", name(to), name(from)),
            Self::Loss(at, permille) => write!(f, "{} loses {} % of its packets", name(at), permille / 10),
            Self::Fill(at, kilobytes) => write!(f, "{} has {kilobytes} kB of disk left", name(at)),
            Self::Leave(at) => write!(f, "{} leaves", name(at)),
            Self::Delete(at, via) => write!(f, "{} deletes {}", name(via), name(at)),
            Self::Drain(at) => write!(f, "{} is drained", name(at)),
        }
    }
}

/// Injects and records faults.
#[derive(Debug)]
pub(super) struct Faults {
    members: Arc<Members>,
    /// The namespace of the switch.
    switch: String,
    /// What the switch drops for each fault that lasts.
    wires: Mutex<Vec<(u64, Cuts)>>,
    disks: Vec<Disk>,
    noted: Mutex<Vec<(u64, String)>>,
}

impl Faults {
    pub(super) fn new(members: Arc<Members>, switch: String, disks: Vec<Disk>) -> Self {
        Self { members, switch, wires: Mutex::default(), disks, noted: Mutex::default() }
    }

    /// Returns the faults since the last call, each with the time at which it began.
    pub(super) fn take_noted(&self) -> Vec<(u64, String)> {
        std::mem::take(&mut *self.noted.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Injects faults in sequence for `window`, and heals the last one. Several calls may run concurrently.
    pub(super) async fn make(&self, mix: Mix, force: Force, window: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + window;
        for number in 0.. {
            let plan = Plan::draw(mix.fork(Purpose::Faults, number), self.members.count(), force);
            // Some faults come while members still recover from the one before.
            if mix.chance(Purpose::Crash, number, 750) {
                self.members.work_again().await;
            }
            let (begins, id) = (Instant::now() + Duration::from_millis(plan.after), mix.bits(Purpose::Faults, number));
            if begins >= end {
                break;
            }
            sleep_until(begins).await;
            let lasts = async { sleep_until(end.min(Instant::now() + Duration::from_millis(plan.lasts))).await };
            self.during(id, plan.fault, lasts).await?;
        }
        Ok(())
    }

    /// Isolates a member while `work` runs. `id` must differ from that of every active fault.
    pub(super) async fn cut_off(&self, id: u64, at: usize, work: impl Future<Output = ()>) -> anyhow::Result<()> {
        self.during(id, Fault::Isolate(at), work).await
    }

    /// Keeps a member down while `work` goes on.
    pub(super) async fn kill(&self, id: u64, at: usize, work: impl Future<Output = ()>) -> anyhow::Result<()> {
        self.during(id, Fault::Kill(at), work).await
    }

    async fn during(&self, id: u64, fault: Fault, work: impl Future<Output = ()>) -> anyhow::Result<()> {
        let from = self.members.time();
        self.begin(id, fault).await?;
        work.await;
        self.end(id, fault).await?;
        let line = format!("{:7.3} - {:7.3} s  --  {fault}", seconds(from), seconds(self.members.time()));
        self.noted.lock().unwrap_or_else(PoisonError::into_inner).push((from, line));
        Ok(())
    }

    async fn begin(&self, id: u64, fault: Fault) -> anyhow::Result<()> {
        let others = |at: usize| (0..self.members.count()).filter(move |other| *other != at);
        match fault {
            Fault::Kill(at) => self.members.machine(at).kill(),
            Fault::Stop(at) => self.members.machine(at).ask_to_stop(),
            Fault::Freeze(at) => self.members.machine(at).pause(true),
            Fault::Isolate(at) => {
                self.cut(id, others(at).flat_map(|other| [(at, other), (other, at)]).collect())?;
            }
            Fault::Cut(one, other) => self.cut(id, vec![(one, other), (other, one)])?,
            Fault::Mute(from, to) => self.cut(id, vec![(from, to)])?,
            Fault::Loss(at, permille) => {
                self.wire(id, Some(Cuts { lossy: vec![(at, permille)], ..Cuts::default() }))?;
            }
            Fault::Fill(at, kilobytes) => self.disks[at].fill(kilobytes)?,
            // Members may refuse this, for example without quorum.
            Fault::Leave(at) => drop(self.members.ask(at, &Request::Leave, DECIDED_WITHIN).await),
            Fault::Delete(at, via) => {
                let member = MemberName::new(&name(at))?;
                let delete = Request::Delete(call::Delete { member, force: true, dry_run: false });
                drop(self.members.ask(via, &delete, DECIDED_WITHIN).await);
            }
            Fault::Drain(at) => self.drain(at, true).await?,
        }
        Ok(())
    }

    async fn end(&self, id: u64, fault: Fault) -> anyhow::Result<()> {
        match fault {
            Fault::Kill(at) | Fault::Stop(at) => {
                let mut machine = self.members.machine(at);
                // One that has not stopped yet is killed.
                machine.kill();
                machine.start()?;
            }
            Fault::Freeze(at) => self.members.machine(at).pause(false),
            Fault::Isolate(_) | Fault::Cut(..) | Fault::Mute(..) | Fault::Loss(..) => self.wire(id, None)?,
            Fault::Fill(at, _) => {
                self.disks[at].resize(DISK_KB)?;
                let mut machine = self.members.machine(at);
                // The daemon exits if its disk is full at startup.
                if machine.ended().is_some() {
                    machine.start()?;
                }
            }
            Fault::Leave(at) => self.come_back(at, (at + 1) % self.members.count()).await,
            Fault::Delete(at, via) => self.come_back(at, via).await,
            Fault::Drain(at) => self.drain(at, false).await?,
        }
        Ok(())
    }

    /// Invites a removed member again. If that fails now, it is done at the next quiescent period.
    async fn come_back(&self, at: usize, via: usize) {
        if self.members.status(at).await.is_some_and(|status| status.me.is_none()) {
            drop(self.members.join(at, via).await);
        }
    }

    async fn drain(&self, at: usize, drain: bool) -> anyhow::Result<()> {
        let request = Request::Drain(call::Drain { member: MemberName::new(&name(at))?, drain, now: false });
        drop(self.members.ask((at + 1) % self.members.count(), &request, DECIDED_WITHIN).await);
        Ok(())
    }

    fn cut(&self, id: u64, pairs: Vec<(usize, usize)>) -> anyhow::Result<()> {
        self.wire(id, Some(Cuts { pairs, ..Cuts::default() }))
    }

    /// Changes what one fault drops, and leaves the others as they are.
    fn wire(&self, id: u64, cuts: Option<Cuts>) -> anyhow::Result<()> {
        let mut wires = self.wires.lock().unwrap_or_else(PoisonError::into_inner);
        wires.retain(|(other, _)| *other != id);
        wires.extend(cuts.map(|cuts| (id, cuts)));
        let mut all = Cuts::default();
        for (_, cuts) in wires.iter() {
            all.pairs.extend(&cuts.pairs);
            all.lossy.extend(&cuts.lossy);
        }
        // A set takes each element once.
        all.pairs.sort_unstable();
        all.pairs.dedup();
        lab::apply(&self.switch, &all)
    }
}

/// A small in-memory disk, which is unmounted on drop.
#[derive(Debug)]
pub(super) struct Disk(PathBuf);

impl Disk {
    /// Creates a disk at that place.
    ///
    /// # Errors
    /// Fails if the system mounts none. Nothing is left then.
    pub(super) fn mount(at: &Path) -> anyhow::Result<Self> {
        std::fs::create_dir_all(at)?;
        system(
            Command::new("mount")
                .args(["-t", "tmpfs", "-o", &format!("size={DISK_KB}k,mode=0700"), "collective-sim"])
                .arg(at),
        )?;
        Ok(Self(at.to_owned()))
    }

    /// Leaves room for that many kilobytes, by making the disk smaller.
    fn fill(&self, kilobytes: u64) -> anyhow::Result<()> {
        let disk = rustix::fs::statvfs(&self.0)?;
        let used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize / 1_024;
        self.resize(used + kilobytes)
    }

    fn resize(&self, kilobytes: u64) -> anyhow::Result<()> {
        system(Command::new("mount").args(["-o", &format!("remount,size={kilobytes}k")]).arg(&self.0))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = system(Command::new("umount").arg("-l").arg(&self.0)) {
            eprintln!("collective-sim: {error:#}");
        }
    }
}

fn system(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    if !output.status.success() {
        bail!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn random_plans_cover_every_fault_kind_and_never_pair_a_member_with_itself() {
        let plans: Vec<_> = (0..1_000).map(|seed| Plan::draw(Mix::new(seed), 3, Force::Any)).collect();
        let kinds: BTreeSet<_> =
            plans.iter().map(|plan| format!("{:?}", plan.fault).split('(').next().map(str::to_owned)).collect();
        assert_eq!(kinds.len(), 11, "{kinds:?}");
        for plan in plans {
            if let Fault::Cut(one, other) | Fault::Mute(one, other) | Fault::Delete(one, other) = plan.fault {
                assert!(one != other && one < 3 && other < 3, "{plan:?}");
            }
        }
    }
}
