//! Event batching: the core applies one event, or several that only concern values, then recomputes derived state once.

use collective_types::time::Now;

use crate::context::Dirty;
use crate::core::audit::send_lines;
use crate::core::planted_bugs::inject_event_bugs;
use crate::core::{Core, Input};
use crate::event::{Effect, Event};

/// The work that the events of the current batch require.
#[derive(Debug, Default)]
pub(super) struct EventBatch {
    dirty: Dirty,
    is_woken: bool,
}

impl EventBatch {
    /// Marks all derived state as outdated, whatever the event concerns.
    pub(super) const fn mark_all_dirty(&mut self) {
        self.dirty = Dirty::All;
    }
}

impl Core {
    /// Handles one event in a batch of its own, and returns the effects to perform, in order.
    ///
    /// `now` is read from both clocks just before the call. It never goes back on the boot clock.
    pub fn handle(&mut self, event: Event, now: Now) -> Vec<Effect> {
        self.apply(Input::Event(event), now);
        self.end_batch(now)
    }

    /// Applies an event, and records how much of the derived state it may have changed.
    pub(super) fn on_event(&mut self, event: Event) {
        let event = inject_event_bugs(self.view(), event);
        // A wake-up may come slightly early; due work is checked anyway.
        self.batch.is_woken |= matches!(event, Event::Wake);
        let reach = if self.view().may_share_batch(&event) { Dirty::Values } else { Dirty::All };
        let dirty = if self.halted { Dirty::All } else { self.receive(event) };
        self.batch.dirty = self.batch.dirty.max(dirty.min(reach));
    }

    /// Derives what follows from the events of this batch, and returns the effects to perform, in order.
    pub fn end_batch(&mut self, now: Now) -> Vec<Effect> {
        // I5: update the time first, so that an expired quorum cannot confirm a write.
        self.cx.now = now;
        let EventBatch { dirty, is_woken } = std::mem::take(&mut self.batch);
        let is_due = || {
            self.wake.is_none_or(|wake| wake <= now.boot) || self.leases.holder.next_due(&self.cx.roster) <= now.boot
        };
        if dirty != Dirty::Nothing || is_woken || is_due() { self.finish(dirty) } else { self.take_effects() }
    }

    /// Handles this member's messages to itself and updates the state until none are left. Returns the effects.
    pub(super) fn finish(&mut self, mut dirty: Dirty) -> Vec<Effect> {
        loop {
            // This member is also its own voter and acceptor, and reaches them without the network.
            while let Some(message) = self.cx.out.to_self.pop_front() {
                dirty = dirty.max(self.on_message(self.cx.me, message));
            }
            if self.halted {
                break;
            }

            // Most batches only renew leases, pass on write locks or write values, and need just a part of the update.
            match std::mem::take(&mut dirty) {
                Dirty::All => self.update(),
                _ if !self.derived.is_settled(self.view()) => self.update(),
                Dirty::Nothing if !self.data.writes.are_waiting() && self.pipeline.is_empty() => self.renew_leases(),
                _ => self.update_values(),
            }
            self.inject_effect_bugs();

            // While nodes wait for their review, each batch makes new claims, which go to this member's own voter, too.
            // The core wakes at once for the next batch, and nothing else waits for all of them.
            if self.cx.out.to_self.is_empty() || (self.view().may_manage() && self.ownership.is_behind()) {
                break;
            }
        }
        self.take_effects()
    }

    /// Returns the effects of the batch, and then the audit records of the changes that they answer.
    fn take_effects(&mut self) -> Vec<Effect> {
        let mut effects = self.cx.out.take();
        self.log.on_replies(&mut self.cx, &effects);
        send_lines(&mut self.cx);
        effects.extend(self.cx.out.take());
        effects
    }
}
