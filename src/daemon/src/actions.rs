//! Runs actions, hooks and services as external commands. Those that act for a managed node get its fencing token and
//! end by its deadline, except for the `stop` of a service.
//!
//! [`Hooks`] are executables that run on events, and [`Actions`] are commands that an administrator runs on nodes. Both
//! create an [`Invocation`], which the [`Runner`] runs. No shell is involved: a command is an argument vector, and
//! attribute values are never split or interpreted.

pub(crate) mod bmc_program;
mod bmc_queue;
mod clock;
mod deadline;
mod definition;
mod description;
mod guard;
mod health_check;
mod hook_runner;
mod hooks;
mod mask;
mod orphans;
mod output;
pub(crate) mod permissions;
mod process;
mod runner;
mod script;
mod services;
pub(crate) mod shipped;
pub(crate) mod shortage;
mod sources;
mod stop_files;
mod template;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use collective_types::name::{MemberName, NodeName};
use collective_types::time::Instant;

pub use bmc_queue::{Device, Queue, ping_instead_of};
pub use clock::now;
pub use deadline::{KILL_BEFORE, TERM_BEFORE};
pub use definition::{Action, ActionError, Actions, Definitions, Problem, of_text};
pub(crate) use description::describe;
pub use guard::{GUARD_FLAG, keep_watch};
pub use hook_runner::HookRunner;
pub use hooks::{Hooks, check_script};
pub(crate) use mask::{Mask, MaskedReader};
pub(crate) use output::Captured;
pub use output::LINE_BYTES_MAX;
pub use runner::{Busy, Runner};
pub use services::ServiceRunner;
pub use sources::sources;
pub use stop_files::{STOP_FLAG, Stops};
pub(crate) use template::look_up;

/// The default limit of an invocation's output in bytes.
pub const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The default timeout of an invocation.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// One command to run.
#[derive(Clone, Debug, PartialEq)]
pub struct Invocation {
    /// The node that the invocation acts for. The invocation's deadline moves with that node's claim.
    pub node: Option<NodeName>,
    /// The BMC queue in which the invocation waits for its turn, if any.
    pub device: Option<Device>,
    /// Whether it has slots of its own in the runner, so that it never waits behind long invocations.
    pub is_urgent: bool,
    /// The executable, as an absolute path, and its arguments.
    pub argv: Vec<String>,
    /// The whole environment; nothing is inherited.
    pub env: BTreeMap<String, String>,
    /// The secrets in its environment. They are masked in its output.
    pub secrets: Vec<String>,
    /// The data for the invocation's standard input: lines of JSON.
    pub stdin: String,
    /// When all its processes must have ended. R5: the end of the right to act, on CLOCK_BOOTTIME.
    pub deadline: Instant,
    /// How long it may run, even if the deadline is later.
    pub timeout: Duration,
    /// The maximum output in bytes. Further output is dropped.
    pub output_bytes_max: usize,
    /// The terminal of an interactive invocation, which replaces `stdin` and line-based output.
    pub terminal: Option<Terminal>,
}

/// The invocation's end of an interactive connection.
#[derive(Clone, Debug)]
pub struct Terminal(Arc<OwnedFd>);

impl Terminal {
    /// Takes one end of a connection.
    pub fn new(end: OwnedFd) -> Self {
        Self(Arc::new(end))
    }

    fn stdio(&self) -> io::Result<Stdio> {
        self.0.try_clone().map(Stdio::from)
    }
}

impl PartialEq for Terminal {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// An invocation's right to act.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// The member that acts.
    pub member: MemberName,
    /// The fencing token. The target of an action may refuse a lower one.
    pub token: String,
    /// When the right ends, unless it is renewed.
    pub deadline: Instant,
}

/// The output stream that a line came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// The standard output.
    Stdout,
    /// The standard error.
    Stderr,
}

/// Why an invocation was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The right to act was about to end.
    Deadline,
    /// The invocation ran longer than its timeout.
    Timeout,
    /// The invocation was cancelled.
    Cancelled,
}

/// How the process of an invocation ended.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Status {
    /// The process exited with this code.
    #[display("exit {_0}")]
    Exited(i32),
    /// The process was terminated by this signal.
    #[display("signal {_0}")]
    Signaled(i32),
    /// The process was not started, for this reason.
    #[display("not started: {_0}")]
    NotStarted(String),
    /// The process was killed, but the kernel had not ended it by the deadline.
    #[display("could not be killed within the time limit")]
    Unkillable,
}

/// The outcome of an invocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// How its process ended.
    pub status: Status,
    /// Why it was stopped, if it did not end by itself.
    pub stopped: Option<Stop>,
    /// Whether output was dropped.
    pub truncated: bool,
    /// Whether a process that it started was still running at the deadline.
    pub survived: bool,
}

impl Outcome {
    /// Returns whether the invocation ended by itself with exit code 0.
    pub fn is_success(&self) -> bool {
        self.status == Status::Exited(0) && self.stopped.is_none()
    }

    pub(crate) fn not_started(reason: impl Into<String>, stopped: Option<Stop>) -> Self {
        Self { status: Status::NotStarted(reason.into()), stopped, truncated: false, survived: false }
    }
}

/// Returns the environment variables that every invocation has: those for finding programs, and the invocation's right
/// to act.
///
/// `COLLECTIVE_DEADLINE_MS` is on CLOCK_BOOTTIME, the clock that /proc/uptime shows. The lease may have been renewed
/// since then.
fn environment(authority: &Authority, node: Option<&NodeName>) -> BTreeMap<String, String> {
    let inherited = ["PATH", "HOME", "LANG"];
    let mut env: BTreeMap<_, _> =
        inherited.into_iter().filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?))).collect();
    env.insert("COLLECTIVE_MEMBER".to_owned(), authority.member.to_string());
    env.insert("COLLECTIVE_TOKEN".to_owned(), authority.token.clone());
    env.insert("COLLECTIVE_DEADLINE_MS".to_owned(), (authority.deadline.as_nanos() / 1_000_000).to_string());
    if let Some(node) = node {
        env.insert("COLLECTIVE_NODE".to_owned(), node.to_string());
    }
    env
}

#[cfg(test)]
mod tests;
