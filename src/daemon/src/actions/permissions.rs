//! Checks the permissions of files that determine what the daemon executes: only root or the daemon's own user may be
//! able to modify them.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const WRITABLE_BY_OTHERS: u32 = 0o022;
const STICKY: u32 = 0o1000;
pub(super) const EXECUTABLE: u32 = 0o111;
/// How many bytes of a script's first line the kernel reads.
const FIRST_LINE_BYTES_MAX: u64 = 256;

/// Why a file is not trusted, as a phrase that follows its name.
pub(super) type UnsafeFile = String;

/// Checks an executable and returns its real path, without symbolic links.
pub(super) fn executable(path: &Path) -> Result<PathBuf, UnsafeFile> {
    let path = file(path)?;
    let mode = std::fs::metadata(&path).map_err(|error| error.to_string())?.mode();
    if mode & EXECUTABLE == 0 {
        return Err("is not executable: run chmod +x on it, or remove it".to_owned());
    }
    match script_error(&first_line(&path)) {
        Some(trouble) => Err(trouble),
        None => Ok(path),
    }
}

/// Finds a program and checks it. A name without a directory is looked up in the daemon's PATH, and then beside the
/// daemon.
pub(crate) fn program(name: &str) -> Result<String, UnsafeFile> {
    let path = if name.contains('/') {
        PathBuf::from(name)
    } else {
        let dirs = std::env::var_os("PATH").unwrap_or_default();
        let own = std::env::current_exe().ok().and_then(|program| program.parent().map(Path::to_owned));
        let remedy = if name.contains(' ') { "write each word as an item of the list" } else { "install it" };
        find_program(name, &dirs, own).ok_or_else(|| format!("was not found in PATH: {remedy}"))?
    };
    executable(&path)?;
    // The path is used as it was found, because a program may behave differently under another name.
    path.into_os_string().into_string().map_err(|_| "has a path that is not valid UTF-8".to_owned())
}

fn find_program(name: &str, search_path: &OsStr, fallback: Option<PathBuf>) -> Option<PathBuf> {
    // A relative directory would make the result depend on the working directory.
    let dirs = std::env::split_paths(search_path).filter(|dir| dir.is_absolute()).chain(fallback);
    dirs.map(|dir| dir.join(name)).find(|path| path.is_file())
}

/// Returns the problem if a file is neither a binary nor names an interpreter.
pub(super) fn lacks_interpreter(path: &Path) -> Option<UnsafeFile> {
    let line = first_line(path);
    let is_lacking = File::open(path).is_ok() && !line.starts_with(b"#!") && !line.starts_with(b"\x7fELF");
    is_lacking.then(|| "the first line must be a shebang, such as #!/bin/sh".to_owned())
}

/// Returns whether a file names an interpreter.
pub(super) fn is_script(path: &Path) -> bool {
    first_line(path).starts_with(b"#!")
}

fn first_line(path: &Path) -> Vec<u8> {
    let mut start = Vec::new();
    // An executable may be unreadable, and a program that is not a script has no such line.
    let _ = File::open(path).and_then(|file| file.take(FIRST_LINE_BYTES_MAX).read_to_end(&mut start));
    start.split(|byte| *byte == b'\n').next().unwrap_or_default().to_vec()
}

/// Returns why the kernel would not start a script with that first line. The kernel itself only reports "no such file",
/// although the script exists.
fn script_error(line: &[u8]) -> Option<UnsafeFile> {
    if line.starts_with("\u{feff}#!".as_bytes()) {
        return Some("begins with a byte-order mark: save it as UTF-8 without one".to_owned());
    }
    let interpreter = line.strip_prefix(b"#!")?;
    if line.ends_with(b"\r") {
        return Some("has Windows line endings: fix them with sed -i 's/\\r$//' FILE".to_owned());
    }
    let interpreter = String::from_utf8_lossy(interpreter);
    let interpreter = interpreter.split_whitespace().next().filter(|path| path.starts_with('/'))?;
    (!Path::new(interpreter).exists()).then(|| format!("needs the interpreter {interpreter}, which is not installed"))
}

/// Checks a file and every directory above it, and returns its real path, without symbolic links.
///
/// A user who can write to a directory can replace the file that was checked.
pub(super) fn file(path: &Path) -> Result<PathBuf, UnsafeFile> {
    file_for(path, rustix::process::geteuid().as_raw())
}

fn file_for(path: &Path, daemon_uid: u32) -> Result<PathBuf, UnsafeFile> {
    if !path.is_absolute() {
        return Err("is not an absolute path".to_owned());
    }
    let path = path.canonicalize().map_err(|error| error.to_string())?;
    let metadata = std::fs::metadata(&path).map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("is not a regular file".to_owned());
    }
    check("", &metadata, metadata.mode() & WRITABLE_BY_OTHERS != 0, daemon_uid)?;
    for dir in path.ancestors().skip(1) {
        let metadata = std::fs::metadata(dir).map_err(|error| error.to_string())?;
        // In a sticky directory, users cannot replace other users' files.
        let writable = metadata.mode() & WRITABLE_BY_OTHERS != 0 && metadata.mode() & STICKY == 0;
        check(&format!("is in {}, which ", dir.display()), &metadata, writable, daemon_uid)?;
    }
    Ok(path)
}

fn check(what: &str, metadata: &Metadata, writable: bool, daemon_uid: u32) -> Result<(), UnsafeFile> {
    check_owner(what, metadata.uid(), daemon_uid)?;
    if writable {
        return Err(format!(
            "{what}is writable by other users (mode {:04o}): run chmod go-w on it",
            metadata.mode() & 0o7777
        ));
    }
    Ok(())
}

fn check_owner(what: &str, owner: u32, daemon_uid: u32) -> Result<(), UnsafeFile> {
    if owner != 0 && owner != daemon_uid {
        return Err(format!("{what}is owned by user {owner}: change its owner to root"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_script_that_the_kernel_cannot_start_is_reported_with_the_cause() {
        for (line, words) in [
            (&b"#!/bin/sh\r"[..], "Windows line endings"),
            (b"#!/usr/bin/env python3\r", "Windows line endings"),
            (b"\xef\xbb\xbf#!/bin/sh", "byte-order mark"),
            (b"#!/no/such/shell -e", "/no/such/shell, which is not installed"),
        ] {
            let trouble = script_error(line).expect("it would not start");
            assert!(trouble.contains(words), "{trouble}");
        }
        for line in [&b"#!/bin/sh"[..], b"#! /bin/sh -e", b"\x7fELF\x02\r", b""] {
            assert_eq!(script_error(line), None);
        }
    }

    fn chmod(path: &Path, mode: u32) {
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("our own file");
    }

    /// Creates the trusted script `bin/tool`, and returns its path.
    fn tool_in(dir: &tempfile::TempDir) -> PathBuf {
        let tool = dir.path().canonicalize().expect("it exists").join("bin/tool");
        std::fs::create_dir(dir.path().join("bin")).expect("a fresh directory");
        std::fs::write(&tool, "#!/bin/sh\n").expect("a fresh directory");
        tool.ancestors().take(3).for_each(|path| chmod(path, 0o755));
        tool
    }

    #[test]
    fn only_root_and_the_user_of_the_daemon_are_trusted_owners() {
        for (owner, daemon, is_trusted) in [(0, 0, true), (0, 7, true), (7, 7, true), (7, 0, false), (1, 7, false)] {
            assert_eq!(check_owner("", owner, daemon).is_ok(), is_trusted, "{owner} for {daemon}");
        }
        let dir = tempfile::tempdir().expect("a directory");
        let me = rustix::process::geteuid();
        assert_eq!(file_for(&tool_in(&dir), me.as_raw() + 1).is_ok(), me.is_root());
    }

    #[test]
    fn neither_a_program_nor_a_directory_above_it_may_let_others_replace_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let tool = tool_in(&dir);
        for path in tool.ancestors().take(3) {
            for (mode, is_trusted) in
                [(0o775, false), (0o757, false), (0o2775, false), (0o1777, path.is_dir()), (0o755, true)]
            {
                chmod(path, mode);
                assert_eq!(program(&tool.to_string_lossy()).is_ok(), is_trusted, "{path:?} with {mode:o}");
            }
        }
    }

    #[test]
    fn the_owner_of_a_directory_must_be_trusted_too() {
        let dir = tempfile::tempdir().expect("a directory");
        // Root is always trusted.
        if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(&dir, Some(7), None).expect("root may");
        }
        let metadata = dir.path().metadata().expect("it exists");
        assert!(check("", &metadata, false, metadata.uid()).is_ok());
        assert!(check("", &metadata, false, metadata.uid() + 1).is_err());
    }

    #[test]
    fn a_program_that_is_found_by_its_name_is_checked_too() {
        let beside_daemon = std::env::current_exe().expect("a path").with_file_name("");
        let tool = tempfile::NamedTempFile::new_in(beside_daemon).expect("writable");
        chmod(tool.path(), 0o775);
        let name = tool.path().file_name().expect("a name").to_string_lossy();
        assert_eq!(program(&name), Err(executable(tool.path()).expect_err("the group may write")));
        assert!(program("sh").is_ok());
    }

    #[test]
    fn a_link_is_judged_by_its_target_and_keeps_its_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let tool = tool_in(&dir);
        let link = dir.path().join("link").display().to_string();
        symlink(&tool, &link).expect("a fresh directory");
        assert_eq!(file(Path::new(&link)), Ok(tool));
        assert_eq!(program(&link).as_ref(), Ok(&link));
        chmod(&dir.path().join("bin"), 0o777);
        assert!(program(&link).is_err());
    }

    #[test]
    fn a_program_is_an_executable_regular_file_with_an_absolute_path() {
        let dir = tempfile::tempdir().expect("a directory");
        let tool = tool_in(&dir);
        assert_eq!(file(Path::new("Cargo.toml")), Err("is not an absolute path".to_owned()));
        assert!(file(dir.path()).is_err());
        for (mode, is_executable) in [(0o644, false), (0o700, true)] {
            chmod(&tool, mode);
            assert_eq!(executable(&tool).is_ok(), is_executable);
        }
        std::fs::write(&tool, "#!/bin/sh\r\nexit\n").expect("our own file");
        assert!(executable(&tool).is_err());
        for (start, is_lacking) in [("#!/bin/sh", false), ("\x7fELF", false), ("echo", true)] {
            std::fs::write(&tool, start).expect("our own file");
            assert_eq!(lacks_interpreter(&tool).is_some(), is_lacking);
        }
    }

    #[test]
    fn a_program_is_searched_in_the_absolute_directories_of_the_path_and_then_beside_the_daemon() {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let [on_path, beside] = dirs.each_ref().map(tool_in);
        let own = beside.parent().map(Path::to_owned);
        assert_eq!(find_program("tool", on_path.with_file_name("").as_os_str(), own.clone()), Some(on_path));
        assert_eq!(find_program("tool", OsStr::new(""), own), Some(beside));
        assert!(Path::new("Cargo.toml").is_file());
        assert_eq!(find_program("Cargo.toml", OsStr::new(".:"), None), None);
    }
}
