//! Finds out whether other users of this host can read a file. Its own mode does not tell: a directory above it may
//! keep them out, a FUSE mount may admit nobody else, and some mounts never check modes.

use std::fmt;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{getxattr, major, minor};
use rustix::process::{getegid, geteuid};

use super::ACL;

const ROOT: u32 = 0;
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;
/// The FUSE file systems that check modes themselves, and so need no `default_permissions`.
const CHECKING_FUSE_TYPES: [&str; 3] = ["fuse.ceph-fuse", "fuse.glusterfs", "fuse.s3fs"];

/// Why other users can read a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exposure {
    /// The mode admits a group or everyone.
    Mode(u32),
    /// The file belongs to the user with this ID.
    Owner(u32),
    /// The mount admits everyone, whatever the mode.
    Unchecked,
}

impl Exposure {
    /// Returns why other users can read a file or enter a directory; none if they cannot, or if it does not exist.
    pub(super) fn of(path: &Path) -> Option<Self> {
        Self::with_mounts(path, &fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
    }

    fn with_mounts(path: &Path, mountinfo: &str) -> Option<Self> {
        let path = fs::canonicalize(path).ok()?;
        for directory in path.ancestors().skip(1) {
            // One closed directory protects everything below it.
            Self::of_entry(directory, mountinfo)?;
        }
        Self::of_entry(&path, mountinfo)
    }

    /// Like [`Self::of`], without the directories above.
    fn of_entry(path: &Path, mountinfo: &str) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        let checks = Checks::of(mountinfo, metadata.dev());
        match checks {
            Checks::OnlyOwnUser => return None,
            Checks::Nothing => return Some(Self::Unchecked),
            Checks::Modes | Checks::ModesOnServer => {}
        }

        let mode = metadata.mode() & 0o777;
        let needed = if metadata.is_dir() { SEARCH } else { READ };
        if mode & needed != 0 || (mode & (needed << 3) != 0 && has_shared_group(path, &metadata)) {
            return Some(Self::Mode(mode));
        }

        // With `root_squash`, our own files show another owner.
        let is_own = checks == Checks::ModesOnServer || [ROOT, geteuid().as_raw()].contains(&metadata.uid());
        (!is_own).then_some(Self::Owner(metadata.uid()))
    }

    /// Returns how to keep other users out.
    pub(super) const fn remedy(self) -> &'static str {
        match self {
            Self::Mode(_) | Self::Owner(_) => {
                "restrict the mount, as with uid=0,file_mode=0600,dir_mode=0700 for CIFS or --umask 077 for rclone, or \
                 mount it below a directory with the mode 700"
            }
            Self::Unchecked => {
                "mount it without allow_other for FUSE or noperm for CIFS, or below a directory with the mode 700"
            }
        }
    }
}

impl fmt::Display for Exposure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mode(mode) => write!(f, "its file system gives it the mode {mode:o}"),
            Self::Owner(uid) => write!(f, "its file system gives it to the user {uid}"),
            Self::Unchecked => write!(f, "its mount checks no permissions"),
        }
    }
}

/// Returns whether the group bits of a mode apply to another user.
fn has_shared_group(path: &Path, metadata: &Metadata) -> bool {
    // By convention, a primary group with the ID of its user has no other members.
    let is_personal = metadata.gid() == getegid().as_raw() && metadata.gid() == geteuid().as_raw();
    // With an ACL, these bits are the mask for its named users and groups.
    let has_acl = getxattr(path, ACL, &mut [0_u8; 0][..]).is_ok();
    has_acl || !(is_personal || metadata.gid() == ROOT)
}

/// How a mount decides who may use a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Checks {
    Modes,
    /// NFS, whose server may map users to other IDs.
    ModesOnServer,
    /// FUSE admits only the user who has mounted it, unless it has `allow_other`.
    OnlyOwnUser,
    Nothing,
}

impl Checks {
    /// Looks a device up in a table in the format of proc_pid_mountinfo(5).
    fn of(mountinfo: &str, device: u64) -> Self {
        let device = format!("{}:{}", major(device), minor(device));
        let line = mountinfo.lines().find(|line| line.split(' ').nth(2) == Some(&device));
        let Some((_, file_system)) = line.and_then(|line| line.split_once(" - ")) else { return Self::Modes };
        let kind = file_system.split(' ').next().unwrap_or_default();
        let options = Vec::from_iter(file_system.rsplit(' ').next().unwrap_or_default().split(','));

        match kind.split('.').next().unwrap_or_default() {
            "fuse" | "fuseblk" if !options.contains(&"allow_other") => Self::OnlyOwnUser,
            "fuse" if !options.contains(&"default_permissions") && !CHECKING_FUSE_TYPES.contains(&kind) => {
                Self::Nothing
            }
            // With `multiuser`, the server checks each user's own credentials.
            "cifs" | "smb3" if options.contains(&"multiuser") => Self::OnlyOwnUser,
            "cifs" | "smb3" if options.contains(&"noperm") => Self::Nothing,
            "nfs" | "nfs4" => Self::ModesOnServer,
            _ => Self::Modes,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt, chown};
    use std::path::PathBuf;

    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("our file");
    }

    /// Returns a private file below two directories that everyone can enter.
    fn reachable_file() -> (tempfile::TempDir, PathBuf) {
        let top = tempfile::tempdir_in("/tmp").expect("writable");
        let file = top.path().join("mount/keys");
        fs::create_dir(top.path().join("mount")).expect("our directory");
        fs::write(&file, "").expect("our directory");
        set_mode(top.path(), 0o755);
        set_mode(&top.path().join("mount"), 0o711);
        set_mode(&file, 0o600);
        (top, file)
    }

    /// Returns the exposure of a file if its file system had this type and these options.
    fn on_mount(file: &Path, kind: &str, options: &str) -> Option<Exposure> {
        let device = fs::metadata(file).expect("our file").dev();
        let line = format!("36 35 {}:{} / /mnt rw shared:1 - {kind} source {options}", major(device), minor(device));
        Exposure::with_mounts(file, &format!("35 1 999:9 / / rw - fuse other rw\n{line}\n"))
    }

    #[test]
    fn a_readable_file_is_exposed_unless_a_directory_above_it_is_closed() {
        let (top, file) = reachable_file();
        assert_eq!(Exposure::of(&file), None);
        set_mode(&file, 0o604);
        assert_eq!(Exposure::of(&file), Some(Exposure::Mode(0o604)));
        set_mode(top.path(), 0o704);
        assert_eq!(Exposure::of(&file), None);
    }

    #[test]
    fn the_options_of_a_mount_decide_whether_the_mode_counts() {
        let (_top, file) = reachable_file();
        let (readable, unchecked) = (Some(Exposure::Mode(0o644)), Some(Exposure::Unchecked));
        for (kind, options, if_private, if_readable) in [
            ("ext4", "rw", None, readable),
            ("fuse.rclone", "rw,user_id=0,group_id=0", None, None),
            ("fuse.rclone", "rw,user_id=0,allow_other", unchecked, unchecked),
            ("fuse.sshfs", "rw,default_permissions,allow_other", None, readable),
            ("fuse.ceph-fuse", "rw,allow_other", None, readable),
            ("cifs", "rw,file_mode=0644", None, readable),
            ("cifs", "rw,noperm", unchecked, unchecked),
            ("cifs", "rw,multiuser,noperm", None, None),
            ("nfs4", "rw", None, readable),
        ] {
            set_mode(&file, 0o600);
            assert_eq!(on_mount(&file, kind, options), if_private, "{kind} {options}");
            set_mode(&file, 0o644);
            assert_eq!(on_mount(&file, kind, options), if_readable, "{kind} {options}");
        }
    }

    #[test]
    fn another_owner_or_a_shared_group_exposes_a_file() {
        if !geteuid().is_root() {
            return test_support::skip("files of other users need root");
        }
        let (_top, file) = reachable_file();
        set_mode(&file, 0o640);
        assert_eq!(Exposure::of(&file), None);
        chown(&file, None, Some(61_001)).expect("we are root");
        assert_eq!(Exposure::of(&file), Some(Exposure::Mode(0o640)));

        set_mode(&file, 0o600);
        chown(&file, Some(65_534), None).expect("we are root");
        assert_eq!(Exposure::of(&file), Some(Exposure::Owner(65_534)));
        assert_eq!(on_mount(&file, "nfs4", "rw"), None);
    }
}
