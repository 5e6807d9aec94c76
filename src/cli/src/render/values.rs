//! Formats the values of attributes, their history and their conflicts as text.

use std::collections::BTreeSet;

use collective_api::{AttributeValue, Attributes, Conflicts, EntityAttributes, History, ListEdit, PastValue};
use collective_client::NodeSink;

use super::{Form, Style};
use crate::text::Text;

/// Formats attributes as Confluent does: `node: attribute: value`, with its text for blame, plus author and date.
pub(super) fn attributes(attributes: &Attributes, style: Style) -> String {
    let mut lines = AttributeLines::new(style.form);
    attributes.nodes.iter().for_each(|entity| lines.write(entity));
    lines.text.finish()
}

/// The text of a response with attributes. It takes a fraction of the memory of that response.
pub(crate) struct AttributeLines {
    pub(crate) text: Text,
    /// The number of nodes, including those without attributes.
    pub(crate) nodes: usize,
    form: Form,
}

impl AttributeLines {
    pub(crate) fn new(form: Form) -> Self {
        Self { text: Text::default(), nodes: 0, form }
    }

    fn write(&mut self, entity: &EntityAttributes) {
        self.nodes += 1;
        for (name, value) in &entity.attributes {
            let value = value_text(value, self.form == Form::Blame);
            self.text.line([&entity.node, ": ", name.as_str(), ":", &value].concat());
        }
    }
}

impl NodeSink for AttributeLines {
    fn restart(&mut self) {
        *self = Self::new(self.form);
    }

    fn add(&mut self, node: EntityAttributes) {
        self.write(&node);
    }
}

fn value_text(value: &AttributeValue, blame: bool) -> String {
    let mut text = value.value.as_ref().map(|value| [" ", value].concat()).unwrap_or_default();
    if !blame && value.problem.is_none() {
        return text;
    }

    // Scripts search for this text of Confluent.
    text.extend(value.problem.as_ref().map(|problem| format!(" *ERROR* BROKEN EXPRESSION: {problem}")));
    let mut origin = Vec::new();
    origin.extend(value.inherited_from.as_ref().map(|group| format!("inherited from group {group}")));
    origin.extend(value.expression.as_ref().map(|text| format!("derived from expression \"{text}\"")));
    match (&value.written_by, &value.written_at) {
        (Some(author), Some(when)) => origin.push(format!("written by {author} at {when}")),
        (Some(author), None) => origin.push(format!("written by {author}")),
        (None, Some(when)) => origin.push(format!("written at {when}")),
        (None, None) => {}
    }
    if !origin.is_empty() {
        text.push_str(&format!(" ({})", origin.join(", ")));
    }
    text
}

/// Omits the entries for the beginning and the end of a name, where another entry shows that as a rename.
pub(crate) fn without_halves_of_renames(written: &[PastValue]) -> impl Iterator<Item = &PastValue> {
    let is_rename = |entry: &&PastValue| [History::RENAMED_FROM, History::RENAMED_TO].contains(&&*entry.attribute);
    let renames: BTreeSet<_> = written.iter().filter(is_rename).map(|entry| &entry.change).collect();
    written.iter().filter(move |entry| entry.attribute != History::EXISTS || !renames.contains(&entry.change))
}

/// Describes an entry of a history that is about the node or group itself; `None` if it is about an attribute.
pub(crate) fn lifecycle_event(written: &PastValue) -> Option<String> {
    match (written.attribute.as_str(), &written.value) {
        (History::EXISTS, Some(_)) => Some("defined".to_owned()),
        (History::EXISTS, None) => Some("removed".to_owned()),
        (History::RENAMED_FROM, Some(name)) => Some(format!("renamed from {name}")),
        (History::RENAMED_TO, Some(name)) => Some(format!("renamed to {name}")),
        _ => None,
    }
}

pub(super) fn history(history: &History, style: Style) -> String {
    let rows = without_halves_of_renames(&history.written).map(|written| {
        let what = match (lifecycle_event(written), &written.value) {
            (Some(event), _) => event,
            (None, Some(value)) => {
                let sign = match written.edit {
                    Some(ListEdit::Added) => ",=",
                    Some(ListEdit::Removed) => "^=",
                    None => "=",
                };
                format!("{}{sign}{value}", written.attribute)
            }
            (None, None) => format!("{} cleared", written.attribute),
        };
        let by = match &written.user {
            Some(user) => format!("{user}@{}", written.written_by),
            None => written.written_by.clone(),
        };
        let command = written.command.clone().unwrap_or_else(|| "-".to_owned());
        vec![written.written_at.clone(), by, command, written.change.clone(), what]
    });
    style.table(&["TIME", "BY", "COMMAND", "CHANGE", "WHAT"], rows.collect())
}

pub(super) fn conflicts(conflicts: &Conflicts) -> String {
    let mut text = Text::default();
    for conflict in &conflicts.conflicts {
        for (place, value) in conflict.values.iter().enumerate() {
            let word = if place == 0 { "in force" } else { "overruled" };
            let value = value_text(value, true);
            text.line(format!("{}: {}:{value} [{word}]", conflict.node, conflict.attribute));
        }
    }
    text.finish()
}
