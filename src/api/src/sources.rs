//! The JSON format that lists a member's local hook and action files and its built-in actions, and the naming rules for
//! hook files. Shared definitions are not included.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ErrorCode, Refusal};

/// The files of one member, and the actions that its release has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OwnFile {
    /// Its name.
    pub file: String,
    /// An eight-digit checksum of the content and the executable bit. Above 64 KiB, the length is used instead of the
    /// content.
    pub checksum: String,
    /// Why a hook does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// The subdirectory of the hooks that take batches.
///
/// Programs in subdirectories were never hooks, so this changes nothing for those in the directory itself, whatever
/// their names are.
pub const BATCH_DIR: &str = "batch.d";

/// The subdirectory of the hooks that start and stop services. They get no other events.
pub const SERVICE_DIR: &str = "service.d";

/// Returns the error for a shared hook that does not exist. `is_shared` returns whether a hook of another name exists.
pub fn unknown_hook(hook: &str, is_shared: impl Fn(&str) -> bool) -> Refusal {
    // `hooks add` puts the directory of its type before the name of the file.
    let file = hook.rsplit('/').next().unwrap_or(hook);
    let names = [file.to_owned(), format!("{BATCH_DIR}/{file}"), format!("{SERVICE_DIR}/{file}")];
    let hint = match names.iter().find(|name| is_shared(name.as_str())) {
        Some(name) => format!("did you mean {name}?"),
        None => "list the hooks: collective hooks list".to_owned(),
    };
    Refusal::new(ErrorCode::NotFound, format!("shared hook {hook} not found"), hint)
}

/// Returns whether a file is meant as a hook: not a copy that an editor, a package manager or a person left beside it.
pub fn is_hook_file(path: &Path) -> bool {
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    let is_plain = |letter: char| letter.is_alphanumeric() || matches!(letter, '.' | '-' | '_' | '+' | ':');
    !name.starts_with('.') && name.chars().all(is_plain) && !is_copy(&name.to_lowercase())
}

/// Returns whether a file name ends like that of a copy: `note.1`, `note.bak2`, `note.sh-old`, `note.2026-12-21`.
fn is_copy(name: &str) -> bool {
    const MARKERS: &str = "bak backup bkp swp swo tmp orig original old new save saved copy disabled off rej \
        rpmnew rpmsave rpmorig dpkg-old dpkg-new dpkg-dist dpkg-tmp dpkg-bak dpkg-remove ucf-old ucf-new ucf-dist \
        pacnew pacsave";
    const SCRIPT_EXTENSIONS: [&str; 5] = ["sh", "bash", "py", "pl", "rb"];
    const SEPARATORS: [char; 3] = ['-', '_', ':'];
    let Some((stem, extension)) = name.rsplit_once('.') else { return false };
    let suffix = match extension.split_once(SEPARATORS) {
        Some((first, rest)) if SCRIPT_EXTENSIONS.contains(&first) => rest,
        _ => extension,
    };
    let word = suffix.trim_end_matches(|letter: char| letter.is_ascii_digit() || SEPARATORS.contains(&letter));
    if !word.is_empty() {
        return MARKERS.split(' ').any(|marker| marker == word);
    }
    // A short number after a digit belongs to a version or an address, as in `ping-10.0.0.1`.
    let continues_number = extension.len() < 6 && stem.ends_with(|letter: char| letter.is_ascii_digit());
    !suffix.is_empty() && (!continues_number || is_copy(stem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_files_are_not_treated_as_hooks() {
        let suffixes =
            [".1", ".1.2", ".bak2", ".BAK", ".bak.1", ".bak-20261221", ".2026-12-21", "-old", "_2", ".dpkg-new", "~"];
        for suffix in suffixes {
            assert!(!is_hook_file(Path::new(&format!("note.sh{suffix}"))), "{suffix}");
        }
        assert!(!is_hook_file(Path::new("note2.20261221")));
        for name in ["note", "10-note.sh", "backup", "note-2", "note.new-node", "note.py3", "ping-10.0.0.1", "note-1.2"]
        {
            assert!(is_hook_file(Path::new(name)), "{name}");
        }
    }
}
