//! `collective hooks`: lists the hooks on this member, and manages those that all members share.

mod compare;

use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use collective_api::{Actions, BATCH_DIR, ErrorCode, OwnFile, Request, SERVICE_DIR, call, is_hook_file, unknown_hook};
use serde::Serialize;

use super::config::load;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::format::table;
use crate::permissions::check_permission;
use crate::timeouts::WRITE_TIMEOUT;

/// What to do with hooks.
#[derive(Debug, Subcommand)]
pub(crate) enum HooksAction {
    /// List the hooks, with the reason if one cannot run
    List {
        /// Read this configuration file
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Show hooks and action files that differ between members; exits with 0 if none do
    Compare,
    /// Show the script of a shared hook
    Show {
        /// Hook name, as shown by `hooks list`
        hook: String,
    },
    /// Share a hook with all members
    Add {
        /// Script file; its name becomes the hook name. A file in batch.d or service.d becomes a hook of that type
        file: PathBuf,
        /// Add a batch hook, which receives many events at once
        #[arg(long)]
        batch: bool,
        /// Add a service hook, which starts and stops a service
        #[arg(long, conflicts_with = "batch")]
        service: bool,
    },
    /// Remove a shared hook from all members
    Remove {
        /// Hook name, as shown by `hooks list`
        hook: String,
    },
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
    /// Whether one invocation handles a batch of events.
    batches: bool,
    /// Whether it starts and stops a service.
    service: bool,
    /// Whether all members have it.
    shared: bool,
    /// Why it cannot run.
    problem: Option<String>,
}

impl Hook {
    fn new(hook: String, shared: bool, problem: Option<&str>) -> Self {
        let problem = problem.map(str::to_owned);
        let dir = hook.split_once('/').map(|(dir, _)| dir);
        Self { batches: dir == Some(BATCH_DIR), service: dir == Some(SERVICE_DIR), hook, shared, problem }
    }

    fn row(&self) -> Vec<String> {
        let starts = match self {
            Self { batches: true, .. } => "for a batch",
            Self { service: true, .. } => "for a service",
            _ => "for each event",
        };
        let state = self.problem.as_deref().unwrap_or(if self.shared { "ok, shared" } else { "ok" });
        vec![self.hook.clone(), state.to_owned(), starts.to_owned()]
    }
}

pub(crate) fn run(cx: &mut Context<'_, '_>, action: HooksAction) -> Result<u8, Failure> {
    match action {
        HooksAction::List { config } => list(cx, config),
        HooksAction::Compare => compare::compare(cx),
        HooksAction::Show { hook } => {
            check_permission(cx, Request::ShareHook(call::ShareHook { hook: hook.clone(), script: None }))?;
            let found = cx.call(call::Actions, ANSWER_TIMEOUT)?;
            let missing = || Failure::Refused(unknown_hook(&hook, |other| found.shared_hooks.contains_key(other)));
            cx.print_text(found.shared_hooks.get(&hook).ok_or_else(missing)?)?;
            Ok(0)
        }
        HooksAction::Add { file, batch, service } => {
            let script = cx.read_definition(&file)?;
            let whole = std::path::absolute(&file).unwrap_or_default();
            let is_in = |dir: &str| !(batch || service) && whole.parent().is_some_and(|parent| parent.ends_with(dir));
            let kinds = [(BATCH_DIR, batch), (SERVICE_DIR, service)];
            let dir = kinds.into_iter().find(|(dir, is_set)| *is_set || is_in(dir)).map(|(dir, _)| format!("{dir}/"));
            let hook = dir.unwrap_or_default() + &file.file_name().unwrap_or_default().to_string_lossy();
            cx.change(&Request::ShareHook(call::ShareHook { hook, script: Some(script) }), WRITE_TIMEOUT)
        }
        HooksAction::Remove { hook } => {
            cx.change(&Request::ShareHook(call::ShareHook { hook, script: None }), WRITE_TIMEOUT)
        }
    }
}

fn list(cx: &mut Context<'_, '_>, config: Option<PathBuf>) -> Result<u8, Failure> {
    let running = match config.is_none().then(|| cx.call(call::Actions, ANSWER_TIMEOUT)) {
        Some(Ok(found)) => found,
        Some(Err(failure)) if cx.is_remote() => return Err(failure),
        Some(Err(Failure::Refused(refusal))) => {
            cx.note(format!("showing local files only, without shared hooks: {}", refusal.message))?;
            Actions::default()
        }
        _ => Actions::default(),
    };
    let Actions { hooks_dir, shared_hooks: shared, sources, .. } = running;
    // The daemon may have been started with another directory than the configured one.
    let directory = match hooks_dir {
        Some(directory) => directory,
        None => load(cx, config)?.0.hooks_dir,
    };
    let of_file = |own: OwnFile| Hook::new(own.file, false, own.problem.as_deref());
    let own =
        sources.map_or_else(|| list_hooks(&directory), |found| Ok(found.hooks.into_iter().map(of_file).collect()));
    let mut hooks = match own {
        Ok(hooks) => hooks,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            if shared.is_empty() {
                cx.note(format!("no hooks: {} does not exist", directory.display()))?;
            }
            Vec::new()
        }
        Err(error) => {
            let message = format!("cannot read {}: {error}", directory.display());
            return Err(refuse(ErrorCode::Permission, message, "run the command with sudo"));
        }
    };
    for name in shared.into_keys() {
        let is_replaced = hooks.iter().any(|own| own.hook == name);
        hooks.push(Hook::new(name, true, is_replaced.then_some("shared, but overridden by a local file")));
    }
    let text = table(Some(&["HOOK", "STATE", "STARTS"]), hooks.iter().map(Hook::row).collect());
    cx.print_document(&Hooks { schema: "collective.hooks/1", directory, hooks }, &text)?;
    Ok(0)
}

/// Lists the local hook files, for use without a daemon.
fn list_hooks(directory: &Path) -> io::Result<Vec<Hook>> {
    let mut hooks = list_hooks_in(directory, "")?;
    for name in [BATCH_DIR, SERVICE_DIR].into_iter().filter(|name| directory.join(name).is_dir()) {
        hooks.retain(|hook| hook.hook != name);
        hooks.extend(list_hooks_in(&directory.join(name), &format!("{name}/"))?);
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
            Ok(found) if found.mode() & 0o022 != 0 => Some("writable by other users: chmod go-w"),
            Ok(found) if found.uid() != 0 => Some("not owned by root"),
            Ok(_) if !is_hook_file(&entry.path()) => Some("ignored: named like a backup file"),
            Ok(_) => wrong_beginning(&entry.path()),
        };
        let hook = format!("{prefix}{}", entry.file_name().to_string_lossy());
        hooks.push(Hook::new(hook, false, problem));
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
        return (!start.starts_with(b"\x7fELF")).then_some("the first line must be a shebang, such as #!/bin/sh");
    }
    first.ends_with(b"\r").then_some("it has Windows line endings: sed -i 's/\\r$//' FILE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hook_with_an_invalid_first_line_is_reported() {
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
            assert!(beginning(text).expect("wrong").contains("must be a shebang"), "{text:?}");
        }
    }
}
