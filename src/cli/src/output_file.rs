//! Writes output files, atomically where possible. An existing file keeps its owner and permissions, unless that would
//! expose secrets.

mod exposure;

use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use collective_api::{ErrorCode, Note, Question, Topic};
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr};
use rustix::io::Errno;
use tempfile::NamedTempFile;

use self::exposure::Exposure;
use crate::context::{Context, Failure, refuse};

/// The mode of a new file with secrets.
pub(crate) const PRIVATE: u32 = 0o600;
/// The mode of any other new file, before the umask.
pub(crate) const PUBLIC: u32 = 0o666;

/// The number of bytes that distinguish a backup, JSON, CSV and HTML from each other, and from other files.
const KIND_BYTES: u64 = 4;
/// How many symbolic links Linux follows in one path.
const LINKS_MAX: usize = 40;
const GROUP_BITS: u32 = 0o070;
const OTHER_BITS: u32 = 0o007;
const ACL: &str = "system.posix_acl_access";
const SELINUX_LABEL: &str = "security.selinux";

/// Returns the command that creates the missing folder of a file; empty if the folder exists.
pub(crate) fn missing_folder(file: &Path) -> String {
    let folder = file.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.exists());
    folder.map(|folder| format!("create the directory: mkdir -p {}", folder.display())).unwrap_or_default()
}

/// Writes a file, following a symbolic link. `mode` is the mode of a new file, and [`PRIVATE`] marks the content as
/// secret. Returns a note for the user if an existing file could not keep its owner or group, or if other users can
/// read a secret.
pub(crate) fn write_file(path: &Path, content: &[u8], mode: u32) -> io::Result<Option<Note>> {
    if is_device(path) {
        File::options().write(true).open(path)?.write_all(content)?;
        return Ok(None);
    }
    let target = follow_links(path)?;
    let directory = directory_of(&target)?;
    let old = fs::metadata(&target).ok().filter(|old| !may_be_planted(old, directory));

    let mut new = temporary_file(directory, if old.is_some() { PRIVATE } else { mode })?;
    // The permissions that the old file passes on are the user's own choice.
    let exposure = if mode == PRIVATE { Exposure::of(new.path()) } else { None };
    new.write_all(content)?;
    let mut note = None;
    if let Some(old) = old {
        let keeps_group = fchown(new.as_file(), None, Some(old.gid())).is_ok();
        let keeps_owner = fchown(new.as_file(), Some(old.uid()), None).is_ok();
        if !keeps_group || !keeps_owner {
            if mode != PRIVATE
                && let Ok(file) = File::options().write(true).open(&target)
            {
                // The copy has shown that the disk has room for the content.
                drop(new);
                return overwrite(file, content).map(|()| None);
            }
            let lost = if keeps_owner { "group" } else { "owner" };
            note = Some(Note::info(format!(
                "the {lost} of {} has changed: you do not have permission to preserve it",
                path.display()
            )));
        }
        if !exposes_secrets(&old, mode) {
            copy_permissions(&target, &old, new.as_file(), keeps_group)?;
        }
        // Without permission to relabel, the file has the default label of its directory.
        let _ = copy_attribute(&target, new.as_file(), SELINUX_LABEL);
    }
    new.as_file().sync_all()?;
    new.persist(&target)?;
    Ok(exposure.map(|exposure| warning(path, exposure)).or(note))
}

/// Writes a file with keys. Unlike [`write_file`], it passes on neither the owner nor the permissions of an existing
/// file, which may have been chosen for content without keys.
pub(crate) fn write_keys(path: &Path, content: &[u8]) -> io::Result<()> {
    write_private_with(path, |new| File::options().write(true).open(new)?.write_all(content))
}

/// Like [`write_keys`], for a file that another program writes. `write` gets a path that ends in the same name.
pub(crate) fn write_private_with(path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    if is_device(path) {
        return write(path);
    }
    let target = follow_links(path)?;
    let mut builder = tempfile::Builder::new();
    builder.suffix(path.file_name().unwrap_or_default()).permissions(Permissions::from_mode(PRIVATE));
    let new = builder.tempfile_in(directory_of(&target)?)?;
    write(new.path())?;
    new.as_file().sync_all()?;
    new.persist(&target)?;
    Ok(())
}

/// Returns whether a path is something that cannot be replaced, such as a pipe or /dev/stdout.
fn is_device(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| !found.is_file())
}

/// Returns the path that a symbolic link finally names, which need not exist yet. Any other path is returned as it is.
pub(crate) fn follow_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS_MAX {
        if !path.is_symlink() {
            return Ok(path);
        }
        path = path.with_file_name(fs::read_link(&path)?);
    }
    Err(Errno::LOOP.into())
}

fn directory_of(file: &Path) -> io::Result<&Path> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    // Otherwise the error would name the temporary file.
    fs::metadata(directory)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", directory.display())))?;
    Ok(directory)
}

fn temporary_file(directory: &Path, mode: u32) -> io::Result<NamedTempFile> {
    tempfile::Builder::new().permissions(Permissions::from_mode(mode)).tempfile_in(directory)
}

/// Fails if other users could read a new private file at this path, or in this directory. The file system may ignore
/// modes, as CIFS does by default, so it is tried with an empty file.
pub(crate) fn refuse_exposure(path: &Path) -> Result<(), Failure> {
    if is_device(path) && !path.is_dir() {
        return Ok(());
    }
    // A path that cannot be written is reported when it is written.
    let Ok(target) = follow_links(path).and_then(std::path::absolute) else { return Ok(()) };
    let Some(directory) = target.ancestors().find(|directory| directory.is_dir()) else { return Ok(()) };
    let Ok(probe) = temporary_file(directory, PRIVATE) else { return Ok(()) };
    Exposure::of(probe.path()).map_or(Ok(()), |exposure| Err(refusal(path, exposure)))
}

/// Closes the file that stdout is redirected to, which a shell usually creates for everyone to read. Fails if other
/// users can still read it.
pub(crate) fn protect_stdout() -> Result<(), Failure> {
    let stdout = Path::new("/proc/self/fd/1");
    if !stdout.is_file() {
        return Ok(());
    }
    // If this fails, the file may still be private.
    let _ = fs::set_permissions(stdout, Permissions::from_mode(PRIVATE));
    Exposure::of(stdout).map_or(Ok(()), |exposure| Err(refusal(&follow_links(stdout)?, exposure)))
}

fn refusal(path: &Path, exposure: Exposure) -> Failure {
    let message = format!("other users could read the secrets in {}: {exposure}", path.display());
    refuse(ErrorCode::Permission, message, format!("nothing was written; {}", exposure.remedy()))
}

/// Returns a warning if other users can read a file or directory that was created as a private one.
pub(crate) fn exposure_warning(path: &Path) -> Option<Note> {
    Exposure::of(path).map(|exposure| warning(path, exposure))
}

fn warning(path: &Path, exposure: Exposure) -> Note {
    Note::caution(format!("other users can read {}: {exposure}; {}", path.display(), exposure.remedy()))
}

/// Asks before an export replaces a file of another kind. Scripts write exports over other files on purpose.
pub(crate) fn confirm_replacement(cx: &mut Context<'_, '_>, path: &Path, content: &[u8]) -> Result<(), Failure> {
    guard_replacement(cx, Topic::ExportFile, path, content)
}

/// Raises a question before a file is replaced by content of another kind. The first bytes identify the kind.
pub(crate) fn guard_replacement(
    cx: &mut Context<'_, '_>,
    topic: Topic,
    path: &Path,
    content: &[u8],
) -> Result<(), Failure> {
    let mut old = Vec::new();
    // A file that cannot be read is reported when it is written.
    if !path.is_file() || File::open(path).and_then(|file| file.take(KIND_BYTES).read_to_end(&mut old)).is_err() {
        return Ok(());
    }
    if content.starts_with(&old) {
        return Ok(());
    }
    let message = format!("{} exists, and has content of another kind", path.display());
    cx.confirm(&Question::new(topic, &message).asking(format!("{message}. Replace it?")))
}

/// Returns whether [`write_file`] would change neither the content nor the mode.
pub(crate) fn is_up_to_date(path: &Path, content: &[u8], mode: u32) -> bool {
    fs::metadata(path).is_ok_and(|old| old.is_file() && !exposes_secrets(&old, mode))
        && fs::read(path).is_ok_and(|old| old == content)
}

fn exposes_secrets(old: &Metadata, mode: u32) -> bool {
    mode == PRIVATE && old.mode() & OTHER_BITS != 0
}

/// Returns whether another user may have created the file in a directory such as /tmp, in order to own what is written.
fn may_be_planted(old: &Metadata, directory: &Path) -> bool {
    const STICKY_AND_WORLD_WRITABLE: u32 = 0o1002;
    old.uid() != rustix::process::geteuid().as_raw()
        && fs::metadata(directory).is_ok_and(|directory| {
            directory.mode() & STICKY_AND_WORLD_WRITABLE == STICKY_AND_WORLD_WRITABLE && directory.uid() != old.uid()
        })
}

fn overwrite(mut file: File, content: &[u8]) -> io::Result<()> {
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}

fn copy_permissions(path: &Path, old: &Metadata, new: &File, keeps_group: bool) -> io::Result<()> {
    let mut mode = old.mode() & 0o777;
    // The new file may have inherited the directory's default ACL.
    match fremovexattr(new, ACL) {
        Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
        Err(error) => return Err(error.into()),
    }
    if keeps_group {
        copy_attribute(path, new, ACL)?;
    } else {
        // The members of another group get what they had before, as other users.
        mode = (mode & !GROUP_BITS) | ((mode & OTHER_BITS) << 3);
    }
    new.set_permissions(Permissions::from_mode(mode))
}

/// Copies an extended attribute, if the old file has it.
fn copy_attribute(from: &Path, to: &File, name: &str) -> io::Result<()> {
    // Linux limits a value to 64 KiB.
    let mut value = vec![0; 64 << 10];
    match getxattr(from, name, &mut value[..]) {
        Ok(length) => Ok(fsetxattr(to, name, &value[..length], XattrFlags::empty())?),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_directory_is_reported_with_the_command_that_creates_it() {
        let folder = tempfile::tempdir().expect("writable");
        let missing = folder.path().join("safe/place");
        assert_eq!(
            missing_folder(&missing.join("b.tar")),
            format!("create the directory: mkdir -p {}", missing.display())
        );
        assert_eq!(missing_folder(&folder.path().join("b.tar")), "");
        assert_eq!(missing_folder(Path::new("b.tar")), "");
    }
}
