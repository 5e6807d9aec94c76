//! `collective demo`: three real members on loopback form a collective, import an inventory, lose a member during a
//! rollout, fail over, recover and resync, and then one of them works through a partition as a site. Every step is
//! timed and checked.
//!
//! Each member is a complete daemon with its own key, disk and sockets, and they communicate by QUIC over UDP. They
//! share one process, so that a `Switch` can disconnect one of them without root privileges.

mod branch;
mod hardware;
mod racks;
mod rollout;
mod sign_in;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use collective_api::{
    ErrorCode, FileFormat, Import, Refusal, Request, Response, Show, Status, Target, TokenText, Wait, call,
};
use collective_client::Client;
use collective_client::transport::ADMIN_SOCKET;
use collective_config::{Config, Layer};
use collective_net::Switch;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Role;
use tempfile::TempDir;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{Options, run};

const INVENTORY: &str = include_str!("demo/inventory.json");
const NAMES: [&str; 3] = ["mgt1", "mgt2", "mgt3"];
/// How long one request may take, and how long a step waits for its result.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
const STEP_WITHIN: Duration = Duration::from_secs(12);
const POLL: Duration = Duration::from_millis(20);

/// Why a step failed, as text.
type Failure = String;
type Outcome = Result<String, Failure>;

/// Runs the demo and returns the exit code: 0 only if every check held.
///
/// With `http`, the first member serves its dashboard there and over HTTPS, sample racks are added, and the members
/// keep running as with `stay`.
pub fn demo(stay: bool, http: Option<SocketAddr>) -> u8 {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let result = match runtime {
        Ok(runtime) => runtime.block_on(play(stay || http.is_some(), http)),
        Err(error) => Err(error.to_string()),
    };
    match result {
        Ok(()) => 0,
        Err(failure) => {
            eprintln!("collective: the demo failed: {failure}");
            ErrorCode::Failure.exit()
        }
    }
}

async fn play(stay: bool, http: Option<SocketAddr>) -> Result<(), Failure> {
    // Watched from the start, because the members watch the same signals and do not end the process themselves.
    let mut ending = Ending::watch().map_err(words)?;
    let mut stage = DemoCluster::start(http).await?;
    let mut played = tokio::select! {
        biased;
        signal = ending.signal() => Err(format!("interrupted by {signal}")),
        played = stage.run(stay, http.is_some()) => played,
    };
    if stay && played.is_ok() {
        played = print_next_steps(&stage.members, http).await;
        if played.is_ok() {
            ending.signal().await;
        }
    }
    stage.stop().await;
    played
}

/// Prints commands that the user can paste into another terminal.
async fn print_next_steps(members: &[DemoMember], dashboard: Option<SocketAddr>) -> Result<(), Failure> {
    println!("\nThe members keep running until you press Ctrl-C. To connect to them:");
    for member in members {
        println!("    {} status", member.client_command());
    }
    println!("The nodes are simulated. Try power, sensors, inventory, eventlog or console:");
    println!("    {} power rack1", members[0].client_command());
    println!("    {} sensors n1", members[0].client_command());
    if let Some(address) = dashboard {
        println!("The dashboard of {} is at http://{address}/", NAMES[0]);
    }
    if let Some(https) = members[0].https {
        sign_in::print_instructions(&members[0], https).await?;
    }
    Ok(())
}

/// The signals that end the demo.
struct Ending {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

impl Ending {
    fn watch() -> std::io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the first signal and returns its name.
    async fn signal(&mut self) -> &'static str {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => "Ctrl-C",
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.hang_up.recv() => "SIGHUP",
        }
    }
}

/// One member.
struct DemoMember {
    name: MemberName,
    dir: PathBuf,
    address: SocketAddr,
    https: Option<SocketAddr>,
    switch: Switch,
    stop: oneshot::Sender<()>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl DemoMember {
    async fn start(dir: PathBuf, name: &str, http: Option<SocketAddr>) -> Result<Self, Failure> {
        let name = MemberName::new(name).map_err(words)?;
        let https = http.map(sign_in::https_address).transpose()?;
        let config = Config::from(Layer {
            name: Some(name.clone()),
            listen: Some(vec![SocketAddr::from(([127, 0, 0, 1], 0))]),
            state_dir: Some(dir.join("state")),
            runtime_dir: Some(dir.join("run")),
            hooks_dir: Some(dir.join("hooks.d")),
            actions_dir: Some(dir.join("actions.d")),
            http,
            https,
            ..Layer::default()
        });
        let switch = Switch::default();
        let (ready, serves) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let options =
            Options { ready: Some(ready), stop: Some(stopped), switch: Some(switch.clone()), ..Options::default() };
        let task = tokio::spawn(run(config, options));
        match serves.await {
            Ok(address) => Ok(Self { name, dir, address, https, switch, stop, task }),
            Err(_) => Err(match task.await {
                Ok(Err(error)) => format!("{error:#}"),
                _ => format!("{name} did not start"),
            }),
        }
    }

    fn socket(&self) -> PathBuf {
        self.dir.join("run").join(ADMIN_SOCKET)
    }

    /// Returns the start of a shell command that connects to this member.
    fn client_command(&self) -> String {
        // After `cargo run`, the program is not on the PATH.
        let program = std::env::current_exe().unwrap_or_else(|_| "collective".into());
        shlex::try_join([&*program.to_string_lossy(), "-s", &*self.socket().to_string_lossy()])
            .expect("a path contains no NUL byte")
    }

    async fn ask(&self, request: Request) -> Result<Response, Refusal> {
        let mut client = Client::connect(&self.socket()).await.map_err(Refusal::from)?;
        match client.request(&request, REQUEST_WITHIN * 4).await.map_err(Refusal::from)? {
            Response::Error(refused) => Err(refused.error),
            response => Ok(response),
        }
    }

    async fn show(&self) -> Result<Show, Failure> {
        match self.ask(Request::Show).await.map_err(words)? {
            Response::Show(show) => Ok(show),
            _ => Err("unexpected response to show".into()),
        }
    }

    async fn status(&self) -> Result<Status, Failure> {
        match self.ask(Request::Status).await.map_err(words)? {
            Response::Status(status) => Ok(*status),
            _ => Err("unexpected response to status".into()),
        }
    }

    async fn set(&self, node: &str, assignment: &str) -> Result<(), Refusal> {
        let request = Request::SetAttributes(call::SetAttributes {
            target: Target::Nodes(node.into()),
            assignments: vec![assignment.into()],
            clear: Vec::new(),
            wait: Wait::Majority,
            dry_run: false,
            yes: false,
        });
        self.ask(request).await.map(|_| ())
    }

    async fn get(&self, node: &str, attribute: &str) -> Result<Option<String>, Refusal> {
        let request = Request::Attributes {
            target: Target::Nodes(node.into()),
            names: vec![attribute.into()],
            blame: false,
            stale: false,
        };
        match self.ask(request).await? {
            Response::Attributes(attributes) => Ok(attributes
                .nodes
                .first()
                .and_then(|node| node.attributes.iter().find(|(name, _)| name.as_str() == attribute))
                .and_then(|(_, value)| value.value.clone())),
            _ => Ok(None),
        }
    }

    /// Returns all nodes with their acting managers, as this member sees them.
    async fn managers(&self) -> Result<Vec<(NodeName, Option<MemberName>)>, Failure> {
        match self.ask(Request::Managers(call::Managers { nodes: None, why: false })).await.map_err(words)? {
            Response::Managers(managers) => {
                Ok(managers.nodes.into_iter().map(|status| (status.node, status.manager)).collect())
            }
            _ => Err("unexpected response to managers".into()),
        }
    }
}

/// Three members, and the time when they started.
struct DemoCluster {
    members: Vec<DemoMember>,
    dir: TempDir,
    begun: Instant,
}

impl DemoCluster {
    async fn start(mut http: Option<SocketAddr>) -> Result<Self, Failure> {
        let dir = TempDir::with_prefix("collective-demo-").map_err(words)?;
        let begun = Instant::now();
        let mut members = Vec::new();
        for name in NAMES {
            members.push(DemoMember::start(dir.path().join(name), name, http.take()).await?);
        }
        let stage = Self { members, dir, begun };
        let addresses: Vec<_> =
            stage.members.iter().map(|member| format!("{} on {}", member.name, member.address)).collect();
        stage.print_step(Duration::ZERO, "three members start", &addresses.join(", "));
        Ok(stage)
    }

    async fn stop(self) {
        for member in self.members {
            let _ = member.stop.send(());
            match member.task.await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => eprintln!("collective: {} ended early: {error:#}", member.name),
                Err(error) => eprintln!("collective: {} ended early: {error}", member.name),
            }
        }
    }

    fn print_step(&self, took: Duration, title: &str, what: &str) {
        println!("[{:6.2}s] {title:<34} {:>5.2}s  {what}", self.begun.elapsed().as_secs_f64(), took.as_secs_f64());
    }

    async fn step(&self, title: &str, act: impl Future<Output = Outcome>) -> Result<(), Failure> {
        let start = Instant::now();
        match act.await {
            Ok(what) => {
                self.print_step(start.elapsed(), title, &what);
                Ok(())
            }
            Err(failure) => {
                self.print_step(start.elapsed(), title, &format!("FAILED: {failure}"));
                Err(format!("{title}: {failure}"))
            }
        }
    }

    async fn run(&mut self, with_hardware: bool, with_racks: bool) -> Result<(), Failure> {
        let [one, two, three] = &self.members[..] else { return Err("three members were started".into()) };
        self.step("mgt1 invites mgt2, which joins", join(one, two)).await?;
        self.step("mgt2 invites mgt3, which joins", join(two, three)).await?;
        self.step("all three agree and vote", agree(&self.members)).await?;
        self.step("mgt1 imports an Ansible inventory", import(one)).await?;
        self.step("every member has the same data", converge(&self.members)).await?;
        self.step("every node has one manager", manage(&self.members, &NAMES)).await?;
        let victim = three;
        let moved = held_by(one, "mgt3").await?;
        let rollout = rollout::Rollout::new(self.dir.path());
        self.step("mgt3 starts a rollout", rollout.start(victim)).await?;
        victim.switch.cut(true);
        self.step("mgt3 is isolated and loses quorum", lose_quorum(victim)).await?;
        self.step("mgt3 rejects writes", refuse(victim)).await?;
        self.step("its nodes fail over to mgt1 and mgt2", fail_over(&[one, two], moved.len())).await?;
        self.step("the rollout survives mgt3", rollout.finish(one)).await?;
        self.step("mgt1 accepts writes meanwhile", write(one, "n1", "custom.note", "written-while-mgt3-was-away"))
            .await?;
        victim.switch.cut(false);
        self.step("the partition heals: mgt3 votes", regain(victim)).await?;
        self.step("mgt3 catches up", catch_up(victim, "n1", "custom.note", "written-while-mgt3-was-away")).await?;
        self.step("every member has the same data", converge(&self.members)).await?;
        self.step("no node has moved back", stay_moved(one, &moved)).await?;
        self.step("mgt3 becomes the site north", branch::add(one)).await?;
        victim.switch.cut(true);
        self.step("north is partitioned, and writes", branch::write_alone(victim)).await?;
        self.step("mgt1 cannot change north's nodes", branch::refuse_outside(one)).await?;
        victim.switch.cut(false);
        self.step("north reconnects and merges", branch::merge(one)).await?;
        self.step("north hands its nodes back", branch::end(one)).await?;
        if with_hardware {
            self.step("the nodes get simulated BMCs", hardware::simulate(one, self.dir.path())).await?;
        }
        if with_racks {
            self.step("mgt1 adds sample racks", racks::add(&self.members, self.dir.path())).await?;
        }
        println!("\nAll checks passed in {:.1} s.", self.begun.elapsed().as_secs_f64());
        Ok(())
    }
}

async fn join(inviter: &DemoMember, joiner: &DemoMember) -> Outcome {
    let invite =
        Request::Invite(call::Invite { name: joiner.name.clone(), role: Role::Voter, ttl_ms: 3_600_000, uses: 1 });
    let Response::Invited(invited) = inviter.ask(invite).await.map_err(words)? else {
        return Err("unexpected response to invite".into());
    };
    let token = TokenText(invited.token.0.clone());
    let server = Some(inviter.address.to_string());
    let wait_ms = u64::try_from(STEP_WITHIN.as_millis()).unwrap_or(u64::MAX);
    match joiner.ask(Request::Join(call::Join { server, token, replace: false, wait_ms })).await.map_err(words)? {
        Response::Done(done) => Ok(format!("a token of {} characters; {}", invited.token.0.len(), done.message)),
        _ => Err("unexpected response to join".into()),
    }
}

async fn agree(members: &[DemoMember]) -> Outcome {
    until(async || {
        for member in members {
            let status = member.status().await?;
            if status.quorum.votes != 3 || status.quorum.expected != 3 || status.view.agreed_by.len() != 3 {
                return Err(format!("{} counts {} of {}", member.name, status.quorum.votes, status.quorum.expected));
            }
        }
        Ok("3 of 3 votes on every member, can lose 1".into())
    })
    .await
}

async fn import(member: &DemoMember) -> Outcome {
    let import = Import::of(FileFormat::Ansible, INVENTORY.to_owned());
    match member.ask(Request::Import(import)).await.map_err(words)? {
        Response::Done(done) => Ok(done.message),
        _ => Err("unexpected response to import".into()),
    }
}

async fn converge(members: &[DemoMember]) -> Outcome {
    until(async || {
        let mut heads = Vec::new();
        for member in members {
            let status = member.status().await?;
            if !status.data.converged {
                return Err(format!("{} has not converged", member.name));
            }
            heads.push((status.data.heads, status.data.nodes));
        }
        match &heads[..] {
            [first, rest @ ..] if rest.iter().all(|other| other == first) && first.1 == 12 => {
                Ok(format!("{} nodes, heads {}", first.1, first.0))
            }
            _ => Err(format!("the members differ: {heads:?}")),
        }
    })
    .await
}

/// Waits until every node has one of the allowed managers, and all members agree on which.
async fn manage(members: &[DemoMember], allowed: &[&str]) -> Outcome {
    until(async || {
        let mut views = Vec::new();
        for member in members {
            views.push(member.managers().await?);
        }
        let first = views.first().cloned().unwrap_or_default();
        if views.iter().any(|view| *view != first) {
            return Err("the members disagree about the managers".into());
        }
        let lost = first
            .iter()
            .filter(|(_, manager)| !manager.as_ref().is_some_and(|manager| allowed.contains(&manager.as_str())));
        match lost.count() {
            0 => Ok(spread(&first)),
            count => Err(format!("{count} of {} nodes have no manager", first.len())),
        }
    })
    .await
}

async fn held_by(member: &DemoMember, name: &str) -> Result<Vec<NodeName>, Failure> {
    let managers = member.managers().await?;
    let held = managers.into_iter().filter(|(_, manager)| manager.as_ref().is_some_and(|held| held.as_str() == name));
    Ok(held.map(|(node, _)| node).collect())
}

async fn lose_quorum(member: &DemoMember) -> Outcome {
    until(async || match member.show().await? {
        show if show.quorum => Err("it still reports Quorum: True".into()),
        _ => Ok("Quorum: False".into()),
    })
    .await
}

async fn refuse(member: &DemoMember) -> Outcome {
    match member.set("n1", "custom.note=written-in-the-minority").await {
        Err(refusal) if refusal.code == ErrorCode::NoQuorum => {
            Ok(format!("exit {}: {}", refusal.exit, refusal.message))
        }
        Err(refusal) => Err(format!("rejected for another reason: {refusal}")),
        Ok(()) => Err("it accepted a write without quorum".into()),
    }
}

async fn fail_over(members: &[&DemoMember], moved: usize) -> Outcome {
    until(async || {
        for member in members {
            let managers = member.managers().await?;
            let waiting = managers
                .iter()
                .filter(|(_, manager)| manager.as_ref().is_none_or(|manager| manager.as_str() == "mgt3"))
                .count();
            if waiting > 0 {
                return Err(format!("{waiting} nodes wait for a manager, as {} sees it", member.name));
            }
        }
        Ok(format!("{moved} nodes moved"))
    })
    .await
}

async fn write(member: &DemoMember, node: &str, attribute: &str, value: &str) -> Outcome {
    member.set(node, &format!("{attribute}={value}")).await.map_err(words)?;
    Ok(format!("{node}: {attribute}: {value}"))
}

async fn regain(member: &DemoMember) -> Outcome {
    until(async || match member.status().await? {
        status if status.quorum.quorate => Ok(format!("{} of {} votes", status.quorum.votes, status.quorum.expected)),
        _ => Err("it has no quorum".into()),
    })
    .await
}

async fn catch_up(member: &DemoMember, node: &str, attribute: &str, value: &str) -> Outcome {
    until(async || match member.get(node, attribute).await {
        Ok(Some(found)) if found == value => Ok(format!("{node}: {attribute}: {found}")),
        Ok(found) => Err(format!("{attribute} is {found:?}")),
        Err(refusal) => Err(refusal.to_string()),
    })
    .await
}

async fn stay_moved(member: &DemoMember, moved: &[NodeName]) -> Outcome {
    let back = held_by(member, "mgt3").await?;
    match back.iter().find(|node| moved.contains(node)) {
        Some(node) => Err(format!("{node} moved back to mgt3 unexpectedly")),
        None => Ok("failback is disabled by default".into()),
    }
}

/// Retries until an attempt succeeds, or returns the last failure when the time is up.
async fn until(attempt: impl AsyncFn() -> Outcome) -> Outcome {
    let end = Instant::now() + STEP_WITHIN;
    loop {
        match attempt().await {
            Ok(what) => return Ok(what),
            Err(failure) if Instant::now() >= end => return Err(failure),
            Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}

fn spread(managers: &[(NodeName, Option<MemberName>)]) -> String {
    let count = |name: &str| {
        managers.iter().filter(|(_, manager)| manager.as_ref().is_some_and(|held| held.as_str() == name)).count()
    };
    NAMES.iter().map(|name| format!("{name} {}", count(name))).collect::<Vec<_>>().join(", ")
}

fn words(error: impl std::fmt::Display) -> Failure {
    error.to_string()
}
