//! Property tests on generated files: every value is imported or listed as skipped, and `--column` reaches every key.

use collective_nodes::attributes::Owner;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Map, Value, json};

use super::{Inventory, Reading, read_bytes};

/// Keys that mean nothing to the import, and keys that it treats specially.
const KEYS: [&str; 12] =
    ["owner", "extra", "info", "id", "url", "label", "rack", "site", "status", "nics", "custom_fields", "comment"];

/// The shape of a value.
#[derive(Clone, Debug)]
enum Shape {
    Text,
    List(Vec<Shape>),
    Map(Vec<(&'static str, Shape)>),
}

fn fields(values: impl Strategy<Value = Shape>) -> impl Strategy<Value = Vec<(&'static str, Shape)>> {
    proptest::collection::btree_map(proptest::sample::select(&KEYS[..]), values, 1..4).prop_map(Vec::from_iter)
}

fn shape() -> impl Strategy<Value = Shape> {
    Just(Shape::Text).prop_recursive(4, 12, 3, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 1..3).prop_map(Shape::List),
            fields(inner).prop_map(Shape::Map)
        ]
    })
}

/// A generated file. Each of its values is unique, and is noted with its path.
#[derive(Default)]
struct Generated {
    values: Vec<(String, String)>,
}

impl Generated {
    fn text(&mut self, path: &str) -> String {
        let value = format!("v{}w", self.values.len());
        self.values.push((path.to_owned(), value.clone()));
        value
    }

    fn value(&mut self, path: &str, shape: &Shape) -> Value {
        match shape {
            Shape::Text => self.text(path).into(),
            Shape::List(items) => {
                items.iter().enumerate().map(|(at, it)| self.value(&format!("{path}.{at}"), it)).collect()
            }
            Shape::Map(fields) => self.object(&format!("{path}."), fields).into(),
        }
    }

    fn object(&mut self, prefix: &str, fields: &[(&str, Shape)]) -> Map<String, Value> {
        fields.iter().map(|(key, shape)| ((*key).to_owned(), self.value(&format!("{prefix}{key}"), shape))).collect()
    }

    /// Returns the keys with a value each, joined as in a line-based format.
    fn pairs(&mut self, fields: &[(&str, Shape)], sign: &str, separator: &str) -> String {
        fields.iter().map(|(key, _)| format!("{key}{sign}{}", self.text(key))).collect::<Vec<_>>().join(separator)
    }

    /// Returns a file in one of the formats, in which n1 has these fields.
    fn file(&mut self, format: usize, fields: &[(&str, Shape)]) -> String {
        let with = |mut object: Map<String, Value>, known: Value| {
            object.extend(known.as_object().cloned().unwrap_or_default());
            object
        };
        match format {
            0 => json!([with(self.object("", fields), json!({"hostname": "n1", "ip": "192.0.2.1"}))]).to_string(),
            1 => json!({"web": {"hosts": ["n1"]}, "_meta": {"hostvars": {"n1": self.object("", fields)}}}).to_string(),
            2 => json!({"nodeprofiles": {}, "nodes": {"n1": self.object("", fields)}}).to_string(),
            3 => {
                let (spec, metadata) = (self.object("spec.", fields), json!({"name": "n1"}));
                json!({"apiVersion": "v1", "kind": "BareMetalHost", "metadata": metadata, "spec": spec}).to_string()
            }
            4 => format!("NodeName=n1 {}\n", self.pairs(fields, "=", " ")),
            5 => format!("Host n1\n  HostName 192.0.2.1\n  {}\n", self.pairs(fields, " ", "\n  ")),
            6 => format!("[web]\nn1 {}\n", self.pairs(fields, "=", " ")),
            7 => format!("n1:\n    objtype=node\n    {}\n", self.pairs(fields, "=", "\n    ")),
            _ => {
                let (keys, cells): (Vec<_>, Vec<_>) = fields.iter().map(|(key, _)| (*key, self.text(key))).unzip();
                format!("node,{}\nn1,{}\n", keys.join(","), cells.join(","))
            }
        }
    }
}

fn is_accounted_for(inventory: &Inventory, path: &str, value: &str) -> bool {
    let is_imported = inventory.assignments.values().flatten().any(|(_, imported)| imported.contains(value));
    let path = format!("{}.", path.trim_start_matches("custom_fields."));
    let mut skipped = inventory.columns.iter().filter(|column| column.to.is_empty());
    is_imported
        || skipped.any(|column| path.starts_with(&format!("{}.", column.name.trim_start_matches("custom_fields."))))
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_value_is_imported_or_listed_as_skipped(
        format in 0..9_usize,
        fields in fields(shape()),
        around in fields(shape())
    ) {
        let mut generated = Generated::default();
        let mut file = generated.file(format, &fields);
        if format == 0 {
            file = format!(r#"{{"results": {file}, "more": {}}}"#, Value::from(generated.object("more.", &around)));
        }
        let inventory = read_bytes(file.as_bytes(), &Reading::default()).expect(&file);
        for (path, value) in &generated.values {
            // The import may take the other part for the nodes, and skip `results`.
            let paths = [path.clone(), format!("results.{path}")];
            let is_found = paths.iter().any(|path| is_accounted_for(&inventory, path, value));
            prop_assert!(is_found, "{path} is lost in {file}");
        }
    }

    #[test]
    fn a_column_option_reaches_every_path(
        format in 0..9_usize,
        fields in fields(shape()),
        pick in any::<proptest::sample::Index>()
    ) {
        let mut generated = Generated::default();
        let file = generated.file(format, &fields);
        let (path, value) = pick.get(&generated.values);
        let reading = Reading { columns: [(path.clone(), "info.note".to_owned())].into(), ..Reading::default() };
        let inventory = read_bytes(file.as_bytes(), &reading).expect(&file);
        let node = Owner::Node("n1".parse().expect("a name"));
        prop_assert_eq!(inventory.value_of(&node, "info.note"), Some(value.as_str()), "{} in {}", path, file);
    }
}
