//! Formats audit log entries as a table that fits on a screen.

use std::collections::BTreeSet;

use collective_api::{LineKind, LogLine, Outcome};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;

use crate::context::clock::Clock;
use crate::format::age;
use crate::text::{Text, shown};

/// How many characters are shown of a noderange, of the arguments, and of a result.
const NODES_CHARS_MAX: usize = 28;
const ARGUMENTS_CHARS_MAX: usize = 40;
const RESULT_CHARS_MAX: usize = 110;
/// The maximum width of the WHAT column. A longer entry shifts only its own row.
const WHAT_COLUMN_MAX: usize = 44;

/// How lines are shown.
#[derive(Clone, Copy)]
pub(super) struct Table<'a> {
    pub(super) clock: &'a Clock,
    /// Whether nothing is shortened.
    pub(super) is_wide: bool,
    pub(super) has_header: bool,
}

impl Table<'_> {
    pub(super) fn text<'a>(self, lines: impl IntoIterator<Item = &'a LogLine>) -> String {
        let lines: Vec<_> = lines.into_iter().collect();
        let with_date = lines.iter().any(|line| !self.clock.is_today(line.at_ms));
        let time = |at_ms| if self.is_wide { self.clock.exact(at_ms) } else { self.clock.minute(at_ms, with_date) };
        let cells = |line: &LogLine| [time(line.at_ms), who(line), self.what(line), self.result(line)];
        let mut rows: Vec<(_, &[String])> = lines.iter().map(|line| (cells(line), &line.details[..])).collect();
        if self.has_header {
            let zones: BTreeSet<_> = lines.iter().map(|line| self.clock.zone(line.at_ms)).collect();
            let zones =
                if zones.is_empty() { vec![self.clock.zone(self.clock.now_ms())] } else { Vec::from_iter(zones) };
            let time = format!("TIME ({})", zones.join("/"));
            rows.insert(0, ([time.as_str(), "WHO", "WHAT", "RESULT"].map(str::to_owned), &[]));
        }
        let width = |column: usize| rows.iter().map(|(cells, _)| shown(&cells[column]).chars().count()).max();
        let [first, second, third] = [0, 1, 2].map(|column| width(column).unwrap_or_default());
        let third = third.min(WHAT_COLUMN_MAX);
        let mut text = Text::default();
        for (cells, details) in &rows {
            let [time, who, what, result] = cells.each_ref().map(|cell| shown(cell));
            text.line(format!("{time:first$}  {who:second$}  {what:third$}  {result}").trim_end());
            details.iter().for_each(|detail| text.line(format_args!("    {detail}")));
        }
        text.finish()
    }

    /// Returns the command much as it was typed, with the number of its nodes.
    fn what(self, line: &LogLine) -> String {
        let subject = if line.target.is_empty() { &line.nodes } else { &line.target };
        let arguments: Vec<_> = line.arguments.iter().map(|argument| quoted(argument)).collect();
        let arguments = self.cut(&arguments.join(" "), ARGUMENTS_CHARS_MAX);
        let nodes = match line.total {
            Some(total) if line.target.is_empty() && line.count > 0 => Some(format!("{} of {total} nodes", line.count)),
            Some(total) => Some(count(total, "node")),
            None => (line.count > 1 || (line.count == 1 && *subject != line.nodes)).then(|| count(line.count, "node")),
        };
        let counts: Vec<_> =
            nodes.into_iter().chain((line.repeats > 0).then(|| format!("{} times", line.repeats + 1))).collect();
        let counts = if counts.is_empty() { String::new() } else { format!("({})", counts.join(", ")) };
        let (command, subject) = (line.command.clone(), self.nodes(subject));
        let words = match line.kind {
            LineKind::Action => [command, arguments, subject, counts],
            _ => [command, subject, arguments, counts],
        };
        words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    fn result(self, line: &LogLine) -> String {
        let result = self.cut(&line.result, RESULT_CHARS_MAX);
        match (&line.undo, line.outcome) {
            (Some(undo), Outcome::Done) => format!("undo: {undo}"),
            (None, Outcome::Done) if line.kind == LineKind::Action && line.after_ms >= 1_000 => {
                format!("{result} after {}", age(line.after_ms))
            }
            (None, Outcome::Done) if line.repeats > 0 && !self.is_wide => format!("{result}; details with -v"),
            _ => result,
        }
    }

    /// Formats a noderange. A long one is shortened, if possible after one of its parts.
    pub(super) fn nodes(self, range: &str) -> String {
        let range = with_dashes(range);
        match range.char_indices().nth(NODES_CHARS_MAX) {
            Some((end, _)) if !self.is_wide => {
                format!("{}...", &range[..range[..end].rfind(',').map_or(end, |comma| comma + 1)])
            }
            _ => range,
        }
    }

    fn cut(self, text: &str, most: usize) -> String {
        match text.char_indices().nth(most) {
            Some((end, _)) if !self.is_wide => format!("{}...", &text[..end]),
            _ => text.to_owned(),
        }
    }
}

fn who(line: &LogLine) -> String {
    match (&line.user, &line.member) {
        // A job that root started on another member runs as root@THAT-MEMBER.
        (Some(user), Some(_)) if user.starts_with("root@") => user.clone(),
        (Some(user), Some(member)) => format!("{user}@{member}"),
        (Some(user), None) => user.clone(),
        (None, Some(member)) => member.to_string(),
        (None, None) => "-".to_owned(),
    }
}

/// Puts the value of an assignment in quotes if it has several words.
fn quoted(argument: &str) -> String {
    match argument.split_once('=') {
        Some((name, value)) if !name.contains(' ') && value.contains(' ') => format!("{name}=\"{value}\""),
        _ => argument.to_owned(),
    }
}
