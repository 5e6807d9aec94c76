//! Remembers which groups and attributes the imports of a file have covered, so that `--prune` can remove those that
//! have left the file altogether.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use collective_api::Right;
use collective_db::internal_keys::IMPORT_PREFIX;
use collective_db::{Entity, Put};
use collective_import::{Inventory, Scope};
use collective_nodes::attributes::{GROUPS, Source};
use collective_nodes::schema::VALUE_BYTES_MAX;
use collective_types::name::NodeName;
use data_encoding::HEXLOWER;

use crate::planner::Planner;

impl Planner {
    /// Returns the scope of the earlier imports of a file.
    pub(super) fn earlier_scope(&self, inventory: &Inventory) -> Scope {
        let stored = setting_of(inventory).and_then(|name| self.values.get(&Entity::Settings, &name));
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Returns the put that remembers the scope for the next import, if that has changed. `removed` are the nodes
    /// that this import removes.
    pub(super) fn record_scope(&self, inventory: &Inventory, earlier: &Scope, removed: &[NodeName]) -> Option<Put> {
        // The stored scope determines what the next import removes, including from the nodes of other users.
        if !self.has_right(&Right::Edit) {
            return None;
        }
        let name = setting_of(inventory)?;

        let mut scope = inventory.scope.clone();
        if inventory.regroup && inventory.dropped.is_empty() {
            scope.groups.extend(self.groups_left_to_prune(inventory, earlier, removed));
        } else {
            scope.extend(earlier.clone());
        }

        let text = serde_json::to_string(&scope).ok()?;
        (scope != *earlier && text.len() <= VALUE_BYTES_MAX).then(|| Put::setting(name, Some(text)))
    }

    /// Returns the groups that have left a file, and still have nodes that the file lacks and the import keeps.
    fn groups_left_to_prune(&self, inventory: &Inventory, earlier: &Scope, removed: &[NodeName]) -> BTreeSet<String> {
        let former = &earlier.groups - &inventory.scope.groups;
        if former.is_empty() {
            return former;
        }

        let removed = BTreeSet::from_iter(removed);
        let kept = self.values.nodes().filter(|node| !inventory.nodes.contains_key(*node) && !removed.contains(node));
        let groups = kept.flat_map(|node| self.values.node_attribute(node, GROUPS).unwrap_or_default().split(','));
        groups.filter(|group| former.contains(*group)).map(str::to_owned).collect()
    }
}

/// Returns the name of the setting with the scope of a file. A native file states its own coverage.
fn setting_of(inventory: &Inventory) -> Option<String> {
    if inventory.is_complete() {
        return None;
    }
    let hash = digest(&SHA256, inventory.file.as_ref()?.as_bytes());
    Some(format!("{IMPORT_PREFIX}{}", HEXLOWER.encode(&hash.as_ref()[..8])))
}
