//! The questions that come before a change.
//!
//! A plan raises [`Question`]s, and [`settle`] refuses it while one is open. The refusal carries them, so the client
//! shows them, and repeats the request with their IDs among its [`Answers`]. The table in `topics.rs` decides who is
//! asked, and which option answers in advance.

mod topics;

use std::fmt::Display;

use aws_lc_rs::digest::{SHA256, digest};
use collective_types::confirmation::Answers;
use data_encoding::HEXLOWER;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::topics::{AcceptedBy, Rule, Terminal, Topic, Unattended};
use crate::{ErrorCode, Note, Notes, Refusal};

/// The maximum number of nodes that one command changes without a confirmation.
pub const NODES_UNASKED_MAX: usize = 500;
/// The environment variable that accepts a mistyped exclusion. Confluent's commands lack `--yes`.
pub const ACCEPT_EXCLUSIONS: &str = "COLLECTIVE_ACCEPT_EXCLUSIONS";
/// The length of an ID in bytes.
const ID_BYTES: usize = 8;

/// Something that the user must accept before a change is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Question {
    /// A digest of what is shown, and of the nodes that it is about. If those change, an answer no longer counts.
    pub id: String,
    /// What it is about, which decides who is asked.
    pub topic: Topic,
    /// What is at stake, to be shown before the question.
    pub lines: Vec<Note>,
    /// The question itself.
    pub text: String,
    /// The error message for a client that cannot ask.
    pub message: String,
    /// The hint of that error, for the command line.
    pub hint: String,
}

impl Question {
    /// Creates the question whether to continue after `message`.
    pub fn new(topic: Topic, message: impl Into<String>) -> Self {
        let message = message.into();
        let (text, hint) = (format!("{message}. Continue?"), topic.rule().hint.to_owned());
        Self { id: String::new(), topic, lines: Vec::new(), text, message, hint }.covering(&())
    }

    /// Sets another text for the question.
    #[must_use]
    pub fn asking(self, text: impl Into<String>) -> Self {
        Self { text: text.into(), ..self }.covering(&())
    }

    /// Sets the lines.
    #[must_use]
    pub fn showing(self, lines: impl IntoIterator<Item = impl Into<Note>>) -> Self {
        Self { lines: lines.into_iter().map(Into::into).collect(), ..self }.covering(&())
    }

    /// Makes the ID depend on what is shown, and on details that are too many to show, such as the names of all nodes.
    #[must_use]
    pub fn covering(self, details: &impl Serialize) -> Self {
        let covered = (&self.id, self.topic, &self.lines, &self.text, details);
        let json = serde_json::to_vec(&covered).expect("the details are lists, texts and numbers");
        Self { id: HEXLOWER.encode(&digest(&SHA256, &json).as_ref()[..ID_BYTES]), ..self }
    }

    /// Returns the question whether to continue despite the warnings among these notes; none without warnings.
    pub fn about_warnings(topic: Topic, notes: &Notes) -> Option<Self> {
        let message = format!("nothing was changed: {}", notes.warnings().next()?.sentence());
        Some(Self::new(topic, message).showing(notes.warnings()).asking("Continue?"))
    }

    /// Returns the question about more nodes than `-m` allows. `counted` names their number.
    pub fn over_limit(answers: &Answers, nodes: usize, counted: impl Display) -> Option<Self> {
        let limit = answers.max_nodes.filter(|limit| nodes > *limit)?;
        Some(Self::new(Topic::NodeLimit, format!("{counted}, which exceeds the limit of {limit} set by -m")))
    }

    /// Returns the question about more than [`NODES_UNASKED_MAX`] nodes. `effect` continues "this would".
    pub fn about_many(nodes: usize, effect: impl Display) -> Option<Self> {
        (nodes > NODES_UNASKED_MAX).then(|| Self::new(Topic::ManyNodes, format!("this would {effect} {nodes} nodes")))
    }

    /// Returns whether a sender with these answers cannot go on without accepting it.
    pub fn is_open(&self, answers: &Answers) -> bool {
        self.topic.is_open(answers) && !answers.accepted.contains(&self.id)
    }

    /// Returns the error for a client that cannot ask it.
    pub fn refusal(&self) -> Refusal {
        let needs_flag = self.topic.rule().terminal != Terminal::Asks;
        Refusal { needs_flag, ..Refusal::new(ErrorCode::NeedsForce, &self.message, &self.hint) }
    }
}

/// Lets a change go on unless one of its questions is open.
///
/// # Errors
/// The refusal of the first open question in the order of the topics. It carries all that are open.
pub fn settle(answers: &Answers, questions: impl IntoIterator<Item = Question>) -> Result<(), Refusal> {
    let mut open: Vec<_> = questions.into_iter().filter(|question| question.is_open(answers)).collect();
    open.sort_by_key(|question| question.topic);
    let Some(refusal) = open.first().map(Question::refusal) else { return Ok(()) };
    Err(Refusal { questions: open, ..refusal })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_topics(header: Option<&str>, questions: &[Question]) -> Vec<Topic> {
        let answers = header.map(Answers::from_header).unwrap_or_default();
        let refusal = settle(&answers, questions.to_vec()).err();
        refusal.into_iter().flat_map(|refusal| refusal.questions).map(|question| question.topic).collect()
    }

    #[test]
    fn the_sender_and_its_options_decide_which_questions_are_open() {
        use Topic::{Exclusion, LostSite, ManyNodes, PlainSecret, SideEffect};

        let questions = [LostSite, ManyNodes, PlainSecret, Exclusion, SideEffect].map(|it| Question::new(it, "a"));
        for (header, open) in [
            (None, &[Exclusion, PlainSecret, ManyNodes][..]),
            (Some("script"), &[Exclusion, PlainSecret, ManyNodes, LostSite]),
            (Some("user"), &[SideEffect, Exclusion, PlainSecret, ManyNodes, LostSite]),
            (Some("user, yes"), &[PlainSecret]),
            (Some("script, anyway, max-nodes=900"), &[Exclusion, LostSite]),
            (Some("script, exclusion, lost-site"), &[PlainSecret, ManyNodes]),
        ] {
            assert_eq!(open_topics(header, &questions), open, "{header:?}");
        }
    }

    #[test]
    fn an_answer_counts_only_for_what_was_shown() {
        let ask = |line: &str, nodes: &[&str]| {
            Question::new(Topic::GroupNodes, "a").showing([line]).asking("b?").covering(&nodes)
        };
        let header = format!("user, {}", ask("c", &["n1"]).id);
        assert_eq!(open_topics(Some(&header), &[ask("c", &["n1"])]), []);
        assert_eq!(open_topics(Some(&header), &[ask("d", &["n1"]), ask("c", &["n2"])]), [Topic::GroupNodes; 2]);
    }

    #[test]
    fn a_question_of_a_later_release_can_be_shown() {
        let mut json = serde_json::json!(Question::new(Topic::Site, "a"));
        json["topic"] = "of-a-later-release".into();
        let question: Question = serde_json::from_value(json).expect("a question");
        assert_eq!((question.topic, question.topic.rule().terminal), (Topic::Unknown, Terminal::Asks));
    }
}
