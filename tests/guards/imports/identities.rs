//! Pruning keeps what identifies a machine, unless the file gives it to another node.

use collective_nodes::attributes::Source;
use collective_nodes::schema::{self, CONTROLLER, Kind};

use super::logins::PASSWORD;
use super::*;
use crate::adoption::adopt_with;
use crate::private_files::send_as_undo;

const MAC_1: &str = "02:00:00:00:00:01";
const MAC_2: &str = "02:00:00:00:00:02";

/// Returns a file with these values of rack1, and further entries for its nodes n1 to n4.
fn file(rack1: &str, nodes: &str) -> String {
    format!("collective: 1\ngroups:\n  rack1: {{{rack1}}}\nnodes:\n  n[1-4]: {{groups: rack1}}\n  {nodes}\n")
}

fn imported(rack1: &str, lines: &[&str]) -> Bench {
    let mut bench = Bench::new();
    bench.import(ADMIN, &file(rack1, ""), json!({})).expect("valid");
    bench.prepare(lines);
    bench
}

/// Imports a file with `--prune`, after which it must have no differences.
#[track_caller]
fn prune(bench: &mut Bench, file: &str) {
    bench.import(ADMIN, file, json!({"prune": true, "yes": true})).expect("valid");
    assert_eq!(bench.differences(file), [""; 0]);
}

#[test]
fn the_identity_of_a_node_stays_and_the_same_attributes_of_a_group_are_cleared() {
    let values = format!("net.a.hwaddr={MAC_1} id.serial=AB12 id.model=X1 bmc=10.1.0.1 hardwaremanagement.method=ipmi");
    let mut bench = imported("", &[&format!("set n1 {values} pubkeys.ssh=key deployment.lock=locked custom.a=1")]);
    bench.prepare(&["set-group rack1 id.model=X2 pubkeys.tls_hardwaremanager=AA deployment.lock=autolock"]);
    assert_eq!(bench.differences(&file("", "")), ["group rack1: id.model cleared", "node n1: custom.a cleared"]);

    assert_eq!(bench.differences("node,groups,id.serial,mac,bmc\nn[1-4],rack1,,,\n"), [""; 0]);
    prune(&mut bench, &file("", "n1: {id.serial: ''}"));
    assert_eq!(bench.differences(&file("", "")), ["node n1: id.serial cleared"]);
}

#[test]
fn an_identity_goes_to_the_node_that_the_file_gives_it_to() {
    let mut bench = imported("", &[&format!("set n1 net.hwaddr={MAC_1},{MAC_2} id.serial=AB12 bmc=10.1.0.1")]);
    prune(&mut bench, &file("", "n2: {net.a.hwaddr: 02-00-00-00-00-01, id.serial: ab12, bmc: 'https://10.1.0.1'}"));
    assert_eq!(["net.hwaddr", "id.serial", CONTROLLER].map(|name| bench.value("n1", name)), [Some(MAC_2), None, None]);
}

#[test]
fn a_bmc_address_goes_only_if_another_node_would_use_it() {
    let numbered = file("bmc: '10.1.0.{n1}'", "");
    let own_addresses = |bench: &Bench| ["n1", "n2"].map(|name| bench.value(name, CONTROLLER).is_some());

    let mut swapped = imported("", &["set n1 bmc=10.1.0.2", "set n2 bmc=10.1.0.1"]);
    prune(&mut swapped, &numbered);
    assert_eq!(own_addresses(&swapped), [true, true]);

    let mut shifted = imported("", &["set n1 bmc=10.1.0.2", "set n2 bmc=10.1.0.3"]);
    prune(&mut shifted, &numbered);
    assert_eq!(own_addresses(&shifted), [false, false]);

    let mut blades = imported("", &["set n1 bmc=10.1.0.9"]);
    let systems = "n1: {hardwaremanagement.deviceid: a}\n  n2: {bmc: 10.1.0.9, hardwaremanagement.deviceid: b}";
    prune(&mut blades, &file("", systems));
    assert_eq!(own_addresses(&blades), [true, true]);
}

#[test]
fn a_copy_of_the_inherited_value_is_cleared_and_a_check_names_a_value_that_hides_it() {
    for subnet in [1, 5] {
        let mut bench = imported("bmc: '10.1.0.{n1}'", &["set n1 bmc=10.1.0.1", "set n2 bmc=10.9.0.2"]);
        let new = file(&format!("bmc: '10.{subnet}.0.{{n1}}'"), "");
        prune(&mut bench, &new);
        assert_eq!(["n1", "n2"].map(|name| bench.value(name, CONTROLLER)), [None, Some("10.9.0.2")]);

        let done = bench.import(ADMIN, &new, json!({"check": true, "prune": true})).expect("valid");
        let command = format!("collective attrib n2 -c {CONTROLLER}");
        assert!(json!(done).to_string().contains(&command), "{done:?}");
    }
}

#[test]
fn a_node_stays_in_maintenance_but_a_pinned_one_is_configuration() {
    let mut bench = imported(
        "collective.manager: mgt1",
        &["set n[1-2] collective.managercandidates= collective.manager=", "set n2 collective.manager=mgt1"],
    );
    let expected = ["node n2: collective.manager cleared", "node n2: collective.managercandidates cleared"];
    assert_eq!(bench.differences(&file("collective.manager: mgt1", "")), expected);
    prune(&mut bench, &file("", "n1: {collective.manager: mgt1}"));
    assert_eq!(bench.value("n1", CANDIDATES), None);
}

/// Returns the own secrets and identities of all nodes.
fn protected_values(bench: &Bench) -> BTreeMap<String, String> {
    let values = bench.core.view().documents().values();
    let mut found = BTreeMap::new();
    for node in values.nodes() {
        for (name, value) in values.node_attributes(node) {
            if matches!(schema::kind(name), Kind::Identity | Kind::Fingerprint | Kind::Secret | Kind::Record) {
                found.insert(format!("{node} {name}"), value.to_owned());
            }
        }
    }
    found
}

/// Returns a new collective with the nodes and groups of this one, as the restore of a backup creates it.
fn restored(bench: &mut Bench) -> Bench {
    let mut dump = json!({"nodegroups": {"rack1": {"bmcpass": "factory"}}, "nodes": {}, "collective": {}});
    let documents = bench.core.view().documents().clone();
    for node in documents.values().nodes() {
        dump["nodes"][node.as_str()]["groups"] = json!(["rack1"]);
        for (name, value) in documents.values().node_attributes(node) {
            if !schema::is_internal(name) && name != "groups" {
                let value = if schema::is_sealed(name) { bench.secret(node.as_str(), name) } else { value.to_owned() };
                dump["nodes"][node.as_str()][name] = json!({"value": value});
            }
        }
    }
    let mut new = Bench::new();
    new.restore(&dump);
    new
}

/// Undoes the last change of a node. Returns whether that was possible.
fn undo(bench: &mut Bench, name: &str) -> bool {
    let Ok(Response::UndoPlan(plan)) = bench.send(ADMIN, request(&format!("plan-undo {name}"))) else { return false };
    for step in plan.requests {
        let step = json!(step);
        send_as_undo(bench, ADMIN, &format!("{} {step}", step["request"].as_str().expect("a kind")));
    }
    true
}

#[test]
fn an_unchanged_file_changes_no_secret_and_no_identity_after_any_repairs() {
    let unchanged = file("location.rack: r1", "");
    let mut compared = 0;
    for seed in 0..16 {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut bench = imported("location.rack: r1", &["set-group rack1 bmcpass=factory"]);
        // The password that the BMC at each address accepts.
        let mut bmcs = BTreeMap::new();

        for step in 10..30 {
            let name = pick(random, &["n1", "n2", "n3", "n4"]);
            let address = bench.value(name, CONTROLLER).map(str::to_owned);
            match (pick(random, &["adopt", "adopt", "replace", "password", "remove", "restore"]), address) {
                ("adopt", _) | (_, None) => {
                    let machine = format!("{name} redfish mac={step} address=10.1.0.{step} serial=SN{step}X");
                    bench.prepare(&[&adopt_with(true, &[&machine, &format!("{name} pxe mac={}", step + 30)])]);
                    bench.prepare(&[&format!("clear {name} {PASSWORD}")]);
                    bmcs.insert(bench.value(name, CONTROLLER).expect("a BMC").to_owned(), "factory".to_owned());
                }
                ("replace", Some(address)) => {
                    let board = format!("id.serial=RP{step}X id.model=X{step} net.nic1.hwaddr=02:00:00:00:01:{step}");
                    bench.prepare(&[&format!("set {name} {board} pubkeys.tls_hardwaremanager=A{step} bmcpass=new")]);
                    bmcs.insert(address, "new".to_owned());
                }
                ("password", Some(address)) => {
                    let record = format!("hardwaremanagement.passwordchanged=2027-01-01T00:00:{step}Z");
                    bench.prepare(&[&format!("set {name} bmcpass=random{step} {record}")]);
                    bmcs.insert(address, format!("random{step}"));
                }
                ("remove", _) => {
                    bench.prepare(&[&format!("remove {name}")]);
                    assert!(undo(&mut bench, name), "seed {seed}, step {step}");
                }
                _ => bench = restored(&mut bench),
            }

            let before = protected_values(&bench);
            prune(&mut bench, &unchanged);
            assert_eq!(protected_values(&bench), before, "seed {seed}, step {step}");
            compared += before.len();
            for name in ["n1", "n2", "n3", "n4"] {
                let Some(expected) = bench.value(name, CONTROLLER).map(|address| &bmcs[address]) else { continue };
                assert_eq!(bench.secret(name, PASSWORD), *expected, "seed {seed}, step {step}: {name}");
            }
        }
    }
    assert!(compared > 2_000, "only {compared} values were compared");
}
