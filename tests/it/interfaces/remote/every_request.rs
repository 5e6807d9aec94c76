//! Takes every kind of request through the rules that apply to all of them.
//!
//! The examples are those of the API crate, whose tests keep them complete. A new kind of request is therefore covered
//! here without a new test.

use std::collections::BTreeSet;

use collective_api::{Needs, Request};
use serde_json::{Value, json};

use super::Cluster;
use crate::support::commands::words;
use crate::support::socket_http;
use crate::support::test_member::{PATIENCE, Plan, TestMember, clean, run, three_on_lan, wait_until};

struct Example {
    body: Value,
    request: Request,
    /// All keys that the request may have.
    keys: BTreeSet<String>,
}

impl Example {
    fn with(&self, key: &str, value: Value) -> Value {
        let mut body = self.body.clone();
        body[key] = value;
        body
    }
}

fn examples() -> Vec<Example> {
    let lines = include_str!("../../../../src/api/src/testdata/requests.jsonl").lines();
    let description = collective_api::openapi();
    let mut examples = Vec::new();
    // The effects of one example on the next must not depend on where a new one is added.
    for line in BTreeSet::from_iter(lines) {
        let request: Request = serde_json::from_str(line).expect("a request");
        let content =
            &description["paths"][format!("/v1/requests/{}", request.kind())]["post"]["requestBody"]["content"];
        let pointer = content["application/json"]["schema"]["$ref"].as_str().expect("a reference");
        let properties = description.pointer(&pointer[1..]).expect("a schema")["properties"].as_object();
        let keys = properties.into_iter().flatten().map(|(key, _)| key.clone()).collect();
        examples.push(Example { body: serde_json::from_str(line).expect("JSON"), request, keys });
    }
    let paths = description["paths"].as_object().expect("the routes").keys();
    assert_eq!(examples.len(), paths.filter(|path| path.starts_with("/v1/requests/")).count());
    examples
}

#[derive(Debug)]
struct Reply {
    status: u16,
    body: Value,
}

impl Reply {
    fn exit_code(&self) -> u64 {
        self.body["error"]["exit"].as_u64().unwrap_or(0)
    }
}

/// Sends a text with curl, whose options name the server.
fn send(member: &TestMember, options: &[&str], text: &str) -> Reply {
    let file = member.home().join("request.json");
    std::fs::write(&file, text).expect("our own directory");
    let mut curl = clean("curl");
    curl.args(["-s", "--noproxy", "*", "-w", "%{http_code}", "--data-binary", &format!("@{}", file.display())]);
    let output = run(curl.args(options)).stdout;
    let (body, status) = output.split_at(output.len() - 3);
    Reply { status: status.parse().expect("a status"), body: serde_json::from_str(body).expect("JSON") }
}

/// Sends a text to the admin socket. HTTP/1.0 needs no decoding of chunks, and is far quicker than starting curl.
fn exchange(member: &TestMember, method_and_path: &str, text: &str) -> Reply {
    let response = socket_http::send(&member.socket(), method_and_path, text).expect("the daemon answers");
    Reply { status: response.status, body: response.json() }
}

fn post_text(member: &TestMember, route: &str, text: &str) -> Reply {
    exchange(member, &format!("POST /v1/requests{route}"), text)
}

fn post(member: &TestMember, body: &Value) -> Reply {
    post_text(member, "", &body.to_string())
}

/// Defines what the examples name.
fn define_targets(member: &TestMember) {
    for line in [
        "group define rack1,rack7,g,own",
        "node define n1 groups=rack1,rack7,g bmc=10.0.1.1 bmcpass=hush-1 custom.note=only-in-the-past",
        "attrib n1 custom.note=now",
        "node define m1 groups=own",
        "wait --managed",
    ] {
        member.ok(&words(line));
    }
}

/// Returns everything that users can store.
fn stored(member: &TestMember) -> Vec<Value> {
    let everything = json!({ "nodes": "everything" });
    let requests = [
        json!({ "request": "attributes", "target": everything, "stale": true }),
        json!({ "request": "group-attributes", "stale": true }),
        json!({ "request": "rights" }),
        json!({ "request": "profiles" }),
        json!({ "request": "actions" }),
        json!({ "request": "voters" }),
        json!({ "request": "deployments" }),
    ];
    let mut stored: Vec<_> = requests.iter().map(|request| post(member, request).body).collect();
    stored.push(post(member, &json!({ "request": "machines" })).body["summary"]["reserved"].take());
    for response in stored.iter_mut().filter_map(Value::as_object_mut) {
        response.retain(|key, _| !key.starts_with("stale"));
    }
    stored
}

#[test]
fn no_request_ends_in_an_internal_error() {
    let member = Plan::new("mgt1").wan().start();
    let mut targets =
        Vec::from(["rack1", "rack7", "g"].map(|name| json!({ "request": "define-groups", "groups": name })));
    targets.push(json!({ "request": "define-nodes", "nodes": "n1", "assignments": ["groups=rack1,rack7,g"] }));

    let mut failed = Vec::new();
    for example in examples() {
        // An earlier example may have removed them, and a missing target could be refused before the dispatch.
        for target in &targets {
            let reply = post(&member, target);
            assert!(reply.status == 200 || reply.body["error"]["code"] == "exists", "{}: {reply:?}", example.body);
        }

        // Nothing may reach the network. A preview is planned by the handler of its write.
        let body = match example.request {
            Request::Scan { .. } => example.with("network", json!("invalid")),
            _ if example.request.is_write() && example.body.to_string().contains("10.0.") => {
                json!({ "request": "preview", "question": example.body })
            }
            _ => example.body.clone(),
        };
        if post(&member, &body).body["error"]["code"] == "internal" {
            failed.push(example.request.kind());
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn answers_have_their_data_under_named_keys() {
    let member = Plan::new("mgt1").wan().start();
    for line in ["member retention --audit-log 730d", "member voters --ideal 3 --replace-after 10m"] {
        member.ok(&words(line));
    }

    let retention = json!({
        "schema": "collective.retention/1",
        "history_days": 400,
        "audit_log_days": 730,
        "audit_log_mib": 256,
    });
    assert_eq!(post_text(&member, "/retention", "").body, retention);
    assert_eq!(member.json(&words("member retention")), retention);

    let voters = post_text(&member, "/voter-settings", "").body;
    assert_eq!((&voters["ideal"], &voters["replace_after_ms"]), (&json!(3), &json!(600_000)));
    assert_eq!(voters["schema"], "collective.voter-settings/1");
    assert_eq!(member.json(&words("member voters"))["replace_after_ms"], 600_000);

    // The warning about an unknown key must not pass for one about missing records.
    let relayed = json!({ "request": "at", "member": "mgt1", "question": { "request": "audit-files" }, "x_id": 1 });
    wait_until("the audit log is whole", PATIENCE, || post(&member, &relayed).body["coverage"] == "whole");
    let listing = post(&member, &relayed).body;
    assert!(listing["notes"][0].as_str().is_some_and(|note| note.contains("x_id")), "{listing}");
    let file = &listing["files"][0];
    let line = format!("{} {} {}", file["name"], file["bytes"], file["checksum"]).replace('"', "");
    assert_eq!(listing["changes"][0], line);
}

#[test]
fn no_request_with_an_effect_ignores_a_meaningful_key() {
    let member = Plan::new("mgt1").wan().start();
    define_targets(&member);
    let before = stored(&member);
    for example in examples() {
        let name = example.request.kind();
        let mut ignored: Vec<String> =
            ["dry_run", "Dry-Run", "dry_rnu", "noderange", "conditon"].map(Into::into).into();
        ignored.extend(example.keys.iter().map(|key| format!("{key}x")));
        for key in ignored.iter().filter(|key| !example.keys.contains(*key)) {
            let reply = post(&member, &example.with(key, json!(true)));
            assert!(reply.body.to_string().contains(key), "{name} ignores {key} silently: {reply:?}");
            if example.request.has_effect() {
                assert_eq!(reply.status, 400, "{name} with {key}: {reply:?}");
            }
        }
        if example.request.has_effect() {
            let reply = post_text(&member, "?dry_run=true", &example.body.to_string());
            assert_eq!(reply.status, 400, "{name} with a query parameter: {reply:?}");
            let reply = post(&member, &json!({ "request": "may", "question": example.with("dryRun", json!(true)) }));
            assert_eq!(reply.status, 400, "{name} within another request: {reply:?}");
        }
        let reply = post(&member, &json!({ "request": "may", "question": example.with("x_ticket_url", json!(1)) }));
        assert_eq!(reply.status, 200, "{name}: {reply:?}");
        assert!(reply.body["notes"][0].as_str().is_some_and(|note| note.contains("x_ticket_url")), "{name}: {reply:?}");
    }
    assert_eq!(stored(&member), before);
}

#[test]
fn unknown_keys_are_found_at_any_depth_and_on_every_route() {
    test_support::require!("curl");
    let member = Plan::new("mgt1").wan().start();
    define_targets(&member);
    let machine = json!({ "node": "n1", "sighting": { "kind": "pxe", "hwadr": "52:54:00:00:00:01" } });
    let reply = post(&member, &json!({ "request": "adopt", "machines": [machine] }));
    assert_eq!(reply.body["error"]["hint"], "did you mean the key `hwaddr` in the body?");
    for body in [r#"{"nodes":"n1","dry_run":true,"dry_run":false}"#, r#"{"request":"preview","nodes":"n1"}"#] {
        assert_eq!(post_text(&member, "/remove-nodes", body).status, 400, "{body}");
    }

    let write =
        json!({ "request": "set-attributes", "target": { "nodes": "n1" }, "assignments": ["custom.a=1"], "x_id": 1 });
    // With HTTP/1.1, this request is one for the fast path.
    let options = ["--unix-socket", &member.socket().display().to_string(), "http://localhost/v1/requests"];
    let reply = send(&member, &options, &write.to_string());
    assert_eq!(reply.body["notes"], json!(["warning: `set-attributes` ignores the unknown key \"x_id\""]));
    assert_eq!(member.attribute("n1", "custom.a").as_deref(), Some("1"));
    let reply = post_text(&member, "/list-nodes", r#" { "limit": 1 }"#);
    assert_eq!(reply.body["warnings"], json!(["warning: `list-nodes` ignores the unknown key \"limit\""]));
    assert_eq!(reply.body["nodes"], json!(["m1", "n1"]));
    let view = exchange(&member, "GET /v1/groups?nodes=n1", "").body;
    assert_eq!(view["warnings"], json!(["warning: /v1/groups ignores the query parameter \"nodes\""]));

    let mut flood = json!({ "request": "status" });
    (0..=100).for_each(|number| flood[format!("x_{number}")] = json!(1));
    assert_eq!(post(&member, &flood).status, 400);
}

#[test]
fn the_hints_of_resources_name_what_works() {
    let member = Plan::new("mgt1").wan().start();
    let hint = |request: &str, body: &str| {
        exchange(&member, request, body).body["error"]["hint"].as_str().unwrap_or_default().to_owned()
    };
    assert_eq!(hint("GET /v1/node/n1", ""), "did you mean /v1/nodes?");
    assert_eq!(hint("POST /v1/nodes", "{}"), "to define one: PUT /v1/nodes/NAME");
    assert!(hint("GET /v1/nodes?limt=2", "").contains("limit"));
    for request in ["PUT /v1/nodes/n1", "POST /v1/jobs"] {
        let hint = hint(request, r#"{"bogus": 1}"#);
        let example = hint.strip_prefix("a valid body is ").and_then(|rest| rest.split(';').next()).expect(&hint);
        assert_eq!(exchange(&member, request, example).status, 201, "{example}");
    }
}

#[test]
fn every_request_has_the_same_limits() {
    let member = Plan::new("mgt1").wan().start();
    let names: Vec<_> = (0..=1_000).map(|number| format!("custom.x{number}")).collect();
    for example in examples() {
        let name = example.request.kind();
        for key in ["names", "clear"].into_iter().filter(|key| example.keys.contains(*key)) {
            for list in [json!(names), json!(["x".repeat(257)])] {
                let body = example.with(key, list);
                let preview = json!({ "request": "preview", "question": body });
                assert_eq!([post(&member, &body).status, post(&member, &preview).status], [422; 2], "{name}");
            }
        }
        if !example.request.may_be_large() {
            let padded = format!("{}{}", example.body, " ".repeat(1 << 20));
            assert_eq!(post_text(&member, "", &padded).status, 422, "{name}");
        }
    }
}

#[test]
fn a_preview_predicts_its_write_or_refuses_it() {
    let member = Plan::new("mgt1").wan().start();
    define_targets(&member);
    let mut predicted = BTreeSet::new();
    for example in examples() {
        let name = example.request.kind();
        let body: Value = example.body.to_string().replace("mgt2", "mgt1").parse().expect("JSON");
        let before = stored(&member);
        let preview = post(&member, &json!({ "request": "preview", "question": body }));
        assert_eq!(stored(&member), before, "the preview of {name} has changed something");
        assert!(preview.status < 500, "{name}: {preview:?}");
        if example.keys.contains("dry_run") {
            assert!(example.request.to_dry_run().is_dry_run() && !preview.body.to_string().contains("no preview"));
            let flagged: Request = serde_json::from_value(example.with("dry_run", json!(true))).expect("a request");
            assert!(flagged.is_dry_run() && flagged.is_repeatable(), "{name} needs `Flag` or `Check` in the table");
        }
        if preview.status != 200 {
            continue;
        }
        assert!(example.request.is_write() && preview.body["dry_run"] == true, "{name}: {preview:?}");
        // Later examples need these.
        if ["add-site", "change-site", "remove-nodes", "remove-groups"].contains(&name) || name.starts_with("rename-") {
            continue;
        }
        let write = post(&member, &body);
        assert_eq!((write.status, write.body["changed"] != false), (200, preview.body["changed"] == true), "{name}");
        if name == "drain" {
            member.ok(&["undrain", "mgt1"]);
        }
        member.ok(&["wait", "--managed"]);
        predicted.insert(name);
    }
    assert!(
        ["reserve", "drain", "grant", "set-attributes"].iter().all(|name| predicted.contains(name)),
        "{predicted:?}"
    );
}

#[test]
fn a_token_for_one_rack_neither_changes_nor_reveals_another() {
    test_support::require!("curl");
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    define_targets(member);
    member.ok(&words("reserve n1 --for 1h only-in-the-past"));
    let token = cluster.token("tenant look,switch,edit,deploy --nodes own");
    let url = format!("https://{}/v1/requests", cluster.hosts[0]);
    let options = ["--cacert", &cluster.file("collective.pem"), "--oauth2-bearer", &token, &url];
    let before = stored(member);
    for example in examples() {
        let body = if example.keys.contains("each") { example.with("each", json!(true)) } else { example.body.clone() };
        let relayed = json!({ "request": "at", "member": "mgt1", "question": body });
        let previewed = json!({ "request": "preview", "question": body });
        for body in [body, relayed, previewed] {
            let reply = send(member, &options, &body.to_string());
            let text = reply.body.to_string();
            assert!(reply.status != 500 && !text.contains("hush-1"), "{body}: {reply:?}");
            assert!(!text.contains("only-in-the-past"), "{body}: {reply:?}");
            if example.request.reads_secrets() {
                assert_ne!(reply.status, 200, "{body}");
            }
        }
        assert_eq!(stored(member), before, "{}", example.body);
    }
    assert!(!member.home().join("calls").exists(), "an action has run");
}

#[test]
fn a_partitioned_site_serves_only_its_own_nodes() {
    let mut members = three_on_lan();
    let [office, second, branch] = &mut members;
    define_targets(office);
    for line in ["node define fra1", "site add north --members mgt3 --nodes fra[1-9]", "wait --managed --converged"] {
        office.ok(&words(line));
    }
    office.kill();
    second.kill();
    wait_until("the site works alone", PATIENCE * 3, || branch.run(&words("attrib fra1 custom.a=1")).code == 0);

    for (route, body, status) in [
        ("PATCH /v1/nodes/fra1", r#"{"attributes":{"custom.a":2}}"#, 200),
        ("PUT /v1/nodes/fra2", "{}", 201),
        ("GET /v1/nodes?limit=9&nodes=fra1,fra2", "", 200),
        ("GET /v1/nodes?limit=9", "", 503),
        ("GET /v1/nodes/n1", "", 503),
        ("GET /v1/nodes/unknown", "", 503),
        ("GET /v1/groups/unknown", "", 503),
        ("DELETE /v1/groups/unknown", "", 503),
        ("PUT /v1/nodes/n1", "{}", 503),
    ] {
        assert_eq!(exchange(branch, route, body).status, status, "{route}");
    }
    assert_eq!(exchange(branch, "GET /v1/nodes/n1?stale", "").body["stale"], true);
    assert_eq!(exchange(branch, "GET /v1/nodes/fra1", "").body["stale"], false);

    let before = stored(branch);
    let with_quorum = || examples().into_iter().filter(|example| example.request.needs() != Needs::Nothing);
    for example in with_quorum() {
        let reply = post(branch, &example.body);
        if !example.request.works_at_site() {
            assert_eq!(reply.exit_code(), 106, "{}: {reply:?}", example.body);
        } else if example.request.is_write() {
            let preview = post(branch, &json!({ "request": "preview", "question": example.body }));
            assert!(reply.status != 200 && reply.status != 500, "{}: {reply:?}", example.body);
            let has_no_preview = ["control-job", "abort-job", "retry-job-nodes"].contains(&example.request.kind());
            assert_eq!(
                preview.status,
                if has_no_preview { 400 } else { reply.status },
                "{}: {preview:?}",
                example.body
            );
        }
        assert_eq!(stored(branch), before, "{}", example.body);
    }
    for example in with_quorum().filter(|example| example.request.works_at_site()) {
        let text = example.body.to_string();
        let own =
            ["\"n1\"", "\"rack1\"", "\"rack7\""].iter().fold(text.clone(), |text, name| text.replace(name, "\"fra1\""));
        if own != text {
            let reply = post_text(branch, "", &own.replace("mgt2", "mgt3"));
            assert!(reply.exit_code() != 106 && reply.status != 500, "{own}: {reply:?}");
        }
    }
}

#[test]
fn an_undo_through_the_api_is_not_undone_by_the_next_undo() {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("node define n1 custom.a=1"));
    member.ok(&words("attrib n1 custom.a=2"));
    let change = member.json(&words("attrib n1 custom.a=3"))["change"].take();
    assert_eq!(post(&member, &json!({ "request": "undo", "change": change })).status, 200);
    member.ok(&words("attrib undo n1"));
    assert_eq!(member.attribute("n1", "custom.a").as_deref(), Some("1"));
}
