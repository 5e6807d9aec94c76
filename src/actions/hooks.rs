//! Hooks: executables in a directory, run for events.

use std::path::{Path, PathBuf};

use super::{Authority, Job, OUTPUT_BYTES_MAX, environment, trust};
use crate::proto::hooks::{BATCH_DIR, Hook, Start, is_hook_file};

/// The hooks of one directory.
#[derive(Clone, Debug)]
pub struct Hooks {
    dir: PathBuf,
}

impl Hooks {
    /// Creates the hooks of a directory, which is read again when something has happened.
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Returns the hooks that may run, sorted by name, and for each other hook the reason why it may not. Those in the
    /// subdirectory [`BATCH_DIR`] take batches and come last.
    ///
    /// Hidden files, editors' backup files and files that package managers leave behind are ignored.
    pub fn scan(&self) -> (Vec<Hook>, Vec<String>) {
        let (mut hooks, mut skipped) = (Vec::new(), Vec::new());
        let batch_dir = self.dir.join(BATCH_DIR);
        for (dir, takes_batches) in [(&self.dir, false), (&batch_dir, true)] {
            // A missing directory has no hooks.
            let Ok(entries) = std::fs::read_dir(dir) else { continue };
            let paths = entries.flatten().map(|entry| entry.path());
            let mut paths: Vec<_> =
                paths.filter(|path| is_hook_file(path) && !(*path == batch_dir && path.is_dir())).collect();
            paths.sort();
            for path in paths {
                match trust::executable(&path) {
                    Ok(_) => hooks.push(Hook { name: self.name_of(&path), takes_batches }),
                    Err(reason) => skipped.push(format!("hook {} skipped: it {reason}", path.display())),
                }
            }
        }
        (hooks, skipped)
    }

    fn name_of(&self, path: &Path) -> String {
        path.strip_prefix(&self.dir).unwrap_or(path).to_string_lossy().into_owned()
    }

    /// Creates the job of one start of a hook.
    ///
    /// A hook that takes batches finds the nodes and their tokens only in its input.
    pub fn job(&self, start: &Start) -> Job {
        let first = start.events.first();
        let node = first.and_then(|told| told.event.node.clone()).filter(|_| !start.hook.takes_batches);
        let mut env = first.map_or_else(Default::default, |told| {
            let token = told.event.token.clone().unwrap_or_default();
            let authority = Authority { member: told.member.clone(), token, deadline: start.deadline };
            environment(&authority, node.as_ref())
        });
        if start.hook.takes_batches {
            env.remove("COLLECTIVE_TOKEN");
        }
        env.insert("COLLECTIVE_EVENT".to_owned(), first.map_or("", |told| told.event.kind.word()).to_owned());
        let lines = start.events.iter().filter_map(|told| serde_json::to_string(&told.event).ok());
        Job {
            node,
            device: None,
            is_urgent: false,
            argv: vec![self.dir.join(&start.hook.name).to_string_lossy().into_owned()],
            env,
            stdin: lines.map(|line| line + "\n").collect(),
            deadline: start.deadline,
            timeout: start.timeout,
            output_bytes_max: OUTPUT_BYTES_MAX / 16,
            terminal: None,
        }
    }
}
