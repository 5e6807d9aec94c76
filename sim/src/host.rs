//! One simulated host at level `core`: its clock, its disk, and the member's process that runs on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use collective_api::ErrorCode;
use collective_core::core::Core;
use collective_core::event::{Effect, Event, InitialState};
use collective_core::life_cycle::{LifeCycle, Milestone, SeedIntent};
use collective_daemon::persist::Restored;
use collective_daemon::recover;
use collective_db::{Documents, Entity};
use collective_nodes::secrets::MemberKey;
use collective_protocols::facts::Facts;
use collective_protocols::fitness::{DiskDelays, Faults};
use collective_protocols::key_mismatch::KeyMismatch;
use collective_protocols::lease::{OldDisk, Stamp};
use collective_protocols::message::Message;
use collective_store::StoredRecord;
use collective_types::identity::{Actor, Fingerprint, MemberId, SessionId};
use collective_types::invite_token::{InviteToken, Seed};
use collective_types::name::MemberName;
use collective_types::planted::Planted;
use collective_types::time::Now;

use crate::clock::Clock;
use crate::disk::{Disk, IsLost};
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::release::Release;
use crate::workload::Write;

/// After how many bytes of changes a simulated member stores a document without its history, at least and at most.
const SNAPSHOT_BYTES: (u64, u64) = (1, 3_000);
/// How many events may wait for a paused or busy process before gossip and wake-ups are dropped.
const INBOX_MAX: usize = 2_000;

/// One simulated host.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) name: MemberName,
    pub(crate) fingerprint: Fingerprint,
    /// Its earlier keys.
    pub(crate) former: Vec<Fingerprint>,
    pub(crate) address: SocketAddr,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    /// The id of its enrolment, once it was let in.
    pub(crate) me: Option<MemberId>,
    /// How many times its process was started.
    pub(crate) life: u64,
    /// The core of the process, while it runs.
    pub(crate) core: Option<Core>,
    /// The contents of the disk, while the process does not run.
    kept: Option<Restored>,
    /// Events that arrived while the process was paused or busy.
    pub(crate) inbox: VecDeque<Event>,
    /// Whether its core has handled events whose effects it has not emitted yet.
    pub(crate) is_batch_open: bool,
    /// Whether a slow processor is busy, so that events must wait.
    pub(crate) is_busy: bool,
    /// The enrolments whose disks were lost or damaged, with the documents on them.
    lost: Vec<(MemberId, Documents)>,
    /// The release that the process runs.
    pub(crate) release: Release,
    /// The true time of the core's next wake-up.
    pub(crate) wake: Option<u64>,
    /// The facts that it publishes by gossip.
    pub(crate) published: Option<Publication>,
    /// The keys of the members that it links to.
    pub(crate) peers: BTreeSet<Fingerprint>,
    /// The keys of removed members, with the notice for each.
    pub(crate) removed: BTreeMap<Fingerprint, String>,
    /// The token with which it joins its seeds, if it is configured to.
    pub(crate) token: Option<InviteToken>,
    /// The last milestone that the process has submitted to its disk.
    pub(crate) milestone: Milestone,
    /// The failed handshakes that its core knows of.
    pub(crate) mismatches: Vec<KeyMismatch>,
    /// The faults of the host that its core knows of.
    pub(crate) faults: Faults,
    /// The delays of its disk, and whether its core knows of a recent one.
    pub(crate) delays: DiskDelays,
    pub(crate) has_delays: bool,
    /// The process crashes at this effect of its next event, in this way.
    pub(crate) pending_crash: Option<(usize, Death)>,
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Death {
    /// It was killed. Its peers notice at their first packet to it.
    Killed,
    /// Its machine lost power.
    Power,
    /// Its machine lost power during a write: some of the queued saves are on the disk.
    Torn,
    /// It stopped cleanly and notified its peers.
    Stopped,
}

impl Death {
    /// Returns a description for users.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::Power => "power lost",
            Self::Torn => "power lost in the middle of a write",
            Self::Stopped => "stopped",
        }
    }

    /// Returns whether the machine lost power.
    pub(crate) fn is_power_loss(self) -> bool {
        matches!(self, Self::Power | Self::Torn)
    }
}

impl Host {
    pub(crate) fn new(mix: Mix, number: usize, drift_ppm: Option<i64>) -> Self {
        Self {
            name: MemberName::new(&name(number)).expect("the scenario has valid names"),
            fingerprint: Fingerprint(mix.bytes(Purpose::Identity, number as u64)),
            former: Vec::new(),
            address: SocketAddr::from(([10, 0, (number / 250) as u8, (number % 250) as u8 + 1], 4747)),
            clock: Clock::draw(mix, number, drift_ppm),
            disk: Disk::default(),
            me: None,
            life: 0,
            core: None,
            kept: None,
            inbox: VecDeque::new(),
            is_batch_open: false,
            is_busy: false,
            lost: Vec::new(),
            release: Release::default(),
            wake: None,
            published: None,
            peers: BTreeSet::new(),
            removed: BTreeMap::new(),
            token: None,
            milestone: Milestone::Created,
            mismatches: Vec::new(),
            faults: Faults::new(),
            delays: DiskDelays::default(),
            has_delays: false,
            pending_crash: None,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.core.is_some()
    }

    /// Returns whether the host uses this key or used it before.
    pub(crate) fn has_key(&self, key: Fingerprint) -> bool {
        self.fingerprint == key || self.former.contains(&key)
    }

    /// Returns the durable documents, whether or not the process runs.
    pub(crate) fn documents(&self) -> Option<&Documents> {
        self.core
            .as_ref()
            .map(|core| core.view().documents())
            .or_else(|| self.kept.as_ref().map(|kept| &kept.documents))
    }

    /// Returns what the host holds for a write, whether or not the process runs.
    pub(crate) fn value_of(&self, write: &Write) -> Option<&str> {
        self.documents()?.get(&Entity::Node(write.node.clone()), &write.key)
    }

    /// Returns whether the host holds a write, whether or not the process runs.
    pub(crate) fn holds(&self, write: &Write) -> bool {
        write.is_shown_by(self.value_of(write))
    }

    /// Returns the enrolments that hold a write durably. An enrolment with a lost disk still counts: it never votes
    /// again, or only with the data of the others, so every majority needs the other members that hold the value.
    pub(crate) fn holders(&self, write: &Write) -> impl Iterator<Item = MemberId> {
        let entity = Entity::Node(write.node.clone());
        let now = self.me.zip(self.documents()).into_iter();
        let before = self.lost.iter().map(|(me, documents)| (*me, documents));
        let holds = move |documents: &Documents| write.is_shown_by(documents.get(&entity, &write.key));
        now.chain(before).filter(move |(_, documents)| holds(documents)).map(|(me, _)| me)
    }

    /// Starts the process from the contents of the disk, as the daemon does.
    pub(crate) fn boot(&mut self, mix: Mix, number: usize, time: u64, planted: Planted) -> anyhow::Result<Vec<Effect>> {
        let kept = match self.kept.take() {
            Some(kept) => kept,
            None => self.disk.load()?,
        };
        self.life += 1;
        let me = kept.me.ok_or_else(|| anyhow::anyhow!("a disk without an enrolment"))?;
        let roster = kept.roster.ok_or_else(|| anyhow::anyhow!("a disk without a roster"))?;
        anyhow::ensure!(kept.damage.is_empty(), "the disk is damaged: {:?}", kept.damage);
        let incarnation = kept.incarnation + 1;
        let records = [StoredRecord::Incarnation(incarnation)].into_iter().chain(self.release.own_record());
        self.disk.commit(&records.collect::<Vec<_>>());
        let mix = mix.fork(Purpose::Start, (number as u64) << 32 | self.life);
        let mut documents = kept.documents;
        // Much more often than the daemon does, so that members forget changes during every fault.
        documents.snapshot_after(mix.range(Purpose::Start, 5, SNAPSHOT_BYTES.0, SNAPSHOT_BYTES.1) as usize);
        // The same at every start, as if it were on the disk.
        let secret = std::array::from_fn(|index| me.0[index % me.0.len()]);
        let birth = InitialState {
            me,
            session: SessionId(mix.bytes(Purpose::Start, 1)),
            stamp: Stamp { incarnation, sequence: kept.sequence },
            fingerprint: self.fingerprint,
            roster,
            acceptor: kept.acceptor,
            invites: kept.invites,
            peers: kept.peers,
            documents,
            is_refilling: kept.is_refilling,
            salvage: if kept.is_refilling { self.disk.salvage() } else { Default::default() },
            awaits_first_sync: kept.awaits_first_sync,
            old_disk: OldDisk::in_generation(kept.old_disk_in),
            site_changes: kept.site_changes,
            logical_time: kept.logical_time,
            removed: kept.removed,
            addresses: vec![self.address],
            software: self.release.software().to_owned(),
            seed: mix.bytes(Purpose::Start, 2),
            decoy: Seed::new(mix.bytes(Purpose::Start, 3)),
            member_key: MemberKey::new(&secret),
            actor: Actor::new(me, mix.bytes(Purpose::Start, 4)),
            intent: Default::default(),
        };
        planted.in_thread();
        self.milestone = self.disk.milestone()?;
        self.mismatches.clear();
        self.faults.clear();
        self.delays = DiskDelays::default();
        self.has_delays = false;
        let seeds = if self.token.is_some() { SeedIntent::Join } else { SeedIntent::Stay };
        let life = LifeCycle::new(self.milestone, seeds, &secret);
        let (core, effects) = Core::start_with(birth, life, self.clock.now(time));
        self.core = Some(core);
        self.me = Some(me);
        Ok(effects)
    }

    /// Ends the process. The first `survive` queued saves still become durable.
    pub(crate) fn die(&mut self, survive: usize) -> anyhow::Result<()> {
        self.core = None;
        self.disk.crash(survive);
        self.kept = Some(self.disk.load()?);
        self.inbox.clear();
        self.is_batch_open = false;
        self.is_busy = false;
        self.wake = None;
        self.published = None;
        self.pending_crash = None;
        self.peers.clear();
        self.removed.clear();
        Ok(())
    }

    /// R11: recovers the collective with the members in `keep`, on the disk of a process that does not run. Returns the
    /// records that this has stored.
    pub(crate) fn recover(&mut self, keep: &str, time: u64) -> anyhow::Result<Result<Vec<StoredRecord>, ErrorCode>> {
        let mut kept = self.disk.load()?;
        let mut records = Vec::new();
        if let (true, Some(roster)) = (kept.has_lost_data(), &kept.roster) {
            records = recover::salvage::apply_offline(self.disk.salvage(), roster, &mut kept.documents);
        }
        match recover::plan(&mut kept, keep, self.clock.now(time).wall) {
            Ok(recovery) => records.extend(recovery.records),
            Err(refusal) => return Ok(Err(refusal.code)),
        }

        self.disk.commit(&records);
        // The damaged files are kept for the administrator, but never read again.
        self.disk.set_aside.clear();
        self.kept = Some(self.disk.load()?);
        Ok(Ok(records))
    }

    /// Returns the members to keep in the recovery that the daemon names, if it refuses to start without its data.
    pub(crate) fn startup_error(&self) -> Option<Vec<MemberName>> {
        let kept = self.kept.as_ref().filter(|kept| kept.has_lost_data() && !recover::can_be_refilled(kept))?;
        kept.roster.as_ref().map(recover::kept_as_last_resort)
    }

    /// Sets the disk aside, and continues with an empty one and a new key.
    pub(crate) fn forget_everything(&mut self, key: Fingerprint) {
        self.lost.extend(self.me.zip(self.documents().cloned()));
        self.disk = self.disk.emptied();
        self.kept = None;
        self.me = None;
        self.former.clear();
        self.fingerprint = key;
    }

    /// Destroys some records of a member that is down. Returns false if there is no member, or if its daemon would
    /// refuse to start and nobody would react to that.
    pub(crate) fn damage(&mut self, is_lost: IsLost<'_>, follows_hints: bool) -> anyhow::Result<bool> {
        let Some(kept) = self.kept.as_ref().filter(|kept| kept.roster.is_some()) else { return Ok(false) };
        if !follows_hints && !recover::can_be_refilled(kept) {
            return Ok(false);
        }
        self.lost.extend(self.me.zip(self.documents().cloned()));
        self.disk = self.disk.damaged(is_lost)?;
        self.kept = Some(self.disk.load()?);
        Ok(true)
    }

    /// Returns whether a member that is down has noted changes of its site that the collective has not confirmed.
    pub(crate) fn has_site_changes(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.site_changes.is_some())
    }

    /// Replaces the disk and the key of a machine that is down.
    pub(crate) fn put_back(&mut self, disk: Disk, key: Fingerprint) -> anyhow::Result<()> {
        self.disk = disk;
        self.fingerprint = key;
        let kept = self.disk.load()?;
        self.me = kept.me;
        // If a member returns with an old disk, only the contents of that disk count.
        self.lost.retain(|(me, _)| Some(*me) != kept.me);
        self.kept = Some(kept);
        Ok(())
    }

    pub(crate) fn now(&self, time: u64) -> Now {
        self.clock.now(time)
    }

    /// Takes the next event that waits. Documents come last, as in the daemon, unless their link has ended since.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        let is_bulk = |event: &Event| matches!(event, Event::Received { message: Message::Sync(_), .. });
        let event = self.inbox.iter().position(|event| !is_bulk(event)).and_then(|at| self.inbox.remove(at));
        if let Some(Event::LinkDown { peer: gone, .. }) = &event {
            self.inbox
                .retain(|event| !is_bulk(event) || !matches!(event, Event::Received { peer, .. } if peer == gone));
        }
        event.or_else(|| self.inbox.pop_front())
    }

    /// Queues an event until the process can handle it.
    pub(crate) fn keep_for_later(&mut self, event: Event) {
        if self.inbox.len() < INBOX_MAX || !matches!(event, Event::Gossip { .. } | Event::Wake) {
            self.inbox.push_back(event);
        }
    }
}

/// The facts that a member publishes, with a number that rises with each publication.
#[derive(Clone, Debug)]
pub(crate) struct Publication {
    /// The key under which the facts were published. The member may have another key when they arrive.
    pub(crate) by: Fingerprint,
    pub(crate) number: u64,
    pub(crate) facts: Arc<Facts>,
}
