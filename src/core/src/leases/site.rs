//! This member's standing in its own site, and the shared locks that it holds on sites (R20).
//!
//! A partitioned site runs its commands under its own write lock, which a majority of its members grants. Any other command
//! that changes the site's nodes holds one of the collective's locks, and shares the site's lock: half of its members
//! promise to grant that to nobody for one lease. Both sets have a member in common, so the two never run at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Standing};
use collective_protocols::epoch::Tenure;
use collective_protocols::lease::{SharedLock, site_lock};
use collective_protocols::message::Message;
use collective_types::identity::MemberId;
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::Site;
use collective_types::safeguards::ONLY_SITE_MANAGES;
use collective_types::time::{Instant, age, millis};

use crate::context::{Context, Scope};
use crate::leases::Leases;
use crate::leases::clocks::follow_clock;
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
}

/// This member's share of a site's lock.
#[derive(Debug, Default)]
struct Shared {
    /// Until when each member's promise may be used.
    grants: BTreeMap<MemberId, Instant>,
    /// Since when there have been enough of them without a gap.
    since: Instant,
    renew_at: Instant,
}

impl Shared {
    fn is_held(&self, site: &Site, now: Instant) -> bool {
        let granted = site.members.iter().filter(|id| self.grants.get(id).is_some_and(|until| *until > now));
        granted.count() * 2 >= site.members.len()
    }
}

/// A site whose quorum this member does not reach.
#[derive(Clone, Debug)]
pub(crate) struct UnreachableSite {
    pub(crate) name: SiteName,
    /// For how long; none if a missing member has not been heard since this one started.
    pub(crate) silent_for: Option<Duration>,
    /// Whether other members still reach a quorum of it.
    pub(crate) is_alive: bool,
}

impl UnreachableSite {
    /// Returns the refusal of a request for one of its nodes.
    pub(crate) fn refusal(&self, node: Option<&NodeName>) -> Refusal {
        let name = &self.name;
        let subject =
            node.map_or_else(|| format!("site {name}"), |node| format!("{node} belongs to site {name}, which"));
        let since = self.silent_for.map(|silent| format!(" for {}", age(millis(silent)))).unwrap_or_default();
        let hint = if self.is_alive {
            format!(
                "run the command on a member that has a link to {name}: there, `collective site list` shows it as connected"
            )
        } else {
            format!("wait until {name} reconnects, or control and edit its nodes on one of its members")
        };
        Refusal::new(ErrorCode::NoQuorum, format!("{subject} is unreachable{since}"), hint)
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

    /// Returns a site if this member has no working links to a quorum of it.
    pub(crate) fn unreachable(&self, cx: &Context, peers: &Peers, site: &Site) -> Option<UnreachableSite> {
        let is_reached = |id: MemberId| {
            // If one of the two grants leases to the other, they exchange several messages per lease.
            let is_in_rounds = cx.roster.grants_to(cx.me, id) || cx.roster.grants_to(id, cx.me);
            let is_overdue = is_in_rounds && peers.silent_for(cx, id).is_some_and(|it| it >= cx.roster.timing.lease());
            id == cx.me || (cx.links.contains_key(&id) && self.is_live(cx, peers, id) && !is_overdue)
        };
        if cx.roster.is_quorum_of(site, is_reached) {
            return None;
        }
        let missing = site.members.iter().filter(|id| !is_reached(**id));
        let silent_for = missing.filter_map(|id| peers.silent_for(cx, *id)).min();
        let is_alive = cx.roster.is_quorum_of(site, |id| self.is_live(cx, peers, id));
        Some(UnreachableSite { name: site.name.clone(), silent_for, is_alive })
    }

    /// Returns the refusal for a node whose quorum this member does not reach; none if it does, or if there are no sites.
    pub(crate) fn refuse_node(&self, cx: &Context, peers: &Peers, node: &NodeName, id: &NodeName) -> Option<Refusal> {
        match (cx.roster.sites().of_id(id), cx.site()) {
            (Some(site), _) if !cx.is_autonomous => Some(self.unreachable(cx, peers, site)?.refusal(Some(node))),
            (site, Some(own)) if cx.is_autonomous && site.is_none_or(|site| site.name != own.name) => {
                Some(outside_site(node, &own.name))
            }
            _ => None,
        }
    }

    /// Requests, renews and drops shared locks, so that this member has those of these sites.
    pub(crate) fn update_shared_locks(&mut self, cx: &mut Context, wanted: &BTreeSet<SiteName>) {
        let now = cx.now.boot;
        self.site.shared.retain(|name, _| wanted.contains(name));
        for name in wanted {
            let shared = self.site.shared.entry(name.clone()).or_default();
            if shared.renew_at > now {
                continue;
            }
            shared.renew_at = now + cx.roster.timing.renewal() / 2;
            let (mark, session, clock) = (cx.roster.mark(), cx.session, cx.clock.read(now));
            let request = SharedLock { is_grant: false, mark, session, sent_at: now.as_nanos(), clock };
            for member in cx.roster.sites().get(name).map(|site| site.members.clone()).unwrap_or_default() {
                cx.send(member, Message::SharedLock(request));
            }
        }
    }

    /// Handles a request for the shared lock of this member's site, or a grant of another site's member.
    pub(crate) fn on_shared_lock(&mut self, cx: &mut Context, from: MemberId, message: SharedLock) {
        let now = cx.now.boot;
        follow_clock(cx, Some(message.clock));
        if message.mark != cx.roster.mark() {
            return;
        }
        if !message.is_grant {
            if cx.site().is_some_and(|site| self.voter.share(&cx.roster, site_lock(&site.name), now)) {
                cx.send(from, Message::SharedLock(SharedLock { is_grant: true, clock: cx.clock.read(now), ..message }));
            }
        } else if message.session == cx.session
            && let Some(site) = cx.roster.sites().of_member(from)
            && let Some(shared) = self.site.shared.get_mut(&site.name)
        {
            if !shared.is_held(site, now) {
                shared.since = now;
            }
            // R5: counted from when the request was sent.
            let until = shared.grants.entry(from).or_default();
            *until = (Instant::from_nanos(message.sent_at) + cx.roster.timing.usable()).max(*until);
        }
    }

    /// Returns whether this member has shared the locks of these sites without a gap, from some time until now.
    pub(crate) fn shares_locks(&self, cx: &Context, sites: &BTreeSet<SiteName>, since: Instant) -> bool {
        sites.iter().filter_map(|name| cx.roster.sites().get(name)).all(|site| {
            let shared = self.site.shared.get(&site.name);
            shared.is_some_and(|shared| shared.since <= since && shared.is_held(site, cx.now.boot))
        })
    }

    /// Returns when a shared lock is next renewed.
    pub(crate) fn shared_locks_due(&self) -> Option<Instant> {
        self.site.shared.values().map(|shared| shared.renew_at).min()
    }
}

/// Returns the refusal of a partitioned site for a node that it does not own.
pub(crate) fn outside_site(node: &NodeName, site: &SiteName) -> Refusal {
    let message = format!("{node} does not belong to site {site}, which is partitioned from the collective");
    Refusal::new(
        ErrorCode::NoQuorum,
        message,
        "run the command on a member outside the site; attributes can be read with --stale",
    )
}
