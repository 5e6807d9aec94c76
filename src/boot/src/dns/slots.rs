//! Limits how much of a resource the clients use together, and each of them alone.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use crate::lock;

pub(super) struct Slots {
    total_max: usize,
    per_client_max: usize,
    /// The client of each slot that is in use.
    clients: Arc<Mutex<Vec<Ipv4Addr>>>,
}

/// One slot, which is free again when it is dropped.
pub(super) struct Slot {
    client: Ipv4Addr,
    clients: Arc<Mutex<Vec<Ipv4Addr>>>,
}

impl Slots {
    pub(super) fn new(total_max: usize, per_client_max: usize) -> Self {
        Self { total_max, per_client_max, clients: Arc::default() }
    }

    /// Returns none if a limit is reached.
    pub(super) fn take(&self, client: Ipv4Addr) -> Option<Slot> {
        let mut clients = lock(&self.clients);
        let own = clients.iter().filter(|other| **other == client).count();
        if clients.len() >= self.total_max || own >= self.per_client_max {
            return None;
        }
        clients.push(client);
        Some(Slot { client, clients: Arc::clone(&self.clients) })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut clients = lock(&self.clients);
        if let Some(index) = clients.iter().position(|other| *other == self.client) {
            clients.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_client_cannot_use_all_slots() {
        let slots = Slots::new(3, 2);
        let take = |last| slots.take([10, 0, 0, last].into());
        let mut taken = vec![take(1), take(1), take(1), take(2), take(3)];
        assert_eq!(Vec::from_iter(taken.iter().map(Option::is_some)), [true, true, false, true, false]);
        taken.remove(0);
        assert!(take(3).is_some());
    }
}
