//! `collective log --summary`: a shift handover report. It starts with what is broken now, followed by what failed,
//! which nodes are powered off or reserved, and what was done.

use std::cmp::Reverse;

use collective_api::{
    ErrorCode, LineKind, Log, LogCut, LogLine, NodesInState, Outcome, ReservedNodes, STATE_UNKNOWN, call,
};
use collective_types::count::count;
use collective_types::name::MemberName;
use collective_types::time::{WallTime, time_text};
use serde::Serialize;

use super::table::Table;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::health::{Verdict, evaluate_health, problems};
use crate::render::votes;
use crate::text::Text;

/// The states that the next shift should know of.
const NOTABLE: [&str; 5] = ["off", "warning", "critical", "failed", STATE_UNKNOWN];
/// The monitor that knows what is off.
const POWER: &str = "power";

/// The answer with `-o json`.
#[derive(Debug, Serialize)]
struct Summary {
    /// `collective.summary/1`.
    schema: &'static str,
    since: String,
    /// What was changed, and what happened to members and managers.
    changes: Vec<LogLine>,
    /// The actions that succeeded everywhere.
    actions: Vec<LogLine>,
    /// What failed, or has no known end.
    failures: Vec<LogLine>,
    /// The starts and ends of outages. They are in no other list.
    outages: Vec<LogLine>,
    /// The machines that are off or in trouble now, as far as monitors know.
    states: Vec<NodesInState>,
    /// Of how many nodes a monitor knows whether they are on.
    power_known: usize,
    reserved: Vec<ReservedNodes>,
    /// Whether states and reservations were read without quorum.
    stale: bool,
    /// The verdict of `check`, and its reasons.
    check: serde_json::Value,
    findings: Vec<String>,
    /// What is broken now in the collective and on the nodes: root causes first, and the rest by severity.
    problems: Vec<Problem>,
    cut: LogCut,
    silent: Vec<MemberName>,
    earlier: Vec<MemberName>,
}

/// Something that is broken now.
#[derive(Debug, Serialize)]
struct Problem {
    severity: Verdict,
    message: String,
}

/// Prints the summary of a log.
pub(super) fn print(
    cx: &mut Context<'_, '_>,
    table: Table<'_>,
    (log, since_ms): (&Log, u64),
    nodes: Option<String>,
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
    let status = cx.call(call::Status, ANSWER_TIMEOUT)?;
    let (verdict, findings, _) = evaluate_health(&status);
    let (outages, others): (Vec<_>, Vec<_>) = log.lines.iter().flatten().cloned().partition(LogLine::is_outage);
    let lines = |is_meant: &dyn Fn(&LogLine) -> bool| others.iter().filter(|it| is_meant(it)).cloned().collect();
    let mut problems: Vec<_> =
        problems(&status).into_iter().map(|(severity, message)| Problem { severity, message }).collect();
    for found in machines.summary.troubles() {
        let severity = if found.severity() == Some("critical") { Verdict::Critical } else { Verdict::Warning };
        let message = format!("{}: {} ({})", found.sentence(), table.nodes(&found.folded), found.command());
        problems.push(Problem { severity, message });
    }
    problems.sort_by_key(|problem| {
        let check = status.health.iter().find(|check| problem.message.starts_with(check.message.as_str()));
        (check.and_then(collective_api::Health::cause_rank).unwrap_or(usize::MAX), Reverse(problem.severity))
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
        failures: lines(&|it| it.outcome != Outcome::Done),
        outages,
        power_known: states.iter().filter(is_known).map(|found| found.nodes).sum(),
        states: states.into_iter().filter(|found| !found.watched || NOTABLE.contains(&found.state.as_str())).collect(),
        reserved: machines.summary.reserved,
        stale: machines.stale,
        check: serde_json::to_value(verdict).unwrap_or_default(),
        findings: sentences(&findings),
        problems,
        cut: log.cut.clone(),
        silent: log.silent.clone(),
        earlier: log.earlier.clone(),
    };
    cx.print_document(&summary, &summary.text(table, since_ms, &votes(status.quorum, status.tolerance.as_ref())))?;
    if summary.stale { cx.note_stale(None, "states and reservations may have changed") } else { Ok(()) }
}

impl Summary {
    fn text(&self, table: Table<'_>, since_ms: u64, votes: &str) -> String {
        let (clock, mut text) = (table.clock, Text::default());
        text.line(if self.problems.is_empty() { "Broken now: nothing" } else { "Broken now:" });
        for Problem { severity, message } in &self.problems {
            let severity = if *severity == Verdict::Critical { "CRITICAL" } else { "WARNING" };
            text.line(format_args!("  {severity:<8}  {message}"));
        }
        text.line(format_args!("Quorum: {votes}"));
        text.line("");
        text.line(format_args!("Summary from {} to {}.", clock.words(since_ms), clock.words(clock.now_ms())));
        if self.cut.lines > 0 || self.cut.unread_until.is_some() {
            text.line("! Incomplete: older records of this period are not shown, even in sections marked none.");
        }
        let mut section = |title: &str, lines: &str| {
            text.line("");
            text.line(if lines.is_empty() { format!("{title}: none") } else { format!("{title}:") });
            lines.lines().for_each(|line| text.line(format_args!("  {line}")));
        };
        let plain = Table { has_header: false, ..table };
        let nodes = |folded: &str, nodes: usize| {
            let short = table.nodes(folded);
            format!("{short} ({}{})", count(nodes, "node"), if short.ends_with("...") { "; all with -v" } else { "" })
        };
        section("Outages", &plain.text(&self.outages));
        let with_nodes = |line: &LogLine| {
            let failed = (!line.failed.is_empty() && line.details.is_empty() && line.failed != line.nodes)
                .then(|| format!("on {}", table.nodes(&line.failed)));
            LogLine { details: line.details.iter().cloned().chain(failed).collect(), ..line.clone() }
        };
        section("Failures", &plain.text(&self.failures.iter().map(with_nodes).collect::<Vec<_>>()));
        let state = |found: &NodesInState| {
            format!("{} {}: {}", found.monitor, found.words(), nodes(&found.folded, found.nodes))
        };
        let known = match self.power_known {
            0 => "power states are unknown because monitoring is disabled; to enable it: collective monitor \
                 NODERANGE power"
                .to_owned(),
            known => format!("the power state is known for {}", count(known, "node")),
        };
        section("Powered off or unhealthy now", &Text::of_lines(self.states.iter().map(state).chain([known])));
        let reserved = |ReservedNodes { reservation, nodes: number, folded }: &ReservedNodes| {
            let until = reservation.until.as_ref().map(|until| format!(" until {}", clock.words_for(until)));
            format!(
                "{} by {}{}: {}",
                nodes(folded, *number),
                reservation.by,
                until.unwrap_or_default(),
                reservation.reason
            )
        };
        section("Reserved now", &Text::of_lines(self.reserved.iter().map(reserved)));
        section("Changes", &plain.text(&self.changes));
        section("Actions", &plain.text(&self.actions));
        text.finish()
    }
}

/// Splits the message of `check` into lines. A finding ends with its hint, which stands in parentheses.
fn sentences(message: &str) -> Vec<String> {
    message.split_inclusive("); ").map(|sentence| sentence.trim_end_matches("; ").to_owned()).collect()
}
