//! Black-box tests of level `quic`: whole daemons, reproducible byte for byte.

use super::sim;

fn report(scenario: &str, seed: &str) -> serde_json::Value {
    let output = sim(&["run", scenario, "--level", "quic", "--seed", seed, "--no-probe", "-o", "json"]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(output.status.code(), Some(0), "{scenario} seed {seed}: {}", report["violations"]);
    report
}

#[test]
fn the_documents_of_whole_daemons_are_compared_with_automerge() {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/planted/concurrent-values.toml"));
    let file = tempfile::Builder::new().suffix(".toml").tempfile().expect("a file");
    std::fs::write(&file, text.expect("it exists") + "[expect]\nplanted = 'concurrent-dropped'\n").expect("writable");

    let output = sim(&["run", &file.path().display().to_string(), "--level", "quic", "--no-probe", "-o", "json"]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let violations = report["violations"].as_array().expect("a list");
    assert_eq!((output.status.code(), violations.len()), (Some(2), 1), "{violations:?}");
    assert!(violations[0].as_str().is_some_and(|text| text.contains("I37 merges agree")), "{violations:?}");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_seed_determines_every_byte_that_is_sent() {
    let runs = ["4", "4", "5"].map(|seed| report("random", seed));
    assert_eq!(runs[0]["hash"].as_str().map(str::len), Some(32));
    assert_eq!(runs[0], runs[1]);
    assert_ne!(runs[0]["hash"], runs[2]["hash"]);
}

#[test]
#[ignore = "second tier"]
fn heavy_a_sweep_gives_the_same_report_with_any_number_of_jobs() {
    let sweep = |jobs| sim(&["sweep", "healthy-three", "--level", "quic", "--seeds", "0..3", "-j", jobs, "-o", "json"]);
    let (alone, together) = (sweep("1"), sweep("3"));
    assert!(!alone.stdout.is_empty());
    assert_eq!(String::from_utf8_lossy(&alone.stdout), String::from_utf8_lossy(&together.stdout));
}

/// With the default window of a new connection, only one of these seeds succeeds in time.
#[test]
#[ignore = "second tier"]
fn heavy_packets_lost_in_a_partition_do_not_delay_rejoining() {
    for seed in ["0", "1", "2", "3"] {
        report("way-back", seed);
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_scenarios_of_level_core_hold_for_whole_daemons() {
    for scenario in ["split-minority", "leader-killed", "one-way", "cold-start", "pause", "joiner-dies", "two-part"] {
        let report = report(scenario, "2");
        for what in ["enrolled", "act", "quorate"] {
            assert!(report["coverage"][what].as_u64() > Some(0), "{scenario}: {what} never came up");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_actions_stalled_documents_and_a_frozen_machine_are_tried_on_whole_daemons() {
    for (scenario, seen) in [
        ("actions-under-split", &["action done", "action killed"][..]),
        ("votes-and-writes", &["document stalled"]),
        ("vm-freeze", &["violated as expected"]),
    ] {
        let report = report(scenario, "2");
        for what in seen {
            assert!(report["coverage"][what].as_u64() > Some(0), "{scenario}: {what} never came up");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_a_member_that_lost_its_disk_or_identity_is_invited_again() {
    for (scenario, what) in [
        ("disk-lost", "power-wiped"),
        ("backup-restored", "restore"),
        ("cloned-identity", "clone"),
        ("key-rotation", "key switched"),
        ("disk-full-key-rotation", "key switched"),
        ("keys-changed-while-away", "key switched"),
        ("join-crash", "join disturbed"),
    ] {
        let report = report(scenario, "1");
        assert!(report["coverage"][what].as_u64() > Some(0), "{scenario}: {what} never came up");
        let enrolled = report["coverage"]["enrolled"].as_u64();
        assert!(what == "key switched" || enrolled > Some(4), "{scenario}: nobody was invited again");
    }
}

#[test]
fn acknowledged_writes_are_verified_on_disk() {
    let report = report("healthy-three", "1");
    let seen = |what: &str| report["coverage"][what].as_u64();
    assert!(seen("acknowledged") > Some(20));
    assert_eq!(seen("acknowledged"), seen("copies counted"));
}

#[test]
#[ignore = "second tier"]
fn heavy_every_handshake_scenario_has_its_expected_outcome() {
    let list = sim(&["list"]);
    let list = String::from_utf8_lossy(&list.stdout).into_owned();
    let (_, ours) = list.split_once("at level quic only:\n").expect("the encounters are listed");
    let names: Vec<_> = ours.lines().filter_map(|line| line.split_whitespace().next()).collect();
    assert!(names.len() >= 7, "{names:?}");
    for name in names {
        for seed in ["1", "2"] {
            report(name, seed);
        }
    }
}

#[test]
fn an_unsupported_scenario_is_refused() {
    let output = sim(&["run", "no-such-scenario", "--level", "quic"]);
    assert_eq!(output.status.code(), Some(1));
    let rollouts = concat!(env!("CARGO_MANIFEST_DIR"), "/planted/rollouts.toml");
    assert_eq!(sim(&["run", rollouts, "--level", "quic"]).status.code(), Some(1));
}

#[test]
#[ignore = "second tier"]
fn heavy_a_failed_network_is_reported_and_causes_no_outage() {
    let report = report("two-networks", "1");
    let seen = |what: &str| report["coverage"][what].as_u64().unwrap_or(0);
    // Each of the first three members reports the long outage once, and its end.
    assert_eq!([seen("network down"), seen("network up")], [3, 3], "{report}");
    let planted = sim(&["selftest", "no-turns"]);
    assert_eq!(planted.status.code(), Some(0), "{}", String::from_utf8_lossy(&planted.stdout));
}

#[test]
#[ignore = "second tier"]
fn heavy_the_writes_of_a_destroyed_site_are_not_demanded() {
    let output = sim(&["run", "site-gone", "--level", "quic", "--no-probe"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}
