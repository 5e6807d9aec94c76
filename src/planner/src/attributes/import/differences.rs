//! Describes the plan of an import: as the lines of a dry run, and as the data of a check.

use std::collections::{BTreeMap, BTreeSet};

use collective_api::{
    AttributeEffect, Difference, DifferenceKind, Done, ImportReport, NodeRename, Refusal, ValueChange,
};
use collective_db::{Entity, Put, Values};
use collective_nodes::attributes::derived::Resolver;
use collective_nodes::attributes::{Changed, Lineage, Origin, Owner, PRESENT, Shown, Source, groups_of, values_of};
use collective_nodes::{schema, secrets};
use collective_types::name::NodeName;

use crate::lookups::owner_of;
use crate::planner::capacity::check_capacity;
use crate::planner::{Planner, footprint};
use crate::plans::{PlannedWrite, describe};
use crate::rights::review::review;

/// The number of examples for each attribute whose inherited or computed values change.
const EXAMPLES_MAX: usize = 3;

/// Returns the puts that users see. The values of a removed node or group go without saying, except for its secrets,
/// which no file brings back.
fn shown_puts(puts: &[Put]) -> impl Iterator<Item = &Put> {
    let removed: BTreeSet<_> = puts.iter().filter(|put| is_removal(put)).map(|put| &put.entity).collect();
    let is_always_shown = |put: &Put| &*put.attribute == PRESENT || schema::is_sealed(&put.attribute);
    puts.iter().filter(move |put| is_always_shown(put) || !removed.contains(&put.entity))
}

fn is_removal(put: &Put) -> bool {
    &*put.attribute == PRESENT && put.value.is_none()
}

/// Returns the response to the dry run of an import.
pub(crate) fn preview(plan: PlannedWrite, import: Option<Box<ImportReport>>) -> Done {
    let mut changes: Vec<_> = shown_puts(&plan.puts).filter_map(describe).collect();
    changes.extend(import.iter().flat_map(|report| &report.renames).map(NodeRename::change_line));

    let changed = Some(!changes.is_empty());
    let PlannedWrite { message, notes, .. } = plan;
    Done { message, notes, changes, dry_run: true, changed, import, ..Done::default() }
}

impl Planner {
    /// Completes a check: it gets the warnings of the import, but needs none of its rights.
    pub(super) fn finish_check(&self, plan: &mut PlannedWrite, report: &mut ImportReport) -> Result<(), Refusal> {
        self.add_differences(&plan.puts, report)?;
        check_capacity(&self.values, &plan.puts)?;
        plan.notes.extend(self.warn_about_local_copy());

        if !plan.puts.is_empty() {
            plan.notes.extend(review(&self.values, &plan.puts, self.review_context())?.warnings);
        }
        Ok(())
    }

    /// Adds the differences that these puts and the report's renames would resolve.
    fn add_differences(&self, puts: &[Put], report: &mut ImportReport) -> Result<(), Refusal> {
        self.memory.spend(footprint::of_differences(&self.values, puts))?;
        report.differences = shown_puts(puts).filter_map(|put| difference_of(&self.values, put)).collect();
        report.differences.extend(report.renames.iter().map(|NodeRename { from, to, .. }| Difference {
            change: DifferenceKind::Renamed,
            node: Some(from.clone()),
            group: None,
            attribute: None,
            old: Some(from.to_string()),
            new: Some(to.to_string()),
        }));
        report.effects = effects(&self.values, puts, &report.renames);
        Ok(())
    }
}

fn difference_of(stored: &Values, put: &Put) -> Option<Difference> {
    let (node, group) = match &put.entity {
        Entity::Node(node) => (Some(node.clone()), None),
        Entity::Group(group) => (None, Some(group.clone())),
        _ => return None,
    };
    let name = &*put.attribute;
    if name == PRESENT {
        let change = if put.value.is_some() { DifferenceKind::Created } else { DifferenceKind::Removed };
        return Some(Difference { change, node, group, attribute: None, old: None, new: None });
    }
    if schema::is_internal(name) {
        return None;
    }

    let mut old = stored.get(&put.entity, name).map(str::to_owned);
    if let Some(node) = node.as_ref().filter(|node| old.is_none() && stored.node_exists(node)) {
        old = values_of(&Lineage::new(stored, node), node, &[name]).pop().filter(|value| !value.is_empty());
    }
    let masked = |value: &str| secrets::shown(name, value).to_owned();
    Some(Difference {
        change: if put.value.is_some() { DifferenceKind::Set } else { DifferenceKind::Cleared },
        node,
        group,
        attribute: Some(name.to_owned()),
        old: old.as_deref().map(masked),
        new: put.value.as_deref().map(masked),
    })
}

/// Returns the changes of effective values that the puts do not show: those of inherited values and expressions.
fn effects(before: &Values, puts: &[Put], renames: &[NodeRename]) -> Vec<AttributeEffect> {
    let visible = puts.iter().filter(|put| !schema::is_internal(&put.attribute));
    let written: BTreeSet<_> = visible.map(|put| &put.entity).collect();
    if written.is_empty() && renames.is_empty() {
        return Vec::new();
    }
    let changes = puts.iter().filter_map(|put| Some((owner_of(&put.entity)?, &*put.attribute, put.value.as_deref())));
    let imported = Changed::new(before, changes);

    // Expressions depend on the name, so a renamed node is evaluated under its new one.
    let new_names: BTreeMap<&NodeName, &NodeName> = renames.iter().map(|rename| (&rename.from, &rename.to)).collect();
    let mut moved = Vec::new();
    for NodeRename { from, to, .. } in renames {
        let values = imported.node_attributes(from).chain([(PRESENT, "1")]);
        moved.extend(values.map(|(name, value)| (Owner::Node(to.clone()), name, Some(value))));
    }
    let after = Changed::new(&imported, moved.into_iter());
    let old_values = Resolver::new(before);
    let new_values = Resolver::new(&after);

    let mut effects = BTreeMap::<String, AttributeEffect>::new();
    for node in before.nodes() {
        let new_name = new_names.get(node).copied();
        if !(new_name.is_some() || is_affected(before, node, &written)) || !after.node_exists(node) {
            continue;
        }
        let is_public = |name: &str| !schema::is_sealed(name);
        let old = old_values.values(node, is_public);
        let new = new_values.values(new_name.unwrap_or(node), is_public);
        for name in old.keys().chain(new.keys().filter(|name| !old.contains_key(*name))) {
            let (old, new) = (old.get(name), new.get(name));
            let (old_text, new_text) = (old.map_or("", Shown::text), new.map_or("", Shown::text));
            let is_indirect = new.or(old).is_some_and(|it| it.expression.is_some() || it.from != Origin::Own);
            if old_text == new_text || !is_indirect {
                continue;
            }

            let empty = || AttributeEffect { attribute: (*name).to_owned(), ..AttributeEffect::default() };
            let effect = effects.entry((*name).to_owned()).or_insert_with(empty);
            effect.nodes += 1;
            if effect.examples.len() < EXAMPLES_MAX {
                let (old, new) = (old_text.to_owned(), new_text.to_owned());
                effect.examples.push(ValueChange { node: node.clone(), old, new });
            }
        }
    }
    effects.into_values().collect()
}

/// Returns whether a node or one of its groups is written.
pub(super) fn is_affected(stored: &Values, node: &NodeName, written: &BTreeSet<&Entity>) -> bool {
    written.contains(&Entity::Node(node.clone()))
        || groups_of(stored, node).into_iter().any(|group| written.contains(&Entity::Group(group)))
}
