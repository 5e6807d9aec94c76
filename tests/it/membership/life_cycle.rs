//! Tests of a member's life cycle: the table in the manual, and the ways into and out of each stage.

mod first_seed;
mod join_attempts;
mod joins;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use serde_json::Value;

use crate::support::test_member::{
    PATIENCE, Plan, TestMember, assemble, clean, run, settle, three, wait_for, wait_until,
};

const MANUAL: &str = include_str!("../../../docs/reference/membership.md");
const READ_ONLY_ACTION: &str = "command = [\"/bin/true\"]\nchanges = false\n";

/// The rows of the manual's table that have not been checked yet.
struct Table {
    columns: Vec<&'static str>,
    rows: BTreeMap<&'static str, Vec<&'static str>>,
    /// An unrelated collective, and a used token of it. A join that the stage allows ends with 110 and changes nothing.
    _stranger: TestMember,
    used_token: String,
}

impl Table {
    fn from_manual() -> Self {
        let lines = MANUAL.lines().skip_while(|line| !line.starts_with("| Stage | Health check |"));
        let mut rows = lines.take_while(|line| line.starts_with('|')).map(|line| {
            line.trim_matches('|').split('|').map(|cell| cell.trim_matches([' ', '`'])).collect::<Vec<_>>()
        });
        let columns = rows.next().expect("the table has a header");
        let stranger = TestMember::on_loopback("stranger");
        let used_token = stranger.ok(&["invite", "guest", "--nonvoting"]).trim().to_owned();
        TestMember::on_loopback("guest").ok(&["join", "-i", &used_token]);
        Self { columns, rows: rows.skip(1).map(|row| (row[0], row)).collect(), _stranger: stranger, used_token }
    }

    #[track_caller]
    fn check(&mut self, stage: &str, member: &TestMember) {
        let row = self.rows.remove(stage).expect("a stage of the table");
        if row[1] != "none" {
            reports(member, row[1]);
        }
        for (column, expected) in self.columns.iter().zip(row).skip(2) {
            // A busy machine may delay a success, and the stage Joining has gaps between attempts. No other refusal
            // may need a second try.
            let may_retry = matches!(expected, "yes" | "True" | "OK" | "warning" | "200") || stage == "Joining";
            let start = Instant::now();
            let mut found = self.observe(column, member);
            while found != expected && may_retry && start.elapsed() < PATIENCE {
                found = self.observe(column, member);
            }
            assert_eq!(found, expected, "{stage}, {column}: {}", member.run(&["status"]).stdout);
        }
    }

    fn observe(&self, column: &str, member: &TestMember) -> String {
        let exit_code = |line: &str| member.run(&line.split(' ').collect::<Vec<_>>()).code;
        let (line, success) = match column {
            "show" => return member.ok(&["show"]).lines().next().unwrap_or_default().replace("Quorum: ", ""),
            "check" => return ["OK", "warning", "critical", "unknown"][exit_code("check") as usize].to_owned(),
            "/readyz" => return readiness(member),
            "wait --quorum" => ("wait --quorum --timeout 200ms".to_owned(), 0),
            "Reads" => ("node list".to_owned(), 0),
            "Writes" => ("attrib n1 custom.x=1".to_owned(), 0),
            "Actions" => ("run n1 touch".to_owned(), 0),
            "Read-only actions" => ("run n1 peek".to_owned(), 0),
            "invite" => ("invite spare".to_owned(), 0),
            "join" | "join --replace" => (format!("{column} -i {}", self.used_token), 110),
            other => panic!("the column {other} has no test"),
        };
        match exit_code(&line) {
            code if code == success => "yes".to_owned(),
            code => code.to_string(),
        }
    }
}

/// Delays each `fsync` of a daemon until this is dropped.
struct StalledDisk(Child);

impl StalledDisk {
    /// Returns `None` if strace is missing, or may not attach.
    fn of(member: &TestMember) -> Option<Self> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", member.process_id())).expect("our own child");
        let store = threads.flatten().find(|thread| {
            std::fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.trim() == "store")
        });
        let mut strace = clean("strace");
        strace.args(["-o", "/dev/null", "-e", "inject=fsync,fdatasync:delay_enter=600s", "-p"]);
        strace.arg(store.expect("the thread that writes the database").file_name());
        let mut stalled = Self(strace.stderr(Stdio::piped()).spawn().ok()?);
        let first_line = BufReader::new(stalled.0.stderr.as_mut()?).lines().next()?.ok()?;
        first_line.ends_with("attached").then_some(stalled)
    }
}

impl Drop for StalledDisk {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Checks a member that regains quorum, but cannot finish storing a write of the others.
fn check_syncing(table: &mut Table, member: &TestMember, others: [&TestMember; 2]) {
    let Some(_disk) = StalledDisk::of(member) else {
        table.rows.remove("Syncing");
        return test_support::skip("the stage Syncing needs strace, and the permission to attach it");
    };
    others[0].ok(&["attrib", "n1", "custom.missed=1"]);
    others.into_iter().for_each(TestMember::pause);
    reports(member, "no-quorum");
    others.into_iter().for_each(TestMember::resume);
    wait_until("it syncs with all votes", PATIENCE, || {
        member.status().is_some_and(|status| status["standing"] == "rejoining" && status["quorum"]["votes"] == 3)
    });
    table.check("Syncing", member);
    assert!(member.run(&["node", "list", "--stale"]).stderr.contains("STALE: still resyncing"));
}

fn readiness(member: &TestMember) -> String {
    let mut curl = clean("curl");
    curl.args(["-s", "-o", "/dev/null", "-w", "%{http_code}", "--unix-socket"]).arg(member.socket());
    run(curl.arg("http://localhost/readyz")).good()
}

fn health_check(member: &TestMember, code: &str) -> Option<Value> {
    member.status()?["health"].as_array()?.iter().find(|check| check["code"] == code).cloned()
}

/// Waits until a member reports a health check, and returns it as JSON text.
#[track_caller]
fn reports(member: &TestMember, code: &str) -> String {
    wait_for(&format!("{} reports {code}", member.name()), PATIENCE, || health_check(member, code)).to_string()
}

/// Returns a token. A member that has just stopped counts as running for a moment.
#[track_caller]
fn invite(inviter: &TestMember, name: &str) -> String {
    wait_for(&format!("an invitation for {name}"), PATIENCE, || {
        let output = inviter.run(&["invite", name]);
        (output.code == 0).then(|| output.stdout.trim().to_owned())
    })
}

fn write(file: &Path, text: &str) {
    std::fs::write(file, text).expect("a file in our own directory");
}

fn share_action(member: &TestMember, name: &str, definition: &str) {
    let file = member.home().join(format!("{name}.toml"));
    write(&file, definition);
    member.ok(&["action", "add", &file.to_string_lossy()]);
}

fn take_snapshot(member: &mut TestMember) {
    member.stop();
    run(clean("cp").arg("-a").arg(member.state_dir()).arg(member.home().join("snapshot"))).good();
    member.start();
    member.ok(&["wait", "--quorum"]);
}

/// Starts a stopped member from its snapshot.
fn restore_snapshot(member: &mut TestMember) {
    std::fs::remove_dir_all(member.state_dir()).expect("our own directory");
    run(clean("cp").arg("-a").arg(member.home().join("snapshot")).arg(member.state_dir())).good();
    member.start();
}

fn rotate_key(member: &TestMember, observer: &TestMember) {
    let epoch = || observer.json(&["status"])["roster"].as_str()?.strip_prefix("0.")?.parse::<u64>().ok();
    let before = epoch().expect("a roster version");
    member.ok(&["gencert", "--rotate"]);
    wait_until("the old key is dropped", PATIENCE, || epoch() >= Some(before + 2));
}

/// Returns a socket that never answers, and its address.
fn silent_server() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
    let address = socket.local_addr().expect("a bound socket").to_string();
    (socket, address)
}

#[test]
#[ignore = "second tier"]
fn heavy_every_stage_reports_and_accepts_what_the_manual_says_and_has_a_way_out() {
    let mut table = Table::from_manual();
    let mut one = TestMember::on_loopback("mgt1");
    one.ok(&["node", "define", "n1"]);
    share_action(&one, "peek", READ_ONLY_ACTION);
    share_action(&one, "touch", "command = [\"/bin/true\"]\n");
    table.check("Standalone", &one);

    let (_socket, silent) = silent_server();
    let token = table.used_token.clone();
    let is_checked = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let start = Instant::now();
            while !is_checked.load(Ordering::Relaxed) && start.elapsed() < PATIENCE * 2 {
                one.run(&["join", &silent, "--replace", "-i", &token]);
            }
        });
        table.check("Joining", &one);
        is_checked.store(true, Ordering::Relaxed);
    });
    take_snapshot(&mut one);

    let file = one.home().join("token");
    write(&file, &invite(&one, "mgt2"));
    let seed = one.address();
    one.stop();
    let mut two = Plan::new("mgt2").seeded(&seed, &file).start();
    assert!(two.ok(&["init"]).contains("waits to join"));
    table.check("Waiting", &two);
    one.start();
    settle(&[&one, &two]);
    let mut three = TestMember::on_loopback("mgt3");
    three.join(&one);
    settle(&[&one, &two, &three]);
    table.check("Active", &three);
    check_syncing(&mut table, &three, [&one, &two]);
    settle(&[&one, &two, &three]);

    one.stop();
    two.stop();
    table.check("Isolated", &three);
    assert_eq!(three.json(&["status"])["data"]["converged"], false);
    assert!(three.ok(&["status"]).contains("Data      possibly stale"));
    assert!(three.run(&["show"]).stderr.contains("may still be running"));

    // The others have the proof on their disks.
    two.start();
    restore_snapshot(&mut one);
    reports(&one, "superseded");
    assert_eq!(one.member("mgt1")["manages"], 0);
    assert!(reports(&two, "key-mismatch").contains("rejects this member's key"));
    one.stop();
    one.start();
    assert!(health_check(&one, "superseded").is_some(), "the stage is stored");
    table.check("Superseded", &one);
    assert!(one.refuses(&["init"], 106).contains("join --replace"));
    one.ok(&["join", "--replace", "-i", &invite(&two, "mgt1")]);
    settle(&[&one, &two, &three]);

    take_snapshot(&mut three);
    three.stop();
    three.start();
    settle(&[&one, &two, &three]);
    three.stop();
    restore_snapshot(&mut three);
    table.check("Old disk", &three);
    three.ok(&["join", "-i", &invite(&one, "mgt3")]);
    settle(&[&one, &two, &three]);

    two.ok(&["leave"]);
    table.check("Removed", &two);
    assert!(two.ok(&["init"]).contains("no longer a member"));
    write(&file, &invite(&one, "mgt2"));
    settle(&[&one, &two, &three]);
    assert_eq!(two.ok(&["node", "list"]), "n1\n");
    assert!(table.rows.is_empty(), "not checked: {:?}", table.rows);
}

#[test]
fn servers_with_one_configuration_form_one_collective() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("token");
    let (_, seed) = silent_server();
    let one = Plan::new("mgt1").listening(&seed).seeded(&seed, &file).start();
    let [two, three] = ["mgt2", "mgt3"].map(|name| Plan::new(name).seeded(&seed, &file).start());
    one.ok(&["node", "define", "n1"]);
    assert!(two.refuses(&["node", "define", "n2"], 75).contains("collective init"));

    write(&file, &one.ok(&["invite", "all", "--reusable", "9"]));
    settle(&[&one, &two, &three]);
    assert_eq!(health_check(&one, "not-joined"), None);
    assert_eq!(three.ok(&["node", "list"]), "n1\n");

    // The first seed is reinstalled, and does not remain a collective of its own.
    drop(one);
    std::fs::remove_file(&file).expect("our own file");
    let one = Plan::new("mgt1").listening(&seed).seeded(&seed, &file).start();
    wait_until("it waits", PATIENCE, || one.run(&["check"]).code == 2);
    assert!(one.run(&["check"]).stdout.contains("reject this server's key"));
    assert!(one.refuses(&["node", "define", "n1"], 75).contains("expects a member at this address"));
    let joined = one.run(&["join", "-i", &invite(&two, "mgt1")]);
    assert!(joined.code == 0 && joined.stderr.contains("the invitation for all was revoked"), "{joined:?}");
}

#[test]
fn init_ends_the_wait_for_a_token_for_good() {
    let (_socket, seed) = silent_server();
    let mut server = Plan::new("mgt1").seeded(&seed, Path::new("/nonexistent/token")).start();
    wait_until("it names the cause", PATIENCE, || reports(&server, "not-joined").contains("cannot read the token"));
    assert!(server.ok(&["init"]).contains("first member of a new collective"));
    server.kill();
    server.start();
    assert_eq!(health_check(&server, "not-joined"), None);
    server.ok(&["node", "define", "n1"]);
}

#[test]
fn a_join_names_what_it_would_discard_and_a_wrong_port() {
    let [one, two] = ["mgt1", "mgt2"].map(TestMember::on_loopback);
    let token = invite(&one, "mgt2");
    let (_socket, silent) = silent_server();
    assert!(two.refuses(&["join", &silent, "-i", &token], 1).contains("check the port"));

    share_action(&two, "peek", READ_ONLY_ACTION);
    two.ok(&["token", "create", "pipeline", "switch"]);
    let text = two.refuses(&["join", "-i", &token], 107);
    assert!(text.contains("this server: 1 API token, 1 shared action\n"), "{text}");
    two.ok(&["action", "remove", "peek"]);
    two.ok(&["token", "revoke", "pipeline"]);
    two.ok(&["join", "-i", &token]);
}

#[test]
fn a_reinstalled_member_is_recognized_and_inherits_its_role_and_drain() {
    let [one, two, three] = three();
    one.ok(&["role", "mgt3", "witness"]);
    one.ok(&["drain", "mgt3"]);
    let address = three.address();
    drop(three);
    let three = Plan::new("mgt3").listening(&address).start();
    assert!(reports(&one, "key-mismatch").contains("collective invite mgt3"));
    assert_eq!(health_check(&one, "member-down"), None);
    assert!(reports(&three, "unknown-peer").contains("collective invite mgt3"));

    let output = three.run(&["join", &two.address(), "-i", &invite(&one, "mgt3")]);
    assert!(output.code == 0 && output.stderr.contains("collective undrain mgt3"), "{output:?}");
    assert!(!output.stderr.contains("revoked"), "{output:?}");
    settle(&[&one, &two, &three]);
    assert_eq!(one.member("mgt3")["role"], "witness");
    assert_eq!(one.member("mgt3")["draining"], true);
    assert_eq!(health_check(&one, "key-mismatch"), None);
}

#[test]
fn a_member_that_is_restored_with_an_old_key_returns_with_replace() {
    let [one, two, mut three] = three();
    take_snapshot(&mut three);
    rotate_key(&three, &one);
    three.stop();
    restore_snapshot(&mut three);
    assert!(reports(&three, "key-mismatch").contains("rejects this member's key"));
    assert!(reports(&one, "key-mismatch").contains("with an unknown key"));
    assert!(three.refuses(&["leave"], 106).contains("collective join --replace"));

    let token = invite(&one, "mgt3");
    assert!(three.refuses(&["join", "-i", &token], 108).contains("--replace"));
    three.ok(&["join", "--replace", "-i", &token]);
    settle(&[&one, &two, &three]);
}

#[test]
fn a_restored_first_server_stops_after_a_key_rotation_and_after_its_deletion() {
    let mut members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    take_snapshot(&mut members[0]);
    assemble(&members);
    let [mut one, two, _three] = members;
    rotate_key(&one, &two);
    one.stop();
    restore_snapshot(&mut one);
    reports(&one, "superseded");

    one.stop();
    two.ok(&["delete", "mgt1", "--force"]);
    restore_snapshot(&mut one);
    reports(&one, "superseded");
}
