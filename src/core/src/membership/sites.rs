//! Completes the joint phase of this member's site (R20).
//!
//! Only its members have grants from both quorums, so only they can tell when the older ones have expired. Any of them
//! may propose the next roster, so the phase ends even if the member that began it has failed.

use collective_api::EventKind;
use collective_protocols::epoch::may_propose;
use collective_types::roster::{Change, Roster, SitePhase};
use collective_types::time::Instant;

use crate::context::{About, Context};
use crate::leases::Leases;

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
