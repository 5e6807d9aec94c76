//! Carries the questions about a typed noderange over to a change that no longer contains it.
//!
//! Many commands expand their noderange first, so the member sees only names in the change. The member is therefore
//! asked about each typed noderange when it is first sent, and its question is put just before the change.

use collective_api::{ErrorCode, Named, Question, Request, Topic, call, settle};
use collective_client::ClientError;
use collective_nodes::noderange::exclusions::{may_exclude, may_exclude_by_attribute};
use collective_types::count::count;

use super::{ADVANCE_TIMEOUT, ANSWER_TIMEOUT, Context, Failure};

impl Context<'_, '_> {
    /// Checks the typed noderange of a request that is about to be sent, and settles the doubts before a change.
    pub(super) fn review_selection(&mut self, request: &Request) -> Result<(), Failure> {
        // The plan of such a write has the question, unless the command has set `yes` for other reasons.
        let is_planned = matches!(request.named(), Named::Range(_)) && (self.answers.yes || !request.has_yes());
        if let Some(noderange) = request.noderange().filter(|noderange| self.is_typed(noderange)) {
            if is_planned && request.is_write() {
                return Ok(());
            }
            if !self.checked.contains_key(noderange) {
                self.check_exclusions(noderange, request.previewed().is_write())?;
            }
        }

        // Only the command that runs an action knows whether that changes nodes, so it asks by itself.
        let runs_action =
            matches!(request, Request::SubmitJob(call::SubmitJob { job, .. }) if job.deploy.is_none() && !job.boot);
        if self.has_doubts() && request.is_change() && !request.is_dry_run() && !runs_action {
            self.confirm_change(|_| Ok(None))?;
        }
        Ok(())
    }

    fn is_typed(&self, noderange: &str) -> bool {
        self.typed.iter().any(|word| word == noderange || word.split_once('=').is_some_and(|it| it.1 == noderange))
    }

    /// Fails if the member would refuse a change of this noderange even with `--yes`. A command that expands the
    /// noderange itself must call this.
    pub(crate) fn guard_change(&mut self, noderange: &str) -> Result<(), Failure> {
        if may_exclude_by_attribute(noderange) {
            self.check_exclusions(noderange, true)?;
        }
        Ok(())
    }

    /// Prints the notes and warnings about a noderange, and returns the questions that a change of it would raise.
    pub(crate) fn check_exclusions(&mut self, noderange: &str, for_change: bool) -> Result<Vec<Question>, Failure> {
        let done = match self.call(call::CheckExclusions { nodes: noderange.to_owned(), for_change }, ADVANCE_TIMEOUT) {
            // The request itself reports the error, or does not depend on the check.
            Err(Failure::Refused(refusal))
                if self.is_relayed() || (refusal.code != ErrorCode::Unreachable && !may_exclude(noderange)) =>
            {
                collective_api::Done::default()
            }
            done => done?,
        };
        for note in done.notes {
            self.note(&note)?;
            self.printed.insert(note);
        }
        self.checked.insert(noderange.to_owned(), !done.questions.is_empty());
        Ok(done.questions)
    }

    /// Returns whether a typed noderange has a question that is not settled.
    pub(crate) fn has_doubts(&self) -> bool {
        self.is_open(Topic::Exclusion) && self.checked.values().any(|has_questions| *has_questions)
    }

    /// Returns whether the member is too old to raise the questions that this command would have to put.
    pub(crate) fn lacks_questions(&mut self) -> Result<bool, Failure> {
        Ok(!self.answers.yes && self.call_in_advance(call::Capabilities)?.is_some_and(|member| !member.questions))
    }

    /// Fails unless the questions about a change that the command plans itself are accepted, together with those about
    /// the typed noderanges. `plan` is called again after each answer.
    pub(crate) fn confirm_change<Questions: IntoIterator<Item = Question>>(
        &mut self,
        mut plan: impl FnMut(&mut Self) -> Result<Questions, Failure>,
    ) -> Result<(), Failure> {
        if self.lacks_questions()? {
            return Err(ClientError::AsksNothing.into());
        }

        let mut doubted = self.checked.clone();
        doubted.retain(|_, has_questions| *has_questions && self.has_doubts());
        self.until_settled(|cx| {
            let mut questions = Vec::from_iter(plan(cx)?);
            for noderange in doubted.keys() {
                questions.extend(cx.check_exclusions(noderange, false)?);
            }
            Ok(settle(&cx.answers, questions)?)
        })?;

        // The change itself may alter what the noderange selects.
        if !doubted.is_empty() {
            self.accept(&[Topic::Exclusion]);
        }
        Ok(())
    }

    /// Returns the question about a noderange that selects more nodes than `-m` allows.
    pub(crate) fn node_limit(&mut self, noderange: &str) -> Result<Option<Question>, Failure> {
        if self.answers.max_nodes.is_none() {
            return Ok(None);
        }
        let found = self.call(call::Expand { expression: noderange.to_owned(), stale: false }, ANSWER_TIMEOUT)?;
        let counted = format!("{noderange} selects {}", count(found.nodes.len(), "node"));
        let question = Question::over_limit(&self.answers, found.nodes.len(), counted);
        Ok(question.map(|question| question.covering(&(found.nodes, found.named_at))))
    }
}
