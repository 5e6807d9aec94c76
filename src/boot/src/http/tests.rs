//! Tests the answers to a node, with a scripted daemon on a temporary socket.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use collective_api::{
    ActionResult, BOOT_SCRIPT, BootBucket, BootClient, BootInterface, BootNode, BootNodes, BootSettings, BootVersion,
    Completeness, Done, ErrorCode, IMAGE_FILE, MUNGE_KEY_MARK, OsProfile, ProfileKind, Profiles, Ran, Refusal, Request,
    Response,
};
use collective_types::name::NodeName;

use super::nodes::NodeRequest;
use super::{boot, reports, wire};
use crate::templates::{TemplateInput, Texts};
use crate::{Options, Service, follow, lock, overlay, read};

/// The addresses of the node. Each has another reaction to an SSH connection.
const ACCEPTS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const REFUSES: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
const SILENT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 3);

const TICKET_PREFIX: &str = "0123456789abcdef";
const TICKET: &str = "0123456789abcdef-ticket";
const STORED_BOOT: &str = "stored-boot";
const NOTHING: [&str; 0] = [];

/// Replaces the connection to a node, so that no test sends a packet.
pub(super) fn connect_to_ssh(address: Ipv4Addr) -> io::Result<()> {
    match address {
        ACCEPTS => Ok(()),
        SILENT => Err(ErrorKind::TimedOut.into()),
        _ => Err(ErrorKind::ConnectionRefused.into()),
    }
}

/// How the manager's attempt to read the boot ID of the node ends.
#[derive(Clone, Copy, Debug)]
enum Login {
    Exits(i32, &'static str),
    Fails(ErrorCode),
    /// The daemon refuses the whole request.
    Refused,
}

/// Each end of a login, and whether it shows a reboot; none if that stays unknown.
const LOGINS: [(Login, Option<bool>); 10] = [
    (Login::Exits(0, STORED_BOOT), Some(false)),
    (Login::Exits(0, "another-boot"), Some(true)),
    (Login::Exits(255, STORED_BOOT), Some(true)),
    (Login::Fails(ErrorCode::Failure), Some(true)),
    (Login::Fails(ErrorCode::TimedOut), None),
    (Login::Fails(ErrorCode::TryAgain), None),
    (Login::Fails(ErrorCode::Unreachable), None),
    (Login::Fails(ErrorCode::Indeterminate), None),
    (Login::Fails(ErrorCode::NoQuorum), None),
    (Login::Refused, None),
];

/// A daemon with the diskless node n1.
struct Member {
    profile: OsProfile,
    running_boot_id: Option<String>,
    host_name: &'static str,
    login: Login,
    is_stale: bool,
    completeness: Completeness,
    version: u64,
    /// The kinds of the writes that it has received.
    writes: Vec<&'static str>,
}

impl Member {
    fn node(&self) -> BootNode {
        let interface = |address| BootInterface {
            address: Some(address),
            bootable: true,
            names: vec![self.host_name.to_owned()],
            ..BootInterface::default()
        };
        BootNode {
            node: n1(),
            served: true,
            remote: false,
            named_ms: 0,
            interfaces: [ACCEPTS, REFUSES, SILENT].map(interface).into(),
            bmc: None,
            domain: String::new(),
            dns: Vec::new(),
            ntp: Vec::new(),
            profile: Some(self.profile.name.clone()),
            deployment: Some(TICKET_PREFIX.to_owned()),
            boot_id: TICKET_PREFIX.to_owned(),
            deadline_ms: None,
            secure_boot: false,
            running_boot_id: self.running_boot_id.clone(),
        }
    }

    fn answer(&mut self, request: &Request) -> Response {
        match request {
            Request::BootVersion => Response::BootVersion(BootVersion {
                schema: Default::default(),
                member: "mgt1".parse().expect("a name"),
                stale: self.is_stale,
                completeness: self.completeness,
                session: String::new(),
                version: self.version.to_string(),
            }),
            Request::Profiles => Response::Profiles(Profiles::default()),
            Request::BootNodes(_) => {
                let bucket = BootBucket { index: 0, digest: self.version, nodes: vec![self.node()] };
                Response::BootNodes(BootNodes { buckets: vec![bucket], ..BootNodes::default() })
            }
            Request::BootSettings(_) => Response::BootSettings(BootSettings {
                stale: self.is_stale,
                profile: Some(self.profile.clone()),
                running_boot_id: self.running_boot_id.clone(),
                ..BootSettings::default()
            }),
            Request::Run(run) => {
                let result = match self.login {
                    // The node is reserved, which must not hide its boot.
                    _ if !run.anyway => ActionResult::not_run(n1(), None, Refusal::new(ErrorCode::NeedsForce, "", "")),
                    Login::Exits(status, line) => {
                        let output = vec!["Welcome".to_owned(), line.to_owned()];
                        ActionResult { status: Some(status), output, ..ActionResult::new(n1(), None) }
                    }
                    Login::Fails(code) => ActionResult::not_run(n1(), None, Refusal::new(code, "no login", "")),
                    Login::Refused => return Refusal::new(ErrorCode::Failure, "no action", "").into(),
                };
                Response::Ran(Ran { results: vec![result], ..Ran::default() })
            }
            write => {
                self.writes.push(write.kind());
                Response::Done(Done::default())
            }
        }
    }
}

fn n1() -> NodeName {
    NodeName::new("n1").expect("a name")
}

/// Answers the requests of one connection until it ends.
fn serve(mut stream: &UnixStream, member: &Mutex<Member>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let head = wire::Request::parse(&wire::read_head(&mut reader).ok()?)?;
        let mut body = vec![0; head.body_bytes as usize];
        reader.read_exact(&mut body).ok()?;
        // The client's probe of a slow daemon has no body.
        let answer = match Request::from_json(&body) {
            Ok(request) => lock(member).answer(&request).to_json().expect("JSON"),
            Err(_) => String::new(),
        };
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{answer}", answer.len());
        stream.write_all(response.as_bytes()).ok()?;
    }
}

/// Renders each template as the node's ticket, and fails for one that is named `broken`.
fn render(templates: &Texts, input: &TemplateInput) -> Result<Texts, String> {
    if templates.contains_key("broken") {
        return Err("it is broken".to_owned());
    }
    Ok(templates.keys().map(|name| (name.clone(), format!("ticket {}", input.variables["ticket"]))).collect())
}

struct Bench {
    service: Service,
    member: Arc<Mutex<Member>>,
    _dir: tempfile::TempDir,
}

impl Bench {
    /// Starts with n1 running the boot that is stored.
    fn new() -> Self {
        let templates = [BOOT_SCRIPT, "broken"].map(|name| (name.to_owned(), String::new())).into();
        let member = Arc::new(Mutex::new(Member {
            profile: OsProfile { name: "live".to_owned(), kind: ProfileKind::Diskless, files: [].into(), templates },
            running_boot_id: Some(STORED_BOOT.to_owned()),
            host_name: "n1",
            login: Login::Exits(0, STORED_BOOT),
            is_stale: false,
            completeness: Completeness::Complete,
            version: 1,
            writes: Vec::new(),
        }));

        let dir = tempfile::tempdir().expect("a temporary directory");
        let socket = dir.path().join("socket");
        let listener = UnixListener::bind(&socket).expect("a socket");
        let shared = Arc::clone(&member);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let member = Arc::clone(&shared);
                thread::spawn(move || serve(&stream, &member));
            }
        });

        let listen = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
        let options = Options {
            socket,
            networks: Vec::new(),
            dhcp: false,
            dns_zones: None,
            pools: Vec::new(),
            listen,
            state_dir: dir.path().join("files"),
            render,
        };
        let service = Service::new(options, listen.into()).expect("a service");
        follow::update(&service).expect("the daemon answers");
        Self { service, member, _dir: dir }
    }

    /// Returns the daemon for a change, which the service has yet to read.
    fn member(&self) -> MutexGuard<'_, Member> {
        let mut member = lock(&self.member);
        member.version += 1;
        member
    }

    fn take_writes(&self) -> Vec<&'static str> {
        std::mem::take(&mut lock(&self.member).writes)
    }

    fn request(&self, address: Ipv4Addr, ticket: Option<&'static str>) -> NodeRequest<'_> {
        let client = BootClient { address, hwaddr: None };
        NodeRequest { service: &self.service, client, server: self.service.listen, ticket }
    }

    /// Requests the boot script, and returns whether that has recorded a boot and has its ticket.
    #[track_caller]
    fn gets_ticket(&self, address: Ipv4Addr) -> bool {
        let (_, script) = text(boot::answer(&self.request(address, None), false));
        assert!(script.contains("ticket"), "a diskless node always gets its script: {script}");
        let has_ticket = script.contains(TICKET_PREFIX);
        assert_eq!(self.take_writes() == ["start-boot"], has_ticket);
        has_ticket
    }

    /// Sends a report, and returns the status and whether anything was stored.
    fn post(&self, name: &str, body: &str) -> (u16, bool) {
        let ticket = (name != "ticket").then_some(TICKET);
        let (status, _) = text(reports::answer(&self.request(ACCEPTS, ticket), name, body));
        (status, !self.take_writes().is_empty())
    }
}

fn text(response: wire::Response) -> (u16, String) {
    let wire::Response::Text(status, text) = response else { panic!("{response:?}") };
    (status, text)
}

#[test]
fn a_running_node_gets_a_ticket_only_if_a_login_shows_that_it_has_rebooted() {
    let bench = Bench::new();
    for (login, has_rebooted) in LOGINS {
        bench.member().login = login;
        for address in [ACCEPTS, REFUSES] {
            assert_eq!(bench.gets_ticket(address), has_rebooted == Some(true), "{login:?} at {address}");
        }
    }
}

#[test]
fn a_silent_node_and_one_that_was_not_running_get_a_ticket_without_a_login_but_not_without_quorum() {
    let bench = Bench::new();
    bench.member().login = Login::Refused;
    for (address, running_boot_id) in [(SILENT, Some(STORED_BOOT)), (ACCEPTS, None)] {
        for is_stale in [false, true] {
            bench.member().running_boot_id = running_boot_id.map(str::to_owned);
            bench.member().is_stale = is_stale;
            assert_eq!(bench.gets_ticket(address), !is_stale, "{address}");
        }
    }
}

#[test]
fn an_installer_does_not_start_on_a_node_that_accepts_ssh_connections() {
    let bench = Bench::new();
    bench.member().profile.kind = ProfileKind::Install;
    bench.member().profile.templates.remove("broken");
    for (address, starts) in [(ACCEPTS, false), (REFUSES, true), (SILENT, true)] {
        let (_, script) = text(boot::answer(&bench.request(address, None), false));
        assert_eq!(script.contains(TICKET_PREFIX), starts, "{script}");
        assert_eq!(bench.take_writes() == ["start-installation"], starts);
    }
}

#[test]
fn a_report_changes_the_state_of_a_running_node_only_after_a_reboot() {
    let bench = Bench::new();
    for (login, has_rebooted) in LOGINS {
        bench.member().login = login;
        let expected = has_rebooted.map_or((503, false), |has_rebooted| (200, has_rebooted));
        for (name, body) in
            [("state", "failed: no"), ("state", "running"), ("state", "done"), ("state", "a note"), ("observed", "")]
        {
            assert_eq!(bench.post(name, body), expected, "{login:?}: {name} {body}");
        }
    }
}

#[test]
fn a_host_key_and_a_request_for_secrets_need_no_login() {
    let bench = Bench::new();
    bench.member().login = Login::Refused;
    assert_eq!(bench.post("hostkey", "ssh-ed25519 A"), (200, true));
    assert_eq!([bench.post("sync", "poll"), bench.post("sync", "")], [(200, false); 2]);
}

#[test]
fn a_running_node_gets_a_late_ticket_only_after_a_reboot() {
    let bench = Bench::new();
    for (login, has_rebooted) in LOGINS {
        bench.member().login = login;
        let expected = match has_rebooted {
            Some(true) => (200, true),
            Some(false) => (403, false),
            None => (503, false),
        };
        assert_eq!(bench.post("ticket", ""), expected, "{login:?}");
    }
}

#[test]
fn a_node_is_protected_before_the_table_shows_it_as_running() {
    for (name, body, status) in [("state", "failed: no", 200), ("ticket", "", 403)] {
        let bench = Bench::new();
        bench.member().running_boot_id = None;
        follow::update(&bench.service).expect("the daemon answers");
        assert_eq!(bench.post(name, body), (200, true), "{name}");

        bench.member().running_boot_id = Some(STORED_BOOT.to_owned());
        assert_eq!(bench.post(name, body), (status, false), "{name}");
    }
}

#[test]
fn a_broken_template_fails_a_running_node_only_after_a_reboot() {
    let bench = Bench::new();
    for (login, has_rebooted) in LOGINS {
        bench.member().login = login;
        assert_eq!(text(bench.request(ACCEPTS, Some(TICKET)).template("broken")).0, 500);
        assert_eq!(bench.take_writes() == ["report-installation"], has_rebooted == Some(true), "{login:?}");
    }
    bench.member().login = Login::Exits(0, "another-boot");
    assert_eq!(text(bench.request(ACCEPTS, None).template("broken")).0, 500);
    assert_eq!(bench.take_writes(), NOTHING);
}

#[test]
fn the_overlay_has_the_current_hosts_and_awaits_a_private_munge_key_of_the_image() {
    let bench = Bench::new();
    let script = || {
        follow::update(&bench.service).expect("the daemon answers");
        let (status, script) = text(bench.request(ACCEPTS, None).template(overlay::SCRIPT));
        assert_eq!(status, 200, "{script}");
        script
    };
    let root = crate::hash(&b"root"[..]).expect("a hash");
    bench.member().profile.files.insert(IMAGE_FILE.to_owned(), root);
    let first = script();
    assert!(first == script() && !first.contains("munge.service.d"));

    bench.member().host_name = "login";
    assert!(first != script());
    bench.member().profile.templates.insert(MUNGE_KEY_MARK.to_owned(), String::new());
    assert!(script().contains("munge.service.d"));
}

#[test]
fn the_nodes_outlast_an_incomplete_database_but_not_the_end_of_the_membership() {
    let bench = Bench::new();
    for (completeness, is_current, has_nodes) in [
        (Completeness::Incomplete, false, true),
        (Completeness::Complete, true, true),
        (Completeness::Retired, false, false),
        (Completeness::Incomplete, false, false),
        (Completeness::Complete, true, true),
    ] {
        // The version stays the same.
        lock(&bench.member).completeness = completeness;
        assert_eq!(follow::update(&bench.service).is_ok(), is_current, "{completeness:?}");
        assert_eq!(bench.service.is_current(), is_current, "{completeness:?}");
        let table = read(&bench.service.table);
        assert_eq!((table.is_loaded(), table.by_name("n1").is_some()), (has_nodes, has_nodes), "{completeness:?}");
    }
}

#[test]
fn the_service_is_current_only_with_quorum_whether_or_not_the_database_has_changed() {
    let bench = Bench::new();
    bench.member().is_stale = true;
    for _ in 0..2 {
        assert!(follow::update(&bench.service).is_ok() && !bench.service.is_current());
    }
}
