//! Catch-up after data loss: a voter whose disk lost documents grants no leases until it has every acknowledged write.
//!
//! A write is acknowledged when a majority of the voters has it, possibly including this one. If this voter voted
//! without its copy, it could be part of a majority in which no member has the write. It therefore first syncs with
//! enough other voters to include one from every majority to which it belonged. Until then it acknowledges no write
//! either, not even its own (R14). The same applies to a voter whose disk was rolled back.

use std::collections::BTreeSet;

use collective_api::EventKind;
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::quorum::majority;

use crate::context::{About, Context};
use crate::data::Data;
use crate::leases::Leases;

/// The voters whose documents were received in full since this member started; none if it lost nothing.
pub(crate) type Refill = Option<BTreeSet<MemberId>>;

impl Data {
    /// Records that this member's disk is an old copy, which may lack acknowledged writes.
    pub(crate) fn on_old_disk(&mut self, cx: &Context) {
        if cx.is_voter() || cx.site().is_some() {
            self.refill.get_or_insert_default();
        }
    }

    /// R14: returns whether a voter counts towards the majority for a write. Only this member needs the check, because
    /// other members send no acknowledgements while they recover lost data.
    pub(super) fn vouches(&self, cx: &Context, voter: MemberId) -> bool {
        voter != cx.me || self.refill.is_none()
    }

    /// Records completed comparisons, and lets this member vote again once there are enough.
    pub(crate) fn update_refill(&mut self, cx: &mut Context, leases: &mut Leases) {
        let Some(compared) = &mut self.refill else { return };
        compared.extend(self.comparisons.with.iter().filter(|(_, comparison)| comparison.is_done).map(|(id, _)| *id));
        if self.refill_lacks(cx) != Some(0) {
            return;
        }
        self.refill = None;
        leases.voter.set_refilling(false);
        // If a crash loses this record, the documents are compared once more.
        cx.save(vec![Record::Refilled], Vec::new());
        if !leases.holder.has_old_disk(&cx.roster) {
            let message =
                "the lost data has been restored from other members; this member's vote counts again".to_owned();
            cx.log(EventKind::ResyncDone, About::nothing(), message);
        }
    }

    /// Returns with how many more voters and members of its site this member must compare its documents; none if it
    /// lost nothing.
    pub(crate) fn refill_lacks(&self, cx: &Context) -> Option<usize> {
        let compared = self.refill.as_ref()?;
        let lacks = |voters: &BTreeSet<MemberId>| {
            let others = voters.iter().filter(|id| **id != cx.me);
            needed(others.clone().count(), voters.len())
                .saturating_sub(others.filter(|id| compared.contains(id)).count())
        };
        Some(lacks(cx.roster.voters()) + cx.site().map_or(0, |site| lacks(&site.members)))
    }
}

/// Returns how many of the other voters include one of every majority of `voters` to which this member belonged.
fn needed(others: usize, voters: usize) -> usize {
    // At least `majority - 1` of the others have each write. One more than the rest must include one of them.
    (others + 2).saturating_sub(majority(voters)).min(others)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refill_requires_enough_voters_to_intersect_every_majority() {
        for voters in 1..=9 {
            let others = voters - 1;
            let with_a_copy = majority(voters) - 1;
            let without = others - with_a_copy;
            // Just enough that not all of them can lack a copy.
            assert_eq!(needed(others, voters), if with_a_copy == 0 { 0 } else { without + 1 }, "{voters} voters");
        }
    }
}
