//! A member's table of invitations: creates, revokes and expires them, and verifies the proofs of joining servers.
//!
//! # Invariants
//!
//! - The table holds only public keys, so a copy of it lets nobody join.
//! - Without the right secret, a joiner cannot distinguish an existing invitation from an unknown one.
//! - The roster decides whether an invitation is used up (I6). The count in this table only follows it.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use collective_types::identity::{ClusterId, Fingerprint, InviteId, MemberId};
use collective_types::invite_token::{InviteToken, Seed, TOKEN_ADDRESSES_MAX, voucher};
use collective_types::name::MemberName;
use collective_types::roster::{Change, Member, Role, Roster};
use collective_types::time::WallTime;
use minicbor::{Decode, Encode};
use zeroize::Zeroizing;

use super::join::{JoinAnswer, JoinHello, JoinRefusal, Transcript, member_id, verify};

/// How long an invitation is open by default.
pub const TTL_DEFAULT: Duration = Duration::from_hours(1);
/// The longest time an invitation may be open.
pub const TTL_MAX: Duration = Duration::from_hours(24);
/// The shortest time an invitation may be open.
pub const TTL_MIN: Duration = Duration::from_secs(1);
/// Number of wrong proofs after which an invitation is locked out ("burnt").
pub const ATTEMPTS_MAX: u8 = 5;
/// Maximum number of members that may join by one invitation.
pub const USES_MAX: u32 = 1_000;
/// Maximum number of invitations, open or remembered.
pub const INVITES_MAX: usize = 1_000;

/// How long a finished invitation is remembered after its expiry, so that its holder can learn why it no longer works.
const REMEMBERED: Duration = Duration::from_hours(24);

/// The durable record of an invitation. It contains nothing that would let anyone join.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Invite {
    /// The invitation.
    #[n(0)]
    pub id: InviteId,
    /// The public half of the token's seed.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub public: [u8; 32],
    /// The name of the invited member. For an invitation with several uses, the name of the invitation.
    #[n(2)]
    pub name: MemberName,
    /// The role that it gives.
    #[n(3)]
    pub role: Role,
    /// When it was created.
    #[n(4)]
    pub created: WallTime,
    /// When it expires.
    #[n(5)]
    pub expires: WallTime,
    /// How many members may join with it.
    #[n(6)]
    pub uses_max: u32,
    /// How many members have joined with it.
    #[n(7)]
    pub uses: u32,
    /// How many more wrong proofs are allowed before the lockout. Each member counts those that it receives.
    #[n(8)]
    pub attempts_left: u8,
    /// The member that created the invitation and replicated it. `None` for an invitation of an older release, which
    /// only its creator knows.
    #[n(9)]
    pub shared_by: Option<MemberId>,
}

/// The state of an invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InviteState {
    /// It can be used.
    Open,
    /// It is used up.
    Used,
    /// It expired.
    Expired,
    /// It received too many wrong proofs.
    Burnt,
}

impl Invite {
    /// Returns its state at that wall-clock time.
    pub fn state(&self, wall: WallTime) -> InviteState {
        if self.attempts_left == 0 {
            InviteState::Burnt
        } else if self.uses >= self.uses_max {
            InviteState::Used
        } else if wall >= self.expires {
            InviteState::Expired
        } else {
            InviteState::Open
        }
    }

    /// Returns whether it is valid for a joiner that asks for `name` and whose token contains the name `invited`.
    ///
    /// An invitation for one member is valid for its own name only. With one for several, joiners choose their names.
    pub fn admits(&self, name: &MemberName, invited: Option<&MemberName>) -> bool {
        self.uses_max > 1 || self.name == *invited.unwrap_or(name)
    }

    /// Returns the name that a joiner gets when it asks for `name`.
    pub fn name_for(&self, _roster: &Roster, name: &MemberName, _invited: Option<&MemberName>) -> MemberName {
        if self.uses_max == 1 { self.name.clone() } else { name.clone() }
    }

    /// Returns whether the joiner may replace an unreachable member of the same name.
    ///
    /// An invitation for several does not allow it, because its holder could choose which member to replace.
    pub fn may_replace(&self) -> bool {
        self.uses_max == 1
    }

    /// Returns the change that adds a joiner to `roster`, or puts it in the place of a lost member. The same epoch uses
    /// up the invitation. I6.
    pub fn change(&self, roster: &Roster, name: MemberName, joiner: Fingerprint, lost: Option<MemberId>) -> Change {
        let member = Member {
            id: member_id(roster.cluster, self.id, joiner, roster.uses(self.id)),
            name,
            role: self.role,
            learner: self.role.votes(), // R3.
            fingerprints: vec![joiner],
        };
        let (invite, expires, uses_max) = (self.id, self.expires, self.uses_max);
        match lost {
            Some(lost) => Change::Replace { member, invite, expires, uses_max, lost },
            None => Change::Add { member, invite, expires, uses_max },
        }
    }
}

/// The terms of a new invitation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InviteTerms {
    /// The name of the invited member.
    pub name: MemberName,
    /// Its role.
    pub role: Role,
    /// How long the invitation is open; [`TTL_MIN`] to [`TTL_MAX`].
    pub ttl: Duration,
    /// How many members may use it; 1 to [`USES_MAX`].
    pub uses: u32,
}

/// A new invitation. The token is shown once and then dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// The record to keep.
    pub invite: Invite,
    /// The token to show.
    pub token: InviteToken,
    /// The open invitation of the same name that this one revoked.
    pub replaced: Option<InviteId>,
}

/// The reason why an invitation cannot be created. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InviteError {
    /// The time is too short or too long.
    #[error("the lifetime of an invitation must be between 1 second and 24 hours")]
    Ttl,
    /// The number of uses is zero or too high.
    #[error("an invitation must allow between 1 and {USES_MAX} uses")]
    Uses,
    /// There are too many open invitations.
    #[error("the limit of {INVITES_MAX} pending invitations is reached; revoke some first")]
    TooMany,
}

/// All invitations that one member knows.
#[derive(Clone, Debug)]
pub struct Invites {
    invites: BTreeMap<InviteId, Invite>,
    /// The secret from which answers about unknown invitations are derived, so that they look like real ones.
    decoy: Seed,
    decoy_public: [u8; 32],
    changed: bool,
}

impl Invites {
    /// Restores the invitations from what was saved. `decoy` is random, secret, and should not change between starts.
    pub fn restore(decoy: Seed, saved: Vec<Invite>) -> Self {
        let decoy_public = decoy.public();
        let invites: BTreeMap<_, _> = saved.into_iter().map(|invite| (invite.id, invite)).collect();
        Self { invites, decoy, decoy_public, changed: false }
    }

    /// Creates an invitation. An open one of the same name is revoked.
    ///
    /// `entropy` contains 40 random bytes; `maker` and `inviter` are the id and the key of this member, and
    /// `addresses` are for the token.
    ///
    /// # Errors
    /// [`InviteError`] when the terms are out of bounds or there are too many open invitations.
    pub fn create(
        &mut self,
        terms: InviteTerms,
        entropy: [u8; 40],
        (maker, inviter): (MemberId, Fingerprint),
        addresses: &[SocketAddr],
        wall: WallTime,
    ) -> Result<Created, InviteError> {
        let entropy = Zeroizing::new(entropy);
        if !(TTL_MIN..=TTL_MAX).contains(&terms.ttl) {
            return Err(InviteError::Ttl);
        }
        if !(1..=USES_MAX).contains(&terms.uses) {
            return Err(InviteError::Uses);
        }

        // An invitation that replaces another needs no room in the table.
        self.forget(wall);
        let replaced = self.revoke(&terms.name, wall);
        if replaced.is_none() {
            self.make_room(wall)?;
        }

        // Only the token gets the secret seed. The table keeps its public key.
        let (id, seed) = entropy.split_first_chunk::<8>().expect("40 bytes hold 8");
        let seed = Seed::new(*seed.first_chunk().expect("40 bytes hold 8 and 32"));
        let invite = Invite {
            id: InviteId(*id),
            public: seed.public(),
            name: terms.name.clone(),
            role: terms.role,
            created: wall,
            expires: wall.plus(terms.ttl),
            uses_max: terms.uses,
            uses: 0,
            attempts_left: ATTEMPTS_MAX,
            shared_by: Some(maker),
        };
        let token = InviteToken {
            id: invite.id,
            expires: invite.expires,
            inviter,
            seed,
            name: terms.name,
            addresses: addresses.iter().take(TOKEN_ADDRESSES_MAX).copied().collect(),
        };

        self.invites.insert(invite.id, invite.clone());
        self.changed = true;
        Ok(Created { invite, token, replaced })
    }

    /// Returns every invitation, open or remembered, ordered by name.
    pub fn list(&self) -> Vec<&Invite> {
        let mut list: Vec<_> = self.invites.values().collect();
        list.sort_by(|a, b| a.name.cmp(&b.name).then(a.created.cmp(&b.created)));
        list
    }

    /// Replaces the shared invitations with those in the database. The local counts of wrong proofs are preserved.
    pub fn take_shared(&mut self, mut shared: BTreeMap<InviteId, Invite>) {
        let before = self.invites.len();
        self.invites.retain(|id, invite| shared.remove(id).is_some() || invite.shared_by.is_none());
        self.changed |= self.invites.len() != before || !shared.is_empty();
        self.invites.append(&mut shared);
    }

    /// Revokes the open invitations of that name and returns the id of one. From now on their tokens count as unknown.
    ///
    /// There are several if members made them at the same moment. A shared one that is burnt here is open elsewhere.
    pub fn revoke(&mut self, name: &MemberName, wall: WallTime) -> Option<InviteId> {
        let is_open = |invite: &Invite| match invite.state(wall) {
            InviteState::Burnt => invite.shared_by.is_some() && wall < invite.expires,
            state => state == InviteState::Open,
        };
        let open = self.invites.values().filter(|invite| invite.name == *name && is_open(invite));
        let ids: Vec<_> = open.map(|invite| invite.id).collect();
        self.invites.retain(|id, _| !ids.contains(id));
        self.changed |= !ids.is_empty();
        ids.first().copied()
    }

    /// Answers a joiner's first message. The answer does not reveal whether the invitation exists, except to the holder
    /// of its token. `server` is the key of this member.
    pub fn challenge(&self, hello: &JoinHello, wire: u16, cluster: ClusterId, server: Fingerprint) -> JoinAnswer {
        let invite = self.invites.get(&hello.id);
        let role = invite.map_or_else(|| self.decoy_role(hello.id), |invite| invite.role);
        let public = invite.map_or(&self.decoy_public, |invite| &invite.public);
        let voucher = Some(voucher(public, cluster, hello.id, server));
        JoinAnswer::Challenge { wire, cluster, role, knows_both: Some(true), voucher }
    }

    /// Checks a joiner's proof for the transcript of its connection. `transcript.role` is the role in the challenge,
    /// and `invited` is the name in its token if it sent that.
    ///
    /// A wrong proof changes the invitation; see [`Self::take_changed`]. A joiner that lost its welcome gets `Used`;
    /// call [`enrolled`](super::enrolled) before passing that on.
    ///
    /// # Errors
    /// [`JoinRefusal::Invalid`], whatever the reason, unless the joiner has proven the right secret for that name;
    /// otherwise `Expired` or `Used`.
    pub fn check(
        &mut self,
        transcript: &Transcript,
        proof: &[u8; 64],
        invited: Option<&MemberName>,
        wall: WallTime,
    ) -> Result<&Invite, JoinRefusal> {
        self.forget(wall);
        let invite = self.invites.get_mut(&transcript.invite);

        // The check takes the same time for an unknown invitation as for a known one.
        let public = invite.as_ref().map_or(&self.decoy_public, |invite| &invite.public);
        let is_proven = verify(public, transcript, proof);

        // All failures get the same answer, and each wrong proof counts toward the lockout.
        let invite = invite.ok_or(JoinRefusal::Invalid)?;
        if !is_proven {
            self.changed |= invite.attempts_left > 0;
            invite.attempts_left = invite.attempts_left.saturating_sub(1);
            return Err(JoinRefusal::Invalid);
        }
        if transcript.role != invite.role || !invite.admits(&transcript.name, invited) {
            return Err(JoinRefusal::Invalid);
        }

        // The joiner has proven the secret, so it may learn why the invitation no longer works.
        match invite.state(wall) {
            InviteState::Open => Ok(invite),
            InviteState::Used => Err(JoinRefusal::Used),
            InviteState::Expired => Err(JoinRefusal::Expired),
            InviteState::Burnt => Err(JoinRefusal::Invalid),
        }
    }

    /// Records how often an invitation was used according to the decided rosters ([`Roster::uses`]).
    ///
    /// The roster is authoritative; this count only lets later joiners be refused sooner. It never decreases.
    pub fn consumed(&mut self, id: InviteId, uses: u32) {
        if let Some(invite) = self.invites.get_mut(&id).filter(|invite| invite.uses < uses) {
            invite.uses = uses;
            self.changed = true;
        }
    }

    /// Returns whether the invitations changed since the last call and must be saved.
    ///
    /// A new token must not be shown before the save. A wrong proof, however, must be answered without waiting for the
    /// disk, because the delay would reveal that the invitation exists.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// Removes invitations whose expiry is long past.
    pub fn forget(&mut self, wall: WallTime) {
        let before = self.invites.len();
        self.invites.retain(|_, invite| wall < invite.expires.plus(REMEMBERED));
        self.changed |= self.invites.len() != before;
    }

    /// Removes the finished invitation with the earliest expiry if the limit is reached.
    fn make_room(&mut self, wall: WallTime) -> Result<(), InviteError> {
        if self.invites.len() < INVITES_MAX {
            return Ok(());
        }
        let finished = self.invites.values().filter(|invite| invite.state(wall) != InviteState::Open);
        let oldest =
            finished.min_by_key(|invite| invite.expires).map(|invite| invite.id).ok_or(InviteError::TooMany)?;
        self.invites.remove(&oldest);
        Ok(())
    }

    /// Returns a role for an unknown invitation: mostly voter, and always the same one for the same id.
    fn decoy_role(&self, id: InviteId) -> Role {
        let mut hash = Context::new(&SHA256);
        hash.update(b"collective-decoy");
        hash.update(self.decoy.secret());
        hash.update(&id.0);
        match hash.finish().as_ref().first() {
            Some(0..16) => Role::Witness,
            Some(16..64) => Role::Nonvoting,
            _ => Role::Voter,
        }
    }
}
