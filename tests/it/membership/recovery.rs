//! Tests of disaster recovery. After most voters are permanently lost, the others continue and returning members are
//! fenced. Also tests a member that returns with a rolled-back disk.

use crate::support::test_member::{Output, PATIENCE, TestMember, clean, run, settle, three, wait_until};

/// Runs `collective recover` on a member's state directory.
fn recover(member: &TestMember, words: &str) -> Output {
    let mut command = clean(crate::support::test_member::COLLECTIVE);
    run(command.arg("recover").args(words.split(' ')).arg("--state-dir").arg(member.state_dir()))
}

#[test]
fn recovery_restores_quorum_on_the_last_of_three_members_and_fences_a_returning_one() {
    let [one, mut two, mut three] = three();
    one.ok(&["node", "define", "n1", "collective.managercandidates=mgt1,mgt2,mgt3"]);
    one.ok(&["attrib", "n1", "custom.note=kept"]);
    three.sees("n1", "custom.note", "kept");
    // Returning members look for it at its old address.
    let address = one.address();
    let mut one = one.moved_to(&address);
    two.kill();
    three.kill();

    let running = recover(&one, "--keep mgt1 --others-are-gone").refused(75);
    assert!(running.contains("in use by process") && running.contains("systemctl stop"), "{running}");
    one.stop();
    let asked = recover(&one, "--keep mgt1").refused(107);
    assert!(asked.contains("permanently removes mgt2 and mgt3") && asked.contains("--others-are-gone"), "{asked}");
    let needless = recover(&one, "--keep mgt[1-2] --others-are-gone").refused(108);
    assert!(needless.contains("2 of 3 votes") && needless.contains("collective delete mgt3"), "{needless}");
    recover(&one, "--keep mgt2 --others-are-gone").refused(64);
    recover(&one, "--keep mgt1,mgt7 --others-are-gone").refused(105);
    one.start();
    one.refuses(&["attrib", "n1", "custom.note=none"], 106);
    let refused = one.refuses(&["delete", "mgt2"], 106);
    assert!(refused.contains("collective recover"), "{refused}");
    one.stop();

    let done = recover(&one, "--keep mgt1 --others-are-gone");
    assert!(done.clone().good().contains("kept mgt1, removed mgt2 and mgt3"), "{done:?}");
    assert!(done.stderr.contains("collective invite mgt2"), "{done:?}");
    one.start();
    one.shows("Quorum: True\nLeader: mgt1\n");
    assert_eq!(one.attribute("n1", "custom.note").as_deref(), Some("kept"));
    wait_until("mgt1 manages the node alone", PATIENCE, || one.ok(&["managers", "n1"]).contains("mgt1"));
    one.ok(&["attrib", "n1", "custom.note=alone"]);

    // According to their old roster, the two would be a majority.
    three.start();
    wait_until("mgt3 is told", PATIENCE, || {
        three.status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    two.start();
    wait_until("mgt2 is told", PATIENCE, || {
        two.status().is_some_and(|status| status["health"][0]["code"] == "removed")
    });
    three.refuses(&["attrib", "n1", "custom.note=stale"], 106);
    one.sees("n1", "custom.note", "alone");

    // A fenced member may return as a new member.
    three.join(&one);
    settle(&[&one, &three]);
    three.sees("n1", "custom.note", "alone");
}

#[test]
fn a_member_with_an_old_disk_is_reported_everywhere_and_joins_again() {
    let [one, two, mut three] = three();
    one.ok(&["node", "define", "n1"]);
    three.stop();
    let (state, copy) = (three.state_dir(), three.home().join("copy"));
    run(clean("cp").arg("-a").args([&state, &copy])).good();
    three.start();
    three.ok(&["wait", "--quorum", "--converged"]);
    three.stop();
    std::fs::remove_dir_all(&state).expect("our own directory");
    std::fs::rename(&copy, &state).expect("our own directory");
    three.start();

    let is_named = |member: &TestMember| {
        let status = member.status().unwrap_or_default();
        let is_about_it = |finding: &serde_json::Value| {
            finding["code"] == "old-disk" && finding["message"].as_str().is_some_and(|text| text.starts_with("mgt3 "))
        };
        status["health"].as_array().is_some_and(|found| found.iter().any(is_about_it))
            && status["quorum"]["votes"] == 2
            && status["quorum"]["failure_tolerance"] == 0
    };
    wait_until("every member names it, and none counts on it", PATIENCE, || {
        [&one, &two, &three].into_iter().all(is_named)
    });
    three.stop();
    three.start();
    wait_until("it is known after a restart as well", PATIENCE, || [&one, &two, &three].into_iter().all(is_named));
    assert!(two.run(&["check"]).stdout.contains("collective invite mgt3"));
    two.ok(&["wait", "--voters", "2"]);
    assert_eq!(two.run(&["wait", "--voters", "3", "--timeout", "1s"]).code, 124);
    let members = two.ok(&["members"]);
    assert!(members.lines().any(|line| line.starts_with("mgt3") && line.contains("old disk")), "{members}");
    three.ok(&["wait", "--quorum", "--converged"]);
    three.ok(&["attrib", "n1", "custom.by=mgt3"]);

    let token = one.ok(&["-q", "invite", "mgt3"]);
    three.ok(&["join", &one.address(), "-i", token.trim()]);
    settle(&[&one, &two, &three]);
    let findings = |member: &TestMember| member.json(&["status"])["health"].to_string();
    wait_until("nobody names it any more", PATIENCE, || {
        [&one, &two, &three].into_iter().all(|member| !findings(member).contains("old-disk"))
    });
}
