//! The lease protocol: time-limited grants from a majority of the voters give a member quorum and the exclusive right
//! to manage a node (a *claim*).
//!
//! A *session* is one run of a member's daemon. A *voter* grants a lease to one session of each member until an expiry
//! on the voter's own clock, and confirms the session's claims for the same time ([`Voter`]). A *holder* acts only
//! while grants from a majority cannot have expired, counted from when it sent its requests ([`Holder`]). This
//! implements safety rules R4 to R7, R9 and R10. The design follows PaxosLease (Trencseni, Gazso, Reinhardt 2012):
//! leases need no disk and are separate from the data.
//!
//! The members of a site are also voters for each other, and their quorum confirms the claims on its nodes (R20).
//!
//! # Synchronizing the claim set
//!
//! A holder numbers its claims and releases: each one is a new *version* of its claim set. A request contains the whole
//! set ([`ClaimSet::Full`]) or the changes since a version that the voter has acknowledged ([`ClaimSet::Delta`]). A
//! delta identifies its base set by the `seq` of that request. A voter that lost the set (it restarted, or the session
//! expired there) or has a different base set replies `applied: None`, and is sent the full set again.
//!
//! - A voter processes the requests of a session in the order of `seq` and ignores older ones.
//! - A holder processes acknowledgements in the order of `seq`. After a lost one, the next request repeats everything
//!   since the last acknowledged version, so no rejection is missed.
//! - A voter drops a confirmed claim only when the session releases it or expires. In particular, a full set that
//!   arrives in parts drops nothing before its last part.

use std::collections::BTreeMap;
use std::time::Duration;

use collective_db::{LOCK_PREFIX, LogicalTime};
use collective_types::identity::{MemberId, RosterMark, SessionId};
use collective_types::name::{NodeName, SiteName};
use collective_types::roster::{Roster, Version};
use collective_types::safeguards::RISING_COUNTERS;
use collective_types::time::WallTime;
use minicbor::decode::{Decoder, Error as DecodeError};
use minicbor::{Decode, Encode};

mod grants;
mod holder;
mod ledger;
mod peer;
mod voter;
mod voter_uptime;

#[cfg(test)]
mod fixture;

pub use grants::Grants;
pub use holder::{Claim, ClaimEvent, Holder};
pub use voter::{Recorded, Voter};

/// Maximum number of claims and releases in one request.
pub const OPS_MAX: usize = 4_000;
/// Maximum size in bytes of a request or acknowledgement. The transport sends no larger one.
pub const MESSAGE_BYTES_MAX: usize = 128 << 10;
/// Maximum size in bytes of the claims in one request, each counted as its refusal, which is longer. So the answer fits
/// as well, however long the names are. The rest is for the other fields.
const CLAIMS_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 1_000;
/// Maximum size in bytes of a request or acknowledgement that is certain to fit into a datagram with its envelope.
pub const SMALL_BYTES_MAX: usize = 1_000;

/// A member's persisted counters. A lower one than seen before means a rolled-back or cloned disk (R9).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Stamp {
    /// Raised at every start and at every refutation.
    #[n(0)]
    pub incarnation: u64,
    /// Counts the saves that safety depends on: promises, accepts, rosters. Never reset.
    #[n(1)]
    pub sequence: u64,
}

/// One change of a session's claims.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ClaimOp {
    /// The session claims the node.
    #[n(0)]
    Hold {
        /// The node.
        #[n(0)]
        node: NodeName,
        /// Orders the holders of a node; part of the fencing token.
        #[n(1)]
        term: u64,
    },
    /// The session no longer acts for the node.
    #[n(1)]
    Release {
        /// The node.
        #[n(0)]
        node: NodeName,
        /// The highest term that a majority confirmed to this session, as far as it remembers; 0 for none. Claims with
        /// higher terms were never used, so the voter forgets these. Absent when it is not known.
        #[n(1)]
        used: Option<u64>,
    },
}

impl ClaimOp {
    /// Returns the node that is claimed or released.
    pub const fn node(&self) -> &NodeName {
        match self {
            Self::Hold { node, .. } | Self::Release { node, .. } => node,
        }
    }
}

/// The claims of a session, or the changes to them.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ClaimSet {
    /// The changes after version `base` up to `version`, without those that a later change of the same node replaced.
    /// May also repeat a claim that the voter refused before, whatever its version.
    #[n(0)]
    Delta {
        /// The `seq` of the full set this builds on.
        #[n(0)]
        full: u64,
        /// A version that the voter is known to have applied.
        #[n(1)]
        base: u64,
        /// The version that the voter has after applying this.
        #[n(2)]
        version: u64,
        /// Whether this includes the newest change.
        #[n(3)]
        complete: bool,
        /// The changes, oldest first; at most [`OPS_MAX`].
        #[n(4)]
        #[cbor(decode_with = "decode_bounded")]
        ops: Vec<ClaimOp>,
    },
    /// Every claim up to `version`, with its term.
    #[n(1)]
    Full {
        /// The version that the voter has after applying this.
        #[n(0)]
        version: u64,
        /// Whether there are no newer claims. Only a complete set lets the voter drop claims that it does not contain.
        #[n(1)]
        complete: bool,
        /// The claims, oldest first; at most [`OPS_MAX`].
        #[n(2)]
        #[cbor(decode_with = "decode_bounded")]
        holds: Vec<(NodeName, u64)>,
    },
}

impl ClaimSet {
    /// Returns whether it contains no changes and only renews the session.
    pub fn is_empty(&self) -> bool {
        matches!(self, Self::Delta { ops, .. } if ops.is_empty())
    }
}

/// Asks a voter to renew a session's grant and to confirm its claims. R4.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LeaseRequest {
    /// The version of the sender's roster.
    #[n(0)]
    pub version: Version,
    /// Distinguishes that roster from another one of the same version.
    #[n(1)]
    pub mark: RosterMark,
    /// The sender's session.
    #[n(2)]
    pub session: SessionId,
    /// The sender's counters.
    #[n(3)]
    pub stamp: Stamp,
    /// Rises with every request of the session, across all voters.
    #[n(4)]
    pub seq: u64,
    /// Whether the sender is seated (R12). From this the leader learns when a learner is ready for its vote (R3).
    #[n(5)]
    pub seated: bool,
    /// The claims of the session.
    #[n(6)]
    pub claims: ClaimSet,
    /// The sender's logical clock (R18).
    #[n(7)]
    pub clock: Option<LogicalTime>,
    /// Whether the sender is seated in its site (R20); none if it is in no site.
    #[n(8)]
    pub site_seated: Option<bool>,
    /// The sender's wall clock, to report clock skew.
    #[n(9)]
    pub wall: Option<WallTime>,
}

impl LeaseRequest {
    /// Returns whether the encoded request fits into a datagram; otherwise it is sent on a stream.
    pub fn is_small(&self) -> bool {
        // Without claims a request has less than two hundred bytes, and most requests contain no new claims.
        let claims = match &self.claims {
            ClaimSet::Delta { ops, .. } => ops.len(),
            ClaimSet::Full { holds, .. } => holds.len(),
        };
        claims == 0 || is_small(self)
    }
}

/// A voter's answer to a [`LeaseRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LeaseAck {
    /// The version of the voter's roster.
    #[n(0)]
    pub version: Version,
    /// Distinguishes that roster from another one of the same version.
    #[n(1)]
    pub mark: RosterMark,
    /// The session that sent the request.
    #[n(2)]
    pub session: SessionId,
    /// The `seq` of the request.
    #[n(3)]
    pub seq: u64,
    /// The voter's own session.
    #[n(4)]
    pub voter_session: SessionId,
    /// The voter's counters.
    #[n(5)]
    pub stamp: Stamp,
    /// The result.
    #[n(6)]
    pub verdict: Verdict,
    /// The voter's logical clock (R18).
    #[n(7)]
    pub clock: Option<LogicalTime>,
    /// Whether the voter is seated, so that its logical clock is the collective's (R18).
    #[n(8)]
    pub seated: Option<bool>,
    /// The voter's wall clock, to report clock skew.
    #[n(9)]
    pub wall: Option<WallTime>,
}

impl LeaseAck {
    /// Returns whether the encoded answer fits into a datagram; otherwise it is sent on a stream.
    pub fn is_small(&self) -> bool {
        self.verdict.is_plain() || is_small(self)
    }
}

/// A voter's decision about a [`LeaseRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Verdict {
    /// The session is granted until T after the voter processed the request.
    #[n(0)]
    Granted {
        /// The version of the claim set that this voter has applied; none when it needs the full set.
        #[n(0)]
        applied: Option<u64>,
        /// The claims in this request that the voter does not confirm.
        #[n(1)]
        #[cbor(decode_with = "decode_bounded")]
        refused: Vec<RefusedClaim>,
    },
    /// The voter has a newer roster, or another one of the same version. The requester must fetch it.
    #[n(1)]
    StaleEpoch,
    /// The requester has a newer roster, which the voter must fetch first.
    #[n(2)]
    NewerEpoch,
    /// The voter started recently and may have forgotten a grant (R6).
    #[n(3)]
    Quiet {
        /// The remaining wait in milliseconds.
        #[n(0)]
        for_ms: u32,
    },
    /// Another session of the same member is granted: the one before a restart, or a cloned machine.
    #[n(4)]
    DuplicateSession,
    /// The requester is not a member.
    #[n(5)]
    NotOnRoster,
    /// The requester's counters are lower than this voter remembers (R9).
    #[n(6)]
    RolledBack,
    /// A later request of the session arrived first; this one had no effect.
    #[n(7)]
    Outdated,
}

impl Verdict {
    /// Returns whether it grants everything to a session that the voter already knew.
    pub fn is_plain(&self) -> bool {
        matches!(self, Self::Granted { applied: Some(_), refused } if refused.is_empty())
    }
}

/// A claim that a voter does not confirm.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RefusedClaim {
    /// The node.
    #[n(0)]
    pub node: NodeName,
    /// Why it is not confirmed.
    #[n(1)]
    pub reason: RefusalReason,
}

/// The reason why a voter does not confirm a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum RefusalReason {
    /// Another member's session holds the node at this voter.
    #[n(0)]
    Held {
        /// That member.
        #[n(0)]
        by: MemberId,
        /// How long that session is still granted here, in milliseconds.
        #[n(1)]
        for_ms: u32,
    },
    /// The term was used before.
    #[n(1)]
    StaleTerm {
        /// The lowest acceptable term.
        #[n(0)]
        at_least: u64,
    },
    /// The set of voters changed recently, and claims that the former voters confirmed may still be in force (R7).
    #[n(2)]
    Settling {
        /// The remaining wait in milliseconds.
        #[n(0)]
        for_ms: u32,
    },
    /// Two live sessions of the requester's identity were seen. Neither gets new claims.
    #[n(3)]
    Duplicate,
}

/// Ends a session at a clean stop. The voter drops it and all its claims at once.
///
/// The member must stop acting before it sends this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LeaseRelease {
    /// The session that ends.
    #[n(0)]
    pub session: SessionId,
}

/// A member's place in the queue for a write lock (R17). It only makes the lock fair: the voters decide who holds it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LockQueue {
    /// The reserved node name that stands for the lock.
    #[n(0)]
    pub lock: NodeName,
    /// When the sender received its oldest command that needs the lock; none if there is no such command any more.
    #[n(1)]
    pub since: Option<LogicalTime>,
}

/// A request for the shared lock of a site, or its grant (R20). For one lease, the grantor then confirms no claim on
/// the site's own write lock. The requester sends the grant back once it no longer relies on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SharedLock {
    /// Whether this is the answer.
    #[n(0)]
    pub is_grant: bool,
    /// The roster of both members.
    #[n(1)]
    pub mark: RosterMark,
    /// The requester's session.
    #[n(2)]
    pub session: SessionId,
    /// When the request was sent, in nanoseconds on the requester's boot clock.
    #[n(3)]
    pub sent_at: u64,
    /// The sender's logical clock (R18).
    #[n(4)]
    pub clock: LogicalTime,
}

/// The part of a site's write lock name that follows [`LOCK_PREFIX`].
const SITE_LOCK: &str = "site.";

/// Returns the reserved node name that stands for the write lock of a site.
pub fn site_lock(site: &SiteName) -> NodeName {
    NodeName::new(&format!("{LOCK_PREFIX}{SITE_LOCK}{site}")).expect("a valid name")
}

/// The highest counters seen from each member. R9.
#[derive(Clone, Debug, Default)]
struct Stamps {
    seen: BTreeMap<MemberId, Stamp>,
}

impl Stamps {
    /// Returns whether neither counter is lower than before.
    fn admit(&self, member: MemberId, stamp: Stamp) -> bool {
        let is_newer = |seen: &Stamp| stamp.incarnation >= seen.incarnation && stamp.sequence >= seen.sequence;
        RISING_COUNTERS.requires(self.seen.get(&member).is_none_or(is_newer))
    }

    fn remember(&mut self, member: MemberId, stamp: Stamp) {
        let seen = self.seen.entry(member).or_default();
        seen.incarnation = seen.incarnation.max(stamp.incarnation);
        seen.sequence = seen.sequence.max(stamp.sequence);
    }
}

/// Returns how many bytes a claim on a node, its release or its refusal may take in a message.
fn bytes_of_claim(node: &NodeName) -> usize {
    node.as_str().len() + 30
}

/// Whether other members have seen higher counters of this member than its disk has (R9). If so, the disk was rolled
/// back or cloned, and the member's vote does not count.
///
/// This holds for one generation of rosters, since a recovery decides anew which members count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OldDisk(Option<u64>);

impl OldDisk {
    /// Creates it from the generation for which it was stored; none if the disk is not an old one.
    pub const fn in_generation(generation: Option<u64>) -> Self {
        Self(generation)
    }

    /// Returns whether it is known under a roster that the disk is an old copy.
    pub fn is_known(self, roster: &Roster) -> bool {
        self.0 == Some(roster.version.generation)
    }

    /// Returns whether this member must give no vote to others.
    ///
    /// Other members may rely on promises that it has forgotten, or on a clone that also votes. With only two voters
    /// this is harmless: the other voter is part of every majority, so it knows every decision.
    pub fn forbids_votes(self, roster: &Roster) -> bool {
        self.is_known(roster) && roster.voters().len() > 2
    }
}

fn is_small<T: Encode<()>>(message: &T) -> bool {
    minicbor::to_vec(message).is_ok_and(|bytes| bytes.len() <= SMALL_BYTES_MAX)
}

/// Decodes a list of at most [`OPS_MAX`] entries.
fn decode_bounded<'b, C, T: Decode<'b, C>>(d: &mut Decoder<'b>, context: &mut C) -> Result<Vec<T>, DecodeError> {
    let mut list = Vec::new();
    for entry in d.array_iter_with(context)? {
        if list.len() == OPS_MAX {
            return Err(DecodeError::message("more claims than a lease message may hold"));
        }
        list.push(entry?);
    }
    Ok(list)
}

/// Returns a wait in whole milliseconds, rounded up so that a retry after it is not too early.
fn millis(wait: Duration) -> u32 {
    u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::fixture::{node, session, stamp};
    use super::*;

    fn request(claims: ClaimSet) -> LeaseRequest {
        let version = Version { generation: u64::MAX, epoch: u64::MAX };
        let mark = RosterMark([255; 8]);
        LeaseRequest {
            version,
            mark,
            session: session(255),
            stamp: stamp(u64::MAX),
            seq: u64::MAX,
            seated: true,
            claims,
            clock: None,
            site_seated: None,
            wall: None,
        }
    }

    #[test]
    fn lease_messages_round_trip() {
        let ops =
            vec![ClaimOp::Hold { node: node("n1"), term: 7 }, ClaimOp::Release { node: node("n2"), used: Some(3) }];
        let delta = ClaimSet::Delta { full: 1, base: 2, version: 4, complete: true, ops };
        let full = ClaimSet::Full { version: 4, complete: false, holds: vec![(node("n1"), 7)] };
        for sent in [request(delta), request(full)] {
            let bytes = minicbor::to_vec(&sent).expect("encodes");
            assert_eq!(minicbor::decode::<LeaseRequest>(&bytes).expect("decodes"), sent);
        }
        let reasons = [
            RefusalReason::Held { by: MemberId([1; 16]), for_ms: 9 },
            RefusalReason::StaleTerm { at_least: 3 },
            RefusalReason::Settling { for_ms: 5 },
            RefusalReason::Duplicate,
        ];
        let refused = reasons.map(|reason| RefusedClaim { node: node("n1"), reason }).to_vec();
        let verdicts = [
            Verdict::Granted { applied: Some(4), refused },
            Verdict::Granted { applied: None, refused: Vec::new() },
            Verdict::StaleEpoch,
            Verdict::NewerEpoch,
            Verdict::Quiet { for_ms: 12 },
            Verdict::DuplicateSession,
            Verdict::NotOnRoster,
            Verdict::RolledBack,
            Verdict::Outdated,
        ];
        for verdict in verdicts {
            let (version, mark) = (Version::default(), RosterMark([3; 8]));
            let (session, voter_session) = (session(1), session(2));
            let sent = LeaseAck {
                version,
                mark,
                session,
                seq: 6,
                voter_session,
                stamp: stamp(1),
                verdict,
                clock: None,
                seated: None,
                wall: None,
            };
            let bytes = minicbor::to_vec(&sent).expect("encodes");
            assert_eq!(minicbor::decode::<LeaseAck>(&bytes).expect("decodes"), sent);
        }
    }

    #[test]
    fn a_renewal_stays_below_two_hundred_bytes() {
        let (full, base, version) = (u64::MAX, u64::MAX, u64::MAX);
        let renewal = request(ClaimSet::Delta { full, base, version, complete: true, ops: Vec::new() });
        assert!(minicbor::to_vec(&renewal).expect("encodes").len() < 200);
        assert!(renewal.is_small());
    }

    #[test]
    fn a_request_that_exceeds_a_datagram_is_not_small() {
        let holds = (0..200).map(|i| (node(&format!("n{i}")), 1)).collect();
        assert!(!request(ClaimSet::Full { version: 200, complete: true, holds }).is_small());
    }

    #[test]
    fn a_request_with_too_many_claims_is_rejected() {
        let holds = |count| (0..count).map(|i| (node(&format!("n{i}")), 1)).collect();
        for (count, is_read) in [(OPS_MAX, true), (OPS_MAX + 1, false)] {
            let claims = ClaimSet::Full { version: 1, complete: true, holds: holds(count) };
            let bytes = minicbor::to_vec(request(claims)).expect("encodes");
            assert_eq!(minicbor::decode::<LeaseRequest>(&bytes).is_ok(), is_read, "{count}");
        }
    }

    #[test]
    fn counters_that_go_back_are_not_admitted() {
        // R9: either counter alone reveals a rolled-back disk.
        let member = MemberId([1; 16]);
        let mut stamps = Stamps::default();
        stamps.remember(member, Stamp { incarnation: 5, sequence: 7 });
        for (incarnation, sequence, is_admitted) in [(5, 7, true), (6, 8, true), (4, 8, false), (6, 6, false)] {
            assert_eq!(stamps.admit(member, Stamp { incarnation, sequence }), is_admitted);
        }
    }

    #[test]
    fn a_wait_is_rounded_up() {
        assert_eq!(millis(Duration::from_nanos(1)), 1);
        assert_eq!(millis(Duration::from_millis(3)), 3);
        assert_eq!(millis(Duration::from_secs(u64::MAX)), u32::MAX);
    }

    #[test]
    fn an_old_disk_forbids_votes_only_in_its_generation_and_among_more_than_two_voters() {
        for (generation, voters, expected) in
            [(Some(0), 3, true), (Some(0), 2, false), (Some(1), 3, false), (None, 3, false)]
        {
            assert_eq!(OldDisk::in_generation(generation).forbids_votes(&fixture::roster(voters)), expected);
        }
    }
}
