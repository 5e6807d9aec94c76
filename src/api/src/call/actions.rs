//! The requests about actions, hooks and consoles.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::time::Duration;

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[cfg(doc)]
use crate::Request;
use crate::call::{Call, Scope};
use crate::{ConsoleAsk, ConsoleText, Done, Machines, Ran};

/// Lists the actions that this member offers, and the errors in invalid action files. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Actions;

impl Call for Actions {
    type Output = crate::Actions;
}

/// Adds or removes an action that all members share. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShareAction {
    /// The name of the action.
    pub action: String,
    /// Its definition, the text of a file; the action is removed if omitted.
    #[serde(default)]
    pub definition: Option<String>,
    /// Whether to only check the definition.
    #[serde(default)]
    pub dry_run: bool,
}

impl Call for ShareAction {
    type Output = Done;
}

/// Adds or removes a hook that all members share. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ShareHook {
    /// The name of the hook, perhaps after `batch.d/` or `service.d/`.
    pub hook: String,
    /// The script; the hook is removed if omitted.
    #[serde(default)]
    pub script: Option<String>,
}

impl Call for ShareHook {
    type Output = Done;
}

/// Runs an action on nodes, each on its acting manager. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Run {
    /// The nodes.
    pub nodes: String,
    /// The action; `--list` lists the actions of the nodes' managers, or of this member if `nodes` is empty.
    pub action: String,
    /// Its arguments.
    #[serde(default)]
    pub arguments: Vec<String>,
    /// A number by which [`Request::RunSoFar`] finds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// Whether it runs on reserved nodes, too, and beside other actions that change them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub anyway: bool,
    /// The node whose action in progress sends this request. That action does not hold back its own steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<NodeName>,
}

impl Call for Run {
    type Output = Ran;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(Some(&self.nodes))
    }
}

/// Runs an action as [`Request::Run`] does, but at a pace, or with arguments for each node. It stores no job, and
/// starts no further node once its client has left. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunPaced {
    /// The action and its nodes.
    #[serde(flatten)]
    pub run: Run,
    /// The key `named_at` of an earlier `expand` response. Nothing starts on a node that has got its name since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_at: Option<u64>,
    /// For the action `shell`: the arguments of single nodes, in place of `arguments`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_arguments: BTreeMap<NodeName, Vec<String>>,
    /// How many nodes may be in progress at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once: Option<NonZeroUsize>,
    /// The same as a percentage of the nodes. It is rounded down, but to at least one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_once_percent: Option<u8>,
    /// The pause between batches, in milliseconds. Without a limit of their own, batches have one node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_ms: Option<u64>,
}

impl RunPaced {
    /// The longest time for which a member serves this request.
    pub const DURATION_MAX: Duration = Duration::from_hours(7 * 24);
}

impl Call for RunPaced {
    type Output = Ran;

    fn scope(&self) -> Scope<'_> {
        self.run.scope()
    }
}

/// Lists the actions in progress on a member. The output of the one result has a line for each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Running {
    /// The member.
    pub member: MemberName,
}

impl Call for Running {
    type Output = Ran;
}

/// Returns the results that a [`Request::Run`] or [`Request::RunPaced`] has so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunSoFar {
    /// The number of that request.
    pub number: u64,
    /// How many results are known already.
    #[serde(default)]
    pub after: usize,
}

impl Call for RunSoFar {
    type Output = crate::RunSoFar;
}

/// Returns this member's running actions that change nodes, in the form of reservations. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changing {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
}

impl Call for Changing {
    type Output = Machines;
}

/// Types on the console of a node and returns what it prints. The member must manage the node and have the console
/// open: a [`Request::Run`] of the action `console` opens it and keeps it open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Console(pub ConsoleAsk);

impl Call for Console {
    type Output = ConsoleText;
}

/// Returns what this member has recorded of the console of a node. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLog {
    /// The node.
    pub node: NodeName,
    /// Only lines since then, in RFC 3339; all if omitted.
    #[serde(default)]
    pub since: String,
    /// How many lines, the latest ones.
    pub last: usize,
}

impl Call for ConsoleLog {
    type Output = crate::ConsoleLog;
}
