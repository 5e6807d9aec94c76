//! Determines from the IDs of audit records which requests they account for.
//!
//! The ID of a change record is `SESSION-NUMBER`, with the number of the request in its author's session. A record that
//! several requests share appends the distance to each further one: `SESSION-7+1+3` stands for 7, 8 and 11.

use std::collections::BTreeMap;
use std::fmt::Write;

use collective_types::identity::SessionId;

use super::ChangeLine;
use super::line_text::{self, RecordKind};

/// A set of requests that have a record from their author.
#[derive(Debug, Default)]
pub struct RecordedRequests {
    /// One bit for each request, in blocks of 64 consecutive numbers.
    blocks: BTreeMap<(SessionId, u64), u64>,
}

impl RecordedRequests {
    /// Returns the ID of a record for these requests, without the session.
    pub fn id_of(mut numbers: Vec<u64>) -> String {
        numbers.sort_unstable();
        let mut id = numbers.first().map(u64::to_string).unwrap_or_default();
        for pair in numbers.windows(2) {
            // Writing to a `String` cannot fail.
            let _ = write!(id, "+{}", pair[1] - pair[0]);
        }
        id
    }

    /// Adds the requests of a stored line. A rebuilt record does not count, because it may cover only some of the
    /// documents that its request has changed.
    pub fn add_line(&mut self, line: &str) {
        if let Some((RecordKind::Change, id)) = line_text::kind_and_id(line)
            && !line_text::is_rebuilt(line)
        {
            self.add_id(id);
        }
    }

    fn add_id(&mut self, id: &str) {
        for (session, number) in requests_of(id).into_iter().flatten() {
            *self.blocks.entry((session, number / 64)).or_default() |= 1 << (number % 64);
        }
    }

    /// Returns whether a stored line is a rebuilt record.
    pub fn is_rebuilt(line: &str) -> bool {
        line_text::is_rebuilt(line)
    }

    /// Returns whether a stored line is the rebuilt record of one of these requests.
    pub fn supersedes(&self, line: &str) -> bool {
        let request = line_text::kind_and_id(line).and_then(|(_, id)| first_request_of(id));
        Self::is_rebuilt(line) && request.is_some_and(|(session, number)| self.contains(session, number))
    }

    /// Returns whether the request with this number in a session has a record.
    pub fn contains(&self, session: SessionId, number: u64) -> bool {
        self.blocks.get(&(session, number / 64)).is_some_and(|bits| bits & (1 << (number % 64)) != 0)
    }
}

/// Returns the rebuilt records whose requests have no record from their author, which another member may have received.
///
/// Such a record has the end of its second as its time. That is moved before the author's next record.
pub(super) fn rebuilt_without_original(lines: &[&ChangeLine]) -> Vec<ChangeLine> {
    let (rebuilt, originals): (Vec<&ChangeLine>, Vec<_>) =
        lines.iter().partition(|line| line.request == ChangeLine::REBUILT);
    let mut recorded = RecordedRequests::default();
    let mut times = BTreeMap::new();
    for line in originals {
        recorded.add_id(&line.id);
        times.extend(first_request_of(&line.id).map(|request| (request, line.at_ms)));
    }
    let mut found = Vec::new();
    for line in rebuilt {
        let Some((session, number)) = first_request_of(&line.id) else { continue };
        if !recorded.contains(session, number) {
            let next = times.range((session, number)..=(session, u64::MAX)).next();
            found.push(ChangeLine {
                at_ms: next.map_or(line.at_ms, |(_, at_ms)| line.at_ms.min(*at_ms)),
                ..line.clone()
            });
        }
    }
    found
}

/// Returns the first request that the ID of a record names.
pub(super) fn first_request_of(id: &str) -> Option<(SessionId, u64)> {
    requests_of(id)?.next()
}

fn requests_of(id: &str) -> Option<impl Iterator<Item = (SessionId, u64)>> {
    let (session, distances) = id.split_once('-')?;
    let session = session.parse().ok()?;
    let mut number = 0_u64;
    Some(distances.split('+').map_while(move |distance| {
        number = number.checked_add(distance.parse().ok()?)?;
        Some((session, number))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AuditRecord;

    #[test]
    fn a_line_accounts_for_exactly_its_requests_unless_it_is_rebuilt() {
        let session = SessionId([7; 8]);
        let mut recorded = RecordedRequests::default();
        for (numbers, request) in [(vec![64, 3, 63, 200], "set"), (vec![9], "set"), (vec![10], ChangeLine::REBUILT)] {
            let id = format!("{session}-{}", RecordedRequests::id_of(numbers));
            let line = ChangeLine { id, request: request.to_owned(), ..ChangeLine::default() };
            recorded.add_line(&serde_json::to_string(&AuditRecord::Values(Box::new(line))).expect("data"));
        }
        recorded.add_id(&format!("{session}-j5"));
        assert_eq!(Vec::from_iter((0..300).filter(|number| recorded.contains(session, *number))), [3, 9, 63, 64, 200]);
        assert!(!recorded.contains(SessionId([8; 8]), 3));
    }
}
