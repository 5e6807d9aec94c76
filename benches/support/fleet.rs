//! Starts a collective of real daemons as a user would: separate directories, loopback, and joins by token over the
//! admin sockets.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use collective_api::{Request, Response, Standing, Status, Target, call};
use collective_client::Client;
use collective_client::transport::ADMIN_SOCKET;
use collective_types::name::MemberName;
use collective_types::roster::Role;
use nix::time::ClockId;
use nix::unistd::Pid;

/// How long any single step may take before the benchmark gives up.
const PATIENCE: Duration = Duration::from_secs(60);
/// Idle time after which a connection is reopened. The daemon closes connections that are idle for 10 s.
const KEPT: Duration = Duration::from_secs(4);
/// The state directory. The daemon creates it itself, with the mode that it requires.
const STATE: &str = "state";
/// The daemon's log, beside the state directory.
const LOG: &str = "log";

/// Members of one collective.
#[derive(Debug)]
pub(crate) struct Fleet {
    pub(crate) members: Vec<Daemon>,
    program: PathBuf,
}

impl Fleet {
    /// Starts `count` daemons, mgt1 and so on, and joins them.
    pub(crate) async fn start(count: usize) -> anyhow::Result<Self> {
        Self::start_with(count, program()).await
    }

    /// Does the same with another build of the daemon.
    pub(crate) async fn start_with(count: usize, program: PathBuf) -> anyhow::Result<Self> {
        let mut fleet = Self { members: Vec::new(), program };
        for number in 1..=count {
            fleet.join(&format!("mgt{number}")).await?;
        }
        fleet.converged().await?;
        Ok(fleet)
    }

    /// Starts another daemon and lets it join.
    pub(crate) async fn join(&mut self, name: &str) -> anyhow::Result<()> {
        let mut member = Daemon::start(&self.program, name).await?;
        if let Some(founder) = self.members.first_mut() {
            let server = founder.address().await?;
            let request =
                Request::Invite(call::Invite { name: member.name.clone(), role: Role::Voter, ttl_ms: 60_000, uses: 1 });
            let Response::Invited(invited) = founder.ask(&request).await? else { bail!("no invitation") };
            let token = invited.token.clone();
            let request = Request::Join(call::Join { server: Some(server), token, replace: false, wait_ms: 30_000 });
            member.ask(&request).await?;
        }
        self.members.push(member);
        Ok(())
    }

    /// Waits until every member is seated, sees all others, counts every vote and holds the same documents.
    pub(crate) async fn converged(&mut self) -> anyhow::Result<()> {
        let count = self.members.len();
        let start = Instant::now();
        loop {
            let asked = Instant::now();
            let mut states = Vec::new();
            for member in &mut self.members {
                states.push(member.status().await?);
            }
            let pause = pause_after(asked.elapsed());
            let is_whole = |state: &Status| {
                state.standing == Standing::Seated
                    && state.data.converged
                    && state.data.heads == states[0].data.heads
                    && state.quorum.expected == count
                    && state.quorum.votes == count
            };
            if states.iter().all(is_whole) {
                return Ok(());
            }
            if start.elapsed() > PATIENCE {
                bail!("the members do not converge: {states:#?}");
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// One running daemon.
#[derive(Debug)]
pub(crate) struct Daemon {
    pub(crate) name: MemberName,
    program: PathBuf,
    state: tempfile::TempDir,
    runtime: tempfile::TempDir,
    process: Child,
    client: Client,
    asked: Instant,
}

impl Daemon {
    async fn start(program: &Path, name: &str) -> anyhow::Result<Self> {
        // State goes on the disk that the programs were built on. Sockets need a short path.
        let state = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let runtime = tempfile::tempdir()?;
        let mut process = spawn(program, name, state.path(), runtime.path())?;
        let client = first_answer(&mut process, state.path(), &runtime.path().join(ADMIN_SOCKET)).await?;
        let (name, program) = (MemberName::new(name)?, program.to_owned());
        Ok(Self { name, program, state, runtime, process, client, asked: Instant::now() })
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.runtime.path().join(ADMIN_SOCKET)
    }

    /// Sends a request over a connection that stays open.
    pub(crate) async fn ask(&mut self, request: &Request) -> anyhow::Result<Response> {
        let answer = ask(self.client().await?, request).await;
        self.asked = Instant::now();
        answer
    }

    async fn client(&mut self) -> anyhow::Result<&mut Client> {
        if self.asked.elapsed() > KEPT {
            self.client = connect(&self.socket()).await?;
        }
        Ok(&mut self.client)
    }

    pub(crate) async fn status(&mut self) -> anyhow::Result<Status> {
        match self.ask(&Request::Status).await? {
            Response::Status(status) => Ok(*status),
            other => bail!("no status: {other:?}"),
        }
    }

    pub(crate) async fn address(&mut self) -> anyhow::Result<String> {
        let status = self.status().await?;
        let own = status.members.iter().find(|member| member.name == self.name);
        own.and_then(|member| member.address.clone()).context("no address")
    }

    pub(crate) async fn value(&mut self, node: &str, attribute: &str) -> anyhow::Result<Option<String>> {
        let found = value(self.client().await?, node, attribute).await;
        self.asked = Instant::now();
        found
    }

    /// Returns how many nodes have an acting manager.
    pub(crate) async fn managed(&mut self) -> anyhow::Result<usize> {
        Ok(self.status().await?.managed)
    }

    /// Waits until a member acts for a node, ignoring the member `but`. Returns that member and its fencing token.
    pub(crate) async fn wait_for_manager(
        &mut self,
        node: &str,
        but: Option<&MemberName>,
    ) -> anyhow::Result<(MemberName, String)> {
        let start = Instant::now();
        loop {
            let request = Request::Managers(call::Managers { nodes: Some(node.to_owned()), why: true });
            let Response::Managers(found) = self.ask(&request).await? else { bail!("no managers") };
            let found = found.nodes.into_iter().next().context("no such node")?;
            if let (Some(manager), Some(token)) = (&found.manager, &found.token)
                && Some(manager) != but
            {
                return Ok((manager.clone(), token.clone()));
            }
            if start.elapsed() > PATIENCE {
                bail!("{} knows of nobody that acts for {node}: {found:?}", self.name);
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Kills the daemon, as a power cut would.
    pub(crate) fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Stops the daemon with SIGTERM, as the service manager does.
    pub(crate) async fn stop(&mut self) -> anyhow::Result<()> {
        let pid = rustix::process::Pid::from_child(&self.process);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        while self.process.try_wait()?.is_none() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Starts the daemon again. Returns once it answers.
    pub(crate) async fn restart(&mut self) -> anyhow::Result<()> {
        self.process = spawn(&self.program, self.name.as_str(), self.state.path(), self.runtime.path())?;
        let socket = self.socket();
        self.client = first_answer(&mut self.process, self.state.path(), &socket).await?;
        self.asked = Instant::now();
        Ok(())
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.state.path().join(LOG)).unwrap_or_default()
    }

    pub(crate) fn process(&self) -> u32 {
        self.process.id()
    }

    /// Reads a value of /proc/PID/status, in KiB.
    pub(crate) fn status_kib(&self, key: &str) -> u64 {
        status_kib_of(self.process(), key)
    }

    /// Returns the processor time that the daemon has used so far.
    pub(crate) fn cpu(&self) -> Duration {
        cpu_of(self.process())
    }

    /// Returns the size of the daemon's database file.
    pub(crate) fn database_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.state.path().join(STATE)).into_iter().flatten().flatten();
        let databases = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "redb"));
        databases.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    }

    /// Returns the size of the changes that the daemon keeps for the history.
    pub(crate) fn history_bytes(&self) -> u64 {
        let files = std::fs::read_dir(self.state.path().join(STATE).join("history")).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the daemon that was built with the benchmark, or the one in the folder that `BIN` names.
pub(crate) fn program() -> PathBuf {
    let in_folder = |folder| Path::new(&folder).join("collectived");
    std::env::var_os("BIN").map_or_else(|| env!("CARGO_BIN_EXE_collectived").into(), in_folder)
}

/// Returns the command-line client that belongs to that daemon.
pub(crate) fn client_program() -> PathBuf {
    program().with_file_name("collective")
}

fn spawn(program: &Path, name: &str, state: &Path, runtime: &Path) -> anyhow::Result<Child> {
    let log = std::fs::File::options().create(true).append(true).open(state.join(LOG))?;
    // An empty file, so that the machine's own configuration has no effect.
    std::fs::write(runtime.join("collective.toml"), "")?;
    Command::new(program)
        .args(["--name", name, "--listen", "127.0.0.1:0"])
        .arg("--config")
        .arg(runtime.join("collective.toml"))
        .arg("--state-dir")
        .arg(state.join(STATE))
        .arg("--runtime-dir")
        .arg(runtime)
        .envs(https_address(name).map(|address| ("COLLECTIVE_HTTPS", address)))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn()
        .context("collectived does not start")
}

/// Waits until a daemon answers its first request.
async fn first_answer(process: &mut Child, state: &Path, socket: &Path) -> anyhow::Result<Client> {
    let start = Instant::now();
    loop {
        if let Ok(mut client) = Client::connect(socket).await
            && client.request(&Request::Show, PATIENCE).await.is_ok()
        {
            return Ok(client);
        }
        if process.try_wait()?.is_some() || start.elapsed() > PATIENCE {
            let log = std::fs::read_to_string(state.join(LOG)).unwrap_or_default();
            bail!("the daemon does not answer on {}; it said: {log}", socket.display());
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns how long to wait between two status requests. With 10,000 nodes, one request takes a tenth of a second of a
/// daemon's processor time.
pub(crate) fn pause_after(look: Duration) -> Duration {
    (look * 9).max(Duration::from_millis(10))
}

/// Opens another connection.
pub(crate) async fn connect(socket: &Path) -> anyhow::Result<Client> {
    Ok(Client::connect(socket).await?)
}

/// Returns whether clients use TLS, which the variable `TLS` selects.
pub(crate) fn uses_tls() -> bool {
    std::env::var_os("TLS").is_some()
}

/// Returns the address of a member's HTTPS API, if it has one.
fn https_address(name: &str) -> Option<String> {
    let number: u16 = name.strip_prefix("mgt")?.parse().ok()?;
    uses_tls().then(|| format!("127.0.0.1:{}", 17_463 + number))
}

/// Sends a request. Returns a refusal as an error.
pub(crate) async fn ask(client: &mut Client, request: &Request) -> anyhow::Result<Response> {
    match client.request(request, PATIENCE).await? {
        Response::Error(refused) => bail!("{} was refused: {}", request.kind(), refused.error),
        response => Ok(response),
    }
}

/// Reads an attribute as a member has it.
pub(crate) async fn value(client: &mut Client, node: &str, attribute: &str) -> anyhow::Result<Option<String>> {
    let (target, names) = (Target::Nodes(node.to_owned()), vec![attribute.to_owned()]);
    match ask(client, &Request::Attributes { target, names, blame: false, stale: true }).await? {
        Response::Attributes(found) => {
            Ok(found.nodes.into_iter().flat_map(|node| node.attributes.into_values()).find_map(|found| found.value))
        }
        other => bail!("no attributes: {other:?}"),
    }
}

/// Reads a value of a process's status, in KiB.
pub(crate) fn status_kib_of(process: u32, key: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = text.lines().find(|line| line.split(':').next() == Some(key));
    line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or(0)
}

/// Returns the processor time that a process has used so far, including that of its threads that have ended.
pub(crate) fn cpu_of(process: u32) -> Duration {
    let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(process.cast_signed()));
    clock.and_then(ClockId::now).expect("the process is running").into()
}

/// Returns the processor time of the running threads whose names begin like this.
pub(crate) fn cpu_of_threads(process: u32, name: &str) -> Duration {
    let tasks = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let name_of = |task: &std::fs::DirEntry| std::fs::read_to_string(task.path().join("comm")).unwrap_or_default();
    let nanos = tasks.filter(|task| name_of(task).starts_with(name)).filter_map(|task| {
        // schedstat counts in nanoseconds, /proc/PID/stat only in hundredths of a second.
        let text = std::fs::read_to_string(task.path().join("schedstat")).ok()?;
        text.split_whitespace().next()?.parse::<u64>().ok()
    });
    Duration::from_nanos(nanos.sum())
}

/// Traffic on the loopback interface.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) bytes: u64,
    pub(crate) packets: u64,
}

/// Counts the traffic sent on loopback, without Ethernet headers. Returns `None` where other programs also use
/// loopback.
pub(crate) fn sent_on_loopback() -> Option<Sent> {
    const ETHERNET_HEADER: u64 = 14;
    std::env::var_os(crate::network::ISOLATED)?;
    let text = std::fs::read_to_string("/proc/self/net/dev").ok()?;
    let line = text.lines().find_map(|line| line.trim_start().strip_prefix("lo:"))?;
    let mut numbers = line.split_whitespace().skip(8).map(str::parse::<u64>);
    let (bytes, packets) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    Some(Sent { bytes: bytes - packets * ETHERNET_HEADER, packets })
}
