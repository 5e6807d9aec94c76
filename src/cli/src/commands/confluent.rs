//! The parts of Confluent's command line that `collective` itself does not offer: whole programs, such as `noderun`,
//! and options that a command has only under its Confluent name, such as `nodedeploy -r`.

mod ansible;
mod collate;
mod hosts;
mod local;
mod nodedeploy;
mod nodeping;
mod nodersync;
mod noderun;
mod nodesensors;
mod osdeploy;
mod template;

use std::ffi::OsString;

use clap::{ArgMatches, Args, Command, CommandFactory, FromArgMatches, Parser};
use collective_api::ErrorCode;
use collective_config::Environment;

use crate::context::{Context, Failure, Io, refuse};
use crate::offline::Offline;
use crate::options::Global;

// These programs lack the global options, whose letters mean something else here. The environment selects the daemon.
#[derive(Debug, Parser)]
#[command(multicall = true, infer_long_args = true, max_term_width = 100)]
enum Program {
    /// Run a local command once for each node
    Noderun(noderun::NoderunArgs),
    /// Copy files to nodes with rsync
    Nodersync(nodersync::NodersyncArgs),
    /// Group the nodes that have identical output; reads lines of the form NODE: TEXT
    Collate(collate::CollateArgs),
    /// Add the names and addresses of nodes to /etc/hosts
    Confluent2hosts(hosts::HostsArgs),
    /// Write the groups of nodes to an Ansible inventory in INI format
    Confluent2ansible(ansible::AnsibleArgs),
    /// Set up the SSH certificate authority, or list the OS profiles
    Osdeploy(osdeploy::OsdeployArgs),
}

/// Runs the program with this name, which is one of [`crate::aliases::PROGRAMS`].
pub(crate) fn run_program(
    name: String,
    args: &[OsString],
    environment: &Environment,
    io: &mut Io<'_>,
    offline: &Offline,
    command_tree: fn() -> Command,
) -> Result<u8, Failure> {
    let words = match Program::command().try_get_matches_from(args) {
        Ok(words) => words,
        Err(error) if error.use_stderr() => {
            write!(io.stderr, "{}", error.render())?;
            return Ok(ErrorCode::Usage.exit());
        }
        Err(help) => {
            write!(io.stdout, "{}", help.render())?;
            return Ok(0);
        }
    };

    let global = args_from(&Global::augment_args(Command::new("collective")).get_matches_from([&name]))?;
    let cx = &mut Context::new(global, environment, io, offline, command_tree)?;
    cx.is_confluent = true;
    cx.command = name;
    cx.typed = args.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    cx.answer_by_options(&words);
    match args_from(&words)? {
        Program::Noderun(args) => noderun::run(cx, &args),
        Program::Nodersync(args) => nodersync::run(cx, &args),
        Program::Collate(args) => collate::run(cx, &args),
        Program::Confluent2hosts(args) => hosts::run(cx, &args),
        Program::Confluent2ansible(args) => ansible::run(cx, &args),
        Program::Osdeploy(args) => osdeploy::run(cx, &args),
    }
}

/// Adds the options that exist only under this name to the command that it is translated to.
pub(crate) fn with_own_options(commands: Command, name: &str) -> Command {
    commands.mut_subcommands(|command| match (name, command.get_name()) {
        ("nodedeploy", "deploy") => nodedeploy::with_options(command),
        ("nodeping", "alive") => nodeping::with_options(command),
        ("nodesensors", "sensors") => nodesensors::with_options(command),
        _ => command,
    })
}

/// Runs a command that [`with_own_options`] has extended. Returns `None` for all others.
pub(crate) fn run_extended(cx: &mut Context<'_, '_>, words: &ArgMatches) -> Option<Result<u8, Failure>> {
    let run = match cx.command.as_str() {
        "nodedeploy" => nodedeploy::run,
        "nodeping" => nodeping::run,
        "nodesensors" => nodesensors::run,
        _ => return None,
    };
    Some(run(cx, words.subcommand()?.1))
}

/// Converts parsed words to the arguments of a command, without the options that only one of its names has.
fn args_from<T: FromArgMatches>(words: &ArgMatches) -> Result<T, Failure> {
    T::from_arg_matches(words).map_err(|error| refuse(ErrorCode::Internal, error.to_string(), ""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::aliases::PROGRAMS;

    #[test]
    fn each_linked_name_is_a_program() {
        Program::command().debug_assert();
        assert_eq!(Program::command().get_subcommands().map(Command::get_name).collect::<Vec<_>>(), PROGRAMS);
    }
}
