//! Tests of handing over nodes to another member while an action runs on them or is about to start.

use collective_api::{Balance, MemberLoad, Ran, call};

use crate::core::Input;

use super::*;

impl Lone {
    fn ask_for(&mut self, id: u64, request: Request) -> Option<Response> {
        self.replies.clear();
        let entropy = Box::new([0; 40]);
        self.handle(Event::Request { id: RequestId(id), request, requester: None, within_ms: 60_000, entropy });
        self.replies.pop()
    }

    /// Orders the member to hand over n1 and n2. Returns why each stays; none for those that go.
    fn hand_over(&mut self) -> Vec<Option<String>> {
        let answer = self.order(false);
        reasons(answer)
    }

    fn order(&mut self, wait: bool) -> Option<Response> {
        let nodes = ["n1", "n2"].map(|name| NodeName::new(name).expect("a valid name")).to_vec();
        let to = MemberName::new("mgt1").expect("a valid name");
        self.ask_for(7, Request::HandOver(call::HandOver { nodes, to, wait }))
    }

    fn run_on(&mut self, nodes: &str) {
        let request = Request::run(nodes, "tick", Vec::new());
        assert_eq!(self.ask_for(5, request), None);
    }
}

/// Returns why each node stays; none for those that go.
fn reasons(answer: Option<Response>) -> Vec<Option<String>> {
    match answer {
        Some(Response::Ran(Ran { results, .. })) => {
            results.into_iter().map(|result| result.error.map(|error| error.message)).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn prepared() -> Lone {
    let mut lone = Lone::start();
    lone.define("n[1-2]");
    lone.finish_saves();
    lone.set("n[1-2]", "collective.managercandidates=mgt1");
    lone.finish_saves();
    lone
}

#[test]
fn a_running_action_prevents_a_handover() {
    let mut lone = prepared();
    lone.run_on("n1");
    assert_eq!(lone.ran.len(), 1);

    assert_eq!(lone.hand_over(), [Some("an action is running".to_owned()), None]);

    assert!(lone.ended.is_empty(), "the action goes on");
}

#[test]
fn a_node_is_handed_over_as_soon_as_its_action_ends() {
    let mut lone = prepared();
    lone.run_on("n1");
    assert_eq!(lone.order(true), None, "it waits");
    lone.wake_after(Duration::from_secs(1));
    assert_eq!(lone.ran.len(), 1, "the order is not an action");

    lone.end_action();

    let answer = lone.replies.iter().rev().find(|reply| matches!(reply, Response::Ran(ran) if ran.results.len() == 2));
    assert_eq!(reasons(answer.cloned()), [None, None]);
}

#[test]
fn no_action_starts_on_a_node_that_is_leaving() {
    let mut lone = prepared();
    assert_eq!(lone.hand_over(), [None, None]);
    lone.run_on("n1");
    lone.finish_saves();
    assert!(lone.ran.is_empty(), "it would be ended at once");

    // The next manager did not take the node.
    lone.wake_after(Timing::LAN.lease() / 2);
    lone.wake_after(Timing::LAN.lease() / 2);

    assert_eq!(lone.ran.len(), 1);
}

#[test]
fn a_single_member_has_nothing_to_rebalance() {
    let mut lone = prepared();
    let Some(Response::Balance(plan)) = lone.ask_for(3, Request::PlanBalance(call::PlanBalance { nodes: None })) else {
        panic!("a plan is expected");
    };
    let member = MemberName::new("mgt1").expect("a valid name");
    let members = vec![MemberLoad { member, manages: 2, then: 2 }];
    assert_eq!(plan, Balance { members, dry_run: true, ..Balance::default() });
}

#[test]
fn a_node_that_a_command_waits_for_is_claimed_before_the_others() {
    let mut lone = Lone::start_migrated();
    let request = r#"{"request":"define-groups","groups":"rack","assignments":["collective.managercandidates=mgt9"]}"#;
    lone.request(serde_json::from_str(request).expect("a request"));
    lone.finish_saves();
    lone.request(Request::DefineNodes { nodes: "n[1-3000]".into(), assignments: vec!["groups=rack".into()] });
    lone.finish_saves();
    let request = r#"{"request":"set-attributes","target":{"group":"rack"},"yes":true,
        "assignments":["collective.managercandidates=mgt1"]}"#;
    lone.request(serde_json::from_str(request).expect("a request"));
    let [awaited, other] = ["n3000", "n2999"].map(|name| NodeName::new(name).expect("a name"));
    for _ in 0..20 {
        lone.core.ownership.claim_first(vec![awaited.clone()]);
        if !lone.finish_save() {
            lone.wake_after(Duration::from_millis(1));
        }
        if lone.core.ownership.is_acting(&awaited) {
            break;
        }
    }
    assert!(lone.core.ownership.is_acting(&awaited));
    assert!(!lone.core.ownership.is_acting(&other));
}

#[test]
fn a_power_operation_prevents_a_handover_and_a_console_does_not() {
    for (action, class, stays) in [
        ("power", &[Work::URGENT][..], true),
        ("power", &[Work::URGENT, Work::SHUTDOWN], true),
        ("console", &[], false),
    ] {
        let mut lone = prepared();
        lone.class = class.iter().map(ToString::to_string).collect();
        lone.request(Request::run("n1", action, Vec::new()));
        assert_eq!(lone.ran.len(), 1);
        assert_eq!(lone.hand_over()[0].is_some(), stays, "{action} {class:?}");
    }
}

#[test]
fn queued_events_delay_each_round_of_elections_for_a_limited_time() {
    let mut lone = prepared();
    lone.core.apply(Input::Backlog(true), lone.now);
    for node in ["n1", "n2"] {
        let before = lone.core.ownership.elections();
        lone.set(node, "collective.managercandidates=everything");
        lone.finish_saves();
        // The pause counts from the first event after the last round, however long that round has taken.
        for (millis, has_elected) in [(200, false), (99, false), (1, true)] {
            lone.wake_after(Duration::from_millis(millis));
            assert_eq!(lone.core.ownership.elections() > before, has_elected, "{node} after {millis} ms");
        }
    }
}
