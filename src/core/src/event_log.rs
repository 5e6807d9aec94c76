//! A bounded in-memory log of this member's recent events. High-volume events do not evict the other kinds.
//!
//! An event's number is roughly its time in microseconds, and its last two digits stand for the member. So a client can
//! continue after a number from another member or an earlier run, and this member can tell that the number is not its
//! own.

use std::collections::{BTreeMap, VecDeque};

use collective_api::{EventKind, EventSchema, Events, LoggedEvent};
use collective_types::time::{WallTime, time_text};

/// How many events of each sort are kept.
const EVENTS_MAX: usize = 2_000;
/// The smallest distance between two numbers of one member. The remainder identifies the member.
const STRIDE: u64 = 100;

/// The latest events.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    /// The events about single nodes. A failover raises one for each node.
    of_nodes: VecDeque<LoggedEvent>,
    /// The events about node states. A power failure raises one for each node.
    of_machines: VecDeque<LoggedEvent>,
    others: VecDeque<LoggedEvent>,
    /// The numbers of the first and the last event of this run; 0 while there is none.
    first: u64,
    last: u64,
    /// The number of the last evicted event of each kind.
    evicted: BTreeMap<EventKind, u64>,
}

impl EventLog {
    /// Returns the number of the next event, for the member at this position in the roster.
    pub(crate) fn next_seq(&self, now: WallTime, position: usize) -> u64 {
        // An absurd wall clock must leave room for further numbers.
        let micros = now.0.saturating_mul(1_000).min(1 << 53);
        let step = (micros / STRIDE).max(self.last / STRIDE + 1);
        step * STRIDE + position as u64 % STRIDE
    }

    pub(crate) fn push(&mut self, event: LoggedEvent) {
        if self.first == 0 {
            self.first = event.seq;
        }
        self.last = event.seq;
        let events = match event.kind {
            EventKind::ManagerChanged | EventKind::AttributeChanged => &mut self.of_nodes,
            EventKind::MachineChanged | EventKind::MachineDiscovered => &mut self.of_machines,
            _ => &mut self.others,
        };
        if events.len() >= EVENTS_MAX
            && let Some(oldest) = events.pop_front()
        {
            self.evicted.insert(oldest.kind, oldest.seq);
        }
        events.push_back(event);
    }

    /// Returns the events, the oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &LoggedEvent> {
        self.since(0).into_iter()
    }

    fn sorts(&self) -> [&VecDeque<LoggedEvent>; 3] {
        [&self.of_nodes, &self.of_machines, &self.others]
    }

    fn since(&self, after: u64) -> Vec<&LoggedEvent> {
        let mut events = Vec::new();
        for sort in self.sorts() {
            events.extend(sort.range(sort.partition_point(|event| event.seq <= after)..));
        }
        events.sort_by_key(|event| event.seq);
        events
    }

    /// Returns the newest `limit` events after a number. An empty list of kinds selects all.
    pub(crate) fn read(&self, after: Option<u64>, kinds: &[EventKind], limit: Option<usize>, now: WallTime) -> Events {
        let is_wanted = |kind: &EventKind| kinds.is_empty() || kinds.contains(kind);
        let mut chosen = self.since(after.unwrap_or(0));
        chosen.retain(|event| is_wanted(&event.kind));
        let skip = limit.map_or(0, |limit| chosen.len().saturating_sub(limit));
        let gap = match after {
            Some(after) if !self.is_own(after) => {
                Some(gap(after, now, "events may be missing or repeated, because the member has changed or restarted"))
            }
            Some(after) if self.evicted.iter().any(|(kind, seq)| is_wanted(kind) && *seq > after) => {
                Some(gap(after, now, "events are missing, because the member keeps only the latest ones"))
            }
            _ => None,
        };
        let events = chosen.into_iter().skip(skip).cloned().collect();
        Events { schema: Default::default(), events, cursor: Some(self.last), gap }
    }

    /// Returns whether a number is one of this run, or 0 for its beginning.
    fn is_own(&self, seq: u64) -> bool {
        let is_kept = self.sorts().iter().any(|sort| sort.binary_search_by_key(&seq, |event| event.seq).is_ok());
        let last_evicted = self.evicted.values().copied().max().unwrap_or(0);
        let was_evicted = (self.first..=last_evicted).contains(&seq) && seq % STRIDE == self.last % STRIDE;
        seq == 0 || is_kept || was_evicted
    }
}

/// Returns the notice of a gap. It repeats the client's number, so a client that continues after it skips nothing.
fn gap(after: u64, now: WallTime, message: &str) -> Box<LoggedEvent> {
    Box::new(LoggedEvent {
        schema: EventSchema::V1,
        seq: after,
        seen_by: None,
        time: time_text(now),
        kind: EventKind::Gap,
        member: None,
        node: None,
        token: None,
        message: message.to_owned(),
        change: None,
        values_changed: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallTime = WallTime(1_800_000_000_000);

    /// Logs an event some milliseconds from now, and returns its number.
    fn log(events: &mut EventLog, position: usize, ms: u64, kind: EventKind) -> u64 {
        let seq = events.next_seq(WallTime(NOW.0 + ms), position);
        events.push(LoggedEvent { kind, ..*gap(seq, NOW, "") });
        seq
    }

    /// Returns the numbers of the events after one, and whether a gap is reported.
    fn read(events: &EventLog, after: u64, kinds: &[EventKind]) -> (Vec<u64>, bool) {
        let found = events.read(Some(after), kinds, None, NOW);
        (found.events.iter().map(|event| event.seq).collect(), found.gap.is_some())
    }

    #[test]
    fn an_event_cursor_from_another_member_or_process_resumes_by_time_and_reports_a_gap() {
        let [mut first, mut second, mut restarted] = <[EventLog; 3]>::default();
        let seen = log(&mut first, 1, 5, EventKind::AttributeChanged);
        log(&mut second, 0, 5, EventKind::AttributeChanged);
        for (events, position) in [(&mut second, 0), (&mut restarted, 1)] {
            let next = log(events, position, 9, EventKind::MemberDown);
            assert_eq!(read(events, seen, &[]), (vec![next], true));
            assert_eq!(read(events, next, &[]), (vec![], false));
        }
        assert_eq!(read(&first, 0, &[]), (vec![seen], false));
    }

    #[test]
    fn evicted_events_are_a_gap_only_for_a_client_that_wanted_them() {
        let mut events = EventLog::default();
        let seen = log(&mut events, 7, 0, EventKind::ManagerChanged);
        let down = log(&mut events, 7, 0, EventKind::MemberDown);
        for _ in 0..EVENTS_MAX {
            log(&mut events, 7, 0, EventKind::ManagerChanged);
        }
        assert!(!read(&events, seen, &[]).1, "only the one that it has seen is evicted");
        log(&mut events, 7, 0, EventKind::ManagerChanged);
        assert!(read(&events, seen, &[]).1);
        assert_eq!(read(&events, seen, &[EventKind::MemberDown]), (vec![down], false));
    }

    #[test]
    fn a_failover_of_thousands_of_nodes_evicts_no_other_event() {
        let mut events = EventLog::default();
        for seq in 1..5_000 {
            events.push(LoggedEvent {
                values_changed: None,
                change: None,
                schema: Default::default(),
                seq,
                seen_by: None,
                time: String::new(),
                kind: if seq % 1_000 == 0 { EventKind::MemberDown } else { EventKind::ManagerChanged },
                member: None,
                node: None,
                token: None,
                message: String::new(),
            });
        }
        let kept: Vec<_> = events.iter().map(|event| event.seq).collect();
        assert_eq!(kept[..3], [1_000, 2_000, 2_998]);
        assert_eq!((kept.len(), kept[kept.len() - 1]), (2_004, 4_999));
    }
}
