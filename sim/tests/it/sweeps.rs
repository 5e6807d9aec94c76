//! Tests that a sweep reports the verdicts and outages that its seeds have when they are run one by one.

use serde_json::{Value, json};

use super::sim;

/// A shop with one member is partitioned from the head office, and keeps writing.
const SHOP: &str = "mesh.members = ['hq', 'shop']\nmesh.nonvoting = 'shop'\n\
    mesh.sites = [{ name = 'shop', members = 'shop', nodes = 's1' }]\n\
    mesh.pools = [{ nodes = 's1', candidates = 'shop' }]\nworkload.for = '8s'\n\
    [[fault]]\nat = '0s'\nforever = true\nisolate = 'shop'\n";
const STOLEN: &str = "[[fault]]\nat = '7s'\nforever = true\npower = 'shop'\ndisk = 'wiped'\n";
/// Two voters are partitioned from each other for a while.
const PAIR: &str = "mesh.members = 2\nmesh.nodes = 1\nworkload = { for = '1s', every = '0s' }\n\
    fault = [{ at = '1s', for = '6s', isolate = 'm1' }]";

/// Runs a command on a scenario that must not fail, and returns what it prints.
fn printed(command: &str, scenario: &str, arguments: &[&str]) -> String {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("my design.toml");
    std::fs::write(&file, scenario).expect("a file");
    let output = sim(&[&[command, &file.display().to_string()], arguments].concat());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    String::from_utf8_lossy(&output.stdout).replace(&directory.path().display().to_string(), "DIR")
}

fn json_of(command: &str, scenario: &str, arguments: &[&str]) -> Value {
    serde_json::from_str(&printed(command, scenario, &[arguments, &["-o", "json"]].concat())).expect("JSON")
}

#[test]
fn a_sweep_counts_the_seeds_that_lose_writes_and_names_the_worst() {
    let stolen = format!("{SHOP}{STOLEN}");
    let sweep = json_of("sweep", &stolen, &["--seeds", "1..4"]);
    assert_eq!(sweep["verdicts"], json!({ "lost": 3 }));
    let reports = sweep["reports"].as_array().expect("the reports");
    let worst = reports.iter().rev().max_by_key(|report| report["writes"]["lost"]["disks"].as_u64()).expect("a report");
    assert_eq!(sweep["worst_seed"], worst["seed"]);

    let text = printed("sweep", &stolen, &["--seeds", "2..3"]);
    assert!(text.contains("\nseeds by verdict: 1 LOST\n"), "{text}");
    assert!(text.contains("\nworst seed: collective-sim run 'DIR/my design.toml' --seed 2\n"), "{text}");

    assert_eq!(json_of("sweep", SHOP, &["--seeds", "1..2"])["verdicts"], json!({ "safe": 1 }));
}

#[test]
fn a_sweep_with_probes_measures_the_same_outages_as_a_run() {
    let run = json_of("run", PAIR, &["--seed", "1"]);
    let sweep = json_of("sweep", PAIR, &["--seeds", "1..2", "--probe"]);
    assert_eq!(sweep["reports"][0], run);
    assert_eq!(sweep["verdicts"], json!({ "outage": 1, "safe": 1 }));

    let seconds = sweep["write_outages"]["longest"]["seconds"].as_u64().expect("a number");
    assert!((6..=8).contains(&seconds), "{seconds}");
    let summary = run["availability"]["summary"][0]["text"].as_str().expect("a text");
    assert!(summary.starts_with(&format!("Nobody could write for {seconds} s")), "{summary}");

    let unprobed = json_of("sweep", PAIR, &["--seeds", "1..2"]);
    assert_eq!((&unprobed["reports"][0]["hash"], &unprobed["write_outages"]), (&run["hash"], &Value::Null));
}
