//! Tests of `rebalance`, which moves nodes a few at a time.

use std::sync::atomic::{AtomicUsize, Ordering};

use collective_api::call;
use collective_nodes::noderange;

use super::*;

/// A plan for so many nodes, which mgt1 would hand to mgt2.
fn plan(nodes: usize) -> Balance {
    let nodes: Vec<_> = (1..=nodes).map(|number| node(&format!("n{number}"))).collect();
    let load = |member, manages, then| MemberLoad { member: name(member), manages, then };
    let count = nodes.len();
    let folded = format!("n[1-{count}]");
    let moves = vec![NodeMoves { from: name("mgt1"), to: name("mgt2"), nodes, folded }];
    let members = vec![load("mgt1", 2 * count, count), load("mgt2", 0, count)];
    Balance { members, moves: if count > 0 { moves } else { Vec::new() }, dry_run: true, ..Balance::default() }
}

fn result_of(node: NodeName, error: Option<Refusal>) -> ActionResult {
    let status = error.is_none().then_some(0);
    ActionResult { node, manager: None, token: None, status, output: Vec::new(), stderr: Vec::new(), error }
}

fn managed_by_mgt2(nodes: &str) -> Managers {
    let names = noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed)).expect("a noderange");
    let status = |name: &String| ManagerStatus {
        manager_unknown: false,
        site: None,
        node: node(name),
        manager: Some(super::name("mgt2")),
        desired: None,
        preferred: None,
        candidates: Vec::new(),
        token: None,
        reason: String::new(),
        ruled_out: Vec::new(),
        unknown: Vec::new(),
    };
    Managers { nodes: names.iter().map(status).collect(), ..Managers::default() }
}

/// A daemon with that plan. It hands over every node, unless `refuse` returns an error for it.
fn daemon(nodes: usize, refuse: fn(&str) -> Option<Refusal>) -> Daemon {
    Daemon::start(move |request| match request {
        Request::PlanBalance { .. } => Response::Balance(plan(nodes)),
        Request::HandOver(call::HandOver { nodes, .. }) => {
            let results = nodes.iter().map(|node| result_of(node.clone(), refuse(node.as_str()))).collect();
            Response::Ran(Ran { results, ..Ran::default() })
        }
        Request::Managers(call::Managers { nodes: Some(nodes), .. }) => Response::Managers(managed_by_mgt2(nodes)),
        Request::Converge => Response::done("exchanged"),
        other => panic!("not expected: {other:?}"),
    })
}

/// Returns how many nodes each request hands over.
fn batch_sizes(daemon: &Daemon) -> Vec<usize> {
    let of = |request: &Request| match request {
        Request::HandOver(call::HandOver { nodes, .. }) => Some(nodes.len()),
        _ => None,
    };
    daemon.asked().iter().filter_map(of).collect()
}

#[test]
fn nodes_move_a_stated_number_at_a_time() {
    let daemon = daemon(5, |_| None);
    let dry = daemon.run("collective rebalance --dry-run");
    let text = "FROM  TO    MOVES  NODES\nmgt1  mgt2  5      n[1-5]\n5 nodes would move; mgt[1-2]: 5 nodes each\n";
    assert_eq!((dry.code, dry.out.as_str()), (0, text), "{dry:?}");
    assert!(batch_sizes(&daemon).is_empty());

    let moved = daemon.run("collective rebalance --at-a-time 2");

    let text = "FROM  TO    MOVED  NODES\nmgt1  mgt2  5      n[1-5]\n5 nodes moved; mgt[1-2]: 5 nodes each\n";
    assert_eq!((moved.code, moved.out.as_str()), (0, text), "{moved:?}");
    assert_eq!(batch_sizes(&daemon), [2, 2, 1]);
    assert_eq!(daemon.run("collective rebalance --at-a-time 0").code, 64);
}

#[test]
fn rebalance_skips_and_reports_a_node_with_a_stuck_action() {
    let busy = |node: &str| (node == "n2").then(|| Refusal::new(ErrorCode::Failure, "an action is running", ""));
    let daemon = daemon(3, busy);
    let answer = daemon.run("collective rebalance");
    assert!(answer.code == 0 && answer.out.contains("mgt1  mgt2  2      n1,n3\n2 nodes moved; "), "{answer:?}");
    assert_data_eq!(
        &answer.err,
        str![[r#"
waiting for actions on n2
1 node did not move: n2: an action is running

"#]]
    );
    let answer = daemon.run("collective rebalance -o json");
    let document: Balance = serde_json::from_str(&answer.out).expect("a document");
    assert_eq!(document.stayed[0].nodes, [node("n2")]);
    assert_eq!(document.members.iter().map(|member| member.then).collect::<Vec<_>>(), [4, 2]);
}

#[test]
fn a_concurrent_rebalance_causes_a_new_plan() {
    let (plans, handovers) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let daemon = Daemon::start(move |request| match request {
        // At first four nodes are to move. Somebody else moves two of them meanwhile, so one is left at the end.
        Request::PlanBalance { .. } => {
            let nodes = [4, 1, 0][plans.fetch_add(1, Ordering::Relaxed).min(2)];
            Response::Balance(plan(nodes))
        }
        Request::HandOver(call::HandOver { nodes, .. }) => {
            let is_first = handovers.fetch_add(1, Ordering::Relaxed) == 0;
            let refusal =
                |number| (is_first && number > 1).then(|| Refusal::new(ErrorCode::TryAgain, "it has no manager", ""));
            let results = nodes.iter().enumerate().map(|(number, node)| result_of(node.clone(), refusal(number)));
            Response::Ran(Ran { results: results.collect(), ..Ran::default() })
        }
        Request::Managers(call::Managers { nodes: Some(nodes), .. }) => Response::Managers(managed_by_mgt2(nodes)),
        Request::Converge => Response::done("exchanged"),
        other => panic!("not expected: {other:?}"),
    });
    let answer = daemon.run("collective rebalance");
    assert_eq!((answer.code, answer.err.as_str()), (0, ""), "{answer:?}");
    assert!(answer.out.ends_with("3 nodes moved; mgt[1-2]: 1 node each\n"), "{answer:?}");
    assert_eq!(batch_sizes(&daemon), [4, 1]);
}

#[test]
fn nodes_that_never_arrive_are_reported_after_some_plans() {
    let daemon = daemon(2, |_| Some(Refusal::new(ErrorCode::TryAgain, "it has no manager", "")));
    let answer = daemon.run("collective rebalance");
    assert_eq!(answer.code, 75, "{answer:?}");
    assert_data_eq!(
        &answer.err,
        str![[r#"
2 nodes did not move: n[1-2]: it has no manager
collective: it has no manager

"#]]
    );
}

#[test]
fn many_nodes_move_only_after_a_confirmation() {
    let daemon = daemon(501, |_| None);
    for (line, code) in [("", 107), ("-m 500", 107), ("--dry-run", 0), ("-y", 0), ("-m 501", 0)] {
        assert_eq!(daemon.run(&format!("collective rebalance {line}")).code, code, "{line}");
    }
    assert_eq!(batch_sizes(&daemon).iter().sum::<usize>(), 2 * 501);
}

#[test]
fn rebalance_moves_nothing_if_nodes_are_balanced() {
    let answer = daemon(0, |_| None).run("collective rebalance");
    assert_eq!((answer.code, answer.out.as_str()), (0, "nothing to move; mgt[1-2]: 0 nodes each\n"), "{answer:?}");
}

#[test]
fn rebalance_reports_a_lagging_member_and_still_plans() {
    let daemon = Daemon::start(|request| match request {
        Request::Converge => Refusal::new(ErrorCode::TimedOut, "the data has not been synced with mgt3 yet", "").into(),
        _ => Response::Balance(plan(5)),
    });
    let answer = daemon.run("collective rebalance --dry-run");
    assert_eq!(answer.code, 0);
    assert_data_eq!(
        &answer.out,
        str![[r#"
FROM  TO    MOVES  NODES
mgt1  mgt2  5      n[1-5]
5 nodes would move; mgt[1-2]: 5 nodes each

"#]]
    );
    assert_data_eq!(
        &answer.err,
        str![[r#"
the data has not been synced with mgt3 yet; the plan may not reflect the latest changes

"#]]
    );
}
