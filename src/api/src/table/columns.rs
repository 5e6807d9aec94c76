//! The columns of the table of requests.

#[cfg(doc)]
use crate::Request;

/// The state that a member must be in to answer a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing: the member answers from its own view.
    Nothing,
    /// Quorum, but not a seated member.
    Quorum,
    /// A seated member: quorum held and documents resynced since (R12).
    Seat,
}

/// The component that serves a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// The daemon, which has the files, the network and the processes.
    Daemon,
    /// A read snapshot of the data, so that no lease waits for an answer about thousands of nodes.
    Snapshot,
    /// The read-only view of the core.
    View,
    /// The core, because the request changes something or waits for something.
    Command(ReadBarrier),
}

/// The column `served_by`. It is [`ServedBy`] in more detail, and decides which kind of handler a request has.
#[derive(Clone, Copy)]
pub(crate) enum Server {
    Daemon,
    /// A snapshot that knows no managers, and so need not wait for a list of all.
    Snapshot,
    /// A snapshot that also has the managers of the nodes.
    Managers,
    View,
    /// A command that is executed at once.
    Skip,
    /// A command that passes the read barrier.
    Wait,
    /// A write under [`Lock::Nodes`].
    Nodes,
    /// A write under [`Lock::Settings`].
    Settings,
    /// The write of a job, under [`Lock::Settings`].
    Jobs,
    /// The change of a site, under [`Lock::Nodes`].
    Sites,
    /// The write of a parsed inventory, under [`Lock::Nodes`].
    Import,
    /// The plan of a write, after the read barrier.
    Preview,
}

/// Whether a command first waits until this member has every write that was acknowledged before the command arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBarrier {
    /// The request waits, because its effect depends on stored data.
    Wait,
    /// The request is executed at once.
    Skip,
    /// The request takes a write lock and then waits, because it writes what it computes from stored data (R17).
    Locked(Lock),
}

/// A write lock. The collective has two, so that a long import delays no reservation or revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// For the attributes, names and existence of nodes and groups.
    Nodes,
    /// For rights, reservations and the settings of the collective.
    Settings,
    /// The lock of a site, which replaces the other two for its nodes (R20). The nodes decide that, so no request names
    /// it.
    Site,
}

/// The right that a user needs who is not an administrator.
#[derive(Clone, Copy)]
pub(crate) enum Access {
    /// None. Every user of the server may send the request, through the status socket.
    Anyone,
    /// One that depends on the arguments, which the request's `Authorize` in the planner checks.
    Checked,
    /// The same one whatever the arguments. The cell is the name of the [`Permission`].
    Fixed(Permission),
}

/// Something that a right permits whatever the arguments. `User::check` in the planner has the right for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Sending a request that no smaller right than `all` covers.
    All,
    /// Sending a request of the boot service.
    Boot,
    /// Administering members and sites.
    Members,
    /// Timing a round trip to a member.
    Ping,
    /// Changing the retention.
    Retention,
    /// Granting and revoking rights.
    Rights,
    /// Using API tokens.
    Tokens,
    /// Listing the actions.
    Actions,
    /// Reading or changing shared actions and hooks.
    Programs,
    /// Seeing running actions.
    Runs,
    /// Seeing the running actions of all nodes.
    AllRuns,
    /// Listing jobs.
    Jobs,
    /// Removing or renaming groups.
    Groups,
    /// Undoing changes.
    Undo,
    /// Restoring settings.
    Settings,
    /// Reading secrets.
    Secrets,
    /// Copying the database.
    Database,
    /// Copying the audit log.
    AuditLog,
    /// Changing OS profiles.
    Profiles,
    /// Trusting host keys.
    HostKeys,
    /// Giving private files to nodes.
    Private,
    /// Listing discovered machines.
    Sightings,
    /// Scanning for machines.
    Scan,
    /// Reporting machines.
    Report,
}

/// The quorum that is sufficient for a request that needs one.
#[derive(Clone, Copy)]
pub(crate) enum QuorumOf {
    /// Only that of the whole collective.
    Whole,
    /// A partitioned site serves it for its own nodes, too (R20).
    Site,
}

/// The member that a request concerns.
#[derive(Clone, Copy)]
pub(crate) enum Concerns {
    /// None in particular.
    Any,
    /// The one that is asked. [`Request::At`] can relay it to another one.
    Asked,
    /// The request changes the member that receives it, so a client must not fail over.
    Own,
}

/// The effect of a request, which decides whether it may be repeated.
#[derive(Clone, Copy)]
pub(crate) enum Effect {
    /// Nothing.
    Reads,
    /// Changes nothing, but shows secrets in clear text, which the audit log records.
    Exposes,
    /// Changes only what a member has observed, so a repetition is harmless.
    Notes,
    /// Acts on nodes.
    Acts,
    /// Changes members or what they manage, without a write by a seated member.
    Manages,
    /// Changes the database or the roster.
    Writes,
    /// Withdraws access. At a partitioned site, the access lasts until that site reconnects.
    Revokes,
}

/// The sensitivity of a response for a user who is not an administrator.
#[derive(Clone, Copy)]
pub(crate) enum Reveals {
    /// Only what the right to send the request covers.
    Open,
    /// Possibly more, which `src/planner/src/rights/read_filter.rs` removes.
    Filtered,
    /// Data that requires current rights. The last known rights of a member without quorum are not enough.
    Private,
    /// Secrets, in clear text or encrypted.
    Secrets,
}

/// How [`Request::Preview`] serves a request.
#[derive(Clone, Copy)]
pub(crate) enum DryRun {
    /// It sets the request's own key `dry_run`.
    Flag,
    /// The core plans the write, and stores nothing.
    Plan,
    /// Like `Plan`. The request's own key `dry_run` only checks its arguments.
    Check,
    /// It refuses the request.
    Never,
}

/// The class of API server limits that applies to a request.
#[derive(Clone, Copy)]
pub(crate) enum Load {
    /// An ordinary request.
    Brief,
    /// One of many requests that poll an action.
    Poll,
    /// A request that may occupy its connection for minutes.
    Long,
    /// Its body may be far larger than that of other requests.
    Large,
    /// An import, which is large and also takes long to plan.
    Bulk,
}

/// The row of a request.
pub(crate) struct Row {
    /// The name in its JSON form.
    pub(crate) name: &'static str,
    pub(crate) needs: Needs,
    pub(crate) served_by: Server,
    pub(crate) right: Access,
    pub(crate) quorum: QuorumOf,
    pub(crate) member: Concerns,
    pub(crate) effect: Effect,
    pub(crate) response: Reveals,
    pub(crate) dry_run: DryRun,
    pub(crate) load: Load,
    /// Whether the request's own key `dry_run` is set.
    pub(crate) is_flagged: bool,
}
