//! `CoreView`: read-only access to the components of the core, for queries, write planning, the daemon and the
//! simulator.

use std::net::SocketAddr;

use collective_api::{Request, Standing};
use collective_db::Documents;
use collective_planner::placement::eligibility::RosterPlacement;
use collective_protocols::liveness::Liveness;
use collective_protocols::message::{Hello, Message, WIRE_MAX, WIRE_MIN};
use collective_protocols::sync::SyncMessage;
use collective_types::identity::{InviteId, MemberId};
use collective_types::name::{MemberName, NodeName};
use collective_types::roster::{Roster, SitePhase};
use collective_types::time::Instant;

use crate::context::Context;
use crate::data::Data;
use crate::event::{Event, MachineTrouble};
use crate::leases::Leases;
use crate::membership::Membership;
use crate::ownership::Ownership;
use crate::ownership::candidates::is_draining;
use crate::peers::Peers;
use crate::peers::publish::OwnFacts;

/// A read-only view of the components of a member. The functions of `queries` are its methods, too.
#[derive(Clone, Copy, Debug)]
pub struct CoreView<'a> {
    pub(super) cx: &'a Context,
    pub(super) peers: &'a Peers,
    pub(super) leases: &'a Leases,
    pub(super) data: &'a Data,
    pub(super) membership: &'a Membership,
    pub(super) ownership: &'a Ownership,
    pub(super) machine: &'a MachineTrouble,
}

impl<'a> CoreView<'a> {
    /// Returns whether this member acts for a node at this moment (R5). The result is never cached.
    pub fn acts(&self, node: &NodeName, now: Instant) -> bool {
        self.ownership.acts(self.cx, self.leases, node, now)
    }

    /// Returns until when this member acts for a node if nothing changes. That time may have passed already.
    pub fn acts_until(&self, node: &NodeName) -> Option<Instant> {
        self.ownership.acts_until(self.cx, self.leases, node)
    }

    /// Returns the nodes that this member acts for, with the times of [`Self::acts_until`].
    pub fn acting_until(&self) -> impl Iterator<Item = (&'a NodeName, Instant)> + use<'a> {
        let parts = *self;
        self.acting().filter_map(move |node| Some((node, parts.acts_until(node)?)))
    }

    /// Returns until when this member acts for all its nodes, if that is the same time for each. This is the usual
    /// case, and it is faster than checking each of thousands of nodes.
    pub fn acts_for_all_until(&self) -> Option<Instant> {
        let until = self.leases.holder.under(&self.cx.roster).all_at_once_until(self.cx.now.boot);
        if self.cx.removed.is_none() { until } else { None }
    }

    /// Returns whether this member has quorum at this moment.
    pub fn is_quorate(&self, now: Instant) -> bool {
        self.leases.is_quorate(self.cx, now)
    }

    /// Returns until when this member has quorum if nothing changes. That time may have passed already.
    pub fn quorum_until(&self) -> Option<Instant> {
        if self.cx.is_member() { self.leases.holder.quorum_until(&self.cx.roster) } else { None }
    }

    /// Returns whether this member's start is complete, as far as others depend on it: it grants them leases again, so
    /// another member may stop. Returns true after a while in any case, for it may be the others that are missing.
    pub fn has_started(&self, now: Instant) -> bool {
        let first_votes = self.leases.voter.quiet_until() + self.cx.roster.timing.lease();
        !self.cx.is_voter()
            || self.cx.removed.is_some()
            || now >= first_votes
            || self.leases.holder.carrying(&self.cx.roster, now).contains(&self.cx.me)
    }

    /// Returns how many elections this session has held for nodes, plus the number of candidates that it ranked. The
    /// simulator charges processor time for them.
    pub fn elections(&self) -> u64 {
        self.ownership.elections()
    }

    /// Returns the standing of this session at the end of the last batch. Its quorum may have expired since then, which
    /// [`Self::is_quorate`] shows.
    pub fn standing(&self) -> Standing {
        self.leases.standing
    }

    /// Returns this session's standing for the nodes of its site.
    pub fn site_standing(&self) -> Standing {
        self.leases.site.standing
    }

    /// Returns whether this member's site works without the collective at this moment (R20).
    pub fn is_autonomous(&self, now: Instant) -> bool {
        self.leases.site.standing == Standing::Seated
            && self.cx.site().is_some_and(|site| site.phase == SitePhase::Active)
            && self.leases.has_site_quorum(self.cx, now)
            && !(self.leases.standing == Standing::Seated && self.is_quorate(now))
    }

    /// Returns the roster in force.
    pub fn roster(&self) -> &'a Roster {
        &self.cx.roster
    }

    /// Returns the documents.
    pub fn documents(&self) -> &'a Documents {
        &self.data.documents
    }

    /// Returns the nodes that this member has begun to manage. Their lease may have expired, which [`Self::acts`] shows.
    pub fn acting(&self) -> impl Iterator<Item = &'a NodeName> + use<'a> {
        self.ownership.acting()
    }

    /// Returns the state in which this member believes another one to be.
    pub fn believes(&self, member: MemberId) -> Option<Liveness> {
        self.peers.swim.view().get(member).map(|belief| belief.state)
    }

    /// Returns whether a member is draining: it hands over its nodes.
    pub fn is_draining(&self, member: MemberId) -> bool {
        is_draining(&self.data.documents, member)
    }

    /// Returns this member's name, or its last name if it was removed from the roster.
    pub fn name(&self) -> Option<MemberName> {
        self.cx.name.clone()
    }

    /// Returns the notice of this member's removal from the roster; none while it is a member.
    pub fn removed(&self) -> Option<&'a str> {
        self.cx.removed.as_deref()
    }

    /// Returns whether this member has stored an invitation, which is then one to its own collective.
    pub fn has_invitation(&self, id: InviteId) -> bool {
        self.membership.saved_invites.contains_key(&id)
    }

    /// Returns whether this member runs from an old copy of its disk, so that its vote does not count (R9).
    pub fn has_old_disk(&self) -> bool {
        self.leases.holder.has_old_disk(&self.cx.roster)
    }

    /// Returns this member's own addresses, as far as it knows them.
    pub fn addresses(&self) -> &'a [SocketAddr] {
        &self.cx.addresses
    }

    /// Returns this member's id.
    pub fn id(&self) -> MemberId {
        self.cx.me
    }

    /// Returns the incarnation that this member publishes.
    pub fn incarnation(&self) -> u64 {
        self.cx.stamp.incarnation
    }

    /// Returns the hello that this member sends on a new link.
    pub fn hello(&self) -> Hello {
        Hello {
            wire_min: WIRE_MIN,
            wire_max: WIRE_MAX,
            software: self.cx.software.clone(),
            cluster: self.cx.roster.cluster,
            session: self.cx.session,
            version: self.cx.roster.version,
        }
    }

    /// Returns whether this member has no vote yet but will get one.
    pub fn awaits_vote(&self) -> bool {
        self.membership.awaits_vote(self.cx, self.data)
    }

    /// Returns whether a member was admitted a moment ago. It may not have started yet.
    pub fn settles_in(&self, id: MemberId) -> bool {
        self.membership.is_starting(self.cx, id)
    }

    /// Returns whether this member has lost data and has not restored it yet (R14).
    pub fn is_refilling(&self) -> bool {
        self.data.is_refilling()
    }

    /// Returns the published facts about this member that the `peers` part does not know.
    pub(crate) fn own(&self) -> OwnFacts {
        OwnFacts {
            root: self.data.documents.root(),
            standing: self.leases.standing,
            manages: u32::try_from(self.ownership.acting_count()).unwrap_or(u32::MAX),
            has_old_disk: self.has_old_disk(),
            is_refilling: self.is_refilling(),
            salvage: self.data.salvage_report(self.cx, self.peers),
        }
    }

    /// Returns whether this member may manage nodes at all. Every lease request carries this, so that the others do not
    /// wait for a member that is about to leave.
    pub(crate) fn may_manage(&self) -> bool {
        self.leases.has_any_seat() && self.cx.stopping.is_none() && !self.membership.is_leaving(self.cx)
    }

    /// Returns which members may manage which nodes under the present roster.
    pub fn placement(&self) -> RosterPlacement {
        RosterPlacement::new(&self.cx.roster, self.data.documents.values())
    }

    /// Returns whether an event may share a batch with other such events. It must only write, receive or acknowledge
    /// values, or queue for a write lock, so that the next event depends on no state that is derived from it.
    pub fn may_share_batch(&self, event: &Event) -> bool {
        let is_of_values = match event {
            Event::Request { request, .. } => {
                matches!(request, Request::SetAttributes { .. }) || (request.lock().is_some() && !request.is_bulk())
            }
            Event::Received { message: Message::Sync(message), .. } => {
                matches!(
                    message,
                    SyncMessage::Changes(_)
                        | SyncMessage::Durable { .. }
                        | SyncMessage::Barrier { .. }
                        | SyncMessage::Tips(_)
                )
            }
            Event::Received { message: Message::LockQueue(_), .. } | Event::SnapshotEncoded(_) => true,
            Event::Planned { plan, .. } => plan.0.only_writes(),
            Event::Saved { tickets } => tickets.iter().all(|ticket| self.cx.out.is_of_changes(*ticket)),
            _ => false,
        };
        // The standing of any other member may depend on these values.
        is_of_values && self.leases.standing == Standing::Seated && self.leases.changing_over.is_none()
    }
}
