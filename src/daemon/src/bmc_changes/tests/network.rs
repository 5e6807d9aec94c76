//! Tests of the steps of `bmc network`.

use collective_nodes::schema::CONTROLLER;
use collective_nodes::schema::bmc_network::{ADDRESS, FORMER, PENDING};

use super::*;

pub(super) const NEW: &str = "192.0.2.7";
const OF_N3: &str = "192.0.2.3";

/// Returns a change that leaves the shared BMC at this address.
pub(super) fn change_to(address: &str) -> Value {
    let to = json!({"address": address, "prefix": 24, "gateway": null, "vlan": null, "dhcp": false});
    json!({"from": OLD, "mac": null, "to": to})
}

fn step(name: &str, mut change: Value) -> Value {
    change["step"] = name.into();
    change
}

/// Stores a change through n1.
async fn store(bench: &Bench, address: &str) -> Steps {
    let mut steps = bench.load(BmcChange::Network, "n1").await;
    steps.succeed(step("store", change_to(address))).await;
    steps
}

fn are_pending(bench: &Bench) -> [bool; 4] {
    bench.values(PENDING).map(|text| !text.is_empty())
}

/// Returns whether a change through n1 passes its check. One that does not cannot be stored either.
async fn is_allowed(bench: &Bench, change: Value) -> bool {
    let mut steps = bench.load(BmcChange::Network, "n1").await;
    let is_refused = steps.fails(step("check", change.clone())).await;
    assert!(!is_refused || steps.fails(step("store", change)).await);
    assert_eq!(bench.member().commands, [""; 0], "nothing is written");
    !is_refused
}

#[tokio::test]
async fn the_nodes_of_a_bmc_get_its_new_address_only_when_a_move_is_committed() {
    for (address, end, bmc, former) in [(NEW, "commit", NEW, OLD), (NEW, "discard", OLD, ""), (OLD, "commit", OLD, "")]
    {
        let bench = Bench::new();
        let mut steps = store(&bench, address).await;
        assert_eq!(are_pending(&bench), [true, true, false, false]);
        assert_eq!(bench.values(CONTROLLER), [OLD, OLD, OF_N3, OLD]);

        steps.succeed(json!({"step": end})).await;
        assert_eq!(bench.values(CONTROLLER), [bmc, bmc, OF_N3, OLD], "{end} {address}");
        assert_eq!(bench.values(FORMER), [former, former, "", ""], "{end} {address}");
        assert_eq!(are_pending(&bench), [false; 4]);
        assert_eq!(bench.member().commands, [bmc_network::ACTION; 3], "an undo recognizes them by this");
    }
}

#[tokio::test]
async fn the_former_addresses_list_each_one_once_and_never_the_present_one() {
    let bench = Bench::new();
    bench.set("n1", FORMER, &format!("{OLD},192.0.2.9,{NEW}"));
    store(&bench, NEW).await.succeed(json!({"step": "commit"})).await;
    assert_eq!(bench.values(FORMER)[0], format!("192.0.2.9,{OLD}"));
}

#[tokio::test]
async fn an_interrupted_commit_stays_pending_on_its_own_node_and_can_be_completed() {
    for (writes_left, bmc_of_n2) in [(0, OLD), (1, NEW)] {
        let bench = Bench::new();
        let mut steps = store(&bench, NEW).await;
        bench.member().writes_left = writes_left;
        assert!(steps.fails(json!({"step": "commit"})).await);
        assert_eq!(bench.values(CONTROLLER)[..2], [OLD, bmc_of_n2]);
        assert!(are_pending(&bench)[0]);

        bench.member().writes_left = usize::MAX;
        bench.load(BmcChange::Network, "n1").await.succeed(json!({"step": "commit"})).await;
        assert_eq!(bench.values(CONTROLLER), [NEW, NEW, OF_N3, OLD]);
    }
}

#[tokio::test]
async fn a_node_that_has_joined_the_bmc_finds_the_pending_change_and_follows_it() {
    let bench = Bench::new();
    store(&bench, NEW).await;
    bench.set("n3", CONTROLLER, OLD);

    let mut steps = bench.invoke(BmcChange::Network, "n3");
    assert_eq!(steps.perform(json!({"step": "load"})).await, json!({"host": OLD, "pending": change_to(NEW)}));
    steps.succeed(json!({"step": "commit"})).await;
    assert_eq!(bench.values(CONTROLLER), [NEW, NEW, NEW, OLD]);
}

#[tokio::test]
async fn the_change_of_another_manager_is_neither_overwritten_nor_ended() {
    let bench = Bench::new();
    let mut late = bench.load(BmcChange::Network, "n2").await;
    let mut replaced = store(&bench, NEW).await;
    let other = change_to("192.0.2.8").to_string();
    bench.set("n1,n2", PENDING, &other);

    assert!(late.fails(step("store", change_to(NEW))).await);
    assert!(replaced.fails(json!({"step": "commit"})).await);
    assert!(replaced.fails(json!({"step": "discard"})).await);
    assert_eq!(bench.values(PENDING), [other.as_str(), other.as_str(), "", ""]);
    assert_eq!(bench.values(CONTROLLER), [OLD, OLD, OF_N3, OLD]);
}

#[tokio::test]
async fn an_unreadable_pending_change_is_not_taken_for_none() {
    let bench = Bench::new();
    bench.set("n2", PENDING, "garbled");
    assert!(bench.invoke(BmcChange::Network, "n1").fails(json!({"step": "load"})).await);
}

#[tokio::test]
async fn a_bmc_moves_only_to_an_address_that_nothing_on_its_network_has() {
    let bench = Bench::new();
    for (number, (node, name, expected)) in (100..).zip([
        ("n1", ADDRESS, true),
        ("n2", ADDRESS, true),
        ("n1", "net.ipv4_address", false),
        ("n2", "net.eth1.ipv4_address", false),
        ("n3", "net.ipv4_address", false),
        ("n3", ADDRESS, false),
        ("n3", CONTROLLER, false),
        ("n3", "collective.service.front", false),
        (FAR, "net.ipv4_address", true),
        (FAR, CONTROLLER, true),
    ]) {
        let address = format!("192.0.2.{number}");
        bench.set(node, name, &format!("{address}/24"));
        assert_eq!(is_allowed(&bench, change_to(&address)).await, expected, "{name} of {node}");
        bench.ask(json!({"request": "set-attributes", "target": {"nodes": node}, "assignments": [], "clear": [name]}));
    }
}

#[tokio::test]
async fn no_node_of_a_bmc_may_desire_another_static_address() {
    let bench = Bench::new();
    bench.set("n2", ADDRESS, "192.0.2.8");
    for (address, dhcp, expected) in
        [("192.0.2.8", false, true), (NEW, false, false), (OLD, false, false), (OLD, true, true)]
    {
        let mut change = change_to(address);
        change["to"]["dhcp"] = dhcp.into();
        assert_eq!(is_allowed(&bench, change).await, expected, "{address}, DHCP: {dhcp}");
    }
}

#[tokio::test]
async fn a_host_name_the_previous_release_or_a_failed_lookup_prevents_only_a_move() {
    let obstacles: [fn(&Bench); 4] = [
        |bench| bench.set("n1,n2", CONTROLLER, "bmc1.invalid"),
        |bench| bench.member().runs_previous_release = true,
        |bench| bench.member().failing = "status",
        |bench| bench.member().failing = "find-nodes",
    ];
    for (index, obstacle) in obstacles.into_iter().enumerate() {
        let bench = Bench::new();
        obstacle(&bench);
        assert!(!is_allowed(&bench, change_to(NEW)).await, "obstacle {index}");
        assert!(is_allowed(&bench, change_to(OLD)).await, "obstacle {index}");
    }
}

#[tokio::test]
async fn the_holder_of_an_address_counts_unless_it_is_known_to_be_on_another_network() {
    let bench = Bench::new();
    bench.set(FAR, CONTROLLER, NEW);
    let mut steps = bench.load(BmcChange::Network, "n1").await;
    bench.member().failing = "managers";
    assert!(steps.fails(step("check", change_to(NEW))).await);
}
