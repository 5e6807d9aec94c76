//! The initial state of every document on every member: 64 empty bucket maps.
//!
//! Its single change has the same hash everywhere, so it is neither sent nor stored. No other object is ever created:
//! if two members created the same map concurrently, one map would hide the other.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use automerge::transaction::{CommitOptions, Transactable};
use automerge::{ActorId, Automerge, ChangeHash, ObjId, ObjType, ROOT};

use super::decode::GENESIS;
use super::key::BUCKETS;

/// The initial document.
pub(super) struct Genesis {
    /// The library's form of the document, with which tests and the oracle compare this crate's results.
    #[cfg(any(test, feature = "testing"))]
    pub(super) doc: Automerge,
    /// The bucket maps, indexed by number.
    pub(super) buckets: Vec<ObjId>,
    pub(super) heads: BTreeSet<ChangeHash>,
}

/// A constant that all documents share.
pub(super) static GENESIS_DOCUMENT: LazyLock<Genesis> = LazyLock::new(|| {
    let mut doc = Automerge::new().with_actor(ActorId::from(GENESIS.0));
    let mut transaction = doc.transaction();
    let mut put = |bucket: u8| transaction.put_object(ROOT, format!("{bucket:02x}"), ObjType::Map);
    let buckets = (0..BUCKETS).map(|bucket| put(bucket).expect("an empty map takes any key")).collect();
    transaction.commit_with(CommitOptions::default().with_time(0));
    let heads = doc.get_heads().into_iter().collect();
    Genesis {
        #[cfg(any(test, feature = "testing"))]
        doc,
        buckets,
        heads,
    }
});
