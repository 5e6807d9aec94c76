//! The answers about a member and about the settings of the collective.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

use super::{entry_with, joined, list_in, optional_in, text_of};
use crate::call::unexpected_response;
use crate::operation::PREFLIGHT_CAPABILITY;
use crate::{Attributes, Done, MemberName, Refusal, Response};

/// How long the history and the audit log are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct Retention {
    /// The age in days at which changes are deleted from the history.
    pub history_days: u64,
    /// The age in days at which audit records are deleted.
    pub audit_log_days: u64,
    /// The size limit of each series of the audit log, in MiB.
    pub audit_log_mib: u64,
}

impl Retention {
    /// Creates the answer.
    pub const fn new(history_days: u64, audit_log_days: u64, audit_log_mib: u64) -> Self {
        Self { history_days, audit_log_days, audit_log_mib }
    }

    fn parse(text: &str) -> Option<Self> {
        let (history, rest) = text.strip_prefix("history: ")?.split_once("d; audit log: ")?;
        let (audit_log, size) = rest.strip_suffix(" MiB per series")?.split_once("d, up to ")?;
        Some(Self::new(history.parse().ok()?, audit_log.parse().ok()?, size.parse().ok()?))
    }
}

/// This sentence is also the encoded form, so it cannot be reworded.
impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { history_days, audit_log_days, audit_log_mib } = self;
        write!(f, "history: {history_days}d; audit log: {audit_log_days}d, up to {audit_log_mib} MiB per series")
    }
}

impl From<Retention> for Response {
    fn from(retention: Retention) -> Self {
        Self::done(retention.to_string())
    }
}

impl TryFrom<Response> for Retention {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        Self::parse(&Done::try_from(response)?.message).ok_or_else(unexpected_response)
    }
}

/// The configuration that is in force on a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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

impl From<Configuration> for Response {
    fn from(configuration: Configuration) -> Self {
        Self::Done(Done { changes: configuration.lines, ..Done::default() })
    }
}

impl TryFrom<Response> for Configuration {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        Ok(Self::new(Done::try_from(response)?.changes))
    }
}

/// The checks that a member makes itself. A client must make the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capabilities {
    /// Whether it runs the preflight checks of requests that change what nodes boot.
    pub preflight: bool,
}

impl Capabilities {
    /// Those of a member of this release.
    pub const CURRENT: Self = Self { preflight: true };
}

impl From<Capabilities> for Response {
    fn from(capabilities: Capabilities) -> Self {
        let changes = Vec::from_iter(capabilities.preflight.then(|| PREFLIGHT_CAPABILITY.to_owned()));
        Self::Done(Done { changes, ..Done::default() })
    }
}

impl TryFrom<Response> for Capabilities {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        let names = Done::try_from(response)?.changes;
        Ok(Self { preflight: names.iter().any(|name| name == PREFLIGHT_CAPABILITY) })
    }
}

/// The voter settings, and the known faults of links and of live members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct VoterSettings {
    /// The target number of voters; none if there is no limit.
    pub ideal: Option<usize>,
    /// How long a voter may be down before it is replaced, in milliseconds, rounded down to seconds; none for never.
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

impl From<VoterSettings> for Response {
    fn from(settings: VoterSettings) -> Self {
        let values = [
            ("ideal", text_of(settings.ideal)),
            ("replace_after", text_of(settings.replace_after_ms.map(|ms| ms / 1_000))),
            ("standbys", joined(&settings.standbys, ",")),
            ("unreached", joined(&settings.unreached, ",")),
            ("full_disks", joined(&settings.full_disks, ",")),
            ("hung_disks", joined(&settings.hung_disks, ",")),
            ("slow_disks", joined(&settings.slow_disks, ",")),
            ("no_programs", joined(&settings.no_programs, ",")),
            ("no_bmcs", joined(&settings.no_bmcs, ",")),
            ("some_bmcs", joined(&settings.some_bmcs, ",")),
        ];
        Self::Attributes(Attributes { nodes: vec![entry_with("voters".to_owned(), values)], ..Attributes::default() })
    }
}

impl TryFrom<Response> for VoterSettings {
    type Error = Refusal;

    fn try_from(response: Response) -> Result<Self, Refusal> {
        let entry = Attributes::try_from(response)?.nodes.pop().ok_or_else(unexpected_response)?;
        let members = |key| list_in(&entry, key, ',', |name| MemberName::new(name).ok());
        let replace_after = optional_in(&entry, "replace_after", |seconds| seconds.parse::<u64>().ok())?;

        Ok(Self {
            ideal: optional_in(&entry, "ideal", |number| number.parse().ok())?,
            replace_after_ms: replace_after.map(|seconds| seconds.saturating_mul(1_000)),
            standbys: members("standbys")?,
            unreached: list_in(&entry, "unreached", ',', BrokenLink::parse)?,
            full_disks: members("full_disks")?,
            hung_disks: members("hung_disks")?,
            slow_disks: members("slow_disks")?,
            no_programs: members("no_programs")?,
            no_bmcs: members("no_bmcs")?,
            some_bmcs: members("some_bmcs")?,
        })
    }
}

/// A member that does not reach a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The member.
    pub member: MemberName,
    /// The voter.
    pub voter: MemberName,
}

impl BrokenLink {
    /// Creates the link.
    pub const fn new(member: MemberName, voter: MemberName) -> Self {
        Self { member, voter }
    }

    fn parse(text: &str) -> Option<Self> {
        let (member, voter) = text.split_once(':')?;
        Some(Self::new(MemberName::new(member).ok()?, MemberName::new(voter).ok()?))
    }
}

impl fmt::Display for BrokenLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.member, self.voter)
    }
}
