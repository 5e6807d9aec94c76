//! Summarizes for the user what an undo reverts, and who made that change.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{ListEdit, Undone};
use collective_db::{Entity, Writing};
use collective_nodes::attributes::PRESENT;
use collective_nodes::secrets;
use collective_types::count::count;
use collective_types::time::time_text;

/// How many attributes are named.
const LISTED_MAX: usize = 5;
/// How many characters of a value are shown.
const VALUE_CHARS_MAX: usize = 100;

/// The writes that an undo reverts.
#[derive(Debug, Default)]
pub(super) struct UndoSummary {
    first: Option<Undone>,
    defined: BTreeSet<Entity>,
    removed: BTreeSet<Entity>,
    renamed: BTreeSet<Entity>,
    set: BTreeSet<Entity>,
    /// The value that was written to each attribute; `None` if it differs between nodes.
    values: BTreeMap<String, Option<String>>,
}

impl UndoSummary {
    pub(super) fn add(&mut self, writing: &Writing) {
        self.add_edit(writing, None);
    }

    /// Adds a write, which may have put nodes into a group or taken them out.
    pub(super) fn add_edit(&mut self, writing: &Writing, edit: Option<ListEdit>) {
        let Writing { entity, attribute, value, requester, .. } = writing;
        self.first.get_or_insert_with(|| Undone {
            user: requester.as_ref().map(|by| by.user.clone()),
            written_at: time_text(writing.time),
            actor: Some(writing.actor),
            ..Undone::default()
        });
        if attribute == PRESENT {
            if value.is_some() { &mut self.defined } else { &mut self.removed }.insert(entity.clone());
            return;
        }
        if writing.rename().is_some() {
            self.renamed.insert(entity.clone());
            return;
        }
        self.set.insert(entity.clone());
        let name = match edit {
            Some(ListEdit::Added) => format!("{attribute},"),
            Some(ListEdit::Removed) => format!("{attribute}^"),
            None => attribute.clone(),
        };
        let words = match value {
            Some(value) => format!("{name}={}", quoted(secrets::shown(attribute, value))),
            None => format!("{name} cleared"),
        };
        self.values.entry(name).or_insert_with(|| Some(words.clone())).take_if(|others| *others != words);
    }

    /// Returns a short summary; `None` if nothing was added. `is_whole` means that the user has not named the nodes.
    pub(super) fn undone(&self, is_whole: bool) -> Option<Undone> {
        let value = |(name, words): (&String, &Option<String>)| words.clone().unwrap_or_else(|| format!("{name}=..."));
        let mut values: Vec<_> = self.values.iter().take(LISTED_MAX).map(value).collect();
        let more = self.values.len() - values.len();
        values.extend((more > 0).then(|| format!("and {more} more")));
        values.extend((is_whole && !self.set.is_empty()).then(|| format!("on {}", named(&self.set))));
        let presence = [(&self.defined, "defined"), (&self.removed, "removed"), (&self.renamed, "renamed")].into_iter();
        let presence = presence.filter(|(all, _)| !all.is_empty()).map(|(all, how)| format!("{} {how}", named(all)));
        let parts: Vec<_> = presence.chain((!values.is_empty()).then(|| values.join(" "))).collect();
        Some(Undone { what: parts.join("; "), ..self.first.clone()? })
    }
}

/// Names one node or group, and counts several.
fn named(entities: &BTreeSet<Entity>) -> String {
    let groups = entities.iter().filter(|entity| matches!(entity, Entity::Group(_))).count();
    match (entities.first(), entities.len() - groups, groups) {
        (Some(node), 1, 0) => node.name().to_owned(),
        (Some(group), 0, 1) => format!("group {}", group.name()),
        (_, nodes, 0) => count(nodes, "node"),
        (_, 0, groups) => count(groups, "group"),
        (_, nodes, groups) => format!("{} and {}", count(nodes, "node"), count(groups, "group")),
    }
}

/// Returns the beginning of a value, in quotes unless it is one word.
fn quoted(value: &str) -> String {
    let mut shown: String = value.chars().take(VALUE_CHARS_MAX).collect();
    if shown.len() < value.len() {
        shown.push_str("...");
    }
    if shown.is_empty() || shown.contains(char::is_whitespace) { format!("\"{shown}\"") } else { shown }
}
