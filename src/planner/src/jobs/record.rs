//! The stored form of a job.
//!
//! A job's values are stored under the reserved node name that is also claimed as its lease. No such node exists, so
//! members that know no jobs replicate the values and ignore them. Each value has one kind of writer:
//!
//! | key | value | written by |
//! |---|---|---|
//! | `!job/5` | [`Definition`] | the submission |
//! | `!job/nodes/N` | a piece of the JSON list of [`Target`]s | the submission |
//! | `!job/order` | [`Order`] | pause, resume, retry and cancel, under a write lock |
//! | `!job/progress/N` | the [`Progress`] of `PAGE_NODES` nodes | the lease holder |
//! | `!job/status` | [`Status`] | the lease holder |
//!
//! An unconfirmed write of a former holder may arrive late. The last three therefore carry a term, and the highest
//! counts.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::operation::Operation;
use collective_api::revision::Channel;
use collective_api::{ErrorCode, JobCounts, JobNodeState, JobOrder, JobSpec, JobState, Person};
use collective_db::{Entity, JOB_PREFIX, Put, Values};
use collective_types::identity::MemberId;
use collective_types::name::{MemberName, NodeName, SiteName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::jobs::convergence::Convergence;
use crate::jobs::steps::{Layout, Step, steps_of};

const DEFINITION: &str = "!job/5";
/// The keys under which a definition may be stored.
const DEFINITIONS: [&str; 5] = [DEFINITION, "!job/4", "!job/3", "!job/2", "!job"];
const NODES: &str = "!job/nodes/";
const ORDER: &str = "!job/order";
const PROGRESS: &str = "!job/progress/";
const STATUS: &str = "!job/status";

/// On a node: the jobs that newer orders have withdrawn it from; see `withdrawals.rs`.
pub const CANCELLED_JOBS: &str = "!deployment-cancelled";

/// How many nodes share one value of progress. With [`MESSAGE_BYTES_MAX`], it stays below the size limit of a value.
pub(crate) const PAGE_NODES: usize = 64;
/// How much of the reason for a failure is stored.
const MESSAGE_BYTES_MAX: usize = 300;
/// The size of a piece of the node list.
const PIECE_BYTES: usize = 32 << 10;

/// The immutable definition of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Definition {
    /// Its nodes and their arguments are in the [`Target`]s.
    pub spec: JobSpec,
    /// The hash of the submitted spec, which distinguishes a repeated request from another one with the same key.
    pub(crate) digest: String,
    pub owner: String,
    /// The owner with their groups at the time; none for an administrator.
    pub(crate) limited_by: Option<Person>,
    /// The member that it was submitted to.
    #[serde(serialize_with = "write_member", deserialize_with = "read_member")]
    pub origin: MemberId,
    pub submitted_ms: u64,
    /// The logical time of the submission. A node that was defined later is another machine, even if it has the same
    /// ID.
    pub logical_time: u64,
    /// The generation of the roster. A recovery may have lost progress.
    pub(crate) generation: u64,
    pub(crate) nodes: usize,
    /// The number of values that hold the node list.
    pub(crate) pieces: usize,
    #[serde(default)]
    pub layout: Layout,
    /// The custom actions of the job that are safe to repeat.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) repeatable: BTreeSet<String>,
    /// What its profile and actions were at the submission; none for a job of release 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<Versions>,
    /// The user who has created the owner, if that is a token of a user with limited rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) token_creator: Option<String>,
    /// Whether it was submitted with an idempotency key.
    #[serde(default)]
    pub(crate) has_key: bool,
}

impl Definition {
    /// Returns the user whose quota the job counts against.
    pub(crate) fn account(&self) -> &str {
        self.token_creator.as_deref().unwrap_or(&self.owner)
    }

    /// Returns whether a user may see and control the job without further rights.
    pub(crate) fn belongs_to(&self, user: &str) -> bool {
        self.owner == user || self.account() == user
    }

    pub fn operation(&self) -> Operation {
        Operation::from_job(&self.spec)
    }

    pub(crate) fn steps(&self) -> Vec<Step> {
        steps_of(&self.spec, self.layout)
    }
}

/// What a job rolls out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    /// The version of the profile that it deploys.
    pub profile: Option<String>,
    /// The hash of the shared definition of each of its actions that has one.
    pub(crate) actions: BTreeMap<String, String>,
    /// The exact version of each profile and named overlay that it assigns; empty for a job of release 0.6.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parts: BTreeMap<String, String>,
    /// The named overlays, and for a sync the images, that it neither pins nor watches. Its nodes follow their defaults.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unpinned: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Channel::is_newest")]
    pub(crate) channel: Channel,
    /// For a sync: the parts that canaries must receive, each with the number of nodes on which it changes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) changes: BTreeMap<String, usize>,
}

fn write_member<S: Serializer>(member: &MemberId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(member)
}

fn read_member<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MemberId, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
}

/// The ID of a node of a job, and its own arguments if it has any.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target(pub NodeName, pub(crate) Option<Vec<String>>);

/// The last order that a user gave to a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Order {
    /// Increases with each order.
    pub(crate) term: u64,
    /// The retry of selected nodes is stored as a pause. Read it with [`Self::kind`].
    pub(crate) order: JobOrder,
    pub(crate) user: String,
    /// For a cancellation: whether the nodes in progress end, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_abort: bool,
    /// For a retry: whether the revision has changed, so that a node which has failed its check starts over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) starts_over: bool,
    /// Whether it accepts an overlay that the nodes which have begun so far have not tested.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) repeats_canaries: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) selected: Option<Selected>,
    /// The versions with which the job continues, if the order accepts changed ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) versions: Option<Versions>,
}

/// The nodes that an order retries or continues.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Selected {
    /// Their indices.
    pub(crate) nodes: Vec<usize>,
    /// Whether the step that did not succeed counts as done.
    pub(crate) skips_step: bool,
}

impl Order {
    pub(crate) const fn new(term: u64, order: JobOrder, user: String) -> Self {
        Self {
            term,
            order,
            user,
            is_abort: false,
            starts_over: false,
            repeats_canaries: false,
            selected: None,
            versions: None,
        }
    }

    /// Returns the order as the API shows it.
    pub(crate) const fn kind(&self) -> JobOrder {
        if self.selected.is_some() { JobOrder::Retry } else { self.order }
    }
}

/// The state of a job as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Increases with each holder of the lease.
    pub term: u64,
    pub driver: Option<MemberName>,
    /// The term of the last order that was applied.
    pub order: u64,
    /// Why no further node begins.
    pub stopped: Option<String>,
    pub is_cancelled: bool,
    pub is_attached: bool,
    /// The number of nodes that have failed since the job was last resumed.
    pub failures: usize,
    pub counts: JobCounts,
    /// When a node last ended.
    pub last_end_ms: Option<u64>,
    pub updated_ms: u64,
    /// Whether the nodes in progress end before their next step.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_aborted: bool,
    /// Whether the job was cancelled while no node was in progress, which means that a user has seen its result.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_closed: bool,
    /// The number of nodes that have ended after `before`, and without `after`.
    #[serde(default)]
    pub left_behind: usize,
    /// Whether the last order was a retry, and not one to go on without the failed nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_retrying: bool,
    /// The units that have newly failed on its nodes. A member of release 0.7 records them as accepted at the next
    /// boot, which must not let a retry pass.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub broken_units: BTreeSet<String>,
    /// The versions that an order has accepted in place of those of the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions: Option<Versions>,
}

impl Status {
    pub const fn state(&self) -> JobState {
        let JobCounts { running, waiting, failed, unknown, .. } = self.counts;
        if running + waiting == 0 {
            if failed + unknown == 0 { JobState::Done } else { JobState::Failed }
        } else if self.is_cancelled {
            JobState::Cancelled
        } else if self.stopped.is_some() {
            JobState::Paused
        } else {
            JobState::Running
        }
    }

    /// Returns whether a node is in progress or may begin.
    pub fn has_work(&self) -> bool {
        self.counts.running > 0 || self.state() == JobState::Running
    }

    /// Returns whether a node has not succeeded, and nobody has closed the job.
    pub const fn has_open_failures(&self) -> bool {
        self.counts.failed + self.counts.unknown > 0 && !self.is_closed
    }

    /// Returns whether it may still change nodes, by itself or after an order.
    pub(crate) fn may_go_on(&self) -> bool {
        self.is_unfinished() || (self.has_open_failures() && !self.is_cancelled)
    }

    /// Returns whether the job has work, or may be resumed.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.has_work() || self.state() == JobState::Paused
    }
}

/// The progress of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Progress {
    #[default]
    Waiting,
    /// It waits to be tried again from this step on, because the earlier ones have succeeded.
    Retrying(usize),
    Running(RunningStep),
    Done,
    Failed(Failure),
    Unknown(Failure),
}

impl Progress {
    pub(crate) const fn state(&self) -> JobNodeState {
        match self {
            Self::Waiting | Self::Retrying(_) => JobNodeState::Waiting,
            Self::Running(_) => JobNodeState::Running,
            Self::Done => JobNodeState::Done,
            Self::Failed(_) => JobNodeState::Failed,
            Self::Unknown(_) => JobNodeState::Unknown,
        }
    }
}

/// A step that may have been started. It is stored on a quorum before it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningStep {
    pub(crate) step: usize,
    /// Identifies this attempt to the node's manager; [`NO_ATTEMPT`] if none may have been sent.
    pub(crate) attempt: u64,
    /// When the first attempt began.
    pub(crate) since_ms: u64,
    /// Why the step was interrupted, if the attempt is that of powering the node on again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted: Option<Failure>,
    /// Whether an earlier attempt may have changed the node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_tried: bool,
    /// The fencing token of the node's manager before the attempt was sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The identity of the node's boot before the job rebooted it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_boot: Option<BootMark>,
    /// Whether the outcome of all earlier attempts is unknown. For a wait: whether that of the reboot is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_doubtful: bool,
    /// Set if the step only undoes what the job has prepared on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) exit: Option<Exit>,
}

/// What remains to be done for a node that leaves its job early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Exit {
    /// Its state afterwards.
    pub(crate) progress: Box<Progress>,
    pub(crate) is_armed: bool,
    /// Whether the `after` action must run on the node.
    pub(crate) is_drained: bool,
    /// Whether it has yet to be recorded that its revision has failed the check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) rejects: bool,
}

/// What a job knows about a node beside its progress. It outlasts steps and retries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFacts {
    /// Whether its OS has identified a boot. From then on, only the OS can show that the node is back.
    #[serde(rename = "os", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shows_boots: bool,
    /// Set if it has answered ping, or was off, without better evidence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ping: Option<Ping>,
    /// Whether it was off, so that nothing is known of how its OS answers.
    #[serde(rename = "off", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_off: bool,
    #[serde(rename = "retried", skip_serializing_if = "std::ops::Not::not")]
    pub is_retried: bool,
    /// Whether it is done without the operation, and so is no canary.
    #[serde(rename = "skipped", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_skipped: bool,
    /// Whether a failed node needs no `after` action, because `after` has already run or `before` never did.
    #[serde(rename = "serving", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_in_service: bool,
    /// Whether it was still awaiting `after` when it was retried, and has not had it since.
    #[serde(rename = "drained", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_still_drained: bool,
    /// When the job last began to reboot it, in Unix seconds. Only a job with a check or `after` stores that.
    #[serde(rename = "rebooted", skip_serializing_if = "Option::is_none")]
    pub(crate) rebooted_at: Option<u64>,
    /// Whether it began before the job accepted another overlay, and so is no canary for that.
    #[serde(rename = "outdated", skip_serializing_if = "std::ops::Not::not")]
    pub is_outdated: bool,
    /// For the canary of a sync: the positions of the job's changes that it has received.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) received: Vec<usize>,
    #[serde(rename = "state", skip_serializing_if = "Convergence::is_blank")]
    pub convergence: Convergence,
}

/// What a job has seen of a node that proves its new boot by ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Ping {
    /// Its old system may still be the one that answers.
    Up,
    /// It was off, or it was silent or restarting after its reboot began.
    Down,
}

/// The progress of nodes, and the facts about each of them.
#[derive(Clone, Debug, Default)]
pub struct NodeStates {
    pub(crate) progress: Vec<Progress>,
    pub(crate) facts: Vec<NodeFacts>,
}

impl NodeStates {
    pub(crate) fn waiting(nodes: usize) -> Self {
        Self { progress: vec![Progress::Waiting; nodes], facts: vec![NodeFacts::default(); nodes] }
    }
}

/// The number of an attempt that is stored only to hand the node over to the next driver.
pub(crate) const NO_ATTEMPT: u64 = 0;

/// A short hash that differs from one boot to the next, by its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BootMark {
    /// The ticket of the boot that the node has reported.
    Report(String),
    /// The boot ID of its OS.
    Id(String),
    /// The boot progress that its BMC reports.
    Bmc(String),
}

/// Why a step did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub step: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ErrorCode>,
    pub message: String,
}

impl Failure {
    /// Creates a failure without an exit status.
    pub fn new(step: usize, code: ErrorCode, message: &str) -> Self {
        Self { step, status: None, code: Some(code.general()), message: one_line(message) }
    }
}

/// Returns the beginning of a text, without control characters.
pub fn one_line(text: &str) -> String {
    // JSON needs two bytes for a quote or a backslash.
    let mut escapes = 0;
    let fitting = text.char_indices().take_while(|(at, letter)| {
        escapes += usize::from(matches!(letter, '"' | '\\'));
        at + escapes < MESSAGE_BYTES_MAX
    });
    fitting.map(|(_, letter)| if letter.is_control() { ' ' } else { letter }).collect()
}

#[derive(Serialize, Deserialize)]
struct Page {
    term: u64,
    nodes: Vec<Progress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    facts: Vec<NodeFacts>,
    /// The nodes that are leaving the job, by their places, in a page of release 0.11 or older. They replace those in
    /// `nodes`.
    #[serde(default, skip_serializing)]
    exits: BTreeMap<usize, Progress>,
}

/// The reserved name of a job: the prefix, its ID, and the name of its site if it has one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "NodeName")]
pub struct JobName(NodeName);

impl TryFrom<NodeName> for JobName {
    type Error = &'static str;

    fn try_from(name: NodeName) -> Result<Self, Self::Error> {
        Self::of(&name).ok_or("not the name of a job")
    }
}

impl JobName {
    pub fn new(id: &str, site: Option<&SiteName>) -> Self {
        let site = site.map(|site| format!(".{site}")).unwrap_or_default();
        Self(NodeName::new(&format!("{JOB_PREFIX}{id}{site}")).expect("a valid name"))
    }

    /// Returns the job that is stored under a name; none for other names.
    pub fn of(name: &NodeName) -> Option<Self> {
        name.as_str().starts_with(JOB_PREFIX).then(|| Self(name.clone()))
    }

    /// Returns the names of all jobs of which anything is stored.
    pub fn all(values: &Values) -> impl Iterator<Item = Self> {
        values.job_ids().filter_map(Self::of)
    }

    pub(crate) fn find(values: &Values, id: &str) -> Option<Self> {
        Self::all(values).find(|name| name.id() == id)
    }

    pub const fn as_claim(&self) -> &NodeName {
        &self.0
    }

    pub fn id(&self) -> &str {
        let rest = &self.0.as_str()[JOB_PREFIX.len()..];
        rest.split_once('.').map_or(rest, |(id, _)| id)
    }

    pub fn site(&self) -> Option<SiteName> {
        SiteName::new(self.0.as_str()[JOB_PREFIX.len()..].split_once('.')?.1).ok()
    }

    fn entity(&self) -> Entity {
        Entity::Node(self.0.clone())
    }

    fn put(&self, key: &str, value: Option<String>) -> Put {
        Put { entity: self.entity(), attribute: key.into(), value }
    }

    /// Returns the writes that store a new job. They set the numbers of nodes and pieces in its definition.
    pub(crate) fn put_new(&self, definition: &mut Definition, targets: &[Target]) -> Vec<Put> {
        let list = to_json(&targets);
        let mut rest = list.as_str();
        let mut puts = Vec::new();
        while !rest.is_empty() {
            let end = rest.floor_char_boundary(PIECE_BYTES);
            puts.push(self.put(&format!("{NODES}{}", puts.len()), Some(rest[..end].to_owned())));
            rest = &rest[end..];
        }
        definition.nodes = targets.len();
        definition.pieces = puts.len();
        puts.push(self.put(DEFINITION, Some(to_json(definition))));
        puts
    }

    pub(crate) fn put_order(&self, order: &Order) -> Put {
        self.put(ORDER, Some(to_json(order)))
    }

    pub fn put_status(&self, status: &Status) -> Put {
        self.put(STATUS, Some(to_json(status)))
    }

    pub fn put_page(&self, number: usize, term: u64, states: NodeStates) -> Put {
        let NodeStates { progress: nodes, mut facts } = states;
        if facts.iter().all(|facts| *facts == NodeFacts::default()) {
            facts.clear();
        }
        let page = Page { term, nodes, facts, exits: BTreeMap::new() };
        self.put(&format!("{PROGRESS}{number}"), Some(to_json(&page)))
    }

    /// Returns the writes that delete all values of the job.
    pub fn put_removal(&self, values: &Values) -> Vec<Put> {
        values.stored_attributes(&self.entity()).map(|(key, _)| self.put(key, None)).collect()
    }

    /// Returns the size of all values of the job.
    pub(crate) fn stored_bytes(&self, values: &Values) -> usize {
        values.stored_attributes(&self.entity()).map(|(_, value)| value.len()).sum()
    }

    /// Returns when a value of the job was last written, by its author's clock.
    pub fn written_ms(&self, values: &Values) -> u64 {
        let entity = self.entity();
        let written = |key| values.author(&entity, key).map(|(_, time)| time.0);
        DEFINITIONS.into_iter().chain([ORDER, STATUS]).filter_map(written).max().unwrap_or_default()
    }

    pub(crate) fn definition(&self, values: &Values) -> Option<Definition> {
        let text = DEFINITIONS.into_iter().find_map(|key| self.text(values, key))?;
        serde_json::from_str(&text).ok()
    }

    /// Returns the order that the driver has not applied yet, if there is one.
    fn order_after(&self, values: &Values, applied: u64) -> Option<Order> {
        let order = self.latest(values, ORDER, |order: &Order| order.term)?;
        (order.term > applied).then_some(order)
    }

    /// Returns the status; none before the job has had a driver.
    pub(crate) fn status(&self, values: &Values) -> Option<Status> {
        self.latest(values, STATUS, |status: &Status| status.term)
    }

    /// Returns the version of a value with the highest term.
    fn latest<T: DeserializeOwned>(&self, values: &Values, key: &str, term: impl Fn(&T) -> u64) -> Option<T> {
        let versions = values.all_by_id(&self.entity(), key);
        // Of equal terms, `max_by_key` returns the last, and the visible version is the first.
        versions.iter().rev().filter_map(|text| serde_json::from_str(text).ok()).max_by_key(term)
    }

    fn text(&self, values: &Values, key: &str) -> Option<String> {
        values.all_by_id(&self.entity(), key).into_iter().next()
    }
}

/// A job as it is stored at one moment.
#[derive(Clone, Debug)]
pub struct StoredJob {
    pub name: JobName,
    pub definition: Definition,
    pub status: Status,
    /// The order that the status does not reflect yet.
    pub order: Option<Order>,
}

impl StoredJob {
    /// Returns a job that has had no driver yet.
    pub(crate) fn new(name: JobName, definition: Definition) -> Self {
        let counts = JobCounts { waiting: definition.nodes, ..JobCounts::default() };
        let status = Status { is_attached: definition.spec.attached, counts, ..Status::default() };
        Self { name, definition, status, order: None }
    }

    /// Reads a job. Returns none if it is deleted, incomplete, or of a later release with options that this one does
    /// not know.
    ///
    /// `generation` is that of the current roster.
    pub fn read(values: &Values, name: JobName, generation: u64) -> Option<Self> {
        let definition = name.definition(values)?;
        let mut job = Self::new(name, definition);
        if let Some(status) = job.name.status(values) {
            job.status = status;
        } else if !job.has_all_pieces(values) {
            return None;
        }
        if job.definition.generation == generation {
            job.order = job.name.order_after(values, job.status.order);
        } else {
            // The recovery may have lost the record of steps that ran, so no member may continue.
            job.status.is_cancelled = true;
            job.status.stopped = Some("the collective was recovered".to_owned());
            // No driver could store that a person has closed it.
            job.status.is_closed = true;
            job.status.counts.unknown += std::mem::take(&mut job.status.counts.running);
        }
        Some(job)
    }

    fn has_all_pieces(&self, values: &Values) -> bool {
        (0..self.definition.pieces)
            .all(|number| values.author(&self.name.entity(), &format!("{NODES}{number}")).is_some())
    }

    pub fn needs_driver(&self) -> bool {
        self.order.is_some() || self.status.has_work()
    }

    /// Returns its operation without the arguments that may be secret.
    pub fn public_operation(&self) -> String {
        let is_power = matches!(self.definition.operation(), Operation::Power(_) | Operation::Reboot(_));
        match &self.definition.spec.run {
            Some(run) if !is_power => one_line(&run.action),
            _ => one_line(&self.definition.spec.operation()),
        }
    }

    /// Returns what it rolls out; none for a job of release 0.5.
    pub(crate) fn versions(&self) -> Option<&Versions> {
        self.status.versions.as_ref().or(self.definition.versions.as_ref())
    }

    pub(crate) fn channel(&self) -> Channel {
        self.definition.versions.as_ref().map(|own| own.channel).unwrap_or_default()
    }

    /// Returns whether it is a rollout on which nodes have not succeeded, and nobody has closed it.
    pub fn is_failed_rollout(&self) -> bool {
        self.status.has_open_failures() && self.definition.spec.is_rollout()
    }

    /// Returns whether it is cancelled, or is about to be.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.status.is_cancelled || self.order.as_ref().is_some_and(|order| order.kind() == JobOrder::Cancel)
    }

    /// Returns whether the nodes that it has not reached keep their revision even if a newer one becomes the default.
    pub(crate) fn holds_revisions(&self) -> bool {
        !self.status.is_cancelled && (self.status.is_unfinished() || self.is_failed_rollout())
    }

    fn node_list(&self, values: &Values) -> Option<String> {
        (0..self.definition.pieces).map(|number| self.name.text(values, &format!("{NODES}{number}"))).collect()
    }

    /// Returns the ID of each node with its progress.
    pub(crate) fn nodes(&self, values: &Values) -> impl Iterator<Item = (NodeName, Progress)> + use<> {
        let ids = self.targets(values).unwrap_or_default().into_iter().map(|Target(id, _)| id);
        ids.zip(self.states(values).progress)
    }

    /// Returns its nodes; none unless the whole list has arrived.
    pub fn targets(&self, values: &Values) -> Option<Vec<Target>> {
        let targets: Vec<Target> = serde_json::from_str(&self.node_list(values)?).ok()?;
        (targets.len() == self.definition.nodes).then_some(targets)
    }

    /// Returns the progress of each node, and the facts about it.
    pub fn states(&self, values: &Values) -> NodeStates {
        let mut states = NodeStates::waiting(self.definition.nodes);
        let parts = states.progress.chunks_mut(PAGE_NODES).zip(states.facts.chunks_mut(PAGE_NODES));
        for (number, (progress, facts)) in parts.enumerate() {
            let Some(mut page) = self.name.latest(values, &format!("{PROGRESS}{number}"), |page: &Page| page.term)
            else {
                continue;
            };
            for (place, (node, stored)) in progress.iter_mut().zip(page.nodes).enumerate() {
                *node = page.exits.remove(&place).unwrap_or(stored);
            }
            for (node, stored) in facts.iter_mut().zip(page.facts) {
                *node = stored;
            }
        }
        states
    }
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("strings and numbers can be serialized")
}

#[cfg(test)]
mod tests;
