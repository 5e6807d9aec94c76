//! Tests of the health check that compares the local setup of members.

use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, wait_until};

fn differences(member: &TestMember) -> Vec<String> {
    let checks = member.health_checks("setup-differs");
    checks.iter().map(|check| check["message"].as_str().unwrap_or_default().to_owned()).collect()
}

#[test]
fn a_missing_listener_is_reported_unless_it_is_ignored_or_on_a_witness_or_at_a_site() {
    let complete = |name| {
        Plan::new(name).with_variable("COLLECTIVE_HTTP", "127.0.0.1:0").with_variable("COLLECTIVE_HTTPS", "127.0.0.1:0")
    };
    let bare = Plan::new("mgt3").with_variable("COLLECTIVE_SETUP_IGNORE", "https");
    let members = [complete("mgt1"), complete("mgt2"), bare, Plan::new("arbiter")].map(|plan| plan.lan().start());
    assemble(&members);
    members[0].ok(&["role", "arbiter", "witness"]);
    let expected = "mgt3 has no listener for the dashboard and metrics, unlike most members that can take over";
    for member in [&members[0], &members[2]] {
        wait_until("the difference is reported", PATIENCE, || differences(member) == [expected]);
    }
    wait_until("the check warns", PATIENCE, || {
        let check = members[0].run(&["check"]);
        check.code == 1 && check.stdout.contains(expected)
    });
    members[0].ok(&["wait", "--quorum", "--converged"]);
    members[0].ok(&["site", "add", "north", "--members", "mgt3", "--nodes", "n[1-9]"]);
    wait_until("a site may differ", PATIENCE, || differences(&members[0]).is_empty());
}
