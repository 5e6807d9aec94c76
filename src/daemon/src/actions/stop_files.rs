//! Persists the stop command of each running service in a file in the runtime directory.
//!
//! The file exists from before the service starts until its hook has stopped it. So any surviving process can stop the
//! service: the daemon, the guard if the daemon hangs or crashes, and the service manager or the next daemon if both
//! are gone.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use collective_types::name::NodeName;
use data_encoding::HEXLOWER;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

use super::{TIMEOUT, clock, permissions, shortage};

/// The flag with which the daemon's program only stops the services that are left in a runtime directory.
pub const STOP_FLAG: &str = "--stop-services";
/// How often to check whether a hook has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How much of the output of a hook that has failed is read.
const OUTPUT_BYTES_MAX: u64 = 64 << 10;

/// The command that stops one service.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StopCommand {
    pub(super) argv: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
}

/// The directory of these files.
#[derive(Clone, Debug)]
pub struct Stops(PathBuf);

impl Stops {
    /// Names the directory within the runtime directory.
    pub(crate) fn in_runtime_dir(dir: &Path) -> Self {
        Self(std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()).join("services"))
    }

    /// Stops all services that are left, and returns what went wrong. This blocks.
    pub fn stop_all(&self) -> Vec<String> {
        stop_each(std::fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path()))
    }

    /// Returns the file of a service. Names of nodes may be longer than those of files.
    pub(super) fn file_of(&self, node: &NodeName, service: &str) -> PathBuf {
        self.0.join(HEXLOWER.encode(&digest(&SHA256, format!("{node}/{service}").as_bytes()).as_ref()[..16]))
    }
}

impl StopCommand {
    /// Writes the stop command to its file, unless that exists.
    pub(super) fn keep(&self, file: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(file.parent().unwrap_or(file))?;
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(file) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            opened => opened?.write_all(&serde_json::to_vec(self)?),
        }
    }

    /// Runs the stop command. It needs no lease, and continues even if its parent process dies.
    fn run(&self, beside: &Path) -> io::Result<()> {
        let (program, arguments) = self.argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut output = tempfile::tempfile_in(beside)?;
        let mut command = Command::new(program);
        command.args(arguments).env_clear().envs(&self.env).current_dir("/").process_group(0);
        let mut child = command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?).spawn()?;
        let until = clock::now() + TIMEOUT;
        let status = loop {
            match child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => break status,
                // An error means that it has just ended.
                None if clock::now() >= until => drop(kill_process_group(Pid::from_child(&child), Signal::KILL)),
                None => {}
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let mut printed = Vec::new();
        output.rewind()?;
        output.take(OUTPUT_BYTES_MAX).read_to_end(&mut printed)?;
        let printed = String::from_utf8_lossy(&printed);
        Err(io::Error::other(printed.lines().last().map_or_else(|| status.to_string(), str::to_owned)))
    }
}

/// Why a service may still run.
#[derive(Debug, thiserror::Error)]
#[error("it could not be stopped: {0}")]
pub(super) struct StopError(#[from] io::Error);

impl StopError {
    /// Returns whether the hook has not run, and may start later.
    pub(super) fn is_shortage(&self) -> bool {
        shortage::is_cause_of(&self.0)
    }
}

/// Stops the service of a file and removes the file, unless that is already done. This blocks.
///
/// After an error the file stays, so that no other process takes the service for stopped.
pub(super) fn try_stop(file: &Path) -> Result<(), StopError> {
    let opened = match File::open(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };
    // Whoever holds the lock is stopping it, and then removes the file.
    opened.lock()?;
    if opened.metadata()?.nlink() == 0 {
        return Ok(());
    }
    permissions::file(file).map_err(|reason| io::Error::other(format!("{} {reason}", file.display())))?;
    let command: StopCommand = serde_json::from_reader(io::BufReader::new(&opened)).map_err(io::Error::from)?;
    command.run(file.parent().unwrap_or(file))?;
    Ok(std::fs::remove_file(file)?)
}

/// Like [`try_stop`], for a caller that reports the error. A hook that has failed is not run again.
pub(super) fn stop(file: &Path) -> Result<(), StopError> {
    let stopped = try_stop(file);
    if stopped.as_ref().is_err_and(|error| !error.is_shortage()) {
        // The error of the hook matters more than this one.
        let _ = std::fs::remove_file(file);
    }
    stopped
}

/// Stops the services of several files in parallel, and returns the errors. This blocks.
pub(super) fn stop_each(files: impl IntoIterator<Item = PathBuf>) -> Vec<String> {
    let threads: Vec<_> = files.into_iter().map(|file| std::thread::spawn(move || stop(&file))).collect();
    threads.into_iter().filter_map(|thread| thread.join().ok()?.err()).map(|error| error.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn left_behind(dir: &Path, script: &str) -> (Stops, PathBuf) {
        let stops = Stops::in_runtime_dir(dir);
        let file = stops.file_of(&NodeName::new("n1").expect("a name"), "address");
        let env = BTreeMap::from([("DIR".to_owned(), dir.display().to_string())]);
        let argv = ["/bin/sh", "-c", script].map(str::to_owned).into();
        StopCommand { argv, env }.keep(&file).expect("writable");
        (stops, file)
    }

    #[test]
    fn concurrent_stops_run_the_stop_hook_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let (stops, file) = left_behind(dir.path(), "echo stopped >>$DIR/said");
        assert_eq!(stop_each(vec![file; 4]), [""; 0]);
        assert_eq!(stops.stop_all(), [""; 0]);
        assert_eq!(std::fs::read_to_string(dir.path().join("said")).expect("it ran"), "stopped\n");
    }

    #[test]
    fn a_failed_stop_hook_is_reported_with_its_last_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let (stops, file) = left_behind(dir.path(), "echo trying; echo busy >&2; exit 1");
        assert_eq!(stops.stop_all(), ["it could not be stopped: busy"]);
        assert!(!file.exists());
    }

    #[test]
    fn a_stop_command_that_others_can_modify_is_neither_run_nor_forgotten() {
        let dir = tempfile::tempdir().expect("a directory");
        let (_, file) = left_behind(dir.path(), "echo stopped >$DIR/said");
        for (mode, is_run) in [(0o620, false), (0o600, true)] {
            std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(mode)).expect("it remains");
            assert_eq!(try_stop(&file).is_ok(), is_run);
            assert_eq!(dir.path().join("said").exists(), is_run);
        }
    }
}
