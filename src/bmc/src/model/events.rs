//! Event log entries: timestamps, ordering and output format.

use std::time::Duration;

use collective_types::time::{WallTime, time_text};

use super::{Severity, Unread, not_read, one_line};

/// When something happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub(crate) enum When {
    #[display("{}", time_text(*_0))]
    At(WallTime),
    /// The time since the BMC started, because its clock was not set yet.
    #[display("start+{}s", _0.as_secs())]
    SinceStart(Duration),
    #[display("no-time")]
    Unknown,
}

impl When {
    /// Interprets a BMC timestamp, in seconds since 1970 in UTC. An unset clock starts at 0, so IPMI reserves all
    /// values up to 1987 for the time since startup.
    pub(crate) const fn from_clock(seconds: u64) -> Self {
        match seconds {
            0 | 0xffff_ffff => Self::Unknown,
            1..=0x2000_0000 => Self::SinceStart(Duration::from_secs(seconds)),
            _ => Self::At(WallTime(seconds.saturating_mul(1_000))),
        }
    }

    /// Returns the time of day, if it is known.
    pub(crate) const fn time(self) -> Option<WallTime> {
        if let Self::At(time) = self { Some(time) } else { None }
    }
}

/// An entry of the event log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) when: When,
    pub(crate) severity: Severity,
    pub(crate) text: String,
}

impl Event {
    /// Returns the line for it. The time is always one word, so that scripts find the text.
    pub(crate) fn line(&self) -> String {
        format!("{} {}{}", self.when, one_line(&self.text), self.severity.mark())
    }
}

/// The event log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    /// The oldest first.
    pub(crate) events: Vec<Event>,
    pub(crate) unread: Vec<Unread>,
}

impl Log {
    /// Sorts the events by time. Events within one second, and those without a time, keep their relative order. A log
    /// that lists the newest event first is reversed beforehand.
    pub(crate) fn sort(&mut self) {
        let times: Vec<_> = self.events.iter().filter_map(|event| event.when.time()).collect();
        let steps = || times.iter().zip(times.iter().skip(1));
        if steps().filter(|(one, next)| one > next).count() > steps().filter(|(one, next)| one < next).count() {
            self.events.reverse();
        }
        let mut last = None;
        let timed = self.events.drain(..).map(|event| {
            last = event.when.time().or(last);
            (last, event)
        });
        let mut timed: Vec<_> = timed.collect();
        timed.sort_by_key(|(time, _)| *time);
        self.events = timed.into_iter().map(|(_, event)| event).collect();
    }

    /// Returns a line for each event, and one for what could not be read.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.events.iter().map(Event::line).chain(not_read(&self.unread)).collect()
    }
}
