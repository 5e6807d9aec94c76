//! Implements the runner's `Platform` for level `core`: cores on simulated hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{ErrorCode, Request, Response, call};
use collective_core::event::Event;
use collective_db::Entity;
use collective_protocols::liveness::Liveness;
use collective_types::identity::{Fingerprint, MemberId};
use collective_types::invite_token::InviteToken;
use collective_types::name::MemberName;
use collective_types::time::Instant;
use tokio::sync::oneshot;

use super::World;
use super::joins::CUT;
use crate::check::Rule;
use crate::client_request::ClientRequest;
use crate::clock::Clock;
use crate::disk::IsLost;
use crate::fault::SECOND;
use crate::host::Death;
use crate::member::name;
use crate::mix::Purpose;
use crate::runner::{JOIN_WITHIN, Options, Platform, Runner, View};
use crate::scenario::Scenario;
use crate::trace::Seen;
use crate::workload::Write;

/// How long a joiner waits for a host before it gives an attempt up.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// The world of a run, shared by the tasks that drive it.
#[derive(Clone)]
pub(crate) struct Cores(Arc<Mutex<World>>);

impl Cores {
    pub(crate) fn new(scenario: &Scenario, seed: u64, options: &Options) -> Self {
        Self(Arc::new(Mutex::new(World::new(scenario, seed, options))))
    }

    /// A joiner that is cut off tries again with the same token and key. If the token was already used, the host
    /// repeats its welcome.
    pub(super) async fn shake_hands(&self, joiner: usize, via: usize, token: &InviteToken) -> Result<(), String> {
        let (key, end) = {
            let mut world = self.lock();
            (world.new_key(), world.time + JOIN_WITHIN.as_nanos() as u64)
        };
        loop {
            let joined = self.lock().join((joiner, via), key, token);
            let joined = tokio::select! {
                biased;
                joined = joined => joined.unwrap_or_else(|_| Err("the run is over".to_owned())),
                () = self.sleep(ANSWERS_WITHIN) => Err(CUT.to_owned()),
            };
            if joined != Err(CUT.to_owned()) || self.lock().time >= end || !self.lock().is_awake(via) {
                return joined;
            }
            self.sleep(Duration::from_nanos(SECOND)).await;
            self.lock().count("join retried");
        }
    }

    /// Runs a task that drives the world. Whenever it and all tasks that it started wait, the world goes on until one
    /// of them has something to do.
    pub(crate) fn run<T>(&self, runner: impl Future<Output = T>) -> T {
        let cores = self.clone();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.on_thread_park(move || cores.lock().run_until_woken()).build();
        runtime.expect("a runtime without timers and sockets needs nothing").block_on(runner)
    }
}

impl Platform for Cores {
    type State = World;

    const SIMULATES_ACTIONS: bool = true;
    const DECIDED_WITHIN: Duration = Duration::from_secs(15);

    fn lock(&self) -> MutexGuard<'_, World> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sleep(&self, long: Duration) -> impl Future<Output = ()> + Send {
        let (wake, woken) = oneshot::channel();
        self.lock().then(long.as_nanos() as u64, move |world| world.is_woken |= wake.send(()).is_ok());
        async { drop(woken.await) }
    }

    fn boot(&self, at: usize) {
        let mut world = self.lock();
        match world.standalone_timing {
            Some(timing) if world.hosts[at].me.is_none() => {
                let number = world.queued;
                world.found(at, number, timing);
            }
            _ => world.boot(at),
        }
        if world.hosts[at].token.is_some() {
            tokio::spawn(self.clone().join_through_seeds(at));
        }
    }

    fn set_seed_token(&self, at: usize, token: Option<String>) {
        self.lock().hosts[at].token = token.and_then(|token| InviteToken::parse(&token).ok());
    }

    fn die(&self, at: usize, death: Death) {
        self.lock().die(at, death);
    }

    /// Crashes a process, at once in half of the cases, and otherwise while it performs the effects of its next event.
    fn crash(&self, at: usize, death: Death, number: u64) {
        let mut world = self.lock();
        let draw = world.mix.bits(Purpose::Crash, number << 32 | at as u64);
        if draw.is_multiple_of(2) || world.is_paused(at) {
            world.die(at, death);
        } else if world.hosts[at].is_up() {
            world.hosts[at].pending_crash = Some(((draw / 2 % 5) as usize, death));
        }
    }

    fn tell_to_stop(&self, at: usize) {
        self.lock().handle(at, Event::Stop);
    }

    fn pause(&self, at: usize, pauses: bool) {
        let mut world = self.lock();
        if pauses {
            return world.note(Some(at), || Seen::Pause);
        }
        world.note(Some(at), || Seen::Resume);
        world.handle_waiting(at);
        world.handle(at, Event::Wake);
    }

    fn update_disk(&self, at: usize) {
        self.lock().sync(at);
    }

    fn keep_disk(&self, at: usize, fault: usize) {
        let mut world = self.lock();
        let kept = (world.hosts[at].disk.copied(), world.hosts[at].fingerprint);
        world.disk_snapshots.insert((fault, at), kept);
    }

    fn roll_back(&self, at: usize, fault: usize) {
        let mut world = self.lock();
        let before = world.copies_at(at);
        let put_back = match world.disk_snapshots.remove(&(fault, at)) {
            Some((disk, key)) => world.hosts[at].put_back(disk, key),
            None => Err(anyhow::anyhow!("nobody copied it")),
        };
        if let Err(error) = put_back {
            world.violate(Rule::NothingLost, format!("the disk of {} cannot be restored: {error:#}", name(at)));
        }
        world.checker.enrolled(at);
        world.write_off(at, &before);
    }

    fn wipe(&self, at: usize) {
        let mut world = self.lock();
        world.die(at, Death::Stopped);
        let key = world.new_key();
        world.hosts[at].forget_everything(key);
        world.tell(|| format!("{} lost its disk", name(at)));
    }

    fn damage_disk(&self, at: usize, is_lost: IsLost<'_>) -> bool {
        let mut world = self.lock();
        let follows_hints = world.follows_hints;
        let is_damaged = world.hosts[at].damage(is_lost, follows_hints).unwrap_or_else(|error| {
            world.violate(Rule::NoSilentLoss, format!("the damaged disk of {} cannot be read: {error:#}", name(at)));
            false
        });
        world.held[at].had_site_changes = world.hosts[at].has_site_changes();
        is_damaged
    }

    fn copy_disk(&self, at: usize, on: usize, _: usize) {
        let mut world = self.lock();
        world.has_clones = true;
        let (disk, key) = (world.hosts[at].disk.copied(), world.hosts[at].fingerprint);
        if let Err(error) = world.hosts[on].put_back(disk, key) {
            world.violate(Rule::NothingLost, format!("the disk of {} cannot be copied: {error:#}", name(at)));
        }
        world.checker.enrolled(on);
    }

    fn renumber(&self) {
        self.lock().renumber();
    }

    fn address(&self, at: usize) -> String {
        self.lock().hosts[at].address.to_string()
    }

    async fn ask(&self, at: usize, request: ClientRequest, within: Duration, longer: Duration) -> Option<Response> {
        if let Request::Join(call::Join { token, replace, .. }) = &request.request {
            return self.join_if_permitted(at, &InviteToken::parse(&token.0).ok()?, *replace).await;
        }
        let answered = self.lock().ask(at, request, within)?;
        tokio::select! {
            biased;
            answer = answered => answer.ok(),
            () = self.sleep(within + longer) => None,
        }
    }

    async fn join(runner: &Runner<Self>, joiner: usize, via: usize, token: String) -> Result<(), String> {
        let token = InviteToken::parse(&token).map_err(|error| error.to_string())?;
        runner.shake_hands(joiner, via, &token).await
    }

    fn recover(&self, at: usize, keep: &str) -> Result<(), ErrorCode> {
        let mut world = self.lock();
        let (before, time) = (world.copies_at(at), world.time);
        let recovered = world.hosts[at].recover(keep, time).unwrap_or_else(|error| {
            world.violate(Rule::NothingLost, format!("{} cannot be recovered: {error:#}", name(at)));
            Err(ErrorCode::Failure)
        });
        let recovered = recovered.map(|records| world.merges.record_stored(&records));
        world.boot(at);
        // Data that only the lost members had is lost too, which the administrator accepted.
        world.write_off(at, &before);
        recovered
    }

    async fn written(runner: &Runner<Self>, members: Vec<usize>) -> BTreeMap<usize, Vec<Option<String>>> {
        let mut world = runner.lock();
        world.check_answers(&members);
        let of =
            |at: usize| world.writes.iter().map(|write| world.hosts[at].value_of(write).map(str::to_owned)).collect();
        members.into_iter().map(|at| (at, of(at))).collect()
    }
}

impl View for World {
    fn now(&self, at: usize) -> Instant {
        self.hosts[at].now(self.time).boot
    }

    fn believed_down(&self, at: usize) -> Option<Vec<usize>> {
        let core = self.hosts[at].core.as_ref()?;
        let is_down = |id| core.view().believes(id) == Some(Liveness::Down);
        let down = self.hosts.iter().enumerate().filter(|(_, host)| host.me.is_some_and(is_down));
        Some(down.map(|(number, _)| number).collect())
    }

    fn time(&self) -> u64 {
        self.time
    }

    fn note(&mut self, at: Option<usize>, seen: Seen) {
        Self::note(self, at, || seen);
    }

    fn stores(&self, at: usize, write: &Write) -> Option<bool> {
        Some(self.hosts[at].holds(write))
    }

    fn readable_writes(&self, members: &[usize]) -> BTreeSet<usize> {
        let hosts = || members.iter().map(|at| &self.hosts[*at]);
        let intact = hosts().filter_map(|host| host.documents());
        let readable = self.merges.combine(intact, hosts().flat_map(|host| &host.disk.set_aside));
        let is_readable =
            |write: &Write| write.is_shown_by(readable.get(&Entity::Node(write.node.clone()), &write.key));
        (0..self.writes.len()).filter(|number| is_readable(&self.writes[*number])).collect()
    }

    fn startup_error(&self, at: usize) -> Option<Vec<MemberName>> {
        self.hosts[at].startup_error()
    }

    fn is_up(&self, at: usize) -> bool {
        self.hosts[at].is_up()
    }

    fn life(&self, at: usize) -> u64 {
        self.hosts[at].life
    }

    /// A machine without a member has no process that could run.
    fn may_join(&self, at: usize) -> bool {
        !self.is_paused(at)
    }

    fn clock(&mut self, at: usize) -> Option<&mut Clock> {
        Some(&mut self.hosts[at].clock)
    }

    fn id(&self, at: usize) -> Option<MemberId> {
        self.hosts[at].me
    }

    fn is_linked(&self) -> bool {
        (0..self.hosts.len()).all(|at| self.network.linked(at).len() == self.hosts.len() - 1)
    }
}

impl World {
    pub(super) fn is_paused(&self, at: usize) -> bool {
        self.held[at].pauses > 0
    }

    /// Draws a new key. Each enrolment has its own.
    pub(super) fn new_key(&mut self) -> Fingerprint {
        self.keys_made += 1;
        Fingerprint(self.run.mix.bytes(Purpose::Identity, 1 << 40 | self.keys_made))
    }
}
