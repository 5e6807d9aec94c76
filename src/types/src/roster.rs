//! The roster: the persisted list of members and their votes. Each version of it is numbered by an epoch.
//!
//! The roster is the denominator of quorum. It changes only by consensus (`epoch` in `collective-protocols`), one
//! change at a time. It never shrinks by itself: a member that is down still counts.

mod change;
mod member;
mod recovery;
mod site;
mod timing;

use std::collections::{BTreeMap, BTreeSet};
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::OnceLock;
use std::time::Duration;

use aws_lc_rs::digest;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

pub use change::{Change, RosterError};
pub use member::{Member, Role};
pub use recovery::RecoveryError;
pub use site::{SITE_BYTES_MAX, Site, SitePhase, Sites};
pub use timing::Timing;

use super::identity::{ClusterId, Fingerprint, InviteId, MemberId, RosterHash, RosterMark};
use super::time::WallTime;
use crate::name::MemberName;

use crate::safeguards::LONGEST_LEASE;

/// The maximum number of members.
pub const MEMBERS_MAX: usize = 1_000;
/// The maximum number of removed members that a roster remembers. The oldest are forgotten first.
pub const REMOVED_MAX: usize = 4_000;
/// How long a used invitation is remembered after it expires. No member's clock is wrong by more. I6.
const CONSUMED_KEPT: Duration = Duration::from_hours(24);

/// The version of a roster: the recovery generation first, then the epoch.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Encode,
    Decode,
    Serialize,
    Deserialize,
    derive_more::Display,
)]
#[display("{generation}.{epoch}")]
pub struct Version {
    /// Raised by an emergency recovery (R11); compared before the epoch.
    #[n(0)]
    pub generation: u64,
    /// Raised by every decided change.
    #[n(1)]
    pub epoch: u64,
}

impl Version {
    /// Returns the version after the next decided change.
    #[must_use]
    pub const fn next(self) -> Self {
        Self { generation: self.generation, epoch: self.epoch.saturating_add(1) }
    }
}

impl FromStr for Version {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (generation, epoch) = text.split_once('.').unwrap_or((text, ""));
        Ok(Self { generation: generation.parse()?, epoch: epoch.parse()? })
    }
}

/// A removed member, remembered by the roster (see [`REMOVED_MAX`]). It is notified when it returns, and its data stays
/// valid.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Removed {
    /// The name it had.
    #[n(0)]
    pub name: MemberName,
    /// The first epoch without it.
    #[n(1)]
    pub epoch: u64,
    /// The keys it had.
    #[n(2)]
    pub fingerprints: Vec<Fingerprint>,
}

/// One decided epoch of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Roster {
    /// The collective to which this roster belongs.
    #[n(0)]
    pub cluster: ClusterId,
    /// The version of this roster.
    #[n(1)]
    pub version: Version,
    /// The hash of the previous roster; zeros in the first.
    #[n(2)]
    pub previous: RosterHash,
    /// The durations that all members use.
    #[n(3)]
    pub timing: Timing,
    /// The members by id.
    #[n(4)]
    members: BTreeMap<MemberId, Member>,
    /// Used invitations, each with its expiry, after which it may be forgotten.
    #[n(5)]
    consumed: BTreeMap<InviteId, Consumed>,
    /// Members that were removed.
    #[n(6)]
    removed: BTreeMap<MemberId, Removed>,
    /// A replaced timing with longer leases, some of which may still be in use. R16.
    ///
    /// It is not encoded when absent, so version 0.3 computes the same hash for such a roster.
    #[n(7)]
    former_timing: Option<Timing>,
    /// The sites. R20.
    #[n(8)]
    sites: Sites,
    /// The site that replaces the one of the same name when that has ended. One site at a time is changed.
    #[n(9)]
    next_site: Option<Box<Site>>,
    #[cbor(skip)]
    derived: Derived,
}

/// Values that every event needs from a roster, computed on first use.
///
/// A clone starts without them, and so does a roster whose private fields are about to change.
#[derive(Debug, Default)]
struct Derived {
    /// The hash, with the public fields from which it was computed. Every lease is checked against it.
    hash: OnceLock<(Public, RosterHash)>,
    index: OnceLock<Index>,
}

type Public = (ClusterId, Version, RosterHash, Timing);

/// Indexes of the members by everything but their id.
#[derive(Debug)]
struct Index {
    voters: BTreeSet<MemberId>,
    by_fingerprint: BTreeMap<Fingerprint, MemberId>,
    /// In the order of their names, like the next two fields.
    by_name: Vec<MemberId>,
    voters_by_name: Vec<MemberId>,
    learners: Vec<MemberId>,
}

impl Clone for Derived {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Derived {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Derived {}

/// The uses of one invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Consumed {
    /// The number of members that joined with it.
    #[n(0)]
    pub uses: u32,
    /// When it expires.
    #[n(1)]
    pub expires: WallTime,
}

/// A roster from a peer or from disk that no decision can have produced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid member list: {0}")]
pub struct RosterDefect(&'static str);

impl Roster {
    /// Makes the first roster of a new collective: one member, its only voter, in epoch 1.
    pub fn genesis(cluster: ClusterId, timing: Timing, mut founder: Member) -> Self {
        founder.learner = false;
        founder.role = Role::Voter;
        Self {
            cluster,
            version: Version { generation: 0, epoch: 1 },
            previous: RosterHash([0; 32]),
            timing,
            members: BTreeMap::from([(founder.id, founder)]),
            consumed: BTreeMap::new(),
            removed: BTreeMap::new(),
            former_timing: None,
            sites: Sites::default(),
            next_site: None,
            derived: Derived::default(),
        }
    }

    /// Returns the SHA-256 of the encoded roster.
    pub fn hash(&self) -> RosterHash {
        let is_of_this = |(cluster, version, previous, timing): &Public| {
            *version == self.version && *cluster == self.cluster && *previous == self.previous && *timing == self.timing
        };
        match self.derived.hash.get() {
            Some((of, known)) if is_of_this(of) => *known,
            _ => self.hash_anew(),
        }
    }

    fn hash_anew(&self) -> RosterHash {
        let bytes = minicbor::to_vec(self).unwrap_or_default(); // Encoding into a Vec cannot fail.
        let hash =
            RosterHash(digest::digest(&digest::SHA256, &bytes).as_ref().try_into().expect("SHA-256 has 32 bytes"));
        let public = (self.cluster, self.version, self.previous, self.timing);
        let _ = self.derived.hash.set((public, hash));
        hash
    }

    fn index(&self) -> &Index {
        self.derived.index.get_or_init(|| {
            let members = self.members.values();
            let mut by_name: Vec<_> = members.clone().collect();
            by_name.sort_by(|a, b| a.name.cmp(&b.name));
            let keys = |member: &Member| member.fingerprints.clone().into_iter();
            let ids = |of: &dyn Fn(&Member) -> bool| {
                by_name.iter().filter(|member| of(member)).map(|member| member.id).collect()
            };
            Index {
                voters: members.clone().filter(|member| member.is_voter()).map(|member| member.id).collect(),
                by_name: ids(&|_| true),
                voters_by_name: ids(&|member| member.is_voter()),
                learners: ids(&|member| member.learner),
                by_fingerprint: members.flat_map(|member| keys(member).map(|key| (key, member.id))).collect(),
            }
        })
    }

    /// Returns the first bytes of the hash, for frequent messages.
    pub fn mark(&self) -> RosterMark {
        let RosterHash([a, b, c, d, e, f, g, h, ..]) = self.hash();
        RosterMark([a, b, c, d, e, f, g, h])
    }

    /// Returns every member, in the order of their names.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = &Member> {
        self.index().by_name.iter().filter_map(|id| self.members.get(id))
    }

    /// Returns how many members there are.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether there are no members; never true of a decided roster.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the ids of all members.
    pub fn ids(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.members.keys().copied()
    }

    /// Returns the ids of the voters.
    pub fn voters(&self) -> &BTreeSet<MemberId> {
        &self.index().voters
    }

    /// Returns the ids of the voters, in the order of their names.
    pub fn voters_by_name(&self) -> &[MemberId] {
        &self.index().voters_by_name
    }

    /// Returns the ids of the learners, in the order of their names. R3.
    pub fn learners(&self) -> &[MemberId] {
        &self.index().learners
    }

    /// Returns the member with this id.
    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns the member with this name.
    pub fn by_name(&self, name: &MemberName) -> Option<&Member> {
        let by_name = &self.index().by_name;
        let name_of = |id: &MemberId| self.members.get(id).map(|member| &member.name);
        let place = by_name.binary_search_by(|id| name_of(id).cmp(&Some(name))).ok()?;
        self.members.get(&by_name[place])
    }

    /// Returns a member whose name differs from this one in letter case only; `None` if a member has exactly this name.
    pub fn namesake(&self, name: &MemberName) -> Option<&Member> {
        let is_same = |member: &&Member| member.name.as_str().eq_ignore_ascii_case(name.as_str());
        if self.by_name(name).is_some() { None } else { self.members().find(is_same) }
    }

    /// Returns the member whose name prevents renaming `name` to `to`, if any. Names are compared ignoring case.
    pub fn rival(&self, name: &MemberName, to: &MemberName) -> Option<&Member> {
        let found = self.by_name(to).or_else(|| self.namesake(to));
        found.filter(|member| member.name != *name)
    }

    /// Returns the member that may present this key.
    pub fn by_fingerprint(&self, fingerprint: Fingerprint) -> Option<&Member> {
        self.members.get(self.index().by_fingerprint.get(&fingerprint)?)
    }

    /// Returns the present or removed member whose id has this prefix. The first half of an id names the author of
    /// changes.
    pub fn by_prefix(&self, prefix: [u8; 8]) -> Option<MemberId> {
        let bound = |rest: u8| MemberId(std::array::from_fn(|i| prefix.get(i).copied().unwrap_or(rest)));
        let range = bound(0)..=bound(u8::MAX);
        let present = self.members.range(range.clone()).map(|(id, _)| *id).next();
        present.or_else(|| self.removed.range(range).map(|(id, _)| *id).next())
    }

    /// Returns what the roster remembers of a removed member.
    pub fn removed(&self, id: MemberId) -> Option<&Removed> {
        self.removed.get(&id)
    }

    /// Returns the ids of removed members.
    pub fn removed_ids(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.removed.keys().copied()
    }

    /// Returns how often an invitation was used.
    pub fn uses(&self, invite: InviteId) -> u32 {
        self.consumed.get(&invite).map_or(0, |consumed| consumed.uses)
    }

    /// Returns the replaced timing whose longer leases may still be in use, if any. R16.
    pub const fn former_timing(&self) -> Option<Timing> {
        self.former_timing
    }

    /// Returns the timing of the longest lease that may be in use. R16: every wait for leases to expire uses this.
    pub fn longest_timing(&self) -> Timing {
        LONGEST_LEASE.prefers(self.former_timing.unwrap_or(self.timing), || self.timing)
    }

    /// Returns whether both rosters have the same voters. R2, R7: only a change of voters needs a wait.
    pub fn same_voters(&self, other: &Self) -> bool {
        self.voters() == other.voters()
    }

    /// Returns whether this roster can be the direct successor of `before`.
    ///
    /// R2: a single change moves at most one vote, whatever the proposer claims.
    pub fn follows(&self, before: &Self) -> bool {
        self.cluster == before.cluster
            && self.version == before.version.next()
            && self.previous == before.hash()
            && self.voters().symmetric_difference(before.voters()).count() <= 1
    }

    /// Checks the properties of every decided roster. Call it on every roster from outside.
    ///
    /// # Errors
    /// [`RosterDefect`] names the first thing that is wrong. Such a roster must be dropped.
    pub fn check(&self) -> Result<(), RosterDefect> {
        let ensure = |holds: bool, defect| if holds { Ok(()) } else { Err(RosterDefect(defect)) };
        let mut names = BTreeSet::new();
        let mut keys = BTreeSet::new();
        ensure(self.members.len() <= MEMBERS_MAX, "too many members")?;
        ensure(self.removed.len() <= REMOVED_MAX, "too many removed members")?;
        ensure(self.timing.is_sound(), "a duration is out of range")?;
        let is_longer = |former: Timing| former.is_sound() && former.quiet() > self.timing.quiet();
        ensure(self.former_timing.is_none_or(is_longer), "the former lease is not longer than the current one")?;
        for (id, member) in &self.members {
            ensure(*id == member.id, "a member is stored under another id")?;
            ensure(names.insert(&member.name), "two members have the same name")?;
            ensure(matches!(member.fingerprints.len(), 1 | 2), "a member must have one or two keys")?;
            ensure(member.fingerprints.iter().all(|key| keys.insert(*key)), "a key is listed twice")?;
            ensure(member.role.votes() || !member.learner, "a learner has a non-voting role")?;
            ensure(!self.removed.contains_key(id), "a removed member is still listed")?;
        }
        ensure(
            self.removed.values().all(|removed| removed.fingerprints.len() <= 2),
            "a removed member has too many keys",
        )?;
        ensure(self.has_sound_sites(), "a site is invalid")?;
        ensure(self.members.values().any(Member::is_voter), "there is no voter")
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
