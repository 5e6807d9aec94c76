//! Connections that stay open: pipelined requests, event streams, idle clients and unanswered confirmations.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};

use crate::support::test_member::{COLLECTIVE, PATIENCE, TestMember, clean, collective, three_on_lan, wait_until};

pub(crate) fn posted(request: &Value) -> String {
    let body = request.to_string();
    format!("POST /v1/requests HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn a_stream_of_reads_holds_up_no_write() {
    let members = three_on_lan();
    members[0].ok(&["node", "define", "n1,n2"]);
    let stream = UnixStream::connect(members[0].socket()).expect("listening");
    let reads = posted(&json!({"request": "attributes", "target": {"nodes": "n1"}})).repeat(100);
    let codes = std::thread::scope(|scope| {
        scope.spawn(|| while (&stream).write_all(reads.as_bytes()).is_ok() {});
        let has_begun = (&stream).read_exact(&mut [0; 4_096]).is_ok();
        scope.spawn(|| std::io::copy(&mut &stream, &mut std::io::sink()));
        let write =
            |value: usize| members[value % 2].run(&["attrib", "n2", &format!("custom.a={value}"), "--wait", "all"]);
        let codes = [0, 1, 2, 3].map(|value| write(value).code);
        let _ = stream.shutdown(Shutdown::Both);
        has_begun.then_some(codes)
    });
    assert_eq!(codes, Some([0; 4]));
}

#[test]
fn the_log_counts_the_writes_of_a_connection_that_stays_open() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let mut stream = UnixStream::connect(member.socket()).expect("listening");
    for value in 0..50 {
        let assignments = [format!("custom.a={value}")];
        let write = json!({"request": "set-attributes", "target": {"nodes": "n1"}, "assignments": assignments});
        stream.write_all(posted(&write).as_bytes()).expect("room");
    }
    let counts = || -> Vec<u64> {
        let log = member.log();
        let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let lines = lines.filter(|line| line["request"] == "set-attributes");
        lines.map(|line| line["times"].as_u64().unwrap_or(1)).collect()
    };
    wait_until("the log tells of all", PATIENCE, || {
        // Reads keep the connection open.
        let read = json!({"request": "attributes", "target": {"nodes": "n1"}});
        stream.write_all(posted(&read).as_bytes()).expect("open");
        stream.read_exact(&mut [0; 100]).expect("answers");
        counts().iter().sum::<u64>() == 50
    });
    assert!(counts().len() < 50, "not a line for each: {:?}", counts());
}

#[test]
fn a_confirmation_may_come_after_the_daemon_has_closed_the_connection() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["group", "define", "rack1"]);
    member.ok(&["node", "define", "n[1-3]", "groups=rack1"]);
    let line = format!("{COLLECTIVE} --socket {} node remove rack1", member.socket().display());
    let mut terminal = clean("script");
    terminal.args(["-qec", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut terminal = terminal.spawn().expect("util-linux");
    let mut screen = BufReader::new(terminal.stdout.take().expect("piped"));
    let mut question = Vec::new();
    while !question.ends_with(b"[y/N]") {
        assert!(screen.read_until(b']', &mut question).expect("a terminal") > 0, "no question");
    }

    // The daemon closes this younger idle connection after that of the command.
    let mut idle = UnixStream::connect(member.socket()).expect("listening");
    assert_eq!(idle.read(&mut [0]).expect("closed"), 0);
    let mut keyboard = terminal.stdin.take().expect("piped");
    keyboard.write_all(b"y\n").expect("the command waits");

    let rest = std::io::read_to_string(screen).expect("text");
    assert!(terminal.wait().expect("it ran").success(), "{rest}");
    assert_eq!(member.ok(&["node", "list"]), "");
}

#[test]
fn event_streams_do_not_block_requests() {
    let member = TestMember::on_loopback("mgt1");
    let follow = |_| {
        let mut stream = UnixStream::connect(member.status_socket()).expect("listening");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        stream.write_all(b"GET /v1/events/stream?kind=manager-changed HTTP/1.1\r\nhost: x\r\n\r\n").expect("room");
        let mut lines = BufReader::new(stream).lines().map(|line| line.expect("an open stream"));
        assert_eq!(lines.next().as_deref(), Some("HTTP/1.1 200 OK"));
        lines
    };
    // More than one user may have connections for requests.
    let followers: Vec<_> = (0..260).map(follow).collect();

    collective(&["-s", &member.status_socket().to_string_lossy(), "show"]).good();
    member.ok(&["node", "define", "n1"]);
    for mut lines in followers {
        assert!(lines.any(|line| line.contains(r#""node":"n1""#)));
    }
}

#[test]
fn idle_connections_of_a_user_get_a_clear_error_past_the_limit() {
    let member = TestMember::on_loopback("mgt1");
    let users = member.socket().with_file_name("users.sock");
    let files = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: files, maximum: files }).expect("up to the hard limit");
    let connect = || UnixStream::connect(&users).expect("listening");
    // Idle connections time out, so a slow machine may need another try.
    wait_until("the limit is reached", PATIENCE, || {
        // More than the daemon keeps open to deliver the error.
        let _idle: Vec<_> = (0..1_400).map(|_| connect()).collect();
        let mut surplus = connect();
        // This is answered after the surplus connection was accepted.
        let mut later = connect();
        let _ = later.write_all(b"G").and_then(|()| later.read(&mut [0]));
        if surplus.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").is_err() {
            return false;
        }
        let mut answer = String::new();
        let _ = surplus.read_to_string(&mut answer);
        member.ok(&["show"]);
        answer.starts_with("HTTP/1.1 503 ") && answer.contains("too many connections: the limit is 256 per user")
    });
    collective(&["-s", &users.to_string_lossy(), "show"]).good();
}

#[test]
fn events_resume_after_a_restart_and_report_the_gap() {
    let mut member = TestMember::on_loopback("mgt1");
    member.ok(&["node", "define", "n1"]);
    let file = member.home().join("followed");
    let mut client = member.client();
    client.args(["events", "-f", "-o", "jsonl"]).stdout(std::fs::File::create(&file).expect("our own directory"));
    let mut follower = client.stderr(Stdio::null()).spawn().expect("it starts");
    let followed = || std::fs::read_to_string(&file).expect("it exists");
    member.ok(&["attrib", "n1", "custom.before=1"]);
    wait_until("it follows", PATIENCE, || followed().contains("custom.before"));
    let cursor = member.json(&["events"])["cursor"].to_string();

    member.stop();
    member.start();
    wait_until("it takes writes", PATIENCE, || member.run(&["attrib", "n1", "custom.after=1"]).code == 0);

    wait_until("it resumes", PATIENCE, || followed().contains("custom.after"));
    follower.kill().and_then(|()| follower.wait()).expect("our own child");
    assert_eq!(followed().matches(r#""kind":"gap""#).count(), 1, "{}", followed());
    let latest = member.json(&["events"])["cursor"].to_string();
    member.ok(&["attrib", "n1", "custom.last=1"]);
    for (query, header, is_from_cursor) in [(&cursor[..], "", true), ("0", &cursor, true), (&cursor, &latest, false)] {
        let mut stream = UnixStream::connect(member.status_socket()).expect("listening");
        write!(stream, "GET /v1/events/stream?after={query} HTTP/1.1\r\nhost: x\r\nlast-event-id: {header}\r\n\r\n")
            .expect("room");
        let lines = BufReader::new(stream).lines().map(|line| line.expect("an open stream"));
        let text: String = lines.take_while(|line| !line.contains("custom.last")).collect();
        let found = [r#""kind":"gap""#, "custom.after"].map(|part| text.contains(part));
        assert_eq!(found, [is_from_cursor; 2], "{text}");
    }
}
