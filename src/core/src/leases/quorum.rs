//! Evaluates from the current leases whether this member has quorum, which members are live, and which votes count.

use std::collections::BTreeSet;
use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Votes};
use collective_protocols::liveness::Liveness;
use collective_types::identity::MemberId;
use collective_types::name::MemberName;
use collective_types::quorum::Quorum;
use collective_types::safeguards::LEARN_FIRST;
use collective_types::time::Instant;

use crate::context::Context;
use crate::leases::Leases;
use crate::peers::Peers;

impl Leases {
    /// Returns whether this member has quorum at this moment.
    pub(crate) fn is_quorate(&self, cx: &Context, now: Instant) -> bool {
        cx.is_member() && self.holder.quorum(&cx.roster, now).is_held()
    }

    /// Returns whether a member is live, as far as this one knows. A lease that this member granted it is proof;
    /// otherwise the failure detector's belief counts.
    pub(crate) fn is_live(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        id == cx.me
            || self.voter.session(id, cx.now.boot).is_some()
            || matches!(peers.state_of(id), Some(Liveness::Alive))
    }

    /// Returns the vote count. Only the voters in [`Self::carrying`] count toward the failure tolerance.
    pub(crate) fn votes(&self, cx: &Context, peers: &Peers) -> Votes {
        let quorum = self.holder.quorum(&cx.roster, cx.now.boot);
        let carrying = Quorum { granted: self.carrying(cx, peers).len(), ..quorum };
        Votes { failure_tolerance: carrying.failure_tolerance(), ..votes(quorum, cx.is_member()) }
    }

    /// Returns the voters that keep granting leases to all members and storing writes, as far as this one knows.
    /// Only they count when another voter is to stop: those that were stopped or have just started do not renew their
    /// grants.
    pub(crate) fn carrying(&self, cx: &Context, peers: &Peers) -> BTreeSet<MemberId> {
        let mut carrying = self.holder.carrying(&cx.roster, cx.now.boot);
        carrying.retain(|id| !matches!(peers.state_of(*id), Some(Liveness::Left | Liveness::Down)));
        carrying.retain(|id| !peers.condition(cx, *id).refuses_writes);
        carrying
    }

    /// Returns whether a member runs from an old copy of its disk. R9.
    pub(crate) fn has_old_disk(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        if id == cx.me { self.holder.has_old_disk(&cx.roster) } else { peers.has_old_disk(id) }
    }

    /// Returns whether a member grants nothing, because its disk was rolled back (R9) or has lost data (R14).
    pub(crate) fn has_void_vote(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        let is_refilling = if id == cx.me { self.voter.abstains(&cx.roster) } else { peers.is_refilling(id) };
        is_refilling || self.has_old_disk(cx, peers, id)
    }

    /// Returns whether a member is live and has not been rolled back, so that it needs no replacement.
    pub(crate) fn keeps_its_place(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        self.is_live(cx, peers, id) && !self.has_old_disk(cx, peers, id)
    }

    /// Returns whether a voter has started so recently that not all members have its grant yet.
    pub(crate) fn is_voter_starting(&self, cx: &Context, peers: &Peers, id: MemberId) -> bool {
        let is_starting = self.holder.is_starting(&cx.roster, id, cx.now.boot);
        is_starting && self.is_live(cx, peers, id) && !self.has_void_vote(cx, peers, id)
    }

    /// Returns whether quorum is missing only because this member has just started: all voters are there, and a voter
    /// grants nothing at first (R6).
    pub(crate) fn is_starting(&self, cx: &Context, peers: &Peers) -> bool {
        let first_votes = self.voter.quiet_until() + cx.roster.timing.lease();
        cx.now.boot < first_votes && cx.roster.voters().iter().all(|id| self.is_live(cx, peers, *id))
    }

    /// Returns the refusal for missing quorum: since when, and which voters are missing.
    pub(crate) fn no_quorum(&self, cx: &Context, peers: &Peers) -> Refusal {
        if let Some(notice) = &cx.removed {
            return Refusal::new(
                ErrorCode::NoQuorum,
                notice.clone(),
                "for the last known member list: collective show",
            );
        }

        // During the start, quorum is missing although no voter is, which needs an explanation of its own.
        let missing = cx.roster.members().filter(|member| member.is_voter() && !self.is_live(cx, peers, member.id));
        let missing: Vec<_> = missing.map(|member| member.name.as_str()).collect();
        let who = if self.is_starting(cx, peers) {
            "; this member is still starting and cannot vote yet".to_owned()
        } else if missing.is_empty() {
            String::new()
        } else {
            format!("; missing: {}", missing.join(", "))
        };
        let site = match cx.site() {
            Some(site) if !self.has_site_quorum(cx, cx.now.boot) => {
                format!("; site {} has no quorum either", site.name)
            }
            _ => String::new(),
        };

        let votes = self.votes(cx, peers);
        let since = self.isolated_since.map(|since| cx.now.boot.since(since)).unwrap_or_default();
        Refusal::new(
            ErrorCode::NoQuorum,
            format!(
                "Collective does not have quorum: {} of {} votes, {} needed, for {:.1} s{who}{site}",
                votes.votes,
                votes.expected,
                votes.needed,
                since.as_secs_f64()
            ),
            "reads still work with --stale; for details: collective status",
        )
    }

    /// Returns the leader: the first live voter by name, preferring those that can do its work.
    pub(crate) fn lowest_live_voter<'a>(&self, cx: &'a Context, peers: &Peers) -> Option<&'a MemberName> {
        let live = || cx.roster.voters_by_name().iter().filter(|id| self.is_live(cx, peers, **id));
        // A voter that grants nothing does not know when a learner is ready.
        let grants = |id: &&MemberId| !self.has_void_vote(cx, peers, **id);
        // One that refuses writes can neither change the roster nor distribute keys.
        let storing = live().filter(grants).find(|id| !peers.condition(cx, **id).refuses_writes);
        let lowest = storing.or_else(|| live().find(grants)).or_else(|| live().next())?;
        cx.roster.member(*lowest).map(|member| &member.name)
    }

    /// Returns how long a member has been down or stopped; `None` if it is live or only suspected.
    pub(crate) fn dead_for(&self, cx: &Context, peers: &Peers, id: MemberId) -> Option<Duration> {
        if self.is_live(cx, peers, id) {
            return None;
        }
        let belief = peers.swim.view().get(id)?;
        matches!(belief.state, Liveness::Down | Liveness::Left).then(|| cx.now.boot.since(belief.since))
    }

    /// R3: returns whether a learner is ready for its vote. It must hold a lease, and its lease requests must have said
    /// that it is seated for long enough that it may grant leases itself. A voter in its quiet start (R6) would take
    /// quorum away from a collective of two.
    pub(crate) fn is_ready(&self, cx: &Context, id: MemberId) -> bool {
        let has_grants = || self.voter.session(id, cx.now.boot).is_some();
        let may_grant = || self.ready_at(cx, id).is_some_and(|at| at <= cx.now.boot);
        cx.roster.member(id).is_some_and(|member| member.learner) && LEARN_FIRST.requires(has_grants() && may_grant())
    }

    /// Returns when a learner will have been seated for long enough; `None` if it is not seated.
    pub(crate) fn ready_at(&self, cx: &Context, id: MemberId) -> Option<Instant> {
        self.seated.get(&id).map(|since| *since + cx.roster.longest_timing().quiet())
    }
}

pub(crate) fn votes(quorum: Quorum, member: bool) -> Votes {
    Votes {
        quorate: member && quorum.is_held(),
        votes: if member { quorum.granted } else { 0 },
        expected: quorum.voters,
        needed: quorum.needed(),
        failure_tolerance: quorum.failure_tolerance(),
    }
}
