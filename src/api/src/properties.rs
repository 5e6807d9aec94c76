//! The properties of a request, as `table.rs` describes them.

use crate::call::{self, Scope};
use crate::internal::{ImportParsed, Internal};
use crate::table::columns::{Access, Concerns, DryRun, Effect, Load, Permission, QuorumOf, Reveals, Row, Server};
use crate::table::{listed_row, set_flag, wrapped_scope};
use crate::{ErrorCode, Lock, Named, Needs, ReadBarrier, Refusal, Request, ServedBy};

/// The maximum number of attribute names and patterns in a request. Each is matched against every attribute of every
/// node.
const NAMES_MAX: usize = 1_000;
/// The maximum length of one of them in bytes. It is twice that of the longest attribute name.
const NAME_BYTES_MAX: usize = 256;

/// Returns the row of a request. For a few requests, the arguments change some of the cells that the table lists.
const fn row(request: &Request) -> Row {
    let listed = listed_row(request);
    match request {
        Request::Attributes { stale: true, .. } => Row { needs: Needs::Nothing, ..listed },
        // A change with a mistyped key looks like this query, so its keys are checked as strictly.
        Request::Voters(call::Voters { ideal: None, replace_after_ms: None }) => Row {
            needs: Needs::Nothing,
            served_by: Server::View,
            effect: Effect::Notes,
            dry_run: DryRun::Never,
            ..listed
        },
        // Only a ticket can have been issued by another member a moment ago.
        Request::BootSettings(call::BootSettings { ticket: None, .. }) => {
            Row { needs: Needs::Nothing, served_by: Server::View, ..listed }
        }
        Request::Console(call::Console(ask)) if !ask.typed.is_empty() => Row { effect: Effect::Acts, ..listed },

        // A request that contains another one inherits some of its cells.
        Request::At(at) => {
            let Row { right, effect, response, load, .. } = row(&at.call);
            Row { right, effect, response, load, ..listed }
        }
        Request::May(may) => Row { quorum: row(&may.question).quorum, ..listed },
        Request::Preview(preview) => {
            let Row { quorum, effect, response, load, .. } = row(&preview.question);
            Row { quorum, effect, response, load, is_flagged: true, ..listed }
        }
        _ => listed,
    }
}

impl Request {
    /// Returns the request's name as in its JSON form, for logs and metrics.
    pub const fn kind(&self) -> &'static str {
        row(self).name
    }

    /// Returns what the request needs.
    pub const fn needs(&self) -> Needs {
        row(self).needs
    }

    /// Returns what serves the request.
    pub const fn served_by(&self) -> ServedBy {
        match row(self).served_by {
            Server::Daemon => ServedBy::Daemon,
            Server::Snapshot | Server::Managers => ServedBy::Snapshot,
            Server::View => ServedBy::View,
            Server::Skip => ServedBy::Command(ReadBarrier::Skip),
            Server::Wait | Server::Preview => ServedBy::Command(ReadBarrier::Wait),
            Server::Nodes | Server::Sites | Server::Import => ServedBy::Command(ReadBarrier::Locked(Lock::Nodes)),
            Server::Settings | Server::Jobs => ServedBy::Command(ReadBarrier::Locked(Lock::Settings)),
        }
    }

    /// Returns whether the snapshot that serves the request must have the managers of nodes.
    pub const fn reads_managers(&self) -> bool {
        matches!(row(self).served_by, Server::Managers)
    }

    /// Returns whether the status socket answers this request, which every user may open.
    pub const fn is_read_only(&self) -> bool {
        matches!(row(self).right, Access::Anyone)
    }

    /// Returns what a user must be permitted to send this request, if its row names that.
    pub const fn permission(&self) -> Option<Permission> {
        match listed_row(self).right {
            Access::Fixed(permission) => Some(permission),
            Access::Anyone | Access::Checked => None,
        }
    }

    /// Returns whether a partitioned site serves this request for its own nodes, although it needs quorum.
    pub const fn works_at_site(&self) -> bool {
        matches!(row(self).quorum, QuorumOf::Site)
    }

    /// Returns whether a member answers this request for another one: it concerns the member itself, and changes
    /// nothing that is stored.
    pub const fn is_about_member(&self) -> bool {
        matches!(row(self).member, Concerns::Asked)
    }

    /// Returns whether it changes the member that receives it, so that no other member may answer in its place.
    pub const fn changes_its_member(&self) -> bool {
        matches!(row(self).member, Concerns::Own)
    }

    /// Returns whether the request has any effect, or is the dry run of one that has.
    pub const fn has_effect(&self) -> bool {
        !matches!(row(self).effect, Effect::Reads | Effect::Exposes)
    }

    /// Returns whether the request changes what is stored. Actions do not count.
    pub const fn is_write(&self) -> bool {
        matches!(row(self).effect, Effect::Writes | Effect::Revokes)
    }

    /// Returns whether the request withdraws a right or a token.
    pub const fn is_revocation(&self) -> bool {
        matches!(row(self).effect, Effect::Revokes)
    }

    /// Returns whether the request changes data or members. The audit log records it as a change.
    pub const fn is_change(&self) -> bool {
        matches!(row(self).effect, Effect::Writes | Effect::Revokes | Effect::Manages)
    }

    /// Returns whether it may be sent again although its outcome is unknown, because a repetition changes nothing.
    pub const fn is_repeatable(&self) -> bool {
        let is_idempotent = matches!(self, Self::SubmitJob(call::SubmitJob { idempotency_key: Some(_), .. }));
        matches!(row(self).effect, Effect::Reads | Effect::Exposes | Effect::Notes)
            || self.is_dry_run()
            || is_idempotent
    }

    /// Returns whether the response must be filtered by the rights of its user.
    pub const fn is_filtered(&self) -> bool {
        matches!(row(self).response, Reveals::Filtered)
    }

    /// Returns whether the response may contain secrets, in clear text or encrypted.
    pub const fn reads_secrets(&self) -> bool {
        matches!(row(self).response, Reveals::Secrets)
    }

    /// Returns whether a member without quorum may authorize the request by the last rights that it knows.
    pub const fn accepts_stale_rights(&self) -> bool {
        let row = row(self);
        // Such a member refuses writes, and actions that change a node, anyway.
        matches!(row.response, Reveals::Open | Reveals::Filtered) && !matches!(row.effect, Effect::Manages)
    }

    /// Returns whether the request is one of many that follow an action, which is logged itself.
    pub const fn follows_action(&self) -> bool {
        matches!(row(self).load, Load::Poll)
    }

    /// Returns whether the request may occupy its connection for minutes.
    pub const fn is_long_running(&self) -> bool {
        matches!(row(self).load, Load::Long)
    }

    /// Returns whether the body may exceed the size limit of ordinary requests.
    pub const fn may_be_large(&self) -> bool {
        // The arguments for each node make a request both long and large.
        matches!(row(self).load, Load::Large | Load::Bulk) || matches!(self, Self::RunPaced(_))
    }

    /// Returns whether the request is an import, which takes much time and memory to plan.
    pub const fn is_bulk(&self) -> bool {
        matches!(row(self).load, Load::Bulk)
    }

    /// Returns the request that this one relays, previews or asks about.
    pub fn question(&self) -> Option<&Self> {
        match self {
            Self::At(at) => Some(&at.call),
            Self::May(may) => Some(&may.question),
            Self::Preview(preview) => Some(&preview.question),
            _ => None,
        }
    }

    /// Returns the write that a preview plans, or else the request itself.
    pub fn previewed(&self) -> &Self {
        if let Self::Preview(preview) = self { &preview.question } else { self }
    }

    /// Returns the action that this request runs, at whichever pace.
    pub const fn as_run(&self) -> Option<&call::Run> {
        match self {
            Self::Run(run) | Self::RunPaced(call::RunPaced { run, .. }) => Some(run),
            _ => None,
        }
    }

    /// Returns the message, if this request is an import whose document was parsed.
    pub const fn parsed_import(&self) -> Option<&ImportParsed> {
        if let Self::Internal(Internal::ImportParsed(import)) = self { Some(import) } else { None }
    }

    fn scope(&self) -> Scope<'_> {
        // These two variants wrap no struct.
        match self {
            Self::Attributes { target, names, .. } => {
                Scope { attribute_names: names, ..Scope::selects(target.noderange()) }
            }
            Self::DefineNodes { nodes, .. } => Scope { named: Named::Range(nodes), ..Scope::default() },
            _ => wrapped_scope(self),
        }
    }

    /// Returns the nodes that a write or its preview names.
    pub fn named(&self) -> Named<'_> {
        self.previewed().scope().named
    }

    /// Returns the noderange by which a request or its preview selects existing nodes.
    pub fn noderange(&self) -> Option<&str> {
        self.previewed().scope().noderange
    }

    /// Returns the assignments of a write or its preview, as typed.
    pub fn assignments(&self) -> &[String] {
        match self.previewed() {
            Self::SetAttributes(call::SetAttributes { assignments, .. })
            | Self::SetAttributesIf(call::SetAttributesIf { assignments, .. })
            | Self::DefineNodes { assignments, .. }
            | Self::DefineGroups(call::DefineGroups { assignments, .. })
            | Self::Claim(call::Claim { assignments, .. }) => assignments,
            _ => &[],
        }
    }

    /// Returns the same assignments, to be changed in place.
    pub fn assignments_mut(&mut self) -> &mut [String] {
        match self {
            Self::Preview(preview) => preview.question.assignments_mut(),
            Self::SetAttributes(call::SetAttributes { assignments, .. })
            | Self::SetAttributesIf(call::SetAttributesIf { assignments, .. })
            | Self::DefineNodes { assignments, .. }
            | Self::DefineGroups(call::DefineGroups { assignments, .. })
            | Self::Claim(call::Claim { assignments, .. }) => assignments,
            _ => &mut [],
        }
    }

    /// Returns whether this form of a write request stores nothing.
    pub const fn is_dry_run(&self) -> bool {
        row(self).is_flagged
    }

    /// Returns the collective's lock for this request; none if it takes no lock. A plain write takes none either.
    pub const fn lock(&self) -> Option<Lock> {
        match self.served_by() {
            ServedBy::Command(ReadBarrier::Locked(lock)) if !self.is_dry_run() => Some(lock),
            _ => None,
        }
    }

    /// Returns the form of a write request that stores nothing.
    #[must_use]
    pub fn to_dry_run(&self) -> Self {
        self.clone().into_dry_run()
    }

    fn into_dry_run(mut self) -> Self {
        if matches!(row(&self).dry_run, DryRun::Flag) {
            set_flag(&mut self);
            return self;
        }
        call::Preview { question: Box::new(self) }.into()
    }

    /// Checks the request of a client against the limits that need no data, and returns the form in which it is served.
    ///
    /// # Errors
    /// A refusal if it has too many attribute names, or is the preview of a request without a dry run.
    pub fn validate(self) -> Result<Self, Refusal> {
        self.check_names()?;
        if matches!(&self, Self::Import(import) if import.reading.check) {
            return Ok(self.into_dry_run());
        }
        let Self::Preview(call::Preview { question }) = self else { return Ok(self) };
        if matches!(row(&question).dry_run, DryRun::Never) {
            return Err(question.refuse_preview());
        }
        Ok(question.into_dry_run())
    }

    /// Returns the refusal of a preview of this request, which has none.
    pub fn refuse_preview(&self) -> Refusal {
        let message = format!("`{}` has no preview; nothing was done", self.kind());
        Refusal::new(ErrorCode::Usage, message, "to check only the rights for it, use `may`")
    }

    fn check_names(&self) -> Result<(), Refusal> {
        if let Some(question) = self.question() {
            return question.check_names();
        }
        let names = self.scope().attribute_names;
        let message = if names.len() > NAMES_MAX {
            format!("too many attribute names and patterns ({}): the limit is {NAMES_MAX}", names.len())
        } else if names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            format!("an attribute name or pattern is longer than {NAME_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(Refusal::new(
            ErrorCode::BadData,
            message,
            "select many attributes with a short pattern, such as 'custom.*'",
        ))
    }
}
