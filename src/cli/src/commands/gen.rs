//! `collective gen`: generates shell completions, man pages, the OpenAPI description, and the symlinks with the command
//! names of Confluent.

mod pages;

use std::io;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use collective_api::ErrorCode;
use collective_config::DaemonArgs;

use crate::commands::{GROUPS, help};
use crate::context::{Context, Failure, refuse};
use crate::examples::ClosingSections;
use crate::output_file::missing_folder;
use crate::{aliases, completion, overview};

#[derive(Debug, Subcommand)]
pub(crate) enum GenAction {
    /// Print the completion script for a shell
    Completions {
        /// Shell name
        shell: clap_complete::Shell,
    },
    /// Print the man page, or write all man pages to a directory
    Man {
        /// Output directory
        dir: Option<PathBuf>,
    },
    /// Print the OpenAPI description of the API
    Openapi,
    /// Create symbolic links to this program with Confluent's command names
    Links {
        /// Output directory
        dir: PathBuf,
    },
}

/// Generates the files that packages ship.
pub(crate) fn run(cx: &mut Context<'_, '_>, action: GenAction) -> Result<u8, Failure> {
    match action {
        GenAction::Completions { shell } => {
            completion::write_script(&shell.to_string(), cx.io.stdout)?;
        }
        GenAction::Man { dir: None } => main_page((cx.command_tree)()).render(&mut cx.io.stdout)?,
        GenAction::Man { dir: Some(dir) } => {
            let failed = |error| cannot_write(&dir, &error);
            std::fs::create_dir_all(&dir).map_err(failed)?;
            let mut commands = (cx.command_tree)();
            commands.build();
            write_subcommand_pages(&commands, &dir).map_err(failed)?;
            // Every command has a page, but the main page lists only those that the help lists.
            main_page((cx.command_tree)()).generate_to(&dir).map_err(failed)?;
            let daemon = clap_mangen::Man::new(daemon_command()).section("8");
            let mut page = Vec::new();
            daemon.render(&mut page).and_then(|()| std::fs::write(dir.join("collectived.8"), page)).map_err(failed)?;
            let configuration = pages::configuration(help::FILES, help::ENVIRONMENT);
            std::fs::write(dir.join("collective.toml.5"), configuration).map_err(failed)?;
            std::fs::write(dir.join("bmc.1"), pages::bmc()).map_err(failed)?;
            std::fs::write(dir.join("collective-sim.1"), include_str!("gen/collective-sim.1")).map_err(failed)?;
            std::fs::write(dir.join("noderange.7"), pages::noderange(help::NODERANGE)).map_err(failed)?;
        }
        GenAction::Openapi => writeln!(cx.io.stdout, "{:#}", collective_api::openapi())?,
        GenAction::Links { dir } => create_links(cx, &dir)?,
    }
    Ok(0)
}

fn create_links(cx: &mut Context<'_, '_>, dir: &Path) -> Result<(), Failure> {
    let program = std::env::current_exe().map_err(|error| cannot_write(dir, &error))?;
    for name in aliases::NAMES.into_iter().chain(aliases::PROGRAMS) {
        let link = dir.join(name);
        if std::fs::read_link(&link).is_ok_and(|target| target == program) {
            continue;
        }
        if aliases::PARTIAL.contains(&name)
            && let Some(other) = other_program(cx, name, dir, &program)
        {
            cx.note(format!("skipped {name}: {} can do more; to replace it, remove it first", other.display()))?;
            continue;
        }
        match std::os::unix::fs::symlink(&program, &link) {
            // Sites have their own programs with these names, and Confluent's `collate` works on our output too.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && aliases::PROGRAMS.contains(&name) => {
                cx.note(format!("skipped {}: it exists; to replace it, remove it first", link.display()))?;
            }
            created => created.map_err(|error| cannot_write(&link, &error))?,
        }
    }
    Ok(())
}

/// Returns a program of this name that a link in `dir` could replace or hide, and that is not `own`.
fn other_program(cx: &Context<'_, '_>, name: &str, dir: &Path, own: &Path) -> Option<PathBuf> {
    let path = cx.environment.get("PATH").map_or("", String::as_str);
    // sudo removes Confluent's directory from PATH.
    let directories = std::env::split_paths(path).chain([dir.to_owned(), PathBuf::from("/opt/confluent/bin")]);
    let mut candidates = directories.map(|directory| directory.join(name));
    candidates.find(|candidate| candidate.canonicalize().is_ok_and(|target| target != own))
}

fn write_subcommand_pages(parent: &clap::Command, dir: &Path) -> io::Result<()> {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let ClosingSections { notes, examples } = ClosingSections::of(command);
        let mut described = command.clone().after_help(None).after_long_help(None);
        if !notes.is_empty() {
            described = described.after_help(notes.join("\n\n"));
        }
        let man = clap_mangen::Man::new(described);
        let mut page = Vec::new();
        man.render(&mut page)?;
        if !examples.is_empty() {
            // Some formatters turn a plain apostrophe into a typographic one, which a shell does not accept.
            page.extend(pages::verbatim("EXAMPLES", &examples.join("\n\n")).replace('\'', "\\(aq").bytes());
        }
        std::fs::write(dir.join(man.get_filename()), page)?;
        write_subcommand_pages(command, dir)?;
    }
    Ok(())
}

fn main_page(commands: clap::Command) -> clap_mangen::Man {
    clap_mangen::Man::new(overview::hide_unlisted(commands, GROUPS))
}

/// The daemon's command line, for its man page.
fn daemon_command() -> clap::Command {
    let command = clap::Command::new("collectived").version(env!("CARGO_PKG_VERSION"));
    // Set last, because the flags have a description of their own.
    DaemonArgs::augment_args(command).about("Run one member of a collective")
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), missing_folder(path))
}
