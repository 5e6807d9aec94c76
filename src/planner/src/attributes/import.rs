//! Plans an inventory import. It is validated as a whole before any of it is written.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{Refusal, Right};
use collective_db::{Entity, Put};
use collective_import::{Inventory, Replace};
use collective_nodes::attributes::{EVERYTHING, PRESENT, Source, effective};
use collective_nodes::schema::{self, MANAGER};
use collective_nodes::secrets;
use collective_types::count::{count, tally};
use collective_types::manager_record::{FencingToken, ManagerRecord};
use collective_types::name::{AttributeName, GroupName, MemberName, NodeName};

use crate::attributes::boot_columns::notes_on_boot_columns;
use crate::attributes::credentials::Replay;
use crate::attributes::import_candidates::ForeignCandidates;
use crate::lookups::some_of;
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
    /// How many secrets another collective has encrypted, whose key this member does not have.
    foreign_secrets: usize,
}

impl Skipped {
    fn notes(self) -> Vec<String> {
        let dynamic = |group| format!("no node is added to the group {group}: it is defined by a noderange");
        let mut notes: Vec<_> = self.dynamic_groups.into_iter().map(dynamic).collect();
        if !self.kept_groups.is_empty() {
            let groups: Vec<_> = self.kept_groups.iter().map(GroupName::as_str).collect();
            notes.push(format!("existing groups are left unchanged: {}", groups.join(", ")));
        }
        if self.foreign_secrets > 0 {
            let secrets = count(self.foreign_secrets, "secret");
            notes.push(format!("{secrets} skipped: encrypted by another collective, whose key is not available"));
        }
        for ((attribute, value), owners) in self.managers {
            let why = if attribute.as_str() == MANAGER { "there is no such member" } else { "it cannot be parsed" };
            let more = owners.len().saturating_sub(OWNERS_LISTED_MAX);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            let owners = owners[..owners.len().min(OWNERS_LISTED_MAX)].join(", ");
            notes.push(format!("{attribute}={value}: skipped for {owners}{more}: {why}"));
        }
        notes
    }
}

impl Planner {
    pub(crate) fn plan_import(&self, mut inventory: Inventory, dry_run: bool) -> Result<PlannedWrite, Refusal> {
        let members: BTreeSet<MemberName> = self.roster.members().map(|member| member.name.clone()).collect();
        inventory.name_candidates(&members);
        if inventory.skip_unreachable {
            let skipped: BTreeSet<_> =
                inventory.named_nodes().filter(|node| self.is_unreachable(node)).cloned().collect();
            inventory.leave_nodes(&skipped);
            let names = some_of(&Vec::from_iter(skipped.iter().cloned()));
            inventory
                .warnings
                .extend((!skipped.is_empty()).then(|| format!("! left out because of a partition: {names}")));
        }
        let stored = &self.values;
        let is_imported = |group: &&GroupName| {
            group.as_str() != EVERYTHING && (inventory.replace != Replace::Nodes || !stored.group_exists(group))
        };
        let groups = inventory.groups.iter().filter(is_imported).count();
        let all = format!("{} and {}", count(inventory.nodes.len(), "node"), count(groups, "group"));
        let mut counts = all.clone();
        if inventory.new_only {
            let groups = inventory.groups.iter().filter(|group| !stored.group_exists(group)).count();
            let left = inventory.leave_existing(stored);
            inventory
                .warnings
                .extend((left > 0).then(|| format!("skipped because they already exist: {}", count(left, "node"))));
            counts = format!("{} and {}", count(inventory.nodes.len(), "node"), count(groups, "group"));
        }
        let (import, imported) = match inventory.replace {
            Replace::Nothing => ("import", "imported"),
            Replace::Nodes | Replace::All => ("restore", "restored"),
        };
        let is_import = inventory.replace == Replace::Nothing && !inventory.read_as.is_empty();
        let is_undo = inventory.is_undo();
        let source =
            if is_undo || inventory.replace != Replace::Nothing { ValueSource::Past } else { ValueSource::File };
        // An undo builds its own message.
        let mut changed = (is_import || inventory.replace != Replace::Nothing && !is_undo).then(Changed::default);
        let message = match inventory.message.take() {
            Some(message) if dry_run => format!("would undo: {message}"),
            Some(message) => message,
            None if dry_run => format!("would {import} {counts}"),
            None => format!("{counts} {imported}"),
        };
        let mut plan = PlannedWrite {
            message,
            is_undo,
            notes: collective_import::reading_notes(&inventory)
                .into_iter()
                .chain(if is_import { notes_on_boot_columns(&inventory) } else { Vec::new() })
                .chain(inventory.skipped_note())
                .chain(inventory.warnings.iter().cloned())
                .collect(),
            dry_run,
            ..PlannedWrite::default()
        };
        let roles = std::mem::take(&mut inventory.roles);
        if self.person().is_none_or(|person| has_right(&self.values, person, &Right::All)) {
            let (puts, notes) = self.plan_roles(&roles);
            plan.puts.extend(puts);
            plan.notes.extend(notes);
        } else if !roles.is_empty() {
            plan.notes.push("users and their roles are skipped: importing them requires the right `all`".to_owned());
        }
        plan.notes.extend(self.notes_on_namesakes(&inventory));
        let foreign_candidates = ForeignCandidates::take_from(&mut inventory, &members);
        let scope = self.extend_scope(&mut inventory);
        inventory.clear_what_left(stored);
        let (groups, mut skipped) = (inventory.groups.clone(), Skipped::default());
        while let Some(mut part) = inventory.take_part(PART_NODES) {
            if !inventory.strict {
                for (value, owners) in part.remove_unknown_managers(&members) {
                    skipped.managers.entry(value).or_default().extend(owners);
                }
            }
            let puts = self.plan_part(part, &groups, &mut plan, &mut skipped)?;
            // The values are moved out of the inventory, so only the list itself needs more memory.
            if plan.puts.len() + puts.len() > plan.puts.capacity() {
                let more = puts.len() + plan.puts.len() / 8;
                self.memory.spend(more * size_of::<Put>())?;
                plan.puts.reserve_exact(more);
            }
            plan.puts.extend(puts);
        }
        let replay = match source {
            _ if is_undo => Replay::Undo,
            ValueSource::Past => Replay::Restore,
            _ => Replay::Import,
        };
        self.keep_credentials(&mut plan, replay)?;
        self.complete(&mut plan, source)?;
        changed.iter_mut().for_each(|changed| changed.add(&plan.puts, stored));
        if plan.puts.is_empty() || (dry_run && plan.puts.iter().all(|put| describe(put).is_none())) {
            let would = if dry_run { "nothing would change" } else { "nothing changed" };
            plan.message = format!("{would}: {all} are unchanged");
        }
        if !plan.puts.is_empty() {
            plan.bookkeeping.extend(scope);
        }
        plan.notes.extend(skipped.notes());
        plan.notes.extend(foreign_candidates.notes(stored, &plan.puts));
        plan.notes.extend(changed.map(|changed| changed.notes(dry_run)).unwrap_or_default());
        Ok(plan)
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
        skipped.dynamic_groups.extend(part.leave_dynamic_groups(stored));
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
        let nodes = inventory.nodes.keys().filter(|node| {
            GroupName::new(node.as_str())
                .is_ok_and(|name| !inventory.groups.contains(&name) && self.values.group_exists(&name))
        });
        let groups = inventory.groups.iter().filter(|group| {
            NodeName::new(group.as_str())
                .is_ok_and(|name| !inventory.nodes.contains_key(&name) && self.values.node_exists(&name))
        });
        let names = nodes.map(NodeName::as_str).chain(groups.map(GroupName::as_str));
        names.map(collective_import::shared_name_note).collect()
    }
}
