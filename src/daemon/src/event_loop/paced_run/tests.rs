//! Tests the pace with a simulated member and a paused clock.

use collective_api::{Nodes, Person, Ran, Request, Response};
use collective_db::Requester;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// The start of an action on a node: the second, the node and the arguments.
type Start = (u64, String, String);

fn names(range: &str) -> Vec<NodeName> {
    let names = noderange::expand_names(&noderange::parse(range).expect("a noderange")).expect("only names");
    names.iter().map(|name| NodeName::new(name).expect("a name")).collect()
}

/// Returns a member on which each action takes a second, and the actions that it has started. From the third second on,
/// `taken` is the name of another node.
fn member() -> (Delegate, Arc<Mutex<Vec<Start>>>) {
    let (starts, began) = (Arc::new(Mutex::new(Vec::new())), Instant::now());
    let started = Arc::clone(&starts);
    let delegate = Delegate::sending_to(move |asked| match asked.request {
        Request::Expand(call::Expand { expression, .. }) => {
            let is_taken = expression.contains("taken") && began.elapsed() >= SECOND * 2;
            let found =
                Nodes { nodes: names(&expression), named_at: Some(1 + u64::from(is_taken)), ..Nodes::default() };
            drop(asked.answer.send(Response::Nodes(found).into()));
        }
        Request::Run(run) => {
            assert!(run.number.is_some(), "a power cycle would become a job");
            let mut ran = Ran::default();
            for node in names(&run.nodes) {
                let start = (began.elapsed().as_secs(), node.to_string(), run.arguments.join(" "));
                started.lock().expect("no panic").push(start);
                ran.results.push(ActionResult { status: Some(0), ..ActionResult::new(node, None) });
            }
            tokio::spawn(async move {
                sleep(SECOND).await;
                drop(asked.answer.send(Response::Ran(ran).into()));
            });
        }
        other => panic!("unexpected {other:?}"),
    });
    (delegate, starts)
}

fn paced(request: Value) -> Arc<PacedRun> {
    let request = serde_json::from_value(request).expect("a request");
    Arc::new(PacedRun { request, user: Some("ann".to_owned()), progress: Mutex::default() })
}

/// Completes a request. Returns the actions that have started, and the error of each node.
async fn complete(request: Value) -> Result<(Vec<Start>, Vec<Option<ErrorCode>>), Refusal> {
    let (delegate, starts) = member();
    let results = paced(request).complete(&delegate).await?.outline();
    let starts = starts.lock().expect("no panic").clone();
    Ok((starts, results.into_iter().map(|result| result.error.map(|error| error.code)).collect()))
}

fn seconds(starts: &[Start]) -> Vec<u64> {
    starts.iter().map(|(second, ..)| *second).collect()
}

#[tokio::test(start_paused = true)]
async fn nodes_start_at_the_requested_pace() {
    for (mut request, expected) in [
        (json!({}), [0, 0, 0, 0, 0]),
        (json!({"at_once": 2}), [0, 0, 1, 1, 2]),
        (json!({"at_once": usize::MAX}), [0, 0, 0, 0, 0]),
        (json!({"at_once": 4, "at_once_percent": 60}), [0, 0, 0, 1, 1]),
        (json!({"at_once": 2, "every_ms": 3_000}), [0, 0, 4, 4, 8]),
        (json!({"every_ms": 1_000}), [0, 2, 4, 6, 8]),
    ] {
        (request["nodes"], request["action"]) = (json!("n[1-5]"), json!("sensors"));
        let (starts, errors) = complete(request.clone()).await.expect("it is valid");
        assert_eq!((seconds(&starts), errors), (expected.to_vec(), vec![None; 5]), "{request}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_node_starts_once_and_the_limit_is_never_exceeded() {
    for at_once in [23, 24, 25, 49, 100, 299, 300] {
        let request = json!({"nodes": "n[1-300]", "action": "sensors", "at_once": at_once});
        let (mut starts, _) = complete(request).await.expect("it is valid");
        let busiest = seconds(&starts).chunk_by(PartialEq::eq).map(<[_]>::len).max().expect("a start");
        assert!((at_once * 9 / 10..=at_once).contains(&busiest), "{busiest} of {at_once}");

        starts.sort_by_key(|(_, node, _)| NodeName::new(node).expect("a name"));
        let mut expected = names("n[1-300]");
        expected.sort();
        assert!(starts.iter().map(|(_, node, _)| node.as_str()).eq(expected.iter().map(NodeName::as_str)));
    }
}

#[tokio::test(start_paused = true)]
async fn each_node_gets_its_own_arguments() {
    let own = json!({"n2": ["root", "two"], "elsewhere": ["root", "never"]});
    let request = json!({"nodes": "n[1-3]", "action": "shell", "arguments": ["root", "usual"], "node_arguments": own});
    let (mut starts, _) = complete(request).await.expect("it is valid");
    starts.sort();
    let expected = [("n1", "root usual"), ("n2", "root two"), ("n3", "root usual")];
    assert_eq!(starts, expected.map(|(node, arguments)| (0, node.to_owned(), arguments.to_owned())));
}

#[tokio::test(start_paused = true)]
async fn nothing_starts_after_the_deadline_or_on_the_next_holder_of_a_name() {
    let late = json!({"nodes": "n[1-3]", "action": "sensors", "every_ms": u64::MAX});
    let (starts, errors) = complete(late).await.expect("it is valid");
    assert_eq!(
        (starts.len(), errors),
        (1, vec![None, Some(ErrorCode::NotBegunInTime), Some(ErrorCode::NotBegunInTime)])
    );

    let renamed = json!({"nodes": "a,taken,z", "action": "sensors", "every_ms": 5_000});
    let (starts, errors) = complete(renamed).await.expect("it is valid");
    assert_eq!((starts.len(), errors), (2, vec![None, Some(ErrorCode::ConditionFailed), None]));

    let before_request = json!({"nodes": "a", "action": "sensors", "named_at": 0});
    assert_eq!(complete(before_request).await, Ok((Vec::new(), vec![Some(ErrorCode::ConditionFailed)])));
}

#[tokio::test(start_paused = true)]
async fn an_operation_that_needs_a_job_and_arguments_that_could_hide_a_change_are_refused() {
    for request in [
        json!({"nodes": "n1", "action": "power", "arguments": ["reboot"], "at_once": 1}),
        json!({"nodes": "n1", "action": "power", "arguments": ["status"], "node_arguments": {"n1": ["off"]}}),
    ] {
        assert_eq!(complete(request).await.map_err(|refusal| refusal.code), Err(ErrorCode::Usage));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_the_results_and_no_node_starts_after_it_has_left() {
    let (delegate, starts) = member();
    let run = paced(json!({"nodes": "n[1-5]", "action": "sensors", "every_ms": 1_000}));
    let (answer, client) = tokio::sync::oneshot::channel();
    let running = Arc::clone(&run);
    answer_in_task(answer, async move { running.complete(&delegate).await });

    sleep(SECOND * 7 / 2).await;
    let RunSoFar { results, left, .. } = run.so_far(1);
    assert_eq!((Vec::from_iter(results.into_iter().map(|result| result.node)), left), (names("n2"), 3));

    drop(client);
    sleep(SECOND * 30).await;
    assert_eq!(seconds(&starts.lock().expect("no panic")), [0, 2]);
}

#[test]
fn only_its_user_and_administrators_find_a_run() {
    let run = paced(json!({"nodes": "n1", "action": "sensors", "number": 7}));
    let runs = PacedRuns(vec![Arc::downgrade(&run)]);
    let finds = |number, user: &str, is_limited: bool| {
        let limited = is_limited.then(|| Arc::new(Person::default()));
        let requester = Some(Requester { limited, ..Requester::new(user, "run-so-far") });
        runs.find(number, &RequestOrigin { requester, ..RequestOrigin::default() }).is_some()
    };
    assert!(finds(7, "ann", true) && finds(7, "root", false));
    assert!(!finds(7, "bob", true) && !finds(8, "ann", true));
}

#[tokio::test(start_paused = true)]
async fn each_call_has_the_options_of_the_request_and_skips_nodes_that_are_no_machines() {
    for anyway in [false, true] {
        let delegate = Delegate::answered_by(move |request| match request {
            Request::Expand(_) => {
                Some(Nodes { nodes: names("n1,service"), not_machines: names("service"), ..Nodes::default() }.into())
            }
            Request::Run(run) => {
                assert_eq!((run.nodes.as_str(), run.anyway, run.number), ("n1", anyway, Some(7)));
                Some(Refusal::new(ErrorCode::Permission, "", "").into())
            }
            other => panic!("unexpected {other:?}"),
        });
        let run = paced(json!({"nodes": "rack1", "action": "identify", "anyway": anyway, "number": 7}));
        let results = run.complete(&delegate).await.expect("it is valid").outline();
        let errors = Vec::from_iter(results.into_iter().map(|result| result.error.map(|error| error.code)));
        assert_eq!(errors, [Some(ErrorCode::Permission)]);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_starts_on_nodes_whose_names_cannot_be_checked() {
    let delegate = Delegate::answered_by(|request| match request {
        Request::Expand(call::Expand { stale: false, .. }) => {
            Some(Nodes { nodes: names("n1"), ..Nodes::default() }.into())
        }
        Request::Expand(_) => Some(Refusal::new(ErrorCode::NotFound, "", "").into()),
        other => panic!("unexpected {other:?}"),
    });
    let results = paced(json!({"nodes": "n1", "action": "identify"})).complete(&delegate).await.expect("it is valid");
    assert_eq!(results.outline()[0].error.as_ref().map(|error| error.code), Some(ErrorCode::NotFound));
}

#[tokio::test(start_paused = true)]
async fn anyway_lifts_no_refusal_of_a_paced_action() {
    let reboot = json!({"nodes": "n1", "action": "power", "arguments": ["reboot"], "anyway": true});
    let hidden = json!({"nodes": "n1", "action": "power", "node_arguments": {"n1": ["off"]}, "anyway": true});
    for request in [reboot, hidden] {
        assert_eq!(complete(request).await.map_err(|refusal| refusal.code), Err(ErrorCode::Usage));
    }
    let renamed = json!({"nodes": "a", "action": "identify", "named_at": 0, "anyway": true});
    assert_eq!(complete(renamed).await, Ok((Vec::new(), vec![Some(ErrorCode::ConditionFailed)])));
}
