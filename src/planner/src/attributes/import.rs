//! Plans an inventory import. It is validated as a whole before any of it is written.

mod access;
mod computed;
pub(crate) mod differences;
mod logins;
mod members;
mod removals;
pub(crate) mod renames;
mod scope;

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::shell_word;
use collective_api::{ErrorCode, ImportReport, Note, Notes, Refusal, Right};
use collective_db::{Entity, Put};
use collective_import::{HidingValues, Inventory, PruneContext, Replace};
use collective_nodes::attributes::{EVERYTHING, Owner, PRESENT, Source, effective};
use collective_nodes::schema::{self, INDEX, MANAGER};
use collective_nodes::{noderange, secrets};
use collective_types::count::{count, tally};
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::{AttributeName, GroupName, MemberName, NodeName};

use crate::attributes::boot_columns::notes_on_boot_columns;
use crate::attributes::credentials::Replay;
use crate::attributes::import_candidates::ForeignCandidates;
use crate::attributes::observed::{is_observed, numbers_nodes};
use crate::deployment::{PROFILE, value_of};
use crate::lookups::{fold, some_of};
use crate::placement::eligibility::RosterPlacement;
use crate::placement::manager_records::put_record;
use crate::planner::Planner;
use crate::plans::{PlannedWrite, ValueSource, describe};
use crate::refusals::refuse_attribute;
use crate::rights::needs::has_right;

/// The number of nodes that are planned at a time. The inventory shrinks as the plan grows.
const PART_NODES: usize = 200;

/// Maximum number of nodes and groups that one note names.
const OWNERS_LISTED_MAX: usize = 5;

/// The maximum number of changed values that a response lists, and of the characters that it shows of each.
const CHANGED_LISTED_MAX: usize = 10;
const VALUE_SHOWN_MAX: usize = 60;

/// The effect of an import on existing nodes and groups.
#[derive(Debug, Default)]
struct Changed {
    /// The first values that replace others: `n10 id.serial NEWBOARD -> J3001`.
    listed: Vec<String>,
    replaced: usize,
    /// For each attribute, the number of changed values that are not listed.
    unlisted: BTreeMap<String, usize>,
    added: usize,
}

impl Changed {
    /// Counts what these puts change. A value of a node also replaces one that it inherits.
    fn add(&mut self, puts: &[Put], stored: &impl Source) {
        for put in puts.iter().filter(|put| !schema::is_internal(&put.attribute)) {
            let (name, old) = match &put.entity {
                Entity::Node(node) if stored.node_exists(node) => {
                    let inherited = || effective(stored, node, &put.attribute).map(|found| found.value);
                    (node.to_string(), stored.node_attribute(node, &put.attribute).or_else(inherited))
                }
                Entity::Group(group) if stored.group_exists(group) => {
                    (format!("group {group}"), stored.group_attribute(group, &put.attribute))
                }
                _ => continue,
            };
            let new = put.value.as_deref().unwrap_or_default();
            let Some(old) = old.filter(|old| *old != new) else {
                self.added += 1;
                continue;
            };
            self.replaced += 1;
            let shown = |value: &str| match secrets::shown(&put.attribute, value) {
                "" => "(nothing)".to_owned(),
                value if value.chars().count() <= VALUE_SHOWN_MAX => value.to_owned(),
                value => value.chars().take(VALUE_SHOWN_MAX).chain("...".chars()).collect(),
            };
            if self.listed.len() < CHANGED_LISTED_MAX {
                self.listed.push(format!("{name} {} {} -> {}", put.attribute, shown(old), shown(new)));
            } else {
                *self.unlisted.entry(put.attribute.to_string()).or_default() += 1;
            }
        }
    }

    /// Returns the lines for the answer.
    fn notes(self, dry_run: bool) -> Vec<String> {
        let (changed, added) = if dry_run { ("would change", "would be added") } else { ("changed", "added") };
        let mut notes = Vec::new();
        if self.added > 0 {
            notes.push(format!("{} {added} to existing nodes and groups", count(self.added, "value")));
        }
        match &self.listed[..] {
            [] => {}
            [one] => notes.push(format!("1 value {changed}: {one}")),
            listed => {
                notes.push(format!("{} values {changed}:", self.replaced));
                notes.extend(listed.iter().map(|line| format!("  {line}")));
                if !self.unlisted.is_empty() {
                    notes.push(format!("  and {} more: {}", self.replaced - listed.len(), tally(self.unlisted)));
                    if !dry_run {
                        notes.push("  to list all previous values, add --dry-run to the undo command".to_owned());
                    }
                }
            }
        }
        notes
    }
}

/// The entries that an import skips.
#[derive(Debug, Default)]
struct Skipped {
    /// Unknown managers and unreadable candidates, with the nodes and groups that have each.
    managers: BTreeMap<(AttributeName, String), Vec<String>>,
    /// Dynamic groups, to which no node can be added.
    dynamic_groups: BTreeSet<GroupName>,
    /// Groups that exist and keep their attributes, although the inventory has others.
    kept_groups: BTreeSet<GroupName>,
    /// How many secrets are encrypted with a key that this member does not have.
    foreign_secrets: usize,
}

impl Skipped {
    /// Returns the notes, and adds those about invalid values to `dropped`.
    fn notes(self, dropped: &mut Vec<String>) -> Notes {
        let dynamic = |group| format!("no node is added to the group {group}: it is defined by a noderange");
        let mut notes: Notes = self.dynamic_groups.into_iter().map(dynamic).collect();
        if !self.kept_groups.is_empty() {
            let groups: Vec<_> = self.kept_groups.iter().map(GroupName::as_str).collect();
            notes.push(format!("existing groups are left unchanged: {}", groups.join(", ")));
        }
        if self.foreign_secrets > 0 {
            let secrets = count(self.foreign_secrets, "secret");
            notes.push(format!("{secrets} skipped: encrypted with a key that this collective lacks"));
        }
        for ((attribute, value), owners) in self.managers {
            let why = if attribute.as_str() == MANAGER { "there is no such member" } else { "it cannot be parsed" };
            let more = owners.len().saturating_sub(OWNERS_LISTED_MAX);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            let owners = owners[..owners.len().min(OWNERS_LISTED_MAX)].join(", ");
            let note = format!("{attribute}={value}: skipped for {owners}{more}: {why}");
            // The manager may be a server of another collective, which is no mistake in the file.
            if attribute.as_str() == MANAGER {
                notes.push(Note::warning(note));
            } else {
                dropped.push(note.clone());
                notes.push(note);
            }
        }
        notes
    }
}

impl Planner {
    /// Plans and reviews the import of a user's file, with its renames and removals.
    pub(crate) fn plan_file(
        &self,
        mut inventory: Inventory,
        dry_run: bool,
    ) -> Result<(PlannedWrite, ImportReport), Refusal> {
        // Even a comparison would confirm a guessed secret.
        let is_check = dry_run && inventory.is_check;
        if is_check && !self.has_right(&Right::Secrets) {
            inventory.leave_secrets();
        }

        // These depend on all nodes of the file, so they precede any step that leaves some out.
        let earlier = self.earlier_scope(&inventory);
        let covered = self.find_covered(&inventory, &earlier)?;
        let renames = self.take_renames(&mut inventory, &covered.missing)?;
        let mut report = ImportReport { renames, ..ImportReport::default() };
        inventory.name_candidates(&self.member_names());
        self.check_members(&mut inventory)?;
        let question = self.decide_removal(&mut inventory, &covered, &mut report, dry_run)?;
        let scope = self.record_scope(&inventory, &earlier, &report.removed_nodes);
        inventory.scope.extend(earlier);

        let pruned = self.owners_to_prune(&inventory, &covered);
        let mut plan = self.plan_inventory(&mut inventory, pruned.as_ref(), dry_run)?;
        plan.message = outcome(&plan, &report);
        self.add_removal(&report, &mut plan)?;
        plan.questions.extend(question);
        plan.questions.extend(self.question_on_renames(&report.renames, &plan.puts));
        if plan.puts.is_empty() {
            plan.unreported.extend(scope);
        } else {
            plan.bookkeeping.extend(scope);
        }

        // Other tools keep such expressions for nodes that never use them, so their files are checked only on request.
        if inventory.strict || inventory.is_complete() {
            inventory.dropped.extend(computed::check_computed(&self.values, &plan.puts, inventory.strict)?);
        }
        report.dropped = inventory.dropped;
        report.secrets_not_compared = inventory.secrets_not_compared;
        if is_check {
            self.finish_check(&mut plan, &mut report)?;
        } else {
            self.check_and_review(&mut plan, false, false)?;
        }
        self.check_logins_stay(&plan.puts, &report)?;
        Ok((plan, report))
    }

    /// Plans a restore or an undo.
    pub(crate) fn plan_import(&self, mut inventory: Inventory, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        if !inventory.is_undo() {
            inventory.note_doubles(&self.values, &inventory.renames(&self.values));
        }
        inventory.name_candidates(&self.member_names());
        self.plan_inventory(&mut inventory, None, dry_run)
    }

    /// Returns a report if a restore has secrets that this member cannot decrypt.
    pub(crate) fn report_missing_keys(&self, inventory: &Inventory) -> Option<Box<ImportReport>> {
        if inventory.is_undo() {
            return None;
        }
        let values = inventory.assignments.values().flatten();
        let sealed = values.filter(|(attribute, _)| schema::is_sealed(attribute.as_str()));
        let used: BTreeSet<_> = sealed.filter_map(|(_, value)| secrets::sealed_with(value)).collect();

        let keys = self.sealer().keyring();
        let missing_keys: BTreeSet<_> =
            used.iter().filter(|id| keys.get(id).is_none()).map(ToString::to_string).collect();
        (!missing_keys.is_empty()).then(|| Box::new(ImportReport { missing_keys, ..ImportReport::default() }))
    }

    /// Plans the definitions and values of an inventory. If `pruned` is given, only those nodes and groups lose values.
    fn plan_inventory(
        &self,
        inventory: &mut Inventory,
        pruned: Option<&BTreeSet<Owner>>,
        dry_run: bool,
    ) -> Result<PlannedWrite, Refusal> {
        let members = self.member_names();
        self.leave_unreachable(inventory);
        let all = self.count_imported(inventory);
        let mut plan = self.begin_import(inventory, &all, dry_run);

        let foreign_candidates = ForeignCandidates::take_from(inventory, &members);
        plan.notes.extend(self.prune_values(inventory, pruned));
        let mut skipped =
            Skipped { dynamic_groups: inventory.leave_dynamic_groups(&self.values), ..Skipped::default() };
        if inventory.is_file() {
            inventory.leave_unchanged(&self.values);
            plan.notes.extend(self.leave_observed(inventory));
        }
        skipped.managers = inventory.remove_unknown_managers(&members);
        self.plan_parts(inventory, &mut plan, &mut skipped)?;

        let (source, replay) = match (inventory.is_file(), inventory.is_undo()) {
            (true, _) => (ValueSource::File, Replay::Import),
            (_, true) => (ValueSource::Past, Replay::Undo),
            _ => (ValueSource::Past, Replay::Restore),
        };
        self.keep_credentials(&mut plan, replay)?;
        self.complete(&mut plan, source)?;

        if !changes_values(&plan) {
            let would = if dry_run { "nothing would change" } else { "nothing changed" };
            plan.message = format!("{would}: {all} are unchanged");
        }
        plan.notes.extend(skipped.notes(&mut inventory.dropped));
        plan.notes.extend(foreign_candidates.notes(&self.values, &plan.puts));
        // An undo builds its own message.
        if !inventory.is_undo() {
            let mut changed = Changed::default();
            changed.add(&plan.puts, &self.values);
            plan.notes.extend(changed.notes(dry_run));
        }
        Ok(plan)
    }

    fn member_names(&self) -> BTreeSet<MemberName> {
        self.roster.members().map(|member| member.name.clone()).collect()
    }

    /// Returns whether the user has a right for all nodes.
    fn has_right(&self, right: &Right) -> bool {
        self.person().is_none_or(|person| has_right(&self.values, person, right))
    }

    /// Removes the nodes that cannot be written because of a partition, if the user has asked for that.
    fn leave_unreachable(&self, inventory: &mut Inventory) {
        if !inventory.skip_unreachable {
            return;
        }
        let skipped: BTreeSet<_> = inventory.named_nodes().filter(|node| self.is_unreachable(node)).cloned().collect();
        if !skipped.is_empty() {
            inventory.leave_nodes(&skipped);
            let names = list_all(&Vec::from_iter(skipped));
            inventory.warnings.push(Note::caution(format!("left out because of a partition: {names}")));
        }
    }

    /// Counts the nodes and groups of an inventory, as in `2 nodes and 1 group`.
    fn count_imported(&self, inventory: &Inventory) -> String {
        let is_imported = |group: &&GroupName| {
            group.as_str() != EVERYTHING && (inventory.replace != Replace::Nodes || !self.values.group_exists(group))
        };
        let groups = inventory.groups.iter().filter(is_imported).count();
        format!("{} and {}", count(inventory.nodes.len(), "node"), count(groups, "group"))
    }

    /// Returns a plan with the message, the notes on the file, and the rights that the file grants. `all` counts the
    /// nodes and groups of the file.
    fn begin_import(&self, inventory: &mut Inventory, all: &str, dry_run: bool) -> PlannedWrite {
        let mut counts = all.to_owned();
        if inventory.new_only {
            let groups = inventory.groups.iter().filter(|group| !self.values.group_exists(group)).count();
            let left = inventory.leave_existing(&self.values);
            if left > 0 {
                inventory.warnings.push(format!("skipped because they already exist: {}", count(left, "node")));
            }
            counts = format!("{} and {}", count(inventory.nodes.len(), "node"), count(groups, "group"));
        }

        let is_restore = inventory.replace != Replace::Nothing;
        let (import, imported) = if is_restore { ("restore", "restored") } else { ("import", "imported") };
        let message = match &inventory.message {
            Some(message) if dry_run => format!("would undo: {message}"),
            Some(message) => message.clone(),
            None if dry_run => format!("would {import} {counts}"),
            None => format!("{counts} {imported}"),
        };
        let mut plan = PlannedWrite { message, dry_run, is_undo: inventory.is_undo(), ..PlannedWrite::default() };

        plan.notes = collective_import::reading_notes(inventory).into();
        // These notes help with the mapping of columns.
        if inventory.is_file() && !inventory.is_check && !inventory.is_complete() {
            plan.notes.extend(notes_on_boot_columns(inventory));
        }
        plan.notes.extend(inventory.skipped_note());
        plan.notes.append(&mut inventory.warnings);
        if inventory.secrets_not_compared > 0 {
            let secrets = count(inventory.secrets_not_compared, "secret");
            plan.notes
                .push(Note::warning(format!("{secrets} not compared, because that requires the right `secrets`")));
        }

        if self.has_right(&Right::All) {
            let (puts, notes) = self.plan_roles(&inventory.roles);
            plan.puts.extend(puts);
            plan.notes.extend(notes);
        } else if !inventory.roles.is_empty() {
            plan.notes.push("users and their roles are skipped: importing them requires the right `all`".to_owned());
        }
        plan.notes.extend(self.notes_on_namesakes(inventory));
        plan
    }

    /// Makes an inventory clear the values that it covers and lacks. For a check, it returns the warnings about those
    /// that stay and hide inherited ones.
    fn prune_values(&self, inventory: &mut Inventory, pruned: Option<&BTreeSet<Owner>>) -> Vec<Note> {
        if !inventory.regroup {
            return Vec::new();
        }
        let context = PruneContext {
            is_covered: &|owner| pruned.is_none_or(|pruned| pruned.contains(owner)),
            is_assigned: &|owner, attribute| self.is_assigned(owner, attribute),
            placement: &RosterPlacement::new(&self.roster, &self.values),
        };
        let hiding = inventory.clear_what_left(&self.values, &context);
        if inventory.is_check { warn_about_hiding(hiding) } else { Vec::new() }
    }

    /// Returns whether Collective itself has assigned a value.
    fn is_assigned(&self, owner: &Owner, attribute: &str) -> bool {
        match owner {
            Owner::Node(node) => is_observed(&self.values, node, attribute),
            Owner::Group(group) => group.as_str() == EVERYTHING && attribute == INDEX && numbers_nodes(&self.values),
        }
    }

    /// Removes the values that would overwrite observed ones. Returns a note if a node runs another profile.
    fn leave_observed(&self, inventory: &mut Inventory) -> Option<Note> {
        let mut other_profile = Vec::new();
        for (owner, values) in &mut inventory.assignments {
            let Owner::Node(node) = owner else { continue };
            for (name, value) in values.extract_if(.., |(name, _)| is_observed(&self.values, node, name.as_str())) {
                if name.as_str() == PROFILE && value != value_of(&self.values, node, PROFILE) {
                    other_profile.push(node.clone());
                }
            }
        }

        if other_profile.is_empty() {
            return None;
        }
        let nodes = some_of(&other_profile);
        Some(
            Note::notice(format!(
                "the file has another {PROFILE} for {nodes}, but a deployed node keeps its own; to change it"
            ))
            .with_command("collective deploy NODES PROFILE"),
        )
    }

    /// Moves the values of an inventory into a plan, a few nodes at a time.
    fn plan_parts(
        &self,
        inventory: &mut Inventory,
        plan: &mut PlannedWrite,
        skipped: &mut Skipped,
    ) -> Result<(), Refusal> {
        let groups = inventory.groups.clone();
        while let Some(part) = inventory.take_part(PART_NODES) {
            let puts = self.plan_part(part, &groups, plan, skipped)?;

            // The values are moved out of the inventory, so only the list itself needs more memory.
            if plan.puts.len() + puts.len() > plan.puts.capacity() {
                let more = puts.len() + plan.puts.len() / 8;
                self.memory.spend(more * size_of::<Put>())?;
                plan.puts.reserve_exact(more);
            }
            plan.puts.extend(puts);
        }
        Ok(())
    }

    /// Returns the puts of one part of an inventory. `groups` are those of the whole inventory.
    fn plan_part(
        &self,
        mut part: Inventory,
        groups: &BTreeSet<GroupName>,
        plan: &mut PlannedWrite,
        skipped: &mut Skipped,
    ) -> Result<Vec<Put>, Refusal> {
        let (stored, sealer) = (&self.values, self.sealer());
        skipped.kept_groups.extend(part.leave_existing_groups(stored));
        let keys = sealer.keyring();
        let changes =
            collective_import::changes(stored, &part, groups, &|attribute, sealed| keys.read(attribute, sealed));
        let (mut puts, notes) = self.puts_of(changes.map_err(|error| refuse_attribute(&error))?)?;
        if part.replace != Replace::Nothing {
            puts.extend(self.records_of_restored(&puts));
        }
        for note in notes {
            // Many nodes may have the same unknown member among their candidates.
            if !plan.notes.contains(&note) {
                plan.notes.push(note);
            }
        }
        skipped.foreign_secrets += sealer.seal_plan(&mut puts, plan.dry_run)?;
        // A secret can only be compared once it is sealed.
        let is_new = |put: &Put| stored.get(&put.entity, &put.attribute) != put.value.as_deref();
        puts.retain(|put| !schema::is_sealed(&put.attribute) || is_new(put));
        Ok(puts)
    }

    /// Returns the first records of restored nodes that were never managed here. Another collective may have managed
    /// them, with fencing tokens that nobody remembers. The new ones start from the present time, as after a recovery
    /// (R11).
    fn records_of_restored(&self, puts: &[Put]) -> Vec<Put> {
        let first = FencingToken { generation: self.now.0 / 1_000, ..FencingToken::default() };
        let record = |node: &Entity| {
            ManagerRecord::of_nobody(self.token_floor(node, &self.values.id(node)).unwrap_or_default().max(first))
        };
        let is_new = |put: &&Put| {
            matches!(put.entity, Entity::Node(_))
                && &*put.attribute == PRESENT
                && put.value.is_some()
                && self.record(&put.entity).is_none()
        };
        puts.iter().filter(is_new).map(|put| put_record(&put.entity, &record(&put.entity))).collect()
    }

    /// Returns a note for each name that both a node and a group have. Those within the inventory were reported when it
    /// was read.
    fn notes_on_namesakes(&self, inventory: &Inventory) -> Vec<String> {
        let nodes = self.values.groups().filter(|group| {
            !inventory.groups.contains(*group)
                && NodeName::new(group.as_str()).is_ok_and(|name| inventory.nodes.contains_key(&name))
        });
        let groups = inventory.groups.iter().filter(|group| {
            NodeName::new(group.as_str())
                .is_ok_and(|name| !inventory.nodes.contains_key(&name) && self.values.node_exists(&name))
        });
        let names = nodes.chain(groups).map(GroupName::as_str);
        names.map(collective_import::shared_name_note).collect()
    }
}

/// Returns the noderange of these nodes, however long it is.
fn list_all(nodes: &[NodeName]) -> String {
    noderange::with_dashes(&fold(nodes))
}

/// Returns the refusal of a strict import, with a line for each mistake.
fn refuse_invalid_entries(lines: &[String], remedy: &str) -> Refusal {
    let message = format!("the file has invalid entries:\n  {}", lines.join("\n  "));
    Refusal::new(ErrorCode::BadData, message, format!("nothing was changed; {remedy}"))
}

fn warn_about_hiding(hiding: HidingValues) -> Vec<Note> {
    let warn = |(attribute, nodes): (AttributeName, Vec<NodeName>)| {
        let own = format!("the own {attribute} of {}", count(nodes.len(), "node"));
        Note::caution(format!("--prune keeps {own}, which hides the inherited one; to clear it"))
            .with_command(format!("collective attrib {} -c {attribute}", shell_word(&list_all(&nodes))))
    };
    hiding.into_iter().map(warn).collect()
}

fn changes_values(plan: &PlannedWrite) -> bool {
    plan.puts.iter().any(|put| !plan.dry_run || describe(put).is_some())
}

/// Returns the message of an import, given the plan of its values.
fn outcome(plan: &PlannedWrite, report: &ImportReport) -> String {
    let would = if plan.dry_run { "would be " } else { "" };
    let mut parts = Vec::new();
    if !report.renames.is_empty() {
        parts.push(format!("{} {would}renamed", count(report.renames.len(), "node")));
    }
    if changes_values(plan) || (report.renames.is_empty() && !report.has_removals()) {
        parts.push(plan.message.clone());
    }
    if report.has_removals() {
        parts.push(format!("{} {would}removed", report.count_removed()));
    }
    parts.join("; ")
}
