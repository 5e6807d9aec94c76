//! Packs a root directory with mksquashfs, and unpacks it again.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::survey::Mode;
use crate::{Error, excludes};

/// The offset of the creation time in the superblock.
const CREATION_TIME_AT: u64 = 8;

/// Writes the squashfs file of a root without the `excluded` paths, which are relative to it.
pub(crate) fn write(
    root: &Path,
    excluded: &[PathBuf],
    modes: &[Mode],
    has_zstd: bool,
    path: &Path,
    progress: &dyn Fn(&str, u64),
) -> Result<(), Error> {
    let is_recent = is_recent()?;
    let compression: &[&str] =
        if has_zstd && is_recent { &["-comp", "zstd", "-Xcompression-level", "3"] } else { &["-comp", "gzip"] };
    let (reader, writer) = io::pipe().map_err(Error::at(path))?;
    let mut command = Command::new("mksquashfs");
    // The dot keeps a name that begins with a dash from being an option.
    command.arg(Path::new(".").join(root)).arg(path).args(compression);
    command.args(["-noappend", "-exit-on-error", "-progress", "-mem", "128M"]).args(is_recent.then_some("-quiet"));
    if !modes.is_empty() {
        // The source may be the user's own directory, so the modes change only in the image.
        let definitions = path.with_extension("modes");
        fs::write(&definitions, pseudo_definitions(modes)?).map_err(Error::at(&definitions))?;
        command.arg("-pf").arg(definitions);
    }
    let list = path.with_extension("excluded");
    fs::write(&list, exclude_list(excluded)).map_err(Error::at(&list))?;
    // A running system may have got further files that are always left out since it was surveyed.
    command.args(["-wildcards", "-ef"]).arg(list).arg("-e").args(excludes::ALWAYS).env_remove("SOURCE_DATE_EPOCH");
    command.stdin(Stdio::null()).stdout(writer.try_clone().map_err(Error::at(path))?).stderr(writer);
    let mut child = command.spawn().map_err(|error| Error::starting("mksquashfs", "squashfs-tools", &error))?;
    // The command holds the pipe open.
    drop(command);
    let mut complaints = Vec::new();
    // Its progress bar ends in a percentage, with or without a line break.
    for piece in BufReader::new(reader).split(b'%') {
        for line in String::from_utf8_lossy(&piece.map_err(Error::at(path))?).split(['\r', '\n']).map(str::trim) {
            if line.starts_with('[') {
                line.rsplit(' ')
                    .next()
                    .and_then(|percent| percent.parse().ok())
                    .into_iter()
                    .for_each(|it| progress("compressing", it));
            } else if !line.is_empty() && complaints.len() < 3 {
                complaints.push(line.to_owned());
            }
        }
    }
    if !child.wait().map_err(Error::at(path))?.success() {
        return Err(Error::Failed(format!("mksquashfs failed: {}", complaints.join("; "))));
    }
    // Overwrite the creation time, so that the image is reproducible.
    let file = File::options().write(true).open(path).map_err(Error::at(path))?;
    file.write_all_at(&[0; 4], CREATION_TIME_AT).map_err(Error::at(path))
}

/// Unpacks a squashfs file into a new directory.
pub(crate) fn unpack(path: &Path, root: &Path) -> Result<(), Error> {
    let mut command = Command::new("unsquashfs");
    command.args(["-no-progress", "-d"]).arg(root).arg(path).stdin(Stdio::null());
    let output = command.output().map_err(|error| Error::starting("unsquashfs", "squashfs-tools", &error))?;
    if output.status.success() {
        return Ok(());
    }
    let complaints = String::from_utf8_lossy(&output.stderr);
    let first = complaints.lines().find(|line| !line.is_empty()).unwrap_or_default();
    Err(Error::Failed(format!("cannot unpack the image in {}: {first}", root.display())))
}

/// Returns a line for each path, with a pattern that matches only that path.
fn exclude_list(paths: &[PathBuf]) -> Vec<u8> {
    let mut text = Vec::new();
    for path in paths {
        // mksquashfs drops this backslash, and then takes the line neither for a comment nor for an indented one.
        text.push(b'\\');
        for &byte in path.as_os_str().as_bytes() {
            match byte {
                b'\n' => text.extend(b"[[:cntrl:]]"),
                b'/' => text.push(byte),
                _ if byte.is_ascii_punctuation() => text.extend([b'\\', byte]),
                _ => text.push(byte),
            }
        }
        text.push(b'\n');
    }
    text
}

/// Returns the lines that make mksquashfs modify the modes of files.
fn pseudo_definitions(modes: &[Mode]) -> Result<Vec<u8>, Error> {
    let mut text = Vec::new();
    for Mode { path, mode, uid, gid } in modes {
        for &byte in path.as_os_str().as_bytes() {
            if byte == b'\n' {
                let path = path.display().to_string();
                return Err(Error::BadImage(format!(
                    "{path:?} has both an ACL and a line break in its name; rename it"
                )));
            }
            if !byte.is_ascii_alphanumeric() && byte != b'/' {
                text.push(b'\\');
            }
            text.push(byte);
        }
        text.extend(format!(" m {mode:o} {uid} {gid}\n").bytes());
    }
    Ok(text)
}

/// Returns whether mksquashfs has zstd and `-quiet`, which came with 4.4. RHEL 8 has 4.3.
fn is_recent() -> Result<bool, Error> {
    let output = Command::new("mksquashfs").arg("-version").stdin(Stdio::null()).output();
    let output = output.map_err(|error| Error::starting("mksquashfs", "squashfs-tools", &error))?;
    Ok(!output.stdout.starts_with(b"mksquashfs version 4.3"))
}
