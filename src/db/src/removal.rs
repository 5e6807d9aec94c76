//! Keeps an unconfirmed removal from deleting a node or group that a later command wrote to (R18).
//!
//! Logical time orders the versions of each value, but a removal concerns all values of its entity. It therefore takes
//! two writes. The first only announces it, and a majority must have that before the second is written. A later command
//! thus finds either the removal or its announcement. In the latter case it defines the entity again with all its
//! values, which gives each of them a later logical time than the removal.

use std::collections::BTreeSet;

use collective_nodes::attributes::PRESENT;
use collective_types::manager_record::ManagerRecord;

use super::internal_keys::{NAME, REMOVING, belongs_to_name};
use super::{Entity, Put, Values};

fn is_removal(put: &Put) -> bool {
    &*put.attribute == PRESENT && put.value.is_none()
}

impl Values {
    /// Returns the announcements that a command must write before it may write these puts.
    pub fn announce_removals(&self, puts: &[Put], command: &str) -> Vec<Put> {
        // The announcement of another command may exist on this member alone.
        let is_announced = |entity| self.get(entity, REMOVING) == Some(command);
        let removed = puts.iter().filter(|put| is_removal(put)).map(|put| &put.entity);
        removed
            .filter(|entity| self.get(entity, PRESENT).is_some() && !is_announced(entity))
            .map(|entity| Put { entity: entity.clone(), attribute: REMOVING.into(), value: Some(command.to_owned()) })
            .collect()
    }

    /// Returns whether a removal of the entity is in progress, or was interrupted and may still arrive.
    pub fn is_removal_announced(&self, entity: &Entity) -> bool {
        self.get(entity, REMOVING).is_some()
    }

    /// Returns what must precede these puts in the same write, so that no announced removal can overrule them.
    pub fn cancel_removals<'a>(&self, puts: impl Iterator<Item = &'a Put> + Clone) -> Vec<Put> {
        let written = puts.clone().filter(|put| !belongs_to_name(&put.attribute)).map(|put| &put.entity);
        let mut kept: BTreeSet<_> = written.filter(|entity| self.is_removal_announced(entity)).collect();
        for put in puts.filter(|put| is_removal(put)) {
            kept.remove(&put.entity);
        }
        let mut again = Vec::new();
        for entity in kept {
            for (attribute, value) in self.entity(entity).into_iter().flatten() {
                // A put of the name would be a rename, and no removal deletes the others.
                if ![NAME, ManagerRecord::ATTRIBUTE].contains(&attribute) && !belongs_to_name(attribute) {
                    let value = (attribute != REMOVING).then(|| value.to_owned());
                    again.push(Put { entity: entity.clone(), attribute: attribute.into(), value });
                }
            }
        }
        again
    }
}
