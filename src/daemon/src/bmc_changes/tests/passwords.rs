//! Tests of the steps of `bmc password`.

use collective_nodes::schema::bmc_password::{CHANGED, CURRENT, NEXT, PENDING, REQUESTED, SHARED_ACCOUNT};

use super::*;

const LATER: &str = "2999-01-01T00:00:00.000Z";

fn bench() -> Bench {
    let bench = Bench::new();
    bench.set("n1,n2,n3,far", CURRENT, "old");
    bench
}

fn step(name: &str) -> Value {
    json!({"step": name, "password": "new"})
}

/// Stores the next password through n1.
async fn store(bench: &Bench) -> Steps {
    let mut steps = bench.load(BmcChange::Password, "n1").await;
    steps.succeed(step("store")).await;
    steps
}

#[tokio::test]
async fn the_nodes_of_an_account_get_the_new_password_only_when_it_is_committed() {
    for (end, password) in [("commit", "new"), ("discard", "old")] {
        let bench = bench();
        let mut steps = store(&bench).await;
        assert_eq!(bench.values(NEXT), ["new", "new", "", ""]);
        assert_eq!(bench.values(PENDING), ["true", "", "", ""]);
        assert_eq!(bench.values(CURRENT), ["old"; 4]);

        steps.succeed(step(end)).await;
        assert_eq!(bench.values(CURRENT), [password, password, "old", "old"]);
        assert_eq!([bench.values(NEXT), bench.values(PENDING)], [[""; 4]; 2]);
        assert_eq!(bench.member().commands, [bmc_password::ACTION; 4], "an undo recognizes them by this");
    }
}

#[tokio::test]
async fn another_account_of_the_same_bmc_is_independent() {
    let bench = bench();
    bench.set("n2", "bmcuser", "other");
    bench.set("n2", NEXT, "its own");
    bench.set("n2", PENDING, "true");
    bench.set("n1", REQUESTED, "chosen");

    let mut steps = bench.invoke(BmcChange::Password, "n1");
    assert_eq!(steps.perform(step("load")).await, json!({"password": "old", "pending": null, "requested": "chosen"}));
    steps.succeed(step("store")).await;
    steps.succeed(step("commit")).await;
    assert_eq!(bench.values(CURRENT), ["new", "old", "old", "old"]);
    assert_eq!(bench.values(NEXT)[1], "its own");
}

#[tokio::test]
async fn an_account_is_changed_through_its_first_node_unless_another_has_a_pending_change() {
    let bench = bench();
    for (lead, other) in [("n1", "n2"), ("n2", "n1")] {
        bench.load(BmcChange::Password, lead).await;
        let response = bench.invoke(BmcChange::Password, other).perform(step("load")).await;
        assert_eq!(response, json!({"error": format!("{SHARED_ACCOUNT}{lead}")}));
        bench.set(other, PENDING, "true");
    }
}

#[tokio::test]
async fn a_pending_password_is_found_on_any_node_of_the_account() {
    let bench = bench();
    for node in ["n2", "n1"] {
        bench.set(node, NEXT, node);
        assert_eq!(bench.invoke(BmcChange::Password, "n1").perform(step("load")).await["pending"], node);
    }
}

#[tokio::test]
async fn an_interrupted_step_fails_and_leaves_the_change_pending_on_the_lead() {
    for (name, writes_left) in [("store", 1), ("commit", 0), ("commit", 1), ("discard", 0), ("discard", 1)] {
        let bench = bench();
        let mut steps = if name == "store" { bench.load(BmcChange::Password, "n1").await } else { store(&bench).await };
        bench.member().writes_left = writes_left;
        assert!(steps.fails(step(name)).await, "{name} after {writes_left} writes");
        assert_eq!([CURRENT, NEXT, PENDING].map(|name| bench.values(name)[0].clone()), ["old", "new", "true"]);
    }
}

#[tokio::test]
async fn nothing_overwrites_a_password_that_another_manager_has_changed() {
    for changed in ["n1", "n2"] {
        let bench = bench();
        let mut steps = store(&bench).await;
        bench.set(changed, CHANGED, LATER);
        for name in ["store", "commit", "discard"] {
            assert!(steps.fails(step(name)).await, "{name} after a change of {changed}");
        }
        assert_eq!([CURRENT, NEXT].map(|name| bench.values(name)[0].clone()), ["old", "new"]);
    }
}

#[tokio::test]
async fn the_time_of_a_change_follows_that_of_each_node_even_if_the_clock_is_behind() {
    let bench = bench();
    bench.set("n1", CHANGED, "2020-01-01T00:00:00.000Z");
    bench.set("n2", CHANGED, LATER);
    store(&bench).await.succeed(step("commit")).await;
    assert_eq!(bench.values(CHANGED)[..2], ["2999-01-01T00:00:00.001Z"; 2]);
}
