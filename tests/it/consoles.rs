//! Tests of node consoles: access from any member, sharing, logging and failover to the next manager.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::spawn;

use crate::site::{PATIENCE, Site, three, wait_until};

/// A machine that greets with the member that speaks to it, and answers each line.
const MACHINE: &str = "script = '''\n#!/bin/sh\necho \"$COLLECTIVE_MEMBER is connected\"\n\
                       while read -r line; do echo \"machine: $line\"; done\n'''\nterminal = true\n";

/// Somebody at a console.
struct Visitor {
    child: Child,
    keys: Option<ChildStdin>,
    printed: Arc<Mutex<String>>,
}

impl Visitor {
    fn enter(site: &Site, words: &[&str]) -> Self {
        let mut command = site.client();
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

    fn type_line(&mut self, line: &str) {
        let keys = self.keys.as_mut().expect("nobody left");
        keys.write_all(format!("{line}\n").as_bytes()).and_then(|()| keys.flush()).expect("the client reads");
    }

    #[track_caller]
    fn sees(&self, text: &str) {
        let printed = || self.printed.lock().expect("whole").clone();
        wait_until(&format!("{text:?} is printed"), PATIENCE, || printed().contains(text));
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait().map(drop));
    }
}

fn share_machine(sites: &[Site]) {
    let file = sites[0].home().join("console.toml");
    std::fs::write(&file, MACHINE).expect("our own directory");
    sites[0].ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn a_console_is_shared_recorded_and_follows_its_node() {
    let mut sites = three();
    share_machine(&sites);
    sites[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1,mgt2", "collective.manager=mgt1"]);
    sites[2].ok(&["wait", "--managed", "--converged"]);

    let mut first = Visitor::enter(&sites[2], &["n1"]);
    first.sees("mgt1 is connected");
    first.type_line("h\u{e9}llo");
    first.sees("machine: h\u{e9}llo");
    // Who comes later sees what was printed, and cannot type without taking the keyboard.
    let second = Visitor::enter(&sites[0], &["--watch", "n1"]);
    second.sees("machine: h\u{e9}llo");
    let refused = sites[0].run_with(&["console", "n1"], "ignored\n");
    assert!(refused.code == 75 && refused.stderr.contains("--take"), "{refused:?}");
    let mut third = Visitor::enter(&sites[1], &["--take", "n1"]);
    third.sees("machine: h\u{e9}llo");
    third.type_line("taken");
    for visitor in [&first, &second, &third] {
        visitor.sees("machine: taken");
        assert!(!visitor.printed.lock().expect("whole").contains("ignored"));
    }
    // It does not keep the node from moving.
    sites[0].ok(&["move", "--to", "mgt2", "n1"]);
    first.sees("mgt2 is connected");
    sites[1].kill();
    wait_until("mgt1 is connected again", PATIENCE, || {
        first.printed.lock().expect("whole").matches("mgt1 is connected").count() == 2
    });
    let log = sites[2].run(&["console", "--log", "n1"]);
    assert!(log.stdout.contains(" mgt1 machine: h\u{e9}llo\n") && log.code == 0, "{log:?}");
    let entries = sites[2].json(&["log", "n1"])["entries"].as_array().cloned().unwrap_or_default();
    assert!(entries.iter().any(|entry| entry["action"] == "console" && entry["member"] == "mgt3"), "{entries:?}");
}

#[test]
fn without_a_terminal_what_is_typed_is_answered_and_the_command_ends() {
    let site = Site::on_loopback("mgt1");
    share_machine(std::slice::from_ref(&site));
    site.ok(&["node", "define", "n1"]);
    site.ok(&["wait", "--managed"]);
    let mut visitor = Visitor::enter(&site, &["n1"]);
    visitor.type_line("one");
    visitor.type_line("two");
    visitor.keys = None;
    assert!(visitor.child.wait().expect("it runs").success());
    visitor.sees("machine: one\nmachine: two\n");
    wait_until("the session ends with its last visitor", PATIENCE, || {
        site.json(&["log", "n1"])["entries"][0]["end"]["status"] == 0
    });
    assert_eq!(site.run(&["console", "n2"]).code, 105);

    // Without anybody, it is open only if it is to be recorded all the time.
    let greetings = || site.ok(&["console", "--log", "n1"]).matches("mgt1 is connected").count();
    assert_eq!(greetings(), 1);
    site.ok(&["attrib", "n1", "console.logging=full"]);
    wait_until("the console is opened", PATIENCE, || greetings() == 2);
    assert!(site.ok(&["jobs"]).contains("console on n1"));
}
