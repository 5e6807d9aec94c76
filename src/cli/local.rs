//! Commands that need no daemon: configuration, hooks, completions, man pages, links.

mod pages;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory};
use serde::Serialize;
use serde_json::Value;

use super::args::{Cli, ConfigAction, GenAction, HooksAction};
use super::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use super::format::table;
use super::render::Form;
use super::{aliases, completion, topics};
use crate::config::{self, Config, ConfigError, DaemonArgs, KEYS, Origins, Overrides};
use crate::proto::hooks::{BATCH_DIR, is_hook_file};
use crate::proto::request::{ErrorCode, Request, Response};

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        refuse(ErrorCode::Configuration, error.to_string(), "correct it, then: collective config check")
    }
}

/// Loads the configuration: the given file, that of `COLLECTIVE_CONFIG`, or the default one.
fn load(cx: &Context<'_, '_>, file: Option<PathBuf>) -> Result<(Config, Origins), Failure> {
    let file = file.or_else(|| cx.environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
    let overrides = Overrides { environment: cx.environment.clone(), ..Overrides::default() };
    Ok(Config::load(file.as_deref(), overrides)?)
}

/// Checks or prints the configuration.
pub(super) fn config(cx: &mut Context<'_, '_>, action: ConfigAction) -> Result<u8, Failure> {
    match action {
        ConfigAction::Check { file } => {
            let (config, _) = load(cx, file.clone())?;
            config.member_name()?;
            let file = file.or_else(|| cx.environment.get("COLLECTIVE_CONFIG").map(PathBuf::from));
            if let [first, ..] = &config::unreadable(file.as_deref())[..] {
                return Err(refuse(ErrorCode::Configuration, first.clone(), "then: systemctl restart collectived"));
            }
            let document = BTreeMap::from([("schema", "collective.config-check/1"), ("state", "ok")]);
            cx.print_document(&document, "the configuration is valid\n")?;
        }
        ConfigAction::Show { .. } if cx.asks_other_member() => {
            cx.ask_and_print(&Request::Configuration, Form::Plain)?;
        }
        ConfigAction::Show { file, origin } => {
            let (config, origins) = load(cx, file)?;
            show_config(cx, &config, &origins, origin)?;
        }
    }
    Ok(0)
}

#[derive(Serialize)]
struct ShownConfig {
    schema: &'static str,
    values: BTreeMap<&'static str, ShownValue>,
}

#[derive(Serialize)]
struct ShownValue {
    value: Value,
    origin: String,
}

/// Prints the keys in the format of a configuration file.
fn show_config(cx: &mut Context<'_, '_>, config: &Config, origins: &Origins, origin: bool) -> Result<(), Failure> {
    let failed = |error: serde_json::Error| refuse(ErrorCode::Internal, error.to_string(), "");
    let all = serde_json::to_value(config).map_err(failed)?;
    let mut values = BTreeMap::new();
    let mut rows = Vec::new();
    for (key, line) in KEYS.iter().zip(config.lines()) {
        let value = all.get(key).cloned().unwrap_or_default();
        let from = origins.get(key).cloned().unwrap_or_default().to_string();
        rows.push(if origin { vec![line, format!("# {from}")] } else { vec![line] });
        values.insert(*key, ShownValue { value, origin: from });
    }
    cx.print_document(&ShownConfig { schema: "collective.config/1", values }, &table(None, rows))
}

#[derive(Serialize)]
struct Hooks {
    schema: &'static str,
    directory: PathBuf,
    hooks: Vec<Hook>,
}

#[derive(Serialize)]
struct Hook {
    hook: String,
    /// Whether one start takes many events.
    batches: bool,
    /// Why it cannot run.
    problem: Option<&'static str>,
}

/// Lists the hooks.
pub(super) fn hooks(cx: &mut Context<'_, '_>, action: HooksAction) -> Result<u8, Failure> {
    let HooksAction::List { config } = action;
    // The daemon may have been told another directory than the configuration says.
    let running = match cx.ask(&Request::Actions, ANSWER_TIMEOUT) {
        Ok(Response::Actions(found)) if config.is_none() => found.hooks_dir,
        _ => None,
    };
    let directory = match running {
        Some(directory) => directory,
        None => load(cx, config)?.0.hooks_dir,
    };
    let hooks = match list_hooks(&directory) {
        Ok(hooks) => hooks,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            cx.note(&format!("there is no {}: no hooks", directory.display()))?;
            Vec::new()
        }
        Err(error) => {
            let message = format!("cannot read {}: {error}", directory.display());
            return Err(refuse(ErrorCode::Permission, message, "use sudo"));
        }
    };
    let rows = hooks.iter().map(|hook| {
        let starts = if hook.batches { "for a batch" } else { "for each event" };
        vec![hook.hook.clone(), hook.problem.unwrap_or("ok").to_owned(), starts.to_owned()]
    });
    let text = table(Some(&["HOOK", "STATE", "STARTS"]), rows.collect());
    cx.print_document(&Hooks { schema: "collective.hooks/1", directory, hooks }, &text)?;
    Ok(0)
}

fn list_hooks(directory: &Path) -> io::Result<Vec<Hook>> {
    let mut hooks = list_hooks_in(directory, "")?;
    let batch_dir = directory.join(BATCH_DIR);
    if batch_dir.is_dir() {
        hooks.retain(|hook| hook.hook != BATCH_DIR);
        hooks.extend(list_hooks_in(&batch_dir, &format!("{BATCH_DIR}/"))?);
    }
    Ok(hooks)
}

fn list_hooks_in(directory: &Path, prefix: &str) -> io::Result<Vec<Hook>> {
    let mut hooks = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let found = std::fs::metadata(entry.path());
        let problem = match found {
            Err(_) => Some("cannot be read"),
            Ok(found) if !found.is_file() => Some("not a file"),
            Ok(found) if found.mode() & 0o111 == 0 => Some("not executable"),
            Ok(found) if found.mode() & 0o022 != 0 => Some("others may write it: chmod go-w"),
            Ok(found) if found.uid() != 0 => Some("not owned by root"),
            Ok(_) if !is_hook_file(&entry.path()) => Some("a copy, which never runs"),
            Ok(_) => wrong_beginning(&entry.path()),
        };
        let hook = format!("{prefix}{}", entry.file_name().to_string_lossy());
        hooks.push(Hook { hook, batches: !prefix.is_empty(), problem });
    }
    hooks.sort_by(|left, right| left.hook.cmp(&right.hook));
    Ok(hooks)
}

/// Returns why the kernel cannot start a program, according to its first line.
fn wrong_beginning(path: &Path) -> Option<&'static str> {
    let mut start = Vec::new();
    // A file that this user may not read is not checked.
    std::fs::File::open(path).and_then(|file| file.take(256).read_to_end(&mut start)).ok()?;
    let first = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if !first.starts_with(b"#!") {
        return (!start.starts_with(b"\x7fELF")).then_some("its first line is no #! line, such as #!/bin/sh");
    }
    first.ends_with(b"\r").then_some("it has Windows line endings: sed -i 's/\\r$//' FILE")
}

/// Generates the files that packages ship.
pub(super) fn generate(cx: &mut Context<'_, '_>, action: GenAction) -> Result<u8, Failure> {
    match action {
        GenAction::Completions { shell } => {
            completion::write_script(&shell.to_string(), cx.io.stdout)?;
        }
        GenAction::Man { dir: None } => clap_mangen::Man::new(Cli::command()).render(&mut cx.io.stdout)?,
        GenAction::Man { dir: Some(dir) } => {
            let failed = |error| cannot_write(&dir, &error);
            std::fs::create_dir_all(&dir).map_err(failed)?;
            clap_mangen::generate_to(Cli::command(), &dir).map_err(failed)?;
            let daemon = clap_mangen::Man::new(daemon_command()).section("8");
            let mut page = Vec::new();
            daemon.render(&mut page).and_then(|()| std::fs::write(dir.join("collectived.8"), page)).map_err(failed)?;
            let configuration = pages::configuration(topics::FILES, topics::ENVIRONMENT);
            std::fs::write(dir.join("collective.toml.5"), configuration).map_err(failed)?;
            std::fs::write(dir.join("noderange.7"), pages::noderange(topics::NODERANGE)).map_err(failed)?;
        }
        GenAction::Links { dir } => {
            let program = std::env::current_exe().map_err(|error| cannot_write(&dir, &error))?;
            for name in aliases::NAMES {
                let link = dir.join(name);
                if std::fs::read_link(&link).is_ok_and(|target| target == program) {
                    continue;
                }
                std::os::unix::fs::symlink(&program, &link).map_err(|error| cannot_write(&link, &error))?;
            }
        }
    }
    Ok(0)
}

/// The daemon's command line, for its man page.
fn daemon_command() -> clap::Command {
    let command = clap::Command::new("collectived").version(env!("CARGO_PKG_VERSION"));
    // Set last, because the flags have a description of their own.
    DaemonArgs::augment_args(command).about("The daemon of one member of a collective")
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    refuse(ErrorCode::Failure, format!("cannot write {}: {error}", path.display()), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_that_the_kernel_would_not_start_is_told_by_its_first_line() {
        let folder = tempfile::tempdir().expect("writable");
        let beginning = |text: &[u8]| {
            let hook = folder.path().join("hook");
            std::fs::write(&hook, text).expect("writable");
            wrong_beginning(&hook)
        };
        assert_eq!(beginning(b"#!/bin/sh\necho\r\n"), None);
        assert_eq!(beginning(b"\x7fELF\x02\x01"), None);
        assert!(beginning(b"#!/bin/sh\r\necho\r\n").expect("wrong").contains("Windows line endings"));
        for text in [&b"echo\n"[..], b"", b"\xEF\xBB\xBF#!/bin/sh\n"] {
            assert!(beginning(text).expect("wrong").contains("no #! line"), "{text:?}");
        }
    }
}
