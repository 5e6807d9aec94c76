//! Simulates the bulk commands backup, removal and restore, and tracks which acknowledged writes must survive them.

use std::sync::Arc;

use collective_api::{ErrorCode, Refusal, Refused, Request, Response, call};
use collective_backup::{Backup, BackupOptions, restore_sites, save};
use collective_nodes::noderange;
use collective_types::name::NodeName;

use crate::outcome::Outcome;
use crate::runner::run::Run;
use crate::step::What;

/// The effects of these commands so far.
#[derive(Debug, Default)]
pub(crate) struct Rewrites {
    /// The last backup.
    backup: Option<Arc<Backup>>,
    rewritten: Vec<Rewritten>,
}

/// Nodes that a command removed or restored.
#[derive(Debug)]
struct Rewritten {
    /// The names of the nodes; `None` means all nodes.
    nodes: Option<Vec<String>>,
    /// When the command ended; `None` while it runs. A write requested before then may or may not be overwritten.
    until: Option<u64>,
    /// The backup whose contents the nodes now have, if the restore is known to be complete.
    backup: Option<Arc<Backup>>,
}

impl Rewritten {
    fn concerns(&self, node: &NodeName) -> bool {
        self.nodes.as_ref().is_none_or(|nodes| nodes.iter().any(|name| name == node.as_str()))
    }
}

impl Rewrites {
    /// Returns the time from which a write must be present, given when it was requested and acknowledged. Returns
    /// `None` if a removal or a restore may have overwritten it.
    pub(crate) fn counts_since(
        &self,
        (node, key, value): (&NodeName, &str, &str),
        asked: u64,
        acknowledged: u64,
    ) -> Option<u64> {
        let came_later = |it: &&Rewritten| it.concerns(node) && it.until.is_none_or(|until| asked <= until);
        match self.rewritten.iter().rev().find(came_later) {
            Some(Rewritten { backup, until, .. }) if backup.as_ref()?.has(node, key, value) => *until,
            Some(_) => None,
            None => Some(acknowledged),
        }
    }

    /// Returns whether a node was ever removed or restored.
    pub(crate) fn have_touched(&self, node: &NodeName) -> bool {
        self.rewritten.iter().any(|it| it.concerns(node))
    }
}

/// One running command. It sends one request after the other, and each may depend on the answers to the earlier ones.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    what: What,
    /// The backup that the command restores or has saved.
    backup: Option<Arc<Backup>>,
    /// The index of its entry in [`Rewrites`]. Several commands may run at once.
    entry: usize,
    pub(crate) answers: Vec<Response>,
}

/// The next step of a command.
#[derive(Debug)]
pub(crate) enum Next {
    Ask(Request),
    Over(Outcome),
}

impl Command {
    /// Starts the command that a step asks for; returns `None` if the step is not one of these commands.
    pub(crate) fn begin(what: &What, run: &mut Run) -> Option<Self> {
        let nodes = match what {
            What::Backup { .. } => None,
            What::Remove { nodes } => Some(Some(nodes)),
            What::Restore { nodes, .. } => Some(nodes.as_ref()),
            _ => return None,
        };
        let entry = run.rewrites.rewritten.len();
        if let Some(nodes) = nodes {
            let names = |nodes: &String| noderange::expand_names(&noderange::parse(nodes).ok()?).ok();
            // Any other name may be that of a group, which can contain any node.
            let is_node = |name: &String| NodeName::new(name).is_ok_and(|node| run.known_nodes.contains(&node));
            let nodes = nodes.and_then(names).filter(|names| names.iter().all(is_node));
            run.rewrites.rewritten.push(Rewritten { nodes, until: None, backup: None });
        }
        let backup = if matches!(what, What::Restore { .. }) { run.rewrites.backup.clone() } else { None };
        if let (What::Restore { sites: true, .. }, Some(backup), Some(roster)) = (what, &backup, &run.last_roster) {
            let sites = backup.sites();
            for site in sites.iter().filter(|site| roster.sites().get(&site.name).is_none()) {
                run.waiting.on_restored(site, roster.version);
            }
        }
        Some(Self { what: what.clone(), backup, entry, answers: Vec::new() })
    }

    /// Returns the command's next request, or its outcome, given the answers so far.
    ///
    /// The command runs from its beginning each time, so it never has to block while it waits for an answer.
    pub(crate) fn next(&mut self) -> Next {
        let (mut answers, mut question) = (self.answers.iter(), None);
        let mut ask = |request: &Request, _| match answers.next() {
            Some(Response::Error(refused)) => Err(refused.error.clone()),
            Some(answer) => Ok(answer.clone()),
            None => {
                question.get_or_insert_with(|| request.clone());
                Err(Refusal::new(ErrorCode::Unreachable, "not answered yet", ""))
            }
        };
        let ended = match &self.what {
            What::Backup { secrets } => {
                save(&mut ask, BackupOptions { keys: *secrets, stale: false }).and_then(|(_, archive)| {
                    let bad = |what| Refusal::new(ErrorCode::BadData, what, "");
                    Backup::read(&archive).map(|backup| self.backup = Some(Arc::new(backup))).map_err(bad)
                })
            }
            What::Remove { nodes } => ask(
                &Request::RemoveNodes(call::RemoveNodes { nodes: nodes.clone(), dry_run: false, yes: true }),
                Default::default(),
            )
            .map(drop),
            What::Restore { nodes, sites } => match &self.backup {
                Some(backup) => backup.import(nodes.as_deref()).and_then(|import| {
                    if *sites {
                        ask(&restore_sites(&backup.sites(), false).into(), Default::default())?;
                    }
                    ask(&import.into(), Default::default()).map(drop)
                }),
                None => Err(Refusal::new(ErrorCode::NotFound, "there is no backup", "")),
            },
            _ => Ok(()),
        };
        match (question, ended) {
            (Some(request), _) => Next::Ask(request),
            (None, Ok(())) => Next::Over(Outcome::Done),
            (None, Err(error)) => Next::Over(Outcome::of(&Response::Error(Refused { error }))),
        }
    }

    /// Records the outcome of the command.
    pub(crate) fn end(self, outcome: &Outcome, time: u64, run: &mut Run) {
        let is_done = *outcome == Outcome::Done;
        if let What::Backup { .. } = self.what {
            if is_done {
                run.rewrites.backup = self.backup;
                run.count("backup");
            }
            return;
        }
        let rewritten = &mut run.rewrites.rewritten[self.entry];
        rewritten.until = Some(time);
        if !is_done {
            if matches!(outcome, Outcome::Refused(_)) {
                rewritten.nodes = Some(Vec::new());
            }
            return;
        }
        rewritten.backup = self.backup;
        if let What::Restore { .. } = self.what {
            run.count("restored");
        }
    }
}
