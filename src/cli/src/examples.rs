//! The examples in `--help`, from which the man pages get their section EXAMPLES.
//!
//! An example is a paragraph of the help that consists of command lines. A command has it in its own text, or in
//! `examples.txt`, where each paragraph begins with the names of its commands.

use clap::Command;

const EXAMPLES: &str = include_str!("examples.txt");
const HEADING: &str = "Examples:";

/// Adds the examples to a command tree.
pub(crate) trait WithExamples {
    fn with_examples(self) -> Self;
}

impl WithExamples for Command {
    fn with_examples(mut self) -> Self {
        for (names, lines) in EXAMPLES.trim_end().split("\n\n").filter_map(|paragraph| paragraph.split_once('\n')) {
            for name in names.split(',') {
                let command = name.split(' ').try_fold(&mut self, |command, word| command.find_subcommand_mut(word));
                if let Some(command) = command {
                    let text = format!("{}\n\n{HEADING}\n{lines}", closing_text(command));
                    *command = std::mem::take(command).after_long_help(text.trim_start().to_owned());
                }
            }
        }
        self
    }
}

/// The text at the end of a command's help, by the sections of its man page.
#[derive(Default)]
pub(crate) struct ClosingSections {
    pub(crate) notes: Vec<String>,
    pub(crate) examples: Vec<String>,
}

impl ClosingSections {
    pub(crate) fn of(command: &Command) -> Self {
        let mut sections = Self::default();
        for paragraph in closing_text(command).split_terminator("\n\n") {
            let lines: Vec<_> = paragraph.lines().map(str::trim).filter(|line| *line != HEADING).collect();
            // The first line may introduce the commands.
            let is_introduced = lines.len() > 1 && lines[0].ends_with(':') && paragraph.contains("\n  ");
            if lines.iter().skip(usize::from(is_introduced)).all(|line| line.starts_with("collective ")) {
                sections.examples.push(lines.join("\n"));
            } else {
                sections.notes.push(paragraph.to_owned());
            }
        }
        sections
    }
}

fn closing_text(command: &Command) -> String {
    command.get_after_long_help().or(command.get_after_help()).map(ToString::to_string).unwrap_or_default()
}
