//! The deadlines of the event loop, and the work that each one starts.

use std::time::Duration;

use collective_core::event::Event;
use tokio::time::Instant;

use super::EventLoop;

/// The work that waits for a time.
#[derive(Clone, Copy, Debug)]
pub(super) enum Deadline {
    Wake,
    AutoJoin,
    SaveAgain,
    History,
    Routes,
    Faults,
    HeldWrites,
}

impl EventLoop {
    /// Returns the deadlines that are set, the most urgent work first.
    pub(super) fn deadlines(&self, is_stopping: bool) -> impl Iterator<Item = (Deadline, Instant)> + use<> {
        let all = [
            (Deadline::Wake, Some(self.wake)),
            (Deadline::AutoJoin, if is_stopping { None } else { self.auto_join.due }),
            (Deadline::SaveAgain, self.save_again),
            (Deadline::History, Some(self.history_watch.due)),
            (Deadline::Routes, Some(self.route_watch.due)),
            (Deadline::Faults, Some(self.fault_watch.due)),
            (Deadline::HeldWrites, self.batching.writes_due),
        ];
        all.into_iter().filter_map(|(deadline, at)| Some((deadline, at?)))
    }

    /// Does the most urgent work that is due.
    pub(super) fn on_deadline(&mut self, is_stopping: bool) {
        let now = Instant::now();
        let Some((deadline, _)) = self.deadlines(is_stopping).find(|(_, at)| *at <= now) else { return };
        match deadline {
            Deadline::Wake => {
                self.wake = now + Duration::from_hours(1);
                self.handle(Event::Wake);
            }
            Deadline::AutoJoin => self.join_through_seeds(),
            Deadline::SaveAgain => self.try_saves_again(),
            Deadline::History => self.backfill_history(),
            Deadline::Routes => self.note_routes(),
            Deadline::Faults => self.check_faults(),
            // The batch that follows each event begins them.
            Deadline::HeldWrites => {}
        }
    }
}
