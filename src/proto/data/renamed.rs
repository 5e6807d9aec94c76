//! Shows a node under one name while its renaming arrives.
//!
//! The old name and the new one are in two documents, and a member that lags may have the new one only. So a renaming notes
//! under the new name which definitions it ends ([`FORMERLY`]), and answers leave those out. A node that gets one of these
//! names later has another definition, and is shown.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::nodes::name::NodeName;
use crate::proto::data::Data;
use crate::proto::document::{Ahead, Documents, Entity, FORMERLY, Put, Touched, Values};
use crate::proto::time::Instant;

/// How long an old name is left out. If its end has not arrived by then, the renaming broke off, and people must see both.
const HIDDEN_FOR: Duration = Duration::from_secs(60);
/// The maximum number of former names that are noted. The documents of the names between may be late, too.
const NAMES_MAX: usize = 4;

/// The new names that arrived lately, with the time when they did.
#[derive(Debug)]
pub(super) struct Renamed(BTreeMap<Entity, Instant>);

impl Renamed {
    /// Finds the renamings of which a part was missing when this member stopped.
    pub(super) fn of(documents: &Documents, now: Instant) -> Self {
        let values = documents.values();
        let renamed = values.rows().filter(|(_, row)| row.get(FORMERLY).is_some());
        let renamed = renamed.map(|(node, _)| Entity::Node(node.clone()));
        Self(renamed.filter(|new| not_ended(values, new).next().is_some()).map(|new| (new, now)).collect())
    }

    /// Notes the new names among attributes that changed.
    pub(super) fn note(&mut self, now: Instant, touched: &[Touched]) {
        for Touched { entity, .. } in touched.iter().filter(|touched| touched.attribute == FORMERLY) {
            self.0.retain(|_, since| now.since(*since) < HIDDEN_FOR);
            self.0.insert(entity.clone(), now);
        }
    }
}

impl Data {
    /// Returns the values that answers show.
    pub(crate) fn shown_values(&self, now: Instant) -> Values {
        let stored = self.documents.values();
        let lately = self.renamed.0.iter().filter(|(_, since)| now.since(**since) < HIDDEN_FOR);
        stored.without(lately.flat_map(|(new, _)| not_ended(stored, new)))
    }
}

/// Returns the write that notes under a node's new name which definitions its renaming ends.
pub(crate) fn note_of_renaming(stored: &Ahead<'_>, old: &Entity, new: &Entity) -> Put {
    let last = stored.definition(old).map(|definition| format!("{} {definition}", old.name()));
    let before = stored.get(old, FORMERLY).into_iter().flat_map(|names| names.split(','));
    let names: Vec<_> = last.as_deref().into_iter().chain(before).take(NAMES_MAX).collect();
    Put { entity: new.clone(), attribute: FORMERLY.into(), value: Some(names.join(",")) }
}

/// Returns the former names of a node that are still there.
fn not_ended<'a>(values: &'a Values, new: &Entity) -> impl Iterator<Item = NodeName> + use<'a> {
    values.get(new, FORMERLY).unwrap_or_default().split(',').filter_map(|former| {
        let (name, definition) = former.split_once(' ')?;
        let name = NodeName::new(name).ok()?;
        (values.definition(&Entity::Node(name.clone()))? == definition).then_some(name)
    })
}
