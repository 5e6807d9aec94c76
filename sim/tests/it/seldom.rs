//! Regression sweeps for bugs that few seeds reveal, each with the faults that trigger it. This is a quick sample;
//! `.ci/nightly` runs many seeds.

use std::path::{Path, PathBuf};

use super::sim;

/// Sweeps all scenarios in a folder. Each must be clean.
fn sweep_all(folder: &str, arguments: &[&str]) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = std::fs::read_dir(folder).expect("a folder of scenarios").map(|entry| entry.expect("a file").path());
    let files: Vec<PathBuf> = entries.filter(|path| path.extension().is_some_and(|end| end == "toml")).collect();
    assert!(!files.is_empty());
    for file in files {
        let output = sim(&[&["sweep", &file.display().to_string()], arguments].concat());
        let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(0), "{}: {printed}", file.display());
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_the_regression_scenarios_are_clean() {
    sweep_all("seldom", &["--seeds", "0..40", "-j", "2"]);
}

#[test]
#[ignore = "second tier"]
fn heavy_the_regression_scenarios_of_whole_daemons_are_clean() {
    sweep_all("seldom/quic", &["--level", "quic", "--seeds", "10..12", "-j", "2"]);
}

#[test]
fn voters_of_isolated_segments_can_join_at_once() {
    let output = sim(&["run", concat!(env!("CARGO_MANIFEST_DIR"), "/seldom/voting-segments.toml"), "--no-probe"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
#[ignore = "second tier"]
fn heavy_a_first_server_that_is_restored_over_its_replacement_stops() {
    let output = sim(&["run", "random-life-cycle", "--level", "quic", "--seed", "127", "--no-probe"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}
