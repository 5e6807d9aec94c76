//! Tests how a member's questions are answered, on the command line and in the API.

use serde_json::{Value, json};

use crate::support::commands::{answer, until_asked, words};
use crate::support::scripts::action;
use crate::support::test_member::{Plan, TestMember, clean, run};

fn start() -> TestMember {
    let member = Plan::new("mgt1").wan().start();
    member.ok(&words("group define rack1 location.rack=r1"));
    member.ok(&words("node define n[1-2] groups=rack1 custom.owner=physics"));
    member
}

/// Sends a request with a header, and returns the response.
fn post(member: &TestMember, header: &str, request: &Value) -> Value {
    let mut curl = clean("curl");
    curl.args(["-s", "--noproxy", "*", "-H", header, "--json", &request.to_string(), "--unix-socket"]);
    serde_json::from_str(&run(curl.arg(member.socket()).arg("http://localhost/v1/requests")).stdout).expect("JSON")
}

#[test]
fn a_selection_that_changes_during_the_prompt_is_asked_about_again() {
    for (line, now) in [
        ("node remove rack1", "3 nodes in the group rack1"),
        ("attrib rack1 info.note=x -m 1", "rack1 selects 3 nodes"),
        ("group remove rack1", "rack1 has 3 nodes"),
        ("reserve rack1,-custom.owner=phsyics --for 1h why", "selects 3 nodes"),
        ("monitor rack1,-custom.owner=phsyics alive", "selects 3 nodes"),
    ] {
        let member = start();
        let (asking, _) = until_asked(&member, line);
        member.ok(&words("node define late groups=rack1"));
        let (exit, screen) = answer(asking, "y\nn\n");
        assert!(exit == Some(107) && screen.contains("selection changed") && screen.contains(now), "{line}: {screen}");
        assert_eq!(member.ok(&words("range count rack1@info.note=")), "3\n", "{line}");

        let (asking, _) = until_asked(&member, line);
        let (exit, screen) = answer(asking, "y\n");
        assert!(exit == Some(0) && !screen.contains("[y/N]"), "{line}: {screen}");
    }
}

#[test]
fn a_node_that_is_defined_anew_under_a_confirmed_name_is_asked_about_again() {
    let member = start();
    let (asking, _) = until_asked(&member, "node remove rack1");
    member.ok(&words("node rename n2 spare"));
    member.ok(&words("attrib spare -c groups"));
    member.ok(&words("node define n2 groups=rack1"));
    let (exit, screen) = answer(asking, "y\nn\n");
    assert!(exit == Some(107) && screen.contains("selection changed"), "{screen}");
}

#[test]
fn a_program_gets_the_questions_that_it_announces() {
    test_support::require!("curl");
    let member = start();
    let remove = json!({ "request": "remove-groups", "groups": "rack1" });
    let question = &post(&member, "collective-answers: user", &remove)["error"]["questions"][0];
    assert_eq!(question["topic"], "group-removal");
    assert_eq!(question["lines"][0]["text"], "the group rack1 has 2 nodes and these attributes:");
    let preview = json!({ "request": "preview", "question": remove });
    assert_eq!(&post(&member, "collective-answers: user", &preview)["questions"][0], question);
    assert!(!member.ok(&["log"]).contains("remove"), "a question is no failed change");

    let accepted = format!("collective-answers: user, {}", question["id"].as_str().expect("a text"));
    assert_eq!(post(&member, &accepted, &remove)["message"], "1 group removed");
    member.ok(&words("group define rack1 nodes=n1"));
    assert_eq!(post(&member, &accepted, &remove)["error"]["code"], "needs_force");
    assert_eq!(member.request(&remove)["message"], "1 group removed");
}

#[test]
fn very_many_nodes_need_a_limit_which_accepts_no_mistyped_exclusion() {
    test_support::require!("curl");
    let member = start();
    action(std::slice::from_ref(&member), "flash", "true", "");
    member.ok(&words("node define m[1-501]"));
    for line in ["attrib m[1-501] info.note=x", "node remove m[1-501]", "run m[1-501] flash"] {
        assert!(member.refuses(&words(line), 107).contains(" -m "), "{line}");
    }
    let refused = member.run(&words("attrib m[1-501],-custom.owner=phsyics info.note=x -m 501"));
    assert!(refused.code == 107 && refused.stderr.contains("did you mean physics?"), "{refused:?}");

    let topic = |header, request: &Value| post(&member, header, request)["error"]["questions"][0]["topic"].clone();
    let set = json!({ "request": "set-attributes", "target": { "nodes": "m[1-501]" }, "assignments": ["info.note=x"] });
    assert_eq!(topic("collective-override: yes", &set), "many-nodes");
    assert_eq!(topic("collective-answers: max-nodes=500", &set), "node-limit");
    assert_eq!(topic("collective-answers: max-nodes=501", &set), Value::Null);

    let job = json!({ "request": "submit-job", "job": { "nodes": "m[1-501]", "run": { "action": "flash" } } });
    let run = |name| json!({ "request": name, "nodes": "m[1-501]", "action": "flash" });
    for request in [&run("run"), &run("run-paced"), &job] {
        assert_eq!(topic("collective-answers: user", request), "many-nodes");
    }
    assert_eq!(member.request(&job)["error"], Value::Null, "it has not announced that it answers questions");
}
