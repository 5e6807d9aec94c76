//! A leak check that runs after every test: searches the members' databases, logs and backups for plaintext secrets.
//!
//! Secrets in these tests begin with [`SECRET`]. A test that writes or exports them in plaintext gets the file's path
//! from [`TestMember::in_clear`].

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::test_member::TestMember;

/// The beginning of every secret.
const SECRET: &str = "hush-";
/// The folder that is not searched.
const CLEAR: &str = "clear";

/// Returns the files in a folder that contain a text, one a line.
pub(crate) fn files_with(folder: &Path, text: &str) -> String {
    let mut grep = Command::new("grep");
    grep.args(["-rlsF", "-D", "skip", &format!("--exclude-dir={CLEAR}"), "-e", text]).arg(folder).env("LC_ALL", "C");
    String::from_utf8_lossy(&grep.output().expect("grep can be run").stdout).into_owned()
}

/// Asserts that no file of a member has a secret in clear.
pub(crate) fn expect_no_secret(home: &Path) {
    let found = files_with(home, SECRET);
    assert!(found.is_empty(), "a secret is in clear in\n{found}");
}

impl TestMember {
    /// Returns the path of a file that may have secrets in clear.
    pub(crate) fn in_clear(&self, name: &str) -> PathBuf {
        let folder = self.home().join(CLEAR);
        std::fs::create_dir_all(&folder).expect("our own directory");
        folder.join(name)
    }
}
