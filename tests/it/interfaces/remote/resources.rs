//! Tests of nodes, groups and jobs as HTTP resources, over HTTPS and through several members.

use serde_json::{Value, json};

use super::Cluster;
use crate::support::commands::words;
use crate::support::test_member::{PATIENCE, Plan, clean, run, wait_until};

#[derive(Debug)]
struct Reply {
    status: u16,
    /// The header `If-Match` with the ETag of this response.
    if_match: String,
    body: Value,
}

/// A client of one member.
struct Client<'a> {
    cluster: &'a Cluster,
    member: usize,
    token: &'a str,
}

impl Client<'_> {
    /// Sends a method and a path, with a header unless that is empty, and with a body unless that is null.
    fn send(&self, route: &str, header: &str, body: &Value) -> Reply {
        let (method, path) = route.split_once(' ').expect("a method and a path");
        let mut curl = clean("curl");
        curl.args(["-si", "--noproxy", "*", "-X", method, "--oauth2-bearer", self.token]);
        curl.args(["--cacert", &self.cluster.file("collective.pem")]);
        if !header.is_empty() {
            curl.args(["-H", header]);
        }
        if !body.is_null() {
            curl.args(["--data-raw", &body.to_string()]);
        }
        let output = run(curl.arg(format!("https://{}/v1/{path}", self.cluster.hosts[self.member]))).stdout;
        assert!(!output.contains("hush-"), "{route} reveals a secret: {output}");
        let (head, body) = output.split_once("\r\n\r\n").expect("a response");
        let etag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap_or_default();
        Reply {
            status: head[9..12].parse().expect("a status"),
            if_match: format!("If-Match: {etag}"),
            body: serde_json::from_str(body).unwrap_or_default(),
        }
    }

    #[track_caller]
    fn expect(&self, status: u16, route: &str, header: &str, body: Value) -> Reply {
        let reply = self.send(route, header, &body);
        assert_eq!(reply.status, status, "{route} {header} {body}: {reply:?}");
        reply
    }

    #[track_caller]
    fn get(&self, path: &str) -> Reply {
        self.expect(200, &format!("GET {path}"), "", Value::Null)
    }

    /// Returns one key of the items on all pages.
    fn list(&self, path: &str, key: &str) -> Vec<Value> {
        let mut page = self.get(path).body;
        let mut found = Vec::new();
        loop {
            found.extend(page["items"].as_array().expect("a page").iter().map(|item| item[key].clone()));
            let Some(cursor) = page["next_cursor"].as_str() else { return found };
            page = self.get(&format!("{path}&cursor={cursor}")).body;
        }
    }
}

#[test]
fn nodes_groups_and_jobs_are_resources_on_every_member() {
    test_support::require!("curl");
    let cluster = Cluster::start(3, Plan::lan);
    let token = cluster.token("admin edit,secrets,switch");
    let [first, second, third] = [0, 1, 2].map(|member| Client { cluster: &cluster, member, token: &token });
    a_round_trip_changes_nothing(&first, &second);
    one_of_concurrent_writers_wins([&first, &second, &third]);
    an_id_follows_a_rename(&first, &second);
    let tenant = cluster.token("tenant edit,switch --nodes rack1");
    let tenant = Client { cluster: &cluster, member: 2, token: &tenant };
    rights_apply(&tenant);
    pages_have_each_item_once(&first, &third);
    a_job_is_submitted_once(&first, &second, &tenant);
}

fn a_round_trip_changes_nothing(writer: &Client<'_>, reader: &Client<'_>) {
    let group = json!({ "attributes": { "location.rack": "r1" }, "expressions": { "bmc": "10.0.1.{n1}" } });
    writer.expect(201, "PUT groups/rack1", "", group);
    let node = json!({
        "groups": ["rack1"],
        "attributes": { "bmcpass": "hush-1", "custom.home": "${HOME}" },
        "expressions": { "location.u": "{n1+10}" },
    });
    let created = writer.expect(201, "PUT nodes/n1", "If-None-Match: *", node.clone());
    reader.expect(412, "PUT nodes/n1", "If-None-Match: *", node);

    let read = reader.get("nodes/n1?effective");
    assert_eq!(read.if_match, created.if_match);
    let attributes = json!({ "custom.home": "${HOME}", "secret.hardwaremanagementpassword": "********" });
    assert_eq!(read.body["attributes"], attributes);
    assert_eq!(read.body["expressions"], json!({ "location.u": "{n1+10}" }));
    assert_eq!(read.body["effective"]["hardwaremanagement.manager"]["value"], "10.0.1.1");
    let put_back = reader.expect(200, "PUT nodes/n1", &read.if_match, read.body.clone());
    assert_eq!((&put_back.body["result"]["changed"], &put_back.if_match), (&json!(false), &read.if_match));

    let if_none_match = read.if_match.replace("If-", "If-None-");
    writer.expect(304, "GET nodes/n1", &if_none_match, Value::Null);
    writer.expect(200, "GET nodes/n1?effective", &if_none_match, Value::Null);
    writer.expect(200, "PATCH nodes/n1", "", json!({ "attributes": { "bmcpass": "hush-2" } }));
    reader.expect(412, "DELETE nodes/n1", &read.if_match, Value::Null);

    for (status, route, body) in [
        (400, "DELETE nodes/n1?dry_run=true", Value::Null),
        (400, "DELETE nodes/n1", json!({ "dry_run": true })),
        (400, "PUT nodes/n1", json!({ "atributes": {} })),
        (400, "PUT nodes/n1", json!([])),
        (422, "PUT nodes/n1", json!({ "name": "n2" })),
        (422, "PUT nodes/n2-n4", json!({})),
        (409, "PUT nodes/rack1", json!({})),
        (404, "DELETE nodes/rack1", Value::Null),
    ] {
        writer.expect(status, route, "", body);
    }
    assert_eq!(reader.get("nodes/n1").body["attributes"], attributes);
}

fn one_of_concurrent_writers_wins(clients: [&Client<'_>; 3]) {
    let race = |method: &str, header: &str, round: usize| {
        let write = |client: &Client<'_>| {
            let body = json!({ "attributes": { "custom.owner": format!("{round}-{}", client.member) } });
            client.send(&format!("{method} nodes/m1"), header, &body).status
        };
        std::thread::scope(|scope| {
            let writers = clients.map(|client| scope.spawn(move || write(client)));
            writers.map(|writer| writer.join().expect("a status"))
        })
    };
    let mut statuses = race("PUT", "", 0);
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 200, 201]);
    for (round, method) in ["PATCH", "PUT"].into_iter().cycle().enumerate().skip(1).take(6) {
        let statuses = race(method, &clients[0].get("nodes/m1").if_match, round);
        assert_eq!(statuses.iter().filter(|status| **status == 412).count(), 2, "{statuses:?}");
        let winner = statuses.iter().position(|status| *status == 200).expect("a winner");
        let stored = clients[(winner + 1) % 3].get("nodes/m1").body;
        assert_eq!(stored["attributes"]["custom.owner"], format!("{round}-{winner}"));
    }
}

fn an_id_follows_a_rename(writer: &Client<'_>, reader: &Client<'_>) {
    let old = reader.get("nodes/m1");
    let by_id = format!("nodes/{}", old.body["id"].as_str().expect("an ID"));
    writer.expect(422, "PATCH nodes/m1", "", json!({ "name": "web", "attributes": { "custom.a": 1 } }));
    writer.expect(200, "PATCH nodes/m1", &old.if_match, json!({ "name": "web" }));
    reader.expect(404, "GET nodes/m1", "", Value::Null);
    writer.expect(201, "PUT nodes/m1", "", json!({}));
    writer.expect(409, "PUT nodes/m1", "", old.body);
    assert_eq!(reader.get(&by_id).body["name"], "web");
    reader.expect(412, &format!("DELETE {by_id}"), &old.if_match, Value::Null);
    reader.expect(200, &format!("DELETE {by_id}"), "", Value::Null);
    writer.expect(404, &format!("PUT {by_id}"), "", json!({}));
}

fn rights_apply(tenant: &Client<'_>) {
    let mut own = tenant.get("nodes/n1");
    own.body["attributes"]["custom.note"] = json!("mine");
    tenant.expect(200, "PUT nodes/n1", &own.if_match, own.body);
    let member = &tenant.cluster.members[tenant.member];
    assert!(member.ok(&words("attrib n1 bmcpass --reveal")).contains("hush-2"));
    assert!(member.ok(&words("log n1")).contains("token/tenant"));
    tenant.expect(403, "PATCH nodes/n1", "", json!({ "attributes": { "bmcpass": "hush-3" } }));
    for route in ["PUT nodes/m1", "PATCH nodes/m1", "PUT nodes/m2"] {
        tenant.expect(403, route, "", json!({}));
    }
    tenant.expect(403, "DELETE nodes/m1", "", Value::Null);
    tenant.expect(403, "POST jobs", "", json!({ "nodes": "m1", "run": { "action": "power", "arguments": ["on"] } }));
}

fn pages_have_each_item_once(writer: &Client<'_>, reader: &Client<'_>) {
    writer.cluster.members[0].ok(&words("node define n[2-11]"));
    let names = reader.list("nodes?limit=4", "name");
    assert_eq!(json!(names), reader.get("nodes").body["nodes"]);
    assert_eq!(reader.list("nodes?limit=2&nodes=n10,rack1,n9", "name"), ["n1", "n9", "n10"]);
    assert_eq!(reader.list("groups?limit=1", "name"), ["everything", "rack1"]);
    reader.expect(400, "GET nodes?limit=1001", "", Value::Null);

    let large = format!("custom.large={}", "x".repeat(60_000));
    writer.cluster.members[0].ok(&["node", "define", "x[1-20]", &large]);
    let page = reader.get("nodes?limit=1000").body;
    assert!(page["next_cursor"].is_string(), "{} has no limit in bytes", page["folded"]);
}

fn a_job_is_submitted_once(writer: &Client<'_>, reader: &Client<'_>, other_user: &Client<'_>) {
    let spec = json!({ "nodes": "n[2-3]", "run": { "action": "power", "arguments": ["on"] }, "every_ms": 3_600_000 });
    let id = writer.expect(201, "POST jobs", "Idempotency-Key: one", spec.clone()).body["id"].take();
    assert_eq!(reader.expect(201, "POST jobs", "Idempotency-Key: one", spec.clone()).body["id"], id);
    writer.expect(201, "POST jobs", "", spec);
    assert_eq!(reader.list("jobs?limit=1", "id").len(), 2);

    let path = format!("jobs/{}", id.as_str().expect("an ID"));
    other_user.expect(404, &format!("GET {path}"), "", Value::Null);
    writer.expect(400, &format!("DELETE {path}"), "If-Match: *", Value::Null);
    writer.expect(202, &format!("PATCH {path}"), "", json!({ "order": "pause" }));
    writer.expect(202, &format!("DELETE {path}"), "", Value::Null);
    wait_until("the job is cancelled", PATIENCE, || reader.get(&path).body["state"] == "cancelled");
    assert_eq!(reader.get(&format!("{path}?nodes")).body["nodes"][1]["node"], "n3");
}
