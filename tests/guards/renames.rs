//! Which renames of nodes are refused, which addresses they keep, and how they are undone.

use collective_api::Topic;

use super::private_files::send_as_undo;
use super::*;

const BMC: &str = "hardwaremanagement.manager";

/// Starts with n1 and n2 in a group that has these attributes.
fn rack(attributes: &str) -> Bench {
    let mut bench = Bench::new();
    bench.prepare(&[&format!("define-group rack {attributes}"), "define n[1-2] groups=rack"]);
    bench
}

/// Returns the request for renames that are written as `OLD:NEW`.
fn renames(pairs: &str, keep_addresses: bool) -> String {
    let pairs = pairs.split_whitespace().map(|pair| pair.split_once(':').expect("OLD:NEW"));
    let renames = Vec::from_iter(pairs.map(|(node, to)| json!({"node": node, "to": to})));
    format!("rename-nodes {}", json!({"renames": renames, "keep_addresses": keep_addresses}))
}

fn names(bench: &Bench) -> String {
    Vec::from_iter(bench.core.view().documents().values().nodes().map(NodeName::as_str)).join(" ")
}

#[test]
fn each_node_gets_one_name_that_is_free() {
    let mut bench = rack("custom.a=1");
    for (pairs, expected) in [
        ("", NOT_FOUND),
        ("n1:c1 n9:c9", NOT_FOUND),
        ("n1:c1 n1:c2", BAD_DATA),
        ("n1:c1 n2:c1", EXISTS),
        ("n1:c1 n2:n1", EXISTS),
        ("n1:c1 n2:rack", EXISTS),
        ("n1:c1 n2:c2", OK),
    ] {
        bench.expect(ADMIN, &[(&renames(pairs, false), expected)]);
    }
    assert_eq!(names(&bench), "c1 c2");
}

#[test]
fn a_rename_writes_only_addresses_and_only_on_the_nodes_of_its_user() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit rack1"]);
    let with = |assignments: &[&str], clear: &[&str]| {
        let rename = json!({"node": "n1", "to": "c1", "assignments": assignments, "clear": clear});
        format!("rename-nodes {}", json!({ "renames": [rename] }))
    };
    bench.expect(
        "ann",
        &[
            (&format!("may {}", renames("n1:c1 n3:c3", false)), DENIED),
            (&with(&["net.ipv4_address=10.0.0.1", "custom.a=1"], &[]), BAD_DATA),
            (&with(&["net.hostname=web"], &[]), BAD_DATA),
            (&with(&[], &["groups"]), BAD_DATA),
            (&with(&["net.ipv4_address=10.0.0.1"], &[]), OK),
        ],
    );
    assert_eq!(bench.value("c1", "net.ipv4_address"), Some("10.0.0.1"));
}

#[test]
fn a_rename_must_not_lead_to_another_port_or_system_nor_two_nodes_to_one_bmc() {
    for (attributes, pairs, expected) in [
        ("bmc=x{n1}-bmc", "n1:a5 n2:b6", OK),
        ("bmc=x{n1}-bmc", "n1:a5 n2:b5", NEEDS_FORCE),
        ("bmc=x{n1}-bmc hardwaremanagement.port=623{n1}", "n1:n5", NEEDS_FORCE),
        ("bmc=x{n1}-bmc hardwaremanagement.deviceid={n1}", "n1:n5", NEEDS_FORCE),
        ("bmc=10.1.0.1 hardwaremanagement.port=623{n1}", "n1:n5", NEEDS_FORCE),
        ("bmc=10.1.0.1 hardwaremanagement.deviceid={n1}", "n1:n5", NEEDS_FORCE),
    ] {
        let refusal = rack(attributes).send(ADMIN, request(&renames(pairs, false))).err();
        assert_eq!(refusal.map(|it| it.code), expected, "{attributes}: {pairs}");
    }
}

#[test]
fn a_new_host_name_may_be_that_of_a_bmc_in_another_network() {
    let mut bench = rack("bmc={node}-bmc collective.managercandidates=mgt1");
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["define far bmc=web-bmc collective.managercandidates=m2"]);
    bench.expect(ADMIN, &[("rename n1 web", OK)]);
}

#[test]
fn only_anyway_accepts_another_bmc_address() {
    let mut bench = rack("bmc=10.1.0.{n1}");
    for (header, expected) in [("yes", NEEDS_FORCE), ("anyway", OK)] {
        bench.answers = Answers::from_header(header);
        bench.expect(ADMIN, &[("rename n1 n7", expected)]);
    }
}

#[test]
fn an_import_asks_about_the_bmc_of_a_renamed_node_unless_the_file_states_its_address() {
    let mut bench = rack("bmc=10.1.0.{n1}");
    bench.prepare(&["set n1 id.serial=AB12CD1"]);
    for (table, expected) in [
        ("node,serial\nn9,AB12CD1", &[Topic::BmcAddress][..]),
        ("node,serial\nc1,AB12CD1", &[]),
        ("node,serial,bmc\nn9,AB12CD1,10.1.0.77", &[]),
    ] {
        let preview = bench.import(ADMIN, table, json!({"dry_run": true, "rename": true})).expect("valid");
        assert_eq!(Vec::from_iter(preview.questions.iter().map(|it| it.topic)), expected, "{table}");
    }
}

#[test]
fn keeping_the_addresses_stores_exactly_those_that_would_change() {
    let attributes = [
        ("net.ipv4_address", "10.0.0.{n1}", Some("10.0.0.1")),
        ("net.ipv4_gateway", "10.0.{n1}.254", Some("10.0.1.254")),
        ("net.vlan_id", "{n1}", Some("1")),
        ("hardwaremanagement.port", "623{n1}", Some("6231")),
        ("hardwaremanagement.deviceid", "{n1}", Some("1")),
        (BMC, "10.1.0.1", None),
        ("net.hostname", "{node}-eth", None),
        ("custom.ipv4_gateway", "{n1}", None),
    ];
    let mut bench = rack(&attributes.map(|(name, value, _)| format!("{name}={value}")).join(" "));
    bench.prepare(&["define login groups=rack", &renames("n1:n7 login:n8", true)]);
    for (attribute, _, expected) in attributes {
        assert_eq!(bench.value("n7", attribute), expected, "{attribute}");
    }
    assert_eq!(bench.value("n8", "net.ipv4_address"), Some(""), "it had none");

    let mut bench = rack("net.ipv4_address=10.0.0.{n1}");
    bench.prepare(&[&renames("n1:n7", false), "rename n2 n8"]);
    assert_eq!(["n7", "n8"].map(|name| bench.value(name, "net.ipv4_address")), [None; 2]);
}

#[test]
fn a_restore_spares_only_the_addresses_that_a_node_has_had_since_its_rename() {
    let mut bench = rack("bmc=10.1.0.{n1}");
    bench.prepare(&["set n1 custom.a=own", &renames("n1:c5 n2:c6", true), "set c6 bmc=10.1.0.99"]);
    let rack = json!({BMC: {"expression": "10.1.0.{n1}"}, "custom.a": {"expression": "{n1}"}});
    let inherits = json!({"groups": ["rack"]});
    bench.restore(&json!({"nodegroups": {"rack": rack}, "nodes": {"c5": inherits, "c6": inherits}}));
    let values = [bench.value("c5", BMC), bench.value("c5", "custom.a"), bench.value("c6", BMC)];
    assert_eq!(values, [Some("10.1.0.1"), None, None]);
}

/// Plans the undo of a change on some nodes, or on all if none are named, and sends its requests.
fn undo(bench: &mut Bench, nodes: &str, change: &Value) {
    let plan = bench.ask(ADMIN, &format!("plan-undo {}", json!({"target": {"nodes": nodes}, "change": change})));
    for step in plan["requests"].as_array().expect("requests") {
        send_as_undo(bench, ADMIN, &format!("{} {step}", step["request"].as_str().expect("a kind")));
    }
}

#[test]
fn an_undo_brings_back_the_names_and_the_computed_addresses() {
    for keep_addresses in [true, false] {
        for (nodes, expected) in [("", "n1 n2"), ("c5", "c6 n1")] {
            let mut bench = rack("bmc=10.1.0.{n1}");
            bench.answers.anyway = true;
            let done = bench.ask(ADMIN, &renames("n1:c5 n2:c6", keep_addresses));
            undo(&mut bench, nodes, &done["change"]);
            assert_eq!((names(&bench).as_str(), bench.value("n1", BMC)), (expected, None));
        }
    }
}

#[test]
fn an_undo_keeps_a_later_name_and_a_later_address() {
    let mut bench = rack("bmc=10.1.0.{n1}");
    let done = bench.ask(ADMIN, &renames("n1:c5 n2:c6", true));
    bench.prepare(&["rename c5 web", "set c6 bmc=10.1.0.99"]);
    undo(&mut bench, "", &done["change"]);
    assert_eq!(names(&bench), "n2 web");
    assert_eq!(["web", "n2"].map(|name| bench.value(name, BMC)), [Some("10.1.0.1"), Some("10.1.0.99")]);
}

#[test]
fn the_requests_that_undo_only_values_refuse_a_rename() {
    let mut bench = rack("bmc=10.1.0.{n1}");
    let of_nodes = bench.ask(ADMIN, &renames("n1:c5 n2:c6", true));
    bench.expect(ADMIN, &[("plan-undo c[5-6] bmc", USAGE)]);
    let of_group = bench.ask(ADMIN, "rename-group rack row");
    for done in [of_nodes, of_group] {
        assert_eq!(bench.undo_values(&done), BAD_DATA, "{done}");
    }
}
