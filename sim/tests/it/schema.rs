//! Tests that the simulator's JSON output matches its JSON Schema.

use serde_json::Value;

fn sim(arguments: &[&str]) -> String {
    String::from_utf8(super::sim(arguments).stdout).expect("UTF-8")
}

fn schema(of: &str) -> Value {
    serde_json::from_str(&sim(&["schema", of])).expect("JSON")
}

/// Returns whether a value has the fields and types of a schema. Limits and formats are not checked.
fn fits(root: &Value, schema: &Value, value: &Value) -> bool {
    let list = |word: &str| schema[word].as_array().into_iter().flatten();
    let is_of = |kind: &Value| match kind.as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("integer") => value.is_u64() || value.is_i64(),
        Some("number") => value.is_number(),
        Some("boolean") => value.is_boolean(),
        _ => kind == "null" && value.is_null(),
    };
    let referred = schema["$ref"].as_str().map(|place| root.pointer(&place[1..]).expect("a definition"));
    let fields = schema["properties"].as_object().into_iter().flatten();
    let choices = list("oneOf").filter(|choice| fits(root, choice, value)).count();
    referred.is_none_or(|schema| fits(root, schema, value))
        && (schema["type"].is_null() || is_of(&schema["type"]) || list("type").any(is_of))
        && (schema["const"].is_null() || schema["const"] == *value)
        && list("required").all(|field| value.get(field.as_str().unwrap_or_default()).is_some())
        && fields.into_iter().all(|(name, schema)| value.get(name).is_none_or(|value| fits(root, schema, value)))
        && value.as_array().into_iter().flatten().all(|item| fits(root, &schema["items"], item))
        && (schema["oneOf"].is_null() || choices == 1)
}

#[test]
fn reports_and_sweeps_match_their_schemas() {
    let run: &[&str] = &["run", "split-minority", "-o", "json"];
    let sweep: &[&str] = &["sweep", "healthy-three", "--seeds", "0..2", "-o", "json"];
    for (name, arguments) in [("report", run), ("sweep", sweep)] {
        let (schema, printed) = (schema(name), sim(arguments));
        let mut printed: Value = serde_json::from_str(&printed).expect("JSON");
        assert!(fits(&schema, &schema, &printed), "{name}: {printed}");
        // A missing field and a wrong type are both detected.
        printed["exit"] = Value::from("0");
        assert!(!fits(&schema, &schema, &printed), "{name}");
        printed.as_object_mut().expect("an object").remove("exit");
        assert!(!fits(&schema, &schema, &printed), "{name}");
    }
}

#[test]
#[ignore = "second tier"]
fn heavy_every_line_of_a_trace_matches_its_schema() {
    let schema = schema("trace");
    let trace = sim(&["run", "actions-under-split", "-o", "jsonl"]);
    assert!(trace.lines().count() > 100);
    for line in trace.lines() {
        let value = serde_json::from_str(line).expect("JSON");
        assert!(fits(&schema, &schema, &value), "{line}");
    }
    assert!(!fits(&schema, &schema, &serde_json::json!({"t": 1.0, "is": "asleep"})));
}
