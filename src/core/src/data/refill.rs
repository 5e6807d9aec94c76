//! Catch-up after data loss: a voter whose disk lost documents grants no leases until it has every acknowledged write.
//!
//! A write is acknowledged when a majority of the voters has it, possibly including this one. If this voter voted
//! without its copy, it could be part of a majority in which no member has the write. It therefore first syncs with
//! enough other voters to include one from every majority. Until then it acknowledges no write either, not even its own
//! (R14). The same applies to a voter whose disk was rolled back, and to a member of a site.
//!
//! It fetches from every member, but counts only those that have lost nothing or have finished their own refill. If too
//! few of those are left, a write may be lost, and the refill does not end until an administrator accepts that.

use std::collections::BTreeSet;

use collective_api::EventKind;
use collective_db::{ChangeId, Salvage};
use collective_protocols::record::Record;
use collective_types::identity::MemberId;
use collective_types::quorum::majority;

use crate::context::{About, Context};
use crate::data::Data;
use crate::leases::Leases;

/// The progress of a member that has lost data.
#[derive(Debug, Default)]
pub(crate) struct Refill {
    /// The members that had all data, and whose documents were received in full since this member started.
    sources: BTreeSet<MemberId>,
    /// Whether this member's site had worked alone, and the collective had not confirmed its changes yet.
    pub(super) had_unmerged_changes: bool,
    /// The readable records of the damaged database that are not merged yet; see `salvage.rs`.
    pub(super) salvage: Salvage,
    /// How often the salvage has added to the documents, and the last change that it added.
    pub(super) salvage_rounds: u32,
    pub(super) last_salvaged: Option<ChangeId>,
}

/// With how many more members that have all data a member must sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shortfall {
    pub(crate) voters: usize,
    pub(crate) site_members: usize,
}

impl Shortfall {
    /// Returns what a member lacks after it has synced with these `sources`. `site` has the members of its site.
    pub(crate) fn of(
        member: MemberId,
        voters: &BTreeSet<MemberId>,
        site: Option<&BTreeSet<MemberId>>,
        had_unmerged_changes: bool,
        sources: &BTreeSet<MemberId>,
    ) -> Self {
        let lacking = |members: &BTreeSet<MemberId>| {
            let others = members.iter().filter(|id| **id != member);
            let synced = others.clone().filter(|id| sources.contains(id));
            needed(members.len()).min(others.count()).saturating_sub(synced.count())
        };
        let site_members = match site {
            // R20: what the only member of a site acknowledged during a partition may have been nowhere else.
            Some(site) if site.len() == 1 => usize::from(had_unmerged_changes),
            Some(site) => lacking(site),
            None => 0,
        };
        Self { voters: lacking(voters), site_members }
    }
}

impl Refill {
    pub(super) fn new(salvage: Salvage, had_unmerged_changes: bool) -> Self {
        Self { salvage, had_unmerged_changes, ..Self::default() }
    }
}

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
        let Some(refill) = &mut self.refill else { return };
        let complete = self.comparisons.with.iter().filter(|(_, comparison)| comparison.is_proof());
        refill.sources.extend(complete.map(|(id, _)| *id));
        if self.refill_shortfall(cx) != Some(Shortfall::default()) {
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

    /// Returns what the refill still lacks; none if this member lost nothing.
    pub(crate) fn refill_shortfall(&self, cx: &Context) -> Option<Shortfall> {
        let refill = self.refill.as_ref()?;
        let site = cx.site().map(|site| &site.members);
        Some(Shortfall::of(cx.me, cx.roster.voters(), site, refill.had_unmerged_changes, &refill.sources))
    }
}

/// Returns how many of this many members include one of every majority.
fn needed(members: usize) -> usize {
    members + 1 - majority(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refill_requires_enough_voters_to_intersect_every_majority() {
        assert_eq!([1, 2, 3, 4, 5, 6, 7].map(needed), [1, 1, 2, 2, 3, 3, 4]);
    }
}
