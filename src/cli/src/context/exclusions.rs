//! Reports the exclusions of a typed noderange that match no node, and stops a change if one is a likely slip.
//!
//! The warnings are printed as soon as the noderange is first sent. The question, or for a script the refusal, comes
//! just before the change, so that any prompt of the command itself can take its place. The daemon refuses such a
//! change too, but it sees only names if the command has expanded the noderange.

use std::collections::BTreeSet;

use collective_api::{
    ACCEPT_EXCLUSIONS, ErrorCode, Level, Note, Refusal, Request, Subject, call, refuse_mistyped_exclusion,
};
use collective_nodes::noderange::exclusions::{may_exclude, may_exclude_by_attribute};
use collective_nodes::noderange::with_dashes;
use collective_types::count::count;

use super::{ADVANCE_TIMEOUT, Context, Failure, is_interactive};
use crate::render::shortened;
use crate::text::shown;

/// What a command knows about the exclusions in its noderanges.
#[derive(Default)]
pub(super) struct Exclusions {
    /// The noderanges that were checked.
    checked: BTreeSet<String>,
    /// The warnings about likely slips.
    slips: Vec<Slip>,
    /// The noderange whose nodes the user has seen and confirmed.
    confirmed: Option<String>,
}

#[derive(Clone)]
struct Slip {
    warning: Note,
    /// None if it does not select the present nodes, but those of a backup.
    noderange: Option<String>,
}

impl Context<'_, '_> {
    /// Checks the noderange of a request that is about to be sent, and asks about likely slips if it is a change.
    pub(super) fn review_exclusions(&mut self, request: &Request) -> Result<(), Failure> {
        if let Some(noderange) = request.noderange()
            && self.needs_check(request, noderange)
        {
            self.check_exclusions(noderange, request.previewed().is_write())?;
        }
        // Only the command that runs an action knows whether that changes nodes, so it asks by itself.
        let runs_action =
            matches!(request, Request::SubmitJob(call::SubmitJob { job, .. }) if job.deploy.is_none() && !job.boot);
        if request.is_change() && !request.is_dry_run() && !runs_action {
            self.confirm_exclusions()?;
        }
        Ok(())
    }

    /// Returns whether a noderange is on the command line, and must be checked before its request is sent.
    fn needs_check(&self, request: &Request, noderange: &str) -> bool {
        let is_typed =
            |word: &String| word == noderange || word.split_once('=').is_some_and(|(_, value)| value == noderange);
        if self.exclusions.checked.contains(noderange) || !self.typed.iter().any(is_typed) {
            return false;
        }
        // The daemon checks the dynamic groups of a write by itself, which is soon enough if nobody is asked.
        !request.is_write() || may_exclude(noderange) || self.may_ask_about_warnings()
    }

    /// Fails if the daemon would refuse a change of this noderange because of an exclusion. A command that expands the
    /// noderange itself must call this, because the daemon then sees only names.
    pub(crate) fn guard_change(&mut self, noderange: &str) -> Result<(), Failure> {
        if may_exclude_by_attribute(noderange) { self.check_exclusions(noderange, true) } else { Ok(()) }
    }

    /// Prints the notes and warnings about a noderange.
    pub(crate) fn check_exclusions(&mut self, noderange: &str, for_change: bool) -> Result<(), Failure> {
        match self.call(call::CheckExclusions { nodes: noderange.to_owned(), for_change }, ADVANCE_TIMEOUT) {
            Ok(done) => {
                for warning in done.warnings() {
                    self.exclusions
                        .slips
                        .push(Slip { warning: warning.clone(), noderange: Some(noderange.to_owned()) });
                }
                for note in done.notes {
                    self.note(&note)?;
                    self.printed.insert(note);
                }
            }
            // The request itself reports the error, or does not depend on the check.
            Err(Failure::Refused(refusal))
                if self.is_relayed() || (refusal.code != ErrorCode::Unreachable && !may_exclude(noderange)) => {}
            Err(failure) => return Err(failure),
        }
        self.exclusions.checked.insert(noderange.to_owned());
        Ok(())
    }

    /// Reports an unmatched exclusion that the command has found in other data than the daemon's.
    pub(crate) fn report_exclusion(&mut self, text: &str, is_likely_slip: bool) -> Result<(), Failure> {
        if !is_likely_slip {
            return self.note(text);
        }
        let warning = Note::warning(text).about(Subject::Exclusion);
        self.warn(&warning)?;
        self.exclusions.slips.push(Slip { warning, noderange: None });
        Ok(())
    }

    /// Returns whether a warning leads to a question. Scripts that were written for Confluent expect none.
    pub(crate) const fn may_ask_about_warnings(&self) -> bool {
        is_interactive(self) && !self.has_yes && !self.is_confluent
    }

    /// Returns whether likely slips are accepted in advance.
    fn has_accepted_in_advance(&self) -> bool {
        self.has_yes || self.environment.get(ACCEPT_EXCLUSIONS).is_some_and(|value| value == "1")
    }

    /// Returns whether the daemon may go on after a likely slip, because the user has accepted its warning.
    pub(super) fn accepts_exclusions(&self) -> bool {
        self.has_accepted_in_advance() || self.accepted.iter().any(|note| note.level == Level::Warning)
    }

    /// Returns whether [`Self::confirm_exclusions`] would ask or fail.
    pub(crate) fn has_unconfirmed_slip(&self) -> bool {
        self.unconfirmed_slip().is_some()
    }

    fn unconfirmed_slip(&self) -> Option<&Slip> {
        if self.has_accepted_in_advance() {
            return None;
        }
        self.exclusions.slips.iter().find(|slip| !self.is_accepted(&slip.warning))
    }

    /// Asks whether to go on despite a likely slip, unless the user has confirmed the command since the warning. Fails
    /// if nobody can be asked.
    pub(crate) fn confirm_exclusions(&mut self) -> Result<(), Failure> {
        let Some(slip) = self.unconfirmed_slip().cloned() else { return Ok(()) };
        if !self.may_ask_about_warnings() {
            return Ok(refuse_mistyped_exclusion([&slip.warning])?);
        }

        let is_confirmed = match &slip.noderange {
            Some(noderange) => self.confirm_selection(noderange)?,
            None => self.confirm("Continue?")?,
        };
        if is_confirmed {
            return Ok(());
        }
        // No caller may take this for a refusal of the daemon that another question can overcome.
        let refusal = Refusal::new(ErrorCode::NeedsForce, "nothing was changed", "correct the exclusion");
        Err(Refusal { needs_flag: true, ..refusal }.into())
    }

    /// Returns whether the user has confirmed the number and the names of the nodes of a noderange.
    pub(crate) fn is_selection_confirmed(&self, noderange: &str) -> bool {
        self.exclusions.confirmed.as_deref() == Some(noderange)
    }

    fn confirm_selection(&mut self, noderange: &str) -> Result<bool, Failure> {
        let request = call::Expand { expression: noderange.to_owned(), stale: false };
        // An undo may name removed nodes, and a member without quorum cannot list any.
        let Some(found) = self.call_in_advance(request)? else { return self.confirm("Continue?") };

        let (nodes, names) = (count(found.nodes.len(), "node"), shortened(&with_dashes(&found.folded)));
        let question = shown(&format!("{noderange} selects {nodes}: {names}. Continue?")).to_string();
        let is_confirmed = self.confirm_nodes(noderange, question)?;
        if is_confirmed {
            self.exclusions.confirmed = Some(noderange.to_owned());
        }
        Ok(is_confirmed)
    }
}
