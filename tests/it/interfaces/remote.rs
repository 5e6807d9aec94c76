//! Tests of the HTTPS API, its tokens, and `collective --host`.

mod certificates;
mod dashboard;
mod every_request;
mod integrations;
mod owners;
mod resources;

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};

use serde_json::Value;

use crate::access::rights::{BMC, COMMANDS, PEOPLE, define_racks};
use crate::support::commands::words;
use crate::support::scripts::script;
use crate::support::test_member::{
    COLLECTIVE, Output, PATIENCE, Plan, TestMember, assemble, clean, run, settle, wait_until,
};

/// Members with the HTTPS API.
struct Cluster {
    members: Vec<TestMember>,
    hosts: Vec<String>,
}

/// Returns a loopback address that no other test uses.
fn unused_address() -> String {
    static NEXT: AtomicU8 = AtomicU8::new(1);
    let [.., high, low] = std::process::id().to_be_bytes();
    format!("127.{}.{low}.{}", high % 127 + 128, NEXT.fetch_add(1, Ordering::Relaxed))
}

impl Cluster {
    fn start(members: usize, adjust: fn(Plan) -> Plan) -> Self {
        let hosts: Vec<_> = (0..members).map(|_| format!("{}:7464", unused_address())).collect();
        let mut servers = Vec::new();
        for (index, host) in hosts.iter().enumerate() {
            let member =
                adjust(Plan::new(&format!("mgt{}", index + 1))).with_variable("COLLECTIVE_HTTPS", host).start();
            std::fs::create_dir(member.home().join("bin")).expect("a directory");
            script(&member.home().join("bin/bmc"), BMC);
            script(&member.home().join("bin/ssh"), "true");
            servers.push(member);
        }
        assemble(&servers);
        let cluster = Self { members: servers, hosts };
        let certificates = cluster.members[0].ok(&["token", "hosts", "--pem"]);
        std::fs::write(cluster.file("collective.pem"), certificates).expect("written");
        cluster
    }

    fn file(&self, name: &str) -> String {
        self.members[0].home().join(name).display().to_string()
    }

    fn token(&self, arguments: &str) -> String {
        self.members[0].ok(&words(format!("token create {arguments}").trim())).trim().to_owned()
    }

    /// Returns a program whose environment directs the client to all members.
    fn command(&self, program: &str, token: &str) -> Command {
        let programs = Path::new(COLLECTIVE).parent().expect("a directory").display();
        let mut command = clean(program);
        command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap_or_default()));
        command.env("COLLECTIVE_HOST", self.hosts.join(",")).env("COLLECTIVE_API_TOKEN", token);
        command.env("COLLECTIVE_CA_FILE", self.file("collective.pem"));
        command
    }

    fn run(&self, member: usize, token: &str, line: &str) -> Output {
        run(self.command(COLLECTIVE, token).args(["--host", &self.hosts[member]]).args(words(line)))
    }

    /// Returns the HTTP status of a request with curl.
    fn http_status(&self, member: usize, token: &str, path: &str, options: &[&str]) -> String {
        let mut curl = clean("curl");
        curl.args(["-s", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code}"]).args(options);
        if !token.is_empty() {
            curl.args(["--oauth2-bearer", token]);
        }
        curl.args(["--cacert", &self.file("collective.pem")]);
        run(curl.arg(format!("https://{}{path}", self.hosts[member]))).stdout
    }
}

#[test]
fn the_table_of_rights_holds_for_tokens() {
    let cluster = Cluster::start(3, Plan::wan);
    define_racks(&cluster.members[0]);
    let tokens = PEOPLE.map(|(id, rights)| cluster.token(&format!("t{id} {rights}")));
    for member in &cluster.members {
        member.ok(&["wait", "--converged", "--managed"]);
    }
    for (number, (line, allowed)) in COMMANDS.iter().enumerate() {
        for (place, (token, sign)) in tokens.iter().zip(allowed.chars()).enumerate() {
            let output = cluster.run((number + place) % 3, token, line);
            assert_eq!(output.code, if sign == '+' { 0 } else { 77 }, "{:?}: {line}: {output:?}", PEOPLE[place]);
        }
    }
    assert_ne!(cluster.run(0, &tokens[0], "token create more all").code, 0);
}

#[test]
fn missing_expired_and_revoked_tokens_get_401_and_are_never_logged() {
    test_support::require!("curl");
    let cluster = Cluster::start(3, Plan::lan);
    let statuses = |token: &str| [0, 1, 2].map(|member| cluster.http_status(member, token, "/v1/status", &[]));
    let token = cluster.token("ci edit");
    let brief = cluster.token("brief --expires 1m");
    cluster.run(1, &token, "node define n1").good();
    assert_eq!(statuses(""), ["401"; 3]);
    assert_eq!(statuses(&format!("{token}x")), ["401"; 3]);
    assert_eq!(statuses(&token), ["200"; 3]);
    cluster.members[2].ok(&["token", "revoke", "ci"]);
    assert_eq!(statuses(&token), ["401"; 3]);
    assert_eq!(statuses(&brief), ["200"; 3]);

    let expiring = cluster.members[0].json(&["token", "create", "expiring", "--expires", "1s"]);
    wait_until("the token expires", PATIENCE, || test_time_ms() > expiring["expires_ms"].as_u64().expect("a time"));
    assert_eq!(statuses(expiring["token"].as_str().expect("a token")), ["401"; 3]);

    let secret = token.rsplit('.').next().expect("a secret");
    let error = cluster.run(0, &token, "node list").refused(77);
    let audit = cluster.members[0].ok(&["log", "-o", "json"]);
    assert!(audit.contains("token/ci") && !audit.contains(secret) && !error.contains(secret), "{audit}{error}");
    for server in &cluster.members {
        let found = run(clean("grep").args(["-rlF", "-D", "skip", "-e", secret]).arg(server.home()));
        assert_eq!(found.stdout, "");
    }
}

#[test]
fn the_status_and_a_metric_tell_when_a_token_expires() {
    let member = TestMember::on_loopback("mgt1");
    member.ok(&["token", "create", "lasting"]);
    member.ok(&["token", "create", "brief", "--expires", "1h"]);
    member.ok(&["check"]);
    member.ok(&["token", "revoke", "brief"]);
    let expires_ms =
        member.json(&["token", "create", "fence", "--expires", "5d"])["expires_ms"].as_f64().expect("a time");
    let check = member.run(&["check"]);
    assert_eq!(check.code, 0, "a new token needs no replacement: {check:?}");
    assert!(member.ok(&["status"]).contains("1 API token will expire within 14 days"));
    let metrics = crate::support::socket_http::get(&member, "/metrics");
    assert!(metrics.contains(&format!("collective_token_expiry_timestamp_seconds {}", expires_ms / 1e3)), "{metrics}");
}

fn test_time_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_millis().try_into().expect("in range")
}

#[test]
fn a_write_loop_loses_and_doubles_nothing_while_each_member_is_killed() {
    let mut cluster = Cluster::start(3, |plan| plan);
    let token = cluster.token("loop edit");
    let template = cluster.command(COLLECTIVE, &token);
    let (stop, confirmed) = (AtomicBool::new(false), AtomicUsize::new(0));
    let write = || {
        let mut outcomes = Vec::new();
        let began = std::time::Instant::now();
        while !stop.load(Ordering::Relaxed) && began.elapsed() < PATIENCE * 4 {
            let mut command = clean(COLLECTIVE);
            command.envs(template.get_envs().filter_map(|(name, value)| Some((name, value?))));
            let output = run(command.args(["node", "define", &format!("n{}", outcomes.len())]));
            confirmed.fetch_add(usize::from(output.code == 0), Ordering::Relaxed);
            outcomes.push(output);
        }
        outcomes
    };
    let progress = || {
        let target = confirmed.load(Ordering::Relaxed) + 10;
        wait_until("ten more writes succeed", PATIENCE, || confirmed.load(Ordering::Relaxed) >= target);
    };
    let outcomes = std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        for member in &mut cluster.members {
            progress();
            member.kill();
            progress();
            member.start();
            wait_until("the member votes again", PATIENCE, || member.member(member.name())["starting"] == false);
        }
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("the writer ends")
    });
    settle(&cluster.members.iter().collect::<Vec<_>>());
    let stored = cluster.members[0].ok(&["node", "list", "-o", "names"]);
    for (number, output) in outcomes.iter().enumerate() {
        let exists = stored.lines().any(|name| name == format!("n{number}"));
        match output.code {
            0 => assert!(exists, "n{number} was lost"),
            // The outcome is unknown.
            109 => {}
            // A repeated definition would fail, although the node exists.
            _ => assert!(!exists, "n{number} exists despite {output:?}"),
        }
    }
}

#[test]
fn imports_actions_consoles_and_backups_work_remotely() {
    let cluster = Cluster::start(1, Plan::wan);
    let token = cluster.token("admin all");
    let ok = |line: &str| cluster.run(0, &token, line).good();
    let file = cluster.file("nodes.csv");
    std::fs::write(&file, "name,bmc\nn1,10.0.0.1\n").expect("written");
    assert_ne!(cluster.run(0, &token, &format!("node import {file} --check")).code, 0);
    ok(&format!("node import {file} --yes"));
    ok(&format!("node import {file} --check"));
    ok("wait --managed");
    assert_eq!(ok("power n1"), "n1: on\n");
    wait_until("the console greets", PATIENCE, || ok("console n1 --watch --timeout 1s").contains("login:"));
    let backup = cluster.file("backup.tar");
    ok(&format!("backup --no-secrets {backup}"));
    let restored = TestMember::on_loopback("restored");
    restored.ok(&["restore", &backup]);
    assert_eq!(restored.ok(&["node", "list", "-o", "names"]), "n1\n");
    for expected in [true, false] {
        let done: Value = serde_json::from_str(&ok("attrib n1 custom.a=1 -o json")).expect("JSON");
        assert_eq!(done["changed"], expected);
    }
}

#[test]
fn a_console_ends_when_its_token_is_revoked() {
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    member.ok(&words("node define n1 bmc=10.0.0.1"));
    member.ok(&words("wait --managed"));
    let mut command = cluster.command(COLLECTIVE, &cluster.token("viewer look"));
    command.args(words("console n1 --watch --timeout 60s")).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut console = command.stderr(Stdio::null()).spawn().expect("it starts");
    let greeted = console.stdout.as_mut().expect("a pipe").read_exact(&mut [0]);
    member.ok(&words("token revoke viewer"));
    assert_eq!((greeted.ok(), console.wait().expect("it ends").code()), (Some(()), Some(77)));
}

#[test]
fn renames_and_revocations_name_the_tokens_that_they_affect() {
    let cluster = Cluster::start(1, Plan::wan);
    let notes = |line| cluster.members[0].run(&words(line)).stderr;
    cluster.members[0].ok(&words("group define rack1"));
    cluster.run(0, &cluster.token("parent all"), "token create child edit --nodes rack1").good();
    assert!(notes("group rename rack1 row1").contains("token/child still refers to rack1"));
    assert!(notes("token revoke parent").contains("token revoke child"));
}

#[test]
fn a_token_inherits_nothing_from_an_earlier_one_of_its_name() {
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    member.ok(&words("node define n[1-2] bmc=10.0.0.{n1}"));
    member.ok(&words("wait --managed"));
    // Each round begins with the reservation and the child of the previous token.
    let mut earlier = cluster.token("ci all");
    for child in ["first", "second"] {
        cluster.run(0, &earlier, &format!("token create {child} look")).good();
        cluster.run(0, &earlier, "reserve n1 --for 1h repair").good();
        member.ok(&words("token revoke ci"));
        let token = cluster.token("ci switch");
        assert_eq!(cluster.run(0, &token, &format!("token revoke {child}")).code, 77);
        assert!(!cluster.run(0, &token, "token list").good().contains(child));
        assert_eq!(cluster.run(0, &token, "power n1 off").code, 107);
        assert_eq!(cluster.run(0, &token, "release n1").code, 107);
        for line in ["reserve n2 --for 1h mine", "power n2 off", "release n2", "rights check switch"] {
            cluster.run(0, &token, line).good();
        }
        member.ok(&words("rights check --user token/ci switch"));
        assert!(member.ok(&words("log --user token/ci n2")).contains("token/ci~"));
        member.ok(&words("token revoke ci"));
        earlier = cluster.token("ci all");
    }
}

#[test]
fn ssh_reaches_the_socket_of_the_first_member_that_responds() {
    let server = TestMember::on_loopback("mgt1");
    let stand_in = r#"while [ "$1" != -- ]; do shift; done
[ "$2" = mgt1 ] || { echo "no route to $2" >&2; exit 255; }
echo a login banner
exec sh -c "$3""#;
    script(&server.home().join("ssh"), stand_in);
    let programs = Path::new(COLLECTIVE).parent().expect("a directory").display();
    let path = format!("{}:{programs}:/usr/bin:/bin", server.home().display());
    let define =
        |hosts: &str| run(clean(COLLECTIVE).env("PATH", &path).args(["--host", hosts, "node", "define", "n1"]));
    assert!(define("ssh://down").stderr.contains("no route to down"));
    let stalled = TestMember::on_loopback("stalled");
    stalled.pause();
    let [first, second] = [&stalled, &server].map(|member| format!("ssh://mgt1{}", member.socket().display()));
    let defined = define(&format!("ssh://down,{first},{second}"));
    stalled.resume();
    defined.good();
    assert_eq!(server.ok(&["node", "list", "-o", "names"]), "n1\n");
}

#[test]
fn a_configured_certificate_is_trusted_only_by_its_fingerprint_or_ca_file() {
    test_support::require!("curl", "openssl");
    let dir = tempfile::tempdir().expect("a directory");
    let address = unused_address();
    let request = format!(
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out crt -subj /CN=site \
         -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{address}"
    );
    run(clean("openssl").current_dir(&dir).args(words(&request))).good();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let plan = Plan::new("mgt1").with_variable("COLLECTIVE_HTTPS", &format!("{address}:7464"));
    let plan = plan.with_variable("COLLECTIVE_HTTPS_CERTIFICATE", &path("crt"));
    let member = plan.with_variable("COLLECTIVE_HTTPS_KEY", &path("key")).start();
    let token = member.ok(&["token", "create", "ci"]);
    let status = |name: &str, value: &str| {
        run(clean(COLLECTIVE).env("COLLECTIVE_API_TOKEN", &token).env(name, value).args(["--host", &address, "status"]))
    };
    let hosts = member.json(&["token", "hosts"]);
    status("COLLECTIVE_FINGERPRINT", hosts["hosts"][0]["fingerprint"].as_str().expect("a fingerprint")).good();
    status("COLLECTIVE_CA_FILE", &path("crt")).good();
    for wrong in ["0".repeat(64), String::new()] {
        let output = status("COLLECTIVE_FINGERPRINT", &wrong);
        assert!(output.code != 0 && output.stderr.contains("certificate"), "{output:?}");
    }
}

#[test]
fn oversized_requests_and_repeated_failed_logins_are_rejected() {
    test_support::require!("curl");
    let cluster = Cluster::start(1, Plan::wan);
    let token = cluster.token("ci");
    let post = |padding: usize| {
        std::fs::write(cluster.file("body"), " ".repeat(padding) + "{}").expect("written");
        let body = format!("@{}", cluster.file("body"));
        cluster.http_status(0, &token, "/v1/requests/status", &["--data-binary", &body])
    };
    assert_eq!(post((1 << 20) - 2), "200");
    assert!(post(1 << 20).starts_with('4'));
    assert_eq!(cluster.http_status(0, "clt.ci.wrong", "/v1/status", &[]), "401");
    // curl sends one request for each number.
    assert!(cluster.http_status(0, "clt.ci.wrong", "/v1/status?limit=[1-100]", &[]).contains("429"));
    assert_eq!(cluster.http_status(0, &token, "/v1/status", &[]), "200");
}

#[test]
fn a_slow_request_is_cut_off_and_connections_over_the_limit_are_rejected() {
    test_support::require!("curl", "openssl");
    let cluster = Cluster::start(1, Plan::wan);
    let token = cluster.token("ci");
    let mut openssl = clean("openssl");
    openssl.args(["s_client", "-quiet", "-connect", &cluster.hosts[0]]).stderr(Stdio::null());
    let mut slow = openssl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("openssl starts");
    let head = format!(
        "POST /v1/requests HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {token}\r\ncontent-length: 99\r\n\r\n{{"
    );
    slow.stdin.as_mut().expect("a pipe").write_all(head.as_bytes()).expect("written");
    let response = String::from_utf8(slow.wait_with_output().expect("openssl ends").stdout).expect("text");
    assert!(response.starts_with("HTTP/1.1 504 "), "{response}");

    wait_until("a further connection from the same address is rejected", PATIENCE, || {
        let _idle: Vec<_> = (0..256).map(|_| TcpStream::connect(&cluster.hosts[0]).expect("accepted")).collect();
        cluster.members[0].ok(&["status"]);
        cluster.http_status(0, &token, "/v1/status", &[]) == "503"
    });
    wait_until("the address is served again", PATIENCE, || cluster.http_status(0, &token, "/v1/status", &[]) == "200");
}

#[test]
fn a_thousand_silent_clients_are_closed_and_do_not_break_quorum() {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, raised).expect("within the hard limit");
    let cluster = Cluster::start(3, Plan::lan);
    let clients: Vec<_> = (0..1_000).map(|_| TcpStream::connect(&cluster.hosts[0]).expect("accepted")).collect();
    let is_open = |mut client: &TcpStream| {
        client.set_nonblocking(true).expect("a socket");
        client.read(&mut [0; 512]).map_or_else(|error| error.kind() == ErrorKind::WouldBlock, |length| length > 0)
    };
    wait_until("the member closes all connections", PATIENCE, || {
        assert_eq!(cluster.members[0].status().expect("it answers")["quorum"]["quorate"], true);
        !clients.iter().any(is_open)
    });
    cluster.run(0, &cluster.token("ci edit"), "node define n1").good();
}

#[test]
fn the_job_of_a_token_pauses_when_the_token_is_revoked() {
    let cluster = Cluster::start(1, Plan::wan);
    let (member, gate) = (&cluster.members[0], cluster.file("gate"));
    let hold = format!("touch {gate}.$COLLECTIVE_NODE; until [ -e {gate} ]; do sleep 0.05; done");
    crate::support::scripts::action(&cluster.members, "flash", &hold, "");
    crate::support::nodes::managed(member, "n[1-2]", &[]);
    let token = cluster.token("ci all");
    let id = cluster.run(0, &token, "run --at-once 1 --detach -o names n[1-2] flash").good();
    wait_until("n1 has begun", PATIENCE, || Path::new(&format!("{gate}.n1")).exists());
    member.ok(&words("token revoke ci"));
    // A new token of the same name is another owner.
    cluster.token("ci all");
    std::fs::write(&gate, "").expect("our own directory");
    assert_eq!(crate::operations::jobs::outcome(member, id.trim()), "paused: done waiting");
    assert!(member.run(&["jobs", "show", id.trim()]).stderr.contains("was revoked or has expired"));
}

#[test]
fn a_paced_query_ends_when_its_token_is_revoked() {
    let cluster = Cluster::start(1, Plan::wan);
    let member = &cluster.members[0];
    let (begun, gate) = crate::operations::paced_queries::probe(&cluster.members);
    std::fs::write(gate, "").expect("our own directory");
    crate::support::nodes::managed(member, "n[1-3]", &[]);

    let tenant = cluster.token("tenant run:probe,look --nodes n[1-2]");
    assert_eq!(cluster.run(0, &tenant, "run --at-once 1 n[1-3] probe").code, 77);
    assert_eq!(cluster.run(0, &tenant, "run --at-once 1 n[1-2] probe").good(), "n1: mgt1\nn2: mgt1\n");

    let token = cluster.token("ci all");
    std::thread::scope(|scope| {
        let running = scope.spawn(|| cluster.run(0, &token, "run --every 2h n[1-3] probe"));
        wait_until("n1 has begun", PATIENCE, || crate::support::scripts::lines_of(&begun).len() == 3);
        member.ok(&words("token revoke ci"));
        assert_eq!(running.join().expect("it ends").code, 77);
    });
}
