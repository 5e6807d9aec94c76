//! Tracks which members may lack the latest gossip updates, so that updates are forwarded only to them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared by the transport, which sees the exchanges, and the reader, which passes updates on. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(super) struct Updates(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The number of changes to any record here since the start.
    count: u64,
    /// How many of these changes each member has. A member that is not listed may have none.
    known: BTreeMap<SocketAddr, u64>,
}

impl Updates {
    /// Counts a change of any member's record.
    pub(super) fn add(&self) {
        self.state().count += 1;
    }

    /// Notes that an exchange with a member is complete: both sides now have everything that either of them had.
    ///
    /// The last message of the exchange may be lost. Other members or the next exchange then deliver what is missing.
    pub(super) fn exchanged(&self, with: SocketAddr) {
        let state = &mut *self.state();
        state.known.insert(with, state.count);
    }

    /// Notes that a member may lack all updates, because it may have restarted.
    pub(super) fn forget(&self, member: SocketAddr) {
        self.state().known.remove(&member);
    }

    /// Keeps only those members that may lack updates.
    pub(super) fn retain_outdated(&self, members: &mut Vec<SocketAddr>) {
        let state = self.state();
        members.retain(|member| state.known.get(member) != Some(&state.count));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_an_exchange_a_peer_lacks_only_later_updates() {
        let updates = Updates::default();
        let members = [1, 2].map(|port| SocketAddr::from(([10, 0, 0, 1], port)));
        let lacking = || {
            let mut lacking = members.to_vec();
            updates.retain_outdated(&mut lacking);
            lacking
        };
        assert_eq!(lacking(), members, "nobody knows what a stranger has");
        updates.add();
        updates.exchanged(members[0]);
        assert_eq!(lacking(), members[1..]);
        updates.add();
        assert_eq!(lacking(), members);
        members.iter().for_each(|member| updates.exchanged(*member));
        assert!(lacking().is_empty());
        updates.forget(members[1]);
        assert_eq!(lacking(), members[1..]);
    }
}
