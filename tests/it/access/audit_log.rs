//! Tests of shared actions, and of the audit records that actions and monitors leave.

use std::thread::spawn;

use crate::support::test_member::{PATIENCE, TestMember, three, three_on_lan, wait_until};

/// Gives all members an action, from the first one.
fn share(members: &[TestMember], name: &str, text: &str) {
    let file = members[0].home().join(format!("{name}.toml"));
    std::fs::write(&file, text).expect("our own directory");
    members[0].ok(&["action", "add", &file.to_string_lossy()]);
}

#[test]
fn a_shared_action_leaves_an_audit_record_that_every_member_can_read() {
    let members = three();
    share(
        &members,
        "light",
        "script = '''\n#!/bin/sh\necho \"$1 on $COLLECTIVE_MEMBER\" >&2; echo \"$1\"\n'''\nargs = [\"{0}\"]\n\
         choices = [\"on\", \"off\", \"ask\"]\nreads = [\"ask\"]\n",
    );
    for (node, member) in [("n1", "mgt1"), ("n2", "mgt2"), ("n3", "mgt2")] {
        members[0].ok(&["node", "define", node, &format!("collective.managercandidates={member}")]);
    }
    members[2].ok(&["wait", "--managed", "--converged"]);
    let output = members[2].run(&["run", "--fold", "n[1-3]", "light", "on"]);
    assert_eq!(output.stdout, "n[1-3]: on\n", "{}", output.stderr);
    assert!(output.stderr.contains("n[2-3]: on on mgt2\n"), "{}", output.stderr);
    let refused = members[2].run(&["run", "n1", "light", "blue"]);
    assert!(refused.code == 64 && refused.stderr.contains("on, off, ask"), "{refused:?}");
    members[2].ok(&["run", "n1", "light", "ask"]);
    for server in &members {
        wait_until("the ends are written down", PATIENCE, || {
            let log = server.json(&["log", "n[1-3]"]);
            let entries = log["entries"].as_array().cloned().unwrap_or_default();
            entries.len() == 3 && entries.iter().all(|entry| entry["end"]["status"] == 0 && entry["member"] == "mgt3")
        });
    }
    let story = members[1].ok(&["log", "-v", "n2"]);
    for part in ["light on", "begins to manage", "collective.managercandidates=mgt2"] {
        assert!(story.contains(part), "{part} in {story}");
    }
    assert!(members[0].ok(&["@mgt3", "action", "list"]).contains("light"));
    members[1].ok(&["action", "remove", "light"]);
    assert_eq!(members[2].run(&["run", "n1", "light", "on"]).code, 105);
}

#[test]
fn an_action_whose_manager_is_lost_has_an_audit_record_without_an_end() {
    let mut members = three();
    let begun = members[0].home().join("begun");
    let script = format!("#!/bin/sh\ntouch {}\nsleep 30", begun.display());
    share(&members, "flash", &format!("script = '''\n{script}\n'''\ntimeout = \"1m\"\n"));
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1,mgt2"]);
    members[1].ok(&["wait", "--managed", "--converged"]);
    let manager = members[1].json(&["managers", "n1"])["nodes"][0]["manager"].clone();
    let lost = members.iter().position(|member| manager == member.name()).expect("it has one");
    let asked = (lost + 1) % 3;
    let mut command = members[asked].client();
    command.args(["run", "n1", "flash"]);
    let asker = spawn(move || crate::support::test_member::run(&mut command));
    // An action that is only listed may still wait for its audit record, and would be begun by the next manager.
    wait_until("the action has begun", PATIENCE, || begun.exists());
    assert!(members[asked].ok(&["jobs"]).contains("flash on n1"));
    members[lost].kill();
    assert_eq!(asker.join().expect("it ends").code, 109);
    let entry = members[asked].json(&["log", "n1"])["entries"][0].clone();
    assert_eq!((entry["action"].as_str(), entry["end"].is_null()), (Some("flash"), true), "{entry}");
    members[asked].ok(&["wait", "--managed"]);
    let story = members[asked].ok(&["log", "n1"]);
    assert!(story.contains(&format!("unknown: {} became unreachable", members[lost].name())), "{story}");
}

#[test]
fn monitoring_notes_a_state_only_when_it_changes() {
    let members = three();
    let state = members[0].home().join("state-of-n1");
    std::fs::write(&state, "up").expect("our own directory");
    let script = format!("script = '''\n#!/bin/sh\ncat {}\n'''\nchanges = false\nmonitor = \"5s\"\n", state.display());
    members[0].ok(&["node", "define", "n1"]);
    members[0].ok(&["wait", "--managed"]);
    share(&members, "look", &script);
    let states = || {
        let log = members[2].json(&["log", "n1"]);
        let states = log["states"].as_array().cloned().unwrap_or_default();
        states.iter().map(|found| found["state"].as_str().unwrap_or_default().to_owned()).collect::<Vec<_>>()
    };
    wait_until("the first state is noted", PATIENCE, || states() == ["up"]);
    std::fs::write(&state, "down").expect("our own directory");
    wait_until("the change is noted", PATIENCE, || states() == ["up", "down"]);
    assert!(members[1].ok(&["log", "n1"]).contains("look finds"), "{}", members[1].ok(&["log", "n1"]));
    assert_eq!(members[1].json(&["log", "n1"])["entries"], serde_json::json!([]), "what only reads leaves no receipt");
}

#[test]
fn on_a_terminal_results_are_shown_while_others_take_long() {
    let members = three();
    share(
        &members,
        "nap",
        "script = '''\n#!/bin/sh\n[ $COLLECTIVE_NODE != n3 ] || sleep 4\necho awake\n'''\nchanges = false\n",
    );
    for (node, member) in [("n1", "mgt1"), ("n2", "mgt2"), ("n3", "mgt2")] {
        members[0].ok(&["node", "define", node, &format!("collective.managercandidates={member}")]);
    }
    members[0].ok(&["wait", "--managed", "--converged"]);
    let client = members[0].client();
    let words = [client.get_program(), "--socket".as_ref(), members[0].socket().as_ref()]
        .map(|word| word.to_string_lossy().into_owned());
    let line = format!("{} --color never run 'n[1-3]' nap", words.join(" "));
    let mut script = crate::support::test_member::clean("script");
    let output =
        crate::support::test_member::run(script.env("TERM", "xterm").args(["-qec", &line, "/dev/null"])).good();
    let place = |text: &str| output.find(text).unwrap_or_else(|| panic!("{text:?} is missing: {output:?}"));
    assert!(place("n2: awake") < place("2 of 3 nodes finished"), "{output:?}");
    assert!(place("2 of 3 nodes finished") < place("n3: awake"), "{output:?}");
    assert!(output.contains("\r\x1b[2Kn3: awake"), "the counter is erased first: {output:?}");
    assert_eq!(output.matches("n1: awake").count(), 1, "{output:?}");
}

#[test]
fn an_action_keeps_the_state_of_its_node_and_other_files_are_noticed() {
    let members = three_on_lan();
    let state =
        format!("{} -q attrib \"$COLLECTIVE_NODE\" \"custom.state=$1\"", crate::support::test_member::COLLECTIVE);
    let script = format!("script = '''\n#!/bin/sh\nstate() {{ {state}; }}\nstate preparing && state in-service\n'''\n");
    share(&members, "commission", &script);
    members[0].ok(&["node", "define", "n[1-2]", "custom.state=new"]);
    members[0].ok(&["wait", "--managed", "--converged"]);
    members[1].ok(&["run", "custom.state=new", "commission"]);
    assert_eq!(members[2].ok(&["node", "list", "custom.state=in-service"]), "n1\nn2\n");

    let finding = |member: &TestMember| {
        let status = member.status().unwrap_or_default();
        let health = status["health"].as_array().cloned().unwrap_or_default();
        health.iter().find(|found| found["code"] == "other-files").map(|found| found["message"].to_string())
    };
    assert_eq!(finding(&members[0]), None);
    std::fs::write(members[2].home().join("actions.d/own.toml"), "command = [\"true\"]\n").expect("our own directory");
    wait_until("all members say who has other files", PATIENCE, || {
        members.iter().all(|member| finding(member).is_some_and(|found| found.contains("mgt3 has different")))
    });
}

#[test]
fn the_records_of_rapid_writes_outlive_their_author() {
    let mut members = three();
    members[0].ok(&["node", "define", "n1", "custom.count=0"]);
    let writes = 70;
    for count in 1..=writes {
        let condition = format!("custom.count={}", count - 1);
        let secret = format!("custom.nodesecret.key=hush-{count}");
        members[0].ok(&["attrib", "n1", "--if", &condition, &format!("custom.count={count}"), &secret]);
    }
    members[0].kill();
    // Without a noderange, the client adds nothing from the history.
    let log = members[1].json(&["log", "-v", "--grep", "custom.nodesecret.key"]);
    let lines = log["lines"].as_array().expect("lines");
    let requests: u64 = lines.iter().map(|line| 1 + line["repeats"].as_u64().unwrap_or_default()).sum();
    assert_eq!(requests, writes, "{log}");
    assert!(!log.to_string().contains("hush"), "{log}");
}
