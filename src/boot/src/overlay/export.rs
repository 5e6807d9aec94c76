//! Writes an overlay to a directory tree that `directory.rs` reads back as the same overlay.
//!
//! All files belong to the user who writes them, because this host may lack the accounts of the image. Owners, and the
//! modes that the files cannot or should not have here, go into `.permissions`.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::Path;

use super::directory::{IF_NEW, PERMISSIONS, PUBLIC};
use super::{Content, Entry, Overlay, TEMPLATE_SUFFIX};

const OWNER_ONLY: u32 = 0o700;
const OWNER_READS: u32 = 0o400;
/// All permissions except the set-user-ID, set-group-ID and sticky bits.
const ORDINARY_BITS: u32 = 0o777;

impl Overlay {
    /// Writes the overlay to a new or empty directory, which only its owner can enter afterwards. Returns the paths
    /// that [`Self::from_directory`] does not read back exactly, which is rare: a name may have a line break, or an
    /// early release may have stored what is no longer accepted.
    ///
    /// # Errors
    /// [`ErrorKind::DirectoryNotEmpty`], [`ErrorKind::InvalidData`] if a path would leave the directory, or the error
    /// of a write. The directory then has none of the files.
    pub fn to_directory(&self, dir: &Path) -> io::Result<Vec<String>> {
        assert!(!self.is_sealed || !self.has_private_files(), "the private files must be decrypted first");
        if let Some((path, _)) = self.entries.iter().find(|(path, entry)| !self.stays_inside(path, entry)) {
            return Err(io::Error::new(ErrorKind::InvalidData, format!("it has the invalid path {path:?}")));
        }

        let is_new = prepare_directory(dir)?;
        let written = self.write_tree(dir);
        if written.is_err() {
            // A partial tree could be stored again by mistake. The error of the write says more than that of this step.
            let _ = if is_new { fs::remove_dir_all(dir) } else { remove_contents(dir) };
        }
        written
    }

    /// Returns whether an entry lies directly in a directory of the overlay, and so neither above the tree nor behind a
    /// symbolic link. Any client can have stored the overlay.
    fn stays_inside(&self, path: &str, entry: &Entry) -> bool {
        let name = source_name(path, entry);
        let Some((parent, name)) = name.rsplit_once('/') else { return false };
        let has_parent = parent.is_empty() || self.entries.get(parent).is_some_and(is_directory);
        has_parent && !["", ".", ".."].contains(&name)
    }

    fn write_tree(&self, dir: &Path) -> io::Result<Vec<String>> {
        for (path, entry) in &self.entries {
            let name = source_name(path, entry);
            let written = write_entry(&dir.join(&name[1..]), entry);
            written.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
        }

        // What the files themselves express depends on the user and the file system, so they are read back.
        let unlisted = Self::from_directory(dir).map_err(io::Error::other)?;
        let mut lines = String::new();
        for (path, entry) in &self.entries {
            // A private file is always listed, so that it stays private after a copy or a checkout has lost its mode.
            if entry.is_private() || unlisted.entries.get(path).is_some_and(|found| found != entry) {
                lines.extend(permission_line(path, entry));
            }
            if self.declared_public.contains(path) {
                lines.extend(listed_name(path, entry).map(|name| format!("{PUBLIC}{name}\n")));
            }
        }
        if !lines.is_empty() {
            write_file(&dir.join(PERMISSIONS), lines.as_bytes(), 0o644)?;
        }

        let read_back = Self::from_directory(dir).map_err(io::Error::other)?;
        let inexact = self.entries.iter().filter(|(path, entry)| read_back.entries.get(*path) != Some(entry));
        Ok(inexact.map(|(path, _)| path.clone()).collect())
    }
}

const fn is_directory(entry: &Entry) -> bool {
    matches!(entry.content, Content::Directory { .. })
}

/// Returns the path of an entry in the tree, which for a template includes its suffix.
fn source_name(path: &str, entry: &Entry) -> String {
    match entry.content {
        Content::Template(_) => format!("{path}{TEMPLATE_SUFFIX}"),
        _ => path.to_owned(),
    }
}

/// Creates a directory or accepts an empty one, and closes it to other users. Returns whether it is new.
fn prepare_directory(dir: &Path) -> io::Result<bool> {
    let is_new = match DirBuilder::new().mode(OWNER_ONLY).create(dir) {
        Ok(()) => true,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
        Err(error) => return Err(error),
    };
    if fs::read_dir(dir)?.next().is_some() {
        return Err(ErrorKind::DirectoryNotEmpty.into());
    }
    if !is_new {
        fs::set_permissions(dir, Permissions::from_mode(OWNER_ONLY))?;
    }
    Ok(is_new)
}

fn remove_contents(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { fs::remove_dir_all(entry.path()) } else { fs::remove_file(entry.path()) }?;
    }
    Ok(())
}

fn write_entry(path: &Path, entry: &Entry) -> io::Result<()> {
    let mode = entry.mode & if entry.is_private() { OWNER_ONLY } else { ORDINARY_BITS };
    match &entry.content {
        Content::Directory { .. } => {
            fs::create_dir(path)?;
            fs::set_permissions(path, Permissions::from_mode(mode | OWNER_ONLY))
        }
        Content::Link(target) => symlink(target, path),
        Content::File(bytes) | Content::Template(bytes) => write_file(path, bytes, mode | OWNER_READS),
    }
}

fn write_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(content)?;
    // The umask may have removed permissions.
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()
}

/// Returns the line of `.permissions` for an entry; none if that format cannot express it.
fn permission_line(path: &str, entry: &Entry) -> Option<String> {
    let Entry { mode, owner, content } = entry;
    if owner.contains(['\n', '"']) {
        return None;
    }
    let condition = if *content == (Content::Directory { is_enforced: false }) { IF_NEW } else { "" };
    let quote = if owner.contains(char::is_whitespace) { "\"" } else { "" };
    Some(format!("{condition}{mode:04o} {quote}{owner}{quote} {}\n", listed_name(path, entry)?))
}

/// Returns a path as `.permissions` has it; none if that format cannot express it.
fn listed_name(path: &str, entry: &Entry) -> Option<String> {
    if path.contains('\n') {
        return None;
    }
    // The reader removes white space around a path, and then one suffix.
    let mut name = path.strip_prefix('/').filter(|name| name.trim_start() == *name).unwrap_or(path).to_owned();
    if matches!(entry.content, Content::Template(_)) || name.ends_with(TEMPLATE_SUFFIX) || name.trim_end() != name {
        name += TEMPLATE_SUFFIX;
    }
    Some(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use rand_chacha::ChaCha8Rng;
    use rand_core::{Rng, SeedableRng};

    use super::*;

    const DIRECTORY: Content = Content::Directory { is_enforced: false };

    fn overlay_with(entries: &[(&str, u32, &str, Content)]) -> Overlay {
        let mut overlay = Overlay::default();
        for (path, mode, owner, content) in entries {
            let entry = Entry { mode: *mode, owner: (*owner).to_owned(), content: content.clone() };
            overlay.entries.insert((*path).to_owned(), entry);
        }
        overlay
    }

    fn file(text: &str) -> Content {
        Content::File(text.into())
    }

    fn pick<T: Clone>(random: &mut ChaCha8Rng, choices: &[T]) -> T {
        choices[random.next_u32() as usize % choices.len()].clone()
    }

    /// Returns an overlay that could have been read from a directory.
    fn random_overlay(random: &mut ChaCha8Rng) -> Overlay {
        let mut overlay = Overlay::default();
        let mut parents = vec![String::new()];
        for number in 0..20 {
            let name = pick(random, &["N", "N.j2", " N", "N ", "N\r", "#N", "it's \"N\"", "üN", ".N", "if-new N"]);
            let path = format!("{}/{}", pick(random, &parents), name.replace('N', &number.to_string()));
            let mut content = pick(
                random,
                &[
                    DIRECTORY,
                    Content::Directory { is_enforced: true },
                    Content::Link("../../nowhere".to_owned()),
                    Content::File(vec![0, 255, b'\r', b'\n']),
                    Content::Template("{{ node.name }}".into()),
                    file("-----BEGIN PRIVATE KEY-----"),
                ],
            );
            if path.ends_with(TEMPLATE_SUFFIX) && matches!(content, Content::File(_)) {
                content = Content::Template(Vec::new());
            }
            let mode = pick(random, &[0o644, 0o755, 0o777, 0o400, 0o640, 0, 0o555, 0o044, 0o4755, 0o2770, 0o1777]);
            let owner = pick(random, &["root:root", "root:root", "munge:munge", "7:8", "ann:domain users"]).to_owned();
            let entry = Entry { mode, owner, content };
            if is_directory(&entry) {
                parents.push(path.clone());
            }
            overlay.entries.insert(path, entry);
        }
        overlay.protect_hidden_files();
        overlay.declare_public(&["/".into()]);
        overlay
    }

    #[test]
    fn storing_an_exported_overlay_again_gives_the_same_version() {
        for seed in 0..20 {
            let overlay = random_overlay(&mut ChaCha8Rng::seed_from_u64(seed));
            let dir = tempfile::tempdir().expect("a directory");
            assert_eq!(overlay.to_directory(dir.path()).expect("it is written"), [""; 0], "seed {seed}");
            let read_back = Overlay::from_directory(dir.path()).expect("a valid overlay");
            assert_eq!(read_back.into_stored("key"), overlay.into_stored("key"), "seed {seed}");
        }
    }

    #[test]
    fn an_overlay_with_many_long_private_paths_is_exported() {
        let mut overlay = Overlay::default();
        let mut parent = String::new();
        for _ in 0..3 {
            parent += &format!("/{}", "d".repeat(250));
            overlay.entries.extend(overlay_with(&[(&parent, 0o755, "root:root", DIRECTORY)]).entries);
        }
        for number in 0..1_900 {
            let path = format!("{parent}/{number}");
            overlay.entries.extend(overlay_with(&[(&path, 0o600, "root:root", file(""))]).entries);
        }
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).expect("a directory");
        assert_eq!(overlay.to_directory(dir.path()).expect("it is written"), [""; 0]);
    }

    #[test]
    fn only_private_files_and_what_the_tree_cannot_express_are_listed() {
        let overlay = overlay_with(&[
            ("/etc", 0o755, "root:root", DIRECTORY),
            ("/etc/motd", 0o644, "root:root", file("hello")),
            ("/etc/munge", 0o700, "munge:munge", DIRECTORY),
            ("/etc/munge/munge.key", 0o440, "munge:munge", file("hush")),
            ("/etc/token", 0o600, "root:root", Content::Template("hush".into())),
            ("/tool", 0o4755, "root:root", file("")),
        ]);
        let home = tempfile::tempdir().expect("a directory");
        fs::create_dir(home.path().join("open")).expect("our directory");
        fs::set_permissions(home.path().join("open"), Permissions::from_mode(0o755)).expect("our directory");
        for dir in ["new", "open"].map(|name| home.path().join(name)) {
            overlay.to_directory(&dir).expect("it is written");
            assert_eq!(
                fs::read_to_string(dir.join(PERMISSIONS)).expect("it exists"),
                "if-new 0700 munge:munge etc/munge\n0440 munge:munge etc/munge/munge.key\n\
                 0600 root:root etc/token.j2\n4755 root:root tool\n"
            );
            let mode_of = |name| dir.join(name).metadata().expect("it exists").mode() & 0o7777;
            let modes = ["", "etc/motd", "etc/munge/munge.key", "etc/token.j2", "tool"].map(mode_of);
            assert_eq!(modes, [0o700, 0o644, 0o400, 0o600, 0o755]);
        }
    }

    #[test]
    fn an_entry_that_is_not_read_back_exactly_is_written_and_reported() {
        let overlay =
            overlay_with(&[("/a", 0o644, "root:root", file("")), ("/two\nlines", 0o644, "munge:munge", file("kept"))]);
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(overlay.to_directory(dir.path()).expect("it is written"), ["/two\nlines"]);
        assert_eq!(fs::read_to_string(dir.path().join("two\nlines")).expect("it exists"), "kept");
    }

    #[test]
    fn a_directory_with_files_is_left_as_it_is() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("b"), "own").expect("our directory");
        let overlay = overlay_with(&[("/a", 0o644, "root:root", file("")), ("/b", 0o644, "root:root", file(""))]);
        assert_eq!(overlay.to_directory(dir.path()).expect_err("not empty").kind(), ErrorKind::DirectoryNotEmpty);
        assert_eq!(fs::read_dir(dir.path()).expect("it exists").count(), 1);
        assert_eq!(fs::read_to_string(dir.path().join("b")).expect("it exists"), "own");
    }

    #[test]
    fn nothing_is_left_if_a_path_leaves_the_tree_or_cannot_be_written() {
        let too_long = format!("/z{}", "z".repeat(300));
        for path in ["/../outside", "/link/outside", "/a/..", "relative", "/a//b", "/missing/b", &too_long] {
            let overlay = overlay_with(&[
                ("/a", 0o755, "root:root", DIRECTORY),
                ("/link", 0o777, "root:root", Content::Link("..".to_owned())),
                (path, 0o644, "root:root", file("")),
            ]);
            let home = tempfile::tempdir().expect("a directory");
            let empty = home.path().join("empty");
            fs::create_dir(&empty).expect("our directory");
            for dir in [&home.path().join("new"), &empty] {
                overlay.to_directory(dir).expect_err(path);
            }
            assert_eq!(fs::read_dir(home.path()).expect("it exists").count(), 1, "{path}");
            assert_eq!(fs::read_dir(&empty).expect("it exists").count(), 0, "{path}");
        }
    }
}
