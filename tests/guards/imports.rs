//! How an import treats the values that are already stored.

mod checks;
mod identities;
mod logins;
mod members;
mod observed;
mod pruning;
mod rights;

use collective_api::{Done, Import, ImportReport, Reading, call, internal};
use collective_inventory::{Inventory, Replace};
use collective_nodes::schema::CANDIDATES;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;

fn read(table: &str) -> Inventory {
    collective_inventory::parse(FileFormat::Csv, table).expect("an inventory")
}

fn pick<'a>(random: &mut ChaCha8Rng, choices: &[&'a str]) -> &'a str {
    choices[random.next_u32() as usize % choices.len()]
}

/// Returns the options of an import, given as the keys of its request.
fn options(keys: Value) -> Reading {
    serde_json::from_value(keys).expect("options")
}

impl Bench {
    /// Imports the file `inventory` as the daemon does.
    pub(super) fn import(&mut self, user: &str, text: &str, keys: Value) -> Result<Done, Refusal> {
        let dry_run = keys["dry_run"] == true || keys["check"] == true;
        let reading = Reading { file: Some("inventory".to_owned()), ..options(keys) };
        let import = Import { dry_run, ..Import::new(reading, text.to_owned()) };
        let inventory = Box::new(collective_inventory::read(&import).expect("an inventory"));
        self.send(user, Request::from(internal::ImportParsed { inventory, dry_run })).and_then(Done::try_from)
    }

    /// Returns the lines of `import --check --prune`.
    #[track_caller]
    fn differences(&mut self, text: &str) -> Vec<String> {
        self.import(ADMIN, text, json!({"check": true, "prune": true})).expect("a valid file").changes
    }

    /// Returns the native export.
    fn export(&mut self, noderange: Option<&str>) -> String {
        let request =
            Request::DeclaredInventory(call::DeclaredInventory { nodes: noderange.map(str::to_owned), stale: false });
        let Ok(Response::DeclaredInventory(found)) = self.send(ADMIN, request) else { panic!("no export") };
        collective_inventory::to_yaml(noderange, &found.groups, &found.nodes)
    }

    fn node_names(&self) -> String {
        Vec::from_iter(self.core.view().documents().values().nodes().map(NodeName::as_str)).join(" ")
    }
}

fn report(done: Result<Done, Refusal>) -> ImportReport {
    *done.expect("it is accepted").import.expect("a report")
}

fn outcome(done: Result<Done, Refusal>) -> Outcome {
    done.err().map(|refusal| refusal.code)
}

#[test]
fn a_suspected_secret_stays_visible_only_where_it_is_already_stored_in_clear() {
    let mut bench = Bench::with_racks();
    let file = "collective: 1\nnot-secret: custom.api_token\nnodes: {n1: {custom.api_token: public}}\n";
    bench.import(ADMIN, file, json!({})).expect("valid");
    for (rows, expected) in [("n1,public", ""), ("n1,public\nn2,hush", "custom.nodesecret.api_token=hush")] {
        let mut found = read(&format!("name,api_token\n{rows}"));
        let visible = found.remove_visible_secrets(bench.core.view().documents().values());
        let values = found.assignments.values().flatten().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(Vec::from_iter(values).join(" "), expected);
        assert_eq!(visible.is_empty(), !expected.is_empty(), "{found:?}");
    }
}

#[test]
fn an_import_that_replaces_many_values_says_how_to_list_them() {
    let mut bench = Bench::new();
    bench.prepare(&["define n[1-11] custom.a=old"]);
    for dry_run in [true, false] {
        let inventory = Box::new(read("name,custom.a\nn[1-11],new"));
        let notes =
            json!(bench.send(ADMIN, Request::from(internal::ImportParsed { inventory, dry_run })).expect("valid"))
                .to_string();
        assert!(notes.contains("and 1 more"), "{notes}");
        assert_eq!(notes.contains("to list all previous values"), !dry_run, "{notes}");
    }
}

/// Imports a Confluent dump with n1 and n2 in rack1, n3 in rack2, and the member as a node. Returns the notes.
fn import_dump(bench: &mut Bench, rack1: &str, n2: &str, adjust: fn(&mut Inventory)) -> String {
    let dump = json!({
        "nodegroups": {"everything": {}, "servers": {}, "rack1": {CANDIDATES: {"value": rack1}}, "rack2": {}},
        "nodes": {
            "mgt1": {"groups": ["servers"]},
            "n1": {"groups": ["rack1"]},
            "n2": {"groups": ["rack1"], CANDIDATES: {"value": n2}},
            "n3": {"groups": ["rack2"]},
        },
    });
    let mut inventory = collective_inventory::parse(FileFormat::Confluent, &dump.to_string()).expect("a dump");
    adjust(&mut inventory);
    let request = Request::from(internal::ImportParsed { inventory: Box::new(inventory), dry_run: false });
    json!(bench.send(ADMIN, request).expect("valid")).to_string()
}

fn candidates(bench: &Bench) -> [Option<&str>; 3] {
    let rack1 = Entity::Group("rack1".parse().expect("a name"));
    let of_group = bench.core.view().documents().get(&rack1, CANDIDATES);
    [of_group, bench.value("n1", CANDIDATES), bench.value("n2", CANDIDATES)]
}

#[test]
fn candidates_of_a_dump_that_select_no_member_are_skipped_and_the_stored_ones_stay() {
    let mut bench = Bench::new();
    assert!(import_dump(&mut bench, "cf1", "cf1", |_| {}).contains("no member may manage n"));

    // A real collective begins with this value.
    bench.prepare(&["set-group everything collective.managercandidates=everything"]);
    let notes = import_dump(&mut bench, "cf1,cf2", "cf[1-3]", |_| {});
    assert_eq!(candidates(&bench), [None; 3]);
    assert!(notes.contains("cf1,cf2 is skipped, because it selects no member; any member may manage n1"), "{notes}");
    assert!(notes.contains("cf[1-3] is skipped, because it selects no member; any member may manage n2"), "{notes}");

    bench.prepare(&["set n[1-2] collective.managercandidates=mgt1"]);
    let prune = |inventory: &mut Inventory| {
        inventory.regroup = true;
        inventory.scope.attributes.insert(CANDIDATES.to_owned());
    };
    let notes = import_dump(&mut bench, "cf1,cf2", "rack2", prune);
    assert_eq!(candidates(&bench), [None, Some("mgt1"), Some("mgt1")]);
    assert!(notes.contains("mgt1 may manage n1") && notes.contains("mgt1 may manage n2"), "{notes}");
}

#[test]
fn candidates_that_select_a_member_are_imported_and_so_are_all_of_a_backup() {
    let mut bench = Bench::new();
    let notes = import_dump(&mut bench, "servers", "cf1,mgt1", |_| {});
    assert_eq!(candidates(&bench), [Some("mgt1"), None, Some("cf1,mgt1")]);
    assert!(!notes.contains("skipped"), "{notes}");

    import_dump(&mut bench, "servers", "", |_| {});
    assert_eq!(bench.value("n2", CANDIDATES), Some(""));

    import_dump(&mut bench, "cf1", "cf2", |inventory| inventory.replace = Replace::All);
    assert_eq!(candidates(&bench), [Some("cf1"), None, Some("cf2")]);
}
