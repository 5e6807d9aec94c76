//! `noderun`: runs a command on this host once for each node, with the node's values in its arguments.

use std::num::NonZeroUsize;

use clap::Args;
use collective_api::{EntityAttributes, ErrorCode, Refusal};

use super::local::{self, AT_ONCE, Event, LocalCommand};
use super::nodersync::is_rsync_command;
use super::template::{Template, read_nodes};
use crate::context::{Context, Failure};
use crate::text::shown;

/// Programs that join their arguments and pass them to a shell, split them again, or take any of them for a script.
const REPARSING: [&str; 22] = [
    "ssh",
    "rsh",
    "su",
    "runuser",
    "sg",
    "watch",
    "nodeshell",
    "noderun",
    "clush",
    "pdsh",
    "xdsh",
    "psh",
    "pssh",
    "parallel",
    "tmux",
    "screen",
    "awk",
    "gawk",
    "mawk",
    "nawk",
    "sed",
    "expect",
];
/// Programs that run an argument as code if they have the option `-c`, also among other letters.
const SHELLS: [&str; 16] = [
    "sh", "ash", "hush", "bash", "rbash", "dash", "ksh", "mksh", "yash", "zsh", "fish", "csh", "tcsh", "python",
    "pypy", "script",
];
/// Other programs that run an argument as code, with the letters of those options.
const EVALUATORS: [(&str, &[char]); 6] = [
    ("perl", &['e', 'E']),
    ("ruby", &['e', 'E']),
    ("lua", &['e']),
    ("Rscript", &['e']),
    ("node", &['e', 'p']),
    ("php", &['r']),
];
/// Options whose argument is taken for code, whichever program has them.
const CODE_OPTIONS: [&str; 6] = ["-c", "--command", "--eval", "--exec", "--wrap", "--split-string"];
/// Programs whose option `-c` is known to take no code.
const PLAIN_DASH_C: [&str; 13] =
    ["echo", "printf", "wc", "grep", "cut", "head", "tail", "sort", "tar", "gzip", "xz", "zstd", "rsync"];

#[derive(Debug, Args)]
#[command(after_help = "\
The command is split into words as a shell would do it, and runs without a shell. Then expressions
such as {node} and {bmc} are replaced, so a value is always part of one argument. Write {{ and }}
for literal braces. Put options before NODERANGE.")]
pub(super) struct NoderunArgs {
    /// Run at most N commands at a time
    #[arg(short, short_alias = 'f', long, value_name = "N", default_value_t = AT_ONCE)]
    count: NonZeroUsize,
    /// Do not prefix output lines with the node name
    #[arg(short, long)]
    nonodeprefix: bool,
    /// Ask for confirmation if there are more than N nodes
    #[arg(short, long, value_name = "N")]
    maxnodes: Option<usize>,
    /// The nodes, and the command with its arguments
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["NODERANGE", "COMMAND"])]
    words: Vec<String>,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &NoderunArgs) -> Result<u8, Failure> {
    let (noderange, command) = (&args.words[0], args.words[1..].join(" "));
    let templates = Template::parse(&command)?.split()?;
    cx.check_exclusions(noderange, true)?;
    cx.confirm_change(|cx| cx.node_limit(noderange))?;

    let nodes = read_nodes(cx, noderange, templates.iter().flat_map(Template::attributes))?;
    let commands: Vec<_> =
        nodes.iter().map(|node| LocalCommand { label: node.node.clone(), words: fill(&templates, node) }).collect();

    local::run_all(&commands, args.count, |node, event| match event {
        Event::Output(line) if args.nonodeprefix => writeln!(cx.io.stdout, "{}", shown(line)),
        Event::Output(line) => writeln!(cx.io.stdout, "{node}: {}", shown(line)),
        Event::Error(line) if args.nonodeprefix => writeln!(cx.io.stderr, "{line}"),
        Event::Error(line) | Event::NotStarted(line) => writeln!(cx.io.stderr, "{node}: {line}"),
        Event::Exit(_) => Ok(()),
    })
}

/// Returns the command for a node, unless one of its values would be more than text to the program.
fn fill(templates: &[Template], node: &EntityAttributes) -> Result<Vec<String>, Refusal> {
    let mut words = Vec::new();
    for template in templates {
        let word = template.fill(node)?;
        let unfit = |why: String| Refusal::new(ErrorCode::BadData, format!("not run: {:?} {why}", word.text), "");
        if word.resembles_option && takes_options(&words) {
            return Err(unfit("would be read as an option; write -- before it".to_owned()));
        }
        if word.has_special_value
            && let Some(program) = interpreter_of(&word.text, &words)
        {
            return Err(unfit(format!("has a value with special characters, which {program} might run as code")));
        }
        words.push(word.text);
    }
    Ok(words)
}

/// Returns whether the word after these may be an option that has an effect.
fn takes_options(words: &[String]) -> bool {
    let only_prints = words.first().is_some_and(|program| matches!(file_name(program), "echo" | "printf"));
    !only_prints && !words.iter().any(|word| word == "--")
}

/// Returns the program among the earlier words that would run a word as code.
fn interpreter_of<'a>(word: &str, earlier: &'a [String]) -> Option<&'a str> {
    for (index, path) in earlier.iter().enumerate() {
        let program = file_name(path);
        let arguments = &earlier[index + 1..];
        // The name may end with a version, as in `python3.11`.
        let name = program.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
        let is_code = match name {
            "collective" => arguments.iter().any(|argument| argument == "shell"),
            "rsync" => is_rsync_command(word, arguments),
            "env" => is_inline_code(word, arguments, &['S']),
            _ if SHELLS.contains(&name) => is_inline_code(word, arguments, &['c']),
            _ => match EVALUATORS.iter().find(|(evaluator, _)| *evaluator == name) {
                Some((_, letters)) => is_inline_code(word, arguments, letters),
                None => REPARSING.contains(&name),
            },
        };
        if is_code {
            return Some(program);
        }
    }

    // No list of programs is complete, so the usual options for code count for unknown ones too.
    let program = file_name(earlier.first()?);
    (follows_code_option(word, earlier) && !PLAIN_DASH_C.contains(&program)).then_some(program)
}

fn follows_code_option(word: &str, earlier: &[String]) -> bool {
    let attached = word.split_once('=').map(|(option, _)| option);
    [attached, earlier.last().map(String::as_str)].into_iter().flatten().any(|option| CODE_OPTIONS.contains(&option))
}

/// Returns whether a word after these arguments of an interpreter is the code that an option with one of these letters
/// announces. Other options may come between them, as in `bash -c -o pipefail -- CODE`.
fn is_inline_code(word: &str, arguments: &[String], letters: &[char]) -> bool {
    let announces_code = |it: &str| it.starts_with('-') && !it.starts_with("--") && it.contains(letters);
    let is_option = |it: &str| it.starts_with(['-', '+']);

    let mut expects_code = false;
    let mut previous = "";
    for argument in arguments {
        let is_shell_setting = is_option(previous) && previous.ends_with(['o', 'O']);
        if is_option(argument) {
            expects_code |= announces_code(argument);
        } else if !is_option(previous) && !expects_code {
            // This is a script or its first argument, so the interpreter reads no further options.
            return false;
        } else if !is_shell_setting {
            expects_code = false;
        }
        previous = argument;
    }

    // The code may also be attached to its option.
    expects_code || announces_code(word)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::node;
    use super::*;

    #[test]
    fn a_value_is_refused_only_where_it_would_be_code_or_an_option() {
        for (command, note, is_accepted) in [
            ("./tool {info.note}", "a; b", true),
            ("sh script {info.note}", "a; b", true),
            ("sh -c 'echo \"$1\"' sh {info.note}", "a; b", true),
            ("sh -c 'echo {info.note}'", "rack-1.a", true),
            ("ssh {node} echo {info.note}", "rack-1.a", true),
            ("sudo /bin/bash -ec 'echo {info.note}'", "a; b", false),
            ("bash -cx 'echo {info.note}'", "$(id)", false),
            ("bash -c -- 'echo {info.note}'", "$(id)", false),
            ("bash -c -o pipefail +x 'echo {info.note}'", "$(id)", false),
            ("bash -eo pipefail -c 'echo {info.note}'", "$(id)", false),
            ("bash -cx -- 'echo \"$1\"' bash {info.note}", "$(id)", true),
            ("python3 tool.py -config {info.note}", "a b", true),
            ("python3 -W ignore -c 'print({info.note})'", "id()", false),
            ("bash --norc script {info.note}", "$(id)", true),
            ("python3.11 -c'print({info.note})'", "id()", false),
            ("perl -e 1 -E 'say {info.note}'", "id()", false),
            ("perl -ne print {info.note}", "a b", true),
            ("rsync -e {info.note} a {node}:", "a; b", false),
            ("rsync -a ./{info.note} {node}:", "a; b", true),
            ("collective -q shell {node} echo {info.note}", "$(id)", false),
            ("collective attrib {node} custom.a={info.note}", "$(id)", true),
            ("ssh {node} echo {info.note}", "a; b", false),
            ("busybox ash -ec 'echo {info.note}'", "$(id)", false),
            ("flock /tmp/lock -c 'echo {info.note}'", "$(id)", false),
            ("flock /tmp/lock ./tool {info.note}", "$(id)", true),
            ("./unknown --command='echo {info.note}'", "$(id)", false),
            ("./unknown -c 'echo {info.note}'", "rack-1.a", true),
            ("wc -c ./{info.note}", "a b", true),
            ("env -S 'echo {info.note}'", "a b", false),
            ("env NOTE={info.note} ./tool", "a b", true),
            ("awk 'BEGIN {{ print {info.note} }}'", "system(1)", false),
            ("node -p {info.note}", "id()", false),
            ("rm {info.note}", "-rf", false),
            ("rm -- {info.note}", "-rf", true),
            ("rm ./{info.note}", "-rf", true),
            ("echo {info.note}", "-5", true),
        ] {
            let templates = Template::parse(command).and_then(Template::split).expect(command);
            assert_eq!(fill(&templates, &node("n1", &[("info.note", note)])).is_ok(), is_accepted, "{command}");
        }
    }
}
