//! Tests of joining a collective: the command from the man page, and every kind of token that must be rejected.

use std::time::Duration;

use collective_types::invite_token::InviteToken;

use crate::support::test_member::{
    PATIENCE, Plan, TestMember, assemble, clean, collective, run, settle, three, wait_until,
};

#[test]
fn the_man_page_command_joins_three_members_that_list_each_other() {
    let members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    members[0].shows("Quorum: True\nLeader: mgt1\n");

    // The second member invites the third, because every member can invite.
    assemble(&members);

    for member in &members {
        member.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");
        let show = member.json(&["show"]);
        assert_eq!(show["schema"], "collective.show/1");
        assert_eq!(show["quorum"], true);
        assert_eq!(show["leader"], "mgt1");
        assert_eq!(show["active"], serde_json::json!(["mgt2", "mgt3"]));
        assert_eq!(show["offline"], serde_json::json!([]));
        assert_eq!(show["nonvoting"], serde_json::json!([]));
    }
}

#[test]
fn join_tries_every_address_of_its_token() {
    let members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    assemble(&members);
    let (joiner, stranger) = (TestMember::on_loopback("mgt3"), TestMember::on_loopback("other"));
    let mut token = InviteToken::parse(members[0].ok(&["invite", "mgt3"]).trim()).expect("a token");
    settle(&[&members[0], &members[1]]);
    let mut leading_to = |servers: [&TestMember; 2]| {
        token.addresses = servers.map(|server| server.address().parse().expect("an address")).to_vec();
        token.reveal()
    };

    let text = joiner.refuses(&["join", "-i", &leading_to([&joiner, &stranger])], 104);
    assert!(text.contains(&joiner.address()) && text.contains(&stranger.address()), "{text}");

    joiner.ok(&["join", "-i", &leading_to([&joiner, &members[1]])]);
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3\n");
}

#[test]
fn a_nonvoting_member_is_marked_and_a_lost_one_is_listed_offline() {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    members[1].join(&members[0]);
    members[2].join_with(&members[0], "-n");
    members[0].shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n    mgt3 (nonvoting)\n");

    members[2].kill();

    let text = "Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n\
                Offline collective members:\n    mgt3 (nonvoting)\n";
    members[0].shows(text);
    members[1].shows(text);
    assert_eq!(members[0].json(&["show"])["offline"], serde_json::json!(["mgt3"]));
    assert_eq!(members[0].json(&["show"])["nonvoting"], serde_json::json!(["mgt3"]));
}

#[test]
fn the_token_is_printed_alone_and_accepted_from_stdin_or_a_file() {
    let [one, two, three] = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    let output = one.run(&["invite", "mgt2"]);
    assert_eq!(output.code, 0, "{output:?}");
    assert_eq!(output.stdout.lines().count(), 1, "{output:?}");
    assert!(output.stderr.starts_with("the token expires at "), "{output:?}");
    let listed = one.ok(&["invites"]);
    assert!(listed.contains("mgt2") && !listed.contains(output.stdout.trim()), "{listed}");

    // The inviter cannot use it, and it stays valid.
    let own = one.refuses(&["join", "-i", output.stdout.trim()], 108);
    assert!(own.contains("on the server that is to join"), "{own}");

    // The token on stdin, without the server's address, which is in the token.
    assert_eq!(two.run_with(&["join", "-i", "-"], &output.stdout).good().lines().last(), Some("Success"));

    // The token in a file.
    let file = three.home().join("token");
    std::fs::write(&file, one.ok(&["invite", "mgt3"])).expect("a file in our own directory");
    three.ok(&["join", &one.address(), "-i", &format!("@{}", file.display())]);
    settle(&[&one, &two, &three]);
}

#[test]
fn a_used_expired_or_revoked_token_is_rejected() {
    let [one, two, late] = ["mgt1", "mgt2", "mgt4"].map(TestMember::on_loopback);
    let address = one.address();
    let token = one.ok(&["invite", "mgt2"]);
    two.ok(&["join", &address, "-i", token.trim()]);

    let used = late.refuses(&["join", &address, "-i", token.trim()], 110);
    assert!(used.contains("used"), "{used}");

    let short = one.ok(&["invite", "mgt4", "--ttl", "1s"]);
    wait_until("the invitation expires", Duration::from_secs(5), || {
        late.run(&["join", &address, "-i", short.trim(), "--no-wait", "--dry-run"]).code == 64
            && one.ok(&["invites", "--no-header"]).is_empty()
    });
    let expired = late.refuses(&["join", &address, "-i", short.trim()], 110);
    assert!(expired.contains("expired"), "{expired}");

    let revoked = one.ok(&["invite", "mgt4"]);
    one.ok(&["invites", "revoke", "mgt4"]);
    late.refuses(&["join", &address, "-i", revoked.trim()], 104);
    one.refuses(&["invites", "revoke", "mgt4"], 105);

    // A new invitation for a name replaces the previous one.
    let first = one.ok(&["invite", "mgt4"]);
    let second = one.run(&["invite", "mgt4"]);
    assert!(second.stderr.contains("revoked"), "{second:?}");
    late.refuses(&["join", &address, "-i", first.trim()], 104);
    late.ok(&["join", &address, "-i", second.stdout.trim()]);
    settle(&[&one, &two, &late]);
}

#[test]
fn an_invalid_token_is_rejected() {
    let [one, other, late] = ["mgt1", "mgt9", "mgt2"].map(TestMember::on_loopback);
    let (address, elsewhere) = (one.address(), other.address());
    let token = one.ok(&["invite", "mgt2"]).trim().to_owned();

    // Not a token, empty, truncated, and with one changed letter.
    late.refuses(&["join", &address, "-i", "rubbish"], 65);
    late.refuses(&["join", &address, "-i", ""], 65);
    late.refuses(&["join", &address, "-i", &token[..token.len() - 5]], 65);
    let mut letters = token.clone().into_bytes();
    let middle = letters.len() / 2;
    letters[middle] = if letters[middle] == b'A' { b'B' } else { b'A' };
    let garbled = String::from_utf8(letters).expect("one letter for another");
    late.refuses(&["join", &address, "-i", &garbled], 65);
    late.refuses(&["join", &address, "-i", "@/nonexistent/token"], 65);

    // A valid token with a member of another collective, which cannot show that it knows the invitation.
    let text = late.refuses(&["join", &elsewhere, "-i", &token], 104);
    assert!(!text.contains(&token), "a token is never repeated: {text}");

    // Nothing listens there.
    late.refuses(&["join", "127.0.0.1:9", "-i", &token, "--timeout", "20s"], 1);

    // None of these attempts used up the token or let anyone join.
    one.shows("Quorum: True\nLeader: mgt1\n");
    other.shows("Quorum: True\nLeader: mgt9\n");
    late.ok(&["join", &address, "-i", &token]);
    settle(&[&one, &late]);
}

#[test]
fn the_token_determines_the_member_name() {
    let [one, late] = ["mgt1", "mgt7"].map(TestMember::on_loopback);

    // The name in the token counts, because the inviter decides it.
    let token = one.ok(&["invite", "mgt2"]);
    late.ok(&["join", &one.address(), "-i", token.trim()]);

    one.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");
    one.refuses(&["invite", "mgt1"], 108);
}

#[test]
fn a_member_with_nodes_of_its_own_joins_only_with_replace() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    one.ok(&["node", "define", "theirs"]);
    two.ok(&["node", "define", "mine"]);
    let (address, token) = (one.address(), one.ok(&["invite", "mgt2"]));

    let text = two.refuses(&["join", &address, "-i", token.trim()], 107);
    assert!(text.contains("--replace"), "{text}");
    assert_eq!(two.ok(&["node", "list"]), "mine\n");

    let joined = two.run(&["join", &address, "-i", token.trim(), "--replace"]);
    assert!(
        joined.code == 0 && joined.stderr.contains("discarded what was stored on this server: 1 node"),
        "{joined:?}"
    );
    assert_eq!(two.ok(&["node", "list"]), "theirs\n");
    let kept = std::fs::read_dir(two.state_dir()).expect("our own directory").flatten();
    assert!(kept.into_iter().any(|entry| entry.file_name().to_string_lossy().contains("replaced")));

    // A member of a collective cannot join again.
    let again = one.ok(&["invite", "mgt5"]);
    two.refuses(&["join", &address, "-i", again.trim()], 108);
}

#[test]
fn two_servers_with_one_token_race_and_one_wins() {
    let [one, left, right] = ["mgt1", "left", "right"].map(TestMember::on_loopback);
    let (address, token) = (one.address(), one.ok(&["invite", "mgt2"]));
    let race = |member: &TestMember| {
        let mut client = member.client();
        client.args(["join", &address, "-i", token.trim()]);
        std::thread::spawn(move || run(&mut client).code)
    };

    let codes = [race(&left), race(&right)].map(|racer| racer.join().expect("the racer ends"));

    let winners = codes.iter().filter(|code| **code == 0).count();
    assert_eq!(winners, 1, "{codes:?}");
    assert!(codes.iter().all(|code| [0, 75, 104, 110].contains(code)), "{codes:?}");
    one.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");
}

#[test]
#[ignore = "second tier"]
fn heavy_servers_with_one_token_for_several_all_get_in_at_the_same_moment_and_stay() {
    let one = TestMember::on_loopback("mgt1");
    let late: Vec<_> = (2..=7).map(|number| TestMember::on_loopback(&format!("mgt{number}"))).collect();
    let (address, token) = (one.address(), one.ok(&["invite", "rack", "--reusable", "6"]));

    // First two groups of two, as tests of similar systems do, then all others at once.
    for group in [&late[..2], &late[2..4], &late[4..]] {
        let race = |member: &TestMember| {
            let mut client = member.client();
            client.args(["join", &address, "-i", token.trim()]);
            std::thread::spawn(move || run(&mut client))
        };
        let racing: Vec<_> = group.iter().map(race).collect();
        for racer in racing {
            assert_eq!(racer.join().expect("the racer ends").good(), "Certificate generated successfully\nSuccess\n");
        }
    }

    settle(&late.iter().chain([&one]).collect::<Vec<_>>());
    assert_eq!(one.ok(&["members", "-o", "names"]), "mgt1\nmgt2\nmgt3\nmgt4\nmgt5\nmgt6\nmgt7\n");
    assert_eq!(one.json(&["status"])["quorum"]["expected"], 7);
}

#[test]
fn a_taken_name_is_reported_on_both_sides_and_displaces_no_member() {
    let one = TestMember::on_loopback("mgt1");
    let [first, second] = [(); 2].map(|()| TestMember::on_loopback("mgt2"));
    let token = one.ok(&["invite", "site", "--reusable", "5"]);
    first.ok(&["join", &one.address(), "-i", token.trim()]);
    let there = one.member("mgt2")["id"].clone();

    let text = second.refuses(&["join", &one.address(), "-i", token.trim()], 108);

    assert!(text.contains("a member named mgt2 already exists") && text.contains("--name"), "{text}");
    let from = second.address();
    assert!(
        one.log()
            .lines()
            .any(|line| line.contains("rejected a join request") && line.contains("mgt2") && line.contains(&from))
    );
    assert_eq!(one.member("mgt2")["id"], there);
    settle(&[&one, &first]);
}

#[test]
fn join_waits_for_the_vote_and_takes_the_port_from_the_token() {
    let [one, two] = ["mgt1", "mgt5"].map(TestMember::on_loopback);
    let token = one.ok(&["invite", "mgt2"]);

    let output = two.run(&["join", "127.0.0.1", "-i", token.trim()]);

    assert!(output.stderr.contains("collective rename mgt2 mgt5"), "it is told what it is called: {output:?}");
    output.good();
    assert_eq!(one.json(&["status"])["quorum"]["expected"], 2);
    for alarm in ["unexpected peer certificate", "rejected a join request", "a join request failed"] {
        assert!(!one.log().contains(alarm), "nothing went wrong: {}", one.log());
    }
}

#[test]
fn a_server_is_not_advised_to_take_the_name_of_another_member() {
    let [one, namesake] = [(); 2].map(|()| TestMember::on_loopback("mgt1"));
    let token = one.ok(&["invite", "mgt2"]);

    let output = namesake.run(&["join", token.trim()]);

    let note = "this member joined as mgt2, the name in its invitation, instead of mgt1; a member named mgt1 already \
         exists";
    assert!(output.stderr.contains(note) && !output.stderr.contains("collective rename"), "{output:?}");
    output.good();
}

#[test]
fn a_joiner_that_dies_at_once_does_not_break_quorum() {
    let [one, mut two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let (address, token) = (one.address(), one.ok(&["invite", "mgt2"]));
    one.ok(&["node", "define", "n1"]);

    // The joiner is on the roster, but a learner has no vote yet.
    let joined = two.run(&["join", &address, "-i", token.trim(), "--no-wait"]);
    assert!([0, 75].contains(&joined.code), "{joined:?}");
    two.kill();

    wait_until("the dead joiner is listed offline", Duration::from_secs(10), || {
        one.run(&["show"]).stdout.contains("Offline collective members:\n    mgt2\n")
    });
    one.ok(&["attrib", "n1", "custom.x=1"]);
    let status = one.json(&["status"]);
    assert_eq!(status["quorum"]["quorate"], true, "{status}");
    assert_eq!(status["quorum"]["expected"], 1, "{status}");

    // The joiner returns, catches up and gets its vote.
    two.start();
    settle(&[&one, &two]);
    assert_eq!(two.attribute("n1", "custom.x").as_deref(), Some("1"));
}

#[test]
fn an_unreachable_daemon_is_reported_with_the_socket_path() {
    let member = Plan::new("mgt1").prepare();
    for words in [&["show"][..], &["attrib", "n1"], &["invite", "mgt2"], &["join", "mgt1", "-i", "x"]] {
        let text = member.refuses(words, 69);
        assert!(text.contains("admin.sock"), "{text}");
    }
    // The same with a socket from the environment variable.
    let output = run(clean(crate::support::test_member::COLLECTIVE)
        .arg("show")
        .env("COLLECTIVE_SOCKET", "/nonexistent/admin.sock"));
    assert!(output.refused(69).contains("/nonexistent/admin.sock"));
    assert_eq!(collective(&["frobnicate"]).refused(64).lines().count(), 2);
}

#[test]
fn members_of_three_survive_a_clean_stop_of_one_without_a_gap() {
    let mut members = three();
    members[0].ok(&["node", "define", "n[1-3]"]);

    assert_eq!(members[0].stop(), 0);

    members[1].ok(&["attrib", "n1", "custom.x=1"]);
    members[2].ok(&["attrib", "n2", "custom.x=2"]);
    members[0].start();
    members[0].sees("n1", "custom.x", "1");
    members[0].sees("n2", "custom.x", "2");
}

#[test]
fn a_member_with_seeds_and_a_token_joins_by_itself_once_one_of_them_is_there() {
    let mut one = TestMember::on_loopback("mgt1");
    let address = one.address();
    let file = one.home().join("token");
    std::fs::write(&file, one.ok(&["invite", "mgt2"])).expect("a file in our own directory");
    one.stop();

    // The first seed never answers, and the second only later.
    let two = Plan::new("mgt2").seeded(&format!("127.0.0.1:1,{address}"), &file).start();
    wait_until("it says why it is still alone", PATIENCE, || two.log().contains("could not join"));
    assert!(two.ok(&["show"]).starts_with("Quorum: False\n"));
    let mut one = one.moved_to(&address);
    one.start();

    settle(&[&one, &two]);
    two.shows("Quorum: True\nLeader: mgt1\nActive collective members:\n    mgt2\n");
    assert!(!two.log().contains(std::fs::read_to_string(&file).expect("the token").trim()), "the token is in the log");
}

/// Waits until a member lists just these invitations.
#[track_caller]
fn lists(member: &TestMember, names: &str) {
    wait_until(&format!("{} lists {names:?}", member.name()), PATIENCE, || {
        member.ok(&["invites", "-o", "names"]) == names
    });
}

#[test]
fn an_invitation_works_at_every_member_while_the_inviter_is_down() {
    let mut members = three();
    let token = members[0].ok(&["invite", "rack", "--reusable", "3"]);
    let file = members[1].home().join("token");
    std::fs::write(&file, &token).expect("a file in our own directory");
    members.iter().for_each(|member| lists(member, "rack\n"));
    let seeds = format!("{},{}", members[0].address(), members[2].address());
    members[0].kill();

    let [named, unnamed, late] = ["mgt4", "mgt5", "mgt7"].map(TestMember::on_loopback);
    named.ok(&["join", &members[2].address(), "-i", token.trim()]);
    // The token has the address of a second member.
    unnamed.ok(&["join", "-i", token.trim()]);
    let seeded = Plan::new("mgt6").seeded(&seeds, &file).start();
    wait_until("the seeds admit it", PATIENCE, || seeded.log().contains("joined through a seed"));

    lists(&named, "");
    late.refuses(&["join", &named.address(), "-i", token.trim()], 110);
}

#[test]
fn an_invitation_ends_everywhere_when_it_is_revoked_anywhere_or_its_maker_is_deleted() {
    let (mut members, late) = (three(), TestMember::on_loopback("mgt4"));
    let revoked = members[0].ok(&["invite", "mgt4"]);
    lists(&members[1], "mgt4\n");
    members[1].ok(&["invites", "revoke", "mgt4"]);
    for member in &members {
        lists(member, "");
        late.refuses(&["join", &member.address(), "-i", revoked.trim()], 104);
    }

    let orphaned = members[2].ok(&["invite", "mgt4"]);
    lists(&members[0], "mgt4\n");
    members[2].stop();
    members[0].ok(&["delete", "mgt3", "--force"]);
    lists(&members[0], "");
    let text = late.refuses(&["join", &members[0].address(), "-i", orphaned.trim()], 104);
    assert!(text.contains("does not know this invitation"), "{text}");
}

#[test]
fn an_invitation_revoked_without_quorum_ends_everywhere_when_quorum_returns() {
    let mut members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    assemble(&members);
    members[0].ok(&["invite", "mgt3"]);
    members[1].stop();
    wait_until("quorum is lost", PATIENCE, || members[0].json(&["status"])["standing"] == "isolated");

    let output = members[0].run(&["invites", "revoke", "mgt3"]);

    assert!(output.code == 0 && output.stderr.contains("this member has no quorum"), "{output:?}");
    members[1].start();
    members.iter().for_each(|member| lists(member, ""));
}
