//! The action that a command runs.

use collective_api::{ActionSummary, JobAction, JobSpec, Request, only_read};

use crate::context::{Context, Failure};
use crate::permissions::check_permission;

/// An action with its arguments, and the nodes for it.
#[derive(Clone, Debug)]
pub(crate) struct ActionCall {
    pub(crate) nodes: String,
    pub(crate) action: String,
    pub(crate) arguments: Vec<String>,
}

impl ActionCall {
    /// Creates a call for the nodes of a noderange.
    pub(crate) fn new(nodes: &str, action: &str, arguments: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let arguments = arguments.into_iter().map(Into::into).collect();
        Self { nodes: nodes.to_owned(), action: action.to_owned(), arguments }
    }

    /// Returns it as the operation of a job.
    pub(crate) fn to_job(&self) -> JobSpec {
        let run = JobAction { action: self.action.clone(), arguments: self.arguments.clone() };
        JobSpec { nodes: self.nodes.clone(), run: Some(run), ..JobSpec::default() }
    }

    /// Fails if the user lacks the right for it.
    pub(crate) fn check_rights(&self, cx: &mut Context<'_, '_>) -> Result<(), Failure> {
        check_permission(cx, Request::run(&self.nodes, &self.action, self.arguments.clone()))
    }

    /// Returns the action with its arguments.
    pub(super) fn words(&self) -> String {
        [std::slice::from_ref(&self.action), &self.arguments].concat().join(" ")
    }

    /// Returns whether the call changes nodes; `None` if its action is unknown.
    pub(super) fn changes(&self, known: &[ActionSummary]) -> Option<bool> {
        let known = known.iter().find(|known| known.action == self.action);
        known.map(|known| known.changes && !only_read(&known.reads, &self.arguments))
    }
}
