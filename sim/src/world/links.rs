//! Simulates the links between members: dialling, keep-alives and connection loss.

use collective_core::event::Event;
use collective_protocols::message::Hello;
use collective_types::identity::Fingerprint;

use super::World;
use crate::fault::{MS, SECOND};
use crate::member::name;
use crate::mix::Purpose;
use crate::network::IDLE_TIMEOUT;
use crate::runner::View as _;
use crate::trace::Seen;

/// How often a link that is down is dialled.
const DIAL_EVERY: u64 = 300 * MS;
/// How often the links that are up are checked.
pub(super) const CHECK_INTERVAL: u64 = SECOND;

impl World {
    /// Dials repeatedly until the link is up, unless that is already in progress.
    pub(super) fn keep_dialling(&mut self, a: usize, b: usize) {
        let (a, b) = (a.min(b), a.max(b));
        let place = a * self.hosts.len() + b;
        if !std::mem::replace(&mut self.is_dialling[place], true) {
            self.dial_later(a, b);
        }
    }

    fn dial_later(&mut self, a: usize, b: usize) {
        let every = DIAL_EVERY + self.run.mix.range(Purpose::Dial, self.queued, 0, 200) * MS;
        self.then(every, move |world| world.dial_again(a, b));
    }

    fn dial_again(&mut self, a: usize, b: usize) {
        if self.network.link(a, b).is_some() {
            self.is_dialling[a * self.hosts.len() + b] = false;
        } else {
            self.dial(a, b);
            self.dial_later(a, b);
        }
    }

    /// Closes one end of a link. Returns whether it was open.
    pub(super) fn drop_end(&mut self, at: usize, peer: usize) -> bool {
        self.keep_dialling(at, peer);
        self.network.drop_end(at, peer)
    }

    /// Tries to open a link.
    pub(super) fn dial(&mut self, a: usize, b: usize) {
        let (a, b) = (a.min(b), a.max(b));
        let there = self.is_awake(a) && self.is_awake(b);
        if a == b || !there || self.network.link(a, b).is_some() || !self.passes_both(a, b) {
            return;
        }
        if self.run.active.jam(a, b).is_some() || self.is_same_identity(a, b) || !self.finds(a, b) {
            return;
        }
        for (from, to) in [(a, b), (b, a)] {
            let key = self.hosts[from].fingerprint;
            if !self.hosts[to].peers.contains(&key) {
                // A member that was removed while it was away is notified when it dials. One without peers never does.
                if let Some(notice) = self.hosts[to].removed.get(&key).cloned()
                    && !self.hosts[from].peers.is_empty()
                {
                    let delay = self.delay(to, from);
                    self.handle_later(delay, from, Event::Removed { notice });
                }
                return;
            }
        }
        let hellos = [a, b].map(|at| {
            let host = &self.hosts[at];
            host.core.as_ref().and_then(|core| host.release.hello(core.view().hello()))
        });
        if let [Some(hello_a), Some(hello_b)] = hellos {
            let delay = self.delay(a, b) + self.delay(b, a) + self.delay(a, b);
            self.then(delay, move |world| world.shake(a, b, (hello_a, hello_b)));
        }
    }

    pub(crate) fn passes_both(&self, a: usize, b: usize) -> bool {
        self.run.active.passes(a, b, self.time) && self.run.active.passes(b, a, self.time)
    }

    fn shake(&mut self, a: usize, b: usize, (hello_a, hello_b): (Hello, Hello)) {
        let sessions = [(a, &hello_a), (b, &hello_b)];
        let same = sessions.iter().all(|(at, hello)| {
            self.is_awake(*at)
                && self.hosts[*at].core.as_ref().is_some_and(|core| core.view().hello().session == hello.session)
        });
        if !same || self.network.link(a, b).is_some() || !self.passes_both(a, b) {
            return;
        }
        for (at, peer) in [(a, b), (b, a)] {
            // There is one link per key: the link of a clone replaces that of the original.
            let twins = if self.has_clones { self.network.linked(at) } else { Vec::new() };
            for other in twins.into_iter().filter(|other| self.is_same_identity(*other, peer)).collect::<Vec<_>>() {
                self.lose_end(at, other, "replaced by a new link");
            }
            self.lose_end(at, peer, "replaced by a new link");
        }
        if !(self.is_awake(a) && self.is_awake(b)) {
            // One of them crashed while it handled the lost link.
            return;
        }
        self.network.connect(a, b, self.time);
        self.count("link up");
        self.note(Some(a), || Seen::LinkUp { peer: name(b) });
        for (at, peer, hello) in [(a, b, hello_b), (b, a, hello_a)] {
            let (key, address) = (self.hosts[peer].fingerprint, self.hosts[peer].address);
            self.handle(at, Event::LinkUp { peer: key, address, hello });
        }
    }

    pub(super) fn lose_end(&mut self, at: usize, peer: usize, reason: &'static str) {
        if self.drop_end(at, peer) {
            self.note(Some(at), || Seen::LinkDown { peer: name(peer), why: reason.to_owned() });
            let key = self.hosts[peer].fingerprint;
            self.handle(at, Event::LinkDown { peer: key, reason: reason.to_owned() });
        }
    }

    /// Closes an end after a delay, because the other end is gone, unless it has a new link by then.
    pub(super) fn lose_later(&mut self, delay: u64, (at, peer): (usize, usize), link: u64, reason: &'static str) {
        self.then(delay, move |world| {
            if world.is_live(at, peer, link) {
                world.lose_end(at, peer, reason);
            }
        });
    }

    /// Starts the periodic check of a member's links.
    pub(super) fn start_link_checks(&mut self, at: usize) {
        self.look(at);
        self.then(CHECK_INTERVAL, move |world| world.start_link_checks(at));
    }

    /// Checks the links of a member. A link ends when its peer is silent for too long, or has forgotten it.
    fn look(&mut self, at: usize) {
        if !self.is_awake(at) {
            return;
        }
        self.probe_for_restored_members(at);
        for peer in self.network.linked(at) {
            let Some(end) = self.network.end(at, peer) else { continue };
            let hears = self.is_awake(peer)
                && self.run.active.passes(peer, at, self.time)
                && self.run.active.jam(peer, at).is_none();
            let knows = self.network.end(peer, at).is_some_and(|other| other.link == end.link);
            if hears && knows {
                self.network.received(at, peer, self.time);
            } else if self.time.saturating_sub(end.heard) > IDLE_TIMEOUT {
                self.lose_end(at, peer, "timed out");
            } else if hears && self.run.active.passes(at, peer, self.time) {
                self.lose_end(at, peer, "forgotten by the peer");
            }
        }
    }

    /// Closes links to keys that the member no longer links to.
    pub(super) fn close_unknown_links(&mut self, at: usize) {
        for peer in self.network.linked(at) {
            let key = self.hosts[peer].fingerprint;
            if self.hosts[at].peers.contains(&key) {
                continue;
            }
            if let Some(link) = self.network.link(at, peer)
                && self.run.active.passes(at, peer, self.time)
            {
                let delay = self.delay(at, peer);
                match self.hosts[at].removed.get(&key).cloned() {
                    Some(notice) => self.handle_later(delay, peer, Event::Removed { notice }),
                    None => self.lose_later(delay, (peer, at), link, "closed by the peer"),
                }
            }
            if let Some(end) = self.network.end(at, peer) {
                self.lose_later(0, (at, peer), end.link, "no member any more");
            }
        }
    }

    /// Returns the host with a key. If a clone shares the key, returns the host that is linked.
    pub(super) fn host_linked(&mut self, from: usize, key: Fingerprint) -> Option<usize> {
        let linked = |at: &usize| self.hosts[*at].has_key(key) && self.network.end(from, *at).is_some();
        let is_cloned = self.has_clones && self.hosts.iter().filter(|host| host.has_key(key)).count() > 1;
        if is_cloned { (0..self.hosts.len()).find(linked) } else { self.host_of(key) }
    }

    /// Returns whether two hosts run with the same identity. Such a pair never links.
    fn is_same_identity(&self, a: usize, b: usize) -> bool {
        self.hosts[a].fingerprint == self.hosts[b].fingerprint
    }
}
