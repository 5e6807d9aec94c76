//! The data model that all export formats share, and the simple formats, such as CSV and Prometheus targets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use collective_inventory::is_no_value;
use collective_nodes::attributes::GROUPS;
use collective_nodes::attributes::derived::may_be_derived;
use collective_nodes::expression::Expression;
use collective_nodes::schema;
use collective_types::name::MemberName;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value as Json, json};
use smol_str::SmolStr;

/// The nodes and groups of an export.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    pub(crate) groups: BTreeMap<String, Group>,
    /// In natural order.
    pub(crate) nodes: Vec<Node>,
    /// The members, if the format needs them.
    pub(crate) members: BTreeSet<MemberName>,
    /// Whether these nodes and groups have secrets that were left out.
    pub(crate) omits_secrets: bool,
}

/// A group.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// Its attributes, as they were typed.
    pub(crate) attributes: BTreeMap<String, String>,
    /// The nodes in it, among those that are exported.
    pub(crate) nodes: Vec<String>,
}

/// A node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    /// In order of precedence, without `everything`.
    pub(crate) groups: Vec<String>,
    /// Ordered by the bytes of their names.
    pub(crate) attributes: Vec<NodeValue>,
}

impl Node {
    pub(crate) fn new(name: String, groups: Vec<String>, mut attributes: Vec<NodeValue>) -> Self {
        attributes.sort_unstable_by(|one, other| one.name().cmp(other.name()));
        Self { name, groups, attributes }
    }

    /// Returns the effective value of an attribute.
    pub(crate) fn value(&self, attribute: &str) -> Option<&str> {
        let place = self.attributes.binary_search_by(|held| held.name().as_str().cmp(attribute)).ok()?;
        self.attributes[place].value.as_deref()
    }
}

/// An attribute value of a node, own or inherited. An export may have millions of them, so it is small.
#[derive(Clone, Debug)]
pub(crate) struct NodeValue {
    origin: Arc<Origin>,
    /// The value for this node; none if its expression has no value.
    pub(crate) value: Option<SmolStr>,
}

/// What the values of many nodes have in common.
#[derive(Debug)]
struct Origin {
    name: SmolStr,
    expression: Option<SmolStr>,
    from: Option<SmolStr>,
}

impl NodeValue {
    pub(crate) fn new(name: &str, value: Option<&str>, expression: Option<&str>, from: Option<&str>) -> Self {
        let origin = Origin { name: name.into(), expression: expression.map(Into::into), from: from.map(Into::into) };
        Self { origin: Arc::new(origin), value: value.map(Into::into) }
    }

    /// Returns a value with the same origin. It shares the text too, if that is equal.
    pub(crate) fn with_value(&self, value: Option<&str>) -> Self {
        let value = if self.value.as_deref() == value { self.value.clone() } else { value.map(Into::into) };
        Self { origin: Arc::clone(&self.origin), value }
    }

    /// Returns the name of the attribute.
    pub(crate) fn name(&self) -> &SmolStr {
        &self.origin.name
    }

    pub(crate) fn expression(&self) -> Option<&str> {
        self.origin.expression.as_deref()
    }

    /// Returns the value as it was typed.
    pub(crate) fn typed(&self) -> &str {
        self.expression().or(self.value.as_deref()).unwrap_or_default()
    }

    /// Returns the group that it comes from, if it is not the node's own.
    pub(crate) fn from(&self) -> Option<&str> {
        self.origin.from.as_deref()
    }
}

/// A part of a JSON document. As a tree, the entries of all nodes would take ten times the memory of their text.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Document {
    Tree(Json),
    Object(BTreeMap<String, Self>),
    List(Vec<Self>),
    Text(Box<RawValue>),
}

impl Document {
    pub(super) fn object<'a>(entries: impl IntoIterator<Item = (&'a str, Self)>) -> Self {
        Self::Object(entries.into_iter().map(|(key, part)| (key.to_owned(), part)).collect())
    }

    /// Formats a value for its place within `depth` objects or lists.
    pub(super) fn formatted(value: &impl Serialize, depth: usize) -> Self {
        // Line breaks within strings are escaped.
        let text = pretty(value).trim_end().replace('\n', &["\n", &"  ".repeat(depth)].concat());
        Self::Text(RawValue::from_string(text).expect("indented JSON is valid"))
    }
}

/// Creates Prometheus file-based discovery targets for a BMC exporter. Nodes without a BMC address are omitted.
pub(crate) fn prometheus(fleet: &Fleet, managers: &BTreeMap<String, String>) -> String {
    let target = |node: &Node| {
        let address = node.value(schema::CONTROLLER)?;
        let address = schema::address::without_url(address).split('/').next().filter(|address| !address.is_empty())?;
        let manager = managers.get(&node.name).map_or("", String::as_str);
        let labels = json!({ "node": node.name, "manager": manager, "groups": node.groups.join(",") });
        Some(Document::formatted(&json!({ "targets": [address], "labels": labels }), 1))
    };
    pretty(&Document::List(fleet.nodes.iter().filter_map(target).collect()))
}

/// Creates a table with one row for each node and its present values.
pub(crate) fn csv(fleet: &Fleet) -> String {
    let mut names = BTreeSet::new();
    for nodes in fleet.nodes.chunk_by(|one, next| names_of(one).eq(names_of(next))) {
        names.extend(names_of(&nodes[0]));
    }
    let mut writer = csv::Writer::from_writer(Vec::new());
    // Writing into memory cannot fail.
    let _ = writer.write_record(["node", GROUPS].into_iter().chain(names.iter().copied()));

    // Each column has its last value and the cell for it, because most values repeat the one above.
    let mut columns: Vec<_> = names.into_iter().map(|name| (name, "", cell(String::new()))).collect();
    for node in &fleet.nodes {
        let mut attributes = node.attributes.iter().peekable();
        for (name, above, text) in &mut columns {
            let held = attributes.next_if(|held| held.name().as_str() == *name);
            let value = held.and_then(|held| held.value.as_deref()).unwrap_or_default();
            if value != *above {
                *text = cell(if may_be_derived(name) { Expression::literal(value.into()) } else { value.into() });
                *above = value;
            }
        }
        let first = [cell(node.name.clone()), cell(node.groups.join(","))];
        let _ = writer.write_record(first.iter().chain(columns.iter().map(|(_, _, text)| text)));
    }
    String::from_utf8(writer.into_inner().unwrap_or_default()).unwrap_or_default()
}

fn names_of(node: &Node) -> impl Iterator<Item = &str> {
    node.attributes.iter().map(|held| held.name().as_str())
}

/// Formats a value so that a spreadsheet shows it unchanged. Spreadsheets evaluate formulas, turn `1-2` into a date,
/// and remove zeros and blanks.
pub(crate) fn cell(value: String) -> String {
    const FORMULA_SIGNS: [char; 4] = ['=', '+', '-', '@'];
    // Some spreadsheets start another cell at a semicolon or a tab, even within quotes.
    let has_inner_formula = value.split([';', '\t']).skip(1).any(|part| part.starts_with(FORMULA_SIGNS));
    let is_formula = value.starts_with(FORMULA_SIGNS) || value.starts_with(['\t', '\r']) || has_inner_formula;
    let is_other_number = value.parse::<f64>().is_ok_and(|number| value.len() > 15 || number.to_string() != value);
    let is_date =
        value.contains(['-', '/', ':']) && value.bytes().all(|sign| matches!(sign, b'0'..=b'9' | b'-' | b'/' | b':'));
    let has_blanks = value.trim() != value;
    let seems_changed = collective_inventory::is_date(&value) || collective_inventory::is_rounded(&value);
    if is_formula || is_other_number || is_date || seems_changed || has_blanks || is_no_value(&value) {
        let mut formula = "=\"".to_owned();
        for sign in value.replace('"', "\"\"").chars() {
            if FORMULA_SIGNS.contains(&sign) && formula.ends_with([';', '\t']) {
                formula.push_str("\"&\"");
            }
            formula.push(sign);
        }
        formula + "\""
    } else {
        value
    }
}

pub(super) fn pretty(document: &impl Serialize) -> String {
    // Maps with text keys can always be serialized.
    serde_json::to_string_pretty(document).unwrap_or_default() + "\n"
}

/// Nodes and groups for the tests of all formats.
#[cfg(test)]
pub(super) mod testing {
    use collective_api::Import;
    use collective_inventory::{Reading, read};

    use super::*;

    /// A value as it was typed, its result, and the group that it comes from.
    type Stored = (&'static str, &'static str, Option<&'static str>);

    pub(in crate::commands::export) fn held(name: &str, typed: &str, value: &str, from: Option<&str>) -> NodeValue {
        NodeValue::new(name, Some(value), (typed != value).then_some(typed), from)
    }

    /// Two racks, and three nodes of which one is in both; values that need care.
    pub(in crate::commands::export) fn fleet() -> Fleet {
        let texts = |texts: &[(&str, &str)]| -> BTreeMap<String, String> {
            texts.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
        };
        let group = |attributes: &[(&str, &str)], nodes: &[&str]| Group {
            attributes: texts(attributes),
            nodes: nodes.iter().map(|node| (*node).to_owned()).collect(),
        };
        let own = |typed, value| (typed, value, None);
        let of = |group, typed, value| (typed, value, Some(group));
        let node = |name: &str, groups: &[&str], attributes: Vec<(&str, Stored)>| {
            let values = attributes.into_iter().map(|(name, (typed, value, from))| held(name, typed, value, from));
            Node::new(name.to_owned(), groups.iter().map(|group| (*group).to_owned()).collect(), values.collect())
        };
        let address = "192.0.2.{n1}";
        Fleet {
            groups: BTreeMap::from([
                ("big".to_owned(), group(&[("noderange", "n2-n3")], &["n2", "n3"])),
                (
                    "everything".to_owned(),
                    group(&[("collective.failback", "prefer"), ("dns.domain", "example.org")], &[]),
                ),
                ("rack1".to_owned(), group(&[("location.rack", "1-2"), ("net.ipv4_address", address)], &["n1", "n2"])),
                ("rack2".to_owned(), group(&[("location.rack", "r2")], &["n2"])),
            ]),
            nodes: vec![
                node(
                    "n1",
                    &["rack1"],
                    vec![
                        ("custom.braces", own("{{n1}}", "{n1}")),
                        ("custom.formula", own("=1+\"1\"", "=1+\"1\"")),
                        ("custom.inner", own("x;=1+1;@\"&\"", "x;=1+1;@\"&\"")),
                        ("custom.lines", own("a\nb, c", "a\nb, c")),
                        ("custom.zeros", own("007", "007")),
                        ("id.index", own("1", "1")),
                        ("location.rack", of("rack1", "1-2", "1-2")),
                        ("net.eth0.bootable", own("true", "true")),
                        ("net.ipv4_address", of("rack1", address, "192.0.2.1")),
                    ],
                ),
                node(
                    "n2",
                    &["rack2", "rack1"],
                    vec![
                        ("location.rack", of("rack2", "r2", "r2")),
                        ("net.ipv4_address", of("rack1", address, "192.0.2.2")),
                    ],
                ),
                node("n3", &[], vec![("collective.managerpolicy", own("ordered", "ordered"))]),
            ],
            ..Fleet::default()
        }
    }

    /// Imports an export, and returns each value as `owner attribute=value`, and the groups of each node.
    #[track_caller]
    pub(in crate::commands::export) fn read_back(text: &str, file: &str) -> Vec<String> {
        let reading = Reading { file: Some(file.to_owned()), strict: true, ..Reading::default() };
        let import = Import::new(reading, text.to_owned());
        let plan = read(&import).unwrap_or_else(|error| panic!("{error}\n{text}"));
        let groups = plan.nodes.iter().filter(|(_, groups)| !groups.is_empty()).map(|(node, groups)| {
            let names: Vec<&str> = groups.iter().map(|group| group.as_str()).collect();
            format!("node {node} in {}", names.join(","))
        });
        let values = plan
            .assignments
            .iter()
            .flat_map(|(owner, values)| values.iter().map(move |(name, value)| format!("{owner} {name}={value}")));
        let mut lines: Vec<String> = groups.chain(values).collect();
        lines.sort();
        lines
    }

    /// Returns what an import must find in a format that keeps everything.
    pub(in crate::commands::export) fn everything() -> Vec<String> {
        let mut expected = vec![
            "group big noderange=n2-n3".to_owned(),
            "group everything collective.failback=prefer".to_owned(),
            "group everything dns.domain=example.org".to_owned(),
            "group rack1 location.rack=1-2".to_owned(),
            "group rack1 net.ipv4_address=192.0.2.{n1}".to_owned(),
            "group rack2 location.rack=r2".to_owned(),
            "node n1 in rack1".to_owned(),
            "node n2 in rack2,rack1".to_owned(),
        ];
        for node in fleet().nodes {
            let own = node.attributes.iter().filter(|held| held.from().is_none());
            expected.extend(own.map(|held| format!("node {} {}={}", node.name, held.name(), held.typed())));
        }
        expected.sort();
        expected
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{ansible, confluent};
    use super::testing::{everything, fleet, held, read_back};
    use super::*;

    #[test]
    fn a_dump_is_lossless_and_compatible_with_confluent() {
        let text = pretty(&confluent::dump(&fleet(), None).main);
        assert_eq!(read_back(&text, "main.json"), everything());

        let dump: Json = serde_json::from_str(&text).expect("JSON");
        assert_eq!(dump["nodes"]["n3"], json!({"groups": ["everything"]}));
        assert_eq!(dump["nodes"]["n1"]["id.index"], json!({"value": 1}));
        assert_eq!(dump["nodes"]["n1"]["net.eth0.bootable"], json!({"value": true}));
        assert_eq!(dump["nodes"]["n1"]["custom.braces"], json!({"value": "{n1}"}));
        assert_eq!(dump["nodegroups"]["rack1"]["net.ipv4_address"], json!({"expression": "192.0.2.{n1}"}));
        assert_eq!(dump["nodegroups"]["big"], json!({"noderange": {"value": "n2-n3"}, "nodes": []}));
    }

    #[test]
    fn documents_of_formatted_parts_are_indented_like_one_tree() {
        let mut fleet = fleet();
        fleet.nodes.push(Node::new("n4".to_owned(), Vec::new(), vec![held(schema::CONTROLLER, "bmc4", "bmc4", None)]));
        let dump = pretty(&confluent::dump(&fleet, None).main);
        for text in [dump, ansible::ansible(&fleet, false), prometheus(&fleet, &BTreeMap::new())] {
            assert_eq!(text, pretty(&serde_json::from_str::<Json>(&text).expect("JSON")));
            assert!(text.contains("n4"), "{text}");
        }
    }

    #[test]
    fn a_csv_export_has_effective_values_quoted_for_spreadsheets() {
        let text = csv(&fleet());
        assert!(text.contains(r#""=""007""""#) && text.contains(r#""=""1-2""""#), "{text}");
        assert!(!text.contains(",=") && !text.contains(";=") && !text.contains("\n="), "{text}");
        let found = read_back(&text, "nodes.csv");
        for node in fleet().nodes {
            for held in &node.attributes {
                let value = if held.from().is_some() { held.value.as_deref().expect("a value") } else { held.typed() };
                let line = format!("node {} {}={value}", node.name, held.name());
                assert!(found.contains(&line), "{line} in {found:#?}");
            }
        }
        assert!(found.contains(&"node n2 in rack2,rack1".to_owned()), "{found:#?}");
    }
}
