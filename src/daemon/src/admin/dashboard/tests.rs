//! Tests of whole pages.

use collective_api::{Condition, Health, MemberStatus, Rack, RackedNode, Standing, Votes};
use collective_types::name::NodeName;
use serde_json::json;

use super::*;

fn member(name: &str, state: &str) -> MemberStatus {
    let member = json!({"name": name, "state": state, "role": "voter", "votes": true, "learner": false,
        "draining": false, "manages": 0, "fingerprint": ""});
    serde_json::from_value(member).expect("a member")
}

fn check(code: &str, severity: &str, message: &str) -> Health {
    Health { code: code.into(), severity: severity.into(), message: message.into(), hint: String::new() }
}

fn node(name: &str, unit: Option<u8>, height: u8, condition: Condition) -> RackedNode {
    let name = NodeName::new(name).expect("a name");
    RackedNode { name, unit, height, condition, is_reserved: false, lost_manager: None }
}

fn rack(name: &str, nodes: Vec<RackedNode>) -> Rack {
    Rack { name: name.to_owned(), nodes, ..Rack::default() }
}

fn render(status: Status, racks: Vec<Rack>) -> String {
    let overview = Overview { racks, ..Overview::default() };
    let nodes = Some(Arc::new(Nodes::draw(overview)));
    html::page(&Content { status, nodes, ..Content::default() })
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
fn suspect_members_are_named_as_the_cause_of_a_lost_quorum() {
    let status = Status {
        members: vec![member("mgt1", "alive"), member("mgt2", "suspect"), member("mgt3", "suspect")],
        health: vec![check("no-quorum", "critical", "no quorum: 1 of 3 votes, 2 needed")],
        ..Status::default()
    };
    let page = render(status, Vec::new());
    assert!(page.contains("<h1>No quorum</h1><p>mgt[2-3] are not responding. This member rejects"), "{page}");
    assert!(page.contains("Offline: mgt[2-3]"), "{page}");
}

#[test]
fn text_from_users_stays_text() {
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
fn a_large_site_has_a_small_page_that_shows_its_one_failure() {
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
fn a_failed_installation_raises_an_alert_without_its_detail() {
    let failed = json!({"node": "n7", "profile": "p", "state": "failed", "since_ms": 0, "detail": "private"});
    let deployments = vec![serde_json::from_value(failed).expect("a deployment")];
    let nodes = Some(Arc::new(Nodes::draw(Overview { deployments, ..Overview::default() })));
    let page = html::page(&Content { nodes, ..Content::default() });
    assert!(page.contains("OS deployment failed on 1 node") && !page.contains("private"), "{page}");
}
