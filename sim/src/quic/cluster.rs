//! The shared state of a run at level `quic`: the hosts, their processes, and the observations for the checkers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_core::event::RequestId;
use collective_daemon::PendingRequest;
use collective_db::{ChangeId, Documents};
use collective_types::identity::MemberId;
use derive_more::{Deref, DerefMut};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::disk::{Disk, DiskSnapshot};
use super::ledger::Durable;
use super::process::Process;
use super::storage::Writer;
use super::wire::Wire;
use crate::clock::Clock;
use crate::fault::Kind;
use crate::host::Death;
use crate::member::name;
use crate::runner::View as _;
use crate::runner::run::Run;
use crate::scenario::Scenario;

/// One simulation, shared by all its tasks.
#[derive(Debug)]
pub(super) struct Cluster(Mutex<State>);

impl Cluster {
    pub(super) fn new(seed: u64, scenario: &Scenario, tell: bool) -> Arc<Self> {
        let members = scenario.machines();
        let run = Run::new(scenario, seed, tell);
        let mix = run.mix;
        let host = |number| {
            let clock = Clock::draw(mix, number, scenario.clock.drift_ppm.get(number).copied());
            Host { clock, ..Host::default() }
        };
        Arc::new(Self(Mutex::new(State {
            run,
            base: Instant::now(),
            wire: Wire::new(members, mix),
            hosts: (0..members).map(host).collect(),
            moves: 0,
            has_names: scenario.has_names(),
            has_two_networks: scenario.has_two_networks(),
            requests: BTreeMap::new(),
            wanted: BTreeSet::new(),
            found: BTreeMap::new(),
            disk_snapshots: BTreeMap::new(),
        })))
    }

    /// Locks the state. Everything runs on one thread, and no task may wait while it holds the lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The shared state.
#[derive(Debug, Deref, DerefMut)]
pub(super) struct State {
    #[deref]
    #[deref_mut]
    pub(super) run: Run,
    pub(super) base: Instant,
    pub(super) wire: Wire,
    pub(super) hosts: Vec<Host>,
    /// How many times the machines were renumbered.
    pub(super) moves: u8,
    /// Whether members publish DNS names under which others look them up.
    pub(super) has_names: bool,
    /// Whether each machine has an address on a second network.
    pub(super) has_two_networks: bool,
    /// The write that belongs to each request, by member and request.
    pub(super) requests: BTreeMap<(usize, RequestId), usize>,
    /// The members whose documents will be read at their next event, and what was read there for each write.
    pub(super) wanted: BTreeSet<usize>,
    pub(super) found: BTreeMap<usize, Vec<Option<String>>>,
    /// Copies of disks, by the fault that restores them and the member.
    pub(super) disk_snapshots: BTreeMap<(usize, usize), DiskSnapshot>,
}

impl State {
    /// Returns the tokio instant for a true time.
    pub(super) fn moment(&self, time: u64) -> Instant {
        self.base + Duration::from_nanos(time)
    }

    /// Records that a process has ended.
    pub(super) fn gone(&mut self, member: usize, death: Death) {
        self.trace(member, b"gone", &[]);
        self.tell(|| format!("{} ends: {death:?}", name(member)));
        self.wire.close(member);
        self.sample_documents(member);
        let host = &mut self.hosts[member];
        host.running = None;
        host.writer = None;
        host.runs += 1;
        self.run.forget(member);
    }

    /// Returns whether a member's disk is full while it creates a store, as a new machine or after it was let in. The
    /// service manager then restarts it until there is room. A member that already has its store must keep running.
    pub(super) fn has_no_room_for_a_store(&self, member: usize) -> bool {
        self.active.has(&Kind::DiskFull(member))
            && (self.watched[member].roster.is_none() || self.held[member].host.is_some())
    }
}

/// One host: a machine, and the process that runs on it.
#[derive(Debug, Default)]
pub(super) struct Host {
    pub(super) clock: Clock,
    pub(super) disk: Disk,
    /// The contents of its token file. A host that has one starts with all hosts as its seeds.
    pub(super) token: Option<String>,
    pub(super) running: Option<Running>,
    pub(super) writer: Option<Writer>,
    /// How many times its process was started.
    pub(super) life: u64,
    pub(super) syncs: u64,
    /// How many times it drew random bytes.
    pub(super) draws: u64,
    pub(super) durable: Durable,
    /// The documents of the running core. They are copied when they change, because it is visible only at its events.
    pub(super) documents: Option<Documents>,
    /// What was durable in earlier enrolments whose disk is lost.
    pub(super) lost: Vec<(MemberId, Durable)>,
    /// The id of its enrolment, as the last core had it.
    pub(super) member: Option<MemberId>,
    /// How many runs of the daemon began. One process may have several.
    pub(super) runs: u64,
}

/// A running process.
#[derive(Debug)]
pub(super) struct Running {
    pub(super) process: Process,
    pub(super) requests: mpsc::Sender<PendingRequest>,
    pub(super) stop: Option<oneshot::Sender<()>>,
}

impl Host {
    /// Returns the enrolments that hold all of these changes durably. An enrolment with a lost disk still counts: it
    /// never votes again, so every majority needs the other members that hold the changes.
    pub(super) fn holders(&self, changes: &[ChangeId]) -> impl Iterator<Item = MemberId> {
        let now = self.member.map(|member| (member, &self.durable)).into_iter();
        let before = self.lost.iter().map(|(member, durable)| (*member, durable));
        let holds = |durable: &Durable| changes.iter().all(|change| durable.holds(change));
        now.chain(before).filter(move |(_, durable)| holds(durable)).map(|(member, _)| member)
    }

    /// Copies the durable contents of the disk, as a snapshot of the machine would.
    pub(super) fn copied(&self) -> DiskSnapshot {
        DiskSnapshot { disk: self.disk.copied(), durable: self.durable.clone() }
    }

    /// Replaces the disk with a copy. The process must have ended.
    pub(super) fn put_back(&mut self, snapshot: &DiskSnapshot) {
        self.forget();
        self.disk.become_copy_of(&snapshot.disk);
        self.durable = snapshot.durable.clone();
    }

    /// Erases the disk, and with it the member's identity. The process must have ended.
    pub(super) fn wipe(&mut self) {
        let durable = std::mem::take(&mut self.durable);
        self.lost.extend(self.member.map(|member| (member, durable)));
        self.forget();
        self.disk.wipe();
    }

    fn forget(&mut self) {
        self.durable = Durable::default();
        self.member = None;
    }
}
