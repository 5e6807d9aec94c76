//! R21: the proof with which a collective stops a member that was restored to a time when it was the sole voter.
//!
//! Such a member has quorum by itself and knows none of the later members, so it can only trust its own statements. It
//! therefore leaves a statement in the settings, "I have stored this roster", with an HMAC under its own secret. If it
//! is ever shown such a statement about a roster that it does not know, its disk has gone back in time.
//!
//! The HMAC itself is never sent. It is the key of a second one over the TLS exporter value, so a stranger at the
//! member's address learns nothing that it could pass on.

use std::net::SocketAddr;

use aws_lc_rs::hmac;
use collective_db::internal_keys::RESTORE_PROOF_PREFIX;
use collective_db::{Entity, Put, Values};
use collective_types::identity::{ClusterId, MemberId};
use collective_types::roster::{REMOVED_MAX, Roster, Version};
use data_encoding::HEXLOWER;
use minicbor::{Decode, Encode};

/// What a member states about a roster that it has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Statement {
    /// The version of the roster.
    #[n(0)]
    pub version: Version,
    /// Another member of that roster. A restored server may reach the same version by itself, but not this member.
    #[n(1)]
    pub peer: MemberId,
    /// Whether the author was the sole voter, so that it has to make another statement about the next roster.
    #[n(2)]
    pub is_sole_voter: bool,
}

impl Statement {
    fn sign(&self, key: &hmac::Key, cluster: ClusterId) -> [u8; 32] {
        // The first field keeps this use of the member's secret apart from others.
        mac(key, &encode(&(RestoreProbe::LABEL, cluster, self)))
    }

    /// Returns whether the author must stop if it has only this roster.
    fn supersedes(&self, roster: &Roster) -> bool {
        // The collective still depends on the author's vote, and the members that the author knows bring it up to date.
        if self.is_sole_voter && roster.len() > 1 {
            return false;
        }
        // R11: a recovery may have begun from a roster that never had the peer, and it overrules all earlier ones.
        if self.version.generation < roster.version.generation {
            return false;
        }
        // A roster forgets its oldest removed members at the limit.
        let may_know_peer = roster.member(self.peer).is_some()
            || roster.removed(self.peer).is_some()
            || roster.removed_ids().count() >= REMOVED_MAX;
        self.version > roster.version || !may_know_peer
    }
}

/// A statement with its HMAC in the settings, or with the HMAC for one connection on the wire.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[cbor(map)]
pub struct Proof {
    /// What its author has stated.
    #[n(0)]
    pub statement: Statement,
    #[cbor(n(1), with = "minicbor::bytes")]
    mac: [u8; 32],
}

impl Proof {
    /// Signs a statement about a roster of this collective.
    pub fn new(statement: Statement, key: &hmac::Key, cluster: ClusterId) -> Self {
        Self { statement, mac: statement.sign(key, cluster) }
    }

    /// Returns the setting that stores it.
    pub fn put(&self, author: MemberId) -> Put {
        Put::setting(format!("{RESTORE_PROOF_PREFIX}{author}"), Some(HEXLOWER.encode(&encode(self))))
    }

    /// Returns the last proof that a member has stored.
    pub fn stored(values: &Values, author: MemberId) -> Option<Self> {
        let text = values.get(&Entity::Settings, &format!("{RESTORE_PROOF_PREFIX}{author}"))?;
        minicbor::decode(&HEXLOWER.decode(text.as_bytes()).ok()?).ok()
    }
}

/// The proofs to present at an address where a restored member may be running.
#[derive(Clone, Debug)]
pub struct RestoreProbe {
    /// Where to present them.
    pub address: SocketAddr,
    /// The proofs, as they are stored.
    pub proofs: Vec<Proof>,
}

impl RestoreProbe {
    /// The beginning of the frame, which distinguishes it from the hello of a joining server.
    pub const LABEL: &str = "collective-restored/1";

    /// Returns the frame for the connection with this TLS exporter value.
    pub fn frame(&self, exporter: &[u8; 32]) -> Vec<u8> {
        let bind = |proof: &Proof| Proof { mac: mac(&connection_key(&proof.mac), exporter), ..*proof };
        let proofs: Vec<_> = self.proofs.iter().map(bind).collect();
        [Self::LABEL.as_bytes(), &encode(&proofs)].concat()
    }
}

/// Returns whether a frame proves that the member with this key and roster was restored and must stop.
pub fn verify(key: &hmac::Key, roster: &Roster, frame: &[u8], exporter: &[u8; 32]) -> bool {
    let Some(body) = frame.strip_prefix(RestoreProbe::LABEL.as_bytes()) else { return false };
    let proofs: Vec<Proof> = minicbor::decode(body).unwrap_or_default();
    proofs.iter().any(|Proof { statement, mac }| {
        hmac::verify(&connection_key(&statement.sign(key, roster.cluster)), exporter, mac).is_ok()
            && statement.supersedes(roster)
    })
}

fn connection_key(mac: &[u8; 32]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, mac)
}

fn mac(key: &hmac::Key, message: &[u8]) -> [u8; 32] {
    hmac::sign(key, message).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn encode(value: &impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).unwrap_or_default() // Encoding into a Vec cannot fail.
}

#[cfg(test)]
mod tests {
    use collective_db::Documents;
    use collective_types::identity::Actor;
    use collective_types::roster::testing::{add, member, voters};
    use collective_types::roster::{Change, Role};
    use collective_types::time::WallTime;

    use super::*;

    const EXPORTER: [u8; 32] = [7; 32];
    const SECOND: MemberId = MemberId([2; 16]);

    fn key(secret: u8) -> hmac::Key {
        connection_key(&[secret; 32])
    }

    fn proof_about(roster: &Roster) -> Proof {
        let statement = Statement { version: roster.version, peer: SECOND, is_sole_voter: false };
        Proof::new(statement, &key(1), roster.cluster)
    }

    fn frame_of(proof: Proof) -> Vec<u8> {
        RestoreProbe { address: SocketAddr::from(([127, 0, 0, 1], 1)), proofs: vec![proof] }.frame(&EXPORTER)
    }

    #[test]
    fn a_proof_counts_only_for_its_author_and_on_its_connection() {
        let frame = frame_of(proof_about(&voters(2)));
        assert!(verify(&key(1), &voters(1), &frame, &EXPORTER));
        assert!(!verify(&key(2), &voters(1), &frame, &EXPORTER), "another server");
        assert!(!verify(&key(1), &voters(1), &frame, &[8; 32]), "another connection");
        let mut foreign = voters(1);
        foreign.cluster = ClusterId([0xEE; 16]);
        assert!(!verify(&key(1), &foreign, &frame, &EXPORTER), "another collective");
        assert!((0..frame.len()).all(|length| !verify(&key(1), &voters(1), &frame[..length], &EXPORTER)));
    }

    #[test]
    fn a_deleted_member_has_no_proof_against_a_server_that_was_not_restored() {
        let mut proof = proof_about(&voters(2));
        let shrunk = voters(2).next(&Change::Remove { id: SECOND }, WallTime(0)).expect("one voter remains");
        assert!(!verify(&key(1), &voters(2), &frame_of(proof), &EXPORTER));
        assert!(!verify(&key(1), &shrunk, &frame_of(proof), &EXPORTER));
        proof.statement.version.epoch += 100;
        assert!(!verify(&key(1), &shrunk, &frame_of(proof), &EXPORTER), "an altered statement");
    }

    #[test]
    fn a_recovery_from_an_outdated_roster_is_not_a_restore() {
        let later = voters(6);
        let statement = Statement { version: later.version, peer: MemberId([6; 16]), is_sole_voter: false };
        let frame = frame_of(Proof::new(statement, &key(1), later.cluster));
        // The second member has missed the sixth. It forces a quorum that keeps the author, and leaves.
        let kept = [MemberId([1; 16]), SECOND].into();
        let recovered = voters(5).recovered(SECOND, false, &kept, WallTime(0)).expect("a minority");
        let alone = recovered.next(&Change::Remove { id: SECOND }, WallTime(0)).expect("one voter remains");
        assert!(!verify(&key(1), &alone, &frame, &EXPORTER));
        assert!(verify(&key(1), &voters(1), &frame_of(proof_about(&recovered)), &EXPORTER), "restored to before it");
    }

    #[test]
    fn the_only_voter_of_the_collective_continues_if_it_knows_a_member() {
        let statement = Statement { is_sole_voter: true, ..proof_about(&voters(3)).statement };
        let frame = frame_of(Proof::new(statement, &key(1), voters(1).cluster));
        let with_nonvoter = voters(1).next(&add(member(2, Role::Nonvoting), 2), WallTime(0)).expect("a new member");
        assert!(!verify(&key(1), &with_nonvoter, &frame, &EXPORTER));
        assert!(verify(&key(1), &voters(1), &frame, &EXPORTER));
    }

    #[test]
    fn either_a_later_version_or_an_unknown_member_shows_the_restore() {
        assert!(verify(&key(1), &voters(2), &frame_of(proof_about(&voters(3))), &EXPORTER));
        let mut diverged = voters(1);
        diverged.version.epoch += 100;
        assert!(verify(&key(1), &diverged, &frame_of(proof_about(&voters(2))), &EXPORTER));
    }

    #[test]
    fn a_stored_proof_is_found_for_its_author_and_counts_among_those_of_others() {
        let author = MemberId([1; 16]);
        let mut documents = Documents::new();
        let puts = [proof_about(&voters(2)).put(author)];
        for change in documents.write(&puts, Actor::new(author, [0; 8]), WallTime(0)).expect("a setting").changes {
            documents.durable(&change.id);
        }
        assert!(Proof::stored(documents.values(), SECOND).is_none());
        let own = Proof::stored(documents.values(), author).expect("it was stored");
        let foreign = Proof::new(own.statement, &key(2), voters(1).cluster);
        let probe = RestoreProbe { address: SocketAddr::from(([127, 0, 0, 1], 1)), proofs: vec![foreign, own] };
        assert!(verify(&key(1), &voters(1), &probe.frame(&EXPORTER), &EXPORTER));
    }
}
