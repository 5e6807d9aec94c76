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
