//! Tests of the audit log of actions and changes, and of the output of undo.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::Value;

use crate::support::socket_http::get;
use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, TestMember, assemble, clean, run, three, three_on_lan, wait_for, wait_until,
};

/// Returns the lines of the log that begin with a command.
fn lines(member: &TestMember, words: &[&str], command: &str) -> Vec<Value> {
    let log = member.json(&[&["log"], words].concat());
    let lines = log["lines"].as_array().cloned().unwrap_or_default();
    lines.into_iter().filter(|line| line["command"].as_str().is_some_and(|found| found.starts_with(command))).collect()
}

/// Waits until the table has all these texts, and returns it.
#[track_caller]
fn table_with(member: &TestMember, words: &[&str], texts: &[&str]) -> String {
    wait_for(&format!("{words:?} on {} shows {texts:?}", member.name()), PATIENCE, || {
        let table = member.ok(&[&["log"], words].concat());
        (texts.iter().all(|text| table.contains(text)) && !table.contains("running or unknown")).then_some(table)
    })
}

/// Runs the client as a person would with sudo. Only root may act on behalf of other users.
fn sudo(member: &TestMember, person: &str, words: &[&str]) -> Output {
    run(member.client().env("SUDO_USER", person).env("TZ", "UTC").args(words))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn file(member: &TestMember, name: &str, text: &str) -> String {
    let file = member.home().join(name);
    std::fs::write(&file, text).expect("our own directory");
    file.to_string_lossy().into_owned()
}

/// Shares the action `light`, which fails on `n1` to `n9` with an address of each.
fn share_light(member: &TestMember) {
    let script = "case $COLLECTIVE_NODE in n?) echo \"no answer from 10.0.0.${COLLECTIVE_NODE#n}\" >&2; exit 1;; esac";
    let text = format!("script = '''\n#!/bin/sh\n{script}\n'''\nargs = [\"{{0}}\"]\n");
    member.ok(&["action", "add", &file(member, "light.toml", &text)]);
}

#[test]
fn a_removed_rack_is_found_after_the_loss_of_the_asked_member_and_comes_back() {
    let mut members = three_on_lan();
    let rows: String = (1..=120).map(|number| format!("r09n{number},r09,S{number}\n")).collect();
    members[0].ok(&[
        "node",
        "import",
        &file(&members[0], "hosts.csv", &format!("node,groups,id.serial\nx1,,S\n{rows}")),
    ]);
    sudo(&members[0], "anna", &["node", "remove", "r09", "-y"]).good();
    members[0].ok(&["group", "remove", "r09"]);
    for member in &members[1..] {
        table_with(member, &[], &["group remove r09"]);
    }
    members[0].kill();
    members[1].stop();
    members[1].start();
    members[1].ok(&["wait", "--quorum"]);
    for (member, range) in
        [(&members[1], "r09"), (&members[2], "r09n117"), (&members[2], "r09n[1-120]"), (&members[2], "@r09")]
    {
        let table =
            table_with(member, &[range], &["node remove r09 (120 nodes)", "undo: collective attrib undo --change "]);
        assert_eq!(table.matches("node import").count(), 1, "{table}");
        assert_eq!(table.contains("anna@mgt1"), is_root(), "{table}");
    }
    assert!(!members[2].ok(&["log", "x1"]).contains("node remove"));
    assert!(members[2].run(&["log"]).stderr.contains("no response from mgt1"));
    assert!(members[2].refuses(&["log", "r10"], 105).contains("r10 is not a node or group"));
    for command in ["group remove", "node remove"] {
        let undo = lines(&members[2], &[], command)[0]["undo"].as_str().expect("it can be undone").to_owned();
        let output = members[2].run(&undo.split(' ').skip(1).collect::<Vec<_>>());
        assert!(output.code == 0 && output.stderr.contains(" removed, "), "{output:?}");
    }
    assert_eq!(members[2].ok(&["node", "list", "r09"]).lines().count(), 120);
}

#[test]
fn an_action_is_one_line_across_managers_and_a_failover_is_another() {
    let mut members = three_on_lan();
    share_light(&members[0]);
    members[0].ok(&["node", "define", "n[1-30]"]);
    members[1].ok(&["wait", "--managed", "--converged"]);
    assert_eq!(members[1].run(&["run", "-y", "n[1-30]", "light", "off"]).code, 1);
    let table =
        table_with(&members[0], &[], &["light off n[1-30] (30 nodes)", "21 done, 9 failed with 1: no answer from *"]);
    assert_eq!(table.matches("light off").count(), 1, "{table}");
    assert!(!table.contains("to manage") && !table.contains("token"), "{table}");
    table_with(&members[0], &["-v"], &["no answer from 10.0.0.7", "begins to manage", "token "]);
    assert_eq!(lines(&members[2], &["--failed"], "")[0]["failed"], "n[1:9]");
    assert_eq!(members[2].ok(&["--no-header", "log", "--grep", "LIGHT off"]).lines().count(), 1);
    assert_eq!(members[2].json(&["log", "--grep", "light on"])["entries"], serde_json::json!([]));

    members[0].ok(&["reserve", "n3", "--for", "1h", "new disks"]);
    let short = members[0].ok(&["log", "--summary"]);
    assert!(short.lines().count() < 24 && short.contains("on n[1-9]"), "{short}");
    let summary = members[0].ok(&["log", "--summary", "-v"]);
    assert!(!short.contains("undo:") && !summary.contains("undo:"), "{short}{summary}");
    let (before, after) = summary.split_once("Changes:").expect("a section");
    assert!(
        summary.starts_with("Broken now") && after.contains("node define") && !after.contains("light off"),
        "{summary}"
    );
    for text in ["light off", "on n[1-9]", "power states are unknown", "n3 (1 node) by ", "new disks"] {
        assert!(before.contains(text), "{text} in {summary}");
    }

    let managers = members[0].json(&["managers"])["nodes"].as_array().cloned().unwrap_or_default();
    let lost = managers.iter().filter(|node| node["manager"] == "mgt3").count();
    members[2].kill();
    wait_until("one line has all nodes of the lost member", PATIENCE, || {
        lines(&members[0], &[], "takeover").last().is_some_and(|line| line["count"].as_u64() >= Some(lost as u64))
    });
    wait_until("the summary names the lost member", PATIENCE, || {
        let summary = members[0].json(&["log", "--summary"]);
        summary["check"] == "warning" && summary["findings"].to_string().contains("mgt3")
    });
}

#[test]
fn changes_of_members_and_votes_are_listed_once() {
    let members = three();
    members[0].ok(&["drain", "mgt2"]);
    members[0].ok(&["role", "mgt3", "nonvoting"]);
    members[2].ok(&["leave"]);
    let expected =
        ["invite mgt3", "mgt3 joined", "mgt3 got a vote", "drain mgt2", "mgt3 lost its vote", "mgt3 is no member"];
    for member in &members[..2] {
        let table = table_with(member, &[], &expected);
        assert!(expected.iter().all(|text| table.matches(text).count() == 1), "{table}");
        assert!(table.lines().any(|line| line.contains("@mgt3") && line.contains("mgt3 is no member")), "{table}");
    }
}

#[test]
fn the_log_outlives_the_server_that_wrote_it() {
    let members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    share_light(&members[0]);
    members[0].ok(&["node", "define", "n[10-12]"]);
    members[0].ok(&["wait", "--managed"]);
    members[0].ok(&["run", "n[10-12]", "light", "off"]);
    members[0].ok(&["attrib", "n10", "info.note=old"]);
    let expected = ["node define n[10-12]", "light off n[10-12] (3 nodes)", "attrib n10 info.note=old"];
    table_with(&members[0], &[], &expected);
    assemble(&members);
    wait_until("mgt2 has copied", PATIENCE, || members[1].log().contains("copied the audit records"));
    members[0].ok(&["leave"]);
    let table = table_with(&members[1], &[], &["mgt1 is no member"]);
    assert!(expected.iter().all(|text| table.matches(text).count() == 1) && !table.contains("unknown"), "{table}");
}

#[test]
fn the_last_line_about_a_node_is_what_was_done_to_it_last() {
    let member = TestMember::on_loopback("mgt1");
    share_light(&member);
    member.ok(&["node", "define", "n[10-11]"]);
    member.ok(&["wait", "--managed"]);
    for (node, word) in [("n10", "on"), ("n11", "off"), ("n11", "on")] {
        member.ok(&["run", node, "light", word]);
    }
    let table = table_with(&member, &[], &["light on n11"]);
    assert!(table.lines().last().is_some_and(|line| line.contains("light on n11")), "{table}");
}

#[test]
fn a_member_that_joins_brings_no_changes_of_its_own_database() {
    let members = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    members[1].ok(&["node", "define", "former"]);
    table_with(&members[1], &[], &["node define former"]);
    let token = members[0].ok(&["-q", "invite", "mgt2"]);
    members[1].ok(&["join", &members[0].address(), "-i", token.trim(), "--replace"]);
    let table = table_with(&members[1], &["-v"], &["mgt2 joined"]);
    assert!(!table.contains("define former") && !table.contains(token.trim()), "{table}");
}

#[test]
fn the_log_omits_secrets_and_the_dashboard_omits_users_and_attributes() {
    let member = TestMember::on_loopback("mgt1");
    share_light(&member);
    member.ok(&["node", "define", "n10", "bmcpass=hush-one"]);
    sudo(&member, "anna", &["attrib", "n10", "bmcpass=hush-two", "info.note=first\nsecond"]).good();
    assert!(member.ok(&["attrib", "n10", "bmcpass", "--reveal"]).contains("hush-two"));
    member.ok(&["attrib", "n10", "info.note=tried", "--dry-run"]);
    assert_ne!(member.run(&["attrib", "n10", "no.such=refused"]).code, 0);
    member.ok(&["wait", "--managed"]);
    member.ok(&["run", "n10", "light", "off"]);
    member.ok(&["run", "n10", "light", "private"]);
    let texts = ["password=********", "info.note=first\\nsecond", "asked for secrets", "light private"];
    let table = table_with(&member, &["-v"], &texts);
    assert!(["hush-", "tried", "refused"].iter().all(|text| !table.contains(text)), "{table}");
    assert!(!member.json(&["log", "-v"]).to_string().contains("hush-"));
    let page = wait_for("the activity is loaded", PATIENCE, || {
        Some(get(&member, "/")).filter(|page| page.contains("Full audit log"))
    });
    assert!(page.contains(r#"<strong>Light off</strong> <span class="whole">n10<"#), "{page}");
    assert!(page.contains(r#"<strong>Attribute change</strong> <span class="whole">n10<"#), "{page}");
    for text in ["anna", "@mgt1", "info.note", "password", "private", "secrets"] {
        assert!(!page.contains(text), "{text} in {page}");
    }
    let refused = run(clean(COLLECTIVE).arg("--socket").arg(member.status_socket()).arg("log"));
    assert!(refused.code != 0 && refused.stdout.is_empty(), "{refused:?}");
}

#[test]
fn hundreds_of_writes_are_one_line_and_few_audit_records() {
    const WRITES: usize = 600;
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-30]"]);
    let mut stream = BufReader::new(UnixStream::connect(member.socket()).expect("the daemon listens"));
    for number in 0..WRITES {
        let (nodes, assignment) = (format!("n{}", 1 + number % 30), format!("custom.load={number}"));
        let body =
            serde_json::json!({"request": "set-attributes", "target": {"nodes": nodes}, "assignments": [assignment]});
        let head = format!("POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: {}", body.to_string().len());
        stream.get_mut().write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("a short request");
        let head: Vec<_> = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        assert!(head[0].contains("200"), "{head:?}");
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; length.expect("a length")]).expect("an answer");
    }
    member.ok(&["attrib", "n7", "info.note=mine"]);
    let folded = format!("set-attributes n[1-30] custom.load=... (30 nodes, {WRITES} times)");
    let table = table_with(&member, &[], &[&folded, "attrib n7 info.note=mine"]);
    assert_eq!(table.matches("undo: ").count(), 2, "{table}");
    let kept = std::fs::read_to_string(member.state_dir().join("receipts-values/00000001.jsonl")).expect("a file");
    assert!(kept.lines().count() < WRITES, "{}", kept.lines().count());
    assert_eq!(lines(&member, &["n7"], "set-attributes").len(), 1);
}

#[test]
fn the_log_reports_what_it_leaves_out_and_takes_local_times() {
    let member = TestMember::on_loopback("mgt1");
    for name in ["a", "b", "c"] {
        member.ok(&["group", "define", name]);
    }
    table_with(&member, &[], &["group define c"]);
    let cut = member.run(&["log", "-n", "1"]);
    assert!(
        cut.stdout.contains("define c") && cut.stderr.contains("2 older lines not shown; to see all: -n 3"),
        "{cut:?}"
    );
    assert_eq!(member.json(&["log", "-n", "1"])["cut"]["lines"], 2);
    let in_tokyo = |words: &[&str]| run(member.client().env("TZ", "JST-9").arg("log").args(words));
    let table = in_tokyo(&[]).good();
    assert!(table.starts_with("TIME (JST)"), "{table}");
    let minute = lines(&member, &[], "group")[0]["at_ms"].as_u64().expect("a time") / 60_000 + 9 * 60;
    let local = format!("{:02}:{:02}", minute / 60 % 24, minute % 60);
    assert!(table.contains(&local), "{local} in {table}");
    assert!(in_tokyo(&["--since", &local, "--until", &local]).good().contains("define a"));
    assert!(!in_tokyo(&["--until", "1h"]).good().contains("define"));
    assert!(!in_tokyo(&["--user", "nobody-at-all"]).good().contains("define"));
    in_tokyo(&["--since", "1h", "--until", "2h"]).refused(64);
    in_tokyo(&["--since", "25:00"]).refused(64);
}

#[test]
fn undo_reports_the_change_and_prompts_if_another_user_made_it() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let note = || sudo(&member, "anna", &["attrib", "n1", "info.note=do not power on: water"]).good();
    note();
    let own = sudo(&member, "anna", &["attrib", "undo", "n1"]);
    assert_eq!(own.stdout, "1 node set\n");
    assert!(own.stderr.starts_with("undone: info.note=\"do not power on: water\", "), "{own:?}");
    assert!(own.stderr.contains("@mgt1, ") && own.stderr.ends_with(" UTC\n"), "{own:?}");
    if !is_root() {
        return;
    }
    let on_terminal = |person: &str, answer: &str| {
        let undo = format!("{COLLECTIVE} --socket {} attrib undo n1", member.socket().display());
        let line = format!("echo {answer} | script -qec '{undo}' /dev/null");
        run(clean("sh").env("SUDO_USER", person).args(["-c", &line]))
    };
    note();
    let declined = on_terminal("bob", "n");
    assert!(
        declined.code != 0 && declined.stdout.contains("this change was made by another user: info.note="),
        "{declined:?}"
    );
    assert!(member.attribute("n1", "info.note").is_some());
    assert!(on_terminal("bob", "y").good().contains("anna@mgt1"));
    assert_eq!(member.attribute("n1", "info.note"), None);
    note();
    assert!(!on_terminal("anna", "n").good().contains("[y/N]"));
    note();
    let script = sudo(&member, "bob", &["attrib", "undo", "n1"]);
    assert!(
        script.code == 0 && script.stderr.contains("anna@mgt1") && script.stderr.contains("made by another user"),
        "{script:?}"
    );
    assert_eq!(member.attribute("n1", "info.note"), None);
    wait_until("bob's two undos are found", PATIENCE, || lines(&member, &["--user", "bob@mgt1"], "").len() == 2);
}
