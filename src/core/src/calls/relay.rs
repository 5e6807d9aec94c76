//! Relays remote calls through a third member when the two ends have no link, as in a segmented network.
//!
//! ```text
//!   caller ── Forward ──> relay ── Deliver ──> callee      the responses take the same way back
//!          <── Return ───   no link to the callee: the caller tries the next voter
//!          <── Lost ─────   the link has failed: both ends treat that like the loss of their own link
//! ```
//! Only voters and the members of the caller's site are tried. Two members with the same quorum each reach a majority
//! of those, so one is linked to both.

use collective_protocols::liveness::Liveness;
use collective_protocols::message::{CallFrame, Message, Relay};
use collective_types::identity::MemberId;

use crate::context::Context;
use crate::peers::Peers;

/// The effect of a relay's message on this member's calls.
#[derive(Debug)]
pub(crate) enum Relayed {
    /// A frame from this member.
    Frame(MemberId, CallFrame),
    /// No response can arrive from this member.
    Lost(MemberId),
}

/// Returns whether a call to another member is worth trying, directly or through a relay.
pub(crate) fn is_reachable(cx: &Context, peers: &Peers, member: MemberId) -> bool {
    let is_alive = member != cx.me && peers.state_of(member) == Some(Liveness::Alive);
    cx.links.contains_key(&member) || (is_alive && next_relay(cx, None).is_some())
}

/// Returns whether frames for a member go through a relay.
pub(crate) fn is_needed(cx: &Context, member: MemberId) -> bool {
    member != cx.me && !cx.links.contains_key(&member)
}

/// Sends a frame of a call over the link to a member, or else through a relay.
pub(super) fn send(cx: &mut Context, to: MemberId, frame: CallFrame) {
    if !is_needed(cx, to) {
        cx.send(to, frame.into());
    } else if let Some(relay) = cx.relays.get(&to).copied().or_else(|| next_relay(cx, None)) {
        cx.relays.insert(to, relay);
        cx.send(relay, Message::Relay(Relay::Forward(to, Box::new(frame))));
    }
}

/// Handles a message to or from a relay.
pub(crate) fn on_message(cx: &mut Context, from: MemberId, message: Relay) -> Option<Relayed> {
    match message {
        Relay::Forward(to, frame) if cx.links.contains_key(&to) => {
            cx.relayed.extend([(from, to), (to, from)]);
            cx.send(to, Message::Relay(Relay::Deliver(from, frame)));
        }
        Relay::Forward(to, frame) => cx.send(from, Message::Relay(Relay::Return(to, frame))),
        Relay::Deliver(origin, frame) => {
            cx.roster.member(origin)?;
            if is_needed(cx, origin) {
                cx.relays.entry(origin).or_insert(from);
            }
            return Some(Relayed::Frame(origin, *frame));
        }
        Relay::Return(to, frame) => {
            if cx.relays.get(&to) == Some(&from) {
                let Some(next) = next_relay(cx, Some(from)) else { return lose(cx, to, from) };
                cx.relays.insert(to, next);
            }
            // If there is neither a relay nor a direct link, the call has been abandoned.
            if cx.relays.contains_key(&to) || cx.links.contains_key(&to) {
                send(cx, to, *frame);
            }
        }
        Relay::Lost(member) => return lose(cx, member, from),
    }
    None
}

/// Handles the loss of a link: notifies the members whose calls it carried, and returns those that were reached through
/// it.
pub(crate) fn on_link_down(cx: &mut Context, member: MemberId) -> Vec<MemberId> {
    let carried;
    (carried, cx.relayed) =
        std::mem::take(&mut cx.relayed).into_iter().partition(|(one, other)| *one == member || *other == member);
    for (_, other) in carried.into_iter().filter(|(one, _)| *one == member) {
        cx.send(other, Message::Relay(Relay::Lost(member)));
    }
    cx.relays.remove(&member);
    let behind = cx.relays.iter().filter(|(_, relay)| **relay == member).map(|(behind, _)| *behind).collect();
    cx.relays.retain(|_, relay| *relay != member);
    behind
}

/// Drops the route to a member, unless it already leads through another relay.
fn lose(cx: &mut Context, member: MemberId, relay: MemberId) -> Option<Relayed> {
    if cx.relays.get(&member) != Some(&relay) {
        return None;
    }
    cx.relays.remove(&member);
    Some(Relayed::Lost(member))
}

/// Returns the first linked voter or member of this site after the one that was tried last.
fn next_relay(cx: &Context, tried: Option<MemberId>) -> Option<MemberId> {
    cx.roster.grantors(cx.me).into_iter().find(|member| Some(*member) > tried && cx.links.contains_key(member))
}
