//! The records that a member persists to survive a crash. The core produces them, and the daemon writes them to the
//! store.

use std::sync::Arc;

use collective_db::{ChangeId, LogicalTime, NewSnapshot, ShardId};
use collective_types::identity::{InviteId, MemberId};
use collective_types::roster::Roster;

use super::facts::PeerRecord;
use crate::epoch::AcceptorState;
use crate::invite::Invite;

/// One durable fact. The records of one `Effect::Save` are stored together or not at all.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// This member's incarnation.
    Incarnation(u64),
    /// The number of safety-critical saves of this member (R9).
    Sequence(u64),
    /// The roster in force.
    Roster(Box<Roster>),
    /// What this member promised and accepted for the next epoch (R1).
    Acceptor(Box<AcceptorState>),
    /// An invitation created on this member.
    Invite(Invite),
    /// Deletes an invitation created on this member.
    DropInvite(InviteId),
    /// One change of one document.
    Change {
        /// The change.
        id: ChangeId,
        /// Its bytes, in Automerge's format.
        bytes: Arc<[u8]>,
    },
    /// A whole document, which replaces the changes it covers. They go into the history.
    Snapshot(NewSnapshot),
    /// A gap in the history of a document has been backfilled.
    PastMended {
        /// The document.
        shard: ShardId,
        /// The number of the loss.
        loss: u64,
    },
    /// What this member stores about another one.
    Peer {
        /// The other member.
        id: MemberId,
        /// The stored data.
        record: PeerRecord,
    },
    /// The documents that this member's disk had lost are complete again.
    Refilled,
    /// This member has received all documents for the first time since it joined.
    Synced,
    /// This member's disk is an old copy, as others found out (R9).
    OldDisk {
        /// The generation of rosters in which its vote does not count.
        generation: u64,
    },
    /// How many changes the members of this member's site had made when it lost the collective; none once the
    /// collective has the later ones.
    SiteChanges(Option<u64>),
    /// A recent reading of this member's logical clock (R18).
    LogicalTime(LogicalTime),
    /// Changes in document format 2 follow, so releases before 0.4 must refuse the store.
    DocumentFormat2,
    /// This member was removed from the roster. The text says by whom and when.
    Removed(String),
}
