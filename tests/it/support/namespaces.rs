//! Runs a test in a namespace of its own, where it can use standard ports or replace system files.

use crate::support::test_member::{clean, run};

const ISOLATED: &str = "TEST_IS_ISOLATED";

/// Runs the current test again in a new network namespace and mount namespace. Returns true only there.
pub(crate) fn is_isolated() -> bool {
    if std::env::var_os(ISOLATED).is_some() {
        run(clean("ip").args(["link", "set", "lo", "up"])).good();
        return true;
    }
    if run(clean("unshare").args(["--net", "--mount", "true"])).code != 0 {
        test_support::skip("namespaces cannot be created");
        return false;
    }
    let (program, thread) = (std::env::current_exe().expect("it runs"), std::thread::current());
    let test = thread.name().expect("a test's thread has its name");
    let output =
        run(clean("unshare").args(["--net", "--mount"]).arg(program).args(["--exact", test]).env(ISOLATED, "1"));
    assert!(output.code == 0 && output.stdout.contains("1 passed"), "{}{}", output.stdout, output.stderr);
    false
}
