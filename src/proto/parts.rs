//! The parts of a member, as the core lends them to whoever answers a question or plans a write.

use crate::proto::context::Context;
use crate::proto::data::Data;
use crate::proto::event::MachineTrouble;
use crate::proto::leases::Leases;
use crate::proto::membership::Membership;
use crate::proto::ownership::Ownership;
use crate::proto::peers::Peers;
use crate::proto::time::Instant;

/// The parts of a member, to look at. Nothing can be changed through them; the functions of `api` are their methods.
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a> {
    pub(super) cx: &'a Context,
    pub(super) peers: &'a Peers,
    pub(super) leases: &'a Leases,
    pub(super) data: &'a Data,
    pub(super) membership: &'a Membership,
    pub(super) ownership: &'a Ownership,
    pub(super) machine: &'a MachineTrouble,
}

impl Parts<'_> {
    /// Returns whether this member has quorum at this moment.
    pub(crate) fn is_quorate(&self, now: Instant) -> bool {
        self.leases.is_quorate(self.cx, now)
    }
}
