//! A temporary directory that is removed however the process ends. It may hold gigabytes.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Removes its argument once its input is closed. A program that the import had started may still write there for a
/// moment.
const CLEANER: &str = r#"trap '' HUP INT TERM; read -r _; for _ in 1 2 3; do rm -rf -- "$1" && break; sleep 1; done"#;

/// The directory. Only its owner can enter it.
#[derive(Debug)]
pub struct WorkDir {
    path: PathBuf,
    cleaner: Child,
}

impl WorkDir {
    /// Creates the directory.
    ///
    /// # Errors
    /// The parent cannot be written to.
    pub fn create(parent: &Path) -> io::Result<Self> {
        // Other users must not reach the set-user-ID programs of the image.
        let private = std::fs::Permissions::from_mode(0o700);
        let dir = tempfile::Builder::new().prefix("collective-image-").permissions(private).tempdir_in(parent)?;
        // A default ACL of the parent would change the modes of all new files. Most directories have none.
        let _ = rustix::fs::removexattr(dir.path(), "system.posix_acl_default");

        let mut command = Command::new("/bin/sh");
        command.args(["-c", CLEANER, "collective-image-cleaner"]).arg(dir.path()).process_group(0);
        let cleaner = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { path: dir.keep(), cleaner })
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        // This closes the cleaner's input first.
        let _ = self.cleaner.wait();
    }
}
