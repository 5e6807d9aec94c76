//! Lists this member's local hook and action files and its built-in actions, so that they can be inspected from any
//! member.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use collective_api::{BATCH_DIR, OwnFile, SERVICE_DIR, Sources, is_hook_file};
use data_encoding::HEXLOWER;

use super::{permissions, shipped};

/// Longer files are not read, because that would delay lease renewals.
const READ_BYTES_MAX: u64 = 64 << 10;

/// Returns the files in the two directories, and the shipped definitions.
pub fn sources(hooks_dir: &Path, actions_dir: &Path) -> Sources {
    let hooks_dir = std::path::absolute(hooks_dir).unwrap_or_else(|_| hooks_dir.to_owned());
    let kinds = [BATCH_DIR, SERVICE_DIR].map(|kind| hooks_dir.join(kind));
    let plain = files_in(&hooks_dir).into_iter().filter(|path| !(kinds.contains(path) && path.is_dir()));
    let hooks = plain.chain(kinds.iter().flat_map(|dir| files_in(dir)));
    Sources {
        hooks: hooks.map(|path| OwnFile { problem: problem_of_hook(&path), ..own_file(&hooks_dir, &path) }).collect(),
        actions_dir: actions_dir.to_owned(),
        actions: files_in(actions_dir).iter().map(|path| own_file(actions_dir, path)).collect(),
        shipped: shipped::texts().map(|(name, text)| (name.to_owned(), text.to_owned())).collect(),
    }
}

pub(super) fn files_in(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

fn own_file(dir: &Path, path: &Path) -> OwnFile {
    let mut hash = Context::new(&SHA256);
    if let Some(about) = path.metadata().ok().filter(std::fs::Metadata::is_file) {
        hash.update(&[u8::from(about.mode() & permissions::EXECUTABLE != 0)]);
        hash.update(&about.len().to_be_bytes());
        if about.len() <= READ_BYTES_MAX {
            hash.update(&std::fs::read(path).unwrap_or_default());
        }
    }
    let file = path.strip_prefix(dir).unwrap_or(path).to_string_lossy().into_owned();
    OwnFile { file, checksum: HEXLOWER.encode(&hash.finish().as_ref()[..4]), problem: None }
}

/// Returns why a file does not run as a hook, by the checks that are made before it would.
fn problem_of_hook(path: &Path) -> Option<String> {
    if !is_hook_file(path) {
        return Some("ignored: named like a backup file".to_owned());
    }
    let reason = permissions::executable(path).err().or_else(|| permissions::lacks_interpreter(path))?;
    Some(reason.strip_prefix("is ").unwrap_or(&reason).to_owned())
}
