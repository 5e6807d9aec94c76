//! Black-box tests of level `netns`: the production daemons in network namespaces. They also verify that the checkers
//! find deliberate bugs in those daemons.
//!
//! Unoptimized daemons must keep up on a busy machine, so the load is light and the time limits are wide. The scenarios
//! at level `core` check how long a failover takes.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

const SIM: &str = env!("CARGO_BIN_EXE_collective-sim");
/// The time limit for steps without their own.
const PATIENCE: Duration = Duration::from_secs(60);

/// Three members. The first is cut off for a while, and actions run on their nodes.
const CUT_OFF: &str = r#"
name = "cut-off"
about = "One of three is cut off while actions run on the nodes."
[mesh]
members = 3
[workload]
for = "22s"
every = "500ms"
actions-every = "500ms"
[[fault]]
at = "1s"
for = "16s"
isolate = "m0"
[[step]]
at = "1s"
within = "11s"
locked = ["m0"]
quorate = ["m1", "m2"]
managed-by = ["m1", "m2"]
write = { via = "m1", answer = "done", within = "5s" }
[expect]
seen = { "quorum lost" = "1..", acknowledged = "10..", action = "10.." }
"#;

/// Voters forget their grants when they restart. The quiet start (R6) prevents harm.
///
/// Two managers can overlap only if the restart takes less than a lease, so the leases are long.
const FORGETFUL: &str = r#"
name = "forgetful"
about = "Two voters restart while the holder of a node is cut off: what they promised it, they have forgotten."
[mesh]
members = 3
nodes = 1
profile = "wan"
[workload]
for = "17s"
every = "0s"
[[step]]
at = "100ms"
move = { via = "m0", node = "n0", to = "m0", answer = "done", within = "7s" }
[[fault]]
at = "8s"
for = "8s"
isolate = "m0"
[[fault]]
at = "8s"
for = "50ms"
crash = "m1"
[[fault]]
at = "8s"
for = "50ms"
crash = "m2"
"#;

/// The reason why these tests cannot run on this machine, if there is one.
static OBSTACLE: LazyLock<Option<String>> = LazyLock::new(|| {
    let daemon = Path::new(SIM).with_file_name("collectived");
    if !daemon.is_file() {
        return Some(format!("{} is not built; `cargo test --workspace` builds it", daemon.display()));
    }
    if !rustix::process::geteuid().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    if let Some(tool) = ["ip", "nft"].into_iter().find(|tool| Command::new(tool).arg("-V").output().is_err()) {
        return Some(format!("`{tool}` is not installed"));
    }
    let name = format!("cst{}", std::process::id());
    let made = Command::new("ip").args(["netns", "add", &name]).output().expect("ip was there a moment ago");
    let _ = Command::new("ip").args(["netns", "del", &name]).output();
    let said = String::from_utf8_lossy(&made.stderr);
    (!made.status.success()).then(|| format!("no network namespaces here: {}", said.trim()))
});

/// Returns whether these tests cannot run on this machine, and records the reason.
fn is_impossible() -> bool {
    if let Some(obstacle) = &*OBSTACLE {
        test_support::skip(obstacle);
    }
    OBSTACLE.is_some()
}

/// A temporary directory.
struct ScratchDir(tempfile::TempDir);

impl ScratchDir {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn file(&self, name: &str, text: &str) -> String {
        let path = self.0.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    /// Starts a run that stores the data of its members in this directory.
    fn start(&self, scenario: &str, output: &str) -> Child {
        let mut command = Command::new(SIM);
        command.args(["run", scenario, "--level", "netns", "--no-probe", "-o", output]).env("TMPDIR", self.0.path());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the simulator")
    }

    /// Returns the files that runs have left in this directory.
    fn left(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.0.path()).expect("our own directory");
        let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| name.starts_with("collective-sim-")).collect()
    }
}

/// Returns the namespaces that a run created and did not remove.
fn namespaces(run: u32) -> Vec<String> {
    let output = Command::new("ip").args(["netns", "list"]).output().expect("ip was there a moment ago");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let prefix = format!("cs{run}x");
    text.lines().filter(|line| line.starts_with(&prefix)).map(str::to_owned).collect()
}

fn check(scratch: &ScratchDir, trace: &[Value]) -> (Option<i32>, String) {
    let text: String = trace.iter().map(|line| format!("{line}\n")).collect();
    let output =
        Command::new(SIM).args(["check", &scratch.file("trace.jsonl", &text)]).output().expect("the simulator");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn a_partition_of_real_daemons_is_clean_and_a_modified_trace_fails() {
    if is_impossible() {
        return;
    }
    let _turn = test_support::take_turn();
    let scratch = ScratchDir::new();
    let child = scratch.start(&scratch.file("cut-off.toml", CUT_OFF), "jsonl");
    let run = child.id();
    let output = child.wait_with_output().expect("it ends");
    let trace: Vec<Value> =
        String::from_utf8_lossy(&output.stdout).lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let violations: Vec<_> = trace.iter().filter(|line| line["is"] == "violation").collect();
    assert_eq!(output.status.code(), Some(0), "{violations:?} {}", String::from_utf8_lossy(&output.stderr));
    assert_eq!((namespaces(run), scratch.left()), (Vec::new(), Vec::new()), "nothing is left");
    let of = |is: &str| trace.iter().filter(|line| line["is"] == is).count();
    for (is, least) in [("granted", 50), ("acts", 200), ("action", 10), ("acknowledged", 10), ("roster", 3)] {
        assert!(of(is) >= least, "{is}: {}", of(is));
    }
    let (code, printed) = check(&scratch, &trace);
    assert_eq!(code, Some(0), "{printed}");

    // Changes one thing in the trace at a time.
    let doctored = |what: &str, change: &dyn Fn(&mut Vec<Value>), rule: &str| {
        let mut trace = trace.clone();
        change(&mut trace);
        let (code, printed) = check(&scratch, &trace);
        assert_eq!(code, Some(2), "{what}: {printed}");
        assert!(printed.contains(&format!("VIOLATION {rule}")), "{what}: {printed}");
    };
    let place = |is: &str| trace.iter().position(|line| line["is"] == is).expect("just counted");
    let other = |line: &Value| if line["m"] == "m1" { json!("m2") } else { json!("m1") };
    let beside = |is: &'static str| {
        move |trace: &mut Vec<Value>| {
            let mut line = trace[place(is)].clone();
            line["m"] = other(&line);
            trace.insert(place(is) + 1, line);
        }
    };
    doctored("another member acts for the node as well", &beside("acts"), "I1");
    doctored("an action runs on another member as well", &beside("action"), "I1");
    let last = trace.iter().rposition(|line| line["is"] == "roster").expect("just counted");
    let other_roster = |trace: &mut Vec<Value>| trace[last]["hash"] = json!("00");
    doctored("a member has another roster of that version", &other_roster, "I2");
    let nobody_grants = |trace: &mut Vec<Value>| {
        let half = trace[trace.len() - 1]["t"].as_f64().expect("a time") / 2.0;
        trace.retain(|line| line["is"] != "granted" || line["t"].as_f64() < Some(half));
    };
    doctored("no voter can have granted anything for a while", &nobody_grants, "I5");
    let same_run = |trace: &mut Vec<Value>| {
        let start = trace[place("start")].clone();
        trace.push(start);
    };
    doctored("a run tells the incarnation of the one before", &same_run, "incarnation");
}

#[test]
fn a_daemon_without_the_quiet_start_is_caught_and_the_shipped_one_is_clean() {
    if is_impossible() {
        return;
    }
    let _turn = test_support::take_turn();
    let scratch = ScratchDir::new();
    let planted = scratch.file("planted.toml", &format!("{FORGETFUL}[expect]\nplanted = \"R6-quiet-start\"\n"));
    // Each run must catch the bug, but a very slow restart prevents the overlap.
    let has_overlap = (0..3).any(|_| {
        let run = scratch.start(&planted, "json").wait_with_output().expect("it ends");
        let report: Value = serde_json::from_slice(&run.stdout).expect("JSON");
        assert_eq!(run.status.code(), Some(2), "{report}");
        report["violations"].to_string().contains("act for")
    });
    assert!(has_overlap, "no run saw two managers");

    let sound = scratch.start(&scratch.file("forgetful.toml", FORGETFUL), "json").wait_with_output().expect("it ends");
    assert_eq!(sound.status.code(), Some(0), "{}", String::from_utf8_lossy(&sound.stdout));
}

#[test]
fn an_interrupted_run_cleans_up() {
    if is_impossible() {
        return;
    }
    let _turn = test_support::take_turn();
    let scratch = ScratchDir::new();
    let mut child = scratch.start("healthy-three", "text");
    let run = child.id();
    let begun = Instant::now();
    while !Path::new(&format!("/run/netns/cs{run}x0m2")).exists() || scratch.left().is_empty() {
        assert!(begun.elapsed() < PATIENCE && matches!(child.try_wait(), Ok(None)), "the run does not begin");
        std::thread::sleep(Duration::from_millis(20));
    }
    let pid = rustix::process::Pid::from_raw(run.cast_signed()).expect("a process id");
    rustix::process::kill_process(pid, rustix::process::Signal::INT).expect("our own child");
    let output = child.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(stderr.contains("interrupted"), "{stderr}");
    assert_eq!((namespaces(run), scratch.left()), (Vec::new(), Vec::new()), "nothing is left");
}

/// A trial of three members, which prints its rounds.
fn trial(scratch: &ScratchDir, words: &[&str]) -> Child {
    let mut command = Command::new(SIM);
    command.args(["trial", "--members", "3"]).args(words).env("TMPDIR", scratch.0.path());
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the simulator")
}

#[test]
fn real_members_keep_all_that_they_acknowledged_while_everything_fails() {
    if is_impossible() {
        return;
    }
    let _turn = test_support::take_turn();
    let scratch = ScratchDir::new();
    let child = trial(&scratch, &["--for", "20s"]);
    let run = child.id();
    let output = child.wait_with_output().expect("it ends");
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{printed}");
    assert_eq!((namespaces(run), scratch.left()), (Vec::new(), Vec::new()), "nothing is left");
    // A trial in which nothing happened would find nothing.
    let seen = |what: &str| {
        let words: Vec<_> = printed.lines().last().unwrap_or_default().split([' ', ',']).collect();
        let place = words.iter().position(|word| *word == what).unwrap_or_else(|| panic!("no {what}: {printed}"));
        words[place - 1].parse::<u64>().unwrap_or_else(|_| panic!("no number of {what}: {printed}"))
    };
    assert!(seen("writes") >= 20 && seen("reads") >= 10 && seen("faults") >= 3, "{printed}");
}
