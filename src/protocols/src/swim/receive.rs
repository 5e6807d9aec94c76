//! The failure detector's handlers for incoming messages: acks, indirect probe requests, leave notices and suspicions.

use collective_types::identity::MemberId;
use collective_types::safeguards::RISING_COUNTERS;
use collective_types::time::Instant;

use super::{Cause, INCARNATION_MAX, LEAP_MAX, RELAYS_MAX, Relay, Swim, SwimFrame, SwimOut, duration_nanos};
use crate::liveness::{Claim, Liveness};

impl Swim {
    /// Processes an incarnation that the member itself announced, directly or by gossip.
    pub(super) fn on_incarnation(&mut self, member: MemberId, incarnation: u64, now: Instant, out: &mut Vec<SwimOut>) {
        let Some(belief) = self.view.get_mut(member) else { return };
        let claim = Claim { state: Liveness::Alive, incarnation };
        if incarnation > INCARNATION_MAX || !claim.overrides(belief.claim()) {
            return;
        }
        let unheard = belief.incarnation == 0 && belief.last_heard.is_none();
        belief.incarnation = incarnation;
        self.suspicions.invalidate_verdict();
        // The first incarnation seen may be an old one that gossip still relays. It does not prove that the member is
        // alive.
        if !unheard || belief.state == Liveness::Alive {
            self.set_liveness(member, Liveness::Alive, Cause::Incarnation(incarnation), now, out);
        }
    }

    /// Processes a frame of another protocol.
    pub(super) fn on_other_frame(&mut self, member: MemberId, now: Instant, out: &mut Vec<SwimOut>) {
        if let Some(peer) = self.peers.get_mut(&member) {
            peer.last_other = Some(now);
        }
        self.on_frame_from(member, now, out);
    }

    /// Processes a lease message. It is evidence that the member is alive, and shows how often to expect one.
    pub(super) fn on_lease_message(&mut self, member: MemberId, now: Instant, out: &mut Vec<SwimOut>) {
        let period = self.period();
        let timeout = self.timeout();
        if let Some(peer) = self.peers.get_mut(&member) {
            if let Some(last) = peer.last_lease.replace(now) {
                peer.expect_every(now.since(last));
                if let Some(silence) = peer.silence_max(period, timeout) {
                    self.watched.insert(member);
                    self.next_scan = self.next_scan.min(now + silence);
                }
            }
            peer.overdue = false;
        }
        self.on_other_frame(member, now, out);
    }

    /// Processes direct evidence that a member is alive.
    pub(super) fn on_frame_from(&mut self, member: MemberId, now: Instant, out: &mut Vec<SwimOut>) {
        let (Some(belief), Some(peer)) = (self.view.get_mut(member), self.peers.get_mut(&member)) else { return };
        belief.last_heard = Some(now);
        let is_healthy = belief.state == Liveness::Alive;
        if std::mem::take(&mut peer.overdue)
            && let Some(last) = peer.last_lease
        {
            // The member is alive but sends no lease requests, so expect them less often. Otherwise a member and a
            // former voter would probe each other for ever.
            peer.expect_every(now.since(last));
        }
        self.heard = now;
        if !is_healthy {
            self.mark_alive(member, Cause::Heard, now, out);
        }
    }

    /// Processes evidence that a member is alive. One that left returns only with a later incarnation.
    pub(super) fn mark_alive(&mut self, member: MemberId, cause: Cause, now: Instant, out: &mut Vec<SwimOut>) {
        match self.view.get(member).map(|belief| belief.state) {
            None | Some(Liveness::Left | Liveness::Alive) => {}
            Some(Liveness::Suspect) => self.set_liveness(member, Liveness::Alive, cause, now, out),
            Some(Liveness::Down) => {
                self.set_liveness(member, Liveness::Alive, cause, now, out);
                // One member is back, so the network may have healed: probe the others at once.
                for other in self.in_state(|state| state == Liveness::Down) {
                    self.start_probe(other, false, now, out);
                }
            }
        }
    }

    /// Processes the answer to a ping, which ends a relayed probe or this member's own.
    pub(super) fn on_ack(&mut self, from: MemberId, seq: u32, incarnation: u64, now: Instant, out: &mut Vec<SwimOut>) {
        // The ping may have been sent on behalf of another member.
        if let Some(relay) = self.relays.get(seq).copied().filter(|relay| relay.target == from) {
            self.relays.remove(seq);
            let frame = SwimFrame::IndirectAck { seq: relay.origin_seq, target: from, incarnation };
            out.push(SwimOut::Send { to: relay.origin, frame, reliable: false });
        }

        // The answer to either ping of the current probe ends it.
        let Some(probe) = self.probes.get(from) else { return };
        if probe.seq != seq && probe.reliable_seq != Some(seq) {
            return;
        }
        let on_time = probe.escalate.is_some();
        let is_scheduled = probe.is_scheduled;
        let started = probe.started;
        self.probes.remove(from);
        if let Some(belief) = self.view.get_mut(from) {
            belief.last_ack = Some(now);
            // A late answer was already counted as a loss when the probe was escalated.
            if on_time {
                belief.probed(Some(now.since(started)));
            }
        }
        self.adjust_health(if is_scheduled { -1 } else { 0 });
    }

    /// Processes a helper's report that the target answered. It counts only if this helper was asked in that probe.
    pub(super) fn on_indirect_ack(
        &mut self,
        helper: MemberId,
        seq: u32,
        target: MemberId,
        incarnation: u64,
        now: Instant,
        out: &mut Vec<SwimOut>,
    ) {
        let Some(probe) = self.probes.get(target) else { return };
        if probe.seq != seq || !probe.helpers.contains_key(&helper) {
            return;
        }

        let is_scheduled = probe.is_scheduled;
        self.probes.remove(target);
        self.on_incarnation(target, incarnation, now, out);
        self.mark_alive(target, Cause::Answered { through: helper }, now, out);
        self.adjust_health(if is_scheduled { -1 } else { 0 });
    }

    /// Probes a target on behalf of another member, or answers at once if that is unnecessary or impossible.
    pub(super) fn on_ping_request(
        &mut self,
        origin: MemberId,
        origin_seq: u32,
        target: MemberId,
        now: Instant,
        out: &mut Vec<SwimOut>,
    ) {
        let answer = if target == self.me {
            SwimFrame::IndirectAck { seq: origin_seq, target, incarnation: self.incarnation }
        } else if !self.peers.contains_key(&target) || self.relays.len() >= RELAYS_MAX {
            SwimFrame::Nack { seq: origin_seq }
        } else {
            // Lifeguard 4.1: the nack is sent early enough to arrive before the origin's deadline.
            let nack = Some(now + self.escalation_window() * 4 / 5);
            let seq = self.send_ping(target, None, false, out);
            let expires = now + self.period();
            self.relays.insert(seq, Relay { origin, origin_seq, target, started: now, nack, expires });
            return;
        };
        out.push(SwimOut::Send { to: origin, frame: answer, reliable: false });
    }

    pub(super) fn on_leave(&mut self, member: MemberId, incarnation: u64, now: Instant, out: &mut Vec<SwimOut>) {
        let claim = Claim { state: Liveness::Left, incarnation };
        let Some(belief) = self.view.get_mut(member) else { return };
        if incarnation <= INCARNATION_MAX && claim.overrides(belief.claim()) {
            belief.incarnation = incarnation;
            self.set_liveness(member, Liveness::Left, Cause::Left, now, out);
        }
    }

    /// Sends the incarnation at which a member left back to that member, if it still sends pings.
    ///
    /// Such a member was restored from a copy of its disk. Unless it raises its incarnation, it would seem to have left
    /// permanently.
    pub(super) fn report_leave(&mut self, member: MemberId, incarnation: u64, out: &mut Vec<SwimOut>) {
        let left = self.view.get(member).filter(|belief| belief.state == Liveness::Left);
        if let Some(left_at) = left.map(|belief| belief.incarnation).filter(|left_at| incarnation <= *left_at) {
            self.send_ping(member, Some(left_at), true, out);
        }
    }

    /// Processes another member's suspicion. As in memberlist, it is only a reason for this member to probe.
    pub(super) fn on_accusation(
        &mut self,
        by: MemberId,
        accused: MemberId,
        incarnation: u64,
        now: Instant,
        out: &mut Vec<SwimOut>,
    ) {
        let period = self.period();
        let Some(belief) = self.view.get_mut(accused) else { return };
        let claim = Claim { state: Liveness::Suspect, incarnation };
        if !claim.overrides(belief.claim()) {
            return;
        }

        if incarnation > belief.incarnation {
            // It was alive at that incarnation, so the older suspicion is refuted and a new one starts.
            belief.incarnation = incarnation;
            self.suspicions.invalidate_verdict();
            self.suspicions.remove(accused);
        }

        // The accuser needed a period to find out, so the suspect has that much less time, unless a frame arrived here
        // since.
        let before = Instant::from_nanos(now.as_nanos().saturating_sub(duration_nanos(period)));
        let since = belief.last_heard.map_or(before, |heard| heard.max(before));
        self.suspect(accused, since, Cause::Accused { by }, now, out);
        self.start_probe(accused, false, now, out);
    }

    /// Processes a withdrawn suspicion. A member that was suspected only on the word of others is alive again.
    pub(super) fn on_withdrawal(&mut self, accused: MemberId, now: Instant, out: &mut Vec<SwimOut>) {
        let Some(belief) = self.view.get(accused) else { return };
        let accused_still = self.peers.get(&accused).is_some_and(|peer| !peer.accusers.is_empty());
        let own = self.suspicions.is_own(accused);
        match belief.state {
            Liveness::Suspect if !own && !accused_still && belief.last_heard.is_some() => {
                self.set_liveness(accused, Liveness::Alive, Cause::Withdrawn, now, out);
            }
            // Another member receives frames from it again. That justifies an early probe but proves nothing.
            Liveness::Down => self.start_probe(accused, false, now, out),
            Liveness::Alive | Liveness::Suspect | Liveness::Left => {}
        }
    }

    /// Refutes a suspicion against this member by a later incarnation. Only the member itself raises it, and sends it
    /// only once it is durable.
    pub(super) fn refute(&mut self, accuser: MemberId, incarnation: u64, out: &mut Vec<SwimOut>) {
        // The suspicion is already refuted, and the accuser only needs the current incarnation.
        if incarnation < self.incarnation {
            self.send_ping(accuser, None, true, out);
            return;
        }
        // Following an implausible value could exhaust the range of incarnations.
        if incarnation > self.incarnation.saturating_add(LEAP_MAX) {
            return;
        }

        // R9: nobody else raises this member's incarnation, and others see none that is not durable.
        self.knows_later_run |= RISING_COUNTERS.forbids(incarnation > self.incarnation);
        self.accusers.insert(accuser);
        let to = incarnation + 1;
        if self.raising.is_none_or(|raising| raising < to) {
            self.raising = Some(to);
            // Lifeguard 4.1: a member that has to refute has answered too late.
            self.adjust_health(1);
            out.push(SwimOut::RaiseIncarnation { to });
        }
    }

    /// Returns whether another member has shown a later incarnation of this member than its own since the last call.
    /// R9.
    pub fn take_later_run(&mut self) -> bool {
        std::mem::take(&mut self.knows_later_run)
    }

    /// Raises this member's incarnation above all that its disk may have forgotten, unless that is in progress.
    pub fn leap(&mut self, by: u64) -> Vec<SwimOut> {
        let to = self.incarnation.saturating_add(by).min(INCARNATION_MAX);
        if self.raising.is_some_and(|raising| raising >= to) {
            return Vec::new();
        }
        self.raising = Some(to);
        vec![SwimOut::RaiseIncarnation { to }]
    }
}
