//! Tests of reading and writing Collective's own inventory file.

use std::collections::BTreeMap;

use collective_import::Coverage;
use collective_nodes::attributes::{GROUPS, Owner, list_text};
use collective_types::name::{AttributeName, NodeName};
use proptest::prelude::*;

use super::to_yaml;
use crate::testing::{plan_of, read, refusal};
use crate::{FileFormat, parse};

type Nodes = BTreeMap<NodeName, BTreeMap<AttributeName, String>>;

fn values(pairs: &[(&str, &str)]) -> BTreeMap<AttributeName, String> {
    pairs.iter().map(|(name, value)| (name.parse().expect("a name"), (*value).to_owned())).collect()
}

fn read_nodes(text: &str) -> Nodes {
    let inventory = parse(FileFormat::Yaml, text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let mut nodes = Nodes::new();
    for (node, groups) in &inventory.nodes {
        let own = inventory.assignments.get(&Owner::Node(node.clone())).cloned().unwrap_or_default();
        let groups = list_text(groups).map(|list| (GROUPS.parse().expect("a name"), list));
        nodes.insert(node.clone(), own.into_iter().chain(groups).collect());
    }
    nodes
}

#[test]
fn a_single_node_overrides_its_ranges_wherever_it_stands() {
    let text = "# The hall.\nnodes:\n  n2: {location.u: 7, groups: gpu}\n  n[1-2]:\n    groups: [rack1]\n    \
        location.u: 1\n  n1-n4:\ncollective: 1 # the version\ngroups:\n  rack1:\n    bmc: 10.0.1.{n1}\n    \
        dns.servers: [10.0.0.1, 10.0.0.2]\n  gpu:\n  odd: {noderange: n1}\n";
    assert_eq!(
        read(text),
        [
            "group gpu:",
            "group odd: noderange=n1",
            "group rack1: dns.servers=10.0.0.1,10.0.0.2 hardwaremanagement.manager=10.0.1.{n1}",
            "node n1 [rack1]: location.u=1",
            "node n1-n4:",
            "node n2 [gpu,rack1]: location.u=7",
        ]
    );
}

#[test]
fn the_groups_of_a_narrower_range_come_first_in_any_order_of_the_keys() {
    let mut lines =
        ["n[1-9]: {groups: wide}", "n[2-3]: {groups: b}", "n[1-2]: {groups: a}", "n2: {groups: own}"].to_vec();
    for round in 0..8 {
        lines.rotate_left(1);
        if round == 4 {
            lines.reverse();
        }
        let text = format!("collective: 1\ngroups: {{a: , b: , own: , wide: }}\nnodes:\n  {}\n", lines.join("\n  "));
        assert!(read(&text).contains(&"node n2 [own,a,b,wide]:".to_owned()), "{text}");
    }
}

#[test]
fn anchors_below_an_extension_key_are_merged_with_the_precedence_of_yaml() {
    let text = "x-defaults:\n  - &a {custom.a: a, custom.b: a}\n  - &b {custom.b: b, custom.c: !!str 3}\n\
        collective: 1\nnodes:\n  n1:\n    !!merge <<: [*a, *b]\n    custom.a: own\n";
    assert_eq!(read(text), ["node n1: custom.a=own custom.b=a custom.c=3"]);
    assert!(parse(FileFormat::Yaml, text).is_ok());
    assert_eq!(read("{collective: 1, nodes: {n1: {location.u: 3}}}"), ["node n1: location.u=3"]);

    for repeated in ["n1: {<<: {custom.a: 1}, <<: {custom.a: 2}}", "n1: {<<: {custom.a: 1, custom.a: 2}}"] {
        let error = parse(FileFormat::Yaml, &format!("collective: 1\nnodes:\n  {repeated}\n")).expect_err(repeated);
        assert!(error.to_string().contains("appears twice"), "{error}");
    }
}

#[test]
fn only_a_single_word_makes_a_line_of_an_export_longer_than_80_columns() {
    let (word, list) = ("x".repeat(90), Vec::from_iter((0..30).map(|number| format!("rack{number}"))));
    let groups = list.iter().map(|name| (name.parse().expect("a name"), values(&[]))).collect();
    let own = values(&[(GROUPS, &list.join(",")), ("custom.a", &word), ("custom.b", &"x ".repeat(35))]);
    let nodes = Nodes::from([("n1".parse().expect("a name"), own)]);

    let text = to_yaml(Some(&word), &groups, &nodes);

    assert!(text.lines().all(|line| line.len() <= 80 || !line.trim().contains(' ')), "{text}");
    assert_eq!(read_nodes(&text), nodes);
}

#[test]
fn strings_stay_strings() {
    let text = "collective: 1\nnodes:\n  n1:\n    custom.a: 010\n    custom.b: no\n    custom.c: 1:30\n    \
        custom.d: 1.10\n    custom.e: \"\"\n";
    assert_eq!(read(text), ["node n1: custom.a=010 custom.b=no custom.c=1:30 custom.d=1.10 custom.e="]);
}

#[test]
fn a_mistake_is_reported_with_its_line_and_the_rest_is_read() {
    let head = "collective: 1\ngroups:\n  odd: {noderange: n1}\nnodes:\n  n[1-2]:\n    location.u: 1\n";
    for (tail, expected) in [
        ("    location.rak: r1\n", "did you mean location.rack?"),
        ("    location.u: 2\n", "appears twice"),
        ("    net.hwaddr: 02:00\n", "is not a MAC address"),
        ("    bmc: 10.0.0.{n1+}\n", "is not a valid expression"),
        ("    location.row: {n1}\n", "put an expression in quotes"),
        ("    location.row:\n", "the value is missing"),
        ("    bmc: https://admin:hush@10.0.0.1\n", "contains a user name"),
        ("    bmcpass: hush\n", "secrets stay outside the file"),
        ("    custom.vpn_password: hush\n", "looks like a secret"),
        ("    groups: [rakc1]\n", "defines no group \"rakc1\""),
        ("    groups: [odd]\n", "decides its nodes"),
        ("    noderange: n1\n", "only groups"),
        ("  n 3:\n    location.u: 3\n", "\"n 3\""),
        ("  n[2-3]: {location.u: 2}\n", "another range gives n2 a different location.u"),
        ("    <<: common\n", "only maps can be merged"),
        ("    <<: [{location.row: 1}, common]\n", "only maps can be merged"),
        ("    info.note: !include note.txt\n", "unknown tag !include"),
        ("    dns.servers: [10.0.0.1, !env DNS]\n", "unknown tag !env"),
        ("    !key info.note: a\n", "unknown tag !key"),
        ("  n3: !node {location.u: 3}\n", "unknown tag !node"),
        ("    net.mtu: jumbo\n", "must be an MTU"),
        ("    net.vlan_id: 5000\n", "must be a VLAN ID"),
        ("  n3: 10.0.0.3\n", "expected NAME: VALUE"),
        ("node:\n  n3: {}\n", "unknown key \"node\""),
        ("rights:\n  ann: all\n", "stay outside the file"),
    ] {
        let inventory = plan_of(format!("{head}{tail}").as_bytes()).expect(tail);
        let [dropped] = &inventory.dropped[..] else { panic!("{tail}: {:?}", inventory.dropped) };
        assert!(dropped.starts_with("line 7: ") && dropped.contains(expected), "{tail}: {dropped}");
        assert!(inventory.has_dropped_rows && !dropped.contains("hush"), "{tail}");
        assert_eq!(inventory.value_of(&Owner::Node("n2".parse().expect("a name")), "location.u"), Some("1"));
    }
}

#[test]
fn mistakes_are_listed_in_the_order_of_their_lines() {
    let text = "collective: 1\nnodes:\n  n1: {a: 1}\n  n[2-3]: {b: 1}\n\n\n\n\ngroups:\n  g: {c: 1}\n";
    let dropped = plan_of(text.as_bytes()).expect("valid nodes").dropped;
    let places: Vec<_> = dropped.iter().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(places, ["line 3", "line 4", "line 10"]);
}

#[test]
fn an_export_lists_the_values_that_only_look_like_secrets() {
    let nodes = Nodes::from([("n1".parse().expect("a name"), values(&[("custom.token", "abc")]))]);
    let text = to_yaml(None, &BTreeMap::new(), &nodes);
    assert!(text.starts_with("---\ncollective: 1\nnot-secret: [custom.token]\n"), "{text}");
    assert_eq!(read_nodes(&text), nodes);
}

#[test]
fn only_a_known_version_and_a_valid_noderange_are_read() {
    assert!(refusal("nodes: {n1: {}}\ncollective: 2\n").starts_with("line 2: unknown version"));
    assert!(refusal("collective: 1\nnoderange: n[1\nnodes: {n1: {}}\n").starts_with("line 2: invalid noderange"));
    assert!(refusal("collective: 1\nnodes: {n1: {}}\n---\nnodes: {n2: {}}\n").contains("one YAML document"));
    for mark in ["colective: 1", "Collective: 1", "collective: l"] {
        assert!(refusal(&format!("{mark}\nnodes:\n  n1: {{}}\n")).starts_with("line 1: unknown mark"), "{mark}");
    }
    assert_eq!(read(r#"{"collective": 1, "nodes": {"n1": {"location.u": 3}}}"#), ["node n1: location.u=3"]);
    assert_eq!(read("collective: n[1-2]\n")[0], "group collective:");

    let coverage = |noderange| parse(FileFormat::Yaml, &to_yaml(noderange, &BTreeMap::new(), &Nodes::new()));
    assert_eq!(coverage(None).expect("valid").coverage, Coverage::Everything);
    assert_eq!(coverage(Some("@a,-n1")).expect("valid").coverage, Coverage::Noderange("@a,-n1".to_owned()));
}

#[test]
fn a_regular_site_of_600_nodes_fits_on_two_screens() {
    let mut groups = BTreeMap::from([("compute".parse().expect("a name"), values(&[("bmc", "10.0.{n1}.{n2}")]))]);
    let mut nodes = Nodes::new();
    for rack in (1..=15).map(|rack| format!("r{rack:02}")) {
        groups.insert(rack.parse().expect("a name"), values(&[("location.rack", &rack)]));
        for unit in 1..=40 {
            let name = format!("{rack}n{unit:02}");
            let (list, unit) = (format!("{rack},compute"), unit.to_string());
            let own = values(&[(GROUPS, &list), ("location.u", &unit), ("id.serial", &name), ("custom.x", "no")]);
            nodes.insert(name.parse().expect("a name"), own);
        }
    }

    let text = to_yaml(None, &groups, &nodes);

    assert!(text.lines().filter(|line| !line.contains("id.serial")).count() < 80, "{text}");
    let expected = "nodes:\n  r[01-15]n[01-40]: {custom.x: \"no\"}\n  r01n[01-40]: {groups: [r01, compute]}\n  \
        r[01-15]n01: {location.u: \"1\"}\n  r01n01: {id.serial: r01n01}\n";
    assert!(text.contains(expected), "{text}");
    assert_eq!(read_nodes(&text), nodes);
}

proptest! {
    #[test]
    fn any_names_and_values_are_read_as_they_were_written(
        rows in prop::collection::vec(("(n|r[01]n|a-|null|n1-n|0)[0-9]{0,2}(-[a1]|\\.a)?", 0..4_usize), 0..40),
        texts in prop::collection::vec("\\PC{0,12}|[ \n\t\u{a0}\u{2028}\"'#:~,{}\\\\a]{0,6}|null|No|1e3", 3),
    ) {
        let mut nodes = Nodes::new();
        for (name, choice) in &rows {
            let own = texts.get(*choice).map(|text| values(&[("custom.a", text)]));
            nodes.extend(NodeName::new(name).ok().map(|node| (node, own.unwrap_or_default())));
        }
        prop_assert_eq!(read_nodes(&to_yaml(None, &BTreeMap::new(), &nodes)), nodes);
    }
}
