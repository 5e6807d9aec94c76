//! Shows a node under exactly one name while its rename is only partly replicated.
//!
//! The old and new names are in two documents, and a lagging member may have received only one of them.
//! docs/internals/why-safety.md describes the limits.
//!
//! | received | what queries show |
//! |---|---|
//! | the new name | only that name; `FORMERLY` lists the definitions that it ends, so an old name can be reused |
//! | two new names, from concurrent renames | the name that will win, as far as this member knows |
//! | the removal of the old name | the node as it was, until the new name arrives or a majority lacks it, too |

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use collective_db::{
    ChangeId, Documents, Entity, FORMERLY, KeptRow, PRESENT, PendingView, Put, RENAMED_FROM, RENAMED_TO, Touched,
    Values,
};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::replays::CHAIN_MAX;

/// How long a second name is left out. If it has not ended by then, no leader has quorum, and people must see both.
const HIDDEN_FOR: Duration = Duration::from_secs(60);
/// For how many leases a new name may be on its way to a majority.
const AWAITED_FOR: u32 = 2;
/// The maximum number of former names that are noted. The documents of the names between may be late, too.
const NAMES_MAX: usize = 8;

/// The renamings of which a part may be missing.
#[derive(Debug)]
pub(crate) struct Renamed {
    /// The new names, by each of their former names. A rival may arrive at any time, from a member that was away.
    later: BTreeMap<Entity, Vec<Entity>>,
    /// Those of them that may stand beside another name of their node, and since when. Reads look at these only, so they
    /// cost no more after thousands of renamings.
    doubled: BTreeMap<Entity, Instant>,
    /// When the names that are gone are next forgotten.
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
    /// Finds the nodes and groups that had two names when this member stopped.
    pub(super) fn of(documents: &Documents, now: Instant) -> Self {
        let values = documents.values();
        let nodes = values.rows().filter(|(_, row)| row.get(FORMERLY).is_some());
        let nodes = nodes.map(|(node, _)| Entity::Node(node.clone()));
        let names: Vec<_> = nodes.chain(values.groups().cloned().map(Entity::Group)).collect();
        let mut found = Self { later: BTreeMap::new(), doubled: BTreeMap::new(), forget_at: now, old: BTreeMap::new() };
        names.iter().for_each(|new| found.add(values, new));
        found.doubled = names.into_iter().filter(|new| found.is_doubled(values, new)).map(|new| (new, now)).collect();
        found
    }

    fn add(&mut self, values: &Values, new: &Entity) {
        for old in former_names(values, new) {
            let later = self.later.entry(old).or_default();
            if !later.contains(new) {
                later.push(new.clone());
            }
        }
    }

    /// Notes which new names stand beside another one, after a node got a name or lost it.
    fn note(&mut self, values: &Values, now: Instant, Touched { entity, attribute, .. }: &Touched) {
        if attribute == PRESENT && values.get(entity, PRESENT).is_none() && !self.old.contains_key(entity) {
            self.doubled.remove(entity);
        }
        let changed = match attribute.as_str() {
            PRESENT => vec![entity.clone()],
            FORMERLY => {
                self.add(values, entity);
                former_names(values, entity).collect()
            }
            _ => return,
        };
        let names: BTreeSet<_> = changed.iter().filter_map(|old| self.later.get(old)).flatten().collect();
        for new in names {
            if self.is_doubled(values, new) {
                self.doubled.insert(new.clone(), now);
            } else {
                self.doubled.remove(new);
            }
        }
    }

    /// Returns whether another name of the same node may be shown beside a new one.
    fn is_doubled(&self, values: &Values, new: &Entity) -> bool {
        let is_same = |other: &Entity| former(values, other).any(|one| former(values, new).any(|own| own == one));
        let is_rival = |other: &Entity| other != new && is_same(other);
        let is_concurrent =
            |old: Entity| self.old.contains_key(&old) || self.later.get(&old).is_some_and(|it| it.iter().any(is_rival));
        // A name that has ended too, but is still shown, has its former names in the row that was kept.
        self.old.contains_key(new) || !not_ended(values, new).is_empty() || former_names(values, new).any(is_concurrent)
    }

    /// Forgets the names that are gone or stand alone, from time to time.
    fn forget(&mut self, values: &Values, now: Instant) {
        if now < self.forget_at {
            return;
        }
        self.forget_at = now + HIDDEN_FOR;
        self.later.retain(|_, names| {
            names.retain(|new| values.get(new, FORMERLY).is_some() || self.old.contains_key(new));
            !names.is_empty()
        });
        let mut doubled = std::mem::take(&mut self.doubled);
        doubled.retain(|new, since| now.since(*since) < HIDDEN_FOR || self.is_doubled(values, new));
        self.doubled = doubled;
    }

    /// Returns the names that must end, each with the one that stays. `is_left` gets the time since when both are there.
    pub(super) fn second_names(&self, values: &Values, is_left: impl Fn(Instant) -> bool) -> BTreeMap<Entity, Entity> {
        let mut left: Vec<_> = self.doubled.iter().filter(|(_, since)| is_left(**since)).map(|(new, _)| new).collect();
        let ended = |new: &Entity| not_ended(values, new).into_iter().map(|old| (old, new.clone())).collect::<Vec<_>>();
        let mut second: BTreeMap<_, _> = left.iter().flat_map(|new| ended(new)).collect();
        left.retain(|new| !second.contains_key(new));
        // A member of the previous release passes the note on as it is. The end of the older name is still to come then.
        let is_later = |gone: &Entity, stays: &Entity| {
            values.get(gone, RENAMED_FROM) == Some(stays.name()) && former(values, gone).eq(former(values, stays))
        };
        let rivals = rivals(values, left).into_iter().filter(|(gone, stays)| !is_later(gone, stays));
        second.extend(rivals.map(|(gone, stays)| (gone.clone(), stays.clone())));
        let ending: BTreeSet<_> = second.keys().cloned().collect();
        second.retain(|_, stays| !ending.contains(stays));
        second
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
        self.renamed.forget(self.documents.values(), cx.now.boot);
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
        let lately: Vec<_> = lately.map(|(new, _)| new).filter(|new| matches!(new, Entity::Node(_))).collect();
        let ended: Vec<_> = lately.iter().flat_map(|new| not_ended(&shown, new)).collect();
        ended.iter().for_each(|old| shown.hide(old));
        rivals(&shown, lately).into_iter().for_each(|(new, _)| shown.hide(new));
        shown
    }
}

/// Returns the write that notes under a new name which definitions its renaming ends.
pub(crate) fn note_of_renaming(stored: &PendingView<'_>, old: &Entity, new: &Entity) -> Put {
    let last = stored.definition(old).map(|definition| format!("{} {definition}", old.name()));
    let before = stored.get(old, FORMERLY).into_iter().flat_map(|names| names.split(','));
    let names: Vec<_> = last.as_deref().into_iter().chain(before).take(NAMES_MAX).collect();
    Put { entity: new.clone(), attribute: FORMERLY.into(), value: Some(names.join(",")) }
}

/// Returns the former names of a node or group, each followed by its definition.
fn former<'a>(values: &'a Values, new: &Entity) -> impl Iterator<Item = &'a str> + use<'a> {
    values.get(new, FORMERLY).into_iter().flat_map(|names| names.split(','))
}

/// Returns the former names of a node or group.
fn former_names<'a>(values: &'a Values, new: &'a Entity) -> impl Iterator<Item = Entity> {
    former(values, new).filter_map(|former| new.namesake(former.split_once(' ')?.0))
}

/// Returns the former names of a node or group that are still there.
pub(super) fn not_ended(values: &Values, new: &Entity) -> Vec<Entity> {
    let not_ended = |former: &str| {
        let (name, definition) = former.split_once(' ')?;
        new.namesake(name).filter(|old| values.definition(old).is_some_and(|stored| stored == definition))
    };
    former(values, new).filter_map(not_ended).collect()
}

/// Returns those new names of which another one stands for the same node, each with the one that stays (`duplicate_names.rs`).
fn rivals<'a>(values: &Values, mut names: Vec<&'a Entity>) -> Vec<(&'a Entity, &'a Entity)> {
    let has_won = |new: &Entity| {
        let old = values.get(new, RENAMED_FROM).and_then(|old| new.namesake(old));
        old.is_some_and(|old| values.all(&old, RENAMED_TO).first().is_some_and(|name| name == new.name()))
    };
    names.sort_by_cached_key(|new| Reverse((former(values, new).count(), has_won(new))));
    let mut taken = BTreeMap::new();
    let rival = |new: &'a Entity| {
        let stays = former(values, new).find_map(|definition| taken.get(definition).copied());
        taken.extend(former(values, new).map(|definition| (definition, stays.unwrap_or(new))));
        Some((new, stays?))
    };
    names.into_iter().filter_map(rival).collect()
}

/// Returns whether a node is there, under this name or one that it got later.
fn is_there(values: &Values, name: &Entity) -> bool {
    let next = |name: &Entity| name.namesake(values.all(name, RENAMED_TO).first()?);
    std::iter::successors(Some(name.clone()), next).take(CHAIN_MAX).any(|name| values.get(&name, PRESENT).is_some())
}
