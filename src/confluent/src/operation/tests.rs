//! Tests of the parsing of requests.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

use super::*;

fn parse(verb: Verb, path: &str, parameters: &Value) -> Result<Operation, Error> {
    let parameters = Parameters(parameters.as_object().cloned().unwrap_or_default());
    Operation::parse(verb, &segments(path).collect::<Vec<_>>(), parameters)
}

fn status(verb: Verb, path: &str, parameters: &Value) -> u16 {
    parse(verb, path, parameters).map_or_else(|error| error.status.as_u16(), |_| 200)
}

#[test]
fn every_listed_child_exists() {
    let mut paths = ["/", "/nodes/n1/", "/noderange/n1-n2/", "/nodegroups/rack1/"].map(str::to_owned).to_vec();
    let mut visited = 0;
    while let Some(path) = paths.pop() {
        visited += 1;
        match parse(Verb::Read, &path, &Value::Null) {
            Ok(
                Operation::List(children)
                | Operation::Nodes(_, NodeOperation::List(children))
                | Operation::Group(_, GroupOperation::List(children)),
            ) => {
                assert!(path.ends_with('/'), "{path} is a collection");
                paths.extend(children.iter().map(|child| format!("{path}{child}")));
            }
            Ok(_) => {}
            Err(error) => assert_eq!(error, unsupported(Verb::Read), "{path}"),
        }
    }
    assert!(visited > 50, "{visited}");
}

#[test]
fn other_paths_are_not_found_with_any_verb() {
    for path in [
        "/users/",
        "/deployment/profiles/",
        "/nodes//",
        "/nodes/n1,n2/power/state",
        "/nodes/n1/console/session",
        "/nodes/n1/attributes/check",
        "/nodes/n1/power/inlets/all",
        "/nodes/n1/power/state/x",
        "/nodes/n1/nodes/",
        "/noderange/n1/sensors/hardware/leds/all",
        "/noderange/n1/sensors/hardware/normalized/all",
        "/nodegroups/a,b",
        "/nodegroups/rack1/power/state",
    ] {
        for verb in [Verb::Read, Verb::Write, Verb::Delete] {
            assert_eq!(status(verb, path, &json!({"state": "off"})), 404, "{verb:?} {path}");
        }
    }
}

#[test]
fn only_nodes_and_groups_can_be_deleted() {
    for path in ["/nodes/n1", "/nodes/n1/", "/noderange/n1-n2", "/nodegroups/rack1/"] {
        assert_eq!(status(Verb::Delete, path, &Value::Null), 200, "{path}");
    }
    for path in ["/", "/nodes/", "/noderange/", "/noderange/n1/nodes/", "/nodes/n1/attributes/", "/nodes/n1/identify"] {
        assert_eq!(status(Verb::Delete, path, &Value::Null), 400, "{path}");
    }
}

#[test]
fn each_form_of_a_value_becomes_an_assignment() {
    let changes =
        |key: &str, value: &Value| match parse(Verb::Write, "/nodes/n1/attributes/all", &json!({ key: value })) {
            Ok(Operation::Nodes(_, NodeOperation::WriteAttributes(_, changes))) => {
                Some([changes.assignments, changes.clear].concat().join(" "))
            }
            _ => None,
        };
    for (key, value, expected) in [
        ("bmc", json!("10.0.0.{n1}"), Some("hardwaremanagement.manager=10.0.0.{n1}")),
        ("location.u", json!(7), Some("location.u:=7")),
        ("location.u", json!({"expression": "{n1}", "value": "1"}), Some("location.u={n1}")),
        ("info.note", json!({"value": "{n1}"}), Some("info.note:={n1}")),
        ("net.bootable", json!(true), Some("net.bootable:=true")),
        ("groups", json!(["a", "b"]), Some("groups:=a,b")),
        ("groups", json!({"prepend": "a"}), Some("groups,=a")),
        ("groups", json!({"remove": "a"}), Some("groups^=a")),
        ("net.*", Value::Null, Some("net.*")),
        ("groups", json!([1]), None),
        ("bmcpass", json!({"isset": true}), None),
        ("groups^", json!("a"), None),
        ("groups-", json!("a"), None),
        ("custom.a=b", json!("c"), None),
    ] {
        assert_eq!(changes(key, &value).as_deref(), expected, "{key}: {value}");
    }
}

#[test]
fn invalid_parameters_are_refused_and_limits_are_exact() {
    let attributes = |count: usize| (0..count).map(|number| (format!("custom.a{number}"), "x")).collect::<Value>();
    for (path, parameters, expected) in [
        ("/nodes/", json!({"name": "n1"}), 200),
        ("/nodes/", json!({"name": "n1-n4"}), 400),
        ("/nodes/", json!({"name": "n[1-4]"}), 400),
        ("/nodes/", json!({}), 400),
        ("/nodegroups/", json!({"name": "all"}), 200),
        ("/nodegroups/", json!({"name": "r1-r2"}), 400),
        ("/nodes/n1/power/state", json!({"state": "reboot"}), 400),
        ("/nodes/n1/boot/nextdevice", json!({"nextdevice": "hd", "persistent": "True"}), 200),
        ("/nodes/n1/boot/nextdevice", json!({"nextdevice": "hd", "persistent": "often"}), 400),
        ("/nodes/n1/boot/nextdevice", json!({"nextdevice": "hd", "bootmode": "fast"}), 400),
        ("/nodes/n1/attributes/current", attributes(0), 400),
        ("/nodes/n1/attributes/current", attributes(1_000), 200),
        ("/nodes/n1/attributes/current", attributes(1_001), 400),
        ("/nodes/n1/attributes/expression", json!({"expression": "x".repeat(TEMPLATE_BYTES_MAX)}), 200),
        ("/nodes/n1/attributes/expression", json!({"expression": "x".repeat(TEMPLATE_BYTES_MAX + 1)}), 413),
    ] {
        assert_eq!(status(Verb::Write, path, &parameters), expected, "{path} {}", excerpt(&parameters.to_string()));
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn no_path_or_frame_causes_a_panic(
        path in "(/(nodes|noderange|nodegroups|n1|attributes|all|sensors|hardware|power|state|%.{0,2}|.{0,3})){0,12}",
        parameters in r#"\{"(name|state|groups|.{0,3})":(null|"n1"|\[\]|\{"value":1e3\}|.{0,3})\}"#,
        cut in 0_usize..40,
    ) {
        crate::fuzz::requests(format!("{path}\nBasic YTpi\n{parameters}").as_bytes());

        let payload = format!(r#"{{"operation":"create","path":{},"parameters":{parameters}}}"#, json!(path));
        let frame = [&((1 << 24) | payload.len() as u32).to_be_bytes(), payload.as_bytes()].concat();
        crate::fuzz::requests(&[&frame, &frame[..cut], &frame].concat());
    }
}
