//! Shows a node under one name while its renaming arrives. docs/internals/why-safety.md has the limits.
//!
//! The old name and the new one are in two documents, and a member that lags may have only one of them:
//!
//! | what has arrived | what answers show |
//! |---|---|
//! | the new name | only that. It notes which definitions it ends ([`FORMERLY`]); a node that gets an old name later has another one |
//! | two new names, which two members gave at the same moment | the one that will stay, as far as that is known here |
//! | the end of the old name | the node as it was, until the new name is here, or a majority lacks it, too |

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::proto::context::Context;
use crate::proto::data::Data;
use crate::proto::data::repeats::CHAIN_MAX;
use crate::proto::document::{
    Ahead, ChangeId, Documents, Entity, FORMERLY, KeptRow, PRESENT, Put, RENAMED_FROM, RENAMED_TO, Touched, Values,
};
use crate::proto::time::Instant;

/// How long an old name is left out. If its end has not arrived by then, the renaming broke off, and people must see both.
const HIDDEN_FOR: Duration = Duration::from_secs(60);
/// For how many leases a new name may be on its way to a majority.
const AWAITED_FOR: u32 = 2;
/// The maximum number of former names that are noted. The documents of the names between may be late, too.
const NAMES_MAX: usize = 8;

/// The renamings of which a part may be missing.
#[derive(Debug)]
pub(crate) struct Renamed {
    /// The new names that arrived lately, with the time when they did, by each of their former names.
    later: BTreeMap<Entity, BTreeMap<Entity, Instant>>,
    /// Those of them that may stand beside another name of their node. Reads look at these only, so they cost no more
    /// after thousands of renamings.
    doubled: BTreeMap<Entity, Instant>,
    /// When the names that are not new any more are next forgotten.
    forget_at: Instant,
    /// The old names that ended before the new ones arrived.
    old: BTreeMap<Entity, Ended>,
}

/// A node whose old name has ended.
#[derive(Debug)]
struct Ended {
    row: KeptRow,
    at: Instant,
    /// The number of the last comparison before that.
    after: u64,
}

impl Renamed {
    /// Finds the old names whose end was missing when this member stopped.
    pub(super) fn of(documents: &Documents, now: Instant) -> Self {
        let values = documents.values();
        let renamed = values.rows().filter(|(_, row)| row.get(FORMERLY).is_some());
        let renamed = renamed.map(|(node, _)| Entity::Node(node.clone()));
        let doubled = renamed.filter(|new| !not_ended(values, new).is_empty()).map(|new| (new, now)).collect();
        Self { later: BTreeMap::new(), doubled, forget_at: now, old: BTreeMap::new() }
    }

    /// Notes which new names stand beside another one, after a node got a name or lost it.
    fn note(&mut self, values: &Values, now: Instant, Touched { entity, attribute, .. }: &Touched) {
        if attribute == PRESENT && values.get(entity, PRESENT).is_none() && !self.old.contains_key(entity) {
            self.doubled.remove(entity);
        }
        let changed = match attribute.as_str() {
            PRESENT => vec![entity.clone()],
            FORMERLY => {
                let former: Vec<_> = former_names(values, entity).collect();
                for old in &former {
                    self.later.entry(old.clone()).or_default().insert(entity.clone(), now);
                }
                former
            }
            _ => return,
        };
        for (new, since) in changed.iter().filter_map(|old| self.later.get(old)).flatten() {
            let is_rival = |other: &Entity| other != new && values.get(other, PRESENT).is_some();
            let is_beside = |old: Entity| {
                self.old.contains_key(&old) || self.later.get(&old).is_some_and(|names| names.keys().any(is_rival))
            };
            // A name that has ended too, but is still shown, has its former names in the row that was kept.
            if self.old.contains_key(new)
                || !not_ended(values, new).is_empty()
                || former_names(values, new).any(is_beside)
            {
                self.doubled.insert(new.clone(), *since);
            } else {
                self.doubled.remove(new);
            }
        }
    }

    /// Forgets the names that are not new any more, from time to time.
    fn forget(&mut self, now: Instant) {
        if now < self.forget_at {
            return;
        }
        self.forget_at = now + HIDDEN_FOR;
        for names in self.later.values_mut().chain([&mut self.doubled]) {
            names.retain(|_, since| now.since(*since) < HIDDEN_FOR);
        }
        self.later.retain(|_, names| !names.is_empty());
    }

    /// Returns how many new names each read looks at.
    #[cfg(test)]
    pub(crate) fn looked_at(&self) -> usize {
        self.doubled.len()
    }

    /// Returns whether answers show a node under a name that has ended.
    pub(super) fn are_awaited(&self) -> bool {
        !self.old.is_empty()
    }
}

impl Data {
    /// Makes a change visible, and notes the parts of renamings that it has.
    pub(super) fn apply_durable(&mut self, now: Instant, id: &ChangeId) -> Vec<Touched> {
        let keep = |old: &Entity| Some((old.clone(), self.documents.values().keep(old)?));
        let before: Vec<_> = self.documents.renamed_ahead(id.shard).filter_map(keep).collect();
        let touched = self.documents.durable(id);
        let values = self.documents.values();
        for (old, row) in before.into_iter().filter(|(old, _)| !is_there(values, old)) {
            self.renamed.old.insert(old, Ended { row, at: now, after: self.comparisons.round });
        }
        touched.iter().for_each(|touched| self.renamed.note(values, now, touched));
        touched
    }

    /// Fetches the new names that are missing. One that a majority lacks for long, too, was removed since.
    pub(crate) fn await_new_names(&mut self, cx: &mut Context) {
        self.renamed.forget(cx.now.boot);
        let mut old = std::mem::take(&mut self.renamed.old);
        let is_over = |Ended { at, after, .. }: &Ended| {
            cx.now.boot.since(*at) >= cx.roster.timing.lease() * AWAITED_FOR && self.has_caught_up(cx, *after)
        };
        old.retain(|old, ended| !is_there(self.documents.values(), old) && !is_over(ended));
        if let Some(after) = old.values().map(|ended| ended.after).max() {
            self.catch_up(cx, after);
        }
        self.renamed.old = old;
    }

    /// Returns the values that answers show.
    pub(crate) fn shown_values(&self, now: Instant) -> Values {
        let mut shown = self.documents.values().clone();
        self.renamed.old.iter().for_each(|(old, ended)| shown.show_again(old, &ended.row));
        let lately = self.renamed.doubled.iter().filter(|(_, since)| now.since(**since) < HIDDEN_FOR);
        let lately: Vec<_> = lately.map(|(new, _)| new).collect();
        let ended: Vec<_> = lately.iter().flat_map(|new| not_ended(&shown, new)).collect();
        ended.iter().for_each(|old| shown.hide(old));
        rivals(&shown, lately).into_iter().for_each(|new| shown.hide(new));
        shown
    }
}

/// Returns the write that notes under a node's new name which definitions its renaming ends.
pub(crate) fn note_of_renaming(stored: &Ahead<'_>, old: &Entity, new: &Entity) -> Put {
    let last = stored.definition(old).map(|definition| format!("{} {definition}", old.name()));
    let before = stored.get(old, FORMERLY).into_iter().flat_map(|names| names.split(','));
    let names: Vec<_> = last.as_deref().into_iter().chain(before).take(NAMES_MAX).collect();
    Put { entity: new.clone(), attribute: FORMERLY.into(), value: Some(names.join(",")) }
}

/// Returns the former names of a node.
fn former_names<'a>(values: &'a Values, new: &'a Entity) -> impl Iterator<Item = Entity> {
    values
        .get(new, FORMERLY)
        .unwrap_or_default()
        .split(',')
        .filter_map(|former| new.namesake(former.split_once(' ')?.0))
}

/// Returns the former names of a node that are still there.
fn not_ended(values: &Values, new: &Entity) -> Vec<Entity> {
    let not_ended = |former: &str| {
        let (name, definition) = former.split_once(' ')?;
        new.namesake(name).filter(|old| values.definition(old).is_some_and(|stored| stored == definition))
    };
    values.get(new, FORMERLY).unwrap_or_default().split(',').filter_map(not_ended).collect()
}

/// Returns those new names of which another one stands for the same node. Their authors remove them (`repeats.rs`).
fn rivals<'a>(values: &Values, mut names: Vec<&'a Entity>) -> Vec<&'a Entity> {
    let former = |new: &Entity| values.get(new, FORMERLY).into_iter().flat_map(|names| names.split(','));
    let has_won = |new: &Entity| {
        let old = values.get(new, RENAMED_FROM).and_then(|old| new.namesake(old));
        old.is_some_and(|old| values.all(&old, RENAMED_TO).first().is_some_and(|name| name == new.name()))
    };
    names.sort_by_cached_key(|new| Reverse((former(new).count(), has_won(new))));
    let mut taken = BTreeSet::new();
    names.retain(|new| {
        let is_rival = former(new).any(|definition| taken.contains(definition));
        taken.extend(former(new));
        is_rival
    });
    names
}

/// Returns whether a node is there, under this name or one that it got later.
fn is_there(values: &Values, name: &Entity) -> bool {
    let next = |name: &Entity| name.namesake(values.all(name, RENAMED_TO).first()?);
    std::iter::successors(Some(name.clone()), next).take(CHAIN_MAX).any(|name| values.get(&name, PRESENT).is_some())
}
