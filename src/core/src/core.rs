//! The state machine of one member: it consumes events and returns effects for the daemon to perform.
//!
//! ```text
//!   Input ──> apply: change state ──> end_batch: recompute derived state ──> Vec<Effect>
//!     ^──────────────┘ more events in the same batch, if they only concern values
//! ```
//!
//! An event changes state, and may reply and send messages; `update` derives the rest. The state is divided into
//! components. Each modifies only its own fields, reads the `Context`, and may call the components listed above it:
//!
//! | layer | component | responsibility |
//! |---|---|---|
//! | mesh | `peers` | which members are up, their addresses, and what this member publishes about itself |
//! | both | `calls` | remote calls to other members, and their outstanding responses |
//! | mesh | `leases` | whether this member has quorum, and its grants to others |
//! | mesh | `data` | the replicated database: writes and their acknowledgement |
//! | mesh | `membership` | roster changes: joins and votes |
//! | mesh | `ownership` | which nodes this member manages |
//! | operations | `operations` | what a manager does with its nodes: actions, services, node states and jobs |
//!
//! The mesh imports nothing from operations, so it can be read on its own. Start at `core/update.rs`.
//!
//! Queries are separate from commands. `queries` answers reads and plans writes from read-only views and snapshots.
//! Requests that change state are executed in `core/commands.rs`.
//!
//! The daemon performs the effects in the order given. Anything that must be durable before other members see it is
//! saved first, and sent when the `Saved` event of that save arrives.

// Code that only reads must take a `CoreView`.
#![cfg_attr(not(test), warn(clippy::needless_pass_by_ref_mut))]

mod adopt;
mod audit;
mod batch;
mod commands;
mod daemon_events;
mod input;
mod jobs;
mod planted_bugs;
mod receive;
mod site_standing;
mod standing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod transitions;
mod update;
mod wake;

use std::collections::BTreeMap;
use std::time::Duration;

use collective_db::Requester;
use collective_planner::jobs::record::JobName;
use collective_protocols::epoch::{Acceptor, Proposer};
use collective_protocols::invite::Invites;
use collective_protocols::record::Record;
use collective_protocols::swim::Swim;
use collective_types::time::{Instant, Now};
use rand_chacha::{ChaCha8Rng, ChaCha20Rng};
use rand_core::{Rng, SeedableRng};

use crate::calls::member_queries::MemberQueries;
use crate::calls::sync_evidence::SyncEvidence;
use crate::context::{Changed, Context, Dirty, Outbox};
use crate::core::audit::ChangeLog;
use crate::core::batch::EventBatch;
use crate::core::commands::Deferred;
use crate::core::commands::pipeline::Pipeline;
use crate::core::commands::sites::SiteChange;
use crate::core::jobs::Jobs;
use crate::core::wake::Derived;
use crate::data::Data;
use crate::data::data_keys::Keys;
use crate::event::{Effect, Event, InitialState, MachineTrouble};
use crate::leases::Leases;
use crate::leases::clocks::Clocks;
use crate::life_cycle::LifeCycle;
use crate::membership::Membership;
use crate::membership::joining::JoinConnection;
use crate::operations::actions::Actions;
use crate::operations::services::Services;
use crate::operations::states::States;
use crate::ownership::Ownership;
use crate::peers::Peers;
pub use crate::queries::status::inventory::AddressScan;
use crate::view::CoreView;

pub use crate::core::input::{Input, Output};
pub use crate::queries::stage::JoinPermit;
pub use collective_protocols::restore_proof::RestoreProbe;

/// One member as a state machine. See the module's documentation.
#[derive(Debug)]
pub struct Core {
    pub(super) cx: Context,
    pub(super) peers: Peers,
    pub(super) questions: MemberQueries,
    pub(super) sync_evidence: SyncEvidence,
    pub(super) leases: Leases,
    pub(super) data: Data,
    pub(super) membership: Membership,
    pub(super) ownership: Ownership,
    pub(super) actions: Actions,
    pub(super) services: Services,
    pub(super) states: States,
    /// Requests that arrived while this member waits for its first grants under a new roster.
    pub(super) deferred: Vec<Deferred>,
    /// Commands that depend on stored data, until they are answered.
    pipeline: Pipeline,
    jobs: Jobs,
    /// Requests that add or end a site, until the roster shows the result.
    site_changes: Vec<SiteChange>,
    /// The audit records of changes that are not written yet.
    log: ChangeLog,
    /// The problems of this host that keep it from taking part.
    pub(super) machine: MachineTrouble,
    /// Whether this member has stopped.
    halted: bool,
    /// Whether each skipped update is run anyway, to assert that it has no effect. Only tests enable this.
    checks_skipped_updates: bool,
    batch: EventBatch,
    derived: Derived,
    wake: Option<Instant>,
}

impl Core {
    /// Starts a member from the contents of its store, with all safety rules if `life` comes from [`LifeCycle::new`].
    ///
    /// Returns the member and its first effects: links to keep, facts to publish and the first wake-up.
    pub fn start_with(initial: InitialState, life: LifeCycle, now: Now) -> (Self, Vec<Effect>) {
        let InitialState { me, session, stamp, roster, peers, .. } = initial;
        let mut rng = ChaCha8Rng::from_seed(initial.seed);
        let proposer = Proposer::new(me, rng.next_u64());
        let swim = Swim::new(me, stamp.incarnation, roster.timing, initial.seed, now.boot);
        let keys = Keys::new(initial.member_key, ChaCha20Rng::from_seed(initial.seed));
        let public_key = keys.public();

        // R18: the logical clock must not start behind any stored change.
        let (clocks, mut clock) = Clocks::start(initial.logical_time, now);
        clock.observe(initial.documents.latest(), now.boot);

        let salvage = initial.is_refilling.then_some(initial.salvage);
        let mut core = Self {
            leases: Leases::new((me, session), &roster, &peers, initial.is_refilling, clocks, now.boot),
            peers: Peers::new(swim, peers),
            data: Data::new(initial.documents, initial.actor, salvage, keys, initial.site_changes),
            membership: Membership::new(
                (Acceptor::new(me, initial.acceptor, &roster), proposer, stamp.sequence),
                initial.fingerprint,
                initial.intent,
                Invites::restore(initial.decoy, initial.invites),
            ),
            ownership: Ownership::new(rng),
            actions: Actions::default(),
            services: Services::default(),
            states: States::default(),
            questions: MemberQueries::default(),
            sync_evidence: SyncEvidence::default(),
            deferred: Vec::new(),
            pipeline: Pipeline::default(),
            jobs: Jobs::default(),
            site_changes: Vec::new(),
            log: ChangeLog::default(),
            machine: MachineTrouble::default(),
            halted: false,
            checks_skipped_updates: false,
            batch: EventBatch::default(),
            derived: Derived::default(),
            wake: None,
            cx: Context {
                others_wait: false,
                now,
                clock,
                me,
                name: roster.member(me).map(|member| member.name.clone()),
                session,
                stamp,
                addresses: initial.addresses,
                names: Vec::new(),
                software: initial.software,
                public_key,
                files: [0; 8],
                setup: Default::default(),
                fitness: Default::default(),
                roster,
                is_autonomous: false,
                removed: initial.removed,
                life: LifeCycle { awaits_first_sync: initial.awaits_first_sync, ..life },
                stopping: None,
                links: BTreeMap::new(),
                relays: BTreeMap::new(),
                relayed: Default::default(),
                trouble: BTreeMap::new(),
                incompatible: BTreeMap::new(),
                discovered: Default::default(),
                requesters: BTreeMap::new(),
                changed: Changed { all: true, ..Changed::default() },
                out: Outbox::default(),
            },
        };

        // Restore what follows from the stored state: jobs to resume, a join to wait for, a rolled-back disk (R9).
        core.cx.out.changed_jobs =
            JobName::all(core.data.documents.values()).map(|job| job.as_claim().clone()).collect();
        core.cx.life.is_waiting = core.view().must_wait_to_join();
        core.leases.set_old_disk(initial.old_disk);
        if core.view().has_old_disk() {
            core.data.on_old_disk(&core.cx);
        }
        core.data.salvage(&mut core.cx);

        // Dial all members. This one starts isolated, and the first update sends its lease requests.
        let ids: Vec<_> = core.cx.roster.ids().collect();
        core.peers.swim.set_members(ids.into_iter(), now.boot);
        core.peers.update_links(&mut core.cx);
        let effects = core.finish(Dirty::All);
        (core, effects)
    }

    /// Returns a read-only view of the state. Every other method changes the member.
    pub fn view(&self) -> CoreView<'_> {
        let Self { cx, peers, leases, data, membership, ownership, machine, .. } = self;
        CoreView { cx, peers, leases, data, membership, ownership, machine }
    }

    /// Handles an event and returns how much of the derived state may have changed.
    ///
    /// Wake-ups, plain lease renewals and questions, which are most events, do not change it: the last result stays
    /// valid until the next due time.
    fn receive(&mut self, event: Event) -> Dirty {
        match event {
            Event::Wake => return Dirty::Nothing,
            Event::LinkUp { peer, address, hello } => self.on_link_up(peer, address, hello),
            Event::LinkDown { peer, reason } => self.on_link_down(peer, reason),
            Event::Removed { notice } => self.on_removed(notice),
            Event::Received { peer, message } => {
                // A frame may still arrive from a key that is no longer on the roster, or on a link that was refused.
                // It is ignored.
                if let Some(from) = self.cx.roster.by_fingerprint(peer).map(|member| member.id)
                    && !self.cx.incompatible.contains_key(&from)
                {
                    if self.peers.on_frame(&mut self.cx, from, &message) {
                        self.batch.mark_all_dirty();
                    }
                    return self.on_message(from, message);
                }
            }
            Event::Gossip { peer, facts } => self.on_gossip(peer, facts),
            Event::GossipEnded => self.membership.raise_incarnation(&mut self.cx),
            Event::Unreachable { peer, reason } => self.on_unreachable(peer, reason),
            Event::Addresses { addresses, names } => self.on_own_addresses(addresses, &names),
            Event::Networks(own) => {
                self.peers.networks.own = own;
                return Dirty::Nothing;
            }
            Event::Routes(routes) => {
                self.peers.on_routes(&mut self.cx, routes);
                return Dirty::Nothing;
            }
            Event::Saved { tickets } => tickets.into_iter().for_each(|ticket| self.on_saved(ticket)),
            Event::NotSaved { ticket, reason } => {
                self.cx.on_not_saved(ticket, &reason);
                self.data.barrier.release_answers(&mut self.cx);
            }
            Event::Request { id, request, requester, within_ms, entropy } => {
                if let Some(requester) = requester {
                    let requester = Requester { request: Some(id.0), ..requester };
                    self.log.on_request(&self.cx, id, &request, &requester);
                    self.cx.requesters.insert(id, requester);
                }
                let within = Duration::from_millis(within_ms);
                if self.found_on_request(id, &request, within) {
                    return Dirty::All;
                }
                if !self.on_request(id, request, within, entropy) {
                    return Dirty::Nothing;
                }
            }
            Event::Planned { id, plan } => self.on_planned(id, *plan.0),
            Event::SnapshotEncoded(encoded) => self.data.on_snapshot_encoded(&mut self.cx, *encoded),
            Event::Abandoned { id } => self.on_abandoned(id),
            Event::Machine { trouble } => {
                self.cx.files = trouble.files;
                self.cx.setup.clone_from(&trouble.setup);
                self.machine = trouble;
                return Dirty::Nothing;
            }
            Event::Past { shard, changes, mends } => {
                let snapshot = self.data.documents.backfill_history(shard, changes, mends);
                let repaired = mends.filter(|loss| *loss > 0).map(|loss| Record::PastMended { shard, loss });
                self.cx.save([Record::Snapshot(snapshot)].into_iter().chain(repaired).collect(), Vec::new());
                return Dirty::Nothing;
            }
            Event::PastLost { losses } => {
                losses.into_iter().for_each(|(shard, loss)| self.data.documents.record_history_loss(shard, loss));
                return Dirty::Nothing;
            }
            Event::JoinHello { id, hello } => {
                self.membership.read_invites(&self.cx, &self.data);
                self.membership.on_join_hello(&mut self.cx, id, hello);
            }
            Event::JoinProof { id, proof, peer, exporter, address } => {
                self.membership.read_invites(&self.cx, &self.data);
                let from = JoinConnection { peer, exporter, address };
                if self.membership.on_join_proof(&mut self.cx, &self.peers, &self.leases, id, proof, from) {
                    self.membership.add_joiner(&mut self.cx, &mut self.peers, &self.leases, &mut self.data, id);
                }
            }
            Event::JobDone { id, result } => {
                if let Some(result) = self.questions.on_invocation_done(&mut self.cx, id, result) {
                    self.actions.on_invocation_done(&mut self.cx, id, result, &mut self.states);
                }
            }
            Event::Service { id, news } => self.services.on_news(&self.cx, id, news, &mut self.states),
            Event::IdentityInUse { fingerprint } => self.membership.fingerprint = fingerprint,
            Event::Rotate { id, fingerprint } => self.on_rotate(id, fingerprint),
            Event::Stop => self.on_stop(),
        }
        Dirty::All
    }
}
