//! Tests of the questions about the noderange of an action or a job.

use collective_client::transport::{ANSWERS_HEADER, OVERRIDE_HEADER};
use serde_json::{Value, json};

use super::*;
use crate::admin::api::Api;
use crate::admin::caller::Caller;

const MISTYPED: &str = "few,-typo";

/// A member with the groups `few` of 3 machines, `most` of 500 and `many` of 501. Each also has a node for a service.
#[derive(Default)]
struct Member {
    /// The kind of request that fails.
    failing: &'static str,
    named_at: Option<u64>,
}

#[async_trait]
impl Handler for Member {
    async fn request(&self, request: Request, _: RequestOrigin, _: Duration) -> Answer {
        let response = match request {
            _ if request.kind() == self.failing => Refusal::new(ErrorCode::TryAgain, "", "").into(),
            Request::CheckExclusions(call::CheckExclusions { nodes, for_change }) => {
                let is_mistyped = nodes.contains("typo") || (for_change && nodes.contains("!="));
                let questions = Vec::from_iter(is_mistyped.then(|| Question::new(Topic::Exclusion, "mistyped")));
                Response::Done(Done { questions, ..Done::default() })
            }
            Request::Expand(call::Expand { expression, .. }) if expression == "unknown" => {
                Refusal::new(ErrorCode::NotFound, "", "").into()
            }
            Request::Expand(call::Expand { expression, .. }) => {
                let machines = match expression.as_str() {
                    "many" => NODES_UNASKED_MAX + 1,
                    "most" => NODES_UNASKED_MAX,
                    _ => 3,
                };
                let nodes: Vec<NodeName> = (0..=machines).map(|n| format!("n{n}").parse().expect("a name")).collect();
                Response::Nodes(Nodes {
                    not_machines: nodes[..1].to_vec(),
                    nodes,
                    named_at: self.named_at,
                    ..Nodes::default()
                })
            }
            Request::Actions => {
                let actions = [("peek", false), ("tool", true)].map(|(action, changes)| ActionSummary {
                    action: action.to_owned(),
                    changes,
                    reads: vec!["show".to_owned()],
                    ..ActionSummary::default()
                });
                Response::Actions(Actions { actions: actions.to_vec(), ..Actions::default() })
            }
            other => panic!("unexpected {other:?}"),
        };
        response.into()
    }
}

async fn check(member: Member, headers: &[(&str, &str)], request: &Value) -> Result<Notes, Refusal> {
    let api = Api::new(Arc::new(member), Access::Full, Arc::default());
    let header = |name: &str| headers.iter().find(|(header, _)| *header == name).map(|(_, value)| *value);
    let request = Request::from_json(request.to_string().as_bytes()).expect("a request");
    exclusions::check(&api, &Caller::new(Arc::default(), header), &request).await
}

/// Returns the topic of the question that stops a request.
async fn open_topic(headers: &[(&str, &str)], request: &Value) -> Option<Topic> {
    check(Member::default(), headers, request).await.err().map(|refusal| refusal.questions[0].topic)
}

fn action(line: &str) -> Value {
    let words: Vec<_> = line.split(' ').collect();
    json!({"action": words[0], "arguments": words[1..]})
}

/// Returns the requests that run an action: at once, at a pace, and as a job.
fn ways_to_run(nodes: &str, line: &str) -> [Value; 3] {
    let direct = |kind: &str| {
        let mut request = action(line);
        (request["request"], request["nodes"]) = (kind.into(), nodes.into());
        request
    };
    [direct("run"), direct("run-paced"), json!({"request": "submit-job", "job": {"nodes": nodes, "run": action(line)}})]
}

#[tokio::test]
async fn only_an_action_that_may_change_machines_raises_questions() {
    for (line, changes) in [
        ("power off", true),
        ("tool set", true),
        ("known-to-managers", true),
        ("power status", false),
        ("sensors", false),
        ("tool show", false),
        ("peek", false),
        (LIST_ACTIONS, false),
    ] {
        for (nodes, topic) in [(MISTYPED, Topic::Exclusion), ("many", Topic::ManyNodes)] {
            for request in ways_to_run(nodes, line) {
                assert_eq!(
                    open_topic(&[(ANSWERS_HEADER, "script")], &request).await,
                    changes.then_some(topic),
                    "{request}"
                );
            }
        }
    }
}

#[tokio::test]
async fn each_answer_settles_only_its_own_question() {
    use Topic::{Exclusion, ManyNodes, NodeLimit};

    for (answers, overrides, nodes, expected) in [
        (None, "", "few", None),
        (None, "", MISTYPED, Some(Exclusion)),
        (None, "", "dynamic-group-with-typo", Some(Exclusion)),
        (None, "", "custom.role!=lgoin", Some(Exclusion)),
        (None, "", "many", None),
        (None, "yes", MISTYPED, None),
        (None, "anyway", MISTYPED, Some(Exclusion)),
        (Some("script"), "", "most", None),
        (Some("script"), "yes, anyway", "many", Some(ManyNodes)),
        (Some("user"), "", "many", Some(ManyNodes)),
        (Some("yes"), "", "many", None),
        (Some("yes"), "", MISTYPED, None),
        (Some("anyway, max-nodes=3"), "", MISTYPED, Some(Exclusion)),
        (Some("max-nodes=3"), "", "few", None),
        (Some("anyway, max-nodes=2"), "", "few", Some(NodeLimit)),
        (Some("exclusion, max-nodes=2"), "", MISTYPED, Some(NodeLimit)),
        (Some("max-nodes=501"), "", "many", None),
        (Some("max-nodes=500"), "", "many", Some(NodeLimit)),
    ] {
        let mut headers = vec![(OVERRIDE_HEADER, overrides)];
        headers.extend(answers.map(|answers| (ANSWERS_HEADER, answers)));
        for request in ways_to_run(nodes, "power off") {
            assert_eq!(open_topic(&headers, &request).await, expected, "{headers:?} {request}");
        }
    }
}

#[tokio::test]
async fn only_a_preview_or_its_own_yes_lets_a_job_pass_a_mistyped_exclusion() {
    let job = |key: &str, value: Value| json!({"request": "submit-job", "job": {"nodes": MISTYPED, "run": action("tool set"), key: value}});
    for (request, passes) in [
        (job("yes", false.into()), false),
        (job("anyway", true.into()), false),
        (job("yes", true.into()), true),
        (json!({"request": "preview", "question": job("yes", false.into())}), true),
    ] {
        assert_eq!(open_topic(&[], &request).await.is_none(), passes, "{request}");
    }
}

#[tokio::test]
async fn the_answer_about_many_nodes_does_not_count_for_other_nodes() {
    let [request, ..] = ways_to_run("many", "power off");
    let refusal = check(Member::default(), &[(ANSWERS_HEADER, "user")], &request).await.expect_err("a question");
    let headers = [(ANSWERS_HEADER, refusal.questions[0].id.as_str())];
    assert!(check(Member::default(), &headers, &request).await.is_ok());
    assert!(check(Member { named_at: Some(1), ..Member::default() }, &headers, &request).await.is_err());
}

#[tokio::test]
async fn nodes_that_cannot_be_counted_do_not_pass_a_limit() {
    let headers = [(ANSWERS_HEADER, "max-nodes=2")];
    for request in ways_to_run("few", "power off") {
        let outcome = check(Member { failing: "expand", ..Member::default() }, &headers, &request).await;
        assert_eq!(outcome.err().map(|refusal| refusal.code), Some(ErrorCode::TryAgain), "{request}");
    }
    for request in ways_to_run("unknown", "power off") {
        assert!(check(Member::default(), &headers, &request).await.is_ok(), "the action reports it: {request}");
    }
}

#[tokio::test]
async fn a_failed_lookup_stops_a_request_only_if_it_has_exclusions() {
    for (failing, nodes, passes) in
        [("check-exclusions", "few,-n1", false), ("actions", MISTYPED, false), ("check-exclusions", "few", true)]
    {
        let [request, ..] = ways_to_run(nodes, "peek");
        assert_eq!(
            check(Member { failing, ..Member::default() }, &[], &request).await.is_ok(),
            passes,
            "{failing} {nodes}"
        );
    }
}
