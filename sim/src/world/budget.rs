//! Checks that no event of a core does more work than the scenario's budget allows (I15).
//!
//! Only the core's own handling of an event is charged. Effects are not, so neither are jobs outside the event loop.

use std::collections::BTreeMap;

use collective_core::core::{Core, Input};
use collective_core::event::Event;
use collective_protocols::message::Message;
use collective_protocols::sync::SyncMessage;
use collective_types::time::Now;

use super::World;
use crate::allocations::measure;
use crate::check::Rule;
use crate::member::name;

/// The budget, and the events that exceeded it.
#[derive(Debug, Default)]
pub(super) struct Budget {
    limit: u64,
    /// The costliest event of each description.
    exceeded: BTreeMap<String, Charge>,
}

#[derive(Clone, Copy, Debug)]
struct Charge {
    work: u64,
    time: u64,
    member: usize,
}

impl Budget {
    pub(super) const fn new(limit: u64) -> Self {
        Self { limit, exceeded: BTreeMap::new() }
    }
}

/// Passes an event to a core, and returns the work that the daemon's event loop would do for it.
pub(super) fn take_in(core: &mut Core, event: Event, now: Now) -> u64 {
    // The daemon only takes the snapshot in its loop, and answers on another thread.
    let (is_read, snapshot) = measure(|| match &event {
        Event::Request { request, .. } => core.view().snapshot_for(request, now).is_some(),
        _ => false,
    });
    let (_, work) = measure(|| core.apply(Input::Event(event), now));
    if is_read { snapshot } else { work }
}

/// Returns what kind of event this is, for the report.
pub(super) const fn kind_of(event: &Event) -> &'static str {
    match event {
        Event::Request { .. } => "a request",
        Event::Received { message: Message::Sync(SyncMessage::Changes(_)), .. } => "received changes",
        Event::Received { message: Message::Sync(_), .. } => "a sync message",
        Event::Received { message: Message::LeaseRequest(_) | Message::LeaseAck(_), .. } => "a lease message",
        Event::Saved { .. } => "a completed save",
        Event::Wake => "a wake-up",
        _ => "another event",
    }
}

impl World {
    /// Charges a member for an event. The run continues, so that all kinds of costly events are reported together.
    pub(super) fn charge(&mut self, member: usize, kind: &str, work: u64) {
        if work <= self.budget.limit {
            return;
        }
        let description = format!("{kind} (last request: {})", self.last_request);
        let charge = Charge { work, time: self.time, member };
        let worst = self.budget.exceeded.entry(description).or_insert(charge);
        if work > worst.work {
            *worst = charge;
        }
    }

    /// Reports the events that exceeded the budget, the costliest first.
    pub(crate) fn check_budget(&mut self) {
        let mut exceeded: Vec<_> = self.budget.exceeded.iter().collect();
        exceeded.sort_by_key(|(_, charge)| std::cmp::Reverse(charge.work));
        for (description, Charge { work, time, member }) in exceeded {
            let what = format!(
                "{} did {work} units of work for {description}; the budget is {}",
                name(*member),
                self.budget.limit
            );
            self.run.checker.violate(*time, Rule::BoundedWork, what);
        }
    }
}
