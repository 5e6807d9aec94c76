//! Counts a holder's grants: until when it has a quorum, and until when it may act for each node (R5, R20).
//!
//! # Invariants
//!
//! - Only grants that were given under the current roster count, and at most one for each grantor.
//! - The grants are sorted by expiry, latest first. The grant that completes a quorum in this order therefore
//!   determines when the quorum ends.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use collective_db::{JOB_PREFIX, LOCK_PREFIX};
use collective_types::identity::{MemberId, RosterHash};
use collective_types::name::NodeName;
use collective_types::quorum::{Quorum, is_site_quorum, majority};
use collective_types::roster::{Roster, Site, SitePhase, Sites};
use collective_types::safeguards::{BOTH_QUORUMS, CONFIRMED_CLAIMS, ONLY_SITE_MANAGES, SILENT_VOTERS_COUNT};
use collective_types::time::Instant;

use super::peer::Peer;
use super::{Holder, SITE_LOCK};

/// The grants that count under one roster, longest first.
#[derive(Clone, Debug)]
pub(super) struct Counted {
    pub(super) under: RosterHash,
    pub(super) grants: Vec<Usable>,
}

/// The parts of a voter's grant that every event needs. They change only when the grant does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Usable {
    /// The end of its usable time.
    end: Instant,
    voter: MemberId,
    /// The version of the claim set that it covers.
    applied: Option<u64>,
    /// Whether it refuses some of those claims.
    refuses: bool,
    /// Whether the grantor votes in the collective, and whether it is in the holder's site.
    is_voter: bool,
    is_in_site: bool,
}

impl Counted {
    /// Replaces a voter's previous grant with a new one. Returns whether there was a previous one.
    pub(super) fn renew(&mut self, renewed: Usable) -> bool {
        let known = self.grants.iter_mut().find(|grant| grant.voter == renewed.voter);
        let is_known = known.map(|grant| *grant = renewed).is_some();
        self.grants.sort_by(|a, b| b.cmp(a));
        is_known
    }
}

impl Usable {
    /// Returns a voter's last grant, which ends the time `usable` after the request was sent; none when it was given
    /// under another roster (R5).
    pub(super) fn from_peer(
        me: MemberId,
        voter: MemberId,
        peer: &Peer,
        roster: &Roster,
        usable: Duration,
    ) -> Option<Self> {
        let grant = peer.grant.filter(|grant| grant.version == roster.version && grant.mark == roster.mark())?;
        // R5: counted from when the request was sent, not from when the answer arrived.
        Some(Self {
            end: grant.sent_at + usable,
            voter,
            applied: grant.applied,
            refuses: !peer.refused.is_empty(),
            is_voter: roster.voters().contains(&voter),
            is_in_site: roster.sites().of_member(me).is_some_and(|site| site.members.contains(&voter)),
        })
    }
}

/// The quorum that must confirm a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needed {
    /// A majority of the voters.
    Collective,
    /// A quorum of the holder's site.
    Site,
    /// Both of these, during a joint phase.
    Both,
    /// More than half of the site's members. Its write lock has no tie-break, because that vote is the collective's
    /// lock.
    SiteMajority,
}

/// The grants that count under one roster, longest first.
///
/// Grants given under other rosters are left out, even if they are newer. The contents do not depend on the time.
#[derive(Clone, Debug)]
pub struct Grants<'a> {
    pub(super) holder: &'a Holder,
    pub(super) voters: usize,
    pub(super) sites: &'a Sites,
    /// The holder's site.
    pub(super) site: Option<&'a Site>,
    /// See [`Counted`].
    pub(super) grants: Cow<'a, [Usable]>,
}

impl Grants<'_> {
    /// Returns how many voters' grants have not expired.
    pub fn quorum(&self, now: Instant) -> Quorum {
        let granted = self.valid(now).filter(|grant| grant.is_voter).count();
        Quorum { granted, voters: SILENT_VOTERS_COUNT.prefers(self.voters, || granted.max(1)) }
    }

    /// Returns the voters whose grants have not expired.
    pub fn granted(&self, now: Instant) -> BTreeSet<MemberId> {
        self.valid(now).filter(|grant| grant.is_voter).map(|grant| grant.voter).collect()
    }

    /// Returns until when one voter's grant may be used; that time may have passed.
    pub fn until(&self, voter: MemberId) -> Option<Instant> {
        self.grants.iter().find(|grant| grant.voter == voter).map(|grant| grant.end)
    }

    /// Returns when the majority expires, which is the end of the shortest grant that it needs.
    pub fn quorum_until(&self) -> Option<Instant> {
        self.end(Needed::Collective, |_| true)
    }

    /// Returns when the quorum for the nodes of the holder's site expires.
    pub fn site_quorum_until(&self) -> Option<Instant> {
        self.end(needed_for(self.site?), |_| true)
    }

    /// Returns when the quorum for a node expires, whether or not the node is claimed.
    pub fn quorum_until_for(&self, node: &NodeName) -> Option<Instant> {
        self.end(self.needed(node)?, |_| true)
    }

    /// Returns until when this member may act for a node; that time may have passed.
    ///
    /// Returns none when it does not claim the node or no quorum confirmed the claim under this roster. R5.
    pub fn acts_until(&self, node: &NodeName) -> Option<Instant> {
        let (number, _) = self.holder.ledger.hold(node)?;
        self.confirmed_until(node, number)
    }

    /// Returns until when this member may act for every node it claims, if each unexpired grant confirms all of them.
    /// This is the usual case outside of sites, and it avoids checking a hundred thousand nodes one by one.
    pub fn all_at_once_until(&self, now: Instant) -> Option<Instant> {
        let last = self.holder.ledger.last_number();
        let covers_all = |grant: &Usable| !grant.refuses && grant.applied.is_some_and(|applied| applied >= last);
        if self.site.is_some() || !self.valid(now).all(covers_all) {
            return None;
        }
        self.end(Needed::Collective, |grant| grant.end > now)
    }

    /// Returns until when it may act for each claimed node, in order. Faster than one call per node.
    pub fn all_until(&self) -> impl Iterator<Item = (&NodeName, Option<Instant>)> {
        self.holder.ledger.numbers().map(|(node, number)| (node, self.confirmed_until(node, number)))
    }

    /// Returns whether this member may act for a node now. R5.
    pub fn acts(&self, node: &NodeName, now: Instant) -> bool {
        self.acts_until(node).is_some_and(|end| end > now)
    }

    /// Returns whether a grantor's answer counts for a claim. Every grantor receives all claims, including those that
    /// another quorum decides.
    pub(super) fn is_in_quorum_for(&self, grantor: MemberId, node: &NodeName, roster: &Roster) -> bool {
        let Some(site) = self.site else { return true };
        let is_voter = roster.voters().contains(&grantor);
        match self.needed(node) {
            Some(Needed::Collective) => is_voter,
            // The collective's voters break the tie in a site with an even number of members.
            Some(Needed::Site) => site.members.contains(&grantor) || site.members.len() % 2 == 0,
            Some(Needed::SiteMajority) => site.members.contains(&grantor),
            Some(Needed::Both) | None => true,
        }
    }

    /// Returns the number of the last claim that a quorum may have applied. No claim above it can be confirmed, so an
    /// answer needs no search through a hundred thousand of them.
    pub(super) fn highest_confirmable(&self, now: Instant) -> u64 {
        let mut applied: Vec<u64> = self.valid(now).filter_map(|grant| grant.applied).collect();
        applied.sort_unstable_by(|a, b| b.cmp(a));
        // A site has several kinds of quorum, so any single grant is used as the upper bound.
        let needed = if self.site.is_some() { 1 } else { majority(self.voters) };
        applied.get(needed - 1).copied().unwrap_or(0)
    }

    fn valid(&self, now: Instant) -> impl Iterator<Item = &Usable> {
        self.grants.iter().filter(move |grant| grant.end > now)
    }

    /// Returns whose grants a claim needs; none if this member cannot hold it.
    fn needed(&self, node: &NodeName) -> Option<Needed> {
        // R20: only sites have other quorums. Jobs and write locks are claimed under reserved node names.
        if self.sites.is_empty() {
            return Some(Needed::Collective);
        }

        if let Some((_, name)) = node.as_str().strip_prefix(JOB_PREFIX).and_then(|job| job.split_once('.')) {
            // A site's job has the same quorum as its nodes.
            return match self.sites.iter().find(|site| site.name.as_str() == name) {
                None => Some(Needed::Collective),
                Some(site) => site.members.contains(&self.holder.me).then(|| needed_for(site)),
            };
        }

        match node.as_str().strip_prefix(LOCK_PREFIX).map(|lock| lock.strip_prefix(SITE_LOCK)) {
            // The write lock of a site, which only its members can hold, and not during a joint phase.
            Some(Some(name)) => {
                let is_usable = |site: &Site| site.name.as_str() == name && needed_for(site) == Needed::Site;
                self.site.is_some_and(is_usable).then_some(Needed::SiteMajority)
            }
            // A write lock of the whole collective.
            Some(None) => Some(Needed::Collective),
            // An ordinary node. That of a site can be held only by a member of that site.
            None => match self.sites.of_id(node) {
                None => Some(Needed::Collective),
                Some(site) if site.members.contains(&self.holder.me) => Some(needed_for(site)),
                Some(_) => ONLY_SITE_MANAGES.prefers(None, || Some(Needed::Collective)),
            },
        }
    }

    /// R5: returns until when a quorum confirms the claim on a node, or none if no quorum does.
    fn confirmed_until(&self, node: &NodeName, number: u64) -> Option<Instant> {
        let refuses = |grant: &Usable| grant.refuses && self.holder.refuses(grant.voter, node, number);
        let covers = |grant: &Usable| grant.applied.is_some_and(|applied| applied >= number);
        self.end(self.needed(node)?, |grant| CONFIRMED_CLAIMS.requires(covers(grant) && !refuses(grant)))
    }

    /// Returns when the quorum ends if only the grants that satisfy `counts` are considered.
    fn end(&self, needed: Needed, counts: impl Fn(&Usable) -> bool) -> Option<Instant> {
        let members = self.site.map_or(0, |site| site.members.len());
        let (mut voters, mut in_site) = (0, 0);
        // The longest grants come first, so the one that completes the quorum is the first of it to expire.
        for grant in self.grants.iter().filter(|grant| counts(grant)) {
            voters += usize::from(grant.is_voter);
            in_site += usize::from(grant.is_in_site);
            let has_majority = voters >= majority(self.voters);
            let is_enough = match needed {
                Needed::Collective => has_majority,
                Needed::Site => is_site_quorum(in_site, members, has_majority),
                Needed::Both => has_majority && is_site_quorum(in_site, members, true),
                Needed::SiteMajority => is_site_quorum(in_site, members, false),
            };
            if is_enough {
                return Some(grant.end);
            }
        }
        None
    }
}

/// Returns whose grants the nodes of a site need.
fn needed_for(site: &Site) -> Needed {
    if BOTH_QUORUMS.forbids(site.phase != SitePhase::Active) { Needed::Both } else { Needed::Site }
}
