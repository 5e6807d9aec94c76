//! Reruns a benchmark in its own network namespace, so that the loopback interface carries only the measured traffic.

use std::process::{Command, ExitStatus, Stdio};

/// Set in the process that runs in its own network namespace.
pub(crate) const ISOLATED: &str = "COLLECTIVE_BENCH_ISOLATED";

/// Runs this program again in a network namespace, unless it runs in one already. Returns `None` there, and where the
/// system does not allow that.
pub(crate) fn run_apart() -> anyhow::Result<Option<ExitStatus>> {
    if std::env::var_os(ISOLATED).is_some() {
        return Ok(None);
    }
    let probe = Command::new("unshare").args(["-rn", "ip", "link", "set", "lo", "up"]).stderr(Stdio::null()).status();
    if !probe.is_ok_and(|status| status.success()) {
        return Ok(None);
    }
    let script = "ip link set lo up && exec \"$0\" \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["-rn", "sh", "-c", script]).arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
    Ok(Some(command.env(ISOLATED, "1").status()?))
}
