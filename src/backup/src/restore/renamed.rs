//! Makes a restore follow the renames since the backup, so that it does not define a machine a second time.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::text::fold_for_people;
use collective_api::{ErrorCode, Note, Notes, Refusal, Renames, Target, call};
use collective_nodes::attributes::NODERANGE;
use collective_types::name::GroupName;

use super::Selection;
use crate::{Ask, MANY_TIMEOUT, query};

/// Gives the nodes and groups of a backup of this collective their present names. Returns notes about that.
///
/// `then` are the renames at the time of the backup.
pub(super) fn follow_renames(
    ask: &mut Ask<'_>,
    then: &Renames,
    selection: &mut Selection,
) -> Result<Vec<String>, Refusal> {
    let now = query(ask, call::Renames, MANY_TIMEOUT)?;
    let had_nodes = !selection.nodes.is_empty();
    let groups = Names::new(&then.groups, &now.groups);
    for name in selection.groups.keys().filter(|name| groups.present(name).is_none()) {
        // The nodes join the group that has taken the name, unless it selects its nodes itself.
        if !is_dynamic(ask, name)? {
            selection.existing_groups.insert(name.clone());
        }
    }

    let notes = apply(&Names::new(&then.nodes, &now.nodes), &groups, selection);
    match notes.last() {
        Some(note) if had_nodes && selection.nodes.is_empty() => {
            Err(Refusal::new(ErrorCode::Exists, note, "first rename the node or group that now has the name"))
        }
        _ => Ok(notes),
    }
}

fn is_dynamic(ask: &mut Ask<'_>, group: &str) -> Result<bool, Refusal> {
    let Ok(group) = GroupName::new(group) else { return Ok(false) };
    let names = vec![NODERANGE.to_owned()];
    let found =
        query(ask, call::Attributes { target: Target::Group(group), names, blame: false, stale: false }, MANY_TIMEOUT)?;
    let mut values = found.nodes.iter().flat_map(|group| group.attributes.values());
    Ok(values.any(|one| one.value.as_ref().is_some_and(|value| !value.is_empty())))
}

/// Returns a warning for the nodes and groups of another collective's backup whose names this collective has renamed.
///
/// Those may stem from an earlier restore, or be unrelated. The IDs of two collectives cannot tell, so the restore must
/// not overwrite them.
pub(super) fn warn_of_duplicates(ask: &mut Ask<'_>, selection: &Selection) -> Result<Notes, Refusal> {
    let now = query(ask, call::Renames, MANY_TIMEOUT)?;
    let mut names = renamed_away(selection.nodes.iter().map(|node| &node.name), &now.nodes);
    names.extend(renamed_away(selection.groups.keys(), &now.groups));
    if names.is_empty() {
        return Ok(Notes::new());
    }
    Ok([Note::warning(format!(
        "renamed in this collective, and also restored under the former name, because the backup is from \
                 another collective: {}",
        fold_for_people(names)
    ))]
    .into())
}

/// Returns those of the names that a node or group has given up by a rename, and that none has now.
fn renamed_away<'a>(names: impl Iterator<Item = &'a String>, renames: &BTreeMap<String, String>) -> Vec<&'a str> {
    let taken: BTreeSet<_> = renames.values().collect();
    names.filter(|name| renames.contains_key(*name) && !taken.contains(name)).map(String::as_str).collect()
}

fn apply(nodes: &Names<'_>, groups: &Names<'_>, selection: &mut Selection) -> Vec<String> {
    let (mut renamed, mut skipped) = (Vec::new(), Vec::new());
    let mut follow = |names: &Names, name: &str| {
        let present = names.present(name).map(str::to_owned);
        match &present {
            Some(present) if present != name => renamed.push(present.clone()),
            Some(_) => {}
            None => skipped.push(name.to_owned()),
        }
        present
    };
    selection.nodes.retain_mut(|node| {
        node.groups = groups.memberships(&node.groups);
        follow(nodes, &node.name).map(|present| node.name = present).is_some()
    });
    let saved = std::mem::take(&mut selection.groups).into_iter();
    selection.groups = saved.filter_map(|(name, group)| Some((follow(groups, &name)?, group))).collect();
    let notes = [
        (renamed, "renamed since the backup, and restored under the current name"),
        (skipped, "not restored, because another node or group now has the same name"),
    ];
    let notes = notes.into_iter().filter(|(names, _)| !names.is_empty());
    notes.map(|(names, what)| format!("{what}: {}", fold_for_people(names.iter().map(String::as_str)))).collect()
}

/// The current names of the nodes, or of the groups, in a backup.
struct Names<'a> {
    /// The ID by the name in the backup, and the present name by the ID, for those that were renamed.
    ids: BTreeMap<&'a str, &'a str>,
    present: &'a BTreeMap<String, String>,
    /// The current names of all renamed nodes or groups.
    taken: BTreeSet<&'a str>,
}

impl<'a> Names<'a> {
    fn new(then: &'a BTreeMap<String, String>, now: &'a BTreeMap<String, String>) -> Self {
        let ids = then.iter().map(|(id, name)| (name.as_str(), id.as_str())).collect();
        Self { ids, present: now, taken: now.values().map(String::as_str).collect() }
    }

    /// Maps the groups of a node. In place of a removed group, it joins the one that has taken the name.
    fn memberships(&self, saved: &[String]) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let present = saved.iter().map(|group| self.present(group).unwrap_or(group));
        present.filter(|group| seen.insert(*group)).map(str::to_owned).collect()
    }

    /// Maps a name in the backup to the current one; `None` if its owner was removed and a rename reused the name.
    fn present<'s>(&'s self, name: &'s str) -> Option<&'s str> {
        match self.present.get(self.ids.get(name).copied().unwrap_or(name)) {
            Some(present) => Some(present),
            None => (!self.taken.contains(name)).then_some(name),
        }
    }
}
