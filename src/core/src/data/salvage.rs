//! Merges what is readable of this member's damaged database while it refills, and tracks what was fetched from members
//! that do the same.
//!
//! A salvage vouches for nothing (R14). It only gives anti-entropy the last copies of writes to spread.

use collective_db::Salvaged;
use collective_protocols::facts::{Facts, SalvageReport};
use collective_protocols::record::Record;
use collective_types::identity::{MemberId, SessionId};
use collective_types::safeguards::EVERY_MEMBER_SALVAGES;

use crate::context::{AfterSave, Context};
use crate::data::Data;
use crate::data::writes::record_of_change;
use crate::peers::Peers;

/// Identifies how far a member has salvaged: its session, and the number of its salvages that have added something.
pub(super) type SalvageMark = (Option<SessionId>, u32);

/// Returns the mark of a member that publishes these facts; none if it does not salvage.
pub(super) fn mark_of(facts: &Facts) -> Option<SalvageMark> {
    facts.salvage.map(|report| (facts.session, report.rounds))
}

impl Data {
    /// Applies and saves the salvaged records that follow no gap. Call it again after a sync, which may fill one.
    pub(crate) fn salvage(&mut self, cx: &mut Context) {
        let Some(refill) = &mut self.refill else { return };
        if !EVERY_MEMBER_SALVAGES.prefers(true, || false) {
            return;
        }
        let Salvaged { snapshots, changes } =
            refill.salvage.apply(&mut self.documents, &|actor| cx.roster.by_prefix(actor.prefix()).is_some());

        let mut records = Vec::new();
        let mut ids = Vec::new();
        for (snapshot, new) in snapshots {
            records.push(Record::Snapshot(snapshot));
            ids.extend(new);
        }
        records.extend(changes.iter().map(record_of_change));
        ids.extend(changes.iter().map(|change| change.id));
        let Some(last) = ids.last() else { return };

        refill.salvage_rounds += 1;
        refill.last_salvaged = Some(*last);
        self.save_changes(cx, records, AfterSave::Received(ids));
    }

    /// Returns what this member publishes about its salvage; none if it has lost nothing.
    pub(crate) fn salvage_report(&self, cx: &Context, peers: &Peers) -> Option<SalvageReport> {
        let refill = self.refill.as_ref()?;
        let is_saving = refill.last_salvaged.is_some_and(|id| !self.documents.is_durable(&id));
        Some(SalvageReport {
            rounds: refill.salvage_rounds,
            is_busy: is_saving || cx.links.keys().any(|id| !self.has_fetched_from(peers, *id)),
            had_unmerged_changes: refill.had_unmerged_changes,
        })
    }

    /// Returns whether this member has fetched the documents of another one, with all that it has salvaged so far.
    pub(crate) fn has_fetched_from(&self, peers: &Peers, id: MemberId) -> bool {
        let Some((facts, _)) = peers.facts.get(&id) else { return false };
        let fetched = self.comparisons.with.get(&id).and_then(|comparison| comparison.fetched);
        // Without a link, documents pass through other members, and equal roots are the only sign of that.
        facts.root == self.documents.root()
            || fetched.is_some_and(|fetched| facts.salvage.is_none() || fetched.mark == mark_of(facts))
    }

    /// Notes how far a member has salvaged. A comparison that begins from now on fetches that.
    pub(crate) fn on_salvage_report(&mut self, id: MemberId, facts: &Facts) {
        match mark_of(facts) {
            Some(mark) => self.comparisons.salvage_marks.insert(id, mark),
            None => self.comparisons.salvage_marks.remove(&id),
        };
    }

    /// Compares again with the members that have salvaged more since the last comparison began.
    pub(super) fn fetch_salvaged(&mut self, cx: &mut Context, peers: &Peers) {
        let salvaging = self.comparisons.salvage_marks.keys().copied();
        let ahead: Vec<_> =
            salvaging.filter(|id| self.is_compared(*id) && !self.has_fetched_from(peers, *id)).collect();
        ahead.into_iter().for_each(|id| self.compare_silently(cx, id));
    }
}
