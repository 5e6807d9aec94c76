//! Finds the code blocks of a page, and compares the output that a page shows with the actual output.

use std::ops::Range;

/// A fenced code block.
#[derive(Debug)]
pub(super) struct Block<'a> {
    /// The heading of its section.
    pub(super) heading: &'a str,
    /// Its position among the blocks of that section, from 1.
    pub(super) number: usize,
    /// The last line before it that is not blank.
    pub(super) introduction: &'a str,
    pub(super) language: &'a str,
    /// The index of its first line in the page.
    pub(super) start: usize,
    pub(super) lines: Vec<&'a str>,
}

/// A command of a `console` block.
#[derive(Debug)]
pub(super) struct Example<'a> {
    /// The member in the prompt.
    pub(super) member: &'a str,
    pub(super) command: &'a str,
    pub(super) exit_code: i32,
    /// The lines of the page that show its output.
    pub(super) output: Range<usize>,
}

/// Returns the code blocks of a page, and the text outside of them.
pub(super) fn parse(page: &str) -> (Vec<Block<'_>>, String) {
    let mut blocks = Vec::new();
    let mut prose = String::new();
    let mut heading = "";
    let mut introduction = "";
    let mut number = 0;
    let mut lines = page.lines().enumerate();
    while let Some((index, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let content = lines.by_ref().map(|(_, line)| line).take_while(|line| line.trim() != "```");
            number += 1;
            blocks.push(Block { heading, number, introduction, language, start: index + 1, lines: content.collect() });
            introduction = "";
            continue;
        }
        if line.starts_with('#') {
            heading = line.trim_start_matches('#').trim();
            number = 0;
        }
        if !line.is_empty() {
            introduction = line;
        }
        prose.extend([line, "\n"]);
    }
    (blocks, prose)
}

impl<'a> Block<'a> {
    /// Returns the test that a comment `<!-- tested by PATH -->` above the block names.
    pub(super) fn tested_by(&self) -> Option<&'a str> {
        self.introduction.strip_prefix("<!-- tested by ")?.strip_suffix(" -->")
    }

    /// Returns the path of the file that the block shows, if the text above it ends with `` `PATH`: ``.
    pub(super) fn file(&self) -> Option<&'a str> {
        if self.language == "console" {
            return None;
        }
        self.introduction.strip_suffix("`:")?.rsplit('`').next()
    }

    /// Returns the commands, which follow a prompt `$ ` or `mgt2$ `.
    pub(super) fn examples(&self) -> Vec<Example<'a>> {
        let mut examples: Vec<Example<'a>> = Vec::new();
        for (index, line) in (self.start..).zip(&self.lines) {
            if let Some((prompt, command)) = line.split_once("$ ")
                && prompt.chars().all(|letter| letter.is_ascii_alphanumeric())
            {
                let member = if prompt.is_empty() { "mgt1" } else { prompt };
                let exit_code = command.split_once("# exit ").map_or(0, |(_, code)| code.parse().expect("a number"));
                examples.push(Example { member, command, exit_code, output: index + 1..index + 1 });
            } else {
                examples.last_mut().expect("a console block starts with a command").output.end += 1;
            }
        }
        examples
    }
}

/// Returns whether the actual output is what the page shows.
///
/// A line `...` stands for any number of lines, and a word `...` for the rest of its line. Column widths and values
/// that differ in each run are ignored.
pub(super) fn matches(shown: &[&str], actual: &[&str]) -> bool {
    match (shown, actual) {
        ([], _) => actual.is_empty(),
        (["...", rest @ ..], _) => (0..=actual.len()).any(|skipped| matches(rest, &actual[skipped..])),
        (_, []) => false,
        ([first, rest @ ..], [line, others @ ..]) => line_matches(first, line) && matches(rest, others),
    }
}

fn line_matches(shown: &str, actual: &str) -> bool {
    let mut actual = without_run_time(actual).split_whitespace();
    for word in without_run_time(shown).split_whitespace() {
        if word == "..." {
            return true;
        }
        if !actual.next().is_some_and(|other| other == word || is_volatile(word) && is_volatile(other)) {
            return false;
        }
    }
    actual.next().is_none()
}

/// Removes a trailing `after 2s`, which the audit log prints only for slow actions.
fn without_run_time(line: &str) -> &str {
    match line.rsplit_once(" after ") {
        Some((start, time)) if is_volatile(time.trim()) => start,
        _ => line,
    }
}

/// Returns whether a word is a time, a duration, a decimal number, a version, an ID or a token.
fn is_volatile(word: &str) -> bool {
    let word = word.trim_matches(['(', ')', ',', ';', ':', '.']);
    let consists_of = |others: &str| word.chars().all(|sign| sign.is_ascii_digit() || others.contains(sign));
    let is_address = word.matches('.').count() == 3;
    let is_number = word.starts_with(|sign: char| sign.is_ascii_digit()) && !consists_of("") && !is_address;
    let is_change = word.len() > 10 && word.contains("-r") && consists_of("abcdef-r");
    let is_job = word.len() == 8 && consists_of("abcdef");
    let is_random = word.len() >= 32 && word.chars().all(|sign| sign.is_ascii_alphanumeric() || "-_".contains(sign));
    is_number && consists_of(".:-TZdhmsu") || is_change || is_random || is_job
}

#[test]
fn output_matches_only_apart_from_volatile_values() {
    assert!(matches(&["n1  on (12m)", "...", "undo 5f0c12ab-r4"], &["n1 on (3s)", "a", "b", "undo 90d1e4c7-r17"]));
    assert!(matches(&["done"], &["done after 2s"]));
    assert!(matches(&["saved ..."], &["saved 4 nodes"]));
    assert!(!matches(&["n1: on"], &["n1: off"]));
    assert!(!matches(&["4 nodes"], &["3 nodes"]));
    assert!(!matches(&["10.0.1.1"], &["10.0.1.2"]));
    assert!(!matches(&["n1: on"], &["n1: on", "n2: on"]));
    assert!(!matches(&["...", "done"], &["failed"]));
}
