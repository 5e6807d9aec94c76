//! Stops a plan while one of its questions is open.

use std::sync::Arc;

use collective_api::{Answers, Notes, Question, Refusal, Request, Topic, settle};
use collective_db::Values;
use collective_types::name::NodeName;

use crate::planner::Planner;
use crate::plans::PlannedWrite;

/// What decides which questions of a request are open. It outlives the request, which its plan consumes.
pub(crate) struct Confirmed {
    answers: Arc<Answers>,
    dry_run: bool,
    /// Whether the warnings of the plan are a question.
    asks_about_warnings: bool,
}

impl Planner {
    /// Returns the answers of the sender. A member that sends a request itself has none.
    pub(crate) fn answers(&self) -> Arc<Answers> {
        self.requester.as_ref().and_then(|by| by.answers.clone()).unwrap_or_default()
    }

    /// Returns what the sender has confirmed, in its headers or in the request.
    pub(crate) fn confirmed(&self, request: &Request) -> Confirmed {
        let mut answers = self.answers();
        if request.previewed().has_yes() && !answers.yes {
            Arc::make_mut(&mut answers).yes = true;
        }
        let asks_about_warnings =
            Topic::SideEffect.is_open(&answers) && Topic::SideEffect.is_raised_by(request.previewed().kind());
        Confirmed { answers, dry_run: request.is_dry_run(), asks_about_warnings }
    }
}

impl Confirmed {
    /// Refuses a change that has open questions. A dry run is not refused, and gets them for its response.
    pub(crate) fn settle(&self, questions: impl IntoIterator<Item = Question>) -> Result<Vec<Question>, Refusal> {
        match settle(&self.answers, questions) {
            Err(refusal) if self.dry_run => Ok(refusal.questions),
            outcome => outcome.map(|()| Vec::new()),
        }
    }

    /// Like [`Self::settle`], for the questions of a reviewed plan and the one about its warnings.
    pub(crate) fn settle_plan(&self, plan: &mut PlannedWrite) -> Result<Vec<Question>, Refusal> {
        let mut questions = std::mem::take(&mut plan.questions);
        if self.asks_about_warnings {
            // A warning that has a question of its own may have been accepted with that.
            let is_shown = |warning| questions.iter().any(|question| question.lines.contains(warning));
            let others: Notes = plan.notes.warnings().filter(|warning| !is_shown(warning)).collect();
            questions.extend(Question::about_warnings(Topic::SideEffect, &others));
        }
        self.settle(questions)
    }
}

/// Makes an answer count only while the names mean the same nodes.
pub(crate) fn about_nodes(question: Question, values: &Values, nodes: &[NodeName]) -> Question {
    question.covering(&(nodes, values.named_at(nodes).map(|time| time.0)))
}
