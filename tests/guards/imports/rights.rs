//! Which options of an import lower the rights that it needs.

use super::*;

#[test]
fn a_check_is_exempt_from_the_rights_of_an_import_only_as_a_dry_run() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ci look", "grant user:ann edit rack1", "grant user:ann look"]);
    for (is_check, dry_run, expected) in [(true, true, OK), (true, false, DENIED), (false, true, DENIED)] {
        let table = "node,custom.a\nn3,1";
        let inventory = Box::new(Inventory { is_check, ..read(table) });
        let parsed = Request::from(internal::ImportParsed { inventory, dry_run });
        let keys = json!({"format": "csv", "document": table, "check": is_check, "dry_run": dry_run});
        for request in [&parsed, &request(&format!("import {keys}"))] {
            let refusal = bench.core.view().check_rights(&person("ci"), request).err();
            assert_eq!(refusal.map(|it| it.code), expected, "{keys}");
        }
        assert_eq!(outcome(bench.send("ann", parsed).and_then(Done::try_from)), expected, "{keys}");
    }
}

#[test]
fn a_secret_needs_its_right_unless_the_import_skips_its_node_or_group() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["grant user:ann edit"]);
    for (kind, name, new_only, replace, expected) in [
        ("nodes", "n1", false, Replace::Nothing, DENIED),
        ("nodes", "n1", true, Replace::Nothing, OK),
        ("nodes", "n9", true, Replace::Nothing, DENIED),
        ("nodes", "n1", false, Replace::Nodes, DENIED),
        ("nodegroups", "rack1", false, Replace::Nodes, OK),
        ("nodegroups", "rack9", false, Replace::Nodes, DENIED),
        ("nodegroups", "rack1", false, Replace::All, DENIED),
    ] {
        let mut dump = json!({"nodegroups": {}, "nodes": {"n2": {}}});
        dump[kind][name] = json!({logins::PASSWORD: {"value": "hush"}});
        let found = collective_inventory::parse(FileFormat::Confluent, &dump.to_string()).expect("a dump");
        let inventory = Box::new(Inventory { new_only, replace, ..found });
        let request = Request::from(internal::ImportParsed { inventory, dry_run: false });
        let refusal = bench.core.view().check_rights(&person("ann"), &request).err();
        assert_eq!(refusal.map(|it| it.code), expected, "{name}, {new_only}, {replace:?}");
    }
}
