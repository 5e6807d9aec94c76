//! The table of requests: what must be known about a request before it is answered. Each request has one row.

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
    /// The daemon, which has the files, the network and the processes: `src/daemon/src/driver/requests.rs`.
    Daemon,
    /// A copy of the data, so that no lease waits for an answer about thousands of nodes: `src/core/src/queries/lookups/snapshot.rs`.
    Copy,
    /// The parts of the core, which are only read: `src/core/src/queries/lookups.rs`.
    Parts,
    /// The core, because it is an order that changes something or waits for something: `src/core/src/core/commands.rs`.
    Order,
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
        use Needs::{Nothing, Quorum, Seat};
        use ServedBy::{Copy, Daemon, Order, Parts};

        match self {
            Self::Show => Row("show", Nothing, Parts, Anyone),
            Self::Status => Row("status", Nothing, Parts, Anyone),
            Self::Members { .. } => Row("members", Nothing, Parts, Anyone),
            Self::View => Row("view", Nothing, Parts, Anyone),
            Self::Quorum { .. } => Row("quorum", Nothing, Parts, Anyone),
            Self::Converge => Row("converge", Seat, Order, Anyone),
            Self::CatchUp => Row("catch-up", Seat, Order, Admin),
            Self::Ping { .. } => Row("ping", Nothing, Order, Admin),
            Self::Events { .. } => Row("events", Nothing, Parts, Anyone),
            // Members.
            Self::Invite { .. } => Row("invite", Seat, Order, Admin),
            Self::Invites => Row("invites", Nothing, Parts, Admin),
            Self::RevokeInvite { .. } => Row("revoke-invite", Nothing, Order, Admin),
            Self::Join { .. } => Row("join", Nothing, Daemon, Admin),
            Self::Init { .. } => Row("init", Nothing, Parts, Admin),
            Self::Gencert { .. } => Row("gencert", Nothing, Daemon, Admin),
            Self::Leave => Row("leave", Seat, Order, Admin),
            Self::Delete { .. } => Row("delete", Seat, Order, Admin),
            Self::SetRole { .. } => Row("set-role", Seat, Order, Admin),
            Self::SetTiming { .. } => Row("set-timing", Seat, Order, Admin),
            Self::RenameMember { .. } => Row("rename-member", Seat, Order, Admin),
            Self::SetAddresses { .. } => Row("set-addresses", Nothing, Order, Admin),
            Self::Drain { .. } => Row("drain", Seat, Order, Admin),
            Self::Voters { ideal: None, replace_after_ms: None } => Row("voters", Nothing, Parts, Admin),
            Self::Voters { .. } => Row("voters", Seat, Order, Admin),
            // Rights.
            Self::Rights { .. } => Row("rights", Nothing, Copy, Anyone),
            Self::May { .. } => Row("may", Nothing, Parts, Admin),
            Self::Grant { .. } => Row("grant", Seat, Order, Admin),
            Self::Revoke { .. } => Row("revoke", Seat, Order, Admin),
            // Attributes. Those about the past take the time and memory of whole documents, so not everyone may ask.
            Self::Attributes { stale, .. } => Row("attributes", Needs::quorum_unless(*stale), Copy, Anyone),
            Self::AttributesAt { stale, .. } => Row("attributes-at", Needs::quorum_unless(*stale), Copy, Admin),
            Self::Reveal { stale, .. } => Row("reveal", Needs::quorum_unless(*stale), Copy, Admin),
            Self::History { stale, .. } => Row("history", Needs::quorum_unless(*stale), Copy, Admin),
            Self::Conflicts { stale, .. } => Row("conflicts", Needs::quorum_unless(*stale), Copy, Anyone),
            Self::SetAttributes { .. } => Row("set-attributes", Seat, Order, Admin),
            Self::PlanUndo { .. } => Row("plan-undo", Seat, Copy, Admin),
            Self::Undo { .. } => Row("undo", Seat, Daemon, Admin),
            // Backups.
            Self::SecretKeys => Row("secret-keys", Quorum, Parts, Admin),
            Self::PastChanges { .. } => Row("past-changes", Nothing, Copy, Admin),
            Self::Documents { stale } => Row("documents", Needs::quorum_unless(*stale), Copy, Admin),
            Self::RestoreSettings { .. } => Row("restore-settings", Seat, Order, Admin),
            // Nodes and groups.
            Self::ListNodes { stale, .. } => Row("list-nodes", Needs::quorum_unless(*stale), Copy, Anyone),
            Self::Expand { stale, .. } => Row("expand", Needs::quorum_unless(*stale), Copy, Anyone),
            Self::DefineNodes { .. } => Row("define-nodes", Seat, Order, Admin),
            Self::RemoveNodes { .. } => Row("remove-nodes", Seat, Order, Admin),
            Self::RenameNode { .. } => Row("rename-node", Seat, Order, Admin),
            Self::Import(_) => Row("import", Seat, Daemon, Admin),
            Self::ImportParsed { .. } => Row("import", Seat, Order, Admin),
            Self::ListGroups { stale } => Row("list-groups", Needs::quorum_unless(*stale), Copy, Anyone),
            Self::DefineGroups { .. } => Row("define-groups", Seat, Order, Admin),
            Self::RemoveGroups { .. } => Row("remove-groups", Seat, Order, Admin),
            Self::RenameGroup { .. } => Row("rename-group", Seat, Order, Admin),
            // Managers and actions.
            Self::Managers { .. } => Row("managers", Nothing, Copy, Anyone),
            Self::Move { .. } => Row("move", Seat, Order, Admin),
            Self::PlanBalance { .. } => Row("plan-balance", Seat, Copy, Anyone),
            Self::HandOver { .. } => Row("hand-over", Seat, Order, Admin),
            Self::Actions => Row("actions", Nothing, Daemon, Admin),
            Self::Run { .. } => Row("run", Seat, Order, Admin),
            Self::RunSoFar { .. } => Row("run-so-far", Nothing, Order, Admin),
            Self::ShareAction { .. } => Row("share-action", Seat, Order, Admin),
            Self::ShareHook { .. } => Row("share-hook", Seat, Order, Admin),
            Self::Monitor { .. } => Row("monitor", Seat, Order, Admin),
            Self::Machines { .. } => Row("machines", Nothing, Copy, Anyone),
            Self::Changing { .. } => Row("changing", Nothing, Order, Admin),
            Self::Reserve { .. } => Row("reserve", Seat, Order, Admin),
            Self::Release { .. } => Row("release", Seat, Order, Admin),
            Self::Running { .. } => Row("running", Nothing, Order, Admin),
            Self::Log { .. } => Row("log", Nothing, Order, Admin),
            Self::WhatIf { .. } => Row("what-if", Nothing, Copy, Anyone),
            Self::At { .. } => Row("at", Nothing, Order, Admin),
            Self::Console(_) => Row("console", Nothing, Daemon, Admin),
            Self::ConsoleLog { .. } => Row("console-log", Nothing, Daemon, Admin),
            Self::Configuration => Row("configuration", Nothing, Daemon, Admin),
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
        )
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
