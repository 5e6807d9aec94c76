//! Summarizes the failures of an action on many nodes: each cause once, and a command that retries exactly those nodes.

use std::collections::BTreeMap;
use std::path::Path;

use collective_api::{ActionResult, ErrorCode, Ran};
use collective_nodes::noderange::with_dashes;
use collective_types::bmc::ExitStatus;
use collective_types::count::count;
use collective_types::name::NodeName;

use super::trouble;
use crate::format::fold_for_people;
use crate::hints::shell_word;
use crate::noderanges::range_of;
use crate::render::shortened;

/// Messages about nodes. Those that differ only in names and addresses are folded into one.
#[derive(Debug, Default)]
pub(super) struct Causes<'a>(BTreeMap<String, Vec<(&'a NodeName, String)>>);

impl<'a> Causes<'a> {
    pub(super) fn add(&mut self, node: &'a NodeName, sentence: String) {
        let pattern: Vec<_> = sentence.split(' ').map(|word| if is_own(word, node) { "*" } else { word }).collect();
        self.0.entry(pattern.join(" ")).or_default().push((node, sentence));
    }

    /// Returns each cause with its nodes.
    pub(super) fn into_lines(self) -> impl Iterator<Item = (Vec<&'a NodeName>, String)> {
        self.0.into_values().map(|all| {
            let words: Vec<Vec<_>> = all.iter().map(|(_, sentence)| sentence.split(' ').collect()).collect();
            let word = |at: usize| {
                let first = words[0][at];
                let (is_name, end) = (bare(first) == all[0].0.as_str(), &first[first.trim_end_matches(MARKS).len()..]);
                match words.iter().all(|words| words[at] == first) {
                    true => first.to_owned(),
                    false if is_name => format!("NODE{end}"),
                    false => format!("...{end}"),
                }
            };
            let sentence = (0..words[0].len()).map(word).collect::<Vec<_>>().join(" ");
            (all.iter().map(|(node, _)| *node).collect(), sentence)
        })
    }
}

/// The punctuation that may follow a word.
const MARKS: [char; 4] = [':', ',', ';', '.'];

fn bare(word: &str) -> &str {
    word.trim_end_matches(MARKS)
}

/// Returns whether a word may differ from node to node: its name, an address, or a time. A plain number is a code.
fn is_own(word: &str, node: &NodeName) -> bool {
    let word = bare(word);
    let has_name = word.split(|letter: char| !letter.is_alphanumeric()).any(|part| part == node.as_str());
    let has_digit = word.contains(|letter: char| letter.is_ascii_digit());
    has_name || word == node.as_str() || (has_digit && word.trim_end_matches(')').parse::<u64>().is_err())
}

/// Returns whether the action may have had its effect although it failed.
pub(super) fn is_in_doubt(result: &ActionResult) -> bool {
    // Only an action that had begun has a token.
    let was_ended = |code| result.token.is_some() && [ErrorCode::NoQuorum, ErrorCode::Failure].contains(&code);
    result.error.as_ref().is_some_and(|error| match error.code {
        ErrorCode::Indeterminate | ErrorCode::TimedOut => true,
        code => was_ended(code),
    })
}

/// Returns whether a power action has failed before a command reached the node. One that was refused may have done
/// half of a power cycle.
fn was_not_sent(result: &ActionResult) -> bool {
    result.status.is_none_or(|code| ExitStatus::from_code(code).is_some_and(ExitStatus::is_not_sent))
}

/// Returns the final summary of an action that changes nodes: which nodes remain, and how to retry only those. `typed`
/// is the command line, and `range` is its noderange.
pub(super) fn what_is_left(ran: &Ran, action: &str, typed: &[String], range: &str) -> Vec<String> {
    let failed = ran.results.iter().filter(|result| trouble(result).is_some());
    let (doubtful, failed): (Vec<_>, Vec<_>) = failed.partition(|result| is_in_doubt(result));
    let of_all = |some: &[_]| format!("{} of {}", some.len(), count(ran.results.len(), "node"));
    let nodes = |some: &[&ActionResult]| with_dashes(&range_of(some.iter().map(|result| &result.node)));
    let again = |some| repeated(typed, range, &nodes(some));
    let mut lines = Vec::new();
    if !failed.is_empty() && ran.results.len() > 1 {
        let were = if failed.len() == 1 { "was" } else { "were" };
        let is_unchanged = action == "power" && failed.iter().all(|result| was_not_sent(result));
        let what = if is_unchanged { format!("{were} not changed") } else { "failed".to_owned() };
        lines.push(format!("{} {what}; to retry: {}", of_all(&failed), again(&failed)));
    }
    if !doubtful.is_empty() {
        let log = format!("collective log --since 1h {}", shell_word(&nodes(&doubtful)));
        lines.push(format!("the result is unknown for {}; for details: {log}", of_all(&doubtful)));
        lines.push(format!("if the action is safe to repeat: {}", again(&doubtful)));
    }
    lines
}

/// Returns a command line with other nodes.
fn repeated(typed: &[String], range: &str, nodes: &str) -> String {
    let Some((program, words)) = typed.split_first() else { return String::new() };
    let program = Path::new(program).file_name().unwrap_or_default().to_string_lossy();
    // A group may have the same name as the command.
    let first = usize::from(program == "collective");
    let at = words.iter().skip(first).position(|word| word == range).map(|at| at + first);
    let words = words.iter().enumerate().map(|(place, word)| shell_word(if Some(place) == at { nodes } else { word }));
    [program.into_owned()].into_iter().chain(words).collect::<Vec<_>>().join(" ")
}

/// Formats the nodes that prefix a failure message. A long list is truncated.
pub(super) fn named(nodes: &[&NodeName]) -> String {
    let all = fold_for_people(nodes.iter().map(|node| node.as_str()));
    let some = shortened(&all);
    if some == all { all } else { format!("{some} ({})", count(nodes.len(), "node")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_grouped_across_addresses_but_not_across_error_codes() {
        let nodes = ["n1", "n2", "alpha", "n4", "n5"].map(|name| NodeName::new(name).expect("a name"));
        let messages = [
            "10.0.0.1:623: no answer in 5 s",
            "bmc-2.example.org:623: no answer in 5 s",
            "alpha-bmc: no answer in 5 s",
            "HTTP 401 for n4",
            "HTTP 500 for n5",
        ];
        let mut causes = Causes::default();
        nodes.iter().zip(messages).for_each(|(node, sentence)| causes.add(node, sentence.to_owned()));
        let lines: Vec<_> = causes.into_lines().map(|(nodes, cause)| format!("{}: {cause}", named(&nodes))).collect();
        assert_eq!(lines, ["alpha,n[1-2]: ...: no answer in 5 s", "n4: HTTP 401 for n4", "n5: HTTP 500 for n5"]);
    }

    #[test]
    fn a_node_is_reported_as_unchanged_only_if_nothing_was_sent() {
        let unanswered = collective_api::Refusal::new(ErrorCode::Indeterminate, "no response", "");
        for (status, error, summary) in [
            (69, None, "1 of 2 nodes was not changed"),
            (1, None, "1 of 2 nodes failed"),
            (109, Some(unanswered), "the result is unknown for 1 of 2 nodes"),
        ] {
            let good =
                ActionResult { status: Some(0), ..ActionResult::new(NodeName::new("n1").expect("a name"), None) };
            let results = vec![ActionResult { status: Some(status), error, ..good.clone() }, good];
            let lines = what_is_left(&Ran { results, ..Ran::default() }, "power", &[], "");
            assert_eq!(lines[0].split(';').next(), Some(summary));
        }
    }

    #[test]
    fn the_repeated_command_differs_only_in_its_nodes() {
        let again = |typed: &[&str], range| {
            repeated(&typed.iter().map(|&word| word.to_owned()).collect::<Vec<_>>(), range, "n[1:3]")
        };
        assert_eq!(again(&["/usr/bin/collective", "power", "power", "off"], "power"), "collective power 'n[1:3]' off");
        assert_eq!(again(&["nodeshell", "r1", "echo $HOME"], "r1"), "nodeshell 'n[1:3]' 'echo $HOME'");
    }
}
