//! Tests of Confluent's API: its guards, and the link that the package creates. `tests/system/confluent_api.py` tries
//! every kind of request, other users, a failover and Confluent's own programs.

mod clients;
mod limits;

use std::fs;
use std::os::unix::net::UnixListener;

use serde_json::{Value, json};

use self::clients::{Http, Socket};
use crate::access::rights::{BMC, define_racks};
use crate::support::commands::words;
use crate::support::scripts::script;
use crate::support::test_member::{PATIENCE, Plan, TestMember, assemble, clean, run, wait_until};

fn plan(name: &str) -> Plan {
    let plan = Plan::new(name).wan().with_variable("COLLECTIVE_CONFLUENT_SOCKET", "true");
    plan.with_variable("COLLECTIVE_CONFLUENT_HTTP", "127.0.0.1:0")
}

/// Starts a member with two racks of two nodes, whose BMCs record their calls.
fn start() -> TestMember {
    let member = plan("mgt1").start();
    fs::create_dir(member.home().join("bin")).expect("our own directory");
    script(&member.home().join("bin/bmc"), BMC);
    define_racks(&member);
    member
}

/// Returns the nodes that were powered off since the last call.
fn powered_off(member: &TestMember) -> String {
    let path = member.home().join("calls");
    let calls = fs::read_to_string(&path).unwrap_or_default();
    fs::write(path, "").expect("our own directory");
    let mut nodes: Vec<_> = calls.lines().filter_map(|call| call.strip_suffix(" power off")).collect();
    nodes.sort_unstable();
    nodes.join(",")
}

fn off() -> Value {
    json!({"state": "off"})
}

fn contains(messages: &Value, message: &Value) -> bool {
    messages.as_array().is_some_and(|messages| messages.contains(message))
}

#[test]
fn both_listeners_are_off_by_default() {
    let member = TestMember::on_loopback("mgt1");
    assert!(!member.home().join("run/confluent.sock").exists());
    assert!(!member.log().contains("confluent_http"));
}

#[test]
fn attributes_have_confluents_form_and_secrets_are_never_returned() {
    let member = start();
    let mut socket = Socket::connect(&member);
    let values = json!({"bmcuser": "hush-user", "custom.nodesecret.a": "hush-{a}", "net.bootable": "yes",
        "info.note": "{{a}}", "location.u": "{n1+1}", "groups": ["rack1", "everything"]});
    let updated = socket.request("update", "/nodes/n1/attributes/current", &values);
    for expected in [
        json!({"secret.hardwaremanagementuser": {"isset": true}}),
        json!({"secret.hardwaremanagementpassword": {"isset": true, "inheritedfrom": "rack1"}}),
        json!({"custom.nodesecret.a": {"isset": true}}),
        json!({"net.bootable": {"value": true}}),
        json!({"info.note": {"value": "{a}"}}),
        json!({"location.u": {"value": "2", "expression": "{n1+1}"}}),
        json!({"groups": ["rack1", "everything"]}),
    ] {
        assert!(contains(&updated, &expected), "{expected} is not in {updated}");
    }

    let all = socket.read("/nodes/n2/attributes/all");
    assert!(contains(&all, &json!({"secret.ipmikg": {"isset": false}})), "{all}");
    assert!(contains(&all, &json!({"location.u": {"value": null}})), "{all}");
    let names = all.as_array().into_iter().flatten().filter_map(|message| message.as_object()?.keys().next());
    let names: Vec<_> = names.collect();
    assert!(names.len() == 74 && names.is_sorted_by(|a, b| a < b), "{names:?}");

    let group = socket.read("/nodegroups/rack1/attributes/current");
    let expected = json!([{"hardwaremanagement.manager": {"expression": "10.0.1.{n1}"}}, {"nodes": ["n1", "n2"]},
        {"secret.hardwaremanagementpassword": {"isset": true}}]);
    assert_eq!(group, expected);

    for (path, parameters) in [
        ("/nodes/n1/attributes/expression", json!({"expression": "{bmcpass}"})),
        ("/nodes/n1/attributes/rename", json!({"rename": "{bmcuser}"})),
        ("/nodes/n1/attributes/current", json!({"info.note": "{custom.nodesecret.a}"})),
        ("/nodes/n1/attributes/current", json!({"bmcpass": ["hush-new", 1]})),
    ] {
        let refused = socket.request("update", path, &parameters);
        assert!(refused[0]["errorcode"] == 400 && !refused.to_string().contains("hush"), "{path}: {refused}");
    }
}

#[test]
fn the_path_of_a_node_never_selects_a_group_or_a_range() {
    let member = start();
    let mut socket = Socket::connect(&member);
    member.ok(&words("node define n5 groups=rack1"));
    member.ok(&words("group define single nodes=n5"));
    for name in ["rack1", "single", "n1-n2", "everything"] {
        assert_eq!(socket.status("update", &format!("/nodes/{name}/power/state"), &off()), 404, "{name}");
        assert_eq!(socket.status("retrieve", &format!("/nodes/{name}/power/state"), &Value::Null), 404, "{name}");
        assert_eq!(socket.status("delete", &format!("/nodes/{name}"), &Value::Null), 404, "{name}");
        assert_eq!(socket.status("create", "/nodes/", &json!({"name": name, "info.note": "x"})), 400, "{name}");
    }
    assert_eq!((powered_off(&member), member.attribute("n5", "info.note")), (String::new(), None));

    // The new node may still be waiting for its manager.
    socket.request("create", "/nodes/", &json!({"name": "n6", "groups": "rack1"}));
    assert_eq!(socket.status("update", "/nodes/n6/power/state", &off()), 200);
    assert_eq!(powered_off(&member), "n6");
}

#[test]
fn creating_changes_the_nodes_that_exist_and_defines_the_others() {
    let member = start();
    let mut socket = Socket::connect(&member);
    let created =
        socket.request("create", "/noderange/", &json!({"name": "n4-n5", "info.note": "{node}", "bmc": null}));
    assert_eq!(created, json!([{"created": "n4"}, {"created": "n5"}]));
    assert_eq!(member.ok(&words("attrib n4,n5 info.note")), "n4: info.note: n4\nn5: info.note: n5\n");

    // A node cannot have the name of a group.
    assert_eq!(socket.status("create", "/noderange/", &json!({"name": "n4,rack1", "info.note": "new"})), 400);
    assert_eq!(member.attribute("n4", "info.note").as_deref(), Some("n4"));

    assert_eq!(socket.status("update", "/noderange/rack2/attributes/rename", &json!({"rename": "m1"})), 400);
    assert_eq!(socket.status("update", "/noderange/rack2/attributes/rename", &json!({"rename": "m{n1}"})), 200);
    assert_eq!(socket.read("/noderange/rack2/nodes/"), json!([{"item": {"href": "m3/"}}, {"item": {"href": "m4/"}}]));
}

#[test]
fn the_writes_that_start_a_deployment_in_confluent_are_refused_whole() {
    let member = start();
    let mut socket = Socket::connect(&member);
    member.ok(&words("attrib --group rack1 deployment.apiarmed=continuous"));
    let pending = json!({"deployment.pendingprofile": "live", "info.note": "x"});
    let once = json!({"deployment.apiarmed": "once", "info.note": "x"});
    for (path, parameters) in [
        ("/nodes/n3/attributes/current", &pending),
        ("/nodegroups/rack2/attributes/all", &pending),
        ("/nodes/n3/attributes/current", &json!({"deployment.pendingprofile": {"value": "live"}})),
        ("/nodes/", &json!({"name": "n9", "deployment.pendingprofile": "live"})),
        ("/noderange/n2-n3/attributes/current", &once),
        ("/nodegroups/rack1/attributes/current", &once),
        ("/nodes/", &json!({"name": "n1", "deployment.apiarmed": "once"})),
    ] {
        let refused = socket.request("update", path, parameters);
        assert!(
            refused[0]["errorcode"] == 400 && refused.to_string().contains("collective deploy"),
            "{path}: {refused}"
        );
    }
    assert_eq!(member.attribute("n3", "info.note"), None);
    assert_eq!(member.attribute("n1", "deployment.apiarmed").as_deref(), Some("continuous"));

    let cancel = json!({"deployment.pendingprofile": "", "deployment.apiarmed": ""});
    for (node, parameters) in [("n3", &once), ("n2", &json!({"deployment.apiarmed": "continuous"})), ("n1", &cancel)] {
        assert_eq!(socket.status("update", &format!("/nodes/{node}/attributes/current"), parameters), 200, "{node}");
    }
}

#[test]
fn a_condition_on_the_manager_selects_each_node_once_before_and_after_a_failover() {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(|name| plan(name).lan().start());
    assemble(&members);
    members[0].ok(&words("node define n[1-12]"));
    members[0].ok(&words("move n1 --to mgt3"));
    let mut socket = Socket::connect(&members[0]);
    let mut select = |range: &str| -> Vec<Value> {
        let reply = socket.read(&format!("/noderange/{range}/nodes/"));
        reply.as_array().into_iter().flatten().map(|item| item["item"]["href"].clone()).collect()
    };
    let all = select("everything");

    for managers in [&["mgt1", "mgt2", "mgt3"][..], &["mgt1", "mgt2"]] {
        wait_until("each node is selected once", PATIENCE, || {
            let found: Vec<_> =
                managers.iter().flat_map(|name| select(&format!("everything@collective.manager=={name}"))).collect();
            found.len() == all.len() && all.iter().all(|node| found.contains(node))
        });
        if members[2].is_running() {
            members[2].kill();
        }
    }
    assert_eq!(select("collective.manager==mgt3"), Vec::<Value>::new());
    assert_eq!(select("(collective.manager!=mgt3@collective.manager=~^mgt),-n[2-12]"), ["n1/"]);
}

#[test]
fn a_change_that_needs_confirmation_is_refused() {
    let member = start();
    let mut socket = Socket::connect(&member);
    // The action cannot start without the address of a BMC, so these nodes cost no processes.
    member.ok(&words("node define x[1-499]"));
    let (many, too_many) = ("/noderange/x[1-498],rack1", "/noderange/x[1-499],rack1");
    let changes = [
        ("update", "/power/state", off()),
        ("update", "/boot/nextdevice", json!({"nextdevice": "network"})),
        ("update", "/attributes/current", json!({"info.note": "x"})),
        ("update", "/deployment/lock", json!({"lock": "locked"})),
    ];
    let others = [("update", "/attributes/rename", json!({"rename": "y{node}"})), ("delete", "", Value::Null)];
    for (operation, resource, parameters) in changes.iter().chain(&others) {
        assert_eq!(socket.status(operation, &format!("{too_many}{resource}"), parameters), 409, "{resource}");
    }
    assert_eq!(socket.status("delete", "/noderange/rack1", &Value::Null), 409);
    assert_ne!(socket.status("update", "/noderange/rack1,-location.rak=1/power/state", &off()), 200);
    assert_eq!((powered_off(&member), member.attribute("n1", "info.note")), (String::new(), None));

    member.ok(&words("wait --managed"));
    for (operation, resource, parameters) in &changes {
        assert_eq!(socket.status(operation, &format!("{many}{resource}"), parameters), 200, "{resource}");
    }
    assert_eq!((powered_off(&member), member.attribute("n1", "info.note")), ("n1,n2".to_owned(), Some("x".to_owned())));
    assert_eq!(socket.read(&format!("{too_many}/power/state")).as_array().map(Vec::len), Some(501));
}

#[test]
fn the_rights_of_a_token_reservations_and_the_audit_log_apply() {
    let member = start();
    let mut http = Http::with_token(&member, &words("tenant switch --nodes rack1"));
    assert_eq!(http.request("PUT /noderange/n2-n3/power/state", &off()), (403, json!({"result": "Forbidden"})));
    assert_eq!(http.request("GET /nodes/n3/power/state", &Value::Null).0, 403);
    assert_eq!(http.request("PUT /nodes/n1/attributes/current", &json!({"info.note": "x"})).0, 403);
    assert_eq!(powered_off(&member), "");

    member.ok(&words("reserve n2 --for 1h mine"));
    let (status, body) = http.request("PUT /noderange/rack1/power/state", &off());
    assert!(status == 200 && body["databynode"][1]["n2"]["errorcode"] == 409, "{body}");
    assert_eq!(powered_off(&member), "n1");
    assert!(member.ok(&words("log n1")).contains("tenant"));

    http.token.push('x');
    assert_eq!(http.request("GET /nodes/", &Value::Null).0, 401);
    http.token.pop();
    assert_eq!(http.request("GET /nodes/", &Value::Null).0, 200);
    member.ok(&words("token revoke tenant"));
    assert_eq!(http.request("GET /nodes/", &Value::Null).0, 401);
}

#[test]
fn a_browser_cannot_use_remembered_credentials() {
    let member = start();
    let http = Http::with_token(&member, &words("script switch"));
    let (json, form) = ("Content-Type: application/json", "Content-Type: application/x-www-form-urlencoded");
    let body = off().to_string();
    for mark in ["Origin: null", "Sec-Fetch-Site: cross-site", "Referer: http://a.test/", "Host: localhost.a.test"] {
        assert_eq!(http.send("POST /nodes/n1/power/state", &[json, mark], &body).0, 403, "{mark}");
        assert_eq!(http.send("GET /nodes/", &[mark], "").0, 403, "{mark}");
    }
    assert_eq!(http.send("POST /nodes/n1/power/state", &[form], "state=off").0, 415);
    assert_eq!(http.send("POST /nodes/n1/power/state", &["Content-Type: text/plain"], &body).0, 415);
    assert_eq!(http.send("POST /nodes/n1/power/state?state=off", &[], "").0, 415);
    assert_eq!(http.send("GET /nodes/n1/power/state?state=off", &[], "").0, 200);
    assert_eq!(powered_off(&member), "");

    assert_eq!(http.send("POST /nodes/n1/power/state", &[json, "Host: localhost:4005"], &body).0, 200);
    assert_eq!(http.send("PUT /noderange/n%5B2-3%5D/power/state", &[form, "Host: [::1]"], "state=off").0, 200);
    assert_eq!(powered_off(&member), "n1,n2,n3");
}

#[test]
fn frames_bodies_and_connections_have_limits() {
    let member = start();
    let padded = |text: &str, length: usize| text.to_owned() + &" ".repeat(length - text.len());
    let request = r#"{"operation":"retrieve","path":"/"}"#;
    let mut socket = Socket::connect(&member);
    for (kind, payload, error) in [
        (1, padded(request, (1 << 20) + 1), json!(413)),
        (1, padded(request, 1 << 20), Value::Null),
        (0, request.to_owned(), json!(400)),
        (1, String::new(), json!(400)),
        (1, "[".repeat(10_000), json!(400)),
        (1, r#"{"operation":"shutdown","path":"/"}"#.to_owned(), json!(400)),
        (1, r#"{"operation":"start","path":"/nodes/n1/console/session"}"#.to_owned(), json!(404)),
    ] {
        // A frame that announces a file gets no reply.
        socket.send(2, b"{}");
        socket.send(kind, payload.as_bytes());
        assert_eq!(socket.reply()[0]["errorcode"], error, "{}", &payload[..payload.len().min(40)]);
    }

    let mut others: Vec<_> = (1..256).map(|_| Socket::connect(&member)).collect();
    assert_eq!(Socket::connect(&member).reply()[0]["errorcode"], 503);
    assert_eq!(others[254].status("retrieve", "/", &Value::Null), 200);

    let http = Http::with_token(&member, &words("script edit"));
    for (length, status) in [((1 << 20) + 1, 413), (1 << 20, 200)] {
        let body = padded(r#"{"info.note":"x"}"#, length);
        assert_eq!(http.send("PUT /nodes/n1/attributes/all", &["Content-Type: application/json"], &body).0, status);
    }
}

#[test]
fn without_quorum_nothing_is_changed() {
    let mut members = ["mgt1", "mgt2"].map(|name| plan(name).lan().start());
    assemble(&members);
    members[0].ok(&words("node define n1"));
    let mut socket = Socket::connect(&members[1]);
    assert_eq!(socket.status("update", "/nodes/n1/attributes/current", &json!({"info.note": "a"})), 200);

    members[0].kill();
    wait_until("quorum is lost", PATIENCE, || {
        members[1].status().is_some_and(|status| status["quorum"]["quorate"] == false)
    });
    assert_eq!(socket.status("update", "/nodes/n1/attributes/current", &json!({"info.note": "b"})), 503);
    assert_eq!(socket.status("update", "/nodes/n1/power/state", &off()), 503);
    assert_eq!(socket.status("retrieve", "/nodes/n1/attributes/current", &Value::Null), 503);
    assert_eq!(socket.status("retrieve", "/noderange/collective.manager!=mgt1/power/state", &Value::Null), 503);
}

#[test]
fn the_package_links_the_socket_if_the_path_is_free_and_removes_only_its_own_link() {
    let root = tempfile::tempdir().expect("a directory");
    let run_hook = |key: &str| {
        let unit = include_str!("../../../packaging/collectived.service");
        let line = unit.lines().find_map(|line| line.strip_prefix(&format!("{key}=-+"))).expect(key);
        let line = line.replace("$$", "$").replace("/run/", &format!("{}/", root.path().display()));
        run(clean("sh").args(["-c", &line]));
    };
    let (socket, link) = (root.path().join("collective/confluent.sock"), root.path().join("confluent/api.sock"));

    run_hook("ExecStartPost");
    assert!(!link.is_symlink(), "the socket is off");

    fs::create_dir(root.path().join("collective")).expect("our own directory");
    let _ours = UnixListener::bind(&socket).expect("a free path");
    run_hook("ExecStartPost");
    assert_eq!(fs::read_link(&link).ok(), Some(socket));
    run_hook("ExecStopPost");
    assert!(!link.is_symlink());

    let _confluents = UnixListener::bind(&link).expect("a free path");
    ["ExecStartPost", "ExecStopPost"].into_iter().for_each(run_hook);
    assert!(link.exists() && !link.is_symlink());

    fs::remove_file(&link).expect("our own socket");
    std::os::unix::fs::symlink("elsewhere", &link).expect("a free path");
    ["ExecStartPost", "ExecStopPost"].into_iter().for_each(run_hook);
    assert_eq!(fs::read_link(&link).ok(), Some("elsewhere".into()));
}
