//! How an import treats the values that are already stored.

use collective_inventory::Inventory;

use super::*;

fn read(table: &str) -> Inventory {
    collective_inventory::parse(ImportFormat::Csv, table).expect("an inventory")
}

#[test]
fn a_suspected_secret_stays_visible_only_where_it_is_already_stored_in_clear() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 custom.api_token=public"]);
    for (rows, expected) in [("n1,public", ""), ("n1,public\nn2,hush", "custom.nodesecret.api_token=hush")] {
        let mut found = read(&format!("name,api_token\n{rows}"));
        found.warnings.push("unrelated".to_owned());
        found.leave_visible(bench.core.view().documents().values());
        let values = found.assignments.values().flatten().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(Vec::from_iter(values).join(" "), expected);
        assert_eq!(found.warnings.concat().contains("kept as the secret"), !expected.is_empty(), "{found:?}");
        assert!(found.warnings.concat().contains("unrelated"));
    }
}

#[test]
fn an_import_that_replaces_many_values_says_how_to_list_them() {
    let mut bench = Bench::new();
    bench.prepare(&["define n[1-11] custom.a=old"]);
    for dry_run in [true, false] {
        let inventory = Box::new(read("name,custom.a\nn[1-11],new"));
        let notes = json!(bench.send(ADMIN, Request::ImportParsed { inventory, dry_run }).expect("valid")).to_string();
        assert!(notes.contains("and 1 more"), "{notes}");
        assert_eq!(notes.contains("to list all previous values"), !dry_run, "{notes}");
    }
}
