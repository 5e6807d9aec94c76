//! Plans the undo of a change to one node or group. It restores the previous values, but keeps values written since.

pub mod history;
pub mod newest;
pub(crate) mod past_values;
mod reads;
pub mod renames;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod whole_command;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::shell_word;
use collective_api::{ErrorCode, Notes, Refusal, Request, TPM_KEY, Target, UndoPlan, Wait, call};
use collective_db::internal_keys::{RENAMED_FROM, RENAMED_TO};
use collective_db::{ChangeHistory, ChangeId, Entity, Precondition, Values, Writing};
use collective_nodes::attributes::{EVERYTHING, GROUPS, NODES, PRESENT, Source};
use collective_nodes::schema::{self, CANDIDATES, MANAGER};
use collective_nodes::secrets::{self, sealed_with};
use collective_types::name::{GroupName, NodeName};

use crate::attributes::names::spelt_names;
use crate::lookups::fold;
use crate::lookups::snapshot::Chosen;
use crate::undo::history::{EntityHistory, Entry, MovedNode, full_label, label, label_of, lists};
use crate::undo::summary::UndoSummary;

/// The command that renames a member.
const RENAME_MEMBER: &str = "rename";
/// The command that renames a node.
const RENAME_NODE: &str = "node rename";

/// The assignments that restore attributes to their previous values.
#[derive(Default)]
struct Restoration {
    assignments: Vec<String>,
    clear: Vec<String>,
    /// Attributes that are kept because they were written again later.
    overwritten: Vec<String>,
    /// Groups that the node was in and that no longer exist.
    gone_groups: Vec<String>,
}

impl Restoration {
    /// Returns the refusal for an undo that would restore nothing.
    fn nothing_left(&self, entity: &Entity, notes: &Notes) -> Refusal {
        let (why, hint) = match (&self.overwritten[..], self.gone_groups.first()) {
            ([], Some(group)) => (
                format!("{group} was removed"),
                format!("restore the group first: collective attrib undo --group {group}"),
            ),
            ([], None) => (notes.lines().join("; "), history_of(entity)),
            (names, _) => (format!("{} was changed again later", names.join(", ")), history_of(entity)),
        };
        Refusal::new(ErrorCode::BadData, format!("nothing is left to undo: {why}"), hint)
    }
}

/// Checks that it is known what a change replaced.
fn check_kept(entity: &Entity, change: ChangeId) -> Result<(), Refusal> {
    if change.is_kept() {
        return Ok(());
    }
    let name = entity.name();
    let message = format!(
        "the previous values of {name} are not available: the change is too old, or was made while this member \
         was offline"
    );
    Err(Refusal::new(ErrorCode::NotFound, message, "try another member, or set the values manually"))
}

/// Checks that a value was not written by `bmcpassword` or `bmcnetwork`: the BMC would keep its new setting.
fn check_no_rotation(writing: &Writing) -> Result<(), Refusal> {
    let setting = match writing.requester.as_ref().map(|by| by.command.as_str()) {
        Some(schema::bmc_password::ACTION) => "password",
        Some(schema::bmc_network::ACTION) => "network",
        _ => return Ok(()),
    };
    let message =
        format!("this change is part of a BMC {setting} change on {}, which cannot be undone", writing.entity.name());
    let hint = format!("select an earlier change with --change; see: {}", history_of(&writing.entity));
    Err(Refusal::new(ErrorCode::BadData, message, hint))
}

/// Returns the change with this label, or else the last one that took effect and was not undone.
fn find_change(
    entity: &Entity,
    entries: &[&Entry],
    reverted: &Reverted,
    change: Option<&str>,
) -> Result<ChangeId, Refusal> {
    let found = match change {
        Some(change) => {
            let is_meant = |found: &&Writing| {
                let id = found.change;
                label_of(found) == change || full_label(id) == change || label(entity, id) == change
            };
            entries.iter().map(|entry| &entry.writing).find(is_meant).map(|found| found.change)
        }
        None => {
            let mut counting = entries.iter().rev().map(|entry| &entry.writing).filter(|found| found.is_in_force);
            counting.find(|found| !reverted.has(found)).map(|found| found.change)
        }
    };
    found.ok_or_else(|| {
        let name = entity.name();
        let message = match change {
            Some(change) => format!("change {change} of {name} was not found on this member, or cannot be undone"),
            None if !entries.is_empty() => {
                format!("all changes of {name} have already been undone; use --change ID to redo one")
            }
            None => format!("these attributes of {name} have never been changed"),
        };
        Refusal::new(ErrorCode::NotFound, message, history_of(entity))
    })
}

/// The undone changes and their undos, each with an attribute. Both count as if they had never been written.
struct Reverted(BTreeSet<(ChangeId, String)>);

impl Reverted {
    /// Finds them among the entries of a node or group. `is_earlier` says that a label is one of a change before these.
    fn find(entries: &[&Entry], is_earlier: &dyn Fn(&str) -> bool) -> Self {
        fn undoes(writing: &Writing) -> Option<&str> {
            writing.requester.as_ref()?.undoes.as_deref()
        }
        let names = |writing: &Writing| [label_of(writing), full_label(writing.change)];
        let writings = || entries.iter().map(|entry| &entry.writing);
        let known = LazyCell::new(|| {
            let changes = entries.chunk_by(|one, next| one.writing.change == next.writing.change);
            changes.flat_map(|entries| names(&entries[0].writing)).collect::<BTreeSet<_>>()
        });
        // Labels are expensive, and most attributes have never seen an undo.
        let affected: BTreeSet<_> = writings().filter(|it| undoes(it).is_some()).map(|it| &it.attribute).collect();

        let mut reverted = BTreeSet::new();
        let mut undone: BTreeSet<(&str, &str)> = BTreeSet::new();
        // An undo on one node brings back that one, and leaves the others of a group to be undone.
        let mut returned: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for writing in writings().rev().filter(|it| it.is_in_force && affected.contains(&it.attribute)) {
            let attribute = writing.attribute.as_str();
            // An undo of a group's change is an ordinary change of its nodes.
            let undoes = undoes(writing).filter(|change| known.contains(*change) || is_earlier(change));
            let nodes: BTreeSet<_> = match &writing.value {
                Some(nodes) if attribute == NODES => spelt_names(nodes).into_iter().flatten().collect(),
                _ => BTreeSet::new(),
            };
            let is_undone = names(writing).iter().any(|name| {
                undone.contains(&(name.as_str(), attribute))
                    || !nodes.is_empty() && returned.get(name.as_str()).is_some_and(|back| nodes.is_subset(back))
            });
            if is_undone || undoes.is_some() {
                reverted.insert((writing.change, attribute.to_owned()));
            }
            // An undo that was itself undone reverts nothing.
            match undoes {
                _ if is_undone => {}

                Some(change) if attribute == NODES => returned.entry(change).or_default().extend(nodes),
                undoes => undone.extend(undoes.map(|change| (change, attribute))),
            }
        }
        Self(reverted)
    }

    fn has(&self, writing: &Writing) -> bool {
        !self.0.is_empty() && self.0.contains(&(writing.change, writing.attribute.clone()))
    }
}

/// Plans how to undo changes.
pub(crate) struct Undo<'a> {
    /// The current values.
    pub(crate) now: &'a Values,
    /// Groups that are removed, and that the same undo defines again.
    pub(crate) returning: BTreeSet<GroupName>,
}

impl Undo<'_> {
    /// Plans how to undo a change, or the last one if none is named.
    ///
    /// # Errors
    /// A refusal that states why the change cannot be undone, or what to do instead.
    pub(crate) fn plan(
        &self,
        full_history: ChangeHistory,
        target: &Target,
        names: &[String],
        change: Option<&str>,
    ) -> Result<UndoPlan, Refusal> {
        let chosen = Chosen::new(names, true)?;
        let all = full_history.clone();
        let history = EntityHistory::find(full_history, target, self.now)?;
        let (entity, name) = (&history.entity, history.entity.name());
        let is_everything = matches!(entity, Entity::Group(group) if group.as_str() == EVERYTHING);
        let is_meant = |entry: &&Entry| match entry.writing.attribute.as_str() {
            PRESENT => names.is_empty() && !is_everything,
            attribute => !schema::is_internal(attribute) && chosen.choose(attribute).is_some(),
        };
        let can_be_undone = |entry: &&Entry| !is_by_member(&entry.writing) && !sets_pin(&entry.writing);
        let entries = history.entries.iter().filter(is_meant).filter(can_be_undone);
        let entries: Vec<_> = entries.collect();
        let reverted = Reverted::find(&entries, &|_| false);
        let is_there = is_everything || self.now.entity(entity).is_some();
        // A member that had missed a removal may have written after it. That was refused, and nobody ever saw the
        // value.
        let removal = entries.iter().map(|entry| &entry.writing).rfind(|it| it.attribute == PRESENT && it.is_in_force);
        let removal = removal.filter(|it| !is_there && it.value.is_none() && !reverted.has(it)).map(|it| it.change);
        let wanted = match removal {
            Some(removal) if change.is_none() => removal,
            _ => find_change(entity, &entries, &reverted, change)?,
        };
        check_kept(entity, wanted)?;

        let of_change = || entries.iter().filter(|entry| entry.writing.change == wanted).map(|entry| &entry.writing);
        of_change().try_for_each(check_no_rotation)?;
        if history.moved.iter().any(|moved| moved.is_gone && moved.change == wanted) {
            let command = of_change().next().map_or_else(|| full_label(wanted), label_of);
            return Ok(self.takeback(&all, &command, None)?.into_plan(&command, None));
        }
        let presence = of_change().find(|writing| writing.attribute == PRESENT).map(|writing| writing.value.is_some());
        if !is_there && presence != Some(false) {
            return Err(self.refuse_absent(&history, names, change));
        }
        let mut plan = UndoPlan {
            node: name.to_owned(),
            change: of_change().next().map_or_else(|| label(entity, wanted), label_of),
            undoes: of_change().next().map_or_else(|| full_label(wanted), label_of),
            precondition: Some(Precondition::text_for(self.now, entity)),
            ..UndoPlan::default()
        };
        let mut undo_summary = UndoSummary::default();
        of_change().filter(|writing| writing.attribute == PRESENT).for_each(|writing| undo_summary.add(writing));
        plan.undone = undo_summary.undone(false);
        if presence.is_some()
            && let Some((renamed, to)) = self.renaming(&history, wanted)?
        {
            plan.undone.iter_mut().for_each(|it| it.what = format!("{} renamed to {}", to.name(), renamed.name()));
            plan.message = format!("{} would be renamed back to {}", renamed.name(), to.name());
            let mut back = Restoration::default();
            // Earlier releases copied every value to the new name, and kept no addresses.
            if history.renames.contains(&wanted) {
                for writing in of_change().filter(|writing| !schema::is_internal(&writing.attribute)) {
                    self.give_back(writing, &entries, &reverted, &mut back);
                }
            }
            plan.requests.extend(rename(renamed, to, back));
            return Ok(plan);
        }
        if presence == Some(true) {
            plan.message = format!("{name} was defined by this change; undoing it would remove {name}");
            let removed = name.to_owned();
            plan.requests.push(match entity {
                Entity::Group(_) => Request::RemoveGroups(call::RemoveGroups { groups: removed, dry_run: false }),
                _ => Request::RemoveNodes(call::RemoveNodes { nodes: removed, dry_run: false, yes: false }),
            });
            return Ok(plan);
        }

        let mut back = Restoration::default();
        for writing in of_change().filter(|writing| !matches!(writing.attribute.as_str(), PRESENT | NODES)) {
            if removal == Some(wanted) {
                self.restore(writing, &mut back);
            } else {
                self.give_back(writing, &entries, &reverted, &mut back);
            }
        }
        let moved = history.moved.iter().filter(|moved| moved.change == wanted);
        let moved: Vec<_> = if chosen.choose(NODES).is_some() { moved.collect() } else { Vec::new() };
        let lists = self.move_back(entity, &moved, &mut back, &mut plan.notes);
        if back.assignments.is_empty() && back.clear.is_empty() && (presence.is_none() || is_there) {
            return Err(back.nothing_left(entity, &plan.notes));
        }
        if presence.is_none() {
            let entries = entries.iter().filter(|entry| entry.writing.change == wanted);
            let restored = entries.filter(|entry| !back.overwritten.contains(&entry.writing.attribute));
            restored.for_each(|entry| undo_summary.add_edit(&entry.writing, entry.edit));
            plan.undone = undo_summary.undone(false);
        }
        if !back.gone_groups.is_empty() {
            let groups = back.gone_groups.join(", ");
            plan.notes.push(format!("skipped groups that no longer exist: {groups}"));
        }
        if !back.overwritten.is_empty() {
            let names = back.overwritten.join(", ");
            plan.notes.push(format!("kept because they were changed again later: {names}"));
        }
        let Restoration { assignments, clear, .. } = back;
        plan.message = message(name, is_there, &assignments, &clear);
        plan.requests.push(match target.clone() {
            target if is_there => set(target, assignments, clear),
            Target::Group(_) => Request::DefineGroups(call::DefineGroups { groups: name.to_owned(), assignments }),
            Target::Nodes(nodes) => Request::DefineNodes { nodes, assignments },
        });
        plan.requests.extend(lists);
        Ok(plan)
    }

    /// Returns the refusal for a change that was made before a node or group gave up its name.
    fn refuse_absent(&self, history: &EntityHistory, names: &[String], change: Option<&str>) -> Refusal {
        let entity = &history.entity;
        let name = entity.name();
        let current = self.now.name(&self.now.last_holder(entity));
        if self.now.entity(&current).is_some() {
            // Without the same selection, the suggested command would undo the rename instead.
            let mut arguments = vec![as_typed(&current)];
            arguments.extend(names.iter().map(|name| shell_word(name)));
            arguments.extend(change.map(|change| format!("--change {change}")));
            let hint = format!(
                "use its current name: collective attrib undo {}; to restore an earlier {name} that was removed, pass \
                 --change with the ID of that removal from collective log",
                arguments.join(" ")
            );
            return Refusal::new(ErrorCode::NotFound, format!("{name} is now called {}", current.name()), hint);
        }

        // The removal may have been an undo, which another undo skips unless it is named.
        let mut writings = history.entries.iter().map(|entry| &entry.writing);
        let removal = writings.rfind(|it| it.attribute == PRESENT && it.is_in_force && it.value.is_none());
        let hint = match removal.map(label_of) {
            Some(change) => {
                format!("undo the removal first: collective attrib undo {} --change {change}", as_typed(entity))
            }
            None => history_of(entity),
        };
        Refusal::new(ErrorCode::NotFound, format!("{name} was removed after this change"), hint)
    }

    /// Returns the node or group to rename, and what it was called, if the change was a renaming.
    fn renaming(&self, history: &EntityHistory, change: ChangeId) -> Result<Option<(Entity, Entity)>, Refusal> {
        let entity = &history.entity;
        let of_change = || history.entries.iter().map(|entry| &entry.writing).filter(|found| found.change == change);
        let other = |mark: &str| {
            let value = of_change().filter(|found| found.attribute == mark).find_map(|found| found.value.as_deref());
            value.and_then(|name| entity.namesake(name))
        };
        if let Some(from) = other(RENAMED_FROM) {
            return Ok(Some((entity.clone(), from)));
        }
        let name = entity.name();
        let Some(to) = other(RENAMED_TO) else {
            // Members of the previous release do not record the other name.
            let is_renaming = |found: &&Writing| found.requester.as_ref().is_some_and(|by| by.command == RENAME_NODE);
            let Some(found) = of_change().filter(is_renaming).find(|found| found.attribute == PRESENT) else {
                return Ok(None);
            };
            let (message, hint) = match found.value {
                Some(_) => (format!("this change gave {name} its current name"), format!("{name} OLDNAME")),
                None => (format!("this change renamed {name}"), format!("NEWNAME {name}")),
            };
            return Err(Refusal::new(
                ErrorCode::BadData,
                message,
                format!("rename it manually: collective node rename {hint}"),
            ));
        };
        if self.now.entity(&to).is_none() {
            let message = format!("this change renamed {name} to {0}, but {to} no longer exists", to.name());
            return Err(Refusal::new(ErrorCode::NotFound, message, history_of(&to)));
        }
        Ok(Some((to, entity.clone())))
    }

    /// Restores the value that an attribute had before a change, unless it was written again later.
    fn give_back(&self, writing: &Writing, entries: &[&Entry], reverted: &Reverted, back: &mut Restoration) {
        let name = &writing.attribute;
        let mut writings = entries.iter().rev().map(|entry| &entry.writing);
        let is_last = |other: &&Writing| {
            other.attribute == *name && other.is_in_force && (other.change == writing.change || !reverted.has(other))
        };
        if writings.find(is_last).is_none_or(|last| last.change != writing.change) {
            back.overwritten.push(name.clone());
        } else {
            self.restore(writing, back);
        }
    }

    /// Restores the value that an attribute had before a change.
    fn restore(&self, writing: &Writing, back: &mut Restoration) {
        let name = &writing.attribute;
        match &writing.replaced {
            Some(list) if name == GROUPS => {
                let is_there = |group: &&str| {
                    GroupName::new(group)
                        .is_ok_and(|group| self.now.group_exists(&group) || self.returning.contains(&group))
                };
                let items = list.split(',').filter(|group| !group.is_empty());
                let (there, gone): (Vec<_>, Vec<_>) = items.partition(is_there);
                back.gone_groups.extend(gone.into_iter().map(str::to_owned));
                let list = there.join(",");
                if self.now.get(&writing.entity, GROUPS).unwrap_or_default() != list {
                    back.assignments.push(format!("{name}={list}"));
                }
            }
            Some(old) => back.assignments.push(format!("{name}={old}")),
            None => back.clear.push(name.clone()),
        }
    }

    /// Removes nodes from a group that a change added to it, and adds those that it removed. Returns the requests that
    /// must follow: a group is added in front of a node's other groups, but it may have been behind them.
    fn move_back(
        &self,
        entity: &Entity,
        moved: &[&MovedNode],
        back: &mut Restoration,
        notes: &mut Notes,
    ) -> Vec<Request> {
        let Entity::Group(group) = entity else { return Vec::new() };
        let (mut into, mut out, mut gone, mut overwritten) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut behind: BTreeMap<&str, Vec<NodeName>> = BTreeMap::new();
        for MovedNode { node, is_added, before, .. } in moved.iter().copied() {
            let now = self.now.node_attribute(node, GROUPS);
            if !self.now.node_exists(node) {
                gone.push(node.clone());
            } else if lists(now, group) != *is_added {
                overwritten.push(node.clone());
            } else if *is_added {
                out.push(node.clone());
            } else {
                into.push(node.clone());
                let others = before.split(',').filter(|item| *item != group.as_str());
                if others.eq(now.unwrap_or_default().split(',').filter(|item| !item.is_empty()))
                    && before.split(',').next() != Some(group.as_str())
                {
                    behind.entry(before).or_default().push(node.clone());
                }
            }
        }
        let skipped = [
            (gone, "skipped because they no longer exist"),
            (overwritten, "kept because their group membership was changed again later"),
        ];
        notes.extend(
            skipped.iter().filter(|(nodes, _)| !nodes.is_empty()).map(|(nodes, why)| format!("{}: {why}", fold(nodes))),
        );
        for (nodes, sign) in [(&mut into, ",="), (&mut out, "^=")] {
            nodes.sort_unstable();
            if !nodes.is_empty() {
                back.assignments.push(format!("{NODES}{sign}{}", fold(nodes)));
            }
        }
        let list = |(list, nodes): (&str, Vec<NodeName>)| {
            set(Target::Nodes(fold(&nodes)), vec![format!("{GROUPS}={list}")], Vec::new())
        };
        behind.into_iter().map(list).collect()
    }
}

/// Returns whether a member wrote something that no request asked for directly: secrets that it sealed with the next
/// key, and managers that follow a renamed member.
fn is_by_member(writing: &Writing) -> bool {
    let Writing { attribute, value, before, requester, .. } = writing;
    match requester {
        None if schema::is_sealed(attribute) => {
            let key = |value: &Option<String>| value.as_deref().and_then(sealed_with);
            key(before).is_some() && key(value).is_some() && key(before) != key(value)
        }
        None => false,
        Some(requester) => requester.command == RENAME_MEMBER && matches!(attribute.as_str(), MANAGER | CANDIDATES),
    }
}

/// Returns whether a write pins a TPM, which no undo takes back. An undo that has brought a pin back still counts, since
/// it shows which change is undone.
fn sets_pin(writing: &Writing) -> bool {
    let is_undo = writing.requester.as_ref().is_some_and(|by| by.undoes.is_some());
    writing.attribute == TPM_KEY && writing.value.is_some() && !is_undo
}

/// Returns the request that gives a node or group the name of another one of its kind. `back` restores the addresses
/// that a node's rename has kept.
fn rename(renamed: Entity, to: Entity, back: Restoration) -> Option<Request> {
    match (renamed, to) {
        (Entity::Node(node), Entity::Node(to)) => {
            let renames = vec![call::Renaming { node, to, assignments: back.assignments, clear: back.clear }];
            Some(call::RenameNodes { renames, keep_addresses: false }.into_request())
        }
        (Entity::Group(group), Entity::Group(to)) => Some(Request::RenameGroup(call::RenameGroup { group, to })),
        _ => None,
    }
}

fn set(target: Target, assignments: Vec<String>, clear: Vec<String>) -> Request {
    Request::SetAttributes(call::SetAttributes {
        target,
        assignments,
        clear,
        wait: Wait::Majority,
        dry_run: false,
        yes: true,
    })
}

/// Describes what would be done to a node or group.
fn message(name: &str, is_there: bool, assignments: &[String], clear: &[String]) -> String {
    let shown = |assignment: &String| match assignment.split_once('=') {
        Some((name, value)) => format!("{name}={}", secrets::shown(name, value)),
        None => assignment.clone(),
    };
    let values = assignments.iter().map(shown).chain(clear.iter().map(|name| format!("{name} cleared")));
    let values = values.collect::<Vec<_>>().join(", ");
    match (is_there, values.is_empty()) {
        (true, _) => format!("{name} would be restored to: {values}"),
        (false, false) => format!("{name} would be defined again with {values}"),
        (false, true) => format!("{name} would be defined again"),
    }
}

fn history_of(entity: &Entity) -> String {
    format!("list the changes: collective attrib history {}", as_typed(entity))
}

/// Returns a node or group as it is written in `attrib history` and `attrib undo`.
pub(crate) fn as_typed(entity: &Entity) -> String {
    match entity {
        Entity::Group(group) => format!("--group {group}"),
        other => other.name().to_owned(),
    }
}
