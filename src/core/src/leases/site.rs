//! This member's standing in its own site, and the promises by which others hold the lock of a site (R20).
//!
//! ```text
//!   at the site     a majority of the site's members confirm the claim
//!   from outside    a majority of the voters confirm a claim, and half of the site's members promise to confirm none
//! ```
//! The two sets of site members intersect, so the two ways exclude each other. The second also serves a site that has
//! only half of its members, and commands that need several locks.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Refusal, Standing};
use collective_planner::sites::{UnreachableSite, outside_site};
use collective_protocols::epoch::Tenure;
use collective_protocols::lease::{SharedLock, site_lock};
use collective_protocols::message::Message;
use collective_types::identity::{MemberId, SessionId};
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::Site;
use collective_types::safeguards::{ONLY_SITE_MANAGES, SITE_LOCK};
use collective_types::time::Instant;

use crate::context::{Context, Scope};
use crate::leases::Leases;
use crate::leases::clocks::follow_clock;
use crate::leases::write_lock::Locks;
use crate::peers::Peers;

/// The state of the leases that concern sites.
#[derive(Debug, Default)]
pub(crate) struct SiteLeases {
    /// This member's standing for the nodes of its site (R12).
    pub(crate) standing: Standing,
    /// How long it has had their quorum in the site's present phase.
    pub(crate) tenure: Tenure,
    /// The members whose lease requests say that they are seated in their sites.
    pub(crate) seated: BTreeSet<MemberId>,
    /// The shared locks that commands of this member need.
    shared: BTreeMap<SiteName, Shared>,
    /// The promises that this member has given and that have not been returned.
    promises: BTreeMap<(MemberId, SessionId), Promise>,
}

/// A promise to confirm no claim on the lock of this member's site.
#[derive(Debug)]
struct Promise {
    /// When the latest request for it was sent, on the requester's clock.
    sent_at: u64,
    until: Instant,
}

/// This member's share of a site's lock.
#[derive(Debug, Default)]
struct Shared {
    /// Until when each member's promise may be used.
    grants: BTreeMap<MemberId, Instant>,
    /// Since when there have been enough of them without a gap.
    since: Instant,
    /// When the first and the last request were sent. Grants for earlier ones may have been returned.
    first_sent_at: Instant,
    last_sent_at: Instant,
    renew_at: Instant,
}

impl Shared {
    fn is_held(&self, site: &Site, now: Instant) -> bool {
        let granted = site.members.iter().filter(|id| self.grants.get(id).is_some_and(|until| *until > now));
        granted.count() * 2 >= site.members.len()
    }
}

impl Leases {
    /// Returns until when this member has the quorum for the nodes of its site. That time may have passed.
    pub(crate) fn site_quorum_until(&self, cx: &Context) -> Option<Instant> {
        cx.site()?;
        if cx.removed.is_none() { self.holder.under(&cx.roster).site_quorum_until() } else { None }
    }

    /// Returns whether this member has that quorum at this moment.
    pub(crate) fn has_site_quorum(&self, cx: &Context, now: Instant) -> bool {
        self.site_quorum_until(cx).is_some_and(|until| until > now)
    }

    /// I5: returns whether this member's roster is current enough to confirm a write of a scope.
    pub(crate) fn may_confirm(&self, cx: &Context, scope: &Scope) -> bool {
        if cx.needs_collective(scope) {
            self.is_quorate(cx, cx.now.boot)
        } else {
            self.has_site_quorum(cx, cx.now.boot)
        }
    }

    /// Returns whether this member is seated in the collective or in its site.
    pub(crate) fn has_any_seat(&self) -> bool {
        self.standing == Standing::Seated || self.site.standing == Standing::Seated
    }

    /// Returns this member's standing for the node with an ID.
    pub(crate) fn standing_for(&self, cx: &Context, id: &NodeName) -> Standing {
        match cx.roster.sites().of_id(id) {
            None => self.standing,
            Some(site) if site.members.contains(&cx.me) => self.site.standing,
            Some(_) => ONLY_SITE_MANAGES.prefers(Standing::Isolated, || self.standing),
        }
    }

    /// Returns whether this member has a working link to another one.
    fn is_reached(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        // If one of the two grants leases to the other, they exchange several messages per lease.
        let is_in_rounds = cx.roster.grants_to(cx.me, id) || cx.roster.grants_to(id, cx.me);
        let is_overdue = is_in_rounds && peers.silent_for(cx, id).is_some_and(|it| it >= cx.roster.timing.lease());
        id == cx.me || (cx.links.contains_key(&id) && self.is_live(cx, peers, id) && !is_overdue)
    }

    /// Returns whether a member can give this one its vote.
    pub(crate) fn can_vote(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        self.is_reached(cx, peers, id) && !self.has_void_vote(cx, peers, id)
    }

    /// Returns whether this member can claim the lock of its site there. That needs no vote of the collective.
    pub(crate) fn can_lock_at_site(&self, cx: &Context, peers: &Peers) -> bool {
        let Some(site) = cx.site() else { return false };
        let votes = site.members.iter().filter(|id| self.can_vote(cx, peers, **id)).count();
        cx.is_autonomous || (self.site.standing == Standing::Seated && votes * 2 > site.members.len())
    }

    /// Returns a site if this member has no working links to a quorum of it.
    pub(crate) fn unreachable(&self, cx: &Context, peers: &Peers, site: &Site) -> Option<UnreachableSite> {
        if cx.roster.is_quorum_of(site, |id| self.can_vote(cx, peers, id)) {
            return None;
        }
        let missing = site.members.iter().filter(|id| !self.is_reached(cx, peers, **id));
        let silent_for = missing.filter_map(|id| peers.silent_for(cx, *id)).min();
        let is_alive =
            cx.roster.is_quorum_of(site, |id| self.is_live(cx, peers, id) && !self.has_void_vote(cx, peers, id));
        let mut restored = None;
        if cx.roster.is_quorum_of(site, |id| self.is_reached(cx, peers, id)) {
            restored = site.members.iter().find(|id| self.has_old_disk(cx, peers, **id)).map(|id| cx.name_of(*id));
        }
        Some(UnreachableSite { name: site.name.clone(), silent_for, is_alive, restored })
    }

    /// Returns the refusal for a node whose quorum this member does not reach; none if it does, or if there are no
    /// sites.
    pub(crate) fn refuse_node(&self, cx: &Context, peers: &Peers, node: &NodeName, id: &NodeName) -> Option<Refusal> {
        match (cx.roster.sites().of_id(id), cx.site()) {
            (Some(site), _) if !cx.is_autonomous => Some(self.unreachable(cx, peers, site)?.refusal(Some(node))),
            (site, Some(own)) if cx.is_autonomous && site.is_none_or(|site| site.name != own.name) => {
                Some(outside_site(node, &own.name))
            }
            _ => None,
        }
    }

    /// Requests, renews and returns promises, so that this member has those of these sites.
    pub(super) fn update_shared_locks(&mut self, cx: &mut Context, wanted: &BTreeSet<SiteName>) {
        let now = cx.now.boot;
        for (name, shared) in &self.site.shared {
            // A later request must have a later time, or the return might overtake it and end its promise.
            if !wanted.contains(name) && shared.last_sent_at < now {
                send_to_site(cx, name, true, shared.last_sent_at);
            }
        }
        self.site.shared.retain(|name, _| wanted.contains(name));
        for name in wanted {
            let new = Shared { first_sent_at: now, ..Shared::default() };
            let shared = self.site.shared.entry(name.clone()).or_insert(new);
            if shared.renew_at <= now {
                shared.renew_at = now + cx.roster.timing.renewal() / 2;
                shared.last_sent_at = now;
                send_to_site(cx, name, false, now);
            }
        }
    }

    /// Handles a request for a promise, a promise, or its return.
    pub(crate) fn on_shared_lock(&mut self, cx: &mut Context, from: MemberId, message: SharedLock) {
        follow_clock(cx, Some(message.clock));
        // Under another roster, the site may have other members.
        if message.mark != cx.roster.mark() {
            return;
        }
        if !message.is_grant {
            self.on_share_requested(cx, from, message);
            return;
        }
        // A grant goes to the session that it names, and comes back from there. A member grants to itself directly.
        if message.session == cx.session && from != cx.me {
            self.on_share_granted(cx, from, message);
        } else {
            self.on_share_returned(cx, from, message);
        }
    }

    fn on_share_requested(&mut self, cx: &mut Context, from: MemberId, request: SharedLock) {
        let now = cx.now.boot;
        if !cx.site().is_some_and(|site| self.voter.share(&cx.roster, site_lock(&site.name), now)) {
            return;
        }
        let promise = self.site.promises.entry((from, request.session)).or_insert(Promise { sent_at: 0, until: now });
        promise.sent_at = promise.sent_at.max(request.sent_at);
        promise.until = promise.until.max(now + cx.roster.timing.lease());
        let grant = SharedLock { is_grant: true, clock: cx.clock.read(now), ..request };
        if from == cx.me {
            self.on_share_granted(cx, from, grant);
        } else {
            cx.send(from, Message::SharedLock(grant));
        }
    }

    fn on_share_granted(&mut self, cx: &Context, from: MemberId, grant: SharedLock) {
        let Some(site) = cx.roster.sites().of_member(from) else { return };
        let sent_at = Instant::from_nanos(grant.sent_at);
        let Some(shared) = self.site.shared.get_mut(&site.name).filter(|shared| shared.first_sent_at <= sent_at) else {
            return;
        };
        // The promises had lapsed, so the site may have taken its lock meanwhile.
        if !shared.is_held(site, cx.now.boot) {
            shared.since = cx.now.boot;
        }
        // R5: counted from when the request was sent.
        let until = shared.grants.entry(from).or_default();
        *until = (sent_at + cx.roster.timing.usable()).max(*until);
    }

    fn on_share_returned(&mut self, cx: &Context, from: MemberId, returned: SharedLock) {
        self.site.promises.retain(|holder, promise| {
            let is_returned = *holder == (from, returned.session) && promise.sent_at <= returned.sent_at;
            !is_returned && promise.until > cx.now.boot
        });
        if self.site.promises.is_empty() {
            self.voter.end_sharing();
        }
    }

    /// Returns whether this member has had the promises that these locks need without a gap, from some time until now.
    pub(crate) fn shares_locks(&self, cx: &Context, locks: &Locks, since: Instant) -> bool {
        SITE_LOCK.requires(locks.shared_sites().filter_map(|name| cx.roster.sites().get(name)).all(|site| {
            let shared = self.site.shared.get(&site.name);
            shared.is_some_and(|shared| shared.since <= since && shared.is_held(site, cx.now.boot))
        }))
    }

    /// Returns when a shared lock is next renewed.
    pub(crate) fn shared_locks_due(&self) -> Option<Instant> {
        self.site.shared.values().map(|shared| shared.renew_at).min()
    }
}

/// Asks the members of a site for their promises, or returns the grants for the requests that were sent until a time.
fn send_to_site(cx: &mut Context, site: &SiteName, is_grant: bool, sent_at: Instant) {
    let clock = cx.clock.read(cx.now.boot);
    let message =
        SharedLock { is_grant, mark: cx.roster.mark(), session: cx.session, sent_at: sent_at.as_nanos(), clock };
    for member in cx.roster.sites().get(site).map(|site| site.members.clone()).unwrap_or_default() {
        cx.send(member, Message::SharedLock(message));
    }
}
