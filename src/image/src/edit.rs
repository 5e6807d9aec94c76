//! Unpacks a stored image, so that a command can change it.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::root::Root;
use crate::sandbox::{Bind, Sandbox};
use crate::unpack::{Budget, Kind, reset_directory_times, unpack};
use crate::{Error, excludes, squashfs};

/// The directories on which a sandbox mounts something, or which it would create, with their modes.
const MOUNT_POINTS: [(&str, u32); 7] =
    [("dev", 0o755), ("proc", 0o555), ("root", 0o700), ("run", 0o755), ("sys", 0o555), ("tmp", 0o1777), ("var", 0o755)];
/// The files with which this machine resolves names. The image's resolvers would replace some of the host's settings.
const RESOLVER_FILES: [(&str, OwnLines); 2] =
    [("/etc/hosts", OwnLines::Follow), ("/etc/resolv.conf", OwnLines::Hidden)];
/// Debian's packages start their services unless this script forbids it. Those of other distributions ask systemd, which
/// does not run.
const SERVICE_POLICY: (&str, &str) = ("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n");

/// The root file system of a stored image with its private files, in a directory.
#[derive(Debug)]
pub struct UnpackedImage {
    root: Root,
    /// The directory that holds the root, and the files that are moved out of it.
    dir: PathBuf,
}

/// An image that is ready for a command. It has stand-ins for some files until [`Self::finish`] is called.
#[derive(Debug)]
pub struct Edit<'a> {
    image: &'a UnpackedImage,
    binds: Vec<Bind>,
    /// The mount points that the image lacks, each after its parent.
    created: Vec<PathBuf>,
    stand_ins: Vec<StandIn>,
    before: Snapshot,
}

/// A file that takes the place of the image's own while a command runs.
#[derive(Debug)]
struct StandIn {
    path: PathBuf,
    /// The lines at its beginning, which are not the image's.
    content: Vec<u8>,
    own_lines: OwnLines,
    /// Where the image's own file is meanwhile, if it has one.
    original: PathBuf,
}

/// Whether a stand-in also has the lines of the image's own file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnLines {
    Follow,
    Hidden,
}

/// What a command has done to an image.
#[derive(Debug, PartialEq, Eq)]
pub struct Changes {
    /// Whether it has touched anything that an import keeps.
    pub exist: bool,
    /// The stand-ins that it has rewritten. They stay in the image, in place of its own files.
    pub edited_stand_ins: Vec<PathBuf>,
}

impl UnpackedImage {
    /// Unpacks a squashfs file and the tar file of its private files into a directory that only its owner can enter.
    ///
    /// # Errors
    /// The user is not root, unsquashfs is missing, or the disk is full.
    pub fn new(rootfs: &Path, private_archive: Option<&[u8]>, dir: &Path) -> Result<Self, Error> {
        let root = Root::new(dir.join("root"));
        squashfs::unpack(rootfs, root.path())?;
        if let Some(content) = private_archive {
            let archive = dir.join("private.tar");
            fs::write(&archive, content).map_err(Error::at(&archive))?;
            unpack(&archive, Kind::Whole, &root, &mut Budget::new(None), &|_| {})?;
            fs::remove_file(&archive).map_err(Error::at(&archive))?;
        }
        Ok(Self { root, dir: dir.to_owned() })
    }

    /// Returns the directory of its root.
    pub fn path(&self) -> &Path {
        self.root.path()
    }

    /// Prepares it for a command that sees these directories of this machine.
    ///
    /// # Errors
    /// A mount point or a stand-in cannot be created.
    pub fn edit(&self, binds: &[Bind]) -> Result<Edit<'_>, Error> {
        let mut edit = Edit {
            image: self,
            binds: Vec::new(),
            created: Vec::new(),
            stand_ins: Vec::new(),
            before: Snapshot::new(),
        };
        for (path, mode) in MOUNT_POINTS {
            edit.add_mount_point(Path::new(path), mode)?;
        }
        for Bind { source, target } in binds {
            let target = edit.add_mount_point(target, 0o755)?;
            edit.binds.push(Bind { source: source.clone(), target });
        }

        for (path, own_lines) in RESOLVER_FILES {
            // A host without one of these files resolves names without it.
            if let Ok(content) = fs::read(path) {
                edit.add_stand_in(path, &content, own_lines, 0o644)?;
            }
        }
        edit.add_stand_in(SERVICE_POLICY.0, SERVICE_POLICY.1.as_bytes(), OwnLines::Hidden, 0o755)?;
        edit.before = snapshot(&self.root)?;
        Ok(edit)
    }

    fn resolve(&self, path: &Path) -> Result<PathBuf, Error> {
        self.root.resolve(path).ok_or_else(|| Error::BadImage(format!("{} is a loop of links", path.display())))
    }
}

impl Edit<'_> {
    /// Returns the command that runs these words in the image; a shell if there are none.
    pub fn command(&self, sandbox: Sandbox, words: &[String]) -> std::process::Command {
        let shell = [if self.image.root.find(["bin/bash"]).is_some() { "/bin/bash" } else { "/bin/sh" }.to_owned()];
        sandbox.command(self.image.path(), &self.binds, if words.is_empty() { &shell } else { words })
    }

    /// Takes back what the preparation has added, and returns what the command has changed.
    ///
    /// # Errors
    /// The root cannot be read or written.
    pub fn finish(self) -> Result<Changes, Error> {
        let root = &self.image.root;
        let after = snapshot(root)?;
        let mut edited_stand_ins = Vec::new();
        for stand_in in &self.stand_ins {
            let path = &stand_in.path;
            // The command has deleted it, or replaced a parent by a link.
            let Some(state) = after.get(path) else { continue };

            if self.before.get(path) == Some(state) || stand_in.pass_on_edits().map_err(Error::at(path))? {
                stand_in.withdraw().map_err(Error::at(path))?;
            } else {
                edited_stand_ins.push(Path::new("/").join(root.relative(path)));
            }
        }
        // One that the command has put files into is not empty, and stays. It may also have replaced a parent by a link.
        for dir in self.created.iter().rev().filter(|dir| root.resolve(root.relative(dir)).as_ref() == Some(*dir)) {
            let _ = fs::remove_dir(dir);
        }

        reset_directory_times(root.path()).map_err(Error::at(root.path()))?;
        Ok(Changes { exist: after != self.before, edited_stand_ins })
    }

    /// Creates a directory unless it exists, and returns its absolute path in the image, without links.
    fn add_mount_point(&mut self, path: &Path, mode: u32) -> Result<PathBuf, Error> {
        let dir = self.image.resolve(path)?;
        let missing = Vec::from_iter(dir.ancestors().take_while(|it| !it.exists()));
        for new in missing.into_iter().rev() {
            fs::create_dir(new).and_then(|()| set_mode(new, mode)).map_err(Error::at(new))?;
            self.created.push(new.to_owned());
        }
        Ok(Path::new("/").join(self.image.root.relative(&dir)))
    }

    /// Puts a file in place of the image's own. A mount would keep packages from replacing that file.
    fn add_stand_in(&mut self, path: &str, content: &[u8], own_lines: OwnLines, mode: u32) -> Result<(), Error> {
        let (parent, name) = path.rsplit_once('/').expect("the paths are absolute");
        let parent = self.add_mount_point(Path::new(parent), 0o755)?;
        let (path, original) = (self.image.resolve(&parent)?.join(name), self.image.dir.join(name));

        let mut content = content.to_owned();
        if !content.ends_with(b"\n") {
            content.push(b'\n');
        }
        let mut shown = content.clone();
        if let Ok(own) = path.symlink_metadata() {
            if own_lines == OwnLines::Follow && own.is_file() {
                shown.extend(fs::read(&path).map_err(Error::at(&path))?);
            }
            fs::rename(&path, &original).map_err(Error::at(&path))?;
        }

        fs::write(&path, shown).and_then(|()| set_mode(&path, mode)).map_err(Error::at(&path))?;
        self.stand_ins.push(StandIn { path, content, own_lines, original });
        Ok(())
    }
}

impl StandIn {
    /// Writes the lines behind those of the stand-in to the image's own file. Returns false if a command has changed the
    /// stand-in's lines.
    fn pass_on_edits(&self) -> io::Result<bool> {
        // A link would lead to a file of this machine.
        let own = self.original.symlink_metadata().ok();
        if !self.path.symlink_metadata()?.is_file() || own.as_ref().is_some_and(|own| !own.is_file()) {
            return Ok(false);
        }
        let edited = fs::read(&self.path)?;
        let Some(rest) = edited.strip_prefix(&self.content[..]) else { return Ok(false) };

        match self.own_lines {
            OwnLines::Follow => fs::write(&self.original, rest)?,
            OwnLines::Hidden => File::options().append(true).create(true).open(&self.original)?.write_all(rest)?,
        }
        if own.is_none() {
            set_mode(&self.original, 0o644)?;
        }
        Ok(true)
    }

    /// Puts the image's own file back.
    fn withdraw(&self) -> io::Result<()> {
        if self.original.symlink_metadata().is_ok() {
            fs::rename(&self.original, &self.path)
        } else {
            fs::remove_file(&self.path)
        }
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// The state of all that an import would keep of a root, by the paths on this machine.
type Snapshot = BTreeMap<PathBuf, State>;

/// What shows a change of a file without reading it.
#[derive(Debug, PartialEq, Eq)]
enum State {
    /// Its times also change with temporary files.
    Directory { mode: u32, uid: u32, gid: u32 },
    /// No program can write a file, or change its metadata, without changing this time.
    Other { inode: u64, bytes: u64, changed: (i64, i64) },
}

impl State {
    fn of(found: &Metadata) -> Self {
        if found.is_dir() {
            Self::Directory { mode: found.mode(), uid: found.uid(), gid: found.gid() }
        } else {
            Self::Other { inode: found.ino(), bytes: found.len(), changed: (found.ctime(), found.ctime_nsec()) }
        }
    }
}

fn snapshot(root: &Root) -> Result<Snapshot, Error> {
    let patterns = excludes::always();
    let mut states = Snapshot::new();
    let mut pending = vec![root.path().to_owned()];
    while let Some(path) = pending.pop() {
        if excludes::matches(&patterns, &root.relative(&path).to_string_lossy()) {
            continue;
        }
        let found = path.symlink_metadata().map_err(Error::at(&path))?;
        if found.is_dir() {
            for entry in fs::read_dir(&path).map_err(Error::at(&path))? {
                pending.push(entry.map_err(Error::at(&path))?.path());
            }
        }
        states.insert(path, State::of(&found));
    }
    Ok(states)
}

#[cfg(test)]
mod tests;
