//! Discovers hooks and builds their invocations. A hook is an executable in the hook directory, or a script shared by
//! all members, that runs in response to an event.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use collective_api::{BATCH_DIR, SERVICE_DIR, is_hook_file};
use collective_core::hooks::{Hook, Start};

use super::sources::files_in;
use super::{Authority, Invocation, OUTPUT_BYTES_MAX, environment, health_check, permissions, script};

/// The local hooks of one directory, and those that all members share. Clones share the scripts.
#[derive(Clone, Debug)]
pub struct Hooks {
    dir: PathBuf,
    /// The socket of the member that runs them.
    socket: Option<String>,
    /// The shared scripts, by name. A local file of the same name takes precedence.
    shared: Arc<Mutex<BTreeMap<String, Arc<str>>>>,
}

/// The hook of a service.
#[derive(Debug)]
pub(super) struct ServiceHook {
    /// The command that runs it, without the verb and the value.
    pub(super) command: Vec<String>,
    /// How often it wants to be called with `check`, if at all.
    pub(super) check_interval: Option<Duration>,
}

/// Checks the script of a hook that is to be shared.
///
/// # Errors
/// The reason why the script cannot run, worded for its author.
pub fn check_script(hook: &str, text: &str) -> Result<(), String> {
    let invalid = |reason| format!("the hook {hook} {reason}");
    script::command(hook, text).map_err(invalid)?;
    if Path::new(hook).starts_with(SERVICE_DIR) {
        health_check::interval(text.as_bytes()).map_err(invalid)?;
    }
    Ok(())
}

impl Hooks {
    /// Creates the hooks of a directory, which is read again when something has happened.
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), socket: None, shared: Arc::default() }
    }

    /// Passes the member's socket to the hooks, so that `collective` works in them with any runtime directory.
    pub(crate) fn with_socket(self, socket: &Path) -> Self {
        Self { socket: Some(socket.to_string_lossy().into_owned()), ..self }
    }

    /// Returns the environment variable that names the socket.
    pub(super) fn socket_variable(&self) -> Option<(String, String)> {
        Some(("COLLECTIVE_SOCKET".to_owned(), self.socket.clone()?))
    }

    /// Replaces the scripts that all members share.
    pub fn share(&self, scripts: &BTreeMap<&str, &str>) {
        *self.shared() = scripts.iter().map(|(name, text)| ((*name).to_owned(), Arc::from(*text))).collect();
    }

    /// Returns these scripts, by name.
    pub fn scripts(&self) -> BTreeMap<String, String> {
        self.shared().iter().map(|(name, text)| (name.clone(), text.to_string())).collect()
    }

    fn shared(&self) -> MutexGuard<'_, BTreeMap<String, Arc<str>>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_file(&self, name: &str) -> bool {
        self.dir.join(name).symlink_metadata().is_ok()
    }

    /// Returns the hook of a service. This blocks.
    ///
    /// # Errors
    /// Why there is none, or why it cannot run.
    pub(super) fn of_service(&self, service: &str) -> Result<ServiceHook, String> {
        let name = format!("{SERVICE_DIR}/{service}");
        let (command, text) = if self.has_file(&name) {
            let path = self.dir.join(&name);
            permissions::executable(&path).map_err(|reason| format!("{} {reason}", path.display()))?;
            let mut head = Vec::new();
            // A binary may be executable without being readable. It gets no health checks.
            let _ =
                File::open(&path).and_then(|file| file.take(health_check::HEAD_BYTES as u64).read_to_end(&mut head));
            (vec![path.to_string_lossy().into_owned()], head)
        } else {
            let text = self.shared().get(&name).cloned();
            let text = text.ok_or_else(|| format!("hook {name} not found; list the hooks: collective hooks list"))?;
            (command_of(&name, &text)?, text.as_bytes().to_vec())
        };
        let check_interval = health_check::interval(&text).map_err(|reason| format!("the hook {name} {reason}"))?;
        Ok(ServiceHook { command, check_interval })
    }

    /// Returns the hooks that may run, sorted by name, and for each other hook the reason why it may not. Those in the
    /// subdirectory [`BATCH_DIR`] take batches and come last.
    ///
    /// Hidden files, editors' backup files and files that package managers leave behind are ignored.
    pub fn scan(&self) -> (Vec<Hook>, Vec<String>) {
        let (mut hooks, mut skipped) = (Vec::new(), Vec::new());
        let batch_dir = self.dir.join(BATCH_DIR);
        let is_subdirectory = |path: &Path| (path == batch_dir || path == self.dir.join(SERVICE_DIR)) && path.is_dir();
        for (dir, takes_batches) in [(&self.dir, false), (&batch_dir, true)] {
            // A missing directory has no hooks.
            for path in files_in(dir).into_iter().filter(|path| is_hook_file(path) && !is_subdirectory(path)) {
                match permissions::executable(&path) {
                    Ok(_) => hooks.push(Hook { name: self.name_of(&path), takes_batches, script: None }),
                    Err(reason) => skipped.push(format!("hook {} skipped: it {reason}", path.display())),
                }
            }
        }
        let shared = self.shared().clone();
        for (name, text) in shared.into_iter().filter(|(name, _)| !self.has_file(name)) {
            let dir = name.split_once('/').map(|(dir, _)| dir);
            match command_of(&name, &text) {
                _ if dir == Some(SERVICE_DIR) => {}
                Ok(_) => hooks.push(Hook { takes_batches: dir == Some(BATCH_DIR), name, script: Some(text) }),
                Err(reason) => skipped.push(format!("shared hook skipped: {reason}")),
            }
        }
        (hooks, skipped)
    }

    fn name_of(&self, path: &Path) -> String {
        path.strip_prefix(&self.dir).unwrap_or(path).to_string_lossy().into_owned()
    }

    /// Creates the invocation of one start of a hook.
    ///
    /// A hook that takes batches finds the nodes and their tokens only in its input.
    pub fn job(&self, start: &Start) -> Invocation {
        let first = start.events.first();
        let node = if !start.hook.takes_batches { first.and_then(|queued| queued.event.node.clone()) } else { None };
        let mut env = first.map_or_else(Default::default, |queued| {
            let token = queued.event.token.clone().unwrap_or_default();
            let authority = Authority { member: queued.member.clone(), token, deadline: start.deadline };
            environment(&authority, node.as_ref())
        });
        env.extend(self.socket_variable());
        if start.hook.takes_batches {
            env.remove("COLLECTIVE_TOKEN");
        }
        env.insert("COLLECTIVE_EVENT".to_owned(), first.map_or("", |queued| queued.event.kind.word()).to_owned());
        if let Some(change) = first.and_then(|queued| queued.event.change.as_ref())
            && !start.hook.takes_batches
        {
            env.insert("COLLECTIVE_MONITOR".to_owned(), change.monitor.clone());
            env.insert("COLLECTIVE_STATE".to_owned(), change.state.replace('\0', ""));
        }
        let argv = match &start.hook.script {
            // Without a program, the invocation reports that it was not started.
            Some(text) => command_of(&start.hook.name, text).unwrap_or_default(),
            None => vec![self.dir.join(&start.hook.name).to_string_lossy().into_owned()],
        };
        let lines = start.events.iter().filter_map(|queued| serde_json::to_string(&queued.event).ok());
        Invocation {
            node,
            device: None,
            is_urgent: false,
            argv,
            env,
            secrets: Vec::new(),
            stdin: lines.map(|line| line + "\n").collect(),
            deadline: start.deadline,
            timeout: start.timeout,
            output_bytes_max: OUTPUT_BYTES_MAX / 16,
            terminal: None,
        }
    }
}

/// Returns the command that runs a shared script.
fn command_of(name: &str, text: &str) -> Result<Vec<String>, String> {
    let (program, arguments) = script::command(name, text).map_err(|reason| format!("{name} {reason}"))?;
    let program = permissions::program(&program).map_err(|reason| format!("{program} of {name} {reason}"))?;
    Ok([program].into_iter().chain(arguments).collect())
}
