//! The answers about a member and about the settings of the collective.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::relayed_output;
use crate::responses::schema;
use crate::{Done, MemberName, Refusal};

schema!(RetentionSchema, "collective.retention/1");
schema!(VoterSettingsSchema, "collective.voter-settings/1");

/// How long the history and the audit log are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Retention {
    /// `collective.retention/1`.
    pub schema: RetentionSchema,
    /// The age in days at which changes are deleted from the history.
    pub history_days: u64,
    /// The age in days at which audit records are deleted.
    pub audit_log_days: u64,
    /// The size limit of each series of the audit log, in MiB.
    pub audit_log_mib: u64,
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { history_days, audit_log_days, audit_log_mib, .. } = self;
        write!(f, "history: {history_days}d; audit log: {audit_log_days}d, up to {audit_log_mib} MiB per series")
    }
}

/// The configuration that is in force on a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Done", try_from = "Done")]
pub struct Configuration {
    /// The lines of a configuration file in TOML, one for each key. A key without a value is a comment.
    pub lines: Vec<String>,
}

impl Configuration {
    /// Creates the answer.
    pub const fn new(lines: Vec<String>) -> Self {
        Self { lines }
    }
}

relayed_output!(Configuration, Done);

impl From<Configuration> for Done {
    fn from(configuration: Configuration) -> Self {
        Self { changes: configuration.lines, ..Self::default() }
    }
}

impl TryFrom<Done> for Configuration {
    type Error = Refusal;

    fn try_from(done: Done) -> Result<Self, Refusal> {
        Ok(Self::new(done.changes))
    }
}

const QUESTIONS_CAPABILITY: &str = "questions";

/// The checks that a member makes itself. A client must make the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Done", try_from = "Done")]
pub struct Capabilities {
    /// Whether it raises the questions of a change for a client that answers them.
    pub questions: bool,
}

impl Capabilities {
    /// Those of a member of this release.
    pub const CURRENT: Self = Self { questions: true };
}

relayed_output!(Capabilities, Done);

impl From<Capabilities> for Done {
    fn from(capabilities: Capabilities) -> Self {
        let changes = Vec::from_iter(capabilities.questions.then(|| QUESTIONS_CAPABILITY.to_owned()));
        Self { changes, ..Self::default() }
    }
}

impl TryFrom<Done> for Capabilities {
    type Error = Refusal;

    fn try_from(done: Done) -> Result<Self, Refusal> {
        Ok(Self { questions: done.changes.iter().any(|name| name == QUESTIONS_CAPABILITY) })
    }
}

/// The voter settings, and the known faults of links and of live members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VoterSettings {
    /// `collective.voter-settings/1`.
    pub schema: VoterSettingsSchema,
    /// The target number of voters; none if there is no limit.
    pub ideal: Option<usize>,
    /// How long a voter may be down before it is replaced, in milliseconds; none for never.
    pub replace_after_ms: Option<u64>,
    /// The members that may be given a vote.
    pub standbys: Vec<MemberName>,
    /// The broken links to voters.
    pub unreached: Vec<BrokenLink>,
    /// The members whose disk is full.
    pub full_disks: Vec<MemberName>,
    /// The members whose disk hangs.
    pub hung_disks: Vec<MemberName>,
    /// The members whose disk is slow.
    pub slow_disks: Vec<MemberName>,
    /// The members that cannot start programs.
    pub no_programs: Vec<MemberName>,
    /// The members that reach none of their BMCs.
    pub no_bmcs: Vec<MemberName>,
    /// The members that cannot reach some of their BMCs.
    pub some_bmcs: Vec<MemberName>,
}

/// A member that does not reach a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokenLink {
    /// The member.
    pub member: MemberName,
    /// The voter.
    pub voter: MemberName,
}
