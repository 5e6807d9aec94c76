//! The options that all commands share which run an action.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use collective_api::JobSpec;
use collective_api::operation::DeployMode;

use super::action_call::ActionCall;
use super::job;
use super::preview::Preview;
use super::rollout::{AtOnce, RolloutOptions};
use crate::options::duration;
use crate::text::Text;

/// How an action is run on many nodes.
#[derive(Debug, Default, Args)]
pub(crate) struct RunOptions {
    /// Ask for confirmation if more than N nodes would be affected
    #[arg(short, long, value_name = "N")]
    pub(crate) maxnodes: Option<usize>,
    /// Skip all confirmations, even for more than 500 nodes
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Show the affected nodes with their locations, power states and reservations, without running anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Proceed even if nodes are reserved or another action is changing them
    #[arg(long)]
    pub(crate) anyway: bool,
    /// Run on at most N nodes at a time, or on a share such as 10%
    #[arg(long, value_name = "N", value_parser = AtOnce::parse)]
    pub(super) at_once: Option<AtOnce>,
    /// Wait this long between batches of --at-once nodes, such as 2s
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(super) every: Option<Duration>,
    /// Combine identical output from several nodes
    #[arg(short, long)]
    pub(crate) fold: bool,
    /// The command's own limit on the nodes at a time, beside `--at-once`.
    #[arg(skip)]
    pub(crate) count: Option<NonZeroUsize>,
    /// Whether the action's exit status is the health of the node: 0 OK, 1 warning, 2 critical, 3 unknown.
    #[arg(skip)]
    pub(crate) is_verdict: bool,
    /// The action that precedes the one which the user confirms.
    #[arg(skip)]
    pub(super) after: Option<ActionCall>,
    /// The line that says what is at stake, such as a reboot. The command then asks even for one node.
    #[arg(skip)]
    pub(crate) warning: Option<String>,
    /// The deployment whose disks the summary names. The command then asks even for one node.
    #[arg(skip)]
    pub(crate) erases: Option<DeployMode>,
    #[arg(skip)]
    pub(super) rollout: RolloutOptions,
    /// The operation of the command's job, if that is not just the action which the user confirms.
    #[arg(skip)]
    pub(crate) operation: Option<JobSpec>,
}

impl RunOptions {
    /// Adds the options of a command that can be rolled out.
    pub(crate) fn with_rollout(self, rollout: RolloutOptions) -> Self {
        Self { rollout, ..self }
    }

    pub(crate) const fn is_paced(&self) -> bool {
        self.at_once.is_some() || self.count.is_some() || self.every.is_some()
    }

    /// Returns how many nodes a user may change without confirming a summary.
    pub(crate) fn nodes_unasked(&self) -> usize {
        self.maxnodes.unwrap_or(usize::from(self.warning.is_none() && self.erases.is_none()))
    }

    /// Returns what the user sees before the prompt, or in a dry run.
    pub(super) fn describe(&self, order: &ActionCall, preview: &Preview) -> String {
        let mut text = Text::default();
        if let Some(pace) = job::pace_of(&self.job_of(order), preview.nodes.len()) {
            text.line(format!("  pace      {pace}"));
        }
        for (option, action) in self.rollout.actions() {
            text.line(format!("  {option:<9} {}", action.words()));
        }
        if let Some(warning) = &self.warning {
            text.line(warning);
        }
        if let Some(disks) = &preview.erased_disks {
            text.line(disks);
        }
        preview.text(&self.words_for(order)) + &text.finish()
    }

    /// Names the action that comes first, for the prompt.
    pub(crate) fn preceded_by(self, after: Option<ActionCall>) -> Self {
        Self { after, ..self }
    }

    /// Returns the description of a call for the confirmation prompt.
    pub(super) fn words_for(&self, order: &ActionCall) -> String {
        self.after.iter().chain([order]).map(ActionCall::words).collect::<Vec<_>>().join(" and then ")
    }
}
