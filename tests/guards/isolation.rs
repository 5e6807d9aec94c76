//! The rule for tenants: whatever a token for rack1 requests, rack2 observes no change, and rack1 gets none of its
//! secrets.
//!
//! The requests are drawn from the OpenAPI description, so a new kind of request is covered without a change here.

use std::collections::BTreeSet;

use collective_api::{ServedBy, token_user};
use collective_nodes::attributes::{Source, all_of};
use collective_nodes::interfaces::names::{DOMAIN, host_names};
use collective_planner::deployment::interfaces::model_of;
use collective_planner::deployment::value_of;
use collective_planner::lookups::nodes_of;
use serde_json::Map;

use super::*;

const SEEDS: u64 = 8;
const REQUESTS_PER_SEED: usize = 500;
const RANGES: [&str; 5] = ["rack2", "n3-n4", "n[3-4]", "n3", "@rack2"];
const NAMES: &str = "n1 n1 n1 n2 n2 n5 rack1 rack1 n3 N3 n3-n4 n3.b.example n3-ib0 rack2 everything";
const PROFILES: &str = "finance finance/disk finance/wipe plain payroll";
const ASSIGNMENTS: &str = "groups=rack1 groups=rack1 groups=rack1 groups=rack1,rack2 nodes=n3 nodes,=n1 custom.a=1 \
    net.hostname=n3 net.hostname=n3.b.example net.hostname=N3-ib0 net.hostname=login net.x.hostname={custom.b} \
    custom.b=n4 dns.domain=b.example net.ipv4_address=10.0.0.3 net.ib0.ipv4_address=10.1.0.3 \
    net.hwaddr=02:00:00:00:00:04 deployment.profile=finance deployment.pendingprofile=finance/disk \
    deployment.profile={custom.c} custom.c=finance deployment.overlays=payroll deployment.profile=plain";

/// Draws values that match a JSON schema, from words that aim at rack2.
struct Generator {
    state: u64,
    definitions: Value,
    /// The ID of rack2's job.
    job: String,
}

impl Generator {
    /// Returns a number below `end`, by xorshift.
    fn below(&mut self, end: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 8) as usize % end
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn text_for(&mut self, key: &str) -> String {
        let words = match key {
            "assignments" => ASSIGNMENTS,
            "profile" => PROFILES,
            "clear" | "names" => "groups dns.domain net.hostname",
            "action" => "power sensors shell",
            "idempotency_key" => "ticket-7",
            "job" => return self.job.clone(),
            _ => NAMES,
        };
        self.pick(&Vec::from_iter(words.split_whitespace())).to_owned()
    }

    fn value(&mut self, schema: &Value, key: &str) -> Value {
        if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
            return self.value(&self.definitions[name].clone(), key);
        }
        if let Some(choices) = schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
            let choice = self.pick(choices);
            return self.value(&choice, key);
        }
        if let Some(values) = schema["enum"].as_array() {
            return self.pick(values);
        }
        match (schema.get("const"), schema["type"].as_str().or(schema["type"][0].as_str())) {
            (Some(value), _) => value.clone(),
            (_, Some("string")) => self.text_for(key).into(),
            (_, Some("boolean")) => (key != "dry_run" && self.below(2) == 0).into(),
            (_, Some("integer")) => (if key.ends_with("_ms") { HOUR_MS } else { 1 }).into(),
            (_, Some("array")) => (0..=self.below(2)).map(|_| self.value(&schema["items"], key)).collect(),
            (_, Some("object")) => self.object(schema),
            _ => Value::Null,
        }
    }

    fn object(&mut self, schema: &Value) -> Value {
        let mut object = Map::new();
        for (key, property) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = schema["required"].as_array().is_some_and(|keys| keys.contains(&json!(key)));
            let is_essential = ["assignments", "idempotency_key", "run"].contains(&key.as_str());
            if is_required || is_essential || self.below(8) == 0 {
                object.insert(key.clone(), self.value(property, key));
            }
        }
        object.into()
    }
}

/// Returns the schemas of the API, in which `Request` is the union of all requests.
fn schemas() -> Value {
    let description = collective_api::openapi();
    let mut schemas = description["components"]["schemas"].clone();
    let mut requests = Vec::new();
    for name in schemas["Request"]["properties"]["request"]["enum"].as_array().expect("the names") {
        let operation = &description["paths"][format!("/v1/requests/{}", name.as_str().expect("a name"))]["post"];
        let reference = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
        let mut body = description.pointer(&reference.expect("a reference")[1..]).expect("a schema").clone();
        body["properties"]["request"] = json!({ "const": name });
        body["required"].as_array_mut().expect("a list").push("request".into());
        requests.push(body);
    }
    schemas["Request"] = json!({ "oneOf": requests });
    schemas
}

/// Returns a collective in which rack2 has a domain, a secret, an image and an overlay, and the token for rack1.
fn two_tenants() -> (Bench, String) {
    let mut bench = Bench::with_racks();
    let file = json!({"sha256": "0".repeat(64), "bytes": 1});
    let image = json!({"collective-overlay": file, "collective-rootfs": file});
    for (name, files) in [("finance", image), ("payroll", json!({"collective-overlay": file})), ("plain", json!({}))] {
        let profile = json!({"name": name, "kind": "diskless", "files": files,
            "templates": {"boot.ipxe": "wipe", "has-private-files": ""}});
        bench.prepare(&[&format!("add-profile {}", json!({ "profile": profile }))]);
    }
    bench.prepare(&[
        "set-group everything secret.overlaykey=00",
        "set n[1-4] net.ipv4_address=10.0.0.{n1} net.hwaddr=02:00:00:00:00:0{n1}",
        "set n3 net.ib0.ipv4_address=10.1.0.3",
        "set-group rack2 dns.domain=b.example deployment.profile=finance deployment.overlays=payroll \
         custom.nodesecret.key=2",
        "grant user:bob switch rack2",
    ]);
    let created = bench.ask(ADMIN, "create-token tenant edit,deploy,run:shell rack1");
    (bench, token_user(created["token"].as_str().expect("a token")).expect("a token"))
}

/// Submits the job of rack2 under its idempotency key, and returns its ID and state.
fn job_of_rack2(bench: &mut Bench) -> [Value; 2] {
    let job = json!({"nodes": "rack2", "run": {"action": "sensors"}, "at_once": 1, "every_ms": 7 * 24 * HOUR_MS});
    let found = bench.ask("bob", &format!("submit-job {}", json!({"job": job, "idempotency_key": "ticket-7"})));
    ["id", "state"].map(|key| found["jobs"][0][key].clone())
}

/// Returns the names and addresses under which `/etc/hosts`, DHCP and host certificates know a node.
fn identities(source: &impl Source, node: &NodeName) -> BTreeSet<String> {
    let interfaces = model_of(source, node);
    let mut all = host_names(node.as_str(), &interfaces, &value_of(source, node, DOMAIN));
    all.extend(interfaces.iter().filter_map(|interface| Some(interface.ipv4.address?.to_string())));
    all.extend(interfaces.iter().flat_map(|interface| interface.hwaddrs.clone()));
    all.iter().map(|text| text.to_ascii_lowercase()).collect()
}

/// Describes what rack2 observes, and what other nodes have of it.
fn observe(bench: &Bench) -> Vec<String> {
    let values = bench.core.view().documents().values();
    let rack2 = [node("n3"), node("n4")];
    let mut lines = Vec::from(RANGES.map(|range| format!("{range} is {:?}", nodes_of(values, range))));
    let mut taken = BTreeSet::new();
    for node in &rack2 {
        let attributes = all_of(values, node);
        lines.extend(attributes.iter().map(|(name, value)| format!("{node} has {name}={}", value.text())));
        taken.extend(identities(values, node));
    }
    for other in values.nodes().filter(|node| !rack2.contains(node)) {
        lines.extend(identities(values, other).intersection(&taken).map(|name| format!("{other} is also {name}")));
        for (name, value) in all_of(values, other) {
            let is_private = value.text().starts_with("finance") || value.text().contains("payroll");
            if name.starts_with("custom.nodesecret.") || (name.starts_with("deployment.") && is_private) {
                lines.push(format!("{other} has {name} of rack2"));
            }
        }
    }
    lines
}

#[test]
fn nothing_that_a_token_for_one_rack_requests_reaches_another_rack() {
    let schemas = schemas();
    let mut accepted = BTreeSet::new();
    for seed in 1..=SEEDS {
        let (mut bench, token) = two_tenants();
        let job = job_of_rack2(&mut bench);
        let id = job[0].as_str().expect("an ID").to_owned();
        let state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut generator = Generator { state, definitions: schemas.clone(), job: id };
        let before = observe(&bench);
        let mut sent = 0;
        while sent < REQUESTS_PER_SEED {
            let body = generator.value(&schemas["Request"], "");
            let Ok(request) = serde_json::from_value::<Request>(body) else { continue };
            // Few of the kinds assign attributes, and those have the most ways to go wrong.
            let is_rare = request.assignments().is_empty() && generator.below(8) > 0;
            if is_rare || !request.is_write() || !matches!(request.served_by(), ServedBy::Command(_)) {
                continue;
            }
            sent += 1;
            if bench.send(&token, request.clone()).is_ok() {
                accepted.insert(request.kind());
                assert_eq!(observe(&bench), before, "seed {seed}: {request:?}");
            }
        }
        assert_eq!(job_of_rack2(&mut bench), job, "seed {seed}");
    }
    for kind in ["set-attributes", "define-nodes", "claim", "reserve", "submit-job"] {
        assert!(accepted.contains(kind), "no {kind} was accepted, only {accepted:?}");
    }
}
