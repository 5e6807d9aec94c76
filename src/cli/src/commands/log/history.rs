//! Fills gaps in the audit log of a few nodes from their change history. A change has no audit record if a release
//! before 0.3 made it, or if the record has expired or was lost in a crash.

use collective_api::{LineKind, LogFilter, LogLine, PastValue, Target, call};
use collective_types::name::{MemberName, NodeName};

use super::LOG_TIMEOUT;
use crate::context::clock::ms_of;
use crate::context::{ANSWER_TIMEOUT, Context, Failure};
use crate::render::values::{lifecycle_event, without_halves_of_renames};

/// The maximum number of nodes whose history is read. Each needs a separate request.
const NODES_MAX: usize = 20;
/// How far the time of a value may be from that of its audit record, in milliseconds. It has whole seconds only.
const NEAR_MS: u64 = 2_000;

/// Adds a line for each command in the history of these nodes that the log does not have.
///
/// `since_ms` is the time from which the lines are complete. They must not have been filtered by words or outcomes.
pub(super) fn complete(
    cx: &mut Context<'_, '_>,
    lines: &mut Vec<LogLine>,
    nodes: &str,
    since_ms: u64,
    filter: &LogFilter,
) -> Result<(), Failure> {
    let expand = call::Expand { expression: nodes.to_owned(), stale: true };
    let Some(found) = cx.call_optional(expand, ANSWER_TIMEOUT) else { return Ok(()) };
    if found.nodes.len() > NODES_MAX {
        lines.sort_by_key(|line| line.at_ms);
        return Ok(());
    }
    let mut more: Vec<(LogLine, Vec<&str>)> = Vec::new();
    for node in &found.nodes {
        let request = call::History { target: Target::Nodes(node.to_string()), names: Vec::new(), stale: true };
        let Some(history) = cx.call_or_warn(request, LOG_TIMEOUT, "the history of attributes")? else { continue };
        let mut matched = vec![0; lines.len()];
        for line in history.written.chunk_by(|a, b| a.change == b.change).filter_map(|values| line_of(node, values)) {
            let is_wanted = line.at_ms >= since_ms
                && filter.until_ms.is_none_or(|until| line.at_ms < until)
                && filter.wants_user(line.user.as_deref(), line.member.as_ref());
            if !is_wanted || match_with_log(&line, lines, &mut matched) {
                continue;
            }
            let is_same = |other: &LogLine| {
                (other.at_ms, &other.user, &other.member, &other.command)
                    == (line.at_ms, &line.user, &line.member, &line.command)
                    && (other.change == line.change || other.arguments == line.arguments)
            };
            match more.iter_mut().find(|(other, nodes)| is_same(other) && !nodes.contains(&node.as_str())) {
                Some((other, nodes)) => {
                    if other.arguments != line.arguments {
                        other.arguments = vec!["...".to_owned()];
                    }
                    other.change.take_if(|change| Some(&*change) != line.change.as_ref());
                    nodes.push(node.as_str());
                }
                None => more.push((line, vec![node.as_str()])),
            }
        }
    }
    let whole = |(line, nodes): (LogLine, Vec<&str>)| LogLine {
        count: nodes.len(),
        nodes: collective_nodes::noderange::fold(nodes),
        ..line
    };
    lines.extend(more.into_iter().map(whole));
    lines.sort_by_key(|line| line.at_ms);
    Ok(())
}

/// Returns whether the log has a change of a node. `matched` counts, for each line, the node's changes that it covers.
fn match_with_log(change: &LogLine, lines: &[LogLine], matched: &mut [u64]) -> bool {
    if lines.iter().any(|known| known.repeats == 0 && covers(known, change)) {
        return true;
    }
    for (known, count) in lines.iter().zip(matched) {
        // A folded line covers one change per request. Further ones lost their audit records in a crash.
        if *count <= known.repeats && covers(known, change) {
            *count += 1;
            return true;
        }
    }
    false
}

/// Returns whether a line of the log stands for a change of the history. A folded line has no label, and one of a
/// member that was renamed since has another name.
fn covers(known: &LogLine, change: &LogLine) -> bool {
    let time = known.at_ms.saturating_sub(NEAR_MS)..=known.at_ms + known.after_ms + NEAR_MS;
    let is_alike = (known.kind, &known.user, &known.command) == (LineKind::Change, &change.user, &change.command);
    if known.change.is_some() { known.change == change.change } else { is_alike && time.contains(&change.at_ms) }
}

/// Returns the line for what one command wrote to a node.
fn line_of(node: &NodeName, values: &[PastValue]) -> Option<LogLine> {
    let first = values.first()?;
    let at_ms = ms_of(&first.written_at)?;
    let word = |written: &PastValue| match (lifecycle_event(written), &written.value) {
        (Some(event), _) => event,
        (None, Some(value)) => format!("{}={value}", written.attribute),
        (None, None) => format!("--clear {}", written.attribute),
    };
    Some(LogLine {
        user: first.user.clone(),
        member: MemberName::new(&first.written_by).ok(),
        command: first.command.clone().unwrap_or_else(|| "attrib".to_owned()),
        arguments: without_halves_of_renames(values).map(word).collect(),
        nodes: node.to_string(),
        result: "written".to_owned(),
        change: Some(first.change.clone()),
        ..LogLine::new(LineKind::Change, at_ms, at_ms)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folded_line_covers_no_more_changes_than_it_has_requests() {
        let line = LogLine::new(LineKind::Change, 5_000, 5_000);
        let change = |label: &str| LogLine { change: Some(label.to_owned()), ..line.clone() };
        let log = [LogLine { repeats: 1, ..line.clone() }, change("a")];
        let mut matched = [0; 2];
        let found = ["a", "b", "c", "d"].map(|label| match_with_log(&change(label), &log, &mut matched));
        assert_eq!(found, [true, true, true, false]);
    }
}
