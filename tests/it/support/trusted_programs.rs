//! Lets daemons under test start the programs of a build that was made with umask 002.
//!
//! The daemon refuses a program if a group may write to it or to a directory above it. Tests must not change the
//! permissions of the user's directories, so they give the daemon private scripts that start those programs.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use crate::support::scripts::script;
use crate::support::test_member::COLLECTIVE;

const BMC: &str = env!("CARGO_BIN_EXE_bmc");

/// Creates a directory with scripts for the programs that the daemon would refuse. It finds the others beside itself.
pub(crate) fn install_missing(directory: &Path) {
    for (name, program) in [("bmc", BMC), ("collective", COLLECTIVE)] {
        if !is_trusted(program) {
            std::fs::create_dir_all(directory).expect("our own directory");
            link(program, &directory.join(name));
        }
    }
}

/// Makes a program available under a path at which the daemon accepts it.
pub(crate) fn link(program: &str, path: &Path) {
    if is_trusted(program) {
        symlink(program, path).expect("a free name");
    } else {
        script(path, &format!(r#"exec '{}' "$@""#, program.replace('\'', r"'\''")));
    }
}

fn is_trusted(program: &str) -> bool {
    let owners = [0, rustix::process::geteuid().as_raw()];
    let program = Path::new(program).canonicalize().expect("it is built");
    program.ancestors().all(|path| path.metadata().is_ok_and(|it| it.mode() & 0o022 == 0 && owners.contains(&it.uid())))
}
