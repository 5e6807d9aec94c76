//! Shell tab completion for commands, options, and the names of the collective's members, nodes, groups and actions.
//!
//! The script that `gen completions` prints calls this program with the variable `COMPLETE` for each completion.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Arg, Command};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use clap_complete::env::Shells;
use collective_api::{Request, call};
use collective_client::Client;
use collective_client::transport::ADMIN_SOCKET;
use collective_config::{Environment, RUNTIME_DIR};
use collective_nodes::schema;

use super::render;
use super::suggestions::operations_of;

/// The variable that names the shell that asks.
const SHELL_VARIABLE: &str = "COMPLETE";
/// How long a user's tab key may wait for the daemon.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// The characters that may precede a name in a noderange.
const BEFORE_A_NAME: [char; 4] = [',', '(', '!', '@'];

/// Returns the shell that asks for completions, if this call comes from its script.
pub(super) fn requesting_shell(environment: &Environment) -> Option<&str> {
    environment.get(SHELL_VARIABLE).map(String::as_str).filter(|shell| !matches!(*shell, "" | "0"))
}

/// Prints the completion candidates at the cursor. The words of the line follow `--`.
pub(super) fn complete(
    command: Command,
    shell: &str,
    words: &[OsString],
    environment: &Environment,
    out: &mut dyn io::Write,
) -> io::Result<()> {
    let unknown = || io::Error::other(format!("{SHELL_VARIABLE}={shell}: unsupported shell"));
    let shells = Shells::builtins();
    let completer = shells.completer(shell).ok_or_else(unknown)?;
    let line = words.iter().position(|word| word == "--").map_or(&[][..], |at| &words[at + 1..]);
    let socket = environment.get("COLLECTIVE_SOCKET").map(PathBuf::from);
    let socket = socket.unwrap_or_else(|| Path::new(RUNTIME_DIR).join(ADMIN_SOCKET));
    let mut command = with_names(command, &socket);
    command.build();
    completer.write_complete(&mut command, line.to_vec(), std::env::current_dir().ok().as_deref(), out)
}

/// Prints the shell's completion script.
pub(super) fn write_script(shell: &str, out: &mut dyn io::Write) -> io::Result<()> {
    let name = "collective";
    let unknown = || io::Error::other(format!("completions are not available for {shell}"));
    Shells::builtins().completer(shell).ok_or_else(unknown)?.write_registration(
        SHELL_VARIABLE,
        name,
        name,
        name,
        out,
    )?;
    if shell == "zsh" {
        // zsh autoloads this file at the first completion, so the file itself must also perform that completion.
        writeln!(out, r#"[[ "${{funcstack[1]}}" = "_{name}" ]] && _clap_dynamic_completer_{name} "$@""#)?;
    }
    Ok(())
}

/// The kind of name that an argument takes.
#[derive(Clone, Copy)]
enum Kind {
    Members,
    Groups,
    /// A noderange: nodes and groups.
    Nodes,
    /// A noderange or an attribute.
    NodesOrAttributes,
    Actions,
    Profiles,
    /// The operations of a hardware command.
    Operations(&'static [&'static str]),
}

impl Kind {
    fn of(command: &str, argument: &Arg) -> Option<Self> {
        let value = argument.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str());
        match argument.get_id().as_str() {
            "member" | "without" => Some(Self::Members),
            "group" | "groups" => Some(Self::Groups),
            "noderange" | "nodes" => Some(Self::Nodes),
            "action" => Some(Self::Actions),
            "profile" if command == "deploy" => Some(Self::Profiles),
            "word" => Some(Self::Operations(operations_of(command))),
            _ if value.starts_with("NODERANGE|ATTR") => Some(Self::NodesOrAttributes),
            _ if value.starts_with("NODE") => Some(Self::Nodes),
            _ if value == "MEMBER" => Some(Self::Members),
            _ => None,
        }
    }

    fn requests(self) -> Vec<Request> {
        let groups = || Request::ListGroups(call::ListGroups { stale: true });
        match self {
            Self::Members => vec![Request::Members(call::Members { expression: None })],
            Self::Groups => vec![groups()],
            Self::Nodes | Self::NodesOrAttributes => {
                vec![groups(), Request::ListNodes(call::ListNodes { nodes: None, stale: true })]
            }
            Self::Actions => vec![Request::Actions],
            Self::Profiles => vec![Request::Profiles],
            Self::Operations(_) => Vec::new(),
        }
    }

    /// Returns the names that need no daemon. Attributes are offered once a letter is typed, so they hide no nodes.
    fn fixed_names(self, typed: &str) -> Vec<&'static str> {
        match self {
            Self::NodesOrAttributes if !typed.is_empty() => schema::DEFINITIONS.iter().map(|one| one.name).collect(),
            Self::Operations(operations) => operations.to_vec(),
            _ => Vec::new(),
        }
    }
}

/// Lets each argument of a command offer the names that it takes.
fn with_names(command: Command, socket: &Path) -> Command {
    let subcommands: Vec<_> = command.get_subcommands().map(|found| found.get_name().to_owned()).collect();
    let name = command.get_name().to_owned();
    let command = command.mut_args(|argument| match Kind::of(&name, &argument) {
        Some(kind) => {
            let socket = socket.to_owned();
            argument.add(ArgValueCompleter::new(move |typed: &OsStr| candidates(kind, &socket, typed)))
        }
        None => argument,
    });
    subcommands
        .into_iter()
        .fold(command, |command, name| command.mut_subcommand(name, |subcommand| with_names(subcommand, socket)))
}

/// Returns the names that complete the typed prefix. Errors are ignored, so that they do not disturb the user's command
/// line.
fn candidates(kind: Kind, socket: &Path, typed: &OsStr) -> Vec<CompletionCandidate> {
    let Some(typed) = typed.to_str() else { return Vec::new() };
    let start = typed.rfind(BEFORE_A_NAME).map_or(0, |at| at + 1);
    let (before, name) = typed.split_at(start);
    let mut names = query_names(kind, socket).unwrap_or_default();
    names.extend(kind.fixed_names(name).into_iter().map(str::to_owned));
    let fitting = names.iter().filter(|found| found.starts_with(name));
    fitting.map(|found| CompletionCandidate::new(format!("{before}{found}"))).collect()
}

fn query_names(kind: Kind, socket: &Path) -> Option<Vec<String>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let answers = async {
        let mut client = Client::connect(socket).await.ok()?;
        let mut names = Vec::new();
        for request in kind.requests() {
            // A user who may not ask for one thing may still see the others.
            if let Ok(answer) = client.request(&request, QUERY_TIMEOUT).await {
                names.extend(render::names(&answer));
            }
        }
        Some(names)
    };
    runtime.block_on(async { tokio::time::timeout(QUERY_TIMEOUT, answers).await }).ok()?
}
