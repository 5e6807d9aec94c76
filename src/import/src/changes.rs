//! Computes the changes that an import makes, and the notes in its response.

use std::borrow::Cow;
use std::collections::BTreeSet;

use collective_nodes::attributes::plan::Draft;
use collective_nodes::attributes::{Assignment, AttributeError, Change, GROUPS, Owner, Source, leave_repeated};
use collective_types::name::{AttributeName, GroupName};

use crate::{Inventory, Replace};

/// Maximum number of nodes in an inventory.
pub const NODES_MAX: usize = 100_000;

/// Returns the changes that an inventory makes: new nodes and groups are defined, and different values are set. Values
/// are removed only if the inventory [replaces](Replace) them.
///
/// The inventory's groups are placed before those that an existing node already has, or replace them. `known` are
/// groups that another part of the same inventory defines. `open` returns a stored secret in clear, given its
/// attribute.
///
/// # Errors
/// [`AttributeError`] names the node or group and the attribute that cannot be changed in this way.
pub fn changes(
    source: &impl Source,
    plan: &Inventory,
    known: &BTreeSet<GroupName>,
    open: &dyn Fn(&str, &str) -> Option<String>,
) -> Result<Vec<Change>, AttributeError> {
    let mut draft = Draft::new(source).knowing(known);
    let kept = |owner: &Owner| plan.assignments.get(owner).map_or(&[][..], Vec::as_slice);
    for group in plan.groups.iter().cloned().map(Owner::Group) {
        draft.define(&group);
        if plan.replace == Replace::All {
            draft.clear_all_but(&group, kept(&group));
        }
    }
    for (node, groups) in &plan.nodes {
        let entity = Owner::Node(node.clone());
        draft.define(&entity);
        let Ok(attribute) = AttributeName::new(GROUPS) else { continue };
        let items: Vec<String> = groups.iter().map(ToString::to_string).collect();
        if let Some(left) = plan.left_groups.get(node) {
            draft.assign(&entity, &Assignment::Remove { attribute: attribute.clone(), items: left.clone() })?;
        }
        if plan.replace != Replace::Nothing {
            draft.clear_all_but(&entity, kept(&entity));
            draft.assign(&entity, &Assignment::Set { attribute, value: items.join(",") })?;
        } else if !items.is_empty() {
            draft.assign(&entity, &Assignment::Add { attribute, items })?;
        }
    }
    // A group can only become dynamic once its attributes are gone, and the other way around.
    for (entity, attributes) in &plan.cleared {
        for attribute in attributes {
            draft.assign(entity, &Assignment::Clear { pattern: attribute.to_string() })?;
        }
    }
    for (entity, attributes) in &plan.assignments {
        let mut attributes = Cow::Borrowed(attributes);
        if let (true, Owner::Node(node)) = (plan.is_flat, entity) {
            let groups = draft.own(entity, GROUPS).unwrap_or_default().split(',');
            let groups: Vec<GroupName> = groups.filter_map(|name| GroupName::new(name.trim()).ok()).collect();
            leave_repeated(source, node, plan.new_names.get(node), &groups, attributes.to_mut(), open);
        }
        for (attribute, value) in &*attributes {
            let assignment = Assignment::Set { attribute: attribute.clone(), value: value.clone() };
            draft.assign(entity, &assignment)?;
        }
    }
    Ok(draft.changes())
}

/// Returns the notes in the response to an import that name the format and the guesses.
pub fn reading_notes(inventory: &Inventory) -> Vec<String> {
    let mut notes = Vec::new();
    // A restore and an undo have no file whose format was detected.
    if inventory.replace == Replace::Nothing && !inventory.read_as.is_empty() {
        notes.push(format!("read as {}", inventory.read_as));
    }
    notes.extend(inventory.guesses.iter().map(|guess| format!("guessed: {guess}")));
    for column in inventory.columns.iter().filter(|column| column.is_guess) {
        notes.push(format!("guessed: {} -> {}: {}", column.name, column.to, column.why));
    }
    notes
}

/// Returns the note that a node and a group have the same name.
pub fn shared_name_note(name: &str) -> String {
    format!("a node and a group are both named {name}; in a noderange, write @{name} to select the group")
}
