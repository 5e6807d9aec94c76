//! The JSON formats of the status of the collective, and of its quorum.

use collective_types::name::MemberName;
use collective_types::quorum::Standing;
use collective_types::roster::Timing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{MemberStatus, QuorumSchema, StatusSchema, Tolerance, Unmanaged};
#[cfg(doc)]
use crate::Request;
use crate::{Check, MachineSummary, SiteState, SiteStatus};

/// The vote count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Votes {
    /// Whether there are enough grants for quorum.
    pub quorate: bool,
    /// Voters whose grant is valid.
    pub votes: usize,
    /// Voters on the roster.
    pub expected: usize,
    /// Votes needed for quorum.
    pub needed: usize,
    /// How many votes can be lost before quorum is lost. Voters that have just started do not count.
    pub failure_tolerance: usize,
}

/// The whole state as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// `collective.status/1`.
    pub schema: StatusSchema,
    /// The collective's id.
    pub collective: String,
    /// The member that reports this; none if it was removed.
    #[serde(rename = "self")]
    pub me: Option<MemberName>,
    /// The id of the member's enrolment. It changes when the member is invited again.
    #[serde(default)]
    pub id: String,
    /// The incarnation of this enrolment. It rises at every start, and to refute that the member is down.
    #[serde(default)]
    pub incarnation: u64,
    /// The time, RFC 3339 UTC.
    pub time: String,
    /// The standing of this session.
    pub standing: Standing,
    /// The roster in force, as `generation.epoch`.
    pub roster: String,
    /// The SHA-256 of that roster, which is the same on every member that has it.
    #[serde(default)]
    pub roster_hash: String,
    /// The vote count.
    pub quorum: Votes,
    /// How many member failures can be tolerated, considering both votes and managers; none if unknown.
    #[serde(default)]
    pub tolerance: Option<Tolerance>,
    /// The length of a lease, in milliseconds.
    #[serde(default)]
    pub lease_ms: u32,
    /// The timing profile in force: `local`, `lan` or `wan`.
    #[serde(default)]
    pub profile: Option<String>,
    /// The length of longer leases that may still be in use after a change of the timing, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_lease_ms: Option<u32>,
    /// The live voter with the lowest name; none without quorum.
    pub leader: Option<MemberName>,
    /// How long quorum has been lost, in milliseconds; none while it is held.
    pub no_quorum_for_ms: Option<u64>,
    /// A summary of this member's view.
    pub view: ViewSummary,
    /// A summary of the documents.
    pub data: DataSummary,
    /// The number of nodes with an acting manager, as far as this member knows.
    pub managed: usize,
    /// The number of nodes of which this member does not know whether they have a manager, because it has no quorum.
    #[serde(default)]
    pub unknown_managers: usize,
    /// The nodes without a manager, by cause.
    #[serde(default)]
    pub unmanaged: Unmanaged,
    /// The members in natural order.
    pub members: Vec<MemberStatus>,
    /// The sites in natural order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sites: Vec<SiteStatus>,
    /// The sites that are lost, and have not been added again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_sites: Vec<crate::LostSite>,
    /// Conditions that need attention.
    pub health: Vec<Health>,
    /// The states and reservations of machines. `collective status` adds them from [`Request::Machines`].
    #[serde(default, skip_serializing_if = "MachineSummary::is_empty")]
    pub machines: MachineSummary,
    /// When the next API token expires, in milliseconds since 1970; none if there is no valid token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expires_ms: Option<u64>,
}

/// A summary of this member's view.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ViewSummary {
    /// A hash of the view.
    pub hash: String,
    /// Members whose view has the same hash.
    pub agreed_by: Vec<MemberName>,
    /// Members that do not answer.
    pub silent: Vec<Silent>,
}

impl Status {
    /// Returns the timing in force, if it is that of a known profile.
    pub fn timing(&self) -> Option<Timing> {
        Timing::PROFILES.into_iter().map(|(_, timing)| timing).find(|timing| timing.lease_ms == self.lease_ms)
    }

    /// Returns this member's site, if that works without the collective.
    pub fn partitioned_site(&self) -> Option<&SiteStatus> {
        self.sites.iter().find(|site| site.state == SiteState::Partitioned)
    }

    /// Returns whether a job may have moved on or stalled where this member cannot see it.
    pub fn may_have_stale_jobs(&self) -> bool {
        self.standing != Standing::Seated || self.sites.iter().any(|site| site.state != SiteState::Connected)
    }

    /// Returns whether the member has caught up with a majority, so that its former databases are no longer needed.
    pub fn has_all_data(&self) -> bool {
        self.standing == Standing::Seated && !self.reports(Check::Refilling)
    }
}

/// A member that does not answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Silent {
    /// The member.
    pub member: MemberName,
    /// For how many milliseconds; none if it has not answered since this daemon started.
    pub for_ms: Option<u64>,
}

/// A summary of the documents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataSummary {
    /// Whether every live member's documents are known to equal this member's.
    pub converged: bool,
    /// A hash over all documents.
    pub heads: String,
    /// The number of defined nodes.
    pub nodes: usize,
    /// The number of defined groups.
    pub groups: usize,
    /// How many megabytes the history takes on this member's disk.
    #[serde(default)]
    pub history_mb: u64,
}

/// One condition that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Health {
    /// A stable identifier, such as `member-down`.
    pub code: String,
    /// `info`, `warning` or `critical`.
    pub severity: String,
    /// The description.
    pub message: String,
    /// The next command to type.
    pub hint: String,
    /// The member that is down, stopped or not directly reachable. Other checks omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<MemberName>,
    /// The steps from which the hint was printed, if it is about quorum or lost data. Only the member knows them.
    #[serde(skip)]
    pub remedy: Option<Box<crate::Remedy>>,
}

/// The vote count, and what it would be without some members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumReport {
    /// `collective.quorum/1`.
    pub schema: QuorumSchema,
    /// The present count.
    pub quorum: Votes,
    /// The members left out of the second count.
    pub without: Vec<MemberName>,
    /// The count without them.
    pub then: Option<Votes>,
    /// How many member failures can be tolerated, considering both votes and managers; none if unknown.
    #[serde(default)]
    pub tolerance: Option<Tolerance>,
    /// The same without those members.
    #[serde(default)]
    pub tolerance_then: Option<Tolerance>,
    /// How many nodes lose their last possible manager with those members; none if `tolerance_then` is.
    #[serde(default)]
    pub stranded_then: Option<usize>,
    /// The health check that warns that the number of votes is even: now, or once those members have left for good.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub even_votes: Option<Box<Health>>,
    /// The voters, and whether each has granted.
    pub voters: Vec<VoterReport>,
}

/// The grant of one voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VoterReport {
    /// The voter.
    pub member: MemberName,
    /// Whether its grant is valid.
    pub granted: bool,
    /// How long it remains valid, in milliseconds.
    pub for_ms: u64,
}
