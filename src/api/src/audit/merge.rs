//! Merges the audit records returned by all members into one log.

use std::collections::BTreeSet;

use collective_types::name::MemberName;
use collective_types::time::{WallTime, time_text};

use super::{AuditQuery, AuditRecord, Log, LogCut, entries, managers, states, summary};
use crate::{Refusal, Response};

/// The unparsed responses of the members. Parsing them could delay lease renewals, so the core leaves that to the
/// daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gathered {
    /// The query that was sent to all members.
    pub query: AuditQuery,
    /// The audit records that each member returned, one line of JSON each.
    pub answers: Vec<(MemberName, Vec<String>)>,
    /// The member that sent the query.
    pub asker: MemberName,
    /// The answer if nothing is found: the noderange names something that does not exist, and may be mistyped.
    pub unknown: Option<Refusal>,
}

impl Log {
    /// Returns whether the daemon sent the query in order to replicate the raw records.
    pub fn is_to_copy(&self) -> bool {
        self.gathered.as_ref().is_some_and(|gathered| gathered.query.filter.to_copy)
    }

    /// Reads what the members have answered, and returns the response for the user.
    pub fn joined(mut self) -> Response {
        let Some(gathered) = self.gathered.take() else { return Response::Log(self) };
        let Gathered { query, answers, unknown, .. } = *gathered;
        let (mut lines, mut more_ms, mut dropped_ms) = (Vec::new(), None, None);
        // Most lines come from several members.
        let texts: BTreeSet<&String> = answers.iter().flat_map(|(_, texts)| texts).collect();
        for line in texts.into_iter().filter_map(|text| serde_json::from_str(text).ok()) {
            match line {
                AuditRecord::More { at_ms } => more_ms = more_ms.max(Some(at_ms)),
                AuditRecord::Dropped { at_ms } => dropped_ms = dropped_ms.max(Some(at_ms)),
                AuditRecord::Alike { line, nodes } => lines.extend(nodes.into_iter().filter_map(|node| {
                    let mut line = (*line).clone();
                    *line.node_mut()? = node;
                    query.pick(line)
                })),
                line => lines.extend(query.pick(line)),
            }
        }
        let text = |at_ms| time_text(WallTime(at_ms));
        self.cut = LogCut { unread_until: more_ms.map(text), dropped_until: dropped_ms.map(text), ..LogCut::default() };
        if let Some(refusal) = unknown
            && lines.is_empty()
            && more_ms.is_none()
        {
            return refusal.into();
        }
        self.lines = Some(summary::tell(&lines, &query.filter, &self.silent));
        if query.filter.failed {
            self.entries = if query.filter.lines_only { Vec::new() } else { entries(lines) };
            self.entries.retain(|entry| entry.end.as_ref().is_none_or(|end| end.status != Some(0)));
        } else if !query.filter.lines_only {
            (self.managers, self.states) = (managers(&lines), states(&lines));
            self.entries = entries(lines);
        }
        Response::Log(self)
    }
}
