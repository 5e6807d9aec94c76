//! Tests when a report may call a run safe, and that it states its limits.

use super::*;
use crate::check::{Rule, Violation};
use crate::runner::fates::{Fates, Loss};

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
fn the_verdict_follows_from_the_fates_of_the_writes() {
    let present = Fates { present: 3, ..Fates::default() };
    for (fates, expected) in [
        (present.clone(), &[Label::Safe][..]),
        (Fates { waiting: [("north".to_owned(), 1)].into(), ..present.clone() }, &[Label::Safe, Label::Note]),
        (Fates { lost: [(Loss::Site, 8)].into(), ..present }, &[Label::Lost, Label::Note]),
    ] {
        let mut run = Run::default();
        run.fates = Some(fates);
        assert_eq!(labels(&report(run, None)), expected);
    }
}

#[test]
fn the_worse_fates_of_the_two_runs_decide_the_verdict() {
    let present = Fates { present: 3, ..Fates::default() };
    let waiting = Fates { waiting: [("north".to_owned(), 1)].into(), ..Fates::default() };
    let lost = Fates { lost: [(Loss::Disks, 8)].into(), ..Fates::default() };
    let with = |fates: &Fates| {
        let mut run = Run::default();
        run.fates = Some(fates.clone());
        report(run, None)
    };
    for (checked, probed, expected) in [
        (&present, &waiting, &waiting),
        (&waiting, &lost, &lost),
        (&lost, &present, &lost),
        (&present, &present, &present),
    ] {
        let mut both = with(checked);
        both.add_probed(with(probed), "the command");
        assert_eq!((both.writes.as_ref(), &both.verdict), (Some(expected), &with(expected).verdict));
    }
}

#[test]
fn a_violation_decides_the_exit_code_in_whichever_run_it_occurs() {
    for (checked, probed, exit, expected) in [
        (None, None, 0, &[Label::Safe][..]),
        (None, Some(Rule::BoundedTime), 0, &[Label::Safe]),
        (None, Some(Rule::OneManager), 2, &[Label::Broken, Label::Note]),
        (Some(Rule::BoundedTime), Some(Rule::OneManager), 2, &[Label::Failed, Label::Broken, Label::Note]),
        (Some(Rule::OneManager), Some(Rule::OneManager), 2, &[Label::Broken]),
    ] {
        let mut checked = report(Run::default(), checked);
        checked.add_probed(report(Run::default(), probed), "the command");
        assert_eq!((checked.exit, &labels(&checked)[..]), (exit, expected), "{probed:?}");
        assert_eq!(text::render(&checked).contains("To repeat it: the command"), expected.contains(&Label::Note));
    }
}

#[test]
fn a_failed_step_does_not_hide_a_later_violation() {
    let mut run = Run::default();
    run.checker.violate(0, Rule::BoundedTime, "a step failed".to_owned());
    assert_eq!(report(run, Some(Rule::OneManager)).exit, 2);
}

#[test]
fn the_text_says_when_it_omits_rows_of_the_timeline() {
    let availability = Some(observed("", &[&"w.".repeat(21)], &[&"00".repeat(21)]));
    assert!(text::render(&Report { availability, ..report(Run::default(), None) }).contains("and 3 more rows"));
}
