//! Plays whole scenarios on the stub, and tests how their steps and expectations are judged and reported.

use collective_api::ErrorCode;

use super::stub::{Stub, ran, refused, stub};
use crate::check::Rule;
use crate::report::text::render;
use crate::run::Report;
use crate::runner::{Options, Platform as _, View as _};
use crate::scenario::Scenario;

/// Plays a scenario, in which a guarantee may be violated after some seconds.
async fn play(mut state: Stub, options: Options, violation_s: Option<u64>) -> Report {
    state.scenario.mesh.restored = Some(3);
    let (runner, scenario) = state.into_runner();
    let violate = async {
        let Some(seconds) = violation_s else { return };
        runner.wait(seconds, |_| false).await;
        runner.fail(Rule::OneManager, "two managers".to_owned());
    };
    let (converged, ()) = tokio::join!(runner.play(&scenario, &options), violate);
    let mut state = runner.lock();
    let time = state.time();
    state.judge(&scenario, time, options.cut_short_at(&scenario).is_none());
    Report::of(&scenario, 1, &mut state, time, converged)
}

fn without_recovery() -> Options {
    Options { skips_final_checks: true, ..Options::default() }
}

#[track_caller]
fn assert_reports(report: &Report, exit: u8, present: &[&str], absent: &[&str]) {
    let text = render(report);
    assert_eq!(report.exit, exit, "{text}");
    present.iter().for_each(|part| assert!(text.contains(part), "{part:?} is missing from {text}"));
    absent.iter().for_each(|part| assert!(!text.contains(part), "{part:?} is in {text}"));
}

#[tokio::test(start_paused = true)]
async fn a_step_is_judged_at_its_time_and_within_its_limits() {
    let faults = "fault = [{ at = '2s', for = '1s', crash = 'm1' }, { at = '0s', for = '4s', pause = 'm2' }]";
    for (step, result) in [
        ("quorate = 'm1'", "passed\n"),
        ("locked = 'm1'", "FAILED: m1 should have lost quorum\n"),
        ("opens = 'm1'", "FAILED: m1 should have secrets"),
        ("locked = 'm1', within = '2s'", "passed after 1"),
        ("locked = 'm1', within = '0.9s'", "FAILED: after 0.9 s,"),
        ("locked = 'm0', within = '9s'", "FAILED: after 9 s,"),
        ("quorate = 'm1', for = '0.9s'", "passed\n"),
        ("quorate = 'm1', for = '3s'", "FAILED: at 2"),
        (
            "leave = { via = 'm0', answer = 'exists' }",
            "FAILED: `leave` via m0 should be \"exists\", but was \"done\"\n",
        ),
        ("leave = { via = 'm2' }, within = '1s'", "FAILED: `leave` via m2 got no answer within 1 s"),
        ("leave = { via = 'm2', within = '4s' }, within = '1s'", "passed, answer done"),
        ("leave = { via = 'm2' }, quorate = 'm0', within = '1s'", "passed, answer done"),
    ] {
        let report = play(stub(&format!("{faults}\nstep = [{{ at = '1s', {step} }}]")), without_recovery(), None).await;
        if result.starts_with("passed") {
            assert_reports(&report, 0, &[result, "1 of 1 step passed", "clean", "SAFE"], &["NOTE", "\n\n\n"]);
            assert_eq!(report.steps[0].held_ms.is_none(), report.steps[0].what.starts_with("leave"));
        } else {
            assert_reports(&report, 3, &[result, "0 of 1 step", "VIOLATED", "SAFE", "FAILED  line 2"], &["VIOLATION"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_answer_is_what_the_command_line_would_report() {
    let step =
        |answer| stub(&format!("step = [{{ at = '0s', run = {{ via = 'm1', nodes = 'n0', answer = '{answer}' }} }}]"));
    let invite = stub("step = [{ at = '0s', invite = { via = 'm1', member = 'm2', answer = 'failure' } }]");
    for (state, passes) in [
        (step("done"), true),
        (Stub { respond: |_| ran(&[0, 1]), ..step("failure") }, true),
        (Stub { respond: |_| ran(&[]), ..step("not-found") }, true),
        (Stub { respond: |_| refused(ErrorCode::TimedOut), ..step("unknown") }, true),
        (Stub { respond: |_| refused(ErrorCode::NotFound), ..step("unknown") }, false),
        (Stub { respond: |_| None, ..step("unreachable") }, false),
        (Stub { dead: vec![1], ..step("unreachable") }, true),
        (Stub { locked: vec![1], ..step("unknown") }, true),
        (Stub { locked: vec![1], ..step("failure") }, false),
        (Stub { locked: vec![1], ..invite }, true),
    ] {
        let (runner, scenario) = state.into_runner();
        runner.play_steps(&scenario.steps, 0).await;
        let result = runner.lock().steps[0].clone();
        assert_eq!(result.passed, Some(passes), "{result:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_violation_ends_the_run_and_fails_it_unless_it_is_expected() {
    const STEP: &str = "step = [{ at = '0s', for = '5s', quorate = 'm0' }]\n";
    let report = play(stub(STEP), without_recovery(), Some(1)).await;
    assert_reports(&report, 2, &["BROKEN  At 1 s", "VIOLATION", "not completed"], &["SAFE", "FAILED", "NOTE"]);
    assert!(report.virtual_s < 2.0);

    let expected = "expect.violates = 'one-manager'\nfault = [{ at = '0s', for = '2s', freeze = 'm1' }]\n";
    let report = play(stub(expected), without_recovery(), Some(1)).await;
    assert_reports(&report, 0, &["as the scenario expects"], &["SAFE", "NOTE", "step"]);
    let report = play(stub(&[expected, STEP].concat()), without_recovery(), Some(1)).await;
    assert_reports(&report, 3, &["the run ended before this step did"], &[]);
    assert_reports(&play(stub(expected), without_recovery(), None).await, 3, &["should have been violated"], &[]);
}

#[tokio::test(start_paused = true)]
async fn final_counters_are_judged_unless_the_run_is_stopped_early() {
    let state = || stub("expect.seen = { crash = 1, stop = '2..', 'violated as expected' = 0 }");
    let until = |ms| Options { until_ms: Some(ms), ..Options::default() };
    assert_reports(&play(state(), until(1_000), None).await, 0, &["stopped early"], &["equal again"]);
    let unmet = ["should be 1, but is 0", "should be at least 2,", "equal again"];
    assert_reports(&play(state(), until(1_001), None).await, 3, &unmet, &["as expected"]);
}

#[tokio::test(start_paused = true)]
async fn probes_do_not_extend_the_time_limit_of_the_recovery() {
    let state = || Stub { locked: vec![1], ..stub("expect.converge = '2s'") };
    let checked = play(state(), Options { probe: true, ..Options::default() }, None).await;
    assert_eq!((checked.exit, checked.violated_ms.map(|ms| ms / 1_000)), (4, Some(3)));
    let measured = play(state(), Options { probe: true, ..without_recovery() }, None).await;
    assert_reports(&measured, 0, &["m1 could not write from 0 s on", "CAN WRITE"], &["more row"]);
}

#[tokio::test(start_paused = true)]
async fn a_fault_whose_request_certainly_failed_does_not_count_as_played() {
    let state = || stub("fault = [{ at = '0s', rotate = 'm1' }]");
    for state in [Stub { locked: vec![1], ..state() }, Stub { dead: vec![1], ..state() }] {
        assert_reports(&play(state, without_recovery(), None).await, 0, &["0 of 1 fault", "was not played"], &[]);
    }
    let unanswered = Stub { respond: |request| if request.kind() == "gencert" { None } else { ran(&[0]) }, ..state() };
    assert_reports(&play(unanswered, without_recovery(), None).await, 0, &["1 of 1 fault"], &["NOTE"]);
}

#[tokio::test(start_paused = true)]
async fn a_collective_that_cannot_be_set_up_gets_no_verdict() {
    for state in [Stub { acting: vec![], ..stub("") }, Stub { locked: vec![0], ..stub("") }] {
        assert_reports(&play(state, without_recovery(), None).await, 4, &["could not be set up"], &["SAFE"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_placement_of_the_nodes_is_requested_during_the_setup() {
    for (keys, pool, request) in [
        ("mesh.ordered = true", "", "managerpolicy=ordered"),
        ("", "ordered = true,", "managerpolicy=ordered"),
        ("", "manager = 'm1', pinned = true,", "collective.manager=m1"),
        ("", "manager = 'm1',", "managercandidates=m1"),
        ("", "manager = 'm1',", "managercandidates=m0,m1"),
        ("mesh.sites = [{ name = 'north', members = 'm1', nodes = 'n0' }]", "", "north"),
    ] {
        let text = format!("{keys}\nmesh.pools = [{{ {pool} nodes = 'n0', candidates = ['m0', 'm1'] }}]");
        let (runner, _) = stub("").into_runner();
        assert_eq!(runner.define_nodes(&Scenario::parse(&text).expect("valid")).await, Ok(()));
        let requests = serde_json::to_string(&runner.lock().requests).expect("JSON");
        assert!(requests.contains(request), "{text}: {requests}");
    }
}
