//! Group commit: batches queued events before the core processes them.
//!
//! Events that only concern values share one batch, and with it one state update, one save and one report to each
//! author. A batch takes only events that are already queued, so a single write is never delayed.

use std::collections::VecDeque;
use std::time::Duration;

use collective_core::core::Input;
use collective_core::event::{Event, Ticket};
use collective_types::time::Now;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::EventLoop;
use crate::handler::PendingRequest;

/// How long one batch may take before the log mentions it. The fastest profile renews leases every 167 ms.
const BUSY: Duration = Duration::from_millis(100);
/// The limits on the time and the iterations spent filling one batch, which may delay lease messages.
const TAKING_FOR: Duration = Duration::from_millis(5);
const TAKINGS_MAX: usize = 256;
/// How many groups of writes may be on their way to the disk. Further writes could not be saved earlier, so they wait
/// and form the next group.
const GROUPS_AHEAD: usize = 2;
/// The longest time for which a write is deferred. A disk may hang, and a write must not begin long after its client
/// has given up.
const HELD_FOR: Duration = Duration::from_millis(20);

/// The batch that is open, and the writes that wait for a later one.
#[derive(Debug, Default)]
pub(super) struct Batching {
    /// The first event of the open batch, and its time.
    open: Option<(&'static str, Now)>,
    writes: VecDeque<PendingRequest>,
    /// When the deferred writes begin even if the disk is still busy; `None` if there are none.
    pub(super) writes_due: Option<Instant>,
    /// The last save of each of the latest groups.
    groups: Vec<Ticket>,
}

impl Batching {
    /// Defers a write until the queued reads are answered and the disk is ready for another group.
    pub(super) fn hold(&mut self, write: PendingRequest) {
        self.writes.push_back(write);
        self.writes_due.get_or_insert_with(|| Instant::now() + HELD_FOR);
    }
}

impl EventLoop {
    /// Passes an event to the core. Its effects follow at once, or with [`Self::complete_batch`] if it may share a
    /// batch.
    pub(super) fn handle(&mut self, event: Event) {
        if self.batching.open.is_none() {
            self.abandon_changes();
        }
        let is_alone = !self.core.view().may_share_batch(&event);
        if is_alone {
            self.end_batch();
        }
        let now = self.machine.now();
        self.batching.open.get_or_insert((event.what(), now));
        self.machine.before(&event);
        self.core.apply(Input::Event(event), now);
        if is_alone {
            self.end_batch();
        }
    }

    /// Passes an input that is no event to the core, and performs its effects at once.
    pub(super) fn handle_input(&mut self, input: Input) {
        self.core.apply(input, self.machine.now());
        self.handle(Event::Wake);
    }

    /// Returns whether there are deferred writes that may begin now.
    pub(super) fn may_write(&self) -> bool {
        let ahead = || self.batching.groups.iter().filter(|ticket| self.unsaved.contains_key(ticket)).count();
        self.batching.writes_due.is_some_and(|due| ahead() < GROUPS_AHEAD || due <= Instant::now())
    }

    /// Adds the queued events to the open batch, and completes it. No batch stays open while other tasks run.
    ///
    /// With `takes_frames`, queued document frames begin a batch. That is set after each request, because a busy client
    /// would starve them.
    pub(super) fn complete_batch(&mut self, requests: &mut mpsc::Receiver<PendingRequest>, takes_frames: bool) {
        let may_write = self.may_write();
        if self.batching.open.is_none() && !may_write && (!takes_frames || self.bulk.is_empty()) {
            return;
        }
        let began = self.batching.open.map_or_else(|| self.machine.now(), |(_, began)| began).boot;
        let is_late = self.batching.writes_due.is_some_and(|due| due <= Instant::now());
        let mut has_written = false;
        for _ in 0..TAKINGS_MAX {
            // Leases and reads come first.
            let has_time = !self.take_urgent(requests);
            let mut is_idle = has_time && self.bulk.is_empty();
            if may_write
                && (has_time || is_late)
                && let Some(write) = self.batching.writes.pop_front()
            {
                self.on_request(write);
                has_written = true;
                is_idle = false;
            }
            if has_time {
                self.on_bulk();
            }
            if is_idle || self.is_ending() || self.machine.now().boot.since(began) >= TAKING_FOR {
                break;
            }
        }
        self.end_batch();
        if self.batching.writes.is_empty() {
            self.batching.writes_due = None;
        }
        if has_written {
            self.batching.groups.retain(|ticket| self.unsaved.contains_key(ticket));
            self.batching.groups.extend(self.unsaved.keys().next_back());
        }
    }

    /// Handles the next network event and the next request, if they wait. Returns whether either did.
    fn take_urgent(&mut self, requests: &mut mpsc::Receiver<PendingRequest>) -> bool {
        let mut has_taken = false;
        if let Ok(event) = self.net_events.try_recv() {
            self.on_net(event);
            has_taken = true;
        }
        if let Ok(asked) = requests.try_recv() {
            self.on_asked(asked);
            has_taken = true;
        }
        has_taken
    }

    fn is_ending(&self) -> bool {
        self.halted || self.fatal.is_some() || self.restart_reason.is_some()
    }

    /// Ends the open batch in the core, and performs the resulting effects.
    fn end_batch(&mut self) {
        let Some((what, began)) = self.batching.open.take() else { return };
        let now = self.machine.now();
        self.core.apply(Input::Backlog(!self.net_events.is_empty() || !self.loop_events.is_empty()), now);
        let effects = self.core.end_batch(now);
        self.machine.after(&self.core, &effects, now);
        self.perform(effects);
        let took = self.machine.now().boot.since(began.boot);
        self.worked += took;
        if took >= BUSY {
            tracing::warn!(
                what,
                ms = took.as_millis(),
                "a slow event kept this member busy and delayed lease renewals"
            );
        }
    }
}
