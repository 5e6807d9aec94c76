//! Summarizes each change as one log line, and collapses the repeated changes of a script into a single line.

use std::collections::BTreeMap;

use collective_nodes::noderange::with_dashes;
use collective_nodes::schema::{bmc_network, bmc_password};
use collective_types::name::NodeName;
use collective_types::time::{WallTime, time_text};

use super::super::ChangeLine;
use super::super::coverage::{first_request_of, rebuilt_without_original};
use super::{AuditRecord, LineKind, LogLine, Outcome, RENAME_NODE, RENAME_NODES, fold_for_text};

/// The maximum interval between requests that are attributed to one script, in milliseconds.
const PAUSE_MS: u64 = 5_000;
/// The minimum number of requests that are collapsed into one line. Fewer are listed separately, each with its undo
/// command.
const FOLDED_FROM: u64 = 5;
/// `rebalance` sends this request again and again, with pauses up to this length.
const HAND_OVER: (&str, u64) = ("hand-over", 60_000);
/// The request with which a node reports its progress.
const REPORT: &str = "report-installation";
/// The requests that a new roster carries out.
const OF_ROSTER: [&str; 4] = ["leave", "delete", "set-role", "rename-member"];
/// How long that may take, and how far the clocks of members may differ, in milliseconds.
const DECIDED_MS: (u64, u64) = (20_000, 2_000);

/// A change with the nodes of all its lines.
struct Change<'a> {
    line: &'a ChangeLine,
    /// In natural order, without duplicates.
    nodes: Vec<&'a NodeName>,
    /// The line about the roster that carried it out.
    roster: Option<&'a ChangeLine>,
}

pub(super) fn lines(records: &[AuditRecord], details: bool) -> Vec<LogLine> {
    let mut stored = Vec::new();
    for record in records {
        if let AuditRecord::Change(line) | AuditRecord::Values(line) = record {
            stored.push(&**line);
        }
    }
    let rebuilt = rebuilt_without_original(&stored);
    stored.retain(|line| line.request != ChangeLine::REBUILT && line.request != ChangeLine::OUTAGE);
    stored.extend(&rebuilt);

    let mut runs: Vec<Vec<Change<'_>>> = Vec::new();
    let mut latest: BTreeMap<_, usize> = BTreeMap::new();
    // The keys are texts, which compare faster than names.
    let mut last_of: BTreeMap<&str, usize> = BTreeMap::new();
    for change in with_rosters(joined(stored)) {
        let ChangeLine { user, member, request, command, arguments, outcome, at_ms, .. } = change.line;
        let names: Vec<_> = arguments.iter().filter_map(|argument| Some(argument.split_once('=')?.0)).collect();
        // A folded line names no groups.
        let group = change.nodes.is_empty().then_some(&change.line.groups);
        let same = (user, member, request, command, names, outcome, group);
        let pause = if request == HAND_OVER.0 { HAND_OVER.1 } else { PAUSE_MS };
        // Changes of settings all differ, so they are never folded.
        let may_fold = !change.nodes.is_empty() || !change.line.groups.is_empty();
        let goes_on = |run: &[Change<'_>]| run.last().is_some_and(|last| *at_ms <= last.until_ms() + pause);
        // The last line about a node must be that of its last change.
        let is_last = |place: &usize| change.nodes.iter().all(|node| last_of.get(node.as_str()) <= Some(place));
        let place = latest.get(&same).copied().filter(|place| may_fold && goes_on(&runs[*place]) && is_last(place));
        last_of.extend(change.nodes.iter().map(|node| (node.as_str(), place.unwrap_or(runs.len()))));
        match place {
            Some(place) => runs[place].push(change),
            None => {
                latest.extend(may_fold.then_some((same, runs.len())));
                runs.push(vec![change]);
            }
        }
    }
    let mut lines = Vec::new();
    for run in runs {
        let requests: u64 = run.iter().map(|change| 1 + change.line.repeats).sum();
        // Each report of one node says something else, such as the result of a wipe for one disk.
        let is_progress = run[0].line.request == REPORT && run.iter().all(|change| change.nodes == run[0].nodes);
        if run.len() > 1 && !is_progress && (requests >= FOLDED_FROM || run[0].line.request == HAND_OVER.0) {
            lines.push(folded(&run, requests, details));
        } else {
            lines.extend(run.iter().map(Change::log_line));
        }
    }
    lines
}

/// Joins the lines of each change, from all members. Returns the changes in the order of time.
fn joined(lines: Vec<&ChangeLine>) -> Vec<Change<'_>> {
    let mut changes: BTreeMap<&str, Change<'_>> = BTreeMap::new();
    for line in lines {
        let change = changes.entry(&line.id).or_insert(Change { line, nodes: Vec::new(), roster: None });
        // Each member records a new roster when it receives it, so the earliest record counts.
        if (line.outcome.is_none(), line.at_ms) < (change.line.outcome.is_none(), change.line.at_ms) {
            change.line = line;
        }
        change.nodes.extend(&line.nodes);
    }
    let mut changes: Vec<_> = changes.into_values().collect();
    changes.iter_mut().for_each(|change| sort_and_dedup(&mut change.nodes));
    changes.sort_by_cached_key(|change| (change.line.at_ms, first_request_of(&change.line.id)));
    changes
}

/// Sorts names that mostly come in sorted runs, which the stable sort only has to merge.
fn sort_and_dedup(nodes: &mut Vec<&NodeName>) {
    nodes.sort();
    nodes.dedup();
}

/// Joins each membership request with the roster that carried it out. A member that leaves cannot record the outcome
/// itself.
fn with_rosters(changes: Vec<Change<'_>>) -> Vec<Change<'_>> {
    let (rosters, mut others): (Vec<_>, Vec<_>) =
        changes.into_iter().partition(|change| change.line.request == ChangeLine::ROSTER);
    let mut alone = Vec::new();
    for roster in rosters {
        let is_gone = roster.line.arguments.iter().any(|words| words == ChangeLine::GONE);
        let is_its_order = |order: &&mut Change<'_>| {
            let ChangeLine { request, target, at_ms, outcome, .. } = order.line;
            // A request that needs no roster change completes immediately.
            let until_ms = if *outcome == Some(Outcome::Done) { order.until_ms() } else { at_ms + DECIDED_MS.0 };
            order.roster.is_none()
                && OF_ROSTER.contains(&request.as_str())
                && OF_ROSTER[..2].contains(&request.as_str()) == is_gone
                && *target == roster.line.target
                && *outcome != Some(Outcome::Failed)
                && (at_ms.saturating_sub(DECIDED_MS.1)..=until_ms + DECIDED_MS.1).contains(&roster.line.at_ms)
        };
        let nearest = |order: &&mut Change<'_>| order.until_ms().abs_diff(roster.line.at_ms);
        match others.iter_mut().filter(is_its_order).min_by_key(nearest) {
            Some(order) => order.roster = Some(roster.line),
            None => alone.push(roster),
        }
    }
    others.extend(alone);
    others
}

impl Change<'_> {
    const fn until_ms(&self) -> u64 {
        self.line.at_ms.saturating_add(self.line.after_ms)
    }

    fn log_line(&self) -> LogLine {
        let line = self.line;
        let kind = match line.request.as_str() {
            ChangeLine::ROSTER => LineKind::Member,
            ChangeLine::SECRETS => LineKind::Secret,
            _ => LineKind::Change,
        };
        let (outcome, result) = match (self.roster, line.outcome) {
            (Some(roster), _) => {
                (Outcome::Done, format!("{} {}; {}", roster.target, roster.arguments.join(" "), roster.message))
            }
            (None, Some(Outcome::Done)) if line.message.is_empty() || line.repeats > 0 => {
                (Outcome::Done, "done".to_owned())
            }
            (None, Some(Outcome::Done)) => (Outcome::Done, line.message.clone()),
            (None, Some(Outcome::Failed)) => (Outcome::Failed, format!("failed: {}", line.message)),
            (None, Some(Outcome::Unknown)) => (Outcome::Unknown, format!("unknown: {}", line.message)),
            (None, None) if line.request == ChangeLine::REBUILT => {
                (Outcome::Unknown, "unknown: rebuilt from the stored change".to_owned())
            }
            (None, None) => (Outcome::Unknown, "running or unknown".to_owned()),
        };
        let log_line = LogLine {
            user: line.user.clone(),
            member: line.member.clone(),
            request: line.request.clone(),
            command: line.command.clone(),
            target: line.target.clone(),
            arguments: line.arguments.clone(),
            total: Some(line.total).filter(|total| *total > self.nodes.len()),
            repeats: line.repeats,
            outcome,
            result,
            change: line.change.clone(),
            undo: undo_command(line).cloned(),
            ..LogLine::new(kind, line.at_ms, self.until_ms())
        };
        if line.request == RENAME_NODE && line.repeats == 0 {
            return LogLine { nodes: line.target.clone(), count: 1, total: None, ..log_line };
        }
        if line.request == RENAME_NODES && line.repeats == 0 {
            // The record lists each node under both of its names.
            return LogLine { nodes: line.target.clone(), count: line.total / 2, total: None, ..log_line };
        }
        log_line.on(self.nodes.iter().copied())
    }
}

/// Returns the command that undoes a change. The undo of a change of a BMC is refused: the BMC would keep its new
/// password or address.
fn undo_command(line: &ChangeLine) -> Option<&String> {
    if [bmc_password::ACTION, bmc_network::ACTION].contains(&line.command.as_str()) { None } else { line.undo.as_ref() }
}

/// Returns one line for several changes of the same kind.
fn folded(run: &[Change<'_>], requests: u64, details: bool) -> LogLine {
    let mut all = run[0].line.clone();
    run[1..].iter().for_each(|change| all.generalize(change.line));
    (all.repeats, all.total) = (requests - 1, 0);
    let mut nodes = run.iter().flat_map(|change| change.nodes.iter().copied()).collect();
    sort_and_dedup(&mut nodes);
    let detail = |change: &Change<'_>| {
        let ChangeLine { at_ms, target, arguments, repeats, .. } = change.line;
        let mut words = vec![time_text(WallTime(*at_ms))];
        words.push(if target.is_empty() { fold_for_text(change.nodes.iter().copied()) } else { with_dashes(target) });
        words.extend(arguments.iter().cloned());
        words.extend((*repeats > 0).then(|| format!("({} times)", repeats + 1)));
        words.extend(undo_command(change.line).map(|undo| format!(" undo: {undo}")));
        words.join(" ")
    };
    let details = if details { run.iter().map(detail).collect() } else { Vec::new() };
    LogLine { details, ..Change { line: &all, nodes, roster: None }.log_line() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports(nodes: [&str; 6]) -> Vec<AuditRecord> {
        let mut records = Vec::new();
        for (index, node) in nodes.into_iter().enumerate() {
            records.push(AuditRecord::Change(Box::new(ChangeLine {
                id: index.to_string(),
                request: REPORT.to_owned(),
                arguments: vec![format!("erased disk {index}")],
                nodes: vec![NodeName::new(node).expect("a name")],
                ..ChangeLine::default()
            })));
        }
        records
    }

    #[test]
    fn a_rebuilt_record_is_shown_in_its_place_unless_that_of_its_author_exists() {
        let record = |numbers: &str, request: &str| {
            let id = format!("0707070707070707-{numbers}");
            let at_ms = if request == ChangeLine::REBUILT { 999 } else { 500 };
            AuditRecord::Values(Box::new(ChangeLine {
                id,
                at_ms,
                request: request.to_owned(),
                ..ChangeLine::default()
            }))
        };
        let mut records = Vec::from(["1", "2", "3", "3", "4"].map(|number| record(number, ChangeLine::REBUILT)));
        records.extend([record("1", "own"), record("2+2", "shared"), record("10", "later")]);
        let shown = Vec::from_iter(lines(&records, false).into_iter().map(|line| line.request));
        assert_eq!(shown, ["own", "shared", ChangeLine::REBUILT, "later"]);
    }

    #[test]
    fn reports_are_collapsed_across_nodes_but_not_for_a_single_node() {
        assert_eq!(lines(&reports(["n1"; 6]), false).len(), 6);
        assert_eq!(lines(&reports(["n1", "n2", "n1", "n2", "n1", "n2"]), false).len(), 1);
    }
}
