//! Completes the joint phase of this member's site (R20), and returns a replacement to the site of its predecessor.
//!
//! Only the site's members have grants from both quorums, so only they can tell when the older ones have expired. Any of them
//! may propose the next roster, so the phase ends even if the member that began it has failed.

use collective_api::EventKind;
use collective_db::ShardId;
use collective_planner::sites::lost::SiteReturn;
use collective_protocols::epoch::may_propose;
use collective_types::roster::{Change, Roster, SitePhase};
use collective_types::time::Instant;

use crate::context::{About, Context};
use crate::data::Data;
use crate::leases::Leases;
use crate::peers::Peers;

/// Returns the change that ends the joint phase of this member's site, once it is this member's turn.
pub(super) fn completion(cx: &Context, leases: &Leases) -> Option<Change> {
    let site = cx.site().filter(|site| site.phase != SitePhase::Active)?;
    let change = Change::CompleteSite { name: site.name.clone() };
    // The members take turns, so that their proposals seldom compete.
    let rank = site.members.range(..cx.me).count();
    let delay = cx.roster.timing.lease() / 2 * u32::try_from(rank).ok()?;
    let earlier = Instant::ZERO + cx.now.boot.since(Instant::ZERO + delay);
    let has_quorum = leases.has_site_quorum(cx, cx.now.boot);
    may_propose(cx.me, &cx.roster, &change, has_quorum, leases.site.tenure, earlier).is_ok().then_some(change)
}

/// Returns when to call [`completion`] again.
pub(crate) fn completion_due(cx: &Context) -> Option<Instant> {
    cx.site().filter(|site| site.phase != SitePhase::Active).map(|_| cx.now.boot + cx.roster.timing.renewal() / 2)
}

/// Returns the change that adds this member to the site of the member that it has replaced, once that is possible.
pub(super) fn own_return(cx: &Context, peers: &Peers, leases: &Leases, data: &Data) -> Option<Change> {
    let record = SiteReturn::of(data.documents.values(), cx.name.as_ref()?)?;
    let mut site = cx.roster.sites().get(&record.site)?.clone();
    if cx.site().is_some() || site.phase == SitePhase::Ending || leases.unreachable(cx, peers, &site).is_some() {
        return None;
    }

    site.members.insert(cx.me);
    let change = Change::ChangeSite { site };
    // Only one site at a time is changed, so this one may have to wait.
    cx.roster.next(&change, cx.now.wall).is_ok().then_some(change)
}

/// Deletes the record of this member's return once it is in a site, or the site has ended.
pub(super) fn end_return(cx: &mut Context, data: &mut Data) {
    let Some(name) = &cx.name else { return };
    let Some(record) = SiteReturn::of(data.documents.values(), name) else { return };
    // In the epoch of the record, this is still the member that is about to be taken out of the site.
    let is_back =
        cx.site().is_some_and(|site| site.phase == SitePhase::Active) && cx.roster.version.epoch > record.epoch;
    if !is_back && cx.roster.sites().get(&record.site).is_some() {
        return;
    }

    // The deletion may be on its way to the disk already.
    if SiteReturn::of(&data.documents.values_ahead(ShardId::SETTINGS), name).is_some() {
        let put = SiteReturn::put(name, None);
        data.write_in_background(cx, vec![put]);
    }
}

/// Logs the sites whose phase differs from that in the previous roster.
pub(super) fn log_site_changes(cx: &mut Context, before: &Roster) {
    let (old, new) = (before.sites(), cx.roster.sites().clone());
    for site in new.iter().filter(|site| old.get(&site.name).is_none_or(|old| old.phase != site.phase)) {
        let what = match site.phase {
            SitePhase::Adding => "is taking over its nodes",
            SitePhase::Active => "owns its nodes",
            SitePhase::Ending => "is handing its nodes back",
        };
        cx.log(EventKind::EpochDecided, About::nothing(), format!("site {} {what}", site.name));
    }
    for site in old.iter().filter(|site| new.get(&site.name).is_none()) {
        cx.log(EventKind::EpochDecided, About::nothing(), format!("site {} has ended", site.name));
    }
}
