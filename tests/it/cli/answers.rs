//! Tests of the command output, JSON formats and exit codes that scripts rely on.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::lab::Lab;
use crate::support::test_member::{COLLECTIVE, PATIENCE, TestMember, settle, three, wait_for, wait_until};

#[test]
fn requests_for_missing_objects_report_them() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    for words in [
        &["attrib", "n9"][..],
        &["attrib", "n1", "nosuch.thing=1"],
        &["attrib", "n1", "collective.manager=mgt9"],
        &["attrib", "--group", "g9"],
        &["managers", "n9"],
        &["ping", "mgt9"],
        &["drain", "mgt9"],
        &["node", "remove", "n9"],
        &["group", "remove", "g9"],
        &["run", "n9", "power"],
        &["quorum", "--without", "mgt9"],
    ] {
        member.refuses(words, 105);
    }
    let text = member.refuses(&["ping", "mtg1"], 105);
    assert!(text.contains("did you mean mgt1?"), "{text}");
}

#[test]
fn invalid_input_is_rejected_with_an_explanation() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    for words in
        [&["range", "expand", "n[1-"][..], &["node", "define", "b@d"], &["invite", "b@d"], &["attrib", "n1", "=1"]]
    {
        member.refuses(words, 65);
    }
    for words in [
        &["frobnicate"][..],
        &["invite"],
        &["invite", "mgt2", "--ttl", "soon"],
        &["invite", "mgt2", "--ttl", "25h"],
        &["events", "--kind", "nosuch"],
        &["show", "--output", "xml"],
        &["help", "nosuch"],
    ] {
        member.refuses(words, 64);
    }
    member.refuses(&["node", "define", "n1"], 108);
    let error = member.run(&["node", "define", "n1", "-o", "json"]);
    assert_eq!(error.code, 108, "{error:?}");
    let document: serde_json::Value = serde_json::from_str(&error.stdout).expect("an error document");
    assert_eq!((&document["error"]["code"], &document["error"]["exit"]), (&"exists".into(), &108.into()));
}

#[test]
fn wait_check_quorum_and_ping_answer_by_exit_code() {
    let mut members = three();
    members[0].ok(&["wait", "--quorum", "--members", "3", "--converged", "--timeout", "20s"]);
    members[0].refuses(&["wait", "--members", "4", "--timeout", "300ms"], 124);
    assert_eq!(members[0].run(&["quorum"]).code, 0);
    assert_eq!(members[0].run(&["quorum", "--without", "mgt2"]).code, 0);
    assert_eq!(members[0].run(&["quorum", "--without", "mgt[2-3]"]).code, 1);
    members[0].ok(&["ping", "mgt2"]);
    let check = wait_for("all is well", PATIENCE, || Some(members[0].run(&["check"])).filter(|check| check.code == 0));
    assert!(check.stdout.starts_with("COLLECTIVE OK - ") && check.stdout.contains(" | votes=3"), "{check:?}");

    members[2].kill();
    wait_until("a lost member is a warning", PATIENCE, || members[0].run(&["check"]).code == 1);
    // At first, the member is only silent, and not yet known to be down.
    assert!([1, 124].contains(&members[0].run(&["ping", "mgt3", "--timeout", "300ms"]).code));
    members[1].kill();
    wait_until("a lost majority is critical", PATIENCE, || members[0].run(&["check"]).code == 2);
    assert_eq!(members[0].run(&["quorum"]).code, 1);
    let check = members[1].run(&["check"]);
    assert_eq!(check.code, 3, "{check:?}");
    assert!(check.stdout.starts_with("COLLECTIVE UNKNOWN - "), "{check:?}");
}

#[test]
fn an_unconfirmed_write_is_reported_as_indeterminate() {
    let members = three();
    members[0].ok(&["node", "define", "n1"]);
    settle(&members.iter().collect::<Vec<_>>());
    let output = wait_for("a write meets a majority that falls silent", PATIENCE, || {
        members[1].pause();
        members[2].pause();
        let output = members[0].run(&["attrib", "n1", "custom.x=1"]);
        members[1].resume();
        members[2].resume();
        wait_until("all write again", PATIENCE, || members[0].run(&["attrib", "n1", "custom.y=1"]).code == 0);
        (output.code == 109).then_some(output)
    });
    let text = output.refused(109);
    assert!(text.contains("indeterminate"), "{text}");
    // The write was stored, and is readable once the others are back.
    members[2].sees("n1", "custom.x", "1");
    // A write that only waits for the local disk is not delayed.
    members[0].ok(&["attrib", "n1", "custom.z=1", "--wait", "local"]);
    members[0].ok(&["attrib", "n1", "custom.z=2", "--wait", "all"]);
}

#[test]
fn a_request_to_a_paused_daemon_times_out() {
    let member = TestMember::on_loopback("mgt1");
    member.pause();
    let start = Instant::now();
    member.refuses(&["show", "--timeout", "300ms"], 124);
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    member.resume();
    member.shows("Quorum: True\nLeader: mgt1\n");
}

#[test]
fn events_are_listed_in_order() {
    let mut members = three();
    members[2].kill();
    let kinds = |member: &TestMember| -> Vec<String> {
        let lines = member.ok(&["events", "-o", "jsonl"]);
        let event = |line| serde_json::from_str::<serde_json::Value>(line).expect("one object a line");
        lines.lines().map(|line| event(line)["kind"].as_str().unwrap_or_default().to_owned()).collect()
    };
    wait_until("the loss is told", PATIENCE, || kinds(&members[0]).iter().any(|kind| kind == "member-down"));

    let logged = kinds(&members[0]);
    let place =
        |kind: &str| logged.iter().position(|other| other == kind).unwrap_or_else(|| panic!("{kind} in {logged:?}"));
    assert!(place("quorum-regained") < place("member-join"));
    assert!(place("member-join") < place("epoch-decided"));
    assert!(place("epoch-decided") < place("member-suspect"));
    assert!(place("member-suspect") < place("member-down"));
    let only = members[0].ok(&["events", "--kind", "member-down", "--no-header"]);
    assert_eq!(only.lines().count(), 1, "{only}");
    assert!(only.contains("mgt3"), "{only}");
}

#[test]
fn json_output_keeps_its_structure() {
    let members = three();
    members[0].ok(&["node", "define", "n1", "collective.managercandidates=mgt1"]);
    // The claim may be known before the record with its token.
    wait_until("the node is managed", PATIENCE, || {
        let node = &members[1].json(&["managers"])["nodes"][0];
        node["manager"] == "mgt1" && node["token"].is_string()
    });

    let status = members[1].json(&["status"]);
    assert_eq!(status["schema"], "collective.status/1");
    assert_eq!((&status["self"], &status["standing"]), (&"mgt2".into(), &"seated".into()));
    assert_eq!(
        status["quorum"],
        serde_json::json!({"quorate": true, "votes": 3, "expected": 3, "needed": 2, "failure_tolerance": 1})
    );
    for key in ["collective", "time", "view", "data", "members", "health"] {
        assert!(!status[key].is_null(), "{key} in {status}");
    }
    let manager = &members[1].json(&["managers"])["nodes"][0];
    assert_eq!((&manager["node"], &manager["desired"]), (&"n1".into(), &"mgt1".into()));
    assert_eq!(manager["candidates"], serde_json::json!(["mgt1"]));
    let token: Vec<_> = manager["token"].as_str().unwrap_or_default().split('.').map(str::to_owned).collect();
    assert!(token.len() == 3 && token.iter().all(|part| part.parse::<u64>().is_ok()), "{token:?}");
    let range = members[2].json(&["range", "expand", "n1"]);
    assert_eq!(range, serde_json::json!({"schema": "collective.range/1", "nodes": ["n1"], "folded": "n1"}));
    let table = members[1].ok(&["members", "--no-header"]);
    assert_eq!(table.lines().count(), 3, "{table}");
    assert_eq!(members[1].ok(&["members", "-o", "names"]), "mgt1\nmgt2\nmgt3\n");
}

#[test]
fn the_small_commands_need_no_daemon() {
    for words in [
        &["--version"][..],
        &["--help"],
        &["help", "exit-codes"],
        &["help", "noderange"],
        &["gen", "completions", "bash"],
        &["config", "show", "--origin"],
    ] {
        let output = crate::support::test_member::collective(words);
        assert!(!output.clone().good().is_empty(), "{output:?}");
    }
    let codes = crate::support::test_member::collective(&["help", "exit-codes"]).good();
    for code in [64, 65, 69, 70, 75, 76, 77, 78, 104, 105, 106, 107, 108, 109, 110, 124] {
        assert!(codes.contains(&code.to_string()), "{code} in {codes}");
    }
}

impl TestMember {
    /// Returns the next command that a health check recommends.
    #[track_caller]
    fn advice(&self, code: &str) -> String {
        let status = self.json(&["status"]);
        let found = status["health"].as_array().into_iter().flatten().find(|health| health["code"] == code);
        found.unwrap_or_else(|| panic!("{code} in {status}"))["hint"].as_str().expect("a hint").to_owned()
    }

    /// Runs a command line in a shell, as a user would.
    fn types(&self, line: &str) -> crate::support::test_member::Output {
        let words = line.strip_prefix("collective ").expect("a command of ours");
        let line = format!("{COLLECTIVE} -s {} {words}", self.socket().display());
        crate::support::test_member::run(crate::support::test_member::clean("sh").arg("-c").arg(line))
    }
}

#[test]
fn unmanaged_nodes_are_reported_with_the_cause_and_a_hint() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["attrib", "--group", "everything", "-c", "collective.managercandidates"]);
    member.ok(&["node", "define", "n[1-3]"]);
    let check = member.run(&["check"]);
    assert_eq!(check.code, 2, "{check:?}");
    let cause = "0 of 3 nodes are managed; n1: neither collective.manager nor collective.managercandidates is set";
    assert!(check.stdout.starts_with(&format!("COLLECTIVE CRITICAL - {cause} (")), "{check:?}");
    assert!(member.ok(&["status"]).contains(&format!("! {cause}. ")));

    let advice = member.advice("unmanaged-nodes");
    assert_eq!(advice, "collective attrib --group everything collective.managercandidates='mgt1'");
    member.types(&advice).good();
    wait_until("all nodes are managed", PATIENCE, || member.run(&["check"]).code == 0);

    member.ok(&["attrib", "n1", "collective.managercandidates="]);
    wait_until("one node is parked", PATIENCE, || member.json(&["status"])["unmanaged"]["parked"] == 1);
    member.ok(&["check"]);

    member.ok(&["node", "define", "n4", "collective.managercandidates=mgt9"]);
    let check = member.run(&["check"]).stdout;
    assert!(check.starts_with("COLLECTIVE WARNING - 1 of 4 nodes have no manager; n4: "), "it never had one: {check}");

    member.ok(&["attrib", "n2", "collective.managercandidates=mgt9"]);
    wait_until("a node has lost its manager", PATIENCE, || member.run(&["check"]).code == 2);
    let check = member.run(&["check"]).stdout;
    assert!(check.starts_with("COLLECTIVE CRITICAL - 2 of 4 nodes have no manager; n2: "), "{check}");
    assert!(member.types(&member.advice("unmanaged-nodes")).good().contains("mgt9"));
}

#[test]
fn a_firewall_between_two_of_three_is_reported_on_each_side() {
    let Some(lab) = Lab::build(3) else { return };
    let members = lab.three();
    lab.cut(2, 3);
    for (member, other) in [(&members[1], "mgt3"), (&members[2], "mgt2")] {
        let words = format!("! {other} is only reachable through mgt1: no direct traffic from 10.78.0.");
        for command in ["status", "members", "view"] {
            wait_until(&format!("{command} of {} names it", member.name()), PATIENCE, || {
                member.run(&[command]).stdout.contains(&words)
            });
        }
        let check = member.run(&["check"]);
        assert!(check.code == 1 && check.stdout.contains(&words[2..]), "{check:?}");
    }
    assert!(!members[0].ok(&["status"]).contains("only reachable"));
    lab.heal();
    for member in &members {
        wait_until("all is well again", PATIENCE, || member.run(&["check"]).code == 0);
    }
    // A single blocked direction separates the two. Each side reports what it observes.
    lab.block_one_way(2, 3);
    wait_until("the deaf one names it", PATIENCE, || {
        members[2].ok(&["status"]).contains("mgt2 is only reachable through mgt1")
    });
    let words = "the connection to mgt3 works in one direction only";
    wait_until("the one that is not heard names it", PATIENCE, || members[1].ok(&["status"]).contains(words));
}

#[test]
fn a_stopped_member_stays_on_the_roster_and_manages_nothing() {
    let mut members = three();
    members[0].ok(&["node", "define", "n[1-6]", "collective.managercandidates=mgt3"]);
    wait_until("mgt3 manages them", PATIENCE, || members[0].member("mgt3")["manages"] == 6);
    assert_eq!(members[2].stop(), 0);
    wait_until("it is known", PATIENCE, || members[0].ok(&["status"]).contains("! mgt3 was stopped. "));
    let table = members[0].ok(&["members", "mgt3", "--no-header"]);
    let words: Vec<_> = table.split_whitespace().collect();
    assert_eq!((words[0], words[1], words[4]), ("mgt3", "stopped", "0"), "{table}");
    let advice = members[0].advice("member-stopped");
    assert_eq!(advice, "Start collectived on it; if it is permanently lost: collective delete mgt3");

    // Without quorum, status does not recommend commands that would be refused.
    members[1].kill();
    wait_until("quorum is lost", PATIENCE, || members[0].run(&["quorum"]).code == 1);
    wait_until("mgt2 is down", PATIENCE, || members[0].member("mgt2")["state"] == "down");
    let status = members[0].ok(&["status"]);
    assert!(!status.contains("collective delete") && status.contains("collective recover --help"), "{status}");

    members[1].start();
    wait_until("it may decide again", PATIENCE, || {
        members[0].status().is_some_and(|status| status["standing"] == "seated")
    });
    members[0].types(advice.split_once(": ").expect("a command").1).good();
}

#[test]
fn a_planned_stop_logs_no_warning_and_a_change_logs_one_line() {
    let mut members = three();
    members[0].ok(&["group", "define", "g1"]);
    let log = members[0].log();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("define-groups")).collect();
    assert!(lines.len() == 1 && lines[0].contains("change requested"), "{lines:?}");

    members[2].stop();
    let since = Instant::now();
    // Dials fail for long enough to cause a warning, had the stop not been planned.
    wait_until("it is called again and again", PATIENCE, || since.elapsed() > Duration::from_secs(9));
    let warnings: Vec<String> =
        members[0].log().lines().filter(|line| line.contains("WARN")).map(str::to_owned).collect();
    assert!(!warnings.iter().any(|line| line.contains("mgt3")), "{warnings:?}");
}

#[test]
fn a_pending_vote_is_reported() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let token = one.ok(&["-q", "invite", "mgt2"]);
    two.ok(&["join", &one.address(), "-i", token.trim(), "--no-wait"]);
    let words = "mgt2 has no vote yet: it is still syncing";
    wait_until("it is told", PATIENCE, || {
        let check = one.run(&["check"]);
        check.code == 1 && check.stdout.contains(words)
    });
    let advice = one.advice("vote-pending");
    assert_eq!(advice, "collective wait --voters 2");
    one.types(&advice).good();
    assert!(!one.ok(&["status"]).contains(words));
}

#[test]
fn a_streaming_command_ends_with_its_reader() {
    let member = TestMember::on_loopback("mgt1");
    for (words, code) in [(&["events", "-f"][..], 0), (&["status", "-w"], 0), (&["wait", "--members", "9"], 1)] {
        let mut child =
            member.client().args(words).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("a client");
        let mut reader = BufReader::new(child.stdout.take().expect("a pipe"));
        if code == 0 {
            reader.read_line(&mut String::new()).expect("a line");
        }
        drop(reader);
        let status = wait_for("it ends", Duration::from_secs(10), || child.try_wait().ok().flatten());
        assert_eq!(status.code(), Some(code), "{words:?}");
    }
}

#[test]
fn a_closed_pipe_hides_no_failure() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1", "bmcpass=hush"]);
    let file = member.in_clear("backup.tar").display().to_string();
    for (words, code) in [
        (&["node", "list"][..], 0),
        (&["power", "n1", "status", "-o", "json"], member.run(&["power", "n1", "status"]).code),
        (&["backup", &file], 107),
        (&["backup", "--no-secrets", "-"], 1),
    ] {
        let closed = || std::io::pipe().expect("a pipe").1;
        let status = member.client().args(words).stdout(closed()).stderr(closed()).status().expect("a client");
        assert_eq!(status.code(), Some(code), "{words:?}");
        assert_eq!(status.success(), words[0] == "node");
    }
}

#[test]
fn watching_attributes_reports_changed_secrets_and_removed_nodes() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n[1-2]", "bmcpass=hush-one"]);
    let watch = ["attrib", "n1,n2", "bmcpass", "-w"];
    let mut child = member.client().args(watch).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("a client");
    let mut reader = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut line = || {
        let mut line = String::new();
        reader.read_line(&mut line).expect("a line");
        line
    };
    assert_eq!([line(), line()].map(|line| line[..2].to_owned()), ["n1", "n2"]);
    // Times have whole seconds.
    std::thread::sleep(Duration::from_millis(1_100));
    member.ok(&["attrib", "n2", "bmcpass=hush-two"]);
    assert_eq!(line(), "n2: secret.hardwaremanagementpassword: ********\n");
    member.ok(&["node", "remove", "n2"]);
    assert!(line().starts_with("n2: secret.hardwaremanagementpassword:"), "it is gone");
    std::thread::sleep(Duration::from_millis(1_100));
    member.ok(&["attrib", "n1", "bmcpass=hush-three"]);
    assert_eq!(line(), "n1: secret.hardwaremanagementpassword: ********\n");
    child.kill().expect("it runs");
    child.wait().expect("it ended");
}

#[test]
fn the_demo_exits_on_a_signal() {
    let mut demo = Command::new(COLLECTIVE).args(["demo", "--stay"]).stdout(Stdio::piped()).spawn().expect("a client");
    let mut reader = BufReader::new(demo.stdout.take().expect("a pipe"));
    reader.read_line(&mut String::new()).expect("a first step");
    let id = rustix::process::Pid::from_child(&demo);
    rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("it runs");
    let status = wait_for("it ends", Duration::from_secs(10), || demo.try_wait().ok().flatten());
    assert_eq!(status.code(), Some(1), "it did not come to its end");
}

#[test]
fn the_demo_serves_the_dashboard() {
    let free = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
    let mut demo = Command::new(COLLECTIVE);
    let mut demo = demo.args(["demo", "--http", &free.to_string()]).stdout(Stdio::piped()).spawn().expect("a client");
    // The members serve before the first step is printed.
    let mut output = BufReader::new(demo.stdout.take().expect("a pipe"));
    output.read_line(&mut String::new()).expect("a first step");
    let [page, api] = ["/", "/v1/nodes"].map(|path| {
        let mut response = String::new();
        let fetched = TcpStream::connect(free).and_then(|mut stream| {
            stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
            stream.read_to_string(&mut response)
        });
        fetched.map_or_else(|error| error.to_string(), |_| response)
    });
    let id = rustix::process::Pid::from_child(&demo);
    rustix::process::kill_process(id, rustix::process::Signal::TERM).expect("it runs");
    wait_for("it ends", PATIENCE, || demo.try_wait().ok().flatten());
    assert!(page.starts_with("HTTP/1.0 200") && page.contains("mgt1"), "{page}");
    assert!(api.starts_with("HTTP/1.0 404") && api.contains("serves only the dashboard"), "{api}");
}
