//! Tests of the command line with a fake daemon, over real sockets.

mod actions;
mod bmc_network;
mod commissioning;
mod confluent_options;
mod fake_member;
mod help;
mod hints;
mod imports;
mod input;
mod mistakes;
mod outcomes;
mod printing;
mod questions;
mod rebalance;
mod refusals;
mod setup;

use std::io::{self, Cursor};
use std::path::PathBuf;

use collective_api::call;
use collective_api::*;
use collective_config::Environment;
use collective_daemon::admin::testing::ScriptedDaemon;
use collective_types::name::{AttributeName, MemberName, NodeName};
use collective_types::roster::Role;
use snapbox::{assert_data_eq, str};

use super::context::Io;
use super::offline::Offline;
use super::run;
use super::{DemoArgs, InitArgs, RecoverArgs};

/// A fake daemon with given responses.
pub(super) struct Daemon(ScriptedDaemon);

impl Daemon {
    pub(super) fn start(answer: impl Fn(&Request) -> Response + Send + Sync + 'static) -> Self {
        Self(ScriptedDaemon::start(move |request| Some(answer(request))))
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.0.socket()
    }

    fn asked(&self) -> Vec<Request> {
        let mut asked = self.0.requests();
        // Run IDs are random, and whether a client polls a run depends on timing.
        asked.retain(|request| !matches!(request, Request::RunSoFar { .. }));
        for request in &mut asked {
            if let Request::Run(call::Run { number, .. }) = request {
                *number = None;
            }
        }
        asked
    }

    fn run(&self, line: &str) -> Answer {
        Call::new(line).variable("COLLECTIVE_SOCKET", &self.socket().to_string_lossy()).run()
    }
}

/// One call of the command line.
struct Call {
    words: Vec<String>,
    environment: Environment,
    stdin: String,
    terminal: bool,
}

/// The exit code and the output of a call.
#[derive(Debug)]
struct Answer {
    code: u8,
    out: String,
    err: String,
}

impl Answer {
    /// Asserts the exit code and that stdout is empty. Returns stderr.
    #[track_caller]
    fn error(self, code: u8) -> String {
        assert_eq!((self.code, self.out.as_str()), (code, ""), "{self:?}");
        self.err
    }
}

impl Call {
    fn new(line: &str) -> Self {
        let words = line.split_whitespace().map(str::to_owned).collect();
        Self { words, environment: Environment::new(), stdin: String::new(), terminal: false }
    }

    fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.insert(name.to_owned(), value.to_owned());
        self
    }

    fn stdin(mut self, text: &str) -> Self {
        self.stdin = text.to_owned();
        self
    }

    fn run(self) -> Answer {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut io = Io {
            stdin: &mut Cursor::new(self.stdin),
            stdout: &mut out,
            stderr: &mut err,
            stdin_is_terminal: self.terminal,
            is_watched: self.terminal,
            stdout_is_terminal: false,
            read_secret,
        };
        let code = run(self.words.iter().map(Into::into), &self.environment, &mut io, &OFFLINE);
        let text = |bytes| String::from_utf8(bytes).expect("text");
        Answer { code, out: text(out), err: text(err) }
    }

    fn with(mut self, word: &str) -> Self {
        self.words.push(word.to_owned());
        self
    }
}

fn read_secret(prompt: &str) -> io::Result<String> {
    Ok(format!("typed at {prompt}"))
}

const OFFLINE: Offline = Offline { demo, init, recover };

fn demo(args: DemoArgs) -> u8 {
    if args.stay { 7 } else { 0 }
}

fn init(args: InitArgs, _: &Environment) -> Response {
    done(&format!("made {}", args.name.unwrap_or_default()))
}

fn recover(args: RecoverArgs, _: &Environment) -> Response {
    if args.others_are_gone {
        return done(&format!("kept {}", args.keep));
    }
    Refusal::new(ErrorCode::NeedsForce, "mgt2 would be cut off", "add --others-are-gone").into()
}

fn done(message: &str) -> Response {
    Response::Done(Done { message: message.to_owned(), ..Done::default() })
}

fn name(text: &str) -> MemberName {
    MemberName::new(text).expect("valid")
}

pub(super) fn node(text: &str) -> NodeName {
    NodeName::new(text).expect("valid")
}

fn sample_show() -> Show {
    Show {
        quorum: true,
        leader: Some(name("mgt1")),
        active: vec![name("mgt2")],
        offline: vec![name("mgt3")],
        nonvoting: vec![name("mgt3")],
        ..Show::default()
    }
}

fn sample_member(text: &str, state: &str) -> MemberStatus {
    MemberStatus {
        name: name(text),
        id: "11".repeat(16),
        state: state.to_owned(),
        since_ms: Some(187_200_000),
        role: Role::Voter,
        votes: true,
        learner: false,
        starting: false,
        old_disk: false,
        draining: false,
        manages: 205,
        rtt_us: Some(812),
        last_heard_ms: Some(300),
        lag: Some(0),
        version: Some("0.1.0".to_owned()),
        address: Some("10.0.0.1:7461".to_owned()),
        addresses: Vec::new(),
        fingerprint: "ab".repeat(32),
        trouble: None,
    }
}

fn sample_status() -> Status {
    let down = MemberStatus {
        since_ms: Some(252_000),
        votes: false,
        manages: 0,
        rtt_us: None,
        lag: None,
        version: None,
        address: None,
        ..sample_member("mgt3", "down")
    };
    Status {
        collective: "hpc-prod".to_owned(),
        me: Some(name("mgt1")),
        time: "2026-11-21T09:15:44.123Z".to_owned(),
        standing: Standing::Seated,
        quorum: Votes { quorate: true, votes: 2, expected: 3, needed: 2, failure_tolerance: 0 },
        lease_ms: 6_000,
        leader: Some(name("mgt1")),
        view: ViewSummary {
            hash: "77".to_owned(),
            agreed_by: vec![name("mgt2")],
            silent: vec![Silent { member: name("mgt3"), for_ms: Some(252_000) }],
        },
        data: DataSummary { converged: true, heads: "h".to_owned(), nodes: 412, groups: 3, history_mb: 0 },
        managed: 412,
        members: vec![sample_member("mgt1", "alive"), sample_member("mgt2", "alive"), down],
        health: vec![Health {
            member: None,
            code: "member-down".to_owned(),
            severity: "warning".to_owned(),
            message: "mgt3 down: no answer, direct or through mgt2".to_owned(),
            hint: "If it is gone for good: collective delete mgt3".to_owned(),
            remedy: None,
        }],
        ..Status::default()
    }
}

fn status_daemon(status: Status) -> Daemon {
    Daemon::start(move |_| Response::Status(Box::new(status.clone())))
}
