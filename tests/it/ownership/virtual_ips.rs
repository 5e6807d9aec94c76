//! Tests that commands for machines skip a node that only carries a virtual IP.

use serde_json::json;

use crate::support::test_member::{PATIENCE, Plan, TestMember, wait_until};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn share(member: &TestMember, name: &str, definition: &str) {
    let file = member.home().join(format!("{name}.toml"));
    std::fs::write(&file, definition).expect("our own directory");
    member.ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn a_virtual_ip_is_skipped_unless_it_is_named() {
    let member = Plan::new("mgt1").start();
    share(&member, "power", "command = ['echo', '{0}', '{bmc}']");
    share(&member, "sensors", "command = ['echo', 'Inlet: 21.5 degrees C']\nchanges = false\nmonitor = '5s'");
    share(&member, "probe", "command = ['true']\nchanges = false");
    member.ok(&words("node define n1 bmc=bmc1.invalid"));
    member.ok(&words("node define front collective.service.address=192.0.2.50/24"));
    member.ok(&words("wait --managed"));

    for options in ["", " -m 1", " --at-once 1", " --canary 1"] {
        let output = member.run(&words(&format!("power everything off{options}")));
        assert!(output.stderr.contains("not a machine: front"), "{output:?}");
        assert_eq!((output.code, &*output.stdout), (0, "n1: off bmc1.invalid\n"), "{options}");
    }
    assert_eq!(member.json(&words("power everything off --dry-run"))["nodes"], json!(["n1"]));
    assert_eq!(member.run(&words("power everything,front off")).code, 105);
    let results = &member.json(&words("sensors everything --at-once 1"))["results"];
    assert_eq!((&results[0]["sensors"][0]["value"], &results[1]), (&json!(21.5), &json!(null)));

    member.ok(&words("monitor everything probe"));
    // The virtual IP inherits the monitor from the group, but is not polled.
    assert_eq!(member.attribute("front", "collective.monitor.probe").as_deref(), Some("1m"));
    let states = |node| member.json(&["node", "list", "-l", node])["nodes"][0]["states"].clone();
    wait_until("the definition's monitor has polled", PATIENCE, || states("n1")["sensors"].is_object());
    assert!(states("n1")["probe"].is_object());
    assert_eq!((&states("front")["probe"], &states("front")["sensors"]), (&json!(null), &json!(null)));
}
