//! The lease holder's state for one voter: what was sent, what the voter has acknowledged, and what its last grant
//! covers.
//!
//! # Invariants
//!
//! - Unanswered requests are ordered by `seq`. An answer discards all older requests, so answers take effect in order.
//! - Acknowledged progress belongs to one session of the voter and to one full set. It is discarded when either
//!   changes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use collective_types::identity::{MemberId, RosterMark, SessionId};
use collective_types::name::NodeName;
use collective_types::roster::Version;
use collective_types::time::Instant;

use super::holder::ClaimEvent;
use super::ledger::{Ledger, Part};
use super::voter_uptime::VoterRun;
use super::{
    CLAIMS_BYTES_MAX, ClaimOp, ClaimSet, LeaseAck, LeaseRequest, OPS_MAX, RefusalReason, RefusedClaim, bytes_of_claim,
};

/// Maximum number of unanswered requests that are remembered for each voter. This covers one lease duration, including
/// the additional requests that changed claims trigger.
const OUTSTANDING_MAX: usize = 32;

/// The state that a holder keeps about one voter.
#[derive(Clone, Debug, Default)]
pub(super) struct Peer {
    /// Unanswered requests with their `seq`, oldest first.
    pub(super) outstanding: VecDeque<(u64, Sent)>,
    pub(super) progress: Option<Progress>,
    pub(super) grant: Option<Grant>,
    /// Claims that it refused, as of its last grant.
    pub(super) refused: BTreeMap<NodeName, Refused>,
    /// Whether the voter has granted a lease since the last request that exceeded a datagram. Until it has, it gets
    /// only small requests.
    pub(super) may_send_large: bool,
    /// Until when no other request is sent, so that none overtakes a request on a stream.
    pub(super) stream_until: Option<Instant>,
    /// When the next request is due at the latest.
    pub(super) round_at: Instant,
    /// Whether a request is due before that.
    pub(super) is_due: bool,
    /// When a refused claim may be repeated.
    pub(super) retry_at: Option<Instant>,
    pub(super) last_ack: Option<Instant>,
    /// The time since which the voter has been rejecting the newest request as outdated.
    pub(super) outdated_since: Option<Instant>,
    pub(super) run: VoterRun,
}

/// One request that was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) at: Instant,
    /// The `seq` of the full set that it is or builds on.
    pub(super) full: u64,
    /// It contains the versions after `base` up to `version`.
    pub(super) base: u64,
    pub(super) version: u64,
    pub(super) complete: bool,
    /// Refused claims that it repeats.
    pub(super) retried: Vec<NodeName>,
    pub(super) is_small: bool,
}

/// The versions that a voter has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// The voter's session. After a restart the voter has forgotten them.
    pub(super) voter_session: SessionId,
    pub(super) full: u64,
    pub(super) base: u64,
}

/// A voter's last grant.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grant {
    pub(super) version: Version,
    pub(super) mark: RosterMark,
    /// When the request was sent: the earliest time from which the voter can have counted.
    pub(super) sent_at: Instant,
    /// The version of the claim set that it covers.
    pub(super) applied: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Refused {
    /// The number of the claim in the ledger.
    pub(super) number: u64,
    /// When to repeat the claim.
    pub(super) retry_at: Instant,
    pub(super) reason: RefusalReason,
}

impl Refused {
    /// Returns whether the next request repeats the claim.
    fn is_due(&self, pending: &BTreeMap<u64, NodeName>, now: Instant) -> bool {
        // A claim that a quorum has confirmed may only have overtaken the release by the previous manager. That member
        // may stop next, and then its vote expires before the time that this voter has named.
        let is_handover = matches!(self.reason, RefusalReason::Held { .. }) && !pending.contains_key(&self.number);
        is_handover || self.retry_at <= now
    }
}

impl Peer {
    /// Returns when a request to the voter is due even between rounds.
    pub(super) fn due_at(&self) -> Option<Instant> {
        let due = if self.is_due { Instant::ZERO } else { self.retry_at? };
        Some(due.max(self.stream_until.unwrap_or_default()))
    }

    /// Returns what the voter has acknowledged, if the ledger still has all later changes.
    pub(super) fn known(&self, ledger: &Ledger, dropped_at_seq: u64) -> Option<Progress> {
        // A full set that was sent after releases were dropped also conveyed them, because it omitted those nodes.
        self.progress.filter(|progress| progress.base >= ledger.dropped() || progress.full > dropped_at_seq)
    }

    /// Returns the next claims to send to the voter, and the refused claims that this repeats.
    pub(super) fn next_claims(
        &self,
        ledger: &Ledger,
        pending: &BTreeMap<u64, NodeName>,
        dropped_at_seq: u64,
        now: Instant,
    ) -> (ClaimSet, Vec<NodeName>) {
        let Some(Progress { full, base, .. }) = self.known(ledger, dropped_at_seq) else {
            // The voter needs the full set. If an up-to-date one is in flight, wait for its answer.
            if self.full_in_flight().is_some_and(|(_, sent)| sent.complete && sent.version >= ledger.version()) {
                return (self.renewal_only(), Vec::new());
            }
            let Part { version, complete, changes: holds } = ledger.oldest_holds();
            return (ClaimSet::Full { version, complete, holds }, Vec::new());
        };

        // Otherwise it needs only the changes since the version that it has acknowledged.
        let Part { version, complete, changes: mut ops } = ledger.changes_after(base);

        // The remaining space is used to retry refused claims.
        let mut retried = Vec::new();
        let mut bytes: usize = ops.iter().map(|op| bytes_of_claim(op.node())).sum();
        for (node, refused) in &self.refused {
            if ops.len() >= OPS_MAX || bytes + bytes_of_claim(node) > CLAIMS_BYTES_MAX {
                break;
            }
            let Some((number, term)) = ledger.hold(node) else { continue };
            if refused.is_due(pending, now) && number == refused.number {
                bytes += bytes_of_claim(node);
                ops.push(ClaimOp::Hold { node: node.clone(), term });
                retried.push(node.clone());
            }
        }

        debug_assert!(ops.len() <= OPS_MAX, "the voter must be able to decode the request");
        (ClaimSet::Delta { full, base, version, complete, ops }, retried)
    }

    /// Returns the last unanswered full set.
    pub(super) fn full_in_flight(&self) -> Option<(u64, &Sent)> {
        self.outstanding.iter().rev().find(|(seq, sent)| sent.full == *seq).map(|(seq, sent)| (*seq, sent))
    }

    /// Returns a claim set that only renews the session.
    ///
    /// It builds on a full set in progress instead of replacing it, so that a voter with a long round trip stays in
    /// step.
    pub(super) fn renewal_only(&self) -> ClaimSet {
        let full = self.full_in_flight().map(|(seq, _)| (seq, 0));
        let known = self.progress.map(|progress| (progress.full, progress.base));
        let (full, base) = full.or(known).unwrap_or_default();
        ClaimSet::Delta { full, base, version: base, complete: false, ops: Vec::new() }
    }

    pub(super) fn note_sent(&mut self, request: &LeaseRequest, retried: Vec<NodeName>, is_small: bool, now: Instant) {
        debug_assert!(self.outstanding.back().is_none_or(|(seq, _)| *seq < request.seq), "seq must increase");
        let (full, base, version, complete) = match &request.claims {
            ClaimSet::Full { version, complete, .. } => (request.seq, 0, *version, *complete),
            ClaimSet::Delta { full, base, version, complete, .. } => (*full, *base, *version, *complete),
        };
        let sent = Sent { at: now, full, base, version, complete, retried, is_small };
        self.outstanding.push_back((request.seq, sent));
        if self.outstanding.len() > OUTSTANDING_MAX {
            self.outstanding.pop_front();
        }
        self.is_due = false;
        self.retry_at = None;
    }

    /// Returns how many requests of the last round the voter has not answered.
    pub(super) fn unanswered(&self, now: Instant, round: Duration) -> usize {
        self.outstanding.iter().rev().take_while(|(_, sent)| sent.at + round > now).count()
    }

    /// Returns the request with that `seq`, and forgets it and all older ones. Answers to those would come too late.
    pub(super) fn take_sent(&mut self, seq: u64) -> Option<Sent> {
        let place = self.outstanding.binary_search_by_key(&seq, |(seq, _)| *seq).ok()?;
        let (_, sent) = self.outstanding.drain(..=place).next_back()?;
        // With no request left on a stream, a datagram has nothing to overtake.
        if self.outstanding.iter().all(|(_, sent)| sent.is_small) {
            self.stream_until = None;
        }
        Some(sent)
    }

    /// Processes a grant and returns whether its refusals count.
    ///
    /// They do not count when the voter needs the full set first, or when the answer refers to a full set that another
    /// one has replaced since.
    pub(super) fn on_grant(&mut self, ack: &LeaseAck, sent: &Sent, applied: Option<u64>) -> bool {
        let mut grant = Grant { version: ack.version, mark: ack.mark, sent_at: sent.at, applied: None };
        let known = self.progress.filter(|progress| progress.full == sent.full);
        let before = if sent.full == ack.seq {
            Some(0) // A full set: nothing before it counts.
        } else {
            known.filter(|progress| progress.voter_session == ack.voter_session).map(|progress| progress.base)
        };

        if let (Some(before), Some(applied)) = (before, applied) {
            // A request repeats everything unacknowledged, so its answer lists every refusal up to its version.
            let base = applied.min(sent.version).max(before);
            self.progress = Some(Progress { voter_session: ack.voter_session, full: sent.full, base });
            grant.applied = Some(base);
        } else if known.is_none() && self.progress.is_some() {
            return false; // It does not refer to the set in use, so it does not renew that one either.
        } else {
            // The voter has restarted or lost the set, so this grant counts for quorum but confirms no claim.
            self.progress = None;
            self.refused.clear();
        }
        self.grant = Some(grant);
        grant.applied.is_some()
    }

    /// Forgets the refusals that the answer to the request `seq` supersedes, and those of claims that have ended.
    pub(super) fn forget_answered_refusals(&mut self, seq: u64, sent: &Sent, ledger: &Ledger) {
        let is_full = sent.full == seq;
        for node in &sent.retried {
            self.refused.remove(node);
        }
        self.refused.retain(|node, refused| {
            // The answer covers every claim in the request; a full set starts over.
            let is_covered = sent.base < refused.number && refused.number <= sent.version;
            !is_covered && !is_full && ledger.hold(node).is_some_and(|(number, _)| number == refused.number)
        });
    }

    /// Records the refusals of a grant and returns those that concern pending claims.
    pub(super) fn on_refusals(
        &mut self,
        from: MemberId,
        refusals: &[RefusedClaim],
        sent: &Sent,
        ledger: &Ledger,
        pending: &BTreeMap<u64, NodeName>,
        now: Instant,
    ) -> Vec<ClaimEvent> {
        let mut events = Vec::new();
        for RefusedClaim { node, reason } in refusals {
            let Some((number, term)) = ledger.hold(node).filter(|(number, _)| *number <= sent.version) else {
                continue; // Released or claimed again since.
            };
            let retry_at = now + reason.retry_delay();
            self.refused.insert(node.clone(), Refused { number, retry_at, reason: *reason });
            // Only a pending claim is urgent. One that a quorum has confirmed is retried with a regular round.
            if pending.contains_key(&number) {
                self.retry_at = Some(self.retry_at.map_or(retry_at, |soonest| soonest.min(retry_at)));
                events.push(ClaimEvent::Refused { node: node.clone(), term, reason: *reason, by: from });
            }
        }
        events
    }

    /// Returns whether there are changes that the voter lacks and that are not in progress.
    pub(super) fn has_unsent_changes(&self, ledger: &Ledger, dropped_at_seq: u64) -> bool {
        let known = self.known(ledger, dropped_at_seq);
        let has_all = known.is_some_and(|progress| progress.base >= ledger.version());
        let covers_all = |(seq, sent): &(u64, Sent)| {
            let is_understood = sent.full == *seq || known.is_some_and(|progress| progress.full == sent.full);
            !sent.is_small || (is_understood && sent.complete && sent.version >= ledger.version())
        };
        !has_all && !self.outstanding.iter().any(covers_all)
    }

    /// Returns whether the voter's last grant refuses a claim of that number.
    pub(super) fn refuses(&self, node: &NodeName, number: u64) -> bool {
        self.refused.get(node).is_some_and(|refused| refused.number == number)
    }
}

impl RefusalReason {
    /// Returns after how long the claim is repeated.
    const fn retry_delay(self) -> Duration {
        match self {
            Self::Held { for_ms, .. } | Self::Settling { for_ms } => Duration::from_millis(for_ms as u64),
            Self::Duplicate => Duration::from_secs(1),
            // The higher term may belong to a claim that another member gives up without having used it.
            Self::StaleTerm { .. } => Duration::from_secs(3),
        }
    }
}
