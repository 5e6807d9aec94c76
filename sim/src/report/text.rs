//! Formats a report for the terminal.

use collective_types::count::count;

use super::Label;
use crate::notation::units::in_seconds;
use crate::run::Report;
use crate::runner::steps::StepResult;

/// The most rows of a timeline on the terminal.
const ROWS_MAX: usize = 40;

/// Returns the report, without its counters.
pub(crate) fn render(report: &Report) -> String {
    let Report { scenario, seed, events, design, .. } = report;
    let mut lines = vec![format!("{scenario}: {design}, seed {seed}"), String::new()];
    lines.extend(report.findings().map(|finding| format!("{:7} {}", finding.label.to_string(), finding.text)));
    let rows = timeline(report);
    if !rows.is_empty() {
        lines.push(String::new());
        lines.extend(aligned(&rows[..rows.len().min(ROWS_MAX)]));
    }
    if rows.len() > ROWS_MAX {
        lines.push(format!("... and {}; to see all: -o html", count(rows.len() - ROWS_MAX, "more row")));
    }
    if report.has_probe_run && report.steps.iter().any(|step| step.held_ms > Some(step.at_ms)) {
        lines.push(
            "The timeline and the steps are from two runs, so their times may differ; for one run: --probe".into(),
        );
    }
    lines.push(String::new());
    lines.extend(account(report));
    lines.push(String::new());
    if report.verdict.iter().any(|finding| finding.label == Label::Broken) {
        lines.extend(report.violations.iter().cloned());
    }
    let verdict = if report.exit == 0 { "clean" } else { "VIOLATED" };
    lines.push(format!("{scenario} seed {seed}: {verdict}, {:.1} virtual s, {events} events", report.virtual_s));
    lines.extend(report.converged_after_ms.map(|time| format!("everything equal again after {time} ms")));
    lines.join("\n") + "\n"
}

/// Returns the cells of the timeline, beginning with its headings. A run without probes has none.
pub(crate) fn timeline(report: &Report) -> Vec<[String; 4]> {
    let Some(availability) = &report.availability else { return Vec::new() };
    let rows = availability
        .timeline
        .iter()
        .cloned()
        .map(|row| [in_seconds(row.at_ms), row.event, row.can_write, row.unmanaged]);
    std::iter::once(["TIME", "EVENT", "CAN WRITE", "UNAVAILABLE NODES"].map(str::to_owned)).chain(rows).collect()
}

fn aligned(rows: &[[String; 4]]) -> impl Iterator<Item = String> {
    let [first, second, third] = [0, 1, 2].map(|column| rows.iter().map(|row| row[column].len()).max().unwrap_or(0));
    rows.iter()
        .map(move |[time, event, writers, nodes]| format!("{time:>first$}  {event:second$}  {writers:third$}  {nodes}"))
}

/// Accounts for each fault and step of the scenario.
pub(crate) fn account(report: &Report) -> Vec<String> {
    let passed = report.steps.iter().filter(|step| step.passed == Some(true)).count();
    let mut heading = format!("{} of {} played", report.faults_played, count(report.faults.len(), "fault"));
    if !report.steps.is_empty() {
        heading += &format!(", {passed} of {} passed", count(report.steps.len(), "step"));
    }
    let faults = report.faults.iter().map(|fault| format!("  fault {fault}"));
    let repairs =
        report.repairs.iter().map(|repair| format!("  repair at {}: {}", in_seconds(repair.at_ms), repair.what));
    std::iter::once(heading).chain(faults).chain(repairs).chain(report.steps.iter().map(step_line)).collect()
}

fn step_line(step: &StepResult) -> String {
    let mut result = match (&step.failure, step.passed) {
        (Some(why), _) => format!("FAILED: {why}"),
        (None, Some(_)) => "passed".to_owned(),
        (None, None) => "not completed, because the run ended".to_owned(),
    };
    if step.passed == Some(true) {
        if let Some(held_ms) = step.held_ms.filter(|held_ms| *held_ms > step.at_ms) {
            result += &format!(" after {}", in_seconds(held_ms - step.at_ms));
        }
        if let Some(answer) = &step.answer {
            result += &format!(", answer {answer}");
        }
    }
    format!("  line {}, at {}: {}: {result}", step.line, in_seconds(step.at_ms), step.what)
}
