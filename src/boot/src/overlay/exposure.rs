//! Finds the secrets of an overlay that others could read: keys in public files, and private lines for public files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use collective_image::{Secret, is_declared_public};

use super::{Content, Entry, Overlay, TEMPLATE_SUFFIX, appends_to, needs_ssh, stored_path};

/// Everyone may read these files in any distribution. Only the node itself knows the modes of other files.
const READABLE_FILES: [&str; 9] = [
    "/etc/bash.bashrc",
    "/etc/bashrc",
    "/etc/environment",
    "/etc/fstab",
    "/etc/hosts",
    "/etc/motd",
    "/etc/nsswitch.conf",
    "/etc/profile",
    "/etc/ssh/ssh_config",
];
/// These files must be readable, and private lines keep the accounts from the boot network. `lines.sh` has them, too.
const ACCOUNT_FILES: [&str; 2] = ["/etc/group", "/etc/passwd"];

impl Overlay {
    /// Returns the secrets in the public files by their paths, except those that are declared public.
    pub fn public_secrets(&self) -> BTreeMap<String, Secret> {
        let mut found = BTreeMap::new();
        for (path, entry) in &self.entries {
            if let Content::File(bytes) | Content::Template(bytes) = &entry.content
                && !needs_ssh(path, entry)
                && !self.declared_public.contains(stored_path(path))
                && let Some(secret) = Secret::find(appends_to(path).unwrap_or(path), bytes)
            {
                found.insert(stored_path(path).to_owned(), secret);
            }
        }
        found
    }

    /// Declares the secrets in these files and directories harmless. A private file stays private.
    pub fn declare_public(&mut self, paths: &[PathBuf]) {
        for path in self.public_secrets().into_keys() {
            if is_declared_public(&path, paths) || is_declared_public(&format!("{path}{TEMPLATE_SUFFIX}"), paths) {
                self.declared_public.insert(path);
            }
        }
    }

    /// Returns the files that get private lines, and that all users of a node are known to be able to read.
    pub fn readable_files_with_private_lines(&self) -> BTreeSet<&str> {
        let mut found = BTreeSet::new();
        for (path, entry) in self.entries.iter().filter(|(_, entry)| entry.is_private()) {
            let Some(file) = appends_to(path) else { continue };
            let is_readable = match self.entries.get(file) {
                Some(own @ Entry { content: Content::File(_) | Content::Template(_), .. }) => !needs_ssh(file, own),
                _ => READABLE_FILES.contains(&file),
            };
            if is_readable && !ACCOUNT_FILES.contains(&file) && entry.content != Content::File(Vec::new()) {
                found.insert(file);
            }
        }
        found
    }
}
