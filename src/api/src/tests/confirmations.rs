//! Tests that each option and key answers its own questions, and no others.

use serde_json::json;

use super::REQUESTS;
use crate::*;

fn request(json: &str) -> Request {
    Request::from_json(json.as_bytes()).expect("a request")
}

#[test]
fn each_option_accepts_only_the_topics_whose_rows_name_it() {
    for (header, accepted) in [
        ("user", &[][..]),
        ("user, yes", &[AcceptedBy::Yes, AcceptedBy::YesOrLimit]),
        ("user, anyway", &[AcceptedBy::Anyway]),
        ("user, max-nodes=1", &[AcceptedBy::YesOrLimit]),
        ("user, older-overlay", &[AcceptedBy::Overlay]),
    ] {
        for topic in Topic::ALL {
            let is_accepted = accepted.contains(&topic.rule().accepted_by);
            assert_eq!(topic.is_open(&Answers::from_header(header)), !is_accepted, "{header}: {topic:?}");
        }
    }
}

#[test]
fn a_sender_without_a_user_is_stopped_only_by_the_topics_whose_rows_say_so() {
    for (audience, stopping) in [
        (Audience::Unannounced, &[Unattended::Stops][..]),
        (Audience::Script, &[Unattended::Stops, Unattended::StopsScripts]),
    ] {
        for topic in Topic::ALL {
            let is_open = topic.is_open(&Answers { audience, ..Answers::default() });
            assert_eq!(is_open, stopping.contains(&topic.rule().unattended), "{audience:?}: {topic:?}");
        }
    }
}

#[test]
fn an_accepted_question_leaves_the_others_open() {
    let [first, second] = ["a", "b"].map(|message| Question::new(Topic::GroupNodes, message));
    let same_text = Question::new(Topic::Everything, "a");
    let answers = Answers::from_header(&first.id);
    let refusal = settle(&answers, [first, second.clone(), same_text.clone()]).expect_err("two are open");
    assert_eq!(refusal.questions, [same_text, second]);
    assert_eq!(serde_json::from_value::<Refusal>(json!(refusal)).expect("a refusal"), refusal);
}

#[test]
fn only_a_question_that_every_terminal_asks_needs_no_flag() {
    for (topic, needs_flag) in [(Topic::ManyNodes, false), (Topic::Exclusion, true), (Topic::Everything, true)] {
        assert_eq!(Question::new(topic, "a").refusal().needs_flag, needs_flag, "{topic:?}");
    }
}

#[test]
fn a_key_answers_only_for_itself_and_only_if_it_is_true() {
    for (json, expected) in [
        (r#"{"request": "define-nodes", "nodes": "n1", "yes": false, "anyway": false}"#, (false, false)),
        (r#"{"request": "define-nodes", "nodes": "n1", "yes": true, "anyway": false}"#, (true, false)),
        (r#"{"request": "define-nodes", "nodes": "n1", "yes": false, "anyway": true}"#, (false, true)),
        (r#"{"request": "rename-node", "node": "n1", "to": "x1", "anyway": true}"#, (false, true)),
        (r#"{"request": "rename-nodes", "renames": [], "anyway": true}"#, (false, true)),
    ] {
        let keys = request(json).extra_keys(json.as_bytes(), &[]).expect("known keys");
        let mut answers = Answers::default();
        keys.overrides.add_to(&mut answers);
        assert_eq!((answers.yes, answers.anyway), expected, "{json}");

        let mut answers = Answers::from_header("yes, anyway");
        keys.overrides.add_to(&mut answers);
        assert!(answers.yes && answers.anyway, "{json} withdraws no answer of the header");
    }
}

#[test]
fn a_request_that_takes_no_answer_refuses_one() {
    let json = r#"{"request": "remove-groups", "groups": "rack1", "anyway": true}"#;
    assert_eq!(request(json).extra_keys(json.as_bytes(), &[]).err().map(|it| it.code), Some(ErrorCode::Usage));
}

#[test]
fn the_yes_of_the_override_header_accepts_only_exclusions() {
    for (header, same_as) in
        [("", ""), ("no", ""), ("yes", "exclusion"), ("anyway", "anyway"), ("anyway, yes", "anyway, exclusion")]
    {
        let mut answers = Answers::from_header("");
        Overrides::add_header_to(header, &mut answers);
        assert_eq!(answers, Answers::from_header(same_as), "{header}");
    }
}

#[test]
fn no_request_is_confirmed_by_default_or_by_anyway() {
    for line in REQUESTS.lines() {
        let mut json: serde_json::Value = serde_json::from_str(line).expect("JSON");
        json["anyway"] = true.into();
        assert!(!request(&json.to_string()).has_yes(), "{line}");
    }
}

#[test]
fn only_a_real_change_with_a_topic_may_raise_questions() {
    for (json, expected) in [
        (r#"{"request": "remove-nodes", "nodes": "n1"}"#, true),
        (r#"{"request": "remove-nodes", "nodes": "n1", "dry_run": true}"#, false),
        (r#"{"request": "revoke-token", "name": "ci"}"#, false),
        (r#"{"request": "run", "nodes": "n1", "action": "power"}"#, false),
    ] {
        assert_eq!(request(json).may_raise_questions(), expected, "{json}");
    }
}
