//! Runs the client in the background, or on a terminal.

use std::io::{Read as _, Write as _};
use std::process::{Child, Stdio};

use crate::support::test_member::{COLLECTIVE, TestMember, clean};

/// Splits a command line at its spaces.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Starts a command, and pipes its output.
pub(crate) fn in_background(member: &TestMember, words: &[&str]) -> Child {
    let mut client = member.client();
    client.args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts")
}

/// Runs a command line on a terminal with the given input. Returns its exit code and its output.
pub(crate) fn at_terminal(member: &TestMember, line: &str, typed: &str) -> (Option<i32>, String) {
    answer(begin_at_terminal(member, line), typed)
}

/// Starts a command line on a terminal.
pub(crate) fn begin_at_terminal(member: &TestMember, line: &str) -> Child {
    let line = format!("{COLLECTIVE} --socket {} {line}", member.socket().display());
    let mut script = clean("script");
    script.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("util-linux")
}

/// Starts a command line on a terminal, and returns the process and its output once it prompts.
pub(crate) fn until_asked(member: &TestMember, line: &str) -> (Child, String) {
    let (mut asking, mut screen) = (begin_at_terminal(member, line), Vec::new());
    while !screen.ends_with(b"[y/N]") {
        let mut letter = [0];
        asking.stdout.as_mut().expect("piped").read_exact(&mut letter).expect("it asks");
        screen.extend(letter);
    }
    (asking, String::from_utf8_lossy(&screen).into_owned())
}

/// Types into a terminal. Returns the exit code and the output of its command.
pub(crate) fn answer(mut script: Child, typed: &str) -> (Option<i32>, String) {
    let mut keyboard = script.stdin.take().expect("piped");
    keyboard.write_all(typed.as_bytes()).expect("it reads on");
    let output = script.wait_with_output().expect("our own child");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).replace('\r', ""))
}
