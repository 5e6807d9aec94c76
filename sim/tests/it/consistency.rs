//! Sweeps in which clients issue colliding commands of all kinds, and the work budget of events. The sweeps are a
//! quick sample; `.ci/nightly` runs many seeds.

use collective_client::CLOCK_LAG_MAX;
use collective_types::roster::Timing;

use super::sim;

fn file(scenario: &str) -> String {
    format!("{}/consistency/{scenario}.toml", env!("CARGO_MANIFEST_DIR"))
}

fn sweep(scenario: &str, seeds: &str) {
    let output = sim(&["sweep", &file(scenario), "--seeds", seeds]);
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{printed}");
}

#[test]
fn one_seed_of_concurrent_commands_is_serialisable() {
    for scenario in ["network", "unconfirmed-write"] {
        sweep(scenario, "0..1");
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_concurrent_commands_are_serialisable_without_faults() {
    sweep("no-faults", "0..8");
}

#[test]
#[ignore = "second tier"]
fn heavy_concurrent_commands_are_serialisable_under_partitions_and_crashes() {
    sweep("network", "0..8");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_late_write_overrules_no_later_command() {
    sweep("unconfirmed-write", "0..2");
    sweep("late-writes", "0..3");
}

#[test]
#[ignore = "second tier"]
fn heavy_the_last_write_of_a_crashed_member_does_not_overrule_the_next_one_of_its_client() {
    sweep("crash-after-write", "0..8");
}

#[test]
fn a_client_waits_out_the_clock_lag_of_every_timing_profile() {
    for (name, timing) in Timing::PROFILES {
        assert!(timing.lease() / 8 <= CLOCK_LAG_MAX, "{name}");
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_a_late_write_overrules_nothing_after_restarts_with_wrong_clocks() {
    sweep("fast-clock-once", "0..3");
    sweep("site-clock-set-back", "0..3");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_member_with_a_full_disk_does_not_act_on_outdated_data() {
    sweep("full-disk", "0..3");
}

#[test]
#[ignore = "second tier"]
fn heavy_concurrent_commands_are_serialisable_under_random_faults() {
    sweep("random", "0..3");
}

#[test]
#[ignore = "second tier"]
fn heavy_no_event_does_work_that_grows_with_a_request() {
    let output = sim(&["run", "--no-probe", &file("large-commands")]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn an_event_that_exceeds_its_budget_fails_the_run() {
    let scenario = tempfile::NamedTempFile::new().expect("a temporary file");
    let text =
        "name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 1\n[workload]\nfor = \"1s\"\n[expect]\nevent-budget = 10\n";
    std::fs::write(&scenario, text).expect("our file");
    let output = sim(&["run", "--no-probe", &scenario.path().display().to_string()]);
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stdout).contains("I15 bounded work"));
}
