//! Tests that a node keeps its machine through renames, imports and moves of its BMC.

use super::*;

const BMC: &str = "hardwaremanagement.manager";
const PENDING: &str = "hardwaremanagement.networkpending";
const SHIFT: &str = r#"{"renames":[{"node":"n1","to":"c0"},{"node":"n2","to":"c1"}]"#;
/// What the manager writes after it has moved the BMC of n1.
const MOVED: &str = "set n1 bmc=10.1.0.51 hardwaremanagement.formeraddresses=10.1.0.1";

fn rack(bmc: &str) -> Bench {
    let mut bench = Bench::new();
    bench.prepare(&[&format!("define-group rack bmc={bmc} bmcpass=hush"), "define n[1-2] groups=rack"]);
    bench
}

#[test]
fn a_rename_that_changes_a_bmc_address_renames_nothing() {
    let mut bench = rack("10.1.0.{n1}");
    let one_bad = r#"rename-nodes {"renames":[{"node":"n1","to":"c1"},{"node":"n2","to":"c3"}]}"#;
    bench.expect(
        ADMIN,
        &[
            (&format!("rename-nodes {SHIFT}}}"), NEEDS_FORCE),
            (one_bad, NEEDS_FORCE),
            ("rename n1 n7", NEEDS_FORCE),
            ("rename n1 login", NEEDS_FORCE),
            ("rename n1 c1", OK),
        ],
    );
}

#[test]
fn a_new_host_name_is_refused_only_if_another_node_has_it() {
    let mut bench = rack("{node}-xcc");
    bench.prepare(&["set n2 bmc=web-xcc"]);
    bench.expect(ADMIN, &[("rename n1 web", NEEDS_FORCE), ("rename n1 db", OK)]);
}

#[test]
fn keeping_the_addresses_needs_no_secrets() {
    let mut bench = rack("10.1.0.{n1}");
    bench.prepare(&["set-group rack net.ipv4_address=10.0.0.{n1}", "grant user:ann edit"]);
    bench.ask("ann", &format!(r#"rename-nodes {SHIFT},"keep_addresses":true}}"#));
    assert_eq!([bench.value("c0", BMC), bench.value("c1", BMC)], [Some("10.1.0.1"), Some("10.1.0.2")]);
    assert_eq!(bench.value("c1", "net.ipv4_address"), Some("10.0.0.2"));

    let redirect = r#"rename-nodes {"renames":[{"node":"c0","to":"c9","assignments":["bmc=10.9.9.9"]}]}"#;
    bench.expect("ann", &[(redirect, DENIED)]);
}

#[test]
fn a_restore_computes_no_address_from_a_later_name() {
    let mut bench = rack("10.1.0.{n1}");
    bench.ask(ADMIN, &format!(r#"rename-nodes {SHIFT},"keep_addresses":true}}"#));
    bench.prepare(&["define n3 groups=rack bmc=10.1.0.93"]);

    let (inherits, literal) = (json!({"groups": ["rack"]}), json!({"groups": ["rack"], BMC: {"value": "10.1.0.80"}}));
    let rack = json!({BMC: {"expression": "10.1.0.{n1}"}});
    let dump = json!({"nodegroups": {"rack": rack}, "nodes": {"c0": literal, "c1": inherits, "n3": inherits}});
    assert!(bench.restore(&dump).contains("the addresses of c1 are kept"));
    assert_eq!(["c0", "c1", "n3"].map(|node| bench.value(node, BMC)), [Some("10.1.0.80"), Some("10.1.0.2"), None]);
}

#[test]
fn no_import_or_undo_brings_back_the_former_address_of_a_moved_bmc() {
    let mut bench = rack("10.1.0.{n1}");
    let done = bench.ask(ADMIN, MOVED);
    bench.notes("import name,bmc\nn1,10.1.0.1");
    assert_eq!(bench.value("n1", BMC), Some("10.1.0.51"));
    assert_eq!(bench.undo_values(&done), OK);
    assert_eq!(bench.value("n1", BMC), Some("10.1.0.51"));

    bench.prepare(&["remove n1"]);
    bench.notes("import name,bmc\nn1,10.1.0.1");
    assert_eq!(bench.value("n1", BMC), Some("10.1.0.51"));

    // Other addresses, and an explicit write, are the user's choice.
    bench.notes("import name,bmc\nn1,10.1.0.61");
    assert_eq!(bench.value("n1", BMC), Some("10.1.0.61"));
    bench.prepare(&["set n1 bmc=10.1.0.1"]);
}

#[test]
fn the_former_address_of_a_moved_bmc_does_not_return_as_the_desired_one() {
    const DESIRED: &str = "net.bmc.ipv4_address";
    let mut bench = rack("10.1.0.{n1}");
    bench.prepare(&[&format!("{MOVED} {DESIRED}=10.1.0.51/24")]);
    for (imported, expected) in [("10.1.0.1/24", "10.1.0.51/24"), ("10.1.0.61/24", "10.1.0.61/24")] {
        bench.notes(&format!("import name,{DESIRED}\nn1,{imported}"));
        assert_eq!(bench.value("n1", DESIRED), Some(expected));
    }
}

#[test]
fn a_removed_node_returns_with_its_pending_move_unless_it_gets_another_bmc() {
    for (bmc, expected) in [("10.1.0.1", Some("unfinished")), ("10.1.0.61", None)] {
        let mut bench = rack("10.1.0.{n1}");
        bench.prepare(&[&format!("set n1 {PENDING}=unfinished"), "remove n1"]);
        bench.notes(&format!("import name,bmc\nn1,{bmc}"));
        assert_eq!(bench.value("n1", PENDING), expected);

        // A move that has ended does not return.
        bench.prepare(&[&format!("set n1 {PENDING}="), "remove n1"]);
        bench.notes("import name,bmc\nn1,10.1.0.1");
        assert_eq!(bench.value("n1", PENDING), None);
    }
}

#[test]
fn only_a_move_needs_secrets() {
    let mut bench = rack("10.1.0.{n1}");
    bench.prepare(&["grant user:ann edit,run:bmcnetwork", "grant user:bob look"]);
    bench.expect(
        "ann",
        &[
            ("may run n1 bmcnetwork apply", OK),
            ("may run n1 bmcnetwork move", DENIED),
            ("may run n1 bmcnetwork anyway move", DENIED),
            (&format!("set n1 {PENDING}=forged"), DENIED),
        ],
    );
    bench.expect("bob", &[("may run n1 bmcnetwork-show", OK), ("may run n1 bmcnetwork apply", DENIED)]);
}

#[test]
fn an_adopted_replacement_forgets_the_old_board() {
    let mut bench = rack("10.1.0.{n1}");
    bench.prepare(&["set n1 net.bmc.hwaddr=02:00:00:00:00:01 net.hwaddr=02:00:00:00:00:02 id.serial=old bmcpass=own"]);
    bench.prepare(&[&adoption::adopt_with(true, &["n1 ipmi address=10.1.0.1 mac=3"])]);
    for attribute in ["net.hwaddr", "id.serial", "secret.hardwaremanagementpassword"] {
        assert_eq!(bench.value("n1", attribute), None, "{attribute}");
    }
    assert_eq!(bench.value("n1", "net.bmc.hwaddr"), Some("02:00:00:00:00:03"));
}

#[test]
fn a_manual_key_policy_stores_no_reported_host_key() {
    for (policy, is_stored) in [("tofu", true), ("manual", false)] {
        let mut bench = deployments::deployable();
        let key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        bench.prepare(&[&format!("set n1 pubkeys.addpolicy={policy}"), "deploy n1 os", "start n1 t1"]);
        bench.prepare(&[&format!("report n1 t1 host-key {key}")]);
        assert_eq!(bench.value("n1", "pubkeys.ssh").is_some(), is_stored, "{policy}");
    }
}

const FORMER: &str = "hardwaremanagement.formeraddresses";

/// Returns a dump in which n1 has only these values, and rack has its computed BMC address.
fn dump_of_n1(groups: &[&str], values: &[(&str, &str)]) -> Value {
    let mut n1 = json!({ "groups": groups });
    for (attribute, value) in values {
        n1[*attribute] = json!({ "value": value });
    }
    json!({"nodegroups": {"rack": {BMC: {"expression": "10.1.0.{n1}"}}}, "nodes": {"n1": n1}})
}

#[test]
fn a_restore_forgets_neither_the_address_of_a_moved_bmc_nor_any_that_it_has_left() {
    let (left, more) = ("10.1.0.1,10.1.0.11", "10.1.0.1,10.1.0.11,10.1.0.51");
    for (groups, saved, expected) in [
        (&["rack"][..], &[][..], ["10.1.0.51", left]),
        (&[], &[], ["10.1.0.51", left]),
        (&[], &[(BMC, "https://10.1.0.11"), (FORMER, "10.1.0.1")], ["10.1.0.51", left]),
        (&[], &[(BMC, "10.1.0.111")], ["10.1.0.111", left]),
        (&[], &[(BMC, "10.1.0.61"), (FORMER, more)], ["10.1.0.61", more]),
    ] {
        let mut bench = rack("10.1.0.{n1}");
        bench.prepare(&[&format!("set n1 bmc=10.1.0.51 {FORMER}={left}")]);
        bench.restore(&dump_of_n1(groups, saved));
        assert_eq!([bench.value("n1", BMC), bench.value("n1", FORMER)], expected.map(Some), "{groups:?} {saved:?}");
    }
}

#[test]
fn a_restore_neither_begins_nor_ends_nor_redirects_a_move() {
    let mut bench = rack("10.1.0.{n1}");
    bench.restore(&dump_of_n1(&[], &[(BMC, "10.1.0.31"), (PENDING, "finished")]));
    assert_eq!([bench.value("n1", BMC), bench.value("n1", PENDING)], [Some("10.1.0.31"), None]);

    bench.prepare(&[&format!("set n1 {PENDING}=unfinished")]);
    bench.restore(&dump_of_n1(&[], &[(BMC, "10.1.0.61")]));
    assert_eq!([bench.value("n1", BMC), bench.value("n1", PENDING)], [Some("10.1.0.31"), Some("unfinished")]);
}

#[test]
fn a_removed_node_follows_its_moved_bmc_only_for_a_user_with_the_right_secrets() {
    for (user, address, expected) in [
        ("keeper", "10.1.0.1", [Some("10.1.0.51"), Some(""), Some("10.1.0.1"), Some("unfinished")]),
        ("ann", "10.1.0.1", [Some(""), Some(""), Some("10.1.0.1"), None]),
        ("ann", "10.1.0.51", [Some("10.1.0.51"), Some("10.1.0.51"), None, None]),
        ("keeper", "10.1.0.61", [Some("10.1.0.61"), Some("10.1.0.61"), None, None]),
    ] {
        let mut bench = rack("10.1.0.{n1}");
        bench.prepare(&["grant user:ann edit", "grant user:keeper edit,secrets"]);
        bench.prepare(&[&format!("{MOVED} {PENDING}=unfinished"), "remove n1"]);
        let table = format!("name,bmc,net.bmc.ipv4_address\nn1,{address},{address}");
        bench.import(user, &table, json!({})).expect("allowed");
        let values = [BMC, "net.bmc.ipv4_address", FORMER, PENDING].map(|attribute| bench.value("n1", attribute));
        assert_eq!(values, expected, "{user}: {address}");
    }
}

#[test]
fn an_export_omits_the_records_of_a_bmc_unless_they_are_blank() {
    let mut bench = rack("10.1.0.{n1}");
    for attribute in [FORMER, PENDING, "pubkeys.tls_hardwaremanager"] {
        for (value, is_exported) in [("a".repeat(64), false), (String::new(), true)] {
            bench.prepare(&[&format!("set n1 {attribute}={value}")]);
            let export = bench.ask(ADMIN, "declared-inventory").to_string();
            assert_eq!(export.contains(attribute), is_exported, "{export}");
        }
    }
}

#[test]
fn a_file_or_backup_sets_a_missing_tpm_pin_but_replaces_none() {
    let mut bench = rack("10.1.0.{n1}");
    for key in ["first", "second"] {
        bench
            .import(ADMIN, &format!("collective: 1\nnodes: {{n1: {{pubkeys.tpm: {key}}}}}"), json!({}))
            .expect("valid");
    }
    bench.restore(&dump_of_n1(&[], &[("pubkeys.tpm", "third")]));
    assert_eq!(bench.value("n1", "pubkeys.tpm"), Some("first"));
    assert!(!bench.ask(ADMIN, "declared-inventory").to_string().contains("pubkeys.tpm"));
}

#[test]
fn a_member_finds_the_pending_moves_and_the_nodes_behind_one_bmc() {
    let mut bench = rack("10.1.0.1");
    bench.prepare(&[
        &format!("set n1 {PENDING}=unfinished hardwaremanagement.deviceid=1"),
        &format!("set n2 {PENDING}= hardwaremanagement.deviceid=2"),
        "define n3 bmc=10.1.0.1:6230 net.ipv4_address=10.0.0.3",
        "define n4 bmc=10.1.0.4 net.ipv4_address=10.0.0.3",
    ]);
    let caches = collective_planner::caches::Caches::default();
    let values = bench.core.view().documents().values();
    assert_eq!(Vec::from_iter(caches.pending_networks(values)), [node("n1")]);
    assert_eq!(caches.addresses.shared_bmcs(values), [[node("n1"), node("n2")]]);
}
