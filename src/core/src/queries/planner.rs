//! Takes the snapshots from which commands are authorized and planned.

use std::collections::BTreeMap;
use std::sync::Arc;

use collective_db::{LogicalTime, Values};
use collective_planner::placement::voters::VoterPool;
use collective_planner::planner::Planner;
use collective_planner::planner::upgrade::PendingUpgrades;
use collective_planner::planning::Owners;
use collective_planner::sites::access::SiteAccess;
use collective_planner::stored_values::Stored;
use collective_types::memory::Allowance;
use collective_types::release;

use crate::event::RequestId;
use crate::queries::plain_writes::PlainWrite;
use crate::view::CoreView;

impl CoreView<'_> {
    /// Returns the planner for a request whose write gets this logical time. It holds the locks of `locked`, if any.
    pub(crate) fn planner(
        &self,
        id: RequestId,
        time: LogicalTime,
        entropy: [u8; 40],
        locked: Option<Owners>,
    ) -> Planner {
        let election = self.ownership.election_snapshot(self.cx, self.data);
        let peers = self.peers.known.iter().map(|(id, record)| (*id, record.socket_addresses()));
        let member_addresses = peers.chain([(self.cx.me, self.cx.addresses.clone())]).collect();
        Planner {
            extras: Some((election, entropy)),
            sites: self.site_access(locked),
            member_addresses,
            may_files_differ: self.may_files_differ(),
            pending_upgrades: self.pending_upgrades(),
            voter_pool: self.voter_pool(),
            ..self.planner_from(self.data.documents.values().clone(), id, time)
        }
    }

    fn pending_upgrades(&self) -> PendingUpgrades {
        let mut pending = PendingUpgrades::default();
        for id in self.cx.roster.ids().filter(|id| *id != self.cx.me) {
            match self.peers.facts.get(&id) {
                Some((facts, _)) if release::is_previous(&facts.software) => pending.outdated.push(self.cx.name_of(id)),
                Some(_) => {}
                None => pending.unknown.push(self.cx.name_of(id)),
            }
        }
        pending
    }

    /// Returns the planner for a plain write. It replaces this member's earlier writes, even unsaved ones.
    pub(crate) fn plain_planner(&self, write: &PlainWrite, id: RequestId, time: LogicalTime) -> Planner {
        self.planner_from(self.data.documents.values_ahead_for(&write.id(), &write.attributes), id, time)
    }

    fn planner_from(&self, values: Values, id: RequestId, time: LogicalTime) -> Planner {
        let Self { cx, data, .. } = self;
        Planner {
            values,
            roster: cx.roster.clone(),
            now: cx.now.wall,
            may_delete_expired: self.may_delete_expired(cx.now),
            down: cx.roster.ids().filter(|id| !self.is_live(*id)).collect(),
            unfit: cx.roster.ids().filter(|id| self.peers.condition(cx, *id).fitness.is_disabled()).collect(),
            me: cx.me,
            extras: None,
            sites: SiteAccess::default(),
            memory: Allowance::default(),
            discovered: Arc::clone(&cx.discovered),
            name: cx.name_of(cx.me),
            key: data.member_key().clone(),
            addresses: data.caches.addresses.clone(),
            member_addresses: BTreeMap::new(),
            id,
            may_files_differ: false,
            pending_upgrades: PendingUpgrades::default(),
            voter_pool: VoterPool::default(),
            actor: data.actor(),
            requester: cx.requesters.get(&id).cloned(),
            time,
            expects_late_writes: cx.roster.ids().any(|id| self.is_silent(id)),
        }
    }
}

impl CoreView<'_> {
    /// Returns what is stored now.
    pub fn stored(&self) -> Stored {
        Stored {
            values: self.data.documents.values().clone(),
            keyring: self.data.keyring(self.cx.me),
            addresses: self.data.caches.addresses.clone(),
        }
    }
}
