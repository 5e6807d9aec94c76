//! The JSON formats of responses, which scripts rely on. Each begins with the `schema` key that identifies it.

mod tolerance;

use std::collections::BTreeMap;
use std::path::PathBuf;

use collective_types::name::{GroupName, MemberName, NodeName};
pub use collective_types::quorum::Standing;
use collective_types::roster::{Role, Timing};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::tolerance::{Tolerance, Unmanaged, WeakSpot};
use super::*;

/// The code of the health check that warns that the number of votes is even.
pub const EVEN_VOTES: &str = Check::EvenVotes.code();
/// The fencing token of a read-only action on a member without quorum. It is lower than any manager's token.
pub const TOKEN_WITHOUT_QUORUM: &str = "0.0.0";

/// Defines a `schema` value that only deserializes from itself, which distinguishes the untagged responses.
macro_rules! schema {
    ($type:ident, $word:literal) => {
        #[doc = concat!("The word `", $word, "`.")]
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        #[schemars(inline)]
        pub enum $type {
            #[doc = concat!("`", $word, "`")]
            #[default]
            #[serde(rename = $word)]
            V1,
        }
    };
}
pub(crate) use schema;

schema!(ShowSchema, "collective.show/1");
schema!(StatusSchema, "collective.status/1");
schema!(MembersSchema, "collective.members/1");
schema!(ViewSchema, "collective.view/1");
schema!(QuorumSchema, "collective.quorum/1");
schema!(PingSchema, "collective.ping/1");
schema!(InviteSchema, "collective.invite/1");
schema!(InvitesSchema, "collective.invites/1");
schema!(AttributesSchema, "collective.attributes/1");
schema!(SecretKeysSchema, "collective.secret-keys/1");
schema!(DocumentsSchema, "collective.documents/1");
schema!(PastChangesSchema, "collective.past-changes/1");
schema!(HistorySchema, "collective.history/1");
schema!(UndoSchema, "collective.undo/1");
schema!(ConflictsSchema, "collective.conflicts/1");
schema!(NodesSchema, "collective.range/1");
schema!(GroupsSchema, "collective.groups/1");
schema!(ManagersSchema, "collective.managers/1");
schema!(EventsSchema, "collective.events/1");
schema!(EventSchema, "collective.event/1");
schema!(RunSoFarSchema, "collective.run-so-far/1");
schema!(ActionsSchema, "collective.actions/1");
schema!(MachinesSchema, "collective.machines/1");
schema!(LogSchema, "collective.log/1");
schema!(RunSchema, "collective.run/1");
schema!(DoneSchema, "collective.done/1");

/// The members, in the format of Confluent's `collective show`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Show {
    /// `collective.show/1`.
    pub schema: ShowSchema,
    /// Whether this member holds quorum now.
    pub quorum: bool,
    /// The live voter with the lowest name; none without quorum.
    pub leader: Option<MemberName>,
    /// Live members except the leader, in natural order.
    pub active: Vec<MemberName>,
    /// All other members.
    pub offline: Vec<MemberName>,
    /// The members of either list without a vote.
    pub nonvoting: Vec<MemberName>,
}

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
    /// The length of a lease, in milliseconds; 0 from an older release.
    #[serde(default)]
    pub lease_ms: u32,
    /// The timing profile in force: `local`, `lan` or `wan`; none from an older release.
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
    #[doc(hidden)]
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

/// One member as another sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// The name.
    pub name: MemberName,
    /// The id of its enrolment. It changes when the member is invited again.
    #[serde(default)]
    pub id: String,
    /// `alive`, `suspect`, `down` or `left`.
    pub state: String,
    /// For how many milliseconds it has been in this state; none if it was never seen.
    pub since_ms: Option<u64>,
    /// The role.
    pub role: Role,
    /// Whether it has a vote.
    pub votes: bool,
    /// Whether it is catching up (R3).
    pub learner: bool,
    /// Whether its vote does not count for a moment, because it has just started. Until then no other voter should
    /// stop.
    #[serde(default)]
    pub starting: bool,
    /// Whether its vote does not count, because it runs from an old copy of its disk (R9).
    #[serde(default)]
    pub old_disk: bool,
    /// Whether it is being drained.
    pub draining: bool,
    /// The number of nodes that it manages.
    pub manages: usize,
    /// Smoothed round-trip time in microseconds.
    pub rtt_us: Option<u64>,
    /// How long ago the last message from it arrived, in milliseconds.
    pub last_heard_ms: Option<u64>,
    /// The number of documents that differ from this member's.
    pub lag: Option<usize>,
    /// Its software version.
    pub version: Option<String>,
    /// Its address; of several, the one in use.
    pub address: Option<String>,
    /// The address in use, and all that it publishes.
    #[serde(default)]
    pub addresses: Vec<MemberAddress>,
    /// The SHA-256 of its public key.
    pub fingerprint: String,
    /// The last problem in reaching it.
    pub trouble: Option<String>,
}

/// One address of a member, as another member sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberAddress {
    /// The address, with its port.
    pub address: String,
    /// Whether packets to the member go there.
    pub in_use: bool,
    /// The time since the last packet from this address, in milliseconds; none if no traffic is expected.
    pub silent_ms: Option<u64>,
    /// Whether that is reported as `network-down`.
    pub down: bool,
}

impl MemberStatus {
    /// Returns whether the reporting member sees it alive.
    #[doc(hidden)]
    pub fn is_alive(&self) -> bool {
        self.state == "alive"
    }

    /// Returns a word for its vote: `yes` only if that counts.
    pub const fn vote(&self) -> &'static str {
        match self {
            Self { learner: true, .. } => "learning",
            Self { votes: false, .. } => "no",
            Self { old_disk: true, .. } => "old disk",
            _ => "yes",
        }
    }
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
}

/// The member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Members {
    /// `collective.members/1`.
    pub schema: MembersSchema,
    /// Whether this member holds quorum.
    pub quorum: bool,
    /// The members in natural order.
    pub members: Vec<MemberStatus>,
    /// Members that this one cannot reach, only in one direction, or not on all networks.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub health: Vec<Health>,
}

/// What each member reports about the state of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct View {
    /// `collective.view/1`.
    pub schema: ViewSchema,
    /// One row for each member.
    pub rows: Vec<ViewRow>,
    /// Members that this one cannot reach, or only in one direction.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub health: Vec<Health>,
}

/// What one member reports about the state of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ViewRow {
    /// The member whose view this is.
    pub member: MemberName,
    /// The age of this information, in milliseconds; zero for this member itself.
    pub age_ms: u64,
    /// The hash of its view.
    pub hash: String,
    /// The state of each other member.
    pub sees: Vec<Sees>,
}

/// What one member believes of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sees {
    /// The other member.
    pub member: MemberName,
    /// `alive`, `suspect`, `down` or `left`.
    pub state: String,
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

/// A member's answer to a probe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ping {
    /// `collective.ping/1`.
    pub schema: PingSchema,
    /// The member.
    pub member: MemberName,
    /// The round-trip time in microseconds.
    pub rtt_us: u64,
}

/// A new invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invited {
    /// `collective.invite/1`.
    pub schema: InviteSchema,
    /// The name of the invited member.
    pub member: MemberName,
    /// The token. It is shown only once.
    pub token: TokenText,
    /// When it expires, RFC 3339 UTC.
    pub expires: String,
    /// Whether an older invitation for that name was revoked.
    pub replaced: bool,
    /// The member whose stale entry will be replaced, if the name is on the roster.
    pub replaces: Option<MemberName>,
}

/// The pending invitations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invites {
    /// `collective.invites/1`.
    pub schema: InvitesSchema,
    /// One entry for each invitation.
    pub invites: Vec<PendingInvite>,
}

/// One pending invitation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PendingInvite {
    /// The name of the invited member.
    pub member: MemberName,
    /// The role that it will have.
    pub role: Role,
    /// When it expires, RFC 3339 UTC.
    pub expires: String,
    /// How many more members may join with it.
    pub uses_left: u32,
    /// How many more wrong proofs it allows before it becomes invalid.
    pub attempts_left: u32,
}

/// Names of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Nodes {
    /// `collective.range/1`.
    pub schema: NodesSchema,
    /// The nodes, in the order of the expression.
    pub nodes: Vec<NodeName>,
    /// The same nodes, folded.
    pub folded: String,
    /// For an expanded noderange, the logical time at which the last of these nodes got its name. If a later response
    /// for these names has a higher one, a name has passed to another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub named_at: Option<u64>,
    /// For an expanded noderange, the nodes that actions and deployments skip, because they only carry a service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_machines: Vec<NodeName>,
    /// Whether this member lacks the quorum of the collective or of a site, so that the list may be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

/// Names of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Groups {
    /// `collective.groups/1`.
    pub schema: GroupsSchema,
    /// One entry for each group, in natural order.
    pub groups: Vec<GroupSummary>,
    /// Whether this member lacks the quorum of the collective or of a site, so that the list may be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stale: bool,
}

schema!(RenamesSchema, "collective.renames/1");

/// The present names of the nodes and groups that have been renamed, by their stable IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Renames {
    /// `collective.renames/1`.
    pub schema: RenamesSchema,
    /// The nodes.
    pub nodes: BTreeMap<String, String>,
    /// The groups.
    pub groups: BTreeMap<String, String>,
}

/// One group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupSummary {
    /// The group.
    pub group: GroupName,
    /// The number of nodes in it.
    pub nodes: usize,
}

/// The managers of nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Managers {
    /// `collective.managers/1`.
    pub schema: ManagersSchema,
    /// Whether this was answered without quorum.
    pub stale: bool,
    /// One entry for each node.
    pub nodes: Vec<ManagerStatus>,
}

/// The manager of one node, and the reason for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManagerStatus {
    /// The node.
    pub node: NodeName,
    /// The site that owns it; none if the collective does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteName>,
    /// The acting manager. None means that there is none or, if the answer is stale, that this member does not know it.
    pub manager: Option<MemberName>,
    /// The desired manager, which the election names.
    pub desired: Option<MemberName>,
    /// The manager that an administrator prefers.
    pub preferred: Option<MemberName>,
    /// The candidates in their order.
    pub candidates: Vec<MemberName>,
    /// The fencing token, `generation.epoch.term`.
    pub token: Option<String>,
    /// The reason for this manager.
    pub reason: String,
    /// The candidates that were ruled out, and why. Empty unless the request has `why`.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub ruled_out: Vec<RuledOut>,
    /// Names among the candidates that are not members.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub unknown: Vec<String>,
}

impl ManagerStatus {
    /// Returns whether an address may mean the same device for two nodes: one member may manage both, or they have the
    /// same owner and nobody manages one of them.
    pub fn may_share_network_with(&self, other: &Self) -> bool {
        if self.candidates.is_empty() || other.candidates.is_empty() {
            return self.site == other.site;
        }
        self.candidates.iter().any(|member| other.candidates.contains(member))
    }

    /// How the reason begins if the node may have a manager that this member does not know.
    pub const UNKNOWN: &str = "the manager is unknown";

    /// Returns whether the node may have a manager that this member does not know, for example at an unreachable site.
    pub fn is_unknown(&self) -> bool {
        self.reason.starts_with(Self::UNKNOWN)
    }
}

/// A candidate that cannot manage a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RuledOut {
    /// The candidate.
    pub member: MemberName,
    /// The reason.
    pub reason: String,
}

/// The results of an action.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ran {
    /// `collective.run/1`.
    pub schema: RunSchema,
    /// One result for each node.
    pub results: Vec<ActionResult>,
}

/// The results that an action has so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunSoFar {
    /// `collective.run-so-far/1`.
    pub schema: RunSoFarSchema,
    /// The results, in the order in which they came.
    pub results: Vec<ActionResult>,
    /// How many results are still to come. One response has about a megabyte of output at most.
    pub left: usize,
}

/// The result of an action on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActionResult {
    /// The node.
    pub node: NodeName,
    /// The member that ran it.
    pub manager: Option<MemberName>,
    /// The fencing token it ran under; [`TOKEN_WITHOUT_QUORUM`] if a member without quorum ran a read-only action
    /// itself.
    pub token: Option<String>,
    /// The command's exit status; none when it did not run or was killed.
    pub status: Option<i32>,
    /// Its output lines from both streams, in the order in which they arrived.
    pub output: Vec<String>,
    /// The indices of the output lines that came from standard error, counted from 0, in ascending order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stderr: Vec<usize>,
    /// Why it did not run or was killed.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub error: Option<Refusal>,
}

impl ActionResult {
    /// Creates a result without status and output.
    pub fn new(node: NodeName, manager: Option<MemberName>) -> Self {
        Self { node, manager, token: None, status: None, output: Vec::new(), stderr: Vec::new(), error: None }
    }

    /// Creates the result of an action that did not run, or whose end is not known.
    pub fn not_run(node: NodeName, manager: Option<MemberName>, error: Refusal) -> Self {
        Self { error: Some(error), ..Self::new(node, manager) }
    }

    /// Returns whether a member without quorum queried the node, using attributes that may be stale.
    pub fn is_without_quorum(&self) -> bool {
        self.token.as_deref() == Some(TOKEN_WITHOUT_QUORUM)
    }

    /// Returns the lines that came from standard output, or those from standard error.
    pub fn lines(&self, on_stderr: bool) -> impl Iterator<Item = &str> {
        let lines = self.output.iter().enumerate();
        let of_stream = lines.filter(move |(at, _)| self.stderr.binary_search(at).is_ok() == on_stderr);
        // Machines often end the lines of their output with both CR and LF.
        of_stream.flat_map(|(_, lines)| lines.split('\n')).map(|line| line.trim_end_matches('\r'))
    }

    /// Joins adjacent lines of standard output into one element each, which takes far less memory for short lines.
    /// Only [`Self::lines`] reads such a result correctly.
    #[doc(hidden)]
    pub fn pack(&mut self) {
        let (lines, stderr) = (std::mem::take(&mut self.output), std::mem::take(&mut self.stderr));
        let mut is_open = false;
        for (at, line) in lines.iter().enumerate() {
            let is_stderr = stderr.binary_search(&at).is_ok();
            match self.output.last_mut() {
                Some(packed) if is_open && !is_stderr => packed.extend(["\n", line]),
                _ => {
                    self.stderr.extend(is_stderr.then_some(self.output.len()));
                    self.output.push(line.clone());
                }
            }
            is_open = !is_stderr;
        }
        self.output.iter_mut().for_each(String::shrink_to_fit);
    }
}

/// The actions that a member offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Actions {
    /// `collective.actions/1`.
    pub schema: ActionsSchema,
    /// The actions.
    pub actions: Vec<ActionSummary>,
    /// What is wrong with other files in the directory of actions.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The directory of the member's hooks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hooks_dir: Option<PathBuf>,
    /// The scripts of the hooks that all members share, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared_hooks: BTreeMap<String, String>,
    /// The member's own files, and the shipped actions; none from an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<Box<Sources>>,
}

/// One action that a member offers.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct ActionSummary {
    /// Its name.
    pub action: String,
    /// What it does.
    pub description: String,
    /// Whether it may change the machine.
    pub changes: bool,
    /// The first arguments with which it changes nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<String>,
    /// How often each manager repeats it on its nodes, in milliseconds; none if only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor_ms: Option<u64>,
    /// Whether it can be a monitor: without arguments it runs, and only reads.
    #[serde(default)]
    pub may_monitor: bool,
    /// The age of the oldest poll among this member's nodes, in milliseconds; none if it monitors no node here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub looked_ms: Option<u64>,
    /// The text of the shared definition, unless a local file overrides it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<String>,
}

/// Returns whether an action is read-only with these arguments. `reads` lists its read-only first arguments.
pub fn only_read(reads: &[String], arguments: &[String]) -> bool {
    let first = arguments.first().map_or("", String::as_str);
    // A program may skip an empty argument, and take the next one as its command.
    reads.iter().any(|word| word == first) && (!first.is_empty() || arguments.iter().all(String::is_empty))
}

/// The beginning of a note that warns, for example about a duplicate address.
pub const WARNING_PREFIX: &str = "warning: ";

/// A change that was made, or would be made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Done {
    /// `collective.done/1`.
    pub schema: DoneSchema,
    /// The change, in one sentence.
    pub message: String,
    /// Notes for users, for stderr.
    #[serde(default)]
    pub notes: Vec<String>,
    /// What changed or would change, one line each.
    #[serde(default)]
    pub changes: Vec<String>,
    /// Whether nothing was changed because a dry run was requested.
    #[serde(default)]
    pub dry_run: bool,
    /// The label of what was written, for [`Request::Undo`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
    /// Whether a write changed anything, or whether a dry run would. Other responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed: Option<bool>,
}

impl Done {
    /// Returns the notes that begin with [`WARNING_PREFIX`].
    pub fn warnings(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|note| note.starts_with(WARNING_PREFIX))
    }
}
