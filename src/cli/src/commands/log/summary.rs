//! `collective log --summary`: a shift handover report. It starts with what is broken now, followed by what failed,
//! which nodes are powered off or reserved, and what was done.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use collective_api::{
    ArmedNodes, Check, ErrorCode, LineKind, Log, LogCut, LogLine, NodesInState, Outcome, ReservedNodes, STATE_UNKNOWN,
    call,
};
use collective_types::count::count;
use collective_types::name::MemberName;
use collective_types::time::{WallTime, time_text};
use serde::Serialize;

use super::screen::{self, Section};
use super::table::Table;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::health::{Verdict, evaluate_health, problems};
use crate::render::votes;

/// The states that the next shift should know of.
const NOTABLE: [&str; 5] = ["off", "warning", "critical", "failed", STATE_UNKNOWN];
/// The monitor that reports the power state.
const POWER: &str = "power";

/// The answer with `-o json`.
#[derive(Debug, Serialize)]
struct Summary {
    /// `collective.summary/1`.
    schema: &'static str,
    since: String,
    /// The changes, and the events about members and managers.
    changes: Vec<LogLine>,
    /// The actions that succeeded everywhere.
    actions: Vec<LogLine>,
    /// Failures, unknown outcomes, and the faults that monitors found.
    failures: Vec<LogLine>,
    /// The starts and ends of outages. They are in no other list.
    outages: Vec<LogLine>,
    /// The machines that are off or in trouble now, as far as monitors know.
    states: Vec<NodesInState>,
    /// The number of nodes whose power state is known.
    power_known: usize,
    reserved: Vec<ReservedNodes>,
    /// The nodes whose next network boot starts an installer.
    armed: Option<ArmedNodes>,
    /// Whether states and reservations were read without quorum.
    stale: bool,
    /// The verdict of `check`, and its reasons.
    check: serde_json::Value,
    findings: Vec<String>,
    /// The current problems of the collective and the nodes: root causes first, and the rest by severity.
    problems: Vec<Problem>,
    cut: LogCut,
    silent: Vec<MemberName>,
}

/// Something that is broken now.
#[derive(Debug, Serialize)]
struct Problem {
    severity: Verdict,
    message: String,
    #[serde(skip)]
    check: Option<Check>,
}

/// Prints the summary of a log. It leaves room on the screen for a number of `notes`.
pub(super) fn print(
    cx: &mut Context<'_, '_>,
    table: Table<'_>,
    (log, since_ms): (&Log, u64),
    nodes: Option<String>,
    notes: usize,
) -> Result<(), Failure> {
    let machines = match cx.call(call::Machines { nodes, each: false }, ANSWER_TIMEOUT) {
        Ok(found) => found,
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::NotFound => {
            return Err(refuse(
                refusal.code,
                refusal.message,
                "--summary only works for existing nodes; omit it to see removed ones",
            ));
        }
        Err(failure) => return Err(failure),
    };
    let mut status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    status.health.extend(machines.summary.service_checks());
    let (verdict, findings, _) = evaluate_health(&status);
    let (outages, others): (Vec<_>, Vec<_>) = log.lines.iter().flatten().cloned().partition(LogLine::is_outage);
    let lines = |is_meant: &dyn Fn(&LogLine) -> bool| others.iter().filter(|it| is_meant(it)).cloned().collect();
    let mut problems: Vec<_> =
        problems(&status).into_iter().map(|(severity, message, check)| Problem { severity, message, check }).collect();
    for found in machines.summary.troubles().into_iter().filter(|found| !found.has_health_check()) {
        let severity = if found.severity() == Some("critical") { Verdict::Critical } else { Verdict::Warning };
        let message = format!("{}: {} ({})", found.sentence(), table.nodes(&found.folded), found.command());
        problems.push(Problem { severity, message, check: None });
    }
    problems.sort_by_key(|problem| {
        (problem.check.and_then(Check::cause_rank).unwrap_or(usize::MAX), Reverse(problem.severity))
    });
    let states = machines.summary.states;
    let is_known = |found: &&NodesInState| {
        found.monitor == POWER && found.watched && found.since.is_some() && found.state != STATE_UNKNOWN
    };
    let summary = Summary {
        schema: "collective.summary/1",
        since: time_text(WallTime(since_ms)),
        changes: lines(&|it| it.outcome == Outcome::Done && !matches!(it.kind, LineKind::Action | LineKind::State)),
        actions: lines(&|it| it.outcome == Outcome::Done && it.kind == LineKind::Action),
        failures: lines(&is_failure),
        outages,
        power_known: states.iter().filter(is_known).map(|found| found.nodes).sum(),
        states: states.into_iter().filter(|found| !found.watched || NOTABLE.contains(&found.state.as_str())).collect(),
        reserved: machines.summary.reserved,
        armed: machines.summary.armed,
        stale: machines.stale,
        check: serde_json::to_value(verdict).unwrap_or_default(),
        findings: sentences(&findings),
        problems,
        cut: log.cut.clone(),
        silent: log.silent.clone(),
    };
    let sections = summary.sections(table, since_ms, &votes(status.quorum, status.tolerance.as_ref()));
    let text = if table.is_wide {
        screen::complete(&sections)
    } else {
        screen::fitted(&sections, screen::columns(cx.io.stdout_is_terminal), notes + usize::from(summary.stale))
    };
    cx.print_document(&summary, &text)?;
    if summary.stale { cx.note_stale(None, "states and reservations may have changed") } else { Ok(()) }
}

impl Summary {
    fn sections(&self, table: Table<'_>, since_ms: u64, votes: &str) -> Vec<Section> {
        let clock = table.clock;
        let heading = |title| Section { title, ..Section::default() };
        let more = if table.is_wide { "" } else { " To see everything: -v" };
        let mut sections = vec![
            self.broken_now(),
            heading(format!("Quorum: {votes}")),
            heading(format!("Summary from {} to {}.{more}", clock.words(since_ms), clock.words(clock.now_ms()))),
        ];
        if self.cut.lines > 0 || self.cut.unread_until.is_some() {
            let warning = "! Incomplete: older records are not counted, even in sections marked none.";
            sections.push(heading(warning.to_owned()));
        }
        if let Some(armed) = &self.armed {
            sections.push(heading(format!("Armed for installation: {}", counted(table, &armed.folded, armed.nodes))));
        }
        sections.extend([
            Section { weight: 2, ..records("Outages", &self.outages, table) },
            records("Failures", &self.failures, table),
            self.states_now(table),
            self.reserved_now(table),
            records("Changes", &self.changes, table),
            records("Actions", &self.actions, table),
        ]);
        sections
    }

    fn broken_now(&self) -> Section {
        let line = |Problem { severity, message, .. }: &Problem| {
            format!("{:<8}  {message}", if *severity == Verdict::Critical { "CRITICAL" } else { "WARNING" })
        };
        let critical = self.problems.iter().filter(|problem| problem.severity == Verdict::Critical).count();
        Section {
            if_empty: "nothing",
            digest: format!("{critical} critical"),
            weight: 4,
            ..list("Broken now", self.problems.iter().map(line).collect())
        }
    }

    fn states_now(&self, table: Table<'_>) -> Section {
        let mut states = Vec::from_iter(&self.states);
        // The unhealthy nodes are also listed as broken, and the powered-off ones only here.
        states.sort_by_key(|found| found.state != "off");
        let line = |found: &NodesInState| {
            format!("{} {}: {}", found.monitor, found.words(), counted(table, &found.folded, found.nodes))
        };
        let mut lines: Vec<_> = states.into_iter().map(line).collect();
        lines.push(match self.power_known {
            0 => "power states are unknown; to monitor them: collective monitor NODERANGE power".to_owned(),
            known => format!("the power state is known for {}", count(known, "node")),
        });
        list("Powered off or unhealthy now", lines)
    }

    fn reserved_now(&self, table: Table<'_>) -> Section {
        let line = |ReservedNodes { reservation, nodes, folded }: &ReservedNodes| {
            let until = reservation.until.as_ref().map(|until| format!(" until {}", table.clock.words_for(until)));
            let nodes = counted(table, folded, *nodes);
            format!("{nodes} by {}{}: {}", reservation.by, until.unwrap_or_default(), reservation.reason)
        };
        list("Reserved now", self.reserved.iter().map(line).collect())
    }
}

/// Returns whether a line reports a failure. That of a monitor counts even if the node has recovered since.
fn is_failure(line: &LogLine) -> bool {
    let state = line.result.split(':').next().unwrap_or_default();
    line.outcome != Outcome::Done || (line.kind == LineKind::State && matches!(state, "critical" | "failed"))
}

fn list(title: &str, lines: Vec<String>) -> Section {
    Section { title: title.to_owned(), if_empty: "none", lines, weight: 1, ..Section::default() }
}

/// Formats a noderange with the number of its nodes.
fn counted(table: Table<'_>, folded: &str, nodes: usize) -> String {
    format!("{} ({})", table.nodes(folded), count(nodes, "node"))
}

/// Returns a section of log lines. Its digest counts them by command, the most frequent one first.
fn records(title: &str, lines: &[LogLine], table: Table<'_>) -> Section {
    let mut commands: BTreeMap<&str, usize> = BTreeMap::new();
    for line in lines {
        *commands.entry(&line.command).or_default() += 1;
    }
    let mut commands = Vec::from_iter(commands);
    commands.sort_by_key(|(_, times)| Reverse(*times));
    let digest: Vec<_> = commands.iter().map(|(command, times)| format!("{times} {command}")).collect();
    let lines: Vec<_> = lines.iter().map(|line| for_summary(line, table)).collect();
    let text = Table { has_header: false, ..table }.text(&lines);
    let lines = text.lines().map(str::to_owned).collect();
    Section { is_chronological: true, digest: digest.join(", "), ..list(title, lines) }
}

/// Returns a line that names the nodes of a partial failure, and has no undo command. By the end of a shift, later
/// changes would make many of those fail.
fn for_summary(line: &LogLine, table: Table<'_>) -> LogLine {
    let mut line = LogLine { undo: None, ..line.clone() };
    for detail in &mut line.details {
        detail.truncate(detail.rfind("  undo: collective ").unwrap_or(detail.len()));
    }
    if !line.failed.is_empty() && line.failed != line.nodes {
        line.result = format!("problem on {}: {}", table.nodes(&line.failed), line.result);
    }
    line
}

/// Splits the message of `check` into lines. A finding ends with its hint, which stands in parentheses.
fn sentences(message: &str) -> Vec<String> {
    message.split_inclusive("); ").map(|sentence| sentence.trim_end_matches("; ").to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_a_monitor_found_is_listed_and_a_recovery_is_not() {
        let found = |result: &str| LogLine { kind: LineKind::State, result: result.to_owned(), ..LogLine::default() };
        assert!(is_failure(&found("critical: CPU 1 is too hot")) && is_failure(&found("failed")));
        assert!(!is_failure(&found("ok")) && !is_failure(&found("off")));
    }
}
