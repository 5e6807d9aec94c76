//! Tests of members that are connected by two redundant networks, in network namespaces.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::lab::Lab;
use crate::support::test_member::{PATIENCE, TestMember, assemble, clean, run, wait_for, wait_until};

/// How long it may take until a dead network is reported: 20 s of silence, and a busy machine.
const REPORTED_WITHIN: Duration = Duration::from_secs(60);

/// Returns the addresses of the other members, as one member sees them.
fn addresses(server: &TestMember) -> Vec<Value> {
    let members = server.request(&json!({"request": "members"}))["members"].as_array().cloned().expect("a list");
    let others = members.into_iter().filter(|member| member["name"] != server.name());
    others.flat_map(|member| member["addresses"].as_array().cloned().unwrap_or_default()).collect()
}

fn in_use(member: &TestMember) -> Vec<String> {
    let used = addresses(member).into_iter().filter(|address| address["in_use"] == true);
    used.filter_map(|address| address["address"].as_str().map(str::to_owned)).collect()
}

fn findings(member: &TestMember, code: &str) -> Vec<String> {
    let checks = member.health_checks(code);
    checks.iter().map(|check| format!("{} {}", check["message"], check["hint"])).collect()
}

fn events(member: &TestMember, kind: &str) -> usize {
    member.request(&json!({"request": "events", "kinds": [kind]}))["events"].as_array().expect("a list").len()
}

/// Starts three members with leases that outlast a busy machine, and waits until they reach each other on both
/// networks.
fn three_on_both(lab: &Lab) -> [TestMember; 3] {
    let members = [1, 2, 3].map(|member| lab.plan_on_both(member).wan().start());
    assemble(&members);
    for server in &members {
        let heard = || addresses(server).iter().filter(|address| address["silent_ms"].is_u64()).count();
        wait_until("both others are heard at both addresses", PATIENCE, || heard() == 4);
    }
    members
}

#[test]
fn a_dead_switch_does_not_break_quorum_and_is_reported_until_it_is_back() {
    let Some(lab) = Lab::build_two(3) else { return };
    let servers = three_on_both(&lab);
    servers[0].ok(&["node", "define", "n1"]);
    let lost = || servers.each_ref().map(|member| events(member, "quorum-lost"));
    let before = lost();

    lab.unplug(0, &[1, 2, 3]);
    let mut writes = 0;
    let found = wait_for("the network is reported", REPORTED_WITHIN, || {
        writes += 1;
        servers[0].ok(&["attrib", "n1", &format!("custom.x={writes}")]);
        std::thread::sleep(Duration::from_millis(200));
        findings(&servers[0], "network-down").pop()
    });

    assert!(found.contains("network 10.78.0.0/16 is down") && found.contains("through 10.79.0.0/16"), "{found}");
    assert_eq!(in_use(&servers[0]), ["10.79.0.2:7461", "10.79.0.3:7461"]);
    assert_eq!(servers[0].run(&["check"]).code, 1);
    let members = servers[0].ok(&["members", "-o", "wide"]);
    assert!(members.contains("unreachable at 10.78.0.2:7461") && members.contains("! network 10.78."), "{members}");

    lab.unplug(0, &[]);
    wait_until("it is back", PATIENCE, || findings(&servers[0], "network-down").is_empty());
    assert_eq!([events(&servers[0], "network-down"), events(&servers[0], "network-up")], [1, 1]);
    assert_eq!(lost(), before);
}

#[test]
fn a_dead_cable_of_the_spare_network_is_reported_with_its_member() {
    let Some(lab) = Lab::build_two(3) else { return };
    let members = three_on_both(&lab);
    lab.unplug(1, &[2]);
    let found = wait_for("the cable is reported", REPORTED_WITHIN, || findings(&members[0], "network-down").pop());
    assert!(found.contains("no traffic from mgt2 at 10.79.0.2 for ") && found.contains("the cable of mgt2"), "{found}");
}

#[test]
fn use_of_the_bmc_network_is_reported_unless_networks_are_configured() {
    let Some(lab) = Lab::build_two(2) else { return };
    let members = [lab.plan_on_both(1).wan().start(), lab.plan_on_both(2).wan().advertising("10.79.0.0/16").start()];
    assemble(&members);
    assert_eq!(findings(&members[0], "controller-network"), [""; 0]);

    members[0].ok(&["node", "define", "n1", "bmc=https://10.78.9.1:8443"]);

    let found = findings(&members[0], "controller-network").concat();
    assert!(found.contains("10.78.0.0/16") && found.contains(r#"advertise = \"10.79.0.0/16\""#), "{found}");
    assert_eq!(findings(&members[1], "controller-network"), [""; 0]);
    wait_until("the link is on the chosen network", PATIENCE, || in_use(&members[0]) == ["10.79.0.2:7461"]);
}

#[test]
fn links_keep_their_source_address_and_a_virtual_ip_is_not_advertised() {
    let Some(lab) = Lab::build(2) else { return };
    let members = [1, 2].map(|member| lab.plan_on_both(member).wan().start());
    assemble(&members);
    members[0].ok(&["node", "define", "n1"]);
    let lost = || members.each_ref().map(|server| events(server, "quorum-lost"));
    let before = lost();
    let add = |member: usize, words: &str| {
        run(clean("ip").args(["-n", &lab.namespace(member), "address", "add", "dev", "eth0"]).args(words.split(' ')))
            .good();
    };

    // With their longer prefix, the kernel prefers these as source addresses. The metric marks them as virtual IPs.
    add(1, "10.78.0.101/24 metric 4242");
    add(2, "10.78.0.102/24 metric 4242");
    add(2, "10.78.0.202/16");

    let advertised = || addresses(&members[0]).iter().map(|address| address["address"].to_string()).collect::<String>();
    let mut writes = 0;
    wait_until("the permanent address is advertised", REPORTED_WITHIN, || {
        writes += 1;
        members[0].ok(&["attrib", "n1", &format!("custom.x={writes}")]);
        advertised().contains("10.78.0.202")
    });
    assert!(!advertised().contains("10.78.0.102"), "{}", advertised());
    assert_eq!(lost(), before);
}
