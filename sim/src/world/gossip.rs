//! A simplified stand-in for chitchat at level `core`. It sends only metadata that the receiver lacks, and other
//! members relay it.

use std::collections::VecDeque;
use std::sync::Arc;

use collective_core::event::Event;
use collective_protocols::facts::Facts;
use collective_types::identity::Fingerprint;

use super::World;
use crate::fault::MS;
use crate::host::Publication;
use crate::mix::Purpose;
use crate::runner::View as _;

/// Which publications each member has received.
#[derive(Debug, Default)]
pub(super) struct Received {
    hosts: usize,
    /// By publisher and receiver: the latest publication that the receiver's present process has received; 0 for none.
    numbers: Vec<u64>,
    last: u64,
}

impl Received {
    pub(super) fn new(hosts: usize) -> Self {
        Self { hosts, numbers: vec![0; hosts * hosts], last: 0 }
    }

    /// Assigns a number to the facts that a member publishes.
    pub(super) fn publish(&mut self, by: Fingerprint, facts: Facts) -> Publication {
        self.last += 1;
        Publication { by, number: self.last, facts: Arc::new(facts) }
    }

    /// Forgets what a member has received, because it restarts.
    pub(super) fn forget(&mut self, hearer: usize) {
        self.numbers.iter_mut().skip(hearer).step_by(self.hosts).for_each(|number| *number = 0);
    }

    /// Returns the latest publication of one member that each member has received.
    fn of(&self, publisher: usize) -> &[u64] {
        &self.numbers[publisher * self.hosts..][..self.hosts]
    }
}

impl World {
    /// Starts the periodic gossip of a member.
    pub(super) fn gossip_periodically(&mut self, at: usize) {
        self.gossip(at);
        let roster = self.hosts[at].core.as_ref().map(|core| core.view().roster());
        let usual = roster.map_or(500, |roster| u64::from(roster.timing.gossip_interval_ms)) * MS;
        let every = usual * self.run.mix.range(Purpose::Gossip, self.queued, 90, 110) / 100;
        self.then(every, move |world| world.gossip_periodically(at));
    }

    /// Sends a member's facts to all members that links reach from it and that do not have them yet.
    fn gossip(&mut self, at: usize) {
        if !self.is_awake(at) {
            return;
        }
        let Some(published) = self.hosts[at].published.clone() else { return };
        let is_new = |(to, received): (usize, &u64)| (to != at && *received != published.number).then_some(to);
        let asks = |to: &usize| self.is_awake(*to) && self.hosts[*to].peers.contains(&published.by);
        let asking: Vec<_> = self.received.of(at).iter().enumerate().filter_map(is_new).filter(asks).collect();
        if asking.is_empty() {
            return;
        }
        let hops = self.hops(at, &asking);
        for to in asking.into_iter().filter(|to| hops[*to] > 0) {
            let packet = self.network.packet(at, to);
            if !self.run.mix.chance(Purpose::Loss, packet, self.run.active.loss((at, to), self.time)) {
                let life = self.hosts[to].life;
                let delay = self.delay(at, to) * hops[to];
                let published = published.clone();
                self.then(delay, move |world| world.receive(to, life, at, &published));
            }
        }
    }

    /// Returns the number of links to each host, or 0 for unreachable ones. The search ends once all `wanted` hosts are
    /// found, so others may be missing.
    fn hops(&self, at: usize, wanted: &[usize]) -> Vec<u64> {
        let mut hops = vec![0; self.hosts.len()];
        let mut front = VecDeque::from([at]);
        while let Some(from) = front.pop_front() {
            for to in self.network.linked(from) {
                if to != at
                    && hops[to] == 0
                    && self.is_awake(to)
                    && self.network.link(from, to).is_some()
                    && self.run.active.passes(from, to, self.time)
                {
                    hops[to] = hops[from] + 1;
                    front.push_back(to);
                }
            }
            if wanted.iter().all(|to| hops[*to] > 0) {
                break;
            }
        }
        hops
    }

    /// Delivers a member's facts to another one, unless that has received newer ones meanwhile.
    fn receive(&mut self, to: usize, life: u64, from: usize, published: &Publication) {
        let received = &mut self.received.numbers[from * self.received.hosts + to];
        if self.hosts[to].life == life && self.hosts[to].is_up() && *received < published.number {
            *received = published.number;
            self.trace(to, b"heard", &published.number.to_le_bytes());
            self.handle(to, Event::Gossip { peer: published.by, facts: (*published.facts).clone() });
        }
    }
}
