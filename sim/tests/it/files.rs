//! Tests of the simulator's files: custom scenarios, saved failures with shrinking and replay, and traces.

use std::path::Path;
use std::process::{Command, Output};

use super::{SIM, sim};

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// A temporary directory.
struct ScratchDir(tempfile::TempDir);

impl ScratchDir {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn file(&self, name: &str, text: &str) -> String {
        std::fs::write(self.path(name), text).expect("a file");
        self.path(name)
    }
}

/// Two voters forget their grants, without the quiet start that prevents harm, among faults that do not matter.
const FORGETFUL: &str = r#"
name = "forgetful"
about = "Two voters forget what they promised while the holder is cut off."
[mesh]
members = 3
[expect]
planted = "R6-quiet-start"
[[fault]]
at = "500ms"
for = "500ms"
slow-disk = { member = "m1", fsync = "30ms" }
[[fault]]
at = "2s"
for = "6s"
isolate = "m0"
[[fault]]
at = "2s"
for = "50ms"
crash = "m1"
[[fault]]
at = "2s"
for = "50ms"
crash = "m2"
[[fault]]
at = "12s"
for = "2s"
loss = "10%"
"#;

#[test]
fn a_failure_is_kept_shrunk_and_replayed_bit_for_bit() {
    let scratch = ScratchDir::new();
    let scenario = scratch.file("forgetful.toml", FORGETFUL);
    let failures = scratch.path("failures");
    let swept = sim(&["sweep", &scenario, "--seeds", "0..3", "--out", &failures]);
    assert_eq!(swept.status.code(), Some(2), "{}", text(&swept));
    let output = text(&swept);
    let again = output.lines().find(|line| line.starts_with("again: ")).expect("the command that replays it");
    let case = again.rsplit_once(' ').expect("a command with a path").1;
    assert!(Path::new(case).is_file() && case.ends_with("-shrunk.toml"), "{output}");

    let replayed = sim(&["replay", case]);
    assert_eq!(replayed.status.code(), Some(2), "{}", text(&replayed));
    assert!(text(&replayed).contains("the same as when it was kept"), "{}", text(&replayed));
    let story = text(&sim(&["replay", case, "--story"]));
    assert!(story.contains("s FAULT ") && story.contains("the same as when it was kept"), "{story}");
    let no_scenario = text(&sim(&["run", case]));
    assert!(no_scenario.contains("is a case") && no_scenario.contains("collective-sim replay "), "{no_scenario}");
    let kept = std::fs::read_to_string(case).expect("a case");
    // A sweep shrinks for a limited time, which a busy host may use up.
    let smallest = String::from_utf8_lossy(&sim(&["shrink", case, "--budget", "1h"]).stdout).into_owned();
    let is_noise = |line: &str| line.contains("slow-disk") || line.contains("10%");
    // Of the five faults, shrinking keeps the two that make voters forget, and possibly the isolation of the holder.
    assert!(
        (2..=3).contains(&smallest.matches("[[fault]]").count()) && !smallest.lines().any(is_noise),
        "the noise is gone: {smallest}"
    );

    // Any change to the case is reported.
    let other = scratch.file("other.toml", &kept.replace("members = 3", "members = 4"));
    let trace = std::fs::read_to_string(case.replace(".toml", ".jsonl")).expect("its trace");
    scratch.file("other.jsonl", &trace);
    let refused = sim(&["replay", &other]);
    assert_eq!(refused.status.code(), Some(6), "{}", text(&refused));
    assert!(text(&refused).contains("first difference, line"), "{}", text(&refused));

    let differing = sim(&["replay", case, "--diff", &other]);
    assert!(text(&differing).contains("first difference, line"), "{}", text(&differing));
}

#[test]
fn shrinking_writes_a_case_to_stdout() {
    let scratch = ScratchDir::new();
    let scenario = scratch.file("forgetful.toml", FORGETFUL);
    let found = (0..4).find(|seed| sim(&["run", &scenario, "--seed", &seed.to_string()]).status.code() == Some(2));
    let seed = found.expect("a seed that fails").to_string();
    // The case must fail however far the shrinking has got.
    let shrunk = sim(&["shrink", &scenario, "--seed", &seed, "--budget", "1s"]);
    let case = scratch.file("case.toml", &String::from_utf8_lossy(&shrunk.stdout));
    let replayed = sim(&["replay", &case]);
    assert_eq!(replayed.status.code(), Some(2), "{}", text(&replayed));
    let sound = sim(&["shrink", "healthy-three", "--seed", "1"]);
    assert_eq!(sound.status.code(), Some(1));
    assert!(text(&sound).contains("causes no violation"), "{}", text(&sound));
}

#[test]
fn a_trace_is_checked_on_its_own() {
    let scratch = ScratchDir::new();
    let run = sim(&["run", "leader-killed", "-o", "jsonl"]);
    let trace = String::from_utf8_lossy(&run.stdout).into_owned();
    let sound = sim(&["check", &scratch.file("sound.jsonl", &trace)]);
    assert_eq!(sound.status.code(), Some(0), "{}", text(&sound));
    // Adds another member that acts for the same node.
    let last = trace.lines().rfind(|line| line.contains("\"is\":\"acts\"")).expect("somebody acts");
    let other = ["m1", "m2"].into_iter().find(|other| !last.contains(other)).expect("two are alive");
    let broken: String = trace.lines().map(|line| format!("{line}\n")).collect::<String>()
        + &last.replace("\"m1\"", "\"x\"").replace("\"m2\"", "\"x\"").replace("\"x\"", &format!("\"{other}\""));
    let broken = sim(&["check", &scratch.file("broken.jsonl", &broken)]);
    assert_eq!(broken.status.code(), Some(2), "{}", text(&broken));
    assert!(text(&broken).contains("I1 one manager"), "{}", text(&broken));
    let none = sim(&["check", &scratch.file("none.jsonl", "hello")]);
    assert_eq!(none.status.code(), Some(1), "{}", text(&none));
}

#[test]
fn each_outcome_has_its_exit_code() {
    let scratch = ScratchDir::new();
    let head = "name = \"x\"\nabout = \"y\"\n[mesh]\nmembers = 3\n[workload]\nfor = \"2s\"\n";
    let run = |name: &str, more: &str| {
        let output = sim(&["run", &scratch.file(name, &format!("{head}{more}"))]);
        (output.status.code(), text(&output))
    };
    let (clean, printed) = run("clean.toml", "");
    assert_eq!(clean, Some(0), "{printed}");
    let (mistake, printed) = run("mistake.toml", "[expect]\nconverg = \"1s\"\n");
    assert_eq!(mistake, Some(1), "{printed}");
    assert!(printed.contains("mistake.toml:8:1: ") && printed.contains("did you mean `converge`?"), "{printed}");
    let (late, printed) = run("late.toml", "[[step]]\nat = \"1s\"\nlocked = [\"m0\"]\n");
    assert_eq!(late, Some(3), "{printed}");
    let (never, printed) =
        run("never.toml", "[[fault]]\nat = \"1s\"\nfor = \"1s\"\ncrash = \"m0\"\n[expect]\nconverge = \"100ms\"\n");
    assert_eq!(never, Some(4), "{printed}");
    let budget = sim(&["sweep", &scratch.path("clean.toml"), "--seeds", "0..100000", "--budget", "1s"]);
    assert_eq!(budget.status.code(), Some(7), "{}", text(&budget));
    assert_eq!(sim(&["selftest", "R6-quiet-start"]).status.code(), Some(0));
    let seen = sim(&["coverage", "split-minority", "--seeds", "0..2"]);
    assert_eq!(seen.status.code(), Some(4), "{}", text(&seen));
    assert!(text(&seen).contains("never seen: ") && text(&seen).contains("fault split"), "{}", text(&seen));
}

#[test]
fn a_closed_output_pipe_causes_no_panic() {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let output = Command::new(SIM).arg("list").stdout(writer).output().expect("ours");
    assert_eq!((output.status.code(), text(&output).as_str()), (Some(141), ""));
}

#[test]
fn a_run_stops_at_the_requested_time() {
    let run = |until| serde_json::from_slice(&sim(&["run", "split-minority", "-o", "json", "--until", until]).stdout);
    let [short, long] = ["3s", "6s"].map(|until| run(until).unwrap_or(serde_json::Value::Null));
    assert_eq!(short["schema"], "collective.sim.report/1");
    let seconds = |report: &serde_json::Value| report["virtual_s"].as_f64().unwrap_or(0.0);
    assert!((seconds(&long) - seconds(&short) - 3.0).abs() < 0.1, "{short} {long}");
    assert_eq!(long["exit"], 0);
}

#[test]
fn a_scenario_is_explained() {
    let output = text(&sim(&["describe", "bridge"]));
    for words in ["Two pairs", "5 members", "bridge m0 m1 | m2 | m3 m4", "[[fault]]"] {
        assert!(output.contains(words), "{words}: {output}");
    }
}
