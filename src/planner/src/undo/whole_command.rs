//! Plans the undo of everything that one command wrote, across all nodes and groups that it changed.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, Note, Notes, Refusal, Request, UndoPlan, call};
use collective_db::internal_keys::{NAME, RENAMED_FROM, RENAMED_TO};
use collective_db::{ChangeHistory, Entity, Summary, Writing};
use collective_import::Inventory;
use collective_nodes::attributes::{self, Assignment, EVERYTHING, Owner, PRESENT};
use collective_nodes::schema;
use collective_types::count::count;
use collective_types::name::{AttributeName, GroupName, NodeName};

use crate::lookups::fold;
use crate::lookups::snapshot::Chosen;
use crate::undo::history::{CommandId, Entry, command_of, command_of_change, label_of, label_of_change, names_of};
use crate::undo::summary::UndoSummary;
use crate::undo::{Restoration, Reverted, Undo, check_kept, is_by_member};

/// The writes that undo a change.
#[derive(Debug, Default)]
pub(crate) struct CommandUndo {
    /// The values to restore, and the nodes and groups to define again.
    pub(crate) inventory: Inventory,
    /// Nodes and groups that the change defined.
    defined: (BTreeSet<NodeName>, BTreeSet<GroupName>),
    /// The nodes and groups that get values back.
    restored: BTreeSet<Entity>,
    /// The renames that give nodes their former names back.
    renames: Vec<call::Renaming>,
    /// The label of the change, which is the same for everything that it wrote.
    label: String,
    notes: Notes,
    /// Groups that nodes were in, and that no longer exist.
    gone_groups: BTreeSet<String>,
    undo_summary: UndoSummary,
    /// Whether the change also wrote to nodes or groups that were not selected.
    pub(super) is_partial: bool,
}

impl Undo<'_> {
    /// Plans how to undo a change on everything that it touched, or on some nodes.
    ///
    /// # Errors
    /// A refusal if there is no such change, or if nothing of it is left to undo.
    pub(crate) fn takeback(
        &self,
        change_history: &ChangeHistory,
        change: &str,
        only: Option<&BTreeSet<NodeName>>,
    ) -> Result<CommandUndo, Refusal> {
        let no_such = || {
            let message = format!("change {change} not found");
            Refusal::new(ErrorCode::NotFound, message, "list the changes: collective attrib history NODE")
        };
        let is_named = |found: &&Summary| names_of(found).iter().any(|name| name == change);
        let named = change_history.shard_histories().find_map(|document| document.changes().find(is_named).copied());
        let Some(named) = named else {
            if change_history.shard_histories().any(|document| document.gap().is_some()) {
                let message = format!(
                    "change {change} not found on this member: it is too old, or was made while this member was \
                     offline"
                );
                return Err(Refusal::new(ErrorCode::NotFound, message, "try another member"));
            }
            return Err(no_such());
        };
        let command = command_of_change(&named);
        let mut takeback = CommandUndo { label: label_of_change(&named), ..CommandUndo::default() };
        let is_meant = |entity: &Entity| match entity {
            Entity::Node(node) => only.is_none_or(|only| only.contains(node)),
            Entity::Group(_) => only.is_none(),
            _ => false,
        };
        let mut undo = Undo { now: self.now, returning: BTreeSet::new() };
        let (mut notes, mut is_known) = (BTreeMap::new(), false);
        // The document of the groups is the last one. It comes first: a node can only be in a group that exists again.
        for document in change_history.shard_histories().rev() {
            if document.gap().is_some_and(|gap| gap.contains(&named.time)) {
                let message = format!(
                    "this member's history of change {change} may be incomplete: it is too old, or was made \
                         while this member was offline"
                );
                return Err(Refusal::new(ErrorCode::NotFound, message, "try another member"));
            }
            let is_of_command = |found: &Summary| command_of_change(found) == command;
            let Some(writings) = document.since(named.change.actor, is_of_command, is_shown) else { continue };
            let mut touched: BTreeMap<Entity, Vec<Entry>> = BTreeMap::new();
            // A removed node or group cannot be restored under a name that another one has taken.
            let mut displaced = BTreeSet::new();
            for writing in writings {
                let id = writing.entity.clone();
                let writing = writing.with_names(self.now);
                if writing.attribute == PRESENT && self.now.id(&writing.entity) != id {
                    displaced.insert(writing.entity.clone());
                }
                touched.entry(writing.entity.clone()).or_default().push(Entry { writing, edit: None });
            }
            touched.retain(|_, entries| entries.iter().any(|entry| command_of(&entry.writing) == command));
            is_known |= !touched.is_empty();
            takeback.is_partial |= !touched.keys().all(is_meant);
            touched.retain(|entity, _| is_meant(entity));
            for (entity, entries) in &touched {
                let of_command = || entries.iter().map(|entry| &entry.writing).filter(|of| command_of(of) == command);
                check_undoable(entity, of_command())?;
                let was_removed = of_command().any(|found| found.attribute == PRESENT && found.value.is_none());
                if was_removed && displaced.contains(entity) {
                    let message = format!("change {change} removed {entity}, but its name has since been reused");
                    return Err(Refusal::new(
                        ErrorCode::Exists,
                        message,
                        "first rename the node or group that now has the name",
                    ));
                }
                if let (true, Entity::Group(group), None) = (was_removed, entity, self.now.entity(entity)) {
                    undo.returning.insert(group.clone());
                }
            }
            let earlier = OnceCell::new();
            let is_earlier = |label: &str| {
                let names = || document.changes().flat_map(names_of).collect::<BTreeSet<_>>();
                earlier.get_or_init(names).contains(label)
            };
            for (entity, entries) in touched {
                let note = undo.take_back(&mut takeback, &entity, &entries, command, &is_earlier);
                notes.extend(note.map(|note| (entity, note)));
            }
        }
        if !is_known {
            return Err(no_such());
        }
        let (mut others, mut gone) = (Vec::new(), Vec::new());
        for (entity, note) in notes {
            match note {
                Skipped::Overwritten(names) => takeback.notes.push(format!(
                    "{}: kept because they were changed again later: {}",
                    entity.name(),
                    names.join(", ")
                )),
                Skipped::DefinedAgain => others.push(entity.name().to_owned()),
                Skipped::Removed => gone.push(entity.name().to_owned()),
            }
        }
        for (names, why) in
            [(others, "kept because they were defined again later"), (gone, "skipped because they were removed later")]
        {
            if !names.is_empty() {
                takeback.notes.push(format!("{}: {why}", names.join(", ")));
            }
        }
        for group in &takeback.gone_groups {
            let note = Note::caution(format!(
                "the nodes were not added back to {group} because that group was removed; undo its removal first"
            ));
            takeback.notes.push(note);
        }
        takeback.renames.sort_by(|one, other| one.node.cmp(&other.node));
        let CommandUndo { defined: (nodes, groups), restored, renames, label, notes, .. } = &takeback;
        if restored.is_empty() && renames.is_empty() && nodes.is_empty() && groups.is_empty() {
            let why = match notes.first() {
                Some(note) => &note.text,
                None if takeback.is_partial => "it affects nodes or groups whose current names are not selected",
                None => "nothing that it changed still exists",
            };
            let message = format!("nothing is left to undo of change {label}: {why}");
            return Err(Refusal::new(ErrorCode::BadData, message, "list the changes: collective attrib history NODE"));
        }
        takeback.inventory.message =
            Some(format!("{} restored to the state before change {label}", takeback.describe_restored()));
        Ok(takeback)
    }

    /// Adds what undoes a command on one node or group, given what was written to it since. Returns what is left as it
    /// is.
    fn take_back(
        &self,
        takeback: &mut CommandUndo,
        entity: &Entity,
        entries: &[Entry],
        command: CommandId,
        is_earlier: &dyn Fn(&str) -> bool,
    ) -> Option<Skipped> {
        let entries: Vec<&Entry> = entries.iter().filter(|entry| !is_by_member(&entry.writing)).collect();
        let of_command = || entries.iter().map(|entry| &entry.writing).filter(|of| command_of(of) == command);
        let is_everything = matches!(entity, Entity::Group(group) if group.as_str() == EVERYTHING);
        let presence = of_command().find(|of| of.attribute == PRESENT).map(|of| of.value.is_some());
        let is_there = is_everything || self.now.entity(entity).is_some();
        let presence = if is_everything { None } else { presence };
        match presence {
            Some(true) => {
                if is_there {
                    takeback.define(entity);
                    of_command().filter(|of| of.attribute == PRESENT).for_each(|of| takeback.undo_summary.add(of));
                }
                return None;
            }
            Some(false) if is_there => return Some(Skipped::DefinedAgain),
            None if !is_there => return Some(Skipped::Removed),
            _ => {}
        }
        let reverted = Reverted::find(&entries, is_earlier);
        let mut back = Restoration::default();
        // A command writes a value twice if that of another member hid it.
        let last: BTreeMap<_, _> = of_command().map(|of| (&of.attribute, of.change)).collect();
        let is_last = |of: &&Writing| last.get(&of.attribute) == Some(&of.change);
        for writing in of_command().filter(|of| !schema::is_internal(&of.attribute)).filter(is_last) {
            self.give_back(writing, &entries, &reverted, &mut back);
        }
        let overwritten = std::mem::take(&mut back.overwritten);
        if let Entity::Node(node) = entity
            && let Some((writing, (from, to))) = of_command().find_map(|of| Some((of, of.rename()?)))
        {
            if node.as_str() != to {
                return Some(Skipped::Overwritten(vec!["name".to_owned()]));
            }
            let Restoration { assignments, clear, .. } = back;
            takeback.renames.push(call::Renaming { node: node.clone(), to: from.parse().ok()?, assignments, clear });
            takeback.undo_summary.add(writing);
            return (!overwritten.is_empty()).then_some(Skipped::Overwritten(overwritten));
        }
        takeback.gone_groups.extend(back.gone_groups.iter().cloned());
        if presence == Some(false) || !back.assignments.is_empty() || !back.clear.is_empty() {
            let is_summarized = |of: &&Writing| match presence {
                Some(false) => of.attribute == PRESENT,
                _ => !schema::is_internal(&of.attribute) && !overwritten.contains(&of.attribute),
            };
            of_command().filter(is_summarized).for_each(|of| takeback.undo_summary.add(of));
            takeback.restore(entity, back, presence == Some(false));
        }
        (!overwritten.is_empty()).then_some(Skipped::Overwritten(overwritten))
    }
}

/// Why part of a change is not undone.
enum Skipped {
    /// These attributes were written again since.
    Overwritten(Vec<String>),
    /// The node or group was removed by the change, and defined again since.
    DefinedAgain,
    /// The node or group was removed since.
    Removed,
}

/// Checks that what a command wrote to a node or group can be undone together with the rest.
fn check_undoable<'a>(entity: &Entity, mut of_command: impl Iterator<Item = &'a Writing>) -> Result<(), Refusal> {
    of_command.try_for_each(|found| {
        check_kept(entity, found.change)?;
        crate::undo::check_no_rotation(found)?;
        // Defining a node clears a name that another node left behind, which must not be mistaken for a rename.
        let is_copy = matches!(found.attribute.as_str(), RENAMED_FROM | RENAMED_TO) && found.value.is_some();
        if is_copy || (matches!(entity, Entity::Group(_)) && found.rename().is_some()) {
            let message =
                format!("this change renamed {}, so it must be undone by specifying that name", entity.name());
            let hint = format!("collective attrib undo {} --change {}", crate::undo::as_typed(entity), label_of(found));
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }
        Ok(())
    })
}

impl CommandUndo {
    /// Returns whether it changes nothing but these attributes.
    pub(super) fn is_limited_to(&self, chosen: &Chosen) -> bool {
        let assigned = self.inventory.assignments.values().flatten().map(|(name, _)| name);
        let mut names = assigned.chain(self.inventory.cleared.values().flatten());
        !self.removes_nodes() && self.renames.is_empty() && names.all(|name| chosen.choose(name.as_str()).is_some())
    }

    /// Returns whether the change defined nodes, which its undo removes.
    pub(super) fn removes_nodes(&self) -> bool {
        !self.defined.0.is_empty()
    }

    /// Returns what the request `undo` writes, with a note on everything that it leaves as it is.
    pub(crate) fn into_inventory(self) -> Result<Inventory, Refusal> {
        if !self.renames.is_empty() {
            let message = format!("change {} renamed nodes; send the requests that plan-undo returns", self.label);
            let hint = format!("collective attrib undo --change {}", self.label);
            return Err(Refusal::new(ErrorCode::BadData, message, hint));
        }

        let Self { mut inventory, defined: (nodes, groups), notes, .. } = self;
        inventory.warnings.extend(notes);
        if !nodes.is_empty() || !groups.is_empty() {
            inventory.warnings.push(format!(
                "the change also defined {} and {}, which are removed in a separate step",
                count(nodes.len(), "node"),
                count(groups.len(), "group")
            ));
        }
        Ok(inventory)
    }

    /// Returns the plan that an administrator sees before anything is written.
    pub(crate) fn into_plan(self, change: &str, nodes: Option<String>) -> UndoPlan {
        let Self { defined: (nodes_defined, groups_defined), restored, renames, label, notes, .. } = &self;
        let defined: Vec<NodeName> = nodes_defined.iter().cloned().collect();
        let mut requests = Vec::new();
        let mut message = Vec::new();
        if !restored.is_empty() {
            message.push(format!("{} would be restored to the state before change {label}", self.describe_restored()));
            requests.push(Request::Undo(call::Undo { change: change.to_owned(), nodes, dry_run: false }));
        }
        if !renames.is_empty() {
            let (now, before): (Vec<_>, Vec<_>) = renames.iter().map(|it| (it.node.clone(), it.to.clone())).unzip();
            message.push(format!("{} would be renamed back to {}", fold(&now), fold(&before)));
            requests.push(call::RenameNodes { renames: renames.clone(), keep_addresses: false }.into_request());
        }
        if !defined.is_empty() {
            message.push(format!("{} that it defined would be removed", count(defined.len(), "node")));
            requests.push(Request::RemoveNodes(call::RemoveNodes {
                nodes: fold(&defined),
                dry_run: false,
                yes: false,
            }));
        }
        if !groups_defined.is_empty() {
            message.push(format!("{} that it defined would be removed", count(groups_defined.len(), "group")));
            let groups = groups_defined.iter().map(GroupName::as_str).collect::<Vec<_>>().join(",");
            requests.push(Request::RemoveGroups(call::RemoveGroups { groups, dry_run: false }));
        }
        UndoPlan {
            node: String::new(),
            change: label.clone(),
            undoes: label.clone(),
            message: message.join("; "),
            notes: notes.clone(),
            requests,
            nodes: restored.iter().filter(|entity| matches!(entity, Entity::Node(_))).count() + renames.len(),
            undone: self.undo_summary.undone(true),
            ..UndoPlan::default()
        }
    }

    fn describe_restored(&self) -> String {
        let nodes = self.restored.iter().filter(|entity| matches!(entity, Entity::Node(_))).count();
        let groups = self.restored.len() - nodes;
        match (nodes, groups) {
            (nodes, 0) => count(nodes, "node"),
            (0, groups) => count(groups, "group"),
            (nodes, groups) => format!("{} and {}", count(nodes, "node"), count(groups, "group")),
        }
    }

    fn define(&mut self, entity: &Entity) {
        match entity {
            Entity::Node(node) => drop(self.defined.0.insert(node.clone())),
            Entity::Group(group) => drop(self.defined.1.insert(group.clone())),
            _ => {}
        }
    }

    fn restore(&mut self, entity: &Entity, back: Restoration, is_new: bool) {
        let Some(owner) = crate::lookups::owner_of(entity) else { return };
        match &owner {
            Owner::Node(node) => drop(self.inventory.nodes.insert(node.clone(), Vec::new())),
            Owner::Group(group) if is_new => drop(self.inventory.groups.insert(group.clone())),
            Owner::Group(_) => {}
        }
        let values = back.assignments.iter().filter_map(|text| match attributes::parse_assignment(text) {
            Ok(Assignment::Set { attribute, value }) => Some((attribute, value)),
            _ => None,
        });
        self.inventory.assignments.insert(owner.clone(), values.collect());
        let cleared: Vec<_> = back.clear.iter().filter_map(|name| AttributeName::new(name).ok()).collect();
        if !cleared.is_empty() {
            self.inventory.cleared.insert(owner, cleared);
        }
        self.restored.insert(entity.clone());
    }
}

/// Returns whether undo applies to this attribute.
fn is_shown(entity: &Entity, attribute: &str) -> bool {
    matches!(entity, Entity::Node(_) | Entity::Group(_))
        && (!schema::is_internal(attribute) || matches!(attribute, PRESENT | NAME | RENAMED_FROM | RENAMED_TO))
}
