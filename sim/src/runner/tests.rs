//! Tests that the verdict on a user's scenario is true. Each case is a paragraph of `verdicts.txt`.

mod conditions;
mod jobs;
mod probes;
mod recovery;
mod steps;
mod stub;

use crate::report::text::render;
use crate::run::run_with;
use crate::runner::Options;
use crate::scenario::Scenario;

/// Runs the cases under a heading.
fn check(heading: &str) {
    let file =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/runner/verdicts.txt")).expect("it exists");
    let section = file.split("\n## ").find_map(|section| section.strip_prefix(heading)).expect("a heading");
    let mut wrong = Vec::new();
    for case in section.trim().split("\n\n") {
        let (text, expected) = case.split_once("\n=> ").expect("a case has a result");
        let mut text = text.to_owned();
        for (key, value) in [("mesh.members", "['a', 'b', 'c']"), ("workload.every", "'0s'"), ("workload.for", "'1s'")]
        {
            if !text.contains(key) {
                text += &format!("\n{key} = {value}");
            }
        }
        let output = match Scenario::parse(&text) {
            Ok(scenario) => {
                let report = run_with(&scenario, 1, &Options { probe: heading == "Outages", ..Options::default() });
                format!("exit {}\n{}", report.exit, render(&report))
            }
            Err(mistake) => format!("refused {mistake}"),
        };
        if !expected.split("\n=> ").all(|part| output.contains(part)) {
            wrong.push(format!("{case}\n{output}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

#[test]
fn every_line_takes_effect_at_its_time() {
    check("Times");
}

#[test]
fn expectations_check_what_a_user_would_see() {
    check("Expectations");
}

#[test]
fn the_clock_starts_when_roles_and_votes_are_as_described() {
    check("Setup");
}

#[test]
fn conditions_see_the_effects_of_earlier_requests() {
    check("Requests");
}

#[test]
fn steps_use_and_change_the_real_names() {
    check("Names");
}

#[test]
fn liveness_is_demanded_where_the_faults_allow_it() {
    check("Liveness");
}

#[test]
fn each_acknowledged_write_has_one_fate() {
    check("Fates");
}

#[test]
fn outages_are_reported_with_their_causes() {
    check("Outages");
}

#[test]
fn a_line_without_effect_is_refused() {
    check("Refusals");
}
