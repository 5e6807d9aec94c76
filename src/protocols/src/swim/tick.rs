//! The failure detector's timers: starting probes, escalating to indirect probes, and declaring suspects down.

use collective_types::identity::MemberId;
use collective_types::time::Instant;

use super::{
    Cause, LARGE_CLUSTER, PROBE_ANYWAY_PERIODS, REPROBE_FIRST, REPROBE_MAX, Relay, SCANS_PER_PERIOD, Swim, SwimFrame,
    SwimOut,
};
use crate::liveness::Liveness;

impl Swim {
    pub(super) fn tick_probes(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        for id in self.probes.due_by(now) {
            if self.probes.get(id).is_some_and(|probe| probe.escalate.is_some()) {
                self.escalate(id, out);
            }
            if self.probes.get(id).is_some_and(|probe| probe.deadline <= now) {
                self.fail_probe(id, now, out);
            }
        }
    }

    /// Asks k helpers, and sends a ping to the member itself on a stream, which retransmits lost packets.
    pub(super) fn escalate(&mut self, id: MemberId, out: &mut Vec<SwimOut>) {
        let helpers = self.choose_helpers(id);
        let reliable_seq = self.send_ping(id, self.published(id), true, out);
        if let Some(belief) = self.view.get_mut(id) {
            belief.probed(None);
        }
        let Some(seq) = self.probes.get(id).map(|probe| probe.seq) else { return };
        for to in &helpers {
            let frame = SwimFrame::PingReq { seq, target: id };
            out.push(SwimOut::Send { to: *to, frame, reliable: false });
        }
        self.probes.change(id, |probe| {
            probe.escalate = None;
            probe.reliable_seq = Some(reliable_seq);
            probe.helpers = helpers.into_iter().map(|helper| (helper, false)).collect();
        });
    }

    /// Ends a probe without an answer.
    pub(super) fn fail_probe(&mut self, id: MemberId, now: Instant, out: &mut Vec<SwimOut>) {
        let Some(probe) = self.probes.remove(id) else { return };
        debug_assert!(probe.deadline <= now, "a probe must not fail before its deadline");
        if probe.is_scheduled {
            // Lifeguard 4.1: if helpers are silent too, this member itself may be at fault; without helpers, any
            // failure counts.
            let silent = probe.helpers.values().filter(|has_reported| !**has_reported).count();
            self.adjust_health(if probe.helpers.is_empty() { 1 } else { i32::try_from(silent).unwrap_or(i32::MAX) });
        }

        let Some(belief) = self.view.get(id).copied() else { return };
        // The failure proves nothing new if the member is already down, or has sent another frame meanwhile.
        if !belief.state.is_up() || belief.last_heard.is_some_and(|heard| heard >= probe.started) {
            return;
        }

        // The suspicion now rests on this member's own probe, so it may lead to a verdict. Its timeout counts from when
        // the first ping was overdue.
        let through: Vec<_> = probe.helpers.into_keys().collect();
        let since = probe.started + self.timeout();
        let silence = belief.last_heard.map(|heard| now.since(heard));
        self.suspect(id, since, Cause::Silent { through: through.clone(), silence }, now, out);
        self.suspicions.make_own(id, through);

        // Gossip makes the other members probe the suspect too.
        if self.should_publish(id, belief.incarnation)
            && let Some(peer) = self.peers.get_mut(&id)
        {
            peer.published = Some(belief.incarnation);
            out.push(SwimOut::PublishSuspicion { accused: id, incarnation: belief.incarnation });
            // Lifeguard 4.3: the accused is informed first, on a stream so that the frame is not lost.
            self.send_ping(id, Some(belief.incarnation), true, out);
        }

        // Probing continues, because any answer ends the suspicion.
        self.start_probe(id, false, now, out);
        // Total silence or a second suspect suggests a partition rather than a single failure.
        if self.heard < probe.started || self.suspicions.own().len() > 1 {
            self.probe_silent_members(now, out);
        }
    }

    /// Probes every member that was silent for a period, because this member or a whole site may be partitioned.
    ///
    /// Probing one after the other in longer periods would detect the last of ten only after a minute. In a large
    /// cluster most members are always silent, so only some are drawn. If many are gone, each of those that does not
    /// answer triggers more probes.
    pub(super) fn probe_silent_members(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        let period = self.period();
        let mut silent: Vec<_> = self
            .view
            .iter()
            .filter(|(_, it)| it.state.is_up() && it.last_heard.is_none_or(|heard| now.since(heard) > period))
            .map(|(id, _)| id)
            .collect();
        if self.view.len() > LARGE_CLUSTER {
            for _ in 0..LARGE_CLUSTER.min(silent.len()) {
                let at = self.random_below(silent.len());
                self.start_probe(silent.swap_remove(at), false, now, out);
            }
        } else {
            for id in silent {
                self.start_probe(id, false, now, out);
            }
        }
    }

    pub(super) fn tick_relays(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        for (seq, relay) in self.relays.due_by(now) {
            if relay.nack.is_some() {
                let frame = SwimFrame::Nack { seq: relay.origin_seq };
                out.push(SwimOut::Send { to: relay.origin, frame, reliable: false });
                self.take_over_probe(relay, now, out);
            }
            self.relays.remove(seq);
            // An ack that arrives after the nack is still relayed.
            if relay.expires > now {
                self.relays.insert(seq, Relay { nack: None, ..relay });
            }
        }
    }

    /// Continues another member's unanswered probe as this member's own. Two members that probe are faster than one
    /// that probes twice.
    pub(super) fn take_over_probe(&mut self, relay: Relay, now: Instant, out: &mut Vec<SwimOut>) {
        let Some(belief) = self.view.get(relay.target) else { return };
        if belief.state != Liveness::Alive || belief.last_heard.is_some_and(|heard| heard >= relay.started) {
            return;
        }
        self.start_probe(relay.target, false, now, out);
        let deadline = relay.started + self.probe_period();
        self.probes.change(relay.target, |probe| {
            // Only a probe that has just started is backdated. One that was already in flight keeps its times.
            if probe.started == now {
                probe.started = relay.started;
                probe.escalate = Some(now);
                probe.deadline = deadline.max(now);
            }
        });
        self.tick_probes(now, out);
    }

    /// Probes members out of turn: those whose regular traffic has stopped, and those that are down.
    ///
    /// The next scan is due when the first healthy member would be silent for too long.
    pub(super) fn scan(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        let period = self.period();
        let timeout = self.timeout();
        let soon = now + period / SCANS_PER_PERIOD;

        // Find the members that are due for a probe, and stop watching those that need none.
        let mut next = None;
        let mut to_probe = Vec::new();
        for id in std::mem::take(&mut self.watched) {
            let Some((belief, peer)) = self.view.get(id).zip(self.peers.get(&id)) else { continue };
            // Lease messages arrive several times a period. Three missing ones are reason enough to probe now.
            let silence = peer.silence_max(period, timeout);
            let is_healthy = belief.state == Liveness::Alive && silence.is_none() && !peer.link_down;
            if is_healthy || belief.state == Liveness::Left {
                continue;
            }
            self.watched.insert(id);

            let due = match belief.state {
                Liveness::Alive if peer.link_down => Some(now),
                // An overdue member is probed once, until a frame arrives from it.
                Liveness::Alive if peer.overdue => None,
                Liveness::Alive => belief.last_heard.zip(silence).map(|(heard, silence)| heard + silence),
                Liveness::Suspect => Some(if self.is_being_dialled(belief, now) { soon } else { now }),
                Liveness::Down => Some(peer.reprobe),
                Liveness::Left => None,
            };
            let is_due = due.is_some_and(|due| due <= now);
            if is_due && !self.probes.contains(id) {
                to_probe.push((id, belief.state));
            }
            next = [next, due.map(|due| if is_due { soon } else { due })].into_iter().flatten().min();
        }
        self.next_scan = next.unwrap_or(Instant::from_nanos(u64::MAX));

        // Each reason triggers one probe, so it is reset here.
        for (id, state) in to_probe {
            let jitter = 750 + self.random_below(500);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.overdue = true;
                peer.link_down = false;
                // Exponential backoff with jitter, so that the members do not all probe at the same time.
                if state == Liveness::Down {
                    peer.reprobe = now + peer.pause * u32::try_from(jitter).unwrap_or(1_000) / 1_000;
                    peer.pause = (peer.pause * 5 / 4).min(REPROBE_MAX);
                }
            }
            self.start_probe(id, false, now, out);
        }
    }

    /// Declares the suspects down whose suspicion has timed out.
    pub(super) fn expire_suspicions(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        if self.verdict_due().is_none_or(|due| due > now) {
            return;
        }
        let due: Vec<_> = self
            .suspicions
            .own()
            .filter(|(id, suspicion)| suspicion.since + self.suspicion_timeout(*id) <= now)
            .map(|(id, suspicion)| (id, suspicion.through.clone()))
            .collect();
        for (id, through) in due {
            debug_assert_eq!(
                self.view.get(id).map(|belief| belief.state),
                Some(Liveness::Suspect),
                "only a suspect may be declared down"
            );
            let silence = self.view.get(id).and_then(|belief| belief.last_heard).map(|heard| now.since(heard));
            self.set_liveness(id, Liveness::Down, Cause::Silent { through, silence }, now, out);
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.reprobe = now + REPROBE_FIRST;
                peer.pause = REPROBE_FIRST;
            }
        }
    }

    /// Probes the next member of the round. Each round has its own order (SWIM 4.3).
    pub(super) fn probe_next(&mut self, now: Instant, out: &mut Vec<SwimOut>) {
        for _ in 0..self.order.len() {
            if self.cursor >= self.order.len() {
                self.cursor = 0;
                for last in (1..self.order.len()).rev() {
                    let other = self.random_below(last + 1);
                    self.order.swap(last, other);
                }
            }
            let id = self.order[self.cursor];
            self.cursor += 1;
            if self.view.is_up(id) && !self.probes.contains(id) && !self.has_recent_traffic(id, now) {
                self.start_probe(id, true, now, out);
                return;
            }
        }
    }

    /// Returns whether a member needs no probe: it sent frames other than the prober's within a period, and answered a
    /// probe recently. An unhealthy member probes anyway, because answers improve its health score.
    fn has_recent_traffic(&self, id: MemberId, now: Instant) -> bool {
        let is_within = |at: Option<Instant>, bound| at.is_some_and(|at| now.since(at) < bound);
        let last_other = self.peers.get(&id).and_then(|peer| peer.last_other);
        let last_ack = self.view.get(id).and_then(|belief| belief.last_ack);
        self.health == 0
            && is_within(last_other, self.period())
            && is_within(last_ack, self.period() * PROBE_ANYWAY_PERIODS)
    }

    /// Discards the probes that timed out while this process was paused, because their answers may be waiting.
    pub(super) fn wake_from_pause(&mut self, now: Instant) {
        self.adjust_health(1);
        self.probes.clear();
        self.relays.clear();
        self.suspicions.restart_timers(now);
        self.next_scan = now + self.period() / SCANS_PER_PERIOD;
        self.next_period = now + self.period();
    }
}
