//! Simulated member processes: they start, crash and handle events, and their effects are performed in the order given.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use collective_api::{EventKind, Standing};
use collective_core::core::{Input, Output};
use collective_core::event::{Effect, Event, Ticket};
use collective_daemon::persist;
use collective_protocols::message::Message;
use collective_protocols::record::Record;
use collective_protocols::sync::SyncMessage;
use collective_types::identity::Fingerprint;
use collective_types::planted::PlantedBug;
use collective_types::time::Instant;

use super::{Due, World, budget, words};
use crate::allocations::measure;
use crate::check::{Rule, token_of};
use crate::fault::{Kind, MS};
use crate::host::Death;
use crate::member::name;
use crate::mix::Purpose;
use crate::release::Release;
use crate::runner::View as _;
use crate::trace::{Seen, seconds};

/// How long an ending daemon waits for its last frames to be sent, as in `daemon::event_loop`.
const FAREWELL: u64 = 150 * MS;
/// The longest time for which a batch of events stays open.
const TURN: u64 = 2 * MS;
/// The longest time that encoding a snapshot takes.
const ENCODING: u64 = 50 * MS;
/// How long it takes to replace a stopped process by another release.
const EXCHANGE: u64 = 300 * MS;
/// How often the daemon asks its host for faults.
const FAULT_POLL_INTERVAL: u64 = 250 * MS;

impl World {
    /// Starts a process, unless a fault keeps it down.
    pub(crate) fn boot(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let is_stuck = self.run.active.has(&Kind::FsyncError(at)) || self.run.active.has(&Kind::DiskFull(at));
        if host.is_up() || self.run.held[at].downs > 0 || host.me.is_none() || is_stuck {
            return;
        }
        if self.run.follows_hints && host.startup_error().is_some() {
            return self.tell(|| format!("{} refuses to start without its data", name(at)));
        }
        let is_next = self.run.active.has(&Kind::Upgrade(at));
        host.release = if is_next { Release::Next } else { Release::Todays };
        let (mix, time, planted) = (self.run.mix, self.time, self.run.planted);
        match catch_unwind(AssertUnwindSafe(|| host.boot(mix, at, time, planted))) {
            Ok(Ok(effects)) => {
                self.run.forget(at);
                self.received.forget(at);
                self.run.checker.started(at);
                self.seen_standing[at] = (Standing::Isolated, self.time);
                let (id, incarnation) = (self.hosts[at].me, self.hosts[at].disk.incarnation);
                self.note(Some(at), || Seen::Start {
                    id: id.map_or_else(String::new, |id| id.to_string()),
                    incarnation,
                });
                self.trace(at, b"boot", &[]);
                self.perform(at, effects);
                self.check(at);
                self.report_address_and_name(at);
            }
            Ok(Err(error)) => self.violate(Rule::NothingLost, format!("{} cannot start: {error:#}", name(at))),
            Err(panic) => {
                self.violate(Rule::NoPanic, format!("{} panicked at its start: {}", name(at), words(&*panic)));
            }
        }
    }

    /// Ends a process.
    pub(crate) fn die(&mut self, at: usize, death: Death) {
        if !self.hosts[at].is_up() {
            return;
        }
        // A fault may have scheduled a crash during its next effects.
        let death = self.hosts[at].pending_crash.take().map_or(death, |(_, death)| death);
        let pending = self.hosts[at].disk.pending();
        let survive = match death {
            Death::Power => 0,
            Death::Stopped => pending,
            Death::Killed | Death::Torn => self.run.mix.range(Purpose::Crash, self.queued, 0, pending as u64) as usize,
        };
        for peer in self.network.linked(at) {
            if let Some(link) = self.network.link(at, peer)
                && !death.is_power_loss()
                && self.run.active.passes(at, peer, self.time)
            {
                let delay = self.delay(at, peer);
                self.lose_later(delay, (peer, at), link, "the daemon ended");
            }
            self.drop_end(at, peer);
        }
        self.orphan(at);
        self.break_joins(at, death);
        self.sample_documents(at);
        if let Err(error) = self.hosts[at].die(survive) {
            self.violate(Rule::NothingLost, format!("the store of {} cannot be read: {error:#}", name(at)));
        }
        self.run.forget(at);
        self.note(Some(at), || Seen::End { how: death.word().to_owned() });
        self.watch(at);
        self.stop_services(at, None);
        self.invocations.retain(|(host, _), _| *host != at);
        if death.is_power_loss() {
            self.services.retain(|_, served| served.member != at);
            self.actions.retain(|_, action| action.member != at);
            self.hosts[at].clock.reboot(self.time);
        }
    }

    /// Passes an event to a core and performs the effects. A paused or busy process handles it later.
    pub(crate) fn handle(&mut self, at: usize, event: Event) {
        let host = &mut self.hosts[at];
        if !host.is_up() {
            return;
        }
        if self.run.held[at].pauses > 0 || host.is_busy {
            host.keep_for_later(event);
            return;
        }
        if let Some(busy) = self.take_in(at, event) {
            self.be_busy(at, busy);
        }
    }

    /// Passes an input to a core that is awake, and performs its effects.
    pub(super) fn apply(&mut self, at: usize, input: Input) -> Output {
        let now = self.hosts[at].now(self.time);
        let is_awake = self.is_awake(at);
        let output = match &mut self.hosts[at].core {
            Some(core) if is_awake => core.apply(input, now),
            _ => return Output::None,
        };
        self.handle(at, Event::Wake);
        output
    }

    /// Reports each change in the faults of the hosts to their cores, until the run ends.
    pub(super) fn poll_faults(&mut self) {
        for at in 0..self.hosts.len() {
            if !self.is_awake(at) {
                continue;
            }

            let latency = self.disk_latency(self.time, at);
            let host = &mut self.hosts[at];
            let has_delays = host.delays.update(host.now(self.time).boot, latency);
            if std::mem::replace(&mut host.has_delays, has_delays) != has_delays {
                self.apply(at, Input::DiskDelays(has_delays));
            }

            let faults = self.detected_faults(self.time, at);
            if self.is_awake(at) && faults != self.hosts[at].faults {
                self.hosts[at].faults.clone_from(&faults);
                self.apply(at, Input::Faults(faults));
            }
        }
        self.then(FAULT_POLL_INTERVAL, Self::poll_faults);
    }

    /// Handles the events that arrived while a process was paused or busy.
    pub(crate) fn handle_waiting(&mut self, at: usize) {
        for event in std::mem::take(&mut self.hosts[at].inbox) {
            self.handle(at, event);
        }
    }

    /// Passes an event to a core now. Returns for how long that keeps the process busy, in nanoseconds, if it does.
    fn take_in(&mut self, at: usize, event: Event) -> Option<u64> {
        self.cost = self.cost_of_event(&event);
        let sent = self.sent.bytes;
        self.decide(at, event);
        self.busy_for(at, self.cost, self.sent.bytes - sent)
    }

    fn decide(&mut self, at: usize, event: Event) {
        let may_share = self.hosts[at].core.as_ref().is_some_and(|core| core.view().may_share_batch(&event));
        if !may_share && self.hosts[at].is_batch_open {
            self.end_batch(at, "a shared turn", 0);
        }
        self.is_woken |= self.run.disturb_before(at, &event);
        match &event {
            Event::Received { message: Message::Sync(SyncMessage::Snapshot { more: false, .. }), .. } => {
                self.count("document merged");
            }
            Event::Wake | Event::Received { .. } | Event::Gossip { .. } => {}
            Event::Saved { tickets } => {
                for ticket in tickets {
                    self.trace(at, b"saved", &ticket.to_le_bytes());
                }
            }
            // The entropy is omitted, because it follows from the request's number.
            Event::Request { id, request, .. } => self.trace_words(at, b"request", &(id, request)),
            event => self.trace_words(at, b"event", event),
        }
        let host = &mut self.hosts[at];
        let now = host.now(self.time);
        if let Event::Received { peer, message: Message::LeaseAck(ack) } = &event
            && let Some((voter, sent)) = self.run.on_lease_ack(at, *peer, ack)
        {
            let sent = self.hosts[at].clock.when(Instant::from_nanos(sent));
            self.note(Some(at), || Seen::Granted { voter: voter.to_string(), sent: seconds(sent) });
        }
        let host = &mut self.hosts[at];
        let Some(core) = &mut host.core else { return };
        let kind = budget::kind_of(&event);
        let work = match catch_unwind(AssertUnwindSafe(|| budget::take_in(core, event, now))) {
            Ok(work) => work,
            Err(panic) => return self.violate(Rule::NoPanic, format!("{} panicked: {}", name(at), words(&*panic))),
        };
        let (was_open, life) = (std::mem::replace(&mut host.is_batch_open, true), host.life);
        if was_open {
            self.count("shared turn");
        }
        if !(may_share && self.run.shares_turns && self.run.mix.chance(Purpose::Turn, self.run.events, 800)) {
            return self.end_batch(at, kind, work);
        }
        self.charge(at, kind, work);
        if !was_open {
            // A wake-up is never batched. It ends the current batch, unless the process is paused or busy.
            self.then(self.run.mix.range(Purpose::Turn, !self.queued, 0, TURN), move |world| {
                if world.hosts[at].life == life && world.hosts[at].is_batch_open {
                    world.handle(at, Event::Wake);
                }
            });
        }
    }

    /// Ends a batch of events: lets the core compute their effects, and performs them. `kind` and `work` are those of
    /// the batch's last event.
    fn end_batch(&mut self, at: usize, kind: &str, work: u64) {
        let host = &mut self.hosts[at];
        host.is_batch_open = false;
        let now = host.now(self.time);
        let Some(core) = &mut host.core else { return };
        if self.run.checks_skipped_updates {
            core.check_skipped_updates();
        }
        core.apply(Input::Backlog(!host.inbox.is_empty()), now);
        let before = core.view().elections();
        let (decided, derived) = measure(|| catch_unwind(AssertUnwindSafe(|| core.end_batch(now))));
        let elections = core.view().elections() - before;
        self.charge(at, kind, work + derived);
        match decided {
            Ok(effects) => {
                self.cost += self.cost_of_effects(&effects, elections);
                self.perform(at, effects);
                self.check(at);
            }
            Err(panic) => self.violate(Rule::NoPanic, format!("{} panicked: {}", name(at), words(&*panic))),
        }
    }

    fn perform(&mut self, at: usize, effects: Vec<Effect>) {
        let pending_crash = self.hosts[at].pending_crash.take();
        for (number, effect) in effects.into_iter().enumerate() {
            if let Some((last, death)) = pending_crash
                && number >= last
            {
                self.count("crash between effects");
                self.die(at, death);
                return;
            }
            self.perform_one(at, effect);
        }
        if let Some((_, death)) = pending_crash {
            self.die(at, death);
        }
    }

    fn perform_one(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Send { to, ref message, delivery } => self.send(at, to, message, delivery),
            Effect::WakeAt(wish) => {
                let host = &mut self.hosts[at];
                let when = host.clock.when(wish).max(self.time);
                host.wake = Some(when);
                let life = host.life;
                self.at(when, Due::Wake { at, life });
            }
            Effect::Save { ticket, records } => self.save(at, ticket, records),
            effect => {
                self.trace_words(at, b"effect", &effect);
                self.perform_rare(at, effect);
            }
        }
    }

    fn perform_rare(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Publish(facts) => {
                self.run.on_published(self.time, at, facts.incarnation, self.hosts[at].disk.incarnation);
                let host = &mut self.hosts[at];
                host.published = host.release.facts(facts).map(|facts| self.received.publish(host.fingerprint, facts));
            }
            Effect::Peers { peers, removed } => {
                self.note_places(at, &peers);
                let keys: BTreeSet<_> = peers.into_iter().flat_map(|peer| peer.fingerprints).collect();
                self.hosts[at].peers = keys;
                self.hosts[at].removed = removed;
                self.close_unknown_links(at);
            }
            Effect::DialNow(peer) => {
                if let Some(peer) = self.host_of(peer) {
                    self.dial(at, peer);
                }
            }
            Effect::Reply { id, response } => self.on_reply(at, id, response),
            Effect::StreamResults { .. } => {}
            Effect::AnswerJoin { id, ref answer } => {
                self.is_woken |= self.run.disturb_after(at, &effect);
                self.on_answer_join(id, answer);
            }
            Effect::Happened { event, until } => {
                self.count(crate::trace::counted_as(event.kind));
                self.note(Some(at), || Seen::Event {
                    kind: format!("{:?}", event.kind),
                    message: event.message.clone(),
                });
                let token = event.token.as_deref().and_then(token_of);
                if let (EventKind::ManagerChanged, Some(_), Some(node), Some(token)) =
                    (event.kind, until, &event.node, token)
                {
                    self.run.checker.token(self.time, node.as_str(), at, token);
                }
            }
            Effect::Halt => {
                self.then_in_same_life(FAREWELL, at, move |world| {
                    world.die(at, Death::Stopped);
                    world.boot_later(EXCHANGE, at);
                });
            }
            Effect::Run { id, job: invocation, until } => self.invoke(at, id, invocation, until),
            Effect::Withdraw { id } => self.withdraw(at, id),
            Effect::Serve { id, service, until } => self.serve(at, id, service, until),
            Effect::Extend { id, until } => self.extend_invocation(at, id, until),
            Effect::Plan { id, job: task } => {
                let (life, takes) = (self.hosts[at].life, self.run.mix.range(Purpose::Turn, id.0, 0, TURN));
                self.then(takes, move |world| {
                    if let Some(plan) = task.run()
                        && world.hosts[at].life == life
                    {
                        world.handle(at, Event::Planned { id, plan });
                    }
                });
            }
            Effect::EncodeSnapshot(draft) => {
                let takes = self.run.mix.range(Purpose::Turn, self.queued, 0, ENCODING);
                self.then_in_same_life(takes, at, move |world| {
                    world.handle(at, Event::SnapshotEncoded(Box::new(draft.encode())));
                });
            }
            Effect::Rename { names } => self.rename(at, &names),
            Effect::Cease { node } => self.cease(at, &node),
            Effect::SwitchIdentity { fingerprint } => {
                self.then_in_same_life(FAREWELL, at, move |world| world.switch_identity(at, fingerprint));
            }
            _ => {}
        }
    }

    fn save(&mut self, at: usize, ticket: Ticket, records: Vec<Record>) {
        let mut records: Vec<_> = records.into_iter().flat_map(persist::encode).collect();
        self.merges.record_stored(&records);
        let host = &mut self.hosts[at];
        if let Some(milestone) = host.core.as_ref().map(|core| core.view().milestone())
            && std::mem::replace(&mut host.milestone, milestone) != milestone
        {
            records.push(persist::milestone(milestone));
        }
        self.trace_save(at, ticket, &records);
        let host = &mut self.hosts[at];
        let records = records.into_iter().map(|record| host.release.stored(record));
        host.disk.submit(ticket, records.collect());
        if self.planted.contains(PlantedBug::LyingDisk) {
            self.handle_later(0, at, Event::Saved { tickets: vec![ticket] });
        }
        self.sync(at);
    }

    /// Starts an fsync, unless one is running or there is nothing to save.
    pub(crate) fn sync(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if !host.disk.sync() {
            return;
        }
        let (life, delay) = (host.life, self.run.fsync_delay(at, host.disk.syncs, self.time));
        self.after(delay, Due::Durable { at, life });
    }

    /// Returns whether a disk refuses saves now. Notifies the process, or ends it, as the daemon would.
    pub(super) fn refuses_saves(&mut self, at: usize) -> bool {
        if self.run.active.has(&Kind::FsyncError(at)) {
            self.count("stopped by the disk");
            self.die(at, Death::Killed);
            return true;
        }
        if !self.run.active.has(&Kind::DiskFull(at)) {
            return false;
        }
        for ticket in self.hosts[at].disk.refuse() {
            self.count("save refused");
            self.handle(at, Event::NotSaved { ticket, reason: "no space left on device".to_owned() });
        }
        true
    }

    /// Keeps a slow processor busy with an event for a while.
    fn be_busy(&mut self, at: usize, nanos: u64) {
        let host = &mut self.hosts[at];
        if !host.is_up() {
            return;
        }
        host.is_busy = true;
        self.then_in_same_life(nanos, at, move |world| world.take_turn(at));
    }

    /// Takes the next event on a slow processor.
    fn take_turn(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if !host.is_busy || !host.is_up() {
            return;
        }
        if self.run.held[at].pauses > 0 {
            // Waiting events are handled when the process resumes.
            host.is_busy = false;
            return;
        }
        let Some(event) = host.next_event() else {
            host.is_busy = false;
            return;
        };
        match self.take_in(at, event) {
            Some(busy) => self.be_busy(at, busy),
            None => {
                self.hosts[at].is_busy = false;
                self.handle_waiting(at);
            }
        }
    }

    /// Switches a member to a new key. The endpoint is bound to the old key, so the member restarts, as in the daemon.
    fn switch_identity(&mut self, at: usize, fingerprint: Fingerprint) {
        if !self.hosts[at].is_up() {
            return;
        }
        self.count("key switched");
        self.die(at, Death::Stopped);
        let old = std::mem::replace(&mut self.hosts[at].fingerprint, fingerprint);
        self.hosts[at].former.push(old);
        self.boot_later(50 * MS, at);
    }

    pub(super) fn host_of(&mut self, key: Fingerprint) -> Option<usize> {
        if let Some(at) = self.keys.get(&key).copied().filter(|at| self.hosts[*at].has_key(key) && !self.has_clones) {
            return Some(at);
        }
        let at = self.hosts.iter().position(|host| host.has_key(key))?;
        self.keys.insert(key, at);
        Some(at)
    }
}
