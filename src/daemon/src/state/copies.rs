//! Notices that the state directory is a copy, such as one from a backup. Its jobs may have advanced since it was
//! taken.
//!
//! A file records its own time of creation, which no copy preserves. A snapshot of the whole file system is not
//! noticed.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::UNIX_EPOCH;

use collective_types::time::WallTime;

/// The marker file. It contains its own identity and, in a copy, the time at which the copy was detected.
const FILE: &str = "origin";

/// Returns when a daemon first started from this copy of a state directory; none if it is the original.
pub(crate) fn restored_at(state_dir: &Path, now: WallTime) -> Option<WallTime> {
    read_and_update(&state_dir.join(FILE), now).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot check whether the state directory is a copy");
        None
    })
}

fn read_and_update(path: &Path, now: WallTime) -> io::Result<Option<WallTime>> {
    let mut file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    let identity = identity_of(&file.metadata()?);
    let mut words = text.split_whitespace();
    let restored_at = match words.next() {
        Some(recorded) if recorded == identity => return Ok(words.next().and_then(|ms| ms.parse().ok()).map(WallTime)),
        Some(_) => Some(now),
        None => None,
    };
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{identity} {}", restored_at.map(|at| at.0.to_string()).unwrap_or_default())?;
    Ok(restored_at)
}

/// Returns the time of a file's creation, or its inode on a file system without that.
fn identity_of(file: &Metadata) -> String {
    let created = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    created.map_or_else(|| file.ino().to_string(), |time| time.as_nanos().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_the_time_of_its_first_start() {
        let dir = tempfile::tempdir().expect("writable");
        assert_eq!([1, 2].map(|ms| restored_at(dir.path(), WallTime(ms))), [None, None]);
        std::fs::write(dir.path().join(FILE), "1234 \n").expect("writable");
        assert_eq!([3, 4].map(|ms| restored_at(dir.path(), WallTime(ms))), [Some(WallTime(3)); 2]);
    }
}
