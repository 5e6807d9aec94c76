//! The write locks of the collective and of the sites, which let commands that read before they write take turns (R17).
//!
//! A lock is a claim on a reserved node name. So the lease protocol makes it exclusive, and it expires when its holder
//! fails or is partitioned (R4 to R7). `site.rs` describes the two ways to hold the lock of a site.
//!
//! ```text
//!   Free ─(the oldest command is here)─> Claimed ─(majority)─> Held ─(idle, or an older command elsewhere)─> Free
//!    ^────────── refused, or no majority within T/2 ──┘
//! ```
//! Members announce when their oldest command arrived, and the oldest of all goes first. That makes the lock fair, and
//! rarely lets two members claim it at once. Safety does not depend on the announcements.
//!
//! # Invariants
//!
//! - A command uses a lock only while a quorum confirms its claim (R5). The state `Held` alone is not enough.
//! - Commands take their locks in the order of [`LockName`], so they cannot deadlock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::Lock;
use collective_db::{JOB_PREFIX, LOCK_PREFIX, LogicalTime};
use collective_protocols::lease::{ClaimEvent, Holder, LockQueue, RefusalReason, Voter, site_lock};
use collective_protocols::message::Message;
use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Roster, SitePhase};
use collective_types::safeguards::SITE_LOCK;
use collective_types::time::Instant;

use crate::context::Context;
use crate::leases::Leases;

/// How long an idle holder keeps a lock that nobody waits for. A script's next command then needs no claim.
const LINGER: Duration = Duration::from_millis(20);
/// The wait after the first refused claim. It doubles with each further one, up to a lease round.
const BACKOFF: Duration = Duration::from_millis(2);

/// A write lock. Commands take their locks in this order, so no two wait for each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LockName {
    Site(SiteName),
    Nodes,
    Settings,
}

impl LockName {
    pub(crate) fn of_collective(lock: Lock) -> Self {
        if lock == Lock::Nodes { Self::Nodes } else { Self::Settings }
    }

    /// Returns the name under which members announce that they wait for it.
    fn queue(&self) -> NodeName {
        match self {
            Self::Site(site) => site_lock(site),
            Self::Nodes => reserved_name("nodes"),
            Self::Settings => reserved_name("settings"),
        }
    }

    fn of_queue(roster: &Roster, queue: &NodeName) -> Option<Self> {
        let sites = roster.sites().iter().map(|site| Self::Site(site.name.clone()));
        [Self::Nodes, Self::Settings].into_iter().chain(sites).find(|name| name.queue() == *queue)
    }

    /// Returns the name to claim. A member of a site may be a voter too, so its two kinds of claim have different
    /// names.
    fn claim(&self, is_at_site: bool) -> NodeName {
        match self {
            Self::Site(site) if !is_at_site => reserved_name(&format!("for-site.{site}")),
            _ => self.queue(),
        }
    }
}

/// Returns whether a claim is on a write lock, and not on a node or a job.
pub(super) fn is_write_lock(claim: &NodeName) -> bool {
    claim.as_str().starts_with(LOCK_PREFIX) && !claim.as_str().starts_with(JOB_PREFIX)
}

fn reserved_name(lock: &str) -> NodeName {
    NodeName::new(&format!("{LOCK_PREFIX}{lock}")).expect("a valid name")
}

/// The demand of this member's commands for one lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// When the oldest of these commands arrived.
    pub(crate) since: LogicalTime,
    /// Whether that command has taken the lock.
    pub(crate) has_begun: bool,
    /// See [`Locks::is_at_site`].
    pub(crate) is_at_site: bool,
}

/// The locks that a command needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Locks {
    /// In the order in which they are taken.
    pub(crate) names: Vec<LockName>,
    /// Whether the only lock is that of this member's site, and is claimed at the site's members instead of the voters.
    pub(crate) is_at_site: bool,
}

impl Locks {
    pub(crate) fn sites(&self) -> impl Iterator<Item = &SiteName> {
        self.names.iter().filter_map(|name| if let LockName::Site(site) = name { Some(site) } else { None })
    }

    /// Returns the sites whose members must promise not to take their lock.
    pub(crate) fn shared_sites(&self) -> impl Iterator<Item = &SiteName> {
        (!self.is_at_site).then(|| self.sites()).into_iter().flatten()
    }

    pub(crate) fn include_collective(&self) -> bool {
        matches!(self.names.last(), Some(LockName::Nodes | LockName::Settings))
    }

    /// Returns whether each of the sites is the only owner of its nodes, so that its lock is enough for them (R20).
    pub(crate) fn are_sites_active(&self, roster: &Roster) -> bool {
        self.sites().all(|name| roster.sites().get(name).is_some_and(|site| site.phase == SitePhase::Active))
    }
}

/// The locks under which a write runs.
#[derive(Clone, Debug)]
pub(crate) struct HeldLocks {
    pub(crate) locks: Locks,
    /// Since when it relies on the promises of the sites.
    pub(crate) since: Instant,
}

/// This member's view of one lock.
#[derive(Debug)]
pub(crate) struct WriteLock {
    name: LockName,
    /// The name that was claimed last, and whether at this member's site.
    node: NodeName,
    is_at_site: bool,
    state: State,
    /// How many claims in a row have failed.
    failures: u32,
    /// This member's place in the queue.
    own: Option<LogicalTime>,
    /// The place that the other members know, and when it was announced.
    announced: Option<(LogicalTime, Instant)>,
    /// The places of other members, and when each expires unless it is announced again.
    waiters: BTreeMap<MemberId, (LogicalTime, Instant)>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Free {
        claim_at: Instant,
    },
    Claimed {
        until: Instant,
    },
    Held {
        /// When the claim was last seen to have a majority, and when a command last used the lock.
        valid_at: Instant,
        used_at: Instant,
        /// Until when no command may begin, here or elsewhere.
        paused_until: Instant,
    },
}

impl WriteLock {
    fn new(name: LockName) -> Self {
        Self {
            node: name.queue(),
            name,
            is_at_site: false,
            state: State::Free { claim_at: Instant::ZERO },
            failures: 0,
            own: None,
            announced: None,
            waiters: BTreeMap::new(),
        }
    }

    fn is_idle(&self) -> bool {
        matches!(self.state, State::Free { .. }) && self.own.is_none() && self.waiters.is_empty()
    }

    /// Returns whether this member was granted the lock and has not lost it. The claim may lack a majority for a
    /// moment, as under a new roster. If the voters then confirm it again, nobody else has had the lock: its term is
    /// the highest.
    const fn is_granted(&self) -> bool {
        matches!(self.state, State::Held { .. })
    }

    /// Returns the other member that has waited longest, or holds the lock.
    fn first_waiter(&self) -> Option<MemberId> {
        self.waiters.iter().min_by_key(|(id, (since, _))| (*since, **id)).map(|(id, _)| *id)
    }

    /// Returns whether this member has the oldest command.
    fn is_next(&self, cx: &Context) -> bool {
        let is_older = |own| self.waiters.iter().all(|(id, (since, _))| (own, cx.me) < (*since, *id));
        self.own.is_some_and(is_older)
    }

    /// Claims, keeps or releases the lock, according to the demand here and the queue of the other members.
    fn update(&mut self, cx: &mut Context, holder: &mut Holder, voter: &Voter, demand: Option<Demand>) {
        let now = cx.now.boot;
        // A member that has failed must not block the queue.
        self.waiters.retain(|id, (_, expiry)| *expiry > now && cx.links.contains_key(id));
        self.own = demand.map(|demand| demand.since);
        if !matches!(self.state, State::Free { .. }) && !holder.is_claimed(&self.node) {
            // R12: quorum was lost, and all claims with it.
            self.state = State::Free { claim_at: now };
        }

        let is_next = self.is_next(cx);
        let is_at_site = demand.map_or(self.is_at_site, |demand| demand.is_at_site);
        // A claim of the other kind is of no use to the next command.
        let is_wanted = is_next && is_at_site == self.is_at_site;

        match &mut self.state {
            State::Free { claim_at } if is_next && *claim_at <= now => {
                self.is_at_site = is_at_site;
                self.node = self.name.claim(is_at_site);
                // A claim is pointless while this member's own voter knows another holder.
                if voter.holder(&self.node, now).is_none_or(|(id, ..)| id == cx.me) {
                    // The logical clock gives rising terms, without a record in the database.
                    holder.claim(self.node.clone(), cx.clock.tick(now).0, now);
                    self.state = State::Claimed { until: now + cx.roster.timing.lease() / 2 };
                }
            }
            // The claim has found no majority in time, or is no longer needed.
            State::Claimed { until } if *until <= now || !is_wanted => self.back_off(cx, holder),
            State::Free { .. } | State::Claimed { .. } => {}
            State::Held { valid_at, used_at, paused_until } => {
                if holder.acts(&cx.roster, &self.node, now) {
                    *valid_at = now;
                }
                let is_used = is_wanted || demand.is_some_and(|demand| demand.has_begun);
                if is_used {
                    *used_at = now;
                }
                // A new voter confirms the claim after its quiet time (R7).
                let is_lost = now.since(*valid_at) >= cx.roster.longest_timing().quiet() * 2;
                // An unused lock lingers only if nobody needs it, not even this member under the other kind of claim.
                let is_done = !is_used && (is_next || !self.waiters.is_empty() || *used_at + LINGER <= now);
                if is_lost || (is_done && *paused_until <= now) {
                    holder.release(&self.node, now);
                    // The wake-up for the next claim must lie ahead.
                    self.state = State::Free { claim_at: if is_next { now + BACKOFF } else { now } };
                }
            }
        }

        self.announce(cx);
    }

    /// Announces this member's place in the queue, if it has changed or is about to expire at the other members.
    fn announce(&mut self, cx: &mut Context) {
        // The holder's exact place matters only to members that wait, and those announce themselves.
        let is_uncontended = self.is_granted() && self.waiters.is_empty();
        let is_known = match self.announced {
            None => self.own.is_none(),
            Some((_, at)) if cx.now.boot.since(at) >= cx.roster.timing.lease() / 2 => false,
            Some((place, _)) => is_uncontended || self.own == Some(place),
        };
        if is_known {
            return;
        }
        self.announced = self.own.map(|since| (since, cx.now.boot));
        cx.broadcast(Message::LockQueue(LockQueue { lock: self.name.queue(), since: self.own }));
    }

    fn back_off(&mut self, cx: &Context, holder: &mut Holder) {
        debug_assert!(matches!(self.state, State::Claimed { .. }), "only an unconfirmed claim is withdrawn");
        holder.release(&self.node, cx.now.boot);
        let wait = (BACKOFF * 2_u32.pow(self.failures.min(12))).min(cx.roster.timing.renewal());
        // Members without a link miss each other's announcements, so jitter must break their ties.
        let spread = u32::from(cx.session.0[0].wrapping_mul(self.failures.to_le_bytes()[0] | 1));
        self.failures = self.failures.saturating_add(1);
        self.state = State::Free { claim_at: cx.now.boot + wait + wait * spread / 512 };
    }

    fn next_due(&self, cx: &Context) -> Option<Instant> {
        let own = self.announced.map(|(_, at)| at + cx.roster.timing.lease() / 2);
        let is_ahead = |due: &Instant| *due > cx.now.boot;
        let expiries = self.waiters.values().map(|(_, expiry)| *expiry);
        let waiter = if self.own.is_some() { expiries.filter(is_ahead).min() } else { None };
        let of_state = match self.state {
            State::Free { claim_at } => [self.own.map(|_| claim_at), None],
            State::Claimed { until } => [Some(until), None],
            State::Held { used_at, paused_until, .. } => {
                [self.own.is_none().then_some(used_at + LINGER), Some(paused_until)]
            }
        };
        of_state.into_iter().flatten().chain(own).chain(waiter).filter(is_ahead).min()
    }
}

impl Leases {
    /// Returns whether this member was granted a lock and has not lost it.
    pub(crate) fn is_granted(&self, name: &LockName) -> bool {
        self.locks.get(name).is_some_and(WriteLock::is_granted)
    }

    /// Returns the other member that has waited longest for a lock, or holds it.
    pub(crate) fn first_waiter(&self, name: &LockName) -> Option<MemberId> {
        self.locks.get(name)?.first_waiter()
    }

    /// Claims, keeps and releases the locks, and the promises of the sites that belong to them.
    pub(crate) fn update_locks(&mut self, cx: &mut Context, demands: &BTreeMap<LockName, Demand>) {
        for name in demands.keys() {
            self.locks.entry(name.clone()).or_insert_with(|| WriteLock::new(name.clone()));
        }
        let mut shared = BTreeSet::new();
        for (name, lock) in &mut self.locks {
            lock.update(cx, &mut self.holder, &self.voter, demands.get(name).copied());
            if let LockName::Site(site) = name
                && lock.is_granted()
                && !lock.is_at_site
            {
                shared.insert(site.clone());
            }
        }
        self.locks.retain(|_, lock| !lock.is_idle());
        self.update_shared_locks(cx, &shared);
    }

    /// Returns whether this member holds a command's locks at this moment (R5).
    pub(crate) fn holds_locks(&self, cx: &Context, held: &HeldLocks) -> bool {
        let is_valid = |lock: &WriteLock| lock.is_granted() && self.holder.acts(&cx.roster, &lock.node, cx.now.boot);
        held.locks.names.iter().all(|name| self.locks.get(name).is_some_and(is_valid)) && self.covers_sites(cx, held)
    }

    /// R20: returns whether no other owner can have changed the nodes of a command's sites since it took their locks.
    pub(crate) fn covers_sites(&self, cx: &Context, held: &HeldLocks) -> bool {
        (held.locks.include_collective() || held.locks.are_sites_active(&cx.roster))
            && self.shares_locks(cx, &held.locks, held.since)
    }

    /// Gives up the locks that the voters have granted, because that quorum is lost.
    pub(crate) fn release_collective_locks(&mut self, cx: &Context) {
        for lock in self.locks.values().filter(|lock| !lock.is_at_site) {
            self.holder.release(&lock.node, cx.now.boot);
        }
    }

    /// Gives up the lock that this member's site has granted, because that quorum is lost or has changed.
    pub(crate) fn release_site_lock(&mut self, cx: &Context) {
        for lock in self.locks.values().filter(|lock| lock.is_at_site) {
            self.holder.release(&lock.node, cx.now.boot);
        }
    }

    /// Returns whether the next command may begin. Its logical time must be before that of any command of the next
    /// holder, so the lock must remain this member's for as long as commands can be backdated (R18).
    pub(crate) fn may_use_lock(&self, cx: &Context, name: &LockName, is_at_site: bool) -> bool {
        let Some(lock) = self.locks.get(name) else { return false };
        matches!(lock.state, State::Held { paused_until, .. } if paused_until <= cx.now.boot)
            && lock.is_at_site == is_at_site
            && lock.is_next(cx)
            && self.holder.acts(&cx.roster, &lock.node, cx.now.boot + cx.backdating())
    }

    /// Keeps a lock unused after a write that was not confirmed, until all later commands have later logical times.
    pub(crate) fn pause_lock(&mut self, cx: &Context, name: &LockName) {
        if let Some(WriteLock { state: State::Held { paused_until, .. }, .. }) = self.locks.get_mut(name) {
            *paused_until = cx.now.boot + cx.backdating();
        }
    }

    pub(crate) fn on_lock_queue(&mut self, cx: &Context, from: MemberId, queue: &LockQueue) {
        let Some(name) = LockName::of_queue(&cx.roster, &queue.lock) else { return };
        // The queue alone would keep most commands apart, and so hide that a site's lock is not taken.
        if matches!(name, LockName::Site(_)) && !SITE_LOCK.forbids(true) {
            return;
        }
        let lock = self.locks.entry(name.clone()).or_insert_with(|| WriteLock::new(name));
        if let Some(since) = queue.since {
            lock.waiters.insert(from, (since, cx.now.boot + cx.roster.timing.lease()));
        } else {
            lock.waiters.remove(&from);
        }
    }

    /// Handles the result of a claim, and returns whether it was the claim of a lock or a job.
    pub(super) fn on_lock_claim(&mut self, cx: &mut Context, event: &ClaimEvent) -> bool {
        let node = event.node();
        if !node.as_str().starts_with(LOCK_PREFIX) {
            return false;
        }
        let now = cx.now.boot;
        // Terms come from the logical clock, so advancing it makes the next claim acceptable.
        if let ClaimEvent::Refused { reason: RefusalReason::StaleTerm { at_least }, .. } = event {
            cx.clock.observe(LogicalTime(*at_least), now);
        }
        let Some(lock) = self.locks.values_mut().find(|lock| lock.node == *node) else { return true };
        match (lock.state, event) {
            (State::Claimed { .. }, ClaimEvent::Confirmed { .. }) => {
                lock.failures = 0;
                lock.state = State::Held { valid_at: now, used_at: now, paused_until: now };
            }
            (State::Claimed { .. }, ClaimEvent::Refused { .. }) => lock.back_off(cx, &mut self.holder),
            _ => {}
        }
        true
    }

    /// Returns when a lock is next claimed, released or announced.
    pub(crate) fn locks_due(&self, cx: &Context) -> Option<Instant> {
        self.locks.values().filter_map(|lock| lock.next_due(cx)).chain(self.shared_locks_due()).min()
    }
}
