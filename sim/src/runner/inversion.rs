//! Inverts each expectation of the built-in scenarios, and checks that the run then fails because of it.
//!
//! Conditions and expected answers do not influence a run, so one run can test all inversions of a scenario.

use collective_api::ErrorCode;

use crate::mix::{Mix, Purpose};
use crate::run::run;
use crate::scenario::{Scenario, find, short};
use crate::step::{Answer, Bound, Check, Managers, Step};

fn outside(bound: Bound) -> Bound {
    match bound.least {
        0 => Bound { least: bound.most.checked_add(1).expect("a bound excludes something"), most: u64::MAX },
        least => Bound { least: 0, most: least - 1 },
    }
}

/// Returns conditions of which none can hold together with this one. `opens` has no opposite, and a test of its own.
fn opposites(check: Check) -> Vec<Check> {
    vec![match check {
        Check::Quorate(members) | Check::Seated(members) => Check::Locked(members),
        Check::Locked(members) => return vec![Check::Quorate(members.clone()), Check::Seated(members)],
        Check::Idle(members) => return vec![Check::Managing(members.clone()), Check::ManagedBy(members)],
        Check::Managing(members) | Check::ManagedBy(members) => Check::Idle(members),
        Check::Managed(nodes) => Check::Unmanaged(nodes),
        Check::Unmanaged(nodes) => Check::Managed(nodes),
        Check::Down(members) => Check::Down(if members.is_empty() { vec![0] } else { Vec::new() }),
        Check::Voters { of, count } => Check::Voters { of, count: count + 1 },
        Check::LongestLease { of, lease_ms } => Check::LongestLease { of, lease_ms: lease_ms + 1 },
        Check::Managers(Managers::Same) => Check::Managers(Managers::Changed),
        Check::Managers(Managers::Changed) => Check::Managers(Managers::Same),
        Check::Seen(bounds) => {
            return bounds.into_iter().map(|(name, bound)| Check::Seen([(name, outside(bound))].into())).collect();
        }
        Check::Opens(_) | Check::Managers(Managers::Note) => return Vec::new(),
    }]
}

/// Returns the number of inverted expectations.
fn check_inversions(scenario: &Scenario) -> usize {
    let name = &scenario.name;
    let original = run(scenario, 1, false);
    assert_eq!(original.violations, Vec::<String>::new(), "{name}");
    // Each step, and whether it should pass.
    let mut steps = Vec::new();
    for (mut step, result) in scenario.steps.iter().cloned().zip(&original.steps) {
        // The opposite may hold while a step waits, but not at the moment when the step's conditions do.
        for opposite in step.checks.iter().cloned().flat_map(opposites) {
            let at_ms = result.held_ms.expect("the step has passed");
            steps.push((
                Step { at_ms, within_ms: 0, stays_ms: 0, checks: vec![opposite], act: None, place: step.place },
                false,
            ));
        }
        let answer = step.act.as_mut().and_then(|act| act.answer.as_mut());
        let passes = answer.is_none();
        if let Some(answer) = answer {
            *answer = if *answer == Answer::Done { Answer::Refused(ErrorCode::NoQuorum) } else { Answer::Done };
        }
        steps.push((step, passes));
    }
    steps.sort_by_key(|(step, _)| step.at_ms);
    let mut count = steps.iter().filter(|(_, passes)| !passes).count();
    if count > 0 {
        let inverted = Scenario { steps: steps.iter().map(|(step, _)| step.clone()).collect(), ..scenario.clone() };
        let report = run(&inverted, 1, false);
        assert_eq!(report.exit, 3, "{name}");
        for ((_, passes), result) in steps.iter().zip(&report.steps) {
            assert_eq!(result.passed, Some(*passes), "{name}: {result:?}");
        }
    }
    let mut inverted = scenario.clone();
    inverted.expect.seen.values_mut().for_each(|bound| *bound = outside(*bound));
    let at_the_end = inverted.expect.seen.len() + usize::from(inverted.expect.violates.take().is_some());
    if at_the_end > 0 {
        assert!(run(&inverted, 1, false).violations.len() >= at_the_end, "{name}");
        count += at_the_end;
    }
    count
}

#[test]
fn the_inverted_expectations_of_one_scenario_fail() {
    assert_eq!(check_inversions(&find("leader-killed").expect("built in")), 3);
}

/// `SAMPLE=all` takes every scenario, and `SAMPLE=SEED` another eighth of them.
#[test]
#[ignore = "second tier"]
fn heavy_every_inverted_expectation_fails() {
    let sample = std::env::var("SAMPLE").unwrap_or_default();
    let mix = Mix::new(sample.parse().unwrap_or(1));
    let chosen = (0..).zip(short()).filter(|(number, _)| sample == "all" || mix.chance(Purpose::Faults, *number, 125));
    assert!(chosen.map(|(_, scenario)| check_inversions(&scenario)).sum::<usize>() > 0);
}
