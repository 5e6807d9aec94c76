//! The JSON formats of actions and their results.

use std::collections::BTreeMap;
use std::path::PathBuf;

use collective_types::name::{MemberName, NodeName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{ActionsSchema, RunSchema, RunSoFarSchema, TOKEN_WITHOUT_QUORUM};
use crate::{Refusal, Sources};

/// The results of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ran {
    /// `collective.run/1`.
    pub schema: RunSchema,
    /// One result for each node.
    pub results: Vec<ActionResult>,
}

/// The results that an action has so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunSoFar {
    /// `collective.run-so-far/1`.
    pub schema: RunSoFarSchema,
    /// The results, in the order in which they came.
    pub results: Vec<ActionResult>,
    /// How many results are still to come. One response has about a megabyte of output at most.
    pub left: usize,
}

/// The result of an action on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionResult {
    /// The node.
    pub node: NodeName,
    /// The member that ran it.
    pub manager: Option<MemberName>,
    /// The fencing token it ran under; [`TOKEN_WITHOUT_QUORUM`] if a member without quorum ran a read-only action
    /// itself.
    pub token: Option<String>,
    /// The command's exit status; none when it did not run or was killed.
    pub status: Option<i32>,
    /// Its output lines from both streams, in the order in which they arrived.
    pub output: Vec<String>,
    /// The indices of the output lines that came from standard error, counted from 0, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stderr: Vec<usize>,
    /// Why it did not run or was killed.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub error: Option<Refusal>,
}

impl ActionResult {
    /// Creates a result without status and output.
    pub fn new(node: NodeName, manager: Option<MemberName>) -> Self {
        Self { node, manager, token: None, status: None, output: Vec::new(), stderr: Vec::new(), error: None }
    }

    /// Creates the result of an action that did not run, or whose end is not known.
    pub fn not_run(node: NodeName, manager: Option<MemberName>, error: Refusal) -> Self {
        Self { error: Some(error), ..Self::new(node, manager) }
    }

    /// Returns whether a member without quorum queried the node, using attributes that may be stale.
    pub fn is_without_quorum(&self) -> bool {
        self.token.as_deref() == Some(TOKEN_WITHOUT_QUORUM)
    }

    /// Returns the lines that came from standard output, or those from standard error.
    pub fn lines(&self, on_stderr: bool) -> impl Iterator<Item = &str> {
        let lines = self.output.iter().enumerate();
        let of_stream = lines.filter(move |(at, _)| self.stderr.binary_search(at).is_ok() == on_stderr);
        // Machines often end the lines of their output with both CR and LF.
        of_stream.flat_map(|(_, lines)| lines.split('\n')).map(|line| line.trim_end_matches('\r'))
    }

    /// Joins adjacent lines of standard output into one element each, which takes far less memory for short lines.
    /// Only [`Self::lines`] reads such a result correctly.
    pub fn pack(&mut self) {
        let (lines, stderr) = (std::mem::take(&mut self.output), std::mem::take(&mut self.stderr));
        let mut is_open = false;
        for (at, line) in lines.iter().enumerate() {
            let is_stderr = stderr.binary_search(&at).is_ok();
            match self.output.last_mut() {
                Some(packed) if is_open && !is_stderr => packed.extend(["\n", line]),
                _ => {
                    self.stderr.extend(is_stderr.then_some(self.output.len()));
                    self.output.push(line.clone());
                }
            }
            is_open = !is_stderr;
        }
        self.output.iter_mut().for_each(String::shrink_to_fit);
    }
}

/// The actions that a member offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Actions {
    /// `collective.actions/1`.
    pub schema: ActionsSchema,
    /// The actions.
    pub actions: Vec<ActionSummary>,
    /// What is wrong with other files in the directory of actions.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The directory of the member's hooks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hooks_dir: Option<PathBuf>,
    /// The scripts of the hooks that all members share, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared_hooks: BTreeMap<String, String>,
    /// The member's own files, and the shipped actions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<Box<Sources>>,
}

/// One action that a member offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ActionSummary {
    /// Its name.
    pub action: String,
    /// What it does.
    pub description: String,
    /// Whether it may change the machine.
    pub changes: bool,
    /// The first arguments with which it changes nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<String>,
    /// How often each manager repeats it on its nodes, in milliseconds; none if only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor_ms: Option<u64>,
    /// Whether it can be a monitor: without arguments it runs, and only reads.
    #[serde(default)]
    pub may_monitor: bool,
    /// The age of the oldest poll among this member's nodes, in milliseconds; none if it monitors no node here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub looked_ms: Option<u64>,
    /// The text of the shared definition, unless a local file overrides it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
}

/// Returns whether an action is read-only with these arguments. `reads` lists its read-only first arguments.
pub fn only_read(reads: &[String], arguments: &[String]) -> bool {
    let first = arguments.first().map_or("", String::as_str);
    // A program may skip an empty argument, and take the next one as its command.
    reads.iter().any(|word| word == first) && (!first.is_empty() || arguments.iter().all(String::is_empty))
}
