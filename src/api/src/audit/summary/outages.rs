//! Summarizes the audit records of outages. Several members record the same outage, and it gets one line.

use std::collections::{BTreeMap, BTreeSet};

use collective_types::name::NodeName;

use super::super::ChangeLine;
use super::{AuditRecord, LineKind, LogLine};

/// How far apart the records of different members about the same event may be, in milliseconds.
const SAME_EVENT_MS: u64 = 60_000;

/// Returns a line for the start and for the end of each outage.
pub(super) fn lines(records: &[AuditRecord]) -> Vec<LogLine> {
    let mut lines = Vec::new();
    // The latest event of each member (`target`) and of each node.
    let mut latest: BTreeMap<(&str, Option<&NodeName>), &ChangeLine> = BTreeMap::new();
    for (record, mut nodes) in joined(records) {
        let mut is_new = |subject| {
            let is_repeated = latest.insert(subject, record).is_some_and(|before| is_same_event(before, record));
            !is_repeated
        };
        let (kind, is_news) = if record.target.is_empty() {
            nodes.retain(|node| is_new(("", Some(*node))));
            (LineKind::Manager, !nodes.is_empty())
        } else {
            // Only the member itself reports its quorum, and only others report whether it is reachable.
            let is_own = record.member.as_ref().is_some_and(|member| member.as_str() == record.target);
            (LineKind::Member, is_own || is_new((record.target.as_str(), None)))
        };
        if is_news {
            let line = LogLine {
                command: record.command.clone(),
                target: record.target.clone(),
                arguments: record.arguments.clone(),
                outcome: record.outcome.unwrap_or_default(),
                result: record.message.clone(),
                ..LogLine::new(kind, record.at_ms, record.at_ms)
            };
            lines.push(line.on(nodes.into_iter()));
        }
    }
    lines
}

fn is_same_event(before: &ChangeLine, next: &ChangeLine) -> bool {
    (&before.command, &before.arguments) == (&next.command, &next.arguments)
        && next.at_ms - before.at_ms <= SAME_EVENT_MS
}

/// Joins the parts of each record, and returns the records in the order of time.
fn joined(records: &[AuditRecord]) -> Vec<(&ChangeLine, BTreeSet<&NodeName>)> {
    let mut outages = BTreeMap::new();
    for record in records {
        if let AuditRecord::Change(part) = record
            && part.request == ChangeLine::OUTAGE
        {
            let (_, nodes) = outages.entry((part.at_ms, &part.id)).or_insert((&**part, BTreeSet::new()));
            nodes.extend(&part.nodes);
        }
    }
    outages.into_values().collect()
}
