//! The work on a command that runs outside the event loop, and its result.
//!
//! Resolving a noderange, checking rights and computing the changes take time that grows with the request and the
//! database. The core therefore hands a snapshot to the daemon as a [`PlanTask`], and only applies the result, in
//! chunks of bounded size. For a write, the lock keeps the snapshot valid (R17).

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use collective_api::{Done, Refusal, Request, Response, StateChange, Wait};
use collective_db::Batch;
use collective_types::memory::Allowance;
use collective_types::name::{MemberName, NodeName, SiteName};
use collective_types::roster::Site;

use crate::jobs::record::{Definition, JobName};
use crate::planner::independence::Claims;

type Work = Box<dyn FnOnce(Allowance) -> PlanResult + Send>;

/// Plans one command, or those of one turn, from a snapshot. It depends on nothing else, so it may run on any thread at
/// any time.
#[derive(Clone, derive_more::Debug)]
#[debug("PlanTask {{ holds_lock: {holds_lock}, .. }}")]
pub struct PlanTask {
    work: Arc<Mutex<Option<Work>>>,
    holds_lock: bool,
    is_bulk: bool,
    is_quick: bool,
}

impl PlanTask {
    pub fn new(holds_lock: bool, is_bulk: bool, work: impl FnOnce(Allowance) -> PlanResult + Send + 'static) -> Self {
        Self { work: Arc::new(Mutex::new(Some(Box::new(work)))), holds_lock, is_bulk, is_quick: false }
    }

    #[must_use]
    pub fn quick_if(self, is_quick: bool) -> Self {
        Self { is_quick, ..self }
    }

    /// Returns whether the task takes less time than handing it to another thread.
    pub const fn is_quick(&self) -> bool {
        self.is_quick
    }

    /// Returns whether the command holds a write lock, so that other commands wait for this task.
    pub const fn holds_lock(&self) -> bool {
        self.holds_lock
    }

    /// Returns whether the command is an import, which may take long to plan.
    pub const fn is_bulk(&self) -> bool {
        self.is_bulk
    }

    /// Does the work. Returns `None` if a clone of this task has done it.
    pub fn run(self) -> Option<Planned> {
        self.run_within(Allowance::default())
    }

    /// Like [`Self::run`], but the command is refused if it needs more memory than it is allowed.
    pub fn run_within(self, memory: Allowance) -> Option<Planned> {
        let work = self.work.lock().unwrap_or_else(PoisonError::into_inner).take()?;
        Some(Planned(Box::new(work(memory))))
    }
}

impl PartialEq for PlanTask {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.work, &other.work)
    }
}

/// The result of a [`PlanTask`], which only the core reads.
#[derive(Clone, derive_more::Debug)]
#[debug("Planned")]
pub struct Planned(pub Box<PlanResult>);

#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "it is always boxed")]
pub enum PlanResult {
    /// The plan of a command that holds no lock.
    Unlocked(Plan),
    Turn(TurnId, Vec<(RequestId, Plan)>),
}

impl PlanResult {
    /// Returns whether it is the result of a turn whose commands only write values, respond or queue again.
    pub fn only_writes(&self) -> bool {
        let Self::Turn(_, plans) = self else { return false };
        plans.iter().all(|(_, plan)| matches!(plan, Plan::Write(_) | Plan::Reply(_) | Plan::Queue(..)))
    }
}

/// The number of a turn of the write locks, within this run of the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TurnId(pub u64);

/// The owners of the data that a command concerns. Each node, with its name and addresses, belongs to one site or to
/// the collective, which also owns the groups and settings (R20).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owners {
    pub sites: BTreeSet<SiteName>,
    pub collective: bool,
}

impl Owners {
    /// Returns a site as the only owner, or else the collective.
    pub(crate) fn only(site: Option<&SiteName>) -> Self {
        Self { sites: site.into_iter().cloned().collect(), collective: site.is_none() }
    }

    pub(crate) fn include(&self, others: &Self) -> bool {
        (self.collective || !others.collective) && self.sites.is_superset(&others.sites)
    }

    pub fn add(&mut self, others: Self) {
        self.sites.extend(others.sites);
        self.collective |= others.collective;
    }
}

/// The subject of a planning job.
#[derive(Clone, Debug)]
pub enum Subject {
    Request(Request),
    /// The replacement of a renamed member's old name in the database.
    MemberRename {
        from: MemberName,
        to: MemberName,
    },
    /// The write that makes the nodes of a site wait, before this request removes its last member.
    SiteLoss {
        site: SiteName,
        request: Request,
    },
    /// The write that ends the wait of the nodes of a site that was added or changed, and the response afterwards.
    SiteReturn {
        site: SiteName,
        done: Box<Done>,
    },
    /// The check whether a job may start steps on the nodes with these IDs.
    JobClearance {
        name: JobName,
        definition: Box<Definition>,
        ids: Vec<NodeName>,
    },
}

impl Subject {
    pub const fn is_bulk(&self) -> bool {
        matches!(self, Self::Request(request) if request.is_bulk())
    }
}

/// The next step of a command.
#[derive(Clone, Debug)]
pub enum Plan {
    /// Reply without writing: the command is refused, or a dry run.
    Reply(Response),
    Write(PreparedWrite),
    /// Write a step of a migration or the announcement of a removal, and plan the command again.
    Prepare(VecDeque<Batch>, Subject),
    /// Create the first data key for secrets, and plan the command again.
    CreateKey(Subject),
    /// Wait for a turn that also has the locks of these owners, and plan the command again.
    Queue(Owners, Subject),
    /// Execute a request that is allowed and writes no values.
    Execute(Request, Resolved),
}

/// The changes of a command, ready to be applied.
#[derive(Clone, Debug)]
pub struct PreparedWrite {
    pub batches: VecDeque<Batch>,
    pub wait: Wait,
    pub response: Done,
    /// The response to send instead, for a command that returns data.
    pub output: Option<Box<Response>>,
    /// The changes for the audit record; `None` if all values are already as requested.
    pub audited: Option<Audited>,
    /// The resources that no other command of its turn may use.
    pub(crate) claims: Claims,
    /// Whether a site may confirm it alone, if it is partitioned meanwhile.
    pub works_at_site: bool,
    /// The sites that must confirm it besides those whose locks it holds.
    pub awaited_sites: BTreeSet<SiteName>,
    /// The error to report even if the write is confirmed, because it is not in effect at a site.
    pub shortfall: Option<Refusal>,
    /// The new states of nodes, to announce once it is confirmed.
    pub events: Vec<(NodeName, StateChange)>,
}

/// The changes of a write, for its audit record.
#[derive(Clone, Debug)]
pub struct Audited {
    pub nodes: Vec<NodeName>,
    pub groups: Vec<String>,
    /// The label of the change, and the command that undoes it.
    pub undo: Option<(String, String)>,
}

/// The result of resolving the noderange of a request.
#[derive(Clone, Debug, Default)]
pub enum Resolved {
    /// The request has none.
    #[default]
    Nothing,
    Nodes(Vec<NodeName>),
    Members(Vec<MemberName>),
    /// Present and former nodes and groups, and the refusal to use if the audit log has none of them.
    Names(BTreeSet<String>, Option<Refusal>),
    /// A site to add, change or end, and the response once it is.
    Site(Box<SiteGoal>, Box<Done>),
}

impl Resolved {
    pub fn into_nodes(self) -> Option<Vec<NodeName>> {
        if let Self::Nodes(nodes) = self { Some(nodes) } else { None }
    }

    pub fn members(&self) -> Option<&[MemberName]> {
        if let Self::Members(members) = self { Some(members) } else { None }
    }
}

/// A change of a site that the planner has checked.
#[derive(Clone, Debug)]
pub enum SiteGoal {
    Add(Site),
    Change(Site),
    End(SiteName),
    /// End it without its quorum. Its nodes are waiting already.
    Abandon(SiteName),
}

/// Identifies one administrator request; chosen by the daemon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct RequestId(pub u64);

impl RequestId {
    /// Returns the next number.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The bit that marks the requests of job drivers. The daemon never counts this far.
    const OF_JOB: u64 = 1 << 62;

    /// Returns the ID of a request that the core sends to itself as the driver of a job.
    pub const fn of_job(number: u64) -> Self {
        Self(Self::OF_JOB | number)
    }

    pub const fn is_of_job(self) -> bool {
        self.0 & Self::OF_JOB != 0
    }
}
