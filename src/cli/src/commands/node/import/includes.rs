//! Reads the files that Slurm's configuration includes.

use std::fs;
use std::path::Path;

use collective_types::text::decode;

use super::IMPORT_BYTES_MAX;

/// Returns the contents of a file with those that it includes. Only files in or below its directory are read, so that
/// an inventory from elsewhere cannot name any file of the user.
pub(super) fn resolve(file: &Path, contents: Vec<u8>) -> Vec<u8> {
    let (Ok(text), Ok(file)) = (str::from_utf8(&contents), file.canonicalize()) else { return contents };
    if !file.is_file() {
        return contents;
    }
    let Some(directory) = file.parent() else { return contents };
    let mut bytes_left = IMPORT_BYTES_MAX.saturating_sub(contents.len() as u64);
    let mut read = |name: &str| {
        // A copy of /etc/slurm still names its files by their absolute paths.
        let paths = [directory.join(name), directory.join(Path::new(name).file_name()?)];
        let path = paths
            .iter()
            .filter_map(|path| path.canonicalize().ok())
            .find(|it| it.starts_with(directory) && it.is_file())?;
        bytes_left = bytes_left.checked_sub(path.metadata().ok()?.len())?;
        Some(decode(&fs::read(path).ok()?).ok()?.into_owned())
    };
    collective_inventory::with_includes(text, &mut read).map_or(contents, String::into_bytes)
}
