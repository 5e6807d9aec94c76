//! What the sender of a request has confirmed, and whether it can be asked for more.

use std::collections::BTreeSet;

/// The answers that come with a request. The default is a sender that knows nothing about questions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// Who would answer a question.
    pub audience: Audience,
    /// Whether `--yes` was given.
    pub yes: bool,
    /// Whether `--anyway` was given.
    pub anyway: bool,
    /// The number of nodes that `-m` allows.
    pub max_nodes: Option<usize>,
    /// The IDs of the accepted questions, and the names of the topics whose questions are all accepted.
    pub accepted: BTreeSet<String>,
}

/// Who would answer a question.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience {
    /// A program that has not announced that it answers questions.
    #[default]
    Unannounced,
    /// A client that knows questions, but has nobody to ask.
    Script,
    /// A user.
    User,
}

impl Answers {
    /// Reads the value of the header `collective-answers`, which is a list of words with commas between them.
    pub fn from_header(value: &str) -> Self {
        let mut answers = Self { audience: Audience::Script, ..Self::default() };
        for word in value.split(',').map(str::trim) {
            match word {
                "" | "script" => {}
                "user" => answers.audience = Audience::User,
                "yes" => answers.yes = true,
                "anyway" => answers.anyway = true,
                _ => match word.strip_prefix("max-nodes=") {
                    // A limit that cannot be read must not allow more than its sender meant.
                    Some(limit) => answers.max_nodes = Some(limit.parse().unwrap_or(0)),
                    None => drop(answers.accepted.insert(word.to_owned())),
                },
            }
        }
        answers
    }

    /// Returns the value of that header; none if the sender does not announce itself.
    pub fn to_header(&self) -> Option<String> {
        let audience = match self.audience {
            Audience::Unannounced => return None,
            Audience::Script => "script",
            Audience::User => "user",
        };
        let limit = self.max_nodes.map(|limit| format!("max-nodes={limit}"));
        let options = [Some(audience), self.yes.then_some("yes"), self.anyway.then_some("anyway"), limit.as_deref()];
        let words: Vec<_> = options.into_iter().flatten().chain(self.accepted.iter().map(String::as_str)).collect();
        Some(words.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_has_the_answers_that_it_was_made_from() {
        for header in ["script", "user, yes", "script, anyway, max-nodes=12, 0a1b, exclusion"] {
            assert_eq!(Answers::from_header(header).to_header().as_deref(), Some(header));
        }
        assert_eq!(Answers::default().to_header(), None);
    }

    #[test]
    fn an_unreadable_limit_allows_no_node() {
        assert_eq!(Answers::from_header("max-nodes=ten").max_nodes, Some(0));
    }

    #[test]
    fn each_word_gives_only_its_own_answer() {
        let script = || Answers { audience: Audience::Script, ..Answers::default() };
        for (header, answers) in [
            ("", script()),
            ("user", Answers { audience: Audience::User, ..script() }),
            ("yes", Answers { yes: true, ..script() }),
            ("anyway", Answers { anyway: true, ..script() }),
            ("max-nodes=3", Answers { max_nodes: Some(3), ..script() }),
            ("yes-please", Answers { accepted: BTreeSet::from(["yes-please".to_owned()]), ..script() }),
        ] {
            assert_eq!(Answers::from_header(header), answers, "{header}");
        }
    }
}
