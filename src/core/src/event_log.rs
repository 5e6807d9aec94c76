//! A bounded in-memory log of this member's recent events. High-volume events do not evict the other kinds.

use std::collections::VecDeque;

use collective_api::{EventKind, LoggedEvent};

/// How many events of each sort are kept.
const EVENTS_MAX: usize = 2_000;

/// The latest events.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    /// About single nodes: a takeover has one for each.
    of_nodes: VecDeque<LoggedEvent>,
    /// About the states of machines: a power cut has one for each.
    of_machines: VecDeque<LoggedEvent>,
    others: VecDeque<LoggedEvent>,
}

impl EventLog {
    pub(crate) fn push(&mut self, event: LoggedEvent) {
        let events = match event.kind {
            EventKind::ManagerChanged | EventKind::AttributeChanged => &mut self.of_nodes,
            EventKind::MachineChanged | EventKind::MachineDiscovered => &mut self.of_machines,
            _ => &mut self.others,
        };
        if events.len() >= EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(event);
    }

    /// Returns the events, the oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &LoggedEvent> {
        let mut events: Vec<_> = self.of_nodes.iter().chain(&self.of_machines).chain(&self.others).collect();
        events.sort_by_key(|event| event.seq);
        events.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_of_thousands_of_nodes_hides_no_other_event() {
        let mut events = EventLog::default();
        for seq in 0..5_000 {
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
        assert_eq!(kept[..4], [0, 1_000, 2_000, 2_998]);
        assert_eq!((kept.len(), kept[kept.len() - 1]), (2_005, 4_999));
    }
}
