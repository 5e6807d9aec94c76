//! A member with nodes and BMCs in memory, which records the changes and actions that a command requests.
//!
//! Unlike [`Daemon`], it lets a test see the answers of each request, and the checks of exclusions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use collective_api::answers::Capabilities;
use collective_client::transport::{ADMIN_SOCKET, ANSWERS_HEADER};
use collective_nodes::noderange;
use collective_nodes::replacement::{BMC_CERTIFICATE, old_hardware};
use collective_types::bmc::{ExitStatus, RECORD_SEPARATOR};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::*;

/// All nodes, with an exclusion about which the member has a question.
pub(super) const MISTYPED: &str = "rack,-custom.owner=typo";
/// The MAC address that each BMC reports as its own.
pub(super) const BMC_MAC: &str = "02:00:00:00:00:bb";

type Script = Box<dyn FnMut(&mut FakeMember, &Request) -> Option<Response> + Send>;

#[derive(Default)]
pub(super) struct FakeMember {
    /// The attributes of each node. All nodes are in the group `rack`.
    pub(super) nodes: BTreeMap<String, BTreeMap<String, String>>,
    pub(super) not_machines: Vec<NodeName>,
    pub(super) named_at: Option<u64>,
    pub(super) reserved: Vec<ReservedNodes>,
    /// The MAC addresses of the NICs that the BMC of each node reports.
    pub(super) nics: BTreeMap<&'static str, Vec<&'static str>>,
    /// The actions that fail: node, action and exit status.
    pub(super) failures: Vec<(&'static str, &'static str, ExitStatus)>,
    /// The answers of the current request.
    pub(super) answers: Answers,
    /// One line for each change and action.
    pub(super) log: Vec<String>,
    pub(super) job: Option<JobReport>,
    script: Option<Script>,
}

/// The result of a command, and the member afterwards.
pub(super) struct Outcome {
    pub(super) answer: Answer,
    pub(super) member: FakeMember,
}

impl Outcome {
    /// Asserts the exit code, and the lines of the log with semicolons between them.
    #[track_caller]
    pub(super) fn assert(&self, code: u8, log: &str, case: &str) {
        let actual = self.member.log.join("; ");
        assert_eq!((self.answer.code, actual.as_str()), (code, log), "{case}: {:?}", self.answer);
    }

    pub(super) fn prompts(&self) -> usize {
        self.answer.err.matches("[y/N]").count()
    }

    pub(super) fn value(&self, node: &str, attribute: &str) -> Option<&str> {
        self.member.nodes[node].get(attribute).map(String::as_str)
    }
}

pub(super) fn refusal(code: ErrorCode) -> Response {
    Refusal::new(code, "refused", "").into()
}

impl FakeMember {
    pub(super) fn with_nodes(nodes: &str) -> Self {
        Self::default().set(nodes, &[])
    }

    /// Sets attributes, and defines the nodes if necessary.
    pub(super) fn set(mut self, nodes: &str, assignments: &[&str]) -> Self {
        self.assign(nodes, assignments);
        self
    }

    pub(super) fn assign(&mut self, nodes: &str, assignments: &[impl AsRef<str>]) {
        for node in self.expand(nodes) {
            let values = assignments.iter().map(|text| text.as_ref().split_once('=').expect("an assignment"));
            self.nodes.entry(node).or_default().extend(values.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
    }

    pub(super) fn failing(mut self, failures: &[(&'static str, &'static str, ExitStatus)]) -> Self {
        self.failures.extend(failures);
        self
    }

    /// Sets a function that sees each request first, and may respond instead of the member.
    pub(super) fn on(self, script: impl FnMut(&mut Self, &Request) -> Option<Response> + Send + 'static) -> Self {
        Self { script: Some(Box::new(script)), ..self }
    }

    /// Runs a command as a script does.
    pub(super) fn run(self, line: &str) -> Outcome {
        self.call(Call::new(line))
    }

    /// Runs a command on a terminal, at which the user types `input`.
    pub(super) fn at_terminal(self, line: &str, input: &str) -> Outcome {
        self.call(Call { terminal: true, ..Call::new(line).stdin(input) })
    }

    pub(super) fn call(self, call: Call) -> Outcome {
        let home = tempfile::tempdir().expect("a temporary directory");
        let socket = home.path().join(ADMIN_SOCKET);
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_io().build();
        let runtime = runtime.expect("a thread");
        let listener = runtime.block_on(async { UnixListener::bind(&socket) }).expect("a fresh path");
        let member = Arc::new(Mutex::new(self));
        let shared = Arc::clone(&member);
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(BufReader::new(stream), Arc::clone(&shared)));
            }
        });

        let answer = call.variable("COLLECTIVE_SOCKET", &socket.to_string_lossy()).run();
        let member = std::mem::take(&mut *member.lock().expect("no panic"));
        Outcome { answer, member }
    }

    fn expand(&self, nodes: &str) -> Vec<String> {
        if ["rack", "@everything", MISTYPED].contains(&nodes) {
            return self.nodes.keys().cloned().collect();
        }
        noderange::parse(nodes).and_then(|parsed| noderange::expand_names(&parsed)).unwrap_or_default()
    }

    fn record(&mut self, what: &str, nodes: &str, words: &[String]) {
        let line = format!("{what} {} {}", self.expand(nodes).join(","), words.join(" "));
        self.log.push(line.trim_end().to_owned());
    }

    fn respond(&mut self, request: &Request) -> Response {
        let mut script = self.script.take();
        let scripted = script.as_mut().and_then(|script| script(self, request));
        self.script = script;
        if let Some(response) = scripted {
            return response;
        }
        if request.is_dry_run() || matches!(request, Request::Preview(_)) {
            return Done { dry_run: true, ..Done::default() }.into();
        }
        if request.has_effect() { self.execute(request) } else { self.read(request) }
    }

    fn read(&self, request: &Request) -> Response {
        match request {
            Request::Capabilities => Capabilities::CURRENT.into(),
            Request::CheckExclusions(check) if check.nodes == MISTYPED => {
                Done { questions: vec![Question::new(Topic::Exclusion, "a typo")], ..Done::default() }.into()
            }
            Request::CheckExclusions(_) | Request::May(_) => done("checked"),
            Request::Expand(expand) => Nodes {
                nodes: self.expand(&expand.expression).iter().map(|name| node(name)).collect(),
                named_at: self.named_at,
                not_machines: self.not_machines.clone(),
                ..Nodes::default()
            }
            .into(),
            Request::Attributes { target: Target::Nodes(nodes), .. } => {
                let nodes = self.expand(nodes).into_iter().map(|node| self.attributes(node)).collect();
                Attributes { nodes, ..Attributes::default() }.into()
            }
            Request::Actions => Actions { actions: actions(), ..Actions::default() }.into(),
            Request::Machines(_) => {
                let summary = MachineSummary { reserved: self.reserved.clone(), ..MachineSummary::default() };
                Machines { summary, ..Machines::default() }.into()
            }
            Request::Members(_) => Members::default().into(),
            Request::Managers(_) => Managers::default().into(),
            Request::Jobs(_) => self.jobs(),
            Request::Discover => self.discovered(),
            Request::ProfileSettings(call::ProfileSettings { profile: Some(name), .. }) => {
                let kind = if name == "diskless" { ProfileKind::Diskless } else { ProfileKind::Install };
                let profile = OsProfile { name: name.clone(), kind, files: [].into(), templates: [].into() };
                ProfileSettings { profile: Some(profile), ..ProfileSettings::default() }.into()
            }
            _ => refusal(ErrorCode::NotFound),
        }
    }

    fn attributes(&self, node: String) -> EntityAttributes {
        let mut attributes = BTreeMap::new();
        for (name, value) in self.nodes.get(&node).into_iter().flatten() {
            let value = AttributeValue { value: Some(value.clone()), ..AttributeValue::default() };
            attributes.insert(AttributeName::new(name).expect("valid"), value);
        }
        EntityAttributes { node, attributes }
    }

    /// Returns one BMC for each node, whose address is `bmc-NODE`, and the NIC `nic-n1`.
    fn discovered(&self) -> Response {
        let machine = |name: &str, kind, hwaddr| DiscoveredMachine {
            sighting: Sighting { kind, hwaddr, ..Sighting::default() },
            node: Some(node(name)),
            ..DiscoveredMachine::default()
        };
        let bmcs = self.nodes.keys().map(|name| machine(name, SightingKind::Redfish, format!("bmc-{name}")));
        let machines = bmcs.chain([machine("n1", SightingKind::Pxe, "nic-n1".to_owned())]).collect();
        Discovered { machines, ..Discovered::default() }.into()
    }

    fn jobs(&self) -> Response {
        StoredJobs { jobs: self.job.iter().cloned().collect(), ..StoredJobs::default() }.into()
    }

    fn execute(&mut self, request: &Request) -> Response {
        match request {
            Request::Run(run) | Request::RunPaced(call::RunPaced { run, .. }) => {
                let arguments = if is_query(&run.action) { &[][..] } else { &run.arguments[..] };
                self.record(&run.action, &run.nodes, arguments);
                let nodes = self.expand(&run.nodes);
                let results = nodes.iter().map(|name| self.act(name, &run.action, &run.arguments)).collect();
                return Ran { results, ..Ran::default() }.into();
            }
            Request::SubmitJob(submit) => return self.run_job(&submit.job),
            Request::SetAttributes(call::SetAttributes {
                target: Target::Nodes(nodes), assignments, clear, ..
            }) => {
                self.record("set", nodes, &[]);
                for name in self.expand(nodes) {
                    self.nodes.entry(name).or_default().retain(|attribute, _| !clear.contains(attribute));
                }
                self.assign(nodes, assignments);
            }
            Request::Import(import) => self.import(&import.document),
            Request::Adopt(adopt) => self.adopt(adopt),
            Request::Undo(undo) => self.record("undo", undo.nodes.as_deref().unwrap_or("rack"), &[]),
            Request::Deploy(deploy) => self.record("arm", &deploy.nodes, &[]),
            _ => self.log.push(request.kind().to_owned()),
        }
        Done { change: Some(format!("c{}", self.log.len())), ..Done::default() }.into()
    }

    /// Stores the values of a dump in Confluent's format.
    fn import(&mut self, document: &str) {
        let dump: Value = serde_json::from_str(document).unwrap_or_default();
        let nodes = dump["nodes"].as_object().cloned().unwrap_or_default();
        for (name, values) in &nodes {
            for (attribute, held) in values.as_object().into_iter().flatten() {
                self.assign(name, &[format!("{attribute}={}", held["value"].as_str().unwrap_or_default())]);
            }
        }
        self.record("import", &noderange::fold(nodes.keys().map(String::as_str)), &[]);
    }

    fn adopt(&mut self, adopt: &call::Adopt) {
        self.log.push("adopt".to_owned());
        if !adopt.replace {
            return;
        }
        for machine in &adopt.machines {
            let values = self.nodes.entry(machine.node.to_string()).or_default();
            values.retain(|name, _| old_hardware(machine.node.as_str(), &[], [name.as_str()]).is_empty());
        }
    }

    fn run_job(&mut self, spec: &JobSpec) -> Response {
        let deploy = JobAction { action: "deploy".to_owned(), arguments: Vec::new() };
        let JobAction { action, arguments } = spec.run.clone().unwrap_or(deploy);
        self.record(&format!("job {action}"), &spec.nodes, &arguments);
        let mut nodes = Vec::new();
        for name in self.expand(&spec.nodes) {
            let ActionResult { node, status, .. } = self.act(&name, &action, &arguments);
            let state = if status == Some(0) { JobNodeState::Done } else { JobNodeState::Failed };
            nodes.push(JobNode { node, state, step: None, status, code: None, message: None });
        }
        let failed = nodes.iter().filter(|node| node.state == JobNodeState::Failed).count();
        self.job = Some(JobReport {
            id: "j1".to_owned(),
            owner: String::new(),
            submitted: String::new(),
            spec: spec.clone(),
            state: if failed == 0 { JobState::Done } else { JobState::Failed },
            reason: None,
            pending: None,
            member: None,
            counts: JobCounts { done: nodes.len() - failed, failed, ..JobCounts::default() },
            nodes,
        });
        self.jobs()
    }

    /// Runs an action on one node. A failure does not suppress its output.
    fn act(&mut self, name: &str, action: &str, arguments: &[String]) -> ActionResult {
        let failure = self.failures.iter().find(|(node, failing, _)| *node == name && *failing == action);
        let status = failure.map_or(0, |(.., status)| *status as i32);
        let mut output = Vec::new();
        match action {
            "inventory" => {
                output.push(format!("serial: SERIAL-{name}"));
                if arguments.iter().any(|facts| facts.contains("mac")) {
                    output.extend(self.nics.get(name).into_iter().flatten().map(|mac| format!("mac: {mac}")));
                }
            }
            "certificate" => output.push(format!("{BMC_CERTIFICATE}: new-certificate")),
            "bmcnetwork-show" => {
                let settings = json!({ "address": "192.0.2.1", "prefix": 24, "dhcp": false });
                let report = json!({ "mac": BMC_MAC, "current": settings, "desired": settings, "differs": false });
                output = vec!["192.0.2.1/24".to_owned(), format!("{RECORD_SEPARATOR}{report}")];
            }
            "bmcpassword" if status == 0 => {
                self.failures.retain(|(node, _, status)| *node != name || *status != ExitStatus::PasswordExpired);
            }
            _ => {}
        }
        ActionResult { status: Some(status), output, ..ActionResult::new(node(name), None) }
    }
}

const QUERIES: [&str; 4] = ["look", "inventory", "certificate", "bmcnetwork-show"];

fn is_query(action: &str) -> bool {
    QUERIES.contains(&action)
}

fn actions() -> Vec<ActionSummary> {
    let summary = |action: &str| ActionSummary {
        action: action.to_owned(),
        changes: !is_query(action),
        reads: vec!["check".to_owned()],
        ..ActionSummary::default()
    };
    ["flash", "power", "shell", "bmcpassword", "bmcnetwork"].into_iter().chain(QUERIES).map(summary).collect()
}

/// Responds to the HTTP requests of one connection.
async fn serve(mut stream: BufReader<UnixStream>, member: Arc<Mutex<FakeMember>>) -> io::Result<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let mut body = vec![0; header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0)];
        stream.read_exact(&mut body).await?;
        let request = Request::from_json(&body)?;
        let response = {
            let mut member = member.lock().expect("no panic");
            member.answers = header(ANSWERS_HEADER).map(Answers::from_header).unwrap_or_default();
            serde_json::to_string(&member.respond(&request))?
        };
        let text = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{response}", response.len());
        stream.write_all(text.as_bytes()).await?;
    }
}
