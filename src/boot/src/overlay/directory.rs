//! Reads an overlay from a directory tree.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use collective_image::mode_without_acl;
use collective_types::text::decode;
use nix::unistd::{Gid, Group, Uid, User};

use super::{Content, Entry, Overlay, TEMPLATE_SUFFIX, appends_to, is_shadow_file};

/// Lists owners and modes, which Git does not store and which may name users that only the image has.
pub(super) const PERMISSIONS: &str = ".permissions";
/// Begins a line of [`PERMISSIONS`] for a directory that keeps its mode and owner if the image has it.
pub(super) const IF_NEW: &str = "if-new ";
/// Begins a line of [`PERMISSIONS`] with the path of a public file whose key or password hash is harmless.
pub(super) const PUBLIC: &str = "public ";
/// Each boot sends the whole overlay through a shell.
const BYTES_MAX: u64 = 8 << 20;
const ENTRIES_MAX: usize = 2_000;
const TEMPLATE_BYTES_MAX: u64 = 1 << 20;
/// An export may need two lines for each entry, and a path has up to 4 KiB.
const PERMISSIONS_BYTES_MAX: u64 = 20 << 20;

impl Overlay {
    /// Reads a directory tree. Files that have the same owner as the top directory are owned by root on the node.
    ///
    /// # Errors
    /// Fails with the path of a file that cannot be read or exceeds a limit.
    pub fn from_directory(dir: &Path) -> Result<Self, String> {
        let top = fs::metadata(dir).map_err(|error| unreadable(dir, &error))?;
        let mut reader = Reader { overlay: Self::default(), top, bytes: 0 };
        reader.add_entries(dir, "")?;
        let path = dir.join(PERMISSIONS);
        if fs::metadata(&path).is_ok_and(|found| !found.is_file() || found.len() > PERMISSIONS_BYTES_MAX) {
            return Err(format!(
                "{} must be a regular file of at most {} MiB",
                path.display(),
                PERMISSIONS_BYTES_MAX >> 20
            ));
        }
        // A line must not open what the modes of the tree hide.
        reader.overlay.protect_hidden_files();
        match read_text(&path) {
            Ok(text) => reader.overlay.apply_permissions(&text).map_err(|why| format!("{}, {why}", path.display()))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(unreadable(&path, &error)),
        }
        reader.overlay.protect_hidden_files();
        Ok(reader.overlay)
    }

    /// Makes shadow files private, and the files in a directory which not everyone may enter.
    pub(super) fn protect_hidden_files(&mut self) {
        let mut closed: Vec<String> = Vec::new();
        for (path, entry) in &mut self.entries {
            if !matches!(entry.content, Content::Directory { .. }) {
                if is_shadow_file(path) || closed.iter().any(|dir| path.starts_with(dir)) {
                    entry.mode &= !0o007;
                }
            } else if entry.mode & 0o001 == 0 {
                closed.push(format!("{path}/"));
            }
        }
    }

    /// Applies lines of the form `[if-new] MODE USER:GROUP PATH` and `public PATH`.
    fn apply_permissions(&mut self, text: &str) -> Result<(), String> {
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let wrong = |why: &str| format!("line {}: {why}", index + 1);
            if let Some(path) = line.strip_prefix(PUBLIC).map(parse_path) {
                if !self.entries.contains_key(&path) {
                    return Err(wrong(&format!("the overlay has no {path}")));
                }
                self.declared_public.insert(path);
                continue;
            }

            let is_conditional = line.starts_with(IF_NEW);
            let line = line.trim_start_matches(IF_NEW).trim_start();
            let (mode, owner, path) = parse_permission(line).ok_or_else(|| wrong("expected MODE USER:GROUP PATH"))?;
            let entry = self.entries.get_mut(&path).ok_or_else(|| wrong(&format!("the overlay has no {path}")))?;
            // The stricter mode decides, so that `chmod 600` protects a file whatever an older line says.
            let would_publish = entry.is_private() && mode & 0o004 != 0;
            entry.mode = if would_publish { mode & (entry.mode | !0o077) } else { mode };
            owner.clone_into(&mut entry.owner);
            if let Content::Directory { is_enforced } = &mut entry.content {
                *is_enforced = !is_conditional;
            } else if is_conditional {
                return Err(wrong(&format!("{IF_NEW}applies only to directories, and {path} is none")));
            }
        }
        Ok(())
    }
}

fn parse_permission(line: &str) -> Option<(u32, &str, String)> {
    let (mode, rest) = line.split_once(char::is_whitespace)?;
    // A directory service may have names with spaces, such as `domain users`.
    let (owner, path) = match rest.trim_start().strip_prefix('"') {
        Some(quoted) => quoted.split_once('"')?,
        None => rest.trim_start().split_once(char::is_whitespace)?,
    };
    let mode = u32::from_str_radix(mode, 8).ok().filter(|mode| *mode <= 0o7777)?;
    Some((mode, owner, parse_path(path)))
}

fn parse_path(text: &str) -> String {
    let path = text.trim().trim_matches('/');
    format!("/{}", path.strip_suffix(TEMPLATE_SUFFIX).unwrap_or(path))
}

struct Reader {
    overlay: Overlay,
    /// The metadata of the overlay's own directory.
    top: Metadata,
    bytes: u64,
}

impl Reader {
    /// Adds the entries of a directory, whose path on the node is `prefix`.
    fn add_entries(&mut self, dir: &Path, prefix: &str) -> Result<(), String> {
        for entry in fs::read_dir(dir).map_err(|error| unreadable(dir, &error))? {
            let entry = entry.map_err(|error| unreadable(dir, &error))?;
            let source = entry.path();
            let name = entry
                .file_name()
                .into_string()
                .map_err(|_| format!("{} has a name that is not UTF-8", source.display()))?;
            let is_bookkeeping = prefix.is_empty() && (name == PERMISSIONS || name.starts_with(".git"));
            if !is_bookkeeping && !name.ends_with('~') {
                self.add(&source, format!("{prefix}/{name}"))?;
            }
        }
        Ok(())
    }

    fn add(&mut self, source: &Path, mut path: String) -> Result<(), String> {
        let failed = |error: io::Error| unreadable(source, &error);
        let metadata = fs::symlink_metadata(source).map_err(failed)?;
        self.bytes += if metadata.is_file() { metadata.len() } else { 0 };
        if self.bytes > BYTES_MAX || self.overlay.entries.len() >= ENTRIES_MAX {
            let limit = format!("{} MiB in {ENTRIES_MAX} files", BYTES_MAX >> 20);
            return Err(format!("the overlay exceeds {limit} at {}; put large files into the image", source.display()));
        }
        if appends_to(&path).is_some() && !metadata.is_file() {
            return Err(format!("{} has the name of lines to add, but is no regular file", source.display()));
        }
        let content = if metadata.is_dir() {
            Content::Directory { is_enforced: false }
        } else if metadata.is_symlink() {
            Content::Link(fs::read_link(source).map_err(failed)?.to_string_lossy().into_owned())
        } else if !metadata.is_file() {
            return Err(format!("{} is neither a file, a directory nor a link", source.display()));
        } else if path.ends_with(TEMPLATE_SUFFIX) {
            if metadata.len() > TEMPLATE_BYTES_MAX {
                return Err(format!(
                    "the template {} is larger than {} MiB",
                    source.display(),
                    TEMPLATE_BYTES_MAX >> 20
                ));
            }
            path.truncate(path.len() - TEMPLATE_SUFFIX.len());
            Content::Template(read_text(source).map_err(failed)?.into_bytes())
        } else {
            Content::File(fs::read(source).map_err(failed)?)
        };
        let mode = mode_without_acl(source, metadata.mode()).unwrap_or(metadata.mode());
        let entry = Entry { mode: mode & 0o7777, owner: self.owner_of(&metadata), content };
        if self.overlay.entries.insert(path.clone(), entry).is_some() {
            return Err(format!("the overlay has both {path} and {path}{TEMPLATE_SUFFIX}"));
        }
        if metadata.is_dir() { self.add_entries(source, &path) } else { Ok(()) }
    }

    /// Returns the owner by name if it has one here, because its number may differ in the image.
    fn owner_of(&self, metadata: &Metadata) -> String {
        let uid = if metadata.uid() == self.top.uid() { 0 } else { metadata.uid() };
        let gid = if metadata.gid() == self.top.gid() { 0 } else { metadata.gid() };
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name);
        let group =
            Group::from_gid(Gid::from_raw(gid)).ok().flatten().map_or_else(|| gid.to_string(), |group| group.name);
        format!("{user}:{group}")
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    Ok(decode(&fs::read(path)?).map_err(io::Error::other)?.into_owned())
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}
