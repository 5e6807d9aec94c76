//! Detects that the state directory's file system is not mounted yet, so that an empty mount point is not mistaken for
//! a new member's directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const FSTAB: &str = "/etc/fstab";

/// Returns why this directory must not get a new database, if it lacks a file system that should be mounted there.
pub(super) fn missing(dir: &Path) -> Option<String> {
    let dir = fs::canonicalize(dir).ok()?;
    let mark = mark_of(&dir)?;
    if mark.exists() && !is_mounted(&dir) {
        let (dir, mark) = (dir.display(), mark.display());
        return Some(format!(
            "the file system of {dir} is not mounted: mount it, or rm {mark} to begin anew without it"
        ));
    }
    let table = fs::read_to_string(FSTAB).unwrap_or_default();
    let place = unmounted(&table, &dir, is_mounted)?;
    let place = place.display();
    Some(format!("{place} is not mounted, though {FSTAB} has a file system for it: mount {place}"))
}

/// If a directory is a file system of its own, leaves a mark beside it for [`missing`]. Where that is not permitted,
/// only the table of file systems can show that it is missing.
pub(super) fn mark(dir: &Path) {
    let Ok(dir) = fs::canonicalize(dir) else { return };
    if let Some(mark) = mark_of(&dir).filter(|mark| is_mounted(&dir) && !mark.exists()) {
        let _ = fs::write(mark, "A file system with the state of collectived belongs beside this file.\n");
    }
}

/// Returns the path of the mark beside a mount point.
fn mark_of(dir: &Path) -> Option<PathBuf> {
    Some(dir.with_file_name(format!(".{}.mounted", dir.file_name()?.to_str()?)))
}

/// Returns whether something is mounted at a directory, as the kernel says.
fn is_mounted(dir: &Path) -> bool {
    let Ok(mounted) = fs::read_to_string("/proc/self/mountinfo") else {
        let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
        return device(dir) != dir.parent().and_then(device);
    };
    mounted.lines().filter_map(|line| line.split(' ').nth(4)).any(|place| unescaped(place) == dir)
}

/// Returns a path as it is written in the kernel's and the administrator's table.
fn unescaped(place: &str) -> PathBuf {
    place.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()
}

/// Returns the first mount point on the path to a directory that is in the table but not mounted.
fn unmounted(table: &str, dir: &Path, is_mounted: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let entries = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    entries.filter(|fields| fields.first().is_some_and(|first| !first.starts_with('#'))).find_map(|fields| {
        let [_, place, _, _, ..] = fields[..] else { return None };
        let place = unescaped(place);
        let is_on_the_way = place.is_absolute() && place != Path::new("/") && dir.starts_with(&place);
        (is_on_the_way && !is_mounted(&place)).then_some(place)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "# <file system> <mount point> <type> <options>\n\
        UUID=1 / ext4 errors=remount-ro 0 1\nUUID=2 none swap sw 0 0\n\n\
        UUID=3 /var/lib/collective xfs nofail 0 2\n/data/my\\040state /srv/my\\040state none bind\n";

    #[test]
    fn the_table_names_the_file_system_that_is_missing() {
        let find = |dir: &str| unmounted(TABLE, Path::new(dir), |_| false);
        assert_eq!(find("/var/lib/collective"), Some("/var/lib/collective".into()));
        assert_eq!(find("/var/lib/collective/a"), Some("/var/lib/collective".into()));
        assert_eq!(find("/srv/my state"), Some("/srv/my state".into()));
        assert_eq!(find("/var/lib/collective2"), None);
        assert_eq!(unmounted(TABLE, Path::new("/var/lib/collective"), |_| true), None);
        assert!(is_mounted(Path::new("/proc")) && !is_mounted(Path::new("/proc/self")));
    }
}
