//! The configuration key `log`, with the module paths that the manual documents.

use std::fs::{self, File};
use std::process::Child;

use serde_json::Value;

use crate::support::test_member::{PATIENCE, TestMember, assemble, wait_until};

/// A daemon that is killed when the test ends.
struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_module_can_have_its_own_log_level() {
    let mut members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    assemble(&members);
    let seed = members[1].address();
    members.iter_mut().for_each(TestMember::kill);

    // The network layer reports that the seed does not answer, and the API server reports each request.
    let log = members[0].home().join("filtered.log");
    let mut command = members[0].daemon();
    command.env("COLLECTIVE_LOG", "off,collective::net=debug,collective::admin=debug").env("COLLECTIVE_SEEDS", seed);
    let _daemon = Daemon(command.stderr(File::create(&log).expect("a log file")).spawn().expect("the daemon starts"));
    let targets = || -> Vec<String> {
        let text = fs::read_to_string(&log).expect("the log file");
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter_map(|line| Some(line["target"].as_str()?.to_owned())).collect()
    };
    let parts = ["collective_net", "collective_daemon::admin"];
    wait_until("both parts have logged", PATIENCE, || {
        members[0].run(&["show"]);
        parts.iter().all(|part| targets().iter().any(|target| target.starts_with(part)))
    });
    let mut others = targets();
    others.retain(|target| !parts.iter().any(|part| target.starts_with(part)));
    assert_eq!(others, [""; 0]);
}
