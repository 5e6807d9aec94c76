//! Builds the change history of one node or group, and the labels by which users refer to changes.
//!
//! Group membership is stored in each node's group list. The nodes added to or removed from a group are therefore
//! collected from all documents and merged into the group's own history.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ErrorCode, ListEdit, Refusal, Target};
use collective_db::internal_keys::{RENAMED_FROM, RENAMED_TO};
use collective_db::{ChangeHistory, ChangeId, Entity, Summary, Values, Writing};
use collective_nodes::attributes::{GROUPS, NODES, PRESENT, listed};
use collective_types::identity::Actor;
use collective_types::name::{GroupName, NodeName};
use collective_types::time::WallTime;
use data_encoding::HEXLOWER;

use crate::lookups::fold;
use crate::undo::past_values::has_item;

const TARGETS_HINT: &str = "list the nodes: collective node list; a group follows --group; to undo a change of \
    several nodes, use --change with its ID from collective log";

/// Everything that was written to one node or group. Entries come after those that their author had seen.
pub(crate) struct EntityHistory {
    pub(crate) entity: Entity,
    pub(crate) entries: Vec<Entry>,
    /// For a group: the nodes that were added to it or removed from it.
    pub(crate) moved: Vec<MovedNode>,
    /// For a former name: the name that replaced it. The last entry has the present name instead, which undo needs.
    pub(crate) next_name: Option<String>,
    /// The changes that renamed it without copying its values.
    pub(crate) renames: Vec<ChangeId>,
}

/// One value that was written, or the nodes that one command added to a group or removed from it.
pub(crate) struct Entry {
    pub(crate) writing: Writing,
    pub(crate) edit: Option<ListEdit>,
}

/// A node that was added to the group or removed from it.
pub(crate) struct MovedNode {
    /// The change of the entry that lists this node.
    pub(crate) change: ChangeId,
    pub(crate) node: NodeName,
    pub(crate) is_added: bool,
    /// The node's list of groups before the change.
    pub(crate) before: String,
    /// Whether the node was removed altogether.
    pub(crate) is_gone: bool,
}

/// Identifies the command that wrote something, by the member's session and the number of the request. The previous
/// release did not record that number; its commands are distinguished by time.
pub(crate) type CommandId = (Actor, Option<u64>, WallTime);

fn request_of(writing: &Writing) -> Option<u64> {
    writing.requester.as_ref()?.request
}

pub(crate) fn command_of(writing: &Writing) -> CommandId {
    command(writing.actor, request_of(writing), writing.time)
}

/// Returns the command that wrote a change.
pub(crate) fn command_of_change(change: &Summary) -> CommandId {
    command(change.change.actor, change.request, change.time)
}

fn command(actor: Actor, request: Option<u64>, time: WallTime) -> CommandId {
    (actor, request, if request.is_some() { WallTime(0) } else { time })
}

/// Returns whether a list of groups contains `group`.
pub(crate) fn lists(groups: Option<&str>, group: &GroupName) -> bool {
    groups.is_some_and(|groups| listed(groups).contains(group))
}

/// Returns the IDs from which release 0.3 copied the node or group with this ID when it renamed it.
pub fn former_names(now: &Values, entity: &Entity) -> Vec<Entity> {
    let former = |of: &Entity| now.all_by_id(of, RENAMED_FROM).first().and_then(|name| of.namesake(name));
    let mut names = vec![entity.clone()];
    // A node may get back a name that it had.
    while let Some(next) = names.last().and_then(former).filter(|next| !names.contains(next)) {
        names.push(next);
    }
    names.split_off(1)
}

fn node_name(now: &Values, id: NodeName) -> NodeName {
    if let Entity::Node(name) = now.name(&Entity::Node(id.clone())) { name } else { id }
}

/// Returns the label by which users refer to a change. Each document numbers its changes separately, so the label names
/// the document, unless that is the one of the node or group.
pub(crate) fn label(entity: &Entity, change: ChangeId) -> String {
    let full = full_label(change);
    let own = format!("-{}.", entity.shard());
    full.replacen(&own, "-", 1)
}

/// Returns the label of a whole change: of everything that one command wrote. Changes of older releases have a label in
/// each document.
pub(crate) fn label_of(writing: &Writing) -> String {
    match request_of(writing) {
        Some(request) => command_label(writing.actor, request),
        None => full_label(writing.change),
    }
}

/// Returns that label from the metadata of a change alone.
pub(crate) fn label_of_change(change: &Summary) -> String {
    let of_command = change.request.map(|request| command_label(change.change.actor, request));
    of_command.unwrap_or_else(|| full_label(change.change))
}

/// Returns all labels by which users may refer to a change in any document.
pub(crate) fn names_of(change: &Summary) -> [String; 2] {
    [label_of_change(change), full_label(change.change)]
}

/// Returns the label of what a member wrote for one request.
pub(crate) fn command_label(actor: Actor, request: u64) -> String {
    format!("{}-r{request}", HEXLOWER.encode_display(&actor.0[8..12]))
}

/// Returns the label of a change that is the same for every node and group.
pub(crate) fn full_label(change: ChangeId) -> String {
    format!("{}-{}.{}", &change.actor.to_string()[16..24], change.shard, change.seq)
}

/// Returns what was written to a node or group with these IDs. For a group, it adds the group lists, definitions and
/// removals of the nodes that have ever listed it.
fn writings_about(history: &ChangeHistory, ids: &[&Entity]) -> Vec<Writing> {
    let groups: Vec<_> = ids.iter().filter(|id| matches!(id, Entity::Group(_))).map(|id| id.name()).collect();
    let lists_group = |of: &Entity, attribute: &str, value: &str| {
        attribute == GROUPS && matches!(of, Entity::Node(_)) && groups.iter().any(|group| has_item(value, group))
    };

    let mut found = Vec::new();
    for document in history.shard_histories() {
        let nodes = if groups.is_empty() { BTreeSet::new() } else { document.entities_with(&lists_group) };
        if !nodes.is_empty() || ids.iter().any(|id| id.shard() == document.id()) {
            found.extend(document.writings(&|of, attribute| {
                ids.contains(&of) || (matches!(attribute, GROUPS | PRESENT) && nodes.contains(of))
            }));
        }
    }
    found
}

impl EntityHistory {
    /// Finds what was written to a node or group, also under the names that it had before. `now` are the current
    /// values.
    ///
    /// # Errors
    /// A refusal if the target is not a group or a single node, or if nothing was ever written to it.
    pub(crate) fn find(full_history: ChangeHistory, target: &Target, now: &Values) -> Result<Self, Refusal> {
        let (entity, name) = match target {
            Target::Group(group) => (Entity::Group(group.clone()), group.to_string()),
            Target::Nodes(name) => {
                let node = NodeName::new(name).map_err(|_| {
                    let message = format!("{name} is not a single node");
                    Refusal::new(ErrorCode::BadData, message, TARGETS_HINT)
                })?;
                (Entity::Node(node), name.clone())
            }
        };
        let (asked, entity) = (entity.clone(), now.last_holder(&entity));
        let former = former_names(now, &entity);
        let written = writings_about(&full_history, &Vec::from_iter(former.iter().chain([&entity])));
        let names = former.iter().chain([&entity]).map(|name| (name.clone(), Self::of(name, &written, now)));
        let history = Self::join(&entity, names.collect());
        if history.entries.is_empty() {
            let kind = if matches!(target, Target::Group(_)) { "group" } else { "node" };
            let message = format!("no history found for {kind} {name}");
            return Err(Refusal::new(ErrorCode::NotFound, message, TARGETS_HINT));
        }
        Ok(history.with_names(asked, now))
    }

    /// Replaces the IDs by names. If `asked` is a former name, the history ends with the rename that gave it up.
    fn with_names(mut self, asked: Entity, now: &Values) -> Self {
        let current = now.name(&self.entity);
        let gave_up = |entry: &Entry| entry.writing.rename().is_some_and(|(from, _)| from == asked.name());
        let end = if current == asked { None } else { self.entries.iter().rposition(gave_up) };
        self.entries.truncate(end.map_or(usize::MAX, |end| end + 1));
        let next_name = end.and_then(|end| self.entries[end].writing.rename()).map(|(_, to)| to.to_owned());
        let writings = self.entries.iter().map(|entry| &entry.writing);
        let renames = writings.filter(|it| it.rename().is_some()).map(|it| it.change).collect();
        let mut entries = Vec::new();
        for (place, Entry { writing, edit }) in self.entries.into_iter().enumerate() {
            let writing = Writing { entity: asked.clone(), ..writing.with_names(now) };
            let entry = |attribute: &str, value: Option<&str>| {
                let (attribute, value) = (attribute.to_owned(), value.map(str::to_owned));
                Entry { writing: Writing { attribute, value, before: None, replaced: None, ..writing.clone() }, edit }
            };
            // A rename looks as it does in release 0.3: one name ends, and another begins.
            match writing.rename() {
                Some(_) if Some(place) == end => {
                    entries.extend([entry(PRESENT, None), entry(RENAMED_TO, Some(current.name()))]);
                }
                Some((from, _)) => entries.extend([entry(PRESENT, Some("1")), entry(RENAMED_FROM, Some(from))]),
                None => entries.push(Entry { writing, edit }),
            }
        }
        let named = |moved: MovedNode| MovedNode {
            node: node_name(now, moved.node),
            before: now.group_names(&moved.before).into_owned(),
            ..moved
        };
        Self { entity: asked, entries, moved: self.moved.into_iter().map(named).collect(), next_name, renames }
    }

    /// Collects what was written under one name.
    fn of(entity: &Entity, written: &[Writing], now: &Values) -> Self {
        let own = written.iter().filter(|writing| writing.entity == *entity).cloned();
        let entries = own.map(|writing| Entry { writing, edit: None }).collect();
        let mut history =
            Self { entity: entity.clone(), entries, moved: Vec::new(), next_name: None, renames: Vec::new() };
        if let Entity::Group(group) = entity {
            let of_nodes = written.iter().filter(|writing| matches!(writing.entity, Entity::Node(_))).cloned();
            history.add_nodes(group, of_nodes.collect(), now);
        }
        history
    }

    /// Joins what was written under each name. The values that a renaming moved are omitted, because nobody set them
    /// then, and so is what belongs to others that had one of the names.
    fn join(entity: &Entity, mut names: BTreeMap<Entity, Self>) -> Self {
        let mut name = entity.clone();
        let mut parts: Vec<Vec<Entry>> = Vec::new();
        while let Some(history) = names.get_mut(&name) {
            let entries = &mut history.entries;
            // Removing the node also clears the old name, which must not be mistaken for a rename.
            let is_renaming = |writing: &Writing| writing.attribute == RENAMED_FROM && writing.value.is_some();
            let Some(renaming) = entries.iter().rposition(|entry| is_renaming(&entry.writing)) else {
                parts.push(std::mem::take(entries));
                break;
            };
            let change = entries[renaming].writing.change;
            let begin = entries.iter().position(|entry| entry.writing.change == change).unwrap_or(renaming);
            let previous = entries[renaming].writing.value.as_deref().and_then(|value| name.namesake(value));
            let mut part = entries.split_off(begin);
            part.retain(|Entry { writing, .. }| {
                writing.change != change || matches!(writing.attribute.as_str(), PRESENT | RENAMED_FROM)
            });
            parts.push(part);
            let Some((previous, earlier)) = previous.and_then(|name| names.get_mut(&name).map(|found| (name, found)))
            else {
                break;
            };
            // Entries after the rename belong to other entities that have reused the name.
            let is_end = |entry: &Entry| {
                entry.writing.attribute == RENAMED_TO && entry.writing.value.as_deref() == Some(name.name())
            };
            let Some(end) = earlier.entries.iter().rposition(is_end).map(|at| earlier.entries[at].writing.change)
            else {
                break;
            };
            let end = earlier.entries.iter().position(|entry| entry.writing.change == end).unwrap_or_default();
            earlier.entries.truncate(end);
            name = previous;
        }
        let entries: Vec<Entry> = parts.into_iter().rev().flatten().collect();
        let kept: BTreeSet<_> = entries.iter().map(|entry| entry.writing.change).collect();
        let moved = names.into_values().flat_map(|history| history.moved);
        let moved = moved.filter(|moved| kept.contains(&moved.change)).collect();
        let named = |entry: Entry| Entry { writing: Writing { entity: entity.clone(), ..entry.writing }, ..entry };
        Self {
            entries: entries.into_iter().map(named).collect(),
            moved,
            entity: entity.clone(),
            next_name: None,
            renames: Vec::new(),
        }
    }

    /// Adds the nodes that joined or left the group. They are found in what was written to the group lists of all
    /// nodes.
    fn add_nodes(&mut self, group: &GroupName, of_nodes: Vec<Writing>, now: &Values) {
        // Defining a node changes no group, unless that undoes its removal.
        let is_undo = |writing: &Writing| writing.requester.as_ref().is_some_and(|by| by.undoes.is_some());
        let presence = of_nodes.iter().filter(|writing| writing.attribute == PRESENT);
        let (defined, removed): (Vec<_>, Vec<_>) = presence.partition(|writing| writing.value.is_some());
        let places = |writings: Vec<&Writing>| -> BTreeSet<_> {
            writings.into_iter().map(|writing| (writing.change, writing.entity.clone())).collect()
        };
        let defined = places(defined.into_iter().filter(|writing| !is_undo(writing)).collect());
        let removed = places(removed);
        let mut commands: BTreeMap<CommandId, Vec<Writing>> = BTreeMap::new();
        for writing in of_nodes {
            let is_moved = lists(writing.before.as_deref(), group) != lists(writing.value.as_deref(), group);
            let is_other = defined.contains(&(writing.change, writing.entity.clone()));
            if writing.attribute == GROUPS && writing.is_in_force && is_moved && !is_other {
                commands.entry(command_of(&writing)).or_default().push(writing);
            }
        }
        let mut commands: Vec<_> = commands.into_iter().collect();
        commands.sort_by_key(|(_, writings)| (writings[0].time, request_of(&writings[0])));
        for (command, writings) in commands {
            let same = self.entries.iter().rposition(|entry| command_of(&entry.writing) == command);
            let change = same.map_or(writings[0].change, |place| self.entries[place].writing.change);
            let first = &writings[0];
            let is_before = |entry: &Entry| {
                let other = &entry.writing;
                let is_later_request = other.actor == first.actor && request_of(other) > request_of(first);
                other.time < first.time || (other.time == first.time && !is_later_request)
            };
            let place = same.or_else(|| self.entries.iter().rposition(is_before)).map_or(0, |place| place + 1);
            let moved = writings.iter().filter_map(|writing| {
                let Entity::Node(node) = &writing.entity else { return None };
                let is_added = lists(writing.value.as_deref(), group);
                Some(MovedNode {
                    change,
                    node: node.clone(),
                    is_added,
                    before: writing.before.clone().unwrap_or_default(),
                    is_gone: removed.contains(&(writing.change, writing.entity.clone())),
                })
            });
            let moved: Vec<_> = moved.collect();
            for (edit, is_added) in [(ListEdit::Removed, false), (ListEdit::Added, true)] {
                let mut nodes: Vec<_> = moved
                    .iter()
                    .filter(|moved| moved.is_added == is_added)
                    .map(|moved| node_name(now, moved.node.clone()))
                    .collect();
                nodes.sort_unstable();
                if !nodes.is_empty() {
                    let writing = Writing {
                        entity: self.entity.clone(),
                        attribute: NODES.to_owned(),
                        value: Some(fold(&nodes)),
                        before: None,
                        replaced: None,
                        is_in_force: true,
                        change,
                        ..first.clone()
                    };
                    self.entries.insert(place, Entry { writing, edit: Some(edit) });
                }
            }
            self.moved.extend(moved);
        }
    }
}
