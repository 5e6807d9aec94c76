//! Edits the group lists of nodes, and schedules the merge of lists that several members edited concurrently.
//!
//! `collective-db` has the merge algorithm (`group_lists.rs`). One merge is enough, so the author of the lowest version
//! merges immediately, and the other authors shortly afterwards if it is still needed. If all of them have failed, any
//! other member merges after one lease period.
//!
//! Members of older releases record no edit metadata, so their removals cannot be identified. In a conflict with one of
//! them this member follows their rule: the author of the hidden list reapplies its edit to the visible list. The
//! others wait, or the members would keep reacting to each other forever.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use collective_db::{Actor, Batch, DocumentError, Documents, EDITS, Entity, PRESENT, Put, RENAMED_FROM, Touched};
use collective_nodes::attributes::GROUPS;
use collective_types::release;
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::data::tracked_writes::TrackedWrite;
use crate::peers::Peers;

/// The maximum number of lists that are merged in one turn.
const TURN_MAX: usize = 250;

/// The lists that several members changed at the same moment, by their nodes.
#[derive(Debug)]
pub(crate) struct Lists {
    noted: BTreeMap<Entity, Noted>,
    /// When another member last merged one. While it goes on, this one waits.
    merged_at: Instant,
}

/// When a list was noticed, and when this member looks at it again.
#[derive(Clone, Copy, Debug, Default)]
struct Noted {
    at: Instant,
    due: Instant,
}

/// The lists from which a write made new ones, by their nodes.
pub(super) type ListsBefore = BTreeMap<Entity, String>;

impl Lists {
    /// Finds the lists that were left when this member stopped.
    pub(crate) fn of(documents: &Documents) -> Self {
        let left = [GROUPS, EDITS].into_iter().flat_map(|attribute| documents.values().contested(attribute));
        let noted: BTreeMap<_, _> = left.map(|node| (Entity::Node(node.clone()), Noted::default())).collect();
        Self { noted, merged_at: Instant::ZERO }
    }

    /// Returns whether a request is about lists that are not merged yet.
    pub(super) fn concern(&self, asked: &TrackedWrite) -> bool {
        asked.is_about_groups_of(&self.noted)
    }
}

impl Data {
    /// Returns the present lists that puts replace. A node that gets its name by them begins anew, and one whose edit is
    /// noted already needs none.
    pub(super) fn lists_before(&self, puts: &[Put]) -> ListsBefore {
        let mut lists = puts.iter().filter(|put| &*put.attribute == GROUPS).peekable();
        if lists.peek().is_none() {
            return ListsBefore::new();
        }
        let is_noted = |put: &Put| &*put.attribute == EDITS && put.value.is_some();
        let named = puts.iter().filter(|put| [PRESENT, RENAMED_FROM].contains(&&*put.attribute) || is_noted(put));
        let named: BTreeSet<_> = named.map(|put| &put.entity).collect();
        let stored = self.documents.ahead();
        let lists = lists.filter(|put| !named.contains(&put.entity) && stored.get(&put.entity, PRESENT).is_some());
        lists.map(|put| (put.entity.clone(), stored.get(&put.entity, GROUPS).unwrap_or_default().to_owned())).collect()
    }

    /// Makes edits of the lists of a batch, which keep what others changed since `before`. Also returns whether they changed
    /// any. The edits take room, so there may be several batches then.
    pub(super) fn edit_lists(
        &self,
        before: &ListsBefore,
        batch: &Batch,
    ) -> Result<(VecDeque<Batch>, bool), DocumentError> {
        let stored = self.documents.ahead();
        let mut has_news = false;
        let batches = self.documents.rewrite(batch, |put| match before.get(&put.entity) {
            Some(before) if &*put.attribute == GROUPS => {
                let list = stored.list(&put.entity);
                has_news |= list.text() != *before;
                list.edit(&put.entity, before, put.value.as_deref().unwrap_or_default())
            }
            _ => vec![put.clone()],
        })?;
        Ok((batches, has_news))
    }

    /// Notes which lists must be merged after these attributes changed.
    pub(super) fn note_lists(&mut self, now: Instant, touched: &[Touched]) {
        let lists = touched.iter().filter(|touched| [GROUPS, EDITS].contains(&touched.attribute.as_str()));
        let lists = lists.filter(|touched| touched.is_contested || self.lists.noted.contains_key(&touched.entity));
        let nodes: BTreeSet<_> = lists.map(|touched| &touched.entity).collect();
        if nodes.is_empty() {
            return;
        }
        let stored = self.documents.ahead();
        for node in nodes {
            if !stored.list(node).authors.is_empty() {
                self.lists.noted.entry(node.clone()).or_insert(Noted { at: now, due: now }).due = now;
            } else if self.lists.noted.remove(node).is_some() {
                self.lists.merged_at = now;
            }
        }
    }

    /// Merges the lists that are due, up to a number of them.
    pub(crate) fn merge_lists(&mut self, cx: &mut Context, peers: &Peers) {
        let (now, timing) = (cx.now.boot, cx.roster.timing);
        let due = self.lists.noted.iter().filter(|(_, noted)| noted.due <= now);
        let due: Vec<_> = due.map(|(node, noted)| (node.clone(), noted.at)).take(TURN_MAX).collect();
        if due.is_empty() {
            return;
        }
        let stored = self.documents.ahead();
        let mut puts = Vec::new();
        for (node, at) in due {
            let list = stored.list(&node);
            self.lists.noted.remove(&node);
            if list.authors.is_empty() || stored.get(&node, PRESENT).is_none() {
                continue;
            }
            let since = at.max(self.lists.merged_at);
            let is_beside_earlier = list.unnoted.iter().any(|author| self.notes_no_edits(cx, peers, *author));
            let again = (is_beside_earlier && list.hidden.contains(&self.actor))
                .then(|| self.repeats.made_again(&node, stored.get(&node, GROUPS).unwrap_or_default()))
                .flatten();
            let due = match list.authors.iter().position(|author| *author == self.actor).map(u32::try_from) {
                _ if self.is_shared_name(cx, &node) => now + timing.renewal(),
                _ if again.is_some() => at,
                _ if is_beside_earlier => since + timing.lease() * 2,
                Some(Ok(0)) => at,
                Some(Ok(place)) => since + timing.renewal() * place,
                _ => since + timing.lease(),
            };
            if due > now {
                self.lists.noted.insert(node, Noted { at, due });
            } else if let Some(edited) = again {
                let merged = list.text();
                puts.extend(list.edit(&node, &merged, &edited));
            } else {
                puts.push(Put { entity: node, attribute: GROUPS.into(), value: Some(list.text()) });
            }
        }
        if !puts.is_empty() {
            self.write_in_background(cx, puts);
        }
    }

    /// Returns whether an author runs a release that notes no edits.
    fn notes_no_edits(&self, cx: &Context, peers: &Peers, author: Actor) -> bool {
        let facts = self.author_of(cx, author).and_then(|member| peers.facts.get(&member));
        facts.is_some_and(|(facts, _)| release::is_earlier(&facts.software))
    }

    /// Returns when this member looks at the next list.
    pub(super) fn lists_due(&self) -> Option<Instant> {
        self.lists.noted.values().map(|noted| noted.due).min()
    }
}
