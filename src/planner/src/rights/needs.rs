//! Authorizes requests: maps each request to the right that it requires. `review.rs` also checks the resulting changes.

use collective_api::internal::Internal;
use collective_api::revision::Channel;
use collective_api::{
    BOOT_USER, CONSOLE_ACTION, JobOrder, LIST_ACTIONS, Person, Refusal, Request, Right, SYNC_ACTION, Target, call,
    internal,
};
use collective_db::Values;
use collective_import::{Inventory, Replace};
use collective_nodes::attributes::{self, Owner, Source};
use collective_nodes::schema;
use collective_types::name::NodeName;

use crate::jobs::record::{JobName, StoredJob};
use crate::jobs::steps::requests_of;
use crate::lookups::{fold, nodes_of};
use crate::rights::Held;
use crate::stored_values::Stored;

impl Stored {
    /// Like `CoreView::check_rights`, on this snapshot.
    ///
    /// # Errors
    /// A refusal that names the missing right, or what is wrong with the noderange.
    pub fn check_rights(&self, person: &Person, request: &Request) -> Result<(), Refusal> {
        check_rights(&self.values, person, request)
    }
}

pub fn check_rights(values: &Values, person: &Person, request: &Request) -> Result<(), Refusal> {
    Held::by(person, values).check_request(values, request)
}

/// Checks that a user may give these nodes another manager.
pub(crate) fn check_may_move(values: &Values, person: &Person, nodes: &[NodeName]) -> Result<(), Refusal> {
    Held::by(person, values).check_nodes(values, &Right::Edit, "move", nodes)
}

/// Returns whether a user has a right for all nodes.
pub fn has_right(values: &Values, person: &Person, right: &Right) -> bool {
    Held::by(person, values).has_everywhere(right)
}

/// Returns whether a user may edit all nodes, and has no right that depends on the values of nodes.
pub fn edits_unconditionally(values: &Values, person: &Person) -> bool {
    let held = Held::by(person, values);
    held.has_everywhere(&Right::Edit) && held.grants.iter().all(|grant| held.has_everywhere(&grant.right))
}

impl Held<'_> {
    fn check_request(&self, values: &Values, request: &Request) -> Result<(), Refusal> {
        use Right::{All, Edit, Look, Members, Programs, Secrets, Switch};

        let on = |right: Right, what: &str, nodes: &str| self.check_range(values, &right, what, nodes);
        let everywhere = |right: Right, what: &str| self.check_everywhere(&right, what);
        let somewhere = |right: Right, what: &str| self.check_somewhere(&right, what);
        match request {
            Request::At(call::At { call: question, .. })
            | Request::May(call::May { question })
            | Request::Preview(call::Preview { question }) => self.check_request(values, question),
            _ if request.is_read_only() => Ok(()),
            _ if self.person.user == BOOT_USER && is_for_boot_service(request) => Ok(()),
            // Queries.
            Request::Actions => somewhere(Look, "use actions"),
            Request::Ping { .. } | Request::Voters(call::Voters { ideal: None, replace_after_ms: None }) => {
                somewhere(Look, "query members")
            }
            Request::Changing { .. } | Request::RunSoFar { .. } => somewhere(Look, "see running actions"),
            Request::Running { .. } => everywhere(Look, "see the actions on all nodes"),
            Request::Log(call::Log { nodes: Some(nodes), .. }) => self.check_history(values, "read the log of", nodes),
            Request::Log(call::Log { nodes: None, .. }) => {
                everywhere(Look, "read the log of all nodes").map_err(|refusal| {
                    let range = self.giving(&Look).find_map(|grant| grant.noderange);
                    let hint = range.map_or(refusal.hint, |range| format!("add the nodes to the command: '{range}'"));
                    Refusal { hint, ..refusal }
                })
            }
            Request::History(call::History { target, .. })
            | Request::AttributesAt(call::AttributesAt { target, .. }) => match target {
                Target::Nodes(nodes) => self.check_history(values, "read the history of", nodes),
                Target::Group(group) => self.check_history(values, "read the history of", &format!("@{group}")),
            },
            Request::ConsoleLog(call::ConsoleLog { node, .. }) => {
                self.check_nodes(values, &Look, "read the console of", [node])
            }
            Request::Console(call::Console(ask)) if ask.watch && !ask.take && ask.typed.is_empty() => {
                self.check_nodes(values, &Look, "watch the console of", [&ask.node])
            }
            // Actions.
            Request::Console(call::Console(ask)) => {
                self.check_nodes(values, &Look, "watch the console of", [&ask.node])?;
                let hint = format!("for read-only access: collective console {} --watch", ask.node);
                let may_type = self.check_nodes(values, &Switch, "type on the console of", [&ask.node]);
                let may_run = || self.check_nodes(values, &Right::Run(CONSOLE_ACTION.to_owned()), "", [&ask.node]);
                may_type.or_else(|refusal| may_run().map_err(|_| Refusal { hint, ..refusal }))
            }
            Request::Run(call::Run { nodes, action, .. }) if nodes.is_empty() && action == LIST_ACTIONS => {
                somewhere(Look, "list actions")
            }
            Request::Run(call::Run { nodes, action, arguments, .. }) => {
                let right = Right::of_action(action, arguments);
                // The arguments of other actions may be long, or secret.
                let word = arguments.first().filter(|word| right == Switch && word.len() < 20);
                let what = format!("run `{action}{}` on", word.map(|word| format!(" {word}")).unwrap_or_default());
                on(right, &what, nodes).or_else(|refusal| on(Right::Run(action.clone()), "", nodes).or(Err(refusal)))
            }
            // Jobs.
            Request::SubmitJob(call::SubmitJob { job, .. })
            | Request::Internal(Internal::SubmitDescribedJob(internal::SubmitDescribedJob { job, .. })) => {
                somewhere(Look, "submit jobs")?;
                requests_of(job, &job.nodes).iter().try_for_each(|step| self.check_request(values, step))
            }
            Request::Jobs { .. } => somewhere(Look, "list jobs"),
            Request::ControlJob(call::ControlJob { job, order: JobOrder::Pause }) if self.could_submit(values, job) => {
                Ok(())
            }
            Request::ControlJob(call::ControlJob { job, .. })
            | Request::AbortJob(call::AbortJob { job })
            | Request::RetryJobNodes(call::RetryJobNodes { job, .. })
            | Request::JobOutput(call::JobOutput { job, .. }) => {
                match JobName::find(values, job).and_then(|job| job.definition(values)) {
                    Some(job) if !job.belongs_to(&self.person.user) => {
                        everywhere(All, "control the jobs of other users")
                    }
                    _ => Ok(()),
                }
            }
            Request::Reserve(call::Reserve { nodes, .. }) => on(Switch, "reserve", nodes),
            Request::Release(call::Release { nodes, .. }) => on(Switch, "release", nodes),
            // OS deployment.
            Request::Deploy(call::Deploy { nodes, profile, .. }) => {
                on(Right::Deploy, "deploy", nodes)?;
                let (profile, _) = Channel::split(profile);
                // The plan reports a profile that does not exist.
                if !crate::rights::private_files::exists(values, profile) {
                    return Ok(());
                }
                crate::rights::private_files::check(self, values, &Right::Deploy, profile)
            }
            Request::CancelDeployment(call::CancelDeployment { nodes }) => on(Right::Deploy, "deploy", nodes),
            Request::AddProfile { .. }
            | Request::AddProfileForDeployment { .. }
            | Request::StageProfile { .. }
            | Request::RollBackProfile { .. }
            | Request::ReleaseProfile { .. }
            | Request::AddOverlayToAllVersions { .. }
            | Request::RecordOverlayGroups { .. }
            | Request::RemoveProfile { .. } => everywhere(Programs, "change OS profiles"),
            Request::ProfileSettings(call::ProfileSettings { profile: None, nodes: None, .. }) => {
                somewhere(Look, "read the SSH authority")
            }
            Request::ProfileSettings { .. } if self.has_everywhere(&Programs) => Ok(()),
            Request::ProfileSettings(call::ProfileSettings { profile: None, nodes: Some(nodes), .. }) => {
                on(Look, "show", nodes)
            }
            Request::ProfileSettings(call::ProfileSettings { nodes: Some(nodes), .. }) => {
                on(Right::Deploy, "read the OS settings of", nodes)
            }
            Request::ProfileSettings(call::ProfileSettings { nodes: None, .. }) => {
                somewhere(Right::Deploy, "read OS profiles")
            }
            Request::AllowPrivateFiles { .. } => everywhere(Secrets, "give private files to nodes"),
            Request::TrustHostKeys { .. } => everywhere(Secrets, "trust host keys"),
            // Discovery. A reported address decides where a BMC password is sent.
            Request::Discover | Request::Sightings => somewhere(Look, "list discovered machines"),
            Request::Scan { .. } | Request::ForgetSightings => everywhere(Edit, "scan for machines"),
            Request::ReportSightings { .. } => everywhere(Secrets, "report machines"),
            Request::Adopt(call::Adopt { machines, .. }) => {
                somewhere(Edit, "adopt machines")?;
                let has_bmc = machines.iter().any(|machine| machine.sighting.kind.is_bmc());
                if has_bmc { everywhere(Secrets, "adopt a BMC") } else { Ok(()) }
            }
            // The remote API.
            Request::CreateToken { .. } | Request::Tokens | Request::RevokeToken { .. } | Request::Endpoint => {
                somewhere(Look, "use API tokens")
            }
            // Nodes and groups.
            Request::SetAttributes(call::SetAttributes { target, assignments, .. })
            | Request::SetAttributesIf(call::SetAttributesIf { target, assignments, .. }) => {
                match target {
                    Target::Nodes(nodes) => on(Edit, "change", nodes)?,
                    Target::Group(_) => somewhere(Edit, "change groups")?,
                }
                self.check_secrets(assignments.iter().any(|text| attributes::sets_secret(text)))
            }
            Request::DefineNodes { assignments, .. }
            | Request::DefineGroups(call::DefineGroups { assignments, .. })
            | Request::Claim(call::Claim { assignments, .. }) => {
                somewhere(Edit, "define nodes and groups")?;
                self.check_secrets(assignments.iter().any(|text| attributes::sets_secret(text)))
            }
            Request::RemoveNodes(call::RemoveNodes { nodes, .. }) => on(Edit, "remove", nodes),
            Request::RenameNode(call::RenameNode { node, .. }) => on(Edit, "rename", node.as_str()),
            Request::Move(call::Move { nodes, .. }) => on(Edit, "move", nodes),
            Request::HandOver(call::HandOver { nodes, .. }) => self.check_nodes(values, &Edit, "move", nodes),
            Request::RemoveGroups { .. } | Request::RenameGroup { .. } => everywhere(Edit, "remove or rename groups"),
            Request::PlanUndo(call::PlanUndo { target: Target::Nodes(name), .. })
                if NodeName::new(name).is_ok_and(|node| values.node_exists(&node)) =>
            {
                on(Edit, "change", name)
            }
            Request::PlanUndo(call::PlanUndo { target: Target::Nodes(nodes), change: None, .. })
                if nodes_of(values, nodes).is_ok() =>
            {
                somewhere(Edit, "undo changes")?;
                on(Edit, "change", nodes)
            }
            Request::PlanUndo { .. } | Request::Undo { .. } => somewhere(Edit, "undo changes"),
            // The review decides by the settings that would change.
            Request::RestoreSettings { .. } => somewhere(Edit, "restore settings"),
            // Every user may read what a check compares, once the planner has removed the secrets.
            Request::Import(import) if import.dry_run && import.reading.is_check() => somewhere(Look, "check files"),
            Request::Internal(Internal::ImportParsed(internal::ImportParsed { inventory, dry_run: true }))
                if inventory.is_check =>
            {
                somewhere(Look, "check files")
            }
            Request::Import(_) => somewhere(Edit, "import nodes"),
            Request::Internal(Internal::ImportParsed(internal::ImportParsed { inventory, .. })) => {
                somewhere(Edit, "import nodes")?;
                self.check_secrets(!inventory.is_undo() && sets_secret(inventory, values))
            }
            // Rights that no other right includes.
            Request::Reveal { .. } => everywhere(Secrets, "read secrets"),
            Request::SecretKeys | Request::Documents { .. } | Request::PastChanges { .. } => {
                everywhere(Secrets, "copy the database")
            }
            Request::AuditFiles | Request::AuditFile { .. } | Request::AuditRanges { .. } => {
                everywhere(Secrets, "copy the audit log")
            }
            Request::SetRetention { .. } => everywhere(Members, "change the retention"),
            Request::ShareAction { .. } | Request::ShareHook { .. } => {
                everywhere(Programs, "read or change shared actions and hooks")
            }
            Request::Invite { .. }
            | Request::Invites
            | Request::RevokeInvite { .. }
            | Request::Join { .. }
            | Request::Init { .. }
            | Request::Gencert { .. }
            | Request::Leave
            | Request::Delete { .. }
            | Request::SetRole { .. }
            | Request::SetTiming { .. }
            | Request::AddSite { .. }
            | Request::ChangeSite { .. }
            | Request::EndSite { .. }
            | Request::RenameMember { .. }
            | Request::SetAddresses { .. }
            | Request::Drain { .. }
            | Request::Voters { .. }
            | Request::Configuration => everywhere(Members, "administer members"),
            Request::Grant { .. } | Request::Revoke { .. } => everywhere(All, "change rights"),
            _ => everywhere(All, &format!("send `{}`", request.kind())),
        }
    }

    /// Returns whether the user has the rights for all steps of a stored job, on all of its nodes.
    pub(super) fn could_submit(&self, values: &Values, id: &str) -> bool {
        let Some(name) = JobName::find(values, id) else { return false };
        let Some(definition) = name.definition(values) else { return false };
        let job = StoredJob::new(name, definition);
        let targets = job.targets(values).unwrap_or_default();
        let nodes: Vec<_> = targets.iter().filter_map(|target| values.node_name(&target.0)).cloned().collect();
        !nodes.is_empty()
            && requests_of(&job.definition.spec, &fold(&nodes))
                .iter()
                .all(|step| self.check_request(values, step).is_ok())
    }

    /// Checks `look` for the history or the audit log of a noderange. If that selects no node now, the records can only
    /// be those of other nodes.
    fn check_history(&self, values: &Values, what: &str, range: &str) -> Result<(), Refusal> {
        self.check_range(values, &Right::Look, what, range)?;
        if !self.has_everywhere(&Right::Look) && nodes_of(values, range)?.is_empty() {
            return self.check_everywhere(&Right::Look, &format!("{what} {range}, which has no nodes"));
        }
        Ok(())
    }

    /// Checks a request that may set a secret. Even one that changes nothing would confirm a guessed secret.
    fn check_secrets(&self, names_secret: bool) -> Result<(), Refusal> {
        if names_secret { self.check_everywhere(&Right::Secrets, "set secrets") } else { Ok(()) }
    }
}

/// Returns whether the boot service needs a request.
fn is_for_boot_service(request: &Request) -> bool {
    match request {
        // The action itself sends secrets only to a trusted host key.
        Request::Run(call::Run { action, .. }) => action == SYNC_ACTION,
        _ => matches!(
            request,
            Request::BootSettings { .. }
                | Request::StartInstallation { .. }
                | Request::StartBoot { .. }
                | Request::ReportInstallation { .. }
                | Request::ExpireDeployment { .. }
                | Request::LeaseAddress { .. }
                | Request::RegisterBootNetworks { .. }
                | Request::RegisterBootServer { .. }
                | Request::ReportSightings { .. }
        ),
    }
}

/// Returns whether an import assigns a secret. Restoring single nodes leaves their existing groups as they are.
fn sets_secret(inventory: &Inventory, values: &Values) -> bool {
    let is_skipped = |owner: &Owner| {
        (inventory.new_only || (inventory.replace == Replace::Nodes && matches!(owner, Owner::Group(_))))
            && owner.exists(values)
    };
    let assigned = inventory.assignments.iter().filter(|(owner, _)| !is_skipped(owner));
    assigned.flat_map(|(_, values)| values).any(|(name, _)| schema::is_sealed(name.as_str()))
}
