//! Unpacks a tar file or an OCI layer into a root, with owners, modes, capabilities and whiteouts.

use std::cell::RefCell;
use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{XattrFlags, lsetxattr, statvfs};
use rustix::io::Errno;
use tar::{Archive, Entry, EntryType};

use crate::acl::mode_without_acl_text;
use crate::root::Root;
use crate::{Error, decompress};

/// The prefix of a name that deletes a file of a lower layer, and the name that deletes all those in its directory.
const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &str = ".wh..wh..opq";
const BLOCK_BYTES: usize = 512;
const HEADERS_BYTES_MAX: usize = 1 << 20;
const UNPACKED_BYTES_MAX: u64 = 128 << 30;
/// The minimum size that is counted for an entry, which limits their number.
const ENTRY_BYTES_MIN: u64 = 4 << 10;
/// The disk space that an import leaves free for other programs.
const FREE_BYTES_MIN: u64 = 16 << 20;

/// The kind of a tar file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A standalone archive. Only its end marker shows that it is complete.
    Whole,
    /// A layer, which modifies the layers below it.
    Layer,
}

/// The remaining budget for the tar files of one source.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(crate) bytes: u64,
    pub(crate) deadline: Option<Instant>,
}

impl Budget {
    pub(crate) const fn new(deadline: Option<Instant>) -> Self {
        Self { bytes: UNPACKED_BYTES_MAX, deadline }
    }

    /// Charges an entry to the budget before it is written, so that a decompression bomb cannot fill the disk.
    fn spend(&mut self, size: u64, root: &Root) -> Result<(), Error> {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Error::TimedOut);
        }
        let too_large = || Error::BadImage(format!("the source unpacks to more than {} GiB", UNPACKED_BYTES_MAX >> 30));
        self.bytes = self.bytes.checked_sub(size.max(ENTRY_BYTES_MIN)).ok_or_else(too_large)?;
        let free = statvfs(root.path()).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        if size.saturating_add(FREE_BYTES_MIN) > free {
            return Err(Error::at(root.path())(Errno::NOSPC.into()));
        }
        Ok(())
    }
}

/// Unpacks a tar file, which may be compressed. Returns the paths whose ACLs it has dropped.
pub(crate) fn unpack(
    path: &Path,
    kind: Kind,
    root: &Root,
    budget: &mut Budget,
    progress: &dyn Fn(u64),
) -> Result<Vec<String>, Error> {
    let damaged = |error: io::Error| {
        Error::BadImage(format!("{} is corrupt, truncated or not a tar file: {}", path.display(), cause(&error)))
    };
    decompress::read_with_progress(path, |input, percent| {
        let headers = RefCell::default();
        let mut archive = Archive::new(Recorder { input, record: &headers });
        archive.set_preserve_permissions(true);
        archive.set_preserve_ownerships(rustix::process::geteuid().is_root());
        let mut layer = Layer { root, kind, written: HashSet::new() };
        headers.replace(Some(Vec::new()));
        let mut with_acls = Vec::new();
        for entry in archive.entries().map_err(damaged)? {
            let mut entry = entry.map_err(damaged)?;
            let raw = headers.take().unwrap_or_default();
            // The tar crate would unpack the map of the holes as content, under another name.
            if contains(&raw, b" GNU.sparse.") {
                let why = "has a sparse file in the PAX format, which is not supported; create it without --sparse";
                return Err(Error::BadImage(format!("{} {why}", path.display())));
            }
            let acl = records(&raw, b" SCHILY.acl.").into_iter().find(|(name, _)| name == "access");
            let mode = match acl {
                Some((_, text)) => {
                    mode_without_acl_text(&String::from_utf8_lossy(&text), entry.header().mode().map_err(damaged)?)
                }
                None => None,
            };
            if mode.is_some() {
                let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
                with_acls.push(format!("/{}", name.trim_start_matches("./").trim_matches('/')));
            }
            budget.spend(entry.size(), root)?;
            layer.apply(&mut entry, mode, &records(&raw, b" SCHILY.xattr.")).map_err(damaged)?;
            headers.replace(Some(Vec::new()));
            progress(percent());
        }
        // The reader has taken the first of the two empty blocks at the end.
        if kind == Kind::Whole && archive.into_inner().read_exact(&mut [0; BLOCK_BYTES]).is_err() {
            return Err(damaged(io::Error::other("its end is missing")));
        }
        Ok(with_acls)
    })
}

fn contains(headers: &[u8], part: &[u8]) -> bool {
    headers.windows(part.len()).any(|window| window == part)
}

/// Creates a directory that the tar file only implies, with its parents. Their mode must not depend on the umask.
fn create_implied(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    dir.parent().map_or(Ok(()), create_implied)?;
    fs::create_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))
}

/// Returns the innermost reason. The outer ones may quote the bytes of a damaged header.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    match error.source() {
        Some(inner) => cause(inner),
        None => error.to_string().split(':').next().unwrap_or_default().chars().filter(|it| !it.is_control()).collect(),
    }
}

struct Layer<'a> {
    root: &'a Root,
    kind: Kind,
    /// The paths that this layer has written, and therefore cannot delete.
    written: HashSet<PathBuf>,
}

impl Layer<'_> {
    /// `mode` takes the place of the entry's own.
    fn apply(
        &mut self,
        entry: &mut Entry<'_, impl Read>,
        mode: Option<u32>,
        attributes: &[(String, Vec<u8>)],
    ) -> io::Result<()> {
        let Some(path) = self.locate(&entry.path()?)? else { return Ok(()) };
        let (dir, name) = (path.parent().unwrap_or(&path), path.file_name().unwrap_or_default());
        if self.kind == Kind::Layer && name == OPAQUE {
            return self.remove_lower_entries(dir);
        }
        if let (Kind::Layer, Some(hidden)) = (self.kind, name.as_bytes().strip_prefix(WHITEOUT)) {
            let is_name = !matches!(hidden, b"" | b"." | b"..");
            return if is_name { self.remove_lower(&dir.join(OsStr::from_bytes(hidden))) } else { Err(leaves_root()) };
        }
        let kind = entry.header().entry_type();
        // The node has a /dev of its own.
        if matches!(kind, EntryType::Block | EntryType::Char | EntryType::Fifo | EntryType::XGlobalHeader) {
            return Ok(());
        }
        create_implied(dir)?;
        if !(kind.is_dir() && fs::symlink_metadata(&path).is_ok_and(|old| old.is_dir())) {
            remove(&path)?;
        }
        if kind.is_hard_link() {
            let target = entry.link_name()?.ok_or(ErrorKind::InvalidData)?;
            fs::hard_link(self.locate(&target)?.ok_or_else(leaves_root)?, &path)?;
        } else {
            entry.unpack(&path)?;
            // A link has no mode, and its target may lie outside the root.
            if let Some(mode) = mode
                && !path.is_symlink()
            {
                fs::set_permissions(&path, fs::Permissions::from_mode(mode))?;
            }
            // A change of the owner would drop the capabilities, so they come last.
            attributes.iter().try_for_each(|(name, value)| set_attribute(&path, name, value))?;
        }
        if self.kind == Kind::Layer {
            let new: Vec<_> =
                path.ancestors().take_while(|it| !self.written.contains(*it)).map(Path::to_owned).collect();
            self.written.extend(new);
        }
        Ok(())
    }

    /// Returns where an entry goes, without following a link in its last part; none for the root itself.
    fn locate(&self, name: &Path) -> io::Result<Option<PathBuf>> {
        if name.components().any(|part| part == Component::ParentDir) {
            return Err(leaves_root());
        }
        let Some((dir, last)) = name.parent().zip(name.file_name()) else { return Ok(None) };
        Ok(Some(self.root.resolve(dir).ok_or_else(|| io::Error::other("its links form a loop"))?.join(last)))
    }

    fn remove_lower(&self, path: &Path) -> io::Result<()> {
        if !self.written.contains(path) {
            return remove(path);
        }
        if fs::symlink_metadata(path)?.is_dir() { self.remove_lower_entries(path) } else { Ok(()) }
    }

    fn remove_lower_entries(&self, dir: &Path) -> io::Result<()> {
        create_implied(dir)?;
        fs::read_dir(dir)?.try_for_each(|entry| self.remove_lower(&entry?.path()))
    }
}

fn leaves_root() -> io::Error {
    io::Error::other("a path in it leads out of the root")
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

/// Copies what is read while there is a record. The tar crate takes a line feed in a binary attribute for the end of
/// that attribute, so these are parsed from the raw headers.
struct Recorder<'a> {
    input: &'a mut dyn Read,
    record: &'a RefCell<Option<Vec<u8>>>,
}

impl Read for Recorder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        if let Some(record) = self.record.borrow_mut().as_mut() {
            if record.len() > HEADERS_BYTES_MAX {
                return Err(io::Error::other("the headers of a file exceed 1 MiB"));
            }
            record.extend_from_slice(&buffer[..length]);
        }
        Ok(length)
    }
}

/// Returns the names and values of the records `LENGTH PREFIXNAME=VALUE` in the headers of a file. Each ends in a line
/// feed, and `prefix` begins with the space.
fn records(headers: &[u8], prefix: &[u8]) -> Vec<(String, Vec<u8>)> {
    let attribute_at = |key: usize| {
        let start = headers[..key].iter().rposition(|byte| !byte.is_ascii_digit())? + 1;
        let length: usize = std::str::from_utf8(&headers[start..key]).ok()?.parse().ok()?;
        let record = headers.get(key + prefix.len()..start.checked_add(length)? - 1)?;
        let (name, value) = record.split_at(record.iter().position(|byte| *byte == b'=')?);
        Some((String::from_utf8(name.to_vec()).ok()?, value[1..].to_vec()))
    };
    (0..headers.len()).filter(|at| headers[*at..].starts_with(prefix)).filter_map(attribute_at).collect()
}

/// Only capabilities are essential. Labels and the like may mean nothing to this machine's file system.
fn set_attribute(path: &Path, name: &str, value: &[u8]) -> io::Result<()> {
    match lsetxattr(path, name, value, XattrFlags::empty()) {
        Err(error) if name == "security.capability" => Err(error.into()),
        _ => Ok(()),
    }
}

/// Sets the same timestamp on all directories, so that the image is reproducible.
pub(crate) fn reset_directory_times(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            reset_directory_times(&entry.path())?;
        }
    }
    File::open(dir)?.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1))
}
