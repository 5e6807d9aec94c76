//! Shell scripts that stand in for actions, hooks and programs.

use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::test_member::TestMember;

/// Creates an executable `/bin/sh` script.
///
/// Another process writes it. Otherwise a child that this process starts at the same time would briefly inherit the
/// file open for writing, and such a file cannot be executed.
pub(crate) fn script(path: &Path, text: &str) {
    let install = Command::new("install").args(["-m", "700", "/dev/stdin"]).arg(path).stdin(Stdio::piped()).spawn();
    let mut install = install.expect("coreutils");
    let mut text_of = install.stdin.take().expect("piped");
    write!(text_of, "#!/bin/sh\n{text}\n").expect("it reads on");
    drop(text_of);
    assert!(install.wait().expect("our own child").success());
}

/// Defines an action on every member.
pub(crate) fn action(members: &[TestMember], name: &str, text: &str, more: &str) {
    for member in members {
        let program = member.home().join(name);
        script(&program, text);
        let definition = format!("command = [\"{}\"{more}]\n", program.display());
        std::fs::write(member.home().join(format!("actions.d/{name}.toml")), definition).expect("our own directory");
    }
}

/// Returns the lines that a script has written to a file so far.
pub(crate) fn lines_of(file: &Path) -> Vec<String> {
    std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}
