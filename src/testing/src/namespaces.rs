//! Runs a test again in namespaces of its own, for example with another clock or mount table.

use std::process::Command;

/// Set for the second run.
const APART: &str = "RUNS_APART";

/// Runs a test of this program again under `unshare` with these flags, and returns whether this is that second run.
///
/// `test` is its full name. Where namespaces cannot be made, the test is skipped.
pub fn runs_apart(test: &str, flags: &[&str]) -> bool {
    if std::env::var_os(APART).is_some() {
        return true;
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        if !rustix::process::geteuid().is_root() {
            command.args(["--user", "--map-root-user"]);
        }
        command.args(flags);
        command
    };
    if !unshare().arg("true").output().is_ok_and(|output| output.status.success()) {
        crate::skip(&format!("`unshare {}` cannot create namespaces here", flags.join(" ")));
        return false;
    }
    crate::admit_test();
    let program = std::env::current_exe().expect("a running program has a path");
    let output = unshare().arg(program).args(["--exact", test]).env(APART, "1").output().expect("it just ran");
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && printed.contains(" 1 passed"), "{printed}");
    false
}
