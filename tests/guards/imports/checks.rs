//! What `import --check` needs and reports.

use super::*;

#[test]
fn a_check_needs_only_look_and_compares_secrets_only_with_their_right() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 bmc=10.0.0.1 bmcpass=hush", "grant user:ci look", "grant user:keeper edit,secrets"]);
    let table = |password| format!("node,groups,bmc,bmcpass\nn1,rack1,10.0.0.9,{password}\n");
    let check = json!({"check": true, "prune": true});

    let [right, wrong] = ["hush", "guess"].map(|it| bench.import("ci", &table(it), check.clone()).expect("allowed"));
    assert_eq!(right, wrong);
    assert_eq!(right.changes, ["node n1: hardwaremanagement.manager=10.0.0.9", "node n2: removed"]);
    assert_eq!(report(Ok(right)).secrets_not_compared, 1);

    let found = report(bench.import("keeper", &table("guess"), check.clone()));
    assert_eq!((found.secrets_not_compared, found.differences.len()), (0, 3));
    assert!(!json!(found).to_string().contains("guess"));

    assert_eq!(outcome(bench.import("nobody", &table("hush"), check)), DENIED);
    for keys in [json!({}), json!({"dry_run": true}), json!({"check": true, "replace": "all"})] {
        assert_eq!(outcome(bench.import("ci", "node\nn9\n", keys)), DENIED);
    }
    assert_eq!(bench.node_names(), "n1 n2 n3 n4");
}

#[test]
fn a_check_reports_its_differences_and_their_effects_as_data() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set-group everything bmc=10.0.{location.row}.{n1} location.row=1", "set n4 bmc=10.9.9.9"]);
    let file = "collective: 1\ngroups:\n  everything: {location.row: 2}\nnodes:\n  n1: {location.row: 3}\n";

    let found = json!(report(bench.import(ADMIN, file, json!({"check": true}))));

    let row = |node: Value, group: Value, new| json!({"change": "set", "node": node, "group": group, "attribute": "location.row", "old": "1", "new": new});
    let expected = [row(Value::Null, json!("everything"), "2"), row(json!("n1"), Value::Null, "3")];
    assert_eq!(found["differences"], json!(expected));
    let [bmc, rows] = [&found["effects"][0], &found["effects"][1]];
    assert_eq!((&bmc["attribute"], &bmc["nodes"]), (&json!("hardwaremanagement.manager"), &json!(3)));
    assert_eq!(bmc["examples"][0], json!({"node": "n1", "old": "10.0.1.1", "new": "10.0.3.1"}));
    assert_eq!((&rows["attribute"], &rows["nodes"]), (&json!("location.row"), &json!(3)));
}

#[test]
fn a_preview_shows_the_address_that_a_renamed_node_computes() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set-group rack1 bmc=10.0.0.{n1}", "set n1 id.serial=AB12CD1"]);
    let table = "node,serial\nn9,AB12CD1\n";

    let found = json!(report(bench.import(ADMIN, table, json!({"check": true, "rename": true}))));
    assert_eq!(found["effects"][0]["examples"], json!([{"node": "n1", "old": "10.0.0.1", "new": "10.0.0.9"}]));
    let preview = bench.import(ADMIN, table, json!({"dry_run": true, "rename": true})).expect("valid");
    assert!(preview.warnings().any(|warning| warning.text.contains("to 10.0.0.9")), "{preview:?}");
}

#[test]
fn an_expression_that_gives_a_node_an_invalid_value_is_a_mistake_until_that_node_has_its_own() {
    let mut bench = Bench::with_racks();
    let file = |nodes| format!("collective: 1\ngroups:\n  g: {{bmc: '10.0.0.{{n1}}'}}\nnodes:\n  {nodes}\n");
    let strict = json!({"strict": true});
    for nodes in ["z255: {groups: g}", "z256: {groups: g, bmc: 10.0.1.0}", "login: {groups: g}"] {
        assert!(report(bench.import(ADMIN, &file(nodes), strict.clone())).dropped.is_empty(), "{nodes}");
    }

    let wrong = file("z[300-301]: {groups: g}");
    for keys in [strict.clone(), json!({"strict": true, "check": true})] {
        let refusal = bench.import(ADMIN, &wrong, keys).expect_err("invalid addresses");
        assert!(refusal.code == ErrorCode::BadData && refusal.message.contains("10.0.0.300"), "{refusal:?}");
    }
    assert_eq!(report(bench.import(ADMIN, &wrong, json!({}))).dropped.len(), 1);
    // A mistake that is already stored must not block the next change.
    let changed = file("z[300-301]: {groups: g, location.row: 1}");
    assert!(report(bench.import(ADMIN, &changed, strict)).dropped.is_empty());
}
