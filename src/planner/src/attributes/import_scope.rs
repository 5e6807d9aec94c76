//! Remembers which groups and attributes the imports of a file have covered, so that `--prune` can remove those that
//! have left the file altogether.

use collective_api::Right;
use collective_db::internal_keys::IMPORT_PREFIX;
use collective_db::{Entity, Put};
use collective_import::{Inventory, Scope};
use collective_nodes::schema::VALUE_BYTES_MAX;
use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};

use crate::planner::Planner;
use crate::rights::needs::has_right;

impl Planner {
    /// Extends the scope of an inventory by that of earlier imports of its file. Returns the put that remembers the
    /// scope for the next import.
    pub(crate) fn extend_scope(&self, inventory: &mut Inventory) -> Option<Put> {
        let hash = digest(&SHA256, inventory.file.as_ref()?.as_bytes());
        let name = format!("{IMPORT_PREFIX}{}", HEXLOWER.encode(&hash.as_ref()[..8]));
        let stored = self.values.get(&Entity::Settings, &name);
        let current = inventory.scope.clone();
        inventory.scope.extend(stored.and_then(|text| serde_json::from_str::<Scope>(text).ok()).unwrap_or_default());
        let text = serde_json::to_string(if inventory.regroup { &current } else { &inventory.scope }).ok()?;
        // The stored scope determines what the next import removes, including from the nodes of other users.
        let may_store = self.person().is_none_or(|person| has_right(&self.values, person, &Right::Edit));
        (may_store && text.len() <= VALUE_BYTES_MAX && stored != Some(&text)).then(|| Put::setting(name, Some(text)))
    }
}
