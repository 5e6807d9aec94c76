//! Completes what members of release 0.3 left unfinished in document format 1, before format 2 is written.
//!
//! That release renames by copying all values and deleting the originals, in two documents, and merges concurrent edits
//! of a group list afterwards. Either may have been interrupted.

use std::collections::{BTreeMap, BTreeSet};

use collective_nodes::attributes::{GROUPS, PRESENT, Source, list_text, listed};
use collective_nodes::schema;
use collective_types::name::GroupName;

use super::internal_keys::{EDITS, FORMAT, FORMERLY, NAME_FLAG, RENAMED_FROM, RENAMED_TO};
use super::{Entity, Put, Values};

/// The last edit of each group in a list: its number, and whether the node joined the group.
type Edits = BTreeMap<GroupName, (u64, bool)>;

impl Values {
    /// Returns whether the migration to document format 2 is complete.
    pub fn is_migrated(&self) -> bool {
        self.get(&Entity::Settings, FORMAT).is_some()
    }

    /// Returns the next writes of the migration. The last step marks it as complete.
    pub fn migration_step(&self) -> Vec<Put> {
        let steps: [fn(&Self) -> Vec<Put>; 3] = [Self::merged_lists, Self::ended_renames, Self::regrouped_nodes];
        steps.into_iter().map(|step| step(self)).find(|puts| !puts.is_empty()).unwrap_or_else(|| {
            let flags = self.rename_flags().map(|(flag, _)| Put::setting(flag, None));
            flags.chain([Put::setting(FORMAT, Some("2".to_owned()))]).collect()
        })
    }

    /// Returns the writes that merge concurrently edited group lists. The result is their union, without the groups
    /// whose last edit was a removal.
    pub(crate) fn merged_lists(&self) -> Vec<Put> {
        let nodes: BTreeSet<_> = self.contested(GROUPS).chain(self.contested(EDITS)).collect();
        let mut puts = Vec::new();
        for node in nodes.into_iter().cloned().map(Entity::Node) {
            let edits = self.edits(&node);
            let mut groups = Vec::new();
            for group in self.all(&node, GROUPS).iter().flat_map(|list| listed(list)) {
                if !groups.contains(&group) && edits.get(&group).is_none_or(|(_, has_joined)| *has_joined) {
                    groups.push(group);
                }
            }
            puts.extend([Put::new(node.clone(), GROUPS, list_text(&groups)), Put::new(node, EDITS, None)]);
        }
        puts
    }

    /// Returns the settings with which members of release 0.3 announce renames, each with the old and the new name.
    fn rename_flags(&self) -> impl Iterator<Item = (&str, Vec<&str>)> {
        let flags =
            self.entity(&Entity::Settings).into_iter().flatten().filter(|(name, _)| name.starts_with(NAME_FLAG));
        flags.map(|(name, value)| (name, value.split(' ').skip(1).collect()))
    }

    /// Parses the values of [`EDITS`], such as `2,2 -gpu,1 +rack1`.
    fn edits(&self, node: &Entity) -> Edits {
        let parse = |text: &str| {
            let (number, edit) = text.split_once(' ')?;
            let (sign, group) = edit.split_at_checked(1)?;
            Some((GroupName::new(group).ok()?, (number.parse().ok()?, sign == "+")))
        };
        let mut edits = Edits::new();
        for (group, edit) in self.all(node, EDITS).iter().flat_map(|note| note.split(',')).filter_map(parse) {
            let last = edits.entry(group).or_default();
            *last = edit.max(*last);
        }
        edits
    }

    /// Returns the writes that remove the original of a renamed entity if only its copy was stored. What was written to
    /// the original since then goes to the copy.
    fn ended_renames(&self) -> Vec<Put> {
        let nodes = self.rows().filter(|(_, row)| row.get(FORMERLY).is_some());
        let nodes = nodes.map(|(node, _)| Entity::Node(node.clone()));
        let copies = nodes.chain(self.groups().cloned().map(Entity::Group));

        let mut puts = Vec::new();
        for copy in copies {
            // A former name may have been defined again. Only the definition that the rename ended is the original.
            let still_defined = |former: &str| {
                let (name, definition) = former.split_once(' ')?;
                let original = copy.namesake(name)?;
                self.get(&original, PRESENT)?;
                (self.versions(&original, PRESENT).next_back()?.op.to_string() == definition).then_some(original)
            };
            let Some(original) = self.get(&copy, FORMERLY).and_then(|names| names.split(',').find_map(still_defined))
            else {
                continue;
            };

            // The original is removed, and the values that it got after the copy was made move to the copy.
            let time = |entity: &Entity, attribute: &str| self.author(entity, attribute).map(|(_, time)| time);
            for (attribute, value) in self.entity(&original).into_iter().flatten() {
                puts.push(Put::new(original.clone(), attribute, None));
                let copied = time(&copy, attribute).max(time(&copy, FORMERLY));
                if !schema::is_internal(attribute) && time(&original, attribute) > copied {
                    puts.push(Put::new(copy.clone(), attribute, Some(value.to_owned())));
                }
            }
            puts.push(Put::new(original, RENAMED_TO, Some(copy.name().to_owned())));
        }
        puts
    }

    /// Returns the writes that list a group under the name that it has, if its rename reached only some documents.
    fn regrouped_nodes(&self) -> Vec<Put> {
        let mut renamed = BTreeMap::new();
        for (_, names) in self.rename_flags() {
            let [Ok(old), Ok(new)] = &names.into_iter().map(GroupName::new).collect::<Vec<_>>()[..] else { continue };
            if self.group_exists(old) && !self.group_exists(new) {
                renamed.insert(new.clone(), old.clone());
            } else if !self.group_exists(old) && self.group_attribute(new, RENAMED_FROM) == Some(old.as_str()) {
                renamed.insert(old.clone(), new.clone());
            }
        }
        let mut puts = Vec::new();
        for (node, row) in self.rows() {
            let groups = listed(row.get(GROUPS).unwrap_or_default());
            if groups.iter().any(|group| renamed.contains_key(group)) {
                let groups = groups.iter().map(|group| renamed.get(group).unwrap_or(group));
                puts.push(Put::new(Entity::Node(node.clone()), GROUPS, list_text(groups)));
            }
        }
        puts
    }
}
