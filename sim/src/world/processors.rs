//! A model of CPU contention, for scenarios that limit the shared processors: each event takes time according to its
//! work.
//!
//! The costs are rough. What matters is that work on thousands of nodes, on all members at once, delays later events.

use collective_core::event::{Effect, Event};
use collective_protocols::lease::ClaimSet;
use collective_protocols::message::Message;
use collective_protocols::sync::SyncMessage;

use super::World;
use crate::fault::MS;

/// What every event costs, in nanoseconds. The following costs are added to it.
const EVENT: u64 = 30_000;
/// A frame to another member, and each of its bytes. This includes what the transport does at both ends.
const FRAME: u64 = 60_000;
const BYTE: u64 = 10;
/// Each byte of a received change, which is applied and stored.
const CHANGE_BYTE: u64 = 100;
/// A claim that a voter examines.
const CLAIM: u64 = 2_000;
/// The election of one node's manager without a ranking, and each candidate that is ranked.
const ELECTION: u64 = 1_000;
/// An effect other than a frame.
const EFFECT: u64 = 3_000;

impl World {
    /// Returns the cost of an event, without that of its effects.
    pub(super) fn cost_of_event(&self, event: &Event) -> u64 {
        EVENT
            + match event {
                Event::Received { message: Message::Sync(SyncMessage::Changes(changes)), .. } => {
                    changes.body.len() as u64 * CHANGE_BYTE
                }
                Event::Received { message: Message::LeaseRequest(request), .. } => {
                    let claims = match &request.claims {
                        ClaimSet::Delta { ops, .. } => ops.len(),
                        ClaimSet::Full { holds, .. } => holds.len(),
                    };
                    claims as u64 * CLAIM
                }
                _ => 0,
            }
    }

    /// Returns the cost of an event's effects. `elections` is the work on nodes that the event caused.
    pub(super) fn cost_of_effects(&self, effects: &[Effect], elections: u64) -> u64 {
        let sent = effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count() as u64;
        sent * FRAME + (effects.len() as u64 - sent) * EFFECT + elections * ELECTION
    }

    /// Returns how long an event keeps a member busy, in nanoseconds; none if it takes no time.
    pub(super) fn busy_for(&self, at: usize, cost: u64, bytes: u64) -> Option<u64> {
        let slow = self.run.active.event_ms(at).map(|ms| ms * MS);
        let shared = self.processors.map(|processors| {
            let others = self.hosts.iter().enumerate().filter(|(other, host)| *other != at && host.is_busy).count();
            (cost + bytes * BYTE) * (1 + others as u64).max(processors) / processors
        });
        slow.max(shared)
    }
}
