//! Which nodes, groups and values `--prune` removes, and when it needs a confirmation.

use super::*;

const RACKS: &str = "node,groups\nn[1-2],rack1\nn[3-4],rack2\n";
const RACK1: &str = "node,groups\nn[1-2],rack1\n";

#[test]
fn a_rack_that_left_the_file_is_a_difference_until_its_removal_is_confirmed() {
    let mut bench = Bench::with_racks();
    assert_eq!(bench.differences(RACK1), [""; 0]);
    assert_eq!(bench.import(ADMIN, RACKS, json!({})).expect("valid").changed, Some(false));

    // Neither these imports nor the client of release 0.10, which removes nodes itself, make it forget the rack.
    for keys in [json!({}), json!({"regroup": true}), json!({"prune": true, "prune_nodes": "rack1"})] {
        bench.import(ADMIN, RACK1, keys).expect("valid");
        assert_eq!(bench.differences(RACK1), ["node n3: removed", "node n4: removed"]);
    }
    assert_eq!(outcome(bench.import(ADMIN, RACK1, json!({"prune": true}))), NEEDS_FORCE);
    assert_eq!(outcome(bench.import(ADMIN, RACK1, json!({"prune": true, "confirmed_nodes": ["n3"]}))), NEEDS_FORCE);
    assert_eq!(bench.node_names(), "n1 n2 n3 n4");

    bench.import(ADMIN, RACK1, json!({"prune": true, "yes": true})).expect("confirmed");
    assert_eq!(bench.node_names(), "n1 n2");
    bench.prepare(&["define n5 groups=rack2"]);
    assert_eq!(bench.differences(RACK1), [""; 0]);
}

#[test]
fn a_script_removes_up_to_ten_nodes_or_half_of_the_group_but_never_more_than_500() {
    for (kept, removed, expected) in [
        (1, 10, OK),
        (1, 11, NEEDS_FORCE),
        (11, 11, OK),
        (11, 12, NEEDS_FORCE),
        (501, 500, OK),
        (501, 501, NEEDS_FORCE),
    ] {
        let mut bench = Bench::new();
        bench.prepare(&["define-group rack1", &format!("define n[1-{}] groups=rack1", kept + removed)]);
        let done = bench.import(ADMIN, &format!("node,groups\nn[1-{kept}],rack1\n"), json!({"prune": true}));
        assert_eq!(outcome(done), expected, "{removed} beside {kept}");
    }
}

#[test]
fn one_page_of_a_list_removes_no_node_without_a_confirmation() {
    for (count, range, expected) in [(1, "rack1", OK), (2, "rack1", NEEDS_FORCE), (2, "n1", OK)] {
        let file = json!({"count": count, "results": [{"name": "n1", "serial": "AB12CD1"}]}).to_string();
        let done = Bench::with_racks().import(ADMIN, &file, json!({"prune": true, "prune_nodes": range}));
        assert_eq!(outcome(done), expected, "{count} {range}");
    }
}

#[test]
fn a_reserved_node_is_removed_only_by_force_by_name_or_after_its_reservation() {
    for (keys, later_ms, stays) in [
        (json!({"prune": true, "yes": true}), HOUR_MS - 1, true),
        (json!({"prune": true}), HOUR_MS, false),
        (json!({"prune": true, "anyway": true}), 0, false),
        (json!({"prune": true, "confirmed_nodes": ["n2"]}), 0, false),
    ] {
        let mut bench = Bench::with_racks();
        let began = bench.now.wall;
        bench.prepare(&["reserve n2"]);
        bench.now.wall = WallTime(began.0 + later_ms);
        bench.import(ADMIN, "node,groups\nn1,rack1\n", keys.clone()).expect("valid");
        assert_eq!(bench.node_names().contains("n2"), stays, "{keys}");
    }
}

#[test]
fn pruning_needs_a_group_or_a_noderange_whose_exclusions_all_exist() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["rename n4 web"]);
    let mut prune =
        |nodes: Option<&str>| outcome(bench.import(ADMIN, "node\nn1\n", json!({"prune": true, "prune_nodes": nodes})));
    assert_eq!(prune(None), USAGE);
    assert_ne!(prune(Some("everything,-n4")), OK);
    assert_eq!(bench.node_names(), "n1 n2 n3 web");
}

#[test]
fn a_dropped_row_prevents_removals_and_a_dropped_value_does_not() {
    let mut bench = Bench::with_racks();
    let keys = json!({"prune": true, "yes": true});
    let found = report(bench.import(ADMIN, "node,groups,rack\nn1,rack1,r1\nn 2,rack1,r1\n", keys.clone()));
    assert_eq!((found.dropped.len(), bench.value("n1", "location.rack")), (1, Some("r1")));
    assert_eq!(bench.node_names(), "n1 n2 n3 n4");

    let found = report(bench.import(ADMIN, "node,groups,ip\nn1,rack1,10.0.0.300\n", keys));
    assert_eq!((found.dropped.len(), bench.node_names().as_str()), (1, "n1 n3 n4"));
}

#[test]
fn every_refusal_precedes_the_demand_for_renames() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 id.serial=AB12CD1", "grant user:ann edit rack1"]);
    let table = |rest: &str| format!("node,groups,serial\nweb1,rack1,AB12CD1\n{rest}");
    let prune = json!({"prune": true});

    assert_eq!(outcome(bench.import("ann", &table("n3,rack2,AB12CD3\n"), prune.clone())), DENIED);
    assert_eq!(outcome(bench.import("ann", &table(""), prune.clone())), Some(ErrorCode::ConditionFailed));
    assert_eq!(bench.node_names(), "n1 n2 n3 n4");

    let preview = bench.import("ann", &table(""), json!({"prune": true, "dry_run": true})).expect("allowed");
    assert_eq!(preview.changes, ["node n2: removed", "node n1: renamed to web1"]);
    bench.ask("ann", "rename n1 web1");
    bench.import("ann", &table(""), prune).expect("allowed");
    assert_eq!(bench.node_names(), "n3 n4 web1");
}

#[test]
fn a_noderange_may_name_a_node_that_is_gone_but_none_that_never_existed() {
    let mut bench = Bench::with_racks();
    let mut prune = |nodes| outcome(bench.import(ADMIN, "node\nn1\n", json!({"prune": true, "prune_nodes": nodes})));
    assert_eq!([prune("n[1-2],rakc2"), prune("n[1-2]"), prune("n[1-2]")], [NOT_FOUND, OK, OK]);
    assert_eq!(bench.node_names(), "n1 n3 n4");
}

#[test]
fn a_noderange_keeps_every_group_that_a_complete_file_lacks() {
    let file = "collective: 1\ngroups:\n  rack1:\nnodes:\n  n[1-2]: {groups: rack1}\n";
    let complete = json!({"prune": true, "yes": true});
    let limited = json!({"prune": true, "yes": true, "prune_nodes": "everything"});

    for (keys, expected) in [(complete, "rack1"), (limited, "dynamic empty rack1 rack2")] {
        let mut bench = Bench::with_racks();
        bench.prepare(&["define-group empty custom.a=1", "define-group dynamic noderange=n1"]);
        bench.import(ADMIN, file, keys).expect("confirmed");

        let mut groups = Vec::from_iter(bench.core.view().documents().values().groups().map(ToString::to_string));
        groups.sort();
        assert_eq!((bench.node_names().as_str(), groups.join(" ").as_str()), ("n1 n2", expected));
    }
}

#[test]
fn a_native_file_covers_everything_but_secrets_and_the_default_candidates() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 custom.a=1 bmcpass=hush", "define spare", "set-group rack1 custom.a=1"]);
    bench.prepare(&["set-group everything collective.managercandidates=everything custom.a=1"]);
    let file = "collective: 1\ngroups:\n  rack1:\nnodes:\n  n[1-3]: {groups: rack1}\n";

    let expected = [
        "group everything: custom.a cleared",
        "group rack1: custom.a cleared",
        "node n1: custom.a cleared",
        "node n3: groups=rack1",
        "node n4: removed",
        "node spare: removed",
        "group rack2: removed",
    ];
    assert_eq!(bench.differences(file), expected);
    assert_eq!(bench.differences(&format!("{file}  n1: {{custom a: 1}}\n")), ["node n3: groups=rack1,rack2"]);
    assert_eq!(outcome(bench.import(ADMIN, file, json!({"prune": true}))), NEEDS_FORCE);
    bench.import(ADMIN, file, json!({"prune": true, "yes": true})).expect("confirmed");
    assert_eq!(bench.differences(file), [""; 0]);
    assert!(bench.value("n1", "secret.hardwaremanagementpassword").is_some());
}

#[test]
fn a_group_stays_for_its_reserved_node_and_goes_with_its_secrets_only_if_confirmed() {
    let mut bench = Bench::with_racks();
    let file = bench.export(None);
    bench.prepare(&["define-group lab", "define lab1 groups=lab", "reserve lab1", "define-group empty"]);
    let found = report(bench.import(ADMIN, &file, json!({"prune": true})));
    assert_eq!((found.reserved_nodes, json!(found.removed_groups)), (vec![node("lab1")], json!(["empty"])));

    bench.prepare(&["define-group vault bmcpass=hush"]);
    assert_eq!(outcome(bench.import(ADMIN, &file, json!({"prune": true}))), NEEDS_FORCE);
}

#[test]
fn the_export_of_a_noderange_covers_only_that() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["define-group hall", "set n[1,3] groups,=hall"]);
    let file = bench.export(Some("rack1"));
    bench.prepare(&["define n5 groups=rack1", "set n[1,3] custom.a=1"]);
    for group in ["everything", "hall", "rack1"] {
        bench.ask(ADMIN, &format!("set-group {group} custom.a=1"));
    }

    let expected = ["group rack1: custom.a cleared", "node n1: custom.a cleared", "node n5: removed"];
    assert_eq!(bench.differences(&file), expected);
    let keys = json!({"check": true, "prune": true, "prune_nodes": "n[2-5]"});
    assert_eq!(bench.import(ADMIN, &file, keys).expect("valid").changes, ["node n5: removed"]);
    assert_eq!(outcome(Bench::new().import(ADMIN, &file, json!({"prune": true}))), OK);
}

#[test]
fn a_native_file_makes_a_group_dynamic_and_static_again() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set-group rack2 custom.a=1"]);
    let fixed = bench.export(None);
    let dynamic = "collective: 1\ngroups: {rack1: {}, rack2: {noderange: n3}}\nnodes:\n  n[1-4]: {groups: rack1}\n";
    for file in [dynamic, &fixed] {
        bench.import(ADMIN, file, json!({"prune": true})).expect("valid");
        assert_eq!(bench.differences(file), [""; 0]);
    }
    assert_eq!(bench.export(None), fixed);
}
