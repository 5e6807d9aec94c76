//! Tests that each key of a scenario file changes the run or is refused, and that the built-in scenarios pass at each
//! level that accepts them. `SAMPLE=all` takes every case, and `SAMPLE=N` another part of them.

use serde_json::Value;

use super::sim;

/// Each line has a key with a value. After `|` follow the keys that it needs, which both compared runs have.
const KEYS: &str = include_str!("keys.txt");

const DEFAULTS: [(&str, &str); 3] = [("mesh.members", "3"), ("workload.for", "'6s'"), ("mesh.nodes", "6")];

/// Turns `fault.KEY` and `step.KEY` into one table each, and adds the defaults.
fn scenario(keys: &[&str]) -> String {
    let mut text = String::new();
    for key in keys.iter().filter(|key| !key.starts_with("fault.") && !key.starts_with("step.")) {
        text += &format!("{key}\n");
    }
    for (key, value) in DEFAULTS {
        if !text.contains(key) {
            text += &format!("{key} = {value}\n");
        }
    }
    for (prefix, head) in [("fault.", "[[fault]]\nat = '1s'\nfor = '4s'"), ("step.", "[[step]]\nat = '1s'")] {
        let own: Vec<_> = keys.iter().filter_map(|key| key.strip_prefix(prefix)).collect();
        if !own.is_empty() {
            text += &format!("{head}\n{}\n", own.join("\n"));
        }
    }
    text
}

/// Returns what identifies a run and its verdict, or the message that refuses it.
fn outcome(keys: &[&str], level: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, scenario(keys)).expect("it is writable");
    let output = sim(&["run", &file.path().to_string_lossy(), "--level", level, "--no-probe", "-o", "json"]);
    let report: Value =
        serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())?;
    Ok(format!("{} {}", report["hash"], report["exit"]))
}

fn sample<T>(cases: impl Iterator<Item = T>, one_in: usize) -> impl Iterator<Item = T> {
    let sample = std::env::var("SAMPLE").unwrap_or_default();
    cases.skip(sample.parse::<usize>().unwrap_or(0) % one_in).step_by(if sample == "all" { 1 } else { one_in })
}

#[test]
fn every_key_has_a_case() {
    for section in ["mesh", "net", "disk", "clock", "workload", "random", "expect", "fault", "step"] {
        let refusal = outcome(&[&format!("{section}.zzzzzzzz = 1")], "core").expect_err("an unknown key");
        let (_, allowed) = refusal.split_once("expected").expect(&refusal);
        for key in allowed.split('`').skip(1).step_by(2) {
            assert!(KEYS.contains(&format!("{section}.{key} =")), "keys.txt lacks {section}.{key}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_every_key_changes_the_run_or_is_refused() {
    let mut wrong = Vec::new();
    for level in ["core", "quic"] {
        let mut baselines = std::collections::BTreeMap::new();
        for line in sample(KEYS.lines(), 8) {
            let keys: Vec<_> = line.split(" | ").collect();
            let without = baselines.entry(keys[1..].to_vec()).or_insert_with(|| outcome(&keys[1..], level));
            match outcome(&keys, level) {
                Ok(with) if without.as_ref().is_ok_and(|without| *without != with) => {}
                Err(refusal) if refusal.contains("level quic") || refusal.contains("plants no bugs") => {}
                other => wrong.push(format!("{line} at level {level}: {other:?}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[ignore = "second tier"]
fn heavy_built_in_scenarios_pass_at_level_quic_or_are_refused() {
    let list = String::from_utf8_lossy(&sim(&["list"]).stdout).into_owned();
    let (library, _) = list.split_once("at level quic only:").expect("two parts");
    let mut failed = Vec::new();
    for name in sample(library.lines().filter_map(|line| line.split_whitespace().next()), 12) {
        let output = sim(&["run", name, "--level", "quic", "--no-probe"]);
        if !output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("level quic does not") {
            failed.push(format!("{name}: {}", String::from_utf8_lossy(&output.stdout)));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
