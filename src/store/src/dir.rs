//! The state directory: checks its permissions, and locks it for one daemon.

use std::fs::{DirBuilder, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::io::Errno;

use crate::latency::timed;

/// The mode of the state directory. Other users cannot even list it.
const DIR_MODE: u32 = 0o700;
/// The mode of every file in it.
const FILE_MODE: u32 = 0o600;
/// The permission bits for everybody but the owner.
const OTHERS: u32 = 0o077;
const LOCK_FILE: &str = "lock";

/// Why the state directory or a file in it cannot be used. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirError {
    /// Other users can read or write it, so its content may no longer be secret.
    #[error(
        "{} has unsafe permissions {mode:04o} (at most {wanted:04o} is allowed); fix them: chmod {wanted:o} {}",
        path.display(),
        path.display()
    )]
    TooOpen {
        /// The file or directory.
        path: PathBuf,
        /// The mode it has.
        mode: u32,
        /// The mode it should have.
        wanted: u32,
    },
    /// The path belongs to another user.
    #[error("{} is owned by user {owner}, not by user {uid}: {}", path.display(), give_to(path, *owner, *uid))]
    ForeignOwner {
        /// The file or directory.
        path: PathBuf,
        /// The user it belongs to.
        owner: u32,
        /// The user it should belong to: the one that runs this, or, for root, the owner of the directory.
        uid: u32,
    },
    /// The path is a symbolic link, a pipe or another unexpected kind of file.
    #[error("{} is not a {wanted}; replace it, or choose another place: collectived --state-dir DIR", path.display())]
    WrongKind {
        /// The path.
        path: PathBuf,
        /// `directory` or `file`.
        wanted: &'static str,
    },
    /// Another daemon uses it.
    #[error(
        "{} is in use by {}; stop that process, or use another --state-dir",
        path.display(),
        pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
    )]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The process that uses it, if known.
        pid: Option<u32>,
    },
    /// A file of the identity is damaged, or its other half is missing.
    #[error("{} {reason}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// The problem and its remedy.
        reason: &'static str,
    },
    /// The system reported an error.
    #[error("{}: {reason}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The system's error, in some cases with advice.
        reason: String,
        /// The kind of that error.
        kind: io::ErrorKind,
    },
}

impl From<DirError> for io::Error {
    fn from(error: DirError) -> Self {
        let kind = if let DirError::Io { kind, .. } = error { kind } else { io::ErrorKind::Other };
        Self::new(kind, error)
    }
}

/// Returns advice for an ownership mismatch. It never suggests taking over the daemon's directory, because the daemon
/// could not start afterwards. Only files that root has left there should be given back to the daemon.
fn give_to(path: &Path, owner: u32, uid: u32) -> String {
    match (owner, uid) {
        (_, 0) => format!("run this as that user: sudo -u '#{owner}' collectived, or systemctl start collectived"),
        (0, _) => format!("run chown {uid} {}", path.display()),
        _ => "start the daemon with systemctl start collectived, or use another --state-dir".to_owned(),
    }
}

impl DirError {
    pub(super) fn io(path: &Path, error: impl Into<io::Error>) -> Self {
        let error = error.into();
        let help = match error.kind() {
            io::ErrorKind::ReadOnlyFilesystem => {
                ": the daemon needs write access; a disk error can make a file system read-only, so check dmesg"
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ": free up disk space (check with df -h)",
            io::ErrorKind::PermissionDenied => {
                "; the user who runs the daemon must own it, with read and write access. To run as an ordinary user: \
                 collectived --state-dir DIR --runtime-dir DIR"
            }
            _ => "",
        };
        Self::Io { path: path.to_owned(), reason: format!("{error}{help}"), kind: error.kind() }
    }
}

/// A state directory that only this process uses until this value is dropped.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    /// The kernel releases the lock with the file, however the process ends.
    lock: File,
}

impl Drop for StateDir {
    fn drop(&mut self) {
        // Closing is not enough: a child process that another thread is starting shares the file until it calls exec.
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

impl StateDir {
    /// Opens a state directory and takes its lock. Creates the directory if it is missing.
    ///
    /// # Errors
    /// [`DirError`] when other users can access it, it belongs to another user, or another daemon uses it.
    pub fn open(path: &Path) -> Result<Self, DirError> {
        make_dir(path, rustix::process::geteuid().as_raw())?;
        Ok(Self { path: path.to_owned(), lock: lock(path)? })
    }

    /// Opens a state directory like [`StateDir::open`], for an administrator who works on it while the daemon is
    /// stopped. Root may use another user's directory, and whatever root creates there belongs to that user.
    ///
    /// # Errors
    /// As [`StateDir::open`].
    pub fn open_for_owner(path: &Path) -> Result<Self, DirError> {
        make_dir(path, owner_in(path))?;
        Ok(Self { path: path.to_owned(), lock: lock(path)? })
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Returns the user who must own the files in a directory: the current one, or for root the directory's owner.
fn owner_in(dir: &Path) -> u32 {
    let uid = rustix::process::geteuid();
    let owner = std::fs::metadata(dir).map(|metadata| metadata.uid());
    if uid.is_root() { owner.unwrap_or_default() } else { uid.as_raw() }
}

/// Creates the directory if it is missing, and checks that it belongs to that user alone.
pub(super) fn make_dir(path: &Path, uid: u32) -> Result<(), DirError> {
    let fails = |error| DirError::io(path, error);
    create_durably(path)?;
    let metadata = std::fs::metadata(path).map_err(fails)?;
    if !metadata.is_dir() {
        return Err(DirError::WrongKind { path: path.to_owned(), wanted: "directory" });
    }
    check_private(path, &metadata, uid, DIR_MODE)
}

/// Creates a directory and its missing parents, so that they survive a power cut.
fn create_durably(path: &Path) -> Result<(), DirError> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    if parent != path && !parent.exists() {
        create_durably(parent)?;
    }

    let fails = |error| DirError::io(path, error);
    match DirBuilder::new().mode(DIR_MODE).create(path) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        Err(error) => return Err(fails(error)),
    }
    // The umask may have removed bits, but it must not determine what the daemon can do.
    std::fs::set_permissions(path, Permissions::from_mode(DIR_MODE)).map_err(fails)?;
    match sync_dir(parent) {
        // A user may be allowed to create entries in a directory, but not to open it.
        Err(DirError::Io { kind: io::ErrorKind::PermissionDenied, .. }) => Ok(()),
        synced => synced,
    }
}

/// Refuses anything that another user owns, or that other users can read or write.
fn check_private(path: &Path, metadata: &Metadata, uid: u32, wanted: u32) -> Result<(), DirError> {
    if metadata.uid() != uid {
        return Err(DirError::ForeignOwner { path: path.to_owned(), owner: metadata.uid(), uid });
    }
    let mode = metadata.mode() & 0o7777;
    if mode & OTHERS != 0 {
        return Err(DirError::TooOpen { path: path.to_owned(), mode, wanted });
    }
    Ok(())
}

/// The behavior when a file is missing, or already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Make {
    /// Open the existing file.
    Never,
    /// Create the file if it is missing.
    IfMissing,
    /// Create a new file, and fail if it exists.
    New,
}

/// Opens a private file for reading and writing, without following links.
pub(super) fn open_private(path: &Path, make: Make) -> Result<File, DirError> {
    let open = |is_new| {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(is_new)
            .mode(FILE_MODE)
            .custom_flags((OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed())
            .open(path)
    };
    let (mut is_new, mut opened) = (make == Make::New, open(make == Make::New));
    let is_missing = opened.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    if make == Make::IfMissing && is_missing {
        (is_new, opened) = (true, open(true));
    }
    let file = match opened {
        Ok(file) => file,
        Err(error) if error.raw_os_error() == Some(Errno::LOOP.raw_os_error()) => {
            return Err(DirError::WrongKind { path: path.to_owned(), wanted: "file" });
        }
        Err(error) => return Err(DirError::io(path, error)),
    };
    let fails = |error| DirError::io(path, error);
    let uid = owner_in(path.parent().unwrap_or(path));
    if is_new {
        // The umask may have removed bits, but it must not determine what the daemon can do.
        file.set_permissions(Permissions::from_mode(FILE_MODE)).map_err(fails)?;
        if file.metadata().map_err(fails)?.uid() != uid {
            let group = std::fs::metadata(path.parent().unwrap_or(path)).map_err(fails)?.gid();
            fchown(&file, Some(uid), Some(group)).map_err(fails)?;
        }
    }
    let metadata = file.metadata().map_err(fails)?;
    if !metadata.is_file() {
        return Err(DirError::WrongKind { path: path.to_owned(), wanted: "file" });
    }
    check_private(path, &metadata, uid, FILE_MODE)?;
    Ok(file)
}

/// Opens a private file that may be missing.
pub(super) fn open_existing(path: &Path) -> Result<Option<File>, DirError> {
    match open_private(path, Make::Never) {
        Err(DirError::Io { kind: io::ErrorKind::NotFound, .. }) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Reads a private file up to a limit; returns `None` if it is missing.
pub(super) fn read_private(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, DirError> {
    let Some(file) = open_existing(path)? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.take(bytes_max).read_to_end(&mut bytes).map_err(|error| DirError::io(path, error))?;
    Ok(Some(bytes))
}

/// Makes the content of a file durable.
pub(super) fn sync_data(file: &File) -> io::Result<()> {
    timed(|| file.sync_data())?;
    #[cfg(test)]
    super::power_loss::on_sync(file)?;
    Ok(())
}

/// Makes a file durable with its owner and mode, or a directory with its names.
pub(super) fn sync_all(file: &File) -> io::Result<()> {
    timed(|| file.sync_all())?;
    #[cfg(test)]
    super::power_loss::on_sync(file)?;
    Ok(())
}

/// Makes changes of names in a directory durable: files that were created, renamed or removed.
pub(super) fn sync_dir(path: &Path) -> Result<(), DirError> {
    File::open(path).and_then(|dir| sync_all(&dir)).map_err(|error| DirError::io(path, error))
}

/// Removes a file, unless it is gone already.
pub(super) fn remove(path: &Path) -> Result<(), DirError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DirError::io(path, error)),
        _ => Ok(()),
    }
}

/// Takes the lock and writes this process's ID into it, for the error message of the next process.
fn lock(dir: &Path) -> Result<File, DirError> {
    let path = dir.join(LOCK_FILE);
    let mut file = open_private(&path, Make::IfMissing)?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(Errno::WOULDBLOCK) => {
            let mut text = String::new();
            // The holder's process ID is only for the error message, so a failure to read it is ignored.
            let pid = (&file).take(20).read_to_string(&mut text).ok().and_then(|_| text.trim().parse().ok());
            return Err(DirError::InUse { path: dir.to_owned(), pid });
        }
        Err(error) => return Err(DirError::io(&path, error)),
    }
    // The ID only helps the next process. A full disk must not prevent the start.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        std::fs::metadata(path).expect("is there").mode() & 0o7777
    }

    fn chmod(path: &Path, mode: u32) {
        std::fs::set_permissions(path, Permissions::from_mode(mode)).expect("own file");
    }

    #[test]
    fn a_new_state_directory_is_private() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("a/b");
        let dir = StateDir::open(&path).expect("can be made");
        assert_eq!(dir.path(), path);
        assert_eq!((mode(&path), mode(&path.join("lock"))), (0o700, 0o600));
    }

    #[test]
    fn the_lock_is_released_while_a_child_process_still_shares_its_file() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("state");
        let dir = StateDir::open(&path).expect("can be made");
        let _inherited = dir.lock.try_clone().expect("a free descriptor");
        assert!(matches!(StateDir::open(&path), Err(DirError::InUse { .. })));
        drop(dir);
        StateDir::open(&path).expect("the lock is free");
    }

    #[test]
    fn a_directory_that_others_may_read_is_refused() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        for open in [0o750, 0o705, 0o777] {
            chmod(temporary.path(), open);
            let error = StateDir::open(temporary.path()).expect_err("too open");
            assert!(matches!(&error, DirError::TooOpen { mode, .. } if *mode == open), "{error}");
            assert!(error.to_string().contains("chmod 700"), "{error}");
            assert_eq!(StateDir::open_for_owner(temporary.path()).err(), Some(error));
        }
    }

    #[test]
    fn a_file_that_others_may_read_is_refused() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        drop(open_private(&path, Make::New).expect("can be made"));
        chmod(&path, 0o640);
        let error = open_private(&path, Make::Never).expect_err("too open");
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }

    #[test]
    fn symbolic_links_and_pipes_are_rejected() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let link = temporary.path().join("link");
        std::os::unix::fs::symlink("/dev/null", &link).expect("can be made");
        assert!(matches!(open_private(&link, Make::IfMissing), Err(DirError::WrongKind { .. })));
        let file = temporary.path().join("file");
        std::fs::write(&file, "").expect("can be made");
        assert!(matches!(make_dir(&file, 0), Err(DirError::WrongKind { .. })));
        let pipe = temporary.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, FILE_MODE.into()).expect("can be made");
        assert!(matches!(open_private(&pipe, Make::Never), Err(DirError::WrongKind { .. })));
        // Not even a link to a file that could be ours.
        chmod(&file, FILE_MODE);
        let link = temporary.path().join("to-file");
        std::os::unix::fs::symlink(&file, &link).expect("can be made");
        for make in [Make::Never, Make::IfMissing] {
            assert!(matches!(open_private(&link, make), Err(DirError::WrongKind { .. })));
        }
    }

    #[test]
    fn a_failed_sync_is_an_error() {
        // Syncing /dev/null fails, so the errors prove that the syncs reach the kernel.
        let null = File::options().read(true).write(true).open("/dev/null").expect("a device");
        assert!(sync_data(&null).is_err() && sync_all(&null).is_err());
        assert!(sync_dir(Path::new("/dev/null")).is_err());
    }

    #[test]
    fn a_path_owned_by_another_user_is_rejected() {
        // /proc/1 belongs to root. If root runs the tests, a directory needs another owner to be refused.
        let temporary = tempfile::tempdir().expect("a temporary directory");
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(temporary.path(), Some(12345), None).expect("root may");
            let error = StateDir::open(temporary.path()).expect_err("the daemon's own user runs it");
            assert!(matches!(error, DirError::ForeignOwner { owner: 12345, uid: 0, .. }), "{error}");
            assert!(error.to_string().contains("sudo -u '#12345'"), "{error}");
            let error = DirError::ForeignOwner { path: "/var/lib/collective".into(), owner: 999, uid: 1202 };
            assert!(
                error.to_string().contains(": start the daemon with systemctl start collectived, or use"),
                "{error}"
            );
        } else {
            assert!(matches!(StateDir::open(Path::new("/proc/1")), Err(DirError::ForeignOwner { owner: 0, .. })));
        }
    }

    #[test]
    fn files_that_root_creates_in_the_state_directory_belong_to_the_daemon() {
        if !rustix::process::geteuid().is_root() {
            return; // Only root can give a file away.
        }
        let temporary = tempfile::tempdir().expect("a temporary directory");
        chmod(temporary.path(), 0o700);
        std::os::unix::fs::chown(temporary.path(), Some(12345), None).expect("root may");
        let dir = StateDir::open_for_owner(temporary.path()).expect("root may");
        drop(open_private(&dir.path().join("new"), Make::New).expect("can be made"));
        for name in ["lock", "new"] {
            assert_eq!(std::fs::metadata(dir.path().join(name)).expect("is there").uid(), 12345, "{name}");
        }
        // A file that root created there by hand would keep the daemon from starting.
        std::fs::write(dir.path().join("foreign"), "").expect("can be written");
        let error = open_private(&dir.path().join("foreign"), Make::Never).expect_err("root's own");
        assert!(error.to_string().contains("chown 12345"), "{error}");
    }

    #[test]
    fn a_second_daemon_is_refused_with_the_pid_of_the_first_until_that_exits() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("state");
        let first = StateDir::open(&path).expect("free");
        let error = StateDir::open(&path).expect_err("taken");
        assert_eq!(error, DirError::InUse { path: path.clone(), pid: Some(std::process::id()) });
        assert!(error.to_string().contains(&format!("process {}", std::process::id())), "{error}");
        drop(first);
        assert!(StateDir::open(&path).is_ok());
    }

    #[test]
    fn a_private_file_has_the_right_owner_and_no_permission_for_anyone_else() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        for extra in [0, 0o040, 0o020, 0o010, 0o004, 0o002, 0o001] {
            chmod(file.path(), FILE_MODE | extra);
            let metadata = file.path().metadata().expect("it exists");
            assert_eq!(check_private(file.path(), &metadata, metadata.uid(), FILE_MODE).is_ok(), extra == 0);
            assert!(check_private(file.path(), &metadata, metadata.uid() + 1, FILE_MODE).is_err());
        }
    }

    #[test]
    fn a_failed_removal_is_an_error_unless_the_file_is_gone() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        assert_eq!(remove(&temporary.path().join("gone")), Ok(()));
        assert!(matches!(remove(temporary.path()), Err(DirError::Io { .. })));
    }

    #[test]
    fn only_a_new_directory_is_synced_into_its_parent() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let uid = rustix::process::geteuid().as_raw();
        let nested = root.path().join("checksums/history");
        assert_eq!(make_dir(&nested, uid), Ok(()));

        crate::power_loss::fail_next_sync();
        assert_eq!(make_dir(&nested, uid), Ok(()));
        let failed = make_dir(&root.path().join("missing/history"), uid);
        assert!(matches!(failed, Err(DirError::Io { path, .. }) if path == root.path()));
    }
}
