//! The fixture for one member under test: a daemon with its own directories, and helpers to run the client against it.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::secret_leaks::expect_no_secret;
use crate::support::socket_http;

/// The client, as built for these tests.
pub(crate) const COLLECTIVE: &str = env!("CARGO_BIN_EXE_collective");
/// The daemon, as built for these tests.
pub(crate) const COLLECTIVED: &str = env!("CARGO_BIN_EXE_collectived");

/// The time limit for steps without their own. It is generous, because the machine may be busy.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// How often a condition is checked.
const POLL: Duration = Duration::from_millis(20);
/// The interval that a long wait backs off to, because a check that reads a command's output starts a client.
const POLL_MAX: Duration = Duration::from_millis(150);

/// The output of a command.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    /// The exit code, or -1 if a signal ended the command.
    pub(crate) code: i32,
}

impl Output {
    fn of(output: std::process::Output) -> Self {
        Self {
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            code: output.status.code().unwrap_or(-1),
        }
    }

    /// Asserts that this is a refusal in the documented form: nothing on stdout, one line with the error, possibly the
    /// place in the input, at most one line with a hint, and the right exit code. Returns the text.
    #[track_caller]
    pub(crate) fn refused(self, code: i32) -> String {
        assert_eq!(self.code, code, "{self:?}");
        assert_eq!(self.stdout, "", "{self:?}");
        let lines: Vec<_> = self.stderr.lines().collect();
        let hints = lines.iter().filter(|line| line.starts_with("hint: ")).count();
        // For a noderange, the output marks the place of the error.
        let marked = lines.iter().filter(|line| line.starts_with("  ")).count();
        assert!(lines.first().is_some_and(|line| line.starts_with("collective: ")), "{self:?}");
        assert!(lines.len() == 1 + marked + hints && hints <= 1, "one line and one hint: {self:?}");
        self.stderr
    }

    /// Asserts success and returns the output.
    #[track_caller]
    pub(crate) fn good(self) -> String {
        assert_eq!(self.code, 0, "{self:?}");
        self.stdout
    }
}

/// Runs a command until it ends.
pub(crate) fn run(command: &mut Command) -> Output {
    let output = command.stdin(Stdio::null()).output();
    Output::of(output.unwrap_or_else(|error| panic!("{command:?}: {error}")))
}

/// Runs a daemon that must refuse to start. Returns its output.
#[track_caller]
pub(crate) fn run_failing_daemon(command: &mut Command) -> Output {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let child = child.as_mut().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let start = Instant::now();
    while matches!(child.try_wait(), Ok(None)) {
        if start.elapsed() > PATIENCE {
            let _ = child.kill().and_then(|()| child.wait());
            panic!("{command:?} did not give up");
        }
        sleep(POLL);
    }
    let mut output = Output { stdout: String::new(), stderr: String::new(), code: -1 };
    let _ = child.stdout.take().map(|mut stream| stream.read_to_string(&mut output.stdout));
    let _ = child.stderr.take().map(|mut stream| stream.read_to_string(&mut output.stderr));
    output.code = child.wait().ok().and_then(|status| status.code()).unwrap_or(-1);
    output
}

/// Runs the client with these arguments, without selecting a socket.
pub(crate) fn collective(words: &[&str]) -> Output {
    run(clean(COLLECTIVE).args(words))
}

/// Creates a command without any `COLLECTIVE_` variables of the environment.
pub(crate) fn clean(program: &str) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("COLLECTIVE_")) {
        command.env_remove(name);
    }
    command
}

/// Repeats `condition` until it returns a value. Fails after `within`, with a message that contains `what`.
#[track_caller]
pub(crate) fn wait_for<T>(what: &str, within: Duration, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(start.elapsed() < within, "timed out after {within:?}: {what}");
        sleep((start.elapsed() / 4).clamp(POLL, POLL_MAX));
    }
}

/// As [`wait_for`], for a condition without a value. Returns how long it took.
#[track_caller]
pub(crate) fn wait_until(what: &str, within: Duration, mut condition: impl FnMut() -> bool) -> Duration {
    let start = Instant::now();
    wait_for(what, within, || condition().then_some(()));
    start.elapsed()
}

/// The configuration of a member.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    name: String,
    profile: Option<&'static str>,
    listen: String,
    namespace: Option<String>,
    /// Members that it joins by itself, and the file with the token.
    seeds: Option<(String, PathBuf)>,
    advertise: Option<String>,
    /// Further variables of the daemon's environment.
    variables: Vec<(&'static str, String)>,
    /// The arguments of a `ulimit` that precedes the daemon's start.
    ulimit: Option<&'static str>,
}

impl Plan {
    /// Plans a member on loopback with the short timing of the `local` profile.
    pub(crate) fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            profile: Some("local"),
            listen: "127.0.0.1:0".into(),
            namespace: None,
            seeds: None,
            advertise: None,
            variables: Vec::new(),
            ulimit: None,
        }
    }

    /// Uses the default timing.
    pub(crate) fn lan(mut self) -> Self {
        self.profile = Some("lan");
        self
    }

    /// Uses the longest leases, which outlast a busy machine.
    pub(crate) fn wan(mut self) -> Self {
        self.profile = Some("wan");
        self
    }

    /// Uses that address.
    pub(crate) fn listening(mut self, listen: &str) -> Self {
        self.listen = listen.into();
        self
    }

    /// Publishes these addresses, names or networks.
    pub(crate) fn advertising(mut self, entries: &str) -> Self {
        self.advertise = Some(entries.into());
        self
    }

    /// Sets a variable in the daemon's environment.
    pub(crate) fn with_variable(mut self, name: &'static str, value: &str) -> Self {
        self.variables.push((name, value.into()));
        self
    }

    /// Lets the member join one of these members by itself, with the token in that file.
    pub(crate) fn seeded(mut self, seeds: &str, token: &Path) -> Self {
        self.seeds = Some((seeds.into(), token.into()));
        self
    }

    /// Starts the daemon under a resource limit, such as `-d 1000000`.
    pub(crate) fn with_ulimit(mut self, arguments: &'static str) -> Self {
        self.ulimit = Some(arguments);
        self
    }

    /// Uses that address in a network namespace.
    pub(crate) fn within(mut self, namespace: &str, listen: &str) -> Self {
        (self.namespace, self.listen) = (Some(namespace.into()), listen.into());
        self
    }

    /// Starts the daemon and waits until it answers.
    #[track_caller]
    pub(crate) fn start(self) -> TestMember {
        let mut member = self.prepare();
        member.start();
        member
    }

    /// Creates the directories without starting the daemon.
    pub(crate) fn prepare(self) -> TestMember {
        test_support::admit_test();

        let home = TempDir::with_prefix(format!("collective-{}-", self.name)).expect("a temporary directory");
        for name in ["hooks.d", "actions.d", "run"] {
            std::fs::create_dir(home.path().join(name)).expect("a directory in a fresh one");
        }
        crate::support::trusted_programs::install_missing(&home.path().join("built"));
        TestMember { plan: self, home: Some(home), child: None }
    }
}

/// One member: its directories, and its daemon while it runs.
#[derive(Debug)]
pub(crate) struct TestMember {
    plan: Plan,
    home: Option<TempDir>,
    child: Option<Child>,
}

impl TestMember {
    /// Starts a member on loopback.
    #[track_caller]
    pub(crate) fn on_loopback(name: &str) -> Self {
        Plan::new(name).start()
    }

    pub(crate) fn name(&self) -> &str {
        &self.plan.name
    }

    pub(crate) fn home(&self) -> &Path {
        self.home.as_ref().expect("the directory lives as long as the member").path()
    }

    pub(crate) fn state_dir(&self) -> PathBuf {
        self.home().join("state")
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.home().join("run/admin.sock")
    }

    pub(crate) fn status_socket(&self) -> PathBuf {
        self.home().join("run/status.sock")
    }

    /// Returns the daemon's log, including that of earlier starts.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.home().join("log")).unwrap_or_default()
    }

    /// Returns the command that starts the daemon.
    pub(crate) fn daemon(&self) -> Command {
        let mut command = match (&self.plan.namespace, self.plan.ulimit) {
            (Some(namespace), _) => {
                let mut command = clean("ip");
                command.args(["netns", "exec", namespace, COLLECTIVED]);
                command
            }
            (None, Some(arguments)) => {
                let mut command = clean("sh");
                command.args(["-c", &format!(r#"ulimit {arguments} && exec "$0" "$@""#), COLLECTIVED]);
                command
            }
            (None, None) => clean(COLLECTIVED),
        };
        let home = self.home();
        command
            .args(["--name", &self.plan.name, "--listen", &self.plan.listen])
            .args(self.plan.profile.iter().flat_map(|profile| ["--profile", profile]))
            .arg("--state-dir")
            .arg(home.join("state"))
            .arg("--runtime-dir")
            .arg(home.join("run"))
            .env("COLLECTIVE_HOOKS_DIR", home.join("hooks.d"))
            .env("COLLECTIVE_ACTIONS_DIR", home.join("actions.d"))
            // Programs in `bin` take the place of those that shipped actions start.
            .env("PATH", format!("{0}/bin:{0}/built:{1}", home.display(), std::env::var("PATH").unwrap_or_default()))
            .envs(self.plan.variables.iter().cloned())
            // A separate process group, so that Ctrl-C in the terminal of the tests does not reach it.
            .process_group(0);
        command.args(self.plan.advertise.iter().flat_map(|entries| ["--advertise", entries]));
        if let Some((seeds, token)) = &self.plan.seeds {
            command.args(["--seeds", seeds, "--token", &format!("@{}", token.display())]);
        }
        command
    }

    /// Changes the address on which the daemon listens, from its next start.
    pub(crate) fn moved_to(mut self, listen: &str) -> Self {
        self.plan.listen = listen.into();
        self
    }

    /// Restarts the daemon with this `profile` setting, or without one.
    #[track_caller]
    pub(crate) fn restart_with_profile(&mut self, profile: Option<&'static str>) {
        assert_eq!(self.stop(), 0);
        self.plan.profile = profile;
        self.start();
    }

    /// Starts the daemon on another port than it had.
    #[track_caller]
    pub(crate) fn start_elsewhere(&mut self) {
        let port = std::fs::read_to_string(self.state_dir().join("port")).expect("the port of the last start");
        // If this fails, somebody else has taken the port, which is as good.
        let _taken = std::net::UdpSocket::bind(format!("127.0.0.1:{}", port.trim()));
        self.start();
    }

    /// Starts the daemon and waits until it answers.
    #[track_caller]
    pub(crate) fn start(&mut self) {
        self.launch();
        wait_until(&format!("{} answers", self.name()), PATIENCE, || {
            if let Some(child) = &mut self.child
                && let Ok(Some(status)) = child.try_wait()
            {
                panic!("the daemon of {} ended with {status}:\n{}", self.name(), self.log());
            }
            self.status().is_some()
        });
    }

    /// Starts the daemon without waiting.
    pub(crate) fn launch(&mut self) {
        assert!(self.child.is_none(), "{} runs already", self.name());
        let log = File::options().create(true).append(true).open(self.home().join("log")).expect("a log file");
        let mut command = self.daemon();
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")));
    }

    /// Starts a daemon that must refuse to start. Returns its output.
    #[track_caller]
    pub(crate) fn fails_to_start(&self) -> Output {
        run_failing_daemon(&mut self.daemon())
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("the daemon runs");
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).expect("a process id");
        kill_process(pid, signal).expect("our own child can be signalled");
    }

    /// Lets the daemon allocate this much more memory than it has now. Beyond that, it would abort.
    pub(crate) fn leave_memory(&self, mib: u64) {
        let child = self.child.as_ref().expect("the daemon runs");
        let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).expect("our own child");
        let kib = status.split("VmData:").nth(1).and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
        let limit = kib.map(|kib| (kib << 10) + (mib << 20));
        prlimit(Some(Pid::from_child(child)), Resource::Data, Rlimit { current: limit, maximum: limit })
            .expect("a limit");
    }

    /// Returns the ID of the daemon's process.
    pub(crate) fn process_id(&self) -> u32 {
        self.child.as_ref().expect("the daemon runs").id()
    }

    /// Pauses the daemon's process. Its sockets stay open.
    pub(crate) fn pause(&self) {
        self.signal(Signal::STOP);
    }

    /// Resumes a paused daemon.
    pub(crate) fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Kills the daemon, as a crash would.
    pub(crate) fn kill(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.take().map(|mut child| child.wait());
    }

    /// Stops the daemon with SIGTERM, as the system would. Returns its exit code.
    #[track_caller]
    pub(crate) fn stop(&mut self) -> i32 {
        self.signal(Signal::TERM);
        self.ended()
    }

    /// Stops the daemon with SIGINT, as Ctrl-C does. Returns its exit code.
    #[track_caller]
    pub(crate) fn interrupt(&mut self) -> i32 {
        self.signal(Signal::INT);
        self.ended()
    }

    /// Waits until the daemon ends by itself. Returns its exit code.
    #[track_caller]
    pub(crate) fn ended(&mut self) -> i32 {
        let mut child = self.child.take().expect("the daemon runs");
        let status = wait_for("the daemon ends", PATIENCE, || child.try_wait().ok().flatten());
        status.code().unwrap_or(-1)
    }

    /// Returns whether the daemon is still running.
    pub(crate) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Returns the client's command with this member's socket.
    pub(crate) fn client(&self) -> Command {
        let mut command = clean(COLLECTIVE);
        // With the variable, hints need not name the socket.
        command.arg("-s").arg(self.socket()).env("COLLECTIVE_SOCKET", self.socket());
        command
    }

    /// Lets other users reach the sockets, and returns a client that they may run.
    pub(crate) fn open_up(&self) -> PathBuf {
        let program = self.home().join("run/collective");
        if !program.exists() {
            run(clean("chmod").arg("755").arg(self.home()).arg(self.home().join("run"))).good();
            // Another process copies it, for the reason given at `actions::script`.
            if std::fs::hard_link(COLLECTIVE, &program).is_err() {
                run(clean("cp").arg(COLLECTIVE).arg(&program)).good();
            }
        }
        program
    }

    /// Runs the client.
    pub(crate) fn run(&self, words: &[&str]) -> Output {
        run(self.client().args(words))
    }

    /// Runs the client with a text on stdin.
    pub(crate) fn run_with(&self, words: &[&str], stdin: &str) -> Output {
        let mut command = self.client();
        command.args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the client can be run");
        if let Some(mut pipe) = child.stdin.take() {
            // The client may end before it has read everything.
            let _ = pipe.write_all(stdin.as_bytes());
        }
        Output::of(child.wait_with_output().expect("the client ends"))
    }

    /// Runs the client, which must succeed. Returns its output.
    #[track_caller]
    pub(crate) fn ok(&self, words: &[&str]) -> String {
        self.run(words).good()
    }

    /// Runs the client, which must refuse with this exit code. Returns the error and its hint.
    #[track_caller]
    pub(crate) fn refuses(&self, words: &[&str], code: i32) -> String {
        self.run(words).refused(code)
    }

    /// Runs the client and parses its JSON output.
    #[track_caller]
    pub(crate) fn json(&self, words: &[&str]) -> Value {
        let mut all = vec!["-o", "json"];
        all.extend(words);
        let text = self.ok(&all);
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{words:?}: {error}: {text}"))
    }

    /// Returns the status document, without node states, if the daemon answers. Tests poll this, so it starts no client.
    pub(crate) fn status(&self) -> Option<Value> {
        let response = socket_http::send(&self.socket(), "GET /v1/status", "")?;
        (response.status == 200).then(|| response.json())
    }

    /// Sends a request without starting a client, for helpers that poll. Returns `null` if the daemon does not answer.
    pub(crate) fn request(&self, request: &Value) -> Value {
        let response = socket_http::send(&self.socket(), "POST /v1/requests", &request.to_string());
        // A daemon that is killed meanwhile sends only a part.
        response.and_then(|response| serde_json::from_str(&response.body).ok()).unwrap_or_default()
    }

    /// Returns the health checks with this code that the member reports, without starting a client.
    ///
    /// The checks of services and of drift are not among them, because the client derives those.
    #[track_caller]
    pub(crate) fn health_checks(&self, code: &str) -> Vec<Value> {
        let status = self.status().expect("the daemon answers");
        let checks = status["health"].as_array().expect("status lists health checks");
        checks.iter().filter(|check| check["code"] == code).cloned().collect()
    }

    /// Returns the member's QUIC address.
    #[track_caller]
    pub(crate) fn address(&self) -> String {
        let status = self.status().expect("the daemon answers");
        let own = self.member_of(&status, self.name());
        own["address"].as_str().unwrap_or_else(|| panic!("no address of {} in {status}", self.name())).to_owned()
    }

    fn member_of<'a>(&self, status: &'a Value, name: &str) -> &'a Value {
        let members = status["members"].as_array().expect("status lists members");
        members.iter().find(|member| member["name"] == name).unwrap_or(&Value::Null)
    }

    /// Returns what this member reports about another, or `null` if that one is not on its roster.
    #[track_caller]
    pub(crate) fn member(&self, name: &str) -> Value {
        let status = self.status().expect("the daemon answers");
        self.member_of(&status, name).clone()
    }

    /// Returns an attribute of a node, as this member reports it.
    pub(crate) fn attribute(&self, node: &str, attribute: &str) -> Option<String> {
        let document = self.request(&json!({"request": "attributes", "target": {"nodes": node}, "names": [attribute]}));
        document["nodes"][0]["attributes"][attribute]["value"].as_str().map(str::to_owned)
    }

    /// Waits until this member reports that value for an attribute.
    #[track_caller]
    pub(crate) fn sees(&self, node: &str, attribute: &str, value: &str) -> Duration {
        let what = format!("{} reads {node} {attribute}={value}", self.name());
        wait_until(&what, PATIENCE, || self.attribute(node, attribute).as_deref() == Some(value))
    }

    /// Waits until `show` prints this text.
    #[track_caller]
    pub(crate) fn shows(&self, text: &str) {
        let what = format!("{} shows {text:?}", self.name());
        wait_until(&what, PATIENCE, || self.run(&["show"]).stdout == text);
    }

    /// Joins this member to the collective of another, with the command from the man page.
    #[track_caller]
    pub(crate) fn join(&self, inviter: &Self) {
        self.join_with(inviter, "");
    }

    /// As [`TestMember::join`], with flags for the invitation.
    #[track_caller]
    pub(crate) fn join_with(&self, inviter: &Self, flags: &str) {
        let script = format!(
            "{COLLECTIVE} -s {} join {} -i $({COLLECTIVE} -s {} invite {} {flags})",
            self.socket().display(),
            inviter.address(),
            inviter.socket().display(),
            self.name(),
        );
        let output = run(clean("sh").arg("-c").arg(&script));
        assert_eq!(output.code, 0, "{script}: {output:?}");
        assert_eq!(output.stdout, "Certificate generated successfully\nSuccess\n");
    }
}

impl Drop for TestMember {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        let Some(home) = self.home.take() else { return };
        if std::thread::panicking() {
            let kept = home.keep();
            eprintln!("{}: state and log are kept in {}", self.plan.name, kept.display());
        } else {
            expect_no_secret(home.path());
        }
    }
}

/// Creates a collective of three voters, `mgt1` to `mgt3`.
#[track_caller]
pub(crate) fn three() -> [TestMember; 3] {
    let members = ["mgt1", "mgt2", "mgt3"].map(TestMember::on_loopback);
    assemble(&members);
    members
}

/// As [`three`], with the default timing. Its longer leases are less likely to expire under concurrent commands.
#[track_caller]
pub(crate) fn three_on_lan() -> [TestMember; 3] {
    let members = ["mgt1", "mgt2", "mgt3"].map(|name| Plan::new(name).lan().start());
    assemble(&members);
    members
}

/// Creates a collective of five voters with the default timing. On a busy machine, so many daemons would lose the
/// short leases of the `local` profile.
#[track_caller]
pub(crate) fn five_on_lan() -> [TestMember; 5] {
    let members = ["mgt1", "mgt2", "mgt3", "mgt4", "mgt5"].map(|name| Plan::new(name).lan().start());
    assemble(&members);
    members
}

/// Joins each member to the one before it, and waits until all vote and hold the same documents.
#[track_caller]
pub(crate) fn assemble(members: &[TestMember]) {
    for pair in members.windows(2) {
        pair[1].join(&pair[0]);
    }
    settle(&members.iter().collect::<Vec<_>>());
}

/// Waits until these members see each other alive, all vote, and all hold the same documents.
#[track_caller]
pub(crate) fn settle(members: &[&TestMember]) {
    for member in members {
        wait_until(&format!("{} sees {} members settled", member.name(), members.len()), PATIENCE, || {
            member.status().is_some_and(|status| is_settled(&status, members.len()))
        });
    }
}

fn is_settled(status: &Value, members: usize) -> bool {
    let Some(listed) = status["members"].as_array() else { return false };
    let ready = |member: &Value| member["state"] == "alive" && member["learner"] == false;
    status["standing"] == "seated"
        && status["data"]["converged"] == true
        && listed.len() == members
        && listed.iter().all(ready)
        && status["quorum"]["expected"] == status["quorum"]["votes"]
        && listed.iter().all(|member| member["starting"] == false)
}
