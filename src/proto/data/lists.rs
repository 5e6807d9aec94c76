//! Merges lists of groups that several members changed at the same moment.
//!
//! Each list then has what every author added and removed. If all authors merged a list at once, their lists would meet again.
//! So the author of the lowest version merges it at once, and the others a moment later if it is still needed. If all of
//! them died, the leader does it.

use std::collections::{BTreeMap, BTreeSet};

use crate::nodes::attributes::GROUPS;
use crate::proto::context::Context;
use crate::proto::data::Data;
use crate::proto::data::asked::Asked;
use crate::proto::document::{Documents, Entity, Merged, PRESENT, Put, Touched};
use crate::proto::time::Instant;

/// The maximum number of lists that are merged in one turn.
const TURN_MAX: usize = 250;

/// The lists that several members changed at the same moment, by their nodes.
#[derive(Debug)]
pub(crate) struct Lists {
    noted: BTreeMap<Entity, Noted>,
    /// When another member last merged one. While it goes on, this one waits.
    merged_at: Instant,
    is_leader: bool,
}

/// When a list was noticed, and when this member merges it.
#[derive(Clone, Copy, Debug)]
struct Noted {
    at: Instant,
    due: Instant,
    /// Whether only the leader merges it.
    is_left: bool,
}

impl Lists {
    /// Finds the lists that were left when this member stopped.
    pub(crate) fn of(documents: &Documents) -> Self {
        let noted = Noted { at: Instant::ZERO, due: Instant::ZERO, is_left: false };
        let left = documents.values().contested(GROUPS).map(|node| (Entity::Node(node.clone()), noted));
        Self { noted: left.collect(), merged_at: Instant::ZERO, is_leader: false }
    }

    /// Returns whether a request is about lists that are not merged yet.
    pub(super) fn concern(&self, asked: &Asked) -> bool {
        let is_about = |entity: &Entity| matches!(entity, Entity::Node(node) if asked.is_about_groups_of(node));
        self.noted.keys().any(is_about)
    }

    /// Returns whether a list is not merged yet. Its versions may not tell: an edit that cleared it has left none.
    pub(super) fn is_unmerged(&self, node: &Entity) -> bool {
        self.noted.contains_key(node)
    }

    fn is_due(&self, noted: &Noted, now: Instant) -> bool {
        noted.due <= now && (self.is_leader || !noted.is_left)
    }
}

impl Data {
    /// Notes lists that must be merged after these attributes changed.
    pub(super) fn note_lists(&mut self, now: Instant, touched: &[Touched]) {
        let lists = touched.iter().filter(|touched| touched.attribute == GROUPS);
        let mut edited = BTreeSet::new();
        for Touched { entity, is_contested, is_beside, .. } in lists {
            if !*is_contested && !*is_beside {
                edited.extend(self.lists.is_unmerged(entity).then(|| entity.clone()));
            } else if self.documents.get(entity, PRESENT).is_some() {
                let noted = self.lists.noted.entry(entity.clone());
                let noted = noted.or_insert(Noted { at: now, due: now, is_left: false });
                (noted.due, noted.is_left) = (now, false);
            }
        }
        // An edit that leaves one version need not have merged the list: its author may not know that another one cleared it.
        let unmerged = self.documents.merged_lists(&edited, GROUPS);
        for merged in edited.iter().filter(|node| !unmerged.contains_key(node)) {
            self.lists.noted.remove(merged);
            self.lists.merged_at = now;
        }
    }

    /// Merges the lists that are due, up to a number of them.
    pub(crate) fn merge_lists(&mut self, cx: &mut Context, is_leader: bool) {
        self.lists.is_leader = is_leader;
        let now = cx.now.boot;
        let due = self.lists.noted.iter().filter(|(_, noted)| self.lists.is_due(noted, now));
        let due: BTreeSet<Entity> = due.map(|(node, _)| node.clone()).take(TURN_MAX).collect();
        if due.is_empty() {
            return;
        }
        let mut puts = Vec::new();
        let mut merged = self.documents.merged_lists(&due, GROUPS);
        for node in due {
            let Some(Merged { list, authors }) = merged.remove(&node) else {
                self.lists.noted.remove(&node);
                continue;
            };
            let Some(noted) = self.lists.noted.get_mut(&node) else { continue };
            let (pause, place) =
                (cx.roster.timing.renewal() / 4, authors.iter().position(|author| *author == self.actor));
            let since = noted.at.max(self.lists.merged_at);
            noted.is_left = place.is_none();
            noted.due = match place.map(u32::try_from) {
                Some(Ok(0)) => noted.at,
                Some(Ok(place)) => since + pause * place,
                _ => since + cx.roster.timing.lease(),
            };
            if self.lists.noted.get(&node).is_some_and(|noted| self.lists.is_due(noted, now)) {
                self.lists.noted.remove(&node);
                puts.push(Put { entity: node, attribute: GROUPS.into(), value: list });
            }
        }
        if !puts.is_empty() {
            self.write_in_background(cx, puts);
        }
    }

    /// Returns when this member merges the next list.
    pub(super) fn lists_due(&self) -> Option<Instant> {
        let own = self.lists.noted.values().filter(|noted| self.lists.is_leader || !noted.is_left);
        own.map(|noted| noted.due).min()
    }
}
