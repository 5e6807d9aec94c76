//! Tests when a report may call a run safe, and that it states its limits.

use super::*;
use crate::fault::Fault;

fn report(mut run: Run, violated: Option<Rule>) -> Report {
    run.checker.violations.extend(violated.map(|rule| Violation { at: 0, rule, what: String::new() }));
    run.begun = Some(0);
    run.played = Some(0);
    Report::of(&Scenario::new("x", 3), 1, &mut run, 0, None)
}

fn labels(report: &Report) -> Vec<Label> {
    report.findings().map(|finding| finding.label).collect()
}

#[test]
fn a_run_that_may_have_lost_writes_with_its_disks_is_not_called_safe() {
    let restore = Kind::Restore { member: 0, age_ms: 1 };
    for (kind, no_recovery, counter, label) in [
        (restore.clone(), None, "write", Label::Safe),
        (restore.clone(), None, "write lost with a disk", Label::Note),
        (restore, Some("no majority"), "write", Label::Note),
        (Kind::Crash(0), Some("no majority"), "write", Label::Safe),
    ] {
        let mut run = Run::default();
        run.count(counter);
        run.faults.push(Fault::forever(0, kind));
        run.no_recovery = no_recovery;
        run.late_polls = 1;
        assert_eq!(labels(&report(run, None))[..2], [label, Label::Note], "{no_recovery:?}, {counter}");
    }
}

#[test]
fn a_violation_in_the_run_that_measures_the_outages_is_not_hidden() {
    for (checked, probed, label) in [
        (None, None, Label::Safe),
        (None, Some(Rule::BoundedTime), Label::Safe),
        (None, Some(Rule::OneManager), Label::Note),
        (Some(Rule::OneManager), Some(Rule::OneManager), Label::Broken),
    ] {
        let mut checked = report(Run::default(), checked);
        checked.verdict.push(Finding::new(Label::Note, "Other findings stay."));
        checked.add_probed(report(Run::default(), probed));
        assert_eq!(labels(&checked), [label, Label::Note], "{probed:?}");
    }
}

#[test]
fn the_text_says_when_it_omits_rows_of_the_timeline() {
    let availability = Some(observed("", &[&"w.".repeat(21)], &[&"00".repeat(21)]));
    assert!(text::render(&Report { availability, ..report(Run::default(), None) }).contains("and 3 more rows"));
}
