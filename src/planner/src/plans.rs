//! Plans write requests: all changes are computed and validated before anything is stored.

use std::collections::BTreeSet;

use collective_api::Right::Edit;
use collective_api::change_line::{self, ChangeLine};
use collective_api::internal::Internal;
use collective_api::{
    ErrorCode, Note, Notes, Question, Refusal, Request, Response, StateChange, Target, Wait, call, internal, settle,
};
use collective_db::internal_keys::{ADDRESSES_SINCE, PRIVATE_FILES};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::plan::Draft;
use collective_nodes::attributes::{self, Assignment, Owner, PRESENT, Source};
use collective_nodes::schema::{self, MANAGER};
use collective_nodes::secrets;
use collective_types::count::count;
use collective_types::manager_record::ManagerRecord;
use collective_types::name::{AttributeName, GroupName, NodeName};

use crate::attributes::advice::{note_on_profile, notes_on_change, notes_on_expressions, notes_on_letter_case};
use crate::attributes::credentials::Replay;
use crate::attributes::exclusions::{check_write, notes_on_dynamic_groups};
use crate::attributes::names::{note_on_case, note_on_dashes, owners_of, refuse_shared_name, spelt_names};
use crate::attributes::overridden::notes_on_overrides;
use crate::attributes::plain_secrets::question_on_plain_secrets;
use crate::attributes::replacement::note_on_replacement;
use crate::attributes::restore::called;
use crate::audit_text::AuditTarget;
use crate::deployment as boot;
use crate::lookups::{owners, place, some_of};
use crate::placement::manager_records::put_record;
use crate::planner::{Planner, footprint};
use crate::refusals::{member_named, refuse_attribute};
use crate::requests::{Audit, Authorize, Handler, Write, with_handler};
use crate::rights::needs::User;
use crate::rights::review::{Compared, ReviewContext, review};

/// What a request would write.
#[derive(Debug, Default)]
pub(crate) struct PlannedWrite {
    pub(crate) puts: Vec<Put>,
    /// What is stored instead, if `puts` only shows the effect: a rename is one put, but moves all values to a new
    /// name.
    pub(crate) stored_as: Option<Vec<Put>>,
    /// The present values of the nodes and groups that it writes to, if an interrupted removal of those may still
    /// arrive.
    pub(crate) redefined: Vec<Put>,
    /// The requested values that are set already.
    pub(crate) unchanged: Vec<Put>,
    /// Internal values that are written with it. They need no right, and are no change to report.
    pub(crate) bookkeeping: Vec<Put>,
    /// Internal values that are stored even if the command reports that nothing has changed.
    pub(crate) unreported: Vec<Put>,
    pub(crate) message: String,
    pub(crate) notes: Notes,
    /// What the user must accept first.
    pub(crate) questions: Vec<Question>,
    /// What its preview lists, beside the attributes that change.
    pub(crate) changes: Vec<String>,
    /// The response to send in place of the message.
    pub(crate) output: Option<Box<Response>>,
    /// The new states of nodes, which are announced once the write is confirmed.
    pub(crate) events: Vec<(NodeName, StateChange)>,
    pub(crate) wait: Wait,
    pub(crate) dry_run: bool,
    /// Whether the write only overrules writes that may still arrive, and so is not reported as a change.
    pub(crate) is_precaution: bool,
    /// Whether the write is an undo.
    pub(crate) is_undo: bool,
    /// Whether its values come from the history or a backup.
    pub(crate) is_from_past: bool,
    /// Whether its values come from a file or the history, so that the user may not know what they replace.
    pub(crate) is_replay: bool,
    /// What its review has compared with the other nodes.
    pub(crate) compared: Compared,
}

impl PlannedWrite {
    /// Returns the puts that are stored.
    pub(crate) fn stored(&self) -> &[Put] {
        self.stored_as.as_ref().unwrap_or(&self.puts)
    }
}

/// Where the values of a write come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueSource {
    Typed,
    /// An imported file.
    File,
    /// The history or a backup.
    Past,
}

impl Authorize for call::SetAttributes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_set(user, &self.target, &self.assignments)
    }
}

impl Audit for call::SetAttributes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::owner(&self.target).assignments(&self.assignments).arguments(cleared(&self.clear))
    }
}

impl Write for call::SetAttributes {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let plan = planner.plan_set(&self.target, &self.assignments, &self.clear, dry_run)?;
        Ok(PlannedWrite { wait: self.wait, ..plan })
    }
}

impl Authorize for call::SetAttributesIf {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        may_set(user, &self.target, &self.assignments)
    }
}

impl Audit for call::SetAttributesIf {
    fn audit_target(&self) -> AuditTarget {
        let target = AuditTarget::owner(&self.target).assignments(&self.assignments);
        target.arguments(cleared(&self.clear)).conditions(&self.conditions)
    }
}

impl Write for call::SetAttributesIf {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let mut plan = planner.plan_set(&self.target, &self.assignments, &self.clear, dry_run)?;
        plan.notes.extend(planner.check_conditions(&self.target, &self.conditions)?);
        Ok(PlannedWrite { wait: self.wait, ..plan })
    }
}

impl Authorize for call::DefineNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::DefineNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).assignments(&self.assignments)
    }
}

impl Write for call::DefineNodes {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_define(&self.nodes, &self.assignments, true)
    }
}

impl Authorize for call::DefineGroups {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.may_define(&self.assignments)
    }
}

impl Audit for call::DefineGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.groups).assignments(&self.assignments)
    }
}

impl Write for call::DefineGroups {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        planner.plan_define(&self.groups, &self.assignments, false)
    }
}

impl Authorize for call::Move {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Edit, "move", &self.nodes)
    }
}

impl Audit for call::Move {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument(format!("to {}", self.to))
    }
}

impl Write for call::Move {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let Self { nodes, to, .. } = self;
        let target = member_named(&planner.roster, to)?;
        let owners = planner.select_nodes(nodes)?.owners();
        for entity in owners.iter().map(place) {
            if let Entity::Node(node) = entity
                && let Some(site) = planner.site_of(&node).filter(|site| !site.members.contains(&target))
            {
                let message = format!("{node} belongs to site {}, but {to} does not", site.name);
                return Err(Refusal::new(ErrorCode::BadData, message, "list the sites: collective site list"));
            }
        }
        let assignment =
            Assignment::Set { attribute: AttributeName::new(MANAGER).expect("a valid name"), value: to.to_string() };
        let will = if dry_run { "would" } else { "to" };
        let mut plan = planner.plan_of(
            attributes::plan(&planner.values, &owners, std::slice::from_ref(&assignment))
                .map_err(|error| refuse_attribute(&error))?,
            format!("{} {will} be managed by {to}", count(owners.len(), "node")),
        )?;
        plan.unchanged = planner.unchanged_values(&owners, &[assignment], &plan.puts);
        Ok(plan)
    }
}

impl Authorize for call::RemoveNodes {
    fn authorize(&self, user: &User<'_>) -> Result<(), Refusal> {
        user.on(Edit, "remove", &self.nodes)
    }
}

impl Audit for call::RemoveNodes {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes)
    }
}

impl Write for call::RemoveNodes {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let nodes = &self.nodes;

        let meant = planner.select_nodes(nodes)?;
        planner.refuse_rebooting(&meant.nodes)?;
        let owners = meant.owners();
        planner.memory.spend(footprint::of_removal(&planner.values, &owners))?;
        let changes = attributes::plan_remove(&planner.values, &owners).map_err(|error| refuse_attribute(&error))?;
        let mut plan = planner.plan_of(changes, outcome_of(&count(owners.len(), "node"), "removed", dry_run))?;
        plan.questions.extend(planner.question_on_groups(&meant).or_else(|| planner.question_on_size(nodes, &meant)));
        plan.puts.extend(meant.nodes.iter().filter_map(|node| planner.mark_as_gone(node)));
        plan.bookkeeping.extend(planner.remember_credentials(&plan.puts));
        plan.notes.extend(planner.notes_on_ended(&meant.nodes));
        Ok(plan)
    }
}

impl Audit for call::RemoveGroups {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.groups)
    }
}

impl Write for call::RemoveGroups {
    fn plan(&self, planner: &Planner, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let groups = &self.groups;

        let owners = owners_of(&spelt_names(groups)?, GroupName::new, Owner::Group)?;
        let changes = attributes::plan_remove(&planner.values, &owners).map_err(|error| refuse_attribute(&error))?;
        let mut plan = planner.plan_of(changes, outcome_of(&count(owners.len(), "group"), "removed", dry_run))?;
        plan.questions.extend(planner.question_on_losses(groups, &owners));
        Ok(PlannedWrite { bookkeeping: planner.remember_credentials(&plan.puts), ..plan })
    }
}

impl Planner {
    /// Plans what a request would write.
    pub(crate) fn plan(&self, request: Request) -> Result<PlannedWrite, Refusal> {
        if let Request::Internal(Internal::ImportParsed(internal::ImportParsed { inventory, dry_run })) = request {
            return self.plan_import(*inventory, dry_run);
        }
        let dry_run = request.is_dry_run();
        let request = request.previewed();
        let values = with_handler(request, |handler| match handler {
            Handler::Write(write) => write.plan(self, dry_run),
            // Only a preview can bring another kind of request here.
            _ => Err(request.refuse_preview()),
        })?;

        let mut plan = PlannedWrite { dry_run, ..values };
        if plan.stored_as.is_some() || matches!(request, Request::RemoveGroups { .. }) {
            plan.notes.extend(self.notes_on_rights(&plan.puts));
        }
        if self.is_undo() {
            self.keep_credentials(&mut plan, Replay::Undo)?;
        } else {
            self.carry_over_rotations(&mut plan);
            self.check_typed(request, &mut plan)?;
        }
        self.complete(&mut plan, if self.is_undo() { ValueSource::Past } else { ValueSource::Typed })?;
        self.with_secrets(plan)
    }

    /// Adds the notes and questions about the likely mistakes in a typed write.
    fn check_typed(&self, request: &Request, plan: &mut PlannedWrite) -> Result<(), Refusal> {
        let assignments = parse_all(request.assignments())?;
        // This also stops a dry run, whose response would contain the value.
        settle(&self.answers(), question_on_plain_secrets(&assignments))?;
        plan.notes.extend(notes_on_letter_case(&self.values, &assignments));
        check_write(&self.values, request, &assignments, plan)
    }

    /// Adjusts the values that Collective maintains itself: the states of deployments, the placement of waiting nodes,
    /// and the numbers of nodes.
    pub(crate) fn complete(&self, plan: &mut PlannedWrite, source: ValueSource) -> Result<(), Refusal> {
        plan.is_from_past = source == ValueSource::Past;
        // A rename moves all values as they are.
        if plan.stored_as.is_none() {
            plan.bookkeeping.extend(boot::removed_nodes::carry_over(self.boot_data(), &plan.puts, plan.is_from_past));
        }
        if plan.is_from_past {
            let nodes = boot::keep_deployments(self.boot_data(), &mut plan.puts);
            if !nodes.is_empty() {
                plan.notes.push(
                    Note::caution(format!("the deployment of {} was not restarted; to start it", some_of(&nodes)))
                        .with_command("collective deploy"),
                );
            }
        }
        self.keep_nodes_waiting(plan, source)?;
        self.number_nodes(plan, source)
    }

    /// Returns the context of a review that checks no rights and compares no passwords.
    pub(crate) fn review_context(&self) -> ReviewContext<'_> {
        ReviewContext {
            person: None,
            roster: &self.roster,
            now: self.now,
            is_undo: false,
            is_from_past: false,
            replay_keys: None,
            discovered: &self.discovered,
            addresses: &self.addresses,
            member_addresses: &self.member_addresses,
        }
    }

    /// Authorizes the effect of a plan, and adds the warnings and the internal values that follow from it.
    pub(crate) fn review(&self, plan: &mut PlannedWrite) -> Result<(), Refusal> {
        // The right to deploy covers the values that record a deployment.
        if boot::is_deployment_write(&plan.puts) {
            return Ok(());
        }
        let person = self.person();
        let keyring = plan.is_replay.then(|| self.sealer().keyring());
        let context = ReviewContext {
            person,
            is_undo: plan.is_undo,
            is_from_past: plan.is_from_past,
            replay_keys: keyring.as_ref(),
            ..self.review_context()
        };
        let review = review(&self.values, &plan.puts, context)?;
        plan.notes.extend(review.warnings);
        plan.notes.extend(notes_on_dynamic_groups(&self.values, &plan.puts));
        if let Some(stored) = &mut plan.stored_as {
            // A rename stores none of `puts`, but may change which private files its node gets, and must keep its addresses.
            let renamed: BTreeSet<_> = stored.iter().map(|put| put.entity.clone()).collect();
            let is_stored = |put: &&Put| {
                matches!(&*put.attribute, PRIVATE_FILES | ADDRESSES_SINCE) && renamed.contains(&put.entity)
            };
            stored.extend(review.puts.iter().filter(is_stored).cloned());
        }
        plan.puts.extend(review.puts);
        plan.compared = review.compared;
        plan.puts.append(&mut plan.bookkeeping);
        Ok(())
    }

    /// Seals the secrets of a plan. A dry run keeps only those that would change.
    fn with_secrets(&self, mut plan: PlannedWrite) -> Result<PlannedWrite, Refusal> {
        if self.sealer().seal_plan(&mut plan.puts, plan.dry_run)? > 0 {
            let message = "a secret was encrypted by another collective, whose key is not available";
            return Err(Refusal::new(
                ErrorCode::BadData,
                message,
                "nothing was changed; set the secret to its clear-text value",
            ));
        }
        if plan.dry_run {
            let is_new = |put: &Put| self.values.get(&put.entity, &put.attribute) != put.value.as_deref();
            plan.puts.retain(|put| !schema::is_sealed(&put.attribute) || is_new(put));
        }
        Ok(plan)
    }

    pub(crate) fn plan_set(
        &self,
        target: &Target,
        assignments: &[String],
        clear: &[String],
        dry_run: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let mut question = None;
        let owners = match target {
            Target::Nodes(expression) => {
                let meant = self.select_nodes(expression)?;
                question = self.question_on_size(expression, &meant);
                meant.owners()
            }
            Target::Group(_) => owners(&self.values, target)?,
        };
        let mut parsed = parse_all(assignments)?;
        for name in clear {
            parsed.push(attributes::parse_clear(name).map_err(|error| refuse_attribute(&error))?);
        }
        let stored = &self.values;
        self.memory.spend(footprint::of_assignments(stored, &owners, &parsed))?;
        let changes = self.draft().plan(&owners, &parsed).map_err(|error| refuse_attribute(&error))?;
        let what = match target {
            Target::Group(group) => format!("group {group}"),
            Target::Nodes(_) => count(owners.len(), "node"),
        };
        let mut notes = notes_on_overrides(stored, &owners, &parsed, &changes);
        notes.extend(notes_on_expressions(stored, &owners, &parsed, &changes));
        let only_removes = parsed.iter().all(|it| matches!(it, Assignment::Clear { .. } | Assignment::Remove { .. }));
        let outcome = if only_removes && changes.is_empty() { "unchanged" } else { "set" };
        let mut plan = self.plan_of(changes, outcome_of(&what, outcome, dry_run))?;
        plan.questions.extend(question);
        plan.notes.extend(notes);
        // The assignments of an undo were not typed, so they contain no mistakes to point out. `keep_credentials`
        // protects the authorities from it.
        if !self.is_undo() {
            self.guard_authorities(&mut plan);
            plan.notes.extend(note_on_replacement(stored, &plan.puts));
            plan.notes.extend(notes_on_change(stored, target, &owners, &parsed));
            plan.notes.extend(note_on_profile(self.boot_data(), &parsed));
        }
        Ok(PlannedWrite { unchanged: self.unchanged_values(&owners, &parsed, &plan.puts), ..plan })
    }

    pub(crate) fn plan_define(
        &self,
        names: &str,
        assignments: &[String],
        nodes: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let spelt = spelt_names(names)?;
        let owners = if nodes {
            owners_of(&spelt, NodeName::new, Owner::Node)
        } else {
            owners_of(&spelt, GroupName::new, Owner::Group)
        }?;
        let stored = &self.values;
        owners.iter().try_for_each(|owner| refuse_shared_name(stored, owner))?;
        let assignments = parse_all(assignments)?;
        self.memory.spend(footprint::of_assignments(stored, &owners, &assignments))?;
        let changes = self.draft().plan_define(&owners, &assignments).map_err(|error| refuse_attribute(&error))?;
        let what = count(owners.len(), if nodes { "node" } else { "group" });
        let mut notes = notes_on_overrides(stored, &owners, &assignments, &changes);
        notes.extend(notes_on_expressions(stored, &owners, &assignments, &changes));
        let mut plan = self.plan_of(changes, format!("{what} defined"))?;
        plan.notes.extend(notes);
        plan.notes.extend(note_on_profile(self.boot_data(), &assignments));
        plan.notes.extend(note_on_dashes(names, &spelt));
        plan.notes.extend(note_on_case(stored, &owners));
        Ok(plan)
    }

    /// Starts the changes of a request that names its values. An undo may name any that were once stored.
    fn draft(&self) -> Draft<'_, Values> {
        Draft::new(&self.values).restoring(self.is_undo())
    }

    /// Makes a plan from attribute changes.
    pub(crate) fn plan_of(&self, changes: Vec<attributes::Change>, message: String) -> Result<PlannedWrite, Refusal> {
        let (puts, notes) = self.puts_of(changes)?;
        Ok(PlannedWrite { puts, message, notes, ..PlannedWrite::default() })
    }

    /// Converts attribute changes to puts. Also returns notes on what is unusual about them.
    pub(crate) fn puts_of(&self, changes: Vec<attributes::Change>) -> Result<(Vec<Put>, Notes), Refusal> {
        let mut notes = Notes::new();
        if changes.iter().any(|(_, attribute, _)| [MANAGER, schema::CANDIDATES].contains(&&**attribute)) {
            let members = self.roster.members().map(|member| member.name.clone()).collect();
            notes.extend(attributes::check_managers(&changes, &members).map_err(|error| refuse_attribute(&error))?);
        }
        notes.extend(attributes::unusual_values(&changes));
        let mut puts: Vec<_> = changes
            .into_iter()
            .map(|(owner, attribute, value)| Put { entity: place(&owner), attribute, value })
            .collect();
        self.clear_old_attributes(&mut puts);
        self.show_everything(&mut puts);
        self.mark_groups(&mut puts);
        self.empty_new_groups(&mut puts);
        notes.extend(boot::disarm_withdrawn(self.boot_data(), &mut puts));
        Ok((puts, notes))
    }

    /// Clears what is left of removed nodes and groups that are defined again.
    fn clear_old_attributes(&self, puts: &mut Vec<Put>) {
        let mut more = Vec::new();
        for new in puts.iter().filter(|put| &*put.attribute == PRESENT && put.value.is_some()).map(|put| &put.entity) {
            let left = self.values.stored_attributes(new);
            more.extend(left.map(|(attribute, _)| Put::new(new.clone(), attribute, None)));
            // Fencing tokens must rise for the new machine of that name too, but nobody has managed it yet.
            let token = self.token_floor(new, &self.values.id(new)).max(self.record(new).map(|record| record.token));
            more.extend(token.map(|token| put_record(new, &ManagerRecord::of_nobody(token))));
        }
        if !more.is_empty() {
            let set: BTreeSet<_> = puts.iter().map(|put| (&put.entity, &put.attribute)).collect();
            more.retain(|put| !set.contains(&(&put.entity, &put.attribute)));
            puts.append(&mut more);
        }
    }

    /// Returns the values that the assignments name and that none of the puts changes.
    pub(crate) fn unchanged_values(&self, owners: &[Owner], assignments: &[Assignment], puts: &[Put]) -> Vec<Put> {
        let names = assignments.iter().map(Assignment::attribute);
        let names: Vec<_> = names.filter(|name| !schema::is_pattern(name) && *name != attributes::NODES).collect();
        let changed: BTreeSet<_> = puts.iter().map(|put| (&put.entity, &*put.attribute)).collect();
        let mut unchanged = Vec::new();
        for entity in owners.iter().map(place).filter(|entity| self.values.entity(entity).is_some()) {
            for name in names.iter().filter(|name| !changed.contains(&(&entity, **name))) {
                let value = self.values.get(&entity, name).map(str::to_owned);
                unchanged.push(Put { entity: entity.clone(), attribute: (*name).into(), value });
            }
        }
        unchanged
    }

    /// Marks the group `everything` as present. It needs no definition, but only present groups are shown.
    pub(crate) fn show_everything(&self, puts: &mut Vec<Put>) {
        let Ok(everything) = GroupName::new(attributes::EVERYTHING) else { return };
        let entity = Entity::Group(everything.clone());
        if puts.iter().any(|put| put.entity == entity) && !Source::group_exists(&self.values, &everything) {
            puts.push(Put { entity, attribute: PRESENT.into(), value: Some("1".into()) });
        }
    }
}

/// Describes what was done, or what a dry run would do.
fn outcome_of(what: &str, done: &str, dry_run: bool) -> String {
    if dry_run { format!("{what} would be {done}") } else { format!("{what} {done}") }
}

pub(crate) fn parse_all(assignments: &[String]) -> Result<Vec<Assignment>, Refusal> {
    assignments
        .iter()
        .map(|text| attributes::parse_assignment(text).map_err(|error| refuse_attribute(&error)))
        .collect()
}

/// Describes in one line what a put changes; none for internal attributes.
pub(crate) fn describe(put: &Put) -> Option<String> {
    use change_line::Change::{Assigned, Cleared, Created, Removed, Set};

    let Put { entity, attribute, value } = put;
    if let Some(setting) = called(attribute)
        && *entity == Entity::Settings
    {
        return Some(ChangeLine { subject: &setting, change: if value.is_some() { Set } else { Removed } }.to_string());
    }
    let shown;
    let change = match (&**attribute, value) {
        (PRESENT, Some(_)) => Created,
        (PRESENT, None) => Removed,
        (name, _) if name.starts_with('!') => return None,
        (name, Some(value)) => {
            shown = secrets::shown(name, value).replace('\n', "\\n");
            Assigned(name, &shown)
        }
        (name, None) => Cleared(name),
    };
    Some(ChangeLine { subject: &entity.to_string(), change }.to_string())
}

fn may_set(user: &User<'_>, target: &Target, assignments: &[String]) -> Result<(), Refusal> {
    match target {
        Target::Nodes(nodes) => user.on(Edit, "change", nodes)?,
        // The review checks the nodes that inherit the values.
        Target::Group(_) => user.somewhere(Edit, "change groups")?,
    }
    user.may_assign(assignments)
}

fn cleared(names: &[String]) -> impl Iterator<Item = String> {
    names.iter().map(|name| format!("--clear {}", schema::canonical(name)))
}
