//! Tests that need root or a tool that this machine lacks. They fail in CI, and are listed at the end of a local run.
//!
//! The test harness cannot skip a running test, so each one adds a line to a file that all test programs of one
//! `cargo test` share. `tests/skipped.rs` prints that file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::parent_id;
use std::path::PathBuf;

/// Records that the current test cannot run here. The test must return afterwards.
///
/// # Panics
/// If the variable `CI` is set: every test must run there.
pub fn skip(reason: &str) {
    assert!(std::env::var_os("CI").is_none(), "this test must run in CI, but {reason}");
    let line = format!("{}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    // Unlike `eprintln!`, this is not captured by the harness.
    let _ = write!(io::stderr(), "skipped {line}");
    let mut file = File::options().create(true).append(true).open(list()).expect("the target directory is writable");
    file.write_all(line.as_bytes()).expect("the target directory is writable");
}

/// Returns whether a program is not on the `PATH`, and then records that the current test is [skipped](skip).
pub fn lacks(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_missing = !std::env::split_paths(&path).any(|directory| directory.join(program).is_file());
    if is_missing {
        skip(&format!("{program} is not installed"));
    }
    is_missing
}

/// Skips the rest of the current test unless all of these programs are installed.
#[macro_export]
macro_rules! require {
    ($($program:expr),+) => {
        if $($crate::lacks($program))||+ {
            return;
        }
    };
}

/// Returns the tests that this run of `cargo test` has skipped so far, each with its reason, and forgets them.
pub fn take_skipped() -> Vec<String> {
    let text = fs::read_to_string(list()).unwrap_or_default();
    let _ = fs::remove_file(list());
    text.lines().map(str::to_owned).collect()
}

/// Returns the file that all test programs share, named after the process of cargo that started them.
fn list() -> PathBuf {
    let program = std::env::current_exe().expect("a running program has a path");
    // Each test program has a directory of its own.
    let shared = program.ancestors().find(|directory| directory.ends_with("build")).expect("cargo built the program");
    shared.join(format!("skipped-{}", parent_id()))
}
