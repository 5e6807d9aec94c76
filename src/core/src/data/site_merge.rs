//! Tracks the changes that this member's site made during a partition, until the collective has them (R20).
//!
//! Anti-entropy merges them like any others. This only counts them for users, and notes the merge in the database.

use collective_db::Put;
use collective_db::internal_keys::SITE_MERGED_PREFIX;
use collective_protocols::record::Record;
use collective_types::time::time_text;

use crate::context::{Context, Scope};
use crate::data::Data;
use crate::data::voter_catch_up::held;
use crate::data::writes::OnConfirmed;

/// How long to wait for the collective's confirmation before trying again, in lease durations.
const MERGED_WITHIN: u32 = 8;

/// How far the changes of this member's site have spread.
#[derive(Debug)]
pub(crate) struct SiteMerge {
    /// How many changes the site had made when it lost the collective; none if no later ones are waiting.
    before: Option<u64>,
    is_awaited: bool,
}

impl SiteMerge {
    pub(super) const fn new(before: Option<u64>) -> Self {
        Self { before, is_awaited: false }
    }
}

impl Data {
    /// Records that the site begins to work alone.
    pub(crate) fn on_autonomous(&mut self, cx: &mut Context) {
        if self.site_merge.before.is_none() {
            self.site_merge.before = Some(self.site_changes(cx));
            cx.save(vec![Record::SiteChanges(self.site_merge.before)], Vec::new());
        }
    }

    /// Returns how many changes of the site the collective has not confirmed.
    pub(crate) fn waiting_changes(&self, cx: &Context) -> u64 {
        self.site_merge.before.map_or(0, |before| self.site_changes(cx).saturating_sub(before))
    }

    /// Waits until a majority of the voters has the waiting changes. Call it while this member is seated in the
    /// collective.
    pub(crate) fn await_merge(&mut self, cx: &mut Context) {
        // R14: a member that has lost data does not know which changes are waiting.
        if self.site_merge.before.is_none() || self.site_merge.is_awaited || self.is_refilling() {
            return;
        }
        let until = cx.now.boot + cx.roster.timing.lease() * MERGED_WITHIN;
        self.site_merge.is_awaited = self.await_copies(cx, Scope::default(), until, OnConfirmed::Merged);
    }

    /// Handles the end of that wait.
    pub(crate) fn on_merged(&mut self, cx: &mut Context, is_confirmed: bool) {
        self.site_merge.is_awaited = false;
        if !is_confirmed {
            return;
        }
        self.site_merge.before = None;
        cx.save(vec![Record::SiteChanges(None)], Vec::new());
        if let Some(site) = cx.site() {
            let put = Put::setting(format!("{SITE_MERGED_PREFIX}{}", site.name), Some(time_text(cx.now.wall)));
            self.write_in_background(cx, vec![put]);
        }
    }

    /// Returns how many changes the members of this member's site have ever made.
    fn site_changes(&self, cx: &Context) -> u64 {
        let Some(site) = cx.site() else { return 0 };
        let is_of_site = |author| site.members.contains(&author);
        let last = held(&self.documents).into_iter().filter(|id| self.author_of(cx, id.actor).is_some_and(is_of_site));
        last.map(|id| id.seq).sum()
    }
}
