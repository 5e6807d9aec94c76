//! Lets tests start a member, and put it into states that only other members or older releases produce.

mod driver;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use collective_db::{Documents, Put};
use collective_nodes::secrets::MemberKey;
use collective_protocols::lease::Stamp;
use collective_types::identity::{Actor, ClusterId, Fingerprint, MemberId, SessionId};
use collective_types::invite_token::Seed;
use collective_types::name::MemberName;
use collective_types::roster::{Member, Role, Roster, Timing};

pub use self::driver::Driver;
use super::Core;
use crate::event::InitialState;

/// Returns the first roster of mgt1.
pub fn roster_of_one() -> Roster {
    let (id, fingerprints) = (MemberId([1; 16]), vec![Fingerprint([1; 32])]);
    let name = MemberName::new("mgt1").expect("a valid name");
    let member = Member { id, name, role: Role::Voter, learner: false, fingerprints };
    Roster::genesis(ClusterId([9; 16]), Timing::LAN, member)
}

/// Returns the state in which mgt1 starts for the `run`-th time, with these documents on its disk.
pub fn initial_state(roster: Roster, documents: Documents, run: u8) -> InitialState {
    let (me, fingerprint) = (MemberId([1; 16]), Fingerprint([1; 32]));
    InitialState {
        me,
        session: SessionId([run; 8]),
        stamp: Stamp { incarnation: run.into(), sequence: 0 },
        fingerprint,
        roster,
        acceptor: None,
        invites: Vec::new(),
        peers: BTreeMap::new(),
        documents,
        removed: None,
        is_refilling: false,
        salvage: Default::default(),
        awaits_first_sync: false,
        old_disk: Default::default(),
        site_changes: None,
        logical_time: None,
        addresses: vec![SocketAddr::from(([127, 0, 0, 1], 1_000))],
        software: "test".to_owned(),
        seed: [1; 32],
        decoy: Seed::new([1; 32]),
        member_key: MemberKey::new(&[1; 32]),
        actor: Actor::new(me, [run; 8]),
        intent: Default::default(),
    }
}

impl Core {
    /// Writes values without planning or validating them. The next event returns the effects.
    pub fn write_unchecked(&mut self, puts: Vec<Put>) {
        self.data.write_in_background(&mut self.cx, puts);
    }

    /// Makes the core run each full update that it would skip, and panic if that has an effect.
    pub const fn check_skipped_updates(&mut self) {
        self.checks_skipped_updates = true;
    }

    /// Returns the documents, so that a test can merge the changes of another member.
    pub fn documents_mut(&mut self) -> &mut Documents {
        &mut self.data.documents
    }
}
