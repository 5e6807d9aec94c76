//! Tests of node consoles: access from any member, sharing, logging and failover to the next manager.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::spawn;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use serde_json::json;

use crate::interfaces::streams::posted;
use crate::support::test_member::{PATIENCE, Plan, TestMember, three, wait_until};

/// A mock console that prints the name of the connected member, and answers each line.
const MACHINE: &str = "script = '''\n#!/bin/sh\necho \"$COLLECTIVE_MEMBER is connected\"\n\
                       while read -r line; do echo \"machine: $line\"; done\n'''\nterminal = true\n";

/// A user who is attached to a console.
pub(crate) struct ConsoleUser {
    child: Child,
    keys: Option<ChildStdin>,
    printed: Arc<Mutex<String>>,
}

impl ConsoleUser {
    pub(crate) fn enter(member: &TestMember, words: &[&str]) -> Self {
        let mut command = member.client();
        command.arg("console").args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().expect("the client is built");
        let (keys, mut output) = (child.stdin.take(), child.stdout.take().expect("it is piped"));
        let printed = Arc::new(Mutex::new(String::new()));
        let shared = printed.clone();
        spawn(move || {
            let mut buffer = [0; 1_024];
            while let Ok(length @ 1..) = output.read(&mut buffer) {
                shared.lock().expect("whole").push_str(&String::from_utf8_lossy(&buffer[..length]));
            }
        });
        Self { child, keys, printed }
    }

    pub(crate) fn type_line(&mut self, line: &str) {
        let keys = self.keys.as_mut().expect("nobody left");
        keys.write_all(format!("{line}\n").as_bytes()).and_then(|()| keys.flush()).expect("the client reads");
    }

    #[track_caller]
    pub(crate) fn sees(&self, text: &str) {
        let printed = || self.printed.lock().expect("whole").clone();
        wait_until(&format!("{text:?} is printed"), PATIENCE, || printed().contains(text));
    }
}

impl Drop for ConsoleUser {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait().map(drop));
    }
}

pub(crate) fn share_machine(members: &[TestMember]) {
    let file = members[0].home().join("console.toml");
    std::fs::write(&file, MACHINE).expect("our own directory");
    members[0].ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn a_console_is_shared_recorded_and_follows_its_node() {
    let mut members = three();
    share_machine(&members);
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1,mgt2", "collective.manager=mgt1"]);
    members[2].ok(&["wait", "--managed", "--converged"]);

    let mut first = ConsoleUser::enter(&members[2], &["n1"]);
    first.sees("mgt1 is connected");
    first.type_line("h\u{e9}llo");
    first.sees("machine: h\u{e9}llo");
    // A user who attaches later sees the earlier output, and cannot type without taking the keyboard.
    let second = ConsoleUser::enter(&members[0], &["--watch", "n1"]);
    second.sees("machine: h\u{e9}llo");
    let refused = members[0].run_with(&["console", "n1"], "ignored\n");
    assert!(refused.code == 75 && refused.stderr.contains("--take"), "{refused:?}");
    let mut third = ConsoleUser::enter(&members[1], &["--take", "n1"]);
    third.sees("machine: h\u{e9}llo");
    third.type_line("taken");
    for visitor in [&first, &second, &third] {
        visitor.sees("machine: taken");
        assert!(!visitor.printed.lock().expect("whole").contains("ignored"));
    }
    // It does not keep the node from moving.
    members[0].ok(&["move", "--to", "mgt2", "n1"]);
    first.sees("mgt2 is connected");
    members[1].kill();
    wait_until("mgt1 is connected again", PATIENCE, || {
        first.printed.lock().expect("whole").matches("mgt1 is connected").count() == 2
    });
    let log = members[2].run(&["console", "--log", "n1"]);
    assert!(log.stdout.contains(" mgt1 machine: h\u{e9}llo\n") && log.code == 0, "{log:?}");
    let entries = members[2].json(&["log", "n1"])["entries"].as_array().cloned().unwrap_or_default();
    assert!(entries.iter().any(|entry| entry["action"] == "console" && entry["member"] == "mgt3"), "{entries:?}");
}

#[test]
fn a_console_closes_when_the_member_that_opened_it_is_lost() {
    let mut members = three();
    share_machine(&members);
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    members[2].ok(&["wait", "--managed", "--converged"]);
    let visitor = ConsoleUser::enter(&members[2], &["n1"]);
    visitor.sees("mgt1 is connected");

    members[2].kill();
    drop(visitor);
    members[2].start();
    wait_until("the audit log has the end of the console", PATIENCE, || {
        members[0].json(&["log", "n1"])["entries"][0]["end"].is_object()
    });
}

#[test]
fn a_rename_closes_a_console_and_says_why() {
    let member = member_with_consoles("n1");
    let ended = std::thread::scope(|scope| {
        let watching = scope.spawn(|| member.run(&["console", "--watch", "n1"]));
        wait_until("the console is open", PATIENCE, || {
            member.run(&["console", "--log", "n1"]).stdout.contains("login:")
        });
        member.ok(&["node", "rename", "n1", "web"]);
        watching.join().expect("the client ends")
    });
    assert!(ended.code == 105 && ended.stderr.contains("n1 was renamed to web"), "{ended:?}");
}

/// Returns the recorded lines of a node, without their times and members.
fn recorded(member: &TestMember, node: &str) -> Vec<String> {
    let log = member.json(&["console", "--log", node]);
    log["lines"].as_array().into_iter().flatten().filter_map(|line| Some(line["text"].as_str()?.to_owned())).collect()
}

/// Types a line on the console of a node, whose mock prints it, and waits until that is recorded.
fn record(member: &TestMember, node: &str, line: &str) {
    member.ok(&["wait", "--managed"]);
    let mut user = ConsoleUser::enter(member, &["--take", node]);
    user.sees("login:");
    user.type_line(line);
    wait_until("the line is recorded", PATIENCE, || recorded(member, node).iter().any(|found| found == line));
}

#[test]
fn a_recording_follows_a_rename_and_no_later_node_of_that_name_shows_it() {
    let member = member_with_consoles("n1");
    record(&member, "n1", "first machine");
    member.ok(&["node", "rename", "n1", "web"]);
    member.refuses(&["console", "--log", "n1"], 105);
    member.ok(&["node", "define", "n1"]);
    record(&member, "n1", "second machine");
    assert_eq!(recorded(&member, "web"), ["login:", "first machine"]);
    assert_eq!(recorded(&member, "n1"), ["login:", "second machine"]);

    member.ok(&["node", "remove", "web"]);
    assert_eq!(recorded(&member, "web"), ["login:", "first machine"]);
    // This node gets the ID of the removed one.
    member.ok(&["node", "define", "web"]);
    record(&member, "web", "third machine");
    assert_eq!(recorded(&member, "web"), ["login:", "third machine"]);
}

#[test]
fn a_recording_that_is_named_after_its_node_is_divided_by_the_times_of_its_lines() {
    let member = member_with_consoles("n1");
    let second = || std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs();
    let defined = second();
    wait_until("the second of the definition has ended", PATIENCE, || second() > defined);
    record(&member, "n1", "first machine");
    let dir = member.state_dir().join("consoles");
    let file = std::fs::read_dir(&dir).expect("it exists").flatten().next().expect("a recording").path();
    let lines = std::fs::read_to_string(&file).expect("readable");
    std::fs::remove_file(file).expect("our file");
    std::fs::write(dir.join("n1.log"), format!("2001-01-01T00:00:00.000Z an earlier node\n{lines}")).expect("writable");
    assert_eq!(recorded(&member, "n1"), ["login:", "first machine"]);

    member.ok(&["node", "rename", "n1", "web"]);
    member.ok(&["node", "define", "n1"]);
    assert_eq!(recorded(&member, "web"), ["login:", "first machine"]);
    assert_eq!(recorded(&member, "n1"), [""; 0]);
}

#[test]
fn a_console_without_a_terminal_answers_its_input_and_exits() {
    let member = TestMember::on_loopback("mgt1");
    share_machine(std::slice::from_ref(&member));
    member.ok(&["node", "define", "n1"]);
    member.ok(&["wait", "--managed"]);
    let mut visitor = ConsoleUser::enter(&member, &["n1"]);
    visitor.type_line("one");
    visitor.type_line("two");
    visitor.keys = None;
    assert!(visitor.child.wait().expect("it runs").success());
    visitor.sees("machine: one\nmachine: two\n");
    wait_until("the session ends with its last visitor", PATIENCE, || {
        member.json(&["log", "n1"])["entries"][0]["end"]["status"] == 0
    });
    assert_eq!(member.run(&["console", "n2"]).code, 105);

    // Without users, the console stays open only if continuous logging is enabled.
    let greetings = || member.ok(&["console", "--log", "n1"]).matches("mgt1 is connected").count();
    assert_eq!(greetings(), 1);
    member.ok(&["attrib", "n1", "console.logging=full"]);
    wait_until("the console is opened", PATIENCE, || greetings() == 2);
    assert!(member.ok(&["jobs"]).contains("console on n1"));
}

fn define_action(member: &TestMember, name: &str, definition: &str) {
    std::fs::write(member.home().join(format!("actions.d/{name}.toml")), definition).expect("our own directory");
}

/// Starts a member that manages these nodes. Their consoles print one line, and the action `daemon` prints the daemon's
/// PID.
fn member_with_consoles(nodes: &str) -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    define_action(&member, "console", "command = ['/bin/sh', '-c', 'echo login:; exec cat']\nterminal = true\n");
    define_action(&member, "daemon", "command = ['/bin/sh', '-c', 'echo $PPID']\n");
    member.ok(&["node", "define", nodes]);
    member.ok(&["wait", "--managed"]);
    member
}

/// Keeps the consoles of these nodes open until the connection is dropped.
fn hold_consoles(member: &TestMember, nodes: &str) -> UnixStream {
    let mut stream = UnixStream::connect(member.socket()).expect("listening");
    let request = posted(&json!({"request": "run", "nodes": nodes, "action": "console"}));
    let request = request.replacen("\r\n", "\r\ncollective-deadline-ms: 3600000\r\n", 1);
    stream.write_all(request.as_bytes()).expect("room");
    stream
}

fn recorded_consoles(member: &TestMember) -> usize {
    std::fs::read_dir(member.state_dir().join("consoles")).map_or(0, Iterator::count)
}

#[test]
fn hundreds_of_open_consoles_block_neither_requests_nor_actions() {
    // More than the daemon's runtime has blocking threads.
    let member = member_with_consoles("n[1-540]");
    let mut held: Vec<_> = (1..=100).map(|number| hold_consoles(&member, &format!("n{number}"))).collect();
    held.push(hold_consoles(&member, "n[101-540]"));
    wait_until("all consoles are open", PATIENCE * 10, || recorded_consoles(&member) == 540);

    member.ok(&["attrib", "n1", "info.note=x"]);
    member.ok(&["run", "n1", "daemon"]);
    ConsoleUser::enter(&member, &["n540"]).sees("login:");
}

#[test]
fn a_console_past_the_open_file_limit_gets_a_clear_error_and_actions_still_run() {
    let member = member_with_consoles("n[1-41]");
    let pid =
        member.ok(&["run", "n1", "daemon"]).trim().trim_start_matches("n1: ").parse().ok().and_then(Pid::from_raw);
    let limit = Rlimit { current: Some(256), maximum: Some(256) };
    prlimit(Some(pid.expect("a PID")), Resource::Nofile, limit).expect("our own child");
    let held = hold_consoles(&member, "n[1-40]");
    wait_until("a console is refused", PATIENCE, || member.ok(&["log"]).contains("too many open consoles"));

    let error = member.refuses(&["console", "n41"], 75);
    assert!(error.contains("too many open consoles for the daemon's limit of 256 open files"), "{error}");
    member.ok(&["attrib", "n1", "info.note=x"]);
    member.ok(&["run", "n1", "daemon"]);

    drop(held);
    wait_until("a console opens again", PATIENCE, || member.run(&["console", "n41"]).stdout.contains("login:"));
}

#[test]
fn the_keyboard_passes_on_when_its_holder_is_killed() {
    let member = member_with_consoles("n1");
    let mut first = ConsoleUser::enter(&member, &["n1"]);
    first.type_line("first");
    first.sees("first");
    assert_eq!(member.run_with(&["console", "n1"], "second\n").code, 75);
    drop(first);
    wait_until("another user can type", PATIENCE, || {
        member.run_with(&["console", "n1"], "second\n").stdout.contains("second")
    });
}

#[test]
fn the_log_of_a_silent_console_gives_the_reason() {
    let member = member_with_consoles("n[1-3]");
    let note = |node: &str| member.run(&["console", "--log", node]).stderr;
    assert!(note("n1").contains("recorded while it is open"), "{}", note("n1"));
    member.ok(&["attrib", "n1", "console.logging=none"]);
    assert!(note("n1").contains("disabled by console.logging=none"), "{}", note("n1"));

    define_action(&member, "console", "command = ['/bin/echo', 'login:']\nterminal = true\n");
    member.ok(&["console", "--watch", "n2"]);
    wait_until("the session ends", PATIENCE, || member.json(&["log", "n2"])["entries"][0]["end"]["status"] == 0);
    assert_eq!(note("n2"), "");
    define_action(&member, "console", "command = ['/bin/sh', '-c', 'echo SOL is off >&2; exit 1']\nterminal = true\n");
    for (node, start) in [("n2", "recent output may be missing"), ("n3", "nothing was recorded")] {
        assert_eq!(member.run(&["console", "--watch", node]).code, 1);
        wait_until("the failure is named", PATIENCE, || note(node).contains("SOL is off"));
        assert!(note(node).starts_with(start), "{}", note(node));
    }
}
