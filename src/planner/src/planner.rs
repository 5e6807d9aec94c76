//! `Planner`: a snapshot of the member from which commands are authorized and planned, usually outside the event loop.

pub mod capacity;
pub mod footprint;
pub mod independence;
pub mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use collective_api::internal::{ImportParsed, Internal};
use collective_api::text::undo_note;
use collective_api::{
    DiscoveredMachine, Done, ErrorCode, Lock, Notes, Person, ReadBarrier, Refusal, Request, Response, ServedBy, call,
};
use collective_db::internal_keys::RENAMED_FROM;
use collective_db::{Entity, LogicalTime, Put, Requester, Values, WriteOptions};
use collective_import::Replace;
use collective_nodes::attributes::{GROUPS, PRESENT, sets_secret};
use collective_nodes::schema;
use collective_nodes::secrets::MemberKey;
use collective_types::identity::{Actor, MemberId};
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::memory::Allowance;
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::Roster;
use collective_types::safeguards::UNDO_PRECONDITION;
use collective_types::time::WallTime;

use crate::actions::spellings::needs_rewrite;
use crate::attributes::address_cache::AddressCache;
use crate::attributes::import::differences;
use crate::attributes::import::renames::require_renames_made;
use crate::attributes::sealer::Sealer;
use crate::lookups::members_of;
use crate::placement::candidates::ElectionSnapshot;
use crate::placement::manager_records::{keep_newest_records, record_by_id};
use crate::placement::voters::VoterPool;
use crate::planner::capacity::check_capacity;
use crate::planner::independence::Claims;
use crate::planner::upgrade::PendingUpgrades;
use crate::planning::{Audited, Owners, Plan, PreparedWrite, RequestId, Resolved, Subject};
use crate::plans::{PlannedWrite, describe};
use crate::refusals::refuse_write;
use crate::requests::{Handler, with_handler};
use crate::rights::needs::check_rights;
use crate::rights::revocations::put_revocation;
use crate::sites::access::{SiteAccess, needs_collective, refuse_alone};
use crate::undo::as_typed;
use crate::undo::history::command_label;

/// Everything that the plan of one command depends on. Taking it costs microseconds, however large the database is.
#[derive(Debug)]
pub struct Planner {
    pub values: Values,
    pub roster: Roster,
    pub now: WallTime,
    /// Whether `now` is reliable enough to delete records by their age.
    pub may_delete_expired: bool,
    /// The members that are down.
    pub down: BTreeSet<MemberId>,
    /// The members that run, but cannot do their work.
    pub unfit: BTreeSet<MemberId>,
    pub me: MemberId,
    pub name: MemberName,
    /// The candidates for elections, and random bytes. Plain writes need neither.
    pub extras: Option<(ElectionSnapshot, [u8; 40])>,
    pub sites: SiteAccess,
    pub memory: Allowance,
    pub discovered: Arc<Vec<DiscoveredMachine>>,
    pub key: MemberKey,
    pub addresses: AddressCache,
    /// The addresses at which the members reach each other. Plain writes change no address, and need none.
    pub member_addresses: BTreeMap<MemberId, Vec<SocketAddr>>,
    pub id: RequestId,
    /// Whether another member may have other files of actions.
    pub may_files_differ: bool,
    pub pending_upgrades: PendingUpgrades,
    pub voter_pool: VoterPool,
    pub actor: Actor,
    pub requester: Option<Requester>,
    /// The logical time of the write.
    pub time: LogicalTime,
    /// Whether a member may have unconfirmed writes that are not here.
    pub expects_late_writes: bool,
}

impl Planner {
    /// Limits the memory for the plan.
    pub fn within(self, memory: Allowance) -> Self {
        Self { memory, ..self }
    }

    /// Prepares this snapshot for another command of the same turn.
    pub(crate) fn switch_to(&mut self, id: RequestId, requester: Option<Requester>, entropy: [u8; 40]) {
        self.id = id;
        self.requester = requester;
        if let Some((_, own_entropy)) = &mut self.extras {
            *own_entropy = entropy;
        }
    }

    /// Returns the next step of a command.
    pub fn run(&self, subject: Subject) -> Plan {
        self.try_run(subject).unwrap_or_else(|refusal| Plan::Reply(refusal.into()))
    }

    fn try_run(&self, subject: Subject) -> Result<Plan, Refusal> {
        match subject {
            Subject::Request(request) => self.plan_request(request),
            Subject::JobClearance { name, definition, ids } => {
                Ok(Plan::Reply(self.clear_job_nodes(&name, &definition, ids)))
            }
            Subject::SiteLoss { site, request } => self.plan_site_loss(site, request),
            Subject::SiteReturn { site, done } => self.plan_site_return(&site, *done),
            Subject::MemberRename { from, to } => {
                let plan = self.plan_member_name(&from, &to);
                let owners = self.owners_written_by(&plan)?;
                if self.lacks_locks_of(&owners) {
                    return Ok(Plan::Queue(owners, Subject::MemberRename { from, to }));
                }
                Ok(Plan::Write(self.prepare(plan)?))
            }
        }
    }

    fn plan_request(&self, request: Request) -> Result<Plan, Refusal> {
        if let Some(person) = self.person() {
            check_rights(&self.values, person, &request)?;
        }
        let precondition = self.requester.as_ref().and_then(|by| by.precondition.as_ref());
        if !UNDO_PRECONDITION.requires(precondition.is_none_or(|precondition| precondition.holds(&self.values))) {
            let message = "another command has changed these values in the meantime; nothing was changed";
            return Err(Refusal::new(ErrorCode::ConditionFailed, message, "check the history, then try again"));
        }

        let is_write = matches!(request.served_by(), ServedBy::Command(ReadBarrier::Locked(_)));
        if !is_write && !matches!(request, Request::Preview { .. }) {
            return self.resolve(&request).map(|resolved| Plan::Execute(request, resolved));
        }

        // Data in document format 1 may have unfinished renames, which a change of nodes must not meet.
        if request.lock() == Some(Lock::Nodes) && !self.values.is_migrated() {
            return self.write_first(self.values.migration_step(), Subject::Request(request));
        }
        let step = with_handler(request.previewed(), |handler| match handler {
            Handler::NextStep(command) => Some(command.next_step(self, &request)),
            _ => None,
        });
        if let Some(step) = step {
            return step;
        }

        // A check writes nothing, so the local copy suffices for the nodes of a site.
        let is_check = request.parsed_import().is_some_and(|import| import.dry_run && import.inventory.is_check);
        if self.roster.sites().is_empty() || is_check {
            return self.plan_write(request, None);
        }
        // Even the errors of a request depend on the data of the nodes that it names.
        let owners = self.owners_named_by(&request)?;
        if self.lacks_locks_of(&owners) {
            return Ok(Plan::Queue(owners, Subject::Request(request)));
        }
        if let Some(ImportParsed { inventory, .. }) = request.parsed_import() {
            self.memory.spend(footprint::of_inventory(inventory))?;
        }
        self.plan_write(request.clone(), Some(request))
    }

    /// Plans a request that writes values. `copy` is the same request, if there are sites for which it may be planned
    /// again.
    fn plan_write(&self, request: Request, copy: Option<Request>) -> Result<Plan, Refusal> {
        if !request.is_dry_run() && !self.sealer().has_key() && sets_secrets(&request) {
            return self.plan_first_key(request);
        }
        let confirmed = self.confirmed(&request);
        let is_import = request.parsed_import().is_some();
        let changes_entities = request.lock() == Some(Lock::Nodes);
        let mut may_remove = changes_entities;
        if let Some(ImportParsed { inventory, .. }) = request.parsed_import() {
            // Only pruning removes anything, and an inventory is too large to copy in vain.
            may_remove &= inventory.pruning.is_some();
            if may_remove {
                self.memory.spend(footprint::of_inventory(inventory))?;
            }
        }
        let may_remove = may_remove.then(|| request.clone());
        let planned = match request {
            Request::Internal(Internal::ImportParsed(ImportParsed { inventory, dry_run })) if inventory.is_file() => {
                self.plan_file(*inventory, dry_run).map(|(plan, report)| (plan, Some(Box::new(report))))
            }
            request => {
                let report = request.parsed_import().and_then(|import| self.report_missing_keys(&import.inventory));
                self.plan_and_review(request).map(|plan| (plan, report))
            }
        };
        let (mut plan, report) = match (planned, &copy) {
            (Err(refusal), Some(request)) => return Err(self.qualify_refusal(request, refusal)),
            (planned, _) => planned?,
        };
        if changes_entities {
            // A removal that was announced and not completed must lose against this write, whenever it arrives.
            plan.redefined = self.values.cancel_removals(plan.stored().iter().chain(&plan.unchanged));
        }
        let awaits_sites = copy.as_ref().is_some_and(Request::is_revocation);
        if let Some(request) = copy {
            let owners = self.owners_written_by(&plan)?;
            if self.lacks_locks_of(&owners) {
                return Ok(Plan::Queue(owners, Subject::Request(request)));
            }
            self.note_sites(&request, &mut plan);
        }
        let questions = confirmed.settle_plan(&mut plan)?;
        if plan.dry_run {
            let done = if is_import { differences::preview(plan, report) } else { self.report_dry_run(plan) };
            return Ok(Plan::Reply(Response::Done(Done { questions, ..done })));
        }
        if let Some(report) = &report {
            require_renames_made(report)?;
        }
        if let Some(request) = may_remove {
            // A majority must know of a removal before any value is deleted.
            let announcements = self.values.announce_removals(plan.stored(), &self.label());
            if !announcements.is_empty() {
                return self.write_first(announcements, Subject::Request(request));
            }
        }
        // Values that are set already are written again only to outrank an unconfirmed write that is not here, or
        // another spelling.
        if !self.expects_late_writes && !needs_rewrite(&self.values, &plan.unchanged) {
            plan.unchanged.clear();
        }
        if awaits_sites && self.would_change(&plan) {
            plan.puts.push(put_revocation(&self.values, &self.roster, &plan.message));
        }
        let mut write = self.prepare(plan)?;
        write.response.import = report;
        if awaits_sites {
            self.await_sites(&mut write);
        }
        Ok(Plan::Write(write))
    }

    /// Returns the step that creates the collective's first key for secrets, which a request needs.
    fn plan_first_key(&self, request: Request) -> Result<Plan, Refusal> {
        if let Some(site) = &self.sites.alone_at {
            return Err(refuse_alone(site, "set the first secret"));
        }
        let collective = Owners::only(None);
        if self.lacks_locks_of(&collective) {
            return Ok(Plan::Queue(collective, Subject::Request(request)));
        }
        Ok(Plan::CreateKey(Subject::Request(request)))
    }

    /// Plans what a request would write, and checks that against the limits and the user's rights.
    pub(crate) fn plan_and_review(&self, request: Request) -> Result<PlannedWrite, Refusal> {
        // Whatever an earlier release could store can be restored.
        let is_restore = request.parsed_import().is_some_and(|import| import.inventory.replace != Replace::Nothing);
        let is_typed = request.parsed_import().is_none() && !self.is_undo();
        let mut plan = self.plan(request)?;
        self.check_and_review(&mut plan, is_restore, is_typed)?;
        Ok(plan)
    }

    /// Checks a plan against the limits, unless it `is_restore`, and against the user's rights.
    pub(crate) fn check_and_review(
        &self,
        plan: &mut PlannedWrite,
        is_restore: bool,
        is_typed: bool,
    ) -> Result<(), Refusal> {
        self.memory.spend(footprint::of_finishing(&plan.puts, plan.dry_run))?;
        if !is_restore {
            check_capacity(&self.values, plan.stored())?;
        }
        self.review(plan)?;
        self.complete_assignments(plan, is_typed)
    }

    /// Returns the response to a dry run.
    fn report_dry_run(&self, plan: PlannedWrite) -> Done {
        let mut changes: Vec<_> =
            if plan.is_precaution { Vec::new() } else { plan.puts.iter().filter_map(describe).collect() };
        changes.extend(plan.changes.iter().cloned());
        let mut message = plan.message.clone();
        if changes.is_empty() {
            if self.would_change(&plan) {
                // Internal values, such as reservations, have no description of their own.
                changes.push(message.clone());
            } else {
                "nothing would change".clone_into(&mut message);
            }
        }
        let changed = Some(!changes.is_empty());
        Done { message, notes: plan.notes, changes, dry_run: true, changed, ..Done::default() }
    }

    fn would_change(&self, plan: &PlannedWrite) -> bool {
        let differs = |put: &Put| self.values.get(&put.entity, &put.attribute) != put.value.as_deref();
        // The rename of a member changes the roster, even if no value mentions it.
        !plan.is_precaution && (plan.stored_as.is_some() || plan.puts.iter().any(differs))
    }

    /// Returns the step that writes puts, and then plans a command again.
    pub(crate) fn write_first(&self, puts: Vec<Put>, subject: Subject) -> Result<Plan, Refusal> {
        let batches = self.values.cut(puts, WriteOptions { time: self.time, ..WriteOptions::default() });
        Ok(Plan::Prepare(batches.map_err(|error| refuse_write(&error))?, subject))
    }

    /// Plans a plain write, which needs no review.
    pub fn run_plain(&self, request: Request) -> Result<PreparedWrite, Refusal> {
        let confirmed = self.confirmed(&request);
        let mut plan = self.plan(request)?;
        check_capacity(&self.values, &plan.puts)?;
        confirmed.settle_plan(&mut plan)?;
        // If any value changes, all are written: a concurrent command must win or lose for all of them.
        if plan.puts.is_empty() && !self.expects_late_writes && !needs_rewrite(&self.values, &plan.unchanged) {
            plan.unchanged.clear();
        }
        self.prepare(plan)
    }

    /// Returns a label that no other command has.
    pub(crate) fn label(&self) -> String {
        command_label(self.actor, self.id.0)
    }

    /// Returns whether the request is a step of an undo.
    pub(crate) fn is_undo(&self) -> bool {
        self.requester.as_ref().is_some_and(|by| by.undoes.is_some())
    }

    /// Resolves the noderange of a request that writes no values.
    fn resolve(&self, request: &Request) -> Result<Resolved, Refusal> {
        Ok(match request {
            Request::Run(call::Run { nodes, .. }) | Request::Changing(call::Changing { nodes: Some(nodes) }) => {
                let qualify = |refusal| self.sites.qualify_unknown(&self.roster, &self.values, nodes, refusal);
                let mut selected = self.select_nodes(nodes).map_err(qualify)?.nodes;
                if matches!(request, Request::Run { .. }) {
                    selected = collective_nodes::machines::without_skipped(&self.values, nodes, selected);
                }
                Resolved::Nodes(selected)
            }
            Request::Log(call::Log { nodes: Some(nodes), .. }) => {
                let (names, unknown) = self.names_in_log(nodes)?;
                Resolved::Names(names, unknown)
            }
            Request::Members(call::Members { expression: Some(members) })
            | Request::Quorum(call::Quorum { without: Some(members) }) => {
                Resolved::Members(members_of(&self.roster, members)?)
            }
            _ => Resolved::Nothing,
        })
    }

    /// Converts a plan to the changes to apply, the response and the contents of the audit record.
    pub(crate) fn prepare(&self, plan: PlannedWrite) -> Result<PreparedWrite, Refusal> {
        let changed = Some(self.would_change(&plan));
        let works_at_site = plan.puts.iter().all(|put| needs_collective(put).is_none());
        let claims = Claims::of(&plan);
        let PlannedWrite { puts, stored_as, redefined, unchanged, message, mut notes, wait, output, events, .. } = plan;
        let request = self.requester.as_ref().and_then(|by| by.request);
        let change = if puts.is_empty() { None } else { request.map(|request| command_label(self.actor, request)) };
        let undo = change.as_ref().and_then(|change| undo_of(&puts, change, &mut notes));
        let audited = (!puts.is_empty()).then(|| self.audited(&puts, undo));
        let mut puts = stored_as.unwrap_or(puts);
        puts.splice(..0, redefined);
        puts.extend(plan.unreported);
        keep_newest_records(&mut puts, |node| self.record(node));
        let options = WriteOptions { time: self.time, leaves_tombstones: true, rewrites: !unchanged.is_empty() };
        puts.extend(unchanged);
        let batches = self.values.cut(puts, options).map_err(|error| refuse_write(&error))?;
        let response = Done { message, notes, change, changed, ..Done::default() };
        let awaited_sites = BTreeSet::new();
        Ok(PreparedWrite {
            batches,
            wait,
            response,
            output,
            audited,
            claims,
            works_at_site,
            awaited_sites,
            shortfall: None,
            events,
        })
    }

    /// Returns the nodes and groups that puts change.
    fn audited(&self, puts: &[Put], undo: Option<(String, String)>) -> Audited {
        let (mut nodes, mut groups) = (Vec::<&NodeName>::new(), BTreeSet::new());
        for Put { entity, attribute, value } in puts {
            match entity {
                Entity::Node(node) => {
                    nodes.extend(Some(node).filter(|node| nodes.last() != Some(node)));
                    if &**attribute == PRESENT && value.is_none() {
                        groups.extend(self.values.get(entity, GROUPS).unwrap_or_default().split_terminator(','));
                    }
                }
                Entity::Group(group) if &**attribute == PRESENT || !schema::is_internal(attribute) => {
                    groups.insert(group.as_str());
                }
                _ => {}
            }
        }
        nodes.sort_unstable_by_key(|node| node.as_str());
        nodes.dedup();
        Audited {
            nodes: nodes.into_iter().cloned().collect(),
            groups: groups.into_iter().map(str::to_owned).collect(),
            undo,
        }
    }

    /// Returns the candidates for elections.
    pub(crate) fn election(&self) -> Result<&ElectionSnapshot, Refusal> {
        self.extras.as_ref().map(|(election, _)| election).ok_or_else(lacks_extras)
    }

    /// Returns the random bytes of this command.
    pub(crate) fn entropy(&self) -> Result<&[u8; 40], Refusal> {
        self.extras.as_ref().map(|(_, entropy)| entropy).ok_or_else(lacks_extras)
    }

    /// Returns the user who sent the request; `None` for an administrator.
    pub(crate) fn person(&self) -> Option<&Person> {
        self.requester.as_ref()?.limited.as_deref()
    }

    /// Returns who sent the request, as `user@member`. Without a user, it is the member itself.
    pub(crate) fn signature(&self) -> String {
        self.requester.as_ref().map_or_else(|| self.name.to_string(), |by| format!("{}@{}", by.user, self.name))
    }

    pub(crate) const fn sealer(&self) -> Sealer<'_> {
        Sealer { values: &self.values, me: self.me, own: &self.key }
    }

    /// Returns the manager record of a node.
    pub(crate) fn record(&self, node: &Entity) -> Option<ManagerRecord> {
        record_by_id(&self.values, &self.values.id(node))
    }

    /// Returns the minimum fencing token for this node, given the other nodes that have had its name. Devices remember
    /// tokens by name.
    pub(crate) fn token_floor(&self, name: &Entity, id: &Entity) -> Option<FencingToken> {
        let last = self.values.last_holder(name);
        let record = record_by_id(&self.values, &last);
        let was_used = record.is_some() || self.values.id(name) != last || last != *name;
        if last == *id || !was_used || !matches!(name, Entity::Node(_)) {
            return None;
        }
        let token = record.map(|record| record.token).unwrap_or_default();
        // The record of its latest claim may still be on its way.
        Some(FencingToken {
            term: token.term.saturating_add(1),
            ..token.max(FencingToken::new(self.roster.version, 0))
        })
    }
}

fn lacks_extras() -> Refusal {
    Refusal::bug("the snapshot of a plain write was used for another command")
}

/// Returns the label of a change and the command that undoes it; `None` if it cannot be undone. If it changes several
/// nodes or groups, a note tells the user.
fn undo_of(puts: &[Put], change: &str, notes: &mut Notes) -> Option<(String, String)> {
    let is_undoable = |put: &&Put| {
        put.entity != Entity::Settings && (&*put.attribute == PRESENT || !schema::is_internal(&put.attribute))
    };
    let mut touched = puts.iter().filter(is_undoable).map(|put| &put.entity);
    let first = touched.next()?;
    let mut renames = puts.iter().filter(|put| &*put.attribute == RENAMED_FROM && put.value.is_some());
    let renamed = match (renames.next(), renames.next()) {
        (Some(only), None) => Some(as_typed(&only.entity)),
        _ => None,
    };
    if touched.any(|other| other != first) {
        notes.push(match &renamed {
            Some(name) => undo_note(change).with_command(format!("collective attrib undo {name} --change {change}")),
            None => undo_note(change),
        });
    }
    let named = renamed.map(|name| name + " ").unwrap_or_default();
    Some((change.to_owned(), format!("collective attrib undo {named}--change {change}")))
}

/// Returns whether a request writes secrets.
fn sets_secrets(request: &Request) -> bool {
    if let Some(ImportParsed { inventory, .. }) = request.parsed_import() {
        return inventory.assignments.values().flatten().any(|(attribute, _)| schema::is_sealed(attribute.as_str()));
    }
    request.assignments().iter().any(|text| sets_secret(text))
}
