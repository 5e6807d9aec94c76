//! Asks the user the questions of a plan, whether a member or a command has made it.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::iter::successors;

use clap::ArgMatches;
use collective_api::{ACCEPT_EXCLUSIONS, Audience, ErrorCode, Question, Refusal, Terminal, Topic, settle};

use super::{Context, Failure, refuse};
use crate::text::shown;

impl Context<'_, '_> {
    /// Takes the answers that the options of the command and the environment give in advance.
    pub(crate) fn answer_by_options(&mut self, words: &ArgMatches) {
        for words in successors(Some(words), |words| Some(words.subcommand()?.1)) {
            let is_set = |flag| matches!(words.try_get_one(flag), Ok(Some(true)));
            self.answers.yes |= is_set("yes");
            self.answers.anyway |= is_set("anyway");
            if let Ok(Some(limit)) = words.try_get_one("maxnodes") {
                self.answers.max_nodes = Some(*limit);
            }
        }
        if self.environment.get(ACCEPT_EXCLUSIONS).is_some_and(|value| value == "1") {
            self.accept(&[Topic::Exclusion]);
        }
        // A question that cannot be asked stops the command, but this one would not stop a script.
        if self.is_confluent {
            self.accept(&[Topic::SideEffect]);
        }
        self.command_path = successors(words.subcommand(), |it| it.1.subcommand()).map(|it| it.0.to_owned()).collect();
    }

    /// Repeats an attempt until it is no longer refused for open questions, and asks those in between. An answer counts
    /// only for what was shown, so a plan that has changed by then is asked about again.
    pub(super) fn until_settled<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut has_asked = false;
        loop {
            let questions = match attempt(self) {
                Err(Failure::Refused(refusal)) if !refusal.questions.is_empty() => refusal.questions,
                outcome => return outcome,
            };
            if has_asked {
                writeln!(self.io.stderr, "The selection changed while waiting for confirmation.")?;
            }

            self.show(&questions)?;
            if let Some(question) = questions.iter().find(|question| !self.can_ask(question.topic)) {
                return Err(self.refusal_of(question).into());
            }
            let last = questions.last().expect("there are questions");
            if !self.prompt(&last.text)? {
                return Err(refuse(ErrorCode::NeedsForce, "nothing was changed", self.refusal_of(last).hint));
            }
            self.answers.accepted.extend(questions.into_iter().map(|question| question.id));
            has_asked = true;
        }
    }

    /// Fails unless the question about a plan that the command has made itself is accepted.
    pub(crate) fn confirm(&mut self, question: &Question) -> Result<(), Failure> {
        self.until_settled(|cx| Ok(settle(&cx.answers, [question.clone()])?))
    }

    /// Returns whether the user wants the optional part of a change that a question offers.
    pub(crate) fn offer(&mut self, question: &Question) -> Result<bool, Failure> {
        self.show(std::slice::from_ref(question))?;
        Ok(self.can_ask(question.topic) && self.prompt(&question.text)?)
    }

    /// Returns whether a question of this topic would need an answer. If not, a command need not prepare it.
    pub(crate) fn is_open(&self, topic: Topic) -> bool {
        topic.is_open(&self.answers)
    }

    /// Returns whether this very question has been accepted.
    pub(crate) fn is_answered(&self, question: &Question) -> bool {
        !question.is_open(&self.answers)
    }

    /// Accepts the questions of these topics for the rest of the command.
    pub(crate) fn accept(&mut self, topics: &[Topic]) {
        topics.iter().for_each(|topic| topic.accept(&mut self.answers));
    }

    /// Reads further answers from the terminal itself, because stdin has other input.
    pub(crate) const fn answer_on_terminal(&mut self) {
        self.reads_terminal = true;
        self.answers.audience = if self.io.is_watched { Audience::User } else { Audience::Script };
    }

    fn can_ask(&self, topic: Topic) -> bool {
        self.answers.audience == Audience::User
            && match topic.rule().terminal {
                Terminal::Asks => true,
                Terminal::AsksUnlessConfluent => !self.is_confluent,
                Terminal::Refuses => false,
            }
    }

    fn refusal_of(&self, question: &Question) -> Refusal {
        let mut refusal = question.refusal();
        if question.topic == Topic::ManyNodes {
            refusal.hint = self.hint_for_many_nodes();
        }
        refusal
    }

    /// Returns how to accept a large selection in advance.
    pub(crate) fn hint_for_many_nodes(&self) -> String {
        // `--yes` would also accept a mistyped exclusion.
        if self.takes_node_limit() {
            return "preview with --dry-run, or allow that many nodes with -m N".to_owned();
        }
        Topic::ManyNodes.rule().hint.to_owned()
    }

    fn takes_node_limit(&self) -> bool {
        let command = self.command_path.iter().try_fold(&*self.commands, |parent, name| parent.find_subcommand(name));
        command.is_some_and(|command| command.get_arguments().any(|option| option.get_id() == "maxnodes"))
    }

    /// Prints what is at stake, even with `--quiet`. One prompt stands for all questions, and has the text of the last.
    fn show(&mut self, questions: &[Question]) -> Result<(), Failure> {
        for (position, question) in questions.iter().enumerate() {
            for line in &question.lines {
                // The response to the change repeats its warnings.
                if line.is_essential() { self.warn(line)? } else { self.print_note(line)? }
            }
            if question.lines.is_empty() && position + 1 < questions.len() && self.can_ask(question.topic) {
                writeln!(self.io.stderr, "{}", shown(&question.message))?;
            }
        }
        Ok(())
    }

    fn prompt(&mut self, text: &str) -> Result<bool, Failure> {
        write!(self.io.stderr, "{} [y/N] ", shown(text))?;
        self.io.stderr.flush()?;

        let mut answer = String::new();
        if self.reads_terminal {
            // A terminal that cannot be read leaves the answer empty, which declines.
            let _ = File::open("/dev/tty").and_then(|terminal| BufReader::new(terminal).read_line(&mut answer));
        } else {
            answer = self.read_line()?;
        }
        Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
    }
}
