//! The remote calls that one member can make to another, and their wire encoding.
//!
//! Nearly all are encoded as `RemoteCommand::Run`, the command to run an action. A call that is not an action has a
//! reserved word in place of the action name, and the member in place of a node. Action names begin with a letter or
//! digit, so a member that does not know a reserved word replies that there is no such action.

use std::time::Duration;

use collective_api::{AuditQuery, LIST_ACTIONS, Request};
use collective_planner::jobs::rollout::reboots::Rebooted;
use collective_protocols::fitness::SyncDemand;
use collective_protocols::message::RemoteCommand;
use collective_types::name::{MemberName, NodeName};
use collective_types::time::millis;

use crate::event::Work;

const CLAIM_FIRST: &str = "--claim-first";
const HAND_OVER: &str = "--hand-over";
const ANSWER: &str = "--answer";
const MAY_BEGIN: &str = "--may-begin";
const PING_BMC: &str = "--ping-bmc";
const OUTCOME: &str = "--outcome";
const WITHDRAW: &str = "--withdraw";
const PROBE: &str = "--probe";
const KEEP: &str = "--keep";
const LIST_RUNNING: &str = "--running";
const READ_LOG: &str = "--log";
const RELEASE: &str = "--release";
const STOP: &str = "--stop";
const SYNC_DISK: &str = "--sync-disk";
/// The argument of [`SYNC_DISK`] for [`SyncDemand::IsFast`].
const FAST: &str = "fast";
/// The argument of [`HAND_OVER`], after the next manager, that waits for the actions in progress.
const WHEN_IDLE: &str = "when-idle";
/// A step of a job is never part of an action, so its `part_of` is free to carry [`Rebooted`] after this prefix. Older
/// releases take that for another node, and ignore it.
const REBOOTED: &str = "collective.rebooted.";
/// The size limit for the names in an audit query. Frames are bounded, and the caller can filter the records itself.
const NAMES_BYTES_MAX: usize = 512 << 10;

/// A task for the managers of some nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Run an action on each node.
    Run { action: String, arguments: Vec<String> },
    /// Report the outcome of this attempt of a job step on each node.
    Outcome { attempt: u64 },
    /// Prevent this attempt from starting on any more nodes, and report immediately where it has started.
    Withdraw { attempt: u64 },
    /// List the actions that are available for each node.
    ListActions,
    /// Hand each node over to another member, except those with an action in progress.
    HandOver {
        to: MemberName,
        /// Whether to wait for the actions in progress.
        when_idle: bool,
    },
}

/// A task with its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ActionRequest {
    pub(crate) nodes: Vec<NodeName>,
    pub(crate) task: Task,
    pub(crate) within: Duration,
    pub(crate) by: RequestedBy,
}

/// The requester of an action, and the restrictions that it may override.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RequestedBy {
    /// The user, for the audit record and for reservations.
    pub(crate) user: Option<String>,
    /// Whether it runs on reserved nodes, too.
    pub(crate) anyway: bool,
    /// If this action is a step of another running action, the node of that action.
    pub(crate) part_of: Option<NodeName>,
    /// If it is a step of a job: the number by which a driver can ask for its outcome.
    pub(crate) attempt: Option<u64>,
    /// If it is the check or the `after` action of a job: whether that job has rebooted the nodes.
    pub(crate) rebooted: Option<Rebooted>,
}

/// The question whether a member reaches the BMC that an action uses for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BmcPing {
    pub(crate) node: NodeName,
    pub(crate) action: String,
    pub(crate) arguments: Vec<String>,
}

/// A query about a member itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberQuery {
    /// A ping, which the member answers immediately.
    Echo,
    /// A request that an administrator could send on that member.
    Request(Box<Request>),
    /// The member's stored audit records.
    AuditLog(AuditQuery),
    /// The actions in progress there.
    Running,
}

/// A call from another member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RemoteCall {
    Begin(ActionRequest),
    /// Answer within this time.
    Ask(MemberQuery, Duration),
    /// Store these audit records within this time.
    Keep(Vec<String>, Duration),
    /// Report whether the call with this number is still awaited, before its action starts on these nodes.
    MayBegin(u64, Vec<NodeName>),
    PingBmc(BmcPing),
    /// Send more results of its call with this number.
    Continue(u64),
    /// Respond only if no response to its call with this number is pending.
    Probe(u64),
    /// Cancel the call with this number, because nobody waits for it any more.
    Stop(u64),
    /// Claim these nodes before others, because a command waits for them. There is no response.
    ClaimFirst(Vec<NodeName>),
    /// Release the nodes with these IDs, for which this member is no longer elected. There is no response.
    Release(Vec<NodeName>),
    /// Complete a save, and report whether the disk meets this demand.
    SyncDisk(SyncDemand),
}

impl Task {
    /// Returns what the daemon does for each node; none if the core does it.
    pub(crate) fn work(&self) -> Option<Work> {
        match self {
            Self::Run { action, arguments } => Some(Work::Run { action: action.clone(), arguments: arguments.clone() }),
            Self::ListActions => Some(Work::ListActions),
            Self::HandOver { .. } | Self::Outcome { .. } | Self::Withdraw { .. } => None,
        }
    }
}

impl ActionRequest {
    pub(crate) fn into_command(self) -> RemoteCommand {
        let (action, arguments) = match self.task {
            Task::Run { action, arguments } => (action, arguments),
            Task::Outcome { attempt } => (OUTCOME.to_owned(), vec![attempt.to_string()]),
            Task::Withdraw { attempt } => (WITHDRAW.to_owned(), vec![attempt.to_string()]),
            Task::ListActions => (LIST_ACTIONS.to_owned(), Vec::new()),
            Task::HandOver { to, when_idle } => {
                let when_idle = when_idle.then(|| WHEN_IDLE.to_owned());
                (HAND_OVER.to_owned(), [to.to_string()].into_iter().chain(when_idle).collect())
            }
        };
        self.by.command(action, arguments, self.nodes, self.within)
    }
}

impl RequestedBy {
    fn command(self, action: String, arguments: Vec<String>, nodes: Vec<NodeName>, within: Duration) -> RemoteCommand {
        let Self { user, anyway, part_of, attempt, rebooted } = self;
        let part_of = part_of.or_else(|| NodeName::new(&format!("{REBOOTED}{}", rebooted?)).ok());
        let anyway = anyway.then_some(true);
        RemoteCommand::Run { nodes, action, arguments, within_ms: millis(within), user, anyway, part_of, attempt }
    }
}

impl MemberQuery {
    /// Returns the command that sends the query to a member.
    pub(super) fn command(&self, to: &MemberName, within: Duration) -> RemoteCommand {
        let (word, arguments) = match self {
            Self::Echo => return RemoteCommand::Echo,
            Self::Request(question) => (ANSWER, question.to_json().into_iter().collect()),
            Self::AuditLog(query) => {
                let mut query = query.clone();
                query.names.take_if(|names| names.iter().map(|name| name.len() + 3).sum::<usize>() > NAMES_BYTES_MAX);
                (READ_LOG, serde_json::to_string(&query).into_iter().collect())
            }
            Self::Running => (LIST_RUNNING, Vec::new()),
        };
        command(word, arguments, Some(to.as_node()), within)
    }
}

/// Returns the command to store audit records.
pub(crate) fn keep(to: &MemberName, lines: Vec<String>, within: Duration) -> RemoteCommand {
    command(KEEP, lines, Some(to.as_node()), within)
}

/// Returns the command to cancel a call, with one of its nodes.
pub(crate) fn stop(call: u64, node: Option<NodeName>) -> RemoteCommand {
    command(STOP, vec![call.to_string()], node, Duration::ZERO)
}

/// Returns the question whether the action of another member's call may begin on some of its nodes.
pub(crate) fn may_begin(call: u64, nodes: Vec<NodeName>) -> RemoteCommand {
    command(MAY_BEGIN, vec![call.to_string()], nodes, Duration::ZERO)
}

/// Returns the hint to claim nodes first. They are its arguments.
pub(crate) fn claim_first(nodes: &[NodeName]) -> RemoteCommand {
    command(CLAIM_FIRST, nodes.iter().map(NodeName::to_string).collect(), None, Duration::ZERO)
}

/// Returns the request to release the nodes with these IDs.
pub(crate) fn release(ids: &[NodeName]) -> RemoteCommand {
    command(RELEASE, Vec::new(), ids.iter().cloned(), Duration::ZERO)
}

/// Returns the request for evidence that a member's disk works.
pub(super) fn sync_disk(demand: SyncDemand) -> RemoteCommand {
    let arguments = if demand == SyncDemand::IsFast { vec![FAST.to_owned()] } else { Vec::new() };
    command(SYNC_DISK, arguments, None, Duration::ZERO)
}

/// Returns the command to ping a BMC.
pub(crate) fn ping_bmc(ping: BmcPing, within: Duration) -> RemoteCommand {
    command(PING_BMC, [vec![ping.action], ping.arguments].concat(), Some(ping.node), within)
}

/// Returns the question whether a response to a call is still pending.
pub(super) fn probe(call: u64) -> RemoteCommand {
    command(PROBE, vec![call.to_string()], None, Duration::ZERO)
}

fn command(
    word: &str,
    arguments: Vec<String>,
    nodes: impl IntoIterator<Item = NodeName>,
    within: Duration,
) -> RemoteCommand {
    RequestedBy::default().command(word.to_owned(), arguments, nodes.into_iter().collect(), within)
}

impl From<RemoteCommand> for RemoteCall {
    /// Decodes a call from another member. An unknown call is treated as an action that does not exist.
    fn from(command: RemoteCommand) -> Self {
        let (nodes, action, arguments, within, by) = match command {
            RemoteCommand::Echo => return Self::Ask(MemberQuery::Echo, Duration::ZERO),
            RemoteCommand::Continue { id } => return Self::Continue(id),
            RemoteCommand::Run { nodes, action, arguments, within_ms, user, anyway, part_of, attempt } => {
                let rebooted = if attempt.is_some() { part_of.as_ref().and_then(rebooted_in) } else { None };
                let part_of = if rebooted.is_some() { None } else { part_of };
                let by = RequestedBy { user, anyway: anyway.unwrap_or_default(), part_of, attempt, rebooted };
                (nodes, action, arguments, Duration::from_millis(within_ms), by)
            }
        };
        let first = arguments.first().map_or("", String::as_str);
        if let Some(question) = question_of(&action, &arguments) {
            return Self::Ask(question, within);
        }
        if let (PING_BMC, [node], [action, arguments @ ..]) = (&*action, &nodes[..], &arguments[..]) {
            return Self::PingBmc(BmcPing {
                node: node.clone(),
                action: action.clone(),
                arguments: arguments.to_vec(),
            });
        }
        let task = match (&*action, first.parse(), MemberName::new(first)) {
            (KEEP, ..) => return Self::Keep(arguments, within),
            (CLAIM_FIRST, ..) => return Self::ClaimFirst(arguments.iter().filter_map(|it| it.parse().ok()).collect()),
            (RELEASE, ..) => return Self::Release(nodes),
            (SYNC_DISK, ..) if first == FAST => return Self::SyncDisk(SyncDemand::IsFast),
            (SYNC_DISK, ..) => return Self::SyncDisk(SyncDemand::Completes),
            (STOP, Ok(call), _) => return Self::Stop(call),
            (PROBE, Ok(call), _) => return Self::Probe(call),
            (MAY_BEGIN, Ok(call), _) => return Self::MayBegin(call, nodes),
            (OUTCOME, Ok(attempt), _) => Task::Outcome { attempt },
            (WITHDRAW, Ok(attempt), _) => Task::Withdraw { attempt },
            (LIST_ACTIONS, ..) => Task::ListActions,
            (HAND_OVER, _, Ok(to)) => Task::HandOver { to, when_idle: arguments.iter().any(|word| word == WHEN_IDLE) },
            _ => Task::Run { action, arguments },
        };
        Self::Begin(ActionRequest { nodes, task, within, by })
    }
}

fn rebooted_in(part_of: &NodeName) -> Option<Rebooted> {
    Rebooted::parse(part_of.as_str().strip_prefix(REBOOTED)?)
}

fn question_of(word: &str, arguments: &[String]) -> Option<MemberQuery> {
    match (word, arguments) {
        (ANSWER, [text, ..]) => {
            let request = Request::from_json(text.as_bytes()).ok().filter(Request::is_about_member)?;
            Some(MemberQuery::Request(Box::new(request)))
        }
        (READ_LOG, [text, ..]) => serde_json::from_str(text).ok().map(MemberQuery::AuditLog),
        (LIST_RUNNING, _) => Some(MemberQuery::Running),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITHIN: Duration = Duration::from_secs(3);

    #[test]
    fn calls_use_the_names_that_other_releases_know() {
        let to = MemberName::new("mgt2").expect("a name");
        let nodes = vec![NodeName::new("n1").expect("a name")];
        let begin = |task| {
            let by = RequestedBy {
                user: Some("ada".to_owned()),
                anyway: true,
                part_of: nodes.first().cloned(),
                attempt: Some(7),
                rebooted: None,
            };
            let order = ActionRequest { nodes: nodes.clone(), task, within: WITHIN, by };
            (order.clone().into_command(), RemoteCall::Begin(order))
        };
        let ask = |question: MemberQuery| (question.command(&to, WITHIN), RemoteCall::Ask(question, WITHIN));
        let query = AuditQuery { names: Some(["n1".to_owned()].into()), since_ms: 5, last: 9, ..AuditQuery::default() };
        let query_text = serde_json::to_string(&query).expect("JSON");
        let lines = vec!["{}".to_owned()];
        for ((command, order), words) in [
            (begin(Task::Run { action: "power".to_owned(), arguments: vec!["off".to_owned()] }), "n1 power off"),
            (begin(Task::Outcome { attempt: 7 }), "n1 --outcome 7"),
            (begin(Task::Withdraw { attempt: 7 }), "n1 --withdraw 7"),
            (begin(Task::ListActions), "n1 --list"),
            (begin(Task::HandOver { to: to.clone(), when_idle: false }), "n1 --hand-over mgt2"),
            (begin(Task::HandOver { to: to.clone(), when_idle: true }), "n1 --hand-over mgt2 when-idle"),
            (ask(MemberQuery::Running), "mgt2 --running"),
            (ask(MemberQuery::Request(Box::new(Request::Actions))), r#"mgt2 --answer {"request":"actions"}"#),
            (ask(MemberQuery::AuditLog(query)), &format!("mgt2 --log {query_text}")),
            ((keep(&to, lines.clone(), WITHIN), RemoteCall::Keep(lines, WITHIN)), "mgt2 --keep {}"),
            ((may_begin(7, nodes.clone()), RemoteCall::MayBegin(7, nodes.clone())), "n1 --may-begin 7"),
            ((stop(7, nodes.first().cloned()), RemoteCall::Stop(7)), "n1 --stop 7"),
        ] {
            let RemoteCommand::Run { nodes, action, arguments, .. } = &command else { panic!("{command:?}") };
            assert_eq!([&[nodes[0].to_string(), action.clone()], &arguments[..]].concat().join(" "), words);
            assert_eq!(RemoteCall::from(command), order);
        }
    }

    #[test]
    fn a_call_with_an_invalid_argument_is_rejected() {
        for (word, argument) in
            [("--stop", "soon"), ("--hand-over", "no name"), ("--later", ""), ("--answer", r#"{"request":"leave"}"#)]
        {
            let read = RemoteCall::from(command(word, vec![argument.to_owned()], None, WITHIN));
            assert!(matches!(read, RemoteCall::Begin(ActionRequest { task: Task::Run { .. }, .. })), "{word}");
        }
    }
}
