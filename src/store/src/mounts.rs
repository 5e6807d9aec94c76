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
            "the file system of {dir} is not mounted; mount it, or run rm {mark} to start with an empty database"
        ));
    }
    let table = fs::read_to_string(FSTAB).unwrap_or_default();
    let place = unmounted(&table, &dir, is_mounted)?;
    let place = place.display();
    Some(format!("{place} is not mounted, although it is listed in {FSTAB}; run mount {place}"))
}

/// If a directory is a file system of its own, leaves a mark beside it for [`missing`]. Where that is not permitted,
/// only the table of file systems can show that it is missing.
pub(super) fn mark(dir: &Path) {
    let Ok(dir) = fs::canonicalize(dir) else { return };
    if let Some(mark) = mark_of(&dir).filter(|mark| is_mounted(&dir) && !mark.exists()) {
        let _ = fs::write(mark, "The state directory of collectived next to this file is a mount point.\n");
    }
}

/// Returns the path of the mark beside a mount point.
fn mark_of(dir: &Path) -> Option<PathBuf> {
    Some(dir.with_file_name(format!(".{}.mounted", dir.file_name()?.to_str()?)))
}

/// Returns whether another file system, or another directory, is mounted at a directory.
fn is_mounted(dir: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
    if device(dir).is_some_and(|own| Some(own) != dir.parent().and_then(device)) {
        return true;
    }
    // Other mount points may have names that are not UTF-8.
    let mountinfo = fs::read("/proc/self/mountinfo").unwrap_or_default();
    has_mount(&String::from_utf8_lossy(&mountinfo), dir)
}

/// A line of `/proc/self/mountinfo`; see proc_pid_mountinfo(5).
struct Mount<'a> {
    id: &'a str,
    parent_id: &'a str,
    device: &'a str,
    /// The directory of the file system that appears at the mount point.
    root: PathBuf,
    mount_point: PathBuf,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let [id, parent_id, device, root, mount_point, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self { id, parent_id, device, root: unescaped(root), mount_point: unescaped(mount_point) })
    }

    /// Returns whether this mount shows the same directory that its parent mount has at the mount point.
    fn is_self_bind(&self, parent: &Self) -> bool {
        let covered = self.mount_point.strip_prefix(&parent.mount_point).map(|rest| parent.root.join(rest));
        self.device == parent.device && covered.is_ok_and(|covered| covered == self.root)
    }
}

/// Returns whether the mount table has a mount at a directory, other than a bind mount of the directory onto itself.
///
/// systemd's sandbox makes such a bind mount for `StateDirectory=` and `ReadWritePaths=`, even if the file system is
/// missing.
fn has_mount(mountinfo: &str, dir: &Path) -> bool {
    let mounts: Vec<_> = mountinfo.lines().filter_map(Mount::parse).collect();
    mounts.iter().filter(|mount| mount.mount_point == dir).any(|mount| {
        let parent = mounts.iter().find(|parent| parent.id == mount.parent_id);
        !parent.is_some_and(|parent| mount.is_self_bind(parent))
    })
}

/// Returns a path as it is written in the kernel's and the administrator's table.
fn unescaped(place: &str) -> PathBuf {
    place.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\").into()
}

/// Returns the first mount point on the path to a directory that is in the table but not mounted.
fn unmounted(table: &str, dir: &Path, is_mounted: impl Fn(&Path) -> bool) -> Option<PathBuf> {
    let entries = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    entries.filter(|fields| fields.first().is_some_and(|first| !first.starts_with('#'))).find_map(|fields| {
        let [source, place, _, _, ..] = fields[..] else { return None };
        let place = unescaped(place);
        // A bind mount of a directory onto itself only changes mount options.
        if unescaped(source) == place {
            return None;
        }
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
    fn an_unmounted_file_system_is_found_in_fstab() {
        let find = |dir: &str| unmounted(TABLE, Path::new(dir), |_| false);
        assert_eq!(find("/var/lib/collective"), Some("/var/lib/collective".into()));
        assert_eq!(find("/var/lib/collective/a"), Some("/var/lib/collective".into()));
        assert_eq!(find("/srv/my state"), Some("/srv/my state".into()));
        assert_eq!(find("/var/lib/collective2"), None);
        assert_eq!(unmounted(TABLE, Path::new("/var/lib/collective"), |_| true), None);
        assert!(is_mounted(Path::new("/proc")) && !is_mounted(Path::new("/proc/self")));
        assert_eq!(unmounted("/var /var none bind,noexec", Path::new("/var/lib/collective"), |_| false), None);
    }

    #[test]
    fn a_bind_mount_of_a_directory_onto_itself_is_not_a_file_system() {
        let root = "20 1 8:1 /@ / ro - btrfs /dev/sda1 rw\n21 20 8:2 / /var ro - ext4 /dev/sda2 rw\n";
        for (mounts, dir, expected) in [
            ("", "/var/lib/collective", false),
            ("30 21 8:2 /lib/collective /var/lib/collective rw", "/var/lib/collective", false),
            ("30 20 8:1 /@/srv/my\\040state /srv/my\\040state rw", "/srv/my state", false),
            ("30 20 8:1 /@/srv /srv rw\n31 30 8:1 /@/srv /srv rw", "/srv", false),
            ("30 21 8:3 / /var/lib/collective rw", "/var/lib/collective", true),
            ("30 21 8:3 /lib/collective /var/lib/collective rw", "/var/lib/collective", true),
            ("30 21 8:2 /data /var/lib/collective rw", "/var/lib/collective", true),
            ("30 20 8:1 /@srv /srv rw\n31 30 8:1 /@srv /srv rw", "/srv", true),
        ] {
            assert_eq!(has_mount(&format!("{root}{mounts}"), Path::new(dir)), expected, "{mounts}");
        }
    }
}
