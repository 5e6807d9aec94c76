//! Periodically scans the files outside the database: hooks and actions, which should match on all members, and
//! databases that were set aside. The scan runs off the event loop, so that a slow disk does not delay leases.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use collective_config::Config;
use collective_store::{History, HistoryLimits, aside_in};

/// The interval between scans.
const EVERY: Duration = Duration::from_secs(5);
/// The size from which old database files are reported. Each join leaves a small one.
const ASIDE_BYTES_MANY: u64 = 20_000_000;

/// The maximum size of a file whose content is hashed. For a larger file, only the length is.
const BYTES_MAX: u64 = 64 << 10;
/// The execute permission bits.
const RUN: u32 = 0o111;

/// The result of the last scan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// A hash of this member's local hooks and actions; zeros before the first scan.
    pub files: [u8; 8],
    /// How much disk space databases take that were set aside, where and until when; none if it is little.
    pub set_aside: Option<String>,
    /// How many megabytes the history takes.
    pub history_mb: u64,
    /// The documents whose history lost changes to a full disk, each with the number of its last loss.
    pub lost_history: BTreeMap<u8, u64>,
}

/// Scans periodically until the returned value is dropped.
pub(super) fn watch(config: &Config) -> Arc<Mutex<Found>> {
    let (hooks, actions, state) = (config.hooks_dir.clone(), config.actions_dir.clone(), config.state_dir.clone());
    let found = Arc::<Mutex<Found>>::default();
    let kept = Arc::downgrade(&found);
    tokio::spawn(async move {
        while kept.strong_count() > 0 {
            let dirs: [PathBuf; 3] = [hooks.clone(), actions.clone(), state.clone()];
            let scan = move || {
                let history = History::in_state_dir(&dirs[2], HistoryLimits::default());
                Found {
                    files: hash_of([&dirs[0], &dirs[1]]),
                    set_aside: set_aside_in(&dirs[2]),
                    history_mb: history.bytes() / 1_000_000,
                    lost_history: history.lost().unwrap_or_default(),
                }
            };
            if let (Ok(new), Some(found)) = (tokio::task::spawn_blocking(scan).await, kept.upgrade()) {
                *found.lock().unwrap_or_else(PoisonError::into_inner) = new;
            }
            tokio::time::sleep(EVERY).await;
        }
    });
    found
}

fn set_aside_in(state_dir: &Path) -> Option<String> {
    let aside = aside_in(state_dir).ok()?;
    let bytes: u64 = aside.iter().map(|aside| aside.bytes).sum();
    if bytes < ASIDE_BYTES_MANY {
        return None;
    }
    let size = format!("{} MB in {}", bytes / 1_000_000, state_dir.display());
    let Some(until) = aside.iter().map(|aside| aside.until).collect::<Option<Vec<_>>>() else {
        return Some(format!("{size}, of which those that may hold the last copy of a write are never deleted"));
    };
    let day = humantime::format_rfc3339_seconds(until.into_iter().max()?).to_string();
    Some(format!("{size}, kept until {}", day.get(..10).unwrap_or_default()))
}

/// Returns a hash over the names and the contents of the files in some directories.
fn hash_of<const N: usize>(dirs: [&Path; N]) -> [u8; 8] {
    let mut hash = Context::new(&SHA256);
    let mut add = |part: &[u8]| {
        hash.update(&part.len().to_be_bytes());
        hash.update(part);
    };
    for dir in dirs {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let mut files: Vec<_> =
            entries.filter_map(|entry| Some((entry.file_name(), entry.path().metadata().ok()?))).collect();
        files.retain(|(_, about): &(_, Metadata)| about.is_file());
        files.sort_by(|(a, _), (b, _)| a.cmp(b));
        add(&files.len().to_be_bytes());
        for (name, about) in files {
            add(name.as_encoded_bytes());
            add(&[u8::from(about.mode() & RUN != 0)]);
            add(&about.len().to_be_bytes());
            if about.len() <= BYTES_MAX {
                add(&std::fs::read(dir.join(&name)).unwrap_or_default());
            }
        }
    }
    let mut first = [0; 8];
    first.copy_from_slice(&hash.finish().as_ref()[..8]);
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_detects_changed_names_contents_and_directories() {
        let (one, two) = (tempfile::tempdir().expect("writable"), tempfile::tempdir().expect("writable"));
        let hash = || hash_of([one.path(), two.path()]);
        let mut seen = vec![hash()];
        for (dir, name, text) in [(&one, "a", "1"), (&one, "a", "2"), (&one, "b", "2"), (&two, "b", "2")] {
            std::fs::write(dir.path().join(name), text).expect("writable");
            assert!(!seen.contains(&hash()), "{name}={text} changes nothing");
            seen.push(hash());
        }
        assert_eq!(hash(), hash());
    }
}
