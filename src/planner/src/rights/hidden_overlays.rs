//! Warns of a write after which the overlays of one group hide those of another. Such lists are not joined, because
//! a node would get private files that its own list leaves out.

use std::collections::BTreeMap;

use collective_api::{Note, OVERLAYS, overlay_names};
use collective_nodes::attributes::{Source, groups_of};
use collective_nodes::expression::has_braces;
use collective_types::name::{GroupName, NodeName};

use crate::lookups::some_of;
use crate::rights::effect::Effect;

/// Returns a warning if the write hides an overlay from a node.
pub(super) fn warning(effect: &Effect<'_>) -> Option<Note> {
    let after = &effect.after;
    if after.groups().all(|group| after.group_attribute(group, OVERLAYS).is_none()) {
        return None;
    }
    let mut affected = BTreeMap::<_, Vec<_>>::new();
    for node in &effect.nodes {
        let Some(name) = &node.new else { continue };
        let known = node.old.as_ref().map(|old| hidden(effect.before, old)).unwrap_or_default();
        for (overlay, group) in hidden(after, name).into_iter().filter(|(overlay, _)| !known.contains_key(overlay)) {
            affected.entry((overlay, group)).or_default().push(name.clone());
        }
    }
    let ((overlay, group), nodes) = affected.pop_first()?;
    Some(Note::warning(format!(
        "the overlay {overlay} of the group {group} does not reach {}, because only the first group that \
                 sets {OVERLAYS} counts; list all overlays there",
        some_of(&nodes)
    )))
}

/// Returns the overlays that only a later group of a node lists, each with such a group.
fn hidden<'a>(source: &'a impl Source, node: &NodeName) -> BTreeMap<&'a str, GroupName> {
    let mut found = BTreeMap::new();
    // A node's own list is meant to replace the others.
    if source.node_attribute(node, OVERLAYS).is_some() {
        return found;
    }
    let groups = groups_of(source, node).into_iter();
    let mut lists = groups.filter_map(|group| Some((source.group_attribute(&group, OVERLAYS)?, group)));
    // An empty list also replaces the others on purpose, and an expression may name any overlay.
    let Some((first, _)) = lists.next().filter(|(list, _)| !list.is_empty() && !has_braces(list)) else { return found };
    let applied = overlay_names(first);
    for (list, group) in lists.filter(|(list, _)| !has_braces(list)) {
        let others = overlay_names(list).into_iter().filter(|name| !applied.contains(name));
        found.extend(others.map(|name| (name, group.clone())));
    }
    found
}
