//! No import removes the only login of a BMC that stays in the inventory.

use super::*;

pub(super) const PASSWORD: &str = "secret.hardwaremanagementpassword";
const FILE: &str = "collective: 1\ngroups:\n  rack1: {bmc: '10.1.0.{n1}'}\nnodes:\n  n[1-2]: {groups: rack1}\n";

fn prune(bench: &mut Bench, file: &str) -> Result<Done, Refusal> {
    bench.import(ADMIN, file, json!({"prune": true, "yes": true}))
}

fn imported(lines: &[&str]) -> Bench {
    let mut bench = Bench::new();
    prune(&mut bench, FILE).expect("valid");
    bench.prepare(lines);
    bench
}

#[test]
fn new_names_in_the_file_are_refused_until_the_named_renames_are_made() {
    let mut bench = imported(&["set-group rack1 bmcuser=admin bmcpass=factory", "set n[1-2] bmcpass=hush"]);
    bench.prepare(&["grant user:ci look"]);
    let file = FILE.replace("n[1-2]", "cn[1-2]").replace("rack1", "hall");

    let refusal = prune(&mut bench, &file).expect_err("a loss");
    assert_eq!(bench.import("ci", &file, json!({"check": true, "prune": true})), Err(refusal.clone()));
    let commands: Vec<_> = refusal.message.lines().filter_map(|line| Some(line.split_once("collective ")?.1)).collect();
    assert_eq!(commands, ["node rename n1 cn1", "node rename n2 cn2", "group rename rack1 hall"]);

    bench.prepare(&["rename n1 cn1", "rename n2 cn2", "rename-group rack1 hall"]);
    prune(&mut bench, &file).expect("nothing is removed");
    assert_eq!(bench.secret("cn2", PASSWORD), "hush");
}

#[test]
fn a_bmc_that_is_named_after_its_node_stays_under_a_new_prefix() {
    let file = FILE.replace("10.1.0.{n1}", "{node}-bmc");
    let mut bench = Bench::new();
    prune(&mut bench, &file).expect("valid");
    bench.prepare(&["set-group rack1 bmcpass=factory", "set n[1-2] bmcpass=hush"]);

    let refusal = prune(&mut bench, &file.replace("n[1-2]", "cn[01-02]")).expect_err("a loss");
    assert!(refusal.message.contains("node rename n2 cn02"), "{refusal:?}");

    // One machine is retired, and another one is added.
    assert_eq!(outcome(prune(&mut bench, &file.replace("n[1-2]", "n2,n3"))), OK);
}

#[test]
fn a_node_that_an_earlier_import_has_defined_does_not_excuse_the_loss() {
    let mut bench = imported(&["set-group rack1 bmcpass=factory", "set n1 bmcpass=hush"]);
    let file = FILE.replace("n[1-2]", "cn1,n2");
    bench.import(ADMIN, &file, json!({})).expect("nothing is removed");
    assert_eq!(outcome(prune(&mut bench, &file)), BAD_DATA);

    bench.prepare(&["set cn1 bmcpass=hush"]);
    assert_eq!(outcome(prune(&mut bench, &file)), OK);
}

#[test]
fn a_secret_may_go_if_its_bmc_leaves_or_keeps_a_login() {
    let renamed = FILE.replace("n[1-2]", "cn[1-2]");
    let retired = FILE.replace("n[1-2]", "n2");
    for (lines, file) in [
        (&["set-group rack1 bmcpass=hush"][..], &renamed),
        (&["set-group rack1 bmcpass=hush", "set n1 bmcpass=hush"], &renamed),
        (&["set n1 custom.nodesecret.key=hush"], &renamed),
        (&["set n1 bmcpass=hush"], &retired),
        (&["set n1 bmc=10.1.0.2:6230 bmcpass=hush"], &retired),
    ] {
        assert_eq!(outcome(prune(&mut imported(lines), file)), OK, "{lines:?}");
    }
}

#[test]
fn a_file_replaces_a_typed_password_but_not_one_that_bmcpassword_has_set() {
    let table = "node,groups,bmcpass\ncn1,rack1,factory\nn2,rack1,\n";
    for (changed, expected) in [("", OK), ("2027-01-01T00:00:00Z", BAD_DATA)] {
        let mut bench = imported(&["set n1 bmcpass=hush"]);
        if !changed.is_empty() {
            bench.prepare(&[&format!("set n1 hardwaremanagement.passwordchanged={changed}")]);
        }
        assert_eq!(outcome(prune(&mut bench, table)), expected);
    }
}

#[test]
fn a_check_lists_the_secrets_that_a_removal_takes_along() {
    let mut bench = imported(&["set n1 bmcpass=hush custom.a=1"]);
    let mut found = bench.differences(&FILE.replace("n[1-2]", "n2"));
    found.sort();
    assert_eq!(found, ["node n1: removed".to_owned(), format!("node n1: {PASSWORD} cleared")]);
}

const CHANGED: &str = "hardwaremanagement.passwordchanged";

#[test]
fn every_part_of_a_login_is_protected_whatever_the_options() {
    let file = FILE.replace("n[1-2]", "cn[1-2]");
    for attribute in [PASSWORD, "secret.hardwaremanagementnextpassword", "bmcuser", "secret.ipmikg"] {
        let mut bench = imported(&[&format!("set n1 {attribute}=hush")]);
        for option in ["anyway", "dry_run", "skip_unreachable"] {
            let keys = json!({"prune": true, "yes": true, option: true});
            assert_eq!(outcome(bench.import(ADMIN, &file, keys)), BAD_DATA, "{attribute}, {option}");
        }
        bench.prepare(&[&format!("set n1 {attribute}=")]);
        assert_eq!(outcome(prune(&mut bench, &file)), OK, "{attribute}");
    }
}

#[test]
fn another_password_counts_only_if_its_node_has_used_it_for_that_bmc_and_it_is_not_older() {
    let file = FILE.replace("n[1-2]:", "cn1: {groups: rack1, bmc: 10.1.0.1}\n  n2:");
    let (earlier, later) = (format!("{CHANGED}=2026-01-01T00:00:00Z"), format!("{CHANGED}=2027-01-01T00:00:00Z"));
    for (old, heir, expected) in [
        ("custom.a=1", "bmc=10.1.0.1 bmcpass=other", OK),
        ("custom.a=1", "bmc=10.9.0.1 bmcpass=other", BAD_DATA),
        (&later, &format!("bmc=10.1.0.1 bmcpass=other {earlier}"), BAD_DATA),
        (&earlier, &format!("bmc=10.1.0.1 bmcpass=other {later}"), OK),
        (&later, "bmc=10.1.0.1 bmcpass=hush", OK),
    ] {
        let mut bench = imported(&[&format!("set n1 bmcpass=hush {old}"), &format!("define cn1 {heir}")]);
        assert_eq!(outcome(prune(&mut bench, &file)), expected, "{old}, {heir}");
    }
}

#[test]
fn a_check_without_the_right_secrets_trusts_the_file_except_for_a_rotated_password() {
    let table = "node,groups,bmcuser,bmcpass\ncn1,rack1,admin,factory\nn2,rack1,,\n";
    let rotated = format!("{CHANGED}=2027-01-01T00:00:00Z");
    for (own, expected) in
        [("bmcpass=hush", OK), (&format!("bmcpass=hush {rotated}"), BAD_DATA), (&format!("bmcuser=old {rotated}"), OK)]
    {
        let mut bench = imported(&[&format!("set n1 {own}"), "grant user:ci look"]);
        assert_eq!(outcome(bench.import("ci", table, json!({"check": true, "prune": true}))), expected, "{own}");
    }
}

#[test]
fn a_node_that_stays_needs_the_login_of_its_group_also_at_a_new_address() {
    let mut bench = imported(&["set-group rack1 bmcpass=hush"]);
    assert_eq!(outcome(prune(&mut bench, &FILE.replace("rack1", "hall").replace("10.1.", "10.2."))), BAD_DATA);
}

#[test]
fn a_node_in_another_network_or_with_a_bmc_name_of_its_own_inherits_no_bmc() {
    let mut bench = imported(&["set n1 bmcpass=hush collective.managercandidates=mgt1"]);
    bench.restart_with_m2(Role::Nonvoting);
    bench.prepare(&["define cn1 groups=rack1 collective.managercandidates=m2"]);
    assert_eq!(outcome(prune(&mut bench, &FILE.replace("n[1-2]", "cn1,n2"))), OK);

    let named = FILE.replace("10.1.0.{n1}", "{node}-bmc");
    for (stored, suffix) in [("n1,gpu1", "-bmc"), ("n1", "-xcc")] {
        let mut bench = Bench::new();
        prune(&mut bench, &named.replace("n[1-2]", stored)).expect("valid");
        bench.prepare(&["set n1 bmcpass=hush"]);
        assert_eq!(
            outcome(prune(&mut bench, &named.replace("n[1-2]", "gpu1").replace("-bmc", suffix))),
            OK,
            "{stored}"
        );
    }
}
