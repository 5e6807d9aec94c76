//! Per-request metadata, one row for each request: what it requires of a member, what serves it, and who may send it.

use super::Request;

/// What a request requires of the member that answers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing: the member answers from its own view.
    Nothing,
    /// Quorum, but not a seated member.
    Quorum,
    /// A seated member: quorum held and documents resynced since (R12).
    Seat,
}

impl Needs {
    /// Returns what a question about stored data needs.
    const fn quorum_unless(stale: bool) -> Self {
        if stale { Self::Nothing } else { Self::Quorum }
    }
}

/// What serves a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// The daemon, which has the files, the network and the processes: `driver/requests.rs` there.
    Daemon,
    /// A read snapshot of the data, so that no lease waits for an answer about thousands of nodes:
    /// `queries/lookups/snapshot.rs` in the core.
    Snapshot,
    /// The read-only view of the core: `queries/lookups.rs` there.
    View,
    /// The core, because the request changes something or waits for something: `core/commands.rs` there.
    Command(ReadBarrier),
}

/// Whether a command first waits until this member has every write that was acknowledged before the command arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBarrier {
    /// It waits, because its effect depends on stored data.
    Wait,
    /// It is executed at once.
    Skip,
    /// It takes a write lock and then waits, because it writes what it computes from stored data (R17).
    Locked(Lock),
}

/// A write lock. The collective has two, so that a long import delays no reservation or revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lock {
    /// For the attributes, names and existence of nodes and groups.
    Nodes,
    /// For rights, reservations and the settings of the collective.
    Settings,
    /// The lock of this member's site, which replaces the other two during a partition (R20).
    Site,
}

/// Who may send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asker {
    /// Administrators, and who has the right that `src/core/src/queries/rights/needs.rs` names.
    Admin,
    /// Every user of the server, through the status socket.
    Anyone,
}

/// The row of a request.
struct Row(&'static str, Needs, ServedBy, Asker);

impl Request {
    /// Returns the row of the request. Its name is the one in its JSON form; docs/reference/commands.md lists what works
    /// without quorum.
    const fn row(&self) -> Row {
        use Asker::{Admin, Anyone};
        use Lock::{Nodes, Settings};
        use Needs::{Nothing, Quorum, Seat};
        use ReadBarrier::{Locked, Skip, Wait};
        use ServedBy::{Command, Daemon, Snapshot, View};

        match self {
            Self::Show => Row("show", Nothing, View, Anyone),
            Self::Status => Row("status", Nothing, View, Anyone),
            Self::Members { .. } => Row("members", Nothing, View, Anyone),
            Self::View => Row("view", Nothing, View, Anyone),
            Self::Quorum { .. } => Row("quorum", Nothing, View, Anyone),
            Self::Converge => Row("converge", Seat, Command(Skip), Anyone),
            Self::CatchUp => Row("catch-up", Seat, Command(Wait), Admin),
            Self::Ping { .. } => Row("ping", Nothing, Command(Skip), Admin),
            Self::Events { .. } => Row("events", Nothing, View, Anyone),
            // Members.
            Self::Invite { .. } => Row("invite", Seat, Command(Skip), Admin),
            Self::Invites => Row("invites", Nothing, View, Admin),
            Self::RevokeInvite { .. } => Row("revoke-invite", Nothing, Command(Skip), Admin),
            Self::Join { .. } => Row("join", Nothing, Daemon, Admin),
            Self::Init { .. } => Row("init", Nothing, View, Admin),
            Self::Gencert { .. } => Row("gencert", Nothing, Daemon, Admin),
            Self::Leave => Row("leave", Seat, Command(Skip), Admin),
            Self::Delete { .. } => Row("delete", Seat, Command(Skip), Admin),
            Self::SetRole { .. } => Row("set-role", Seat, Command(Skip), Admin),
            Self::SetTiming { .. } => Row("set-timing", Seat, Command(Skip), Admin),
            Self::AddSite { .. } => Row("add-site", Seat, Command(Locked(Nodes)), Admin),
            Self::EndSite { .. } => Row("end-site", Seat, Command(Skip), Admin),
            Self::RenameMember { .. } => Row("rename-member", Seat, Command(Skip), Admin),
            Self::SetAddresses { .. } => Row("set-addresses", Nothing, Command(Skip), Admin),
            Self::Drain { .. } => Row("drain", Seat, Command(Locked(Settings)), Admin),
            Self::Voters { ideal: None, replace_after_ms: None } => Row("voters", Nothing, View, Admin),
            Self::Voters { .. } => Row("voters", Seat, Command(Locked(Settings)), Admin),
            // Rights.
            Self::Rights { .. } => Row("rights", Nothing, Snapshot, Anyone),
            Self::May { .. } => Row("may", Nothing, View, Admin),
            Self::Preview { .. } => Row("preview", Seat, Command(Wait), Admin),
            Self::Grant { .. } => Row("grant", Seat, Command(Locked(Settings)), Admin),
            Self::Revoke { .. } => Row("revoke", Seat, Command(Locked(Settings)), Admin),
            // Attributes. Those about the past take the time and memory of whole documents, so not everyone may ask.
            Self::Attributes { stale, .. } => Row("attributes", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::AttributesAt { stale, .. } => Row("attributes-at", Needs::quorum_unless(*stale), Snapshot, Admin),
            Self::Reveal { stale, .. } => Row("reveal", Needs::quorum_unless(*stale), Snapshot, Admin),
            Self::History { stale, .. } => Row("history", Needs::quorum_unless(*stale), Snapshot, Admin),
            Self::Conflicts { stale, .. } => Row("conflicts", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::SetAttributes { .. } => Row("set-attributes", Seat, Command(Locked(Nodes)), Admin),
            Self::SetAttributesIf { .. } => Row("set-attributes-if", Seat, Command(Locked(Nodes)), Admin),
            Self::PlanUndo { .. } => Row("plan-undo", Seat, Snapshot, Admin),
            Self::Undo { .. } => Row("undo", Seat, Daemon, Admin),
            // Backups.
            Self::SecretKeys => Row("secret-keys", Quorum, View, Admin),
            Self::PastChanges { .. } => Row("past-changes", Nothing, Snapshot, Admin),
            Self::Documents { stale } => Row("documents", Needs::quorum_unless(*stale), Snapshot, Admin),
            Self::RestoreSettings { .. } => Row("restore-settings", Seat, Command(Locked(Settings)), Admin),
            // Nodes and groups.
            Self::ListNodes { stale, .. } => Row("list-nodes", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::Expand { stale, .. } => Row("expand", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::FindNodes { stale, .. } => Row("find-nodes", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::Overview => Row("overview", Nothing, Snapshot, Anyone),
            Self::DefineNodes { .. } => Row("define-nodes", Seat, Command(Locked(Nodes)), Admin),
            Self::RemoveNodes { .. } => Row("remove-nodes", Seat, Command(Locked(Nodes)), Admin),
            Self::RenameNode { .. } => Row("rename-node", Seat, Command(Locked(Nodes)), Admin),
            Self::Import(_) => Row("import", Seat, Daemon, Admin),
            Self::ImportParsed { .. } => Row("import", Seat, Command(Locked(Nodes)), Admin),
            Self::GroupAttributes { stale } => Row("group-attributes", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::ListGroups { stale } => Row("list-groups", Needs::quorum_unless(*stale), Snapshot, Anyone),
            Self::DefineGroups { .. } => Row("define-groups", Seat, Command(Locked(Nodes)), Admin),
            Self::RemoveGroups { .. } => Row("remove-groups", Seat, Command(Locked(Nodes)), Admin),
            Self::RenameGroup { .. } => Row("rename-group", Seat, Command(Locked(Nodes)), Admin),
            // Managers and actions.
            Self::Managers { .. } => Row("managers", Nothing, Snapshot, Anyone),
            Self::Move { .. } => Row("move", Seat, Command(Locked(Nodes)), Admin),
            Self::PlanBalance { .. } => Row("plan-balance", Seat, Snapshot, Anyone),
            Self::HandOver { .. } => Row("hand-over", Seat, Command(Skip), Admin),
            Self::Actions => Row("actions", Nothing, Daemon, Admin),
            Self::Run { .. } => Row("run", Seat, Command(Wait), Admin),
            Self::RunSoFar { .. } => Row("run-so-far", Nothing, Command(Skip), Admin),
            Self::ShareAction { .. } => Row("share-action", Seat, Command(Locked(Settings)), Admin),
            Self::ShareHook { .. } => Row("share-hook", Seat, Command(Locked(Settings)), Admin),
            Self::Monitor { .. } => Row("monitor", Seat, Command(Skip), Admin),
            Self::Machines { .. } => Row("machines", Nothing, Snapshot, Anyone),
            Self::Changing { .. } => Row("changing", Nothing, Command(Skip), Admin),
            Self::Reserve { .. } => Row("reserve", Seat, Command(Locked(Settings)), Admin),
            Self::Release { .. } => Row("release", Seat, Command(Locked(Settings)), Admin),
            Self::Running { .. } => Row("running", Nothing, Command(Skip), Admin),
            Self::Log { .. } => Row("log", Nothing, Command(Skip), Admin),
            Self::WhatIf { .. } => Row("what-if", Nothing, Snapshot, Anyone),
            Self::At { .. } => Row("at", Nothing, Command(Skip), Admin),
            Self::Console(_) => Row("console", Nothing, Daemon, Admin),
            Self::ConsoleLog { .. } => Row("console-log", Nothing, Daemon, Admin),
            Self::Configuration => Row("configuration", Nothing, Daemon, Admin),
            // OS deployment.
            Self::Renames => Row("renames", Nothing, Snapshot, Anyone),
            Self::Profiles => Row("profiles", Nothing, Snapshot, Anyone),
            Self::AddProfile { .. } => Row("add-profile", Seat, Command(Locked(Nodes)), Admin),
            Self::RemoveProfile { .. } => Row("remove-profile", Seat, Command(Locked(Nodes)), Admin),
            Self::Deploy { .. } => Row("deploy", Seat, Command(Locked(Nodes)), Admin),
            Self::CancelDeployment { .. } => Row("cancel-deployment", Seat, Command(Locked(Nodes)), Admin),
            Self::Deployments { .. } => Row("deployments", Nothing, Snapshot, Anyone),
            Self::BootVersion => Row("boot-version", Nothing, View, Anyone),
            Self::BootNodes { .. } => Row("boot-nodes", Nothing, Snapshot, Anyone),
            Self::BootSettings { ticket: None, .. } => Row("boot-settings", Nothing, View, Admin),
            Self::BootSettings { .. } => Row("boot-settings", Quorum, Command(Wait), Admin),
            Self::StartInstallation { .. } => Row("start-installation", Seat, Command(Locked(Nodes)), Admin),
            Self::ReportInstallation { .. } => Row("report-installation", Seat, Command(Locked(Nodes)), Admin),
            Self::RegisterBootServer { .. } => Row("register-boot-server", Seat, Command(Locked(Settings)), Admin),
            // Discovery.
            Self::Discover => Row("discover", Nothing, Daemon, Admin),
            Self::Sightings => Row("sightings", Nothing, Daemon, Admin),
            Self::ForgetSightings => Row("forget-sightings", Nothing, Daemon, Admin),
            Self::ReportSightings { .. } => Row("report-sightings", Nothing, Daemon, Admin),
            Self::Scan { .. } => Row("scan", Nothing, Daemon, Admin),
            Self::Adopt { .. } => Row("adopt", Seat, Command(Locked(Nodes)), Admin),
            Self::Claim { .. } => Row("claim", Seat, Command(Locked(Nodes)), Admin),
            // The remote API.
            Self::CreateToken { .. } => Row("create-token", Seat, Command(Locked(Settings)), Admin),
            Self::Tokens => Row("tokens", Nothing, Snapshot, Admin),
            Self::RevokeToken { .. } => Row("revoke-token", Seat, Command(Locked(Settings)), Admin),
            Self::CheckToken(_) => Row("check-token", Quorum, Snapshot, Admin),
            Self::Endpoint => Row("endpoint", Nothing, Daemon, Admin),
        }
    }

    /// Returns the request's name as in its JSON form, for logs and metrics.
    pub const fn kind(&self) -> &'static str {
        self.row().0
    }

    /// Returns what the request needs.
    pub const fn needs(&self) -> Needs {
        self.row().1
    }

    /// Returns what serves the request.
    pub const fn served_by(&self) -> ServedBy {
        self.row().2
    }

    /// Returns whether a partitioned site serves this request for its own nodes, although it needs quorum.
    pub fn works_at_site(&self) -> bool {
        if let Self::Preview { question } | Self::May { question } = self {
            return question.works_at_site();
        }
        matches!(
            self,
            Self::CatchUp
                | Self::Attributes { .. }
                | Self::AttributesAt { .. }
                | Self::Reveal { .. }
                | Self::History { .. }
                | Self::Conflicts { .. }
                | Self::ListNodes { .. }
                | Self::Expand { .. }
                | Self::FindNodes { .. }
                | Self::GroupAttributes { .. }
                | Self::ListGroups { .. }
                | Self::SetAttributes { .. }
                | Self::SetAttributesIf { .. }
                | Self::PlanUndo { .. }
                | Self::Undo { .. }
                | Self::DefineNodes { .. }
                | Self::Import(_)
                | Self::ImportParsed { .. }
                | Self::Move { .. }
                | Self::HandOver { .. }
                | Self::Run { .. }
                | Self::Monitor { .. }
                | Self::Reserve { .. }
                | Self::Release { .. }
                | Self::Deploy { .. }
                | Self::CancelDeployment { .. }
                | Self::BootSettings { .. }
                | Self::StartInstallation { .. }
                | Self::ReportInstallation { .. }
                | Self::Adopt { .. }
                | Self::Claim { .. }
                | Self::CheckToken(_)
        )
    }

    /// Returns whether a member answers this request for another one: it concerns the member itself, and changes nothing
    /// that is stored.
    pub const fn is_about_member(&self) -> bool {
        matches!(
            self,
            Self::Show
                | Self::Status
                | Self::Members { .. }
                | Self::View
                | Self::Quorum { .. }
                | Self::Ping { .. }
                | Self::Events { .. }
                | Self::Invites
                | Self::Rights { .. }
                | Self::Actions
                | Self::Managers { .. }
                | Self::Machines { .. }
                | Self::Changing { .. }
                | Self::Configuration
                | Self::Console(_)
                | Self::ConsoleLog { .. }
                | Self::PastChanges { .. }
                | Self::Sightings
                | Self::ForgetSightings
                | Self::Scan { .. }
                | Self::Endpoint
        )
    }

    /// Returns whether it changes the member that receives it, so that no other member may answer in its place.
    pub const fn changes_its_member(&self) -> bool {
        matches!(
            self,
            Self::Leave | Self::Join { .. } | Self::Gencert { .. } | Self::SetAddresses { .. } | Self::Claim { .. }
        )
    }

    /// Returns whether it may be sent again although its outcome is unknown, because it changes neither data nor machines.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::At { question, .. } => question.is_repeatable(),
            Self::Console(ask) => ask.typed.is_empty(),
            Self::Import(import) => import.dry_run,
            Self::Undo { dry_run, .. } => *dry_run,
            Self::Run { .. } | Self::HandOver { .. } | Self::RevokeInvite { .. } => false,
            _ => self.is_dry_run() || !self.is_write() && !self.changes_its_member(),
        }
    }

    /// Returns whether the request is one of many that follow an action, which is logged itself.
    pub fn follows_action(&self) -> bool {
        match self {
            Self::At { question, .. } => question.follows_action(),
            _ => matches!(self, Self::Console(_) | Self::RunSoFar { .. }),
        }
    }

    /// Returns whether the request changes what is stored. Actions do not count.
    pub fn is_write(&self) -> bool {
        self.needs() == Needs::Seat
            && !self.is_read_only()
            && !matches!(self, Self::Run { .. } | Self::Monitor { .. } | Self::HandOver { .. } | Self::PlanUndo { .. })
    }

    /// Returns whether the status socket answers this request, which every user may open.
    pub fn is_read_only(&self) -> bool {
        match self {
            Self::At { question, .. } => question.is_read_only(),
            _ => self.row().3 == Asker::Anyone,
        }
    }
}
