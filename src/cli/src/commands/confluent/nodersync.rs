//! `nodersync`: copies files from this host to nodes, with one `rsync` for each node.

use std::num::NonZeroUsize;
use std::path::Path;

use clap::Args;
use collective_api::{EntityAttributes, ErrorCode, Refusal};

use super::local::{self, AT_ONCE, Event, LocalCommand};
use super::template::{Template, read_nodes};
use crate::context::{Context, Failure, refuse};

/// The options of `rsync` whose value is a command, or a part of one.
const COMMAND_OPTIONS: [&str; 3] = ["--rsh", "--rsync-path", "--remote-option"];
/// The short forms of those options.
const COMMAND_LETTERS: [char; 2] = ['e', 'M'];

#[derive(Debug, Args)]
#[command(after_help = "\
rsync runs on this host, with your own SSH keys. Paths may contain expressions such as {node}.
Options after the first path are passed to rsync.")]
pub(super) struct NodersyncArgs {
    /// Copy to at most N nodes at a time
    #[arg(short, short_alias = 'f', long, value_name = "N", default_value_t = AT_ONCE)]
    count: NonZeroUsize,
    /// Log in as this user
    #[arg(short, long, value_name = "NAME")]
    loginname: Option<String>,
    /// Connect to this expression, or to the node name with this suffix
    #[arg(short, long, value_name = "NAME", allow_hyphen_values = true, default_value = "{node}")]
    substitutename: String,
    /// Ask for confirmation if there are more than N nodes
    #[arg(short, long, value_name = "N")]
    maxnodes: Option<usize>,
    /// The files and directories, and where to copy them
    #[arg(required = true, num_args = 2.., trailing_var_arg = true, value_names = ["PATH", "NODERANGE:DESTINATION"])]
    words: Vec<String>,
}

/// The arguments of `rsync`, with their expressions.
struct Transfer<'a> {
    sources: Vec<Template>,
    login: Option<&'a str>,
    host: Template,
    destination: Template,
}

pub(super) fn run(cx: &mut Context<'_, '_>, args: &NodersyncArgs) -> Result<u8, Failure> {
    let (sources, target) = args.words.split_at(args.words.len() - 1);
    let Some((noderange, destination)) = split_target(&target[0]) else {
        return Err(refuse(ErrorCode::Usage, "the last argument must be NODERANGE:DESTINATION", "nodersync --help"));
    };
    if may_continue_range(destination) {
        let message = format!("nothing was copied: it is not clear where the noderange in {} ends", target[0]);
        return Err(refuse(ErrorCode::Usage, message, "write a range as n[1:4], or begin the destination with ./"));
    }
    let transfer = Transfer {
        sources: source_templates(sources)?,
        login: args.loginname.as_deref(),
        host: Template::substitute_name(&args.substitutename)?,
        destination: Template::parse(destination)?,
    };

    cx.check_exclusions(noderange, true)?;
    cx.confirm_change(|cx| cx.node_limit(noderange))?;
    let templates = transfer.sources.iter().chain([&transfer.host, &transfer.destination]);
    let nodes = read_nodes(cx, noderange, templates.flat_map(Template::attributes))?;
    let commands: Vec<_> =
        nodes.iter().map(|node| LocalCommand { label: node.node.clone(), words: transfer.command(node) }).collect();

    local::run_all(&commands, args.count, |node, event| match event {
        // rsync prints something only for options such as `-v`. Standard output has one line for each node.
        Event::Output(line) | Event::Error(line) | Event::NotStarted(line) => writeln!(cx.io.stderr, "{node}: {line}"),
        Event::Exit(0) => writeln!(cx.io.stdout, "{node}: complete"),
        Event::Exit(_) => writeln!(cx.io.stdout, "{node}: error!"),
    })
}

/// Splits `NODERANGE:DESTINATION` at the first colon that is not within brackets, as in `n[1:4]`.
fn split_target(target: &str) -> Option<(&str, &str)> {
    let is_outside = |at: &usize| target[..*at].matches('[').count() == target[..*at].matches(']').count();
    let at = target.match_indices(':').map(|(at, _)| at).find(is_outside)?;
    Some((&target[..at], &target[at + 1..]))
}

/// Returns whether a destination may be the rest of a range, as in `n1:n4:/tmp`.
fn may_continue_range(destination: &str) -> bool {
    destination.split_once(':').is_some_and(|(first, _)| !first.is_empty() && !first.contains(['/', '{']))
}

/// Parses the sources and options. As in Confluent, an argument may hold several, unless a file has exactly that name
/// or the argument is a command, as in `-e 'ssh -p 22'`.
fn source_templates(arguments: &[String]) -> Result<Vec<Template>, Refusal> {
    let mut templates = Vec::new();
    let mut previous = "";
    for argument in arguments {
        if Path::new(argument).exists() {
            templates.push(Template::literal(argument));
        } else {
            let whole = Template::parse(argument)?;
            let words = whole.clone().split()?;
            // A command that has quotes of its own is one word already.
            if words.len() > 1 && (expects_command(previous) || has_attached_command(argument)) {
                templates.push(whole);
            } else {
                templates.extend(words);
            }
        }
        previous = argument;
    }
    Ok(templates)
}

/// Returns whether `rsync` would run a word that follows these arguments as a command.
pub(super) fn is_rsync_command(word: &str, arguments: &[String]) -> bool {
    has_attached_command(word) || arguments.last().is_some_and(|last| expects_command(last))
}

/// Returns whether the argument after an option is a command.
fn expects_command(option: &str) -> bool {
    COMMAND_OPTIONS.contains(&option)
        || short_options(option).find(COMMAND_LETTERS).is_some_and(|at| at + 2 == option.len())
}

/// Returns whether an argument is an option with its command, as in `--rsh=ssh` or `-essh`.
fn has_attached_command(argument: &str) -> bool {
    let letters = short_options(argument);
    argument.split_once('=').is_some_and(|(option, _)| COMMAND_OPTIONS.contains(&option))
        || letters.find(COMMAND_LETTERS).is_some_and(|at| at + 1 < letters.len())
}

/// Returns the first word of an argument without its single dash, or nothing if that word is no short option.
fn short_options(argument: &str) -> &str {
    match argument.strip_prefix('-') {
        Some(rest) if !rest.starts_with('-') => rest.split(' ').next().unwrap_or_default(),
        _ => "",
    }
}

impl Transfer<'_> {
    fn command(&self, node: &EntityAttributes) -> Result<Vec<String>, Refusal> {
        let mut words = vec!["rsync".to_owned(), "-a".to_owned()];
        for source in &self.sources {
            let source = source.fill(node)?;
            let text = if source.resembles_option { format!("./{}", source.text) } else { source.text };
            if source.has_special_value && is_rsync_command(&text, &words) {
                return Err(refuse_special_value(&text));
            }
            words.push(text);
        }

        let host = self.host.fill(node)?;
        let destination = self.destination.fill(node)?;
        let login = self.login.map(|login| format!("{login}@")).unwrap_or_default();
        let target = format!("{login}{}:{}", host.text, destination.text);
        // Older versions of rsync pass the destination through the remote shell.
        if host.has_special_value || host.resembles_option || destination.has_special_value {
            return Err(refuse_special_value(&target));
        }
        words.push(target);
        Ok(words)
    }
}

fn refuse_special_value(argument: &str) -> Refusal {
    Refusal::new(ErrorCode::BadData, format!("not copied: {argument:?} has a value with special characters"), "")
}

#[cfg(test)]
mod tests {
    use super::super::template::tests::node;
    use super::*;

    #[test]
    fn a_range_in_brackets_is_not_the_end_of_the_noderange() {
        assert_eq!(split_target("n[1:4]:/a:b"), Some(("n[1:4]", "/a:b")));
        assert_eq!(split_target("n[1:4]"), None);
        assert_eq!(["n4:/tmp", "./n4:a", "{n1:02d}", ":module"].map(may_continue_range), [true, false, false, false]);
    }

    fn command(sources: &[&str], destination: &str, note: &str) -> Result<String, Refusal> {
        let transfer = Transfer {
            sources: source_templates(&Vec::from_iter(sources.iter().map(|&source| source.to_owned())))?,
            login: Some("ann"),
            host: Template::substitute_name("-ib")?,
            destination: Template::parse(destination)?,
        };
        transfer.command(&node("n1", &[("info.note", note)])).map(|words| words[2..].join("|"))
    }

    #[test]
    fn a_value_is_never_an_option_or_a_remote_command() {
        assert_eq!(command(&["a {info.note}"], "/{node}", "-e b").as_deref(), Ok("a|./-e b|ann@n1-ib:/n1"));
        assert_eq!(command(&["a"], "/{info.note}", "b").as_deref(), Ok("a|ann@n1-ib:/b"));
        assert!(command(&["a"], "/{info.note}", "b;c").is_err());

        for options in [
            ["a", "--rsync-path={info.note}"],
            ["--rsync-path", "sudo -u {info.note} rsync"],
            ["-ve", "ssh -l {info.note}"],
            ["a", "-e 'ssh -l {info.note}'"],
            ["a", "-M{info.note}"],
        ] {
            assert!(command(&options, "/", "$(id)").is_err(), "{options:?}");
            assert!(command(&options, "/", "ann").is_ok(), "{options:?}");
        }
        assert_eq!(command(&["--exclude={info.note}"], "/", "*.o").as_deref(), Ok("--exclude=*.o|ann@n1-ib:/"));
    }

    #[test]
    fn a_command_stays_one_argument() {
        for (options, expected) in [
            (["-e", "ssh -p 22"], "-e|ssh -p 22"),
            (["-e", "'ssh -p 22'"], "-e|ssh -p 22"),
            (["a", "-e 'ssh -p 22'"], "a|-e|ssh -p 22"),
            (["a", "--rsh=ssh -p 22"], "a|--rsh=ssh -p 22"),
            (["-v", "a b"], "-v|a|b"),
            (["-essh", "a b"], "-essh|a|b"),
        ] {
            assert_eq!(command(&options, "/", ""), Ok(format!("{expected}|ann@n1-ib:/")));
        }
    }
}
