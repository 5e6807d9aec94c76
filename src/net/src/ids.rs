//! Generates unguessable eight-byte QUIC connection IDs. Each contains a keyed hash by which this member recognizes it.

use aws_lc_rs::hmac;
use quinn::{ConnectionId, ConnectionIdGenerator};
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};

/// Bytes in a connection ID.
pub(crate) const ID_BYTES: usize = 8;
/// How many of them are random. The others are a keyed hash of these.
const RANDOM_BYTES: usize = 4;

/// A connection ID.
pub(crate) type Id = [u8; ID_BYTES];

/// Generates connection IDs from a seed, and recognises them.
///
/// quinn is not given this check, because it must answer the IDs of this member's previous run with a reset.
#[derive(Clone)]
pub(crate) struct SeededIds {
    random: ChaCha20Rng,
    key: hmac::Key,
}

impl SeededIds {
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        let (mut random, mut key) = (ChaCha20Rng::from_seed(seed), [0; 32]);
        random.fill_bytes(&mut key);
        Self { random, key: hmac::Key::new(hmac::HMAC_SHA256, &key) }
    }

    /// Returns whether an ID was generated from this seed.
    pub(crate) fn is_own(&self, id: Id) -> bool {
        self.completed(id) == id
    }

    /// Replaces the end of an ID by the hash of its beginning.
    fn completed(&self, mut id: Id) -> Id {
        let (random, check) = id.split_at_mut(RANDOM_BYTES);
        check.copy_from_slice(&hmac::sign(&self.key, random).as_ref()[..ID_BYTES - RANDOM_BYTES]);
        id
    }
}

impl ConnectionIdGenerator for SeededIds {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id = Id::default();
        self.random.fill_bytes(&mut id[..RANDOM_BYTES]);
        ConnectionId::new(&self.completed(id))
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<std::time::Duration> {
        None
    }
}
