//! Which writes raise a question, and which answers settle it.

use collective_planner::planner::Planner;
use collective_planner::planning::{Plan, Subject};

use super::adoption::adopt_with;
use super::snapshots::planner_of;
use super::*;

/// Checks the topics of the open questions of each request, for a sender with this header of answers.
#[track_caller]
pub(super) fn assert_asked(mut planner: Planner, rows: &[(&str, &str, &str)]) {
    let mut wrong = Vec::new();
    for (header, line, expected) in rows {
        let answers = Some(Arc::new(Answers::from_header(header)));
        planner.requester = Some(Requester { answers, ..Requester::new(ADMIN, "test") });
        let questions = match planner.run(Subject::Request(request(line))) {
            Plan::Reply(Response::Error(refused)) => {
                assert_eq!(refused.error.code, ErrorCode::NeedsForce, "{line}: {refused:?}");
                refused.error.questions
            }
            _ => Vec::new(),
        };
        let topics = Vec::from_iter(questions.iter().map(|question| question.topic.rule().name)).join(" ");
        if topics != *expected {
            wrong.push(format!("{header}: {line}: expected [{expected}], got [{topics}]"));
        }
    }
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

/// Unlike the short form `remove`, this confirms nothing.
fn remove(nodes: &str) -> String {
    format!("remove-nodes {}", json!({ "nodes": nodes }))
}

/// Unlike the short form `set`, this confirms nothing.
fn set(nodes: &str, assignment: &str) -> String {
    format!("set-attributes {}", json!({"target": {"nodes": nodes}, "assignments": [assignment]}))
}

#[test]
fn removing_nodes_by_their_group_needs_yes_or_a_limit_that_holds() {
    let mut bench = Bench::new();
    bench.prepare(&["define-group rack[1-2]", "define n3 groups=rack2"]);
    assert_asked(planner_of(&bench), &[("", &remove("everything"), "everything"), ("", &remove("rack2"), "")]);

    bench.prepare(&["define n[1-2] groups=rack1"]);
    assert_asked(
        planner_of(&bench),
        &[
            ("", &remove("n[1-2]"), ""),
            ("", &remove("rack1"), "group-nodes"),
            ("anyway", &remove("rack1"), "group-nodes"),
            ("group-nodes", &remove("everything"), "everything"),
            ("yes", &remove("rack1"), ""),
            ("", "remove rack1", ""),
            ("max-nodes=2", &remove("rack1"), ""),
            ("max-nodes=1", &remove("rack1"), "node-limit"),
            ("max-nodes=1", &remove("n[1-2]"), "node-limit"),
        ],
    );
}

#[test]
fn a_user_is_asked_only_if_something_would_be_lost_or_adopted() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["define-group empty", "define-group valued custom.a=1", &adopt_with(false, &["n1 pxe mac=1"])]);
    assert_asked(
        planner_of(&bench),
        &[
            ("user", "remove-group rack1", "group-removal"),
            ("user", "remove-group empty,valued", "group-removal"),
            ("user", "remove-group empty", ""),
            ("script", "remove-group rack1", ""),
            ("user", r#"set-retention {"history_days":1,"audit_log_days":36500}"#, "retention"),
            ("user", r#"set-retention {"audit_log_mib":16}"#, "retention"),
            ("user", r#"set-retention {"history_days":36500}"#, ""),
            ("user", &adopt_with(false, &["n2 pxe mac=2"]), "adoption"),
            ("user", &adopt_with(true, &["n1 pxe mac=2"]), "adoption"),
            ("user", &adopt_with(false, &["n1 pxe mac=1"]), ""),
        ],
    );
}

#[test]
fn each_likely_mistake_has_its_own_question_and_its_own_answer() {
    let mut bench = Bench::with_racks();
    bench.prepare(&["set n1 bmc=10.1.0.1", "set n4 custom.state=broken"]);
    let (duplicate, secret) = ("bmc=10.1.0.1", "custom.password=hush-Xy12abcd");
    assert_asked(
        planner_of(&bench),
        &[
            ("user", &set("n2", duplicate), "side-effect"),
            ("user, anyway", &set("n2", duplicate), "side-effect"),
            ("script", &set("n2", duplicate), ""),
            ("user", &set("rack1,-n2", "custom.a=1"), ""),
            ("user", &set("rack1,-custom.state=brokn", "custom.a=1"), "exclusion"),
            ("anyway", &set("rack1,-custom.state=brokn", "custom.a=1"), "exclusion"),
            ("user", &set("n2,-custom.state=brokn", duplicate), "side-effect exclusion"),
            ("user, exclusion", &set("n2,-custom.state=brokn", duplicate), "side-effect"),
            ("", "set-group rack2 nodes=n1,-custom.state=brokn", "exclusion"),
            ("", "set-group rack2 nodes,=n1,-custom.state=brokn", "exclusion"),
            ("yes", &set("n1", secret), "plain-secret"),
            ("yes", &format!("preview {}", set("n1", secret)), "plain-secret"),
            ("anyway", &set("n1", secret), ""),
        ],
    );
}

#[test]
fn a_plain_write_obeys_the_limit_and_its_dry_run_lists_the_question() {
    let mut bench = Bench::with_racks();
    bench.answers = Answers::from_header("max-nodes=1");
    let line = set("n[1-2]", "custom.a=1");
    bench.expect(ADMIN, &[(&line, NEEDS_FORCE)]);
    assert_eq!(bench.ask(ADMIN, &format!("preview {line}"))["questions"][0]["topic"], "node-limit");
    assert_eq!(bench.value("n1", "custom.a"), None);
}

#[test]
fn an_answer_counts_only_while_the_names_mean_the_same_nodes() {
    for (meanwhile, expected) in [
        (&["set n2 custom.a=1"][..], OK),
        (&["set n3 groups=rack1"], NEEDS_FORCE),
        (&["rename n2 old", "set old groups=rack2", "rename n3 n2", "set n2 groups=rack1"], NEEDS_FORCE),
    ] {
        let mut bench = Bench::with_racks();
        let refusal = bench.send(ADMIN, request(&remove("rack1"))).expect_err("a question");
        bench.prepare(meanwhile);
        bench.answers = Answers::from_header(&refusal.questions[0].id);
        bench.expect(ADMIN, &[(&remove("rack1"), expected)]);
    }
}

#[test]
fn a_list_of_confirmed_nodes_dispels_the_doubt_of_an_import_and_limits_even_yes() {
    for (mut keys, expected) in [
        (json!({"anyway": true}), NEEDS_FORCE),
        (json!({"confirmed_nodes": ["n3", "n4"]}), OK),
        (json!({"confirmed_nodes": ["n3"], "yes": true, "anyway": true}), NEEDS_FORCE),
        (json!({"confirmed_nodes": ["n3"], "dry_run": true}), OK),
    ] {
        let mut bench = Bench::with_racks();
        bench.import(ADMIN, "node,groups\nn[1-2],rack1\nn[3-4],rack2\n", json!({})).expect("valid");
        keys["prune"] = true.into();
        let refusal = bench.import(ADMIN, "node,groups\nn[1-2],rack1\n", keys.clone()).err();
        assert_eq!(refusal.map(|it| it.code), expected, "{keys}");
    }
}
