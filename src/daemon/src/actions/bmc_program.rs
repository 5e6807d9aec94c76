//! Probes whether this member can run `bmc`, the program behind the built-in hardware actions.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use super::definition::BMC_PROGRAM;
use super::{permissions, shortage};

/// Whether an action has needed the program since the last probe.
static WAS_USED: AtomicBool = AtomicBool::new(false);

pub(super) fn note_use() {
    WAS_USED.store(true, Ordering::Relaxed);
}

/// What the earlier probes have found.
#[derive(Debug, Default)]
pub(crate) struct BmcProgram {
    /// Whether the program was ever installed or needed. A member that uses only custom actions may do without it.
    is_expected: bool,
    /// The inode and the change time of the file that ran at the last attempt.
    working: Option<(u64, i64, i64)>,
}

impl BmcProgram {
    /// Returns why the program cannot run. This blocks.
    pub(crate) fn probe(&mut self) -> Option<String> {
        self.probe_program(BMC_PROGRAM, WAS_USED.swap(false, Ordering::Relaxed))
    }

    fn probe_program(&mut self, name: &str, was_used: bool) -> Option<String> {
        let found = permissions::program(name);
        self.is_expected |= was_used || found.is_ok();
        // A host that can start no program at all has its own finding.
        if !self.is_expected || shortage::current().is_some() {
            return None;
        }
        let path = match found {
            Ok(path) => path,
            Err(problem) => return Some(format!("it {problem}")),
        };

        // An idle member does not start an unchanged program again.
        let version = Path::new(&path).metadata().ok().map(|file| (file.ino(), file.ctime(), file.ctime_nsec()));
        if !was_used && self.working == version {
            return None;
        }
        let problem = try_to_run(Path::new(&path));
        self.working = if problem.is_none() { version } else { None };
        problem.map(|problem| format!("{path} {problem}"))
    }
}

/// Returns what goes wrong when the program starts, as a phrase that follows its name.
fn try_to_run(path: &Path) -> Option<String> {
    if permissions::lacks_interpreter(path).is_some() {
        return Some("is neither a binary nor a script".to_owned());
    }
    // A site's wrapper may act on any argument, so only its interpreter is checked.
    if permissions::is_script(path) {
        return None;
    }

    match Command::new(path).arg("--version").stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => None,
        Ok(output) => Some(format!("--version ends with {}", output.status)),
        Err(error) if shortage::is_cause_of(&error) => None,
        Err(error) => Some(format!("does not start: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_missing_program_is_a_problem_only_once_it_was_needed() {
        let mut program = BmcProgram::default();
        assert_eq!(program.probe_program("/missing/bmc", false), None);
        assert!(program.probe_program("/missing/bmc", true).is_some());
        assert!(program.probe_program("/missing/bmc", false).is_some());
    }

    #[test]
    fn each_kind_of_damage_is_a_problem_until_the_program_is_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).expect("our directory");
        let path = dir.path().join("bmc");
        let name = path.to_str().expect("UTF-8");
        let mut program = BmcProgram::default();

        for (content, mode) in [("", 0o755), ("\x7fELF(", 0o755), ("#!/missing/sh\n", 0o755), ("#!/bin/sh\n", 0o644)] {
            symlink("/bin/true", &path).expect("installed");
            assert_eq!(program.probe_program(name, false), None);
            fs::remove_file(&path).expect("it exists");
            assert!(program.probe_program(name, false).is_some());

            fs::write(&path, content).expect("written");
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("our file");
            assert!(program.probe_program(name, false).is_some(), "{content:?}");
            fs::remove_file(&path).expect("it exists");
        }
    }
}
