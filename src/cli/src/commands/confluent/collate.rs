//! `collate`: reads lines of the form `NODE: TEXT`, and prints each distinct output once, with the nodes that have it.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use clap::Args;
use collective_api::text::abbreviation::{Groups, abbreviated, groups_by_size};
use collective_api::{ErrorCode, Note};
use collective_nodes::attributes::{EVERYTHING, GROUPS};
use collective_nodes::noderange::NAMES_MAX;
use collective_types::name::natural_cmp;
use similar::{Algorithm, ChangeTag};

use super::template::read_nodes;
use crate::context::{Context, Failure, refuse};

const RULE: &str = "====================================";
/// The name for lines that have none.
const UNKNOWN: &str = "UNKNOWN";
const CLEAR_SCREEN: &str = "\x1b[2J\x1b[H";
/// The maximum size of the input that is held in memory.
const INPUT_BYTES_MAX: usize = 512 << 20;
/// The maximum number of nodes in the input. Each takes several hundred bytes, however short its output is.
const NODES_MAX: usize = NAMES_MAX;
/// The number of unchanged lines that are shown around a difference.
const CONTEXT_LINES: usize = 3;
/// After this time, a comparison of two outputs accepts a result that is not minimal.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct CollateArgs {
    /// Abbreviate the lists of nodes with groups and ranges
    #[arg(short, long)]
    abbreviate: bool,
    /// With -d: compare with the output of this node instead of the most common one
    #[arg(short, long, value_name = "NODE")]
    base: Option<String>,
    /// Show how each output differs from the most common one
    #[arg(short, long)]
    diff: bool,
    /// On a terminal, show the result so far while the input arrives
    #[arg(short, long)]
    watch: bool,
    /// Print only the number of distinct outputs
    #[arg(short, long)]
    groupcount: bool,
    /// Omit the most common output
    #[arg(short, long)]
    skipcommon: bool,
    /// Also print the number of nodes that have each output
    #[arg(short, long)]
    count: bool,
    /// Print the most common output last
    #[arg(short, long)]
    reverse: bool,
    /// Instead of printing, append each node's lines to this file, in whose name {node} stands for the node
    #[arg(short, long, value_name = "FILE")]
    log: Option<String>,
}

/// The input that has been read.
#[derive(Default)]
struct Outputs {
    by_node: BTreeMap<String, String>,
    /// The smallest number of blanks after a colon. That many are removed from each line.
    padding: Option<usize>,
}

/// One distinct output.
struct Block<'a> {
    nodes: Vec<&'a str>,
    heading: String,
    output: &'a str,
    /// The number of blanks to remove from each line.
    padding: usize,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &CollateArgs) -> Result<u8, Failure> {
    if cx.io.stdin_is_terminal {
        return Err(refuse(
            ErrorCode::Usage,
            "collate reads the output of another command",
            "nodepower NODES | collate",
        ));
    }
    let groups = if args.abbreviate { Some(groups_by_size(&read_nodes(cx, EVERYTHING, [GROUPS])?)) } else { None };
    let redraws = args.watch && cx.io.stdout_is_terminal;

    let mut outputs = Outputs::default();
    let mut held_bytes = 0;
    let mut unfinished = Vec::new();
    loop {
        let (text, is_last) = read_whole_lines(cx, &mut unfinished)?;
        if let Some(pattern) = &args.log {
            append_to_logs(pattern, &text)?;
        } else {
            held_bytes += text.len();
            outputs.add(&text)?;
        }
        if held_bytes + unfinished.len() > INPUT_BYTES_MAX {
            let message = format!("the input is larger than {} MiB", INPUT_BYTES_MAX >> 20);
            return Err(refuse(ErrorCode::BadData, message, "write it to one file per node: collate -l '{node}.log'"));
        }
        if is_last && let Some(base) = args.base.as_ref().filter(|base| !outputs.by_node.contains_key(*base)) {
            cx.note(Note::caution(format!("{base} is not in the input, so -b has no effect")))?;
        }
        if redraws || is_last {
            let report = outputs.report(args, groups.as_ref());
            write!(cx.io.stdout, "{}{report}", if redraws { CLEAR_SCREEN } else { "" })?;
        }
        if is_last {
            return Ok(0);
        }
    }
}

/// Reads what has arrived, up to its last line end. Also returns whether the input has ended.
fn read_whole_lines(cx: &mut Context<'_, '_>, unfinished: &mut Vec<u8>) -> Result<(String, bool), Failure> {
    let mut buffer = vec![0; 64 << 10];
    let failed = |error| refuse(ErrorCode::Failure, format!("cannot read stdin: {error}"), "");
    let length = cx.io.stdin.read(&mut buffer).map_err(failed)?;
    let whole = match buffer[..length].iter().rposition(|byte| *byte == b'\n') {
        Some(end) => unfinished.len() + end + 1,
        None if length == 0 => unfinished.len(),
        None => 0,
    };
    unfinished.extend_from_slice(&buffer[..length]);
    let text = String::from_utf8_lossy(&unfinished[..whole]).into_owned();
    unfinished.drain(..whole);
    Ok((text, length == 0))
}

/// Returns the node of each line, and the text after its colon.
fn named_lines(text: &str) -> impl Iterator<Item = (&str, String)> {
    text.lines().filter(|line| !line.is_empty()).map(|line| match line.split_once(':') {
        Some((node, rest)) => (node, rest.to_owned()),
        None => (UNKNOWN, format!(" {line}")),
    })
}

fn append_to_logs(pattern: &str, text: &str) -> Result<(), Failure> {
    let mut logs: BTreeMap<String, String> = BTreeMap::new();
    for (node, line) in named_lines(text) {
        // The input must not choose the directory.
        let node = if node.contains(['/', '\0']) || node.starts_with('.') || node.is_empty() { UNKNOWN } else { node };
        let path = pattern.replace("{nodename}", "{node}").replace("{node}", node);
        logs.entry(path).or_default().extend([line.strip_prefix(' ').unwrap_or(&line), "\n"]);
    }
    for (path, lines) in logs {
        let failed = |error: io::Error| refuse(ErrorCode::Failure, format!("cannot write {path}: {error}"), "");
        let mut file = File::options().append(true).create(true).open(&path).map_err(failed)?;
        file.write_all(lines.as_bytes()).map_err(failed)?;
    }
    Ok(())
}

impl Outputs {
    fn add(&mut self, text: &str) -> Result<(), Failure> {
        for (node, line) in named_lines(text) {
            let blanks = line.len() - line.trim_ascii_start().len();
            self.padding = Some(self.padding.map_or(blanks, |padding| padding.min(blanks)));
            self.by_node.entry(node.to_owned()).or_default().extend([&line, "\n"]);
            if self.by_node.len() > NODES_MAX {
                let message = format!("the input has lines of more than {NODES_MAX} nodes");
                return Err(refuse(ErrorCode::BadData, message, "check that each line has the form NODE: TEXT"));
            }
        }
        Ok(())
    }

    /// Returns the distinct outputs, the most common one first.
    fn blocks(&self, groups: Option<&Groups>) -> Vec<Block<'_>> {
        let mut nodes_by_output: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (node, output) in &self.by_node {
            nodes_by_output.entry(output).or_default().push(node);
        }

        let mut blocks = Vec::new();
        for (output, mut nodes) in nodes_by_output {
            nodes.sort_by(|left, right| compare_names(left, right));
            let heading = groups.map_or_else(|| nodes.join(","), |groups| abbreviated(&nodes, groups));
            blocks.push(Block { nodes, heading, output, padding: self.padding.unwrap_or_default() });
        }
        blocks.sort_by(|left, right| compare_names(&left.heading, &right.heading));
        blocks.sort_by_key(|block| Reverse(block.nodes.len()));
        blocks
    }

    fn report(&self, args: &CollateArgs, groups: Option<&Groups>) -> String {
        let mut blocks = self.blocks(groups);
        if args.groupcount && !args.diff {
            return format!("{}\n", blocks.len());
        }

        let mut base = None;
        if args.diff {
            blocks.sort_by_key(|block| !args.base.as_deref().is_some_and(|base| block.nodes.contains(&base)));
            base = blocks.first().map(|block| block.lines().collect::<Vec<_>>());
        } else if args.reverse {
            // Outputs that are equally common stay in the order of their nodes.
            blocks.reverse();
            blocks.sort_by_key(|block| Reverse(block.nodes.len()));
        }

        let mut shown: Vec<_> = blocks.iter().skip(usize::from(args.skipcommon)).collect();
        if args.reverse {
            shown.reverse();
        }
        shown.into_iter().map(|block| block.text(base.as_deref(), args.count)).collect()
    }
}

impl<'a> Block<'a> {
    fn lines(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let padding = self.padding;
        self.output.split_terminator('\n').map(move |line| &line[padding..])
    }

    /// Returns the heading, and the output or its differences from `base`.
    fn text(&self, base: Option<&[&str]>, has_count: bool) -> String {
        let count = if has_count { format!("Count: {}\n{RULE}\n", self.nodes.len()) } else { String::new() };
        let body = match base {
            Some(base) if !self.lines().eq(base.iter().copied()) => differences(base, &Vec::from_iter(self.lines())),
            _ => self.lines().flat_map(|line| [line, "\n"]).collect(),
        };
        format!("{RULE}\n{}\n{RULE}\n{count}{body}\n", self.heading)
    }
}

/// Compares names as Confluent does: numbers by their value, and letters regardless of case.
fn compare_names(left: &str, right: &str) -> Ordering {
    natural_cmp(&left.to_lowercase(), &right.to_lowercase())
}

/// Returns the lines that differ, with those around them. Each run of them begins with `@@`.
fn differences(base: &[&str], other: &[&str]) -> String {
    // Confluent also compares the empty text after the last line end.
    let [base, other] = [base, other].map(|lines| [lines, &[""]].concat());
    let deadline = Some(Instant::now() + COMPARISON_TIMEOUT);
    let operations = similar::capture_diff_slices_deadline(Algorithm::Myers, &base, &other, deadline);

    let mut text = String::new();
    for hunk in similar::group_diff_ops(operations, CONTEXT_LINES) {
        text.push_str("@@\n");
        for change in hunk.iter().flat_map(|operation| operation.iter_changes(&base, &other)) {
            let sign = match change.tag() {
                ChangeTag::Equal => "  ",
                ChangeTag::Delete => "- ",
                ChangeTag::Insert => "+ ",
            };
            text.extend([sign, change.value(), "\n"]);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::Program;
    use super::*;

    /// Returns the report for an input, with `=` for each rule and `|` for each line end.
    fn report(options: &str, input: &str) -> String {
        let Program::Collate(args) = Program::parse_from(format!("collate {options}").split_whitespace()) else {
            panic!("another program");
        };
        let mut outputs = Outputs::default();
        assert!(outputs.add(input).is_ok());
        outputs.report(&args, None).replace(RULE, "=").replace('\n', "|")
    }

    #[test]
    fn the_options_select_and_order_the_outputs() {
        let input = "n10: on\nn3: off\nn2: on\r\n\nn1: busy";
        for (options, expected) in [
            ("", "=|n2,n10|=|on||=|n1|=|busy||=|n3|=|off||"),
            ("-r", "=|n1|=|busy||=|n3|=|off||=|n2,n10|=|on||"),
            ("-s -c", "=|n1|=|Count: 1|=|busy||=|n3|=|Count: 1|=|off||"),
            ("-g", "3|"),
            ("-d", "=|n2,n10|=|on||=|n1|=|@@|- on|+ busy|  ||=|n3|=|@@|- on|+ off|  ||"),
            ("-d -s -b n3", "=|n2,n10|=|@@|- off|+ on|  ||=|n1|=|@@|- off|+ busy|  ||"),
        ] {
            assert_eq!(report(options, input), expected, "{options}");
        }
    }

    #[test]
    fn indentation_and_lines_without_a_node_are_kept() {
        assert_eq!(report("", "n1: a\nn1:   b: c\nstray\n"), "=|n1|=|a|  b: c||=|UNKNOWN|=|stray||");
        assert_eq!(report("", ""), "");
    }

    #[test]
    fn the_number_of_nodes_is_limited() {
        let input: String = (0..NODES_MAX).map(|number| format!("n{number}: on\n")).collect();
        let mut outputs = Outputs::default();
        assert!(outputs.add(&input).is_ok() && outputs.add("n1: again\n").is_ok());
        assert!(outputs.add("another: on\n").is_err());
    }

    #[test]
    fn a_log_stays_in_its_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let pattern = format!("{}/{{node}}.log", directory.path().display());
        append_to_logs(&pattern, "n1: a\n../n2: b\nn1: c\n").expect("writable");
        let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).expect(name);
        assert_eq!([read("n1.log"), read("UNKNOWN.log")], ["a\nc\n", "b\n"]);
    }
}
