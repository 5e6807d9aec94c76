//! Tests of a new user's first steps: the commands that the README and the demo propose, and the daemon's start.

use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use super::{blocks, read};
use crate::support::test_member::{
    COLLECTIVE, COLLECTIVED, PATIENCE, Plan, TestMember, clean, run, run_failing_daemon, wait_for,
};

/// A process that is killed with all of its children when the test ends.
struct ProcessGroup(Child);

impl ProcessGroup {
    fn spawn(command: &mut Command) -> Self {
        Self(command.process_group(0).stdin(Stdio::null()).spawn().expect("the program starts"))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

#[test]
fn the_readme_forms_a_collective_on_one_host_and_shows_a_failover() {
    let programs = Path::new(COLLECTIVE).parent().expect("a directory");
    if !programs.join("collective-sim").exists() {
        return test_support::skip("the simulator is not built; cargo test --workspace builds it");
    }
    let readme = read("README.md");
    let blocks = blocks::parse(&readme).0;
    let block = blocks.iter().find(|block| block.heading == "Run your own collective").expect("the section exists");
    // The user may be running these very lines, so the test takes other loopback addresses.
    let [.., high, low] = std::process::id().to_be_bytes();
    let lines = block.lines.join("\n").replace("127.0.0.", &format!("127.{}.{low}.", high % 64 + 64));
    let script = format!("exec >output 2>&1\ncargo() {{ :; }}\n{lines}");

    let clone = tempfile::tempdir().expect("a temporary directory");
    std::fs::create_dir(clone.path().join("target")).expect("a directory");
    std::os::unix::fs::symlink(programs, clone.path().join("target/debug")).expect("a link");
    let mut shell =
        ProcessGroup::spawn(clean("bash").args(["-ec", &script]).current_dir(&clone).env("TMPDIR", clone.path()));
    let status = wait_for("the lines have run", PATIENCE * 6, || shell.0.try_wait().ok().flatten());

    let output = std::fs::read_to_string(clone.path().join("output")).expect("the output");
    assert!(status.success() && output.contains("Quorum: True") && output.contains("split-minority"), "{output}");
    let tables: Vec<_> = output.split("NODE  MANAGER").skip(1).map(managers_in).collect();
    let [before, after] = &tables[..] else { panic!("two tables of managers: {output}") };
    assert!(before.contains(&"mgt3"), "{output}");
    assert!(after.len() == 12 && after.iter().all(|manager| ["mgt1", "mgt2"].contains(manager)), "{output}");
}

/// Returns the second column of the twelve rows after a table's header.
fn managers_in(table: &str) -> Vec<&str> {
    table.lines().skip(1).take(12).filter_map(|row| row.split_whitespace().nth(1)).collect()
}

#[test]
#[ignore = "second tier"]
fn heavy_the_commands_of_the_demo_run_on_the_racks_of_its_dashboard() {
    let dir = tempfile::Builder::new().prefix("with space").tempdir().expect("a temporary directory");
    let mut command = clean(COLLECTIVE);
    command.args(["demo", "--http", "127.0.0.1:0"]).env("TMPDIR", dir.path()).stdout(Stdio::piped());
    let mut demo = ProcessGroup::spawn(&mut command);
    let lines = BufReader::new(demo.0.stdout.as_mut().expect("a pipe")).lines().map_while(Result::ok);
    let printed: Vec<_> = lines.take_while(|line| !line.starts_with("The dashboard")).collect();
    let proposed: Vec<_> = printed.iter().filter(|line| line.contains(" -s ")).collect();
    assert_eq!(proposed.len(), 5, "{printed:#?}");

    let run_without_path = |line: &str| run(clean("/bin/sh").args(["-c", line]).env("PATH", "/nonexistent")).good();
    for line in &proposed {
        run_without_path(line);
    }
    let client = proposed[0].trim_end_matches(" status");
    for rack in 1..=8 {
        let by_group = run_without_path(&format!("{client} range expand rack{rack}"));
        assert_eq!(by_group, run_without_path(&format!("{client} range expand location.rack={rack}")));
    }
}

#[test]
fn a_running_daemon_logs_its_version_address_and_socket() {
    let member = TestMember::on_loopback("mgt1");
    let entry = wait_for("the start is logged", PATIENCE, || {
        let log = member.log();
        log.lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .find(|entry| entry["socket"].is_string())
    });
    assert_eq!(entry["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(entry["address"], member.address());
    assert_eq!(entry["socket"].as_str(), member.socket().to_str());
}

#[test]
fn a_daemon_that_cannot_start_names_the_option_that_helps() {
    let taken = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let member = Plan::new("mgt1").listening(&taken.local_addr().expect("bound").to_string()).prepare();
    assert!(member.fails_to_start().stderr.contains("--listen"));

    let mut daemon = clean(COLLECTIVED);
    daemon.args(["--name", "mgt1", "--runtime-dir", "/dev/null/run", "--state-dir"]).arg(member.state_dir());
    let error = run_failing_daemon(&mut daemon).stderr;
    assert!(error.contains("--runtime-dir") && error.matches("os error").count() == 1, "{error}");

    for (argument, hint) in
        [("--hostname", "with --name"), ("--frobnicate", "collectived --help"), ("status", "use collective")]
    {
        let error = run_failing_daemon(clean(COLLECTIVED).arg(argument)).stderr;
        assert!(error.contains(hint), "{error}");
    }
}

#[test]
fn an_action_finds_the_socket_in_a_relative_runtime_directory() {
    let member = Plan::new("mgt1").prepare();
    crate::support::scripts::action(
        std::slice::from_ref(&member),
        "find",
        "test -S \"$COLLECTIVE_SOCKET\" && echo found",
        "",
    );
    let mut daemon = clean(COLLECTIVED);
    daemon.args(["--name", "mgt1", "--listen", "127.0.0.1:0", "--state-dir", "state", "--runtime-dir", "run"]);
    daemon.arg("--actions-dir").arg(member.home().join("actions.d"));
    let _daemon = ProcessGroup::spawn(daemon.current_dir(member.home()).stderr(Stdio::null()));
    member.ok(&["wait", "--quorum"]);
    member.ok(&["node", "define", "n1"]);
    member.ok(&["wait", "--managed"]);
    assert_eq!(member.ok(&["run", "n1", "find"]), "n1: found\n");
}
