//! Tests that hooks which run on a failover get the new manager's lease expiry as their deadline.

use crate::support::scripts::script;
use crate::support::test_member::{PATIENCE, TestMember, clean, run, wait_for, wait_until};

#[test]
fn a_failover_hook_has_the_deadline_of_the_lease() {
    let member = TestMember::on_loopback("mgt1");
    let (hook, noted) = (member.home().join("hook"), member.home().join("noted"));
    let text = format!(
        "#!/bin/sh\ntest -z \"$COLLECTIVE_NODE\" || \
         echo $COLLECTIVE_DEADLINE_MS $(cut -d' ' -f1 /proc/uptime) > {}\n",
        noted.display()
    );
    std::fs::write(&hook, text).expect("our own directory");
    // A file that this process writes may still be open in one of its children, and could not be executed.
    run(clean("install").args(["-m", "700"]).arg(hook).arg(member.home().join("hooks.d/note"))).good();
    member.ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    let text =
        wait_for("the hook ran", PATIENCE, || std::fs::read_to_string(&noted).ok().filter(|text| text.ends_with('\n')));
    let (deadline, uptime) = text.trim().split_once(' ').expect("two numbers");
    let left = deadline.parse::<f64>().expect("a number") / 1_000.0 - uptime.parse::<f64>().expect("a number");
    assert!(left < 10.0, "{left} s are left, and a lease takes one");
}

#[test]
fn a_hook_that_fails_is_logged_with_its_last_line() {
    let member = TestMember::on_loopback("mgt1");
    script(&member.home().join("hooks.d/broken"), "echo out of paper; exit 3");
    member.ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    wait_until("the failure is logged", PATIENCE, || member.log().contains("out of paper"));
}
