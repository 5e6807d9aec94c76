//! Tests that the simulator is deterministic: a seed gives the same trace in any process and with any number of jobs.

use std::process::Output;

use super::sim;

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "second tier"]
fn heavy_one_seed_gives_the_same_report_in_two_processes() {
    let runs = [(); 2].map(|()| sim(&["run", "random", "--seed", "3", "-o", "json"]));
    let report: serde_json::Value = serde_json::from_slice(&runs[0].stdout).expect("JSON");
    assert_eq!(report["hash"].as_str().map(str::len), Some(32));
    assert_eq!(text(&runs[0]), text(&runs[1]));
    assert_eq!(runs[0].status.code(), Some(0), "{}", text(&runs[0]));
}

#[test]
#[ignore = "second tier"]
fn heavy_a_sweep_gives_the_same_report_with_any_number_of_jobs() {
    let sweep = |jobs| sim(&["sweep", "split-minority", "--seeds", "0..4", "-j", jobs, "-o", "json"]);
    let (alone, together) = (sweep("1"), sweep("3"));
    assert!(!alone.stdout.is_empty());
    assert_eq!(text(&alone), text(&together));
}

#[test]
fn probes_change_the_trace_only_on_request() {
    let [usual, without, with] = [&[][..], &["--no-probe"], &["--probe"]].map(|flags| {
        let output = sim(&[&["run", "healthy-three", "-o", "json"], flags].concat());
        serde_json::from_slice::<serde_json::Value>(&output.stdout).expect("JSON")
    });
    assert_eq!(usual["hash"], without["hash"]);
    assert_ne!(usual["hash"], with["hash"]);
    let reports = [&usual, &without, &with];
    assert_eq!(reports.map(|report| report["availability"].is_null()), [false, true, false]);
    assert_eq!(reports.map(|report| report["probes"][0].is_null()), [true, true, false]);
}

#[test]
fn a_replay_compares_two_runs() {
    let replay = sim(&["replay", "healthy-three", "--seed", "5"]);
    assert_eq!(replay.status.code(), Some(0), "{}", text(&replay));
    assert!(text(&replay).contains("events twice"), "{}", text(&replay));
}

#[test]
#[ignore = "second tier"]
fn heavy_failover_times_meet_their_targets_with_any_number_of_jobs() {
    let figures = |jobs, only| sim(&["figures", "--seeds", "0..6", "-j", jobs, only]);
    let (lock_down, takeover) = (figures("1", "lock-down"), figures("2", "takeover"));
    assert_eq!(text(&lock_down), text(&figures("3", "lock-down")));
    for output in [&lock_down, &takeover] {
        let lines: Vec<_> = text(output).lines().skip(1).map(str::to_owned).collect();
        assert!(lines.len() >= 2 && lines.iter().all(|line| line.ends_with(": met")), "{lines:#?}");
        assert_eq!(output.status.code(), Some(0));
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_failure_detection_meets_its_targets_without_false_positives() {
    for only in [
        "by every live member 3",
        "after a cold start",
        "10 % loss 3",
        "10 % loss 10",
        "by the smaller side 3",
        "by the smaller side 10",
        "one link dead",
        "pause",
        "by all",
        "after 30 s of partition",
        "after an hour",
    ] {
        let output = sim(&["figures", "--seeds", "0..8", "-j", "2", only]);
        let lines: Vec<_> = text(&output).lines().skip(1).map(str::to_owned).collect();
        assert!(!lines.is_empty() && lines.iter().all(|line| line.ends_with(": met")), "{only}: {lines:#?}");
        assert_eq!(output.status.code(), Some(0), "{only}");
    }
}

#[test]
fn different_seeds_give_different_runs() {
    let runs = ["1", "2"].map(|seed| text(&sim(&["run", "healthy-three", "--seed", seed])));
    assert_ne!(runs[0], runs[1]);
}

#[test]
fn a_usage_error_has_another_exit_code_than_a_violation() {
    assert_eq!(sim(&["run", "no-such-scenario"]).status.code(), Some(1));
    assert_eq!(sim(&["sweep", "--seeds", "9..3"]).status.code(), Some(1));
    let list = sim(&["list"]);
    assert_eq!(list.status.code(), Some(0));
    assert!(text(&list).contains("split-minority"));
}
