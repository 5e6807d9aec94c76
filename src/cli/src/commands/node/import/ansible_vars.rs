//! Reports the variable files that Ansible would read beside an inventory, and that the import leaves out.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use collective_api::{ErrorCode, Note};
use collective_inventory::{Inventory, READ_AS_ANSIBLE, READ_AS_NAMES};
use serde::de::IgnoredAny;

use super::{ImportArgs, is_piped};
use crate::context::{Failure, refuse};
use crate::hints::shell_word;

const DIRECTORIES: [&str; 2] = ["group_vars", "host_vars"];
/// How many entries of each directory the message names.
const LISTED_MAX: usize = 5;
const PIPED_WARNING: &str = "an inventory from stdin is imported without any group_vars and host_vars; to include \
    them, import the output of: ansible-inventory -i FILE --list --export";

/// Variable files that an import does not read.
pub(super) struct Unread {
    pub(super) warning: Note,
    /// Whether they are known to exist.
    pub(super) are_dropped: bool,
}

/// Returns whether the file may have such files, if it turns out to be an Ansible inventory.
pub(super) fn may_exist(args: &ImportArgs) -> bool {
    is_piped(args) || DIRECTORIES.iter().any(|name| args.file.with_file_name(name).is_dir())
}

/// Returns the warning about such files, if there are any. With `--strict`, they are an error.
pub(super) fn check(args: &ImportArgs, inventory: &Inventory, document: &str) -> Result<Option<Unread>, Failure> {
    // The directories may not exist, so this is no error even with `--strict`.
    if is_piped(args) && inventory.read_as == READ_AS_ANSIBLE && !is_export(document) {
        return Ok(Some(Unread { warning: Note::caution(PIPED_WARNING), are_dropped: false }));
    }
    // An inventory without groups is just a list of names.
    if is_piped(args) || ![READ_AS_ANSIBLE, READ_AS_NAMES].contains(&inventory.read_as) {
        return Ok(None);
    }
    let left_out: Vec<_> = DIRECTORIES.iter().filter_map(|name| describe(&args.file.with_file_name(name))).collect();
    if left_out.is_empty() || is_export(document) {
        return Ok(None);
    }
    let message = format!("the import leaves out the variables in {}", left_out.join(" and "));
    let hint = format!(
        "to include them, import the output of: ansible-inventory -i {} --list --export",
        shell_word(&args.file.to_string_lossy())
    );
    if args.strict {
        return Err(refuse(ErrorCode::BadData, format!("{message}; nothing was imported"), hint));
    }
    Ok(Some(Unread { warning: Note::caution(format!("{message}; {hint}")), are_dropped: true }))
}

/// Names a directory with its first entries; none if it has nothing for Ansible.
fn describe(directory: &Path) -> Option<String> {
    let Ok(entries) = fs::read_dir(directory) else {
        return directory.is_dir().then(|| directory.display().to_string());
    };
    let mut names: Vec<_> = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.retain(|name| !name.starts_with('.') && !name.ends_with('~'));
    names.sort();
    if names.len() > LISTED_MAX {
        let more = names.split_off(LISTED_MAX).len();
        names.push(format!("and {more} more"));
    }
    (!names.is_empty()).then(|| format!("{} ({})", directory.display(), names.join(", ")))
}

/// Returns whether a document is the output of `ansible-inventory`, which already includes these variables.
fn is_export(document: &str) -> bool {
    serde_json::from_str::<BTreeMap<String, IgnoredAny>>(document).is_ok_and(|keys| keys.contains_key("_meta"))
}
