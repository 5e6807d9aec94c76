//! Simulates renumbering: all hosts get new addresses at once, and the members must find each other again.
//!
//! In such runs, a member can only be dialled at addresses and names that one of the two members knows, as on a real
//! network. In all other runs, addresses never change and every member can be dialled.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use collective_core::event::{Event, Peer};
use collective_types::identity::Fingerprint;

use super::World;
use crate::member::name;
use crate::scenario::Scenario;
use crate::step::{Step, What};

/// The addresses and names that members know.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// Whether addresses change in this run, and whether members publish DNS names.
    moves: bool,
    has_names: bool,
    /// How many times the addresses have changed.
    moved: u8,
    /// The addresses and names at which each member looks for the others.
    known: BTreeMap<(usize, Fingerprint), Peer>,
}

impl Addresses {
    pub(super) fn of(scenario: &Scenario) -> Self {
        let is_move = |step: &Step| step.act.as_ref().is_some_and(|act| matches!(act.what, What::Renumber { .. }));
        let moves = scenario.steps.iter().any(is_move);
        Self { moves, has_names: scenario.has_names(), ..Self::default() }
    }
}

impl World {
    /// Records where a member looks for the others.
    pub(super) fn note_places(&mut self, at: usize, peers: &[Peer]) {
        if !self.whereabouts.moves {
            return;
        }
        self.whereabouts.known.retain(|(member, _), _| *member != at);
        for peer in peers {
            let entries = peer.fingerprints.iter().map(|key| ((at, *key), peer.clone()));
            self.whereabouts.known.extend(entries);
        }
    }

    /// Gives a newly started member its own address, and the DNS name under which others can look it up.
    pub(super) fn report_address_and_name(&mut self, at: usize) {
        if self.whereabouts.has_names {
            let address = self.hosts[at].address;
            let names = vec![format!("{}:{}", name(at), address.port())];
            self.handle(at, Event::Addresses { addresses: vec![address], names });
        }
    }

    /// Returns whether one of two members knows the present address or the name of the other.
    pub(super) fn finds(&self, a: usize, b: usize) -> bool {
        let looks = |from: usize, to: usize| {
            let host = &self.hosts[to];
            let by_name = format!("{}:{}", name(to), host.address.port());
            let known = self.whereabouts.known.get(&(from, host.fingerprint));
            known.is_some_and(|peer| peer.addresses.contains(&host.address) || peer.names.contains(&by_name))
        };
        self.whereabouts.moved == 0 || looks(a, b) || looks(b, a)
    }

    /// Gives every machine a new address.
    pub(super) fn renumber(&mut self) {
        self.whereabouts.moved += 1;
        for host in &mut self.hosts {
            if let IpAddr::V4(ip) = host.address.ip() {
                let [_, _, high, low] = ip.octets();
                host.address = SocketAddr::from(([10, self.whereabouts.moved, high, low], host.address.port()));
            }
        }
    }
}
