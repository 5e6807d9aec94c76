//! The daemon's event loop for one session: it passes events to the core and performs the core's effects in order.
//!
//! A session ends when the daemon stops or the member restarts in place.

mod address_check;
mod addresses;
mod batching;
mod boot_watch;
mod deadlines;
mod delegate;
mod departures;
mod discovery;
mod fault_watch;
mod history;
mod hooks;
mod joining;
pub(crate) mod maintenance;
mod network;
mod own_requests;
mod paced_run;
pub(crate) mod preflight;
mod requests;
mod restore_probes;
mod rights;
mod run_as_job;
mod saves;
mod setup;
mod timing;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use collective_api::{ActionResult, ErrorCode, EventKind, LoggedEvent, Refusal, Response};
use collective_config::Config;
use collective_core::core::{Core, Input, Output};
use collective_core::event::{
    EVERY_HOOK, Effect, Event, InitialState, Intent, Invocation, InvocationId, JoinId, MachineTrouble, RequestId,
    Ticket, Work,
};
use collective_core::life_cycle::{LifeCycle, Milestone, SeedIntent};
use collective_db::ReadHistory;
use collective_net::gossip::{Admission, Gossip, GossipConfig, GossipEvent, PeerTransport};
use collective_net::{CloseCode, Identity, Net, NetEvent};
use collective_nodes::secrets::MemberKey;
use collective_planner::lookups::streaming::Answer;
use collective_protocols::facts::Facts;
use collective_protocols::invite::JoinAnswer;
use collective_protocols::lease::{OldDisk, Stamp};
use collective_protocols::message::{Channel, Delivery, Hello};
use collective_store::{Report, Saver, Store, StoreError, StoredRecord};
use collective_types::identity::{Actor, Fingerprint, InviteId, SessionId};
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Timing;
use tokio::sync::{mpsc, oneshot, watch};

use self::address_check::AddressCheck;
use self::batching::Batching;
use self::discovery::{Discovery, DiscoveryEvent};
use self::history::HistoryWatch;
use self::hooks::Undecided;
use self::joining::QueuedJoin;
use self::maintenance::{LoopHandle, MaintenanceQuery};
use self::network::RouteWatch;
use self::restore_probes::RestoreProbes;
use super::auto_join::{self, AutoJoin};
use super::handler::PendingRequest;
use super::join_handshake::Enrolled;
use super::machine::{Invoker, Machine, Storage, random};
use super::maintenance::Records;
use super::state::{self, PendingJoin, State};
use crate::shutdown_timer;

/// How many network events may wait for the loop, and how many frames for gossip.
const QUEUE_MAX: usize = 4_096;
/// How long to wait before retrying a save that a full disk refused.
const SAVE_AGAIN: Duration = Duration::from_secs(1);
/// How long the loop may process events before it yields to the network tasks.
const YIELD_AFTER: Duration = Duration::from_millis(10);
/// How long the result of a last step may take to reach the job's driver.
const LAST_RESULTS_WITHIN: Duration = Duration::from_millis(100);
/// How long a stopping daemon waits for its last frames to be sent.
const CLOSE_AFTER: Duration = Duration::from_millis(150);

/// How a session ended.
#[derive(Debug)]
pub(super) enum Ended {
    /// The daemon was stopped.
    Stopped,
    /// Everything in this session is replaced or must be read again. The next one starts from this state.
    Restart(Box<State>),
}

/// An event for the loop from a task that the loop started.
#[derive(Debug)]
pub(super) enum LoopEvent {
    /// The store reports on saves.
    Store(Report),
    /// A task has an event for the core.
    Happened(Event),
    /// A task that serves a join stream waits for the answer on this channel.
    JoinOpen(JoinId, oneshot::Sender<JoinAnswer>),
    /// Another collective admitted this member, or refused it. Nobody waits for an automatic join.
    Enrolled(Result<Box<Enrolled>, Refusal>, Option<PendingJoin>),
    /// A server claims that this one was restored, on the connection with this TLS exporter value.
    RestoreProof { frame: Vec<u8>, exporter: [u8; 32], from: SocketAddr },
    /// Gossip ended and must restart.
    GossipAgain,
    /// An action has ended.
    InvocationDone(InvocationId, ActionResult),
    /// A request that a task has prepared, or that had to wait a moment.
    Asked(PendingRequest),
    /// A request has passed the read barrier, and its rights are still to be checked.
    CaughtUp(PendingRequest),
    /// The rights that are known here do not allow a request, which has not passed the read barrier yet.
    Denied(PendingRequest),
    /// A request is allowed. If it reads secrets, these are its nodes.
    Authorized(PendingRequest, Vec<NodeName>),
    /// A task sends a request on behalf of a client. Its rights are still to be checked.
    Received(PendingRequest),
    /// A request is allowed, and needs no further preflight checks.
    Checked(PendingRequest),
    /// A task of discovery has ended.
    Discovery(DiscoveryEvent),
    /// A task that maintains the history or the audit log needs data.
    Maintenance(MaintenanceQuery),
}

/// The event loop of one session, with everything that it owns.
#[derive(Debug)]
pub(super) struct EventLoop {
    core: Core,
    machine: Arc<dyn Machine>,
    /// Handed over when the session ends.
    storage: Option<(Box<dyn Storage>, Box<dyn Saver>)>,
    net: Arc<Net>,
    net_events: mpsc::Receiver<NetEvent>,
    /// The first message on each new link.
    hello: Arc<RwLock<Option<Hello>>>,
    gossip: Arc<Gossip>,
    /// The data that is needed to restart gossip.
    gossip_kit: GossipKit,
    gossip_in: mpsc::Sender<(Fingerprint, Bytes)>,
    gossip_events: mpsc::Receiver<GossipEvent>,
    /// Document frames, which wait until nothing more urgent is left. The network bounds their total size.
    bulk: VecDeque<(Fingerprint, Bytes)>,
    invoker: Box<dyn Invoker>,
    /// The digest of the settings from which the invoker has the shared actions and hooks.
    shared_digest: Option<[u8; 8]>,
    undecided: Vec<Undecided>,
    /// The facts to publish through gossip.
    facts: watch::Sender<Facts>,
    publisher: tokio::task::JoinHandle<()>,
    /// Watches this member's addresses, if they can change.
    address_watch: Option<tokio::task::JoinHandle<()>>,
    /// Reports the reachability of members to the core.
    route_watch: RouteWatch,
    loop_events: mpsc::UnboundedReceiver<LoopEvent>,
    to_loop: mpsc::UnboundedSender<LoopEvent>,
    batching: Batching,
    replies: BTreeMap<RequestId, oneshot::Sender<Answer>>,
    /// The requests in `replies` that change something for a client.
    watched_changes: Vec<RequestId>,
    paced_runs: paced_run::PacedRuns,
    join_replies: BTreeMap<JoinId, oneshot::Sender<JoinAnswer>>,
    /// Saves that a full disk refused, and all later ones, in order.
    held_back: BTreeMap<Ticket, Vec<StoredRecord>>,
    unsaved: BTreeMap<Ticket, Vec<StoredRecord>>,
    pending_join: Option<PendingJoin>,
    /// The request to join that waits for writes or for another attempt to end.
    queued_join: Option<QueuedJoin>,
    /// Whether the join request is answered on admission, without waiting for the data and the vote.
    answers_on_admission: bool,
    /// The invitation and the key of this member's last attempt to join.
    join_key: Option<(InviteId, Identity)>,
    /// This member's name according to its configuration or its host name.
    own_name: Option<MemberName>,
    /// Reads old changes of documents.
    read_history: Option<ReadHistory>,
    /// Copies old changes that this member lacks.
    history_watch: HistoryWatch,
    records: Option<Arc<Records>>,
    maintenance_tasks: Option<tokio::task::JoinSet<()>>,
    /// The configuration with which the daemon started.
    config: Config,
    /// The timing that the network and gossip use.
    timing: Timing,
    auto_join: AutoJoin,
    /// The milestone that was last passed to the store.
    saved_milestone: Milestone,
    restore_probes: RestoreProbes,
    /// The problems of this host, as last reported to the core.
    trouble: MachineTrouble,
    address_check: AddressCheck,
    boot_polls: setup::BootPolls,
    fault_watch: fault_watch::FaultWatch,
    discovery: Discovery,
    listen: SocketAddr,
    last_request: RequestId,
    last_join: JoinId,
    wake: tokio::time::Instant,
    save_again: Option<tokio::time::Instant>,
    /// How long events took since the loop last let other tasks run.
    worked: Duration,
    /// Why this session must end and another begin.
    restart_reason: Option<String>,
    halted: bool,
    fatal: Option<StoreError>,
}

impl EventLoop {
    /// Starts a session: opens the network and starts the core.
    ///
    /// # Errors
    /// When the address cannot be bound or the disk fails.
    pub(super) async fn begin(config: &Config, machine: Arc<dyn Machine>, state: State) -> anyhow::Result<Self> {
        let State { home, mut store, kept, identity, milestone, pending_join } = state;
        let salvage = crate::recover::salvage::at_start(&config.state_dir, store.as_mut(), &kept);
        let roster = kept.roster.context("the database has no member list")?;
        let me = kept.me.context("the database has no ID for this member")?;
        let incarnation = kept.incarnation;

        let hello = Arc::new(RwLock::new(None));
        let hello_out = hello.clone();
        let make_hello = move || encode_hello(hello_out.read().unwrap_or_else(PoisonError::into_inner).as_ref());
        let network = machine.network(config, identity.clone(), Arc::new(make_hello))?;
        let address = network.socket.local_addr()?;
        let (to_loop, loop_events) = mpsc::unbounded_channel();
        let reports = to_loop.clone();
        let report = move |report| drop(reports.send(LoopEvent::Store(report)));
        let saver = home.saver(store, Box::new(report))?;

        let fingerprint = identity.fingerprint();
        let cluster = roster.cluster;
        let timing = roster.timing;
        let interval = timing.gossip_interval();
        let secret = kept.member_secret.context("the database has no encryption key for secrets")?;
        // The actor contains it, which links each change to its audit record.
        let session = SessionId(random(machine.as_ref())?);
        let initial = InitialState {
            me,
            session,
            stamp: Stamp { incarnation, sequence: kept.sequence },
            fingerprint,
            roster,
            acceptor: kept.acceptor,
            invites: kept.invites,
            peers: kept.peers,
            documents: kept.documents,
            is_refilling: kept.is_refilling,
            salvage,
            awaits_first_sync: kept.awaits_first_sync,
            old_disk: OldDisk::in_generation(kept.old_disk_in),
            site_changes: kept.site_changes,
            logical_time: kept.logical_time,
            removed: kept.removed,
            addresses: addresses::at_start(config, address, machine.as_ref()),
            software: env!("CARGO_PKG_VERSION").to_owned(),
            seed: random(machine.as_ref())?,
            decoy: state::decoy(&identity),
            member_key: MemberKey::new(&secret),
            actor: Actor::new(me, session.0),
            intent: Intent { ideal_voters: config.ideal_voters, volunteer: config.volunteer, timing: config.timing() },
        };
        let seeds = match auto_join::read_token(config, machine.as_ref()) {
            Ok(token) if config.seeds.is_empty() || token.inviter == fingerprint => SeedIntent::Stay,
            Ok(_) => SeedIntent::Join,
            Err(_) => auto_join::intent_without_token(config, &initial.addresses),
        };
        let now = machine.now();
        let (mut core, effects) = Core::start_with(initial, LifeCycle::new(milestone, seeds, &secret), now);
        machine.session_started(&core);
        machine.after(&core, &effects, now);

        *hello.write().unwrap_or_else(PoisonError::into_inner) = Some(core.view().hello());
        let (net_in, net_events) = mpsc::channel(QUEUE_MAX);
        let resolver = network.resolver.clone();
        let net = Arc::new(Net::start(network, net_in)?);
        net.set_lease(timing.lease());
        net.look_at(auto_join::usable_seeds(&config.seeds));
        let may_move = config.advertise.is_some() || config.listen.len() > 1 || address.ip().is_unspecified();
        let address_watch = may_move.then(|| {
            tokio::spawn(addresses::watch(
                config.advertise.clone(),
                addresses::listening(config, address),
                machine.clone(),
                resolver,
                to_loop.clone(),
            ))
        });
        let (gossip_in, frames) = mpsc::channel(QUEUE_MAX);
        let (gossip_sender, gossip_events) = mpsc::channel(QUEUE_MAX);
        let admission = Admission::default();
        let outgoing = net.clone();
        let transport = PeerTransport::new(
            admission.clone(),
            move |to, bytes| outgoing.send(to, Channel::Gossip, Delivery::Datagram, bytes),
            frames,
        );
        let config_of_gossip = GossipConfig { cluster, me: fingerprint, generation: incarnation, interval, admission };
        let gossip = Arc::new(Gossip::start(config_of_gossip.clone(), &transport, gossip_sender.clone()).await?);
        let gossip_kit = GossipKit { config: config_of_gossip, transport, gossip_sender, is_due: false };
        let (facts, facts_out) = watch::channel(Facts::default());
        let publisher = tokio::spawn(publish(gossip.clone(), facts_out));

        let (invoker, read_history) = (machine.jobs(config), machine.past(config));
        let records = machine.records(config);
        let maintenance_tasks = records.as_ref().map(|records| records.start_tasks(LoopHandle(to_loop.clone())));
        if let Some(session) = machine.current_session() {
            session.set(LoopHandle(to_loop.clone()));
        }
        if let Some(at) = machine.restored_at(config) {
            core.apply(Input::Restored(at), machine.now());
        }
        let mut event_loop = Self {
            core,
            machine,
            storage: Some((home, saver)),
            net,
            net_events,
            hello,
            gossip,
            gossip_kit,
            gossip_in,
            gossip_events,
            bulk: VecDeque::new(),
            invoker,
            shared_digest: None,
            undecided: Vec::new(),
            facts,
            publisher,
            address_watch,
            route_watch: RouteWatch::new(),
            loop_events,
            to_loop,
            batching: Batching::default(),
            replies: BTreeMap::new(),
            watched_changes: Vec::new(),
            paced_runs: paced_run::PacedRuns::default(),
            join_replies: BTreeMap::new(),
            held_back: BTreeMap::new(),
            unsaved: BTreeMap::new(),
            pending_join,
            queued_join: None,
            answers_on_admission: false,
            join_key: None,
            own_name: Some(config.member_name()),
            read_history,
            history_watch: HistoryWatch::new(),
            records,
            maintenance_tasks,
            config: config.clone(),
            timing,
            auto_join: AutoJoin::new(config.seeds.clone(), tokio::time::Instant::now()),
            saved_milestone: milestone,
            restore_probes: RestoreProbes::new(identity),
            trouble: MachineTrouble::default(),
            address_check: AddressCheck::default(),
            boot_polls: setup::BootPolls::default(),
            fault_watch: fault_watch::FaultWatch::new(),
            discovery: Discovery::default(),
            listen: address,
            last_request: RequestId::default(),
            last_join: JoinId::default(),
            wake: tokio::time::Instant::now(),
            save_again: None,
            worked: Duration::ZERO,
            restart_reason: None,
            halted: false,
            fatal: None,
        };
        event_loop.warn_of_differing_profile();
        event_loop.perform(effects);
        Ok(event_loop)
    }

    /// Returns the UDP address of QUIC.
    pub(super) fn address(&self) -> SocketAddr {
        self.listen
    }

    /// Runs the session until the daemon is stopped or the member must restart: in another collective, with a new key,
    /// or because a document is broken.
    ///
    /// # Errors
    /// When the disk failed. After that, nothing in memory can be assumed to be on disk (fsyncgate).
    pub(super) async fn run(
        &mut self,
        requests: &mut mpsc::Receiver<PendingRequest>,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> anyhow::Result<Ended> {
        let mut stopping = false;
        // The deadline for stopping the core, while the shutdown waits for running job steps.
        let mut stop_at = None;
        let (mut was_asked, mut has_invocation_ended) = (false, false);
        // One timer serves all deadlines, because registering a timer costs as much as a small event.
        let mut timer = pin!(tokio::time::sleep_until(self.wake));
        loop {
            let deadline = self.deadlines(stopping).map(|(_, at)| at).fold(self.wake, Ord::min);
            if timer.deadline() != deadline {
                timer.as_mut().reset(deadline);
            }
            let queued_frames = self.bulk.len();

            // Requests and network events take turns: an overloaded member still answers, and requests delay no peer.
            let may_ask = !std::mem::take(&mut was_asked) || self.net_events.is_empty();
            // Completed invocations also alternate with network events: each may start the next one, and thousands may
            // fail in quick succession.
            let is_own_turn = !std::mem::take(&mut has_invocation_ended) || self.net_events.is_empty();
            tokio::select! {
                biased;
                () = &mut stop, if !stopping => {
                    stopping = true;
                    stop_at = self.begin_stop();
                }
                () = sleep_until_some(stop_at) => {
                    stop_at = None;
                    self.stop_core();
                }
                Some(event) = self.loop_events.recv(), if is_own_turn => {
                    has_invocation_ended = matches!(event, LoopEvent::InvocationDone(..));
                    if let Some(ended) = self.on_loop_event(event).await? {
                        return Ok(ended);
                    }
                }
                Some(asked) = requests.recv(), if may_ask => {
                    was_asked = true;
                    self.on_asked(asked);
                }
                Some(event) = self.net_events.recv() => self.on_net(event),
                Some(event) = self.gossip_events.recv() => self.on_gossip(event),
                () = &mut timer => self.on_deadline(stopping),
                // Last, so that no lease waits for documents, however many there are.
                () = tokio::task::yield_now(), if !self.bulk.is_empty() || self.may_write() => self.on_bulk(),
            }
            // The network has just run if it delivered a document frame, so no lease waits behind that one.
            self.complete_batch(requests, was_asked || self.bulk.len() > queued_frames);
            if self.worked >= YIELD_AFTER {
                // Yield to the network tasks on this thread, or lease responses would wait until the queue is empty.
                self.worked = Duration::ZERO;
                tokio::task::yield_now().await;
            }
            if stop_at.is_some() && !self.wind_down_jobs() {
                stop_at = stop_at.min(Some(tokio::time::Instant::now() + LAST_RESULTS_WITHIN));
            }
            self.begin_queued_join();
            self.answer_pending_join();
            self.follow_timing();
            self.start_gossip_again().await;
            if let Some(error) = self.fatal.take() {
                return Err(error.into());
            }
            if let Some(reason) = self.restart_reason.take()
                && !stopping
            {
                return self.restart(&reason, stop).await;
            }
            if self.halted {
                self.end().await?;
                return Ok(Ended::Stopped);
            }
        }
    }

    /// Lets no further step of a job start. Returns whether steps are still running.
    fn wind_down_jobs(&mut self) -> bool {
        matches!(self.core.apply(Input::WindDownJobs, self.machine.now()), Output::StepsUnfinished)
    }

    /// Stops the core, or returns a deadline if job steps must finish first. Killing a step would leave its outcome
    /// unknown.
    fn begin_stop(&mut self) -> Option<tokio::time::Instant> {
        if !self.wind_down_jobs() {
            self.stop_core();
            return None;
        }
        tracing::info!("waiting for the running steps of jobs before stopping");
        shutdown_timer::allow_for_steps();
        self.handle(Event::Wake);
        Some(tokio::time::Instant::now() + shutdown_timer::STEPS_WITHIN)
    }

    /// Lets the core hand over everything before this session ends.
    fn stop_core(&mut self) {
        self.invoker.member_stops();
        self.handle(Event::Stop);
    }

    /// Performs effects in the order given, except that replies come last.
    ///
    /// Tasks run in the order in which they are woken. So the next holder of a write lock need not wait until the
    /// clients of this turn have their responses.
    fn perform(&mut self, effects: Vec<Effect>) {
        self.share_definitions();
        self.invoker.note_roster(self.core.view().roster());
        let mut replies = Vec::new();
        let mut last_sent = None;
        for effect in effects {
            match effect {
                Effect::Save { ticket, records } => self.save(ticket, records),
                Effect::Send { to, message, delivery } => {
                    // A message for all members is encoded once.
                    let (message, frame) = last_sent.take().filter(|(last, _)| *last == message).unwrap_or_else(|| {
                        let frame = Bytes::from(message.encode());
                        (message, frame)
                    });
                    self.net.send(to, message.channel(), delivery, frame.clone());
                    last_sent = Some((message, frame));
                }
                Effect::Peers { peers, removed } => self.keep_links(peers, removed),
                Effect::WakeAt(at) => self.wake = self.machine.moment(at),
                Effect::Publish(facts) => drop(self.facts.send_replace(facts)),
                Effect::DialNow(peer) => self.net.dial_now(peer),
                Effect::Reply { id, response: Response::Log(log) } if !log.is_to_copy() => {
                    if let Some(answer) = self.replies.remove(&id) {
                        tokio::task::spawn_blocking(move || drop(answer.send(log.joined().into())));
                    }
                }
                Effect::Reply { id, response } => replies.push((id, response)),
                Effect::Plan { id, job: task } => self.plan(id, task),
                Effect::EncodeSnapshot(draft) => self.encode_snapshot(*draft),
                Effect::StreamResults { id, results } => self.reply(id, (*results).into()),
                Effect::AnswerJoin { id, answer } => {
                    if let Some(stream) = self.join_replies.remove(&id) {
                        let _ = stream.send(*answer);
                    }
                }
                Effect::Run { id, job: Invocation { work: Work::Answer { question }, node, .. }, until } => {
                    self.answer_member(id, node, *question, until);
                }
                Effect::Run { id, job: invocation, until } => {
                    let to_loop = self.to_loop.clone();
                    // Only a member on the roster runs actions, so it has a name.
                    let Some(me) = self.core.view().name() else { continue };
                    let done = move |result| drop(to_loop.send(LoopEvent::InvocationDone(id, result)));
                    self.invoker.run(id, invocation, me, until, Box::new(done));
                }
                Effect::Withdraw { id } => self.invoker.withdraw(id),
                Effect::Serve { id, service, until } => {
                    let to_loop = self.to_loop.clone();
                    let Some(me) = self.core.view().name() else { continue };
                    let on_change = move |news| drop(to_loop.send(LoopEvent::Happened(Event::Service { id, news })));
                    self.invoker.serve(id, service, me, until, Box::new(on_change));
                }
                Effect::Extend { id: EVERY_HOOK, .. } => {
                    self.invoker.extend_hooks(&|node| self.core.view().acts_until(node));
                }
                Effect::Extend { id, until } => self.invoker.extend(id, until),
                Effect::Cease { node } => self.invoker.cease(&node),
                Effect::Rename { names } => self.invoker.rename(&names),
                Effect::Happened { event, until } => {
                    log(&event);
                    if event.kind.is_about_member() {
                        self.await_hook_duty(&event);
                    }
                    self.invoker.happened(&event, self.core.view().name(), until);
                }
                Effect::SwitchIdentity { fingerprint } => self.switch_identity(fingerprint),
                Effect::Halt => self.halted = true,
            }
        }
        for (id, response) in replies {
            self.reply(id, response.into());
        }
        self.do_hook_duty();
        *self.hello.write().unwrap_or_else(PoisonError::into_inner) = Some(self.core.view().hello());
    }

    fn reply(&mut self, id: RequestId, answer: Answer) {
        if let Some(asker) = self.replies.remove(&id) {
            let _ = asker.send(answer);
        }
    }

    async fn on_loop_event(&mut self, event: LoopEvent) -> anyhow::Result<Option<Ended>> {
        match event {
            LoopEvent::Store(report) => self.on_store(report),
            LoopEvent::Happened(event) => self.handle(event),
            LoopEvent::GossipAgain => self.begin_gossip_again(),
            LoopEvent::JoinOpen(id, reply) => {
                self.join_replies.insert(id, reply);
            }
            LoopEvent::InvocationDone(id, result) => {
                self.invoker.forget(id);
                self.handle(Event::JobDone { id, result });
            }
            LoopEvent::Asked(asked) => self.on_request(asked),
            LoopEvent::Received(asked) => self.on_asked(asked),
            LoopEvent::Checked(asked) => self.on_checked(asked),
            LoopEvent::CaughtUp(asked) => self.check_rights(asked),
            LoopEvent::Denied(asked) => self.catch_up_first(asked),
            LoopEvent::Authorized(asked, nodes) => self.on_authorized(asked, nodes),
            LoopEvent::Discovery(event) => self.on_discovery_event(event),
            LoopEvent::Maintenance(query) => self.on_maintenance_query(query),
            LoopEvent::Enrolled(Ok(enrolled), pending) => {
                return self.enter(*enrolled, pending).await.map(|state| Some(Ended::Restart(Box::new(state))));
            }
            LoopEvent::Enrolled(Err(refusal), pending) => self.on_join_failed(refusal, pending),
            LoopEvent::RestoreProof { frame, exporter, from } => self.on_restore_proof(&frame, &exporter, from),
        }
        Ok(None)
    }

    /// Ends this session and reads the store again for the next one. If the disk is full, this waits for free space: a
    /// service manager gives up on a daemon that exits again and again.
    async fn restart(&mut self, reason: &str, mut stop: Pin<&mut impl Future<Output = ()>>) -> anyhow::Result<Ended> {
        tracing::warn!(reason, "restarting from the database on disk");
        self.stop_core();
        let (home, mut store) = self.end().await?;
        let mut is_full = false;
        let kept = loop {
            match state::read_for_next_session(store.as_mut(), Some(self.core.view().incarnation())) {
                Err(error) if matches!(error.downcast_ref(), Some(StoreError::Full { .. })) => {
                    if !std::mem::replace(&mut is_full, true) {
                        tracing::error!(%error, "the disk is full; waiting for free space");
                    }
                    self.machine.waits("free disk space");
                }
                kept => break kept?,
            }
            tokio::select! {
                biased;
                () = &mut stop => return Ok(Ended::Stopped),
                () = tokio::time::sleep(SAVE_AGAIN) => {}
            }
        };
        let state = State::resume(home, store, kept, self.saved_milestone)?;
        Ok(Ended::Restart(Box::new(state)))
    }

    /// Sends the remaining frames, closes the network, and returns the state for the next session.
    async fn end(&mut self) -> anyhow::Result<(Box<dyn Storage>, Box<dyn Store>)> {
        drop(self.maintenance_tasks.take());
        self.invoker.stop().await;
        tokio::time::sleep(CLOSE_AFTER).await;
        self.publisher.abort();
        if let Some(address_watch) = &self.address_watch {
            address_watch.abort();
        }
        self.history_watch.stop();
        self.restore_probes.tasks.shutdown().await;
        self.gossip.shutdown().await;
        self.net.shutdown(CloseCode::Shutdown, b"the daemon ended").await;
        let (home, saver) = self.storage.take().context("a session ends once")?;
        let store = saver.stop().context("the database thread died")?;
        Ok((home, store))
    }
}

/// The arguments with which gossip was started, for a restart.
#[derive(derive_more::Debug)]
#[debug("GossipKit({config:?})")]
struct GossipKit {
    config: GossipConfig,
    transport: PeerTransport,
    gossip_sender: mpsc::Sender<GossipEvent>,
    /// Whether gossip ended and restarts as soon as it has a new incarnation.
    is_due: bool,
}

/// Publishes the newest facts through gossip, and skips older ones that were not published yet.
async fn publish(gossip: Arc<Gossip>, mut facts: watch::Receiver<Facts>) {
    while facts.changed().await.is_ok() {
        let newest = facts.borrow_and_update().clone();
        gossip.publish(&newest).await;
    }
}

fn encode_hello(hello: Option<&Hello>) -> Vec<u8> {
    hello.and_then(|hello| minicbor::to_vec(hello).ok()).unwrap_or_default() // Encoding into a Vec cannot fail.
}

async fn sleep_until_some(at: Option<tokio::time::Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

fn internal(message: &str) -> Refusal {
    Refusal::new(ErrorCode::Internal, message, "see the daemon's log: journalctl -u collectived")
}

/// Writes an event to the log; as a warning if people must act on it.
fn log(event: &LoggedEvent) {
    let member = event.member.as_ref().map(tracing::field::display);
    let node = event.node.as_ref().map(tracing::field::display);
    match event.kind {
        EventKind::QuorumLost | EventKind::MemberDown | EventKind::VersionSkew | EventKind::DuplicateIdentity => {
            tracing::warn!(kind = ?event.kind, member, node, "{}", event.message);
        }
        EventKind::NetworkDown => tracing::warn!(kind = ?event.kind, member, "{}", event.message),
        EventKind::AttributeChanged | EventKind::ResyncStart | EventKind::ResyncDone | EventKind::ManagerChanged => {
            tracing::debug!(kind = ?event.kind, member, node, token = event.token, "{}", event.message);
        }
        _ => tracing::info!(kind = ?event.kind, member, node, "{}", event.message),
    }
}
