//! Finds the recordings that belong to a node.
//!
//! Releases up to 0.10 name a recording after the node, so such a file may have the lines of several nodes. Only the
//! time of a line tells whose it is.

use std::path::Path;
use std::time::Duration;

use collective_db::internal_keys::NAME;
use collective_db::{Entity, Values};
use collective_nodes::attributes::PRESENT;
use collective_store::{Recording, recording_names};
use collective_types::name::NodeName;
use collective_types::time::WallTime;

/// Returns the recordings of the node that has a name, or that had it when it was removed.
pub(super) fn of(state_dir: &Path, values: &Values, node: &NodeName) -> Vec<Recording> {
    let Some(key) = values.definition_key(node) else { return of_removed(state_dir, values, node) };
    let named = named_at(values, node);
    let mut recordings = vec![Recording { since: named, ..Recording::whole(node.to_string()) }, Recording::whole(key)];

    // The ID of a renamed node is its first name, which another node may have been given since.
    let id = values.node_id(node);
    if id != node {
        let until = named.into_iter().chain(named_at(values, id)).min();
        recordings.insert(0, Recording { name: id.to_string(), since: written_at(values, node, PRESENT), until });
    }
    recordings
}

fn of_removed(state_dir: &Path, values: &Values, node: &NodeName) -> Vec<Recording> {
    let Entity::Node(id) = values.last_holder(&Entity::Node(node.clone())) else { return Vec::new() };
    // The node has only been renamed.
    if values.node_name(&id).is_some() {
        return Vec::new();
    }
    let prefix = format!("{id}@");
    let names = recording_names(state_dir).into_iter();
    names.filter(|name| name == node.as_str() || name.starts_with(&prefix)).map(Recording::whole).collect()
}

/// Returns when a node got its name; none if there is no such node.
fn named_at(values: &Values, node: &NodeName) -> Option<WallTime> {
    values.definition_key(node)?;
    written_at(values, node, NAME).max(written_at(values, node, PRESENT))
}

/// Returns the end of the second in which a value was written. The database has no finer time, and the lines of that
/// second may be those of the previous node.
fn written_at(values: &Values, node: &NodeName, attribute: &str) -> Option<WallTime> {
    values.author(&Entity::Node(node.clone()), attribute).map(|(_, time)| time.plus(Duration::from_secs(1)))
}
