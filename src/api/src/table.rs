//! The one description of each request: what it needs, who may send it, what it does, and what its response reveals.
//!
//! No column has a default, so a new request does not compile until it has a row and an arm in `fields!`. Other code
//! decides by the methods in `properties.rs`, which read this table.

#![deny(clippy::wildcard_enum_match_arm)]

use collective_types::name::NodeName;

use crate::{Adoption, Import, Request, Target};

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
    /// The daemon, which has the files, the network and the processes: `event_loop/requests.rs` there.
    Daemon,
    /// A read snapshot of the data, so that no lease waits for an answer about thousands of nodes:
    /// `src/planner/src/lookups/snapshot.rs`.
    Snapshot,
    /// The read-only view of the core: `queries/lookups.rs` there.
    View,
    /// The core, because the request changes something or waits for something: `core/commands.rs` there.
    Command(ReadBarrier),
}

/// The column `served_by`. It is [`ServedBy`], with two kinds of snapshots.
#[derive(Clone, Copy)]
pub(crate) enum Server {
    Daemon,
    /// A snapshot that knows no managers, and so need not wait for a list of all.
    Snapshot,
    /// A snapshot that also has the managers of the nodes.
    Managers,
    View,
    Command(ReadBarrier),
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

/// The users who may send a request.
#[derive(Clone, Copy)]
pub(crate) enum Asker {
    /// Administrators, and users with the right that `src/planner/src/rights/needs.rs` names.
    Admin,
    /// Every user of the server, through the status socket.
    Anyone,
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
    pub(crate) asker: Asker,
    pub(crate) quorum: QuorumOf,
    pub(crate) member: Concerns,
    pub(crate) effect: Effect,
    pub(crate) response: Reveals,
    pub(crate) dry_run: DryRun,
    pub(crate) load: Load,
}

const SKIP: Server = Server::Command(ReadBarrier::Skip);
const WAIT: Server = Server::Command(ReadBarrier::Wait);
const NODES: Server = Server::Command(ReadBarrier::Locked(Lock::Nodes));
const SETTINGS: Server = Server::Command(ReadBarrier::Locked(Lock::Settings));

/// Returns what a read of stored data needs.
const fn read(stale: bool) -> Needs {
    if stale { Needs::Nothing } else { Needs::Quorum }
}

/// Defines `row` from a table with the columns of [`Row`]. The table ends with the requests that contain another one,
/// whose rows are complete expressions.
macro_rules! table {
    (
        $($variant:ident $({ $($fields:tt)* })? $(($inner:pat))? $(if $guard:expr)? => $name:literal, $needs:expr,
            $served_by:expr, $asker:ident, $quorum:ident, $member:ident, $effect:ident, $response:ident,
            $dry_run:ident, $load:ident;)*
        @nested $($pattern:pat => $row:expr;)*
    ) => {
        /// Returns the row of a request. docs/reference/commands.md lists what works without quorum.
        pub(crate) const fn row(request: &Request) -> Row {
            use Needs::{Nothing, Quorum, Seat};
            use Server::{Daemon, Managers, Snapshot, View};

            match request {
                $(Request::$variant $({ $($fields)* })? $(($inner))? $(if $guard)? => Row {
                    name: $name,
                    needs: $needs,
                    served_by: $served_by,
                    asker: Asker::$asker,
                    quorum: QuorumOf::$quorum,
                    member: Concerns::$member,
                    effect: Effect::$effect,
                    response: Reveals::$response,
                    dry_run: DryRun::$dry_run,
                    load: Load::$load,
                },)*
                $($pattern => $row,)*
            }
        }
    };
}

table! {
    // Request
    //     name                          needs         served_by asker   quorum member effect   response  dry_run load
    Show
        => "show",                       Nothing,      View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Status
        => "status",                     Nothing,      View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Members { .. }
        => "members",                    Nothing,      View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    View
        => "view",                       Nothing,      View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Quorum { .. }
        => "quorum",                     Nothing,      View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Converge
        => "converge",                   Seat,         SKIP,     Anyone, Whole, Any,   Reads,   Open,     Never,  Long;
    CatchUp
        => "catch-up",                   Seat,         WAIT,     Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    Ping { .. }
        => "ping",                       Nothing,      SKIP,     Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    Events { .. }
        => "events",                     Nothing,      View,     Anyone, Whole, Asked, Reads,   Filtered, Never,  Brief;

    // Members.
    Invite { .. }
        => "invite",                     Seat,         SKIP,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    Invites
        => "invites",                    Nothing,      View,     Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    RevokeInvite { .. }
        => "revoke-invite",              Nothing,      SKIP,     Admin,  Whole, Any,   Manages, Open,     Never,  Brief;
    Join { .. }
        => "join",                       Nothing,      Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Init { .. }
        => "init",                       Nothing,      View,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Gencert { .. }
        => "gencert",                    Nothing,      Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Leave
        => "leave",                      Seat,         SKIP,     Admin,  Whole, Own,   Writes,  Open,     Never,  Brief;
    Delete { .. }
        => "delete",                     Seat,         SKIP,     Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    SetRole { .. }
        => "set-role",                   Seat,         SKIP,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    SetTiming { .. }
        => "set-timing",                 Seat,         SKIP,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    AddSite { .. }
        => "add-site",                   Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    ChangeSite { .. }
        => "change-site",                Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    EndSite { .. }
        => "end-site",                   Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    RenameMember { .. }
        => "rename-member",              Seat,         SKIP,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    SetAddresses { .. }
        => "set-addresses",              Nothing,      SKIP,     Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Drain { .. }
        => "drain",                      Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    // A change with a mistyped key looks like this query, so its keys are checked as strictly.
    Voters { ideal: None, replace_after_ms: None }
        => "voters",                     Nothing,      View,     Admin,  Whole, Any,   Notes,   Open,     Never,  Brief;
    Voters { .. }
        => "voters",                     Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Rights.
    Rights { .. }
        => "rights",                     Nothing,      Snapshot, Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Grant { .. }
        => "grant",                      Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Revoke { .. }
        => "revoke",                     Seat,         SETTINGS, Admin,  Whole, Any,   Revokes, Open,     Plan,   Brief;

    // Attributes. History queries load whole documents, so not every user may send them.
    Attributes { stale, .. }
        => "attributes",                 read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    AttributesAt { stale, .. }
        => "attributes-at",              read(*stale), Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    Reveal { stale, .. }
        => "reveal",                     read(*stale), Snapshot, Admin,  Site,  Any,   Reads,   Secrets,  Never,  Brief;
    History { stale, .. }
        => "history",                    read(*stale), Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    Conflicts { stale, .. }
        => "conflicts",                  read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    SetAttributes { .. }
        => "set-attributes",             Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    SetAttributesIf { .. }
        => "set-attributes-if",          Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    PlanUndo { .. }
        => "plan-undo",                  Seat,         Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    Undo { .. }
        => "undo",                       Seat,         Daemon,   Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;

    // Backups.
    SecretKeys
        => "secret-keys",                Quorum,       View,     Admin,  Whole, Any,   Reads,   Secrets,  Never,  Brief;
    PastChanges { .. }
        => "past-changes",               Nothing,      Snapshot, Admin,  Whole, Asked, Reads,   Secrets,  Never,  Brief;
    Documents { stale }
        => "documents",                  read(*stale), Snapshot, Admin,  Whole, Any,   Reads,   Secrets,  Never,  Brief;
    RestoreSettings { .. }
        => "restore-settings",           Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    RestoreRevisions { .. }
        => "restore-revisions",          Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Large;
    AuditFiles
        => "audit-files",                Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditFile { .. }
        => "audit-file",                 Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditRanges { .. }
        => "audit-ranges",               Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    RestoreAuditFile { .. }
        => "restore-audit-file",         Nothing,      Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Large;
    FinishAuditRestore
        => "finish-audit-restore",       Seat,         SETTINGS, Admin,  Whole, Own,   Writes,  Open,     Plan,   Brief;
    Retention
        => "retention",                  Nothing,      View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    SetRetention { .. }
        => "set-retention",              Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Nodes and groups.
    ListNodes { stale, .. }
        => "list-nodes",                 read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    Expand { stale, .. }
        => "expand",                     read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    CheckExclusions { .. }
        => "check-exclusions",           Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    FindNodes { stale, .. }
        => "find-nodes",                 read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    Overview
        => "overview",                   Nothing,      Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    Resources { stale, .. }
        => "resources",                  read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineNodes { .. }
        => "define-nodes",               Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RemoveNodes { .. }
        => "remove-nodes",               Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    RenameNode { .. }
        => "rename-node",                Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Import(_)
        => "import",                     Seat,         Daemon,   Admin,  Site,  Any,   Writes,  Open,     Flag,   Bulk;
    ImportParsed { .. }
        => "import",                     Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Bulk;
    GroupAttributes { stale }
        => "group-attributes",           read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DeclaredInventory { stale, .. }
        => "declared-inventory",         read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    ListGroups { stale }
        => "list-groups",                read(*stale), Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineGroups { .. }
        => "define-groups",              Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RemoveGroups { .. }
        => "remove-groups",              Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    RenameGroup { .. }
        => "rename-group",               Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Managers and actions.
    Managers { .. }
        => "managers",                   Nothing,      Managers, Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Move { .. }
        => "move",                       Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    PlanBalance { .. }
        => "plan-balance",               Seat,         Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    HandOver { .. }
        => "hand-over",                  Seat,         SKIP,     Admin,  Site,  Any,   Manages, Open,     Never,  Long;
    Actions
        => "actions",                    Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    Run { .. }
        => "run",                        Seat,         WAIT,     Admin,  Site,  Any,   Acts,    Open,     Never,  Long;
    RunSoFar { .. }
        => "run-so-far",                 Nothing,      SKIP,     Admin,  Whole, Any,   Reads,   Open,     Never,  Poll;
    ShareAction { .. }
        => "share-action",               Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ShareHook { .. }
        => "share-hook",                 Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Monitor { .. }
        => "monitor",                    Seat,         SKIP,     Admin,  Site,  Any,   Notes,   Open,     Never,  Brief;
    Machines { .. }
        => "machines",                   Nothing,      Managers, Anyone, Whole, Asked, Reads,   Filtered, Never,  Brief;
    Changing { .. }
        => "changing",                   Nothing,      SKIP,     Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    Reserve { .. }
        => "reserve",                    Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Release { .. }
        => "release",                    Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Running { .. }
        => "running",                    Nothing,      SKIP,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Log { .. }
        => "log",                        Nothing,      SKIP,     Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    VoterSettings
        => "voter-settings",             Nothing,      View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    WhatIf { .. }
        => "what-if",                    Nothing,      Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    Console(ask) if ask.typed.is_empty()
        => "console",                    Nothing,      Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Poll;
    Console(_)
        => "console",                    Nothing,      Daemon,   Admin,  Whole, Asked, Acts,    Open,     Never,  Poll;
    ConsoleLog { .. }
        => "console-log",                Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    Configuration
        => "configuration",              Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;

    // Jobs.
    SubmitJob { .. }
        => "submit-job",                 Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Plan,   Large;
    SubmitDescribedJob { .. }
        => "submit-job",                 Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Plan,   Large;
    Jobs { stale, .. }
        => "jobs",                       read(*stale), Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Poll;
    ControlJob { .. }
        => "control-job",                Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    AbortJob { .. }
        => "abort-job",                  Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    RetryJobNodes { .. }
        => "retry-job-nodes",            Seat,         SETTINGS, Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    JobOutput { .. }
        => "job-output",                 Nothing,      SKIP,     Admin,  Whole, Asked, Notes,   Open,     Never,  Poll;

    // OS deployment.
    Renames
        => "renames",                    Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    Profiles
        => "profiles",                   Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    AddProfile { .. }
        => "add-profile",                Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddProfileForDeployment { .. }
        => "add-profile-for-deployment", Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    StageProfile { .. }
        => "stage-profile",              Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileSettings { .. }
        => "profile-settings",           Quorum,       Snapshot, Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    RemoveProfile { .. }
        => "remove-profile",             Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Deploy { .. }
        => "deploy",                     Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    CancelDeployment { .. }
        => "cancel-deployment",          Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    ArmForJob { .. }
        => "deploy",                     Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    Revisions { .. }
        => "revisions",                  Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    RollBackProfile { .. }
        => "roll-back-profile",          Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ReleaseProfile { .. }
        => "release-profile",            Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddOverlayToAllVersions { .. }
        => "add-overlay-to-all-versions", Seat,        NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileVersions { .. }
        => "profile-versions",           Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    RecordSync { .. }
        => "record-sync",                Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordAuthority { .. }
        => "record-authority",           Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    AllowPrivateFiles { .. }
        => "allow-private-files",        Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordOverlayGroups { .. }
        => "record-overlay-groups",      Seat,         NODES,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    TrustHostKeys { .. }
        => "trust-host-keys",            Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Deployments { .. }
        => "deployments",                Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    BootVersion
        => "boot-version",               Nothing,      View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    BootNodes { .. }
        => "boot-nodes",                 Nothing,      Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    BootSettings { ticket: None, .. }
        => "boot-settings",              Nothing,      View,     Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    BootSettings { .. }
        => "boot-settings",              Quorum,       WAIT,     Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    StartInstallation { .. }
        => "start-installation",         Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    StartBoot { .. }
        => "start-boot",                 Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    ExpireDeployment { .. }
        => "expire-deployment",          Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    ReportInstallation { .. }
        => "report-installation",        Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    LeaseAddress { .. }
        => "lease-address",              Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootNetworks { .. }
        => "register-boot-networks",     Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootServer { .. }
        => "register-boot-server",       Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Discovery.
    Discover
        => "discover",                   Nothing,      Daemon,   Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    Sightings
        => "sightings",                  Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    ForgetSightings
        => "forget-sightings",           Nothing,      Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Brief;
    ReportSightings { .. }
        => "report-sightings",           Nothing,      Daemon,   Admin,  Whole, Any,   Notes,   Open,     Never,  Brief;
    Scan { .. }
        => "scan",                       Nothing,      Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Long;
    Adopt { .. }
        => "adopt",                      Seat,         NODES,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    Claim { .. }
        => "claim",                      Seat,         NODES,    Admin,  Site,  Own,   Writes,  Open,     Plan,   Brief;

    // The remote API.
    CreateToken { .. }
        => "create-token",               Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Tokens
        => "tokens",                     Nothing,      Snapshot, Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    RevokeToken { .. }
        => "revoke-token",               Seat,         SETTINGS, Admin,  Whole, Any,   Revokes, Open,     Plan,   Brief;
    UpdateTokenOwner { .. }
        => "update-token-owner",         Seat,         SETTINGS, Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    CheckToken(_)
        => "check-token",                Quorum,       Snapshot, Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    Endpoint
        => "endpoint",                   Nothing,      Daemon,   Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    Capabilities
        => "capabilities",               Nothing,      Daemon,   Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;

    @nested
    Request::At { question, .. } => Row {
        name: "at", needs: Nothing, served_by: SKIP, quorum: QuorumOf::Whole, member: Concerns::Any,
        dry_run: DryRun::Never,
        ..row(question)
    };
    Request::May { question } => Row {
        name: "may", needs: Nothing, served_by: View, asker: Asker::Admin, quorum: row(question).quorum,
        member: Concerns::Any,
        effect: Effect::Reads, response: Reveals::Open, dry_run: DryRun::Never, load: Load::Brief,
    };
    Request::Preview { question } => Row {
        name: "preview", needs: Seat, served_by: WAIT, asker: Asker::Admin, member: Concerns::Any,
        dry_run: DryRun::Never,
        ..row(question)
    };
}

/// The nodes or groups that a write names, whether they exist or not.
#[derive(Clone, Copy, Debug)]
pub enum Named<'a> {
    /// None.
    Nothing,
    /// The nodes of a noderange.
    Range(&'a str),
    /// One node.
    Node(&'a NodeName),
    /// The old and the new name of a node.
    Rename(&'a NodeName, &'a NodeName),
    /// The nodes that machines are adopted as.
    Machines(&'a [Adoption]),
    /// Groups, whose assignments may name nodes.
    Groups,
}

impl<'a> Named<'a> {
    const fn target(target: &'a Target) -> Self {
        match target {
            Target::Nodes(nodes) => Self::Range(nodes.as_str()),
            Target::Group(_) => Self::Groups,
        }
    }
}

/// References to the fields that have the same meaning in every request, either shared or mutable ones.
pub(crate) struct Fields<'a, Flag, List, Question> {
    pub(crate) dry_run: Option<Flag>,
    pub(crate) named: Named<'a>,
    pub(crate) assignments: Option<List>,
    /// Names and patterns of attributes.
    pub(crate) names: Option<List>,
    pub(crate) question: Option<Question>,
}

/// Returns the [`Fields`] of a shared or mutable reference to a request.
macro_rules! fields {
    ($request:expr) => {{
        use Request::*;

        let none = Fields { dry_run: None, named: Named::Nothing, assignments: None, names: None, question: None };
        match $request {
            At { question, .. } | May { question } | Preview { question } => {
                Fields { question: Some(question), ..none }
            }
            Attributes { names, .. }
            | AttributesAt { names, .. }
            | Reveal { names, .. }
            | History { names, .. }
            | PlanUndo { names, .. }
            | FindNodes { names, .. } => Fields { names: Some(names), ..none },
            SetAttributes { target, assignments, clear, dry_run, .. }
            | SetAttributesIf { target, assignments, clear, dry_run, .. } => Fields {
                dry_run: Some(dry_run),
                named: Named::target(target),
                assignments: Some(assignments),
                names: Some(clear),
                ..none
            },
            DefineNodes { nodes, assignments } => {
                Fields { named: Named::Range(nodes.as_str()), assignments: Some(assignments), ..none }
            }
            DefineGroups { assignments, .. } => Fields { named: Named::Groups, assignments: Some(assignments), ..none },
            Claim { node, assignments } => Fields { named: Named::Node(node), assignments: Some(assignments), ..none },
            RemoveNodes { nodes, dry_run, .. } | Move { nodes, dry_run, .. } | Deploy { nodes, dry_run, .. } => {
                Fields { dry_run: Some(dry_run), named: Named::Range(nodes.as_str()), ..none }
            }
            Reserve { nodes, .. }
            | Release { nodes, .. }
            | CancelDeployment { nodes }
            | TrustHostKeys { nodes }
            | ArmForJob { nodes, .. }
            | AllowPrivateFiles { nodes, .. } => Fields { named: Named::Range(nodes.as_str()), ..none },
            RenameNode { node, to } => Fields { named: Named::Rename(node, to), ..none },
            StartInstallation { node, .. }
            | StartBoot { node, .. }
            | ExpireDeployment { node }
            | RecordSync { node, .. }
            | RecordAuthority { node, .. }
            | ReportInstallation { node, .. } => Fields { named: Named::Node(node), ..none },
            Adopt { machines, dry_run, .. } => {
                Fields { dry_run: Some(dry_run), named: Named::Machines(machines.as_slice()), ..none }
            }
            Delete { dry_run, .. }
            | AddSite { dry_run, .. }
            | ChangeSite { dry_run, .. }
            | EndSite { dry_run, .. }
            | ShareAction { dry_run, .. }
            | RestoreSettings { dry_run, .. }
            | RestoreRevisions { dry_run, .. }
            | Undo { dry_run, .. }
            | RemoveGroups { dry_run, .. }
            | Import(self::Import { dry_run, .. })
            | ImportParsed { dry_run, .. } => Fields { dry_run: Some(dry_run), ..none },
            Show
            | Status
            | Members { .. }
            | View
            | Quorum { .. }
            | Converge
            | CatchUp
            | Ping { .. }
            | Events { .. }
            | Invite { .. }
            | Invites
            | RevokeInvite { .. }
            | Join { .. }
            | Init { .. }
            | Gencert { .. }
            | Leave
            | SetRole { .. }
            | SetTiming { .. }
            | RenameMember { .. }
            | SetAddresses { .. }
            | Drain { .. }
            | Voters { .. }
            | Rights { .. }
            | Grant { .. }
            | Revoke { .. }
            | Conflicts { .. }
            | SecretKeys
            | PastChanges { .. }
            | AuditFiles
            | AuditFile { .. }
            | AuditRanges { .. }
            | RestoreAuditFile { .. }
            | FinishAuditRestore
            | Retention
            | SetRetention { .. }
            | Documents { .. }
            | ListNodes { .. }
            | Expand { .. }
            | CheckExclusions { .. }
            | Overview
            | Resources { .. }
            | GroupAttributes { .. }
            | DeclaredInventory { .. }
            | ListGroups { .. }
            | RenameGroup { .. }
            | Managers { .. }
            | PlanBalance { .. }
            | HandOver { .. }
            | Actions
            | Run { .. }
            | RunSoFar { .. }
            | SubmitJob { .. }
            | Jobs { .. }
            | ControlJob { .. }
            | SubmitDescribedJob { .. }
            | AbortJob { .. }
            | RetryJobNodes { .. }
            | AddProfileForDeployment { .. }
            | Revisions { .. }
            | RollBackProfile { .. }
            | ReleaseProfile { .. }
            | AddOverlayToAllVersions { .. }
            | ProfileVersions { .. }
            | RecordOverlayGroups { .. }
            | JobOutput { .. }
            | ShareHook { .. }
            | Monitor { .. }
            | Changing { .. }
            | Running { .. }
            | Log { .. }
            | VoterSettings
            | WhatIf { .. }
            | Console(_)
            | ConsoleLog { .. }
            | Configuration
            | Renames
            | Profiles
            | AddProfile { .. }
            | StageProfile { .. }
            | ProfileSettings { .. }
            | RemoveProfile { .. }
            | Deployments { .. }
            | BootVersion
            | BootNodes { .. }
            | BootSettings { .. }
            | LeaseAddress { .. }
            | RegisterBootNetworks { .. }
            | RegisterBootServer { .. }
            | Discover
            | Sightings
            | ForgetSightings
            | ReportSightings { .. }
            | Scan { .. }
            | CreateToken { .. }
            | Tokens
            | RevokeToken { .. }
            | UpdateTokenOwner { .. }
            | CheckToken(_)
            | Endpoint
            | Capabilities
            | Machines { .. } => none,
        }
    }};
}

#[allow(clippy::borrowed_box, reason = "a const fn cannot convert the reference")]
pub(crate) const fn fields(request: &Request) -> Fields<'_, &bool, &Vec<String>, &Box<Request>> {
    fields!(request)
}

pub(crate) const fn fields_mut(request: &mut Request) -> Fields<'_, &mut bool, &mut Vec<String>, &mut Box<Request>> {
    fields!(request)
}
