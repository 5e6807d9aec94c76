//! Estimates how many bytes the steps of planning a write allocate. `tests/system/limits.py` checks that they
//! are high enough.

use collective_db::{Put, Values};
use collective_import::Inventory;
use collective_nodes::attributes::plan::{TEXT_BYTES_MAX, VALUES_MAX};
use collective_nodes::attributes::{Assignment, Owner, Source};

/// A value in a draft and then in the list of puts, without its text.
const DRAFTED_VALUE_BYTES: usize = 260;
/// A put during the review, and then in the database, without its text.
const STORED_PUT_BYTES: usize = 130;
/// The size of a put as a line in the output of a dry run.
const DESCRIBED_PUT_BYTES: usize = 70;
/// A difference in the response to a check, and its JSON, without its text.
const DIFFERENCE_BYTES: usize = 600;

/// Estimates the puts for assignments to nodes or groups.
pub(crate) fn of_assignments(stored: &impl Source, owners: &[Owner], assignments: &[Assignment]) -> usize {
    let (mut values, mut text, mut rewritten) = (1, 0, 0);
    for assignment in assignments {
        match assignment {
            Assignment::Set { value, .. } => text += value.len(),
            Assignment::Add { attribute, items } | Assignment::Remove { attribute, items } => {
                text += items.iter().map(String::len).sum::<usize>();
                rewritten +=
                    owners.iter().filter_map(|it| it.own(stored, attribute.as_str())).map(str::len).sum::<usize>();
            }
            Assignment::Clear { pattern } if pattern.contains('*') => {
                rewritten = rewritten.max(of_removal(stored, owners));
            }
            Assignment::Clear { .. } => {}
        }
        values += 1;
    }
    if owners.len() * assignments.len() > VALUES_MAX || owners.len() * text > TEXT_BYTES_MAX {
        // The draft refuses this at once, and names the limit.
        return 0;
    }
    owners.len() * (values * DRAFTED_VALUE_BYTES + text) + rewritten
}

/// Estimates the puts that clear all values of nodes or groups.
pub(crate) fn of_removal(stored: &impl Source, owners: &[Owner]) -> usize {
    owners.iter().map(|owner| owner.all_own(stored).count() + 1).sum::<usize>() * DRAFTED_VALUE_BYTES
}

/// Estimates a copy of an inventory.
pub(crate) fn of_inventory(inventory: &Inventory) -> usize {
    let values = inventory.assignments.values().flatten().map(|(_, value)| size_of::<Put>() + value.len());
    inventory.nodes.len() * DRAFTED_VALUE_BYTES + values.sum::<usize>()
}

/// Estimates the differences that a check lists for these puts.
pub(crate) fn of_differences(stored: &Values, puts: &[Put]) -> usize {
    let old = |put: &Put| stored.get(&put.entity, &put.attribute).map_or(0, str::len);
    of_finishing(puts, true) + puts.iter().map(|put| DIFFERENCE_BYTES + 2 * old(put)).sum::<usize>()
}

/// Estimates the review of puts, and their conversion to a response or to changes.
pub(crate) fn of_finishing(puts: &[Put], is_dry_run: bool) -> usize {
    let overhead = if is_dry_run { DESCRIBED_PUT_BYTES } else { STORED_PUT_BYTES };
    let text = |put: &Put| put.entity.name().len() + put.attribute.len() + put.value.as_ref().map_or(0, String::len);
    puts.iter().map(|put| overhead + 2 * text(put)).sum()
}
