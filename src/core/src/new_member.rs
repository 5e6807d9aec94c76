//! The initial state of a member that has never run.

use std::collections::BTreeMap;

use collective_db::Documents;
use collective_nodes::secrets::MemberKey;
use collective_protocols::lease::{OldDisk, Stamp};
use collective_types::identity::{Actor, MemberId, SessionId};
use collective_types::invite_token::Seed;
use collective_types::roster::Roster;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng, SeedableRng};

use crate::event::{InitialState, Intent};

impl InitialState {
    /// Returns the state for the first run of a member with an empty disk; none if it is not on the roster.
    ///
    /// `secret` must be random, and known only to this member. The caller adds the member's `addresses`. Later runs keep
    /// `member_key` and `decoy`, but need what was saved, a higher incarnation, and a new `session`, `actor` and `seed`;
    /// see [Restarts](crate#restarts).
    pub fn of_new_member(roster: Roster, me: MemberId, secret: &[u8; 32]) -> Option<Self> {
        let fingerprint = *roster.member(me)?.fingerprints.first()?;
        let mut random = ChaCha20Rng::from_seed(*secret);
        let session = draw(&mut random);

        Some(Self {
            me,
            session: SessionId(session),
            stamp: Stamp { incarnation: 1, sequence: 0 },
            fingerprint,
            roster,
            acceptor: None,
            invites: Vec::new(),
            peers: BTreeMap::new(),
            documents: Documents::new(),
            is_refilling: false,
            salvage: Default::default(),
            awaits_first_sync: false,
            old_disk: OldDisk::default(),
            site_changes: None,
            logical_time: None,
            removed: None,
            addresses: Vec::new(),
            software: env!("CARGO_PKG_VERSION").to_owned(),
            seed: draw(&mut random),
            decoy: Seed::new(draw(&mut random)),
            member_key: MemberKey::new(&draw(&mut random)),
            actor: Actor::new(me, session),
            intent: Intent::default(),
        })
    }
}

fn draw<const N: usize>(random: &mut ChaCha20Rng) -> [u8; N] {
    let mut bytes = [0; N];
    random.fill_bytes(&mut bytes);
    bytes
}
