//! Tests of the Prometheus metrics, the packaged alerts and dashboard that use them, and the web dashboard.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use crate::support::socket_http::get;
use crate::support::test_member::{PATIENCE, TestMember, assemble, run, three, wait_until};

fn packaged(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/prometheus").join(file);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the names of metrics in a text, without what Prometheus appends to those of counters and histograms.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_');
    let names = words.filter(|word| word.starts_with("collective_"));
    names
        .map(|name| {
            ["_total", "_bucket", "_sum", "_count"]
                .iter()
                .fold(name, |name, end| name.strip_suffix(end).unwrap_or(name))
        })
        .collect()
}

/// Returns the alerts that fire after a quarter of an hour in which the members answer as they do now. Members that do
/// not run cannot be asked.
fn alerts(running: &[&TestMember], silent: &[&str]) -> BTreeSet<String> {
    let mut series = BTreeMap::new();
    for member in running {
        for line in get(member, "/metrics").lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').expect("a value");
            let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
            let comma = if labels == "}" { "" } else { "," };
            let name = format!("{name}{{job=\"collective\",instance=\"{}\"{comma}{labels}", member.name());
            series.insert(name, value.to_owned());
        }
        series.insert(format!("up{{job=\"collective\",instance=\"{}\"}}", member.name()), "1".to_owned());
    }
    for name in silent {
        series.insert(format!("up{{job=\"collective\",instance=\"{name}\"}}"), "0".to_owned());
    }
    let series: Vec<_> = series
        .into_iter()
        .map(|(series, value)| serde_json::json!({ "series": series, "values": format!("{value}x20") }))
        .collect();
    // No alert has this name, so promtool fails and prints the alerts that do fire.
    let question = serde_json::json!({
        "expr": "count by (alertname) (ALERTS{alertstate=\"firing\"})",
        "eval_time": "15m",
        "exp_samples": [{ "labels": "{alertname=\"none\"}", "value": 1 }],
    });
    let test = serde_json::json!({
        "rule_files": ["alerts.yml"],
        "tests": [{ "interval": "1m", "input_series": series, "promql_expr_test": [question] }],
    });
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("alerts.yml"), packaged("alerts.yml")).expect("a file");
    std::fs::write(dir.path().join("test.yml"), test.to_string()).expect("a file");
    let printed = run(Command::new("promtool").args(["test", "rules", "test.yml"]).current_dir(dir.path()));
    let printed = printed.stdout + &printed.stderr;
    let (_, got) = printed.split_once("got:").unwrap_or_else(|| panic!("promtool has another form: {printed}"));
    let fired = got.split("alertname=\"").skip(1).filter_map(|rest| rest.split('"').next());
    fired.map(str::to_owned).collect()
}

#[test]
fn alerts_fire_for_the_faults_that_they_name() {
    test_support::require!("promtool");
    let mut members = three();
    members[0].ok(&["node", "define", "n[1-4]"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    wait_until("nobody has a finding", PATIENCE, || {
        members.iter().all(|member| !get(member, "/metrics").contains("collective_finding{"))
    });
    let fired = |running: &[&TestMember], silent: &[&str]| alerts(running, silent).into_iter().collect::<Vec<_>>();
    assert_eq!(fired(&[&members[0], &members[1], &members[2]], &[]), [""; 0]);
    members[0].ok(&["attrib", "n4", "collective.managercandidates=mgt9"]);
    wait_until("n4 has no manager", PATIENCE, || get(&members[0], "/metrics").contains("collective_nodes_stranded 1"));
    assert_eq!(fired(&[&members[0]], &[]), ["CollectiveNodesUnmanaged"]);
    members[0].ok(&["attrib", "n4", "-c", "collective.managercandidates"]);
    members[2].kill();
    wait_until("it is missed", PATIENCE, || get(&members[0], "/metrics").contains("collective_failure_tolerance 0"));
    wait_until("the nodes have failed over, and only the member is missed", PATIENCE, || {
        fired(&[&members[0]], &["mgt3"]) == ["CollectiveMemberSilent", "CollectiveQuorumAtRisk", "CollectiveWarning"]
    });
    members[1].kill();
    wait_until("quorum is lost", PATIENCE, || get(&members[0], "/metrics").contains("collective_quorum 0"));
    let fired = fired(&[&members[0]], &["mgt2", "mgt3"]);
    assert!(
        ["CollectiveFinding", "CollectiveNoQuorum"].iter().all(|alert| fired.iter().any(|it| it == alert)),
        "{fired:?}"
    );
}

#[test]
fn alerts_and_dashboard_use_only_existing_metrics() {
    let members = [TestMember::on_loopback("mgt1"), TestMember::on_loopback("mgt2")];
    assemble(&members);
    let action = members[0].home().join("actions.d/nothing.toml");
    std::fs::write(action, "command = [\"/bin/true\"]\n").expect("a file");
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    members[0].ok(&["wait", "--managed"]);
    members[0].ok(&["run", "n1", "nothing"]);
    let has_round_trip = || get(&members[0], "/metrics").contains("collective_peer_round_trip_seconds{");
    wait_until("a round trip was measured", PATIENCE, has_round_trip);
    // Two members tolerate no failure, which raises an alert.
    let text = get(&members[0], "/metrics");
    let found = names(&text);
    for file in ["alerts.yml", "dashboard.json"] {
        let wanted = packaged(file);
        // These have series only with watched machines, more servers or a boot service: `states.rs`, `tolerance.rs` and
        // `deployment/interfaces.rs`.
        let elsewhere = ["collective_machines", "collective_nodes_at_risk", "collective_boot_full_pools"];
        let is_missing = |name: &&str| !found.contains(name) && !elsewhere.contains(name);
        let missing: Vec<_> = names(&wanted).into_iter().filter(is_missing).collect();
        assert_eq!(missing, [""; 0], "{file}: {text}");
    }
    assert!(text.contains("collective_actions_total{action=\"nothing\",result=\"ok\"} 1\n"), "{text}");
    assert!(!text.contains("n1"), "no label has the name of a node: {text}");
}

#[test]
fn actions_that_never_succeed_are_counted_from_zero() {
    let member = TestMember::on_loopback("mgt1");
    let has = |action: &str, result: &str, count: u32| {
        let line = format!("collective_actions_total{{action=\"{action}\",result=\"{result}\"}} {count}\n");
        get(&member, "/metrics").contains(&line)
    };
    member.ok(&["node", "define", "n1"]);
    member.ok(&["wait", "--managed"]);
    assert!(has("power", "failed", 0) && has("power", "ok", 0));
    for (action, program) in [("failing", "/bin/false"), ("missing", "/no/such/program")] {
        let file = member.home().join(format!("actions.d/{action}.toml"));
        std::fs::write(file, format!("command = ['{program}']\n")).expect("a file");
        assert_ne!(member.run(&["run", "n1", action]).code, 0);
        assert!(has(action, "failed", 1) && has(action, "ok", 0), "{}", get(&member, "/metrics"));
    }
}

#[test]
fn the_dashboard_matches_the_status_and_finds_a_node() {
    let mut members = three();
    members[0].ok(&["node", "define", "n[1-4]", "custom.owner=Anna"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    wait_until("the page says that all is well", PATIENCE, || {
        get(&members[1], "/").contains("<h1>Healthy</h1><p>All 4 nodes are managed. 1 member can fail")
    });
    members[2].kill();
    wait_until("the page tells the fault", PATIENCE, || {
        let status = members[0].json(&["status"]);
        let findings = status["health"].as_array().cloned().unwrap_or_default();
        let page = get(&members[0], "/");
        // Their figures change from one second to the next.
        let is_shown = |finding: &serde_json::Value| {
            page.contains(finding["hint"].as_str().unwrap_or_default().split(": ").last().unwrap_or_default())
        };
        findings.len() > 1 && page.contains("mgt3 is down") && findings.iter().all(is_shown)
    });
    members[0].ok(&["wait", "--managed"]);
    let manager = members[0].json(&["managers", "n3"])["nodes"][0]["manager"].as_str().expect("it has one").to_owned();
    let page = get(&members[0], "/?node=n3");
    assert!(page.contains(&format!("<h2>n3</h2><dl><dt>Manager</dt><dd><strong>{manager}</strong>")), "{page}");
    let values = ["bmc=10.0.1.{n1}", "id.serial=J3{n1}X", "net.eth0.hwaddr=52:54:00:ab:cd:0{n1}", "location.rack=R7"];
    members[0].ok(&[&["attrib", "n[1-4]", "info.note=<water>"][..], &values].concat());
    for typed in ["N3", "10.0.1.3", "j33x", "52-54-00-AB-CD-03"] {
        let page = get(&members[0], &format!("/?find={typed}"));
        let facts = ["<h2>n3</h2>", "rack R7", "&lt;water&gt;", "<dd>not monitored"];
        assert!(facts.iter().all(|fact| page.contains(fact)), "{typed}: {page}");
    }
    assert!(get(&members[0], "/?find=EveryThing").contains("<h2>4 nodes</h2>"));
    wait_until("the rack is drawn", PATIENCE, || get(&members[0], "/?rack=R7").contains("<h2>Rack R7</h2>"));
    assert!(get(&members[0], "/?find=Anna").contains("<h2>Not found</h2>"), "other attributes are not searched");
    assert!(get(&members[0], "/?find=custom.owner%3DAnna").contains("<h2>Not found</h2>"), "attributes select nothing");
    let user = std::env::var("USER").unwrap_or_else(|_| "root@".to_owned());
    assert!(!page.contains("Anna") && !page.contains(&format!("{user}@")), "{page}");
}
