//! Validates and completes changes of the timing profile (R16).
//!
//! A longer lease takes one epoch. A shorter one takes two: the first records the former timing in the roster, and the
//! second drops it once its leases have expired. docs/internals/safety.md has the safety argument.

use std::time::Duration;

use collective_api::{ErrorCode, Refusal, Response};
use collective_protocols::epoch::may_propose;
use collective_types::roster::{Change, Timing};

use crate::context::Context;
use crate::event::RequestId;
use crate::leases::Leases;
use crate::membership::Membership;
use crate::membership::changes::Origin;
use crate::peers::Peers;

impl Membership {
    /// Queues a change to a profile. The request is answered when it is decided.
    ///
    /// Whether it changes anything is checked when it is proposed, because another change may be ahead of it.
    pub(crate) fn change_timing(
        &mut self,
        cx: &Context,
        peers: &Peers,
        id: RequestId,
        profile: &str,
        force: bool,
    ) -> Result<(), Refusal> {
        let Some(timing) = Timing::profile(profile) else {
            return Err(Refusal::new(ErrorCode::Usage, "unknown timing profile", "use local, lan or wan"));
        };
        if !force && timing.lease() < cx.roster.timing.lease() {
            check_round_trips(cx, peers, timing)?;
        }
        let origin = Origin::Request(id, format!("the timing profile is now {timing}"));
        self.want_change(cx, Change::SetTiming { timing }, origin);
        Ok(())
    }
}

/// Returns the answer to a request for the timing that is in force.
pub(super) fn unchanged(timing: Timing) -> Response {
    Response::unchanged(format!("the timing profile is already {timing}"))
}

/// Returns whether the roster has a former timing whose leases have expired.
pub(super) fn may_drop_former(cx: &Context, leases: &Leases) -> bool {
    let is_quorate = || leases.is_quorate(cx, cx.now.boot);
    cx.roster.former_timing().is_some()
        && may_propose(cx.me, &cx.roster, &Change::DropFormerTiming, is_quorate(), leases.tenure, cx.now.boot).is_ok()
}

/// Checks that the network is fast enough for a shorter lease. Without quorum, the change could not be reverted.
fn check_round_trips(cx: &Context, peers: &Peers, timing: Timing) -> Result<(), Refusal> {
    for member in cx.roster.members() {
        let Some(rtt_us) = peers.swim.view().get(member.id).and_then(|belief| belief.rtt_us) else { continue };
        if Duration::from_micros(rtt_us.into()) > timing.lease() / 2 {
            let (name, rtt_ms) = (&member.name, rtt_us / 1_000);
            return Err(Refusal::new(
                ErrorCode::NeedsForce,
                format!("the round-trip time to {name} is {rtt_ms} ms; with {timing} the collective could lose quorum"),
                format!("to change it anyway: collective timing {} --force", timing.name()),
            ));
        }
    }
    Ok(())
}
