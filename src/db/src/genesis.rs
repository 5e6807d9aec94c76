//! The initial state of every document on every member: 64 empty bucket maps.
//!
//! Its single change has the same hash everywhere, so it is neither sent nor stored. No other object is ever created:
//! if two members created the same map concurrently, one map would hide the other.

use std::sync::LazyLock;

use automerge::transaction::{CommitOptions, Transactable};
use automerge::{ActorId, Automerge, ChangeHash, ObjId, ObjType, ROOT};

use super::decode::GENESIS;
use super::key::BUCKETS;

/// The hash of the first change of every document. It is a constant, so that a start needs no Automerge document.
pub(super) const GENESIS_HASH: ChangeHash = ChangeHash([
    0x2b, 0x9d, 0x4e, 0x67, 0x20, 0x14, 0xde, 0x92, 0x89, 0x08, 0x9b, 0x2f, 0x50, 0x04, 0xb4, 0x30, 0x91, 0x68, 0x5e,
    0xc7, 0xc0, 0xa5, 0x95, 0x87, 0x9c, 0xd4, 0x22, 0x8a, 0xf3, 0xd4, 0x76, 0x9d,
]);

/// The initial document.
pub(super) struct Genesis {
    /// The library's form of the document, with which tests and the oracle compare this crate's results.
    #[cfg(any(test, feature = "testing"))]
    pub(super) doc: Automerge,
    /// The bucket maps, indexed by number.
    pub(super) buckets: Vec<ObjId>,
}

/// A constant that all documents share.
pub(super) static GENESIS_DOCUMENT: LazyLock<Genesis> = LazyLock::new(|| {
    let mut doc = Automerge::new().with_actor(ActorId::from(GENESIS.0));
    let mut transaction = doc.transaction();
    let mut put = |bucket: u8| transaction.put_object(ROOT, format!("{bucket:02x}"), ObjType::Map);
    let buckets = (0..BUCKETS).map(|bucket| put(bucket).expect("an empty map takes any key")).collect();
    transaction.commit_with(CommitOptions::default().with_time(0));
    Genesis {
        #[cfg(any(test, feature = "testing"))]
        doc,
        buckets,
    }
});
