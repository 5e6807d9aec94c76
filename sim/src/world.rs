//! Simulation level `core`: a discrete-event simulation that runs production cores in virtual time, and performs their
//! effects in the order given.

mod action_queue;
mod answers;
mod budget;
mod gossip;
mod invocations;
mod joins;
mod life_cycle;
mod links;
mod notes;
mod platform;
mod process;
mod processors;
mod renumbering;
mod restored;
mod traffic;
mod watch;

use std::collections::BTreeMap;

use collective_api::Standing;
use collective_core::event::{Event, InvocationId, JoinId, RequestId};
use collective_protocols::message::Channel;
use collective_types::identity::{ClusterId, Fingerprint};
use collective_types::planted::PlantedBug;
use collective_types::roster::Timing;
use derive_more::{Deref, DerefMut};

use crate::disk::Disk;
use crate::fault::{Kind, MS};
use crate::host::Host;
use crate::mix::Purpose;
use crate::network::{Frame, Network};
use crate::runner::Options;
use crate::runner::run::Run;
use crate::scenario::Scenario;
use crate::world::notes::Trace;
use action_queue::QueuedAction;
use answers::PendingRequest;
use budget::Budget;
use gossip::Received;
use joins::Join;
use links::CHECK_INTERVAL;
pub(crate) use platform::Cores;
use renumbering::Addresses;

/// An event in the queue. Frequent kinds have their own variants.
enum Due {
    Wake {
        at: usize,
        life: u64,
    },
    Durable {
        at: usize,
        life: u64,
    },
    /// A datagram, or a large message on its own stream.
    Frame {
        from: usize,
        to: usize,
        link: u64,
        channel: Channel,
        frame: Frame,
        reliable: bool,
    },
    /// The first frame of a stream arrives.
    Stream {
        from: usize,
        to: usize,
        link: u64,
        channel: Channel,
    },
    Other(Box<dyn FnOnce(&mut World) + Send>),
}

/// The number of frames sent, and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sent {
    pub(crate) frames: u64,
    pub(crate) bytes: u64,
}

/// One run.
#[derive(Deref, DerefMut, Default)]
pub(crate) struct World {
    #[deref]
    #[deref_mut]
    pub(crate) run: Run,
    pub(crate) time: u64,
    /// What is due, by its time and its number.
    queue: BTreeMap<(u64, u64), Due>,
    /// The number of events that were ever put into the queue.
    queued: u64,
    /// Whether a task that drives this world is ready to run. Such a task must wait on the world, or the run stalls.
    is_woken: bool,
    pub(crate) hosts: Vec<Host>,
    pub(crate) network: Network,
    /// The requests without an answer, and the number of all requests.
    asked: BTreeMap<RequestId, PendingRequest>,
    requests: RequestId,
    /// The joins in progress, and the number of all joins.
    joins: BTreeMap<JoinId, Join>,
    joins_made: JoinId,
    keys_made: u64,
    /// Copies of disks and their keys, by the fault that restores them and the member.
    disk_snapshots: BTreeMap<(usize, usize), (Disk, Fingerprint)>,
    /// The numbers of the actions that each process started.
    invocations: BTreeMap<(usize, InvocationId), u64>,
    /// The actions that wait for their turn, by the member, the life of its process and their ID.
    action_queue: BTreeMap<(usize, u64, InvocationId), QueuedAction>,
    received: Received,
    /// A cache of the host of each key, as long as no two hosts share one.
    keys: BTreeMap<Fingerprint, usize>,
    /// The timing with which an empty host founds its own collective; none if it only runs once it has joined.
    standalone_timing: Option<Timing>,
    /// Whether an identity was ever cloned.
    has_clones: bool,
    /// The addresses of members, and the addresses at which others look for them.
    whereabouts: Addresses,
    /// The pairs that are being dialled, until their link is up.
    is_dialling: Vec<bool>,
    /// The standing of each member when last checked, and when it last regained quorum.
    seen_standing: Vec<(Standing, u64)>,
    /// The buffer for encoding frames, reused to avoid allocations.
    encoded: Vec<u8>,
    pub(crate) sent: Sent,
    /// How many processors all members share; none if events take no time.
    processors: Option<u64>,
    /// What the present event costs, in nanoseconds.
    cost: u64,
    budget: Budget,
    /// The kind of the latest request, which probably caused a costly event.
    last_request: &'static str,
    /// The trace, if one is recorded.
    pub(crate) trace: Option<Trace>,
}

impl World {
    pub(crate) fn new(scenario: &Scenario, seed: u64, options: &Options) -> Self {
        let run = Run::new(scenario, seed, options.story);
        let mix = run.mix;
        let mut hosts: Vec<_> = (0..scenario.machines())
            .map(|number| Host::new(mix, number, scenario.clock.drift_ppm.get(number).copied()))
            .collect();
        if scenario.workload.life_cycle || scenario.faults.iter().any(|fault| fault.kind.needs_history()) {
            hosts.iter_mut().for_each(|host| host.disk.keep_history());
        }
        let count = hosts.len();
        let mut world = Self {
            run,
            hosts,
            network: Network::new(count),
            received: Received::new(count),
            whereabouts: Addresses::of(scenario),
            is_dialling: vec![false; count * count],
            seen_standing: vec![(Standing::Isolated, 0); count],
            processors: scenario.mesh.processors.map(|count| count as u64),
            budget: Budget::new(scenario.expect.event_budget as u64),
            last_request: "none",
            standalone_timing: scenario.workload.life_cycle.then(|| scenario.timing()),
            trace: options.trace.then(Trace::default),
            ..Self::default()
        };
        for a in 0..count {
            for b in a + 1..count {
                world.keep_dialling(a, b);
            }
            world.then(CHECK_INTERVAL, move |world| world.start_link_checks(a));
            world.then(500 * MS, move |world| world.gossip_periodically(a));
        }
        if scenario.faults.iter().any(|fault| matches!(fault.kind, Kind::SlowDisk { .. } | Kind::StartError(_))) {
            world.poll_faults();
        }
        let cluster = ClusterId(mix.bytes(Purpose::Identity, 1_000));
        match scenario.mesh.restored {
            Some(_) => world.restore(cluster, scenario.timing(), &scenario.mesh),
            None => world.found(0, 0, scenario.timing()),
        }
        world
    }

    // ---- Time ----

    fn at(&mut self, time: u64, due: Due) {
        self.queued += 1;
        self.queue.insert((time.max(self.time), self.queued), due);
    }

    fn after(&mut self, delay: u64, due: Due) {
        self.at(self.time + delay, due);
    }

    /// Schedules a closure to run after a delay.
    pub(crate) fn then(&mut self, delay: u64, what: impl FnOnce(&mut Self) + Send + 'static) {
        self.after(delay, Due::Other(Box::new(what)));
    }

    /// Schedules `what`, and skips it if member `at` has been restarted by then.
    fn then_in_same_life(&mut self, delay: u64, at: usize, what: impl FnOnce(&mut Self) + Send + 'static) {
        let life = self.hosts[at].life;
        self.then(delay, move |world| {
            if world.hosts[at].life == life {
                what(world);
            }
        });
    }

    /// Hands an event to member `at` after a delay, unless it has been restarted by then.
    fn handle_later(&mut self, delay: u64, at: usize, event: Event) {
        self.then_in_same_life(delay, at, move |world| world.handle(at, event));
    }

    /// Runs all events that are due until `time`. Stops early at the first violation.
    pub(crate) fn run_until(&mut self, time: u64) {
        while self.run.checker.violations.is_empty() && self.happen_by(time) {}
        if self.run.checker.violations.is_empty() {
            self.time = self.time.max(time);
        }
    }

    /// Runs events until a task that drives this world has something to do.
    fn run_until_woken(&mut self) {
        self.is_woken = false;
        while !self.is_woken && self.happen_by(u64::MAX) {}
    }

    /// Runs the next event if it is due by `time`. Returns whether it was.
    fn happen_by(&mut self, time: u64) -> bool {
        let Some(first) = self.queue.first_entry().filter(|first| first.key().0 <= time) else { return false };
        self.time = first.key().0;
        let due = first.remove();
        self.events += 1;
        self.happen(due);
        true
    }

    fn happen(&mut self, due: Due) {
        match due {
            Due::Wake { at, life } => {
                let host = &mut self.hosts[at];
                if host.life == life && host.wake.is_some_and(|wake| wake <= self.time) {
                    host.wake = None;
                    self.handle(at, Event::Wake);
                }
            }
            Due::Durable { at, life } => {
                if self.hosts[at].life == life && self.hosts[at].is_up() && !self.refuses_saves(at) {
                    let tickets = self.hosts[at].disk.complete();
                    self.sync(at);
                    if !self.planted.contains(PlantedBug::LyingDisk) {
                        self.handle(at, Event::Saved { tickets });
                    }
                }
            }
            Due::Frame { from, to, link, channel, frame, reliable } => {
                self.arrive(from, to, link, channel, frame, reliable);
            }
            Due::Stream { from, to, link, channel } => self.pump(from, to, link, channel),
            Due::Other(happen) => happen(self),
        }
    }

    fn boot_later(&mut self, delay: u64, at: usize) {
        self.then(delay, move |world| world.boot(at));
    }
}

/// Returns the message of a panic.
pub(crate) fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "without words".to_owned())
}
