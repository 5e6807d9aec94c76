//! Tests of whole pages.

mod node_table;

use collective_api::{Condition, Health, MemberStatus, Phase, Rack, RackedNode, Standing, Votes};
use collective_types::name::NodeName;
use serde_json::json;

use super::*;

fn member(name: &str, state: &str) -> MemberStatus {
    let member = json!({"name": name, "state": state, "role": "voter", "votes": true, "learner": false,
        "draining": false, "manages": 0, "fingerprint": ""});
    serde_json::from_value(member).expect("a member")
}

fn check(code: &str, severity: &str, message: &str) -> Health {
    Health {
        code: code.into(),
        severity: severity.into(),
        message: message.into(),
        hint: String::new(),
        member: None,
        remedy: None,
    }
}

fn member_down(name: &str) -> Health {
    check("member-down", "warning", "a member is down: no response").about(&name.parse().expect("a name"))
}

pub(super) fn node(name: &str, unit: Option<u8>, height: u8, condition: Condition) -> RackedNode {
    let name = NodeName::new(name).expect("a name");
    RackedNode {
        name,
        unit,
        height,
        condition,
        is_reserved: false,
        manager: None,
        site: None,
        states: Vec::new(),
        deployment: None,
        lost_manager: None,
    }
}

fn rack(name: &str, nodes: Vec<RackedNode>) -> Rack {
    Rack { name: name.to_owned(), nodes, ..Rack::default() }
}

fn render(status: Status, racks: Vec<Rack>) -> String {
    let overview = Overview { racks, ..Overview::default() };
    let nodes = Some(Arc::new(Nodes::draw(overview)));
    html::page(&Content { status, nodes, ..Content::default() })
}

fn seated() -> Status {
    Status { standing: Standing::Seated, quorum: Votes { quorate: true, ..Votes::default() }, ..Status::default() }
}

fn nodes_in_state(monitor: &str, state: &str, watched: bool, nodes: usize) -> collective_api::NodesInState {
    let found = json!({"monitor": monitor, "state": state, "watched": watched, "nodes": nodes, "folded": "n1"});
    serde_json::from_value(found).expect("a state")
}

/// Returns the status of a collective of 41 nodes, of which the site leeds has 10. `waiting` is only known at the site.
fn with_site(state: &str, waiting: Option<u64>, members: [&str; 2], health: Vec<Health>) -> Status {
    let site = json!({"name": "leeds", "members": ["leeds1"], "nodes": "", "defined": 10, "phase": "active",
        "state": state, "waiting": waiting});
    let mut status = Status {
        sites: vec![serde_json::from_value(site).expect("a site")],
        members: vec![member("mgt1", members[0]), MemberStatus { manages: 10, ..member("leeds1", members[1]) }],
        health,
        ..seated()
    };
    status.data.nodes = 41;
    status
}

#[track_caller]
fn assert_shows(page: &str, shown: &[&str], absent: &[&str]) {
    for text in shown {
        assert!(page.contains(text), "{text} is missing from {page}");
    }
    for text in absent {
        assert!(!page.contains(text), "{text} is in {page}");
    }
}

#[test]
fn any_parameter_of_the_table_selects_the_view_of_the_nodes() {
    for (queries, id, absent) in [
        (&["", "node=filter", "rack=R1&row=C", "theme=dark", "filters=x"][..], "overview", "id=\"nodes\""),
        (&["filter", "filter=", "node=n1&filter=x", "status=off", "sort=-node", "page=2"], "nodes", "id=\"racks\""),
    ] {
        for query in queries {
            let page = html::page(&Content { page_view: PageView::of(query), ..Content::default() });
            assert_shows(&page, &[&format!("id=\"{id}\""), "href=\"?filter=\""], &[absent]);
        }
    }
}

#[test]
fn the_view_of_the_nodes_reports_the_collective_only_if_it_has_a_problem() {
    let render = |status| html::page(&Content { page_view: PageView::Nodes, status, ..Content::default() });
    assert_shows(&render(seated()), &[], &["notice"]);
    let status = Status { health: vec![check("no-quorum", "critical", "no quorum")], ..Status::default() };
    assert_shows(&render(status), &["notice critical", "This member rejects writes"], &[]);
}

#[test]
fn only_a_signed_in_page_has_controls_and_draining_needs_its_right() {
    let status = Status { members: vec![member("mgt1", "alive")], ..seated() };
    assert_shows(&render(status.clone(), Vec::new()), &[], &["data-action", "Sign out"]);
    for (right, may_drain) in [("switch", false), ("members", true), ("all", true)] {
        let token = json!({"name": "ops", "owner": "ann", "expires_ms": 1, "expired": false, "administrator": false,
            "rights": [{"right": right}]});
        let token = Some(serde_json::from_value(token).expect("a token"));
        let page = html::page(&Content { token, status: status.clone(), ..Content::default() });
        assert_shows(&page, &["data-action=\"power\"", "Sign out"], &[]);
        assert_eq!(page.contains("Drain mgt1"), may_drain, "{right}");
    }
}

#[test]
fn a_critical_node_leaves_the_collective_healthy_but_a_failed_service_does_not() {
    let racks = || vec![rack("R1", vec![node("n1", None, 1, Condition::Critical), node("n2", None, 1, Condition::Ok)])];
    let mut status = seated();
    status.machines.states = vec![nodes_in_state("health", "critical", true, 1)];
    let shown = ["collective good calm", "<h1>Healthy</h1>", "1 of 2 needs attention", "1 node is in critical health"];
    assert_shows(&render(status.clone(), racks()), &shown, &[]);
    status.machines.states = vec![nodes_in_state("service.address", "failed", true, 1)];
    assert_shows(&render(status, racks()), &["<h1>Critical</h1><p>The service address of n1 is down.</p>"], &[]);
}

#[test]
fn the_nodes_of_an_unreachable_site_are_not_shown_as_healthy() {
    let health = vec![
        member_down("leeds1"),
        check("site-unreachable", "warning", "site leeds is unreachable; its nodes can only be changed there"),
    ];
    let mut status =
        Status { managed: 31, unknown_managers: 10, ..with_site("unreachable", None, ["alive", "down"], health) };
    status.machines.states = vec![nodes_in_state("health", "ok", true, 31), nodes_in_state("health", "ok", false, 10)];
    let behind = RackedNode { deployment: Some(Phase::Failed), ..node("lds1", None, 1, Condition::Unknown) };
    let shown = [
        "<h1>Site unreachable</h1>",
        "tile warning\"><h2>Managed nodes",
        "10 at an unreachable site",
        "tile unknown\"><h2>Health",
        "lds1: Unknown",
    ];
    assert_shows(&render(status, vec![rack("L1", vec![behind])]), &shown, &["member is down", "OS deployment failed"]);
}

#[test]
fn a_partitioned_site_shows_its_own_nodes() {
    let health = vec![
        check("no-quorum", "critical", "no quorum: 0 of 1 votes, 1 needed"),
        member_down("mgt1"),
        check("site-partitioned", "warning", "site leeds is partitioned; it keeps managing its own nodes"),
    ];
    let mut status = with_site("partitioned", Some(0), ["down", "alive"], health);
    (status.standing, status.quorum.quorate) = (Standing::Isolated, false);
    status.machines.states = vec![nodes_in_state("power", "on", true, 10), nodes_in_state("power", "on", false, 31)];
    let shown =
        ["collective warning", "<h1>Site partitioned</h1>", "10 <small>of 10 here", "10 <small>on", "31 unknown"];
    assert_shows(&render(status, Vec::new()), &shown, &["member is down", "Unknown without quorum"]);
}

#[test]
fn the_root_cause_comes_before_its_more_severe_effect() {
    let status = Status {
        standing: Standing::Seated,
        quorum: Votes { quorate: true, ..Votes::default() },
        members: vec![member("mgt1", "alive"), member("mgt2", "alive"), member("mgt3", "down")],
        health: vec![
            check("unmanaged-nodes", "critical", "2 of 4 nodes have no manager; only mgt3 may manage them"),
            check("member-down", "warning", "mgt3 is down: no answer"),
        ],
        ..Status::default()
    };
    let page = render(status, Vec::new());
    assert!(page.contains("<h1>Critical</h1><p>mgt3 is down. 2 of 4 nodes have no manager.</p>"), "{page}");
    assert!(page.contains("Root cause</span><strong>mgt3 is down</strong><p>no answer</p>"), "{page}");
    let links = ["up", "down"].map(|class| page.matches(&format!("<line class=\"{class}\"")).count());
    assert_eq!(links, [1, 2]);
}

#[test]
fn a_handover_is_no_degradation_unless_a_member_has_failed_or_nodes_are_stranded() {
    for (state, stranded, title) in [("alive", 0, "Healthy"), ("suspect", 0, "Degraded"), ("alive", 1, "Degraded")] {
        let mut status = seated();
        status.members = vec![member("mgt1", "alive"), member("mgt2", state)];
        status.health = vec![check("unmanaged-nodes", "warning", "2 of 4 nodes have no manager")];
        (status.unmanaged.moving, status.unmanaged.stranded) = (2, stranded);
        assert_shows(&render(status, Vec::new()), &[&format!("<h1>{title}</h1>")], &[]);
    }
}

#[test]
fn a_handover_is_no_failover() {
    for (state, shown) in [("alive", "2 being handed over"), ("down", "2 failing over")] {
        let mut status = seated();
        status.members = vec![member("mgt1", "alive"), member("mgt2", state)];
        status.unmanaged.moving = 2;
        let tone = if state == "alive" { "good" } else { "warning" };
        assert_shows(&render(status, Vec::new()), &[shown, &format!("tile {tone}\"><h2>Managed nodes")], &[]);
    }
}

#[test]
fn a_job_with_a_failed_node_is_an_alert_but_no_degradation() {
    for code in ["job-stalled", "job-failed", "nodes-left-drained"] {
        let counts = json!({"done": 1, "running": 0, "failed": 1, "unknown": 0, "waiting": 1});
        let job = json!({"id": "1a", "operation": "power on", "state": "paused", "counts": counts});
        let mut status = seated();
        status.machines.jobs = vec![serde_json::from_value(job).expect("a job")];
        status.health = vec![check(code, "warning", "job 1a (power on) is paused")];
        assert_shows(&render(status, Vec::new()), &["<h1>Healthy</h1>", "is paused", "1 active"], &[]);
    }
}

#[test]
fn suspect_members_are_reported_as_the_cause_of_a_lost_quorum() {
    let status = Status {
        members: vec![member("mgt1", "alive"), member("mgt2", "suspect"), member("mgt3", "suspect")],
        health: vec![check("no-quorum", "critical", "no quorum: 1 of 3 votes, 2 needed")],
        ..Status::default()
    };
    let page = render(status, Vec::new());
    let names = "<span class=\"whole\">mgt[2-3]</span>";
    assert!(page.contains(&format!("<h1>No quorum</h1><p>{names} are not responding. This member rejects")), "{page}");
    assert!(page.contains(&format!("Unreachable: {names}")), "{page}");
}

#[test]
fn a_member_without_quorum_does_not_blame_the_others() {
    let status = Status {
        members: vec![member("mgt1", "alive"), member("mgt2", "down")],
        health: vec![
            check("no-quorum", "critical", "no quorum: 1 of 2 votes, 2 needed"),
            check("member-down", "warning", "mgt2 is unreachable from this member: no response"),
        ],
        ..Status::default()
    };
    let shown = ["<p>mgt2 is unreachable from this member. This member rejects"];
    assert_shows(&render(status, Vec::new()), &shown, &["Root cause", "mgt2 is down"]);
}

#[test]
fn the_dashboard_escapes_html_and_control_characters_in_user_input() {
    let awkward = "\"><img src=x>&rack=\u{1b}[2J\u{202e}";
    let hint = format!("Then: collective {awkward}");
    let status = Status { health: vec![Health { hint, ..check("x", "critical", awkward) }], ..Status::default() };
    let nodes = vec![node("n1", Some(1), 1, Condition::Ok)];
    let page = render(status, vec![Rack { room: awkward.to_owned(), row: awkward.to_owned(), ..rack(awkward, nodes) }]);
    assert!(!page.contains("<img") && !page.contains(['\u{1b}', '\u{202e}']), "{page}");
    assert!(page.contains(r"&lt;img src=x&gt;&amp;rack=\u{1b}[2J\u{202e}"), "{page}");
    assert!(page.contains("?rack=%22%3E%3Cimg%20src%3Dx%3E%26rack%3D"), "{page}");
}

#[test]
fn every_node_is_drawn_even_if_positions_overlap_or_are_impossible() {
    let positions = [(Some(1), 4), (Some(2), 1), (Some(2), 1), (Some(60), 255), (Some(255), 255), (None, 1)];
    let nodes =
        positions.iter().enumerate().map(|(n, (unit, height))| node(&format!("n{n}"), *unit, *height, Condition::Ok));
    let page = render(Status::default(), vec![rack("R1", nodes.collect())]);
    for number in 0..positions.len() {
        assert_eq!(page.matches(&format!("href=\"?node=n{number}\"")).count(), 1, "n{number} in {page}");
    }
}

#[test]
fn a_large_installation_has_a_small_page_that_shows_its_one_failure() {
    let nodes = |rack: usize, size: usize, failed| {
        let condition = |number| if (rack, number) == failed { Condition::Critical } else { Condition::Ok };
        (0..size).map(|number| node(&format!("r{rack}n{number}"), None, 1, condition(number))).collect()
    };
    let racked = (0..1_000).map(|number| rack(&format!("R{number}"), nodes(number, 20, (999, 7)))).collect();
    let unracked = vec![rack("", nodes(0, 20_000, (0, 19_999)))];
    for (racks, failure) in
        [(racked, "critical\" href=\"?rack=R999&"), (unracked, "critical\" href=\"?node=r0n19999\"")]
    {
        let page = render(Status::default(), racks);
        assert!(page.len() < 200_000 && page.contains(failure), "{} bytes", page.len());
    }
}

#[test]
fn deployments_show_in_the_racks_the_tiles_and_the_alerts() {
    let deployed = |name, phase, condition| RackedNode { deployment: Some(phase), ..node(name, None, 1, condition) };
    let nodes = vec![
        deployed("n1", Phase::Failed, Condition::Ok),
        deployed("n2", Phase::Installing, Condition::Ok),
        deployed("n3", Phase::Installing, Condition::Critical),
        deployed("n4", Phase::Waiting, Condition::Off),
        deployed("n5", Phase::Done, Condition::Ok),
    ];
    let shown = [
        "n1: Deployment failed",
        "n2: Deploying",
        "n3: Critical",
        "n4: Awaiting boot",
        "n5: OK",
        "1 <small>failed",
        "2 in progress ·",
        "1 waiting ·",
        "OS deployment failed on 1 node",
        "<h1>Healthy</h1>",
    ];
    assert_shows(&render(seated(), vec![rack("R1", nodes)]), &shown, &[]);
}

#[test]
fn a_removed_member_is_out_of_service_and_its_data_may_be_out_of_date() {
    let texts = ["Out of service", "Data may be out of date"];
    let status = Status { health: vec![check("removed", "critical", "it was removed")], ..Status::default() };
    assert_shows(&render(status, Vec::new()), &texts, &[]);
    assert_shows(&render(seated(), Vec::new()), &[], &texts);
}

#[test]
fn a_risk_to_the_quorum_without_another_cause_keeps_its_own_message() {
    let status = Status { health: vec![check("quorum-at-risk", "warning", "one vote is void")], ..seated() };
    assert_shows(&render(status, Vec::new()), &["vote is void"], &["One more failure stops writes."]);
}

#[test]
fn a_missing_link_is_shown_only_between_members_that_are_online() {
    let row = json!({"member": "mgt1", "age_ms": 0, "hash": "", "sees": [{"member": "mgt2", "state": "down"}]});
    let view = View { rows: vec![serde_json::from_value(row).expect("a row")], ..View::default() };
    for (observer, other, is_shown) in [("alive", "alive", true), ("alive", "down", false), ("down", "alive", false)] {
        let status = Status { members: vec![member("mgt1", observer), member("mgt2", other)], ..seated() };
        let page = html::page(&Content { status, view: view.clone(), ..Content::default() });
        assert_eq!(page.contains("Unreachable from mgt1"), is_shown, "{observer} {other}");
    }
}
