//! Tests of what a manager stores for `bmc`, with a real core behind the API server. No BMC takes part.

mod network;
mod passwords;

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use async_trait::async_trait;
use collective_api::{ActionResult, Machines, Ran, Request, Response, Wait};
use collective_client::transport::ADMIN_SOCKET;
use collective_core::core::testing::{Driver, initial_state, roster_of_one};
use collective_core::event::{Event, RequestId};
use collective_db::{Documents, Requester};
use collective_nodes::schema::{bmc_network, bmc_password};
use collective_planner::attributes::monitors::ManagedNodes;
use collective_planner::lookups::streaming::Answer;
use collective_types::time::{Now, WallTime};
use tempfile::TempDir;
use tokio::sync::mpsc;

use super::*;
use crate::admin::{AdminSockets, Handler, RequestOrigin, serve};
use crate::event_loop::maintenance::{LoopCall, LoopHandle, MaintenanceQuery};
use crate::handler::PendingRequest;
use crate::logins::REJECTED;

/// The address of the BMC that n1 and n2 share.
const OLD: &str = "192.0.2.1";
/// The node whose BMC has the same address on the network of another member.
const FAR: &str = "far";

/// A core, and the faults around it.
struct Member {
    driver: Driver,
    has_lost_nodes: bool,
    runs_previous_release: bool,
    /// The kind of request that fails.
    failing: &'static str,
    /// How many more writes succeed.
    writes_left: usize,
    /// The command of each write that has arrived through the socket.
    commands: Vec<String>,
}

impl Member {
    fn execute(&mut self, request: Request, requester: Option<Requester>) -> Response {
        let driver = &mut self.driver;
        driver.requests += 1;
        let (id, entropy) = (RequestId(driver.requests), Box::new([driver.requests as u8; _]));
        driver.handle(Event::Request { id, request, requester, within_ms: 10_000, entropy });
        while driver.replies.is_empty() {
            driver.wake_after(Duration::from_millis(10));
        }
        driver.replies.remove(0)
    }

    fn respond(&mut self, request: Request, by: RequestOrigin) -> Response {
        if request.kind() == self.failing || (request.is_write() && self.writes_left == 0) {
            return Refusal::new(ErrorCode::NoQuorum, "no quorum", "").into();
        }
        if matches!(request.kind(), "attributes" | "reveal") {
            assert_ne!(json!(request)["stale"], true, "it must find what the previous manager has stored");
        }
        if let Request::SetAttributesIf(write) = &request {
            assert_eq!(write.wait, Wait::Majority, "the next manager must find it");
            self.writes_left -= 1;
            self.commands.extend(by.requester.iter().map(|by| by.command.clone()));
        }

        let mut response = self.execute(request, by.requester);
        match &mut response {
            Response::Status(status) if self.runs_previous_release => status.members[0].version = Some("0.11.0".into()),
            Response::Managers(found) => {
                for status in &mut found.nodes {
                    let member = if status.node.as_str() == FAR { "mgt2" } else { "mgt1" };
                    status.candidates = vec![member.parse().expect("a name")];
                }
            }
            _ => {}
        }
        response
    }

    fn managed_nodes(&self) -> Option<ManagedNodes> {
        let documents = self.driver.core.view().documents();
        let mut nodes: Vec<_> = documents.nodes().filter(|node| node.as_str() != FAR).cloned().collect();
        nodes.sort();
        let managed = ManagedNodes { values: documents.values().clone(), caches: Arc::default(), nodes };
        (!self.has_lost_nodes).then_some(managed)
    }
}

#[async_trait]
impl Handler for std::sync::Mutex<Member> {
    async fn request(&self, request: Request, by: RequestOrigin, _: Duration) -> Answer {
        self.lock().expect("no panic").respond(request, by).into()
    }
}

/// A member with the nodes n1, n2 and [`FAR`] at the address [`OLD`], and n3 at another one.
struct Bench {
    member: Arc<std::sync::Mutex<Member>>,
    store: Arc<BmcStore>,
    _sockets: TempDir,
}

impl Bench {
    fn new() -> Self {
        let now =
            Now { boot: collective_types::time::Instant::ZERO + Duration::from_secs(100), wall: WallTime(1 << 40) };
        let member = Arc::new(std::sync::Mutex::new(Member {
            driver: Driver::new(initial_state(roster_of_one(), Documents::new(), 1), now),
            has_lost_nodes: false,
            runs_previous_release: false,
            failing: "",
            writes_left: usize::MAX,
            commands: Vec::new(),
        }));
        let sockets = tempfile::tempdir().expect("a temporary directory");
        tokio::spawn(serve(AdminSockets::bind(sockets.path()).expect("fresh paths"), member.clone()));

        let (session, asked) = (CurrentSession::default(), Arc::clone(&member));
        session.set(LoopHandle::scripted(move |call| {
            let LoopCall::Query(MaintenanceQuery::ManagedNodes(reply)) = call else { panic!("an unexpected call") };
            drop(reply.send(asked.lock().expect("no panic").managed_nodes()));
        }));
        let bench =
            Self { member, store: BmcStore::new(sockets.path().join(ADMIN_SOCKET), session), _sockets: sockets };
        bench.ask(json!({"request": "define-nodes", "nodes": "n1,n2,n3,far", "assignments": [format!("bmc={OLD}")]}));
        bench.set("n3", "bmc", "192.0.2.3");
        bench
    }

    fn member(&self) -> MutexGuard<'_, Member> {
        self.member.lock().expect("no panic")
    }

    #[track_caller]
    fn ask(&self, request: Value) -> Response {
        let response = self.member().execute(serde_json::from_value(request).expect("a request"), None);
        assert!(!matches!(response, Response::Error(_)), "{response:?}");
        response
    }

    #[track_caller]
    fn set(&self, nodes: &str, name: &str, value: &str) {
        let assignments = [format!("{name}:={value}")];
        self.ask(json!({"request": "set-attributes", "target": {"nodes": nodes}, "assignments": assignments}));
    }

    /// Returns the values of an attribute on n1, n2, n3 and [`FAR`].
    fn values(&self, name: &str) -> [String; 4] {
        let request = json!({"request": "reveal", "target": {"nodes": "n1,n2,n3,far"}, "names": [name]});
        let Response::Attributes(found) = self.ask(request) else { panic!("no attributes") };
        let values: BTreeMap<_, _> = found.nodes.iter().map(|node| (node.node.as_str(), value(node, name))).collect();
        ["n1", "n2", "n3", FAR].map(|node| values[node].unwrap_or_default().to_owned())
    }

    /// Begins to serve an invocation on a node.
    fn invoke(&self, change: BmcChange, node: &str) -> Steps {
        let (stream, served) = UnixStream::pair().expect("sockets");
        let (store, node) = (Arc::clone(&self.store), NodeName::new(node).expect("a name"));
        tokio::spawn(async move { store.serve::<()>(change, &node, Ok(served), &mut String::new()).await });
        Steps(BufReader::new(stream))
    }

    /// Like [`Self::invoke`], and performs the first step.
    async fn load(&self, change: BmcChange, node: &str) -> Steps {
        let mut steps = self.invoke(change, node);
        steps.succeed(json!({"step": "load"})).await;
        steps
    }
}

/// The end of the connection that `bmc` has.
struct Steps(BufReader<UnixStream>);

impl Steps {
    async fn perform(&mut self, step: Value) -> Value {
        self.0.write_all(format!("{step}\n").as_bytes()).await.expect("connected");
        let mut line = String::new();
        self.0.read_line(&mut line).await.expect("connected");
        serde_json::from_str(&line).expect("JSON")
    }

    async fn succeed(&mut self, step: Value) {
        assert_eq!(self.perform(step).await.get("error"), None);
    }

    async fn fails(&mut self, step: Value) -> bool {
        self.perform(step).await.get("error").is_some()
    }
}

#[test]
fn only_the_changing_commands_of_bmc_may_store_values() {
    for (line, expected) in [
        ("/usr/bin/bmc password", "Some(Password)"),
        ("/usr/bin/bmc network move", "Some(Network)"),
        ("/usr/bin/bmc network", "None"),
        ("/usr/bin/bmc network ", "None"),
        ("/usr/bin/bmc power off", "None"),
        ("/opt/mybmc password", "None"),
        ("/opt/mybmc network move", "None"),
    ] {
        let invocation = Invocation {
            node: None,
            device: None,
            is_urgent: false,
            argv: line.split(' ').map(str::to_owned).collect(),
            env: BTreeMap::new(),
            secrets: Vec::new(),
            stdin: String::new(),
            deadline: crate::actions::now(),
            timeout: Duration::ZERO,
            output_bytes_max: 0,
            terminal: None,
        };
        assert_eq!(format!("{:?}", BmcChange::of(&invocation)), expected, "{line}");
    }
}

#[tokio::test]
async fn no_change_begins_while_it_is_unknown_which_nodes_share_the_bmc() {
    let bench = Bench::new();
    for change in [BmcChange::Password, BmcChange::Network] {
        for (has_lost_nodes, failing, fails) in [(false, "", false), (true, "", true), (false, "managers", true)] {
            bench.member().has_lost_nodes = has_lost_nodes;
            bench.member().failing = failing;
            let has_failed = bench.invoke(change, "n1").fails(json!({"step": "load"})).await;
            assert_eq!(has_failed, fails, "{change:?}, {has_lost_nodes}, {failing}");
        }
    }
}

/// Lets the background task work for 75 seconds, in which n3 is busy and each action ends with `status`. Returns the
/// seconds at which each call was made.
async fn attempts_to_resume(bench: &Bench, status: i32) -> BTreeMap<String, Vec<u64>> {
    let (requests, mut received) = mpsc::channel::<PendingRequest>(1);
    start(requests, bench.store.session.clone());

    let (began, mut attempts) = (Instant::now(), BTreeMap::<_, Vec<_>>::new());
    while let Ok(Some(asked)) = tokio::time::timeout_at(began + Duration::from_secs(75), received.recv()).await {
        let response = if let Request::Run(run) = asked.request {
            let call = format!("{} {} {}", run.action, run.nodes, run.arguments.join(" "));
            attempts.entry(call).or_default().push(began.elapsed().as_secs());
            let result = ActionResult::new(run.nodes.parse().expect("one node"), None);
            Response::Ran(Ran { results: vec![ActionResult { status: Some(status), ..result }], ..Ran::default() })
        } else {
            let busy = json!({"reservation": {"since": "", "by": "", "reason": ""}, "nodes": 1, "folded": "n3"});
            let mut machines = Machines::default();
            machines.summary.reserved.push(serde_json::from_value(busy).expect("a reservation"));
            Response::Machines(machines)
        };
        drop(asked.answer.send(response.into()));
    }
    attempts
}

#[tokio::test(start_paused = true)]
async fn interrupted_changes_of_own_idle_nodes_are_resumed_without_locking_the_account() {
    let bench = Bench::new();
    bench.set("n1,n3,far", bmc_network::PENDING, &network::change_to(network::NEW).to_string());
    bench.set("n2,n3,far", bmc_password::PENDING, "true");
    for (status, seconds) in [(1, &[0, 10, 30, 70][..]), (REJECTED, &[0])] {
        let expected =
            ["bmcnetwork n1 finish", "bmcpassword n2 finish"].map(|call| (call.to_owned(), seconds.to_vec()));
        assert_eq!(attempts_to_resume(&bench, status).await, expected.into(), "exit status {status}");
    }
}
