//! The formats of backups, and the planning of a restore.
//!
//! A backup file is a tar archive of the database; see `archive.rs`. A complete backup is a [`Directory`] that contains
//! such an archive, the boot files and the audit log. [`Backup::plan_restore`] turns either into requests.
//!
//! This crate must not print or prompt, and sends only requests that read. It is not part of the library's public API.

mod archive;
mod complete;
mod directory;
mod manifest;
mod restore;
mod rollback;
mod secrets;
pub mod set_aside;
#[cfg(test)]
mod tests;

use std::time::Duration;

use collective_api::call::Call;
use collective_api::{Refusal, Request, Response};

pub use self::archive::{About, Backup, BackupOptions, Outline, SAVED_WITHIN, save};
pub use self::complete::CompleteBackup;
pub use self::directory::{CopyError, Directory, Output, make_dir};
pub use self::manifest::{AuditFile, BootFile, Kind, Manifest};
pub use self::restore::{RestoreOptions, RestorePlan, restore_sites};

/// The timeout of a request that needs no work.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of a request about thousands of nodes.
const MANY_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a request to a member, and returns a refusal as an error. The duration is the timeout.
pub type Ask<'a> = dyn FnMut(&Request, Duration) -> Result<Response, Refusal> + 'a;

/// Sends a typed call, and returns its output.
fn query<C: Call>(ask: &mut Ask<'_>, call: C, timeout: Duration) -> Result<C::Output, Refusal> {
    C::parse(ask(&call.into(), timeout)?)
}
