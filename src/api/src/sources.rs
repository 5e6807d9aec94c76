//! The JSON format of what a member's hooks and actions come from, beside those that all members share.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The files of one member, and the actions that its release has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sources {
    /// The files in its directory of hooks, with `batch.d/` or `service.d/` before the names of those kinds.
    pub hooks: Vec<OwnFile>,
    /// The directory of its actions.
    pub actions_dir: PathBuf,
    /// The files there.
    pub actions: Vec<OwnFile>,
    /// The definitions of the shipped actions, by name.
    pub shipped: BTreeMap<String, String>,
}

/// A file that one member has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnFile {
    /// Its name.
    pub file: String,
    /// Eight digits that differ if its content does, or whether it is executable. Of more than 64 KiB only the length counts.
    pub checksum: String,
    /// Why a hook does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// The subdirectory of the hooks that take batches.
///
/// Programs in subdirectories were never hooks, so this changes nothing for those in the directory itself, whatever their
/// names are.
pub const BATCH_DIR: &str = "batch.d";

/// The subdirectory of the hooks that start and stop services. They get no other events.
pub const SERVICE_DIR: &str = "service.d";

/// Returns whether a file is meant as a hook: not a copy that an editor, a package manager or a person left beside it.
pub fn is_hook_file(path: &Path) -> bool {
    const COPIES: [&str; 26] = [
        "bak",
        "backup",
        "swp",
        "swo",
        "tmp",
        "orig",
        "original",
        "old",
        "new",
        "save",
        "saved",
        "copy",
        "disabled",
        "off",
        "rpmnew",
        "rpmsave",
        "rpmorig",
        "dpkg-old",
        "dpkg-new",
        "dpkg-dist",
        "dpkg-tmp",
        "ucf-old",
        "ucf-new",
        "ucf-dist",
        "pacnew",
        "pacsave",
    ];
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    // A date is a copy of that day: `notify.20261221`.
    let is_copy =
        |end: &str| COPIES.contains(&end) || end.len() >= 6 && end.bytes().all(|digit| digit.is_ascii_digit());
    let is_plain = |letter: char| letter.is_alphanumeric() || matches!(letter, '.' | '-' | '_' | '+' | ':');
    !name.starts_with('.') && name.chars().all(is_plain) && !name.rsplit_once('.').is_some_and(|(_, end)| is_copy(end))
}
