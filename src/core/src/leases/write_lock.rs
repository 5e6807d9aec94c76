//! The write locks of the collective and of this member's site, which let commands that read before they write run one at a time (R17).
//!
//! A lock is a claim on a reserved node name. So the lease protocol makes it exclusive, and it expires when its holder
//! fails or is cut off (R4 to R7).
//!
//! ```text
//!   Free ─(the oldest command is here)─> Claimed ─(majority)─> Held ─(idle, or an older command elsewhere)─> Free
//!    ^────────── refused, or no majority within T/2 ──┘
//! ```
//! Members announce when their oldest command arrived, and the oldest of all goes first. That makes the lock fair, and
//! rarely lets two members claim it at once. Safety does not depend on the announcements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::Lock;
use collective_db::{LOCK_PREFIX, LogicalTime};
use collective_protocols::lease::{ClaimEvent, Holder, LockQueue, RefusalReason, Voter, site_lock};
use collective_protocols::message::Message;
use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::Roster;
use collective_types::time::Instant;

use crate::context::Context;
use crate::leases::Leases;

/// How long an idle holder keeps a lock that nobody waits for. A script's next command then needs no claim.
const LINGER: Duration = Duration::from_millis(20);
/// The wait after the first refused claim. It doubles with each further one, up to a lease round.
const BACKOFF: Duration = Duration::from_millis(2);

/// What the commands of this member need of a lock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    /// When the oldest of them arrived.
    pub(crate) since: LogicalTime,
    /// Whether that one has begun.
    pub(crate) has_begun: bool,
}

/// The locks under which a command runs.
#[derive(Clone, Debug)]
pub(crate) struct HeldLocks {
    pub(crate) lock: Lock,
    /// The sites whose locks it shares, and since when it relies on that.
    pub(crate) sites: BTreeSet<SiteName>,
    pub(crate) since: Instant,
}

/// This member's view of one lock.
#[derive(Debug)]
pub(crate) struct WriteLock {
    /// The name that is claimed.
    node: NodeName,
    state: State,
    /// How many claims in a row have failed.
    failures: u32,
    /// This member's place in the queue, and when it was last announced.
    own: Option<(LogicalTime, Instant)>,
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
    pub(super) fn of_collective(name: &str) -> Self {
        Self::new(NodeName::new(&format!("{LOCK_PREFIX}{name}")).expect("a valid name"))
    }

    /// Returns the lock of a member's site. Without a site, no command uses it.
    pub(super) fn of_site(roster: &Roster, me: MemberId) -> Self {
        roster
            .sites()
            .of_member(me)
            .map_or_else(|| Self::of_collective("unused"), |site| Self::new(site_lock(&site.name)))
    }

    fn new(node: NodeName) -> Self {
        Self { node, state: State::Free { claim_at: Instant::ZERO }, failures: 0, own: None, waiters: BTreeMap::new() }
    }

    /// Returns whether this member was granted the lock and has not lost it. The claim may lack a majority for a moment,
    /// as under a new roster. If the voters then confirm it again, nobody else has had the lock: its term is the highest.
    pub(crate) const fn is_granted(&self) -> bool {
        matches!(self.state, State::Held { .. })
    }

    /// Returns the other member that has waited longest, or holds the lock.
    pub(crate) fn first_waiter(&self) -> Option<MemberId> {
        self.waiters.iter().min_by_key(|(id, (since, _))| (*since, **id)).map(|(id, _)| *id)
    }

    /// Returns whether this member has the oldest command.
    fn is_next(&self, cx: &Context) -> bool {
        let is_older = |own| self.waiters.iter().all(|(id, (since, _))| (own, cx.me) < (*since, *id));
        self.own.is_some_and(|(own, _)| is_older(own))
    }

    fn update(&mut self, cx: &mut Context, holder: &mut Holder, voter: &Voter, demand: Option<Demand>) {
        let now = cx.now.boot;
        self.waiters.retain(|id, (_, expiry)| *expiry > now && cx.links.contains_key(id));
        self.announce(cx, demand.map(|demand| demand.since));
        if !matches!(self.state, State::Free { .. }) && !holder.is_claimed(&self.node) {
            // R12: quorum was lost, and all claims with it.
            self.state = State::Free { claim_at: now };
        }
        let is_next = self.is_next(cx);
        match &mut self.state {
            State::Free { claim_at } => {
                let is_free = || voter.holder(&self.node, now).is_none_or(|(id, ..)| id == cx.me);
                if is_next && *claim_at <= now && is_free() {
                    // The logical clock gives rising terms, without a record in the database.
                    holder.claim(self.node.clone(), cx.clock.tick(now).0, now);
                    self.state = State::Claimed { until: now + cx.roster.timing.lease() / 2 };
                }
            }
            State::Claimed { until } if *until <= now || !is_next => self.back_off(cx, holder),
            State::Claimed { .. } => {}
            State::Held { valid_at, used_at, paused_until } => {
                if holder.acts(&cx.roster, &self.node, now) {
                    *valid_at = now;
                }
                let is_used = is_next || demand.is_some_and(|demand| demand.has_begun);
                if is_used {
                    *used_at = now;
                }
                // A new voter confirms the claim after its quiet time (R7).
                let is_lost = now.since(*valid_at) >= cx.roster.longest_timing().quiet() * 2;
                let is_done = !is_used && (!self.waiters.is_empty() || *used_at + LINGER <= now);
                if is_lost || (is_done && *paused_until <= now) {
                    holder.release(&self.node, now);
                    self.state = State::Free { claim_at: now };
                }
            }
        }
    }

    /// Tells the other members this member's place in the queue, if that has changed or is about to expire there.
    fn announce(&mut self, cx: &mut Context, since: Option<LogicalTime>) {
        let is_fresh = |(_, at): (_, Instant)| cx.now.boot.since(at) < cx.roster.timing.lease() / 2;
        if self.own.map(|(own, _)| own) == since && self.own.is_none_or(is_fresh) {
            return;
        }
        self.own = since.map(|since| (since, cx.now.boot));
        let peers: Vec<_> = cx.links.keys().copied().collect();
        for peer in peers {
            cx.send(peer, Message::LockQueue(LockQueue { lock: self.node.clone(), since }));
        }
    }

    fn back_off(&mut self, cx: &Context, holder: &mut Holder) {
        holder.release(&self.node, cx.now.boot);
        let wait = (BACKOFF * 2_u32.pow(self.failures.min(12))).min(cx.roster.timing.renewal());
        // Members without a link do not hear each other's announcements. Different waits end their ties.
        let spread = u32::from(cx.session.0[0].wrapping_mul(self.failures.to_le_bytes()[0] | 1));
        self.failures = self.failures.saturating_add(1);
        self.state = State::Free { claim_at: cx.now.boot + wait + wait * spread / 512 };
    }

    fn next_due(&self, cx: &Context) -> Option<Instant> {
        let own = self.own.map(|(_, at)| at + cx.roster.timing.lease() / 2);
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
    pub(crate) const fn lock(&self, lock: Lock) -> &WriteLock {
        &self.locks[lock as usize]
    }

    /// Claims, keeps or releases a lock.
    pub(crate) fn update_lock(&mut self, cx: &mut Context, lock: Lock, demand: Option<Demand>) {
        self.locks[lock as usize].update(cx, &mut self.holder, &self.voter, demand);
    }

    /// Returns whether this member holds a command's locks at this moment (R5).
    pub(crate) fn holds_locks(&self, cx: &Context, held: &HeldLocks) -> bool {
        let lock = self.lock(held.lock);
        lock.is_granted()
            && self.holder.acts(&cx.roster, &lock.node, cx.now.boot)
            && self.shares_locks(cx, &held.sites, held.since)
    }

    /// Gives up a lock, because its quorum is lost.
    pub(crate) fn release_lock(&mut self, cx: &Context, lock: Lock) {
        self.holder.release(&self.locks[lock as usize].node, cx.now.boot);
    }

    /// Gives up the lock of the former site, because this member's site has changed.
    pub(crate) fn replace_site_lock(&mut self, cx: &Context) {
        self.release_lock(cx, Lock::Site);
        self.locks[Lock::Site as usize] = WriteLock::of_site(&cx.roster, cx.me);
    }

    /// Returns whether the next command may begin. Its logical time must be before that of any command of the next
    /// holder, so the lock must remain this member's for as long as those are set back (R18).
    pub(crate) fn may_use_lock(&self, cx: &Context, lock: Lock) -> bool {
        let (lock, now) = (self.lock(lock), cx.now.boot);
        matches!(lock.state, State::Held { paused_until, .. } if paused_until <= now)
            && lock.is_next(cx)
            && self.holder.acts(&cx.roster, &lock.node, now + cx.backdating())
    }

    /// Keeps a lock unused after a write that was not confirmed, until all later commands have later logical times.
    pub(crate) fn pause_lock(&mut self, cx: &Context, lock: Lock) {
        if let State::Held { paused_until, .. } = &mut self.locks[lock as usize].state {
            *paused_until = cx.now.boot + cx.backdating();
        }
    }

    pub(crate) fn on_lock_queue(&mut self, cx: &Context, from: MemberId, queue: &LockQueue) {
        let Some(lock) = self.locks.iter_mut().find(|lock| lock.node == queue.lock) else { return };
        match queue.since {
            Some(since) => drop(lock.waiters.insert(from, (since, cx.now.boot + cx.roster.timing.lease()))),
            None => drop(lock.waiters.remove(&from)),
        }
    }

    /// Handles the result of a claim, and returns whether it was the claim of a lock or a job.
    pub(super) fn on_lock_claim(&mut self, cx: &mut Context, event: &ClaimEvent) -> bool {
        let (ClaimEvent::Confirmed { node, .. } | ClaimEvent::Refused { node, .. }) = event;
        if !node.as_str().starts_with(LOCK_PREFIX) {
            return false;
        }
        let now = cx.now.boot;
        if let ClaimEvent::Refused { reason: RefusalReason::StaleTerm { at_least }, .. } = event {
            cx.clock.observe(LogicalTime(*at_least), now);
        }
        let Some(lock) = self.locks.iter_mut().find(|lock| lock.node == *node) else { return true };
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
        self.locks.iter().filter_map(|lock| lock.next_due(cx)).chain(self.shared_locks_due()).min()
    }
}
