//! `Inventory`: the nodes, groups and attributes that a file contains, whatever its format.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::{EVERYTHING, NODERANGE, Owner, Source};
use collective_nodes::schema;
use collective_types::name::{AttributeName, GroupName, NodeName};
use collective_types::note::Notes;

use crate::{Coverage, Pruning, Replace, Scope, UserRole};

/// The beginning of [`Inventory::skipped_note`].
pub const SKIPPED_PREFIX: &str = "skipped columns and keys: ";
/// The size of values from which a part of an inventory gets no further nodes.
const PART_BYTES: usize = 512 << 10;

/// The contents of an inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The groups.
    pub groups: BTreeSet<GroupName>,
    /// The nodes, each with its groups in order of precedence.
    pub nodes: BTreeMap<NodeName, Vec<GroupName>>,
    /// Values of attributes.
    pub assignments: BTreeMap<Owner, Vec<(AttributeName, String)>>,
    /// The places in a native file of the values that name members.
    pub places: BTreeMap<Owner, Vec<(AttributeName, String)>>,
    /// The detected format, such as "an Ansible inventory".
    pub read_as: &'static str,
    /// Where in the document its records are, unless they are all of it.
    pub part: String,
    /// How its columns, keys or variables were read.
    pub columns: Vec<ColumnReading>,
    /// The guesses that were made, other than the mapping of columns.
    pub guesses: Vec<String>,
    /// The columns that the user named and the file lacks, each with a message that says so.
    pub absent: BTreeMap<String, String>,
    /// Whether one of the user's column mappings had no effect.
    pub is_misnamed: bool,
    /// Whether the file is one of several pages.
    pub is_partial: bool,
    /// The warnings about invalid rows and values that were skipped.
    pub dropped: Vec<String>,
    /// Whether a skipped entry may have named a node, so that the absence of a node means nothing.
    pub has_dropped_rows: bool,
    /// Whether the inventory is only compared with the database.
    pub is_check: bool,
    /// The number of secrets that were removed from it, because the user may not compare them.
    pub secrets_not_compared: usize,
    /// Whether known machines are renamed; see [`Reading::rename`](crate::Reading::rename).
    pub rename: Option<bool>,
    /// How the nodes that it lacks are removed; none if they stay.
    pub pruning: Option<Pruning>,
    /// What the file itself claims to describe.
    pub coverage: Coverage,
    /// Further groups that its nodes leave with `regroup`, unless it lists them there.
    pub prune_groups: Vec<String>,
    /// Whether nodes and groups that exist are left as they are.
    pub new_only: bool,
    /// Whether the nodes that cannot be written because of a partition are left out.
    pub skip_unreachable: bool,
    /// Whether nodes lose the groups and values within the scope that it does not give them.
    pub regroup: bool,
    /// The groups and attributes that it describes.
    pub scope: Scope,
    /// The attributes of which a value was skipped, so that their absence means nothing.
    pub unreliable: BTreeSet<String>,
    /// The name of its file, under which the scope is remembered.
    pub file: Option<String>,
    /// Notes for the user, such as what was left out and why.
    pub warnings: Notes,
    /// Whether the format has no attributes of groups, as in a table. Then a value that a node already has, from its
    /// groups or an expression, is not written.
    pub is_flat: bool,
    /// The names that the file has for the nodes which it renames, by their stored names.
    pub new_names: BTreeMap<NodeName, NodeName>,
    /// Values that are only suspected to be secrets, each with the attribute that would hold it in clear text.
    pub supposed: BTreeMap<AttributeName, AttributeName>,
    /// Nodes that may be groups: in most tables of xCAT, rows about both look the same.
    pub doubtful: BTreeSet<NodeName>,
    /// The users of the other tool.
    pub roles: Vec<UserRole>,
    /// Attributes to clear.
    pub cleared: BTreeMap<Owner, Vec<AttributeName>>,
    /// The groups that nodes leave.
    pub left_groups: BTreeMap<NodeName, Vec<String>>,
    /// The success message, if the write is not an ordinary import.
    pub message: Option<String>,
    /// Whether the inventory is refused unless all of it is valid.
    pub strict: bool,
    /// The stored data that the inventory replaces.
    pub replace: Replace,
}

/// How a column, key or variable was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ColumnReading {
    /// Its name in the file.
    pub name: String,
    /// Where it goes: `node`, `groups`, an attribute, or nothing if it is left out.
    pub to: String,
    /// One of its values, unless they are secrets.
    pub example: String,
    /// Why it is mapped there, if that does not follow from its name.
    pub why: String,
    /// Whether that is a guess.
    pub is_guess: bool,
}

impl Inventory {
    /// Returns the nodes that it defines or changes. A node may occur more than once.
    pub fn named_nodes(&self) -> impl Iterator<Item = &NodeName> {
        let owners = self.assignments.keys().chain(self.cleared.keys());
        let changed = owners.filter_map(|owner| if let Owner::Node(node) = owner { Some(node) } else { None });
        self.nodes.keys().chain(changed.filter(|node| !self.nodes.contains_key(*node)))
    }

    /// Removes these nodes from the inventory.
    pub fn leave_nodes(&mut self, nodes: &BTreeSet<NodeName>) {
        for node in nodes {
            self.nodes.remove(node);
            self.left_groups.remove(node);
            self.assignments.remove(&Owner::Node(node.clone()));
            self.cleared.remove(&Owner::Node(node.clone()));
        }
    }

    /// Removes the secrets, and counts them.
    pub fn leave_secrets(&mut self) {
        for values in self.assignments.values_mut() {
            let before = values.len();
            values.retain(|(name, _)| !schema::is_sealed(name.as_str()));
            self.secrets_not_compared += before - values.len();
        }
    }

    /// Reports an invalid entry that is skipped.
    pub(crate) fn report_dropped(&mut self, message: String) {
        self.warnings.push(message.clone());
        self.dropped.push(message);
    }

    /// Returns the value that a node or group has for an attribute.
    pub fn value_of(&self, owner: &Owner, attribute: &str) -> Option<&str> {
        self.assignments.get(owner)?.iter().find(|(name, _)| name.as_str() == attribute).map(|(_, value)| &**value)
    }

    /// Returns the noderange that a group follows.
    pub fn noderange(&self, group: &GroupName) -> Option<&str> {
        self.value_of(&Owner::Group(group.clone()), NODERANGE)
    }

    /// Adds a part that was [taken](Self::take_part) from an inventory.
    pub fn append(&mut self, part: Self) {
        (self.is_flat, self.replace, self.regroup) = (part.is_flat, part.replace, part.regroup);
        self.groups.extend(part.groups);
        self.nodes.extend(part.nodes);
        self.assignments.extend(part.assignments);
        self.cleared.extend(part.cleared);
        self.left_groups.extend(part.left_groups);
        self.new_names.extend(part.new_names);
    }

    /// Returns the note that lists the columns and keys which are not imported.
    pub fn skipped_note(&self) -> Option<String> {
        let names: Vec<_> = self.columns.iter().filter(|it| it.to.is_empty()).map(|it| it.name.as_str()).collect();
        (!names.is_empty()).then(|| format!("{SKIPPED_PREFIX}{}", names.join(", ")))
    }

    /// Returns whether it undoes a change.
    pub const fn is_undo(&self) -> bool {
        self.message.is_some()
    }

    /// Returns whether it is the import of a user's file, and neither a restore nor an undo.
    pub fn is_file(&self) -> bool {
        self.replace == Replace::Nothing && !self.is_undo()
    }

    /// Removes the attributes of groups that exist, unless the inventory replaces them too. Returns these groups.
    pub fn leave_existing_groups(&mut self, source: &impl Source) -> BTreeSet<GroupName> {
        if self.replace != Replace::Nodes {
            return BTreeSet::new();
        }
        let is_kept = |group: &GroupName| group.as_str() == EVERYTHING || source.group_exists(group);
        let mut left = BTreeSet::new();
        self.assignments.retain(|owner, _| match owner {
            Owner::Group(group) if is_kept(group) => !left.insert(group.clone()),
            _ => true,
        });
        left
    }

    /// Removes nodes from groups that follow a noderange, because the nodes of such groups are computed. Returns these
    /// groups.
    pub fn leave_dynamic_groups(&mut self, source: &impl Source) -> BTreeSet<GroupName> {
        if self.replace == Replace::All {
            // The groups will be those of the inventory.
            return BTreeSet::new();
        }

        let is_dynamic = |group: &&GroupName| {
            let cleared = self.cleared.get(&Owner::Group((*group).clone()));
            source.group_attribute(group, NODERANGE).is_some_and(|text| !text.is_empty())
                && cleared.is_none_or(|names| names.iter().all(|name| name.as_str() != NODERANGE))
        };
        let dynamic: BTreeSet<_> = source.groups().filter(is_dynamic).collect();
        self.leave_groups(|group| dynamic.contains(group))
    }

    /// Removes the nodes from some groups. Returns those that had any.
    pub fn leave_groups(&mut self, is_left: impl Fn(&GroupName) -> bool) -> BTreeSet<GroupName> {
        self.nodes.values_mut().flat_map(|groups| groups.extract_if(.., |group| is_left(group))).collect()
    }

    /// Removes and returns a part that can be processed separately: first all groups, then at most `nodes` nodes at a
    /// time. Returns `None` if nothing is left.
    pub fn take_part(&mut self, nodes: usize) -> Option<Self> {
        let empty = Self { is_flat: self.is_flat, replace: self.replace, regroup: self.regroup, ..Self::default() };
        let mut part = Self { groups: std::mem::take(&mut self.groups), ..empty.clone() };
        while let Some(entry) = self.assignments.last_entry().filter(|entry| matches!(entry.key(), Owner::Group(_))) {
            part.assignments.extend([entry.remove_entry()]);
        }
        while let Some(entry) = self.cleared.last_entry().filter(|entry| matches!(entry.key(), Owner::Group(_))) {
            part.cleared.extend([entry.remove_entry()]);
        }
        if part == empty {
            let mut bytes = 0;
            while part.nodes.len() < nodes
                && bytes < PART_BYTES
                && let Some((node, groups)) = self.nodes.pop_first()
            {
                let entity = Owner::Node(node.clone());
                let values = self.assignments.get(&entity).into_iter().flatten();
                bytes += values.map(|(_, value)| value.len()).sum::<usize>();
                part.assignments.extend(self.assignments.remove_entry(&entity));
                part.cleared.extend(self.cleared.remove_entry(&entity));
                part.left_groups.extend(self.left_groups.remove_entry(&node));
                part.new_names.extend(self.new_names.remove_entry(&node));
                part.nodes.insert(node, groups);
            }
        }
        (part != empty).then_some(part)
    }
}
