//! The requests about the audit log and its retention.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Scope};
use crate::{Done, LogFilter};

/// Returns the audit log, merged from all reachable members. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Log {
    /// The nodes; all if omitted.
    #[serde(default)]
    pub nodes: Option<String>,
    /// Only what was done since then, in milliseconds since 1970.
    #[serde(default)]
    pub since_ms: u64,
    /// How many lines each member reads, the latest ones; 10,000 if omitted.
    #[serde(default)]
    pub last: Option<usize>,
    /// Additional filters.
    #[serde(default, skip_serializing_if = "LogFilter::is_empty")]
    pub filter: LogFilter,
}

impl Call for Log {
    type Output = crate::Log;

    fn scope(&self) -> Scope<'_> {
        Scope::selects(self.nodes.as_deref())
    }
}

/// Lists the `files` of this member's audit log. `coverage` says whether records are missing. Answered without
/// quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct AuditFiles;

impl Call for AuditFiles {
    type Output = crate::answers::AuditFiles;
}

/// Returns the intact records of one of these files in `message`, as JSON lines with gzip and Base64.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditFile {
    /// The name of the file.
    pub file: String,
}

impl Call for AuditFile {
    type Output = crate::answers::AuditFile;
}

/// Compares this member's audit log with that of another one. Without ranges, `changes` lists ranges that cover the
/// whole log. A warning means that records are missing. Answered without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRanges {
    /// The ranges whose parts are listed in `changes`. Both lists together have at most 256.
    #[serde(default)]
    pub split: Vec<String>,
    /// The ranges whose records are returned in `message`, as JSON lines with gzip and Base64.
    #[serde(default)]
    pub fetch: Vec<String>,
}

impl Call for AuditRanges {
    type Output = crate::answers::AuditRanges;
}

/// Adds the records of a file to this member's audit log, except for those that it has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoreAuditFile {
    /// The ID of the collective that the file is from.
    pub collective: String,
    /// The file, as `audit-file` has returned it.
    pub content: String,
}

impl Call for RestoreAuditFile {
    type Output = Done;
}

/// Makes the other members copy the audit records that this one has restored. Needs quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct FinishAuditRestore;

impl Call for FinishAuditRestore {
    type Output = Done;
}

/// Returns how long the history and the audit log are kept, as `history_days`, `audit_log_days` and
/// `audit_log_mib`. Answered without quorum.
#[derive(Clone, Debug, JsonSchema)]
pub struct Retention;

impl Call for Retention {
    type Output = crate::answers::Retention;
}

/// Changes how long the history and the audit log are kept. An omitted limit stays as it is. Needs quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetRetention {
    /// The age in days at which changes are deleted from the history, from 1 to 36,500.
    #[serde(default)]
    pub history_days: Option<u64>,
    /// The age in days at which audit records are deleted, from 1 to 36,500.
    #[serde(default)]
    pub audit_log_days: Option<u64>,
    /// The size limit of each series of the audit log in MiB, from 16 to 4,096.
    #[serde(default)]
    pub audit_log_mib: Option<u64>,
}

impl Call for SetRetention {
    type Output = Done;
}
