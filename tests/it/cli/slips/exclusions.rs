//! Tests exclusions that match nothing, on the command line and in the API.

use std::fs;
use std::os::unix::process::CommandExt;

use serde_json::{Value, json};

use super::{reports, selected, start, succeeds_without_warning};
use crate::access::rights::BMC;
use crate::support::commands::{at_terminal, words};
use crate::support::scripts::script;
use crate::support::socket_http;
use crate::support::test_member::{COLLECTIVE, TestMember, clean, run};

const WRONG_CASE: &str = "everything,-custom.owner=physics";
const UNMATCHED: &str = "n3,-custom.broken=yes";
const MISTYPED: &str = "n1,-custom.Owner=phsyics";

/// Starts a member whose mock `bmc` records its calls in the file `calls`.
fn start_with_bmcs() -> TestMember {
    let member = start();
    fs::create_dir(member.home().join("bin")).expect("writable");
    script(&member.home().join("bin/bmc"), BMC);
    member.ok(&words("attrib --group everything bmc=127.0.9.{n1}"));
    member.ok(&words("wait --managed"));
    member
}

fn post(member: &TestMember, route: &str, body: &Value) -> Value {
    let response = socket_http::send(&member.socket(), &format!("POST /v1/{route}"), &body.to_string());
    response.expect("the daemon answers").json()
}

#[test]
fn an_exclusion_in_the_wrong_case_stops_changes_but_not_queries() {
    let member = start_with_bmcs();
    let backup = member.home().join("backup.tar").display().to_string();
    member.ok(&["backup", "--no-secrets", &backup]);
    for line in [
        "power NODES off",
        "power NODES cycle --at-once 1",
        "run NODES power off",
        "shell NODES true",
        "setboot NODES hd",
        "attrib NODES info.note=x",
        "node remove -y NODES",
        "node rename NODES m{n1}",
        "reserve NODES --for 1h why",
        "move NODES --to mgt1",
        "monitor NODES power",
        "rebalance NODES",
        "undo NODES",
        "group define g nodes=NODES",
        "group define g noderange=NODES",
        "attrib --group rack2 nodes,=NODES",
        "rights grant 61003 edit --nodes NODES",
        "attrib n3 --if custom.owner= info.note=x",
        &format!("restore {backup} NODES"),
    ] {
        reports(&member, &line.replace("NODES", WRONG_CASE), 65, "spelled custom.Owner");
    }
    assert!(!member.home().join("calls").exists());
    assert_eq!(selected(&member, "info.note="), "n1 n2 n3");
    for command in ["power", "node list", "attrib", "range count"] {
        reports(&member, &format!("{command} {WRONG_CASE}"), 0, "spelled custom.Owner");
    }
    succeeds_without_warning(&member, "power everything,-custom.Owner=physics off");
    succeeds_without_warning(&member, "attrib n3 --if custom.lock= custom.owner=me");
    reports(&member, "attrib n1 --if custom.owner= info.note=x", 0, "ignores the value of custom.Owner");
    for line in ["power NODES off", "-q power NODES off", "attrib NODES info.note=y", "-q attrib NODES info.note=z"] {
        let notes = reports(&member, &line.replace("NODES", UNMATCHED), 0, "");
        assert_eq!(notes.matches("excludes no node").count(), usize::from(!line.starts_with("-q")), "{line}: {notes}");
        let notes = reports(&member, &format!("{} -y", line.replace("NODES", MISTYPED)), 0, "warning: ");
        assert_eq!(notes.matches("custom.Owner=phsyics").count(), 1, "{line}: {notes}");
    }
}

#[test]
fn a_likely_slip_stops_a_script_unless_it_is_accepted() {
    let member = start_with_bmcs();
    member.ok(&["group", "define", "slipped", &format!("noderange={MISTYPED}")]);
    let changes = [
        "power NODES off",
        "power NODES off --anyway",
        "power NODES on --at-once 1",
        "setboot NODES hd",
        "attrib NODES info.note=x",
        "undo NODES",
        "reserve NODES --for 1h why",
        "release NODES",
        "move NODES --to mgt1",
        "monitor NODES alive --off",
        "rights grant 61003 edit --nodes NODES",
    ];
    member.ok(&words("attrib n1 info.note=old"));
    for nodes in [MISTYPED, "slipped"] {
        for line in
            changes.iter().chain(&["node remove NODES", "node rename NODES m{n1}", "group define g nodes=NODES"])
        {
            let notes = reports(&member, &line.replace("NODES", nodes), 107, "did you mean physics?");
            assert!(notes.contains("--yes"), "{line}: {notes}");
        }
        for line in ["power NODES", "node list NODES", "power NODES off --dry-run", "attrib NODES rack=r9 --dry-run"] {
            reports(&member, &line.replace("NODES", nodes), 0, "did you mean physics?");
        }
    }
    assert!(!fs::read_to_string(member.home().join("calls")).unwrap_or_default().contains("off"));
    assert_eq!(selected(&member, "info.note=old"), "n1");

    for line in changes {
        reports(&member, &format!("{} --yes", line.replace("NODES", MISTYPED)), 0, "did you mean physics?");
    }
    reports(&member, &format!("group define g nodes={MISTYPED} -y"), 0, "did you mean physics?");
}

#[test]
fn under_confluents_names_a_variable_accepts_a_likely_slip() {
    let member = start_with_bmcs();
    for line in ["nodepower NODES off", "nodeattrib NODES info.note=x", "noderun NODES true"] {
        let line = line.replace("NODES", MISTYPED);
        let words = words(&line);
        let run_with = |value| {
            let mut command = clean(COLLECTIVE);
            command.env("COLLECTIVE_SOCKET", member.socket());
            run(command.arg0(words[0]).args(&words[1..]).env("COLLECTIVE_ACCEPT_EXCLUSIONS", value))
        };
        let refused = run_with("0");
        assert!(refused.code != 0 && refused.stderr.contains("COLLECTIVE_ACCEPT_EXCLUSIONS=1"), "{line}: {refused:?}");
        run_with("1").good();
    }
}

#[test]
fn the_api_refuses_a_likely_slip_without_yes() {
    let member = start_with_bmcs();
    let job = json!({ "nodes": MISTYPED, "run": { "action": "power", "arguments": ["on"] }, "anyway": true });
    let set = json!({ "request": "set-attributes", "target": { "nodes": MISTYPED }, "assignments": ["info.note=x"] });
    for (route, mut body) in [
        ("requests/run", json!({ "nodes": MISTYPED, "action": "power", "arguments": ["off"] })),
        ("requests", set),
        ("requests/reserve", json!({ "nodes": MISTYPED, "for_ms": 1_000, "reason": "why" })),
        ("requests/submit-job", json!({ "job": job })),
        ("jobs", job),
    ] {
        assert_eq!(post(&member, route, &body)["error"]["code"], "needs_force", "{route}");
        if ["requests/run", "requests"].contains(&route) {
            body["anyway"] = true.into();
            assert_eq!(post(&member, route, &body)["error"]["code"], "needs_force", "{route} with anyway");
        }
        body["yes"] = true.into();
        assert_eq!(post(&member, route, &body)["error"], Value::Null, "{route}");
    }
    let query = json!({ "nodes": MISTYPED, "action": "power", "arguments": ["status"] });
    assert_eq!(post(&member, "requests/run", &query)["error"], Value::Null);
}

/// Runs a command on a terminal, and asserts its exit code and how many questions it asks.
#[track_caller]
fn asks(member: &TestMember, line: &str, typed: &str, code: i32, questions: usize) {
    let (exit, screen) = at_terminal(member, line, typed);
    assert_eq!((exit, screen.matches("[y/N]").count()), (Some(code), questions), "{line}: {screen}");
    assert!(screen.matches("excludes no node").count() <= 1, "{line}: {screen}");
}

#[test]
fn only_a_likely_slip_asks_and_only_once_before_a_change() {
    let member = start_with_bmcs();
    member.ok(&words("group define maint"));
    member.ok(&["group", "define", "slipped", &format!("noderange={MISTYPED}")]);
    let changes = [
        "attrib NODES info.note=x",
        "-q power NODES off",
        "power NODES cycle",
        "monitor NODES power",
        "reserve NODES --for 1h why",
        "node remove NODES",
    ];
    for line in changes {
        asks(&member, &line.replace("NODES", MISTYPED), "n\n", 107, 1);
    }
    asks(&member, "reserve slipped --for 1h why", "n\n", 107, 1);
    assert!(!member.home().join("calls").exists());
    assert_eq!(selected(&member, "info.note=@collective.monitor.power="), "n1 n2 n3");

    for line in ["node list NODES", "power NODES", "node remove NODES --dry-run", "attrib NODES info.note=y -y"] {
        asks(&member, &line.replace("NODES", MISTYPED), "", 0, 0);
    }
    for line in changes {
        asks(&member, &line.replace("NODES", "n3,-maint"), "", 0, 0);
    }
    for line in ["power NODES off", "attrib NODES info.note=z", "attrib NODES info.note=w -m 1", "node remove NODES"] {
        asks(&member, &line.replace("NODES", "rack1,-custom.Owner=phsyics"), "y\ny\n", 0, 1);
    }
    assert_eq!(selected(&member, "everything"), "");
}

#[test]
fn the_api_refuses_and_warns_like_the_command_line() {
    let member = start_with_bmcs();
    member.ok(&words("group define batch noderange=n3,-custom.broken=yes"));
    for nodes in [WRONG_CASE, UNMATCHED, "batch"] {
        let job = json!({ "nodes": nodes, "run": { "action": "power", "arguments": ["on"] }, "anyway": true });
        for (route, body, key) in [
            ("requests/run", json!({ "nodes": nodes, "action": "power", "arguments": ["off"] }), "warnings"),
            (
                "requests/set-attributes",
                json!({ "target": { "nodes": nodes }, "assignments": ["info.note=x"] }),
                "notes",
            ),
            ("requests/submit-job", json!({ "job": job }), "warnings"),
            ("jobs", job, "warnings"),
        ] {
            let response = post(&member, route, &body);
            let key = if nodes == WRONG_CASE { "error" } else { key };
            assert!(response[key].to_string().contains("excludes no node"), "{route} {nodes}: {response}");
        }
    }
}

#[test]
fn a_dynamic_group_is_reported_while_it_excludes_an_unknown_name() {
    let member = start();
    let has_alert = || member.json(&["status"])["health"].to_string().contains("unknown-exclusion");
    reports(&member, "group define batch noderange=everything,-rakc1", 0, "did you mean rack1?");
    assert!(has_alert());
    succeeds_without_warning(&member, "attrib --group batch noderange=everything,-rack1,-n3");
    assert!(!has_alert());
    for line in ["group remove rack1", "node list batch", "attrib batch info.note=x -y"] {
        reports(&member, line, 0, "dynamic group batch does not exclude rack1");
    }
    assert!(has_alert());
    member.ok(&words("undo --group rack1"));
    assert!(!has_alert());
    reports(&member, "node rename n3 n4 --anyway", 0, "does not exclude n3");
}

#[test]
fn excluding_a_node_that_was_removed_is_no_slip() {
    let member = start_with_bmcs();
    member.ok(&words("node define n[4-6]"));
    member.ok(&words("group define batch noderange=everything,-n[3-4]"));
    member.ok(&words("node rename n6 n7 --anyway"));
    succeeds_without_warning(&member, "node remove n3,n5");
    for nodes in ["batch", "everything,-n5", "everything,-(n4-n5)", "n[1-5],-n3,-n5"] {
        for line in ["power NODES off", "attrib NODES info.note=x", "reserve NODES --for 1h why", "release NODES"] {
            succeeds_without_warning(&member, &line.replace("NODES", nodes));
        }
    }
    assert!(member.health_checks("unknown-exclusion").is_empty());

    // A node that has another name now would lose its protection, and so would one whose name is mistyped.
    reports(&member, "attrib everything,-n6 info.note=y", 105, "n6");
    reports(&member, "attrib everything,-n8 info.note=y", 105, "n8");
    reports(&member, "attrib n[1-5],-n3 info.note=y", 105, "n5");
    reports(&member, "attrib n1,n5 info.note=y", 105, "n5");
    reports(&member, "node rename n4 n9 --anyway", 0, "does not exclude n4");
    reports(&member, "attrib batch info.note=y", 107, "does not exclude n4");
    member.ok(&words("node remove n9"));
    succeeds_without_warning(&member, "attrib batch info.note=y");
}
